//! Tests that three managers agree, and that no acknowledged write is lost when they are killed and restarted.

mod fleet;
mod force_new_cluster;
mod full_disk;
mod half_alive;
mod keys;
mod lagging_follower;
mod manager_fixture;
mod many_workers;
mod membership;
mod reads;
mod slow_disk;
mod stepping_down;
mod team_rules;
mod unreachable_leader;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use wardroom_ca::{Root, SystemClock};
use wardroom_keys::{Keyring, MasterKey, MemKeyStore, OsRandom, SharedKeyring};
use wardroom_log_testing::Fault;
use wardroom_state::State;
use wardroom_state::command::{Command, CreateSecret, UpdateCluster};

use self::fleet::{Fleet, TEST_TIMEOUT, actor, secret};
use self::manager_fixture::{CLUSTER, ManagerFixture, dependencies};
use crate::auth::caller::{Caller, Identity};
use crate::raft::{ProposeError, run_snapshots};
use crate::status_table::StatusEntry;
use crate::{InitializeError, Manager, OpenError, StartError};

#[tokio::test]
async fn three_managers_elect_a_leader_and_agree() {
    let fleet = Fleet::started(3, 5_000).await;
    let mut index = 0;
    for number in 0..20 {
        index = fleet.create(number).await;
    }
    fleet.assert_agreement(index, 20).await;
    let leader = fleet.wait_leader().await;
    let follower = (leader + 1) % 3;
    let refused = fleet.manager(follower).proposer().propose(actor(), secret(99)).await.unwrap_err();
    let ProposeError::NotLeader { leader: Some(named) } = refused else { panic!("{refused}") };
    assert_eq!(named.node_id, fleet.fixtures[leader].node_id);
    let twice = fleet.manager(leader).proposer().propose(actor(), secret(3)).await;
    assert!(matches!(twice, Err(ProposeError::Refused(_))), "a refusal is an answer: {twice:?}");
    assert!(fleet.manager(leader).proposer().confirm_leadership().await.unwrap() >= index);
}

#[tokio::test]
async fn a_cluster_can_be_initialized_only_once() {
    let fleet = Fleet::started(1, 5_000).await;
    let again = fleet.manager(0).initialize(fleet.members(), actor(), fleet.bootstrap()).await;
    assert!(matches!(again, Err(InitializeError::NotPristine)));
}

/// A manager that has not started may run an earlier version, so the format is not raised.
#[tokio::test]
async fn a_follower_s_denied_calls_are_recorded_before_all_managers_are_upgraded() {
    let mut fleet = Fleet::create_stopped(3, 5_000);
    fleet.start(0).await;
    fleet.start(1).await;
    fleet.manager(0).context().consensus.initialize(fleet.members()).await.unwrap();
    fleet.propose(fleet.bootstrap()).await;
    let follower = fleet.manager(1 - fleet.wait_leader().await);
    let caller = Caller::new(Identity::Worker("w1".into()), "10.0.0.7:1");
    follower.context().tables.denied_calls.record(&caller, "/wardroom.v1.Control/List", "not an operator", 3);
    fleet
        .wait_state("the calls are in the audit chain", |state| {
            let mut records = state.audit();
            records.any(|record| record.actor == "worker:w1" && record.detail.ends_with("(3 times)"))
        })
        .await;
    assert!(follower.replica().read(State::format) < 4);
}

#[tokio::test]
async fn a_killed_leader_is_replaced_and_catches_up_after_its_restart() {
    let mut fleet = Fleet::started(3, 5_000).await;
    for number in 0..5 {
        fleet.create(number).await;
    }
    let killed = fleet.wait_leader().await;
    fleet.kill(killed).await;
    let mut index = 0;
    for number in 5..10 {
        index = fleet.create(number).await;
    }
    fleet.assert_agreement(index, 10).await;
    fleet.start(killed).await;
    let index = index.max(fleet.create(10).await);
    fleet.assert_agreement(index, 11).await;
}

