//! Tests that Raft's membership follows the state, one safe change at a time.

use std::collections::BTreeSet;

use wardroom_state::command::Command;
use wardroom_state::model::node::{NodeState, Role};

use super::decide::{Change, MembershipView, decide};
use crate::net::Peer;
use crate::reconcile::cluster_fixture::{TestCluster, node_id};

fn peer(name: &str) -> Peer {
    Peer { address: format!("{name}:1"), node_id: name.to_owned() }
}

/// Managers 1 to `voters` vote and are reachable; `m1` leads.
fn view(voters: u64) -> MembershipView {
    let voters: Vec<u64> = (1..=voters).collect();
    MembershipView {
        own_raft_id: 1,
        voters: voters.iter().map(|n| (*n, peer(&format!("m{n}")))).collect(),
        reachable: voters.iter().map(|n| format!("m{n}")).collect(),
        ..MembershipView::default()
    }
}

fn next_change(cluster: &TestCluster, view: &MembershipView) -> Option<Change> {
    decide(&cluster.state, view, &BTreeSet::new())
}

fn set_desired_role(cluster: &mut TestCluster, node: &str, role: Role, raft_id: u64) {
    cluster.apply(Command::SetDesiredRole { node: node_id(node), role, raft_id });
}

fn set_address(cluster: &mut TestCluster, node: &str, address: &str) {
    cluster.apply(Command::SetNodeAddress { node: node_id(node), address: address.into() });
}

#[test]
fn a_membership_that_matches_the_state_is_not_changed() {
    assert_eq!(next_change(&TestCluster::with_managers(3), &view(3)), None);
}

#[test]
fn a_promoted_worker_becomes_a_learner_then_a_voter_then_a_manager() {
    let mut cluster = TestCluster::with_managers(3);
    let mut members = view(3);
    set_desired_role(&mut cluster, "w1", Role::Manager, 9);
    assert_eq!(next_change(&cluster, &members), None, "the node has not reported its address");
    set_address(&mut cluster, "w1", "w1:1");
    let learn = Change::AddLearner { raft_id: 9, peer: peer("w1") };
    assert_eq!(next_change(&cluster, &members), Some(learn));

    members.learners.insert(9, peer("w1"));
    members.reachable.insert("w1".into());
    assert_eq!(next_change(&cluster, &members), None, "the learner has not caught up");
    members.caught_up_learners.insert(9);
    assert_eq!(next_change(&cluster, &members), Some(Change::Promote { raft_id: 9 }));

    members.learners.clear();
    members.voters.insert(9, peer("w1"));
    let role = Change::SetRole { node: node_id("w1"), role: Role::Manager };
    assert_eq!(next_change(&cluster, &members), Some(role));
}

#[test]
fn a_cancelled_promotion_ends_once_raft_has_removed_the_node() {
    let mut cluster = TestCluster::with_managers(3);
    set_desired_role(&mut cluster, "w1", Role::Manager, 9);
    set_desired_role(&mut cluster, "w1", Role::Worker, 0);
    let mut members = view(3);
    members.voters.insert(9, peer("w1"));
    assert_eq!(next_change(&cluster, &members), Some(Change::RemoveVoter { raft_id: 9 }));
    members.voters.remove(&9);
    members.learners.insert(9, peer("w1"));
    assert_eq!(next_change(&cluster, &members), Some(Change::DropLearner { raft_id: 9 }));
    members.learners.clear();
    let role = Change::SetRole { node: node_id("w1"), role: Role::Worker };
    assert_eq!(next_change(&cluster, &members), Some(role));
    cluster.apply(Command::SetRole { node: node_id("w1"), role: Role::Worker, certificate: None });
    assert_eq!(next_change(&cluster, &members), None);
}

#[test]
fn a_learner_that_does_not_answer_gets_no_vote_and_blocks_no_change() {
    let mut cluster = TestCluster::with_managers(3);
    set_desired_role(&mut cluster, "w1", Role::Manager, 9);
    set_desired_role(&mut cluster, "m3", Role::Worker, 0);
    let mut members = view(3);
    members.learners.insert(9, peer("w1"));
    members.caught_up_learners.insert(9);
    assert_eq!(next_change(&cluster, &members), Some(Change::RemoveVoter { raft_id: 3 }));
    members.voters.remove(&3);
    let role = Change::SetRole { node: node_id("m3"), role: Role::Worker };
    assert_eq!(next_change(&cluster, &members), Some(role));
}

#[test]
fn a_demoted_manager_is_removed_only_if_a_quorum_remains() {
    let mut cluster = TestCluster::with_managers(3);
    set_desired_role(&mut cluster, "m2", Role::Worker, 0);
    let mut members = view(3);
    assert_eq!(next_change(&cluster, &members), Some(Change::RemoveVoter { raft_id: 2 }));
    members.reachable.remove("m3");
    assert_eq!(next_change(&cluster, &members), None, "m1 alone is not a quorum of two");
    members.reachable.insert("m3".into());
    members.reachable.remove("m2");
    assert_eq!(
        next_change(&cluster, &members),
        Some(Change::RemoveVoter { raft_id: 2 }),
        "the lost manager may be removed"
    );
}

