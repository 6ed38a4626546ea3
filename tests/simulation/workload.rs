//! Sends random calls to the cluster, from one client on each manager. A client creates, rotates, grants, revokes and
//! removes, one call at a time, and records each answer.

use std::time::Duration;

use wardroom_api::channel::{request, with_timeout};
use wardroom_api::{CallError, Client, v1};

use crate::checks::secret_views;
use crate::history::{Answer, ClientRequest, ListedSecrets};
use crate::planted_bugs::PlantedBug;
use crate::programs::RUNS;
use crate::random_choices::Dice;
use crate::world::{World, now_ms};
use crate::{key_changes, manager_changes, service_changes};

/// The time limit for a call.
const DEADLINE: Duration = Duration::from_secs(3);
/// The percentage of calls that change the managers or the leader.
const MANAGER_CHANGES: u64 = 4;
/// The percentage of calls that change the cluster's keys.
const KEY_CHANGES: u64 = 4;
/// The percentage of calls that update services or steer rotations.
const SERVICE_CHANGES: u64 = 8;
/// The percentage of calls that list all secrets.
const LISTS: u64 = 12;
/// The maximum number of confirmed services at a time. Each has up to three tasks.
const SERVICES_MAX: usize = 5;

/// The first part of every value in a run. A search for it finds any plaintext.
pub(crate) fn canary(seed: u64) -> String {
    format!("canary-{seed}-")
}

/// Sends a call at each of the client's turns, while the run has a workload. `process_name` names this process of the
/// manager at `number`.
pub(crate) async fn run(process_name: &str, number: usize, client: &Client, world: &World) {
    let dice = Dice::new(world.seed, &format!("workload {process_name}"));
    let mut name_counter = 0;
    loop {
        world.wait_for_turn(number).await;
        if !world.is_created.get() {
            continue;
        }
        if now_ms() >= world.work_until_ms.get() {
            service_changes::release_held_service(number, client, world).await;
            continue;
        }
        let ordered = world.ordered_calls.borrow_mut().pop_front();
        if let Some(call) = ordered {
            call.make(process_name, client, &dice, world).await;
            continue;
        }
        let percentile = dice.below(100);
        if percentile < MANAGER_CHANGES {
            if !world.managers_stay.get() {
                manager_changes::change_managers(client, &dice, world).await;
            }
        } else if percentile < MANAGER_CHANGES + KEY_CHANGES {
            key_changes::change_keys(client, &dice, world).await;
        } else if percentile < MANAGER_CHANGES + KEY_CHANGES + SERVICE_CHANGES {
            service_changes::change_services(client, &dice, world).await;
        } else if percentile < MANAGER_CHANGES + KEY_CHANGES + SERVICE_CHANGES + LISTS {
            list(process_name, client, world).await;
        } else {
            name_counter += 1;
            let name = format!("{}-{name_counter}", process_name.replace('/', "-"));
            let Some(client_request) = choose(&dice, world, name) else { continue };
            if world.cluster.plant == PlantedBug::LoggedValue
                && let ClientRequest::CreateSecret { value, .. } = &client_request
            {
                world.cluster.managers[number].disk.memory.tamper("debug.log", value.as_bytes().to_vec());
            }
            send(process_name, client_request, client, &dice, world).await;
        }
    }
}

/// Makes a call, and records it with its outcome.
pub(crate) async fn send(
    process_name: &str,
    client_request: ClientRequest,
    client: &Client,
    dice: &Dice,
    world: &World,
) {
    let number = world.history.borrow_mut().record_request(process_name, client_request.clone(), now_ms());
    let answer = call(client, client_request.clone(), dice).await;
    if let (ClientRequest::RotateSecret { secret, value }, PlantedBug::RepeatedCall) =
        (client_request, world.cluster.plant)
    {
        // The value must be new, and must not contain the first one, because the checks search for values.
        let value = value.replacen("canary", "repeat", 1);
        let again = ClientRequest::RotateSecret { secret, value };
        let _ = call(client, again, dice).await;
    }
    world.history.borrow_mut().record_answer(number, answer, now_ms());
}

/// Chooses the next call. Returns `None` if the chosen kind has no suitable object.
fn choose(dice: &Dice, world: &World, name: String) -> Option<ClientRequest> {
    let history = world.history.borrow();
    let (ids, names): (Vec<&str>, Vec<&str>) = history.secrets().into_iter().unzip();
    let services = history.services();
    match dice.below(100) {
        0..=24 => Some(ClientRequest::CreateSecret { name, value: new_value(dice, world) }),
        25..=59 => Some(ClientRequest::RotateSecret { secret: pick(dice, &ids)?, value: new_value(dice, world) }),
        60..=69 => Some(ClientRequest::RevokeSecret { secret: pick(dice, &ids)? }),
        70..=77 => Some(ClientRequest::RemoveSecret { secret: pick(dice, &ids)? }),
        78..=93 if services.len() < SERVICES_MAX => {
            let mut granted = vec![pick(dice, &names)?, pick(dice, &names)?];
            granted.dedup();
            Some(ClientRequest::CreateService { name, secrets: granted })
        }
        _ => Some(ClientRequest::RemoveService { service: pick(dice, &services)? }),
    }
}

