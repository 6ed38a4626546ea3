//! Keeps the records of machines that may have values without a holding for them: former managers, and the workers of
//! a restored cluster.

use std::collections::BTreeSet;

use wardroom_records::audit::{Event, Versions};

use super::audit::shorten;
use super::transaction::Transaction;
use crate::event::ObjectKey;
use crate::model::file_record::FileRecordKey;
use crate::model::ids::NodeId;
use crate::model::unconfirmed_copy::{SecretValues, SuspectMachine, Suspicion};
use crate::store::indexes::SUSPECT_MACHINES;

/// Records that a manager loses its role. It has its copy of the state until it learns of that, unless it has left.
pub(super) fn add_former_manager(transaction: &mut Transaction<'_>, id: &NodeId) {
    if transaction.state.nodes().get(id).is_some_and(|node| !node.has_left()) {
        add(transaction, id, transaction.hostname(id), transaction.now_ms, Suspicion::FormerManager);
    }
}

/// Records that the state may lack deliveries until `since_ms`, to any worker.
pub(super) fn add_workers(transaction: &mut Transaction<'_>, since_ms: i64) {
    let state = &*transaction.state;
    let others = state.nodes().values().filter(|node| !node.is_in_raft() && !state.is_runner(&node.id));
    let workers: Vec<NodeId> =
        others.filter(|node| node.runs_tasks && !node.has_left()).map(|it| it.id.clone()).collect();
    for id in &workers {
        let suspicion = match suspicion(transaction, id) {
            Some(Suspicion::FormerManager) => Suspicion::FormerManager,
            _ => Suspicion::NotReported,
        };
        add(transaction, id, transaction.hostname(id), since_ms, suspicion);
    }
}

/// Adds the machines from before the cluster had format 7, as far as they are still known.
pub(super) fn backfill(transaction: &mut Transaction<'_>) {
    let managers = transaction.state.removed().values().filter(|tombstone| tombstone.raft_id != 0);
    for manager in managers.cloned().collect::<Vec<_>>() {
        add(transaction, &NodeId::new(manager.id), manager.name, manager.removed_at_ms, Suspicion::FormerManager);
    }
    // Workers that are connected list their files again, because a new format ends their sessions.
    if let Some(restored_ms) = transaction.state.outside_held_since_ms() {
        add_workers(transaction, restored_ms);
    }
}

fn add(transaction: &mut Transaction<'_>, id: &NodeId, hostname: String, since_ms: i64, suspicion: Suspicion) {
    if transaction.state.format() >= 7 {
        set(transaction, id, Some(SuspectMachine { hostname, since_ms, suspicion, written_off: BTreeSet::new() }));
    }
}

/// Records that a node has got a certificate. A former manager deletes its state when it gets that of a worker.
pub(super) fn note_certificate(transaction: &mut Transaction<'_>, id: &NodeId) {
    if suspicion(transaction, id) == Some(&Suspicion::FormerManager) {
        set(transaction, id, None);
    }
}

/// Records that a node has left, and so has erased everything.
pub(super) fn note_departure(transaction: &mut Transaction<'_>, id: &NodeId) {
    if suspicion(transaction, id).is_some() {
        set(transaction, id, None);
    }
}

/// Records all files that a worker has. It erases those that the state does not know, but their programs stop first.
pub(super) fn note_inventory(transaction: &mut Transaction<'_>, id: &NodeId, files: &BTreeSet<FileRecordKey>) {
    if matches!(suspicion(transaction, id), Some(Suspicion::NotReported | Suspicion::UnknownFiles(_))) {
        let unknown =
            files.iter().filter(|key| !transaction.state.file_records().contains_key(*key)).cloned().collect();
        await_files(transaction, id, unknown);
    }
}

pub(super) fn note_erasures(
    transaction: &mut Transaction<'_>,
    id: &NodeId,
    erased: impl Iterator<Item = FileRecordKey>,
) {
    if let Some(Suspicion::UnknownFiles(files)) = suspicion(transaction, id) {
        let left = files - &erased.collect();
        if left.len() < files.len() {
            await_files(transaction, id, left);
        }
    }
}

fn await_files(transaction: &mut Transaction<'_>, id: &NodeId, files: BTreeSet<FileRecordKey>) {
    if files.is_empty() {
        set(transaction, id, None);
    } else if let Some(machine) = transaction.state.suspect_machines().get(id).cloned() {
        set(transaction, id, Some(SuspectMachine { suspicion: Suspicion::UnknownFiles(files), ..machine }));
    }
}

/// Without `values`, closes the records. Leaves out those that are closed already.
pub(super) fn write_off(
    transaction: &mut Transaction<'_>,
    nodes: &[NodeId],
    values: Option<&SecretValues>,
    reason: &str,
) {
    for id in nodes {
        let Some(mut machine) = transaction.state.suspect_machines().get(id).cloned() else { continue };
        let place = machine.place();
        let reason = shorten(reason, 500);
        let Some(values) = values else {
            transaction.audit("node.write-off", machine.hostname, format!("{place}: {reason}"));
            set(transaction, id, None);
            continue;
        };
        let secret = transaction.state.secret_name(&values.secret).to_owned();
        let versions = Versions { secret: &secret, number: values.version };
        transaction.audit_event(&Event::WrittenOff { versions, place: &place, reason: &reason });
        machine.written_off.insert(values.clone());
        set(transaction, id, Some(machine));
    }
}

fn suspicion<'a>(transaction: &'a Transaction<'_>, id: &NodeId) -> Option<&'a Suspicion> {
    transaction.state.suspect_machines().get(id).map(|machine| &machine.suspicion)
}

pub(super) fn set(transaction: &mut Transaction<'_>, id: &NodeId, machine: Option<SuspectMachine>) {
    transaction.set_entry(SUSPECT_MACHINES, |state| &mut state.format7.suspect_machines, id, machine);
    transaction.emit_change(ObjectKey::Cluster);
}
