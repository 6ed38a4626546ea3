//! Keeps one session with the leading manager open, and opens it again whenever it breaks.
//!
//! ```text
//! worker                                leader
//!   │ ── Session(hostname, version) ────> │  id, heartbeat, managers, instructions
//!   │ ── Assignments(id) ───────────────> │  complete, then incremental ...
//!   │ ── Report(inventory) ─────────────> │  everything held, then changes
//!   │ ── Heartbeat(id) ──── every n ────> │
//! ```
//!
//! While no manager answers, tasks continue unchanged. The folder has what only a session uses: the choice of a
//! manager, the conversion of its messages, and the sending of logs.

mod log_sender;
mod manager_selection;
mod wire;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};
use wardroom_api::channel::{CALL_DEADLINE, dispatcher, request};
use wardroom_api::v1::dispatcher_client::DispatcherClient;
use wardroom_api::v1::{
    self, AssignmentsMessage, AssignmentsRequest, HeartbeatRequest, SessionMessage, SessionRequest,
};
use wardroom_api::{CallError, Cause, Net};
use wardroom_ca::{NodeTls, Role};
use wardroom_keys::{Random, TransitError};

pub(crate) use self::manager_selection::Managers;
use self::manager_selection::{Next, PARALLEL_TRY_DELAY};
use self::wire::AssignmentsReader;
use crate::assignments::{Assignments, Gap};
use crate::config::AgentConfig;
use crate::manager_client::{CallFailure, connect};
use crate::report::Ledger;
use crate::task::Shared;
use crate::worker::Worker;

/// The metadata key in which a manager that does not lead names the leader.
const LEADER: &str = "wardroom-leader";
/// The limit is higher than for other messages, because one complete assignment contains all values of a node.
const ASSIGNMENT_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The pause between two reports, so that several changes go into one proposal.
const REPORT_PAUSE: Duration = Duration::from_millis(10);
/// How long to wait for the container engine's facts.
const ENGINE_TIMEOUT: Duration = Duration::from_millis(500);
const HEARTBEAT_MIN: Duration = Duration::from_millis(50);

pub(crate) type Client = DispatcherClient<Channel>;

/// A worker, and what it needs to reach its managers.
pub(crate) struct SessionKeeper {
    pub config: AgentConfig,
    pub net: Arc<dyn Net>,
    pub tls: NodeTls,
    pub random: Arc<dyn Random>,
    pub worker: Mutex<Worker>,
    pub shared: Shared,
    pub managers: Mutex<Managers>,
    /// Connections to managers that do not lead, while this worker looks for the leader. It asks them again over the
    /// same connection, because thousands of workers may look at the same time, and each TLS handshake costs the
    /// managers more than the question.
    pub followers: Mutex<BTreeMap<String, Channel>>,
    /// The manager that this worker has a session with.
    pub served_by: watch::Sender<Option<String>>,
    pub instructions: watch::Sender<Instructions>,
}

/// Why a session could not be opened, or has ended.
enum SessionEnd {
    /// With the leader's address, if the manager knows it.
    NotLeader(Option<String>),
    Broken(SessionError),
    /// This node was removed from the cluster. Contains the manager's message.
    Removed(String),
}

#[derive(Debug, thiserror::Error)]
enum SessionError {
    #[error(transparent)]
    Connect(CallFailure),
    #[error(transparent)]
    Call(CallError),
    #[error("no response in time")]
    Timeout,
    #[error("the manager closed the session immediately")]
    EndedAtOnce,
    #[error("the manager closed the session")]
    Ended,
    #[error("the manager closed the assignment stream")]
    AssignmentsEnded,
    #[error("a lease expired because the manager did not respond")]
    LeaseExpired,
    #[error(transparent)]
    Transit(TransitError),
    #[error(transparent)]
    Gap(Gap),
}

impl From<SessionError> for SessionEnd {
    fn from(error: SessionError) -> Self {
        Self::Broken(error)
    }
}

