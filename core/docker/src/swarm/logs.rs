//! Reads the logs of services and tasks from a Docker Engine, and parses them into lines.
//!
//! If a container has a terminal, Docker sends its output as plain text. Otherwise the output comes in frames, each
//! with a header that says whether it is from stdout or stderr.

use std::collections::BTreeMap;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use http_body_util::BodyExt;
use hyper::body::{Bytes, Incoming};
use tonic::Status;
use wardroom_api::ClusterObject;
use wardroom_api::v1::{self, LogLine};
use wardroom_engine::FRAME_HEADER_BYTES;
use wardroom_engine::json::Time;

use super::{CallResult, READ_ID_PREFIX_MIN, Swarm};

pub(super) type LogStream = BoxStream<'static, Result<LogLine, Status>>;

/// The name of each task, by its id.
type TaskNames = BTreeMap<String, String>;

/// The first byte of the header of a frame that contains stderr.
const STDERR_STREAM: u8 = 2;

impl Swarm {
    /// Opens the log of each requested task or service, and merges their lines into one stream.
    pub(super) async fn open_logs(&self, request: v1::LogsRequest) -> CallResult<LogStream> {
        let snapshot = self.snapshot().await?;
        let tasks = snapshot.of_kind(v1::Task::KIND).cloned().filter_map(v1::Task::from_object);
        let task_names: TaskNames = tasks.map(|task| (task.id, task.name)).collect();

        let mut streams = Vec::new();
        for reference in &request.references {
            let mut tasks = snapshot.docker.tasks.iter();
            let task = tasks.find(|task| task.id == *reference || task_names.get(&task.id) == Some(reference));
            let (object_path, spec) = if let Some(task) = task {
                (format!("/tasks/{}", task.id), &task.spec)
            } else {
                let service = snapshot.find_service(reference, READ_ID_PREFIX_MIN)?;
                (format!("/services/{}", service.id), &service.spec.task_template)
            };
            let body = self.engine.open_stream(&logs_path(&object_path, &request)).await?;
            streams.push(parse_stream(body, task_names.clone(), spec.container_spec.tty));
        }
        Ok(stream::select_all(streams).boxed())
    }
}

/// Returns the path and query with which Docker sends the requested log of the task or service at `object_path`.
fn logs_path(object_path: &str, request: &v1::LogsRequest) -> String {
    let follow = if request.follow { "1" } else { "0" };
    let since = request.since_ms / 1_000;
    let tail = match request.tail {
        Some(line_count) => line_count.to_string(),
        None => "all".to_owned(),
    };
    format!("{object_path}/logs?stdout=1&stderr=1&timestamps=1&details=1&follow={follow}&since={since}&tail={tail}")
}

/// Turns the body of Docker's response into a stream of log lines.
fn parse_stream(body: Incoming, task_names: TaskNames, has_terminal: bool) -> LogStream {
    let reader = LogReader { body, buffer: Vec::new(), task_names, has_terminal };
    let batches = stream::unfold(reader, |mut reader| async move {
        let lines = match reader.next_chunk().await? {
            Ok(chunk) => reader.parse_chunk(&chunk).into_iter().map(Ok).collect(),
            Err(error) => vec![Err(Status::unavailable(error.to_string()))],
        };
        Some((lines, reader))
    });
    batches.flat_map(stream::iter).boxed()
}

struct LogReader {
    body: Incoming,
    /// The bytes received from Docker that do not form a complete log message yet.
    buffer: Vec<u8>,
    task_names: TaskNames,
    has_terminal: bool,
}

impl LogReader {
    /// Returns the next bytes of the body, or `None` at its end.
    async fn next_chunk(&mut self) -> Option<Result<Bytes, hyper::Error>> {
        loop {
            let frame = match self.body.frame().await? {
                Ok(frame) => frame,
                Err(error) => return Some(Err(error)),
            };
            if let Ok(chunk) = frame.into_data() {
                return Some(Ok(chunk));
            }
        }
    }

    /// Adds the chunk to the buffer, and returns the lines that are complete.
    fn parse_chunk(&mut self, chunk: &[u8]) -> Vec<LogLine> {
        self.buffer.extend_from_slice(chunk);
        if self.has_terminal {
            take_lines(&mut self.buffer, &self.task_names)
        } else {
            take_frames(&mut self.buffer, &self.task_names)
        }
    }
}

