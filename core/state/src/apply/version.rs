//! Decides when the value of a version is destroyed. A destroyed value cannot be recovered from the state.
//!
//! # Guarantees
//!
//! - A superseded or failed version is pruned, or destroyed on request, only if [`State::reason_to_keep`] finds no
//!   reason. It is not current, the running rotation cannot return to it, no service pins it, no live task is assigned
//!   it, no worker has its file, and its credential does not wait to be withdrawn. Otherwise a rollback or a restarted
//!   task could need a value that is gone.
//! - A revoked version has already lost its value (see `revoke`). It becomes `Destroyed` only once no erasure is
//!   pending and its retire hook no longer needs a copy of the value, so `Revoked` means that wardroom still waits.
//! - If a worker reports a file of a destroyed version, the version goes back to `Revoked` until that file is erased.
//! - Every change to `Destroyed` writes an audit record.
//!
//! # Assumptions
//!
//! - Every file that a worker may have has a live file record (see `file_record`).
//! - Unconfirmed copies do not keep a version, because no receipt will ever arrive for them. They stay on record after
//!   the version is destroyed, so `Destroyed` alone does not prove that the value is erased everywhere.
//! - [`destroy_with_file_records`] checks nothing. Its callers must have established that the version is unused.

use std::collections::BTreeSet;

use wardroom_records::audit::{Event, Versions};
use wardroom_records::task::TaskActivity;

use super::audit::{counted, shorten};
use super::secret::credential;
use super::transaction::Transaction;
use crate::encoding::Feature;
use crate::model::credential::{Credential, Kind};
use crate::model::file_record::{FileRecordKey, FileRecordState, Reading};
use crate::model::ids::{NodeId, SecretId, VersionId};
use crate::model::secret::{Secret, ValueExpiry, Version, VersionState};
use crate::model::service::OnChange;
use crate::model::task::Task;
use crate::refusal::Refusal;
use crate::store::State;
use crate::store::indexes::{SAME_VALUES, VALUE_EXPIRIES};

/// How many destroyed versions a secret keeps in its list. They have no value any more, but their fingerprints let
/// wardroom notice when somebody reuses an old value.
const DESTROYED_KEPT: usize = if cfg!(test) { 20 } else { 500 };

/// A filter for version numbers that accepts all of them, including those of destroyed versions.
pub(super) fn every_version(_number: u32) -> bool {
    true
}

impl Secret {
    /// Changes the state of a version, if it exists. `Revoked` and `Destroyed` also delete its encrypted value.
    pub(super) fn set_version_state(&mut self, number: u32, state: VersionState, now_ms: i64) {
        if let Some(version) = self.versions.get_mut(number) {
            if state.is_without_value() {
                version.encrypted = None;
            }
            version.state = state;
            version.state_since_ms = now_ms;
        }
    }

    /// Returns the version with this id. If there is none, refuses the command, because it must have been based on an
    /// outdated state.
    pub(super) fn require_version(&self, id: &VersionId) -> Result<&Version, Refusal> {
        self.versions.values().find(|version| version.id == *id).ok_or(Refusal::OutOfSequence)
    }
}

impl State {
    /// Returns why the version's value is still needed, or `None` if it can be destroyed.
    pub fn reason_to_keep(&self, id: &SecretId, number: u32) -> Option<String> {
        if let Some(reason) = self.reason_in_use(id, number) {
            return Some(reason);
        }
        if self.is_kept_after_signal(id, number) {
            return Some("a program still uses it, and may have rejected the later versions".to_owned());
        }
        if !self.awaits_withdrawal(id, number) {
            return None;
        }
        if self.credential_of(id, number, Kind::Account).is_some_and(Credential::works) {
            return Some("its database account is not disabled yet".to_owned());
        }
        Some("its retire hook has not retired it".to_owned())
    }

