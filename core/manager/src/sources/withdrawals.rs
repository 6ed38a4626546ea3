//! Withdraws a secret's old credentials: disables an account and ends its sessions, or runs the retire hook for a key.
//! The delay after a failed attempt is computed from the cluster state, so it also holds after a change of leader.

use std::time::Duration;

use wardroom_api::v1;
use wardroom_keys::SecretBytes;
use wardroom_state::command::{Command, CredentialChange, Statements, StepResult};
use wardroom_state::model::credential::{Credential, CredentialKey, Identity, Kind, Use};
use wardroom_state::model::ids::SecretId;
use wardroom_state::{Feature, State};

use crate::context::Context;
use crate::hooks::{AccountStep, OldValue, SourceOperation};
use crate::replica::next_change;
use crate::sources::requests::{SourcePath, source_name};
use crate::sources::{database_checks, equal_values, identities, uses};
use crate::wire::error::Failure;
use crate::worklist::earliest;
use crate::{secret_values, wire};

/// How long an operator's API request waits for an old account or key to be withdrawn. The request has to be answered
/// before the client times out.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(6);

/// What the leader does next about the old database accounts or keys of one secret.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NextStep {
    /// Record what still uses the credential, so that clients can show why it is not withdrawn yet.
    RecordUses(CredentialKey, Vec<Use>),
    Withdraw(CredentialKey),
    /// Do nothing until the state changes, or until this time in Unix milliseconds.
    Idle(Option<i64>),
}

/// Examines the secret's old credentials, newest first, and returns the first step that is due.
pub(super) fn next_step(state: &State, id: &SecretId, now_ms: i64) -> NextStep {
    // First wait until the state records, for every version, which provider's key (such as an API key) it holds. A
    // version without that record could hold the key that is about to be revoked, and still be in use.
    if state.secrets().get(id).is_some_and(|secret| identities::untracked_keys(state, secret).next().is_some()) {
        return NextStep::Idle(None);
    }

    let mut wake_at_ms = None;
    let mut newer_identities: Vec<&Identity> = Vec::new();
    for (key, credential) in state.old_credentials(id).rev() {
        // Skip a credential if a newer version has the same key or accounts. Withdrawing the newer one takes care of
        // both.
        if newer_identities.iter().any(|newer| newer.covers(&credential.identity)) {
            continue;
        }
        newer_identities.push(&credential.identity);

        let uses = uses::uses_of_credential(state, key, now_ms);
        if uses.is_empty() {
            match retry_at_ms(state, credential) {
                Some(at_ms) if at_ms > now_ms => wake_at_ms = earliest(wake_at_ms, Some(at_ms)),
                _ => return NextStep::Withdraw(key.clone()),
            }
        } else if uses == credential.uses
            || !can_record(state, &CredentialChange::Wait { key: key.clone(), uses: uses.clone() })
        {
            // There is nothing to record, so just wait until one of them ends.
            wake_at_ms = earliest(wake_at_ms, uses::next_timeout_ms(state, id, &uses, now_ms));
        } else {
            return NextStep::RecordUses(key.clone(), uses);
        }
    }
    NextStep::Idle(wake_at_ms)
}

/// Returns when the withdrawal of a credential may be tried again after a failure. `None` means right away, for example
/// because there was no failure, or because the pause after it no longer applies.
fn retry_at_ms(state: &State, credential: &Credential) -> Option<i64> {
    let failure = credential.failure.as_ref()?;
    let was_interrupted = credential.is_running; // an attempt has begun, and its result was never recorded
    let was_in_use_until_now = !credential.uses.is_empty();
    let time_was_set_back = failure.last_at_ms > state.at_ms();
    if was_interrupted || was_in_use_until_now || time_was_set_back { None } else { credential.retry_at_ms() }
}

/// Whether all managers can read the change.
fn can_record(state: &State, change: &CredentialChange) -> bool {
    change.format() <= state.format()
}

/// Commits a change to what the cluster state records about a database account or key. Returns whether that succeeded.
pub(super) async fn record(context: &Context, change: CredentialChange) -> bool {
    if !context.replica.read(|state| can_record(state, &change)) {
        return false;
    }
    match context.proposer.propose_as_system(Command::Credential(change)).await {
        Ok(_) => true,
        Err(error) => {
            tracing::debug!(%error, "a step of a credential was not recorded");
            false
        }
    }
}

