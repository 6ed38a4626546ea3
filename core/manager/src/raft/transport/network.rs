//! Implements openraft's network on the pooled channels to the other managers.
//!
//! Heartbeats and votes use the urgent lane; entries and snapshots use the bulk lane. The peer proves its identity in
//! the TLS handshake. A peer that cannot be reached is reported as `Unreachable`, so that openraft backs off.

use std::future::Future;
use std::iter;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use openraft::error::{
    Fatal, NetworkError, RPCError, RaftError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::{AnyError, RPCTypes, RaftNetwork, RaftNetworkFactory, Snapshot};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::Status;
use wardroom_api::{channel, v1};
use wardroom_keys::failpoint::is_planted;
use wardroom_log::SnapshotReader;

use crate::entry_limits::RESERVED_FOR_SMALL_ENTRIES;
use crate::net::Peer;
use crate::net::channel_pool::{ChannelPool, Lane, is_timeout};
use crate::raft::election::quorum_check::ReplicationPause;
use crate::raft::election::timing::AdaptiveTiming;
use crate::raft::storage::log_store::LogStore;
use crate::raft::storage::snapshot_store::SnapshotStore;
use crate::raft::transport::acknowledgements::Acknowledgements;
use crate::raft::transport::wire::{self, FollowerError};
use crate::raft::types::{LogId, SnapshotData, SnapshotMeta, StorageError, StorageIoError, TypeConfig, Vote};
use crate::status_table::ManagerStatuses;

/// How long the transfer of a snapshot may make no progress before it is given up. The deadline for the whole snapshot
/// is far longer, and waiting for it on a dead connection would delay the retry.
const STALL_TIMEOUT: Duration = Duration::from_secs(15);

/// How long a voter may take to answer a request for its vote. This can be generous, because the candidate goes on
/// without waiting for slow voters, and a late vote still counts.
const VOTE_DEADLINE: Duration = Duration::from_secs(2);
/// Messages that only announce a new commit position may be skipped for this long after the last message that the peer
/// answered. It must be much shorter than all timeouts, because openraft takes a skipped message for an answered one.
const SKIP_NOTICES_FOR: Duration = Duration::from_millis(10);
/// The deadline of an append doubles each time the peer misses it, but at most this many times.
const DEADLINE_DOUBLINGS_MAX: u32 = 2;

type RpcError = RPCError<u64, Peer, RaftError<u64>>;
type SnapshotError = StreamingError<TypeConfig, Fatal<u64>>;

/// openraft's network factory, which creates a client for each other manager. That is cheap, because the connections
/// are pooled.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) own_raft_id: u64,
    pub(crate) channels: ChannelPool,
    /// First pause before an unreachable peer is tried again. The pause grows only to four times this value, so that a
    /// returning peer receives a heartbeat before it starts an election.
    pub(crate) first_retry_pause: Duration,
    pub(crate) timing: AdaptiveTiming,
    pub(crate) managers: ManagerStatuses,
    pub(crate) log: LogStore,
    pub(crate) snapshots: Arc<SnapshotStore>,
    pub(crate) acknowledgements: Acknowledgements,
    pub(crate) replication_pause: ReplicationPause,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = PeerClient;

    async fn new_client(&mut self, target: u64, peer: &Peer) -> PeerClient {
        PeerClient {
            network: self.clone(),
            peer_raft_id: target,
            peer: peer.clone(),
            missed_deadlines: 0,
            commit_notices: CommitNotices::default(),
        }
    }
}

/// Sends Raft's messages to one other manager.
pub(crate) struct PeerClient {
    network: Network,
    peer_raft_id: u64,
    peer: Peer,
    /// Number of appends in a row that were not answered in time.
    missed_deadlines: u32,
    commit_notices: CommitNotices,
}

/// Decides when a commit notice to a follower may be skipped, to save a round trip.
///
/// A commit notice is a message without entries, which only says that more entries are committed. If no request on the
/// follower is waiting for a commit, the follower can just as well learn of it with the next entry or heartbeat.
#[derive(Default)]
struct CommitNotices {
    /// The commit position in the last message that openraft wanted to send to the peer.
    last_committed: Option<LogId>,
    /// When the last message was sent to the follower. It is `None` unless the follower answered that none of its
    /// requests is waiting for a commit.
    skippable_since: Option<Instant>,
}

