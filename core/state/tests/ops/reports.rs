//! Generates workers' reports: valid and invalid receipts, inventories, states of tasks, and Docker Swarms.

use wardroom_state::command::{Command, ReadReceipt, SwarmReport};
use wardroom_state::model::file_record::{FileRecordState, Reading};
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::task::TaskState;
use wardroom_state::model::unconfirmed_copy::{SwarmCopy, SwarmProgress, SwarmService};
use wardroom_state::{FORMAT, State};

use super::world::{receipt, task_report};
use super::{Action, Op, nth};

impl Op {
    pub(super) fn report(&self, state: &State) -> Command {
        let mut report = (Vec::new(), Vec::new());
        let mut node = self.node(state);
        match self.action {
            Action::Receipt => {
                let file_record = nth(state.file_records().keys(), self.pick);
                report.1.extend(file_record.map(|key| {
                    node = key.node.clone();
                    let states = [
                        FileRecordState::Erased,
                        FileRecordState::Failed,
                        FileRecordState::Present,
                        FileRecordState::Pending,
                    ];
                    receipt(state, &key, states[self.other % 4], self.other < 60)
                }));
            }
            // A correct report: assigned files are present, and files to erase are erased.
            Action::GoodReceipts => {
                report.1.extend(state.file_records_on(&node).filter(|(_, file_record)| file_record.is_live()).map(
                    |(key, file_record)| {
                        let reported = if file_record.erasure_pending {
                            FileRecordState::Erased
                        } else {
                            FileRecordState::Present
                        };
                        receipt(state, key, reported, true)
                    },
                ));
            }
            Action::Inventory => {
                let kept =
                    state.file_records_on(&node).enumerate().filter(|(place, _)| self.other >> (place % 6) & 1 == 1);
                report.1.extend(kept.map(|(_, (key, _))| receipt(state, key, FileRecordState::Present, true)));
            }
            _ => report.0.extend(nth(state.tasks().values(), self.pick).map(|task| {
                node = task.node.unwrap_or_else(|| self.node(state));
                let states = [TaskState::Running, TaskState::Starting, TaskState::Failed, TaskState::Shutdown];
                task_report(task.id, states[self.other % 4])
            })),
        }
        let inventory = matches!(self.action, Action::Inventory);
        let (tasks, receipts) = report;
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
            None => Command::ReportWithReads { node, tasks, receipts, reads, inventory },
        }
    }

    /// The bits of `other` choose the versions that a task of the node has found in its Docker Swarm, and where.
    fn swarm_report(&self, state: &State, node: &NodeId) -> Option<SwarmReport> {
        let tasks = state.tasks().values().filter(|task| task.node.as_ref() == Some(node) && state.syncs_swarm(task));
        let task = nth(tasks, self.pick)?;
        let has_bit = |place: usize| self.other >> (place % 6) & 1 == 1;
        let named = |place, name: &str| Vec::from_iter(has_bit(place).then(|| name.to_owned()));
        let service = |name| SwarmService { name, tasks: 1, ..SwarmService::default() };
        let copy = SwarmCopy {
            names: named(1, "db"),
            services: named(2, "shop").into_iter().map(service).collect(),
            unreachable: named(3, "far"),
            ..SwarmCopy::default()
        };
        let versions =
            state.secrets().values().flat_map(|it| it.versions.keys().map(|number| (it.id.clone(), *number)));
        let found = versions.enumerate().filter(|(place, _)| has_bit(*place));
        Some(SwarmReport {
            task: task.id,
            swarm_id: if self.pick == 5 { "another" } else { "swarm" }.to_owned(),
            copies: found.map(|(_, version)| (version, copy.clone())).collect(),
            is_complete: has_bit(4),
        })
    }
}
