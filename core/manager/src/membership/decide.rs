//! Compares the wanted managers with Raft's membership, and names the next change. It only computes. A change that is
//! impossible now is skipped, so that a manager that does not answer does not block the others.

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

/// Most entries that a learner may lack when it gets a vote. It receives them together with the change.
const CLOSE: u64 = 64;
/// How long a demotion waits for the statuses of the other managers.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// One change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// Finish an interrupted change: two sets of voters are in force.
    Settle,
    /// Record in the state that a node has its new role.
    SetRole {
        node: NodeId,
        role: Role,
    },
    /// Mark a manager as ready. A manager without an agent has no worker that could report it.
    Welcome {
        node: NodeId,
    },
    Readdress {
        raft_id: u64,
        peer: Peer,
    },
    DropLearner {
        raft_id: u64,
    },
    RemoveVoter {
        raft_id: u64,
    },
    Promote {
        raft_id: u64,
    },
    AddLearner {
        raft_id: u64,
        peer: Peer,
    },
    /// Transfer the leadership, because this manager has to leave, or its disk is almost full. The next leader removes
    /// a manager that leaves.
    HandOver,
}

impl Change {
    /// The name under which failures of a change are counted and delayed: the member, or the kind of change if it
    /// concerns no member.
    pub(crate) fn subject(&self) -> String {
        match self {
            Self::Settle => "settle".to_owned(),
            Self::HandOver => "hand-over".to_owned(),
            Self::SetRole { node, .. } => format!("role of {node}"),
            Self::Welcome { node } => format!("state of {node}"),
            Self::Readdress { raft_id, .. }
            | Self::DropLearner { raft_id }
            | Self::RemoveVoter { raft_id }
            | Self::Promote { raft_id }
            | Self::AddLearner { raft_id, .. } => raft_id.to_string(),
        }
    }
}

/// What a leader knows of Raft's membership, without values that change constantly.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MembershipView {
    /// Raft id of this manager, which leads.
    pub(crate) me: u64,
    pub(crate) voters: BTreeMap<u64, Peer>,
    pub(crate) learners: BTreeMap<u64, Peer>,
    pub(crate) joint: bool,
    /// Learners that have caught up.
    pub(crate) close: BTreeSet<u64>,
    /// Node ids of the managers that answer, including this one.
    pub(crate) reachable: BTreeSet<String>,
    /// Node ids of the managers whose disk is almost full.
    pub(crate) full: BTreeSet<String>,
}

impl MembershipView {
    pub(crate) fn new(me: u64, members: Members, reachable: BTreeSet<String>, full: BTreeSet<String>) -> Self {
        let close = |id: &&u64| members.lag(**id).is_some_and(|lag| lag <= CLOSE);
        Self {
            me,
            close: members.learners.keys().filter(close).copied().collect(),
            voters: members.voters,
            learners: members.learners,
            joint: members.joint,
            reachable,
            full,
        }
    }

    fn answers(&self, peer: &Peer) -> bool {
        self.reachable.contains(&peer.node_id)
    }

    /// Whether more than half of these voters answer.
    pub(crate) fn has_quorum<'a>(&self, voters: impl Iterator<Item = &'a Peer>) -> bool {
        self.count(voters).is_quorum()
    }

    /// How many of these voters answer, and how many there are.
    pub(crate) fn count<'a>(&self, voters: impl Iterator<Item = &'a Peer>) -> VoterCount {
        let mut count = VoterCount { reachable: 0, all: 0 };
        for peer in voters {
            count.reachable += usize::from(self.answers(peer));
            count.all += 1;
        }
        count
    }

    /// All voters except one.
    pub(crate) fn others(&self, raft_id: u64) -> impl Iterator<Item = &Peer> {
        self.voters.iter().filter(move |(id, _)| **id != raft_id).map(|(_, peer)| peer)
    }

    fn member(&self, raft_id: u64) -> Option<&Peer> {
        self.voters.get(&raft_id).or_else(|| self.learners.get(&raft_id))
    }
}

