//! Adapts the timeouts of calls and elections to the managers' disks and the network between them.
//!
//! A manager writes votes and entries to its disk before it answers. So every timeout must be several times as long as
//! one write. Each manager measures its own writes, the leader also measures how fast the others answer, and their
//! statuses tell the results to all. On quick disks the configured timeouts stay in force.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use wardroom_api::v1;
use wardroom_keys::failpoint::is_planted;

use crate::config::Timing;
use crate::status_table::StatusTable;

/// Number of measurements of which the median counts, so that single stalls have no effect.
const WINDOW: usize = 9;
/// A new leader is heard after four writes: two votes of the candidate, one of a voter, and the first entry.
const WRITES_UNTIL_ELECTED: u32 = 4;
/// A leader may be silent for this many writes. A follower that has received entries gets no heartbeat before the
/// leader's disk has them too.
const WRITES_OF_SILENCE: u32 = 6;
/// Most writes after which a follower answers.
const WRITES_PER_ANSWER: u32 = 5;
/// Longest write that the timeouts follow. A leader whose disk is slower is better replaced.
const DELAY_MAX: Duration = Duration::from_secs(1);
/// In slow motion the timeouts are those for writes of this length, so an election begins after five to seven seconds.
const SLOW_MOTION_DELAY: Duration = Duration::from_millis(750);

/// Cheap to clone. All clones share the measurements.
#[derive(Clone)]
pub(crate) struct AdaptiveTiming(Arc<Inner>);

struct Inner {
    /// The timeouts for quick disks.
    configured: Timing,
    measured: Mutex<Measurements>,
    is_slowed: watch::Sender<bool>,
}

#[derive(Default)]
struct Measurements {
    writes: Recent,
    answers: Recent,
    /// How long a write of the last known leader takes.
    leader_write: Duration,
    /// How long the others took to answer it.
    leader_answer: Duration,
    /// How long the slowest manager takes for both.
    slowest: Duration,
}

impl AdaptiveTiming {
    pub(crate) fn new(configured: Timing) -> Self {
        Self(Arc::new(Inner { configured, measured: Mutex::default(), is_slowed: watch::Sender::new(false) }))
    }

    /// Whether the manager is in slow motion.
    pub(crate) fn slow_motion(&self) -> watch::Receiver<bool> {
        self.0.is_slowed.subscribe()
    }

    pub(crate) fn set_slow_motion(&self, is_on: bool) {
        self.0.is_slowed.send_replace(is_on);
    }

    /// The timeouts in force.
    pub(crate) fn now(&self) -> Timing {
        stretched(self.0.configured, self.delay())
    }

    /// How much later another manager may have heard the leader.
    pub(crate) fn contact_difference(&self) -> Duration {
        Duration::from_millis(self.0.configured.election_min_ms).max(self.delay())
    }

    /// How long a write and its answer take, at most [`DELAY_MAX`].
    fn delay(&self) -> Duration {
        let least = if *self.0.is_slowed.borrow() { SLOW_MOTION_DELAY } else { Duration::ZERO };
        let measured = self.0.measured.lock();
        // This manager's own writes count without a leader too, as after a restart of the whole cluster.
        (measured.leader_write.max(measured.writes.median()) + measured.leader_answer).clamp(least, DELAY_MAX)
    }

    /// How long another manager may take to answer.
    pub(crate) fn answer_deadline(&self) -> Duration {
        let usual = Duration::from_millis(self.0.configured.heartbeat_ms);
        usual.max(self.0.measured.lock().slowest.min(DELAY_MAX) * WRITES_PER_ANSWER)
    }

    /// Records how long a write to this manager's log took, including its sync.
    pub(crate) fn note_write(&self, took: Duration) {
        if is_planted("raft.fixed-timeouts") {
            return;
        }
        self.0.measured.lock().writes.add(took);
    }

    /// Records how long another manager took to answer a heartbeat.
    pub(crate) fn note_answer(&self, took: Duration) {
        self.0.measured.lock().answers.add(took);
    }

    /// The median of this manager's last writes.
    pub(crate) fn write_time(&self) -> Duration {
        self.0.measured.lock().writes.median()
    }

    /// On the leader: the median of the last answers to its heartbeats.
    pub(crate) fn answer_time(&self) -> Duration {
        self.0.measured.lock().answers.median()
    }

    /// Whether the answers take much longer or shorter than published, so that the other managers have to adapt their
    /// timeouts. Differences that change no timeout do not count.
    pub(crate) fn has_answer_time_changed(&self, published_us: u64) -> bool {
        let floor = Duration::from_millis(self.0.configured.election_min_ms) / WRITES_UNTIL_ELECTED;
        let now = self.answer_time().max(floor);
        let published = Duration::from_micros(published_us).max(floor);
        now > published * 2 || published > now * 2
    }

    /// Takes over what the managers have measured. `leader` is a node id, empty if no leader is known; then the
    /// timeouts stay as the last leader needed them.
    pub(crate) fn follow(&self, table: &StatusTable, leader: &str) {
        let mut measured = self.0.measured.lock();
        let own = measured.writes.median();
        if let Some((_, status)) = table.statuses().find(|(node, _)| *node == leader) {
            measured.leader_write = write_time_of(status);
            measured.leader_answer = Duration::from_micros(status.answer_us);
        }
        let others =
            table.statuses().map(|(_, status)| write_time_of(status) + Duration::from_micros(status.answer_us));
        measured.slowest = others.chain([own]).max().unwrap_or_default();
    }
}

