//! Tests of several rotations at once, and of pausing and cancelling them.

use wardroom_state::command::Command;
use wardroom_state::model::file_record::FileRecordState;
use wardroom_state::model::ids::{RotationId, SecretId, TaskId};
use wardroom_state::model::rotation::{Rotation, RotationPhase, RotationSteer};
use wardroom_state::model::service::{Grant, Mode, OnChange, RestartCondition, RollOrder, ServiceSpec};
use wardroom_state::model::task::TaskState;

use crate::reconcile::cluster_fixture::{Programs, TestCluster, health_check};

fn hangup() -> OnChange {
    OnChange::Signal("SIGHUP".into())
}

fn web(replicas: u32, grants: &[(&str, OnChange)], change: impl FnOnce(&mut ServiceSpec)) -> TestCluster {
    TestCluster::with_web(Programs::Unseen, replicas, grants, change)
}

fn rotation<'a>(cluster: &'a TestCluster, id: &RotationId) -> &'a Rotation {
    &cluster.state.rotations()[id]
}

fn with_version(cluster: &TestCluster, secret: &str, version: u32) -> TaskId {
    let has = |task: &&wardroom_state::model::task::Task| {
        let mut files = task.files.iter();
        files.any(|file| file.target == secret && file.version == version)
    };
    cluster.live().into_iter().find(has).expect("a task has the version").id.clone()
}

fn steer(cluster: &mut TestCluster, rotation: &RotationId, steer: RotationSteer) {
    cluster.apply(Command::SteerRotation { rotation: rotation.clone(), steer });
}

#[test]
fn tasks_are_signalled_one_by_one() {
    let mut cluster = web(2, &[("db", hangup())], |_| {});
    let before = cluster.live_ids();
    let id = cluster.rotate("db");
    cluster.settle();
    assert_eq!(cluster.versions("db"), [2, 1]);
    assert_eq!(cluster.waits_ms(), Some(5_000));
    cluster.wait_ms(5_000);
    cluster.settle();
    assert_eq!(cluster.versions("db"), [2, 2]);
    let progress = &rotation(&cluster, &id).progress[0];
    assert_eq!((progress.verified, progress.settled), (2, 1));
    assert_eq!(cluster.phase(&id), RotationPhase::Verifying);
    cluster.wait_ms(5_000);
    cluster.settle();
    assert_eq!(cluster.phase(&id), RotationPhase::Done);
    let after = cluster.live_ids();
    assert_eq!(after, before);
}

#[test]
fn a_swap_changes_tasks_one_by_one_only_with_a_health_check() {
    let mut cluster = web(2, &[("db", OnChange::Swap)], |spec| spec.run.health = Some(health_check()));
    let id = cluster.rotate("db");
    cluster.settle();
    assert_eq!(cluster.versions("db"), [2, 1]);
    cluster.settle_in_time();
    assert_eq!(cluster.phase(&id), RotationPhase::Done);
    let mut cluster = web(2, &[("db", OnChange::Swap)], |_| {});
    let id = cluster.rotate("db");
    cluster.settle();
    assert_eq!(cluster.versions("db"), [2, 2]);
    assert_eq!(cluster.phase(&id), RotationPhase::Verifying, "a plain swap is watched too");
    cluster.settle_in_time();
    assert_eq!(cluster.phase(&id), RotationPhase::Done);
}

#[test]
fn a_task_that_crashes_with_the_new_value_rolls_all_tasks_back_at_once() {
    let mut cluster = web(3, &[("db", hangup())], |spec| spec.restart.condition = RestartCondition::OnFailure);
    cluster.service("api", Mode::Replicated(1), vec![TestCluster::grant("db", OnChange::Swap)]);
    cluster.settle_in_time();
    let id = cluster.rotate("db");
    cluster.settle();
    assert_eq!(cluster.versions("db"), [2, 1, 1, 2]);
    let victim = with_version(&cluster, "db", 2);
    cluster.fail(&victim);
    // No time passes before the rollback.
    cluster.settle();
    assert_eq!(cluster.phase(&id), RotationPhase::RolledBack);
    assert_eq!(rotation(&cluster, &id).message, "rolled back due to failure of task web.1: exit code 1");
    assert_eq!(cluster.versions("db"), [1, 1, 1, 1]);
    let db = SecretId::new("db");
    let held = cluster.state.file_records_of_version(&db, 2);
    assert_eq!(held.filter(|(_, file_record)| file_record.is_live()).count(), 0);
}