impl From<Status> for SessionEnd {
    fn from(status: Status) -> Self {
        if let Some(message) = removal(&status) {
            return Self::Removed(message);
        }
        let leader = status.metadata().get(LEADER).and_then(|leader| leader.to_str().ok()).map(ToOwned::to_owned);
        match (status.code(), leader) {
            (_, Some(leader)) => Self::NotLeader(Some(leader)),
            (Code::FailedPrecondition, None) => Self::NotLeader(None),
            _ => SessionError::Call(status.into()).into(),
        }
    }
}

/// The latest instructions for this node. They stay valid while no manager can be reached.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Instructions {
    /// The role this node should have, if it differs from the role in its certificate. The node must then request a new
    /// certificate. `None` before the first session.
    pub desired_role: Option<Role>,
    /// All trusted root certificates in PEM, newest first. Empty before the first session.
    pub roots_pem: String,
    /// Whether a new certificate must be requested, because the root that issued the current one is being replaced.
    pub renew: bool,
    /// `host:port` of the managers' TLS ports, the leader's first. Before the first session, the addresses from the
    /// configuration.
    pub managers: Vec<String>,
    /// The manager's message, if this node was removed from the cluster. No task runs and no secret is held any more.
    pub removed: Option<String>,
}

impl Instructions {
    /// Applies a message to a node whose certificate has `role`. Returns whether anything changed.
    pub(crate) fn take(&mut self, message: &SessionMessage, role: Role) -> bool {
        let before = self.clone();
        let desired = match message.desired_role() {
            v1::Role::Manager => Some(Role::Manager),
            v1::Role::Worker => Some(Role::Worker),
            v1::Role::Unspecified => None,
        };
        self.desired_role = desired.filter(|desired| *desired != role);
        self.renew = message.renew;
        // Fields that the message leaves out keep their value.
        if !message.roots_pem.is_empty() {
            self.roots_pem.clone_from(&message.roots_pem);
        }
        if !message.managers.is_empty() {
            self.managers.clone_from(&message.managers);
        }
        *self != before
    }
}

/// The manager's message, if it means that this node was removed.
pub fn removal(status: &tonic::Status) -> Option<String> {
    let is_removal = CallError::from(status.clone()).cause() == Some(Cause::NodeRemoved);
    is_removal.then(|| status.message().to_owned())
}

struct Opened {
    client: Client,
    first: SessionMessage,
    messages: Streaming<SessionMessage>,
    assignments: Streaming<AssignmentsMessage>,
    reader: AssignmentsReader,
}

impl SessionKeeper {
    /// Keeps a session open until this node is removed from the cluster. Returns the manager's message about that.
    pub(crate) async fn keep(&self) -> String {
        *self.managers.lock() = Managers::new(self.config.managers.clone());
        let mut attempts = FuturesUnordered::new();
        loop {
            let next = self.managers.lock().next(&*self.random);
            let wait = match next {
                Next::Try(address) => {
                    attempts.push(async move {
                        let opened = self.open(&address).await;
                        (address, opened)
                    });
                    PARALLEL_TRY_DELAY
                }
                Next::Wait(wait) => wait,
            };
            let Ok((address, opened)) = timeout(wait, first(&mut attempts)).await else {
                continue;
            };
            let end = match opened {
                Ok(opened) => {
                    attempts.clear();
                    self.followers.lock().clear();
                    self.managers.lock().opened();
                    self.session(opened, &address).await
                }
                Err(end) => end,
            };
            match end {
                SessionEnd::NotLeader(leader) => {
                    tracing::debug!(manager = address, ?leader, "this manager is not the leader");
                    self.managers.lock().follows(&address, leader);
                }
                SessionEnd::Broken(error) => {
                    let reason = error.to_string();
                    tracing::info!(manager = address, reason, "the session with this manager failed or ended");
                    self.managers.lock().lost(&address);
                }
                SessionEnd::Removed(message) => return message,
            }
        }
    }

    async fn open(&self, address: &str) -> Result<Opened, SessionEnd> {
        let known = self.followers.lock().remove(address);
        let channel = if let Some(channel) = known {
            channel
        } else {
            let connected = connect(&*self.net, &self.tls, address).await;
            connected.map_err(SessionError::Connect)?
        };
        let opened = self.open_over(channel.clone()).await;
        if let Err(SessionEnd::NotLeader(_)) = opened {
            self.followers.lock().insert(address.to_owned(), channel);
        }
        opened
    }

