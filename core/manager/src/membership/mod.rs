//! Keeps Raft's membership in line with the state, one change at a time. A new manager receives all entries before it
//! votes, and a leaving manager loses its vote before its role.
//!
//! The loop runs on the leader only. It wakes when a change is applied, when a manager reports a new status, and when a
//! learner catches up. A failed change is retried with growing pauses, and does not block the others.

mod decide;
#[cfg(test)]
mod decide_tests;
mod step_down;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use decide::{Change, MembershipView, decide, membership_view};
use tokio::sync::broadcast::Receiver;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tonic::Status;
use wardroom_api::{Backoff, channel, v1};
use wardroom_state::command::Command;
use wardroom_state::event::ObjectKey;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::{NodeState, Role};
use wardroom_state::{Feature, State};

use crate::context::Context;
use crate::net::Peer;
use crate::net::channel_pool::Lane;
use crate::raft::{ChangeMembersError, Changes, MemberChange, ProposeError, StopReason};
use crate::replica::{Applied, next_change};
use crate::status_table::StatusTable;

pub(crate) use decide::{QuorumRisk, check_quorum_without};
pub(crate) use step_down::{StepDownError, step_down};

/// How long one change of the Raft membership may take. After that it counts as failed, and the loop decides again.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a new manager may take to answer the probe that checks it before it is added to Raft.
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

/// Changes Raft's membership, one step at a time, whenever it differs from the state. The caller drops the future when
/// this manager no longer leads. It returns only if the manager stops.
pub(crate) async fn lead(context: Context) {
    let context = &context;
    let mut wake_events = WakeEvents::new(context);
    let mut retries = Retries::default();
    loop {
        let view = membership_view(context);
        let now = Instant::now();
        let delayed_subjects = retries.delayed_subjects(now);
        let is_blocked = is_blocked_by_new_cluster(context);
        let change = match context.replica.read(|state| decide(state, &view, &delayed_subjects)) {
            Some(change) if !is_blocked => change,
            _ => {
                if !wake_events.wait(context, &view, retries.next_retry(now)).await {
                    return;
                }
                continue;
            }
        };

        if let Err(reason) = check_possible(context, &change).await {
            schedule_retry(&mut retries, &change, &reason);
            continue;
        }
        // Decide again, because the state may have changed during the check. For example, a forced new cluster may have
        // removed the manager that was about to be added.
        let view = membership_view(context);
        let latest_change = context.replica.read(|state| decide(state, &view, &delayed_subjects));
        if latest_change.as_ref() != Some(&change) {
            continue;
        }

        match carry_out(context, &change, &view).await {
            Ok(()) => {
                tracing::info!(?change, "changed the membership");
                retries.note_success(&change.subject());
            }
            Err(reason) => schedule_retry(&mut retries, &change, &reason),
        }
    }
}

fn schedule_retry(retries: &mut Retries, change: &Change, reason: &ChangeError) {
    tracing::info!(?change, %reason, "cannot change the membership yet; retrying");
    retries.note_failure(change.subject(), Instant::now());
}

/// Whether membership changes must wait because this manager was forced to form a new cluster on its own.
///
/// For a moment after that, the cluster state still lists the former managers, and the loop would add them back to
/// Raft. As a side effect, this deletes the marker file of the forced cluster once they are gone from the state.
fn is_blocked_by_new_cluster(context: &Context) -> bool {
    let has_old_managers = context.is_new_cluster_uncommitted();
    if !has_old_managers && context.new_cluster_marker.is_set() {
        context.new_cluster_marker.remove();
    }
    has_old_managers
}

/// The sources of events that wake the membership loop, so that it looks for the next change to make.
struct WakeEvents {
    applied: Receiver<Arc<Applied>>,
    statuses: watch::Receiver<StatusTable>,
    raft: Changes,
}

impl WakeEvents {
    fn new(context: &Context) -> Self {
        Self {
            applied: context.replica.subscribe(),
            statuses: context.managers.subscribe(),
            raft: context.consensus.changes(),
        }
    }

