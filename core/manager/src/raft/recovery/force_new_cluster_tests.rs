//! Interrupts a forced new cluster with a power cut at every write. The store is then either unchanged or complete, and
//! a second attempt completes it.

use std::collections::BTreeMap;
use std::sync::Arc;

use openraft::EntryPayload;
use wardroom_api::TcpNet;
use wardroom_ca::ManualClock;
use wardroom_keys::{Keyring, MasterKey, MemKeyStore, SeededRandom, SharedKeyring};
use wardroom_log::{Disk, Log, Purged, Record, SnapshotError, Snapshots, Spawn};
use wardroom_log_testing::{Fault, MemDisk};
use wardroom_state::State;

use crate::NoHooks;
use crate::config::{Dependencies, ManagerConfig, Timing};
use crate::net::Peer;
use crate::raft::open::{OpenError, open_disk};
use crate::raft::recovery::force_new_cluster::{
    ForceNewClusterError, NewClusterPosition, Survivor, make_only_voter, write_restored_state,
};
use crate::raft::storage::encode;
use crate::raft::storage::snapshot_store::snapshot_name;
use crate::raft::types::{Entry, Membership, Proposed, SnapshotMeta, StoredMembership, Vote};
use crate::reconcile::cluster_fixture::TestCluster;

const ME: u64 = 1;
/// The last entry of the surviving manager, and the last that its snapshot covers.
const LAST: u64 = 40;
const COVERED: u64 = 25;
const TERM: u64 = 7;

fn peer(raft_id: u64) -> Peer {
    Peer { address: format!("10.0.0.{raft_id}:2377"), node_id: format!("node{raft_id}") }
}

fn survivor_on(disk: &MemDisk) -> Survivor {
    let random = SeededRandom::new(1);
    let root = MasterKey::generate(&random);
    let Peer { address, node_id } = peer(ME);
    let keyring = Keyring::create(&random, "c", &node_id, &root, 0);
    Survivor {
        config: ManagerConfig {
            cluster_id: "c".into(),
            node_id,
            raft_id: ME,
            hostname: String::new(),
            listen: String::new(),
            advertise: address,
            timing: Timing::fast(),
            retained_log_entries: 0,
            is_embedded: false,
        },
        keyring: Arc::new(SharedKeyring::new(keyring, Arc::new(MemKeyStore::default()))),
        dependencies: Dependencies {
            clock: Arc::new(ManualClock::new(5)),
            random: Arc::new(SeededRandom::new(disk.operations() + 2)),
            net: Arc::new(TcpNet),
            disk: Arc::new(disk.clone()),
            spawn: Spawn::Task,
            hooks: Arc::new(NoHooks),
        },
    }
}

fn open(disk: &MemDisk) -> (Log, Snapshots) {
    let Survivor { config, keyring, dependencies } = survivor_on(disk);
    open_disk(&config, &keyring, &dependencies).unwrap()
}

fn three_voters() -> Membership {
    let nodes: BTreeMap<u64, Peer> = (1..=3).map(|id| (id, peer(id))).collect();
    Membership::new(vec![[1, 2, 3].into()], nodes)
}

fn entry(index: u64) -> Record {
    let payload =
        if index == 1 { EntryPayload::Membership(three_voters()) } else { EntryPayload::Normal(Proposed(vec![7; 40])) };
    let log_id = encode::position(TERM, 2, index);
    let entry = Entry { log_id, payload };
    Record::Entry { term: TERM, index, payload: encode::entry(&entry).into() }
}

/// The disk of a follower in a cluster of three, with a snapshot.
fn surviving_disk() -> MemDisk {
    let disk = MemDisk::new();
    let (mut log, snapshots) = open(&disk);
    log.append(&[Record::Vote(encode::vote(&Vote::new_committed(TERM, 2)))]).unwrap();
    for index in 1..=LAST {
        log.append(&[entry(index)]).unwrap();
    }
    let at = encode::position(TERM, 2, COVERED);
    let meta = SnapshotMeta {
        last_log_id: Some(at),
        last_membership: StoredMembership::new(Some(encode::position(TERM, 2, 1)), three_voters()),
        snapshot_id: snapshot_name(Some(at)),
    };
    save(&snapshots, &encode::snapshot_header(&meta, 1), b"state");
    disk
}

fn copy_disk(disk: &MemDisk) -> MemDisk {
    let copy = MemDisk::new();
    for dir in ["log", "snapshots"] {
        copy.create_dir(dir).unwrap();
    }
    for (path, bytes) in disk.dump() {
        let file = copy.create(&path).unwrap();
        file.write_at(0, &bytes).unwrap();
        file.sync().unwrap();
        copy.sync_dir(wardroom_log::parent_of(&path)).unwrap();
    }
    copy
}

