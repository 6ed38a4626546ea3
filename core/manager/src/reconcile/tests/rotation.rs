//! Tests of rotations: each task gets a new version as its grant says, and returns to the previous one when the new one
//! fails.

use wardroom_state::command::{Command, TaskChange};
use wardroom_state::model::file_record::FileRecordState;
use wardroom_state::model::ids::{RotationId, SecretId};
use wardroom_state::model::rotation::{Rotation, RotationPhase};
use wardroom_state::model::secret::VersionState;
use wardroom_state::model::service::{Executor, Mode, OnChange, Reload};
use wardroom_state::model::task::TaskState;

use crate::placement::Usage;
use crate::reconcile::cluster_fixture::TestCluster;
use crate::reconcile::rotation;

fn running(on_change: OnChange, replicas: u32) -> TestCluster {
    let mut cluster = TestCluster::with_workers(2);
    cluster.secret("db");
    cluster.service("web", Mode::Replicated(replicas), vec![TestCluster::grant("db", on_change)]);
    cluster.schedule();
    cluster.run_workers();
    cluster
}

fn rotation_of<'a>(cluster: &'a TestCluster, id: &RotationId) -> &'a Rotation {
    &cluster.state.rotations()[id]
}

#[test]
fn a_swap_changes_all_tasks_in_one_command() {
    let mut cluster = running(OnChange::Swap, 4);
    let before = cluster.live_ids();
    let id = cluster.rotate("db");
    let rolled = cluster.roll_out();
    let commands = cluster.carry_out(rolled);
    let [Command::ChangeTasks { changes }] = &commands[..] else { panic!("{commands:?}") };
    assert_eq!(changes.len(), 4);
    assert!(changes.iter().all(|change| matches!(change, TaskChange::Files { .. })));
    assert_eq!(cluster.roll_out().commands, []);

    let advanced = rotation::decide(&cluster.state, &Usage::from_state(&cluster.state), cluster.now_ms);
    cluster.carry_out(advanced);
    assert_eq!(cluster.phase(&id), RotationPhase::Verifying, "no receipt has arrived yet");
    cluster.run_workers();
    cluster.settle();
    assert_eq!(cluster.phase(&id), RotationPhase::Done);
    assert_eq!(rotation_of(&cluster, &id).progress[0].verified, 4);
    let after = cluster.live_ids();
    assert_eq!(after, before, "nothing was restarted");
}

#[test]
fn a_swap_is_verified_at_once_and_watched_before_it_is_done() {
    for dies in [false, true] {
        let mut cluster = running(OnChange::Swap, 2);
        cluster.update("web", |spec| spec.update.monitor_ms = 1_000);
        cluster.settle();
        let id = cluster.rotate("db");
        cluster.settle();
        let rotation = rotation_of(&cluster, &id);
        let of = &rotation.progress[0];
        assert_eq!((rotation.phase, of.verified, of.settled), (RotationPhase::Verifying, 2, 0));
        if dies {
            let task = cluster.live()[0].id.clone();
            cluster.report(&task, TaskState::Failed);
        } else {
            cluster.now_ms += 1_000;
        }
        cluster.settle();
        let ended = if dies { RotationPhase::RolledBack } else { RotationPhase::Done };
        assert_eq!(cluster.phase(&id), ended);
        assert_eq!(cluster.versions("db"), if dies { [1, 1] } else { [2, 2] });
    }
}

#[test]
fn a_rotation_is_not_done_while_one_task_is_unproven() {
    let mut cluster = running(OnChange::Swap, 2);
    let id = cluster.rotate("db");
    cluster.rounds();
    let tasks = cluster.live_ids();
    cluster.receipt(&tasks[0], "db", 2, FileRecordState::Present);
    cluster.rounds();
    assert_eq!(cluster.phase(&id), RotationPhase::Verifying);
    cluster.receipt(&tasks[1], "db", 2, FileRecordState::Present);
    cluster.rounds();
    assert_eq!(cluster.phase(&id), RotationPhase::Done);
}

