//! Follows each holding from its assignment to the receipt that its file is erased. Its states are:
//!
//! ```text
//! assigned -> Pending -> Present (proven) -> cut: owed -> Erased
//!                     -> Failed           -> cut: owed -> Erased
//!                                         -> owed, and the node is removed -> Unconfirmed (an open copy)
//! ```
//!
//! The holding of a value that a template has inserted begins with its first receipt, and is never pending.

use wardroom_records::audit::ReceiptKind;

use super::audit::Outcome;
use super::transaction::Transaction;
use super::{unconfirmed_copy, version};
use crate::model::file_record::{FileRecord, FileRecordKey, FileRecordState};
use crate::model::ids::{NodeId, TaskId};
use crate::model::node::Node;
use crate::model::task::{SecretFile, TaskState};

const UNCONFIRMED: &str = "node removed before it confirmed";

pub(super) fn key_for_file(task: &TaskId, node: &NodeId, file: &SecretFile) -> FileRecordKey {
    FileRecordKey::new(&file.secret, file.version, node, task, &file.target)
}

impl FileRecord {
    /// Changes the state. A proof or an order from before does not count any more.
    fn reset_to(&mut self, state: FileRecordState, message: &str) {
        *self = Self {
            state,
            since_ms: self.since_ms,
            verified: false,
            erasure_pending: false,
            message: message.to_owned(),
        };
    }
}

/// Assigns the files to the node, which has sent no receipt for them yet.
pub(super) fn assign(transaction: &mut Transaction<'_>, task: &TaskId, node: &NodeId, files: &[SecretFile]) {
    for file in files {
        let key = key_for_file(task, node, file);
        unconfirmed_copy::open_for_rendered_files(transaction, &key);
        unconfirmed_copy::swarm::expect(transaction, &key);
        match transaction.state.file_records().get(&key) {
            // The bytes and the path are the same. A new owner or mode needs no new proof.
            Some(file_record) if file_record.is_live() && !file_record.erasure_pending => {}
            Some(_) => {
                transaction.edit_file_record(&key, |file_record| file_record.reset_to(FileRecordState::Pending, ""))
            }
            None => insert(transaction, key, FileRecordState::Pending),
        }
    }
}

pub(super) fn insert(transaction: &mut Transaction<'_>, key: FileRecordKey, state: FileRecordState) {
    transaction.insert(
        key,
        FileRecord {
            state,
            since_ms: transaction.now_ms,
            verified: false,
            erasure_pending: false,
            message: String::new(),
        },
    );
}

/// Whether the holding's task should have what it is about.
pub(super) fn is_needed(transaction: &Transaction<'_>, key: &FileRecordKey) -> bool {
    transaction.state.tasks().get(&key.task).is_some_and(|task| key.is_needed_by(task))
}

/// Adds the holding of a value that a template has inserted, if the worker was given both the template and the value.
pub(super) fn add_insertion(transaction: &mut Transaction<'_>, key: &FileRecordKey) {
    let Some(insertion) = key.insertion().filter(|_| transaction.state.format() >= 7) else { return };
    let file_records = transaction.state.file_records();
    let input = FileRecordKey { target: insertion.input.to_owned(), ..key.clone() };
    let has_value = file_records.get(&input).is_some_and(FileRecord::is_live) && input.insertion().is_none();
    let has_template =
        transaction.state.file_records_of_task(&key.task).any(|(other, _)| other.target == insertion.template);
    if has_value && has_template && !file_records.contains_key(key) {
        insert(transaction, key.clone(), FileRecordState::Pending);
        update_insertions(transaction, &key.task);
    }
}

/// After the files of a task have changed, orders the erasure of the inserted values that it no longer needs, and takes
/// that order back for those that it needs again.
pub(super) fn update_insertions(transaction: &mut Transaction<'_>, task: &TaskId) {
    for key in transaction.file_record_keys_of(task).iter().filter(|key| key.insertion().is_some()) {
        if !is_needed(transaction, key) {
            order_erasure(transaction, key);
        } else if transaction.state.file_records().get(key).is_some_and(|file_record| file_record.erasure_pending) {
            transaction.edit_file_record(key, |file_record| file_record.erasure_pending = false);
        }
    }
}

