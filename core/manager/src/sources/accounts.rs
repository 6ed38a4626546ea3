//! Asks a source for the next value of a secret. A database role has two accounts that take turns, so its next value
//! has to wait until the previous account is disabled.

use wardroom_keys::SecretBytes;
use wardroom_state::State;
use wardroom_state::command::{Command, CredentialChange, StepResult};
use wardroom_state::model::credential::{Credential, Kind, Use, is_same_role};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::secret::{Schedule, Secret};
use wardroom_state::refusal::Refusal;

use crate::context::Context;
use crate::hooks::{SourceOperation, SourceReply};
use crate::sources::requests::{SourcePath, check_may_change, current, database_of, issues_certificates, logins};
use crate::sources::{identities, uses, withdrawals};
use crate::wire;
use crate::wire::error::Failure;

/// Reads or generates the next value of a secret, or its first one.
pub(crate) async fn next(
    context: &Context,
    from: &str,
    secret: Option<&SecretId>,
    max_age_ms: u64,
) -> Result<SourceReply, Failure> {
    let place = SourcePath::of(context, from)?;
    if !context.hooks.makes(&place.definition) {
        return place.check(context, SourceOperation::Read).await;
    }
    check_may_make(context, &place, from, secret, max_age_ms)?;
    if let Some(id) = secret
        && let Some(problem) = context.replica.read(|state| why_previous_is_enabled(state, id))
    {
        // If the database is unreachable, that is the cause, and it has an exit code of its own.
        place.check(context, SourceOperation::Read).await?;
        return Err(Failure::precondition(problem));
    }
    let current = secret.map(|id| current(context, id)).transpose()?.flatten();
    let fresh = fresh(context, secret, current.as_ref());
    place.check(context, SourceOperation::Make { current, fresh: &fresh, max_age_ms }).await
}

/// Refuses what [`next`] would for a new secret, but changes nothing at the source.
pub(crate) async fn check_first(context: &Context, from: &str, max_age_ms: u64) -> Result<(), Failure> {
    let place = SourcePath::of(context, from)?;
    if context.hooks.makes(&place.definition) {
        check_may_make(context, &place, from, None, max_age_ms)?;
    }
    // The answer is not recorded: a path that is still being typed says nothing about the source.
    place.ask(context, SourceOperation::Read).await.map(drop)
}

/// Refuses what [`next`] would for a secret that follows a source, but changes nothing there. Returns the warnings of a
/// source that creates values.
pub(crate) async fn check_next(context: &Context, id: &SecretId) -> Result<Vec<String>, Failure> {
    let followed = context.replica.read(|state| {
        let secret = state.secrets().get(id)?;
        let Schedule::Follow { from, .. } = secret.schedule.as_deref()? else { return None };
        Some((from.clone(), secret.max_age_ms))
    });
    let Some((from, max_age_ms)) = followed else { return Ok(Vec::new()) };
    let place = SourcePath::of(context, &from)?;
    if !context.hooks.makes(&place.definition) {
        return place.check(context, SourceOperation::Read).await.map(|_| Vec::new());
    }
    check_may_make(context, &place, &from, Some(id), max_age_ms)?;
    let reply = place.check(context, SourceOperation::Read).await?;
    let mut warnings: Vec<String> = reply.remark.lines().map(str::to_owned).collect();
    context.replica.read(|state| {
        if previous(state, id).is_some_and(|account| account.failure.is_some())
            && let Some(problem) = why_previous_is_enabled(state, id)
        {
            warnings.push(format!("{problem}; the rotation tries that again first, and is refused if it fails"));
        }
    });
    Ok(warnings)
}

