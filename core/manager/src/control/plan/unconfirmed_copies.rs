//! Plans the write-off of copies whose erasure no worker will confirm, and warns of them in other plans.

use std::collections::BTreeSet;

use wardroom_api::v1::{CheckLevel, PlanAction, PlanCheck};
use wardroom_state::State;
use wardroom_state::model::credential::CredentialKey;
use wardroom_state::model::file_record::FileRecordKey;
use wardroom_state::model::ids::{NodeId, SecretId};
use wardroom_state::model::task::Task;
use wardroom_state::model::unconfirmed_copy::SecretValues;

use super::{Health, Plan, check};

/// More places than this are counted.
const PLACES_NAMED: usize = 3;

/// Warns if copies of these versions will stay after their erasure.
pub(super) fn check_lost(state: &State, secret: &SecretId, is_affected: impl Fn(u32) -> bool) -> Option<PlanCheck> {
    let is_running = |key: &FileRecordKey| state.tasks().get(&key.task).is_some_and(Task::is_live);
    let keys = state.file_records_of_secret(secret).map(|(key, _)| key);
    let copies =
        keys.filter(|key| is_affected(key.version)).filter_map(|key| Some((key, state.unconfirmed_copy(key)?)));
    let lost = copies.filter(|(key, copy)| match copy.swarm() {
        Some(copy) => state.service_of_copy(copy).is_none() || !copy.unreachable.is_empty(),
        None => !is_running(key),
    });
    let mut places: BTreeSet<String> = lost.map(|(_, copy)| copy.place()).collect();
    let versions = state.secrets().get(secret).into_iter().flat_map(|secret| secret.versions.keys());
    for number in versions.filter(|number| is_affected(**number)) {
        let values = SecretValues { secret: secret.clone(), version: Some(*number) };
        let machines = state.lost_machines().filter(|(_, machine)| state.may_have(machine, &values));
        places.extend(machines.map(|(_, machine)| machine.place()));
    }
    let mut lost = places.into_iter();
    let named: Vec<String> = lost.by_ref().take(PLACES_NAMED).collect();
    if named.is_empty() {
        return None;
    }
    let others = match lost.count() {
        0 => String::new(),
        others => format!(", and {others} more"),
    };
    let text = format!("unreachable and not erased: {}{others}", named.join(", "));
    Some(check(CheckLevel::Warn, text))
}

/// What an admin writes off.
#[derive(Default)]
pub(crate) struct WriteOff {
    pub(crate) copies: Vec<FileRecordKey>,
    pub(crate) machines: Vec<NodeId>,
    /// For which values the machines are written off. `None` for all.
    pub(crate) values: Option<SecretValues>,
    pub(crate) credentials: Vec<CredentialKey>,
}

pub(crate) fn write_off(state: &State, selected: &WriteOff, health: &Health) -> Plan {
    let WriteOff { copies, machines, values, credentials } = selected;
    let mut plan = Plan::new(state, health);
    let mut in_use = None;
    for key in copies {
        let Some(copy) = state.unconfirmed_copy(key) else { continue };
        let version = format!("{} v{}", copy.secret_name, key.version);
        plan.step(PlanAction::WriteOff, &version, copy.place());
        if state.secrets().get(&key.secret).is_some_and(|secret| secret.current == Some(key.version)) {
            in_use = Some(version);
        }
    }
    let subject = match values {
        None => "every secret".to_owned(),
        Some(SecretValues { secret, version: None }) => state.secret_name(secret).to_owned(),
        Some(SecretValues { secret, version: Some(number) }) => format!("{} v{number}", state.secret_name(secret)),
    };
    for machine in machines.iter().filter_map(|id| state.suspect_machines().get(id)) {
        plan.step(PlanAction::WriteOff, &subject, machine.place());
    }
    if let Some(version) = in_use {
        plan.check(
            CheckLevel::Warn,
            format!("{version} is still the current value, and a later revoke will not list these copies"),
        );
    }
    if !copies.is_empty() || !machines.is_empty() {
        plan.check(CheckLevel::Warn, "nothing is erased: the cluster only stops reporting these copies");
    }
    super::credentials::add_to_write_off(&mut plan, state, copies, credentials);
    let keys = copies.iter().map(|key| format!("{key:?}")).chain(credentials.iter().map(|key| format!("{key:?}")));
    plan.on_basis("write off", keys.chain(machines.iter().map(NodeId::to_string)))
}
