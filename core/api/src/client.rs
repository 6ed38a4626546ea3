//! Connects an operator's program to a manager, over a unix socket, in memory or through any connector. The client
//! reconnects when it is used after a failure. TLS comes from the connector; this crate has none.

use std::fmt;
use std::future::Future;
use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::DuplexStream;
use tokio::net::UnixStream;
use tokio::sync::mpsc;
use tonic::transport::Channel;

use crate::call_error::{CallError, ConnectFailure};
use crate::channel::{self, CALL_DEADLINE, Keepalive};
use crate::method::Method;
use crate::net::Duplex;
use crate::v1::control_client::ControlClient;
use crate::v1::daemon_client::DaemonClient;
use crate::v1::lock_client::LockClient;

/// The buffer size for each direction of an in-memory connection.
const PIPE_BYTES: usize = 64 * 1024;

/// A call in progress. It is boxed because some requests, such as those that contain a service spec, are large, and
/// would otherwise take that much stack space in every function that awaits the call.
pub type CallFuture<T> = Pin<Box<dyn Future<Output = Result<T, CallError>> + Send>>;

/// A client of one manager. Clones share one connection.
#[derive(Clone)]
pub struct Client {
    channel: Channel,
    address: Arc<str>,
    /// Creates a channel with a separate connection to the same manager.
    new_channel: Arc<dyn Fn() -> Channel + Send + Sync>,
    deadline: Duration,
}

impl Client {
    /// Returns a client for a unix socket. It connects on first use, and must be created within a tokio runtime.
    pub fn unix(path: impl Into<PathBuf>) -> Self {
        let path = path.into();
        let address = format!("unix://{}", path.display());
        Self::with_connector(address, Keepalive::Pings, move || {
            let path = path.clone();
            async move { UnixStream::connect(&path).await.map_err(|error| socket_failure(&path, &error)) }
        })
    }

    /// Returns a client that connects with `connector`. `address` is only used to identify the manager in messages.
    pub fn with_connector<C, F, S, E>(address: impl Into<Arc<str>>, keepalive: Keepalive, connector: C) -> Self
    where
        C: Fn() -> F + Clone + Send + Sync + 'static,
        F: Future<Output = Result<S, E>> + Send + 'static,
        S: Duplex + 'static,
        E: std::error::Error + Send + Sync + 'static,
    {
        let new_channel = Arc::new(move || channel::lazy_boxed(channel::box_connector(connector.clone()), keepalive));
        Self { channel: new_channel(), address: address.into(), new_channel, deadline: CALL_DEADLINE }
    }

    /// Sets the time limit for [`Self::call`]. Use a longer limit if the manager has to ask another manager first.
    #[must_use]
    pub fn with_deadline(self, deadline: Duration) -> Self {
        Self { deadline, ..self }
    }

    /// Returns a client for the same manager that opens its own connection, and closes it when the client is dropped.
    ///
    /// Use this to send a secret value or a passphrase. A long-lived connection could keep the plaintext in its
    /// buffers, and closing the connection frees those on both ends.
    #[must_use]
    pub fn with_own_connection(&self) -> Self {
        Self { channel: (self.new_channel)(), ..self.clone() }
    }

    /// Returns a client of a manager in this process, and a queue of incoming connections that the manager must serve.
    pub fn in_memory(address: impl Into<Arc<str>>) -> (Self, mpsc::Receiver<DuplexStream>) {
        let address = address.into();
        let (sender, incoming) = mpsc::channel(16);
        let connector = {
            let address = address.clone();
            move || connect_in_memory(sender.clone(), address.clone())
        };
        (Self::with_connector(address, Keepalive::Off, connector), incoming)
    }

    /// The address of the manager, as shown to users.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Makes a call with the client's default time limit.
    pub fn call<M: Method>(&self, message: M) -> CallFuture<M::Answer> {
        self.call_within(self.deadline, message)
    }

    /// Makes a call with this time limit. If the call requests a change, and fails in a way that leaves open whether
    /// the change was made, the error is [`CallError::OutcomeUnknown`].
    pub fn call_within<M: Method>(&self, deadline: Duration, mut message: M) -> CallFuture<M::Answer> {
        let adapt_error = if message.is_change() { CallError::for_change } else { CallError::for_read };
        let call = channel::call(self.channel.clone(), channel::request(message, deadline));
        Box::pin(async move { channel::with_timeout(deadline, call).await.map_err(adapt_error) })
    }

    /// Returns a client of the Control service. Use it for methods that return a stream, and [`Self::call`] otherwise.
    pub fn control(&self) -> ControlClient<Channel> {
        channel::control(self.channel.clone())
    }

