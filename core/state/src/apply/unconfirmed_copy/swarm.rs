//! Tracks the secret values that wardroom has copied into a Docker Swarm. The copies are made by sync services, which
//! are services with the swarm executor.
//!
//! # Guarantees
//!
//! - The record of a copy is opened when the value is assigned, because the task may die after writing the value and
//!   before reporting it.
//! - The record belongs to the service's name, not to one task. It moves to whichever live task reports the copy.
//! - This module closes a record only if a complete report omits the copy and the value is not on its way to the task,
//!   or if the task was rejected before any report.
//! - The record of a revoked value is opened again if the task reports that its name is back in the Swarm.
//!
//! # Assumptions
//!
//! - The task reports what Docker tells it. wardroom cannot verify deliveries or erasures inside the Swarm, and the
//!   audit records say so.

use wardroom_records::audit::{DOCKER_SWARM, Event, Receipt, ReceiptKind};

use super::{remove, store};
use crate::apply::audit::shorten;
use crate::apply::file_record;
use crate::apply::transaction::Transaction;
use crate::command::SwarmReport;
use crate::encoding::Feature;
use crate::model::file_record::{FileRecordKey, FileRecordState};
use crate::model::ids::{NodeId, TaskId};
use crate::model::task::TaskState;
use crate::model::unconfirmed_copy::{Holder, SwarmCopy, UnconfirmedCopy};

/// The placeholder that is used as the target (file name) in the record of a copy in a Docker Swarm. No real target
/// contains `..`, so a worker's receipt can never refer to this record.
const SWARM_TARGET: &str = "../swarm";

/// If the task of a newly assigned file will copy its value into a Docker Swarm, creates a record for that copy. Does
/// nothing if the task's service already has a record for this version.
pub(in crate::apply) fn track_expected_copy(transaction: &mut Transaction<'_>, file: &FileRecordKey) {
    let Some(service) = sync_service_name(transaction, &file.task) else { return };
    let has_record = transaction
        .state
        .swarm_copies_of(&file.secret)
        .any(|(key, copy)| key.version == file.version && copy.service == service);
    if has_record {
        return;
    }
    let key = FileRecordKey { target: SWARM_TARGET.to_owned(), ..file.clone() };
    store_swarm_copy(transaction, &key, SwarmCopy { service, ..SwarmCopy::default() }, None);
}

/// If the worker has rejected the task, stops tracking the Swarm copies that were expected from it but never reported.
/// A rejected task never ran, so it wrote nothing to the Swarm.
pub(in crate::apply) fn forget_copies_of_rejected_task(transaction: &mut Transaction<'_>, task: &TaskId) {
    let is_rejected = transaction.state.tasks().get(task).is_some_and(|task| task.status.state == TaskState::Rejected);
    if !is_rejected {
        return;
    }
    for key in transaction.file_record_keys_of(task) {
        // The id of the Swarm is empty until the first report about the copy.
        if swarm_copy(transaction, &key).is_some_and(|copy| copy.swarm_id.is_empty()) {
            remove(transaction, &key);
        }
    }
}

/// Marks a Swarm copy as revoked, so that the sync task takes it away from the Swarm's services. Does nothing if the
/// key is not that of a Swarm copy.
pub(in crate::apply) fn revoke(transaction: &mut Transaction<'_>, key: &FileRecordKey) {
    let Some(mut record) = transaction.state.unconfirmed_copy(key).cloned() else { return };
    if let Holder::Swarm(copy) = &mut record.holder {
        copy.revoked = true;
        store(transaction, key, Some(record));
    }
}

pub(in crate::apply) fn apply_reports(transaction: &mut Transaction<'_>, node: &NodeId, reports: &[SwarmReport]) {
    for report in reports {
        apply_report(transaction, node, report);
    }
}

/// What the state said about a secret value in a Docker Swarm before the worker's current report was applied.
struct RecordedCopy {
    key: FileRecordKey,
    copy: SwarmCopy,
}

