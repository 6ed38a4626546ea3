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
pub use lines::read_ends;
pub(crate) use lines::{Lines, OutputReaders, drain};
pub(crate) use ring::Chunk;
pub use ring::{Line, Stream};

use self::mask::Mask;
use self::ring::Ring;
use crate::ids::{TaskId, VersionId};
use crate::values::Value;

/// Limits on the logs that are kept for tasks that have ended: bytes per service, bytes in total, and number of tasks.
const ENDED_SERVICE_BYTES_MAX: usize = 1024 * 1024;
const ENDED_BYTES_MAX: usize = 16 * 1024 * 1024;
const ENDED_TASKS_MAX: usize = 1000;

/// Returns the ends of a program's output as one line, with the `values` masked.
pub fn excerpt(output: &[u8], values: impl Iterator<Item = SecretBytes>) -> String {
    masked_excerpt(output, values.map(|bytes| Arc::new(Value { bytes, ..Value::default() })))
}

/// Returns the ends of a program's `output` as one line, with the secret `values` masked.
pub(crate) fn masked_excerpt(output: &[u8], values: impl Iterator<Item = Arc<Value>>) -> String {
    let values_by_id = values.enumerate().map(|(index, value)| (VersionId::new(index.to_string()), value));
    let log = Log::default();
    log.set_masked_values(values_by_id.collect());
    log.excerpt(output)
}

/// The masked output of one task.
#[derive(Default)]
pub struct Log {
    /// The log's content. It is in a watch channel so that readers wake up for new lines and for the end of the log.
    state: watch::Sender<LogState>,
}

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
    /// Makes a change that readers do not wait for, and so does not wake them.
    fn modify_quietly(&self, modify: impl FnOnce(&mut LogState)) {
        self.state.send_if_modified(|state| {
            modify(state);
            false
        });
    }

    /// Replaces the secret values that are masked in new lines.
    ///
    /// Values that are no longer listed are still masked, but the log keeps only a hash of them. Does nothing once the
    /// log has ended.
    pub(crate) fn set_masked_values(&self, values: BTreeMap<VersionId, Arc<Value>>) {
        self.modify_quietly(|state| {
            if state.ending.is_none() {
                state.mask.set_masked_values(values);
            }
        });
    }

    pub(crate) fn masked_values(&self) -> BTreeMap<VersionId, Arc<Value>> {
        self.state.borrow().mask.values.clone()
    }

    pub(crate) fn save_mask(&self) -> SavedFingerprints {
        self.state.borrow().mask.save()
    }

    /// Masks the values that an earlier run of the worker has masked.
    pub(crate) fn restore_mask(&self, saved: SavedFingerprints) {
        self.state.send_modify(|state| state.mask = Mask::restore(saved));
    }

    /// Writes a message from the worker into the task's log.
    pub(crate) fn note(&self, text: &str) {
        self.write(Stream::Error, format!("wardroom: {text}").as_bytes());
    }

    /// Writes one line, and returns how many of its bytes were stored. The caller must write the rest of a long line as
    /// another line.
    pub fn write(&self, stream: Stream, text: &[u8]) -> usize {
        self.store(stream, text, Mask::hide_line)
    }

    /// Like [`Self::write`], for a line whose beginning may be missing.
    pub(crate) fn write_partial(&self, stream: Stream, text: &[u8]) -> usize {
        self.store(stream, text, Mask::hide_partial_line)
    }

    /// Masks `text` with `hide` and appends it to the log. Returns how many bytes of `text` that has consumed.
    fn store(&self, stream: Stream, text: &[u8], hide: fn(&mut Mask, &[u8]) -> (SecretBytes, usize)) -> usize {
        let at_ms = SystemClock.now_ms();
        let mut consumed = text.len();
        self.state.send_if_modified(|state| {
            // Once the log has ended, it has dropped the secret values and cannot mask them. So discard any output that
            // still comes, for example from a child process that outlives the task.
            if state.ending.is_some() {
                return false;
            }
            let (masked, length) = hide(&mut state.mask, text);
            state.ring.push(at_ms, stream, masked);
            consumed = length;
            true
        });
        consumed
    }

    /// Masks the secrets in the output of a health check or reload hook, and returns its ends as a single
    /// line for an error message. Nothing is added to the log.
    pub(crate) fn excerpt(&self, output: &[u8]) -> String {
        let mut excerpt = String::new();
        self.modify_quietly(|state| excerpt = mask::one_line(state.mask.hide(output).expose()));
        excerpt
    }

    /// Ends the log after the workload has ended and all its output was written. Drops the plaintext of all values.
    /// Only the `summary` of the first call is kept.
    pub(crate) fn end(&self, summary: &str) {
        self.state.send_modify(|state| {
            state.mask = Mask::default();
            state.ending.get_or_insert_with(|| Ending { at_ms: SystemClock.now_ms(), summary: summary.to_owned() });
        });
    }

    pub(crate) fn ending(&self) -> Option<Ending> {
        self.state.borrow().ending.clone()
    }

    /// Returns a receiver that is notified of each new line, and of the end of the log.
    pub(crate) fn changes(&self) -> watch::Receiver<LogState> {
        self.state.subscribe()
    }

    /// Returns the lines from number `from` on, as many as fit into `max_bytes`, but at least one if there is any. With
    /// the last line of an ended log, also returns how the task has ended.
    pub(crate) fn read(&self, from: u64, max_bytes: usize) -> (Chunk, Option<Ending>) {
        let state = self.state.borrow();
        let chunk = state.ring.read(from, max_bytes);
        let is_at_end = chunk.next_line == state.ring.end();
        let ending = if is_at_end { state.ending.clone() } else { None };
        (chunk, ending)
    }

    /// The numbers of the stored lines to show: at most the last `tail` lines, and none that is older than `since_ms`.
    pub(crate) fn select_lines(&self, tail: Option<u32>, since_ms: i64) -> Range<u64> {
        let ring = &self.state.borrow().ring;
        ring.first_selected(tail, since_ms)..ring.end()
    }

    pub fn lines(&self) -> Vec<Line> {
        let (chunk, _ending) = self.read(0, usize::MAX);
        chunk.lines
    }
}

