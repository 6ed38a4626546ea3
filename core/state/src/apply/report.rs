//! Applies a worker's report, and ignores what is not about its own tasks and files. A compromised worker therefore
//! cannot report for other nodes.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_records::audit::ReceiptKind;

use super::audit::{Outcome, shorten};
use super::file_record::{add_insertion, is_needed, mark_erased, mark_undelivered_as_erased, order_erasure_of_task};
use super::transaction::Transaction;
use super::{suspect_machine, unconfirmed_copy, version};
use crate::command::{ReadReceipt, Receipt, TaskReport};
use crate::model::file_record::{FileRecord, FileRecordKey, FileRecordState, Reading};
use crate::model::ids::{NodeId, TaskId};
use crate::model::task::{Task, TaskState, TaskStatus};
use crate::model::unconfirmed_copy::Syncing;
use crate::refusal::Refusal;

const MISMATCH: &str = "the bytes read back are not this version's";

pub(super) fn apply(
    transaction: &mut Transaction<'_>,
    node: &NodeId,
    tasks: &[TaskReport],
    receipts: &[Receipt],
    inventory: bool,
    syncing: &BTreeMap<TaskId, Syncing>,
) -> Result<(), Refusal> {
    transaction.state.require(node)?;
    let (stuck, others): (Vec<&Receipt>, Vec<&Receipt>) =
        receipts.iter().partition(|receipt| may_be_failed_erasure(receipt, tasks));
    for receipt in others.iter().filter(|receipt| receipt.state == FileRecordState::Present) {
        add_insertion(transaction, &key_in(node, receipt));
    }
    for receipt in others {
        apply_receipt(transaction, node, receipt);
    }
    if inventory {
        apply_inventory(transaction, node, receipts);
    }
    for report in tasks {
        apply_task_status(transaction, node, report, syncing.get(&report.task));
    }
    // Files that never arrived were marked as erased when their task ended. Other failed files still exist on the
    // worker.
    for receipt in stuck {
        apply_receipt(transaction, node, receipt);
    }
    let erased = receipts.iter().filter(|receipt| receipt.state == FileRecordState::Erased);
    let erased = erased.map(|receipt| key_in(node, receipt));
    for key in erased.clone() {
        expect_again(transaction, &key);
    }
    suspect_machine::note_erasures(transaction, node, erased);
    Ok(())
}

/// A worker that reaches no manager for a whole lease erases its files, even those that it should still have. They will
/// be delivered again, so the holding is pending from now on, and a revoke waits for another receipt.
fn expect_again(transaction: &mut Transaction<'_>, key: &FileRecordKey) {
    let is_erased = |file_record: &FileRecord| file_record.state == FileRecordState::Erased;
    if transaction.state.file_records().get(key).is_some_and(is_erased) && is_claimed(transaction, key) {
        transaction.edit_file_record(key, |file_record| file_record.state = FileRecordState::Pending);
    }
}

/// Whether the file is still to be delivered. Reports that it is missing are ignored until then.
fn awaits_delivery(transaction: &Transaction<'_>, key: &FileRecordKey) -> bool {
    let pending =
        |file_record: &FileRecord| file_record.state == FileRecordState::Pending && !file_record.erasure_pending;
    transaction.state.file_records().get(key).is_some_and(pending) && is_claimed(transaction, key)
}

/// Whether the receipt may report a failed erasure. A rejected task failed to get its files, so it has none to erase.
fn may_be_failed_erasure(receipt: &Receipt, tasks: &[TaskReport]) -> bool {
    let rejected = |report: &TaskReport| report.task == receipt.task && report.state == TaskState::Rejected;
    receipt.state == FileRecordState::Failed && !tasks.iter().any(rejected)
}

