//! Chooses the manager to try next, and how long to wait between rounds. The waits grow as Swarm's do. A host that is
//! down does not answer at all, so the next manager is tried in parallel after a moment.

use std::collections::BTreeSet;
use std::time::Duration;

use wardroom_api::Backoff;
use wardroom_keys::Random;

/// How long a manager may take before the next one is tried in parallel. A healthy manager answers many times faster.
pub(crate) const PARALLEL_TRY_DELAY: Duration = Duration::from_millis(300);
/// Swarm's limits for the wait between rounds.
const WAIT_MIN: Duration = Duration::from_millis(100);
const WAIT_MAX: Duration = Duration::from_secs(8);
/// How many hints in a row are followed without a wait, so that two managers that name each other cause no busy loop.
const HINTS_MAX: u32 = 3;

/// The managers' addresses: the configured ones, later those that the leader sent.
#[derive(Debug)]
pub(crate) struct Managers {
    addresses: Vec<String>,
    /// Managers that were tried in this round.
    tried: BTreeSet<String>,
    /// Managers that were tried and have not answered yet.
    in_flight: BTreeSet<String>,
    /// Managers that did not answer, or whose session broke. They are tried last, because they may be down, or have
    /// lost their quorum without noticing.
    failed: BTreeSet<String>,
    hint: Option<String>,
    hints: u32,
    backoff: Backoff,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// Try this manager, and ask for the next step if it has not answered after [`PARALLEL_TRY_DELAY`].
    Try(String),
    /// Every manager was tried once. Wait, then start the next round.
    Wait(Duration),
}

impl Managers {
    pub(crate) fn new(addresses: Vec<String>) -> Self {
        Self {
            addresses,
            tried: BTreeSet::new(),
            in_flight: BTreeSet::new(),
            failed: BTreeSet::new(),
            hint: None,
            hints: 0,
            backoff: Backoff::new(WAIT_MIN, WAIT_MAX),
        }
    }

    /// Stores the leader's list of managers, which starts with itself.
    pub(crate) fn learn(&mut self, addresses: &[String]) {
        let known: Vec<String> = addresses.iter().filter(|address| !address.is_empty()).cloned().collect();
        if !known.is_empty() {
            self.failed.retain(|address| known.contains(address));
            self.addresses = known;
        }
    }

    /// Notes that a session was opened, so that the other attempts are cancelled.
    pub(crate) fn opened(&mut self) {
        self.in_flight.clear();
    }

    /// Notes that a manager has accepted a report, so it really leads. The waits start again from the shortest one.
    pub(crate) fn served(&mut self, address: &str) {
        self.tried.clear();
        self.failed.remove(address);
        self.hints = 0;
        self.backoff.reset();
    }

    /// Notes that a session with this manager could not be opened, or has ended.
    pub(crate) fn lost(&mut self, address: &str) {
        self.in_flight.remove(address);
        self.failed.insert(address.to_owned());
    }

    /// Notes that a manager does not lead, and which leader it named.
    pub(crate) fn follows(&mut self, address: &str, leader: Option<String>) {
        self.in_flight.remove(address);
        self.failed.remove(address);
        let leader = leader.filter(|leader| !leader.is_empty() && self.hints < HINTS_MAX);
        if leader.is_some() {
            self.hints += 1;
            self.hint = leader;
        }
    }

    pub(crate) fn next(&mut self, random: &dyn Random) -> Next {
        let hint = self.hint.take().filter(|address| !self.in_flight.contains(address));
        if let Some(address) = hint.or_else(|| self.not_tried()) {
            self.tried.insert(address.clone());
            self.in_flight.insert(address.clone());
            return Next::Try(address);
        }
        self.tried.clear();
        self.hints = 0;
        Next::Wait(jittered(self.backoff.fail(), random))
    }

    fn not_tried(&self) -> Option<String> {
        let (failed, healthy): (Vec<&String>, Vec<&String>) =
            self.addresses.iter().partition(|address| self.failed.contains(*address));
        let is_open = |address: &&String| !self.tried.contains(*address) && !self.in_flight.contains(*address);
        healthy.into_iter().chain(failed).find(is_open).cloned()
    }
}

/// Returns half to all of `wait`, so that workers that lost the same leader do not reconnect simultaneously.
fn jittered(wait: Duration, random: &dyn Random) -> Duration {
    let half = u64::try_from(wait.as_millis() / 2).unwrap_or(0);
    Duration::from_millis(half + random.next_u64() % (half + 1))
}

#[cfg(test)]
mod tests {
    use wardroom_keys::SeededRandom;

    use super::*;

    fn addresses(names: &[&str]) -> Vec<String> {
        names.iter().map(|&name| name.to_owned()).collect()
    }

    fn try_of(name: &str) -> Next {
        Next::Try(name.to_owned())
    }

