//! Finds the cluster that a command is for, and connects to it.
//!
//! [`endpoint`] chooses the cluster, [`context_store`] stores named ones, and [`remote`] reaches other machines.

pub mod context_store;
pub mod endpoint;
pub mod remote;
