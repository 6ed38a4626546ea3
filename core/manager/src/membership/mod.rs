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
use wardroom_api::{channel, v1};
use wardroom_state::State;
use wardroom_state::command::Command;
use wardroom_state::event::ObjectKey;
use wardroom_state::ids::NodeId;
use wardroom_state::node::{NodeState, Role};

use crate::channel_pool::Lane;
use crate::context::Context;
use crate::raft::{Changes, MemberChange, Peer};
use crate::replica::{Applied, next_change};

pub(crate) use decide::{QuorumRisk, quorum_without};
pub(crate) use step_down::{StepDownError, step_down};

/// Longest duration of one change. After that the loop decides again.
const STEP: Duration = Duration::from_secs(10);
/// How long a new manager may take to answer before it is added.
const PROBE: Duration = Duration::from_secs(2);

/// Runs for one term. Returns only if the replica is gone; the caller drops the future when the term ends.
pub(crate) async fn lead(context: Context) {
    let context = &context;
    let mut wakes = WakeEvents::new(context);
    let mut trials = Backoff::default();
    loop {
        let seen = membership_view(context);
        let now = Instant::now();
        let waiting = trials.waiting(now);
        let held = is_held(context);
        let decided = context.replica.read(|state| decide(state, &seen, &waiting));
        let Some(change) = decided.filter(|_| !held) else {
            if !wakes.next(context, &seen, trials.next(now)).await {
                return;
            }
            continue;
        };
        if let Err(reason) = try_out(context, &change).await {
            tracing::info!(?change, %reason, "cannot change the membership yet; retrying");
            trials.failed(change.subject(), Instant::now());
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
                trials.succeeded(&change.subject());
            }
            Err(reason) => {
                tracing::info!(?change, %reason, "cannot change the membership yet; retrying");
                trials.failed(change.subject(), Instant::now());
            }
        }
    }
}

/// Whether changes must wait. After a forced new cluster no manager may join before the state has removed the old
/// managers.
fn is_held(context: &Context) -> bool {
    if !context.mark.is_set() {
        return false;
    }
    let me = context.config.node_id.as_str();
    let others = context.replica.read(|state| state.managers().any(|node| node.id.as_str() != me));
    if !others {
        context.mark.remove();
    }
    others
}

