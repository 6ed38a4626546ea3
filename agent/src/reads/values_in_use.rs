//! Decides whether any process of a task still has an outdated version of a secret in its memory.
//!
//! A process has the version that it has read last. A forked process has the version that its parent had at the time of
//! the fork, until it reads the file itself or runs another program. If that parent has ended, the version that any
//! process read last before the fork counts. If all readers of a version have ended, as a start script's `cat` does,
//! they may have handed it to a server, which has it until it reads the file itself.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::processes::{EVENT_DELAY, PARENTS_MAX, Process, ProcessStat, ProcessTable, Ticks};

/// A version of a secret, as the secret's id and the version number.
pub(super) type Version = (String, u32);

/// The versions that were read, each with the time of the read, the oldest first.
type ReadHistory = Vec<(Version, Ticks)>;

/// How many processes `TargetReads::by_process` may hold before we start to remove those that have exited.
const PROCESSES_MAX: usize = 256;

/// Tracks which versions of one secret file (one *target* path) the processes of a task have read.
#[derive(Debug, Default)]
pub(super) struct TargetReads {
    /// The secret version that the file contains now.
    current: Version,
    /// Whether the current version counts as read: a process has read it, and no process has another version.
    is_read: bool,
    /// A process that still has an outdated version, although some other process has read the current one. The current
    /// version does not count as read until this process reads it too, or exits.
    outdated_process: Option<Process>,
    by_process: BTreeMap<Process, ReadHistory>,
    /// The reads of all processes together. Consecutive reads of the same version are listed once.
    all_reads: ReadHistory,
    /// The size of `by_process` above which exited processes are removed the next time.
    prune_above: usize,
    /// Whether file events were lost, so that a process may have read a version without our noticing.
    pub(super) has_lost_events: bool,
}

/// The stored form of [`TargetReads`], in the record of a task.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SavedReads {
    #[serde(rename = "present")]
    current: Version,
    #[serde(rename = "waits_for")]
    outdated_process: Option<Process>,
    by_process: Vec<(Process, ReadHistory)>,
    #[serde(rename = "by_any")]
    all_reads: ReadHistory,
    #[serde(rename = "is_incomplete")]
    has_lost_events: bool,
}

impl TargetReads {
    pub(super) fn save(&self) -> SavedReads {
        SavedReads {
            current: self.current.clone(),
            outdated_process: self.outdated_process,
            by_process: self.by_process.clone().into_iter().collect(),
            all_reads: self.all_reads.clone(),
            has_lost_events: self.has_lost_events,
        }
    }

    /// Restores the state that an earlier run of the worker has saved.
    ///
    /// `is_read` starts out false. The earlier run's report may never have reached the managers, so the next read must
    /// be reported again.
    pub(super) fn restore(saved: SavedReads) -> Self {
        let SavedReads { current, outdated_process, by_process, all_reads, has_lost_events } = saved;
        let by_process = by_process.into_iter().collect();
        Self { current, outdated_process, by_process, all_reads, has_lost_events, is_read: false, prune_above: 0 }
    }

    /// Records that the file now contains `version`.
    ///
    /// Returns the previous version if some processes had read it while others still had an older one. Such a version
    /// is in use, but was never reported as read.
    pub(super) fn set_current(&mut self, version: Version) -> Option<Version> {
        if version == self.current {
            return None;
        }
        self.is_read = false;
        let previous = std::mem::replace(&mut self.current, version);
        let was_partly_read = self.outdated_process.take().is_some();
        was_partly_read.then_some(previous)
    }

    pub(super) fn current(&self) -> &Version {
        &self.current
    }

    pub(super) fn counts_as_read(&self, version: &Version) -> bool {
        self.is_read && *version == self.current
    }

    /// A process that still holds an outdated version of the secret, and so keeps the current one from counting as
    /// read.
    pub(super) fn outdated_process(&self) -> Option<Process> {
        self.outdated_process
    }

    /// Records that `reader` has read `version`. `reader` is `None` if the process is unknown or has exited. Returns
    /// `false` if that process had this version already.
    pub(super) fn record_read(
        &mut self,
        version: &Version,
        reader: Option<Process>,
        processes: &impl ProcessTable,
    ) -> bool {
        if let Some(reader) = reader
            && let Some(history) = self.by_process.get(&reader)
            && last_version(history) == Some(version)
        {
            return false;
        }

        let read = (version.clone(), processes.now());
        if last_version(&self.all_reads) != Some(version) {
            self.all_reads.push(read.clone());
        }
        if let Some(reader) = reader {
            self.by_process.entry(reader).or_default().push(read);
            // Drop exited processes whenever the table has doubled, so that it stays bounded at a small cost per read.
            if self.by_process.len() > self.prune_above.max(PROCESSES_MAX) {
                self.forget_exited(processes);
                self.prune_above = 2 * self.by_process.len();
            }
        }
        true
    }

    /// Updates the state after `reader` has read `version`. Returns `true` if the current version has thereby just come
    /// to count as read, meaning that no process of the task has an older one.
    pub(super) fn update_after_read(
        &mut self,
        version: &Version,
        reader: Option<Process>,
        task: &str,
        processes: &impl ProcessTable,
    ) -> bool {
        if *version != self.current || self.is_read {
            return false;
        }
        let waits_for_other_process = self.outdated_process.is_some() && self.outdated_process != reader;
        if waits_for_other_process {
            // That process still has an older version, so there is no need to search again.
            return false;
        }
        self.update_is_read(task, processes)
    }

