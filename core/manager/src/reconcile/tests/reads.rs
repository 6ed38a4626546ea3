//! Tests of `on-change=auto`: a program that has read the new version keeps running, and one that still uses the old
//! version is replaced.

use wardroom_state::command::Command;
use wardroom_state::model::ids::{RotationId, SecretId, ServiceId, TaskId};
use wardroom_state::model::node::NodeState;
use wardroom_state::model::rotation::{RotationPhase, RotationSteer};
use wardroom_state::model::service::{
    Executor, FailureAction, Grant, OnChange, RestartCondition, RollOrder, ServiceSpec, UpdateState,
};
use wardroom_state::model::task::TaskState;

use crate::reconcile::cluster_fixture::{Programs, TestCluster, health_check};

const MONITOR_MS: i64 = 5_000;

fn web(programs: Programs, replicas: u32, secrets: &[&str], change: impl FnOnce(&mut ServiceSpec)) -> TestCluster {
    let grants: Vec<_> = secrets.iter().map(|secret| (*secret, OnChange::Auto)).collect();
    TestCluster::with_web(programs, replicas, &grants, change)
}

fn message(cluster: &TestCluster, id: &RotationId) -> String {
    cluster.state.rotations()[id].message.clone()
}

fn stayed(cluster: &TestCluster, before: &[TaskId]) -> usize {
    cluster.live_ids().iter().filter(|id| before.contains(id)).count()
}

#[test]
fn a_rotation_keeps_a_task_whose_replacement_would_wait_for_a_revoked_file() {
    let mut cluster = web(Programs::ReadAtStart, 1, &["db", "key"], |_| {});
    cluster.apply(Command::RevokeSecret { secret: SecretId::new("key"), version: None, expected: None });
    let before = cluster.live_ids();
    let id = cluster.rotate("db");
    cluster.settle_in_time();
    assert_eq!(cluster.live_ids(), before);
    let message = message(&cluster, &id);
    assert!(message.starts_with("waits for service web: its file key was revoked"), "{message}");

    cluster.update("web", |spec| spec.run.force += 1);
    cluster.settle_in_time();
    assert_eq!((cluster.phase(&id), stayed(&cluster, &before)), (RotationPhase::Done, 0));
}

#[test]
fn a_program_that_reads_the_new_version_keeps_running_and_is_watched() {
    let mut cluster = web(Programs::NeverRead, 2, &["db"], |_| {});
    cluster.programs = Programs::ReadAgain;
    cluster.settle();
    let before = cluster.live_ids();
    cluster.programs = Programs::ReadAtStart;
    let id = cluster.rotate("db");
    cluster.settle();
    assert_eq!(cluster.versions("db"), [2, 2], "the files change at once");
    assert_eq!(message(&cluster, &id), "waits for the programs of service web to read the new version");
    cluster.wait_ms(MONITOR_MS - 1);
    cluster.programs = Programs::ReadAgain;
    cluster.settle();
    cluster.wait_ms(1);
    cluster.settle();
    assert_eq!(cluster.phase(&id), RotationPhase::Verifying, "the program may still crash with the new value");
    cluster.wait_ms(MONITOR_MS - 1);
    cluster.settle();
    assert_eq!(cluster.phase(&id), RotationPhase::Done);
    assert_eq!(cluster.live_ids(), before);
}

#[test]
fn a_rotation_blames_no_program_for_a_silent_node() {
    let mut cluster = web(Programs::ReadAtStart, 1, &["db"], |_| {});
    cluster.node_state("w1", NodeState::Unknown);
    let id = cluster.rotate("db");
    cluster.rounds();
    assert_eq!(message(&cluster, &id), "waits for node host-w1, which is not responding");
}

#[test]
fn programs_that_read_secrets_only_at_start_are_replaced_one_by_one() {
    for programs in [Programs::ReadAtStart, Programs::Unseen] {
        let mut cluster = web(programs, 2, &["db"], |_| {});
        let before = cluster.live_ids();
        let id = cluster.rotate("db");
        cluster.settle();
        assert_eq!(cluster.waits_ms(), Some(5_000), "the program has the monitor time to read the new version");
        assert_eq!(stayed(&cluster, &before), 2);
        cluster.wait_ms(MONITOR_MS);
        cluster.settle();
        assert_eq!(stayed(&cluster, &before), 1, "one at a time");
        assert_eq!(
            (cluster.phase(&id), message(&cluster, &id).as_str()),
            (RotationPhase::Rolling, "replaces tasks of service web that have not read the new version")
        );
        cluster.wait_ms(MONITOR_MS);
        cluster.settle();
        assert_eq!(stayed(&cluster, &before), 0);
        assert!(!cluster.phase(&id).is_final(), "the last task is watched too");
        cluster.settle_in_time();
        assert_eq!((cluster.phase(&id), cluster.versions("db")), (RotationPhase::Done, vec![2, 2]));
    }
}

