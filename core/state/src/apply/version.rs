//! Destroys the value of a version when it is no longer needed. A revoked version is destroyed with the last erasure
//! receipt. Others are destroyed when the secret keeps enough newer ones and nothing uses them.

use std::collections::BTreeSet;

use wardroom_records::audit::{Event, Versions};

use super::audit::counted;
use super::secret::credential;
use super::transaction::Transaction;
use crate::model::credential::{Credential, Kind};
use crate::model::file_record::{FileRecordKey, FileRecordState, Reading};
use crate::model::ids::{NodeId, SecretId, VersionId};
use crate::model::secret::{Secret, ValueEnd, VersionState};
use crate::model::service::ServiceSpec;
use crate::model::task::Task;
use crate::refusal::Refusal;
use crate::store::State;
use crate::store::indexes::{SAME_VALUES, VALUE_EXPIRIES};

/// The most destroyed versions that a secret lists. They are kept to recognise a value that comes back.
const DESTROYED_KEPT: usize = if cfg!(test) { 20 } else { 500 };

impl Secret {
    /// Changes the state of a version, if it exists. Deletes the sealed value if the new state has none.
    pub(super) fn set_version_state(&mut self, number: u32, state: VersionState, now_ms: i64) {
        if let Some(version) = self.versions.get_mut(number) {
            if matches!(state, VersionState::Revoked | VersionState::Destroyed) {
                version.encrypted = None;
            }
            version.state = state;
            version.state_since_ms = now_ms;
        }
    }
}

/// Sets when the value of a version ends, and forgets the ends of the values that are gone.
pub(super) fn set_expiry(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    version: &VersionId,
    end: Option<&ValueEnd>,
) -> Result<(), Refusal> {
    let secret = transaction.state.require(id)?;
    let version = secret.versions.values().find(|known| known.id == *version).ok_or(Refusal::OutOfSequence)?;
    let number = version.number;
    if transaction.state.format() < 6 || transaction.state.value_end(id, number) == end {
        return Ok(());
    }
    // The record of a version that this entry has created says enough.
    let is_new = secret.version_index == transaction.index && version.created_at_ms == transaction.now_ms;
    let name = secret.name.to_string();
    let mut ends = transaction.state.format6.value_expiries.get(id).cloned().unwrap_or_default();
    ends.retain(|kept, _| *kept != number && secret.versions.get(kept).is_some_and(|kept| kept.encrypted.is_some()));
    ends.extend(end.map(|end| (number, end.clone())));
    transaction.set_entry(
        VALUE_EXPIRIES,
        |state| &mut state.format6.value_expiries,
        id,
        (!ends.is_empty()).then_some(ends),
    );
    transaction.edit(id, |_| {});
    if !is_new {
        let change = if end.is_some() { "a new end" } else { "no end" };
        transaction.audit("secret.update", name, format!("{change} for v{number}"));
    }
    Ok(())
}

/// Also forgets the versions that are no longer listed.
pub(super) fn note_same_value(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    version: &VersionId,
    fingerprint: [u8; 32],
) -> Result<(), Refusal> {
    let secret = transaction.state.require(id)?;
    let version = secret.versions.values().find(|known| known.id == *version).ok_or(Refusal::OutOfSequence)?;
    let mut same = transaction.state.format8.same_values.get(id).cloned().unwrap_or_default();
    same.retain(|number, _| secret.versions.contains_key(number));
    same.insert(version.number, fingerprint);
    transaction.set_entry(SAME_VALUES, |state| &mut state.format8.same_values, id, Some(same));
    transaction.edit(id, |_| {});
    Ok(())
}

/// Forgets what is recorded about the values of a secret that is removed.
pub(super) fn forget_value_metadata(transaction: &mut Transaction<'_>, id: &SecretId) {
    transaction.set_entry(SAME_VALUES, |state| &mut state.format8.same_values, id, None);
    transaction.set_entry(VALUE_EXPIRIES, |state| &mut state.format6.value_expiries, id, None);
}

