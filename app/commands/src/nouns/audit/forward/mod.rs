//! `wardroom audit forward`: sends each audit record to a file, syslog or webhook.
//!
//! A failure never blocks the cluster. If a record can't be sent, we report that and try again later. If the receiver
//! rejects a record for good, we save the record in a file and move on. The forwarder also reports its progress to the
//! cluster, so that the cluster can raise an alert if forwarding stops.

mod progress;
mod sink;

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use tokio::time::Instant;
use wardroom_api::v1::AuditRecord;
use wardroom_api::{Backoff, ClusterView, WatchFeed};
use wardroom_ca::durable_file;
use wardroom_report::{Exit, Report, sanitize};

use self::progress::PositionReporter;
use self::sink::Sink;
use super::{audit_feed, newest_records};
use crate::follow::wait::next_message;
use crate::session::Session;

#[derive(Debug, Args)]
pub struct AuditForward {
    #[arg(
        value_name = "FILE|syslog|URL",
        help = "Destination: a file, a webhook URL, syslog (local) or syslog://HOST:PORT"
    )]
    pub to: String,
    /// Save progress in this file, so that forwarding resumes after a restart
    #[arg(long, value_name = "FILE")]
    pub position: Option<PathBuf>,
    /// Webhook: sign messages with the key in this file
    #[arg(long, value_name = "FILE")]
    pub key_file: Option<PathBuf>,
    /// Webhook: trust only the CA certificates in this file
    #[arg(long, value_name = "FILE")]
    pub ca_file: Option<PathBuf>,
    /// Set the name that the cluster uses to track this forwarder (default: hostname/destination type)
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
}

/// The maximum length of the queue of unsent records. While the queue is full, the forwarder reads no new records. The
/// cluster itself keeps this many records.
const UNSENT_MAX: usize = 10_000;
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(1);
const INITIAL_BACKOFF: Backoff = Backoff::new(FIRST_RETRY_DELAY, Duration::from_secs(60));
const SEND_TIMEOUT: Duration = Duration::from_secs(15);
/// If a receiver suddenly refuses all records but accepted one within this time, we assume that it is restarting. We
/// then retry instead of giving up.
const RESTART_WINDOW: Duration = Duration::from_mins(15);

/// `audit forward`: sends the stored audit records, and then each new one, until the command is interrupted or fails.
pub async fn run(forward: &AuditForward, session: &mut Session) -> Result<(), Report> {
    let sink = Sink::of(forward)?;
    let position_file = position_file(forward, &sink)?;
    let unsent = UnsentRecords::after(read_position(&position_file)?);
    let name = match &forward.name {
        Some(name) => name.clone(),
        None => format!("{}/{}", wardroom_api::hostname().unwrap_or_default(), sink.kind()),
    };
    let mut forwarder = Forwarder {
        position_reporter: PositionReporter::start(session, name, unsent.last_queued.sequence),
        destination: &forward.to,
        sink,
        refused_records_file: Sink::file(format!("{}.refused", position_file.display())),
        unsent,
        position_file,
        unsaved_position: None,
        last_accepted_at: None,
        backoff: INITIAL_BACKOFF,
        retry_at: Instant::now(),
    };

    let mut feed = catch_up(&mut forwarder.unsent, session).await?;
    loop {
        tokio::select! {
            message = next_message(&mut feed, &session.output), if forwarder.unsent.records.len() < UNSENT_MAX => {
                // Applied to an empty view, the message leaves only its own records in the view.
                let mut view = ClusterView::default();
                view.apply(&message?);
                let has_gap = !forwarder.unsent.add_consecutive(view.audit.into_values());
                if has_gap {
                    feed = fill_gap(&mut forwarder.unsent, session).await;
                }
            }
            () = tokio::time::sleep_until(forwarder.retry_at), if forwarder.has_work() => {
                forwarder.send_next(session).await?;
            }
        }
    }
}

/// Returns the file in which the forwarder remembers the last record that it sent. If the destination is a file, this
/// defaults to that file's path plus `.position`. Other destinations require `--position`.
fn position_file(forward: &AuditForward, sink: &Sink) -> Result<PathBuf, Report> {
    match (&forward.position, sink) {
        (Some(path), _) => Ok(path.clone()),
        (None, Sink::File(path, _)) => Ok(PathBuf::from(format!("{}.position", path.display()))),
        (None, _) => Err(Report::usage("--position is required")
            .hint("add --position FILE; if the file does not exist yet, all records are sent")),
    }
}

/// Sends audit records in order. After each record, it saves its position in a file, so that the next run can continue
/// from there.
struct Forwarder<'a> {
    /// The destination as the user has typed it, for messages.
    destination: &'a str,
    position_reporter: PositionReporter,
    sink: Sink,
    /// The file in which we save the audit records that the destination has rejected permanently.
    refused_records_file: Sink,
    unsent: UnsentRecords,
    position_file: PathBuf,
    /// Set if a record was sent, but writing its position to `position_file` hasn't succeeded yet. No further record is
    /// sent until it has.
    unsaved_position: Option<Position>,
    /// When the receiver last accepted a record.
    last_accepted_at: Option<Instant>,
    backoff: Backoff,
    retry_at: Instant,
}