#[test]
fn a_program_that_never_read_the_old_version_is_not_replaced() {
    let mut cluster = web(Programs::NeverRead, 1, &["db"], |_| {});
    let before = cluster.live_ids();
    for _ in 0..10 {
        let id = cluster.rotate("db");
        cluster.settle_in_time();
        assert_eq!(cluster.phase(&id), RotationPhase::Done);
    }
    assert_eq!(cluster.live_ids(), before);
}

#[test]
fn each_rotation_replaces_only_programs_that_do_not_read_again() {
    for (programs, replaced) in [(Programs::ReadAtStart, 10), (Programs::ReadAgain, 0)] {
        let mut cluster = web(programs, 1, &["db"], |_| {});
        let mut before = cluster.live_ids();
        let mut count = 0;
        for _ in 0..10 {
            let id = cluster.rotate("db");
            cluster.settle_in_time();
            assert_eq!(cluster.phase(&id), RotationPhase::Done);
            count += 1 - stayed(&cluster, &before);
            before = cluster.live_ids();
        }
        assert_eq!(count, replaced, "{programs:?}");
    }
}

#[test]
fn later_rotations_do_not_hide_an_old_value_in_use() {
    let mut cluster = web(Programs::ReadAtStart, 1, &["db"], |_| {});
    let before = cluster.live_ids();
    // The version that the program uses is older than all versions that are kept.
    for _ in 0..8 {
        cluster.rotate("db");
        cluster.settle();
    }
    cluster.settle_in_time();
    assert_eq!(stayed(&cluster, &before), 0);
}

#[test]
fn another_secret_at_the_same_target_counts_as_a_new_value() {
    for (programs, stays) in [(Programs::ReadAtStart, 0), (Programs::ReadAgain, 1)] {
        let mut cluster = web(programs, 1, &["db"], |_| {});
        let before = cluster.live_ids();
        cluster.secret("new");
        cluster.update("web", |spec| {
            spec.grants = vec![Grant { target: "db".into(), ..TestCluster::grant("new", OnChange::Auto) }];
        });
        cluster.settle_in_time();
        assert_eq!(stayed(&cluster, &before), stays, "{programs:?}");
        let status = cluster.state.services()[&ServiceId::new("web")].update_status.clone();
        assert_eq!(status.expect("the service was updated").state, UpdateState::Completed);
    }
}

#[test]
fn a_new_file_replaces_no_task() {
    let mut cluster = web(Programs::ReadAtStart, 1, &["db"], |_| {});
    let before = cluster.live_ids();
    cluster.secret("key");
    cluster.update("web", |spec| spec.grants.push(TestCluster::grant("key", OnChange::Auto)));
    cluster.settle_in_time();
    assert_eq!(cluster.live_ids(), before);
}

#[test]
fn two_new_versions_replace_a_task_once() {
    for checked in [false, true] {
        let mut cluster = web(Programs::ReadAtStart, 1, &["db", "key"], |spec| {
            spec.run.health = checked.then(health_check);
        });
        let tasks = cluster.tasks().len();
        let first = cluster.rotate("db");
        cluster.wait_ms(1_000);
        let second = cluster.rotate("key");
        cluster.settle_in_time();
        assert_eq!((cluster.phase(&first), cluster.phase(&second)), (RotationPhase::Done, RotationPhase::Done));
        assert_eq!((cluster.versions("db"), cluster.versions("key")), (vec![2], vec![2]));
        assert_eq!(cluster.tasks().len(), tasks + 1, "checked: {checked}");
    }
}

#[test]
fn a_version_that_crashes_one_task_is_rolled_back_in_all_tasks() {
    let mut cluster = web(Programs::ReadAgain, 2, &["db"], |_| {});
    let id = cluster.rotate("db");
    cluster.settle();
    // From now on no program reads again, so the other task has the failed value in memory.
    cluster.programs = Programs::ReadAtStart;
    let dead = cluster.live_ids()[0].clone();
    let other = cluster.live_ids()[1].clone();
    cluster.fail(&dead);
    cluster.settle();
    assert_eq!(cluster.versions("db"), [1, 1]);
    assert_eq!(cluster.phase(&id), RotationPhase::RollingBack, "the rollback is not finished");
    cluster.settle_in_time();
    assert_eq!(cluster.phase(&id), RotationPhase::RolledBack);
    assert_eq!(stayed(&cluster, &[other]), 0);
}

#[test]
fn cancelling_a_rotation_keeps_programs_that_use_the_previous_version() {
    for (programs, stays) in [(Programs::ReadAgain, 1), (Programs::ReadAtStart, 1)] {
        let mut cluster = web(programs, 1, &["db"], |_| {});
        let before = cluster.live_ids();
        let id = cluster.rotate("db");
        cluster.settle();
        cluster.wait_ms(1_000);
        cluster.apply(Command::SteerRotation { rotation: id.clone(), steer: RotationSteer::Cancel });
        cluster.settle_in_time();
        assert_eq!((cluster.phase(&id), stayed(&cluster, &before)), (RotationPhase::RolledBack, stays), "{programs:?}");
    }
}

