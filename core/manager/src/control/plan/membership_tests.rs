//! Tests that plans for nodes and roots list moved tasks, lost files and blockers.

use std::collections::BTreeMap;

use wardroom_api::v1::{CheckLevel, Plan as Wire, PlanAction};
use wardroom_state::command::Command;
use wardroom_state::model::constraint::Constraint;
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::node::{Availability, Node, NodeState, Role};
use wardroom_state::model::service::{Mode, OnChange, ServiceSpec};

use super::*;
use crate::control::nodes::NodeChange;
use crate::membership::QuorumRisk;
use crate::reconcile::cluster_fixture::{Programs, TestCluster, node_id};

const NOTHING: NodeChange = NodeChange { availability: None, role: None, labels: None };

fn health() -> Health {
    Health { leader: "host-m1".into(), ..Health::default() }
}

/// `web` has two tasks and a secret, `everywhere` is global. Both run on `w1` and `w2`.
fn cluster() -> TestCluster {
    let mut cluster = TestCluster::with_workers(2);
    cluster.secret("db");
    cluster.service("web", Mode::Replicated(2), vec![TestCluster::grant("db", OnChange::Swap)]);
    cluster.service("everywhere", Mode::Global, Vec::new());
    cluster.schedule();
    cluster.run_workers();
    cluster
}

fn node<'a>(cluster: &'a TestCluster, name: &str) -> &'a Node {
    &cluster.state.nodes()[&node_id(name)]
}

fn update(cluster: &TestCluster, name: &str, change: &NodeChange) -> Wire {
    node_update(&cluster.state, node(cluster, name), change, None, &health()).proto
}

fn removal(cluster: &TestCluster, name: &str, force: bool) -> Wire {
    node_removal(&cluster.state, node(cluster, name), force, &health()).proto
}

fn steps(plan: &Wire) -> Vec<(PlanAction, &str)> {
    let steps = plan.steps.iter();
    steps.map(|step| (step.action(), step.subject.as_str())).collect()
}

fn texts(plan: &Wire, level: CheckLevel) -> String {
    let checks = plan.checks.iter().filter(|check| check.level() == level);
    checks.map(|check| check.text.as_str()).collect::<Vec<_>>().join("\n")
}

fn role(role: Role) -> NodeChange {
    NodeChange { role: Some(role), ..NOTHING }
}

#[test]
fn a_drain_moves_tasks_where_possible_and_ends_the_others() {
    let cluster = cluster();
    let drain = NodeChange { availability: Some(Availability::Drain), ..NOTHING };
    let plan = update(&cluster, "w1", &drain);
    let wanted =
        [(PlanAction::Cut, "node host-w1"), (PlanAction::Cut, "service everywhere"), (PlanAction::Move, "service web")];
    assert_eq!(steps(&plan), wanted);
    assert_eq!(plan.leaves, ["host-w1"]);
    assert!(plan.runnable);
    let pause = NodeChange { availability: Some(Availability::Pause), ..NOTHING };
    assert_eq!(steps(&update(&cluster, "w1", &pause)), [(PlanAction::Keep, "node host-w1")]);
    assert_eq!(steps(&update(&cluster, "w1", &NOTHING)), [(PlanAction::Keep, "node host-w1")]);
}

#[test]
fn draining_the_last_suitable_node_of_a_service_gives_a_warning() {
    let mut cluster = cluster();
    cluster.availability("w2", Availability::Pause);
    let drain = NodeChange { availability: Some(Availability::Drain), ..NOTHING };
    let plan = update(&cluster, "w1", &drain);
    assert!(texts(&plan, CheckLevel::Warn).contains("no other node is currently suitable for web"));
    assert!(steps(&plan).contains(&(PlanAction::Cut, "service web")));
}

