//! Tests that the managers' progress is recorded, and that removed managers are no longer waited for.

use crate::command::Command;
use crate::model::ids::NodeId;
use crate::model::keys::FINISHED_ORDERS_KEPT;
use crate::model::node::Role;
use crate::testing::{Script, admit, desire_role, expect, joiner, keep, lock, record, set_role};

/// A cluster with the managers harbour and onyx.
fn two_managers() -> Script {
    let mut script = Script::new();
    script.play(admit(&joiner("m2", "onyx", 7), 2));
    script
}

fn owing(script: &Script, order: u64) -> Vec<String> {
    let owing = script.state.pending_managers(order);
    owing.iter().map(ToString::to_string).collect()
}

#[test]
fn the_last_manager_finishes_an_order() {
    let mut script = two_managers();
    script.play(Command::OrderDek);
    script.play(Command::OrderDek);
    expect(&script.play(record("m1", 1, 0)), "cluster");
    // A repeated report changes nothing.
    expect(&script.play(record("m1", 1, 0)), "");
    assert_eq!(owing(&script, 1), ["m1", "m2"]);
    expect(&script.play(record("m1", 1, 2)), "cluster");
    assert_eq!(owing(&script, 2), ["m2"]);
    assert_eq!(script.state.keys().dek_order(1).unwrap().done[&NodeId::new("m1")], 1_007);
    expect(&script.play(record("m2", 1, 1)), "cluster\ndek.done order 1 [ok] on demand: harbour, onyx");
    assert_eq!(script.state.keys().dek_order(1).unwrap().finished_at_ms, 1_008);
    assert_eq!(owing(&script, 2), ["m2"]);
    let keys = &script.state.keys().managers[&NodeId::new("m2")];
    assert_eq!((keys.dek_epoch, keys.dek_order, keys.at_ms), (2, 1, 1_008));
}

#[test]
fn a_manager_with_an_older_keyring_must_fulfil_the_order_again() {
    let mut script = two_managers();
    script.play(Command::OrderDek);
    script.play(record("m1", 1, 1));
    script.play(record("m1", 1, 0));
    assert_eq!(owing(&script, 1), ["m1", "m2"]);
    assert!(script.state.keys().dek_order(1).unwrap().done.is_empty());
}

#[test]
fn reports_about_unknown_orders_and_keys_are_refused() {
    let mut script = two_managers();
    expect(
        &script.play(record("m1", 1, 1)),
        "Conflict: node harbour reports that it has fulfilled DEK order 1, which does not exist in this cluster; check \
         that node",
    );
    expect(
        &script.play(record("m1", 2, 0)),
        "Conflict: node harbour reports that it has an unlock key of epoch 2, which does not exist in this cluster; \
         check that node",
    );
    script.play(lock(2));
    expect(
        &script.play(record("m1", 2, 0)),
        "Conflict: node harbour reports that it has an unlock key of epoch 2, which does not exist in this cluster; \
         check that node",
    );
    expect(&script.play(record("n1", 1, 0)), "Conflict: node ember is not a manager and has no keys; plan again");
    expect(&script.play(record("n9", 1, 0)), "NotFound: node n9 not found");
}

#[test]
fn orders_do_not_wait_for_demoted_managers_or_new_ones() {
    let mut script = two_managers();
    script.play(lock(2));
    script.play(keep(2));
    script.play(record("m1", 2, 1));
    script.play(record("m2", 1, 0));
    script.play(desire_role("m2", Role::Worker, 0));
    assert_eq!(owing(&script, 1), ["m2"]);
    expect(
        &script.play(set_role("m2", Role::Worker)),
        "cluster
         node m2
         node.role onyx [ok] manager -> worker
         dek.done order 1 [ok] autolock was turned on: harbour",
    );
    assert!(!script.state.keys().managers.contains_key(&NodeId::new("m2")));
    // A finished order stays finished when managers join.
    script.play(desire_role("m2", Role::Manager, 8));
    assert!(owing(&script, 1).is_empty());
    // A node that is being promoted already has a log.
    script.play(Command::OrderDek);
    assert_eq!(owing(&script, 2), ["m1", "m2"]);
}

#[test]
fn a_forced_new_cluster_does_not_wait_for_removed_managers() {
    let mut script = two_managers();
    script.play(Command::OrderDek);
    script.play(record("m1", 1, 1));
    let survivor = script.state.nodes()[&NodeId::new("m1")].clone();
    expect(
        &script.play(Command::ForceNewCluster { node: survivor }),
        "cluster
         -node m2
         node.rm onyx [ok] 0 tasks left, 0 erasure receipts never came, as a new cluster was forced
         cluster.force-new harbour [ok] the only manager; 1 other manager removed
         dek.done order 1 [ok] on demand: harbour",
    );
    script.play(Command::OrderDek);
    // New storage does not have the old keys, so the orders must be fulfilled again.
    let mut renewed = script.state.nodes()[&NodeId::new("m1")].clone();
    renewed.raft_id = 9;
    script.play(record("m1", 1, 1));
    script.play(Command::ForceNewCluster { node: renewed });
    assert!(script.state.keys().managers.is_empty());
    assert_eq!(owing(&script, 2), ["m1"]);
}

#[test]
fn old_finished_orders_are_deleted_and_unfinished_ones_kept() {
    let mut script = two_managers();
    let most = FINISHED_ORDERS_KEPT as u64;
    for _ in 0..most + 3 {
        script.play(Command::OrderDek);
    }
    script.play(record("m1", 1, most + 3));
    script.play(record("m2", 1, most + 2));
    let numbers: Vec<u64> = script.state.keys().dek_orders.iter().map(|order| order.number).collect();
    assert_eq!(numbers, (3..=most + 3).collect::<Vec<_>>());
    assert_eq!(owing(&script, most + 3), ["m2"]);
}
