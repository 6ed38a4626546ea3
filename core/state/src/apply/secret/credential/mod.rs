//! Records the withdrawal of credentials, that is, disabling a database account, or revoking a key at its provider with
//! a retire hook (invariant I13).
//!
//! The leader performs each step at the other system. It proposes `Begin`, waits until that is applied, calls the other
//! system, and then proposes `End` with the result.
//!
//! # Guarantees
//!
//! - `Begin` is refused while the cluster uses a version with the same account or key, unless that version was revoked
//!   or its step has already begun. It is also refused after a restore, while the old cluster may still run.
//! - While a step runs, and after it has succeeded, the value can neither become current nor be pinned (see
//!   `State::check_value_works`). Recording `Begin` first closes the race between the leader's check and its call.
//! - A credential becomes `Disabled` or `Closed` only through an `End` that reports success. Giving up is recorded as
//!   `WrittenOff`, because the credential may still work.
//! - An old version is destroyed once all its credentials have stopped working, so that nobody can roll back to it.
//! - A record with steps left outlives its secret.
//!
//! # Assumptions
//!
//! - The leader has checked the uses that this module does not check, such as programs that have read the value and
//!   rendered files. `Begin` checks only the uses that can have started since the leader looked.
//! - A step can safely be repeated. If a leader fails before `End` is recorded, the next one performs the step again.

mod withdrawal;

use wardroom_records::audit::{Event, Versions};

use super::credential_notes;
use crate::apply::audit::shorten;
use crate::apply::transaction::Transaction;
use crate::apply::{manager_keys, version};
use crate::command::CredentialChange;
use crate::encoding::Feature;
use crate::event::ObjectKey;
use crate::model::credential::{Credential, CredentialKey, Identity, Kind, RetainedValue, Stage, is_same_role};
use crate::model::ids::{SecretId, VersionId};
use crate::model::keys::DekOrderReason;
use crate::model::secret::Schedule;
use crate::refusal::Refusal;
use crate::store::State;
use crate::store::indexes::{CREDENTIALS, REMOVED_WITH_CREDENTIALS};

pub(in crate::apply) fn apply(transaction: &mut Transaction<'_>, change: &CredentialChange) -> Result<(), Refusal> {
    match change {
        CredentialChange::Track { secret, version, identity } => track(transaction, secret, version, identity)?,
        CredentialChange::NoteSameValue { secret, version: id, fingerprint } => {
            version::note_same_value(transaction, secret, id, *fingerprint)?;
        }
        CredentialChange::CheckNotRetired { secret, key } => transaction.state.check_key_not_retired(secret, *key)?,
        CredentialChange::Wait { key, uses } => withdrawal::record_uses(transaction, key, uses)?,
        CredentialChange::Begin { key } => withdrawal::begin(transaction, key)?,
        CredentialChange::End { key, result } => withdrawal::end(transaction, key, result)?,
        CredentialChange::Retry { secret } => {
            reopen_written_off_accounts(transaction, secret);
            reopen_accounts_enabled_again(transaction, secret);
            clear_failures(transaction, secret);
        }
        CredentialChange::WriteOff { keys, reason } => {
            for key in keys {
                write_off(transaction, key, reason);
            }
        }
        CredentialChange::SetRetireAfter { secret, ms } => {
            credential_notes::set_retire_after(transaction, secret, *ms)?;
        }
        CredentialChange::NoteNeeded { key } => {
            credential_notes::edit(transaction, key, |notes| notes.is_needed = true);
        }
        CredentialChange::NoteServer { key, server } => {
            credential_notes::edit(transaction, key, |notes| notes.server.clone_from(server));
        }
        CredentialChange::NoteUnreached { key, unreached } => {
            credential_notes::edit(transaction, key, |notes| notes.unreached.clone_from(unreached));
        }
        CredentialChange::NoteCheck { secret, check, expected } => {
            credential_notes::record_check(transaction, secret, check, *expected)?;
        }
        CredentialChange::NoteShared { secret, values } => credential_notes::add_shared(transaction, secret, values),
        CredentialChange::NoteSettings { secret, settings } => {
            transaction.state.require(secret)?;
            credential_notes::add_settings(transaction, secret, settings);
        }
        CredentialChange::NoteErased { secret, keys } => credential_notes::add_erased(transaction, secret, keys)?,
        CredentialChange::NoteRetired { fingerprint } => {
            credential_notes::remember_retired_key(transaction, fingerprint);
        }
    }
    Ok(())
}