/// Makes one attempt to withdraw an old credential, by disabling its database account or running the retire hook for
/// its key.
///
/// The start of the attempt is committed before the external system is contacted, so that nothing begins to use the
/// value in between. Returns `false` if the start or the result could not be committed. A failed attempt whose result
/// was committed gives `true`.
pub(super) async fn withdraw(context: &Context, key: &CredentialKey) -> bool {
    if context.replica.read(|state| state.credential(key).is_some_and(Credential::must_keep_working)) {
        // Once they are recorded, they count as uses.
        let settings = equal_values::settings(context, &key.secret, key.version);
        if !settings.is_empty() {
            return record(context, CredentialChange::NoteSettings { secret: key.secret.clone(), settings }).await;
        }
        let values = equal_values::find(context, &key.secret, key.version);
        let mut uses: Vec<Use> = context.replica.read(|state| {
            values.iter().filter_map(|shared| equal_values::as_use(state, shared, context.time.now_ms(state))).collect()
        });
        if uses.is_empty() && key.kind == Kind::Key {
            uses = equal_values::uses_of_keys_in(context, &key.secret, key.version).await;
        }
        uses.truncate(uses::RECORDED_USES_MAX);
        if !uses.is_empty() {
            return record(context, CredentialChange::Wait { key: key.clone(), uses }).await;
        }
        if !values.is_empty() {
            record(context, CredentialChange::NoteShared { secret: key.secret.clone(), values }).await;
        }
    }
    for change in identities::note_servers(context, &key.secret) {
        if !record(context, change).await {
            return false;
        }
    }
    if !record(context, CredentialChange::Begin { key: key.clone() }).await {
        return false;
    }
    let stored = context.replica.read(|state| {
        let credential = state.credential(key)?;
        Some((credential.clone(), still_works(state, &key.secret, &credential.identity)))
    });
    let Some((credential, is_enabled)) = stored else { return true };

    let mut result = match credential.identity.source_path() {
        Some(from) if is_enabled => close_accounts(context, from, &credential.identity.accounts()).await,
        // The account is already disabled, so only end its sessions. Disabling it again would be wrong, because a
        // rotation may have given it a new password since.
        Some(from) => end_sessions(context, from, &credential.identity.accounts()).await,
        // A credential without a database role is a key.
        None => match run_retire_hook(context, key, &credential).await {
            Ok(()) => StepResult::Closed { sessions: 0 },
            Err(error) => StepResult::StillWorks { error, sql: Statements::new() },
        },
    };

    let checked_role = credential.identity.source_path().filter(|_| {
        !matches!(result, StepResult::StillWorks { .. })
            && context.replica.read(|state| state.supports(Feature::DATABASE_CHECKS))
    });
    if let Some(from) = checked_role
        && let Some(unfinished) = note_unreached_servers(context, key, &credential, from).await
    {
        result = unfinished;
    }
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

/// Records where disabling an account at its source has had no effect: on standbys, and on the server that has issued
/// it if the source was moved. Returns a result if the withdrawal must not count as finished.
async fn note_unreached_servers(
    context: &Context,
    key: &CredentialKey,
    credential: &Credential,
    from: &str,
) -> Option<StepResult> {
    let statements = |step| manual_statements(context, from, &credential.identity.issued_accounts(), step);
    let sql = |step| statements(step).into_values().collect::<Vec<_>>().join(" ");
    let found = match SourcePath::resolve(context, from).ok()?.request(context, SourceOperation::Inspect).await {
        Ok(reply) => reply.inspection,
        Err(failure) => {
            return Some(StepResult::SessionsRemain {
                error: failure.to_string(),
                sql: statements(AccountStep::EndSessions),
            });
        }
    };
    // The result of the withdrawal has to say whether the role can log in, and not repeat a problem that is fixed.
    if found.role_login.is_some() || context.replica.read(|state| state.database_check(&key.secret).is_some()) {
        let _ = database_checks::check(context, &key.secret, from, Some(&credential.identity)).await;
    }
    let asked = &found.server;
    let issuer = context.replica.read(|state| state.account_notes(key).map(|notes| notes.server.clone()));
    let mut unreached = Vec::new();
    if let Some(issuer) = issuer.filter(|issuer| !issuer.is_empty() && issuer != asked) {
        let error = format!("{issuer} has issued the account, but the source has moved to {asked}");
        // The next rotation must not wait for a server that may be gone. A removed secret has no next rotation, and no
        // other way to show this.
        if context.replica.read(|state| !state.secrets().contains_key(&key.secret)) {
            return Some(StepResult::StillWorks { error, sql: statements(AccountStep::Disable) });
        }
        let accounts = context.replica.read(|state| accounts_at_old_server(state, key, &credential.identity, asked));
        let sql = |step| manual_statements(context, from, &accounts, step).into_values().collect::<Vec<_>>().join(" ");
        unreached.push(format!(
            "{error}; at {issuer}, run: {} {}",
            sql(AccountStep::Disable),
            sql(AccountStep::EndSessions)
        ));
    }
    if found.has_standbys {
        unreached.push(format!(
            "sessions on the standbys of {asked} go on; once each has caught up, run there: {}",
            sql(AccountStep::EndSessions)
        ));
    }
    if unreached.is_empty() || record(context, CredentialChange::NoteUnreached { key: key.clone(), unreached }).await {
        return None;
    }
    Some(StepResult::SessionsRemain { error: "the result was not recorded".to_owned(), sql: Statements::new() })
}

/// The accounts to disable at the server from which the source has moved. If `new_server` is an older copy, the two
/// have changed places. So the other one is included, unless it is in use there or was never created.
fn accounts_at_old_server<'a>(
    state: &State,
    key: &CredentialKey,
    identity: &'a Identity,
    new_server: &str,
) -> Vec<&'a str> {
    let at_old_server = || {
        state.credentials_of(&key.secret).filter(|(key, _)| {
            key.kind == Kind::Account && state.account_notes(key).is_none_or(|notes| notes.server != new_server)
        })
    };
    let mut accounts = identity.issued_accounts();
    if let Identity::Account { others, .. } = identity
        && at_old_server().count() > 1
        && !at_old_server().any(|(_, account)| account.must_keep_working())
    {
        accounts.extend(others.iter().map(String::as_str));
    }
    accounts
}

