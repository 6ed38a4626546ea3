//! Provides a manager's disk in memory. A crash loses unsynced data, and syncs and reads can fail. To test the checks
//! themselves, the disk can also confirm writes that it has not made.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use wardroom_log::{Disk, DiskFile};
use wardroom_log_testing::MemDisk;

use crate::planted_bugs::PlantedBug;

/// A lying disk delays at most one write per file, of this size or less: a batch of records, but not the zeros of a new
/// segment.
const HELD_BYTES: usize = 64 * 1024;
const EIO: i32 = 5;
/// How long a sync takes on a healthy disk, in which a crash can lose the data.
const USUAL_SYNC_MS: u64 = 2;

/// A manager's disk. Clones share the same content.
#[derive(Clone)]
pub(crate) struct SimDisk {
    pub(crate) memory: MemDisk,
    faults: Arc<DiskFaults>,
}

#[derive(Default)]
struct DiskFaults {
    /// Whether the next sync of a file fails.
    fails_next_sync: AtomicBool,
    failed_syncs: AtomicU64,
    /// Counts down to a failing read: at 1 the next read fails, and at 0 none does.
    failing_read: AtomicU64,
    /// Whether a read has failed since the machine has started.
    has_failed_read: AtomicBool,
    failed_reads: AtomicU32,
    /// Milliseconds that a sync takes on a slow disk.
    sync_ms: AtomicU64,
    /// Milliseconds of the syncs that the manager has not waited for yet.
    delay_ms: AtomicU64,
    /// Whether the names of new files are never made durable.
    forgets_names: bool,
    /// For a lying disk: the newest write of each file, reported as durable but not made yet.
    held: Option<Mutex<BTreeMap<String, Write>>>,
}

struct Write {
    offset: u64,
    bytes: Vec<u8>,
}

impl SimDisk {
    /// With [`PlantedBug::LyingDisk`], the disk reports the newest write of each file as durable but loses it in a
    /// crash. The remaining data is consistent, so only a comparison with the acknowledged writes can detect the loss.
    pub(crate) fn new(bug: PlantedBug) -> Self {
        let held = (bug == PlantedBug::LyingDisk).then(Mutex::default);
        let forgets_names = bug == PlantedBug::UnsyncedNames;
        Self { memory: MemDisk::new(), faults: Arc::new(DiskFaults { forgets_names, held, ..DiskFaults::default() }) }
    }

    /// Limits the disk's capacity to what its files use now, or with `false` removes the limit.
    pub(crate) fn set_full(&self, full: bool) -> io::Result<()> {
        let capacity = full.then(|| self.used_bytes()).transpose()?;
        self.memory.set_capacity(capacity);
        Ok(())
    }

    fn used_bytes(&self) -> io::Result<u64> {
        let mut used = 0;
        for dir in ["log", "snapshots"] {
            for name in self.memory.list(dir)? {
                used += self.memory.open(&format!("{dir}/{name}"))?.size()?;
            }
        }
        Ok(used)
    }

    /// Makes the next sync of a file fail.
    pub(crate) fn fail_next_sync(&self) {
        self.faults.fails_next_sync.store(true, Ordering::Relaxed);
    }

    /// Cancels [`Self::fail_next_sync`].
    pub(crate) fn cancel_sync_failure(&self) {
        self.faults.fails_next_sync.store(false, Ordering::Relaxed);
    }

    /// Makes one read fail, after that many others. Listing a directory and opening a file are reads, too.
    pub(crate) fn fail_read(&self, after: u64) {
        self.faults.failing_read.store(after + 1, Ordering::Relaxed);
    }

    /// Cancels [`Self::fail_read`].
    pub(crate) fn cancel_read_failure(&self) {
        self.faults.failing_read.store(0, Ordering::Relaxed);
    }

    /// Whether a read has failed since the last crash.
    pub(crate) fn has_failed_read(&self) -> bool {
        self.faults.has_failed_read.load(Ordering::Relaxed)
    }

    /// The number of failed reads so far.
    pub(crate) fn failed_reads(&self) -> u32 {
        self.faults.failed_reads.load(Ordering::Relaxed)
    }

    /// Makes each sync of a file take `ms`, or the usual time for 0. A call cannot block in a simulation, so the
    /// manager's log waits instead. It spends half of that time before the data is durable.
    pub(crate) fn set_sync_time(&self, ms: u64) {
        self.faults.sync_ms.store(ms, Ordering::Relaxed);
    }

    /// The number of failed syncs so far.
    pub(crate) fn failed_syncs(&self) -> u64 {
        self.faults.failed_syncs.load(Ordering::Relaxed)
    }

    /// Deletes all files and directories, as a daemon does with those of a previous Raft id.
    pub(crate) fn wipe(&self) {
        if let Some(mut held) = self.faults.held() {
            held.clear();
        }
        self.memory.wipe();
    }

