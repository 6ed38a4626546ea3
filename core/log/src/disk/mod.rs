//! Defines the `Disk` trait, through which a manager reads and writes its files. The files are real, or on a simulated
//! machine whose power can be cut.
//!
//! All paths are relative to the disk's root, with `/` between parts, and cannot leave it. Calls are synchronous.

mod real;

use std::io;
use std::sync::Arc;
use std::time::Duration;

pub use real::RealDisk;

/// Bytes of zeros that are written at once.
const CHUNK: usize = 256 << 10;

/// A directory tree that belongs to one manager.
pub trait Disk: Send + Sync {
    /// Creates a directory (0700) if it does not exist. Its parent must exist. Durable on return.
    fn create_dir(&self, dir: &str) -> io::Result<()>;
    /// The names of the files in a directory, sorted. `""` is the root.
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
    /// Makes the names in a directory durable.
    fn sync_dir(&self, dir: &str) -> io::Result<()>;
    /// How long the syncs since the last call would have taken. Only a simulated disk returns a time: its calls cannot
    /// block, so the log's writer waits instead.
    fn simulated_delay(&self) -> Duration {
        Duration::ZERO
    }
}

/// An open file. Writes are durable only after [`DiskFile::sync`].
pub trait DiskFile: Send + Sync {
    /// The size in bytes.
    fn size(&self) -> io::Result<u64>;
    /// Reads up to `out.len()` bytes; returns 0 at the end of the file.
    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<usize>;
    /// Writes all of `bytes`. After an error, any part of them may be written.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Calls `fdatasync`. After a failure, any data written since the last successful sync may be lost.
    fn sync(&self) -> io::Result<()>;
}

/// Fills `out` from `offset` on. Returns `UnexpectedEof` if the file is too short.
pub fn read_exact_at(file: &dyn DiskFile, offset: u64, out: &mut [u8]) -> io::Result<()> {
    let mut done = 0;
    while done < out.len() {
        match file.read_at(offset + done as u64, &mut out[done..])? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            count => done += count,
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

/// Replaces a file's content with `bytes`. Afterwards, and also after a crash, it has the old content or the new one,
/// never a part.
pub fn write_file(disk: &dyn Disk, path: &str, bytes: &[u8]) -> io::Result<()> {
    write_file_with(disk, path, |file| file.write_at(0, bytes))
}

/// Like [`write_file`], but `write` writes the content, so that it need not be in memory as a whole.
pub(crate) fn write_file_with(
    disk: &dyn Disk,
    path: &str,
    write: impl FnOnce(&dyn DiskFile) -> io::Result<()>,
) -> io::Result<()> {
    let temporary = temporary_path_of(path);
    remove_if_there(disk, &temporary)?;
    let file = disk.create(&temporary)?;
    let written = write(&*file).and_then(|()| file.sync()).and_then(|()| disk.rename(&temporary, path));
    if let Err(error) = written {
        let _ = disk.unlink(&temporary); // report the first error
        return Err(error);
    }
    disk.sync_dir(parent_of(path))
}

/// The file that is written before it replaces the one at `path`.
pub(crate) fn temporary_path_of(path: &str) -> String {
    format!("{path}.tmp")
}

/// The directory part of a path; `""` is the root.
pub fn parent_of(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(dir, _)| dir)
}

/// Refuses paths that could leave the root.
pub fn checked(path: &str) -> io::Result<&str> {
    let inside =
        path.is_empty() || path.split('/').all(|part| !matches!(part, "" | "." | "..") && !part.contains('\0'));
    if inside { Ok(path) } else { Err(io::ErrorKind::InvalidInput.into()) }
}

pub(crate) fn remove_if_there(disk: &dyn Disk, path: &str) -> io::Result<()> {
    match disk.unlink(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Creates a durable file of zeros, and replaces an older one of the same name. The zeros are written, because a file
/// system may give less than it has promised for a file without content. After a failure it removes the file, if the
/// disk allows that.
pub fn create_zeros(disk: &dyn Disk, path: &str, size: u64) -> io::Result<Arc<dyn DiskFile>> {
    remove_if_there(disk, path)?;
    let file = disk.create(path)?;
    if let Err(error) = overwrite_with_zeros(&*file, 0, size).and_then(|()| file.sync()) {
        let _ = disk.unlink(path); // report the first error
        return Err(error);
    }
    Ok(file)
}

/// Writes zeros over `from..to`, without a sync.
pub(crate) fn overwrite_with_zeros(file: &dyn DiskFile, from: u64, to: u64) -> io::Result<()> {
    let zeros = vec![0; CHUNK];
    let mut at = from;
    while at < to {
        let count = usize::try_from(to - at).map_or(CHUNK, |left| left.min(CHUNK));
        file.write_at(at, &zeros[..count])?;
        at += count as u64;
    }
    Ok(())
}

/// The numbered files of one directory, such as `log/00000000000000000001.seg`.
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

    /// The number in a file name; `None` for other files.
    pub(crate) fn number_in(&self, name: &str) -> Option<u64> {
        let number = name.strip_suffix(self.suffix)?.parse().ok()?;
        (self.name(number) == name && number > 0).then_some(number)
    }

    /// The numbers of all files, in ascending order.
    pub(crate) fn numbers(&self, disk: &dyn Disk) -> io::Result<Vec<u64>> {
        Ok(disk.list(self.dir)?.iter().filter_map(|name| self.number_in(name)).collect())
    }
}
