//! Keeps the table of watched secret files, and decides which reports follow when a process opens one. The only I/O
//! here is inspecting processes.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::time::Instant;

use super::processes::{Process, ProcessTable};
use super::values_in_use::{SavedReads, TargetReads, Version};
use super::{Opener, Readers, Reading};
use crate::ids::ReceiptKey;

/// The kernel's id of a file.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum FileId {
    /// Fanotify events identify a file by its device and inode.
    Inode { device: u64, inode: u64 },
    /// Inotify events identify a file by its watch descriptor.
    Watch(i32),
}

pub(super) type Report = (ReceiptKey, Reading);

#[derive(Default)]
pub(super) struct WatchedFiles {
    files: HashMap<FileId, WatchedFile>,
    ids: BTreeMap<ReceiptKey, FileId>,
    /// Which processes have read which versions at each target.
    targets: BTreeMap<TargetKey, TargetReads>,
}

struct WatchedFile {
    /// The keys under which a read of this file is reported. There is one for the file itself and, for an expanded
    /// template, one for each secret that it contains.
    keys: Vec<ReceiptKey>,
    readers: Arc<Readers>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct TargetKey {
    task: String,
    target: String,
}

impl From<&ReceiptKey> for TargetKey {
    fn from(file: &ReceiptKey) -> Self {
        Self { task: file.task.clone(), target: file.target.clone() }
    }
}

/// The effect of a process opening a file.
#[derive(Debug, PartialEq)]
pub(super) enum Opening {
    /// The event told us nothing new, for example because the same process has read this version before.
    Repeated,
    /// The event told us something new. Holds the resulting read reports for the managers, which may be none.
    New(Vec<Report>),
}

impl WatchedFiles {
    /// Starts tracking a file, which replaces any earlier version at the same path. Returns reports for the managers.
    ///
    /// If only some of the task's processes had read the replaced version, it was not yet reported as read. It is
    /// reported now, so that the managers know it to be in use even if the rotation is being rolled back.
    pub(super) fn add(&mut self, id: FileId, keys: &[ReceiptKey], readers: Arc<Readers>, now: Instant) -> Vec<Report> {
        for key in keys {
            self.forget(key);
        }
        // The kernel may reuse the id of an erased file.
        if let Some(previous) = self.files.insert(id, WatchedFile { keys: keys.to_vec(), readers }) {
            for key in &previous.keys {
                self.ids.remove(key);
            }
        }

        let mut reports = Vec::new();
        for key in keys {
            self.ids.insert(key.clone(), id);
            let reads = self.targets.entry(key.into()).or_default();
            let partly_read_version = reads.set_current((key.secret.clone(), key.version));
            if let Some((secret, version)) = partly_read_version {
                reports.push((ReceiptKey { secret, version, ..key.clone() }, Reading::Read(now)));
            }
        }
        reports
    }

    /// Stops watching a file. Which processes have read it is still remembered, because they still have the value.
    pub(super) fn forget(&mut self, key: &ReceiptKey) {
        let Some(id) = self.ids.remove(key) else { return };
        let Some(file) = self.files.get_mut(&id) else { return };
        file.keys.retain(|other| other != key);
        if file.keys.is_empty() {
            self.files.remove(&id);
        }
    }

    pub(super) fn forget_task(&mut self, task: &str) {
        let first_key = ReceiptKey { task: task.to_owned(), ..ReceiptKey::default() };
        let task_files = self.ids.range(first_key..).take_while(|(key, _)| key.task == task);
        let task_keys: Vec<ReceiptKey> = task_files.map(|(key, _)| key.clone()).collect();
        for key in &task_keys {
            self.forget(key);
        }
        self.targets.retain(|key, _| key.task != task);
    }

    /// Returns what the processes of a task have read, by target.
    pub(super) fn save(&self, task: &str) -> BTreeMap<String, SavedReads> {
        let first_key = TargetKey { task: task.to_owned(), target: String::new() };
        let task_targets = self.targets.range(first_key..).take_while(|(key, _)| key.task == task);
        task_targets.map(|(key, reads)| (key.target.clone(), reads.save())).collect()
    }

    pub(super) fn restore(&mut self, task: &str, saved: BTreeMap<String, SavedReads>) {
        for (target, reads) in saved {
            self.targets.insert(TargetKey { task: task.to_owned(), target }, TargetReads::restore(reads));
        }
    }

    pub(super) fn readers(&self, id: FileId) -> Option<Arc<Readers>> {
        self.files.get(&id).map(|file| Arc::clone(&file.readers))
    }

