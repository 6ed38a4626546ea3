//! Finds the value to which a rollback returns. The rollback is then an ordinary rotation to a new version.

use std::collections::BTreeSet;

use wardroom_api::ValueCheck;
use wardroom_api::v1::{self, CheckLevel, PlanAction};
use wardroom_keys::SecretBytes;
use wardroom_state::State;
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::secret::{Secret, Version};
use wardroom_state::refusal::Refusal;
use wardroom_view::copies;
use wardroom_view::exposure::known_values::PastAccess;

use crate::context::Context;
use crate::control::plan::Plan;
use crate::wire::error::Failure;
use crate::wire::value_origin::ValueOrigin;
use crate::{secret_values, wire};

pub(super) struct EarlierValue {
    pub(super) value: SecretBytes,
    pub(super) origin: ValueOrigin,
}

/// If the request rolls a secret back to an earlier version's value, returns the number of that version.
pub(super) fn requested_version(value: &v1::Value) -> Option<u32> {
    match value.source {
        Some(v1::value::Source::Earlier(number)) => Some(number),
        _ => None,
    }
}

/// Decrypts the value of an earlier version. Fails if that value must not become current again.
pub(super) fn decrypt(context: &Context, secret: &SecretId, number: u32) -> Result<EarlierValue, Failure> {
    let version = context
        .replica
        .read(|state| find_restorable_version(state, state.find_secret(secret.as_str())?, number).cloned())?;
    let encrypted = version.encrypted.as_ref().expect("a kept version has its value");
    let value = secret_values::decrypt(context, secret, &version.id, encrypted)?;
    Ok(EarlierValue { value, origin: ValueOrigin::of_version(&version.id) })
}

/// Finds version `number` so that the secret can be rolled back to its value. Fails if that value is gone or already
/// current, or if a later version with the same value was revoked or destroyed.
fn find_restorable_version<'a>(state: &State, secret: &'a Secret, number: u32) -> Result<&'a Version, Failure> {
    let name = &secret.name;
    let Some(version) = secret.versions.get(&number) else {
        return Err(Refusal::VersionNotFound { secret: name.to_string(), version: number }.into());
    };
    if version.encrypted.is_none() {
        let retired = if state.retire_hooks().contains_key(&secret.id) { "retired, " } else { "" };
        let problem = format!("version {number} of {name} was {retired}revoked or destroyed");
        return Err(rollback_refusal(name, &format!("{problem}, and its value cannot be restored")));
    }

    let with_same_value: Vec<&Version> =
        secret.versions.values().filter(|other| other.fingerprint == version.fingerprint).collect();
    if let Some(current) = with_same_value.iter().find(|other| secret.current == Some(other.number)) {
        let problem = if current.number == number {
            format!("version {number} of {name} is already the current version")
        } else {
            format!("the current version {} of {name} already has the value of version {number}", current.number)
        };
        return Err(rollback_refusal(name, &problem));
    }
    // Refuse if a later version had the same value and is gone. Automatic cleanup destroys the oldest versions first,
    // so somebody must have destroyed that value on purpose.
    if let Some(later) = with_same_value.iter().find(|other| other.number > number && other.encrypted.is_none()) {
        let problem = format!(
            "version {number} of {name} has the value of version {}, which was revoked or destroyed",
            later.number
        );
        return Err(rollback_refusal(name, &problem));
    }
    Ok(version)
}

fn rollback_refusal(secret_name: &str, problem: &str) -> Failure {
    Failure::precondition(format!("{problem}; `wardroom secret versions {secret_name}` shows which versions are kept"))
}

/// Turns the plan of a rotation into the plan of a rollback to version `number`.
///
/// Adds a warning if the previous rollback moved away from that very version, or if removed operators may know its
/// value.
pub(super) fn turn_into_rollback_plan(plan: &mut Plan, state: &State, secret: &Secret, number: u32) {
    for step in plan.proto.steps.iter_mut().filter(|step| step.action() == PlanAction::Create) {
        step.detail = format!("{}, with the value of version {number}", step.detail);
    }
    if was_rolled_back(secret, number) {
        let problem = format!("is the same as in version {number}, which the last rollback replaced");
        plan.add_check(CheckLevel::Warn, ValueCheck::Problem(&problem).to_string());
    }
    let names = former_readers(state, secret, number);
    if !names.is_empty() {
        let text = format!(
            "the value of version {number} is known to {}, whose access was removed",
            copies::abbreviated_list(&names)
        );
        plan.add_check(CheckLevel::Warn, text);
    }
}

/// Whether the current version was created to roll back version `number`. We assume so if it directly follows that
/// version and has the same value as an older one.
fn was_rolled_back(secret: &Secret, number: u32) -> bool {
    let Some(current) = secret.current.and_then(|current| secret.versions.get(&current)) else { return false };
    let is_previous = secret.versions.keys().rfind(|other| **other < current.number) == Some(&number);
    is_previous
        && secret.versions.values().any(|other| other.number < number && other.fingerprint == current.fingerprint)
}

/// The names of the removed operators who could read the version.
fn former_readers(state: &State, secret: &Secret, number: u32) -> Vec<String> {
    let secret = wire::secret_basics_to_proto(secret);
    let Some(version) = secret.version(number) else { return Vec::new() };
    let former_operators: Vec<_> =
        state.monitoring().former_operators.iter().map(wire::former_operator_to_proto).collect();
    let history = wire::access_history_to_proto(state);
    let now_ms = state.at_ms();

    let names: BTreeSet<&String> = former_operators.iter().map(|operator| &operator.name).collect();
    let mut readers = Vec::new();
    for name in names {
        let is_removed = state.operator_named(name, now_ms).is_none();
        let past_access = PastAccess::for_operator(name, history.as_ref(), &former_operators, now_ms);
        if is_removed && past_access.knowledge_of_version(&secret, version).is_some() {
            readers.push(name.clone());
        }
    }
    readers
}
