//! Runs managers and workers in this process. The console and the command line reach them through the same API as a
//! remote cluster.
//!
//! ```text
//! wardroom daemon ─────────> daemon: one node, its state directory, and its way into and out of a cluster
//! wardroom, wardroom demo ─> embedded: several of these nodes, created together in one directory
//!
//! programs on this machine ─> server (sockets, router) ─> a manager of this process, or an error
//! keyring (on disk) ─> unlocking (while locked) ─> files::key_store (of a running manager)
//! ```
//!
//! The top-level files contain what these directories share, such as a node's requests, status and error messages.
#![allow(unreachable_pub)] // inside a private module, `pub` means "visible to the other modules of this crate"

pub mod daemon;
pub mod embedded;
mod faults;
mod files;
mod hooks;
mod initial_state;
pub mod logging;
mod messages;
mod node_status;
mod publish;
mod refusal;
mod renewal_time;
mod reports;
mod requests;
mod server;
mod unlocking;