    /// Tries every manager until the next step is a wait. Each of them answers that it does not lead.
    fn round(managers: &mut Managers) -> Vec<String> {
        let random = SeededRandom::new(1);
        let mut tried = Vec::new();
        while let Next::Try(address) = managers.next(&random) {
            managers.follows(&address, None);
            tried.push(address);
        }
        tried
    }

    #[test]
    fn every_manager_is_tried_before_a_wait() {
        let mut managers = Managers::new(addresses(&["a", "b"]));
        assert_eq!(round(&mut managers), ["a", "b"]);
        assert_eq!(round(&mut managers), ["a", "b"]);
    }

    #[test]
    fn a_hint_is_followed_at_once_but_only_a_few_times_in_a_row() {
        let random = SeededRandom::new(1);
        let mut managers = Managers::new(addresses(&["a"]));
        managers.next(&random);
        managers.follows("a", Some("leader".into()));
        for _ in 1..HINTS_MAX {
            assert_eq!(managers.next(&random), try_of("leader"));
            managers.follows("leader", Some("leader".into()));
        }
        assert_eq!(managers.next(&random), try_of("leader"));
        managers.follows("leader", Some("leader".into()));
        assert!(matches!(managers.next(&random), Next::Wait(_)));
    }

    #[test]
    fn waits_grow_from_100_ms_to_8_s_and_are_reset_after_a_session() {
        let random = SeededRandom::new(1);
        let mut managers = Managers::new(Vec::new());
        let mut waits = Vec::new();
        for _ in 0..10 {
            if let Next::Wait(wait) = managers.next(&random) {
                waits.push(wait);
            }
        }
        assert!(waits[0] >= WAIT_MIN / 2 && waits[0] <= WAIT_MIN, "{waits:?}");
        assert!(waits[9] >= WAIT_MAX / 2 && waits[9] <= WAIT_MAX, "{waits:?}");
        managers.served("a");
        assert!(matches!(managers.next(&random), Next::Wait(wait) if wait <= WAIT_MIN));
    }

    #[test]
    fn the_leaders_list_replaces_the_configured_one() {
        let mut managers = Managers::new(addresses(&["a"]));
        managers.learn(&addresses(&["b", "", "c"]));
        assert_eq!(round(&mut managers), ["b", "c"]);
        managers.learn(&[]);
        assert_eq!(round(&mut managers), ["b", "c"], "an empty list is no news");
    }

    #[test]
    fn a_leader_that_cannot_commit_does_not_stop_a_worker_from_trying_the_others() {
        let random = SeededRandom::new(1);
        let mut managers = Managers::new(addresses(&["stale"]));
        assert_eq!(managers.next(&random), try_of("stale"));
        // The manager opens sessions and names itself first, but cannot accept the first report.
        managers.opened();
        managers.learn(&addresses(&["stale", "b", "c"]));
        managers.lost("stale");
        assert_eq!(round(&mut managers), ["b", "c"], "a session that served nothing is no reason to hurry");
        assert_eq!(round(&mut managers), ["b", "c", "stale"], "and it is asked last from here on");
        managers.lost("stale");
        assert_eq!(round(&mut managers), ["b", "c", "stale"]);
    }

    #[test]
    fn a_lost_manager_is_tried_last_but_without_a_wait() {
        let random = SeededRandom::new(1);
        let mut managers = Managers::new(addresses(&["a"]));
        managers.next(&random);
        managers.opened();
        managers.learn(&addresses(&["a", "b"]));
        managers.served("a");
        managers.lost("a");
        assert_eq!(managers.next(&random), try_of("b"));
        managers.lost("b");
        assert_eq!(managers.next(&random), try_of("a"));
        managers.lost("a");
        assert!(matches!(managers.next(&random), Next::Wait(_)));
        managers.next(&random);
        managers.opened();
        managers.served("a");
        managers.lost("a");
        assert_eq!(managers.next(&random), try_of("a"), "nobody is better off, so the order is the leader's");
    }

    #[test]
    fn a_manager_that_does_not_answer_is_not_tried_twice_in_parallel() {
        let random = SeededRandom::new(1);
        let mut managers = Managers::new(addresses(&["dead", "b"]));
        assert_eq!(managers.next(&random), try_of("dead"));
        assert_eq!(round(&mut managers), ["b"]);
        assert_eq!(round(&mut managers), ["b"]);
        assert_eq!(managers.next(&random), try_of("b"));
        managers.follows("b", Some("dead".into()));
        assert!(matches!(managers.next(&random), Next::Wait(_)), "it is being tried");
        managers.lost("dead");
        assert_eq!(round(&mut managers), ["b", "dead"]);
    }

    #[test]
    fn a_manager_named_by_a_hint_counts_as_tried() {
        let random = SeededRandom::new(1);
        let mut managers = Managers::new(addresses(&["a", "b"]));
        managers.next(&random);
        managers.follows("a", Some("b".into()));
        assert_eq!(managers.next(&random), try_of("b"));
        managers.follows("b", None);
        assert!(matches!(managers.next(&random), Next::Wait(_)));
    }
}
