//! Derives states, counts and findings from a client's view of the cluster. The console and the command line both use
//! these functions, so that they show the same results. The functions are pure: they use no clock, no connection and no
//! terminal.

mod about;
pub mod access;
pub mod advice;
pub mod alerts;
pub mod attention;
pub mod backups;
mod capabilities;
pub mod copies;
pub mod credentials;
pub mod due;
pub mod environments;
pub mod evidence;
pub mod exposure;
pub mod format;
pub mod grants;
pub mod history;
pub mod keys;
mod legacy;
pub mod managers;
pub mod members;
pub mod order;
pub mod plan_text;
pub mod rotations;
pub mod secret_index;
pub mod secrets;
pub mod service_status;
pub mod sources;
#[doc(hidden)]
pub mod testing;
pub mod time;
pub mod why;

pub use capabilities::{Backend, Capabilities, Requirement};
pub use keys::changes as key_changes;
