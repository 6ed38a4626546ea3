//! Runs a real manager with its local client, or a real worker, on each simulated host. Only clock, randomness,
//! network, disk and files are simulated.

use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use wardroom_agent::files::Files;
use wardroom_agent::{Agent, AgentConfig, StartError, TaskTimings};
use wardroom_api::Client;
use wardroom_ca::Clock;
use wardroom_keys::SeededRandom;
use wardroom_log::{Disk, Spawn};
use wardroom_manager::{Dependencies, LocalConnection, Manager, ManagerConfig, Timing};
use wardroom_state::command::Actor;

use crate::clock::SimClock;
use crate::net::SimNet;
use crate::node_setup::WorkerMachine;
use crate::planted_bugs::{PlantedBug, PlantedFiles};
use crate::programs::Programs;
use crate::scenario::Scenario;
use crate::simulated::{SimulatedFiles, simulated};
use crate::world::{RunningManager, RunningWorker, World};
use crate::{own_certificate, spare_node, watcher, workload};

/// The number of entries between two snapshots. It is low, so that snapshots and purges happen within a run.
pub(crate) const SNAPSHOT_EVERY: u64 = 40;

/// How often a worker is started if it cannot erase the files of its previous process.
const STARTS_MAX: u32 = 20;

/// Runs a manager's process until its host crashes.
pub(crate) async fn manager(number: usize, world: Rc<World>) -> turmoil::Result {
    let machine = Rc::clone(&world.cluster.managers[number]);
    let process_name = world.next_process_name(&machine.name);
    if machine.raft_id.get() == 0 {
        let raft_id = spare_node::wait_for_promotion(&machine, &world).await;
        spare_node::take_raft_id(&machine, raft_id, &process_name, &world);
    }
    let manager = start(number, &process_name, &world).await;
    let (client, incoming) = Client::in_memory(machine.name.clone());
    manager.serve_local(ReceiverStream::new(incoming).map(|stream| LocalConnection::trusted(Box::new(stream), "root")));
    if number == 0 && !world.is_created.get() {
        create_cluster(&manager, &world).await;
    }
    tokio::task::spawn_local(watcher::run(client.clone(), Rc::clone(&world)));
    workload::run(&process_name, number, &client, &world).await;
    std::future::pending().await
}

/// Starts a manager. If it refuses, this records the reason and never returns.
pub(crate) async fn start(number: usize, process_name: &str, world: &Rc<World>) -> Manager {
    let machine = &world.cluster.managers[number];
    let config = ManagerConfig {
        cluster_id: machine.cluster_id.clone(),
        node_id: machine.node_id.clone(),
        raft_id: machine.raft_id.get(),
        hostname: machine.name.clone(),
        listen: machine.address(),
        advertise: machine.address(),
        timing: Timing::fast(), // as in a daemon
        retained_log_entries: SNAPSHOT_EVERY,
        is_embedded: false,
    };
    let dependencies = Dependencies {
        clock: Arc::<SimClock>::clone(&machine.clock),
        random: Arc::new(SeededRandom::new(world.seed).derive(process_name)),
        net: Arc::new(SimNet),
        disk: Arc::new(machine.disk.clone()) as Arc<dyn Disk>,
        spawn: Spawn::Task,
        hooks: Arc::new(wardroom_manager::NoHooks),
    };
    let keyring = machine.keyring();
    let tls = machine.tls();
    let manager = match Manager::start(config, keyring, tls.clone(), dependencies).await {
        Ok(manager) => manager,
        Err(error) => {
            world.refused_starts.borrow_mut().insert(number, error.to_string());
            return std::future::pending().await;
        }
    };
    world.add_manager(number, RunningManager::new(manager.clone()));
    if world.cluster.scenario == Scenario::ClockAhead {
        let renewal =
            own_certificate::keep_valid(number, process_name.to_owned(), manager.clone(), tls, Rc::clone(world));
        tokio::task::spawn_local(renewal);
    }
    manager
}

async fn create_cluster(manager: &Manager, world: &World) {
    let actor = Actor { name: "system".to_owned(), from: "local".to_owned() };
    match manager.initialize(world.cluster.members(), actor, world.cluster.bootstrap.clone()).await {
        Ok(_) => world.is_created.set(true),
        Err(error) => world.add_finding(format!("the cluster could not be created: {error}")),
    }
}

/// The worker whose programs outlive it, as containers do. Those of the other one end with it.
pub(crate) const ADOPTING_WORKER: usize = 1;

/// Runs a worker's process until its host crashes.
pub(crate) async fn worker(number: usize, world: Rc<World>) -> turmoil::Result {
    let machine = Rc::clone(&world.cluster.workers[number]);
    let process_name = world.next_process_name(&machine.name);
    for _ in 0..STARTS_MAX {
        let random = SeededRandom::new(world.seed).derive(&process_name);
        let mut dependencies = simulated(Arc::new(random), Arc::new(SimNet), files(number, &world));
        dependencies.executors.process = Arc::new(Programs::new(number == ADOPTING_WORKER, world.overlaps.clone()));
        let tls = machine.credentials.tls(Arc::clone(&machine.clock) as Arc<dyn Clock>);
        match Agent::start(config(&machine, &world), tls, dependencies) {
            Ok(running) => {
                let (served_by, instructions) = (running.served_by(), running.instructions());
                world
                    .workers
                    .borrow_mut()
                    .insert(number, RunningWorker { served_by, instructions, has_reported: false });
                running.served_by().wait_for(Option::is_some).await?;
                running.wait_until_acknowledged().await;
                world.workers.borrow_mut().entry(number).and_modify(|process| process.has_reported = true);
                return std::future::pending().await;
            }
            // The worker must not start while files of its previous process remain. As a supervisor would, start it
            // again.
            Err(StartError::Files(_)) => {}
            Err(error) => world.add_finding(format!("{process_name} did not start: {error}")),
        }
    }
    world.add_finding(format!("{process_name} did not start in {STARTS_MAX} tries"));
    std::future::pending().await
}

fn files(number: usize, world: &World) -> Arc<dyn Files> {
    let workers = &world.cluster.workers;
    let own = &workers[number].files;
    let other = &workers[(number + 1) % workers.len()].files;
    match world.cluster.plant {
        PlantedBug::NothingPlanted => Arc::<SimulatedFiles>::clone(own),
        bug => Arc::new(PlantedFiles::new(bug, Arc::clone(own), Arc::clone(other))),
    }
}

fn config(machine: &WorkerMachine, world: &World) -> AgentConfig {
    AgentConfig {
        cluster_id: machine.cluster_id.clone(),
        node_id: machine.node_id.clone(),
        hostname: machine.name.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        managers: world.cluster.managers.iter().map(|manager| manager.address()).collect(),
        shim: PathBuf::new(),
        timings: TaskTimings { swap_grace: Duration::from_millis(200), ..TaskTimings::default() },
        facts: [].into(),
    }
}
