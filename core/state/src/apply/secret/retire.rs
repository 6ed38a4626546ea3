//! Sets and removes retire hooks, and determines which old values a hook still has to retire. A retire hook is a
//! program that revokes a replaced key at its provider.
//!
//! # Guarantees
//!
//! - An old value is not pruned or destroyed while it waits for the hook, because the hook needs it as its input.
//! - The value of the current version never waits for the hook, even if an old version has the same value.
//! - Versions that were already replaced when the secret got its hook are exempt, unless a running rotation involves
//!   them.
//! - If a revoke, or the removal of the hook or the secret, means that the hook will never get a value, the audit log
//!   says so, because the key may still work.
//!
//! # Assumptions
//!
//! - Since format 8, each run of a hook is a step of [`super::credential`], which decides whether it may begin.
//! - Format 7 recorded the runs here instead. No leader proposes such a run any more, but old log entries must still
//!   give the same state, so the rules for them must not change.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_records::audit::Event;

use super::credential;
use crate::apply::audit::{Outcome, shorten};
use crate::apply::revoke;
use crate::apply::transaction::Transaction;
use crate::apply::version::{destroy_surplus_versions, destroy_with_file_records, every_version};
use crate::command::RetireChange;
use crate::event::ObjectKey;
use crate::model::credential::{Credential, Kind};
use crate::model::file_record::FileRecordKey;
use crate::model::ids::SecretId;
use crate::model::rotation::RotationPhase;
use crate::model::secret::{RetireAttempt, RetireHook, Secret, Version};
use crate::model::unconfirmed_copy::UnconfirmedCopy;
use crate::refusal::Refusal;
use crate::store::indexes::RETIRE_HOOKS;
use crate::store::{Feature, State};
use crate::validate;

const RETIRE_FAILED_ACTION: &str = "secret.retire.failed";

impl State {
    /// The old versions that the secret's retire hook still has to retire. If several have the same value, only the
    /// newest is listed.
    pub fn unretired_versions(&self, id: &SecretId) -> BTreeSet<u32> {
        let Some(hook) = self.retire_hooks().get(id) else { return BTreeSet::new() };
        let Some(secret) = self.secrets().get(id) else { return BTreeSet::new() };

        // Versions are visited oldest first, so a later version with the same value overwrites the entry.
        let mut newest_by_value = BTreeMap::new();
        for version in secret.versions.values() {
            if version.is_old() && !hook.exempt.contains(&version.number) {
                newest_by_value.insert(version.fingerprint, version.number);
            }
        }
        // The current value must keep working, even if an old version has it too.
        if let Some(current) = secret.current_version() {
            newest_by_value.remove(&current.fingerprint);
        }

        // Leave out the keys that the hook has already revoked, and those that an admin has given up on.
        newest_by_value
            .into_values()
            .filter(|number| self.credential_of(id, *number, Kind::Key).is_none_or(Credential::is_open))
            .collect()
    }

    /// Whether a version must be kept because its database account is not disabled yet, or its key is not revoked at
    /// the provider yet.
    ///
    /// The retire hook needs the version's value, and the version's file records show which programs still use the
    /// credential.
    pub(in crate::apply) fn awaits_withdrawal(&self, id: &SecretId, number: u32) -> bool {
        self.credential_of(id, number, Kind::Account).is_some_and(Credential::works)
            || self.credential_of(id, number, Kind::Key).is_some_and(Credential::works)
            || self.unretired_versions(id).contains(&number)
    }

    /// Whether the retire hook has been started for this version and has not finished. Only state format 7 records runs
    /// in this way.
    fn is_retire_attempt_running(&self, id: &SecretId, number: u32) -> bool {
        let Some(hook) = self.retire_hooks().get(id) else { return false };
        hook.attempts.get(&number).is_some_and(|attempt| attempt.is_running)
    }

    /// Whether the retire hook may revoke this version's key at its provider now. This applies only to state format 7;
    /// later formats decide it in the `credential` module.
    pub(in crate::apply) fn may_retire(&self, id: &SecretId, number: u32) -> bool {
        let Some(secret) = self.secrets().get(id) else { return false };
        let old_cluster_may_run = self.outside_held_since_ms().is_some();
        if old_cluster_may_run || !self.unretired_versions(id).contains(&number) {
            return false;
        }
        // An earlier leader has already started the hook for this version. Nothing was allowed to start using the value
        // since then, so it is safe to run the hook again.
        if self.is_retire_attempt_running(id, number) {
            return true;
        }

        // After a failed rotation, the old value may be the only one that works.
        let Some(last_rotation) = self.rotations_of(id).max_by_key(|rotation| rotation.to) else { return false };
        if !matches!(last_rotation.phase, RotationPhase::Done | RotationPhase::RolledBack) {
            return false;
        }
        // The old key may be revoked only if the secret has a current value that replaces it.
        secret.current.is_some()
            && versions_with_same_value(secret, number).all(|version| self.is_unused_by_programs(id, version.number))
    }