#[test]
fn the_progress_of_a_rotation_does_not_delay_a_new_service() {
    let mut cluster = running(OnChange::Swap, 2);
    cluster.rotate("db");
    cluster.rounds();
    let task = cluster.live_ids().remove(0);
    cluster.receipt(&task, "db", 2, FileRecordState::Present);
    cluster.service("api", Mode::Replicated(1), Vec::new());
    let commands = cluster.round();
    assert!(matches!(commands[..], [Command::CreateTasks { .. }, Command::AdvanceRotation { .. }]), "{commands:?}");
}

#[test]
fn a_secret_that_no_service_follows_is_rotated_at_once() {
    let mut cluster = TestCluster::with_workers(1);
    cluster.secret("db");
    let id = cluster.rotate("db");
    cluster.rounds();
    assert_eq!(cluster.phase(&id), RotationPhase::Done);
}

#[test]
fn a_failed_receipt_rolls_the_rotation_back() {
    let mut cluster = running(OnChange::Swap, 2);
    let id = cluster.rotate("db");
    cluster.rounds();
    let task = cluster.live()[0].id.clone();
    cluster.receipt(&task, "db", 2, FileRecordState::Failed);
    cluster.rounds();
    assert_eq!(cluster.phase(&id), RotationPhase::RollingBack);
    assert!(rotation_of(&cluster, &id).message.contains("disk full"));
    cluster.settle();
    assert_eq!(cluster.phase(&id), RotationPhase::RolledBack);
    assert_eq!(cluster.versions("db"), [1, 1]);
    let secret = &cluster.state.secrets()[&SecretId::new("db")];
    assert_eq!((secret.current, secret.versions[&2].state), (Some(1), VersionState::Failed));
}

#[test]
fn a_task_that_fails_with_the_new_version_rolls_the_rotation_back() {
    let mut cluster = running(OnChange::Restart, 2);
    let id = cluster.rotate("db");
    cluster.rounds();
    cluster.run_workers();
    cluster.rounds();
    let newest =
        cluster.live().into_iter().find(|task| task.files[0].version == 2).expect("a task is replaced").id.clone();
    cluster.fail(&newest);
    cluster.rounds();
    assert_eq!(cluster.phase(&id), RotationPhase::RollingBack);
    cluster.wait_ms(10_000);
    cluster.settle();
    assert_eq!(cluster.phase(&id), RotationPhase::RolledBack);
    assert_eq!(cluster.versions("db"), [1, 1]);
}

#[test]
fn a_failure_from_before_the_rotation_does_not_count() {
    let mut cluster = running(OnChange::Swap, 1);
    let task = cluster.live()[0].id.clone();
    cluster.fail(&task);
    cluster.wait_ms(1);
    let id = cluster.rotate("db");
    cluster.wait_ms(10_000);
    cluster.settle();
    assert_eq!(cluster.phase(&id), RotationPhase::Done);
}

#[test]
fn a_rotation_restarts_one_task_at_a_time() {
    let mut cluster = running(OnChange::Restart, 3);
    let id = cluster.rotate("db");
    for _ in 0..50 {
        cluster.rounds();
        let up = cluster.live().into_iter().filter(|task| task.status.state == TaskState::Running).count();
        assert!(up >= 2, "two of three keep running");
        if cluster.phase(&id) == RotationPhase::Done {
            break;
        }
        assert_ne!(cluster.versions("db"), [2, 2, 2].repeat(2));
        cluster.run_workers();
    }
    assert_eq!(cluster.phase(&id), RotationPhase::Done);
    assert_eq!(cluster.versions("db"), [2, 2, 2]);
}

#[test]
fn a_replaced_task_is_watched_before_the_next_one_is_replaced() {
    let mut cluster = running(OnChange::Restart, 2);
    cluster.update("web", |spec| spec.update.monitor_ms = 1_000);
    cluster.rotate("db");
    for _ in 0..3 {
        cluster.rounds();
        cluster.run_workers();
    }
    assert_eq!(cluster.versions("db").iter().filter(|version| **version == 2).count(), 1);
    let waiting = cluster.roll_out();
    assert_eq!(waiting.commands, []);
    assert_eq!(waiting.earliest_wakeup_ms(), Some(cluster.now_ms + 1_000));
    cluster.wait_ms(1_000);
    cluster.settle();
    assert_eq!(cluster.versions("db"), [2, 2]);
}

