//! Compares the managers' Raft logs, to find out which entries each manager has and which are committed. It works from
//! the status reports that the managers send.

use wardroom_api::v1::ManagerStatus;
use wardroom_api::{ClusterView, RaftRole};
use wardroom_view::managers::{Manager, managers};

/// The state of one entry in one manager's Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slot {
    /// A snapshot has replaced the entry.
    Snapshot,
    Committed,
    /// Stored, but not known to be committed.
    Uncommitted,
    /// The entry is from a leader that was replaced before it could commit the entry. The manager will drop it.
    Abandoned,
    Missing,
    /// It is beyond the last report of an unreachable manager, and there is no leader who knows what was sent to it.
    Unknown,
}

/// What is known about one manager's Raft log. If the manager is unreachable, this is based on its last status report.
pub struct Log<'a> {
    pub manager: Manager<'a>,
    /// Up to this index, the log is known to be equal to the leader's.
    matched_index: u64,
}

impl<'a> Log<'a> {
    fn new(manager: Manager<'a>, leader: Option<&ManagerStatus>) -> Self {
        let mut matched_index = 0;
        if let Some(leader) = leader
            && let Some(follower) = leader.followers.iter().find(|follower| follower.node_id == manager.node.id)
        {
            matched_index = follower.matched;
        }
        Self { manager, matched_index }
    }

    /// Returns the index of the last entry in this log, as reported by the manager itself or by the leader, whichever
    /// is higher. Returns `None` if neither has reported one.
    pub fn last_index(&self) -> Option<u64> {
        let self_reported_index = self.manager.status.map_or_default(|status| status.last_index);
        let last_index = self_reported_index.max(self.matched_index);
        (last_index > 0).then_some(last_index)
    }
}

/// The logs of all managers, for comparing them with the leader's.
pub struct Logs<'a> {
    pub all: Vec<Log<'a>>,
    /// The leader's latest status report, against which the other logs are compared. While there is no leader, it is
    /// the report of the manager with the most up-to-date log.
    reference_report: Option<&'a ManagerStatus>,
    /// The index up to which the leader's log must reach, judging by all reports, or 0 if there is no leader. It
    /// exceeds the `last_index` in `reference_report` if the leader has appended entries since it sent that report.
    inferred_last_index: u64,
    /// The highest index that is known to be committed.
    pub committed: u64,
    /// The highest index that any manager has. 0 on a Docker Swarm, which does not report its log.
    pub newest: u64,
}

impl<'a> Logs<'a> {
    /// Collects what is known about each manager's Raft log from the status reports in `view`.
    pub fn of(view: &'a ClusterView) -> Self {
        let leader = view.leader();
        let mut logs: Vec<Log<'a>> = managers(view).into_iter().map(|manager| Log::new(manager, leader)).collect();
        let statuses: Vec<&ManagerStatus> = logs.iter().filter_map(|log| log.manager.status).collect();
        let newest = logs.iter().filter_map(Log::last_index).max().unwrap_or(0);
        // Managers report their status only a few times a second. The console may already have received a later
        // committed change, so the index of its view counts too.
        let reported_committed = statuses.iter().map(|status| status.committed).max().unwrap_or(0);
        let committed = reported_committed.max(view.index).min(newest);

        let Some(leader) = leader else {
            let most_up_to_date =
                statuses.into_iter().max_by_key(|status| (reported_term(status, status.last_index), status.last_index));
            return Self { all: logs, reference_report: most_up_to_date, inferred_last_index: 0, committed, newest };
        };
        // The leader's report may be out of date, so work out from all reports how far its log must reach by now.
        let inferred_last_index = infer_last_index(leader, &statuses, committed);
        // The leader is not among its own followers, so `Log::new` has found no matched index for it.
        for log in logs.iter_mut().filter(|log| log.manager.node.id == leader.node_id) {
            log.matched_index = inferred_last_index;
        }
        Self { all: logs, reference_report: Some(leader), inferred_last_index, committed, newest }
    }

    /// Returns the term of an entry in the leader's log, or in the most up-to-date log while there is no leader.
    pub fn term(&self, index: u64) -> Option<u64> {
        let report = self.reference_report?;
        let was_appended_after_report = report.last_index < index && index <= self.inferred_last_index;
        if was_appended_after_report {
            // A leader appends entries only in its own term.
            return Some(report.term);
        }
        reported_term(report, index)
    }