#[test]
fn a_rollback_is_not_done_while_a_worker_has_the_failed_version() {
    let mut cluster = web(2, &[("db", OnChange::Swap)], |_| {});
    let id = cluster.rotate("db");
    cluster.rounds();
    cluster.run_workers();
    steer(&mut cluster, &id, RotationSteer::Cancel);
    cluster.rounds();
    let tasks = cluster.live_ids();
    for task in &tasks {
        cluster.receipt(task, "db", 1, FileRecordState::Present);
    }
    cluster.rounds();
    assert_eq!(cluster.phase(&id), RotationPhase::RollingBack, "the new bytes are not erased");
    for task in &tasks {
        cluster.receipt(task, "db", 2, FileRecordState::Erased);
    }
    cluster.rounds();
    assert_eq!(cluster.phase(&id), RotationPhase::RolledBack);
    assert_eq!(rotation(&cluster, &id).message, "cancelled by test");
}

#[test]
fn a_paused_rotation_changes_no_task() {
    let mut cluster = web(3, &[("db", OnChange::Restart)], |_| {});
    let id = cluster.rotate("db");
    cluster.settle();
    let count = |cluster: &TestCluster| cluster.versions("db").iter().filter(|version| **version == 2).count();
    assert_eq!(count(&cluster), 1);
    steer(&mut cluster, &id, RotationSteer::Pause);
    cluster.wait_ms(60_000);
    cluster.settle();
    assert_eq!(count(&cluster), 1, "no other task changes");
    // Tasks with the new version keep it. A replacement gets the previous version.
    let old = with_version(&cluster, "db", 1);
    cluster.fail(&old);
    cluster.settle_in_time();
    assert_eq!((count(&cluster), cluster.live().len()), (1, 3));
    steer(&mut cluster, &id, RotationSteer::Resume);
    cluster.settle_in_time();
    assert_eq!((cluster.phase(&id), count(&cluster)), (RotationPhase::Done, 3));
}

#[test]
fn cancelling_a_rotation_returns_all_tasks_to_the_previous_version() {
    let mut cluster = web(3, &[("db", OnChange::Restart)], |spec| {
        spec.update.order = RollOrder::StartFirst;
    });
    let id = cluster.rotate("db");
    cluster.settle();
    steer(&mut cluster, &id, RotationSteer::Cancel);
    cluster.settle_in_time();
    assert_eq!(cluster.phase(&id), RotationPhase::RolledBack);
    assert_eq!(cluster.versions("db"), [1, 1, 1]);
}

#[test]
fn two_rotations_of_one_service_run_one_after_the_other() {
    let mut cluster = web(2, &[("db", OnChange::Restart), ("key", hangup())], |_| {});
    let first = cluster.rotate("key");
    cluster.wait_ms(1);
    let second = cluster.rotate("db");
    cluster.settle();
    assert_eq!((cluster.versions("key"), cluster.versions("db")), (vec![2, 1], vec![1, 1]));
    assert_eq!(rotation(&cluster, &second).message, "waits for the rotation of key at service web");
    cluster.settle_in_time();
    assert_eq!(cluster.phase(&first), RotationPhase::Done);
    assert_eq!(cluster.phase(&second), RotationPhase::Done);
    assert_eq!((cluster.versions("key"), cluster.versions("db")), (vec![2, 2], vec![2, 2]));
}

#[test]
fn the_failure_of_one_rotation_does_not_undo_the_other() {
    let mut cluster = web(2, &[("db", hangup()), ("key", OnChange::Swap)], |_| {});
    let plain = cluster.rotate("key");
    cluster.wait_ms(1);
    let signalled = cluster.rotate("db");
    // Both rotations are in progress in the same task when it fails.
    cluster.rounds();
    let victim = with_version(&cluster, "db", 2);
    cluster.fail(&victim);
    cluster.settle_in_time();
    assert_eq!(cluster.phase(&signalled), RotationPhase::RolledBack);
    assert_eq!(cluster.phase(&plain), RotationPhase::Done);
    assert_eq!((cluster.versions("db"), cluster.versions("key")), (vec![1, 1], vec![2, 2]));
}

