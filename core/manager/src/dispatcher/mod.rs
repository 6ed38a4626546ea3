//! Serves the workers: their sessions, assignments, reports and logs.
//!
//! A worker is identified by its certificate, not by any message. It receives only its own tasks.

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
use wardroom_state::State;
use wardroom_state::command::{Actor, Command};
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::{Node, NodeState};

use crate::auth::caller::Caller;
use crate::context::Context;
use crate::context::sessions::SessionError;
use crate::context::sessions::heartbeat_ms;
use crate::dispatcher::assignment_stream::AssignmentStream;
use crate::dispatcher::instructions::InstructionStream;
use crate::wire::error::Failure;
use crate::wire::{self, Reported};

/// Largest message with assignments, in bytes. One message contains all values of a node, so this limit is higher than
/// for other messages. Workers use the same limit.
const ASSIGNMENT_BYTES_MAX: usize = 64 * 1024 * 1024;
/// How long a worker may take to name the request that it answers.
const FIRST_BATCH_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) fn service(context: &Context) -> DispatcherServer<DispatcherHandler> {
    DispatcherServer::new(DispatcherHandler { context: context.clone() })
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(ASSIGNMENT_BYTES_MAX)
}

pub(crate) struct DispatcherHandler {
    context: Context,
}

/// A call of a worker whose session is valid.
struct SessionCall {
    node: NodeId,
    actor: Actor,
    /// Cancelled when the session ends.
    over: CancellationToken,
}

impl DispatcherHandler {
    /// The worker that calls, which must be a node of this cluster.
    fn node<T>(&self, request: &Request<T>) -> Result<(NodeId, Actor), Failure> {
        let caller = Caller::of(request);
        let node = caller.identity.node_id().map(NodeId::new);
        let known = node.filter(|node| self.context.replica.read(|state| state.nodes().contains_key(node)));
        let name = caller.identity.actor_name();
        let node = known
            .ok_or_else(|| Failure::precondition(format!("{name} is not a node of this cluster; join it first")))?;
        Ok((node, caller.actor()))
    }

    /// Turns a session error into an answer. On a manager that does not lead, the answer names the leader.
    fn refuse(&self, node: &NodeId, error: SessionError) -> Failure {
        match error {
            SessionError::NotLeading => self.not_leading(),
            SessionError::TooOften => {
                Failure::Unavailable(format!("node {node} exceeded rate limit count of registrations"))
            }
            SessionError::Unknown => Failure::invalid("the session is no longer valid; open a new one"),
        }
    }

    fn not_leading(&self) -> Failure {
        let leader = self.context.leadership.borrow().leader.clone();
        let other = leader.filter(|leader| leader.node_id != self.context.config.node_id);
        Failure::NotLeader { leader: other.map(|leader| leader.address) }
    }

    fn in_session<T>(&self, request: &Request<T>, session: &str) -> Result<SessionCall, Failure> {
        let (node, actor) = self.node(request)?;
        let heard = self.context.tables.sessions.hear(&node, session, Instant::now());
        let over = heard.map_err(|error| self.refuse(&node, error))?;
        Ok(SessionCall { node, actor, over })
    }

    /// Confirms with a quorum that this manager leads, before a worker gets any data. A leader that was disconnected or
    /// has just restarted may not know of its successor or of a revocation.
    async fn confirm(&self) -> Result<(), Failure> {
        self.context.proposer.confirm().await?;
        Ok(())
    }

    /// Builds the command for a report. Read receipts are omitted while a manager does not support them. The worker
    /// sends them again in its next session.
    fn report_command(&self, node: NodeId, reported: Reported, inventory: bool) -> Command {
        let Reported { tasks, receipts, reads, swarms, syncing } = reported;
        if !syncing.is_empty() && self.context.replica.read(State::format) >= 8 {
            return Command::ReportWithSyncing { node, tasks, receipts, reads, inventory, swarms, syncing };
        }
        if !swarms.is_empty() && self.context.replica.read(State::format) >= 7 {
            return Command::ReportWithSwarms { node, tasks, receipts, reads, inventory, swarms };
        }
        if reads.is_empty() || !self.context.replica.read(State::has_format_4) {
            return Command::Report { node, tasks, receipts, inventory };
        }
        Command::ReportWithReads { node, tasks, receipts, reads, inventory }
    }

    /// Records the node's platform and engine, for placement constraints. The number and size of entries are limited,
    /// because they go into the Raft log.
    async fn note_facts(&self, node: &NodeId, actor: &Actor, reported: &BTreeMap<String, String>) {
        let is_short = |(key, value): &(&String, &String)| key.len() + value.len() <= 256;
        let facts = reported.iter().filter(is_short).take(64);
        let facts: BTreeMap<String, String> = facts.map(|(key, value)| (key.clone(), value.clone())).collect();
        let has_changed = |state: &State| state.has_format_4() && *state.node_facts(node) != facts;
        if !self.context.replica.read(has_changed) {
            return;
        }
        let command = Command::SetNodeFacts { node: node.clone(), facts };
        if let Err(error) = self.context.proposer.propose(actor.clone(), command).await {
            tracing::warn!(%node, %error, "could not record a node's platform and engine");
        }
    }

    /// Records that the node is ready, with its hostname and version.
    async fn note(&self, node: &NodeId, actor: Actor, reported: &v1::SessionRequest) -> Result<(), Failure> {
        let known = self.context.replica.read(|state| state.nodes().get(node).cloned());
        if known.as_ref().is_some_and(|known| differs(known, reported)) {
            let command = Command::DescribeNode {
                node: node.clone(),
                hostname: reported.hostname.clone(),
                version: reported.version.clone(),
            };
            if let Err(error) = self.context.proposer.propose(actor.clone(), command).await {
                tracing::warn!(%node, %error, "could not record a node's hostname and version");
            }
        }
        self.note_facts(node, &actor, &reported.facts).await;
        if known.is_some_and(|known| known.state == NodeState::Ready && known.message.is_empty()) {
            return Ok(());
        }
        let command = Command::SetNodeState { node: node.clone(), state: NodeState::Ready, message: String::new() };
        self.context.proposer.propose(actor, command).await?;
        Ok(())
    }
}

