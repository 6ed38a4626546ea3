//! Waits until a condition holds. The deadline only limits how long a failing test takes.

use std::process::{Child, ExitStatus};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use rustix::process::{Pid, PidfdFlags, pidfd_open};

/// Far longer than any successful wait.
pub const DEADLINE: Duration = Duration::from_secs(60);
const SHORTEST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_millis(150);

/// Calls `attempt` until it returns a value. Panics with `what` after [`DEADLINE`].
pub fn until<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(value) = attempt() {
            return value;
        }
        assert!(started.elapsed() < DEADLINE, "timed out after {DEADLINE:?}: {what}");
        // The pauses grow, because most attempts start a command, which takes 30 ms of CPU time from the other tests.
        std::thread::park_timeout((started.elapsed() / 5).clamp(SHORTEST_PAUSE, LONGEST_PAUSE));
    }
}

/// Waits for the end of a child. After [`DEADLINE`], kills it and panics.
#[track_caller]
pub fn exit_of(child: &mut Child) -> ExitStatus {
    if let Some(status) = child.try_wait().unwrap() {
        return status;
    }
    // A pidfd becomes readable when its process ends.
    let process = pidfd_open(Pid::from_child(child), PidfdFlags::empty()).unwrap();
    let deadline = Timespec::try_from(DEADLINE).unwrap();
    if retry_on_intr(|| poll(&mut [PollFd::new(&process, PollFlags::IN)], Some(&deadline))).unwrap() == 0 {
        let _ = child.kill();
        panic!("process {} has not ended within {DEADLINE:?}", child.id());
    }
    child.wait().unwrap()
}

/// Tells a background thread to stop, also when the test fails. Without this, a failing test would wait for the thread
/// forever.
pub struct StopOnDrop<'a>(pub &'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
