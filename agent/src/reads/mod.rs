//! Watches delivered files and reports when a task's own program first read each of them.
//!
//! Health checks, `exec` sessions, users of the host and this worker open the same files, and none of them counts. A
//! worker that runs as root uses fanotify to learn which process opens a file. How it recognizes the task's program
//! depends on the executor:
//!
//! - **process**: by the mount through which the file was opened. The shim marks the mount of the program, while health
//!   checks and the host use mounts without the mark. All processes that the program starts inherit the mark. It can
//!   still be read when the reader has ended.
//! - **container**: by the parent processes. Each process of the program descends from the container's first process,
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
//! If the reader cannot be determined, or the kernel has dropped events, the reading is reported as unknown rather than
//! guessed. So is that of an adopted file, which nobody watched while the worker was down. Readers wait for the
//! watch only in `start_scripts`.
//!
//! These readings decide about restarts. That an old value is unused needs a proof, which `memory` gives.

mod container_settings;
mod entry;
mod event_thread;
mod holders;
mod kernel_events;
mod memory;
mod processes;
mod start_scripts;
mod survivors;
mod units;
mod values_in_use;
mod watched_files;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::SystemTime;

use parking_lot::Mutex;
use rustix::fd::BorrowedFd;
use rustix::io::Errno;
use rustix::process::{Pid, geteuid};
use tokio::sync::Notify;
use tokio::time::Instant;
use wardroom_api::v1::Executor as ExecutorKind;
use wardroom_api::v1::MemoryReceipt;

use self::container_settings::ContainerSearch;
pub use self::entry::Audience;
use self::entry::MemoryCallback;
use self::event_thread::EventThread;
pub(crate) use self::holders::{Children, HostReaders, process_age};
use self::kernel_events::Events;
use self::memory::{Memory, Message};
pub(crate) use self::processes::boot_id;
pub use self::processes::process_start_time;
use self::processes::{ProcFs, Process, ProcessTable};
pub(crate) use self::survivors::mark_as_program_of;
pub use self::units::CONTAINER_CLIENTS;
pub(crate) use self::values_in_use::SavedReads;
use crate::assignments::AssignedFile;
use crate::ids::{ReceiptKey, TaskId};
use crate::values::Values;

/// Whether a task's program has read a given secret file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reading {
    /// The file is watched, and the task's program has not read it.
    Watched,
    /// The program has read the file at this time.
    Read(Instant),
    /// The file may have been read, but the reader is unknown.
    Unknown,
}

/// How the readers of a worker's files are detected.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Watcher {
    #[default]
    Disabled,
    /// With the file in which the readers are saved for the next run of the worker, if it has one.
    Kernel(Option<PathBuf>),
    /// For simulated workers in tests. Every file is reported as read as soon as it is written.
    Simulated,
}

/// Fails if this worker is root, but may not use fanotify. A worker without root never uses it.
pub(crate) fn check_fanotify() -> Result<(), Errno> {
    if geteuid().is_root() {
        Events::fanotify()?;
    }
    Ok(())
}

/// Is told whenever we learn more about whether a program has read a file. It runs on any thread, and must not block.
pub(crate) type ReadingCallback = Arc<dyn Fn(ReceiptKey, Reading) + Send + Sync>;

/// Detects reads of the secret files of all tasks of one worker. Detection stops when this is dropped.
#[derive(Default)]
pub(crate) enum Reads {
    #[default]
    Disabled,
    Kernel(EventThread),
    Simulated(ReadingCallback, MemoryCallback),
}

impl Reads {
    /// Waits until all proofs so far are reported, and the readers are saved for the next run of the worker.
    pub(crate) async fn flush(&self) {
        if let Self::Kernel(thread) = self {
            let (done, is_done) = tokio::sync::oneshot::channel();
            thread.send_after_queued_reads(Message::Flush(done));
            let _ = is_done.await;
        }
    }

    /// Starts detecting reads, and passes each result to `callback`. If the kernel refuses, this logs a warning and
    /// returns `Disabled`.
    pub(crate) fn start(watcher: Watcher, callback: ReadingCallback, on_memory: MemoryCallback) -> Arc<Self> {
        Arc::new(match watcher {
            Watcher::Disabled => Self::Disabled,
            Watcher::Simulated => Self::Simulated(callback, on_memory),
            Watcher::Kernel(path) => match EventThread::start(&callback, Memory::load(path, on_memory)) {
                Ok(thread) => Self::Kernel(thread),
                Err(error) => {
                    tracing::warn!(%error, "cannot track which programs read their secrets");
                    Self::Disabled
                }
            },
        })
    }
}

