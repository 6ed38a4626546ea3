//! Tests that managers change their keys as the state requires, even after downtime or a power cut between two steps.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use wardroom_keys::failpoint::{self, Armed};
use wardroom_keys::{Keyring, OsRandom, UnlockKey};
use wardroom_log_testing::MemDisk;
use wardroom_state::State;
use wardroom_state::command::{Command, NewUnlockKey};

use super::fleet::Fleet;
use super::manager_fixture::{CLUSTER, ManagerFixture};

/// Every point at which a crash may interrupt a change of keys.
const POINTS: [&str; 8] = [
    "kek.saving",
    "kek.saved",
    "dek.begun",
    "dek.rolled",
    "dek.snapshot",
    "dek.purged",
    "dek.node-key",
    "dek.finished",
];

/// Turns autolock on with a new unlock key, or rotates that key, and confirms it.
async fn lock(fleet: &Fleet, epoch: u32) {
    let key = UnlockKey::generate(&OsRandom);
    let encrypted = fleet.master_key.encrypt_unlock_key(&OsRandom, CLUSTER, epoch, &key);
    let new_key = NewUnlockKey { epoch, check: key.check(), encrypted: encrypted.into() };
    fleet.fixtures[0].unlock_keys.lock().unwrap().insert(epoch, key);
    let lock = Command::SetLock { autolock: true, unlock_key: Some(new_key), expected: None };
    fleet.propose(lock).await;
    fleet.propose(Command::ConfirmUnlockKey { epoch }).await;
}

fn has_settled(state: &State) -> bool {
    state.keys().unfinished_orders().next().is_none() && state.managers_on_earlier_unlock_key().is_empty()
}

#[derive(Debug, PartialEq, Eq)]
struct StoredKeys {
    kek_epoch: u32,
    dek_epoch: u32,
    autolock: bool,
}

/// Epochs of the unlock key and of the DEK on the disk, and whether autolock is on.
fn stored_keys(member: &ManagerFixture) -> StoredKeys {
    let status = member.keyring().status();
    assert_eq!(status.pending_dek_epoch, None);
    StoredKeys { kek_epoch: status.kek_epoch, dek_epoch: status.dek_epoch, autolock: status.autolock }
}

#[tokio::test]
async fn every_manager_gets_a_new_unlock_key_and_a_new_dek() {
    let fleet = Fleet::started(3, 5_000).await;
    for number in 0..10 {
        fleet.create(number).await;
    }
    lock(&fleet, 2).await;
    fleet.wait_state("all managers have the new keys", has_settled).await;
    for (position, member) in fleet.fixtures.iter().enumerate() {
        assert_eq!(stored_keys(member), StoredKeys { kek_epoch: 2, dek_epoch: 2, autolock: true });
        let keys = fleet.manager(position).status().borrow().keys.clone().unwrap();
        assert_eq!((keys.kek_epoch, keys.dek_epoch, keys.dek_order), (2, 2, 1));
        let epochs: Vec<u32> = keys.uses.iter().map(|key_use| key_use.epoch).collect();
        assert_eq!(epochs, [2], "nothing is encrypted with the old key");
    }
    let index = fleet.create(10).await;
    fleet.assert_agreement(index, 11).await;
    fleet.propose(Command::OrderDek).await;
    fleet.wait_state("all managers have the new DEK", has_settled).await;
    assert!(
        fleet
            .fixtures
            .iter()
            .all(|member| stored_keys(member) == StoredKeys { kek_epoch: 2, dek_epoch: 3, autolock: true })
    );
    let open = Command::SetLock { autolock: false, unlock_key: None, expected: None };
    fleet.propose(open).await;
    let none_locks = |state: &State| state.keys().managers.values().all(|keys| !keys.needs_unlock_key);
    fleet.wait_state("autolock is off on every disk", none_locks).await;
    assert!(
        fleet
            .fixtures
            .iter()
            .all(|member| stored_keys(member) == StoredKeys { kek_epoch: 2, dek_epoch: 3, autolock: false })
    );
}

