//! Keeps the output of tasks in memory, within limits and with secret values masked.
//!
//! ```text
//! stdout, stderr ──> drain ──> lines ──> mask ──> ring ──> readers (logs)
//! ```
//!
//! A task never blocks on its output: everything it writes is read, and old lines are dropped if no reader has fetched
//! them in time. The output of an ended task may explain why it ended, so it is kept until the managers forget the
//! task. Masking prevents accidental leaks in logs, but is no security boundary: a program can still print a value
//! backwards.

mod fingerprints;
mod lines;
mod mask;
mod ring;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;
use wardroom_ca::{Clock, SystemClock};
use wardroom_keys::SecretBytes;

pub(crate) use fingerprints::SavedFingerprints;
pub use lines::read_end;
pub(crate) use lines::{Lines, OutputReaders, drain};
pub(crate) use ring::Read;
pub use ring::{Line, Stream};

use self::mask::Mask;
use self::ring::Ring;
use crate::ids::{TaskId, VersionId};
use crate::values::Value;

/// The limits for the ended tasks of one service on this worker, and for all ended tasks.
const ENDED_SERVICE_BYTES_MAX: usize = 1024 * 1024;
const ENDED_BYTES_MAX: usize = 16 * 1024 * 1024;
const ENDED_TASKS_MAX: usize = 1000;

/// Returns the end of a program's output as one line, with the values masked.
pub fn excerpt(output: &[u8], values: impl Iterator<Item = SecretBytes>) -> String {
    masked(output, values.map(|bytes| Arc::new(Value { bytes, ..Value::default() })))
}

pub(crate) fn masked(output: &[u8], values: impl Iterator<Item = Arc<Value>>) -> String {
    let log = Log::default();
    log.set_masked_values(values.enumerate().map(|(at, value)| (VersionId::new(at.to_string()), value)).collect());
    log.excerpt(output)
}

#[derive(Default)]
pub struct Log(watch::Sender<LogState>);

#[derive(Default)]
pub(crate) struct LogState {
    ring: Ring,
    mask: Mask,
    ending: Option<Ending>,
}

/// How and when a task ended, as shown to readers of its log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ending {
    pub(crate) at_ms: i64,
    pub(crate) summary: String,
}

impl Log {
    /// Sets the values that are masked from now on, and drops the plaintext of all others. Has no effect after the end
    /// of the log.
    pub(crate) fn set_masked_values(&self, values: BTreeMap<VersionId, Arc<Value>>) {
        self.0.send_if_modified(|kept| {
            if kept.ending.is_none() {
                kept.mask.set_masked_values(values);
            }
            false
        });
    }

    pub(crate) fn masked_values(&self) -> BTreeMap<VersionId, Arc<Value>> {
        self.0.borrow().mask.values.clone()
    }

    pub(crate) fn save_mask(&self) -> SavedFingerprints {
        self.0.borrow().mask.save()
    }

    /// Masks what an earlier run of the worker has masked.
    pub(crate) fn restore_mask(&self, saved: SavedFingerprints) {
        self.0.send_modify(|kept| kept.mask = Mask::restore(saved));
    }

    /// Writes a line of the worker's own.
    pub(crate) fn note(&self, text: &str) {
        self.write(Stream::Error, format!("wardroom: {text}").as_bytes());
    }

    /// Writes one line. Returns how much of it was stored; the rest of a long line belongs into a further one.
    pub fn write(&self, stream: Stream, text: &[u8]) -> usize {
        self.store(stream, text, Mask::hide_line)
    }

    /// Does the same for a line whose beginning may be lost.
    pub(crate) fn write_partial(&self, stream: Stream, text: &[u8]) -> usize {
        self.store(stream, text, Mask::hide_cut_line)
    }

    fn store(&self, stream: Stream, text: &[u8], hide: fn(&mut Mask, &[u8]) -> (SecretBytes, usize)) -> usize {
        let at_ms = SystemClock.now_ms();
        let mut stored = text.len();
        self.0.send_if_modified(|kept| {
            // The values for masking are gone. Only a process that outlives its task can still write here.
            if kept.ending.is_some() {
                return false;
            }
            let (masked, length) = hide(&mut kept.mask, text);
            kept.ring.push(at_ms, stream, masked);
            stored = length;
            true
        });
        stored
    }

    /// Returns the end of a check's or hook's output as one masked line, for use in a report.
    pub(crate) fn excerpt(&self, output: &[u8]) -> String {
        let mut summary = String::new();
        self.0.send_if_modified(|kept| {
            summary = mask::one_line(kept.mask.hide(output).expose());
            false
        });
        summary
    }

    /// Ends the log after the workload has ended and all its output was written. Drops the plaintext of all values.
    /// Only the first call counts.
    pub(crate) fn end(&self, summary: &str) {
        self.0.send_modify(|kept| {
            kept.mask = Mask::default();
            kept.ending.get_or_insert_with(|| Ending { at_ms: SystemClock.now_ms(), summary: summary.to_owned() });
        });
    }

    pub(crate) fn ending(&self) -> Option<Ending> {
        self.0.borrow().ending.clone()
    }

    /// Changes with each line, and with the end of the log.
    pub(crate) fn changes(&self) -> watch::Receiver<LogState> {
        self.0.subscribe()
    }

    /// Returns lines from number `from` on, as many as fit into `bytes`, but at least one if there is any. With the
    /// last line of an ended log, also returns how the task has ended.
    pub(crate) fn read(&self, from: u64, bytes: usize) -> (Read, Option<Ending>) {
        let kept = self.0.borrow();
        let read = kept.ring.read(from, bytes);
        let ending = kept.ending.clone().filter(|_| read.next == kept.ring.end());
        (read, ending)
    }

