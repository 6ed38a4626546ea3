//! Implements wardroom's `Control` service on a Docker Swarm, and refuses the calls for features that Docker lacks. The
//! files in this directory implement the calls, grouped by subject.

mod cluster;
pub(crate) mod compare_values;
mod list;
mod logs;
pub(crate) mod plan;
mod prune;
mod revoke;
pub(crate) mod secrets;
pub(crate) mod services;
mod write_off;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use futures_util::stream::BoxStream;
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
use wardroom_api::{Rpc, RpcRequest};
use wardroom_engine::{Engine, json};
use wardroom_keys::SecretBytes;

use crate::active_rotations::{self, ActiveRotation};
use crate::names::VersionName;
use crate::objects::{AnySpec, Node, Service};
use crate::rotation::RotationError;
use crate::rotation_journal::{Journal, Phase};
use crate::snapshot::versions::VersionedSecret;
use crate::snapshot::{Poller, SwarmSnapshot};
use crate::{audit_log, rotation};

/// How long a client should wait for the response to an API call. The timeout is generous, because one call can take
/// several requests to the Docker Engine.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// The channel through which clients in this process connect. Each item is the server's end of an in-memory connection.
type Incoming = mpsc::Receiver<DuplexStream>;

type CallResult<T> = Result<T, Status>;

#[derive(Clone)]
pub(crate) struct Swarm {
    pub(crate) engine: Engine,
    pub(crate) poller: Poller,
}

/// Serves wardroom's API to the clients in this process, until the channel of their connections is closed.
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

fn not_found(noun: &str, reference: &str) -> Status {
    Status::not_found(format!("{noun} not found: {reference}"))
}

fn unsupported_by_docker(what: &str) -> Status {
    Status::failed_precondition(wardroom_api::not_on_docker_swarm(what))
}

/// The minimum length of an id prefix in calls that only read, where any prefix is accepted. Calls that change
/// something require the longer [`ID_PREFIX_MIN`], so that a mistyped name cannot match an id by accident.
const READ_ID_PREFIX_MIN: usize = 1;

/// Finds an object by its id, by a name, or by a unique prefix of its id that has at least `prefix_min` characters.
/// `id_and_names` returns the id of an object, followed by its names.
fn find_one<'a, T>(
    objects: impl Iterator<Item = &'a T> + Clone,
    reference: &str,
    prefix_min: usize,
    noun: &str,
    id_and_names: impl Fn(&T) -> Vec<String>,
) -> Result<&'a T, Status>
where
    T: 'a,
{
    for object in objects.clone() {
        if id_and_names(object).iter().any(|name| name.eq_ignore_ascii_case(reference)) {
            return Ok(object);
        }
    }
    if reference.len() < prefix_min {
        return Err(not_found(noun, reference));
    }

    let mut prefix_matches = objects.filter(|object| id_and_names(object)[0].starts_with(reference));
    match (prefix_matches.next(), prefix_matches.next()) {
        (Some(object), None) => Ok(object),
        (Some(_), Some(_)) => Err(Status::invalid_argument(format!(
            "{noun} {reference} is ambiguous: several ids start with this prefix"
        ))),
        (None, _) => Err(not_found(noun, reference)),
    }
}

/// Returns the secret's id, followed by everything else that a user may type to refer to the secret: its name, and
/// Docker's ids and names of its versions.
fn secret_id_and_names(secret: &VersionedSecret) -> Vec<String> {
    let mut names = vec![secret.id.clone(), secret.name.clone()];
    // A config can be referred to only as `config/NAME` or by its id. Docker's names for its versions lack that prefix,
    // so they could clash with the names of secrets.
    if !secret.is_config() {
        for version in &secret.versions {
            names.push(version.docker.id.clone());
            names.push(version.docker.spec.name.clone());
        }
    }
    names
}

impl SwarmSnapshot {
    /// Finds a secret or config, and rejects id prefixes that are too short to be safe for a change.
    pub(crate) fn secret(&self, reference: &str) -> Result<VersionedSecret, Status> {
        self.find_secret(reference, ID_PREFIX_MIN)
    }

    /// Finds a service, and rejects id prefixes that are too short to be safe for a change.
    fn service(&self, reference: &str) -> Result<&Service, Status> {
        self.find_service(reference, ID_PREFIX_MIN)
    }

    /// Finds a node, and rejects id prefixes that are too short to be safe for a change.
    fn node(&self, reference: &str) -> Result<&Node, Status> {
        self.find_node(reference, ID_PREFIX_MIN)
    }

