//! Records the runs of retire hooks as format 7 did: in the hook itself. Later formats record each run as a step of a
//! credential, and no leader proposes these commands any more.

use wardroom_records::audit::Event;

use crate::apply::audit::{Outcome, shorten};
use crate::apply::revoke;
use crate::apply::secret::retire::{RETIRE_FAILED_ACTION, store_hook};
use crate::apply::transaction::Transaction;
use crate::apply::version::destroy_with_file_records;
use crate::encoding::Feature;
use crate::model::file_record::FileRecordKey;
use crate::model::ids::SecretId;
use crate::model::rotation::RotationPhase;
use crate::model::secret::{RetireAttempt, RetireHook, Secret, Version};
use crate::model::unconfirmed_copy::UnconfirmedCopy;
use crate::refusal::Refusal;
use crate::store::State;

impl State {
    /// Whether the retire hook has been started for this version and has not finished.
    fn is_retire_attempt_running(&self, id: &SecretId, number: u32) -> bool {
        let Some(hook) = self.retire_hooks().get(id) else { return false };
        hook.attempts.get(&number).is_some_and(|attempt| attempt.is_running)
    }

    /// Whether the retire hook may revoke this version's key at its provider now.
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

    /// The old versions for which the retire hook is running now.
    pub(in crate::apply) fn versions_being_retired<'a>(
        &'a self,
        secret: &'a Secret,
    ) -> impl Iterator<Item = &'a Version> {
        let old_versions = secret.versions.values().filter(|version| version.is_old());
        old_versions.filter(|version| self.is_retire_attempt_running(&secret.id, version.number))
    }
}

/// The versions that have the same value as version `number`, including that version itself.
fn versions_with_same_value(secret: &Secret, number: u32) -> impl Iterator<Item = &Version> {
    let fingerprint = secret.versions.get(&number).map(|version| version.fingerprint);
    secret.versions.values().filter(move |version| Some(version.fingerprint) == fingerprint)
}

/// Records that the leader is about to run the retire hook for a version.
pub(in crate::apply) fn begin_attempt(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    number: u32,
) -> Result<(), Refusal> {
    if transaction.state.supports(Feature::CREDENTIALS) || !transaction.state.may_retire(id, number) {
        return Err(Refusal::OutOfSequence);
    }
    edit_attempt(transaction, id, number, |attempt| attempt.is_running = true);
    Ok(())
}

/// Records the result of a run of the retire hook. If it succeeded (`error` is `None`), destroys every old version with
/// the retired value.
pub(in crate::apply) fn end_attempt(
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

/// Changes what is recorded about running the secret's retire hook for version `number`: whether it is running, and its
/// failures. Does nothing if the secret has no retire hook.
fn edit_attempt(transaction: &mut Transaction<'_>, id: &SecretId, number: u32, edit: impl FnOnce(&mut RetireAttempt)) {
    let Some(mut hook) = transaction.state.retire_hooks().get(id).cloned() else { return };
    edit(hook.attempts.entry(number).or_default());
    store_hook(transaction, id, Some(hook));
}
