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
use wardroom_state::model::secret::{EncryptedValue, Schedule, Secret, Template, ValueExpiry, Version};
use wardroom_state::refusal::{Noun, Refusal};
use wardroom_state::{State, validate};

pub(crate) use self::revocations::{remove, revoke};
use crate::context::Context;
use crate::control::admin_settings;
use crate::control::call::{Call, CallResult, retry_if_overtaken};
use crate::control::nodes::changed_labels;
use crate::control::operator_limits;
use crate::control::plan::{self, Plan};
use crate::hooks::SourceReply;
use crate::secret_values::{
    check_expiry_date, check_template, decrypt, encrypt, new_value_warnings, set_expiry_command,
};
use crate::sources::accounts;
use crate::sources::identities::{self, NewValue};
use crate::wire::error::Failure;
use crate::wire::value_origin::ValueOrigin;
use crate::{sources, wire};

/// Creates a secret with its first version.
pub(crate) async fn create(call: Call, mut request: v1::CreateSecretRequest) -> CallResult<v1::CreateSecretResponse> {
    validate::secret_name(&request.name)?;
    wire::limits::check_labels(&request.labels)?;
    let template = wire::requested_template(&request.template_driver)?;
    let schedule = checked_schedule(&call, request.schedule.take())?;
    if request.max_age_ms == 0 && schedule.as_ref().is_some_and(Schedule::needs_age) {
        return Err(Refusal::ScheduleWithoutAge.into());
    }
    rotations::check_retire_hook(&call, &request.retire_hook)?;
    rotations::check_hours(&call, &request.rotate_hours, schedule.as_ref())?;
    source_checks::check_may_define(&call, &request.name)?;
    // Check the name before asking a source for the value. The source may create credentials, which would keep working
    // if the secret then could not be created.
    call.replica.read(|state| check_name_is_free(state, &request.name))?;
    source_checks::stop_rehearsal_at_source(&call, &request).await?;

    let origin = ValueOrigin::of_request(request.value.as_ref());
    let SourceReply { value, value_expires_at_ms: value_ends_at_ms, .. } =
        obtain_value(&call, request.value.take(), &request.name, None, request.max_age_ms).await?;
    check_template(template, &value)?;
    let id = SecretId::new(call.new_id());
    let version = encrypt(&call, &id, &value, origin);
    let expires_at_ms = value_ends_at_ms.or(requested_expiry(request.ends_at_ms));
    let expiry_command = set_expiry_command(&call, &id, &version, &value, expires_at_ms)?;
    // A polling interval of 0 marks a source that creates each value on request, such as a database that sets a new
    // password.
    let creating_source = match &schedule {
        Some(Schedule::Follow { from, every_ms: 0 }) => Some(from.as_str()),
        _ => None,
    };
    let has_retire_hook = !request.retire_hook.is_empty();
    let first_value = NewValue { secret: &id, version: &version.id, bytes: &value };
    let tracking_commands = identities::track_new_value(&call, &first_value, creating_source, has_retire_hook);
    // Wipe the value before waiting for a quorum.
    drop(value);

    let version_id = version.id.to_string();
    let mut commands = vec![Command::CreateSecret(CreateSecret {
        id: id.clone(),
        name: request.name,
        labels: request.labels,
        max_age_ms: request.max_age_ms,
        template,
        schedule,
        version,
    })];
    if let Some(command) = expiry_command {
        commands.push(command);
    }
    if has_retire_hook {
        commands.push(rotations::set_retire_hook(&id, &request.retire_hook));
    }
    if !request.rotate_hours.is_empty() {
        commands.push(rotations::set_hours(&id, &request.rotate_hours));
    }
    commands.extend(tracking_commands);
    let index = call.propose_all(commands).await?;
    Ok(v1::CreateSecretResponse { id: id.to_string(), version_id, index })
}

/// Converts the expiry date of a request, in which 0 stands for none.
fn requested_expiry(at_ms: i64) -> Option<i64> {
    if at_ms == 0 { None } else { Some(at_ms) }
}

/// Whether creating this secret may involve an external source of values: the request sets a rotation schedule, or
/// takes the first value from a source.
pub(crate) fn needs_source(request: &v1::CreateSecretRequest) -> bool {
    let source = request.value.as_ref().and_then(|value| value.source.as_ref());
    request.schedule.is_some() || matches!(source, Some(v1::value::Source::From(_)))
}

/// Fails if a secret or one of its versions has this name.
fn check_name_is_free(state: &State, name: &str) -> Result<(), Refusal> {
    // `find_secret` also matches ids. Only a match by the name of a secret or of a version means that the name is
    // taken.
    if let Ok(secret) = state.find_secret(name)
        && (secret.name.eq_ignore_ascii_case(name) || wire::version_named(secret, name).is_some())
    {
        return Err(Refusal::NameTaken { noun: Noun::Secret, name: name.to_owned() });
    }
    Ok(())
}

