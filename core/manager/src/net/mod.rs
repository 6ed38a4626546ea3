//! Accepts and opens this manager's connections, and establishes who is at their other end.
//!
//! Nothing here knows what a call means. `server` accepts connections, and `identify` determines their callers. `trust`
//! updates the trusted roots and closes connections as the state changes. `channel_pool` connects to the other
//! managers.

mod append_calls;
pub(crate) mod channel_pool;
pub(crate) mod connections;
mod identify;
pub(crate) mod local_socket;
pub(crate) mod machine_limits;
mod peer;
pub(crate) mod server;
pub(crate) mod trust;

pub use self::peer::Peer;
