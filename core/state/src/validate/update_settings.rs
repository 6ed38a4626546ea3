//! Checks restart policies and update settings by Docker's rules. Also limits all times.

use super::require;
use crate::model::service::{FailureAction, RestartPolicy, RollSettings};
use crate::refusal::Refusal;

const PERIOD_MAX_MS: u64 = 365 * 86_400_000;
pub(super) const PERIOD_LIMIT: &str = "at most 365 days";
const WHOLE_PPM: u32 = 1_000_000;

pub(super) fn fits(ms: u64) -> bool {
    ms <= PERIOD_MAX_MS
}

pub(super) fn restart(policy: &RestartPolicy) -> Result<(), Refusal> {
    let is_valid = fits(policy.delay_ms) && fits(policy.window_ms);
    require(is_valid, "restart policy", || format!("its delay and window must be {PERIOD_LIMIT}"))
}

pub(super) fn update(settings: &RollSettings) -> Result<(), Refusal> {
    roll("update", settings)
}

/// Checks rollback settings. A failed rollback cannot be rolled back again.
pub(super) fn rollback(settings: &RollSettings) -> Result<(), Refusal> {
    let can_end = settings.on_failure != FailureAction::Rollback;
    require(can_end, "rollback failure action", || "it must be pause or continue")?;
    roll("rollback", settings)
}

fn roll(name: &str, settings: &RollSettings) -> Result<(), Refusal> {
    let part = format!("{name} settings");
    let is_short = fits(settings.delay_ms) && fits(settings.monitor_ms);
    require(is_short, &part, || format!("its delay and monitor must be {PERIOD_LIMIT}"))?;
    let is_ratio = settings.max_failure_ppm <= WHOLE_PPM;
    require(is_ratio, &part, || format!("{name}-maxfailureratio cannot be less than 0 or bigger than 1"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_have_dockers_limits() {
        let text =
            |outcome: Result<(), Refusal>| outcome.map_err(|refusal| refusal.to_string()).err().unwrap_or_default();
        let settings = RollSettings::default();
        assert_eq!(update(&settings).and(rollback(&settings)), Ok(()));
        let whole = RollSettings { max_failure_ppm: 1_000_000, on_failure: FailureAction::Rollback, ..settings };
        assert_eq!(update(&whole), Ok(()));
        assert_eq!(text(rollback(&whole)), "invalid rollback failure action: it must be pause or continue");
        let more = RollSettings { max_failure_ppm: 1_000_001, ..settings };
        assert_eq!(
            text(update(&more)),
            "invalid update settings: update-maxfailureratio cannot be less than 0 or bigger than 1"
        );
        let slow = RollSettings { monitor_ms: u64::MAX, ..settings };
        assert!(text(rollback(&slow)).contains("at most 365 days"));
        let policy = RestartPolicy { window_ms: u64::MAX, ..RestartPolicy::default() };
        assert!(text(restart(&policy)).contains("at most 365 days"));
        assert_eq!(restart(&RestartPolicy::default()), Ok(()));
    }
}
