//! Provides the wall clock of a simulated host: simulated time since a fixed date, plus the error that the schedule
//! sets.

use std::sync::atomic::{AtomicI64, Ordering};

use wardroom_ca::Clock;

/// The date at which every simulation starts, in Unix milliseconds.
pub(crate) const BEGIN_MS: i64 = 1_800_000_000_000;

/// The wall clock of one host.
#[derive(Default)]
pub(crate) struct SimClock {
    ahead_ms: AtomicI64,
    /// The last elapsed time, for destructors that run outside of the simulation.
    elapsed_ms: AtomicI64,
}

impl SimClock {
    /// Moves the clock forwards, or backwards for a negative value.
    pub(crate) fn jump(&self, by_ms: i64) {
        self.ahead_ms.fetch_add(by_ms, Ordering::Relaxed);
    }

    pub(crate) fn set_right(&self) {
        self.ahead_ms.store(0, Ordering::Relaxed);
    }

    /// How far the clock is ahead of simulated time. Negative if it is behind.
    pub(crate) fn ahead_ms(&self) -> i64 {
        self.ahead_ms.load(Ordering::Relaxed)
    }
}

impl Clock for SimClock {
    fn now_ms(&self) -> i64 {
        if let Some(elapsed) = turmoil::sim_elapsed() {
            let elapsed = i64::try_from(elapsed.as_millis()).expect("a simulation lasts seconds");
            self.elapsed_ms.store(elapsed, Ordering::Relaxed);
        }
        BEGIN_MS + self.elapsed_ms.load(Ordering::Relaxed) + self.ahead_ms()
    }
}