#[test]
fn only_the_secret_with_a_restart_grant_restarts_the_task() {
    let mut cluster = TestCluster::with_workers(1);
    cluster.secret("db");
    cluster.secret("key");
    let grants = vec![TestCluster::grant("db", OnChange::Restart), TestCluster::grant("key", OnChange::Swap)];
    cluster.service("web", Mode::Replicated(1), grants);
    cluster.schedule();
    cluster.run_workers();
    let before = cluster.live()[0].id.clone();
    cluster.rotate("key");
    cluster.settle();
    assert_eq!(cluster.live()[0].id, before);
    cluster.rotate("db");
    cluster.settle();
    assert_ne!(cluster.live()[0].id, before);
    let versions: Vec<u32> = cluster.live()[0].files.iter().map(|file| file.version).collect();
    assert_eq!(versions, [2, 2]);
}

#[test]
fn a_rotation_waits_until_the_last_slot_has_a_task_again() {
    let mut cluster = running(OnChange::Restart, 1);
    let id = cluster.rotate("db");
    cluster.rounds();
    cluster.run_workers();
    // The old task has ended and the new one does not exist yet. No task is unproven, but the rotation is not done.
    let decided = rotation::decide(&cluster.state, &Usage::from_state(&cluster.state), cluster.now_ms);
    cluster.carry_out(decided);
    assert!(!cluster.phase(&id).is_final());
    cluster.settle();
    assert_eq!(cluster.phase(&id), RotationPhase::Done);
}

#[test]
fn granting_and_withdrawing_a_secret_restarts_no_task() {
    let mut cluster = running(OnChange::Swap, 2);
    cluster.secret("key");
    cluster.update("web", |spec| spec.grants = vec![TestCluster::grant("key", OnChange::Swap)]);
    cluster.settle();
    assert!(cluster.live().iter().all(|task| task.files.len() == 1 && task.files[0].target == "key"));
    assert!(cluster.state.file_records().values().all(|file_record| !file_record.erasure_pending));
}

/// A service whose only task fails repeatedly with version 1.
fn failing() -> TestCluster {
    let mut cluster = running(OnChange::Swap, 1);
    cluster.update("web", |spec| spec.update.monitor_ms = 1_000);
    cluster.settle();
    for _ in 0..3 {
        let task = cluster.live()[0].id.clone();
        cluster.fail(&task);
        cluster.wait_ms(60_000);
        cluster.settle();
    }
    cluster.wait_ms(10);
    cluster
}

#[test]
fn a_version_that_repairs_a_failing_service_is_not_rolled_back() {
    let mut cluster = failing();
    let id = cluster.rotate("db");
    cluster.settle();
    // The failed task used version 1, although its file had version 2 already.
    let task = cluster.live()[0].id.clone();
    cluster.fail(&task);
    cluster.wait_ms(60_000);
    cluster.settle();
    cluster.wait_ms(1_000);
    cluster.settle();
    assert_eq!((cluster.phase(&id), cluster.versions("db")), (RotationPhase::Done, vec![2]));
}

#[test]
fn a_service_that_failed_before_the_rotation_ends_it_without_a_rollback() {
    let mut cluster = failing();
    let id = cluster.rotate("db");
    cluster.settle();
    for _ in 0..2 {
        let task = cluster.live()[0].id.clone();
        cluster.fail(&task);
        cluster.wait_ms(60_000);
        cluster.settle();
    }
    let rotation = rotation_of(&cluster, &id);
    assert_eq!(
        (rotation.phase, rotation.message.as_str()),
        (RotationPhase::Failed, "task web.1 fails with the new version as it did with the previous one: exit code 1")
    );
    assert_eq!(cluster.versions("db"), [2], "the new version stays");
}

#[test]
fn a_retry_is_rolled_back_although_the_task_has_only_just_started() {
    let mut cluster = running(OnChange::Swap, 1);
    cluster.update("web", |spec| spec.update.monitor_ms = 1_000);
    cluster.settle_in_time();
    for _ in 0..2 {
        cluster.wait_ms(10);
        let id = cluster.rotate("db");
        cluster.settle();
        cluster.wait_ms(10);
        let task = cluster.live()[0].id.clone();
        cluster.fail(&task);
        cluster.settle_in_time();
        assert_eq!((cluster.phase(&id), cluster.versions("db")), (RotationPhase::RolledBack, vec![1]));
        // As when the daemon restarts.
        cluster.wait_ms(10);
        let task = cluster.live()[0].id.clone();
        cluster.report(&task, TaskState::Shutdown);
        cluster.wait_ms(3_000);
        cluster.settle();
    }
}

