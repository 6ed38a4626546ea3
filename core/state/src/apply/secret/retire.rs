//! Sets and removes retire hooks, and says which old values they are owed.
//!
//! Format 7 records the runs of a hook here. Logs of that format must give the same state as ever, so its rules stay,
//! but no leader proposes such a run any more: since format 8, runs are steps of [`super::credential`].

use std::collections::{BTreeMap, BTreeSet};

use wardroom_records::audit::Event;

use super::credential;
use crate::apply::audit::{Outcome, shorten};
use crate::apply::revoke;
use crate::apply::transaction::Transaction;
use crate::apply::version::{destroy_surplus_versions, destroy_with_file_records};
use crate::command::RetireChange;
use crate::event::ObjectKey;
use crate::model::credential::{Credential, Kind};
use crate::model::file_record::{FileRecordKey, Reading};
use crate::model::ids::SecretId;
use crate::model::rotation::RotationPhase;
use crate::model::secret::{RetireAttempt, RetireHook, Secret, Version};
use crate::model::unconfirmed_copy::UnconfirmedCopy;
use crate::refusal::Refusal;
use crate::store::State;
use crate::store::indexes::RETIRE_HOOKS;
use crate::validate;

const FAILED: &str = "secret.retire.failed";

impl State {
    /// The versions that the secret's hook still has to retire: the newest of each old value.
    pub fn unretired(&self, id: &SecretId) -> BTreeSet<u32> {
        let found = self.retire_hooks().get(id).and_then(|hook| Some((hook, self.secrets().get(id)?)));
        let Some((hook, secret)) = found else { return BTreeSet::new() };
        let old = secret.versions.values().filter(|it| it.is_old() && !hook.exempt.contains(&it.number));
        let mut by_value: BTreeMap<_, _> = old.map(|version| (version.fingerprint, version.number)).collect();
        if let Some(current) = secret.current.and_then(|number| secret.versions.get(&number)) {
            by_value.remove(&current.fingerprint);
        }
        let is_erasure_pending =
            |number: &u32| self.credential_of(id, *number, Kind::Key).is_none_or(Credential::is_open);
        by_value.into_values().filter(is_erasure_pending).collect()
    }

    /// Whether the version has to stay until its account is disabled or its hook has run. Its holdings say which
    /// programs use it.
    pub(in crate::apply) fn awaits_withdrawal(&self, id: &SecretId, number: u32) -> bool {
        let works = |kind| self.credential_of(id, number, kind).is_some_and(Credential::works);
        works(Kind::Account) || works(Kind::Key) || self.unretired(id).contains(&number)
    }

    fn retire_attempt(&self, id: &SecretId, number: u32) -> Option<&RetireAttempt> {
        self.retire_hooks().get(id)?.attempts.get(&number)
    }

    /// Whether format 7 lets the hook run for this version now.
    pub(in crate::apply) fn may_retire(&self, id: &SecretId, number: u32) -> bool {
        let Some(secret) = self.secrets().get(id) else { return false };
        if self.outside_held_since_ms().is_some() || !self.unretired(id).contains(&number) {
            return false;
        }
        // An earlier leader has begun the run, and nothing could use the value since.
        if self.retire_attempt(id, number).is_some_and(|attempt| attempt.is_running) {
            return true;
        }
        // After a rotation that has failed, the old value may be the only one that works.
        let last = self.rotations_of(id).max_by_key(|rotation| rotation.to);
        let is_settled = last.is_some_and(|it| matches!(it.phase, RotationPhase::Done | RotationPhase::RolledBack));
        let is_unused = |version: &Version| {
            let mut file_records = self.file_records_of_version(id, version.number);
            self.reason_in_use(id, version.number).is_none()
                && !file_records.any(|(key, _)| self.may_be_in_program(key))
        };
        is_settled && secret.current.is_some() && with_value_of(secret, number).all(is_unused)
    }