impl CommitNotices {
    /// Remembers `committed` as the commit position of the next message. Returns `true` if that position is new, but
    /// the follower does not need to hear of it right away.
    fn can_wait(&mut self, committed: Option<LogId>) -> bool {
        let has_advanced = committed > self.last_committed;
        self.last_committed = committed;
        // A message without a new commit position is a heartbeat, which is never skipped.
        has_advanced && self.skippable_since.is_some_and(|sent_at| sent_at.elapsed() < SKIP_NOTICES_FOR)
    }
}

impl PeerClient {
    fn timeout_error(&self, action: RPCTypes, timeout: Duration) -> Timeout<u64> {
        Timeout { action, id: self.network.own_raft_id, target: self.peer_raft_id, timeout }
    }

    /// Converts the status of a failed call into openraft's error.
    fn call_error(&self, action: RPCTypes, time_limit: Duration, status: &Status) -> RpcError {
        if is_timeout(status) {
            return RPCError::Timeout(self.timeout_error(action, time_limit));
        }
        RPCError::Unreachable(Unreachable::new(status))
    }

    /// Returns the time limit for the next append, which grows while the peer keeps missing it.
    fn append_time_limit(&self) -> Duration {
        let doublings = self.missed_deadlines.min(DEADLINE_DOUBLINGS_MAX);
        self.network.timing.answer_deadline() * 2_u32.pow(doublings)
    }

    /// Records what the peer's response to an append says: whether a request on the peer is waiting for a commit, and
    /// whether its disk is full. Also resets the count of timeouts.
    fn note_response(&mut self, response: &v1::AppendResponse, sent_at: Instant) {
        self.missed_deadlines = 0;
        self.commit_notices.skippable_since = response.commit_can_wait.then_some(sent_at);
        self.network.managers.record_free_disk_bytes(&self.peer.node_id, response.disk_left);
    }

    /// Records what a failed append says about the peer: that it is slow, has a full disk, or has lost entries.
    fn note_failed_append(&mut self, status: &Status) {
        self.missed_deadlines = if is_timeout(status) { self.missed_deadlines + 1 } else { 0 };
        // A client of the peer may now be waiting for a commit, so stop skipping the messages that only announce one.
        self.commit_notices.skippable_since = None;
        match FollowerError::from_status(status) {
            Some(FollowerError::DiskFull) => {
                // The error does not say how much space is left. Assume that only small entries still fit.
                let free_bytes = RESERVED_FOR_SMALL_ENTRIES as u64;
                self.network.managers.record_free_disk_bytes(&self.peer.node_id, Some(free_bytes));
            }
            Some(FollowerError::EntriesLost) => self.network.acknowledgements.note_lost_entries(self.peer_raft_id),
            None => {}
        }
    }

    /// Records that the peer has accepted `request`, and so has all entries up to the end of it.
    fn note_accepted(&self, request: &AppendEntriesRequest<TypeConfig>) {
        let last_entry = match request.entries.last() {
            Some(entry) => Some(entry.log_id),
            None => request.prev_log_id,
        };
        self.network.acknowledgements.note(self.peer_raft_id, request.vote, last_entry);

        // An accepted heartbeat counts as progress only if the peer already has the whole log. Otherwise a peer that is
        // behind and accepts no entries would look healthy.
        if !request.entries.is_empty() || request.prev_log_id == self.network.log.head().last {
            self.network.managers.record_progress(&self.peer.node_id);
        }
    }
}

impl RaftNetwork<TypeConfig> for PeerClient {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RpcError> {
        if self.network.replication_pause.is_on() {
            return Err(unreachable_error("this leader cannot reach a quorum"));
        }
        let is_heartbeat = request.entries.is_empty();
        let can_commit_wait = self.commit_notices.can_wait(request.leader_commit);
        if can_commit_wait && is_heartbeat {
            // The message only announces a commit that the peer is not waiting for. Skip it, and report it as accepted.
            return Ok(AppendEntriesResponse::Success);
        }