#[test]
fn a_retry_is_rolled_back_although_the_failed_version_is_destroyed() {
    let mut cluster = running(OnChange::Restart, 1);
    cluster.update("web", |spec| spec.update.monitor_ms = 1_000);
    cluster.settle_in_time();
    for version in [2, 3] {
        let id = cluster.rotate("db");
        cluster.settle();
        while cluster.versions("db") != [version] {
            cluster.wait_ms(100);
            cluster.settle();
        }
        cluster.fail(&cluster.live()[0].id.clone());
        cluster.settle_in_time();
        assert_eq!((cluster.phase(&id), cluster.versions("db")), (RotationPhase::RolledBack, vec![1]));
        cluster.apply(Command::DestroyVersions {
            secret: SecretId::new("db"),
            versions: vec![version],
            why: String::new(),
        });
        cluster.wait_ms(10);
    }
}

#[test]
fn a_service_whose_tasks_are_all_rejected_does_not_hold_up_a_rotation_forever() {
    let mut cluster = failing();
    let task = cluster.live()[0].id.clone();
    cluster.fail(&task);
    let id = cluster.rotate("db");
    cluster.rounds();
    cluster.wait_ms(60_000);
    cluster.rounds();
    let task = cluster.live()[0].id.clone();
    cluster.report(&task, TaskState::Rejected);
    cluster.rounds();
    assert_eq!(cluster.phase(&id), RotationPhase::Failed);
}

#[test]
fn a_rotation_is_not_done_while_a_reload_hook_runs() {
    let mut cluster = running(OnChange::Swap, 1);
    let id = cluster.rotate("db");
    cluster.rounds();
    let task = cluster.live_ids().remove(0);
    cluster.report_with_message(&task, TaskState::Running, &wardroom_api::TaskActivity::Reloading.to_string());
    cluster.receipt(&task, "db", 2, FileRecordState::Present);
    cluster.wait_ms(60_000);
    cluster.rounds();
    assert_eq!(cluster.phase(&id), RotationPhase::Verifying);
    cluster.report(&task, TaskState::Running);
    cluster.rounds();
    assert_eq!(cluster.phase(&id), RotationPhase::Done);
}

#[test]
fn a_rollback_is_not_finished_while_a_reload_hook_runs() {
    let mut cluster = running(OnChange::Swap, 1);
    let id = cluster.rotate("db");
    cluster.rounds();
    let task = cluster.live_ids().remove(0);
    cluster.receipt(&task, "db", 2, FileRecordState::Failed);
    cluster.rounds();
    cluster.report_with_message(&task, TaskState::Running, &wardroom_api::TaskActivity::Reloading.to_string());
    cluster.receipt(&task, "db", 1, FileRecordState::Present);
    cluster.receipt(&task, "db", 2, FileRecordState::Erased);
    cluster.rounds();
    assert_eq!((cluster.phase(&id), cluster.versions("db")), (RotationPhase::RollingBack, vec![1]));
    cluster.report(&task, TaskState::Running);
    cluster.rounds();
    assert_eq!(cluster.phase(&id), RotationPhase::RolledBack);
}

#[test]
fn a_rotation_is_rolled_back_if_the_reload_hook_of_a_new_task_fails() {
    for (error, phase, version) in [("", RotationPhase::Done, 2), ("reload failed", RotationPhase::RolledBack, 1)] {
        let mut cluster = running(OnChange::Restart, 1);
        cluster.update("web", |spec| {
            spec.run.executor = Executor::Files;
            spec.run.command.clear();
            spec.run.reload = Some(Reload::Unit("app".into()));
            spec.update.monitor_ms = 1_000;
        });
        cluster.settle_in_time();
        let id = cluster.rotate("db");
        cluster.settle();
        assert_eq!(cluster.versions("db"), [2]);
        let task = cluster.live_ids().remove(0);
        cluster.report_with_error(&task, TaskState::Running, "started", error);
        cluster.settle_in_time();
        assert_eq!((cluster.phase(&id), cluster.versions("db")), (phase, vec![version]));
    }
}
