//! Decides whether the cluster is stable: all nodes are up and agree, all receipts have arrived, and no update or
//! rotation is in progress.

use wardroom_state::State;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::NodeState;
use wardroom_state::model::service::Mode;
use wardroom_state::model::task::TaskState;

use super::i5_file_records::is_verified;
use crate::workload::canary;
use crate::world::{RunningManager, World};
use crate::{key_changes, service_changes, spare_node};

/// The reason why the cluster is not stable yet, or `None` if it is.
pub(crate) fn unsettled(world: &World) -> Option<String> {
    let running_managers = world.running_managers.borrow();
    if let Some(why) = spare_node::unsettled(world, &running_managers) {
        return Some(why);
    }
    if !world.is_created.get() {
        return Some("the cluster has not begun".to_owned());
    }
    let mut indexes = running_managers.values().map(|process| process.manager.replica().index());
    let first = indexes.next().unwrap_or(0);
    if indexes.any(|index| index != first) {
        return Some(format!("the managers are at different indexes: {}", describe(world)));
    }
    if !running_managers.values().any(|process| process.leadership().leads_here) {
        return Some(format!("nobody leads: {}", describe(world)));
    }
    running_managers.values().find_map(|process| {
        process.manager.replica().read(|state| unsettled_worker(world, state).or_else(|| unfinished_work(state)))
    })
}

/// Describes a worker that is not settled. Each worker needs a session, unless it was removed. Then it must know that,
/// and have erased all values.
fn unsettled_worker(world: &World, state: &State) -> Option<String> {
    for (number, process) in world.workers.borrow().iter() {
        let machine = &world.cluster.workers[*number];
        let name = &machine.name;
        if state.nodes().contains_key(&NodeId::new(&machine.node_id)) {
            if process.served_by.borrow().is_none() {
                return Some(format!("worker {name} has no session"));
            }
            // Until then, the managers do not know that the files of a restarted worker are gone.
            if !process.has_reported {
                return Some(format!("the inventory of worker {name} is not committed"));
            }
        } else if process.instructions.borrow().removed.is_none() {
            return Some(format!("worker {name} does not know that it was removed"));
        } else if machine.files.contains(canary(world.seed).as_bytes()) {
            return Some(format!("worker {name} was removed, and still has a value"));
        }
    }
    None
}

/// Describes the Raft status of all running managers.
pub(crate) fn describe(world: &World) -> String {
    world.running_managers.borrow().values().map(describe_manager).collect::<Vec<_>>().join("; ")
}

fn describe_manager(process: &RunningManager) -> String {
    let status = process.status();
    let manager = status.hostname;
    let role = status.role;
    let term = status.term;
    let last = status.last_index;
    let first = status.first_index;
    let snapshot = status.snapshot_index;
    format!(
        "{manager} is {role} in term {term}, voted for {:?}, log {first} to {last}, snapshot {snapshot}, applied {}, \
         followers {:?}",
        status.voted_for, status.applied, status.followers
    )
}

/// Describes something that the cluster has not finished yet, such as a rotation, a delivery or an erasure.
fn unfinished_work(state: &State) -> Option<String> {
    let down = state.nodes().values().find(|node| node.runs_tasks && node.state != NodeState::Ready);
    if let Some(node) = down {
        return Some(format!("worker {} is {:?}: {}", node.hostname, node.state, node.message));
    }
    // A rotation that waits for a paused update needs an operator, so it does not count.
    let mut unfinished = state.rotations().values().filter(|rotation| !rotation.phase.is_final());
    if let Some(rotation) = unfinished.find(|rotation| !rotation.message.ends_with("which is paused")) {
        return Some(format!("a rotation is {:?}: {}", rotation.phase, rotation.message));
    }
    if let Some((key, file_record)) = state.file_records().iter().find(|(_, file_record)| file_record.erasure_pending) {
        return Some(format!("a receipt is owed: {key:?} {file_record:?}"));
    }
    let pending =
        state.file_records().iter().find(|(_, file_record)| file_record.is_live() && !is_verified(file_record));
    if let Some((key, file_record)) = pending {
        return Some(format!("a file is not proven: {key:?} {file_record:?}"));
    }
    if let Some(why) = key_changes::unsettled(state) {
        return Some(why);
    }
    if let Some(why) = service_changes::unsettled(state) {
        return Some(why);
    }
    wrong_task_count(state)
}

/// Describes a service that runs more or fewer tasks than it should.
fn wrong_task_count(state: &State) -> Option<String> {
    for service in state.services().values() {
        let tasks = state.tasks_of(&service.id).filter(|task| task.is_live());
        let running = tasks.filter(|task| task.status.state == TaskState::Running).count();
        let desired = match service.spec.mode {
            Mode::Replicated(replicas) => replicas as usize,
            Mode::Global => state.nodes().values().filter(|node| node.runs_tasks).count(),
        };
        if running != desired {
            return Some(format!("service {} runs {running} of {desired} tasks", service.spec.name));
        }
    }
    None
}
