//! Streams the output of tasks to an operator; the leader collects it from the workers.
//!
//! The other managers forward the leader's stream.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt};
use tokio::sync::{OwnedSemaphorePermit, broadcast, mpsc};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Request, Status};
use wardroom_api::channel::CALL_DEADLINE;
use wardroom_api::v1::control_client::ControlClient;
use wardroom_api::{Rpc, v1};
use wardroom_state::State;
use wardroom_state::event::ObjectKey;
use wardroom_state::model::ids::{NodeId, ServiceId, TaskId};
use wardroom_state::model::task::{Task, TaskState};

use crate::auth::authorize;
use crate::auth::caller::Caller;
use crate::auth::team_rules::{self, Stop};
use crate::context::Context;
use crate::context::logs::{End, Lines, LogRequestError};
use crate::control::call::Call;
use crate::control::forward;
use crate::replica::{Applied, next_change};
use crate::wire::error::Failure;

type Stream = BoxStream<'static, Result<v1::LogLine, Status>>;

/// Number of lines that may wait for a slow reader.
const WAITING: usize = 256;
const REFERENCES: usize = 1_000;
/// How long a worker may take to start its answer.
const WORKER_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn logs(context: &Context, request: Request<v1::LogsRequest>) -> Result<Stream, Status> {
    let caller = Caller::of(&request);
    let request = request.into_inner();
    let open = |mut leader: ControlClient<Channel>, request| async move { leader.logs(request).await };
    if let Some(lines) = forward::stream_of_leader(context, &caller, &request, CALL_DEADLINE, open).await? {
        return Ok(lines);
    }
    let call = Call::new(context.clone(), caller, &request)?;
    Ok(until_denied(read_here(context, request.clone())?, access_ends(call, request).boxed()))
}

/// Ends with the error as soon as there is one, so that the reader does not take that for the end of the output.
fn until_denied(lines: Stream, denied: BoxFuture<'static, Failure>) -> Stream {
    let next = |open: Option<(Stream, BoxFuture<'static, Failure>)>| async move {
        let (mut lines, mut denied) = open?;
        tokio::select! {
            biased;
            failure = &mut denied => Some((Err(failure.into()), None)),
            line = lines.next() => Some((line?, Some((lines, denied)))),
        }
    };
    stream::unfold(Some((lines, denied)), next).boxed()
}

/// Waits until the caller may no longer read this output. A Unix user's connection outlasts the removal.
async fn access_ends(call: Call, request: v1::LogsRequest) -> Failure {
    let mut applied = call.replica.subscribe();
    let reason = |state: &State| {
        let caller = call.caller.clone().with_current_role(state);
        if caller.subject.as_deref().is_some_and(|subject| state.subject_removed(subject)) {
            return Some(format!("Permission denied: {} was removed", caller.identity.actor_name()));
        }
        match (authorize::check(Rpc::Logs.path(), &caller), team_rules::check(state, &caller, &request)) {
            (Err(denial), _) | (_, Err(Stop::Denied(denial))) => Some(denial.to_string()),
            _ => None,
        }
    };
    let concerns = |key: &ObjectKey| matches!(key, ObjectKey::Teams | ObjectKey::Operator(_));
    loop {
        if let Some(reason) = call.replica.read(reason) {
            return Failure::Denied(reason);
        }
        if !next_change(&mut applied, |applied| applied.touches(concerns)).await {
            return Failure::Unavailable("this manager has stopped; read the logs again".into());
        }
    }
}

fn read_here(context: &Context, request: v1::LogsRequest) -> Result<Stream, Failure> {
    if request.references.is_empty() || request.references.len() > REFERENCES {
        return Err(Failure::invalid(format!("specify 1 to {REFERENCES} services or tasks")));
    }
    let busy = || Failure::Unavailable("too many log streams are open; try again later".into());
    let permit = context.tables.log_reader_permits.clone().try_acquire_owned().map_err(|_| busy())?;
    // Subscribe before reading the state, so that no new task is missed.
    let applied = context.replica.subscribe();
    let wanted = context.replica.read(|state| LogSelection::of(state, &request.references))?;
    let (lines, received) = mpsc::channel(WAITING);
    let (ended, ends) = mpsc::unbounded_channel();
    let reading = Reading {
        context: context.clone(),
        request,
        wanted,
        lines,
        ended,
        ends,
        asked: BTreeSet::new(),
        away: BTreeSet::new(),
        open: BTreeMap::new(),
        _permit: permit,
    };
    tokio::spawn(reading.run(applied));
    let stop = context.stop.clone().cancelled_owned();
    Ok(ReceiverStream::new(received).take_until(stop).boxed())
}

