//! Saves and loads snapshots, and never replaces one with an older one.
//!
//! The state machine may build a snapshot while the leader sends another; the one that covers more entries is kept. One
//! file operation runs at a time, and none blocks the runtime. The size and position of the newest snapshot are kept in
//! memory, so they can be read during a file operation.

use std::sync::Arc;

use openraft::AnyError;
use parking_lot::Mutex;
use tokio::sync::watch;
use wardroom_ca::Clock;
use wardroom_log::{SnapshotError, SnapshotReader, Snapshots, Spawn};

use crate::raft::storage::disk_reserve::{DiskReserve, run_blocking};
use crate::raft::storage::encode::{decode_snapshot_header, snapshot_header};
use crate::raft::types::{LogId, SnapshotMeta, StorageError, StorageIoError, index_or_zero};

pub(crate) struct SnapshotStore {
    files: Mutex<Snapshots>,
    clock: Arc<dyn Clock>,
    spawn: Spawn,
    newest: watch::Sender<NewestSnapshot>,
    /// Disk space that is set aside for writing a snapshot on a full disk. Without a snapshot the log cannot be purged,
    /// so no space could ever be freed.
    reserve: Arc<DiskReserve>,
}

/// A function that serializes a snapshot. It calls the function that it is given with each chunk of the output.
type Encode<'a> = &'a (dyn Fn(&mut dyn FnMut(&[u8])) + Sync);

/// The result of saving a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Saved {
    /// This snapshot, or a newer one, is durable.
    Durable,
    /// The disk is full; the previous snapshot is unchanged.
    NoSpace,
}

/// Why a wait for a snapshot has ended without one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoSnapshot {
    #[error("the state machine has stopped")]
    StateMachineStopped,
    /// The leader's snapshot could not be installed, which stops Raft.
    #[error(transparent)]
    InstallFailed(Box<StorageError>),
    #[error("there is no room for a snapshot of {bytes} bytes")]
    NoSpace { bytes: u64 },
}

/// Describes the newest durable snapshot, and the attempts to save another. All fields start at zero or `None`.
#[derive(Clone, Debug, Default)]
struct NewestSnapshot {
    /// The last entry that the snapshot includes.
    last_covered: Option<LogId>,
    bytes: u64,
    at_ms: i64,
    /// The epoch (sequence number) of the data encryption key that encrypts the snapshot. If an older snapshot file
    /// could not be removed, it is that file's epoch instead.
    epoch: Option<u32>,
    /// How many snapshots have been saved, counting the one found at startup. Waiters watch this number, because a new
    /// snapshot may cover the same entries as the previous one.
    saved_count: u64,
    /// The size of the last snapshot if the disk had no space for it, otherwise 0.
    unsaved_bytes: u64,
    /// Counts the snapshots for which the disk had no space.
    no_space_count: u64,
    /// Set once no more snapshots will ever be saved, with the reason.
    abandon_reason: Option<NoSnapshot>,
}

impl SnapshotStore {
    pub(crate) fn new(files: Snapshots, clock: Arc<dyn Clock>, spawn: Spawn, reserve: Arc<DiskReserve>) -> Self {
        Self { files: Mutex::new(files), clock, spawn, newest: watch::Sender::default(), reserve }
    }

    /// Writes a snapshot to disk, unless a newer one is already there. The log entries that it covers may be purged
    /// only after this has returned `Saved::Durable`.
    pub(crate) fn save(&self, meta: &SnapshotMeta, encode: Encode<'_>) -> Result<Saved, StorageError> {
        self.run_blocking(|| {
            let files = self.files.lock();
            if self.newest.borrow().last_covered > meta.last_log_id {
                return Ok(Saved::Durable);
            }

            let at_ms = self.clock.now_ms();
            match self.write_using_reserve(&files, &snapshot_header(meta, at_ms), encode) {
                Ok(bytes) => {
                    self.note_saved(&files, meta, bytes, at_ms)?;
                    Ok(Saved::Durable)
                }
                Err(SnapshotError::NoSpace) => {
                    self.note_no_space(encode);
                    Ok(Saved::NoSpace)
                }
                Err(error) => Err(StorageIoError::write_snapshot(Some(meta.signature()), AnyError::new(&error)).into()),
            }
        })
    }