    /// Whether a program was signalled or reloaded to replace this version, and has not read a successor. Only this
    /// version is then known to work.
    fn is_kept_after_signal(&self, id: &SecretId, number: u32) -> bool {
        let keys = self.file_records_of_version(id, number).map(|(key, _)| key);
        keys.filter(|key| self.memory_copy(key).is_some() && is_last_read_of_live_task(self, key)).any(|key| {
            let task = &self.tasks()[&key.task];
            // That is the result of a reload hook, and of `run` or `render`.
            let has_reloaded = task.status.activity() == Some(TaskActivity::Reloaded);
            let files = task.files.iter().filter(|file| file.secret == *id);
            let mut files = files.flat_map(|file| self.file_and_copies_in_templates(task, file));
            files.any(|file| {
                file.target == key.target && (has_reloaded || matches!(file.on_change, OnChange::Signal(_)))
            })
        })
    }

    /// Returns a reason why the version is in use or may come back into use, such as `in use by 2 tasks`. Returns
    /// `None` if nothing in the cluster needs it.
    pub(super) fn reason_in_use(&self, id: &SecretId, number: u32) -> Option<String> {
        if self.current_version_number(id) == Some(number) {
            return Some("it is the current version".to_owned());
        }
        if self.running_rotation(id).is_some_and(|rotation| rotation.from == Some(number)) {
            return Some("the running rotation may return to it".to_owned());
        }
        if let Some(pin) = self.describe_pin(id, number) {
            return Some(pin);
        }

        let task_count = self.tasks_with(id).filter(|task| task.is_live() && task.has_version(id, number)).count();
        if task_count > 0 {
            return Some(format!("in use by {}", counted(task_count, "task")));
        }

        let live_files = self.file_records_of_version(id, number).filter(|(_, file_record)| file_record.is_live());
        let workers: BTreeSet<&NodeId> = live_files.map(|(key, _)| &key.node).collect();
        (!workers.is_empty()).then(|| format!("still held by {}", counted(workers.len(), "worker")))
    }

    /// If a service is pinned to this version, or would be after a rollback, returns a sentence that says so. Only the
    /// first such service is named.
    fn describe_pin(&self, id: &SecretId, number: u32) -> Option<String> {
        for service in self.services_with(id) {
            let name = &service.spec.name;
            if service.spec.pins_version(id, number) {
                return Some(format!("service {name} pins it"));
            }
            if service.previous.as_ref().is_some_and(|previous| previous.pins_version(id, number)) {
                return Some(format!("a rollback of service {name} would return to it"));
            }
        }
        None
    }

    /// Whether any service, file record, task or rotation refers to the version. Finished tasks and rotations count
    /// too.
    fn is_version_referenced(&self, id: &SecretId, number: u32) -> bool {
        self.describe_pin(id, number).is_some()
            || self.file_records_of_version(id, number).next().is_some()
            || self.tasks_with(id).any(|task| task.has_version(id, number))
            || self.rotations_of(id).any(|rotation| rotation.involves(number))
    }
}

/// Destroys the listed versions. If one of them cannot be destroyed, refuses the command and destroys none.
pub(super) fn destroy_all_or_none(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    versions: &[u32],
    reason: &str,
) -> Result<(), Refusal> {
    let secret = transaction.state.require(id)?;
    for number in versions {
        check_can_destroy(transaction.state, secret, *number)?;
    }

    let reason = shorten(reason, 200);
    for number in versions {
        // The same number may be listed twice. Skip it the second time, when its value is already gone.
        if transaction.state.version_with_value(id, *number).is_some() {
            destroy_with_file_records(transaction, id, *number, &reason);
        }
    }
    Ok(())
}

/// Checks that the version exists, still has its value, and is not needed.
fn check_can_destroy(state: &State, secret: &Secret, number: u32) -> Result<(), Refusal> {
    let name = secret.name.to_string();
    let Some(version) = secret.versions.get(&number) else {
        return Err(Refusal::VersionNotFound { secret: name, version: number });
    };
    if version.encrypted.is_none() {
        return Err(Refusal::VersionGone { secret: name, version: number });
    }
    if let Some(need) = state.reason_to_keep(&secret.id, number) {
        return Err(Refusal::VersionNeeded { secret: name, version: number, need });
    }
    Ok(())
}

/// Destroys the versions that no longer have to be kept, after a file of version `number` was erased or its node was
/// removed.
///
/// If the version is revoked, this may finish the revocation. If it is an old version, this destroys the secret's old
/// versions beyond the number to keep.
pub(super) fn destroy_if_unneeded(transaction: &mut Transaction<'_>, secret: &SecretId, number: u32) {
    let Some(version) = transaction.state.version(secret, number) else { return };
    match version.state {
        VersionState::Revoked => finish_revocation(transaction, secret, number),
        VersionState::Superseded | VersionState::Failed => destroy_surplus_versions(transaction, secret),
        VersionState::Current | VersionState::Destroyed => {}
    }
}

