//! A clock that starts in the past. A new demo cluster uses it, so that its sample data appears to have been created
//! over some time.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use wardroom_ca::{Clock, SystemClock};

/// A clock that runs at the speed of the system clock, but shows an earlier time. Clones share the same offset.
#[derive(Clone)]
pub struct EarlierClock {
    behind_ms: Arc<AtomicI64>,
}

impl EarlierClock {
    pub fn new(behind: Duration) -> Self {
        Self { behind_ms: Arc::new(AtomicI64::new(milliseconds(behind))) }
    }

    /// Moves the clock forward, so that it is at most `behind` behind the system clock. It is never moved back.
    pub fn catch_up(&self, behind: Duration) {
        self.behind_ms.fetch_min(milliseconds(behind), Ordering::Relaxed);
    }
}

impl Clock for EarlierClock {
    fn now_ms(&self) -> i64 {
        SystemClock.now_ms() - self.behind_ms.load(Ordering::Relaxed)
    }
}

fn milliseconds(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}
