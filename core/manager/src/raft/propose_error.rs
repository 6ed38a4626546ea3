//! Defines why a proposal was not confirmed.

use std::time::Duration;

pub use wardroom_api::NO_LEADER;
use wardroom_state::refusal::Refusal;

use crate::entry_limits::PROPOSAL_BYTES_MAX;
use crate::net::Peer;
use crate::raft::stop_reason::StopReason;
use crate::wire::error::Failure;

/// How long a proposal may wait for a quorum.
pub(crate) const DEADLINE: Duration = Duration::from_secs(5);

/// Why a proposal was not confirmed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ProposeError {
    /// The state machine refused the change, for example because it is invalid. Nothing changed.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// This manager is not the leader. Nothing changed. `leader` is `None` if no leader is known.
    #[error("{}", not_leader_message(leader.as_ref()))]
    NotLeader { leader: Option<Peer> },
    /// The change is in the leader's log, but no quorum confirmed it in time. It may still be applied.
    #[error(
        "no quorum of managers confirmed the change within {} s; it may still be applied. Make sure more than half of \
         the managers are online, then check before you repeat it.",
        DEADLINE.as_secs()
    )]
    NoQuorum,
    /// The change may or may not have been made. This manager received a snapshot instead of the log entries that would
    /// tell, and the leader did not report the result either.
    #[error(
        "the change may have been made, but this manager cannot confirm it; check before you repeat it, or use another \
         manager"
    )]
    Unseen,
    /// The encoded proposal exceeds the size limit. Nothing was proposed.
    #[error(
        "the change is {bytes} bytes, which exceeds the replication limit of {PROPOSAL_BYTES_MAX}; make the change \
         smaller"
    )]
    TooLarge { bytes: usize },
    /// The command needs a newer format of the cluster state than the cluster uses, usually because a manager still
    /// runs an older release. Nothing was proposed.
    #[error(
        "a manager runs an older version of wardroom without this feature; `wardroom status` shows which one. Upgrade \
         that manager, then try again"
    )]
    NotUnderstood,
    /// Too few managers have disk space. Nothing was proposed. `manager` lists all managers with a full disk.
    #[error(
        "the disk is full on {manager}, and too few other managers have free space: free up space, then try again. \
         Secrets, versions and services can still be removed"
    )]
    DiskFull { manager: String },
    #[error("this manager has stopped ({0}); use another manager, and see its log for the reason")]
    Stopped(StopReason),
}

fn not_leader_message(leader: Option<&Peer>) -> String {
    match leader {
        Some(peer) => format!("this manager does not lead; ask the one at {}", peer.address),
        None => NO_LEADER.to_owned(),
    }
}

impl From<ProposeError> for Failure {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::Refused(Refusal::OutOfSequence) => Self::Overtaken,
            ProposeError::Refused(refusal) => refusal.into(),
            ProposeError::NotLeader { leader } => Self::NotLeader { leader: leader.map(|peer| peer.address) },
            ProposeError::TooLarge { .. } => Self::invalid(error.to_string()),
            ProposeError::DiskFull { .. } | ProposeError::NotUnderstood => Self::precondition(error.to_string()),
            ProposeError::NoQuorum | ProposeError::Unseen | ProposeError::Stopped(_) => {
                Self::Unavailable(error.to_string())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_error_says_what_to_do() {
        let leader = Peer { address: "10.0.0.1:2377".into(), node_id: "ada".into() };
        let text = |error: ProposeError| error.to_string();
        assert!(text(ProposeError::NotLeader { leader: Some(leader) }).contains("ask the one at 10.0.0.1:2377"));
        assert_eq!(text(ProposeError::NotLeader { leader: None }), NO_LEADER);
        assert!(text(ProposeError::NoQuorum).contains("check before you repeat it"));
        assert!(
            text(ProposeError::TooLarge { bytes: 2_000_000 })
                .contains("2000000 bytes, which exceeds the replication limit of 1048576")
        );
        let full = ProposeError::DiskFull { manager: "ada".into() };
        assert!(
            text(full)
                .starts_with("the disk is full on ada, and too few other managers have free space: free up space")
        );
        assert!(text(ProposeError::Stopped(StopReason::Ended)).contains("use another manager"));
    }

    #[test]
    fn a_client_knows_after_which_errors_the_change_may_be_made() {
        let is_unknown = |failure: Failure| {
            let error = wardroom_api::CallError::from(tonic::Status::from(failure)).for_change();
            matches!(error, wardroom_api::CallError::OutcomeUnknown(_))
        };
        for error in [ProposeError::NoQuorum, ProposeError::Unseen, ProposeError::Stopped(StopReason::Ended)] {
            assert!(is_unknown(error.clone().into()), "{error}");
        }
        assert!(is_unknown(Failure::Unconfirmed) && !is_unknown(Failure::NoLeader));
    }
}
