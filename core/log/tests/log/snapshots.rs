//! Tests that a snapshot is complete or absent: saving, replacing, damage, power cuts, full disks and wrong owners.

use std::sync::Arc;

use crate::support::{self, Machine, Snapshot, machine, newest};
use wardroom_log::{Disk, RealDisk, SnapshotError, Snapshots};
use wardroom_log_testing::Fault;

const CHUNK: usize = 4 << 10;

fn open(machine: &Machine) -> Result<Snapshots, SnapshotError> {
    let disk = Arc::new(machine.disk.clone());
    Snapshots::open(disk, machine.identity.clone(), Arc::clone(&machine.keyring), Arc::clone(&machine.random) as _)
}

fn snapshot(number: u8, len: usize) -> Snapshot {
    Snapshot { meta: vec![number; 20], data: vec![number.wrapping_add(1); len] }
}

fn save(snapshots: &Snapshots, snapshot: &Snapshot) -> Result<(), SnapshotError> {
    support::save(snapshots, &snapshot.meta, &snapshot.data).map(|bytes| assert_eq!(bytes, snapshot.data.len() as u64))
}

#[test]
fn snapshots_of_every_size_around_a_chunk_can_be_read() {
    let machine = machine();
    let snapshots = open(&machine).unwrap();
    assert_eq!(newest(&snapshots).unwrap(), None);
    for len in
        [0, 1, CHUNK - 33, CHUNK - 32, CHUNK - 31, CHUNK - 24, CHUNK, 3 * CHUNK - 32, 16 * CHUNK - 32, 33 * CHUNK + 5]
    {
        save(&snapshots, &snapshot(1, len)).unwrap();
        assert_eq!(newest(&open(&machine).unwrap()).unwrap(), Some(snapshot(1, len)), "{len}");
    }
    assert_eq!(machine.disk.dump().len(), 1, "only the newest is kept");
}

/// A leader sends a snapshot while it saves the next one. The simulated disk must behave as a real one.
#[test]
fn a_replaced_snapshot_can_be_read_to_its_end() {
    let machine = machine();
    let scratch = tempfile::tempdir().unwrap();
    let disks: [Arc<dyn Disk>; 2] = [Arc::new(RealDisk::new(scratch.path()).unwrap()), Arc::new(machine.disk.clone())];
    for disk in disks {
        let keyring = Arc::clone(&machine.keyring);
        let random = Arc::clone(&machine.random);
        let snapshots = Snapshots::open(disk, machine.identity.clone(), keyring, random).unwrap();
        let first = snapshot(1, 40 * CHUNK);
        save(&snapshots, &first).unwrap();
        let sent = snapshots.newest().unwrap().unwrap();
        save(&snapshots, &snapshot(2, 9)).unwrap();
        assert_eq!(sent.read_all().unwrap(), first.data);
    }
}

#[test]
fn errors_name_the_owner_and_the_format() {
    let machine = machine();
    save(&open(&machine).unwrap(), &snapshot(1, 10)).unwrap();
    let (path, good) = machine.disk.dump().remove(0);
    let mut newer = good.clone();
    newer[8] = 4;
    machine.disk.tamper(&path, newer);
    assert!(matches!(newest(&open(&machine).unwrap()), Err(SnapshotError::Newer { number: 1, format: 4 })));

    let other = Machine::new("cluster2", "node9");
    save(&open(&other).unwrap(), &snapshot(1, 10)).unwrap();
    machine.disk.tamper(&path, other.disk.dump().remove(0).1);
    let text = newest(&open(&machine).unwrap()).err().unwrap().to_string();
    assert!(text.contains("belongs to cluster cluster2, node node9"), "{text}");
}

#[test]
fn a_power_cut_leaves_the_old_snapshot_or_the_new_one() {
    for after in 0..12 {
        for seed in 0..10 {
            let machine = machine();
            let snapshots = open(&machine).unwrap();
            save(&snapshots, &snapshot(1, 900)).unwrap();
            machine.disk.inject(Fault::PowerCut { after });
            let saved = save(&snapshots, &snapshot(2, 1800));
            machine.disk.crash(seed);
            let found = newest(&open(&machine).unwrap()).unwrap().unwrap();
            assert!(found == snapshot(2, 1800) || (saved.is_err() && found == snapshot(1, 900)), "{after} {seed}");
            save(&open(&machine).unwrap(), &snapshot(3, 9)).unwrap();
            assert_eq!(newest(&open(&machine).unwrap()).unwrap(), Some(snapshot(3, 9)));
        }
    }
}

#[test]
fn a_full_or_failing_disk_keeps_the_previous_snapshot() {
    let machine = machine();
    let snapshots = open(&machine).unwrap();
    save(&snapshots, &snapshot(1, 900)).unwrap();
    machine.disk.set_capacity(Some(2000));
    let error = save(&snapshots, &snapshot(2, 1800)).err().unwrap();
    assert!(matches!(error, SnapshotError::NoSpace), "{error}");
    machine.disk.set_capacity(None);
    machine.disk.inject(Fault::SyncFails { after: 0 });
    assert!(save(&snapshots, &snapshot(2, 1800)).is_err());
    assert_eq!(newest(&snapshots).unwrap(), Some(snapshot(1, 900)));
    assert_eq!(machine.disk.dump().len(), 1, "no unfinished snapshot is left");
}

#[test]
fn room_for_a_snapshot_is_checked_without_leaving_a_file() {
    let machine = machine();
    let snapshots = open(&machine).unwrap();
    machine.disk.set_capacity(Some(1 << 20));
    assert!(snapshots.has_space_for(900_000));
    assert!(!snapshots.has_space_for(1 << 20));
    assert!(machine.disk.dump().is_empty());
}

#[test]
fn no_plaintext_is_written_to_the_disk() {
    let machine = machine();
    let canary = b"canary-77b0-snapshot".repeat(40);
    support::save(&open(&machine).unwrap(), &canary, &canary).unwrap();
    let (_, bytes) = machine.disk.dump().remove(0);
    assert!(!bytes.windows(8).any(|window| canary[..20].windows(8).any(|part| part == window)));
}