#[test]
fn a_member_without_a_node_in_the_state_is_removed() {
    let cluster = TestCluster::with_managers(3);
    let mut members = view(3);
    members.voters.insert(77, peer("gone"));
    assert_eq!(next_change(&cluster, &members), Some(Change::RemoveVoter { raft_id: 77 }));
    let mut members = view(3);
    members.learners.insert(77, peer("gone"));
    assert_eq!(next_change(&cluster, &members), Some(Change::DropLearner { raft_id: 77 }));
}

#[test]
fn a_learner_that_would_cost_the_quorum_gets_no_vote_yet() {
    let mut cluster = TestCluster::with_managers(2);
    set_desired_role(&mut cluster, "w1", Role::Manager, 9);
    set_address(&mut cluster, "w1", "w1:1");
    let mut members = view(2);
    members.learners.insert(9, peer("w1"));
    members.caught_up_learners.insert(9);
    members.reachable = ["m1".to_owned(), "w1".to_owned()].into();
    assert_eq!(next_change(&cluster, &members), Some(Change::Promote { raft_id: 9 }), "two of three answer");
    members.reachable.remove("w1");
    assert_eq!(next_change(&cluster, &members), None);
}

#[test]
fn a_leaving_leader_transfers_the_leadership_first() {
    let mut cluster = TestCluster::with_managers(3);
    set_desired_role(&mut cluster, "m1", Role::Worker, 0);
    let mut members = view(3);
    assert_eq!(next_change(&cluster, &members), Some(Change::HandOver));
    members.reachable = ["m1".to_owned()].into();
    assert_eq!(next_change(&cluster, &members), None, "no other manager could take over");
    // The next leader removes the old one.
    let members = MembershipView { own_raft_id: 2, ..view(3) };
    assert_eq!(next_change(&cluster, &members), Some(Change::RemoveVoter { raft_id: 1 }));
}

#[test]
fn a_leader_with_a_full_disk_hands_over_to_a_manager_with_room() {
    let cluster = TestCluster::with_managers(3);
    let mut members = view(3);
    members.full_disks = ["m1".to_owned()].into();
    assert_eq!(next_change(&cluster, &members), Some(Change::HandOver));
    members.full_disks.insert("m2".into());
    assert_eq!(next_change(&cluster, &members), Some(Change::HandOver), "m3 has room");
    members.full_disks.insert("m3".into());
    assert_eq!(next_change(&cluster, &members), None, "no manager has room");
    members.full_disks = ["m2".to_owned()].into();
    assert_eq!(next_change(&cluster, &members), None, "only a follower is full");
}

#[test]
fn a_new_address_of_a_manager_is_recorded_in_the_membership() {
    let mut cluster = TestCluster::with_managers(3);
    set_address(&mut cluster, "m2", "elsewhere:7");
    let moved = Peer { address: "elsewhere:7".into(), node_id: "m2".into() };
    let change = Change::Readdress { raft_id: 2, peer: moved };
    assert_eq!(next_change(&cluster, &view(3)), Some(change));
}

#[test]
fn an_interrupted_change_is_finished_before_any_other() {
    let mut cluster = TestCluster::with_managers(3);
    set_desired_role(&mut cluster, "m2", Role::Worker, 0);
    let members = MembershipView { is_joint: true, ..view(3) };
    assert_eq!(next_change(&cluster, &members), Some(Change::Settle));
    let waiting = [Change::Settle.subject()].into();
    assert_eq!(decide(&cluster.state, &members, &waiting), None);
}

#[test]
fn a_change_that_failed_recently_is_skipped() {
    let mut cluster = TestCluster::with_managers(4);
    set_desired_role(&mut cluster, "m2", Role::Worker, 0);
    set_desired_role(&mut cluster, "m3", Role::Worker, 0);
    let waiting = ["2".to_owned()].into();
    let change = decide(&cluster.state, &view(4), &waiting);
    assert_eq!(change, Some(Change::RemoveVoter { raft_id: 3 }));
}

#[test]
fn a_manager_without_an_agent_is_ready_once_it_votes() {
    let mut cluster = TestCluster::with_managers(2);
    cluster.node_state("m2", NodeState::Unknown);
    let welcome = Change::Welcome { node: node_id("m2") };
    assert_eq!(next_change(&cluster, &view(2)), Some(welcome));
    cluster.node_state("w1", NodeState::Unknown);
    cluster.node_state("m2", NodeState::Ready);
    assert_eq!(next_change(&cluster, &view(2)), None, "a worker reports its state itself");
}

#[test]
fn a_leader_that_is_not_in_the_state_changes_nothing() {
    let cluster = TestCluster::with_managers(3);
    let mut members = view(1);
    members.own_raft_id = 50;
    members.voters = [(50, peer("restored"))].into();
    assert_eq!(next_change(&cluster, &members), None);
}
