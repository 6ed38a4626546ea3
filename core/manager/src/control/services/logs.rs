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
use wardroom_api::teams::service_of_task;
use wardroom_api::v1::control_client::ControlClient;
use wardroom_api::{Rpc, v1};
use wardroom_state::State;
use wardroom_state::event::ObjectKey;
use wardroom_state::model::ids::{NodeId, ServiceId, TaskId};
use wardroom_state::model::task::{Task, TaskState};

use crate::auth::authorize;
use crate::auth::caller::Caller;
use crate::auth::member::Member;
use crate::context::Context;
use crate::context::logs::{LineSender, LogRequestEnd, LogRequestError};
use crate::control::call::Call;
use crate::control::forward;
use crate::replica::{Applied, next_change};
use crate::wire::error::Failure;

type Stream = BoxStream<'static, Result<v1::LogLine, Status>>;

/// The number of log lines that are buffered for a client that reads slowly.
const QUEUED_LINES_MAX: usize = 256;
const REFERENCES_MAX: usize = 1_000;
/// How long a worker may take to start sending logs before we report it as not responding.
const WORKER_TIMEOUT: Duration = Duration::from_secs(10);
/// Replaces [`WORKER_TIMEOUT`] once the worker has started to send logs.
const NO_TIMEOUT: Duration = Duration::from_hours(365 * 24);

/// Streams the output of the requested services and tasks, until it ends or the caller loses access.
pub(crate) async fn logs(context: &Context, request: Request<v1::LogsRequest>) -> Result<Stream, Status> {
    let caller = Caller::from_request(&request);
    let request = request.into_inner();
    let open = |mut leader: ControlClient<Channel>, request| async move { leader.logs(request).await };
    if let Some(lines) = forward::open_leader_stream(context, &caller, &request, CALL_DEADLINE, open).await? {
        return Ok(lines);
    }
    let call = Call::new(context.clone(), caller, &request)?;
    let (lines, service_names) = collect_from_workers(context, request)?;
    Ok(until_denied(lines, wait_until_denied(call, service_names).boxed()))
}

/// Forwards log lines until the `denied` future completes, and then ends the stream with that future's error. If we
/// just closed the stream, the client would think that it had seen all the output.
fn until_denied(lines: Stream, denied: BoxFuture<'static, Failure>) -> Stream {
    // The state of the stream becomes `None` once the error has been sent.
    let stream = stream::unfold(Some((lines, denied)), |state| async move {
        let (mut lines, mut denied) = state?;
        tokio::select! {
            biased;
            failure = &mut denied => Some((Err(failure.into()), None)),
            line = lines.next() => Some((line?, Some((lines, denied)))),
        }
    });
    stream.boxed()
}

/// Waits until the caller loses the right to read the logs of these services, and returns the error to send.
///
/// We cannot rely on the connection being closed then, because a Unix user's connection stays open after the user is
/// removed.
async fn wait_until_denied(call: Call, service_names: BTreeSet<String>) -> Failure {
    let mut applied = call.replica.subscribe();
    loop {
        if let Some(reason) = call.replica.read(|state| denial_reason(state, &call.caller, &service_names)) {
            return Failure::Denied(reason);
        }
        let is_manager_running = next_change(&mut applied, |applied| applied.touches(affects_access)).await;
        if !is_manager_running {
            return Failure::Unavailable("this manager has stopped; read the logs again".into());
        }
    }
}

fn affects_access(key: &ObjectKey) -> bool {
    matches!(key, ObjectKey::Teams | ObjectKey::Operator(_))
}

/// Says why the caller may not read the logs of these services in this state. Returns `None` if the caller may.
///
/// This takes names, because the request's references may no longer resolve while their output is still being sent.
fn denial_reason(state: &State, caller: &Caller, service_names: &BTreeSet<String>) -> Option<String> {
    let caller = caller.clone().with_current_role(state);
    if caller.subject.as_deref().is_some_and(|subject| state.is_subject_removed(subject)) {
        return Some(format!("Permission denied: {} was removed", caller.identity.actor_name()));
    }
    if let Err(denial) = authorize::check(Rpc::Logs.path(), &caller) {
        return Some(denial.to_string());
    }
    let member = Member::for_caller(state, &caller)?;
    for name in service_names {
        if let Err(denial) = member.check_owns("read the output of service", name) {
            return Some(denial.to_string());
        }
    }
    None
}

