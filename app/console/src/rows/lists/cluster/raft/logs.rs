//! Compares the managers' logs by what their statuses say: which entries each one has, and which are committed.

use wardroom_api::ClusterView;
use wardroom_api::v1::ManagerStatus;
use wardroom_view::managers::{Manager, managers};

/// What one manager has at an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slot {
    /// A snapshot has replaced the entry.
    Snapshot,
    Committed,
    /// Stored, but not known to be committed.
    Uncommitted,
    /// From a leader that was replaced before it could commit the entry. The manager will drop it.
    Abandoned,
    Missing,
}

/// The log of one manager. That of an unreachable one is from its last status.
pub struct Log<'a> {
    pub manager: Manager<'a>,
    /// Up to this index, the log is known to be equal to the leader's.
    matched: u64,
}

impl Log<'_> {
    /// `None` if nothing is known about the log.
    pub fn last_index(&self) -> Option<u64> {
        let reported = self.manager.status.map_or(0, |status| status.last_index);
        let last = reported.max(self.matched);
        (last > 0).then_some(last)
    }
}

pub struct Logs<'a> {
    pub all: Vec<Log<'a>>,
    /// The status of the leader, or else of the manager whose log is the most up to date.
    reference: Option<&'a ManagerStatus>,
    /// The leader's last index, which may be after the one in its status. 0 without a leader.
    leader_has: u64,
    pub committed: u64,
    /// The highest index that any manager has. 0 on a Docker Swarm, which does not report its log.
    pub newest: u64,
}

impl<'a> Logs<'a> {
    pub fn of(view: &'a ClusterView) -> Self {
        let leader = view.leader();
        let log = |manager: Manager<'a>| {
            let mut followers = leader.iter().flat_map(|leader| &leader.followers);
            let follower = followers.find(|follower| follower.node_id == manager.node.id);
            Log { manager, matched: follower.map_or(0, |follower| follower.matched) }
        };
        let mut all: Vec<Log<'a>> = managers(view).into_iter().map(log).collect();
        let known: Vec<&ManagerStatus> = all.iter().filter_map(|log| log.manager.status).collect();
        let statuses = || known.iter().copied();
        let most_recent = statuses().max_by_key(|status| (term_in(status, status.last_index), status.last_index));
        let newest = all.iter().filter_map(Log::last_index).max().unwrap_or(0);
        // Statuses are sent only a few times a second. A change that the console has received is committed too.
        let committed = statuses().map(|status| status.committed).fold(view.index, u64::max).min(newest);
        let leader_has = leader.map_or(0, |leader| last_index_of_leader(leader, &known, committed));
        for log in all.iter_mut().filter(|log| leader.is_some_and(|leader| leader.node_id == log.manager.node.id)) {
            log.matched = leader_has;
        }
        Self { reference: leader.or(most_recent), leader_has, committed, newest, all }
    }

    /// The term of an entry in the leader's log.
    pub fn term(&self, index: u64) -> Option<u64> {
        let reference = self.reference?;
        if index > reference.last_index && index <= self.leader_has {
            return Some(reference.term);
        }
        term_in(reference, index)
    }

    /// The term of an entry in one manager's log.
    pub fn term_of(&self, log: &Log<'_>, index: u64) -> Option<u64> {
        if index <= log.matched { self.term(index) } else { term_in(log.manager.status?, index) }
    }

    pub fn slot(&self, log: &Log<'_>, index: u64) -> Slot {
        let status = log.manager.status;
        if index > log.last_index().unwrap_or(0) {
            return Slot::Missing;
        }
        if status.is_some_and(|status| index < status.first_index) {
            return Slot::Snapshot;
        }
        if status.is_some_and(|status| index <= status.committed) {
            return Slot::Committed;
        }
        let term = self.term_of(log, index);
        let is_like_leaders = index <= log.matched || (term.is_some() && term == self.term(index));
        match term {
            _ if is_like_leaders && index <= self.committed => Slot::Committed,
            Some(term) if self.is_abandoned(term, index) => Slot::Abandoned,
            _ => Slot::Uncommitted,
        }
    }

    /// Whether the committed log has another entry at that index, or has reached a later term before it.
    fn is_abandoned(&self, term: u64, index: u64) -> bool {
        let committed = self.reference.map_or(0, |status| status.committed);
        match self.term(index.min(committed)) {
            Some(other) if index <= committed => term != other,
            Some(other) => term < other,
            None => false,
        }
    }

    /// The number of entries that the manager will drop. They are always the end of its log.
    pub fn abandoned(&self, log: &Log<'_>) -> usize {
        let indexes = (1..=log.last_index().unwrap_or(0)).rev();
        indexes.take_while(|index| self.slot(log, *index) == Slot::Abandoned).count()
    }

    /// Whether the manager last reported itself as the leader, and a later term has begun since.
    pub fn is_deposed(&self, log: &Log<'_>) -> bool {
        let (Some(status), Some(reference)) = (log.manager.status, self.reference) else { return false };
        status.role == "leader" && self.term(reference.committed).is_some_and(|term| status.term < term)
    }

    /// The managers that have the leader's entry at this index.
    pub fn holders(&self, index: u64) -> impl Iterator<Item = &Log<'a>> {
        self.all.iter().filter(move |log| !matches!(self.slot(log, index), Slot::Missing | Slot::Abandoned))
    }

    /// Whether this entry began its term. The first entry after a snapshot only looks like that.
    pub fn starts_term(&self, index: u64) -> bool {
        self.reference
            .is_some_and(|status| index > status.first_index && status.terms.iter().any(|start| start.index == index))
    }
}

/// Statuses arrive at different times, so the leader's may be older than a follower's. But a leader has every committed
/// entry and every entry of its own term, unless a later term has begun.
fn last_index_of_leader(leader: &ManagerStatus, statuses: &[&ManagerStatus], committed: u64) -> u64 {
    if statuses.iter().any(|status| status.term > leader.term) {
        return leader.last_index;
    }
    let of_its_term = statuses.iter().filter(|status| term_in(status, status.last_index) == Some(leader.term));
    of_its_term.map(|status| status.last_index).fold(committed.max(leader.last_index), u64::max)
}

/// `None` if the manager does not have the entry, or does not report its term.
fn term_in(status: &ManagerStatus, index: u64) -> Option<u64> {
    if index > status.last_index {
        return None;
    }
    Some(status.terms.iter().rfind(|start| start.index <= index)?.term)
}
