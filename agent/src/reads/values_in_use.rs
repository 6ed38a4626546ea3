//! Decides whether a process of a task still has another version of a file in memory than the present one.
//!
//! A process has the version that it has read last. A forked process has that of its parent at the time of the fork,
//! until it reads the file itself or runs another program. If that parent has ended, the version that was read last
//! before the fork counts.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::processes::{DELAY, PARENTS_MAX, Process, ProcessStat, ProcessTable, Ticks};

/// A version of a secret: the secret's id, and the number.
pub(super) type Version = (String, u32);

/// The number of processes above which ended ones are removed from the list.
const PROCESSES_MAX: usize = 256;

/// What the processes of one task have read at one target.
#[derive(Debug, Default)]
pub(super) struct TargetReads {
    present: Version,
    /// Whether the present version counts as read: a process has read it, and none has another one.
    is_read: bool,
    /// A process that has another version than the present one, although that was read.
    waits_for: Option<Process>,
    /// What each process has read, and when.
    by_process: BTreeMap<Process, Vec<(Version, Ticks)>>,
    /// The same for all processes together, without repetitions.
    by_any: Vec<(Version, Ticks)>,
    /// The number of processes at which ended ones are removed.
    full_at: usize,
    /// Whether a process may have read a version unnoticed.
    pub(super) is_incomplete: bool,
}

/// The same in the record of a task.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SavedReads {
    present: Version,
    waits_for: Option<Process>,
    by_process: Vec<(Process, Vec<(Version, Ticks)>)>,
    by_any: Vec<(Version, Ticks)>,
    is_incomplete: bool,
}

impl TargetReads {
    pub(super) fn save(&self) -> SavedReads {
        SavedReads {
            present: self.present.clone(),
            waits_for: self.waits_for,
            by_process: self.by_process.clone().into_iter().collect(),
            by_any: self.by_any.clone(),
            is_incomplete: self.is_incomplete,
        }
    }

    /// The next read is reported again, because the earlier report may not have arrived.
    pub(super) fn restore(saved: SavedReads) -> Self {
        let SavedReads { present, waits_for, by_process, by_any, is_incomplete } = saved;
        let by_process = by_process.into_iter().collect();
        Self { present, waits_for, by_process, by_any, is_incomplete, is_read: false, full_at: 0 }
    }

    /// Sets the version at the target. Returns the previous one if only a part of the processes has read it.
    pub(super) fn replace(&mut self, version: Version) -> Option<Version> {
        if version == self.present {
            return None;
        }
        self.is_read = false;
        let before = std::mem::replace(&mut self.present, version);
        self.waits_for.take().map(|_| before)
    }

    pub(super) fn present(&self) -> &Version {
        &self.present
    }

    pub(super) fn counts_as_read(&self, version: &Version) -> bool {
        self.is_read && *version == self.present
    }

    /// The process whose end may make the present version count as read.
    pub(super) fn waits_for(&self) -> Option<Process> {
        self.waits_for
    }

    /// Notes that `reader` has opened a version; `None` if that process has ended. Returns whether this is new.
    pub(super) fn opened(&mut self, version: &Version, reader: Option<Process>, processes: &impl ProcessTable) -> bool {
        let is_last = |reads: &Vec<(Version, Ticks)>| reads.last().is_some_and(|(last, _)| last == version);
        if reader.is_some_and(|reader| self.by_process.get(&reader).is_some_and(is_last)) {
            return false;
        }
        let read = (version.clone(), processes.now());
        if !is_last(&self.by_any) {
            self.by_any.push(read.clone());
        }
        if let Some(reader) = reader {
            self.by_process.entry(reader).or_default().push(read);
            if self.by_process.len() > self.full_at.max(PROCESSES_MAX) {
                self.forget_ended(processes);
                self.full_at = 2 * self.by_process.len();
            }
        }
        true
    }

