//! Defines how another manager is addressed.

use serde::{Deserialize, Serialize};

/// The address and identity of a manager, as stored in Raft's membership.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Peer {
    /// `host:port` of the manager's TLS port.
    pub address: String,
    /// The common name in the manager's certificate. The machine that answers at `address` must prove this identity.
    pub node_id: String,
}
