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

use crate::entry_limits::KEPT_FOR_SMALL_ENTRIES;
use crate::net::Peer;
use crate::net::channel_pool::{ChannelPool, Lane, is_late};
use crate::raft::election::quorum_check::Silence;
use crate::raft::election::timing::AdaptiveTiming;
use crate::raft::storage::log_store::LogStore;
use crate::raft::storage::snapshot_store::SnapshotStore;
use crate::raft::transport::acknowledgements::Acknowledgements;
use crate::raft::transport::wire;
use crate::raft::types::{LogId, SnapshotData, SnapshotMeta, StorageError, StorageIoError, TypeConfig, Vote};
use crate::status_table::ManagerStatuses;

/// Longest time without progress of a snapshot: no chunk is accepted, or the peer does not confirm the end. The
/// deadline for a whole snapshot is far longer, and until then a peer whose connection drops all packets would receive
/// nothing.
const STALL_TIMEOUT: Duration = Duration::from_secs(15);

/// How long a voter may take to answer. The candidate does not wait for it, and a late vote still counts.
const VOTE_DEADLINE: Duration = Duration::from_secs(2);
/// How long after an answered message a peer need not be told what is committed. Short against all timeouts, because
/// openraft takes the peer as heard meanwhile.
const JUST_HEARD: Duration = Duration::from_millis(10);
/// The deadline of an append doubles at most this often while the peer does not answer in time.
const DOUBLINGS: u32 = 2;

type RpcError = RPCError<u64, Peer, RaftError<u64>>;
type SnapshotError = StreamingError<TypeConfig, Fatal<u64>>;

/// Creates a client for each peer. This is cheap, because the channels are pooled.
#[derive(Clone)]
pub(crate) struct Network {
    /// This manager's Raft id.
    pub(crate) me: u64,
    pub(crate) channels: ChannelPool,
    /// First pause before an unreachable peer is tried again. It doubles up to four times the first, so that a
    /// returning peer receives a heartbeat before it starts an election.
    pub(crate) pause: Duration,
    pub(crate) timing: AdaptiveTiming,
    pub(crate) managers: ManagerStatuses,
    pub(crate) log: LogStore,
    pub(crate) snapshots: Arc<SnapshotStore>,
    pub(crate) acknowledgements: Acknowledgements,
    pub(crate) silence: Silence,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = PeerClient;

    async fn new_client(&mut self, target: u64, peer: &Peer) -> PeerClient {
        PeerClient {
            shared: self.clone(),
            target,
            peer: peer.clone(),
            missed: 0,
            commit_notices: CommitNotices::default(),
        }
    }
}

/// The client of one peer.
pub(crate) struct PeerClient {
    shared: Network,
    target: u64,
    peer: Peer,
    /// Number of appends in a row that were not answered in time.
    missed: u32,
    commit_notices: CommitNotices,
}

/// Leaves out messages that only tell a peer that more is committed, if nobody waits for that there. The next entry or
/// heartbeat tells it as well.
#[derive(Default)]
struct CommitNotices {
    /// The last entry that openraft wanted the peer to know as committed.
    committed: Option<LogId>,
    /// When the last answered message was sent, if nobody waits on the peer.
    may_wait_since: Option<Instant>,
}

impl CommitNotices {
    fn can_wait(&mut self, committed: Option<LogId>) -> bool {
        // Without news, the message is a heartbeat.
        let has_advanced = committed > std::mem::replace(&mut self.committed, committed);
        has_advanced && self.may_wait_since.is_some_and(|sent| sent.elapsed() < JUST_HEARD)
    }
}

impl PeerClient {
    fn timeout(&self, action: RPCTypes, timeout: Duration) -> Timeout<u64> {
        Timeout { action, id: self.shared.me, target: self.target, timeout }
    }

    fn failure(&self, action: RPCTypes, ttl: Duration, status: &Status) -> RpcError {
        if is_late(status) {
            return RPCError::Timeout(self.timeout(action, ttl));
        }
        RPCError::Unreachable(Unreachable::new(status))
    }
}