/// Marks a revoked version as destroyed, unless an erasure is pending or its retire hook still needs the value.
pub(super) fn finish_revocation(transaction: &mut Transaction<'_>, secret: &SecretId, number: u32) {
    let state = &*transaction.state;
    if state.has_pending_erasure(secret, number) || state.retains_revoked_value(secret, number) {
        return;
    }

    let unconfirmed_count = state
        .file_records_of_version(secret, number)
        .filter(|(_, file_record)| file_record.state == FileRecordState::Unconfirmed)
        .count();
    let reason = if unconfirmed_count == 0 {
        "revoked, and no worker holds it".to_owned()
    } else if state.supports(Feature::UNCONFIRMED_COPIES) {
        format!("revoked; {} not confirmed", counted(unconfirmed_count, "erasure"))
    } else {
        format!("revoked; {} never came: node removed", counted(unconfirmed_count, "erasure receipt"))
    };
    destroy(transaction, secret, number, &reason);
}

/// Changes a destroyed version back to revoked, because a worker has reported a file that must still be erased.
pub(super) fn reopen_revocation(transaction: &mut Transaction<'_>, id: &SecretId, number: u32) {
    if transaction.state.version(id, number).is_some_and(|version| version.state == VersionState::Destroyed) {
        let now_ms = transaction.now_ms;
        transaction.edit(id, |secret| secret.set_version_state(number, VersionState::Revoked, now_ms));
    }
}

/// Destroys the superseded and failed versions beyond the newest `keep_versions`, except those that are still needed.
pub(super) fn destroy_surplus_versions(transaction: &mut Transaction<'_>, id: &SecretId) {
    let Some(secret) = transaction.state.secrets().get(id) else {
        return;
    };
    let keep_count = usize::try_from(secret.keep_versions).unwrap_or(usize::MAX);
    let newest_first = secret.versions.values().rev().filter(|version| version.is_old());
    let surplus: Vec<u32> = newest_first.skip(keep_count).map(|version| version.number).collect();

    for number in surplus {
        if transaction.state.reason_to_keep(id, number).is_none() {
            destroy_with_file_records(transaction, id, number, &format!("older than the newest {keep_count} kept"));
        }
    }
}

/// Destroys a version, and deletes its file records so that they do not pile up with every rotation. The audit log
/// still has their history. The caller must have checked that the version is unused.
///
/// A file record is kept if this version is the last one that a running program has read, because the program may still
/// have the value in memory.
pub(super) fn destroy_with_file_records(transaction: &mut Transaction<'_>, id: &SecretId, number: u32, reason: &str) {
    destroy(transaction, id, number, reason);

    let keys = transaction.state.file_records_of_version(id, number).map(|(key, _)| key);
    let obsolete_keys: Vec<FileRecordKey> =
        keys.filter(|key| !is_last_read_of_live_task(transaction.state, key)).cloned().collect();
    for key in obsolete_keys {
        transaction.remove_file_record(&key);
    }
}

/// Deletes the version's value, marks it as destroyed, and writes the audit record.
fn destroy(transaction: &mut Transaction<'_>, id: &SecretId, number: u32, reason: &str) {
    let now_ms = transaction.now_ms;
    transaction.edit(id, |secret| secret.set_version_state(number, VersionState::Destroyed, now_ms));
    let name = transaction.state.secret_name(id).to_owned();
    transaction.audit_event(&Event::Destroyed { versions: Versions::one(&name, number), note: reason });
}

/// Whether this file is the last version that a live task's program has read at this path. If so, the program may still
/// have the value in memory.
pub(super) fn is_last_read_of_live_task(state: &State, key: &FileRecordKey) -> bool {
    let Some(Reading::Read(read_at_ms)) = state.reading(key) else {
        return false;
    };
    if !state.tasks().get(&key.task).is_some_and(Task::is_live) {
        return false;
    }
    state.reads_at_same_target(key).all(|(_, other_read_at_ms)| other_read_at_ms <= read_at_ms)
}

