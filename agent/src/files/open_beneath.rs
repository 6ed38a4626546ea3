//! Opens files below a directory handle with `openat2`, so that no path leads out of it.
//!
//! `openat2` needs Linux 5.6. On older kernels it fails with `ENOSYS`, and the worker reports that error rather than
//! open files less strictly.

use rustix::fd::{AsFd, OwnedFd};
use rustix::fs::{Dir, FileType, Mode, OFlags, ResolveFlags, openat2};
use rustix::io::{Errno, Result};

const STRICT: ResolveFlags = ResolveFlags::BENEATH
    .union(ResolveFlags::NO_SYMLINKS)
    .union(ResolveFlags::NO_MAGICLINKS)
    .union(ResolveFlags::NO_XDEV);

/// How many times `find` calls `openat2`, which can fail with `EAGAIN` if anything on the host is renamed meanwhile.
const TRIES: usize = 1000;

/// Opens a directory. No element of `path` may be a link or another file system.
pub(super) fn directory(base_dir: impl AsFd, path: &str) -> Result<OwnedFd> {
    openat2(base_dir, path, OFlags::DIRECTORY | OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty(), STRICT)
}

/// Creates a file with mode 0, so that no other user can open it until its owner and mode are set on the handle.
pub(super) fn create(base_dir: impl AsFd, path: &str) -> Result<OwnedFd> {
    let flags = OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::RDWR | OFlags::CLOEXEC;
    openat2(base_dir, path, flags, Mode::empty(), STRICT)
}

/// Opens an existing file to overwrite it.
pub(super) fn overwrite(base_dir: impl AsFd, path: &str) -> Result<OwnedFd> {
    openat2(base_dir, path, OFlags::WRONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty(), STRICT)
}

/// Opens an existing file to read it, without waiting if it is a pipe.
pub(super) fn read(base_dir: impl AsFd, path: &str) -> Result<OwnedFd> {
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    openat2(base_dir, path, flags, Mode::empty(), STRICT)
}

/// Finds a file as a task does: follows symlinks, but never leaves `base_dir`. The returned handle is not open for
/// reading, so that programs that watch the file are not notified.
pub(super) fn find(base_dir: impl AsFd, path: &str) -> Result<OwnedFd> {
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS | ResolveFlags::NO_XDEV;
    for _ in 0..TRIES {
        match openat2(base_dir.as_fd(), path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty(), resolve) {
            // Something on this host was renamed while the kernel followed a "..", and the kernel cannot tell whether
            // that has affected this path.
            Err(Errno::AGAIN) => {}
            result => return result,
        }
    }
    Err(Errno::AGAIN)
}

/// Returns the names and types of a directory's entries, sorted by name and without `.` and `..`.
pub(super) fn entries(directory: impl AsFd) -> Result<Vec<(String, FileType)>> {
    let mut entries = Vec::new();
    for entry in Dir::read_from(directory)? {
        let entry = entry?;
        // This worker writes only UTF-8 names. Any other name is an error, because that file could not be erased.
        let name = entry.file_name().to_str().map_err(|_| Errno::ILSEQ)?;
        if name != "." && name != ".." {
            entries.push((name.to_owned(), entry.file_type()));
        }
    }
    entries.sort_by(|(name, _), (other_name, _)| name.cmp(other_name));
    Ok(entries)
}
