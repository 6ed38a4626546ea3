//! The client of a Docker Engine, and the settings of a service in Docker's JSON. Workers, the command line and the
//! adapter of Docker Swarm share it.
//!
//! - `address` finds an engine as Docker's own client does, `client` sends requests to it, and `api_version` chooses
//!   their version.
//! - `local` is the engine of this host, and [`registry`] has it resolve image tags.
//! - [`json`] reads Docker's JSON into structs, and [`objects`] has those that several crates read.
//! - [`ports`] publishes the ports of a container, `program_output` reads its output, and `removal` waits for its end.
//! - [`settings`] lists each setting of a service, for options, stack files and Docker's JSON.

mod address;
mod api_version;
mod bridges;
mod client;
mod error;
pub mod json;
mod local;
#[cfg(test)]
mod mock_engine;
pub mod objects;
mod path_stat;
pub mod ports;
mod program_output;
pub mod registry;
mod removal;
pub mod settings;

pub use address::AddressError;
pub use bridges::is_bridge_of_engine;
pub use client::{Editable, Engine, Headers, UNLOCK_KEY, escaped, filters, upgrade};
pub use error::{EngineError, OUTDATED};
pub use hyper::Method;
pub use local::{LocalEngine, LocalEngineError};
pub use program_output::{FRAME_HEADER_BYTES, ProgramOutput};
pub use removal::Removal;
