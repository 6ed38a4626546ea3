//! Lists the watched files, and decides what each opening of a file means. Its only I/O is to inspect processes.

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
    /// The id with fanotify.
    Inode { device: u64, inode: u64 },
    /// The id with inotify.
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
    /// The key of the file itself. A template also has a key for each value that it has inserted.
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
    /// The opening only repeats an earlier one.
    Repeated,
    /// The opening is new. It may or may not lead to reports for the managers.
    New(Vec<Report>),
}

impl WatchedFiles {
    /// Adds a file that replaces the one at its target. If only some processes have read the replaced version, that
    /// version is now reported as read, so that the managers know that it is in use even after a rollback.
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

    /// Whether handling an opening of this file may need the list of all processes.
    pub(super) fn needs_search(&self, id: FileId) -> bool {
        let Some(file) = self.files.get(&id) else {
            return false;
        };
        file.keys.iter().any(|key| self.targets.get(&key.into()).is_some_and(TargetReads::needs_search))
    }

    /// Handles the opening of a file. `reader` is `None` if the process is unknown or has ended. A version is reported
    /// as read once no process of the task has another version.
    pub(super) fn handle_opening(
        &mut self,
        id: FileId,
        opener: Opener,
        reader: Option<Process>,
        now: Instant,
        processes: &impl ProcessTable,
    ) -> Opening {
        let Some(WatchedFile { keys, readers }) = self.files.get(&id) else {
            return Opening::New(Vec::new());
        };
        let is_anonymous = opener == Opener::Unsure && reader.is_none();
        let mut is_new = false;
        let mut reports = Vec::new();
        for key in keys {
            let version: Version = (key.secret.clone(), key.version);
            let reads = self.targets.entry(key.into()).or_default();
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
                        readers.new_reader.notify_one();
                    }
                    if reads.becomes_read(&version, reader, &key.task, processes) {
                        reports.push((key.clone(), reading_to_report(reads, now)));
                    }
                }
            }
            is_new = true;
        }
        if is_new { Opening::New(reports) } else { Opening::Repeated }
    }

    /// The processes whose exit may make a version count as read.
    pub(super) fn awaited_processes(&self) -> BTreeSet<Process> {
        self.targets.values().filter_map(TargetReads::waits_for).collect()
    }

    /// Handles the exit of an awaited process. Returns reports for the versions that count as read now.
    pub(super) fn handle_exit(&mut self, process: Process, now: Instant, processes: &impl ProcessTable) -> Vec<Report> {
        let mut reports = Vec::new();
        for (TargetKey { task, target }, reads) in &mut self.targets {
            reads.forget(process);
            if reads.waits_for() == Some(process) && reads.update_is_read(task, processes) {
                let (secret, version) = reads.current().clone();
                let key = ReceiptKey { task: task.clone(), secret, version, target: target.clone() };
                reports.push((key, reading_to_report(reads, now)));
            }
        }
        reports
    }

    /// Notes that the kernel has dropped events. Returns all watched files, because each of them may have been read.
    pub(super) fn handle_lost_events(&mut self) -> Vec<ReceiptKey> {
        for reads in self.targets.values_mut() {
            reads.is_incomplete = true;
        }
        self.ids.keys().cloned().collect()
    }
}

/// The report for a version that counts as read. After lost events, a process may have an older version unnoticed, so
/// the reading is unknown.
fn reading_to_report(reads: &TargetReads, now: Instant) -> Reading {
    if reads.is_incomplete { Reading::Unknown } else { Reading::Read(now) }
}

impl Readers {
    /// Decides for whom an opening counts. An unidentified process counts as the program, unless a health check or an
    /// `exec` is running. In that case it counts as that session if sessions are known to read the files.
    fn attribute(&self, opener: Opener) -> Opener {
        let has_session = !self.sessions.lock().is_empty();
        match opener {
            Opener::Other => {
                self.sessions_read_files.fetch_or(has_session, Ordering::Relaxed);
                Opener::Other
            }
            Opener::Unsure if has_session => {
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
