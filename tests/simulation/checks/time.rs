//! T: checks that one wrong clock does not move the cluster's time. All waits and expiry dates count from that time, so
//! a wait that begins far in the future would not end.

use wardroom_state::State;

use super::Findings;
use crate::clock::BEGIN_MS;
use crate::world::World;

/// The difference between a clock and the cluster's time that the managers tolerate.
const TOLERANCE_MS: i64 = 10_000;

/// The most by which two of the managers' clocks have been ahead at the same time, in milliseconds.
#[derive(Default)]
pub(crate) struct ClocksAhead(i64);

impl ClocksAhead {
    /// Runs after each step, because the clocks may be set right later.
    pub(crate) fn observe(&mut self, world: &World) {
        let mut ahead: Vec<i64> = world.cluster.managers.iter().map(|machine| machine.clock.ahead_ms()).collect();
        ahead.sort_unstable();
        let second = ahead.iter().rev().nth(1).copied().unwrap_or_default();
        self.0 = self.0.max(second);
    }

    pub(crate) fn check(&self, manager: &str, state: &State, now_ms: u64) -> Findings {
        let ahead_ms = state.at_ms() - BEGIN_MS - i64::try_from(now_ms).expect("a simulation lasts seconds");
        if ahead_ms <= self.0 + TOLERANCE_MS {
            return Findings::new();
        }
        vec![format!("T {manager}: the cluster's time is {ahead_ms} ms ahead, and only one clock ever was")]
    }
}
