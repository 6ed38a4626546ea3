//! Accepts connections on the TLS port and the local socket, and identifies each caller once.
//!
//! A caller is identified in the TLS handshake or by the credentials of the local socket, and every request carries the
//! resulting [`Caller`] in its extensions. Handshakes and callers without a certificate are limited in number and time.
//! A connection is closed when its holder loses its role or membership.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};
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
use crate::net::connections::{Connections, Registration};
use crate::net::identify::identify_caller;
use crate::net::local_socket::LocalConnection;
use crate::net::machine_limits::HandshakeLimit;
use crate::replica::Replica;

/// How many connections can be queued between finishing their TLS handshake and being picked up by the gRPC server.
const ACCEPT_QUEUE: usize = 16;
/// Pause after a failed accept, so that a lack of file descriptors does not cause a busy loop.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// An idle connection is pinged after this long. It is closed if the ping goes unanswered for the same time again.
const KEEPALIVE: Duration = Duration::from_secs(20);

/// A certificate counts as new for this long after its "not before" time. A worker with a new certificate is accepted
/// even if the cluster state does not list it, because this manager may not have applied its join yet.
///
/// Certificates are backdated by one hour, so this period ends one hour after a certificate is issued. A removed worker
/// cannot take advantage of it, because its id is refused for at least an hour.
const NEW_CERTIFICATE_MS: i64 = 2 * 3_600_000;

/// A connection with an identified caller.
pub(crate) struct Connection {
    stream: BoxStream,
    caller: Caller,
    /// A future that completes, with the reason, when this manager wants the connection closed. For a TLS connection,
    /// it also owns the entry in the table of open connections.
    close_reason: MaybeDone<BoxFuture<'static, &'static str>>,
}

impl Connection {
    fn new(stream: BoxStream, caller: Caller, close_reason: BoxFuture<'static, &'static str>) -> Self {
        Self { stream, caller, close_reason: future::maybe_done(close_reason) }
    }

    /// Returns an error if this manager has decided to close the connection. Otherwise it registers the waker of `cx`,
    /// so that a pending read or write is woken by such a decision.
    fn check_open(&mut self, cx: &mut TaskContext<'_>) -> io::Result<()> {
        let mut close_reason = Pin::new(&mut self.close_reason);
        let _ = close_reason.as_mut().poll(cx);
        match close_reason.output_mut() {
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
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.check_open(cx)?;
        Pin::new(&mut self.stream).poll_read(cx, out)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.check_open(cx)?;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

/// Returns the actor that the audit log records for a request, or `None` if the request has no identified caller.
/// Requests that came through [`serve_local`] always have one.
pub fn request_actor<T>(request: &Request<T>) -> Option<Actor> {
    request.extensions().get::<Caller>().map(Caller::actor)
}

/// Returns the caller's name and address for the audit log, for a request that is answered without looking up the
/// caller's role.
///
/// A user who has access through the socket's group is recorded as `user:NAME` and not as `admin:NAME`, because that
/// user may not be an admin.
pub fn actor_without_role<T>(request: &Request<T>) -> Option<Actor> {
    let caller = request.extensions().get::<Caller>()?;
    match caller.group_user() {
        Some(user) => Some(Actor { name: format!("user:{user}"), from: caller.from.clone() }),
        None => Some(caller.actor()),
    }
}

/// Whether a request came through [`serve_local`] from a user who has access only as a member of the socket's group.
pub fn is_from_group_user<B>(request: &http::Request<B>) -> bool {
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
    let (sender, receiver) = mpsc::channel(ACCEPT_QUEUE);
    let accept_loop = accept_connections(listener, acceptor, sender, stop.clone());
    let incoming = Box::pin(ReceiverStream::new(receiver).map(io::Result::Ok));
    tokio::join!(accept_loop, serve(incoming, routes, stop));
}

/// Serves `routes` to local connections until `stop` or the end of `incoming`. This also works on machines without a
/// manager. The routes of a manager are [`crate::Manager::local_routes`].
pub fn serve_local(
    incoming: impl Stream<Item = LocalConnection> + Send + 'static,
    routes: Routes,
    stop: CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let connections = incoming.map(|local| {
            let never_closed = future::pending().boxed();
            io::Result::Ok(Connection::new(local.stream, local.user.into_caller(), never_closed))
        });
        serve(Box::pin(connections), routes, stop).await;
    })
}

/// Serves `routes` on the incoming connections until `stop`. The stream is boxed, so that the HTTP/2 server is compiled
/// only once.
async fn serve(
    incoming: Pin<Box<dyn Stream<Item = io::Result<Connection>> + Send>>,
    routes: Routes,
    stop: CancellationToken,
) {
    let result = Server::builder()
        .http2_keepalive_interval(Some(KEEPALIVE))
        .http2_keepalive_timeout(Some(KEEPALIVE))
        .add_routes(routes)
        .serve_with_incoming_shutdown(incoming, stop.cancelled_owned())
        .await;
    if let Err(error) = result {
        tracing::error!(%error, "a server of this manager stopped");
    }
}

fn host_without_port(address: &str) -> &str {
    match address.rsplit_once(':') {
        Some((host, _port)) => host,
        None => address,
    }
}

/// Runs TLS handshakes in a separate thread, so that no other work of this manager waits while thousands of workers
/// connect.
struct HandshakeThread {
    /// `None` if the handshakes run on the manager's own runtime: in a simulation, which must have only one thread, or
    /// if the thread could not be started.
    runtime: Option<Runtime>,
}

impl HandshakeThread {
    /// Starts the thread for TLS handshakes. In a simulation, which must have only one thread, or if starting it fails,
    /// the handshakes run on the caller's runtime instead.
    fn start() -> Self {
        let is_simulated = Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread;
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(1).thread_name("wardroom-tls").enable_time();
        let runtime = if is_simulated { None } else { builder.build().ok() };
        Self { runtime }
    }

