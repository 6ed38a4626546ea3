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
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, VoteRequest};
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
use crate::raft::storage::disk_reserve::DiskSpace;
use crate::raft::storage::encode::DecodeError;
use crate::raft::transport::wire::{self, FollowerError};
use crate::raft::types::{LogId, Membership, SnapshotData, TypeConfig, Vote};

/// Longest wait for the next chunk of a snapshot.
const CHUNK_DEADLINE: Duration = Duration::from_secs(10);
/// Pause before a snapshot is refused for lack of disk space, so that the leader does not send it again at once.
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
    /// Whether the entries from the leader fit on this manager's disk. Entries that do not fit must not be passed to
    /// openraft, because it stops permanently when a write to the log fails.
    async fn has_space_for(&self, vote: Vote, entries: &[v1::Entry]) -> bool {
        if entries.is_empty() {
            return true;
        }
        let log = &self.consensus.log;
        let needed_bytes = space_needed_by(entries);
        let space = log.check_space(needed_bytes).await;
        if space.fits(needed_bytes) {
            return true;
        }

        // A new leader also sends entries that this log already has, to find where the log ends. They need no space.
        let existing_count = entries.iter().take_while(|entry| self.already_has(vote, entry)).count();
        space.fits(space_needed_by(&entries[existing_count..]))
    }

    fn already_has(&self, vote: Vote, entry: &v1::Entry) -> bool {
        entry.position.is_some_and(|position| self.consensus.log.already_has(vote, wire::decode_position(position)))
    }

    /// Checks a message with entries or a heartbeat, passes it to Raft, and returns the response for the leader.
    async fn answer_append(
        &self,
        extensions: &Extensions,
        message: v1::AppendRequest,
    ) -> Result<v1::AppendResponse, Status> {
        let vote = wire::decode_vote(message.vote).map_err(malformed_status)?;
        self.check_message(extensions, &vote)?;
        self.check_not_only_voter()?;
        let has_space = self.has_space_for(vote, &message.entries).await;
        let previous_is_acknowledged = message.previous_is_acknowledged;
        let mut request = wire::decode_append_request(message).map_err(malformed_status)?;

        if replaces_committed_entry(&request, self.consensus.log.head().committed) {
            // The leader contradicts an entry that is committed here. Raft would skip the leader's version as already
            // known, and this manager's state would silently diverge. Stop the manager instead.
            self.consensus.failure.report(LostEntries::ByLeader.to_string());
            return Err(Status::unavailable(LostEntries::ByLeader.to_string()));
        }
        if !has_space {
            // The entries do not fit, so pass the request on without them, as a heartbeat. A leader with entries to
            // send sends no separate heartbeats, so simply refusing would make this manager keep starting elections.
            // The leader sends the entries again later.
            request.entries.clear();
        }

        let response = self.consensus.raft.append_entries(request).await.map_err(stopped_status)?;
        // A conflict means that this log lacks the entry before the new ones. If this manager has acknowledged that
        // entry to the same leader, its disk has lost it.
        if response.is_conflict() && previous_is_acknowledged {
            self.stop_for_lost_entries();
        }
        if response.is_success() {
            self.consensus.elections.clear_lost_leader();
            if !has_space {
                self.consensus.log.warn_full();
                return Err(Status::unavailable(FollowerError::DiskFull.message()));
            }
        }
        Ok(self.append_response(&response))
    }

    /// Takes this manager out of Raft at once, because its log is missing entries that it had acknowledged.
    ///
    /// It also writes a marker to disk and stops the manager. That runs in a separate task, so that it finishes even if
    /// the leader cancels the current gRPC call.
    fn stop_for_lost_entries(&self) {
        let is_already_stopping = self.has_lost_entries.swap(true, Ordering::Relaxed);
        if is_already_stopping {
            return;
        }
        let consensus = self.consensus.clone();
        consensus.elections.suspend();
        tokio::spawn(async move {
            if let Err(error) = consensus.run_blocking(|| lost_entries::mark_entries_lost(&*consensus.disk)) {
                tracing::error!(%error, "cannot record on the disk that this manager has lost entries");
            }
            consensus.failure.report(LostEntries::EarlierCopy.to_string());
        });
    }

    /// Encodes Raft's response to an append. The response also tells the leader whether this manager's disk is full,
    /// whether a request on this manager is waiting for a commit, and that the gRPC call takes further messages.
    fn append_response(&self, response: &AppendEntriesResponse<u64>) -> v1::AppendResponse {
        let disk_left = match self.consensus.log.last_known_space() {
            DiskSpace::Enough => None,
            DiskSpace::Remaining(remaining) => Some(remaining),
        };
        // If no proposal of this manager is waiting to be committed, the leader need not announce commits at once.
        let commit_can_wait = self.consensus.pending.is_empty();
        v1::AppendResponse { disk_left, commit_can_wait, takes_more: true, ..wire::encode_append_response(response) }
    }

    /// Tells a candidate whether this manager would vote for it, without changing this manager's term or vote.
    async fn answer_pre_vote(&self, request: &VoteRequest<u64>) -> Result<v1::VoteResponse, Status> {
        let consensus = &self.consensus;
        let contact = consensus.last_contact().await.map_err(stopped_status)?;
        let timing = consensus.timing.current();
        let is_confirmed_leader = consensus.is_leader() && consensus.status().confirmation_time_left(timing).is_some();
        let answer = timer::decide_pre_vote(&contact, is_confirmed_leader, consensus.log.head().last, request, timing);
        Ok(v1::VoteResponse {
            vote: Some(wire::encode_vote(&contact.vote)),
            granted: answer.granted,
            last: None, // tells the candidate that this manager understood the request as a pre-vote
            is_led: answer.hears_leader,
        })
    }

    /// Checks that a message comes from the manager that its `vote` names, and that this manager still takes part in
    /// Raft.
    fn check_message(&self, extensions: &Extensions, vote: &Vote) -> Result<(), Status> {
        let node_id = calling_manager(extensions)?;
        if self.has_lost_entries.load(Ordering::Relaxed) {
            return Err(Status::unavailable(FollowerError::EntriesLost.message()));
        }

        let raft_id = vote.leader_id.node_id;
        let server_metrics = self.consensus.raft.server_metrics();
        let stored_membership = Arc::clone(&server_metrics.borrow().membership_config);
        if belongs_to_other_node(stored_membership.membership(), raft_id, node_id) {
            return Err(Status::permission_denied(format!("node {node_id} is not the member with raft id {raft_id}")));
        }
        Ok(())
    }

    /// Returns an error if this manager is the only voter, and so must not follow or vote for another manager.
    ///
    /// After this manager was forced to form a new cluster, the former managers may still be running. Following their
    /// leader would undo the changes of the new cluster.
    fn check_not_only_voter(&self) -> Result<(), Status> {
        if self.consensus.status().is_only_voter() {
            return Err(Status::failed_precondition(
                "this manager is the only manager in its cluster and does not follow another manager",
            ));
        }
        Ok(())
    }
}

