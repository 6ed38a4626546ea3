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

use self::election::quorum_check::Silence;
use self::election::timer::Elections;
use self::election::timing::AdaptiveTiming;
use self::pending::Pending;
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
pub use self::open::{CipherError, SnapshotGone};
pub(crate) use self::open::{Opening, open};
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
pub(crate) use self::storage::disk_reserve::Room;
pub(crate) use self::types::{MemberChange, Outcome};

/// Pause before a quorum is asked again to confirm this leader.
const CONFIRMATION_RETRY: Duration = Duration::from_millis(20);

/// This manager's Raft node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Consensus {
    raft: Opaque<Raft>,
    pub(crate) log: LogStore,
    snapshots: Arc<SnapshotStore>,
    /// Reports whether this manager's proposals were committed.
    pub(crate) pending: Pending,
    /// The timeouts, and the measurements that they follow.
    pub(crate) timing: AdaptiveTiming,
    elections: Elections,
    /// Held while the membership or the leader is changed, so that only one such change runs at a time.
    membership_lock: Arc<Mutex<()>>,
    confirmations: Arc<SingleFlight<Result<u64, ProposeError>>>,
    /// The last entry in the log when this manager started.
    end_at_start: Option<LogId>,
    pub(crate) acknowledgements: Acknowledgements,
    silence: Silence,
    pub(crate) failure: ManagerFailure,
    disk: Arc<dyn Disk>,
}

/// The last entry that a read needs on this leader.
fn read_index(read: Option<LogId>, end_at_start: Option<LogId>, leader: LeaderId) -> Option<u64> {
    read.max(end_at_start.filter(|end| end.leader_id == leader)).map(|id| id.index)
}

