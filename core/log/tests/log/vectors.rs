//! Tests that the logs and snapshots in `vectors/` are still read correctly.
//!
//! `tests/formats/log.py`, which was written from the descriptions of the formats alone, reads them too. To write
//! vectors for a new format, run `cargo test -p wardroom-log vectors -- --ignored`, and then `log.py` for
//! `records.txt`. Older vectors are never changed.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::support::{entries, entry, purge, save, sized_entry, vote};
use wardroom_keys::{Keyring, KeyringFile, MasterKey, MemKeyStore, SeededRandom, SharedKeyring};
use wardroom_log::{Disk, Identity, Log, LogOptions, RealDisk, Record, Snapshots};
use wardroom_log_testing::MemDisk;

/// With a snapshot of format 3 that has an index. The others have the formats 1 and 2.
const NEWEST: &str = "small-chunks";

fn folder(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors").join(name)
}

/// Copies the files to a disk in memory, so that the test does not change them.
fn disk(name: &str) -> Arc<dyn Disk> {
    let disk = MemDisk::new();
    for dir in ["log", "snapshots"] {
        disk.create_dir(dir).unwrap();
        for file in fs::read_dir(folder(name).join(dir)).unwrap() {
            let file = file.unwrap();
            let path = format!("{dir}/{}", file.file_name().to_str().unwrap());
            disk.tamper(&path, fs::read(file.path()).unwrap());
        }
    }
    Arc::new(disk)
}

fn keyring(name: &str) -> Arc<SharedKeyring> {
    let bytes = fs::read(folder(name).join("keyring")).unwrap();
    let keyring = Keyring::open(KeyringFile::decode(&bytes).unwrap(), "cluster1", "node1").unwrap();
    Arc::new(SharedKeyring::new(keyring, Arc::new(MemKeyStore::default())))
}

fn identity() -> Identity {
    Identity { cluster: "cluster1".into(), node: "node1".into() }
}

fn open(disk: &Arc<dyn Disk>, keyring: &Arc<SharedKeyring>, random: &Arc<SeededRandom>) -> Log {
    let options = LogOptions { segment_bytes: 2048, cache_bytes: 0 };
    let keyring = Arc::clone(keyring);
    let random = Arc::clone(random);
    let opened = Log::open(Arc::clone(disk), identity(), keyring, random, options);
    let (log, cut) = opened.unwrap();
    assert_eq!(cut, None);
    log
}

fn snapshots(disk: &Arc<dyn Disk>, keyring: &Arc<SharedKeyring>, random: &Arc<SeededRandom>) -> Snapshots {
    let keyring = Arc::clone(keyring);
    let random = Arc::clone(random);
    Snapshots::open(Arc::clone(disk), identity(), keyring, random).unwrap()
}

#[test]
fn two_epochs_are_read() {
    for name in ["two-epochs", "indexed-snapshot", NEWEST] {
        read(name);
    }
}

fn read(name: &str) {
    let disk = disk(name);
    let keyring = keyring(name);
    let random = Arc::new(SeededRandom::new(5));
    let log = open(&disk, &keyring, &random);
    let reader = log.reader();
    let expected = [sized_entry(3, 7), entry(4), sized_entry(5, 1200), entry(6), entry(7)];
    assert_eq!(entries(&log), expected);
    assert_eq!((reader.vote(), reader.committed()), (Some(vec![3; 12]), Some(vec![5; 9])));
    assert_eq!(reader.purged().unwrap().index, 2);
    let uses: Vec<_> = reader.epoch_usage().iter().map(|found| (found.epoch, found.segments)).collect();
    assert_eq!(uses, [(1, 3), (2, 1)]);
    let snapshots = snapshots(&disk, &keyring, &random);
    assert_eq!(snapshots.epochs().unwrap()[0], 2);
    let newest = snapshots.newest().unwrap().unwrap();
    assert_eq!((newest.meta.clone(), newest.read_all().unwrap()), (b"up to entry 5".to_vec(), data()));
}

/// More than one chunk in each format.
fn data() -> Vec<u8> {
    (0..66_000_u32).map(|at| at.to_le_bytes()[usize::from(at % 3 == 0)]).collect()
}

#[test]
#[ignore = "writes the vectors again"]
fn write_newest() {
    let root = folder(NEWEST);
    let _ = fs::remove_dir_all(&root); // the folder may not exist yet
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(&root).unwrap());
    let random = Arc::new(SeededRandom::new(2));
    let keyring = Keyring::create(&*random, "cluster1", "node1", &MasterKey::generate(&*random), 1);
    let store = Arc::new(MemKeyStore::default());
    let keyring = Arc::new(SharedKeyring::new(keyring, Arc::clone(&store) as _));
    let mut log = open(&disk, &keyring, &random);
    log.append(&[vote(1), entry(1), entry(2)]).unwrap();
    log.append(&[sized_entry(3, 100), sized_entry(4, 0)]).unwrap();
    log.append(&[Record::TruncateFrom(3), sized_entry(3, 7), Record::Committed(vec![5; 9])]).unwrap();
    log.append(&[entry(4), sized_entry(5, 1200)]).unwrap();
    log.append(&[vote(3)]).unwrap();
    let begin = |keyring: &mut Keyring| keyring.begin_dek_rotation(&*random, 4, 2);
    assert!(keyring.change(begin).unwrap());
    log.append(&[entry(6)]).unwrap();
    log.start_segment_under_new_key().unwrap();
    save(&snapshots(&disk, &keyring, &random), b"up to entry 5", &data()).unwrap();
    log.append(&[purge(2)]).unwrap();
    log.append(&[entry(7)]).unwrap();
    fs::write(root.join("keyring"), store.keyring().unwrap().expose()).unwrap();
}
