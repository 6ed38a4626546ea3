//! Pools mutual-TLS channels to the other managers, two for each of them.
//!
//! Each channel accepts answers only from its own manager. The two channels, called lanes, keep a heartbeat from
//! waiting behind a snapshot. A channel connects with its first call. A lane whose calls keep missing their deadlines
//! is replaced, because a broken connection can lose data without ever closing.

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

/// After this many calls in a row have timed out, the connection is considered broken and is replaced.
const MISSED_DEADLINES_MAX: u32 = 3;
/// A connection is replaced at once if a single call on it was given up after at least this long. The connection may be
/// carrying only snapshots, and waiting for three of those to time out would take minutes.
const UNANSWERED_TIME_MAX: Duration = Duration::from_secs(5);

/// Selects one of the two connections to another manager. There are two, so that a heartbeat does not have to wait
/// behind a large snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    /// Heartbeats, votes and forwarded calls.
    Urgent,
    /// Log entries, snapshots and streams.
    Bulk,
}

/// The channels to the other managers. Cheap to clone; all clones share the pool.
#[derive(Clone)]
pub(crate) struct ChannelPool(Opaque<Inner>);

struct Inner {
    net: Arc<dyn Net>,
    tls: NodeTls,
    links: Mutex<BTreeMap<LinkKey, Link>>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LinkKey {
    lane: Lane,
    peer: Peer,
}

impl LinkKey {
    fn new(peer: &Peer, lane: Lane) -> Self {
        Self { lane, peer: peer.clone() }
    }
}

/// One pooled connection to another manager. There is one for each manager and `Lane`.
#[derive(Clone)]
struct Link {
    channel: Channel,
    /// Number of calls in a row that have missed their deadline.
    missed_deadlines: Arc<AtomicU32>,
    append_calls: Arc<AppendCalls>,
}

impl ChannelPool {
    pub(crate) fn new(net: Arc<dyn Net>, tls: NodeTls) -> Self {
        Self(Opaque::new(Inner { net, tls, links: Mutex::default() }))
    }

    /// Returns a gRPC channel to `peer`, and a guard for one call on it.
    ///
    /// Call `mark_answered` on the guard when the response arrives. Otherwise the call counts as timed out, and the
    /// pool replaces a connection with too many timeouts.
    pub(crate) fn start_attempt(&self, peer: &Peer, lane: Lane) -> (Channel, CallAttempt) {
        let link = self.link(peer, lane);
        let channel = link.channel.clone();
        let attempt = CallAttempt {
            channels: self.clone(),
            key: LinkKey::new(peer, lane),
            link,
            started_at: Instant::now(),
            is_answered: false,
        };
        (channel, attempt)
    }

    /// Makes one gRPC call to `peer`. Timeouts are counted, and a connection with too many of them is replaced.
    pub(crate) async fn call<M: Method>(
        &self,
        peer: &Peer,
        lane: Lane,
        message: M,
        time_limit: Duration,
    ) -> Result<M::Answer, Status> {
        self.send(peer, lane, channel::request(message, time_limit), time_limit).await
    }

    /// Like [`Self::call`], but takes a complete request, so that the caller can set its metadata.
    pub(crate) async fn send<M: Method>(
        &self,
        peer: &Peer,
        lane: Lane,
        request: Request<M>,
        time_limit: Duration,
    ) -> Result<M::Answer, Status> {
        let (connection, attempt) = self.start_attempt(peer, lane);
        attempt.wait_for_answer(time_limit, channel::call(connection, request)).await.map(Response::into_inner)
    }

    /// Sends a message with log entries, or a heartbeat.
    pub(crate) async fn append(
        &self,
        peer: &Peer,
        lane: Lane,
        message: v1::AppendRequest,
        time_limit: Duration,
    ) -> Result<v1::AppendResponse, Status> {
        let (connection, attempt) = self.start_attempt(peer, lane);
        let append_calls = Arc::clone(&attempt.link.append_calls);
        attempt.wait_for_answer(time_limit, append_calls.send(connection, message)).await
    }

    /// Returns the pooled link for a lane, and creates it if there is none.
    fn link(&self, peer: &Peer, lane: Lane) -> Link {
        let mut links = self.0.links.lock();
        links.entry(LinkKey::new(peer, lane)).or_insert_with(|| self.new_link(peer)).clone()
    }

