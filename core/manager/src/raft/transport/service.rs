//! Answers the Raft messages of the other managers.
//!
//! Accepts only manager certificates. A caller may not act for another manager: the Raft id in its vote and the node in
//! its certificate must agree with the membership known here.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt};
use openraft::Snapshot;
use openraft::raft::{AppendEntriesResponse, VoteRequest};
use tokio_util::sync::CancellationToken;
use tonic::{Extensions, Request, Response, Status, Streaming};
use wardroom_api::v1;
use wardroom_api::v1::raft_server::Raft as RaftService;
use wardroom_state::State;

use crate::auth::caller::{Caller, Identity};
use crate::entry_limits::needed_space;
use crate::raft::Consensus;
use crate::raft::election::timer;
use crate::raft::recovery::lost_entries::{self, LostEntries};
use crate::raft::storage::disk_reserve::Room;
use crate::raft::storage::encode::DecodeError;
use crate::raft::transport::wire;
use crate::raft::types::{LogId, Membership, SnapshotData, Vote};

/// Longest wait for the next chunk of a snapshot.
const CHUNK_DEADLINE: Duration = Duration::from_secs(10);
/// Pause after a snapshot for which this disk has no room. Raft would stop for good if it could not be installed.
const SNAPSHOT_PAUSE: Duration = Duration::from_secs(2);
/// Largest snapshot accepted from a peer, in bytes.
const SNAPSHOT_MAX: u64 = 512 * 1024 * 1024;

#[derive(Clone)]
pub(crate) struct RaftHandler {
    pub(crate) consensus: Consensus,
    pub(crate) stop: CancellationToken,
    pub(crate) has_lost_entries: Arc<AtomicBool>,
}

impl RaftHandler {
    /// Whether the entries fit on this disk. They are refused otherwise, because openraft stops for good when an append
    /// fails.
    async fn has_room(&self, vote: Vote, entries: &[v1::Entry]) -> bool {
        let log = &self.consensus.log;
        let needed = |entries: &[v1::Entry]| needed_space(entries.iter().map(|entry| entry.payload.len()));
        if entries.is_empty() {
            return true;
        }
        let room = log.room(needed(entries)).await;
        // A new leader sends entries that this log has already, to find its end. They need no space.
        let is_here = |entry: &&v1::Entry| entry.position.is_some_and(|at| log.has(vote, wire::position_from(at)));
        room.fits(needed(entries)) || room.fits(needed(&entries[entries.iter().take_while(is_here).count()..]))
    }

    /// Passes the entries, or a heartbeat, to Raft.
    async fn answer_append(
        &self,
        sender: &Extensions,
        append: v1::AppendRequest,
    ) -> Result<v1::AppendResponse, Status> {
        let vote = wire::vote_from(append.vote).map_err(malformed)?;
        self.check_message(sender, &vote)?;
        self.check_may_follow()?;
        let has_room = self.has_room(vote, &append.entries).await;
        let is_acknowledged = append.previous_is_acknowledged;
        let mut append = wire::append_from(append).map_err(malformed)?;
        let sent = append.prev_log_id.into_iter().chain(append.entries.iter().map(|entry| entry.log_id));
        if replaces_committed(self.consensus.log.head().committed, sent) {
            // Raft would take the entries for the ones that it has, and this state would differ from the others'.
            self.consensus.failure.report(LostEntries::ByLeader.to_string());
            return Err(Status::unavailable(LostEntries::ByLeader.to_string()));
        }
        if !has_room {
            // Raft still gets the request. A leader with entries to send sends no heartbeats, so this manager would
            // start election after election. The leader retries the entries.
            append.entries.clear();
        }
        let answer = self.consensus.raft.append_entries(append).await.map_err(stopped)?;
        if answer.is_conflict() && is_acknowledged {
            self.stop_for_lost_entries();
        }
        if answer.is_success() {
            self.consensus.elections.note_lost(None);
            if !has_room {
                self.consensus.log.warn_full();
                return Err(Status::unavailable(wire::DISK_FULL));
            }
        }
        Ok(self.append_answer(&answer))
    }

    /// Leaves Raft at once. The answer does not wait for the disk, because the leader might not wait for the answer.
    fn stop_for_lost_entries(&self) {
        if self.has_lost_entries.swap(true, Ordering::Relaxed) {
            return;
        }
        let consensus = self.consensus.clone();
        consensus.elections.hold(true);
        tokio::spawn(async move {
            if let Err(error) = consensus.run_blocking(|| lost_entries::note_lost(&*consensus.disk)) {
                tracing::error!(%error, "cannot record on the disk that this manager has lost entries");
            }
            consensus.failure.report(LostEntries::EarlierCopy.to_string());
        });
    }

    /// The answer to an append. It tells the leader at once when this disk becomes full.
    fn append_answer(&self, answer: &AppendEntriesResponse<u64>) -> v1::AppendResponse {
        let disk_left = match self.consensus.log.last_known_room() {
            Room::Enough => None,
            Room::Last(left) => Some(left),
        };
        let commit_can_wait = self.consensus.pending.is_empty();
        v1::AppendResponse { disk_left, commit_can_wait, takes_more: true, ..wire::append_answer(answer) }
    }

