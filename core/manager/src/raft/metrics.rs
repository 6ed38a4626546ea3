//! Converts openraft's metrics into plain values, and wakes readers when they change.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::metrics::{RaftDataMetrics, RaftServerMetrics};
use openraft::{RaftMetrics, ServerState};
use tokio::sync::watch;
use wardroom_api::v1;

use crate::config::Timing;
use crate::net::Peer;
use crate::raft::stop_reason::StopReason;
use crate::raft::storage::log_store::{LogIndexes, LogStore};
use crate::raft::types::{LeaderId, LogId, StoredMembership, Vote, index_or_zero};

/// The current leader, as this manager knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    pub term: u64,
    /// `None` while no leader is known.
    pub leader: Option<Peer>,
    /// Whether this manager leads, a quorum has confirmed that recently, and everything committed before its term is
    /// applied here. Only then may it make decisions from the state.
    pub leads_here: bool,
    /// The leader's term and Raft id, if `leader` is known.
    pub(crate) leader_id: LeaderId,
}

impl Leadership {
    /// Whether the election has a result that can be acted on. Either another manager leads, or this manager leads and
    /// is ready to make decisions.
    pub(crate) fn has_usable_leader(&self, own_node_id: &str) -> bool {
        self.leads_here || self.leader.as_ref().is_some_and(|leader| leader.node_id != own_node_id)
    }
}

/// Raft's status at one moment.
#[derive(Clone, PartialEq)]
pub(crate) struct RaftStatus {
    /// `leader`, `follower`, `candidate`, `learner` or `stopped`.
    pub(crate) role: &'static str,
    /// Whether Raft is running and has the role of leader, even if no quorum has confirmed that recently.
    is_leader: bool,
    pub(crate) term: u64,
    /// The Raft id of the manager for which this manager voted in `term`.
    pub(crate) voted_for: u64,
    leader_raft_id: Option<u64>,
    own_raft_id: u64,
    last_applied: Option<LogId>,
    /// The last index that the newest snapshot covers, or 0 if there is no snapshot.
    pub(crate) snapshot_index: u64,
    pub(crate) log_indexes: LogIndexes,
    pub(crate) is_disk_full: bool,
    /// On the leader: milliseconds since a quorum last answered.
    pub(crate) quorum_acked_ms_ago: Option<u64>,
    membership: Arc<StoredMembership>,
    /// On the leader: the last index that each member has acknowledged, by Raft id.
    matched: BTreeMap<u64, u64>,
}

impl RaftStatus {
    /// Builds the status from openraft's `data` and `server` metrics.
    ///
    /// openraft's combined metrics are not used. It updates them only after `data` and `server` have woken [`Changes`],
    /// so a task that was just woken could still see old values there.
    ///
    /// `is_leader_lost` means that the leader's heartbeats have stopped, and that this manager is asking the others
    /// whether they would elect it.
    pub(super) fn new(
        is_running: bool,
        data: &RaftDataMetrics<u64>,
        server: &RaftServerMetrics<u64, Peer>,
        log: &LogStore,
        is_leader_lost: bool,
    ) -> Self {
        let state = if is_running { server.state } else { ServerState::Shutdown };
        let (role, leader_raft_id) = match state {
            ServerState::Shutdown => ("stopped", None),
            ServerState::Leader => ("leader", server.current_leader),
            ServerState::Follower if is_leader_lost => ("candidate", None),
            ServerState::Follower => ("follower", server.current_leader),
            ServerState::Candidate => ("candidate", None),
            ServerState::Learner => ("learner", server.current_leader),
        };
        let matched = match &data.replication {
            Some(replication) => replication.iter().map(|(id, entry)| (*id, index_or_zero(*entry))).collect(),
            None => BTreeMap::new(),
        };

        Self {
            role,
            is_leader: state.is_leader(),
            term: server.vote.leader_id.term,
            voted_for: server.vote.leader_id.node_id,
            leader_raft_id,
            own_raft_id: server.id,
            last_applied: data.last_applied,
            snapshot_index: index_or_zero(data.snapshot),
            log_indexes: log.indexes(),
            is_disk_full: log.is_full(),
            quorum_acked_ms_ago: data.millis_since_quorum_ack,
            membership: Arc::clone(&server.membership_config),
            matched,
        }
    }

    /// Whether two statuses are equal apart from `quorum_acked_ms_ago`, which changes with every heartbeat.
    pub(crate) fn equals_except_times(&self, other: &Self) -> bool {
        self.without_times() == other.without_times()
    }

    fn without_times(&self) -> Self {
        Self { quorum_acked_ms_ago: None, ..self.clone() }
    }

    /// Returns the current leader. A candidate that this manager voted for does not count.
    pub(crate) fn leader_peer(&self) -> Option<Peer> {
        let raft_id = self.leader_raft_id?;
        self.membership.membership().get_node(&raft_id).cloned()
    }

