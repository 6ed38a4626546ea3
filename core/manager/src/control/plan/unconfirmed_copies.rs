//! Plans write-offs, in which an admin tells the cluster to stop tracking copies of a value whose erasure no worker
//! will ever confirm. Also adds warnings about such copies to other plans.

use std::collections::BTreeSet;

use wardroom_api::v1::{CheckLevel, PlanAction};
use wardroom_state::State;
use wardroom_state::model::credential::CredentialKey;
use wardroom_state::model::file_record::FileRecordKey;
use wardroom_state::model::ids::{NodeId, SecretId};
use wardroom_state::model::task::Task;
use wardroom_state::model::unconfirmed_copy::{SecretValues, UnconfirmedCopy};

use super::{Health, Plan};

/// The warning about secret values that cannot be erased names at most this many files or machines, and counts the
/// rest.
const LOCATIONS_MAX: usize = 3;

/// Warns if the secret's value remains where the cluster can no longer erase it, such as on a removed machine. Only the
/// version numbers that `is_affected` accepts count.
pub(super) fn warn_about_lost_copies(
    plan: &mut Plan,
    state: &State,
    secret: &SecretId,
    is_affected: impl Fn(u32) -> bool,
) {
    let locations = lost_copy_locations(state, secret, is_affected);
    if locations.is_empty() {
        return;
    }
    let listed: Vec<&str> = locations.iter().take(LOCATIONS_MAX).map(String::as_str).collect();
    let others = match locations.len() - listed.len() {
        0 => String::new(),
        count => format!(", and {count} more"),
    };
    plan.add_check(CheckLevel::Warn, format!("unreachable and not erased: {}{others}", listed.join(", ")));
}

/// Lists the places, such as removed machines, that may still hold the secret's value and where the cluster can no
/// longer erase it. Only the version numbers that `is_affected` accepts count.
fn lost_copy_locations(state: &State, secret: &SecretId, is_affected: impl Fn(u32) -> bool) -> BTreeSet<String> {
    let mut locations = BTreeSet::new();
    for (key, _) in state.file_records_of_secret(secret) {
        if is_affected(key.version)
            && let Some(copy) = state.unconfirmed_copy(key)
            && is_lost(state, key, copy)
        {
            locations.insert(copy.location());
        }
    }

    let Some(secret) = state.secrets().get(secret) else { return locations };
    for number in secret.versions.keys().copied().filter(|number| is_affected(*number)) {
        let values = SecretValues { secret: secret.id.clone(), version: Some(number) };
        let machines = state.lost_machines().filter(|(_, machine)| state.machine_may_have(machine, &values));
        locations.extend(machines.map(|(_, machine)| machine.location()));
    }
    locations
}

/// Whether the cluster can no longer erase this copy of a secret's value. That is so if the task that wrote it is no
/// longer live or, for a copy in a Docker Swarm, if no service syncs that Swarm or some of its nodes are unreachable.
fn is_lost(state: &State, key: &FileRecordKey, copy: &UnconfirmedCopy) -> bool {
    match copy.swarm() {
        Some(copy) => state.service_of_copy(copy).is_none() || !copy.unreachable.is_empty(),
        None => !state.tasks().get(&key.task).is_some_and(Task::is_live),
    }
}

/// What an admin tells the cluster to stop tracking: copies of secret values whose erasure is unconfirmed, removed
/// machines that may still hold values, and old database accounts or keys that could not be disabled.
#[derive(Default)]
pub(crate) struct WriteOff {
    pub(crate) copies: Vec<FileRecordKey>,
    pub(crate) machines: Vec<NodeId>,
    /// The secret, or the one version of it, that is no longer reported as possibly remaining on `machines`. `None`
    /// stands for all secrets.
    pub(crate) values: Option<SecretValues>,
    pub(crate) credentials: Vec<CredentialKey>,
}

/// Previews a write-off, after which the cluster stops tracking the `selected` leftovers of secrets, such as a value on
/// a removed machine. The plan has one step for each of them.
pub(crate) fn write_off(state: &State, selected: &WriteOff, health: &Health) -> Plan {
    let WriteOff { copies, machines, values, credentials } = selected;
    let mut plan = Plan::new(state, health);
    let mut current_version = None;
    for key in copies {
        let location = match (state.unconfirmed_copy(key), state.memory_copy(key)) {
            (Some(copy), _) => copy.location(),
            (None, Some(copy)) => format!("the memory of {}", copy.location()),
            (None, None) => continue,
        };
        let version = format!("{} v{}", state.secret_name_of_file(key).unwrap_or_default(), key.version);
        plan.add_step(PlanAction::WriteOff, &version, location);
        if state.secrets().get(&key.secret).is_some_and(|secret| secret.current == Some(key.version)) {
            current_version = Some(version);
        }
    }

    let subject = match values {
        None => "every secret".to_owned(),
        Some(SecretValues { secret, version: None }) => state.secret_name(secret).to_owned(),
        Some(SecretValues { secret, version: Some(number) }) => format!("{} v{number}", state.secret_name(secret)),
    };
    for machine in machines.iter().filter_map(|id| state.suspect_machines().get(id)) {
        plan.add_step(PlanAction::WriteOff, &subject, machine.location());
    }

    if let Some(version) = current_version {
        plan.add_check(
            CheckLevel::Warn,
            format!("{version} is still the current value, and a later revoke will not list these copies"),
        );
    }
    if copies.iter().any(|key| state.is_watched(key)) {
        plan.add_check(CheckLevel::Warn, "these programs may still run with the value; stop or restart them first");
    }
    if !copies.is_empty() || !machines.is_empty() {
        plan.add_check(CheckLevel::Warn, "nothing is erased: the cluster only stops reporting these copies");
    }
    super::credentials::add_write_off_steps(&mut plan, state, copies, credentials);

    let mut inputs: Vec<String> = copies.iter().map(|key| format!("{key:?}")).collect();
    inputs.extend(credentials.iter().map(|key| format!("{key:?}")));
    inputs.extend(machines.iter().map(NodeId::to_string));
    plan.finish_with_fingerprint("write off", inputs)
}
