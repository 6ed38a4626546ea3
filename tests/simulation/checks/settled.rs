//! Decides whether the cluster is stable: all nodes are up and agree, all receipts have arrived, and no update or
//! rotation is in progress.

use wardroom_state::State;
use wardroom_state::model::file_record::FileRecordState;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::NodeState;
use wardroom_state::model::rotation::Rotation;
use wardroom_state::model::service::Mode;
use wardroom_state::model::task::TaskState;

use crate::workload::canary;
use crate::world::{RunningManager, World};
use crate::{key_changes, service_changes, spare_node};

/// The reason why the cluster is not stable yet, or `None` if it is.
pub(crate) fn unsettled(world: &World) -> Option<String> {
    let lives = world.lives.borrow();
    if let Some(why) = spare_node::unsettled(world, &lives) {
        return Some(why);
    }
    if !world.begun.get() {
        return Some("the cluster has not begun".to_owned());
    }
    let mut indexes = lives.values().map(|life| life.manager.replica().index());
    let first = indexes.next().unwrap_or(0);
    if indexes.any(|index| index != first) {
        return Some(format!("the managers are at different indexes: {}", describe(world)));
    }
    if !lives.values().any(|life| life.leadership().mine) {
        return Some(format!("nobody leads: {}", describe(world)));
    }
    lives.values().find_map(|life| life.manager.replica().read(|state| workers(world, state).or_else(|| moving(state))))
}

/// Each worker needs a session, unless it was removed. Then it must know that, and have erased all values.
fn workers(world: &World, state: &State) -> Option<String> {
    world.workers.borrow().iter().find_map(|(place, process)| {
        let machine = &world.cluster.workers[*place];
        let why = if state.nodes().contains_key(&NodeId::new(&machine.node_id)) {
            // Until a worker that has started again has a session, the managers do not know that its files are gone.
            process.served_by.borrow().is_none().then_some("has no session")
        } else if process.instructions.borrow().removed.is_none() {
            Some("does not know that it was removed")
        } else {
            machine.files.contains(canary(world.seed).as_bytes()).then_some("was removed, and still has a value")
        };
        why.map(|why| format!("worker {} {why}", machine.name))
    })
}

/// Describes the Raft status of all running managers.
pub(crate) fn describe(world: &World) -> String {
    world.lives.borrow().values().map(describe_manager).collect::<Vec<_>>().join("; ")
}

fn describe_manager(life: &RunningManager) -> String {
    let status = life.status();
    let who = status.hostname;
    let role = status.role;
    let term = status.term;
    let last = status.last_index;
    let first = status.first_index;
    let snapshot = status.snapshot_index;
    format!(
        "{who} is {role} in term {term}, voted for {:?}, log {first} to {last}, snapshot {snapshot}, applied {}, \
         followers {:?}",
        status.voted_for, status.applied, status.followers
    )
}

fn moving(state: &State) -> Option<String> {
    let down = state.nodes().values().find(|node| node.runs_tasks && node.state != NodeState::Ready);
    if let Some(node) = down {
        return Some(format!("worker {} is {:?}: {}", node.hostname, node.state, node.message));
    }
    // A rotation that waits for a paused update needs an operator, so it does not count.
    let moves = |rotation: &&Rotation| !rotation.phase.is_final() && !rotation.message.ends_with("which is paused");
    if let Some(rotation) = state.rotations().values().find(moves) {
        return Some(format!("a rotation is {:?}: {}", rotation.phase, rotation.message));
    }
    if let Some((key, file_record)) = state.file_records().iter().find(|(_, file_record)| file_record.erasure_pending) {
        return Some(format!("a receipt is owed: {key:?} {file_record:?}"));
    }
    let pending = state
        .file_records()
        .iter()
        .find(|(_, file_record)| file_record.is_live() && !is_verified(file_record.state, file_record.verified));
    if let Some((key, file_record)) = pending {
        return Some(format!("a file is not proven: {key:?} {file_record:?}"));
    }
    if let Some(why) = key_changes::unsettled(state).or_else(|| service_changes::unsettled(state)) {
        return Some(why);
    }
    state.services().values().find_map(|service| {
        let tasks = state.tasks_of(&service.id).filter(|task| task.is_live());
        let running = tasks.filter(|task| task.status.state == TaskState::Running).count();
        let wanted = match service.spec.mode {
            Mode::Replicated(replicas) => replicas as usize,
            Mode::Global => state.nodes().values().filter(|node| node.runs_tasks).count(),
        };
        (running != wanted).then(|| format!("service {} runs {running} of {wanted} tasks", service.spec.name))
    })
}

fn is_verified(state: FileRecordState, verified: bool) -> bool {
    state == FileRecordState::Present && verified
}
