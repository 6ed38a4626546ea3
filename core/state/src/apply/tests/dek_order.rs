//! Tests that DEK orders are numbered, and refused when too many are unfinished.

use crate::command::Command;
use crate::model::keys::{DekOrderReason, UNFINISHED_ORDERS_MAX};
use crate::testing::{Script, expect, lock, record};

#[test]
fn an_order_records_its_reason_and_the_managers_that_must_fulfil_it() {
    let mut script = Script::new();
    let before = script.state.cluster().unwrap().version_index;
    expect(&script.play(Command::OrderDek), "cluster\ndek.rotate order 1 [ok] on demand, 1 manager owes it");
    let order = script.state.keys().dek_order(1).unwrap();
    assert_eq!((order.reason.clone(), order.index, order.at_ms), (DekOrderReason::Demand, 2, 1_002));
    assert_eq!((order.by.as_str(), order.is_finished()), ("admin:root", false));
    // The cluster's settings are unchanged, so plans made with them stay valid.
    assert_eq!(script.state.cluster().unwrap().version_index, before);
    script.play(Command::OrderDek);
    assert_eq!(script.state.keys().last_dek_order, 2);
    assert!(script.state.keys().dek_order(3).is_none() && script.state.pending_managers(3).is_empty());
}

#[test]
fn orders_are_refused_when_too_many_wait_for_a_lost_manager() {
    let mut script = Script::new();
    for _ in 0..UNFINISHED_ORDERS_MAX {
        script.play(Command::OrderDek);
    }
    let full = format!(
        "Precondition: {UNFINISHED_ORDERS_MAX} DEK rotations are waiting for harbour; start these managers, or demote \
         and remove them"
    );
    expect(&script.play(Command::OrderDek), &full);
    expect(&script.play(lock(2)), &full);
    // One report fulfils all orders.
    script.play(record("m1", 1, UNFINISHED_ORDERS_MAX as u64));
    assert_eq!(script.state.keys().unfinished_orders().count(), 0);
    expect(&script.play(Command::OrderDek), "cluster\ndek.rotate order 257 [ok] on demand, 1 manager owes it");
}