/// Checks that every earlier entry is there, and one more that makes this manager the only voter.
fn check_survivor(disk: &MemDisk, end: NewClusterPosition) {
    let (log, _) = open(disk);
    let reader = log.reader();
    assert_eq!(reader.bounds(), Some((1, LAST + 1)));
    let entries = reader.read(1..=LAST + 1).unwrap();
    let last = entries.last().unwrap();
    let last = encode::decode_entry(last.term, last.index, &last.payload).unwrap();
    let EntryPayload::Membership(members) = &last.payload else { panic!("{last:?}") };
    assert!(members.voter_ids().eq([ME]));
    assert_eq!(members.get_node(&ME), Some(&peer(ME)));
    let vote = encode::decode_vote(&reader.vote().unwrap()).unwrap();
    assert_eq!((vote, vote.leader_id.term), (Vote::new(end.term, ME), last.log_id.leader_id.term));
    assert!(end.term > TERM && !vote.committed);
}

#[test]
fn a_surviving_manager_loses_no_entry_in_a_power_cut() {
    let original = surviving_disk();
    let whole = copy_disk(&original);
    let before = whole.operations();
    let end = make_only_voter(&survivor_on(&whole)).unwrap();
    let operations = whole.operations() - before;
    check_survivor(&whole, end);
    let mut interrupted = 0;
    for after in 0..operations {
        for seed in 0..4 {
            let disk = copy_disk(&original);
            disk.inject(Fault::PowerCut { after });
            let result = make_only_voter(&survivor_on(&disk));
            disk.crash(seed);
            let end = make_only_voter(&survivor_on(&disk)).unwrap();
            check_survivor(&disk, end);
            assert_eq!(make_only_voter(&survivor_on(&disk)).unwrap(), end, "a second attempt changes nothing");
            interrupted += u32::from(result.is_err());
            assert!(result.is_err() || result.is_ok_and(|result| result == end), "a reported success is durable");
        }
    }
    assert!(interrupted >= 8, "{interrupted} of {operations} writes were interrupted");
}

#[test]
fn a_missing_or_older_snapshot_is_refused_when_the_log_was_purged() {
    let disk = surviving_disk();
    let before = disk.dump().into_iter().find(|(path, _)| path.starts_with("snapshots/"));
    let (path, older) = before.unwrap();
    let (mut log, snapshots) = open(&disk);
    let upto = encode::position(TERM, 2, COVERED + 5);
    let meta = SnapshotMeta {
        last_log_id: Some(upto),
        last_membership: StoredMembership::new(Some(encode::position(TERM, 2, 1)), three_voters()),
        snapshot_id: snapshot_name(Some(upto)),
    };
    save(&snapshots, &encode::snapshot_header(&meta, 1), b"state");
    let id = encode::log_id(&upto);
    let purged = Purged { index: upto.index, id };
    log.append(&[Record::PurgeUpTo(purged)]).unwrap();
    make_only_voter(&survivor_on(&copy_disk(&disk))).unwrap();

    let newer = disk.list("snapshots").unwrap().remove(0);
    disk.unlink(&format!("snapshots/{newer}")).unwrap();
    disk.sync_dir("snapshots").unwrap();
    let refused = |disk: &MemDisk| {
        matches!(make_only_voter(&survivor_on(disk)), Err(ForceNewClusterError::Open(OpenError::SnapshotGone(_))))
    };
    assert!(refused(&disk), "the snapshot was removed");
    disk.tamper(&path, older);
    assert!(refused(&disk), "the snapshot was replaced by an older one");
}

#[test]
fn a_damaged_snapshot_is_refused_before_anything_is_changed() {
    let disk = surviving_disk();
    let (_, snapshots) = open(&disk);
    let meta = snapshots.newest().unwrap().unwrap().meta;
    save(&snapshots, &meta, &vec![7; 100_000]);
    let (path, mut bytes) = disk.dump().into_iter().find(|(path, _)| path.starts_with("snapshots/")).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    disk.tamper(&path, bytes);
    let before = disk.dump();
    let refused = make_only_voter(&survivor_on(&disk));
    assert!(matches!(refused, Err(ForceNewClusterError::Snapshot(SnapshotError::Damaged { chunk: 24, .. }))));
    assert_eq!(disk.dump(), before);
}

