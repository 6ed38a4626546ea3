//! Keeps space on the disk for elections, removals and a snapshot: files of zeros that are removed once the disk is
//! full.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::runtime::{Handle, RuntimeFlavor};
use wardroom_log::{Disk, LogOptions, Spawn, create_zeros, is_no_space};

/// Bytes besides those of a segment that a file system may need for a new file.
const METADATA: u64 = 64 << 10;

/// How much may still be written to the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Room {
    Enough,
    /// The disk is full. Only writes that must not be refused may take these bytes of the reserve. An append that does
    /// not fit would stop this manager.
    Last(u64),
}

impl Room {
    pub(crate) fn fits(self, bytes: usize) -> bool {
        match self {
            Self::Enough => true,
            Self::Last(left) => bytes as u64 <= left,
        }
    }
}

/// The disk's reserve for one purpose, as large as a segment of the log.
pub(crate) struct DiskReserve {
    disk: Arc<dyn Disk>,
    spawn: Spawn,
    path: &'static str,
    exists: AtomicBool,
    /// Held while the file is created or removed.
    changing: Mutex<()>,
}

impl DiskReserve {
    /// [`Self::restore`] creates the file later, because a manager that has just started has more urgent work.
    pub(crate) fn new(disk: &Arc<dyn Disk>, spawn: Spawn, path: &'static str) -> Arc<Self> {
        let disk = Arc::clone(disk);
        let exists = AtomicBool::new(true);
        Arc::new(Self { disk, spawn, path, exists, changing: Mutex::default() })
    }

    pub(crate) fn exists(&self) -> bool {
        self.exists.load(Ordering::Relaxed)
    }

    /// Removes the file, so that its space can be used. Returns `false` if it was removed before.
    pub(crate) fn release(&self) -> bool {
        let _changing = self.changing.lock();
        // The file may be missing, because the disk was full at the start.
        self.exists.swap(false, Ordering::Relaxed) && self.disk.unlink(self.path).is_ok()
    }

    /// Creates the file if it is missing and the disk has space for it.
    pub(crate) fn restore(&self) {
        run_blocking(self.spawn, || {
            let _changing = self.changing.lock();
            // A missing file means that the disk is full, so any other failure does not count.
            let is_full = !self.is_complete()
                && create_zeros(&*self.disk, self.path, Self::bytes()).is_err_and(|error| is_no_space(&error));
            self.exists.store(!is_full, Ordering::Relaxed);
        });
    }

    fn bytes() -> u64 {
        LogOptions::default().segment_bytes + METADATA
    }

    fn is_complete(&self) -> bool {
        let size = self.disk.open(self.path).and_then(|file| file.size());
        size.is_ok_and(|size| size >= Self::bytes())
    }
}

/// Runs file operations without blocking the runtime's other tasks. If the log has no thread of its own, the disk is
/// simulated and takes no time, so `work` runs directly.
pub(crate) fn run_blocking<R>(spawn: Spawn, work: impl FnOnce() -> R) -> R {
    let has_workers = || Handle::try_current().is_ok_and(|now| now.runtime_flavor() == RuntimeFlavor::MultiThread);
    if spawn == Spawn::Thread && has_workers() {
        return tokio::task::block_in_place(work);
    }
    work()
}

#[cfg(test)]
mod tests {
    use wardroom_log_testing::MemDisk;

    use super::*;

    #[test]
    fn only_a_full_disk_has_no_reserve() {
        let memory = MemDisk::new();
        let disk: Arc<dyn Disk> = Arc::new(memory.clone());
        let [elsewhere, here] = ["missing/reserve", "reserve"].map(|path| DiskReserve::new(&disk, Spawn::Task, path));
        elsewhere.restore();
        assert!(elsewhere.exists(), "its folder is missing, but the disk has space");
        memory.set_capacity(Some(0));
        here.restore();
        assert!(!here.exists());
    }
}
