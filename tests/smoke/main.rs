//! Runs the `wardroom` program through each of its main jobs. These tests are part of `cargo test`, so they need
//! neither root nor any other program, and take seconds. All other tests of the program are system tests.
#![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

mod console;
mod failover;
mod first_page;
mod secret_lifecycle;

fn binary() -> std::path::PathBuf {
    harness::process::binary(env!("CARGO_BIN_EXE_wardroom"))
}
