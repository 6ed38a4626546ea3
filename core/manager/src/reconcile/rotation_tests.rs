//! Tests of rotations: each task gets a new version as its grant says, and returns to the previous one when the new one
//! fails.

use wardroom_state::command::{Command, TaskChange};
use wardroom_state::holding::HoldingState;
use wardroom_state::ids::{RotationId, SecretId};
use wardroom_state::rotation::{Rotation, RotationPhase};
use wardroom_state::secret::VersionState;
use wardroom_state::service::{Mode, OnChange};
use wardroom_state::task::TaskState;

use super::rotation;
use crate::reconcile::cluster_fixture::TestCluster;

fn running(on_change: OnChange, replicas: u32) -> TestCluster {
    let mut scene = TestCluster::with_workers(2);
    scene.secret("db");
    scene.service("web", Mode::Replicated(replicas), vec![TestCluster::grant("db", on_change)]);
    scene.schedule();
    scene.workers_obey();
    scene
}

fn rotation_of<'a>(scene: &'a TestCluster, id: &RotationId) -> &'a Rotation {
    &scene.state.rotations()[id]
}

#[test]
fn a_swap_changes_all_tasks_in_one_command() {
    let mut scene = running(OnChange::Swap, 4);
    let before = scene.live_ids();
    let id = scene.rotate("db");
    let rolled = scene.roll_out();
    let commands = scene.carry_out(rolled);
    let [Command::ChangeTasks { changes }] = &commands[..] else { panic!("{commands:?}") };
    assert_eq!(changes.len(), 4);
    assert!(changes.iter().all(|change| matches!(change, TaskChange::Files { .. })));
    assert_eq!(scene.roll_out().commands, []);

    let advanced = rotation::decide(&scene.state, scene.now_ms);
    scene.carry_out(advanced);
    assert_eq!(scene.phase(&id), RotationPhase::Verifying, "no receipt has arrived yet");
    scene.workers_obey();
    scene.settle();
    assert_eq!(scene.phase(&id), RotationPhase::Done);
    assert_eq!(rotation_of(&scene, &id).progress[0].proven, 4);
    let after = scene.live_ids();
    assert_eq!(after, before, "nothing was restarted");
}

#[test]
fn a_swap_is_proven_at_once_and_watched_before_it_is_done() {
    for dies in [false, true] {
        let mut scene = running(OnChange::Swap, 2);
        scene.update("web", |spec| spec.update.monitor_ms = 1_000);
        scene.settle();
        let id = scene.rotate("db");
        scene.settle();
        let rotation = rotation_of(&scene, &id);
        let of = &rotation.progress[0];
        assert_eq!((rotation.phase, of.proven, of.settled), (RotationPhase::Verifying, 2, 0));
        if dies {
            let task = scene.live()[0].id.clone();
            scene.report(&task, TaskState::Failed);
        } else {
            scene.now_ms += 1_000;
        }
        scene.settle();
        let ended = if dies { RotationPhase::RolledBack } else { RotationPhase::Done };
        assert_eq!(scene.phase(&id), ended);
        assert_eq!(scene.versions("db"), if dies { [1, 1] } else { [2, 2] });
    }
}

#[test]
fn a_rotation_is_not_done_while_one_task_is_unproven() {
    let mut scene = running(OnChange::Swap, 2);
    let id = scene.rotate("db");
    scene.rounds();
    let tasks = scene.live_ids();
    scene.receipt(&tasks[0], "db", 2, HoldingState::Present);
    scene.rounds();
    assert_eq!(scene.phase(&id), RotationPhase::Verifying);
    scene.receipt(&tasks[1], "db", 2, HoldingState::Present);
    scene.rounds();
    assert_eq!(scene.phase(&id), RotationPhase::Done);
}

#[test]
fn the_progress_of_a_rotation_does_not_delay_a_new_service() {
    let mut scene = running(OnChange::Swap, 2);
    scene.rotate("db");
    scene.rounds();
    let task = scene.live_ids().remove(0);
    scene.receipt(&task, "db", 2, HoldingState::Present);
    scene.service("api", Mode::Replicated(1), Vec::new());
    let commands = scene.round();
    assert!(matches!(commands[..], [Command::CreateTasks { .. }, Command::AdvanceRotation { .. }]), "{commands:?}");
}

