//! Lets operators test external sources of values, such as a Vault or a database. Also refuses requests that would
//! break a source, or a secret that gets its values from one.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::value::RawValue;
use wardroom_api::v1;
use wardroom_keys::SecretBytes;
use wardroom_state::State;
use wardroom_state::command::{Command, CredentialChange};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::secret::{Schedule, Secret};
use wardroom_state::validate::SOURCE_PREFIX;
use wardroom_view::credentials;

use crate::auth::member::Member;
use crate::control::call::Call;
use crate::hooks::SourceOperation;
use crate::sources::{SourcePath, accounts, database_checks, database_path, identities};
use crate::wire;
use crate::wire::error::Failure;
use crate::wire::legacy::NeedsUpgrade;

/// Tests whether a source answers, with its stored credentials or with a new definition. The response describes the
/// value at the path, but never contains it.
pub(crate) async fn test(call: Call, mut request: v1::TestSourceRequest) -> Result<v1::TestSourceResponse, Failure> {
    // We record the result as the source's status only if the request tests the stored source without a path. A new
    // definition or a mistyped path could fail although the stored credentials work.
    // `from` has the form `SOURCE` or `SOURCE:PATH`.
    let has_path = request.from.contains(':');
    let tests_credentials = request.definition.is_none() && !has_path;
    let source_path = match request.definition.as_mut().and_then(|value| value.source.take()) {
        Some(v1::value::Source::Bytes(definition)) => {
            check_may_define(&call)?;
            let (source, path) = request.from.split_once(':').unwrap_or((&request.from, ""));
            SourcePath { source, path, definition: SecretBytes::new(definition) }
        }
        _ => SourcePath::resolve(&call, &request.from)?,
    };
    let source = source_path.source.to_owned();
    let stored = request.definition.as_ref().and_then(|_| SourcePath::resolve(&call, &source).ok());
    let stored_settings = stored.map_or_default(|stored| setting_names(&stored.definition));
    let dropped = stored_settings.difference(&setting_names(&source_path.definition)).cloned().collect();
    let operation = if request.list { SourceOperation::List } else { SourceOperation::Read };
    let answer = if tests_credentials {
        source_path.request_and_record_status(&call, operation).await?
    } else {
        source_path.request(&call, operation).await?
    };

    // A member may test only its own paths, so it must not learn about the whole source.
    let is_member = call.replica.read(|state| Member::for_caller(state, &call.caller).is_some());
    if request.definition.is_none() && (has_path || !is_member) {
        database_checks::test(&call, &request.from).await?;
        if identities::account_names(&call, &request.from).is_some() {
            call.replica.read(|state| accounts::check_tested_role(state, &request.from))?;
        }
    }

    // If the value is a JSON object, the response has the names of its fields. `RawValue` avoids copying their values.
    let fields: Option<BTreeMap<String, &RawValue>> = serde_json::from_slice(answer.value.expose()).ok();
    let mut paths: Vec<String> = answer.paths.iter().map(|path| format!("{source}:{path}")).collect();
    // Some stores list every path that starts with the directory's name, which can include the paths of other teams.
    call.replica.read(|state| {
        if let Some(member) = Member::for_caller(state, &call.caller) {
            paths.retain(|path| member.check_path(path).is_ok());
        }
    });
    Ok(v1::TestSourceResponse {
        size: u32::try_from(answer.value.len()).unwrap_or(u32::MAX),
        fields: fields.unwrap_or_default().into_keys().collect(),
        locations: paths,
        remark: answer.remark,
        dropped,
    })
}

/// The names of the settings in a source's definition. Their values are not copied.
fn setting_names(definition: &SecretBytes) -> BTreeSet<String> {
    let fields = |json| serde_json::from_slice::<BTreeMap<String, &RawValue>>(json).unwrap_or_default();
    let settings = fields(definition.expose()).remove("with").map(|with| fields(with.get().as_bytes()));
    settings.unwrap_or_default().into_keys().collect()
}

/// Ends a dry run of creating a secret whose value comes from an external source, because asking the source for a value
/// may create real credentials. The harmless checks are run first.
///
/// Does nothing if this is not a dry run, or if no source is involved.
pub(super) async fn stop_rehearsal_at_source(call: &Call, request: &v1::CreateSecretRequest) -> Result<(), Failure> {
    let source = request.value.as_ref().and_then(|value| value.source.as_ref());
    if let Some(v1::value::Source::From(from)) = source
        && call.is_rehearsal()
    {
        accounts::check_first_value(call, from, request.max_age_ms).await?;
        call.stop_if_rehearsal().await;
    }
    Ok(())
}

/// Lets only admins define a source. The managers connect to whatever address a source names, so defining one gives
/// access to their network.
pub(crate) fn check_may_define(call: &Call) -> Result<(), Failure> {
    call.check_admin("define a source")
}

