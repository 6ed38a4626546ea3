//! A config is stored as a secret whose name begins with [`CONFIG`]; [`shown`] is its name without that prefix.

pub use wardroom_docker::{CONFIG, shown};
