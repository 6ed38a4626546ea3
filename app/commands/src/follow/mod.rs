//! Waits for the result of a change that the cluster has accepted.
//!
//! [`wait`] watches the cluster until a condition holds. What counts as the result is decided in
//! [`crate::verdict`].

pub mod change;
pub mod keys;
pub mod service;
pub mod wait;
