//! Reads and writes a task's record, the file from which a restarted worker can adopt the running task.
//!
//! The record is stored next to the task's secrets directory, where the task itself cannot see it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{Read, Write};
use std::path::Path;

use rustix::fd::{AsFd, OwnedFd};
use rustix::fs::{FileType, Mode, fchmod, readlinkat, renameat, symlinkat};
use rustix::io::{Errno, Result};

use super::{SetName, erase, open_beneath, to_errno};

const RECORD: &str = "record";
const NEXT_RECORD: &str = "record.next";
const OWNER: &str = "owner";
/// The most that is read of a record. Even a task with the maximum number of files has a smaller one.
const RECORD_BYTES_MAX: u64 = 32 << 20;

/// Atomically replaces the task's record, from which a restarted worker adopts the task. Also creates a symlink in
/// `task_dir` to `owner`, the state directory of the daemon.
pub(super) fn write(task_dir: &OwnedFd, owner: &Path, record: &[u8]) -> Result<()> {
    match symlinkat(owner, task_dir, OWNER) {
        Ok(()) | Err(Errno::EXIST) => {}
        Err(error) => return Err(error),
    }
    erase::file(task_dir, NEXT_RECORD)?;
    let next_record = open_beneath::create(task_dir, NEXT_RECORD)?;
    fchmod(&next_record, Mode::RUSR | Mode::WUSR)?;
    File::from(next_record).write_all(record).map_err(|error| to_errno(&error))?;
    renameat(task_dir, NEXT_RECORD, task_dir, RECORD)
}

pub(super) fn remove(task_dir: &OwnedFd) -> Result<()> {
    erase::file(task_dir, RECORD)?;
    erase::file(task_dir, NEXT_RECORD)
}

/// Returns `None` if the task has no record. A record that cannot be read is returned empty or incomplete, so that it
/// is refused as damaged.
pub(super) fn read(task_dir: &OwnedFd) -> Option<Vec<u8>> {
    let file = match open_beneath::read(task_dir, RECORD) {
        Ok(file) => File::from(file),
        Err(Errno::NOENT) => return None,
        Err(_) => return Some(Vec::new()),
    };
    let mut record = Vec::new();
    let _ = file.take(RECORD_BYTES_MAX).read_to_end(&mut record);
    Some(record)
}

/// Whether `root` holds tasks that a daemon will adopt when it starts again.
///
/// That is the case if some task has a record, and its `owner` symlink points to a state directory that still exists.
pub(super) fn has_adoptable_tasks(root: &Path) -> bool {
    let Ok(entries) = fs::read_dir(root) else { return false };
    let mut task_dirs = entries.flatten().map(|entry| entry.path());
    task_dirs.any(|task_dir| task_dir.join(RECORD).exists() && task_dir.join(OWNER).exists())
}

/// Returns the name of the set of files that the task currently sees, by reading the symlink `link`.
pub(super) fn visible_set(secrets: &OwnedFd, link: &str) -> Option<SetName> {
    let link_target = readlinkat(secrets, link, Vec::new()).ok()?;
    link_target.into_string().ok().map(SetName)
}

/// Lists the subdirectories of `secrets`, each of which holds one generation (*set*) of a task's files, with the paths
/// of the files in them. Symlinks are skipped, and any other entry that is not a directory is an error.
pub(super) fn list_sets(secrets: &OwnedFd) -> Result<BTreeMap<SetName, BTreeSet<String>>> {
    let mut sets = BTreeMap::new();
    for (name, kind) in open_beneath::entries(secrets)? {
        if kind != FileType::Symlink {
            let mut paths = BTreeSet::new();
            collect_file_paths(open_beneath::directory(secrets, &name)?, "", &mut paths)?;
            sets.insert(SetName(name), paths);
        }
    }
    Ok(sets)
}

/// Adds the path of each file below `directory` to `paths`, with `prefix` before it. Links are skipped.
fn collect_file_paths(directory: impl AsFd, prefix: &str, paths: &mut BTreeSet<String>) -> Result<()> {
    for (name, kind) in open_beneath::entries(&directory)? {
        match kind {
            FileType::Symlink => {}
            FileType::Directory => {
                let subdirectory = open_beneath::directory(&directory, &name)?;
                collect_file_paths(subdirectory, &format!("{prefix}{name}/"), paths)?;
            }
            _ => {
                paths.insert(format!("{prefix}{name}"));
            }
        }
    }
    Ok(())
}
