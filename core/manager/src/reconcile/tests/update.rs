//! Tests of updates: they change every slot by the service's settings, and pause or roll back when their tasks fail.

use wardroom_state::command::Command;
use wardroom_state::model::constraint::Constraint;
use wardroom_state::model::file_record::FileRecordState;
use wardroom_state::model::ids::{ServiceId, TaskId};
use wardroom_state::model::rotation::RotationSteer;
use wardroom_state::model::service::{
    Executor, FailureAction, Grant, Mode, OnChange, Port, Protocol, RestartCondition, RollOrder, ServiceSpec,
    UpdateState,
};
use wardroom_state::model::task::TaskState;

use crate::reconcile::cluster_fixture::TestCluster;

fn web(replicas: u32, change: impl FnOnce(&mut ServiceSpec)) -> TestCluster {
    let mut cluster = TestCluster::with_workers(2);
    cluster.secret("db");
    cluster.service("web", Mode::Replicated(replicas), vec![TestCluster::grant("db", OnChange::Swap)]);
    cluster.update("web", change);
    cluster.settle_in_time();
    cluster.wait_ms(60_000);
    cluster
}

fn force(cluster: &mut TestCluster) {
    cluster.update("web", |spec| spec.run.force += 1);
}

fn status(cluster: &TestCluster) -> (UpdateState, String) {
    let service = &cluster.state.services()[&ServiceId::new("web")];
    let status = service.update_status.clone().expect("an update has started");
    (status.state, status.message)
}

fn generations(cluster: &TestCluster) -> Vec<u64> {
    cluster.live().iter().map(|task| task.generation).collect()
}

/// Tasks of the newest generation that should run.
fn newest(cluster: &TestCluster) -> Vec<TaskId> {
    let generation = cluster.state.services()[&ServiceId::new("web")].generation;
    let newest = cluster.live().into_iter().filter(|task| task.generation == generation);
    newest.map(|task| task.id.clone()).collect()
}

/// Lets the first task of an update run, and then fail.
fn fail_first_replaced(cluster: &mut TestCluster) -> TaskId {
    cluster.rounds();
    cluster.run_workers();
    cluster.rounds();
    let failed = newest(cluster)[0].clone();
    cluster.fail(&failed);
    failed
}

#[test]
fn an_update_replaces_the_next_task_as_soon_as_the_previous_one_runs() {
    let mut cluster = web(8, |spec| {
        spec.update.monitor_ms = 5_000;
        // Without files, only the tasks themselves are watched.
        spec.grants.clear();
    });
    force(&mut cluster);
    cluster.rounds();
    assert_eq!(cluster.live().len(), 7, "one task at a time");
    cluster.settle();
    assert_eq!(newest(&cluster).len(), 8);
    assert_eq!((status(&cluster).0, cluster.waits_ms()), (UpdateState::Updating, Some(5_000)));
    cluster.wait_ms(5_000);
    cluster.settle();
    assert_eq!(status(&cluster).0, UpdateState::Completed);
}

#[test]
fn the_last_replaced_task_is_watched_before_the_update_is_complete() {
    let mut cluster = web(2, |spec| {
        spec.update.delay_ms = 5_000;
        spec.update.monitor_ms = 5_000;
    });
    force(&mut cluster);
    cluster.settle();
    assert_eq!((generations(&cluster).len(), newest(&cluster).len()), (2, 1));
    assert_eq!(cluster.waits_ms(), Some(5_000));
    cluster.wait_ms(5_000);
    cluster.settle();
    assert_eq!(newest(&cluster).len(), 2);
    assert_eq!(status(&cluster).0, UpdateState::Updating, "the last task is watched");
    cluster.wait_ms(5_000);
    cluster.settle();
    assert_eq!(status(&cluster), (UpdateState::Completed, "update completed".into()));
    assert_eq!(cluster.waits_ms(), None);
}

#[test]
fn tasks_move_one_by_one_to_nodes_that_satisfy_new_constraints() {
    let away_from = |hostname: &str| Constraint { key: "node.hostname".into(), equal: false, value: hostname.into() };
    let mut cluster = web(2, |spec| spec.update.monitor_ms = 5_000);
    assert_eq!(cluster.placed(), ["web.1@w1", "web.2@w2"]);
    cluster.update("web", |spec| spec.constraints = vec![away_from("host-w1")]);
    cluster.settle_in_time();
    assert_eq!(cluster.placed(), ["web.1@w2", "web.2@w2"]);
    assert_eq!(status(&cluster).0, UpdateState::Completed);
    // No node satisfies these constraints: the first task waits for a node, and the second stays.
    cluster.update("web", |spec| spec.constraints.push(away_from("host-w2")));
    cluster.settle_in_time();
    assert_eq!(cluster.placed(), ["web.1@-", "web.2@w2"]);
    assert_eq!(status(&cluster).0, UpdateState::Updating);
}

