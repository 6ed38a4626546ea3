//! Streams the output of tasks in the format of Docker's log routes. It comes from the workers, which keep it masked
//! and in memory.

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

/// Streams the output of one task until it has ended.
pub(super) async fn of_task(request: &ApiRequest, reference: &str, client: &Client) -> ApiResult {
    let task = get_one::<v1::Task>(client, reference).await?;
    let service = get_one::<v1::Service>(client, &task.service_id).await?;
    read(request, task.id, true, &service, client).await
}

pub(super) async fn of_service(request: &ApiRequest, service: &v1::Service, client: &Client) -> ApiResult {
    read(request, service.id.clone(), false, service, client).await
}

/// `reference` is the service or one of its tasks. Docker's clients expect plain lines from a terminal, and frames
/// otherwise: the stream, the length, and the line with the requested details before it.
async fn read(
    request: &ApiRequest,
    reference: String,
    is_task: bool,
    service: &v1::Service,
    client: &Client,
) -> ApiResult {
    let stdout = request.is_set("stdout");
    let stderr = request.is_set("stderr");
    if !stdout && !stderr {
        return Err(ErrorResponse::bad_request("Bad parameters: you must choose at least one stream"));
    }
    let since = request.query("since").parse::<f64>().unwrap_or(0.0);
    let message = v1::LogsRequest {
        references: vec![reference],
        follow: request.is_set("follow"),
        tail: request.query("tail").parse().ok(),
        #[expect(clippy::cast_possible_truncation, reason = "seconds since 1970, in milliseconds")]
        since_ms: (since * 1_000.0) as i64,
        ends: is_task,
    };
    let feed = LogFeed::open(client.clone(), message).await?;
    let run = service.spec.as_ref().and_then(|spec| spec.run.as_ref());
    let is_terminal = run.and_then(|run| run.options.as_ref()).is_some_and(|options| options.tty);
    let format = LineFormat {
        times: request.is_set("timestamps"),
        details: request.is_set("details").then(|| service.id.clone()),
        is_terminal,
    };
    let kind = content_type(is_terminal, request.version);
    let frames = stream::unfold(Some((feed, format)), move |reading| async move {
        let (mut feed, format) = reading?;
        loop {
            match feed.line().await? {
                Ok(line) if line.ended => return None,
                Ok(line) if if line.error { stderr } else { stdout } => {
                    let frame = Frame::data(format.written(&line));
                    return Some((Ok(frame), Some((feed, format))));
                }
                Ok(_) => {}
                // Ends the stream with an error, because a normal end would mean that there are no more lines.
                Err(error) => return Some((Err(std::io::Error::other(error)), None)),
            }
        }
    });
    let mut response = Response::new(StreamBody::new(frames).boxed_unsync());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    Ok(response)
}

/// Docker names frames only to clients of API 1.42 and later.
fn content_type(is_terminal: bool, version: u32) -> &'static str {
    if is_terminal || version < 42 {
        "application/vnd.docker.raw-stream"
    } else {
        "application/vnd.docker.multiplexed-stream"
    }
}

struct LineFormat {
    times: bool,
    /// The service's id, if each line begins with the ids.
    details: Option<String>,
    is_terminal: bool,
}

impl LineFormat {
    fn written(&self, line: &v1::LogLine) -> Bytes {
        let mut text = Vec::new();
        if self.times {
            let time = Timestamp::from_millisecond(line.at_ms).unwrap_or_default();
            text.extend_from_slice(format!("{time} ").as_bytes());
        }
        if let Some(service) = &self.details {
            let about = [("node", &line.node_id), ("service", service), ("task", &line.task_id)];
            let about = about.map(|(noun, id)| format!("com.docker.swarm.{noun}.id={id}"));
            text.extend_from_slice(format!("{} ", about.join(",")).as_bytes());
        }
        text.extend_from_slice(&line.text);
        text.push(b'\n');
        if self.is_terminal {
            return text.into();
        }
        let length = u32::try_from(text.len()).unwrap_or(u32::MAX).to_be_bytes();
        let header = [if line.error { 2 } else { 1 }, 0, 0, 0];
        [&header[..], &length, &text].concat().into()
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
            times: false,
            details: details.map(str::to_owned),
            is_terminal,
        };
        assert_eq!(format(true, None).written(&line), "up\n");
        assert_eq!(format(false, None).written(&line), "\x02\0\0\0\0\0\0\x03up\n");
        assert_eq!(
            format(true, Some("s")).written(&line),
            "com.docker.swarm.node.id=n,com.docker.swarm.service.id=s,com.docker.swarm.task.id=t up\n"
        );
    }
}
