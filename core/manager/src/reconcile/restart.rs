//! Decides whether and when an ended task is replaced, according to the service's restart policy.

use std::time::Duration;

use wardroom_api::Backoff;
use wardroom_state::model::node::NodeState;
use wardroom_state::model::service::{RestartCondition, RestartPolicy};
use wardroom_state::model::task::{Task, TaskState};

use crate::reconcile::rollout_queue::RolloutQueue;
use crate::reconcile::slots::{ServiceSlot, has_failed, has_failed_version};
use crate::wire::runs_once;

/// The restart delay doubles up to this limit. A task that has run for this long resets the delay.
const BACKOFF_MAX_MS: u64 = 60_000;
/// A second for a worker to exit after its tasks, and two until the leader marks it as disconnected.
const WORKER_EXIT_MS: i64 = 3_000;
/// The highest value of a restart policy's `max_attempts` that is enforced. A higher value counts as unlimited.
///
/// Attempts are counted from the records of ended tasks, so this limits how many records have to be kept for each
/// replica.
pub(crate) const ATTEMPTS_COUNTED: u64 = 1_000;

/// When a replica whose task has ended gets a new task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Restart {
    Now,
    /// At this time, in Unix milliseconds.
    At(i64),
    Never,
}

impl RolloutQueue<'_> {
    /// Decides when a replica (`slot`) may get a new task, from the service's restart policy and from how the replica's
    /// earlier tasks ended.
    pub(crate) fn next_restart(&self, slot: &ServiceSlot<'_>) -> Restart {
        let service = self.service;
        let policy = &service.spec.restart;
        let mut ended_tasks = slot.ended_tasks();
        let Some(last_task) = ended_tasks.first().copied() else {
            return Restart::Now;
        };

        let ran_current_spec = last_task.generation == service.generation;
        if service.spec.one_off || (ran_current_spec && has_ended_for_good(policy, last_task)) {
            return Restart::Never;
        }

        if let Some(due_ms) = self.worker_gone_at_ms(last_task).filter(|due_ms| *due_ms > self.now_ms) {
            return Restart::At(due_ms);
        }

        // The restart policy is meant for programs that exit on their own. So start a new task at once if the service's
        // spec has changed, if the task failed with a secret version that has since been rolled back, or if the task
        // was stopped.
        let failed_before_rollback = has_failed(last_task)
            && has_failed_version(self.state, last_task)
            && (last_task.status.running_since_ms == 0 || !runs_once(&service.spec));
        let was_stopped = last_task.desired.is_final() || !ended_by_itself(last_task);
        if !ran_current_spec || failed_before_rollback || was_stopped {
            return Restart::Now;
        }

        ended_tasks.retain(|task| task.generation == service.generation && ended_by_itself(task));
        let condition_applies = match policy.condition {
            RestartCondition::None => false,
            RestartCondition::OnFailure => has_failed(last_task),
            RestartCondition::Any => true,
        };
        if !condition_applies || has_used_up_attempts(policy, &ended_tasks) {
            return Restart::Never;
        }

        let due_ms = last_task.status.since_ms.saturating_add_unsigned(restart_delay_ms(policy, &ended_tasks));
        if due_ms <= self.now_ms { Restart::Now } else { Restart::At(due_ms) }
    }

    /// If the task has ended because its worker is shutting down, returns when that worker will no longer be listed as
    /// ready. Until then, it would get the replacement, and keep it until it is marked as down.
    fn worker_gone_at_ms(&self, task: &Task) -> Option<i64> {
        let node = self.state.nodes().get(task.node.as_ref()?)?;
        // A worker that is back reports its lost tasks with an error.
        let is_leaving =
            task.status.state == TaskState::Shutdown && !task.desired.is_final() && task.status.error.is_empty();
        let is_unnoticed = node.state == NodeState::Ready && node.state_since_ms < task.status.since_ms;
        (is_leaving && is_unnoticed).then(|| task.status.since_ms.saturating_add(WORKER_EXIT_MS))
    }
}

/// Whether the restart policy forbids another run after `task`. This covers only tasks that completed successfully, and
/// tasks that were shut down because their worker stopped. For all others it returns `false`.
fn has_ended_for_good(policy: &RestartPolicy, task: &Task) -> bool {
    match task.status.state {
        // A job that has completed does not run again, even if it was told to stop at the same moment.
        TaskState::Complete => policy.condition != RestartCondition::Any,
        // A shutdown that the leader did not request means that the task's worker has stopped.
        TaskState::Shutdown => !task.desired.is_final() && policy.condition == RestartCondition::None,
        _ => false,
    }
}

/// Whether the task failed or completed, as opposed to being shut down or orphaned.
fn ended_by_itself(task: &Task) -> bool {
    has_failed(task) || task.status.state == TaskState::Complete
}

/// The number of restarts that the policy allows, or `None` if it is unlimited. Both 0 and values above
/// [`ATTEMPTS_COUNTED`] mean unlimited.
fn max_attempts(policy: &RestartPolicy) -> Option<usize> {
    match policy.max_attempts {
        limit @ 1..=ATTEMPTS_COUNTED => Some(usize::try_from(limit).unwrap_or(usize::MAX)),
        _ => None,
    }
}

/// Whether a replica has been restarted as often as the policy allows. `ended_tasks` are the replica's tasks, newest
/// first. Each of them except the newest counts as one restart.
///
/// Only restarts within the policy's time window count. The window is measured back from the end of the newest task,
/// not from the current time. So waiting does not allow new attempts; only a change of the service does.
fn has_used_up_attempts(policy: &RestartPolicy, ended_tasks: &[&Task]) -> bool {
    let Some(max_attempts) = max_attempts(policy) else { return false };
    let Some((newest, earlier_tasks)) = ended_tasks.split_first() else { return false };
    let window_ms = match policy.window_ms {
        0 => i64::MAX, // the policy has no window, so all restarts count
        window_ms => i64::try_from(window_ms).unwrap_or(i64::MAX),
    };

    let ages_ms = earlier_tasks.iter().map(|task| newest.status.since_ms.saturating_sub(task.status.since_ms));
    ages_ms.filter(|age_ms| *age_ms < window_ms).count() >= max_attempts
}

/// How long to wait before restarting a replica whose `ended_tasks` are given, newest first.
///
/// This is the policy's delay. If the policy allows unlimited attempts, the delay doubles with each task in a row that
/// failed soon after its start.
fn restart_delay_ms(policy: &RestartPolicy, ended_tasks: &[&Task]) -> u64 {
    // Do not back off if the attempts are limited. A growing delay would spread them over more than the policy's time
    // window, and the limit would never be reached.
    if max_attempts(policy).is_some() {
        return policy.delay_ms;
    }

    let longest_delay_ms = BACKOFF_MAX_MS.max(policy.delay_ms);
    let quick_failures =
        ended_tasks.iter().take_while(|task| has_failed(task) && run_time_ms(task) < longest_delay_ms).count();
    let earlier_failures = u32::try_from(quick_failures.saturating_sub(1)).unwrap_or(u32::MAX);
    let backoff = Backoff::new(Duration::from_millis(policy.delay_ms), Duration::from_millis(longest_delay_ms));
    u64::try_from(backoff.pause_after(earlier_failures).as_millis()).unwrap_or(u64::MAX)
}

/// How long an ended task was running, or 0 if it never started.
fn run_time_ms(task: &Task) -> u64 {
    let status = &task.status;
    if status.running_since_ms == 0 {
        return 0;
    }
    u64::try_from(status.since_ms.saturating_sub(status.running_since_ms)).unwrap_or(0)
}
