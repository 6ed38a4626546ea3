//! Operates a Docker Swarm through wardroom's API, and serves Docker's API for a wardroom cluster. Translates Docker's
//! objects into wardroom's, and wardroom's calls into Docker's. Stores no state of its own.
//!
//! ```text
//! engine (HTTP) -> objects -> snapshot -> swarm: List, Watch      swarm: secrets -> rotation -> engine
//! Docker's clients -> api -> wardroom's API
//! ```
//!
//! - `swarm` implements wardroom's API on a Docker Swarm. `snapshot` reads the Swarm, `audit_log` records wardroom's
//!   changes in it, and `lost_copies` records the files that remain on removed nodes.
//! - `rotation` moves a Swarm's services to a new version, and `rotation_journal` stores its progress.
//!   [`active_rotations`] lists the rotations that this process runs. `deployments` decides when a service may be
//!   changed, and `jobs` protects those that run once.
//! - [`sync`] syncs the secrets of a wardroom cluster into a Swarm, and `owner` labels the synced secrets.
//! - [`read_values`] and `stack_networks` each support one command on a Swarm.
//! - [`api`] implements Docker's API on a wardroom cluster.
//! - Both directions use `objects` (Docker's JSON as structs), `service_spec` (the conversion of specs), `names` (names
//!   and labels) and [`earlier_values`].
//!
//! wardroom's own workers confirm each secret file that they write, but Docker does not. On a Docker Swarm, a file is
//! therefore never reported as verified: wardroom knows only that the task is running.

pub mod active_rotations;
pub mod api;
mod audit_log;
mod deployments;
pub mod earlier_values;
pub mod imports;
mod lost_copies;
mod names;
mod objects;
mod owner;
pub mod read_values;
mod revoked_names;
mod rotation;
mod rotation_journal;
mod service_spec;
mod snapshot;
mod stack_networks;
mod stored_values;
mod swarm;
pub mod sync;
#[cfg(test)]
mod tests;
mod tombstones;

pub use audit_log::record;
pub use names::{CONFIG_PREFIX, display_name, is_internal_label, version_labels};
pub use service_spec::reference_json;
pub use stack_networks::{RemoveNetworksError, remove as remove_stack_networks};
pub use swarm::{CALL_TIMEOUT, serve};
