//! A config is stored as a secret whose name starts with [`CONFIG`]. [`shown`] removes that prefix for display.

pub use wardroom_docker::{CONFIG, shown};