    /// Creates a lazy connection to `peer`. It connects when the first call is made, and reconnects whenever it was
    /// closed.
    fn new_link(&self, peer: &Peer) -> Link {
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
        Link { channel, missed_deadlines: Arc::default(), append_calls: Arc::default() }
    }
}

/// Whether a call failed because its deadline passed. If tonic's own timer fires first, the code is `Cancelled`.
pub(crate) fn is_timeout(status: &Status) -> bool {
    matches!(status.code(), Code::DeadlineExceeded | Code::Cancelled)
}

/// A call in progress. It counts as a missed deadline if it is dropped before it was marked as answered.
pub(crate) struct CallAttempt {
    channels: ChannelPool,
    key: LinkKey,
    link: Link,
    started_at: Instant,
    is_answered: bool,
}

impl CallAttempt {
    /// Waits for the result of `call`, at most for `time_limit`, and records whether it arrived in time.
    async fn wait_for_answer<T>(
        self,
        time_limit: Duration,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let Ok(result) = tokio::time::timeout(time_limit, call).await else {
            return Err(Status::deadline_exceeded("the manager did not respond in time"));
        };
        if !result.as_ref().is_err_and(is_timeout) {
            self.mark_answered();
        }
        result
    }

    /// Records that the call has ended without a timeout, and resets the connection's count of timeouts. Call this for
    /// an error response too, because an error shows that the connection is not silently hanging.
    pub(crate) fn mark_answered(mut self) {
        self.link.missed_deadlines.store(0, Ordering::Relaxed);
        self.is_answered = true;
    }
}

/// Counts an unanswered call as a timeout of its connection, and removes the connection from the pool if it seems to be
/// broken.
impl Drop for CallAttempt {
    fn drop(&mut self) {
        if self.is_answered {
            return;
        }
        let missed_deadlines = self.link.missed_deadlines.fetch_add(1, Ordering::Relaxed) + 1;
        if missed_deadlines < MISSED_DEADLINES_MAX && self.started_at.elapsed() < UNANSWERED_TIME_MAX {
            return;
        }

        let mut links = self.channels.0.links.lock();
        // Another failed call may already have caused this connection to be replaced. Do not remove the replacement,
        // which can be recognized by its separate counter.
        if let Some(pooled_link) = links.get(&self.key)
            && Arc::ptr_eq(&pooled_link.missed_deadlines, &self.link.missed_deadlines)
        {
            links.remove(&self.key);
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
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
        channels.link(&peer(), lane).missed_deadlines
    }

    #[tokio::test]
    async fn a_lane_without_answers_is_replaced() {
        let channels = channels();
        let urgent = count_of(&channels, Lane::Urgent);
        let bulk = count_of(&channels, Lane::Bulk);
        for missed in 0..MISSED_DEADLINES_MAX {
            assert!(Arc::ptr_eq(&urgent, &count_of(&channels, Lane::Urgent)), "kept after {missed}");
            drop(channels.start_attempt(&peer(), Lane::Urgent));
        }
        assert!(!Arc::ptr_eq(&urgent, &count_of(&channels, Lane::Urgent)));
        assert!(Arc::ptr_eq(&bulk, &count_of(&channels, Lane::Bulk)), "the other lane is unchanged");
    }

    #[tokio::test(start_paused = true)]
    async fn one_long_call_without_an_answer_is_enough_to_replace_a_lane() {
        let channels = channels();
        let bulk = count_of(&channels, Lane::Bulk);
        let (_, snapshot) = channels.start_attempt(&peer(), Lane::Bulk);
        tokio::time::advance(UNANSWERED_TIME_MAX).await;
        drop(snapshot);
        assert!(!Arc::ptr_eq(&bulk, &count_of(&channels, Lane::Bulk)));
    }

    #[tokio::test]
    async fn an_answer_resets_the_count_of_missed_deadlines() {
        let channels = channels();
        let urgent = count_of(&channels, Lane::Urgent);
        for _ in 0..MISSED_DEADLINES_MAX {
            drop(channels.start_attempt(&peer(), Lane::Urgent));
            channels.start_attempt(&peer(), Lane::Urgent).1.mark_answered();
        }
        assert!(Arc::ptr_eq(&urgent, &count_of(&channels, Lane::Urgent)));
    }

    #[tokio::test]
    async fn a_missed_deadline_on_an_old_connection_does_not_affect_the_new_one() {
        let channels = channels();
        let old_attempt = channels.start_attempt(&peer(), Lane::Urgent).1;
        for _ in 0..MISSED_DEADLINES_MAX {
            drop(channels.start_attempt(&peer(), Lane::Urgent));
        }
        let replacement = count_of(&channels, Lane::Urgent);
        drop(old_attempt);
        assert!(Arc::ptr_eq(&replacement, &count_of(&channels, Lane::Urgent)));
    }
}