#[tokio::test]
async fn acknowledged_writes_survive_a_crash_of_all_managers() {
    let mut fleet = Fleet::started(3, 5_000).await;
    let mut index = 0;
    for number in 0..10 {
        index = fleet.create(number).await;
    }
    for position in 0..3 {
        fleet.kill(position).await;
    }
    for position in 0..3 {
        fleet.start(position).await;
    }
    fleet.wait_leader().await;
    fleet.assert_agreement(index, 10).await;
    let index = fleet.create(10).await;
    fleet.assert_agreement(index, 11).await;
}

#[tokio::test]
async fn a_manager_that_was_down_too_long_catches_up_with_a_snapshot() {
    let mut fleet = Fleet::started(3, 20).await;
    let leader = fleet.wait_leader().await;
    let away = (leader + 1) % 3;
    fleet.kill(away).await;
    let mut index = 0;
    for number in 0..100 {
        index = fleet.create(number).await;
    }
    let purged = async {
        let mut status = fleet.manager(leader).status();
        status.wait_for(|status| status.first_index > 40).await.unwrap();
    };
    timeout(TEST_TIMEOUT, purged).await.expect("the leader has purged the entries that the manager needs");
    fleet.start(away).await;
    fleet.assert_agreement(index, 100).await;
    let mut status = fleet.manager(away).status();
    let by_snapshot = timeout(TEST_TIMEOUT, status.wait_for(|status| status.snapshot_index > 40)).await;
    by_snapshot.expect("the manager received a snapshot").unwrap();

    // The snapshot is durable, so the manager has it after another restart.
    fleet.kill(away).await;
    fleet.start(away).await;
    assert!(fleet.manager(away).replica().read(|state| state.secrets().len()) > 40);
    let index = fleet.create(100).await;
    fleet.assert_agreement(index, 101).await;
}

#[tokio::test]
async fn without_a_quorum_nothing_is_confirmed() {
    let mut fleet = Fleet::started(3, 5_000).await;
    let leader = fleet.wait_leader().await;
    for position in (0..3).filter(|position| *position != leader) {
        fleet.kill(position).await;
    }
    let proposed = fleet.manager(leader).proposer().propose(actor(), secret(1)).await.unwrap_err();
    assert!(matches!(proposed, ProposeError::NoQuorum | ProposeError::NotLeader { leader: None }), "{proposed}");
    assert!(proposed.to_string().contains("more than half of the managers are online"));
    assert!(fleet.manager(leader).proposer().confirm_leadership().await.is_err());
    assert_eq!(fleet.manager(leader).replica().read(|state| state.secrets().len()), 0);
}

#[tokio::test]
async fn a_leader_without_a_quorum_stops_making_decisions() {
    let mut fleet = Fleet::started(3, 5_000).await;
    let leader = fleet.wait_leader().await;
    let others: Vec<usize> = (0..3).filter(|position| *position != leader).collect();
    for position in &others {
        fleet.kill(*position).await;
    }
    let mut leadership = fleet.manager(leader).leadership();
    timeout(TEST_TIMEOUT, leadership.wait_for(|leadership| !leadership.leads_here))
        .await
        .expect("the leader notices the missing answers")
        .unwrap();

    // After an orderly stop, Raft restores the leader role before any other manager can have answered.
    fleet.manager(leader).shutdown().await;
    fleet.kill(leader).await;
    fleet.start(leader).await;
    let mut status = fleet.manager(leader).status();
    timeout(TEST_TIMEOUT, status.wait_for(|status| status.role == "leader"))
        .await
        .expect("the restarted manager has the leader role")
        .unwrap();
    assert!(!fleet.manager(leader).leadership().borrow().leads_here);

    fleet.start(others[0]).await;
    fleet.wait_leader().await;
    let index = fleet.create(1).await;
    fleet.assert_agreement(index, 1).await;
}