/// Refuses to set a value by hand if the secret is synced from an external source, which would soon overwrite that
/// value.
pub(crate) fn check_is_not_followed(state: &State, secret: &Secret, value: Option<&v1::Value>) -> Result<(), Failure> {
    let Some(value) = value else { return Ok(()) };
    let Some(Schedule::Follow { from, .. }) = secret.schedule.as_deref() else { return Ok(()) };
    if matches!(value.source, Some(v1::value::Source::From(_))) {
        return Ok(());
    }
    if matches!(value.source, Some(v1::value::Source::Earlier(_))) && database_path(state, secret).is_some() {
        return Ok(NeedsUpgrade::RetireAfter.check(state)?);
    }
    Err(Failure::precondition(format!(
        "{name} is synced from {from}; to get its next value from there, run `wardroom secret rotate {name}` \
         without a value; to stop syncing, run `wardroom secret update --rotate-off {name}`",
        name = secret.name
    )))
}

/// Refuses to revoke the credentials with which the managers currently use a source. They may be irreplaceable, such as
/// the private key of a CA. `version` is `None` if all versions are being revoked.
pub(crate) fn check_keeps_source_credentials(secret: &Secret, version: Option<u32>) -> Result<(), Failure> {
    let Some(name) = secret.name.strip_prefix(SOURCE_PREFIX) else { return Ok(()) };
    let revokes_current = version.is_none() || version == secret.current;
    if revokes_current {
        return Err(Failure::precondition(format!(
            "{} holds the credentials of source {name} and cannot be revoked; replace it with `wardroom source add \
             --replace`, or remove the source with `wardroom source rm {name}`",
            secret.name
        )));
    }
    Ok(())
}

/// Refuses to remove a source while secrets get their values from it, or while it is needed to disable old accounts.
/// Sources are stored as secrets, and this check succeeds if `source` is an ordinary secret.
pub(crate) fn check_is_unused(state: &State, source: &Secret) -> Result<(), Failure> {
    let Some(name) = source.name.strip_prefix(SOURCE_PREFIX) else {
        return Ok(());
    };
    let mut followers: Vec<&str> = Vec::new();
    for secret in state.scheduled_secrets() {
        if let Some(Schedule::Follow { from, .. }) = secret.schedule.as_deref()
            && is_at_source(from, name)
        {
            followers.push(&secret.name);
        }
    }
    if followers.is_empty() {
        return check_no_pending_withdrawals(state, name);
    }
    Err(Failure::precondition(format!(
        "source {name} is used by {}; first stop syncing each secret, which keeps its current value, with `wardroom \
         secret update --rotate-off NAME`",
        followers.join(", ")
    )))
}

/// Whether a path of the form `source:path` belongs to the source with this name.
fn is_at_source(path: &str, source: &str) -> bool {
    path.split(':').next().is_some_and(|name| name.eq_ignore_ascii_case(source))
}

/// Refuses to remove a source that is still needed to disable an account or to end its sessions.
fn check_no_pending_withdrawals(state: &State, source: &str) -> Result<(), Failure> {
    for (key, credential) in state.credentials().filter(|(_, credential)| credential.is_open()) {
        let is_current = state.secrets().get(&key.secret).is_some_and(|secret| secret.current == Some(key.version));
        let credential_proto = wire::credentials::credential_to_proto(state, key, credential);
        if !is_current
            && !credentials::is_reused_by_current_version(&credential_proto)
            && credential.identity.source_path().is_some_and(|path| is_at_source(path, source))
        {
            let problem = credentials::describe_problem(&credential_proto);
            let name = &credential.secret_name;
            let alternative = if credential.can_be_written_off() {
                format!("an admin can give up with `wardroom secret write-off {name}@{}`", key.version)
            } else {
                format!("disable it now with `wardroom secret revoke {name}@{}`", key.version)
            };
            return Err(Failure::precondition(format!(
                "source {source} is still needed, because {problem}; wait, or {alternative}"
            )));
        }
    }
    Ok(())
}

/// Returns the command that gives up on the accounts that secrets have kept after `--rotate-off`, if `removed` is their
/// source. Their leak reports then say that they may still work.
pub(super) fn give_up_accounts(state: &State, removed: &SecretId) -> Option<Command> {
    let source = state.secret_name(removed).strip_prefix(SOURCE_PREFIX)?;
    let accounts = state.credentials().filter(|(_, account)| {
        account.is_open() && account.identity.source_path().is_some_and(|path| is_at_source(path, source))
    });
    let keys: Vec<_> = accounts.map(|(key, _)| key.clone()).collect();
    let reason = "its source was removed".to_owned();
    (!keys.is_empty()).then_some(Command::Credential(CredentialChange::WriteOff { keys, reason }))
}
