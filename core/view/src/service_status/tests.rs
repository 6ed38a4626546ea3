//! Tests the status of a service with small clusters.

use std::collections::BTreeMap;

use wardroom_api::v1::reload::How;
use wardroom_api::v1::{
    ContainerOptions, Executor, FileRecord, FileRecordState, HealthCheck, Node, NodeState, Reload, RestartCondition,
    RestartPolicy, Role, RunSpec, SecretFile,
};

use super::*;
use crate::testing;

/// When the service was last changed.
const CHANGED: i64 = 1_000_000;

/// A worker, and the service `web` with two slots and no tasks.
struct Cluster {
    view: ClusterView,
    service: Service,
}

impl Cluster {
    fn new(change: impl FnOnce(&mut ServiceSpec)) -> Self {
        let mut spec = testing::spec("web", 2);
        change(&mut spec);
        let mut view = ClusterView::default();
        let node = Node { role: Role::Worker.into(), ..testing::available_node("n", "worker-1") };
        view.nodes.insert("n".into(), node);
        let service = Service { generation: 2, updated_at_ms: CHANGED, ..testing::service("s", spec) };
        Self { view, service }
    }

    /// A job with one task and that restart condition.
    fn job(condition: RestartCondition) -> Self {
        Self::new(|spec| {
            spec.replicas = 1;
            spec.restart = Some(RestartPolicy { condition: condition.into(), ..RestartPolicy::docker_default() });
        })
    }

    /// Adds a task in that slot, with a state that began `after_ms` milliseconds after the change.
    fn task(mut self, slot: u32, state: TaskState, after_ms: i64, change: impl FnOnce(&mut Task)) -> Self {
        let id = format!("t{}", self.view.tasks.len());
        let mut task = Task {
            name: format!("web.{slot}"),
            slot,
            desired: TaskState::Running.into(),
            state: state.into(),
            state_since_ms: CHANGED + after_ms,
            created_at_ms: CHANGED + i64::try_from(self.view.tasks.len()).unwrap_or(0),
            generation: 2,
            ..testing::task(id.clone(), "s", "n")
        };
        if state == TaskState::Failed {
            task.error = "exit code 3".into();
            task.exit_code = 3;
        }
        change(&mut task);
        self.view.tasks.insert(id, task);
        self
    }

    fn runs(self, slot: u32) -> Self {
        self.task(slot, TaskState::Running, 0, |_| {})
    }

    fn updating(mut self, state: UpdateState, message: &str) -> Self {
        self.service.update_status = Some(UpdateStatus {
            state: state.into(),
            message: message.into(),
            completed_at_ms: CHANGED,
            ..UpdateStatus::default()
        });
        self
    }

    /// The status `after_ms` milliseconds after the change.
    fn verdict(&self, after_ms: i64) -> ServiceStatus {
        of_service(&self.view, &self.service, CHANGED + after_ms)
    }

    /// `word: reason`, or `word: current step`.
    fn says(&self, after_ms: i64) -> String {
        let verdict = self.verdict(after_ms);
        let why = match &verdict {
            ServiceStatus::Waiting(wait) => wait.what.clone(),
            other => other.failure().map_or_default(|failure| failure.reason.clone()),
        };
        format!("{}: {why}", verdict.label())
    }
}

#[test]
fn a_service_is_stable_after_its_monitor_time() {
    let cluster = Cluster::new(|_| {}).runs(1).runs(2);
    assert_eq!(cluster.says(4_999), "running: every task is running and being watched");
    let ServiceStatus::Waiting(wait) = cluster.verdict(10) else { panic!("it is monitored") };
    assert_eq!(wait.until_ms, CHANGED + 5_000);
    assert_eq!(cluster.verdict(5_000), ServiceStatus::Settled);
    let half = Cluster::new(|_| {}).runs(1);
    assert_eq!(half.says(10), "starting: 1 of 2 tasks running; waiting for the others");
}

#[test]
fn a_task_that_a_rotation_restarts_long_after_the_last_change_is_no_failure() {
    let stopping = |task: &mut Task| task.desired = TaskState::Shutdown.into();
    let cluster = Cluster::new(|_| {}).task(1, TaskState::Running, 0, stopping).runs(2);
    assert_eq!(cluster.says(3_600_000), "starting: 1 of 2 tasks running; web.1: stopping the old task");
}

