//! Tests of the restart policy: when the next task of a slot starts, and when none does.

use wardroom_state::command::{Command, TaskChange};
use wardroom_state::model::ids::ServiceId;
use wardroom_state::model::node::NodeState;
use wardroom_state::model::service::{Mode, OnChange, RestartCondition, RestartPolicy, ServiceSpec};
use wardroom_state::model::task::TaskState;

use crate::reconcile::cluster_fixture::TestCluster;

fn web(policy: RestartPolicy) -> TestCluster {
    let mut cluster = TestCluster::with_workers(1);
    cluster.secret("db");
    cluster.service("web", Mode::Replicated(1), vec![TestCluster::grant("db", OnChange::Swap)]);
    cluster.update("web", |spec: &mut ServiceSpec| spec.restart = policy);
    cluster.settle();
    cluster
}

fn end(cluster: &mut TestCluster, state: TaskState) {
    let task = cluster.live()[0].id.clone();
    if state == TaskState::Failed {
        cluster.fail(&task);
    } else {
        cluster.report(&task, state);
    }
    cluster.settle();
}

#[test]
fn the_restart_condition_decides_which_tasks_are_restarted() {
    for (condition, after_failure, after_end) in [
        (RestartCondition::None, false, false),
        (RestartCondition::OnFailure, true, false),
        (RestartCondition::Any, true, true),
    ] {
        for (state, follows) in [(TaskState::Failed, after_failure), (TaskState::Complete, after_end)] {
            let mut cluster = web(RestartPolicy { condition, ..RestartPolicy::default() });
            end(&mut cluster, state);
            cluster.settle_in_time();
            assert_eq!(cluster.live().len(), usize::from(follows), "{condition:?} after {state:?}");
        }
    }
}

#[test]
fn a_worker_that_shuts_down_does_not_get_the_replacement_of_its_task() {
    let mut cluster = TestCluster::with_workers(2);
    cluster.service("web", Mode::Replicated(1), Vec::new());
    cluster.settle_in_time();
    cluster.wait_ms(60_000);
    assert_eq!(cluster.placed(), ["web.1@w1"]);
    end(&mut cluster, TaskState::Shutdown);
    cluster.node_state("w1", NodeState::Unknown);
    cluster.settle();
    assert_eq!(cluster.placed(), ["web.1@w2"]);
}

#[test]
fn the_delay_doubles_up_to_a_minute_and_is_reset_after_a_good_run() {
    let mut cluster = web(RestartPolicy::default());
    for delay_ms in [5_000, 10_000, 20_000, 40_000, 60_000, 60_000] {
        end(&mut cluster, TaskState::Failed);
        assert_eq!(cluster.waits_ms(), Some(delay_ms));
        cluster.wait_ms(i64::try_from(delay_ms).expect("the delay is short"));
        cluster.settle();
    }
    cluster.wait_ms(60_000);
    end(&mut cluster, TaskState::Failed);
    assert_eq!(cluster.waits_ms(), Some(5_000));
}

#[test]
fn a_task_is_not_restarted_after_its_last_attempt() {
    for window_ms in [0, 15_000] {
        let mut cluster =
            web(RestartPolicy { delay_ms: 1_000, max_attempts: 5, window_ms, ..RestartPolicy::default() });
        for restart in 1..=5 {
            end(&mut cluster, TaskState::Failed);
            assert_eq!(cluster.waits_ms(), Some(1_000), "restart {restart}, window {window_ms}");
            cluster.wait_ms(1_000);
            cluster.settle();
        }
        end(&mut cluster, TaskState::Failed);
        assert_eq!((cluster.live().len(), cluster.waits_ms()), (0, None), "window {window_ms}");
        // The passing of time allows no new attempts.
        cluster.wait_ms(1_000_000);
        cluster.settle();
        assert_eq!(cluster.live().len(), 0);
        cluster.update("web", |spec| spec.run.force = 1);
        cluster.settle();
        assert_eq!(cluster.live().len(), 1, "a new spec is started");
    }
}

#[test]
fn restarts_before_the_window_do_not_count() {
    let mut cluster =
        web(RestartPolicy { delay_ms: 1_000, max_attempts: 2, window_ms: 10_000, ..RestartPolicy::default() });
    for _ in 0..10 {
        cluster.wait_ms(5_000);
        end(&mut cluster, TaskState::Failed);
        cluster.wait_ms(1_000);
        cluster.settle();
    }
    assert_eq!(cluster.live().len(), 1, "never more than one restart in ten seconds");
}

#[test]
fn a_job_that_finishes_during_its_shutdown_is_not_run_again() {
    let mut cluster = web(RestartPolicy { condition: RestartCondition::OnFailure, ..RestartPolicy::default() });
    let task = cluster.live()[0].id.clone();
    cluster.apply(Command::ChangeTasks {
        changes: vec![TaskChange::Desire { task: task.clone(), desired: TaskState::Shutdown }],
    });
    cluster.report(&task, TaskState::Complete);
    cluster.settle_in_time();
    assert_eq!(cluster.tasks().len(), 1);
}

#[test]
fn a_one_off_service_is_removed_once_its_worker_has_erased_its_files() {
    for state in [TaskState::Complete, TaskState::Failed] {
        let mut cluster = web(RestartPolicy::default());
        cluster.update("web", |spec| spec.one_off = true);
        let task = cluster.live()[0].id.clone();
        cluster.report(&task, state);
        cluster.rounds();
        assert_eq!(cluster.state.services().len(), 1, "the worker has not erased its file yet");
        cluster.run_workers();
        assert_eq!(cluster.round(), [Command::RemoveService { id: ServiceId::new("web") }]);
        cluster.settle();
        assert!(cluster.tasks().is_empty());
    }
}
