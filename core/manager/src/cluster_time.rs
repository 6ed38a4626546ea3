//! Provides the cluster's time, which all managers use for their decisions and for the timestamps that they record.
//!
//! The cluster's time is the leader's time. The leader starts it from the managers' clocks, and then advances it with a
//! monotonic timer, so that a clock that jumps neither shortens nor extends any wait. The other managers adopt the
//! leader's time shortly before they propose a change. The leader corrects the time only if the clocks keep disagreeing
//! with it (see `clock_check.rs`).

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use wardroom_ca::Clock;
use wardroom_keys::failpoint::is_planted;
use wardroom_state::State;

use crate::status_table::ManagerStatuses;

/// A clock may differ from the cluster's time by this much before the leader reacts to the difference.
pub(crate) const TOLERANCE_MS: i64 = 10_000;
/// How long after startup a manager holds back changes while it waits for another manager to report its clock.
const CLOCKS_TIMEOUT: Duration = Duration::from_secs(5);

/// This manager's view of the cluster's time. Cheap to clone. All clones share one time.
#[derive(Clone)]
pub(crate) struct ClusterTime {
    /// This machine's own clock.
    clock: Arc<dyn Clock>,
    managers: ManagerStatuses,
    started: Instant,
    /// The cluster's time. `None` until this manager leads or has received the leader's time.
    steady: Arc<watch::Sender<Option<SteadyTime>>>,
    /// The last time on which the managers' clocks agreed. It is used while no other manager is reachable.
    last_agreed: Arc<Mutex<Option<SteadyTime>>>,
}

impl ClusterTime {
    pub(crate) fn new(clock: Arc<dyn Clock>, managers: ManagerStatuses) -> Self {
        Self { clock, managers, started: Instant::now(), steady: Arc::default(), last_agreed: Arc::default() }
    }

    /// Returns the cluster's time in Unix milliseconds.
    ///
    /// `state` must be this manager's current copy of the cluster state. The result is never earlier than the timestamp
    /// of the last change in it.
    pub(crate) fn now_ms(&self, state: &State) -> i64 {
        let has_stopped_waiting = self.started.elapsed() >= CLOCKS_TIMEOUT;
        let now_ms = match self.leader_or_median_ms(state) {
            Some(leader_or_median_ms) => leader_or_median_ms,
            // This manager has not reached any other manager since it started. It still needs a time, for example to
            // report that it is cut off, so it falls back to its own clock.
            None if has_stopped_waiting => self.clock.now_ms(),
            None => state.at_ms(),
        };
        now_ms.max(state.at_ms())
    }

    /// Returns the timestamp for a new change. Unlike [`Self::now_ms`], it never falls back to this manager's own
    /// clock, because a wrong time that has entered the state is hard to take back.
    pub(crate) fn change_timestamp_ms(&self, state: &State) -> i64 {
        match self.leader_or_median_ms(state) {
            Some(leader_or_median_ms) => leader_or_median_ms.max(state.at_ms()),
            None => state.at_ms(),
        }
    }

    /// Returns the leader's time if this manager has it, and otherwise the median of the managers' clocks. Returns
    /// `None` if neither is available.
    ///
    /// The leader's time is stored in `steady`. If it was only an estimate, this replaces it with the median and
    /// notifies the receivers of [`Self::corrections`]. If it disagrees with `state`, it is corrected silently.
    fn leader_or_median_ms(&self, state: &State) -> Option<i64> {
        if is_planted("time.own-clock") {
            return Some(self.clock.now_ms());
        }
        let now = Instant::now();
        let mut steady_ms = None;
        self.steady.send_if_modified(|steady| {
            let Some(steady) = steady else { return false };
            // This manager may have become leader before any other manager reported its clock. Its time is then only an
            // estimate, so switch to the managers' clocks as soon as one has been reported.
            let mut has_switched = false;
            if steady.is_estimate
                && let Some(agreed_ms) = self.agreed_ms(state, now)
            {
                *steady = SteadyTime::new(agreed_ms, now);
                has_switched = true;
            }
            steady_ms = Some(steady.sync_with_state(state.at_ms(), now));
            has_switched
        });
        if steady_ms.is_some() { steady_ms } else { self.agreed_ms(state, now) }
    }

    /// Returns whether the cluster's time is only an estimate, based on the timestamp of the last change. That is the
    /// case until this manager has received either the leader's time or another manager's clock.
    pub(crate) fn is_provisional(&self, state: &State) -> bool {
        let has_steady_time = self.steady.borrow().is_some_and(|steady| !steady.is_estimate);
        !has_steady_time && self.agreed_ms(state, Instant::now()).is_none()
    }