    /// The numbers of the stored lines to show: at most `tail` lines, and none that is older than `since_ms`.
    pub(crate) fn selected(&self, tail: Option<u32>, since_ms: i64) -> Range<u64> {
        let ring = &self.0.borrow().ring;
        ring.begin(tail, since_ms)..ring.end()
    }

    pub fn lines(&self) -> Vec<Line> {
        self.read(0, usize::MAX).0.lines
    }
}

/// The logs of all tasks. Those of ended tasks are in the order in which the tasks ended.
#[derive(Default)]
pub(crate) struct Logs(Mutex<Vec<TaskLog>>);

struct TaskLog {
    task: TaskId,
    log: Arc<Log>,
    /// The service of an ended task.
    ended_of: Option<String>,
}

impl Logs {
    pub(crate) fn open(&self, task: &TaskId) -> Arc<Log> {
        self.forget(task);
        let log = Arc::new(Log::default());
        self.0.lock().push(TaskLog { task: task.clone(), log: Arc::clone(&log), ended_of: None });
        log
    }

    /// Ends a log. It stays available within the limits. Above them, the tasks that ended first lose their lines.
    pub(crate) fn end(&self, log: &Arc<Log>, service: &str, summary: &str) {
        log.end(summary);
        let mut all = self.0.lock();
        // If the task was started again, only the log of its new instance is kept.
        let Some(place) = all.iter().position(|kept| Arc::ptr_eq(&kept.log, log)) else { return };
        let ended = TaskLog { ended_of: Some(service.to_owned()), ..all.remove(place) };
        all.push(ended);
        let mut have_ended = all.iter().enumerate().filter(|(_, kept)| kept.ended_of.is_some());
        if let Some((first, _)) = have_ended.next()
            && have_ended.count() >= ENDED_TASKS_MAX
        {
            all.remove(first);
        }
        make_room(ENDED_SERVICE_BYTES_MAX, all.iter().filter(|kept| kept.ended_of.as_deref() == Some(service)));
        make_room(ENDED_BYTES_MAX, all.iter().filter(|kept| kept.ended_of.is_some()));
    }

    /// Removes the log of a task that managers have forgotten, because it can no longer be requested.
    pub(crate) fn forget(&self, task: &TaskId) {
        self.0.lock().retain(|kept| kept.task != *task);
    }

    pub(crate) fn find(&self, task: &TaskId) -> Option<Arc<Log>> {
        self.0.lock().iter().find(|kept| kept.task == *task).map(|kept| Arc::clone(&kept.log))
    }
}

/// Drops lines only, so that the way in which a task ended stays available.
fn make_room<'a>(bytes_max: usize, logs: impl Iterator<Item = &'a TaskLog> + Clone) {
    let bytes: usize = logs.clone().map(|kept| kept.log.0.borrow().ring.bytes).sum();
    let mut excess = bytes.saturating_sub(bytes_max);
    for kept in logs {
        kept.log.0.send_if_modified(|kept| {
            excess = kept.ring.free(excess);
            false
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds an ended task with as many bytes of output as are kept.
    fn end(logs: &Logs, task: &str, service: &str) -> Arc<Log> {
        let log = logs.open(&TaskId::new(task));
        for _ in 0..300 {
            log.write(Stream::Output, &[b'x'; 1000]);
        }
        logs.end(&log, service, "exit code 0");
        log
    }

    #[test]
    fn the_task_that_ended_first_loses_its_lines_first() {
        let logs = Logs::default();
        let lines = |log: &Arc<Log>| log.lines().len();
        let web: Vec<_> = ["w1", "w2", "w3", "w4"].map(|task| end(&logs, task, "web")).into();
        let full = lines(&web[3]);
        assert!(web.iter().all(|log| lines(log) == full), "a service has room for four of them");
        let fifth = end(&logs, "w5", "web");
        assert!(lines(&web[0]) < 10, "{}", lines(&web[0]));
        assert!(logs.find(&TaskId::new("w1")).is_some(), "how it ended is still known");
        for service in 0..60 {
            end(&logs, &format!("d{service}"), &format!("db{service}"));
        }
        assert_eq!((lines(&web[1]), lines(&fifth)), (full, full), "another service took none of their room");
        end(&logs, "last", "last");
        assert!(lines(&web[1]) < full, "there is no room for all services together");
        let bytes: usize = logs.0.lock().iter().map(|kept| kept.log.0.borrow().ring.bytes).sum();
        assert!(bytes <= ENDED_BYTES_MAX);
    }

    #[test]
    fn only_the_last_thousand_ended_tasks_are_known() {
        let logs = Logs::default();
        let running = logs.open(&TaskId::new("running"));
        for task in 0..=ENDED_TASKS_MAX {
            logs.end(&logs.open(&TaskId::new(task.to_string())), "web", "exit code 0");
        }
        let is_known = |task: &str| logs.find(&TaskId::new(task)).is_some();
        assert!(!is_known("0") && is_known("1") && is_known("running"));
        logs.open(&TaskId::new("running"));
        logs.end(&running, "web", "exit code 0");
        assert!(logs.find(&TaskId::new("running")).is_some_and(|log| log.ending().is_none()), "it was started again");
        logs.forget(&TaskId::new("1"));
        assert!(!is_known("1"));
    }
}
