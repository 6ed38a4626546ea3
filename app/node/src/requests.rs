//! Defines what the supervisor handles, one at a time: requests of this machine's administrator, and events of its
//! node.

use std::sync::Arc;

use tokio::sync::mpsc;
use wardroom_agent::manager_client::CallFailure;
use wardroom_api::v1;
use wardroom_ca::{KeyRequest, NodeFiles};
use wardroom_keys::{Keyring, UnlockKey};
use wardroom_manager::FetchError;
use wardroom_manager::state::command::Actor;

use crate::refusal::Reply;

/// A request with a channel for its reply. The actor is recorded in the audit chain for changes of the cluster.
pub enum DaemonRequest {
    Init(v1::InitRequest, Actor, Reply<v1::InitResponse>),
    Join(v1::JoinRequest, Reply<v1::JoinResponse>),
    Leave(v1::LeaveRequest, Actor, Reply<v1::LeaveResponse>),
    Restore(Restore, Actor, Reply<v1::RestoreResponse>),
    /// Locks the manager, which deletes its keys from memory. `None` if the audit chain has a record of it already.
    Close(Option<Actor>, Reply<()>),
    /// Unlocks the manager with the right key. The text tells the audit chain how that was entered.
    Open(Arc<UnlockKey>, Actor, String, Reply<()>),
}

impl DaemonRequest {
    /// What the node reports while it handles this request. Completes the sentence "this node is".
    pub fn step(&self) -> &'static str {
        match self {
            Self::Init(..) => "initializing a swarm",
            Self::Join(..) => "joining a swarm",
            Self::Leave(..) => "leaving its swarm",
            Self::Restore(..) => "restoring a swarm from a backup",
            Self::Close(..) => "being locked",
            Self::Open(..) => "being unlocked",
        }
    }
}

pub struct Restore {
    pub head: v1::RestoreHead,
    pub file: Vec<u8>,
}

pub enum NodeEvent {
    /// The managers have sent new instructions.
    Instructions,
    /// A manager serves the node's agent.
    Served,
    /// The node's manager has become a voter.
    Votes,
    /// The node's manager has failed, for this reason.
    Failed(String),
    /// The certificate has to be renewed.
    Due,
    /// A failed action may be retried.
    Retry,
    /// The `join` request has waited too long for the node to become active.
    JoinTimedOut,
    /// The answer to a request for a certificate with this key.
    Renewed(KeyRequest, Result<v1::RenewResponse, CallFailure>),
    /// The answer to a request for the cluster's keys. A worker that is being promoted installs its new files with
    /// them.
    Keys(Option<Box<NodeFiles>>, Result<Keyring, FetchError>),
}

/// Sends the events of one node to the supervisor. The number of the node comes with each, so that late events of an
/// earlier node are ignored.
#[derive(Clone)]
pub struct EventSender {
    pub number: u64,
    pub channel: mpsc::UnboundedSender<(u64, NodeEvent)>,
}

impl EventSender {
    pub fn send(&self, event: NodeEvent) {
        // Fails only if the supervisor has stopped.
        let _ = self.channel.send((self.number, event));
    }
}
