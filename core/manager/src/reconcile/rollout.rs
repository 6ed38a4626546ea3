//! Replaces a service's tasks or changes their files, a few tasks at a time, according to the service's update
//! settings. A change that cannot affect a program immediately is made in all tasks at once. Any other change waits
//! until the tasks that were changed before are healthy.

use wardroom_state::State;
use wardroom_state::model::ids::TaskId;
use wardroom_state::model::secret::VersionState;
use wardroom_state::model::service::{Executor, FailureAction, RollOrder, RollSettings, UpdateState};
use wardroom_state::model::task::{Task, TaskState};

use crate::placement::{Usage, suitable_nodes};
use crate::reconcile::decision::{Decision, TaskChanges};
use crate::reconcile::restart::Restart;
use crate::reconcile::rollout_queue::{RolloutQueue, running_update};
use crate::reconcile::settled::{has_running_program, is_healthy, program_failure};
use crate::reconcile::slots::{GLOBAL_SLOT, ServiceSlot, has_ended_early, has_failed_version, most_advanced};
use crate::stale_values::uses_failed_version;
use crate::worklist::Scope;

/// How often a service looks whether the rotation of another service has ended.
const RECHECK_MS: i64 = 1_000;

/// For each service in `scope`, replaces the tasks whose turn in an update or a rotation has come, or changes their
/// files. `new_id` generates the ids of new tasks.
pub(crate) fn decide(
    state: &State,
    scope: &Scope,
    usage: &Usage,
    now_ms: i64,
    new_id: &mut dyn FnMut() -> TaskId,
) -> Decision {
    let mut changes = TaskChanges::new(state, usage, now_ms, new_id);
    for service in scope.services.iter().filter_map(|id| state.services().get(id)) {
        changes.roll_out(&RolloutQueue::new(state, service, now_ms));
        changes.decision.assign_wakeup_to_service(&service.id);
    }
    changes.into_decision()
}