#[test]
fn only_tasks_of_the_current_spec_count() {
    let old = |task: &mut Task| (task.generation, task.desired) = (1, TaskState::Shutdown.into());
    let cluster = Cluster::new(|_| {})
        .task(1, TaskState::Failed, 1_000, old)
        .task(2, TaskState::Failed, 1_000, |task| task.generation = 1)
        .runs(1)
        .runs(2);
    assert_eq!(cluster.verdict(9_000), ServiceStatus::Settled, "failures before the change do not count");
}

#[test]
fn the_restart_policy_decides_when_a_job_is_done() {
    use RestartCondition::{Any, None, OnFailure};
    let ended = |condition, state| Cluster::job(condition).task(1, state, 0, |_| {});
    for condition in [None, OnFailure] {
        assert_eq!(ended(condition, TaskState::Complete).verdict(0), ServiceStatus::Done);
    }
    assert_eq!(
        ended(Any, TaskState::Complete).says(0),
        "failed: 0 of 1 task running; web.1: the program exits with code 0 and is restarted in a loop"
    );
    assert_eq!(
        ended(None, TaskState::Failed).says(0),
        "failed: 0 of 1 task running; web.1: exit code 3; it will not be restarted"
    );
}

#[test]
fn a_crash_loop_fails_unless_another_service_may_be_missing() {
    let crashed = |at_ms| Cluster::job(RestartCondition::Any).task(1, TaskState::Failed, at_ms, |_| {});
    assert_eq!(crashed(500).says(600), "restarting: 0 of 1 task running; web.1: exit code 3; it is being restarted");
    assert_eq!(
        crashed(500).says(16_000),
        "failed: 0 of 1 task running; web.1: exit code 3",
        "it was not restarted in time"
    );
    assert_eq!(crashed(11_000).says(11_000), "failed: 0 of 1 task running; web.1: exit code 3");
    let again = crashed(500).task(1, TaskState::Running, 5_500, |_| {});
    let verdict = again.verdict(5_600);
    assert_eq!(
        verdict.failure().map(|failure| failure.reason.as_str()),
        Some("web.1: exit code 3"),
        "it may fail again"
    );
    assert_eq!(again.verdict(10_500), ServiceStatus::Settled);
    let rejected = Cluster::job(RestartCondition::Any).task(1, TaskState::Rejected, 10, |task| {
        task.error = "image nope:1 is not on this node".into();
    });
    assert_eq!(
        rejected.says(10),
        "failed: 0 of 1 task running; web.1: image nope:1 is not on this node",
        "a restart does not provide the image"
    );
}

#[test]
fn the_number_of_restarts_can_be_limited() {
    let mut cluster = Cluster::job(RestartCondition::Any);
    if let Some(policy) = cluster.service.spec.as_mut().and_then(|spec| spec.restart.as_mut()) {
        policy.max_attempts = 1;
    }
    let once = cluster.task(1, TaskState::Failed, 100, |_| {});
    assert!(matches!(once.verdict(100), ServiceStatus::Waiting(_)));
    let twice = once.task(1, TaskState::Failed, 200, |_| {});
    assert_eq!(twice.says(200), "failed: 0 of 1 task running; web.1: exit code 3; it will not be restarted");
}

#[test]
fn a_task_without_a_node_has_a_reason() {
    let reason = "no suitable node (scheduling constraints not satisfied on 1 node)";
    let cluster = Cluster::job(RestartCondition::Any).task(1, TaskState::Pending, 0, |task| {
        task.node_id.clear();
        task.message = reason.into();
    });
    assert_eq!(cluster.says(10), format!("starting: 0 of 1 task running; web.1: {reason}"));
    assert_eq!(cluster.says(5_000), format!("failed: 0 of 1 task running; web.1: {reason}"));
    let global = Cluster::new(|spec| {
        spec.global = true;
        spec.constraints = vec!["node.labels.zone==x".into()];
    });
    assert_eq!(global.says(5_000), "failed: no ready node meets the service's constraints");
}

