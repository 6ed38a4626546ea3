//! Serves the Daemon API on the local socket. `Info` and the self-test are answered here. Requests that change the node
//! are queued for the supervisor.

use std::path::PathBuf;

use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use wardroom_api::channel::MESSAGE_BYTES_MAX;
use wardroom_api::v1;
use wardroom_api::v1::daemon_server::{Daemon, DaemonServer};
use wardroom_manager::request_actor;
use wardroom_manager::state::command::Actor;

use super::self_test::{self, SelfTestContext};
use crate::initial_state::system_actor;
use crate::node_status::NodeStatus;
use crate::refusal::{Reply, send_request};
use crate::requests::{DaemonRequest, Restore};

/// The largest accepted backup, in bytes. A backup is read into memory completely.
const BACKUP_BYTES_MAX: usize = 1 << 30;

/// Returns the Daemon API, which sends its requests to the supervisor through `requests`.
pub fn service(
    requests: mpsc::Sender<DaemonRequest>,
    status: watch::Receiver<NodeStatus>,
    self_test_context: watch::Receiver<Option<SelfTestContext>>,
    service_paths: Option<PathBuf>,
) -> DaemonServer<impl Daemon> {
    DaemonServer::new(DaemonService { requests, status, self_test_context, service_paths })
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

struct DaemonService {
    requests: mpsc::Sender<DaemonRequest>,
    status: watch::Receiver<NodeStatus>,
    self_test_context: watch::Receiver<Option<SelfTestContext>>,
    service_paths: Option<PathBuf>,
}

impl DaemonService {
    /// Sends a request to the supervisor, and waits for its reply.
    async fn forward<T>(&self, build_request: impl FnOnce(Reply<T>) -> DaemonRequest) -> Result<Response<T>, Status> {
        let response = send_request(&self.requests, build_request).await?;
        Ok(Response::new(response))
    }
}

#[tonic::async_trait]
impl Daemon for DaemonService {
    type SelfTestStream = ReceiverStream<Result<v1::SelfTestResponse, Status>>;

    async fn info(&self, _: Request<v1::InfoRequest>) -> Result<Response<v1::InfoResponse>, Status> {
        Ok(Response::new(self.status.borrow().info()))
    }

    async fn init(&self, request: Request<v1::InitRequest>) -> Result<Response<v1::InitResponse>, Status> {
        let actor = caller(&request);
        self.forward(|reply| DaemonRequest::Init(request.into_inner(), actor, reply)).await
    }

    async fn join(&self, request: Request<v1::JoinRequest>) -> Result<Response<v1::JoinResponse>, Status> {
        self.forward(|reply| DaemonRequest::Join(request.into_inner(), reply)).await
    }

    async fn leave(&self, request: Request<v1::LeaveRequest>) -> Result<Response<v1::LeaveResponse>, Status> {
        let actor = caller(&request);
        self.forward(|reply| DaemonRequest::Leave(request.into_inner(), actor, reply)).await
    }

    async fn restore(
        &self,
        request: Request<Streaming<v1::RestoreRequest>>,
    ) -> Result<Response<v1::RestoreResponse>, Status> {
        let actor = caller(&request);
        let restore = receive_backup(request.into_inner()).await?;
        self.forward(|reply| DaemonRequest::Restore(restore, actor, reply)).await
    }

    async fn self_test(&self, _: Request<v1::SelfTestRequest>) -> Result<Response<Self::SelfTestStream>, Status> {
        let self_test_context = self.self_test_context.borrow().clone();
        let service_paths = self.service_paths.clone();
        let (sender, responses) = mpsc::channel(1);
        // The test runs in a separate task, so that it removes its container even if the caller disconnects.
        tokio::spawn(async move {
            let (response, _test_file_guard) = self_test::run_on_request(self_test_context, service_paths).await;
            if sender.send(Ok(response)).await.is_ok() {
                // The caller reads the test file, which is deleted with the guard. So wait until it closes the stream.
                sender.closed().await;
            }
        });
        Ok(Response::new(ReceiverStream::new(responses)))
    }
}

/// Returns the user who sent the request, or the system if there is none.
fn caller<T>(request: &Request<T>) -> Actor {
    request_actor(request).unwrap_or_else(system_actor)
}

/// Receives the options and the backup file of a restore request, which arrive as a stream of chunks.
async fn receive_backup(mut chunks: Streaming<v1::RestoreRequest>) -> Result<Restore, Status> {
    let mut first_chunk = chunks.message().await?.ok_or_else(missing_header_error)?;
    let head = first_chunk.head.take().ok_or_else(missing_header_error)?;
    let mut file = std::mem::take(&mut first_chunk.data);
    while let Some(chunk) = chunks.message().await? {
        if file.len() + chunk.data.len() > BACKUP_BYTES_MAX {
            return Err(Status::invalid_argument(format!(
                "the file has more than {BACKUP_BYTES_MAX} bytes: check that it is a backup"
            )));
        }
        file.extend_from_slice(&chunk.data);
    }
    Ok(Restore { head, file })
}

fn missing_header_error() -> Status {
    Status::invalid_argument("the first message must contain the header: use `wardroom backup restore`")
}
