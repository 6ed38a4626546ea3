//! Groups a service's tasks by slot, and classifies their failures. A slot is one replica: a number for a replicated
//! service, and a node for a global service.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_state::State;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::NodeState;
use wardroom_state::model::rotation::{Rotation, RotationPhase};
use wardroom_state::model::secret::VersionState;
use wardroom_state::model::service::{Mode, RestartCondition, Service};
use wardroom_state::model::task::{SecretFile, Task, TaskState};

use crate::placement::may_tasks_stay_on_node;
use crate::reconcile::rollout_queue::RolloutQueue;
use crate::reconcile::settled::has_reload_hook;

/// The slot number of every task of a global service. The slots of a replicated service are numbered from 1.
pub(crate) const GLOBAL_SLOT: u32 = 0;

/// The current and earlier tasks of one replica of a service. A replica is a numbered slot if the service is
/// replicated, and a node if the service is global.
#[derive(Default)]
pub(crate) struct ServiceSlot<'a> {
    pub(crate) tasks: Vec<&'a Task>,
}

impl<'a> ServiceSlot<'a> {
    /// The tasks that should run and have not ended.
    pub(crate) fn live_tasks(&self) -> impl Iterator<Item = &'a Task> {
        self.tasks.iter().copied().filter(|task| task.is_live())
    }

    /// Whether a task was told to stop and has not ended yet.
    pub(crate) fn is_stopping(&self) -> bool {
        self.tasks.iter().any(|task| task.desired.is_final() && !task.status.state.is_final())
    }

    /// The tasks that have ended, starting with the one that ended last.
    pub(crate) fn ended_tasks(&self) -> Vec<&'a Task> {
        let mut tasks = self.tasks.clone();
        tasks.retain(|task| task.status.state.is_final());
        tasks.sort_by_key(|task| std::cmp::Reverse((task.status.since_ms, &task.id)));
        tasks
    }
}

impl<'a> RolloutQueue<'a> {
    /// The service's replicas that a rollout has to change and wait for, each with its current and earlier tasks.
    pub(crate) fn slots(&self) -> Vec<ServiceSlot<'a>> {
        match self.service.spec.mode {
            Mode::Replicated(replicas) => self.replicated_slots(replicas),
            Mode::Global => self.global_slots(),
        }
    }

    /// Groups the tasks by replica number, from 1 to `replicas`. A replica is left out if its only live task is on a
    /// node that is down.
    fn replicated_slots(&self, replicas: u32) -> Vec<ServiceSlot<'a>> {
        let mut slots: BTreeMap<u32, ServiceSlot<'_>> =
            (1..=replicas).map(|number| (number, ServiceSlot::default())).collect();
        let mut unreachable_slots = BTreeSet::new();
        for task in self.tasks() {
            if task.is_live() && self.state.is_unreachable(task) {
                unreachable_slots.insert(task.slot);
            } else if let Some(slot) = slots.get_mut(&task.slot) {
                slot.tasks.push(task);
            }
        }

        slots.retain(|number, slot| !unreachable_slots.contains(number) || slot.live_tasks().next().is_some());
        // With a reload hook, a first task waits for the others, so they must not wait for it.
        slots.into_values().filter(|slot| !slot.tasks.is_empty() || !has_reload_hook(self.service)).collect()
    }

    /// Groups the tasks of a global service by node. Nodes that are down, or may no longer run the service, are left
    /// out.
    fn global_slots(&self) -> Vec<ServiceSlot<'a>> {
        let mut slots: BTreeMap<&NodeId, ServiceSlot<'_>> = BTreeMap::new();
        for task in self.tasks() {
            let Some(node_id) = &task.node else { continue };
            let is_up = self.state.nodes().get(node_id).is_some_and(|node| node.state != NodeState::Down);
            if is_up && may_tasks_stay_on_node(self.state, node_id, self.service) {
                slots.entry(node_id).or_default().tasks.push(task);
            }
        }
        slots.into_values().collect()
    }

    /// Whether the replica that `task` belongs to was already failing at `at_ms`. That means that the last of its tasks
    /// to end had failed, not because of a version that was rolled back, and that none was running stably at that time.
    pub(crate) fn was_slot_failing(&self, task: &Task, at_ms: i64) -> bool {
        let ended = self.tasks().filter(|other| other.status.state.is_final() && other.status.since_ms < at_ms);
        let last = ended.filter(|other| is_same_slot(other, task)).max_by_key(|other| other.status.since_ms);
        if last.is_none_or(|last| !has_failed(last) || has_failed_version(self.state, last)) {
            return false;
        }
        !self.tasks().any(|other| is_same_slot(other, task) && self.was_stable_at(other, at_ms))
    }

    /// Whether the task was running at `at_ms`, and had been running for at least the service's monitor time.
    fn was_stable_at(&self, task: &Task, at_ms: i64) -> bool {
        let status = &task.status;
        let has_started = status.running_since_ms > 0;
        let had_ended = status.state.is_final() && status.since_ms < at_ms;
        let stable_since_ms = status.running_since_ms.saturating_add_unsigned(self.service.spec.update.monitor_ms);
        has_started && !had_ended && stable_since_ms <= at_ms
    }
}

/// Whether two tasks of a service belong to the same replica. All tasks of a global service have the same slot number,
/// so their nodes are compared instead.
fn is_same_slot(task: &Task, other: &Task) -> bool {
    task.slot == other.slot && (task.slot != GLOBAL_SLOT || task.node == other.node)
}

/// Picks the task that is closest to running from a list of live tasks. If several are equally close, picks the newest.
pub(crate) fn most_advanced(tasks: Vec<&Task>) -> Option<&Task> {
    tasks.into_iter().max_by_key(|task| (task.status.state, task.created_at_ms, &task.id))
}

/// Whether the task failed or was rejected.
pub(crate) fn has_failed(task: &Task) -> bool {
    matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
}

/// Whether the task failed, or its program has exited although it should run forever.
pub(crate) fn has_ended_early(service: &Service, task: &Task) -> bool {
    let should_run_forever = service.spec.restart.condition == RestartCondition::Any && !service.spec.one_off;
    has_failed(task) || (should_run_forever && task.status.state == TaskState::Complete)
}

/// Whether one of the task's secret files holds a version that was marked as failed, because the rotation to it was
/// rolled back. A version that the service pins does not count, because its next task gets that again.
pub(crate) fn has_failed_version(state: &State, task: &Task) -> bool {
    let is_pinned = |file: &SecretFile| {
        let mut grants = state.services().get(&task.service).into_iter().flat_map(|service| &service.spec.grants);
        grants.any(|grant| grant.target == file.target && grant.pinned == Some(file.version))
    };
    task.files.iter().any(|file| is_failed_version(state, file) && !is_pinned(file))
}

/// Whether the file holds a secret version that was marked as failed, because the rotation to it was rolled back.
pub(crate) fn is_failed_version(state: &State, file: &SecretFile) -> bool {
    let Some(version) = state.version(&file.secret, file.version) else { return false };
    // The next rotation of a database account destroys the failed version, which then loses its mark.
    let is_abandoned = |rotation: &Rotation| rotation.to == file.version && rotation.phase == RotationPhase::RolledBack;
    version.state == VersionState::Failed
        || (version.encrypted.is_none() && state.rotations_of(&file.secret).any(is_abandoned))
}
