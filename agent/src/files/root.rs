//! Checks that a worker's secrets directory is on tmpfs or ramfs, and locks it against other workers.

use std::path::{Path, PathBuf};

use rustix::fd::OwnedFd;
use rustix::fs::{CWD, FlockOperation, Mode, OFlags, fchmod, flock, fstat, open, openat, statfs};
use rustix::io::Errno;
use rustix::mount::{UnmountFlags, unmount};
use rustix::process::geteuid;
use thiserror::Error;

use crate::sandbox;

/// The statfs(2) types of file systems that keep their files in memory.
const TMPFS_MAGIC: u64 = 0x0102_1994;
const RAMFS_MAGIC: u64 = 0x8584_58f6;

/// The directory on tmpfs or ramfs under which one worker keeps all secret files. It stays locked against other workers
/// until this is dropped.
pub struct Root {
    path: PathBuf,
    /// The open directory. It also holds the lock, which the kernel releases however the process ends.
    handle: OwnedFd,
}

#[derive(Debug, Error)]
pub enum RootError {
    #[error(
        "{path} is not in memory (file system type {kind:#x}); secrets are only kept on tmpfs or ramfs, such as \
         /dev/shm"
    )]
    NotMemory { path: PathBuf, kind: u64 },
    #[error("no memory-backed directory is available ({tried}); mount a tmpfs at /dev/shm")]
    NoLocation { tried: String },
    #[error("{path} is in use by another agent of this node; stop that agent first")]
    Busy { path: PathBuf },
    #[error("{path} belongs to another user; remove it")]
    Foreign { path: PathBuf },
    #[error("'{0}' is not a valid node id; ids consist of letters, digits, '-' and '_'")]
    NodeName(String),
    #[error("cannot {action} {path}; check that this user may write there")]
    Io {
        action: &'static str,
        path: PathBuf,
        #[source]
        source: Errno,
    },
}

impl RootError {
    /// Returns a function for `map_err` that describes an error as a failure of `action` on `path`.
    pub(super) fn io(action: &'static str, path: &Path) -> impl FnOnce(Errno) -> Self {
        let path = path.to_owned();
        move |source| Self::Io { action, path, source }
    }
}

impl Drop for Root {
    fn drop(&mut self) {
        // Closing is not enough: a child that another thread has forked shares the lock until its `exec`.
        let _ = flock(&self.handle, FlockOperation::Unlock);
    }
}

impl Root {
    /// Fails if `path` is not on tmpfs or ramfs.
    pub fn check_in_memory(path: &Path) -> Result<(), RootError> {
        let kind = statfs(path).map_err(RootError::io("inspect", path))?.f_type;
        match u64::try_from(kind) {
            Ok(TMPFS_MAGIC | RAMFS_MAGIC) => Ok(()),
            kind => Err(RootError::NotMemory { path: path.to_owned(), kind: kind.unwrap_or_default() }),
        }
    }

    /// Locks an existing directory, and sets its mode so that other users cannot list it. Fails unless the directory is
    /// on tmpfs or ramfs and belongs to this user.
    pub(super) fn lock(path: &Path) -> Result<Self, RootError> {
        Self::check_in_memory(path)?;
        let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let handle = openat(CWD, path, flags, Mode::empty()).map_err(|errno| match errno {
            Errno::LOOP | Errno::NOTDIR => RootError::Foreign { path: path.to_owned() },
            errno => RootError::io("open", path)(errno),
        })?;
        let owner = fstat(&handle).map_err(RootError::io("inspect", path))?.st_uid;
        if owner != geteuid().as_raw() {
            return Err(RootError::Foreign { path: path.to_owned() });
        }

        flock(&handle, FlockOperation::NonBlockingLockExclusive).map_err(|errno| match errno {
            Errno::WOULDBLOCK => RootError::Busy { path: path.to_owned() },
            errno => RootError::io("lock", path)(errno),
        })?;
        // If the worker is root, its tasks may run as other users. These must be able to pass through the directory,
        // but not to list the tasks in it.
        let mode = if geteuid().is_root() { 0o711 } else { 0o700 };
        fchmod(&handle, Mode::from_raw_mode(mode)).map_err(RootError::io("set the mode of", path))?;
        Ok(Self { path: path.to_owned(), handle })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the kernel guarantees that the files never go to swap.
    pub fn is_swap_free(&self) -> bool {
        let table = sandbox::mount_table("self");
        let mount = sandbox::mount_of(&table, &self.path);
        mount.is_some_and(|mount| mount.options.split(',').any(|option| option == "noswap"))
    }

    pub(super) fn handle(&self) -> &OwnedFd {
        &self.handle
    }

    /// Whether the open directory has been deleted, which another worker's cleanup may do just before we lock it.
    pub(super) fn is_removed(&self) -> bool {
        fstat(&self.handle).is_ok_and(|stat| stat.st_nlink == 0)
    }

    /// Removes the directory, which must be empty. If it is a mount point, unmounts it first.
    pub(crate) fn release(&self) -> Result<(), Errno> {
        if is_mount_point(&self.path) {
            unmount(&self.path, UnmountFlags::DETACH)?;
        }
        match rustix::fs::rmdir(&self.path) {
            Err(Errno::NOENT) => Ok(()),
            result => result,
        }
    }
}

/// Whether another file system is mounted at `path`.
pub(super) fn is_mount_point(path: &Path) -> bool {
    let Some(parent) = path.parent() else { return true };
    let Some(device) = device_of(path) else { return false };
    Some(device) != device_of(parent)
}

fn device_of(directory: &Path) -> Option<u64> {
    let handle = open(directory, OFlags::DIRECTORY | OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).ok()?;
    Some(fstat(handle).ok()?.st_dev)
}
