//! Implements the Control service on a Docker Swarm, and refuses calls for features that Docker lacks. The folder has
//! the calls by their subject, and what only they use.

mod cluster;
pub(crate) mod compare_values;
mod list;
mod logs;
pub(crate) mod plan;
mod prune;
pub(crate) mod secrets;
pub(crate) mod services;
mod write_off;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::{BoxFuture, ready};
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, StreamExt};
use serde_json::{Value, json};
use tokio::io::DuplexStream;
use tokio::sync::{mpsc, oneshot};
use tonic::transport::Server;
use tonic::{Request, Response, Status};
use wardroom_api::audit::{Encoded, Event};
use wardroom_api::channel::{MESSAGE_BYTES_MAX, WATCH_BYTES_MAX};
use wardroom_api::reference::ID_PREFIX_MIN;
use wardroom_api::v1::control_server::{Control, ControlServer};
use wardroom_api::v1::{self, PlanAction};
use wardroom_api::{ClusterObject, Rpc, RpcRequest};
use wardroom_engine::{Engine, json};

use crate::active_rotations::{self, ActiveRotation};
use crate::names::{CONFIG, VersionName};
use crate::objects::{AnySpec, Node, Service};
use crate::rotation::RotationError;
use crate::rotation_journal::{Journal, Phase};
use crate::snapshot::versions::VersionedSecret;
use crate::snapshot::{Poller, SwarmSnapshot};
use crate::{audit_log, rotation};

/// The timeout for a call of a client. A change needs more than one request to the engine.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Connections of clients in this process.
type Incoming = mpsc::Receiver<DuplexStream>;

type CallResult<T> = Result<T, Status>;

#[derive(Clone)]
pub(crate) struct Swarm {
    pub(crate) engine: Engine,
    pub(crate) poller: Poller,
}

/// Serves the clients of this process until their channel is closed.
pub fn serve(engine: Engine, incoming: Incoming) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let swarm = Swarm { poller: Poller::start(engine.clone()), engine };
        let control = ControlServer::new(swarm)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(WATCH_BYTES_MAX);
        let connections = futures_util::stream::unfold(incoming, |mut incoming| async move {
            let stream = incoming.recv().await?;
            Some((Ok::<_, std::io::Error>(stream), incoming))
        });
        if let Err(error) = Server::builder().add_service(control).serve_with_incoming(connections).await {
            tracing::warn!(%error, "the server for the Docker Swarm has failed");
        }
    })
}

fn missing(noun: &str, reference: &str) -> Status {
    Status::not_found(format!("{noun} not found: {reference}"))
}

fn unsupported_by_docker(what: &str) -> Status {
    Status::failed_precondition(wardroom_api::not_on_docker_swarm(what))
}

/// The shortest prefix of an id that finds an object that is only shown.
const FOR_READING: usize = 1;

/// Finds an object by id, by name, or by a unique prefix of its id that has at least `prefix_min` characters.
fn find_one<'a, T>(
    all: impl Iterator<Item = &'a T> + Clone,
    reference: &str,
    prefix_min: usize,
    noun: &str,
    id: impl Fn(&T) -> Vec<String>,
) -> Result<&'a T, Status>
where
    T: 'a,
{
    let mut exact = all.clone().filter(|one| id(one).iter().any(|name| name.eq_ignore_ascii_case(reference)));
    if let Some(found) = exact.next() {
        return Ok(found);
    }
    let mut by_prefix = all.filter(|one| id(one)[0].starts_with(reference) && reference.len() >= prefix_min);
    match (by_prefix.next(), by_prefix.next()) {
        (Some(found), None) => Ok(found),
        (Some(_), Some(_)) => Err(Status::invalid_argument(format!(
            "{noun} {reference} is ambiguous: several ids start with this prefix"
        ))),
        (None, _) => Err(missing(noun, reference)),
    }
}

impl SwarmSnapshot {
    pub(crate) fn secret(&self, reference: &str) -> Result<VersionedSecret, Status> {
        self.find_secret(reference, ID_PREFIX_MIN)
    }

    fn find_secret(&self, reference: &str, prefix_min: usize) -> Result<VersionedSecret, Status> {
        let all = self.docker.versioned_secrets();
        let names = |secret: &VersionedSecret| {
            let versions = secret.versions.iter();
            let versions = versions.flat_map(|version| [version.docker.id.clone(), version.docker.spec.name.clone()]);
            let own = [secret.id.clone(), secret.name.clone()];
            // A config in Docker may have the same name as a secret.
            own.into_iter().chain(versions.filter(|_| !secret.name.starts_with(CONFIG))).collect()
        };
        find_one(all.values(), reference, prefix_min, "secret", names).cloned()
    }

