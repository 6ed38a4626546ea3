//! Keeps the records of machines that may have values without a holding for them: former managers, and the workers of
//! a restored cluster.

use std::collections::BTreeSet;

use wardroom_records::audit::{Event, Versions};

use super::audit::shorten;
use super::transaction::Transaction;
use crate::event::ObjectKey;
use crate::model::holding::HoldingKey;
use crate::model::ids::NodeId;
use crate::model::open_copy::{SecretValues, SuspectMachine, Suspicion};
use crate::store::indexes::SUSPECT_MACHINES;

/// Records that a manager loses its role. It has its copy of the state until it learns of that, unless it has left.
pub(super) fn add_former_manager(step: &mut Transaction<'_>, id: &NodeId) {
    if step.state.nodes().get(id).is_some_and(|node| !node.has_left()) {
        add(step, id, step.hostname(id), step.now_ms, Suspicion::FormerManager);
    }
}

/// Records that the state may lack deliveries until `since_ms`, to any worker.
pub(super) fn add_workers(step: &mut Transaction<'_>, since_ms: i64) {
    let state = &*step.state;
    let others = state.nodes().values().filter(|node| !node.is_in_raft() && !state.is_runner(&node.id));
    let workers: Vec<NodeId> =
        others.filter(|node| node.runs_tasks && !node.has_left()).map(|it| it.id.clone()).collect();
    for id in &workers {
        let suspicion = match suspicion(step, id) {
            Some(Suspicion::FormerManager) => Suspicion::FormerManager,
            _ => Suspicion::NotReported,
        };
        add(step, id, step.hostname(id), since_ms, suspicion);
    }
}

/// Adds the machines from before the cluster had format 7, as far as they are still known.
pub(super) fn add_earlier(step: &mut Transaction<'_>) {
    let managers = step.state.removed().values().filter(|tombstone| tombstone.raft_id != 0);
    for manager in managers.cloned().collect::<Vec<_>>() {
        add(step, &NodeId::new(manager.id), manager.name, manager.removed_at_ms, Suspicion::FormerManager);
    }
    // Workers that are connected list their files again, because a new format ends their sessions.
    if let Some(restored_ms) = step.state.outside_held_since_ms() {
        add_workers(step, restored_ms);
    }
}

fn add(step: &mut Transaction<'_>, id: &NodeId, hostname: String, since_ms: i64, suspicion: Suspicion) {
    if step.state.format() >= 7 {
        set(step, id, Some(SuspectMachine { hostname, since_ms, suspicion, written_off: BTreeSet::new() }));
    }
}

/// Records that a node has got a certificate. A former manager deletes its state when it gets that of a worker.
pub(super) fn note_certificate(step: &mut Transaction<'_>, id: &NodeId) {
    if suspicion(step, id) == Some(&Suspicion::FormerManager) {
        set(step, id, None);
    }
}

/// Records that a node has left, and so has erased everything.
pub(super) fn note_departure(step: &mut Transaction<'_>, id: &NodeId) {
    if suspicion(step, id).is_some() {
        set(step, id, None);
    }
}

/// Records all files that a worker has. It erases those that the state does not know, but their programs stop first.
pub(super) fn note_inventory(step: &mut Transaction<'_>, id: &NodeId, files: &BTreeSet<HoldingKey>) {
    if matches!(suspicion(step, id), Some(Suspicion::NotReported | Suspicion::UnknownFiles(_))) {
        let unknown = files.iter().filter(|key| !step.state.holdings().contains_key(*key)).cloned().collect();
        await_files(step, id, unknown);
    }
}

pub(super) fn note_erasures(step: &mut Transaction<'_>, id: &NodeId, erased: impl Iterator<Item = HoldingKey>) {
    if let Some(Suspicion::UnknownFiles(files)) = suspicion(step, id) {
        let left = files - &erased.collect();
        if left.len() < files.len() {
            await_files(step, id, left);
        }
    }
}

fn await_files(step: &mut Transaction<'_>, id: &NodeId, files: BTreeSet<HoldingKey>) {
    if files.is_empty() {
        set(step, id, None);
    } else if let Some(machine) = step.state.suspect_machines().get(id).cloned() {
        set(step, id, Some(SuspectMachine { suspicion: Suspicion::UnknownFiles(files), ..machine }));
    }
}

/// Without `values`, closes the records. Leaves out those that are closed already.
pub(super) fn write_off(step: &mut Transaction<'_>, nodes: &[NodeId], values: Option<&SecretValues>, reason: &str) {
    for id in nodes {
        let Some(mut machine) = step.state.suspect_machines().get(id).cloned() else { continue };
        let place = machine.place();
        let reason = shorten(reason, 500);
        let Some(values) = values else {
            step.audit("node.write-off", machine.hostname, format!("{place}: {reason}"));
            set(step, id, None);
            continue;
        };
        let secret = step.state.secret_name(&values.secret).to_owned();
        let versions = Versions { secret: &secret, number: values.version };
        step.audit_event(&Event::WrittenOff { versions, place: &place, reason: &reason });
        machine.written_off.insert(values.clone());
        set(step, id, Some(machine));
    }
}

fn suspicion<'a>(step: &'a Transaction<'_>, id: &NodeId) -> Option<&'a Suspicion> {
    step.state.suspect_machines().get(id).map(|machine| &machine.suspicion)
}

pub(super) fn set(step: &mut Transaction<'_>, id: &NodeId, machine: Option<SuspectMachine>) {
    step.set_entry(SUSPECT_MACHINES, |state| &mut state.format7.suspect_machines, id, machine);
    step.put(ObjectKey::Cluster);
}