    async fn open_over(&self, channel: Channel) -> Result<Opened, SessionEnd> {
        let mut client = dispatcher(channel).max_decoding_message_size(ASSIGNMENT_BYTES_MAX);
        let request = SessionRequest {
            hostname: self.config.hostname.clone(),
            version: self.config.version.clone(),
            facts: self.facts().await,
        };
        let mut messages = with_timeout(CALL_DEADLINE, client.session(request)).await?.into_inner();
        let first = with_timeout(CALL_DEADLINE, messages.message()).await?;
        let first = first.ok_or(SessionError::EndedAtOnce)?;
        let session_id = first.session_id.clone();
        let (reader, transit_key) = AssignmentsReader::new(&*self.random);
        let request = AssignmentsRequest { session_id, transit_key };
        let assignments = with_timeout(CALL_DEADLINE, client.assignments(request)).await?.into_inner();
        Ok(Opened { client, first, messages, assignments, reader })
    }

    /// Facts for placement constraints. If the engine is slow, they are asked for again with the next session.
    async fn facts(&self) -> BTreeMap<String, String> {
        let facts = async { Some(self.shared.executors.container.as_ref()?.facts().await) };
        let facts = timeout(ENGINE_TIMEOUT, facts).await.ok().flatten().unwrap_or_default();
        let architecture = match std::env::consts::ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        };
        let platform = [("platform.os", std::env::consts::OS), ("platform.arch", architecture)];
        let platform = platform.map(|(name, value)| (name.to_owned(), value.to_owned()));
        facts.into_iter().chain(platform).chain(self.config.facts.clone()).collect()
    }

    async fn session(&self, opened: Opened, address: &str) -> SessionEnd {
        let Opened { client, first, messages, assignments, reader } = opened;
        let id = &first.session_id;
        self.apply_instructions(&first);
        self.shared.outbox.change(Ledger::begin_session);
        self.served_by.send_replace(Some(address.to_owned()));
        let period = Duration::from_millis(first.heartbeat_ms);
        let Err(end) = tokio::select! {
            biased;
            end = self.follow(messages) => end,
            // Report before anything is received, because the current state fits into one inventory.
            end = self.report(client.clone(), id, address) => end,
            end = self.receive(assignments, reader) => end,
            end = self.send_heartbeats(client.clone(), id, period) => end,
            never = log_sender::serve(self, &client, id, address) => match never {},
        };
        self.closed();
        end
    }

    fn closed(&self) {
        self.served_by.send_replace(None);
        self.shared.outbox.change(Ledger::requeue_in_flight);
        self.worker.lock().assignments.disconnected();
    }

    /// Cleans up after a panic in the session, which may have interrupted the worker while it applied a message. All of
    /// the next message is applied.
    pub(crate) fn recover(&self) {
        self.closed();
        self.worker.lock().assignments = Assignments::default();
    }

    /// Receives instructions for this node. The manager ends the stream when it no longer leads.
    async fn follow(&self, mut sessions: Streaming<SessionMessage>) -> Result<Infallible, SessionEnd> {
        loop {
            let message = sessions.message().await?;
            self.apply_instructions(&message.ok_or(SessionError::Ended)?);
        }
    }

    fn apply_instructions(&self, message: &SessionMessage) {
        self.managers.lock().learn(&message.managers);
        let role = self.tls.identity().role;
        self.instructions.send_if_modified(|instructions| instructions.take(message, role));
    }

    async fn receive(
        &self,
        mut assignments: Streaming<AssignmentsMessage>,
        mut reader: AssignmentsReader,
    ) -> Result<Infallible, SessionEnd> {
        let mut leases = self.worker.lock().leases.subscribe();
        loop {
            let message = tokio::select! {
                biased;
                message = assignments.message() => message?,
                // The manager assumes that this worker has everything, so only a new session brings the missing value.
                _ = leases.wait_for(|leases| leases.any_expired), if reader.is_complete() => {
                    return Err(SessionError::LeaseExpired.into());
                }
            };
            let message = message.ok_or(SessionError::AssignmentsEnded)?;
            let incoming = reader.read(message).map_err(SessionError::Transit)?;
            self.worker.lock().apply(incoming).map_err(SessionError::Gap)?;
        }
    }

    async fn report(&self, mut client: Client, id: &str, address: &str) -> Result<Infallible, SessionEnd> {
        loop {
            let report = self.shared.outbox.next(id).await;
            let sent_at = Instant::now();
            with_timeout(CALL_DEADLINE, client.report(request(report, CALL_DEADLINE))).await?;
            self.shared.values.renew_leases(sent_at);
            self.managers.lock().served(address);
            self.shared.outbox.change(Ledger::acknowledge);
            sleep(REPORT_PAUSE).await;
        }
    }

    async fn send_heartbeats(&self, mut client: Client, id: &str, first: Duration) -> Result<Infallible, SessionEnd> {
        let mut leases = self.worker.lock().leases.subscribe();
        let mut period = first;
        let mut last = Instant::now();
        loop {
            // Send more heartbeats than the manager asks for if a lease is short: three must fit into the shortest one.
            let pause = leases.borrow_and_update().shortest.map_or(period, |lease| period.min(lease / 3));
            tokio::select! {
                biased;
                () = sleep_until(last + pause.max(HEARTBEAT_MIN)) => {}
                Ok(()) = leases.changed() => continue,
            }
            last = Instant::now();
            // The manager marks this node as down after three missed heartbeats. Here, one unanswered heartbeat ends
            // the session.
            let deadline = period.max(Duration::from_secs(1));
            let heartbeat = request(HeartbeatRequest { session_id: id.to_owned() }, deadline);
            let response = with_timeout(deadline, client.heartbeat(heartbeat)).await?.into_inner();
            self.shared.values.renew_leases(last);
            if response.period_ms > 0 {
                period = Duration::from_millis(response.period_ms);
            }
        }
    }
}

