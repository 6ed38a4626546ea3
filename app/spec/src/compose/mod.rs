//! Converts compose files into services and secrets. All functions here are pure: the caller reads the files and the
//! environment, and talks to the cluster.
//!
//! ```text
//! parse_yaml -> interpolate -> merge -> schema -> to_spec
//! ```
//!
//! Each key is applied, ignored or refused, and ignoring a key causes a warning if it matters. All errors are reported
//! together, with their locations. `from_spec` converts in the other direction, for a service that is edited as text.

mod absolute_paths;
pub mod dotenv;
pub mod env_file;
mod env_mistakes;
mod fields;
mod file_mode;
mod from_spec;
mod insertion_budget;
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
pub use absolute_paths::make_paths_absolute;
pub use fields::Located;
pub use from_spec::write_service;
pub use interpolate::{escape_dollars, interpolate};
pub use merge::merge;
pub use override_file::{Version, write_override_file};
pub use parse_yaml::parse_file;
pub use problem::Problems;
pub use resolve::{BUILT_IN_NETWORKS, absolute_path};
pub use schema::{Origin, read_compose};
pub use to_spec::{DeployContext, EnvFileError, Stack, StackSecret, convert_to_stack, is_valid_name};
pub use write_yaml::{to_sorted_yaml, to_yaml};
pub use yaml_tree::Node;

/// The label in which Docker records the stack that a service or secret belongs to.
pub const NAMESPACE_LABEL: &str = wardroom_api::teams::STACK_LABEL;

#[cfg(test)]
#[path = "fuzz_tests.rs"]
mod fuzz_tests;
