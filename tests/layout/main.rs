//! Checks the structure of the repository: dependencies between crates, and rules for source files.
#![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

mod arrows;
mod builds;
mod cargo;
mod folders;
mod habits;
mod sources;
