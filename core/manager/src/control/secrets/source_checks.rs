//! Tests sources for operators, and refuses calls that would break a source or a secret that follows one.

use std::collections::BTreeMap;

use serde_json::value::RawValue;
use wardroom_api::v1;
use wardroom_keys::SecretBytes;
use wardroom_state::State;
use wardroom_state::model::secret::{Schedule, Secret};
use wardroom_state::validate::SOURCE;
use wardroom_view::credentials;

use crate::auth::member::Member;
use crate::control::call::Call;
use crate::hooks::SourceOperation;
use crate::sources::{SourcePath, accounts};
use crate::wire;
use crate::wire::error::Failure;

/// Tests whether a source answers, with its stored login or with a new definition.
pub(crate) async fn test(call: Call, mut request: v1::TestSourceRequest) -> Result<v1::TestSourceResponse, Failure> {
    // A new definition, or a mistyped path, says nothing about the stored login.
    let tests_login = request.definition.is_none() && !request.from.contains(':');
    let place = match request.definition.as_mut().and_then(|value| value.source.take()) {
        Some(v1::value::Source::Bytes(definition)) => {
            check_may_define(&call, SOURCE)?;
            let (source, path) = request.from.split_once(':').unwrap_or((&request.from, ""));
            SourcePath { source, path, definition: SecretBytes::new(definition) }
        }
        _ => SourcePath::of(&call, &request.from)?,
    };
    let source = place.source.to_owned();
    let operation = if request.list { SourceOperation::List } else { SourceOperation::Read };
    let answer = if tests_login { place.check(&call, operation).await } else { place.ask(&call, operation).await }?;
    let fields: Option<BTreeMap<String, &RawValue>> = serde_json::from_slice(answer.value.expose()).ok();
    let mut places: Vec<String> = answer.paths.iter().map(|path| format!("{source}:{path}")).collect();
    // Some stores list every name that begins like the directory.
    call.replica.read(|state| {
        let member = Member::of(state, &call.caller);
        places.retain(|place| member.is_none_or(|member| member.check_path(place).is_ok()));
    });
    Ok(v1::TestSourceResponse {
        size: u32::try_from(answer.value.len()).unwrap_or(u32::MAX),
        fields: fields.unwrap_or_default().into_keys().collect(),
        places,
        remark: answer.remark,
    })
}

/// Ends the rehearsal of a new secret with a value from a source, because the source may create a login for it.
pub(super) async fn end_rehearsal_at_source(call: &Call, request: &v1::CreateSecretRequest) -> Result<(), Failure> {
    let source = request.value.as_ref().and_then(|value| value.source.as_ref());
    if let Some(v1::value::Source::From(from)) = source
        && call.is_rehearsed()
    {
        accounts::check_first(call, from, request.max_age_ms).await?;
        call.end_rehearsal().await;
    }
    Ok(())
}

/// Allows only admins to define a source, because managers connect to any address that a source names, with their own
/// network access.
pub(crate) fn check_may_define(call: &Call, secret: &str) -> Result<(), Failure> {
    if secret.starts_with(SOURCE) { call.check_admin("define a source") } else { Ok(()) }
}

/// Refuses to set a value by hand if the secret follows a source, because the source would overwrite it soon.
pub(crate) fn check_is_not_followed(secret: &Secret, value: Option<&v1::Value>) -> Result<(), Failure> {
    let is_from_source = matches!(value.and_then(|value| value.source.as_ref()), Some(v1::value::Source::From(_)));
    match secret.schedule.as_deref() {
        Some(Schedule::Follow { from, .. }) if value.is_some() && !is_from_source => {
            Err(Failure::precondition(format!(
                "{name} is synced from {from}; to get its next value from there, run `wardroom secret rotate {name}` \
                 without a value; to stop syncing, run `wardroom secret update --rotate-off {name}`",
                name = secret.name
            )))
        }
        _ => Ok(()),
    }
}

/// Refuses to revoke the login with which a source works, because the key of a CA exists nowhere else. `None` stands
/// for all versions.
pub(crate) fn check_keeps_login(secret: &Secret, version: Option<u32>) -> Result<(), Failure> {
    match secret.name.strip_prefix(SOURCE) {
        Some(name) if version.is_none_or(|number| secret.current == Some(number)) => {
            Err(Failure::precondition(format!(
                "{} holds the credentials of source {name} and cannot be revoked; replace it with `wardroom source add \
                 --replace`, or remove the source with `wardroom source rm {name}`",
                secret.name
            )))
        }
        _ => Ok(()),
    }
}

/// Refuses to remove a source while secrets follow it.
pub(crate) fn check_is_unused(state: &State, source: &Secret) -> Result<(), Failure> {
    let Some(name) = source.name.strip_prefix(SOURCE) else {
        return Ok(());
    };
    let follows = |secret: &&Secret| match secret.schedule.as_deref() {
        Some(Schedule::Follow { from, .. }) => from.split(':').next().is_some_and(|of| of.eq_ignore_ascii_case(name)),
        _ => false,
    };
    let followers: Vec<&str> = state.scheduled_secrets().filter(follows).map(|secret| &*secret.name).collect();
    if followers.is_empty() {
        return check_has_no_steps(state, name);
    }
    Err(Failure::precondition(format!(
        "source {name} is used by {}; first stop syncing each secret, which keeps its current value, with `wardroom \
         secret update --rotate-off NAME`",
        followers.join(", ")
    )))
}

/// Refuses to remove a source that is still needed to disable an account or to end its sessions.
fn check_has_no_steps(state: &State, source: &str) -> Result<(), Failure> {
    for (key, credential) in state.credentials().filter(|(_, credential)| credential.is_open()) {
        let from = credential.identity.source_path().and_then(|from| from.split(':').next());
        if from.is_some_and(|from| from.eq_ignore_ascii_case(source)) {
            let problem = credentials::problem(&wire::credentials::credential(state, key, credential));
            return Err(Failure::precondition(format!(
                "source {source} is still needed, because {problem}; wait, or give up with \
                 `wardroom secret write-off {}`",
                credential.secret_name
            )));
        }
    }
    Ok(())
}
