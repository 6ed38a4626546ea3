//! Tests that autolock can be turned on and off, and that unlock keys are kept while a manager needs them.

use crate::command::{Command, NewUnlockKey};
use crate::model::node::Role;
use crate::testing::{Script, admit, desire_role, expect, joiner, keep, lock, no_lock, record, set_role, unlock_key};

#[test]
fn autolock_needs_a_new_key_and_changes_no_disk_until_it_is_confirmed() {
    let mut script = Script::new();
    expect(&script.play(no_lock()), "");
    expect(&script.play(lock(2)), "cluster\ncluster.autolock demo [ok] off -> on: unlock key epoch 2");
    let keys = script.state.keys();
    let record = keys.unlock_key.as_ref().unwrap();
    assert_eq!((record.epoch, record.check, record.since_ms), (2, [2; 4], 1_003));
    assert_eq!((record.by.as_str(), &record.encrypted[..]), ("admin:root", &[2; 40][..]));
    // The first key is on the disks in clear, so it is not kept.
    assert!(keys.earlier_unlock_keys.is_empty());
    assert!(script.state.cluster().unwrap().autolock);
    expect(&script.play(Command::SetLock { autolock: true, unlock_key: None, expected: None }), "");
    expect(&script.play(no_lock()), "cluster\ncluster.autolock demo [ok] on -> off");
    assert_eq!(script.state.keys().last_dek_order, 0, "no disk changes, because the key was not confirmed");
    expect(&script.play(keep(2)), "Precondition: cannot rotate because autolock is not turned on");
    expect(&script.play(lock(3)), "cluster\ncluster.autolock demo [ok] off -> on: unlock key epoch 3");
    assert!(script.state.keys().encrypted_unlock_key(2).is_none(), "the key was not confirmed");
    script.play(keep(3));
    script.play(no_lock());
    // A manager that was down in the meantime still needs the earlier key.
    script.play(lock(4));
    assert_eq!(script.state.keys().encrypted_unlock_key(3).unwrap()[..], [3; 40]);
}

#[test]
fn invalid_key_rotations_are_refused_as_in_docker() {
    let mut script = Script::new();
    let off = || Command::SetLock { autolock: false, unlock_key: Some(unlock_key(2)), expected: None };
    expect(&script.play(off()), "Precondition: cannot rotate because autolock is not turned on");
    let bare = Command::SetLock { autolock: true, unlock_key: None, expected: None };
    let missing =
        "Invalid: autolock needs a new sealed unlock key; initialize the cluster, then turn on autolock with a new key";
    expect(&script.play(bare), missing);
    let empty = Command::SetLock {
        autolock: true,
        unlock_key: Some(NewUnlockKey { encrypted: Vec::new().into(), ..unlock_key(2) }),
        expected: None,
    };
    expect(&script.play(empty), missing);
    for epoch in [0, 1, 3] {
        expect(
            &script.play(lock(epoch)),
            &format!(
                "Conflict: unlock key epoch {epoch} does not follow the current one, 1; read the cluster's state again"
            ),
        );
    }
    script.play(lock(2));
    expect(
        &script.play(lock(2)),
        "Conflict: unlock key epoch 2 does not follow the current one, 2; read the cluster's state again",
    );
    let version = script.state.cluster().unwrap().version_index;
    let planned =
        |expected| Command::SetLock { autolock: true, unlock_key: Some(unlock_key(3)), expected: Some(expected) };
    expect(&script.play(planned(version - 1)), "Conflict: update out of sequence");
    expect(&script.play(planned(version)), "cluster\nunlock-key.rotate demo [ok] epoch 2 -> 3");
    // A plan made with the previous key is refused.
    expect(&script.play(planned(version)), "Conflict: update out of sequence");
}