/// Starts a task that collects the requested output from the workers. Returns its lines, and the names of the services
/// that they come from. Runs only on the leader.
fn collect_from_workers(context: &Context, request: v1::LogsRequest) -> Result<(Stream, BTreeSet<String>), Failure> {
    if request.references.is_empty() || request.references.len() > REFERENCES_MAX {
        return Err(Failure::invalid(format!("specify 1 to {REFERENCES_MAX} services or tasks")));
    }
    let Ok(permit) = context.tables.log_reader_permits.clone().try_acquire_owned() else {
        return Err(Failure::Unavailable("too many log streams are open; try again later".into()));
    };

    // Subscribe before reading the state, so that no new task is missed.
    let applied = context.replica.subscribe();
    let selection = context.replica.read(|state| LogSelection::resolve(state, &request.references))?;
    let service_names = selection.service_names.clone();
    let (lines, received) = mpsc::channel(QUEUED_LINES_MAX);
    let (end_sender, end_receiver) = mpsc::unbounded_channel();
    let reader = LogReader {
        context: context.clone(),
        request,
        selection,
        lines,
        end_sender,
        end_receiver,
        requested_tasks: BTreeSet::new(),
        disconnected_nodes: BTreeSet::new(),
        open_requests: BTreeMap::new(),
        _permit: permit,
    };
    tokio::spawn(reader.run(applied));
    let stop = context.stop.clone().cancelled_owned();
    Ok((ReceiverStream::new(received).take_until(stop).boxed(), service_names))
}

/// The services and tasks whose output a client has asked for.
struct LogSelection {
    services: BTreeSet<ServiceId>,
    tasks: BTreeSet<TaskId>,
    /// The names of `services`, and of the services of `tasks`.
    service_names: BTreeSet<String>,
}

impl LogSelection {
    /// Resolves each reference as a service by name or id, or else as a task.
    fn resolve(state: &State, references: &[String]) -> Result<Self, Failure> {
        let mut services = BTreeSet::new();
        let mut tasks = BTreeSet::new();
        let mut service_names = BTreeSet::new();
        for reference in references {
            if let Ok(service) = state.lookup_by_any_id_prefix().service(reference) {
                services.insert(service.id.clone());
                service_names.insert(service.spec.name.clone());
            } else if let Ok(task) = state.lookup_by_any_id_prefix().task(reference) {
                tasks.insert(task.id.clone());
                service_names.insert(service_of_task(&task.name).to_owned());
            } else {
                return Err(Failure::not_found(format!(
                    "no such task or service: {}",
                    reference.escape_default().take(80).collect::<String>()
                )));
            }
        }
        Ok(Self { services, tasks, service_names })
    }

    /// The selected tasks whose logs we should request now: those that have started and are not in `requested_tasks`. A
    /// worker has no logs for a task that has not started.
    fn new_tasks<'a>(
        &'a self,
        state: &'a State,
        requested_tasks: &'a BTreeSet<TaskId>,
    ) -> impl Iterator<Item = &'a Task> {
        let service_tasks = self.services.iter().flat_map(|service| state.tasks_of(service));
        let named_tasks = self.tasks.iter().filter_map(|task| state.tasks().get(task));
        let tasks = service_tasks.chain(named_tasks);
        tasks.filter(|task| task.node.is_some() && has_started(task) && !requested_tasks.contains(&task.id))
    }

    /// Whether at least one of the selected services and tasks still exists.
    fn any_exists(&self, state: &State) -> bool {
        self.services.iter().any(|service| state.services().contains_key(service))
            || self.tasks.iter().any(|task| state.tasks().contains_key(task))
    }
}

/// Whether the task's program has started. A task with a health check is not `Running` until the check has passed, but
/// it has a health status as soon as its program runs.
fn has_started(task: &Task) -> bool {
    task.status.state >= TaskState::Running || !task.status.health.is_empty()
}

/// Collects the output for one client, by sending log requests to the workers that run the selected tasks.
struct LogReader {
    context: Context,
    request: v1::LogsRequest,
    selection: LogSelection,
    lines: LineSender,
    /// When a log request to a worker ends, its id and the way it ended are sent here. They arrive on `end_receiver`.
    end_sender: mpsc::UnboundedSender<(String, LogRequestEnd)>,
    end_receiver: mpsc::UnboundedReceiver<(String, LogRequestEnd)>,
    requested_tasks: BTreeSet<TaskId>,
    /// Workers that were disconnected, so that their output is missing.
    disconnected_nodes: BTreeSet<NodeId>,
    /// The requests to workers that have not ended, by their ids.
    open_requests: BTreeMap<String, OpenRequest>,
    /// Held for as long as this reader exists, to limit the number of concurrent log streams.
    _permit: OwnedSemaphorePermit,
}

struct OpenRequest {
    node: NodeId,
    /// The names of the requested tasks, by their ids.
    tasks: BTreeMap<String, String>,
    /// The worker must start its answer before this time.
    deadline: Instant,
}

impl Drop for LogReader {
    fn drop(&mut self) {
        for id in self.open_requests.keys() {
            self.context.tables.logs.cancel_request(id);
        }
    }
}

