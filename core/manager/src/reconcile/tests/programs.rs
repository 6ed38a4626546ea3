//! Tests that a rotation harms no program: not those of a files service, and not one that runs once.

use wardroom_state::model::rotation::RotationPhase;
use wardroom_state::model::service::{Executor, OnChange, Reload, RestartCondition, RunSpec};

use crate::reconcile::cluster_fixture::{Programs, TestCluster};

fn three_units() -> TestCluster {
    TestCluster::with_web(Programs::ReadAgain, 3, &[("db", OnChange::Auto)], |spec| {
        spec.run =
            RunSpec { executor: Executor::Files, reload: Some(Reload::Unit("app".into())), ..RunSpec::default() };
    })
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
