//! Locks the directory of a node or cluster, so that only one process uses it, and explains why one cannot be used. The
//! kernel releases the lock when the process ends, even after a crash.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

use rustix::fs::{FlockOperation, flock};
use wardroom_report::Report;
use wardroom_report::sanitize::sanitize;

pub const LOCK: &str = "wardroom.lock";

/// Holds the lock until it is dropped.
pub struct Lock {
    file: File,
}

impl Drop for Lock {
    /// Unlocks explicitly, because a child that this process has just forked still has the file open.
    fn drop(&mut self) {
        if let Err(error) = flock(&self.file, FlockOperation::Unlock) {
            tracing::debug!(%error, "the directory stays locked until the file is closed");
        }
    }
}

pub enum LockOutcome {
    Mine(Lock),
    /// Held by the process with this id, or 0 if the id is unknown.
    Held(u32),
}

pub fn take(dir: &Path) -> io::Result<LockOutcome> {
    let path = dir.join(LOCK);
    loop {
        let mut file =
            OpenOptions::new().create(true).truncate(false).read(true).write(true).mode(0o600).open(&path)?;
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => {}
            Err(rustix::io::Errno::WOULDBLOCK) => {
                let mut text = String::new();
                // The process id is only informative. An error gives 0.
                let _ = file.read_to_string(&mut text);
                return Ok(LockOutcome::Held(text.trim().parse().unwrap_or(0)));
            }
            Err(error) => return Err(error.into()),
        }
        // Between opening and locking, the previous holder may have deleted the file. A lock on a deleted file protects
        // nothing, so try again.
        if is_at(&file, &path)? {
            if let Err(error) = sign(&mut file) {
                tracing::debug!(%error, "the process id could not be written to the lock file");
            }
            return Ok(LockOutcome::Mine(Lock { file }));
        }
    }
}

/// Writes the process id to the lock file. If the disk is full this fails, but the lock is still held.
fn sign(file: &mut File) -> io::Result<()> {
    file.set_len(0)?;
    file.rewind()?;
    writeln!(file, "{}", std::process::id())
}

fn is_at(file: &File, path: &Path) -> io::Result<bool> {
    let held = file.metadata()?;
    match fs::metadata(path) {
        Ok(found) => Ok((found.dev(), found.ino()) == (held.dev(), held.ino())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// The name of a file that is none of these, if the directory has one. It is safe to print.
pub fn unknown_file(dir: &Path, known: &[&str]) -> io::Result<Option<String>> {
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if !known.contains(&name.as_str()) {
            return Ok(Some(sanitize(&name).into_owned()));
        }
    }
    Ok(None)
}

/// Reports why a directory cannot be used, and suggests what to do. `option` names another one.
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
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    #[test]
    fn only_one_process_gets_the_lock_and_others_get_its_process_id() {
        let dir = tempfile::tempdir().unwrap();
        let LockOutcome::Mine(lock) = take(dir.path()).unwrap() else { panic!("another process has the lock") };
        match take(dir.path()).unwrap() {
            LockOutcome::Held(pid) => assert_eq!(pid, std::process::id()),
            LockOutcome::Mine(_) => panic!("taken twice"),
        }
        drop(lock);
        assert!(matches!(take(dir.path()).unwrap(), LockOutcome::Mine(_)));
    }

    #[test]
    fn a_deleted_lock_file_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(LOCK);
        fs::write(&path, "").unwrap();
        let opened_before = File::open(&path).unwrap();
        assert!(is_at(&opened_before, &path).unwrap());
        fs::remove_file(&path).unwrap();
        assert!(!is_at(&opened_before, &path).unwrap(), "the file was deleted");
        fs::write(&path, "").unwrap();
        assert!(!is_at(&opened_before, &path).unwrap(), "the file was replaced");
    }
}
