//! Limits the work of all templates on one worker. One expansion is short, but a thousand replicas that each use their
//! whole budget, again at every restart, would leave the daemon no time for anything else.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use wardroom_template::Budget;

/// The time in which the reserve regains one whole budget.
const REFILL: Duration = Duration::from_secs(2);
/// The number of whole budgets in a full reserve. All can be spent without a pause, which must not cost an election.
const BUDGETS: u32 = 2;

/// The time at which the reserve is full again.
#[derive(Default)]
pub(crate) struct TemplateReserve(Mutex<Option<Instant>>);

impl TemplateReserve {
    /// Runs expansions with a whole budget, or with a small one while the reserve is empty. Usual templates fit into
    /// the small one and take nothing from the reserve, so those of other services cannot hold them up.
    pub(crate) fn spend<T>(&self, expand: impl FnOnce(&Budget) -> T) -> T {
        let now = Instant::now();
        let is_empty = self.0.lock().is_some_and(|full_at| full_at > now + REFILL * (BUDGETS - 1));
        let budget = if is_empty { Budget::small() } else { Budget::default() };
        let outcome = expand(&budget);
        if let Some(percent) = budget.percent_used_beyond_small() {
            let mut full_at = self.0.lock();
            *full_at = Some(full_at.unwrap_or(now).max(now) + REFILL * percent / 100);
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
