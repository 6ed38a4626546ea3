//! Tests the check with one cluster, in which each step is broken in turn.

use wardroom_api::ClusterView;
use wardroom_api::v1::{self, FileRecordState, NodeState, Reading, RotationPhase, TaskState, VersionState};

use super::*;
use crate::testing;

/// `web` may read `db` as `pw`. Its only task, on `host`, has v1, which is confirmed.
fn whole() -> ClusterView {
    let mut view = ClusterView { index: 7, ..ClusterView::default() };
    let secret =
        v1::Secret { current: 1, versions: vec![version(1, VersionState::Current)], ..testing::secret("s", "db") };
    view.secrets.insert("s".into(), secret);
    let grant = v1::Grant { secret_name: "db".into(), mode: 0o400, ..testing::grant("s", "pw") };
    let spec = v1::ServiceSpec { grants: vec![grant], ..testing::spec("web", 1) };
    let service = testing::service("w", spec);
    view.services.insert("w".into(), service);
    let node = v1::Node { state: NodeState::Ready.into(), ..testing::node("n", "host") };
    view.nodes.insert("n".into(), node);
    let file = v1::SecretFile {
        secret_id: "s".into(),
        secret_name: "db".into(),
        version: 1,
        target: "pw".into(),
        ..v1::SecretFile::default()
    };
    let task = v1::Task {
        name: "web.1".into(),
        slot: 1,
        secrets_dir: "/run/w/t".into(),
        files: vec![file],
        ..testing::running_task("t", "w", "n")
    };
    view.tasks.insert("t".into(), task);
    let file_record = v1::FileRecord {
        node_id: "n".into(),
        task_id: "t".into(),
        secret_id: "s".into(),
        version: 1,
        target: "pw".into(),
        state: FileRecordState::Present.into(),
        since_ms: 42,
        verified: true,
        ..v1::FileRecord::default()
    };
    view.file_records.insert(file_record.id(), file_record);
    view
}

fn version(number: u32, state: VersionState) -> v1::Version {
    testing::version(number, state)
}

/// The step that fails after `harm` was applied: the step, its result, its text and the advice.
fn broken(harm: impl FnOnce(&mut ClusterView)) -> (Step, StepResult, String, String) {
    let mut view = whole();
    harm(&mut view);
    let why = explain(&view, "w", "s", None);
    assert!(!why.has_no_problem());
    let (_, link) = why.first_problem().unwrap();
    assert!(!link.advice.is_empty(), "no advice for: {}", link.text);
    assert!(link.advice.contains(&link.command), "{} lacks {}", link.advice, link.command);
    (link.step, link.result, link.text.clone(), link.advice.clone())
}

fn spec(view: &mut ClusterView) -> &mut v1::ServiceSpec {
    view.services.get_mut("w").unwrap().spec.as_mut().unwrap()
}

fn task(view: &mut ClusterView) -> &mut v1::Task {
    view.tasks.get_mut("t").unwrap()
}

fn file_record(view: &mut ClusterView) -> &mut v1::FileRecord {
    view.file_records.get_mut("n/t/s/1/pw").unwrap()
}

#[test]
fn a_successful_check_lists_every_step() {
    let why = explain(&whole(), "w", "s", None);
    assert!(why.has_no_problem());
    assert_eq!(why.first_problem(), None);
    let texts: Vec<String> = why.all_links().map(|(_, link)| format!("{}: {}", link.step.name(), link.text)).collect();
    assert_eq!(
        texts,
        [
            "grant: web may read db as pw, owner 0:0, mode 0400",
            "version: the grant uses the current version: v1",
            "assignment: web.1 is running on host, with v1",
            "delivery: host has v1",
            "file: /run/secrets/pw in the process, /run/w/t/pw on the host",
            "digest: the file matches the stored value",
            "read: it is unknown whether its program has read v1",
        ]
    );
    assert_eq!((why.tasks[0].hostname.as_str(), why.tasks[0].target.as_str()), ("host", "pw"));
    assert_eq!(why.tasks[0].links[1].since_ms, 42);
}

#[test]
fn only_the_file_step_has_a_text_without_the_host_path() {
    let why = explain(&whole(), "w", "s", None);
    let texts: Vec<&str> = why.all_links().filter_map(|(_, link)| link.text_without_host_path.as_deref()).collect();
    assert_eq!(texts, ["/run/secrets/pw in the process"]);
}

