//! Decides which tasks a service should have, and on which nodes: fills slots, removes surplus tasks, and replaces
//! ended and unreachable ones.

use std::collections::BTreeMap;

use wardroom_state::State;
use wardroom_state::command::TaskChange;
use wardroom_state::model::ids::{NodeId, TaskId};
use wardroom_state::model::service::Mode;
use wardroom_state::model::task::{Task, TaskState};

use crate::placement::{Usage, awaits_stack_until_ms, is_displaced, keeps_tasks, suitable_nodes};
use crate::reconcile::decision::{Decision, TaskChanges};
use crate::reconcile::restart::Restart;
use crate::reconcile::rollout_queue::RolloutQueue;
use crate::reconcile::settled::is_well;
use crate::reconcile::slots::ServiceSlot;
use crate::worklist::Scope;

/// Compares services with their tasks. `new_id` generates the ids of new tasks.
pub(crate) fn decide(
    state: &State,
    scope: &Scope,
    usage: &Usage,
    now_ms: i64,
    new_id: &mut dyn FnMut() -> TaskId,
) -> Decision {
    let mut round = TaskChanges::new(state, usage, now_ms, new_id);
    for id in &scope.services {
        if round.orphan_unreachable(id) {
            // The next round sees which slots are empty.
            continue;
        }
        let Some(service) = state.services().get(id) else {
            // The service was removed.
            state.tasks_of(id).for_each(|task| round.end(task, TaskState::Remove));
            continue;
        };
        let rollout_queue = RolloutQueue::of(state, service, now_ms);
        match service.spec.mode {
            Mode::Replicated(replicas) => round.fill_slots(&rollout_queue, replicas),
            Mode::Global => round.cover_nodes(&rollout_queue),
        }
        round.update_unreachable(&rollout_queue);
        round.decision.finish(id);
    }
    round.decide()
}

/// The tasks of one slot, or of one node of a global service.
struct Slot<'a> {
    place: ServiceSlot<'a>,
    /// Tasks that should run and have not ended.
    live: Vec<&'a Task>,
    /// Whether a task was told to end and has not ended yet.
    stopping: bool,
    /// A task that is kept on a node that is down. It is not among the `live` ones.
    unreachable: Option<&'a Task>,
}