#[test]
fn a_drain_does_not_promise_to_move_a_task_that_lacks_a_revoked_file() {
    let mut cluster = TestCluster::with_workers(2);
    cluster.programs = Programs::ReadAtStart;
    cluster.secret("db");
    cluster.service("web", Mode::Replicated(2), vec![TestCluster::grant("db", OnChange::Swap)]);
    cluster.settle();
    cluster.apply(Command::RevokeSecret { secret: SecretId::new("db"), version: None, expected: None });
    let drain = NodeChange { availability: Some(Availability::Drain), ..NOTHING };
    assert!(steps(&update(&cluster, "w1", &drain)).contains(&(PlanAction::Cut, "service web")));
}

#[test]
fn draining_the_only_node_that_runs_a_service_is_an_outage() {
    let mut cluster = cluster();
    let drain = NodeChange { availability: Some(Availability::Drain), ..NOTHING };
    assert_eq!(update(&cluster, "w1", &drain).outages().count(), 0);
    cluster.node_state("w2", NodeState::Down);
    let outages: Vec<String> = update(&cluster, "w1", &drain).outages().collect();
    let wanted = ["everywhere", "web"].map(|name| format!("{name} is down while no other node runs it"));
    assert_eq!(outages.iter().filter_map(|text| text.split(',').next()).collect::<Vec<_>>(), wanted);
}

#[test]
fn a_label_change_moves_tasks_whose_constraints_fail() {
    let mut cluster = cluster();
    let zone = |zone: &str| BTreeMap::from([("zone".to_owned(), zone.to_owned())]);
    cluster.apply(Command::SetLabels { node: node_id("w1"), labels: zone("eu") });
    cluster.update("web", |spec| {
        spec.constraints = vec![Constraint::parse("node.labels.zone!=us").unwrap()];
    });
    let relabel = |zone_name: &str| NodeChange { labels: Some(zone(zone_name)), ..NOTHING };
    let moved = update(&cluster, "w1", &relabel("us"));
    assert_eq!(steps(&moved), [(PlanAction::Swap, "node host-w1"), (PlanAction::Move, "service web")]);
    assert_eq!(moved.steps[0].detail, "labels zone=us");
    assert_eq!(steps(&update(&cluster, "w1", &relabel("fr"))), [(PlanAction::Swap, "node host-w1")]);
}

#[test]
fn constraints_that_exclude_all_running_tasks_are_an_outage() {
    let cluster = cluster();
    let outages = |name: &str, constraint: &str| {
        let service = cluster.state.find_service(name).unwrap();
        let spec = ServiceSpec { constraints: vec![Constraint::parse(constraint).unwrap()], ..service.spec.clone() };
        services::update(&cluster.state, service, &spec, &health()).unwrap().proto.outages().collect::<String>()
    };
    for name in ["web", "everywhere"] {
        assert!(outages(name, "node.labels.typo==yes").contains(wardroom_api::NO_READY_NODE), "{name}");
        assert_eq!(outages(name, "node.hostname==host-w1"), "", "{name}");
    }
}

#[test]
fn a_promotion_needs_an_address_and_shows_the_tolerated_losses() {
    let mut cluster = cluster();
    let refused = update(&cluster, "w1", &role(Role::Manager));
    assert!(!refused.runnable);
    assert!(texts(&refused, CheckLevel::Blocked).contains("has no advertise address"));
    cluster.apply(Command::SetNodeAddress { node: node_id("w1"), address: "w1:2377".into() });
    let plan = update(&cluster, "w1", &role(Role::Manager));
    assert!(plan.runnable, "{:?}", plan.checks);
    assert_eq!(steps(&plan), [(PlanAction::Create, "manager host-w1")]);
    assert!(texts(&plan, CheckLevel::Ok).contains("1 manager -> 2: can lose 0"));
    assert!(texts(&plan, CheckLevel::Warn).contains("an even number of managers"));
}

