//! Gives the cluster one time, by which it decides and which it records.
//!
//! It is the leader's time. It begins with the managers' clocks, and then runs on steadily, so that a clock that jumps
//! ends no wait and begins none anew. The other managers take it from the leader shortly before they propose a change.
//! Only if the clocks keep telling another time does the leader correct it (`clock_check.rs`).

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use wardroom_ca::Clock;
use wardroom_keys::failpoint::is_planted;
use wardroom_state::State;

use crate::status_table::ManagerStatuses;

/// Largest difference between a clock and the cluster's time that has no consequences.
pub(crate) const TOLERANCE_MS: i64 = 10_000;
/// How long after its start a manager's changes wait for the clocks of the others.
const CLOCKS_TIMEOUT: Duration = Duration::from_secs(5);

/// Cheap to clone. All clones share one time.
#[derive(Clone)]
pub(crate) struct ClusterTime {
    clock: Arc<dyn Clock>,
    managers: ManagerStatuses,
    started: Instant,
    /// `None` until this manager leads or has asked the leader.
    steady: Arc<watch::Sender<Option<SteadyTime>>>,
    /// What the clocks told when this manager last heard another one.
    agreed: Arc<Mutex<Option<SteadyTime>>>,
}

impl ClusterTime {
    pub(crate) fn new(clock: Arc<dyn Clock>, managers: ManagerStatuses) -> Self {
        Self { clock, managers, started: Instant::now(), steady: Arc::default(), agreed: Arc::default() }
    }

    /// The cluster's time in Unix milliseconds, never before the state's last change. Call this while `state` is the
    /// replica's current state.
    pub(crate) fn now_ms(&self, state: &State) -> i64 {
        // A manager that is cut off since its start still has to report that, although nobody confirms its clock.
        let is_late = self.started.elapsed() >= CLOCKS_TIMEOUT;
        let own = || is_late.then(|| self.clock.now_ms());
        self.confirmed_ms(state).or_else(own).unwrap_or(i64::MIN).max(state.at_ms())
    }

    /// The same for a change. The state's time cannot simply go back, so a clock that nobody confirms does not count.
    pub(crate) fn change_ms(&self, state: &State) -> i64 {
        self.confirmed_ms(state).unwrap_or(i64::MIN).max(state.at_ms())
    }

    fn confirmed_ms(&self, state: &State) -> Option<i64> {
        if is_planted("time.own-clock") {
            return Some(self.clock.now_ms());
        }
        let now = Instant::now();
        let mut now_ms = None;
        self.steady.send_if_modified(|steady| {
            let waits = steady.is_some_and(|steady| steady.waits_for_clocks);
            let reported = if waits { self.reported_ms(state, now) } else { None };
            if let Some(reported_ms) = reported {
                *steady = Some(SteadyTime::new(reported_ms, now));
            }
            now_ms = steady.as_mut().map(|steady| steady.read(state.at_ms(), now));
            reported.is_some()
        });
        now_ms.or_else(|| self.reported_ms(state, now))
    }

    /// Whether this manager has only the time of the last change before its start, because it has heard no other clock.
    pub(crate) fn is_provisional(&self, state: &State) -> bool {
        let is_taken = self.steady.borrow().is_some_and(|steady| !steady.waits_for_clocks);
        !is_taken && self.reported_ms(state, Instant::now()).is_none()
    }

    /// Returns once this manager has heard another one's clock, or has given up waiting for one.
    pub(crate) async fn wait_for_clocks(&self) {
        let mut statuses = self.managers.subscribe();
        let heard = statuses.wait_for(|table| !table.clocks.is_empty());
        let _ = tokio::time::timeout_at(self.started + CLOCKS_TIMEOUT, heard).await;
    }

    /// Begins a term of this manager.
    pub(crate) fn begin(&self, state: &State) {
        let now = Instant::now();
        let reported = self.reported_ms(state, now);
        let mut steady = SteadyTime::new(reported.unwrap_or(i64::MIN), now);
        steady.waits_for_clocks = reported.is_none();
        steady.read(state.at_ms(), now);
        self.steady.send_replace(Some(steady));
    }

