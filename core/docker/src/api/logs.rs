//! Streams the output of tasks in the format of Docker's log routes. The output comes from the workers, which mask
//! secret values in it and keep it in memory.

use futures_util::stream;
use http_body_util::{BodyExt, StreamBody};
use hyper::Response;
use hyper::body::{Bytes, Frame};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use jiff::Timestamp;
use wardroom_api::v1;
use wardroom_api::{Client, LogFeed};

use super::routes::{ApiResult, get_one};
use super::{ApiRequest, ErrorResponse};

/// Streams the output of one task until the task has ended.
pub(super) async fn of_task(request: &ApiRequest, reference: &str, client: &Client) -> ApiResult {
    let task = get_one::<v1::Task>(client, reference).await?;
    let service = get_one::<v1::Service>(client, &task.service_id).await?;
    stream_logs(request, &service, Some(task.id), client).await
}

/// Streams the output of all tasks of a service.
pub(super) async fn of_service(request: &ApiRequest, service: &v1::Service, client: &Client) -> ApiResult {
    stream_logs(request, service, None, client).await
}

/// Streams the output of the task `task_id`, or without one, of the whole service.
async fn stream_logs(
    request: &ApiRequest,
    service: &v1::Service,
    task_id: Option<String>,
    client: &Client,
) -> ApiResult {
    let wants_stdout = request.is_set("stdout");
    let wants_stderr = request.is_set("stderr");
    if !wants_stdout && !wants_stderr {
        return Err(ErrorResponse::bad_request("Bad parameters: you must choose at least one stream"));
    }

    let is_single_task = task_id.is_some();
    let since_seconds = request.query("since").parse::<f64>().unwrap_or(0.0);
    let message = v1::LogsRequest {
        references: vec![task_id.unwrap_or_else(|| service.id.clone())],
        follow: request.is_set("follow"),
        tail: request.query("tail").parse().ok(),
        #[expect(clippy::cast_possible_truncation, reason = "seconds since 1970, in milliseconds")]
        since_ms: (since_seconds * 1_000.0) as i64,
        // Ask for a marker after the task's last line, so that the response can end there.
        ends: is_single_task,
    };
    let feed = LogFeed::open(client.clone(), message).await?;
    let format = LineFormat {
        has_timestamps: request.is_set("timestamps"),
        details_service_id: request.is_set("details").then(|| service.id.clone()),
        is_terminal: has_terminal(service),
    };
    let content_type = content_type(format.is_terminal, request.minor_version);

    // The state becomes `None` after an error, which ends the stream once that error has been sent.
    let frames = stream::unfold(Some((feed, format)), move |state| async move {
        let (mut feed, format) = state?;
        loop {
            let line = match feed.next_line().await? {
                Ok(line) => line,
                // Abort the response with an error. If it ended normally, the client would think it had all lines.
                Err(error) => return Some((Err(std::io::Error::other(error)), None)),
            };
            if line.ended {
                return None;
            }
            let is_wanted = if line.error { wants_stderr } else { wants_stdout };
            if is_wanted {
                let frame = Frame::data(format.encode(&line));
                return Some((Ok(frame), Some((feed, format))));
            }
        }
    });
    let mut response = Response::new(StreamBody::new(frames).boxed_unsync());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    Ok(response)
}

/// Whether the service's containers run with a terminal.
fn has_terminal(service: &v1::Service) -> bool {
    let Some(spec) = &service.spec else { return false };
    let Some(run) = &spec.run else { return false };
    run.options.as_ref().is_some_and(|options| options.tty)
}

/// Returns the `Content-Type` of a log response.
///
/// Without a terminal, stdout and stderr are multiplexed into one stream. Docker has had a separate content type for
/// that only since API 1.42, so older clients get the "raw" type in either case.
fn content_type(is_terminal: bool, minor_version: u32) -> &'static str {
    if is_terminal || minor_version < 42 {
        "application/vnd.docker.raw-stream"
    } else {
        "application/vnd.docker.multiplexed-stream"
    }
}

struct LineFormat {
    has_timestamps: bool,
    /// The service's id, if the client has requested details. Each line then has the ids of its node, service and task.
    details_service_id: Option<String>,
    is_terminal: bool,
}

impl LineFormat {
    /// Encodes a line of output as Docker does. If the container has a terminal, the result is plain text. Otherwise
    /// the text follows an 8-byte header, which holds the stream (1 for stdout, 2 for stderr) and the text's length.
    fn encode(&self, line: &v1::LogLine) -> Bytes {
        let mut text = Vec::new();
        if self.has_timestamps {
            let time = Timestamp::from_millisecond(line.at_ms).unwrap_or_default();
            text.extend_from_slice(format!("{time} ").as_bytes());
        }
        if let Some(service_id) = &self.details_service_id {
            let ids = [("node", &line.node_id), ("service", service_id), ("task", &line.task_id)];
            let details = ids.map(|(noun, id)| format!("com.docker.swarm.{noun}.id={id}"));
            text.extend_from_slice(format!("{} ", details.join(",")).as_bytes());
        }
        text.extend_from_slice(&line.text);
        text.push(b'\n');
        if self.is_terminal {
            return text.into();
        }

        let stream = if line.error { 2 } else { 1 };
        let length = u32::try_from(text.len()).unwrap_or(u32::MAX).to_be_bytes();
        [&[stream, 0, 0, 0][..], &length, &text].concat().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_content_type_names_frames() {
        assert!(content_type(false, 47).contains("multiplexed"));
        assert!(content_type(false, 41).contains("raw") && content_type(true, 47).contains("raw"));
    }

    #[test]
    fn lines_from_a_terminal_have_no_frame_headers() {
        let line = v1::LogLine {
            task_id: "t".into(),
            node_id: "n".into(),
            error: true,
            text: b"up".to_vec(),
            ..Default::default()
        };
        let format = |is_terminal, details: Option<&str>| LineFormat {
            has_timestamps: false,
            details_service_id: details.map(str::to_owned),
            is_terminal,
        };
        assert_eq!(format(true, None).encode(&line), "up\n");
        assert_eq!(format(false, None).encode(&line), "\x02\0\0\0\0\0\0\x03up\n");
        assert_eq!(
            format(true, Some("s")).encode(&line),
            "com.docker.swarm.node.id=n,com.docker.swarm.service.id=s,com.docker.swarm.task.id=t up\n"
        );
    }
}