/// Updates the records of a service's copies in a Docker Swarm from what one of its tasks has found there. Ignores the
/// report unless that task is live and runs on the reporting node.
fn apply_report(transaction: &mut Transaction<'_>, node: &NodeId, report: &SwarmReport) {
    let Some(task) = transaction.state.tasks().get(&report.task) else { return };
    if !task.is_live() || task.node.as_ref() != Some(node) {
        return;
    }
    let Some(service) = sync_service_name(transaction, &task.id) else { return };

    // Each copy that the report mentions is taken out of this list.
    let mut unreported = recorded_copies(transaction, &service, &report.swarm_id);
    for ((secret, version), reported) in &report.copies {
        let key = FileRecordKey::new(secret, *version, node, &report.task, SWARM_TARGET);
        let position = unreported.iter().position(|recorded| recorded.key.has_same_version(&key));
        let recorded = position.map(|position| unreported.swap_remove(position));
        let is_deleted = transaction.state.version_with_value(secret, *version).is_none();
        // In a report, `revoked` means that another client has created the name of a revoked value again.
        let is_restored = is_deleted && reported.revoked && transaction.state.supports(Feature::RESTORED_SWARM_COPIES);
        // Any other copy that has no record and whose value is deleted must be one that an admin has told us to stop
        // tracking. Do not start to track it again.
        if recorded.is_none() && is_deleted && !is_restored {
            continue;
        }
        let copy = SwarmCopy {
            service: service.clone(),
            swarm_id: report.swarm_id.clone(),
            revoked: is_restored,
            ..reported.clone()
        };
        update_record(transaction, &key, copy, recorded);
    }

    // A copy that a complete report omits is gone from the Swarm, unless the task has yet to receive the value.
    if report.is_complete {
        for RecordedCopy { key, copy } in &unreported {
            if !is_being_delivered(transaction, &report.task, key) {
                audit_changes(transaction, key, copy, &SwarmCopy::default());
                remove(transaction, key);
            }
        }
    }
}

/// Returns the recorded copies that `service` has made in the Swarm `swarm_id`. Copies that no report has mentioned yet
/// are included, because their Swarm is not known.
fn recorded_copies(transaction: &Transaction<'_>, service: &str, swarm_id: &str) -> Vec<RecordedCopy> {
    transaction
        .state
        .swarm_copies()
        .filter(|(_, copy)| copy.service == service && (copy.swarm_id.is_empty() || copy.swarm_id == swarm_id))
        .map(|(key, copy)| RecordedCopy { key: key.clone(), copy: copy.clone() })
        .collect()
}

/// Stores what a worker has reported about a secret value in a Docker Swarm, replacing the earlier record (`recorded`)
/// if there is one. Audits where in the Swarm the value has appeared or disappeared.
fn update_record(
    transaction: &mut Transaction<'_>,
    key: &FileRecordKey,
    mut copy: SwarmCopy,
    recorded: Option<RecordedCopy>,
) {
    let (old_key, old_copy) = match recorded {
        Some(recorded) => (Some(recorded.key), recorded.copy),
        None => (None, SwarmCopy::default()),
    };

    // A report cannot undo a revocation.
    copy.revoked |= old_copy.revoked;
    // `reverted_at_ms` is when a service of the Swarm was last found back on an earlier version of the secret, or 0.
    // Keep the later time, because a new task does not know what its predecessor found.
    for service in &mut copy.services {
        let old_reverted_at_ms = match old_copy.services.iter().find(|old| old.name == service.name) {
            Some(old) => old.reverted_at_ms,
            None => 0,
        };
        service.reverted_at_ms = service.reverted_at_ms.max(old_reverted_at_ms);
    }

    let is_new_or_moved = old_key.as_ref() != Some(key);
    if is_new_or_moved || old_copy != copy {
        store_swarm_copy(transaction, key, copy.clone(), old_key.as_ref());
        audit_changes(transaction, key, &old_copy, &copy);
    }
}

