//! Checks the structure of the repository: dependencies between crates, rules for source files, and the paths in
//! documents.
#![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

mod builds;
mod cargo;
mod dependencies;
mod directories;
mod documents;
mod source_rules;
mod sources;
