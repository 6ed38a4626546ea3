//! Decides what happens to the tasks of a node that is down. They probably still run, and ending them when the node
//! is back would be an outage that nothing requires. So a task is given up only once another one has taken its place,
//! or if it would not stay anyway. Until then its slot counts as empty, and no rotation or update waits for it.

use wardroom_state::State;
use wardroom_state::command::TaskChange;
use wardroom_state::model::ids::ServiceId;
use wardroom_state::model::node::Node;
use wardroom_state::model::service::Mode;
use wardroom_state::model::task::{Task, TaskState};

use crate::placement::keeps_tasks;
use crate::reconcile::decision::TaskChanges;
use crate::reconcile::rollout_queue::RolloutQueue;

/// After a cut that has hit several nodes, they come back one by one, because each waits up to 8 s between its
/// attempts. The first one must not take over the tasks of the others.
const RETURN_MS: i64 = 15_000;

impl<'a> TaskChanges<'a, '_> {
    /// Orphans the service's unreachable tasks that are not kept. Returns whether there were any.
    pub(super) fn orphan_unreachable(&mut self, service: &ServiceId) -> bool {
        let state = self.state;
        let before = self.changes.len();
        for task in state.tasks_of(service).filter(|task| state.is_unreachable(task) && !is_kept(state, task)) {
            let message = match node_of(state, task) {
                Some(node) => format!("node {} is down", node.hostname),
                None => "its node was removed".to_owned(),
            };
            self.changes.push(TaskChange::Orphan { task: task.id.clone(), message });
        }
        self.changes.len() > before
    }

    /// Creates a task in place of an unreachable one, if another node takes it.
    pub(super) fn replace_unreachable(&mut self, rollout_queue: &RolloutQueue<'a>, task: &Task) {
        let state = self.state;
        let Some(node) = self.place(rollout_queue).and_then(|id| state.nodes().get(&id)) else { return };
        let has_returned = node_of(state, task).is_some_and(|own| own.state_since_ms < node.state_since_ms);
        let due_ms = node.state_since_ms.saturating_add(RETURN_MS);
        if has_returned && self.now_ms < due_ms {
            self.decision.again_at(due_ms);
        } else {
            self.create(rollout_queue, task.slot, Some(node.id.clone()));
        }
    }

    /// Gives unreachable tasks the results of ended rotations, so that a worker that is back changes its files in one
    /// step. Not those of running ones: a rollback would have to wait for the worker.
    pub(super) fn update_unreachable(&mut self, rollout_queue: &RolloutQueue<'a>) {
        let state = self.state;
        let mut grants = rollout_queue.service.spec.grants.iter();
        if grants.any(|grant| state.running_rotation(&grant.secret).is_some()) {
            return;
        }
        for task in rollout_queue.tasks().filter(|task| task.is_live() && state.is_unreachable(task)) {
            self.give(task, rollout_queue.in_place(task));
        }
    }
}

fn node_of<'a>(state: &'a State, task: &Task) -> Option<&'a Node> {
    state.nodes().get(task.node.as_ref()?)
}

fn is_kept(state: &State, task: &Task) -> bool {
    let (Some(node), Some(service)) = (node_of(state, task), state.services().get(&task.service)) else {
        return false;
    };
    let may_return = !node.has_left() && !state.is_runner(&node.id);
    let is_wanted = task.generation == service.generation || service.is_paused();
    let has_place = match service.spec.mode {
        Mode::Global => task.slot == 0,
        Mode::Replicated(replicas) => (1..=replicas).contains(&task.slot) && !is_replaced(state, task),
    };
    let would_stay = is_wanted && has_place && keeps_tasks(state, &node.id, service);
    state.keeps_unreachable_tasks() && has_started(task) && may_return && would_stay
}

/// A task that is only assigned does not count: its node may be cut off too, and not be marked as down yet.
fn is_replaced(state: &State, task: &Task) -> bool {
    let mut of_slot = state.tasks_of(&task.service).filter(|other| other.slot == task.slot);
    of_slot.any(|other| has_started(other) && !state.is_unreachable(other))
}

fn has_started(task: &Task) -> bool {
    task.is_live() && task.status.state >= TaskState::Starting
}