impl<'a> TaskChanges<'a, '_> {
    /// Advances the update or rotation of one service. Changes of secret files that need not wait for a rolling update
    /// are made in all tasks, and other changes only in the next few. Also sets a timer for each deadline by which a
    /// program must have read its new file.
    fn roll_out(&mut self, queue: &RolloutQueue<'a>) {
        if queue.waits_for_other_service {
            self.decision.wake_at(self.now_ms.saturating_add(RECHECK_MS));
        }
        let mut has_pending_steps = false;
        for task in queue.live_tasks() {
            let files = queue.files_after_immediate_changes(task);
            has_pending_steps |= queue.needs_rollout_step(task);
            if let Some(deadline_ms) = queue.read_deadline_ms(task)
                && deadline_ms > self.now_ms
            {
                self.decision.wake_at(deadline_ms);
            }
            self.set_files(task, files);
        }

        if has_pending_steps {
            self.change_next_tasks(queue);
        }
    }

    /// Picks the next tasks to update or replace, as many as the service's parallelism setting allows, and starts
    /// changing them. Tasks that are not healthy or have no running program go first, because changing them does not
    /// reduce the service's capacity.
    fn change_next_tasks(&mut self, queue: &RolloutQueue<'a>) {
        let rollout = Rollout::current(queue);
        if !rollout.reverts_failed_version && queue.task_lost_on_trial().is_some() {
            return;
        }
        // A parallelism of 0 means no limit.
        let parallelism = match rollout.settings.parallelism {
            0 => usize::MAX,
            limit => usize::try_from(limit).unwrap_or(usize::MAX),
        };

        let mut busy_slots = 0;
        let mut pending_tasks = Vec::new();
        for progress in progress_of_slots(queue, &rollout, &mut self.decision) {
            if self.counts_against_parallelism(&progress, &rollout) {
                busy_slots += 1;
            }
            if let SlotProgress::Pending(task) = progress
                && may_change_now(queue, task)
            {
                pending_tasks.push(task);
            }
        }

        pending_tasks.sort_by_cached_key(|task| {
            let hostname = task.node.as_ref().and_then(|id| queue.state.nodes().get(id)).map(|node| &node.hostname);
            let (is_running, state) = (task.status.state == TaskState::Running, queue.state);
            (is_running, is_healthy(state, task), has_running_program(state, task), task.slot, hostname, &task.id)
        });
        for task in pending_tasks.into_iter().take(parallelism.saturating_sub(busy_slots)) {
            self.change_task(queue, rollout.settings.order, task);
        }
    }

    /// Whether a replica counts towards the limit of replicas that may be changed at the same time. It does while it is
    /// being changed, and during the configured delay afterwards. Requests a wakeup for the end of that delay. There is
    /// no delay while the tasks return from a failed secret version.
    fn counts_against_parallelism(&mut self, progress: &SlotProgress<'_>, rollout: &Rollout) -> bool {
        let since_ms = match *progress {
            SlotProgress::InProgress => return true,
            SlotProgress::Settled { since_ms } | SlotProgress::Monitored { since_ms } => since_ms,
            SlotProgress::Pending(_) | SlotProgress::Failed | SlotProgress::Stopped => return false,
        };
        // `since_ms` is 0 for a replica that this rollout has not changed.
        let was_changed = since_ms > 0;
        if !was_changed || rollout.reverts_failed_version {
            return false;
        }

        let delay_ends_ms = since_ms.saturating_add_unsigned(rollout.settings.delay_ms);
        if delay_ends_ms <= self.now_ms {
            return false;
        }
        self.decision.wake_at(delay_ends_ms);
        true
    }

    /// Brings one task up to date. If the task can keep running, only its secret files are changed. Otherwise this
    /// starts to replace the task, in the given `order`.
    fn change_task(&mut self, queue: &RolloutQueue<'a>, order: RollOrder, task: &Task) {
        if !queue.is_outdated(task) {
            self.set_files(task, queue.files_without_restart(task));
            return;
        }

        let starts_first = order == RollOrder::StartFirst && task.status.state == TaskState::Running;
        if starts_first && queue.all_secrets_have_values() && self.try_start_successor(queue, task) {
            return;
        }
        self.set_desired_state(task, TaskState::Shutdown);
    }

    /// Starts the replacement for `task` while `task` is still running. [`super::tasks`] stops `task` once the
    /// replacement is healthy.
    ///
    /// Returns `false` if the two cannot run side by side, because no suitable node has the service's published ports
    /// free.
    fn try_start_successor(&mut self, queue: &RolloutQueue<'a>, task: &Task) -> bool {
        let publishes_ports = queue.service.spec.run.ports.iter().any(|port| port.published != 0);
        let is_global = task.slot == GLOBAL_SLOT;
        if is_global && publishes_ports {
            return false;
        }

        // The program of a files service stays on its machine.
        let stays = queue.service.spec.run.executor == Executor::Files
            && suitable_nodes(queue.state, queue.service).any(|node| Some(node) == task.node.as_ref());
        let node = if is_global || stays { task.node.clone() } else { self.placement.place_task(queue.service) };
        if node.is_none() && publishes_ports {
            return false;
        }
        // If no node was found, the replacement waits for one while `task` keeps running.
        self.create_task(queue, task.slot, node);
        true
    }
}

/// Whether the rollout may change `task` now.
///
/// Changing only its files is usually allowed. A one-off task (a single run of a program) is never replaced. While the
/// service's update is paused, or its replacement could not start, a task is replaced only if a secret version that was
/// rolled back is among its files, or is still used by its program.
pub(crate) fn may_change_now(queue: &RolloutQueue<'_>, task: &Task) -> bool {
    let has_no_replacement =
        task.status.state == TaskState::Running && queue.state.awaited_revoked_target(queue.service).is_some();
    let may_be_replaced = if queue.service.spec.one_off {
        false
    } else if queue.service.is_paused() || has_no_replacement {
        has_failed_version(queue.state, task) || uses_failed_version(queue.state, task)
    } else {
        true
    };
    // A task that is not outdated keeps running, and only gets other files.
    may_be_replaced || !(queue.is_outdated(task) || queue.is_held_by_paused_update(task))
}

/// How far a rollout has got with one replica (slot) of the service. Times are in Unix milliseconds.
#[derive(Clone, Copy)]
pub(crate) enum SlotProgress<'a> {
    /// The rollout has yet to replace this task or change its secret files.
    Pending(&'a Task),
    /// The replica is being changed, or its task has not been healthy for long enough yet.
    InProgress,
    /// The changed task has failed, and has no healthy replacement yet. This does not hold up the other replicas.
    /// [`super::update`] counts the failure, and decides whether the update continues.
    Failed,
    /// The task has stayed healthy for the whole monitoring period. The delay before the next replica is changed counts
    /// from `since_ms`, which is 0 if this rollout did not change the task.
    Settled { since_ms: i64 },
    /// The replacement task has been running since `since_ms`. It is still being watched for failures, but the rollout
    /// may already go on to the next replicas.
    Monitored { since_ms: i64 },
    /// The replica's task has ended and is not replaced, or it waits for a machine.
    Stopped,
}

