//! What the tests of all crates need from the machine. This crate uses no other crate of the workspace.
//!
//! - [`executable`] writes scripts and programs that can be run at once.
//! - [`ports`] reserves ports for servers that a test starts later.
//! - [`skip`] skips a test whose requirements the machine does not meet.

pub mod executable;
pub mod ports;
pub mod skip;