    fn find_service(&self, reference: &str, prefix_min: usize) -> Result<&Service, Status> {
        let names = |service: &Service| vec![service.id.clone(), service.spec.name.clone()];
        find_one(self.docker.services.iter(), reference, prefix_min, "service", names)
    }

    fn find_node(&self, reference: &str, prefix_min: usize) -> Result<&Node, Status> {
        let names = |node: &Node| vec![node.id.clone(), node.description.hostname.clone()];
        find_one(self.docker.nodes.iter(), reference, prefix_min, "node", names)
    }

    fn service(&self, reference: &str) -> Result<&Service, Status> {
        self.find_service(reference, ID_PREFIX_MIN)
    }

    fn node(&self, reference: &str) -> Result<&Node, Status> {
        self.find_node(reference, ID_PREFIX_MIN)
    }

    fn spec(&self, service: &str) -> v1::ServiceSpec {
        self.get::<v1::Service>(service).and_then(|service| service.spec).unwrap_or_default()
    }

    /// A plan with one step, which replaces the tasks of its subject if anything is changed.
    fn single_step_plan(&self, subject: &str, is_changed: bool) -> v1::Plan {
        self.plan(vec![v1::PlanStep {
            action: if is_changed { PlanAction::Restart } else { PlanAction::Keep }.into(),
            subject: subject.to_owned(),
            detail: String::new(),
        }])
    }
}

impl Swarm {
    async fn snapshot(&self) -> Result<std::sync::Arc<SwarmSnapshot>, Status> {
        Ok(self.poller.read().await?)
    }

    /// The index at which the change is visible.
    async fn read_index(&self) -> u64 {
        self.poller.read().await.map_or(0, |snapshot| snapshot.index)
    }

    /// Runs a rotation until it is over, and shows to others that it runs.
    async fn run_rotation(&self, new: &VersionName, journal: Journal) -> Result<Journal, RotationError> {
        let collection = journal.collection();
        tokio::select! {
            ended = rotation::run(&self.poller, new, journal) => ended,
            never = Journal::send_heartbeats(&self.engine, collection, &new.id) => match never {},
        }
    }

    /// Runs a rotation in the background. Clients watch its progress.
    fn spawn_rotation(&self, active: ActiveRotation, new: VersionName, journal: Journal) {
        let swarm = self.clone();
        tokio::spawn(async move {
            let was_cancelled = journal.is_rollback();
            match swarm.run_rotation(&new, journal).await {
                Ok(journal) => {
                    let is_done = journal.phase == Phase::Done;
                    if !is_done && !was_cancelled {
                        active_rotations::record_failure(format!(
                            "the rotation to {} was rolled back: {}",
                            new.name, journal.why
                        ));
                    }
                    if is_done && !journal.why.is_empty() {
                        active_rotations::record_failure(format!("{} is in use, but {}", new.name, journal.why));
                    }
                }
                Err(error) => {
                    active_rotations::record_failure(format!("the rotation to {} has not finished: {error}", new.name));
                }
            }
            drop(active);
            swarm.read_index().await;
        });
    }

    pub(crate) async fn audit(&self, action: &str, object: &str, detail: &str) {
        audit_log::record(&self.engine, action, object, detail).await;
    }

    async fn audit_event(&self, event: Event<'_>) {
        let Encoded { action, object, detail, .. } = event.encode();
        self.audit(action, &object, &detail).await;
    }
}

/// Runs a call in its own task, so that a client's timeout does not interrupt a change of several services.
fn in_own_task<T: Send + 'static>(
    call: BoxFuture<'static, Result<T, Status>>,
) -> BoxFuture<'static, Result<Response<T>, Status>> {
    // The result goes through a channel, because tokio's code for tasks is compiled again for each type of result.
    let (sender, result) = oneshot::channel();
    let task = tokio::spawn(call.map(|result| drop(sender.send(result))).boxed());
    Box::pin(async move {
        task.await.map_err(|error| Status::internal(error.to_string()))?;
        result.await.expect("a task that has ended has sent its result").map(Response::new)
    })
}

/// Calls the method of the same name, which does not depend on gRPC. Written like the output of `async_trait`, which
/// does not expand macros.
macro_rules! supported {
    ($($method:ident: $request:ident -> $response:ident;)+) => {$(
        fn $method<'s, 'a>(
            &'s self,
            request: Request<v1::$request>,
        ) -> BoxFuture<'a, Result<Response<v1::$response>, Status>>
        where
            's: 'a,
            Self: 'a,
        {
            let swarm = self.clone();
            in_own_task(async move { Swarm::$method(&swarm, request.into_inner()).await }.boxed())
        }
    )+};
}