async fn with_timeout<T>(limit: Duration, call: impl Future<Output = Result<T, Status>>) -> Result<T, SessionEnd> {
    timeout(limit, call).await.map_err(|_elapsed| SessionError::Timeout)?.map_err(SessionEnd::from)
}

/// Returns the first attempt that ends. Waits forever if there are none.
async fn first<F: Future>(attempts: &mut FuturesUnordered<F>) -> F::Output {
    match attempts.next().await {
        Some(ended) => ended,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_role_is_requested_only_if_it_differs_from_the_certificate() {
        let mut instructions = Instructions::default();
        let message = |role: v1::Role| SessionMessage { desired_role: role as i32, ..Default::default() };
        assert!(instructions.take(&message(v1::Role::Manager), Role::Worker));
        assert_eq!(instructions.desired_role, Some(Role::Manager));
        assert!(!instructions.take(&message(v1::Role::Manager), Role::Worker), "no news");
        assert!(instructions.take(&message(v1::Role::Manager), Role::Manager));
        assert_eq!(instructions.desired_role, None);
        let newer = SessionMessage { desired_role: 77, ..Default::default() };
        assert!(!instructions.take(&newer, Role::Manager), "a newer manager's word");
    }

    #[test]
    fn fields_that_a_message_leaves_out_keep_their_value() {
        let mut instructions = Instructions::default();
        let full = SessionMessage {
            managers: vec!["m1:2377".into()],
            roots_pem: "root".into(),
            renew: true,
            ..Default::default()
        };
        assert!(instructions.take(&full, Role::Worker));
        assert!(instructions.take(&SessionMessage::default(), Role::Worker));
        let expected =
            Instructions { roots_pem: "root".into(), managers: vec!["m1:2377".into()], ..Default::default() };
        assert_eq!(instructions, expected, "only the wish for a new certificate is over");
    }

    #[test]
    fn only_the_managers_removal_message_removes_a_node() {
        let message = "Permission denied: node n1 was removed from swarm. It must join the cluster again";
        assert_eq!(removal(&tonic::Status::permission_denied(message)).as_deref(), Some(message));
        assert_eq!(removal(&tonic::Status::unavailable(message)), None);
        assert_eq!(removal(&tonic::Status::permission_denied("no rule allows it")), None);
    }
}
