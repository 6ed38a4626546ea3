//! Runs one node, with a manager, an agent or both. For `wardroom daemon` it is the node of this machine, which can
//! also run without a cluster until it creates or joins one. An embedded cluster runs several of them. Requests on the
//! socket and instructions from the managers change a node while it runs.
//!
//! ```text
//! run ─> server ─> the manager's Control API, or an error with the reason why there is none
//!            └───> grpc_service ─> requests ─┐
//! agent, manager, clock ───> events ─────────┴─> supervisor ─> changes: init, join, leave, lock, renew and so on
//!                                                    └───────> reconcile: promotion, demotion, removal
//! state_dir (directory, lock) · start_node (manager and agent)
//! ```
//!
//! A change that must not stay half done is written to the manifest before it begins, so that the next start finishes
//! or undoes it.

mod address;
mod advertised_address;
mod changes;
mod grpc_service;
mod member;
mod panics;
mod reconcile;
mod run;
mod self_test;
pub(crate) mod start_node;
pub(crate) mod state_dir;
pub(crate) mod supervisor;

#[cfg(test)]
mod tests;

pub use run::{DaemonOptions, end_tasks, run, shutdown_signal};