    fn spawn(&self, handshake: impl Future<Output = ()> + Send + 'static) {
        match &self.runtime {
            Some(runtime) => drop(runtime.spawn(handshake)),
            None => drop(tokio::spawn(handshake)),
        }
    }
}

impl Drop for HandshakeThread {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            // Simply dropping a runtime blocks, which is not allowed in async code.
            runtime.shutdown_background();
        }
    }
}

/// Accepts connections until `stop`, and sends each to `server` once its TLS handshake has succeeded.
async fn accept_connections(
    mut listener: Box<dyn Listener>,
    acceptor: ConnectionAcceptor,
    server: mpsc::Sender<Connection>,
    stop: CancellationToken,
) {
    let handshake_limit = HandshakeLimit::default();
    let handshake_thread = HandshakeThread::start();
    loop {
        let result = tokio::select! {
            biased;
            () = stop.cancelled() => return,
            result = listener.accept() => result,
        };
        let (stream, from) = match result {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "could not accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let Some(waiting_handshake) = handshake_limit.enqueue(host_without_port(&from)) else {
            tracing::info!(%from, "refused a connection: too many connections from that machine are waiting");
            continue;
        };

        let acceptor = acceptor.clone();
        let server = server.clone();
        handshake_thread.spawn(async move {
            let connection = match waiting_handshake.acquire_permits().await {
                Some(_permits) => acceptor.handshake(stream, from).await,
                None => None,
            };
            drop(waiting_handshake);
            if let Some(connection) = connection {
                // Sending fails only if the manager is stopping.
                let _ = server.send(connection).await;
            }
        });
    }
}

impl ConnectionAcceptor {
    /// Performs the TLS handshake, identifies the caller and registers the connection. Returns `None` if the handshake
    /// fails.
    async fn handshake(&self, stream: BoxStream, from: String) -> Option<Connection> {
        // No timeout is needed here, because `tls.accept` has its own.
        let (stream, client_certificate) = match self.tls.accept(stream).await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::info!(%from, %error, "refused a connection");
                return None;
            }
        };
        let Some((certified, certificate)) = client_certificate else {
            let caller = Caller::new(Identity::Nobody, from);
            let registration = self.connections.register_unauthenticated(caller.host());
            return Some(Connection::new(Box::new(stream), caller, registration.wait_for_close().boxed()));
        };

        let is_node = certified.role.is_node();
        // A worker with a new certificate may have just joined, so it is accepted even if the state does not list it.
        let is_certificate_new = self.clock.now_ms().saturating_sub(certificate.not_before_ms) < NEW_CERTIFICATE_MS;
        let (caller, accepted_as_manager) =
            identify_caller(&self.replica, certified, certificate.state_index, from).await;
        let mut registration = self.register(&caller, accepted_as_manager, is_certificate_new);
        // An operator's connection ends when its certificate expires. A node's stays open, because the node renews its
        // certificate in the meantime.
        if !is_node {
            let remaining_ms = u64::try_from(certificate.not_after_ms.saturating_sub(self.clock.now_ms())).unwrap_or(0);
            registration = registration.with_time_limit(Duration::from_millis(remaining_ms));
        }
        Some(Connection::new(Box::new(stream), caller, registration.wait_for_close().boxed()))
    }

    /// Registers the connection of a caller that has presented a certificate. `accepted_as_manager` is `None` unless
    /// that is a manager's certificate.
    ///
    /// A caller that was removed, or that the state does not list, counts as unauthenticated. It gets a short-lived
    /// connection, on which it can still receive the refusal. An unlisted worker with a new certificate is accepted,
    /// because it may have just joined.
    fn register(&self, caller: &Caller, accepted_as_manager: Option<bool>, is_certificate_new: bool) -> Registration {
        let is_listed = match &caller.identity {
            Identity::Worker(id) => {
                let id = NodeId::new(id.as_str());
                is_certificate_new || self.replica.read(|state| state.nodes().contains_key(&id))
            }
            Identity::Unlisted(_) => false,
            _ => true,
        };
        match caller.subject.as_deref() {
            Some(id) if is_listed && !self.tls.refused().contains(id) => {
                self.connections.register(id, accepted_as_manager)
            }
            _ => self.connections.register_unauthenticated(caller.host()),
        }
    }
}

#[cfg(test)]
mod tests {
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
        let ends =
            |is_new| timeout(2 * UNAUTHENTICATED_LIFETIME, acceptor.register(&caller, None, is_new).wait_for_close());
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