impl<'a> TaskChanges<'a, '_> {
    /// Tells a task to end, unless it was told so or has no worker that could end it.
    fn end(&mut self, task: &Task, desired: TaskState) {
        if task.desired < desired && !task.status.state.is_final() && !self.state.is_unreachable(task) {
            self.desire(task, desired);
        }
    }

    fn slot(&self, mut tasks: Vec<&'a Task>) -> Slot<'a> {
        let unreachable = tasks.iter().copied().find(|task| self.state.is_unreachable(task));
        if let Some(unreachable) = unreachable {
            // How the tasks before it have ended says nothing about its replacement.
            tasks.retain(|task| !task.status.state.is_final() || task.created_at_ms > unreachable.created_at_ms);
        }
        let here = tasks.iter().filter(|task| !self.state.is_unreachable(task) && !task.status.state.is_final());
        let (stopping, live): (Vec<&Task>, Vec<&Task>) = here.partition(|task| task.desired.is_final());
        Slot { stopping: !stopping.is_empty(), live, unreachable, place: ServiceSlot { tasks } }
    }

    fn fill_slots(&mut self, rollout_queue: &RolloutQueue<'a>, replicas: u32) {
        let mut by_slot: BTreeMap<u32, Vec<&Task>> = (1..=replicas).map(|slot| (slot, Vec::new())).collect();
        for task in rollout_queue.tasks() {
            by_slot.entry(task.slot).or_default().push(task);
        }
        let awaits_stack = awaits_stack_until_ms(self.state, rollout_queue.service, self.now_ms);
        for (number, tasks) in by_slot {
            let slot = self.slot(tasks);
            if number == 0 || number > replicas {
                slot.live.iter().for_each(|task| self.end(task, TaskState::Remove));
                continue;
            }
            if let Some(kept) = self.keep_one(rollout_queue, &slot) {
                if kept.node.is_none() {
                    self.place_pending(rollout_queue, kept);
                }
            } else if let Some(until_ms) = awaits_stack.filter(|_| number > 1) {
                self.decision.again_at(until_ms);
            } else if self.may_start(rollout_queue, &slot) {
                match slot.unreachable {
                    // A task that runs once is never replaced.
                    Some(_) if rollout_queue.service.spec.one_off => {}
                    Some(task) => self.replace_unreachable(rollout_queue, task),
                    None => {
                        let node = self.place(rollout_queue);
                        self.start(rollout_queue, number, node, &slot);
                    }
                }
            }
        }
    }

    /// Returns the slot's task if it may stay on its node, and shuts down all others. An outdated task runs beside its
    /// successor only until that one is healthy.
    fn keep_one(&mut self, rollout_queue: &RolloutQueue<'_>, slot: &Slot<'a>) -> Option<&'a Task> {
        let state = self.state;
        let stays = |task: &Task| {
            let keeps = |id| keeps_tasks(state, id, rollout_queue.service);
            task.node.as_ref().is_none_or(keeps) || is_displaced(state, rollout_queue.service, task)
        };
        let best = |tasks: Vec<&'a Task>| {
            let key = |task: &&Task| (task.status.state, task.created_at_ms, task.id.clone());
            tasks.into_iter().max_by_key(key)
        };
        let staying = slot.live.iter().copied().filter(|task| stays(task));
        let (old, current): (Vec<&Task>, Vec<&Task>) = match slot.live.len() {
            0 | 1 => (Vec::new(), staying.collect()),
            _ => staying.partition(|task| rollout_queue.is_outdated(task)),
        };
        let old = best(old);
        let current = best(current);
        let overlapping = old.filter(|_| !current.is_some_and(|current| is_well(state, current)));
        let kept = current.or(overlapping);
        for task in &slot.live {
            let keeps = |kept: Option<&Task>| kept.is_some_and(|kept| kept.id == task.id);
            if !keeps(kept) && !keeps(overlapping) {
                self.end(task, TaskState::Shutdown);
            }
        }
        // A task that was just told to end still occupies the slot.
        kept.or_else(|| slot.live.first().copied())
    }

    /// Whether the slot may get a new task: the previous one must have ended, and the restart policy must allow
    /// another.
    fn may_start(&mut self, rollout_queue: &RolloutQueue<'_>, slot: &Slot<'_>) -> bool {
        if slot.stopping {
            return false;
        }
        let restart = rollout_queue.restart(&slot.place);
        if let Restart::At(due_ms) = restart {
            self.decision.again_at(due_ms);
        }
        restart == Restart::Now
    }

    /// Chooses a node. A task that lacks some of its files waits without a node.
    pub(super) fn place(&mut self, rollout_queue: &RolloutQueue<'a>) -> Option<NodeId> {
        if rollout_queue.is_complete() { self.placement.pick(rollout_queue.service) } else { None }
    }

    fn place_pending(&mut self, rollout_queue: &RolloutQueue<'a>, task: &Task) {
        // A task of an earlier generation is replaced, not placed.
        if rollout_queue.is_outdated(task) {
            return;
        }
        let Some(node) = self.place(rollout_queue) else {
            return self.explain(rollout_queue, task);
        };
        self.give(task, rollout_queue.files_for_new());
        self.changes.push(TaskChange::Place { task: task.id.clone(), node });
    }

    /// Sets the task's message to the reason why it has no node, if that changed.
    fn explain(&mut self, rollout_queue: &RolloutQueue<'_>, task: &Task) {
        let message = match rollout_queue.without_value() {
            Some(secret) => format!(
                "secret {secret} has no version to deliver; rotate it, or remove it from the service with --secret-rm"
            ),
            None => self.placement.reason(rollout_queue.service),
        };
        if task.status.message != message {
            self.changes.push(TaskChange::Wait { task: task.id.clone(), message });
        }
    }

    /// Creates the slot's next task.
    fn start(&mut self, rollout_queue: &RolloutQueue<'_>, number: u32, node: Option<NodeId>, slot: &Slot<'_>) {
        if let Some(ended) = slot.place.ended().first().filter(|ended| !ended.desired.is_final()) {
            self.desire(ended, TaskState::Shutdown);
        }
        self.create(rollout_queue, number, node);
    }

    /// Runs one task on every node that accepts tasks, and shuts down tasks on nodes that may not keep them.
    fn cover_nodes(&mut self, rollout_queue: &RolloutQueue<'a>) {
        let service = rollout_queue.service;
        let mut by_node: BTreeMap<&NodeId, Vec<&Task>> = BTreeMap::new();
        for task in rollout_queue.tasks() {
            match &task.node {
                Some(node) => by_node.entry(node).or_default().push(task),
                None => self.end(task, TaskState::Remove),
            }
        }
        let complete = rollout_queue.is_complete();
        for node in suitable_nodes(self.state, service) {
            let slot = self.slot(by_node.get(node).cloned().unwrap_or_default());
            if self.keep_one(rollout_queue, &slot).is_none() && self.may_start(rollout_queue, &slot) && complete {
                self.start(rollout_queue, 0, Some(node.clone()), &slot);
            }
        }
        for (node, tasks) in by_node {
            if !keeps_tasks(self.state, node, service) {
                self.slot(tasks).live.iter().for_each(|task| self.end(task, TaskState::Shutdown));
            }
        }
    }
}
