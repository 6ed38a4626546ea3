//! Runs openraft's own test suite on the log store and the state machine.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::testing::{StoreBuilder, Suite};
use openraft::{EntryPayload, RaftLogReader, RaftSnapshotBuilder, Snapshot};
use tempfile::TempDir;
use wardroom_ca::SystemClock;
use wardroom_keys::{Keyring, MasterKey, MemKeyStore, SeededRandom, SharedKeyring};
use wardroom_log::{Disk, Identity, Log, LogOptions, RealDisk, Snapshots, Spawn};
use wardroom_log_testing::{Fault, MemDisk};

use crate::config::Timing;
use crate::raft::election::timing::AdaptiveTiming;
use crate::raft::storage::disk_reserve::{DiskReserve, DiskReserves};
use crate::raft::storage::encode;
use crate::raft::storage::log_store::LogStore;
use crate::raft::storage::snapshot_store::{Coverage, SnapshotStore};
use crate::raft::storage::state_machine::{StateMachine, unused_snapshot_data};
use crate::raft::types::{Entry, LogId, Proposed, SnapshotMeta, StorageError, TypeConfig, Vote};
use crate::replica::Replica;

const CLUSTER: &str = "c";
const NODE: &str = "n";

/// A store's disk, and the keys that open it again.
struct Fixture {
    disk: Arc<dyn Disk>,
    keyring: Arc<SharedKeyring>,
    spawn: Spawn,
}

impl Fixture {
    fn new(disk: Arc<dyn Disk>, spawn: Spawn) -> Self {
        let random = SeededRandom::new(1);
        let root = MasterKey::generate(&random);
        Self {
            disk,
            keyring: Arc::new(SharedKeyring::new(
                Keyring::create(&random, CLUSTER, NODE, &root, 0),
                Arc::new(MemKeyStore::default()),
            )),
            spawn,
        }
    }

    /// Opens the stores as openraft's suite needs them: with a log that is purged without snapshots.
    fn open(&self) -> (LogStore, StateMachine) {
        self.open_with(|_| Coverage::everything())
    }

    fn open_with(&self, coverage: impl FnOnce(&SnapshotStore) -> Coverage) -> (LogStore, StateMachine) {
        let identity = Identity { cluster: CLUSTER.into(), node: NODE.into() };
        let random = Arc::new(SeededRandom::new(2));
        let disk = &self.disk;
        let keyring = &self.keyring;
        let options = LogOptions { segment_bytes: 64 << 10, cache_bytes: 4 << 10 };
        let (log, _) =
            Log::open(Arc::clone(disk), identity.clone(), Arc::clone(keyring), random.clone(), options).unwrap();
        let files = Snapshots::open(Arc::clone(disk), identity, Arc::clone(keyring), random).unwrap();
        let reserve = DiskReserve::new(disk, self.spawn, "log/reserve");
        let snapshots = Arc::new(SnapshotStore::new(files, Arc::new(SystemClock), self.spawn, Arc::clone(&reserve)));
        let timing = AdaptiveTiming::new(Timing::fast());
        let reserves = DiskReserves { for_log: Arc::clone(&reserve), for_snapshot: reserve };
        let log = LogStore::new(log, 1, coverage(&snapshots), self.spawn, timing, reserves).unwrap();
        let machine = StateMachine::recover(Replica::new(), snapshots, log.clone()).unwrap();
        (log, machine)
    }
}

struct OnFiles;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for OnFiles {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError> {
        let dir = TempDir::new().unwrap();
        let (log, machine) = Fixture::new(Arc::new(RealDisk::new(dir.path()).unwrap()), Spawn::Thread).open();
        Ok((dir, log, machine))
    }
}

#[test]
fn openraft_test_suite_passes() {
    Suite::test_all(OnFiles).unwrap();
}

fn entry(term: u64, index: u64, bytes: usize) -> Entry {
    let payload = EntryPayload::Normal(Proposed(vec![7; bytes]));
    Entry { log_id: encode::position(term, 1, index), payload }
}

fn blank(term: u64, index: u64) -> Entry {
    Entry { log_id: encode::position(term, 1, index), payload: EntryPayload::Blank }
}

async fn append(log: &mut LogStore, entries: Vec<Entry>) {
    openraft::storage::RaftLogStorageExt::blocking_append(log, entries).await.unwrap();
}

