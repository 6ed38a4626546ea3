//! Simulates the surroundings of a worker for tests: its files, its workloads, and the programs that read the files.
//! The agent's own tests and those of the whole system share this module.

mod files;
mod workloads;

use std::sync::Arc;

use wardroom_agent::AgentDependencies;
use wardroom_agent::executor::{Executors, FilesOnly};
use wardroom_agent::files::Files;
use wardroom_agent::reads::Watcher;
use wardroom_api::Net;
use wardroom_keys::Random;

pub use files::SimulatedFiles;
pub use workloads::{Behaviour, Simulated};

/// Simulates files and processes: workloads are timers that run until they are stopped, and the `shim` of the
/// configuration is ignored. Only the connections over `net` are real. A worker costs little more than its session and
/// its data, so a thousand of them can run in one process. Each needs `files` of its own, such as [`SimulatedFiles`].
pub fn simulated(random: Arc<dyn Random>, net: Arc<dyn Net>, files: Arc<dyn Files>) -> AgentDependencies {
    let executors =
        Executors { process: Arc::new(Simulated::default()), files: Arc::new(FilesOnly::default()), container: None };
    AgentDependencies { random, net, files, executors, reads: Watcher::Simulated }
}
