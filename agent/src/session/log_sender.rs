//! Sends the output of tasks to the manager while somebody reads it. The leader requests the logs of certain tasks for
//! each reader. Lines are sent until the logs end or the reader disconnects. Each reader has its own connection, so
//! that its lines do not delay heartbeats. A slow reader misses lines, and is informed of the gap, but no task ever
//! waits.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_all;
use futures_util::stream::{FuturesUnordered, unfold};
use futures_util::{Stream, StreamExt};
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tonic::Streaming;
use wardroom_api::channel::dispatcher;
use wardroom_api::v1::{LogBatch, LogLine, LogRequest, LogRequestsRequest};

use super::{Client, SessionKeeper};
use crate::ids::TaskId;
use crate::manager_client::connect;
use crate::output::{Ending, Log, LogState, Logs, Stream as Written};

/// The size limits of one batch, and of the lines from one task in it.
const BATCH_BYTES: usize = 256 * 1024;
const TASK_BYTES: usize = 64 * 1024;
/// The pause before the stream of log requests is opened again, while the session itself works.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Serves log readers as long as it is polled. Each gets another connection to `manager`.
pub(crate) async fn serve(keeper: &SessionKeeper, client: &Client, session_id: &str, manager: &str) -> Infallible {
    loop {
        let request = LogRequestsRequest { session_id: session_id.to_owned() };
        match client.clone().log_requests(request).await {
            Ok(requests) => handle_requests(requests.into_inner(), keeper, session_id, manager).await,
            Err(status) => tracing::debug!(%status, "cannot receive requests for logs"),
        }
        sleep(RETRY_DELAY).await;
    }
}

async fn handle_requests(mut requests: Streaming<LogRequest>, keeper: &SessionKeeper, session_id: &str, manager: &str) {
    let mut open: BTreeMap<String, CancellationToken> = BTreeMap::new();
    let mut sending = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some(id) = sending.next() => drop(open.remove(&id)),
            request = requests.message() => match request {
                Ok(Some(request)) if request.over => {
                    if let Some(reader) = open.remove(&request.id) {
                        reader.cancel();
                    }
                }
                Ok(Some(request)) => {
                    let over = CancellationToken::new();
                    open.insert(request.id.clone(), over.clone());
                    let reader = LogReader::new(session_id, &request, &keeper.shared.logs);
                    sending.push(async move {
                        let _ = over.run_until_cancelled(send(keeper, manager, reader)).await;
                        request.id
                    });
                }
                Ok(None) | Err(_) => return,
            },
        }
    }
}

async fn send(keeper: &SessionKeeper, manager: &str, reader: LogReader) {
    match connect(&*keeper.net, &keeper.tls, manager).await {
        Ok(channel) => {
            if let Err(status) = dispatcher(channel).publish_logs(reader.batches()).await {
                tracing::debug!(%status, "a log reader has disconnected");
            }
        }
        Err(failure) => tracing::debug!(%failure, "cannot open a connection for a log reader"),
    }
}

struct LogReader {
    /// The names of the session and the request, which only the first batch contains. Empty afterwards.
    session_id: String,
    request_id: String,
    follow: bool,
    logs: Vec<Followed>,
}

struct Followed {
    task: TaskId,
    log: Arc<Log>,
    next: u64,
    /// How many more lines may be sent. A reader that does not follow gets as many as its request has selected,
    /// although the task goes on writing while they are sent.
    left: usize,
    changes: watch::Receiver<LogState>,
    /// Whether the line about the task's end is still to be sent.
    sends_end: bool,
}

impl LogReader {
    /// Creates a reader. Ignores tasks that this worker does not have.
    fn new(session_id: &str, request: &LogRequest, logs: &Logs) -> Self {
        let followed = request.task_ids.iter().filter_map(|id| {
            let task = TaskId::new(id.clone());
            let log = logs.find(&task)?;
            // `since` and `tail` apply to the line about the task's end, too.
            let is_old = |ending: Ending| ending.at_ms < request.since_ms || request.tail == Some(0);
            let sends_end = request.ends && !log.ending().is_some_and(is_old);
            let selected = log.selected(request.tail, request.since_ms);
            let next = selected.start;
            let left = if request.follow { usize::MAX } else { selected.count() };
            let changes = log.changes();
            Some(Followed { task, log, next, left, changes, sends_end })
        });
        let logs = followed.collect();
        Self { session_id: session_id.to_owned(), request_id: request.id.clone(), follow: request.follow, logs }
    }