/// Checks the extra rights that are needed if the secret is really a config or holds the credentials of a source.
/// Handlers call this before they change a secret.
///
/// If the secret does not exist, this succeeds and leaves the error to the handler.
pub(super) fn check_may_change(call: &Call, reference: &str) -> Result<(), Failure> {
    let lookup = call
        .replica
        .read(|state| state.find_secret(reference).map(|secret| (secret.id.clone(), secret.name.to_string())));
    let Ok((id, name)) = lookup else { return Ok(()) };
    if name.starts_with(validate::SOURCE_PREFIX) {
        return call.check_admin("change or remove a source");
    }
    operator_limits::check_config(call, &id)
}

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
    let requested_value = request.value.take();
    check_may_change(&call, &request.reference)?;
    // Disabling the previous database account modifies the secret. So wait for that first, or the version that we read
    // below would be outdated at once.
    accounts::wait_for_previous_account(&call, &request.reference, !request.plan_only).await;
    let secret = call.replica.read(|state| {
        let secret = find_whole_secret(state, &request.reference)?;
        source_checks::check_is_not_followed(secret, requested_value.as_ref())?;
        Ok::<_, Failure>(RotatedSecret {
            id: secret.id.clone(),
            version_index: secret.version_index,
            template: secret.template,
            name: secret.name.to_string(),
            max_age_ms: secret.max_age_ms,
        })
    })?;

    if requested_value.is_none() && request.plan_only {
        let source_warnings = accounts::check_next_value(&call, &secret.id).await?;
        let plan = plan_rotation(&call, &request, &secret.id, None, source_warnings)?;
        return Ok(v1::RotateSecretResponse { index: plan.proto.index, plan: Some(plan.proto), ..Default::default() });
    }

    let mut value =
        obtain_rotation_value(&call, &secret, requested_value, requested_expiry(request.ends_at_ms)).await?;
    if request.if_changed
        && let Some(index) = index_if_current(&call, &secret.id, value.fingerprint)
    {
        return Ok(v1::RotateSecretResponse { index, ..Default::default() });
    }
    if value.expires_at_ms.is_none()
        && let Some(number) = value.earlier_version
    {
        value.expires_at_ms = recorded_expiry(&call, &secret.id, number, &value.bytes);
    }
    let plan = plan_rotation(&call, &request, &secret.id, Some(&value), Vec::new())?;

    let NewRotation { id: rotation_id, version_id, commands } = prepare_rotation(&call, &request, &secret, value)?;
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
    if check_expiry_date(value, at_ms).is_ok() { Some(at_ms) } else { None }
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
        Some(value) => new_value::plan_checks(call, id, &value.bytes, request.erase_old),
        None => Vec::new(),
    };
    // With the fingerprint, the plan warns if the value was used before. A rollback needs no such warning.
    let fingerprint = match value {
        Some(value) if value.earlier_version.is_none() => Some(value.fingerprint),
        _ => None,
    };
    let now_ms = call.now_ms();

    call.make_plan(&request.plan_basis, |state, health| {
        let secret = state.find_secret(id.as_str())?;
        let mut plan = plan::rotation(state, secret, fingerprint, request.erase_old, health)?;
        for text in source_warnings {
            plan.add_check(v1::CheckLevel::Warn, text);
        }
        let Some(value) = value else { return Ok(plan) };
        for text in new_value_warnings(state, secret, &value.bytes, value.expires_at_ms.is_some(), now_ms) {
            plan.add_check(v1::CheckLevel::Warn, text);
        }
        plan.amend_checks(value_checks);
        if let Some(number) = value.earlier_version {
            earlier_value::add_to_plan(&mut plan, state, secret, number);
        }
        Ok(plan)
    })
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
        expected: if must_be_unchanged { Some(secret.version_index) } else { None },
    });
    let new_value = NewValue { secret: &secret.id, version: &version_id, bytes: &value.bytes };
    let mut commands = identities::rotation_with_tracking(call, &new_value, rotate);
    drop(value);

    if let Some(command) = expiry_command {
        commands.push(command);
    }
    if request.erase_old {
        if !call.replica.read(State::has_format_4) {
            let text = "old values can be erased automatically only once every manager runs this release";
            return Err(Failure::precondition(text));
        }
        commands.push(Command::EraseOld { rotation: id.clone() });
    }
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
        if current.fingerprint == fingerprint { Some(state.index()) } else { None }
    })
}

