//! Defines nodes: managers and workers, with the identity in their certificates.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use wardroom_records::node::NodeMessage;

use crate::model::ids::NodeId;

/// The `raft_id` of a node that is not part of Raft.
pub(crate) const NO_RAFT_ID: u64 = 0;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    pub id: NodeId,
    pub hostname: String,
    /// The current role, as in the node's certificate.
    pub role: Role,
    /// The role that the node should have. Differs from `role` during a promotion or demotion.
    pub desired_role: Role,
    pub availability: Availability,
    pub state: NodeState,
    /// Why the node is in its current `state`, as a message for people.
    pub message: String,
    pub state_since_ms: i64,
    /// `host:port` of a manager's TLS port; empty for workers.
    pub address: String,
    /// The node's id in Raft, which is never reused; 0 for a node that is not part of Raft.
    pub raft_id: u64,
    /// Whether the node can run tasks, that is, whether it runs wardroom's agent.
    pub runs_tasks: bool,
    /// The version of wardroom that the node has reported.
    pub version: String,
    pub labels: BTreeMap<String, String>,
    pub certificate: Certificate,
    pub created_at_ms: i64,
    pub version_index: u64,
}

/// The cluster's record of a node's certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificate {
    /// The SHA-256 hash of the certificate's DER form, in hex.
    pub fingerprint: String,
    /// The SHA-256 hash of the public key's DER form, in hex. It does not change if a renewal keeps the key.
    pub key_fingerprint: String,
    /// The key identifier of the root that issued the certificate, in hex.
    pub issuer: String,
    pub not_before_ms: i64,
    pub not_after_ms: i64,
}

impl Node {
    /// Whether the node has left the cluster voluntarily, as opposed to being unreachable. Another node may then use
    /// its hostname.
    pub fn has_left(&self) -> bool {
        self.state == NodeState::Down && NodeMessage::parse(&self.message) == Some(NodeMessage::Left)
    }

    /// Whether the node is a manager, is being promoted, or may still be a member of Raft.
    pub fn is_in_raft(&self) -> bool {
        self.raft_id != NO_RAFT_ID
    }

    /// Whether the node is a manager and is not being demoted. A node that is still being promoted does not count.
    pub(crate) fn is_manager_and_stays_one(&self) -> bool {
        self.role == Role::Manager && self.desired_role == Role::Manager
    }
}

/// The record that remains of a removed node or operator. It ensures that the id is not accepted again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tombstone {
    pub id: String,
    /// The node's hostname, or the operator's name.
    pub name: String,
    /// The node's Raft id if it was a manager when it was removed, and 0 otherwise.
    pub raft_id: u64,
    pub removed_at_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    Manager,
    Worker,
}

impl Role {
    /// `manager` or `worker`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Manager => "manager",
            Self::Worker => "worker",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Availability {
    Active,
    Pause,
    Drain,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeState {
    Unknown,
    Ready,
    Down,
}