/// Starts to track the database account or key in a version, so that it can be withdrawn later.
///
/// Does nothing if the credential is tracked already, or if it is a key and the secret has no retire hook that could
/// withdraw it.
fn track(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    version_id: &VersionId,
    identity: &Identity,
) -> Result<(), Refusal> {
    let secret = transaction.state.require(id)?;
    let version = secret.require_version(version_id)?;
    let key = CredentialKey { secret: id.clone(), version: version.number, kind: identity.kind() };
    let is_key_without_hook = key.kind == Kind::Key && !transaction.state.retire_hooks().contains_key(id);
    if is_key_without_hook || transaction.state.credential(&key).is_some() {
        return Ok(());
    }

    // The secret may have been revoked before this credential was tracked. The version has then lost its value, and the
    // secret has no current version. A lost value alone would not show that, because old versions are destroyed too.
    let is_revoked = secret.current.is_none() && version.encrypted.is_none();
    let credential = Credential {
        secret_name: secret.name.to_string(),
        identity: identity.clone(),
        stage: Stage::InUse,
        since_ms: transaction.now_ms,
        uses: Vec::new(),
        is_revoked,
        is_running: false,
        failure: None,
        retained_value: None,
    };
    // After a restore, earlier records may name the same account. Withdrawing those must not disable the current one.
    // A rollback is different, because it returns to the same password.
    let is_rollback = transaction.state.supports(Feature::RETIRE_AFTER)
        && secret.versions.values().any(|other| other.number < key.version && other.fingerprint == version.fingerprint);
    if key.kind == Kind::Account && secret.current == Some(key.version) && !is_rollback {
        move_earlier_records_to_other_account(transaction, id, identity);
    }
    store(transaction, &key, Some(credential));
    Ok(())
}

/// If earlier credential records name the database account that has just been `issued` to a new version, changes those
/// records to name the role's other account.
///
/// A database role has two accounts, and versions normally alternate between them. The same account is issued twice in
/// a row only after a restore, if the original cluster had already moved on to the other account. That other account is
/// then the one that must be disabled.
fn move_earlier_records_to_other_account(transaction: &mut Transaction<'_>, id: &SecretId, issued: &Identity) {
    for key in keys_where(transaction, id, |_, earlier| earlier.works() && issued.covers(&earlier.identity)) {
        edit(transaction, &key, |earlier| {
            if let Identity::Account { names: to_withdraw, others: other_account, .. } = &mut earlier.identity {
                std::mem::swap(to_withdraw, other_account);
            }
        });
    }
}

/// Deletes the copy of a revoked value that was retained for the retire hook, if there is one. This may finish the
/// version's revocation. If the version was shredded, it also orders every manager to replace its DEK.
fn delete_retained_value(transaction: &mut Transaction<'_>, key: &CredentialKey) {
    let Some(credential) = transaction.state.credential(key).cloned() else { return };
    let Some(retained_value) = credential.retained_value else { return };
    edit(transaction, key, |credential| credential.retained_value = None);
    version::finish_revocation(transaction, &key.secret, key.version);

    // The version was shredded, but the copy kept for the retire hook has since been written to snapshots under the new
    // DEKs. To make that copy unreadable too, the managers must replace their DEKs once more.
    if retained_value.is_shredded {
        let name = credential.secret_name;
        let reason =
            DekOrderReason::Shred { secret: key.secret.clone(), name: name.clone(), versions: vec![key.version] };
        let dek_order = manager_keys::order_new_deks(transaction, reason);
        let pending_managers = manager_keys::describe_pending_managers(transaction.state, dek_order);
        transaction.audit("secret.shred", name, format!("v{}: DEK order {dek_order}, {pending_managers}", key.version));
    }
}

/// Forgets the failed attempts to withdraw the secret's credentials, so that the leader tries again at once instead of
/// backing off.
pub(super) fn clear_failures(transaction: &mut Transaction<'_>, id: &SecretId) {
    for key in keys_where(transaction, id, |_, credential| credential.is_open()) {
        edit(transaction, &key, |credential| credential.failure = None);
    }
}

/// Resumes the withdrawal of the database accounts that an admin had given up on, if they belong to the database role
/// that the secret still follows. They are marked as revoked, so the withdrawal does not wait for programs.
///
/// This happens only if the secret has no current version, because only then is no program supposed to use any of its
/// accounts.
fn reopen_written_off_accounts(transaction: &mut Transaction<'_>, id: &SecretId) {
    let Some(secret) = transaction.state.secrets().get(id) else { return };
    if secret.current.is_some() {
        return;
    }
    let Some(Schedule::Follow { from: followed_path, .. }) = secret.schedule.as_deref() else { return };

    let written_off_keys = keys_where(transaction, id, |_, credential| {
        credential.stage == Stage::WrittenOff
            && credential.identity.source_path().is_some_and(|path| is_same_role(path, followed_path))
    });
    for key in written_off_keys {
        edit(transaction, &key, |credential| {
            credential.stage = Stage::Unused;
            credential.is_revoked = true;
        });
    }
}

