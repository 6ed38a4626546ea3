//! Keeps the latest status of every manager, and wakes readers when one is new.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use wardroom_api::v1;

use crate::entry_limits::KEPT_FOR_SMALL_ENTRIES;

/// The format of the first version whose repeated status has a new time.
pub(crate) const FIRST_WITH_TIME: u32 = 5;

/// A manager's latest status, or the reason why there is none.
#[derive(Clone, Debug)]
pub enum StatusEntry {
    Status(Arc<v1::ManagerStatus>),
    Lost(String),
}

/// The latest status of every manager by node id, each with the revision at which it arrived.
#[derive(Clone, Debug, Default)]
pub struct StatusTable {
    pub revision: u64,
    pub entries: BTreeMap<String, (u64, StatusEntry)>,
    /// The clocks of the other managers that answer: Unix milliseconds, and when they were heard.
    pub(crate) clocks: BTreeMap<String, (i64, Instant)>,
    /// Whether Raft has no other member.
    pub(crate) is_only_member: bool,
    /// On the leader: bytes that the full disks of the other managers still take, as they answered last.
    pub(crate) disks_left: BTreeMap<String, u64>,
    /// On the leader: when each of the other managers last accepted log entries, or had all of them.
    pub(crate) progress: BTreeMap<String, Instant>,
}

impl StatusTable {
    /// The statuses that are newer than `revision`. 0 returns all.
    pub fn since(&self, revision: u64) -> impl Iterator<Item = (&str, &StatusEntry)> {
        self.entries.iter().filter(move |(_, (at, _))| *at > revision).map(|(node, (_, entry))| (node.as_str(), entry))
    }

    pub(crate) fn statuses(&self) -> impl Iterator<Item = (&str, &v1::ManagerStatus)> {
        self.since(0).filter_map(|(node, entry)| match entry {
            StatusEntry::Status(status) => Some((node, &**status)),
            StatusEntry::Lost(_) => None,
        })
    }

    fn note(&mut self, node_id: &str, entry: StatusEntry) -> bool {
        let known = match (self.entries.get(node_id), &entry) {
            (Some((_, StatusEntry::Status(old))), StatusEntry::Status(new)) => same(old, new),
            (Some((_, StatusEntry::Lost(old))), StatusEntry::Lost(new)) => old == new,
            _ => false,
        };
        if !known {
            self.revision += 1;
            self.entries.insert(node_id.to_owned(), (self.revision, entry));
        }
        !known
    }
}

/// Whether two statuses are equal, except for timestamps that always change.
fn same(a: &v1::ManagerStatus, b: &v1::ManagerStatus) -> bool {
    let still = |status: &v1::ManagerStatus| v1::ManagerStatus { at_ms: 0, quorum_acked_ms: 0, ..status.clone() };
    still(a) == still(b)
}

/// The statuses of all managers. Cheap to clone. All clones share one table.
#[derive(Clone)]
pub struct ManagerStatuses(Arc<watch::Sender<StatusTable>>);

impl ManagerStatuses {
    pub(crate) fn new() -> Self {
        Self(Arc::new(watch::Sender::new(StatusTable::default())))
    }

    /// The current table, with a notification for each new status.
    pub fn subscribe(&self) -> watch::Receiver<StatusTable> {
        self.0.subscribe()
    }

    pub(crate) fn note(&self, node_id: &str, entry: StatusEntry) {
        self.0.send_if_modified(|table| {
            if let StatusEntry::Lost(_) = entry {
                table.clocks.remove(node_id);
            }
            table.note(node_id, entry)
        });
    }

    /// The managers with a full disk by node id: their hostname, and the bytes that the disk still takes.
    pub(crate) fn full(&self) -> BTreeMap<String, (String, u64)> {
        let table = self.0.borrow();
        let full = table.statuses().filter_map(|(node, status)| {
            // A status does not contain the number, but there is space for small entries.
            let reported = status.is_disk_full.then_some(KEPT_FOR_SMALL_ENTRIES as u64);
            let left = table.disks_left.get(node).copied().or(reported)?;
            Some((node.to_owned(), (status.hostname.clone(), left)))
        });
        full.collect()
    }

    /// Records how many more bytes a manager's disk takes; `None` if it is not full.
    pub(crate) fn note_disk(&self, node_id: &str, left: Option<u64>) {
        self.0.send_if_modified(|table| {
            match left {
                Some(left) => drop(table.disks_left.insert(node_id.to_owned(), left)),
                None => drop(table.disks_left.remove(node_id)),
            }
            false
        });
    }

