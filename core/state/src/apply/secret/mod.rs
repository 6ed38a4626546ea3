//! Creates and removes secrets, and changes their settings: labels, maximum age, lease, retention and schedule.
//!
//! Removing a secret deletes all its values. It is therefore refused while a service, a live task or a Docker Swarm
//! uses the secret, and while a retire hook still needs one of its values. Pending erasures and open credentials
//! outlive the secret, so that its files are still erased and its database accounts are still disabled.

pub(super) mod credential;
pub(super) mod credential_notes;
pub(super) mod retire;

use std::collections::BTreeSet;

use super::audit::{ChangeList, Outcome, counted, format_duration, shorten};
use super::transaction::Transaction;
use super::version::{destroy_surplus_versions, every_version, forget_expiries_and_same_value_notes};
use super::{check_unchanged, file_record};
use crate::command::{CreateSecret, NewVersion, UpdateRetention, UpdateSecret};
use crate::encoding::Feature;
use crate::model::credential::{Kind, is_same_role};
use crate::model::ids::{RotationId, SecretId, ServiceId, TaskId};
use crate::model::secret::{Schedule, Secret, Version, VersionState, Versions, is_sensitive};
use crate::model::service::Service;
use crate::refusal::{Noun, Refusal};
use crate::store::State;
use crate::store::indexes::ROTATE_HOURS;
use crate::validate;

/// The number of superseded versions that a new secret keeps for a rollback.
const KEEP_VERSIONS: u32 = 5;
const FIRST_VERSION: u32 = 1;

pub(super) fn create(transaction: &mut Transaction<'_>, new: &CreateSecret) -> Result<(), Refusal> {
    let CreateSecret { id, name, .. } = new;
    validate::secret_name(name)?;
    check_size(name, &new.version)?;
    if let Some(schedule) = &new.schedule {
        check_schedule(schedule, new.max_age_ms)?;
    }
    if transaction.state.secrets().contains_key(id) {
        return Err(Refusal::IdTaken { noun: Noun::Secret, id: id.to_string() });
    }
    if transaction.state.secret_named(&name.to_lowercase()).is_some() {
        return Err(Refusal::NameTaken { noun: Noun::Secret, name: name.clone() });
    }

    let mut versions = Versions::default();
    versions.insert(build_version(transaction, &new.version, FIRST_VERSION, name));
    let secret = Secret {
        id: id.clone(),
        name: name.as_str().into(),
        labels: new.labels.clone(),
        current: Some(FIRST_VERSION),
        versions,
        max_age_ms: new.max_age_ms,
        keep_versions: KEEP_VERSIONS,
        // No time limit on how long a disconnected worker keeps the value, nor on how long old versions are kept.
        lease_ms: 0,
        keep_ms: 0,
        template: new.template,
        schedule: new.schedule.clone().map(Box::new),
        schedule_failure: None,
        created_at_ms: transaction.now_ms,
        updated_at_ms: transaction.now_ms,
        version_index: transaction.index,
    };
    transaction.insert(id.clone(), secret);
    transaction.audit("secret.create", name, format!("v1, {} bytes", new.version.size));
    Ok(())
}

pub(super) fn check_size(name: &str, version: &NewVersion) -> Result<(), Refusal> {
    validate::value_size(name, usize::try_from(version.size).unwrap_or(usize::MAX))
}

/// Builds the version that is about to become current.
pub(super) fn build_version(transaction: &Transaction<'_>, new: &NewVersion, number: u32, name: &str) -> Version {
    Version {
        id: new.id.clone(),
        number,
        name: name.into(),
        size: new.size,
        state: VersionState::Current,
        state_since_ms: transaction.now_ms,
        created_at_ms: transaction.now_ms,
        created_by: transaction.actor.name.as_str().into(),
        encrypted: Some(new.encrypted.clone()),
        receipt_digest: new.receipt_digest,
        fingerprint: new.fingerprint,
    }
}

