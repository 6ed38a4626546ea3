//! Compares the managers' clocks with the cluster's time, which the leader corrects if they keep differing: ahead for
//! itself, back with [`Command::SetTimeBack`].

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use wardroom_state::State;
use wardroom_state::command::Command;

use crate::cluster_time::TOLERANCE_MS;
use crate::context::Context;

/// How long the clocks must have told another time before the leader corrects the cluster's time.
const CORRECTION_DELAY: Duration = Duration::from_secs(30);
/// Time between two comparisons.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Since when the clocks have told another time, and by how much the cluster's time is ahead of them.
#[derive(Default)]
struct Difference(Option<(Instant, i64)>);

impl Difference {
    /// Whether the clocks have told about the same other time for long enough.
    fn lasts(&mut self, ahead_ms: i64, now: Instant) -> bool {
        if ahead_ms.abs() <= TOLERANCE_MS {
            self.0 = None;
            return false;
        }
        let known = self.0.filter(|(_, before_ms)| ahead_ms.abs_diff(*before_ms) <= TOLERANCE_MS.unsigned_abs());
        let (since, _) = *self.0.insert(known.unwrap_or((now, ahead_ms)));
        now.saturating_duration_since(since) >= CORRECTION_DELAY
    }
}

/// Compares the clocks with the cluster's time for as long as this manager runs. `problem_sender` is set while this
/// manager's own clock differs from the others'.
pub(crate) async fn run(context: Context, problem_sender: watch::Sender<Option<String>>) {
    let mut difference = Difference::default();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let now = Instant::now();
        // A leader that has heard no other clock for as long as a correction takes is the only voter.
        let clocks_ms = context.replica.read(|state| context.time.clocks_ms(state, now));
        let problem = clock_problem(&context.config.hostname, context.clock.now_ms().saturating_sub(clocks_ms));
        problem_sender.send_if_modified(|known| {
            let is_new = *known != problem;
            *known = problem;
            is_new
        });
        if !context.leadership.borrow().mine {
            difference = Difference::default();
            continue;
        }
        let ahead_ms = context.now_ms().saturating_sub(clocks_ms);
        if !difference.lasts(ahead_ms, now) {
            continue;
        }
        if ahead_ms < 0 {
            tracing::warn!(by_ms = -ahead_ms, "the managers' clocks were set forward; the cluster time follows them");
            context.time.set_ahead(clocks_ms);
        } else if context.replica.read(State::format) >= Command::SetTimeBack.format()
            && let Err(error) = context.proposer.local.set_time_back(clocks_ms).await
        {
            tracing::warn!(%error, ahead_ms, "cannot set the cluster's time back yet");
        }
    }
}

fn clock_problem(hostname: &str, ahead_ms: i64) -> Option<String> {
    let direction = if ahead_ms > 0 { "ahead of" } else { "behind" };
    (ahead_ms.abs() > TOLERANCE_MS).then(|| {
        format!(
            "the clock of manager {hostname} is more than {} s {direction} the other managers' clocks; correct that \
             clock, for example with chrony",
            TOLERANCE_MS / 1_000
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn only_a_lasting_difference_is_corrected() {
        let start = Instant::now();
        let mut difference = Difference::default();
        let mut lasts = |ahead_ms, second| difference.lasts(ahead_ms, start + SECOND * second);
        assert!(!lasts(3_600_000, 0));
        assert!(!lasts(3_600_000, 29));
        assert!(!lasts(0, 30), "the clocks agree again");
        assert!(!lasts(3_600_000, 31));
        assert!(!lasts(7_200_000, 62), "the clocks have jumped again");
        assert!(lasts(7_199_000, 92));
        assert!(!lasts(TOLERANCE_MS, 200));
    }
}
