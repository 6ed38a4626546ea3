//! Parses the logs of services, as a Docker Engine sends them, into lines, each with its task. Programs with a terminal
//! have plain output. Any other has frames, which separate the two streams.

use std::collections::BTreeMap;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tonic::Status;
use wardroom_api::v1::LogLine;
use wardroom_engine::FRAME_HEADER_BYTES;
use wardroom_engine::json::Time;

pub(super) fn lines(
    body: Incoming,
    tasks: BTreeMap<String, String>,
    has_terminal: bool,
) -> BoxStream<'static, Result<LogLine, Status>> {
    let take = if has_terminal { take_lines } else { take_frames };
    let frames = stream::unfold((body, Vec::new(), tasks), move |(mut body, mut buffer, tasks)| async move {
        let bytes = loop {
            match body.frame().await? {
                Ok(frame) => {
                    if let Ok(bytes) = frame.into_data() {
                        break bytes;
                    }
                }
                Err(error) => {
                    return Some((vec![Err(Status::unavailable(error.to_string()))], (body, buffer, tasks)));
                }
            }
        };
        buffer.extend_from_slice(&bytes);
        let lines = take(&mut buffer, &tasks).into_iter().map(Ok).collect();
        Some((lines, (body, buffer, tasks)))
    });
    frames.flat_map(stream::iter).boxed()
}

/// Removes and returns all complete lines.
fn take_lines(buffer: &mut Vec<u8>, tasks: &BTreeMap<String, String>) -> Vec<LogLine> {
    let end = buffer.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
    let lines: Vec<u8> = buffer.drain(..end).collect();
    let lines = lines.split_inclusive(|byte| *byte == b'\n');
    lines.map(|text| line(text, false, tasks)).collect()
}

/// Removes and returns the lines of all complete frames.
fn take_frames(buffer: &mut Vec<u8>, tasks: &BTreeMap<String, String>) -> Vec<LogLine> {
    let mut lines = Vec::new();
    let mut at = 0;
    while let Some(header) = buffer.get(at..at + FRAME_HEADER_BYTES) {
        let length = u32::from_be_bytes([header[4], header[5], header[6], header[7]]) as usize;
        let Some(text) = buffer.get(at + FRAME_HEADER_BYTES..at + FRAME_HEADER_BYTES + length) else {
            break;
        };
        lines.push(line(text, header[0] == 2, tasks));
        at += FRAME_HEADER_BYTES + length;
    }
    buffer.drain(..at);
    lines
}

/// `TIME com.docker.swarm.node.id=...,com.docker.swarm.task.id=... TEXT`
fn line(text: &[u8], error: bool, tasks: &BTreeMap<String, String>) -> LogLine {
    let text = text.strip_suffix(b"\n").unwrap_or(text);
    let text = text.strip_suffix(b"\r").unwrap_or(text);
    let mut parts = text.splitn(3, |byte| *byte == b' ');
    let mut part = || parts.next().unwrap_or_default();
    let time = part();
    let details = part();
    let rest = part();
    let detail = |name: &str| {
        let details = String::from_utf8_lossy(details).into_owned();
        let mut details = details.split(',').filter_map(|detail| detail.split_once('='));
        details.find(|(key, _)| *key == name).map(|(_, value)| value.to_owned()).unwrap_or_default()
    };
    let task_id = detail("com.docker.swarm.task.id");
    LogLine {
        at_ms: Time::parse(&String::from_utf8_lossy(time)).unix_ms,
        error,
        text: rest.to_vec(),
        task_name: tasks.get(&task_id).cloned().unwrap_or_default(),
        node_id: detail("com.docker.swarm.node.id"),
        task_id,
        ..LogLine::default()
    }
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
