//! Sends random calls to the cluster, from one client on each manager. A client creates, rotates, grants, revokes and
//! removes, one call at a time, and records each answer.

use std::time::Duration;

use wardroom_api::channel::{request, within};
use wardroom_api::{CallError, Client, v1};

use crate::checks::listed;
use crate::history::{Answer, ClientRequest, ListedSecrets};
use crate::planted_bugs::PlantedBug;
use crate::programs::RUNS;
use crate::random_choices::Dice;
use crate::world::{World, now_ms};
use crate::{key_changes, manager_changes, service_changes};

/// The time limit for a call.
const DEADLINE: Duration = Duration::from_secs(3);
/// The percentage of calls that change the managers or the leader.
const MOVES: u64 = 4;
/// The percentage of calls that change the cluster's keys.
const KEYS: u64 = 4;
/// The percentage of calls that update services or steer rotations.
const ROLLS: u64 = 8;
/// The percentage of calls that list all secrets.
const LISTS: u64 = 12;
/// The maximum number of confirmed services at a time. Each has up to three tasks.
const SERVICES_MAX: usize = 5;

/// The first part of every value in a run. A search for it finds any plaintext.
pub(crate) fn canary(seed: u64) -> String {
    format!("canary-{seed}-")
}

/// Sends a call at each of the client's turns, while the run has a workload. `life` names this process of the
/// manager at `place`.
pub(crate) async fn run(life: &str, place: usize, client: &Client, world: &World) {
    let dice = Dice::new(world.seed, &format!("workload {life}"));
    let mut made = 0;
    loop {
        world.turn(place).await;
        if !world.begun.get() || now_ms() >= world.work_until_ms.get() {
            continue;
        }
        let ordered = world.ordered_calls.borrow_mut().pop_front();
        if let Some(call) = ordered {
            call.make(life, client, &dice, world).await;
            continue;
        }
        match dice.below(100) {
            0..MOVES => {
                if !world.managers_stay.get() {
                    manager_changes::change_managers(client, &dice, world).await;
                }
                continue;
            }
            drawn if drawn < MOVES + KEYS => {
                key_changes::turn(client, &dice, world).await;
                continue;
            }
            drawn if drawn < MOVES + KEYS + ROLLS => {
                service_changes::roll(client, &dice, world).await;
                continue;
            }
            drawn if drawn < MOVES + KEYS + ROLLS + LISTS => {
                list(life, client, world).await;
                continue;
            }
            _ => {}
        }
        made += 1;
        let name = format!("{}-{made}", life.replace('/', "-"));
        let Some(ask) = choose(&dice, world, name) else {
            continue;
        };
        if let (ClientRequest::CreateSecret { value, .. }, PlantedBug::LoggedValue) = (&ask, world.cluster.plant) {
            world.cluster.managers[place].disk.memory.tamper("debug.log", value.as_bytes().to_vec());
        }
        send(life, ask, client, &dice, world).await;
    }
}

/// Makes a call, and records it with its outcome.
pub(crate) async fn send(life: &str, ask: ClientRequest, client: &Client, dice: &Dice, world: &World) {
    let number = world.history.borrow_mut().ask(life, ask.clone(), now_ms());
    let answer = call(client, ask.clone(), dice).await;
    if let (ClientRequest::RotateSecret { secret, value }, PlantedBug::RepeatedCall) = (ask, world.cluster.plant) {
        // The value must be new, and must not contain the first one, because the checks search for values.
        let value = value.replacen("canary", "repeat", 1);
        let again = ClientRequest::RotateSecret { secret, value };
        let _ = call(client, again, dice).await;
    }
    world.history.borrow_mut().answered(number, answer, now_ms());
}

/// Chooses the next call. Returns `None` if the chosen kind has no suitable object.
fn choose(dice: &Dice, world: &World, name: String) -> Option<ClientRequest> {
    let history = world.history.borrow();
    let secrets: Vec<(&str, &str)> = history.secrets().into_iter().collect();
    let services = history.services();
    let value = || format!("{}{}", canary(world.seed), dice.hex());
    let secret = || (!secrets.is_empty()).then(|| *dice.pick(&secrets));
    match dice.below(100) {
        0..=24 => Some(ClientRequest::CreateSecret { name, value: value() }),
        25..=59 => Some(ClientRequest::RotateSecret { secret: secret()?.0.to_owned(), value: value() }),
        60..=69 => Some(ClientRequest::RevokeSecret { secret: secret()?.0.to_owned() }),
        70..=77 => Some(ClientRequest::RemoveSecret { secret: secret()?.0.to_owned() }),
        78..=93 if services.len() < SERVICES_MAX => {
            let mut granted = vec![secret()?.1.to_owned(), secret()?.1.to_owned()];
            granted.dedup();
            Some(ClientRequest::CreateService { name, secrets: granted })
        }
        _ if services.is_empty() => None,
        _ => Some(ClientRequest::RemoveService { service: (*dice.pick(&services)).to_owned() }),
    }
}