/// The events after which the loop decides again.
struct WakeEvents {
    applied: Receiver<Arc<Applied>>,
    managers: tokio::sync::watch::Receiver<crate::StatusTable>,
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
                told = self.managers.changed() => match told {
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
async fn try_out(context: &Context, change: &Change) -> Result<(), String> {
    let Change::AddLearner { raft_id, peer } = change else {
        return Ok(());
    };
    let answered = timeout(PROBE, probe(context, *raft_id, peer)).await;
    answered.unwrap_or_else(|_elapsed| Err(format!("no answer from {}", peer.address)))
}

async fn carry_out(context: &Context, change: &Change, seen: &MembershipView) -> Result<(), String> {
    match change {
        Change::HandOver => {
            let handed = step_down(context, None).await.map_err(|error| error.to_string())?;
            tracing::info!(
                leader = %handed.leader.node_id,
                "transferred the leadership, because this manager leaves or its disk is almost full"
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

async fn propose(context: &Context, command: Command) -> Result<(), String> {
    let proposed = context.proposer.propose_as_system(command).await;
    proposed.map(|_| ()).map_err(|error| error.to_string())
}

/// Checks that a new manager answers, has the identity and Raft id that the state gives it, and follows no other
/// leader. Otherwise adding it could take a member away from another quorum.
async fn probe(context: &Context, raft_id: u64, peer: &Peer) -> Result<(), String> {
    let (line, attempt) = context.links.attempt(peer, Lane::Urgent);
    let mut client = channel::peer(line);
    let answer = client.follow(v1::FollowRequest {}).await;
    attempt.answered();
    let mut feed = answer.map_err(|status| status.message().to_owned())?.into_inner();
    let word = feed.message().await.map_err(|status| status.message().to_owned())?;
    let word = word.ok_or_else(|| format!("{} sent no status", peer.address))?;
    let term = context.leadership.borrow().term;
    let voters = context.consensus.members().voters;
    let ours = |leader: &str| voters.values().any(|voter| voter.node_id == leader);
    is_free(&word, raft_id, term, ours).map_err(|reason| format!("{} {reason}", peer.address))
}

/// Whether a new manager belongs to no other cluster. It may still name an earlier leader of this cluster that
/// contacted it and did not add it.
fn is_free(word: &v1::ManagerStatus, raft_id: u64, term: u64, ours: impl Fn(&str) -> bool) -> Result<(), String> {
    if word.raft_id != raft_id {
        return Err(format!(
            "runs with Raft id {} and not {raft_id}; remove its data directory and join it again",
            word.raft_id
        ));
    }
    if word.leader.is_empty() || (ours(&word.leader) && word.term <= term) {
        return Ok(());
    }
    Err(format!("follows another leader, {}", word.leader))
}

async fn change_members(context: &Context, change: &Change, seen: &MembershipView) -> Result<(), String> {
    let consensus = &context.consensus;
    let mut moved = consensus.changes();
    let changing = async {
        let _turn = consensus.turn().await;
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
    let changed = timeout(STEP, changing).await;
    changed.unwrap_or_else(|_elapsed| {
        Err(format!("no quorum confirmed the membership change within {} s", STEP.as_secs()))
    })
}

const FIRST: Duration = Duration::from_millis(250);
const LONGEST: Duration = Duration::from_secs(10);

/// The failed changes, by subject.
#[derive(Debug, Default)]
pub(crate) struct Backoff(BTreeMap<String, Trial>);

#[derive(Debug)]
struct Trial {
    pause: Duration,
    again: Instant,
}

impl Backoff {
    /// The subjects that must not be tried yet.
    pub(crate) fn waiting(&self, now: Instant) -> BTreeSet<String> {
        let early = self.0.iter().filter(|(_, trial)| trial.again > now);
        early.map(|(subject, _)| subject.clone()).collect()
    }

    /// When the next subject may be tried again. Subjects whose pause is over do not count, because the loop has
    /// considered them. Pass the `now` given to [`Self::waiting`], or a pause that ends in between would be missed.
    pub(crate) fn next(&self, now: Instant) -> Option<Instant> {
        self.0.values().map(|trial| trial.again).filter(|again| *again > now).min()
    }

    pub(crate) fn failed(&mut self, subject: String, now: Instant) {
        let before = self.0.get(&subject).map(|trial| trial.pause);
        let pause = before.map_or(FIRST, |pause| (pause * 2).min(LONGEST));
        let again = now + pause;
        self.0.insert(subject, Trial { pause, again });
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
            let word = v1::ManagerStatus { raft_id, leader: leader.to_owned(), term, ..v1::ManagerStatus::default() };
            super::is_free(&word, 9, 5, |node| ["ada", "bob"].contains(&node))
        };
        assert_eq!(is_free(9, "", 0), Ok(()));
        assert_eq!(is_free(9, "ada", 5), Ok(()));
        assert_eq!(is_free(9, "bob", 4), Ok(()), "bob led in an earlier term");
        assert_eq!(is_free(9, "bob", 6), Err("follows another leader, bob".to_owned()));
        assert_eq!(is_free(9, "cleo", 4), Err("follows another leader, cleo".to_owned()));
        assert!(is_free(8, "", 0).is_err_and(|reason| reason.contains("Raft id 8 and not 9")));
    }
}

#[cfg(test)]
mod backoff_tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn pauses_double_up_to_a_limit_and_are_reset_by_a_success() {
        let mut trials = Backoff::default();
        let mut pauses = Vec::new();
        for _ in 0..8 {
            let now = Instant::now();
            trials.failed("2".to_owned(), now);
            assert_eq!(trials.waiting(now), ["2".to_owned()].into());
            let again = trials.next(now).expect("a failed change is retried");
            pauses.push((again - now).as_millis());
            tokio::time::advance(again - now).await;
            assert_eq!(trials.waiting(Instant::now()), BTreeSet::new());
            assert_eq!(trials.next(again), None);
        }
        assert_eq!(pauses, [250, 500, 1_000, 2_000, 4_000, 8_000, 10_000, 10_000]);
        trials.succeeded("2");
        trials.failed("2".to_owned(), Instant::now());
        assert_eq!(trials.next(Instant::now()), Some(Instant::now() + FIRST));
    }
}
