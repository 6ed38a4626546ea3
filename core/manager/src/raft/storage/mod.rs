//! Keeps Raft's data on this manager's disk: the log and the snapshots, and the state machine that they rebuild.

pub(crate) mod compaction;
pub(crate) mod disk_reserve;
mod early_entries;
pub(crate) mod encode;
pub(crate) mod log_store;
pub(crate) mod snapshot_store;
pub(crate) mod state_machine;
#[cfg(test)]
mod suite_tests;