fn space_needed_by(entries: &[v1::Entry]) -> usize {
    needed_space(entries.iter().map(|entry| entry.payload.len()))
}

/// Whether the leader has an entry of a later term at an index that this manager has already committed. That can happen
/// only if the leader was elected with the vote of a manager that had lost entries.
fn replaces_committed_entry(request: &AppendEntriesRequest<TypeConfig>, committed: Option<LogId>) -> bool {
    let Some(committed) = committed else {
        return false;
    };
    let sent_entries = request.entries.iter().map(|entry| entry.log_id);
    let mut leader_entries = request.prev_log_id.into_iter().chain(sent_entries);
    // Log ids compare by term and leader first, and only then by index. So an id that is greater than `committed`
    // without having a greater index must come from a later leader.
    leader_entries.any(|id| id.index <= committed.index && id > committed)
}

/// Returns the node id of the manager that sent a request, and refuses all other callers.
fn calling_manager(extensions: &Extensions) -> Result<&str, Status> {
    match extensions.get::<Caller>() {
        // Refuse forwarded calls. They only name the original caller in a header, which does not prove that it is that
        // manager.
        Some(Caller { identity: Identity::Manager(node_id), forwarded: false, .. }) => Ok(node_id),
        _ => Err(Status::permission_denied("only managers may send Raft messages")),
    }
}

