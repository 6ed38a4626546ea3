//! Records the leader's steps in the withdrawal of a credential: what it waits for, the start, and the result.

use wardroom_records::audit::Event;

use super::{delete_retained_value, edit, keys_where};
use crate::apply::audit::{Outcome, counted, shorten};
use crate::apply::revoke;
use crate::apply::transaction::Transaction;
use crate::apply::version::destroy_with_file_records;
use crate::command::{Statements, StepResult};
use crate::encoding::Feature;
use crate::model::credential::{Credential, CredentialKey, Identity, Kind, Stage, StepFailure, Use};
use crate::model::ids::SecretId;
use crate::model::secret::Version;
use crate::refusal::Refusal;
use crate::store::State;

/// Returns the credential if its withdrawal is unfinished. Otherwise refuses the command, because the leader must have
/// based it on an outdated state.
fn require_open<'a>(state: &'a State, key: &CredentialKey) -> Result<&'a Credential, Refusal> {
    match state.credential(key) {
        Some(credential) if credential.is_open() => Ok(credential),
        _ => Err(Refusal::OutOfSequence),
    }
}

/// Records what still uses the credential. Its withdrawal waits until these uses have ended.
pub(super) fn record_uses(transaction: &mut Transaction<'_>, key: &CredentialKey, uses: &[Use]) -> Result<(), Refusal> {
    require_open(transaction.state, key)?;
    let now_ms = transaction.now_ms;
    edit(transaction, key, |credential| {
        credential.uses = uses.to_vec();
        // After a failed attempt to withdraw the credential, its value still works, and a service may have started to
        // use it again. A revoked credential is withdrawn regardless of that.
        let has_attempt_failed = credential.stage == Stage::Unused && !credential.is_running;
        if has_attempt_failed && !credential.is_revoked {
            credential.stage = Stage::InUse;
            credential.since_ms = now_ms;
        }
    });
    Ok(())
}

/// Records that the leader is about to withdraw a credential. Other versions with the same key or account are marked
/// too, because the withdrawal affects them as well.
///
/// This is refused if the credential is still in use. It is also refused after a restore, while the original cluster
/// may still be running.
pub(super) fn begin(transaction: &mut Transaction<'_>, key: &CredentialKey) -> Result<(), Refusal> {
    let identity = require_open(transaction.state, key)?.identity.clone();
    let old_cluster_may_run = transaction.state.outside_held_since_ms().is_some();
    if old_cluster_may_run || is_identity_in_use(transaction.state, &key.secret, &identity) {
        return Err(Refusal::OutOfSequence);
    }

    let now_ms = transaction.now_ms;
    let covered_keys =
        keys_where(transaction, &key.secret, |_, other| other.is_open() && identity.covers(&other.identity));
    for covered_key in covered_keys {
        edit(transaction, &covered_key, |credential| {
            credential.is_running = true;
            credential.uses.clear();
            if credential.stage == Stage::InUse {
                credential.stage = Stage::Unused;
                credential.since_ms = now_ms;
            }
        });
    }
    Ok(())
}

/// Whether withdrawing this account or key would break a version that the cluster uses. Versions that are revoked, or
/// whose withdrawal has already begun, do not count.
fn is_identity_in_use(state: &State, id: &SecretId, identity: &Identity) -> bool {
    state.credentials_of(id).any(|(key, credential)| {
        credential.must_keep_working()
            && identity.overlaps(&credential.identity)
            && state.reason_in_use(id, key.version).is_some()
    })
}

/// Records the result of an attempt to withdraw a credential, both for `key` and for other versions with the same key
/// or account.
///
/// If the credential has stopped working, also destroys the values of those versions.
pub(super) fn end(transaction: &mut Transaction<'_>, key: &CredentialKey, result: &StepResult) -> Result<(), Refusal> {
    let credential = require_open(transaction.state, key)?;
    let is_being_withdrawn = credential.is_running;
    if !is_being_withdrawn {
        return Err(Refusal::OutOfSequence);
    }
    let identity = credential.identity.clone();

    let covered_keys =
        keys_where(transaction, &key.secret, |_, other| other.is_running && identity.covers(&other.identity));
    for covered_key in &covered_keys {
        match result {
            StepResult::StillWorks { error, sql } => record_failure(transaction, covered_key, error, sql),
            StepResult::SessionsRemain { error, sql } => {
                advance_to_stage(transaction, covered_key, Stage::Disabled, 0);
                record_failure(transaction, covered_key, error, sql);
            }
            StepResult::Closed { sessions } => advance_to_stage(transaction, covered_key, Stage::Closed, *sessions),
        }
    }
    if matches!(result, StepResult::Closed { .. }) {
        remove_closed_accounts_from_disabled(transaction, &key.secret, &identity);
    }

    let has_stopped_working = !matches!(result, StepResult::StillWorks { .. });
    if has_stopped_working {
        for covered_key in &covered_keys {
            delete_retained_value(transaction, covered_key);
            destroy_withdrawn_version(transaction, covered_key)?;
        }
        for version in other_versions_with_value(transaction.state, key) {
            destroy_withdrawn_version(transaction, &CredentialKey { version, ..key.clone() })?;
        }
    }
    Ok(())
}

/// The versions that have the same value as a credential, such as those from before the secret had its retire hook.
fn other_versions_with_value(state: &State, key: &CredentialKey) -> Vec<u32> {
    let Some(secret) = state.secrets().get(&key.secret).filter(|_| state.supports(Feature::RETIRED_KEYS)) else {
        return Vec::new();
    };
    let value_of = |version| state.fingerprint_ignoring_trim(&secret.id, version);
    let value = secret.versions.get(&key.version).map(value_of);
    secret.versions.values().filter(|other| Some(value_of(other)) == value).map(|other| other.number).collect()
}