    /// Whether we have to search the process list before the current version can count as read. That is necessary if an
    /// older version was read, because some process may still have it.
    pub(super) fn needs_process_search(&self) -> bool {
        !self.is_read && self.all_reads.iter().any(|(version, _)| *version != self.current)
    }

    /// Searches for a process that still has an outdated version, and stores it in `outdated_process`. If there is
    /// none, marks the current version as read and returns `true`.
    pub(super) fn update_is_read(&mut self, task: &str, processes: &impl ProcessTable) -> bool {
        self.outdated_process = None;
        if self.needs_process_search() {
            self.forget_exited(processes);
            self.outdated_process = self.find_process_with_other_version(task, processes);
        }
        self.is_read = self.outdated_process.is_none();
        if self.is_read {
            self.forget_earlier_reads();
        }
        self.is_read
    }

    /// Finds a process that has read another version than the current one, or has inherited one through a fork.
    fn find_process_with_other_version(&self, task: &str, processes: &impl ProcessTable) -> Option<Process> {
        for (reader, history) in &self.by_process {
            if last_version(history).is_some_and(|version| *version != self.current) {
                return Some(*reader);
            }
        }

        let stats = processes.all();
        for (&pid, stat) in stats.iter().filter(|(_, stat)| stat.is_forked) {
            if self.version_of(pid, &stats, task, processes).is_some_and(|version| *version != self.current) {
                return Some(Process { pid, started: stat.started });
            }
        }
        self.find_server_without_read(&stats, task, processes)
    }

    /// Finds a server that has never read the file, and is older than the first read of the current version. If a
    /// running process has read both versions, that one is taken to be their user instead.
    fn find_server_without_read(
        &self,
        stats: &BTreeMap<u32, ProcessStat>,
        task: &str,
        processes: &impl ProcessTable,
    ) -> Option<Process> {
        if self.by_process.values().any(|history| history.len() > 1) {
            return None;
        }
        let (_, read_at) = self.all_reads.last()?;
        let mut older = stats.iter().filter(|(_, stat)| !stat.is_forked && stat.started + EVENT_DELAY < *read_at);
        let (&pid, stat) = older.find(|&(&pid, _)| {
            self.history_of(pid, stats).is_none() && processes.sees_files_of(pid, task) && !processes.is_launcher(pid)
        })?;
        Some(Process { pid, started: stat.started })
    }

    /// Drops the reads of older versions from the histories. Call this once no process has an older version, because
    /// from then on no forked child can inherit one.
    fn forget_earlier_reads(&mut self) {
        for history in self.by_process.values_mut() {
            history.drain(..history.len().saturating_sub(1));
        }
        self.all_reads.retain(|(version, _)| *version == self.current);
        self.all_reads.truncate(1);
    }

    pub(super) fn forget(&mut self, process: Process) {
        self.by_process.remove(&process);
    }

    fn forget_exited(&mut self, processes: &impl ProcessTable) {
        let stats = processes.all();
        let now = processes.now();
        self.by_process.retain(|process, _| {
            // A process that has only just started may be missing from the cached list.
            let is_new = process.started.saturating_add(EVENT_DELAY) >= now;
            is_new || stats.get(&process.pid).is_some_and(|stat| stat.started == process.started)
        });
    }

    /// Returns the version that the process `pid` has in memory, if any. If the process has not read the file itself,
    /// this follows its ancestors for as long as each was forked without running another program.
    fn version_of(
        &self,
        mut pid: u32,
        stats: &BTreeMap<u32, ProcessStat>,
        task: &str,
        processes: &impl ProcessTable,
    ) -> Option<&Version> {
        // A child inherits only what its ancestor has read before the fork. The process's own reads have no such limit.
        let mut forked_at = Ticks::MAX;
        for _ in 0..PARENTS_MAX {
            let stat = stats.get(&pid)?;
            if let Some(history) = self.history_of(pid, stats)
                && let Some(version) = last_version_until(history, forked_at)
            {
                return Some(version);
            }
            if !stat.is_forked {
                return None;
            }
            // We see each read a little late, so one that is recorded just after the fork may have come before it.
            forked_at = forked_at.min(stat.started.saturating_add(EVENT_DELAY));

            // systemd reads files for its units, but has only adopted the daemons among its children.
            if stat.parent == 1 || self.history_of(stat.parent, stats).is_none() {
                // Stop early for unrelated processes, which are most of those on the machine: they were forked before
                // the file was first read, or cannot see this task's files.
                let (_, first_read_at) = self.all_reads.first()?;
                if *first_read_at > forked_at || !processes.sees_files_of(pid, task) {
                    return None;
                }
                // An orphan's real parent has exited, so we cannot look up what it had read. Assume that the orphan
                // inherited the last version that any process had read before the fork.
                let is_orphan =
                    !processes.sees_files_of(stat.parent, task) || processes.is_first_of_container(stat.parent);
                if is_orphan {
                    return last_version_until(&self.all_reads, forked_at);
                }
            }
            pid = stat.parent;
        }
        None
    }

    /// What the running process `pid` has read itself, if anything.
    fn history_of(&self, pid: u32, stats: &BTreeMap<u32, ProcessStat>) -> Option<&ReadHistory> {
        let started = stats.get(&pid)?.started;
        self.by_process.get(&Process { pid, started })
    }
}

fn last_version(history: &ReadHistory) -> Option<&Version> {
    history.last().map(|(version, _)| version)
}

/// The last version that was read at or before the time `until`.
fn last_version_until(history: &ReadHistory, until: Ticks) -> Option<&Version> {
    history.iter().rfind(|(_, read_at)| *read_at <= until).map(|(version, _)| version)
}

#[cfg(test)]
#[path = "values_in_use_tests.rs"]
mod tests;
