//! Tests that plans describe all effects of a change, and what blocks it.

use wardroom_api::v1::{CheckLevel, Plan as Wire, PlanAction};
use wardroom_state::State;
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::node::NodeState;
use wardroom_state::model::secret::Secret;
use wardroom_state::model::service::{Mode, OnChange};

use super::*;
use crate::reconcile::cluster_fixture::{Programs, TestCluster};

fn health() -> Health {
    Health { leader: "host-m1".into(), ..Health::default() }
}

/// `web` swaps, `api` restarts, `old` is pinned to version 1. All tasks are running.
fn cluster() -> TestCluster {
    let mut cluster = TestCluster::with_workers(2);
    cluster.secret("db");
    cluster.service("web", Mode::Replicated(2), vec![TestCluster::grant("db", OnChange::Swap)]);
    cluster.service("api", Mode::Replicated(1), vec![TestCluster::grant("db", OnChange::Restart)]);
    let pinned = wardroom_state::model::service::Grant { pinned: Some(1), ..TestCluster::grant("db", OnChange::Swap) };
    cluster.service("old", Mode::Replicated(1), vec![pinned]);
    cluster.schedule();
    cluster.run_workers();
    cluster
}

fn db(state: &State) -> &Secret {
    &state.secrets()[&SecretId::new("db")]
}

fn rotate(cluster: &TestCluster, fingerprint: Option<[u8; 32]>) -> Wire {
    rotation(&cluster.state, db(&cluster.state), fingerprint, false, &health()).unwrap().proto
}

fn revoke(cluster: &TestCluster, version: Option<u32>) -> Wire {
    revocation(&cluster.state, db(&cluster.state), version, false, &health()).unwrap().proto
}

fn steps(plan: &Wire) -> Vec<(PlanAction, &str)> {
    plan.steps.iter().map(|step| (step.action(), step.subject.as_str())).collect()
}

fn texts(plan: &Wire, level: CheckLevel) -> String {
    let texts = plan.checks.iter().filter(|check| check.level() == level).map(|check| check.text.as_str());
    texts.collect::<Vec<_>>().join("\n")
}

#[test]
fn a_rotation_has_a_step_for_every_service_by_its_grant() {
    let plan = rotate(&cluster(), None);
    let mut found = steps(&plan);
    found.sort_by_key(|(action, _)| *action as i32);
    let wanted = [
        (PlanAction::Create, "version 2"),
        (PlanAction::Swap, "service web"),
        (PlanAction::Restart, "service api"),
        (PlanAction::Keep, "service old"),
        (PlanAction::Keep, "version 1"),
    ];
    assert_eq!(found, wanted);
    assert!(plan.runnable);
    assert_eq!(plan.leaves, ["host-w1", "host-w2"]);
    assert_eq!(plan.arrives, ["host-w1", "host-w2"]);
    assert!(plan.stays.is_empty());
}

#[test]
fn rotating_to_the_current_value_is_blocked_and_to_an_older_one_warned_about() {
    let mut cluster = cluster();
    let first = db(&cluster.state).versions[&1].fingerprint;
    let blocked = rotate(&cluster, Some(first));
    assert!(!blocked.runnable);
    assert!(texts(&blocked, CheckLevel::Blocked).contains("current version 1"));
    assert!(Plan { proto: blocked }.check_runnable().is_err());
    cluster.rotate("db");
    let warned = rotate(&cluster, Some(first));
    assert!(warned.runnable);
    assert!(texts(&warned, CheckLevel::Warn).contains("used before, in version 1"));
}

#[test]
fn workers_that_do_not_answer_keep_their_files() {
    let mut cluster = cluster();
    cluster.node_state("w2", NodeState::Down);
    let plan = revoke(&cluster, None);
    assert_eq!(
        (plan.leaves.as_slice(), plan.stays.as_slice()),
        (&["host-w1".to_owned()][..], &["host-w2".to_owned()][..])
    );
    assert!(texts(&plan, CheckLevel::Warn).contains("host-w2"));
    assert!(plan.runnable, "a revocation does not wait for silent workers");
}

#[test]
fn a_revocation_removes_grants_files_and_values() {
    let plan = revoke(&cluster(), None);
    let count = |action: PlanAction| plan.steps.iter().filter(|step| step.action() == action).count();
    assert_eq!((count(PlanAction::Cut), count(PlanAction::Erase), count(PlanAction::Destroy)), (3, 2, 1));
}

#[test]
fn a_second_revocation_is_blocked_with_the_state_s_error() {
    let mut cluster = cluster();
    let secret = SecretId::new("db");
    cluster.apply(wardroom_state::command::Command::RevokeSecret { secret, version: None, expected: None });
    assert!(texts(&revoke(&cluster, None), CheckLevel::Blocked).contains("is already revoked"));
    assert!(texts(&revoke(&cluster, Some(1)), CheckLevel::Blocked).contains("is already revoked"));
    assert!(revocation(&cluster.state, db(&cluster.state), Some(9), true, &health()).is_err());
}