/// Returns the next change; `None` if there is nothing to do. `waiting`: subjects whose last change failed recently.
pub(crate) fn decide(state: &State, view: &MembershipView, waiting: &BTreeSet<String>) -> Option<Change> {
    let comparison = Comparison::of(state, view)?;
    let steps: [&dyn Fn() -> Vec<Change>; 9] = [
        &|| {
            if view.joint { vec![Change::Settle] } else { Vec::new() }
        },
        &|| comparison.roles(),
        &|| comparison.arrivals(),
        &|| comparison.addresses(),
        &|| comparison.learners_to_drop(),
        &|| comparison.voters_to_remove(),
        &|| comparison.learners_to_promote(),
        &|| comparison.newcomers(),
        &|| comparison.hand_over(),
    ];
    for step in steps {
        let free = |change: &Change| !waiting.contains(&change.subject());
        if let Some(change) = step().into_iter().find(free) {
            return Some(change);
        }
        if view.joint {
            // No other change is possible until this one is finished.
            return None;
        }
    }
    None
}

#[derive(Clone, Copy)]
pub(crate) struct VoterCount {
    reachable: usize,
    all: usize,
}

impl VoterCount {
    fn is_quorum(self) -> bool {
        self.reachable > self.all / 2
    }
}

/// The actual members beside the wanted ones.
struct Comparison<'a> {
    state: &'a State,
    view: &'a MembershipView,
    /// The nodes that should be managers, by Raft id.
    wanted: BTreeMap<u64, &'a Node>,
}

impl<'a> Comparison<'a> {
    /// Returns `None` if the state does not list this leader. That happens just after a cluster was initialized or
    /// restored, until the change that adds the leader is applied.
    fn of(state: &'a State, view: &'a MembershipView) -> Option<Self> {
        state.cluster()?;
        state.managers().find(|node| node.raft_id == view.me)?;
        let wanted = state.managers().filter(|node| node.desired_role == Role::Manager);
        Some(Self { state, view, wanted: wanted.map(|node| (node.raft_id, node)).collect() })
    }

    fn is_wanted(&self, raft_id: u64, peer: &Peer) -> bool {
        let node = self.wanted.get(&raft_id);
        node.is_some_and(|node| node.id.as_str() == peer.node_id)
    }

    /// Nodes that have their new role already, while the state still has the old one.
    fn roles(&self) -> Vec<Change> {
        let set = |node: &Node| Change::SetRole { node: node.id.clone(), role: node.desired_role };
        let arrived = |node: &&Node| match node.desired_role {
            Role::Manager => self.view.voters.contains_key(&node.raft_id),
            Role::Worker => self.view.member(node.raft_id).is_none(),
        };
        // Includes a worker whose promotion was cancelled, because it may still have been added to Raft.
        let changing = |node: &&Node| (node.role, node.desired_role) != (Role::Manager, Role::Manager);
        self.state.managers().filter(changing).filter(arrived).map(set).collect()
    }

    fn arrivals(&self) -> Vec<Change> {
        let arrived = self.wanted.iter().filter(|(raft_id, node)| {
            !node.runs_tasks && node.state == NodeState::Unknown && self.view.voters.contains_key(raft_id)
        });
        arrived.map(|(_, node)| Change::Welcome { node: node.id.clone() }).collect()
    }

    fn addresses(&self) -> Vec<Change> {
        let moved = self.wanted.iter().filter_map(|(raft_id, node)| {
            let known = self.view.member(*raft_id)?;
            let moved = known.node_id == node.id.as_str() && known.address != node.address && !node.address.is_empty();
            moved.then(|| Change::Readdress { raft_id: *raft_id, peer: peer(node) })
        });
        moved.collect()
    }

    fn learners_to_drop(&self) -> Vec<Change> {
        let learners = self.view.learners.iter();
        let unwanted = learners.filter(|(raft_id, peer)| !self.is_wanted(**raft_id, peer));
        unwanted.map(|(raft_id, _)| Change::DropLearner { raft_id: *raft_id }).collect()
    }

    /// Unwanted voters whose removal leaves a quorum. The leader itself is not removed but transfers the leadership.
    fn voters_to_remove(&self) -> Vec<Change> {
        let view = self.view;
        let unwanted = view.voters.iter().filter(|(raft_id, peer)| {
            **raft_id != view.me && !self.is_wanted(**raft_id, peer) && view.has_quorum(view.others(**raft_id))
        });
        unwanted.map(|(raft_id, _)| Change::RemoveVoter { raft_id: *raft_id }).collect()
    }