/// Returns the `unsupported_by_docker` error for calls without a counterpart in Docker Swarm. Written like the output
/// of `async_trait`, which does not expand macros.
macro_rules! unsupported {
    ($($method:ident: $request:ident -> $response:ident, $what:literal;)+) => {
        /// Finds only the calls that always fail here, because Docker cannot check a change without making it.
        fn rehearse<'s, 'a>(
            &'s self,
            request: Request<v1::RehearseRequest>,
        ) -> BoxFuture<'a, Result<Response<v1::RehearseResponse>, Status>>
        where
            's: 'a,
            Self: 'a,
        {
            let refusal = |call: &v1::RehearsedCall| match call.rpc()? {
                $(rpc if rpc == v1::$request::RPC => Some(unsupported_by_docker($what)),)+
                Rpc::CreateService => Some(call.decode_request().map_or_else(|error| error, |it| no_new_service(&it))),
                _ => None,
            };
            let refused = request.get_ref().calls.iter().find_map(refusal);
            ready(refused.map_or(Ok(Response::new(v1::RehearseResponse { complete: false })), Err)).boxed()
        }
    $(
        fn $method<'s, 'a>(&'s self, _: Request<v1::$request>) -> BoxFuture<'a, Result<Response<v1::$response>, Status>>
        where
            's: 'a,
            Self: 'a,
        {
            ready(Err(unsupported_by_docker($what))).boxed()
        }
    )+};
}

#[tonic::async_trait]
impl Control for Swarm {
    type WatchStream = BoxStream<'static, Result<v1::WatchMessage, Status>>;
    type LogsStream = BoxStream<'static, Result<v1::LogLine, Status>>;
    type BackupStream = BoxStream<'static, Result<v1::BackupChunk, Status>>;

    supported!(
        create_secret: CreateSecretRequest -> CreateSecretResponse;
        rotate_secret: RotateSecretRequest -> RotateSecretResponse;
        revoke_secret: RevokeSecretRequest -> RevokeSecretResponse;
        remove_secret: RemoveSecretRequest -> RemoveSecretResponse;
        read_config: ReadConfigRequest -> ReadConfigResponse;
        update_secret: UpdateSecretRequest -> UpdateSecretResponse;
        steer_rotation: SteerRotationRequest -> SteerRotationResponse;
        prune_versions: PruneVersionsRequest -> PruneVersionsResponse;
        update_service: UpdateServiceRequest -> UpdateServiceResponse;
        update_grants: UpdateGrantsRequest -> UpdateGrantsResponse;
        remove_service: RemoveServiceRequest -> RemoveServiceResponse;
        rollback_service: RollbackServiceRequest -> RollbackServiceResponse;
        update_node: UpdateNodeRequest -> UpdateNodeResponse;
        remove_node: RemoveNodeRequest -> RemoveNodeResponse;
        get_join_token: GetJoinTokenRequest -> JoinTokenResponse;
        rotate_join_token: RotateJoinTokenRequest -> JoinTokenResponse;
        get_unlock_key: GetUnlockKeyRequest -> GetUnlockKeyResponse;
        rotate_unlock_key: RotateUnlockKeyRequest -> RotateUnlockKeyResponse;
        keep_unlock_key: KeepUnlockKeyRequest -> KeepUnlockKeyResponse;
        update_cluster: UpdateClusterRequest -> UpdateClusterResponse;
        rotate_root: RotateRootRequest -> RotateRootResponse;
        write_off_copies: WriteOffCopiesRequest -> WriteOffCopiesResponse;
        list: ListRequest -> ListResponse;
        status: StatusRequest -> StatusResponse;
    );

    async fn watch(&self, request: Request<v1::WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        Ok(Response::new(self.poller.watch(request.get_ref())))
    }

    async fn logs(&self, request: Request<v1::LogsRequest>) -> Result<Response<Self::LogsStream>, Status> {
        let request = request.into_inner();
        let snapshot = self.snapshot().await?;
        let tasks = snapshot.of_kind(v1::Task::KIND).cloned().filter_map(v1::Task::of);
        let tasks: BTreeMap<String, String> = tasks.map(|task| (task.id, task.name)).collect();
        let mut all = Vec::new();
        for reference in &request.references {
            let mut known = snapshot.docker.tasks.iter();
            let task = known.find(|task| task.id == *reference || tasks.get(&task.id) == Some(reference));
            let (path, spec) = if let Some(task) = task {
                (format!("/tasks/{}", task.id), &task.spec)
            } else {
                let service = snapshot.find_service(reference, FOR_READING)?;
                (format!("/services/{}", service.id), &service.spec.task_template)
            };
            let has_terminal = spec.container_spec.tty;
            let tail = request.tail.map_or_else(|| "all".to_owned(), |tail| tail.to_string());
            let path = format!(
                "{path}/logs?stdout=1&stderr=1&timestamps=1&details=1&follow={}&since={}&tail={tail}",
                u8::from(request.follow),
                request.since_ms / 1_000
            );
            all.push(logs::lines(self.engine.open(&path).await?, tasks.clone(), has_terminal));
        }
        Ok(Response::new(futures_util::stream::select_all(all).boxed()))
    }

    async fn create_service(
        &self,
        request: Request<v1::CreateServiceRequest>,
    ) -> Result<Response<v1::CreateServiceResponse>, Status> {
        Err(no_new_service(request.get_ref()))
    }

    async fn backup(&self, _: Request<v1::BackupRequest>) -> Result<Response<Self::BackupStream>, Status> {
        Err(unsupported_by_docker("backup"))
    }

    unsupported!(
        test_source: TestSourceRequest -> TestSourceResponse, "sources";
        enter_task: EnterTaskRequest -> EnterTaskResponse, "record of access to containers";
        scan: ScanRequest -> ScanResponse, "values to search for";
        check_deployment: CheckDeploymentRequest -> CheckDeploymentResponse, "way to check a deployment";
        confirm_erasure: ConfirmErasureRequest -> ConfirmErasureResponse, "tracking of rendered files";
        step_down: StepDownRequest -> StepDownResponse, "command to transfer leadership";
        add_operator: AddOperatorRequest -> AddOperatorResponse, "operators";
        remove_operator: RemoveOperatorRequest -> RemoveOperatorResponse, "operators";
        rotate_dek: RotateDekRequest -> RotateDekResponse, "command to rotate disk keys";
        update_operator: UpdateOperatorRequest -> UpdateOperatorResponse, "teams";
        create_team: CreateTeamRequest -> CreateTeamResponse, "teams";
        update_team: UpdateTeamRequest -> UpdateTeamResponse, "teams";
        remove_team: RemoveTeamRequest -> RemoveTeamResponse, "teams";
        record_backup: RecordBackupRequest -> RecordBackupResponse, "record of backups";
        schedule_backups: ScheduleBackupsRequest -> ScheduleBackupsResponse, "scheduled backups";
        add_receiver: AddReceiverRequest -> AddReceiverResponse, "alerts";
        remove_receiver: RemoveReceiverRequest -> RemoveReceiverResponse, "alerts";
        test_receiver: TestReceiverRequest -> TestReceiverResponse, "alerts";
        mute_finding: MuteFindingRequest -> MuteFindingResponse, "record of findings";
        update_monitoring: UpdateMonitoringRequest -> UpdateMonitoringResponse, "alerts";
        report_forwarding: ReportForwardingRequest -> ReportForwardingResponse, "record of findings";
    );
}

fn no_new_service(request: &v1::CreateServiceRequest) -> Status {
    if request.spec.as_ref().is_some_and(|spec| spec.one_off) {
        return unsupported_by_docker("way to give secrets to a program outside a service");
    }
    if request.spec.as_ref().and_then(|spec| spec.run.as_ref()).is_some_and(|run| run.image.is_empty()) {
        return unsupported_by_docker("services without an image");
    }
    Status::failed_precondition(
        "wardroom does not create services on a Docker Swarm; use `docker service create`, or deploy a stack",
    )
}

fn check_basis(confirmed: &str, plan: &v1::Plan) -> Result<(), Status> {
    if confirmed.is_empty() || confirmed == plan.basis {
        return Ok(());
    }
    Err(Status::aborted(
        "the swarm has changed since this plan was created; run the command again and confirm the new plan",
    ))
}

fn relabel(spec: &mut Value, add: &BTreeMap<String, String>, remove: &[String]) -> bool {
    let before = json::read::<AnySpec>(spec).labels;
    let mut after = before.clone();
    after.retain(|label, _| !remove.contains(label));
    after.extend(add.clone());
    let is_changed = before != after;
    if is_changed {
        spec["Labels"] = json!(after);
    }
    is_changed
}