    /// Whether nothing in the cluster uses the version, and no running program may have it in memory.
    fn is_unused_by_programs(&self, id: &SecretId, number: u32) -> bool {
        self.reason_in_use(id, number).is_none()
            && !self.file_records_of_version(id, number).any(|(key, _)| self.may_be_in_program(key))
    }

    /// Whether a running program may have the value of this file in memory, even if the file is erased.
    fn may_be_in_program(&self, key: &FileRecordKey) -> bool {
        if let Some(copy) = self.unconfirmed_copy(key).and_then(UnconfirmedCopy::swarm) {
            return copy.running_service().is_some();
        }
        let Some(task) = self.tasks().get(&key.task) else { return false };
        // A task that syncs into a Docker Swarm runs no program. Its copies there have records of their own, see above.
        if task.status.state.is_final() || self.syncs_swarm(task) {
            return false;
        }

        // A program is assumed to hold only the version that it has read last at this path. If two reads have the same
        // time, the file that still exists counts as the later one.
        let last_read = self
            .reads_at_same_target(key)
            .max_by_key(|&(other, read_at_ms)| (read_at_ms, self.file_records()[other].is_live(), other));
        match last_read {
            Some((last_read_key, _)) => last_read_key == key,
            // No read is recorded, but if the worker does not watch the file, the program may still have read it.
            None => self.reading(key).is_none(),
        }
    }

    /// The old versions for which the retire hook is running now. Only state format 7 records runs in this way.
    fn versions_being_retired<'a>(&'a self, secret: &'a Secret) -> impl Iterator<Item = &'a Version> {
        let old_versions = secret.versions.values().filter(|version| version.is_old());
        old_versions.filter(|version| self.is_retire_attempt_running(&secret.id, version.number))
    }

    /// Refuses the value with this fingerprint if wardroom has invalidated it in the system that issued it, or is doing
    /// so now. An example is a database account that was disabled.
    pub(in crate::apply) fn check_value_not_withdrawn(
        &self,
        secret: &Secret,
        fingerprint: [u8; 32],
    ) -> Result<(), Refusal> {
        self.check_value_works(secret, fingerprint)?;
        // That check reads only credential records. Format 7 has none, and records a running retire hook in the hook.
        match self.versions_being_retired(secret).find(|version| version.fingerprint == fingerprint) {
            Some(version) => Err(Refusal::BeingRetired { secret: secret.name.to_string(), version: version.number }),
            None => Ok(()),
        }
    }
}

/// The versions that have the same value as version `number`, including that version itself.
fn versions_with_same_value(secret: &Secret, number: u32) -> impl Iterator<Item = &Version> {
    let fingerprint = secret.versions.get(&number).map(|version| version.fingerprint);
    secret.versions.values().filter(move |version| Some(version.fingerprint) == fingerprint)
}

pub(in crate::apply) fn apply(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    change: &RetireChange,
) -> Result<(), Refusal> {
    transaction.state.require(id)?;
    match change {
        RetireChange::SetHook(Some(name)) => set_hook(transaction, id, name),
        RetireChange::SetHook(None) => remove_hook(transaction, id),
        RetireChange::Begin { version } => begin_attempt(transaction, id, *version),
        RetireChange::End { version, error } => end_attempt(transaction, id, *version, error.as_deref()),
    }
}

/// Sets or replaces the secret's retire hook. Clears earlier failures, so that the leader retries at once.
fn set_hook(transaction: &mut Transaction<'_>, id: &SecretId, name: &str) -> Result<(), Refusal> {
    validate::hook(name)?;
    let secret = transaction.state.require(id)?;
    let mut hook = match transaction.state.retire_hooks().get(id) {
        Some(existing) => existing.clone(),
        None => RetireHook {
            name: String::new(),
            exempt: versions_exempt_from_new_hook(transaction.state, secret),
            attempts: BTreeMap::new(),
        },
    };
    name.clone_into(&mut hook.name);
    // An attempt that is no longer running is the record of a failure.
    hook.attempts.retain(|_, attempt| attempt.is_running);

    credential::clear_failures(transaction, id);
    let is_changed = store_hook(transaction, id, Some(hook));
    if is_changed {
        super::audit_update(transaction, id, format!("retire hook {name}"));
    }
    Ok(())
}

