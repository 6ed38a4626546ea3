//! Reserves disk space for elections, removals and a snapshot. A reserve is a file of zeros that is removed once the
//! disk is full.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::runtime::{Handle, RuntimeFlavor};
use wardroom_api::FREE_BYTES_MIN;
use wardroom_log::{Disk, LogOptions, Spawn, create_zeros, is_no_space};

/// Extra bytes that a file system may need for the metadata of a new segment file.
const METADATA_BYTES: u64 = 64 << 10;

/// How much may still be written to the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskSpace {
    Enough,
    /// The disk is full, and only this many bytes of the space that was set aside are left.
    ///
    /// Only essential writes, such as elections and removals, may use them. An append that does not fit would stop this
    /// manager.
    Remaining(u64),
}

impl DiskSpace {
    pub(crate) fn fits(self, bytes: usize) -> bool {
        match self {
            Self::Enough => true,
            Self::Remaining(remaining) => bytes as u64 <= remaining,
        }
    }
}

/// Disk space that a manager sets aside, so that it can still write its log and a snapshot after the disk has filled
/// up.
pub(crate) struct DiskReserves {
    /// Space for the log's next segment.
    pub(crate) for_log: Arc<DiskReserve>,
    pub(crate) for_snapshot: Arc<DiskReserve>,
}

/// A file that reserves as much disk space as one segment of the log takes.
pub(crate) struct DiskReserve {
    disk: Arc<dyn Disk>,
    spawn: Spawn,
    path: &'static str,
    /// `false` once the reserve was released, or could not be created because the disk is full.
    exists: AtomicBool,
    /// Held while the file is created or removed.
    file_lock: Mutex<()>,
}

impl DiskReserve {
    /// Creates a handle for the reserve file at `path`.
    ///
    /// The file itself is created later by [`Self::restore`], because a manager that has just started has more urgent
    /// work. Until then the reserve counts as existing, so that the disk does not count as full.
    pub(crate) fn new(disk: &Arc<dyn Disk>, spawn: Spawn, path: &'static str) -> Arc<Self> {
        let disk = Arc::clone(disk);
        let exists = AtomicBool::new(true);
        Arc::new(Self { disk, spawn, path, exists, file_lock: Mutex::default() })
    }

    pub(crate) fn is_disk_low(&self) -> bool {
        self.disk.free_bytes().is_some_and(|bytes| bytes < FREE_BYTES_MIN)
    }

    pub(crate) fn exists(&self) -> bool {
        self.exists.load(Ordering::Relaxed)
    }

    /// Removes the file, so that its space can be used. Returns whether that has freed any space.
    pub(crate) fn release(&self) -> bool {
        let _guard = self.file_lock.lock();
        let existed = self.exists.swap(false, Ordering::Relaxed);
        // The file may never have been created, if the disk was already full at the start.
        existed && self.disk.unlink(self.path).is_ok()
    }

    /// Creates the file if it is missing and the disk has space for it.
    pub(crate) fn restore(&self) {
        run_blocking(self.spawn, || {
            let _guard = self.file_lock.lock();
            // Setting `exists` to `false` makes the disk count as full. So do that only if there really is no space,
            // and ignore other errors.
            let is_disk_full = self.create_if_missing().is_err_and(|error| is_no_space(&error));
            self.exists.store(!is_disk_full, Ordering::Relaxed);
        });
    }

    fn create_if_missing(&self) -> io::Result<()> {
        if !self.has_full_size() {
            create_zeros(&*self.disk, self.path, Self::size())?;
        }
        Ok(())
    }

    fn size() -> u64 {
        LogOptions::default().segment_bytes + METADATA_BYTES
    }

    fn has_full_size(&self) -> bool {
        let Ok(file) = self.disk.open(self.path) else {
            return false;
        };
        file.size().is_ok_and(|size| size >= Self::size())
    }
}

/// Runs blocking file operations without holding up the runtime's other tasks.
///
/// Unless `spawn` is `Spawn::Thread`, the disk is simulated and takes no time, so `work` is simply called.
pub(crate) fn run_blocking<R>(spawn: Spawn, work: impl FnOnce() -> R) -> R {
    if spawn == Spawn::Thread && is_on_multi_thread_runtime() {
        return tokio::task::block_in_place(work);
    }
    work()
}

fn is_on_multi_thread_runtime() -> bool {
    Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread)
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
