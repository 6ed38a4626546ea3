//! Handles losses that Raft cannot repair: a disk that has lost entries, and the permanent loss of a majority.

pub(crate) mod force_new_cluster;
#[cfg(test)]
mod force_new_cluster_tests;
pub(crate) mod lost_entries;
pub(crate) mod new_cluster_marker;