        // A leader that is the only voter commits entries before they are on its disk. Wait for the disk, so that
        // learners are not told of a commit that a crash could undo.
        self.network.log.wait_until_durable(request.leader_commit).await.map_err(|error| network_error(&error))?;
        if is_heartbeat {
            // Hold back heartbeats while this leader's disk hangs, so that another manager takes over.
            let limit = Duration::from_millis(self.network.timing.current().election_max_ms);
            self.network.log.wait_until_responsive(limit).await.map_err(|error| network_error(&error))?;
        }

        let lane = if is_heartbeat { Lane::Urgent } else { Lane::Bulk };
        let time_limit = self.append_time_limit();
        let sent_at = Instant::now();
        let previous_is_acknowledged =
            self.network.acknowledgements.has_acknowledged(self.peer_raft_id, request.vote, request.prev_log_id)
                && !is_planted("raft.unnoticed-loss");
        let message = v1::AppendRequest { previous_is_acknowledged, ..wire::encode_append_request(&request) };
        let response = match self.network.channels.append(&self.peer, lane, message, time_limit).await {
            Ok(response) => response,
            Err(status) => {
                self.note_failed_append(&status);
                return Err(self.call_error(RPCTypes::AppendEntries, time_limit, &status));
            }
        };
        self.note_response(&response, sent_at);
        if is_heartbeat {
            self.network.timing.note_answer(sent_at.elapsed());
        }

        // This leader has told openraft that these entries are on its own disk, which may not be true yet. Hold back
        // the peer's acknowledgement until it is. Otherwise openraft could commit entries that no quorum has on disk.
        let last_entry = request.entries.last().map(|entry| entry.log_id);
        self.network.log.wait_until_durable(last_entry).await.map_err(|error| network_error(&error))?;

        let response = wire::decode_append_response(response).map_err(|error| network_error(&error))?;
        // A conflict means that the peer lacks the entry before the new ones. If the peer has acknowledged that entry,
        // its disk has lost it.
        if response.is_conflict() && previous_is_acknowledged {
            self.network.acknowledgements.note_lost_entries(self.peer_raft_id);
            return Err(unreachable_error(FollowerError::EntriesLost.message()));
        }
        if response.is_success() {
            self.note_accepted(&request);
        }
        Ok(response)
    }

