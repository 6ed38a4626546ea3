//! Relays task logs: passes the requests of clients ("readers") to the workers, and the workers' log lines back.
//!
//! No lines are stored or logged here.
//!
//! ```text
//! reader ─> Reading ─> Logs ─> LogRequests stream ─> worker
//! reader <─ bounded channel <─ PublishLogs stream <─┘
//! ```
//!
//! Each request has its own id, and gets one answer: a `PublishLogs` stream that starts with that id. A reader that
//! follows a service sends another request for each task that starts later. Workers are asked only about their own
//! tasks, and lines that they send for other tasks are ignored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::{Stream, StreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};
use wardroom_api::v1;
use wardroom_state::model::ids::NodeId;

/// The maximum number of requests that may be queued for one worker.
const QUEUED_REQUESTS_MAX: usize = 256;
/// The maximum length of a line. Longer lines are truncated.
const LINE_BYTES_MAX: usize = 64 * 1024;
/// The maximum number of open requests, for all readers together.
const OPEN_REQUESTS_MAX: usize = 4_096;

/// Sends log lines to one reader. The channel is bounded, so a slow reader slows down the workers instead of filling
/// this manager's memory.
pub(crate) type LineSender = mpsc::Sender<Result<v1::LogLine, Status>>;

/// How a request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogRequestEnd {
    /// The worker has sent all lines.
    Complete,
    /// The worker disconnected, or its version does not support logs.
    Interrupted,
}

/// Why a request could not be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogRequestError {
    /// The worker has no open stream on which it could receive log requests.
    NotConnected,
    /// The worker or this manager has too many open requests.
    Busy,
}

/// Connects log readers with the workers that have the lines. Cheap to clone. All clones share one table.
#[derive(Clone, Default)]
pub(crate) struct Logs {
    table: Arc<Mutex<Table>>,
    /// Notifies the readers when a worker opens its stream for receiving log requests.
    worker_connected: Arc<watch::Sender<()>>,
}

#[derive(Default)]
struct Table {
    workers: BTreeMap<NodeId, Worker>,
    requests: BTreeMap<String, Request>,
}

struct Worker {
    requests: mpsc::Sender<v1::LogRequest>,
}

/// A request that was sent to a worker, and has not ended yet.
struct Request {
    node: NodeId,
    /// The names of the requested tasks, by task id.
    task_names: BTreeMap<String, String>,
    lines: LineSender,
    /// Tells the reader the request's id and how it ended.
    end_sender: mpsc::UnboundedSender<(String, LogRequestEnd)>,
    is_being_answered: bool,
}

impl Logs {
    /// Connects a worker, and returns the stream of log requests for it. The stream ends with the worker's session.
    pub(crate) fn connect_worker(
        &self,
        node: NodeId,
        session_ended: CancellationToken,
    ) -> impl Stream<Item = Result<v1::LogRequest, Status>> + Send + use<> {
        let (sender, receiver) = mpsc::channel(QUEUED_REQUESTS_MAX);
        let weak_sender = sender.downgrade();
        let worker = Worker { requests: sender };
        // If the worker already had a stream, the requests that were sent on that old stream will never be answered, so
        // end them.
        let previous_stream = self.table.lock().workers.insert(node.clone(), worker);
        if previous_stream.is_some() {
            self.interrupt_requests_to(&node);
        }
        self.worker_connected.send_replace(());

        // The stream owns the guard, so that dropping the stream disconnects the worker.
        let guard = WorkerGuard { logs: self.clone(), node, requests: weak_sender };
        let requests = stream::unfold((receiver, guard), |(mut receiver, guard)| async move {
            let request = receiver.recv().await?;
            Some((Ok(request), (receiver, guard)))
        });
        requests.take_until(session_ended.cancelled_owned())
    }

    /// Waits until at least one of the workers in `nodes` has opened its stream for receiving log requests.
    pub(crate) async fn wait_for_any_worker(&self, nodes: &BTreeSet<NodeId>) {
        let mut worker_connected = self.worker_connected.subscribe();
        loop {
            if nodes.iter().any(|node| self.table.lock().workers.contains_key(node)) {
                return;
            }
            // This cannot fail, because `self` owns the sender.
            let _ = worker_connected.changed().await;
        }
    }

    /// Asks a worker for the logs of the tasks in `task_names`, which maps their ids to their names. The lines are sent
    /// to `lines`, and the end of the request is reported to `end_sender`.
    pub(crate) fn send_request(
        &self,
        node: NodeId,
        task_names: BTreeMap<String, String>,
        request: v1::LogRequest,
        lines: LineSender,
        end_sender: mpsc::UnboundedSender<(String, LogRequestEnd)>,
    ) -> Result<(), LogRequestError> {
        let mut table = self.table.lock();
        let Some(worker) = table.workers.get(&node) else {
            return Err(LogRequestError::NotConnected);
        };
        if table.requests.len() >= OPEN_REQUESTS_MAX {
            return Err(LogRequestError::Busy);
        }

        let id = request.id.clone();
        let task_ids = task_names.keys().cloned().collect();
        if worker.requests.try_send(v1::LogRequest { task_ids, ..request }).is_err() {
            return Err(LogRequestError::Busy);
        }
        table.requests.insert(id, Request { node, task_names, lines, end_sender, is_being_answered: false });
        Ok(())
    }

