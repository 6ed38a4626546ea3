//! Rotates a secret on request: gets the new value, plans the rotation, and proposes the new version.

use wardroom_api::{ValueCheck, v1};
use wardroom_keys::SecretBytes;
use wardroom_state::State;
use wardroom_state::command::{Command, RotateSecret};
use wardroom_state::model::ids::{RotationId, SecretId, VersionId};
use wardroom_state::model::rotation::RotationCause;
use wardroom_state::model::secret::Template;
use wardroom_state::refusal::{Noun, Refusal};

use super::shared_values;
use crate::context::Context;
use crate::control::call::{Call, CallResult};
use crate::control::plan::{self, Plan};
use crate::control::secrets::{
    check_may_change, earlier_value, find_whole_secret, new_value, obtain_value, requested_expiry, source_checks,
};
use crate::secret_values::{check_expiry_date, check_template, encrypt, new_value_warnings, set_expiry_command};
use crate::sources::identities::{self, NewValue};
use crate::sources::{accounts, rotate_hook};
use crate::wire::error::Failure;
use crate::wire::legacy::NeedsUpgrade;
use crate::wire::value_origin::ValueOrigin;

/// The fields of a secret that a rotation needs, copied out of the state.
struct RotatedSecret {
    id: SecretId,
    version_index: u64,
    template: Template,
    name: String,
    max_age_ms: u64,
}

/// The value to which a secret is rotated.
struct RotationValue {
    bytes: SecretBytes,
    origin: ValueOrigin,
    fingerprint: [u8; 32],
    expires_at_ms: Option<i64>,
    /// In a rollback, the version from which the value is taken.
    earlier_version: Option<u32>,
}

/// Creates a new version of a secret and starts to roll it out. With `if_changed`, does nothing if the value is the
/// current one.
pub(crate) async fn rotate(call: Call, mut request: v1::RotateSecretRequest) -> CallResult<v1::RotateSecretResponse> {
    check_may_change(&call, &request.reference)?;
    let uses_hook =
        request.value.take_if(|value| matches!(value.source, Some(v1::value::Source::RotateHook(_)))).is_some();
    if !uses_hook || request.plan_only {
        return rotate_to_value(&call, request).await;
    }
    call.stop_if_rehearsal().await;
    // A caller that goes away must not interrupt the hook, or nobody would know of the key that it has created.
    tokio::spawn(rotate_with_hook(call, request)).await.unwrap_or(Err(Failure::Unconfirmed))
}

async fn rotate_with_hook(call: Call, mut request: v1::RotateSecretRequest) -> CallResult<v1::RotateSecretResponse> {
    let secret = call.replica.read(|state| find_whole_secret(state, &request.reference).cloned())?;
    plan_rotation(&call, &request, &secret.id, None, Vec::new())?.check_runnable()?;
    let value = rotate_hook::run(&call, &secret).await?;
    request.value = Some(v1::Value::from_bytes(value.expose().to_vec()));
    match rotate_to_value(&call, request).await {
        Err(failure @ (Failure::Refused { .. } | Failure::Overtaken)) => {
            Err(Failure::precondition(format!("{failure}{}", rotate_hook::discard(&call, &secret, &value).await)))
        }
        result => result,
    }
}