    async fn vote(&mut self, request: VoteRequest<u64>, _: RPCOption) -> Result<VoteResponse<u64>, RpcError> {
        let time_limit =
            if is_planted("raft.fixed-timeouts") { self.network.timing.answer_deadline() } else { VOTE_DEADLINE };
        let message = wire::encode_vote_request(&request);
        match self.network.channels.call(&self.peer, Lane::Urgent, message, time_limit).await {
            Ok(response) => wire::decode_vote_response(response).map_err(|error| network_error(&error)),
            Err(status) => Err(self.call_error(RPCTypes::Vote, time_limit, &status)),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<TypeConfig>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<u64>, SnapshotError> {
        let time_limit = option.hard_ttl();
        let (progress_sender, progress) = watch::channel(());
        let Snapshot { meta, snapshot } = snapshot;
        let SnapshotData::OnDisk(reader) = *snapshot else {
            unreachable!("openraft sends only the current snapshot, which is on the disk");
        };
        let read_error = Arc::new(OnceLock::new());
        let snapshots = Arc::clone(&self.network.snapshots);
        let chunks = snapshot_chunks(&vote, &meta, reader, snapshots, Arc::clone(&read_error)).inspect(move |_| {
            progress_sender.send_replace(());
        });

        let (connection, attempt) = self.network.channels.start_attempt(&self.peer, Lane::Bulk);
        let mut client = channel::raft(connection);
        let request = channel::request(tokio_stream::iter(chunks), time_limit);
        let transfer = tokio::time::timeout(time_limit, client.install_snapshot(request));
        let result = tokio::select! {
            biased;
            closed = cancel => return Err(StreamingError::Closed(closed)),
            result = transfer => result,
            () = wait_for_stall(progress) => {
                return Err(StreamingError::Timeout(self.timeout_error(RPCTypes::InstallSnapshot, STALL_TIMEOUT)));
            }
        };

        if let Some(error) = read_error.get() {
            return Err(StorageError::from(StorageIoError::read_snapshot(Some(meta.signature()), error.clone())).into());
        }
        // The transfer can time out in two ways: by the timer above, or by the deadline of the gRPC call.
        let response = match result {
            Ok(response) if !response.as_ref().is_err_and(is_timeout) => response,
            _ => return Err(StreamingError::Timeout(self.timeout_error(RPCTypes::InstallSnapshot, time_limit))),
        };
        attempt.mark_answered();

        let response = response.map_err(|status| StreamingError::Unreachable(Unreachable::new(&status)))?;
        let peer_vote = wire::decode_vote(response.into_inner().vote)
            .map_err(|error| StreamingError::Network(NetworkError::new(&error)))?;
        // The peer has installed the snapshot only if it accepts this leader.
        if peer_vote == vote {
            self.network.acknowledgements.note(self.peer_raft_id, vote, meta.last_log_id);
        }
        Ok(SnapshotResponse::new(peer_vote))
    }

    fn backoff(&self) -> Backoff {
        let first_pause = self.network.first_retry_pause;
        let pauses = wardroom_api::Backoff::new(first_pause, first_pause * 4);
        Backoff::new((0..).map(move |failures| pauses.pause_after(failures)))
    }
}

/// Returns an error after which openraft pauses before it tries again.
fn unreachable_error(reason: &str) -> RpcError {
    RPCError::Unreachable(Unreachable::new(&AnyError::error(reason)))
}

fn network_error(cause: &(impl std::error::Error + 'static)) -> RpcError {
    RPCError::Network(NetworkError::new(cause))
}

/// Returns once the transfer of a snapshot has made no progress for [`STALL_TIMEOUT`]. `progress` changes with every
/// chunk that is sent, and closes after the last one. From then on, the peer has the same time to answer.
async fn wait_for_stall(mut progress: watch::Receiver<()>) {
    loop {
        match tokio::time::timeout(STALL_TIMEOUT, progress.changed()).await {
            Ok(Ok(())) => {}
            Ok(Err(_all_sent)) => return tokio::time::sleep(STALL_TIMEOUT).await,
            Err(_elapsed) => return,
        }
    }
}

/// Returns the messages that transfer a snapshot: first the header, then the data. If the disk cannot be read, the
/// messages end early and the error is stored in `read_error`.
fn snapshot_chunks(
    vote: &Vote,
    meta: &SnapshotMeta,
    mut reader: SnapshotReader,
    snapshots: Arc<SnapshotStore>,
    read_error: Arc<OnceLock<AnyError>>,
) -> impl Iterator<Item = v1::SnapshotChunk> + use<> {
    let header = wire::encode_snapshot_header(vote, meta, reader.bytes);
    let header_chunk = v1::SnapshotChunk { header: Some(header), data: Vec::new() };
    let data_chunks = iter::from_fn(move || match snapshots.run_blocking(|| reader.next())? {
        Ok(data) => Some(v1::SnapshotChunk { header: None, data }),
        Err(error) => {
            // The reader ends after an error, so `read_error` cannot be set already.
            let _ = read_error.set(AnyError::new(&error));
            None
        }
    });
    iter::once(header_chunk).chain(data_chunks)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::storage::encode::position;

    #[tokio::test(start_paused = true)]
    async fn only_commits_can_wait_and_only_for_a_peer_that_has_just_answered() {
        let mut commit_notices = CommitNotices::default();
        let commit = |index| Some(position(1, 1, index));
        assert!(!commit_notices.can_wait(commit(1)), "the peer has not answered yet");
        commit_notices.skippable_since = Some(Instant::now());
        assert!(commit_notices.can_wait(commit(2)));
        assert!(!commit_notices.can_wait(commit(2)), "a heartbeat");
        tokio::time::advance(SKIP_NOTICES_FOR).await;
        assert!(!commit_notices.can_wait(commit(3)));
    }
}
