//! Tests the step that a rotation from `old` to `new` takes for the service `web`, which has two replicas.

use serde_json::{Value, json};

use super::step::{Rotation, Step};
use crate::names::version_labels;
use crate::rotation_journal::{Journal, Phase, ROTATION_LABEL};
use crate::snapshot::EngineObjects;
use crate::tests::{journal, list};

const LONG_AGO: &str = "2020-01-01T00:00:00Z";
const UPDATE_BEGAN: &str = "2020-01-02T00:00:00Z";
const SINCE_THEN: &str = "2020-01-03T00:00:00Z";

fn template(secret: &str) -> Value {
    json!({ "ContainerSpec": { "Secrets": [{ "SecretID": secret, "File": { "Name": "pw" } }] } })
}

fn spec(secret: &str, label: &str) -> Value {
    let mode = json!({ "Replicated": { "Replicas": 2 } });
    json!({ "Name": "web", "Labels": { ROTATION_LABEL: label }, "Mode": mode, "TaskTemplate": template(secret) })
}

fn web(spec: Value, previous: Value, state: &str) -> Value {
    let mut service = json!({ "ID": "s1", "UpdateStatus": { "State": state, "StartedAt": UPDATE_BEGAN } });
    service["Spec"] = spec;
    service["PreviousSpec"] = previous;
    service
}

/// The service after another client, and not the rotation, has written its spec.
fn deployed(secret: &str, previous: &str, state: &str) -> Value {
    web(spec(secret, "r1 5"), spec(previous, "r1 5"), state)
}

fn moved_by(rotation: &str, state: &str) -> Value {
    web(spec("new", &format!("{rotation} 5")), spec("old", "r0 3"), state)
}

fn task(secret: &str, state: &str) -> Value {
    let desired = if state == "running" || state == "starting" { "running" } else { "shutdown" };
    let at = if secret == "new" { SINCE_THEN } else { LONG_AGO };
    json!({
        "ServiceID": "s1", "NodeID": "n1", "DesiredState": desired, "CreatedAt": at, "Spec": template(secret),
        "Status": { "State": state, "Err": "exit 3", "Timestamp": at },
    })
}

fn running(secrets: [&str; 2]) -> Vec<Value> {
    secrets.map(|secret| task(secret, "running")).into()
}

fn failing(state: &str) -> Vec<Value> {
    vec![task("old", "running"), task("new", state)]
}

fn after_update(phase: Phase) -> Journal {
    let mut journal = journal(phase);
    journal.services[0].update_count = 1;
    journal
}

fn step_on(availability: &str, journal: &Journal, service: Value, tasks: &[Value]) -> String {
    let mut labels = version_labels("db", 2);
    labels.insert(ROTATION_LABEL.to_owned(), journal.to_json());
    let node = json!({
        "ID": "n1", "Spec": { "Availability": availability }, "Status": { "State": "ready" },
        "Description": { "Hostname": "w2" },
    });
    let docker = EngineObjects {
        secrets: list(&[
            json!({ "ID": "old", "Spec": { "Name": "db" } }),
            json!({ "ID": "new", "Spec": { "Name": "db_v2", "Labels": labels } }),
        ]),
        nodes: list(&[node]),
        services: list(&[service]),
        tasks: list(tasks),
        now_ms: 1_600_000_000_000,
        ..EngineObjects::default()
    };
    let rotation = Rotation { docker: &docker, secret: &docker.versioned_secrets()["db"], new_id: "new", journal };
    let services = rotation.services();
    let Some((service, rotated)) = services.first() else { return "not concerned".to_owned() };
    match rotation.next_step(service, rotated) {
        Step::Done => "done".to_owned(),
        Step::Move => "move".to_owned(),
        Step::Wait(obstacle) => format!("wait: {obstacle:?}"),
        Step::WaitForTasks(unfinished) => unfinished.to_string(),
        Step::Fail(error) => error.to_string(),
    }
}