/// Returns the versions that a newly set retire hook will leave alone. These are all old versions, except those that
/// the running rotation is moving from or to.
fn versions_exempt_from_new_hook(state: &State, secret: &Secret) -> BTreeSet<u32> {
    let old_versions = secret.versions.values().filter(|version| version.is_old());
    let mut exempt: BTreeSet<u32> = old_versions.map(|version| version.number).collect();
    if let Some(rotation) = state.running_rotation(&secret.id) {
        exempt.retain(|number| !rotation.involves(*number));
    }
    exempt
}

/// Removes the secret's retire hook, and gives up on the old keys that it has not retired. Their versions no longer
/// wait for the hook, so those beyond the number to keep are destroyed. Refused while the hook runs.
fn remove_hook(transaction: &mut Transaction<'_>, id: &SecretId) -> Result<(), Refusal> {
    let secret = transaction.state.require(id)?;
    let name = secret.name.to_string();
    // Wait for a running hook, except after a restore. The run was then started by the original cluster, and this
    // cluster would never see it end.
    let is_restored = transaction.state.outside_held_since_ms().is_some();
    if let Some(version) = version_with_running_hook(transaction.state, secret)
        && !is_restored
    {
        return Err(Refusal::BeingRetired { secret: name, version });
    }

    let current = secret.current;
    audit_unretired_versions(transaction, id, |number| Some(number) != current, "given up");
    credential::give_up_keys(transaction, id);
    let had_hook = store_hook(transaction, id, None);
    if had_hook {
        transaction.audit("secret.update", name, "no retire hook");
        destroy_surplus_versions(transaction, id);
    }
    Ok(())
}

/// The oldest version for which the retire hook is running.
fn version_with_running_hook(state: &State, secret: &Secret) -> Option<u32> {
    if !state.supports(Feature::CREDENTIALS) {
        return state.versions_being_retired(secret).next().map(|version| version.number);
    }
    let mut credentials = state.credentials_of(&secret.id);
    credentials.find(|(key, credential)| key.kind == Kind::Key && credential.is_running).map(|(key, _)| key.version)
}

/// Records that the leader is about to run the retire hook for a version. Since format 8 this is refused, because runs
/// are recorded in the version's credential instead.
fn begin_attempt(transaction: &mut Transaction<'_>, id: &SecretId, number: u32) -> Result<(), Refusal> {
    if transaction.state.supports(Feature::CREDENTIALS) || !transaction.state.may_retire(id, number) {
        return Err(Refusal::OutOfSequence);
    }
    edit_attempt(transaction, id, number, |attempt| attempt.is_running = true);
    Ok(())
}

/// Records the result of a run of the retire hook. If it succeeded (`error` is `None`), destroys every old version with
/// the retired value.
///
/// Since format 8 this is refused, because runs are recorded in the version's credential instead.
fn end_attempt(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    number: u32,
    error: Option<&str>,
) -> Result<(), Refusal> {
    if transaction.state.supports(Feature::CREDENTIALS) || !transaction.state.is_retire_attempt_running(id, number) {
        return Err(Refusal::OutOfSequence);
    }
    let name = transaction.state.secret_name(id).to_owned();
    let hook = transaction.state.retire_hooks().get(id).cloned().ok_or(Refusal::OutOfSequence)?;

    let Some(error) = error else {
        transaction.audit_event(&Event::Retired { secret: &name, version: number, hook: &hook.name });
        return destroy_retired_value(transaction, id, number, hook);
    };
    let error = shorten(error, 500);
    transaction.audit_outcome(
        RETIRE_FAILED_ACTION,
        name,
        Outcome::Failed,
        format!("v{number}: hook {}: {error}", hook.name),
    );
    let failed_at_ms = transaction.now_ms;
    edit_attempt(transaction, id, number, |attempt| {
        let failures = attempt.failures.saturating_add(1);
        *attempt = RetireAttempt { is_running: false, failures, failed_at_ms, error };
    });
    Ok(())
}