#[test]
fn a_plan_is_bound_to_secret_services_and_placement() {
    let mut cluster = cluster();
    let before = rotate(&cluster, None).basis;
    assert_eq!(rotate(&cluster, None).basis, before, "the same state gives the same basis");
    assert_ne!(revoke(&cluster, None).basis, before, "another change has another basis");
    assert_ne!(revoke(&cluster, None).basis, revoke(&cluster, Some(1)).basis);
    cluster.secret("unrelated");
    assert_eq!(rotate(&cluster, None).basis, before);
    cluster.update("web", |spec| spec.mode = Mode::Replicated(3));
    let updated = rotate(&cluster, None).basis;
    assert_ne!(updated, before);
    cluster.schedule();
    assert_ne!(rotate(&cluster, None).basis, updated, "a task was added");
}

#[test]
fn without_a_quorum_a_plan_is_blocked() {
    let cluster = cluster();
    let health = Health { unreachable: vec!["m1".into()], ..health() };
    let plan = rotation(&cluster.state, db(&cluster.state), None, false, &health).unwrap().proto;
    assert!(!plan.runnable);
    let blocked = texts(&plan, CheckLevel::Blocked);
    assert!(blocked.contains("0 of 1 manager reachable"), "{blocked}");
}

#[test]
fn a_leader_with_a_quorum_needs_no_status_of_the_others() {
    let cluster = cluster();
    let health = Health { unreachable: vec!["m1".into()], is_leader_confirmed: true, ..health() };
    let plan = rotation(&cluster.state, db(&cluster.state), None, false, &health).unwrap().proto;
    assert!(plan.runnable);
    let warned = texts(&plan, CheckLevel::Warn);
    assert!(warned.contains("quorum: confirmed; no status yet from host-m1"), "{warned}");
}

#[test]
fn a_rotation_names_the_update_for_which_it_will_wait() {
    let mut cluster = cluster();
    cluster.update("web", |spec| spec.run.force += 1);
    cluster.update("old", |spec| spec.run.force += 1);
    cluster.round();
    let warnings = texts(&rotate(&cluster, None), CheckLevel::Warn);
    assert!(warnings.starts_with("api is down while its only task restarts"), "{warnings}");
    assert_eq!(warnings.split_once('\n').unwrap().1, "the rotation waits until the update of service web finishes");
}

#[test]
fn a_service_that_has_lost_its_grant_counts_until_its_update_is_complete() {
    let mut cluster = cluster();
    cluster.update("api", |spec| spec.grants.clear());
    cluster.update("api", |spec| spec.run.force += 1);
    assert!(texts(&rotate(&cluster, None), CheckLevel::Warn).contains("service api has lost its grant, but keeps"));
    assert!(steps(&revoke(&cluster, None)).contains(&(PlanAction::Cut, "service api")));
    cluster.settle_in_time();
    assert!(!steps(&revoke(&cluster, None)).contains(&(PlanAction::Cut, "service api")));
}

#[test]
fn tasks_that_an_update_removes_do_not_keep_its_service_up() {
    let cluster = cluster();
    let service = cluster.state.find_service("web").unwrap();
    for (replicas, is_down) in [(2, false), (1, true)] {
        let mut spec = service.spec.clone();
        (spec.mode, spec.run.force) = (Mode::Replicated(replicas), 1);
        let plan = update(&cluster.state, service, &spec, &health()).unwrap().proto;
        assert_eq!(plan.outages().count(), usize::from(is_down), "{plan:?}");
    }
}

#[test]
fn an_update_lists_added_and_removed_files() {
    let mut cluster = cluster();
    cluster.secret("key");
    let service = cluster.state.find_service("web").unwrap();
    let mut spec = service.spec.clone();
    spec.grants = vec![TestCluster::grant("key", OnChange::Swap)];
    spec.mode = Mode::Replicated(1);
    let plan = update(&cluster.state, service, &spec, &health()).unwrap().proto;
    let found = steps(&plan);
    let wanted =
        [(PlanAction::Erase, "secret db"), (PlanAction::Create, "secret key"), (PlanAction::Cut, "service web")];
    assert_eq!(found, wanted);
    let idle = update(&cluster.state, service, &service.spec, &health()).unwrap().proto;
    assert_eq!(steps(&idle), [(PlanAction::Keep, "service web")]);
}

#[test]
fn the_removal_of_a_grant_warns_if_a_program_has_read_its_file() {
    for (programs, warning) in [
        (
            Programs::ReadAgain,
            "web can fail without the file db; a server that starts without its file may ask for no password",
        ),
        (Programs::NeverRead, ""),
    ] {
        let mut cluster = cluster();
        cluster.programs = programs;
        cluster.run_workers();
        let web = cluster.state.find_service("web").unwrap();
        let spec = wardroom_state::model::service::ServiceSpec { grants: Vec::new(), ..web.spec.clone() };
        let plan = services::update(&cluster.state, web, &spec, &health()).unwrap().proto;
        assert_eq!(texts(&plan, CheckLevel::Warn), warning);
    }
}