impl Forwarder<'_> {
    fn has_work(&self) -> bool {
        self.unsaved_position.is_some() || !self.unsent.records.is_empty()
    }

    /// Sends the next record, and saves that record's position. If either step fails, it is scheduled to be retried.
    /// This only returns an error if the receiver refuses all records.
    async fn send_next(&mut self, session: &mut Session) -> Result<(), Report> {
        let destination = self.destination;
        // If the previous record was sent but its position couldn't be saved, only the saving is repeated.
        if self.unsaved_position.is_none() {
            if let Attempt::Retry(reason) = self.send_oldest(session).await? {
                self.retry_later(&reason, session);
                return Ok(());
            }
            self.unsaved_position = self.unsent.records.pop_front().as_ref().map(Position::of);
        }

        if let Some(position) = &self.unsaved_position {
            if let Err(error) = write_position(&self.position_file, position) {
                let file = self.position_file.display();
                let reason = format!("cannot write {file}, so forwarding has stopped: {error}");
                self.retry_later(&reason, session);
                return Ok(());
            }
            self.position_reporter.update(position.sequence);
            self.unsaved_position = None;
        }

        let was_failing = self.backoff != INITIAL_BACKOFF;
        if was_failing {
            notify(&format!("resumed sending records to {destination}"), session);
        }
        self.backoff.reset();
        Ok(())
    }

    /// Tries once to send the oldest waiting record, without removing it from the queue. If the receiver will never
    /// accept this record, saves it in the file of refused records. Fails if the receiver refuses all records.
    async fn send_oldest(&mut self, session: &mut Session) -> Result<Attempt, Report> {
        let Some(record) = self.unsent.records.front() else { return Ok(Attempt::Done) };
        let error = match tokio::time::timeout(SEND_TIMEOUT, self.sink.send(record)).await {
            Ok(Ok(())) => {
                self.last_accepted_at = Some(Instant::now());
                return Ok(Attempt::Done);
            }
            Ok(Err(error)) => error,
            Err(_elapsed) => ErrorKind::TimedOut.into(),
        };

        let destination = self.destination;
        let refuses_this_record = error.kind() == ErrorKind::InvalidData;
        let refuses_all_records = error.kind() == ErrorKind::PermissionDenied;
        if refuses_this_record {
            let number = record.sequence;
            let file = self.position_file.display();
            if let Err(write_error) = self.refused_records_file.send(record).await {
                return Ok(Attempt::Retry(format!(
                    "cannot write {file}.refused, so forwarding has stopped: {write_error}; {destination} refused \
                     record {number}: {error}"
                )));
            }
            let detail = format!("which was saved in {file}.refused: {error}");
            notify(&format!("{destination} refused record {number}, {detail}"), session);
            return Ok(Attempt::Done);
        }
        if refuses_all_records && !self.receiver_may_be_restarting() {
            let hint = "correct the address, its permissions or --key-file; the next run continues after the \
                        last accepted record";
            return Err(Report::new(Exit::Permission, format!("{destination} refuses all records: {error}")).hint(hint));
        }
        let count = self.unsent.records.len();
        Ok(Attempt::Retry(format!("cannot send to {destination}, {count} records are waiting: {error}")))
    }

    /// Whether the destination accepted an audit record recently. If so, and it now refuses all records, we assume that
    /// it is only restarting.
    fn receiver_may_be_restarting(&self) -> bool {
        self.last_accepted_at.is_some_and(|at| at.elapsed() < RESTART_WINDOW)
    }

    /// Reports a failure, and schedules the next attempt.
    fn retry_later(&mut self, reason: &str, session: &mut Session) {
        notify(reason, session);
        self.retry_at = Instant::now() + self.backoff.record_failure();
    }
}

/// The result of an attempt to send a record.
enum Attempt {
    /// The destination has accepted the audit record, or has rejected it permanently and we saved it in a local file.
    Done,
    /// The record must be sent again later, for this reason.
    Retry(String),
}

/// Identifies one record in the audit log. The sequence number alone isn't enough, because a cluster that was restored
/// from a backup reuses the same numbers for different records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Position {
    sequence: u64,
    /// The audit record's hash. Empty if the position was saved by an older release, which stored only `sequence`.
    hash: String,
}

impl Position {
    fn of(record: &AuditRecord) -> Self {
        Self { sequence: record.sequence, hash: record.hash.clone() }
    }

    /// Whether this is the position of the record with this sequence number and hash. A position without a hash only
    /// compares the number.
    fn matches(&self, sequence: u64, hash: &str) -> bool {
        self.sequence == sequence && (self.hash.is_empty() || self.hash == hash)
    }
}

/// The queue of records that wait to be sent.
#[derive(Debug, Default)]
struct UnsentRecords {
    records: VecDeque<AuditRecord>,
    /// The position of the newest record in the queue. If the queue is empty, the position of the last record that was
    /// sent.
    last_queued: Position,
}

