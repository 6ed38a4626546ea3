//! Hands the leadership to another manager. The leader waits until its successor has all entries, holds back new
//! changes, stops its heartbeats, and asks the successor to start an election. The changes that were held back go to
//! the new leader, so none is refused.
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

/// How long a transfer of leadership may take. If it takes longer, it is abandoned and this manager continues to lead.
const DEADLINE: Duration = Duration::from_secs(4);
/// How long the successor may take to confirm that it starts an election.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// The result of a successful handover.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Handover {
    pub(crate) leader: Peer,
    /// How long writes to the cluster were paused during the transfer of leadership.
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

/// Hands the leadership to the manager `to`, or to the most suitable one if none is specified.
pub(crate) async fn step_down(context: &Context, to: Option<NodeId>) -> Result<Handover, StepDownError> {
    let deadline = Instant::now() + DEADLINE;
    let membership_lock = timeout_at(deadline, context.consensus.membership_lock()).await;
    // Look up the successor even if waiting for the lock has timed out, because the timeout error names the successor.
    let (raft_id, successor) = find_successor(context, to.as_ref())?;
    let Ok(_guard) = membership_lock else {
        return Err(timeout_error(context, &successor));
    };
    let result = timeout_at(deadline, hand_over(context, raft_id, &successor)).await;
    result.unwrap_or_else(|_elapsed| Err(timeout_error(context, &successor)))
}

fn timeout_error(context: &Context, successor: &Peer) -> StepDownError {
    StepDownError::NotInTime { successor: hostname(context, successor) }
}

/// Transfers the leadership to `successor`, whose Raft id is `raft_id`. If the future is dropped, this manager resumes
/// its heartbeats and accepts changes again.
async fn hand_over(context: &Context, raft_id: u64, successor: &Peer) -> Result<Handover, StepDownError> {
    let mut leadership = context.leadership.clone();
    let term = leadership.borrow_and_update().term;
    // Let the successor catch up first, so that changes are held back only briefly.
    wait_until_caught_up(context, raft_id).await?;

    let blocked_since = Instant::now();
    let _proposals_blocked = context.proposer.local.block_proposals().await;
    let _heartbeats_stopped = context.consensus.suspend_for_handover();
    // More entries may have been added before the proposals were blocked.
    wait_until_caught_up(context, raft_id).await?;
    tokio::time::sleep(time_until_votes_are_granted(context).await).await;
    request_election(context, successor, term).await?;

    let new_leader = match leadership.wait_for(|current| current.term > term && current.leader.is_some()).await {
        Ok(current) => current.leader.clone(),
        Err(_closed) => None,
    };
    let leader = new_leader.ok_or(StepDownError::NotLeader { leader: None })?;
    Ok(Handover { leader, gap: blocked_since.elapsed() })
}

/// Returns the Raft id and the address of the manager that should take over. Fails unless this manager leads.
fn find_successor(context: &Context, to: Option<&NodeId>) -> Result<(u64, Peer), StepDownError> {
    let leadership = context.leadership.borrow().clone();
    if !leadership.leads_here {
        return Err(StepDownError::NotLeader { leader: leadership.leader });
    }
    let view = membership_view(context);
    let members = context.consensus.members();
    context.replica.read(|state| match to {
        Some(node_id) => find_requested_successor(state, &view, node_id),
        None => choose_best_successor(state, &view, &members),
    })
}

/// Finds the voter that the operator has specified, and checks that it can take over.
fn find_requested_successor(
    state: &State,
    view: &MembershipView,
    node_id: &NodeId,
) -> Result<(u64, Peer), StepDownError> {
    let node_id = node_id.as_str();
    if view.voters.get(&view.own_raft_id).is_some_and(|own_peer| own_peer.node_id == node_id) {
        return Err(StepDownError::LeadsAlready(hostname_or_id(state, node_id)));
    }

    let voter = other_voters(view).find(|(_, peer)| peer.node_id == node_id && stays_manager(state, peer));
    let Some((raft_id, peer)) = voter else {
        return Err(StepDownError::NotAManager(hostname_or_id(state, node_id)));
    };
    if !view.is_reachable(peer) {
        return Err(StepDownError::NotReachable(hostname_or_id(state, node_id)));
    }
    Ok((raft_id, peer.clone()))
}