fn new_value(dice: &Dice, world: &World) -> String {
    format!("{}{}", canary(world.seed), dice.hex())
}

/// Picks one of the choices. If there is none, it draws no random number.
fn pick(dice: &Dice, choices: &[&str]) -> Option<String> {
    (!choices.is_empty()).then(|| (*dice.pick(choices)).to_owned())
}

/// Lists all secrets, and records the answer.
async fn list(process_name: &str, client: &Client, world: &World) {
    let sent_ms = now_ms();
    let message = v1::ListRequest { kind: v1::Kind::Secret.into(), ..Default::default() };
    if let Ok(answer) = with_timeout(DEADLINE, client.control().list(request(message, DEADLINE))).await {
        let list = ListedSecrets {
            process: process_name.to_owned(),
            sent_ms,
            answered_ms: now_ms(),
            index: answer.index,
            secrets: secret_views(answer.objects),
        };
        world.history.borrow_mut().lists.push(list);
    }
}

async fn call(client: &Client, client_request: ClientRequest, dice: &Dice) -> Result<Answer, CallError> {
    let mut control = client.control();
    match client_request {
        ClientRequest::CreateSecret { name, value } => {
            let message = v1::CreateSecretRequest { name, value: Some(bytes(value)), ..Default::default() };
            let response = with_timeout(DEADLINE, control.create_secret(request(message, DEADLINE))).await?;
            Ok(Answer { index: response.index, id: response.id, version: 1 })
        }
        ClientRequest::RotateSecret { secret, value } => {
            let message =
                v1::RotateSecretRequest { reference: secret.clone(), value: Some(bytes(value)), ..Default::default() };
            let response = with_timeout(DEADLINE, control.rotate_secret(request(message, DEADLINE))).await?;
            Ok(Answer { index: response.index, id: secret, version: response.version })
        }
        ClientRequest::RevokeSecret { secret } => {
            let message = v1::RevokeSecretRequest { reference: secret.clone(), ..Default::default() };
            let response = with_timeout(DEADLINE, control.revoke_secret(request(message, DEADLINE))).await?;
            Ok(Answer { index: response.index, id: secret, version: 0 })
        }
        ClientRequest::RemoveSecret { secret } => {
            let message = v1::RemoveSecretRequest { reference: secret };
            let response = with_timeout(DEADLINE, control.remove_secret(request(message, DEADLINE))).await?;
            Ok(Answer { index: response.index, id: response.id, version: 0 })
        }
        ClientRequest::CreateService { name, secrets } => {
            let message = v1::CreateServiceRequest { spec: Some(spec(name, secrets, dice)), ..Default::default() };
            let response = with_timeout(DEADLINE, control.create_service(request(message, DEADLINE))).await?;
            Ok(Answer { index: response.index, id: response.id, version: 0 })
        }
        ClientRequest::RemoveService { service } => {
            let message = v1::RemoveServiceRequest { reference: service };
            let response = with_timeout(DEADLINE, control.remove_service(request(message, DEADLINE))).await?;
            Ok(Answer { index: response.index, id: response.id, version: 0 })
        }
    }
}

fn bytes(value: String) -> v1::Value {
    v1::Value { source: Some(v1::value::Source::Bytes(value.into_bytes())) }
}

fn random_grant(secret: String, dice: &Dice) -> v1::Grant {
    let on_change = if dice.one_in(4) { v1::OnChange::Restart } else { v1::OnChange::Swap };
    v1::Grant {
        target: secret.clone(),
        secret_name: secret,
        mode: 0o444,
        on_change: on_change.into(),
        ..Default::default()
    }
}

fn spec(name: String, secrets: Vec<String>, dice: &Dice) -> v1::ServiceSpec {
    v1::ServiceSpec {
        name,
        run: Some(v1::RunSpec {
            executor: v1::Executor::Process.into(),
            command: vec![RUNS.to_owned()],
            ..Default::default()
        }),
        replicas: u32::try_from(dice.between(1, 4)).expect("three at most"),
        grants: secrets.into_iter().map(|secret| random_grant(secret, dice)).collect(),
        update: Some(v1::RollSettings { parallelism: 1, ..Default::default() }),
        ..Default::default()
    }
}
