//! Runs the thread that receives the kernel's events about a worker's files.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};
use rustix::fd::{BorrowedFd, OwnedFd};
use rustix::io::Errno;
use tokio::time::Instant;

use super::kernel_events::{Events, id, raise_thread_priority};
use super::processes::{Proc, Process, ProcessEnds, ProcessTable};
use super::values_in_use::SavedReads;
use super::watched_files::{FileId, Opened, Report, Watched};
use super::{Opener, Readers, Reading, ReadingCallback};
use crate::ids::ReceiptKey;

/// The pause after events that only repeat earlier ones. The kernel merges those that arrive meanwhile, so a program
/// that reads its files constantly causes little load.
const PAUSE: Timespec = Timespec { tv_sec: 0, tv_nsec: 10_000_000 };

/// The watch on a worker's files. Its thread ends when this is dropped.
pub(crate) struct EventThread(Arc<Shared>);

struct Shared {
    events: Events,
    files: Files,
    /// Wakes the thread for orders, which are not kernel events.
    wake: OwnedFd,
    orders: Mutex<Orders>,
}

#[derive(Default)]
struct Orders {
    /// Health checks and `exec` sessions that have ended.
    ended: Vec<(Arc<Readers>, String)>,
    stop: bool,
}

impl EventThread {
    pub(super) fn start(callback: &ReadingCallback) -> io::Result<Self> {
        Self::with(Events::open()?, callback)
    }

    fn with(events: Events, callback: &ReadingCallback) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            events,
            files: Files { watched: Mutex::default(), processes: Proc::default(), callback: Arc::clone(callback) },
            wake: eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?,
            orders: Mutex::default(),
        });
        let thread = Arc::clone(&shared);
        std::thread::Builder::new().name("reads".into()).spawn(move || thread.run())?;
        Ok(Self(shared))
    }

    /// Watches a file, and reports what is known `so_far`. If that fails, nothing is reported for the file, which means
    /// that its readers are unknown.
    pub(super) fn watch(&self, file: BorrowedFd<'_>, keys: Vec<ReceiptKey>, readers: &Arc<Readers>, so_far: Reading) {
        let files = &self.0.files;
        // Keep the lock until the file is registered, so that events about it wait for that.
        let mut watched = files.watched.lock();
        match self.0.events.watch(file) {
            Ok(id) => {
                let replaced = watched.add(id, &keys, Arc::clone(readers), Instant::now());
                drop(watched);
                files.report(replaced);
                files.report(keys.into_iter().map(|key| (key, so_far)));
            }
            Err(error) => tracing::debug!(%error, ?keys, "cannot watch a file for readers"),
        }
    }

    pub(super) fn opened_for_program(&self, file: BorrowedFd<'_>) {
        // Inotify does not tell who reads, so it reports this process like any other.
        if let (Events::Fanotify(_), Ok(file)) = (&self.0.events, id(file)) {
            self.0.files.opened_by(file, Opener::Program, Proc::find(std::process::id()));
            // Wakes the thread, because it may have to wait for the end of a process.
            self.0.order(|_| ());
        }
    }

    pub(super) fn save(&self, task: &str) -> BTreeMap<String, SavedReads> {
        self.0.files.watched.lock().save(task)
    }

    pub(super) fn restore(&self, task: &str, saved: BTreeMap<String, SavedReads>) {
        self.0.files.watched.lock().restore(task, saved);
        // Wakes the thread, because it may have to wait for the end of a process.
        self.0.order(|_| ());
    }

    pub(super) fn forget(&self, key: &ReceiptKey) {
        self.0.files.watched.lock().forget(key);
    }

    pub(super) fn forget_task(&self, task: &str) {
        self.0.files.watched.lock().forget_task(task);
    }

    pub(super) fn session_ended(&self, readers: &Arc<Readers>, name: &str) {
        let ended = (Arc::clone(readers), name.to_owned());
        self.0.order(|orders| orders.ended.push(ended));
    }
}

impl Drop for EventThread {
    fn drop(&mut self) {
        self.0.order(|orders| orders.stop = true);
    }
}

