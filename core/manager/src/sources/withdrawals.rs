//! Decides the next step of a secret's old credentials, and does it: disables an account and ends its sessions, or runs
//! the retire hook. The waits after failures follow from the state, so a new leader continues them.

use std::time::Duration;

use wardroom_state::State;
use wardroom_state::command::{Command, CredentialChange, Statements, StepResult};
use wardroom_state::model::credential::{Credential, CredentialKey, Identity, Kind, Use};
use wardroom_state::model::ids::SecretId;

use crate::context::Context;
use crate::hooks::{AccountStep, OldValue, SourceOperation};
use crate::replica::next_change;
use crate::sources::requests::SourcePath;
use crate::sources::{identities, uses};
use crate::wire::error::Failure;
use crate::{secret_values, wire};

/// How long a call waits for a step. It has to answer before its client gives up.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(6);

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// Records why the credential waits, for clients.
    Wait(CredentialKey, Vec<Use>),
    Withdraw(CredentialKey),
    /// Nothing to do until this time, or until the state changes.
    Idle(Option<i64>),
}

pub(super) fn next(state: &State, id: &SecretId, now_ms: i64) -> Next {
    // A key that is not identified yet may be the same as any other.
    if state.secrets().get(id).is_some_and(|secret| identities::untracked_keys(state, secret).next().is_some()) {
        return Next::Idle(None);
    }
    let mut again_at_ms = Vec::new();
    let mut newer: Vec<&Identity> = Vec::new();
    for (key, credential) in state.old_credentials(id).rev() {
        // The step of the newer one closes this one, too.
        if newer.iter().any(|identity| identity.covers(&credential.identity)) {
            continue;
        }
        newer.push(&credential.identity);
        let uses = uses::of_credential(state, key, now_ms);
        if !uses.is_empty() {
            if uses != credential.uses {
                return Next::Wait(key.clone(), uses);
            }
            again_at_ms.extend(uses::first_end_ms(state, id, &uses, now_ms));
            continue;
        }
        match retry_at_ms(state, credential) {
            Some(at_ms) if at_ms > now_ms && credential.uses.is_empty() => again_at_ms.push(at_ms),
            _ => return Next::Withdraw(key.clone()),
        }
    }
    Next::Idle(again_at_ms.into_iter().min())
}

fn retry_at_ms(state: &State, credential: &Credential) -> Option<i64> {
    // A failure is in the future once the state's time has been set back.
    let has_failed = credential.failure.as_ref().is_some_and(|failure| failure.last_at_ms <= state.at_ms());
    if has_failed && !credential.is_running { credential.retry_at_ms() } else { None }
}

/// Returns whether the change is recorded.
pub(super) async fn record(context: &Context, change: CredentialChange) -> bool {
    let recorded = context.proposer.propose_as_system(Command::Credential(change)).await;
    recorded.inspect_err(|error| tracing::debug!(%error, "a step of a credential was not recorded")).is_ok()
}

/// Makes one attempt. Returns whether its result is recorded.
pub(super) async fn withdraw(context: &Context, key: &CredentialKey) -> bool {
    if !record(context, CredentialChange::Begin { key: key.clone() }).await {
        return false;
    }
    let found = context.replica.read(|state| {
        let credential = state.credential(key)?;
        let mut same = state.credentials_of(&key.secret).map(|(_, other)| other);
        let works = same.any(|other| other.works() && credential.identity.covers(&other.identity));
        Some((credential.clone(), works))
    });
    let Some((credential, works)) = found else { return true };
    let result = match credential.identity.source_path() {
        Some(from) => close_accounts(context, from, &credential.identity.accounts(), works).await,
        None => match retire(context, key, &credential).await {
            Ok(()) => StepResult::Closed { sessions: 0 },
            Err(error) => StepResult::StillWorks { error, sql: Statements::new() },
        },
    };
    if let StepResult::StillWorks { error, .. } | StepResult::SessionsRemain { error, .. } = &result {
        tracing::warn!(
            secret = credential.secret_name,
            version = key.version,
            error,
            "cannot withdraw an old value yet"
        );
    }
    record(context, CredentialChange::End { key: key.clone(), result }).await
}