async fn rotate_to_value(call: &Call, mut request: v1::RotateSecretRequest) -> CallResult<v1::RotateSecretResponse> {
    let requested_value = request.value.take();
    // Disabling the previous database account modifies the secret. So wait for that first, or the version that we read
    // below would be outdated at once.
    let retry_if_disabling_failed = !request.plan_only;
    accounts::wait_for_previous_account(call, &request.reference, retry_if_disabling_failed).await;
    let is_from_source =
        requested_value.as_ref().is_some_and(|value| matches!(value.source, Some(v1::value::Source::From(_))));
    if is_from_source && !request.plan_only && !call.is_rehearsal() {
        free_previous_account(call, &mut request).await?;
    }
    let secret = call.replica.read(|state| {
        let secret = find_whole_secret(state, &request.reference)?;
        source_checks::check_is_not_followed(state, secret, requested_value.as_ref())?;
        Ok::<_, Failure>(RotatedSecret {
            id: secret.id.clone(),
            version_index: secret.version_index,
            template: secret.template,
            name: secret.name.to_string(),
            max_age_ms: secret.max_age_ms,
        })
    })?;

    // The caller wants to see the plan before it provides a value.
    if requested_value.is_none() && request.plan_only {
        let source_warnings = accounts::check_next_value(call, &secret.id).await?;
        let plan = plan_rotation(call, &request, &secret.id, None, source_warnings)?;
        return Ok(v1::RotateSecretResponse { index: plan.proto.index, plan: Some(plan.proto), ..Default::default() });
    }

    let mut value = obtain_rotation_value(call, &secret, requested_value, requested_expiry(request.ends_at_ms)).await?;
    if request.if_changed
        && let Some(index) = index_if_current(call, &secret.id, value.fingerprint)
    {
        return Ok(v1::RotateSecretResponse { index, ..Default::default() });
    }
    // A rollback without an expiry date of its own takes the date of the version that it restores.
    if value.expires_at_ms.is_none()
        && let Some(number) = value.earlier_version
    {
        value.expires_at_ms = recorded_expiry(call, &secret.id, number, &value.bytes);
    }
    let plan = plan_rotation(call, &request, &secret.id, Some(&value), Vec::new())?;

    let NewRotation { id: rotation_id, version_id, commands } = prepare_rotation(call, &request, &secret, value)?;
    let index = call.carry_out(&plan, request.plan_only, commands).await?;
    if request.plan_only {
        return Ok(v1::RotateSecretResponse { index, plan: Some(plan.proto), ..Default::default() });
    }
    let (version, version_name) =
        call.replica.read(|state| find_new_version(state, &secret.id, &secret.name, &version_id))?;
    Ok(v1::RotateSecretResponse {
        plan: Some(plan.proto),
        rotation_id: rotation_id.to_string(),
        version,
        version_name,
        index,
    })
}

/// Disables the previous database account if it is only kept for a rollback, because the rotation needs it.
async fn free_previous_account(call: &Call, request: &mut v1::RotateSecretRequest) -> Result<(), Failure> {
    let kept = call
        .replica
        .read(|state| accounts::kept_for_rollback(state, &find_whole_secret(state, &request.reference).ok()?.id));
    let Some(key) = kept else { return Ok(()) };
    // This cannot be undone, and changes the secret. So check the rotation and its confirmed plan now.
    if request.plan_basis.is_empty() {
        accounts::check_next_value(call, &key.secret).await?;
    }
    plan_rotation(call, request, &key.secret, None, Vec::new())?.check_runnable()?;
    request.plan_basis.clear();
    accounts::free_for_next_rotation(call, &key).await;
    Ok(())
}

/// Gets the value for a rotation, from an earlier version or as [`obtain_value`] does. An expiry date from a source
/// takes precedence over `requested_expiry_ms`.
async fn obtain_rotation_value(
    call: &Call,
    secret: &RotatedSecret,
    requested_value: Option<v1::Value>,
    requested_expiry_ms: Option<i64>,
) -> Result<RotationValue, Failure> {
    let earlier_version = requested_value.as_ref().and_then(earlier_value::requested_version);
    let mut expires_at_ms = requested_expiry_ms;
    let (bytes, origin) = if let Some(number) = earlier_version {
        let earlier = earlier_value::decrypt(call, &secret.id, number)?;
        (earlier.value, earlier.origin)
    } else {
        let origin = ValueOrigin::of_request(requested_value.as_ref());
        let reply = obtain_value(call, requested_value, &secret.name, Some(&secret.id), secret.max_age_ms).await?;
        if reply.value_expires_at_ms.is_some() {
            expires_at_ms = reply.value_expires_at_ms;
        }
        (reply.value, origin)
    };

    if secret.template == Template::Golang && origin == ValueOrigin::Generated {
        return Err(Failure::invalid("a template cannot be generated; rotate the secrets that it inserts instead"));
    }
    check_template(secret.template, &bytes)?;
    let fingerprint = call.keyring.master_key().fingerprint(&call.config.cluster_id, secret.id.as_str(), &bytes);
    Ok(RotationValue { bytes, origin, fingerprint, expires_at_ms, earlier_version })
}