#[test]
fn a_demotion_is_refused_with_docker_s_text() {
    let mut cluster = cluster();
    let last = update(&cluster, "m1", &role(Role::Worker));
    assert_eq!(
        texts(&last, CheckLevel::Blocked),
        "attempting to demote the last manager of the swarm; first join or promote another manager"
    );
    cluster.apply(Command::SetDesiredRole { node: node_id("w1"), role: Role::Manager, raft_id: 9 });
    let called_off = update(&cluster, "w1", &role(Role::Worker));
    assert!(called_off.runnable && called_off.steps[0].detail.contains("cancelled"));
    cluster.apply(Command::SetRole { node: node_id("w1"), role: Role::Manager, certificate: None });
    let risk = QuorumRisk { reachable: 1, total: 2 };
    let demoted = node_update(&cluster.state, node(&cluster, "m1"), &role(Role::Worker), Some(&risk), &health()).proto;
    assert_eq!(
        texts(&demoted, CheckLevel::Blocked),
        "can't remove member from the raft: this would result in a loss of quorum"
    );
    assert!(texts(&demoted, CheckLevel::Warn).contains("1 of 2 other managers would be reachable"));
    let fine = update(&cluster, "m1", &role(Role::Worker));
    assert!(fine.runnable);
    assert!(texts(&fine, CheckLevel::Warn).contains("2 managers -> 1: can lose 0"));
}

#[test]
fn a_removal_is_refused_with_docker_s_text() {
    let mut cluster = cluster();
    let blocked = |plan: &Wire| texts(plan, CheckLevel::Blocked);
    assert_eq!(
        blocked(&removal(&cluster, "m1", true)),
        "node host-m1 is a cluster manager and is a member of the raft cluster. It must be demoted to worker before \
         removal"
    );
    assert_eq!(blocked(&removal(&cluster, "w1", false)), "node host-w1 is not down and can't be removed");
    let forced = removal(&cluster, "w1", true);
    assert!(forced.runnable && texts(&forced, CheckLevel::Warn).contains("removed while it is running"));
    cluster.node_state("w1", NodeState::Down);
    let plan = removal(&cluster, "w1", false);
    assert!(plan.runnable);
    assert_eq!(plan.stays, ["host-w1"], "the erasure of its file is never confirmed");
    assert!(texts(&plan, CheckLevel::Warn).contains("1 file on host-w1"));
    let moves = steps(&plan);
    assert_eq!(moves[0], (PlanAction::Destroy, "node host-w1"));
    assert!(moves.contains(&(PlanAction::Move, "service web")));
}

#[test]
fn a_plan_for_a_node_is_bound_to_the_node_and_the_request() {
    let mut cluster = cluster();
    let before = removal(&cluster, "w1", false).basis;
    assert_eq!(removal(&cluster, "w1", false).basis, before);
    assert_ne!(removal(&cluster, "w1", true).basis, before);
    assert_ne!(removal(&cluster, "w2", false).basis, before);
    cluster.secret("unrelated");
    assert_eq!(removal(&cluster, "w1", false).basis, before);
    cluster.node_state("w1", NodeState::Down);
    assert_ne!(removal(&cluster, "w1", false).basis, before);
}

#[test]
fn a_root_rotation_lists_nodes_that_renew_and_nodes_that_keep_the_old_root() {
    let mut cluster = cluster();
    cluster.node_state("w2", NodeState::Down);
    let plan = root_rotation(&cluster.state, 0, &health()).unwrap().proto;
    assert!(plan.runnable);
    assert_eq!(plan.arrives, ["host-m1", "host-w1"]);
    assert_eq!(plan.stays, ["host-w2"]);
    assert!(steps(&plan).contains(&(PlanAction::Keep, "node host-w2")));
    assert!(texts(&plan, CheckLevel::Warn).contains("1 node is unreachable"));
    cluster.node_state("w2", NodeState::Ready);
    let all = root_rotation(&cluster.state, 0, &health()).unwrap().proto;
    assert!(all.stays.is_empty() && texts(&all, CheckLevel::Ok).contains("all nodes are reachable"));
    assert!(root_rotation(&wardroom_state::State::default(), 0, &health()).is_err());
}