#[test]
fn a_delivered_file_may_be_unread() {
    let last = |view: &ClusterView| {
        let why = explain(view, "w", "s", None);
        assert!(why.has_no_problem(), "a program may read its file later");
        let link = why.tasks[0].links.last().unwrap().clone();
        (link.result, link.text, link.since_ms)
    };
    let mut view = whole();
    file_record(&mut view).set_reading(Reading::Watched);
    let unread = (StepResult::Inconclusive, "its program has not read v1".to_owned(), 0);
    assert_eq!(last(&view), unread);
    let before = v1::FileRecord { version: 9, reading: Reading::Read.into(), ..file_record(&mut view).clone() };
    view.file_records.insert(before.id(), before);
    assert_eq!(last(&view).1, "its program has not read v1 and still uses v9");
    file_record(&mut view).set_reading(Reading::Read);
    file_record(&mut view).read_at_ms = 77;
    assert_eq!(last(&view), (StepResult::Passed, "its program has read v1".to_owned(), 77));
}

#[test]
fn a_missing_grant_comes_with_the_command_to_add_it() {
    let (step, holds, text, next) = broken(|view| spec(view).grants.clear());
    assert_eq!((step, holds), (Step::Grant, StepResult::Failed));
    assert_eq!(text, "web was not granted db");
    assert_eq!(next, "wardroom service update --secret-add db web");
    let (_, _, text, _) = broken(|view| {
        spec(view).grants.clear();
        file_record(view).task_name = "web.1".into();
    });
    assert_eq!(text, "db is no longer granted to web, but still used by web.1 on host, until an update is complete");
    let (step, _, text, _) = broken(|view| view.secrets.remove("s"));
    assert_eq!((step, text.as_str()), (Step::Grant, "secret s no longer exists"));
}

#[test]
fn a_missing_version_is_reported() {
    let revoked = |view: &mut ClusterView| {
        view.secrets.get_mut("s").unwrap().versions = vec![version(1, VersionState::Revoked)];
    };
    let (step, _, text, next) = broken(revoked);
    assert_eq!(step, Step::Version);
    assert_eq!(text, "the grant uses the current version, and v1 is revoked");
    assert!(next.contains("secret rotate db"), "{next}");
    let (step, _, text, _) = broken(|view| view.secrets.get_mut("s").unwrap().current = 0);
    assert_eq!((step, text.as_str()), (Step::Version, "db has no current version"));
    let (_, _, text, next) = broken(|view| spec(view).grants[0].pinned = 3);
    assert_eq!(text, "the grant is pinned to version 3 of db, which does not exist");
    assert!(next.contains("--secret-rm db --secret-add source=db,target=pw"), "{next}");
}

#[test]
fn a_running_rotation_is_awaited() {
    let (step, holds, text, next) = broken(|view| {
        let secret = view.secrets.get_mut("s").unwrap();
        secret.current = 2;
        secret.versions.push(version(2, VersionState::Current));
        let rotation = v1::Rotation {
            id: "r".into(),
            secret_id: "s".into(),
            from: 1,
            to: 2,
            phase: RotationPhase::Rolling.into(),
            ..v1::Rotation::default()
        };
        view.rotations.insert("r".into(), rotation);
        let why = explain(view, "w", "s", None);
        assert_eq!(why.links[1].text, "the grant uses the current version: v2, and a rotation to v2 is in progress");
    });
    assert_eq!((step, holds), (Step::Assignment, StepResult::Waiting));
    assert_eq!(text, "web.1 is running on host with v1 instead of v2");
    assert_eq!(next, "wardroom rotation ls db");
}

#[test]
fn a_task_from_before_the_grant_points_to_its_service() {
    let (step, holds, _, next) = broken(|view| task(view).files.clear());
    assert_eq!((step, holds), (Step::Assignment, StepResult::Waiting));
    assert_eq!(next, "wardroom service ps web");
}

#[test]
fn tasks_that_do_not_run_have_a_reason() {
    let (step, holds, text, _) = broken(|view| {
        let task = task(view);
        task.node_id.clear();
        task.set_state(TaskState::Pending);
        task.error = "no suitable node (node.role==x)".into();
    });
    assert_eq!((step, holds), (Step::Assignment, StepResult::Waiting));
    assert_eq!(text, "web.1 is waiting for a node: no suitable node (node.role==x)");
    let (_, holds, text, next) = broken(|view| {
        task(view).set_state(TaskState::Failed);
        task(view).set_desired(TaskState::Shutdown);
        task(view).error = "exit 1".into();
    });
    assert_eq!(holds, StepResult::Failed);
    assert_eq!(text, "web has no active task; its last task, web.1, failed: exit 1");
    assert_eq!(next, "wardroom service logs web");
    let (_, _, text, next) = broken(|view| {
        spec(view).replicas = 0;
        view.tasks.clear();
    });
    assert_eq!((text.as_str(), next.as_str()), ("web is scaled to 0 tasks", "wardroom service scale web=1"));
    let (_, _, text, _) = broken(|view| view.nodes.get_mut("n").unwrap().set_state(NodeState::Down));
    assert_eq!(text, "web.1 is on host, which is down");
}

