//! Converts compose files into services and secrets, without access to files, environment or cluster. The command line
//! provides them, so all functions here are pure.
//!
//! ```text
//! parse_yaml -> interpolate -> merge -> schema -> to_spec
//! ```
//!
//! No key is ignored silently. Each one is applied, reported as having no effect, or refused. All refusals are reported
//! together, with their locations. `from_spec` is the reverse, for a service that is edited as text.

mod absolute_paths;
pub mod dotenv;
mod env_mistakes;
mod fields;
mod file_mode;
mod from_spec;
mod inserted;
mod interpolate;
mod merge;
mod override_file;
mod parse_yaml;
mod problem;
mod resolve;
mod schema;
mod settings;
mod to_spec;
mod write_yaml;
mod yaml_number;
mod yaml_tree;
pub use absolute_paths::absolute_paths;
pub use fields::At;
pub use from_spec::write_service as write;
pub use interpolate::{escape, interpolate};
pub use merge::merge;
pub use override_file::{Version, override_file};
pub use parse_yaml::read;
pub use problem::Problems;
pub use resolve::{OF_EVERY_ENGINE, absolute};
pub use schema::{Origin, shape};
pub use to_spec::{DeployContext, EnvFileError, Stack, StackSecret, convert, is_name};
pub use write_yaml::{emit, emit_as_it_is};
pub use yaml_tree::Node;

/// Docker's label with the stack of a service or secret.
pub const NAMESPACE: &str = wardroom_api::teams::STACK_LABEL;

#[cfg(test)]
#[path = "fuzz_tests.rs"]
mod fuzz_tests;
