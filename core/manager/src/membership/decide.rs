//! Compares the desired managers with Raft's membership, and decides on the next change. A change that is impossible
//! now is skipped, so that an unreachable manager does not block the others.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use wardroom_keys::failpoint::is_planted;
use wardroom_state::State;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::{Node, NodeState, Role};

use crate::context::Context;
use crate::net::Peer;
use crate::raft::Members;
use crate::status_table::StatusTable;

/// How many log entries a learner (a member without a vote) may be behind the leader and still be promoted to voter. It
/// receives the missing entries together with the promotion.
const PROMOTION_LAG_MAX: u64 = 64;
/// How long a demotion waits for the other managers to report their status, before it concludes that too few of them
/// are reachable.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// One step towards making Raft's actual members match the managers that the cluster state asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// Finish an interrupted change of the voters. Until then Raft is in joint consensus, where both the old and the
    /// new set of voters have to agree.
    Settle,
    /// Record in the state that a node has its new role.
    SetRole { node: NodeId, role: Role },
    /// Mark a manager that runs no tasks as ready. Other nodes become ready when their worker connects.
    Welcome { node: NodeId },
    /// Update the address of a Raft member to the one in the cluster state.
    Readdress { raft_id: u64, peer: Peer },
    /// Remove a learner that should not be a manager.
    DropLearner { raft_id: u64 },
    /// Remove a voter that should not be a manager.
    RemoveVoter { raft_id: u64 },
    /// Make a learner a voter.
    Promote { raft_id: u64 },
    /// Add a new manager, at first without a vote.
    AddLearner { raft_id: u64, peer: Peer },
    /// Transfer the leadership to another manager, because this manager is being demoted or its disk is almost full. If
    /// it is being demoted, the next leader then removes it from Raft.
    HandOver,
}

impl Change {
    /// Returns the key under which retries of this change are tracked, so that a failing change delays only changes
    /// with the same key. The key names the affected member, or the kind of change if no single member is affected.
    pub(crate) fn subject(&self) -> String {
        match self {
            Self::Settle => "settle".to_owned(), // finishes an interrupted change of the voters
            Self::HandOver => "hand-over".to_owned(),
            Self::SetRole { node, .. } => format!("role of {node}"),
            Self::Welcome { node } => format!("state of {node}"), // marks the node as ready
            Self::Readdress { raft_id, .. }
            | Self::DropLearner { raft_id }
            | Self::RemoveVoter { raft_id }
            | Self::Promote { raft_id }
            | Self::AddLearner { raft_id, .. } => raft_id.to_string(),
        }
    }
}

/// What the leader knows about the Raft members: who they are, and whether they are reachable and up to date.
///
/// It leaves out values that change with every log entry. So the membership loop can compare two views to see whether
/// it has to decide again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MembershipView {
    /// The Raft id of this manager, which leads.
    pub(crate) own_raft_id: u64,
    pub(crate) voters: BTreeMap<u64, Peer>,
    pub(crate) learners: BTreeMap<u64, Peer>,
    /// Whether Raft is in joint consensus, that is, in the middle of changing its voters.
    pub(crate) is_joint: bool,
    /// The Raft ids of the learners that have almost all entries.
    pub(crate) caught_up_learners: BTreeSet<u64>,
    /// The node ids of the reachable managers, including this one.
    pub(crate) reachable: BTreeSet<String>,
    /// The node ids of the managers whose disk is almost full.
    pub(crate) full_disks: BTreeSet<String>,
}

impl MembershipView {
    fn new(own_raft_id: u64, members: Members, reachable: BTreeSet<String>, full_disks: BTreeSet<String>) -> Self {
        let learner_ids = members.learners.keys().copied();
        let caught_up_learners =
            learner_ids.filter(|raft_id| members.lag(*raft_id).is_some_and(|lag| lag <= PROMOTION_LAG_MAX)).collect();
        Self {
            own_raft_id,
            voters: members.voters,
            learners: members.learners,
            is_joint: members.is_joint,
            caught_up_learners,
            reachable,
            full_disks,
        }
    }

    /// Whether both views have the same voters and learners, and agree on whether a change of voters is in progress. It
    /// does not matter whether the members are reachable, caught up or short of disk space.
    pub(crate) fn has_same_members(&self, other: &Self) -> bool {
        self.voters == other.voters && self.learners == other.learners && self.is_joint == other.is_joint
    }

