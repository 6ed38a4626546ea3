//! Runs managers and workers in this process. No other folder uses the manager and agent crates. The console and the
//! command line call the same API as for a remote cluster.
//!
//! ```text
//! wardroom daemon ─────────> daemon: one node, its state directory, and its way into and out of a cluster
//! wardroom, wardroom demo ─> embedded: several of these nodes, created together in one directory
//!
//! programs on this machine ─> server (sockets, router) ─> a manager of this process, or an error
//! keyring (on disk) ─> unlocking (while locked) ─> files::key_store (of a running manager)
//! ```
//!
//! The single files are what these folders share: the requests to a node, its status, and the texts of its errors.
#![allow(unreachable_pub)] // `pub` means "for the other modules"; the list below tells what other crates use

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