impl Shared {
    fn order(&self, give: impl FnOnce(&mut Orders)) {
        give(&mut self.orders.lock());
        // Writing only fails if 2^64 orders are pending.
        let _ = rustix::io::write(&self.wake, &1_u64.to_ne_bytes());
    }

    fn take_orders(&self) -> Orders {
        let _ = rustix::io::read(&self.wake, &mut [0; 8]);
        std::mem::take(&mut *self.orders.lock())
    }

    fn run(&self) {
        if let Events::Fanotify(_) = self.events {
            raise_thread_priority();
        }
        let mut ends = ProcessEnds::default();
        loop {
            let awaited = self.files.watched.lock().awaited();
            let gone = ends.follow(&awaited);
            if !gone.is_empty() {
                self.files.ended(&gone);
                continue;
            }
            let mut waiting = vec![PollFd::new(&self.events, PollFlags::IN), PollFd::new(&self.wake, PollFlags::IN)];
            waiting.extend(ends.handles().map(|end| PollFd::new(end, PollFlags::IN)));
            match poll(&mut waiting, None) {
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return self.give_up(error),
            }
            // Take the orders before reading the events. The files that an ended session has opened are in the queue
            // already, so the session counts as ended once the queue was read. Without orders, go straight to the
            // events, because their readers may end soon.
            let has_orders = !waiting[1].revents().is_empty();
            let Orders { ended, stop } = if has_orders { self.take_orders() } else { Orders::default() };
            if stop {
                return;
            }
            let read = self.events.read(&self.files);
            for (readers, session) in ended {
                readers.sessions.lock().remove(&session);
            }
            self.files.ended(&ends.ended());
            match read {
                Ok(true) => {}
                // Orders end the pause.
                Ok(false) => drop(poll(&mut [PollFd::new(&self.wake, PollFlags::IN)], Some(&PAUSE))),
                Err(error) => return self.give_up(error),
            }
        }
    }

    fn give_up(&self, error: Errno) {
        tracing::error!(%error, "can no longer track which programs read their secrets; restart this worker");
        self.files.lost();
    }
}

/// The watched files, which the thread and the tasks share.
pub(super) struct Files {
    watched: Mutex<Watched>,
    processes: Proc,
    callback: ReadingCallback,
}

impl Files {
    pub(super) fn readers(&self, id: FileId) -> Option<Arc<Readers>> {
        self.watched.lock().readers(id)
    }

    /// Handles the opening of a file. `reader` is `None` if that process is unknown or has ended. Returns whether it
    /// was news.
    pub(super) fn opened_by(&self, id: FileId, by: Opener, reader: Option<Process>) -> bool {
        // List the processes without the lock, because deliveries wait for it. The list is kept for the search.
        if self.watched.lock().needs_search(id) {
            self.processes.all();
        }
        let opened = self.watched.lock().opened_by(id, by, reader, Instant::now(), &self.processes);
        match opened {
            Opened::Again => return false,
            Opened::News(reports) => self.report(reports),
        }
        true
    }

    fn ended(&self, processes: &[Process]) {
        for process in processes {
            self.processes.ended(*process);
            self.processes.all();
            let reports = self.watched.lock().ended(*process, Instant::now(), &self.processes);
            self.report(reports);
        }
    }

    /// Reports all watched files as unknown after lost events, because each of them may have been read.
    pub(super) fn lost(&self) {
        let all = self.watched.lock().lost();
        self.report(all.into_iter().map(|key| (key, Reading::Unknown)));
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
    #![allow(clippy::unwrap_used)]

    use super::*;

    pub(in crate::reads) fn inotify(callback: &ReadingCallback) -> EventThread {
        EventThread::with(Events::inotify().unwrap(), callback).unwrap()
    }

    /// Returns a watch through fanotify, or `None` without root.
    pub(in crate::reads) fn fanotify() -> Option<impl FnOnce(&ReadingCallback) -> EventThread> {
        wardroom_workbench::skip::root_or_skip("the tests of reads with fanotify")
            .then_some(|callback: &ReadingCallback| EventThread::with(Events::fanotify().unwrap(), callback).unwrap())
    }
}
