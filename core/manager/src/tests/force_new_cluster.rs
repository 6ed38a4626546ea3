//! Tests that one manager, or a state alone, can start a new cluster with all acknowledged writes and without the old
//! managers.

use std::time::Duration;

use tokio::time::timeout;
use wardroom_api::v1::SessionRequest;
use wardroom_api::v1::dispatcher_client::DispatcherClient;
use wardroom_state::State;
use wardroom_state::command::Command;

use super::fleet::{Fleet, TEST_TIMEOUT, actor, secret};
use super::manager_fixture::ManagerFixture;
use crate::auth::caller::{Caller, Identity};
use crate::config::Timing;
use crate::status_table::StatusEntry;
use crate::{ForceNewClusterError, NewClusterSource, dispatcher, force_new_cluster};

#[expect(clippy::result_large_err, reason = "it contains openraft's storage error")]
async fn force_new_cluster_term(member: &ManagerFixture, from: NewClusterSource) -> Result<u64, ForceNewClusterError> {
    let done = force_new_cluster(&member.config(), member.keyring(), &member.dependencies(), from).await?;
    Ok(done.term)
}

fn force(member: &ManagerFixture) -> Command {
    Command::ForceNewCluster { node: member.node() }
}

#[tokio::test]
async fn one_survivor_of_three_continues_with_all_data_and_without_the_others() {
    let mut fleet = Fleet::started_with_founders(3, 3, Timing::fast()).await;
    for number in 0..20 {
        fleet.create(number).await;
    }
    let leader = fleet.wait_leader().await;
    let survivor = (leader + 1) % 3;
    let lost = (leader + 2) % 3;
    // Acknowledged writes are on a quorum, which need not include the survivor. Wait until it has them all.
    let index = fleet.manager(leader).replica().index();
    timeout(TEST_TIMEOUT, fleet.manager(survivor).replica().wait_index(index)).await.unwrap();
    for position in 0..3 {
        fleet.kill(position).await;
    }
    let term = force_new_cluster_term(&fleet.fixtures[survivor], NewClusterSource::Survivor).await.unwrap();
    assert_eq!(
        force_new_cluster_term(&fleet.fixtures[survivor], NewClusterSource::Survivor).await.unwrap(),
        term,
        "a second call changes nothing"
    );
    fleet.start(survivor).await;
    fleet.wait_leader().await;
    assert!(fleet.manager(survivor).leadership().borrow().term > term);
    fleet.propose(force(&fleet.fixtures[survivor])).await;
    fleet.wait_voters(&[survivor]).await;
    let index = fleet.create(20).await;
    fleet.assert_agreement(index, 21).await;

    // An old manager that returns learns that it was left behind, and changes nothing.
    fleet.start(lost).await;
    let back = fleet.manager(lost);
    let id = fleet.fixtures[survivor].node_id.clone();
    let mut table = back.managers().subscribe();
    let reported = table.wait_for(|table| {
        table.since(0).any(|(node, entry)| {
            node == id
                && matches!(entry, StatusEntry::Unreachable(reason) if reason.contains(wardroom_api::LEFT_BEHIND))
        })
    });
    timeout(TEST_TIMEOUT, reported).await.expect("the old manager is refused").unwrap();
    assert!(fleet.manager(survivor).leadership().borrow().leads_here);
    assert_eq!(fleet.manager(survivor).replica().read(|state| state.nodes().len()), 1);
}