impl RaftNetwork<TypeConfig> for PeerClient {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RpcError> {
        if self.shared.silence.is_on() {
            return Err(unreachable("this leader cannot reach a quorum"));
        }
        if self.commit_notices.can_wait(rpc.leader_commit) && rpc.entries.is_empty() {
            return Ok(AppendEntriesResponse::Success);
        }
        let failed = |error: AnyError| RPCError::Network(NetworkError::new(&error));
        // A leader that is the only voter commits alone, so learners must not hear of it before its disk has the entry.
        self.shared.log.durable(rpc.leader_commit).await.map_err(failed)?;
        let is_heartbeat = rpc.entries.is_empty();
        if is_heartbeat {
            // Without heartbeats, another manager takes over from a leader whose disk hangs.
            self.shared
                .log
                .responsive(Duration::from_millis(self.shared.timing.now().election_max_ms))
                .await
                .map_err(failed)?;
        }
        let lane = if is_heartbeat { Lane::Urgent } else { Lane::Bulk };
        let ttl = self.shared.timing.answer_deadline() * 2_u32.pow(self.missed.min(DOUBLINGS));
        let began = Instant::now();
        let previous_is_acknowledged = self.shared.acknowledgements.covers(self.target, rpc.vote, rpc.prev_log_id)
            && !is_planted("raft.unnoticed-loss");
        let message = v1::AppendRequest { previous_is_acknowledged, ..wire::append(&rpc) };
        let answer = self.shared.channels.append(&self.peer, lane, message, ttl).await;
        self.missed = if answer.as_ref().is_err_and(is_late) { self.missed + 1 } else { 0 };
        self.commit_notices.may_wait_since =
            answer.as_ref().is_ok_and(|answer| answer.commit_can_wait).then_some(began);
        match &answer {
            Ok(answer) => self.shared.managers.note_disk(&self.peer.node_id, answer.disk_left),
            Err(status) if status.message() == wire::DISK_FULL => {
                self.shared.managers.note_disk(&self.peer.node_id, Some(KEPT_FOR_SMALL_ENTRIES as u64));
            }
            Err(status) if status.message() == wire::ENTRIES_LOST => {
                self.shared.acknowledgements.note_broken(self.target);
            }
            Err(_) => {}
        }
        let answer = answer.map_err(|status| self.failure(RPCTypes::AppendEntries, ttl, &status))?;
        if is_heartbeat {
            self.shared.timing.note_answer(began.elapsed());
        }
        // openraft counts the leader itself already, so the other's answer must not count before the leader's disk has
        // the entries too.
        self.shared.log.durable(rpc.entries.last().map(|entry| entry.log_id)).await.map_err(failed)?;
        let answer = wire::append_answer_from(answer).map_err(|error| RPCError::Network(NetworkError::new(&error)))?;
        if answer.is_conflict() && previous_is_acknowledged {
            self.shared.acknowledgements.note_broken(self.target);
            return Err(unreachable(wire::ENTRIES_LOST));
        }
        if answer.is_success() {
            let last = rpc.entries.last().map(|entry| entry.log_id).or(rpc.prev_log_id);
            self.shared.acknowledgements.note(self.target, rpc.vote, last);
        }
        if answer.is_success() && (!is_heartbeat || rpc.prev_log_id == self.shared.log.head().last) {
            self.shared.managers.note_progress(&self.peer.node_id);
        }
        Ok(answer)
    }

