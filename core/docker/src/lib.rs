//! Operates a Docker Swarm through wardroom's API, and serves Docker's API for a wardroom cluster. Translates Docker's
//! objects into wardroom's, and wardroom's calls into Docker's. Stores no state of its own.
//!
//! ```text
//! engine (HTTP) -> objects -> snapshot -> swarm: List, Watch      swarm: secrets -> rotation -> engine
//! Docker's clients -> api -> wardroom's API
//! ```
//!
//! - `swarm` is wardroom's API on a Docker Swarm. `snapshot` reads the swarm, and `audit_log` records changes in it.
//!   `lost_copies` records the files on its removed nodes.
//! - `rotation` moves a swarm's services to a new version, `rotation_journal` stores its progress, and
//!   [`active_rotations`] lists those of this process. `deployments` decides when a service may be changed.
//! - [`sync`] keeps the secrets of a wardroom cluster in a swarm, with the same calls. `owner` marks those.
//! - [`read_values`] and `stack_networks` serve single commands on a swarm.
//! - [`api`] is Docker's API on a wardroom cluster.
//! - Both directions use `objects` (Docker's JSON as structs), `service_spec` (its conversion), `names` (names and
//!   labels) and [`earlier_values`].
//!
//! Docker sends no receipts, so versions are never reported as confirmed, only as running.

pub mod active_rotations;
pub mod api;
mod audit_log;
mod deployments;
pub mod earlier_values;
mod lost_copies;
mod names;
mod objects;
mod owner;
pub mod read_values;
mod rotation;
mod rotation_journal;
mod service_spec;
mod snapshot;
mod stack_networks;
mod swarm;
pub mod sync;
#[cfg(test)]
mod tests;

pub use audit_log::record;
pub use names::{CONFIG, is_own_label, labels_of, shown};
pub use service_spec::reference;
pub use stack_networks::{RemoveNetworksError, remove as remove_stack_networks};
pub use swarm::{CALL_TIMEOUT, serve};