/// Checks the size of a value. A config can be larger than a secret.
pub(super) fn check_size(name: &str, bytes: usize) -> Result<(), Failure> {
    validate::value_size(name, bytes).map_err(|refusal| {
        if !name.starts_with(validate::CONFIG_PREFIX) {
            return refusal.into();
        }
        let limit = validate::CONFIG_SIZE_LIMIT;
        Failure::invalid(format!("config data must be larger than 0 and less than {limit} bytes"))
    })
}

/// A version with its encrypted value, copied out of the state so that it can be decrypted without holding the lock.
struct StoredVersion {
    secret: SecretId,
    version: Version,
    encrypted: EncryptedValue,
}

impl StoredVersion {
    /// Returns `None` if the secret has no such version, or if its value is gone.
    fn find(secret: &Secret, number: u32) -> Option<Self> {
        let version = secret.versions.get(&number)?;
        let encrypted = version.encrypted.clone()?;
        Some(Self { secret: secret.id.clone(), version: version.clone(), encrypted })
    }

    fn decrypt(&self, context: &Context) -> Result<SecretBytes, Failure> {
        decrypt(context, &self.secret, &self.version.id, &self.encrypted)
    }
}

/// Returns the data of a config. This is the only call that returns a stored value to a person. Configs are not secret,
/// and are recognized by the prefix of their name.
pub(crate) fn read_config(call: &Call, request: &v1::ReadConfigRequest) -> Result<v1::ReadConfigResponse, Failure> {
    let stored = call.replica.read(|state| {
        let secret = state.for_reading().secret(&request.reference)?;
        if !secret.name.starts_with(validate::CONFIG_PREFIX) {
            return Err(call.deny(format!(
                "Permission denied: {} is a secret; only tasks with a grant can read its value",
                secret.name
            )));
        }
        let number = match request.version {
            0 => wire::version_named(secret, &request.reference).or(secret.current),
            number => Some(number),
        };
        let stored = number.and_then(|number| StoredVersion::find(secret, number));
        stored.ok_or_else(|| Refusal::NoCurrentVersion { secret: secret.name.to_string() }.into())
    })?;
    Ok(v1::ReadConfigResponse { data: stored.decrypt(call)?.expose().to_vec(), version: stored.version.number })
}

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
    let names = state.value_expiry(&secret.id, current.number).map(|expiry| expiry.names.clone()).unwrap_or_default();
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
    if new_schedule.is_some_and(Schedule::needs_age) && request.max_age_ms.unwrap_or(secret.max_age_ms) == 0 {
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
            schedule: if changes_schedule { Some(new_schedule.cloned()) } else { None },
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
        expected: if changes_labels { Some(secret.version_index) } else { None },
        labels: if changes_labels { Some(labels) } else { None },
        max_age_ms: request.max_age_ms,
        keep_versions: request.keep_versions,
        lease_ms: request.lease_ms,
    })))
}

/// Checks and converts the schedule of a request. Only an admin may set a hook, because hooks run programs on the
/// managers.
fn checked_schedule(call: &Call, schedule: Option<v1::Schedule>) -> Result<Option<Schedule>, Failure> {
    let Some(schedule) = schedule else { return Ok(None) };
    let mut schedule = wire::requested_schedule(schedule)?;
    sources::set_polling_interval(call, &mut schedule)?;
    if matches!(schedule, Schedule::Hook(_)) {
        call.check_admin("set a hook")?;
    }
    Ok(Some(schedule))
}

/// Finds the secret that `reference` names, but refuses the name of a single version, such as `db_v2`. A caller who
/// names one version would not expect the change to affect the whole secret.
pub(super) fn find_whole_secret<'a>(state: &'a State, reference: &str) -> Result<&'a Secret, Failure> {
    let secret = state.find_secret(reference)?;
    match wire::version_named(secret, reference) {
        None => Ok(secret),
        Some(number) => Err(Failure::invalid(format!(
            "{reference} is version {number} of secret {}; specify the secret's name to change the whole secret",
            secret.name
        ))),
    }
}

/// Gets the value for a new version: takes it out of the request, generates it, or asks a source. `secret` is `None` if
/// the secret does not exist yet.
async fn obtain_value(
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
            let reply = accounts::next_value(context, &from, secret, max_age_ms).await?;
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
        let found = find_new_version(&State::default(), &SecretId::new("s1"), "db", &VersionId::new("v1"));
        assert_eq!(found, Err(Refusal::NotFound { noun: Noun::Secret, reference: "db".into() }));
    }

    #[test]
    fn a_value_that_is_too_large_is_refused_with_its_own_limit() {
        let refusal = |name| check_size(name, 1_100_000).map_err(|failure| failure.to_string());
        assert_eq!(refusal("db"), Err("secret data must be larger than 0 and less than 512000 bytes".into()));
        assert_eq!(refusal("config/a"), Err("config data must be larger than 0 and less than 1024000 bytes".into()));
    }
}
