//! Tests which managers count as finished, which are waited for, and which are named.

use wardroom_view::testing;

use super::*;

const TARGET: KeyTarget = KeyTarget { dek_order: 4, unlock_key_epoch: 3, locks: Some(true) };

/// Three managers and a worker during a DEK rotation that m1 has finished.
fn view() -> ClusterView {
    let mut view = ClusterView::default();
    for (id, role) in [("m1", Role::Manager), ("m2", Role::Manager), ("m10", Role::Manager), ("w", Role::Worker)] {
        let node =
            v1::Node { role: role.into(), state: NodeState::Ready.into(), ..testing::node(id, format!("host-{id}")) };
        view.nodes.insert(id.into(), node);
    }
    let keys = |id: &str, epoch: u32, dek: u32| v1::ManagerKeys {
        node_id: id.into(),
        unlock_key_epoch: epoch,
        locks: epoch > 1,
        dek_epoch: dek,
        at_ms: 70,
        ..v1::ManagerKeys::default()
    };
    let order = v1::DekOrder {
        number: 4,
        done: vec![v1::DekOrderDone { node_id: "m1".into(), at_ms: 60 }],
        owing: vec!["m10".into(), "m2".into()],
        ..v1::DekOrder::default()
    };
    view.cluster = Some(v1::Cluster {
        keys: Some(v1::ClusterKeys {
            unlock_key_epoch: 3,
            managers: vec![keys("m1", 3, 5), keys("m10", 2, 4), keys("m2", 1, 3)],
            orders: vec![order],
            ..v1::ClusterKeys::default()
        }),
        ..v1::Cluster::default()
    });
    view
}

fn says(view: &mut ClusterView, id: &str, step: &str, trouble: &str) {
    let status = v1::ManagerStatus {
        node_id: id.into(),
        keys: Some(v1::KeyStatus { step: step.into(), trouble: trouble.into(), ..v1::KeyStatus::default() }),
        ..v1::ManagerStatus::default()
    };
    view.managers.insert(id.into(), status);
}

fn keys(view: &mut ClusterView) -> &mut v1::ClusterKeys {
    view.cluster.as_mut().unwrap().keys.as_mut().unwrap()
}

#[test]
fn the_progress_of_each_manager_comes_from_the_cluster() {
    let mut view = view();
    says(&mut view, "m2", "snapshot", "");
    view.unreachable_managers.insert("m10".into(), "connection refused".into());
    let parts = key_progress(&view, TARGET);
    assert_eq!(parts.text(), "1 of 3 managers done, host-m2: snapshot, host-m10: down");
    assert_eq!(
        parts.pending_text(),
        "host-m2 is at step snapshot: DEK epoch 3, requires no unlock key; \
         host-m10 is down: DEK epoch 4, requires the unlock key of epoch 2"
    );
    assert_eq!(parts.0[0].stage, Stage::Done(60), "the time at which the cluster recorded it");
    assert_eq!(parts.0[0].finished_text(), "host-m1: DEK epoch 5, requires the unlock key of epoch 3");
    assert!(!parts.is_complete() && !parts.only_down_managers_left());
}

#[test]
fn managers_that_are_down_are_named_and_not_waited_for() {
    let mut view = view();
    view.nodes.remove("m2");
    view.nodes.get_mut("m10").unwrap().state = NodeState::Down.into();
    let parts = key_progress(&view, TARGET);
    assert!(parts.only_down_managers_left() && !parts.is_complete());
    let report = incomplete_error("the order 4 is given", &parts);
    assert_eq!(report.exit, Exit::Timeout);
    assert_eq!(
        report.message,
        "the order 4 is given: host-m10 is down: DEK epoch 4, requires the unlock key of epoch 2"
    );
}

#[test]
fn a_manager_that_cannot_continue_reports_its_error() {
    let mut view = view();
    says(&mut view, "m2", "purge", "the disk is full");
    assert!(key_progress(&view, TARGET).text().contains("host-m2: the disk is full"));
    assert!(key_progress(&view, TARGET).pending_text().contains("host-m2 cannot continue (the disk is full)"));
}

#[test]
fn a_dek_rotation_alone_requires_no_new_unlock_key() {
    let target = KeyTarget { unlock_key_epoch: 0, locks: None, ..TARGET };
    let mut view = view();
    keys(&mut view).orders[0].owing.clear();
    assert!(key_progress(&view, target).is_complete());
    assert!(!key_progress(&view, TARGET).is_complete(), "two managers need older unlock keys");
    // A finished DEK rotation is removed from the list later.
    keys(&mut view).orders.clear();
    let parts = key_progress(&view, target);
    assert!(parts.is_complete());
    assert_eq!(parts.json()[0]["done"], "1970-01-01T00:00:00.070Z");
}

#[test]
fn turning_autolock_off_waits_until_no_disk_needs_a_key() {
    let target = KeyTarget { dek_order: 0, unlock_key_epoch: 0, locks: Some(false) };
    let mut view = view();
    assert_eq!(key_progress(&view, target).pending().count(), 2);
    for manager in &mut keys(&mut view).managers {
        manager.locks = false;
    }
    assert!(key_progress(&view, target).is_complete());
    // A manager without recorded keys has not finished.
    keys(&mut view).managers.pop();
    assert_eq!(key_progress(&view, target).pending().count(), 1);
}

#[test]
fn a_view_without_managers_is_not_a_success() {
    let nothing = key_progress(&ClusterView::default(), TARGET);
    assert!(!nothing.is_complete() && !nothing.only_down_managers_left());
    assert!(incomplete_error("it is done", &nothing).message.contains("no manager has reported"));
}
