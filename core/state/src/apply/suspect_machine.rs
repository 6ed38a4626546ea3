//! Tracks suspect machines, which may hold secret values although no file record says so.
//!
//! A former manager has a copy of the whole state on its disk. After a restore, a worker may have files that were
//! delivered after the backup was made, and the state may lack the whole node.
//!
//! # Guarantees
//!
//! - Such a machine has a record until it has shown that it has no such value, or until an admin writes it off. The
//!   record outlives the node, so that removing a machine does not make its values count as erased.
//!
//! # Assumptions
//!
//! - A former manager deletes its state when it receives a worker's certificate.
//! - A node erases everything before it leaves the cluster.
//! - A worker's inventory lists all its files, and the worker erases those that are not assigned to it.

use std::collections::BTreeSet;

use wardroom_records::audit::{Event, Versions};

use super::audit::shorten;
use super::transaction::Transaction;
use crate::encoding::Feature;
use crate::event::ObjectKey;
use crate::model::file_record::FileRecordKey;
use crate::model::ids::NodeId;
use crate::model::unconfirmed_copy::{SecretValues, SuspectMachine, Suspicion};
use crate::refusal::Refusal;
use crate::store::indexes::SUSPECT_MACHINES;
use crate::validate;

/// Records that a manager that is being demoted or removed may still hold secret values. It keeps its copy of the state
/// until it learns that it is no longer a manager.
///
/// Does nothing for a manager that has left the cluster voluntarily, because it has already deleted its copy.
pub(super) fn add_former_manager(transaction: &mut Transaction<'_>, id: &NodeId) {
    if transaction.state.nodes().get(id).is_some_and(|node| !node.has_left()) {
        add(transaction, id, transaction.hostname(id), transaction.now_ms, Suspicion::FormerManager);
    }
}

/// Records that the workers may hold secret values that the state does not know about. Managers, runners, nodes that
/// run no tasks and nodes that have left the cluster are not included.
///
/// This is done after a restore at `since_ms`, because the restored state lacks the deliveries that happened after the
/// backup was made.
pub(super) fn suspect_all_workers(transaction: &mut Transaction<'_>, since_ms: i64) {
    let state = &*transaction.state;
    let workers: Vec<NodeId> = state
        .nodes()
        .values()
        .filter(|node| !node.is_in_raft() && !state.is_runner(&node.id) && node.runs_tasks && !node.has_left())
        .map(|node| node.id.clone())
        .collect();
    let is_held = state.supports(Feature::HELD_FORMER_MANAGERS) && state.outside_held_since_ms().is_some();
    for id in &workers {
        // Only `NotReported` protects a worker's newer values. It covers a former manager's disk too, because such a
        // machine cannot list its files while it has a manager's certificate.
        let suspicion = match suspicion_of(transaction, id) {
            Some(Suspicion::FormerManager) if !is_held => Suspicion::FormerManager,
            _ => Suspicion::NotReported,
        };
        add(transaction, id, transaction.hostname(id), since_ms, suspicion);
    }
}

/// Records a machine that has contacted the cluster with the certificate of a node that the state does not know.
pub(super) fn add_unknown_node(transaction: &mut Transaction<'_>, id: &NodeId, hostname: &str) -> Result<(), Refusal> {
    validate::hostname(hostname)?;
    let state = &*transaction.state;
    if state.nodes().contains_key(id) || state.suspect_machines().contains_key(id) {
        return Ok(());
    }
    // This cluster has sent it nothing, so it cannot have a value that is newer than the restore.
    let confirmed_at_ms = Some(state.restore_confirmed_at_ms()).filter(|at_ms| *at_ms > 0);
    let since_ms = state.outside_held_since_ms().or(confirmed_at_ms).unwrap_or(transaction.now_ms);
    add(transaction, id, hostname.to_owned(), since_ms, Suspicion::UnknownNode);
    transaction.audit("node.unknown", hostname, "it joined after the restored backup");
    Ok(())
}

/// Notes the departure of a suspect machine that is not a node.
pub(super) fn note_unknown_node_left(transaction: &mut Transaction<'_>, id: &NodeId) {
    if let Some(machine) = transaction.state.suspect_machines().get(id) {
        let hostname = machine.hostname.clone();
        transaction.audit("node.unknown", hostname, "it has left, and erased its data");
        clear_suspicion(transaction, id);
    }
}

