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

use crate::auth::caller::Caller;
use crate::context::Context;
use crate::net::Peer;
use crate::net::channel_pool::{ChannelPool, Lane};

use crate::status_table::{FIRST_WITH_TIME, ManagerStatuses, StatusEntry};

/// Interval after which an unchanged status is sent again, to show that the manager is running.
const REPEAT_INTERVAL: Duration = Duration::from_secs(2);
/// How long a stream may be silent before its manager counts as lost.
const STATUS_TIMEOUT: Duration = Duration::from_secs(6);
/// Pause before a lost stream is opened again.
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
    Silent,
}

struct PeerHandler {
    status: watch::Receiver<v1::ManagerStatus>,
    context: Context,
}

/// Creates the service that streams `status`. Its streams end when the manager stops.
pub(crate) fn service(status: watch::Receiver<v1::ManagerStatus>, context: &Context) -> PeerServer<impl PeerService> {
    PeerServer::new(PeerHandler { status, context: context.clone() })
}

impl PeerHandler {
    /// Checks that the current leader asks for the election, and asks in its own term. Any other request would cost the
    /// cluster its leader.
    fn check_election_request(&self, request: &Request<v1::ElectRequest>) -> Result<(), ElectionRefusal> {
        let known = self.context.leadership.borrow().clone();
        let caller = request.extensions().get::<Caller>().filter(|caller| !caller.forwarded);
        let caller = caller.and_then(|caller| caller.identity.node_id());
        let leader = known.leader.as_ref().map(|leader| leader.node_id.as_str());
        if caller.is_none() || caller != leader {
            return Err(ElectionRefusal::NotFromLeader);
        }
        let asked = request.get_ref().term;
        if asked != known.term {
            return Err(ElectionRefusal::OtherTerm { requested: asked, current: known.term });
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
        let feed = repeated(self.status.clone()).take_until(stop.cancelled_owned());
        // Also a repeated status tells what this manager's clock shows now.
        let timed = feed.map(move |status| Ok(v1::ManagerStatus { at_ms: clock.now_ms(), ..status }));
        Ok(Response::new(timed.boxed()))
    }

    async fn elect(&self, request: Request<v1::ElectRequest>) -> Result<Response<v1::ElectResponse>, Status> {
        self.check_election_request(&request).map_err(|refusal| Status::failed_precondition(refusal.to_string()))?;
        tracing::info!(term = request.get_ref().term, "the leader is stepping down in favor of this manager");
        if !self.context.consensus.elect().await {
            return Err(Status::unavailable("this manager has stopped"));
        }
        Ok(Response::new(v1::ElectResponse { term: request.get_ref().term }))
    }

    async fn keys(&self, request: Request<v1::KeysRequest>) -> Result<Response<v1::KeysResponse>, Status> {
        key_transfer::answer(&self.context, &request).await.map(Response::new)
    }

    async fn note(&self, request: Request<v1::NoteRequest>) -> Result<Response<v1::NoteResponse>, Status> {
        lock_audit::record(&self.context, request.into_inner()).await.map(Response::new)
    }

    async fn propose(&self, request: Request<v1::ProposeRequest>) -> Result<Response<v1::ProposeResponse>, Status> {
        self.context.proposer.answer(request).await.map(Response::new)
    }
}

/// Streams each new status. Repeats the last one if nothing has changed for a while.
fn repeated(status: watch::Receiver<v1::ManagerStatus>) -> impl Stream<Item = v1::ManagerStatus> + Send {
    futures_util::stream::unfold((status, true), |(mut status, first)| async move {
        if !first && matches!(tokio::time::timeout(REPEAT_INTERVAL, status.changed()).await, Ok(Err(_))) {
            return None;
        }
        let latest = status.borrow_and_update().clone();
        Some((latest, (status, false)))
    })
}

/// A manager that moves to another address is followed anew.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct PeerKey {
    node_id: String,
    address: String,
}

