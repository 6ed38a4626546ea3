//! Determines which managers lead, answer or lag behind, and whether they have a quorum.

use std::collections::BTreeMap;

use wardroom_api::ClusterView;
use wardroom_api::v1::{Election, ManagerStatus, Node, Role};

use crate::order::natural_order;

/// A manager that is this many entries behind the leader needs attention.
pub const LAG_NOTED: u64 = 100;

/// A manager as the screens show it. The status is missing until the manager has reported one.
#[derive(Clone, Copy, Debug)]
pub struct Manager<'a> {
    pub node: &'a Node,
    pub status: Option<&'a ManagerStatus>,
    /// Why the manager does not respond.
    pub lost: Option<&'a str>,
    /// Log entries behind the leader.
    pub lag: u64,
    /// Whether it answers but accepts no log entries, as when its disk hangs.
    pub is_stalled: bool,
    /// Whether the manager has no vote yet, because it still copies the log or is about to.
    pub learns: bool,
    has_quorum: bool,
}

impl Manager<'_> {
    pub fn answers(&self) -> bool {
        self.lost.is_none() && self.status.is_some()
    }

    /// Whether it answers, but too few others do.
    pub fn lacks_quorum(&self) -> bool {
        self.answers() && !self.has_quorum
    }

    pub fn leads(&self) -> bool {
        self.has_quorum && self.lost.is_none() && self.status.is_some_and(|status| status.role == "leader")
    }
}

/// The managers and the nodes that are becoming one, by hostname. They keep their places when the leader changes.
pub fn managers(view: &ClusterView) -> Vec<Manager<'_>> {
    let leader = view.leader();
    let has_quorum = !view.has_lost_quorum();
    let mut found: Vec<Manager<'_>> = view
        .nodes
        .values()
        .filter(|node| node.role() == Role::Manager || learns(view, node))
        .map(|node| {
            let status = view.managers.get(&node.id);
            let matched = leader
                .filter(|leader| leader.node_id != node.id)
                .and_then(|leader| leader.followers.iter().find(|follower| follower.node_id == node.id))
                .map(|follower| follower.matched)
                // A new leader does not know the progress of the others yet.
                .filter(|matched| *matched > 0);
            let last = leader.map_or(0, |leader| leader.last_index);
            let has = matched.or(status.map(|status| status.last_index)).unwrap_or(last);
            let unreachable = view.lost_managers.get(&node.id).map(String::as_str);
            Manager {
                node,
                status,
                lost: unreachable,
                lag: last.saturating_sub(has),
                is_stalled: unreachable.is_none()
                    && !learns(view, node)
                    && leader.is_some_and(|it| it.stalled.contains(&node.id)),
                learns: learns(view, node),
                has_quorum,
            }
        })
        .collect();
    found.sort_by(|a, b| natural_order(&a.node.hostname, &b.node.hostname));
    found
}

/// Whether a node is becoming a manager. Its certificate may already be a manager's. Until it reports its own status,
/// the leader's list of followers decides.
pub fn learns(view: &ClusterView, node: &Node) -> bool {
    if node.desired_role() != Role::Manager {
        return false;
    }
    match view.managers.get(&node.id) {
        // Every manager reports this role before its first contact with the cluster.
        Some(status) => status.role == "learner" && status.term > 0,
        None if view.lost_managers.contains_key(&node.id) => false,
        None => view.leader().is_some_and(|leader| {
            let gets_the_log = leader.followers.iter().any(|follower| follower.node_id == node.id);
            leader.node_id != node.id && !gets_the_log
        }),
    }
}

/// The elections that any manager knows, oldest first. A manager that was restarted knows the current leader only since
/// then, so the earliest time counts. Each manager measures the time without a leader by itself. The winner's figure
/// counts, because it is known as soon as there is a leader, and else the longest.
pub fn elections(view: &ClusterView) -> Vec<Election> {
    let mut by_term: BTreeMap<u64, Election> = BTreeMap::new();
    for election in view.managers.values().flat_map(|status| &status.elections) {
        let known = by_term.entry(election.term).or_insert_with(|| election.clone());
        known.at_ms = known.at_ms.min(election.at_ms);
        known.gap_ms = known.gap_ms.max(election.gap_ms);
    }
    for status in view.managers.values() {
        for won in status.elections.iter().filter(|it| it.leader == status.node_id && it.gap_ms > 0) {
            by_term.entry(won.term).and_modify(|known| known.gap_ms = won.gap_ms);
        }
    }
    by_term.into_values().collect()
}