#[test]
fn a_secret_that_no_service_follows_is_rotated_at_once() {
    let mut scene = TestCluster::with_workers(1);
    scene.secret("db");
    let id = scene.rotate("db");
    scene.rounds();
    assert_eq!(scene.phase(&id), RotationPhase::Done);
}

#[test]
fn a_failed_receipt_rolls_the_rotation_back() {
    let mut scene = running(OnChange::Swap, 2);
    let id = scene.rotate("db");
    scene.rounds();
    let task = scene.live()[0].id.clone();
    scene.receipt(&task, "db", 2, HoldingState::Failed);
    scene.rounds();
    assert_eq!(scene.phase(&id), RotationPhase::RollingBack);
    assert!(rotation_of(&scene, &id).message.contains("disk full"));
    scene.settle();
    assert_eq!(scene.phase(&id), RotationPhase::RolledBack);
    assert_eq!(scene.versions("db"), [1, 1]);
    let secret = &scene.state.secrets()[&SecretId::new("db")];
    assert_eq!((secret.current, secret.versions[&2].state), (Some(1), VersionState::Failed));
}

#[test]
fn a_task_that_fails_with_the_new_version_rolls_the_rotation_back() {
    let mut scene = running(OnChange::Restart, 2);
    let id = scene.rotate("db");
    scene.rounds();
    scene.workers_obey();
    scene.rounds();
    let newest =
        scene.live().into_iter().find(|task| task.files[0].version == 2).expect("a task is replaced").id.clone();
    scene.fail(&newest);
    scene.rounds();
    assert_eq!(scene.phase(&id), RotationPhase::RollingBack);
    scene.wait_ms(10_000);
    scene.settle();
    assert_eq!(scene.phase(&id), RotationPhase::RolledBack);
    assert_eq!(scene.versions("db"), [1, 1]);
}

#[test]
fn a_failure_from_before_the_rotation_does_not_count() {
    let mut scene = running(OnChange::Swap, 1);
    let task = scene.live()[0].id.clone();
    scene.fail(&task);
    scene.wait_ms(1);
    let id = scene.rotate("db");
    scene.wait_ms(10_000);
    scene.settle();
    assert_eq!(scene.phase(&id), RotationPhase::Done);
}

#[test]
fn a_rotation_restarts_one_task_at_a_time() {
    let mut scene = running(OnChange::Restart, 3);
    let id = scene.rotate("db");
    for _ in 0..50 {
        scene.rounds();
        let up = scene.live().into_iter().filter(|task| task.status.state == TaskState::Running).count();
        assert!(up >= 2, "two of three keep running");
        if scene.phase(&id) == RotationPhase::Done {
            break;
        }
        assert_ne!(scene.versions("db"), [2, 2, 2].repeat(2));
        scene.workers_obey();
    }
    assert_eq!(scene.phase(&id), RotationPhase::Done);
    assert_eq!(scene.versions("db"), [2, 2, 2]);
}

#[test]
fn a_replaced_task_is_watched_before_the_next_one_is_replaced() {
    let mut scene = running(OnChange::Restart, 2);
    scene.update("web", |spec| spec.update.monitor_ms = 1_000);
    scene.rotate("db");
    for _ in 0..3 {
        scene.rounds();
        scene.workers_obey();
    }
    assert_eq!(scene.versions("db").iter().filter(|version| **version == 2).count(), 1);
    let waiting = scene.roll_out();
    assert_eq!(waiting.commands, []);
    assert_eq!(waiting.next_ms(), Some(scene.now_ms + 1_000));
    scene.wait_ms(1_000);
    scene.settle();
    assert_eq!(scene.versions("db"), [2, 2]);
}

