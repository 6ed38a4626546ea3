//! Runs a fake manager that offers only Watch and Logs, and answers or fails as the test says.

use std::sync::{Arc, Mutex};

use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use wardroom_api::Client;
use wardroom_api::v1::control_server::{Control, ControlServer};
use wardroom_api::v1::{self, LogLine, LogsRequest, WatchMessage, WatchRequest};

/// The messages of a stream.
pub(crate) type Messages<T> = ReceiverStream<Result<T, Status>>;

/// The scripted answers of one method, one per call, and the requests that it received.
pub(crate) struct Answers<Q, T> {
    answers: Vec<Result<Messages<T>, Status>>,
    requests: Vec<Q>,
}

impl<Q, T> Default for Answers<Q, T> {
    fn default() -> Self {
        Self { answers: Vec::new(), requests: Vec::new() }
    }
}

impl<Q, T> Answers<Q, T> {
    fn next(&mut self, request: Q) -> Result<Response<Messages<T>>, Status> {
        self.requests.push(request);
        if self.answers.is_empty() {
            return Err(Status::unavailable("the script has ended"));
        }
        self.answers.remove(0).map(Response::new)
    }
}

#[derive(Clone, Default)]
pub(crate) struct Script {
    watch: Arc<Mutex<Answers<WatchRequest, WatchMessage>>>,
    logs: Arc<Mutex<Answers<LogsRequest, LogLine>>>,
}

impl Script {
    pub(crate) fn watch_answers(&self, answers: impl IntoIterator<Item = Result<Messages<WatchMessage>, Status>>) {
        self.watch.lock().unwrap().answers.extend(answers);
    }

    pub(crate) fn watch_requests(&self) -> Vec<WatchRequest> {
        self.watch.lock().unwrap().requests.clone()
    }

    pub(crate) fn logs_answer(&self, answers: impl IntoIterator<Item = Result<Messages<LogLine>, Status>>) {
        self.logs.lock().unwrap().answers.extend(answers);
    }

    pub(crate) fn logs_requests(&self) -> Vec<LogsRequest> {
        self.logs.lock().unwrap().requests.clone()
    }
}

macro_rules! implement_control {
    ($($method:ident: $request:ident -> $response:ident),+ $(,)?) => {
        #[tonic::async_trait]
        impl Control for Script {
            type WatchStream = Messages<WatchMessage>;
            type BackupStream = tokio_stream::Empty<Result<v1::BackupChunk, Status>>;
            type LogsStream = Messages<LogLine>;

            async fn logs(&self, request: Request<LogsRequest>) -> Result<Response<Messages<LogLine>>, Status> {
                self.logs.lock().unwrap().next(request.into_inner())
            }

            async fn backup(&self, _: Request<v1::BackupRequest>) -> Result<Response<Self::BackupStream>, Status> {
                Err(Status::unimplemented("backup"))
            }

            async fn watch(&self, request: Request<WatchRequest>) -> Result<Response<Messages<WatchMessage>>, Status> {
                self.watch.lock().unwrap().next(request.into_inner())
            }

            $(async fn $method(&self, _: Request<v1::$request>) -> Result<Response<v1::$response>, Status> {
                Err(Status::unimplemented(stringify!($method)))
            })+
        }
    };
}
implement_control!(
    list: ListRequest -> ListResponse,
    status: StatusRequest -> StatusResponse,
    create_secret: CreateSecretRequest -> CreateSecretResponse,
    rotate_secret: RotateSecretRequest -> RotateSecretResponse,
    revoke_secret: RevokeSecretRequest -> RevokeSecretResponse,
    remove_secret: RemoveSecretRequest -> RemoveSecretResponse,
    rehearse: RehearseRequest -> RehearseResponse,
    check_deployment: CheckDeploymentRequest -> CheckDeploymentResponse,
    read_config: ReadConfigRequest -> ReadConfigResponse,
    test_source: TestSourceRequest -> TestSourceResponse,
    scan: ScanRequest -> ScanResponse,
    enter_task: EnterTaskRequest -> EnterTaskResponse,
    create_service: CreateServiceRequest -> CreateServiceResponse,
    update_service: UpdateServiceRequest -> UpdateServiceResponse,
    remove_service: RemoveServiceRequest -> RemoveServiceResponse,
    rollback_service: RollbackServiceRequest -> RollbackServiceResponse,
    update_grants: UpdateGrantsRequest -> UpdateGrantsResponse,
    steer_rotation: SteerRotationRequest -> SteerRotationResponse,
    prune_versions: PruneVersionsRequest -> PruneVersionsResponse,
    write_off_copies: WriteOffCopiesRequest -> WriteOffCopiesResponse,
    confirm_erasure: ConfirmErasureRequest -> ConfirmErasureResponse,
    update_secret: UpdateSecretRequest -> UpdateSecretResponse,
    get_join_token: GetJoinTokenRequest -> JoinTokenResponse,
    rotate_join_token: RotateJoinTokenRequest -> JoinTokenResponse,
    update_cluster: UpdateClusterRequest -> UpdateClusterResponse,
    rotate_root: RotateRootRequest -> RotateRootResponse,
    update_node: UpdateNodeRequest -> UpdateNodeResponse,
    remove_node: RemoveNodeRequest -> RemoveNodeResponse,
    step_down: StepDownRequest -> StepDownResponse,
    get_unlock_key: GetUnlockKeyRequest -> GetUnlockKeyResponse,
    keep_unlock_key: KeepUnlockKeyRequest -> KeepUnlockKeyResponse,
    rotate_unlock_key: RotateUnlockKeyRequest -> RotateUnlockKeyResponse,
    rotate_dek: RotateDekRequest -> RotateDekResponse,
    add_operator: AddOperatorRequest -> AddOperatorResponse,
    remove_operator: RemoveOperatorRequest -> RemoveOperatorResponse,
    update_operator: UpdateOperatorRequest -> UpdateOperatorResponse,
    create_team: CreateTeamRequest -> CreateTeamResponse,
    update_team: UpdateTeamRequest -> UpdateTeamResponse,
    remove_team: RemoveTeamRequest -> RemoveTeamResponse,
    record_backup: RecordBackupRequest -> RecordBackupResponse,
    schedule_backups: ScheduleBackupsRequest -> ScheduleBackupsResponse,
    add_receiver: AddReceiverRequest -> AddReceiverResponse,
    remove_receiver: RemoveReceiverRequest -> RemoveReceiverResponse,
    test_receiver: TestReceiverRequest -> TestReceiverResponse,
    mute_finding: MuteFindingRequest -> MuteFindingResponse,
    update_monitoring: UpdateMonitoringRequest -> UpdateMonitoringResponse,
    report_forwarding: ReportForwardingRequest -> ReportForwardingResponse,
);

/// Returns a stream of these messages, and a sender that adds more. The stream ends when the sender is dropped.
pub(crate) fn stream_of<T>(messages: Vec<Result<T, Status>>) -> (mpsc::Sender<Result<T, Status>>, Messages<T>) {
    let (sender, receiver) = mpsc::channel(16);
    for message in messages {
        sender.try_send(message).unwrap();
    }
    (sender, ReceiverStream::new(receiver))
}

/// Serves the script, and returns a client of it.
pub(crate) fn serve(script: &Script) -> Client {
    let (client, incoming) = Client::in_memory("script");
    let server = tonic::transport::Server::builder().add_service(ControlServer::new(script.clone()));
    tokio::spawn(server.serve_with_incoming(ReceiverStream::new(incoming).map(Ok::<_, std::io::Error>)));
    client
}
