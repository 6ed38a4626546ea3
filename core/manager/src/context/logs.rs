//! Passes log requests to the workers, and their lines back to the readers.
//!
//! No lines are stored or logged here.
//!
//! ```text
//! reader ─> Reading ─> ask ─> LogRequests stream ─> worker
//! reader <─ bounded channel <─ PublishLogs stream <─┘
//! ```
//!
//! Each request has its own id and one answer: a `PublishLogs` stream that starts with that id. For tasks that a
//! service starts later, a following reader sends a new request. Workers are asked only for their own tasks, and lines
//! of other tasks are ignored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::{Stream, StreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};
use wardroom_api::v1;
use wardroom_state::model::ids::NodeId;

/// Maximum number of requests that wait for one worker.
const REQUESTS: usize = 256;
/// Longest line in bytes. The rest of a longer line is cut off.
const LINE_BYTES: usize = 64 * 1024;
/// Maximum number of open requests, for all readers together.
const OPEN: usize = 4_096;

/// Lines for one reader. The channel is bounded, so a slow reader delays the workers and does not fill this manager's
/// memory.
pub(crate) type Lines = mpsc::Sender<Result<v1::LogLine, Status>>;

/// How a request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// The worker has sent all lines.
    Complete,
    /// The worker disconnected, or its version does not support logs.
    Cut,
}

/// Why a request could not be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogRequestError {
    /// The worker is not connected for log requests.
    Away,
    /// The worker or this manager has too many open requests.
    Busy,
}

/// Cheap to clone. All clones share one table.
#[derive(Clone, Default)]
pub(crate) struct Logs {
    table: Arc<Mutex<Table>>,
    /// Notifies readers when a worker connects for log requests.
    listening: Arc<watch::Sender<()>>,
}

#[derive(Default)]
struct Table {
    workers: BTreeMap<NodeId, Worker>,
    requests: BTreeMap<String, Request>,
}

struct Worker {
    session: String,
    requests: mpsc::Sender<v1::LogRequest>,
}

struct Request {
    node: NodeId,
    /// Names of the requested tasks, by id.
    tasks: BTreeMap<String, String>,
    lines: Lines,
    ended: mpsc::UnboundedSender<(String, End)>,
    /// Whether the worker has started to answer.
    begun: bool,
}

impl Logs {
    /// The stream of requests for one worker, which ends with the worker's session.
    pub(crate) fn requests(
        &self,
        node: NodeId,
        session: String,
        over: CancellationToken,
    ) -> impl Stream<Item = Result<v1::LogRequest, Status>> + Send + use<> {
        let (sender, requests) = mpsc::channel(REQUESTS);
        let worker = Worker { session: session.clone(), requests: sender };
        // The new stream replaces the worker's earlier one, whose open requests end here.
        let before = self.table.lock().workers.insert(node.clone(), worker);
        if before.is_some() {
            self.cut(&node);
        }
        self.listening.send_replace(());
        let open = LogRequestGuard { logs: self.clone(), node, session };
        let requests = stream::unfold((requests, open), |(mut requests, open)| async move {
            let request = requests.recv().await?;
            Some((Ok(request), (requests, open)))
        });
        requests.take_until(over.cancelled_owned())
    }

    /// Returns when one of these workers is connected for log requests.
    pub(crate) async fn any_listens(&self, nodes: &BTreeSet<NodeId>) {
        let mut listening = self.listening.subscribe();
        loop {
            if nodes.iter().any(|node| self.table.lock().workers.contains_key(node)) {
                return;
            }
            // This cannot fail, because `self` owns the sender.
            let _ = listening.changed().await;
        }
    }

