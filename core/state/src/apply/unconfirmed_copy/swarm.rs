//! Follows the values that services of the swarm executor put into a Docker Swarm.
//!
//! The record of a copy is opened when the value is assigned, because the task may die between writing it and reporting
//! that. It passes to each task of the service that reports it, and is closed once a complete report leaves it out.

use wardroom_records::audit::{DOCKER_SWARM, Event, Receipt, ReceiptKind};

use super::set;
use crate::apply::audit::shorten;
use crate::apply::file_record;
use crate::apply::transaction::Transaction;
use crate::command::SwarmReport;
use crate::model::file_record::{FileRecordKey, FileRecordState};
use crate::model::ids::{NodeId, TaskId};
use crate::model::task::TaskState;
use crate::model::unconfirmed_copy::{Holder, SwarmCopy, UnconfirmedCopy};

/// No target of a task contains `..`, so no receipt is about a key with this one.
const TARGET: &str = "../swarm";

/// Opens the record for a file that is assigned, if its task puts it into a Swarm.
pub(in crate::apply) fn expect(transaction: &mut Transaction<'_>, file: &FileRecordKey) {
    let Some(service) = service_of(transaction, &file.task) else { return };
    let mut known = transaction.state.swarm_copies_of(&file.secret);
    if known.any(|(key, copy)| key.version == file.version && copy.service == service) {
        return;
    }
    drop(known);
    let key = FileRecordKey { target: TARGET.to_owned(), ..file.clone() };
    put(transaction, &key, SwarmCopy { service, ..SwarmCopy::default() }, None);
}

/// A rejected task has not written to the Swarm.
pub(in crate::apply) fn forget_if_rejected(transaction: &mut Transaction<'_>, task: &TaskId) {
    if transaction.state.tasks().get(task).is_none_or(|task| task.status.state != TaskState::Rejected) {
        return;
    }
    for key in transaction.file_record_keys_of(task) {
        if swarm_copy(transaction, &key).is_some_and(|copy| copy.swarm_id.is_empty()) {
            remove(transaction, &key);
        }
    }
}

/// Orders the removal of the copy from the Swarm's services, if the key is that of such a copy.
pub(in crate::apply) fn revoke(transaction: &mut Transaction<'_>, key: &FileRecordKey) {
    let Some(mut open) = transaction.state.unconfirmed_copy(key).cloned() else { return };
    if let Holder::Swarm(copy) = &mut open.holder {
        copy.revoked = true;
        set(transaction, key, Some(open));
    }
}

pub(in crate::apply) fn apply_reports(transaction: &mut Transaction<'_>, node: &NodeId, reports: &[SwarmReport]) {
    for report in reports {
        apply_report(transaction, node, report);
    }
}

fn apply_report(transaction: &mut Transaction<'_>, node: &NodeId, report: &SwarmReport) {
    let task =
        transaction.state.tasks().get(&report.task).filter(|task| task.is_live() && task.node.as_ref() == Some(node));
    let Some(service) = task.and_then(|task| service_of(transaction, &task.id)) else { return };
    let is_of_swarm = |copy: &SwarmCopy| copy.swarm_id.is_empty() || copy.swarm_id == report.swarm_id;
    let known = transaction.state.swarm_copies().filter(|(_, copy)| copy.service == service && is_of_swarm(copy));
    let mut known: Vec<(FileRecordKey, SwarmCopy)> = known.map(|(key, copy)| (key.clone(), copy.clone())).collect();

    for ((secret, version), reported) in &report.copies {
        let key = FileRecordKey::new(secret, *version, node, &report.task, TARGET);
        let place = known.iter().position(|(known, _)| known.secret == *secret && known.version == *version);
        let before = place.map(|place| known.swap_remove(place));
        // The copy of a destroyed value has no record only if an admin has written it off.
        if before.is_none() && transaction.state.version_with_value(secret, *version).is_none() {
            continue;
        }
        let (earlier_key, earlier) = before.unzip();
        let earlier = earlier.unwrap_or_default();
        let mut copy = SwarmCopy {
            service: service.clone(),
            swarm_id: report.swarm_id.clone(),
            revoked: earlier.revoked,
            ..reported.clone()
        };
        // A new task does not know what the one before it has found.
        for user in &mut copy.services {
            let before = earlier.services.iter().find(|before| before.name == user.name);
            user.reverted_at_ms = user.reverted_at_ms.max(before.map_or(0, |before| before.reverted_at_ms));
        }
        if earlier_key.as_ref() != Some(&key) || earlier != copy {
            put(transaction, &key, copy.clone(), earlier_key.as_ref());
            audit_changes(transaction, &key, &earlier, &copy);
        }
    }
    for (key, earlier) in known.iter().filter(|_| report.is_complete) {
        if !is_on_its_way(transaction, &report.task, key) {
            audit_changes(transaction, key, earlier, &SwarmCopy::default());
            remove(transaction, key);
        }
    }
}

