//! Deals with losses that Raft cannot repair: entries that a disk has lost, and a majority that is gone for good.

pub(crate) mod force_new_cluster;
#[cfg(test)]
mod force_new_cluster_tests;
pub(crate) mod lost_entries;
pub(crate) mod new_cluster_marker;