/// Destroys the version if it is no longer needed. Called after a receipt, or after a reference to the version is
/// removed.
pub(super) fn destroy_if_unneeded(transaction: &mut Transaction<'_>, secret: &SecretId, number: u32) {
    match transaction.state.version(secret, number).map(|version| version.state) {
        Some(VersionState::Revoked) => finish_revocation(transaction, secret, number),
        Some(VersionState::Superseded | VersionState::Failed) => destroy_surplus_versions(transaction, secret),
        _ => {}
    }
}

/// Destroys a revoked version once every erasure is confirmed, and its retire hook no longer needs the value.
pub(super) fn finish_revocation(transaction: &mut Transaction<'_>, secret: &SecretId, number: u32) {
    let file_records = || transaction.state.file_records_of_version(secret, number);
    if file_records().any(|(_, file_record)| file_record.erasure_pending)
        || transaction.state.retains_revoked_value(secret, number)
    {
        return;
    }
    let unconfirmed = file_records().filter(|(_, file_record)| file_record.state == FileRecordState::Unconfirmed);
    let why = match unconfirmed.count() {
        0 => "revoked, and no worker holds it".to_owned(),
        count if transaction.state.format() >= 6 => format!("revoked; {} not confirmed", counted(count, "erasure")),
        count => format!("revoked; {} never came: node removed", counted(count, "erasure receipt")),
    };
    destroy(transaction, secret, number, &why);
}

/// Reverts [`finish_revocation`], because an erasure is unconfirmed again.
pub(super) fn reopen_revocation(transaction: &mut Transaction<'_>, id: &SecretId, number: u32) {
    if transaction.state.version(id, number).is_some_and(|version| version.state == VersionState::Destroyed) {
        let now_ms = transaction.now_ms;
        transaction.edit(id, |secret| secret.set_version_state(number, VersionState::Revoked, now_ms));
    }
}

/// Destroys superseded and failed versions that exceed the number to keep, unless they are still needed.
pub(super) fn destroy_surplus_versions(transaction: &mut Transaction<'_>, id: &SecretId) {
    let Some(secret) = transaction.state.secrets().get(id) else {
        return;
    };
    let keep = usize::try_from(secret.keep_versions).unwrap_or(usize::MAX);
    let old = secret.versions.values().rev().filter(|version| version.is_old());
    for number in old.skip(keep).map(|version| version.number).collect::<Vec<u32>>() {
        if transaction.state.reason_to_keep(id, number).is_none() {
            destroy_with_file_records(transaction, id, number, &format!("older than the newest {keep} kept"));
        }
    }
}

/// Removes the oldest destroyed versions past the limit, unless something still refers to them. Since format 6.
pub(super) fn forget_oldest(transaction: &mut Transaction<'_>, id: &SecretId) {
    let Some(secret) = transaction.state.secrets().get(id).filter(|_| transaction.state.format() >= 6) else {
        return;
    };
    let destroyed = secret.versions.values().rev().filter(|version| version.state == VersionState::Destroyed);
    let surplus = destroyed.skip(DESTROYED_KEPT).map(|version| version.number);
    let surplus: BTreeSet<u32> = surplus.filter(|number| !transaction.state.is_referred_to(id, *number)).collect();
    if !surplus.is_empty() {
        transaction.edit(id, |secret| secret.versions.retain(|version| !surplus.contains(&version.number)));
        credential::forget(transaction, id, |key, _| surplus.contains(&key.version));
    }
}

fn destroy(transaction: &mut Transaction<'_>, id: &SecretId, number: u32, why: &str) {
    let now_ms = transaction.now_ms;
    transaction.edit(id, |secret| secret.set_version_state(number, VersionState::Destroyed, now_ms));
    let name = transaction.state.secret_name(id).to_owned();
    transaction.audit_event(&Event::Destroyed { versions: Versions::one(&name, number), note: why });
}