/// Whether the key or accounts in `identity` are still accepted by the external system, according to the records of any
/// version of the secret.
fn still_works(state: &State, secret: &SecretId, identity: &Identity) -> bool {
    state.credentials_of(secret).any(|(_, credential)| credential.works() && identity.covers(&credential.identity))
}

/// Passes an old key to the secret's retire hook, the program that revokes it at its provider. The error is a message
/// for operators.
///
/// Versions may spell one key differently, such as with a byte order mark, and the provider may know only one of the
/// spellings. So the hook gets each of them.
async fn run_retire_hook(context: &Context, key: &CredentialKey, credential: &Credential) -> Result<(), String> {
    let hook = context.replica.read(|state| state.retire_hooks().get(&key.secret).map(|hook| hook.name.clone()));
    let values: Vec<_> = context.replica.read(|state| {
        let same_keys = state.credentials_of(&key.secret).filter(|(_, other)| other.identity == credential.identity);
        let values = same_keys.filter_map(|(key, other)| {
            // Revoking a version destroys its value, so the credential's record keeps a copy for this purpose.
            if let Some(revoked) = &other.retained_value {
                return Some((key.version, revoked.version.clone(), revoked.encrypted.clone()));
            }
            let version = state.version(&key.secret, key.version)?;
            Some((key.version, version.id.clone(), version.encrypted.clone()?))
        });
        values.collect()
    });
    let Some(hook) = hook.filter(|_| !values.is_empty()) else {
        return Err("the value no longer exists; revoke it at the provider yourself".to_owned());
    };

    let mut retired: Vec<SecretBytes> = Vec::new();
    for (version, id, encrypted) in values.into_iter().rev() {
        let bytes = secret_values::decrypt(context, &key.secret, &id, &encrypted).map_err(|error| error.to_string())?;
        if !retired.iter().any(|done| done.equals(bytes.expose())) {
            let old_value = OldValue { secret: &credential.secret_name, version, bytes: &bytes };
            context.hooks.retire(&hook, old_value).await.map_err(|error| error.to_string())?;
            retired.push(bytes);
        }
    }
    let fingerprints = retired.into_iter().next().map(|bytes| equal_values::shared_fingerprints(context, &bytes));
    for fingerprint in fingerprints.unwrap_or_default() {
        record(context, CredentialChange::NoteRetired { fingerprint }).await;
    }
    Ok(())
}

/// Disables the accounts of the database role `from`, and then ends their sessions.
pub(super) async fn close_accounts(context: &Context, from: &str, accounts: &[&str]) -> StepResult {
    if let Err(failure) = run_account_step(context, from, accounts, AccountStep::Disable).await {
        let sql = match failure {
            // The error names the account that an admin has to disable.
            Failure::Source { kind: std::io::ErrorKind::AlreadyExists, .. } => Statements::new(),
            _ => manual_statements(context, from, accounts, AccountStep::Disable),
        };
        return StepResult::StillWorks { error: failure.to_string(), sql };
    }
    end_sessions(context, from, accounts).await
}

