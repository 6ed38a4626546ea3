//! Reads Raft's membership as plain values, and makes single changes to it. [`crate::membership`] decides which change
//! comes next.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use openraft::error::{ChangeMembershipError, ClientWriteError, RaftError};

use crate::net::Peer;
use crate::raft::Consensus;
use crate::raft::propose_error::ProposeError;
use crate::raft::stop_reason::StopReason;
use crate::raft::types::MemberChange;

/// Raft's membership at one moment, as known to this manager.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Members {
    /// The voters of the newest configuration, by Raft id.
    pub(crate) voters: BTreeMap<u64, Peer>,
    /// Members without a vote.
    pub(crate) learners: BTreeMap<u64, Peer>,
    /// Two configurations are in force at once, because a change of the voters is not finished.
    pub(crate) joint: bool,
    /// On the leader: the last index that each other member has acknowledged. A member that has acknowledged nothing is
    /// missing, because in a young cluster index 0 would look almost up to date.
    pub(crate) matched: BTreeMap<u64, u64>,
    /// Last index of this manager's log.
    pub(crate) last: u64,
}

impl Members {
    /// On the leader: the number of entries that a member lacks; `None` until it has answered.
    pub(crate) fn lag(&self, raft_id: u64) -> Option<u64> {
        let matched = self.matched.get(&raft_id)?;
        Some(self.last.saturating_sub(*matched))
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
        use openraft::error::InitializeError as Raw;
        self.raft.initialize(members).await.map_err(|error| match error {
            RaftError::APIError(Raw::NotAllowed(_)) => InitializeError::NotPristine,
            RaftError::APIError(Raw::NotInMembers(refused)) => InitializeError::NotAMember(refused.node_id),
            RaftError::Fatal(fatal) => InitializeError::Stopped(fatal.into()),
        })
    }

    pub(crate) fn members(&self) -> Members {
        let data = self.raft.data_metrics();
        let server = self.raft.server_metrics();
        let stored = Arc::clone(&server.borrow().membership_config);
        let membership = stored.membership();
        let configs = membership.get_joint_config();
        let newest = configs.last().cloned().unwrap_or_default();
        let of = |ids: &BTreeSet<u64>| {
            let known = membership.nodes().filter(|(id, _)| ids.contains(id));
            known.map(|(id, peer)| (*id, peer.clone())).collect()
        };
        let matched =
            data.borrow().replication.iter().flatten().filter_map(|(id, at)| Some((*id, (*at)?.index))).collect();
        Members {
            voters: of(&newest),
            learners: of(&membership.learner_ids().collect()),
            joint: configs.len() > 1,
            matched,
            last: self.log.pointers().last,
        }
    }

    /// Whether that member is a voter in any configuration in force.
    pub(crate) fn votes(&self, raft_id: u64) -> bool {
        let server = self.raft.server_metrics();
        let stored = Arc::clone(&server.borrow().membership_config);
        stored.membership().voter_ids().any(|id| id == raft_id)
    }

    /// Makes one change to the membership, and returns once it is committed.
    pub(crate) async fn change_members(&self, change: MemberChange) -> Result<(), ChangeMembersError> {
        let changed = self.raft.change_membership(change, false).await;
        changed.map(drop).map_err(|error| match error {
            RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => ChangeMembersError::NotLeader,
            RaftError::APIError(ClientWriteError::ChangeMembershipError(refused)) => match refused {
                ChangeMembershipError::InProgress(_) => ChangeMembersError::InProgress,
                invalid => ChangeMembersError::Invalid(Box::new(invalid)),
            },
            RaftError::Fatal(fatal) => ChangeMembersError::Stopped(fatal.into()),
        })
    }
}
