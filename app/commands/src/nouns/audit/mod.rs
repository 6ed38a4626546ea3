//! `wardroom audit`: lists the records of the audit log, and verifies their hash chain. [`forward`] sends the records
//! to another system.

mod chain;
pub mod forward;
pub mod requests;

use chain::{StoredLog, check_link};
use clap::Args;
use clap::Subcommand;
use serde_json::{Value, json};
use wardroom_api::v1::{self, Kind};
use wardroom_api::{ClusterView, WatchFeed};
use wardroom_report::{Report, sanitize};

use crate::arguments::Format;
use crate::command::{Command, command};
use crate::follow::wait::next_message;
use crate::nouns::audit::forward::AuditForward;
use crate::output::Table;
use crate::session::Session;
use crate::{object, time};

#[derive(Debug, Subcommand)]
pub enum Audit {
    Ls(AuditLs),
    Verify,
    Forward(AuditForward),
}

#[rustfmt::skip] // a table reads by its rows
pub const COMMANDS: &[Command] = &[
    command("audit", "ls", "List audit records and verify their hash chain").alias("list").key("7"),
    command("audit", "verify", "Verify the hash chain of the audit log").key("7"),
    command("audit", "forward", "Forward audit records to a file, syslog or webhook"),
];

pub async fn dispatch(command: &Audit, session: &mut Session) -> Result<(), Report> {
    match command {
        Audit::Ls(arguments) => list(arguments, session).await,
        Audit::Verify => verify(session).await,
        Audit::Forward(arguments) => Box::pin(forward::run(arguments, session)).await,
    }
}

#[derive(Debug, Args)]
pub struct AuditLs {
    /// Follow new records; with --format json, print one object per line
    #[arg(short, long, conflicts_with = "stale")]
    pub follow: bool,
    /// Filter by who=NAME, object=NAME, since=2d, day=2026-12-24 or refused (repeatable)
    #[arg(long = "filter", value_name = "K=V")]
    pub filters: Vec<String>,
}

/// The user's `--filter` for audit records, with the data that is needed to apply it.
struct RecordFilter {
    filter: requests::Terms,
    /// The cluster's nodes. A filter names a node by its hostname, but a record contains only its id.
    nodes: Vec<v1::Node>,
}

impl RecordFilter {
    async fn parse(terms: &[String], session: &Session) -> Result<Self, Report> {
        let mut filter = requests::Terms::default();
        for term in terms {
            filter.add(term, time::now_ms()).map_err(|error| Report::usage(sanitize(&error.to_string())))?;
        }
        // A filter may name a node by its hostname, which we can only match with the list of nodes.
        let nodes = if filter.is_empty() { Vec::new() } else { session.nodes().await? };
        Ok(Self { filter, nodes })
    }

    fn matches(&self, record: &v1::AuditRecord) -> bool {
        self.filter.matches(record, |node_id| self.hostname(node_id))
    }

    fn hostname(&self, node_id: &str) -> Option<&str> {
        let node = self.nodes.iter().find(|node| node.id == node_id)?;
        Some(&node.hostname)
    }
}

pub async fn list(arguments: &AuditLs, session: &mut Session) -> Result<(), Report> {
    let selection = RecordFilter::parse(&arguments.filters, session).await?;
    if arguments.follow {
        let (index, records) = newest_records(session).await?;
        return follow(index, records, &selection, session).await;
    }
    if !selection.filter.is_empty() {
        return list_selected(&selection, session).await;
    }

    // The records are printed even if their chain is broken. The command fails afterwards.
    let log = read_log(session).await?;
    let verification = log.check();
    if session.output.format == Format::Jsonl {
        for record in log.older_operator_changes.iter().chain(&log.recent) {
            session.output.json_line(&record_json(record))?;
        }
    } else if session.output.is_json() {
        let state = if verification.is_ok() { "unbroken" } else { "broken" };
        session.output.json(&json!({
            "chain": state,
            "head": log.cluster.audit_head,
            "earlier_changes": log.older_operator_changes.iter().map(record_json).collect::<Value>(),
            "records": log.recent.iter().map(record_json).collect::<Value>(),
        }))?;
    } else {
        session.output.table(&table(log.older_operator_changes.iter().chain(&log.recent)))?;
    }
    verification?;

    if !session.output.is_json() {
        session.output.info(&log.summary());
        if let Some(note) = log.retention_note() {
            session.output.info(&note);
        }
    }
    Ok(())
}

/// Lists the audit records that match the filter. Their hash chain isn't verified, because that would also need the
/// records that the filter leaves out.
async fn list_selected(selection: &RecordFilter, session: &mut Session) -> Result<(), Report> {
    let (cluster, mut records) = session.audit_records(selection.filter.request()).await?;
    // Filter again on our side. The request can't express every filter, and older managers ignore the filter in it.
    records.retain(|record| selection.matches(record));
    if session.output.format == Format::Jsonl {
        return records.iter().try_for_each(|record| session.output.json_line(&record_json(record)));
    }
    if session.output.is_json() {
        let records: Value = records.iter().map(record_json).collect();
        return session.output.json(&json!({ "chain": "not checked", "head": cluster.audit_head, "records": records }));
    }
    session.output.table(&table(records.iter()))?;
    let record_count = wardroom_view::format::count(records.len(), "record");
    session.output.info(&format!(
        "{record_count}; the hash chain is not verified when a filter is used, so run `wardroom audit verify` to \
         verify it"
    ));
    Ok(())
}

