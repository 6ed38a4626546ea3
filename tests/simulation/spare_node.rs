//! Runs a node that is promoted and demoted during a run. As in a daemon, the manager starts on an empty disk when the
//! node has a new Raft id, and stops when the node is demoted.

use std::cell::Ref;
use std::collections::BTreeMap;
use std::rc::Rc;

use wardroom_keys::SeededRandom;
use wardroom_state::State;
use wardroom_state::command::{Actor, Command};
use wardroom_state::ids::NodeId;
use wardroom_state::node::{Node, Role};

use crate::hosts::start;
use crate::node_setup::ManagerSeat;
use crate::world::{RunningManager, World};

/// Runs the node until its host crashes.
pub(crate) async fn run(place: usize, world: Rc<World>) -> turmoil::Result {
    let seat = Rc::clone(&world.cluster.managers[place]);
    loop {
        let raft_id = wait_for_promotion(&seat, &world).await;
        let life = world.next_life(&seat.name);
        if seat.raft_id.replace(raft_id) != raft_id {
            seat.disk.wipe();
            let known = world.lives.borrow().values().map(|life| life.manager.replica().index()).max();
            let random = SeededRandom::new(world.seed).derive(&format!("certificate {life}"));
            world.cluster.certify(&seat, known.unwrap_or_default(), &random);
        }
        let manager = match start(&seat, world.seed, &life).await {
            Ok(manager) => manager,
            Err(error) => {
                world.complain(format!("I1 {life} did not start: {error}"));
                return std::future::pending().await;
            }
        };
        world.begins(place, RunningManager::new(manager.clone()));
        wait_for_demotion(&seat, &world, raft_id).await;
        seat.disk.cancel_sync_failure();
        world.leave(place);
        manager.shutdown().await;
    }
}

/// Waits until the cluster has assigned another Raft id to this node, or demoted it.
async fn wait_for_demotion(seat: &ManagerSeat, world: &World, raft_id: u64) {
    loop {
        let news = world.news();
        if wanted(seat, world).is_some_and(|wanted| wanted != raft_id) {
            return;
        }
        news.come().await;
    }
}

/// Waits until the cluster knows this node's address and wants it as a manager. Returns its Raft id.
async fn wait_for_promotion(seat: &ManagerSeat, world: &World) -> u64 {
    loop {
        let news = world.news();
        let address = newest(world, seat, |node| node.address.clone());
        match wanted(seat, world) {
            Some(_) if address != Some(seat.address()) => tell_address(seat, world).await,
            Some(raft_id) if raft_id != 0 => return raft_id,
            _ => {}
        }
        news.come().await;
    }
}

/// The Raft id that the cluster has assigned to this node, or 0 for a worker. `None` if no manager knows the node.
fn wanted(seat: &ManagerSeat, world: &World) -> Option<u64> {
    newest(world, seat, |node| if node.is_in_raft() { node.raft_id } else { 0 })
}

/// Reads this node's entry from the manager with the newest state.
fn newest<T>(world: &World, seat: &ManagerSeat, look: impl Fn(&Node) -> T) -> Option<T> {
    let lives = world.lives.borrow();
    let knows_most = lives.values().max_by_key(|life| life.manager.replica().index())?;
    let id = NodeId::new(&seat.node_id);
    knows_most.manager.replica().read(|state| state.nodes().get(&id).map(look))
}

/// Reports this node's address, as its request for a new certificate does in either role.
async fn tell_address(seat: &ManagerSeat, world: &World) {
    let leading = |life: &&RunningManager| life.leadership().mine;
    let leader = world.lives.borrow().values().find(leading).map(|life| (life.manager.clone(), life.host.clone()));
    let Some((leader, host)) = leader else { return };
    let actor = Actor { name: format!("worker:{}", seat.node_id), from: seat.name.clone() };
    let command = Command::SetNodeAddress { node: NodeId::new(&seat.node_id), address: seat.address() };
    // The leader's host proposes it, because each host counts its own elapsed time from its last start. Ignore a failure,
    // because the caller tries again after the next change. Each new leader makes one.
    let _ = host.spawn(async move { leader.proposer().propose(actor, command).await }).await;
}

/// The reason why a node does not have the role that the cluster wants, or `None` if all have it. Records which nodes
/// are managers.
pub(crate) fn unsettled(world: &World, lives: &Ref<'_, BTreeMap<usize, RunningManager>>) -> Option<String> {
    let seats = world.cluster.managers.iter().enumerate();
    let first = lives.values().next()?;
    first.manager.replica().read(|state: &State| {
        for (place, seat) in seats {
            let Some(node) = state.nodes().get(&NodeId::new(&seat.node_id)) else {
                return Some("the cluster has not begun".to_owned());
            };
            if node.role != node.desired_role {
                return Some(format!("{} is {} and wanted as {}", seat.name, node.role, node.desired_role));
            }
            seat.votes.set(node.role == Role::Manager);
            if seat.votes.get() != lives.contains_key(&place) {
                return Some(format!("{} is a {} and does not do its work", seat.name, node.role));
            }
        }
        None
    })
}
