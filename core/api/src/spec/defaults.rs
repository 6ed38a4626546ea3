//! Defines Docker's defaults for the fields that a service spec leaves out.

use crate::v1::{
    FailureAction, HealthCheck, RestartCondition, RestartPolicy, RollOrder, RollSettings, RunSpec, ServiceSpec,
};

impl RestartPolicy {
    pub fn docker_default() -> Self {
        Self { condition: RestartCondition::Any.into(), delay_ms: 5_000, max_attempts: 0, window_ms: 0 }
    }
}

impl RollSettings {
    /// The settings of a service that sets none, for updates and rollbacks.
    pub fn docker_default() -> Self {
        Self {
            parallelism: 1,
            delay_ms: 0,
            monitor_ms: 5_000,
            on_failure: FailureAction::Pause.into(),
            max_failure_ppm: 0,
            order: RollOrder::StopFirst.into(),
        }
    }
}

impl ServiceSpec {
    /// Whether its tasks are expected to end, as in Docker's job modes.
    pub fn is_job(&self) -> bool {
        self.run.as_ref().and_then(|run| run.options.as_ref()).is_some_and(|options| options.job)
    }

    pub fn restart_or_default(&self) -> RestartPolicy {
        self.restart.unwrap_or_else(RestartPolicy::docker_default)
    }

    pub fn update_or_default(&self) -> RollSettings {
        self.update.unwrap_or_else(RollSettings::docker_default)
    }

    pub fn rollback_or_default(&self) -> RollSettings {
        self.rollback.unwrap_or_else(RollSettings::docker_default)
    }
}

impl RunSpec {
    /// The time between the stop signal and the kill.
    pub fn stop_grace_or_default_ms(&self) -> u64 {
        self.stop_grace_ms.unwrap_or(10_000)
    }
}

impl HealthCheck {
    pub fn interval_or_default_ms(&self) -> u64 {
        or(self.interval_ms, 30_000)
    }

    pub fn timeout_or_default_ms(&self) -> u64 {
        or(self.timeout_ms, 30_000)
    }

    pub fn retries_or_default(&self) -> u32 {
        if self.retries == 0 { 3 } else { self.retries }
    }

    /// The longest time until a task's check reports healthy or unhealthy. Failures in the start period do not count,
    /// so the check that runs at its end is added.
    pub fn longest_start_ms(&self) -> u64 {
        let interval = self.interval_or_default_ms();
        let timeout = self.timeout_or_default_ms();
        let retries = u64::from(self.retries_or_default());
        let uncounted = if self.start_period_ms == 0 { 0 } else { timeout };
        let counted = retries.saturating_mul(interval.saturating_add(timeout));
        self.start_period_ms.saturating_add(uncounted).saturating_add(counted)
    }
}

fn or(value: u64, default: u64) -> u64 {
    if value == 0 { default } else { value }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_health_check_limits_the_time_to_start() {
        assert_eq!(HealthCheck::default().longest_start_ms(), 180_000);
        let check = HealthCheck {
            interval_ms: 2_000,
            timeout_ms: 1_000,
            start_period_ms: 10_000,
            retries: 2,
            ..HealthCheck::default()
        };
        assert_eq!(check.longest_start_ms(), 10_000 + 1_000 + 2 * 3_000);
        let endless = HealthCheck { interval_ms: u64::MAX, ..check };
        assert_eq!(endless.longest_start_ms(), u64::MAX);
    }
}