async fn retire(context: &Context, key: &CredentialKey, credential: &Credential) -> Result<(), String> {
    let found = context.replica.read(|state| {
        let hook = state.retire_hooks().get(&key.secret)?.name.clone();
        if let Some(kept) = &credential.kept {
            return Some((hook, kept.version.clone(), kept.encrypted.clone()));
        }
        let version = state.version(&key.secret, key.version)?;
        Some((hook, version.id.clone(), version.encrypted.clone()?))
    });
    let (hook, version_id, encrypted) =
        found.ok_or("the value no longer exists; revoke it at the provider yourself")?;
    let bytes =
        secret_values::open(context, &key.secret, &version_id, &encrypted).map_err(|error| error.to_string())?;
    let value = OldValue { secret: &credential.secret_name, version: key.version, bytes: &bytes };
    context.hooks.retire(&hook, value).await.map_err(|error| error.to_string())
}

/// An account that was disabled before is not disabled again, because it may have been issued again since.
pub(super) async fn close_accounts(context: &Context, from: &str, accounts: &[&str], disables: bool) -> StepResult {
    if disables && let Err(failure) = for_each(context, from, accounts, AccountStep::Disable).await {
        return StepResult::StillWorks {
            error: failure.to_string(),
            sql: sql(context, from, accounts, AccountStep::Disable),
        };
    }
    match for_each(context, from, accounts, AccountStep::EndSessions).await {
        Ok(sessions) => StepResult::Closed { sessions },
        Err(failure) => {
            let sql = sql(context, from, accounts, AccountStep::EndSessions);
            StepResult::SessionsRemain { error: failure.to_string(), sql }
        }
    }
}

/// Does the step for every account, even if it fails for one. Returns how many sessions have ended.
async fn for_each(context: &Context, from: &str, accounts: &[&str], step: AccountStep) -> Result<u32, Failure> {
    let requests = accounts.iter().map(|account| async move {
        SourcePath::of(context, from)?.ask(context, SourceOperation::Withdraw(step, account)).await
    });
    let replies = futures_util::future::join_all(requests).await;
    replies.into_iter().map(|reply| Ok(reply?.sessions_ended)).sum()
}

fn sql(context: &Context, from: &str, accounts: &[&str], step: AccountStep) -> Statements {
    let Ok(place) = SourcePath::of(context, from) else { return Statements::new() };
    accounts
        .iter()
        .map(|account| ((*account).to_owned(), context.hooks.sql_for(&place.definition, step, account)))
        .collect()
}

/// Waits for a few seconds until `is_over`.
pub(super) async fn until(context: &Context, is_over: impl Fn(&State) -> bool) {
    let mut applied = context.replica.subscribe();
    let waiting = async { while !context.replica.read(&is_over) && next_change(&mut applied, |_| true).await {} };
    // The caller looks at the state in either case.
    let _ = tokio::time::timeout(CALL_TIMEOUT, waiting).await;
}

/// Waits until the revoked credentials of a version, or of the whole secret, are closed. `done` says what has happened
/// to the secret, for the error.
pub(crate) async fn await_closed(
    context: &Context,
    id: &SecretId,
    version: Option<u32>,
    done: &str,
) -> Result<(), Failure> {
    let first_open = |state: &State| {
        let mut open = state.old_credentials(id);
        let (key, credential) = open.rfind(|(key, _)| version.is_none_or(|number| number == key.version))?;
        Some(wire::credentials::credential(state, key, credential))
    };
    until(context, |state| first_open(state).is_none_or(|open| open.failure.is_some() || !open.uses.is_empty())).await;
    let Some(open) = context.replica.read(first_open) else { return Ok(()) };
    let problem = wardroom_view::credentials::problem(&open);
    let next = wardroom_view::credentials::next_steps(&open);
    Err(Failure::precondition(format!("{done}, but {problem}; {next}")))
}

/// Whether the secret's next value should wait a moment, because an old credential is about to be withdrawn. A role has
/// only two accounts, and many providers allow only two keys.
pub(super) fn is_imminent(state: &State, id: &SecretId) -> bool {
    state.old_credentials(id).any(|(_, credential)| {
        let is_free = credential.uses == [Use::Rotation] || credential.is_running;
        credential.works() && credential.failure.is_none() && is_free
    })
}

/// The source or the hook that withdraws the credential.
pub(super) fn provider(state: &State, key: &CredentialKey) -> String {
    if key.kind == Kind::Key {
        return state.retire_hooks().get(&key.secret).map(|hook| format!("hook {}", hook.name)).unwrap_or_default();
    }
    let from = state.credential(key).and_then(|credential| credential.identity.source_path());
    from.and_then(|from| from.split(':').next()).unwrap_or_default().to_lowercase()
}
