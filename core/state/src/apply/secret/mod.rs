//! Creates and removes secrets, and changes how they are kept: labels, ages, lease, old versions, and how new values
//! are made.

pub(super) mod credential;
pub(super) mod retire;

use std::collections::BTreeSet;

use super::audit::{Outcome, counted, describe_setting_change, format_duration, shorten};
use super::transaction::Transaction;
use super::version::{destroy_surplus_versions, destroy_with_file_records, forget_value_metadata};
use super::{check_unchanged, file_record};
use crate::command::{CreateSecret, NewVersion, UpdateRetention, UpdateSecret};
use crate::model::credential::{Kind, is_same_role};
use crate::model::ids::{SecretId, ServiceId, TaskId};
use crate::model::secret::{Schedule, Secret, Version, VersionState, Versions, is_sensitive};
use crate::model::service::{Service, ServiceSpec, UpdateState, UpdateStatus};
use crate::refusal::{Noun, Refusal};
use crate::store::State;
use crate::store::indexes::ROTATE_HOURS;
use crate::validate;

/// The number of superseded versions that a new secret keeps for a rollback.
const KEEP_VERSIONS: u32 = 5;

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
    versions.insert(build_version(transaction, &new.version, 1, name));
    let secret = Secret {
        id: id.clone(),
        name: name.as_str().into(),
        labels: new.labels.clone(),
        current: Some(1),
        versions,
        max_age_ms: new.max_age_ms,
        keep_versions: KEEP_VERSIONS,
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

/// Removes a secret. Refused while a spec uses it, while a running update may return to a spec that does, or while a
/// task still runs with such a spec. Services whose update is over lose their previous spec if it has the secret, so
/// that a later rollback is refused as a whole. Also refused while a key has not been retired by its hook.
pub(super) fn remove(transaction: &mut Transaction<'_>, id: &SecretId) -> Result<(), Refusal> {
    let secret = transaction.state.require(id)?;
    let name = secret.name.to_string();
    let versions = secret.versions.len();
    if let Some(refusal) = in_use(transaction.state, secret).or_else(|| in_swarm(transaction.state, secret)) {
        return Err(refusal);
    }
    retire::remove_hook_with_secret(transaction, id)?;
    let lost = drop_previous_specs(transaction, id);
    let tasks: Vec<TaskId> = transaction.state.tasks_with(id).map(|task| task.id.clone()).collect();
    for task in tasks {
        transaction.edit(&task, |task| task.files.retain(|file| file.secret != *id));
        file_record::update_insertions(transaction, &task);
    }
    let rotations: Vec<_> = transaction.state.rotations_of(id).map(|rotation| rotation.id.clone()).collect();
    for rotation in rotations {
        transaction.remove_rotation(&rotation);
    }
    let owing = keep_unconfirmed_file_records(transaction, id, &name);
    forget_value_metadata(transaction, id);
    transaction.set_entry(ROTATE_HOURS, |state| &mut state.format8.rotate_hours, id, None);
    credential::include_other_account(transaction, id);
    credential::revoke(transaction, id, |_| true);
    transaction.remove(id);
    credential::keep_only_open(transaction, id);
    let erasure_pending =
        if owing == 0 { String::new() } else { format!(", {} owed", counted(owing, "erasure receipt")) };
    transaction.audit("secret.remove", name, format!("{}{erasure_pending}{lost}", counted(versions, "version")));
    Ok(())
}

fn in_use(state: &State, secret: &Secret) -> Option<Refusal> {
    let grants = |spec: &ServiceSpec| spec.grants.iter().any(|grant| grant.secret == secret.id);
    let mut now: Vec<&Service> = state.services_with(&secret.id).filter(|service| grants(&service.spec)).collect();
    // During an update, tasks of the previous spec still read the secret.
    let live = state.tasks_with(&secret.id).filter(|task| task.is_live());
    now.extend(live.filter_map(|task| state.services().get(&task.service)));
    let only_previous = now.is_empty();
    if only_previous {
        now.extend(state.services_with(&secret.id).filter(|service| may_return_to_previous_spec(service)));
    }
    let services: BTreeSet<String> = now.into_iter().map(|service| service.spec.name.clone()).collect();
    let services: Vec<String> = services.into_iter().collect();
    (!services.is_empty()).then(|| Refusal::SecretInUse { secret: secret.name.to_string(), services, only_previous })
}

/// A Docker Swarm runs on after a secret is no longer synced, and a removal would close its database accounts.
fn in_swarm(state: &State, secret: &Secret) -> Option<Refusal> {
    let mut copies = state.swarm_copies_of(&secret.id).filter(|(_, copy)| !copy.revoked);
    let service = copies.find_map(|(_, copy)| copy.running_service())?;
    Some(Refusal::SecretInSwarm { secret: secret.name.to_string(), service: service.to_owned() })
}

/// Whether the service's update is still running, so that it may need the previous spec.
pub(super) fn may_return_to_previous_spec(service: &Service) -> bool {
    let over = |status: &UpdateStatus| matches!(status.state, UpdateState::Completed | UpdateState::RollbackCompleted);
    service.update_status.as_ref().is_some_and(|status| !over(status))
}

/// Deletes the previous spec of services whose previous spec has the secret. Returns their names, as `, no way back for
/// web`.
fn drop_previous_specs(transaction: &mut Transaction<'_>, id: &SecretId) -> String {
    let services = transaction.state.services_with(id).map(|service| (service.id.clone(), service.spec.name.clone()));
    let (services, mut names): (Vec<ServiceId>, Vec<String>) = services.unzip();
    for service in &services {
        transaction.edit(service, |service| service.previous = None);
    }
    if names.is_empty() {
        return String::new();
    }
    names.sort();
    format!(", no way back for {}", shorten(&names.join(", "), 300))
}

/// Keeps the holdings of workers that have not confirmed the erasure, even after the secret itself is removed.
fn keep_unconfirmed_file_records(transaction: &mut Transaction<'_>, id: &SecretId, name: &str) -> usize {
    let keys: Vec<_> = transaction.state.file_records_of_secret(id).map(|(key, _)| key.clone()).collect();
    let mut owing = 0;
    for key in keys {
        if file_record::order_erasure(transaction, &key) {
            owing += 1;
            transaction.edit_file_record(&key, |file_record| file_record.note_removed_secret(name));
        } else {
            transaction.remove_file_record(&key);
        }
    }
    owing
}

pub(super) fn update(transaction: &mut Transaction<'_>, new: &UpdateSecret) -> Result<(), Refusal> {
    let secret = transaction.state.require(&new.secret)?;
    check_unchanged(secret.version_index, new.expected)?;
    new.lease_ms.map_or(Ok(()), validate::lease)?;
    // The text of a record is hashed, and earlier formats do not have this part.
    let sensitive = new.labels.as_ref().filter(|_| transaction.state.format() >= 8).map(is_sensitive);
    let details = [
        new.labels.as_ref().filter(|labels| **labels != secret.labels).map(|_| "new labels".to_owned()),
        describe_setting_change("sensitive", is_sensitive(&secret.labels), sensitive, |is| is.to_string()),
        describe_setting_change("max age", secret.max_age_ms, new.max_age_ms, time_or_none),
        describe_setting_change("versions kept", secret.keep_versions, new.keep_versions, |count| count.to_string()),
        describe_setting_change("lease", secret.lease_ms, new.lease_ms, time_or_none),
    ];
    let is_changed = record(transaction, &new.secret, details, |secret| {
        if let Some(labels) = &new.labels {
            secret.labels.clone_from(labels);
        }
        secret.max_age_ms = new.max_age_ms.unwrap_or(secret.max_age_ms);
        secret.keep_versions = new.keep_versions.unwrap_or(secret.keep_versions);
        secret.lease_ms = new.lease_ms.unwrap_or(secret.lease_ms);
    });
    if is_changed {
        destroy_surplus_versions(transaction, &new.secret);
    }
    Ok(())
}

pub(super) fn update_retention(transaction: &mut Transaction<'_>, new: &UpdateRetention) -> Result<(), Refusal> {
    let secret = transaction.state.require(&new.secret)?;
    check_unchanged(secret.version_index, new.expected)?;
    if let Some(Some(schedule)) = &new.schedule {
        check_schedule(schedule, secret.max_age_ms)?;
    }
    let schedule = new.schedule.as_ref().filter(|schedule| schedule.as_ref() != secret.schedule.as_deref());
    if schedule.is_some_and(|schedule| !has_same_accounts(secret, schedule.as_ref())) {
        let running = transaction.state.running_rotation(&new.secret);
        let stays_valid = [secret.current, running.and_then(|rotation| rotation.from)];
        credential::forget(transaction, &new.secret, |key, _| {
            key.kind == Kind::Account && stays_valid.contains(&Some(key.version))
        });
    }
    let secret = transaction.state.require(&new.secret)?;
    let origin = schedule.map(|schedule| schedule.as_ref().map_or_else(|| "nobody".to_owned(), describe_schedule));
    let details = [
        describe_setting_change("old versions kept for", secret.keep_ms, new.keep_ms, time_or_none),
        origin.map(|origin| format!("next value by {origin}")),
    ];
    record(transaction, &new.secret, details, |secret| {
        secret.keep_ms = new.keep_ms.unwrap_or(secret.keep_ms);
        if let Some(schedule) = schedule {
            secret.schedule = schedule.clone().map(Box::new);
            secret.schedule_failure = None;
        }
    });
    Ok(())
}

fn has_same_accounts(secret: &Secret, schedule: Option<&Schedule>) -> bool {
    match (secret.schedule.as_deref(), schedule) {
        (Some(Schedule::Follow { from: before, .. }), Some(Schedule::Follow { from, .. })) => {
            is_same_role(before, from)
        }
        _ => false,
    }
}

pub(super) fn set_rotate_hours(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    hours: Option<&str>,
) -> Result<(), Refusal> {
    transaction.state.require(id)?;
    if transaction.state.rotate_hours(id) != hours {
        transaction.set_entry(ROTATE_HOURS, |state| &mut state.format8.rotate_hours, id, hours.map(str::to_owned));
        record(transaction, id, [Some(format!("rotation hours {}", shorten(hours.unwrap_or("any"), 200)))], |_| {});
    }
    Ok(())
}

/// Makes a change that has words for the audit chain. Returns whether there were any.
fn record<const N: usize>(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    details: [Option<String>; N],
    edit: impl FnOnce(&mut Secret),
) -> bool {
    let details: Vec<String> = details.into_iter().flatten().collect();
    if !details.is_empty() {
        transaction.edit(id, edit);
        transaction.audit("secret.update", transaction.state.secret_name(id).to_owned(), details.join(", "));
    }
    !details.is_empty()
}

fn time_or_none(ms: u64) -> String {
    if ms == 0 { "none".to_owned() } else { format_duration(ms) }
}

/// A scheduled value is created at the maximum age, so the schedule needs one.
fn check_schedule(schedule: &Schedule, max_age_ms: u64) -> Result<(), Refusal> {
    validate::schedule(schedule)?;
    if max_age_ms == 0 && schedule.needs_age() {
        return Err(Refusal::ScheduleWithoutAge);
    }
    Ok(())
}

fn describe_schedule(schedule: &Schedule) -> String {
    match schedule {
        Schedule::Generate(length) => format!("a generator of {length} characters"),
        Schedule::Hook(name) => format!("hook {name}"),
        Schedule::Follow { from, every_ms: 0 } => format!("new ones from {from}"),
        Schedule::Follow { from, every_ms } => format!("{from}, asked every {}", format_duration(*every_ms)),
    }
}

/// Records why a scheduled rotation failed. An empty reason clears the last failure. Does nothing for a secret without
/// a schedule.
pub(super) fn note_failure(transaction: &mut Transaction<'_>, id: &SecretId, reason: &str) -> Result<(), Refusal> {
    let secret = transaction.state.require(id)?;
    let Some(schedule) = secret.schedule.as_deref() else {
        return Ok(());
    };
    let follows = matches!(schedule, Schedule::Follow { .. });
    let name = secret.name.to_string();
    let reason = shorten(reason, 500);
    let now_ms = transaction.now_ms;
    let failure = (!reason.is_empty()).then(|| Box::new((now_ms, reason.clone())));
    transaction.edit(id, |secret| secret.schedule_failure = failure);
    match reason.as_str() {
        "" => transaction.audit("source.back", name, ""),
        _ if follows => transaction.audit_outcome("source.failed", name, Outcome::Failed, reason),
        _ => transaction.audit_outcome("rotation.failed", name, Outcome::Failed, format!("scheduled: {reason}")),
    }
    Ok(())
}

/// Destroys these versions, all of them or none.
pub(super) fn destroy(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    versions: &[u32],
    why: &str,
) -> Result<(), Refusal> {
    let secret = transaction.state.require(id)?;
    for number in versions {
        check_spare(transaction.state, secret, *number)?;
    }
    let why = shorten(why, 200);
    for number in versions {
        // A version may be listed twice.
        if transaction.state.version(id, *number).is_some_and(|version| version.encrypted.is_some()) {
            destroy_with_file_records(transaction, id, *number, &why);
        }
    }
    Ok(())
}

fn check_spare(state: &State, secret: &Secret, number: u32) -> Result<(), Refusal> {
    let name = secret.name.to_string();
    let version = number;
    let Some(found) = secret.versions.get(&number) else {
        return Err(Refusal::VersionNotFound { secret: name, version });
    };
    if found.encrypted.is_none() {
        return Err(Refusal::VersionGone { secret: name, version });
    }
    let need = state.reason_to_keep(&secret.id, number);
    need.map_or(Ok(()), |need| Err(Refusal::VersionNeeded { secret: name, version, need }))
}
