//! Serves the calls between managers that are not Raft's: statuses, forwarded proposals, keys and lock events.
//!
//! This file publishes this manager's status to the other managers, and follows theirs.

pub(crate) mod key_transfer;
pub(crate) mod lock_audit;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use tokio::sync::watch;
use tokio_stream::wrappers::WatchStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Request, Response, Status, Streaming};
use wardroom_api::v1::peer_server::{Peer as PeerService, PeerServer};
use wardroom_api::{channel, v1};
use wardroom_state::Feature;

use crate::auth::caller::Caller;
use crate::context::Context;
use crate::net::Peer;
use crate::net::channel_pool::{ChannelPool, Lane};
use crate::status_table::{ManagerStatuses, StatusEntry};

/// Interval after which an unchanged status is sent again, to show that the manager is running.
const REPEAT_INTERVAL: Duration = Duration::from_secs(2);
/// How long a manager may send no status before it counts as unreachable.
const STATUS_TIMEOUT: Duration = Duration::from_secs(6);
/// How long to wait before reconnecting to another manager after its stream of statuses has ended.
const PAUSE: Duration = Duration::from_secs(1);

/// Why this manager starts no election although it was asked to.
#[derive(Debug, thiserror::Error)]
enum ElectionRefusal {
    #[error("only the leader may ask for an election")]
    NotFromLeader,
    #[error("term {requested} is not the current term, {current}")]
    OtherTerm { requested: u64, current: u64 },
}

/// Why the statuses of another manager do not arrive.
#[derive(Debug, thiserror::Error)]
enum FollowError {
    #[error("no response from {address}")]
    NoAnswer { address: String },
    #[error("{}", .0.message())]
    Call(#[from] Box<Status>),
    #[error("{address} sent the status of another manager")]
    OtherManager { address: String },
    #[error("the manager stopped")]
    Stopped,
    #[error("no status for {} s", STATUS_TIMEOUT.as_secs())]
    Timeout,
}

struct PeerHandler {
    status: watch::Receiver<v1::ManagerStatus>,
    context: Context,
}

/// Creates the gRPC service that other managers call. Among other things, it streams `status` to them until this
/// manager stops.
pub(crate) fn service(status: watch::Receiver<v1::ManagerStatus>, context: &Context) -> PeerServer<impl PeerService> {
    PeerServer::new(PeerHandler { status, context: context.clone() })
}

impl PeerHandler {
    /// Checks that a request to start an election comes from the current leader, and is for the current term. A leader
    /// sends such a request when it steps down. Obeying any other request would depose a working leader.
    fn check_election_request(&self, request: &Request<v1::ElectRequest>) -> Result<(), ElectionRefusal> {
        let leadership = self.context.leadership.borrow().clone();
        let (Some(caller), Some(leader)) = (request.extensions().get::<Caller>(), &leadership.leader) else {
            return Err(ElectionRefusal::NotFromLeader);
        };
        if caller.forwarded || caller.identity.node_id() != Some(leader.node_id.as_str()) {
            return Err(ElectionRefusal::NotFromLeader);
        }

        let requested_term = request.get_ref().term;
        if requested_term != leadership.term {
            return Err(ElectionRefusal::OtherTerm { requested: requested_term, current: leadership.term });
        }
        Ok(())
    }
}

#[tonic::async_trait]
impl PeerService for PeerHandler {
    type FollowStream = futures_util::stream::BoxStream<'static, Result<v1::ManagerStatus, Status>>;

    async fn follow(&self, _: Request<v1::FollowRequest>) -> Result<Response<Self::FollowStream>, Status> {
        let stop = self.context.stop.clone();
        let clock = Arc::clone(&self.context.clock);
        let statuses = status_stream(self.status.clone()).take_until(stop.cancelled_owned());
        // Stamp even a repeated status with the current time, because the other managers use `at_ms` to compare their
        // clocks with this one.
        let statuses = statuses.map(move |status| Ok(v1::ManagerStatus { at_ms: clock.now_ms(), ..status }));
        Ok(Response::new(statuses.boxed()))
    }

    async fn elect(&self, request: Request<v1::ElectRequest>) -> Result<Response<v1::ElectResponse>, Status> {
        self.check_election_request(&request).map_err(|refusal| Status::failed_precondition(refusal.to_string()))?;
        tracing::info!(term = request.get_ref().term, "the leader is stepping down in favor of this manager");
        if self.context.consensus.start_election().await.is_err() {
            return Err(Status::unavailable("this manager has stopped"));
        }
        Ok(Response::new(v1::ElectResponse { term: request.get_ref().term }))
    }

    async fn keys(&self, request: Request<v1::KeysRequest>) -> Result<Response<v1::KeysResponse>, Status> {
        key_transfer::send_keys(&self.context, &request).await.map(Response::new)
    }

    async fn note(&self, request: Request<v1::NoteRequest>) -> Result<Response<v1::NoteResponse>, Status> {
        lock_audit::record_on_leader(&self.context, request.into_inner()).await.map(Response::new)
    }

    async fn propose(&self, request: Request<v1::ProposeRequest>) -> Result<Response<v1::ProposeResponse>, Status> {
        self.context.proposer.answer_forwarded(request).await.map(Response::new)
    }
}

/// Streams the current status, and then each new one. Repeats the last status if nothing has changed for a while.
fn status_stream(status: watch::Receiver<v1::ManagerStatus>) -> impl Stream<Item = v1::ManagerStatus> + Send {
    futures_util::stream::unfold((status, true), |(mut status, is_first)| async move {
        // Wait for a change, but send the status after `REPEAT_INTERVAL` even without one.
        if !is_first && let Ok(Err(_closed)) = tokio::time::timeout(REPEAT_INTERVAL, status.changed()).await {
            return None;
        }
        let latest = status.borrow_and_update().clone();
        Some((latest, (status, false)))
    })
}

/// The key for the background task that receives another manager's statuses. It includes the address, so that a new
/// task is started when that manager's address changes.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct PeerKey {
    node_id: String,
    address: String,
}