/// Follows the statuses of this manager and of every other member.
pub(crate) async fn follow_all(
    managers: ManagerStatuses,
    own: watch::Receiver<v1::ManagerStatus>,
    mut members: watch::Receiver<Vec<Peer>>,
    channels: ChannelPool,
) {
    let me = own.borrow().node_id.clone();
    // Dropping a task stops it.
    let mut following: BTreeMap<PeerKey, AbortOnDropHandle<()>> = BTreeMap::new();
    let mut own = WatchStream::new(own);
    loop {
        let current = members.borrow_and_update().clone();
        let key = |peer: &Peer| PeerKey { node_id: peer.node_id.clone(), address: peer.address.clone() };
        following.retain(|known, _| current.iter().any(|peer| key(peer) == *known));
        for peer in current.iter().filter(|peer| peer.node_id != me) {
            let start = || tokio::spawn(follow(managers.clone(), peer.clone(), channels.clone()));
            following.entry(key(peer)).or_insert_with(|| AbortOnDropHandle::new(start()));
        }
        let known = current.iter().map(|peer| peer.node_id.as_str()).chain([me.as_str()]).collect();
        // The list is empty until Raft has read its log, or has been contacted by a leader.
        if !current.is_empty() {
            managers.keep(&known);
        }
        loop {
            tokio::select! {
                biased;
                changed = members.changed() => if changed.is_ok() { break } else { return },
                Some(latest) = own.next() => managers.note(&me, StatusEntry::Status(Arc::new(latest))),
            }
        }
    }
}

async fn follow(managers: ManagerStatuses, peer: Peer, channels: ChannelPool) {
    loop {
        let reason = follow_once(&managers, &peer, &channels).await;
        managers.note(&peer.node_id, StatusEntry::Lost(reason.to_string()));
        tokio::time::sleep(PAUSE).await;
    }
}

/// Follows one manager until its stream ends, and returns the reason.
async fn follow_once(managers: &ManagerStatuses, peer: &Peer, channels: &ChannelPool) -> FollowError {
    // Open a connection for urgent calls too, so that a later election does not have to wait for a handshake.
    if let Err(reason) = warm(peer, channels).await {
        return reason;
    }
    let mut feed = match open(peer, channels, Lane::Bulk).await {
        Ok(feed) => feed,
        Err(reason) => return reason,
    };
    loop {
        match tokio::time::timeout(STATUS_TIMEOUT, feed.message()).await {
            Ok(Ok(Some(status))) if status.node_id == peer.node_id => {
                // Managers of older versions repeat an old time.
                if status.format >= FIRST_WITH_TIME {
                    managers.note_clock(&peer.node_id, status.at_ms);
                }
                managers.note(&peer.node_id, StatusEntry::Status(Arc::new(status)));
            }
            Ok(Ok(Some(_))) => return FollowError::OtherManager { address: peer.address.clone() },
            Ok(Ok(None)) => return FollowError::Stopped,
            Ok(Err(status)) => return FollowError::Call(Box::new(status)),
            Err(_elapsed) => return FollowError::Silent,
        }
    }
}

async fn open(peer: &Peer, channels: &ChannelPool, lane: Lane) -> Result<Streaming<v1::ManagerStatus>, FollowError> {
    let (connection, attempt) = channels.attempt(peer, lane);
    let mut client = channel::peer(connection);
    let opened = tokio::time::timeout(STATUS_TIMEOUT, client.follow(v1::FollowRequest {})).await;
    let answer = opened.map_err(|_elapsed| FollowError::NoAnswer { address: peer.address.clone() })?;
    attempt.answered();
    let feed = answer.map_err(Box::new)?;
    Ok(feed.into_inner())
}

async fn warm(peer: &Peer, channels: &ChannelPool) -> Result<(), FollowError> {
    open(peer, channels, Lane::Urgent).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_unchanged_status_is_repeated() {
        let (sender, status) = watch::channel(v1::ManagerStatus::default());
        let mut feed = Box::pin(repeated(status));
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
