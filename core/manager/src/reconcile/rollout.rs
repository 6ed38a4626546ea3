//! Replaces or changes a service's tasks, a few at a time, by its update settings. Changes that need no order are made
//! in all tasks at once. The others wait until the tasks changed before them are healthy.

use wardroom_state::State;
use wardroom_state::model::ids::TaskId;
use wardroom_state::model::secret::VersionState;
use wardroom_state::model::service::{RollOrder, RollSettings, UpdateState};
use wardroom_state::model::task::{Task, TaskState};

use crate::placement::Usage;
use crate::reconcile::decision::{Decision, TaskChanges};
use crate::reconcile::restart::Restart;
use crate::reconcile::rollout_queue::RolloutQueue;
use crate::reconcile::slots::{ServiceSlot, has_ended_early, has_failed_version};
use crate::stale_values::uses_failed_version;
use crate::worklist::Scope;

pub(crate) fn decide(
    state: &State,
    scope: &Scope,
    usage: &Usage,
    now_ms: i64,
    new_id: &mut dyn FnMut() -> TaskId,
) -> Decision {
    let mut rollout = TaskChanges::new(state, usage, now_ms, new_id);
    for service in scope.services.iter().filter_map(|id| state.services().get(id)) {
        rollout.roll(&RolloutQueue::of(state, service, now_ms));
        rollout.decision.finish(&service.id);
    }
    rollout.decide()
}

impl<'a> TaskChanges<'a, '_> {
    fn roll(&mut self, rollout_queue: &RolloutQueue<'a>) {
        let mut waits = false;
        for task in rollout_queue.live() {
            let files = rollout_queue.files_to_change_now(task);
            waits |= rollout_queue.needs_step(task);
            if let Some(at_ms) = rollout_queue.replace_at_ms(task).filter(|at_ms| *at_ms > self.now_ms) {
                self.decision.again_at(at_ms);
            }
            self.give(task, files);
        }
        if waits {
            self.change_next_tasks(rollout_queue);
        }
    }

    /// Changes as many tasks as the parallelism allows. Tasks that do not run go first, because changing them costs no
    /// capacity.
    fn change_next_tasks(&mut self, rollout_queue: &RolloutQueue<'a>) {
        let rollout = RolloutSettings::of(rollout_queue);
        let slots_progress = slot_progress(rollout_queue, &rollout, &mut self.decision);
        let at_once = match rollout.settings.parallelism {
            0 => usize::MAX,
            some => usize::try_from(some).unwrap_or(usize::MAX),
        };
        let taken = slots_progress.iter().filter(|progress| self.takes_room(progress, &rollout)).count();
        let todo = slots_progress.iter().filter_map(|progress| match progress {
            SlotProgress::Todo(task) if may_step(rollout_queue, task) => Some(*task),
            _ => None,
        });
        let mut todo: Vec<&Task> = todo.collect();
        todo.sort_by_key(|task| (task.status.state == TaskState::Running, task.slot, &task.id));
        for task in todo.into_iter().take(at_once.saturating_sub(taken)) {
            self.step(rollout_queue, rollout.settings.order, task);
        }
    }

    /// Whether a slot counts against the parallelism: its change is not finished, or the delay after it is not over.
    fn takes_room(&mut self, progress: &SlotProgress<'_>, rollout: &RolloutSettings) -> bool {
        match progress {
            SlotProgress::UnderWay => true,
            SlotProgress::Well(since_ms) | SlotProgress::Watched(since_ms) if *since_ms > 0 && !rollout.returning => {
                let over_ms = since_ms.saturating_add_unsigned(rollout.settings.delay_ms);
                if over_ms > self.now_ms {
                    self.decision.again_at(over_ms);
                }
                over_ms > self.now_ms
            }
            _ => false,
        }
    }

    fn step(&mut self, rollout_queue: &RolloutQueue<'a>, order: RollOrder, task: &Task) {
        if !rollout_queue.is_outdated(task) {
            return self.give(task, rollout_queue.in_place(task));
        }
        let starts_first = order == RollOrder::StartFirst && task.status.state == TaskState::Running;
        if !(starts_first && rollout_queue.is_complete() && self.start_successor(rollout_queue, task)) {
            self.desire(task, TaskState::Shutdown);
        }
    }

    /// Starts a successor beside the previous task. [`super::tasks`] ends the previous task once the successor is
    /// healthy. Returns `false` if previous tasks occupy the ports on all suitable nodes.
    fn start_successor(&mut self, rollout_queue: &RolloutQueue<'a>, task: &Task) -> bool {
        let has_ports = rollout_queue.service.spec.run.ports.iter().any(|port| port.published != 0);
        let node = match task.slot {
            0 if has_ports => None,
            0 => task.node.clone(),
            _ => self.placement.pick(rollout_queue.service),
        };
        if node.is_none() && has_ports {
            return false;
        }
        self.create(rollout_queue, task.slot, node);
        true
    }
}

/// Whether a task may be changed now. A task that runs once is never replaced. A paused update replaces only tasks that
/// use a failed version.
fn may_step(rollout_queue: &RolloutQueue<'_>, task: &Task) -> bool {
    let is_dangerous =
        || has_failed_version(rollout_queue.state, task) || uses_failed_version(rollout_queue.state, task);
    let stays = rollout_queue.service.spec.one_off || rollout_queue.service.is_paused() && !is_dangerous();
    !(stays && rollout_queue.is_outdated(task))
}

