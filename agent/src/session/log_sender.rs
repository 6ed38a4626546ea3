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
use crate::output::{Ending, Log, LogState, Logs, Stream as OutputStream};

/// The most bytes of output in one batch of log lines, and the most that a single task contributes to a batch.
const BATCH_BYTES: usize = 256 * 1024;
const TASK_BYTES: usize = 64 * 1024;
/// The pause before the stream of log requests is opened again, while the session itself works.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Serves the leader's requests for logs, for as long as this future is polled. Each reader gets its own connection to
/// `manager`.
pub(crate) async fn serve(keeper: &SessionKeeper, client: &Client, session_id: &str, manager: &str) -> Infallible {
    loop {
        let request = LogRequestsRequest { session_id: session_id.to_owned() };
        match client.clone().log_requests(request).await {
            Ok(requests) => serve_requests(requests.into_inner(), keeper, session_id, manager).await,
            Err(status) => tracing::debug!(%status, "cannot receive requests for logs"),
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Starts sending logs for each request, and stops when the leader says that the request is over.
async fn serve_requests(mut requests: Streaming<LogRequest>, keeper: &SessionKeeper, session_id: &str, manager: &str) {
    let mut cancellations: BTreeMap<String, CancellationToken> = BTreeMap::new();
    let mut senders = FuturesUnordered::new();
    loop {
        let request = tokio::select! {
            biased;
            Some(finished_id) = senders.next() => {
                cancellations.remove(&finished_id);
                continue;
            }
            request = requests.message() => request,
        };
        let Ok(Some(request)) = request else { return };
        if request.over {
            if let Some(cancellation) = cancellations.remove(&request.id) {
                cancellation.cancel();
            }
            continue;
        }

        let cancellation = CancellationToken::new();
        cancellations.insert(request.id.clone(), cancellation.clone());
        let reader = LogReader::new(session_id, &request, &keeper.shared.logs);
        senders.push(async move {
            let _ = cancellation.run_until_cancelled(send_logs(keeper, manager, reader)).await;
            request.id
        });
    }
}

async fn send_logs(keeper: &SessionKeeper, manager: &str, reader: LogReader) {
    match connect(&*keeper.net, &keeper.tls, manager).await {
        Ok(channel) => {
            if let Err(status) = dispatcher(channel).publish_logs(reader.batches()).await {
                tracing::debug!(%status, "a log reader has disconnected");
            }
        }
        Err(failure) => tracing::debug!(%failure, "cannot open a connection for a log reader"),
    }
}

/// Produces the batches of lines for one request.
struct LogReader {
    /// The ids of the session and the request. Only the first batch contains them, and they are empty afterwards.
    session_id: String,
    request_id: String,
    follow: bool,
    cursors: Vec<LogCursor>,
}

/// A reader's position in the log of one task.
struct LogCursor {
    task: TaskId,
    log: Arc<Log>,
    next_line: u64,
    /// How many more lines may be sent. A reader that does not follow the log gets only the lines that existed at the
    /// time of its request.
    remaining_lines: usize,
    changes: watch::Receiver<LogState>,
    /// Whether the line about the task's end is still to be sent.
    must_send_ending: bool,
}

impl LogCursor {
    /// Creates a cursor at the first line that `request` selects. Returns `None` if this worker has no such log.
    fn new(task: TaskId, request: &LogRequest, logs: &Logs) -> Option<Self> {
        let log = logs.find(&task)?;
        // A reader can ask for a last line that says how the task has ended. `since` and `tail` apply to that line too.
        let wants_ending = request.ends;
        let is_ending_excluded =
            log.ending().is_some_and(|ending| ending.at_ms < request.since_ms || request.tail == Some(0));
        let selected_lines = log.select_lines(request.tail, request.since_ms);
        Some(Self {
            task,
            next_line: selected_lines.start,
            remaining_lines: if request.follow { usize::MAX } else { selected_lines.count() },
            changes: log.changes(),
            must_send_ending: wants_ending && !is_ending_excluded,
            log,
        })
    }

    /// Appends the next lines of the log to `lines`, and the task's ending after the last one. Returns the number of
    /// bytes of output that it has appended.
    fn read_into(&mut self, lines: &mut Vec<LogLine>) -> usize {
        let (chunk, ending) = self.log.read(self.next_line, TASK_BYTES);
        self.next_line = chunk.next_line;
        // The log numbers its lines from 0, but the API numbers them from 1.
        let first_number = chunk.next_line - chunk.lines.len() as u64 + 1;
        // The task has written more lines than this request gets. Then do not send the "task ended" line either,
        // because it would suggest that the output is complete.
        if chunk.lines.len() > self.remaining_lines {
            self.must_send_ending = false;
        }

        let mut bytes = 0;
        for (number, line) in (first_number..).zip(chunk.lines).take(self.remaining_lines) {
            self.remaining_lines -= 1;
            bytes += line.text.len();
            lines.push(LogLine {
                task_id: self.task.to_string(),
                at_ms: line.at_ms,
                error: line.stream == OutputStream::Error,
                text: line.text.expose().to_vec(),
                lost: chunk.has_gap && number == first_number,
                number,
                ..Default::default()
            });
        }

        if let Some(ending) = ending
            && self.must_send_ending
        {
            self.must_send_ending = false;
            lines.push(self.ending_line(ending));
        }
        bytes
    }

    fn ending_line(&self, ending: Ending) -> LogLine {
        LogLine {
            task_id: self.task.to_string(),
            at_ms: ending.at_ms,
            text: ending.summary.into_bytes(),
            // Number this line after the last one, so that a reader that resumes does not receive it twice.
            number: self.next_line + 1,
            ended: true,
            ..Default::default()
        }
    }
}

impl LogReader {
    /// Creates a reader. Ignores tasks that this worker does not have.
    fn new(session_id: &str, request: &LogRequest, logs: &Logs) -> Self {
        let cursors = request.task_ids.iter().filter_map(|id| LogCursor::new(TaskId::new(id), request, logs)).collect();
        Self { session_id: session_id.to_owned(), request_id: request.id.clone(), follow: request.follow, cursors }
    }

    fn batches(self) -> impl Stream<Item = LogBatch> + Send + 'static {
        unfold(self, |mut reader| async move {
            let batch = reader.next_batch().await?;
            Some((batch, reader))
        })
    }

    /// Returns the next lines, or `None` at the end. If the reader follows the logs, waits for new lines.
    async fn next_batch(&mut self) -> Option<LogBatch> {
        loop {
            // Mark the changes as seen before reading, so that lines written later wake this reader again.
            for cursor in &mut self.cursors {
                cursor.changes.mark_unchanged();
            }
            // Check this before reading too. A log that ends in between may have lines that were not read.
            let have_all_ended = self.cursors.iter().all(|cursor| cursor.log.ending().is_some());
            let lines = self.read_lines();

            // The first batch is sent even without lines, because it tells the manager which request this is. It takes
            // both ids out of `self`, so they are empty in all later batches.
            let is_first_batch = !self.request_id.is_empty();
            if !lines.is_empty() || is_first_batch {
                let session_id = take(&mut self.session_id);
                let request_id = take(&mut self.request_id);
                return Some(LogBatch { session_id, request_id, lines });
            }
            if have_all_ended || !self.follow {
                return None;
            }
            let changes = self.cursors.iter_mut().map(|cursor| Box::pin(cursor.changes.changed()));
            let _ = select_all(changes).await;
        }
    }

    /// Reads the next lines of each log in turn, until a batch is full.
    fn read_lines(&mut self) -> Vec<LogLine> {
        let mut lines = Vec::new();
        let mut bytes = 0;
        for cursor in &mut self.cursors {
            if bytes >= BATCH_BYTES {
                break;
            }
            bytes += cursor.read_into(&mut lines);
        }
        lines
    }
}

#[cfg(test)]
mod tests {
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
        one.write(OutputStream::Output, b"a");
        one.write(OutputStream::Error, b"b");
        two.write(OutputStream::Output, b"c");
        let mut reader = LogReader::new("session", &request(false, Some(1)), &logs);
        let batch = reader.next_batch().await.unwrap();
        assert_eq!((batch.session_id.as_str(), batch.request_id.as_str()), ("session", "r1"));
        assert_eq!(texts(&batch), ["t1 b", "t2 c"]);
        let numbers: Vec<u64> = batch.lines.iter().map(|line| line.number).collect();
        assert_eq!(numbers, [2, 1], "whoever asks again knows these");
        assert!(batch.lines[0].error && !batch.lines[1].error);
        assert!(reader.next_batch().await.is_none());
    }

    #[tokio::test]
    async fn lines_written_after_the_request_do_not_lengthen_the_tail() {
        let logs = Logs::default();
        let one = logs.open(&TaskId::new("t1"));
        one.write(OutputStream::Output, b"old");
        one.write(OutputStream::Output, b"last");
        let mut reader = LogReader::new("session", &request(false, Some(1)), &logs);
        one.write(OutputStream::Output, b"while the worker connects");
        assert_eq!(texts(&reader.next_batch().await.unwrap()), ["t1 last"]);
        one.write(OutputStream::Output, b"between two batches");
        assert!(reader.next_batch().await.is_none());
    }

    #[tokio::test]
    async fn a_following_reader_waits_until_the_task_has_ended() {
        let logs = Logs::default();
        let one = logs.open(&TaskId::new("t1"));
        let two = logs.open(&TaskId::new("t2"));
        let mut reader = LogReader::new("session", &request(true, None), &logs);
        assert!(reader.next_batch().await.unwrap().lines.is_empty(), "it says that it is there");
        two.end("exit code 0");
        let writes = async {
            tokio::task::yield_now().await;
            one.write(OutputStream::Output, b"late");
        };
        let (batch, ()) = tokio::join!(reader.next_batch(), writes);
        let batch = batch.unwrap();
        assert_eq!(texts(&batch), ["t1 late"]);
        assert_eq!(batch.session_id, "", "said once");
        let ends = async {
            tokio::task::yield_now().await;
            logs.end(&one, "web", "exit code 3");
        };
        let (batch, ()) = tokio::join!(reader.next_batch(), ends);
        assert!(batch.is_none(), "nobody asked how it ended");
    }

    #[tokio::test]
    async fn a_line_after_the_last_one_says_how_the_task_ended() {
        let logs = Logs::default();
        let one = logs.open(&TaskId::new("t1"));
        let two = logs.open(&TaskId::new("t2"));
        one.write(OutputStream::Output, b"cannot reach the database");
        logs.end(&one, "web", "exit code 3");
        one.write(OutputStream::Output, b"too late to be masked");
        let with_end = |tail, since_ms, follow| LogRequest { ends: true, since_ms, ..request(follow, tail) };
        let mut reader = LogReader::new("session", &with_end(None, 0, true), &logs);
        let batch = reader.next_batch().await.unwrap();
        assert_eq!(texts(&batch), ["t1 cannot reach the database", "t1 exit code 3"]);
        let numbers: Vec<_> = batch.lines.iter().map(|line| (line.number, line.ended)).collect();
        assert_eq!(numbers, [(1, false), (2, true)]);
        logs.end(&two, "web", "exit code 0");
        let batch = reader.next_batch().await.unwrap();
        assert_eq!(texts(&batch), ["t2 exit code 0"], "one that wrote nothing");
        assert!(reader.next_batch().await.is_none(), "each end is told once");
        for (tail, since_ms) in [(Some(0), 0), (None, i64::MAX)] {
            let mut reader = LogReader::new("session", &with_end(tail, since_ms, false), &logs);
            assert!(reader.next_batch().await.unwrap().lines.is_empty(), "it is older than what is asked for");
        }
    }

    #[tokio::test]
    async fn a_slow_reader_is_informed_of_missing_lines() {
        let logs = Logs::default();
        let one = logs.open(&TaskId::new("t1"));
        one.write(OutputStream::Output, b"first");
        let mut reader = LogReader::new("session", &request(true, None), &logs);
        reader.next_batch().await.unwrap();
        for _ in 0..10_000 {
            one.write(OutputStream::Output, b"many");
        }
        let batch = reader.next_batch().await.unwrap();
        assert!(batch.lines[0].lost);
        assert!(batch.lines[1..].iter().all(|line| !line.lost), "told once");
        assert!(batch.lines.len() > 1000);
        assert_eq!(batch.lines[0].number, 10_001 - 4096 + 1, "those that are gone count");
    }
}