    /// Returns a client of the Daemon service, which is available only on a daemon's local socket.
    pub fn daemon(&self) -> DaemonClient<Channel> {
        channel::daemon(self.channel.clone())
    }

    /// Returns a client of the Lock service, which locks and unlocks a manager and reports whether it is locked.
    pub fn lock(&self) -> LockClient<Channel> {
        channel::lock(self.channel.clone())
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("address", &self.address).finish_non_exhaustive()
    }
}

/// Creates an in-memory connection. Sends one end to the embedded manager through `server`, and returns the other end.
async fn connect_in_memory(
    server: mpsc::Sender<DuplexStream>,
    address: Arc<str>,
) -> Result<DuplexStream, ConnectFailure> {
    let (client_end, server_end) = tokio::io::duplex(PIPE_BYTES);
    if server.send(server_end).await.is_err() {
        return Err(ConnectFailure::new(&*address, "the embedded manager has stopped", "start wardroom again"));
    }
    Ok(client_end)
}

/// Explains why the connection to a unix socket failed, and what the user can do about it.
fn socket_failure(path: &Path, error: &io::Error) -> ConnectFailure {
    let address = format!("unix://{}", path.display());
    match error.kind() {
        io::ErrorKind::NotFound => ConnectFailure::new(
            address,
            "the socket does not exist",
            "start wardroom with `systemctl enable --now wardroom` or `wardroom daemon`, or a test cluster with \
             `wardroom demo --headless --dir D`",
        ),
        // The process behind the socket was killed. Its cluster still exists, so do not suggest creating a new one.
        io::ErrorKind::ConnectionRefused => ConnectFailure::new(
            address,
            "the process that served this socket is no longer running",
            "start it again, with the same state directory",
        ),
        io::ErrorKind::PermissionDenied => ConnectFailure::new(
            address,
            "permission denied",
            "run this as the user who started wardroom, or ask for access to the socket",
        ),
        _ => ConnectFailure::new(address, error.to_string(), "check the path of the socket"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call_error::CallKind;
    use crate::v1::StatusRequest;

    async fn status(client: &Client) -> CallError {
        client.call(StatusRequest {}).await.unwrap_err()
    }

    #[tokio::test]
    async fn the_error_about_a_missing_socket_says_how_to_start_wardroom() {
        let dir = tempfile::tempdir().unwrap();
        let error = status(&Client::unix(dir.path().join("w.sock"))).await;
        assert_eq!(error.kind(), CallKind::Socket);
        assert!(error.to_string().starts_with("cannot connect to unix:///"), "{error}");
        assert!(error.hint().unwrap().contains("wardroom demo --headless --dir"), "{error:?}");
        assert!(error.hint().unwrap().contains("systemctl enable --now wardroom"), "{error:?}");
    }

    #[tokio::test]
    async fn the_error_about_a_killed_manager_suggests_no_new_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("w.sock");
        drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
        let error = status(&Client::unix(path)).await;
        assert!(error.to_string().ends_with("is no longer running"), "{error}");
        assert!(error.hint().is_some_and(|hint| hint.starts_with("start it again") && !hint.contains("demo")));
    }

    #[tokio::test]
    async fn a_client_for_one_call_has_its_own_connection() {
        let (client, mut incoming) = Client::in_memory("embedded");
        let shared = tokio::spawn(client.call(StatusRequest {}));
        let _shared = incoming.recv().await.unwrap();
        let once = tokio::spawn(client.with_own_connection().call(StatusRequest {}));
        let mut separate = incoming.recv().await.unwrap();
        once.abort();
        // The connection closes as soon as no call uses it. The shared one stays open.
        tokio::io::copy(&mut separate, &mut tokio::io::sink()).await.unwrap();
        assert!(!shared.is_finished());
    }

    #[tokio::test]
    async fn a_connection_that_is_lost_leaves_only_a_change_unknown() {
        for (plan_only, expected) in [(false, CallKind::Timeout), (true, CallKind::Unavailable)] {
            let (client, mut incoming) = Client::in_memory("embedded");
            let call = tokio::spawn(client.call(crate::v1::RotateDekRequest { plan_only, ..Default::default() }));
            let mut connection = incoming.recv().await.unwrap();
            // More than HTTP/2's preface and settings, so the request has begun.
            tokio::io::AsyncReadExt::read_exact(&mut connection, &mut [0; 100]).await.unwrap();
            drop(connection);
            assert_eq!(call.await.unwrap().unwrap_err().kind(), expected);
        }
    }

    #[tokio::test]
    async fn the_error_names_an_embedded_manager_that_has_stopped() {
        let (client, incoming) = Client::in_memory("embedded");
        drop(incoming);
        let error = status(&client).await;
        assert_eq!(error.to_string(), "cannot connect to embedded: the embedded manager has stopped");
    }
}
