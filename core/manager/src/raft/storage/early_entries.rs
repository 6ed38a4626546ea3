//! Tracks the entries that a leader has reported to openraft as durable before they were really on disk.
//!
//! Reporting them *early* lets the followers write them at the same time. [`super::log_store`] explains why that is
//! safe.

use std::io;
use std::time::Duration;

use openraft::AnyError;
use tokio::time::Instant;

use crate::raft::types::LogId;

/// Tracks the log entries that a leader has reported to openraft as durable before its disk has written them.
#[derive(Default)]
pub(super) struct EarlyEntries {
    /// The last entry that was reported to openraft as durable before it was on disk.
    last_reported: Option<LogId>,
    /// The last entry that the disk has really written.
    last_durable: Option<LogId>,
    /// Since when entries have been waiting for the disk without any write finishing. It is used to detect a hanging
    /// disk, and is `None` if no entry is waiting.
    waiting_since: Option<Instant>,
    /// The error of a failed write, after which the waiting entries will never be durable.
    failure: Option<String>,
}

impl EarlyEntries {
    pub(super) fn check_no_failure(&self) -> Result<(), AnyError> {
        match &self.failure {
            Some(failure) => Err(AnyError::error(failure)),
            None => Ok(()),
        }
    }

    /// Records that the entries after `previous`, up to `last`, are being reported to openraft as durable although they
    /// are not on disk yet.
    pub(super) fn note_reported(&mut self, previous: Option<LogId>, last: Option<LogId>) {
        if self.waiting_since.is_none() {
            // No earlier entry is still waiting for the disk, so everything up to `previous` is durable.
            self.last_durable = previous;
            self.waiting_since = Some(Instant::now());
        }
        if last.is_some() {
            self.last_reported = last;
        }
    }

    /// Records that the disk has written the entries up to `last`.
    pub(super) fn note_durable(&mut self, last: Option<LogId>) {
        if last.is_some() {
            self.last_durable = last;
        }
        let has_waiting_entries = self.last_durable < self.last_reported;
        self.waiting_since = has_waiting_entries.then(Instant::now);
    }

    /// Records that a write has failed, so that the waiting entries will never be durable.
    pub(super) fn note_failure(&mut self, error: &io::Error) {
        self.failure = Some(error.to_string());
    }

    pub(super) fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    /// Whether all entries up to `id` that were reported to openraft as durable in advance are now really on disk.
    pub(super) fn are_durable_up_to(&self, id: Option<LogId>) -> bool {
        id.min(self.last_reported) <= self.last_durable
    }

    /// Whether entries are waiting for the disk, and it has finished no write for `limit`.
    pub(super) fn is_disk_hanging(&self, limit: Duration) -> bool {
        self.waiting_since.is_some_and(|since| since.elapsed() >= limit)
    }
}
