//! Saves and loads snapshots, and never replaces one with an older one.
//!
//! The state machine may build a snapshot while the leader sends another; the one that covers more entries is kept. One
//! file operation runs at a time, and none blocks the runtime. The figures are readable without waiting for a file.

use std::sync::Arc;

use openraft::AnyError;
use parking_lot::Mutex;
use tokio::sync::watch;
use wardroom_ca::Clock;
use wardroom_log::{SnapshotError, SnapshotReader, Snapshots, Spawn};

use crate::raft::storage::disk_reserve::{DiskReserve, run_blocking};
use crate::raft::storage::encode::{decode_snapshot_header, snapshot_header};
use crate::raft::types::{LogId, SnapshotMeta, StorageError, StorageIoError};

pub(crate) struct SnapshotStore {
    files: Mutex<Snapshots>,
    clock: Arc<dyn Clock>,
    spawn: Spawn,
    newest: watch::Sender<NewestSnapshot>,
    /// Space for a snapshot on a full disk. Only a snapshot lets the log free the space of removed data.
    reserve: Arc<DiskReserve>,
}

/// Passes on the data in pieces.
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
    NoRoom { bytes: u64 },
}

/// Figures of the newest durable snapshot; all zero if there is none.
#[derive(Clone, Debug, Default)]
struct NewestSnapshot {
    covers: Option<LogId>,
    bytes: u64,
    at_ms: i64,
    /// The epoch of the DEK that encrypts it. If an older file could not be removed, the epoch of that file.
    epoch: Option<u32>,
    /// Counts the snapshot found at the start and all saved ones, also those that cover no more than the previous one.
    saved: u64,
    /// Bytes of the last snapshot if the disk had no room for it, else 0.
    unsaved_bytes: u64,
    /// Counts the snapshots for which the disk had no room.
    unsaved: u64,
    /// Why no other snapshot will follow.
    abandoned: Option<NoSnapshot>,
}

impl SnapshotStore {
    pub(crate) fn new(files: Snapshots, clock: Arc<dyn Clock>, spawn: Spawn, reserve: Arc<DiskReserve>) -> Self {
        Self { files: Mutex::new(files), clock, spawn, newest: watch::Sender::default(), reserve }
    }

    /// Makes a snapshot durable unless a newer one exists. Only then may the entries that it covers be purged.
    pub(crate) fn save(&self, meta: &SnapshotMeta, encode: Encode<'_>) -> Result<Saved, StorageError> {
        self.run_blocking(|| {
            let files = self.files.lock();
            if self.newest.borrow().covers > meta.last_log_id {
                return Ok(Saved::Durable);
            }
            let at_ms = self.clock.now_ms();
            let save = || files.save(&snapshot_header(meta, at_ms), encode);
            let mut saved = save();
            let released = matches!(saved, Err(SnapshotError::NoSpace)) && self.reserve.release();
            if released {
                saved = save();
            }
            match saved {
                Ok(bytes) => self.note(&files, meta, bytes, at_ms)?,
                Err(SnapshotError::NoSpace) => {
                    // Space that was free before belongs to the log first.
                    if released {
                        self.reserve.restore();
                    }
                    let mut bytes = 0;
                    encode(&mut |piece| bytes += piece.len() as u64);
                    self.newest.send_modify(|newest| {
                        newest.unsaved_bytes = bytes;
                        newest.unsaved += 1;
                    });
                    return Ok(Saved::NoSpace);
                }
                Err(error) => {
                    return Err(StorageIoError::write_snapshot(Some(meta.signature()), AnyError::new(&error)).into());
                }
            }
            Ok(Saved::Durable)
        })
    }

    /// Opens the newest snapshot on the disk.
    pub(crate) fn newest(&self) -> Result<Option<(SnapshotMeta, SnapshotReader)>, StorageError> {
        self.run_blocking(|| {
            let files = self.files.lock();
            let Some(found) = files.newest().map_err(|error| unreadable(None, &error))? else {
                return Ok(None);
            };
            let header = decode_snapshot_header(&found.meta);
            let (meta, at_ms) = header.map_err(|error| unreadable(None, &error))?;
            // After the start the figures are known, and whoever waits for the next snapshot must not take this one for
            // it.
            if self.newest.borrow().saved == 0 {
                self.note(&files, &meta, found.bytes, at_ms)?;
            }
            Ok(Some((meta, found)))
        })
    }

    /// The last entry in the newest durable snapshot.
    pub(crate) fn covers(&self) -> Option<LogId> {
        self.newest.borrow().covers
    }

    /// Bytes and time of the newest snapshot; zeros if there is none.
    pub(crate) fn size_and_time(&self) -> (u64, i64) {
        let newest = self.newest.borrow();
        (newest.bytes, newest.at_ms)
    }

    /// Bytes of the last snapshot if the disk had no room for it, else 0.
    pub(crate) fn unsaved_bytes(&self) -> u64 {
        self.newest.borrow().unsaved_bytes
    }

    /// Whether the disk has room for another snapshot with that much data. Releases the reserve only if that is enough.
    pub(crate) fn has_room(&self, bytes: u64) -> bool {
        let has_room = || self.files.lock().has_room(bytes);
        self.run_blocking(|| {
            if has_room() {
                return true;
            }
            let released = self.reserve.release();
            if released && has_room() {
                return true;
            }
            if released {
                self.reserve.restore();
            }
            // The status names it, because this manager falls behind until there is space.
            self.newest.send_modify(|newest| newest.unsaved_bytes = bytes);
            false
        })
    }