/// The logs of all tasks of this worker. A log moves to the end of the list when its task ends, so the logs of ended
/// tasks are sorted from oldest to newest.
#[derive(Default)]
pub(crate) struct Logs(Mutex<Vec<TaskLog>>);

struct TaskLog {
    task: TaskId,
    log: Arc<Log>,
    /// `None` while the task runs, and the id of the task's service once it has ended.
    ended_service: Option<String>,
}

impl Logs {
    /// Creates the log of a task. It replaces the log of an earlier instance of that task.
    pub(crate) fn open(&self, task: &TaskId) -> Arc<Log> {
        self.forget(task);
        let log = Arc::new(Log::default());
        self.0.lock().push(TaskLog { task: task.clone(), log: Arc::clone(&log), ended_service: None });
        log
    }

    /// Marks a task's log as ended. It can still be read, but the logs of ended tasks have size limits, so this may
    /// drop lines or whole logs of tasks that ended earlier.
    pub(crate) fn end(&self, log: &Arc<Log>, service: &str, summary: &str) {
        log.end(summary);
        let mut entries = self.0.lock();
        // The log is not listed if it was forgotten, or if a new instance of the task has replaced it.
        let Some(index) = entries.iter().position(|entry| Arc::ptr_eq(&entry.log, log)) else { return };
        let mut entry = entries.remove(index);
        entry.ended_service = Some(service.to_owned());
        entries.push(entry);

        let ended_count = entries.iter().filter(|entry| entry.ended_service.is_some()).count();
        if ended_count > ENDED_TASKS_MAX
            && let Some(oldest) = entries.iter().position(|entry| entry.ended_service.is_some())
        {
            entries.remove(oldest);
        }
        let service_entries = entries.iter().filter(|entry| entry.ended_service.as_deref() == Some(service));
        shrink_to(ENDED_SERVICE_BYTES_MAX, service_entries);
        shrink_to(ENDED_BYTES_MAX, entries.iter().filter(|entry| entry.ended_service.is_some()));
    }

    /// Removes the log of a task that the managers have forgotten, because it can no longer be requested.
    pub(crate) fn forget(&self, task: &TaskId) {
        self.0.lock().retain(|entry| entry.task != *task);
    }

    pub(crate) fn find(&self, task: &TaskId) -> Option<Arc<Log>> {
        self.0.lock().iter().find(|entry| entry.task == *task).map(|entry| Arc::clone(&entry.log))
    }
}

/// Drops the oldest lines of the `entries` until they fit into `max_bytes` together. How each task ended is kept.
fn shrink_to<'a>(max_bytes: usize, entries: impl Iterator<Item = &'a TaskLog> + Clone) {
    let total_bytes: usize = entries.clone().map(|entry| entry.log.state.borrow().ring.bytes).sum();
    let mut excess = total_bytes.saturating_sub(max_bytes);
    for entry in entries {
        entry.log.modify_quietly(|state| excess = state.ring.free(excess));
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
        let bytes: usize = logs.0.lock().iter().map(|entry| entry.log.state.borrow().ring.bytes).sum();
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
