//! Defines the `Disk` trait, through which a manager reads and writes its files. The files are real, or on a simulated
//! machine whose power can be cut.
//!
//! All paths are relative to the disk's root, with `/` between parts, and cannot leave it. Calls are synchronous.

mod real;

use std::io;
use std::sync::Arc;
use std::time::Duration;

pub use real::RealDisk;

/// The maximum number of bytes per write when a file is filled with zeros.
const ZEROS_PER_WRITE: usize = 256 << 10;

/// A directory tree that belongs to one manager.
pub trait Disk: Send + Sync {
    /// Creates a directory (0700) if it does not exist. Its parent must exist. Durable on return.
    fn create_dir(&self, dir: &str) -> io::Result<()>;
    /// Returns the sorted names of the files in a directory. `""` is the root.
    fn list(&self, dir: &str) -> io::Result<Vec<String>>;
    /// Creates an empty file (0600). Returns `AlreadyExists` if the file exists.
    fn create(&self, path: &str) -> io::Result<Arc<dyn DiskFile>>;
    /// Opens an existing file for reading and writing.
    fn open(&self, path: &str) -> io::Result<Arc<dyn DiskFile>>;
    /// Replaces `to` by `from`. Durable only after [`Disk::sync_dir`].
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Exchanges two files in one step. Returns `NotFound` if one does not exist, and `Unsupported` if the file system
    /// cannot exchange files. Durable only after [`Disk::sync_dir`].
    fn exchange(&self, one: &str, other: &str) -> io::Result<()>;
    /// Removes a file. Durable only after [`Disk::sync_dir`].
    fn unlink(&self, path: &str) -> io::Result<()>;
    /// Makes earlier creations, renames and removals of files in a directory durable.
    fn sync_dir(&self, dir: &str) -> io::Result<()>;
    /// Returns how much space is left on the disk, if that is known.
    fn free_bytes(&self) -> Option<u64> {
        None
    }

    /// Returns how long the syncs since the previous call would have taken on a real disk. A real disk returns zero.
    ///
    /// A simulated disk must not block the thread, so its syncs return at once. The log's writer then sleeps for this
    /// long to imitate a slow disk.
    fn simulated_delay(&self) -> Duration {
        Duration::ZERO
    }
}

/// An open file. Writes are durable only after [`DiskFile::sync`].
pub trait DiskFile: Send + Sync {
    /// Returns the size of the file in bytes.
    fn size(&self) -> io::Result<u64>;
    /// Reads up to `out.len()` bytes; returns 0 at the end of the file.
    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<usize>;
    /// Writes all of `bytes`. After an error, any part of them may be written.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Calls `fdatasync`. After a failure, any data written since the last successful sync may be lost.
    fn sync(&self) -> io::Result<()>;
}

/// Fills `out` with the file's bytes starting at `offset`. Returns `UnexpectedEof` if the file is too short.
pub fn read_exact_at(file: &dyn DiskFile, offset: u64, out: &mut [u8]) -> io::Result<()> {
    let mut filled_len = 0;
    while filled_len < out.len() {
        match file.read_at(offset + filled_len as u64, &mut out[filled_len..])? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            count => filled_len += count,
        }
    }
    Ok(())
}

