//! Serves the Daemon API on the local socket, and hands requests to the supervisor. The state of this node is returned
//! at once. All other requests are queued.

use std::path::PathBuf;

use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use wardroom_api::channel::MESSAGE_BYTES_MAX;
use wardroom_api::v1;
use wardroom_api::v1::daemon_server::{Daemon, DaemonServer};
use wardroom_manager::actor_of;
use wardroom_manager::state::command::Actor;

use super::self_test::{self, Connections};
use crate::initial_state::system;
use crate::node_status::NodeStatus;
use crate::refusal::{Reply, ask};
use crate::requests::{DaemonRequest, Restore};

/// The largest accepted backup, in bytes. A backup is read into memory completely.
const BACKUP_BYTES_MAX: usize = 1 << 30;

pub fn service(
    orders: mpsc::Sender<DaemonRequest>,
    local: watch::Receiver<NodeStatus>,
    connections: watch::Receiver<Option<Connections>>,
    service_paths: Option<PathBuf>,
) -> DaemonServer<impl Daemon> {
    DaemonServer::new(DaemonService { orders, local, connections, service_paths })
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

struct DaemonService {
    orders: mpsc::Sender<DaemonRequest>,
    local: watch::Receiver<NodeStatus>,
    connections: watch::Receiver<Option<Connections>>,
    service_paths: Option<PathBuf>,
}

impl DaemonService {
    async fn order<T>(&self, order: impl FnOnce(Reply<T>) -> DaemonRequest) -> Result<Response<T>, Status> {
        Ok(Response::new(ask(&self.orders, order).await?))
    }
}

#[tonic::async_trait]
impl Daemon for DaemonService {
    type SelfTestStream = ReceiverStream<Result<v1::SelfTestResponse, Status>>;

    async fn info(&self, _: Request<v1::InfoRequest>) -> Result<Response<v1::InfoResponse>, Status> {
        Ok(Response::new(self.local.borrow().info()))
    }

    async fn init(&self, request: Request<v1::InitRequest>) -> Result<Response<v1::InitResponse>, Status> {
        let actor = caller(&request);
        self.order(|reply| DaemonRequest::Init(request.into_inner(), actor, reply)).await
    }

    async fn join(&self, request: Request<v1::JoinRequest>) -> Result<Response<v1::JoinResponse>, Status> {
        self.order(|reply| DaemonRequest::Join(request.into_inner(), reply)).await
    }

    async fn leave(&self, request: Request<v1::LeaveRequest>) -> Result<Response<v1::LeaveResponse>, Status> {
        let actor = caller(&request);
        self.order(|reply| DaemonRequest::Leave(request.into_inner(), actor, reply)).await
    }

    async fn restore(
        &self,
        request: Request<Streaming<v1::RestoreRequest>>,
    ) -> Result<Response<v1::RestoreResponse>, Status> {
        let actor = caller(&request);
        let restore = collect(request.into_inner()).await?;
        self.order(|reply| DaemonRequest::Restore(restore, actor, reply)).await
    }

    async fn self_test(&self, _: Request<v1::SelfTestRequest>) -> Result<Response<Self::SelfTestStream>, Status> {
        let connections = self.connections.borrow().clone();
        let service_paths = self.service_paths.clone();
        let (sender, answers) = mpsc::channel(1);
        // A task of its own removes the test's container even if the caller does not wait.
        tokio::spawn(async move {
            let (response, _test_with_its_file) = self_test::on_request(connections, service_paths).await;
            if sender.send(Ok(response)).await.is_ok() {
                sender.closed().await;
            }
        });
        Ok(Response::new(ReceiverStream::new(answers)))
    }
}

/// Returns the user who sent the request, or the system if there is none.
fn caller<T>(request: &Request<T>) -> Actor {
    actor_of(request).unwrap_or_else(system)
}

async fn collect(mut pieces: Streaming<v1::RestoreRequest>) -> Result<Restore, Status> {
    let headless =
        || Status::invalid_argument("the first message must contain the header: use `wardroom backup restore`");
    let mut first = pieces.message().await?.ok_or_else(headless)?;
    let head = first.head.take().ok_or_else(headless)?;
    let mut file = std::mem::take(&mut first.data);
    while let Some(piece) = pieces.message().await? {
        if file.len() + piece.data.len() > BACKUP_BYTES_MAX {
            return Err(Status::invalid_argument(format!(
                "the file has more than {BACKUP_BYTES_MAX} bytes: check that it is a backup"
            )));
        }
        file.extend_from_slice(&piece.data);
    }
    Ok(Restore { head, file })
}