#[test]
fn a_single_task_can_be_checked() {
    let mut view = whole();
    task(&mut view).set_state(TaskState::Shutdown);
    let of_task = explain(&view, "w", "s", Some("t"));
    let (chain, link) = of_task.first_problem().unwrap();
    assert_eq!(chain.unwrap().task_name, "web.1");
    assert_eq!(link.text, "web.1 was stopped");
    let none = explain(&view, "w", "s", Some("gone"));
    assert_eq!(none.first_problem().unwrap().1.text, "task gone no longer exists");
}

#[test]
fn the_check_stops_at_the_workers_report() {
    let (step, holds, text, _) = broken(|view| view.file_records.clear());
    assert_eq!((step, holds), (Step::Delivery, StepResult::Waiting));
    assert_eq!(text, "v1 not yet sent to host");
    let (_, holds, text, _) = broken(|view| file_record(view).set_state(FileRecordState::Pending));
    assert_eq!(text, "v1 is assigned to host, which has not confirmed it yet");
    assert_eq!(holds, StepResult::Waiting);
    let (step, holds, text, _) = broken(|view| {
        file_record(view).set_state(FileRecordState::Failed);
        file_record(view).message = "no space left".into();
    });
    assert_eq!((step, holds), (Step::Delivery, StepResult::Failed));
    assert_eq!(text, "host could not write the file: no space left");
    let (step, _, text, next) = broken(|view| file_record(view).verified = false);
    assert_eq!(step, Step::Digest);
    assert_eq!(text, "the file on host does not match the stored value");
    assert!(next.contains("node update --availability drain n)"), "{next}");
}

#[test]
fn failed_steps_come_before_waiting_ones() {
    let mut view = whole();
    spec(&mut view).replicas = 2;
    let waiting = v1::Task {
        id: "a".into(),
        name: "web.0".into(),
        node_id: String::new(),
        slot: 0,
        state: TaskState::Pending.into(),
        ..view.tasks["t"].clone()
    };
    view.tasks.insert("a".into(), waiting);
    file_record(&mut view).verified = false;
    let why = explain(&view, "w", "s", None);
    assert_eq!(why.tasks.len(), 2);
    let (chain, link) = why.first_problem().unwrap();
    assert_eq!((chain.unwrap().task_name.as_str(), link.step), ("web.1", Step::Digest));
}

#[test]
fn a_task_that_was_replaced_after_its_node_was_down_is_left_out() {
    let mut view = whole();
    let running = view.tasks.get("t").unwrap().clone();
    let lost = v1::Task { id: "old".into(), state: TaskState::Orphaned.into(), created_at_ms: -1, ..running };
    view.tasks.insert("old".into(), lost.clone());
    assert!(explain(&view, "w", "s", None).has_no_problem());
    view.tasks.insert("old".into(), v1::Task { name: "web.2".into(), slot: 2, ..lost });
    assert!(explain(&view, "w", "s", None).has_no_problem(), "so is one whose slot is no longer needed");
}

#[test]
fn a_service_of_a_synced_swarm_that_lacks_the_secret_is_told_how_to_get_it() {
    let mut view = whole();
    view.secrets.insert("o".into(), testing::secret("o", "other"));
    view.services.get_mut("w").unwrap().spec.as_mut().unwrap().run =
        Some(v1::RunSpec { executor: v1::Executor::Swarm.into(), ..v1::RunSpec::default() });
    let services = vec![v1::SwarmService { name: "shop_app".into(), ..v1::SwarmService::default() }];
    let swarm = Some(v1::SwarmCopy { service: "web".into(), services, ..v1::SwarmCopy::default() });
    let mut copy = v1::FileRecord { secret_id: "third".into(), ..v1::FileRecord::default() };
    copy.copy.get_or_insert_default().swarm = swarm;
    view.unconfirmed_copies.insert(copy.id(), copy);

    let command =
        |secret| explain_swarm_service(&view, "shop_app", secret).unwrap().first_problem().unwrap().1.command.clone();
    assert_eq!(command("s"), "docker service update --secret-add pw shop_app");
    assert_eq!(command("o"), "wardroom service update --secret-add other web");
    assert_eq!(explain_swarm_service(&view, "shop_ap", "s"), None);
}

#[test]
fn a_parked_job_is_not_blamed_on_the_nodes() {
    let (_, _, text, _) = broken(|view| {
        let spec = view.services.get_mut("w").unwrap().spec.as_mut().unwrap();
        spec.constraints.push(wardroom_api::PARKED_CONSTRAINT.to_owned());
        let task = view.tasks.get_mut("t").unwrap();
        task.node_id.clear();
        task.set_state(TaskState::Pending);
    });
    assert!(text.contains("parked"), "{text}");
}