/// Removes the oldest destroyed versions from the secret's list, together with their credential records, so that the
/// newest [`DESTROYED_KEPT`] remain. A version stays listed while a service, file record, task or rotation refers to
/// it.
pub(super) fn forget_oldest_destroyed(transaction: &mut Transaction<'_>, id: &SecretId) {
    if !transaction.state.supports(Feature::FORGETTING_DESTROYED_VERSIONS) {
        return;
    }
    let Some(secret) = transaction.state.secrets().get(id) else {
        return;
    };

    let newest_first = secret.versions.values().rev().filter(|version| version.state == VersionState::Destroyed);
    let mut surplus: BTreeSet<u32> = newest_first.skip(DESTROYED_KEPT).map(|version| version.number).collect();
    let records = surplus.iter().flat_map(|number| transaction.state.file_records_of_version(id, *number));
    let keys: Vec<FileRecordKey> = records.map(|(key, _)| key.clone()).collect();
    for key in &keys {
        super::memory_copy::release(transaction, key);
    }
    surplus.retain(|number| !transaction.state.is_version_referenced(id, *number));
    if !surplus.is_empty() {
        transaction.edit(id, |secret| secret.versions.retain(|version| !surplus.contains(&version.number)));
        credential::forget(transaction, id, |key, _| surplus.contains(&key.version));
    }
}

/// Sets or clears the expiry date of a version's value. Also drops the expiry dates of versions without a value.
pub(super) fn set_expiry(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    version_id: &VersionId,
    expiry: Option<&ValueExpiry>,
) -> Result<(), Refusal> {
    let secret = transaction.state.require(id)?;
    let version = secret.require_version(version_id)?;
    let number = version.number;
    if transaction.state.value_expiry(id, number) == expiry {
        return Ok(());
    }
    let is_created_by_this_entry =
        secret.version_index == transaction.index && version.created_at_ms == transaction.now_ms;
    let name = secret.name.to_string();

    let mut expiries = transaction.state.secrets.value_expiries.get(id).cloned().unwrap_or_default();
    expiries.remove(&number);
    expiries.retain(|other, _| transaction.state.version_with_value(id, *other).is_some());
    if let Some(expiry) = expiry {
        expiries.insert(number, expiry.clone());
    }
    let entry = (!expiries.is_empty()).then_some(expiries);
    transaction.set_map_entry(VALUE_EXPIRIES, |state| &mut state.secrets.value_expiries, id, entry);
    transaction.mark_changed(id);

    // If the version was created by this same log entry, its creation has already been audited, and its expiry date
    // needs no separate record.
    if !is_created_by_this_entry {
        let change = if expiry.is_some() { "a new end" } else { "no end" };
        transaction.audit("secret.update", name, format!("{change} for v{number}"));
    }
    Ok(())
}

/// Records that a version has the same value as an earlier version, apart from a byte order mark or a trailing newline
/// (see `--trim`). `fingerprint` is the fingerprint of the earlier version.
///
/// It also drops these notes for versions that the secret no longer lists.
pub(super) fn note_same_value(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    version_id: &VersionId,
    fingerprint: [u8; 32],
) -> Result<(), Refusal> {
    let secret = transaction.state.require(id)?;
    let version = secret.require_version(version_id)?;

    let mut fingerprints = transaction.state.secrets.same_values.get(id).cloned().unwrap_or_default();
    fingerprints.retain(|number, _| secret.versions.contains_key(number));
    fingerprints.insert(version.number, fingerprint);
    transaction.set_map_entry(SAME_VALUES, |state| &mut state.secrets.same_values, id, Some(fingerprints));
    transaction.mark_changed(id);
    Ok(())
}

/// Deletes the data about a secret's values that is stored outside the secret: their expiry dates, and the notes that
/// two versions have the same value. Call it when the secret is removed.
pub(super) fn forget_expiries_and_same_value_notes(transaction: &mut Transaction<'_>, id: &SecretId) {
    transaction.set_map_entry(SAME_VALUES, |state| &mut state.secrets.same_values, id, None);
    transaction.set_map_entry(VALUE_EXPIRIES, |state| &mut state.secrets.value_expiries, id, None);
}