    /// Records that a manager has just accepted log entries, or has all of them.
    pub(crate) fn note_progress(&self, node_id: &str) {
        self.0.send_if_modified(|table| {
            table.progress.insert(node_id.to_owned(), Instant::now());
            false
        });
    }

    /// Whether a manager has accepted log entries, or had all of them, within that time.
    pub(crate) fn has_progressed(&self, node_id: &str, within: Duration) -> bool {
        self.0.borrow().progress.get(node_id).is_some_and(|at| at.elapsed() < within)
    }

    pub(crate) fn note_clock(&self, node_id: &str, at_ms: i64) {
        self.0.send_if_modified(|table| {
            table.clocks.insert(node_id.to_owned(), (at_ms, Instant::now()));
            false
        });
    }

    /// Records that every clock that was heard shows this time now.
    pub(crate) fn note_all_clocks(&self, at_ms: i64) {
        self.0.send_if_modified(|table| {
            table.clocks.values_mut().for_each(|clock| *clock = (at_ms, Instant::now()));
            false
        });
    }

    /// What the clocks of the other managers show at `now`, in Unix milliseconds.
    pub(crate) fn clocks_ms(&self, now: Instant) -> Vec<i64> {
        let passed = |at: Instant| i64::try_from(now.saturating_duration_since(at).as_millis()).unwrap_or(i64::MAX);
        self.0.borrow().clocks.values().map(|(at_ms, at)| at_ms.saturating_add(passed(*at))).collect()
    }

    /// Whether it is pointless to wait for another clock: there is no other manager, or it runs an older version.
    pub(crate) fn has_no_other_clock(&self) -> bool {
        let table = self.0.borrow();
        table.is_only_member || table.statuses().any(|(_, status)| status.format < FIRST_WITH_TIME)
    }

    /// Forgets all managers that are not among Raft's `members`.
    pub(crate) fn keep(&self, members: &BTreeSet<&str>) {
        self.0.send_if_modified(|table| {
            table.is_only_member = members.len() == 1;
            table.clocks.retain(|node_id, _| members.contains(node_id.as_str()));
            table.disks_left.retain(|node_id, _| members.contains(node_id.as_str()));
            table.progress.retain(|node_id, _| members.contains(node_id.as_str()));
            let before = table.entries.len();
            table.entries.retain(|node_id, _| members.contains(node_id.as_str()));
            table.entries.len() != before
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(applied: u64, at_ms: i64) -> StatusEntry {
        StatusEntry::Status(Arc::new(v1::ManagerStatus { applied, at_ms, ..Default::default() }))
    }

    #[test]
    fn a_status_is_new_when_more_than_its_time_has_changed() {
        let mut table = StatusTable::default();
        assert!(table.note("a", status(1, 10)));
        assert!(!table.note("a", status(1, 20)));
        assert!(table.note("a", status(2, 30)));
        assert!(table.note("a", StatusEntry::Lost("gone".into())));
        assert!(!table.note("a", StatusEntry::Lost("gone".into())));
        assert!(table.note("a", status(2, 40)));
        assert_eq!(table.revision, 4);
    }

    #[test]
    fn a_full_disk_counts_before_the_next_status_tells_it() {
        let managers = ManagerStatuses::new();
        let reported = |is_disk_full| v1::ManagerStatus { hostname: "opal".into(), is_disk_full, ..Default::default() };
        managers.note("a", StatusEntry::Status(Arc::new(reported(false))));
        assert!(managers.full().is_empty());
        managers.note_disk("a", Some(9));
        assert_eq!(managers.full()["a"], ("opal".to_owned(), 9));
        managers.note_disk("a", None);
        assert!(managers.full().is_empty());
        managers.note("a", StatusEntry::Status(Arc::new(reported(true))));
        assert_eq!(managers.full()["a"].1, KEPT_FOR_SMALL_ENTRIES as u64, "an earlier version tells no number");
    }

    #[test]
    fn a_subscriber_gets_only_newer_statuses() {
        let mut table = StatusTable::default();
        table.note("a", status(1, 0));
        table.note("b", status(1, 0));
        let seen = table.revision;
        table.note("a", status(2, 0));
        let reported: Vec<&str> = table.since(seen).map(|(node, _)| node).collect();
        assert_eq!(reported, ["a"]);
        assert_eq!(table.since(0).count(), 2);
    }
}