#[test]
fn an_update_respects_its_parallelism_and_delay() {
    let mut cluster = web(5, |spec| {
        spec.update.parallelism = 2;
        spec.update.delay_ms = 10_000;
        spec.update.monitor_ms = 1_000;
    });
    force(&mut cluster);
    cluster.settle();
    assert_eq!(newest(&cluster).len(), 2);
    cluster.wait_ms(9_999);
    cluster.settle();
    assert_eq!(newest(&cluster).len(), 2, "the delay starts when both tasks run");
    cluster.wait_ms(1);
    cluster.settle();
    assert_eq!(newest(&cluster).len(), 4);
    cluster.settle_in_time();
    assert_eq!(status(&cluster).0, UpdateState::Completed);
}

#[test]
fn with_start_first_the_old_task_runs_until_its_successor_is_healthy() {
    let mut cluster = web(1, |spec| spec.update.order = RollOrder::StartFirst);
    let before = cluster.live()[0].id.clone();
    force(&mut cluster);
    cluster.rounds();
    assert_eq!(cluster.live().len(), 2, "both tasks should run");
    let new = newest(&cluster)[0].clone();
    cluster.report(&new, TaskState::Running);
    cluster.rounds();
    assert!(cluster.state.tasks()[&before].is_live(), "the files are not proven yet");
    cluster.settle_in_time();
    assert_eq!(newest(&cluster), [new]);
    assert_eq!(cluster.live().len(), 1);
    assert_eq!(status(&cluster).0, UpdateState::Completed);
}

#[test]
fn a_successor_that_fails_does_not_end_the_previous_task() {
    let mut cluster = web(1, |spec| spec.update.order = RollOrder::StartFirst);
    let before = cluster.live()[0].id.clone();
    force(&mut cluster);
    cluster.rounds();
    let new = newest(&cluster)[0].clone();
    cluster.fail(&new);
    cluster.settle_in_time();
    let why = format!("update paused due to failure or early termination of task {new}");
    assert_eq!(status(&cluster), (UpdateState::Paused, why));
    assert_eq!(cluster.live().iter().map(|task| &task.id).collect::<Vec<_>>(), [&before]);
}

#[test]
fn a_paused_update_replaces_no_more_tasks_until_it_is_resumed() {
    let mut cluster = web(3, |_| {});
    force(&mut cluster);
    fail_first_replaced(&mut cluster);
    cluster.settle_in_time();
    assert_eq!(status(&cluster).0, UpdateState::Paused);
    // The ended task is restarted with the new spec; the others keep running.
    assert_eq!((newest(&cluster).len(), cluster.live().len()), (1, 3));
    cluster.update("web", |_| {});
    cluster.settle_in_time();
    assert_eq!((status(&cluster).0, newest(&cluster).len()), (UpdateState::Completed, 3));
}

#[test]
fn a_failing_update_is_rolled_back_if_its_settings_say_so() {
    let mut cluster = web(3, |spec| spec.update.on_failure = FailureAction::Rollback);
    let kept = cluster.live_ids();
    force(&mut cluster);
    let failed = fail_first_replaced(&mut cluster);
    cluster.round();
    let why = format!("update rolled back due to failure or early termination of task {failed}");
    assert_eq!(status(&cluster), (UpdateState::RollbackStarted, why));
    cluster.settle_in_time();
    assert_eq!(status(&cluster), (UpdateState::RollbackCompleted, "rollback completed".into()));
    let service = &cluster.state.services()[&ServiceId::new("web")];
    assert_eq!((service.spec.run.force, &service.previous), (0, &None));
    let stayed = cluster.live().iter().filter(|task| kept.contains(&task.id)).count();
    assert_eq!((stayed, cluster.live().len()), (2, 3), "tasks that were not replaced keep running");
}

#[test]
fn a_failing_rollback_is_paused() {
    let mut cluster = web(2, |_| {});
    force(&mut cluster);
    cluster.settle_in_time();
    cluster.apply(wardroom_state::command::Command::RollbackService { id: ServiceId::new("web"), expected: None });
    let failed = fail_first_replaced(&mut cluster);
    cluster.round();
    let why = format!("rollback paused due to failure or early termination of task {failed}");
    assert_eq!(status(&cluster), (UpdateState::RollbackPaused, why));
}