    /// Whether the present version counts as read since `version` was opened by `reader`.
    pub(super) fn is_read_now(
        &mut self,
        version: &Version,
        reader: Option<Process>,
        task: &str,
        processes: &impl ProcessTable,
    ) -> bool {
        let may_be = self.waits_for.is_none() || self.waits_for == reader;
        *version == self.present && !self.is_read && may_be && self.search(task, processes)
    }

    /// Whether the next reading of the present version leads to a search among all processes.
    pub(super) fn needs_search(&self) -> bool {
        !self.is_read && self.by_any.iter().any(|(version, _)| *version != self.present)
    }

    /// Returns whether no process has another version, so that the present one counts as read.
    pub(super) fn search(&mut self, task: &str, processes: &impl ProcessTable) -> bool {
        self.waits_for = None;
        // Nothing else was ever read in most tasks, which makes the search needless.
        if self.needs_search() {
            self.forget_ended(processes);
            let is_other = |version: &Version| *version != self.present;
            let has_read_other = |reads: &Vec<(Version, Ticks)>| reads.last().is_some_and(|(last, _)| is_other(last));
            let reader = self.by_process.iter().find(|(_, reads)| has_read_other(reads)).map(|(reader, _)| *reader);
            self.waits_for = reader.or_else(|| {
                let all = processes.all();
                let mut forked = all.iter().filter(|(_, stat)| stat.is_forked);
                let child = forked.find(|&(&pid, _)| self.version_of(pid, &all, task, processes).is_some_and(is_other));
                child.map(|(&pid, stat)| Process { pid, started: stat.started })
            });
        }
        self.is_read = self.waits_for.is_none();
        if self.is_read {
            // Nobody has an earlier version that a child could inherit.
            for reads in self.by_process.values_mut() {
                reads.drain(..reads.len().saturating_sub(1));
            }
            self.by_any.retain(|(version, _)| *version == self.present);
            self.by_any.truncate(1);
        }
        self.is_read
    }

    pub(super) fn forget(&mut self, process: Process) {
        self.by_process.remove(&process);
    }

    fn forget_ended(&mut self, processes: &impl ProcessTable) {
        let all = processes.all();
        let now = processes.now();
        self.by_process.retain(|process, _| {
            // The list may be older than the process.
            let is_new = process.started.saturating_add(DELAY) >= now;
            is_new || all.get(&process.pid).is_some_and(|stat| stat.started == process.started)
        });
    }

    /// The version that the process has in memory, if it has any.
    fn version_of(
        &self,
        mut pid: u32,
        all: &BTreeMap<u32, ProcessStat>,
        task: &str,
        processes: &impl ProcessTable,
    ) -> Option<&Version> {
        let mut until = Ticks::MAX;
        for _ in 0..PARENTS_MAX {
            let stat = all.get(&pid)?;
            let reads = self.by_process.get(&Process { pid, started: stat.started });
            if let Some(version) = reads.and_then(|reads| last_until(reads, until)) {
                return Some(version);
            }
            if !stat.is_forked {
                return None;
            }
            until = until.min(stat.started.saturating_add(DELAY));
            let parent = all.get(&stat.parent).map(|found| Process { pid: stat.parent, started: found.started });
            let has_read = parent.is_some_and(|parent| self.by_process.contains_key(&parent));
            if !has_read {
                // Most processes of the machine end the search here.
                let first_ever = self.by_any.first()?.1;
                if first_ever > until || !processes.sees_files_of(pid, task) {
                    return None;
                }
                let is_adopted =
                    !processes.sees_files_of(stat.parent, task) || processes.is_first_of_container(stat.parent);
                if is_adopted {
                    return last_until(&self.by_any, until);
                }
            }
            pid = stat.parent;
        }
        None
    }
}

/// The version that was read last until that time.
fn last_until(reads: &[(Version, Ticks)], until: Ticks) -> Option<&Version> {
    reads.iter().rfind(|(_, at)| *at <= until).map(|(version, _)| version)
}

#[cfg(test)]
#[path = "values_in_use_tests.rs"]
mod tests;