    pub(crate) fn is_reachable(&self, peer: &Peer) -> bool {
        self.reachable.contains(&peer.node_id)
    }

    pub(crate) fn has_full_disk(&self, peer: &Peer) -> bool {
        self.full_disks.contains(&peer.node_id)
    }

    /// Whether more than half of these voters are reachable.
    fn has_quorum<'a>(&self, voters: impl Iterator<Item = &'a Peer>) -> bool {
        self.count_reachable(voters).is_quorum()
    }

    fn count_reachable<'a>(&self, voters: impl Iterator<Item = &'a Peer>) -> VoterCount {
        let mut count = VoterCount { reachable: 0, total: 0 };
        for peer in voters {
            count.total += 1;
            if self.is_reachable(peer) {
                count.reachable += 1;
            }
        }
        count
    }

    fn voters_except(&self, raft_id: u64) -> impl Iterator<Item = &Peer> {
        self.voters.iter().filter(move |(id, _)| **id != raft_id).map(|(_, peer)| peer)
    }

    /// Returns the voter or learner with this Raft id.
    fn member(&self, raft_id: u64) -> Option<&Peer> {
        match self.voters.get(&raft_id) {
            Some(voter) => Some(voter),
            None => self.learners.get(&raft_id),
        }
    }
}

/// Returns the next membership change to make, or `None` if there is nothing to do now.
///
/// `delayed_subjects` has the [`Change::subject`] of each change that has failed recently. Those changes are skipped.
pub(crate) fn decide(state: &State, view: &MembershipView, delayed_subjects: &BTreeSet<String>) -> Option<Change> {
    let comparison = Comparison::new(state, view)?;
    if view.is_joint {
        // Raft is between an old and a new set of voters. No other change is possible until `Settle` has finished that.
        let is_delayed = delayed_subjects.contains(&Change::Settle.subject());
        return (!is_delayed).then_some(Change::Settle);
    }

    let rules_by_priority = [
        Comparison::roles_to_record,
        Comparison::managers_to_mark_ready,
        Comparison::addresses_to_update,
        Comparison::learners_to_drop,
        Comparison::voters_to_remove,
        Comparison::learners_to_promote,
        Comparison::learners_to_add,
    ];
    for rule in rules_by_priority {
        for change in rule(&comparison) {
            if !delayed_subjects.contains(&change.subject()) {
                return Some(change);
            }
        }
    }

    if comparison.should_hand_over() && !delayed_subjects.contains(&Change::HandOver.subject()) {
        return Some(Change::HandOver);
    }
    None
}

#[derive(Clone, Copy)]
struct VoterCount {
    reachable: usize,
    total: usize,
}

impl VoterCount {
    fn is_quorum(self) -> bool {
        self.reachable > self.total / 2
    }
}

/// Compares Raft's actual members with the managers that the state asks for.
struct Comparison<'a> {
    state: &'a State,
    view: &'a MembershipView,
    /// The nodes that should be managers, by Raft id.
    desired_managers: BTreeMap<u64, &'a Node>,
}

impl<'a> Comparison<'a> {
    /// Returns `None` if the state does not list this leader. That happens just after a cluster was initialized or
    /// restored, until the change that adds the leader is applied.
    fn new(state: &'a State, view: &'a MembershipView) -> Option<Self> {
        if state.cluster().is_none() || !state.managers().any(|node| node.raft_id == view.own_raft_id) {
            return None;
        }
        let desired_managers = state
            .managers()
            .filter(|node| node.desired_role == Role::Manager)
            .map(|node| (node.raft_id, node))
            .collect();
        Some(Self { state, view, desired_managers })
    }

    /// Whether the cluster state wants `peer` to be a manager, and has given it the id `raft_id`.
    fn is_desired(&self, raft_id: u64, peer: &Peer) -> bool {
        self.desired_managers.get(&raft_id).is_some_and(|node| node.id.as_str() == peer.node_id)
    }