#[test]
fn an_update_continues_within_its_failure_ratio_or_with_the_continue_action() {
    for (ppm, action) in [(500_000, FailureAction::Pause), (0, FailureAction::Continue)] {
        let mut cluster = web(2, |spec| {
            spec.update.max_failure_ppm = ppm;
            spec.update.on_failure = action;
        });
        force(&mut cluster);
        fail_first_replaced(&mut cluster);
        cluster.settle_in_time();
        assert_eq!((status(&cluster).0, newest(&cluster).len()), (UpdateState::Completed, 2), "{action:?}");
    }
}

#[test]
fn a_failure_after_the_monitor_time_does_not_count() {
    let mut cluster = web(2, |spec| {
        spec.update.monitor_ms = 1_000;
        spec.update.delay_ms = 20_000;
    });
    force(&mut cluster);
    cluster.settle();
    cluster.wait_ms(1_001);
    let first = newest(&cluster)[0].clone();
    cluster.fail(&first);
    cluster.settle_in_time();
    assert_eq!(status(&cluster).0, UpdateState::Completed);
}

#[test]
fn a_global_service_is_updated_node_by_node() {
    let mut cluster = TestCluster::with_workers(3);
    cluster.service("web", Mode::Global, Vec::new());
    cluster.settle();
    cluster.update("web", |spec| {
        spec.update.delay_ms = 1_000;
        spec.update.monitor_ms = 1_000;
    });
    cluster.wait_ms(10_000);
    force(&mut cluster);
    for replaced in 1..=3 {
        cluster.settle();
        assert_eq!(newest(&cluster).len(), replaced);
        cluster.wait_ms(1_000);
    }
    cluster.settle();
    assert_eq!(status(&cluster).0, UpdateState::Completed);
}

#[test]
fn a_file_added_in_place_is_watched_before_the_update_is_complete() {
    let mut cluster = web(3, |spec| spec.update.monitor_ms = 5_000);
    cluster.secret("key");
    let before = cluster.live_ids();
    cluster.update("web", |spec| spec.grants.push(TestCluster::grant("key", OnChange::Swap)));
    cluster.settle();
    assert_eq!(status(&cluster).0, UpdateState::Updating);
    assert_eq!(cluster.waits_ms(), Some(5_000));
    cluster.wait_ms(5_000);
    cluster.settle();
    assert_eq!(status(&cluster).0, UpdateState::Completed);
    assert_eq!(cluster.live_ids(), before);
}

/// Does the same as `service update --secret-rm db --secret-add source=new,target=db`.
fn replace_secret(cluster: &mut TestCluster, on_change: &OnChange) {
    cluster.secret("new");
    cluster.update("web", |spec| {
        spec.grants = vec![Grant { target: "db".into(), ..TestCluster::grant("new", on_change.clone()) }];
    });
}

fn secrets(cluster: &TestCluster) -> Vec<&str> {
    let live = cluster.live().into_iter();
    live.flat_map(|task| task.files.iter().map(|file| file.secret.as_str())).collect()
}

#[test]
fn a_task_that_crashes_with_another_secret_at_the_same_target_stops_the_update() {
    for (action, state, has) in [
        (FailureAction::Rollback, UpdateState::RollbackCompleted, "db"),
        (FailureAction::Pause, UpdateState::Paused, "new"),
    ] {
        let mut cluster = web(2, |spec| {
            spec.update.monitor_ms = 5_000;
            spec.update.on_failure = action;
        });
        replace_secret(&mut cluster, &OnChange::Swap);
        cluster.settle();
        assert_eq!(secrets(&cluster), ["new", "new"]);
        cluster.wait_ms(4_999);
        cluster.settle();
        let task = cluster.live()[0].id.clone();
        cluster.fail(&task);
        cluster.settle_in_time();
        assert_eq!(status(&cluster).0, state);
        assert_eq!(secrets(&cluster), [has, has]);
    }
}

#[test]
fn a_file_that_cannot_be_written_stops_the_update() {
    let mut cluster = web(1, |_| {});
    replace_secret(&mut cluster, &OnChange::Swap);
    cluster.rounds();
    let task = cluster.live()[0].id.clone();
    cluster.receipt_at(&task, "new", "db", 1, FileRecordState::Failed);
    cluster.rounds();
    assert_eq!(status(&cluster).0, UpdateState::Paused);
}

