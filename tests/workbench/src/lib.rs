//! What the tests of all crates need from the machine. This crate uses no other crate of the workspace.
//!
//! - [`ports`] reserves ports for servers that a test starts later.
//! - [`skip`] skips a test whose requirements the machine does not meet.

pub mod ports;
pub mod skip;
