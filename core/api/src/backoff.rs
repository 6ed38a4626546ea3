//! Computes the pauses between the retries of an operation that keeps failing.

use std::time::Duration;

/// Exponential backoff: the pause between retries doubles after each failure, up to a limit. This type only computes
/// the pauses, and the caller does the sleeping.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    next: Duration,
}

impl Backoff {
    /// Creates a backoff whose pauses start at `first` and grow up to `longest`. `longest` must be at least `first`.
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest, next: first }
    }

    /// Returns the pause that will follow the next failure, without counting a failure.
    pub fn next_pause(&self) -> Duration {
        self.next
    }

    /// Counts a failure, and returns the pause before the next attempt.
    pub fn record_failure(&mut self) -> Duration {
        let pause = self.next;
        self.next = pause.saturating_mul(2).min(self.longest);
        pause
    }

    /// Goes back to the shortest pause. Call this after a success.
    pub fn reset(&mut self) {
        self.next = self.first;
    }

    /// Returns the pause after a failure that was preceded by `failures` other failures. This is for callers that count
    /// the failures themselves.
    pub fn pause_after(&self, failures: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(failures)).min(self.longest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));

    #[test]
    fn the_pause_doubles_up_to_the_limit_until_a_success() {
        let mut backoff = BACKOFF;
        assert_eq!([(); 5].map(|()| backoff.record_failure().as_secs()), [1, 2, 4, 5, 5]);
        backoff.reset();
        assert_eq!(backoff.next_pause().as_secs(), 1);
    }

    #[test]
    fn a_stored_number_of_failures_gives_the_same_pauses() {
        assert_eq!([0, 1, 2, 3, u32::MAX].map(|failures| BACKOFF.pause_after(failures).as_secs()), [1, 2, 4, 5, 5]);
    }
}
