//! Watches delivered files and reports when a task's own program first read each of them.
//!
//! Health checks, `exec` sessions, users of the host and this worker open the same files, and none of them counts. A
//! worker that runs as root uses fanotify to learn which process opens a file. How it recognizes the task's program
//! depends on the executor:
//!
//! - **process**: by the mount through which the file was opened. The shim marks the mount of the program, while health
//!   checks and the host use mounts without the mark. All processes that the program starts inherit the mark. It can
//!   still be read when the reader has ended.
//! - **container**: by the parent processes. Those of the program's processes lead to the container's first process,
//!   which also adopts orphans. An `exec` is started from outside, and so is a health check.
//! - **files**: every reader except this worker counts, because the readers are programs of the host.
//!
//! A reader in a container may have ended before its parents were inspected, or share the host's process ids, so that a
//! daemon looks like an `exec`. Without root, the worker uses inotify, which does not tell who reads. Such readers
//! count as the program, unless a health check or an `exec` is running that may have been the reader.
//!
//! A task may have several processes, and each keeps the version that it has read. So a new version counts as read only
//! once no process of the task has an earlier one: each has read the new version or ended (`values_in_use`).
//!
//! An unknown reader is reported as such instead of a guess, and also if the kernel has dropped events. Neither readers
//! nor deliveries wait for the watch. Who has read an adopted file while no worker ran is unknown, too.

mod event_thread;
mod kernel_events;
mod processes;
mod values_in_use;
mod watched_files;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use parking_lot::Mutex;
use rustix::fd::BorrowedFd;
use rustix::io::Errno;
use rustix::process::geteuid;
use tokio::sync::Notify;
use tokio::time::Instant;
use wardroom_api::v1::Executor as Kind;

use self::event_thread::EventThread;
use self::kernel_events::Events;
pub use self::processes::started_at;
pub(crate) use self::values_in_use::SavedReads;
use crate::assignments::AssignedFile;
use crate::ids::ReceiptKey;
use crate::ids::TaskId;

/// What is known about the reading of one file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reading {
    /// The file is watched, and the task's program has not read it.
    Watched,
    Read(Instant),
    /// The file may have been read, but the reader is unknown.
    Unknown,
}

/// How the readers of a worker's files are detected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Watcher {
    #[default]
    Nobody,
    Kernel,
    /// For simulated workers, whose programs read every version at once.
    Simulated,
}

/// Fails if this worker is root, but may not use fanotify. Other users never use it.
pub(crate) fn check_fanotify() -> Result<(), Errno> {
    if geteuid().is_root() { Events::fanotify().map(drop) } else { Ok(()) }
}

/// Receives the results. Called from any thread, and must not block.
pub(crate) type ReadingCallback = Arc<dyn Fn(ReceiptKey, Reading) + Send + Sync>;

/// The watch on all files of one worker. It ends when the last handle to it is dropped.
#[derive(Default)]
pub(crate) enum Reads {
    #[default]
    Nothing,
    Kernel(EventThread),
    Simulated(ReadingCallback),
}

impl Reads {
    /// Starts the watch. If the kernel does not allow it, nothing is reported.
    pub(crate) fn start(watcher: Watcher, callback: ReadingCallback) -> Arc<Self> {
        Arc::new(match watcher {
            Watcher::Nobody => Self::Nothing,
            Watcher::Simulated => Self::Simulated(callback),
            Watcher::Kernel => EventThread::start(&callback)
                .inspect_err(|error| tracing::warn!(%error, "cannot track which programs read their secrets"))
                .map_or(Self::Nothing, Self::Kernel),
        })
    }
}

#[derive(Default)]
pub struct TaskReads {
    all: Arc<Reads>,
    task: String,
    readers: Arc<Readers>,
}

impl TaskReads {
    pub(crate) fn new(all: &Arc<Reads>, task: &TaskId, kind: Kind) -> Self {
        let readers = Arc::new(Readers { kind, ..Readers::default() });
        Self { all: Arc::clone(all), task: task.to_string(), readers }
    }

    /// Starts watching `file`, which is not visible yet. A read of a template is also one of the `inputs` that it has
    /// inserted. Simulated files have no `handle`.
    pub(crate) fn watch_new_file(&self, file: &AssignedFile, inputs: &[AssignedFile], handle: Option<BorrowedFd<'_>>) {
        self.watch(file, inputs, handle, Reading::Watched);
    }

