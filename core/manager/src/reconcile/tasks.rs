//! Decides which tasks a service should have, and on which nodes. It creates missing replicas, removes surplus tasks,
//! and replaces tasks that have ended or whose node is down.

use std::collections::BTreeMap;

use wardroom_state::State;
use wardroom_state::command::TaskChange;
use wardroom_state::model::ids::{NodeId, TaskId};
use wardroom_state::model::service::Mode;
use wardroom_state::model::task::{Task, TaskState};

use crate::placement::{
    Placement, Usage, awaits_stack_until_ms, may_tasks_stay_on_node, must_move_for_new_constraints, suitable_nodes,
};
use crate::reconcile::decision::{Decision, TaskChanges};
use crate::reconcile::restart::Restart;
use crate::reconcile::rollout_queue::RolloutQueue;
use crate::reconcile::settled::{has_reload_hook, is_healthy, program_failure};
use crate::reconcile::slots::{GLOBAL_SLOT, ServiceSlot, most_advanced};
use crate::worklist::Scope;

/// Creates, places and stops tasks until each service in the scope has the tasks that its spec asks for. `new_id`
/// generates the ids of new tasks.
pub(crate) fn decide(
    state: &State,
    scope: &Scope,
    usage: &Usage,
    now_ms: i64,
    new_id: &mut dyn FnMut() -> TaskId,
) -> Decision {
    let mut changes = TaskChanges::new(state, usage, now_ms, new_id);
    for id in &scope.services {
        if changes.orphan_unreachable_tasks(id) {
            // Some tasks on dead nodes were just given up. Leave this service for the next round, which sees that their
            // replicas have no task and replaces them.
            continue;
        }
        let Some(service) = state.services().get(id) else {
            // The service was removed.
            for task in state.tasks_of(id) {
                changes.stop_task(task, TaskState::Remove);
            }
            continue;
        };

        let queue = RolloutQueue::new(state, service, now_ms);
        match service.spec.mode {
            Mode::Replicated(replicas) => changes.reconcile_replicated(&queue, replicas),
            Mode::Global => changes.reconcile_global(&queue),
        }
        changes.update_files_of_unreachable_tasks(&queue);
        changes.decision.assign_wakeup_to_service(id);
    }
    changes.into_decision()
}

/// Whether a replica has only an unreachable task, and another node is about to take it over.
pub(super) fn awaits_takeover(queue: &RolloutQueue<'_>, usage: &Usage) -> bool {
    let (state, spec) = (queue.state, &queue.service.spec);
    let needs_replacement = |task: &Task| {
        let slot = SlotStatus::new(state, queue.tasks().filter(|other| other.slot == task.slot).collect());
        slot.live_tasks.is_empty() && queue.next_restart(&slot.history) != Restart::Never
    };
    spec.mode != Mode::Global
        && !spec.one_off
        && queue.tasks().filter(|task| task.is_live() && state.is_unreachable(task)).any(needs_replacement)
        && queue.all_secrets_have_values()
        && Placement::new(state, usage).place_task(queue.service).is_some()
}

/// The tasks of one replica of a service, grouped by their state. A replica is a numbered slot or, for a global
/// service, a node.
struct SlotStatus<'a> {
    /// The current and earlier tasks that the restart policy takes into account.
    history: ServiceSlot<'a>,
    /// The replica's tasks that should run and have not ended, except for those on nodes that are down.
    live_tasks: Vec<&'a Task>,
    /// Whether one of the replica's tasks was told to stop and has not ended yet. Tasks on down nodes do not count.
    is_stopping: bool,
    /// A task that may still run on a node that is down.
    unreachable_task: Option<&'a Task>,
}

impl<'a> SlotStatus<'a> {
    fn new(state: &State, mut tasks: Vec<&'a Task>) -> Self {
        let unreachable_task = tasks.iter().copied().find(|task| state.is_unreachable(task));
        if let Some(unreachable) = unreachable_task {
            // Leave the ended tasks that are older than the unreachable one out of the history. Otherwise the restart
            // policy could delay or prevent its replacement because of them.
            tasks.retain(|task| !task.status.state.is_final() || task.created_at_ms > unreachable.created_at_ms);
        }

        let unfinished = tasks.iter().filter(|task| !state.is_unreachable(task) && !task.status.state.is_final());
        let (stopping_tasks, live_tasks): (Vec<&Task>, Vec<&Task>) =
            unfinished.partition(|task| task.desired.is_final());
        Self { history: ServiceSlot { tasks }, live_tasks, is_stopping: !stopping_tasks.is_empty(), unreachable_task }
    }

    /// Whether the replica may get a task. Its first one uses up one of the free `turns`.
    fn take_turn(&self, turns: &mut usize) -> bool {
        if !self.history.tasks.is_empty() {
            return true;
        }
        let has_turn = *turns > 0;
        *turns = turns.saturating_sub(1);
        has_turn
    }
}

