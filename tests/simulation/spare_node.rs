//! Runs a node that is promoted and demoted during a run. As in a daemon, the manager starts on an empty disk when the
//! node has a new Raft id, and stops when the node is demoted.

use std::cell::Ref;
use std::collections::BTreeMap;
use std::rc::Rc;

use wardroom_keys::SeededRandom;
use wardroom_state::State;
use wardroom_state::command::{Actor, Command};
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::{Node, Role};

use crate::hosts::start;
use crate::node_setup::ManagerMachine;
use crate::world::{RunningManager, World};

/// Runs the node until its host crashes.
pub(crate) async fn run(number: usize, world: Rc<World>) -> turmoil::Result {
    let machine = Rc::clone(&world.cluster.managers[number]);
    loop {
        let raft_id = wait_for_promotion(&machine, &world).await;
        let process_name = world.next_process_name(&machine.name);
        take_raft_id(&machine, raft_id, &process_name, &world);
        let manager = start(number, &process_name, &world).await;
        wait_for_demotion(&machine, &world, raft_id).await;
        machine.disk.cancel_sync_failure();
        world.leave(number);
        manager.shutdown().await;
    }
}

/// With a new Raft id, a node begins on an empty disk and with a new certificate.
pub(crate) fn take_raft_id(machine: &ManagerMachine, raft_id: u64, process_name: &str, world: &World) {
    if machine.raft_id.replace(raft_id) != raft_id {
        machine.disk.wipe();
        let newest_index =
            world.running_managers.borrow().values().map(|process| process.manager.replica().index()).max();
        let random = SeededRandom::new(world.seed).derive(&format!("certificate {process_name}"));
        world.cluster.certify(machine, newest_index.unwrap_or_default(), &random);
    }
}

/// Waits until the cluster has assigned another Raft id to this node, or demoted it.
async fn wait_for_demotion(machine: &ManagerMachine, world: &World, raft_id: u64) {
    loop {
        let changes = world.changes();
        if assigned_raft_id(machine, world).is_some_and(|assigned| assigned != raft_id) {
            return;
        }
        changes.wait().await;
    }
}

/// Waits until the cluster knows this node's address and wants it as a manager. Returns its Raft id.
pub(crate) async fn wait_for_promotion(machine: &ManagerMachine, world: &World) -> u64 {
    loop {
        let changes = world.changes();
        let address = read_node(world, machine, |node| node.address.clone());
        match assigned_raft_id(machine, world) {
            Some(_) if address != Some(machine.address()) => announce_address(machine, world).await,
            Some(raft_id) if raft_id != 0 => return raft_id,
            _ => {}
        }
        changes.wait().await;
    }
}

/// The Raft id that the cluster has assigned to this node, or 0 for a worker. `None` if no manager knows the node.
pub(crate) fn assigned_raft_id(machine: &ManagerMachine, world: &World) -> Option<u64> {
    read_node(world, machine, |node| if node.is_in_raft() { node.raft_id } else { 0 })
}

/// Reads this node's entry from the manager with the newest state.
fn read_node<T>(world: &World, machine: &ManagerMachine, read: impl Fn(&Node) -> T) -> Option<T> {
    let running_managers = world.running_managers.borrow();
    let newest = running_managers.values().max_by_key(|process| process.manager.replica().index())?;
    let id = NodeId::new(&machine.node_id);
    newest.manager.replica().read(|state| state.nodes().get(&id).map(read))
}

/// Reports this node's address, as its request for a new certificate does in either role.
async fn announce_address(machine: &ManagerMachine, world: &World) {
    let (leader, host) = match world.running_managers.borrow().values().find(|process| process.leadership().leads_here)
    {
        Some(process) => (process.manager.clone(), process.host.clone()),
        None => return,
    };
    let actor = Actor { name: format!("worker:{}", machine.node_id), from: machine.name.clone() };
    let command = Command::SetNodeAddress { node: NodeId::new(&machine.node_id), address: machine.address() };
    // The leader's host proposes it, because each host counts its own elapsed time from its last start. Ignore a
    // failure, because the caller tries again after the next change. Each new leader makes one.
    let _ = host.spawn(async move { leader.proposer().propose(actor, command).await }).await;
}

/// The reason why a node does not have the role that the cluster wants, or `None` if all have it. Records which nodes
/// are managers.
pub(crate) fn unsettled(world: &World, running_managers: &Ref<'_, BTreeMap<usize, RunningManager>>) -> Option<String> {
    let machines = world.cluster.managers.iter().enumerate().filter(|(_, machine)| !machine.is_removed.get());
    let first = running_managers.values().next()?;
    first.manager.replica().read(|state: &State| {
        for (number, machine) in machines {
            let Some(node) = state.nodes().get(&NodeId::new(&machine.node_id)) else {
                return Some("the cluster has not begun".to_owned());
            };
            if node.role != node.desired_role {
                return Some(format!("{} is {} and wanted as {}", machine.name, node.role, node.desired_role));
            }
            machine.votes.set(node.role == Role::Manager);
            if machine.votes.get() != running_managers.contains_key(&number) {
                return Some(format!("{} is a {} and does not do its work", machine.name, node.role));
            }
        }
        None
    })
}
