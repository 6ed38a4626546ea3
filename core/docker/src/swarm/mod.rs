//! Implements the Control service on a Docker Swarm, and refuses calls for features that Docker lacks.

mod cluster;
mod list;
pub(crate) mod secrets;
pub(crate) mod services;

use std::collections::BTreeMap;

use futures_util::future::{BoxFuture, ready};
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, StreamExt, TryFutureExt};
use serde_json::{Value, json};
use tokio::io::DuplexStream;
use tokio::sync::mpsc;
use tonic::transport::Server;
use tonic::{Request, Response, Status};
use wardroom_api::ClusterObject;
use wardroom_api::channel::{MESSAGE_BYTES_MAX, WATCH_BYTES_MAX};
use wardroom_api::reference::ID_PREFIX_MIN;
use wardroom_api::v1::control_server::{Control, ControlServer};
use wardroom_api::v1::{self, PlanAction};

use crate::active_rotations::{self, ActiveRotation};
use crate::audit_log;
use crate::engine::Engine;
use crate::from_docker::{CONFIG, labels, text};
use crate::logs;
use crate::poller::{Poller, SwarmSnapshot};
use crate::rotation;
use crate::rotation_journal::{Journal, Name, Phase};
use crate::versions::VersionedSecret;

/// Connections of clients in this process.
type Incoming = mpsc::Receiver<DuplexStream>;

type Answer<T> = Result<T, Status>;

#[derive(Clone)]
struct Swarm {
    engine: Engine,
    mirror: Poller,
}

/// Serves the clients of this process until their channel is closed.
pub fn serve(engine: Engine, incoming: Incoming) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let swarm = Swarm { mirror: Poller::begin(engine.clone()), engine };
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
    Status::failed_precondition(format!("a Docker Swarm has no {what}; this needs a wardroom cluster"))
}

/// The shortest prefix of an id that finds an object that is only shown.
const FOR_READING: usize = 1;

/// Finds an object by id, by name, or by a unique prefix of its id that has at least `prefix_min` characters.
fn pick<'a, T>(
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
    let mut near = all.filter(|one| id(one)[0].starts_with(reference) && reference.len() >= prefix_min);
    match (near.next(), near.next()) {
        (Some(found), None) => Ok(found),
        (Some(_), Some(_)) => {
            Err(Status::invalid_argument(format!("{noun} {reference} is ambiguous: several ids begin with it")))
        }
        (None, _) => Err(missing(noun, reference)),
    }
}

impl SwarmSnapshot {
    pub(crate) fn family(&self, reference: &str) -> Result<VersionedSecret, Status> {
        self.find_family(reference, ID_PREFIX_MIN)
    }

    fn find_family(&self, reference: &str, prefix_min: usize) -> Result<VersionedSecret, Status> {
        let all = self.seen.families();
        let names = |family: &VersionedSecret| {
            let versions = family.versions.iter();
            let versions = versions.flat_map(|version| [version.docker_id.clone(), version.docker_name.clone()]);
            let own = [family.id.clone(), family.name.clone()];
            // A config in Docker may have the same name as a secret.
            own.into_iter().chain(versions.filter(|_| !family.name.starts_with(CONFIG))).collect()
        };
        pick(all.values(), reference, prefix_min, "secret", names).cloned()
    }

    fn find_service(&self, reference: &str, prefix_min: usize) -> Result<&Value, Status> {
        let names = |raw: &Value| vec![text(&raw["ID"]), text(&raw["Spec"]["Name"])];
        pick(self.seen.services.iter(), reference, prefix_min, "service", names)
    }

    fn find_node(&self, reference: &str, prefix_min: usize) -> Result<&Value, Status> {
        let names = |raw: &Value| vec![text(&raw["ID"]), text(&raw["Description"]["Hostname"])];
        pick(self.seen.nodes.iter(), reference, prefix_min, "node", names)
    }

    fn service(&self, reference: &str) -> Result<&Value, Status> {
        self.find_service(reference, ID_PREFIX_MIN)
    }

    fn node(&self, reference: &str) -> Result<&Value, Status> {
        self.find_node(reference, ID_PREFIX_MIN)
    }

    fn spec(&self, service: &str) -> v1::ServiceSpec {
        self.get::<v1::Service>(service).and_then(|service| service.spec).unwrap_or_default()
    }

    /// A plan with one step, which replaces the tasks of its subject if anything is changed.
    fn plan_of(&self, subject: &str, is_changed: bool) -> v1::Plan {
        self.plan(vec![v1::PlanStep {
            action: if is_changed { PlanAction::Restart } else { PlanAction::Keep }.into(),
            subject: subject.to_owned(),
            detail: String::new(),
        }])
    }
}

impl Swarm {
    async fn look(&self) -> Result<std::sync::Arc<SwarmSnapshot>, Status> {
        Ok(self.mirror.look().await?)
    }

    /// The index at which the change is visible.
    async fn seen(&self) -> u64 {
        self.mirror.look().await.map_or(0, |look| look.index)
    }