#[test]
fn a_task_may_become_healthy_within_the_limits_of_its_check() {
    let check = HealthCheck {
        interval_ms: 2_000,
        timeout_ms: 1_000,
        start_period_ms: 10_000,
        retries: 2,
        ..HealthCheck::default()
    };
    let mut cluster = Cluster::job(RestartCondition::Any).task(1, TaskState::Starting, 0, |task| {
        task.health = "starting".into();
    });
    if let Some(spec) = &mut cluster.service.spec {
        spec.run = Some(RunSpec { health: Some(check), ..RunSpec::default() });
    }
    assert_eq!(cluster.says(18_000), "starting: 0 of 1 task running; web.1: waiting for its health check");
    assert!(matches!(cluster.verdict(27_000), ServiceStatus::Failed(_)), "the worker has not reported for too long");
}

fn units(healths: [&str; 2]) -> Cluster {
    let reload = Some(Reload { how: How::restart_units(&["app".into()]) });
    let run = RunSpec { executor: Executor::Files.into(), reload, ..RunSpec::default() };
    Cluster::new(|spec| spec.run = Some(run))
        .task(1, TaskState::Running, 0, |task| task.health = healths[0].into())
        .task(2, TaskState::Running, 0, |task| task.health = healths[1].into())
}

#[test]
fn units_are_called_running_only_while_they_are_seen_to_run() {
    assert_eq!(units(["healthy", "healthy"]).verdict(1).label(), "running");
    assert_eq!(units(["healthy", ""]).verdict(1).label(), "updating");
}

#[test]
fn a_failed_unit_waits_for_its_turn_in_an_update() {
    let cluster = units(["starting", "unit app has exited"]);
    assert_eq!(cluster.verdict(30_000).label(), "failed");
    assert_eq!(cluster.updating(UpdateState::Updating, "").verdict(30_000).label(), "updating");
}

#[test]
fn a_worker_that_does_not_accept_its_task_is_late() {
    let cluster = Cluster::job(RestartCondition::Any).task(1, TaskState::Assigned, 0, |_| {});
    assert_eq!(cluster.says(9_999), "starting: 0 of 1 task running; web.1: assigned on worker-1");
    let ServiceStatus::Failed(failure) = cluster.verdict(10_000) else { panic!("the task was not accepted") };
    assert!(failure.is_timeout);
}

#[test]
fn a_service_needs_its_files_and_waits_for_erasures() {
    let file = SecretFile {
        secret_id: "x".into(),
        secret_name: "db".into(),
        version: 2,
        target: "db".into(),
        ..SecretFile::default()
    };
    let mut cluster =
        Cluster::job(RestartCondition::Any).task(1, TaskState::Running, 0, |task| task.files = vec![file]);
    let mut hold = |version, state: FileRecordState, verified, erasure_pending| {
        let file_record = FileRecord {
            node_id: "n".into(),
            task_id: "t0".into(),
            secret_id: "x".into(),
            version,
            target: "db".into(),
            state: state.into(),
            since_ms: CHANGED,
            verified,
            erasure_pending,
            message: "no space left".into(),
            ..FileRecord::default()
        };
        cluster.view.file_records.insert(file_record.id(), file_record);
        (cluster.says(6_000), cluster.says(10_000))
    };
    let missing = "0 of 1 task running; web.1: db v2 is not delivered: no space left";
    let (_, failed) = hold(2, FileRecordState::Failed, false, false);
    assert_eq!(failed, format!("failed: {missing}"));
    assert_eq!(hold(2, FileRecordState::Present, true, false).0, "running: ");
    let (_, withdrawn) = hold(2, FileRecordState::Present, true, true);
    assert!(withdrawn.starts_with("running: "), "a file that is being taken back is not late: {withdrawn}");
    hold(2, FileRecordState::Present, true, false);
    let (waits, settled) = hold(1, FileRecordState::Present, true, true);
    assert_eq!(waits, "running: files that are no longer granted are being erased");
    assert_eq!(settled, "running: ", "an unconfirmed erasure does not make the service fail");
}

#[test]
fn the_leader_decides_how_an_update_ends() {
    let with = |state, message| Cluster::new(|_| {}).runs(1).runs(2).updating(state, message);
    assert_eq!(with(UpdateState::Updating, "").says(6_000), "updating: every task is running");
    assert_eq!(with(UpdateState::Completed, "").verdict(6_000), ServiceStatus::Settled);
    let old = |task: &mut Task| task.generation = 1;
    let failed = |state, message| with(state, message).task(1, TaskState::Failed, 10, old);
    assert_eq!(
        failed(UpdateState::Paused, "update paused due to task t2").says(0),
        "paused: update paused due to task t2 (web.1: exit code 3)"
    );
    assert_eq!(
        failed(UpdateState::RollbackCompleted, "rollback completed").says(6_000),
        "rolled back: rolled back (web.1: exit code 3)"
    );
    let mut asked_for = with(UpdateState::RollbackCompleted, "rollback completed");
    asked_for.service.previous_spec = Some(ServiceSpec::default());
    assert_eq!(asked_for.verdict(6_000), ServiceStatus::Settled, "an operator requested the roll-back");
    asked_for.service.previous_spec = None;
    asked_for.service.updated_at_ms += 1;
    assert_eq!(asked_for.verdict(6_000), ServiceStatus::Settled, "a secret of the previous spec was removed");
}

