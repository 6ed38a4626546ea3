//! Tests of the task loop: it fills slots, removes surplus tasks and replaces ended ones, each once.

use wardroom_state::command::{Command, TaskChange};
use wardroom_state::model::constraint::Constraint;
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::node::{Availability, NodeState};
use wardroom_state::model::service::{Executor, Mode, OnChange, Port, Protocol, ServiceSpec};
use wardroom_state::model::task::TaskState;

use crate::reconcile::cluster_fixture::{TestCluster, node_id};
use crate::worklist::Scope;

/// Docker's default.
const RESTART_DELAY_MS: i64 = 5_000;

fn web(workers: u32, mode: Mode) -> TestCluster {
    let mut cluster = TestCluster::with_workers(workers);
    cluster.secret("db");
    cluster.service("web", mode, vec![TestCluster::grant("db", OnChange::Swap)]);
    cluster
}

/// Runs the loop until it proposes nothing more. Panics if it never stops.
fn settle(cluster: &mut TestCluster) {
    for _ in 0..20 {
        if cluster.schedule().is_empty() {
            return;
        }
        cluster.run_workers();
    }
    panic!("the task loop never stops proposing");
}

fn reap(cluster: &mut TestCluster) -> Vec<Command> {
    let reaped = crate::reconcile::reaper::decide(&cluster.state, &Scope::everything(&cluster.state));
    cluster.carry_out(reaped)
}

#[test]
fn replicas_are_spread_over_the_workers() {
    let mut cluster = web(2, Mode::Replicated(4));
    cluster.schedule();
    assert_eq!(cluster.placed(), ["web.1@w1", "web.2@w2", "web.3@w1", "web.4@w2"]);
    assert!(cluster.schedule().is_empty(), "the loop does not repeat its commands");
    assert!(cluster.live().iter().all(|task| task.files.len() == 1));
}

#[test]
fn a_second_service_is_placed_on_the_least_used_nodes() {
    let mut cluster = web(2, Mode::Replicated(1));
    cluster.schedule();
    cluster.service("api", Mode::Replicated(1), Vec::new());
    cluster.schedule();
    assert_eq!(cluster.placed(), ["api.1@w2", "web.1@w1"]);
}

#[test]
fn scaling_adds_and_removes_the_highest_slots() {
    let mut cluster = web(2, Mode::Replicated(1));
    settle(&mut cluster);
    cluster.update("web", |spec| spec.mode = Mode::Replicated(3));
    settle(&mut cluster);
    assert_eq!(cluster.live().len(), 3);
    cluster.update("web", |spec| spec.mode = Mode::Replicated(1));
    settle(&mut cluster);
    assert_eq!(cluster.placed(), ["web.1@w1"]);
    let removed = cluster.tasks().into_iter().filter(|task| task.desired == TaskState::Remove).count();
    assert_eq!(removed, 2);
}

#[test]
fn a_global_service_runs_on_every_worker_and_no_manager() {
    let mut cluster = web(3, Mode::Global);
    settle(&mut cluster);
    assert_eq!(cluster.placed(), ["web.w1@w1", "web.w2@w2", "web.w3@w3"]);
}

#[test]
fn without_a_ready_worker_tasks_wait_and_are_placed_later() {
    let mut cluster = web(1, Mode::Replicated(1));
    cluster.node_state("w1", NodeState::Down);
    settle(&mut cluster);
    assert_eq!(cluster.placed(), ["web.1@-"]);
    cluster.node_state("w1", NodeState::Ready);
    settle(&mut cluster);
    assert_eq!(cluster.placed(), ["web.1@w1"]);
}

#[test]
fn a_failed_task_is_replaced_after_the_delay() {
    let mut cluster = web(1, Mode::Replicated(1));
    settle(&mut cluster);
    let first = cluster.live()[0].id.clone();
    cluster.fail(&first);
    assert_eq!((cluster.schedule(), cluster.waits_ms()), (Vec::new(), Some(RESTART_DELAY_MS.unsigned_abs().into())));
    cluster.wait_ms(RESTART_DELAY_MS);
    settle(&mut cluster);
    assert_eq!(cluster.placed(), ["web.1@w1"]);
    assert_ne!(cluster.live()[0].id, first);
    assert_eq!(cluster.state.tasks()[&first].desired, TaskState::Shutdown);
}

#[test]
fn tasks_of_a_node_that_is_down_are_orphaned_and_replaced() {
    let mut cluster = web(2, Mode::Replicated(2));
    settle(&mut cluster);
    cluster.node_state("w2", NodeState::Down);
    settle(&mut cluster);
    assert_eq!(cluster.placed(), ["web.1@w1", "web.2@w1"]);
    let left = cluster.tasks().into_iter().filter(|task| task.status.state == TaskState::Orphaned).count();
    assert_eq!(left, 1);
    let erasure_pending =
        cluster.state.file_records().values().filter(|file_record| file_record.erasure_pending).count();
    assert_eq!(erasure_pending, 1, "the lost node still owes a receipt");
}

