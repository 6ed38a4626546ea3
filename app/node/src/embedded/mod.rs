//! Runs an embedded cluster: several nodes in this process, each with its own state directory.
//!
//! ```text
//! cluster_dir (lock, manifest) ─> create_cluster (root, keys) ─> embedded_cluster (nodes) ─> node_care
//! ```

mod cause_fault;
pub mod cluster_dir;
mod cluster_node;
pub mod create_cluster;
mod earlier_clock;
pub mod embedded_cluster;
pub mod in_process_client;
mod legacy;
pub(super) mod manifest;
mod node_care;
pub mod temp_dir;