#[test]
fn the_result_of_the_previous_update_is_ignored() {
    let cluster = Cluster::new(|_| {}).runs(1).runs(2).updating(UpdateState::Paused, "x");
    let tasks: Vec<&Task> = cluster.view.tasks.values().collect();
    let before = cluster.service.update_status.as_ref();
    let judged = |before| evaluate(&cluster.view, &cluster.service, &tasks, before, CHANGED + 6_000);
    assert_eq!(judged(before), ServiceStatus::Settled);
    assert!(matches!(judged(None), ServiceStatus::Paused(_)));
}

#[test]
fn the_leader_decides_about_a_failed_update() {
    let cluster = Cluster::job(RestartCondition::Any)
        .task(1, TaskState::Rejected, 100, |task| task.error = "no such user".into())
        .updating(UpdateState::Updating, "");
    assert!(matches!(cluster.verdict(200), ServiceStatus::Waiting(_)));
    assert!(matches!(cluster.verdict(10_100), ServiceStatus::Failed(_)), "the update takes too long");
}

#[test]
fn surplus_tasks_have_to_stop() {
    let cluster = Cluster::new(|spec| spec.replicas = 1).runs(1).runs(2);
    assert_eq!(cluster.says(6_000), "running: old tasks are stopping");
    let mut none = Cluster::new(|spec| spec.replicas = 0);
    assert_eq!(none.verdict(0), ServiceStatus::Settled);
    none.view.nodes = BTreeMap::new();
    assert_eq!(none.verdict(0), ServiceStatus::Settled);
}

#[test]
fn a_job_is_awaited_until_its_end() {
    let job = |state| {
        let mut cluster = Cluster::job(RestartCondition::None).task(1, state, 0, |_| {});
        let options = ContainerOptions { job: true, ..ContainerOptions::default() };
        if let Some(spec) = &mut cluster.service.spec {
            spec.run = Some(RunSpec { options: Some(Box::new(options)), ..RunSpec::default() });
        }
        cluster
    };
    assert_eq!(job(TaskState::Running).says(3_600_000), "running: the job is running");
    assert_eq!(job(TaskState::Complete).verdict(0), ServiceStatus::Done);
    assert!(matches!(job(TaskState::Failed).verdict(0), ServiceStatus::Failed(_)));
}

/// A Docker Swarm has the next task ready while the old one still stops.
#[test]
fn an_old_task_that_takes_long_to_stop_is_no_failure() {
    let old = |task: &mut Task| (task.generation, task.desired) = (1, TaskState::Shutdown.into());
    let mut cluster = Cluster::job(RestartCondition::Any)
        .task(1, TaskState::Running, -60_000, old)
        .task(1, TaskState::Ready, 0, |_| {})
        .updating(UpdateState::Updating, "");
    assert_eq!(cluster.says(120_000), "updating: 0 of 1 task running; web.1: stopping the old task");
    if let Some(node) = cluster.view.nodes.get_mut("n") {
        node.state = NodeState::Down.into();
    }
    assert!(matches!(cluster.verdict(120_000), ServiceStatus::Failed(_)), "its node does not answer");
}

#[test]
fn an_image_may_take_minutes_to_arrive() {
    let mut cluster = Cluster::job(RestartCondition::Any).task(1, TaskState::Preparing, 0, |_| {});
    assert!(matches!(cluster.verdict(60_000), ServiceStatus::Failed(_)), "a process needs no image");
    if let Some(spec) = &mut cluster.service.spec {
        spec.run = Some(RunSpec { executor: Executor::Container.into(), ..RunSpec::default() });
    }
    assert_eq!(cluster.says(60_000), "starting: 0 of 1 task running; web.1: preparing on worker-1");
}