/// Whether the Raft membership assigns `raft_id` to a node other than `node_id`, which means that the caller is
/// impersonating that node.
///
/// Returns `false` for an id that the membership does not have, because this manager's membership may be outdated.
fn belongs_to_other_node(membership: &Membership, raft_id: u64, node_id: &str) -> bool {
    membership.get_node(&raft_id).is_some_and(|peer| peer.node_id != node_id)
}

#[tonic::async_trait]
impl RaftService for RaftHandler {
    type AppendStream = BoxStream<'static, Result<v1::AppendResponse, Status>>;

    async fn append(
        &self,
        request: Request<Streaming<v1::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let (_, extensions, messages) = request.into_parts();
        let call = IncomingAppends { handler: self.clone(), extensions, messages };
        let responses = stream::try_unfold(call, |mut call| async move {
            let Some(message) = call.messages.message().await? else { return Ok(None) };
            let response = call.handler.answer_append(&call.extensions, message).await?;
            Ok(Some((response, call)))
        });
        Ok(Response::new(responses.take_until(self.stop.clone().cancelled_owned()).boxed()))
    }

    async fn vote(&self, request: Request<v1::VoteRequest>) -> Result<Response<v1::VoteResponse>, Status> {
        let vote = wire::decode_vote(request.get_ref().vote).map_err(malformed_status)?;
        self.check_message(request.extensions(), &vote)?;
        let is_pre_vote = request.get_ref().pre_vote;
        let vote_request = wire::decode_vote_request(request.into_inner()).map_err(malformed_status)?;
        if is_pre_vote {
            return self.answer_pre_vote(&vote_request).await.map(Response::new);
        }

        self.check_not_only_voter()?;
        let response = self.consensus.raft.vote(vote_request).await.map_err(stopped_status)?;
        Ok(Response::new(wire::encode_vote_response(&response)))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<v1::SnapshotChunk>>,
    ) -> Result<Response<v1::SnapshotResponse>, Status> {
        let (_, extensions, mut chunks) = request.into_parts();
        // Refuse a caller that is not a manager before reading anything from it.
        calling_manager(&extensions)?;
        let Some(first_chunk) = next_chunk(&mut chunks).await? else {
            return Err(Status::invalid_argument("the snapshot stream is empty"));
        };
        let header = first_chunk.header.ok_or_else(|| Status::invalid_argument("the snapshot has no header"))?;
        let size = header.size;
        let (vote, meta) = wire::decode_snapshot_header(header).map_err(malformed_status)?;
        self.check_message(&extensions, &vote)?;
        self.check_not_only_voter()?;

        // Raft stops permanently if it cannot install a snapshot. So refuse a snapshot here if it does not fit on the
        // disk, or cannot be decoded. The leader then tries again. `receive_pieces` refuses one above the size limit.
        if size <= SNAPSHOT_MAX && !self.consensus.snapshots.make_space(size) {
            // Answer late, so that the leader does not send the snapshot again at once.
            tokio::time::sleep(SNAPSHOT_PAUSE).await;
            return Err(Status::unavailable("the disk of this manager has no room for the snapshot"));
        }
        let pieces = receive_pieces(first_chunk.data, size, &mut chunks).await?;
        let state = self
            .consensus
            .run_blocking(|| State::decode_pieces(&mut pieces.into_iter()))
            .map_err(|error| Status::invalid_argument(format!("the snapshot cannot be decoded: {error}")))?;

        let snapshot = Snapshot { meta, snapshot: Box::new(SnapshotData::InMemory(state)) };
        let response = self.consensus.raft.install_full_snapshot(vote, snapshot).await.map_err(stopped_status)?;
        Ok(Response::new(v1::SnapshotResponse { vote: Some(wire::encode_vote(&response.vote)) }))
    }
}