/// Reads the whole content of a file. Returns `FileTooLarge` if it has more than `max` bytes.
pub fn read_file(disk: &dyn Disk, path: &str, max: u64) -> io::Result<Vec<u8>> {
    let file = disk.open(path)?;
    let size = file.size()?;
    if size > max {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    let mut out = vec![0; usize::try_from(size).map_err(|_| io::ErrorKind::FileTooLarge)?];
    read_exact_at(&*file, 0, &mut out)?;
    Ok(out)
}

/// Replaces a file's content with `bytes` atomically. Even after a crash, the file has either the whole old content or
/// the whole new content.
pub fn write_file(disk: &dyn Disk, path: &str, bytes: &[u8]) -> io::Result<()> {
    write_file_with(disk, path, |file| file.write_at(0, bytes))
}

/// Replaces a file atomically, like [`write_file`]. `write_content` writes the new content into a temporary file, so
/// that the content need not be in memory as a whole.
pub(crate) fn write_file_with(
    disk: &dyn Disk,
    path: &str,
    write_content: impl FnOnce(&dyn DiskFile) -> io::Result<()>,
) -> io::Result<()> {
    let temporary = temporary_path(path);
    remove_if_exists(disk, &temporary)?;
    let file = disk.create(&temporary)?;
    let result = write_content(&*file).and_then(|()| file.sync());
    if let Err(error) = result.and_then(|()| disk.rename(&temporary, path)) {
        // Ignore a failure to clean up, because the first error is the one to report.
        let _ = disk.unlink(&temporary);
        return Err(error);
    }
    disk.sync_dir(parent_of(path))
}

/// Returns the path of the temporary file that is written first, and then replaces the file at `path`.
pub(crate) fn temporary_path(path: &str) -> String {
    format!("{path}.tmp")
}

/// Returns the directory part of a path, which is `""` for a file in the root.
pub fn parent_of(path: &str) -> &str {
    match path.rsplit_once('/') {
        Some((dir, _)) => dir,
        None => "",
    }
}

/// Returns `path` unchanged, or `InvalidInput` if it could lead outside the disk's root.
pub fn check_path(path: &str) -> io::Result<&str> {
    let is_inside_root =
        path.is_empty() || path.split('/').all(|part| !matches!(part, "" | "." | "..") && !part.contains('\0'));
    if is_inside_root { Ok(path) } else { Err(io::ErrorKind::InvalidInput.into()) }
}

pub(crate) fn remove_if_exists(disk: &dyn Disk, path: &str) -> io::Result<()> {
    match disk.unlink(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Creates a durable file of `size` zeros, replacing any file of the same name. After a failure, it tries to remove the
/// file again.
///
/// The zeros are really written, because a file system does not always reserve space for a file without content.
pub fn create_zeros(disk: &dyn Disk, path: &str, size: u64) -> io::Result<Arc<dyn DiskFile>> {
    remove_if_exists(disk, path)?;
    let file = disk.create(path)?;
    if let Err(error) = overwrite_with_zeros(&*file, 0, size).and_then(|()| file.sync()) {
        // Ignore a failure to clean up, because the first error is the one to report.
        let _ = disk.unlink(path);
        return Err(error);
    }
    Ok(file)
}

/// Writes zeros over the bytes `from..to`, but does not sync them.
pub(crate) fn overwrite_with_zeros(file: &dyn DiskFile, from: u64, to: u64) -> io::Result<()> {
    let zeros = vec![0; ZEROS_PER_WRITE];
    let mut offset = from;
    while offset < to {
        let remaining = usize::try_from(to - offset).unwrap_or(usize::MAX);
        let count = remaining.min(ZEROS_PER_WRITE);
        file.write_at(offset, &zeros[..count])?;
        offset += count as u64;
    }
    Ok(())
}

/// Describes a directory whose files are named by a number and a suffix, such as `log/00000000000000000001.seg`.
pub(crate) struct NumberedFiles {
    pub(crate) dir: &'static str,
    pub(crate) suffix: &'static str,
}

impl NumberedFiles {
    pub(crate) fn path(&self, number: u64) -> String {
        format!("{}/{}", self.dir, self.name(number))
    }

    fn name(&self, number: u64) -> String {
        format!("{number:020}{}", self.suffix)
    }

    /// Returns the number in a file name. Returns `None` unless the name has exactly the form that [`Self::name`]
    /// produces, with a number of at least 1.
    pub(crate) fn parse_number(&self, name: &str) -> Option<u64> {
        let number = name.strip_suffix(self.suffix)?.parse().ok()?;
        (self.name(number) == name && number > 0).then_some(number)
    }

    /// Lists the numbers of the files on the disk, in ascending order.
    pub(crate) fn numbers(&self, disk: &dyn Disk) -> io::Result<Vec<u64>> {
        let names = disk.list(self.dir)?;
        Ok(names.iter().filter_map(|name| self.parse_number(name)).collect())
    }
}