/// Whether the hostname or version has changed. A request without a hostname has no such data.
fn differs(known: &Node, reported: &v1::SessionRequest) -> bool {
    !reported.hostname.is_empty() && (known.hostname != reported.hostname || known.version != reported.version)
}

#[tonic::async_trait]
impl Dispatcher for DispatcherHandler {
    type SessionStream = BoxStream<'static, Result<v1::SessionMessage, Status>>;
    type LogRequestsStream = BoxStream<'static, Result<v1::LogRequest, Status>>;
    type AssignmentsStream = BoxStream<'static, Result<v1::AssignmentsMessage, Status>>;

    async fn session(&self, request: Request<v1::SessionRequest>) -> Result<Response<Self::SessionStream>, Status> {
        let (node, actor) = self.node(&request)?;
        let sessions = &self.context.tables.sessions;
        sessions.admit(&node, Instant::now()).map_err(|error| self.refuse(&node, error))?;
        self.confirm().await?;
        let session_id = self.context.new_id();
        let over = sessions.register(&node, &session_id, Instant::now()).map_err(|error| self.refuse(&node, error))?;
        if let Err(failure) = self.note(&node, actor, request.get_ref()).await {
            sessions.drop_node(&node);
            return Err(failure.into());
        }
        let context = self.context.clone();
        let stop = self.context.stop.clone();
        let messages = InstructionStream::open(context, node, session_id, over);
        Ok(Response::new(messages.take_until(stop.cancelled_owned()).boxed()))
    }

    async fn heartbeat(
        &self,
        request: Request<v1::HeartbeatRequest>,
    ) -> Result<Response<v1::HeartbeatResponse>, Status> {
        self.in_session(&request, &request.get_ref().session_id)?;
        let period_ms = self.context.replica.read(heartbeat_ms);
        // Varies the period by up to 10 %, so that workers that registered together spread out.
        let jitter = self.context.random.next_u64() % (period_ms / 5).max(1);
        Ok(Response::new(v1::HeartbeatResponse { period_ms: period_ms - period_ms / 10 + jitter }))
    }

    async fn assignments(
        &self,
        request: Request<v1::AssignmentsRequest>,
    ) -> Result<Response<Self::AssignmentsStream>, Status> {
        let SessionCall { node, over, .. } = self.in_session(&request, &request.get_ref().session_id)?;
        // Confirm the leader again, because the complete message must be based on the current state.
        self.confirm().await?;
        let request = request.into_inner();
        let inventoried = self.context.tables.sessions.inventoried(&node, &request.session_id);
        let inventoried = inventoried.map_err(|error| self.refuse(&node, error))?;
        let feed = AssignmentStream::open(self.context.clone(), node, over, inventoried, &request.transit_key);
        let feed = feed.map_err(|error| Failure::invalid(error.to_string()))?;
        Ok(Response::new(feed.boxed()))
    }

    async fn log_requests(
        &self,
        request: Request<v1::LogRequestsRequest>,
    ) -> Result<Response<Self::LogRequestsStream>, Status> {
        let SessionCall { node, over, .. } = self.in_session(&request, &request.get_ref().session_id)?;
        let session = request.into_inner().session_id;
        let requests = self.context.tables.logs.requests(node, session, over);
        let stop = self.context.stop.clone().cancelled_owned();
        Ok(Response::new(requests.take_until(stop).boxed()))
    }

    async fn publish_logs(
        &self,
        request: Request<Streaming<v1::LogBatch>>,
    ) -> Result<Response<v1::PublishLogsResponse>, Status> {
        let (node, _) = self.node(&request)?;
        let mut batches = request.into_inner();
        let first = tokio::time::timeout(FIRST_BATCH_TIMEOUT, batches.message()).await;
        let first = first
            .map_err(|_elapsed| Status::deadline_exceeded("no log lines arrived in time; open a new stream"))??;
        let first = first.ok_or_else(|| Failure::invalid("the first batch is missing; it must specify its request"))?;
        let heard = self.context.tables.sessions.hear(&node, &first.session_id, Instant::now());
        let over = heard.map_err(|error| self.refuse(&node, error))?;
        self.context.tables.logs.publish(&node, first, batches, over).await?;
        Ok(Response::new(v1::PublishLogsResponse {}))
    }

    async fn report(&self, request: Request<v1::ReportRequest>) -> Result<Response<v1::ReportResponse>, Status> {
        let SessionCall { node, actor, .. } = self.in_session(&request, &request.get_ref().session_id)?;
        let report = request.into_inner();
        let session = report.session_id.clone();
        let inventory = report.inventory;
        if report.tasks.is_empty() && report.receipts.is_empty() && report.reads.is_empty() && !inventory {
            return Ok(Response::new(v1::ReportResponse { index: self.context.replica.index() }));
        }
        let mut reported = wire::report(report, self.context.now_ms())?;
        if inventory {
            self.context.replica.read(|state| lost_versions::leave_out(state, &node, &mut reported));
        }
        let command = self.report_command(node.clone(), reported, inventory);
        let committed = self.context.proposer.propose(actor, command).await.map_err(Failure::from)?;
        if inventory {
            self.context.tables.sessions.note_inventory(&node, &session);
        }
        Ok(Response::new(v1::ReportResponse { index: committed.index }))
    }
}
