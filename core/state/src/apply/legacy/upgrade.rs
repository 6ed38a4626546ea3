//! Raises the state's format, and derives the data that the new formats add from the state before the upgrade.

use crate::apply::audit::counted;
use crate::apply::transaction::Transaction;
use crate::apply::{memory_copy, operator, suspect_machine, unconfirmed_copy};
use crate::encoding::{Feature, OLDEST_FORMAT};
use crate::event::ObjectKey;
use crate::model::file_record::FileRecordState;
use crate::model::ids::NodeId;
use crate::model::node::{NO_RAFT_ID, Role};
use crate::model::operator::OperatorRole;
use crate::model::unconfirmed_copy::Suspicion;

/// Upgrades the state to the format version `new_format`, and initializes the data that the new formats add. Does
/// nothing if the state already has that format or a newer one.
///
/// The log entry with this command is itself written in the new format. A manager that is too old for the format
/// therefore cannot decode the entry.
pub(in crate::apply) fn raise_format(transaction: &mut Transaction<'_>, new_format: u8) {
    let old_format = transaction.state.format();
    if new_format <= old_format {
        return;
    }
    let is_added = |feature: Feature| feature.is_in(new_format) && !feature.is_in(old_format);
    // A new cluster raises its format right after it is created, when the audit log has only one record. That is not an
    // upgrade of an existing cluster.
    let is_upgrade = transaction.state.audit_length() > 1;

    // This changes the format. It must come before the backfills below, which store nothing in an older format.
    transaction.set_unhashed_field(|state| &mut state.format_offset, new_format - OLDEST_FORMAT);
    if is_added(Feature::OPERATORS_ON_MANAGERS_POLICY) {
        // Earlier formats let operators run programs on managers, so a cluster that has operators keeps allowing it.
        let allowed = transaction.state.operators().values().any(|operator| operator.role == OperatorRole::Operator);
        transaction.set_unhashed_field(|state| &mut state.access.operators_on_managers, allowed);
    }
    if is_added(Feature::RESTORE_RECORD) {
        // If the cluster was restored recently, its changes in other systems stay suspended.
        let restored_at_ms = transaction.state.inferred_restore_time_ms();
        transaction.set_unhashed_field(|state| &mut state.outside_held_since_ms, restored_at_ms);
    }
    if is_added(Feature::MONITORING) {
        transaction.emit_change(ObjectKey::Monitoring);
    }
    if is_added(Feature::TEAMS) {
        transaction.emit_change(ObjectKey::Teams);
    }
    if is_added(Feature::UNCONFIRMED_COPIES) {
        backfill_unconfirmed_copies(transaction);
    }
    if is_added(Feature::SUSPECT_MACHINES) {
        backfill_suspect_machines(transaction);
    }
    if is_added(Feature::MEMORY_COPIES) {
        let keys: Vec<_> = transaction.state.file_records().keys().cloned().collect();
        for key in keys {
            let copy = transaction.state.inferred_memory_copy(&key);
            memory_copy::store(transaction, &key, copy);
        }
    }
    if is_added(Feature::ACCESS_HISTORY) {
        operator::history::begin(transaction, is_upgrade);
    }

    // Earlier releases write an audit record for every raise, even in a new cluster. Do the same for their formats,
    // because all managers must end up with the same audit log.
    if is_upgrade || !Feature::SILENT_FIRST_RAISE.is_in(new_format) {
        let manager_count = transaction.state.nodes().values().filter(|node| node.role == Role::Manager).count();
        let detail =
            format!("format {old_format} -> {new_format}, understood by {}", counted(manager_count, "manager"));
        transaction.audit("cluster.upgrade", transaction.cluster_name(), detail);
    }
}

/// Starts to track the files on nodes that were removed earlier as unconfirmed copies.
fn backfill_unconfirmed_copies(transaction: &mut Transaction<'_>) {
    let keys: Vec<_> = transaction
        .state
        .file_records()
        .iter()
        .filter(|(_, file_record)| file_record.state == FileRecordState::Unconfirmed)
        .map(|(key, _)| key.clone())
        .collect();
    for key in &keys {
        unconfirmed_copy::track_file_on_removed_node(transaction, key);
    }
}

/// Creates the records of suspect machines that earlier formats did not keep. These are the managers that were removed,
/// and all workers if the cluster was restored from a backup.
fn backfill_suspect_machines(transaction: &mut Transaction<'_>) {
    let removed_managers: Vec<_> =
        transaction.state.removed().values().filter(|tombstone| tombstone.raft_id != NO_RAFT_ID).cloned().collect();
    for manager in removed_managers {
        let id = NodeId::new(manager.id);
        suspect_machine::add(transaction, &id, manager.name, manager.removed_at_ms, Suspicion::FormerManager);
    }
    // It is safe to suspect all workers. Raising the format makes them reconnect and list their files, which clears
    // those that have nothing unknown.
    if let Some(restored_at_ms) = transaction.state.outside_held_since_ms() {
        suspect_machine::suspect_all_workers(transaction, restored_at_ms);
    }
}