#[tokio::test]
async fn a_reopened_store_has_its_earlier_content() {
    let fixture = Fixture::new(Arc::new(MemDisk::new()), Spawn::Task);
    let (mut log, _) = fixture.open();
    log.save_vote(&Vote::new_committed(3, 1)).await.unwrap();
    append(&mut log, (0..10).map(|index| entry(2, index, 3)).collect()).await;
    log.truncate(encode::position(2, 1, 8)).await.unwrap();
    log.save_committed(Some(encode::position(2, 1, 5))).await.unwrap();
    log.purge(encode::position(2, 1, 3)).await.unwrap();
    append(&mut log, vec![entry(3, 8, 3)]).await;
    let before = (log.get_log_state().await.unwrap(), log.indexes());
    log.close().await;

    let (mut log, _) = fixture.open();
    assert_eq!((log.get_log_state().await.unwrap(), log.indexes()), before);
    assert_eq!(log.read_vote().await.unwrap(), Some(Vote::new_committed(3, 1)));
    assert_eq!(log.read_committed().await.unwrap(), Some(encode::position(2, 1, 5)));
    let kept = log.try_get_log_entries(..).await.unwrap();
    assert_eq!(
        kept,
        [4, 5, 6, 7].map(|index| entry(2, index, 3)).into_iter().chain([entry(3, 8, 3)]).collect::<Vec<_>>()
    );
}

#[tokio::test]
async fn a_leader_passes_entries_on_and_waits_for_its_disk_later() {
    let disk = MemDisk::new();
    let fixture = Fixture::new(Arc::new(disk.clone()), Spawn::Task);
    let (mut log, _) = fixture.open();
    log.save_vote(&Vote::new_committed(3, 1)).await.unwrap();
    append(&mut log, vec![blank(3, 0)]).await;
    let first = log.head().last;
    // This does not wait, so the writer's task has not run yet.
    append(&mut log, vec![entry(3, 1, 3)]).await;
    assert_eq!(log.try_get_log_entries(..).await.unwrap().len(), 2);
    assert!(log.wait_until_durable(log.head().last).now_or_never().is_none());
    assert!(log.wait_until_durable(first).now_or_never().is_some(), "the disk has it already");
    log.wait_until_durable(log.head().last).await.unwrap();

    disk.inject(Fault::PowerCut { after: 0 });
    append(&mut log, vec![entry(3, 2, 3)]).await;
    assert!(log.wait_until_durable(log.head().last).await.is_err());
    let heartbeat = log.wait_until_responsive(Duration::ZERO).now_or_never();
    assert!(heartbeat.expect("no wait for a disk that has failed").is_err());
    assert!(log.try_get_log_entries(..).await.is_err(), "a leader must not send what it has lost");
    drop(log);
    settle().await;
    disk.crash(0);

    let (mut log, _) = fixture.open();
    assert_eq!(log.head().last, Some(encode::position(3, 1, 1)));
    assert_eq!(log.read_vote().await.unwrap(), Some(Vote::new(3, 1)), "it must not go on in its term");
}

#[tokio::test]
async fn closing_the_log_writes_a_delayed_commit_mark() {
    let fixture = Fixture::new(Arc::new(MemDisk::new()), Spawn::Task);
    let (mut log, _) = fixture.open();
    append(&mut log, vec![entry(1, 0, 1)]).await;
    log.save_committed(Some(encode::position(1, 1, 0))).await.unwrap();
    log.close().await;
    let (mut log, _) = fixture.open();
    assert_eq!(log.read_committed().await.unwrap(), Some(encode::position(1, 1, 0)));
}

