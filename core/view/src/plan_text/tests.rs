//! Tests the texts of plans with small clusters.

use wardroom_api::v1::{
    Grant, OnChange, PlanCheck, PlanStep, RollSettings, Secret, ServiceSpec, Task, TaskState, Version,
};

use super::*;
use crate::testing;

const NOW: i64 = 1_000_000;

fn secret(name: &str) -> Secret {
    let versions = vec![Version { number: 1, key_check: "aa".into(), ..Version::default() }];
    Secret { current: 1, versions, ..testing::secret(name, name) }
}

/// Adds a service that may read the secrets, with a task in each of these states.
fn service(view: &mut ClusterView, name: &str, signal: &str, secrets: &[&str], states: &[TaskState]) {
    let on_change = if signal.is_empty() { OnChange::Swap } else { OnChange::Signal };
    let grant = |secret: &&str| Grant {
        on_change: on_change.into(),
        signal: signal.into(),
        ..testing::grant(*secret, *secret)
    };
    let spec = ServiceSpec {
        grants: secrets.iter().map(grant).collect(),
        update: Some(RollSettings { delay_ms: 1_000, parallelism: 1, ..RollSettings::docker_default() }),
        ..testing::spec(name, u32::try_from(states.len()).unwrap_or(0))
    };
    view.services.insert(name.into(), testing::service(name, spec));
    for (slot, state) in (1..).zip(states) {
        let task = Task {
            name: format!("{name}.{slot}"),
            slot,
            desired: TaskState::Running.into(),
            state: (*state).into(),
            error: if *state == TaskState::Failed { "exit code 1".into() } else { String::new() },
            ..testing::task(format!("{name}{slot}"), name, "n")
        };
        view.tasks.insert(task.id.clone(), task);
    }
}

fn view(secrets: &[&str]) -> ClusterView {
    testing::view().with_all(secrets.iter().map(|name| secret(name))).build()
}

fn described(view: &ClusterView, erases_old: bool) -> (String, Vec<String>) {
    let rotated =
        PlannedRotation { secret_ids: view.secrets.keys().cloned().collect(), erases_old, restored_version: None };
    let plan = Plan { leaves: vec!["worker-1".into()], runnable: true, ..Plan::default() };
    let text = PlanText::new(&plan, Some(&rotated), view, NOW);
    let line = |line: PlanLine| format!("{}|{}|{}", line.subject, line.amount, line.text);
    (text.verdict, text.lines.into_iter().map(line).collect())
}

#[test]
fn a_plan_names_the_service_that_keeps_the_old_value() {
    use TaskState::{Failed, Running};
    let mut view = view(&["db"]);
    service(&mut view, "web", "SIGHUP", &["db"], &[Running, Running, Running]);
    let well =
        ["web|3 tasks|get the new file and SIGHUP, 1 s apart", "v1||is erased on worker-1 once every task has v2"];
    assert_eq!(described(&view, true), ("no problem found".to_owned(), well.map(str::to_owned).to_vec()));
    service(&mut view, "api", "", &["db"], &[Failed, Failed]);
    let (verdict, lines) = described(&view, true);
    assert_eq!(verdict, "v1 is kept until api is running");
    assert_eq!(lines[0], "api|0 of 2 running|is already failing: exit code 1");
    assert_eq!(described(&view, false).0, "api is already failing: exit code 1");
}

#[test]
fn many_secrets_and_services_are_summed_up() {
    let names: Vec<String> = (0..125).map(|number| format!("s{number:03}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut view = view(&names);
    for (at, secret) in names.iter().take(40).enumerate() {
        service(&mut view, &format!("v{at:02}"), "", &[secret], &[TaskState::Running; 3]);
    }
    let (verdict, lines) = described(&view, true);
    assert_eq!(verdict, "no problem found");
    let expected =
        ["125 secrets||each get a new value, and the old value is erased", "40 services|120 tasks|get the new file"];
    assert_eq!(lines, expected);
}

#[test]
fn a_few_equal_steps_keep_their_names_in_a_long_plan() {
    let step = |at| PlanStep { subject: format!("s{at}"), detail: format!("kind {}", at % 3), ..PlanStep::default() };
    let plan = Plan { steps: (0..12).map(step).collect(), ..Plan::default() };
    assert_eq!(PlanText::new(&plan, None, &ClusterView::default(), NOW).lines.len(), 12);
}

#[test]
fn equal_steps_are_joined_and_a_refusal_decides() {
    let step = |at| PlanStep { subject: format!("secret s{at}"), detail: "is removed".into(), ..PlanStep::default() };
    let mut plan = Plan { steps: (0..1_300).map(step).collect(), ..Plan::default() };
    let text = |plan: &Plan| PlanText::new(plan, None, &ClusterView::default(), NOW);
    assert_eq!(text(&plan).lines.len(), 1);
    assert_eq!(text(&plan).lines[0].subject, "secret s0 and 1,299 more");
    plan.checks = [(CheckLevel::Warn, "slow"), (CheckLevel::Blocked, "no quorum")]
        .map(|(level, text)| PlanCheck { level: level.into(), text: text.into() })
        .to_vec();
    assert_eq!((text(&plan).level, text(&plan).verdict), (CheckLevel::Blocked, "no quorum".to_owned()));
}

fn with_cut_off_task() -> ClusterView {
    let mut view = view(&["db"]);
    service(&mut view, "web", "", &["db"], &[TaskState::Running]);
    view.nodes.insert("n".into(), testing::node("n", "w2"));
    view.unreachable_managers.insert("n".into(), "no answer".into());
    view
}

#[test]
fn a_rotation_warns_of_a_cut_off_worker_and_promises_no_erasure_there() {
    let view = with_cut_off_task();
    assert_eq!(described(&view, false).0, "web.1 on w2 cannot be reached, and cannot get this change yet");
    let rotated = PlannedRotation { secret_ids: vec!["db".into()], erases_old: true, restored_version: None };
    let plan = Plan { stays: vec!["w2".into()], ..Plan::default() };
    let lines = PlanText::new(&plan, Some(&rotated), &view, NOW).lines;
    assert_eq!(lines.last().unwrap().text, "stays for now, and is erased once nothing needs it");
}

#[test]
fn a_grant_names_cut_off_tasks_and_does_not_count_them() {
    let view = with_cut_off_task();
    let edits = [grants::GrantEdit::added("web", testing::grant("db", "other"))];
    assert_eq!(grants::condense(&mut Plan::default(), &edits, &view)[0].text, "no task can be reached now");
    assert!(grants::cut_off_warning(&edits, &view).unwrap().starts_with("web.1 on w2 cannot be reached"));
}

#[test]
fn a_plan_warns_if_no_task_can_try_the_new_value() {
    let mut view = view(&["db"]);
    service(&mut view, "web", "", &["db"], &[TaskState::Pending]);
    let task = Task { node_id: String::new(), created_at_ms: NOW, ..view.tasks["web1"].clone() };
    view.tasks.insert(task.id.clone(), task);
    let warns = |erases_old| described(&view, erases_old).1.iter().any(|line| line.contains("without a check"));
    assert!(warns(true) && !warns(false));
}
