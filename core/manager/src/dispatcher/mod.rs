//! Serves the workers: their sessions, assignments, reports and logs.
//!
//! A worker is identified by its certificate, never by the content of a message. It receives only its own tasks.

mod assignment_stream;
mod assignments;
#[cfg(test)]
mod assignments_tests;
mod delivery;
mod instructions;
mod lost_versions;
pub(crate) mod wakeups;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};
use wardroom_api::channel::MESSAGE_BYTES_MAX;
use wardroom_api::v1;
use wardroom_api::v1::dispatcher_server::{Dispatcher, DispatcherServer};
use wardroom_state::Feature;
use wardroom_state::command::{Actor, Command};
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::{Node, NodeState};

use crate::auth::caller::Caller;
use crate::auth::own_node::own_node;
use crate::context::Context;
use crate::context::sessions::SessionError;
use crate::context::sessions::heartbeat_ms;
use crate::dispatcher::assignment_stream::AssignmentStream;
use crate::dispatcher::instructions::InstructionStream;
use crate::wire::error::Failure;
use crate::wire::{self, WorkerReport};

/// The maximum size of a message with assignments. One message contains all values of a node, so this limit is higher
/// than for other messages. Workers use the same limit.
const ASSIGNMENT_BYTES_MAX: usize = 64 * 1024 * 1024;
/// How long a worker may take to send the first batch of a log stream, which identifies the request that it answers.
const FIRST_BATCH_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of key-value pairs about a node's platform and container engine that are stored in the cluster
/// state.
const NODE_INFO_ENTRIES_MAX: usize = 64;
/// The maximum size of one key-value pair about a node's platform or container engine, key and value together.
const NODE_INFO_ENTRY_BYTES_MAX: usize = 256;

pub(crate) fn service(context: &Context) -> DispatcherServer<DispatcherHandler> {
    DispatcherServer::new(DispatcherHandler { context: context.clone() })
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(ASSIGNMENT_BYTES_MAX)
}

pub(crate) struct DispatcherHandler {
    context: Context,
}

/// What is known about a gRPC call from a worker once its session id has been checked.
struct SessionCall {
    node: NodeId,
    actor: Actor,
    /// Cancelled when the session ends.
    session_end_token: CancellationToken,
}

impl DispatcherHandler {
    /// Identifies the node that makes the call. Fails if the caller is not a node of this cluster.
    fn calling_node<T>(&self, request: &Request<T>) -> Result<(NodeId, Actor), Failure> {
        let caller = Caller::from_request(request);
        let node = self.context.replica.read(|state| own_node(state, &caller).map(|node| node.id.clone()));
        Ok((node.map_err(|error| Failure::precondition(error.to_string()))?, caller.actor()))
    }

    /// Records a node that joined after the backup from which the cluster was restored, because its tasks keep their
    /// values. Only a confirmed leader may call this: a follower may not have heard of a new node yet.
    async fn record_if_unknown(&self, node: &NodeId, request: &Request<v1::SessionRequest>) {
        let needs_record = self.context.replica.read(|state| {
            let is_recorded = state.nodes().contains_key(node) || state.suspect_machines().contains_key(node);
            !is_recorded && !state.is_subject_removed(node.as_str()) && state.supports(Feature::UNKNOWN_NODES)
        });
        if needs_record {
            let command = Command::NoteUnknownNode { node: node.clone(), hostname: request.get_ref().hostname.clone() };
            if let Err(error) = self.context.proposer.propose(Caller::from_request(request).actor(), command).await {
                tracing::warn!(%node, %error, "could not record an unknown node");
            }
        }
    }

    /// Converts a session error to the error that the worker receives.
    fn session_failure(&self, node: &NodeId, error: SessionError) -> Failure {
        match error {
            SessionError::NotLeading => Failure::NotLeader { leader: self.address_of_other_leader() },
            SessionError::RateLimited => {
                Failure::Unavailable(format!("node {node} exceeded rate limit count of registrations"))
            }
            SessionError::UnknownSession => Failure::invalid("the session is no longer valid; open a new one"),
        }
    }