/// Ends the open sessions of accounts that are already disabled.
async fn end_sessions(context: &Context, from: &str, accounts: &[&str]) -> StepResult {
    match run_account_step(context, from, accounts, AccountStep::EndSessions).await {
        Ok(sessions) => StepResult::Closed { sessions },
        Err(failure) => {
            let sql = manual_statements(context, from, accounts, AccountStep::EndSessions);
            StepResult::SessionsRemain { error: failure.to_string(), sql }
        }
    }
}

/// Disables the database accounts or ends their sessions, depending on `step`. The requests run concurrently, and all
/// of them finish even if one fails. Returns how many sessions were ended, or the first error.
async fn run_account_step(context: &Context, from: &str, accounts: &[&str], step: AccountStep) -> Result<u32, Failure> {
    let requests = accounts.iter().map(|account| async move {
        SourcePath::resolve(context, from)?.request(context, SourceOperation::Withdraw(step, account)).await
    });
    let mut sessions_ended = 0;
    for reply in futures_util::future::join_all(requests).await {
        sessions_ended += reply?.sessions_ended;
    }
    Ok(sessions_ended)
}

/// For each database account, the SQL statement with which an admin can perform `step` by hand.
fn manual_statements(context: &Context, from: &str, accounts: &[&str], step: AccountStep) -> Statements {
    let Ok(source) = SourcePath::resolve(context, from) else { return Statements::new() };
    accounts
        .iter()
        .map(|account| ((*account).to_owned(), context.hooks.sql_for(&source.definition, step, account)))
        .collect()
}

/// Waits until the cluster state satisfies `condition`, but for at most [`CALL_TIMEOUT`]. The caller has to check the
/// state afterwards to find out whether the wait timed out.
pub(super) async fn wait_briefly_until(context: &Context, condition: impl Fn(&State) -> bool) {
    let mut applied = context.replica.subscribe();
    let waiting = async {
        while !context.replica.read(&condition) {
            if !next_change(&mut applied, |_| true).await {
                break;
            }
        }
    };
    let _ = tokio::time::timeout(CALL_TIMEOUT, waiting).await;
}

/// After a revocation, waits a few seconds until the affected database accounts or keys have been withdrawn. `version`
/// limits this to one version of the secret.
///
/// If one is still not withdrawn, this fails with the reason and the next steps. `completed_action` says what has
/// already happened to the secret, and is the first clause of that error message.
pub(crate) async fn wait_until_withdrawn(
    context: &Context,
    id: &SecretId,
    version: Option<u32>,
    completed_action: &str,
) -> Result<(), Failure> {
    wait_briefly_until(context, |state| match newest_open_credential(state, id, version) {
        // Waiting longer does not help if the withdrawal has failed or is blocked.
        Some(credential) => credential.failure.is_some() || !credential.uses.is_empty(),
        None => true,
    })
    .await;

    let Some(credential) = context.replica.read(|state| newest_open_credential(state, id, version)) else {
        return Ok(());
    };
    let problem = wardroom_view::credentials::describe_problem(&credential);
    let next_steps = wardroom_view::credentials::next_steps(&credential);
    Err(Failure::precondition(format!("{completed_action}, but {problem}; {next_steps}")))
}

/// The secret's newest old account or key that has not been completely withdrawn yet. If `version` is set, only that
/// version counts.
fn newest_open_credential(state: &State, id: &SecretId, version: Option<u32>) -> Option<v1::Credential> {
    let (key, credential) =
        state.old_credentials(id).rfind(|(key, _)| version.is_none_or(|number| number == key.version))?;
    Some(wire::credentials::credential_to_proto(state, key, credential))
}

/// Whether an old database account or key of the secret is about to be withdrawn. The next rotation should wait for
/// that, because a database role has only two accounts, and many providers allow only two keys.
pub(super) fn is_imminent(state: &State, id: &SecretId) -> bool {
    state.old_credentials(id).any(|(_, credential)| {
        let only_waits_for_rotation = credential.uses == [Use::Rotation];
        let is_being_withdrawn = credential.is_running;
        credential.works() && credential.failure.is_none() && (only_waits_for_rotation || is_being_withdrawn)
    })
}

/// The name of the source or hook that withdraws the credential. The name is empty if there is none.
pub(super) fn provider(state: &State, key: &CredentialKey) -> String {
    match key.kind {
        Kind::Key => match state.retire_hooks().get(&key.secret) {
            Some(hook) => format!("hook {}", hook.name),
            None => String::new(),
        },
        Kind::Account => match state.credential(key).and_then(|credential| credential.identity.source_path()) {
            Some(from) => source_name(from).to_lowercase(),
            None => String::new(),
        },
    }
}