/// Removes a secret with all its versions, orders the erasure of its files, and marks its database accounts for
/// withdrawal. Refused while the secret is in use, or while its retire hook has not retired all its keys.
pub(super) fn remove(transaction: &mut Transaction<'_>, id: &SecretId) -> Result<(), Refusal> {
    let secret = transaction.state.require(id)?;
    let name = secret.name.to_string();
    let version_count = secret.versions.len();
    check_unused_by_services(transaction.state, secret)?;
    check_unused_in_swarms(transaction.state, secret)?;
    retire::remove_hook_with_secret(transaction, id)?;

    let rollback_note = drop_rollback_specs_using(transaction, id);
    remove_from_tasks(transaction, id);
    remove_rotations(transaction, id);
    let pending_count = order_erasure_of_all_files(transaction, id, &name);
    forget_expiries_and_same_value_notes(transaction, id);
    credential_notes::forget_secret(transaction, id);
    transaction.set_map_entry(ROTATE_HOURS, |state| &mut state.secrets.rotate_hours, id, None);

    credential::list_both_accounts_for_withdrawal(transaction, id);
    credential::revoke(transaction, id, every_version);
    transaction.remove(id);
    credential::forget_finished_of_removed_secret(transaction, id);

    let erasure_note = if pending_count == 0 {
        String::new()
    } else {
        format!(", {} owed", counted(pending_count, "erasure receipt"))
    };
    let detail = format!("{}{erasure_note}{rollback_note}", counted(version_count, "version"));
    transaction.audit("secret.remove", name, detail);
    Ok(())
}

/// Refuses if a service grants the secret, if a live task has it, or if an unfinished update may be rolled back to a
/// spec that grants it.
fn check_unused_by_services(state: &State, secret: &Secret) -> Result<(), Refusal> {
    let mut users: Vec<&Service> =
        state.services_with(&secret.id).filter(|service| service.spec.grants_secret(&secret.id)).collect();
    let only_previous = users.is_empty();
    // During an update, tasks of the previous spec still read the secret.
    let live_tasks = state.tasks_with(&secret.id).filter(|task| task.is_live());
    users.extend(live_tasks.filter_map(|task| state.services().get(&task.service)));

    // If nothing uses the secret now, look for services that have it only in their previous spec.
    if users.is_empty() {
        users.extend(state.services_with(&secret.id).filter(|service| service.has_unfinished_update()));
    }
    if users.is_empty() {
        return Ok(());
    }

    let names: BTreeSet<String> = users.into_iter().map(|service| service.spec.name.clone()).collect();
    Err(Refusal::SecretInUse { secret: secret.name.to_string(), services: names.into_iter().collect(), only_previous })
}

/// Refuses the removal of a secret while containers in a Docker Swarm run with one of its values, unless that value is
/// revoked.
///
/// Those containers keep running even if wardroom no longer syncs the secret, and removing the secret would disable the
/// database accounts that they use.
fn check_unused_in_swarms(state: &State, secret: &Secret) -> Result<(), Refusal> {
    for (_, copy) in state.swarm_copies_of(&secret.id) {
        if !copy.revoked
            && let Some(service) = copy.running_service()
        {
            return Err(Refusal::SecretInSwarm { secret: secret.name.to_string(), service: service.to_owned() });
        }
    }
    Ok(())
}

/// Deletes the previous spec of each service whose previous spec uses the secret. A later rollback is then refused,
/// instead of restoring a spec with a missing secret.
///
/// Returns a note for the audit record that names these services, such as `, no way back for web`.
fn drop_rollback_specs_using(transaction: &mut Transaction<'_>, id: &SecretId) -> String {
    // The caller has checked that no current spec uses the secret, so these services have it only in the previous one.
    let services = transaction.state.services_with(id).map(|service| (service.id.clone(), service.spec.name.clone()));
    let (service_ids, mut names): (Vec<ServiceId>, Vec<String>) = services.unzip();
    for service_id in &service_ids {
        transaction.edit(service_id, |service| service.previous = None);
    }

    if names.is_empty() {
        return String::new();
    }
    names.sort();
    format!(", no way back for {}", shorten(&names.join(", "), 300))
}

/// Removes the secret's files from the tasks that still list them.
fn remove_from_tasks(transaction: &mut Transaction<'_>, id: &SecretId) {
    let tasks: Vec<TaskId> = transaction.state.tasks_with(id).map(|task| task.id.clone()).collect();
    for task in tasks {
        transaction.edit(&task, |task| task.files.retain(|file| file.secret != *id));
        file_record::update_insertions(transaction, &task);
    }
}

fn remove_rotations(transaction: &mut Transaction<'_>, id: &SecretId) {
    let rotations: Vec<RotationId> = transaction.state.rotations_of(id).map(|rotation| rotation.id.clone()).collect();
    for rotation in rotations {
        transaction.remove_rotation(&rotation);
    }
}

