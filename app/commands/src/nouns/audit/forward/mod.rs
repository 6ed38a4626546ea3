//! `wardroom audit forward`: sends each audit record to a file, syslog or webhook. A failure never blocks the cluster.
//! Records that could not be sent are reported, and sent later. A record that the receiver will never accept is stored
//! in a file instead. The cluster learns how far the records were sent, so that it notices when that stops.

mod progress;
mod sink;

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use tokio::time::Instant;
use wardroom_api::v1::{AuditRecord, Kind};
use wardroom_api::{Backoff, ClusterView, WatchFeed};
use wardroom_ca::durable_file;
use wardroom_report::{Exit, Report, sanitize};

use self::progress::Progress;
use self::sink::Sink;
use super::records;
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

/// The number of records that the cluster keeps.
const UNSENT_MAX: usize = 10_000;
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const BACKOFF: Backoff = Backoff::new(FIRST_PAUSE, Duration::from_secs(60));
const SEND_TIMEOUT: Duration = Duration::from_secs(15);
/// A receiver that has accepted a record within this time may be restarting, so its refusal is not taken as final.
const RESTART_WINDOW: Duration = Duration::from_secs(15 * 60);

pub async fn run(forward: &AuditForward, session: &mut Session) -> Result<(), Report> {
    let sink = Sink::of(forward)?;
    let position = match (&forward.position, &sink) {
        (Some(path), _) => path.clone(),
        (None, Sink::File(path, _)) => PathBuf::from(format!("{}.position", path.display())),
        (None, _) => {
            return Err(Report::usage("--position is required")
                .hint("add --position FILE; if the file does not exist yet, all records are sent"));
        }
    };
    let unsent = UnsentRecords::after(read_position(&position)?);
    let name = forward
        .name
        .clone()
        .unwrap_or_else(|| format!("{}/{}", wardroom_api::hostname().unwrap_or_default(), sink.kind()));
    let mut forwarder = Forwarder {
        progress: Progress::start(session, name, unsent.last.sequence),
        to: &forward.to,
        sink,
        refused: Sink::File(PathBuf::from(format!("{}.refused", position.display())), None),
        unsent,
        position,
        sent: None,
        accepted: None,
        backoff: BACKOFF,
        retry_at: Instant::now(),
    };
    let mut feed = catch_up(&mut forwarder.unsent, session).await?;
    loop {
        tokio::select! {
            message = next_message(&mut feed, &session.output), if forwarder.unsent.records.len() < UNSENT_MAX => {
                let mut view = ClusterView::default();
                view.apply(&message?);
                if !forwarder.unsent.add_next(view.audit.into_values()) {
                    feed = match catch_up(&mut forwarder.unsent, session).await {
                        Ok(feed) => feed,
                        Err(report) => {
                            session.output.note(&format!("{}; retrying", report.message));
                            tokio::time::sleep(FIRST_PAUSE).await;
                            // The new feed begins with a snapshot, which leads to another attempt.
                            WatchFeed::new(session.client.clone(), &[Kind::Audit], false)
                        }
                    };
                }
            }
            () = tokio::time::sleep_until(forwarder.retry_at), if forwarder.has_work() => {
                forwarder.send_next(session).await?;
            }
        }
    }
}

/// Sends the records in order, and stores how far it got.
struct Forwarder<'a> {
    to: &'a str,
    progress: Progress,
    sink: Sink,
    /// Gets the records that the receiver will never accept.
    refused: Sink,
    unsent: UnsentRecords,
    position: PathBuf,
    /// The position of the last sent record until it is stored. The next record is sent only after that.
    sent: Option<Position>,
    /// When the receiver last accepted a record.
    accepted: Option<Instant>,
    backoff: Backoff,
    retry_at: Instant,
}

