//! Holds the result of one reconcile loop: commands to propose, and when to decide again without a change.

use std::collections::BTreeMap;

use wardroom_state::State;
use wardroom_state::command::{Command, NewTask, TaskChange};
use wardroom_state::model::ids::{NodeId, ServiceId, TaskId};
use wardroom_state::model::task::{SecretFile, Task, TaskState};

use crate::placement::{Placement, Usage};
use crate::reconcile::rollout_queue::RolloutQueue;

/// Most bytes of items in one command. This is far below the limit of a proposal, and more than one task with all
/// possible grants needs.
const BATCH_BYTES: usize = 512 * 1024;
/// Bytes of an item besides its texts of variable length: ids, numbers and lengths.
const ITEM: usize = 128;

/// The result of one loop for one state.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Decision {
    pub(crate) commands: Vec<Command>,
    /// Unix milliseconds.
    pub(crate) again_at_ms: Option<i64>,
    /// The same for single services.
    pub(crate) services_again_at_ms: BTreeMap<ServiceId, i64>,
}

impl Decision {
    /// Sets the time of the next decision to `at_ms`, unless an earlier one is set.
    pub(crate) fn again_at(&mut self, at_ms: i64) {
        self.again_at_ms = Some(self.again_at_ms.map_or(at_ms, |before| before.min(at_ms)));
    }

    /// The earliest time for all objects.
    #[cfg(test)]
    pub(crate) fn next_ms(&self) -> Option<i64> {
        self.services_again_at_ms.values().copied().chain(self.again_at_ms).min()
    }

    /// Keeps the time of the next decision for this service only. Called after everything that concerns the service.
    pub(crate) fn finish(&mut self, service: &ServiceId) {
        if let Some(at_ms) = self.again_at_ms.take() {
            self.service_again_at(service.clone(), at_ms);
        }
    }

    fn service_again_at(&mut self, service: ServiceId, at_ms: i64) {
        let known_ms = self.services_again_at_ms.entry(service).or_insert(at_ms);
        *known_ms = at_ms.min(*known_ms);
    }

    /// Adds the times of another loop.
    pub(crate) fn add_times(&mut self, other: Self) {
        other.again_at_ms.into_iter().for_each(|at_ms| self.again_at(at_ms));
        for (service, at_ms) in other.services_again_at_ms {
            self.service_again_at(service, at_ms);
        }
    }

    /// Puts all task changes of a loop into one command, so that they are applied together. Very many changes are split
    /// into several commands.
    pub(crate) fn change_tasks(&mut self, changes: Vec<TaskChange>) {
        let bytes = |change: &TaskChange| match change {
            TaskChange::Files { files, .. } => ITEM + bytes_of(files),
            TaskChange::Orphan { message, .. } | TaskChange::Wait { message, .. } => ITEM + message.len(),
            TaskChange::Desire { .. } | TaskChange::Place { .. } | TaskChange::Reap { .. } => ITEM,
        };
        let batches = batches(changes, bytes).into_iter();
        self.commands.extend(batches.map(|changes| Command::ChangeTasks { changes }));
    }

    /// Does the same for new tasks.
    fn create_tasks(&mut self, tasks: Vec<NewTask>) {
        let batches = batches(tasks, |task| ITEM + bytes_of(&task.files)).into_iter();
        self.commands.extend(batches.map(|tasks| Command::CreateTasks { tasks }));
    }
}

/// Collects the changed and new tasks of all services that a loop looks at.
pub(crate) struct TaskChanges<'a, 'f> {
    pub(crate) state: &'a State,
    pub(crate) now_ms: i64,
    pub(crate) decision: Decision,
    pub(crate) changes: Vec<TaskChange>,
    created: Vec<NewTask>,
    pub(crate) placement: Placement<'a>,
    new_id: &'f mut dyn FnMut() -> TaskId,
}

