//! Tracks each file on a worker, from its assignment until its erasure is confirmed.
//!
//! ```text
//! assigned -> Pending -> Present or Failed
//! Pending, Present or Failed -> erasure ordered (erasure_pending) -> Erased
//! Pending, Present or Failed -> node removed                      -> Unconfirmed
//! ```
//!
//! # Guarantees
//!
//! - A file has a record from the command that assigns it, before the worker can receive it. A revoke therefore waits
//!   for every file that a worker may have. The exception is a value that a template has inserted into its file: only
//!   the worker knows of it, so its record starts with the first receipt.
//! - An erasure stays pending until there is evidence that the file is gone, or until the task needs the file again. If
//!   the node is removed first, the record becomes `Unconfirmed`, not `Erased`.
//!
//! # Assumptions
//!
//! - A node erases all its files before it leaves the cluster, and receives none afterwards.
//! - Callers of [`mark_erased`] have evidence that the file is gone; `report` lists what counts. A wrong call can
//!   destroy a version and report it as erased while a worker still has it.

use wardroom_records::audit::ReceiptKind;

use super::audit::Outcome;
use super::transaction::Transaction;
use super::{unconfirmed_copy, version};
use crate::encoding::Feature;
use crate::model::file_record::{FileRecord, FileRecordKey, FileRecordState, Readers};
use crate::model::ids::{NodeId, TaskId};
use crate::model::node::Node;
use crate::model::task::{SecretFile, TaskState};

/// The message that a file record gets if its node is removed before it has confirmed that the file is erased.
const UNCONFIRMED: &str = "node removed before it confirmed";

pub(super) fn key_for_file(task: &TaskId, node: &NodeId, file: &SecretFile) -> FileRecordKey {
    FileRecordKey::new(&file.secret, file.version, node, task, &file.target)
}

impl FileRecord {
    /// Sets the state, and clears `verified`, `erasure_pending` and the message.
    fn reset_to(&mut self, state: FileRecordState) {
        *self =
            Self { state, since_ms: self.since_ms, verified: false, erasure_pending: false, message: String::new() };
    }
}

/// Starts to track the files that a task on this node is about to receive. If the task will copy their values into
/// rendered files or a Docker Swarm, also starts to track those copies.
pub(super) fn track_assigned_files(
    transaction: &mut Transaction<'_>,
    task: &TaskId,
    node: &NodeId,
    files: &[SecretFile],
) {
    for file in files {
        let key = key_for_file(task, node, file);
        unconfirmed_copy::track_rendered_files(transaction, &key);
        unconfirmed_copy::swarm::track_expected_copy(transaction, &key);
        match transaction.state.file_records().get(&key) {
            // The task already has this version at this path, so at most the file's owner or mode has changed. The
            // content need not be verified again.
            Some(file_record) if file_record.is_live() && !file_record.erasure_pending => {}
            Some(_) => {
                transaction.edit_file_record(&key, |file_record| file_record.reset_to(FileRecordState::Pending));
            }
            None => insert(transaction, key, FileRecordState::Pending),
        }
    }
}

/// Creates a file record in the given state.
pub(super) fn insert(transaction: &mut Transaction<'_>, key: FileRecordKey, state: FileRecordState) {
    let file_record = FileRecord {
        state,
        since_ms: transaction.now_ms,
        verified: false,
        erasure_pending: false,
        message: String::new(),
    };
    transaction.insert(key, file_record);
}

/// Whether the task in `key` is live and should have that secret version, as a file or inserted into a template.
pub(super) fn is_needed(transaction: &Transaction<'_>, key: &FileRecordKey) -> bool {
    transaction.state.tasks().get(&key.task).is_some_and(|task| key.is_needed_by(task))
}

/// Starts to track a secret value that the worker has inserted into a template's file. Does nothing if `key` refers to
/// an ordinary file.
///
/// The record is created only if the task was given both the template and the value, so that a worker cannot invent
/// records.
pub(super) fn add_insertion(transaction: &mut Transaction<'_>, key: &FileRecordKey) {
    if !transaction.state.supports(Feature::INSERTIONS) {
        return;
    }
    let Some(insertion) = key.insertion() else { return };

    let file_records = transaction.state.file_records();
    let value_key = FileRecordKey { target: insertion.input.to_owned(), ..key.clone() };
    // The value must come from one of the task's files, not from another insertion.
    let has_value = value_key.insertion().is_none() && file_records.get(&value_key).is_some_and(FileRecord::is_live);
    let has_template =
        transaction.state.file_records_of_task(&key.task).any(|(other, _)| other.target == insertion.template);
    if has_value && has_template && !file_records.contains_key(key) {
        insert(transaction, key.clone(), FileRecordState::Pending);
        update_insertions(transaction, &key.task);
    }
}

/// Updates the records of the values that were inserted into a task's templates. Call it after the task's files have
/// changed.
///
/// If the task no longer needs an inserted value, its erasure is ordered. If the task needs it again, a pending erasure
/// is cancelled.
pub(super) fn update_insertions(transaction: &mut Transaction<'_>, task: &TaskId) {
    for key in transaction.file_record_keys_of(task) {
        if key.insertion().is_none() {
            continue;
        }
        if !is_needed(transaction, &key) {
            order_erasure(transaction, &key);
        } else if transaction.state.file_records().get(&key).is_some_and(|file_record| file_record.erasure_pending) {
            transaction.edit_file_record(&key, |file_record| file_record.erasure_pending = false);
        }
    }
}