#[test]
fn a_paused_rotation_replaces_no_task_until_it_is_resumed() {
    let mut cluster = web(Programs::ReadAtStart, 1, &["db"], |_| {});
    let before = cluster.live_ids();
    let id = cluster.rotate("db");
    cluster.settle();
    let steer = |cluster: &mut TestCluster, steer| {
        cluster.apply(Command::SteerRotation { rotation: id.clone(), steer });
    };
    steer(&mut cluster, RotationSteer::Pause);
    cluster.wait_ms(60_000);
    cluster.settle_in_time();
    assert_eq!(cluster.live_ids(), before);
    assert!(!cluster.phase(&id).is_final());
    steer(&mut cluster, RotationSteer::Resume);
    cluster.settle_in_time();
    assert_eq!((cluster.phase(&id), stayed(&cluster, &before)), (RotationPhase::Done, 0));
}

#[test]
fn a_paused_update_delays_replacements_and_the_rotation_reports_it() {
    let mut cluster = web(Programs::ReadAtStart, 2, &["db"], |_| {});
    cluster.update("web", |spec| spec.run.force = 1);
    cluster.settle();
    let new = cluster.live().into_iter().find(|task| task.generation == 3).or_else(|| cluster.live().pop());
    let new = new.expect("a task is replaced").id.clone();
    cluster.fail(&new);
    cluster.settle_in_time();
    let status = cluster.state.services()[&ServiceId::new("web")].update_status.clone();
    assert_eq!(status.expect("the service was updated").state, UpdateState::Paused);
    let before = cluster.live_ids();
    let id = cluster.rotate("db");
    cluster.settle_in_time();
    assert_eq!((cluster.live_ids(), cluster.versions("db")), (before, vec![2, 2]));
    assert_eq!(
        message(&cluster, &id),
        "service web still uses the previous version; its tasks are replaced once its paused update is resumed"
    );
    cluster.update("web", |spec| spec.run.force = 2);
    cluster.rounds();
    cluster.settle();
    assert_eq!(cluster.versions("db"), [2, 2], "version 1 may be why the update has failed");
    cluster.settle_in_time();
    assert_eq!(cluster.phase(&id), RotationPhase::Done);
}

#[test]
fn one_off_tasks_and_finished_jobs_are_not_run_again() {
    let mut cluster = web(Programs::ReadAtStart, 1, &["db"], |spec| spec.one_off = true);
    let before = cluster.live_ids();
    let id = cluster.rotate("db");
    cluster.settle_in_time();
    assert_eq!((cluster.phase(&id), cluster.live_ids()), (RotationPhase::Done, before));

    let mut cluster = web(Programs::ReadAtStart, 1, &["db"], |spec| {
        spec.restart.condition = RestartCondition::None;
    });
    let job = cluster.live_ids()[0].clone();
    cluster.report(&job, TaskState::Complete);
    let id = cluster.rotate("db");
    cluster.settle_in_time();
    assert_eq!((cluster.phase(&id), cluster.tasks().len()), (RotationPhase::Done, 1));
}

#[test]
fn files_of_a_service_without_a_program_are_swapped() {
    let mut cluster = web(Programs::Unseen, 1, &["db"], |spec| {
        spec.run.command = Vec::new();
        spec.run.executor = Executor::Files;
    });
    let before = cluster.live_ids();
    let id = cluster.rotate("db");
    cluster.settle_in_time();
    assert_eq!((cluster.phase(&id), cluster.live_ids()), (RotationPhase::Done, before));
}

#[test]
fn a_failure_of_a_replaced_task_rolls_the_version_back() {
    for order in [RollOrder::StopFirst, RollOrder::StartFirst] {
        let mut cluster = web(Programs::ReadAtStart, 2, &["db"], |spec| {
            spec.update.order = order;
            spec.update.on_failure = FailureAction::Rollback;
        });
        let before = cluster.live_ids();
        let id = cluster.rotate("db");
        cluster.settle();
        cluster.wait_ms(MONITOR_MS);
        cluster.rounds();
        cluster.run_workers();
        cluster.rounds();
        let new = cluster.live_ids().into_iter().find(|id| !before.contains(id));
        cluster.fail(&new.expect("a task is replaced"));
        cluster.settle_in_time();
        assert_eq!((cluster.phase(&id), cluster.versions("db")), (RotationPhase::RolledBack, vec![1, 1]));
        let secret = &cluster.state.secrets()[&SecretId::new("db")];
        assert_eq!(secret.current, Some(1));
        // Tasks that were not replaced have never used the new version.
        assert!(stayed(&cluster, &before) >= 1, "{order:?}");
    }
}
