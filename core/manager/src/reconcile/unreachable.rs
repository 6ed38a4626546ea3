//! Decides what happens to the tasks of a node that is down.
//!
//! These tasks probably still run, and stopping them when the node returns would cause a needless outage. A task is
//! therefore given up ("orphaned") only after its replacement has started, or if it is no longer wanted. Until then,
//! its replica counts as having no task, and no rotation or update waits for it. A rotation does wait for a
//! replacement that is about to start.

use wardroom_state::State;
use wardroom_state::command::TaskChange;
use wardroom_state::model::ids::ServiceId;
use wardroom_state::model::node::Node;
use wardroom_state::model::service::Mode;
use wardroom_state::model::task::{Task, TaskState};

use crate::placement::may_tasks_stay_on_node;
use crate::reconcile::decision::TaskChanges;
use crate::reconcile::rollout_queue::RolloutQueue;
use crate::reconcile::slots::GLOBAL_SLOT;

/// How long a node must have been back before it gets tasks from nodes that are still down.
///
/// After a network partition, nodes return one by one, because each waits up to 8 s between its attempts to connect.
/// Without this wait, the first node to return would get the tasks of all the others.
const RECONNECT_GRACE_MS: i64 = 15_000;

impl<'a> TaskChanges<'a, '_> {
    /// Gives up on the service's tasks on dead nodes that are not worth keeping, by marking them as orphaned. Returns
    /// whether there were any.
    pub(super) fn orphan_unreachable_tasks(&mut self, service: &ServiceId) -> bool {
        let state = self.state;
        let mut has_orphaned = false;
        for task in state
            .tasks_of(service)
            .filter(|task| state.is_unreachable(task) && !should_keep_until_node_returns(state, task))
        {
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

        // If the new node has only just come up, a network partition may be healing, and the task's own node may be
        // about to return too. Wait a moment before moving the task.
        let came_up_later =
            node_of(state, task).is_some_and(|old_node| old_node.state_since_ms < new_node.state_since_ms);
        let grace_ends_ms = new_node.state_since_ms.saturating_add(RECONNECT_GRACE_MS);
        if came_up_later && self.now_ms < grace_ends_ms {
            self.decision.wake_at(grace_ends_ms);
        } else {
            self.create_task(queue, task.slot, Some(new_node.id.clone()));
        }
    }

    /// Updates the secret versions that are assigned to tasks on dead nodes, so that a worker that returns gets the
    /// latest versions in one step. A change that can harm a program waits for its turn after the return, because
    /// several nodes may come back at once.
    ///
    /// This does nothing while one of the service's secrets is being rotated. If that rotation were rolled back, it
    /// would have to wait for the dead worker to confirm that the new version is erased.
    pub(super) fn update_files_of_unreachable_tasks(&mut self, queue: &RolloutQueue<'a>) {
        let state = self.state;
        if queue.service.spec.grants.iter().any(|grant| state.running_rotation(&grant.secret).is_some()) {
            return;
        }
        for task in queue.tasks().filter(|task| task.is_live() && state.is_unreachable(task)) {
            self.set_files(task, queue.files_after_immediate_changes(task));
        }
    }
}

fn node_of<'a>(state: &'a State, task: &Task) -> Option<&'a Node> {
    state.nodes().get(task.node.as_ref()?)
}

/// Whether a task on a node that is down should be kept. It should if it had started, if its node may return, and if
/// the service would still need it then. No task is kept while the cluster state's format predates this feature.
fn should_keep_until_node_returns(state: &State, task: &Task) -> bool {
    let Some(node) = node_of(state, task) else { return false };
    let Some(service) = state.services().get(&task.service) else { return false };

    let node_may_return = !node.has_left() && !state.is_runner(&node.id);
    // While an update is paused, tasks with an older spec keep running too.
    let is_wanted = task.generation == service.generation || service.is_paused();
    let has_slot = match service.spec.mode {
        Mode::Global => task.slot == GLOBAL_SLOT,
        Mode::Replicated(replicas) => (1..=replicas).contains(&task.slot) && !is_replaced(state, task),
    };
    let would_keep_running = is_wanted && has_slot && may_tasks_stay_on_node(state, &node.id, service);
    state.may_keep_tasks_on_down_nodes() && has_started(task) && node_may_return && would_keep_running
}

/// Whether a replacement for `task` has started on a reachable node. A replacement that is only assigned to a node does
/// not count, because that node may be dead too, and just not marked as down yet.
fn is_replaced(state: &State, task: &Task) -> bool {
    let mut tasks_in_slot = state.tasks_of(&task.service).filter(|other| other.slot == task.slot);
    tasks_in_slot.any(|other| has_started(other) && !state.is_unreachable(other))
}

fn has_started(task: &Task) -> bool {
    task.is_live() && task.status.state >= TaskState::Starting
}