/// The name of the task's service, if the task has the swarm executor.
fn service_of(transaction: &Transaction<'_>, task: &TaskId) -> Option<String> {
    let task = transaction.state.tasks().get(task).filter(|task| transaction.state.syncs_swarm(task))?;
    Some(transaction.state.services().get(&task.service)?.spec.name.clone())
}

fn swarm_copy<'a>(transaction: &'a Transaction<'_>, key: &FileRecordKey) -> Option<&'a SwarmCopy> {
    transaction.state.unconfirmed_copy(key)?.swarm()
}

/// Whether the task was sent the value, and may have made its report before it got it.
fn is_on_its_way(transaction: &Transaction<'_>, task: &TaskId, copy: &FileRecordKey) -> bool {
    transaction.state.file_records_of_task(task).any(|(key, file_record)| {
        key.secret == copy.secret
            && key.version == copy.version
            && file_record.state == FileRecordState::Pending
            && !file_record.erasure_pending
    })
}

/// Stores the record under `key`, in place of the `earlier` one.
fn put(transaction: &mut Transaction<'_>, key: &FileRecordKey, copy: SwarmCopy, earlier: Option<&FileRecordKey>) {
    let named = earlier.unwrap_or(key);
    let open = UnconfirmedCopy {
        secret_name: transaction.state.name_of_held_secret(named).unwrap_or_default().to_owned(),
        hostname: DOCKER_SWARM.to_owned(),
        task_name: transaction.state.tasks().get(&key.task).map(|task| task.name.clone()).unwrap_or_default(),
        holder: Holder::Swarm(copy),
    };
    let since_ms =
        transaction.state.file_records().get(named).map_or(transaction.now_ms, |file_record| file_record.since_ms);
    if let Some(earlier) = earlier.filter(|earlier| *earlier != key) {
        remove(transaction, earlier);
    }
    set(transaction, key, Some(open));
    if !transaction.state.file_records().contains_key(key) {
        file_record::insert(transaction, key.clone(), FileRecordState::Unconfirmed);
        transaction.edit_file_record(key, |file_record| file_record.since_ms = since_ms);
    }
}

fn remove(transaction: &mut Transaction<'_>, key: &FileRecordKey) {
    set(transaction, key, None);
    transaction.remove_file_record(key);
}

/// Records where the value has arrived and where it has gone: in Docker's store, and in the Swarm's services.
fn audit_changes(transaction: &mut Transaction<'_>, key: &FileRecordKey, before: &SwarmCopy, after: &SwarmCopy) {
    let places = |copy: &SwarmCopy| {
        let store = (!copy.names.is_empty()).then(|| Receipt::SWARM_STORE.to_owned());
        store.into_iter().chain(copy.services.iter().map(|user| shorten(&user.name, 100))).collect::<Vec<_>>()
    };
    let (before, after) = (places(before), places(after));
    let arrived = after.iter().filter(|place| !before.contains(place)).map(|place| (ReceiptKind::Delivery, place));
    let gone = before.iter().filter(|place| !after.contains(place)).map(|place| (ReceiptKind::Erasure, place));
    let secret = transaction.state.name_of_held_secret(key).unwrap_or_default().to_owned();
    for (kind, place) in arrived.chain(gone) {
        let receipt = Receipt {
            kind,
            has_failed: false,
            secret: &secret,
            version: key.version,
            hostname: DOCKER_SWARM,
            task: place,
            note: "as Docker reports; not verified",
        };
        transaction.audit_event(&Event::Receipt(receipt));
    }
}