    /// Writes a snapshot file and returns its size. If the disk is full, releases the reserve and tries again.
    fn write_using_reserve(&self, files: &Snapshots, header: &[u8], encode: Encode<'_>) -> Result<u64, SnapshotError> {
        let first_attempt = files.save(header, encode);
        if !matches!(first_attempt, Err(SnapshotError::NoSpace)) || !self.reserve.release() {
            return first_attempt;
        }

        let second_attempt = files.save(header, encode);
        if matches!(second_attempt, Err(SnapshotError::NoSpace)) {
            // The snapshot did not fit even with the reserved space, so reserve that space again. This is done only for
            // a reserve that was just released, because any other free space should go to the log first.
            self.reserve.restore();
        }
        second_attempt
    }

    /// Opens the newest snapshot on the disk.
    pub(crate) fn open_newest(&self) -> Result<Option<(SnapshotMeta, SnapshotReader)>, StorageError> {
        self.run_blocking(|| {
            let files = self.files.lock();
            let Some(reader) = files.newest().map_err(|error| snapshot_read_error(None, &error))? else {
                return Ok(None);
            };
            let (meta, at_ms) =
                decode_snapshot_header(&reader.meta).map_err(|error| snapshot_read_error(None, &error))?;

            // Call `note_saved` only for the snapshot that is found at startup. Calling it again for a known snapshot
            // would make the tasks that wait for a new one think that it has arrived.
            if self.newest.borrow().saved_count == 0 {
                self.note_saved(&files, &meta, reader.bytes, at_ms)?;
            }
            Ok(Some((meta, reader)))
        })
    }

    /// Returns the last entry that the newest durable snapshot includes.
    pub(crate) fn last_covered(&self) -> Option<LogId> {
        self.newest.borrow().last_covered
    }

    /// Returns the size and the creation time of the newest snapshot, or zeros if there is none.
    pub(crate) fn size_and_time(&self) -> (u64, i64) {
        let newest = self.newest.borrow();
        (newest.bytes, newest.at_ms)
    }

    /// Returns the size of the last snapshot if the disk had no space for it, otherwise 0.
    pub(crate) fn unsaved_bytes(&self) -> u64 {
        self.newest.borrow().unsaved_bytes
    }

    /// Returns whether the disk has room for a snapshot of `bytes` bytes. If deleting the reserve file makes enough
    /// room, it is deleted. If there is no room, the size is recorded for this manager's status.
    pub(crate) fn make_space(&self, bytes: u64) -> bool {
        self.run_blocking(|| {
            if self.has_space(bytes) {
                return true;
            }
            if self.reserve.release() {
                if self.has_space(bytes) {
                    return true;
                }
                self.reserve.restore();
            }

            // Report the size in this manager's status, so that an operator frees enough space. Until then the manager
            // cannot receive the snapshot, and falls behind.
            self.newest.send_modify(|newest| newest.unsaved_bytes = bytes);
            false
        })
    }

    fn has_space(&self, bytes: u64) -> bool {
        self.files.lock().has_space_for(bytes)
    }

    /// Declares that no more snapshots will be saved, which makes every wait for a snapshot fail with `reason`. If it
    /// is called again, the first reason is kept.
    pub(crate) fn abandon(&self, reason: NoSnapshot) {
        self.newest.send_modify(|newest| {
            newest.abandon_reason.get_or_insert(reason);
        });
    }

    /// Returns the epoch of the DEK that encrypts the newest snapshot, or `None` if there is no snapshot.
    pub(crate) fn epoch(&self) -> Option<u32> {
        self.newest.borrow().epoch
    }

    /// Watches for snapshots saved from now on.
    pub(crate) fn watch(&self) -> SnapshotWatch {
        let newest = self.newest.subscribe();
        let initial_saved_count = newest.borrow().saved_count;
        let initial_no_space_count = newest.borrow().no_space_count;
        SnapshotWatch { newest, initial_saved_count, initial_no_space_count }
    }

    /// Runs `work` if every snapshot on the disk is encrypted with the DEK of that epoch, and returns `None` otherwise.
    /// No snapshot is written while `work` runs.
    pub(crate) fn run_if_all_use_dek<R>(&self, epoch: u32, work: impl FnOnce() -> R) -> Option<R> {
        self.run_blocking(|| {
            let files = self.files.lock();
            let file_epochs = files.epochs().ok()?;
            if file_epochs.iter().any(|file_epoch| *file_epoch != epoch) {
                return None;
            }
            Some(work())
        })
    }

    /// Returns the handle through which the log learns which entries it may purge.
    pub(crate) fn coverage(&self) -> Coverage {
        Coverage(Some(self.newest.subscribe()))
    }