    /// Does the same for a file that has been visible since an earlier run of the worker.
    pub(crate) fn watch_adopted_file(
        &self,
        file: &AssignedFile,
        inputs: &[AssignedFile],
        handle: Option<BorrowedFd<'_>>,
    ) {
        self.watch(file, inputs, handle, Reading::Unknown);
    }

    /// Which processes have read which versions, by target.
    pub(crate) fn save(&self) -> BTreeMap<String, SavedReads> {
        self.kernel().map(|kernel| kernel.save(&self.task)).unwrap_or_default()
    }

    pub(crate) fn restore(&self, saved: BTreeMap<String, SavedReads>) {
        if let Some(kernel) = self.kernel() {
            kernel.restore(&self.task, saved);
        }
    }

    /// Waits until a process has read a version for the first time, which changes what [`Self::save`] returns.
    pub(crate) async fn wait_for_new_reader(&self) {
        self.readers.new_reader.notified().await;
    }

    fn watch(&self, file: &AssignedFile, inputs: &[AssignedFile], handle: Option<BorrowedFd<'_>>, so_far: Reading) {
        // The programs are in a Docker Swarm, and read its copies.
        if self.readers.kind == Kind::Swarm {
            return;
        }
        let mut keys = vec![self.key(file)];
        keys.extend(inputs.iter().map(|input| self.key(&input.inserted_into(file))));
        match (&*self.all, handle) {
            (Reads::Simulated(callback), _) => {
                for key in keys {
                    callback(key, Reading::Read(Instant::now()));
                }
            }
            (Reads::Kernel(thread), Some(handle)) => thread.watch(handle, keys, &self.readers, so_far),
            _ => {}
        }
    }

    /// Notes that this process has opened `file` for the task's program, as a runner does to set a variable. The
    /// worker's own openings do not count otherwise.
    pub fn opened_for_program(&self, file: BorrowedFd<'_>) {
        if let Some(kernel) = self.kernel() {
            kernel.opened_for_program(file);
        }
    }

    /// Notes that the program runs, and the id of its first process.
    pub(crate) fn set_first_process(&self, pid: u32) {
        self.readers.first_process.store(pid, Ordering::Relaxed);
    }

    /// Stops watching `file`, which was erased.
    pub(crate) fn forget_file(&self, file: &AssignedFile) {
        if let Some(kernel) = self.kernel() {
            kernel.forget(&self.key(file));
        }
    }

    /// Stops watching all files of the task, which has ended.
    pub(crate) fn end(&self) {
        if let Some(kernel) = self.kernel() {
            kernel.forget_task(&self.task);
        }
    }

    /// Notes that a health check or `exec` starts. It counts as ended when the returned session is dropped.
    pub(crate) fn begin_session(self: &Arc<Self>, name: &str) -> Session {
        self.readers.sessions.lock().insert(name.to_owned());
        Session { of: Arc::clone(self), name: name.to_owned() }
    }

    fn kernel(&self) -> Option<&EventThread> {
        if let Reads::Kernel(thread) = &*self.all { Some(thread) } else { None }
    }

    fn key(&self, file: &AssignedFile) -> ReceiptKey {
        ReceiptKey {
            task: self.task.clone(),
            secret: file.secret.to_string(),
            version: file.version,
            target: file.target.clone(),
        }
    }
}

/// A health check or an `exec` that is running.
pub(crate) struct Session {
    of: Arc<TaskReads>,
    name: String,
}

impl Drop for Session {
    /// The files that the session has opened are in the kernel's queue already. The thread reads them before the
    /// session counts as ended.
    fn drop(&mut self) {
        let readers = &self.of.readers;
        match self.of.kernel() {
            Some(kernel) => kernel.session_ended(readers, &self.name),
            None => drop(readers.sessions.lock().remove(&self.name)),
        }
    }
}

/// The possible readers of the files of one task.
#[derive(Default)]
struct Readers {
    kind: Kind,
    /// 0 until it is known.
    first_process: AtomicU32,
    /// Running health checks and `exec` sessions.
    sessions: Mutex<BTreeSet<String>>,
    /// Whether a health check or an `exec` was seen reading the files.
    sessions_read: AtomicBool,
    new_reader: Notify,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Opener {
    Program,
    Other,
    /// Unknown, because the kernel does not tell or the process has ended.
    Unsure,
}

#[cfg(test)]
mod tests;
