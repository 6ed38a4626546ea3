//! Runs a process's health check at intervals, and decides whether the process is healthy.
//!
//! As in Docker, a process is unhealthy after a number of failures in a row. Failures during the start period are
//! ignored, unless a check has already succeeded.

use std::pin::Pin;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use wardroom_api::v1::HealthCheck;

use super::process::SpawnError;
use super::reload::CommandError;
use super::{Exit, WorkloadEvent};

#[derive(Debug, thiserror::Error)]
pub(super) enum CheckError {
    #[error("cannot start the check: {0}")]
    Start(#[from] SpawnError),
    #[error(transparent)]
    OnHost(#[from] CommandError),
    #[error("no response within {0:?}")]
    Timeout(Duration),
    #[error("{}", .0.error)]
    Failed(Exit),
    /// Secret values in `output` are masked.
    #[error("{output} ({})", exit.error)]
    FailedWithOutput { exit: Exit, output: String },
}

/// The result of one health check.
pub(super) type Outcome = Result<(), CheckError>;

pub(super) type RunningCheck = Pin<Box<dyn Future<Output = Outcome> + Send>>;

pub(super) type StartCheck = Box<dyn Fn() -> RunningCheck + Send + Sync>;

/// The schedule and the results of one process's health checks.
pub(super) struct Checks {
    start_check: StartCheck,
    interval: Duration,
    /// The number of consecutive failures at which the process is unhealthy.
    retries: u32,
    start_period_end: Instant,
    consecutive_failures: u32,
    was_healthy: bool,
    next_check_at: Instant,
    /// The check in progress, with its start time. It is kept here so that it survives a cancelled [`Self::next`].
    running: Option<(Instant, RunningCheck)>,
}

impl Checks {
    pub(super) fn new(health: &HealthCheck, start_check: StartCheck) -> Self {
        let now = Instant::now();
        let interval = Duration::from_millis(health.interval_or_default_ms());
        Self {
            start_check,
            interval,
            retries: health.retries_or_default(),
            start_period_end: add_capped(now, Duration::from_millis(health.start_period_ms)),
            consecutive_failures: 0,
            was_healthy: false,
            next_check_at: add_capped(now, interval),
            running: None,
        }
    }

    pub(super) fn check_at_once(&mut self) {
        self.next_check_at = Instant::now();
    }

    /// Runs health checks on schedule until there is a failure or a recovery to report. This is cancel safe: the next
    /// call continues with the check that was running.
    pub(super) async fn next(&mut self) -> WorkloadEvent {
        loop {
            let Some((started_at, check)) = &mut self.running else {
                sleep_until(self.next_check_at).await;
                self.running = Some((Instant::now(), (self.start_check)()));
                continue;
            };
            let started_at = *started_at;
            let outcome = check.await;
            self.running = None;
            self.next_check_at = add_capped(Instant::now(), self.interval);
            if let Some(event) = self.record(outcome, started_at) {
                return event;
            }
        }
    }

    /// Counts the outcome of a check, and returns the event to report, if any.
    fn record(&mut self, outcome: Outcome, started_at: Instant) -> Option<WorkloadEvent> {
        let Err(error) = outcome else {
            let has_become_healthy = !self.was_healthy || self.consecutive_failures > 0;
            self.was_healthy = true;
            self.consecutive_failures = 0;
            return has_become_healthy.then_some(WorkloadEvent::Healthy);
        };

        let is_still_starting = !self.was_healthy && started_at < self.start_period_end;
        if is_still_starting {
            return None;
        }
        self.consecutive_failures += 1;
        if self.consecutive_failures >= self.retries {
            Some(WorkloadEvent::Unhealthy(error.to_string()))
        } else {
            Some(WorkloadEvent::Failing(error.to_string()))
        }
    }
}

/// Converts Docker's `test` list, which begins with `CMD`, `CMD-SHELL` or `NONE`, into a command. The result is empty
/// if there is no check.
pub(super) fn command_of(test: &[String]) -> Vec<String> {
    let Some((kind, args)) = test.split_first() else { return Vec::new() };
    match kind.as_str() {
        "CMD" => args.to_vec(),
        "CMD-SHELL" => vec!["/bin/sh".to_owned(), "-c".to_owned(), args.join(" ")],
        _ => Vec::new(),
    }
}

/// Adds `duration` to `start`, but at most ten years, so that a huge setting cannot overflow.
fn add_capped(start: Instant, duration: Duration) -> Instant {
    const NEVER: Duration = Duration::from_hours(10 * 365 * 24);
    start + duration.min(NEVER)
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    fn health(retries: u32, start_period_ms: u64) -> HealthCheck {
        HealthCheck { interval_ms: 1_000, start_period_ms, retries, ..HealthCheck::default() }
    }

    /// Health checks with these results, one after another.
    fn checks(health: &HealthCheck, mut outcomes: Vec<Outcome>) -> Checks {
        outcomes.reverse();
        let outcomes = Mutex::new(outcomes);
        let start_check = move || -> RunningCheck {
            let outcome = outcomes.lock().expect("nobody panics").pop().unwrap_or(Ok(()));
            Box::pin(async move { outcome })
        };
        Checks::new(health, Box::new(start_check))
    }

    fn failure(message: &str) -> Outcome {
        Err(CheckError::Failed(Exit { code: 1, error: message.to_owned() }))
    }

    #[test]
    fn a_health_check_is_written_in_dockers_forms() {
        let command = |test: &[&str]| command_of(&test.iter().map(ToString::to_string).collect::<Vec<_>>());
        assert_eq!(command(&[]), [""; 0]);
        assert_eq!(command(&["NONE"]), [""; 0]);
        assert_eq!(command(&["CMD", "a", "b"]), ["a", "b"]);
        assert_eq!(command(&["CMD-SHELL", "a b"]), ["/bin/sh", "-c", "a b"]);
    }

    #[tokio::test(start_paused = true)]
    async fn only_consecutive_failures_count() {
        let outcomes = vec![failure("a"), Ok(()), failure("b"), failure("c"), failure("d")];
        let mut checks = checks(&health(3, 0), outcomes);
        let begun = Instant::now();
        assert_eq!(checks.next().await, WorkloadEvent::Failing("a".into()));
        assert_eq!(begun.elapsed(), Duration::from_secs(1), "the first is after one interval");
        assert_eq!(checks.next().await, WorkloadEvent::Healthy);
        assert_eq!(checks.next().await, WorkloadEvent::Failing("b".into()));
        assert_eq!(checks.next().await, WorkloadEvent::Failing("c".into()));
        assert_eq!(checks.next().await, WorkloadEvent::Unhealthy("d".into()));
    }

    #[tokio::test(start_paused = true)]
    async fn failures_in_the_start_period_do_not_count_before_the_first_success() {
        let outcomes = vec![failure("a"), failure("b"), Ok(()), failure("c")];
        let mut checks = checks(&health(1, 60_000), outcomes);
        assert_eq!(checks.next().await, WorkloadEvent::Healthy);
        assert_eq!(checks.next().await, WorkloadEvent::Unhealthy("c".into()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_cancelled_wait_loses_no_check() {
        let mut checks = checks(&health(1, 0), vec![failure("a")]);
        for _ in 0..9 {
            let short = tokio::time::timeout(Duration::from_millis(100), checks.next());
            assert!(short.await.is_err());
        }
        assert_eq!(checks.next().await, WorkloadEvent::Unhealthy("a".into()));
    }
}
