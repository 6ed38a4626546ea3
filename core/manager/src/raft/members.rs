//! Reads Raft's membership as plain values, and makes single changes to it. [`crate::membership`] decides which change
//! comes next.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use openraft::error::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::metrics::RaftDataMetrics;

use crate::net::Peer;
use crate::raft::Consensus;
use crate::raft::propose_error::ProposeError;
use crate::raft::stop_reason::StopReason;
use crate::raft::types::{MemberChange, Membership};

/// Raft's membership at one moment, as known to this manager.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Members {
    /// The voting members, by Raft id. While the voters are being changed, these are the new ones.
    pub(crate) voters: BTreeMap<u64, Peer>,
    /// Members without a vote.
    pub(crate) learners: BTreeMap<u64, Peer>,
    /// Whether Raft is in joint consensus: a change of the voters is unfinished, and decisions need a majority of both
    /// the old and the new voters.
    pub(crate) is_joint: bool,
    /// Only on the leader: the last log index that each member has acknowledged, by Raft id. A member that has
    /// acknowledged nothing is left out. Listing it with index 0 would make it look almost up to date in a new cluster,
    /// whose log is short.
    pub(crate) matched: BTreeMap<u64, u64>,
    /// The index of the last entry in this manager's log.
    pub(crate) last_index: u64,
}

impl Members {
    /// Returns the number of voters that form a majority.
    pub(crate) fn quorum_size(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// On the leader: returns how many entries a member is behind, or `None` if it has not acknowledged any yet.
    pub(crate) fn lag(&self, raft_id: u64) -> Option<u64> {
        let matched = self.matched.get(&raft_id)?;
        Some(self.last_index.saturating_sub(*matched))
    }
}

/// Why a cluster could not be created.
#[derive(Debug, thiserror::Error)]
pub enum InitializeError {
    #[error("this manager already belongs to a cluster; start it without initializing, or give it an empty directory")]
    NotPristine,
    #[error("raft id {0} is not among the initial members; list this manager too")]
    NotAMember(u64),
    #[error("no quorum of the initial members responded; start the others, then try again")]
    NoQuorum,
    #[error(transparent)]
    Bootstrap(#[from] ProposeError),
    #[error("this manager has stopped ({0}); see its log for the reason")]
    Stopped(StopReason),
}

/// Why Raft did not change its membership.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ChangeMembersError {
    #[error("this manager no longer leads")]
    NotLeader,
    #[error("the previous membership change is not committed yet")]
    InProgress,
    #[error(transparent)]
    Invalid(Box<ChangeMembershipError<u64>>),
    #[error(transparent)]
    Stopped(StopReason),
}

impl Consensus {
    /// Initializes a cluster of `members`, all of them voters. Call it on exactly one manager, whose disk must be
    /// empty.
    pub(crate) async fn initialize(&self, members: BTreeMap<u64, Peer>) -> Result<(), InitializeError> {
        use openraft::error::InitializeError as RaftRefusal;
        self.raft.initialize(members).await.map_err(|error| match error {
            RaftError::APIError(RaftRefusal::NotAllowed(_)) => InitializeError::NotPristine,
            RaftError::APIError(RaftRefusal::NotInMembers(refusal)) => InitializeError::NotAMember(refusal.node_id),
            RaftError::Fatal(fatal) => InitializeError::Stopped(fatal.into()),
        })
    }

    /// Returns Raft's current membership, and how far each member has replicated the log.
    pub(crate) fn members(&self) -> Members {
        let data_metrics = self.raft.data_metrics();
        let server_metrics = self.raft.server_metrics();
        let stored_membership = Arc::clone(&server_metrics.borrow().membership_config);
        let membership = stored_membership.membership();

        // There are two sets, the old and the new one, while the voters are being changed (joint consensus).
        let voter_sets = membership.get_joint_config();
        let voter_ids = voter_sets.last().cloned().unwrap_or_default();
        let learner_ids = membership.learner_ids().collect();
        let matched = acknowledged_indexes(&data_metrics.borrow());
        Members {
            voters: peers_with_ids(membership, &voter_ids),
            learners: peers_with_ids(membership, &learner_ids),
            is_joint: voter_sets.len() > 1,
            matched,
            last_index: self.log.indexes().last,
        }
    }

    /// Whether a member is a voter. While the voters change, both the old and the new voters count.
    pub(crate) fn is_voter(&self, raft_id: u64) -> bool {
        let server_metrics = self.raft.server_metrics();
        let stored_membership = Arc::clone(&server_metrics.borrow().membership_config);
        stored_membership.membership().voter_ids().any(|id| id == raft_id)
    }

    /// Makes one change to the membership, and returns once it is committed.
    pub(crate) async fn change_members(&self, change: MemberChange) -> Result<(), ChangeMembersError> {
        // A removed voter is not kept as a learner.
        let result = self.raft.change_membership(change, false).await;
        result.map(drop).map_err(|error| match error {
            RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => ChangeMembersError::NotLeader,
            RaftError::APIError(ClientWriteError::ChangeMembershipError(refusal)) => match refusal {
                ChangeMembershipError::InProgress(_) => ChangeMembersError::InProgress,
                invalid => ChangeMembersError::Invalid(Box::new(invalid)),
            },
            RaftError::Fatal(fatal) => ChangeMembersError::Stopped(fatal.into()),
        })
    }
}

fn peers_with_ids(membership: &Membership, raft_ids: &BTreeSet<u64>) -> BTreeMap<u64, Peer> {
    membership.nodes().filter(|(id, _)| raft_ids.contains(id)).map(|(id, peer)| (*id, peer.clone())).collect()
}

/// Returns the last index that each member has acknowledged, by Raft id. Only the leader knows them.
fn acknowledged_indexes(metrics: &RaftDataMetrics<u64>) -> BTreeMap<u64, u64> {
    let mut indexes = BTreeMap::new();
    if let Some(replication) = &metrics.replication {
        for (raft_id, last_entry) in replication {
            if let Some(entry) = last_entry {
                indexes.insert(*raft_id, entry.index);
            }
        }
    }
    indexes
}