    /// Waits until a node changes in the state, the membership differs from `last_view`, or it is time for a retry.
    /// Returns `false` if the manager stops.
    async fn wait(&mut self, context: &Context, last_view: &MembershipView, retry_at: Option<Instant>) -> bool {
        // Raft's log positions change with every write. They matter only while a learner is catching up, so ignore them
        // otherwise.
        let has_learners = !last_view.learners.is_empty();
        loop {
            let is_running = tokio::select! {
                biased;
                is_running = next_change(&mut self.applied, changes_a_node) => return is_running,
                changed = self.statuses.changed() => changed.is_ok(),
                changed = self.raft.next_filtered(has_learners) => changed.is_ok(),
                () = tokio::time::sleep_until(retry_at.unwrap_or_else(Instant::now)), if retry_at.is_some() => {
                    return true;
                }
            };
            if !is_running {
                return false;
            }
            // A new status of a manager, or a change in Raft, ends the wait only if it affects the membership view.
            if membership_view(context) != *last_view {
                return true;
            }
        }
    }
}

fn changes_a_node(applied: &Applied) -> bool {
    applied.touches(|key| matches!(key, ObjectKey::Node(_)))
}

/// If `change` adds a manager to Raft, checks that the manager is reachable and does not belong to another cluster.
/// Other changes need no check.
async fn check_possible(context: &Context, change: &Change) -> Result<(), ChangeError> {
    let Change::AddLearner { raft_id, peer } = change else {
        return Ok(());
    };
    match timeout(PROBE_TIMEOUT, probe_new_manager(context, *raft_id, peer)).await {
        Ok(result) => result,
        Err(_elapsed) => Err(ChangeError::NoAnswer { address: peer.address.clone() }),
    }
}

/// Carries out one membership change. `view` is the membership as it was when the change was chosen.
async fn carry_out(context: &Context, change: &Change, view: &MembershipView) -> Result<(), ChangeError> {
    match change {
        Change::HandOver => {
            let handover = step_down(context, None).await?;
            tracing::info!(
                leader = %handover.leader.node_id,
                "transferred leadership, because this manager is leaving or its disk is almost full"
            );
            Ok(())
        }
        Change::SetRole { node, role } => {
            let command = context.replica.read(|state| set_role_command(state, node, *role));
            propose(context, command).await
        }
        Change::Welcome { node } => {
            let command = Command::SetNodeState { node: node.clone(), state: NodeState::Ready, message: String::new() };
            propose(context, command).await
        }
        _ => change_raft_members(context, change, view).await,
    }
}

/// Returns the command that records a node's new role.
///
/// Recording a demotion clears the node's address, which a later promotion needs. So for a demotion, the command also
/// restores the address. Otherwise a node that never got a manager's certificate would not report its address again
/// until it next renews its certificate.
fn set_role_command(state: &State, node_id: &NodeId, role: Role) -> Command {
    let set_role = Command::SetRole { node: node_id.clone(), role, certificate: None };
    let address = state.nodes().get(node_id).map_or_default(|node| node.address.clone());
    if role == Role::Manager || address.is_empty() || !state.supports(Feature::COMMAND_GROUPS) {
        return set_role;
    }
    Command::All(vec![set_role, Command::SetNodeAddress { node: node_id.clone(), address }])
}

async fn propose(context: &Context, command: Command) -> Result<(), ChangeError> {
    context.proposer.propose_as_system(command).await?;
    Ok(())
}

/// Asks a manager that is about to be added for its status, and checks that it has the expected identity and Raft id.
/// It also must not follow the leader of another cluster, because adding it could cost that cluster its quorum.
async fn probe_new_manager(context: &Context, raft_id: u64, peer: &Peer) -> Result<(), ChangeError> {
    let (connection, attempt) = context.channels.start_attempt(peer, Lane::Urgent);
    let mut client = channel::peer(connection);
    // This call streams the manager's statuses. Only the first one is needed.
    let response = client.follow(v1::FollowRequest {}).await;
    attempt.mark_answered();
    let mut statuses = response.map_err(Box::new)?.into_inner();
    let Some(status) = statuses.message().await.map_err(Box::new)? else {
        return Err(ChangeError::NoStatus { address: peer.address.clone() });
    };

    let own_term = context.leadership.borrow().term;
    let voters = context.consensus.members().voters;
    check_may_join(&peer.address, &status, raft_id, own_term, |node_id| {
        voters.values().any(|voter| voter.node_id == node_id)
    })
}

/// Checks that a new manager's status has the expected Raft id, and shows no leader of another cluster. The status may
/// show a leader of this cluster, which contacted the manager earlier and did not finish adding it.
///
/// `is_voter` tells whether a node id belongs to a voter of this cluster.
fn check_may_join(
    address: &str,
    status: &v1::ManagerStatus,
    raft_id: u64,
    own_term: u64,
    is_voter: impl Fn(&str) -> bool,
) -> Result<(), ChangeError> {
    let address = address.to_owned();
    if status.raft_id != raft_id {
        return Err(ChangeError::OtherRaftId { address, found: status.raft_id, expected: raft_id });
    }
    if status.leader.is_empty() {
        return Ok(());
    }
    // An earlier leader of this cluster cannot have had a later term than this manager has now.
    let follows_this_cluster = is_voter(&status.leader) && status.term <= own_term;
    if !follows_this_cluster {
        return Err(ChangeError::OtherLeader { address, leader: status.leader.clone() });
    }
    Ok(())
}