#[test]
fn a_key_takes_effect_once_it_is_confirmed() {
    let mut script = Script::new();
    let gone = "Conflict: unlock key epoch 2 is not the current one, 1; read and confirm the current key";
    expect(&script.play(keep(2)), gone);
    script.play(lock(2));
    let record = |script: &Script| script.state.keys().unlock_key.clone().unwrap();
    assert!(!record(&script).is_confirmed());
    expect(&script.play(keep(2)), "cluster\nunlock-key.keep epoch 2 [ok] DEK order 1");
    assert!(record(&script).is_confirmed());
    expect(&script.play(keep(2)), "");
    script.play(lock(3));
    assert!(!record(&script).is_confirmed());
    let gone = "Conflict: unlock key epoch 2 is not the current one, 3; read and confirm the current key";
    expect(&script.play(keep(2)), gone);
    script.play(keep(3));
    let reasons: Vec<String> = script.state.keys().dek_orders.iter().map(|order| order.reason.to_string()).collect();
    assert_eq!(reasons, ["autolock was turned on", "the unlock key was rotated"]);
}

#[test]
fn disks_open_with_the_newest_confirmed_key() {
    let mut script = Script::new();
    let disks = |script: &Script| {
        let (epoch, encrypted) = script.state.keys().confirmed_unlock_key();
        (epoch, encrypted.is_some(), script.state.disks_need_unlock_key())
    };
    assert_eq!(disks(&script), (1, false, false));
    script.play(lock(2));
    assert_eq!(disks(&script), (1, false, false), "autolock waits until the key is confirmed");
    script.play(keep(2));
    assert_eq!(disks(&script), (2, true, true));
    script.play(lock(3));
    assert_eq!(disks(&script), (2, true, true), "the previous key is valid until then");
    script.play(lock(4));
    assert_eq!(disks(&script), (2, true, true));
    script.play(no_lock());
    assert_eq!(disks(&script), (2, true, false));
    // The operators may have deleted the earlier key while autolock was off.
    script.play(lock(5));
    assert_eq!(disks(&script), (2, true, false));
    script.play(keep(5));
    assert_eq!(disks(&script), (5, true, true));
}

#[test]
fn a_key_that_replaces_an_unconfirmed_one_takes_over_its_reason() {
    let mut script = Script::new();
    script.play(lock(2));
    script.play(lock(3));
    script.play(keep(3));
    assert_eq!(script.state.keys().dek_orders[0].reason, crate::model::keys::DekOrderReason::Autolock);
}

/// Harbour and two more managers.
fn three_managers() -> Script {
    let mut script = Script::new();
    script.play(admit(&joiner("m2", "onyx", 7), 2));
    script.play(admit(&joiner("m3", "agate", 8), 2));
    script
}

fn kept(script: &Script) -> Vec<u32> {
    script.state.keys().earlier_unlock_keys.keys().copied().collect()
}

#[test]
fn an_earlier_key_is_kept_while_a_manager_may_need_it() {
    let mut script = three_managers();
    for epoch in 2..=4 {
        script.play(lock(epoch));
        script.play(keep(epoch));
    }
    // No manager has reported its key yet.
    assert_eq!(kept(&script), [2, 3]);
    script.play(record("m1", 4, 0));
    script.play(record("m2", 4, 0));
    assert_eq!(kept(&script), [2, 3]);
    assert_eq!(script.state.managers_on_earlier_unlock_key(), [crate::model::ids::NodeId::new("m3")]);
    script.play(record("m3", 3, 0));
    assert_eq!(kept(&script), [3]);
    script.play(record("m3", 4, 0));
    assert_eq!(kept(&script), [0u32; 0]);
    assert!(script.state.managers_on_earlier_unlock_key().is_empty());
    assert!(script.state.keys().encrypted_unlock_key(4).is_some());
    assert!(script.state.keys().encrypted_unlock_key(3).is_none());
}

#[test]
fn an_earlier_key_is_deleted_with_the_last_manager_that_needed_it() {
    let mut script = three_managers();
    script.play(lock(2));
    script.play(keep(2));
    for node in ["m1", "m2", "m3"] {
        script.play(record(node, 2, 0));
    }
    script.play(lock(3));
    script.play(keep(3));
    script.play(record("m1", 3, 0));
    script.play(record("m2", 3, 0));
    assert_eq!(kept(&script), [2]);
    script.play(desire_role("m3", Role::Worker, 0));
    assert_eq!(kept(&script), [2]);
    script.play(set_role("m3", Role::Worker));
    assert_eq!(kept(&script), [0u32; 0]);
}
