//! Helpers for whole-system tests: a demo cluster, daemons on their own hosts, a terminal, the manual's examples,
//! and searches for planted values in files and process memory.
//!
//! This crate uses no crate of the product, so that a change there does not rebuild it.
#![allow(clippy::unwrap_used, clippy::missing_panics_doc, clippy::must_use_candidate)] // a harness fails loudly

pub mod canary;
pub mod core_file;
pub mod daemon;
pub mod engine;
pub mod first_page;
pub mod holder;
pub mod issuer;
pub mod keyring;
mod killed_workers;
pub mod memory;
pub mod netns;
pub mod own_engine;
pub mod page;
pub mod process;
pub mod reader;
pub mod receiver;
pub mod servers;
pub mod small_disk;
pub mod svg;
pub mod terminal;
pub mod until;

pub use wardroom_workbench::{executable, ports, skip};
