//! Waits for the result of a change that the cluster has accepted.
//!
//! [`wait`] watches the cluster until a condition holds. [`crate::verdict`] decides whether a change has finished, and
//! whether it has succeeded.

pub mod change;
pub mod keys;
pub mod service;
pub mod wait;
