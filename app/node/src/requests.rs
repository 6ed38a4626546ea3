//! Defines the messages that a node's supervisor handles: requests from this machine's administrator, and events from
//! the node's background tasks.

use std::sync::Arc;

use tokio::sync::mpsc;
use wardroom_agent::manager_client::CallFailure;
use wardroom_api::v1;
use wardroom_ca::{KeyRequest, NodeFiles};
use wardroom_keys::{Keyring, UnlockKey};
use wardroom_manager::FetchError;
use wardroom_manager::state::command::Actor;

use crate::refusal::Reply;

/// A request to the supervisor, with a channel for the reply. The `Actor` is the user whom the audit log records.
pub enum DaemonRequest {
    Init(v1::InitRequest, Actor, Reply<v1::InitResponse>),
    Join(v1::JoinRequest, Reply<v1::JoinResponse>),
    Leave(v1::LeaveRequest, Actor, Reply<v1::LeaveResponse>),
    Restore(Restore, Actor, Reply<v1::RestoreResponse>),
    /// Locks the manager, which removes its keys from memory. The actor is `None` if the caller has already recorded
    /// the lock in the audit log.
    Lock(Option<Actor>, Reply<()>),
    /// Unlocks the manager with a key that has already been verified. The string is the detail for the audit log, which
    /// says how the key was entered.
    Unlock(Arc<UnlockKey>, Actor, String, Reply<()>),
}

impl DaemonRequest {
    /// Describes what the node does while it handles this request. The text completes the sentence "This node is ...".
    pub fn activity(&self) -> &'static str {
        match self {
            Self::Init(..) => "initializing a swarm",
            Self::Join(..) => "joining a swarm",
            Self::Leave(..) => "leaving its swarm",
            Self::Restore(..) => "restoring a swarm from a backup",
            Self::Lock(..) => "being locked",
            Self::Unlock(..) => "being unlocked",
        }
    }
}

/// A complete request to restore a backup: its options and the contents of the backup file.
pub struct Restore {
    pub head: v1::RestoreHead,
    pub file: Vec<u8>,
}

/// What the background tasks of a running node report to its supervisor.
pub enum NodeEvent {
    /// The leader has sent new `Instructions`, such as another role for this node or new root certificates.
    NewInstructions,
    /// The node's agent has opened a session with a manager.
    AgentConnected,
    /// The node's manager has become a voter.
    BecameVoter,
    /// The node's manager has failed, for this reason.
    ManagerFailed(String),
    /// The certificate has to be renewed.
    RenewalDue,
    /// The pause after a failed action is over, so the action may be retried.
    RetryDue,
    /// The `join` request has waited too long for the node to become active.
    JoinTimedOut,
    /// A request for a new certificate has finished. Contains the key for that certificate, and the result.
    RenewalFinished(KeyRequest, Result<v1::RenewResponse, CallFailure>),
    /// A request for the cluster's keys has finished. If this worker is being promoted to manager, the `NodeFiles` are
    /// its new certificate and TLS key, which are saved once the cluster's keys are here.
    KeysFetched(Option<Box<NodeFiles>>, Result<Keyring, FetchError>),
}

/// Sends the events of one running node to the supervisor.
#[derive(Clone)]
pub struct EventSender {
    /// Identifies this run of the node. The supervisor increments the number each time it starts the node, and ignores
    /// late events that carry an older one.
    pub generation: u64,
    pub channel: mpsc::UnboundedSender<(u64, NodeEvent)>,
}

impl EventSender {
    pub fn send(&self, event: NodeEvent) {
        // Fails only if the supervisor has stopped.
        let _ = self.channel.send((self.generation, event));
    }
}
