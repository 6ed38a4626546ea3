//! Creates a temporary directory for a demo cluster, and removes those of killed processes. A killed demo cannot remove
//! its directory, which contains keys, so the next demo does.

use std::fs::{self, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

use tempfile::{Builder, TempDir};
use wardroom_ca::durable_file;
use wardroom_report::Report;

use super::create_cluster::cannot_write;
use crate::files::dir_lock::{self, Lock, LockOutcome};

/// The number of random characters in the directory's name. It is small, because the path of a socket must be short.
const SUFFIX_LENGTH: usize = 8;
const PREFIX: &str = "wardroom-";
/// The name of the marker file in a demo's temporary directory.
///
/// Other demos delete a marked directory if it is not locked. So the owner must lock the directory before it creates
/// the marker.
pub const TEMPORARY_MARKER: &str = "ephemeral";

/// A temporary directory, removed when it is dropped.
pub struct TempClusterDir {
    dir: TempDir,
    lock: Option<Lock>,
}

impl TempClusterDir {
    /// Creates and locks a temporary directory. With `keep` it is never removed. First removes the directories that
    /// killed demos have left.
    pub fn create(keep: bool) -> Result<Self, Report> {
        let parent = std::env::temp_dir();
        if let Err(error) = remove_abandoned_dirs(&parent) {
            tracing::warn!(%error, "cannot search for the directories of killed demos");
        }
        Self::create_in(&parent, keep).map_err(|error| cannot_write(&parent, &error))
    }

    /// Creates a private directory in `parent`, and locks it unless another process was faster. Without `keep`, it is
    /// removed on drop, and gets a marker file so that a later demo removes it if this process is killed.
    fn create_in(parent: &Path, keep: bool) -> io::Result<Self> {
        let mut dir = Builder::new()
            .prefix(PREFIX)
            .rand_bytes(SUFFIX_LENGTH)
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(parent.canonicalize()?)?;
        let lock = match dir_lock::try_lock(dir.path())? {
            LockOutcome::Acquired(lock) => Some(lock),
            LockOutcome::Held(_) => None,
        };
        if !keep {
            OpenOptions::new().write(true).create_new(true).mode(0o600).open(dir.path().join(TEMPORARY_MARKER))?;
        }
        dir.disable_cleanup(keep);
        Ok(Self { dir, lock })
    }

    /// Returns the absolute path of the directory.
    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Hands the directory's lock over to the caller. Returns `None` if another process has locked the directory, or if
    /// this method was called before.
    pub fn take_lock(&mut self) -> Option<Lock> {
        self.lock.take()
    }
}

/// Marks a temporary directory as permanent. The caller must hold its lock.
pub fn make_permanent(dir: &Path) -> io::Result<()> {
    durable_file::remove(&dir.join(TEMPORARY_MARKER))
}

/// Removes the directories that killed processes of this user have left in `parent`.
fn remove_abandoned_dirs(parent: &Path) -> io::Result<()> {
    for entry in fs::read_dir(parent)? {
        let entry = entry?;
        let has_prefix = entry.file_name().to_str().is_some_and(|name| name.starts_with(PREFIX));
        if has_prefix && let Err(error) = remove_if_abandoned(&entry.path()) {
            tracing::warn!(%error, path = %entry.path().display(), "cannot remove the directory of a killed demo");
        }
    }
    Ok(())
}

/// Removes a directory if it belongs to this user, is marked as temporary, and is not locked by a running demo.
fn remove_if_abandoned(dir: &Path) -> io::Result<()> {
    let metadata = fs::symlink_metadata(dir)?;
    let is_ours = metadata.is_dir() && metadata.uid() == rustix::process::geteuid().as_raw();
    if !is_ours || !dir.join(TEMPORARY_MARKER).exists() {
        return Ok(());
    }
    match dir_lock::try_lock(dir)? {
        // Check again under the lock, because the owner may have marked the directory as permanent.
        LockOutcome::Acquired(_lock) if dir.join(TEMPORARY_MARKER).exists() => fs::remove_dir_all(dir),
        LockOutcome::Acquired(_) | LockOutcome::Held(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;

    #[test]
    fn a_temporary_directory_is_removed_unless_it_is_kept() {
        let parent = tempfile::tempdir().unwrap();
        let scratch = TempClusterDir::create_in(parent.path(), false).unwrap();
        let path = scratch.path().to_owned();
        fs::write(path.join("file"), "x").unwrap();
        drop(scratch);
        assert!(!path.exists());
        let kept = TempClusterDir::create_in(parent.path(), true).unwrap();
        let path = kept.path().to_owned();
        drop(kept);
        assert!(path.exists());
    }

    /// Simulates a killed process: no destructor runs, and the kernel releases the lock.
    fn killed(mut scratch: TempClusterDir) -> PathBuf {
        drop(scratch.take_lock());
        let path = scratch.path().to_owned();
        std::mem::forget(scratch);
        fs::create_dir(path.join("manager-1")).unwrap();
        fs::write(path.join("manager-1/keyring"), "keys").unwrap();
        path
    }

    #[test]
    fn only_the_directories_of_killed_demos_are_removed() {
        let parent = tempfile::tempdir().unwrap();
        let create = |keep| TempClusterDir::create_in(parent.path(), keep).unwrap();
        let dead = killed(create(false));
        let kept = killed(create(true));
        let retained = killed(create(false));
        make_permanent(&retained).unwrap();
        let live = create(false);
        let foreign = parent.path().join("wardroom-letters");
        fs::create_dir(&foreign).unwrap();
        let elsewhere = parent.path().join("elsewhere");
        fs::create_dir(&elsewhere).unwrap();
        fs::write(elsewhere.join(TEMPORARY_MARKER), "").unwrap();
        std::os::unix::fs::symlink(&elsewhere, parent.path().join("wardroom-link")).unwrap();
        remove_abandoned_dirs(parent.path()).unwrap();
        assert!(!dead.exists());
        for stays in [kept.as_path(), &retained, live.path(), &foreign, &elsewhere] {
            assert!(stays.exists(), "{}", stays.display());
        }
    }
}
