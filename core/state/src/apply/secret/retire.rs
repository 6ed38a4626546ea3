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
//! - Each run of a hook is a step of [`super::credential`], which decides whether it may begin.

use std::collections::{BTreeMap, BTreeSet};

use super::credential;
use crate::apply::audit::Outcome;
use crate::apply::legacy;
use crate::apply::transaction::Transaction;
use crate::apply::version::{destroy_surplus_versions, every_version};
use crate::command::RetireChange;
use crate::encoding::Feature;
use crate::event::ObjectKey;
use crate::model::credential::{Credential, Kind};
use crate::model::ids::SecretId;
use crate::model::secret::{RetireHook, Secret};
use crate::refusal::Refusal;
use crate::store::State;
use crate::store::indexes::RETIRE_HOOKS;
use crate::validate;

pub(in crate::apply) const RETIRE_FAILED_ACTION: &str = "secret.retire.failed";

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
        self.has_working_credential(id, number) || self.unretired_versions(id).contains(&number)
    }

    /// Refuses the value with this fingerprint if wardroom has invalidated it in the system that issued it, or is doing
    /// so now. An example is a database account that was disabled.
    pub(in crate::apply) fn check_value_not_withdrawn(
        &self,
        secret: &Secret,
        fingerprint: [u8; 32],
    ) -> Result<(), Refusal> {
        self.check_value_works(secret, fingerprint)?;
        // That check reads only credential records. An earlier format records a running hook in the hook itself.
        match self.versions_being_retired(secret).find(|version| version.fingerprint == fingerprint) {
            Some(version) => Err(Refusal::BeingRetired { secret: secret.name.to_string(), version: version.number }),
            None => Ok(()),
        }
    }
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
        RetireChange::Begin { version } => legacy::retire::begin_attempt(transaction, id, *version),
        RetireChange::End { version, error } => {
            legacy::retire::end_attempt(transaction, id, *version, error.as_deref())
        }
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

/// Stores the secret's retire hook, or deletes it if `hook` is `None`. Returns whether anything has changed.
///
/// The secret's `version_index` is left unchanged. Otherwise each retry of the hook would look like a change of the
/// secret, and a change that an operator is about to confirm would be refused as out of date.
pub(in crate::apply) fn store_hook(transaction: &mut Transaction<'_>, id: &SecretId, hook: Option<RetireHook>) -> bool {
    let is_changed = transaction.state.retire_hooks().get(id) != hook.as_ref();
    if is_changed {
        transaction.set_map_entry(RETIRE_HOOKS, |state| &mut state.secrets.retire_hooks, id, hook);
        transaction.emit_change(ObjectKey::Secret(id.clone()));
    }
    is_changed
}