fn write_time_of(status: &v1::ManagerStatus) -> Duration {
    Duration::from_micros(status.log.map_or(0, |log| log.write_us))
}

/// The configured timeouts, or longer ones if a write and its answer take `delay`.
fn stretched(configured: Timing, delay: Duration) -> Timing {
    let ms = |writes: u32| u64::try_from((delay * writes).as_millis()).unwrap_or(u64::MAX);
    Timing {
        heartbeat_ms: configured.heartbeat_ms,
        election_min_ms: configured.election_min_ms.max(ms(WRITES_UNTIL_ELECTED)),
        election_max_ms: configured.election_max_ms.max(ms(WRITES_OF_SILENCE)),
    }
}

/// The last measurements.
#[derive(Default)]
struct Recent(VecDeque<Duration>);

impl Recent {
    fn add(&mut self, took: Duration) {
        if self.0.len() == WINDOW {
            self.0.pop_front();
        }
        self.0.push_back(took);
    }

    fn median(&self) -> Duration {
        let mut sorted: Vec<Duration> = self.0.iter().copied().collect();
        sorted.sort_unstable();
        sorted.get(sorted.len() / 2).copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status_table::StatusEntry;

    const MS: Duration = Duration::from_millis(1);

    fn timing(own_ms: u32) -> AdaptiveTiming {
        let timing = AdaptiveTiming::new(Timing::fast());
        (0..WINDOW).for_each(|_| timing.note_write(MS * own_ms));
        timing
    }

    struct Reported {
        node: &'static str,
        write_ms: u64,
        answer_ms: u64,
    }

    /// A table of statuses: node, milliseconds of a write, and of an answer.
    fn table(statuses: &[Reported]) -> StatusTable {
        let mut table = StatusTable::default();
        for (revision, Reported { node, write_ms, answer_ms }) in (1..).zip(statuses) {
            let log = v1::LogStatus { write_us: write_ms * 1000, ..v1::LogStatus::default() };
            let status =
                v1::ManagerStatus { log: Some(log), answer_us: answer_ms * 1000, ..v1::ManagerStatus::default() };
            table.entries.insert((*node).to_owned(), (revision, StatusEntry::Status(Arc::new(status))));
        }
        table
    }

    #[test]
    fn quick_disks_keep_the_configured_timeouts() {
        let timing = timing(3);
        timing.follow(
            &table(&[
                Reported { node: "a", write_ms: 3, answer_ms: 1 },
                Reported { node: "b", write_ms: 20, answer_ms: 0 },
            ]),
            "a",
        );
        assert_eq!(timing.now(), Timing::fast());
    }

    #[test]
    fn single_stalls_have_no_effect() {
        let timing = timing(3);
        (0..WINDOW / 2).for_each(|_| timing.note_write(MS * 900));
        assert_eq!(timing.write_time(), MS * 3);
        timing.note_write(MS * 900);
        assert_eq!(timing.write_time(), MS * 900);
    }

    #[test]
    fn elections_wait_for_the_disks_of_the_leader_and_of_this_manager() {
        for (own, leader) in [(300, 3), (3, 300)] {
            let timing = timing(own);
            timing.follow(&table(&[Reported { node: "a", write_ms: leader, answer_ms: 0 }]), "a");
            let expected = Timing { heartbeat_ms: 40, election_min_ms: 1_200, election_max_ms: 1_800 };
            assert_eq!(timing.now(), expected);
            timing.follow(&StatusTable::default(), "");
            assert_eq!(timing.now(), expected, "the leader is lost, and its successor has to be elected");
        }
    }

    #[test]
    fn elections_wait_for_the_own_disk_before_any_leader_is_known() {
        let timing = timing(300);
        assert_eq!((timing.now().election_min_ms, timing.now().election_max_ms), (1_200, 1_800));
    }

    #[test]
    fn a_disk_that_hardly_works_does_not_keep_its_leader_in_office() {
        let timing = timing(3);
        timing.follow(&table(&[Reported { node: "a", write_ms: 30_000, answer_ms: 0 }]), "a");
        assert_eq!((timing.now().election_min_ms, timing.now().election_max_ms), (4_000, 6_000));
        assert_eq!(timing.answer_deadline(), MS * 5_000);
    }

    #[test]
    fn a_new_answer_time_is_published_only_if_timeouts_depend_on_it() {
        let timing = timing(3);
        (0..WINDOW).for_each(|_| timing.note_answer(MS * 40));
        assert!(!timing.has_answer_time_changed(0), "up to 50 ms are as good as none");
        (0..WINDOW).for_each(|_| timing.note_answer(MS * 90));
        assert!(timing.has_answer_time_changed(0));
        assert!(!timing.has_answer_time_changed(60_000));
        assert!(timing.has_answer_time_changed(200_000));
    }

    #[test]
    fn a_slow_follower_delays_only_the_calls_to_it() {
        let timing = timing(3);
        timing.follow(
            &table(&[
                Reported { node: "a", write_ms: 3, answer_ms: 1 },
                Reported { node: "b", write_ms: 300, answer_ms: 0 },
            ]),
            "a",
        );
        assert_eq!(timing.now(), Timing::fast());
        assert_eq!(timing.answer_deadline(), MS * 1_500);
    }

    #[test]
    fn distant_managers_get_longer_timeouts() {
        let timing = timing(3);
        timing.follow(&table(&[Reported { node: "a", write_ms: 3, answer_ms: 97 }]), "a");
        assert_eq!((timing.now().election_min_ms, timing.now().election_max_ms), (400, 600));
        assert_eq!(timing.answer_deadline(), MS * 500);
    }
}