/// Records that a machine may hold secret values that no file record lists, replacing any earlier such record of the
/// machine.
pub(super) fn add(
    transaction: &mut Transaction<'_>,
    id: &NodeId,
    hostname: String,
    since_ms: i64,
    suspicion: Suspicion,
) {
    if transaction.state.supports(Feature::SUSPECT_MACHINES) {
        store(transaction, id, Some(SuspectMachine { hostname, since_ms, suspicion, written_off: BTreeSet::new() }));
    }
}

/// Notes that a node has received a new certificate. A former manager deletes its copy of the state at that point, so
/// it is no longer suspected of holding secret values.
pub(super) fn note_certificate(transaction: &mut Transaction<'_>, id: &NodeId) {
    if suspicion_of(transaction, id) == Some(&Suspicion::FormerManager) {
        clear_suspicion(transaction, id);
    }
}

/// Notes that a node has left the cluster voluntarily. A node erases everything before it leaves, so it is no longer
/// suspected of holding secret values.
pub(super) fn note_departure(transaction: &mut Transaction<'_>, id: &NodeId) {
    if suspicion_of(transaction, id).is_some() {
        clear_suspicion(transaction, id);
    }
}

/// After a restore from a backup or a single manager, compares the list of all `files` on a worker with the state.
///
/// The worker stays on record as holding unknown secret values only for the files that the state has no record of. It
/// will erase those files, but only after the programs that use them have stopped.
pub(super) fn note_inventory(transaction: &mut Transaction<'_>, id: &NodeId, files: &BTreeSet<FileRecordKey>) {
    if matches!(suspicion_of(transaction, id), Some(Suspicion::NotReported | Suspicion::UnknownFiles(_))) {
        let unknown_files =
            files.iter().filter(|key| !transaction.state.file_records().contains_key(*key)).cloned().collect();
        set_unknown_files(transaction, id, unknown_files);
    }
}

/// Notes that a worker has erased these files. After a restore, this shortens the list of files that the worker has but
/// that the restored state has no record of.
pub(super) fn note_erasures(
    transaction: &mut Transaction<'_>,
    id: &NodeId,
    erased_keys: impl Iterator<Item = FileRecordKey>,
) {
    if let Some(Suspicion::UnknownFiles(unknown_files)) = suspicion_of(transaction, id) {
        let erased_files: BTreeSet<FileRecordKey> = erased_keys.collect();
        let remaining_files = unknown_files - &erased_files;
        if remaining_files.len() < unknown_files.len() {
            set_unknown_files(transaction, id, remaining_files);
        }
    }
}

/// Records which files a worker still has that the restored state does not know. If there are none, the worker is no
/// longer suspect.
fn set_unknown_files(transaction: &mut Transaction<'_>, id: &NodeId, files: BTreeSet<FileRecordKey>) {
    if files.is_empty() {
        clear_suspicion(transaction, id);
    } else if let Some(machine) = transaction.state.suspect_machines().get(id).cloned() {
        store(transaction, id, Some(SuspectMachine { suspicion: Suspicion::UnknownFiles(files), ..machine }));
    }
}

/// Records that an admin accepts that these machines may still hold `values`, or any value at all if `values` is
/// `None`. Machines that are not suspect are skipped.
pub(super) fn write_off(
    transaction: &mut Transaction<'_>,
    nodes: &[NodeId],
    values: Option<&SecretValues>,
    reason: &str,
) {
    for id in nodes {
        let Some(mut machine) = transaction.state.suspect_machines().get(id).cloned() else { continue };
        let location = machine.location();
        let reason = shorten(reason, 500);
        if let Some(values) = values {
            let secret = transaction.state.secret_name(&values.secret).to_owned();
            let versions = Versions { secret: &secret, number: values.version };
            transaction.audit_event(&Event::WrittenOff { versions, location: &location, reason: &reason });
            machine.written_off.insert(values.clone());
            store(transaction, id, Some(machine));
        } else {
            transaction.audit("node.write-off", machine.hostname, format!("{location}: {reason}"));
            clear_suspicion(transaction, id);
        }
    }
}

fn suspicion_of<'a>(transaction: &'a Transaction<'_>, id: &NodeId) -> Option<&'a Suspicion> {
    transaction.state.suspect_machines().get(id).map(|machine| &machine.suspicion)
}

fn clear_suspicion(transaction: &mut Transaction<'_>, id: &NodeId) {
    store(transaction, id, None);
}

/// Stores the record of a suspect machine, or deletes it if `machine` is `None`.
pub(super) fn store(transaction: &mut Transaction<'_>, id: &NodeId, machine: Option<SuspectMachine>) {
    transaction.set_map_entry(SUSPECT_MACHINES, |state| &mut state.nodes.suspect_machines, id, machine);
    transaction.emit_change(ObjectKey::Cluster);
}
