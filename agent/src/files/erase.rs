//! Erases files in memory: overwrites them with zeros, truncates them, then unlinks them.
//!
//! On tmpfs, overwriting changes the same memory pages. A process that still has the file open reads zeros, then
//! nothing. Unlinking alone would leave the bytes readable for that process, and in freed pages.

use rustix::fd::{AsFd, OwnedFd};
use rustix::fs::{AtFlags, FileType, Mode, chmodat, fstat, ftruncate, statat, unlinkat};
use rustix::io::{Errno, Result, pwrite};

use super::open_beneath;

static ZEROS: [u8; 16 * 1024] = [0; 16 * 1024];

/// Erases one regular file below `directory`. A missing file counts as erased.
pub(super) fn file(directory: impl AsFd, name: &str) -> Result<()> {
    let directory = directory.as_fd();
    let opened = match open(directory, name) {
        Err(Errno::NOENT) => return Ok(()),
        // A link contains no secret bytes, so removing it is enough.
        Err(Errno::LOOP) => return unlinkat(directory, name, AtFlags::empty()),
        other => other?,
    };
    blank(&opened)?;
    unlinkat(directory, name, AtFlags::empty())
}

/// Erases everything below `directory`, but keeps the directory itself.
pub(super) fn contents(directory: impl AsFd) -> Result<()> {
    contents_except(directory, &|_| false)
}

/// Does the same, but leaves the entries of `directory` whose names are kept.
pub(super) fn contents_except(directory: impl AsFd, is_kept: &dyn Fn(&str) -> bool) -> Result<()> {
    let directory = directory.as_fd();
    for (name, kind) in open_beneath::entries(directory)?.into_iter().filter(|(name, _)| !is_kept(name)) {
        let kind = match kind {
            // Some file systems do not list the types of entries.
            FileType::Unknown => FileType::from_raw_mode(statat(directory, &*name, AtFlags::SYMLINK_NOFOLLOW)?.st_mode),
            known => known,
        };
        match kind {
            FileType::RegularFile => file(directory, &name)?,
            FileType::Directory => {
                contents(open_beneath::directory(directory, &name)?)?;
                unlinkat(directory, &*name, AtFlags::REMOVEDIR)?;
            }
            _ => unlinkat(directory, &*name, AtFlags::empty())?,
        }
    }
    Ok(())
}

/// Erases the directory `name` and everything below it. A missing directory counts as erased.
pub(super) fn tree(below: impl AsFd, name: &str) -> Result<()> {
    match open_beneath::directory(below.as_fd(), name) {
        Err(Errno::NOENT) => Ok(()),
        opened => {
            contents(opened?)?;
            unlinkat(below, name, AtFlags::REMOVEDIR)
        }
    }
}

/// Without root, a file of mode 0444 cannot be opened for writing, so its mode is changed first.
pub(super) fn open(directory: impl AsFd, name: &str) -> Result<OwnedFd> {
    match open_beneath::overwrite(directory.as_fd(), name) {
        Err(Errno::ACCESS) => {
            chmodat(directory.as_fd(), name, Mode::RUSR | Mode::WUSR, AtFlags::empty())?;
            open_beneath::overwrite(directory, name)
        }
        other => other,
    }
}

fn blank(file: &OwnedFd) -> Result<()> {
    let size = u64::try_from(fstat(file)?.st_size).unwrap_or(0);
    let mut at = 0;
    while at < size {
        let chunk = usize::try_from(size - at).unwrap_or(ZEROS.len()).min(ZEROS.len());
        match pwrite(file, &ZEROS[..chunk], at) {
            Ok(0) => return Err(Errno::IO),
            Ok(written) => at += written as u64,
            Err(Errno::INTR) => {}
            Err(error) => return Err(error),
        }
    }
    ftruncate(file, 0)
}
