//! Tests that managers can join and leave without losing data or blocking the others.

use tokio::time::timeout;
use wardroom_state::command::Command;
use wardroom_state::model::node::Role;

use super::fleet::{Fleet, TEST_TIMEOUT};
use super::manager_fixture::CLUSTER;
use crate::config::Timing;
use crate::{FetchError, fetch_keys};

fn demote(fleet: &Fleet, position: usize) -> Command {
    Command::SetDesiredRole { node: fleet.fixtures[position].id(), role: Role::Worker, raft_id: 0 }
}

async fn wait_worker(fleet: &Fleet, position: usize) {
    let id = fleet.fixtures[position].id();
    let is_worker = |state: &wardroom_state::State| state.nodes()[&id].role == Role::Worker;
    fleet.wait_state("the demoted manager is a worker", is_worker).await;
}

#[tokio::test]
async fn managers_can_join_one_by_one_and_then_the_leader_can_fail() {
    let mut fleet = Fleet::started_with_founders(1, 3, Timing::default()).await;
    let mut index = 0;
    for number in 0..5 {
        index = fleet.create(number).await;
    }
    for position in [1, 2] {
        fleet.admit(position).await;
        fleet.start(position).await;
    }
    fleet.wait_voters(&[0, 1, 2]).await;
    fleet.assert_agreement(index, 5).await;
    let killed = fleet.wait_leader().await;
    fleet.kill(killed).await;
    let index = fleet.create(5).await;
    fleet.assert_agreement(index, 6).await;
}

#[tokio::test]
async fn an_admitted_manager_that_never_starts_blocks_no_other() {
    let mut fleet = Fleet::started_with_founders(1, 3, Timing::default()).await;
    fleet.admit(1).await;
    fleet.admit(2).await;
    fleet.start(2).await;
    fleet.wait_voters(&[0, 2]).await;
    // The late manager can still join.
    fleet.start(1).await;
    fleet.wait_voters(&[0, 1, 2]).await;
    let index = fleet.create(1).await;
    fleet.assert_agreement(index, 1).await;
}

#[tokio::test]
async fn a_demoted_manager_loses_its_vote_and_then_its_role() {
    let fleet = Fleet::started_with_founders(3, 3, Timing::default()).await;
    let leader = fleet.wait_leader().await;
    let demoted = (leader + 1) % 3;
    fleet.propose(demote(&fleet, demoted)).await;
    wait_worker(&fleet, demoted).await;
    let others: Vec<usize> = (0..3).filter(|position| *position != demoted).collect();
    fleet.wait_voters(&others).await;
    assert_eq!(fleet.wait_leader().await, leader, "the leader has not changed");
    fleet.create(1).await;
}

#[tokio::test]
async fn a_demoted_leader_steps_down_and_its_successor_removes_it() {
    let fleet = Fleet::started_with_founders(3, 3, Timing::fast()).await;
    let index = fleet.create(0).await;
    fleet.assert_agreement(index, 1).await;
    let demoted = fleet.wait_leader().await;
    fleet.propose(demote(&fleet, demoted)).await;
    wait_worker(&fleet, demoted).await;
    let others: Vec<usize> = (0..3).filter(|position| *position != demoted).collect();
    fleet.wait_voters(&others).await;
    assert_ne!(fleet.wait_leader().await, demoted);
    fleet.create(1).await;
}

#[tokio::test]
async fn a_lost_manager_is_removed_when_it_is_demoted() {
    let mut fleet = Fleet::started_with_founders(3, 3, Timing::default()).await;
    let leader = fleet.wait_leader().await;
    let lost = (leader + 1) % 3;
    fleet.kill(lost).await;
    fleet.propose(demote(&fleet, lost)).await;
    wait_worker(&fleet, lost).await;
    let others: Vec<usize> = (0..3).filter(|position| *position != lost).collect();
    fleet.wait_voters(&others).await;
    fleet.create(1).await;
}

#[tokio::test]
async fn only_nodes_that_the_state_lists_as_managers_get_the_keys() {
    let fleet = Fleet::started_with_founders(2, 3, Timing::default()).await;
    let leader = fleet.wait_leader().await;
    // Ask a follower, which names the leader.
    let addresses = [fleet.manager(1 - leader).address().to_owned()];
    let joiner = &fleet.fixtures[2];
    let dependencies = joiner.dependencies();
    let tls = joiner.tls();
    let fetch = || fetch_keys(&dependencies, &tls, CLUSTER, &joiner.node_id, &addresses);
    let denied = fetch().await.err().unwrap();
    assert!(matches!(&denied, FetchError::Denied(reason) if reason.contains("not a node of this cluster")), "{denied}");

    fleet.admit(2).await;
    let keyring = fetch().await.unwrap();
    assert_eq!(keyring.master_key().check(), fleet.master_key.check());
    let leader_keyring = fleet.fixtures[leader].keyring();
    assert!(keyring.unlock_key().equals(&leader_keyring.unlock_key()), "the leader's unlock key is the cluster's");
    assert_ne!(keyring.dek().check(), leader_keyring.dek().check());

    fleet.propose(demote(&fleet, 2)).await;
    let denied = timeout(TEST_TIMEOUT, fetch()).await.unwrap().err().unwrap();
    assert!(matches!(denied, FetchError::Denied(_)), "{denied}");
    // Ask only an address that does not answer. The paused time skips the waits between the attempts.
    tokio::time::pause();
    let unreachable = ["127.0.0.1:1".to_owned()];
    let unanswered = fetch_keys(&dependencies, &tls, CLUSTER, &joiner.node_id, &unreachable).await.err().unwrap();
    assert!(matches!(unanswered, FetchError::Unanswered { .. }), "{unanswered}");
}
