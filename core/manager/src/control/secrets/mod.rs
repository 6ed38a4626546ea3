//! Handles the calls about secrets.
//!
//! This file creates, rotates and updates secrets; values are encrypted before they are proposed.
//!
//! Plain values are wiped from memory before anything is proposed.

mod earlier_value;
mod new_value;
mod revocations;
pub(crate) mod rotations;
pub(crate) mod scan;
pub(crate) mod source_checks;
pub(crate) mod unconfirmed_copies;

use wardroom_api::v1;
use wardroom_keys::SecretBytes;
use wardroom_state::command::{Command, CreateSecret, RotateSecret, UpdateRetention, UpdateSecret};
use wardroom_state::model::ids::{RotationId, SecretId, VersionId};
use wardroom_state::model::rotation::RotationCause;
use wardroom_state::model::secret::{EncryptedValue, Schedule, Secret, Template, ValueEnd, Version};
use wardroom_state::refusal::{Noun, Refusal};
use wardroom_state::{State, validate};

pub(crate) use self::revocations::{remove, revoke};
use crate::context::Context;
use crate::control::admin_settings;
use crate::control::call::{Call, CallResult, retry_if_overtaken};
use crate::control::nodes::labels;
use crate::control::{operator_limits, plan};
use crate::hooks::SourceReply;
use crate::secret_values::{check_end, check_template, encrypt, end_of, open, warnings};
use crate::sources::accounts;
use crate::sources::identities::{self, NewValue};
use crate::wire::error::Failure;
use crate::wire::value_origin::ValueOrigin;
use crate::{sources, wire};

pub(crate) async fn create(call: Call, mut request: v1::CreateSecretRequest) -> CallResult<v1::CreateSecretResponse> {
    validate::secret_name(&request.name)?;
    wire::limits::labels(&request.labels)?;
    let template = wire::template(&request.template_driver)?;
    let schedule = schedule(&call, request.schedule.take())?;
    if request.max_age_ms == 0 && schedule.as_ref().is_some_and(Schedule::needs_age) {
        return Err(Refusal::ScheduleWithoutAge.into());
    }
    rotations::check_retire_hook(&call, &request.retire_hook)?;
    rotations::check_hours(&call, &request.rotate_hours, schedule.as_ref())?;
    source_checks::check_may_define(&call, &request.name)?;
    // Check the name first. A source may create a login for this value, which would stay open if the secret cannot be
    // created.
    call.replica.read(|state| check_name_is_free(state, &request.name))?;
    source_checks::end_rehearsal_at_source(&call, &request).await?;
    let origin = ValueOrigin::of_request(request.value.as_ref());
    let SourceReply { value, value_ends_at_ms, .. } =
        value(&call, request.value.take(), &request.name, None, request.max_age_ms).await?;
    check_template(template, &value)?;
    let id = SecretId::new(call.new_id());
    let version = encrypt(&call, &id, &value, origin);
    let end = end_of(&call, &id, &version, &value, value_ends_at_ms.or(given_end(request.ends_at_ms)))?;
    let from = match &schedule {
        Some(Schedule::Follow { from, every_ms: 0 }) => Some(from.as_str()),
        _ => None,
    };
    let first = NewValue { secret: &id, version: &version.id, bytes: &value };
    let tracks = identities::track_first(&call, &first, from, !request.retire_hook.is_empty());
    // Wipe the value before waiting for a quorum.
    drop(value);
    let version_id = version.id.to_string();
    let command = Command::CreateSecret(CreateSecret {
        id: id.clone(),
        name: request.name,
        labels: request.labels,
        max_age_ms: request.max_age_ms,
        template,
        schedule,
        version,
    });
    let hook = (!request.retire_hook.is_empty()).then(|| rotations::set_retire_hook(&id, &request.retire_hook));
    let hours = (!request.rotate_hours.is_empty()).then(|| rotations::set_hours(&id, &request.rotate_hours));
    let index =
        call.propose_all([command].into_iter().chain(end).chain(hook).chain(hours).chain(tracks).collect()).await?;
    Ok(v1::CreateSecretResponse { id: id.to_string(), version_id, index })
}

fn given_end(at_ms: i64) -> Option<i64> {
    (at_ms != 0).then_some(at_ms)
}

/// Whether the secret's first or next value comes from a source.
pub(crate) fn needs_source(request: &v1::CreateSecretRequest) -> bool {
    let source = request.value.as_ref().and_then(|value| value.source.as_ref());
    request.schedule.is_some() || matches!(source, Some(v1::value::Source::From(_)))
}