/// Changes Raft's membership, and waits until the new membership differs from `old_view`.
async fn change_raft_members(context: &Context, change: &Change, old_view: &MembershipView) -> Result<(), ChangeError> {
    let consensus = &context.consensus;
    let mut raft_changes = consensus.changes();
    let change_and_wait = async {
        let _guard = consensus.membership_lock().await;
        let member_change = match change.clone() {
            // Raft is stuck between two sets of voters. Setting the newer set again makes Raft drop the older one.
            Change::Settle => MemberChange::ReplaceAllVoters(consensus.members().voters.into_keys().collect()),
            Change::Readdress { raft_id, peer } => MemberChange::SetNodes([(raft_id, peer)].into()),
            Change::DropLearner { raft_id } => MemberChange::RemoveNodes([raft_id].into()),
            Change::RemoveVoter { raft_id } => MemberChange::RemoveVoters([raft_id].into()),
            Change::Promote { raft_id } => MemberChange::AddVoterIds([raft_id].into()),
            Change::AddLearner { raft_id, peer } => MemberChange::AddNodes([(raft_id, peer)].into()),
            // These do not change Raft's members. `carry_out` makes them itself.
            Change::SetRole { .. } | Change::Welcome { .. } | Change::HandOver => return Ok(()),
        };
        consensus.change_members(member_change).await?;

        // Raft's metrics show the change a moment later. Until then the loop would decide on the same change again.
        while membership_view(context).has_same_members(old_view) {
            raft_changes.next().await?;
        }
        Ok(())
    };
    timeout(CHANGE_TIMEOUT, change_and_wait).await.unwrap_or(Err(ChangeError::NoQuorum))
}

/// The pauses before a failed change is tried again.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(10));

/// When the failed changes may be tried again, by [`Change::subject`].
#[derive(Debug, Default)]
pub(crate) struct Retries(BTreeMap<String, Retry>);

#[derive(Debug)]
struct Retry {
    backoff: Backoff,
    not_before: Instant,
}

impl Retries {
    /// Returns the keys (see `Change::subject`) of the changes that have failed recently, and must not be tried again
    /// yet.
    pub(crate) fn delayed_subjects(&self, now: Instant) -> BTreeSet<String> {
        self.0.iter().filter(|(_, retry)| retry.not_before > now).map(|(subject, _)| subject.clone()).collect()
    }

    /// Returns the earliest time at which a failed change may be tried again, or `None` if none is waiting.
    ///
    /// Pass the same `now` as to [`Self::delayed_subjects`]. Otherwise a pause that ends between the two calls would be
    /// missed.
    pub(crate) fn next_retry(&self, now: Instant) -> Option<Instant> {
        self.0.values().map(|retry| retry.not_before).filter(|not_before| *not_before > now).min()
    }

    /// Delays the next attempt of the membership change with the key `subject`, for longer with each failure in a row.
    pub(crate) fn note_failure(&mut self, subject: String, now: Instant) {
        let retry = self.0.entry(subject).or_insert(Retry { backoff: BACKOFF, not_before: now });
        retry.not_before = now + retry.backoff.record_failure();
    }

    pub(crate) fn note_success(&mut self, subject: &str) {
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
            super::check_may_join("m9:1", &status, 9, 5, |node| ["ada", "bob"].contains(&node))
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
            retries.note_failure("2".to_owned(), now);
            assert_eq!(retries.delayed_subjects(now), ["2".to_owned()].into());
            let again = retries.next_retry(now).expect("a failed change is retried");
            pauses.push((again - now).as_millis());
            tokio::time::advance(again - now).await;
            assert_eq!(retries.delayed_subjects(Instant::now()), BTreeSet::new());
            assert_eq!(retries.next_retry(again), None);
        }
        assert_eq!(pauses, [250, 500, 1_000, 2_000, 4_000, 8_000, 10_000, 10_000]);
        retries.note_success("2");
        retries.note_failure("2".to_owned(), Instant::now());
        assert_eq!(retries.next_retry(Instant::now()), Some(Instant::now() + BACKOFF.next_pause()));
    }
}
