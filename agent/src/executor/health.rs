//! Runs a process's health check at intervals, and decides when it counts as healthy or unhealthy. Consecutive failures
//! count, as in Docker. Failures during the start period only count after a first success.

use std::pin::Pin;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use wardroom_api::v1::HealthCheck;

use super::process::SpawnError;
use super::{Exit, WorkloadEvent};

#[derive(Debug, thiserror::Error)]
pub(super) enum CheckError {
    #[error("cannot start the check: {0}")]
    Start(#[from] SpawnError),
    #[error("no response within {0:?}")]
    Timeout(Duration),
    #[error("{}", .0.error)]
    Failed(Exit),
    /// `output` is masked.
    #[error("{output} ({})", exit.error)]
    FailedWithOutput { exit: Exit, output: String },
}

/// The result of one health check.
pub(super) type Outcome = Result<(), CheckError>;

pub(super) type RunningCheck = Pin<Box<dyn Future<Output = Outcome> + Send>>;

pub(super) type StartCheck = Box<dyn Fn() -> RunningCheck + Send + Sync>;

pub(super) struct Checks {
    start_check: StartCheck,
    interval: Duration,
    retries: u32,
    starting_until: Instant,
    failures: u32,
    was_healthy: bool,
    due: Instant,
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
            starting_until: later(now, Duration::from_millis(health.start_period_ms)),
            failures: 0,
            was_healthy: false,
            due: later(now, interval),
            running: None,
        }
    }

    /// Waits for the next change. Can be cancelled without losing anything.
    pub(super) async fn next(&mut self) -> WorkloadEvent {
        loop {
            if self.running.is_none() {
                sleep_until(self.due).await;
                self.running = Some((Instant::now(), (self.start_check)()));
            }
            let Some((started_at, running)) = &mut self.running else {
                continue;
            };
            let started_at = *started_at;
            let outcome = running.await;
            self.running = None;
            self.due = later(Instant::now(), self.interval);
            if let Some(event) = self.record(outcome, started_at) {
                return event;
            }
        }
    }

    fn record(&mut self, outcome: Outcome, started_at: Instant) -> Option<WorkloadEvent> {
        match outcome {
            Ok(()) => {
                let has_changed = !self.was_healthy || self.failures > 0;
                self.was_healthy = true;
                self.failures = 0;
                has_changed.then_some(WorkloadEvent::Healthy)
            }
            Err(_) if !self.was_healthy && started_at < self.starting_until => None,
            Err(error) => {
                let message = error.to_string();
                self.failures += 1;
                let is_unhealthy = self.failures >= self.retries;
                Some(if is_unhealthy { WorkloadEvent::Unhealthy(message) } else { WorkloadEvent::Failing(message) })
            }
        }
    }
}

/// Returns the command, or an empty list without a check. Docker writes `CMD`, `CMD-SHELL` or `NONE` before it.
pub(super) fn command_of(test: &[String]) -> Vec<String> {
    match test.split_first().map(|(word, rest)| (word.as_str(), rest)) {
        Some(("CMD", command)) => command.to_vec(),
        Some(("CMD-SHELL", line)) => vec!["/bin/sh".to_owned(), "-c".to_owned(), line.join(" ")],
        _ => Vec::new(),
    }
}

/// Adds a duration. Times too far in the future to be represented are replaced by ten years from now.
fn later(from: Instant, by: Duration) -> Instant {
    const NEVER: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);
    from + by.min(NEVER)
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