#[tokio::test]
async fn a_batch_for_a_follower_is_limited_in_bytes_and_never_empty() {
    let (mut log, _) = Fixture::new(Arc::new(MemDisk::new()), Spawn::Task).open();
    append(&mut log, (0..5).map(|index| entry(1, index, 400 << 10)).collect()).await;
    assert_eq!(log.limited_get_log_entries(0, 5).await.unwrap().len(), 2);
    append(&mut log, vec![entry(1, 5, 2 << 20)]).await;
    assert_eq!(log.limited_get_log_entries(5, 6).await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_snapshot_survives_and_an_older_one_does_not_replace_it() {
    let fixture = Fixture::new(Arc::new(MemDisk::new()), Spawn::Task);
    let (_log, mut machine) = fixture.open();
    machine.apply([blank(1, 0), blank(1, 1)]).await.unwrap();
    let mut early = machine.get_snapshot_builder().await;
    machine.apply([blank(1, 2)]).await.unwrap();
    let late = machine.get_snapshot_builder().await.build_snapshot().await.unwrap();
    early.build_snapshot().await.unwrap();
    assert_eq!(machine.get_current_snapshot().await.unwrap().unwrap().meta, late.meta);

    let (_log, mut machine) = fixture.open();
    assert_eq!(machine.applied_state().await.unwrap().0, Some(encode::position(1, 1, 2)));
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_without_disk_space_changes_nothing_and_is_not_an_error() {
    let disk = MemDisk::new();
    let (_log, mut machine) = Fixture::new(Arc::new(disk.clone()), Spawn::Task).open();
    machine.apply([blank(1, 0)]).await.unwrap();
    let before = machine.get_snapshot_builder().await.build_snapshot().await.unwrap();
    machine.apply([blank(1, 1)]).await.unwrap();
    disk.set_capacity(Some(0));
    let built = machine.get_snapshot_builder().await.build_snapshot().await.unwrap();
    assert!(built.meta.last_log_id < before.meta.last_log_id, "openraft ignores an older snapshot");
    assert_eq!(machine.get_current_snapshot().await.unwrap().unwrap().meta, before.meta);
}

fn snapshot_up_to(last: LogId) -> SnapshotMeta {
    SnapshotMeta { last_log_id: Some(last), ..SnapshotMeta::default() }
}

#[tokio::test]
async fn a_snapshot_that_contradicts_committed_entries_changes_nothing() {
    let fixture = Fixture::new(Arc::new(MemDisk::new()), Spawn::Task);
    let (mut log, mut machine) = fixture.open();
    append(&mut log, (0..4).map(|index| entry(1, index, 1)).collect()).await;
    log.save_committed(Some(encode::position(1, 1, 3))).await.unwrap();
    for at in [encode::position(2, 2, 3), encode::position(2, 2, 1)] {
        let refused = machine.install_snapshot(&snapshot_up_to(at), unused_snapshot_data()).await;
        assert!(refused.unwrap_err().to_string().contains("contradicts the entries committed"), "{at}");
    }
    assert_eq!(machine.applied_state().await.unwrap().0, None);
    machine.install_snapshot(&snapshot_up_to(encode::position(1, 1, 3)), unused_snapshot_data()).await.unwrap();
    assert_eq!(machine.applied_state().await.unwrap().0, Some(encode::position(1, 1, 3)));
}

struct LeftBehind {
    fixture: Fixture,
    log: LogStore,
    machine: StateMachine,
    snapshot: Snapshot<TypeConfig>,
}

/// A log of ten committed entries, and a snapshot from a leader that is at entry 90.
async fn left_behind(disk: &MemDisk) -> LeftBehind {
    let fixture = Fixture::new(Arc::new(disk.clone()), Spawn::Task);
    let (mut log, mut machine) = fixture.open_with(SnapshotStore::coverage);
    let (_, mut ahead) = Fixture::new(Arc::new(MemDisk::new()), Spawn::Task).open();
    append(&mut log, (0..10).map(|index| blank(1, index)).collect()).await;
    machine.apply((0..10).map(|index| blank(1, index))).await.unwrap();
    ahead.apply((0..=90).map(|index| blank(1, index))).await.unwrap();
    let snapshot = ahead.get_snapshot_builder().await.build_snapshot().await.unwrap();
    LeftBehind { fixture, log, machine, snapshot }
}

/// Lets all tasks run that are ready.
async fn settle() {
    for _ in 0..20 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_manager_starts_after_a_power_cut_between_a_purge_and_its_snapshot() {
    // The cut comes before the snapshot's first write, then after it, and so on until snapshot and purge are complete.
    for after in 0..20 {
        let disk = MemDisk::new();
        let LeftBehind { fixture, mut log, mut machine, snapshot } = left_behind(&disk).await;
        // Purge as openraft does it: before the state machine has begun to install the snapshot.
        let upto = encode::position(1, 1, 90);
        let purging = tokio::spawn(async move { log.purge(upto).await });
        settle().await;
        disk.inject(Fault::PowerCut { after });
        let _ = machine.install_snapshot(&snapshot.meta, snapshot.snapshot).await;
        settle().await;
        drop(machine);
        let purged = purging.await.unwrap();
        assert!(after != 0 || purged.is_err(), "the purge succeeded although nothing was written");
        assert!(after != 19 || purged.is_ok(), "the purge failed although everything was written: {purged:?}");
        disk.crash(after);

        let (mut log, mut machine) = fixture.open_with(SnapshotStore::coverage);
        let state = openraft::StorageHelper::new(&mut log, &mut machine).get_initial_state().await;
        let at = state.unwrap().committed.map(|id| id.index);
        assert!(matches!(at, None | Some(90)), "cut after {after}: {at:?}");
    }
}

#[tokio::test]
async fn a_purge_fails_with_the_reason_why_its_snapshot_cannot_be_installed() {
    let disk = MemDisk::new();
    let LeftBehind { fixture: _fixture, mut log, mut machine, snapshot } = left_behind(&disk).await;
    let purging = tokio::spawn(async move { log.purge(encode::position(1, 1, 90)).await });
    settle().await;
    assert!(!purging.is_finished(), "there is no snapshot yet");
    machine.install_snapshot(&snapshot_up_to(encode::position(2, 2, 3)), snapshot.snapshot).await.unwrap_err();
    let error = purging.await.unwrap().unwrap_err();
    assert!(error.to_string().contains("no snapshot covers the entries to purge"), "{error}");
}

#[tokio::test]
async fn a_purge_ends_when_the_state_machine_does() {
    let disk = MemDisk::new();
    let LeftBehind { fixture: _fixture, mut log, machine, .. } = left_behind(&disk).await;
    let purging = tokio::spawn(async move { log.purge(encode::position(1, 1, 90)).await });
    settle().await;
    drop(machine);
    assert!(purging.await.unwrap().is_err());
}