#[test]
fn a_drained_node_loses_its_tasks_and_a_paused_node_keeps_them() {
    let mut cluster = web(2, Mode::Replicated(2));
    settle(&mut cluster);
    cluster.availability("w1", Availability::Pause);
    assert!(cluster.schedule().is_empty());
    cluster.availability("w1", Availability::Drain);
    let commands = cluster.schedule();
    assert!(matches!(&commands[..], [Command::ChangeTasks { changes }]
        if matches!(&changes[..], [TaskChange::Desire { desired: TaskState::Shutdown, .. }])));
    assert!(cluster.schedule().is_empty(), "the replacement waits until the old task has ended");
    cluster.run_workers();
    settle(&mut cluster);
    assert_eq!(cluster.placed(), ["web.1@w2", "web.2@w2"]);
}

#[test]
fn a_global_service_runs_again_on_a_node_that_is_no_longer_drained() {
    let mut cluster = web(2, Mode::Global);
    settle(&mut cluster);
    cluster.availability("w1", Availability::Drain);
    settle(&mut cluster);
    assert_eq!(cluster.placed(), ["web.w2@w2"]);
    cluster.availability("w1", Availability::Active);
    settle(&mut cluster);
    assert_eq!(cluster.placed(), ["web.w1@w1", "web.w2@w2"]);
}

#[test]
fn tasks_of_a_removed_service_are_removed() {
    let mut cluster = web(2, Mode::Replicated(2));
    settle(&mut cluster);
    cluster.apply(Command::RemoveService { id: wardroom_state::model::ids::ServiceId::new("web") });
    settle(&mut cluster);
    cluster.run_workers();
    assert!(cluster.live().is_empty());
    reap(&mut cluster);
    assert!(cluster.tasks().is_empty());
}

#[test]
fn a_task_is_not_started_without_all_of_its_files() {
    let mut cluster = web(1, Mode::Replicated(1));
    let secret = SecretId::new("db");
    cluster.apply(Command::RevokeSecret { secret, version: Some(1), expected: None });
    settle(&mut cluster);
    assert_eq!(cluster.placed(), ["web.1@-"]);
    cluster.rotate("db");
    settle(&mut cluster);
    assert_eq!(cluster.placed(), ["web.1@w1"]);
    assert_eq!(cluster.live()[0].files[0].version, 2);
}

#[test]
fn old_tasks_are_removed_by_slot_unless_they_owe_a_receipt() {
    let mut cluster = web(1, Mode::Replicated(1));
    for _ in 0..8 {
        settle(&mut cluster);
        let task = cluster.live()[0].id.clone();
        cluster.fail(&task);
        // Repeated failures have increased the delay.
        cluster.wait_ms(60_000);
    }
    reap(&mut cluster);
    assert_eq!(cluster.tasks().len(), 5);
    assert_eq!(reap(&mut cluster), []);

    let mut cluster = web(2, Mode::Replicated(2));
    settle(&mut cluster);
    cluster.node_state("w2", NodeState::Down);
    settle(&mut cluster);
    cluster.apply(Command::RemoveService { id: wardroom_state::model::ids::ServiceId::new("web") });
    cluster.run_workers();
    reap(&mut cluster);
    assert_eq!(cluster.tasks().len(), 1, "the lost node still owes a receipt");
    cluster.node_state("w2", NodeState::Ready);
    cluster.run_workers();
    reap(&mut cluster);
    assert_eq!(cluster.tasks().len(), 0);
}

fn only_on(value: &str, equal: bool) -> Constraint {
    Constraint { key: "node.hostname".into(), equal, value: value.into() }
}

fn waits(cluster: &TestCluster) -> Vec<String> {
    let waiting = cluster.live().into_iter().filter(|task| task.node.is_none());
    waiting.map(|task| task.status.message.clone()).collect()
}

#[test]
fn tasks_run_only_on_nodes_that_satisfy_the_constraints() {
    let mut cluster = TestCluster::with_workers(3);
    cluster.service("web", Mode::Replicated(2), Vec::new());
    cluster.update("web", |spec| spec.constraints = vec![only_on("HOST-w[23]", true)]);
    settle(&mut cluster);
    assert_eq!(
        waits(&cluster),
        vec!["no suitable node (scheduling constraints not satisfied on 3 nodes: node.hostname==HOST-w[23])"; 2],
        "brackets are not a pattern"
    );
    cluster.update("web", |spec| spec.constraints = vec![only_on("host-w1", false)]);
    settle(&mut cluster);
    assert_eq!(cluster.placed(), ["web.1@w2", "web.2@w3"]);
    assert!(cluster.live().iter().all(|task| task.status.message.is_empty()));
}

#[test]
fn a_waiting_task_lists_the_unsuitable_nodes() {
    let mut cluster = TestCluster::with_workers(3);
    cluster.node_state("w3", NodeState::Down);
    cluster.availability("w2", Availability::Pause);
    cluster.service("web", Mode::Replicated(1), Vec::new());
    cluster.update("web", |spec| spec.constraints = vec![only_on("nowhere", true)]);
    settle(&mut cluster);
    assert_eq!(
        waits(&cluster),
        ["no suitable node (2 nodes not available for new tasks: host-w2 is paused, host-w3 is down; \
             scheduling constraints not satisfied on 1 node: node.hostname==nowhere)"]
    );
}