/// Returns the name of the task's service if the task syncs secrets into a Docker Swarm, and `None` for any other task.
fn sync_service_name(transaction: &Transaction<'_>, task: &TaskId) -> Option<String> {
    let task = transaction.state.tasks().get(task)?;
    if !transaction.state.syncs_swarm(task) {
        return None;
    }
    Some(transaction.state.services().get(&task.service)?.spec.name.clone())
}

fn swarm_copy<'a>(transaction: &'a Transaction<'_>, key: &FileRecordKey) -> Option<&'a SwarmCopy> {
    transaction.state.unconfirmed_copy(key)?.swarm()
}

/// Whether the secret version in `copy_key` is still being delivered to the task. If so, the task may yet copy it into
/// its Docker Swarm, although its last report does not list it there.
fn is_being_delivered(transaction: &Transaction<'_>, task: &TaskId, copy_key: &FileRecordKey) -> bool {
    let mut file_records = transaction.state.file_records_of_task(task);
    file_records.any(|(key, file_record)| key.has_same_version(copy_key) && file_record.is_being_delivered())
}

/// Stores the record of a copy in a Docker Swarm under `key`. If `old_key` is given, the record is moved from there,
/// and keeps the time at which the copy was first recorded.
fn store_swarm_copy(
    transaction: &mut Transaction<'_>,
    key: &FileRecordKey,
    copy: SwarmCopy,
    old_key: Option<&FileRecordKey>,
) {
    let old_key = old_key.unwrap_or(key);
    let secret_name = match transaction.state.secret_name_of_file(old_key) {
        Some(name) => name.to_owned(),
        // A revoked name can return after its secret was removed.
        None => copy.names.first().cloned().unwrap_or_default(),
    };
    let record = UnconfirmedCopy {
        secret_name,
        hostname: DOCKER_SWARM.to_owned(),
        task_name: transaction.state.tasks().get(&key.task).map_or_default(|task| task.name.clone()),
        holder: Holder::Swarm(copy),
    };
    let since_ms = match transaction.state.file_records().get(old_key) {
        Some(file_record) => file_record.since_ms,
        None => transaction.now_ms,
    };

    if old_key != key {
        remove(transaction, old_key);
    }
    store(transaction, key, Some(record));
    if !transaction.state.file_records().contains_key(key) {
        file_record::insert(transaction, key.clone(), FileRecordState::Unconfirmed);
        transaction.edit_file_record(key, |file_record| file_record.since_ms = since_ms);
    }
}

/// Audits a delivery for each location in the Swarm that has gained the value, and an erasure for each that has lost
/// it.
fn audit_changes(transaction: &mut Transaction<'_>, key: &FileRecordKey, old: &SwarmCopy, new: &SwarmCopy) {
    let old_locations = locations(old);
    let new_locations = locations(new);
    for location in &new_locations {
        if !old_locations.contains(location) {
            audit_location(transaction, key, ReceiptKind::Delivery, location);
        }
    }
    for location in &old_locations {
        if !new_locations.contains(location) {
            audit_location(transaction, key, ReceiptKind::Erasure, location);
        }
    }
}

/// Lists where in the Swarm the value is: Docker's secret store, if it is stored there under any name, and each of the
/// Swarm's services that has it.
fn locations(copy: &SwarmCopy) -> Vec<String> {
    let mut locations = Vec::new();
    if !copy.names.is_empty() {
        locations.push(Receipt::SWARM_STORE.to_owned());
    }
    locations.extend(copy.services.iter().map(|service| shorten(&service.name, 100)));
    locations
}

/// Audits a delivery or an erasure in a Docker Swarm as a receipt, with `location` in place of a task's name.
fn audit_location(transaction: &mut Transaction<'_>, key: &FileRecordKey, kind: ReceiptKind, location: &str) {
    let secret = transaction.state.secret_name_of_file(key).unwrap_or_default().to_owned();
    let receipt = Receipt {
        kind,
        has_failed: false,
        secret: &secret,
        version: key.version,
        hostname: DOCKER_SWARM,
        task: location,
        note: "as Docker reports; not verified",
    };
    transaction.audit_event(&Event::Receipt(receipt));
}