    /// Simulates a power failure.
    pub(crate) fn crash(&self, seed: u64) {
        self.faults.fails_next_sync.store(false, Ordering::Relaxed);
        self.faults.has_failed_read.store(false, Ordering::Relaxed);
        self.faults.delay_ms.store(0, Ordering::Relaxed);
        if let Some(mut held) = self.faults.held() {
            held.clear();
        }
        self.memory.crash(seed);
    }

    fn wrap(&self, path: &str, inner: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(SimFile { path: path.to_owned(), inner, faults: Arc::clone(&self.faults) })
    }
}

impl DiskFaults {
    /// Counts a read, and fails if it is the one that should.
    fn read(&self) -> io::Result<()> {
        let failing = self.failing_read.load(Ordering::Relaxed);
        self.failing_read.store(failing.saturating_sub(1), Ordering::Relaxed);
        if failing != 1 {
            return Ok(());
        }
        self.has_failed_read.store(true, Ordering::Relaxed);
        self.failed_reads.fetch_add(1, Ordering::Relaxed);
        Err(io::Error::from_raw_os_error(EIO))
    }

    fn held(&self) -> Option<MutexGuard<'_, BTreeMap<String, Write>>> {
        self.held.as_ref().map(|held| held.lock().expect("no code panics while it holds this lock"))
    }
}

impl Disk for SimDisk {
    fn create_dir(&self, dir: &str) -> io::Result<()> {
        self.memory.create_dir(dir)
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.faults.read()?;
        self.memory.list(dir)
    }

    fn create(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.memory.create(path).map(|file| self.wrap(path, file))
    }

    fn open(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.faults.read()?;
        self.memory.open(path).map(|file| self.wrap(path, file))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.memory.rename(from, to)
    }

    fn exchange(&self, one: &str, other: &str) -> io::Result<()> {
        self.memory.exchange(one, other)
    }

    fn unlink(&self, path: &str) -> io::Result<()> {
        if let Some(mut held) = self.faults.held() {
            held.remove(path);
        }
        self.memory.unlink(path)
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        if self.faults.forgets_names { Ok(()) } else { self.memory.sync_dir(dir) }
    }

    fn simulated_delay(&self) -> Duration {
        Duration::from_millis(self.faults.delay_ms.swap(0, Ordering::Relaxed))
    }
}

struct SimFile {
    path: String,
    inner: Arc<dyn DiskFile>,
    faults: Arc<DiskFaults>,
}

impl SimFile {
    /// Whether the file contains only zeros so far, such as the log's next segment. A manager goes on without it.
    fn only_reserves_space(&self) -> io::Result<bool> {
        let mut first = [0; 8]; // all other files begin with the name of their format
        self.inner.read_at(0, &mut first)?;
        Ok(first == [0; 8])
    }

    /// Only writes within a file's current size are delayed. That covers a log's segments, but not a snapshot, which
    /// grows and is then renamed.
    fn can_be_held(&self, offset: u64, length: usize) -> io::Result<bool> {
        Ok(length <= HELD_BYTES && offset > 0 && offset + length as u64 <= self.inner.size()?)
    }
}

impl DiskFile for SimFile {
    fn size(&self) -> io::Result<u64> {
        self.inner.size()
    }

    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<usize> {
        self.faults.read()?;
        let count = self.inner.read_at(offset, out)?;
        if let Some(held) = self.faults.held()
            && let Some(write) = held.get(&self.path)
        {
            for (position, byte) in (write.offset..).zip(&write.bytes) {
                if let Some(distance) = position.checked_sub(offset)
                    && let Ok(index) = usize::try_from(distance)
                    && index < count
                {
                    out[index] = *byte;
                }
            }
        }
        Ok(count)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let Some(mut held) = self.faults.held() else {
            return self.inner.write_at(offset, bytes);
        };
        if let Some(previous) = held.remove(&self.path) {
            self.inner.write_at(previous.offset, &previous.bytes)?;
            self.inner.sync()?;
        }
        if !self.can_be_held(offset, bytes.len())? {
            return self.inner.write_at(offset, bytes);
        }
        held.insert(self.path.clone(), Write { offset, bytes: bytes.to_vec() });
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        if !self.only_reserves_space()? && self.faults.fails_next_sync.swap(false, Ordering::Relaxed) {
            self.faults.failed_syncs.fetch_add(1, Ordering::Relaxed);
            return Err(io::Error::from_raw_os_error(EIO));
        }
        let takes_ms = self.faults.sync_ms.load(Ordering::Relaxed).max(USUAL_SYNC_MS);
        self.faults.delay_ms.fetch_add(takes_ms, Ordering::Relaxed);
        self.inner.sync()
    }
}