/// Repeats the withdrawal of the accounts that can log in again, as after a restore of their database.
fn reopen_accounts_enabled_again(transaction: &mut Transaction<'_>, id: &SecretId) {
    let Some(check) = transaction.state.database_check(id).cloned() else { return };
    for account in &check.enabled_again {
        let keys =
            keys_where(transaction, id, |_, credential| credential.identity.accounts().contains(&account.as_str()));
        let Some(newest) = keys.last() else { continue };
        edit(transaction, newest, |credential| {
            if !credential.works() {
                credential.stage = Stage::Unused;
                credential.is_revoked = true;
            }
        });
    }
}

/// Stops managing the keys of a secret whose retire hook is being removed.
///
/// The record of the current key is simply deleted. Old keys that the hook has not revoked are marked as `WrittenOff`,
/// so that users can see that they may still work.
pub(super) fn give_up_keys(transaction: &mut Transaction<'_>, id: &SecretId) {
    if let Some(current) = transaction.state.current_version_number(id)
        && let Some(current_credential) = transaction.state.credential_of(id, current, Kind::Key)
    {
        let current_identity = current_credential.identity.clone();
        forget(transaction, id, |_, credential| credential.identity == current_identity);
    }
    for key in keys_where(transaction, id, |key, _| key.kind == Kind::Key) {
        write_off(transaction, &key, "its retire hook was removed");
    }
}