    /// Whether a running program has read this version last, or may have, even though its file is gone.
    fn may_be_in_program(&self, key: &FileRecordKey) -> bool {
        if let Some(copy) = self.unconfirmed_copy(key).and_then(UnconfirmedCopy::swarm) {
            return copy.running_service().is_some();
        }
        if self.tasks().get(&key.task).is_none_or(|task| task.status.state.is_final() || self.syncs_swarm(task)) {
            return false;
        }
        let versions = self.file_records_of_task(&key.task).filter(|(other, _)| other.target == key.target);
        let reads = versions.filter_map(|(other, file_record)| match self.reading(other)? {
            Reading::Read(at_ms) => Some((at_ms, file_record.is_live(), other)),
            Reading::Watched => None,
        });
        reads.max().map_or_else(|| self.reading(key).is_none(), |(.., last)| last == key)
    }

    /// The versions for which the hook runs now.
    fn being_retired<'a>(&'a self, secret: &'a Secret) -> impl Iterator<Item = &'a Version> {
        let attempts = self.retire_hooks().get(&secret.id).into_iter().flat_map(|hook| &hook.attempts);
        let running = attempts.filter(|(_, attempt)| attempt.is_running);
        running.filter_map(|(number, _)| secret.versions.get(number)).filter(|version| version.is_old())
    }

    /// Refuses a value that no longer works, or that is being retired.
    pub(in crate::apply) fn check_value_not_withdrawn(
        &self,
        secret: &Secret,
        fingerprint: [u8; 32],
    ) -> Result<(), Refusal> {
        self.check_value_works(secret, fingerprint)?;
        let same = self.being_retired(secret).find(|version| version.fingerprint == fingerprint);
        same.map_or(Ok(()), |it| Err(Refusal::BeingRetired { secret: secret.name.to_string(), version: it.number }))
    }
}

fn with_value_of(secret: &Secret, number: u32) -> impl Iterator<Item = &Version> {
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
        _ if transaction.state.format() >= 8 => Err(Refusal::OutOfSequence),
        RetireChange::Begin { version } if transaction.state.may_retire(id, *version) => {
            edit_attempt(transaction, id, *version, |attempt| attempt.is_running = true);
            Ok(())
        }
        RetireChange::End { version, error }
            if transaction.state.retire_attempt(id, *version).is_some_and(|attempt| attempt.is_running) =>
        {
            end(transaction, id, *version, error.as_deref())
        }
        RetireChange::Begin { .. } | RetireChange::End { .. } => Err(Refusal::OutOfSequence),
    }
}

fn set_hook(transaction: &mut Transaction<'_>, id: &SecretId, name: &str) -> Result<(), Refusal> {
    validate::hook(name)?;
    let secret = transaction.state.require(id)?;
    let mut hook = transaction.state.retire_hooks().get(id).cloned().unwrap_or_else(|| {
        let rotation = transaction.state.running_rotation(id);
        let is_rotating = |number: &u32| rotation.is_some_and(|it| it.from == Some(*number) || it.to == *number);
        let old = secret.versions.values().filter(|version| version.is_old()).map(|version| version.number);
        let exempt = old.filter(|number| !is_rotating(number)).collect();
        RetireHook { name: String::new(), exempt, attempts: BTreeMap::new() }
    });
    name.clone_into(&mut hook.name);
    hook.attempts.retain(|_, attempt| attempt.is_running);
    credential::retry(transaction, id);
    if store(transaction, id, Some(hook)) {
        transaction.audit("secret.update", transaction.state.secret_name(id).to_owned(), format!("retire hook {name}"));
    }
    Ok(())
}

fn remove_hook(transaction: &mut Transaction<'_>, id: &SecretId) -> Result<(), Refusal> {
    let secret = transaction.state.require(id)?;
    let name = secret.name.to_string();
    // In a restored cluster the run is that of the old one, and would not end here.
    if let Some(version) = running_version(transaction.state, secret)
        && transaction.state.outside_held_since_ms().is_none()
    {
        return Err(Refusal::BeingRetired { secret: name, version });
    }
    let current = secret.current;
    audit_unretired_versions(transaction, id, |number| Some(number) != current, "given up");
    credential::give_up_keys(transaction, id);
    if store(transaction, id, None) {
        transaction.audit("secret.update", name, "no retire hook");
        destroy_surplus_versions(transaction, id);
    }
    Ok(())
}

/// The version for which the hook runs now.
fn running_version(state: &State, secret: &Secret) -> Option<u32> {
    if state.format() < 8 {
        return state.being_retired(secret).next().map(|version| version.number);
    }
    let mut credentials = state.credentials_of(&secret.id);
    credentials.find(|(key, credential)| key.kind == Kind::Key && credential.is_running).map(|(key, _)| key.version)
}

