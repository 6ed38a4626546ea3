//! Runs the `wardroom` program as its users do, for `cargo test-system`. One program has all of these tests, so that
//! those that wait run side by side.
#![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

mod cli;
mod cluster;
mod console;
mod containers;
mod copies;
mod daemon;
mod docker;
mod docs;
mod formats;
mod keys;
mod monitoring;
mod packages;
mod programs;
mod scan;
mod sources;
mod upgrade;

fn binary() -> std::path::PathBuf {
    harness::process::binary(env!("CARGO_BIN_EXE_wardroom"))
}