impl<'a, 'f> TaskChanges<'a, 'f> {
    /// `new_id` generates the ids of new tasks.
    pub(crate) fn new(state: &'a State, usage: &'a Usage, now_ms: i64, new_id: &'f mut dyn FnMut() -> TaskId) -> Self {
        let decision = Decision::default();
        let placement = Placement::new(state, usage);
        Self { state, now_ms, decision, changes: Vec::new(), created: Vec::new(), placement, new_id }
    }

    pub(crate) fn desire(&mut self, task: &Task, desired: TaskState) {
        self.changes.push(TaskChange::Desire { task: task.id.clone(), desired });
    }

    /// Replaces the task's files, if they differ.
    pub(crate) fn give(&mut self, task: &Task, files: Vec<SecretFile>) {
        if files != task.files {
            self.changes.push(TaskChange::Files { task: task.id.clone(), files });
        }
    }

    pub(crate) fn create(&mut self, rollout_queue: &RolloutQueue<'_>, slot: u32, node: Option<NodeId>) {
        self.created.push(NewTask {
            id: (self.new_id)(),
            service: rollout_queue.service.id.clone(),
            slot,
            generation: rollout_queue.service.generation,
            node,
            files: rollout_queue.files_for_new(),
        });
    }

    pub(crate) fn decide(self) -> Decision {
        let mut decision = self.decision;
        decision.change_tasks(self.changes);
        decision.create_tasks(self.created);
        decision
    }
}

fn bytes_of(files: &[SecretFile]) -> usize {
    files.iter().map(|file| ITEM + file.target.len()).sum()
}

/// Splits the items into portions, in order, each as large as allowed.
fn batches<T>(items: Vec<T>, bytes: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let mut batches: Vec<Vec<T>> = Vec::new();
    let mut left = 0;
    for item in items {
        let needed = bytes(&item);
        match batches.last_mut() {
            Some(batch) if needed <= left => {
                batch.push(item);
                left -= needed;
            }
            _ => {
                batches.push(vec![item]);
                left = BATCH_BYTES.saturating_sub(needed);
            }
        }
    }
    batches
}

#[cfg(test)]
mod tests {
    use wardroom_state::command::{Actor, Proposal};
    use wardroom_state::encode_proposal;
    use wardroom_state::model::ids::{SecretId, ServiceId, TaskId, VersionId};
    use wardroom_state::model::service::OnChange;

    use super::*;

    fn file(number: usize) -> SecretFile {
        SecretFile {
            target: format!("{number:0>255}"),
            secret: SecretId::new("s".repeat(25)),
            version_id: VersionId::new("v".repeat(25)),
            version: u32::MAX,
            uid: u32::MAX,
            gid: u32::MAX,
            mode: u32::MAX,
            on_change: OnChange::Signal("SIGWINCH".into()),
        }
    }

    #[test]
    fn the_tasks_of_the_largest_service_are_split_into_proposals_of_limited_size() {
        let task = |slot: u32| NewTask {
            generation: 1,
            id: TaskId::new(format!("{slot:0>25}")),
            service: ServiceId::new("w".repeat(25)),
            slot,
            node: None,
            files: (0..1_000).map(file).collect(),
        };
        let mut decision = Decision::default();
        decision.create_tasks((0..20).map(task).collect());
        let mut slots = Vec::new();
        for command in decision.commands {
            let Command::CreateTasks { tasks } = &command else { panic!("{command:?}") };
            slots.extend(tasks.iter().map(|task| task.slot));
            let actor = Actor { name: "system".into(), from: "local".into() };
            let encoded = encode_proposal(&Proposal { at_ms: i64::MAX, actor, command });
            assert!(encoded.len() < BATCH_BYTES, "{} bytes", encoded.len());
        }
        assert_eq!(slots, (0..20).collect::<Vec<_>>(), "all of them, in order");
    }

    #[test]
    fn few_changes_are_applied_together() {
        let reap = |number: u32| TaskChange::Reap { task: TaskId::new(number.to_string()) };
        let mut decision = Decision::default();
        decision.change_tasks(Vec::new());
        assert_eq!(decision, Decision::default());
        decision.change_tasks((0..1_000).map(reap).collect());
        assert_eq!(decision.commands.len(), 1);
    }
}