#[test]
fn a_surviving_manager_continues_from_a_snapshot_newer_than_its_log() {
    let disk = MemDisk::new();
    let (mut log, snapshots) = open(&disk);
    log.append(&[entry(1), entry(2)]).unwrap();
    let at = encode::position(TERM, 2, COVERED);
    let meta = SnapshotMeta {
        last_log_id: Some(at),
        last_membership: StoredMembership::new(Some(encode::position(TERM, 2, 1)), three_voters()),
        snapshot_id: snapshot_name(Some(at)),
    };
    save(&snapshots, &encode::snapshot_header(&meta, 1), b"state");
    drop((log, snapshots));
    let end = make_only_voter(&survivor_on(&disk)).unwrap();
    assert_eq!(end.index, COVERED + 1);
    let (log, _) = open(&disk);
    assert_eq!(log.reader().purged().map(|purged| purged.index), Some(COVERED));
    assert_eq!(log.reader().bounds(), Some((COVERED + 1, COVERED + 1)));
}

#[test]
fn a_membership_older_than_the_snapshot_is_ignored() {
    let disk = MemDisk::new();
    let (mut log, snapshots) = open(&disk);
    // The manager was initialized alone, fell behind, and learned of the other managers from a snapshot.
    let first = Entry {
        log_id: encode::position(TERM - 1, ME, 1),
        payload: EntryPayload::Membership(Membership::new(vec![[ME].into()], BTreeMap::from([(ME, peer(ME))]))),
    };
    log.append(&[Record::Entry { term: TERM - 1, index: 1, payload: encode::entry(&first).into() }]).unwrap();
    let at = encode::position(TERM, 2, COVERED);
    let meta = SnapshotMeta {
        last_log_id: Some(at),
        last_membership: StoredMembership::new(Some(encode::position(TERM, 2, 20)), three_voters()),
        snapshot_id: snapshot_name(Some(at)),
    };
    save(&snapshots, &encode::snapshot_header(&meta, 1), b"state");
    drop((log, snapshots));
    let end = make_only_voter(&survivor_on(&disk)).unwrap();
    assert_eq!(end.index, COVERED + 1, "the snapshot lists other members");
}

fn save(snapshots: &Snapshots, meta: &[u8], data: &[u8]) {
    snapshots.save(meta, |take| take(data)).unwrap();
}

fn state() -> State {
    TestCluster::with_managers(3).state
}

fn check_restored(disk: &MemDisk, end: NewClusterPosition) {
    let (log, snapshots) = open(disk);
    let reader = log.reader();
    let index = reader.purged().map(|purged| purged.index);
    let bounds = reader.bounds();
    assert_eq!((index, bounds), (Some(state().index()), None));
    let snapshot = snapshots.newest().unwrap().unwrap();
    let (meta, _) = encode::decode_snapshot_header(&snapshot.meta).unwrap();
    assert_eq!(snapshot.read_all().unwrap(), state().encode());
    assert!(meta.last_membership.membership().voter_ids().eq([ME]));
    assert_eq!(meta.last_log_id, Some(encode::position(end.term, ME, end.index)));
    assert_eq!(encode::decode_vote(&reader.vote().unwrap()).unwrap(), Vote::new(end.term, ME));
}

#[test]
fn a_restored_state_is_complete_after_a_power_cut_and_a_second_attempt() {
    let whole = MemDisk::new();
    let end = write_restored_state(&survivor_on(&whole), &state()).unwrap();
    let operations = whole.operations();
    check_restored(&whole, end);
    let mut interrupted = 0;
    for after in 0..operations {
        for seed in 0..4 {
            let disk = MemDisk::new();
            disk.inject(Fault::PowerCut { after });
            let result = write_restored_state(&survivor_on(&disk), &state());
            disk.crash(seed);
            let end = write_restored_state(&survivor_on(&disk), &state()).unwrap();
            check_restored(&disk, end);
            assert_eq!(
                write_restored_state(&survivor_on(&disk), &state()).unwrap(),
                end,
                "a second attempt changes nothing"
            );
            interrupted += u32::from(result.is_err());
            assert!(result.is_err() || result.is_ok_and(|result| result == end), "a reported success is durable");
        }
    }
    assert!(interrupted >= 40, "{interrupted} of {operations} writes were interrupted");
}

#[test]
fn a_disk_that_holds_a_manager_is_not_overwritten() {
    let refused = write_restored_state(&survivor_on(&surviving_disk()), &state());
    assert!(matches!(refused, Err(ForceNewClusterError::NotEmpty)), "{refused:?}");
    let nothing = make_only_voter(&survivor_on(&MemDisk::new()));
    assert!(matches!(nothing, Err(ForceNewClusterError::NothingHere)), "{nothing:?}");
}
