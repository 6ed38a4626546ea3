//! Lists the files that are watched, and interprets each opening. The only I/O is to look at processes.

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
    /// With fanotify.
    Inode { device: u64, inode: u64 },
    /// With inotify.
    Watch(i32),
}

pub(super) type Report = (ReceiptKey, Reading);

#[derive(Default)]
pub(super) struct Watched {
    /// The file of a template has a key for each value that it has inserted, besides its own.
    files: HashMap<FileId, (Vec<ReceiptKey>, Arc<Readers>)>,
    ids: BTreeMap<ReceiptKey, FileId>,
    /// What processes have read.
    targets: BTreeMap<TargetKey, TargetReads>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct TargetKey {
    task: String,
    target: String,
}

impl TargetKey {
    fn of(file: &ReceiptKey) -> Self {
        Self { task: file.task.clone(), target: file.target.clone() }
    }
}

/// The effect of a process's opening a file.
#[derive(Debug, PartialEq)]
pub(super) enum Opened {
    /// The same process has read this version before.
    Again,
    /// With what the managers have to know of it, which may be nothing.
    News(Vec<Report>),
}

impl Watched {
    /// Adds a file that replaces the one at its target. Returns what that changes for the replaced one: if only some
    /// processes have read it, the managers have to know when an earlier version returns.
    pub(super) fn add(&mut self, id: FileId, keys: &[ReceiptKey], readers: Arc<Readers>, now: Instant) -> Vec<Report> {
        for key in keys {
            self.forget(key);
        }
        if let Some((before, _)) = self.files.insert(id, (keys.to_vec(), readers)) {
            for key in &before {
                self.ids.remove(key);
            }
        }
        let mut reports = Vec::new();
        for key in keys {
            self.ids.insert(key.clone(), id);
            let reads = self.targets.entry(TargetKey::of(key)).or_default();
            if let Some((secret, version)) = reads.replace((key.secret.clone(), key.version)) {
                reports.push((ReceiptKey { secret, version, ..key.clone() }, Reading::Read(now)));
            }
        }
        reports
    }

    /// Stops watching a file. What processes have read stays known, because they still have the value.
    pub(super) fn forget(&mut self, key: &ReceiptKey) {
        let Some(id) = self.ids.remove(key) else { return };
        let Some((keys, _)) = self.files.get_mut(&id) else { return };
        keys.retain(|other| other != key);
        if keys.is_empty() {
            self.files.remove(&id);
        }
    }

    pub(super) fn forget_task(&mut self, task: &str) {
        let first = ReceiptKey { task: task.to_owned(), ..ReceiptKey::default() };
        let of_task = self.ids.range(first..).take_while(|(key, _)| key.task == task);
        let of_task: Vec<ReceiptKey> = of_task.map(|(key, _)| key.clone()).collect();
        for key in &of_task {
            self.forget(key);
        }
        self.targets.retain(|key, _| key.task != task);
    }

    /// What the processes of a task have read, by target.
    pub(super) fn save(&self, task: &str) -> BTreeMap<String, SavedReads> {
        let first = TargetKey { task: task.to_owned(), target: String::new() };
        let of_task = self.targets.range(first..).take_while(|(key, _)| key.task == task);
        of_task.map(|(key, reads)| (key.target.clone(), reads.save())).collect()
    }

    pub(super) fn restore(&mut self, task: &str, saved: BTreeMap<String, SavedReads>) {
        for (target, reads) in saved {
            self.targets.insert(TargetKey { task: task.to_owned(), target }, TargetReads::restore(reads));
        }
    }

    pub(super) fn readers(&self, id: FileId) -> Option<Arc<Readers>> {
        self.files.get(&id).map(|(_, readers)| Arc::clone(readers))
    }

    /// Whether the opening of this file leads to a search among all processes.
    pub(super) fn needs_search(&self, id: FileId) -> bool {
        let Some((keys, _)) = self.files.get(&id) else {
            return false;
        };
        keys.iter().any(|key| self.targets.get(&TargetKey::of(key)).is_some_and(TargetReads::needs_search))
    }

    /// Handles the opening of a file. `reader` is `None` if that process is unknown or has ended. A version counts as
    /// read once no process of the task has another one.
    pub(super) fn opened_by(
        &mut self,
        id: FileId,
        by: Opener,
        reader: Option<Process>,
        now: Instant,
        processes: &impl ProcessTable,
    ) -> Opened {
        let Some((keys, readers)) = self.files.get(&id) else {
            return Opened::News(Vec::new());
        };
        let mut is_news = false;
        let mut reports = Vec::new();
        for key in keys {
            let version: Version = (key.secret.clone(), key.version);
            let reads = self.targets.entry(TargetKey::of(key)).or_default();
            if by == Opener::Unsure && reader.is_none() && reads.counts_as_read(&version) {
                continue;
            }
            match readers.count(by) {
                Some(false) => {}
                None => reports.push((key.clone(), Reading::Unknown)),
                Some(true) => {
                    if !reads.opened(&version, reader, processes) {
                        continue;
                    }
                    if reader.is_some() {
                        readers.new_reader.notify_one();
                    }
                    if reads.is_read_now(&version, reader, &key.task, processes) {
                        reports.push((key.clone(), reading(reads, now)));
                    }
                }
            }
            is_news = true;
        }
        if is_news { Opened::News(reports) } else { Opened::Again }
    }

    /// The processes whose end may make a version count as read.
    pub(super) fn awaited(&self) -> BTreeSet<Process> {
        self.targets.values().filter_map(TargetReads::waits_for).collect()
    }

    /// Handles the end of such a process.
    pub(super) fn ended(&mut self, process: Process, now: Instant, processes: &impl ProcessTable) -> Vec<Report> {
        let mut reports = Vec::new();
        for (TargetKey { task, target }, reads) in &mut self.targets {
            reads.forget(process);
            if reads.waits_for() == Some(process) && reads.search(task, processes) {
                let (secret, version) = reads.present().clone();
                reports.push((
                    ReceiptKey { task: task.clone(), secret, version, target: target.clone() },
                    reading(reads, now),
                ));
            }
        }
        reports
    }

    /// Handles the loss of events. Returns all watched files, because each of them may have been read.
    pub(super) fn lost(&mut self) -> Vec<ReceiptKey> {
        for reads in self.targets.values_mut() {
            reads.is_incomplete = true;
        }
        self.ids.keys().cloned().collect()
    }
}

fn reading(reads: &TargetReads, now: Instant) -> Reading {
    if reads.is_incomplete { Reading::Unknown } else { Reading::Read(now) }
}

impl Readers {
    /// Whether an opening counts for the task's program. `None` if that is unknown.
    fn count(&self, by: Opener) -> Option<bool> {
        let in_session = !self.sessions.lock().is_empty();
        match by {
            Opener::Other => {
                self.sessions_read.fetch_or(in_session, Ordering::Relaxed);
                Some(false)
            }
            Opener::Unsure if in_session => self.sessions_read.load(Ordering::Relaxed).then_some(false),
            Opener::Program | Opener::Unsure => Some(true),
        }
    }
}

#[cfg(test)]
#[path = "watched_files_tests.rs"]
mod tests;
