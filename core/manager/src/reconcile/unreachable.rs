//! Decides what happens to the tasks of a node that is down.
//!
//! These tasks probably still run, and stopping them when the node returns would cause a needless outage. A task is
//! therefore orphaned only after its replacement has started, or if it is no longer wanted. Until then, its slot counts
//! as empty, and no rotation or update waits for it.

use wardroom_state::State;
use wardroom_state::command::TaskChange;
use wardroom_state::model::ids::ServiceId;
use wardroom_state::model::node::Node;
use wardroom_state::model::service::Mode;
use wardroom_state::model::task::{Task, TaskState};

use crate::placement::keeps_tasks;
use crate::reconcile::decision::TaskChanges;
use crate::reconcile::rollout_queue::RolloutQueue;

/// How long a node that has just returned waits before it takes over the tasks of nodes that are still down. After a
/// network partition, nodes return one by one, because each waits up to 8 s between its attempts to connect.
const RECONNECT_GRACE_MS: i64 = 15_000;

impl<'a> TaskChanges<'a, '_> {
    /// Orphans the service's unreachable tasks that are not worth keeping. Returns whether it orphaned any.
    pub(super) fn orphan_unreachable_tasks(&mut self, service: &ServiceId) -> bool {
        let state = self.state;
        let mut has_orphaned = false;
        for task in state.tasks_of(service).filter(|task| state.is_unreachable(task) && !should_keep(state, task)) {
            let message = match node_of(state, task) {
                Some(node) => format!("node {} is down", node.hostname),
                None => "its node was removed".to_owned(),
            };
            self.changes.push(TaskChange::Orphan { task: task.id.clone(), message });
            has_orphaned = true;
        }
        has_orphaned
    }

    /// Creates a replacement for an unreachable task, if another node can run it.
    pub(super) fn replace_unreachable_task(&mut self, queue: &RolloutQueue<'a>, task: &Task) {
        let state = self.state;
        let Some(new_node_id) = self.choose_node(queue) else { return };
        let Some(new_node) = state.nodes().get(&new_node_id) else { return };

        // If the new node came up after the task's node went down, the task's node may be about to return, too.
        let came_up_later =
            node_of(state, task).is_some_and(|old_node| old_node.state_since_ms < new_node.state_since_ms);
        let grace_ends_ms = new_node.state_since_ms.saturating_add(RECONNECT_GRACE_MS);
        if came_up_later && self.now_ms < grace_ends_ms {
            self.decision.wake_at(grace_ends_ms);
        } else {
            self.create_task(queue, task.slot, Some(new_node.id.clone()));
        }
    }

    /// Gives unreachable tasks the versions from finished rotations, so that a returning worker changes its files in
    /// one step. Does nothing while a rotation runs, because a rollback would then have to wait for that worker.
    pub(super) fn update_files_of_unreachable_tasks(&mut self, queue: &RolloutQueue<'a>) {
        let state = self.state;
        if queue.service.spec.grants.iter().any(|grant| state.running_rotation(&grant.secret).is_some()) {
            return;
        }
        for task in queue.tasks().filter(|task| task.is_live() && state.is_unreachable(task)) {
            self.set_files(task, queue.files_without_restart(task));
        }
    }
}

fn node_of<'a>(state: &'a State, task: &Task) -> Option<&'a Node> {
    state.nodes().get(task.node.as_ref()?)
}

/// Whether an unreachable task should be kept: it has started, its node may return, and it would then keep running.
fn should_keep(state: &State, task: &Task) -> bool {
    let Some(node) = node_of(state, task) else { return false };
    let Some(service) = state.services().get(&task.service) else { return false };

    let node_may_return = !node.has_left() && !state.is_runner(&node.id);
    let is_wanted = task.generation == service.generation || service.is_paused();
    let has_slot = match service.spec.mode {
        Mode::Global => task.slot == 0,
        Mode::Replicated(replicas) => (1..=replicas).contains(&task.slot) && !is_replaced(state, task),
    };
    let would_keep_running = is_wanted && has_slot && keeps_tasks(state, &node.id, service);
    state.keeps_unreachable_tasks() && has_started(task) && node_may_return && would_keep_running
}

/// Whether a reachable task has started in the same slot. A task that is only assigned to a node does not count,
/// because that node may be unreachable too, and not yet marked as down.
fn is_replaced(state: &State, task: &Task) -> bool {
    let mut tasks_in_slot = state.tasks_of(&task.service).filter(|other| other.slot == task.slot);
    tasks_in_slot.any(|other| has_started(other) && !state.is_unreachable(other))
}

fn has_started(task: &Task) -> bool {
    task.is_live() && task.status.state >= TaskState::Starting
}
