//! Determines which manager is the leader, which are unreachable or lag behind, and whether they have a quorum.

use wardroom_api::audit::Event;
use wardroom_api::v1::{Election, ManagerStatus, Node, Role, Secret, StatusResponse, Version};
use wardroom_api::{ClusterView, RaftRole};

use crate::Capabilities;
use crate::order::natural_order;

/// We warn about a manager once it is this many Raft log entries behind the leader.
pub const LAG_WARNING_ENTRIES: u64 = 100;

/// A manager's node, together with its state in Raft.
#[derive(Clone, Copy, Debug)]
pub struct Manager<'a> {
    pub node: &'a Node,
    /// The manager's latest status, or `None` until it has sent one.
    pub status: Option<&'a ManagerStatus>,
    /// Why the manager is unreachable, if it is.
    pub unreachable_reason: Option<&'a str>,
    /// The number of log entries by which the manager is behind the leader.
    pub lag: u64,
    /// Whether the manager is reachable but accepts no log entries, for example because its disk hangs.
    pub is_stalled: bool,
    /// Whether the manager has no vote yet, because it is still copying the log or is about to.
    pub is_learner: bool,
    has_quorum: bool,
}

impl Manager<'_> {
    pub fn is_reachable(&self) -> bool {
        self.unreachable_reason.is_none() && self.status.is_some()
    }

    pub fn is_disk_full(&self) -> bool {
        self.is_reachable() && self.status.is_some_and(|status| status.is_disk_full)
    }

    /// Whether the manager can be counted on for the majority that a change needs.
    pub fn can_commit(&self) -> bool {
        self.is_reachable() && !self.is_learner && !self.is_stalled && !self.is_disk_full()
    }

    /// Whether we can reach this manager, but the cluster has lost its quorum.
    pub fn lacks_quorum(&self) -> bool {
        self.is_reachable() && !self.has_quorum
    }

    pub fn is_leader(&self) -> bool {
        self.has_quorum
            && self.unreachable_reason.is_none()
            && self.status.is_some_and(|status| status.raft_role() == Some(RaftRole::Leader))
    }
}

/// The managers and the nodes that are becoming managers. They are sorted by hostname, so that their order does not
/// change with the leader.
pub fn managers(view: &ClusterView) -> Vec<Manager<'_>> {
    let leader = view.leader();
    let has_quorum = !view.has_lost_quorum();

    let mut managers = Vec::new();
    for node in view.nodes.values() {
        let is_learner = is_learner(view, node);
        if node.role() != Role::Manager && !is_learner {
            continue;
        }
        let status = view.managers.get(&node.id);
        let unreachable_reason = view.unreachable_managers.get(&node.id).map(String::as_str);
        let is_stalled_for_leader = leader.is_some_and(|leader| leader.stalled.contains(&node.id));
        managers.push(Manager {
            node,
            status,
            unreachable_reason,
            lag: entries_behind(leader, &node.id, status),
            is_stalled: unreachable_reason.is_none() && !is_learner && is_stalled_for_leader,
            is_learner,
            has_quorum,
        });
    }
    managers.sort_by(|a, b| natural_order(&a.node.hostname, &b.node.hostname));
    managers
}

/// Adds the status of each manager to a view of the cluster. The console gets this status as a stream of events, but a
/// command has to request it and add it here.
pub fn with_managers(mut view: ClusterView, status: &StatusResponse) -> ClusterView {
    view.managers = status.managers.iter().map(|manager| (manager.node_id.clone(), manager.clone())).collect();
    view.unreachable_managers = status.lost.iter().map(|lost| (lost.node_id.clone(), lost.reason.clone())).collect();
    view
}

/// The managers that are not known to have the log entry at `index`. One that hangs counts as reachable for some
/// seconds, so only a report proves that it has the entry.
pub fn without_entry(view: &ClusterView, index: u64) -> Vec<Manager<'_>> {
    // A removed secret has no index, and a Docker Swarm does not report its managers' logs.
    if index == 0 || !Capabilities::of(view).destroys_revoked_values {
        return Vec::new();
    }
    let followers = view.leader().map_or_default(|leader| leader.followers.as_slice());
    let mut managers = managers(view);
    managers.retain(|manager| {
        let is_behind = manager.status.map_or(manager.unreachable_reason.is_some(), |status| status.last_index < index);
        is_behind && !followers.iter().any(|follower| follower.node_id == manager.node.id && follower.matched >= index)
    });
    managers
}

/// The managers that may have missed the deletion of one of the secret's values.
pub fn without_erasure<'a>(view: &'a ClusterView, secret: &Secret) -> Vec<Manager<'a>> {
    with_values(view, secret, secret.versions.iter().filter(|version| !version.has_value()))
}

fn with_values<'a, 'b>(
    view: &'a ClusterView,
    secret: &Secret,
    versions: impl Iterator<Item = &'b Version>,
) -> Vec<Manager<'a>> {
    // This saves the search of the audit records.
    if without_entry(view, secret.version_index).is_empty() {
        return Vec::new();
    }
    let index = versions.map(|version| deletion_index(view, secret, version)).max();
    without_entry(view, index.unwrap_or(secret.version_index))
}

