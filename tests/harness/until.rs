//! Waits until a condition holds. The deadline only limits how long a failing test takes.

use std::process::{Child, ExitStatus};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Far longer than any successful wait.
pub const DEADLINE: Duration = Duration::from_secs(60);

/// Calls `look` until it returns a value. Panics with `what` after [`DEADLINE`].
pub fn until<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(started.elapsed() < DEADLINE, "timed out after {DEADLINE:?}: {what}");
        std::thread::park_timeout(Duration::from_millis(20));
    }
}

/// Waits for the end of a child. After [`DEADLINE`], kills it and panics.
#[track_caller]
pub fn exit_of(child: &mut Child) -> ExitStatus {
    let started = Instant::now();
    while started.elapsed() < DEADLINE {
        if let Some(status) = child.try_wait().unwrap() {
            return status;
        }
        std::thread::park_timeout(Duration::from_millis(5));
    }
    let _ = child.kill();
    panic!("process {} has not ended within {DEADLINE:?}", child.id());
}

/// Tells a background thread to stop, also when the test fails. Without this, a failing test would wait for the thread
/// forever.
pub struct StopOnDrop<'a>(pub &'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
