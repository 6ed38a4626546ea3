//! Records in the audit chain that a manager was locked or unlocked.
//!
//! Only the leader writes the audit chain, and a manager that was just unlocked seldom leads. It sends the event to the
//! leader until the record is made.

use std::time::Duration;

use tokio::time::timeout;
use tonic::Status;
use wardroom_api::audit::Unlock;
use wardroom_api::v1;
use wardroom_state::command::{Actor, Command};

use crate::context::Context;
use crate::net::channel_pool::Lane;
use crate::wire::error::Failure;

/// How long the leader may take to answer.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause before the event is sent again.
const PAUSE: Duration = Duration::from_secs(5);
/// The actions that managers may record with this call.
const ACTIONS: [&str; 2] = [LockEvent::UNLOCKED, LockEvent::LOCKED];

/// A change of a manager's lock.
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

/// Returns once the audit chain has the event. An event may be recorded twice if the leader's confirmation was lost,
/// which is better than a missing record.
pub(crate) async fn write(context: &Context, note: &LockEvent) {
    let mut leadership = context.leadership.clone();
    loop {
        let known = leadership.borrow_and_update().clone();
        let other = known.leader.filter(|leader| leader.node_id != context.config.node_id);
        let written = match other {
            _ if known.mine => record(context, note.clone().into()).await.map(|_| ()),
            Some(leader) => {
                let request = v1::NoteRequest::from(note.clone());
                context.channels.call(&leader, Lane::Urgent, request, CALL_TIMEOUT).await.map(drop)
            }
            None => {
                // Without a leader, wait for the next one.
                if leadership.changed().await.is_err() {
                    return;
                }
                continue;
            }
        };
        match written {
            Ok(()) => return,
            Err(status) => {
                tracing::debug!(
                    action = note.action,
                    reason = status.message(),
                    "the audit log does not contain this event yet"
                );
            }
        }
        let _ = timeout(PAUSE, leadership.changed()).await;
    }
}

/// On the leader: records an event of this manager or another one.
pub(crate) async fn record(context: &Context, note: v1::NoteRequest) -> Result<v1::NoteResponse, Status> {
    if !ACTIONS.contains(&note.action.as_str()) {
        return Err(Failure::invalid("only lock and unlock events can be recorded with this call").into());
    }
    let actor = Actor { name: note.actor, from: note.from };
    let command = Command::NoteAccess { action: note.action, object: note.object, detail: note.detail };
    let noted = context.proposer.propose(actor, command).await;
    let index = noted.map_err(Failure::from)?.index;
    Ok(v1::NoteResponse { index })
}

impl From<LockEvent> for v1::NoteRequest {
    fn from(note: LockEvent) -> Self {
        Self {
            actor: note.actor.name,
            from: note.actor.from,
            action: note.action.to_owned(),
            object: note.object,
            detail: note.detail,
        }
    }
}
