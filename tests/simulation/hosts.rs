//! Runs a real manager with its local client, or a real worker, on each simulated host. Only clock, randomness,
//! network, disk and files are simulated.

use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use harness::simulated::{SimulatedFiles, simulated};
use tokio_stream::wrappers::ReceiverStream;
use wardroom_agent::files::Files;
use wardroom_agent::{Agent, AgentConfig, StartError, TaskTimings};
use wardroom_api::Client;
use wardroom_ca::Clock;
use wardroom_keys::SeededRandom;
use wardroom_log::{Disk, Spawn};
use wardroom_manager::{LocalConnection, Manager, ManagerConfig, Seams, Timing};
use wardroom_state::command::Actor;

use crate::clock::SimClock;
use crate::net::SimNet;
use crate::node_setup::{ManagerSeat, WorkerSeat};
use crate::planted_bugs::{PlantedBug, PlantedFiles};
use crate::programs::Programs;
use crate::workload;
use crate::world::{RunningManager, World};

/// The number of entries between two snapshots. It is low, so that snapshots and purges happen within a run.
pub(crate) const SNAPSHOT_EVERY: u64 = 40;

/// How often a worker is started if it cannot erase the files of its previous process.
const STARTS_MAX: u32 = 20;

/// Runs a manager's process until its host crashes.
pub(crate) async fn manager(place: usize, world: Rc<World>) -> turmoil::Result {
    let seat = Rc::clone(&world.cluster.managers[place]);
    let life = world.next_life(&seat.name);
    let manager = match start(&seat, world.seed, &life).await {
        Ok(manager) => manager,
        Err(error) => {
            // A disk must open again after a crash. A refusal would mean that data is lost.
            world.complain(format!("I1 {life} did not start: {error}"));
            return std::future::pending().await;
        }
    };
    world.begins(place, RunningManager::new(manager.clone()));
    let (client, incoming) = Client::in_memory(seat.name.clone());
    manager.serve_local(ReceiverStream::new(incoming).map(|stream| LocalConnection::trusted(Box::new(stream), "root")));
    if place == 0 && !world.begun.get() {
        begin(&manager, &world).await;
    }
    workload::run(&life, place, &client, &world).await;
    std::future::pending().await
}

pub(crate) async fn start(seat: &ManagerSeat, seed: u64, life: &str) -> Result<Manager, wardroom_manager::StartError> {
    let config = ManagerConfig {
        cluster_id: seat.cluster_id.clone(),
        node_id: seat.node_id.clone(),
        raft_id: seat.raft_id.get(),
        hostname: seat.name.clone(),
        listen: seat.address(),
        advertise: seat.address(),
        timing: Timing::fast(), // as in a daemon
        kept_entries: SNAPSHOT_EVERY,
    };
    let seams = Seams {
        clock: Arc::<SimClock>::clone(&seat.clock),
        random: Arc::new(SeededRandom::new(seed).derive(life)),
        net: Arc::new(SimNet),
        disk: Arc::new(seat.disk.clone()) as Arc<dyn Disk>,
        spawn: Spawn::Task,
        hooks: Arc::new(wardroom_manager::NoHooks),
    };
    Manager::start(config, seat.keyring(), seat.tls(), seams).await
}

async fn begin(manager: &Manager, world: &World) {
    let actor = Actor { name: "system".to_owned(), from: "local".to_owned() };
    match manager.initialize(world.cluster.members(), actor, world.cluster.bootstrap.clone()).await {
        Ok(_) => world.begun.set(true),
        Err(error) => world.complain(format!("the cluster could not be created: {error}")),
    }
}

/// Runs a worker's process until its host crashes.
pub(crate) async fn worker(place: usize, world: Rc<World>) -> turmoil::Result {
    let seat = Rc::clone(&world.cluster.workers[place]);
    let life = world.next_life(&seat.name);
    for _ in 0..STARTS_MAX {
        let random = SeededRandom::new(world.seed).derive(&life);
        let mut seams = simulated(Arc::new(random), Arc::new(SimNet), files(place, &world));
        seams.executors.process = Arc::new(Programs::new());
        let tls = seat.papers.tls(Arc::clone(&seat.clock) as Arc<dyn Clock>);
        match Agent::start(config(&seat, &world), tls, seams) {
            Ok(running) => {
                world.served_by.borrow_mut().insert(seat.name.clone(), running.served_by());
                return std::future::pending().await;
            }
            // The worker must not start while files of its previous process remain. As a supervisor would, start it
            // again.
            Err(StartError::Files(_)) => {}
            Err(error) => world.complain(format!("{life} did not start: {error}")),
        }
    }
    world.complain(format!("{life} did not start in {STARTS_MAX} tries"));
    std::future::pending().await
}

fn files(place: usize, world: &World) -> Arc<dyn Files> {
    let workers = &world.cluster.workers;
    let (own, other) = (&workers[place].files, &workers[(place + 1) % workers.len()].files);
    match world.cluster.plant {
        PlantedBug::NothingPlanted => Arc::<SimulatedFiles>::clone(own),
        bug => Arc::new(PlantedFiles::new(bug, Arc::clone(own), Arc::clone(other))),
    }
}

fn config(seat: &WorkerSeat, world: &World) -> AgentConfig {
    AgentConfig {
        cluster_id: seat.cluster_id.clone(),
        node_id: seat.node_id.clone(),
        hostname: seat.name.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        managers: world.cluster.managers.iter().map(|manager| manager.address()).collect(),
        shim: PathBuf::new(),
        pace: TaskTimings { swap_grace: Duration::from_millis(200), ..TaskTimings::default() },
        facts: [].into(),
    }
}
