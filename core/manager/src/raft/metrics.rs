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
use crate::raft::storage::log_store::{LogStore, Pointers};
use crate::raft::types::{LeaderId, LogId, StoredMembership, Vote};

/// The current leader, as this manager knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    pub term: u64,
    /// `None` while no leader is known.
    pub leader: Option<Peer>,
    /// Whether this manager leads, a quorum has confirmed that recently, and everything committed before its term is
    /// applied here. Only then may it make decisions from the state.
    pub mine: bool,
    /// The leader's term and Raft id, if `leader` is known.
    pub(crate) leader_id: LeaderId,
}

impl Leadership {
    /// Whether there is a leader: this manager with a quorum, or another one.
    pub(crate) fn is_decided(&self, own_node_id: &str) -> bool {
        self.mine || self.leader.as_ref().is_some_and(|leader| leader.node_id != own_node_id)
    }
}

/// Raft's status at one moment.
#[derive(Clone, PartialEq)]
pub(crate) struct RaftStatus {
    /// `leader`, `follower`, `candidate`, `learner` or `stopped`.
    pub(crate) role: &'static str,
    pub(crate) term: u64,
    pub(crate) voted_for: u64,
    leader: Option<u64>,
    me: u64,
    /// The last applied entry.
    applied: Option<LogId>,
    pub(crate) snapshot: u64,
    pub(crate) pointers: Pointers,
    pub(crate) is_disk_full: bool,
    /// On the leader: milliseconds since a quorum last answered.
    pub(crate) quorum_acked_ms_ago: Option<u64>,
    membership: Arc<StoredMembership>,
    matched: BTreeMap<u64, u64>,
}

impl RaftStatus {
    /// Uses the two streams that [`Changes`] wakes on. openraft sends the whole metrics after them, so a reader that
    /// wakes in between would keep outdated values until the next change. Only whether Raft runs comes from the whole
    /// metrics. `is_lost`: the leader is not heard any more, and this manager looks for votes.
    pub(super) fn new(
        running: bool,
        data: &RaftDataMetrics<u64>,
        server: &RaftServerMetrics<u64, Peer>,
        log: &LogStore,
        is_lost: bool,
    ) -> Self {
        let role = match server.state {
            _ if !running => "stopped",
            ServerState::Shutdown => "stopped",
            ServerState::Leader => "leader",
            ServerState::Follower if is_lost => "candidate",
            ServerState::Follower => "follower",
            ServerState::Candidate => "candidate",
            ServerState::Learner => "learner",
        };
        let matched = data.replication.iter().flatten();
        Self {
            role,
            term: server.vote.leader_id.term,
            voted_for: server.vote.leader_id.node_id,
            leader: server.current_leader.filter(|_| role != "stopped" && role != "candidate"),
            me: server.id,
            applied: data.last_applied,
            snapshot: data.snapshot.map_or(0, |id| id.index),
            pointers: log.pointers(),
            is_disk_full: log.is_full(),
            quorum_acked_ms_ago: data.millis_since_quorum_ack,
            membership: Arc::clone(&server.membership_config),
            matched: matched.map(|(id, at)| (*id, at.map_or(0, |at| at.index))).collect(),
        }
    }

    /// Compares everything but the time since the quorum's last answer, which changes with every heartbeat.
    pub(crate) fn equals_except_times(&self, other: &Self) -> bool {
        let still = |view: &Self| Self { quorum_acked_ms_ago: None, ..view.clone() };
        still(self) == still(other)
    }

    /// The current leader. A candidate that this manager voted for does not count.
    pub(crate) fn leader_peer(&self) -> Option<Peer> {
        self.membership.membership().get_node(&self.leader?).cloned()
    }

    /// How much longer this leader may rely on its quorum's last answer: until two election timeouts after it. `None`
    /// if there was no recent answer.
    pub(crate) fn confirmation_left(&self, timing: Timing) -> Option<Duration> {
        let left = (2 * timing.election_max_ms).checked_sub(self.quorum_acked_ms_ago?);
        left.filter(|left| *left > 0).map(Duration::from_millis)
    }

    /// Whether this manager is the only voter. Then it leads without an answer from others.
    pub(crate) fn is_only_voter(&self) -> bool {
        self.membership.membership().voter_ids().eq([self.me])
    }

    /// `confirmed`: a quorum has answered this manager recently. It is needed because openraft restores the role of
    /// leader after a restart, and keeps it without any answer.
    pub(crate) fn leadership(&self, confirmed: bool) -> Leadership {
        let leader_id = LeaderId::new(self.term, self.voted_for);
        let mine = self.role == "leader" && self.applied.is_some_and(|entry| entry.leader_id == leader_id) && confirmed;
        Leadership { term: self.term, leader: self.leader_peer(), mine, leader_id }
    }

    pub(crate) fn members(&self) -> Vec<Peer> {
        self.membership.nodes().map(|(_, peer)| peer.clone()).collect()
    }

    /// The node id of a member; empty if the membership does not have it.
    pub(crate) fn node_id_of(&self, raft_id: u64) -> String {
        self.membership.membership().get_node(&raft_id).map(|peer| peer.node_id.clone()).unwrap_or_default()
    }

    /// On the leader: the last entry that each other manager has acknowledged.
    pub(crate) fn followers(&self) -> Vec<v1::Follower> {
        let others = self.matched.iter().filter(|(raft_id, _)| **raft_id != self.me);
        others
            .map(|(&raft_id, &matched)| v1::Follower { raft_id, node_id: self.node_id_of(raft_id), matched })
            .collect()
    }
}

/// Wakes when Raft's data or its role changes.
pub(crate) struct Changes {
    pub(super) whole: watch::Receiver<RaftMetrics<u64, Peer>>,
    pub(super) data: watch::Receiver<RaftDataMetrics<u64>>,
    pub(super) server: watch::Receiver<RaftServerMetrics<u64, Peer>>,
    pub(super) lost: watch::Receiver<Option<Vote>>,
    pub(super) full: watch::Receiver<bool>,
}

impl Changes {
    /// Waits for the next change. The error is the reason why Raft has stopped.
    pub(crate) async fn next(&mut self) -> Result<(), StopReason> {
        self.next_of(true).await
    }

    /// Like [`Self::next`]. Each entry causes several changes of the data, and each heartbeat one, so ask for them only
    /// if they matter.
    pub(crate) async fn next_of(&mut self, with_data: bool) -> Result<(), StopReason> {
        let changed = tokio::select! {
            biased;
            changed = self.server.changed() => changed,
            changed = self.data.changed(), if with_data => changed,
            changed = self.lost.changed() => changed,
            changed = self.full.changed() => changed,
        };
        let running = self.whole.borrow().running_state.clone();
        match (running, changed) {
            (Ok(()), Ok(())) => Ok(()),
            (Err(reason), _) => Err(reason.into()),
            (Ok(()), Err(_)) => Err(StopReason::Ended),
        }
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
            whole: whole.subscribe(),
            data: data.subscribe(),
            server: server.subscribe(),
            lost: lost.subscribe(),
            full: full.subscribe(),
        };
        data.send_modify(|data| data.last_log = Some(crate::raft::storage::encode::position(1, 1, 1)));
        assert!(changes.next_of(false).now_or_never().is_none());
        assert!(matches!(changes.next_of(true).now_or_never(), Some(Ok(()))));
        full.send_replace(true);
        assert!(matches!(changes.next_of(false).now_or_never(), Some(Ok(()))));
    }
}
