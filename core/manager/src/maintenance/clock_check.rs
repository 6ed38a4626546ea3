//! Compares the managers' clocks with the cluster's time. If they keep differing, the leader corrects the cluster's
//! time. It moves the time forward directly, and back by proposing `Command::SetTimeBack`.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use wardroom_state::Feature;

use crate::cluster_time::TOLERANCE_MS;
use crate::context::Context;

/// How long the managers' clocks must differ from the cluster's time before the leader corrects it.
const CORRECTION_DELAY: Duration = Duration::from_secs(30);
/// How often the cluster's time is compared with the managers' clocks.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Tracks for how long the cluster's time has differed from the managers' clocks.
#[derive(Default)]
struct OffsetTracker {
    current: Option<Offset>,
}

/// A difference between the cluster's time and the managers' clocks, as it was first measured.
#[derive(Clone, Copy)]
struct Offset {
    since: Instant,
    /// By how much the cluster's time was ahead of the clocks. Negative if it was behind.
    ahead_ms: i64,
}

impl OffsetTracker {
    /// Records that the cluster's time is now `ahead_ms` ahead of the managers' clocks. Returns `true` if the
    /// difference is too large and has stayed about the same for `CORRECTION_DELAY`.
    fn needs_correction(&mut self, ahead_ms: i64, now: Instant) -> bool {
        if ahead_ms.abs() <= TOLERANCE_MS {
            self.current = None;
            return false;
        }
        let offset = match self.current {
            Some(previous) if ahead_ms.abs_diff(previous.ahead_ms) <= TOLERANCE_MS.unsigned_abs() => previous,
            // The difference is new, or the clocks have jumped again, so the wait starts now.
            _ => Offset { since: now, ahead_ms },
        };
        self.current = Some(offset);
        now.saturating_duration_since(offset.since) >= CORRECTION_DELAY
    }
}

/// Regularly compares the managers' clocks with the cluster's time, and corrects the cluster's time if this manager
/// leads. Never returns.
///
/// While this machine's clock differs from those of the other managers, a warning is published through
/// `problem_sender`.
pub(crate) async fn run(context: Context, problem_sender: watch::Sender<Option<String>>) {
    let mut offset_tracker = OffsetTracker::default();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let now = Instant::now();
        // If no other manager has reported its clock, this is just this machine's clock. Correcting the time to it is
        // still safe: a manager that hears from no other manager cannot stay leader for `CORRECTION_DELAY`, unless it
        // is the only voter.
        let clocks_ms = context.replica.read(|state| context.time.clocks_ms(state, now));

        let own_clock_ahead_ms = context.clock.now_ms().saturating_sub(clocks_ms);
        let problem = clock_problem(&context.config.hostname, own_clock_ahead_ms);
        problem_sender.send_if_modified(|published| {
            let has_changed = *published != problem;
            *published = problem;
            has_changed
        });

        if !context.leadership.borrow().leads_here {
            offset_tracker = OffsetTracker::default();
            continue;
        }
        let ahead_ms = context.now_ms().saturating_sub(clocks_ms);
        if offset_tracker.needs_correction(ahead_ms, now) {
            correct_cluster_time(&context, clocks_ms, ahead_ms).await;
        }
    }
}

/// Sets the cluster's time to `clocks_ms`, the time on the managers' clocks.
///
/// `ahead_ms` is how far the cluster's time is ahead of those clocks, and is negative if it is behind. Setting the time
/// back needs a Raft command, so it is skipped while the cluster's format is too old for that command.
async fn correct_cluster_time(context: &Context, clocks_ms: i64, ahead_ms: i64) {
    if ahead_ms < 0 {
        tracing::warn!(by_ms = -ahead_ms, "the managers' clocks were set forward; the cluster time follows them");
        context.time.set_ahead(clocks_ms);
        return;
    }
    let can_set_back = context.replica.read(|state| state.supports(Feature::SETTING_TIME_BACK));
    if can_set_back && let Err(error) = context.proposer.local.set_time_back(clocks_ms).await {
        tracing::warn!(%error, ahead_ms, "cannot set the cluster's time back yet");
    }
}

/// Returns the message for a manager whose clock is `ahead_ms` ahead of the others, or `None` if that is tolerable.
fn clock_problem(hostname: &str, ahead_ms: i64) -> Option<String> {
    if ahead_ms.abs() <= TOLERANCE_MS {
        return None;
    }
    let direction = if ahead_ms > 0 { "ahead of" } else { "behind" };
    Some(format!(
        "the clock of manager {hostname} is more than {} s {direction} the other managers' clocks; correct that \
         clock, for example with chrony",
        TOLERANCE_MS / 1_000
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn only_a_lasting_difference_is_corrected() {
        let start = Instant::now();
        let mut tracker = OffsetTracker::default();
        let mut lasts = |ahead_ms, second| tracker.needs_correction(ahead_ms, start + SECOND * second);
        assert!(!lasts(3_600_000, 0));
        assert!(!lasts(3_600_000, 29));
        assert!(!lasts(0, 30), "the clocks agree again");
        assert!(!lasts(3_600_000, 31));
        assert!(!lasts(7_200_000, 62), "the clocks have jumped again");
        assert!(lasts(7_199_000, 92));
        assert!(!lasts(TOLERANCE_MS, 200));
    }
}