/// Says which managers may have missed the destruction of a secret's version, as `may still be on manager-3`.
pub fn may_remain_on(view: &ClusterView, secret_id: &str, version: u32) -> Option<String> {
    let secret = view.secrets.get(secret_id)?;
    let behind = with_values(view, secret, secret.version(version).into_iter());
    let hostnames = Vec::from_iter(behind.iter().map(|manager| manager.node.hostname.as_str()));
    (!behind.is_empty()).then(|| format!("may still be on {}", hostnames.join(", ")))
}

/// The earliest Raft index at which the version's value is known to be deleted.
fn deletion_index(view: &ClusterView, secret: &Secret, version: &Version) -> u64 {
    let records = view.audit.values().rev().take_while(|record| record.index > 0);
    // Clocks can jump, so go back only as far as all records are later.
    let later_record = records.clone().take_while(|record| record.at_ms > version.state_since_ms).last();
    // A revocation deletes the value at once, unless a retire hook needs it. The state changes with the last erasure.
    let may_have_kept_value = !secret.credentials.is_empty() || secret.retire_hook.is_some();
    let deletions = records.take_while(|record| record.at_ms > version.created_at_ms).filter(|record| {
        let versions = match record.event() {
            Some(Event::Revoked { versions, .. }) if !may_have_kept_value => versions,
            Some(Event::Destroyed { versions, .. }) => versions,
            _ => return false,
        };
        record.outcome == "ok" && versions.includes(&secret.name, version.number)
    });
    deletions.chain(later_record).map(|record| record.index).fold(secret.version_index, u64::min)
}

/// How many Raft log entries a manager is behind the leader, or 0 if that is unknown. We use the leader's record of the
/// manager's progress if there is one, and otherwise the manager's own `status`.
fn entries_behind(leader: Option<&ManagerStatus>, node_id: &str, status: Option<&ManagerStatus>) -> u64 {
    let Some(leader) = leader else { return 0 };
    // A new leader does not know the progress of its followers yet, and reports 0 for them.
    if leader.node_id != node_id
        && let Some(follower) = leader.followers.iter().find(|follower| follower.node_id == node_id)
        && follower.matched > 0
    {
        return leader.last_index.saturating_sub(follower.matched);
    }
    match status {
        Some(status) => leader.last_index.saturating_sub(status.last_index),
        None => 0,
    }
}

/// Whether a node is a Raft learner: it is becoming a manager but has no vote yet, even if it already has a manager's
/// certificate.
///
/// If the node has not sent us its status yet, we assume it is a learner unless it is known as a manager: it is listed
/// as an unreachable one, is the leader, or is one of the leader's followers. Without a leader, we assume it is not.
pub fn is_learner(view: &ClusterView, node: &Node) -> bool {
    if node.desired_role() != Role::Manager {
        return false;
    }
    if let Some(status) = view.managers.get(&node.id) {
        // A manager that has not contacted the cluster yet reports the role "learner" with term 0. That does not make
        // it a real learner.
        return status.raft_role() == Some(RaftRole::Learner) && status.term > 0;
    }
    if view.unreachable_managers.contains_key(&node.id) {
        return false;
    }

    let Some(leader) = view.leader() else { return false };
    let is_follower = leader.followers.iter().any(|follower| follower.node_id == node.id);
    leader.node_id != node.id && !is_follower
}

/// Reports of one term's leader that are less than this far apart are about the same event.
const SAME_ELECTION_MS: u64 = 3_000;

/// Merges the elections that the managers have seen into one list, oldest first. A term occurs again if its leader has
/// resumed it after an outage in which nobody else could be elected.
pub fn elections(view: &ClusterView) -> Vec<Election> {
    let is_same = |a: &Election, b: &Election| a.term == b.term && a.at_ms.abs_diff(b.at_ms) < SAME_ELECTION_MS;
    let seen_by_winner =
        |election: &Election| view.managers.get(&election.leader).map_or_default(|status| status.elections.as_slice());
    let mut reports = Vec::new();
    for status in view.managers.values() {
        // A restarted manager first reports the leader that it remembers, and then corrects that at once.
        let elections = match status.elections.as_slice() {
            [first, next, ..] if next.gap_ms == 0 && first.at_ms.abs_diff(next.at_ms) < SAME_ELECTION_MS => {
                &status.elections[1..]
            }
            elections => elections,
        };
        for same_term in elections.chunk_by(|a, b| a.term == b.term) {
            reports.extend(same_term.iter().enumerate().map(|(index, report)| (report, index > 0)));
        }
    }
    reports.sort_by_key(|(report, _)| (report.term, report.at_ms));

    let mut merged: Vec<Election> = Vec::new();
    for (report, is_repeated) in reports {
        let own_reports = seen_by_winner(report);
        let own_report = own_reports.iter().find(|own| is_same(own, report));
        // A manager also reports a term when it has restarted or was cut off, while the leader has noticed nothing.
        let has_winner_restarted = own_reports.first().is_some_and(|own| own.at_ms > report.at_ms);
        let has_resumed = is_repeated && (own_report.is_some() || has_winner_restarted);
        match merged.last() {
            Some(last) if last.term == report.term && (!has_resumed || is_same(last, report)) => {}
            // Each manager measures a different time without a leader. Only the winner's is complete, unless it has
            // resumed its term after a restart.
            _ => merged.push(Election {
                gap_ms: if is_repeated { report.gap_ms } else { own_report.map_or_default(|own| own.gap_ms) },
                ..report.clone()
            }),
        }
    }
    merged
}