/// Tracks the reads of one task's files.
#[derive(Default)]
pub struct TaskReads {
    worker_reads: Arc<Reads>,
    task: String,
    readers: Arc<Readers>,
    /// A `run` answers only for newer containers, or one container would keep the records of all later runs.
    run_began_at: Option<SystemTime>,
}

impl TaskReads {
    pub(crate) fn new(worker_reads: &Arc<Reads>, task: &TaskId, executor: ExecutorKind, audience: Audience) -> Self {
        let audience = match (&**worker_reads, executor, audience) {
            // A files task with this audience is that of a runner.
            (Reads::Kernel(_), ExecutorKind::Process | ExecutorKind::Files, Audience::Task) => {
                Audience::Processes(ProcFs::default().now())
            }
            (.., audience) => audience,
        };
        let run_began_at = matches!(audience, Audience::Run(..)).then(SystemTime::now);
        let readers = Arc::new(Readers { executor, audience, ..Readers::default() });
        Self { worker_reads: Arc::clone(worker_reads), task: task.to_string(), readers, run_began_at }
    }

    /// Starts watching a newly written file for reads, before the task can see it.
    ///
    /// For an expanded template, `inputs` are the secrets that it contains, and reading the template counts as reading
    /// each of them. `handle` is `None` for simulated files.
    pub(crate) fn watch_new_file(&self, file: &AssignedFile, inputs: &[AssignedFile], handle: Option<BorrowedFd<'_>>) {
        self.watch(file, inputs, handle, Reading::Watched);
    }

    /// Starts watching a file from an earlier run of the worker. It may have been read while nobody was watching.
    pub(crate) fn watch_adopted_file(
        &self,
        file: &AssignedFile,
        inputs: &[AssignedFile],
        handle: Option<BorrowedFd<'_>>,
    ) {
        self.watch(file, inputs, handle, Reading::Unknown);
    }

    /// Prepares to search containers for the values of watched files. Those of adopted files arrive only later.
    pub(crate) fn note_values(&self, files: &[AssignedFile], values: &Values) {
        let Some(thread) = self.event_thread().filter(|_| self.readers.audience.outlives_task()) else { return };
        for file in files.iter().filter(|file| !file.is_config) {
            if let Some(value) = values.find(&file.version_id)
                && let Some(search) = ContainerSearch::new(&value.bytes, self.run_began_at)
            {
                thread.send_after_queued_reads(Message::Value(self.key(file), search));
            }
        }
    }

    /// Returns, for each file path, which processes have read which versions. This is saved so that the information
    /// survives a restart of the worker.
    pub(crate) fn save(&self) -> BTreeMap<String, SavedReads> {
        self.event_thread().map_or_default(|thread| thread.save(&self.task))
    }

    pub(crate) fn restore(&self, saved: BTreeMap<String, SavedReads>) {
        if let Some(thread) = self.event_thread() {
            thread.restore(&self.task, saved);
        }
    }

    /// Waits until a process has read a version for the first time, which changes what [`Self::save`] returns.
    pub(crate) async fn wait_for_new_reader(&self) {
        self.readers.new_reader.notified().await;
    }

    /// Waits until a file has been opened since the last call.
    pub(crate) async fn wait_for_read(&self) {
        self.readers.any_read.notified().await;
    }

    /// The running programs of the host that have read any version of the files of `service`.
    pub(crate) async fn host_readers(&self, service: &str) -> HostReaders {
        let Some(thread) = self.event_thread() else { return HostReaders::default() };
        let (answer, readers) = tokio::sync::oneshot::channel();
        thread.send_after_queued_reads(Message::ListReaders(service.to_owned(), answer));
        readers.await.unwrap_or_default()
    }

    /// Starts watching a file, and reports the status `initial` for the file and, if it is a template, for each secret
    /// in `inputs` that it contains. `handle` is `None` for a file that cannot be watched, such as a simulated one.
    fn watch(&self, file: &AssignedFile, inputs: &[AssignedFile], handle: Option<BorrowedFd<'_>>, initial: Reading) {
        // A swarm task only copies its secrets into a Docker Swarm. No program reads the local files.
        if self.readers.executor == ExecutorKind::Swarm {
            return;
        }
        let mut keys = vec![self.key(file)];
        keys.extend(inputs.iter().map(|input| self.key(&input.inserted_into(file))));
        match &*self.worker_reads {
            Reads::Simulated(callback, _) => {
                for key in keys {
                    callback(key, Reading::Read(Instant::now()));
                }
            }
            Reads::Kernel(thread) => thread.watch(handle, keys, &self.readers, initial),
            Reads::Disabled => {}
        }
    }