/// Lists all secrets, and records the answer.
async fn list(life: &str, client: &Client, world: &World) {
    let asked_ms = now_ms();
    let message = v1::ListRequest { kind: v1::Kind::Secret.into(), ..Default::default() };
    if let Ok(answer) = within(DEADLINE, client.control().list(request(message, DEADLINE))).await {
        let list = ListedSecrets {
            process: life.to_owned(),
            asked_ms,
            answered_ms: now_ms(),
            index: answer.index,
            secrets: listed(answer.objects),
        };
        world.history.borrow_mut().lists.push(list);
    }
}

async fn call(client: &Client, ask: ClientRequest, dice: &Dice) -> Result<Answer, CallError> {
    let mut control = client.control();
    match ask {
        ClientRequest::CreateSecret { name, value } => {
            let message = v1::CreateSecretRequest { name, value: Some(bytes(value)), ..Default::default() };
            let made = within(DEADLINE, control.create_secret(request(message, DEADLINE))).await?;
            Ok(Answer { index: made.index, id: made.id, version: 1 })
        }
        ClientRequest::RotateSecret { secret, value } => {
            let message =
                v1::RotateSecretRequest { reference: secret.clone(), value: Some(bytes(value)), ..Default::default() };
            let made = within(DEADLINE, control.rotate_secret(request(message, DEADLINE))).await?;
            Ok(Answer { index: made.index, id: secret, version: made.version })
        }
        ClientRequest::RevokeSecret { secret } => {
            let message = v1::RevokeSecretRequest { reference: secret.clone(), ..Default::default() };
            let done = within(DEADLINE, control.revoke_secret(request(message, DEADLINE))).await?;
            Ok(Answer { index: done.index, id: secret, version: 0 })
        }
        ClientRequest::RemoveSecret { secret } => {
            let message = v1::RemoveSecretRequest { reference: secret };
            let done = within(DEADLINE, control.remove_secret(request(message, DEADLINE))).await?;
            Ok(Answer { index: done.index, id: done.id, version: 0 })
        }
        ClientRequest::CreateService { name, secrets } => {
            let message = v1::CreateServiceRequest { spec: Some(spec(name, secrets, dice)), ..Default::default() };
            let made = within(DEADLINE, control.create_service(request(message, DEADLINE))).await?;
            Ok(Answer { index: made.index, id: made.id, version: 0 })
        }
        ClientRequest::RemoveService { service } => {
            let message = v1::RemoveServiceRequest { reference: service };
            let done = within(DEADLINE, control.remove_service(request(message, DEADLINE))).await?;
            Ok(Answer { index: done.index, id: done.id, version: 0 })
        }
    }
}

fn bytes(value: String) -> v1::Value {
    v1::Value { source: Some(v1::value::Source::Bytes(value.into_bytes())) }
}

fn spec(name: String, secrets: Vec<String>, dice: &Dice) -> v1::ServiceSpec {
    let on_change = |dice: &Dice| match dice.below(4) {
        0 => v1::OnChange::Restart,
        _ => v1::OnChange::Swap,
    };
    let grant = |secret: String| v1::Grant {
        target: secret.clone(),
        secret_name: secret,
        mode: 0o444,
        on_change: on_change(dice).into(),
        ..Default::default()
    };
    v1::ServiceSpec {
        name,
        run: Some(v1::RunSpec {
            executor: v1::Executor::Process.into(),
            command: vec![RUNS.to_owned()],
            ..Default::default()
        }),
        replicas: u32::try_from(dice.between(1, 4)).expect("three at most"),
        grants: secrets.into_iter().map(grant).collect(),
        update: Some(v1::RollSettings { parallelism: 1, ..Default::default() }),
        ..Default::default()
    }
}