impl Consensus {
    /// Waits until no other change of the membership or the leader runs. The next change may start when the guard is
    /// dropped.
    pub(crate) async fn membership_lock(&self) -> MutexGuard<'_, ()> {
        self.membership_lock.lock().await
    }

    /// Replicates `bytes`, and returns the entry's index and the result of applying it. Waits for a quorum without a
    /// deadline.
    pub(crate) async fn write(&self, bytes: Vec<u8>) -> Result<(u64, Outcome), ProposeError> {
        match self.raft.client_write(Proposed(bytes)).await {
            Ok(written) => Ok((written.log_id.index, written.data)),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) => Err(self.not_leader(to.leader_node)),
            Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(error))) => {
                Err(ProposeError::Stopped(StopReason::Membership(Arc::new(error))))
            }
            Err(RaftError::Fatal(fatal)) => Err(ProposeError::Stopped(fatal.into())),
        }
    }

    /// The error for a change that another manager has to make. Raft names a lost leader until the next election.
    fn not_leader(&self, leader: Option<Peer>) -> ProposeError {
        let vote = self.raft.server_metrics().borrow().vote;
        ProposeError::NotLeader { leader: leader.filter(|_| !self.elections.is_lost(&vote)) }
    }

    /// Confirms with a quorum that this manager leads, and waits until all entries committed before are applied here.
    /// All calls that wait share the next confirmation, because each asks every voter.
    pub(crate) async fn confirm(&self) -> Result<u64, ProposeError> {
        self.confirmations.get(self.ask_quorum()).await
    }

    /// Waits until everything that this leader has committed is applied here, without asking the others. Another
    /// manager may lead already. A change that is committed in this term proves that none did before.
    pub(crate) async fn apply_committed(&self) -> Result<(), ProposeError> {
        let committed = self.raft.with_raft_state(|state| state.committed).await;
        let committed = committed.map_err(|fatal| ProposeError::Stopped(fatal.into()))?;
        self.with_earlier_entries(committed).await.map(drop)
    }

    /// Waits until everything that was handed to Raft before is applied here, also if its caller has stopped waiting.
    /// It has no deadline, so drop it when this manager no longer leads.
    pub(crate) async fn apply_proposed(&self) -> Result<(), ProposeError> {
        // Raft takes requests in order, so the earlier writes are in the log when it answers.
        self.raft.with_raft_state(|_| ()).await.map_err(|fatal| ProposeError::Stopped(fatal.into()))?;
        let last = Some(self.log.pointers().last);
        let waited = self.raft.wait(None).applied_index_at_least(last, "earlier proposals").await;
        waited.map(drop).map_err(|error| ProposeError::Stopped(StopReason::Wait(Arc::new(error))))
    }

    async fn ask_quorum(&self) -> Result<u64, ProposeError> {
        // Managers that are busy may miss the deadline of a single heartbeat.
        let until = Instant::now() + 2 * Duration::from_millis(self.timing.now().election_max_ms);
        loop {
            return match self.raft.ensure_linearizable().await {
                Ok(read) => self.with_earlier_entries(read).await,
                Err(RaftError::APIError(CheckIsLeaderError::ForwardToLeader(to))) => {
                    Err(self.not_leader(to.leader_node))
                }
                Err(RaftError::APIError(CheckIsLeaderError::QuorumNotEnough(_))) if Instant::now() < until => {
                    tokio::time::sleep(CONFIRMATION_RETRY).await;
                    continue;
                }
                Err(RaftError::APIError(CheckIsLeaderError::QuorumNotEnough(_))) => {
                    Err(ProposeError::NotLeader { leader: None })
                }
                Err(RaftError::Fatal(fatal)) => Err(ProposeError::Stopped(fatal.into())),
            };
        }
    }

    /// Raft lets a leader go on in its term after an orderly stop, but it does not know yet which entries were
    /// committed before. A read waits for all of them, because each may have been confirmed to a caller.
    async fn with_earlier_entries(&self, read: Option<LogId>) -> Result<u64, ProposeError> {
        let leader = self.raft.server_metrics().borrow().vote.leader_id;
        let index = read_index(read, self.end_at_start, leader);
        let waited = self.raft.wait(None).applied_index_at_least(index, "entries of before the restart").await;
        waited.map_err(|error| ProposeError::Stopped(StopReason::Wait(Arc::new(error))))?;
        Ok(index.unwrap_or(0))
    }

    /// The gRPC service that answers the Raft messages of the other managers until `stop`.
    pub(crate) fn service(&self, stop: CancellationToken) -> RaftServer<impl v1::raft_server::Raft> {
        let limit = wardroom_api::channel::MESSAGE_BYTES_MAX;
        RaftServer::new(transport::service::RaftHandler {
            consensus: self.clone(),
            stop,
            has_lost_entries: Arc::default(),
        })
        .max_decoding_message_size(limit)
        .max_encoding_message_size(limit)
    }

    /// Whether Raft leads here in exactly that term. Write at once, with no await in between: losing the lead and
    /// winning it again takes an election.
    pub(crate) fn leads_in(&self, term: u64) -> bool {
        let server = self.raft.server_metrics();
        let server = server.borrow();
        server.state.is_leader() && server.vote.leader_id.term == term
    }

    /// Whether Raft leads here, even if no quorum has confirmed it.
    pub(crate) fn leads(&self) -> bool {
        self.raft.server_metrics().borrow().state.is_leader()
    }

    /// Raft's current status.
    pub(crate) fn view(&self) -> RaftStatus {
        let running = self.raft.metrics().borrow().running_state.is_ok();
        let data = self.raft.data_metrics();
        let server = self.raft.server_metrics();
        let data = data.borrow().clone();
        let server = server.borrow().clone();
        let is_lost = self.elections.is_lost(&server.vote);
        RaftStatus::new(running, &data, &server, &self.log, is_lost)
    }

    /// The node id of the leader; empty if none is known.
    fn leader_node_id(&self) -> String {
        self.view().leader_peer().map(|peer| peer.node_id).unwrap_or_default()
    }

    pub(crate) fn changes(&self) -> Changes {
        Changes {
            whole: self.raft.metrics(),
            data: self.raft.data_metrics(),
            server: self.raft.server_metrics(),
            lost: self.elections.changes(),
            full: self.log.fullness(),
        }
    }

    /// Figures about the log and the snapshots on disk.
    pub(crate) fn log_status(&self) -> v1::LogStatus {
        self.log.status(&self.snapshots)
    }

    /// Runs file operations without blocking the runtime's other tasks.
    pub(crate) fn run_blocking<R>(&self, work: impl FnOnce() -> R) -> R {
        self.snapshots.run_blocking(work)
    }

    /// Stops Raft, writes the log's last commit mark and closes the log.
    pub(crate) async fn shutdown(&self) {
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "raft did not stop cleanly");
        }
        self.log.close().await;
    }

    /// How often a quorum was asked to confirm this leader.
    #[cfg(test)]
    pub(crate) fn confirmations(&self) -> u64 {
        self.confirmations.started.load(std::sync::atomic::Ordering::SeqCst)
    }

    /// Closes the log's files without writing the last commit mark, as after a kill.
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