    async fn vote(&mut self, rpc: VoteRequest<u64>, _: RPCOption) -> Result<VoteResponse<u64>, RpcError> {
        let ttl = if is_planted("raft.fixed-timeouts") { self.shared.timing.answer_deadline() } else { VOTE_DEADLINE };
        let answer = self.shared.channels.call(&self.peer, Lane::Urgent, wire::ballot(&rpc), ttl).await;
        let answer = answer.map_err(|status| self.failure(RPCTypes::Vote, ttl, &status))?;
        wire::ballot_answer_from(answer).map_err(|error| RPCError::Network(NetworkError::new(&error)))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<TypeConfig>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<u64>, SnapshotError> {
        let ttl = option.hard_ttl();
        let (taken, progress) = watch::channel(());
        let Snapshot { meta, snapshot } = snapshot;
        let SnapshotData::OnDisk(found) = *snapshot else {
            unreachable!("openraft sends only the current snapshot, which is on the disk");
        };
        let failure = Arc::new(OnceLock::new());
        let chunks = messages(&vote, &meta, found, Arc::clone(&self.shared.snapshots), Arc::clone(&failure));
        let chunks = chunks.inspect(move |_| {
            taken.send_replace(());
        });
        let chunks = tokio_stream::iter(chunks);
        let (connection, attempt) = self.shared.channels.attempt(&self.peer, Lane::Bulk);
        let mut client = channel::raft(connection);
        let sending = tokio::time::timeout(ttl, client.install_snapshot(channel::request(chunks, ttl)));
        let answer = tokio::select! {
            biased;
            closed = cancel => return Err(StreamingError::Closed(closed)),
            answer = sending => answer,
            () = stalled(progress) => {
                return Err(StreamingError::Timeout(self.timeout(RPCTypes::InstallSnapshot, STALL_TIMEOUT)));
            }
        };
        if let Some(error) = failure.get() {
            return Err(StorageError::from(StorageIoError::read_snapshot(Some(meta.signature()), error.clone())).into());
        }
        let late = || StreamingError::Timeout(self.timeout(RPCTypes::InstallSnapshot, ttl));
        let answer = answer.map_err(|_elapsed| late())?;
        if !answer.as_ref().is_err_and(is_late) {
            attempt.answered();
        }
        let answer = answer.map_err(|status| {
            if is_late(&status) { late() } else { StreamingError::Unreachable(Unreachable::new(&status)) }
        })?;
        let answered = wire::vote_from(answer.into_inner().vote)
            .map_err(|error| StreamingError::Network(NetworkError::new(&error)))?;
        if answered == vote {
            self.shared.acknowledgements.note(self.target, vote, meta.last_log_id);
        }
        Ok(SnapshotResponse::new(answered))
    }

    fn backoff(&self) -> Backoff {
        let first = self.shared.pause;
        let pauses = wardroom_api::Backoff::new(first, first * 4);
        Backoff::new((0..).map(move |failures| pauses.pause_after(failures)))
    }
}

/// An error after which openraft pauses.
fn unreachable(reason: &str) -> RpcError {
    RPCError::Unreachable(Unreachable::new(&AnyError::error(reason)))
}

/// Returns when no chunk was accepted for `STALL_TIMEOUT`, or when the answer takes that long after the last one.
async fn stalled(mut progress: watch::Receiver<()>) {
    loop {
        match tokio::time::timeout(STALL_TIMEOUT, progress.changed()).await {
            Ok(Ok(())) => {}
            Ok(Err(_all_sent)) => return tokio::time::sleep(STALL_TIMEOUT).await,
            Err(_elapsed) => return,
        }
    }
}

/// The messages of a snapshot: the header, then the data. They end early with a reason in `failure` if the disk cannot
/// be read.
fn messages(
    vote: &Vote,
    meta: &SnapshotMeta,
    mut found: SnapshotReader,
    snapshots: Arc<SnapshotStore>,
    failure: Arc<OnceLock<AnyError>>,
) -> impl Iterator<Item = v1::SnapshotChunk> + use<> {
    let header = Some(wire::snapshot_header(vote, meta, found.bytes));
    let data = iter::from_fn(move || match snapshots.run_blocking(|| found.next())? {
        Ok(data) => Some(v1::SnapshotChunk { header: None, data }),
        Err(error) => {
            let _ = failure.set(AnyError::new(&error)); // nothing is read after the first one
            None
        }
    });
    iter::once(v1::SnapshotChunk { header, data: Vec::new() }).chain(data)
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
        commit_notices.may_wait_since = Some(Instant::now());
        assert!(commit_notices.can_wait(commit(2)));
        assert!(!commit_notices.can_wait(commit(2)), "a heartbeat");
        tokio::time::advance(JUST_HEARD).await;
        assert!(!commit_notices.can_wait(commit(3)));
    }
}