fn check_name_is_free(state: &State, name: &str) -> Result<(), Refusal> {
    let is_named =
        |secret: &Secret| secret.name.eq_ignore_ascii_case(name) || wire::version_named(secret, name).is_some();
    match state.find_secret(name) {
        Ok(secret) if is_named(secret) => Err(Refusal::NameTaken { noun: Noun::Secret, name: name.to_owned() }),
        _ => Ok(()),
    }
}

/// Checks what the role of the caller allows beyond the method. Every call that changes a secret begins with this. A
/// secret that does not exist is left to the call.
pub(super) fn check_may_change(call: &Call, reference: &str) -> Result<(), Failure> {
    let found = call.replica.read(|state| state.find_secret(reference).map(|it| (it.id.clone(), it.name.to_string())));
    let Ok((id, name)) = found else { return Ok(()) };
    if name.starts_with(validate::SOURCE) {
        return call.check_admin("change or remove a source");
    }
    operator_limits::check_config(call, &id)
}

/// What a rotation has read of its secret.
struct RotatedSecret {
    secret: SecretId,
    expected: u64,
    template: Template,
    name: String,
    max_age_ms: u64,
}

pub(crate) async fn rotate(call: Call, mut request: v1::RotateSecretRequest) -> CallResult<v1::RotateSecretResponse> {
    let given = request.value.take();
    let mut origin = ValueOrigin::of_request(given.as_ref());
    let earlier = given.as_ref().and_then(earlier_value::number);
    check_may_change(&call, &request.reference)?;
    // First, because the secret changes when its previous account is disabled.
    accounts::free_previous(&call, &request.reference, !request.plan_only).await;
    let RotatedSecret { secret, expected, template, name, max_age_ms } = call.replica.read(|state| {
        let secret = whole_secret(state, &request.reference)?;
        source_checks::check_is_not_followed(secret, given.as_ref())?;
        Ok::<_, Failure>(RotatedSecret {
            secret: secret.id.clone(),
            expected: secret.version_index,
            template: secret.template,
            name: secret.name.to_string(),
            max_age_ms: secret.max_age_ms,
        })
    })?;
    let mut texts = Vec::new();
    let mut end_ms = given_end(request.ends_at_ms);
    let value = match (given, earlier) {
        (None, _) if request.plan_only => {
            texts = accounts::check_next(&call, &secret).await?;
            None
        }
        (_, Some(number)) => {
            let kept = earlier_value::open(&call, &secret, number)?;
            origin = kept.origin;
            Some(kept.value)
        }
        (given, None) => {
            let reply = value(&call, given, &name, Some(&secret), max_age_ms).await?;
            end_ms = reply.value_ends_at_ms.or(end_ms);
            Some(reply.value)
        }
    };
    value.as_ref().map_or(Ok(()), |value| check_template(template, value))?;
    let root = call.keyring.master_key();
    let fingerprint = value.as_ref().map(|value| root.fingerprint(&call.config.cluster_id, secret.as_str(), value));
    if let Some(index) = fingerprint.filter(|_| request.if_changed).and_then(|new| is_current(&call, &secret, new)) {
        return Ok(v1::RotateSecretResponse { index, ..Default::default() });
    }
    // Earlier releases have recorded the end of a chain's first certificate, which may be too late.
    let kept_end = || {
        let kept_ms = call.replica.read(|state| Some(state.value_end(&secret, earlier?)?.at_ms))?;
        check_end(value.as_ref()?, kept_ms).ok().map(|()| kept_ms)
    };
    let end_ms = end_ms.or_else(kept_end);
    let findings = value.as_ref().map(|new| new_value::judge(&call, &secret, new, request.erase_old));
    let now_ms = call.now_ms();
    let plan = call.plan(&request.plan_basis, |state, health| {
        let secret = state.find_secret(secret.as_str())?;
        // Whoever goes back needs no warning that the value was used before.
        let mut plan =
            plan::rotation(state, secret, fingerprint.filter(|_| earlier.is_none()), request.erase_old, health)?;
        texts.extend(value.iter().flat_map(|value| warnings(state, secret, value, end_ms.is_some(), now_ms)));
        plan.0.checks.extend(texts.into_iter().map(|text| v1::PlanCheck { level: v1::CheckLevel::Warn.into(), text }));
        plan.add_checks(findings.into_iter().flatten());
        Ok(earlier.into_iter().fold(plan, |plan, number| earlier_value::name_in_plan(plan, state, secret, number)))
    })?;
    let Some(value) = value else {
        return Ok(v1::RotateSecretResponse { index: plan.0.index, plan: Some(plan.0), ..Default::default() });
    };

    let version = encrypt(&call, &secret, &value, origin);
    let end = end_of(&call, &secret, &version, &value, end_ms)?;
    let version_id = version.id.clone();
    let rotation = RotationId::new(call.new_id());
    let command = Command::RotateSecret(RotateSecret {
        secret: secret.clone(),
        version,
        rotation: rotation.clone(),
        cause: RotationCause::Operator,
        // Bind the command to the state that was checked: the caller may have confirmed a plan or compared the value,
        // and an earlier version may be revoked meanwhile.
        expected: (!request.plan_basis.is_empty() || request.if_changed || earlier.is_some()).then_some(expected),
    });
    let new = NewValue { secret: &secret, version: &version_id, bytes: &value };
    let commands = identities::with_rotation(&call, &new, command);
    drop(value);
    let erase = request.erase_old.then(|| Command::EraseOld { rotation: rotation.clone() });
    if erase.is_some() && !call.replica.read(State::has_format_4) {
        let text = "old values can be erased automatically only once every manager runs this release";
        return Err(Failure::precondition(text));
    }
    let commands = commands.into_iter().chain(end).chain(erase).collect();
    let index = call.carry_out(&plan, request.plan_only, commands).await?;
    if request.plan_only {
        return Ok(v1::RotateSecretResponse { index, plan: Some(plan.0), ..Default::default() });
    }
    let (version, version_name) = call.replica.read(|state| made(state, &secret, &name, &version_id))?;
    Ok(v1::RotateSecretResponse { plan: Some(plan.0), rotation_id: rotation.to_string(), version, version_name, index })
}

