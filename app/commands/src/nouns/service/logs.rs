//! `wardroom service logs`: prints the output of tasks. As in Docker, each line starts with its task and node. Control
//! characters are removed if the output goes to a terminal, but not if it goes to a pipe.

use std::io::{self, IsTerminal, Write};

use clap::Args;
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use serde_json::{Value, json};
use wardroom_api::v1::{self, Kind};
use wardroom_api::{ClusterView, LogFeed};
use wardroom_report::{Report, sanitize};
use wardroom_spec::duration;

use crate::arguments::ValueError;
use crate::session::{ServiceOrTask, Session};
use crate::tasks;
use crate::time;

#[derive(Debug, Default, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of its own")]
pub struct ServiceLogs {
    /// Follow log output
    #[arg(short, long)]
    pub follow: bool,
    /// Show only the last N lines of each task
    #[arg(short = 'n', long, value_name = "N", default_value = "all", value_parser = parse_tail)]
    pub tail: Tail,
    /// Show logs since a timestamp (2026-01-02T03:04:05Z) or a relative time (42m)
    #[arg(long, value_name = "T")]
    pub since: Option<String>,
    /// Show timestamps
    #[arg(short, long)]
    pub timestamps: bool,
    /// Hide task ids
    #[arg(long)]
    pub no_task_ids: bool,
    /// Show ids instead of names
    #[arg(long)]
    pub no_resolve: bool,
    /// Show full ids
    #[arg(long)]
    pub no_trunc: bool,
    /// Print log lines without a prefix
    #[arg(long)]
    pub raw: bool,
    /// Also show node and task ids
    #[arg(long)]
    pub details: bool,
    /// Service or task
    #[arg(value_name = "SERVICE|TASK")]
    pub reference: String,
}

/// How many of the last lines to print.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tail {
    #[default]
    All,
    Last(u32),
}

pub fn parse_tail(text: &str) -> Result<Tail, ValueError> {
    match text {
        "all" => Ok(Tail::All),
        text => text.parse().map(Tail::Last).map_err(|_| ValueError::Tail(text.to_owned())),
    }
}

pub async fn logs(logs: &ServiceLogs, session: &mut Session) -> Result<(), Report> {
    let since_ms = match &logs.since {
        Some(text) => parse_since(text, time::now_ms())?,
        None => 0,
    };
    let subject = ServiceOrTask::of(&logs.reference, session).await?;
    let prefixer = LinePrefixer::new(&subject, logs, session).await?;
    let message = v1::LogsRequest {
        references: vec![subject.task_id.clone().unwrap_or(subject.service_id)],
        follow: logs.follow,
        tail: match logs.tail {
            Tail::All => None,
            Tail::Last(lines) => Some(lines),
        },
        since_ms,
        // Whether to also receive a line when a task exits.
        ends: !logs.raw,
    };
    let mut feed = LogFeed::open(session.client.clone(), message).await?;
    if logs.follow {
        while let Some(line) = feed.next_line().await {
            print_line(&line?, &prefixer, session)?;
        }
        return Ok(());
    }

    // The workers send the lines of one task after another, so all lines are collected and then sorted by time.
    let mut lines = Vec::new();
    let mut result = Ok(());
    while let Some(line) = feed.next_line().await {
        match line {
            Ok(line) => lines.push(line),
            Err(error) => result = Err(error.into()),
        }
    }
    lines.sort_by_key(|line| line.at_ms);
    for line in &lines {
        print_line(line, &prefixer, session)?;
    }
    result
}

/// Formats the prefix that shows which task and node a log line comes from.
struct LinePrefixer<'a> {
    options: &'a ServiceLogs,
    service_id: String,
    view: ClusterView,
    /// The width to which the task labels are padded. It is the length of the longest label at the time the command
    /// started.
    label_width: usize,
}