/// If the old manager got a vote before the state removes it, the vote could never be revoked. So it must not join
/// meanwhile.
#[tokio::test]
async fn a_running_manager_of_the_old_cluster_does_not_join_the_new_one() {
    let mut fleet = Fleet::started_with_founders(3, 3, Timing::fast()).await;
    let index = fleet.create(0).await;
    fleet.assert_agreement(index, 1).await;
    let leader = fleet.wait_leader().await;
    let survivor = (leader + 1) % 3;
    let old_manager = (leader + 2) % 3;
    fleet.kill(leader).await;
    fleet.kill(survivor).await;
    force_new_cluster_term(&fleet.fixtures[survivor], NewClusterSource::Survivor).await.unwrap();
    fleet.start(survivor).await;
    fleet.wait_leader().await;
    // Wait for several checks of the membership.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let members = fleet.manager(survivor).context().consensus.members();
    assert_eq!((members.voters.len(), members.learners.len()), (1, 0));
    let mut receiver = fleet.manager(old_manager).leadership();
    let led = timeout(TEST_TIMEOUT, receiver.wait_for(|leadership| leadership.leader.is_none())).await;
    led.expect("the old manager finds no leader").unwrap();
    assert_refuses_workers(&fleet, survivor).await;

    fleet.propose(force(&fleet.fixtures[survivor])).await;
    let index = fleet.create(1).await;
    timeout(TEST_TIMEOUT, fleet.manager(survivor).replica().wait_index(index)).await.unwrap();
    fleet.wait_voters(&[survivor]).await;
    let lifted = async {
        while fleet.manager(survivor).context().new_cluster_marker.is_set() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(TEST_TIMEOUT, lifted).await.expect("the marker is removed, so that managers can join again");
}

#[tokio::test]
async fn a_running_majority_of_the_old_cluster_does_not_take_the_survivor_back() {
    let mut fleet = Fleet::started_with_founders(3, 3, Timing::fast()).await;
    let index = fleet.create(0).await;
    fleet.assert_agreement(index, 1).await;
    let old_leader = fleet.wait_leader().await;
    let survivor = (old_leader + 1) % 3;
    fleet.kill(survivor).await;
    force_new_cluster_term(&fleet.fixtures[survivor], NewClusterSource::Survivor).await.unwrap();
    fleet.start(survivor).await;
    let mut leadership = fleet.manager(survivor).leadership();
    timeout(TEST_TIMEOUT, leadership.wait_for(|leadership| leadership.leads_here))
        .await
        .expect("the survivor leads alone")
        .unwrap();
    // The old leader sends it a heartbeat every 40 ms.
    let lost = timeout(Duration::from_secs(2), leadership.wait_for(|leadership| !leadership.leads_here));
    assert!(lost.await.is_err(), "the survivor follows the old cluster");
    let alone = fleet.manager(survivor).proposer();
    alone.propose(actor(), force(&fleet.fixtures[survivor])).await.unwrap();
    alone.propose(actor(), secret(1)).await.unwrap();
}

#[tokio::test]
async fn a_new_cluster_can_start_from_a_state_on_an_empty_disk() {
    let fleet = Fleet::started_with_founders(1, 1, Timing::fast()).await;
    for number in 0..5 {
        fleet.create(number).await;
    }
    let encoded_state = fleet.manager(0).replica().read(State::encode);
    let state = || NewClusterSource::State(Box::new(State::decode(&encoded_state).unwrap()));
    let mut other = Fleet::create_stopped(1, 5_000);
    let nothing = force_new_cluster_term(&other.fixtures[0], NewClusterSource::Survivor).await;
    assert!(matches!(nothing, Err(ForceNewClusterError::NothingHere)));
    force_new_cluster_term(&other.fixtures[0], state()).await.unwrap();
    force_new_cluster_term(&other.fixtures[0], state()).await.unwrap();
    other.start(0).await;
    other.wait_leader().await;
    other.propose(force(&other.fixtures[0])).await;
    let index = other.create(5).await;
    other.assert_agreement(index, 6).await;
    other.kill(0).await;
    assert!(matches!(force_new_cluster_term(&other.fixtures[0], state()).await, Err(ForceNewClusterError::NotEmpty)));
    other.start(0).await;
    other.wait_leader().await;
    let index = other.create(6).await;
    other.assert_agreement(index, 7).await;
}

#[tokio::test]
async fn a_cluster_that_is_being_created_has_left_no_node_behind() {
    let mut fleet = Fleet::create_stopped(1, u64::MAX);
    fleet.start(0).await;
    let context = fleet.manager(0).context();
    context.consensus.initialize(fleet.members()).await.unwrap();
    fleet.wait_leader().await;
    let _term = context.tables.sessions.begin_term(tokio::time::Instant::now());
    assert_refuses_workers(&fleet, 0).await;
}

async fn assert_refuses_workers(fleet: &Fleet, leader: usize) {
    let context = fleet.manager(leader).context();
    let mut request = tonic::Request::new(SessionRequest::default());
    request.extensions_mut().insert(Caller::new(Identity::Worker("w1".to_owned()), "10.0.0.7:1"));
    let refusal = DispatcherClient::new(dispatcher::service(context)).session(request).await.unwrap_err();
    assert!(refusal.message().contains("still being created"), "{refusal}");
}
