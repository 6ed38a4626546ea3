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
use crate::channel::{self, CALL_DEADLINE};
use crate::method::Method;
use crate::net::Duplex;
use crate::v1::control_client::ControlClient;
use crate::v1::daemon_client::DaemonClient;
use crate::v1::lock_client::LockClient;

/// Bytes in flight per direction of an in-memory connection.
const PIPE_BYTES: usize = 64 * 1024;

/// A call that is under way. Boxed, because a request with a service would take too much of the stack at every level.
pub type CallFuture<T> = Pin<Box<dyn Future<Output = Result<T, CallError>> + Send>>;

/// A client of one manager. Clones share one connection.
#[derive(Clone)]
pub struct Client {
    channel: Channel,
    address: Arc<str>,
    another: Arc<dyn Fn() -> Channel + Send + Sync>,
    deadline: Duration,
}

impl Client {
    /// Returns a client for a unix socket. It connects on first use, and must be created within a tokio runtime.
    pub fn unix(path: impl Into<PathBuf>) -> Self {
        let path = path.into();
        let address = format!("unix://{}", path.display());
        Self::over(address, move || {
            let path = path.clone();
            async move { UnixStream::connect(&path).await.map_err(|error| socket_failure(&path, &error)) }
        })
    }

    /// Returns a client that connects with `connector`. Errors name the manager by `address`.
    pub fn over<C, F, S, E>(address: impl Into<Arc<str>>, connector: C) -> Self
    where
        C: Fn() -> F + Clone + Send + Sync + 'static,
        F: Future<Output = Result<S, E>> + Send + 'static,
        S: Duplex + 'static,
        E: std::error::Error + Send + Sync + 'static,
    {
        let another = move || channel::lazy(connector.clone());
        Self { channel: another(), address: address.into(), another: Arc::new(another), deadline: CALL_DEADLINE }
    }

    /// Sets the default deadline. A manager that has to ask another one first needs a longer one.
    #[must_use]
    pub fn with_deadline(self, deadline: Duration) -> Self {
        Self { deadline, ..self }
    }

    /// Returns a client of the same manager with a connection of its own, which closes with the client. Use it for a
    /// call that contains a value or a passphrase: the buffers on both ends are freed with the connection.
    #[must_use]
    pub fn once(&self) -> Self {
        Self { channel: (self.another)(), ..self.clone() }
    }

    /// Returns a client of a manager in this process, and the connections that this manager has to serve.
    pub fn in_memory(address: impl Into<Arc<str>>) -> (Self, mpsc::Receiver<DuplexStream>) {
        let address = address.into();
        let (sender, incoming) = mpsc::channel(16);
        let name = address.clone();
        let connector = move || {
            let sender = sender.clone();
            let name = name.clone();
            async move {
                let (near, far) = tokio::io::duplex(PIPE_BYTES);
                sender.send(far).await.map_err(|_closed| {
                    ConnectFailure::new(name.to_string(), "the embedded manager has stopped", "start wardroom again")
                })?;
                Ok::<_, ConnectFailure>(near)
            }
        };
        (Self::over(address, connector), incoming)
    }

    /// The address of the manager, as shown to users.
    pub fn address(&self) -> &str {
        &self.address
    }

    pub fn call<M: Method>(&self, message: M) -> CallFuture<M::Answer> {
        self.call_within(self.deadline, message)
    }

    /// Makes a call. If it asks for a change whose outcome stays unknown, the error is [`CallError::OutcomeUnknown`].
    pub fn call_within<M: Method>(&self, deadline: Duration, mut message: M) -> CallFuture<M::Answer> {
        let explain = if message.is_change() { CallError::of_change } else { CallError::of_read };
        let calling = channel::call(self.channel.clone(), channel::request(message, deadline));
        Box::pin(async move { channel::within(deadline, calling).await.map_err(explain) })
    }

    /// A client of the calls for operators, for those that return a stream.
    pub fn control(&self) -> ControlClient<Channel> {
        channel::control(self.channel.clone())
    }

    /// A client of the calls that only the daemon of this machine offers. Other managers refuse them.
    pub fn daemon(&self) -> DaemonClient<Channel> {
        channel::daemon(self.channel.clone())
    }

    /// A client of the calls that show and open a manager's lock.
    pub fn lock(&self) -> LockClient<Channel> {
        channel::lock(self.channel.clone())
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("address", &self.address).finish_non_exhaustive()
    }
}

fn socket_failure(path: &Path, error: &io::Error) -> ConnectFailure {
    let (cause, hint) = match error.kind() {
        io::ErrorKind::NotFound => ("the socket does not exist".to_owned(), start_hint()),
        // The socket's program was killed. Its cluster still exists, so no new one is suggested.
        io::ErrorKind::ConnectionRefused => (
            "the process that served this socket is no longer running".to_owned(),
            "start it again, with the same state directory".to_owned(),
        ),
        io::ErrorKind::PermissionDenied => (
            "permission denied".to_owned(),
            "run this as the user who started wardroom, or ask for access to the socket".to_owned(),
        ),
        _ => (error.to_string(), "check the path of the socket".to_owned()),
    };
    ConnectFailure::new(format!("unix://{}", path.display()), cause, hint)
}

fn start_hint() -> String {
    "start wardroom with `wardroom daemon`, or a test cluster with `wardroom demo --headless --dir D`".to_owned()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

    use super::*;
    use crate::call_error::CallKind;
    use crate::v1::StatusRequest;

    async fn status(client: &Client) -> CallError {
        client.call(StatusRequest {}).await.unwrap_err()
    }

    #[tokio::test]
    async fn the_error_about_a_missing_socket_says_how_to_start_wardroom() {
        let folder = tempfile::tempdir().unwrap();
        let error = status(&Client::unix(folder.path().join("w.sock"))).await;
        assert_eq!(error.kind(), CallKind::Socket);
        assert!(error.to_string().starts_with("cannot connect to unix:///"), "{error}");
        assert!(error.hint().unwrap().contains("wardroom demo --headless --dir"), "{error:?}");
    }

    #[tokio::test]
    async fn the_error_about_a_killed_manager_suggests_no_new_cluster() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("w.sock");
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
        let once = tokio::spawn(client.once().call(StatusRequest {}));
        let mut own = incoming.recv().await.unwrap();
        once.abort();
        // The connection closes as soon as no call uses it. The shared one stays open.
        tokio::io::copy(&mut own, &mut tokio::io::sink()).await.unwrap();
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
