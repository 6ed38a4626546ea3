//! Tests that the right step is chosen for every difference between keyring and state, also while the log is applied
//! again.

use wardroom_keys::{KeyMemory, KeyStatus};
use wardroom_state::command::{Command, NewUnlockKey};

use super::decide::{KeyStep, KeyringTarget, decide, dek_rotation_due_ms};
use crate::reconcile::cluster_fixture::TestCluster;

const DAY_MS: i64 = 86_400_000;

fn keys() -> KeyStatus {
    KeyStatus {
        kek_epoch: 1,
        autolock: false,
        kek_check: [0; 4],
        dek_epoch: 1,
        dek_created_at_ms: 0,
        dek_check: [0; 4],
        dek_order: 0,
        pending_dek_epoch: None,
        pending_dek_order: None,
        memory: KeyMemory::Locked,
    }
}

fn set_unlock_key(epoch: u32) -> Command {
    let key =
        NewUnlockKey { epoch, check: [7; 4], encrypted: vec![u8::try_from(epoch).expect("few epochs"); 60].into() };
    Command::SetLock { autolock: true, unlock_key: Some(key), expected: None }
}

fn confirm_key(epoch: u32) -> Command {
    Command::ConfirmUnlockKey { epoch }
}

fn turn_off_autolock() -> Command {
    Command::SetLock { autolock: false, unlock_key: None, expected: None }
}

fn cluster(commands: Vec<Command>) -> TestCluster {
    let mut cluster = TestCluster::with_managers(1);
    for command in commands {
        cluster.apply(command);
    }
    cluster
}

#[derive(Debug, PartialEq, Eq)]
struct Rewrap {
    epoch: u32,
    autolock: bool,
    has_key: bool,
}

fn decided_rewrap(cluster: &TestCluster, keys: &KeyStatus) -> Option<Rewrap> {
    match decide(&cluster.state, keys, 0, 0) {
        KeyStep::Rewrap(KeyringTarget { epoch, autolock, new_unlock_key }) => {
            Some(Rewrap { epoch, autolock, has_key: new_unlock_key.is_some() })
        }
        _ => None,
    }
}

#[test]
fn a_new_unlock_key_comes_first_and_the_order_after_it() {
    let cluster = cluster(vec![set_unlock_key(2), confirm_key(2)]);
    assert_eq!(decided_rewrap(&cluster, &keys()), Some(Rewrap { epoch: 2, autolock: true, has_key: true }));
    let rewrapped = KeyStatus { kek_epoch: 2, autolock: true, ..keys() };
    assert_eq!(decide(&cluster.state, &rewrapped, 0, 0), KeyStep::BeginRotation { dek_order: 1 });
    let begun = KeyStatus { pending_dek_epoch: Some(2), pending_dek_order: Some(1), ..rewrapped };
    assert_eq!(decide(&cluster.state, &begun, 0, 0), KeyStep::ContinueRotation);
    let finished = KeyStatus { dek_epoch: 2, dek_order: 1, ..rewrapped };
    let until_ms = Some(dek_rotation_due_ms(&finished));
    assert_eq!(decide(&cluster.state, &finished, 0, 0), KeyStep::Wait { until_ms });
}

#[test]
fn a_new_unlock_key_does_not_wait_for_a_rotation_to_end() {
    let cluster = cluster(vec![set_unlock_key(2), confirm_key(2), set_unlock_key(3), confirm_key(3)]);
    let under_way =
        KeyStatus { kek_epoch: 2, autolock: true, pending_dek_epoch: Some(2), pending_dek_order: Some(1), ..keys() };
    assert_eq!(decided_rewrap(&cluster, &under_way), Some(Rewrap { epoch: 3, autolock: true, has_key: true }));
}

#[test]
fn a_manager_that_was_down_gets_the_newest_key_and_one_new_dek() {
    let cluster = cluster(vec![
        set_unlock_key(2),
        confirm_key(2),
        set_unlock_key(3),
        confirm_key(3),
        set_unlock_key(4),
        confirm_key(4),
        Command::OrderDek,
    ]);
    let back = KeyStatus { kek_epoch: 2, autolock: true, dek_order: 1, ..keys() };
    assert_eq!(decided_rewrap(&cluster, &back), Some(Rewrap { epoch: 4, autolock: true, has_key: true }));
    let rewrapped = KeyStatus { kek_epoch: 4, ..back };
    assert_eq!(decide(&cluster.state, &rewrapped, 0, 0), KeyStep::BeginRotation { dek_order: 4 });
}

#[test]
fn an_unconfirmed_unlock_key_is_not_used() {
    let cluster = cluster(vec![set_unlock_key(2)]);
    let until_ms = Some(dek_rotation_due_ms(&keys()));
    assert_eq!(decide(&cluster.state, &keys(), 0, 0), KeyStep::Wait { until_ms });
    let mut cluster = cluster;
    cluster.apply(turn_off_autolock());
    assert_eq!(decide(&cluster.state, &keys(), 0, 0), KeyStep::Wait { until_ms });
}

#[test]
fn an_unconfirmed_unlock_key_does_not_block_other_changes() {
    let locked = KeyStatus { kek_epoch: 2, autolock: true, dek_order: 1, ..keys() };
    let opened = cluster(vec![set_unlock_key(2), confirm_key(2), set_unlock_key(3), turn_off_autolock()]);
    assert_eq!(decided_rewrap(&opened, &locked), Some(Rewrap { epoch: 2, autolock: false, has_key: false }));
    // This manager was down while the others changed to the key of epoch 3.
    let rotated =
        cluster(vec![set_unlock_key(2), confirm_key(2), set_unlock_key(3), confirm_key(3), set_unlock_key(4)]);
    assert_eq!(decided_rewrap(&rotated, &locked), Some(Rewrap { epoch: 3, autolock: true, has_key: true }));
}

#[test]
fn turning_autolock_off_keeps_the_current_unlock_key() {
    let cluster = cluster(vec![set_unlock_key(2), confirm_key(2), turn_off_autolock()]);
    let locked = KeyStatus { kek_epoch: 2, autolock: true, dek_order: 1, ..keys() };
    assert_eq!(decided_rewrap(&cluster, &locked), Some(Rewrap { epoch: 2, autolock: false, has_key: false }));
}

#[test]
fn a_keyring_that_is_newer_than_the_state_is_not_changed() {
    let cluster = cluster(vec![set_unlock_key(2), confirm_key(2), turn_off_autolock()]);
    let ahead = KeyStatus { kek_epoch: 3, autolock: true, dek_order: 1, ..keys() };
    assert_eq!(decided_rewrap(&cluster, &ahead), None);
}

#[test]
fn an_old_or_much_used_dek_is_replaced_without_an_order() {
    let cluster = cluster(Vec::new());
    let keys = keys();
    let at = |records, now_ms| decide(&cluster.state, &keys, records, now_ms);
    let waits = KeyStep::Wait { until_ms: Some(90 * DAY_MS) };
    assert_eq!(at(10, 90 * DAY_MS - 1), waits);
    assert_eq!(at(10, 90 * DAY_MS), KeyStep::BeginRotation { dek_order: 0 });
    assert_eq!(at(1 << 32, 5), KeyStep::BeginRotation { dek_order: 0 });
}

#[test]
fn without_a_cluster_there_is_nothing_to_do() {
    let nothing = wardroom_state::State::default();
    assert_eq!(decide(&nothing, &keys(), 0, i64::MAX), KeyStep::Wait { until_ms: None });
}
