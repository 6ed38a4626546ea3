//! Keeps the plaintext secret files of tasks on tmpfs. A task's files form a *set*, which is a directory. To change any
//! file, the worker writes a new set and switches to it atomically.
//!
//! ```text
//! <root>/<task>/secrets/..set-7/tls/pay.pem     the bytes, in a directory of their own
//!                       ..set-8/tls/pay.pem -> ../../..set-7/tls/pay.pem    unchanged since that set
//!                       ..data -> ..set-8       one rename switches all targets at once
//!                       tls    -> ..data/tls    what a task sees
//!                       ..absolute -> ..data/..absolute    the target of links inside a container
//! <root>/<task>/record       what the next run of the worker needs to adopt the task; no secret value
//!               owner        a link to the state directory of the daemon that will adopt it
//! ```
//!
//! # Guarantees
//!
//! - **No value is written to a disk** (I3), where it could not be erased reliably. A [`Root`] exists only after the
//!   kernel has confirmed that its directory is on tmpfs or ramfs.
//! - **A set becomes visible completely or not at all** (I7), so a program never finds a half-written file, or a new
//!   key next to an old certificate. If publishing fails, the previous set stays visible.
//! - **A value never has a wrong owner or too wide a mode.** Both are set before the first byte is written.
//! - **An inode holds exactly one version** at one target of one task. A new version, owner or mode gets a new inode.
//!   Otherwise the inode and its times stay the same, even if other files of the set change. Programs that watch a
//!   file, and the tracking of reads, depend on this.
//! - **An erasure that succeeds leaves no byte of the value** (I6). The file is overwritten before it is unlinked, so
//!   even a process that still has it open can no longer read the value. Erasing needs no free memory, so that a full
//!   tmpfs cannot block a revocation.
//! - **No task id or target leads out of the root.** The worker usually runs as root, so it checks both even though the
//!   managers have done so, and it opens files only through `open_beneath`.
//!
//! # Assumptions
//!
//! - The caller decides *when* to erase. Replaced sets stay until `crate::task` erases them, and that module also knows
//!   which earlier sets still contain the bytes of visible files.
//! - The calls for one task do not overlap. A lock on the root keeps other agents of the same node out.
//! - The machine's root user and the worker's own user are trusted, because they can read the files anyway.
//! - The kernel may write a tmpfs to swap, unless it is mounted with `noswap`. [`Root::is_swap_free`] tells which.
//! - The kernel has `openat2` (Linux 5.6). Without it, files are refused instead of being opened less strictly.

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

/// The bits of a file's mode that let every user read or write it.
const WORLD_READ_WRITE: u32 = 0o006;

/// A file to write as part of a new set, that is, a new directory with all of a task's files.
#[derive(Clone, Copy)]
pub struct NewFile<'a> {
    pub target: &'a Target,
    /// The owner. Only applied if the worker runs as root; otherwise files belong to the worker's user.
    pub uid: u32,
    pub gid: u32,
    /// The permission bits. Set-id and sticky bits are removed.
    pub mode: u32,
    pub value: &'a SecretBytes,
    /// If the file has not changed, the earlier set (directory) that already contains it. The new set then gets a link
    /// to that file instead of a second copy.
    pub unchanged_in: Option<&'a SetName>,
}

/// Which users, besides root and the worker's own, may enter a task's directory on the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileAccess {
    /// Only root and the worker's user may enter the task's directory. The task sees its files through its own mount.
    Task,
    /// Only root and the worker's user may enter the task's directory, which is mounted into a container. Only
    /// containers can have files at absolute paths.
    Container,
    /// The files' owners and groups may enter the task's directory too, because programs on the host read them by path.
    Host,
}

/// The name of a set, such as `..set-7`. A set is a directory with all of a task's files at one point in time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SetName(pub String);

/// Identifies a file and its last change, to detect whether the file was replaced or modified.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileState {
    pub inode: u64,
    /// When the file's bytes, owner or mode last changed, in seconds and nanoseconds. Programs cannot set this time.
    pub changed: (i64, u64),
}

/// A file that has just been written completely, but that the task cannot see yet.
pub struct Written<'a> {
    /// The position of this file in the `files` argument of `Files::publish_with`.
    pub index: usize,
    /// The bytes that were read from the file after it was written.
    pub read_back: SecretBytes,
    pub state: FileState,
    /// An open handle to the file, unless the files are simulated.
    pub handle: Option<BorrowedFd<'a>>,
}

/// What an earlier run of the worker has left in a task's directory: the secret files, and the saved task record that
/// is needed to adopt the task.
#[derive(Debug, Default)]
pub struct Leftover {
    pub task: TaskId,
    pub record: Vec<u8>,
    pub visible_set: Option<SetName>,
    /// For each set directory, the paths of the regular files in it. Links to files in other sets are not listed.
    pub sets: BTreeMap<SetName, BTreeSet<String>>,
}

/// Stores the tasks' secret files, on tmpfs or in a simulation. Calls are short and never block.
///
/// A task's files form a *set*: a directory that is written completely and then replaces the previous set in one step.
pub trait Files: Send + Sync {
    /// The path on the host of the directory that `task` sees as its secrets directory.
    fn directory(&self, task: &TaskId) -> PathBuf;

    /// The path on the host that contains the files of all tasks, if there is one. Tasks must not see it.
    fn secrets_root(&self) -> Option<PathBuf>;