#[test]
fn a_rotation_waits_for_an_update() {
    let mut cluster = web(2, &[("db", OnChange::Restart)], |_| {});
    cluster.update("web", |spec| spec.run.force = 1);
    let id = cluster.rotate("db");
    cluster.settle();
    assert_eq!(cluster.versions("db"), [1, 1], "tasks that the update creates get the previous version");
    assert_eq!(rotation(&cluster, &id).message, "waits for the update of service web");
    cluster.settle_in_time();
    assert_eq!(cluster.phase(&id), RotationPhase::Done);
    assert!(cluster.live().iter().all(|task| task.generation == 2));
    assert_eq!(cluster.versions("db"), [2, 2]);
}

#[test]
fn a_one_off_task_is_not_run_again_for_a_new_version() {
    let mut cluster = web(1, &[("db", OnChange::Restart)], |spec| spec.one_off = true);
    let before = cluster.live()[0].id.clone();
    let id = cluster.rotate("db");
    cluster.settle_in_time();
    assert_eq!(cluster.live()[0].id, before);
    assert_eq!(cluster.phase(&id), RotationPhase::Done);
}

#[test]
fn a_rejected_task_does_not_fail_the_rotation() {
    let mut cluster = web(2, &[("db", OnChange::Restart)], |_| {});
    let id = cluster.rotate("db");
    cluster.schedule();
    cluster.settle();
    let replaced = with_version(&cluster, "db", 2);
    cluster.report(&replaced, TaskState::Rejected);
    cluster.settle();
    assert_eq!(cluster.phase(&id), RotationPhase::Rolling);
    cluster.settle_in_time();
    assert_eq!(cluster.phase(&id), RotationPhase::Done, "the task runs at the next attempt");
}

#[test]
fn a_rollback_ends_if_the_previous_version_cannot_be_delivered_either() {
    let mut cluster = TestCluster::with_web(Programs::Unseen, 1, &[("db", OnChange::Signal("SIGHUP".into()))], |_| {});
    let task = cluster.live_ids().remove(0);
    let id = cluster.rotate("db");
    for (failed, erased) in [(2, 1), (1, 2)] {
        cluster.rounds();
        cluster.receipt(&task, "db", erased, FileRecordState::Erased);
        cluster.receipt(&task, "db", failed, FileRecordState::Failed);
    }
    cluster.rounds();
    assert_eq!(cluster.phase(&id), RotationPhase::Failed);
    assert!(cluster.state.rotations()[&id].message.contains("v1 fails too"));
}

#[test]
fn a_rollback_ends_although_a_paused_update_holds_a_task_at_a_still_earlier_version() {
    let mut cluster = web(2, &[("db", OnChange::Restart)], |_| {});
    let before = cluster.live_ids();
    cluster.update("web", |spec| spec.run.force = 1);
    cluster.settle();
    let replacement = cluster.live_ids().into_iter().find(|id| !before.contains(id));
    cluster.fail(&replacement.expect("a task is replaced"));
    cluster.settle_in_time();
    cluster.rotate("db");
    cluster.settle_in_time();
    let id = cluster.rotate("db");
    cluster.settle_in_time();
    steer(&mut cluster, &id, RotationSteer::Cancel);
    cluster.settle_in_time();
    assert_eq!((cluster.phase(&id), cluster.versions("db")), (RotationPhase::Failed, vec![1, 1]));
    assert!(rotation(&cluster, &id).message.ends_with("keeps a still earlier version"));
}

#[test]
fn a_rollback_does_not_wait_for_a_service_that_pins_the_new_version() {
    let mut cluster = TestCluster::with_web(Programs::Unseen, 2, &[("db", OnChange::Restart)], |_| {});
    let rotation = cluster.rotate("db");
    let pinned = Grant { pinned: Some(2), ..TestCluster::grant("db", OnChange::Swap) };
    cluster.service("canary", Mode::Replicated(1), vec![pinned]);
    cluster.settle();
    cluster.apply(Command::SteerRotation { rotation: rotation.clone(), steer: RotationSteer::Cancel });
    cluster.settle_in_time();
    assert_eq!(cluster.phase(&rotation), RotationPhase::RolledBack);
}

#[test]
fn a_task_keeps_its_version_when_the_next_one_is_revoked() {
    for on_change in [OnChange::Restart, OnChange::Signal("SIGHUP".into())] {
        let mut cluster = TestCluster::with_web(Programs::Unseen, 2, &[("db", on_change)], |_| {});
        cluster.rotate("db");
        cluster.settle();
        cluster.apply(Command::RevokeSecret { secret: SecretId::new("db"), version: Some(2), expected: None });
        cluster.settle_in_time();
        assert_eq!(cluster.versions("db"), [1]);
    }
}
