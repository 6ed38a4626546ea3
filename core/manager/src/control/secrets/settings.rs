//! Changes the settings of a secret, such as its labels, schedule, retire hook and expiry date.

use wardroom_api::v1;
use wardroom_state::command::{Command, UpdateRetention, UpdateSecret};
use wardroom_state::model::secret::{Schedule, Secret, ValueExpiry};
use wardroom_state::refusal::Refusal;
use wardroom_state::{State, validate};

use crate::control::admin_settings;
use crate::control::call::{Call, CallResult, retry_if_overtaken};
use crate::control::nodes::changed_labels;
use crate::control::secrets::{
    StoredVersion, check_may_change, checked_schedule, find_whole_secret, requested_expiry, rotations,
};
use crate::secret_values::check_expiry_date;
use crate::sources::accounts;
use crate::wire::error::Failure;
use crate::wire::legacy::NeedsUpgrade;

/// Changes a secret's labels and policy, but not its value. Checks the whole request before proposing anything.
pub(crate) async fn update(call: Call, mut request: v1::UpdateSecretRequest) -> CallResult<v1::UpdateSecretResponse> {
    check_may_change(&call, &request.reference)?;
    if let Some(lease_ms) = request.lease_ms {
        validate::lease(lease_ms)?;
    }
    if let Some(at_ms) = request.ends_at_ms {
        check_new_expiry(&call, &request.reference, at_ms)?;
    }
    rotations::check_retire_hook(&call, request.retire_hook())?;
    if request.retire_after_ms.is_some() {
        call.require(NeedsUpgrade::RetireAfter)?;
    }
    if request.schedule_off && request.schedule.is_some() {
        return Err(Failure::invalid("a schedule cannot be set and removed at the same time"));
    }

    let new_schedule = checked_schedule(&call, request.schedule.take())?;
    let (id, old_schedule) = call.replica.read(|state| {
        find_whole_secret(state, &request.reference).map(|secret| (secret.id.clone(), secret.schedule.clone()))
    })?;
    if let Some(Schedule::Follow { from, .. }) = &new_schedule {
        accounts::check_may_follow(&call, &id, from)?;
    }
    let changes_schedule = new_schedule.is_some() || request.schedule_off;
    let final_schedule = if changes_schedule { new_schedule.as_ref() } else { old_schedule.as_deref() };
    call.replica
        .read(|state| admin_settings::check_secret_update(state, &call.caller, &id, &request, final_schedule))
        .map_err(|reason| call.deny(reason))?;
    rotations::check_hours(&call, request.rotate_hours(), final_schedule)?;

    retry_if_overtaken(|| async {
        let (id, commands) = call.replica.read(|state| {
            let secret = find_whole_secret(state, &request.reference)?;
            let commands = update_commands(state, secret, &request, new_schedule.as_ref())?;
            Ok::<_, Failure>((secret.id.to_string(), commands))
        })?;
        Ok(v1::UpdateSecretResponse { index: call.propose_all(commands).await?, id })
    })
    .await
}

/// If the secret's current value is a certificate (other than a bundle), refuses to record an expiry date later than
/// the certificate's own. Our warning about the expiry would then come too late.
fn check_new_expiry(call: &Call, reference: &str, at_ms: i64) -> Result<(), Failure> {
    let current = call.replica.read(|state| {
        let secret = state.find_secret(reference).ok()?;
        StoredVersion::find(secret, secret.current?)
    });
    match current {
        Some(current) => check_expiry_date(&current.decrypt(call)?, at_ms),
        None => Ok(()),
    }
}

/// Returns the command that changes the expiry date of the current value. The recorded certificate names stay the same.
fn change_expiry_command(state: &State, secret: &Secret, at_ms: i64) -> Result<Command, Refusal> {
    let current = secret.current.and_then(|number| secret.versions.get(&number));
    let current = current.ok_or_else(|| Refusal::NoCurrentVersion { secret: secret.name.to_string() })?;
    let names = state.value_expiry(&secret.id, current.number).map_or_default(|expiry| expiry.names.clone());
    let expiry = requested_expiry(at_ms).map(|at_ms| ValueExpiry { at_ms, names });
    Ok(Command::SetValueExpiry { secret: secret.id.clone(), version: current.id.clone(), expiry })
}

/// Returns the commands for all changes in an update request. `new_schedule` is the request's schedule, if it has one.
fn update_commands(
    state: &State,
    secret: &Secret,
    request: &v1::UpdateSecretRequest,
    new_schedule: Option<&Schedule>,
) -> Result<Vec<Command>, Failure> {
    if new_schedule.is_some_and(Schedule::rotates_by_age) && request.max_age_ms.unwrap_or(secret.max_age_ms) == 0 {
        return Err(Refusal::ScheduleWithoutAge.into());
    }
    let mut commands = Vec::new();
    if let Some(name) = &request.retire_hook {
        commands.push(rotations::set_retire_hook(&secret.id, name));
    }
    // The policy must come before the schedule, because it sets the maximum age that the schedule needs.
    if let Some(command) = policy_command(secret, request)? {
        commands.push(command);
    }
    let changes_schedule = new_schedule.is_some() || request.schedule_off;
    if changes_schedule || request.keep_ms.is_some() {
        commands.push(Command::UpdateRetention(UpdateRetention {
            secret: secret.id.clone(),
            keep_ms: request.keep_ms,
            // `None` keeps the schedule, and `Some(None)` removes it.
            schedule: changes_schedule.then(|| new_schedule.cloned()),
            expected: None,
        }));
    }

    // When the schedule is removed, also clear the hours during which it may rotate. Otherwise they would silently
    // apply to the next schedule.
    if request.rotate_hours.is_some() || request.schedule_off {
        let hours = request.rotate_hours();
        if hours != state.rotate_hours(&secret.id).unwrap_or_default() {
            commands.push(rotations::set_hours(&secret.id, hours));
        }
    }
    commands.extend(request.retire_after_ms.map(|ms| rotations::set_retire_after(&secret.id, ms)));
    if let Some(at_ms) = request.ends_at_ms {
        commands.push(change_expiry_command(state, secret, at_ms)?);
    }
    Ok(commands)
}

/// Returns the command that changes the labels, the maximum age, the number of versions to keep and the lease. Returns
/// `None` if the request changes none of them.
fn policy_command(secret: &Secret, request: &v1::UpdateSecretRequest) -> Result<Option<Command>, Failure> {
    let labels = changed_labels("secret", &secret.labels, &request.label_add, &request.label_rm)?;
    let changes_labels = labels != secret.labels;
    let changes_limits = request.max_age_ms.is_some() || request.keep_versions.is_some() || request.lease_ms.is_some();
    if !changes_labels && !changes_limits {
        return Ok(None);
    }
    Ok(Some(Command::UpdateSecret(UpdateSecret {
        secret: secret.id.clone(),
        // The new labels are computed from the ones that we read. Fail if the secret has changed since, so that we do
        // not overwrite somebody else's labels.
        expected: changes_labels.then_some(secret.version_index),
        labels: changes_labels.then_some(labels),
        max_age_ms: request.max_age_ms,
        keep_versions: request.keep_versions,
        lease_ms: request.lease_ms,
    })))
}