/// The number and the name of a version that was just created. Another call may have removed the secret since.
fn made(state: &State, secret: &SecretId, name: &str, version: &VersionId) -> Result<(u32, String), Refusal> {
    let versions = state.secrets().get(secret).map(|secret| &secret.versions);
    let made = versions.and_then(|versions| versions.values().find(|made| made.id == *version));
    let made = made.map(|version| (version.number, version.name.to_string()));
    made.ok_or_else(|| Refusal::NotFound { noun: Noun::Secret, reference: name.to_owned() })
}

/// The state index at which the secret's current version has the value with this fingerprint. `None` if it has another
/// value.
fn is_current(context: &Context, id: &SecretId, fingerprint: [u8; 32]) -> Option<u64> {
    context.replica.read(|state| {
        let secret = state.secrets().get(id)?;
        let current = secret.versions.get(&secret.current?)?;
        (current.fingerprint == fingerprint).then(|| state.index())
    })
}

/// Checks the size of a value. A config can be larger than a secret.
pub(super) fn check_size(name: &str, bytes: usize) -> Result<(), Failure> {
    validate::value_size(name, bytes).map_err(|refusal| {
        if !name.starts_with(validate::CONFIG) {
            return refusal.into();
        }
        let limit = validate::CONFIG_SIZE_LIMIT;
        Failure::invalid(format!("config data must be larger than 0 and less than {limit} bytes"))
    })
}

/// What is needed to decrypt a config outside the lock of the state.
struct ConfigVersion {
    secret: SecretId,
    version: Version,
    encrypted: EncryptedValue,
}

/// Returns the data of a config. This is the only call that returns a stored value to a person. Configs are not secret,
/// and are recognized by the prefix of their name.
pub(crate) fn read_config(call: &Call, request: &v1::ReadConfigRequest) -> Result<v1::ReadConfigResponse, Failure> {
    let ConfigVersion { secret, version, encrypted } = call.replica.read(|state| {
        let secret = state.for_reading().secret(&request.reference)?;
        if !secret.name.starts_with(validate::CONFIG) {
            return Err(call.denied(format!(
                "Permission denied: {} is a secret; only tasks with a grant can read its value",
                secret.name
            )));
        }
        let number = (request.version != 0).then_some(request.version);
        let number = number.or(wire::version_named(secret, &request.reference)).or(secret.current);
        let version = number.and_then(|number| secret.versions.get(&number));
        let encrypted = version.and_then(|version| Some((version, version.encrypted.clone()?)));
        let (version, encrypted) =
            encrypted.ok_or_else(|| Refusal::NoCurrentVersion { secret: secret.name.to_string() })?;
        Ok(ConfigVersion { secret: secret.id.clone(), version: version.clone(), encrypted })
    })?;
    Ok(v1::ReadConfigResponse {
        data: open(call, &secret, &version.id, &encrypted)?.expose().to_vec(),
        version: version.number,
    })
}