#[tokio::test]
async fn a_manager_that_was_down_starts_with_its_old_key_and_gets_the_newest() {
    let mut fleet = Fleet::started(3, 5_000).await;
    lock(&fleet, 2).await;
    fleet.wait_state("all managers have the new keys", has_settled).await;
    let down = (fleet.wait_leader().await + 1) % 3;
    let id = fleet.fixtures[down].id();
    fleet.kill(down).await;
    for epoch in [3, 4] {
        lock(&fleet, epoch).await;
    }
    let only_one_is_pending = |state: &State| {
        state.pending_managers(3) == [id.clone()] && state.managers_on_earlier_unlock_key() == [id.clone()]
    };
    fleet.wait_state("the others have the new keys", only_one_is_pending).await;
    let leader = fleet.wait_leader().await;
    let stored_epochs = |state: &State| state.keys().earlier_unlock_keys.keys().copied().collect::<Vec<u32>>();
    assert_eq!(
        fleet.manager(leader).replica().read(stored_epochs),
        [2, 3],
        "the manager that is down may need one of them"
    );
    assert_eq!(stored_keys(&fleet.fixtures[down]).kek_epoch, 2);
    fleet.start(down).await;
    fleet.wait_state("the returned manager has the new keys", has_settled).await;
    assert_eq!(
        stored_keys(&fleet.fixtures[down]),
        StoredKeys { kek_epoch: 4, dek_epoch: 3, autolock: true },
        "one DEK rotation is enough for both orders"
    );
    let leader = fleet.wait_leader().await;
    assert_eq!(fleet.manager(leader).replica().read(stored_epochs), [0_u32; 0]);
    let index = fleet.create(0).await;
    fleet.assert_agreement(index, 1).await;
}

/// A copy of the disk at one point, and the number of writes acknowledged before.
struct Image {
    point: &'static str,
    disk: MemDisk,
    acknowledged: u64,
}

/// Adds a copy of the disk to `images` whenever this manager passes one of the [`POINTS`].
fn copy_disk_at_failpoints(
    member: &ManagerFixture,
    images: &Arc<Mutex<Vec<Image>>>,
    acknowledged: &Arc<AtomicU64>,
) -> Vec<Armed> {
    let arm = |point: &'static str| {
        let disk = member.memory.clone().unwrap();
        let thread = member.address.clone();
        let images = Arc::clone(images);
        let acknowledged = Arc::clone(acknowledged);
        failpoint::arm(point, move || {
            // Ignore managers of other tests, which pass the same points in this process.
            if std::thread::current().name() == Some(&thread) {
                let acknowledged = acknowledged.load(Ordering::SeqCst);
                let disk = disk.copy();
                images.lock().unwrap().push(Image { point, disk, acknowledged });
            }
        })
    };
    POINTS.into_iter().map(arm).collect()
}

#[tokio::test]
async fn a_power_cut_at_any_point_loses_neither_keys_nor_acknowledged_writes() {
    let (mut fleet, _) = Fleet::started_in_memory(1).await;
    let images = Arc::default();
    let acknowledged = Arc::new(AtomicU64::new(0));
    let armed = copy_disk_at_failpoints(&fleet.fixtures[0], &images, &acknowledged);
    let write = async {
        for number in 0..60 {
            fleet.create(number).await;
            acknowledged.store(number + 1, Ordering::SeqCst);
        }
    };
    let rotate = async {
        lock(&fleet, 2).await;
        fleet.wait_state("autolock is on", has_settled).await;
        lock(&fleet, 3).await;
        fleet.wait_state("the unlock key is rotated", has_settled).await;
        fleet.propose(Command::OrderDek).await;
        fleet.wait_state("the DEK is rotated", has_settled).await;
    };
    tokio::join!(write, rotate);
    drop(armed);
    fleet.kill(0).await;

    let images = std::mem::take(&mut *images.lock().unwrap());
    let passed: BTreeSet<&str> = images.iter().map(|image| image.point).collect();
    assert_eq!(passed, BTreeSet::from(POINTS), "every point was passed");
    for (number, image) in images.into_iter().enumerate() {
        image.disk.crash(number as u64);
        fleet.fixtures[0].memory = Some(image.disk);
        opens_with_one_key_only(&fleet.fixtures[0], image.point);
        fleet.start(0).await;
        let holds = |state: &State| state.secrets().len() as u64 >= image.acknowledged && has_settled(state);
        fleet.wait_state(image.point, holds).await;
        fleet.kill(0).await;
    }
}

/// Checks that the keyring opens only with the unlock key that its file names.
fn opens_with_one_key_only(member: &ManagerFixture, point: &str) {
    let epoch = member.keyring_file().kek_epoch;
    let locks = member.keyring_file().is_locked();
    assert_eq!(locks, epoch > 1, "{point}");
    for (other, key) in member.unlock_keys.lock().unwrap().iter() {
        let opened = Keyring::unlock(member.keyring_file(), key, CLUSTER, &member.node_id);
        assert_eq!(opened.is_ok(), *other == epoch, "{point}: key {other} on a disk of {epoch}");
    }
}
