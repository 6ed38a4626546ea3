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
//! Plaintext is in two places: in `values`, while an assigned task lists it, and in `files`, while the task exists.
//! Neither keeps it beyond its lease. A worker knows only its own assignments, not the cluster's state, and makes no
//! scheduling decisions. A manager that runs tasks has an agent like any other node.

// Shared test support names this crate as other crates do.
#[cfg(test)]
extern crate self as wardroom_agent;

mod agent;
mod assignments;
pub mod executor;
pub mod files;
mod ids;
mod log_sender;
pub mod manager_client;
mod manager_selection;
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
pub mod template_engine;
mod values;
mod wire;
mod worker;

pub use agent::{Agent, AgentConfig, AgentSeams, StartError};
pub use ids::TaskId;
pub use panics::recovers_from_panic;
pub use session::{Instructions, removal};
pub use task::TaskTimings;

/// Runs one of the hidden commands with which a worker starts its own program, if this process was started with one.
/// Call this first in `main`, before any thread is started.
pub fn run_hidden_command() -> Option<std::process::ExitCode> {
    let arguments = std::env::args_os;
    executor::shim::run_if_asked(arguments())
        .or_else(|| files::eraser::run_if_asked(arguments()))
        .or_else(|| files::service_paths::wait_if_asked(arguments()))
        .or_else(|| self_test::read_if_asked(arguments()))
}