/// Changes a secret's labels and policy, but not its value. Checks the whole request before proposing anything.
pub(crate) async fn update(call: Call, mut request: v1::UpdateSecretRequest) -> CallResult<v1::UpdateSecretResponse> {
    check_may_change(&call, &request.reference)?;
    request.lease_ms.map_or(Ok(()), validate::lease)?;
    request.ends_at_ms.map_or(Ok(()), |at_ms| check_new_end(&call, &request.reference, at_ms))?;
    rotations::check_retire_hook(&call, request.retire_hook())?;
    if request.schedule_off && request.schedule.is_some() {
        return Err(Failure::invalid("a schedule cannot be set and removed at the same time"));
    }
    let schedule = schedule(&call, request.schedule.take())?;
    let schedule = schedule.map(Some).or_else(|| request.schedule_off.then_some(None));
    let stored = call
        .replica
        .read(|state| whole_secret(state, &request.reference).map(|it| (it.id.clone(), it.schedule.clone())));
    let (id, before) = stored?;
    if let Some(Some(Schedule::Follow { from, .. })) = &schedule {
        accounts::check_may_follow(&call, &id, from)?;
    }
    let after = schedule.as_ref().map_or(before.as_deref(), Option::as_ref);
    let kept =
        call.replica.read(|state| admin_settings::check_secret_update(state, &call.caller, &id, &request, after));
    kept.map_err(|reason| call.denied(reason))?;
    rotations::check_hours(&call, request.rotate_hours(), after)?;
    retry_if_overtaken(|| async {
        let (id, changes) = call.replica.read(|state| {
            let secret = whole_secret(state, &request.reference)?;
            let mut changes = changes(secret, &request, schedule.clone())?;
            // Hours that stayed without their schedule would surprise whoever sets the next one.
            let hours = request.rotate_hours.as_deref().or(request.schedule_off.then_some(""));
            if let Some(hours) = hours.filter(|hours| *hours != state.rotate_hours(&secret.id).unwrap_or_default()) {
                changes.push(rotations::set_hours(&secret.id, hours));
            }
            changes.extend(request.ends_at_ms.map(|at_ms| new_end(state, secret, at_ms)).transpose()?);
            Ok::<_, Failure>((secret.id.to_string(), changes))
        })?;
        Ok(v1::UpdateSecretResponse { index: call.propose_all(changes).await?, id })
    })
    .await
}

fn check_new_end(call: &Call, reference: &str, at_ms: i64) -> Result<(), Failure> {
    let current = call.replica.read(|state| {
        let secret = state.find_secret(reference).ok()?;
        let version = secret.versions.get(&secret.current?)?;
        Some((secret.id.clone(), version.id.clone(), version.encrypted.clone()?))
    });
    current.map_or(Ok(()), |(secret, version, encrypted)| check_end(&open(call, &secret, &version, &encrypted)?, at_ms))
}

/// Changes the end of the current value, and keeps the names of its certificate.
fn new_end(state: &State, secret: &Secret, at_ms: i64) -> Result<Command, Refusal> {
    let current = secret.current.and_then(|number| secret.versions.get(&number));
    let current = current.ok_or_else(|| Refusal::NoCurrentVersion { secret: secret.name.to_string() })?;
    let names = state.value_end(&secret.id, current.number).map(|end| end.names.clone()).unwrap_or_default();
    let end = given_end(at_ms).map(|at_ms| ValueEnd { at_ms, names });
    Ok(Command::SetValueEnd { secret: secret.id.clone(), version: current.id.clone(), end })
}