    /// The address of the leader, if it is known and is not this manager.
    fn address_of_other_leader(&self) -> Option<String> {
        let leader = self.context.leadership.borrow().leader.clone()?;
        (leader.node_id != self.context.config.node_id).then_some(leader.address)
    }

    /// Checks that `session_id` is the calling node's current session. The call counts as a heartbeat.
    fn check_session<T>(&self, request: &Request<T>, session_id: &str) -> Result<SessionCall, Failure> {
        let (node, actor) = self.calling_node(request)?;
        let session_end_token = self.record_heartbeat(&node, session_id)?;
        Ok(SessionCall { node, actor, session_end_token })
    }

    /// Records a heartbeat in the node's session. Returns the token that is cancelled when that session ends.
    fn record_heartbeat(&self, node: &NodeId, session_id: &str) -> Result<CancellationToken, Failure> {
        let result = self.context.tables.sessions.record_heartbeat(node, session_id, Instant::now());
        result.map_err(|error| self.session_failure(node, error))
    }

    /// Confirms with a quorum that this manager leads, before a worker gets any data. A leader that was disconnected or
    /// has just restarted may not know of its successor or of a revocation.
    async fn confirm_leadership(&self) -> Result<(), Failure> {
        self.context.proposer.confirm_leadership().await?;
        Ok(())
    }

    /// Builds the Raft command that stores a worker's report. `inventory` says whether the report lists all of the
    /// worker's files, and not only the changes.
    ///
    /// While the cluster state still has an older format, the parts of the report that this format cannot store are
    /// omitted. The worker sends them again in its next session.
    fn report_command(&self, node: NodeId, report: WorkerReport, inventory: bool) -> Command {
        let WorkerReport { tasks, receipts, reads, swarms, syncing, memory } = report;
        if !memory.is_empty() && self.context.replica.read(|state| state.supports(Feature::MEMORY_COPIES)) {
            return Command::ReportWithMemory { node, tasks, receipts, reads, inventory, swarms, syncing, memory };
        }
        if !syncing.is_empty() && self.context.replica.read(|state| state.supports(Feature::SYNCING_REPORTS)) {
            return Command::ReportWithSyncing { node, tasks, receipts, reads, inventory, swarms, syncing };
        }
        if !swarms.is_empty() && self.context.replica.read(|state| state.supports(Feature::SWARM_REPORTS)) {
            return Command::ReportWithSwarms { node, tasks, receipts, reads, inventory, swarms };
        }
        if !reads.is_empty() && self.context.replica.read(|state| state.supports(Feature::READS)) {
            return Command::ReportWithReads { node, tasks, receipts, reads, inventory };
        }
        Command::Report { node, tasks, receipts, inventory }
    }

    /// Records the node's platform and engine for placement constraints, if they have changed and the cluster's
    /// format can store them. They include its boot id, which must be stored before any report of that boot.
    async fn record_node_info(
        &self,
        node: &NodeId,
        actor: &Actor,
        reported_info: &BTreeMap<String, String>,
    ) -> Result<(), Failure> {
        let info: BTreeMap<String, String> = reported_info
            .iter()
            .filter(|(key, value)| key.len() + value.len() <= NODE_INFO_ENTRY_BYTES_MAX)
            .take(NODE_INFO_ENTRIES_MAX)
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect();
        let has_changed =
            self.context.replica.read(|state| state.supports(Feature::NODE_INFO) && *state.node_info(node) != info);
        if has_changed {
            self.context.proposer.propose(actor.clone(), Command::SetNodeInfo { node: node.clone(), info }).await?;
        }
        Ok(())
    }