/// The settings of a service's current rollout, which is an update, a rotation, or the rollback of either.
pub(crate) struct Rollout {
    settings: RollSettings,
    /// When the update started or, for the rollback of a rotation, when the new version was marked as failed. Tasks
    /// that failed before this time do not count as failures of the rollout. It is 0 for any other rollout.
    started_at_ms: i64,
    monitor_ms: u64,
    /// Whether the rollout moves on to the next task as soon as a replacement is running, without waiting for its
    /// monitoring period to end. Docker's updates do the same.
    ///
    /// This applies only to replaced tasks. If a file changes in a running task, that task is monitored before the next
    /// one gets the file.
    moves_on_while_monitoring: bool,
    /// Whether this rollout takes the tasks back from a failed version of a secret to the previous version.
    reverts_failed_version: bool,
}

impl Rollout {
    /// Whether the next machine gets the change although a host program has failed with it.
    fn goes_on_after_failure(&self) -> bool {
        let allows_failures = self.settings.on_failure == FailureAction::Continue || self.settings.max_failure_ppm > 0;
        self.reverts_failed_version || (self.moves_on_while_monitoring && allows_failures)
    }

    /// Works out which rollout the service is in, and which settings apply. Going back from a failed secret version
    /// takes priority over a running update.
    pub(crate) fn current(queue: &RolloutQueue<'_>) -> Self {
        let spec = &queue.service.spec;
        if let Some(failed_at_ms) = version_failed_at_ms(queue) {
            return Self {
                settings: spec.rollback,
                started_at_ms: failed_at_ms,
                // The previous version was healthy before, so it does not have to be monitored again.
                monitor_ms: 0,
                moves_on_while_monitoring: false,
                reverts_failed_version: true,
            };
        }

        let update = running_update(queue.service);
        let (settings, started_at_ms) = match update {
            Some(status) if status.state == UpdateState::RollbackStarted => (spec.rollback, status.started_at_ms),
            Some(status) => (spec.update, status.started_at_ms),
            // Rotations use the settings for updates, but the rollout then has no start time.
            None => (spec.update, 0),
        };
        Self {
            settings,
            started_at_ms,
            monitor_ms: settings.monitor_ms,
            moves_on_while_monitoring: update.is_some(),
            reverts_failed_version: false,
        }
    }
}

/// If live tasks of the service still have secret versions that are marked as failed, returns the earliest time at
/// which one of those versions was marked.
fn version_failed_at_ms(queue: &RolloutQueue<'_>) -> Option<i64> {
    queue
        .live_tasks()
        .flat_map(|task| &task.files)
        .filter_map(|file| queue.state.version(&file.secret, file.version))
        .filter(|version| version.state == VersionState::Failed)
        .map(|version| version.state_since_ms)
        .min()
}

/// Returns how far the rollout has got with each replica of the service. It also requests a wakeup in `decision` for
/// the next time at which one of them advances just because time has passed.
pub(crate) fn progress_of_slots<'a>(
    queue: &RolloutQueue<'a>,
    rollout: &Rollout,
    decision: &mut Decision,
) -> Vec<SlotProgress<'a>> {
    queue.slots().iter().map(|slot| progress_of_slot(queue, rollout, slot, decision)).collect()
}

/// Returns the rollout's progress for one replica. If an old and a changed task run side by side, the changed one
/// counts.
fn progress_of_slot<'a>(
    queue: &RolloutQueue<'a>,
    rollout: &Rollout,
    slot: &ServiceSlot<'a>,
    decision: &mut Decision,
) -> SlotProgress<'a> {
    let (pending_tasks, changed_tasks): (Vec<&Task>, Vec<&Task>) =
        slot.live_tasks().partition(|task| queue.needs_rollout_step(task));
    if let Some(task) = most_advanced(changed_tasks) {
        return progress_of_changed_task(queue, rollout, slot, task, decision);
    }
    if let Some(task) = most_advanced(pending_tasks) {
        return progress_of_pending_task(queue, rollout, slot, task, decision);
    }

    // The slot has no live task.
    if slot.is_stopping() {
        SlotProgress::InProgress
    } else if queue.next_restart(slot) == Restart::Never {
        SlotProgress::Stopped
    } else if has_rollout_failure(queue, rollout, slot) {
        SlotProgress::Failed
    } else {
        SlotProgress::InProgress
    }
}

