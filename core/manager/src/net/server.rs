//! Accepts connections on the TLS port and the local socket, and identifies each caller once.
//!
//! A caller is identified in the TLS handshake or by the credentials of the local socket, and every request carries the
//! resulting [`Caller`] in its extensions. Handshakes and callers without a certificate are limited in number and time.
//! A connection is closed when its holder loses its role or membership.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as Poller, Poll};
use std::time::Duration;

use futures_util::future::{self, BoxFuture, MaybeDone};
use futures_util::{FutureExt, Stream, StreamExt};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::runtime::{Builder, Handle, Runtime, RuntimeFlavor};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Request;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::Connected;
use wardroom_api::net::{BoxStream, Listener};
use wardroom_ca::{Clock, NodeTls};
use wardroom_state::command::Actor;
use wardroom_state::model::ids::NodeId;

use crate::auth::caller::{Caller, Identity};
use crate::net::connections::{Connections, Ticket};
use crate::net::identify::identify_caller;
use crate::net::local_socket::LocalConnection;
use crate::net::machine_limits::HandshakeLimit;
use crate::replica::Replica;

/// Number of accepted connections that may wait for the server.
const QUEUE: usize = 16;
/// Pause after a failed accept, so that a lack of file descriptors does not cause a busy loop.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Interval after which an idle connection is probed, and then closed if the probe gets no answer in the same time.
const KEEPALIVE: Duration = Duration::from_secs(20);

/// Until this time after its begin, the certificate of a worker that the state does not list counts as new: the
/// worker's admission is not applied here yet. Certificates begin an hour before they are issued, and the id of a
/// removed node is refused for at least an hour.
const NEW_MS: i64 = 2 * 3_600_000;

/// A connection with an identified caller.
pub(crate) struct Connection {
    stream: BoxStream,
    caller: Caller,
    /// Returns the reason when this manager closes the connection. Until then it keeps the connection registered.
    ended: MaybeDone<BoxFuture<'static, &'static str>>,
}

impl Connection {
    fn new(stream: BoxStream, caller: Caller, ended: BoxFuture<'static, &'static str>) -> Self {
        Self { stream, caller, ended: future::maybe_done(ended) }
    }

    fn check_open(&mut self, cx: &mut Poller<'_>) -> io::Result<()> {
        let mut ended = Pin::new(&mut self.ended);
        let _ = ended.as_mut().poll(cx);
        match ended.output_mut() {
            Some(reason) => Err(io::Error::new(io::ErrorKind::ConnectionAborted, *reason)),
            None => Ok(()),
        }
    }
}

impl Connected for Connection {
    type ConnectInfo = Caller;

    fn connect_info(&self) -> Caller {
        self.caller.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Poller<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.check_open(cx)?;
        Pin::new(&mut self.stream).poll_read(cx, out)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Poller<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.check_open(cx)?;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Poller<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Poller<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

/// The actor that the audit chain records for a request. `None` unless the request came through [`serve_local`].
pub fn actor_of<T>(request: &Request<T>) -> Option<Actor> {
    request.extensions().get::<Caller>().map(Caller::actor)
}

/// The same for a call that is answered without the roles, so that a user of the socket's group may be no admin.
pub fn actor_without_role<T>(request: &Request<T>) -> Option<Actor> {
    let caller = request.extensions().get::<Caller>()?;
    let by_group = caller.group_user().map(|user| Actor { name: format!("user:{user}"), from: caller.from.clone() });
    by_group.or_else(|| actor_of(request))
}

/// Whether only the socket's group admits the user who has sent a request through [`serve_local`].
pub fn is_by_group<B>(request: &http::Request<B>) -> bool {
    request.extensions().get::<Caller>().is_some_and(|caller| caller.group_user().is_some())
}

/// Everything the TLS port needs to identify callers.
#[derive(Clone)]
pub(crate) struct ConnectionAcceptor {
    pub(crate) tls: NodeTls,
    pub(crate) replica: Replica,
    pub(crate) connections: Connections,
    pub(crate) clock: Arc<dyn Clock>,
}

/// Serves `routes` on the TLS port until `stop`. Returns when every connection is closed.
pub(crate) async fn serve_tls(
    listener: Box<dyn Listener>,
    acceptor: ConnectionAcceptor,
    routes: Routes,
    stop: CancellationToken,
) {
    let (ready, incoming) = mpsc::channel(QUEUE);
    let accepting = accept(listener, acceptor, ready, stop.clone());
    tokio::join!(accepting, serve(Box::pin(ReceiverStream::new(incoming).map(io::Result::Ok)), routes, stop));
}

/// Serves `routes` to local connections until `stop` or the end of `incoming`. This also works on machines without a
/// manager. The routes of a manager are [`crate::Manager::local_routes`].
pub fn serve_local(
    incoming: impl Stream<Item = LocalConnection> + Send + 'static,
    routes: Routes,
    stop: CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let connections = incoming
            .map(|local| io::Result::Ok(Connection::new(local.stream, local.user.caller(), future::pending().boxed())));
        serve(Box::pin(connections), routes, stop).await;
    })
}

/// The stream is boxed, so that the HTTP/2 server is compiled once.
async fn serve(
    incoming: Pin<Box<dyn Stream<Item = io::Result<Connection>> + Send>>,
    routes: Routes,
    stop: CancellationToken,
) {
    let served = Server::builder()
        .http2_keepalive_interval(Some(KEEPALIVE))
        .http2_keepalive_timeout(Some(KEEPALIVE))
        .add_routes(routes)
        .serve_with_incoming_shutdown(incoming, stop.cancelled_owned())
        .await;
    if let Err(error) = served {
        tracing::error!(%error, "a server of this manager stopped");
    }
}

