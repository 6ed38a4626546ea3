//! Reads a stream of log lines, and resumes it after the last line when it breaks. Each line is returned once, also
//! when the leader changes or a worker is unreachable for a while.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tonic::{Request, Streaming};

use super::BACKOFF;
use crate::backoff::Backoff;
use crate::call_error::{CallError, CallKind};
use crate::channel::{CALL_DEADLINE, within};
use crate::client::Client;
use crate::v1::{LogLine, LogsRequest};

/// How long to retry before the reader gets the error.
const RETRY_LIMIT: Duration = Duration::from_secs(30);

/// The lines of a request, in the order in which they arrive. Only a request with `follow` is resumed when its stream
/// breaks.
pub struct LogFeed {
    client: Client,
    request: LogsRequest,
    lines: Streaming<LogLine>,
    /// The newest line received from each task, by task id.
    had: BTreeMap<String, LastLine>,
    backoff: Backoff,
}

struct LastLine {
    number: u64,
    at_ms: i64,
}

impl LogFeed {
    /// Opens the stream. Does not retry the first time.
    pub async fn open(client: Client, request: LogsRequest) -> Result<Self, CallError> {
        Ok(Self {
            lines: ask(&client, request.clone()).await?,
            client,
            request,
            had: BTreeMap::new(),
            backoff: BACKOFF,
        })
    }

    /// The next line, or `None` at the end. After an error there are no more lines.
    pub async fn line(&mut self) -> Option<Result<LogLine, CallError>> {
        loop {
            let error = match self.lines.message().await {
                Ok(Some(line)) if self.is_new(&line) => return Some(Ok(line)),
                Ok(Some(_)) => continue,
                Ok(None) => return None,
                Err(status) => CallError::from(status),
            };
            match self.again(error).await {
                Ok(()) => {}
                Err(error) if error.kind() == CallKind::NotFound && !self.had.is_empty() => return None,
                Err(error) => return Some(Err(error)),
            }
        }
    }

    fn is_new(&mut self, line: &LogLine) -> bool {
        if line.number == 0 {
            return true;
        }
        let newest = self.had.get(&line.task_id).map_or(0, |had| had.number);
        if line.number > newest {
            let number = line.number;
            let at_ms = line.at_ms;
            self.had.insert(line.task_id.clone(), LastLine { number, at_ms });
            self.backoff.reset();
        }
        line.number > newest
    }

    /// Opens the stream again, unless the error is permanent.
    async fn again(&mut self, mut error: CallError) -> Result<(), CallError> {
        let until = Instant::now() + RETRY_LIMIT;
        while self.request.follow && is_temporary(&error) && Instant::now() < until {
            sleep(self.backoff.fail()).await;

            match ask(&self.client, self.rest()).await {
                Ok(lines) => {
                    self.lines = lines;
                    return Ok(());
                }
                Err(refused) => error = refused,
            }
        }
        Err(error)
    }

    /// The request for the remaining lines. It repeats some that were received, because a request has only one start
    /// time for all tasks.
    fn rest(&self) -> LogsRequest {
        let mut request = self.request.clone();
        if let Some(oldest) = self.had.values().map(|had| had.at_ms).min() {
            request.since_ms = oldest;
            request.tail = None;
        }
        request
    }
}

async fn ask(client: &Client, request: LogsRequest) -> Result<Streaming<LogLine>, CallError> {
    let mut control = client.control();
    // The deadline applies only to opening the stream. In the metadata it would end the stream.
    within(CALL_DEADLINE, control.logs(Request::new(request))).await
}

/// Whether the error is temporary: an election, or a manager or worker that is unreachable for a moment.
fn is_temporary(error: &CallError) -> bool {
    matches!(error.kind(), CallKind::NoQuorum | CallKind::Unavailable | CallKind::Socket | CallKind::Timeout)
}
