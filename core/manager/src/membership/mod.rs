//! Keeps Raft's membership in line with the state, one change at a time. A new manager receives all entries before it
//! votes, and a leaving manager loses its vote before its role.
//!
//! The loop runs on the leader only. It starts when a change is applied, when a manager reports a new status, and when
//! a learner catches up. A failed change is retried with growing pauses, and does not block the others.

mod decide;
#[cfg(test)]
mod decide_tests;
mod step_down;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use decide::{Change, MembershipView, decide, membership_view};
use tokio::sync::broadcast::Receiver;
use tokio::time::{Instant, timeout};
use tonic::Status;
use wardroom_api::{Backoff, channel, v1};
use wardroom_state::State;
use wardroom_state::command::Command;
use wardroom_state::event::ObjectKey;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::{NodeState, Role};

use crate::context::Context;
use crate::net::Peer;
use crate::net::channel_pool::Lane;
use crate::raft::{ChangeMembersError, Changes, MemberChange, ProposeError, StopReason};
use crate::replica::{Applied, next_change};

pub(crate) use decide::{QuorumRisk, quorum_without};
pub(crate) use step_down::{StepDownError, step_down};

/// Longest duration of one change. After that the loop decides again.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a new manager may take to answer before it is added.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Why a change was not made. The loop tries it again after a pause.
#[derive(Debug, thiserror::Error)]
enum ChangeError {
    #[error("no response from {address}")]
    NoAnswer { address: String },
    #[error("{}", .0.message())]
    Call(#[from] Box<Status>),
    #[error("{address} sent no status")]
    NoStatus { address: String },
    #[error("{address} runs with Raft id {found} and not {expected}; remove its data directory and join it again")]
    OtherRaftId { address: String, found: u64, expected: u64 },
    #[error("{address} follows another leader, {leader}")]
    OtherLeader { address: String, leader: String },
    #[error("no quorum confirmed the membership change within {} s", CHANGE_TIMEOUT.as_secs())]
    NoQuorum,
    #[error(transparent)]
    StepDown(#[from] StepDownError),
    #[error(transparent)]
    Propose(#[from] ProposeError),
    #[error(transparent)]
    Members(#[from] ChangeMembersError),
    #[error(transparent)]
    Stopped(#[from] StopReason),
}

/// Runs for one term. Returns only if the replica is gone; the caller drops the future when the term ends.
pub(crate) async fn lead(context: Context) {
    let context = &context;
    let mut wakes = WakeEvents::new(context);
    let mut retries = Retries::default();
    loop {
        let seen = membership_view(context);
        let now = Instant::now();
        let waiting = retries.waiting(now);
        let held = is_held(context);
        let decided = context.replica.read(|state| decide(state, &seen, &waiting));
        let Some(change) = decided.filter(|_| !held) else {
            if !wakes.next(context, &seen, retries.next(now)).await {
                return;
            }
            continue;
        };
        if let Err(reason) = check_possible(context, &change).await {
            tracing::info!(?change, %reason, "cannot change the membership yet; retrying");
            retries.failed(change.subject(), Instant::now());
            continue;
        }
        // The state may have changed meanwhile: a forced new cluster may have removed the manager that answered.
        let seen = membership_view(context);
        if context.replica.read(|state| decide(state, &seen, &waiting)).as_ref() != Some(&change) {
            continue;
        }
        match carry_out(context, &change, &seen).await {
            Ok(()) => {
                tracing::info!(?change, "changed the membership");
                retries.succeeded(&change.subject());
            }
            Err(reason) => {
                tracing::info!(?change, %reason, "cannot change the membership yet; retrying");
                retries.failed(change.subject(), Instant::now());
            }
        }
    }
}

/// Whether changes must wait. After a forced new cluster no manager may join before the state has removed the old
/// managers.
fn is_held(context: &Context) -> bool {
    if !context.new_cluster_marker.is_set() {
        return false;
    }
    let me = context.config.node_id.as_str();
    let others = context.replica.read(|state| state.managers().any(|node| node.id.as_str() != me));
    if !others {
        context.new_cluster_marker.remove();
    }
    others
}

/// The events after which the loop decides again.
struct WakeEvents {
    applied: Receiver<Arc<Applied>>,
    managers: tokio::sync::watch::Receiver<crate::status_table::StatusTable>,
    raft: Changes,
}

impl WakeEvents {
    fn new(context: &Context) -> Self {
        Self {
            applied: context.replica.subscribe(),
            managers: context.managers.subscribe(),
            raft: context.consensus.changes(),
        }
    }

    /// Waits until the decision may differ from the last one. Returns `false` if the manager stops.
    async fn next(&mut self, context: &Context, seen: &MembershipView, again: Option<Instant>) -> bool {
        let concerns = |key: &ObjectKey| matches!(key, ObjectKey::Node(_));
        loop {
            tokio::select! {
                biased;
                open = next_change(&mut self.applied, |applied| applied.touches(concerns)) => return open,
                changed = self.managers.changed() => match changed {
                    Ok(()) if membership_view(context) != *seen => return true,
                    Ok(()) => {}
                    Err(_) => return false,
                },
                // Only learners have to catch up with the entries.
                moved = self.raft.next_of(!seen.learners.is_empty()) => match moved {
                    Ok(()) if membership_view(context) != *seen => return true,
                    Ok(()) => {}
                    Err(_) => return false,
                },
                () = tokio::time::sleep_until(again.unwrap_or_else(Instant::now)), if again.is_some() => return true,
            }
        }
    }
}

/// Checks whether a change can be made at all, if that needs a connection.
async fn check_possible(context: &Context, change: &Change) -> Result<(), ChangeError> {
    let Change::AddLearner { raft_id, peer } = change else {
        return Ok(());
    };
    let answered = timeout(PROBE_TIMEOUT, probe(context, *raft_id, peer)).await;
    answered.unwrap_or_else(|_elapsed| Err(ChangeError::NoAnswer { address: peer.address.clone() }))
}

async fn carry_out(context: &Context, change: &Change, seen: &MembershipView) -> Result<(), ChangeError> {
    match change {
        Change::HandOver => {
            let handed = step_down(context, None).await?;
            tracing::info!(
                leader = %handed.leader.node_id,
                "transferred leadership, because this manager is leaving or its disk is almost full"
            );
            Ok(())
        }
        Change::SetRole { node, role } => {
            let command = context.replica.read(|state| set_role(state, node, *role));
            propose(context, command).await
        }
        Change::Welcome { node } => {
            let command = Command::SetNodeState { node: node.clone(), state: NodeState::Ready, message: String::new() };
            propose(context, command).await
        }
        _ => change_members(context, change, seen).await,
    }
}

/// A demotion clears the node's address, which its next promotion needs. A node that was demoted before it had a
/// manager's certificate would not report it again until its certificate is due, so the address is set again at once.
fn set_role(state: &State, node: &NodeId, role: Role) -> Command {
    let set_role = Command::SetRole { node: node.clone(), role, certificate: None };
    let address = state.nodes().get(node).map(|known| known.address.clone()).unwrap_or_default();
    if role == Role::Manager || address.is_empty() || !state.has_format_4() {
        return set_role;
    }
    Command::All(vec![set_role, Command::SetNodeAddress { node: node.clone(), address }])
}

async fn propose(context: &Context, command: Command) -> Result<(), ChangeError> {
    context.proposer.propose_as_system(command).await?;
    Ok(())
}

/// Checks that a new manager answers, has the identity and Raft id that the state gives it, and follows no other
/// leader. Otherwise adding it could take a member away from another quorum.
async fn probe(context: &Context, raft_id: u64, peer: &Peer) -> Result<(), ChangeError> {
    let (connection, attempt) = context.channels.attempt(peer, Lane::Urgent);
    let mut client = channel::peer(connection);
    let answer = client.follow(v1::FollowRequest {}).await;
    attempt.answered();
    let mut feed = answer.map_err(Box::new)?.into_inner();
    let status = feed.message().await.map_err(Box::new)?;
    let status = status.ok_or_else(|| ChangeError::NoStatus { address: peer.address.clone() })?;
    let term = context.leadership.borrow().term;
    let voters = context.consensus.members().voters;
    let is_voter = |leader: &str| voters.values().any(|voter| voter.node_id == leader);
    check_is_free(&peer.address, &status, raft_id, term, is_voter)
}

/// Checks that a new manager belongs to no other cluster. It may still name an earlier leader of this cluster that
/// contacted it and did not add it.
fn check_is_free(
    address: &str,
    status: &v1::ManagerStatus,
    raft_id: u64,
    term: u64,
    is_voter: impl Fn(&str) -> bool,
) -> Result<(), ChangeError> {
    let address = address.to_owned();
    if status.raft_id != raft_id {
        return Err(ChangeError::OtherRaftId { address, found: status.raft_id, expected: raft_id });
    }
    if status.leader.is_empty() || (is_voter(&status.leader) && status.term <= term) {
        return Ok(());
    }
    Err(ChangeError::OtherLeader { address, leader: status.leader.clone() })
}

async fn change_members(context: &Context, change: &Change, seen: &MembershipView) -> Result<(), ChangeError> {
    let consensus = &context.consensus;
    let mut moved = consensus.changes();
    let changing = async {
        let _guard = consensus.membership_lock().await;
        let change = match change.clone() {
            // Afterwards only the newest configuration is in force.
            Change::Settle => MemberChange::ReplaceAllVoters(consensus.members().voters.into_keys().collect()),
            Change::Readdress { raft_id, peer } => MemberChange::SetNodes([(raft_id, peer)].into()),
            Change::DropLearner { raft_id } => MemberChange::RemoveNodes([raft_id].into()),
            Change::RemoveVoter { raft_id } => MemberChange::RemoveVoters([raft_id].into()),
            Change::Promote { raft_id } => MemberChange::AddVoterIds([raft_id].into()),
            Change::AddLearner { raft_id, peer } => MemberChange::AddNodes([(raft_id, peer)].into()),
            Change::SetRole { .. } | Change::Welcome { .. } | Change::HandOver => return Ok(()),
        };
        consensus.change_members(change).await?;
        // A change becomes visible a moment later. Until then the loop would decide the same change again.
        let same = |now: &MembershipView| {
            (&now.voters, &now.learners, now.joint) == (&seen.voters, &seen.learners, seen.joint)
        };
        while same(&membership_view(context)) {
            moved.next().await?;
        }
        Ok(())
    };
    let changed = timeout(CHANGE_TIMEOUT, changing).await;
    changed.unwrap_or(Err(ChangeError::NoQuorum))
}

/// The pauses before a failed change is tried again.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(10));

/// The failed changes, by subject.
#[derive(Debug, Default)]
pub(crate) struct Retries(BTreeMap<String, Retry>);

#[derive(Debug)]
struct Retry {
    backoff: Backoff,
    again: Instant,
}

impl Retries {
    /// The subjects that must not be tried yet.
    pub(crate) fn waiting(&self, now: Instant) -> BTreeSet<String> {
        let early = self.0.iter().filter(|(_, retry)| retry.again > now);
        early.map(|(subject, _)| subject.clone()).collect()
    }

    /// When the next subject may be tried again. Subjects whose pause is over do not count, because the loop has
    /// considered them. Pass the `now` given to [`Self::waiting`], or a pause that ends in between would be missed.
    pub(crate) fn next(&self, now: Instant) -> Option<Instant> {
        self.0.values().map(|retry| retry.again).filter(|again| *again > now).min()
    }

    pub(crate) fn failed(&mut self, subject: String, now: Instant) {
        let retry = self.0.entry(subject).or_insert(Retry { backoff: BACKOFF, again: now });
        retry.again = now + retry.backoff.fail();
    }

    pub(crate) fn succeeded(&mut self, subject: &str) {
        self.0.remove(subject);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_manager_may_name_an_earlier_leader_but_not_one_of_another_quorum() {
        let is_free = |raft_id: u64, leader: &str, term: u64| {
            let status = v1::ManagerStatus { raft_id, leader: leader.to_owned(), term, ..v1::ManagerStatus::default() };
            super::check_is_free("m9:1", &status, 9, 5, |node| ["ada", "bob"].contains(&node))
                .map_err(|error| error.to_string())
        };
        assert_eq!(is_free(9, "", 0), Ok(()));
        assert_eq!(is_free(9, "ada", 5), Ok(()));
        assert_eq!(is_free(9, "bob", 4), Ok(()), "bob led in an earlier term");
        assert_eq!(is_free(9, "bob", 6), Err("m9:1 follows another leader, bob".to_owned()));
        assert_eq!(is_free(9, "cleo", 4), Err("m9:1 follows another leader, cleo".to_owned()));
        assert!(is_free(8, "", 0).is_err_and(|reason| reason.contains("Raft id 8 and not 9")));
    }
}

#[cfg(test)]
mod backoff_tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn pauses_double_up_to_a_limit_and_are_reset_by_a_success() {
        let mut retries = Retries::default();
        let mut pauses = Vec::new();
        for _ in 0..8 {
            let now = Instant::now();
            retries.failed("2".to_owned(), now);
            assert_eq!(retries.waiting(now), ["2".to_owned()].into());
            let again = retries.next(now).expect("a failed change is retried");
            pauses.push((again - now).as_millis());
            tokio::time::advance(again - now).await;
            assert_eq!(retries.waiting(Instant::now()), BTreeSet::new());
            assert_eq!(retries.next(again), None);
        }
        assert_eq!(pauses, [250, 500, 1_000, 2_000, 4_000, 8_000, 10_000, 10_000]);
        retries.succeeded("2");
        retries.failed("2".to_owned(), Instant::now());
        assert_eq!(retries.next(Instant::now()), Some(Instant::now() + BACKOFF.pause()));
    }
}
