//! Runs consensus among the managers with openraft, which no other module uses.
//!
//! openraft runs on this crate's log, state machine and network. Other modules propose bytes, get the index of the
//! entry, and watch which manager leads.
//!
//! ```text
//! propose ─> openraft ─> log_store ─> wardroom_log (one writer, one fdatasync per batch)
//!               │  └───> network ──> channel pool ──> service of the other managers
//!               └──────> state_machine ─> replica
//! ```

#![allow(clippy::result_large_err, reason = "openraft's storage error is that large, and its traits ask for it")]
#![allow(clippy::unused_async_trait_impl, reason = "openraft's traits are async, even where this store never waits")]

mod election;
mod members;
mod metrics;
mod open;
mod pending;
mod propose_error;
mod recovery;
mod stop_reason;
mod storage;
mod transport;
mod types;

use std::sync::Arc;
use std::time::Duration;

use openraft::error::{CheckIsLeaderError, ClientWriteError, RaftError};
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use wardroom_api::v1;
use wardroom_api::v1::raft_server::RaftServer;
use wardroom_log::Disk;

use self::election::quorum_check::ReplicationPause;
use self::election::timer::Elections;
use self::election::timing::AdaptiveTiming;
use self::pending::PendingProposals;
use self::storage::log_store::LogStore;
use self::storage::snapshot_store::SnapshotStore;
use self::transport::acknowledgements::Acknowledgements;
use self::types::{LeaderId, LogId, Proposed, Raft};
use crate::failure::ManagerFailure;
use crate::net::Peer;
use crate::opaque::Opaque;
use crate::single_flight::SingleFlight;

pub(crate) use self::election::quorum_check::run as check_quorum;
pub(crate) use self::election::timer::run as run_elections;
pub use self::members::InitializeError;
pub(crate) use self::members::{ChangeMembersError, Members};
pub use self::metrics::Leadership;
pub(crate) use self::metrics::{Changes, RaftStatus};
pub(crate) use self::open::{ConsensusParts, open};
pub use self::open::{OpenError, SnapshotGone};
pub(crate) use self::pending::CommitResult;
pub(crate) use self::propose_error::DEADLINE;
pub use self::propose_error::{NO_LEADER, ProposeError};
pub use self::recovery::force_new_cluster::{
    ForceNewClusterError, NewClusterPosition, NewClusterSource, force_new_cluster,
};
pub use self::recovery::lost_entries::LostEntries;
pub(crate) use self::recovery::new_cluster_marker::NewClusterMarker;
pub use self::stop_reason::StopReason;
pub(crate) use self::storage::compaction::{CompactionError, run as run_snapshots};
pub(crate) use self::storage::disk_reserve::DiskSpace;
pub(crate) use self::types::{MemberChange, Outcome};

/// Pause before this leader asks a quorum again to confirm its leadership.
const CONFIRMATION_RETRY: Duration = Duration::from_millis(20);

/// This manager's Raft node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Consensus {
    raft: Opaque<Raft>,
    pub(crate) log: LogStore,
    snapshots: Arc<SnapshotStore>,
    /// This manager's proposals that are waiting to learn whether they were committed.
    pub(crate) pending: PendingProposals,
    /// The timeouts of calls and elections, which adapt to the measured speed of disks and network.
    pub(crate) timing: AdaptiveTiming,
    elections: Elections,
    /// Held while the membership or the leader is changed, so that only one such change runs at a time.
    membership_lock: Arc<Mutex<()>>,
    /// Lets concurrent reads share one confirmation of the leadership by a quorum.
    confirmations: Arc<SingleFlight<Result<u64, ProposeError>>>,
    /// The last entry in the log when this manager started.
    last_entry_at_start: Option<LogId>,
    pub(crate) acknowledgements: Acknowledgements,
    replication_pause: ReplicationPause,
    pub(crate) failure: ManagerFailure,
    disk: Arc<dyn Disk>,
}

/// Returns the log index up to which `leader` must have applied its log before it may serve a read.
///
/// That is usually the index of `committed`. But a leader can restart and continue in the same term, and then may not
/// know yet that its last entries were committed. Such a leader also waits for all entries that were in its log at
/// startup.
fn read_index(committed: Option<LogId>, last_entry_at_start: Option<LogId>, leader: LeaderId) -> Option<u64> {
    let has_resumed_term = last_entry_at_start.is_some_and(|entry| entry.leader_id == leader);
    let last_needed = if has_resumed_term { committed.max(last_entry_at_start) } else { committed };
    last_needed.map(|entry| entry.index)
}

