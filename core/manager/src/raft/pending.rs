//! Reports whether this manager's proposals were committed, whichever leader accepted them.
//!
//! A leader can crash after it has replicated a change and before it has answered. The proposer then finds the result
//! in its own log, because every manager applies the same entries. A proposal sent to one leader is either
//! applied here before the first entry of a later leader, or never committed. So the proposer waits for its own bytes,
//! and may propose them again once they are known to be lost. The change is made exactly once, without request numbers.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::raft::types::{LeaderId, Outcome};

/// The result of a proposal.
#[derive(Clone, Debug)]
pub(crate) enum CommitResult {
    /// The proposal was applied here, at this index.
    Applied(u64, Outcome),
    /// The proposal is not in the log and never will be.
    Lost,
    /// A snapshot replaced the entries that may have contained the proposal.
    Unknown,
}

/// This manager's proposals that wait for their result. Cheap to clone; all clones share one table.
#[derive(Clone, Default)]
pub(crate) struct PendingProposals(Arc<Mutex<Table>>);

#[derive(Default)]
struct Table {
    /// The leader that wrote the last entry applied here.
    latest_leader: LeaderId,
    waiting: Vec<PendingProposal>,
}

struct PendingProposal {
    proposal: Arc<[u8]>,
    /// The leader that the proposal is sent to.
    leader: LeaderId,
    sender: oneshot::Sender<CommitResult>,
}

impl PendingProposals {
    /// Registers a proposal that is about to be sent to `leader`, and returns the receiver for its result.
    ///
    /// If this manager has already applied an entry from a later leader, then `leader` has been deposed and cannot
    /// commit the proposal. The result is then `Lost` right away.
    pub(crate) fn register(&self, proposal: &Arc<[u8]>, leader: LeaderId) -> oneshot::Receiver<CommitResult> {
        let (sender, receiver) = oneshot::channel();
        let mut table = self.0.lock();
        if table.latest_leader > leader {
            let _ = sender.send(CommitResult::Lost);
        } else {
            table.waiting.push(PendingProposal { proposal: Arc::clone(proposal), leader, sender });
        }
        receiver
    }

    /// Whether no proposal of this manager waits for its result.
    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().waiting.is_empty()
    }

    /// Called for each applied log entry. If `payload` matches a waiting proposal, tells its proposer the outcome.
    ///
    /// `leader` is the leader that wrote the entry. Proposals that were sent to an earlier leader can no longer be
    /// committed, so they are reported as lost. `payload` is empty for Raft's own entries.
    pub(super) fn report_applied(&self, leader: LeaderId, index: u64, payload: &[u8], outcome: &Outcome) {
        let mut table = self.0.lock();
        table.latest_leader = leader;

        // Two waiting proposals can have identical bytes. Each gets its own entry, and the outcomes may differ, so
        // report this entry to only one of them.
        let mut is_reported = false;
        table.send_results(|pending| {
            if !is_reported && *pending.proposal == *payload && !pending.sender.is_closed() {
                is_reported = true;
                Some(CommitResult::Applied(index, outcome.clone()))
            } else if pending.leader < leader {
                Some(CommitResult::Lost)
            } else {
                None
            }
        });
    }

    /// Called when this manager installs a snapshot, whose last entry was written by `leader`. A snapshot does not show
    /// which proposals went into it, so every waiting proposal gets the result `Unknown`.
    pub(crate) fn report_snapshot(&self, leader: LeaderId) {
        let mut table = self.0.lock();
        table.latest_leader = leader;
        table.send_results(|_| Some(CommitResult::Unknown));
    }
}

impl Table {
    /// Calls `result_for` on each waiting proposal, and sends the result to its proposer. If it returns `None`, the
    /// proposal keeps waiting, unless its proposer has given up.
    fn send_results(&mut self, mut result_for: impl FnMut(&PendingProposal) -> Option<CommitResult>) {
        if self.waiting.is_empty() {
            return;
        }
        for pending in std::mem::take(&mut self.waiting) {
            if let Some(result) = result_for(&pending) {
                // The proposer may have stopped waiting, which is not an error.
                let _ = pending.sender.send(result);
            } else if !pending.sender.is_closed() {
                self.waiting.push(pending);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proposal(text: &str) -> Arc<[u8]> {
        text.as_bytes().into()
    }

    fn leader(term: u64) -> LeaderId {
        LeaderId::new(term, 1)
    }

    fn apply(pending: &PendingProposals, term: u64, index: u64, payload: &str) {
        pending.report_applied(leader(term), index, payload.as_bytes(), &Outcome::default());
    }

    #[test]
    fn a_proposal_is_applied_even_if_a_later_leader_commits_it() {
        let pending = PendingProposals::default();
        let mut result = pending.register(&proposal("a"), leader(3));
        apply(&pending, 3, 10, "b");
        assert!(result.try_recv().is_err(), "the entry belongs to another proposal");
        // The leader of term 3 crashed. The next leader commits the entries that were replicated.
        apply(&pending, 3, 11, "a");
        apply(&pending, 4, 12, "");
        assert!(matches!(result.try_recv(), Ok(CommitResult::Applied(11, _))));
    }

    #[test]
    fn each_of_two_equal_proposals_gets_the_result_of_its_own_entry() {
        let pending = PendingProposals::default();
        drop(pending.register(&proposal("a"), leader(3)));
        let mut results = [(); 2].map(|()| pending.register(&proposal("a"), leader(3)));
        apply(&pending, 3, 10, "a");
        apply(&pending, 3, 11, "a");
        let indexes = results.each_mut().map(|result| match result.try_recv() {
            Ok(CommitResult::Applied(index, _)) => index,
            other => panic!("{other:?}"),
        });
        assert_eq!(indexes, [10, 11]);
    }

    #[test]
    fn a_proposal_is_lost_with_the_first_entry_of_a_later_term() {
        let pending = PendingProposals::default();
        let mut old = pending.register(&proposal("a"), leader(3));
        let mut new = pending.register(&proposal("b"), leader(4));
        apply(&pending, 4, 12, "");
        assert!(matches!(old.try_recv(), Ok(CommitResult::Lost)));
        assert!(new.try_recv().is_err(), "its leader may still accept it");
        let mut outdated = pending.register(&proposal("c"), leader(3));
        assert!(matches!(outdated.try_recv(), Ok(CommitResult::Lost)), "that term ended before the proposal was sent");
    }

    #[test]
    fn a_proposal_is_lost_with_the_first_entry_of_a_later_leader_in_the_same_term() {
        let pending = PendingProposals::default();
        let later = LeaderId::new(5, 2);
        let mut old = pending.register(&proposal("a"), leader(5));
        let mut new = pending.register(&proposal("b"), later);
        pending.report_applied(later, 12, &[], &Outcome::default());
        assert!(matches!(old.try_recv(), Ok(CommitResult::Lost)));
        assert!(new.try_recv().is_err(), "its leader may still accept it");
    }

    #[test]
    fn a_proposal_covered_by_a_snapshot_has_an_unknown_result() {
        let pending = PendingProposals::default();
        let mut result = pending.register(&proposal("a"), leader(3));
        pending.report_snapshot(leader(3));
        assert!(matches!(result.try_recv(), Ok(CommitResult::Unknown)));
    }
}