    /// Tells a candidate whether this manager would vote for it. Nothing changes.
    async fn pre_vote(&self, ballot: &VoteRequest<u64>) -> Result<v1::VoteResponse, Status> {
        let consensus = &self.consensus;
        let contact = consensus.contact().await.map_err(stopped)?;
        let timing = consensus.timing.now();
        let leads = consensus.leads() && consensus.view().confirmation_left(timing).is_some();
        let answer = timer::pre_vote(&contact, leads, consensus.log.head().last, ballot, timing);
        Ok(v1::VoteResponse {
            vote: Some(wire::vote(&contact.vote)),
            granted: answer.granted,
            last: None, // marks an answer to a pre-vote
            is_led: answer.is_led,
        })
    }

    /// Checks who sends a message, and that this manager still takes part.
    fn check_message(&self, request: &Extensions, vote: &Vote) -> Result<(), Status> {
        let node_id = manager(request)?;
        if self.has_lost_entries.load(Ordering::Relaxed) {
            return Err(Status::unavailable(wire::ENTRIES_LOST));
        }
        let raft_id = vote.leader_id.node_id;
        let metrics = self.consensus.raft.server_metrics();
        let known = Arc::clone(&metrics.borrow().membership_config);
        if contradicts(known.membership(), raft_id, node_id) {
            return Err(Status::permission_denied(format!("node {node_id} is not the member with raft id {raft_id}")));
        }
        Ok(())
    }

    /// Refuses to follow or elect another manager while this one is the only voter, because none can lead its cluster
    /// then. After a forced new cluster, the old managers may still run. Their leader would undo the changes of the new
    /// cluster.
    fn check_may_follow(&self) -> Result<(), Status> {
        if self.consensus.view().is_only_voter() {
            return Err(Status::failed_precondition(
                "this manager is the only manager in its cluster and does not follow another manager",
            ));
        }
        Ok(())
    }
}

/// Whether a leader has an entry of a later term where this log has a committed one. That takes a majority in which
/// some manager has lost entries.
fn replaces_committed(committed: Option<LogId>, mut sent: impl Iterator<Item = LogId>) -> bool {
    committed.is_some_and(|committed| sent.any(|id| id.index <= committed.index && id > committed))
}

/// The node id of the calling manager.
fn manager(request: &Extensions) -> Result<&str, Status> {
    match request.get::<Caller>() {
        // A call forwarded for another manager does not prove that manager's identity.
        Some(Caller { identity: Identity::Manager(node_id), forwarded: false, .. }) => Ok(node_id),
        _ => Err(Status::permission_denied("only managers may send Raft messages")),
    }
}

/// Whether the membership assigns the Raft id to another node. A Raft id always belongs to the same node. An outdated
/// membership may lack the id, or list the node under an earlier one; neither is a contradiction.
fn contradicts(known: &Membership, raft_id: u64, node_id: &str) -> bool {
    known.get_node(&raft_id).is_some_and(|peer| peer.node_id != node_id)
}

#[tonic::async_trait]
impl RaftService for RaftHandler {
    type AppendStream = BoxStream<'static, Result<v1::AppendResponse, Status>>;

    async fn append(
        &self,
        request: Request<Streaming<v1::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let (_, sender, messages) = request.into_parts();
        let answers =
            stream::try_unfold((self.clone(), sender, messages), |(handler, sender, mut messages)| async move {
                let Some(append) = messages.message().await? else { return Ok(None) };
                let answer = handler.answer_append(&sender, append).await?;
                Ok(Some((answer, (handler, sender, messages))))
            });
        Ok(Response::new(answers.take_until(self.stop.clone().cancelled_owned()).boxed()))
    }

    async fn vote(&self, request: Request<v1::VoteRequest>) -> Result<Response<v1::VoteResponse>, Status> {
        let vote = wire::vote_from(request.get_ref().vote).map_err(malformed)?;
        self.check_message(request.extensions(), &vote)?;
        let is_pre_vote = request.get_ref().pre_vote;
        let ballot = wire::ballot_from(request.into_inner()).map_err(malformed)?;
        if is_pre_vote {
            return self.pre_vote(&ballot).await.map(Response::new);
        }
        self.check_may_follow()?;
        let answer = self.consensus.raft.vote(ballot).await.map_err(stopped)?;
        Ok(Response::new(wire::ballot_answer(&answer)))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<v1::SnapshotChunk>>,
    ) -> Result<Response<v1::SnapshotResponse>, Status> {
        let (_, extensions, mut chunks) = request.into_parts();
        manager(&extensions)?;
        let first = next(&mut chunks).await?.ok_or_else(|| Status::invalid_argument("the snapshot stream is empty"))?;
        let header = first.header.ok_or_else(|| Status::invalid_argument("the snapshot has no header"))?;
        let size = header.size;
        let (vote, meta) = wire::snapshot_header_from(header).map_err(malformed)?;
        self.check_message(&extensions, &vote)?;
        self.check_may_follow()?;
        if size <= SNAPSHOT_MAX && !self.consensus.snapshots.has_room(size) {
            // The leader tries again after this answer.
            tokio::time::sleep(SNAPSHOT_PAUSE).await;
            return Err(Status::unavailable("the disk of this manager has no room for the snapshot"));
        }
        let pieces = collect(first.data, size, &mut chunks).await?;
        // Raft stops a manager that cannot install a snapshot, so bytes that are not a state are refused here.
        let state = self.consensus.run_blocking(|| State::decode_pieces(&mut pieces.into_iter()));
        let state =
            state.map_err(|error| Status::invalid_argument(format!("the snapshot cannot be decoded: {error}")))?;
        let snapshot = Snapshot { meta, snapshot: Box::new(SnapshotData::InMemory(state)) };
        let answer = self.consensus.raft.install_full_snapshot(vote, snapshot).await.map_err(stopped)?;
        Ok(Response::new(v1::SnapshotResponse { vote: Some(wire::vote(&answer.vote)) }))
    }
}