    /// Records that the task's program has read `file`, although it was this process that opened it.
    ///
    /// The worker's own reads normally do not count. `wardroom run` calls this when it reads a secret to put it into
    /// the program's environment.
    pub fn opened_for_program(&self, file: BorrowedFd<'_>) {
        if let Some(thread) = self.event_thread() {
            thread.opened_for_program(file);
        }
    }

    /// Records the id of the first process of the task's program.
    pub(crate) fn set_first_process(&self, pid: u32) {
        self.readers.first_process.store(pid, Ordering::Relaxed);
    }

    /// Records the process group of a health check on the host, whose reads are not those of a program.
    pub(crate) fn set_check_group(&self, group: Option<Pid>) {
        *self.readers.check_group.lock() = group.and_then(|pid| ProcFs::find(pid.as_raw_pid().unsigned_abs()));
    }

    /// The key of `file`, if [`Self::forget_file`] is followed by a verdict from another thread.
    pub(crate) fn watched_key(&self, file: &AssignedFile) -> Option<ReceiptKey> {
        (self.event_thread().is_some() && self.readers.executor != ExecutorKind::Swarm).then(|| self.key(file))
    }

    /// Stops watching `file`, which was erased.
    pub(crate) fn forget_file(&self, file: &AssignedFile) {
        match &*self.worker_reads {
            Reads::Kernel(thread) => thread.forget(&self.key(file)),
            Reads::Simulated(_, on_memory) => {
                on_memory(MemoryReceipt { released: true, ..self.key(file).memory_receipt() });
            }
            Reads::Disabled => {}
        }
    }

    /// Records that `wardroom run` has ended its program, and has started it again with the newest files.
    pub(crate) fn note_restart(&self) {
        if let Some(thread) = self.event_thread() {
            thread.send_after_queued_reads(Message::Restarted(self.task.clone(), std::time::Instant::now()));
        }
    }

    /// Reports any daemon that the task's process has left behind. Call it before the task's last report.
    pub(crate) async fn report_survivors(&self) {
        if let (Some(thread), &Audience::Processes(since)) = (self.event_thread(), &self.readers.audience) {
            let (done, is_done) = tokio::sync::oneshot::channel();
            thread.send_after_queued_reads(Message::ProcessEnded(self.task.clone(), since, done));
            // The limit is only for a thread that has died.
            let _ = tokio::time::timeout(std::time::Duration::from_secs(60), is_done).await;
        }
    }

    /// Stops watching all files of the task, which has ended.
    pub(crate) fn end(&self) {
        if let Some(thread) = self.event_thread() {
            thread.forget_task(&self.task);
        }
    }

    /// Notes that a health check or `exec` session has started, so that its reads are not attributed to the task's
    /// program. Drop the returned guard when the session ends.
    pub(crate) fn begin_exec_session(self: &Arc<Self>, name: &str) -> ExecSession {
        self.readers.exec_sessions.lock().insert(name.to_owned());
        ExecSession { task_reads: Arc::clone(self), name: name.to_owned() }
    }

    fn event_thread(&self) -> Option<&EventThread> {
        match &*self.worker_reads {
            Reads::Kernel(thread) => Some(thread),
            Reads::Disabled | Reads::Simulated(..) => None,
        }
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

/// A guard that marks a health check or `exec` session as running until it is dropped.
pub(crate) struct ExecSession {
    task_reads: Arc<TaskReads>,
    name: String,
}

impl Drop for ExecSession {
    fn drop(&mut self) {
        let readers = &self.task_reads.readers;
        if let Some(thread) = self.task_reads.event_thread() {
            // The kernel may still have events of this session queued. The thread handles them before it removes the
            // session, so that they are not mistaken for reads by the program.
            thread.end_exec_session(readers, &self.name);
        } else {
            readers.exec_sessions.lock().remove(&self.name);
        }
    }
}

/// What is known about the processes that may read the files of one task.
#[derive(Default)]
struct Readers {
    executor: ExecutorKind,
    audience: Audience,
    /// The id of the program's first process, or 0 until it is known.
    first_process: AtomicU32,
    /// The leader of the process group of the latest health check on the host.
    check_group: Mutex<Option<Process>>,
    /// The names of the running health checks and `exec` sessions.
    exec_sessions: Mutex<BTreeSet<String>>,
    /// Whether a health check or an `exec` has ever been seen reading the files.
    sessions_read_files: AtomicBool,
    new_reader: Notify,
    any_read: Notify,
}

/// Who has opened a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Opener {
    /// A process of the task's program.
    Program,
    /// A health check, an `exec` or a user of the host.
    Other,
    /// The kernel does not name the process, or the process ended before it could be inspected.
    Unsure,
}

#[cfg(test)]
mod tests;