fn apply_receipt(transaction: &mut Transaction<'_>, node: &NodeId, receipt: &Receipt) {
    let key = key_in(node, receipt);
    if !transaction.state.file_records().contains_key(&key) || transaction.state.unconfirmed_copy(&key).is_some() {
        return;
    }
    let known = transaction.state.secrets().contains_key(&key.secret);
    match receipt.state {
        FileRecordState::Pending | FileRecordState::Unconfirmed => {}
        FileRecordState::Present | FileRecordState::Failed if !known => {
            note_unverified(transaction, &key, receipt.state)
        }
        FileRecordState::Erased if awaits_delivery(transaction, &key) => {}
        FileRecordState::Erased => mark_erased(transaction, &key, &describe_erasure(&key, &receipt.message)),
        FileRecordState::Failed => failed(transaction, &key, &shorten(&receipt.message, 500)),
        FileRecordState::Present if proves(transaction, &key, receipt) => present(transaction, &key),
        FileRecordState::Present => failed(transaction, &key, MISMATCH),
    }
}

/// Records that a file of a removed secret has arrived, although its value can no longer be verified. As long as it was
/// pending, it would count as erased without a receipt. Since format 6.
fn note_unverified(transaction: &mut Transaction<'_>, key: &FileRecordKey, state: FileRecordState) {
    let is_pending = transaction
        .state
        .file_records()
        .get(key)
        .is_some_and(|file_record| file_record.state == FileRecordState::Pending);
    if is_pending && transaction.state.format() >= 6 {
        transaction.edit_file_record(key, |file_record| file_record.state = state);
    }
}

fn key_in(node: &NodeId, receipt: &Receipt) -> FileRecordKey {
    FileRecordKey::new(&receipt.secret, receipt.version, node, &receipt.task, &receipt.target)
}

fn proves(transaction: &Transaction<'_>, key: &FileRecordKey, receipt: &Receipt) -> bool {
    let version = transaction.state.version(&key.secret, key.version);
    version.is_some_and(|version| receipt.digest == Some(version.receipt_digest))
}

fn present(transaction: &mut Transaction<'_>, key: &FileRecordKey) {
    let Some(file_record) = transaction.state.file_records().get(key) else {
        return;
    };
    if file_record.state == FileRecordState::Present && file_record.verified {
        return;
    }
    // A worker that cannot watch files says nothing, so what was known while there was no file no longer holds.
    let is_expanded_at_last =
        file_record.state == FileRecordState::Failed && transaction.state.is_template(&key.secret);
    if is_expanded_at_last
        && transaction.state.format() >= 8
        && transaction.state.reading(key) == Some(Reading::Watched)
    {
        transaction.set_reading(key, None);
    }
    change(transaction, key, FileRecordState::Present, "");
    transaction.audit_receipt(ReceiptKind::Delivery, key, Outcome::Ok, &format!("{}, proven", describe_target(key)));
    erase_undelivered(transaction, key);
}

fn failed(transaction: &mut Transaction<'_>, key: &FileRecordKey, message: &str) {
    let Some(file_record) = transaction.state.file_records().get(key) else {
        return;
    };
    let task = transaction.state.tasks().get(&key.task);
    let ended_without = !file_record.is_live() && task.is_none_or(|task| task.status.state.is_final());
    let is_known = file_record.state == FileRecordState::Failed && file_record.message == message;
    if is_known || ended_without {
        return;
    }
    // A template that was never expanded has no file, so its worker will report no reads of it.
    let was_never_written = file_record.state == FileRecordState::Pending && transaction.state.is_template(&key.secret);
    if was_never_written && transaction.state.format() >= 8 && transaction.state.reading(key).is_none() {
        transaction.set_reading(key, Some(Reading::Watched));
    }
    change(transaction, key, FileRecordState::Failed, message);
    let detail = format!("{}: {message}", describe_target(key));
    transaction.audit_receipt(ReceiptKind::Delivery, key, Outcome::Failed, &detail);
}

