//! Tests that a rotation harms no program: not those of a files service, and not one that runs once.

use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::Availability;
use wardroom_state::model::rotation::RotationPhase;
use wardroom_state::model::service::{Executor, Mode, OnChange, Reload, RestartCondition, RollOrder, RunSpec};

use crate::reconcile::cluster_fixture::{Programs, TestCluster};

fn unit() -> RunSpec {
    RunSpec { executor: Executor::Files, reload: Some(Reload::Unit("app".into())), ..RunSpec::default() }
}

fn three_units() -> TestCluster {
    TestCluster::with_web(Programs::ReadAgain, 3, &[("db", OnChange::Auto)], |spec| spec.run = unit())
}

#[test]
fn a_task_waits_for_its_machine_instead_of_joining_another() {
    let mut cluster = TestCluster::with_workers(3);
    cluster.secret("db");
    cluster.service("web", Mode::Replicated(3), vec![TestCluster::grant("db", OnChange::Auto)]);
    cluster.update("web", |spec| spec.run = unit());
    cluster.settle_in_time();
    let nodes = |cluster: &TestCluster| {
        let mut nodes: Vec<String> = cluster.live().iter().flat_map(|task| &task.node).map(NodeId::to_string).collect();
        nodes.sort();
        nodes
    };
    cluster.availability("w1", Availability::Drain);
    cluster.settle_in_time();
    assert_eq!(nodes(&cluster), ["w2", "w3"]);
    let id = cluster.rotate("db");
    cluster.settle_in_time();
    assert_eq!(cluster.phase(&id), RotationPhase::Done);
    for order in [RollOrder::StopFirst, RollOrder::StartFirst] {
        let outdated = cluster.live_ids();
        cluster.update("web", |spec| {
            spec.update.order = order;
            spec.run.env.push(format!("{order:?}=1"));
        });
        cluster.settle_in_time();
        assert!(cluster.live_ids().iter().all(|id| !outdated.contains(id)), "{order:?}");
    }
    cluster.availability("w1", Availability::Active);
    cluster.settle_in_time();
    assert_eq!(nodes(&cluster), ["w1", "w2", "w3"]);
}

#[test]
fn units_get_a_version_and_lose_it_one_by_one() {
    let mut cluster = three_units();
    let id = cluster.rotate("db");
    for versions in [[2, 1, 1], [2, 2, 1], [2, 2, 2]] {
        cluster.settle();
        assert_eq!(cluster.versions("db"), versions);
        cluster.wait_ms(5_000);
    }
    let last = cluster.live_ids().remove(2);
    cluster.report_health(&last, "starting");
    cluster.wait_ms(60_000);
    cluster.rounds();
    assert_eq!(cluster.phase(&id), RotationPhase::Verifying, "only the worker can end the trial");
    cluster.report_health(&last, "unit app has exited");
    cluster.rounds();
    assert_eq!(cluster.versions("db"), [2, 2, 1], "the failed unit goes first");
    cluster.settle_in_time();
    assert_eq!((cluster.phase(&id), cluster.versions("db")), (RotationPhase::RolledBack, vec![1; 3]));
}

/// Adds a service that reloads the unit `app` on three nodes, and a secret with the same name.
fn add_unit_service(cluster: &mut TestCluster, name: &str) {
    cluster.secret(name);
    cluster.service(name, Mode::Replicated(0), vec![TestCluster::grant(name, OnChange::Auto)]);
    let reload = Some(Reload::Unit("app".into()));
    cluster.update(name, |spec| {
        spec.run = RunSpec { executor: Executor::Files, reload, ..RunSpec::default() };
        (spec.mode, spec.update.monitor_ms) = (Mode::Replicated(3), 5_000);
    });
}

#[test]
fn a_new_service_reaches_its_units_one_by_one_while_they_work() {
    let mut cluster = TestCluster::with_workers(3);
    add_unit_service(&mut cluster, "web");
    cluster.settle();
    let first = cluster.live_ids().remove(0);
    cluster.report_health(&first, "unit app has exited");
    cluster.wait_ms(60_000);
    cluster.rounds();
    assert_eq!(cluster.live_ids().len(), 1);
    cluster.rotate("web");
    cluster.rounds();
    assert_eq!(cluster.versions("web"), [2], "the repair does not wait for the missing tasks");
    cluster.report_health(&first, "healthy");
    cluster.settle();
    for count in [2, 3] {
        cluster.wait_ms(5_000);
        cluster.settle();
        assert_eq!(cluster.live_ids().len(), count);
    }
}

