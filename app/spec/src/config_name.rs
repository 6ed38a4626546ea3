//! A config is stored as a secret whose name starts with [`CONFIG_PREFIX`]. [`display_name`] removes that prefix for
//! display.

pub use wardroom_docker::{CONFIG_PREFIX, display_name};
