//! Defines how another manager is addressed.

use serde::{Deserialize, Serialize};

/// A member in the replicated membership.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Peer {
    /// `host:port` of its TLS port.
    pub address: String,
    /// The common name of its certificate. The machine that answers at `address` must prove this identity.
    pub node_id: String,
}