    /// Takes over the leader's time. Leaders of older versions do not tell theirs, which is 0 here.
    pub(crate) fn follow(&self, leader_ms: i64) {
        let reported = (leader_ms > 0).then(|| SteadyTime::new(leader_ms, Instant::now()));
        self.steady.send_replace(reported);
    }

    /// Sets the time ahead, to that of the clocks.
    pub(crate) fn set_ahead(&self, clocks_ms: i64) {
        self.steady.send_replace(Some(SteadyTime::new(clocks_ms, Instant::now())));
    }

    /// Wakes when the leader has set the time ahead, so that waits may end earlier.
    pub(crate) fn corrections(&self) -> watch::Receiver<Option<SteadyTime>> {
        self.steady.subscribe()
    }

    /// What the clocks tell, or `None` if this manager has heard none of the others since its start.
    ///
    /// One clock cannot move the result: it stays as it was unless more than half of the clocks are ahead of it, or
    /// more than half behind.
    pub(crate) fn reported_ms(&self, state: &State, now: Instant) -> Option<i64> {
        let mut clocks = self.managers.clocks_ms(now);
        let mut agreed = self.agreed.lock();
        let before_ms = agreed.map(|agreed| agreed.at(now));
        let is_alone = || state.managers().nth(1).is_none() || self.managers.has_no_other_clock();
        if clocks.is_empty() && !is_alone() {
            return before_ms;
        }
        clocks.push(self.clock.now_ms());
        clocks.sort_unstable();
        let (earliest_ms, latest_ms) = (clocks[(clocks.len() - 1) / 2], clocks[clocks.len() / 2]);
        let ms = before_ms.unwrap_or(state.at_ms()).clamp(earliest_ms, latest_ms);
        *agreed = Some(SteadyTime::new(ms, now));
        Some(ms)
    }

    /// The same, or else what this manager's own clock tells.
    pub(crate) fn clocks_ms(&self, state: &State, now: Instant) -> i64 {
        self.reported_ms(state, now).unwrap_or_else(|| self.clock.now_ms())
    }
}

/// A time that runs on by itself from one reading of the clocks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SteadyTime {
    ms: i64,
    at: Instant,
    /// The state's time at the last reading.
    state_ms: i64,
    /// Whether it runs on from the state's time until the clocks are known.
    waits_for_clocks: bool,
}

impl SteadyTime {
    fn new(ms: i64, at: Instant) -> Self {
        Self { ms, at, state_ms: i64::MIN, waits_for_clocks: false }
    }

    fn at(&self, now: Instant) -> i64 {
        let passed = i64::try_from(now.saturating_duration_since(self.at).as_millis()).unwrap_or(i64::MAX);
        self.ms.saturating_add(passed)
    }