/// The messages of a snapshot.
trait Chunks: Stream<Item = Result<v1::SnapshotChunk, Status>> + Unpin {}
impl<S: Stream<Item = Result<v1::SnapshotChunk, Status>> + Unpin> Chunks for S {}

/// The pieces of a snapshot. They stay apart, so that each can be freed as soon as it is decoded.
async fn collect(first: Vec<u8>, size: u64, chunks: &mut impl Chunks) -> Result<Vec<Vec<u8>>, Status> {
    if size > SNAPSHOT_MAX {
        return Err(Status::resource_exhausted(format!(
            "a snapshot of {size} bytes exceeds the limit of {SNAPSHOT_MAX}"
        )));
    }
    let mut received = first.len() as u64;
    let mut pieces = vec![first];
    while let Some(chunk) = next(chunks).await? {
        received += chunk.data.len() as u64;
        if received > size {
            break;
        }
        pieces.push(chunk.data);
    }
    if received == size {
        return Ok(pieces);
    }
    Err(Status::invalid_argument(format!("the snapshot should have {size} bytes, but {received} were received")))
}

async fn next(chunks: &mut impl Chunks) -> Result<Option<v1::SnapshotChunk>, Status> {
    let chunk = tokio::time::timeout(CHUNK_DEADLINE, chunks.next()).await;
    chunk.map_err(|_| Status::deadline_exceeded("the next chunk of the snapshot did not arrive in time"))?.transpose()
}

#[allow(clippy::needless_pass_by_value)] // shaped for map_err
fn malformed(error: DecodeError) -> Status {
    Status::invalid_argument(format!("malformed Raft message: {error}"))
}

#[allow(clippy::needless_pass_by_value)] // shaped for map_err
fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("Raft has stopped on this manager: {error}"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::net::Peer;

    #[test]
    fn only_an_unforwarded_manager_call_is_accepted() {
        let checks = |identity: Identity, forwarded: bool| {
            let mut request = Request::new(());
            let mut caller = Caller::new(identity, "10.0.0.1:2377");
            caller.forwarded = forwarded;
            request.extensions_mut().insert(caller);
            manager(request.extensions()).map(str::to_owned).ok()
        };
        assert_eq!(checks(Identity::Manager("ada".into()), false).as_deref(), Some("ada"));
        assert_eq!(checks(Identity::Manager("ada".into()), true), None);
        assert_eq!(checks(Identity::Worker("ada".into()), false), None);
        assert!(manager(&Extensions::new()).is_err());
    }

    #[tokio::test]
    async fn a_snapshot_that_ends_early_or_late_is_refused() {
        let collected = async |first: &str, others: &[&str]| {
            let chunk = |data: &&str| Ok(v1::SnapshotChunk { header: None, data: data.as_bytes().to_vec() });
            let mut others = futures_util::stream::iter(others.iter().map(chunk));
            let pieces = collect(first.as_bytes().to_vec(), 5, &mut others).await;
            pieces.is_ok_and(|pieces| pieces.concat() == b"state")
        };
        // Managers of earlier releases send data with the header.
        assert!(collected("st", &["at", "e"]).await);
        assert!(collected("", &["state"]).await);
        assert!(!collected("", &["st", "at"]).await);
        assert!(!collected("", &["state", "s"]).await);
    }

    #[test]
    fn a_caller_may_be_unknown_but_may_not_use_the_id_of_another_node() {
        let peer = |node: &str| Peer { address: String::new(), node_id: node.into() };
        let nodes: BTreeMap<u64, Peer> = [(1, peer("ada")), (2, peer("bob"))].into();
        let known = Membership::new(vec![[1, 2].into()], nodes);
        assert!(!contradicts(&known, 1, "ada"));
        assert!(!contradicts(&known, 3, "cleo"));
        assert!(!contradicts(&Membership::default(), 1, "ada"));
        assert!(contradicts(&known, 2, "ada"));
        assert!(contradicts(&known, 1, "cleo"));
        assert!(!contradicts(&known, 3, "ada"), "the node left and joined again with a new id");
    }
}