    /// Removes a request whose lines the reader no longer wants, and tells the worker to stop answering it.
    pub(crate) fn cancel_request(&self, id: &str) {
        let mut table = self.table.lock();
        let Some(request) = table.requests.remove(id) else {
            return;
        };
        if let Some(worker) = table.workers.get(&request.node) {
            let cancellation = v1::LogRequest { id: id.to_owned(), over: true, ..Default::default() };
            // If the worker's queue is full, the cancellation is lost. That is fine, because the worker also stops when
            // the stream on which it sends the lines is closed.
            let _ = worker.requests.try_send(cancellation);
        }
    }

    /// Returns whether the worker has started to answer this request.
    pub(crate) fn is_being_answered(&self, id: &str) -> bool {
        self.table.lock().requests.get(id).is_some_and(|request| request.is_being_answered)
    }

    /// Forwards a worker's answer to its reader, until the answer is complete, the reader disconnects, or the worker's
    /// session ends.
    pub(crate) async fn publish(
        &self,
        node: &NodeId,
        first_batch: v1::LogBatch,
        mut batches: Streaming<v1::LogBatch>,
        session_ended: CancellationToken,
    ) -> Result<(), Status> {
        let id = first_batch.request_id.clone();
        let Some((task_names, lines)) = self.begin_answer(node, &id) else {
            return Err(Status::not_found("the reader of these log lines has disconnected"));
        };
        tokio::select! {
            biased;
            () = session_ended.cancelled() => {
                self.end_request(&id, LogRequestEnd::Interrupted);
                Ok(())
            }
            () = lines.closed() => {
                self.cancel_request(&id);
                Ok(())
            }
            result = forward_lines(&task_names, node, first_batch, &mut batches, &lines) => {
                let end = if result.is_ok() { LogRequestEnd::Complete } else { LogRequestEnd::Interrupted };
                self.end_request(&id, end);
                result
            }
        }
    }

    /// Marks a request as being answered. Returns the names of its tasks and the reader's channel, or `None` if this
    /// worker has no such request, or is already answering it.
    fn begin_answer(&self, node: &NodeId, id: &str) -> Option<(BTreeMap<String, String>, LineSender)> {
        let mut table = self.table.lock();
        let request = table.requests.get_mut(id)?;
        if request.node != *node || request.is_being_answered {
            return None;
        }
        request.is_being_answered = true;
        Some((request.task_names.clone(), request.lines.clone()))
    }

    /// Removes a request, and tells its reader how it ended.
    fn end_request(&self, id: &str, end: LogRequestEnd) {
        if let Some(request) = self.table.lock().requests.remove(id) {
            // Ignore the error: the reader may have disconnected.
            let _ = request.end_sender.send((id.to_owned(), end));
        }
    }

    /// Ends all open requests to a worker as interrupted.
    fn interrupt_requests_to(&self, node: &NodeId) {
        let request_ids: Vec<String> = {
            let table = self.table.lock();
            let requests = table.requests.iter().filter(|(_, request)| request.node == *node);
            requests.map(|(id, _)| id.clone()).collect()
        };
        for id in request_ids {
            self.end_request(&id, LogRequestEnd::Interrupted);
        }
    }
}

/// A worker's connection for log requests. Dropping it ends the worker's open requests.
struct WorkerGuard {
    logs: Logs,
    node: NodeId,
    /// Identifies the stream. It is weak, so that the stream ends when another one replaces it in the table.
    requests: mpsc::WeakSender<v1::LogRequest>,
}

impl Drop for WorkerGuard {
    fn drop(&mut self) {
        // If the worker has opened another stream, even in the same session, the entry and the requests belong to that.
        let Some(requests) = self.requests.upgrade() else { return };
        let mut table = self.logs.table.lock();
        let is_current = table.workers.get(&self.node).is_some_and(|worker| worker.requests.same_channel(&requests));
        if !is_current {
            return;
        }
        table.workers.remove(&self.node);
        drop(table);
        self.logs.interrupt_requests_to(&self.node);
    }
}

/// Sends the worker's lines to the reader, until the worker's stream ends or the reader disconnects.
async fn forward_lines(
    task_names: &BTreeMap<String, String>,
    node: &NodeId,
    first_batch: v1::LogBatch,
    batches: &mut Streaming<v1::LogBatch>,
    lines: &LineSender,
) -> Result<(), Status> {
    let mut next_batch = Some(first_batch);
    while let Some(batch) = next_batch {
        for line in batch.lines.into_iter().filter_map(|line| sanitize_line(task_names, node, line)) {
            if lines.send(Ok(line)).await.is_err() {
                return Ok(());
            }
        }
        next_batch = batches.message().await?;
    }
    Ok(())
}