#[test]
fn a_node_that_no_longer_satisfies_the_constraints_loses_its_tasks() {
    let mut cluster = TestCluster::with_workers(2);
    cluster.service("all", Mode::Global, Vec::new());
    settle(&mut cluster);
    assert_eq!(cluster.placed(), ["all.w1@w1", "all.w2@w2"]);
    cluster.update("all", |spec| spec.constraints = vec![only_on("host-w1", false)]);
    settle(&mut cluster);
    assert_eq!(cluster.placed(), ["all.w2@w2"]);
}

/// Each round must decide the same as one that looks at everything: see [`TestCluster::round`].
#[test]
fn a_change_of_a_node_concerns_every_service_that_it_affects() {
    let mut cluster = web(3, Mode::Replicated(3));
    cluster.service("all", Mode::Global, Vec::new());
    cluster.service("one", Mode::Replicated(2), Vec::new());
    cluster.update("one", |spec| {
        spec.constraints = vec![only_on("host-w2", true)];
        spec.max_per_node = 1;
    });
    cluster.settle_in_time();
    for state in [NodeState::Down, NodeState::Ready] {
        cluster.node_state("w2", state);
        cluster.settle_in_time();
    }
    for availability in [Availability::Drain, Availability::Pause, Availability::Active] {
        cluster.availability("w2", availability);
        cluster.settle_in_time();
    }
    cluster.apply(Command::RemoveNode { node: node_id("w3"), force: true });
    cluster.settle_in_time();
    let placed = cluster.placed();
    assert_eq!(
        (placed.len(), &placed[..4]),
        (7, &["all.w1@w1", "all.w2@w2", "one.1@w2", "one.2@-"].map(String::from)[..])
    );
}

#[test]
fn a_manager_with_an_agent_runs_tasks() {
    let mut cluster = TestCluster::with_workers_that(1, |node| node.runs_tasks = true);
    cluster.service("all", Mode::Global, Vec::new());
    settle(&mut cluster);
    assert_eq!(cluster.placed(), ["all.m1@m1", "all.w1@w1"]);
}

#[test]
fn the_tasks_of_a_removed_node_are_replaced_at_once() {
    let mut cluster = web(2, Mode::Replicated(2));
    settle(&mut cluster);
    cluster.apply(Command::RemoveNode { node: node_id("w2"), force: true });
    settle(&mut cluster);
    assert_eq!(cluster.placed(), ["web.1@w1", "web.2@w1"]);
}

#[test]
fn a_node_runs_no_more_tasks_of_a_service_than_its_limit_allows() {
    let mut cluster = TestCluster::with_workers(2);
    cluster.service("web", Mode::Replicated(3), Vec::new());
    cluster.update("web", |spec| spec.max_per_node = 1);
    settle(&mut cluster);
    assert_eq!(cluster.placed(), ["web.1@w1", "web.2@w2", "web.3@-"]);
    assert_eq!(waits(&cluster), ["no suitable node (max replicas per node limit exceed on 2 nodes)"]);
    cluster.update("web", |spec| spec.max_per_node = 2);
    settle(&mut cluster);
    assert_eq!(cluster.placed(), ["web.1@w1", "web.2@w2", "web.3@w1"]);
}

#[test]
fn a_port_of_a_node_is_published_by_one_task_only() {
    let mut cluster = TestCluster::with_workers(2);
    let publish = |spec: &mut ServiceSpec| {
        spec.run.executor = Executor::Container;
        spec.run.image = "web".into();
        spec.run.ports = vec![Port { published: 8_080, target: 80, protocol: Protocol::Tcp }];
    };
    for name in ["web", "api"] {
        cluster.service(name, Mode::Replicated(0), Vec::new());
        cluster.update(name, publish);
    }
    cluster.update("web", |spec| spec.mode = Mode::Replicated(1));
    settle(&mut cluster);
    cluster.update("api", |spec| spec.mode = Mode::Replicated(2));
    settle(&mut cluster);
    assert_eq!(cluster.placed(), ["api.1@w2", "api.2@-", "web.1@w1"]);
    assert_eq!(waits(&cluster), ["no suitable node (host-mode port already in use on 2 nodes: 8080/tcp)"]);
    // The port is free once the task that publishes it has ended.
    cluster.update("web", |spec| spec.mode = Mode::Replicated(0));
    settle(&mut cluster);
    assert_eq!(cluster.placed(), ["api.1@w2", "api.2@w1"]);
}

#[test]
fn the_message_of_a_cluster_without_workers_names_the_join_command() {
    let mut cluster = web(0, Mode::Replicated(1));
    settle(&mut cluster);
    assert!(waits(&cluster)[0].contains("`wardroom swarm join-token worker`"));
}