#[derive(Clone, Copy)]
pub(crate) enum SlotProgress<'a> {
    /// This task still has to be changed.
    Todo(&'a Task),
    /// The slot is being changed, or its task has not been healthy for long enough.
    UnderWay,
    /// The changed task has failed and is not healthy yet. It does not block other slots; the update counts the failure
    /// and decides.
    Failed,
    /// The task has been healthy since this time (Unix milliseconds), or 0 if nothing changed.
    Well(i64),
    /// The changed task runs since this time. It is still watched while the next ones are changed.
    Watched(i64),
    /// No task should run in this slot any more.
    Over,
}

/// The settings of the roll-out that runs now.
pub(crate) struct RolloutSettings {
    settings: RollSettings,
    /// Failures before this time do not count.
    began_ms: i64,
    monitor_ms: u64,
    /// Whether the next task is replaced as soon as the previous one runs. Like Docker, the roll-out then watches the
    /// replaced task meanwhile. A file that changes in place must first be watched, before other tasks get it.
    continues: bool,
    /// Whether all tasks return to a version that was healthy before.
    returning: bool,
}

impl RolloutSettings {
    pub(crate) fn of(rollout_queue: &RolloutQueue<'_>) -> Self {
        let service = rollout_queue.service;
        let status = service.update_status.as_ref();
        let rolls =
            status.filter(|status| matches!(status.state, UpdateState::Updating | UpdateState::RollbackStarted));
        let is_rollback = rolls.is_some_and(|status| status.state == UpdateState::RollbackStarted);
        let failed_at_ms = failed_at_ms(rollout_queue);
        let settings = if is_rollback || failed_at_ms.is_some() { service.spec.rollback } else { service.spec.update };
        Self {
            settings,
            began_ms: failed_at_ms.or(rolls.map(|status| status.started_at_ms)).unwrap_or(0),
            // A value that was healthy before need not be watched again.
            monitor_ms: if failed_at_ms.is_some() { 0 } else { settings.monitor_ms },
            continues: rolls.is_some() && failed_at_ms.is_none(),
            returning: failed_at_ms.is_some(),
        }
    }
}

/// When the failed version was marked as failed, if a task of the service still has one.
fn failed_at_ms(rollout_queue: &RolloutQueue<'_>) -> Option<i64> {
    let versions = rollout_queue
        .live()
        .flat_map(|task| &task.files)
        .filter_map(|file| rollout_queue.state.version(&file.secret, file.version));
    let failed = versions.filter(|version| version.state == VersionState::Failed);
    failed.map(|version| version.state_since_ms).min()
}

/// Determines the progress of every slot, and adds to `decision` when to decide again.
pub(crate) fn slot_progress<'a>(
    rollout_queue: &RolloutQueue<'a>,
    rollout: &RolloutSettings,
    decision: &mut Decision,
) -> Vec<SlotProgress<'a>> {
    rollout_queue.slots().iter().map(|place| progress(rollout_queue, rollout, place, decision)).collect()
}

fn progress<'a>(
    rollout_queue: &RolloutQueue<'a>,
    rate: &RolloutSettings,
    place: &ServiceSlot<'a>,
    decision: &mut Decision,
) -> SlotProgress<'a> {
    let failed = || place.tasks.iter().any(|task| failed_since(rollout_queue, task, rate.began_ms));
    let best = |task: &&Task| (task.status.state, task.created_at_ms, task.id.clone());
    let (todo, done): (Vec<&Task>, Vec<&Task>) = place.live().partition(|task| rollout_queue.needs_step(task));
    if let Some(task) = done.into_iter().max_by_key(best) {
        let settled = rollout_queue.settled_at_ms(task, rate.began_ms, rate.monitor_ms);
        let continues = rate.continues && task.created_at_ms >= rate.began_ms;
        let runs_since = |at_ms: i64| match i64::try_from(rate.monitor_ms) {
            Ok(monitor_ms) if continues && at_ms > 0 => at_ms.saturating_sub(monitor_ms),
            _ => at_ms,
        };
        return match settled {
            Some(at_ms) if at_ms <= rollout_queue.now_ms => SlotProgress::Well(runs_since(at_ms)),
            _ if failed() => SlotProgress::Failed,
            // A returning task may wait long for a node. The other tasks must not keep the failed version until then.
            None if rate.returning && task.node.is_none() => SlotProgress::Failed,
            None => SlotProgress::UnderWay,
            Some(at_ms) => {
                decision.again_at(at_ms);
                if continues { SlotProgress::Watched(runs_since(at_ms)) } else { SlotProgress::UnderWay }
            }
        };
    }
    if let Some(task) = todo.into_iter().max_by_key(best) {
        // A successor that failed beside this task is retried after its restart delay.
        let again = place.ended().first().is_some_and(|ended| {
            ended.created_at_ms > task.created_at_ms && failed_since(rollout_queue, ended, rate.began_ms)
        });
        return match rollout_queue.restart(place) {
            Restart::At(at_ms) if again => {
                decision.again_at(at_ms);
                SlotProgress::Failed
            }
            Restart::Never if again => SlotProgress::Failed,
            _ => SlotProgress::Todo(task),
        };
    }
    if place.is_stopping() {
        return SlotProgress::UnderWay;
    }
    match rollout_queue.restart(place) {
        Restart::Never => SlotProgress::Over,
        _ if failed() => SlotProgress::Failed,
        _ => SlotProgress::UnderWay,
    }
}

/// Whether a task of the current generation has failed since `began_ms`. Failures with a rolled-back version do not
/// count.
fn failed_since(rollout_queue: &RolloutQueue<'_>, task: &Task, began_ms: i64) -> bool {
    let current = task.generation == rollout_queue.service.generation && began_ms > 0;
    let has_failed = has_ended_early(rollout_queue.service, task) && task.status.since_ms >= began_ms;
    current && has_failed && !has_failed_version(rollout_queue.state, task)
}
