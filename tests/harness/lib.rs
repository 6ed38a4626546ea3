//! Helpers for whole-system tests: a demo cluster, daemons on their own hosts, crowds of workers, a terminal, and
//! searches for planted values in files and process memory.
#![allow(clippy::unwrap_used, clippy::missing_panics_doc, clippy::must_use_candidate)] // a harness fails loudly

pub mod canary;
pub mod change_recorder;
pub mod core_file;
pub mod daemon;
pub mod engine;
pub mod holder;
pub mod issuer;
pub mod keyring;
mod killed;
pub mod memory;
pub mod netns;
pub mod own_engine;
pub mod process;
pub mod receiver;
pub mod servers;
#[path = "../../agent/tests/simulated/mod.rs"]
pub mod simulated;
pub mod small_disk;
pub mod svg;
pub mod terminal;
pub mod until;
pub mod worker_group;

pub use wardroom_workbench::{ports, skip};