    /// Runs a rotation in the background. Clients watch its progress.
    fn carry(&self, carried: ActiveRotation, new: Name, journal: Journal) {
        let swarm = self.clone();
        tokio::spawn(async move {
            let was_called_off = journal.is_back();
            let place = journal.place();
            let ended = tokio::select! {
                ended = rotation::run_rotation(&swarm.mirror, &new, journal) => ended,
                never = Journal::show_life(&swarm.engine, place, &new.0) => match never {},
            };
            match ended {
                Ok(journal) => {
                    let is_done = journal.phase == Phase::Done;
                    let action = if is_done { "rotation.done" } else { "rotation.rollback" };
                    swarm.note(action, &new.1, "").await;
                    if !is_done && !was_called_off {
                        active_rotations::record_failure(format!(
                            "the rotation to {} was rolled back: {}",
                            new.1, journal.why
                        ));
                    }
                    if is_done && !journal.why.is_empty() {
                        active_rotations::record_failure(format!("{} is in use, but {}", new.1, journal.why));
                    }
                }
                Err(why) => active_rotations::record_failure(format!("the rotation to {} is not over: {why}", new.1)),
            }
            drop(carried);
            swarm.seen().await;
        });
    }

    async fn note(&self, action: &str, object: &str, detail: &str) {
        audit_log::add(&self.engine, action, object, detail).await;
    }
}

/// Calls the method of the same name, which does not depend on gRPC. Written like the output of `async_trait`, which
/// does not expand macros.
macro_rules! answered {
    ($($method:ident: $request:ident -> $response:ident;)+) => {$(
        fn $method<'s, 'a>(&'s self, request: Request<v1::$request>) -> BoxFuture<'a, Result<Response<v1::$response>, Status>>
        where
            's: 'a,
            Self: 'a,
        {
            let swarm = self.clone();
            // Runs in its own task, so that a client's timeout does not interrupt a change of several services.
            let answer = tokio::spawn(async move { Swarm::$method(&swarm, request.into_inner()).await });
            let answer = answer.map(|answer| answer.unwrap_or_else(|error| Err(Status::internal(error.to_string()))));
            answer.map_ok(Response::new).boxed()
        }
    )+};
}

/// Returns the `unsupported_by_docker` error for calls without a counterpart in Docker Swarm. Written like the output
/// of `async_trait`, which does not expand macros.
macro_rules! lacking {
    ($($method:ident: $request:ident -> $response:ident, $what:literal;)+) => {$(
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

    answered!(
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
        list: ListRequest -> ListResponse;
        status: StatusRequest -> StatusResponse;
    );

    async fn watch(&self, request: Request<v1::WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        Ok(Response::new(self.mirror.watch(request.get_ref())))
    }

    async fn logs(&self, request: Request<v1::LogsRequest>) -> Result<Response<Self::LogsStream>, Status> {
        let (request, look) = (request.into_inner(), self.look().await?);
        let tasks = look.of_kind(v1::Task::KIND).cloned().filter_map(v1::Task::of);
        let tasks: BTreeMap<String, String> = tasks.map(|task| (task.id, task.name)).collect();
        let mut all = Vec::new();
        for reference in &request.references {
            let task = look.seen.tasks.iter().find(|task| {
                let id = text(&task["ID"]);
                id == *reference || tasks.get(&id) == Some(reference)
            });
            let (path, spec) = if let Some(task) = task {
                (format!("/tasks/{}", text(&task["ID"])), &task["Spec"])
            } else {
                let service = look.find_service(reference, FOR_READING)?;
                (format!("/services/{}", text(&service["ID"])), &service["Spec"]["TaskTemplate"])
            };
            let has_terminal = spec["ContainerSpec"]["TTY"] == true;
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

    async fn backup(&self, _: Request<v1::BackupRequest>) -> Result<Response<Self::BackupStream>, Status> {
        Err(unsupported_by_docker("backup"))
    }

    lacking!(
        test_source: TestSourceRequest -> TestSourceResponse, "sources";
        enter_task: EnterTaskRequest -> EnterTaskResponse, "record of access to containers";
        scan: ScanRequest -> ScanResponse, "values to search for";
        create_service: CreateServiceRequest -> CreateServiceResponse, "way to create services here (use `docker service create`)";
        step_down: StepDownRequest -> StepDownResponse, "command to hand over leadership";
        add_operator: AddOperatorRequest -> AddOperatorResponse, "operators";
        remove_operator: RemoveOperatorRequest -> RemoveOperatorResponse, "operators";
        rotate_dek: RotateDekRequest -> RotateDekResponse, "command to rotate disk keys";
    );
}

fn check_basis(confirmed: &str, plan: &v1::Plan) -> Result<(), Status> {
    if confirmed.is_empty() || confirmed == plan.basis {
        return Ok(());
    }
    Err(Status::aborted("the swarm has changed since this plan was made; plan again and confirm the new plan"))
}

fn relabel(spec: &mut Value, add: &BTreeMap<String, String>, remove: &[String]) -> bool {
    let before = labels(&spec["Labels"]);
    let mut after = before.clone();
    after.retain(|label, _| !remove.contains(label));
    after.extend(add.clone());
    let is_changed = before != after;
    if is_changed {
        spec["Labels"] = json!(after);
    }
    is_changed
}
