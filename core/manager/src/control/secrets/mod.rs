//! Handles the calls about secrets.
//!
//! This file creates secrets, reads configs, and has the checks that several calls share.
//!
//! A value is encrypted, and its plaintext is wiped from memory, before anything is proposed.

mod earlier_value;
mod new_value;
mod new_version;
mod revocations;
pub(crate) mod rotations;
pub(crate) mod scan;
mod settings;
mod shared_values;
pub(crate) mod source_checks;
pub(crate) mod unconfirmed_copies;

use wardroom_api::v1;
use wardroom_keys::SecretBytes;
use wardroom_state::command::{Command, CreateSecret};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::secret::{EncryptedValue, Schedule, Secret, Version};
use wardroom_state::refusal::{Noun, Refusal};
use wardroom_state::{State, validate};

pub(crate) use self::new_version::rotate;
pub(crate) use self::revocations::{remove, revoke};
pub(crate) use self::settings::update;
use crate::context::Context;
use crate::control::call::{Call, CallResult};
use crate::control::operator_limits;
use crate::hooks::SourceReply;
use crate::secret_values::{check_template, decrypt, encrypt, set_expiry_command};
use crate::sources::identities::{self, NewValue};
use crate::sources::{accounts, equal_values, erased_keys};
use crate::wire::error::Failure;
use crate::wire::legacy::NeedsUpgrade;
use crate::wire::value_origin::ValueOrigin;
use crate::{sources, wire};

/// Creates a secret with its first version.
pub(crate) async fn create(call: Call, mut request: v1::CreateSecretRequest) -> CallResult<v1::CreateSecretResponse> {
    validate::secret_name(&request.name)?;
    wire::limits::check_labels(&request.labels)?;
    let template = wire::requested_template(&request.template_driver)?;
    let schedule = checked_schedule(&call, request.schedule.take())?;
    if request.max_age_ms == 0 && schedule.as_ref().is_some_and(Schedule::rotates_by_age) {
        return Err(Refusal::ScheduleWithoutAge.into());
    }
    rotations::check_retire_hook(&call, &request.retire_hook)?;
    if request.retire_after_ms.is_some() {
        call.require(NeedsUpgrade::RetireAfter)?;
    }
    rotations::check_hours(&call, &request.rotate_hours, schedule.as_ref())?;
    if request.name.starts_with(validate::SOURCE_PREFIX) {
        source_checks::check_may_define(&call)?;
    }
    // Check the name before asking a source for the value. The source may create credentials, which would keep working
    // if the secret then could not be created.
    call.replica.read(|state| check_name_is_free(state, &request.name))?;
    source_checks::stop_rehearsal_at_source(&call, &request).await?;

    let origin = ValueOrigin::of_request(request.value.as_ref());
    let SourceReply { value, value_expires_at_ms, .. } =
        obtain_value(&call, request.value.take(), &request.name, None, request.max_age_ms).await?;
    check_template(template, &value)?;
    if let Some(refusal) = equal_values::retirement_refusal(&call, &value) {
        return Err(Failure::precondition(refusal));
    }
    let id = SecretId::new(call.new_id());
    let version = encrypt(&call, &id, &value, origin);
    let expires_at_ms = value_expires_at_ms.or(requested_expiry(request.ends_at_ms));
    let expiry_command = set_expiry_command(&call, &id, &version, &value, expires_at_ms)?;
    // A polling interval of 0 marks a source that creates each value on request, such as a database that sets a new
    // password.
    let creating_source = match &schedule {
        Some(Schedule::Follow { from, every_ms: 0 }) => Some(from.as_str()),
        _ => None,
    };
    // If the value is a database account or a provider's key, record that, so that it can be withdrawn later.
    let has_retire_hook = !request.retire_hook.is_empty();
    let first_value = NewValue { secret: &id, version: &version.id, bytes: &value };
    let mut tracking_commands = identities::track_new_value(&call, &first_value, creating_source, has_retire_hook);
    tracking_commands.extend(erased_keys::note_return(&call, &request.name, 1, &first_value));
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
    commands.extend(request.retire_after_ms.map(|ms| rotations::set_retire_after(&id, ms)));
    commands.extend(tracking_commands);
    let index = call.propose_all(commands).await?;
    Ok(v1::CreateSecretResponse { id: id.to_string(), version_id, index })
}

/// Converts the expiry date of a request, in which 0 stands for none.
fn requested_expiry(at_ms: i64) -> Option<i64> {
    (at_ms != 0).then_some(at_ms)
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

/// Checks the extra rights that a caller needs to change a config or the credentials of a source, both of which are
/// stored as secrets. Handlers call this before they change any secret.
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
        let secret = state.lookup_by_any_id_prefix().secret(&request.reference)?;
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
        Some(Source::RotateHook(_)) => return Err(Failure::invalid("only a rotation can run the rotate hook")),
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
    fn a_value_that_is_too_large_is_refused_with_its_own_limit() {
        let refusal = |name| check_size(name, 1_100_000).map_err(|failure| failure.to_string());
        assert_eq!(refusal("db"), Err("secret data must be larger than 0 and less than 512000 bytes".into()));
        assert_eq!(refusal("config/a"), Err("config data must be larger than 0 and less than 1024000 bytes".into()));
    }
}
