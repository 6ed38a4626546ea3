//! Applies a worker's report about its tasks, its files, and the reads of those files.
//!
//! # Guarantees
//!
//! - A report affects only the tasks and files of the reporting node, so a compromised worker cannot confirm an erasure
//!   on another node.
//! - A delivery counts as verified only if the digest in the receipt matches that of the version.
//! - A file counts as erased only if the worker says so, if the worker's inventory omits it, or if it never arrived:
//!   its task has finished without it, or a later version has arrived in its place.
//! - A file that is reported although its task does not need it must be erased again.
//! - The state of a task only moves forward.
//!
//! # Assumptions
//!
//! - The manager has taken the node's id from its certificate.
//! - A worker tells the truth about its own files, but its report may be late or repeated. In particular, a report may
//!   predate a file that is still on its way, so it cannot prove that such a file is absent.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_records::audit::ReceiptKind;

use super::audit::{Outcome, shorten};
use super::file_record::{add_insertion, is_needed, mark_erased, mark_undelivered_as_erased, order_erasure_of_task};
use super::transaction::Transaction;
use super::{revoked_grants, suspect_machine, unconfirmed_copy, version};
use crate::apply::memory_copy;
use crate::command::{ReadReceipt, Receipt, TaskReport};
use crate::encoding::Feature;
use crate::model::file_record::{FileRecord, FileRecordKey, FileRecordState, Reading};
use crate::model::ids::{NodeId, TaskId};
use crate::model::task::{Task, TaskState, TaskStatus};
use crate::model::unconfirmed_copy::Syncing;
use crate::refusal::Refusal;

/// The message of a file record whose receipt has the wrong digest.
const DIGEST_MISMATCH: &str = "the bytes read back are not this version's";

/// Applies a worker's report: the status of its tasks, and its receipts, each of which says that one file was written,
/// was erased or has failed.
///
/// If `is_inventory` is set, the receipts list every file that the worker has, so a file without a receipt is not on
/// the worker. `syncing` lists the secrets that each task is still copying into its Docker Swarm.
pub(super) fn apply(
    transaction: &mut Transaction<'_>,
    node: &NodeId,
    tasks: &[TaskReport],
    receipts: &[Receipt],
    is_inventory: bool,
    syncing: &BTreeMap<TaskId, Syncing>,
) -> Result<(), Refusal> {
    transaction.state.require(node)?;
    let (failure_receipts, other_receipts): (Vec<&Receipt>, Vec<&Receipt>) =
        receipts.iter().partition(|receipt| may_be_failed_erasure(receipt, tasks));

    // A value that a template has inserted has no file record until its first receipt, so create those records first.
    for receipt in &other_receipts {
        if receipt.state == FileRecordState::Present {
            add_insertion(transaction, &receipt_key(node, receipt));
        }
    }
    for receipt in other_receipts {
        apply_receipt(transaction, node, receipt);
    }
    if is_inventory {
        apply_inventory(transaction, node, receipts);
    }
    for report in tasks {
        apply_task_status(transaction, node, report, syncing.get(&report.task));
    }

    // Apply the failure receipts only now, after the task states. When a task finishes, its `Failed` files may count as
    // never delivered, and be marked as erased. That must not happen to a file that the worker has just failed to
    // erase.
    for receipt in failure_receipts {
        apply_receipt(transaction, node, receipt);
    }

    // A file that was erased although its task still needs it will be delivered again.
    let erasure_receipts = receipts.iter().filter(|receipt| receipt.state == FileRecordState::Erased);
    let erased_keys = erasure_receipts.map(|receipt| receipt_key(node, receipt));
    for key in erased_keys.clone() {
        expect_redelivery(transaction, &key);
    }
    suspect_machine::note_erasures(transaction, node, erased_keys);
    memory_copy::release_ended_tasks(transaction, node, tasks, is_inventory);
    Ok(())
}

