//! Locks the directory of a node or cluster, so that only one process uses it. The kernel releases the lock when the
//! process ends, even after a crash. Also has the checks and errors for a directory that cannot be used.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

use rustix::fs::{FlockOperation, flock};
use wardroom_report::Report;
use wardroom_report::sanitize::sanitize;

pub const LOCK_FILE: &str = "wardroom.lock";

/// Holds the lock until it is dropped.
pub struct Lock {
    file: File,
}

impl Drop for Lock {
    /// Unlocks explicitly. Closing the file would not release the lock while a freshly forked child still has a copy of
    /// the descriptor.
    fn drop(&mut self) {
        if let Err(error) = flock(&self.file, FlockOperation::Unlock) {
            tracing::debug!(%error, "the directory stays locked until the file is closed");
        }
    }
}

pub enum LockOutcome {
    Acquired(Lock),
    /// Another process holds the lock. Contains its id, or 0 if the id is unknown.
    Held(u32),
}

/// Tries to lock a directory, without waiting. Creates the lock file if it does not exist.
pub fn try_lock(dir: &Path) -> io::Result<LockOutcome> {
    let path = dir.join(LOCK_FILE);
    loop {
        let mut file =
            OpenOptions::new().create(true).truncate(false).read(true).write(true).mode(0o600).open(&path)?;
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => {}
            Err(rustix::io::Errno::WOULDBLOCK) => return Ok(LockOutcome::Held(read_pid(&mut file))),
            Err(error) => return Err(error.into()),
        }
        // Between opening and locking, the previous holder may have deleted the file. A lock on a deleted file protects
        // nothing, so try again.
        if is_file_at(&file, &path)? {
            if let Err(error) = write_pid(&mut file) {
                tracing::debug!(%error, "the process id could not be written to the lock file");
            }
            return Ok(LockOutcome::Acquired(Lock { file }));
        }
    }
}

/// Reads the process id from the lock file. Returns 0 after any error, because the id is only used in messages.
fn read_pid(file: &mut File) -> u32 {
    let mut text = String::new();
    let _ = file.read_to_string(&mut text);
    text.trim().parse().unwrap_or(0)
}

/// Writes the process id to the lock file. If the disk is full this fails, but the lock is still held.
fn write_pid(file: &mut File) -> io::Result<()> {
    file.set_len(0)?;
    file.rewind()?;
    writeln!(file, "{}", std::process::id())
}

/// Whether `path` still refers to the open `file`, which is not the case after the file was deleted or replaced.
fn is_file_at(file: &File, path: &Path) -> io::Result<bool> {
    let open_file = file.metadata()?;
    match fs::metadata(path) {
        Ok(file_at_path) => Ok(file_at_path.dev() == open_file.dev() && file_at_path.ino() == open_file.ino()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Returns the name of a file in `dir` that is not in `expected_names`, if there is one. The name is safe to print.
pub fn find_unexpected_file(dir: &Path, expected_names: &[&str]) -> io::Result<Option<String>> {
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if !expected_names.contains(&name.as_str()) {
            return Ok(Some(sanitize(&name).into_owned()));
        }
    }
    Ok(None)
}

/// Reports why a directory cannot be used, and suggests what to do. `option` is the command-line option with which the
/// user can choose another directory.
pub fn cannot_use(dir: &Path, error: &io::Error, option: &str) -> Report {
    let hint = match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => "free up space on that disk",
        io::ErrorKind::ReadOnlyFilesystem => "mount it read-write",
        io::ErrorKind::PermissionDenied => "run this as the directory's owner",
        _ => "check the path and the disk",
    };
    Report::failure(format!("cannot use {}: {error}", dir.display()))
        .hint(format!("{hint}, or choose another directory with {option}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_process_gets_the_lock_and_others_get_its_process_id() {
        let dir = tempfile::tempdir().unwrap();
        let LockOutcome::Acquired(lock) = try_lock(dir.path()).unwrap() else { panic!("another process has the lock") };
        match try_lock(dir.path()).unwrap() {
            LockOutcome::Held(pid) => assert_eq!(pid, std::process::id()),
            LockOutcome::Acquired(_) => panic!("taken twice"),
        }
        drop(lock);
        assert!(matches!(try_lock(dir.path()).unwrap(), LockOutcome::Acquired(_)));
    }

    #[test]
    fn a_deleted_lock_file_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(LOCK_FILE);
        fs::write(&path, "").unwrap();
        let opened_before = File::open(&path).unwrap();
        assert!(is_file_at(&opened_before, &path).unwrap());
        fs::remove_file(&path).unwrap();
        assert!(!is_file_at(&opened_before, &path).unwrap(), "the file was deleted");
        fs::write(&path, "").unwrap();
        assert!(!is_file_at(&opened_before, &path).unwrap(), "the file was replaced");
    }
}