/// Returns the rollout's progress for a replica whose `task` is already up to date. If the task is still being
/// monitored, this requests a wakeup for the end of that period.
fn progress_of_changed_task<'a>(
    queue: &RolloutQueue<'a>,
    rollout: &Rollout,
    slot: &ServiceSlot<'a>,
    task: &Task,
    decision: &mut Decision,
) -> SlotProgress<'a> {
    // Such a task waits for a machine that is down or drained. The others can be changed without it.
    let is_files_task = queue.service.spec.run.executor == Executor::Files && queue.all_secrets_have_values();
    if task.node.is_none() && is_files_task && suitable_nodes(queue.state, queue.service).next().is_some() {
        return SlotProgress::Stopped;
    }
    // Its worker gets nothing until the restore is confirmed. A rotation still has to reach the others.
    if queue.is_ahead_of_restore(task) && running_update(queue.service).is_none() {
        return SlotProgress::Stopped;
    }
    let Some(settled_at_ms) = queue.settled_at_ms(task, rollout.started_at_ms, rollout.monitor_ms) else {
        // The task is not healthy, which normally holds up the rollout. But while a failed secret version is being
        // reverted, a task that has no node yet could keep the other tasks on that version indefinitely. Report it as
        // failed, so that the rollout moves on.
        let delays_revert = rollout.reverts_failed_version && task.node.is_none();
        let is_tolerated = rollout.goes_on_after_failure() && program_failure(queue.state, task).is_some();
        if has_rollout_failure(queue, rollout, slot) || delays_revert || is_tolerated {
            return SlotProgress::Failed;
        }
        return SlotProgress::InProgress;
    };

    // `settled_at_ms` is 0 if nothing about the task has changed since the rollout started.
    let was_changed = settled_at_ms > 0;
    let is_replacement = task.created_at_ms >= rollout.started_at_ms;
    let moves_on_early = rollout.moves_on_while_monitoring && is_replacement;
    // The delay before the next replica is changed counts from `since_ms`. That is the end of the monitoring period, or
    // its start if the rollout does not wait for the end.
    let since_ms = match i64::try_from(rollout.monitor_ms) {
        Ok(monitor_ms) if moves_on_early && was_changed => settled_at_ms.saturating_sub(monitor_ms),
        _ => settled_at_ms,
    };

    if settled_at_ms <= queue.now_ms {
        return SlotProgress::Settled { since_ms };
    }
    if has_rollout_failure(queue, rollout, slot) {
        return SlotProgress::Failed;
    }
    decision.wake_at(settled_at_ms);
    if moves_on_early { SlotProgress::Monitored { since_ms } } else { SlotProgress::InProgress }
}

/// Returns the rollout's progress for a replica whose `task` still has to be changed.
///
/// A replacement may already have been started next to `task`, and have failed. In that case the restart policy decides
/// when to try again.
fn progress_of_pending_task<'a>(
    queue: &RolloutQueue<'a>,
    rollout: &Rollout,
    slot: &ServiceSlot<'a>,
    task: &'a Task,
    decision: &mut Decision,
) -> SlotProgress<'a> {
    let is_rotation = rollout.started_at_ms == 0;
    if is_rotation && let Some(until_ms) = queue.starting_until_ms(task) {
        decision.wake_at(until_ms);
        return SlotProgress::InProgress;
    }
    let successor_failed = slot.ended_tasks().first().is_some_and(|last_ended| {
        last_ended.created_at_ms > task.created_at_ms && failed_during_rollout(queue, rollout, last_ended)
    });
    if !successor_failed {
        return SlotProgress::Pending(task);
    }

    match queue.next_restart(slot) {
        Restart::Now => SlotProgress::Pending(task),
        Restart::At(at_ms) => {
            decision.wake_at(at_ms);
            SlotProgress::Failed
        }
        Restart::Never => SlotProgress::Failed,
    }
}

fn has_rollout_failure(queue: &RolloutQueue<'_>, rollout: &Rollout, slot: &ServiceSlot<'_>) -> bool {
    slot.tasks.iter().any(|task| failed_during_rollout(queue, rollout, task))
}

/// Whether the task runs the service's current spec, and has failed since the rollout started. A task with a secret
/// version that was rolled back does not count, because that version explains its failure.
fn failed_during_rollout(queue: &RolloutQueue<'_>, rollout: &Rollout, task: &Task) -> bool {
    let is_current = task.generation == queue.service.generation;
    // There is no start time while only a rotation is being rolled out. `super::rotation` looks for its failures.
    let has_start_time = rollout.started_at_ms > 0;
    let ended_since_start = has_start_time && task.status.since_ms >= rollout.started_at_ms;
    is_current && ended_since_start && has_ended_early(queue.service, task) && !has_failed_version(queue.state, task)
}
