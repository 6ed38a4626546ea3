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
//! - `host` cleans up after an earlier run, except for the tasks that this one adopts.
//! - `session` talks to the leader, and [`manager_client`] makes all other calls.
//! - `assignments` and `values` hold what was received, and `worker` starts and ends a `task` for each assignment.
//! - [`files`] keeps the plaintext, and `template` expands it with [`wardroom_template`].
//! - [`executor`] runs the workloads, and [`one_off`] the container of `wardroom run --image`.
//! - [`output`] keeps what they print, [`reads`] finds out which files they have read, and `report` queues the results.
//! - [`self_test`] and [`sandbox`] find what the machine forbids.
//!
//! Plaintext is in two places: in `values`, while an assigned task lists it, and in `files`, while the task exists.
//! Neither keeps it beyond its lease. A worker knows only its own assignments, not the cluster's state, and makes no
//! scheduling decisions. A manager that runs tasks has an agent like any other node.

// Shared test support names this crate as other crates do.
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
pub use session::{Instructions, removal};
pub use task::TaskTimings;

/// Runs one of the hidden commands with which a worker starts its own program, if this process was started with one.
/// Call this first in `main`, before any thread is started.
pub fn run_hidden_command() -> Option<std::process::ExitCode> {
    let arguments = std::env::args_os;
    executor::shim::run_if_requested(arguments())
        .or_else(|| files::erase_after_kill::run_if_requested(arguments()))
        .or_else(|| executor::remove_if_requested(arguments()))
        .or_else(|| files::service_paths::wait_if_requested(arguments()))
        .or_else(|| self_test::read_if_requested(arguments()))
}