/// Whether so many managers have a full disk that the leader refuses most changes.
pub fn lack_disk_space(view: &ClusterView) -> bool {
    let voters = Vec::from_iter(managers(view).into_iter().filter(|manager| !manager.is_learner));
    let full_count = voters.iter().filter(|voter| voter.is_disk_full()).count();
    full_count > 0 && 2 * full_count >= voters.len()
}

/// Counts the voting managers by their state, to decide whether they have a quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quorum {
    pub voters: usize,
    pub reachable: usize,
    /// The number of reachable voters that accept no log entries, or have a full disk.
    pub stalled: usize,
    /// The number of voters whose state is not known yet, because the client has just connected.
    pub unknown: usize,
    pub has_leader: bool,
}

impl Quorum {
    pub fn of(view: &ClusterView) -> Self {
        let mut voters = managers(view);
        voters.retain(|manager| !manager.is_learner);
        Self {
            voters: voters.len(),
            reachable: voters.iter().filter(|voter| voter.is_reachable()).count(),
            stalled: voters.iter().filter(|voter| voter.is_reachable() && !voter.can_commit()).count(),
            unknown: voters.iter().filter(|voter| voter.unreachable_reason.is_none() && voter.status.is_none()).count(),
            has_leader: view.leader().is_some(),
        }
    }

    /// Whether there is a leader and a majority of the voters is reachable. A voter whose state is not known yet is
    /// assumed to be reachable, and may be the leader.
    pub fn is_met(self) -> bool {
        let may_have_leader = self.has_leader || self.unknown > 0;
        let may_have_majority = (self.reachable + self.unknown) * 2 > self.voters;
        may_have_leader && may_have_majority
    }

    /// How many more managers can fail before the quorum is lost.
    pub fn tolerated_failures(self) -> usize {
        let majority = self.voters / 2 + 1;
        self.reachable.saturating_sub(self.stalled + majority)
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
        assert_eq!(Quorum::of(&view).voters, 1, "b has only a manager's certificate");
        assert!(Quorum::of(&view).is_met());
        if let Some(leader) = view.managers.get_mut("a") {
            leader.followers.push(Follower { node_id: "b".into(), ..Default::default() });
        }
        assert_eq!(Quorum::of(&view).voters, 2);
        assert!(Quorum::of(&view).is_met(), "a manager without a known state is not lost");
    }

    #[test]
    fn a_manager_that_has_only_just_started_counts() {
        let mut view = view();
        let mut status = ManagerStatus { node_id: "b".into(), role: "learner".into(), ..Default::default() };
        view.managers.insert("b".into(), status.clone());
        assert_eq!(Quorum::of(&view).voters, 2);
        status.term = 3;
        view.managers.insert("b".into(), status);
        assert_eq!(Quorum::of(&view).voters, 1, "it gets the leader's log without a vote");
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
        assert_eq!(elections(&view), [election(2, 100, 0), election(3, 500, 0)]);
        view.managers.extend([status("a", vec![election(3, 499, 4)])]);
        assert_eq!(elections(&view)[1].gap_ms, 4, "the winner has measured it");

        // First b alone was cut off. Then a was down, and nobody could replace it.
        let seen_by_b = vec![election(3, 500, 6), election(3, 20_000, 900)];
        view.managers.extend([status("b", seen_by_b)]);
        assert_eq!(elections(&view), [election(3, 499, 4)]);
        let seen_by_b = vec![election(3, 500, 6), election(3, 60_100, 39_000)];
        view.managers.extend([status("a", vec![election(3, 60_000, 0)]), status("b", seen_by_b)]);
        assert_eq!(elections(&view), [election(3, 500, 0), election(3, 60_100, 39_000)]);

        view.managers = [status("b", vec![election(2, 70_000, 0), election(3, 70_020, 0)])].into();
        assert_eq!(elections(&view), [election(3, 70_020, 0)], "term 2 had ended long before");
    }

    #[test]
    fn a_lost_manager_counts() {
        let mut view = view();
        view.unreachable_managers.insert("b".into(), "no answer".into());
        assert_eq!((Quorum::of(&view).voters, Quorum::of(&view).is_met()), (2, false));
    }
}