struct LogSelection {
    services: BTreeSet<ServiceId>,
    tasks: BTreeSet<TaskId>,
}

impl LogSelection {
    /// Resolves each reference as a service by name or id, or else as a task.
    fn of(state: &State, references: &[String]) -> Result<Self, Failure> {
        let mut services = BTreeSet::new();
        let mut tasks = BTreeSet::new();
        for reference in references {
            if let Ok(service) = state.for_reading().service(reference) {
                services.insert(service.id.clone());
            } else if let Ok(task) = state.for_reading().task(reference) {
                tasks.insert(task.id.clone());
            } else {
                return Err(Failure::not_found(format!(
                    "no such task or service: {}",
                    reference.escape_default().take(80).collect::<String>()
                )));
            }
        }
        Ok(Self { services, tasks })
    }

    /// The selected tasks that have started on a node and whose output was not requested yet. Workers have no output of
    /// tasks before their start.
    fn new_tasks<'a>(&'a self, state: &'a State, asked: &'a BTreeSet<TaskId>) -> impl Iterator<Item = &'a Task> {
        let of_services = self.services.iter().flat_map(|service| state.tasks_of(service));
        let named = self.tasks.iter().filter_map(|task| state.tasks().get(task));
        let all = of_services.chain(named);
        all.filter(|task| task.node.is_some() && has_begun(task) && !asked.contains(&task.id))
    }

    fn exists(&self, state: &State) -> bool {
        let services = self.services.iter().any(|service| state.services().contains_key(service));
        services || self.tasks.iter().any(|task| state.tasks().contains_key(task))
    }
}

/// Whether the task's program has started. With a health check, the task still counts as starting while its program
/// runs.
fn has_begun(task: &Task) -> bool {
    task.status.state >= TaskState::Running || !task.status.health.is_empty()
}

/// One reader, and the open requests to workers for it.
struct Reading {
    context: Context,
    request: v1::LogsRequest,
    wanted: LogSelection,
    lines: Lines,
    ended: mpsc::UnboundedSender<(String, End)>,
    ends: mpsc::UnboundedReceiver<(String, End)>,
    asked: BTreeSet<TaskId>,
    /// Workers that were disconnected, so that their output is missing.
    away: BTreeSet<NodeId>,
    open: BTreeMap<String, OpenRequest>,
    /// Counts against the limit of concurrent readers.
    _permit: OwnedSemaphorePermit,
}

struct OpenRequest {
    node: NodeId,
    tasks: BTreeMap<String, String>,
    /// The worker must start its answer before this time.
    until: Instant,
}

impl Drop for Reading {
    fn drop(&mut self) {
        for id in self.open.keys() {
            self.context.tables.logs.forget(id);
        }
    }
}

impl Reading {
    /// Runs until all output is sent, the reader disconnects or this manager no longer leads. If a disconnected worker
    /// returns, ends the stream with an error that makes the reader ask again. The reader knows which lines it has.
    async fn run(mut self, mut applied: broadcast::Receiver<Arc<Applied>>) {
        let mut leadership = self.context.leadership.clone();
        let stop = self.context.stop.clone();
        let logs = self.context.tables.logs.clone();
        self.ask_for_new().await;
        while self.request.follow || !self.open.is_empty() {
            let late = self.open.values().map(|open| open.until).min();
            tokio::select! {
                biased;
                () = self.lines.closed() => return,
                () = stop.cancelled() => return,
                () = leadership.wait_for(|known| !known.mine).map(drop) => {
                    return self.again("the leader has changed; read the logs again").await;
                }
                () = logs.any_listens(&self.away), if self.request.follow && !self.away.is_empty() => {
                    return self.again("a worker has reconnected; read the logs again").await;
                }
                Some((id, end)) = self.ends.recv() => self.close(&id, end).await,
                () = tokio::time::sleep_until(late.unwrap_or_else(Instant::now)), if late.is_some() => {
                    self.give_up().await;
                }
                there = tasks_moved(&mut applied), if self.request.follow => {
                    let still_exists = self.context.replica.read(|state| self.wanted.exists(state));
                    if !there || !still_exists && self.open.is_empty() {
                        return;
                    }
                    self.ask_for_new().await;
                }
            }
        }
    }

