//! The pauses between attempts of something that keeps failing.

use std::time::Duration;

/// A pause that doubles after each failure, up to a limit. It never sleeps itself, so that pure code can use it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    next: Duration,
}

impl Backoff {
    /// The first pause is `first`, and none is longer than `longest`, which must not be shorter than `first`.
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest, next: first }
    }

    /// The pause that the next failure will get.
    pub fn pause(&self) -> Duration {
        self.next
    }

    /// Counts a failure, and returns the pause before the next attempt.
    pub fn fail(&mut self) -> Duration {
        let pause = self.next;
        self.next = pause.saturating_mul(2).min(self.longest);
        pause
    }

    /// Begins again with the first pause, after a success.
    pub fn reset(&mut self) {
        self.next = self.first;
    }

    /// The pause that follows `failures` earlier failures, for a caller that stores their number.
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
        assert_eq!([(); 5].map(|()| backoff.fail().as_secs()), [1, 2, 4, 5, 5]);
        backoff.reset();
        assert_eq!(backoff.pause().as_secs(), 1);
    }

    #[test]
    fn a_stored_number_of_failures_gives_the_same_pauses() {
        assert_eq!([0, 1, 2, 3, u32::MAX].map(|failures| BACKOFF.pause_after(failures).as_secs()), [1, 2, 4, 5, 5]);
    }
}