    /// Sends a request to a worker, about tasks with these ids and names.
    pub(crate) fn ask(
        &self,
        node: NodeId,
        tasks: BTreeMap<String, String>,
        operation: v1::LogRequest,
        lines: Lines,
        ended: mpsc::UnboundedSender<(String, End)>,
    ) -> Result<(), LogRequestError> {
        let mut table = self.table.lock();
        let id = operation.id.clone();
        let task_ids = tasks.keys().cloned().collect();
        let Some(worker) = table.workers.get(&node) else {
            return Err(LogRequestError::Away);
        };
        let is_busy = || worker.requests.try_send(v1::LogRequest { task_ids, ..operation }).is_err();
        if table.requests.len() >= OPEN || is_busy() {
            return Err(LogRequestError::Busy);
        }
        table.requests.insert(id, Request { node, tasks, lines, ended, begun: false });
        Ok(())
    }

    /// Ends a request whose reader has disconnected.
    pub(crate) fn forget(&self, id: &str) {
        let mut table = self.table.lock();
        let Some(request) = table.requests.remove(id) else {
            return;
        };
        if let Some(worker) = table.workers.get(&request.node) {
            let over = v1::LogRequest { id: id.to_owned(), over: true, ..Default::default() };
            // Ignore a full queue: the worker also notices when its answer ends.
            let _ = worker.requests.try_send(over);
        }
    }

    /// Whether the worker has started to answer this request.
    pub(crate) fn has_begun(&self, id: &str) -> bool {
        self.table.lock().requests.get(id).is_some_and(|request| request.begun)
    }

    /// Passes on a worker's answer until it ends, its reader disconnects, or the worker's session is over.
    pub(crate) async fn publish(
        &self,
        node: &NodeId,
        first: v1::LogBatch,
        mut batches: Streaming<v1::LogBatch>,
        over: CancellationToken,
    ) -> Result<(), Status> {
        let id = first.request_id.clone();
        let Some((tasks, lines)) = self.begin(node, &id) else {
            return Err(Status::not_found("the reader of these log lines has disconnected"));
        };
        let passed = tokio::select! {
            biased;
            () = over.cancelled() => Ok(End::Cut),
            () = lines.closed() => {
                self.forget(&id);
                return Ok(());
            }
            passed = pass_on(&tasks, node, first, &mut batches, &lines) => passed.map(|()| End::Complete),
        };
        self.end(&id, *passed.as_ref().unwrap_or(&End::Cut));
        passed.map(drop)
    }

    /// Starts an answer. Returns the tasks it may contain and the reader's channel. `None` if this worker was not
    /// asked, or has already answered.
    fn begin(&self, node: &NodeId, id: &str) -> Option<(BTreeMap<String, String>, Lines)> {
        let mut table = self.table.lock();
        let request = table.requests.get_mut(id)?;
        if request.node != *node || std::mem::replace(&mut request.begun, true) {
            return None;
        }
        Some((request.tasks.clone(), request.lines.clone()))
    }

    fn end(&self, id: &str, end: End) {
        if let Some(request) = self.table.lock().requests.remove(id) {
            // Ignore the error: the reader may have disconnected.
            let _ = request.ended.send((id.to_owned(), end));
        }
    }

    /// Ends all open requests to a worker.
    fn cut(&self, node: &NodeId) {
        let open: Vec<String> = {
            let table = self.table.lock();
            let of_node = table.requests.iter().filter(|(_, request)| request.node == *node);
            of_node.map(|(id, _)| id.clone()).collect()
        };
        for id in open {
            self.end(&id, End::Cut);
        }
    }
}

/// A worker's connection for log requests. Dropping it ends the worker's open requests.
struct LogRequestGuard {
    logs: Logs,
    node: NodeId,
    session: String,
}

impl Drop for LogRequestGuard {
    fn drop(&mut self) {
        let is_mine = {
            let mut table = self.logs.table.lock();
            let worker = table.workers.get(&self.node);
            let is_mine = worker.is_some_and(|worker| worker.session == self.session);
            if is_mine {
                table.workers.remove(&self.node);
            }
            is_mine
        };
        if is_mine {
            self.logs.cut(&self.node);
        }
    }
}

/// Passes on lines until the worker's stream ends. The caller notices when the reader disconnects.
async fn pass_on(
    tasks: &BTreeMap<String, String>,
    node: &NodeId,
    first: v1::LogBatch,
    batches: &mut Streaming<v1::LogBatch>,
    lines: &Lines,
) -> Result<(), Status> {
    let mut next = Some(first);
    while let Some(batch) = next {
        for line in batch.lines.into_iter().filter_map(|line| checked_line(tasks, node, line)) {
            if lines.send(Ok(line)).await.is_err() {
                return Ok(());
            }
        }
        next = batches.message().await?;
    }
    Ok(())
}

