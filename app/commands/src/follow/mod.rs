//! Waits for the result of a change that the cluster has accepted.
//!
//! [`wait`] watches the cluster until a condition holds. The other modules know the conditions for their objects.

pub mod keys;
pub mod proof;
pub mod rotation;
pub mod service;
pub mod wait;
