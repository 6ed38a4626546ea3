//! Writes the record of a task into the task's own directory, which no task sees, and finds what an earlier run of the
//! worker has left there.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{Read, Write};
use std::path::Path;

use rustix::fd::{AsFd, OwnedFd};
use rustix::fs::{FileType, Mode, fchmod, readlinkat, renameat, symlinkat};
use rustix::io::{Errno, Result};

use super::{SetName, erase, open_beneath};

const RECORD: &str = "record";
const NEXT_RECORD: &str = "record.next";
const OWNER: &str = "owner";
/// More than the record of a task with all possible files needs.
const RECORD_BYTES_MAX: u64 = 32 << 20;

pub(super) fn write(task: &OwnedFd, owner: &Path, record: &[u8]) -> Result<()> {
    match symlinkat(owner, task, OWNER) {
        Ok(()) | Err(Errno::EXIST) => {}
        Err(error) => return Err(error),
    }
    erase::file(task, NEXT_RECORD)?;
    let next = open_beneath::create(task, NEXT_RECORD)?;
    fchmod(&next, Mode::RUSR | Mode::WUSR)?;
    File::from(next).write_all(record).map_err(|error| Errno::from_io_error(&error).unwrap_or(Errno::IO))?;
    renameat(task, NEXT_RECORD, task, RECORD)
}

pub(super) fn remove(task: &OwnedFd) -> Result<()> {
    erase::file(task, RECORD)?;
    erase::file(task, NEXT_RECORD)
}

/// `None` if the task has no record. One that cannot be read is empty.
pub(super) fn read(task: &OwnedFd) -> Option<Vec<u8>> {
    let mut record = Vec::new();
    match open_beneath::read(task, RECORD) {
        Err(Errno::NOENT) => return None,
        Err(_) => {}
        Ok(file) => _ = File::from(file).take(RECORD_BYTES_MAX).read_to_end(&mut record),
    }
    Some(record)
}

/// Whether a daemon will adopt tasks of this root when it starts again. One whose state directory is gone never does.
pub(super) fn has_owner(root: &Path) -> bool {
    let mut tasks = fs::read_dir(root).into_iter().flatten().flatten().map(|entry| entry.path());
    tasks.any(|task| task.join(RECORD).exists() && task.join(OWNER).exists())
}

/// The set to which `link` leads.
pub(super) fn visible_set(secrets: &OwnedFd, link: &str) -> Option<SetName> {
    readlinkat(secrets, link, Vec::new()).ok()?.into_string().ok().map(SetName)
}

/// Every set, with the paths of its files. Fails for a file outside of all sets.
pub(super) fn sets(secrets: &OwnedFd) -> Result<BTreeMap<SetName, BTreeSet<String>>> {
    let mut sets = BTreeMap::new();
    for (name, kind) in open_beneath::entries(secrets)? {
        if kind != FileType::Symlink {
            let mut files = BTreeSet::new();
            add_files(open_beneath::directory(secrets, &name)?, "", &mut files)?;
            sets.insert(SetName(name), files);
        }
    }
    Ok(sets)
}

fn add_files(directory: impl AsFd, prefix: &str, files: &mut BTreeSet<String>) -> Result<()> {
    for (name, kind) in open_beneath::entries(&directory)? {
        match kind {
            FileType::Symlink => {}
            FileType::Directory => {
                add_files(open_beneath::directory(&directory, &name)?, &format!("{prefix}{name}/"), files)?;
            }
            _ => _ = files.insert(format!("{prefix}{name}")),
        }
    }
    Ok(())
}
