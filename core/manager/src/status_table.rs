//! Stores the latest status of every manager, and notifies subscribers when one changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use wardroom_api::v1;
use wardroom_state::Feature;

use crate::entry_limits::RESERVED_FOR_SMALL_ENTRIES;

/// A manager's latest status, or the reason why there is none.
#[derive(Clone, Debug)]
pub enum StatusEntry {
    Status(Arc<v1::ManagerStatus>),
    Unreachable(String),
}

/// What this manager knows about all managers. The maps are keyed by node id.
#[derive(Clone, Debug, Default)]
pub struct StatusTable {
    /// Increases whenever an entry is added or changed.
    pub revision: u64,
    /// The latest status of every manager, each with the revision at which it arrived.
    pub entries: BTreeMap<String, (u64, StatusEntry)>,
    /// The last clock reading of each other manager that is reachable.
    pub(crate) clocks: BTreeMap<String, ClockReading>,
    /// Whether this manager is the only member of Raft.
    pub(crate) is_only_member: bool,
    /// On the leader: the free bytes that each follower with a nearly full disk has last reported.
    pub(crate) free_disk_bytes: BTreeMap<String, u64>,
    /// On the leader: when each follower last accepted log entries, or confirmed that it had all of them.
    pub(crate) last_progress: BTreeMap<String, Instant>,
}

/// The time that another manager's clock showed, and when this manager received it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClockReading {
    unix_ms: i64,
    received_at: Instant,
}

impl ClockReading {
    fn received_now(unix_ms: i64) -> Self {
        Self { unix_ms, received_at: Instant::now() }
    }

    /// Estimates what the clock shows at `now`, in Unix milliseconds.
    fn extrapolate_ms(&self, now: Instant) -> i64 {
        let elapsed = now.saturating_duration_since(self.received_at);
        self.unix_ms.saturating_add(i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX))
    }
}

impl StatusTable {
    /// Returns the entries that have changed after `revision`, each with its node id. Pass 0 to get all entries.
    pub fn since(&self, revision: u64) -> impl Iterator<Item = (&str, &StatusEntry)> {
        self.entries
            .iter()
            .filter(move |(_, (entry_revision, _))| *entry_revision > revision)
            .map(|(node_id, (_, entry))| (node_id.as_str(), entry))
    }

    /// Returns every entry with its node id.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&str, &StatusEntry)> {
        self.since(0)
    }

    /// Returns the status of each reachable manager, with its node id.
    pub(crate) fn statuses(&self) -> impl Iterator<Item = (&str, &v1::ManagerStatus)> {
        self.all().filter_map(|(node_id, entry)| match entry {
            StatusEntry::Status(status) => Some((node_id, &**status)),
            StatusEntry::Unreachable(_) => None,
        })
    }

    /// Stores the entry, unless it differs from the stored one only in timestamps. Returns whether it was stored.
    fn update(&mut self, node_id: &str, entry: StatusEntry) -> bool {
        let is_unchanged = match (self.entries.get(node_id), &entry) {
            (Some((_, StatusEntry::Status(old))), StatusEntry::Status(new)) => {
                without_timestamps(old) == without_timestamps(new)
            }
            (Some((_, StatusEntry::Unreachable(old))), StatusEntry::Unreachable(new)) => old == new,
            _ => false,
        };
        if is_unchanged {
            return false;
        }
        self.revision += 1;
        self.entries.insert(node_id.to_owned(), (self.revision, entry));
        true
    }
}

/// Returns a copy of the status without the timestamps that change every time.
fn without_timestamps(status: &v1::ManagerStatus) -> v1::ManagerStatus {
    v1::ManagerStatus { at_ms: 0, quorum_acked_ms: 0, ..status.clone() }
}

/// The statuses of all managers. Cheap to clone. All clones share one table.
#[derive(Clone)]
pub struct ManagerStatuses(Arc<watch::Sender<StatusTable>>);

impl ManagerStatuses {
    pub(crate) fn new() -> Self {
        Self(Arc::new(watch::Sender::new(StatusTable::default())))
    }

    /// Returns a receiver that has the current table, and is notified whenever a status changes.
    pub fn subscribe(&self) -> watch::Receiver<StatusTable> {
        self.0.subscribe()
    }

    /// Stores a manager's status. If the manager has become unreachable, its clock reading is discarded.
    pub(crate) fn record_status(&self, node_id: &str, entry: StatusEntry) {
        self.0.send_if_modified(|table| {
            if let StatusEntry::Unreachable(_) = entry {
                table.clocks.remove(node_id);
            }
            table.update(node_id, entry)
        });
    }

    /// Returns the hostname and the free bytes of each manager whose disk is nearly full, by node id.
    pub(crate) fn with_full_disk(&self) -> BTreeMap<String, (String, u64)> {
        let table = self.0.borrow();
        let mut managers = BTreeMap::new();
        for (node_id, status) in table.statuses() {
            let free_bytes = match table.free_disk_bytes.get(node_id) {
                Some(free_bytes) => *free_bytes,
                // The status says that the disk is full, but not how many bytes are free. Assume that only the reserve
                // for small log entries is left.
                None if status.is_disk_full => RESERVED_FOR_SMALL_ENTRIES as u64,
                None => continue,
            };
            managers.insert(node_id.to_owned(), (status.hostname.clone(), free_bytes));
        }
        managers
    }