    async fn again(&self, why: &str) {
        // Ignore the error: the reader has disconnected.
        let _ = self.lines.send(Err(Status::unavailable(why))).await;
    }

    async fn ask_for_new(&mut self) {
        let mut by_node: BTreeMap<NodeId, BTreeMap<String, String>> = BTreeMap::new();
        self.context.replica.read(|state| {
            for task in self.wanted.new_tasks(state, &self.asked) {
                if let Some(node) = &task.node {
                    let tasks = by_node.entry(node.clone()).or_default();
                    tasks.insert(task.id.to_string(), task.name.clone());
                }
            }
        });
        for (node, tasks) in by_node {
            self.asked.extend(tasks.keys().map(|id| TaskId::new(id.as_str())));
            let id = self.context.new_id();
            let operation = v1::LogRequest {
                id: id.clone(),
                follow: self.request.follow,
                tail: self.request.tail,
                since_ms: self.request.since_ms,
                ends: self.request.ends,
                ..v1::LogRequest::default()
            };
            let open = OpenRequest { node: node.clone(), tasks: tasks.clone(), until: Instant::now() + WORKER_TIMEOUT };
            let logs = &self.context.tables.logs;
            match logs.ask(node, tasks, operation, self.lines.clone(), self.ended.clone()) {
                Ok(()) => {
                    self.open.insert(id, open);
                }
                Err(LogRequestError::Away) => self.miss(open, "its node is not connected").await,
                Err(LogRequestError::Busy) => self.send_notice(&open, "its node has too many open log requests").await,
            }
        }
    }

    async fn close(&mut self, id: &str, end: End) {
        if let Some(open) = self.open.remove(id)
            && end == End::Cut
        {
            self.miss(open, "its node has disconnected").await;
        }
    }

    async fn miss(&mut self, open: OpenRequest, why: &str) {
        self.send_notice(&open, why).await;
        self.away.insert(open.node);
    }

    /// Gives up on workers that have not started to answer, because they hang or do not support logs. Removes the time
    /// limit of the others.
    async fn give_up(&mut self) {
        let now = Instant::now();
        let late: Vec<String> = {
            let late = self.open.iter().filter(|(_, open)| open.until <= now);
            late.map(|(id, _)| id.clone()).collect()
        };
        for id in late {
            if self.context.tables.logs.has_begun(&id) {
                if let Some(open) = self.open.get_mut(&id) {
                    open.until = now + Duration::from_secs(365 * 86_400);
                }
                continue;
            }
            self.context.tables.logs.forget(&id);
            if let Some(open) = self.open.remove(&id) {
                self.send_notice(&open, "its node is not responding").await;
            }
        }
    }

    /// Sends the reader one line for each task whose output is not available.
    async fn send_notice(&self, open: &OpenRequest, why: &str) {
        for (id, name) in &open.tasks {
            let line = v1::LogLine {
                task_id: id.clone(),
                at_ms: self.context.clock.now_ms(),
                error: true,
                text: format!("wardroom: the logs of {name} are not available: {why}").into_bytes(),
                lost: false,
                task_name: name.clone(),
                node_id: open.node.to_string(),
                number: 0,
                ended: false,
            };
            // Ignore the error: `run` notices when the reader disconnects.
            let _ = self.lines.send(Ok(line)).await;
        }
    }
}

/// Waits until tasks or services have changed. Returns `false` when the replica is gone.
async fn tasks_moved(applied: &mut broadcast::Receiver<Arc<Applied>>) -> bool {
    let concerns = |key: &ObjectKey| matches!(key, ObjectKey::Task(_) | ObjectKey::Service(_));
    next_change(applied, |applied| applied.touches(concerns)).await
}