/// Destroys every old version with the same value as version `retired_number`, now that the retire hook has revoked
/// that value at its provider. A version that is in use again is revoked instead.
fn destroy_retired_value(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    retired_number: u32,
    mut hook: RetireHook,
) -> Result<(), Refusal> {
    let secret = transaction.state.require(id)?;
    let old_versions = versions_with_same_value(secret, retired_number).filter(|version| version.is_old());
    let numbers: Vec<u32> = old_versions.map(|version| version.number).collect();

    // Mark the versions as exempt from the hook first. Otherwise `revoke_version` below would warn in the audit log
    // that the hook has not retired them.
    hook.exempt.extend(&numbers);
    store_hook(transaction, id, Some(hook.clone()));

    for number in numbers {
        // An earlier round of this loop may have destroyed the version as a side effect.
        if !is_old_version(transaction.state, id, number) {
            continue;
        }
        // The version may be in use again, for example because a worker reported its file while the hook ran. In that
        // case revoke it instead, which waits until the file is erased.
        if transaction.state.reason_in_use(id, number).is_some() {
            revoke::revoke_version(transaction, id, number)?;
        } else {
            destroy_with_file_records(transaction, id, number, "retired at its provider");
        }
    }

    // The hook needs no entries for the versions that are now revoked or destroyed.
    hook.exempt.retain(|number| is_old_version(transaction.state, id, *number));
    hook.attempts.retain(|number, _| is_old_version(transaction.state, id, *number));
    store_hook(transaction, id, Some(hook));
    Ok(())
}

fn is_old_version(state: &State, id: &SecretId, number: u32) -> bool {
    state.version(id, number).is_some_and(Version::is_old)
}

/// Deletes the hook of a secret that is being removed. Refuses the removal if the hook still has a key to retire.
pub(super) fn remove_hook_with_secret(transaction: &mut Transaction<'_>, id: &SecretId) -> Result<(), Refusal> {
    // The first check covers keys that have a credential record, and the second covers old versions that have none.
    credential::check_keys_are_retired(transaction, id)?;
    if let Some(version) = transaction.state.unretired_versions(id).pop_first() {
        return Err(Refusal::NotRetired { secret: transaction.state.secret_name(id).to_owned(), version });
    }
    // Only a current key without a credential record can be left. It gets a warning, but does not prevent the removal.
    audit_unretired_versions(transaction, id, every_version, "removed");
    store_hook(transaction, id, None);
    Ok(())
}

/// Warns in the audit log about keys that the retire hook will never get to revoke, and that may therefore still work.
/// Does nothing for a secret without a hook.
///
/// The candidates are the current version and the versions that wait for the hook. `is_selected` picks those that are
/// affected, and `cause` says what has happened to them, such as `revoked`.
pub(in crate::apply) fn audit_unretired_versions(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    is_selected: impl Fn(u32) -> bool,
    cause: &str,
) {
    if !transaction.state.retire_hooks().contains_key(id) {
        return;
    }
    let mut numbers: Vec<u32> = transaction.state.unretired_versions(id).into_iter().collect();
    if let Some(current) = transaction.state.current_version_number(id) {
        numbers.push(current);
    }

    for number in numbers {
        // If the key has a credential record, no warning is needed, because that record keeps tracking whether the key
        // gets revoked.
        let has_credential = transaction.state.credential_of(id, number, Kind::Key).is_some();
        if is_selected(number) && !has_credential {
            let name = transaction.state.secret_name(id).to_owned();
            let detail = format!("v{number}: {cause} before it was retired, and may still be valid at its provider");
            transaction.audit_outcome(RETIRE_FAILED_ACTION, name, Outcome::Failed, detail);
        }
    }
}

/// Changes what is recorded about running the secret's retire hook for version `number`: whether it is running, and its
/// failures. Does nothing if the secret has no retire hook.
fn edit_attempt(transaction: &mut Transaction<'_>, id: &SecretId, number: u32, edit: impl FnOnce(&mut RetireAttempt)) {
    let Some(mut hook) = transaction.state.retire_hooks().get(id).cloned() else { return };
    edit(hook.attempts.entry(number).or_default());
    store_hook(transaction, id, Some(hook));
}

/// Stores the secret's retire hook, or deletes it if `hook` is `None`. Returns whether anything has changed.
///
/// The secret's `version_index` is left unchanged. Otherwise each retry of the hook would look like a change of the
/// secret, and a change that an operator is about to confirm would be refused as out of date.
fn store_hook(transaction: &mut Transaction<'_>, id: &SecretId, hook: Option<RetireHook>) -> bool {
    let is_changed = transaction.state.retire_hooks().get(id) != hook.as_ref();
    if is_changed {
        transaction.set_map_entry(RETIRE_HOOKS, |state| &mut state.format7.retire_hooks, id, hook);
        transaction.emit_change(ObjectKey::Secret(id.clone()));
    }
    is_changed
}
