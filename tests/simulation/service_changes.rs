//! Updates services, rolls them back, and cancels or resumes rotations at random times. The results are checked when
//! the cluster is stable.

use std::time::Duration;

use wardroom_api::channel::{request, with_timeout};
use wardroom_api::{CallError, CallKind, Client, v1};
use wardroom_state::State;
use wardroom_state::model::secret::VersionState;
use wardroom_state::model::service::UpdateState;

use crate::programs::{FAILS, RUNS};
use crate::random_choices::Dice;
use crate::world::World;

/// The time limit for a call.
const DEADLINE: Duration = Duration::from_secs(3);
/// The name of the service that is updated to a program that fails.
pub(crate) const FAILING_SERVICE: &str = "failing";
/// How long a new task of that service is watched.
const WATCHED_MS: u64 = 1_000;

/// Makes a random change to a service or secret whose creation was confirmed.
pub(crate) async fn change_services(client: &Client, dice: &Dice, world: &World) {
    let (secrets, services) = {
        let history = world.history.borrow();
        let secrets: Vec<String> = history.secrets().into_keys().map(str::to_owned).collect();
        let services: Vec<String> = history.services().into_iter().map(str::to_owned).collect();
        (secrets, services)
    };
    let (kind, answer) = match dice.below(3) {
        0 if !services.is_empty() => ("update", update(client, dice.pick::<String>(&services)).await),
        1 if !services.is_empty() => ("roll-back", roll_back(client, dice.pick::<String>(&services)).await),
        2 if !secrets.is_empty() => ("steer", steer(client, dice, dice.pick::<String>(&secrets)).await),
        _ => return,
    };
    match answer {
        Ok(()) => world.count(kind),
        Err(error) => tracing::debug!(kind, %error, "the change failed"),
    }
}

/// Does what an operator is told to do for a service whose new tasks wait for a revoked file: forces an update. Every
/// client does so, because a promoted node may lead, and its client gets no turns.
pub(crate) async fn release_held_service(number: usize, client: &Client, world: &World) {
    let held_service = |state: &State| {
        let mut services = state.services().values();
        services.find(|service| state.awaited_revoked_target(service).is_some()).map(|service| service.id.to_string())
    };
    let held = {
        let running_managers = world.running_managers.borrow();
        running_managers.get(&number).and_then(|process| process.manager.replica().read(held_service))
    };
    let Some(service) = held else { return };
    match update(client, &service).await {
        Ok(()) => world.count("release"),
        Err(error) => tracing::debug!(%error, "the release failed"),
    }
}

/// Forces an update of a service, which replaces its tasks.
async fn update(client: &Client, service: &str) -> Result<(), CallError> {
    let mut control = client.control();
    let list_request =
        v1::ListRequest { kind: v1::Kind::Service.into(), references: vec![service.to_owned()], ..Default::default() };
    let response = with_timeout(DEADLINE, control.list(request(list_request, DEADLINE))).await?;
    let current = response.objects.into_iter().find_map(|object| match object.kind {
        Some(v1::object::Kind::Service(current)) => Some(*current),
        _ => None,
    });
    let Some(v1::Service { spec: Some(mut spec), version_index, .. }) = current else { return Ok(()) };
    spec.run.get_or_insert_default().force += 1;
    let message = v1::UpdateServiceRequest {
        reference: service.to_owned(),
        spec: Some(spec),
        expected: Some(version_index),
        ..Default::default()
    };
    with_timeout(DEADLINE, control.update_service(request(message, DEADLINE))).await.map(drop)
}

async fn roll_back(client: &Client, service: &str) -> Result<(), CallError> {
    let message = v1::RollbackServiceRequest { reference: service.to_owned(), ..Default::default() };
    let mut control = client.control();
    with_timeout(DEADLINE, control.rollback_service(request(message, DEADLINE))).await.map(drop)
}

/// Cancels or resumes a rotation. It never pauses one, because the cluster would then never become stable.
async fn steer(client: &Client, dice: &Dice, secret: &str) -> Result<(), CallError> {
    let mut control = client.control();
    let action = match dice.below(2) {
        0 => v1::RotationAction::Cancel,
        _ => v1::RotationAction::Resume,
    };
    let message = v1::SteerRotationRequest { reference: secret.to_owned(), action: action.into() };
    with_timeout(DEADLINE, control.steer_rotation(request(message, DEADLINE))).await.map(drop)
}

/// The spec of [`FAILING_SERVICE`] with this command. A failed update of it is rolled back.
fn failing_service_spec(command: &str) -> v1::ServiceSpec {
    v1::ServiceSpec {
        name: FAILING_SERVICE.to_owned(),
        run: Some(v1::RunSpec {
            executor: v1::Executor::Process.into(),
            command: vec![command.to_owned()],
            ..Default::default()
        }),
        replicas: 1,
        update: Some(v1::RollSettings {
            parallelism: 1,
            monitor_ms: WATCHED_MS,
            on_failure: v1::FailureAction::Rollback.into(),
            ..Default::default()
        }),
        ..Default::default()
    }
}

/// Creates a service, and updates it to a program that fails. The cluster must roll the update back.
pub(crate) async fn update_to_failing_program(client: &Client) -> Result<(), CallError> {
    let mut control = client.control();
    let message = v1::CreateServiceRequest { spec: Some(failing_service_spec(RUNS)), ..Default::default() };
    match with_timeout(DEADLINE, control.create_service(request(message, DEADLINE))).await {
        Err(error) if !matches!(error.kind(), CallKind::AlreadyExists) => return Err(error),
        _ => {}
    }
    let message = v1::UpdateServiceRequest {
        reference: FAILING_SERVICE.to_owned(),
        spec: Some(failing_service_spec(FAILS)),
        ..Default::default()
    };
    with_timeout(DEADLINE, control.update_service(request(message, DEADLINE))).await.map(drop)
}

/// The reason why a service's update is not finished, or `None` if all are.
pub(crate) fn unsettled(state: &State) -> Option<String> {
    for service in state.services().values() {
        if let Some(status) = &service.update_status
            && matches!(status.state, UpdateState::Updating | UpdateState::RollbackStarted)
        {
            return Some(format!("service {} is {:?}", service.spec.name, status.state));
        }
    }
    None
}

/// Checks a stable cluster: no task uses a failed version, and all tasks of a service run its current generation unless
/// its update is paused.
pub(crate) fn check(manager: &str, state: &State) -> Vec<String> {
    let mut findings = Vec::new();
    for task in state.tasks().values().filter(|task| task.is_live()) {
        let Some(service) = state.services().get(&task.service) else {
            continue;
        };
        if task.generation != service.generation && !service.is_paused() {
            findings.push(format!("{manager}: task {} runs the old generation {}", task.name, task.generation));
        }
        for file in &task.files {
            if let Some(secret) = state.secrets().get(&file.secret)
                && let Some(version) = secret.versions.get(&file.version)
                && version.state == VersionState::Failed
            {
                findings.push(format!("{manager}: task {} has the failed version {}", task.name, file.version));
            }
        }
    }
    findings
}
