//! Runs the thread that receives fanotify or inotify events when a process opens one of the worker's secret files.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};

use parking_lot::Mutex;
use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};
use rustix::fd::{BorrowedFd, OwnedFd};
use rustix::io::Errno;
use tokio::time::Instant;
use wardroom_api::v1::MemoryReceipt;

use super::entry::{Audience, MemoryCallback};
use super::holders::Sighting;
use super::kernel_events::{Events, QueueState, inode_id, raise_thread_priority};
use super::memory::{Memory, Message, Watch};
use super::processes::{ExitWatcher, ProcFs, Process, ProcessTable};
use super::start_scripts::StartScripts;
use super::values_in_use::SavedReads;
use super::watched_files::{FileId, Opening, Report, WatchedFiles};
use super::{Opener, Readers, Reading, ReadingCallback};
use crate::ids::ReceiptKey;

/// How long the thread sleeps after a batch of events that told it nothing new.
///
/// The kernel merges identical events that queue up meanwhile. So a program that reads its secrets in a tight loop does
/// not keep this thread busy.
const PAUSE: Timespec = Timespec { tv_sec: 0, tv_nsec: 10_000_000 };

/// A handle to the thread that watches for reads of the worker's secret files. Dropping it stops the thread.
pub(crate) struct EventThread {
    shared: Arc<ThreadState>,
}

/// The state that the thread shares with its handle.
struct ThreadState {
    events: Events,
    tracker: Tracker,
    /// An eventfd that wakes the thread when there are new `requests`.
    wake: OwnedFd,
    requests: Mutex<Requests>,
}

/// What other threads have asked the event thread to do.
#[derive(Default)]
struct Requests {
    /// The health checks and `exec` sessions that have ended, by name. The thread removes each name from the `Readers`
    /// that it is paired with.
    ended_exec_sessions: Vec<(Arc<Readers>, String)>,
    /// These must not overtake the reads that the kernel has queued.
    for_memory: Vec<Message>,
    stop: bool,
}

impl EventThread {
    pub(super) fn start(callback: &ReadingCallback, memory: Memory) -> io::Result<Self> {
        Self::with(Events::open()?, callback, memory)
    }

    fn with(events: Events, callback: &ReadingCallback, memory: Memory) -> io::Result<Self> {
        // Proofs need slow searches, during which this thread would miss short-lived readers.
        let (sender, messages) = channel();
        let on_memory = Arc::clone(&memory.callback);
        std::thread::Builder::new().name("memory".into()).spawn(move || memory.run(&messages))?;
        let shared = Arc::new(ThreadState {
            events,
            tracker: Tracker {
                files: Mutex::default(),
                processes: ProcFs::default(),
                callback: Arc::clone(callback),
                memory: sender,
                on_memory,
                start_scripts: StartScripts::default(),
            },
            wake: eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?,
            requests: Mutex::default(),
        });
        let thread_shared = Arc::clone(&shared);
        std::thread::Builder::new().name("reads".into()).spawn(move || thread_shared.run())?;
        Ok(Self { shared })
    }

    /// Starts watching a file for reads, and reports its `initial` read status to the managers under each of the
    /// `keys`: one for the file itself and, for a template, one for each secret in it.
    ///
    /// If the file cannot be watched, nothing is reported. The managers take that to mean that its readers are unknown.
    pub(super) fn watch(
        &self,
        file: Option<BorrowedFd<'_>>,
        keys: Vec<ReceiptKey>,
        readers: &Arc<Readers>,
        initial: Reading,
    ) {
        let tracker = &self.shared.tracker;
        // The managers take a task's end for a proof unless they have heard this, so it cannot wait for another thread.
        for key in keys.iter().filter(|_| readers.audience.outlives_task()) {
            (tracker.on_memory)(MemoryReceipt { outlives_task: true, ..key.memory_receipt() });
        }
        if let (Some(file), Reading::Watched, Audience::Host { restarts_units: true, .. }) =
            (file, initial, &readers.audience)
            && let Err(error) = tracker.start_scripts.watch(file)
        {
            tracing::debug!(%error, "readers in start scripts may exit before they are identified");
        }
        // Hold the lock until the file is in `files`. Otherwise the event thread could get an event for a file that it
        // does not know yet, and would ignore it.
        let mut files = tracker.files.lock();
        let id = file.ok_or(Errno::BADF).and_then(|file| self.shared.events.watch(file));
        let watch = match id {
            Ok(id) if initial == Reading::Watched => Watch::FromTheStart(id),
            Ok(id) => Watch::SinceAdoption(id),
            Err(_) => Watch::Never,
        };
        let (at, order) = (tracker.processes.now(), std::time::Instant::now());
        tracker.tell_memory(Message::Written {
            keys: keys.clone(),
            audience: readers.audience.clone(),
            watch,
            at,
            order,
        });
        match id {
            Ok(id) => {
                let replaced_reports = files.add(id, &keys, Arc::clone(readers), Instant::now());
                drop(files);
                tracker.report(replaced_reports);
                tracker.report(keys.into_iter().map(|key| (key, initial)));
            }
            Err(error) => tracing::debug!(%error, ?keys, "cannot watch a file for readers"),
        }
    }