#[test]
fn a_container_may_start_slowly_on_a_busy_engine() {
    let run = RunSpec { executor: Executor::Container.into(), ..RunSpec::default() };
    let cluster = Cluster::new(|spec| spec.run = Some(run)).task(1, TaskState::Starting, 0, |_| {});
    let cluster = cluster.task(2, TaskState::Starting, 0, |_| {});
    let word = |after_ms| of_service(&cluster.view, &cluster.service, CHANGED + after_ms).label();
    assert_eq!([word(13_000), word(200_000)], ["starting", "failed"]);
}

#[test]
fn a_task_may_start_for_as_long_as_its_reload_hook_may_run() {
    use wardroom_api::v1::{PidfileSignal, Reload, reload::How};

    let label = |reload: Option<Reload>, after_ms: i64| {
        let cluster = Cluster::new(|spec| {
            spec.replicas = 1;
            spec.run = Some(RunSpec { executor: Executor::Files.into(), reload, ..RunSpec::default() });
        });
        cluster.task(1, TaskState::Starting, 0, |_| {}).verdict(after_ms).label()
    };
    let reload = Reload { how: Some(How::Pidfile(PidfileSignal::default())) };
    assert_eq!(label(None, 10_000), "failed");
    assert_eq!(label(Some(reload.clone()), 39_000), "starting");
    assert_eq!(label(Some(reload), 40_000), "failed");
    assert_eq!(label(Some(Reload { how: How::restart_units(&["app".into()]) }), 200_000), "starting");
}

#[test]
fn a_step_includes_the_time_limit_of_the_reload_hook() {
    use wardroom_api::v1::{PidfileSignal, Reload, reload::How};

    let step_ms = |reload: Option<Reload>| {
        let run = RunSpec { executor: Executor::Files.into(), reload, ..RunSpec::default() };
        longest_step_ms(&ServiceSpec { run: Some(run), ..ServiceSpec::default() })
    };
    let watch_ms = 20_000;
    let added_ms = |how| step_ms(Some(Reload { how })) - step_ms(None);
    assert_eq!(added_ms(Some(How::Pidfile(PidfileSignal::default()))), 30_000 + watch_ms);
    assert_eq!(added_ms(How::restart_units(&["app".into()])), 200_000 + watch_ms);
}

#[test]
fn failures_no_longer_count_once_their_slot_has_another_value() {
    let with_version = |id: Option<&'static str>| {
        move |task: &mut Task| {
            task.files.extend(id.map(|id| SecretFile { version_id: id.into(), ..SecretFile::default() }));
        }
    };
    let failures_with = |running| {
        let mut cluster = Cluster::new(|_| {}).task(2, TaskState::Running, 0, with_version(Some("older")));
        for _ in 0..3 {
            cluster = cluster.task(1, TaskState::Failed, 0, with_version(Some("bad")));
        }
        cluster = cluster.task(1, TaskState::Running, 0, with_version(running));
        let tasks: Vec<&Task> = cluster.view.tasks.values().collect();
        repeated_failures(&cluster.service, &tasks, CHANGED).map(|(count, _)| count)
    };
    assert_eq!(failures_with(Some("bad")), Some(3));
    assert_eq!(failures_with(Some("good")), None);
    assert_eq!(failures_with(None), None);
}

#[test]
fn a_global_service_says_which_file_its_missing_task_waits_for() {
    let Cluster { view, mut service } = Cluster::new(|spec| spec.global = true);
    service.awaited_target = "key".into();
    let reason = of_service(&view, &service, CHANGED).failure().map(|failure| failure.reason.clone());
    assert!(reason.unwrap().starts_with("0 of 1 task running; its file key was revoked"));
    assert_eq!(desired_tasks(&view, &service, &[]), 1);
}

#[test]
fn a_task_on_a_silent_worker_is_not_known_to_run() {
    let Cluster { mut view, service } = Cluster::new(|_| {}).runs(1);
    let node = view.nodes.get_mut("n").unwrap();
    (node.state, node.message) = (NodeState::Unknown.into(), wardroom_api::NodeMessage::Disconnected.to_string());
    let ServiceStatus::Waiting(wait) = of_service(&view, &service, CHANGED) else { panic!("it waits for a task") };
    assert!(wait.what.starts_with("0 of 2 tasks known to run"), "{}", wait.what);
}