    fn batches(self) -> impl Stream<Item = LogBatch> + Send + 'static {
        unfold(self, |mut reader| async move {
            let batch = reader.batch().await?;
            Some((batch, reader))
        })
    }

    /// Returns the next lines, or `None` at the end. If the reader follows the logs, waits for new lines.
    async fn batch(&mut self) -> Option<LogBatch> {
        loop {
            // Mark the changes as seen before reading, so that lines written later wake this reader again.
            self.logs.iter_mut().for_each(|followed| followed.changes.mark_unchanged());
            let have_ended = self.logs.iter().all(|followed| followed.log.ending().is_some());
            let lines = self.lines();
            if !lines.is_empty() || !self.request_id.is_empty() {
                let session_id = take(&mut self.session_id);
                let request_id = take(&mut self.request_id);
                return Some(LogBatch { session_id, request_id, lines });
            }
            if have_ended || !self.follow {
                return None;
            }
            let _ = select_all(self.logs.iter_mut().map(|followed| Box::pin(followed.changes.changed()))).await;
        }
    }

    fn lines(&mut self) -> Vec<LogLine> {
        let mut lines = Vec::new();
        let mut bytes = 0;
        for Followed { task, log, next, left, sends_end, .. } in &mut self.logs {
            if bytes >= BATCH_BYTES {
                break;
            }
            let (read, ending) = log.read(*next, TASK_BYTES);
            *next = read.next;
            let first = read.next - read.lines.len() as u64 + 1;
            // The end is not told after a gap.
            if read.lines.len() > *left {
                *sends_end = false;
            }
            for (number, line) in (first..).zip(read.lines).take(*left) {
                *left -= 1;
                bytes += line.text.len();
                lines.push(LogLine {
                    task_id: task.to_string(),
                    at_ms: line.at_ms,
                    error: line.stream == Written::Error,
                    text: line.text.expose().to_vec(),
                    lost: read.lost && number == first,
                    number,
                    ..Default::default()
                });
            }
            if let Some(ending) = ending.filter(|_| take(sends_end)) {
                lines.push(LogLine {
                    task_id: task.to_string(),
                    at_ms: ending.at_ms,
                    text: ending.summary.into_bytes(),
                    // Number this line after the last one, so that a reader that resumes does not receive it twice.
                    number: read.next + 1,
                    ended: true,
                    ..Default::default()
                });
            }
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    fn request(follow: bool, tail: Option<u32>) -> LogRequest {
        LogRequest {
            id: "r1".into(),
            task_ids: vec!["t1".into(), "t2".into(), "of-another-worker".into()],
            follow,
            tail,
            ..Default::default()
        }
    }

    fn texts(batch: &LogBatch) -> Vec<String> {
        let text = |line: &LogLine| format!("{} {}", line.task_id, String::from_utf8_lossy(&line.text));
        batch.lines.iter().map(text).collect()
    }

    #[tokio::test]
    async fn a_reader_that_does_not_follow_gets_the_stored_lines_only() {
        let logs = Logs::default();
        let one = logs.open(&TaskId::new("t1"));
        let two = logs.open(&TaskId::new("t2"));
        one.write(Written::Output, b"a");
        one.write(Written::Error, b"b");
        two.write(Written::Output, b"c");
        let mut reader = LogReader::new("session", &request(false, Some(1)), &logs);
        let batch = reader.batch().await.unwrap();
        assert_eq!((batch.session_id.as_str(), batch.request_id.as_str()), ("session", "r1"));
        assert_eq!(texts(&batch), ["t1 b", "t2 c"]);
        let numbers: Vec<u64> = batch.lines.iter().map(|line| line.number).collect();
        assert_eq!(numbers, [2, 1], "whoever asks again knows these");
        assert!(batch.lines[0].error && !batch.lines[1].error);
        assert!(reader.batch().await.is_none());
    }

    #[tokio::test]
    async fn lines_written_after_the_request_do_not_lengthen_the_tail() {
        let logs = Logs::default();
        let one = logs.open(&TaskId::new("t1"));
        one.write(Written::Output, b"old");
        one.write(Written::Output, b"last");
        let mut reader = LogReader::new("session", &request(false, Some(1)), &logs);
        one.write(Written::Output, b"while the worker connects");
        assert_eq!(texts(&reader.batch().await.unwrap()), ["t1 last"]);
        one.write(Written::Output, b"between two batches");
        assert!(reader.batch().await.is_none());
    }

    #[tokio::test]
    async fn a_following_reader_waits_until_the_task_has_ended() {
        let logs = Logs::default();
        let one = logs.open(&TaskId::new("t1"));
        let two = logs.open(&TaskId::new("t2"));
        let mut reader = LogReader::new("session", &request(true, None), &logs);
        assert!(reader.batch().await.unwrap().lines.is_empty(), "it says that it is there");
        two.end("exit code 0");
        let writes = async {
            tokio::task::yield_now().await;
            one.write(Written::Output, b"late");
        };
        let (batch, ()) = tokio::join!(reader.batch(), writes);
        let batch = batch.unwrap();
        assert_eq!(texts(&batch), ["t1 late"]);
        assert_eq!(batch.session_id, "", "said once");
        let ends = async {
            tokio::task::yield_now().await;
            logs.end(&one, "web", "exit code 3");
        };
        let (batch, ()) = tokio::join!(reader.batch(), ends);
        assert!(batch.is_none(), "nobody asked how it ended");
    }

    #[tokio::test]
    async fn a_line_after_the_last_one_says_how_the_task_ended() {
        let logs = Logs::default();
        let one = logs.open(&TaskId::new("t1"));
        let two = logs.open(&TaskId::new("t2"));
        one.write(Written::Output, b"cannot reach the database");
        logs.end(&one, "web", "exit code 3");
        one.write(Written::Output, b"too late to be masked");
        let with_end = |tail, since_ms, follow| LogRequest { ends: true, since_ms, ..request(follow, tail) };
        let mut reader = LogReader::new("session", &with_end(None, 0, true), &logs);
        let batch = reader.batch().await.unwrap();
        assert_eq!(texts(&batch), ["t1 cannot reach the database", "t1 exit code 3"]);
        let numbers: Vec<_> = batch.lines.iter().map(|line| (line.number, line.ended)).collect();
        assert_eq!(numbers, [(1, false), (2, true)]);
        logs.end(&two, "web", "exit code 0");
        let batch = reader.batch().await.unwrap();
        assert_eq!(texts(&batch), ["t2 exit code 0"], "one that wrote nothing");
        assert!(reader.batch().await.is_none(), "each end is told once");
        for (tail, since_ms) in [(Some(0), 0), (None, i64::MAX)] {
            let mut reader = LogReader::new("session", &with_end(tail, since_ms, false), &logs);
            assert!(reader.batch().await.unwrap().lines.is_empty(), "it is older than what is asked for");
        }
    }

    #[tokio::test]
    async fn a_slow_reader_is_informed_of_missing_lines() {
        let logs = Logs::default();
        let one = logs.open(&TaskId::new("t1"));
        one.write(Written::Output, b"first");
        let mut reader = LogReader::new("session", &request(true, None), &logs);
        reader.batch().await.unwrap();
        for _ in 0..10_000 {
            one.write(Written::Output, b"many");
        }
        let batch = reader.batch().await.unwrap();
        assert!(batch.lines[0].lost);
        assert!(batch.lines[1..].iter().all(|line| !line.lost), "told once");
        assert!(batch.lines.len() > 1000);
        assert_eq!(batch.lines[0].number, 10_001 - 4096 + 1, "those that are gone count");
    }
}