/// Removes all complete lines from the buffer, and parses them.
fn take_lines(buffer: &mut Vec<u8>, task_names: &TaskNames) -> Vec<LogLine> {
    let Some(last_newline) = buffer.iter().rposition(|byte| *byte == b'\n') else { return Vec::new() };
    let text: Vec<u8> = buffer.drain(..=last_newline).collect();
    text.split_inclusive(|byte| *byte == b'\n').map(|line| parse_line(line, task_names)).collect()
}

/// Removes all complete frames from the buffer, and parses the line in each.
fn take_frames(buffer: &mut Vec<u8>, task_names: &TaskNames) -> Vec<LogLine> {
    let mut lines = Vec::new();
    let mut frame_start = 0;
    while let Some(header) = buffer.get(frame_start..frame_start + FRAME_HEADER_BYTES) {
        // A header has the stream in its first byte, and the length of the text in its last four.
        let length = u32::from_be_bytes([header[4], header[5], header[6], header[7]]) as usize;
        let text_start = frame_start + FRAME_HEADER_BYTES;
        let Some(text) = buffer.get(text_start..text_start + length) else { break };
        lines.push(LogLine { error: header[0] == STDERR_STREAM, ..parse_line(text, task_names) });
        frame_start = text_start + length;
    }
    buffer.drain(..frame_start);
    lines
}

/// Parses a line of the form `TIME com.docker.swarm.node.id=...,com.docker.swarm.task.id=... TEXT`.
fn parse_line(line: &[u8], task_names: &TaskNames) -> LogLine {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    let mut parts = line.splitn(3, |byte| *byte == b' ');
    let time = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let details = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let text = parts.next().unwrap_or_default();

    let task_id = find_detail(&details, "com.docker.swarm.task.id");
    LogLine {
        at_ms: Time::parse(&time).unix_ms,
        text: text.to_vec(),
        task_name: task_names.get(&task_id).cloned().unwrap_or_default(),
        node_id: find_detail(&details, "com.docker.swarm.node.id"),
        task_id,
        ..LogLine::default()
    }
}

/// Returns the value of `name` in a list such as `a=1,b=2`, or an empty string if it is not there.
fn find_detail(details: &str, name: &str) -> String {
    for (key, value) in details.split(',').filter_map(|detail| detail.split_once('=')) {
        if key == name {
            return value.to_owned();
        }
    }
    String::new()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_parsed_wherever_the_stream_is_split() {
        let text = b"2026-12-20T10:00:00.5Z com.docker.swarm.node.id=n1,com.docker.swarm.task.id=t1 hello there\n";
        let mut frame = vec![2, 0, 0, 0, 0, 0, 0, u8::try_from(text.len()).unwrap_or(0)];
        frame.extend_from_slice(text);
        let tasks = BTreeMap::from([("t1".to_owned(), "web.1".to_owned())]);
        let mut buffer = frame[..20].to_vec();
        assert_eq!(take_frames(&mut buffer, &tasks), []);
        buffer.extend_from_slice(&frame[20..]);
        buffer.extend_from_slice(&frame[..3]);
        let lines = take_frames(&mut buffer, &tasks);
        let line = &lines[0];
        assert_eq!((line.text.as_slice(), line.task_name.as_str(), line.error), (&b"hello there"[..], "web.1", true));
        assert_eq!((line.at_ms % 1_000, buffer.len()), (500, 3));
    }

    #[test]
    fn a_terminal_writes_lines_without_frames() {
        let mut buffer =
            b"2026-12-20T10:00:00Z com.docker.swarm.task.id=t1 one\r\n2026-12-20T10:00:01Z a=b tw".to_vec();
        let tasks = BTreeMap::from([("t1".to_owned(), "web.1".to_owned())]);
        let lines = take_lines(&mut buffer, &tasks);
        assert_eq!((lines.len(), lines[0].text.as_slice(), lines[0].task_name.as_str()), (1, &b"one"[..], "web.1"));
        assert_eq!(take_lines(&mut buffer, &tasks), []);
    }
}
