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
//! While no manager answers, tasks continue unchanged.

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
use wardroom_api::{CallError, Net};
use wardroom_ca::{NodeTls, Role};
use wardroom_keys::Random;

use crate::agent::AgentConfig;
use crate::assignments::Assignments;
use crate::log_sender;
use crate::manager_client::connect;
use crate::manager_selection::{Managers, Next, PARALLEL_TRY_DELAY};
use crate::report::Ledger;
use crate::task::Shared;
use crate::wire::Reader;
use crate::worker::Worker;

/// The metadata key in which a manager that does not lead names the leader.
const LEADER: &str = "wardroom-leader";
/// The limit is higher than for other messages, because one complete assignment contains all values of a node.
const ASSIGNMENT_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The pause between two reports, so that several changes go into one proposal.
const REPORT_PAUSE: Duration = Duration::from_millis(10);
/// How long to wait for the container engine's facts.
const ENGINE_PATIENCE: Duration = Duration::from_millis(500);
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
    /// Connections to managers that do not lead, while this worker looks for the leader. It asks them again over the same
    /// connection, because thousands of workers may look at the same time, and each TLS handshake costs the managers more
    /// than the question.
    pub followers: Mutex<BTreeMap<String, Channel>>,
    /// The manager that this worker has a session with.
    pub served_by: watch::Sender<Option<String>>,
    pub instructions: watch::Sender<Instructions>,
}

/// Why a session could not be opened, or has ended.
enum Lost {
    NotLeader(Option<String>),
    Broken(String),
    /// This node was removed from the cluster. Contains the manager's message.
    Removed(String),
}

impl From<Status> for Lost {
    fn from(status: Status) -> Self {
        if let Some(words) = removal(&status) {
            return Self::Removed(words);
        }
        let leader = status.metadata().get(LEADER).and_then(|leader| leader.to_str().ok()).map(ToOwned::to_owned);
        match (status.code(), leader) {
            (_, Some(leader)) => Self::NotLeader(Some(leader)),
            (Code::FailedPrecondition, None) => Self::NotLeader(None),
            _ => Self::Broken(CallError::from(status).to_string()),
        }
    }
}

impl Lost {
    fn broken(text: impl Into<String>) -> Self {
        Self::Broken(text.into())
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

/// Part of the message that a manager sends to a removed node.
const REMOVED: &str = "was removed from swarm";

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
    let says = status.code() == tonic::Code::PermissionDenied && status.message().contains(REMOVED);
    says.then(|| status.message().to_owned())
}

struct Opened {
    client: Client,
    first: SessionMessage,
    messages: Streaming<SessionMessage>,
    assignments: Streaming<AssignmentsMessage>,
    reader: Reader,
}

impl SessionKeeper {
    /// Keeps a session open until this node is removed from the cluster. Returns the manager's message about that.
    pub(crate) async fn keep(&self) -> String {
        *self.managers.lock() = Managers::new(self.config.managers.clone());
        let mut tries = FuturesUnordered::new();
        loop {
            let next = self.managers.lock().next(&*self.random);
            let patience = match next {
                Next::Try(address) => {
                    tries.push(async move {
                        let opened = self.open(&address).await;
                        (address, opened)
                    });
                    PARALLEL_TRY_DELAY
                }
                Next::Wait(wait) => wait,
            };
            let Ok((address, opened)) = timeout(patience, first(&mut tries)).await else {
                continue;
            };
            let lost = match opened {
                Ok(opened) => {
                    tries.clear();
                    self.followers.lock().clear();
                    self.managers.lock().opened();
                    self.session(opened, &address).await
                }
                Err(lost) => lost,
            };
            match lost {
                Lost::NotLeader(leader) => {
                    tracing::debug!(manager = address, ?leader, "this manager does not lead");
                    self.managers.lock().follows(&address, leader);
                }
                Lost::Broken(reason) => {
                    tracing::info!(manager = address, reason, "the session with this manager failed or ended");
                    self.managers.lock().lost(&address);
                }
                Lost::Removed(words) => return words,
            }
        }
    }

    async fn open(&self, address: &str) -> Result<Opened, Lost> {
        let known = self.followers.lock().remove(address);
        let channel = if let Some(channel) = known {
            channel
        } else {
            let connected = connect(&*self.net, &self.tls, address).await;
            connected.map_err(|failure| Lost::Broken(failure.to_string()))?
        };
        let opened = self.open_over(channel.clone()).await;
        if let Err(Lost::NotLeader(_)) = opened {
            self.followers.lock().insert(address.to_owned(), channel);
        }
        opened
    }

    async fn open_over(&self, channel: Channel) -> Result<Opened, Lost> {
        let mut client = dispatcher(channel).max_decoding_message_size(ASSIGNMENT_BYTES_MAX);
        let request = SessionRequest {
            hostname: self.config.hostname.clone(),
            version: self.config.version.clone(),
            facts: self.facts().await,
        };
        let mut messages = in_time(CALL_DEADLINE, client.session(request)).await?.into_inner();
        let first = in_time(CALL_DEADLINE, messages.message()).await?;
        let first = first.ok_or_else(|| Lost::broken("the manager ended the session at once"))?;
        let session_id = first.session_id.clone();
        let (reader, transit_key) = Reader::new(&*self.random);
        let request = AssignmentsRequest { session_id, transit_key };
        let assignments = in_time(CALL_DEADLINE, client.assignments(request)).await?.into_inner();
        Ok(Opened { client, first, messages, assignments, reader })
    }