    /// Records that the task's program has read `file`, although it was this process that opened it on the program's
    /// behalf.
    pub(super) fn opened_for_program(&self, file: BorrowedFd<'_>) {
        // Only our fanotify code ignores opens by this process. With inotify, the open is counted like any other.
        if let Events::Fanotify(_) = &self.shared.events
            && let Ok(id) = inode_id(file)
        {
            self.shared.tracker.record_sighting(id, Opener::Program, Sighting::default());
            self.shared.tracker.record_opening(id, Opener::Program, ProcFs::find(std::process::id()));
            // The version may now count as read only once some other process exits. Wake the thread, so that it watches
            // for that exit.
            self.shared.wake_thread();
        }
    }

    pub(super) fn save(&self, task: &str) -> BTreeMap<String, SavedReads> {
        self.shared.tracker.files.lock().save(task)
    }

    pub(super) fn restore(&self, task: &str, saved: BTreeMap<String, SavedReads>) {
        self.shared.tracker.files.lock().restore(task, saved);
        // The restored state may name processes whose exit matters. Wake the thread, so that it watches them.
        self.shared.wake_thread();
    }

    pub(super) fn forget(&self, key: &ReceiptKey) {
        self.shared.tracker.files.lock().forget(key);
        self.send_after_queued_reads(Message::Erased(key.clone(), std::time::Instant::now()));
    }

    pub(super) fn forget_task(&self, task: &str) {
        self.shared.tracker.files.lock().forget_task(task);
        self.send_after_queued_reads(Message::TaskEnded(task.to_owned()));
    }

    pub(super) fn send_after_queued_reads(&self, message: Message) {
        self.shared.requests.lock().for_memory.push(message);
        self.shared.wake_thread();
    }

    /// Asks the thread to mark the health check or `exec` session `name` as ended. The thread first handles the queued
    /// events, because they may stem from that session.
    pub(super) fn end_exec_session(&self, readers: &Arc<Readers>, name: &str) {
        self.shared.requests.lock().ended_exec_sessions.push((Arc::clone(readers), name.to_owned()));
        self.shared.wake_thread();
    }
}

impl Drop for EventThread {
    fn drop(&mut self) {
        self.shared.requests.lock().stop = true;
        self.shared.wake_thread();
    }
}

impl ThreadState {
    fn wake_thread(&self) {
        // Writing only fails if 2^64 wake-ups are pending.
        let _ = rustix::io::write(&self.wake, &1_u64.to_ne_bytes());
    }

    fn take_requests(&self) -> Requests {
        // Reading resets the eventfd.
        let _ = rustix::io::read(&self.wake, &mut [0; 8]);
        std::mem::take(&mut *self.requests.lock())
    }

    /// The thread's main loop. Handles file events, requests from other threads, and exits of processes that still had
    /// an old secret version. Returns when asked to stop, or after an error.
    fn run(&self) {
        if let Events::Fanotify(_) = self.events {
            raise_thread_priority();
        }
        let mut exits = ExitWatcher::default();
        loop {
            let awaited_processes = self.tracker.files.lock().awaited_processes();
            let already_exited = exits.watch(&awaited_processes);
            if !already_exited.is_empty() {
                self.tracker.record_exits(&already_exited);
                continue;
            }

            // Take the requests before reading the file events. A health check or `exec` session that the requests
            // list as ended has caused all its events by then, so they are recorded before the session is removed.
            let requests = match self.wait_for_work(&exits) {
                Ok(requests) => requests,
                Err(error) => return self.give_up(error),
            };
            if requests.stop {
                return;
            }
            let queue_state = self.events.read(&self.tracker);
            if queue_state.is_ok() {
                for message in requests.for_memory {
                    self.tracker.tell_memory(message);
                }
            }
            for (readers, session) in requests.ended_exec_sessions {
                readers.exec_sessions.lock().remove(&session);
            }
            self.tracker.record_exits(&exits.exited());

            match queue_state {
                Ok(QueueState::Drained) => {}
                Ok(QueueState::Repeating) => self.pause(),
                Err(error) => return self.give_up(error),
            }
        }
    }