impl UnsentRecords {
    /// Creates an empty queue whose first audit record will be the one after `last_queued`.
    fn after(last_queued: Position) -> Self {
        Self { last_queued, ..Self::default() }
    }

    fn add(&mut self, record: AuditRecord) {
        self.last_queued = Position::of(&record);
        self.records.push_back(record);
    }

    /// Queues records for as long as each one directly follows the previous one. Returns `false` at the first gap, in
    /// which case the caller has to fetch the missing records.
    fn add_consecutive(&mut self, records: impl Iterator<Item = AuditRecord>) -> bool {
        for record in records {
            if !self.last_queued.matches(record.sequence.saturating_sub(1), &record.previous) {
                return false;
            }
            self.add(record);
        }
        true
    }

    /// Given all records that the cluster stores, queues those that we haven't queued or sent yet.
    ///
    /// Returns a warning in two cases: the cluster has already deleted some records that we never sent, or it was
    /// restored from a backup, so that we have to send all of its records again.
    fn add_stored(&mut self, stored: Vec<AuditRecord>) -> Option<String> {
        let mut warning = None;
        if self.is_log_replaced(&stored) {
            let last = self.last_queued.sequence;
            self.last_queued = Position::default();
            warning = Some(format!(
                "audit record {last} is missing or has changed, so the cluster was restored or re-created; sending all \
                 of its records"
            ));
        }

        let last_queued = self.last_queued.sequence;
        for record in stored.into_iter().filter(|record| record.sequence > last_queued) {
            // A forwarder that starts without a position has lost nothing, even if the oldest records are deleted.
            let has_position = self.last_queued.sequence > 0;
            let gap_start = self.last_queued.sequence + 1;
            let gap_end = record.sequence - 1;
            if has_position && gap_start <= gap_end {
                warning = Some(format!("records {gap_start} to {gap_end} are lost: the cluster no longer has them"));
            }
            self.add(record);
        }
        warning
    }

    /// Whether the cluster's log is no longer the one that we were forwarding, as happens after a restore. That is so
    /// if the log ends before our last position, or has a different record at that position.
    fn is_log_replaced(&self, stored: &[AuditRecord]) -> bool {
        let newest = stored.last().map_or(0, |newest| newest.sequence);
        if newest < self.last_queued.sequence {
            return true;
        }
        let same_number = stored.iter().find(|record| record.sequence == self.last_queued.sequence);
        same_number.is_some_and(|record| !self.last_queued.matches(record.sequence, &record.hash))
    }
}

/// Queues the audit records that the stream of new records has skipped, and returns a new stream that continues after
/// them.
///
/// If the request fails, we only print a note. The new stream then starts with a snapshot, in which the caller finds
/// the gap again and so retries.
async fn fill_gap(unsent: &mut UnsentRecords, session: &mut Session) -> WatchFeed {
    match catch_up(unsent, session).await {
        Ok(feed) => feed,
        Err(report) => {
            session.output.note(&format!("{}; retrying", report.message));
            tokio::time::sleep(FIRST_RETRY_DELAY).await;
            audit_feed(session)
        }
    }
}

/// Fetches the records that the cluster stores, and queues the ones that are new to us. Returns a live feed of the
/// records that are written from then on.
async fn catch_up(unsent: &mut UnsentRecords, session: &mut Session) -> Result<WatchFeed, Report> {
    let (index, stored) = newest_records(session).await?;
    if let Some(text) = unsent.add_stored(stored) {
        notify(&text, session);
    }
    Ok(audit_feed(session).resume_from(index))
}

/// Prints a note on standard error. Also sends the text to systemd, so that `systemctl status` shows it.
fn notify(text: &str, session: &mut Session) {
    let text = sanitize(text);
    session.output.note(&text);
    // Ignore errors: the process may not run under systemd.
    let _ = sd_notify::notify(&[sd_notify::NotifyState::Status(&text)]);
}

/// Reads the position that an earlier run has saved. If the file doesn't exist, we start at the beginning of the log.
fn read_position(path: &Path) -> Result<Position, Report> {
    match std::fs::read_to_string(path) {
        Ok(text) => parse_position(&text).ok_or_else(|| {
            Report::failure(format!("{} does not contain a valid position", path.display()))
                .hint("remove the file to send all records again")
        }),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Position::default()),
        Err(error) => Err(Report::failure(format!("cannot read {}: {error}", path.display()))),
    }
}

/// Parses `SEQUENCE HASH`. The hash is optional.
fn parse_position(text: &str) -> Option<Position> {
    let mut fields = text.split_whitespace();
    let sequence = fields.next()?.parse().ok()?;
    let hash = fields.next().unwrap_or_default().to_owned();
    Some(Position { sequence, hash })
}

/// Saves the position of the last audit record that was sent. The file is replaced atomically, because a partly written
/// sequence number would be read as a wrong position.
fn write_position(path: &Path, position: &Position) -> io::Result<()> {
    durable_file::replace(path, format!("{} {}\n", position.sequence, position.hash).as_bytes(), 0o600)
}

#[cfg(test)]
mod tests;