    /// Records a durable snapshot as the newest one, and wakes those who wait for it.
    fn note_saved(&self, files: &Snapshots, meta: &SnapshotMeta, bytes: u64, at_ms: i64) -> Result<(), StorageError> {
        let epochs = files.epochs().map_err(|error| snapshot_read_error(Some(meta), &error))?;
        self.newest.send_modify(|newest| {
            newest.last_covered = meta.last_log_id;
            newest.bytes = bytes;
            newest.at_ms = at_ms;
            // `epochs` starts with the oldest file, which is this snapshot unless an older one could not be removed.
            newest.epoch = epochs.first().copied();
            newest.saved_count += 1;
            newest.unsaved_bytes = 0;
        });
        Ok(())
    }

    /// Records the size of a snapshot for which the disk had no space, and wakes those who wait for it.
    fn note_no_space(&self, encode: Encode<'_>) {
        // Encode the snapshot once more, only to measure it.
        let mut bytes = 0;
        encode(&mut |piece| bytes += piece.len() as u64);
        self.newest.send_modify(|newest| {
            newest.unsaved_bytes = bytes;
            newest.no_space_count += 1;
        });
    }

    /// Runs file operations without blocking the runtime's other tasks.
    pub(crate) fn run_blocking<R>(&self, work: impl FnOnce() -> R) -> R {
        run_blocking(self.spawn, work)
    }
}

/// Waits for the next snapshot.
pub(crate) struct SnapshotWatch {
    newest: watch::Receiver<NewestSnapshot>,
    /// The number of snapshots that were saved before the watch began.
    initial_saved_count: u64,
    /// The number of snapshots for which the disk had no space before the watch began.
    initial_no_space_count: u64,
}

impl SnapshotWatch {
    /// Waits until a snapshot is saved, and returns the last index that it covers. The error says why none was saved.
    pub(crate) async fn next(&mut self) -> Result<u64, NoSnapshot> {
        let Self { initial_saved_count, initial_no_space_count, .. } = *self;
        let wait_for_news = self.newest.wait_for(|newest| {
            newest.saved_count != initial_saved_count
                || newest.no_space_count != initial_no_space_count
                || newest.abandon_reason.is_some()
        });
        let newest = wait_for_news.await.map_err(|_closed| NoSnapshot::StateMachineStopped)?;

        if newest.saved_count != initial_saved_count {
            return Ok(index_or_zero(newest.last_covered));
        }
        match &newest.abandon_reason {
            Some(reason) => Err(reason.clone()),
            None => Err(NoSnapshot::NoSpace { bytes: newest.unsaved_bytes }),
        }
    }
}

/// Tells the log which entries a durable snapshot covers, and may therefore be purged. Only tests have one that holds
/// `None`, which allows every purge.
#[derive(Clone)]
pub(crate) struct Coverage(Option<watch::Receiver<NewestSnapshot>>);

impl Coverage {
    /// For tests of a log without snapshots: pretends that a snapshot covers every entry, so that any may be purged.
    #[cfg(test)]
    pub(crate) fn everything() -> Self {
        Self(None)
    }

    /// Waits until a durable snapshot covers `entry`. The error says why none ever will.
    pub(crate) async fn wait_until_covers(&self, entry: LogId) -> Result<(), AnyError> {
        let Some(mut receiver) = self.0.clone() else {
            // Only tests have no snapshot store to watch.
            return Ok(());
        };
        let wait = receiver.wait_for(|newest| newest.last_covered >= Some(entry) || newest.abandon_reason.is_some());
        let reason = match wait.await {
            Ok(newest) if newest.last_covered >= Some(entry) => return Ok(()),
            Ok(newest) => newest.abandon_reason.clone().unwrap_or(NoSnapshot::StateMachineStopped),
            Err(_closed) => NoSnapshot::StateMachineStopped,
        };
        Err(AnyError::error(format!("no snapshot covers the entries to purge: {reason}")))
    }
}

