//! Limits the work of all templates on one worker. One expansion is short, but a thousand replicas that each use their
//! whole budget, again at every restart, would leave the daemon no time for anything else.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use wardroom_template::Budget;

/// The time in which the reserve regains one whole budget.
const REFILL: Duration = Duration::from_secs(2);
/// The number of whole budgets in a full reserve. They can all be spent without a pause, so the number is small enough
/// that a manager in the same process does not miss its Raft heartbeats.
const BUDGETS: u32 = 2;

/// The budget for expanding templates that all tasks of a worker share. It refills with time.
#[derive(Default)]
pub(crate) struct TemplateReserve {
    /// The time at which the reserve is full again. `None` if nothing was ever taken from it.
    full_at: Mutex<Option<Instant>>,
}

impl TemplateReserve {
    /// Calls `expand` with a whole budget, or with a small one while the reserve is empty. Ordinary templates fit into
    /// the small budget and take nothing from the reserve, so expensive templates of other services cannot block them.
    pub(crate) fn spend<T>(&self, expand: impl FnOnce(&Budget) -> T) -> T {
        let now = Instant::now();
        let lacks_whole_budget = self.full_at.lock().is_some_and(|full_at| full_at > now + REFILL * (BUDGETS - 1));
        let budget = if lacks_whole_budget { Budget::small() } else { Budget::default() };
        let outcome = expand(&budget);

        if let Some(percent) = budget.percent_used_beyond_small() {
            let mut full_at = self.full_at.lock();
            let refill_start = full_at.unwrap_or(now).max(now);
            *full_at = Some(refill_start + REFILL * percent / 100);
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
        assert!((0..BUDGETS).all(|_| spend(usize::MAX).is_err_and(|why| why.contains("1,000,000 steps"))));
        assert!(spend(10_001).is_err_and(|why| why.contains("budget")));
        assert_eq!(spend(10_000), Ok(()));
        tokio::time::advance(REFILL).await;
        assert_eq!(spend(1_000_000), Ok(()));
        assert!(spend(1_000_000).is_err());
    }
}
