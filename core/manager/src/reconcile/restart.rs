//! Decides whether and when an ended task is replaced, by the service's restart policy.

use std::time::Duration;

use wardroom_api::Backoff;
use wardroom_state::model::service::{RestartCondition, RestartPolicy};
use wardroom_state::model::task::{Task, TaskState};

use crate::reconcile::rollout_queue::RolloutQueue;
use crate::reconcile::slots::{ServiceSlot, has_failed, has_failed_version};

/// Longest delay that doubling can reach. A task that ran for this long resets the delay.
const LONGEST_MS: u64 = 60_000;
/// Ended tasks of a slot that are kept to count attempts. A higher limit counts as unlimited.
pub(crate) const ATTEMPTS_COUNTED: u64 = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Restart {
    Now,
    /// Unix milliseconds.
    At(i64),
    Never,
}

impl RolloutQueue<'_> {
    /// When the next task of a slot without one may start.
    pub(crate) fn restart(&self, place: &ServiceSlot<'_>) -> Restart {
        let service = self.service;
        let ended = place.ended();
        let Some(last) = ended.first().copied() else {
            return Restart::Now;
        };
        let policy = &service.spec.restart;
        let is_current = last.generation == service.generation;
        // A job may finish just when it is told to end.
        let is_finished_job = last.status.state == TaskState::Complete && policy.condition != RestartCondition::Any;
        // The task ended because its worker did. It is restarted unless the restart condition is `none`.
        let was_cut_off = last.status.state == TaskState::Shutdown && !last.desired.is_final();
        let ends_here = was_cut_off && policy.condition == RestartCondition::None;
        if service.spec.one_off || is_current && (is_finished_job || ends_here) {
            return Restart::Never;
        }
        // After a change of the spec, or a return from a failed version, the next task starts at once. The policy does
        // not apply.
        let returns = has_failed(last) && has_failed_version(self.state, last);
        if !is_current || returns || last.desired.is_final() || !ended_by_itself(last) {
            return Restart::Now;
        }
        let is_own = |task: &&Task| task.generation == service.generation && ended_by_itself(task);
        let own: Vec<&Task> = ended.into_iter().filter(is_own).collect();
        let wanted = match policy.condition {
            RestartCondition::None => false,
            RestartCondition::OnFailure => has_failed(last),
            RestartCondition::Any => true,
        };
        if !wanted || has_used_up_its_attempts(policy, &own) {
            return Restart::Never;
        }
        let due_ms = last.status.since_ms.saturating_add_unsigned(delay_ms(policy, &own));
        if due_ms <= self.now_ms { Restart::Now } else { Restart::At(due_ms) }
    }
}

/// Whether the task ended by itself, and not because it was told to end or its node was lost.
fn ended_by_itself(task: &Task) -> bool {
    let state = task.status.state;
    has_failed(task) || state == TaskState::Complete
}

/// The number of restarts that the policy allows; `None` if it is unlimited.
fn attempts(policy: &RestartPolicy) -> Option<usize> {
    let limited = (1..=ATTEMPTS_COUNTED).contains(&policy.max_attempts);
    limited.then(|| usize::try_from(policy.max_attempts).unwrap_or(usize::MAX))
}

/// Whether the policy allows no more restarts. `own` are the slot's ended tasks, newest first; each but the newest led
/// to a restart. Those within the window before the newest end count. Only a change of the service allows new attempts,
/// not the passing of time.
fn has_used_up_its_attempts(policy: &RestartPolicy, own: &[&Task]) -> bool {
    let (Some(attempts), Some((last, earlier))) = (attempts(policy), own.split_first()) else {
        return false;
    };
    let window_ms = match policy.window_ms {
        0 => i64::MAX,
        some => i64::try_from(some).unwrap_or(i64::MAX),
    };
    let in_window = |task: &&&Task| last.status.since_ms.saturating_sub(task.status.since_ms) < window_ms;
    earlier.iter().filter(in_window).count() >= attempts
}

fn delay_ms(policy: &RestartPolicy, own: &[&Task]) -> u64 {
    // A growing delay would exceed the window, and the attempts would never be used up.
    if attempts(policy).is_some() {
        return policy.delay_ms;
    }
    let brief = |task: &&&Task| {
        let began_ms = match task.status.running_since_ms {
            0 => task.status.since_ms,
            since_ms => since_ms,
        };
        let ran_ms = u64::try_from(task.status.since_ms.saturating_sub(began_ms)).unwrap_or(0);
        has_failed(task) && ran_ms < LONGEST_MS.max(policy.delay_ms)
    };
    let row = own.iter().take_while(brief).count();
    let earlier_failures = u32::try_from(row.saturating_sub(1)).unwrap_or(u32::MAX);
    let first = Duration::from_millis(policy.delay_ms);
    let backoff = Backoff::new(first, first.max(Duration::from_millis(LONGEST_MS)));
    u64::try_from(backoff.pause_after(earlier_failures).as_millis()).unwrap_or(u64::MAX)
}