    /// Returns the term of an entry in one manager's log.
    pub fn term_in_log(&self, log: &Log<'_>, index: u64) -> Option<u64> {
        if index <= log.matched_index { self.term(index) } else { reported_term(log.manager.status?, index) }
    }

    /// Returns what one manager's log has at this index.
    pub fn slot(&self, log: &Log<'_>, index: u64) -> Slot {
        let status = log.manager.status;
        if index > log.last_index().unwrap_or(0) {
            let is_known = log.manager.is_reachable() || self.inferred_last_index > 0;
            return if is_known { Slot::Missing } else { Slot::Unknown };
        }
        if status.is_some_and(|status| index < status.first_index) {
            return Slot::Snapshot;
        }
        if status.is_some_and(|status| index <= status.committed) {
            return Slot::Committed;
        }

        let term = self.term_in_log(log, index);
        let matches_leader = index <= log.matched_index || (term.is_some() && term == self.term(index));
        if matches_leader && index <= self.committed {
            Slot::Committed
        } else if term.is_some_and(|term| self.is_abandoned(term, index)) {
            Slot::Abandoned
        } else {
            Slot::Uncommitted
        }
    }

    /// Whether an entry of this term and index can never be committed. That is so if the committed log has an entry of
    /// another term at that index, or has already reached a later term before that index.
    fn is_abandoned(&self, term: u64, index: u64) -> bool {
        let committed = self.reference_report.map_or_default(|report| report.committed);
        let Some(committed_term) = self.term(index.min(committed)) else { return false };
        if index <= committed { term != committed_term } else { term < committed_term }
    }

    /// Counts the entries that the manager will discard because their leader was replaced before committing them. Such
    /// entries are always at the end of the log.
    pub fn abandoned_count(&self, log: &Log<'_>) -> usize {
        let indexes = (1..=log.last_index().unwrap_or(0)).rev();
        indexes.take_while(|index| self.slot(log, *index) == Slot::Abandoned).count()
    }

    /// Whether the manager last reported itself as the leader, although an entry of a later term is already committed.
    pub fn is_deposed(&self, log: &Log<'_>) -> bool {
        let (Some(status), Some(report)) = (log.manager.status, self.reference_report) else { return false };
        status.raft_role() == Some(RaftRole::Leader)
            && self.term(report.committed).is_some_and(|term| status.term < term)
    }

    /// Returns the logs of the managers that have the leader's entry at this index.
    pub fn holders(&self, index: u64) -> impl Iterator<Item = &Log<'a>> {
        let is_stored = |slot| matches!(slot, Slot::Snapshot | Slot::Committed | Slot::Uncommitted);
        self.all.iter().filter(move |log| is_stored(self.slot(log, index)))
    }

    /// Whether the entry at `index` is the first of its Raft term. The result is false for the oldest entry in the log.
    /// A report always lists that entry as the start of a term, even if a snapshot has replaced the real start.
    pub fn starts_term(&self, index: u64) -> bool {
        let Some(report) = self.reference_report else { return false };
        index > report.first_index && report.terms.iter().any(|start| start.index == index)
    }
}

/// Returns the index up to which the leader's log must reach, even if the leader's status report is out of date.
///
/// A leader has every committed entry and every entry of its own term, so a follower's report of such an entry proves
/// that the leader has it too. Once a later term has begun, only the leader's own report counts.
fn infer_last_index(leader: &ManagerStatus, statuses: &[&ManagerStatus], committed: u64) -> u64 {
    if statuses.iter().any(|status| status.term > leader.term) {
        return leader.last_index;
    }
    let in_leaders_term =
        statuses.iter().filter(|status| reported_term(status, status.last_index) == Some(leader.term));
    let last_index_in_term = in_leaders_term.map(|status| status.last_index).max().unwrap_or(0);
    leader.last_index.max(committed).max(last_index_in_term)
}

/// Returns the term of an entry according to one manager's status. Returns `None` if the manager does not have the
/// entry, or does not report its term.
fn reported_term(status: &ManagerStatus, index: u64) -> Option<u64> {
    if index > status.last_index {
        return None;
    }
    Some(status.terms.iter().rfind(|start| start.index <= index)?.term)
}