/// Records that the file is there, or may be. If its task does not need it, it has to be erased, so a version that was
/// destroyed because all its files were erased is not destroyed any more.
fn change(transaction: &mut Transaction<'_>, key: &FileRecordKey, state: FileRecordState, message: &str) {
    let is_needed = is_needed(transaction, key);
    transaction.edit_file_record(key, |file_record| {
        file_record.state = state;
        file_record.verified = state == FileRecordState::Present;
        file_record.erasure_pending |= !is_needed;
        message.clone_into(&mut file_record.message);
    });
    if transaction.state.file_records().get(key).is_some_and(|file_record| file_record.erasure_pending) {
        version::reopen_revocation(transaction, &key.secret, key.version);
    }
}

/// Marks versions as erased that were assigned and removed before the worker received them, so that it sends no receipt
/// for them. A receipt for the version that has replaced them at the same target proves that they are not there.
fn erase_undelivered(transaction: &mut Transaction<'_>, now_there: &FileRecordKey) {
    // A receipt may be late, and whatever was assigned after its file may still be on the way to the worker.
    let is_current = is_needed(transaction, now_there);
    let was_replaced = |key: &FileRecordKey| {
        transaction.state.format() < 8
            || is_current && key.secret == now_there.secret && key.version < now_there.version
    };
    let unseen = transaction.state.file_records_of_task(&now_there.task).filter(|(key, file_record)| {
        let other = key.target == now_there.target && *key != now_there;
        other && file_record.state == FileRecordState::Pending && file_record.erasure_pending && was_replaced(key)
    });
    let keys: Vec<FileRecordKey> = unseen.map(|(key, _)| key.clone()).collect();
    for key in keys {
        mark_erased(transaction, &key, &format!("{}, replaced before it arrived", describe_target(&key)));
    }
}

/// Marks files as erased that are missing in the worker's inventory. Files that the worker could not erase count as
/// present.
fn apply_inventory(transaction: &mut Transaction<'_>, node: &NodeId, receipts: &[Receipt]) {
    let there = |state| matches!(state, FileRecordState::Present | FileRecordState::Failed);
    let present = receipts.iter().filter(|receipt| there(receipt.state));
    let named: BTreeSet<FileRecordKey> = present.map(|receipt| key_in(node, receipt)).collect();
    suspect_machine::note_inventory(transaction, node, &named);
    let missing = transaction
        .state
        .file_records_on(node)
        .filter(|(key, file_record)| file_record.is_live() && !named.contains(key));
    let missing: Vec<FileRecordKey> = missing.map(|(key, _)| key.clone()).collect();
    for key in missing {
        let claimed = is_claimed(transaction, &key);
        let state = transaction.state.file_records().get(&key).map(|file_record| file_record.state);
        let unseen = state == Some(FileRecordState::Pending);
        // An inventory does not repeat why a file is missing, so the reason has to stay.
        if claimed && state == Some(FileRecordState::Failed) && transaction.state.format() >= 7 {
            continue;
        }
        // The leader may have sent the file after the worker had listed its files. If it is withdrawn meanwhile, the
        // worker confirms the erasure, or the leader does so for a file that it has not sent.
        if unseen && (claimed || transaction.state.format() >= 5) {
            continue;
        }
        mark_erased(transaction, &key, &format!("{}, not in the worker's inventory", describe_target(&key)));
        if claimed {
            // The task still needs the file, so it will be delivered again.
            transaction.edit_file_record(&key, |file_record| file_record.state = FileRecordState::Pending);
        }
    }
}

/// Whether the file is assigned to a live task. What a template inserts is not assigned.
fn is_claimed(transaction: &Transaction<'_>, key: &FileRecordKey) -> bool {
    key.insertion().is_none() && is_needed(transaction, key)
}