    /// Finds the nodes whose promotion or demotion is complete in Raft, but not recorded in the state yet.
    fn roles_to_record(&self) -> Vec<Change> {
        let mut changes = Vec::new();
        for node in self.state.managers() {
            let must_record = match node.desired_role {
                Role::Manager => node.role != Role::Manager && self.view.voters.contains_key(&node.raft_id),
                // A demotion is complete once the node is not a Raft member. The same goes for a worker whose promotion
                // was cancelled, because it may already have been added to Raft.
                Role::Worker => self.view.member(node.raft_id).is_none(),
            };
            if must_record {
                changes.push(Change::SetRole { node: node.id.clone(), role: node.desired_role });
            }
        }
        changes
    }

    /// Finds the managers that vote and run no tasks, and are not marked as ready yet. A node normally becomes ready
    /// when its worker connects, but these nodes have no worker.
    fn managers_to_mark_ready(&self) -> Vec<Change> {
        let mut changes = Vec::new();
        for (raft_id, node) in &self.desired_managers {
            if !node.runs_tasks && node.state == NodeState::Unknown && self.view.voters.contains_key(raft_id) {
                changes.push(Change::Welcome { node: node.id.clone() });
            }
        }
        changes
    }

    /// Finds the Raft members whose address in the cluster state differs from the one that Raft uses.
    fn addresses_to_update(&self) -> Vec<Change> {
        let mut changes = Vec::new();
        for (&raft_id, node) in &self.desired_managers {
            let Some(member) = self.view.member(raft_id) else { continue };
            let has_new_address = !node.address.is_empty() && node.address != member.address;
            if member.node_id == node.id.as_str() && has_new_address {
                changes.push(Change::Readdress { raft_id, peer: to_peer(node) });
            }
        }
        changes
    }

    /// Finds the learners that should not be managers.
    fn learners_to_drop(&self) -> Vec<Change> {
        let mut changes = Vec::new();
        for (&raft_id, peer) in &self.view.learners {
            if !self.is_desired(raft_id, peer) {
                changes.push(Change::DropLearner { raft_id });
            }
        }
        changes
    }

    /// Finds the voters that should not be managers, and whose removal leaves a reachable quorum. The leader does not
    /// remove itself, but hands over the leadership first.
    fn voters_to_remove(&self) -> Vec<Change> {
        let view = self.view;
        let mut changes = Vec::new();
        for (&raft_id, peer) in &view.voters {
            let should_leave = raft_id != view.own_raft_id && !self.is_desired(raft_id, peer);
            if should_leave && view.has_quorum(view.voters_except(raft_id)) {
                changes.push(Change::RemoveVoter { raft_id });
            }
        }
        changes
    }

    /// Finds the learners that can become voters. A learner must be reachable and caught up, and a majority of the
    /// enlarged set of voters must be reachable.
    fn learners_to_promote(&self) -> Vec<Change> {
        let view = self.view;
        let mut changes = Vec::new();
        for (&raft_id, peer) in &view.learners {
            let is_ready = view.caught_up_learners.contains(&raft_id) && view.is_reachable(peer);
            let future_voters = view.voters.values().chain([peer]);
            if self.is_desired(raft_id, peer) && is_ready && view.has_quorum(future_voters) {
                changes.push(Change::Promote { raft_id });
            }
        }
        changes
    }

    /// Finds the desired managers that are not members of Raft yet, and have reported their address.
    fn learners_to_add(&self) -> Vec<Change> {
        let mut changes = Vec::new();
        for (&raft_id, node) in &self.desired_managers {
            if self.view.member(raft_id).is_none() && !node.address.is_empty() {
                changes.push(Change::AddLearner { raft_id, peer: to_peer(node) });
            }
        }
        changes
    }

    /// Whether this leader is leaving or has a full disk, and another voter can take over.
    fn should_hand_over(&self) -> bool {
        let view = self.view;
        let Some(own_peer) = view.voters.get(&view.own_raft_id) else { return false };
        let is_leaving = !self.is_desired(view.own_raft_id, own_peer);
        let is_disk_full = view.has_full_disk(own_peer) && !is_planted("membership.full-leader-stays");
        if !is_leaving && !is_disk_full {
            return false;
        }

        view.voters.iter().any(|(&raft_id, peer)| {
            let can_lead = raft_id != view.own_raft_id && self.is_desired(raft_id, peer) && view.is_reachable(peer);
            // If this leader is handing over only because its disk is full, a successor with a full disk would be no
            // better.
            can_lead && (is_leaving || !view.has_full_disk(peer))
        })
    }
}

