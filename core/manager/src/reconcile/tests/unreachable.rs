//! Tests what happens to the tasks of a node that is down, and when it is back.

use wardroom_state::command::Command;
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::node::{Availability, NodeState};
use wardroom_state::model::rotation::{RotationPhase, RotationSteer};
use wardroom_state::model::service::{Executor, Mode, OnChange, Reload, RunSpec};
use wardroom_state::model::task::TaskState;

use crate::reconcile::cluster_fixture::TestCluster;

/// A settled service whose worker `w1` has just gone down.
fn without_w1(workers: u32, mode: Mode, on_change: OnChange) -> TestCluster {
    let mut cluster = TestCluster::with_workers(workers);
    cluster.secret("db");
    cluster.service("web", mode, vec![TestCluster::grant("db", on_change)]);
    if mode != Mode::Global {
        cluster.update("web", |spec| spec.max_per_node = 1);
    }
    cluster.settle_in_time();
    cluster.wait_ms(60_000);
    cluster.node_state("w1", NodeState::Down);
    cluster
}

fn bring_back(cluster: &mut TestCluster, node: &str) {
    cluster.wait_ms(1_000);
    cluster.node_state(node, NodeState::Ready);
}

#[test]
fn a_global_task_and_one_that_has_nowhere_to_go_survive_a_cut_and_a_rotation() {
    for (mode, on_change, while_down) in
        [(Mode::Global, OnChange::Signal("SIGHUP".into()), 1), (Mode::Replicated(2), OnChange::Swap, 2)]
    {
        let mut cluster = without_w1(2, mode, on_change);
        let before = cluster.live_ids();
        let rotation = cluster.rotate("db");
        cluster.settle_in_time();
        assert_eq!(cluster.phase(&rotation), RotationPhase::Done, "{mode:?}");
        assert_eq!(cluster.versions("db"), [while_down, 2], "{mode:?}");
        bring_back(&mut cluster, "w1");
        cluster.settle_in_time();
        assert_eq!(cluster.versions("db"), [2, 2], "{mode:?}");
        assert_eq!((cluster.live_ids(), cluster.tasks().len()), (before, 2), "{mode:?}");
    }
}

fn two_units() -> TestCluster {
    let mut cluster = TestCluster::with_workers(2);
    cluster.secret("db");
    cluster.service("web", Mode::Global, vec![TestCluster::grant("db", OnChange::Auto)]);
    let reload = Some(Reload::Unit("app".into()));
    cluster.update("web", |spec| {
        spec.run = RunSpec { executor: Executor::Files, reload, ..RunSpec::default() };
        spec.update.monitor_ms = 5_000;
    });
    cluster.settle_in_time();
    cluster.wait_ms(60_000);
    cluster
}

/// Both units have missed a rotation.
fn offline_units() -> TestCluster {
    let mut cluster = two_units();
    cluster.node_state("w1", NodeState::Down);
    cluster.node_state("w2", NodeState::Down);
    cluster.rotate("db");
    cluster.settle_in_time();
    cluster
}

#[test]
fn a_value_goes_no_further_while_its_only_trial_is_unknown() {
    let mut cluster = two_units();
    let rotation = cluster.rotate("db");
    cluster.rounds();
    cluster.report_health(&cluster.task_on("w1"), "starting");
    cluster.node_state("w1", NodeState::Down);
    cluster.settle_in_time();
    assert_eq!(cluster.versions("db"), [2, 1]);
    assert!(cluster.state.rotations()[&rotation].message.ends_with("drain it"));
    cluster.availability("w1", Availability::Drain);
    cluster.settle_in_time();
    assert_eq!((cluster.phase(&rotation), cluster.versions("db")), (RotationPhase::Done, vec![2]));
}

#[test]
fn a_task_that_starts_during_the_first_trial_waits_for_its_turn() {
    let mut cluster = two_units();
    let rotation = cluster.rotate("db");
    cluster.rounds();
    let first = cluster.task_on("w1");
    cluster.report_health(&first, "starting");
    let before = cluster.task_on("w2");
    // This is what a worker reports after a reboot.
    cluster.fail(&before);
    cluster.rounds();
    cluster.wait_ms(6_000);
    cluster.rounds();
    let new = cluster.live().into_iter().find(|task| task.id != first && task.id != before).expect("a new task");
    assert_eq!(new.files[0].version, 1);
    cluster.report_health(&first, "healthy");
    cluster.settle_in_time();
    assert_eq!((cluster.phase(&rotation), cluster.versions("db")), (RotationPhase::Done, vec![2, 2]));
}

#[test]
fn a_machine_that_reboots_during_its_trial_first_runs_with_the_previous_value() {
    let mut cluster = two_units();
    let rotation = cluster.rotate("db");
    cluster.rounds();
    let (first, other) = (cluster.task_on("w1"), cluster.task_on("w2"));
    cluster.report_health(&first, "starting");
    cluster.report(&first, TaskState::Shutdown);
    cluster.rounds();
    cluster.wait_ms(6_000);
    cluster.rounds();
    let new = cluster.live_ids().into_iter().find(|task| *task != other).expect("a new task");
    cluster.report_health(&new, "starting");
    cluster.rounds();
    assert!(cluster.live().iter().all(|task| task.files[0].version == 1));
    cluster.report_health(&new, "healthy");
    cluster.settle_in_time();
    assert_eq!((cluster.phase(&rotation), cluster.versions("db")), (RotationPhase::Done, vec![2, 2]));
}

