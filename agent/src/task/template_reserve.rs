//! Rate-limits template expansion across all tasks of one worker, with a token bucket (the *reserve*).
//!
//! Each expansion has a `Budget`, a limit on the work that it may do, so one expansion is short. But a thousand
//! replicas that each use up their budget, again at every restart, would leave the daemon no time for anything else.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use wardroom_template::Budget;

/// How long the token bucket takes to refill by one full `Budget`, the work limit for expanding one task's templates.
const REFILL_TIME_PER_BUDGET: Duration = Duration::from_secs(2);
/// The capacity of the token bucket, in full `Budget`s. That much template work can run without a break, so it must be
/// short enough that a manager in the same process does not miss its Raft heartbeats.
const CAPACITY_IN_BUDGETS: u32 = 2;

/// A token bucket that limits how much work all tasks of a worker together may spend on expanding templates.
#[derive(Default)]
pub(crate) struct TemplateReserve {
    /// The time at which the bucket will be full again. `None` if nothing was ever taken from it.
    full_at: Mutex<Option<Instant>>,
}

impl TemplateReserve {
    /// Calls `expand` with a work limit for templates, and takes the work done out of this token bucket.
    ///
    /// The limit is a full `Budget` if the bucket holds that much, and a small one otherwise. Ordinary templates fit
    /// into the small budget and are not charged, so other services' expensive templates cannot block them.
    pub(crate) fn spend<T>(&self, expand: impl FnOnce(&Budget) -> T) -> T {
        let now = Instant::now();
        // The time that the bucket needs to fill up if it holds exactly one budget. If it needs longer, it holds less.
        let refill_time_from_one_budget = REFILL_TIME_PER_BUDGET * (CAPACITY_IN_BUDGETS - 1);
        let lacks_whole_budget = self.full_at.lock().is_some_and(|full_at| full_at > now + refill_time_from_one_budget);
        let budget = if lacks_whole_budget { Budget::small() } else { Budget::default() };
        let outcome = expand(&budget);

        if let Some(percent) = budget.percent_used_beyond_small() {
            let mut full_at = self.full_at.lock();
            let refill_start = full_at.unwrap_or(now).max(now);
            *full_at = Some(refill_start + REFILL_TIME_PER_BUDGET * percent / 100);
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn costly_templates_wait_for_the_reserve_and_usual_ones_do_not() {
        let reserve = TemplateReserve::default();
        let spend = |steps| reserve.spend(|budget| budget.charge_steps(steps)).map_err(|error| error.to_string());
        assert!((0..1_000).all(|_| spend(10_000).is_ok()));
        assert!((0..CAPACITY_IN_BUDGETS).all(|_| spend(usize::MAX).is_err_and(|why| why.contains("1,000,000 steps"))));
        assert!(spend(10_001).is_err_and(|why| why.contains("budget")));
        assert_eq!(spend(10_000), Ok(()));
        tokio::time::advance(REFILL_TIME_PER_BUDGET).await;
        assert_eq!(spend(1_000_000), Ok(()));
        assert!(spend(1_000_000).is_err());
    }
}
