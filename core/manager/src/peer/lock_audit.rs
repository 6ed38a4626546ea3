//! Records in the audit log that a manager was locked or unlocked.
//!
//! Only the leader writes the audit log, and a manager that was just unlocked is rarely the leader. So the manager
//! keeps sending the event to the leader until it is recorded.

use std::time::Duration;

use tokio::time::timeout;
use tonic::Status;
use wardroom_api::audit::Unlock;
use wardroom_api::v1;
use wardroom_state::command::{Actor, Command};

use crate::context::Context;
use crate::net::channel_pool::Lane;
use crate::wire::error::Failure;

/// How long the leader may take to answer a request to record that a manager was locked or unlocked.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause before the leader is asked again to record that a manager was locked or unlocked.
const PAUSE: Duration = Duration::from_secs(5);
/// The only audit actions that a manager may ask the leader to record through `record_on_leader`.
const ACTIONS: [&str; 2] = [LockEvent::UNLOCKED, LockEvent::LOCKED];

/// The event that a manager was locked or unlocked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockEvent {
    pub actor: Actor,
    /// [`LockEvent::UNLOCKED`] or [`LockEvent::LOCKED`].
    pub action: &'static str,
    /// The manager that was locked or unlocked.
    pub object: String,
    pub detail: String,
}

impl LockEvent {
    pub const UNLOCKED: &'static str = Unlock::ACTION;
    pub const LOCKED: &'static str = "swarm.lock";
}

/// Sends an event to the leader, and returns once the audit log has it. An event may be recorded twice if the leader's
/// confirmation was lost, which is better than a missing record.
pub(crate) async fn ensure_recorded(context: &Context, event: &LockEvent) {
    let mut leadership = context.leadership.clone();
    loop {
        let current = leadership.borrow_and_update().clone();
        let result = if current.leads_here {
            record_on_leader(context, event.clone().into()).await
        } else if let Some(leader) = &current.leader
            && leader.node_id != context.config.node_id
        {
            let request = v1::NoteRequest::from(event.clone());
            context.channels.call(leader, Lane::Urgent, request, CALL_TIMEOUT).await
        } else {
            // There is no leader, or this manager was elected and may not act yet.
            if leadership.changed().await.is_err() {
                return;
            }
            continue;
        };

        let Err(status) = result else { return };
        tracing::debug!(
            action = event.action,
            reason = status.message(),
            "the audit log does not contain this event yet"
        );
        let _ = timeout(PAUSE, leadership.changed()).await;
    }
}

/// Adds a lock or unlock event of any manager to the audit log. This manager must be the leader.
pub(crate) async fn record_on_leader(context: &Context, request: v1::NoteRequest) -> Result<v1::NoteResponse, Status> {
    if !ACTIONS.contains(&request.action.as_str()) {
        return Err(Failure::invalid("only lock and unlock events can be recorded with this call").into());
    }
    let actor = Actor { name: request.actor, from: request.from };
    let command = Command::NoteAccess { action: request.action, object: request.object, detail: request.detail };
    let committed = context.proposer.propose(actor, command).await.map_err(Failure::from)?;
    Ok(v1::NoteResponse { index: committed.index })
}

impl From<LockEvent> for v1::NoteRequest {
    fn from(event: LockEvent) -> Self {
        Self {
            actor: event.actor.name,
            from: event.actor.from,
            action: event.action.to_owned(),
            object: event.object,
            detail: event.detail,
        }
    }
}