/// A long-lived call in which the leader sends entries and heartbeats.
struct IncomingAppends {
    handler: RaftHandler,
    /// The extensions of the call's request, which identify the caller.
    extensions: Extensions,
    messages: Streaming<v1::AppendRequest>,
}

/// The stream of messages in which a snapshot arrives.
trait Chunks: Stream<Item = Result<v1::SnapshotChunk, Status>> + Unpin {}
impl<S: Stream<Item = Result<v1::SnapshotChunk, Status>> + Unpin> Chunks for S {}

/// Receives the rest of a snapshot's data, and checks that all pieces add up to `size` bytes. The pieces are not
/// joined, so that each can be freed as soon as it is decoded.
async fn receive_pieces(first_piece: Vec<u8>, size: u64, chunks: &mut impl Chunks) -> Result<Vec<Vec<u8>>, Status> {
    if size > SNAPSHOT_MAX {
        return Err(Status::resource_exhausted(format!(
            "a snapshot of {size} bytes exceeds the limit of {SNAPSHOT_MAX}"
        )));
    }

    let mut received_bytes = first_piece.len() as u64;
    let mut pieces = vec![first_piece];
    while let Some(chunk) = next_chunk(chunks).await? {
        received_bytes += chunk.data.len() as u64;
        if received_bytes > size {
            break;
        }
        pieces.push(chunk.data);
    }

    if received_bytes != size {
        let message = format!("the snapshot should have {size} bytes, but {received_bytes} were received");
        return Err(Status::invalid_argument(message));
    }
    Ok(pieces)
}

async fn next_chunk(chunks: &mut impl Chunks) -> Result<Option<v1::SnapshotChunk>, Status> {
    match tokio::time::timeout(CHUNK_DEADLINE, chunks.next()).await {
        Ok(chunk) => chunk.transpose(),
        Err(_elapsed) => Err(Status::deadline_exceeded("the next chunk of the snapshot did not arrive in time")),
    }
}

#[allow(clippy::needless_pass_by_value)] // so that it can be passed to `map_err`
fn malformed_status(error: DecodeError) -> Status {
    Status::invalid_argument(format!("malformed Raft message: {error}"))
}

#[allow(clippy::needless_pass_by_value)] // so that it can be passed to `map_err`
fn stopped_status(error: impl std::fmt::Display) -> Status {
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
            calling_manager(request.extensions()).map(str::to_owned).ok()
        };
        assert_eq!(checks(Identity::Manager("ada".into()), false).as_deref(), Some("ada"));
        assert_eq!(checks(Identity::Manager("ada".into()), true), None);
        assert_eq!(checks(Identity::Worker("ada".into()), false), None);
        assert!(calling_manager(&Extensions::new()).is_err());
    }

    #[tokio::test]
    async fn a_snapshot_that_ends_early_or_late_is_refused() {
        let collected = async |first: &str, others: &[&str]| {
            let chunk = |data: &&str| Ok(v1::SnapshotChunk { header: None, data: data.as_bytes().to_vec() });
            let mut others = futures_util::stream::iter(others.iter().map(chunk));
            let pieces = receive_pieces(first.as_bytes().to_vec(), 5, &mut others).await;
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
        let membership = Membership::new(vec![[1, 2].into()], nodes);
        assert!(!belongs_to_other_node(&membership, 1, "ada"));
        assert!(!belongs_to_other_node(&membership, 3, "cleo"));
        assert!(!belongs_to_other_node(&Membership::default(), 1, "ada"));
        assert!(belongs_to_other_node(&membership, 2, "ada"));
        assert!(belongs_to_other_node(&membership, 1, "cleo"));
        assert!(!belongs_to_other_node(&membership, 3, "ada"), "the node left and joined again with a new id");
    }
}