/// Orders the erasure of the file, which needs a receipt from now on. This includes failed writes, because a wrong file
/// may exist. Returns whether the worker has to send the receipt.
pub(super) fn order_erasure(transaction: &mut Transaction<'_>, key: &FileRecordKey) -> bool {
    let Some(file_record) = transaction.state.file_records().get(key) else {
        return false;
    };
    let is_live = file_record.is_live();
    let erasure_pending = file_record.erasure_pending;
    if is_live && has_left(transaction, &key.node) {
        let detail = format!("target {}: its node has left with nothing", key.target);
        mark_erased(transaction, key, &detail);
        return false;
    }
    if is_live && !erasure_pending {
        transaction.edit_file_record(key, |file_record| file_record.erasure_pending = true);
    }
    is_live || erasure_pending
}

/// Whether the node has left. A leaving node erases all its files first, and gets no new ones afterwards.
fn has_left(transaction: &Transaction<'_>, node: &NodeId) -> bool {
    let node = transaction.state.nodes().get(node);
    transaction.state.has_format_4() && node.is_some_and(Node::has_left)
}

/// Stops waiting for the receipts of a node that has left.
pub(super) fn waive_erasure_receipts(transaction: &mut Transaction<'_>, node: &NodeId) {
    let erasure_pending =
        transaction.state.file_records_on(node).filter(|(_, file_record)| file_record.erasure_pending);
    let erasure_pending: Vec<FileRecordKey> = erasure_pending.map(|(key, _)| key.clone()).collect();
    for key in erasure_pending {
        order_erasure(transaction, &key);
    }
}

/// Orders the erasure of all files of the task.
pub(super) fn order_erasure_of_task(transaction: &mut Transaction<'_>, task: &TaskId) {
    for key in transaction.file_record_keys_of(task) {
        order_erasure(transaction, &key);
    }
}

/// Records that the file is erased. `detail` says how this is known.
pub(super) fn mark_erased(transaction: &mut Transaction<'_>, key: &FileRecordKey, detail: &str) {
    if !transaction.state.file_records().get(key).is_some_and(FileRecord::is_live) {
        return;
    }
    transaction.edit_file_record(key, |file_record| file_record.reset_to(FileRecordState::Erased, ""));
    transaction.audit_receipt(ReceiptKind::Erasure, key, Outcome::Ok, detail);
    settled(transaction, key);
}

/// Marks the holding as unconfirmed: its node was removed, so it can never confirm the erasure.
pub(super) fn mark_unconfirmed(transaction: &mut Transaction<'_>, key: &FileRecordKey) {
    unconfirmed_copy::open_for_removed_node(transaction, key);
    transaction.edit_file_record(key, |file_record| file_record.reset_to(FileRecordState::Unconfirmed, UNCONFIRMED));
    let detail = format!("target {}: {UNCONFIRMED}", key.target);
    transaction.audit_receipt(ReceiptKind::Erasure, key, Outcome::Failed, &detail);
    settled(transaction, key);
}

/// Handles a holding that needs no more receipts: its version may be destroyed, and the holding itself is deleted if
/// the secret is removed.
fn settled(transaction: &mut Transaction<'_>, key: &FileRecordKey) {
    if transaction.state.secrets().contains_key(&key.secret) {
        version::destroy_if_unneeded(transaction, &key.secret, key.version);
    } else {
        transaction.remove_file_record(key);
    }
}

/// Marks the files of an ended task as erased that the worker never confirmed. Since format 5, a file that a worker
/// failed to erase before is not among them, unless the task was rejected: such a task never had its files.
pub(super) fn mark_undelivered_as_erased(transaction: &mut Transaction<'_>, task: &TaskId, detail: &str) {
    let had_files = transaction.state.tasks().get(task).is_some_and(|task| task.status.state != TaskState::Rejected);
    let counts_owed = had_files && transaction.state.format() >= 5;
    for key in transaction.file_record_keys_of(task) {
        let is_gone = transaction.state.file_records().get(&key).is_some_and(|file_record| match file_record.state {
            FileRecordState::Pending => true,
            FileRecordState::Failed => !(file_record.erasure_pending && counts_owed),
            _ => false,
        });
        if is_gone {
            mark_erased(transaction, &key, detail);
        }
    }
}