impl<'a> LinePrefixer<'a> {
    async fn new(subject: &ServiceOrTask, options: &'a ServiceLogs, session: &Session) -> Result<Self, Report> {
        let view = session.view(&[Kind::Node]).await?;
        let mut prefixer = Self { options, service_id: subject.service_id.clone(), view, label_width: 0 };
        let request = v1::ListRequest { service: subject.service_id.clone(), ..Default::default() };
        let tasks = tasks::list_sorted(session, request).await?;
        for task in &tasks {
            if subject.task_id.as_ref().is_none_or(|id| *id == task.id) {
                let label = prefixer.task_label(&task.name, &task.id, &task.node_id);
                prefixer.label_width = prefixer.label_width.max(label.chars().count());
            }
        }
        Ok(prefixer)
    }

    /// Returns the label that identifies a task and its node in a log line. For example, `web.1.x3rq5abc1234@worker-1`.
    fn task_label(&self, name: &str, task_id: &str, node_id: &str) -> String {
        if self.options.no_resolve {
            format!("{}@{}", self.display_id(task_id), self.display_id(node_id))
        } else if self.options.no_task_ids {
            format!("{name}@{}", self.view.hostname(node_id))
        } else {
            format!("{name}.{}@{}", self.display_id(task_id), self.view.hostname(node_id))
        }
    }

    fn display_id(&self, id: &str) -> String {
        if self.options.no_trunc { id.to_owned() } else { tasks::short_id(id).to_owned() }
    }

    /// Returns the prefix for one log line: the task's label, plus the time and ids if the options ask for them. With
    /// `--raw`, the prefix is empty.
    fn text(&self, line: &v1::LogLine) -> String {
        if self.options.raw {
            return String::new();
        }
        let at = if self.options.timestamps { format!("{} ", time::rfc3339(line.at_ms)) } else { String::new() };
        let details = if self.options.details {
            format!(" node.id={},service.id={},task.id={}", line.node_id, self.service_id, line.task_id)
        } else {
            String::new()
        };
        let label = self.task_label(&line.task_name, &line.task_id, &line.node_id);
        let label_width = self.label_width;
        sanitize(&format!("{at}{label:<label_width$}    |{details} ")).into_owned()
    }
}

/// Describes the exit of a task, such as `web.1 on worker-1 exited: exit code 3`.
fn exit_message(line: &v1::LogLine, prefixer: &LinePrefixer<'_>) -> String {
    let at = if prefixer.options.timestamps { format!("{} ", time::rfc3339(line.at_ms)) } else { String::new() };
    let node = prefixer.view.hostname(&line.node_id);
    let reason = String::from_utf8_lossy(&line.text);
    format!("{at}{} on {node} exited: {reason}", line.task_name)
}

fn line_json(line: &v1::LogLine, view: &ClusterView) -> Value {
    let stream = if line.ended {
        "ended"
    } else if line.error {
        "stderr"
    } else {
        "stdout"
    };
    json!({
        "task": line.task_name,
        "task_id": line.task_id,
        "node": view.hostname(&line.node_id),
        "at": time::rfc3339(line.at_ms),
        "stream": stream,
        "text": String::from_utf8_lossy(&line.text),
        "lost": line.lost,
    })
}

/// Prints one log line. On the command line, a task's standard error goes to standard error.
fn print_line(line: &v1::LogLine, prefixer: &LinePrefixer<'_>, session: &mut Session) -> Result<(), Report> {
    if session.output.is_json() {
        return session.output.json_line(&line_json(line, &prefixer.view));
    }
    if line.lost {
        session.output.note(&format!("older lines of {} are no longer available", line.task_name));
    }
    if line.ended {
        // The message goes to standard error. Flush standard output first, so that the task's last lines appear before
        // it.
        session.output.flush()?;
        session.output.info(&exit_message(line, prefixer));
        return Ok(());
    }

    let mut text = prefixer.text(line).into_bytes();
    let is_from_stderr = line.error;
    let is_terminal = if is_from_stderr { io::stderr().is_terminal() } else { io::stdout().is_terminal() };
    if is_terminal {
        text.extend_from_slice(without_controls(&line.text).as_bytes());
    } else {
        text.extend_from_slice(&line.text);
    }
    text.push(b'\n');
    if !is_from_stderr || !session.output.frontend.has_streams() {
        return Ok(session.output.frontend.print(&text)?);
    }
    // Flush standard output before writing to standard error, so that the lines appear in their original order.
    session.output.flush()?;
    Ok(io::stderr().write_all(&text)?)
}