fn step(journal: &Journal, service: Value, tasks: &[Value]) -> String {
    step_on("active", journal, service, tasks)
}

#[test]
fn no_service_is_changed_during_a_deployment() {
    for (state, expected) in [
        ("", "move"),
        ("completed", "move"),
        ("rollback_completed", "move"),
        ("updating", "wait: Deployment"),
        ("paused", "move"),
        ("rollback_started", "wait: Rollback"),
        ("rollback_paused", "move"),
    ] {
        // It makes no difference whether the deployment has replaced the rotation's own update.
        for journal in [journal(Phase::Rolling), after_update(Phase::Rolling)] {
            assert_eq!(step(&journal, deployed("old", "new", state), &running(["old"; 2])), expected);
        }
        let back = step(&after_update(Phase::RollingBack), deployed("new", "old", state), &running(["new"; 2]));
        assert_eq!(back, expected);
    }
    for (state, expected) in [("paused", "wait: PausedDeployment"), ("rollback_paused", "wait: PausedRollback")] {
        assert_eq!(step(&journal(Phase::Rolling), deployed("old", "new", state), &running(["old", "new"])), expected);
    }
    let paused_node = step_on("pause", &journal(Phase::Rolling), deployed("old", "old", ""), &running(["old"; 2]));
    assert_eq!(paused_node, r#"wait: PausedNode { hostname: "w2" }"#);
}

#[test]
fn a_service_has_a_version_once_its_tasks_have_run_with_it() {
    let journal = after_update(Phase::Rolling);
    assert_eq!(step(&journal, moved_by("r1", "updating"), &running(["new"; 2])), "done");
    // An update that ignores failures also ends as completed, so only the tasks count.
    let half = step(&journal, moved_by("r1", "completed"), &running(["new", "old"]));
    assert_eq!(half, "runs 1 of 2 tasks with this version");
    let may_return = step(&journal, deployed("new", "old", "updating"), &running(["new"; 2]));
    assert_eq!(may_return, "wait: Deployment");
}

#[test]
fn an_update_that_waits_for_a_task_on_a_lost_node_is_written_again() {
    let mut tasks = [running(["new"; 2]), vec![task("old", "running")]].concat();
    let next = |tasks: &[Value]| step(&after_update(Phase::Rolling), moved_by("r1", "updating"), tasks);
    assert_eq!(next(&tasks), "runs 2 of 2 tasks with this version");
    tasks.push(task("new", "assigned"));
    assert_eq!(next(&tasks), "move");
}

#[test]
fn a_service_that_has_run_with_the_version_may_fail_for_other_reasons() {
    let mut journal = after_update(Phase::Rolling);
    let tasks = vec![task("new", "failed"); 3];
    assert!(step(&journal, moved_by("r1", "completed"), &tasks).contains("fail with this version"));
    journal.services[0].has_settled = true;
    assert_eq!(step(&journal, moved_by("r1", "completed"), &tasks), "done");
}

#[test]
fn only_a_failure_of_its_own_update_is_blamed_on_the_version() {
    let blamed = "the tasks of web fail with this version: exit 3";
    let mut journal = after_update(Phase::Rolling);
    let rolled_back = || web(spec("old", "r0 3"), Value::Null, "rollback_completed");
    assert_eq!(step(&journal, moved_by("r1", "paused"), &failing("failed")), blamed);
    assert_eq!(step(&journal, rolled_back(), &failing("failed")), blamed);
    assert_eq!(step(&journal, moved_by("r1", "completed"), &vec![task("new", "failed"); 3]), blamed);

    let mut service = deployed("new", "new", "paused");
    assert_eq!(step(&journal, service.clone(), &failing("failed")), blamed, "it was only scaled");
    service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] = json!("broken");
    assert_eq!(step(&journal, service, &failing("failed")), "wait: PausedDeployment");
    assert_eq!(step(&journal, moved_by("r1", "paused"), &failing("shutdown")), "move", "its node was drained");
    let without_image = step(&journal, moved_by("r1", "paused"), &failing("rejected"));
    assert_eq!(without_image, r#"wait: Rejected { reason: "exit 3" }"#);
    journal.services[0].was_failing = true;
    assert_eq!(step(&journal, moved_by("r1", "paused"), &failing("failed")), "wait: FailedBefore");
}

#[test]
fn a_version_has_failed_once_docker_gives_up_restarting_its_task() {
    let tasks = [task("old", "running"), task("new", "failed"), task("new", "failed")];
    let has_failed = |max_attempts: u32| {
        let mut service = moved_by("r1", "completed");
        service["Spec"]["TaskTemplate"]["RestartPolicy"] = json!({ "MaxAttempts": max_attempts });
        step(&after_update(Phase::Rolling), service, &tasks).contains("fail with this version")
    };
    assert_eq!([0, 1, 2].map(has_failed), [false, true, false]);
}

#[test]
fn a_paused_deployment_of_only_a_secret_is_no_obstacle_once_no_task_works() {
    let mut service = deployed("old", "older", "paused");
    assert_eq!(step(&journal(Phase::Rolling), service.clone(), &[task("old", "failed")]), "move");
    let one_works = [task("old", "failed"), task("older", "running")];
    assert_eq!(step(&journal(Phase::Rolling), service.clone(), &one_works), "wait: PausedDeployment");
    service["PreviousSpec"]["TaskTemplate"]["ContainerSpec"]["Image"] = json!("earlier");
    assert_eq!(step(&journal(Phase::Rolling), service, &[task("old", "failed")]), "wait: PausedDeployment");
}

#[test]
fn no_working_task_is_stopped_while_new_ones_fail() {
    let mut failed = task("old", "failed");
    failed["Status"]["Timestamp"] = json!(SINCE_THEN);
    let tasks = [task("old", "running"), failed.clone(), failed];
    let mut service = deployed("old", "old", "");
    assert_eq!(step(&journal(Phase::Rolling), service.clone(), &tasks[..2]), "wait: Starting");
    assert_eq!(step(&journal(Phase::Rolling), service.clone(), &tasks), "wait: FailingTasks");
    service["Spec"]["UpdateConfig"] = json!({ "Order": "start-first" });
    assert_eq!(step(&journal(Phase::Rolling), service, &tasks), "move");
}

#[test]
fn an_update_that_has_left_an_old_task_running_is_repeated() {
    let tasks = ["new", "new", "old"].map(|secret| task(secret, "running"));
    assert_eq!(step(&after_update(Phase::Rolling), moved_by("r1", "completed"), &tasks), "move");
    assert_ne!(step(&after_update(Phase::Rolling), moved_by("r1", "completed"), &tasks[1..]), "move");
}

#[test]
fn two_secrets_of_a_service_take_turns() {
    let journal = journal(Phase::Rolling);
    let moved = || web(spec("old", "r2 5"), spec("old", "r0 3"), "updating");
    assert_eq!(step(&journal, moved(), &[task("old", "running")]), "wait: OtherSecret");
    assert_eq!(step(&journal, moved(), &running(["old"; 2])), "move", "only the update's delay is left");
}

#[test]
fn a_rollback_undoes_its_own_update_and_waits_for_no_service_that_it_has_not_changed() {
    assert_eq!(step(&after_update(Phase::RollingBack), moved_by("r1", "paused"), &failing("failed")), "move");
    let mut failed = task("old", "failed");
    failed["CreatedAt"] = json!(SINCE_THEN);
    let moved_back = web(spec("old", "r1 7"), spec("new", "r1 5"), "paused");
    assert!(step(&after_update(Phase::RollingBack), moved_back, &[failed]).contains("fail with this version"));
    assert_eq!(step(&journal(Phase::RollingBack), deployed("old", "old", "paused"), &[task("old", "running")]), "done");
}

#[test]
fn a_rollback_does_not_stop_the_only_running_task() {
    let back = |service: &Value, tasks: &[Value]| step(&after_update(Phase::RollingBack), service.clone(), tasks);
    let mut service = moved_by("r1", "updating");
    let last_one = [task("new", "running"), task("new", "starting")];
    assert_eq!(back(&service, &last_one), "wait: Starting");
    assert_eq!(back(&service, &running(["new", "old"])), "wait: Starting", "Docker is about to stop the old one");
    assert_eq!(back(&service, &running(["new"; 2])), "move");
    assert_eq!(back(&service, &[task("new", "starting"), task("old", "running")]), "move");
    assert_eq!(back(&service, &["new", "old", "old"].map(|secret| task(secret, "running"))), "move");
    service["Spec"]["UpdateConfig"] = json!({ "Delay": 60_000_000_000_u64 });
    assert_eq!(back(&service, &running(["new", "old"])), "move");
    service["Spec"]["UpdateConfig"] = json!({ "Order": "start-first" });
    assert_eq!(back(&service, &last_one), "move");
}

#[test]
fn a_service_that_is_created_during_the_rotation_is_moved_once_it_runs() {
    let journal = Journal { services: Vec::new(), ..journal(Phase::Rolling) };
    let created = |secret| web(spec(secret, ""), Value::Null, "");
    assert_eq!(step(&journal, created("old"), &[task("old", "running"), task("old", "starting")]), "wait: Starting");
    assert_eq!(step(&journal, created("old"), &running(["old"; 2])), "move");
    assert_eq!(step(&journal, created("old"), &[task("old", "failed")]), "move", "the old value may be the cause");
    assert_eq!(step(&journal, created("new"), &[]), "not concerned");
}

#[test]
fn the_time_limit_follows_the_settings_of_the_service() {
    let minutes = |settings: Value| {
        let services: Vec<crate::objects::Service> = list(&[json!({ "Spec": { "UpdateConfig": settings } })]);
        super::stall_time_limit(&services[0]).as_secs() / 60
    };
    let quarter_ns = 15 * 60_000_000_000_u64;
    assert_eq!(minutes(Value::Null), 10);
    assert_eq!(minutes(json!({ "Monitor": quarter_ns })), 25);
    assert_eq!(minutes(json!({ "Delay": quarter_ns })), 40);
}

#[test]
fn settings_with_which_a_bad_value_stops_all_tasks_are_named() {
    for (replicas, settings, fix) in [
        (2, json!({ "Parallelism": 1 }), Some("delay: 1s")),
        (3, json!({ "Parallelism": 1 }), None),
        (2, json!({ "Parallelism": 1, "Delay": 1_000_000_000 }), None),
        (2, json!({ "Parallelism": 1, "Order": "start-first" }), None),
        (3, json!({ "Parallelism": 1, "FailureAction": "continue" }), Some("failure_action: pause")),
        (2, json!({ "Parallelism": 2 }), None),
    ] {
        let mut service = deployed("old", "old", "");
        service["Spec"]["Mode"]["Replicated"]["Replicas"] = json!(replicas);
        service["Spec"]["UpdateConfig"] = settings;
        let docker = EngineObjects { services: list(&[service]), ..EngineObjects::default() };
        let warning = crate::deployments::bad_value_warning(&docker, &docker.services[0]);
        assert_eq!(warning.as_deref().and_then(|text| text.split('`').nth(1)), fix, "{replicas}: {warning:?}");
    }
}

#[test]
fn a_replica_that_docker_does_not_restart_is_not_waited_for() {
    let mut tasks = [task("old", "running"), task("old", "complete")];
    (tasks[0]["Slot"], tasks[1]["Slot"]) = (json!(1), json!(2));
    for (condition, expected) in [("any", "wait: Starting"), ("on-failure", "move"), ("none", "not concerned")] {
        let mut service = deployed("old", "old", "");
        service["Spec"]["TaskTemplate"]["RestartPolicy"] = json!({ "Condition": condition });
        assert_eq!(step(&journal(Phase::Rolling), service, &tasks), expected);
    }
}