#[expect(clippy::option_option, reason = "`None` keeps the schedule, `Some(None)` removes it")]
fn changes(
    secret: &Secret,
    request: &v1::UpdateSecretRequest,
    schedule: Option<Option<Schedule>>,
) -> Result<Vec<Command>, Failure> {
    let needs_age = schedule.iter().flatten().any(Schedule::needs_age);
    if needs_age && request.max_age_ms.unwrap_or(secret.max_age_ms) == 0 {
        return Err(Refusal::ScheduleWithoutAge.into());
    }
    let labels = labels("secret", &secret.labels, &request.label_add, &request.label_rm)?;
    let labels = (labels != secret.labels).then_some(labels);
    let has_policy = labels.is_some()
        || request.max_age_ms.is_some()
        || request.keep_versions.is_some()
        || request.lease_ms.is_some();
    let policy = Command::UpdateSecret(UpdateSecret {
        secret: secret.id.clone(),
        // The new labels are based on those that were read, so another change in between must cause a conflict.
        expected: labels.is_some().then_some(secret.version_index),
        labels,
        max_age_ms: request.max_age_ms,
        keep_versions: request.keep_versions,
        lease_ms: request.lease_ms,
    });
    let has_retention = schedule.is_some() || request.keep_ms.is_some();
    let retention = Command::UpdateRetention(UpdateRetention {
        secret: secret.id.clone(),
        keep_ms: request.keep_ms,
        schedule,
        expected: None,
    });
    // The policy sets the maximum age, which the schedule needs.
    let hook = request.retire_hook.as_ref().map(|name| rotations::set_retire_hook(&secret.id, name));
    let commands = [hook, has_policy.then_some(policy), has_retention.then_some(retention)];
    Ok(commands.into_iter().flatten().collect())
}

/// Reads the new schedule from the request. Only an admin may set a hook, because hooks run programs on the managers.
fn schedule(call: &Call, given: Option<v1::Schedule>) -> Result<Option<Schedule>, Failure> {
    let Some(mut schedule) = given.map(wire::schedule).transpose()? else {
        return Ok(None);
    };
    sources::set_polling_interval(call, &mut schedule)?;
    if matches!(schedule, Schedule::Hook(_)) {
        call.check_admin("set a hook")?;
    }
    Ok(Some(schedule))
}

/// Finds a secret. Refuses the name of a single version, so that a change never affects more than the caller named.
pub(super) fn whole_secret<'a>(state: &'a State, reference: &str) -> Result<&'a Secret, Failure> {
    let secret = state.find_secret(reference)?;
    match wire::version_named(secret, reference) {
        None => Ok(secret),
        Some(number) => Err(Failure::invalid(format!(
            "{reference} is version {number} of secret {}; specify the secret's name to change the whole secret",
            secret.name
        ))),
    }
}

/// The value for a new version: from the request, generated, or from a source. The request's own copy is wiped.
async fn value(
    context: &Context,
    value: Option<v1::Value>,
    name: &str,
    secret: Option<&SecretId>,
    max_age_ms: u64,
) -> Result<SourceReply, Failure> {
    use v1::value::Source;
    let value = match value.and_then(|mut value| value.source.take()) {
        None => {
            return Err(Failure::invalid(
                "a value is missing; provide bytes, a length to generate, or a path at a source",
            ));
        }
        Some(Source::Earlier(_)) => {
            return Err(Failure::invalid("only a rotation can use the value of an earlier version"));
        }
        Some(Source::From(from)) => {
            let reply = accounts::next(context, &from, secret, max_age_ms).await?;
            validate::secret_size(reply.value.len())?;
            return Ok(reply);
        }
        Some(Source::Bytes(bytes)) => {
            let bytes = SecretBytes::new(bytes);
            check_size(name, bytes.len())?;
            bytes
        }
        Some(Source::Generate(generate)) => {
            let length = usize::try_from(generate.length).unwrap_or(usize::MAX);
            validate::secret_size(length)?;
            wardroom_keys::password(&*context.random, length)
        }
    };
    Ok(SourceReply { value, ..SourceReply::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rotation_whose_secret_was_removed_meanwhile_has_no_version() {
        let found = made(&State::default(), &SecretId::new("s1"), "db", &VersionId::new("v1"));
        assert_eq!(found, Err(Refusal::NotFound { noun: Noun::Secret, reference: "db".into() }));
    }

    #[test]
    fn a_value_that_is_too_large_is_refused_with_its_own_limit() {
        let refusal = |name| check_size(name, 1_100_000).map_err(|failure| failure.to_string());
        assert_eq!(refusal("db"), Err("secret data must be larger than 0 and less than 512000 bytes".into()));
        assert_eq!(refusal("config/a"), Err("config data must be larger than 0 and less than 1024000 bytes".into()));
    }
}