impl<'a> TaskChanges<'a, '_> {
    /// Tells a task to stop, by setting its desired state to `desired`, which is `Shutdown` or `Remove`.
    ///
    /// Does nothing if the task was already told so, if it has ended, or if its worker is unreachable and could not
    /// stop it.
    fn stop_task(&mut self, task: &Task, desired: TaskState) {
        // Task states are ordered by lifecycle, so `Remove` may follow `Shutdown`, but not the other way round.
        if task.desired < desired && !task.status.state.is_final() && !self.state.is_unreachable(task) {
            self.set_desired_state(task, desired);
        }
    }

    /// How many replicas may get their first task now. A new task runs the reload hook, which may restart a running
    /// program. So it waits for its turn, and for a repair if the files have failed wherever they are.
    fn count_free_turns(&mut self, queue: &RolloutQueue<'_>) -> usize {
        let update = queue.service.spec.update;
        if !has_reload_hook(queue.service) || update.parallelism == 0 {
            return usize::MAX;
        }
        let (failed, others): (Vec<&Task>, Vec<&Task>) = queue
            .live_tasks()
            .filter(|task| task.node.is_some())
            .partition(|task| !task.status.error.is_empty() || program_failure(self.state, task).is_some());
        if !failed.is_empty() && others.is_empty() {
            return 0;
        }
        let mut busy = 0;
        for task in others {
            match queue.settled_at_ms(task, 0, update.monitor_ms.saturating_add(update.delay_ms)) {
                Some(at_ms) if at_ms <= self.now_ms => continue,
                Some(at_ms) => self.decision.wake_at(at_ms),
                None => {}
            }
            busy += 1;
        }
        (update.parallelism as usize).saturating_sub(busy)
    }

    /// Makes sure that a replicated service has one task for each replica number (slot) from 1 to `replicas`, and
    /// removes tasks with any other number.
    fn reconcile_replicated(&mut self, queue: &RolloutQueue<'a>, replicas: u32) {
        let mut tasks_by_slot: BTreeMap<u32, Vec<&Task>> = (1..=replicas).map(|slot| (slot, Vec::new())).collect();
        for task in queue.tasks() {
            tasks_by_slot.entry(task.slot).or_default().push(task);
        }
        let stack_wait_ends_ms = awaits_stack_until_ms(self.state, queue.service, self.now_ms);
        let mut turns = self.count_free_turns(queue);

        for (number, tasks) in tasks_by_slot {
            let slot = SlotStatus::new(self.state, tasks);
            if !(1..=replicas).contains(&number) {
                for task in &slot.live_tasks {
                    self.stop_task(task, TaskState::Remove);
                }
            } else if let Some(occupant) = self.stop_surplus_tasks(queue, &slot) {
                if occupant.node.is_none() {
                    self.assign_pending_task(queue, occupant);
                }
            } else if number > 1
                && let Some(until_ms) = stack_wait_ends_ms
            {
                // The service belongs to a stack, a group of services that are deployed together. It gets only its
                // first replica until the others exist, so that the rest can be placed on a node with their network.
                self.decision.wake_at(until_ms);
            } else if self.may_start_task(queue, &slot) && slot.take_turn(&mut turns) {
                self.fill_slot(queue, number, &slot);
            }
        }
    }

    /// Creates a task for replica `number`, which has no live task on a reachable node.
    fn fill_slot(&mut self, queue: &RolloutQueue<'a>, number: u32, slot: &SlotStatus<'a>) {
        match slot.unreachable_task {
            // A one-off program must not run twice, so its task is not replaced, even if its node is down.
            Some(_) if queue.service.spec.one_off => {}
            Some(task) => self.replace_unreachable_task(queue, task),
            None => {
                let node = self.choose_node(queue);
                self.start_next_task(queue, number, node, slot);
            }
        }
    }

    /// Shuts down all but one of a replica's live tasks, and keeps the one that is closest to running. An outdated task
    /// also keeps running until its replacement is healthy.
    ///
    /// Returns the task that now stands for the replica, or `None` if it has no live task and so needs a new one.
    fn stop_surplus_tasks(&mut self, queue: &RolloutQueue<'_>, slot: &SlotStatus<'a>) -> Option<&'a Task> {
        let candidates = slot.live_tasks.iter().copied().filter(|task| may_stay_on_node(queue, task));
        // If the replica has only one task, keep it even if it is outdated. The rollout decides when to replace it.
        let (outdated_tasks, current_tasks): (Vec<&Task>, Vec<&Task>) =
            candidates.partition(|task| slot.live_tasks.len() > 1 && queue.is_outdated(task));
        let current = most_advanced(current_tasks);
        let mut predecessor = most_advanced(outdated_tasks);
        let is_replacement_healthy = predecessor.is_some() && current.is_some_and(|task| is_healthy(self.state, task));
        if is_replacement_healthy {
            predecessor = None;
        }

        for task in &slot.live_tasks {
            let is_current = current.is_some_and(|current| current.id == task.id);
            let is_predecessor = predecessor.is_some_and(|predecessor| predecessor.id == task.id);
            if !is_current && !is_predecessor {
                self.stop_task(task, TaskState::Shutdown);
            }
        }

        match (current, predecessor) {
            (Some(task), _) | (None, Some(task)) => Some(task),
            // All live tasks were just told to stop. Return one of them anyway, so that no new task is started before
            // they have ended.
            (None, None) => slot.live_tasks.first().copied(),
        }
    }

    /// Whether a replica may get a new task now. Its previous task must have ended, and the restart policy must allow
    /// another. Requests a wakeup if the restart delay is still running.
    fn may_start_task(&mut self, queue: &RolloutQueue<'_>, slot: &SlotStatus<'_>) -> bool {
        if slot.is_stopping {
            return false;
        }
        match queue.next_restart(&slot.history) {
            Restart::Now => true,
            Restart::At(due_ms) => {
                self.decision.wake_at(due_ms);
                false
            }
            Restart::Never => false,
        }
    }

    /// Chooses a node for a task. Returns `None` if no node is suitable, or if one of the task's secrets has no value.
    pub(super) fn choose_node(&mut self, queue: &RolloutQueue<'a>) -> Option<NodeId> {
        if queue.all_secrets_have_values() { self.placement.place_task(queue.service) } else { None }
    }

    /// Assigns a task without a node to a node, or records why that is not possible.
    fn assign_pending_task(&mut self, queue: &RolloutQueue<'a>, task: &Task) {
        // An outdated task is about to be replaced by the rollout, so there is no point in finding a node for it.
        if queue.is_outdated(task) {
            return;
        }
        let Some(node) = self.choose_node(queue) else {
            self.record_why_pending(queue, task);
            return;
        };
        self.set_files(task, queue.files_for_new_task());
        self.changes.push(TaskChange::Place { task: task.id.clone(), node });
    }

    /// Sets the task's message to the reason why it has no node, if that reason has changed.
    fn record_why_pending(&mut self, queue: &RolloutQueue<'_>, task: &Task) {
        let message = queue.describe_missing_value().unwrap_or_else(|| self.placement.explain_no_node(queue.service));
        if task.status.message != message {
            self.changes.push(TaskChange::Wait { task: task.id.clone(), message });
        }
    }

    /// Creates the next task for replica `number`. If the previous task ended without being told to, this also sets
    /// that task's desired state to `Shutdown`.
    fn start_next_task(&mut self, queue: &RolloutQueue<'_>, number: u32, node: Option<NodeId>, slot: &SlotStatus<'_>) {
        if let Some(previous) = slot.history.ended_tasks().first()
            && !previous.desired.is_final()
        {
            self.set_desired_state(previous, TaskState::Shutdown);
        }
        self.create_task(queue, number, node);
    }

    /// Runs one task on every suitable node, and shuts down the tasks on nodes that may no longer run the service.
    fn reconcile_global(&mut self, queue: &RolloutQueue<'a>) {
        let service = queue.service;
        let mut tasks_by_node: BTreeMap<&NodeId, Vec<&Task>> = BTreeMap::new();
        for task in queue.tasks() {
            match &task.node {
                Some(node) => tasks_by_node.entry(node).or_default().push(task),
                None => self.stop_task(task, TaskState::Remove),
            }
        }

        // A global task gets its node at once, so create none while a granted secret has no version to deliver.
        let all_secrets_have_values = queue.all_secrets_have_values();
        let mut turns = self.count_free_turns(queue);
        for node in suitable_nodes(self.state, service) {
            let slot = SlotStatus::new(self.state, tasks_by_node.get(node).cloned().unwrap_or_default());
            let occupant = self.stop_surplus_tasks(queue, &slot);
            if occupant.is_none()
                && self.may_start_task(queue, &slot)
                && all_secrets_have_values
                && slot.take_turn(&mut turns)
            {
                self.start_next_task(queue, GLOBAL_SLOT, Some(node.clone()), &slot);
            }
        }

        for (node, tasks) in tasks_by_node {
            if !may_tasks_stay_on_node(self.state, node, service) {
                for task in SlotStatus::new(self.state, tasks).live_tasks {
                    self.stop_task(task, TaskState::Shutdown);
                }
            }
        }
    }
}

/// Whether the task may stay on its node for now. If an update has changed the constraints so that the node no longer
/// satisfies them, the task stays until the rollout moves it.
fn may_stay_on_node(queue: &RolloutQueue<'_>, task: &Task) -> bool {
    let Some(node) = &task.node else { return true };
    may_tasks_stay_on_node(queue.state, node, queue.service)
        || must_move_for_new_constraints(queue.state, queue.service, task)
}