/// Completes a line for its reader. Returns `None` for a task that was not requested.
fn checked_line(tasks: &BTreeMap<String, String>, node: &NodeId, mut line: v1::LogLine) -> Option<v1::LogLine> {
    line.task_name = tasks.get(&line.task_id)?.clone();
    line.node_id = node.to_string();
    line.text.truncate(LINE_BYTES);
    Some(line)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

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
        let unasked = logs.ask(node("w1"), tasks(), operation("a"), lines.clone(), ended.clone());
        assert_eq!(unasked, Err(LogRequestError::Away), "no worker is connected");
        let away = [node("w1")].into();
        let mut back = Box::pin(logs.any_listens(&away));
        assert!(back.as_mut().now_or_never().is_none());
        let over = CancellationToken::new();
        let mut requests = Box::pin(logs.requests(node("w1"), "s1".into(), over.clone()));
        assert!(back.now_or_never().is_some(), "the worker is connected");
        logs.ask(node("w1"), tasks(), operation("b"), lines.clone(), ended.clone()).unwrap();
        let asked = requests.next().await.unwrap().unwrap();
        assert_eq!((asked.id.as_str(), asked.task_ids.as_slice()), ("b", &["t1".to_owned()][..]));
        logs.forget("b");
        let request = requests.next().await.unwrap().unwrap();
        assert!(request.over && request.id == "b");
        // Open requests end with the worker's session.
        logs.ask(node("w1"), tasks(), operation("c"), lines, ended).unwrap();
        requests.next().await.unwrap().unwrap();
        over.cancel();
        assert!(requests.next().await.is_none());
        drop(requests);
        assert_eq!(ends.recv().await.unwrap(), ("c".to_owned(), End::Cut));
        assert!(logs.table.lock().requests.is_empty() && logs.table.lock().workers.is_empty());
    }

    #[tokio::test]
    async fn the_end_of_an_old_session_does_not_affect_the_new_one() {
        let logs = Logs::default();
        let old = logs.requests(node("w1"), "s1".into(), CancellationToken::new());
        let mut new = Box::pin(logs.requests(node("w1"), "s2".into(), CancellationToken::new()));
        drop(old);
        let (lines, _reader) = mpsc::channel(4);
        let (ended, _ends) = mpsc::unbounded_channel();
        logs.ask(node("w1"), tasks(), operation("a"), lines, ended).unwrap();
        assert!(new.next().now_or_never().is_some());
    }

    #[test]
    fn a_worker_can_send_lines_of_requested_tasks_only() {
        let logs = Logs::default();
        let _listening = logs.requests(node("w1"), "s1".into(), CancellationToken::new());
        let (lines, _reader) = mpsc::channel(4);
        let (ended, _ends) = mpsc::unbounded_channel();
        logs.ask(node("w1"), tasks(), operation("a"), lines, ended).unwrap();
        assert!(logs.begin(&node("w2"), "a").is_none(), "the request is for another worker");
        assert!(logs.begin(&node("w1"), "b").is_none(), "there is no such request");
        let (tasks, _) = logs.begin(&node("w1"), "a").unwrap();
        assert!(logs.begin(&node("w1"), "a").is_none(), "each request has one answer");
        let line = |task: &str| v1::LogLine {
            task_id: task.into(),
            task_name: "root".into(),
            node_id: "m1".into(),
            text: vec![b'x'; 100_000],
            ..Default::default()
        };
        assert_eq!(checked_line(&tasks, &node("w1"), line("t2")), None);
        let checked = checked_line(&tasks, &node("w1"), line("t1")).unwrap();
        assert_eq!((checked.task_name.as_str(), checked.node_id.as_str()), ("web.1", "w1"));
        assert_eq!(checked.text.len(), LINE_BYTES);
    }
}