#[test]
fn units_that_return_together_take_turns() {
    let mut cluster = offline_units();
    bring_back(&mut cluster, "w1");
    bring_back(&mut cluster, "w2");
    cluster.settle();
    let first = cluster.task_on("w1");
    cluster.report_health(&first, "unit app has exited");
    cluster.wait_ms(60_000);
    cluster.rounds();
    assert_eq!(cluster.versions("db"), [2, 1]);
    cluster.report_health(&first, "healthy");
    cluster.settle_in_time();
    assert_eq!(cluster.versions("db"), [2, 2]);
}

#[test]
fn a_unit_whose_version_is_revoked_returns_to_the_current_one() {
    let mut cluster = offline_units();
    cluster.apply(Command::RevokeSecret { secret: SecretId::new("db"), version: Some(1), expected: None });
    cluster.rounds();
    assert_eq!(cluster.versions("db"), [2, 2]);
}

#[test]
fn a_missed_rotation_that_needs_a_restart_replaces_the_task_when_its_node_is_back() {
    let mut cluster = without_w1(1, Mode::Replicated(1), OnChange::Restart);
    let before = cluster.live_ids();
    let rotation = cluster.rotate("db");
    cluster.settle_in_time();
    assert_eq!((cluster.phase(&rotation), cluster.live_ids()), (RotationPhase::Done, before));
    bring_back(&mut cluster, "w1");
    cluster.settle_in_time();
    assert_eq!(cluster.versions("db"), [2]);
}

#[test]
fn a_rollback_does_not_wait_for_a_node_that_was_down_all_the_time() {
    let mut cluster = without_w1(2, Mode::Global, OnChange::Swap);
    let rotation = cluster.rotate("db");
    cluster.rounds();
    cluster.apply(Command::SteerRotation { rotation: rotation.clone(), steer: RotationSteer::Cancel });
    cluster.settle_in_time();
    assert_eq!((cluster.phase(&rotation), cluster.versions("db")), (RotationPhase::RolledBack, vec![1, 1]));
}

#[test]
fn a_revoke_stays_owed_until_the_node_is_back() {
    let mut cluster = without_w1(1, Mode::Replicated(1), OnChange::Swap);
    let before = cluster.live_ids();
    let erasure_pending = |cluster: &TestCluster| {
        cluster.state.file_records().values().filter(|file_record| file_record.erasure_pending).count()
    };
    cluster.apply(Command::RevokeSecret { secret: SecretId::new("db"), version: None, expected: None });
    cluster.settle_in_time();
    assert_eq!(erasure_pending(&cluster), 1);
    bring_back(&mut cluster, "w1");
    cluster.settle_in_time();
    assert_eq!((erasure_pending(&cluster), cluster.live_ids()), (0, before));
}

#[test]
fn a_task_stays_if_its_replacement_was_sent_to_a_node_that_is_cut_off_too() {
    let mut cluster = without_w1(2, Mode::Replicated(1), OnChange::Swap);
    let before = cluster.live_ids();
    cluster.rounds();
    assert_eq!(cluster.placed(), ["web.1@w1", "web.1@w2"]);
    cluster.node_state("w2", NodeState::Down);
    cluster.rounds();
    assert_eq!(cluster.live_ids(), before);
}

#[test]
fn the_first_node_that_is_back_takes_over_only_after_the_others_had_time() {
    let mut cluster = without_w1(2, Mode::Replicated(1), OnChange::Swap);
    let before = cluster.task_on("w1");
    cluster.node_state("w2", NodeState::Down);
    cluster.rounds();
    bring_back(&mut cluster, "w2");
    cluster.settle();
    assert_eq!(cluster.placed(), ["web.1@w1"]);
    cluster.settle_in_time();
    assert_eq!(cluster.placed(), ["web.1@w2"]);
    assert_eq!(cluster.state.tasks()[&before].status.state, TaskState::Orphaned);
}

#[test]
fn a_rotation_watches_the_replacement_of_an_unreachable_task() {
    let mut cluster = without_w1(2, Mode::Replicated(1), OnChange::Swap);
    let rotation = cluster.rotate("db");
    cluster.rounds();
    assert_eq!(cluster.placed(), ["web.1@w1", "web.1@w2"]);
    cluster.fail(&cluster.task_on("w2"));
    cluster.settle_in_time();
    assert_eq!(cluster.phase(&rotation), RotationPhase::RolledBack);
}

#[test]
fn a_rotation_watches_a_task_that_is_about_to_move() {
    let mut cluster = without_w1(2, Mode::Replicated(1), OnChange::Swap);
    cluster.node_state("w2", NodeState::Down);
    cluster.rounds();
    bring_back(&mut cluster, "w2");
    let rotation = cluster.rotate("db");
    cluster.settle();
    assert_eq!((cluster.phase(&rotation), cluster.placed()), (RotationPhase::Rolling, vec!["web.1@w1".to_owned()]));
    assert_eq!(cluster.state.rotations()[&rotation].message, "waits for service web to move off a node that is down");
    cluster.settle_in_time();
    assert_eq!(cluster.phase(&rotation), RotationPhase::Done);
    let progress = &cluster.state.rotations()[&rotation].progress[0];
    assert_eq!((progress.tasks, progress.verified), (1, 1));
}

#[test]
fn a_task_that_would_not_stay_is_given_up() {
    let changes: [fn(&mut TestCluster); 3] = [
        |cluster| cluster.availability("w1", Availability::Drain),
        |cluster| cluster.update("web", |spec| spec.mode = Mode::Replicated(0)),
        |cluster| cluster.update("web", |spec| spec.run.force += 1),
    ];
    for change in changes {
        let mut cluster = without_w1(1, Mode::Replicated(1), OnChange::Swap);
        let task = cluster.task_on("w1");
        cluster.rounds();
        change(&mut cluster);
        cluster.rounds();
        assert_eq!(cluster.state.tasks()[&task].status.state, TaskState::Orphaned);
    }
}
