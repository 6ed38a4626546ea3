//! Generates workers' reports: valid and invalid receipts, inventories, states of tasks, and Docker Swarms.

use std::collections::BTreeMap;

use wardroom_state::command::{Command, MemoryReceipt, ReadReceipt, SwarmReport};
use wardroom_state::model::file_record::{FileRecordState, Reading};
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::task::TaskState;
use wardroom_state::model::unconfirmed_copy::{SwarmCopy, SwarmProgress, SwarmService};
use wardroom_state::{FORMAT, State};

use super::world::{receipt, task_report};
use super::{Action, Op, nth};

impl Op {
    pub(super) fn report(&self, state: &State) -> Command {
        let mut tasks = Vec::new();
        let mut receipts = Vec::new();
        let mut node = self.node(state);
        match self.action {
            Action::Receipt => {
                if let Some(key) = nth(state.file_records().keys(), self.pick) {
                    node = key.node.clone();
                    let states = [
                        FileRecordState::Erased,
                        FileRecordState::Failed,
                        FileRecordState::Present,
                        FileRecordState::Pending,
                    ];
                    receipts.push(receipt(state, &key, states[self.other % 4], self.other < 60));
                }
            }
            // A correct report: assigned files are present, and files to erase are erased.
            Action::GoodReceipts => {
                for (key, file_record) in state.file_records_on(&node).filter(|(_, file_record)| file_record.is_live())
                {
                    let reported =
                        if file_record.erasure_pending { FileRecordState::Erased } else { FileRecordState::Present };
                    receipts.push(receipt(state, key, reported, true));
                }
            }
            Action::Inventory => {
                for (index, (key, _)) in state.file_records_on(&node).enumerate() {
                    if self.has_bit(index) {
                        receipts.push(receipt(state, key, FileRecordState::Present, true));
                    }
                }
            }
            _ => {
                if let Some(task) = nth(state.tasks().values(), self.pick) {
                    node = task.node.unwrap_or(node);
                    let states = [TaskState::Running, TaskState::Starting, TaskState::Failed, TaskState::Shutdown];
                    tasks.push(task_report(task.id, states[self.other % 4]));
                }
            }
        }
        let inventory = matches!(self.action, Action::Inventory);
        if state.format() < FORMAT {
            return Command::Report { node, tasks, receipts, inventory };
        }
        let reads = nth(state.file_records().keys(), self.other).map(|key| ReadReceipt {
            task: key.task,
            secret: key.secret,
            version: key.version,
            target: key.target,
            reading: [None, Some(Reading::Watched), Some(Reading::Read(7))][self.pick % 3],
        });
        let reads = reads.into_iter().collect();
        match self.swarm_report(state, &node) {
            Some(swarm) if self.pick % 2 == 1 && state.format() >= 8 => {
                let secrets = swarm.copies.keys().map(|(secret, _)| (secret.clone(), SwarmProgress::default()));
                let syncing = [(swarm.task.clone(), secrets.collect())].into();
                Command::ReportWithSyncing { node, tasks, receipts, reads, inventory, swarms: vec![swarm], syncing }
            }
            Some(swarm) => Command::ReportWithSwarms { node, tasks, receipts, reads, inventory, swarms: vec![swarm] },
            None if self.other.is_multiple_of(2) => {
                let memory = nth(state.file_records().keys(), self.pick).map(|key| MemoryReceipt {
                    task: key.task,
                    secret: key.secret,
                    version: key.version,
                    target: key.target,
                    is_released: self.other.is_multiple_of(4),
                    outlives_task: true,
                    outlives_boot: false,
                    programs: Vec::new(),
                });
                let (swarms, syncing, memory) = (Vec::new(), BTreeMap::new(), Vec::from_iter(memory));
                Command::ReportWithMemory { node, tasks, receipts, reads, inventory, swarms, syncing, memory }
            }
            None => Command::ReportWithReads { node, tasks, receipts, reads, inventory },
        }
    }

    /// The bits of `other` choose the versions that a task of the node has found in its Docker Swarm, and where.
    fn swarm_report(&self, state: &State, node: &NodeId) -> Option<SwarmReport> {
        let tasks = state.tasks().values().filter(|task| task.node.as_ref() == Some(node) && state.syncs_swarm(task));
        let task = nth(tasks, self.pick)?;
        let services = self.name_if_bit(2, "shop").into_iter();
        let copy = SwarmCopy {
            names: self.name_if_bit(1, "db"),
            services: services.map(|name| SwarmService { name, tasks: 1, ..SwarmService::default() }).collect(),
            unreachable: self.name_if_bit(3, "far"),
            ..SwarmCopy::default()
        };
        let versions = state
            .secrets()
            .values()
            .flat_map(|secret| secret.versions.keys().map(|number| (secret.id.clone(), *number)));
        let chosen_versions = versions.enumerate().filter(|(index, _)| self.has_bit(*index));
        Some(SwarmReport {
            task: task.id,
            swarm_id: if self.pick == 5 { "another" } else { "swarm" }.to_owned(),
            copies: chosen_versions.map(|(_, version)| (version, copy.clone())).collect(),
            is_complete: self.has_bit(4),
        })
    }

    /// Whether a bit of `other` is set. The index wraps around after six bits.
    fn has_bit(&self, index: usize) -> bool {
        self.other >> (index % 6) & 1 == 1
    }

    /// A list with the name if that bit of `other` is set, and an empty list otherwise.
    fn name_if_bit(&self, index: usize, name: &str) -> Vec<String> {
        if self.has_bit(index) { vec![name.to_owned()] } else { Vec::new() }
    }
}
