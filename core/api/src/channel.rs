//! Builds gRPC channels and clients with the message limits and deadlines that both ends agree on.

use std::future::Future;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use tonic::codegen::{BoxFuture, StdError};
use tonic::transport::{Channel, Endpoint, Error, Uri};
use tonic::{Request, Response, Status};
use tower::service_fn;

use crate::call_error::CallError;
pub use crate::call_error::ConnectFailure;
use crate::encoded;
use crate::method::Method;
use crate::net::{BoxStream, Duplex};
use crate::v1::ca_client::CaClient;
use crate::v1::control_client::ControlClient;
use crate::v1::daemon_client::DaemonClient;
use crate::v1::dispatcher_client::DispatcherClient;
use crate::v1::join_client::JoinClient;
use crate::v1::lock_client::LockClient;
use crate::v1::peer_client::PeerClient;
use crate::v1::raft_client::RaftClient;

/// The size limit for messages in either direction, except for the answers of the Control service. Servers use the same
/// limit. It is large enough because a value has at most 500 KiB, and a snapshot is sent in chunks.
pub const MESSAGE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The size limit for answers of the Control service. It is higher because the first message of a watch contains every
/// object, and a cluster may have several hundred thousand objects.
pub const WATCH_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The time limit for opening a connection, including the TLS handshake.
pub const CONNECT_DEADLINE: Duration = Duration::from_secs(5);
/// The default time limit for a call.
pub const CALL_DEADLINE: Duration = Duration::from_secs(10);

/// After this much silence during a call, a channel with [`Keepalive::Pings`] pings the other end.
const PING_INTERVAL: Duration = Duration::from_secs(4);

/// Whether a channel notices by itself that the other end hangs or is cut off.
#[derive(Clone, Copy)]
pub enum Keepalive {
    /// The other end is in this process, or wardroom's own heartbeats detect its loss sooner.
    Off,
    /// The connection is closed after [`CALL_DEADLINE`] of silence. A quiet stream would otherwise look current.
    Pings,
}

/// Returns a channel that calls `connector` when it is first used, and again after a failure.
///
/// If the connector fails with a [`ConnectFailure`], the call returns it as [`CallError::Socket`].
pub fn lazy<C, F, S, E>(connector: C) -> Channel
where
    C: Fn() -> F + Send + 'static,
    F: Future<Output = Result<S, E>> + Send + 'static,
    S: Duplex + 'static,
    E: std::error::Error + Send + Sync + 'static,
{
    lazy_boxed(box_connector(connector), Keepalive::Off)
}

/// Like [`lazy`], but connects before it returns.
pub async fn connect<C, F, S, E>(connector: C) -> Result<Channel, Error>
where
    C: Fn() -> F + Send + 'static,
    F: Future<Output = Result<S, E>> + Send + 'static,
    S: Duplex + 'static,
    E: std::error::Error + Send + Sync + 'static,
{
    connect_boxed(box_connector(connector)).await
}

/// A function that opens a connection over any transport. It is boxed so that the HTTP/2 client is compiled only once,
/// instead of once for each transport.
pub(crate) type Connector = Box<dyn Fn() -> BoxFuture<TokioIo<BoxStream>, StdError> + Send>;

pub(crate) fn box_connector<C, F, S, E>(connector: C) -> Connector
where
    C: Fn() -> F + Send + 'static,
    F: Future<Output = Result<S, E>> + Send + 'static,
    S: Duplex + 'static,
    E: std::error::Error + Send + Sync + 'static,
{
    Box::new(move || {
        let connecting = connector();
        Box::pin(async move {
            let stream: BoxStream = Box::new(connecting.await?);
            Ok(TokioIo::new(stream))
        })
    })
}

pub(crate) fn lazy_boxed(connector: Connector, keepalive: Keepalive) -> Channel {
    let endpoint = match keepalive {
        Keepalive::Off => endpoint(),
        Keepalive::Pings => endpoint()
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(CALL_DEADLINE.saturating_sub(PING_INTERVAL)),
    };
    endpoint.connect_with_connector_lazy(service_fn(move |_: Uri| connector()))
}

fn connect_boxed(connector: Connector) -> BoxFuture<Channel, Error> {
    Box::pin(async move { endpoint().connect_with_connector(service_fn(move |_: Uri| connector())).await })
}

/// Returns the settings for all channels. The URL is a placeholder that is never resolved, because the connector opens
/// the connection.
fn endpoint() -> Endpoint {
    Endpoint::from_static("http://wardroom").connect_timeout(CONNECT_DEADLINE)
}

/// Builds a request that carries its deadline in the metadata, so that the server also stops working on it in time.
pub fn request<T>(message: T, deadline: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(deadline);
    request
}

/// Waits for the answer to a call, but no longer than `deadline`. For a stream, the limit applies only to opening it.
pub async fn with_timeout<T>(
    deadline: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, CallError> {
    match tokio::time::timeout(deadline, call).await {
        Ok(answer) => Ok(answer?.into_inner()),
        Err(_elapsed) => Err(CallError::Timeout(format!("no response within {} ms", deadline.as_millis()))),
    }
}

/// Calls the method that belongs to the request's type, and returns its single answer.
pub async fn call<M: Method>(channel: Channel, request: Request<M>) -> Result<Response<M::Answer>, Status> {
    let request_bytes_max = Some(MESSAGE_BYTES_MAX);
    let answer_bytes_max = Some(WATCH_BYTES_MAX);
    encoded::call(channel, M::PATH, (request_bytes_max, answer_bytes_max), request).await
}

pub fn control(channel: Channel) -> ControlClient<Channel> {
    ControlClient::new(channel).max_decoding_message_size(WATCH_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX)
}

pub fn dispatcher(channel: Channel) -> DispatcherClient<Channel> {
    DispatcherClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

pub fn peer(channel: Channel) -> PeerClient<Channel> {
    PeerClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX)
}

pub fn join(channel: Channel) -> JoinClient<Channel> {
    JoinClient::new(channel)
}

pub fn ca(channel: Channel) -> CaClient<Channel> {
    CaClient::new(channel)
}

pub fn lock(channel: Channel) -> LockClient<Channel> {
    LockClient::new(channel)
}

pub fn daemon(channel: Channel) -> DaemonClient<Channel> {
    DaemonClient::new(channel)
}

pub fn raft(channel: Channel) -> RaftClient<Channel> {
    RaftClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call_error::CallKind;
    use crate::v1::StatusRequest;

    #[tokio::test]
    async fn a_call_without_an_answer_ends_at_its_deadline() {
        let (near, _far) = tokio::io::duplex(MESSAGE_BYTES_MAX);
        let near = std::sync::Mutex::new(Some(near));
        let channel = lazy(move || {
            let stream = near.lock().unwrap().take();
            async move { stream.ok_or_else(|| std::io::Error::other("one connection only")) }
        });
        let deadline = Duration::from_millis(20);
        let call = with_timeout(deadline, control(channel).status(request(StatusRequest {}, deadline))).await;
        assert_eq!(call.unwrap_err().kind(), CallKind::Timeout);
    }

    #[test]
    fn a_request_contains_its_deadline() {
        let request = request(StatusRequest {}, Duration::from_secs(2));
        assert_eq!(request.metadata().get("grpc-timeout").unwrap(), "2000000u");
    }
}