/// Sets an erased file back to `Pending` if its task still needs it.
///
/// This happens when a secret's lease expires: the worker cannot reach a manager, so it erases the file, and gets it
/// again after reconnecting. If the record stayed `Erased`, a later revoke would not wait for the new file to be
/// erased.
fn expect_redelivery(transaction: &mut Transaction<'_>, key: &FileRecordKey) {
    if file_state(transaction, key) == Some(FileRecordState::Erased) && is_assigned(transaction, key) {
        transaction.edit_file_record(key, |file_record| file_record.state = FileRecordState::Pending);
    }
}

/// Whether the file is assigned to a live task and its delivery has not been reported yet.
fn awaits_delivery(transaction: &Transaction<'_>, key: &FileRecordKey) -> bool {
    transaction.state.file_records().get(key).is_some_and(FileRecord::is_being_delivered)
        && is_assigned(transaction, key)
}

/// Whether the receipt reports a failure that might be a failure to erase the file, as opposed to a failure to write
/// it.
///
/// If `tasks` says that the worker rejected the task, the task never got its files, so there was nothing to erase.
fn may_be_failed_erasure(receipt: &Receipt, tasks: &[TaskReport]) -> bool {
    receipt.state == FileRecordState::Failed
        && !tasks.iter().any(|report| report.task == receipt.task && report.state == TaskState::Rejected)
}

/// Updates a file record from a receipt. Ignores receipts for unknown files and for unconfirmed copies.
fn apply_receipt(transaction: &mut Transaction<'_>, node: &NodeId, receipt: &Receipt) {
    let key = receipt_key(node, receipt);
    if !transaction.state.file_records().contains_key(&key) || transaction.state.unconfirmed_copy(&key).is_some() {
        return;
    }

    if receipt.state == FileRecordState::Present {
        memory_copy::open(transaction, &key);
    }
    let is_secret_removed = !transaction.state.secrets().contains_key(&key.secret);
    match receipt.state {
        // Only the managers set these two states.
        FileRecordState::Pending | FileRecordState::Unconfirmed => {}
        FileRecordState::Present | FileRecordState::Failed if is_secret_removed => {
            record_file_of_removed_secret(transaction, &key, receipt.state);
        }
        // The file is being delivered again, and this erasure receipt is about the earlier copy, so ignore it.
        FileRecordState::Erased if awaits_delivery(transaction, &key) => {}
        FileRecordState::Erased => mark_erased(transaction, &key, &describe_erasure(&key, &receipt.message)),
        FileRecordState::Failed => record_failure(transaction, &key, &shorten(&receipt.message, 500)),
        FileRecordState::Present if has_correct_digest(transaction, &key, receipt) => {
            record_delivery(transaction, &key);
        }
        FileRecordState::Present => record_failure(transaction, &key, DIGEST_MISMATCH),
    }
}

/// Records that a file arrived on a worker after its secret was removed.
///
/// The file's digest can no longer be verified, but the record must still leave `Pending`. Otherwise the file would be
/// taken as never delivered when its task finishes, and would count as erased without the worker's confirmation.
fn record_file_of_removed_secret(transaction: &mut Transaction<'_>, key: &FileRecordKey, state: FileRecordState) {
    if file_state(transaction, key) == Some(FileRecordState::Pending)
        && transaction.state.supports(Feature::LATE_FILES_OF_REMOVED_SECRETS)
    {
        transaction.edit_file_record(key, |file_record| file_record.state = state);
    }
}

fn receipt_key(node: &NodeId, receipt: &Receipt) -> FileRecordKey {
    FileRecordKey::new(&receipt.secret, receipt.version, node, &receipt.task, &receipt.target)
}

fn file_state(transaction: &Transaction<'_>, key: &FileRecordKey) -> Option<FileRecordState> {
    transaction.state.file_records().get(key).map(|file_record| file_record.state)
}

fn has_correct_digest(transaction: &Transaction<'_>, key: &FileRecordKey, receipt: &Receipt) -> bool {
    let version = transaction.state.version(&key.secret, key.version);
    version.is_some_and(|version| receipt.digest == Some(version.receipt_digest))
}

