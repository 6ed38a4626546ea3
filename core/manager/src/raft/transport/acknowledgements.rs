//! Remembers on the leader which entries the other managers have acknowledged, to find one that has lost them.
//!
//! openraft assumes that a follower's log never becomes shorter, and would never bring such a follower up to date.

use std::collections::BTreeMap;

use tokio::sync::watch;

use crate::raft::types::{LogId, Vote};

/// The last entry that each other manager has acknowledged, by Raft id. Cheap to clone; all clones share one table.
#[derive(Clone, Default)]
pub(crate) struct Acknowledgements(watch::Sender<BTreeMap<u64, Acknowledgement>>);

pub(crate) struct Acknowledgement {
    /// Identifies the term in which this manager, as leader, received the acknowledgement. It counts only for that
    /// term, because a later leader may legitimately have removed the entries from the follower.
    vote: Vote,
    last_entry: LogId,
    has_lost_entries: bool,
}

impl Acknowledgements {
    /// Records that a manager has all entries up to `last_entry`.
    pub(crate) fn note(&self, raft_id: u64, vote: Vote, last_entry: Option<LogId>) {
        let Some(last_entry) = last_entry else { return };
        self.0.send_if_modified(|table| {
            // Answers may arrive out of order, so ignore one that is not newer than the recorded one.
            if let Some(recorded) = table.get(&raft_id)
                && (recorded.vote, recorded.last_entry) >= (vote, last_entry)
            {
                return false;
            }
            let previous = table.insert(raft_id, Acknowledgement { vote, last_entry, has_lost_entries: false });
            // Subscribers care only about which followers have lost entries. So notify them only if this follower was
            // marked as having lost entries, and no longer is.
            previous.is_some_and(|previous| previous.has_lost_entries)
        });
    }

    /// Whether the manager `raft_id` has acknowledged `entry` during the leadership that `vote` identifies.
    pub(crate) fn has_acknowledged(&self, raft_id: u64, vote: Vote, entry: Option<LogId>) -> bool {
        let table = self.0.borrow();
        let (Some(recorded), Some(entry)) = (table.get(&raft_id), entry) else {
            return false;
        };
        recorded.vote == vote && entry <= recorded.last_entry
    }

    /// Records that the follower `raft_id` has lost a log entry after acknowledging it to this leader.
    pub(crate) fn note_lost_entries(&self, raft_id: u64) {
        self.0.send_if_modified(|table| {
            let Some(recorded) = table.get_mut(&raft_id) else {
                return false;
            };
            let has_changed = !recorded.has_lost_entries;
            recorded.has_lost_entries = true;
            has_changed
        });
    }

    /// Returns the Raft ids of the managers that have lost entries.
    pub(crate) fn managers_with_lost_entries(&self) -> Vec<u64> {
        self.0.borrow().iter().filter(|(_, recorded)| recorded.has_lost_entries).map(|(raft_id, _)| *raft_id).collect()
    }

    /// Returns a receiver that wakes when the set of managers with lost entries changes.
    pub(crate) fn changes(&self) -> watch::Receiver<BTreeMap<u64, Acknowledgement>> {
        self.0.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::storage::encode::position;

    #[test]
    fn only_what_the_same_leader_was_told_counts() {
        let vote = |term| Vote::new_committed(term, 1);
        let entry = |index| Some(position(3, 1, index));
        let table = Acknowledgements::default();
        table.note(2, vote(3), entry(9));
        table.note(2, vote(3), entry(7));
        let cases = [
            (2, 3, entry(9), true),
            (2, 3, entry(1), true),
            (2, 3, entry(10), false),
            (2, 3, None, false),
            (2, 5, entry(9), false),
            (4, 3, entry(9), false),
        ];
        for (raft_id, term, entry, expected) in cases {
            assert_eq!(table.has_acknowledged(raft_id, vote(term), entry), expected, "{raft_id} {term} {entry:?}");
        }
    }
}
