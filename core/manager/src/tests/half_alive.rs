//! Tests that a manager does all of its work or stops: after a panic, without a quorum, and after it has lost entries.

use tokio::time::timeout;

use super::fleet::{Fleet, TEST_TIMEOUT};
use super::manager_fixture::ManagerFixture;
use crate::config::Timing;
use crate::{LostEntries, Manager, NewClusterSource, OpenError, StartError, force_new_cluster};

async fn failure_of(manager: &Manager) -> String {
    let mut failure = manager.failure();
    let failed = timeout(TEST_TIMEOUT, failure.wait_for(Option::is_some)).await;
    failed.expect("the manager fails").unwrap().clone().unwrap()
}

async fn refused_start(member: &ManagerFixture) -> StartError {
    let started = Manager::start(member.config(), member.keyring(), member.tls(), member.dependencies()).await;
    started.err().expect("the manager must not start")
}

#[tokio::test]
async fn a_panic_in_a_background_task_is_a_failure_of_the_manager() {
    let fleet = Fleet::started(1, 5_000).await;
    let manager = fleet.manager(0);
    manager.tasks().spawn_until_stop(async { panic!("as planned") });
    assert!(failure_of(manager).await.contains("has panicked"));
    let mut status = manager.status();
    timeout(TEST_TIMEOUT, status.wait_for(|status| status.role == "stopped")).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_leader_that_reaches_a_minority_lets_the_majority_elect_another() {
    let mut fleet = Fleet::started_with_founders(5, 5, Timing::fast()).await;
    let leader = fleet.wait_leader().await;
    let [_reached, one, other, down] = [1, 2, 3, 4].map(|distance| (leader + distance) % 5);
    for (from, to) in [(leader, one), (one, leader), (leader, other), (other, leader)] {
        fleet.fixtures[from].net.0.lock().unwrap().push(fleet.fixtures[to].address.clone());
    }
    // The restarts end the connections that exist.
    for position in [down, one, other] {
        fleet.kill(position).await;
    }
    for position in [one, other] {
        fleet.start(position).await;
    }
    let index = fleet.create(1).await;
    fleet.fixtures.iter().for_each(|member| member.net.0.lock().unwrap().clear());
    fleet.assert_agreement(index, 1).await;
}

#[tokio::test]
async fn a_manager_without_its_log_does_not_start() {
    // Earlier releases wrote no marker.
    for removed in [&["log"][..], &["log", "snapshots"], &["log", "log-begun"]] {
        let mut fleet = Fleet::started(1, 5_000).await;
        fleet.kill(0).await;
        let member = &fleet.fixtures[0];
        for path in removed.iter().map(|name| member.dir.path().join(name)) {
            std::fs::remove_dir_all(&path).or_else(|_| std::fs::remove_file(&path)).unwrap();
        }
        for _attempt in 0..2 {
            let error = refused_start(member).await;
            assert!(matches!(error, StartError::Open(OpenError::LostEntries(LostEntries::NoLog))), "{error}");
        }
    }
}

#[tokio::test]
async fn a_follower_whose_disk_is_put_back_stops_and_is_named() {
    let (mut fleet, disks) = Fleet::started_in_memory(3).await;
    let index = fleet.create(0).await;
    fleet.assert_agreement(index, 1).await;
    let leader = fleet.wait_leader().await;
    let follower = (leader + 1) % 3;
    let earlier = disks[follower].copy();
    let index = fleet.create(1).await;
    let mut status = fleet.manager(leader).status();
    let acknowledged = status.wait_for(|status| status.followers.iter().all(|follower| follower.matched >= index));
    timeout(TEST_TIMEOUT, acknowledged).await.unwrap().unwrap();
    fleet.kill(follower).await;
    fleet.fixtures[follower].memory = Some(earlier);
    fleet.start(follower).await;

    assert!(failure_of(fleet.manager(follower)).await.contains("has lost entries that it had confirmed"));
    let named = format!("manager {} has lost entries", fleet.fixtures[follower].node_id);
    let reported = status.wait_for(|status| status.troubles.iter().any(|problem| problem.starts_with(&named)));
    timeout(TEST_TIMEOUT, reported).await.expect("the leader names the follower").unwrap();
    fleet.kill(follower).await;
    let member = &fleet.fixtures[follower];
    let error = refused_start(member).await;
    assert!(matches!(error, StartError::Open(OpenError::LostEntries(LostEntries::EarlierCopy))), "{error}");

    // It may be the last copy.
    force_new_cluster(&member.config(), member.keyring(), &member.dependencies(), NewClusterSource::Survivor)
        .await
        .unwrap();
    fleet.start(follower).await;
    assert_eq!(*fleet.manager(follower).failure().borrow(), None);
}