/// Prepares an operator's rotation. The previous account is disabled a moment after its rotation has ended, which a
/// script does not wait for. With `retries`, one that could not be disabled is tried again now.
pub(crate) async fn free_previous(context: &Context, reference: &str, retries: bool) {
    let Ok(id) = &context.replica.read(|state| state.find_secret(reference).map(|secret| secret.id.clone())) else {
        return;
    };
    if retries && context.replica.read(|state| previous(state, id).is_some_and(|account| account.failure.is_some())) {
        withdrawals::record(context, CredentialChange::Retry { secret: id.clone() }).await;
    }
    let is_about_to_be_disabled = |state: &State| {
        let Some(credential) = previous(state, id) else { return false };
        let is_idle = state.running_rotation(id).is_none();
        is_idle && credential.failure.is_none() && credential.uses.iter().all(Use::is_passing)
    };
    withdrawals::until(context, |state| !is_about_to_be_disabled(state)).await;
}

/// The newest account that is not the current one, and can still log in.
fn previous<'a>(state: &'a State, id: &SecretId) -> Option<&'a Credential> {
    let mut old = state.old_credentials(id);
    old.rfind(|(key, credential)| key.kind == Kind::Account && credential.works()).map(|(_, credential)| credential)
}

fn why_previous_is_enabled(state: &State, id: &SecretId) -> Option<String> {
    let credential = previous(state, id)?;
    let accounts = credential.identity.issued_accounts().join(" and ");
    Some(match &credential.failure {
        Some(failure) => format!("the previous account {accounts} could not be disabled yet: {}", failure.error),
        None => format!("the previous account {accounts} is being disabled; try again in a few seconds"),
    })
}

fn check_may_make(
    context: &Context,
    place: &SourcePath<'_>,
    from: &str,
    secret: Option<&SecretId>,
    max_age_ms: u64,
) -> Result<(), Failure> {
    if max_age_ms == 0 {
        return Err(Refusal::ScheduleWithoutAge.into());
    }
    check_may_change(context, place.source)?;
    context.replica.read(|state| match secret.and_then(|id| state.secrets().get(id)) {
        // A new certificate leaves the earlier ones valid.
        _ if issues_certificates(state, place.source) => Ok(()),
        Some(secret) => check_previous_is_unused(state, secret, context.time.now_ms(state)),
        None => check_role_is_free(state, from, None),
    })
}

/// Refuses a new password for the previous account while anything may use its old one.
fn check_previous_is_unused(state: &State, secret: &Secret, now_ms: i64) -> Result<(), Failure> {
    for version in secret.versions.values().rev().filter(|version| Some(version.number) != secret.current) {
        let may_work = match state.credential_of(&secret.id, version.number, Kind::Account) {
            Some(credential) => credential.works() && !credential.is_revoked && !credential.is_running,
            None => version.encrypted.is_some() || !identities::has_records(state),
        };
        if !may_work {
            continue;
        }
        let uses = uses::of_version(state, secret, version.number, Kind::Account, now_ms);
        let Some(reason) = uses.iter().min_by_key(|reason| reason.is_passing()) else { continue };
        let described = wire::credentials::described(reason, &secret.name, version.number, Kind::Account);
        let next = if reason.is_passing() { "try again in a few seconds, or see" } else { "next step:" };
        return Err(Failure::precondition(format!(
            "the previous credentials (v{}) are still in use: {}; {next} `{}`",
            version.number, described.text, described.command
        )));
    }
    Ok(())
}

/// Refuses a second secret for the same database role, because the two would replace or disable each other's accounts.
fn check_role_is_free(state: &State, from: &str, own: Option<&SecretId>) -> Result<(), Failure> {
    let role = from.split('#').next().unwrap_or_default();
    let follows = |secret: &&Secret| logins(secret).is_some_and(|other| is_same_role(other, from));
    if let Some(secret) = state.scheduled_secrets().filter(|secret| Some(&secret.id) != own).find(follows) {
        return Err(Failure::precondition(format!(
            "secret {} already holds the credentials from {role}; grant that secret instead",
            secret.name
        )));
    }
    for (key, credential) in state.credentials().filter(|(key, it)| it.works() && Some(&key.secret) != own) {
        if credential.identity.source_path().is_some_and(|other| is_same_role(other, from)) {
            return Err(Failure::precondition(format!(
                "an account of {role} from v{} of secret {} is not disabled yet; `wardroom status` shows why",
                key.version, credential.secret_name
            )));
        }
    }
    Ok(())
}