/// Gives up on withdrawing a credential, which may therefore keep working. If its withdrawal is already finished,
/// gives up on the servers that it has not reached.
///
/// The version no longer has to be kept for the withdrawal, so this may also destroy it.
fn write_off(transaction: &mut Transaction<'_>, key: &CredentialKey, reason: &str) {
    let Some(credential) = transaction.state.credential(key) else { return };
    let name = credential.secret_name.clone();
    if !credential.is_open() {
        let unreached = transaction.state.account_notes(key).map(|notes| &notes.unreached);
        if unreached.is_some_and(|places| !places.is_empty()) {
            let versions = Versions::one(&name, key.version);
            transaction.audit_event(&Event::WrittenOff {
                versions,
                location: "other database servers",
                reason: &shorten(reason, 500),
            });
            credential_notes::edit(transaction, key, |notes| notes.unreached.clear());
        }
        return;
    }

    transaction.audit_event(&Event::GivenUp { secret: &name, version: key.version, reason: &shorten(reason, 500) });
    delete_retained_value(transaction, key);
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

/// Marks the credentials of the versions that `is_revoked` selects as revoked. The leader then withdraws them even if
/// programs still use them.
///
/// Call it before the versions' values are deleted. The retire hook needs each key as its input, so this keeps an
/// encrypted copy.
pub(in crate::apply) fn revoke(transaction: &mut Transaction<'_>, id: &SecretId, is_revoked: impl Fn(u32) -> bool) {
    for key in keys_where(transaction, id, |key, credential| credential.is_open() && is_revoked(key.version)) {
        let retained_value = copy_value_for_hook(transaction.state, &key);
        edit(transaction, &key, |credential| {
            credential.is_revoked = true;
            credential.uses.clear();
            credential.failure = None;
            // A repeated revoke finds no value to copy, and must keep the copy that the first one made.
            if retained_value.is_some() {
                credential.retained_value = retained_value;
            }
        });
    }
}

/// Copies a key's encrypted value, so that it can be passed to the retire hook after a revoke.
///
/// Returns `None` if the value is already deleted. Also returns `None` for a database account, because disabling an
/// account needs only its name.
fn copy_value_for_hook(state: &State, key: &CredentialKey) -> Option<RetainedValue> {
    if key.kind != Kind::Key {
        return None;
    }
    let version = state.version(&key.secret, key.version)?;
    let encrypted = version.encrypted.clone()?;
    Some(RetainedValue { version: version.id.clone(), encrypted, is_shredded: false })
}

/// Makes the current version's credential list both accounts of its database role, so that both are withdrawn.
///
/// The second account may be enabled although no version uses it: a rotation can enable it, and then fail before the
/// new version is stored.
pub(in crate::apply) fn list_both_accounts_for_withdrawal(transaction: &mut Transaction<'_>, id: &SecretId) {
    let Some(current) = transaction.state.current_version_number(id) else { return };
    let key = CredentialKey { secret: id.clone(), version: current, kind: Kind::Account };
    edit(transaction, &key, |credential| {
        if let Identity::Account { names: to_withdraw, others: second_account, .. } = &mut credential.identity {
            to_withdraw.extend(second_account.iter().cloned());
        }
    });
}

/// Notes that these versions were shredded, in each encrypted copy of their values that is kept for the retire hook.
/// When such a copy is deleted later, the managers must replace their disks' encryption keys (DEKs) again.
pub(in crate::apply) fn mark_shredded(transaction: &mut Transaction<'_>, id: &SecretId, versions: &[u32]) {
    for key in keys_where(transaction, id, |key, _| versions.contains(&key.version)) {
        edit(transaction, &key, |credential| {
            if let Some(retained_value) = &mut credential.retained_value {
                retained_value.is_shredded = true;
            }
        });
    }
}

/// Refuses the removal of a secret while its retire hook has not revoked all of its keys at the provider.
///
/// Removing a secret does not revoke its current key automatically, because a key, unlike a database account, cannot be
/// issued again. An operator has to revoke the secret explicitly first.
pub(super) fn check_keys_are_retired(transaction: &Transaction<'_>, id: &SecretId) -> Result<(), Refusal> {
    let mut credentials = transaction.state.credentials_of(id);
    let newest_unretired_key = credentials.rfind(|(key, credential)| key.kind == Kind::Key && credential.is_open());
    let Some((key, credential)) = newest_unretired_key else {
        return Ok(());
    };

    let secret = credential.secret_name.clone();
    if credential.is_revoked {
        // An operator has revoked the version, but the hook has not succeeded yet.
        return Err(Refusal::NotRetired { secret, version: key.version });
    }
    Err(Refusal::KeyStillWorks { secret, version: key.version })
}

/// Deletes the credential records of a secret that was just removed, except those whose withdrawal is unfinished.
pub(super) fn forget_finished_of_removed_secret(transaction: &mut Transaction<'_>, id: &SecretId) {
    let keys: Vec<CredentialKey> = transaction.state.credentials_of(id).map(|(key, _)| key.clone()).collect();
    for key in keys {
        // `store_for_removed_secret` deletes a finished record, and keeps an unfinished one.
        let credential = transaction.state.credential(&key).cloned();
        store_for_removed_secret(transaction, &key, credential);
    }
}

/// Deletes the records of the selected credentials, without withdrawing them at the other system.
pub(in crate::apply) fn forget(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    is_selected: impl Fn(&CredentialKey, &Credential) -> bool,
) {
    for key in keys_where(transaction, id, is_selected) {
        delete_retained_value(transaction, &key);
        store(transaction, &key, None);
    }
}

/// Returns the [`CredentialKey`] of each credential of the secret that `is_selected` accepts, oldest version first.
fn keys_where(
    transaction: &Transaction<'_>,
    id: &SecretId,
    is_selected: impl Fn(&CredentialKey, &Credential) -> bool,
) -> Vec<CredentialKey> {
    let selection = transaction.state.credentials_of(id).filter(|(key, credential)| is_selected(key, credential));
    selection.map(|(key, _)| key.clone()).collect()
}

/// Changes a credential, if it exists. Writes nothing if the change makes no difference.
fn edit(transaction: &mut Transaction<'_>, key: &CredentialKey, change: impl FnOnce(&mut Credential)) {
    let Some(mut credential) = transaction.state.credential(key).cloned() else { return };
    change(&mut credential);
    if transaction.state.credential(key) != Some(&credential) {
        store(transaction, key, Some(credential));
    }
}

/// Stores a credential, or deletes it if `credential` is `None`.
///
/// The secret's `version_index` is left unchanged. Otherwise each retry of a withdrawal would look like a change of the
/// secret, and a change that an operator is about to confirm would be refused as out of date.
fn store(transaction: &mut Transaction<'_>, key: &CredentialKey, credential: Option<Credential>) {
    if transaction.state.secrets().contains_key(&key.secret) {
        transaction.set_map_entry(CREDENTIALS, |state| &mut state.secrets.credentials, key, credential);
        credential_notes::forget_if_untracked(transaction, key);
        transaction.emit_change(ObjectKey::Secret(key.secret.clone()));
    } else {
        store_for_removed_secret(transaction, key, credential);
    }
}

/// Stores a credential whose secret has been removed, or deletes it if its withdrawal is finished. The secret's id is
/// listed in `removed_with_credentials` as long as any of its credentials remains.
fn store_for_removed_secret(transaction: &mut Transaction<'_>, key: &CredentialKey, credential: Option<Credential>) {
    let open_credential = match credential {
        Some(credential) if credential.is_open() => Some(credential),
        _ => None,
    };
    transaction.set_map_entry(CREDENTIALS, |state| &mut state.secrets.credentials, key, open_credential);
    credential_notes::forget_if_untracked(transaction, key);

    let id = &key.secret;
    let removed_at_ms =
        transaction.state.secrets.removed_with_credentials.get(id).copied().unwrap_or(transaction.now_ms);
    let has_credentials = transaction.state.credentials_of(id).next().is_some();
    let entry = has_credentials.then_some(removed_at_ms);
    transaction.set_map_entry(REMOVED_WITH_CREDENTIALS, |state| &mut state.secrets.removed_with_credentials, id, entry);
    // Clients get the credentials of removed secrets as part of the cluster object.
    transaction.emit_change(ObjectKey::Cluster);
}