impl Consensus {
    /// Takes the lock that allows only one membership change or leadership transfer at a time.
    pub(crate) async fn membership_lock(&self) -> MutexGuard<'_, ()> {
        self.membership_lock.lock().await
    }

    /// Replicates `bytes`, and returns the entry's index and the result of applying it. Waits for a quorum without a
    /// deadline.
    pub(crate) async fn write(&self, bytes: Vec<u8>) -> Result<(u64, Outcome), ProposeError> {
        match self.raft.client_write(Proposed(bytes)).await {
            Ok(response) => Ok((response.log_id.index, response.data)),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(redirect))) => {
                Err(self.not_leader_error(redirect.leader_node))
            }
            Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(error))) => {
                Err(ProposeError::Stopped(StopReason::Membership(Arc::new(error))))
            }
            Err(RaftError::Fatal(fatal)) => Err(ProposeError::Stopped(fatal.into())),
        }
    }

    /// Returns the "not the leader" error, which normally points the caller to `leader`.
    ///
    /// Raft keeps reporting a dead leader until the next election. So if that leader's heartbeats have stopped, the
    /// error names no leader.
    fn not_leader_error(&self, leader: Option<Peer>) -> ProposeError {
        let vote = self.raft.server_metrics().borrow().vote;
        if self.elections.is_leader_lost(&vote) {
            return ProposeError::NotLeader { leader: None };
        }
        ProposeError::NotLeader { leader }
    }

    /// Confirms with a quorum that this manager leads, waits until all entries committed so far are applied here, and
    /// returns the index of the last one. Concurrent callers share one confirmation, because it contacts every voter.
    pub(crate) async fn confirm_leadership(&self) -> Result<u64, ProposeError> {
        self.confirmations.get(self.ask_quorum_to_confirm()).await
    }

    /// Waits until everything that this leader has committed is applied here.
    ///
    /// This does not confirm with a quorum that this manager still leads, so the state may be stale. That is safe as
    /// preparation for a proposal: if another manager has taken over, the proposal cannot be committed in this term
    /// anyway.
    pub(crate) async fn wait_for_committed_entries(&self) -> Result<(), ProposeError> {
        let committed = self.raft.with_raft_state(|state| state.committed).await;
        let committed = committed.map_err(|fatal| ProposeError::Stopped(fatal.into()))?;
        self.wait_for_read_index(committed).await?;
        Ok(())
    }

    /// Waits until all proposals that were passed to Raft so far are applied here, including those whose callers have
    /// stopped waiting. There is no deadline, so drop the future when this manager no longer leads.
    pub(crate) async fn wait_for_proposed_entries(&self) -> Result<(), ProposeError> {
        // This empty request is only a barrier. Raft handles requests in order, so once it has answered, all earlier
        // proposals are in the log.
        self.raft.with_raft_state(|_| ()).await.map_err(|fatal| ProposeError::Stopped(fatal.into()))?;

        let last_index = self.log.indexes().last;
        let result = self.raft.wait(None).applied_index_at_least(Some(last_index), "earlier proposals").await;
        result.map_err(|error| ProposeError::Stopped(StopReason::Wait(Arc::new(error))))?;
        Ok(())
    }

    /// Does the work of [`Self::confirm_leadership`]. It retries for two election timeouts, because busy managers may
    /// miss the deadline of a single heartbeat.
    async fn ask_quorum_to_confirm(&self) -> Result<u64, ProposeError> {
        let deadline = Instant::now() + 2 * Duration::from_millis(self.timing.current().election_max_ms);
        loop {
            match self.raft.ensure_linearizable().await {
                Ok(committed) => return self.wait_for_read_index(committed).await,
                Err(RaftError::APIError(CheckIsLeaderError::ForwardToLeader(redirect))) => {
                    return Err(self.not_leader_error(redirect.leader_node));
                }
                Err(RaftError::APIError(CheckIsLeaderError::QuorumNotEnough(_))) => {
                    if Instant::now() >= deadline {
                        return Err(ProposeError::NotLeader { leader: None });
                    }
                    tokio::time::sleep(CONFIRMATION_RETRY).await;
                }
                Err(RaftError::Fatal(fatal)) => return Err(ProposeError::Stopped(fatal.into())),
            }
        }
    }

    /// Waits until this leader has applied every entry that a read must see, and returns the index of the last one. See
    /// [`read_index`] for why that may be after `committed`.
    async fn wait_for_read_index(&self, committed: Option<LogId>) -> Result<u64, ProposeError> {
        let leader = self.raft.server_metrics().borrow().vote.leader_id;
        let index = read_index(committed, self.last_entry_at_start, leader);
        let result = self.raft.wait(None).applied_index_at_least(index, "entries of before the restart").await;
        result.map_err(|error| ProposeError::Stopped(StopReason::Wait(Arc::new(error))))?;
        Ok(index.unwrap_or(0))
    }

    /// Returns the gRPC service that answers the Raft messages of the other managers until `stop` is cancelled.
    pub(crate) fn service(&self, stop: CancellationToken) -> RaftServer<impl v1::raft_server::Raft> {
        let handler =
            transport::service::RaftHandler { consensus: self.clone(), stop, has_lost_entries: Arc::default() };
        let limit = wardroom_api::channel::MESSAGE_BYTES_MAX;
        RaftServer::new(handler).max_decoding_message_size(limit).max_encoding_message_size(limit)
    }

    /// Whether this manager is Raft's leader in exactly that term. A write that depends on the result must follow
    /// without an `await` in between, during which this manager could be elected again in a later term.
    pub(crate) fn is_leader_in_term(&self, term: u64) -> bool {
        let server_metrics = self.raft.server_metrics();
        let server = server_metrics.borrow();
        server.state.is_leader() && server.vote.leader_id.term == term
    }

    /// Whether this manager has the role of leader in Raft, even if no quorum has confirmed that recently.
    pub(crate) fn is_leader(&self) -> bool {
        self.raft.server_metrics().borrow().state.is_leader()
    }

    /// Returns Raft's current status.
    pub(crate) fn status(&self) -> RaftStatus {
        let is_running = self.raft.metrics().borrow().running_state.is_ok();
        let data = self.raft.data_metrics().borrow().clone();
        let server = self.raft.server_metrics().borrow().clone();
        let is_leader_lost = self.elections.is_leader_lost(&server.vote);
        RaftStatus::new(is_running, &data, &server, &self.log, is_leader_lost)
    }

    /// Returns the node id of the leader, or an empty string if no leader is known.
    fn leader_node_id(&self) -> String {
        self.status().leader_peer().map_or_default(|peer| peer.node_id)
    }

    /// Subscribes to the changes of Raft's status.
    pub(crate) fn changes(&self) -> Changes {
        Changes {
            combined: self.raft.metrics(),
            data: self.raft.data_metrics(),
            server: self.raft.server_metrics(),
            lost_leader: self.elections.watch_lost_leader(),
            is_disk_full: self.log.watch_is_full(),
        }
    }

    /// Returns statistics about the log and the snapshots on the disk.
    pub(crate) fn log_status(&self) -> v1::LogStatus {
        self.log.status(&self.snapshots)
    }

    /// Runs file operations without blocking the runtime's other tasks.
    pub(crate) fn run_blocking<R>(&self, work: impl FnOnce() -> R) -> R {
        self.snapshots.run_blocking(work)
    }

    /// Stops Raft, saves the latest commit position to the log, and closes the log.
    pub(crate) async fn shutdown(&self) {
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "raft did not stop cleanly");
        }
        self.log.close().await;
    }

    /// Returns how many times a quorum was asked to confirm this leader.
    #[cfg(test)]
    pub(crate) fn confirmations(&self) -> u64 {
        self.confirmations.started.load(std::sync::atomic::Ordering::SeqCst)
    }

    /// Closes the log's files without saving the latest commit position, as if the process had been killed.
    #[cfg(test)]
    pub(crate) async fn halt(&self) {
        self.log.halt().await;
    }
}

#[cfg(test)]
mod tests {
    use openraft::CommittedLeaderId;

    use super::*;

    #[test]
    fn a_leader_that_goes_on_after_a_restart_reads_its_earlier_entries() {
        let entry = |term, index| Some(LogId::new(CommittedLeaderId::new(term, 1), index));
        assert_eq!(read_index(entry(3, 180), entry(3, 187), LeaderId::new(3, 1)), Some(187));
        // Another leader may have replaced the end of the log in the meantime.
        assert_eq!(read_index(entry(4, 180), entry(3, 187), LeaderId::new(4, 1)), Some(180));
        assert_eq!(read_index(entry(3, 180), entry(3, 187), LeaderId::new(3, 2)), Some(180));
        assert_eq!(read_index(entry(3, 190), entry(3, 187), LeaderId::new(3, 1)), Some(190));
    }
}
