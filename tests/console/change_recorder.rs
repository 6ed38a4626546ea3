//! Stands between a client and a real manager. Passes reads and plans on, and records changes instead of making them.

use std::convert::Infallible;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Full};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::transport::{Channel, Endpoint, Server};
use wardroom_api::{Method, v1};

/// A compression flag and a length precede each gRPC message.
const PREFIX_BYTES: usize = 5;

/// A request for a change.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct RecordedChange {
    /// The request without its secret values, for messages.
    text: String,
    encoded: Vec<u8>,
}

impl std::fmt::Debug for RecordedChange {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&self.text)
    }
}

pub(crate) struct ChangeRecorder {
    pub(crate) host: String,
    changes: Arc<Mutex<Vec<RecordedChange>>>,
    _runtime: tokio::runtime::Runtime,
}

impl ChangeRecorder {
    /// Listens on a new socket, for the manager at `unix://PATH`.
    pub(crate) fn start(socket: &Path, manager: &str) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let changes = Arc::default();
        let entered = runtime.enter();
        let listener = tokio::net::UnixListener::bind(socket).unwrap();
        let incoming = futures_util::stream::poll_fn(move |context| {
            listener.poll_accept(context).map(|accepted| Some(accepted.map(|(stream, _)| stream)))
        });
        let manager = Endpoint::from_shared(manager.to_owned()).unwrap().connect_lazy();
        runtime
            .spawn(Server::builder().serve_with_incoming(Proxy { manager, changes: Arc::clone(&changes) }, incoming));
        drop(entered);
        Self { host: format!("unix://{}", socket.display()), changes, _runtime: runtime }
    }

    pub(crate) fn has_changes(&self) -> bool {
        !self.changes.lock().unwrap().is_empty()
    }

    /// The changes since the last call, oldest first. Each was answered with a refusal.
    pub(crate) fn take(&self) -> Vec<RecordedChange> {
        std::mem::take(&mut self.changes.lock().unwrap())
    }
}

#[derive(Clone)]
struct Proxy {
    manager: Channel,
    changes: Arc<Mutex<Vec<RecordedChange>>>,
}

impl Service<http::Request<Body>> for Proxy {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let Self { mut manager, changes } = self.clone();
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let Ok(body) = body.collect().await else { return Ok(Status::cancelled("").into_http()) };
            let body = body.to_bytes();
            if let Some(change) = change(head.uri.path(), &body[PREFIX_BYTES..]) {
                changes.lock().unwrap().push(change);
                return Ok(Status::invalid_argument("recorded, and not made").into_http());
            }
            std::future::poll_fn(|context| manager.poll_ready(context)).await.unwrap();
            let answer = manager.call(http::Request::from_parts(head, Body::new(Full::new(body)))).await;
            Ok(answer.unwrap_or_else(|error| Status::unavailable(error.to_string()).into_http()))
        })
    }
}

/// `None` for a call that changes nothing. A method that is missing here is passed on, so its command records nothing.
fn change(path: &str, message: &[u8]) -> Option<RecordedChange> {
    macro_rules! first_of {
        ($($request:ident),+) => { None$(.or_else(|| decode::<v1::$request>(path, message, |_| {})))+ };
    }
    // The console finds out whether it shows a demo with a fault of no node.
    if is_request(path, message, &v1::FaultRequest { node: String::new(), fault: v1::Fault::Start.into() }) {
        return None;
    }
    // Each run makes a new key.
    let without_key = |request: &mut v1::AddOperatorRequest| request.csr_pem.clear();
    let without_ca = |request: &mut v1::CreateSecretRequest| {
        if request.labels.remove("certificate").is_some() {
            request.value = None;
        }
    };
    decode(path, message, without_key).or_else(|| decode(path, message, without_ca)).or_else(|| {
        first_of!(
            AddReceiverRequest,
            CloseRequest,
            CreateServiceRequest,
            CreateTeamRequest,
            FaultRequest,
            MuteFindingRequest,
            PruneVersionsRequest,
            RecordBackupRequest,
            RemoveNodeRequest,
            RemoveOperatorRequest,
            RemoveReceiverRequest,
            RemoveSecretRequest,
            RemoveServiceRequest,
            RemoveTeamRequest,
            RevokeSecretRequest,
            RollbackServiceRequest,
            RotateDekRequest,
            RotateJoinTokenRequest,
            RotateRootRequest,
            RotateSecretRequest,
            RotateUnlockKeyRequest,
            ScheduleBackupsRequest,
            SteerRotationRequest,
            StepDownRequest,
            UpdateClusterRequest,
            UpdateMonitoringRequest,
            UpdateNodeRequest,
            UpdateOperatorRequest,
            UpdateSecretRequest,
            UpdateServiceRequest,
            UpdateTeamRequest,
            WriteOffCopiesRequest
        )
    })
}

fn is_request<M: Method>(path: &str, message: &[u8], request: &M) -> bool {
    path == M::PATH && message == request.encode_to_vec()
}

/// Leaves out the basis of a plan, which `--yes` does not ask for, and what `remove_random` removes.
fn decode<M: Method + Default + std::fmt::Debug>(
    path: &str,
    message: &[u8],
    remove_random: impl Fn(&mut M),
) -> Option<RecordedChange> {
    if path != M::PATH {
        return None;
    }
    let mut request = M::decode(message).unwrap();
    if !request.is_change() {
        return None;
    }
    if let Some((_, basis)) = request.plan_fields() {
        basis.clear();
    }
    remove_random(&mut request);
    Some(RecordedChange { text: format!("{request:?}"), encoded: request.encode_to_vec() })
}