#[test]
fn services_with_the_same_unit_rotate_one_after_the_other() {
    let mut cluster = TestCluster::with_workers(3);
    for name in ["web", "tls"] {
        add_unit_service(&mut cluster, name);
    }
    cluster.settle_in_time();
    let first = cluster.rotate("web");
    cluster.wait_ms(1);
    let second = cluster.rotate("tls");
    for _ in 0..3 {
        cluster.settle();
        assert_eq!(cluster.versions("tls"), [1; 3]);
        cluster.wait_ms(5_000);
    }
    cluster.settle_in_time();
    assert_eq!([cluster.phase(&first), cluster.phase(&second)], [RotationPhase::Done; 2]);
}

#[test]
fn a_rollback_ends_once_the_unit_is_back() {
    let mut cluster = three_units();
    let (id, first) = (cluster.rotate("db"), cluster.live_ids().remove(0));
    cluster.settle();
    cluster.report_health(&first, "unit app has exited");
    cluster.rounds();
    cluster.run_workers();
    for (health, phase) in [("starting", RotationPhase::RollingBack), ("healthy", RotationPhase::RolledBack)] {
        cluster.report_health(&first, health);
        cluster.rounds();
        assert_eq!(cluster.phase(&id), phase);
    }
}

#[test]
fn a_grant_that_crashes_a_unit_reaches_no_other() {
    let mut cluster = three_units();
    cluster.secret("key");
    cluster.update("web", |spec| spec.grants.push(TestCluster::grant("key", OnChange::Auto)));
    cluster.settle();
    cluster.report_health(&cluster.live_ids()[0], "unit app has exited");
    cluster.settle_in_time();
    assert_eq!(cluster.versions("key"), [1]);
}

#[test]
fn a_rotation_says_that_a_paused_update_holds_its_units() {
    let mut cluster = three_units();
    cluster.secret("key");
    cluster.update("web", |spec| spec.grants.push(TestCluster::grant("key", OnChange::Auto)));
    cluster.settle();
    let first = cluster.live_ids().remove(0);
    cluster.report_health(&first, "unit app has exited");
    cluster.settle_in_time();
    cluster.report_health(&first, "healthy");
    let id = cluster.rotate("db");
    cluster.settle_in_time();
    assert_eq!(cluster.versions("db"), [2, 1, 1]);
    assert_eq!(cluster.state.rotations()[&id].message, "waits for the update of service web, which is paused");
}

#[test]
fn a_resumed_update_hands_out_the_version_that_has_repaired_a_unit() {
    let mut cluster = three_units();
    cluster.secret("key");
    cluster.update("web", |spec| spec.grants.push(TestCluster::grant("key", OnChange::Auto)));
    cluster.settle();
    let first = cluster.live_ids().remove(0);
    cluster.report_health(&first, "unit app has exited");
    cluster.settle_in_time();
    cluster.rotate("key");
    cluster.rounds();
    cluster.report_health(&first, "starting");
    cluster.settle();
    cluster.report_health(&first, "healthy");
    cluster.update("web", |spec| spec.run.force += 1);
    for _ in 0..10 {
        cluster.settle();
        assert!(!cluster.versions("key").contains(&1), "{:?}", cluster.versions("key"));
        cluster.wait_ms(5_000);
    }
    assert_eq!(cluster.versions("key"), [2; 3]);
}

#[test]
fn a_task_that_runs_once_is_neither_interrupted_nor_repeated() {
    for on_change in [OnChange::Auto, OnChange::Restart] {
        let mut cluster = TestCluster::with_web(Programs::ReadAtStart, 1, &[("db", on_change)], |spec| {
            spec.restart.condition = RestartCondition::None;
        });
        let before = cluster.live_ids();
        let id = cluster.rotate("db");
        cluster.settle_in_time();
        assert_eq!((cluster.phase(&id), &cluster.live_ids()), (RotationPhase::Done, &before));
        cluster.rotate("db");
        cluster.settle();
        cluster.fail(&before[0]);
        cluster.settle_in_time();
        assert_eq!(cluster.live_ids(), []);
    }
}

#[test]
fn a_rotation_waits_for_the_replacement_of_a_task_that_is_stopping() {
    let mut cluster = TestCluster::with_web(Programs::ReadAtStart, 1, &[("db", OnChange::Auto)], |_| {});
    let task = cluster.live()[0].id.clone();
    let id = cluster.rotate("db");
    cluster.settle();
    cluster.wait_ms(5_000);
    cluster.rounds();
    // Once the processes with the old value have ended, the new one counts as read.
    cluster.programs = Programs::ReadAgain;
    cluster.read_files(&cluster.state.tasks()[&task].clone(), false);
    cluster.rounds();
    assert_eq!((cluster.live_ids(), cluster.phase(&id)), (Vec::new(), RotationPhase::Rolling));
}