    /// Records what a node reports about itself when it opens a session, and marks the node as ready.
    async fn record_registration(
        &self,
        node: &NodeId,
        actor: Actor,
        request: &v1::SessionRequest,
    ) -> Result<(), Failure> {
        let stored_node = self.context.replica.read(|state| state.nodes().get(node).cloned());
        if stored_node.as_ref().is_some_and(|stored| has_new_hostname_or_version(stored, request)) {
            let command = Command::DescribeNode {
                node: node.clone(),
                hostname: request.hostname.clone(),
                version: request.version.clone(),
            };
            if let Err(error) = self.context.proposer.propose(actor.clone(), command).await {
                tracing::warn!(%node, %error, "could not record a node's hostname and version");
            }
        }
        self.record_node_info(node, &actor, &request.attributes).await?;

        let is_ready = stored_node.is_some_and(|stored| stored.state == NodeState::Ready && stored.message.is_empty());
        if !is_ready {
            let command = Command::SetNodeState { node: node.clone(), state: NodeState::Ready, message: String::new() };
            self.context.proposer.propose(actor, command).await?;
        }
        Ok(())
    }
}

/// Whether the node reports another hostname or software version than the cluster state has stored for it. Returns
/// `false` if the request has no hostname.
fn has_new_hostname_or_version(stored: &Node, request: &v1::SessionRequest) -> bool {
    !request.hostname.is_empty() && (stored.hostname != request.hostname || stored.version != request.version)
}

#[tonic::async_trait]
impl Dispatcher for DispatcherHandler {
    type SessionStream = BoxStream<'static, Result<v1::SessionMessage, Status>>;
    type LogRequestsStream = BoxStream<'static, Result<v1::LogRequest, Status>>;
    type AssignmentsStream = BoxStream<'static, Result<v1::AssignmentsMessage, Status>>;

    async fn session(&self, request: Request<v1::SessionRequest>) -> Result<Response<Self::SessionStream>, Status> {
        let Some(node) = Caller::from_request(&request).identity.node_id().map(NodeId::new) else {
            return Err(Failure::precondition("only a node can open a session").into());
        };
        let sessions = &self.context.tables.sessions;
        // Apply the node's rate limit before asking a quorum.
        sessions.admit_registration(&node, Instant::now()).map_err(|error| self.session_failure(&node, error))?;
        self.confirm_leadership().await?;
        // A new cluster elects its leader before it lists its first nodes. They must not be taken for unknown ones.
        // A restored one would replace a worker's newer values with those of the backup.
        if self.context.replica.read(|state| state.cluster().is_none()) || self.context.is_new_cluster_uncommitted() {
            return Err(Failure::Unavailable("the cluster is still being created; try again".to_owned()).into());
        }
        self.record_if_unknown(&node, &request).await;
        let (node, actor) = self.calling_node(&request)?;

        let session_id = self.context.new_id();
        let session_end_token = sessions
            .register(&node, &session_id, Instant::now())
            .map_err(|error| self.session_failure(&node, error))?;
        if let Err(failure) = self.record_registration(&node, actor, request.get_ref()).await {
            sessions.end_session(&node);
            return Err(failure.into());
        }

        let messages = InstructionStream::open(self.context.clone(), node, session_id, session_end_token);
        let manager_stopped = self.context.stop.clone().cancelled_owned();
        Ok(Response::new(messages.take_until(manager_stopped).boxed()))
    }

    async fn heartbeat(
        &self,
        request: Request<v1::HeartbeatRequest>,
    ) -> Result<Response<v1::HeartbeatResponse>, Status> {
        self.check_session(&request, &request.get_ref().session_id)?;
        let period_ms = self.context.replica.read(heartbeat_ms);
        // Vary the period by up to 10% in either direction, so that workers that registered together spread out.
        let shortest_period_ms = period_ms - period_ms / 10;
        let jitter_range_ms = (period_ms / 5).max(1);
        let jitter_ms = self.context.random.next_u64() % jitter_range_ms;
        Ok(Response::new(v1::HeartbeatResponse { period_ms: shortest_period_ms + jitter_ms }))
    }