    /// Waits until another manager has reported its clock. Gives up [`CLOCKS_TIMEOUT`] after this manager started.
    pub(crate) async fn wait_for_clocks(&self) {
        let mut statuses = self.managers.subscribe();
        let first_clock = statuses.wait_for(|table| !table.clocks.is_empty());
        let _ = tokio::time::timeout_at(self.started + CLOCKS_TIMEOUT, first_clock).await;
    }

    /// Sets the cluster's time when this manager becomes the leader. The time is taken from the managers' clocks. If no
    /// other manager has reported its clock yet, the timestamp of the last change in `state` is used for now.
    pub(crate) fn begin_term(&self, state: &State) {
        let now = Instant::now();
        let agreed_ms = self.agreed_ms(state, now);
        // Without an agreed time, start at the lowest one. `sync_with_state` raises it to that of the last change.
        let mut steady = SteadyTime::new(agreed_ms.unwrap_or(i64::MIN), now);
        steady.is_estimate = agreed_ms.is_none();
        steady.sync_with_state(state.at_ms(), now);
        self.steady.send_replace(Some(steady));
    }

    /// Adopts the leader's time. `leader_ms` is 0 if the leader runs an older release that does not send its time.
    pub(crate) fn adopt_leader_time(&self, leader_ms: i64) {
        let leader_time = (leader_ms > 0).then(|| SteadyTime::new(leader_ms, Instant::now()));
        self.steady.send_replace(leader_time);
    }

    /// Moves the cluster's time forward to `clocks_ms`, the time that the managers' clocks show.
    pub(crate) fn set_ahead(&self, clocks_ms: i64) {
        self.steady.send_replace(Some(SteadyTime::new(clocks_ms, Instant::now())));
    }

    /// Returns a receiver that is notified whenever the cluster's time is set to a new value. A loop that sleeps until
    /// a deadline then has to recompute how long to sleep.
    pub(crate) fn corrections(&self) -> watch::Receiver<Option<SteadyTime>> {
        self.steady.subscribe()
    }

    /// Returns the time on which the managers' clocks agree, and remembers it. While no other manager's clock is
    /// available, the remembered time keeps running. Returns `None` if there are other managers, but none of them has
    /// reported its clock since this manager started.
    ///
    /// The result is the median of the clocks, so a single wrong clock cannot move it. With an even number of clocks,
    /// the previous result is kept as long as it lies between the two middle ones.
    fn agreed_ms(&self, state: &State, now: Instant) -> Option<i64> {
        let mut clocks = self.managers.clocks_ms(now);
        let mut last_agreed = self.last_agreed.lock();
        let previous_ms = last_agreed.map(|time| time.ms_at(now));
        if clocks.is_empty() && self.expects_other_clocks(state) {
            return previous_ms;
        }

        clocks.push(self.clock.now_ms());
        clocks.sort_unstable();
        let lower_median_ms = clocks[(clocks.len() - 1) / 2];
        let upper_median_ms = clocks[clocks.len() / 2];
        let agreed_ms = previous_ms.unwrap_or(state.at_ms()).clamp(lower_median_ms, upper_median_ms);

        *last_agreed = Some(SteadyTime::new(agreed_ms, now));
        Some(agreed_ms)
    }

    /// Returns whether there are other managers that can send their clocks.
    fn expects_other_clocks(&self, state: &State) -> bool {
        let has_several_managers = state.managers().nth(1).is_some();
        has_several_managers && !self.managers.has_no_other_clock()
    }

    /// Returns the time on which the managers' clocks agree. Falls back to this machine's clock if no other manager has
    /// reported one.
    pub(crate) fn clocks_ms(&self, state: &State, now: Instant) -> i64 {
        self.agreed_ms(state, now).unwrap_or_else(|| self.clock.now_ms())
    }
}

/// A time that is set once and then advances with the monotonic timer, regardless of what any clock does.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SteadyTime {
    /// The time at the instant `set_at`, in Unix milliseconds.
    base_ms: i64,
    set_at: Instant,
    /// The timestamp of the cluster state's last change, as of the previous call of [`Self::sync_with_state`].
    last_state_ms: i64,
    /// Whether this time is only an estimate. It was taken from the last change in the cluster state, because no other
    /// manager had reported its clock yet.
    is_estimate: bool,
}

impl SteadyTime {
    fn new(base_ms: i64, set_at: Instant) -> Self {
        Self { base_ms, set_at, last_state_ms: i64::MIN, is_estimate: false }
    }

