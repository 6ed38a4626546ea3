//! Marks that this manager was forced to form a new cluster on its own. The mark stays until the former managers have
//! been removed from the cluster state.
//!
//! While the state still lists the old managers, one that came back would be added to the cluster again. The marker
//! prevents that. It is a file beside the log.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use wardroom_log::{Disk, write_file};

const FILE: &str = "refounded";

/// A marker file which says that this manager was forced to form a new cluster, and that the former managers may still
/// be listed in the cluster state. All clones share it.
#[derive(Clone)]
pub(crate) struct NewClusterMarker(Arc<Inner>);

struct Inner {
    disk: Arc<dyn Disk>,
    is_set: AtomicBool,
}

impl NewClusterMarker {
    /// Checks the disk for the marker file which says that this manager was forced to form a new cluster.
    pub(crate) fn read(disk: Arc<dyn Disk>) -> io::Result<Self> {
        let is_set = disk.list("")?.iter().any(|name| name == FILE);
        Ok(Self(Arc::new(Inner { disk, is_set: AtomicBool::new(is_set) })))
    }

    /// Writes the marker. It is durable when this function returns.
    pub(crate) fn set(disk: &dyn Disk) -> io::Result<()> {
        write_file(disk, FILE, b"")
    }

    pub(crate) fn is_set(&self) -> bool {
        self.0.is_set.load(Ordering::Relaxed)
    }

    /// Removes the marker. If the file cannot be deleted, the next start tries again.
    pub(crate) fn remove(&self) {
        if let Err(error) = self.delete_file() {
            tracing::warn!(%error, "could not remove the marker of a forced new cluster");
        }
        self.0.is_set.store(false, Ordering::Relaxed);
    }

    fn delete_file(&self) -> io::Result<()> {
        self.0.disk.unlink(FILE)?;
        self.0.disk.sync_dir("")
    }
}

#[cfg(test)]
mod tests {
    use wardroom_log_testing::MemDisk;

    use super::*;

    #[test]
    fn the_marker_survives_a_power_cut_until_it_is_removed() {
        let disk = MemDisk::new();
        let read = || NewClusterMarker::read(Arc::new(disk.clone())).unwrap();
        assert!(!read().is_set());
        NewClusterMarker::set(&disk).unwrap();
        NewClusterMarker::set(&disk).unwrap();
        disk.crash(1);
        let mark = read();
        assert!(mark.is_set());
        mark.remove();
        assert!(!mark.is_set());
        disk.crash(2);
        assert!(!read().is_set());
    }
}