/// Sets the task name and the node of a worker's line, so that the worker cannot forge them, and limits its length.
/// Returns `None` if the line is from a task that was not requested.
fn sanitize_line(task_names: &BTreeMap<String, String>, node: &NodeId, mut line: v1::LogLine) -> Option<v1::LogLine> {
    line.task_name = task_names.get(&line.task_id)?.clone();
    line.node_id = node.to_string();
    line.text.truncate(LINE_BYTES_MAX);
    Some(line)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn node(name: &str) -> NodeId {
        NodeId::new(name)
    }

    fn tasks() -> BTreeMap<String, String> {
        [("t1".to_owned(), "web.1".to_owned())].into()
    }

    fn operation(id: &str) -> v1::LogRequest {
        v1::LogRequest { id: id.into(), tail: Some(5), ..v1::LogRequest::default() }
    }

    #[tokio::test]
    async fn a_worker_gets_requests_and_learns_when_the_reader_disconnects() {
        let logs = Logs::default();
        let (lines, _reader) = mpsc::channel(4);
        let (ended, mut ends) = mpsc::unbounded_channel();
        let unsent = logs.send_request(node("w1"), tasks(), operation("a"), lines.clone(), ended.clone());
        assert_eq!(unsent, Err(LogRequestError::NotConnected), "no worker is connected");
        let away = [node("w1")].into();
        let mut back = Box::pin(logs.wait_for_any_worker(&away));
        assert!(back.as_mut().now_or_never().is_none());
        let over = CancellationToken::new();
        let mut requests = Box::pin(logs.connect_worker(node("w1"), over.clone()));
        assert!(back.now_or_never().is_some(), "the worker is connected");
        logs.send_request(node("w1"), tasks(), operation("b"), lines.clone(), ended.clone()).unwrap();
        let first_request = requests.next().await.unwrap().unwrap();
        assert_eq!((first_request.id.as_str(), first_request.task_ids.as_slice()), ("b", &["t1".to_owned()][..]));
        logs.cancel_request("b");
        let request = requests.next().await.unwrap().unwrap();
        assert!(request.over && request.id == "b");
        // Open requests end with the worker's session.
        logs.send_request(node("w1"), tasks(), operation("c"), lines, ended).unwrap();
        requests.next().await.unwrap().unwrap();
        over.cancel();
        assert!(requests.next().await.is_none());
        drop(requests);
        assert_eq!(ends.recv().await.unwrap(), ("c".to_owned(), LogRequestEnd::Interrupted));
        assert!(logs.table.lock().requests.is_empty() && logs.table.lock().workers.is_empty());
    }

    #[tokio::test]
    async fn the_end_of_an_old_stream_does_not_affect_the_new_one() {
        let logs = Logs::default();
        let old = logs.connect_worker(node("w1"), CancellationToken::new());
        let mut new = Box::pin(logs.connect_worker(node("w1"), CancellationToken::new()));
        drop(old);
        let (lines, _reader) = mpsc::channel(4);
        let (ended, _ends) = mpsc::unbounded_channel();
        logs.send_request(node("w1"), tasks(), operation("a"), lines, ended).unwrap();
        assert!(new.next().now_or_never().is_some());
    }

    #[test]
    fn a_worker_can_send_lines_of_requested_tasks_only() {
        let logs = Logs::default();
        let _listening = logs.connect_worker(node("w1"), CancellationToken::new());
        let (lines, _reader) = mpsc::channel(4);
        let (ended, _ends) = mpsc::unbounded_channel();
        logs.send_request(node("w1"), tasks(), operation("a"), lines, ended).unwrap();
        assert!(logs.begin_answer(&node("w2"), "a").is_none(), "the request is for another worker");
        assert!(logs.begin_answer(&node("w1"), "b").is_none(), "there is no such request");
        let (tasks, _) = logs.begin_answer(&node("w1"), "a").unwrap();
        assert!(logs.begin_answer(&node("w1"), "a").is_none(), "each request has one answer");
        let line = |task: &str| v1::LogLine {
            task_id: task.into(),
            task_name: "root".into(),
            node_id: "m1".into(),
            text: vec![b'x'; 100_000],
            ..Default::default()
        };
        assert_eq!(sanitize_line(&tasks, &node("w1"), line("t2")), None);
        let checked = sanitize_line(&tasks, &node("w1"), line("t1")).unwrap();
        assert_eq!((checked.task_name.as_str(), checked.node_id.as_str()), ("web.1", "w1"));
        assert_eq!(checked.text.len(), LINE_BYTES_MAX);
    }
}