impl From<&Peer> for PeerKey {
    fn from(peer: &Peer) -> Self {
        Self { node_id: peer.node_id.clone(), address: peer.address.clone() }
    }
}

/// Keeps the table `managers` up to date with the latest status of every Raft member, including this manager. It spawns
/// one task for each other member, which receives that member's statuses.
pub(crate) async fn follow_all(
    managers: ManagerStatuses,
    own_status: watch::Receiver<v1::ManagerStatus>,
    mut members: watch::Receiver<Vec<Peer>>,
    channels: ChannelPool,
) {
    let own_node_id = own_status.borrow().node_id.clone();
    // Removing a task from this map stops it.
    let mut tasks: BTreeMap<PeerKey, AbortOnDropHandle<()>> = BTreeMap::new();
    let mut own_statuses = WatchStream::new(own_status);
    loop {
        let peers = members.borrow_and_update().clone();
        tasks.retain(|key, _| peers.iter().any(|peer| PeerKey::from(peer) == *key));
        for peer in peers.iter().filter(|peer| peer.node_id != own_node_id) {
            tasks.entry(PeerKey::from(peer)).or_insert_with(|| {
                AbortOnDropHandle::new(tokio::spawn(follow_manager(managers.clone(), peer.clone(), channels.clone())))
            });
        }

        // Forget the statuses of managers that have left. Skip that if the member list is empty, which only means that
        // Raft has not read its log yet, or has not been contacted by a leader.
        if !peers.is_empty() {
            let node_ids = peers.iter().map(|peer| peer.node_id.as_str()).chain([own_node_id.as_str()]).collect();
            managers.retain_members(&node_ids);
        }

        // Record this manager's own statuses until the members change.
        loop {
            tokio::select! {
                biased;
                changed = members.changed() => if changed.is_ok() { break } else { return },
                Some(status) = own_statuses.next() => {
                    managers.record_status(&own_node_id, StatusEntry::Status(Arc::new(status)));
                }
            }
        }
    }
}

/// Records the statuses of another manager, and reconnects whenever its stream ends. Never returns.
async fn follow_manager(managers: ManagerStatuses, peer: Peer, channels: ChannelPool) {
    loop {
        let reason = follow_until_error(&managers, &peer, &channels).await;
        managers.record_status(&peer.node_id, StatusEntry::Unreachable(reason.to_string()));
        tokio::time::sleep(PAUSE).await;
    }
}

/// Records the statuses of another manager until its stream ends, and returns the reason.
async fn follow_until_error(managers: &ManagerStatuses, peer: &Peer, channels: &ChannelPool) -> FollowError {
    // The statuses arrive on the bulk connection. Open the urgent connection too, with a throwaway stream, so that a
    // later election does not have to wait for a TLS handshake.
    match open_status_stream(peer, channels, Lane::Urgent).await {
        Ok(unused_stream) => drop(unused_stream),
        Err(reason) => return reason,
    }
    let mut statuses = match open_status_stream(peer, channels, Lane::Bulk).await {
        Ok(statuses) => statuses,
        Err(reason) => return reason,
    };

    loop {
        let status = match tokio::time::timeout(STATUS_TIMEOUT, statuses.message()).await {
            Ok(Ok(Some(status))) => status,
            Ok(Ok(None)) => return FollowError::Stopped,
            Ok(Err(error)) => return FollowError::Call(Box::new(error)),
            Err(_elapsed) => return FollowError::Timeout,
        };
        if status.node_id != peer.node_id {
            return FollowError::OtherManager { address: peer.address.clone() };
        }
        // Managers of older versions do not update the time in a repeated status, so their clocks are ignored.
        if Feature::CLOCK_IN_STATUS.is_in(status.format) {
            managers.record_clock(&peer.node_id, status.at_ms);
        }
        managers.record_status(&peer.node_id, StatusEntry::Status(Arc::new(status)));
    }
}

async fn open_status_stream(
    peer: &Peer,
    channels: &ChannelPool,
    lane: Lane,
) -> Result<Streaming<v1::ManagerStatus>, FollowError> {
    let (connection, attempt) = channels.start_attempt(peer, lane);
    let mut client = channel::peer(connection);
    let Ok(response) = tokio::time::timeout(STATUS_TIMEOUT, client.follow(v1::FollowRequest {})).await else {
        return Err(FollowError::NoAnswer { address: peer.address.clone() });
    };
    attempt.mark_answered();
    Ok(response.map_err(Box::new)?.into_inner())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_unchanged_status_is_repeated() {
        let (sender, status) = watch::channel(v1::ManagerStatus::default());
        let mut feed = Box::pin(status_stream(status));
        assert_eq!(feed.next().await.map(|latest| latest.applied), Some(0));
        sender.send_modify(|latest| latest.applied = 7);
        assert_eq!(feed.next().await.map(|latest| latest.applied), Some(7));
        let before = tokio::time::Instant::now();
        assert_eq!(feed.next().await.map(|latest| latest.applied), Some(7));
        assert_eq!(before.elapsed(), REPEAT_INTERVAL);
        drop(sender);
        assert!(feed.next().await.is_none());
    }
}
