//! Chooses which manager to connect to next, and how long to back off after a *round*, in which each manager is tried
//! once.
//!
//! The backoff grows as in Docker Swarm. A host that is down does not answer at all, so after a short delay the next
//! manager is tried in parallel.

use std::collections::BTreeSet;
use std::time::Duration;

use wardroom_api::Backoff;
use wardroom_keys::Random;

/// How long a manager may take before the next one is tried in parallel. A healthy manager answers many times faster.
pub(crate) const PARALLEL_TRY_DELAY: Duration = Duration::from_millis(300);
/// The shortest and longest backoff after all managers have been tried without success. Docker Swarm uses the same.
const WAIT_MIN: Duration = Duration::from_millis(100);
const WAIT_MAX: Duration = Duration::from_secs(8);
/// How many times in a row we follow a manager's redirect to the leader without backing off.
const HINTS_MAX: u32 = 3;

/// The managers that this worker can try. It starts with the configured addresses, and later uses the leader's list.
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
    /// The address that another manager has named as the leader. It is tried next.
    leader_hint: Option<String>,
    hints_in_a_row: u32,
    backoff: Backoff,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum NextStep {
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
            leader_hint: None,
            hints_in_a_row: 0,
            backoff: Backoff::new(WAIT_MIN, WAIT_MAX),
        }
    }

    /// Stores the leader's list of managers, which starts with the leader. An empty list is ignored.
    pub(crate) fn set_addresses(&mut self, addresses: &[String]) {
        let addresses: Vec<String> = addresses.iter().filter(|address| !address.is_empty()).cloned().collect();
        if !addresses.is_empty() {
            self.failed.retain(|address| addresses.contains(address));
            self.addresses = addresses;
        }
    }

    /// Notes that a session was opened, and that the caller has cancelled all other attempts.
    pub(crate) fn note_session_opened(&mut self) {
        self.in_flight.clear();
    }

    /// Notes that a manager has accepted a report, which proves that it is a working leader. This resets the backoff.
    pub(crate) fn note_report_accepted(&mut self, address: &str) {
        self.tried.clear();
        self.failed.remove(address);
        self.hints_in_a_row = 0;
        self.backoff.reset();
    }

    /// Notes that a session with this manager could not be opened, or has ended.
    pub(crate) fn note_failure(&mut self, address: &str) {
        self.in_flight.remove(address);
        self.failed.insert(address.to_owned());
    }

    /// Notes that a manager is not the leader. The `leader` that it has named is tried next, but only `HINTS_MAX` times
    /// in a row, because two managers may each name the other.
    pub(crate) fn note_not_leader(&mut self, address: &str, leader: Option<String>) {
        self.in_flight.remove(address);
        self.failed.remove(address);
        if let Some(leader) = leader
            && !leader.is_empty()
            && self.hints_in_a_row < HINTS_MAX
        {
            self.hints_in_a_row += 1;
            self.leader_hint = Some(leader);
        }
    }

    /// Chooses the next manager to try, or ends the round if every manager has been tried.
    pub(crate) fn next(&mut self, random: &dyn Random) -> NextStep {
        let candidate = match self.leader_hint.take() {
            Some(leader) if !self.in_flight.contains(&leader) => Some(leader),
            _ => self.first_untried(),
        };
        if let Some(address) = candidate {
            self.tried.insert(address.clone());
            self.in_flight.insert(address.clone());
            return NextStep::Try(address);
        }
        self.tried.clear();
        self.hints_in_a_row = 0;
        NextStep::Wait(jittered(self.backoff.record_failure(), random))
    }

    /// The first manager that has not been tried in this round. Managers that have failed come last.
    fn first_untried(&self) -> Option<String> {
        let (failed, healthy): (Vec<&String>, Vec<&String>) =
            self.addresses.iter().partition(|address| self.failed.contains(*address));
        let mut candidates = healthy.into_iter().chain(failed);
        candidates.find(|address| !self.tried.contains(*address) && !self.in_flight.contains(*address)).cloned()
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

    fn try_of(name: &str) -> NextStep {
        NextStep::Try(name.to_owned())
    }

    /// Tries every manager until the next step is a wait. Each of them answers that it does not lead.
    fn round(managers: &mut Managers) -> Vec<String> {
        let random = SeededRandom::new(1);
        let mut tried = Vec::new();
        while let NextStep::Try(address) = managers.next(&random) {
            managers.note_not_leader(&address, None);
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
        managers.note_not_leader("a", Some("leader".into()));
        for _ in 1..HINTS_MAX {
            assert_eq!(managers.next(&random), try_of("leader"));
            managers.note_not_leader("leader", Some("leader".into()));
        }
        assert_eq!(managers.next(&random), try_of("leader"));
        managers.note_not_leader("leader", Some("leader".into()));
        assert!(matches!(managers.next(&random), NextStep::Wait(_)));
    }

    #[test]
    fn waits_grow_from_100_ms_to_8_s_and_are_reset_after_a_session() {
        let random = SeededRandom::new(1);
        let mut managers = Managers::new(Vec::new());
        let mut waits = Vec::new();
        for _ in 0..10 {
            if let NextStep::Wait(wait) = managers.next(&random) {
                waits.push(wait);
            }
        }
        assert!(waits[0] >= WAIT_MIN / 2 && waits[0] <= WAIT_MIN, "{waits:?}");
        assert!(waits[9] >= WAIT_MAX / 2 && waits[9] <= WAIT_MAX, "{waits:?}");
        managers.note_report_accepted("a");
        assert!(matches!(managers.next(&random), NextStep::Wait(wait) if wait <= WAIT_MIN));
    }

    #[test]
    fn the_leaders_list_replaces_the_configured_one() {
        let mut managers = Managers::new(addresses(&["a"]));
        managers.set_addresses(&addresses(&["b", "", "c"]));
        assert_eq!(round(&mut managers), ["b", "c"]);
        managers.set_addresses(&[]);
        assert_eq!(round(&mut managers), ["b", "c"], "an empty list is no news");
    }

    #[test]
    fn a_leader_that_cannot_commit_does_not_stop_a_worker_from_trying_the_others() {
        let random = SeededRandom::new(1);
        let mut managers = Managers::new(addresses(&["stale"]));
        assert_eq!(managers.next(&random), try_of("stale"));
        // The manager opens sessions and names itself first, but cannot accept the first report.
        managers.note_session_opened();
        managers.set_addresses(&addresses(&["stale", "b", "c"]));
        managers.note_failure("stale");
        assert_eq!(round(&mut managers), ["b", "c"], "a session that served nothing is no reason to hurry");
        assert_eq!(round(&mut managers), ["b", "c", "stale"], "and it is asked last from here on");
        managers.note_failure("stale");
        assert_eq!(round(&mut managers), ["b", "c", "stale"]);
    }

    #[test]
    fn a_lost_manager_is_tried_last_but_without_a_wait() {
        let random = SeededRandom::new(1);
        let mut managers = Managers::new(addresses(&["a"]));
        managers.next(&random);
        managers.note_session_opened();
        managers.set_addresses(&addresses(&["a", "b"]));
        managers.note_report_accepted("a");
        managers.note_failure("a");
        assert_eq!(managers.next(&random), try_of("b"));
        managers.note_failure("b");
        assert_eq!(managers.next(&random), try_of("a"));
        managers.note_failure("a");
        assert!(matches!(managers.next(&random), NextStep::Wait(_)));
        managers.next(&random);
        managers.note_session_opened();
        managers.note_report_accepted("a");
        managers.note_failure("a");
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
        managers.note_not_leader("b", Some("dead".into()));
        assert!(matches!(managers.next(&random), NextStep::Wait(_)), "it is being tried");
        managers.note_failure("dead");
        assert_eq!(round(&mut managers), ["b", "dead"]);
    }

    #[test]
    fn a_manager_named_by_a_hint_counts_as_tried() {
        let random = SeededRandom::new(1);
        let mut managers = Managers::new(addresses(&["a", "b"]));
        managers.next(&random);
        managers.note_not_leader("a", Some("b".into()));
        assert_eq!(managers.next(&random), try_of("b"));
        managers.note_not_leader("b", None);
        assert!(matches!(managers.next(&random), NextStep::Wait(_)));
    }
}
