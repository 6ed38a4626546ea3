//! Tracks which delivered values programs may have in their memory (invariant I13).
//!
//! # Guarantees
//!
//! - Every delivery opens a copy, whether or not the worker has seen a read.
//! - A copy is released only by a proof: the worker's receipt, the end of a task whose own processes were the only
//!   readers, or a reboot. Otherwise an admin has to write it off.
//! - It outlives its file, task, service, node and secret. To keep the state bounded, it ends when its version is so
//!   old that the secret no longer lists it.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_records::BOOT_ID_FACT;
use wardroom_records::audit::{Event, Versions};

use super::audit::shorten;
use super::transaction::Transaction;
use crate::command::{MemoryReceipt, TaskReport};
use crate::encoding::Feature;
use crate::event::ObjectKey;
use crate::model::file_record::{FileRecord, FileRecordKey, MemoryCopy, Readers};
use crate::model::ids::{NodeId, TaskId};
use crate::model::secret::VersionState;
use crate::store::State;
use crate::store::indexes::MEMORY_COPIES;

/// Starts to track the value of a file that has reached its worker.
pub(super) fn open(transaction: &mut Transaction<'_>, key: &FileRecordKey) {
    let state = &*transaction.state;
    if state.supports(Feature::MEMORY_COPIES)
        && !state.secrets.memory_copies.contains_key(key)
        && let Some(copy) = state.new_memory_copy(key)
    {
        store(transaction, key, Some(copy));
    }
}

/// Opens the copies that a worker reports. Call it before the rest of the report, because the first receipt of a file
/// may be that of its erasure. A file that is already erased is skipped, so that a write-off is final.
pub(super) fn open_reported(transaction: &mut Transaction<'_>, node: &NodeId, receipts: &[MemoryReceipt]) {
    for receipt in receipts.iter().filter(|receipt| !receipt.is_released) {
        let key = receipt_key(node, receipt);
        if transaction.state.file_records().get(&key).is_some_and(FileRecord::is_live) {
            open(transaction, &key);
        }
        apply_receipts(transaction, node, std::slice::from_ref(receipt));
    }
}

/// Releases the copies for which the worker has a proof, and records the programs of the others.
pub(super) fn apply_receipts(transaction: &mut Transaction<'_>, node: &NodeId, receipts: &[MemoryReceipt]) {
    for receipt in receipts {
        let key = receipt_key(node, receipt);
        let Some(copy) = transaction.state.secrets.memory_copies.get(&key) else { continue };
        if !copy.readers.are_watched() {
            continue;
        }
        if receipt.is_released {
            release(transaction, &key);
        } else if receipt.outlives_task {
            let programs = receipt.programs.iter().take(5).map(|name| shorten(name, 100)).collect();
            let copy =
                MemoryCopy { readers: Readers::Host, outlives_boot: receipt.outlives_boot, programs, ..copy.clone() };
            store(transaction, &key, Some(copy));
        }
    }
}

fn receipt_key(node: &NodeId, receipt: &MemoryReceipt) -> FileRecordKey {
    FileRecordKey::new(&receipt.secret, receipt.version, node, &receipt.task, &receipt.target)
}

/// Releases the copies of the tasks that have ended according to a worker's report. This includes tasks that the
/// managers have given up while the worker was unreachable, if its inventory does not list them.
pub(super) fn release_ended_tasks(
    transaction: &mut Transaction<'_>,
    node: &NodeId,
    reports: &[TaskReport],
    is_inventory: bool,
) {
    let state = &*transaction.state;
    let ended = reports.iter().filter(|report| report.state.is_final());
    let mut keys: Vec<FileRecordKey> = ended.flat_map(|report| transaction.file_record_keys_of(&report.task)).collect();
    if is_inventory {
        let listed: BTreeSet<&TaskId> = reports.iter().map(|report| &report.task).collect();
        for key in keys_on(state, node).filter(|key| !listed.contains(&key.task)) {
            if state.tasks().get(&key.task).is_none_or(|task| task.status.state.is_final()) {
                keys.push(key.clone());
            }
        }
    }
    for key in keys.iter().filter(|key| key.node == *node) {
        if transaction.state.secrets.memory_copies.get(key).is_some_and(|copy| copy.readers == Readers::Task) {
            release(transaction, key);
        }
    }
}

/// Releases the copies on a node if `new_info` shows that its machine has rebooted.
pub(super) fn release_after_reboot(
    transaction: &mut Transaction<'_>,
    node: &NodeId,
    new_info: &BTreeMap<String, String>,
) {
    if let Some(old) = transaction.state.node_info(node).get(BOOT_ID_FACT)
        && new_info.get(BOOT_ID_FACT).is_some_and(|new| new != old)
    {
        release_on_node(transaction, node, |copy| !copy.outlives_boot);
    }
}

pub(super) fn release_on_node(
    transaction: &mut Transaction<'_>,
    node: &NodeId,
    has_ended: impl Fn(&MemoryCopy) -> bool,
) {
    let keys: Vec<FileRecordKey> = keys_on(transaction.state, node).cloned().collect();
    for key in keys {
        if transaction.state.secrets.memory_copies.get(&key).is_some_and(&has_ended) {
            release(transaction, &key);
        }
    }
}

/// The files on a node, including those whose tasks are no longer on record.
fn keys_on<'a>(state: &'a State, node: &NodeId) -> impl Iterator<Item = &'a FileRecordKey> + use<'a> {
    state.indexes.file_records_by_node.get(node).into_iter().flatten()
}

/// Releases a copy on an admin's word, unless its file has been delivered again.
pub(super) fn write_off(transaction: &mut Transaction<'_>, key: &FileRecordKey, reason: &str) {
    let Some(copy) = transaction.state.secrets.memory_copies.get(key).cloned() else { return };
    if transaction.state.file_records().get(key).is_some_and(FileRecord::is_live) {
        return;
    }
    // The write-off of an unconfirmed file has its own audit record.
    if transaction.state.unconfirmed_copy(key).is_none() {
        transaction.audit_event(&Event::WrittenOff {
            versions: Versions::one(&copy.secret_name, key.version),
            location: &shorten(&format!("the memory of {}", copy.location()), 500),
            reason: &shorten(reason, 500),
        });
    }
    release(transaction, key);
}

/// Deletes a copy, and its file record if nothing else has kept that.
pub(super) fn release(transaction: &mut Transaction<'_>, key: &FileRecordKey) {
    if !transaction.state.secrets.memory_copies.contains_key(key) {
        return;
    }
    store(transaction, key, None);
    let state = &*transaction.state;
    let is_task_running = state.tasks().get(&key.task).map(|task| !task.status.state.is_final());
    let is_obsolete = match (is_task_running, state.version(&key.secret, key.version)) {
        // The records of an ended task are removed with it.
        (Some(is_running), Some(version)) => {
            is_running
                && version.state == VersionState::Destroyed
                && state.current_version_number(&key.secret).is_some()
        }
        _ => true,
    };
    if is_obsolete && !state.file_records().get(key).is_some_and(FileRecord::is_live) {
        transaction.remove_file_record(key);
    }
}

pub(super) fn store(transaction: &mut Transaction<'_>, key: &FileRecordKey, copy: Option<MemoryCopy>) {
    if transaction.state.secrets.memory_copies.get(key) != copy.as_ref() {
        transaction.set_map_entry(MEMORY_COPIES, |state| &mut state.secrets.memory_copies, key, copy);
        transaction.emit_change(ObjectKey::FileRecord(key.clone()));
    }
}