pub async fn verify(session: &mut Session) -> Result<(), Report> {
    let log = read_log(session).await?;
    log.check()?;
    if session.output.is_json() {
        let first = log.recent.first();
        let last = log.recent.last();
        return session.output.json(&json!({
            "chain": "unbroken",
            "records": log.recent.len(),
            "first_sequence": first.map_or(0, |record| record.sequence),
            "last_sequence": last.map_or(0, |record| record.sequence),
            "head": last.map_or("", |record| &record.hash),
            "since": first.map(|record| time::rfc3339(record.at_ms)),
            "earlier_changes": log.older_operator_changes.len(),
            "earlier_since": log.older_operator_changes.first().map(|record| time::rfc3339(record.at_ms)),
            "kept": log.cluster.audit_kept,
        }));
    }
    session.output.line(&log.summary())?;
    if let Some(note) = log.retention_note() {
        session.output.line(&note)?;
    }
    Ok(())
}

/// Reads all audit records that the cluster stores. That includes the old records about operators' changes, which are
/// kept for longer than the rest.
async fn read_log(session: &Session) -> Result<StoredLog, Report> {
    let (cluster, records) = session.audit_records(v1::AuditFilter::default()).await?;
    Ok(StoredLog::new(cluster, records))
}

/// Returns the Raft index at which the audit log was read, and its newest records in order and without gaps.
pub async fn newest_records(session: &Session) -> Result<(u64, Vec<v1::AuditRecord>), Report> {
    let (index, mut records): (_, Vec<v1::AuditRecord>) = session.list(v1::ListRequest::default()).await?;
    records.sort_by_key(|record| record.sequence);
    Ok((index, records))
}

fn audit_feed(session: &Session) -> WatchFeed {
    WatchFeed::new(session.client.clone(), &[Kind::Audit])
}

/// Prints the existing `records`, which were read at the Raft index `index`, and then new ones until the command is
/// interrupted.
async fn follow(
    index: u64,
    records: Vec<v1::AuditRecord>,
    selection: &RecordFilter,
    session: &mut Session,
) -> Result<(), Report> {
    let mut last: Option<v1::AuditRecord> = None;
    for record in records {
        print_next(&mut last, record, selection, session)?;
    }
    let mut feed = audit_feed(session).resume_from(index);
    loop {
        // Applied to an empty view, a message leaves only its own records in the view.
        let mut view = ClusterView::default();
        view.apply(&next_message(&mut feed, &session.output).await?);
        for record in view.audit.into_values() {
            print_next(&mut last, record, selection, session)?;
        }
    }
}

/// Prints `record` if it matches the filter, and remembers it in `last`. A record that isn't newer than `last` is
/// skipped. Fails if the record doesn't continue the hash chain from `last`.
fn print_next(
    last: &mut Option<v1::AuditRecord>,
    record: v1::AuditRecord,
    selection: &RecordFilter,
    session: &mut Session,
) -> Result<(), Report> {
    if let Some(before) = last.as_ref() {
        if record.sequence <= before.sequence {
            return Ok(());
        }
        check_link(before, &record)?;
    }
    let record = last.insert(record);
    if !selection.matches(record) {
        return Ok(());
    }
    if session.output.is_json() {
        return session.output.json_line(&record_json(record));
    }
    session.output.line(&format_line(record))?;
    session.output.flush()
}

/// Formats a record for `--follow`. The columns have fixed widths, because later records are not known yet.
fn format_line(record: &v1::AuditRecord) -> String {
    let text = format!(
        "{:>6}  {}  {:<16}  {:<18}  {:<24}  {:<6}  {}",
        record.sequence,
        time::rfc3339(record.at_ms),
        sanitize(&record.actor),
        sanitize(&record.action),
        sanitize(&record.object),
        sanitize(&record.outcome),
        sanitize(&record.detail),
    );
    text.trim_end().to_owned()
}

fn table<'a>(records: impl Iterator<Item = &'a v1::AuditRecord>) -> Table {
    Table::with_rows(records)
        .column("SEQUENCE", |record| record.sequence.to_string())
        .column("INDEX", |record| record.index.to_string())
        .column("TIME", |record| time::rfc3339(record.at_ms))
        .column("ACTOR", |record| &record.actor)
        .column("FROM", |record| &record.from)
        .column("ACTION", |record| &record.action)
        .column("OBJECT", |record| &record.object)
        .column("OUTCOME", |record| &record.outcome)
        .column("DETAIL", |record| &record.detail)
        .build()
}

pub fn record_json(record: &v1::AuditRecord) -> Value {
    object!(record =>
        sequence, index,
        time: time::rfc3339(record.at_ms),
        actor, from, action, object, outcome, detail, previous, hash,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_no_control_characters_and_no_trailing_spaces() {
        let record = v1::AuditRecord {
            sequence: 7,
            action: "secret.create".into(),
            object: "x\u{1b}".into(),
            ..Default::default()
        };
        let line = format_line(&record);
        assert!(line.contains("x\u{fffd}"));
        assert_eq!(line.trim_end(), line);
    }
}