/// Records a verified delivery, unless it is already recorded. Versions that were replaced by this one before they
/// reached the worker then count as erased.
fn record_delivery(transaction: &mut Transaction<'_>, key: &FileRecordKey) {
    let Some(file_record) = transaction.state.file_records().get(key) else {
        return;
    };
    if file_record.state == FileRecordState::Present && file_record.verified {
        return;
    }

    // When a template fails to expand, `record_failure` marks it as unread, because there is no file to read. Now the
    // file exists, so go back to "unknown". On a worker that cannot detect reads, the file would otherwise look unread
    // forever.
    let was_failed_template =
        file_record.state == FileRecordState::Failed && transaction.state.is_template(&key.secret);
    let is_marked_unread = transaction.state.reading(key) == Some(Reading::Watched);
    if was_failed_template && is_marked_unread && transaction.state.supports(Feature::UNREAD_FAILED_TEMPLATES) {
        transaction.set_reading(key, None);
    }

    set_reported_state(transaction, key, FileRecordState::Present, "");
    transaction.audit_receipt(ReceiptKind::Delivery, key, Outcome::Ok, &format!("{}, proven", describe_target(key)));
    mark_skipped_versions_as_erased(transaction, key);
}

/// Records that the worker failed to write or erase a file.
///
/// The report is ignored if it repeats the last failure, or if the task has finished and the file is already known to
/// be gone.
fn record_failure(transaction: &mut Transaction<'_>, key: &FileRecordKey, message: &str) {
    let Some(file_record) = transaction.state.file_records().get(key) else {
        return;
    };
    let has_task_finished = transaction.state.tasks().get(&key.task).is_none_or(|task| task.status.state.is_final());
    let is_obsolete = !file_record.is_live() && has_task_finished;
    let is_repeated = file_record.state == FileRecordState::Failed && file_record.message == message;
    if is_repeated || is_obsolete {
        return;
    }

    // A template that the worker could not expand has no file, so no program has read it. Change its read status from
    // unknown (`None`) to unread (`Watched`).
    let is_unexpanded_template =
        file_record.state == FileRecordState::Pending && transaction.state.is_template(&key.secret);
    if is_unexpanded_template
        && transaction.state.supports(Feature::UNREAD_FAILED_TEMPLATES)
        && transaction.state.reading(key).is_none()
    {
        transaction.set_reading(key, Some(Reading::Watched));
    }

    set_reported_state(transaction, key, FileRecordState::Failed, message);
    let detail = format!("{}: {message}", describe_target(key));
    transaction.audit_receipt(ReceiptKind::Delivery, key, Outcome::Failed, &detail);
}

/// Records that a file exists (`Present`) or may exist (`Failed`) on the worker.
///
/// If the task does not need the file, its erasure is ordered. If the file's version was already marked as destroyed,
/// the version goes back to `Revoked` until the worker confirms the erasure.
fn set_reported_state(transaction: &mut Transaction<'_>, key: &FileRecordKey, state: FileRecordState, message: &str) {
    let must_be_erased = !is_needed(transaction, key);
    transaction.edit_file_record(key, |file_record| {
        file_record.state = state;
        file_record.verified = state == FileRecordState::Present;
        if must_be_erased {
            file_record.erasure_pending = true;
        }
        message.clone_into(&mut file_record.message);
    });
    if transaction.state.file_records().get(key).is_some_and(|file_record| file_record.erasure_pending) {
        version::reopen_revocation(transaction, &key.secret, key.version);
    }
}

/// Finds the versions that the worker has skipped at the path of the `delivered` file, and marks their files as erased.
///
/// A version can be assigned to a task and then replaced before the worker receives it. The worker sends no receipt for
/// such a version, but the delivery of the replacement shows that it is not there.
fn mark_skipped_versions_as_erased(transaction: &mut Transaction<'_>, delivered: &FileRecordKey) {
    let is_delivered_file_needed = is_needed(transaction, delivered);
    let mut skipped_keys = Vec::new();
    for (key, file_record) in transaction.state.file_records_at_same_target(delivered) {
        let was_never_reported = file_record.state == FileRecordState::Pending;
        // This receipt may have been delayed, and a newer file may be on its way to the same path by now. A delivery
        // therefore only proves the absence of earlier versions of the same secret, and only while the task still needs
        // the delivered file.
        let is_earlier_version = key.secret == delivered.secret && key.version < delivered.version;
        let was_replaced = (is_delivered_file_needed && is_earlier_version)
            || !transaction.state.supports(Feature::LATE_DELIVERY_RECEIPTS);
        if key != delivered && was_never_reported && file_record.erasure_pending && was_replaced {
            skipped_keys.push(key.clone());
        }
    }

    for key in skipped_keys {
        mark_erased(transaction, &key, &format!("{}, replaced before it arrived", describe_target(&key)));
    }
}