    fn find_secret(&self, reference: &str, prefix_min: usize) -> Result<VersionedSecret, Status> {
        let secrets = self.docker.versioned_secrets();
        find_one(secrets.values(), reference, prefix_min, "secret", secret_id_and_names).cloned()
    }

    fn find_service(&self, reference: &str, prefix_min: usize) -> Result<&Service, Status> {
        find_one(self.docker.services.iter(), reference, prefix_min, "service", |service| {
            vec![service.id.clone(), service.spec.name.clone()]
        })
    }

    fn find_node(&self, reference: &str, prefix_min: usize) -> Result<&Node, Status> {
        find_one(self.docker.nodes.iter(), reference, prefix_min, "node", |node| {
            vec![node.id.clone(), node.description.hostname.clone()]
        })
    }

    /// Returns the service's spec in wardroom's form, or an empty spec if there is no such service.
    fn service_spec(&self, service_id: &str) -> v1::ServiceSpec {
        self.get::<v1::Service>(service_id).and_then(|service| service.spec).unwrap_or_default()
    }

    fn single_step_plan(&self, subject: &str, action: PlanAction) -> v1::Plan {
        self.plan(vec![v1::PlanStep { action: action.into(), subject: subject.to_owned(), detail: String::new() }])
    }
}

impl Swarm {
    /// Reads the current state of the Swarm from the engine.
    async fn snapshot(&self) -> Result<std::sync::Arc<SwarmSnapshot>, Status> {
        Ok(self.poller.read().await?)
    }

    /// Reads the Swarm again after a change, which also sends the change to all watching clients. Returns the index of
    /// the new snapshot, or 0 if the read fails.
    async fn refresh_and_get_index(&self) -> u64 {
        match self.poller.read().await {
            Ok(snapshot) => snapshot.index,
            Err(_) => 0,
        }
    }

    /// Runs a rotation until it is over, and sends heartbeats meanwhile, so that other clients see that it is running.
    async fn run_rotation(
        &self,
        new_version: &VersionName,
        new_value: Option<SecretBytes>,
        journal: Journal,
    ) -> Result<Journal, RotationError> {
        let collection = journal.collection();
        tokio::select! {
            result = rotation::run(&self.poller, new_version, new_value.as_ref(), journal) => result,
            never = Journal::send_heartbeats(&self.engine, collection, &new_version.id) => match never {},
        }
    }

    /// Runs a rotation in a background task, and drops `guard` when the rotation ends. If the rotation fails, the error
    /// message is recorded in `active_rotations`.
    fn spawn_rotation(
        &self,
        guard: ActiveRotation,
        new_version: VersionName,
        new_value: Option<SecretBytes>,
        journal: Journal,
    ) {
        let swarm = self.clone();
        tokio::spawn(async move {
            // If this run begins with a rollback, an operator has cancelled the rotation or resumed its rollback.
            let was_cancelled = journal.is_rollback();
            let result = swarm.run_rotation(&new_version, new_value, journal).await;
            if let Some(failure) = describe_failure(&new_version.name, result, was_cancelled) {
                active_rotations::record_failure(failure);
            }
            drop(guard);
            // Read the Swarm now, so that watching clients see at once that the rotation has ended.
            swarm.refresh_and_get_index().await;
        });
    }

    pub(crate) async fn audit(&self, action: &str, object: &str) {
        self.audit_with_detail(action, object, "").await;
    }

    pub(crate) async fn audit_with_detail(&self, action: &str, object: &str, detail: &str) {
        audit_log::record(&self.engine, action, object, detail).await;
    }

    async fn audit_event(&self, event: Event<'_>) {
        let Encoded { action, object, detail, .. } = event.encode();
        self.audit_with_detail(action, &object, &detail).await;
    }
}

/// Returns an error message if the rotation to `version_name` has not ended as the operator wanted, and `None` if it
/// has. A rollback is not a failure if the operator has cancelled the rotation.
fn describe_failure(version_name: &str, result: Result<Journal, RotationError>, was_cancelled: bool) -> Option<String> {
    let journal = match result {
        Ok(journal) => journal,
        Err(error) => return Some(format!("the rotation to {version_name} has not finished: {error}")),
    };
    let is_done = journal.phase == Phase::Done;
    if !is_done && !was_cancelled {
        return Some(format!("the rotation to {version_name} was rolled back: {}", journal.failure_reason));
    }
    // A rotation that is done has a reason in its journal only if it could not delete the old version.
    (is_done && !journal.failure_reason.is_empty())
        .then(|| format!("{version_name} is in use, but {}", journal.failure_reason))
}