/// Removes control characters except tabs.
fn without_controls(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    text.split('\t').map(sanitize).collect::<Vec<_>>().join("\t")
}

/// Parses the value of `--since` into Unix milliseconds. It is a time, seconds since 1970, or a duration before now.
pub fn parse_since(text: &str, now_ms: i64) -> Result<i64, Report> {
    if let Ok(at) = text.parse::<Timestamp>() {
        return Ok(at.as_millisecond());
    }
    // A time without a zone is in this machine's zone.
    if let Ok(local_time) = text.parse::<DateTime>()
        && let Ok(at) = local_time.to_zoned_datetime(TimeZone::system())
    {
        return Ok(at.timestamp().as_millisecond());
    }
    if let Ok(seconds) = text.parse::<i64>() {
        return Ok(seconds.saturating_mul(1_000));
    }
    match duration::parse(text) {
        Ok(span) => {
            let span = i64::try_from(duration::millis(span)).unwrap_or(i64::MAX);
            Ok(now_ms.saturating_sub(span))
        }
        Err(_) => Err(Report::usage(format!("invalid value for \"since\": {text:?} is neither a time nor a duration"))
            .hint("use a timestamp such as 2026-01-02T03:04:05Z, or 42m for the last 42 minutes")),
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    fn prefixer(options: &ServiceLogs, label_width: usize) -> LinePrefixer<'_> {
        let view = crate::fixture::nodes(&[("n", "worker-1")]);
        LinePrefixer { options, service_id: "s".into(), view, label_width }
    }

    fn line() -> v1::LogLine {
        v1::LogLine {
            task_id: "x3rq5abc1234zzz".into(),
            task_name: "web.1".into(),
            node_id: "n".into(),
            at_ms: 1_767_323_045_595,
            ..v1::LogLine::default()
        }
    }

    #[test]
    fn lines_have_the_same_prefix_as_in_docker() {
        let usual = ServiceLogs::default();
        assert_eq!(prefixer(&usual, 30).text(&line()), "web.1.x3rq5abc1234@worker-1       | ");
        let short = ServiceLogs { no_task_ids: true, timestamps: true, ..ServiceLogs::default() };
        assert_eq!(prefixer(&short, 0).text(&line()), "2026-01-02T03:04:05.595Z web.1@worker-1    | ");
        let ids = ServiceLogs { no_resolve: true, no_trunc: true, ..ServiceLogs::default() };
        assert_eq!(prefixer(&ids, 0).text(&line()), "x3rq5abc1234zzz@n    | ");
        let raw = ServiceLogs { raw: true, ..ServiceLogs::default() };
        assert_eq!(prefixer(&raw, 30).text(&line()), "");
    }

    #[test]
    fn the_end_of_a_task_differs_from_its_output() {
        let line = v1::LogLine { text: b"exit code 3".to_vec(), ended: true, ..line() };
        assert_eq!(
            exit_message(&line, &prefixer(&ServiceLogs::default(), 30)),
            "web.1 on worker-1 exited: exit code 3"
        );
    }

    #[test]
    fn escape_codes_are_removed() {
        assert_eq!(without_controls(b"a\tb\x1b[2J"), "a\tb\u{fffd}[2J");
    }
}

#[cfg(test)]
mod log_range_tests {
    use wardroom_report::Exit;

    use super::*;

    #[test]
    fn times_and_durations_are_parsed() {
        assert_eq!(parse_since("1970-01-01T00:00:05Z", 0).unwrap(), 5_000);
        assert_eq!(parse_since("1m", 100_000).unwrap(), 40_000);
        assert_eq!(parse_since("12", 100_000).unwrap(), 12_000);
        assert_eq!(parse_since("yesterday", 0).unwrap_err().exit, Exit::Usage);
    }
}
