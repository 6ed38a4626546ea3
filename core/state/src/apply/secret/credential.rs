//! Moves credentials through their life cycle, and records each step at the other system.
//!
//! The leader decides what still uses a credential. It records the beginning of a step before it asks the other system,
//! and from then on nothing can begin to use the value. A step whose end is not recorded is repeated.

use wardroom_records::audit::Event;

use crate::apply::audit::{Outcome, counted, shorten};
use crate::apply::transaction::Transaction;
use crate::apply::version::{self, destroy_with_file_records};
use crate::apply::{manager_keys, revoke};
use crate::command::{CredentialChange, Statements, StepResult};
use crate::event::ObjectKey;
use crate::model::credential::{
    Credential, CredentialKey, Identity, KeptValue, Kind, Stage, StepFailure, Use, is_same_role,
};
use crate::model::ids::{SecretId, VersionId};
use crate::model::keys::DekOrderReason;
use crate::model::secret::{Schedule, Version};
use crate::refusal::Refusal;
use crate::store::indexes::{CREDENTIALS, REMOVED_WITH_CREDENTIALS};

pub(in crate::apply) fn apply(transaction: &mut Transaction<'_>, change: &CredentialChange) -> Result<(), Refusal> {
    match change {
        CredentialChange::Track { secret, version, identity } => track(transaction, secret, version, identity)?,
        CredentialChange::NoteSameValue { secret, version: id, fingerprint } => {
            version::note_same_value(transaction, secret, id, *fingerprint)?;
        }
        CredentialChange::CheckNotRetired { secret, key } => transaction.state.check_key_works(secret, *key)?,
        CredentialChange::Wait { key, uses } => wait(transaction, key, uses)?,
        CredentialChange::Begin { key } => begin(transaction, key)?,
        CredentialChange::End { key, result } => end(transaction, key, result)?,
        CredentialChange::Retry { secret } => {
            take_up_accounts(transaction, secret);
            retry(transaction, secret);
        }
        CredentialChange::WriteOff { keys, reason } => keys.iter().for_each(|key| write_off(transaction, key, reason)),
    }
    Ok(())
}

fn track(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    version: &VersionId,
    identity: &Identity,
) -> Result<(), Refusal> {
    let secret = transaction.state.require(id)?;
    let version = secret.versions.values().find(|known| known.id == *version).ok_or(Refusal::OutOfSequence)?;
    let key = CredentialKey { secret: id.clone(), version: version.number, kind: identity.kind() };
    let has_no_hook = key.kind == Kind::Key && !transaction.state.retire_hooks().contains_key(id);
    if has_no_hook || transaction.state.credential(&key).is_some() {
        return Ok(());
    }
    let credential = Credential {
        secret_name: secret.name.to_string(),
        identity: identity.clone(),
        stage: Stage::InUse,
        since_ms: transaction.now_ms,
        uses: Vec::new(),
        is_revoked: secret.current.is_none() && version.encrypted.is_none(),
        is_running: false,
        failure: None,
        kept: None,
    };
    if key.kind == Kind::Account && secret.current == Some(key.version) {
        move_to_other_account(transaction, id, identity);
    }
    store(transaction, &key, Some(credential));
    Ok(())
}

/// A new version gets the account of the one that it replaces only after a restore, when the database has shown that
/// the old cluster had moved on to the other account. That one is then left to be disabled.
fn move_to_other_account(transaction: &mut Transaction<'_>, id: &SecretId, issued: &Identity) {
    for key in keys_where(transaction, id, |_, earlier| earlier.works() && issued.covers(&earlier.identity)) {
        edit(transaction, &key, |earlier| {
            if let Identity::Account { names, others, .. } = &mut earlier.identity {
                std::mem::swap(names, others);
            }
        });
    }
}

fn open_credential<'a>(transaction: &'a Transaction<'_>, key: &CredentialKey) -> Result<&'a Credential, Refusal> {
    transaction.state.credential(key).filter(|credential| credential.is_open()).ok_or(Refusal::OutOfSequence)
}

fn wait(transaction: &mut Transaction<'_>, key: &CredentialKey, uses: &[Use]) -> Result<(), Refusal> {
    open_credential(transaction, key)?;
    let now_ms = transaction.now_ms;
    edit(transaction, key, |credential| {
        credential.uses = uses.to_vec();
        // A value whose hook has failed can be pinned again.
        if credential.stage == Stage::Unused && !credential.is_running && !credential.is_revoked {
            credential.stage = Stage::InUse;
            credential.since_ms = now_ms;
        }
    });
    Ok(())
}