    fn read(&mut self, state_ms: i64, now: Instant) -> i64 {
        let ms = self.at(now);
        let was_set_back = state_ms < self.state_ms;
        self.state_ms = state_ms;
        if was_set_back || ms < state_ms {
            // Another thread may have taken its instant later, and have come first.
            self.ms = state_ms;
            self.at = self.at.max(now);
            return state_ms;
        }
        ms
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use wardroom_ca::ManualClock;
    use wardroom_state::command::Command;

    use super::*;
    use crate::reconcile::cluster_fixture::TestCluster;
    use crate::status_table::StatusEntry;

    const SECOND: Duration = Duration::from_secs(1);

    fn time(clock_ms: i64) -> (ClusterTime, Arc<ManualClock>) {
        let clock = Arc::new(ManualClock::new(clock_ms));
        (ClusterTime::new(Arc::<ManualClock>::clone(&clock), ManagerStatuses::new()), clock)
    }

    #[tokio::test(start_paused = true)]
    async fn a_clock_that_jumps_does_not_move_the_time() {
        let state = TestCluster::with_workers(0).state;
        let (time, clock) = time(100_000);
        time.begin(&state);
        for jump_ms in [3_600_000, -7_200_000] {
            clock.advance(jump_ms);
            let before = time.now_ms(&state);
            tokio::time::advance(SECOND).await;
            assert_eq!(time.now_ms(&state) - before, 1_000);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn one_wrong_clock_among_three_is_outvoted() {
        let state = TestCluster::with_workers(0).state;
        for wrong_ms in [1, 9_000_000] {
            let (time, _) = time(wrong_ms);
            time.managers.note_clock("m2", 100_000);
            time.managers.note_clock("m3", 100_005);
            time.begin(&state);
            assert!((100_000..=100_005).contains(&time.now_ms(&state)), "its own clock shows {wrong_ms}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_wrong_clock_does_not_count_before_another_one_is_heard() {
        let state = TestCluster::with_managers(3).state;
        let (time, _) = time(9_000_000);
        time.begin(&state);
        tokio::time::advance(SECOND).await;
        assert_eq!(time.now_ms(&state), state.at_ms() + 1_000, "the time runs on from the last change");
        time.managers.note_clock("m2", 100_000);
        assert_eq!(time.now_ms(&state), 100_000);
    }

    #[tokio::test(start_paused = true)]
    async fn the_time_is_provisional_until_another_clock_is_heard() {
        let state = TestCluster::with_managers(3).state;
        let (time, _) = time(9_000_000);
        time.wait_for_clocks().await;
        assert_eq!(time.started.elapsed(), CLOCKS_TIMEOUT);
        assert_eq!((time.now_ms(&state), time.change_ms(&state)), (9_000_000, state.at_ms()));
        time.begin(&state);
        assert!(time.is_provisional(&state));
        assert_eq!(time.now_ms(&state), state.at_ms(), "a leader decides by the time that it records");
        time.managers.note_clock("m2", 9_000_000);
        assert!(!time.is_provisional(&state));
        assert_eq!(time.change_ms(&state), 9_000_000);
    }

    #[tokio::test(start_paused = true)]
    async fn a_manager_that_can_hear_no_other_clock_uses_its_own() {
        let state = TestCluster::with_managers(3).state;
        let (survivor, _) = time(9_000_000);
        survivor.managers.keep(&["m1"].into());
        let (upgraded, _) = time(9_000_000);
        let old = wardroom_api::v1::ManagerStatus { format: 4, ..Default::default() };
        upgraded.managers.note("m2", StatusEntry::Status(Arc::new(old)));
        assert_eq!([survivor.change_ms(&state), upgraded.change_ms(&state)], [9_000_000; 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_wrong_clock_does_not_count_after_other_managers_are_lost() {
        let state = TestCluster::with_managers(3).state;
        for (jump_ms, hears_one) in [(3_600_000, false), (3_600_000, true), (-3_600_000, false), (-3_600_000, true)] {
            let (time, clock) = time(9_000_000);
            time.managers.note_clock("m2", 9_000_000);
            assert_eq!(time.clocks_ms(&state, Instant::now()), 9_000_000);
            if !hears_one {
                time.managers.note("m2", StatusEntry::Lost("cut off".into()));
            }
            clock.advance(jump_ms);
            tokio::time::advance(SECOND * 60).await;
            time.begin(&state);
            assert_eq!([time.change_ms(&state), time.clocks_ms(&state, Instant::now())], [9_060_000; 2]);
        }
    }

    #[test]
    fn a_reading_that_comes_late_does_not_move_the_time_ahead() {
        let earlier = Instant::now();
        let now = Instant::now() + SECOND * 16;
        let mut steady = SteadyTime::new(100_000, now);
        assert_eq!(steady.read(100_001, earlier), 100_001);
        assert_eq!(steady.read(100_001, now), 100_001);
    }

    #[tokio::test(start_paused = true)]
    async fn the_time_follows_a_state_that_was_set_back() {
        let mut cluster = TestCluster::with_workers(0);
        cluster.now_ms = 9_000_000;
        cluster.secret("db");
        let (time, _) = time(100_000);
        time.begin(&cluster.state);
        assert_eq!(time.now_ms(&cluster.state), 9_000_000, "what is recorded is never in the future");
        cluster.now_ms = 100_000;
        cluster.apply(Command::SetTimeBack);
        assert_eq!(time.now_ms(&cluster.state), 100_000);
    }
}