fn to_peer(node: &Node) -> Peer {
    Peer { address: node.address.clone(), node_id: node.id.to_string() }
}

/// Reports that too few voters would be reachable after the removal of a manager.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QuorumRisk {
    /// How many of the voters that would remain after the removal of a manager are reachable.
    pub(crate) reachable: usize,
    /// How many voters would remain after the removal of a manager.
    pub(crate) total: usize,
}

/// Returns the node ids of the reachable managers, including this one.
fn reachable_managers(own_node_id: &str, table: &StatusTable) -> BTreeSet<String> {
    table.statuses().map(|(node_id, _)| node_id).chain([own_node_id]).map(str::to_owned).collect()
}

/// Returns Raft's membership as this manager sees it now.
pub(crate) fn membership_view(context: &Context) -> MembershipView {
    let full_disks = context.managers.with_full_disk().into_keys().collect();
    let reachable = reachable_managers(&context.config.node_id, &context.managers.subscribe().borrow());
    MembershipView::new(context.config.raft_id, context.consensus.members(), reachable, full_disks)
}

/// Checks that a majority of the remaining voters would be reachable if `node` were removed.
///
/// If not, this waits a moment for more managers to report their status before it fails, because a manager that has
/// just started has not heard from the others yet.
pub(crate) async fn check_quorum_without(context: &Context, node: &NodeId) -> Result<(), QuorumRisk> {
    let mut statuses = context.managers.subscribe();
    let deadline = Instant::now() + STATUS_TIMEOUT;
    loop {
        let Err(risk) = check_removal(&membership_view(context), node) else {
            return Ok(());
        };
        let has_new_status = matches!(timeout_at(deadline, statuses.changed()).await, Ok(Ok(())));
        if !has_new_status {
            return Err(risk);
        }
    }
}

/// Checks that more than half of the other voters are reachable. Removing a node without a vote is always safe.
fn check_removal(view: &MembershipView, node: &NodeId) -> Result<(), QuorumRisk> {
    let Some((raft_id, _)) = view.voters.iter().find(|(_, peer)| peer.node_id == node.as_str()) else {
        return Ok(());
    };
    let count = view.count_reachable(view.voters_except(*raft_id));
    if count.is_quorum() { Ok(()) } else { Err(QuorumRisk { reachable: count.reachable, total: count.total }) }
}

#[cfg(test)]
mod quorum_tests {
    use super::*;
    use crate::net::Peer;
    use crate::status_table::StatusEntry;

    fn view(voters: &[&str], reachable: &[&str]) -> MembershipView {
        let peer = |name: &&str| Peer { address: String::new(), node_id: (*name).to_owned() };
        MembershipView {
            own_raft_id: 1,
            voters: (1..).zip(voters.iter().map(peer)).collect(),
            reachable: reachable.iter().map(|name| (*name).to_owned()).collect(),
            ..MembershipView::default()
        }
    }

    fn risk(voters: &[&str], reachable: &[&str], node: &str) -> Option<(usize, usize)> {
        let risk = check_removal(&view(voters, reachable), &NodeId::new(node)).err();
        risk.map(|risk| (risk.reachable, risk.total))
    }

    #[test]
    fn one_of_three_managers_may_be_removed_while_the_others_answer() {
        let all = ["a", "b", "c"];
        assert_eq!(risk(&all, &all, "b"), None);
        assert_eq!(risk(&all, &["a", "b"], "c"), None, "c itself does not answer");
        assert_eq!(risk(&all, &["a", "b"], "b"), Some((1, 2)));
        assert_eq!(risk(&["a", "b"], &["a", "b"], "b"), None);
        assert_eq!(risk(&["a"], &["a"], "a"), Some((0, 0)));
        assert_eq!(risk(&all, &["a"], "worker"), None, "a worker has no vote");
    }

    #[test]
    fn a_manager_without_a_status_counts_as_not_answering() {
        let mut table = StatusTable::default();
        table.entries.insert("b".into(), (1, StatusEntry::Status(std::sync::Arc::default())));
        table.entries.insert("c".into(), (2, StatusEntry::Unreachable("gone".into())));
        assert_eq!(reachable_managers("a", &table), ["a", "b"].map(str::to_owned).into());
    }
}