#[test]
fn a_failure_before_a_tasks_files_change_does_not_count_for_the_update() {
    let hangup = OnChange::Signal("SIGHUP".into());
    let mut cluster = web(2, |spec| {
        spec.update.monitor_ms = 5_000;
        spec.grants = vec![TestCluster::grant("db", OnChange::Signal("SIGHUP".into()))];
    });
    replace_secret(&mut cluster, &hangup);
    cluster.settle();
    assert_eq!(secrets(&cluster), ["new", "db"], "one task at a time");
    let unchanged = cluster.live()[1].id.clone();
    cluster.fail(&unchanged);
    cluster.settle_in_time();
    assert_eq!(status(&cluster).0, UpdateState::Completed);
}

#[test]
fn an_early_exit_stops_the_update_of_a_service_that_runs_without_end() {
    for (condition, state) in
        [(RestartCondition::Any, UpdateState::Paused), (RestartCondition::OnFailure, UpdateState::Completed)]
    {
        let mut cluster = web(1, |spec| {
            spec.update.monitor_ms = 5_000;
            spec.restart.condition = condition;
        });
        force(&mut cluster);
        cluster.settle();
        let task = newest(&cluster)[0].clone();
        cluster.report(&task, TaskState::Complete);
        cluster.settle_in_time();
        assert_eq!(status(&cluster).0, state, "{condition:?}");
    }
}

#[test]
fn an_outdated_task_keeps_its_files_until_it_is_replaced() {
    let mut cluster = web(2, |spec| spec.update.delay_ms = 5_000);
    cluster.secret("key");
    cluster.update("web", |spec| {
        spec.run.force += 1;
        spec.grants = vec![TestCluster::grant("key", OnChange::Swap)];
    });
    cluster.settle();
    let mut targets: Vec<_> = cluster.live().iter().map(|task| task.files[0].target.clone()).collect();
    targets.sort();
    assert_eq!(targets, ["db", "key"]);
    cluster.settle_in_time();
    assert!(cluster.live().iter().all(|task| task.files.len() == 1 && task.files[0].target == "key"));
}

#[test]
fn a_task_without_a_node_is_replaced_too() {
    let mut cluster = TestCluster::with_workers(0);
    cluster.service("web", Mode::Replicated(2), Vec::new());
    cluster.settle();
    force(&mut cluster);
    cluster.update("web", |spec| spec.update.parallelism = 0);
    cluster.settle();
    assert_eq!(newest(&cluster).len(), 2);
}

#[test]
fn with_start_first_a_task_that_has_the_port_still_stops_first() {
    let mut cluster = web(2, |spec| {
        spec.run.executor = Executor::Container;
        spec.run.image = "web".into();
        spec.run.ports = vec![Port { published: 8_080, target: 80, protocol: Protocol::Tcp }];
        spec.update.order = RollOrder::StartFirst;
    });
    force(&mut cluster);
    cluster.settle_in_time();
    assert_eq!((status(&cluster).0, newest(&cluster).len()), (UpdateState::Completed, 2));
}

#[test]
fn a_task_keeps_its_file_until_a_grant_that_restarts_replaces_it() {
    for target in ["db", "other"] {
        let mut cluster = web(3, |spec| spec.update.delay_ms = 5_000);
        let grant = Grant { target: target.into(), ..TestCluster::grant("db", OnChange::Restart) };
        cluster.update("web", |spec| spec.grants = vec![grant]);
        cluster.settle();
        assert!(cluster.live().iter().all(|task| task.files.len() == 1), "{target}");
        cluster.settle_in_time();
        assert_eq!((status(&cluster).0, cluster.versions(target)), (UpdateState::Completed, vec![1, 1, 1]));
    }
}

#[test]
fn an_outdated_task_keeps_the_owner_of_its_files() {
    let mut cluster = web(2, |spec| spec.update.delay_ms = 5_000);
    cluster.update("web", |spec| {
        spec.run.user = "1000".into();
        spec.grants[0].uid = 1000;
    });
    cluster.settle();
    let mut owners: Vec<u32> = cluster.live().iter().map(|task| task.files[0].uid).collect();
    owners.sort_unstable();
    assert_eq!(owners, [0, 1000]);
}

#[test]
fn an_update_that_pins_a_rolled_back_version_is_paused_when_its_task_fails() {
    let mut cluster = web(2, |spec| spec.update.monitor_ms = 5_000);
    let rotation = cluster.rotate("db");
    cluster.apply(Command::SteerRotation { rotation, steer: RotationSteer::Cancel });
    cluster.settle_in_time();
    cluster.update("web", |spec| {
        spec.grants[0].pinned = Some(2);
        spec.run.force += 1;
    });
    fail_first_replaced(&mut cluster);
    cluster.rounds();
    assert_eq!(status(&cluster).0, UpdateState::Paused);
}