    /// Returns the time at the instant `now`, in Unix milliseconds.
    fn ms_at(&self, now: Instant) -> i64 {
        let elapsed = now.saturating_duration_since(self.set_at);
        self.base_ms.saturating_add(i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX))
    }

    /// Returns the time at the instant `now`, after checking it against `state_ms`, the timestamp of the cluster
    /// state's last change.
    ///
    /// This time is reset to `state_ms` if it is behind the state, or if the state's time has been set back since the
    /// previous call.
    fn sync_with_state(&mut self, state_ms: i64, now: Instant) -> i64 {
        let now_ms = self.ms_at(now);
        let was_set_back = state_ms < self.last_state_ms;
        self.last_state_ms = state_ms;
        if was_set_back || now_ms < state_ms {
            self.base_ms = state_ms;
            // Another thread may already have stored a later instant than `now`. Keep the later one, because an earlier
            // `set_at` would add to the elapsed time and make this time run ahead.
            self.set_at = self.set_at.max(now);
            return state_ms;
        }
        now_ms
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
        time.begin_term(&state);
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
            time.managers.record_clock("m2", 100_000);
            time.managers.record_clock("m3", 100_005);
            time.begin_term(&state);
            assert!((100_000..=100_005).contains(&time.now_ms(&state)), "its own clock shows {wrong_ms}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_wrong_clock_does_not_count_before_another_one_is_heard() {
        let state = TestCluster::with_managers(3).state;
        let (time, _) = time(9_000_000);
        time.begin_term(&state);
        tokio::time::advance(SECOND).await;
        assert_eq!(time.now_ms(&state), state.at_ms() + 1_000, "the time runs on from the last change");
        time.managers.record_clock("m2", 100_000);
        assert_eq!(time.now_ms(&state), 100_000);
    }

    #[tokio::test(start_paused = true)]
    async fn the_time_is_provisional_until_another_clock_is_heard() {
        let state = TestCluster::with_managers(3).state;
        let (time, _) = time(9_000_000);
        time.wait_for_clocks().await;
        assert_eq!(time.started.elapsed(), CLOCKS_TIMEOUT);
        assert_eq!((time.now_ms(&state), time.change_timestamp_ms(&state)), (9_000_000, state.at_ms()));
        time.begin_term(&state);
        assert!(time.is_provisional(&state));
        assert_eq!(time.now_ms(&state), state.at_ms(), "a leader decides by the time that it records");
        time.managers.record_clock("m2", 9_000_000);
        assert!(!time.is_provisional(&state));
        assert_eq!(time.change_timestamp_ms(&state), 9_000_000);
    }

    #[tokio::test(start_paused = true)]
    async fn a_manager_that_can_hear_no_other_clock_uses_its_own() {
        let state = TestCluster::with_managers(3).state;
        let (survivor, _) = time(9_000_000);
        survivor.managers.retain_members(&["m1"].into());
        let (upgraded, _) = time(9_000_000);
        let old = wardroom_api::v1::ManagerStatus { format: 4, ..Default::default() };
        upgraded.managers.record_status("m2", StatusEntry::Status(Arc::new(old)));
        assert_eq!([survivor.change_timestamp_ms(&state), upgraded.change_timestamp_ms(&state)], [9_000_000; 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_wrong_clock_does_not_count_after_other_managers_are_lost() {
        let state = TestCluster::with_managers(3).state;
        for (jump_ms, hears_one) in [(3_600_000, false), (3_600_000, true), (-3_600_000, false), (-3_600_000, true)] {
            let (time, clock) = time(9_000_000);
            time.managers.record_clock("m2", 9_000_000);
            assert_eq!(time.clocks_ms(&state, Instant::now()), 9_000_000);
            if !hears_one {
                time.managers.record_status("m2", StatusEntry::Unreachable("cut off".into()));
            }
            clock.advance(jump_ms);
            tokio::time::advance(SECOND * 60).await;
            time.begin_term(&state);
            assert_eq!([time.change_timestamp_ms(&state), time.clocks_ms(&state, Instant::now())], [9_060_000; 2]);
        }
    }

    #[test]
    fn a_reading_that_comes_late_does_not_move_the_time_ahead() {
        let earlier = Instant::now();
        let now = Instant::now() + SECOND * 16;
        let mut steady = SteadyTime::new(100_000, now);
        assert_eq!(steady.sync_with_state(100_001, earlier), 100_001);
        assert_eq!(steady.sync_with_state(100_001, now), 100_001);
    }

    #[tokio::test(start_paused = true)]
    async fn the_time_follows_a_state_that_was_set_back() {
        let mut cluster = TestCluster::with_workers(0);
        cluster.now_ms = 9_000_000;
        cluster.secret("db");
        let (time, _) = time(100_000);
        time.begin_term(&cluster.state);
        assert_eq!(time.now_ms(&cluster.state), 9_000_000, "what is recorded is never in the future");
        cluster.now_ms = 100_000;
        cluster.apply(Command::SetTimeBack);
        assert_eq!(time.now_ms(&cluster.state), 100_000);
    }
}
