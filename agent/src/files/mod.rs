//! Keeps the plaintext files of tasks in memory, in complete sets that replace each other atomically. Files are never
//! written to a disk.
//!
//! ```text
//! <root>/<task>/secrets/..set-7/tls/pay.pem     the bytes, in a directory of their own
//!                       ..set-8/tls/pay.pem -> ../../..set-7/tls/pay.pem    unchanged since that set
//!                       ..data -> ..set-8       one rename switches all targets at once
//!                       tls    -> ..data/tls    what a task sees
//!                       ..absolute -> ..data/..absolute    the target of links inside a container
//! <root>/<task>/record       what the next run of the worker needs to adopt the task; no value
//!               owner        a link to the state directory of the daemon that will do so
//! ```
//!
//! **A file is identified by its inode.** The file is written once, for one version of a secret at one target of one
//! task, and is not written again until it is erased. A new version, owner or mode gets a new inode. Otherwise the
//! inode and its times stay the same, even if other files of the set change. So a program that watches an inode watches
//! exactly one version.

mod erase;
pub mod erase_after_kill;
mod open_beneath;
mod open_files;
mod record_file;
mod root;
mod root_location;
pub mod service_paths;
mod target;
mod tmpfs;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use rustix::fd::{BorrowedFd, OwnedFd};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use wardroom_keys::SecretBytes;

pub use root::{Root, RootError};
pub use root_location::{choose_root, erase_node_files, root_at};
pub(crate) use root_location::{is_abandoned, lock_root, wipe_other_roots};
pub(crate) use target::{ABSOLUTE_DIR, CONTAINER_SECRETS_DIR};
pub use target::{Target, TargetError};
pub use tmpfs::TmpfsFiles;

use crate::ids::TaskId;
use crate::sandbox;

#[derive(Clone, Copy)]
pub struct NewFile<'a> {
    pub target: &'a Target,
    /// The owner. Only applied if the worker runs as root; otherwise files belong to the worker's user.
    pub uid: u32,
    pub gid: u32,
    /// The permission bits. Set-id and sticky bits are removed.
    pub mode: u32,
    pub value: &'a SecretBytes,
    /// An earlier set that contains this file unchanged. The file is not written again, and the new set links to it.
    pub kept_in: Option<&'a SetName>,
}

/// Which users, besides root and the worker's own, may enter a task's directory on the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// None, because the task sees its files through its own mount.
    Task,
    /// None, because the files are mounted into a container. Only containers can have files at absolute paths.
    Container,
    /// The users for whom the files have an owner or a group.
    Host,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SetName(pub String);

/// Identifies a file and its last change, to detect whether the file was replaced or modified.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileState {
    pub inode: u64,
    /// When the file's bytes, owner or mode last changed, in seconds and nanoseconds. Programs cannot set this time.
    pub changed: (i64, u64),
}

/// A complete file that is not visible yet.
pub struct Written<'a> {
    /// The index of the file among those to be published.
    pub place: usize,
    pub read_back: SecretBytes,
    pub state: FileState,
    /// An open handle to the file, unless the files are simulated.
    pub handle: Option<BorrowedFd<'a>>,
}

/// What an earlier run of the worker has left of a task with a record.
#[derive(Debug, Default)]
pub struct Leftover {
    pub task: TaskId,
    pub record: Vec<u8>,
    pub visible_set: Option<SetName>,
    /// Every set, with the paths of the files whose bytes are in it.
    pub sets: BTreeMap<SetName, BTreeSet<String>>,
}

/// Keeps sets of files in memory. Calls are short and never block.
pub trait Files: Send + Sync {
    /// The path on the host of the directory that `task` sees as its secrets directory.
    fn directory(&self, task: &TaskId) -> PathBuf;

    /// The path on the host that contains the files of all tasks, if there is one. Tasks must not see it.
    fn hidden(&self) -> Option<PathBuf>;

