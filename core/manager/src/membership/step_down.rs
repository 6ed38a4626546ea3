//! Hands the leadership to another manager, and holds new changes back meanwhile. The leader waits until its successor
//! has all entries, holds back new changes, stops its heartbeats, and asks the successor to start an election. The
//! changes that were held back go to the new leader, so none is refused.
//!
//! A voter refuses its vote for a while after the last heartbeat. The leader receives no heartbeats itself. So in a
//! cluster of two or three voters, its own vote and the successor's are enough at once. In a larger cluster the leader
//! has to wait until the other voters no longer refuse.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use wardroom_api::v1;
use wardroom_state::State;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::Role;

use crate::context::Context;
use crate::membership::decide::{MembershipView, membership_view};
use crate::net::Peer;
use crate::net::channel_pool::Lane;
use crate::raft::Members;

/// Longest duration of a handover. After that this manager continues to lead.
const DEADLINE: Duration = Duration::from_secs(4);
/// How long the successor may take to confirm that it starts an election.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// The new leader, and how long changes were held back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Handover {
    pub(crate) leader: Peer,
    pub(crate) gap: Duration,
}

/// Why the leadership was not transferred. Nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum StepDownError {
    #[error("this manager is not the leader")]
    NotLeader { leader: Option<Peer> },
    #[error("this is the only manager; add another one first, with `wardroom node promote`")]
    OnlyManager,
    #[error("node {0} is not a manager; promote it first, or specify a manager")]
    NotAManager(String),
    #[error("node {0} is already the leader")]
    LeadsAlready(String),
    #[error("manager {0} is unreachable; start it, or choose another manager")]
    NotReachable(String),
    #[error("no other manager is reachable; start one first")]
    NobodyReachable,
    #[error("manager {successor} did not start an election ({reason}); try again, or choose another one")]
    Declined { successor: String, reason: String },
    #[error(
        "manager {successor} did not take over within {} s and this manager still leads; \
         see `wardroom raft status`, then try again",
        DEADLINE.as_secs()
    )]
    NotInTime { successor: String },
}

/// Hands the leadership to the given manager, or to the one that lacks the fewest entries. A manager with an almost
/// full disk is the last choice.
pub(crate) async fn step_down(context: &Context, to: Option<NodeId>) -> Result<Handover, StepDownError> {
    let deadline = Instant::now() + DEADLINE;
    let not_in_time = |successor: &Peer| StepDownError::NotInTime { successor: hostname(context, &successor.node_id) };
    let membership_lock = timeout_at(deadline, context.consensus.membership_lock()).await;
    let (raft_id, successor) = find_successor(context, to.as_ref())?;
    let Ok(_guard) = membership_lock else {
        return Err(not_in_time(&successor));
    };
    let handing = hand_over(context, raft_id, &successor);
    timeout_at(deadline, handing).await.unwrap_or_else(|_elapsed| Err(not_in_time(&successor)))
}

/// Transfers the leadership. If the future is dropped, this manager continues to lead.
async fn hand_over(context: &Context, raft_id: u64, successor: &Peer) -> Result<Handover, StepDownError> {
    let mut leadership = context.leadership.clone();
    let term = leadership.borrow_and_update().term;
    // Send most entries before changes are held back.
    caught_up(context, raft_id).await?;
    let began = Instant::now();
    let _held = context.proposer.local.block_proposals().await;
    let _quiet = context.consensus.silence_leader();
    caught_up(context, raft_id).await?;
    tokio::time::sleep(silence_needed(context).await).await;
    ask(context, successor, term).await?;
    let led = leadership.wait_for(|known| known.term > term && known.leader.is_some()).await;
    let leader = led.ok().and_then(|known| known.leader.clone());
    let leader = leader.ok_or(StepDownError::NotLeader { leader: None })?;
    Ok(Handover { leader, gap: began.elapsed() })
}

fn find_successor(context: &Context, to: Option<&NodeId>) -> Result<(u64, Peer), StepDownError> {
    let leadership = context.leadership.borrow().clone();
    if !leadership.mine {
        return Err(StepDownError::NotLeader { leader: leadership.leader });
    }
    let view = membership_view(context);
    let members = context.consensus.members();
    context.replica.read(|state| choose(state, &view, &members, to))
}

/// Chooses the successor. It only computes, so that every refusal can be tested.
fn choose(
    state: &State,
    view: &MembershipView,
    members: &Members,
    to: Option<&NodeId>,
) -> Result<(u64, Peer), StepDownError> {
    let name = |node_id: &str| name_in(state, node_id);
    let stays = |peer: &Peer| {
        let node = state.nodes().get(&NodeId::new(peer.node_id.as_str()));
        node.is_none_or(|node| node.desired_role == Role::Manager)
    };
    let answers = |peer: &Peer| view.reachable.contains(&peer.node_id);
    let others = || view.voters.iter().filter(|(raft_id, _)| **raft_id != view.me);
    if let Some(to) = to {
        let me = view.voters.get(&view.me);
        if me.is_some_and(|me| me.node_id == to.as_str()) {
            return Err(StepDownError::LeadsAlready(name(to.as_str())));
        }
        let named = others().find(|(_, peer)| peer.node_id == to.as_str() && stays(peer));
        return match named {
            None => Err(StepDownError::NotAManager(name(to.as_str()))),
            Some((_, peer)) if !answers(peer) => Err(StepDownError::NotReachable(name(to.as_str()))),
            Some((raft_id, peer)) => Ok((*raft_id, peer.clone())),
        };
    }
    if others().next().is_none() {
        return Err(StepDownError::OnlyManager);
    }
    let able = others().filter(|(_, peer)| stays(peer) && answers(peer));
    let nearest = able.min_by_key(|(raft_id, peer)| {
        (view.full.contains(&peer.node_id), members.lag(**raft_id).unwrap_or(u64::MAX), **raft_id)
    });
    let (raft_id, peer) = nearest.ok_or(StepDownError::NobodyReachable)?;
    Ok((*raft_id, peer.clone()))
}

/// Waits until a member has every entry of this manager's log.
async fn caught_up(context: &Context, raft_id: u64) -> Result<(), StepDownError> {
    let mut changes = context.consensus.changes();
    while context.consensus.members().lag(raft_id) != Some(0) {
        if changes.next().await.is_err() || !context.consensus.leads() {
            return Err(StepDownError::NotLeader { leader: None });
        }
    }
    Ok(())
}

/// How long to wait without heartbeats until enough voters may vote for another manager.
async fn silence_needed(context: &Context) -> Duration {
    let timing = context.config.timing;
    let lease = Duration::from_millis(timing.election_max_ms);
    let own = context.consensus.lease_left(lease).await;
    let members = context.consensus.members();
    if members.voters.len() <= 3 && !members.joint {
        return own;
    }
    // The last heartbeat may arrive up to one interval late.
    own.max(lease + Duration::from_millis(timing.heartbeat_ms))
}

async fn ask(context: &Context, successor: &Peer, term: u64) -> Result<(), StepDownError> {
    let answer = context.channels.call(successor, Lane::Urgent, v1::ElectRequest { term }, CALL_TIMEOUT).await;
    answer.map(drop).map_err(|status| StepDownError::Declined {
        successor: hostname(context, &successor.node_id),
        reason: status.message().to_owned(),
    })
}

fn hostname(context: &Context, node_id: &str) -> String {
    context.replica.read(|state| name_in(state, node_id))
}

fn name_in(state: &State, node_id: &str) -> String {
    let node = state.nodes().get(&NodeId::new(node_id));
    node.map_or_else(|| node_id.to_owned(), |node| node.hostname.clone())
}
