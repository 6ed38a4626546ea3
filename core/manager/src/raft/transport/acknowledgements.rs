//! Remembers on the leader which entries the other managers have acknowledged, to find one that has lost them.
//!
//! openraft assumes that a follower's log never becomes shorter, and would never bring such a follower up to date.

use std::collections::BTreeMap;

use tokio::sync::watch;

use crate::raft::types::{LogId, Vote};

/// Cheap to clone. All clones share one table, by Raft id.
#[derive(Clone, Default)]
pub(crate) struct Acknowledgements(watch::Sender<BTreeMap<u64, Acknowledged>>);

pub(crate) struct Acknowledged {
    /// The vote under which this manager led. Another leader may rightly have removed the entries since.
    vote: Vote,
    last: LogId,
    is_broken: bool,
}

impl Acknowledgements {
    /// Records that a manager has all entries up to `last`.
    pub(crate) fn note(&self, raft_id: u64, vote: Vote, last: Option<LogId>) {
        let Some(last) = last else { return };
        self.0.send_if_modified(|table| {
            // Answers may arrive out of order.
            if table.get(&raft_id).is_some_and(|known| (known.vote, known.last) >= (vote, last)) {
                return false;
            }
            let before = table.insert(raft_id, Acknowledged { vote, last, is_broken: false });
            before.is_some_and(|before| before.is_broken)
        });
    }

    /// Whether a manager has acknowledged that entry of the log of the leader with this vote.
    pub(crate) fn covers(&self, raft_id: u64, vote: Vote, entry: Option<LogId>) -> bool {
        let table = self.0.borrow();
        table.get(&raft_id).zip(entry).is_some_and(|(known, entry)| known.vote == vote && entry <= known.last)
    }

    /// Records that a manager lacks an entry that it has acknowledged.
    pub(crate) fn note_broken(&self, raft_id: u64) {
        self.0.send_if_modified(|table| {
            table.get_mut(&raft_id).is_some_and(|known| !std::mem::replace(&mut known.is_broken, true))
        });
    }

    /// The Raft ids of the managers that have lost entries.
    pub(crate) fn broken(&self) -> Vec<u64> {
        self.0.borrow().iter().filter(|(_, known)| known.is_broken).map(|(raft_id, _)| *raft_id).collect()
    }

    /// Wakes when the result of [`Self::broken`] changes.
    pub(crate) fn changes(&self) -> watch::Receiver<BTreeMap<u64, Acknowledged>> {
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
            assert_eq!(table.covers(raft_id, vote(term), entry), expected, "{raft_id} {term} {entry:?}");
        }
    }
}