/// Chooses the reachable voter that is missing the fewest entries. A voter with an almost full disk is the last choice.
fn choose_best_successor(
    state: &State,
    view: &MembershipView,
    members: &Members,
) -> Result<(u64, Peer), StepDownError> {
    if other_voters(view).next().is_none() {
        return Err(StepDownError::OnlyManager);
    }
    let candidates = other_voters(view).filter(|(_, peer)| stays_manager(state, peer) && view.is_reachable(peer));
    let best = candidates.min_by_key(|(raft_id, peer)| {
        let lag = members.lag(*raft_id).unwrap_or(u64::MAX);
        (view.has_full_disk(peer), lag, *raft_id)
    });
    let (raft_id, peer) = best.ok_or(StepDownError::NobodyReachable)?;
    Ok((raft_id, peer.clone()))
}

/// Returns all voters except this manager, with their Raft ids.
fn other_voters(view: &MembershipView) -> impl Iterator<Item = (u64, &Peer)> {
    view.voters.iter().map(|(raft_id, peer)| (*raft_id, peer)).filter(|(raft_id, _)| *raft_id != view.own_raft_id)
}

/// Whether `peer` is going to remain a manager, that is, the cluster state does not ask for its demotion.
fn stays_manager(state: &State, peer: &Peer) -> bool {
    let node = state.nodes().get(&NodeId::new(peer.node_id.as_str()));
    node.is_none_or(|node| node.desired_role == Role::Manager)
}

/// Waits until a member has every entry of this manager's log.
async fn wait_until_caught_up(context: &Context, raft_id: u64) -> Result<(), StepDownError> {
    let mut changes = context.consensus.changes();
    while context.consensus.members().lag(raft_id) != Some(0) {
        if changes.next().await.is_err() || !context.consensus.is_leader() {
            return Err(StepDownError::NotLeader { leader: None });
        }
    }
    Ok(())
}

/// Returns how long this leader has to stay silent before enough voters will vote for its successor.
///
/// After each heartbeat, a voter refuses to vote for anyone else for one election timeout. That period is called the
/// lease.
async fn time_until_votes_are_granted(context: &Context) -> Duration {
    let timing = context.config.timing;
    let lease = Duration::from_millis(timing.election_max_ms);
    let own_lease = context.consensus.remaining_lease(lease).await;
    let members = context.consensus.members();
    if members.voters.len() <= 3 && !members.is_joint {
        // With at most three voters, this manager and its successor form a majority, so only this manager's own lease
        // matters.
        return own_lease;
    }
    // Other voters are needed for a majority, so wait for their leases too. Add one heartbeat interval, because the
    // last heartbeat may have reached them that much later.
    own_lease.max(lease + Duration::from_millis(timing.heartbeat_ms))
}

/// Asks `successor` to start an election. `term` is the term in which this manager leads.
async fn request_election(context: &Context, successor: &Peer, term: u64) -> Result<(), StepDownError> {
    match context.channels.call(successor, Lane::Urgent, v1::ElectRequest { term }, CALL_TIMEOUT).await {
        Ok(_) => Ok(()),
        Err(status) => Err(StepDownError::Declined {
            successor: hostname(context, successor),
            reason: status.message().to_owned(),
        }),
    }
}

fn hostname(context: &Context, peer: &Peer) -> String {
    context.replica.read(|state| hostname_or_id(state, &peer.node_id))
}

/// Returns the hostname of a node, or its id if the state does not list it.
fn hostname_or_id(state: &State, node_id: &str) -> String {
    match state.nodes().get(&NodeId::new(node_id)) {
        Some(node) => node.hostname.clone(),
        None => node_id.to_owned(),
    }
}