/// Refuses to connect an existing secret to a database that could never rotate it.
pub(crate) fn check_may_follow(context: &Context, id: &SecretId, from: &str) -> Result<(), Failure> {
    let Some([first, second]) = identities::accounts_at(context, from) else { return Ok(()) };
    context.replica.read(|state| check_role_is_free(state, from, Some(id)))?;
    match current(context, id)? {
        Some(value) if identities::account_of(context, from, &value).is_none() => Err(Failure::precondition(format!(
            "the current value does not hold credentials of {first} or {second} in this format, so it could never be \
             rotated; create another secret with `wardroom secret create NAME --from {from} --max-age 30d`"
        ))),
        _ => Ok(()),
    }
}

/// A new value for a restored secret, if the database refuses its current one because the old cluster had rotated it.
/// The admin is confirming that the old cluster is gone, so this does not wait for that.
pub(crate) async fn replace_if_refused(context: &Context, secret: &Secret) -> Result<Option<SourceReply>, Failure> {
    let (Some(from), Some(value)) = (logins(secret), current(context, &secret.id)?) else { return Ok(None) };
    if !SourcePath::of(context, from)?.ask(context, SourceOperation::TestLogin(value)).await?.is_refused {
        return Ok(None);
    }
    let current = current(context, &secret.id)?;
    // Derived bytes would give a password that the old cluster has issued before.
    let fresh = fresh(context, None, None);
    let make = SourceOperation::Make { current, fresh: &fresh, max_age_ms: secret.max_age_ms };
    SourcePath::of(context, from)?.send(context, make).await.map(Some)
}

/// Withdraws both accounts of a secret that was revoked or removed while some managers cannot store the steps yet.
pub(crate) async fn close_without_record(context: &Context, from: &str, done: &str) -> Result<(), Failure> {
    let Some([first, second]) = identities::accounts_at(context, from) else { return Ok(()) };
    let accounts = [first.as_str(), second.as_str()];
    let closing = withdrawals::close_accounts(context, from, &accounts, true);
    let problem = match tokio::time::timeout(withdrawals::CALL_TIMEOUT, closing).await {
        Ok(StepResult::Closed { .. }) => return Ok(()),
        Ok(StepResult::StillWorks { error, sql } | StepResult::SessionsRemain { error, sql }) => {
            format!("{error}; to do it yourself, run: {}", sql.into_values().collect::<Vec<_>>().join(" "))
        }
        Err(_elapsed) => format!("{from} did not respond in time; disable the accounts manually"),
    };
    Err(Failure::precondition(format!("{done}, but {first} and {second} may still have access: {problem}")))
}

/// The path of a secret's database, if its steps cannot be stored.
pub(crate) fn without_record(state: &State, secret: &Secret) -> Option<String> {
    if identities::has_records(state) { None } else { database_of(state, secret).map(str::to_owned) }
}

/// The command that makes the leader try the secret's failed steps again.
pub(crate) fn retry(id: &SecretId) -> Command {
    Command::Credential(CredentialChange::Retry { secret: id.clone() })
}

/// Random bytes for a new value. For an existing secret they are derived from its state, so that two managers that
/// generate the next value at the same time generate the same one. Otherwise a database could keep one password while
/// the state keeps the other.
fn fresh(context: &Context, secret: Option<&SecretId>, current: Option<&SecretBytes>) -> [u8; 20] {
    let mut fresh = [0; 20];
    let Some((id, current)) = secret.zip(current) else {
        context.random.fill(&mut fresh);
        return fresh;
    };
    let subject = context.replica.read(|state| {
        let newest = state.secrets().get(id).and_then(|secret| secret.versions.keys().next_back().copied());
        let subject = format!("{id} after v{}", newest.unwrap_or(0));
        // The old cluster has continued from the same state, and its passwords may have leaked.
        match state.restore_confirmed_at_ms() {
            0 => subject,
            at_ms => format!("{subject}, restored at {at_ms}"),
        }
    });
    let drawn = context.keyring.master_key().fingerprint(&context.config.cluster_id, &subject, current);
    fresh.copy_from_slice(&drawn[..20]);
    fresh
}
