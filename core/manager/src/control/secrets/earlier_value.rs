//! Finds the value to which a rollback returns. The rollback is then an ordinary rotation to a new version.

use std::collections::BTreeSet;

use wardroom_api::ValueCheck;
use wardroom_api::v1::{self, PlanAction};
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

pub(super) struct KeptValue {
    pub(super) value: SecretBytes,
    pub(super) origin: ValueOrigin,
}

/// The version whose value a request asks for.
pub(super) fn number(value: &v1::Value) -> Option<u32> {
    match value.source {
        Some(v1::value::Source::Earlier(number)) => Some(number),
        _ => None,
    }
}

pub(super) fn open(context: &Context, secret: &SecretId, number: u32) -> Result<KeptValue, Failure> {
    let version = context.replica.read(|state| kept(state, state.find_secret(secret.as_str())?, number).cloned())?;
    let encrypted = version.encrypted.as_ref().expect("a kept version has its value");
    let value = secret_values::open(context, secret, &version.id, encrypted)?;
    Ok(KeptValue { value, origin: ValueOrigin::of_version(&version.id) })
}

/// The version, if its value may become current again.
fn kept<'a>(state: &State, secret: &'a Secret, number: u32) -> Result<&'a Version, Failure> {
    let name = &secret.name;
    let missing = || Refusal::VersionNotFound { secret: name.to_string(), version: number };
    let version = secret.versions.get(&number).ok_or_else(missing)?;
    let refuse = |why: String| {
        Err(Failure::precondition(format!("{why}; `wardroom secret versions {name}` shows which versions are kept")))
    };
    if version.encrypted.is_none() {
        let retired = if state.retire_hooks().contains_key(&secret.id) { "retired, " } else { "" };
        let gone = format!("version {number} of {name} was {retired}revoked or destroyed");
        return refuse(format!("{gone}, and its value cannot be restored"));
    }
    let same = || secret.versions.values().filter(|other| other.fingerprint == version.fingerprint);
    if let Some(current) = same().find(|other| secret.current == Some(other.number)) {
        return refuse(match current.number {
            current if current == number => format!("version {number} of {name} is already the current version"),
            current => format!("the current version {current} of {name} already has the value of version {number}"),
        });
    }
    // Retention destroys the oldest versions first, so somebody has destroyed a later one on purpose.
    match same().find(|other| other.number > number && other.encrypted.is_none()) {
        Some(Version { number: later, .. }) => refuse(format!(
            "version {number} of {name} has the value of version {later}, which was revoked or destroyed"
        )),
        None => Ok(version),
    }
}

/// Says in the plan of a rotation which value the new version gets, and who knows it without having access any more.
pub(super) fn name_in_plan(mut plan: Plan, state: &State, secret: &Secret, number: u32) -> Plan {
    let creations = plan.0.steps.iter_mut().filter(|step| step.action() == PlanAction::Create);
    creations.for_each(|step| step.detail = format!("{}, with the value of version {number}", step.detail));
    if was_rolled_back(secret, number) {
        let problem = format!("is the same as in version {number}, which the last rollback replaced");
        let text = ValueCheck::Problem(&problem).to_string();
        plan.0.checks.push(v1::PlanCheck { level: v1::CheckLevel::Warn.into(), text });
    }
    let names = known_to(state, secret, number);
    if !names.is_empty() {
        let text =
            format!("the value of version {number} is known to {}, whose access was removed", copies::list(&names));
        plan.0.checks.push(v1::PlanCheck { level: v1::CheckLevel::Warn.into(), text });
    }
    plan
}

/// Whether the current version has replaced this one with an older value.
fn was_rolled_back(secret: &Secret, number: u32) -> bool {
    let Some(current) = secret.current.and_then(|current| secret.versions.get(&current)) else { return false };
    let is_previous = secret.versions.keys().rfind(|other| **other < current.number) == Some(&number);
    is_previous
        && secret.versions.values().any(|other| other.number < number && other.fingerprint == current.fingerprint)
}

/// The removed operators who could read the version.
fn known_to(state: &State, secret: &Secret, number: u32) -> Vec<String> {
    let shown = wire::secret_without_ends(secret);
    let Some(version) = shown.version(number) else { return Vec::new() };
    let former: Vec<_> = state.monitoring().former_operators.iter().map(wire::former_operator).collect();
    let history = wire::access_history(state);
    let now_ms = state.at_ms();
    let knows = |name: &&String| {
        let past = PastAccess::of(name, history.as_ref(), &former, now_ms);
        state.operator_named(name, now_ms).is_none() && past.of_version(&shown, version).is_some()
    };
    let names: BTreeSet<&String> = former.iter().map(|former| &former.name).collect();
    names.into_iter().filter(knows).cloned().collect()
}