/// Orders the erasure of all files of a secret that is being removed, and returns how many erasures workers still have
/// to confirm.
///
/// The records of those files outlive the secret, so its `name` is stored in them. The other file records are deleted,
/// except those of unconfirmed copies, which `remove_file_record` keeps.
fn order_erasure_of_all_files(transaction: &mut Transaction<'_>, id: &SecretId, name: &str) -> usize {
    let keys: Vec<_> = transaction.state.file_records_of_secret(id).map(|(key, _)| key.clone()).collect();
    let mut pending_count = 0;
    for key in keys {
        let needs_receipt = file_record::order_erasure(transaction, &key);
        if needs_receipt {
            pending_count += 1;
            transaction.edit_file_record(&key, |file_record| file_record.note_removed_secret(name));
        } else {
            transaction.remove_file_record(&key);
        }
    }
    pending_count
}

/// Changes a secret's labels, maximum age, number of versions to keep, and lease. Unused old versions beyond the new
/// number to keep are destroyed at once.
pub(super) fn update(transaction: &mut Transaction<'_>, new: &UpdateSecret) -> Result<(), Refusal> {
    let secret = transaction.state.require(&new.secret)?;
    check_unchanged(secret.version_index, new.expected)?;
    if let Some(lease_ms) = new.lease_ms {
        validate::lease(lease_ms)?;
    }
    let changes = describe_update(transaction.state, secret, new);
    if changes.is_empty() {
        return Ok(());
    }

    transaction.edit(&new.secret, |secret| {
        if let Some(labels) = &new.labels {
            secret.labels.clone_from(labels);
        }
        secret.max_age_ms = new.max_age_ms.unwrap_or(secret.max_age_ms);
        secret.keep_versions = new.keep_versions.unwrap_or(secret.keep_versions);
        secret.lease_ms = new.lease_ms.unwrap_or(secret.lease_ms);
    });
    audit_update(transaction, &new.secret, changes.join());
    destroy_surplus_versions(transaction, &new.secret);
    Ok(())
}

/// Lists the settings that an update changes, for the audit record.
fn describe_update(state: &State, secret: &Secret, new: &UpdateSecret) -> ChangeList {
    let mut changes = ChangeList::default();
    if let Some(labels) = &new.labels
        && *labels != secret.labels
    {
        changes.push("new labels".to_owned());
        if state.supports(Feature::AUDIT_OF_SENSITIVE_LABEL) {
            changes.push_if_changed("sensitive", is_sensitive(&secret.labels), Some(is_sensitive(labels)), |flag| {
                flag.to_string()
            });
        }
    }
    changes.push_if_changed("max age", secret.max_age_ms, new.max_age_ms, duration_or_none);
    changes.push_if_changed("versions kept", secret.keep_versions, new.keep_versions, |count| count.to_string());
    changes.push_if_changed("lease", secret.lease_ms, new.lease_ms, duration_or_none);
    changes
}

/// Changes how long a secret keeps old versions, and the schedule that creates new ones.
pub(super) fn update_retention(transaction: &mut Transaction<'_>, new: &UpdateRetention) -> Result<(), Refusal> {
    let secret = transaction.state.require(&new.secret)?;
    check_unchanged(secret.version_index, new.expected)?;
    // In `new.schedule`, `None` keeps the schedule, `Some(None)` removes it, and `Some(Some(_))` replaces it.
    if let Some(Some(schedule)) = &new.schedule {
        check_schedule(schedule, secret.max_age_ms)?;
    }

    let old_schedule = secret.schedule.as_deref();
    let new_schedule = match &new.schedule {
        Some(requested) => requested.as_ref(),
        None => old_schedule,
    };
    let is_schedule_changed = new_schedule != old_schedule;
    let is_role_changed = is_schedule_changed && !follow_same_role(old_schedule, new_schedule);
    let mut changes = ChangeList::default();
    changes.push_if_changed("old versions kept for", secret.keep_ms, new.keep_ms, duration_or_none);
    if is_schedule_changed {
        changes.push(format!("next value by {}", describe_schedule(new_schedule)));
    }
    if changes.is_empty() {
        return Ok(());
    }

    let new_schedule = new_schedule.cloned();
    if is_role_changed && !transaction.state.supports(Feature::DATABASE_CHECKS) {
        forget_accounts_in_use(transaction, &new.secret);
    }
    transaction.edit(&new.secret, |secret| {
        secret.keep_ms = new.keep_ms.unwrap_or(secret.keep_ms);
        if is_schedule_changed {
            secret.schedule = new_schedule.map(Box::new);
            secret.schedule_failure = None;
        }
    });
    audit_update(transaction, &new.secret, changes.join());
    Ok(())
}