fn host(from: &str) -> &str {
    from.rsplit_once(':').map_or(from, |(host, _port)| host)
}

/// Runs TLS handshakes in a thread of their own, so that no other work of this manager waits while thousands of workers
/// connect. `None` if the caller's runtime has only one thread, as in a simulation: its own tasks run the handshakes.
struct HandshakeThread(Option<Runtime>);

impl HandshakeThread {
    fn start() -> Self {
        let is_simulated = Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread;
        let mut own = Builder::new_multi_thread();
        own.worker_threads(1).thread_name("wardroom-tls").enable_time();
        Self((!is_simulated).then(|| own.build().ok()).flatten())
    }

    fn spawn(&self, handshake: impl Future<Output = ()> + Send + 'static) {
        match &self.0 {
            Some(own) => drop(own.spawn(handshake)),
            None => drop(tokio::spawn(handshake)),
        }
    }
}

impl Drop for HandshakeThread {
    fn drop(&mut self) {
        if let Some(own) = self.0.take() {
            own.shutdown_background();
        }
    }
}

async fn accept(
    mut listener: Box<dyn Listener>,
    acceptor: ConnectionAcceptor,
    ready: mpsc::Sender<Connection>,
    stop: CancellationToken,
) {
    let handshake_limit = HandshakeLimit::default();
    let handshakes = HandshakeThread::start();
    loop {
        let accepted = tokio::select! {
            biased;
            () = stop.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "could not accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let Some(visit) = handshake_limit.arrive(host(&from)) else {
            tracing::info!(%from, "refused a connection: too many connections from that machine are waiting");
            continue;
        };
        let acceptor = acceptor.clone();
        let ready = ready.clone();
        handshakes.spawn(async move {
            let connection = match visit.permit().await {
                Some(_turn) => acceptor.enter(stream, from).await,
                None => None,
            };
            drop(visit);
            if let Some(connection) = connection {
                // The server stops taking connections when the manager stops.
                let _ = ready.send(connection).await;
            }
        });
    }
}

impl ConnectionAcceptor {
    async fn enter(&self, stream: BoxStream, from: String) -> Option<Connection> {
        // `accept` has its own deadline.
        let (stream, peer) = match self.tls.accept(stream).await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::info!(%from, %error, "refused a connection");
                return None;
            }
        };
        let mut expires_ms = None;
        let mut is_new = false;
        let (caller, as_manager) = match peer {
            Some((certified, facts)) => {
                // A node's connection may outlast its certificate, which is renewed meanwhile. An operator's connection
                // may not.
                expires_ms = (!certified.role.is_node()).then_some(facts.not_after_ms);
                is_new = self.clock.now_ms().saturating_sub(facts.not_before_ms) < NEW_MS;
                identify_caller(&self.replica, certified, facts.state_index, from).await
            }
            None => (Caller::new(Identity::Nobody, from), None),
        };
        let mut ticket = self.ticket(&caller, as_manager, is_new);
        if let Some(at_ms) = expires_ms {
            let left = u64::try_from(at_ms.saturating_sub(self.clock.now_ms())).unwrap_or(0);
            ticket = ticket.for_at_most(Duration::from_millis(left));
        }
        Some(Connection::new(Box::new(stream), caller, ticket.ended().boxed()))
    }

    /// A caller whose certificate is no longer accepted gets a short-lived connection, so that it can receive the
    /// refusal. So does a worker that the state does not list, unless its certificate is new: it was removed long ago.
    fn ticket(&self, caller: &Caller, as_manager: Option<bool>, is_new: bool) -> Ticket {
        let is_listed = match &caller.identity {
            Identity::Worker(id) => {
                let id = NodeId::new(id.as_str());
                is_new || self.replica.read(|state| state.nodes().contains_key(&id))
            }
            identity => !matches!(identity, Identity::Unlisted(_)),
        };
        match caller.subject.as_deref() {
            Some(id) if is_listed && !self.tls.refused().contains(id) => self.connections.open(id, as_manager),
            _ => self.connections.stranger(caller.host()),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

    use tokio::sync::oneshot;
    use tokio::time::timeout;
    use wardroom_ca::SystemClock;

    use super::*;
    use crate::net::connections::UNAUTHENTICATED_LIFETIME;

    #[tokio::test(start_paused = true)]
    async fn a_worker_that_the_state_does_not_list_keeps_its_connection_only_with_a_new_certificate() {
        let acceptor = ConnectionAcceptor {
            tls: crate::net::channel_pool::tests::tls(),
            replica: Replica::new(),
            connections: Connections::default(),
            clock: Arc::new(SystemClock),
        };
        let caller = Caller::new(Identity::Worker("w1".into()), "10.0.0.7:1");
        let ends = |is_new| timeout(2 * UNAUTHENTICATED_LIFETIME, acceptor.ticket(&caller, None, is_new).ended());
        assert!(ends(true).await.is_err());
        assert!(ends(false).await.is_ok());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn handshakes_continue_after_a_panic_and_end_with_their_thread() {
        let handshakes = HandshakeThread::start();
        handshakes.spawn(async { panic!("this handshake fails") });
        let (sender, thread) = oneshot::channel();
        handshakes.spawn(async move { sender.send(std::thread::current().name().map(str::to_owned)).unwrap() });
        assert_eq!(thread.await.unwrap().as_deref(), Some("wardroom-tls"));

        let (open, ended) = oneshot::channel::<()>();
        handshakes.spawn(async move {
            let _open = open;
            future::pending::<()>().await;
        });
        drop(handshakes);
        assert!(timeout(Duration::from_secs(10), ended).await.unwrap().is_err(), "a silent client keeps nothing open");
    }
}