/// The numbers of managers that vote and that respond, and whether they have a quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quorum {
    pub members: usize,
    pub answering: usize,
    /// Those that answer, but accept no log entries.
    pub stalled: usize,
    /// Managers without a known state, because the client has just connected.
    pub unheard: usize,
    pub has_leader: bool,
}

impl Quorum {
    pub fn of(view: &ClusterView) -> Self {
        let mut managers = managers(view);
        managers.retain(|manager| !manager.learns);
        let answering = managers.iter().filter(|manager| manager.answers()).count();
        let stalled = managers.iter().filter(|manager| manager.answers() && manager.is_stalled).count();
        let unheard = managers.iter().filter(|manager| manager.lost.is_none() && manager.status.is_none());
        Self {
            members: managers.len(),
            answering,
            stalled,
            unheard: unheard.count(),
            has_leader: view.leader().is_some(),
        }
    }

    pub fn holds(self) -> bool {
        (self.has_leader || self.unheard > 0) && (self.answering + self.unheard) * 2 > self.members
    }

    /// How many more managers may fail.
    pub fn tolerates(self) -> usize {
        self.answering.saturating_sub(self.stalled + self.members / 2 + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wardroom_api::v1::Follower;

    fn view() -> ClusterView {
        let mut view = ClusterView::default();
        for id in ["a", "b"] {
            let node = Node {
                id: id.into(),
                role: Role::Manager.into(),
                desired_role: Role::Manager.into(),
                ..Default::default()
            };
            view.nodes.insert(id.into(), node);
        }
        let status = ManagerStatus { node_id: "a".into(), role: "leader".into(), ..Default::default() };
        view.managers.insert("a".into(), status);
        view
    }

    #[test]
    fn a_manager_without_a_vote_does_not_affect_the_quorum() {
        let mut view = view();
        assert_eq!(Quorum::of(&view).members, 1, "b has only a manager's certificate");
        assert!(Quorum::of(&view).holds());
        if let Some(leader) = view.managers.get_mut("a") {
            leader.followers.push(Follower { node_id: "b".into(), ..Default::default() });
        }
        assert_eq!(Quorum::of(&view).members, 2);
        assert!(Quorum::of(&view).holds(), "a manager without a known state is not lost");
    }

    #[test]
    fn a_manager_that_has_only_just_started_counts() {
        let mut view = view();
        let mut status = ManagerStatus { node_id: "b".into(), role: "learner".into(), ..Default::default() };
        view.managers.insert("b".into(), status.clone());
        assert_eq!(Quorum::of(&view).members, 2);
        status.term = 3;
        view.managers.insert("b".into(), status);
        assert_eq!(Quorum::of(&view).members, 1, "it gets the leader's log without a vote");
    }

    #[test]
    fn elections_are_merged_from_all_managers() {
        let election = |term, at_ms, gap_ms| Election { term, leader: "a".into(), at_ms, gap_ms };
        let status = |id: &str, elections: Vec<Election>| {
            (id.to_owned(), ManagerStatus { node_id: id.into(), elections, ..Default::default() })
        };
        let mut view = view();
        // The leader was restarted, and has seen the last election only from then on.
        view.managers =
            [status("a", vec![election(3, 900, 0)]), status("b", vec![election(2, 100, 0), election(3, 500, 6)])]
                .into();
        assert_eq!(elections(&view), [election(2, 100, 0), election(3, 500, 6)]);
        view.managers.extend([status("a", vec![election(3, 499, 4)])]);
        assert_eq!(elections(&view)[1].gap_ms, 4, "the winner has measured it");
    }

    #[test]
    fn a_lost_manager_counts() {
        let mut view = view();
        view.lost_managers.insert("b".into(), "no answer".into());
        assert_eq!((Quorum::of(&view).members, Quorum::of(&view).holds()), (2, false));
    }
}