fn end(transaction: &mut Transaction<'_>, id: &SecretId, number: u32, error: Option<&str>) -> Result<(), Refusal> {
    let secret = transaction.state.require(id)?;
    let name = secret.name.to_string();
    let same: Vec<u32> = with_value_of(secret, number).filter(|it| it.is_old()).map(|it| it.number).collect();
    let mut hook = transaction.state.retire_hooks().get(id).cloned().ok_or(Refusal::OutOfSequence)?;
    if let Some(error) = error {
        let error = shorten(error, 500);
        transaction.audit_outcome(FAILED, name, Outcome::Failed, format!("v{number}: hook {}: {error}", hook.name));
        let failed_at_ms = transaction.now_ms;
        edit_attempt(transaction, id, number, |attempt| {
            let failures = attempt.failures.saturating_add(1);
            *attempt = RetireAttempt { is_running: false, failures, failed_at_ms, error };
        });
        return Ok(());
    }
    transaction.audit_event(&Event::Retired { secret: &name, version: number, hook: &hook.name });
    // First, so that these versions do not count as lost below.
    hook.exempt.extend(&same);
    store(transaction, id, Some(hook.clone()));
    let is_old = |state: &State, number: u32| state.version(id, number).is_some_and(Version::is_old);
    for number in same {
        if !is_old(transaction.state, number) {
            continue;
        }
        // A worker may have reported the file again meanwhile.
        if transaction.state.reason_in_use(id, number).is_some() {
            revoke::apply(transaction, id, Some(number), None)?;
        } else {
            destroy_with_file_records(transaction, id, number, "retired at its provider");
        }
    }
    hook.exempt.retain(|number| is_old(transaction.state, *number));
    hook.attempts.retain(|number, _| is_old(transaction.state, *number));
    store(transaction, id, Some(hook));
    Ok(())
}

/// Refuses to remove a secret with old values that are not retired.
pub(super) fn remove_hook_with_secret(transaction: &mut Transaction<'_>, id: &SecretId) -> Result<(), Refusal> {
    credential::check_keys_are_retired(transaction, id)?;
    if let Some(version) = transaction.state.unretired(id).pop_first() {
        return Err(Refusal::NotRetired { secret: transaction.state.secret_name(id).to_owned(), version });
    }
    audit_unretired_versions(transaction, id, |_| true, "removed");
    store(transaction, id, None);
    Ok(())
}

/// Records that the hook will not get these versions, if they are current or wait for it.
pub(in crate::apply) fn audit_unretired_versions(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    is_lost: impl Fn(u32) -> bool,
    how: &str,
) {
    let Some(secret) =
        transaction.state.secrets().get(id).filter(|_| transaction.state.retire_hooks().contains_key(id))
    else {
        return;
    };
    let erasure_pending = transaction.state.unretired(id).into_iter().chain(secret.current);
    // A credential has a record that says what has become of it.
    let lost = erasure_pending
        .filter(|number| is_lost(*number) && transaction.state.credential_of(id, *number, Kind::Key).is_none());
    for number in lost.collect::<Vec<u32>>() {
        let detail = format!("v{number}: {how} before it was retired, and may still be valid at its provider");
        transaction.audit_outcome(FAILED, transaction.state.secret_name(id).to_owned(), Outcome::Failed, detail);
    }
}

fn edit_attempt(transaction: &mut Transaction<'_>, id: &SecretId, number: u32, edit: impl FnOnce(&mut RetireAttempt)) {
    let Some(mut hook) = transaction.state.retire_hooks().get(id).cloned() else { return };
    edit(hook.attempts.entry(number).or_default());
    store(transaction, id, Some(hook));
}

/// Returns whether anything has changed. The secret's `version_index` stays, so that a retry does not invalidate the
/// plan that an operator is reading.
fn store(transaction: &mut Transaction<'_>, id: &SecretId, hook: Option<RetireHook>) -> bool {
    let is_changed = transaction.state.retire_hooks().get(id) != hook.as_ref();
    if is_changed {
        transaction.set_entry(RETIRE_HOOKS, |state| &mut state.format7.retire_hooks, id, hook);
        transaction.emit_change(ObjectKey::Secret(id.clone()));
    }
    is_changed
}