    /// Facts for placement constraints. If the engine is slow, they are asked for again with the next session.
    async fn facts(&self) -> BTreeMap<String, String> {
        let facts = async { Some(self.shared.executors.container.as_ref()?.facts().await) };
        let facts = timeout(ENGINE_PATIENCE, facts).await.ok().flatten().unwrap_or_default();
        let architecture = match std::env::consts::ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        };
        let platform = [("platform.os", std::env::consts::OS), ("platform.arch", architecture)];
        let platform = platform.map(|(name, value)| (name.to_owned(), value.to_owned()));
        facts.into_iter().chain(platform).chain(self.config.facts.clone()).collect()
    }

    async fn session(&self, opened: Opened, address: &str) -> Lost {
        let Opened { client, first, messages, assignments, reader } = opened;
        let id = &first.session_id;
        self.note(&first);
        self.shared.outbox.change(Ledger::connected);
        self.served_by.send_replace(Some(address.to_owned()));
        let period = Duration::from_millis(first.heartbeat_ms);
        let Err(lost) = tokio::select! {
            biased;
            lost = self.follow(messages) => lost,
            // Report before anything is received, because the current state fits into one inventory.
            lost = self.report(client.clone(), id, address) => lost,
            lost = self.receive(assignments, reader) => lost,
            lost = self.send_heartbeats(client.clone(), id, period) => lost,
            never = log_sender::serve(self, &client, id, address) => match never {},
        };
        self.over();
        lost
    }

    fn over(&self) {
        self.served_by.send_replace(None);
        self.shared.outbox.change(Ledger::lost);
        self.worker.lock().assignments.broken_off();
    }

    /// Cleans up after a panic in the session, which may have interrupted the worker while it applied a message. All of
    /// the next message is applied.
    pub(crate) fn recover(&self) {
        self.over();
        self.worker.lock().assignments = Assignments::default();
    }

    /// Receives instructions for this node. The manager ends the stream when it no longer leads.
    async fn follow(&self, mut sessions: Streaming<SessionMessage>) -> Result<Infallible, Lost> {
        loop {
            let message = sessions.message().await?;
            self.note(&message.ok_or_else(|| Lost::broken("the manager ended the session"))?);
        }
    }

    fn note(&self, message: &SessionMessage) {
        self.managers.lock().learn(&message.managers);
        let role = self.tls.identity().role;
        self.instructions.send_if_modified(|instructions| instructions.take(message, role));
    }

    async fn receive(
        &self,
        mut assignments: Streaming<AssignmentsMessage>,
        mut reader: Reader,
    ) -> Result<Infallible, Lost> {
        let mut leases = self.worker.lock().leases.subscribe();
        loop {
            let message = tokio::select! {
                biased;
                message = assignments.message() => message?,
                // The manager assumes that this worker has everything, so only a new session brings the missing value.
                _ = leases.wait_for(|leases| leases.any_expired), if reader.is_complete() => {
                    return Err(Lost::broken("a lease expired because the manager did not answer"));
                }
            };
            let message = message.ok_or_else(|| Lost::broken("the manager ended the assignments"))?;
            let incoming = reader.read(message).map_err(|error| Lost::broken(error.to_string()))?;
            self.worker.lock().take(incoming).map_err(|gap| Lost::broken(gap.to_string()))?;
        }
    }

    async fn report(&self, mut client: Client, id: &str, address: &str) -> Result<Infallible, Lost> {
        loop {
            let report = self.shared.outbox.next(id).await;
            let asked = Instant::now();
            in_time(CALL_DEADLINE, client.report(request(report, CALL_DEADLINE))).await?;
            self.shared.values.renew_leases(asked);
            self.managers.lock().served(address);
            self.shared.outbox.change(Ledger::acknowledged);
            sleep(REPORT_PAUSE).await;
        }
    }

    async fn send_heartbeats(&self, mut client: Client, id: &str, first: Duration) -> Result<Infallible, Lost> {
        let mut leases = self.worker.lock().leases.subscribe();
        let (mut period, mut last) = (first, Instant::now());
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
            let answer = in_time(deadline, client.heartbeat(heartbeat)).await?.into_inner();
            self.shared.values.renew_leases(last);
            if answer.period_ms > 0 {
                period = Duration::from_millis(answer.period_ms);
            }
        }
    }
}

async fn in_time<T>(limit: Duration, call: impl Future<Output = Result<T, Status>>) -> Result<T, Lost> {
    timeout(limit, call).await.map_err(|_elapsed| Lost::broken("no answer in time"))?.map_err(Lost::from)
}

/// Returns the first attempt that ends. Waits forever if there are none.
async fn first<F: Future>(tries: &mut FuturesUnordered<F>) -> F::Output {
    match tries.next().await {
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
        let says = "Permission denied: node n1 was removed from swarm. To come back it has to join again";
        assert_eq!(removal(&tonic::Status::permission_denied(says)).as_deref(), Some(says));
        assert_eq!(removal(&tonic::Status::unavailable(says)), None);
        assert_eq!(removal(&tonic::Status::permission_denied("no rule allows it")), None);
    }
}