/// Takes `receipts` as the list of all files that the worker has, and records that the node's other files are missing.
/// A file that is listed as `Failed` may still exist, so it does not count as missing.
fn apply_inventory(transaction: &mut Transaction<'_>, node: &NodeId, receipts: &[Receipt]) {
    let listed_keys: BTreeSet<FileRecordKey> = receipts
        .iter()
        .filter(|receipt| matches!(receipt.state, FileRecordState::Present | FileRecordState::Failed))
        .map(|receipt| receipt_key(node, receipt))
        .collect();
    suspect_machine::note_inventory(transaction, node, &listed_keys);

    let missing_keys: Vec<FileRecordKey> = transaction
        .state
        .file_records_on(node)
        .filter(|(key, file_record)| file_record.is_live() && !listed_keys.contains(key))
        .map(|(key, _)| key.clone())
        .collect();
    for key in missing_keys {
        record_missing_file(transaction, &key);
    }
}

/// Marks a file as erased because the worker's list of all its files omits it. Skips a file that may still be on its
/// way to the worker, or that the worker has failed to write.
fn record_missing_file(transaction: &mut Transaction<'_>, key: &FileRecordKey) {
    let is_assigned = is_assigned(transaction, key);
    let state = file_state(transaction, key);

    // The delivery has failed, so the file is expected to be missing. Leave the record as it is, because it holds the
    // reason for the failure and the inventory does not.
    let is_failed_delivery = state == Some(FileRecordState::Failed) && is_assigned;
    if is_failed_delivery && transaction.state.supports(Feature::KEEPING_FAILED_DELIVERIES) {
        return;
    }
    // The leader may have sent a pending file just after the worker listed its files, so its absence proves nothing.
    // Such a file is left alone even if it is no longer assigned: the worker will confirm the erasure, or the leader
    // will if it never sent the file.
    let is_pending = state == Some(FileRecordState::Pending);
    if is_pending && (is_assigned || transaction.state.supports(Feature::WAITING_FOR_PENDING_FILES)) {
        return;
    }

    mark_erased(transaction, key, &format!("{}, not in the worker's inventory", describe_target(key)));
    if is_assigned {
        // The task still needs the file, so it will be delivered again.
        transaction.edit_file_record(key, |file_record| file_record.state = FileRecordState::Pending);
    }
}

/// Whether a live task should have this file. Always false if `key` refers to a secret value inside an expanded
/// template, because the leader does not assign those.
fn is_assigned(transaction: &Transaction<'_>, key: &FileRecordKey) -> bool {
    key.insertion().is_none() && is_needed(transaction, key)
}

/// Updates a task's status from a report, and the list of secrets that it is still `syncing` into a Docker Swarm. If
/// the task has finished, orders the erasure of its files.
///
/// Ignores tasks of other nodes, and states that the task cannot change to.
fn apply_task_status(transaction: &mut Transaction<'_>, node: &NodeId, report: &TaskReport, syncing: Option<&Syncing>) {
    let Some(task) = transaction.state.tasks().get(&report.task) else {
        return;
    };
    if task.node.as_ref() != Some(node) || !accepts_reported_state(task, report.state) {
        return;
    }

    let mut status = reported_status(&task.status, report, transaction.now_ms);
    // The monitor time and the delay of a rollout count from the end of the reload hook.
    if status.monitors_programs()
        && !task.status.monitors_programs()
        && transaction.state.supports(Feature::MONITORED_PROGRAMS)
    {
        status.since_ms = transaction.now_ms;
    }
    let is_unchanged = task.status == status;
    let syncing = if transaction.state.syncs_swarm(task) { syncing.cloned() } else { None };
    transaction.set_syncing(&report.task, syncing);
    if is_unchanged {
        return;
    }

    revoked_grants::note_status(transaction, &report.task, &status);
    transaction.edit(&report.task, |task| task.status = status);
    if report.state.is_final() {
        release_files_of_finished_task(transaction, &report.task);
    }
}