    /// Returns how much longer this leader counts as confirmed by a quorum. A quorum's answer is valid for two election
    /// timeouts. Returns `None` if no quorum has answered in that time.
    pub(crate) fn confirmation_time_left(&self, timing: Timing) -> Option<Duration> {
        let age_ms = self.quorum_acked_ms_ago?;
        let lifetime_ms = 2 * timing.election_max_ms;
        (age_ms < lifetime_ms).then(|| Duration::from_millis(lifetime_ms - age_ms))
    }

    /// Whether this manager is the only voter, so that it can lead without an answer from any other manager.
    pub(crate) fn is_only_voter(&self) -> bool {
        self.membership.membership().voter_ids().eq([self.own_raft_id])
    }

    /// Returns who leads the cluster, and whether this manager may act as the leader.
    ///
    /// `is_confirmed` says whether a quorum has answered this manager recently. Raft's role alone is not enough,
    /// because openraft restores the role of leader after a restart, and keeps it even if nobody answers.
    pub(crate) fn leadership(&self, is_confirmed: bool) -> Leadership {
        let leader_id = LeaderId::new(self.term, self.voted_for);
        // Once a leader has applied an entry of its own, it has also applied those of all earlier leaders.
        let has_applied_own_entry = self.last_applied.is_some_and(|entry| entry.leader_id == leader_id);
        Leadership {
            term: self.term,
            leader: self.leader_peer(),
            leads_here: self.is_leader && has_applied_own_entry && is_confirmed,
            leader_id,
        }
    }

    pub(crate) fn members(&self) -> Vec<Peer> {
        self.membership.nodes().map(|(_, peer)| peer.clone()).collect()
    }

    /// Returns the node id of a member, or an empty string if no member has that Raft id.
    pub(crate) fn node_id_of(&self, raft_id: u64) -> String {
        self.membership.membership().get_node(&raft_id).map_or_default(|peer| peer.node_id.clone())
    }

    /// On the leader: returns the other managers, each with the last index that it has acknowledged.
    pub(crate) fn followers(&self) -> Vec<v1::Follower> {
        self.matched
            .iter()
            .filter(|(raft_id, _)| **raft_id != self.own_raft_id)
            .map(|(&raft_id, &matched)| v1::Follower { raft_id, node_id: self.node_id_of(raft_id), matched })
            .collect()
    }
}

/// A subscription to the changes of [`RaftStatus`].
pub(crate) struct Changes {
    /// openraft's combined metrics, which are read only to learn why Raft has stopped.
    pub(super) combined: watch::Receiver<RaftMetrics<u64, Peer>>,
    /// The progress of the log and of its replication.
    pub(super) data: watch::Receiver<RaftDataMetrics<u64>>,
    /// The role, the vote and the membership.
    pub(super) server: watch::Receiver<RaftServerMetrics<u64, Peer>>,
    pub(super) lost_leader: watch::Receiver<Option<Vote>>,
    pub(super) is_disk_full: watch::Receiver<bool>,
}

impl Changes {
    /// Waits for the next change. The error is the reason why Raft has stopped.
    pub(crate) async fn next(&mut self) -> Result<(), StopReason> {
        self.next_filtered(true).await
    }

    /// Like [`Self::next`], but wakes for changes to log and replication positions only if `with_data` is set. Every
    /// entry and every heartbeat changes those, so they would wake the caller very often.
    pub(crate) async fn next_filtered(&mut self, with_data: bool) -> Result<(), StopReason> {
        let changed = tokio::select! {
            biased;
            changed = self.server.changed() => changed,
            changed = self.data.changed(), if with_data => changed,
            changed = self.lost_leader.changed() => changed,
            changed = self.is_disk_full.changed() => changed,
        };
        // If Raft has stopped with an error, report that error in preference to the closed channel.
        let running_state = self.combined.borrow().running_state.clone();
        running_state?;
        changed.map_err(|_closed| StopReason::Ended)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn an_entry_wakes_only_those_who_ask_for_data() {
        let data = watch::Sender::<RaftDataMetrics<u64>>::default();
        let server = watch::Sender::default();
        let whole = watch::Sender::new(RaftMetrics::new_initial(1));
        let lost = watch::Sender::new(None);
        let full = watch::Sender::new(false);
        let mut changes = Changes {
            combined: whole.subscribe(),
            data: data.subscribe(),
            server: server.subscribe(),
            lost_leader: lost.subscribe(),
            is_disk_full: full.subscribe(),
        };
        data.send_modify(|data| data.last_log = Some(crate::raft::storage::encode::position(1, 1, 1)));
        assert!(changes.next_filtered(false).now_or_never().is_none());
        assert!(matches!(changes.next_filtered(true).now_or_never(), Some(Ok(()))));
        full.send_replace(true);
        assert!(matches!(changes.next_filtered(false).now_or_never(), Some(Ok(()))));
    }
}