    /// Ends all waits for a snapshot, because none will follow. The first reason is kept.
    pub(crate) fn abandon(&self, reason: NoSnapshot) {
        self.newest.send_modify(|newest| {
            newest.abandoned.get_or_insert(reason);
        });
    }

    /// The epoch of the DEK that encrypts the newest snapshot; `None` without a snapshot.
    pub(crate) fn epoch(&self) -> Option<u32> {
        self.newest.borrow().epoch
    }

    /// Watches for snapshots saved from now on.
    pub(crate) fn watch(&self) -> SnapshotWatch {
        let newest = self.newest.subscribe();
        let saved = newest.borrow().saved;
        let unsaved = newest.borrow().unsaved;
        SnapshotWatch { newest, saved, unsaved }
    }

    /// Runs `work` if every snapshot on the disk is encrypted under the DEK of that epoch. No snapshot is written
    /// meanwhile.
    pub(crate) fn when_under<R>(&self, epoch: u32, work: impl FnOnce() -> R) -> Option<R> {
        self.run_blocking(|| {
            let files = self.files.lock();
            files.epochs().ok()?.iter().all(|found| *found == epoch).then(work)
        })
    }

    /// Tells the log which entries it may purge, as snapshots are saved.
    pub(crate) fn coverage(&self) -> Coverage {
        Coverage(Some(self.newest.subscribe()))
    }

    fn note(&self, files: &Snapshots, meta: &SnapshotMeta, bytes: u64, at_ms: i64) -> Result<(), StorageError> {
        let epochs = files.epochs().map_err(|error| unreadable(Some(meta), &error))?;
        self.newest.send_modify(|newest| {
            newest.covers = meta.last_log_id;
            newest.bytes = bytes;
            newest.at_ms = at_ms;
            newest.epoch = epochs.first().copied();
            newest.saved += 1;
            newest.unsaved_bytes = 0;
        });
        Ok(())
    }

    /// Runs file operations without blocking the runtime's other tasks.
    pub(crate) fn run_blocking<R>(&self, work: impl FnOnce() -> R) -> R {
        run_blocking(self.spawn, work)
    }
}

/// Waits for the next snapshot.
pub(crate) struct SnapshotWatch {
    newest: watch::Receiver<NewestSnapshot>,
    /// The number of snapshots saved before the watch began.
    saved: u64,
    /// The number of snapshots for which the disk had no room before.
    unsaved: u64,
}

impl SnapshotWatch {
    /// Waits until a snapshot is saved, and returns the last index that it covers. The error says why there is none.
    pub(crate) async fn next(&mut self) -> Result<u64, NoSnapshot> {
        let saved = self.saved;
        let unsaved = self.unsaved;
        let next =
            |newest: &NewestSnapshot| newest.saved != saved || newest.unsaved != unsaved || newest.abandoned.is_some();
        let newest = self.newest.wait_for(next).await.map_err(|_closed| NoSnapshot::StateMachineStopped)?;
        if newest.saved != saved {
            return Ok(newest.covers.map_or(0, |id| id.index));
        }
        Err(newest.abandoned.clone().unwrap_or(NoSnapshot::NoRoom { bytes: newest.unsaved_bytes }))
    }
}

/// The entries that a durable snapshot covers.
#[derive(Clone)]
pub(crate) struct Coverage(Option<watch::Receiver<NewestSnapshot>>);

impl Coverage {
    /// For a log that is purged without snapshots.
    #[cfg(test)]
    pub(crate) fn everything() -> Self {
        Self(None)
    }

    /// Waits until a durable snapshot covers the entry at `upto`. The error says why none ever will.
    pub(crate) async fn reaches(&self, upto: LogId) -> Result<(), AnyError> {
        let Some(mut newest) = self.0.clone() else {
            return Ok(());
        };
        let reached = newest.wait_for(|newest| newest.covers >= Some(upto) || newest.abandoned.is_some());
        let reason = match reached.await {
            Ok(newest) if newest.covers >= Some(upto) => return Ok(()),
            Ok(newest) => newest.abandoned.clone().unwrap_or(NoSnapshot::StateMachineStopped),
            Err(_closed) => NoSnapshot::StateMachineStopped,
        };
        Err(AnyError::error(format!("no snapshot covers the entries to purge: {reason}")))
    }
}

pub(crate) fn unreadable(meta: Option<&SnapshotMeta>, error: &(impl std::error::Error + 'static)) -> StorageError {
    StorageIoError::read_snapshot(meta.map(SnapshotMeta::signature), AnyError::new(error)).into()
}

/// Names a snapshot after the last entry in it.
pub(crate) fn name(last: Option<LogId>) -> String {
    match last {
        Some(id) => format!("{}-{}-{}", id.leader_id.term, id.leader_id.node_id, id.index),
        None => "empty".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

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
        assert!(!snapshots.has_room(large.len() as u64));
        assert!(snapshots.reserve.exists());
        assert_eq!(snapshots.save(&SnapshotMeta::default(), &|take| take(&large)).unwrap(), Saved::NoSpace);
        assert!(snapshots.reserve.exists());
        assert!(snapshots.has_room(3 << 20), "the reserve is enough for a smaller one");
    }

    #[test]
    fn a_snapshot_that_is_only_read_is_not_the_next_one() {
        let snapshots = store(Arc::new(MemDisk::new()));
        let save = || snapshots.save(&SnapshotMeta::default(), &|take| take(&[1, 2, 3])).unwrap();
        save();
        let mut next = snapshots.watch();
        snapshots.newest().unwrap().unwrap();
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
