//! Groups a service's tasks by slot, or by node if the service is global.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_state::State;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::NodeState;
use wardroom_state::model::secret::VersionState;
use wardroom_state::model::service::{Mode, RestartCondition, Service};
use wardroom_state::model::task::{SecretFile, Task, TaskState};

use crate::placement::keeps_tasks;
use crate::reconcile::rollout_queue::RolloutQueue;

#[derive(Default)]
pub(crate) struct ServiceSlot<'a> {
    pub(crate) tasks: Vec<&'a Task>,
}

impl<'a> ServiceSlot<'a> {
    pub(crate) fn live(&self) -> impl Iterator<Item = &'a Task> {
        self.tasks.iter().copied().filter(|task| task.is_live())
    }

    /// Whether a task was told to end and has not ended yet.
    pub(crate) fn is_stopping(&self) -> bool {
        self.tasks.iter().any(|task| task.desired.is_final() && !task.status.state.is_final())
    }

    /// The ended tasks, newest first.
    pub(crate) fn ended(&self) -> Vec<&'a Task> {
        let mut ended = self.tasks.clone();
        ended.retain(|task| task.status.state.is_final());
        ended.sort_by_key(|task| std::cmp::Reverse((task.status.since_ms, &task.id)));
        ended
    }
}

impl<'a> RolloutQueue<'a> {
    /// Every slot that the service should have, except those that wait for a node that is down. For a global service,
    /// the nodes that it has run on and that accept its tasks.
    pub(crate) fn slots(&self) -> Vec<ServiceSlot<'a>> {
        match self.service.spec.mode {
            Mode::Replicated(replicas) => {
                let mut slots: BTreeMap<u32, ServiceSlot<'_>> =
                    (1..=replicas).map(|slot| (slot, ServiceSlot::default())).collect();
                let mut unreachable = BTreeSet::new();
                for task in self.tasks() {
                    if task.is_live() && self.state.is_unreachable(task) {
                        unreachable.insert(task.slot);
                    } else if let Some(place) = slots.get_mut(&task.slot) {
                        place.tasks.push(task);
                    }
                }
                slots.retain(|slot, place| !unreachable.contains(slot) || place.live().next().is_some());
                slots.into_values().collect()
            }
            Mode::Global => {
                let takes = |id: &&NodeId| {
                    let is_up = self.state.nodes().get(*id).is_some_and(|node| node.state != NodeState::Down);
                    is_up && keeps_tasks(self.state, id, self.service)
                };
                let mut nodes: BTreeMap<&NodeId, ServiceSlot<'_>> = BTreeMap::new();
                for task in self.tasks() {
                    if let Some(node) = task.node.as_ref().filter(takes) {
                        nodes.entry(node).or_default().tasks.push(task);
                    }
                }
                nodes.into_values().collect()
            }
        }
    }

    /// Whether the task's slot was already failing at `at_ms`: a task had failed there, and none has kept running
    /// since.
    pub(crate) fn was_failing(&self, task: &Task, at_ms: i64) -> bool {
        let is_here = |other: &&Task| other.slot == task.slot && (task.slot != 0 || other.node == task.node);
        let here = || self.tasks().filter(is_here);
        let was_up = |task: &Task| {
            let status = &task.status;
            let ran_then = !status.state.is_final() || status.since_ms >= at_ms;
            let up_since_ms = status.running_since_ms;
            let monitor_ms = self.service.spec.update.monitor_ms;
            ran_then && up_since_ms > 0 && up_since_ms.saturating_add_unsigned(monitor_ms) <= at_ms
        };
        here().any(|task| has_failed(task) && task.status.since_ms < at_ms) && !here().any(was_up)
    }
}

/// Whether the task failed or was rejected.
pub(crate) fn has_failed(task: &Task) -> bool {
    matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
}

/// Whether the task failed, or its program should run without end and has exited.
pub(crate) fn has_ended_early(service: &Service, task: &Task) -> bool {
    let runs_for_ever = service.spec.restart.condition == RestartCondition::Any && !service.spec.one_off;
    has_failed(task) || runs_for_ever && task.status.state == TaskState::Complete
}

/// Whether one of the task's files has a version whose rotation was rolled back.
pub(crate) fn has_failed_version(state: &State, task: &Task) -> bool {
    task.files.iter().any(|file| has_failed_value(state, file))
}

/// Whether the rotation of the file's version was rolled back.
pub(crate) fn has_failed_value(state: &State, file: &SecretFile) -> bool {
    state.version(&file.secret, file.version).is_some_and(|version| version.state == VersionState::Failed)
}
