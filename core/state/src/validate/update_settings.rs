//! Checks restart policies and update settings by Docker's rules, and limits their durations to one year.

use super::require;
use crate::model::service::{FailureAction, RestartPolicy, RollSettings};
use crate::refusal::Refusal;

const PERIOD_MAX_MS: u64 = 365 * 86_400_000;
pub(super) const PERIOD_LIMIT: &str = "at most 365 days";
/// A ratio of 1 in parts per million.
const ONE_IN_PPM: u32 = 1_000_000;

pub(super) fn is_within_period_limit(ms: u64) -> bool {
    ms <= PERIOD_MAX_MS
}

pub(super) fn check_restart_policy(policy: &RestartPolicy) -> Result<(), Refusal> {
    let is_valid = is_within_period_limit(policy.delay_ms) && is_within_period_limit(policy.window_ms);
    require(is_valid, "restart policy", || format!("its delay and window must be {PERIOD_LIMIT}"))
}

pub(super) fn check_update(settings: &RollSettings) -> Result<(), Refusal> {
    check_roll_settings("update", settings)
}

/// Checks rollback settings. A failed rollback cannot be rolled back again.
pub(super) fn check_rollback(settings: &RollSettings) -> Result<(), Refusal> {
    require(
        settings.on_failure != FailureAction::Rollback,
        "rollback failure action",
        || "it must be pause or continue",
    )?;
    check_roll_settings("rollback", settings)
}

/// Checks the settings that updates and rollbacks share. `kind` is `update` or `rollback`.
fn check_roll_settings(kind: &str, settings: &RollSettings) -> Result<(), Refusal> {
    let part = format!("{kind} settings");
    let has_valid_periods = is_within_period_limit(settings.delay_ms) && is_within_period_limit(settings.monitor_ms);
    require(has_valid_periods, &part, || format!("its delay and monitor must be {PERIOD_LIMIT}"))?;
    let has_valid_ratio = settings.max_failure_ppm <= ONE_IN_PPM;
    require(has_valid_ratio, &part, || format!("{kind}-maxfailureratio cannot be less than 0 or bigger than 1"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_have_dockers_limits() {
        let text =
            |outcome: Result<(), Refusal>| outcome.map_err(|refusal| refusal.to_string()).err().unwrap_or_default();
        let settings = RollSettings::default();
        assert_eq!(check_update(&settings).and(check_rollback(&settings)), Ok(()));
        let whole = RollSettings { max_failure_ppm: 1_000_000, on_failure: FailureAction::Rollback, ..settings };
        assert_eq!(check_update(&whole), Ok(()));
        assert_eq!(text(check_rollback(&whole)), "invalid rollback failure action: it must be pause or continue");
        let more = RollSettings { max_failure_ppm: 1_000_001, ..settings };
        assert_eq!(
            text(check_update(&more)),
            "invalid update settings: update-maxfailureratio cannot be less than 0 or bigger than 1"
        );
        let slow = RollSettings { monitor_ms: u64::MAX, ..settings };
        assert!(text(check_rollback(&slow)).contains("at most 365 days"));
        let policy = RestartPolicy { window_ms: u64::MAX, ..RestartPolicy::default() };
        assert!(text(check_restart_policy(&policy)).contains("at most 365 days"));
        assert_eq!(check_restart_policy(&RestartPolicy::default()), Ok(()));
    }
}