    /// Whether [`Self::record_opening`] may need the list of all processes for this file.
    pub(super) fn needs_process_search(&self, id: FileId) -> bool {
        let Some(file) = self.files.get(&id) else {
            return false;
        };
        file.keys.iter().any(|key| self.targets.get(&key.into()).is_some_and(TargetReads::needs_process_search))
    }

    /// Records that a process has opened a file, and returns what to tell the managers about it. `reader` is `None` if
    /// the process is unknown or has ended. A version is reported as read once no process of the task has another one.
    pub(super) fn record_opening(
        &mut self,
        id: FileId,
        opener: Opener,
        reader: Option<Process>,
        now: Instant,
        processes: &impl ProcessTable,
    ) -> Opening {
        let Some(WatchedFile { keys, readers }) = self.files.get(&id) else {
            // The file is no longer watched, so there is nothing to report.
            return Opening::New(Vec::new());
        };
        readers.any_read.notify_one();
        let is_anonymous = opener == Opener::Unsure && reader.is_none();
        let mut is_new = false;
        let mut reports = Vec::new();
        for key in keys {
            let version: Version = (key.secret.clone(), key.version);
            let reads = self.targets.entry(key.into()).or_default();
            // An unidentified reader adds nothing to a version that already counts as read.
            if is_anonymous && reads.counts_as_read(&version) {
                continue;
            }
            match readers.attribute(opener) {
                Opener::Other => {}
                Opener::Unsure => reports.push((key.clone(), Reading::Unknown)),
                Opener::Program => {
                    let is_new_read = reads.record_read(&version, reader, processes);
                    if !is_new_read {
                        continue;
                    }
                    if reader.is_some() {
                        // The task saves its known readers in its record, which is now outdated.
                        readers.new_reader.notify_one();
                    }
                    let has_become_read = reads.update_after_read(&version, reader, &key.task, processes);
                    if has_become_read {
                        reports.push((key.clone(), reading_to_report(reads, now)));
                    }
                }
            }
            is_new = true;
        }
        if is_new { Opening::New(reports) } else { Opening::Repeated }
    }

    /// For each secret file, a process that still holds an outdated version, if one was found. Until it exits or reads
    /// the file again, the current version is not reported as read.
    pub(super) fn awaited_processes(&self) -> BTreeSet<Process> {
        self.targets.values().filter_map(TargetReads::outdated_process).collect()
    }

    /// Forgets what an exited process had read. Returns reports for the versions that count as read without it.
    pub(super) fn record_exit(&mut self, process: Process, now: Instant, processes: &impl ProcessTable) -> Vec<Report> {
        let mut reports = Vec::new();
        for (TargetKey { task, target }, reads) in &mut self.targets {
            reads.forget(process);
            if reads.outdated_process() == Some(process) && reads.update_is_read(task, processes) {
                let (secret, version) = reads.current().clone();
                let key = ReceiptKey { task: task.clone(), secret, version, target: target.clone() };
                reports.push((key, reading_to_report(reads, now)));
            }
        }
        reports
    }

    /// Notes that the kernel has dropped events. Returns all watched files, because each of them may have been read.
    pub(super) fn record_lost_events(&mut self) -> Vec<ReceiptKey> {
        for reads in self.targets.values_mut() {
            reads.has_lost_events = true;
        }
        self.ids.keys().cloned().collect()
    }
}

/// What to report for a version that now counts as read. Normally that is `Read`. But if events were lost, a process
/// could still have an older version without our knowing, so the result is `Unknown`.
fn reading_to_report(reads: &TargetReads, now: Instant) -> Reading {
    if reads.has_lost_events { Reading::Unknown } else { Reading::Read(now) }
}

impl Readers {
    /// Decides who has opened a file if the process could not be identified (`Unsure`). Also notes whether health
    /// checks or `exec` sessions read the files, which is assumed once an `Other` opener is seen while one runs.
    ///
    /// If no health check or `exec` session is running, an unidentified process must be the task's program. If one is
    /// running, and sessions have been seen reading the files before, the opener counts as that session. Otherwise the
    /// opener stays `Unsure`.
    fn attribute(&self, opener: Opener) -> Opener {
        let has_exec_session = !self.exec_sessions.lock().is_empty();
        match opener {
            Opener::Other => {
                self.sessions_read_files.fetch_or(has_exec_session, Ordering::Relaxed);
                Opener::Other
            }
            Opener::Unsure if has_exec_session => {
                if self.sessions_read_files.load(Ordering::Relaxed) {
                    Opener::Other
                } else {
                    Opener::Unsure
                }
            }
            Opener::Program | Opener::Unsure => Opener::Program,
        }
    }
}

#[cfg(test)]
#[path = "watched_files_tests.rs"]
mod tests;