#[test]
fn only_the_secret_with_a_restart_grant_restarts_the_task() {
    let mut scene = TestCluster::with_workers(1);
    scene.secret("db");
    scene.secret("key");
    let grants = vec![TestCluster::grant("db", OnChange::Restart), TestCluster::grant("key", OnChange::Swap)];
    scene.service("web", Mode::Replicated(1), grants);
    scene.schedule();
    scene.workers_obey();
    let before = scene.live()[0].id.clone();
    scene.rotate("key");
    scene.settle();
    assert_eq!(scene.live()[0].id, before);
    scene.rotate("db");
    scene.settle();
    assert_ne!(scene.live()[0].id, before);
    let versions: Vec<u32> = scene.live()[0].files.iter().map(|file| file.version).collect();
    assert_eq!(versions, [2, 2]);
}

#[test]
fn a_rotation_waits_until_the_last_slot_has_a_task_again() {
    let mut scene = running(OnChange::Restart, 1);
    let id = scene.rotate("db");
    scene.rounds();
    scene.workers_obey();
    // The old task has ended and the new one does not exist yet. No task is unproven, but the rotation is not done.
    let decided = rotation::decide(&scene.state, scene.now_ms);
    scene.carry_out(decided);
    assert!(!scene.phase(&id).is_final());
    scene.settle();
    assert_eq!(scene.phase(&id), RotationPhase::Done);
}

#[test]
fn granting_and_withdrawing_a_secret_restarts_no_task() {
    let mut scene = running(OnChange::Swap, 2);
    scene.secret("key");
    scene.update("web", |spec| spec.grants = vec![TestCluster::grant("key", OnChange::Swap)]);
    scene.settle();
    assert!(scene.live().iter().all(|task| task.files.len() == 1 && task.files[0].target == "key"));
    assert!(scene.state.holdings().values().all(|holding| !holding.owed));
}

/// A service whose only task fails repeatedly with version 1.
fn failing() -> TestCluster {
    let mut scene = running(OnChange::Swap, 1);
    scene.update("web", |spec| spec.update.monitor_ms = 1_000);
    scene.settle();
    for _ in 0..3 {
        let task = scene.live()[0].id.clone();
        scene.fail(&task);
        scene.wait_ms(60_000);
        scene.settle();
    }
    scene.wait_ms(10);
    scene
}

#[test]
fn a_version_that_repairs_a_failing_service_is_not_rolled_back() {
    let mut scene = failing();
    let id = scene.rotate("db");
    scene.settle();
    // The failed task used version 1, although its file had version 2 already.
    let task = scene.live()[0].id.clone();
    scene.fail(&task);
    scene.wait_ms(60_000);
    scene.settle();
    scene.wait_ms(1_000);
    scene.settle();
    assert_eq!((scene.phase(&id), scene.versions("db")), (RotationPhase::Done, vec![2]));
}

#[test]
fn a_service_that_failed_before_the_rotation_ends_it_without_a_rollback() {
    let mut scene = failing();
    let id = scene.rotate("db");
    scene.settle();
    for _ in 0..2 {
        let task = scene.live()[0].id.clone();
        scene.fail(&task);
        scene.wait_ms(60_000);
        scene.settle();
    }
    let rotation = rotation_of(&scene, &id);
    assert_eq!(
        (rotation.phase, rotation.message.as_str()),
        (RotationPhase::Failed, "task web.1 fails with the new version as it did with the previous one: exit code 1")
    );
    assert_eq!(scene.versions("db"), [2], "the new version stays");
}

#[test]
fn a_rotation_is_not_done_while_a_reload_hook_runs() {
    let mut scene = running(OnChange::Swap, 1);
    let id = scene.rotate("db");
    scene.rounds();
    let task = scene.live_ids().remove(0);
    scene.report_with_message(&task, TaskState::Running, wardroom_api::host_files::RELOADING);
    scene.receipt(&task, "db", 2, HoldingState::Present);
    scene.wait_ms(60_000);
    scene.rounds();
    assert_eq!(scene.phase(&id), RotationPhase::Verifying);
    scene.report(&task, TaskState::Running);
    scene.rounds();
    assert_eq!(scene.phase(&id), RotationPhase::Done);
}