pub(crate) fn snapshot_read_error(
    meta: Option<&SnapshotMeta>,
    error: &(impl std::error::Error + 'static),
) -> StorageError {
    StorageIoError::read_snapshot(meta.map(SnapshotMeta::signature), AnyError::new(error)).into()
}

/// Names a snapshot after the last entry in it.
pub(crate) fn snapshot_name(last_entry: Option<LogId>) -> String {
    match last_entry {
        Some(id) => format!("{}-{}-{}", id.leader_id.term, id.leader_id.node_id, id.index),
        None => "empty".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::mpsc;
    use std::time::Duration;

    use futures_util::FutureExt;
    use wardroom_ca::ManualClock;
    use wardroom_keys::{Keyring, MasterKey, MemKeyStore, SeededRandom, SharedKeyring};
    use wardroom_log::{Disk, DiskFile, Identity};
    use wardroom_log_testing::MemDisk;

    use super::*;

    /// A disk that reports when a snapshot is about to become durable, and then waits.
    struct Slow {
        disk: MemDisk,
        reached: mpsc::Sender<()>,
        go_on: Mutex<mpsc::Receiver<()>>,
    }

    impl Disk for Slow {
        fn create_dir(&self, dir: &str) -> io::Result<()> {
            self.disk.create_dir(dir)
        }
        fn list(&self, dir: &str) -> io::Result<Vec<String>> {
            self.disk.list(dir)
        }
        fn create(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
            self.disk.create(path)
        }
        fn open(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
            self.disk.open(path)
        }
        fn rename(&self, from: &str, to: &str) -> io::Result<()> {
            self.disk.rename(from, to)
        }
        fn exchange(&self, one: &str, other: &str) -> io::Result<()> {
            self.disk.exchange(one, other)
        }
        fn unlink(&self, path: &str) -> io::Result<()> {
            self.disk.unlink(path)
        }
        fn sync_dir(&self, dir: &str) -> io::Result<()> {
            self.reached.send(()).unwrap();
            self.go_on.lock().recv().unwrap();
            self.disk.sync_dir(dir)
        }
    }

    fn store(disk: Arc<dyn Disk>) -> SnapshotStore {
        let random = Arc::new(SeededRandom::new(3));
        let keyring = Keyring::create(&*random, "c", "n", &MasterKey::generate(&*random), 0);
        let identity = Identity { cluster: "c".into(), node: "n".into() };
        let keyring = Arc::new(SharedKeyring::new(keyring, Arc::new(MemKeyStore::default())));
        let reserve = DiskReserve::new(&disk, Spawn::Thread, "reserve");
        let files = Snapshots::open(disk, identity, keyring, random).unwrap();
        SnapshotStore::new(files, Arc::new(ManualClock::new(7)), Spawn::Thread, reserve)
    }

    #[test]
    fn a_snapshot_that_does_not_fit_leaves_the_reserve() {
        let disk = MemDisk::new();
        let snapshots = store(Arc::new(disk.clone()));
        snapshots.reserve.restore();
        disk.set_capacity(Some(5 << 20));
        let large = vec![1; 8 << 20];
        assert!(!snapshots.make_space(large.len() as u64));
        assert!(snapshots.reserve.exists());
        assert_eq!(snapshots.save(&SnapshotMeta::default(), &|take| take(&large)).unwrap(), Saved::NoSpace);
        assert!(snapshots.reserve.exists());
        assert!(snapshots.make_space(3 << 20), "the reserve is enough for a smaller one");
    }

    #[test]
    fn a_snapshot_that_is_only_read_is_not_the_next_one() {
        let snapshots = store(Arc::new(MemDisk::new()));
        let save = || snapshots.save(&SnapshotMeta::default(), &|take| take(&[1, 2, 3])).unwrap();
        save();
        let mut next = snapshots.watch();
        snapshots.open_newest().unwrap().unwrap();
        assert!(next.next().now_or_never().is_none());
        save();
        assert_eq!(next.next().now_or_never(), Some(Ok(0)));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_slow_disk_blocks_neither_the_runtime_nor_the_figures() {
        let (reached, at_sync) = mpsc::channel();
        let (go, go_on) = mpsc::channel();
        let snapshots = Arc::new(store(Arc::new(Slow { disk: MemDisk::new(), reached, go_on: Mutex::new(go_on) })));
        let saving = tokio::spawn({
            let snapshots = Arc::clone(&snapshots);
            async move { snapshots.save(&SnapshotMeta::default(), &|take| take(&[1, 2, 3])) }
        });
        tokio::task::spawn_blocking(move || at_sync.recv().unwrap()).await.unwrap();

        // If saving blocked the only worker thread, this task could not run.
        let other = tokio::spawn({
            let snapshots = Arc::clone(&snapshots);
            async move { snapshots.size_and_time() }
        });
        let figures = tokio::time::timeout(Duration::from_secs(20), other).await;
        go.send(()).unwrap();
        assert_eq!(figures.expect("the runtime keeps running").unwrap(), (0, 0));
        assert_eq!(saving.await.unwrap().unwrap(), Saved::Durable);
        assert_eq!(snapshots.size_and_time(), (3, 7));
    }
}