/// Orders the erasure of a file that may exist. This includes a failed write, which may have left a file behind. If the
/// node has left the cluster, the file counts as erased at once, which may destroy its version (see [`mark_erased`]).
///
/// Returns whether the worker still has to send an erasure receipt.
pub(super) fn order_erasure(transaction: &mut Transaction<'_>, key: &FileRecordKey) -> bool {
    let Some(file_record) = transaction.state.file_records().get(key) else {
        return false;
    };
    let was_pending = file_record.erasure_pending;
    if !file_record.is_live() {
        // The file is already erased, or no worker is left to erase it.
        return was_pending;
    }

    if has_node_left(transaction, &key.node) {
        let detail = format!("target {}: its node has left with nothing", key.target);
        mark_erased(transaction, key, &detail);
        return false;
    }
    if !was_pending {
        transaction.edit_file_record(key, |file_record| file_record.erasure_pending = true);
    }
    true
}

/// Whether the node has left the cluster, and has therefore erased all its files.
fn has_node_left(transaction: &Transaction<'_>, node: &NodeId) -> bool {
    transaction.state.supports(Feature::ERASURE_BY_LEAVING)
        && transaction.state.nodes().get(node).is_some_and(Node::has_left)
}

/// Marks the pending erasures of a node that has left the cluster as done, because it will send no more receipts.
pub(super) fn waive_erasure_receipts(transaction: &mut Transaction<'_>, node: &NodeId) {
    super::memory_copy::release_on_node(transaction, node, |copy| copy.readers == Readers::Task);
    let pending_erasures =
        transaction.state.file_records_on(node).filter(|(_, file_record)| file_record.erasure_pending);
    let keys: Vec<FileRecordKey> = pending_erasures.map(|(key, _)| key.clone()).collect();
    for key in keys {
        // The node has left, so `order_erasure` marks the file as erased at once instead of waiting for a receipt.
        order_erasure(transaction, &key);
    }
}

/// Orders the erasure of all files of the task.
pub(super) fn order_erasure_of_task(transaction: &mut Transaction<'_>, task: &TaskId) {
    for key in transaction.file_record_keys_of(task) {
        order_erasure(transaction, &key);
    }
}

/// Records that a file is erased. If it was the last file of a version that is no longer needed, this also destroys the
/// version.
///
/// `detail` goes into the audit record, and says how we know that the file is gone.
pub(super) fn mark_erased(transaction: &mut Transaction<'_>, key: &FileRecordKey, detail: &str) {
    if !transaction.state.file_records().get(key).is_some_and(FileRecord::is_live) {
        return;
    }
    transaction.edit_file_record(key, |file_record| file_record.reset_to(FileRecordState::Erased));
    transaction.audit_receipt(ReceiptKind::Erasure, key, Outcome::Ok, detail);
    clean_up_after_last_receipt(transaction, key);
}

/// Records that the erasure of a file will never be confirmed, because its node is being removed. This may destroy a
/// version that was waiting only for this file.
pub(super) fn mark_unconfirmed(transaction: &mut Transaction<'_>, key: &FileRecordKey) {
    unconfirmed_copy::track_file_on_removed_node(transaction, key);
    transaction.edit_file_record(key, |file_record| {
        file_record.reset_to(FileRecordState::Unconfirmed);
        UNCONFIRMED.clone_into(&mut file_record.message);
    });
    let detail = format!("target {}: {UNCONFIRMED}", key.target);
    transaction.audit_receipt(ReceiptKind::Erasure, key, Outcome::Failed, &detail);
    clean_up_after_last_receipt(transaction, key);
}

/// Cleans up after the last report about a file, once it is erased or its node is removed.
///
/// If the file's secret still exists, destroys the versions that are no longer needed. If the secret was removed,
/// deletes the file record, which was kept only to wait for this report.
fn clean_up_after_last_receipt(transaction: &mut Transaction<'_>, key: &FileRecordKey) {
    if transaction.state.secrets().contains_key(&key.secret) {
        version::destroy_if_unneeded(transaction, &key.secret, key.version);
    } else {
        transaction.remove_file_record(key);
    }
}

/// Marks the files of a finished task as erased if the worker never reported writing them.
///
/// A record that is `Failed` and has a pending erasure is ambiguous: it may be the erasure that failed, and not the
/// delivery. Such a record therefore keeps waiting for the worker's receipt. The exception is a task that the worker
/// rejected, because that task never had its files.
pub(super) fn mark_undelivered_as_erased(transaction: &mut Transaction<'_>, task: &TaskId, detail: &str) {
    let had_files = transaction.state.tasks().get(task).is_some_and(|task| task.status.state != TaskState::Rejected);
    let waits_for_failed_erasures = had_files && transaction.state.supports(Feature::WAITING_FOR_FAILED_ERASURES);

    for key in transaction.file_record_keys_of(task) {
        let Some(file_record) = transaction.state.file_records().get(&key) else { continue };
        let may_be_failed_erasure = file_record.erasure_pending && waits_for_failed_erasures;
        let is_undelivered = match file_record.state {
            FileRecordState::Pending => true,
            FileRecordState::Failed => !may_be_failed_erasure,
            FileRecordState::Present | FileRecordState::Erased | FileRecordState::Unconfirmed => false,
        };
        if is_undelivered {
            mark_erased(transaction, &key, detail);
        }
    }
}