/// Whether both schedules fetch their values from the same database role at the same source.
fn follow_same_role(old: Option<&Schedule>, new: Option<&Schedule>) -> bool {
    match (old, new) {
        (Some(Schedule::Follow { from: old_path, .. }), Some(Schedule::Follow { from: new_path, .. })) => {
            is_same_role(old_path, new_path)
        }
        _ => false,
    }
}

/// Stops tracking the database accounts that are in use, so that wardroom will not disable them. Earlier formats do
/// this when the secret stops getting its values from their database role.
///
/// These are the accounts of the current version, and of the version that a running rotation may roll back to.
fn forget_accounts_in_use(transaction: &mut Transaction<'_>, id: &SecretId) {
    let current = transaction.state.current_version_number(id);
    let rollback_target = transaction.state.running_rotation(id).and_then(|rotation| rotation.from);
    credential::forget(transaction, id, |key, _| {
        key.kind == Kind::Account && (Some(key.version) == current || Some(key.version) == rollback_target)
    });
}

/// Sets the hours during which the secret may be rotated automatically when it reaches its maximum age. `None` allows
/// any time.
pub(super) fn set_rotate_hours(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    hours: Option<&str>,
) -> Result<(), Refusal> {
    transaction.state.require(id)?;
    if transaction.state.rotate_hours(id) != hours {
        transaction.set_map_entry(ROTATE_HOURS, |state| &mut state.secrets.rotate_hours, id, hours.map(str::to_owned));
        transaction.mark_changed(id);
        audit_update(transaction, id, format!("rotation hours {}", shorten(hours.unwrap_or("any"), 200)));
    }
    Ok(())
}

fn audit_update(transaction: &mut Transaction<'_>, id: &SecretId, detail: String) {
    let name = transaction.state.secret_name(id).to_owned();
    transaction.audit("secret.update", name, detail);
}

fn duration_or_none(ms: u64) -> String {
    if ms == 0 { "none".to_owned() } else { format_duration(ms) }
}

/// Checks that the schedule is valid, and that the secret has a maximum age if the schedule rotates by age.
fn check_schedule(schedule: &Schedule, max_age_ms: u64) -> Result<(), Refusal> {
    validate::schedule(schedule)?;
    if max_age_ms == 0 && schedule.rotates_by_age() {
        return Err(Refusal::ScheduleWithoutAge);
    }
    Ok(())
}

/// Describes what creates a secret's next value automatically, such as `hook NAME`, for the audit record.
fn describe_schedule(schedule: Option<&Schedule>) -> String {
    match schedule {
        None => "nobody".to_owned(),
        Some(Schedule::Generate(length)) => format!("a generator of {length} characters"),
        Some(Schedule::Hook(name)) => format!("hook {name}"),
        // This source is not polled, because it creates a new value on every request.
        Some(Schedule::Follow { from, every_ms: 0 }) => format!("new ones from {from}"),
        Some(Schedule::Follow { from, every_ms }) => format!("{from}, asked every {}", format_duration(*every_ms)),
    }
}

/// Records why a scheduled rotation failed. An empty reason clears the last failure. Does nothing for a secret without
/// a schedule.
pub(super) fn note_schedule_failure(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    reason: &str,
) -> Result<(), Refusal> {
    let secret = transaction.state.require(id)?;
    let Some(schedule) = secret.schedule.as_deref() else {
        return Ok(());
    };
    let follows_source = matches!(schedule, Schedule::Follow { .. });
    let name = secret.name.to_string();
    let reason = shorten(reason, 500);
    if reason.is_empty() {
        transaction.edit(id, |secret| secret.schedule_failure = None);
        transaction.audit("source.back", name, "");
        return Ok(());
    }

    let failure = Box::new((transaction.now_ms, reason.clone()));
    transaction.edit(id, |secret| secret.schedule_failure = Some(failure));
    if follows_source {
        transaction.audit_outcome("source.failed", name, Outcome::Failed, reason);
    } else {
        transaction.audit_outcome("rotation.failed", name, Outcome::Failed, format!("scheduled: {reason}"));
    }
    Ok(())
}