#[tokio::test]
async fn the_only_voter_stays_leader_when_idle_and_after_a_restart() {
    let mut fleet = Fleet::started(1, 5_000).await;
    fleet.kill(0).await;
    fleet.start(0).await;
    fleet.wait_leader().await;
    let mut leadership = fleet.manager(0).leadership();
    let lost = timeout(Duration::from_secs(3), leadership.wait_for(|leadership| !leadership.leads_here));
    assert!(lost.await.is_err(), "the only voter needs no answers");
}

#[tokio::test]
async fn a_change_that_is_too_large_is_refused_and_does_not_block_others() {
    let fleet = Fleet::started(3, 5_000).await;
    let leader = fleet.wait_leader().await;
    let mut large = secret(1);
    if let Command::CreateSecret(CreateSecret { version, .. }) = &mut large {
        version.encrypted = wardroom_state::model::secret::EncryptedValue::new(&[1], &vec![7; 9 << 20], [0; 4]);
    }
    let refused = fleet.manager(leader).proposer().propose(actor(), large).await;
    assert!(matches!(refused, Err(ProposeError::TooLarge { .. })), "{refused:?}");
    let index = fleet.create(2).await;
    fleet.assert_agreement(index, 1).await;
}

#[tokio::test]
async fn every_manager_has_the_status_of_every_other() {
    let mut fleet = Fleet::started(3, 5_000).await;
    let all_report = |manager: &Manager| {
        let mut table = manager.managers().subscribe();
        async move {
            let reported = table.wait_for(|table| {
                let entries = table
                    .entries
                    .values()
                    .filter(|(_, entry)| matches!(entry, StatusEntry::Status(s) if !s.leader.is_empty()));
                entries.count() == 3
            });
            timeout(TEST_TIMEOUT, reported).await.expect("all three managers send a status").unwrap().clone()
        }
    };
    for manager in fleet.running_managers() {
        all_report(manager).await;
    }
    let leader = fleet.wait_leader().await;
    let lost = (leader + 1) % 3;
    fleet.kill(lost).await;
    let node_id = fleet.fixtures[lost].node_id.clone();
    let mut table = fleet.manager(leader).managers().subscribe();
    let gone = table.wait_for(|table| matches!(table.entries.get(&node_id), Some((_, StatusEntry::Unreachable(_)))));
    timeout(TEST_TIMEOUT, gone).await.expect("the loss of the manager is noticed").unwrap();
    fleet.start(lost).await;
    all_report(fleet.manager(leader)).await;
}

#[tokio::test]
async fn an_idle_cluster_publishes_nothing() {
    let fleet = Fleet::started(3, 5_000).await;
    let leader = fleet.wait_leader().await;
    let index = fleet.create(1).await;
    fleet.assert_agreement(index, 1).await;
    let mut status = fleet.manager(leader).status();
    // Wait until the statuses about the last change have been published.
    while timeout(Duration::from_secs(1), status.changed()).await.is_ok() {}
    assert!(timeout(Duration::from_secs(2), status.changed()).await.is_err(), "heartbeats cause no new status");
}

#[tokio::test]
async fn a_manager_starts_with_everything_it_had_applied_before_its_shutdown() {
    let mut fleet = Fleet::started(1, 5_000).await;
    fleet.create(1).await;
    fleet.manager(0).shutdown().await;
    let index = fleet.manager(0).replica().index();
    fleet.kill(0).await;
    fleet.start(0).await;
    // An only manager elects itself at once, and may already have applied the first entry of its term.
    assert!(fleet.manager(0).replica().index() >= index);
    assert_eq!(fleet.manager(0).replica().read(|state| state.secrets().len()), 1);
}