    /// Writes all of the task's `files` into a new directory (a *set*), and then switches the task to it in one step.
    /// Calls `on_written` for each newly written file, before the switch. The previous set stays until it is erased.
    ///
    /// After an error, the previous set is still visible. Nothing of the new set is left, unless the error is
    /// [`FilesError::Abandoned`].
    fn publish_with(
        &self,
        task: &TaskId,
        access: FileAccess,
        files: &[NewFile<'_>],
        on_written: &mut dyn FnMut(Written<'_>),
    ) -> Result<SetName, FilesError>;

    fn publish(&self, task: &TaskId, access: FileAccess, files: &[NewFile<'_>]) -> Result<SetName, FilesError> {
        self.publish_with(task, access, files, &mut |_| ())
    }

    /// Returns the state of the file that the task sees at `target`. The file is not opened, because that would count
    /// as a read.
    fn file_state(&self, task: &TaskId, target: &Target) -> Result<FileState, FilesError>;

    /// Checks that the task sees, at `target`, exactly the file that `state` describes. Fails if the file has been
    /// replaced or modified.
    fn check_visible(&self, task: &TaskId, target: &Target, state: FileState) -> Result<(), FilesError> {
        if self.file_state(task, target)? == state {
            return Ok(());
        }
        let action = format!("find the file that was written as {target} of task {task}");
        Err(FilesError::io(action)(Errno::STALE))
    }

    /// Whether another process has the file `target`, in the task's directory `set`, open or mapped into memory.
    fn is_open(&self, task: &TaskId, set: &SetName, target: &Target) -> bool;

    /// Overwrites and removes the `targets` in the task's directory `set`, whether or not the task currently sees that
    /// directory. Missing files count as erased. Works even if the tmpfs is full.
    fn erase_files(&self, task: &TaskId, set: &SetName, targets: &[Target]) -> Result<(), FilesError>;

    /// Overwrites and removes the task's directory `set`, including files to which its newer directories still link.
    fn erase_set(&self, task: &TaskId, set: &SetName) -> Result<(), FilesError>;

    /// Overwrites and removes all secret files of a task, current and old, and the state saved for a worker restart.
    fn erase_task(&self, task: &TaskId) -> Result<(), FilesError>;

    /// Whether task records are saved. A record lets a restarted worker adopt a task that is still running. If this is
    /// false, `write_record` does nothing.
    fn keeps_records(&self) -> bool;

    /// Atomically replaces the task's record, the data from which a restarted worker can adopt the task.
    fn write_record(&self, task: &TaskId, record: &[u8]) -> Result<(), FilesError>;

    /// Removes the state saved for adopting the task after a worker restart, if any. Works even if the tmpfs is full.
    fn remove_record(&self, task: &TaskId) -> Result<(), FilesError>;

    /// Lists the tasks for which a record was saved, so that a restarted worker can adopt them. If a task's record or
    /// directory cannot be read, the corresponding field is left empty.
    fn leftovers(&self) -> Vec<Leftover>;

    /// A handle by which the file at `target` can be watched. Simulated files have none.
    fn watch_handle(&self, _task: &TaskId, _target: &Target) -> Option<OwnedFd> {
        None
    }

    /// Overwrites and removes the files of all tasks except the `spared` ones.
    fn wipe_except(&self, spared: &BTreeSet<TaskId>) -> Result<(), FilesError>;

    fn wipe(&self) -> Result<(), FilesError> {
        self.wipe_except(&BTreeSet::new())
    }

    /// Does the same as [`Files::wipe`], and then removes the directory or mount. No set can be published afterwards.
    fn wipe_and_release(&self) -> Result<(), FilesError>;
}

#[derive(Debug, Error)]
pub enum FilesError {
    #[error(transparent)]
    Target(#[from] TargetError),
    #[error("'{0}' is not a valid task id; ids consist of letters and digits")]
    TaskName(String),
    #[error("no space left in the secrets directory; increase its size or run fewer tasks on this node")]
    Full,
    #[error("cannot {action} in the secrets directory: {errno}{}", advice(*errno))]
    Io {
        /// What has failed, such as `write db_password`. It never contains a secret value.
        action: String,
        errno: Errno,
    },
    /// Writing a new set of files failed, and so did erasing the half-written set. Its directory may still contain
    /// secret values, so the caller must erase it later.
    #[error("{cause}")]
    Abandoned { set: SetName, cause: Box<FilesError> },
}

/// The suffix of an error message that says what to change if the kernel or the worker's unit forbids an action.
fn advice(errno: Errno) -> String {
    match errno {
        Errno::NOSYS => format!("; {}", sandbox::ALLOW_OPENAT2),
        Errno::INVAL if sandbox::has_user_namespace() => format!("; {}", sandbox::MAP_USERS),
        Errno::PERM => format!("; {}", sandbox::ALLOW_OWNERS),
        _ => String::new(),
    }
}

impl FilesError {
    /// Returns a function for `map_err` that describes an error as a failure of `action`.
    pub fn io(action: impl Into<String>) -> impl FnOnce(Errno) -> Self {
        let action = action.into();
        move |errno| match errno {
            Errno::NOSPC | Errno::DQUOT => Self::Full,
            errno => Self::Io { action, errno },
        }
    }
}

/// Converts an error of the standard library for code that otherwise uses `rustix`.
fn to_errno(error: &std::io::Error) -> Errno {
    Errno::from_io_error(error).unwrap_or(Errno::IO)
}

#[cfg(test)]
mod mount_tests;
