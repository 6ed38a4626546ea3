//! Reads a stream of log lines, and resumes it after the last line when it breaks. Each line is returned once, also
//! when the leader changes or a worker is unreachable for a while.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tonic::{Request, Streaming};

use super::BACKOFF;
use crate::backoff::Backoff;
use crate::call_error::{CallError, CallKind};
use crate::channel::{CALL_DEADLINE, with_timeout};
use crate::client::Client;
use crate::v1::{LogLine, LogsRequest};

/// How long the feed tries to reopen a broken stream before it returns the error.
const RETRY_LIMIT: Duration = Duration::from_secs(30);

/// A stream of log lines from the cluster's tasks, in the order in which they arrive. If the request has `follow` set,
/// the feed reconnects when the stream breaks.
pub struct LogFeed {
    client: Client,
    request: LogsRequest,
    lines: Streaming<LogLine>,
    /// The newest line received from each task, by task id.
    last_line_by_task: BTreeMap<String, LastLine>,
    backoff: Backoff,
}

struct LastLine {
    number: u64,
    at_ms: i64,
}

impl LogFeed {
    /// Opens the stream. If this first attempt fails, it is not retried.
    pub async fn open(client: Client, request: LogsRequest) -> Result<Self, CallError> {
        let lines = open_stream(&client, request.clone()).await?;
        Ok(Self { client, request, lines, last_line_by_task: BTreeMap::new(), backoff: BACKOFF })
    }

    /// Returns the next line, or `None` at the end. Reopens a broken stream if possible, and skips lines that were
    /// already returned. After an error there are no more lines.
    pub async fn next_line(&mut self) -> Option<Result<LogLine, CallError>> {
        loop {
            let error = match self.lines.message().await {
                Ok(Some(line)) if self.record_if_new(&line) => return Some(Ok(line)),
                Ok(Some(_duplicate)) => continue,
                Ok(None) => return None,
                Err(status) => CallError::from(status),
            };
            if let Err(error) = self.reopen(error).await {
                // "Not found" after we have already received lines means that the service or task was removed. That is
                // the normal end of its log, not an error.
                let was_removed = error.kind() == CallKind::NotFound && !self.last_line_by_task.is_empty();
                return (!was_removed).then_some(Err(error));
            }
        }
    }

    /// Records the line as the newest one of its task, and resets the backoff, because the stream works. Returns
    /// `false`, and changes nothing, if the line was already received.
    fn record_if_new(&mut self, line: &LogLine) -> bool {
        // Messages from the manager itself have no line number, and are always passed on.
        if line.number == 0 {
            return true;
        }
        if self.last_line_by_task.get(&line.task_id).is_some_and(|last| line.number <= last.number) {
            return false;
        }
        self.last_line_by_task.insert(line.task_id.clone(), LastLine { number: line.number, at_ms: line.at_ms });
        self.backoff.reset();
        true
    }

    /// Tries to reopen the stream after it broke with `error`. Returns the latest error if the request does not follow
    /// the log, if the error is permanent, or if [`RETRY_LIMIT`] has passed.
    async fn reopen(&mut self, mut error: CallError) -> Result<(), CallError> {
        let deadline = Instant::now() + RETRY_LIMIT;
        while self.request.follow && error.is_temporary() && Instant::now() < deadline {
            sleep(self.backoff.record_failure()).await;

            match open_stream(&self.client, self.resume_request()).await {
                Ok(lines) => {
                    self.lines = lines;
                    return Ok(());
                }
                Err(next_error) => error = next_error,
            }
        }
        Err(error)
    }

    /// Builds the request that resumes a broken stream. A request has only one start time, so we resume at the last
    /// line of the task that is furthest behind. Lines of other tasks then arrive again, and `next_line` skips them.
    fn resume_request(&self) -> LogsRequest {
        let mut request = self.request.clone();
        if let Some(oldest_ms) = self.last_line_by_task.values().map(|last| last.at_ms).min() {
            request.since_ms = oldest_ms;
            // Drop the limit on the number of earlier lines, so that we get all lines that we have missed.
            request.tail = None;
        }
        request
    }
}

async fn open_stream(client: &Client, request: LogsRequest) -> Result<Streaming<LogLine>, CallError> {
    let mut control = client.control();
    // We enforce the timeout ourselves, and only for opening the stream. If we set it on the gRPC request, the server
    // would also cut off the stream when it expires.
    with_timeout(CALL_DEADLINE, control.logs(Request::new(request))).await
}