    /// Records how many bytes are free on a manager's nearly full disk. Pass `None` if the disk has enough space.
    pub(crate) fn record_free_disk_bytes(&self, node_id: &str, free_bytes: Option<u64>) {
        self.modify_without_notifying(|table| {
            if let Some(free_bytes) = free_bytes {
                table.free_disk_bytes.insert(node_id.to_owned(), free_bytes);
            } else {
                table.free_disk_bytes.remove(node_id);
            }
        });
    }

    /// Records that a manager has just accepted log entries, or has all of them.
    pub(crate) fn record_progress(&self, node_id: &str) {
        self.modify_without_notifying(|table| {
            table.last_progress.insert(node_id.to_owned(), Instant::now());
        });
    }

    /// Returns whether a manager has accepted log entries, or had all of them, within the last `period`.
    pub(crate) fn has_progressed(&self, node_id: &str, period: Duration) -> bool {
        self.0.borrow().last_progress.get(node_id).is_some_and(|progress_at| progress_at.elapsed() < period)
    }

    /// Records the time that another manager's clock shows now.
    pub(crate) fn record_clock(&self, node_id: &str, unix_ms: i64) {
        self.modify_without_notifying(|table| {
            table.clocks.insert(node_id.to_owned(), ClockReading::received_now(unix_ms));
        });
    }

    /// Pretends that every other manager's clock has just shown `unix_ms`. This is for demos, whose shared clock can be
    /// fast-forwarded.
    pub(crate) fn set_all_clocks(&self, unix_ms: i64) {
        self.modify_without_notifying(|table| {
            for reading in table.clocks.values_mut() {
                *reading = ClockReading::received_now(unix_ms);
            }
        });
    }

    /// Estimates what the clocks of the other reachable managers show at `now`, in Unix milliseconds.
    pub(crate) fn clocks_ms(&self, now: Instant) -> Vec<i64> {
        self.0.borrow().clocks.values().map(|reading| reading.extrapolate_ms(now)).collect()
    }

    /// Returns whether it is pointless to wait for another manager's clock, because there is no other manager, or
    /// because one of them runs a release that does not send its clock.
    pub(crate) fn has_no_other_clock(&self) -> bool {
        let table = self.0.borrow();
        table.is_only_member || table.statuses().any(|(_, status)| !Feature::CLOCK_IN_STATUS.is_in(status.format))
    }

    /// Forgets all managers that are not among Raft's `members`.
    pub(crate) fn retain_members(&self, members: &BTreeSet<&str>) {
        self.0.send_if_modified(|table| {
            table.is_only_member = members.len() == 1;
            table.clocks.retain(|node_id, _| members.contains(node_id.as_str()));
            table.free_disk_bytes.retain(|node_id, _| members.contains(node_id.as_str()));
            table.last_progress.retain(|node_id, _| members.contains(node_id.as_str()));
            let count_before = table.entries.len();
            table.entries.retain(|node_id, _| members.contains(node_id.as_str()));
            table.entries.len() != count_before
        });
    }

    /// Changes the table without waking its subscribers, which are interested only in statuses.
    fn modify_without_notifying(&self, modify: impl FnOnce(&mut StatusTable)) {
        self.0.send_if_modified(|table| {
            modify(table);
            false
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
        assert!(table.update("a", status(1, 10)));
        assert!(!table.update("a", status(1, 20)));
        assert!(table.update("a", status(2, 30)));
        assert!(table.update("a", StatusEntry::Unreachable("gone".into())));
        assert!(!table.update("a", StatusEntry::Unreachable("gone".into())));
        assert!(table.update("a", status(2, 40)));
        assert_eq!(table.revision, 4);
    }

    #[test]
    fn a_full_disk_counts_before_the_next_status_tells_it() {
        let managers = ManagerStatuses::new();
        let reported = |is_disk_full| v1::ManagerStatus { hostname: "opal".into(), is_disk_full, ..Default::default() };
        managers.record_status("a", StatusEntry::Status(Arc::new(reported(false))));
        assert!(managers.with_full_disk().is_empty());
        managers.record_free_disk_bytes("a", Some(9));
        assert_eq!(managers.with_full_disk()["a"], ("opal".to_owned(), 9));
        managers.record_free_disk_bytes("a", None);
        assert!(managers.with_full_disk().is_empty());
        managers.record_status("a", StatusEntry::Status(Arc::new(reported(true))));
        assert_eq!(
            managers.with_full_disk()["a"].1,
            RESERVED_FOR_SMALL_ENTRIES as u64,
            "an earlier version tells no number"
        );
    }

    #[test]
    fn a_subscriber_gets_only_newer_statuses() {
        let mut table = StatusTable::default();
        table.update("a", status(1, 0));
        table.update("b", status(1, 0));
        let seen = table.revision;
        table.update("a", status(2, 0));
        let reported: Vec<&str> = table.since(seen).map(|(node, _)| node).collect();
        assert_eq!(reported, ["a"]);
        assert_eq!(table.since(0).count(), 2);
    }
}