    async fn assignments(
        &self,
        request: Request<v1::AssignmentsRequest>,
    ) -> Result<Response<Self::AssignmentsStream>, Status> {
        let SessionCall { node, session_end_token, .. } =
            self.check_session(&request, &request.get_ref().session_id)?;
        // The first message contains all of the worker's values, so it must be based on the current state.
        self.confirm_leadership().await?;

        if self.context.replica.read(|state| state.is_worker_suspended(&node)) {
            // The worker then opens a new session, whose inventory is compared with the state of that time.
            let resumed = lost_versions::wait_while_suspended(self.context.clone(), node, session_end_token);
            return Ok(Response::new(futures_util::stream::pending().take_until(resumed).boxed()));
        }

        let request = request.into_inner();
        let sessions = &self.context.tables.sessions;
        let has_reported_its_files = sessions
            .watch_inventory_applied(&node, &request.session_id)
            .map_err(|error| self.session_failure(&node, error))?;
        let messages = AssignmentStream::open(
            self.context.clone(),
            node,
            session_end_token,
            has_reported_its_files,
            &request.transit_key,
        )
        .map_err(|error| Failure::invalid(error.to_string()))?;
        Ok(Response::new(messages.boxed()))
    }

    async fn log_requests(
        &self,
        request: Request<v1::LogRequestsRequest>,
    ) -> Result<Response<Self::LogRequestsStream>, Status> {
        let SessionCall { node, session_end_token, .. } =
            self.check_session(&request, &request.get_ref().session_id)?;
        let requests = self.context.tables.logs.connect_worker(node, session_end_token);
        let manager_stopped = self.context.stop.clone().cancelled_owned();
        Ok(Response::new(requests.take_until(manager_stopped).boxed()))
    }

    async fn publish_logs(
        &self,
        request: Request<Streaming<v1::LogBatch>>,
    ) -> Result<Response<v1::PublishLogsResponse>, Status> {
        let (node, _) = self.calling_node(&request)?;
        let mut batches = request.into_inner();
        let Ok(first_message) = tokio::time::timeout(FIRST_BATCH_TIMEOUT, batches.message()).await else {
            return Err(Status::deadline_exceeded("no log lines arrived in time; open a new stream"));
        };
        let Some(first_batch) = first_message? else {
            return Err(Failure::invalid("the first batch is missing; it must specify its request").into());
        };

        let session_end_token = self.record_heartbeat(&node, &first_batch.session_id)?;
        self.context.tables.logs.publish(&node, first_batch, batches, session_end_token).await?;
        Ok(Response::new(v1::PublishLogsResponse {}))
    }

    async fn report(&self, request: Request<v1::ReportRequest>) -> Result<Response<v1::ReportResponse>, Status> {
        let SessionCall { node, actor, .. } = self.check_session(&request, &request.get_ref().session_id)?;
        let message = request.into_inner();
        let session_id = message.session_id.clone();
        let is_inventory = message.inventory;
        let is_empty = message.tasks.is_empty()
            && message.receipts.is_empty()
            && message.reads.is_empty()
            && message.memory.is_empty();
        // An empty report can be skipped, unless it is an inventory (the full list of the worker's files). An empty
        // inventory says that the worker has no files, which has to be recorded.
        if is_empty && !is_inventory {
            return Ok(Response::new(v1::ReportResponse { index: self.context.replica.index() }));
        }

        let mut report = wire::report_from_proto(message, self.context.now_ms())?;
        if is_inventory {
            self.context.replica.read(|state| lost_versions::remove_from_inventory(state, &node, &mut report));
        }
        let command = self.report_command(node.clone(), report, is_inventory);
        let committed = self.context.proposer.propose(actor, command).await.map_err(Failure::from)?;
        if is_inventory {
            self.context.tables.sessions.mark_inventory_applied(&node, &session_id);
        }
        Ok(Response::new(v1::ReportResponse { index: committed.index }))
    }
}