    fn learners_to_promote(&self) -> Vec<Change> {
        let view = self.view;
        let ready = view.learners.iter().filter(|(raft_id, peer)| {
            self.is_wanted(**raft_id, peer)
                && view.close.contains(raft_id)
                && view.answers(peer)
                && view.has_quorum(view.voters.values().chain([*peer]))
        });
        ready.map(|(raft_id, _)| Change::Promote { raft_id: *raft_id }).collect()
    }

    fn newcomers(&self) -> Vec<Change> {
        let absent = self
            .wanted
            .iter()
            .filter(|(raft_id, node)| self.view.member(**raft_id).is_none() && !node.address.is_empty());
        absent.map(|(raft_id, node)| Change::AddLearner { raft_id: *raft_id, peer: peer(node) }).collect()
    }

    fn hand_over(&self) -> Vec<Change> {
        let view = self.view;
        let Some(me) = view.voters.get(&view.me) else { return Vec::new() };
        let goes = !self.is_wanted(view.me, me);
        let is_full = view.full.contains(&me.node_id) && !is_planted("membership.full-leader-stays");
        let can_lead = |(raft_id, peer): (&u64, &Peer)| {
            *raft_id != view.me
                && self.is_wanted(*raft_id, peer)
                && view.answers(peer)
                && (goes || !view.full.contains(&peer.node_id))
        };
        if (goes || is_full) && view.voters.iter().any(can_lead) { vec![Change::HandOver] } else { Vec::new() }
    }
}

fn peer(node: &Node) -> Peer {
    Peer { address: node.address.clone(), node_id: node.id.to_string() }
}

/// Without that manager, too few voters would answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QuorumRisk {
    /// Remaining managers that answer.
    pub(crate) left: usize,
    /// Remaining managers.
    pub(crate) of: usize,
}

/// Node ids of the managers that answer, including this one.
pub(crate) fn reachable(me: &str, table: &StatusTable) -> BTreeSet<String> {
    table.statuses().map(|(node, _)| node).chain([me]).map(str::to_owned).collect()
}

/// Raft's membership as this manager sees it now.
pub(crate) fn membership_view(context: &Context) -> MembershipView {
    let full = context.managers.full().into_keys().collect();
    let reachable = reachable(&context.config.node_id, &context.managers.subscribe().borrow());
    MembershipView::new(context.config.raft_id, context.consensus.members(), reachable, full)
}

/// Whether the cluster would keep a quorum without that manager. Removing a manager without a vote is always safe. A
/// manager that has just started has not heard the others yet, so it waits a moment for them.
pub(crate) async fn quorum_without(context: &Context, node: &NodeId) -> Result<(), QuorumRisk> {
    let mut statuses = context.managers.subscribe();
    let deadline = Instant::now() + STATUS_TIMEOUT;
    loop {
        let outcome = without(&membership_view(context), node);
        if outcome.is_ok() || !matches!(timeout_at(deadline, statuses.changed()).await, Ok(Ok(()))) {
            return outcome;
        }
    }
}

fn without(view: &MembershipView, node: &NodeId) -> Result<(), QuorumRisk> {
    let voter = view.voters.iter().find(|(_, peer)| peer.node_id == node.as_str());
    let Some((raft_id, _)) = voter else { return Ok(()) };
    let count = view.count(view.others(*raft_id));
    if count.is_quorum() { Ok(()) } else { Err(QuorumRisk { left: count.reachable, of: count.all }) }
}

#[cfg(test)]
mod quorum_tests {
    use super::*;
    use crate::net::Peer;
    use crate::status_table::StatusEntry;

    fn view(voters: &[&str], reachable: &[&str]) -> MembershipView {
        let peer = |name: &&str| Peer { address: String::new(), node_id: (*name).to_owned() };
        MembershipView {
            me: 1,
            voters: (1..).zip(voters.iter().map(peer)).collect(),
            reachable: reachable.iter().map(|name| (*name).to_owned()).collect(),
            ..MembershipView::default()
        }
    }

    fn risk(voters: &[&str], reachable: &[&str], node: &str) -> Option<(usize, usize)> {
        let risk = without(&view(voters, reachable), &NodeId::new(node)).err();
        risk.map(|risk| (risk.left, risk.of))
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
        table.entries.insert("c".into(), (2, StatusEntry::Lost("gone".into())));
        assert_eq!(reachable("a", &table), ["a", "b"].map(str::to_owned).into());
    }
}