/// Runs an API call in a tokio task of its own. The call then runs to its end even if the client times out, so that a
/// change of several services is not left half done.
fn in_own_task<T: Send + 'static>(
    call: BoxFuture<'static, Result<T, Status>>,
) -> BoxFuture<'static, Result<Response<T>, Status>> {
    // The result is passed through a channel, so that the task itself returns `()`. Otherwise tokio's task code would
    // be compiled once for each type of response.
    let (sender, result) = oneshot::channel();
    let task = tokio::spawn(call.map(|result| drop(sender.send(result))).boxed());
    Box::pin(async move {
        task.await.map_err(|error| Status::internal(error.to_string()))?;
        result.await.expect("a task that has ended has sent its result").map(Response::new)
    })
}

/// Implements each listed gRPC method by calling the method of [`Swarm`] with the same name. The signatures are written
/// as `async_trait` would generate them, because that attribute does not expand macros.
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

/// Implements each listed gRPC method as an error which says that a Docker Swarm lacks the given feature, and
/// implements `rehearse` to predict those errors. The signatures are written as `async_trait` would generate them,
/// because that attribute does not expand macros.
macro_rules! unsupported {
    ($($method:ident: $request:ident -> $response:ident, $what:literal;)+) => {
        /// Tells a client in advance whether the API calls that it intends to make would be refused. Only calls that
        /// always fail on a Swarm are detected, because Docker cannot check a change without making it. The response
        /// therefore says that the check is not `complete`.
        fn rehearse<'s, 'a>(
            &'s self,
            request: Request<v1::RehearseRequest>,
        ) -> BoxFuture<'a, Result<Response<v1::RehearseResponse>, Status>>
        where
            's: 'a,
            Self: 'a,
        {
            for call in &request.get_ref().calls {
                let refusal = match call.rpc() {
                    $(Some(rpc) if rpc == v1::$request::RPC => unsupported_by_docker($what),)+
                    Some(Rpc::CreateService) => match call.decode_request() {
                        Ok(create_request) => create_service_refusal(&create_request),
                        Err(error) => error,
                    },
                    _ => continue,
                };
                return ready(Err(refusal)).boxed();
            }
            ready(Ok(Response::new(v1::RehearseResponse { complete: false }))).boxed()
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
    type LogsStream = logs::LogStream;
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
        self.open_logs(request.into_inner()).await.map(Response::new)
    }

    async fn create_service(
        &self,
        request: Request<v1::CreateServiceRequest>,
    ) -> Result<Response<v1::CreateServiceResponse>, Status> {
        Err(create_service_refusal(request.get_ref()))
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

/// Returns the error for a request to create a service, which wardroom never does on a Docker Swarm.
fn create_service_refusal(request: &v1::CreateServiceRequest) -> Status {
    if let Some(spec) = &request.spec {
        if spec.one_off {
            return unsupported_by_docker("way to give secrets to a program outside a service");
        }
        if spec.run.as_ref().is_some_and(|run| run.image.is_empty()) {
            return unsupported_by_docker("services without an image");
        }
    }
    Status::failed_precondition(
        "wardroom does not create services on a Docker Swarm; use `docker service create`, or deploy a stack",
    )
}

/// Fails if the Swarm has changed since the operator confirmed a plan.
///
/// A plan's "basis" is a hash of the objects from which the plan was computed. `confirmed_basis` comes from the plan
/// that the operator saw, and `plan` was computed just now. An empty `confirmed_basis` means that no plan was
/// confirmed.
fn check_plan_is_as_confirmed(confirmed_basis: &str, plan: &v1::Plan) -> Result<(), Status> {
    if confirmed_basis.is_empty() || confirmed_basis == plan.basis {
        return Ok(());
    }
    Err(Status::aborted(
        "the swarm has changed since this plan was created; run the command again and confirm the new plan",
    ))
}

/// Removes and adds labels in the JSON spec of any Docker object. Returns whether the labels have changed.
fn relabel(spec: &mut Value, add: &BTreeMap<String, String>, remove: &[String]) -> bool {
    let old_labels = json::read::<AnySpec>(spec).labels;
    let mut new_labels = old_labels.clone();
    new_labels.retain(|label, _| !remove.contains(label));
    new_labels.extend(add.clone());

    let is_changed = old_labels != new_labels;
    if is_changed {
        spec["Labels"] = json!(new_labels);
    }
    is_changed
}