impl State {
    /// Why the version's value is still needed; `None` if it can be destroyed.
    pub fn reason_to_keep(&self, id: &SecretId, number: u32) -> Option<String> {
        if let Some(reason) = self.reason_in_use(id, number) {
            return Some(reason);
        }
        if !self.awaits_withdrawal(id, number) {
            return None;
        }
        if self.credential_of(id, number, Kind::Account).is_some_and(Credential::works) {
            return Some("its database account is not disabled yet".to_owned());
        }
        Some("its retire hook has not retired it".to_owned())
    }

    /// What uses the version, or may return to it.
    pub(super) fn reason_in_use(&self, id: &SecretId, number: u32) -> Option<String> {
        if self.secrets().get(id).is_some_and(|secret| secret.current == Some(number)) {
            return Some("it is the current version".to_owned());
        }
        if self.running_rotation(id).is_some_and(|rotation| rotation.from == Some(number)) {
            return Some("the running rotation may return to it".to_owned());
        }
        self.pins(id, number).or_else(|| self.assignments(id, number)).or_else(|| self.holders(id, number))
    }

    fn is_referred_to(&self, id: &SecretId, number: u32) -> bool {
        let has_file = |task: &Task| task.files.iter().any(|file| file.secret == *id && file.version == number);
        self.pins(id, number).is_some()
            || self.file_records_of_version(id, number).next().is_some()
            || self.tasks_with(id).any(has_file)
            || self.rotations_of(id).any(|rotation| rotation.from == Some(number) || rotation.to == number)
    }

    fn pins(&self, id: &SecretId, number: u32) -> Option<String> {
        let pins = |spec: &ServiceSpec| {
            let mut grants = spec.grants.iter();
            grants.any(|grant| grant.secret == *id && grant.pinned == Some(number))
        };
        self.services_with(id).find_map(|service| {
            let name = &service.spec.name;
            if pins(&service.spec) {
                Some(format!("service {name} pins it"))
            } else if service.previous.as_ref().is_some_and(pins) {
                Some(format!("a rollback of service {name} would return to it"))
            } else {
                None
            }
        })
    }

    fn assignments(&self, id: &SecretId, number: u32) -> Option<String> {
        let has_it = |task: &&Task| {
            let mut files = task.files.iter();
            task.is_live() && files.any(|file| file.secret == *id && file.version == number)
        };
        let tasks = self.tasks_with(id).filter(has_it).count();
        (tasks > 0).then(|| format!("in use by {}", counted(tasks, "task")))
    }

    fn holders(&self, id: &SecretId, number: u32) -> Option<String> {
        let held = self.file_records_of_version(id, number);
        let workers: BTreeSet<&NodeId> =
            held.filter(|(_, file_record)| file_record.is_live()).map(|(key, _)| &key.node).collect();
        (!workers.is_empty()).then(|| format!("still held by {}", counted(workers.len(), "worker")))
    }
}

/// Deletes the version's value, and the records of its erased files, so that they do not accumulate with every
/// rotation. The audit chain still has them. A record stays if it was the last version that a running program has read,
/// because the program still has that value in memory.
pub(super) fn destroy_with_file_records(transaction: &mut Transaction<'_>, id: &SecretId, number: u32, why: &str) {
    destroy(transaction, id, number, why);
    let file_records = transaction.state.file_records_of_version(id, number).map(|(key, _)| key);
    for key in file_records.filter(|key| !is_last_read(transaction.state, key)).cloned().collect::<Vec<_>>() {
        transaction.remove_file_record(&key);
    }
}

fn is_last_read(state: &State, key: &FileRecordKey) -> bool {
    let Some(Reading::Read(at_ms)) = state.reading(key) else {
        return false;
    };
    let is_later =
        |other: &FileRecordKey| matches!(state.reading(other), Some(Reading::Read(other_ms)) if other_ms > at_ms);
    let mut others = state.file_records_of_task(&key.task).filter(|(other, _)| other.target == key.target);
    state.tasks().get(&key.task).is_some_and(Task::is_live) && !others.any(|(other, _)| is_later(other))
}