/// The expiry date that is recorded for version `number`, to be reused in a rollback.
///
/// Returns `None` if there is none, or if a certificate in `value` expires earlier than that date. Older releases could
/// record such a wrong date, because they looked only at the first certificate of a chain.
fn recorded_expiry(context: &Context, secret: &SecretId, number: u32, value: &SecretBytes) -> Option<i64> {
    let at_ms = context.replica.read(|state| state.value_expiry(secret, number).map(|expiry| expiry.at_ms))?;
    check_expiry_date(value, at_ms).is_ok().then_some(at_ms)
}

/// Plans a rotation, with the checks of its new value. `value` is `None` if the caller wants a plan before choosing
/// one.
fn plan_rotation(
    call: &Call,
    request: &v1::RotateSecretRequest,
    id: &SecretId,
    value: Option<&RotationValue>,
    source_warnings: Vec<String>,
) -> Result<Plan, Failure> {
    let value_checks = match value {
        Some(value) => new_value::plan_checks(call, id, &value.bytes, value.origin, request.erase_old),
        None => Vec::new(),
    };
    // With the fingerprint, the plan warns if the value was used before. A rollback needs no such warning.
    let fingerprint = match value {
        Some(value) if value.earlier_version.is_none() => Some(fingerprint_as_used_before(call, id, value)),
        _ => None,
    };
    let now_ms = call.now_ms();
    let mut shared_value_warnings =
        shared_values::warnings(call, id, &shared_current_value(call, id, request), "keeps working until that changes");
    shared_value_warnings.extend(value.map_or_default(|value| shared_values::return_warnings(call, id, &value.bytes)));

    call.make_plan(&request.plan_basis, |state, health| {
        let secret = state.find_secret(id.as_str())?;
        let mut plan = plan::rotation(state, secret, fingerprint, request.erase_old, health)?;
        for text in source_warnings.into_iter().chain(shared_value_warnings) {
            plan.add_check(v1::CheckLevel::Warn, text);
        }
        let Some(value) = value else { return Ok(plan) };
        for text in new_value_warnings(state, secret, &value.bytes, value.expires_at_ms.is_some(), now_ms) {
            plan.add_check(v1::CheckLevel::Warn, text);
        }
        let current = secret.current.and_then(|number| secret.versions.get(&number));
        if value.origin == ValueOrigin::Generated
            && current.is_some_and(|current| ValueOrigin::of_version(&current.id) == ValueOrigin::Manual)
        {
            let problem = if state.retire_hooks().contains_key(id) {
                Some("is generated, so the key's provider does not know it, and the old key is not retired")
            } else {
                request.erase_old.then_some("is generated, so no system that checks the old one knows it")
            };
            if let Some(problem) = problem {
                plan.add_check(v1::CheckLevel::Warn, ValueCheck::Problem(problem).to_string());
            }
        }
        plan.add_checks_that_may_block(value_checks);
        if let Some(number) = value.earlier_version {
            earlier_value::turn_into_rollback_plan(&mut plan, state, secret, number);
        }
        Ok(plan)
    })
}

/// The value's fingerprint, or that of an old version which has it with another line ending.
fn fingerprint_as_used_before(call: &Call, id: &SecretId, value: &RotationValue) -> [u8; 32] {
    let variants = identities::fingerprint_variants(call, id, &value.bytes);
    let used = call.replica.read(|state| {
        let secret = state.secrets().get(id)?;
        let equal = secret.versions.values().filter(|version| variants.contains(&version.fingerprint));
        // The plan would refuse the current value, but correcting its line ending is allowed.
        let closest = equal.max_by_key(|version| Some(version.number) == secret.current)?;
        (Some(closest.number) != secret.current).then_some(closest.fingerprint)
    });
    used.unwrap_or(value.fingerprint)
}