impl LogReader {
    /// Runs until all output is sent, the client disconnects or this manager no longer leads. If a disconnected worker
    /// comes back, ends the stream with an error that makes the client ask again. The client skips the lines that it
    /// already has.
    async fn run(mut self, mut applied: broadcast::Receiver<Arc<Applied>>) {
        let mut leadership = self.context.leadership.clone();
        let stop = self.context.stop.clone();
        let logs = self.context.tables.logs.clone();
        self.request_new_tasks().await;
        while self.request.follow || !self.open_requests.is_empty() {
            let deadline = self.open_requests.values().map(|request| request.deadline).min();
            tokio::select! {
                biased;
                () = self.lines.closed() => return,
                () = stop.cancelled() => return,
                () = leadership.wait_for(|leadership| !leadership.leads_here).map(drop) => {
                    return self.end_with_retry("the leader has changed; read the logs again").await;
                }
                () = logs.wait_for_any_worker(&self.disconnected_nodes),
                    if self.request.follow && !self.disconnected_nodes.is_empty() =>
                {
                    return self.end_with_retry("a worker has reconnected; read the logs again").await;
                }
                Some((id, end)) = self.end_receiver.recv() => self.close_request(&id, end).await,
                () = tokio::time::sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {
                    self.expire_requests().await;
                }
                is_manager_running = wait_for_task_change(&mut applied), if self.request.follow => {
                    let still_exists = self.context.replica.read(|state| self.selection.any_exists(state));
                    let is_finished = !still_exists && self.open_requests.is_empty();
                    if !is_manager_running || is_finished {
                        return;
                    }
                    self.request_new_tasks().await;
                }
            }
        }
    }

    /// Sends the client an error that makes it request the logs again.
    async fn end_with_retry(&self, reason: &str) {
        // Sending fails only if the client has disconnected, and then there is nobody to tell.
        let _ = self.lines.send(Err(Status::unavailable(reason))).await;
    }

    /// Sends one log request to each worker that runs selected tasks whose output has not been requested yet.
    async fn request_new_tasks(&mut self) {
        let mut by_node: BTreeMap<NodeId, BTreeMap<String, String>> = BTreeMap::new();
        self.context.replica.read(|state| {
            for task in self.selection.new_tasks(state, &self.requested_tasks) {
                if let Some(node) = &task.node {
                    let tasks = by_node.entry(node.clone()).or_default();
                    tasks.insert(task.id.to_string(), task.name.clone());
                }
            }
        });

        for (node, tasks) in by_node {
            self.requested_tasks.extend(tasks.keys().map(|id| TaskId::new(id.as_str())));
            let id = self.context.new_id();
            let log_request = v1::LogRequest {
                id: id.clone(),
                follow: self.request.follow,
                tail: self.request.tail,
                since_ms: self.request.since_ms,
                ends: self.request.ends,
                ..v1::LogRequest::default()
            };
            let open =
                OpenRequest { node: node.clone(), tasks: tasks.clone(), deadline: Instant::now() + WORKER_TIMEOUT };
            let logs = &self.context.tables.logs;
            match logs.send_request(node, tasks, log_request, self.lines.clone(), self.end_sender.clone()) {
                Ok(()) => {
                    self.open_requests.insert(id, open);
                }
                Err(LogRequestError::NotConnected) => self.report_disconnected(open, "its node is not connected").await,
                Err(LogRequestError::Busy) => self.send_notice(&open, "its node has too many open log requests").await,
            }
        }
    }

    /// Forgets a request that has ended. If the worker's connection was lost, tells the client that output is missing.
    async fn close_request(&mut self, id: &str, end: LogRequestEnd) {
        if let Some(open) = self.open_requests.remove(id)
            && end == LogRequestEnd::Interrupted
        {
            self.report_disconnected(open, "its node has disconnected").await;
        }
    }

    async fn report_disconnected(&mut self, open: OpenRequest, reason: &str) {
        self.send_notice(&open, reason).await;
        self.disconnected_nodes.insert(open.node);
    }

    /// Cancels each request that its worker has not started to answer by the deadline, and tells the client. Such a
    /// worker hangs or does not support logs. If the worker has started to answer, the deadline is lifted instead.
    async fn expire_requests(&mut self) {
        let now = Instant::now();
        let overdue_ids: Vec<String> =
            self.open_requests.iter().filter(|(_, open)| open.deadline <= now).map(|(id, _)| id.clone()).collect();
        for id in overdue_ids {
            if self.context.tables.logs.is_being_answered(&id) {
                if let Some(open) = self.open_requests.get_mut(&id) {
                    open.deadline = now + NO_TIMEOUT;
                }
                continue;
            }
            self.context.tables.logs.cancel_request(&id);
            if let Some(open) = self.open_requests.remove(&id) {
                self.send_notice(&open, "its node is not responding").await;
            }
        }
    }

    /// Tells the client why the logs of the tasks in this request are missing, with one log line per task.
    async fn send_notice(&self, open: &OpenRequest, reason: &str) {
        for (id, name) in &open.tasks {
            let line = v1::LogLine {
                task_id: id.clone(),
                at_ms: self.context.clock.now_ms(),
                // The line appears on standard error. Its number, 0, marks it as a message from the manager.
                error: true,
                text: format!("wardroom: the logs of {name} are not available: {reason}").into_bytes(),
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

/// Waits until a task or a service changes. Returns false if this manager has stopped, so that no more changes will
/// come.
async fn wait_for_task_change(applied: &mut broadcast::Receiver<Arc<Applied>>) -> bool {
    next_change(applied, |applied| applied.touches(|key| matches!(key, ObjectKey::Task(_) | ObjectKey::Service(_))))
        .await
}
