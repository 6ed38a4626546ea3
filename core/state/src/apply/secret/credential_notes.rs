//! Stores what is known about credentials besides their life cycle: how long they stay valid, what their databases
//! have answered, which keys were retired, and where else their values are.

use std::collections::BTreeSet;

use crate::apply::audit::Outcome;
use crate::apply::check_unchanged;
use crate::apply::transaction::Transaction;
use crate::event::ObjectKey;
use crate::model::credential::{AccountNotes, CredentialKey, DatabaseCheck};
use crate::model::ids::{SecretId, ServiceId};
use crate::model::secret::{ErasedKey, SharedSetting, SharedValue};
use crate::refusal::Refusal;
use crate::store::indexes::{
    ACCOUNT_NOTES, DATABASE_CHECKS, ERASED_KEYS, RETIRE_AFTER, RETIRED_KEYS, SHARED_SETTINGS, SHARED_VALUES,
};

/// How many retired keys are remembered. Beyond that, the oldest is forgotten.
const RETIRED_KEYS_MAX: usize = 50_000;

pub(super) fn set_retire_after(transaction: &mut Transaction<'_>, id: &SecretId, ms: u64) -> Result<(), Refusal> {
    transaction.state.require(id)?;
    if transaction.state.retire_after_ms(id) != Some(ms) {
        transaction.set_map_entry(RETIRE_AFTER, |state| &mut state.secrets.retire_after, id, Some(ms));
        transaction.mark_changed(id);
        super::audit_update(transaction, id, format!("wait before retiring: {}", super::duration_or_none(ms)));
    }
    Ok(())
}

/// Changes the notes about an account, if it is still tracked.
pub(super) fn edit(transaction: &mut Transaction<'_>, key: &CredentialKey, change: impl FnOnce(&mut AccountNotes)) {
    if transaction.state.credential(key).is_none() {
        return;
    }
    let mut notes = transaction.state.account_notes(key).cloned().unwrap_or_default();
    change(&mut notes);
    transaction.set_map_entry(ACCOUNT_NOTES, |state| &mut state.secrets.account_notes, key, Some(notes));
    let is_removed = !transaction.state.secrets().contains_key(&key.secret);
    transaction.emit_change(if is_removed { ObjectKey::Cluster } else { ObjectKey::Secret(key.secret.clone()) });
}

/// Deletes the notes about an account that is no longer tracked.
pub(super) fn forget_if_untracked(transaction: &mut Transaction<'_>, key: &CredentialKey) {
    if transaction.state.credential(key).is_none() {
        transaction.set_map_entry(ACCOUNT_NOTES, |state| &mut state.secrets.account_notes, key, None);
    }
}

pub(super) fn record_check(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    check: &DatabaseCheck,
    expected: u64,
) -> Result<(), Refusal> {
    check_unchanged(transaction.state.require(id)?.version_index, Some(expected))?;
    if !check.enabled_again.is_empty() || check.refused_version.is_some() {
        let name = transaction.state.secret_name(id).to_owned();
        transaction.audit_outcome("source.failed", name, Outcome::Failed, "its accounts were changed at the database");
    }
    let entry = (*check != DatabaseCheck::default()).then(|| check.clone());
    transaction.set_map_entry(DATABASE_CHECKS, |state| &mut state.secrets.database_checks, id, entry);
    transaction.emit_change(ObjectKey::Secret(id.clone()));
    Ok(())
}

pub(super) fn remember_retired_key(transaction: &mut Transaction<'_>, fingerprint: &[u8; 32]) {
    let keys = transaction.state.retired_keys();
    if keys.len() >= RETIRED_KEYS_MAX
        && let Some((&oldest, _)) = keys.iter().min_by_key(|(_, at_ms)| **at_ms)
    {
        transaction.set_map_entry(RETIRED_KEYS, |state| &mut state.secrets.retired_keys, &oldest, None);
    }
    let now_ms = transaction.now_ms;
    transaction.set_map_entry(RETIRED_KEYS, |state| &mut state.secrets.retired_keys, fingerprint, Some(now_ms));
}

/// Does nothing if the secret was removed meanwhile, because that must not refuse the new value of another one.
pub(super) fn add_shared(transaction: &mut Transaction<'_>, id: &SecretId, new: &[SharedValue]) {
    let Some(versions) = transaction.state.secrets().get(id).map(|secret| &secret.versions) else { return };
    let all = transaction.state.shared_values(id).chain(new);
    let listed = all.filter(|shared| versions.contains_key(&shared.version)).cloned().collect();
    transaction.set_map_entry(SHARED_VALUES, |state| &mut state.secrets.shared_values, id, Some(listed));
    transaction.emit_change(ObjectKey::Secret(id.clone()));
}

pub(super) fn add_erased(transaction: &mut Transaction<'_>, id: &SecretId, new: &[ErasedKey]) -> Result<(), Refusal> {
    let versions = &transaction.state.require(id)?.versions;
    let all = transaction.state.secrets.erased_keys.get(id).into_iter().flatten().chain(new);
    let listed = all.filter(|key| versions.contains_key(&key.version)).cloned().collect();
    transaction.set_map_entry(ERASED_KEYS, |state| &mut state.secrets.erased_keys, id, Some(listed));
    Ok(())
}

/// Adds to the settings that contain the secret's values, and drops those that no spec has any more.
pub(super) fn add_settings(transaction: &mut Transaction<'_>, id: &SecretId, new: &[SharedSetting]) {
    let state = &*transaction.state;
    let is_in_spec = |shared: &&SharedSetting| {
        let service = state.services().get(&shared.service).into_iter();
        let mut specs = service.flat_map(|service| service.previous.iter().chain([&service.spec]));
        specs.any(|spec| spec.run.setting_with(&shared.text).is_some())
    };
    let all = state.secrets.shared_settings.get(id).into_iter().flatten().chain(new);
    let kept: BTreeSet<_> = all.filter(is_in_spec).cloned().collect();
    let entry = (!kept.is_empty()).then_some(kept);
    transaction.set_map_entry(SHARED_SETTINGS, |state| &mut state.secrets.shared_settings, id, entry);
    transaction.emit_change(ObjectKey::Secret(id.clone()));
}

/// Call it after a service's spec has changed, or the service was removed.
pub(in crate::apply) fn recheck_settings(transaction: &mut Transaction<'_>, service: &ServiceId) {
    let all = transaction.state.secrets.shared_settings.iter();
    let affected = all.filter(|(_, settings)| settings.iter().any(|shared| shared.service == *service));
    for id in Vec::from_iter(affected.map(|(id, _)| id.clone())) {
        add_settings(transaction, &id, &[]);
    }
}

/// Deletes the settings and checks of a secret that is being removed.
pub(super) fn forget_secret(transaction: &mut Transaction<'_>, id: &SecretId) {
    transaction.set_map_entry(RETIRE_AFTER, |state| &mut state.secrets.retire_after, id, None);
    transaction.set_map_entry(SHARED_VALUES, |state| &mut state.secrets.shared_values, id, None);
    transaction.set_map_entry(SHARED_SETTINGS, |state| &mut state.secrets.shared_settings, id, None);
    transaction.set_map_entry(ERASED_KEYS, |state| &mut state.secrets.erased_keys, id, None);
    transaction.set_map_entry(DATABASE_CHECKS, |state| &mut state.secrets.database_checks, id, None);
}
