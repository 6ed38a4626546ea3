//! Defines the result of a reconcile loop: the commands to propose, and when the loop has to run again.

use std::collections::BTreeMap;

use wardroom_state::State;
use wardroom_state::command::{Command, NewTask, TaskChange};
use wardroom_state::model::ids::{NodeId, ServiceId, TaskId};
use wardroom_state::model::task::{SecretFile, Task, TaskState};

use crate::placement::{Placement, Usage};
use crate::reconcile::rollout_queue::RolloutQueue;
use crate::worklist::earliest;

/// The maximum size of the task changes or new tasks in one command. This is far below the size limit of a proposal,
/// but enough for one task with the maximum number of secrets.
const BATCH_BYTES: usize = 512 * 1024;
/// The estimated encoded size of one task change, new task or file, not counting its strings of variable length.
const ITEM_BYTES: usize = 128;

/// What a reconcile loop has decided: the commands to propose, and when it has to run again. Times are in Unix
/// milliseconds.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Decision {
    pub(crate) commands: Vec<Command>,
    /// When the loop has to run again, even if nothing changes.
    pub(crate) wake_at_ms: Option<i64>,
    /// When each service has to be examined again, even if nothing changes.
    pub(crate) service_wakeups: BTreeMap<ServiceId, i64>,
}

impl Decision {
    /// Requests another round at `at_ms`, unless an earlier one is already requested.
    pub(crate) fn wake_at(&mut self, at_ms: i64) {
        self.wake_at_ms = earliest(self.wake_at_ms, Some(at_ms));
    }

    /// The earliest time at which any object has to be examined again.
    #[cfg(test)]
    pub(crate) fn earliest_wakeup_ms(&self) -> Option<i64> {
        earliest(self.service_wakeups.values().copied().min(), self.wake_at_ms)
    }

    /// Turns the timer requested with [`Self::wake_at`] into a timer for `service`. A reconcile loop calls this after
    /// examining each service, so that it knows which service to examine again when the timer fires.
    pub(crate) fn assign_wakeup_to_service(&mut self, service: &ServiceId) {
        if let Some(at_ms) = self.wake_at_ms.take() {
            self.wake_service_at(service.clone(), at_ms);
        }
    }

    fn wake_service_at(&mut self, service: ServiceId, at_ms: i64) {
        let earliest_ms = self.service_wakeups.entry(service).or_insert(at_ms);
        *earliest_ms = at_ms.min(*earliest_ms);
    }

    /// Adds the times at which `other`, the result of another reconcile loop, asks to run again. Ignores its commands.
    pub(crate) fn merge_wakeups(&mut self, other: Self) {
        if let Some(at_ms) = other.wake_at_ms {
            self.wake_at(at_ms);
        }
        for (service, at_ms) in other.service_wakeups {
            self.wake_service_at(service, at_ms);
        }
    }

    /// Adds one command with all the changes, so that they are applied together. The changes are split into several
    /// commands only if they are too large for one.
    pub(crate) fn change_tasks(&mut self, changes: Vec<TaskChange>) {
        for changes in split_into_batches(changes, size_of_change) {
            self.commands.push(Command::ChangeTasks { changes });
        }
    }

    /// Adds one command that creates all the tasks, or several commands if the tasks are too large for one.
    fn create_tasks(&mut self, tasks: Vec<NewTask>) {
        for tasks in split_into_batches(tasks, |task| ITEM_BYTES + size_of_files(&task.files)) {
            self.commands.push(Command::CreateTasks { tasks });
        }
    }
}

/// Collects the task changes and the new tasks that a reconcile loop decides on, across all services that it examines.
/// `into_decision` then turns them into commands.
pub(crate) struct TaskChanges<'a, 'f> {
    pub(crate) state: &'a State,
    pub(crate) now_ms: i64,
    pub(crate) decision: Decision,
    pub(crate) changes: Vec<TaskChange>,
    new_tasks: Vec<NewTask>,
    pub(crate) placement: Placement<'a>,
    new_id: &'f mut dyn FnMut() -> TaskId,
}

impl<'a, 'f> TaskChanges<'a, 'f> {
    /// Starts collecting the task changes of one reconcile loop. `new_id` generates the ids of new tasks.
    pub(crate) fn new(state: &'a State, usage: &'a Usage, now_ms: i64, new_id: &'f mut dyn FnMut() -> TaskId) -> Self {
        let decision = Decision::default();
        let placement = Placement::new(state, usage);
        Self { state, now_ms, decision, changes: Vec::new(), new_tasks: Vec::new(), placement, new_id }
    }

    pub(crate) fn set_desired_state(&mut self, task: &Task, desired: TaskState) {
        self.changes.push(TaskChange::Desire { task: task.id.clone(), desired });
    }

    /// Replaces the task's files, unless it already has exactly these.
    pub(crate) fn set_files(&mut self, task: &Task, files: Vec<SecretFile>) {
        if files != task.files {
            self.changes.push(TaskChange::Files { task: task.id.clone(), files });
        }
    }

    /// Adds a new task for replica number `slot`, with the current spec of the service that `queue` belongs to. If
    /// `node` is `None`, the task is assigned to a node later.
    pub(crate) fn create_task(&mut self, queue: &RolloutQueue<'_>, slot: u32, node: Option<NodeId>) {
        self.new_tasks.push(NewTask {
            id: (self.new_id)(),
            service: queue.service.id.clone(),
            slot,
            generation: queue.service.generation,
            node,
            files: queue.files_for_new_task(),
        });
    }

    pub(crate) fn into_decision(self) -> Decision {
        let mut decision = self.decision;
        decision.change_tasks(self.changes);
        decision.create_tasks(self.new_tasks);
        decision
    }
}

/// Estimates how many bytes the change takes in a proposal.
fn size_of_change(change: &TaskChange) -> usize {
    match change {
        TaskChange::Files { files, .. } => ITEM_BYTES + size_of_files(files),
        TaskChange::Orphan { message, .. } | TaskChange::Wait { message, .. } => ITEM_BYTES + message.len(),
        TaskChange::Desire { .. } | TaskChange::Place { .. } | TaskChange::Reap { .. } => ITEM_BYTES,
    }
}

/// Estimates how many bytes the files take in a proposal.
fn size_of_files(files: &[SecretFile]) -> usize {
    files.iter().map(|file| ITEM_BYTES + file.target.len()).sum()
}

/// Splits the items into consecutive batches, and fills each batch up to [`BATCH_BYTES`].
fn split_into_batches<T>(items: Vec<T>, size_of_item: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let mut batches: Vec<Vec<T>> = Vec::new();
    let mut free_bytes = 0;
    for item in items {
        let size = size_of_item(&item);
        match batches.last_mut() {
            Some(batch) if size <= free_bytes => {
                batch.push(item);
                free_bytes -= size;
            }
            _ => {
                batches.push(vec![item]);
                free_bytes = BATCH_BYTES.saturating_sub(size);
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