/// Builds a task's new status from a worker's report. The timestamps are copied from the `old` status, unless the task
/// has entered a new state.
fn reported_status(old: &TaskStatus, report: &TaskReport, now_ms: i64) -> TaskStatus {
    let is_new_state = report.state != old.state;
    let has_started_running = is_new_state && report.state == TaskState::Running;
    TaskStatus {
        state: report.state,
        since_ms: if is_new_state { now_ms } else { old.since_ms },
        running_since_ms: if has_started_running { now_ms } else { old.running_since_ms },
        message: shorten(&report.message, 500),
        error: shorten(&report.error, 500),
        exit_code: report.exit_code,
        pid: report.pid,
        secrets_dir: shorten(&report.secrets_dir, 4_096),
        health: shorten(&report.health, 500),
    }
}

/// Whether a worker may report this state for the task. The state must be one that a worker can observe and must not be
/// earlier than the current one, and the task must not have finished.
fn accepts_reported_state(task: &Task, state: TaskState) -> bool {
    let is_reportable = (TaskState::Accepted..=TaskState::Rejected).contains(&state);
    is_reportable && !task.status.state.is_final() && state >= task.status.state
}

/// Orders the erasure of a finished task's files. Files that were never delivered count as erased at once.
fn release_files_of_finished_task(transaction: &mut Transaction<'_>, task: &TaskId) {
    mark_undelivered_as_erased(transaction, task, "the task ended without it");
    order_erasure_of_task(transaction, task);
    unconfirmed_copy::swarm::forget_copies_of_rejected_task(transaction, task);
}

/// Describes an erasure for the audit log, with the worker's reason if it gave one.
fn describe_erasure(key: &FileRecordKey, reason: &str) -> String {
    if reason.is_empty() {
        return describe_target(key);
    }
    format!("{}: {}", describe_target(key), shorten(reason, 500))
}

fn describe_target(key: &FileRecordKey) -> String {
    match key.insertion() {
        Some(insertion) => format!("inserted into target {}", insertion.template),
        None => format!("target {}", key.target),
    }
}

/// Records whether programs have read their files. Ignores files that have no record on this node.
pub(super) fn apply_reads(transaction: &mut Transaction<'_>, node: &NodeId, reads: &[ReadReceipt]) {
    for read in reads {
        let key = FileRecordKey::new(&read.secret, read.version, node, &read.task, &read.target);
        if !transaction.state.file_records().contains_key(&key) || !is_new_reading(transaction, &key, read.reading) {
            continue;
        }
        transaction.set_reading(&key, read.reading);
        if let Some(Reading::Read(_)) = read.reading {
            transaction.audit_receipt(ReceiptKind::Read, &key, Outcome::Ok, &describe_target(&key));
        }
    }
}

/// Whether a worker's report about whether and when a program has read a file should replace what is recorded.
///
/// Normally the time of the first read is kept, and later reports are ignored. The exception is a program that has read
/// another version at the same path in between, as happens when a rotation is rolled back. The new time then shows
/// which version the program read last.
fn is_new_reading(transaction: &Transaction<'_>, key: &FileRecordKey, reported: Option<Reading>) -> bool {
    let recorded = transaction.state.reading(key);
    let Some(Reading::Read(recorded_ms)) = recorded else {
        return recorded != reported;
    };
    let Some(Reading::Read(reported_ms)) = reported else {
        return false;
    };
    // Look for a read of another version between the recorded read and the reported one.
    let mut other_reads = transaction.state.reads_at_same_target(key).filter(|(other, _)| *other != key);
    other_reads.any(|(_, other_read_ms)| recorded_ms < other_read_ms && other_read_ms <= reported_ms)
}
