//! Pools mutual-TLS channels to the other managers, two for each of them.
//!
//! Each channel accepts answers only from its own manager. Two lanes for each manager keep a heartbeat from waiting
//! behind a snapshot. A channel connects with its first call. A lane whose calls keep missing their deadlines is
//! replaced, because a broken connection can lose data without ever closing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};
use wardroom_api::net::Net;
use wardroom_api::{Method, channel, v1};
use wardroom_ca::{ExpectPeer, HandshakeError, NodeTls};

use crate::net::Peer;
use crate::net::append_calls::AppendCalls;
use crate::opaque::Opaque;

/// Number of missed deadlines in a row after which a lane is replaced.
const MISSED_DEADLINES_MAX: u32 = 3;
/// After one call that has waited this long for its answer, the lane is replaced at once. A snapshot may be all that is
/// sent on it, and three of them would take minutes.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// Which of the connections to a manager carries a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    /// Heartbeats, votes and forwarded calls.
    Urgent,
    /// Log entries, snapshots and streams.
    Bulk,
}

/// Cheap to clone. All clones share the pool.
#[derive(Clone)]
pub(crate) struct ChannelPool(Opaque<Inner>);

struct Inner {
    net: Arc<dyn Net>,
    tls: NodeTls,
    pool: Mutex<BTreeMap<LinkKey, Link>>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LinkKey {
    lane: Lane,
    peer: Peer,
}

#[derive(Clone)]
struct Link {
    channel: Channel,
    missed: Arc<AtomicU32>,
    appends: Arc<AppendCalls>,
}

impl ChannelPool {
    pub(crate) fn new(net: Arc<dyn Net>, tls: NodeTls) -> Self {
        Self(Opaque::new(Inner { net, tls, pool: Mutex::default() }))
    }

    /// Returns a channel on which only `peer` can answer, and a guard that counts missed deadlines on it.
    pub(crate) fn attempt(&self, peer: &Peer, lane: Lane) -> (Channel, CallAttempt) {
        let link = self.link(peer, lane);
        let channel = link.channel.clone();
        let began = Instant::now();
        (channel, CallAttempt { channels: self.clone(), key: key(peer, lane), link, began, answered: false })
    }

    /// Makes one call. A missed deadline counts against the lane.
    pub(crate) async fn call<M: Method>(
        &self,
        peer: &Peer,
        lane: Lane,
        message: M,
        time_limit: Duration,
    ) -> Result<M::Answer, Status> {
        self.send(peer, lane, channel::request(message, time_limit), time_limit).await
    }

    /// Like [`Self::call`], for a request that has its metadata.
    pub(crate) async fn send<M: Method>(
        &self,
        peer: &Peer,
        lane: Lane,
        request: Request<M>,
        time_limit: Duration,
    ) -> Result<M::Answer, Status> {
        let (connection, attempt) = self.attempt(peer, lane);
        attempt.within(time_limit, channel::call(connection, request)).await.map(Response::into_inner)
    }

    /// Sends a message with log entries, or a heartbeat.
    pub(crate) async fn append(
        &self,
        peer: &Peer,
        lane: Lane,
        message: v1::AppendRequest,
        time_limit: Duration,
    ) -> Result<v1::AppendResponse, Status> {
        let (connection, attempt) = self.attempt(peer, lane);
        let appends = Arc::clone(&attempt.link.appends);
        attempt.within(time_limit, appends.send(connection, message)).await
    }

    fn link(&self, peer: &Peer, lane: Lane) -> Link {
        let mut pool = self.0.pool.lock();
        pool.entry(key(peer, lane)).or_insert_with(|| self.open(peer)).clone()
    }

    fn open(&self, peer: &Peer) -> Link {
        let net = Arc::clone(&self.0.net);
        let tls = self.0.tls.clone();
        let peer = peer.clone();
        let channel = channel::lazy(move || {
            let net = Arc::clone(&net);
            let tls = tls.clone();
            let peer = peer.clone();
            async move {
                let stream = net.connect(&peer.address).await.map_err(HandshakeError::Stream)?;
                tls.connect(stream, ExpectPeer::Node(peer.node_id)).await
            }
        });
        Link { channel, missed: Arc::default(), appends: Arc::default() }
    }
}

/// Whether the deadline passed without an answer. If tonic's own timer is first, the code is `Cancelled`.
pub(crate) fn is_late(status: &Status) -> bool {
    matches!(status.code(), Code::DeadlineExceeded | Code::Cancelled)
}

fn key(peer: &Peer, lane: Lane) -> LinkKey {
    LinkKey { lane, peer: peer.clone() }
}

/// One call under way. Counts as a missed deadline if it is dropped without [`CallAttempt::answered`].
pub(crate) struct CallAttempt {
    channels: ChannelPool,
    key: LinkKey,
    link: Link,
    began: Instant,
    answered: bool,
}

impl CallAttempt {
    /// Waits for the answer, at most for `time_limit`.
    async fn within<T>(
        self,
        time_limit: Duration,
        calling: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let answer = tokio::time::timeout(time_limit, calling).await;
        let answer =
            answer.unwrap_or_else(|_elapsed| Err(Status::deadline_exceeded("the manager did not respond in time")));
        if !answer.as_ref().is_err_and(is_late) {
            self.answered();
        }
        answer
    }