impl Forwarder<'_> {
    fn has_work(&self) -> bool {
        self.sent.is_some() || !self.unsent.records.is_empty()
    }

    /// Sends the next record and stores its position. After a failure, the same step is repeated later. Fails only if
    /// the receiver refuses all records.
    async fn send_next(&mut self, session: &mut Session) -> Result<(), Report> {
        let to = self.to;
        if self.sent.is_none()
            && let Some(record) = self.unsent.records.front()
        {
            let sent = tokio::time::timeout(SEND_TIMEOUT, self.sink.send(record)).await;
            let failure = match sent.unwrap_or_else(|_elapsed| Err(ErrorKind::TimedOut.into())) {
                Ok(()) => {
                    self.accepted = Some(Instant::now());
                    None
                }
                Err(error) if error.kind() == ErrorKind::InvalidData => {
                    let number = record.sequence;
                    let position = self.position.display();
                    match self.refused.send(record).await {
                        Ok(()) => {
                            let kept = format!("which was saved in {position}.refused: {error}");
                            notify(&format!("{to} refused record {number}, {kept}"), session);
                            None
                        }
                        Err(unwritten) => Some(format!(
                            "cannot write {position}.refused, so forwarding has stopped: {unwritten}; {to} refused \
                             record {number}: {error}"
                        )),
                    }
                }
                Err(error) if error.kind() == ErrorKind::PermissionDenied && !self.may_be_restarting() => {
                    let hint = "correct the address, its permissions or --key-file; the next run continues after the \
                                last accepted record";
                    return Err(Report::new(Exit::Permission, format!("{to} refuses all records: {error}")).hint(hint));
                }
                Err(error) => {
                    let count = self.unsent.records.len();
                    Some(format!("cannot send to {to}, {count} records are waiting: {error}"))
                }
            };
            if let Some(failure) = failure {
                notify(&failure, session);
                self.wait();
                return Ok(());
            }
            self.sent = self.unsent.records.pop_front().as_ref().map(Position::of);
        }
        if let Some(sent) = &self.sent
            && let Err(error) = write_position(&self.position, sent)
        {
            let position = self.position.display();
            notify(&format!("cannot write {position}, so forwarding has stopped: {error}"), session);
            self.wait();
            return Ok(());
        }
        if let Some(sent) = self.sent.take() {
            self.progress.note(sent.sequence);
        }
        if self.backoff != BACKOFF {
            notify(&format!("resumed sending records to {to}"), session);
        }
        self.backoff.reset();
        Ok(())
    }

    fn may_be_restarting(&self) -> bool {
        self.accepted.is_some_and(|at| at.elapsed() < RESTART_WINDOW)
    }

    fn wait(&mut self) {
        self.retry_at = Instant::now() + self.backoff.fail();
    }
}

/// A position in the chain. The number alone is not enough, because a restored cluster uses the same numbers for other
/// records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Position {
    sequence: u64,
    /// Empty if an earlier version has stored only the number.
    hash: String,
}

impl Position {
    fn of(record: &AuditRecord) -> Self {
        Self { sequence: record.sequence, hash: record.hash.clone() }
    }

    fn is(&self, sequence: u64, hash: &str) -> bool {
        self.sequence == sequence && (self.hash.is_empty() || self.hash == hash)
    }
}

#[derive(Debug, Default)]
struct UnsentRecords {
    records: VecDeque<AuditRecord>,
    /// The newest waiting record, or else the last one that was sent.
    last: Position,
}

impl UnsentRecords {
    fn after(last: Position) -> Self {
        Self { last, ..Self::default() }
    }

    fn add(&mut self, record: AuditRecord) {
        self.last = Position::of(&record);
        self.records.push_back(record);
    }

    /// Adds records as long as each follows the previous one. Returns false at a gap; the missing records must then be
    /// requested.
    fn add_next(&mut self, records: impl Iterator<Item = AuditRecord>) -> bool {
        for record in records {
            if !self.last.is(record.sequence.saturating_sub(1), &record.previous) {
                return false;
            }
            self.add(record);
        }
        true
    }

    /// Adds the new records among all that the cluster keeps. Returns a message if records are lost or the cluster was
    /// restored.
    fn add_kept(&mut self, kept: Vec<AuditRecord>) -> Option<String> {
        let newest = kept.last().map_or(0, |newest| newest.sequence);
        let same = kept.iter().find(|record| record.sequence == self.last.sequence);
        let is_other = newest < self.last.sequence || same.is_some_and(|same| !self.last.is(same.sequence, &same.hash));
        let mut warning = is_other.then(|| {
            let last = std::mem::take(&mut self.last).sequence;
            format!(
                "audit record {last} is missing or has changed, so the cluster was restored or re-created; sending all \
                 of its records"
            )
        });
        let last = self.last.sequence;
        for record in kept.into_iter().filter(|record| record.sequence > last) {
            let from = self.last.sequence + 1;
            let to = record.sequence - 1;
            if from > 1 && from <= to {
                warning = Some(format!("records {from} to {to} are lost: the cluster no longer has them"));
            }
            self.add(record);
        }
        warning
    }
}

/// Requests all records that the cluster keeps. Returns the feed of later ones.
async fn catch_up(unsent: &mut UnsentRecords, session: &mut Session) -> Result<WatchFeed, Report> {
    let (index, kept) = records(session).await?;
    if let Some(text) = unsent.add_kept(kept) {
        notify(&text, session);
    }
    Ok(WatchFeed::new(session.client.clone(), &[Kind::Audit], false).resume_from(index))
}

/// Reports a message to standard error, and to systemd, whose `systemctl status` shows it.
fn notify(text: &str, session: &mut Session) {
    let text = sanitize(text);
    session.output.note(&text);
    // Ignore errors: the process may not run under systemd.
    let _ = sd_notify::notify(&[sd_notify::NotifyState::Status(&text)]);
}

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

fn parse_position(text: &str) -> Option<Position> {
    let mut words = text.split_whitespace();
    Some(Position { sequence: words.next()?.parse().ok()?, hash: words.next().unwrap_or_default().to_owned() })
}

/// Replaces the file as a whole, because half a number would be a wrong position.
fn write_position(path: &Path, position: &Position) -> io::Result<()> {
    durable_file::replace(path, format!("{} {}\n", position.sequence, position.hash).as_bytes(), 0o600)
}

#[cfg(test)]
mod tests;