/// A leader sends its entries before its own disk has them.
#[tokio::test]
async fn a_leader_that_lost_an_entry_in_a_crash_gives_its_id_to_no_other() {
    let (mut fleet, disks) = Fleet::started_in_memory(3).await;
    let index = fleet.create(0).await;
    fleet.assert_agreement(index, 1).await;
    let leader = fleet.wait_leader().await;
    disks[leader].inject(Fault::PowerCut { after: 0 });
    assert!(fleet.manager(leader).proposer().propose(actor(), secret(1)).await.is_err(), "its disk does not have it");
    let mut failure = fleet.manager(leader).failure();
    timeout(TEST_TIMEOUT, failure.wait_for(Option::is_some)).await.expect("a leader without a disk stops").unwrap();
    fleet.kill(leader).await;
    disks[leader].crash(1);
    fleet.start(leader).await;
    fleet.create(1).await;
    let index = fleet.create(2).await;
    fleet.assert_agreement(index, 3).await;
}

#[tokio::test]
async fn a_new_snapshot_interval_applies_to_running_managers() {
    let fleet = Fleet::started(3, 5_000).await;
    let leader = fleet.wait_leader().await;
    let update = UpdateCluster { snapshot_every: Some(100), ..UpdateCluster::default() };
    fleet.manager(leader).proposer().propose(actor(), Command::UpdateCluster(update)).await.unwrap();
    for number in 0..100 {
        fleet.create(number).await;
    }
    for manager in fleet.running_managers() {
        let mut status = manager.status();
        let taken = timeout(TEST_TIMEOUT, status.wait_for(|status| status.snapshot_index >= 100)).await;
        taken.expect("each manager takes a snapshot").unwrap();
    }
}

#[tokio::test]
async fn no_snapshot_is_tried_again_once_raft_has_stopped() {
    let stopped = Fleet::started(1, 5_000).await;
    let busy = Fleet::started(1, 5_000).await;
    let update = UpdateCluster { snapshot_every: Some(100), ..UpdateCluster::default() };
    busy.manager(0).proposer().propose(actor(), Command::UpdateCluster(update)).await.unwrap();
    for number in 0..100 {
        busy.create(number).await;
    }
    stopped.manager(0).shutdown().await;
    // By the state of the other manager, a snapshot is always due.
    let consensus = &stopped.manager(0).context().consensus;
    let replica = busy.manager(0).replica();
    timeout(TEST_TIMEOUT, run_snapshots(consensus.clone(), replica.clone())).await.expect("the task ends");
}

#[tokio::test]
async fn a_manager_without_its_snapshot_does_not_start() {
    let mut fleet = Fleet::started(1, 10).await;
    for number in 0..40 {
        fleet.create(number).await;
    }
    let purged = async {
        let mut status = fleet.manager(0).status();
        status.wait_for(|status| status.first_index > 10).await.unwrap();
    };
    timeout(TEST_TIMEOUT, purged).await.expect("the log relies on a snapshot");
    fleet.manager(0).shutdown().await;
    fleet.kill(0).await;
    let member = &fleet.fixtures[0];
    std::fs::remove_dir_all(member.dir.path().join("snapshots")).unwrap();
    let started = Manager::start(member.config(), member.keyring(), member.tls(), member.dependencies()).await;
    let error = started.err().expect("the start must fail, or the manager would have an empty state");
    assert!(matches!(error, StartError::Open(OpenError::SnapshotGone(_))), "{error}");
}

#[tokio::test]
async fn a_keyring_of_another_node_is_refused() {
    let root = Root::create(CLUSTER, &SystemClock, &OsRandom).unwrap();
    let master_key = MasterKey::generate(&OsRandom);
    let member = ManagerFixture::new(1, &root, &master_key, 100);
    let other = Keyring::create(&OsRandom, CLUSTER, "node2", &master_key, 1);
    let other = Arc::new(SharedKeyring::new(other, Arc::new(MemKeyStore::default())));
    let started = Manager::start(member.config(), other, member.tls(), dependencies(member.dir.path())).await;
    assert!(matches!(started, Err(StartError::OtherKeyring { .. })));
}