/// Finds the current value in other secrets, if the rotation is going to erase or withdraw it.
fn shared_current_value(call: &Call, id: &SecretId, request: &v1::RotateSecretRequest) -> shared_values::Elsewhere {
    let ending = call.replica.read(|state| {
        state.secrets().get(id)?.current.filter(|number| request.erase_old || state.has_working_credential(id, *number))
    });
    shared_values::find(call, id, |number| Some(number) == ending)
}

/// A rotation that is ready to be proposed.
struct NewRotation {
    id: RotationId,
    version_id: VersionId,
    commands: Vec<Command>,
}

/// Encrypts the value, wipes its plaintext, and builds the commands that start the rotation.
fn prepare_rotation(
    call: &Call,
    request: &v1::RotateSecretRequest,
    secret: &RotatedSecret,
    value: RotationValue,
) -> Result<NewRotation, Failure> {
    let version = encrypt(call, &secret.id, &value.bytes, value.origin);
    let expiry_command = set_expiry_command(call, &secret.id, &version, &value.bytes, value.expires_at_ms)?;
    let version_id = version.id.clone();
    let id = RotationId::new(call.new_id());
    // In three cases the rotation must fail if the secret has changed since we read it. The user may have confirmed a
    // plan for the old state. We may have compared the new value with the current one (`if_changed`). Or this is a
    // rollback, and the earlier version could have been revoked meanwhile.
    let must_be_unchanged = !request.plan_basis.is_empty() || request.if_changed || value.earlier_version.is_some();
    let rotate = Command::RotateSecret(RotateSecret {
        secret: secret.id.clone(),
        version,
        rotation: id.clone(),
        cause: RotationCause::Operator,
        expected: must_be_unchanged.then_some(secret.version_index),
    });
    let new_value = NewValue { secret: &secret.id, version: &version_id, bytes: &value.bytes };
    let mut commands = identities::rotation_with_tracking(call, &new_value, rotate);
    if let Some(command) = expiry_command {
        commands.push(command);
    }
    if request.erase_old {
        call.require(NeedsUpgrade::EraseOld)?;
        commands.push(Command::EraseOld { rotation: id.clone() });
        let mut elsewhere = shared_current_value(call, &secret.id, request);
        elsewhere.add_successor(call, &secret.id, &value.bytes);
        commands.extend(shared_values::record_commands(call, &secret.id, elsewhere));
    }
    drop(value);
    Ok(NewRotation { id, version_id, commands })
}

/// Returns the number and the name of a version that was just created. Fails if another call has removed the secret
/// since.
fn find_new_version(
    state: &State,
    id: &SecretId,
    name: &str,
    version_id: &VersionId,
) -> Result<(u32, String), Refusal> {
    if let Some(secret) = state.secrets().get(id)
        && let Some(version) = secret.versions.values().find(|version| version.id == *version_id)
    {
        return Ok((version.number, version.name.to_string()));
    }
    Err(Refusal::NotFound { noun: Noun::Secret, reference: name.to_owned() })
}

/// Checks whether the secret's current value has this fingerprint. If so, returns the current Raft index, which the
/// caller puts in its "nothing changed" response.
fn index_if_current(context: &Context, id: &SecretId, fingerprint: [u8; 32]) -> Option<u64> {
    context.replica.read(|state| {
        let secret = state.secrets().get(id)?;
        let current = secret.versions.get(&secret.current?)?;
        (current.fingerprint == fingerprint).then(|| state.index())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rotation_whose_secret_was_removed_meanwhile_has_no_version() {
        let found = find_new_version(&State::default(), &SecretId::new("s1"), "db", &VersionId::new("v1"));
        assert_eq!(found, Err(Refusal::NotFound { noun: Noun::Secret, reference: "db".into() }));
    }
}