    /// Waits for an event, a request or the exit of a watched process. Returns the requests, if there are any.
    fn wait_for_work(&self, exits: &ExitWatcher) -> Result<Requests, Errno> {
        let mut poll_fds = vec![PollFd::new(&self.events, PollFlags::IN), PollFd::new(&self.wake, PollFlags::IN)];
        poll_fds.extend(exits.handles().map(|handle| PollFd::new(handle, PollFlags::IN)));
        match poll(&mut poll_fds, None) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error),
        }
        // Read the requests only if we were woken for them. File events are urgent: the process that opened the file
        // may exit before we have identified it.
        let wake_fd = &poll_fds[1];
        let was_woken = !wake_fd.revents().is_empty();
        Ok(if was_woken { self.take_requests() } else { Requests::default() })
    }

    /// Sleeps for [`PAUSE`], or until the thread is woken.
    fn pause(&self) {
        let _ = poll(&mut [PollFd::new(&self.wake, PollFlags::IN)], Some(&PAUSE));
    }

    fn give_up(&self, error: Errno) {
        tracing::error!(%error, "can no longer track which programs read their secrets; restart this worker");
        self.tracker.record_lost_events();
    }
}

/// Turns file events into reports of which secrets have been read. The event thread and the tasks share it.
pub(super) struct Tracker {
    files: Mutex<WatchedFiles>,
    processes: ProcFs,
    callback: ReadingCallback,
    memory: Sender<Message>,
    on_memory: MemoryCallback,
    pub(super) start_scripts: StartScripts,
}

impl Tracker {
    /// If the thread of the proofs has died, no more are given.
    fn tell_memory(&self, message: Message) {
        let _ = self.memory.send(message);
    }

    /// Records who may have a value after a read. This also counts for a file that has just been erased.
    pub(super) fn record_sighting(&self, id: FileId, opener: Opener, sighting: Sighting) {
        self.tell_memory(Message::Opened(id, opener, Sighting { at: self.processes.now(), ..sighting }));
    }

    pub(super) fn readers(&self, id: FileId) -> Option<Arc<Readers>> {
        self.files.lock().readers(id)
    }

    /// Records that a process has opened a watched file, and reports any version that now counts as read.
    ///
    /// `reader` is `None` if the process is unknown or has exited. Returns `false` if the event told us nothing new.
    pub(super) fn record_opening(&self, id: FileId, opener: Opener, reader: Option<Process>) -> bool {
        // The update below may need the list of all processes, which is slow to build. Load it into the cache now,
        // without holding the `files` lock, because writing a new secret file needs that lock too.
        if self.files.lock().needs_process_search(id) {
            self.processes.all();
        }
        let opening = self.files.lock().record_opening(id, opener, reader, Instant::now(), &self.processes);
        let Opening::New(reports) = opening else { return false };
        self.report(reports);
        true
    }

    /// Reports the versions that count as read now that the `exited` processes no longer hold older ones.
    fn record_exits(&self, exited: &[Process]) {
        for process in exited {
            self.processes.forget(*process);
            // Load the slow process list into its cache before locking `files`, so that we do not hold up the writing
            // of new secret files.
            self.processes.all();
            let reports = self.files.lock().record_exit(*process, Instant::now(), &self.processes);
            self.report(reports);
        }
    }

    /// Reports the read status of all watched files as unknown. Called when events were lost, so that any file may have
    /// been read without our noticing.
    pub(super) fn record_lost_events(&self) {
        self.tell_memory(Message::LostEvents);
        let keys = self.files.lock().record_lost_events();
        self.report(keys.into_iter().map(|key| (key, Reading::Unknown)));
    }

    fn report(&self, reports: impl IntoIterator<Item = Report>) {
        for (key, reading) in reports {
            (self.callback)(key, reading);
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    // A failed unwrap is a failed test, and a skipped test must be visible.
    use super::*;

    pub(in crate::reads) fn inotify(callback: &ReadingCallback, memory: Memory) -> EventThread {
        EventThread::with(Events::inotify().unwrap(), callback, memory).unwrap()
    }

    /// Returns a watch through fanotify, or `None` without root.
    pub(in crate::reads) fn fanotify() -> Option<impl FnOnce(&ReadingCallback, Memory) -> EventThread> {
        wardroom_workbench::skip::root_or_skip("the tests of reads with fanotify").then_some(
            |callback: &ReadingCallback, memory| {
                EventThread::with(Events::fanotify().unwrap(), callback, memory).unwrap()
            },
        )
    }
}
