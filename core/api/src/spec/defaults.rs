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
    /// Returns the settings for the updates and rollbacks of a service that specifies none.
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
    /// Returns whether the service has one of Docker's job modes, in which tasks are expected to exit.
    pub fn is_job(&self) -> bool {
        let Some(run) = &self.run else { return false };
        run.options.as_ref().is_some_and(|options| options.job)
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
    /// Returns how long a task may take to exit after the stop signal, before it is killed.
    pub fn stop_grace_or_default_ms(&self) -> u64 {
        self.stop_grace_ms.unwrap_or(10_000)
    }
}

impl HealthCheck {
    pub fn interval_or_default_ms(&self) -> u64 {
        default_if_zero(self.interval_ms, 30_000)
    }

    pub fn timeout_or_default_ms(&self) -> u64 {
        default_if_zero(self.timeout_ms, 30_000)
    }

    pub fn retries_or_default(&self) -> u32 {
        if self.retries == 0 { 3 } else { self.retries }
    }

    /// Returns the longest time that it can take until a new task is reported as healthy or unhealthy.
    pub fn longest_start_ms(&self) -> u64 {
        let interval_ms = self.interval_or_default_ms();
        let timeout_ms = self.timeout_or_default_ms();
        let retries = u64::from(self.retries_or_default());
        // A check that begins at the very end of the start period may run until its timeout, and does not count as one
        // of the retries.
        let uncounted_check_ms = if self.start_period_ms == 0 { 0 } else { timeout_ms };
        let counted_checks_ms = retries.saturating_mul(interval_ms.saturating_add(timeout_ms));
        self.start_period_ms.saturating_add(uncounted_check_ms).saturating_add(counted_checks_ms)
    }
}

fn default_if_zero(value: u64, default: u64) -> u64 {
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