fn apply_task_status(transaction: &mut Transaction<'_>, node: &NodeId, report: &TaskReport, syncing: Option<&Syncing>) {
    let Some(task) = transaction.state.tasks().get(&report.task) else {
        return;
    };
    if task.node.as_ref() != Some(node) || !is_change(task, report.state) {
        return;
    }
    let moved = report.state != task.status.state;
    let status = TaskStatus {
        state: report.state,
        since_ms: if moved { transaction.now_ms } else { task.status.since_ms },
        running_since_ms: if moved && report.state == TaskState::Running {
            transaction.now_ms
        } else {
            task.status.running_since_ms
        },
        message: shorten(&report.message, 500),
        error: shorten(&report.error, 500),
        exit_code: report.exit_code,
        pid: report.pid,
        secrets_dir: shorten(&report.secrets_dir, 4_096),
        health: shorten(&report.health, 500),
    };
    let is_same = task.status == status;
    let syncing = if transaction.state.syncs_swarm(task) { syncing.cloned() } else { None };
    transaction.set_syncing(&report.task, syncing);
    if is_same {
        return;
    }
    transaction.edit(&report.task, |task| task.status = status);
    if report.state.is_final() {
        ended(transaction, &report.task);
    }
}

/// Whether the state is new. States only move forward, and only to those that a worker can observe.
fn is_change(task: &Task, state: TaskState) -> bool {
    let is_reportable = (TaskState::Accepted..=TaskState::Rejected).contains(&state);
    is_reportable && !task.status.state.is_final() && state >= task.status.state
}

/// Removes the files of an ended task. Delivered files must be erased; files that were never confirmed count as erased.
fn ended(transaction: &mut Transaction<'_>, task: &TaskId) {
    mark_undelivered_as_erased(transaction, task, "the task ended without it");
    order_erasure_of_task(transaction, task);
    unconfirmed_copy::swarm::forget_if_rejected(transaction, task);
}

/// The text for the audit chain, with the worker's reason if it gave one.
fn describe_erasure(key: &FileRecordKey, reason: &str) -> String {
    match reason {
        "" => describe_target(key),
        reason => format!("{}: {}", describe_target(key), shorten(reason, 500)),
    }
}

fn describe_target(key: &FileRecordKey) -> String {
    match key.insertion() {
        Some(insertion) => format!("inserted into target {}", insertion.template),
        None => format!("target {}", key.target),
    }
}

/// Records whether programs have read their files. Ignores files that the worker was not given. The first read of a
/// version counts, until the program has read another version at the same target.
pub(super) fn apply_reads(transaction: &mut Transaction<'_>, node: &NodeId, reads: &[ReadReceipt]) {
    for read in reads {
        let key = FileRecordKey::new(&read.secret, read.version, node, &read.task, &read.target);
        let before = transaction.state.reading(&key);
        let known = transaction.state.file_records().contains_key(&key);
        let is_change = match (before, read.reading) {
            (Some(Reading::Read(first_ms)), Some(Reading::Read(at_ms))) => {
                has_read_another(transaction, &key, first_ms, at_ms)
            }
            (Some(Reading::Read(_)), _) => false,
            (before, now) => before != now,
        };
        if !known || !is_change {
            continue;
        }
        transaction.set_reading(&key, read.reading);
        if let Some(Reading::Read(_)) = read.reading {
            transaction.audit_receipt(ReceiptKind::Read, &key, Outcome::Ok, &describe_target(&key));
        }
    }
}

/// Whether the program has read another version at the target after `from_ms` and not after `to_ms`. A version that
/// returns then counts as read again.
fn has_read_another(transaction: &Transaction<'_>, key: &FileRecordKey, from_ms: i64, to_ms: i64) -> bool {
    let mut others = transaction.state.file_records_of_task(&key.task).filter(|(other, _)| other.target == key.target);
    others.any(|(other, _)| match transaction.state.reading(other) {
        Some(Reading::Read(at_ms)) => other != key && from_ms < at_ms && at_ms <= to_ms,
        _ => false,
    })
}