    /// Records that an answer arrived. An error counts too, because the connection works then or is known to be closed.
    pub(crate) fn answered(mut self) {
        self.link.missed.store(0, Ordering::Relaxed);
        self.answered = true;
    }
}

impl Drop for CallAttempt {
    fn drop(&mut self) {
        if self.answered {
            return;
        }
        let missed = self.link.missed.fetch_add(1, Ordering::Relaxed) + 1;
        if missed < MISSED_DEADLINES_MAX && self.began.elapsed() < SILENCE_MAX {
            return;
        }
        let mut pool = self.channels.0.pool.lock();
        // Remove only the lane on which the deadline was missed. A newer lane under the same key has its own count.
        if pool.get(&self.key).is_some_and(|link| Arc::ptr_eq(&link.missed, &self.link.missed)) {
            pool.remove(&self.key);
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

    use wardroom_api::net::TcpNet;
    use wardroom_ca::{Clock, IssueRequest, NODE_LIFETIME, Role, Root, SystemClock};
    use wardroom_keys::OsRandom;

    use super::*;

    pub(crate) fn tls() -> NodeTls {
        let root = Root::create("c", &SystemClock, &OsRandom).unwrap();
        let request =
            IssueRequest { node_id: "me", role: Role::Manager, lifetime: NODE_LIFETIME, now_ms: SystemClock.now_ms() };
        let issued = root.issue(&request, &OsRandom).unwrap();
        let clock = Arc::new(SystemClock);
        NodeTls::new(root.certificate_pem(), &issued.certificate_pem, &issued.key, clock).unwrap()
    }

    fn channels() -> ChannelPool {
        ChannelPool::new(Arc::new(TcpNet), tls())
    }

    fn peer() -> Peer {
        Peer { address: "127.0.0.1:1".into(), node_id: "other".into() }
    }

    /// The counter of a lane, which differs for each new connection.
    fn count_of(channels: &ChannelPool, lane: Lane) -> Arc<AtomicU32> {
        channels.link(&peer(), lane).missed
    }

    #[tokio::test]
    async fn a_lane_without_answers_is_replaced() {
        let channels = channels();
        let urgent = count_of(&channels, Lane::Urgent);
        let bulk = count_of(&channels, Lane::Bulk);
        for missed in 0..MISSED_DEADLINES_MAX {
            assert!(Arc::ptr_eq(&urgent, &count_of(&channels, Lane::Urgent)), "kept after {missed}");
            drop(channels.attempt(&peer(), Lane::Urgent));
        }
        assert!(!Arc::ptr_eq(&urgent, &count_of(&channels, Lane::Urgent)));
        assert!(Arc::ptr_eq(&bulk, &count_of(&channels, Lane::Bulk)), "the other lane is unchanged");
    }

    #[tokio::test(start_paused = true)]
    async fn one_long_call_without_an_answer_is_enough_to_replace_a_lane() {
        let channels = channels();
        let bulk = count_of(&channels, Lane::Bulk);
        let (_, snapshot) = channels.attempt(&peer(), Lane::Bulk);
        tokio::time::advance(SILENCE_MAX).await;
        drop(snapshot);
        assert!(!Arc::ptr_eq(&bulk, &count_of(&channels, Lane::Bulk)));
    }

    #[tokio::test]
    async fn an_answer_resets_the_count_of_missed_deadlines() {
        let channels = channels();
        let urgent = count_of(&channels, Lane::Urgent);
        for _ in 0..MISSED_DEADLINES_MAX {
            drop(channels.attempt(&peer(), Lane::Urgent));
            channels.attempt(&peer(), Lane::Urgent).1.answered();
        }
        assert!(Arc::ptr_eq(&urgent, &count_of(&channels, Lane::Urgent)));
    }

    #[tokio::test]
    async fn a_missed_deadline_on_an_old_connection_does_not_affect_the_new_one() {
        let channels = channels();
        let late = channels.attempt(&peer(), Lane::Urgent).1;
        for _ in 0..MISSED_DEADLINES_MAX {
            drop(channels.attempt(&peer(), Lane::Urgent));
        }
        let replacement = count_of(&channels, Lane::Urgent);
        drop(late);
        assert!(Arc::ptr_eq(&replacement, &count_of(&channels, Lane::Urgent)));
    }
}