/// Removes the `closed` database accounts from the `Disabled` credentials that still list them. The sessions of these
/// accounts have just been ended, so nothing is left to do for them.
///
/// When a whole secret is revoked, one credential lists both accounts of its database role. If their sessions cannot be
/// ended, that credential stays `Disabled`. Later versions then reuse the two accounts, and close them one at a time.
fn remove_closed_accounts_from_disabled(transaction: &mut Transaction<'_>, id: &SecretId, closed: &Identity) {
    let partly_closed_keys = keys_where(transaction, id, |_, credential| {
        credential.stage == Stage::Disabled && closed.overlaps(&credential.identity)
    });
    for key in partly_closed_keys {
        edit(transaction, &key, |credential| {
            if let Identity::Account { names, .. } = &mut credential.identity {
                names.retain(|name| !closed.accounts().contains(&name.as_str()));
            }
        });
    }
}

/// Records a failed attempt to withdraw a credential, together with the SQL statements that an admin can run to do it
/// by hand.
fn record_failure(transaction: &mut Transaction<'_>, key: &CredentialKey, error: &str, statements: &Statements) {
    let Some(credential) = transaction.state.credential(key).cloned() else { return };
    let error = shorten(error, 500);

    // A repeated error is not audited, so that a database that is down for a day does not fill the audit log.
    let is_repeated = credential.failure.as_ref().is_some_and(|failure| failure.error == error);
    if !is_repeated {
        audit_failure(transaction, key, &credential, &error);
    }

    // Leave out the statements for the role's second account, which may never have been created.
    let accounts = credential.identity.issued_accounts();
    let sql: Vec<&str> =
        accounts.into_iter().filter_map(|account| statements.get(account)).map(String::as_str).collect();
    let (earlier_count, first_at_ms) = match &credential.failure {
        Some(earlier) => (earlier.count, earlier.first_at_ms),
        None => (0, transaction.now_ms),
    };
    let failure = StepFailure {
        count: earlier_count.saturating_add(1),
        first_at_ms,
        last_at_ms: transaction.now_ms,
        error,
        sql: shorten(&sql.join(" "), 500),
    };
    edit(transaction, key, |credential| {
        credential.is_running = false;
        credential.failure = Some(failure);
    });
}

/// Writes the audit record for a failure to retire a key, to disable an account, or to end its sessions.
fn audit_failure(transaction: &mut Transaction<'_>, key: &CredentialKey, credential: &Credential, error: &str) {
    let (action, subject) = match key.kind {
        Kind::Key => ("secret.retire.failed", format!("hook {}", hook_name(transaction, key))),
        Kind::Account if credential.works() => ("secret.disable.failed", credential.identity.accounts().join(" and ")),
        // The account is disabled already, so what has failed is ending its sessions.
        Kind::Account => ("secret.disconnect.failed", credential.identity.accounts().join(" and ")),
    };
    let detail = format!("v{}: {subject}: {error}", key.version);
    transaction.audit_outcome(action, &credential.secret_name, Outcome::Failed, detail);
}

/// Moves a credential forward to `Disabled` or `Closed`, and writes the audit records. Does nothing if it has already
/// reached that stage. `ended_sessions` is audited when a database account becomes `Closed`, and is otherwise unused.
fn advance_to_stage(transaction: &mut Transaction<'_>, key: &CredentialKey, stage: Stage, ended_sessions: u32) {
    let Some(old) = transaction.state.credential(key).cloned() else { return };
    if old.stage >= stage {
        return;
    }

    let secret = old.secret_name.as_str();
    let version = key.version;
    match key.kind {
        Kind::Key => transaction.audit_event(&Event::Retired { secret, version, hook: &hook_name(transaction, key) }),
        Kind::Account => {
            let accounts = old.identity.accounts();
            let is_newly_disabled = old.works();
            if is_newly_disabled {
                transaction.audit("secret.disable", secret, format!("v{version}, {}", accounts.join(" and ")));
            }
            if stage == Stage::Closed {
                let session_count = usize::try_from(ended_sessions).unwrap_or(usize::MAX);
                let note = format!("{} ended", counted(session_count, "session"));
                transaction.audit_event(&Event::Disconnected { secret, version, accounts, note: &note });
            }
        }
    }

    let now_ms = transaction.now_ms;
    edit(transaction, key, |credential| {
        credential.stage = stage;
        credential.since_ms = now_ms;
        credential.is_running = false;
        credential.failure = None;
    });
}

/// The name of the secret's retire hook, or an empty string if it has none.
fn hook_name(transaction: &Transaction<'_>, key: &CredentialKey) -> String {
    transaction.state.retire_hooks().get(&key.secret).map_or_default(|hook| hook.name.clone())
}

/// Destroys the old version whose credential has stopped working, so that nobody can roll back to it. Keeps the version
/// if it has another credential that still has to be withdrawn.
fn destroy_withdrawn_version(transaction: &mut Transaction<'_>, key: &CredentialKey) -> Result<(), Refusal> {
    let CredentialKey { secret, version, kind } = key;
    let is_old = transaction.state.version(secret, *version).is_some_and(Version::is_old);
    if !is_old || transaction.state.awaits_withdrawal(secret, *version) {
        return Ok(());
    }

    // The version may be in use again, for example because a worker reported its file during the withdrawal. In that
    // case revoke it instead, which waits until the file is erased.
    if transaction.state.reason_in_use(secret, *version).is_some() {
        return revoke::revoke_version(transaction, secret, *version);
    }
    let reason = match kind {
        Kind::Account => "its database account is disabled",
        Kind::Key => "retired at its provider",
    };
    destroy_with_file_records(transaction, secret, *version, reason);
    Ok(())
}