    /// Writes a complete set and then makes it visible in one step. The previous set stays until it is erased. After an
    /// error, the previous set is still visible, and nothing of the new one is left unless the error is
    /// [`FilesError::Abandoned`]. Calls `each` for each newly written file when the file is complete, before the set is
    /// visible.
    fn publish_and(
        &self,
        task: &TaskId,
        reach: Reach,
        files: &[NewFile<'_>],
        each: &mut dyn FnMut(Written<'_>),
    ) -> Result<SetName, FilesError>;

    fn publish(&self, task: &TaskId, reach: Reach, files: &[NewFile<'_>]) -> Result<SetName, FilesError> {
        self.publish_and(task, reach, files, &mut |_| ())
    }

    /// Does not open the file that a task finds at `target`, because that would count as a read.
    fn find(&self, task: &TaskId, target: &Target) -> Result<FileState, FilesError>;

    /// Fails if a task does not find the file with this state at `target`.
    fn check_visible(&self, task: &TaskId, target: &Target, state: FileState) -> Result<(), FilesError> {
        if self.find(task, target)? == state {
            return Ok(());
        }
        let doing = format!("find the file that was written as {target} of task {task}");
        Err(FilesError::io(doing)(Errno::STALE))
    }

    /// Whether another process has this file of a set open or mapped into memory.
    fn is_open(&self, task: &TaskId, set: &SetName, target: &Target) -> bool;

    /// Overwrites and removes files of any set. Missing files count as erased. Needs no free memory.
    fn erase_files(&self, task: &TaskId, set: &SetName, targets: &[Target]) -> Result<(), FilesError>;

    /// Overwrites and removes a whole set, including files that other sets link to.
    fn erase_set(&self, task: &TaskId, set: &SetName) -> Result<(), FilesError>;

    fn erase_task(&self, task: &TaskId) -> Result<(), FilesError>;

    /// Whether a later run of the worker may adopt tasks. Without that, no record is written.
    fn keeps_records(&self) -> bool;

    /// Replaces the record of a task in one step.
    fn write_record(&self, task: &TaskId, record: &[u8]) -> Result<(), FilesError>;

    /// A missing record counts as removed. Needs no free memory.
    fn remove_record(&self, task: &TaskId) -> Result<(), FilesError>;

    /// The tasks that have a record. What cannot be read of one is empty.
    fn leftovers(&self) -> Vec<Leftover>;

    /// A handle by which the file at `target` can be watched. Simulated files have none.
    fn handle(&self, _task: &TaskId, _target: &Target) -> Option<OwnedFd> {
        None
    }

    /// Overwrites and removes the files of all other tasks, such as those of an earlier run that was killed.
    fn wipe_except(&self, kept: &BTreeSet<TaskId>) -> Result<(), FilesError>;

    fn wipe(&self) -> Result<(), FilesError> {
        self.wipe_except(&BTreeSet::new())
    }

    /// Does the same as [`Files::wipe`], and then removes the directory or mount. No set can be published afterwards.
    fn leave(&self) -> Result<(), FilesError>;
}

#[derive(Debug, Error)]
pub enum FilesError {
    #[error(transparent)]
    Target(#[from] TargetError),
    #[error("'{0}' is not a valid task id; ids consist of letters and digits")]
    TaskName(String),
    #[error("no space left in the secrets directory; increase its size or run fewer tasks on this node")]
    Full,
    #[error("cannot {doing} in the secrets directory: {errno}{}", advice(*errno))]
    Io {
        /// The failed action and its object, but never a value.
        doing: String,
        errno: Errno,
    },
    /// A set could be neither completed nor erased. It may contain any of its values.
    #[error("{cause}")]
    Abandoned { set: SetName, cause: Box<FilesError> },
}

/// What to change if the kernel or the worker's unit forbids an action, beginning with its separator.
fn advice(errno: Errno) -> String {
    match errno {
        Errno::NOSYS => format!("; {}", sandbox::ALLOW_OPENAT2),
        Errno::INVAL if sandbox::has_user_namespace() => format!("; {}", sandbox::MAP_USERS),
        Errno::PERM => format!("; {}", sandbox::ALLOW_OWNERS),
        _ => String::new(),
    }
}

impl FilesError {
    pub fn io(doing: impl Into<String>) -> impl FnOnce(Errno) -> Self {
        let doing = doing.into();
        move |errno| match errno {
            Errno::NOSPC | Errno::DQUOT => Self::Full,
            errno => Self::Io { doing, errno },
        }
    }
}

#[cfg(test)]
mod mount_tests;
