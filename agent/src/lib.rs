//! Runs a worker: takes assignments, keeps secrets in memory, runs tasks and reports receipts.
//!
//! ```text
//! session ──> wire ──> assignments (pure) ──> worker ──> task ──> files    (memory only)
//!  │ ^                                         ^ leases   │ └──> executor (process, container, files)
//!  │ └──────────── report (kept until acknowledged) <─────┘   │
//!  ├──────────── logs <── output (bounded, masked) <─────────┘
//!  └──> instructions, for the program that started the worker
//! ```
//!
//! - `agent` starts and stops a worker with its `config`, and [`runner`] does so inside `wardroom run`.
//! - `host` cleans up after an earlier run of the worker, except for the tasks that can be adopted.
//! - `session` talks to the leader, and [`manager_client`] makes all other calls.
//! - `assignments` and `values` hold what was received, and `worker` starts and ends a `task` for each assignment.
//! - [`files`] keeps the plaintext, and `template` expands it with [`wardroom_template`].
//! - [`executor`] runs the workloads, and [`one_off`] runs the container of `wardroom run --image`.
//! - [`output`] keeps what they print, [`reads`] finds out which files they have read, and `report` queues the results.
//! - [`self_test`] and [`sandbox`] find what the machine forbids.
//!
//! Plaintext is in two places: in `values`, while an assigned task lists it, and in `files`, while the task exists.
//! Neither keeps it beyond its lease. A worker knows only its own assignments, not the cluster's state, and makes no
//! scheduling decisions. A manager that runs tasks has an agent like any other node.

// The simulated files and workloads are shared with other crates' tests, so they import this crate by its name.
#[cfg(test)]
extern crate self as wardroom_agent;

mod agent;
mod assignments;
mod config;
pub mod executor;
pub mod files;
mod host;
mod ids;
pub mod manager_client;
pub mod one_off;
pub mod output;
mod panics;
pub mod reads;
mod report;
pub mod runner;
pub mod sandbox;
pub mod self_test;
mod session;
#[cfg(test)]
#[path = "../tests/simulated/mod.rs"]
pub mod simulated;
mod task;
mod template;
mod values;
mod worker;

pub use agent::{Agent, AgentDependencies, StartError};
pub use config::AgentConfig;
pub use host::{Host, HostError};
pub use ids::TaskId;
pub use panics::recovers_from_panic;
pub use session::{Instructions, removal_message};
pub use task::TaskTimings;

/// Runs a hidden command if this process was started with one, and returns its exit code. A worker uses these commands
/// to start its own binary as a helper process. Call this first in `main`, before any thread is started.
pub fn run_hidden_command() -> Option<std::process::ExitCode> {
    let hidden_commands = [
        executor::shim::run_if_requested,
        files::erase_after_kill::run_if_requested,
        executor::remove_if_requested,
        files::service_paths::wait_if_requested,
        self_test::read_if_requested,
    ];
    hidden_commands.into_iter().find_map(|run_if_requested| run_if_requested(std::env::args_os()))
}