fn begin(transaction: &mut Transaction<'_>, key: &CredentialKey) -> Result<(), Refusal> {
    let identity = open_credential(transaction, key)?.identity.clone();
    // The leader has checked much more. These are the uses that can have begun since.
    let is_needed = |other: &CredentialKey, credential: &Credential| {
        let is_waited_for = credential.works() && !credential.is_revoked && !credential.is_running;
        is_waited_for
            && identity.overlaps(&credential.identity)
            && transaction.state.reason_in_use(&key.secret, other.version).is_some()
    };
    if transaction.state.outside_held_since_ms().is_some()
        || !keys_where(transaction, &key.secret, is_needed).is_empty()
    {
        return Err(Refusal::OutOfSequence);
    }
    let now_ms = transaction.now_ms;
    for covered in keys_where(transaction, &key.secret, |_, other| other.is_open() && identity.covers(&other.identity))
    {
        edit(transaction, &covered, |credential| {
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

fn end(transaction: &mut Transaction<'_>, key: &CredentialKey, result: &StepResult) -> Result<(), Refusal> {
    let attempted = open_credential(transaction, key)?.clone();
    if !attempted.is_running {
        return Err(Refusal::OutOfSequence);
    }
    let covered =
        keys_where(transaction, &key.secret, |_, other| other.is_running && attempted.identity.covers(&other.identity));
    for covered_key in &covered {
        match result {
            StepResult::StillWorks { error, sql } => fail(transaction, covered_key, error, sql),
            StepResult::SessionsRemain { error, sql } => {
                reach(transaction, covered_key, Stage::Disabled, 0);
                fail(transaction, covered_key, error, sql);
            }
            StepResult::Closed { sessions } => reach(transaction, covered_key, Stage::Closed, *sessions),
        }
    }
    if matches!(result, StepResult::Closed { .. }) {
        narrow_to_other_account(transaction, &key.secret, &attempted.identity);
    }
    if !matches!(result, StepResult::StillWorks { .. }) {
        for covered_key in &covered {
            release_value(transaction, covered_key);
            destroy_version(transaction, covered_key)?;
        }
    }
    Ok(())
}

/// A revoked credential whose sessions could not be ended stands for both accounts. Once later versions use them, their
/// sessions end one after the other.
fn narrow_to_other_account(transaction: &mut Transaction<'_>, id: &SecretId, closed: &Identity) {
    let is_partly_closed =
        |_: &CredentialKey, it: &Credential| it.stage == Stage::Disabled && closed.overlaps(&it.identity);
    for key in keys_where(transaction, id, is_partly_closed) {
        edit(transaction, &key, |credential| {
            if let Identity::Account { names, .. } = &mut credential.identity {
                names.retain(|name| !closed.accounts().contains(&name.as_str()));
            }
        });
    }
}

fn fail(transaction: &mut Transaction<'_>, key: &CredentialKey, error: &str, statements: &Statements) {
    let Some(before) = transaction.state.credential(key).cloned() else { return };
    let error = shorten(error, 500);
    // A database that is down for a day must not fill the audit log.
    if before.failure.as_ref().is_none_or(|failure| failure.error != error) {
        let (action, subject) = match key.kind {
            Kind::Key => ("secret.retire.failed", format!("hook {}", hook_name(transaction, key))),
            Kind::Account if before.works() => ("secret.disable.failed", before.identity.accounts().join(" and ")),
            Kind::Account => ("secret.disconnect.failed", before.identity.accounts().join(" and ")),
        };
        let detail = format!("v{}: {subject}: {error}", key.version);
        transaction.audit_outcome(action, before.secret_name, Outcome::Failed, detail);
    }
    let sql = before.identity.issued_accounts().into_iter().filter_map(|account| statements.get(account));
    let sql = sql.map(String::as_str).collect::<Vec<_>>().join(" ");
    let (count, first_at_ms) =
        before.failure.map_or((0, transaction.now_ms), |failure| (failure.count, failure.first_at_ms));
    let failure = StepFailure {
        count: count.saturating_add(1),
        first_at_ms,
        last_at_ms: transaction.now_ms,
        error,
        sql: shorten(&sql, 500),
    };
    edit(transaction, key, |credential| {
        credential.is_running = false;
        credential.failure = Some(failure);
    });
}

fn reach(transaction: &mut Transaction<'_>, key: &CredentialKey, stage: Stage, sessions: u32) {
    let Some(before) = transaction.state.credential(key).filter(|before| before.stage < stage).cloned() else { return };
    let (secret, version) = (before.secret_name.as_str(), key.version);
    let accounts = before.identity.accounts();
    if key.kind == Kind::Key {
        transaction.audit_event(&Event::Retired { secret, version, hook: &hook_name(transaction, key) });
    } else {
        if before.works() {
            transaction.audit("secret.disable", secret, format!("v{version}, {}", accounts.join(" and ")));
        }
        if stage == Stage::Closed {
            let note = format!("{} ended", counted(usize::try_from(sessions).unwrap_or(usize::MAX), "session"));
            transaction.audit_event(&Event::Disconnected { secret, version, accounts, note: &note });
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

fn hook_name(transaction: &Transaction<'_>, key: &CredentialKey) -> String {
    transaction.state.retire_hooks().get(&key.secret).map(|hook| hook.name.clone()).unwrap_or_default()
}

/// Deletes the copy of a revoked value that was kept for the hook.
fn release_value(transaction: &mut Transaction<'_>, key: &CredentialKey) {
    let Some(credential) = transaction.state.credential(key).cloned() else { return };
    let Some(kept) = credential.kept else { return };
    edit(transaction, key, |credential| credential.kept = None);
    version::finish_revocation(transaction, &key.secret, key.version);
    if kept.is_shredded {
        let name = credential.secret_name;
        let reason =
            DekOrderReason::Shred { secret: key.secret.clone(), name: name.clone(), versions: vec![key.version] };
        let order = manager_keys::order_new_deks(transaction, reason);
        let erasure_pending = manager_keys::pending(transaction.state, order);
        transaction.audit("secret.shred", name, format!("v{}: DEK order {order}, {erasure_pending}", key.version));
    }
}

/// Destroys a value that no longer works, so that nobody can return to it.
fn destroy_version(transaction: &mut Transaction<'_>, key: &CredentialKey) -> Result<(), Refusal> {
    let CredentialKey { secret, version, kind } = key;
    let is_old = transaction.state.version(secret, *version).is_some_and(Version::is_old);
    if !is_old || transaction.state.awaits_withdrawal(secret, *version) {
        return Ok(());
    }
    // A worker may have reported the file again meanwhile.
    if transaction.state.reason_in_use(secret, *version).is_some() {
        return revoke::apply(transaction, secret, Some(*version), None);
    }
    let why = match kind {
        Kind::Account => "its database account is disabled",
        Kind::Key => "retired at its provider",
    };
    destroy_with_file_records(transaction, secret, *version, why);
    Ok(())
}

pub(super) fn retry(transaction: &mut Transaction<'_>, id: &SecretId) {
    for key in keys_where(transaction, id, |_, credential| credential.is_open()) {
        edit(transaction, &key, |credential| credential.failure = None);
    }
}

/// No program may use the accounts of a revoked secret, so it is safe to try them again.
fn take_up_accounts(transaction: &mut Transaction<'_>, id: &SecretId) {
    let Some(secret) = transaction.state.secrets().get(id).filter(|secret| secret.current.is_none()) else { return };
    let Some(Schedule::Follow { from, .. }) = secret.schedule.as_deref().cloned() else { return };
    let is_given_up = |_: &CredentialKey, it: &Credential| {
        it.stage == Stage::WrittenOff && it.identity.source_path().is_some_and(|own| is_same_role(own, &from))
    };
    for key in keys_where(transaction, id, is_given_up) {
        edit(transaction, &key, |credential| {
            credential.stage = Stage::Unused;
            credential.is_revoked = true;
        });
    }
}

/// Stops managing the keys of a secret that loses its hook. The old ones stay on record, because they may still work.
pub(super) fn give_up_keys(transaction: &mut Transaction<'_>, id: &SecretId) {
    let current = transaction.state.secrets().get(id).and_then(|secret| secret.current);
    let current =
        current.and_then(|number| transaction.state.credential_of(id, number, Kind::Key)).map(|it| it.identity.clone());
    forget(transaction, id, |_, credential| Some(&credential.identity) == current.as_ref());
    for key in keys_where(transaction, id, |key, _| key.kind == Kind::Key) {
        write_off(transaction, &key, "its retire hook was removed");
    }
}

fn write_off(transaction: &mut Transaction<'_>, key: &CredentialKey, reason: &str) {
    let Some(credential) = transaction.state.credential(key).filter(|credential| credential.is_open()) else { return };
    let name = credential.secret_name.clone();
    transaction.audit_event(&Event::GivenUp { secret: &name, version: key.version, reason: &shorten(reason, 500) });
    release_value(transaction, key);
    let now_ms = transaction.now_ms;
    edit(transaction, key, |credential| {
        credential.stage = Stage::WrittenOff;
        credential.since_ms = now_ms;
        credential.is_running = false;
        credential.uses.clear();
        credential.failure = None;
    });
    version::destroy_surplus_versions(transaction, &key.secret);
}

/// Stops waiting for the programs that use these versions. Called while the versions still have their values.
pub(in crate::apply) fn revoke(transaction: &mut Transaction<'_>, id: &SecretId, is_revoked: impl Fn(u32) -> bool) {
    for key in keys_where(transaction, id, |key, credential| credential.is_open() && is_revoked(key.version)) {
        let version = transaction.state.version(id, key.version).filter(|_| key.kind == Kind::Key);
        let kept = version.and_then(|version| {
            Some(KeptValue { version: version.id.clone(), encrypted: version.encrypted.clone()?, is_shredded: false })
        });
        edit(transaction, &key, |credential| {
            credential.is_revoked = true;
            credential.uses.clear();
            credential.failure = None;
            if kept.is_some() {
                credential.kept = kept;
            }
        });
    }
}

/// Makes the newest credential stand for both accounts, because a rotation that was never stored leaves the other one
/// enabled.
pub(in crate::apply) fn include_other_account(transaction: &mut Transaction<'_>, id: &SecretId) {
    let Some(current) = transaction.state.secrets().get(id).and_then(|secret| secret.current) else { return };
    edit(transaction, &CredentialKey { secret: id.clone(), version: current, kind: Kind::Account }, |credential| {
        if let Identity::Account { names, others, .. } = &mut credential.identity {
            names.extend(others.iter().cloned());
        }
    });
}

pub(in crate::apply) fn mark_shredded(transaction: &mut Transaction<'_>, id: &SecretId, versions: &[u32]) {
    for key in keys_where(transaction, id, |key, _| versions.contains(&key.version)) {
        edit(transaction, &key, |credential| credential.kept.iter_mut().for_each(|kept| kept.is_shredded = true));
    }
}

/// Refuses to remove a secret whose keys still work. Unlike a database account, a key cannot be issued again, so only
/// a revoke passes the current one to the hook.
pub(super) fn check_keys_are_retired(transaction: &Transaction<'_>, id: &SecretId) -> Result<(), Refusal> {
    let mut credentials = transaction.state.credentials_of(id);
    let Some((key, credential)) = credentials.rfind(|(key, credential)| key.kind == Kind::Key && credential.is_open())
    else {
        return Ok(());
    };
    let (secret, version) = (credential.secret_name.clone(), key.version);
    if credential.is_revoked {
        return Err(Refusal::NotRetired { secret, version });
    }
    Err(Refusal::KeyStillWorks { secret, version })
}

/// Keeps the records of a removed secret that still have a step to do.
pub(super) fn keep_only_open(transaction: &mut Transaction<'_>, id: &SecretId) {
    for key in keys_where(transaction, id, |_, _| true) {
        let credential = transaction.state.credential(&key).cloned();
        store(transaction, &key, credential);
    }
}

/// Stops managing the credentials that `is_meant` selects. They keep working.
pub(in crate::apply) fn forget(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    is_meant: impl Fn(&CredentialKey, &Credential) -> bool,
) {
    for key in keys_where(transaction, id, is_meant) {
        release_value(transaction, &key);
        store(transaction, &key, None);
    }
}

fn keys_where(
    transaction: &Transaction<'_>,
    id: &SecretId,
    is_meant: impl Fn(&CredentialKey, &Credential) -> bool,
) -> Vec<CredentialKey> {
    let meant = transaction.state.credentials_of(id).filter(|(key, credential)| is_meant(key, credential));
    meant.map(|(key, _)| key.clone()).collect()
}

fn edit(transaction: &mut Transaction<'_>, key: &CredentialKey, change: impl FnOnce(&mut Credential)) {
    let Some(mut credential) = transaction.state.credential(key).cloned() else { return };
    change(&mut credential);
    if transaction.state.credential(key) != Some(&credential) {
        store(transaction, key, Some(credential));
    }
}

/// The secret's `version_index` stays, so that a retry does not invalidate the plan that an operator is reading.
fn store(transaction: &mut Transaction<'_>, key: &CredentialKey, credential: Option<Credential>) {
    let id = &key.secret;
    if transaction.state.secrets().contains_key(id) {
        transaction.set_entry(CREDENTIALS, |state| &mut state.format8.credentials, key, credential);
        return transaction.emit_change(ObjectKey::Secret(id.clone()));
    }
    transaction.set_entry(
        CREDENTIALS,
        |state| &mut state.format8.credentials,
        key,
        credential.filter(Credential::is_open),
    );
    let removed_ms = transaction.state.format8.removed_with_credentials.get(id).copied().unwrap_or(transaction.now_ms);
    let entry = transaction.state.credentials_of(id).next().map(|_| removed_ms);
    transaction.set_entry(REMOVED_WITH_CREDENTIALS, |state| &mut state.format8.removed_with_credentials, id, entry);
    transaction.emit_change(ObjectKey::Cluster);
}
