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
//! While no manager answers, tasks continue unchanged. The submodules choose a manager, convert its messages, and send
//! logs.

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
use wardroom_api::{BOOT_ID_FACT, CallError, Cause, Net};
use wardroom_ca::{NodeTls, Role};
use wardroom_keys::{Random, TransitError};

pub(crate) use self::manager_selection::Managers;
use self::manager_selection::{NextStep, PARALLEL_TRY_DELAY};
use self::wire::AssignmentsReader;
use crate::assignments::{Assignments, Gap};
use crate::config::AgentConfig;
use crate::manager_client::{CallFailure, connect};
use crate::reads::{Reads, boot_id};
use crate::report::Ledger;
use crate::task::Shared;
use crate::worker::Worker;

/// The metadata key in which a manager that is not the leader sends the leader's address.
const LEADER_KEY: &str = "wardroom-leader";
/// The size limit for a message with assignments. It is higher than for other messages, because the first such message
/// contains all secret values that this node needs.
const ASSIGNMENT_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The pause between two reports. It lets changes pile up, so that the leader can commit several in one Raft entry.
const REPORT_PAUSE: Duration = Duration::from_millis(10);
/// How long opening a session waits for Docker to describe itself (its labels, id and swarm role).
const ENGINE_TIMEOUT: Duration = Duration::from_millis(500);
/// The shortest interval between heartbeats. Short leases on secrets make heartbeats more frequent, but only down to
/// this limit.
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
    /// Open connections to managers that are not the leader, by address. They are reused while this worker looks for
    /// the leader, because thousands of workers may do so at once, and a TLS handshake is expensive for a manager.
    pub follower_channels: Mutex<BTreeMap<String, Channel>>,
    /// The manager that this worker has a session with.
    pub served_by: watch::Sender<Option<String>>,
    pub instructions: watch::Sender<Instructions>,
}

/// Why a session could not be opened, or has ended.
enum SessionEnd {
    /// The manager is not the leader. Contains the leader's address, if the manager knows it.
    NotLeader(Option<String>),
    Broken(SessionError),
    /// This node was removed from the cluster. Contains the manager's message.
    Removed(String),
    /// The manager's cluster was restored or forced without this node.
    LeftBehind,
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
        if let Some(message) = removal_message(&status) {
            return Self::Removed(message);
        }
        if CallError::from(status.clone()).cause() == Some(Cause::NodeLeftBehind) {
            return Self::LeftBehind;
        }
        if let Some(leader) = status.metadata().get(LEADER_KEY)
            && let Ok(address) = leader.to_str()
        {
            return Self::NotLeader(Some(address.to_owned()));
        }
        // If the leader's address is missing, only this code shows that the manager is not the leader.
        if status.code() == Code::FailedPrecondition {
            return Self::NotLeader(None);
        }
        SessionError::Call(status.into()).into()
    }
}

/// What the leader last told this node about its role, its certificates and the managers' addresses. This stays in
/// effect while no manager can be reached.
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
    /// The address of a manager whose cluster was restored or forced without this node, until a session opens. Tasks
    /// keep running, because the node's own cluster may still exist.
    pub left_behind_by: Option<String>,
}

impl Instructions {
    /// Updates these instructions from the leader's `message`, and returns whether they have changed. `role` is the
    /// role in this node's current certificate.
    pub(crate) fn apply(&mut self, message: &SessionMessage, role: Role) -> bool {
        let before = self.clone();
        let desired_role = match message.desired_role() {
            v1::Role::Manager => Some(Role::Manager),
            v1::Role::Worker => Some(Role::Worker),
            v1::Role::Unspecified => None,
        };
        let needs_role_change = desired_role != Some(role);
        self.desired_role = if needs_role_change { desired_role } else { None };
        self.renew = message.renew;
        self.left_behind_by = None;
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

/// Returns the manager's message, if `status` means that this node was removed from the cluster.
pub fn removal_message(status: &tonic::Status) -> Option<String> {
    let is_removal = CallError::from(status.clone()).cause() == Some(Cause::NodeRemoved);
    is_removal.then(|| status.message().to_owned())
}

/// A session that the leader has accepted, with its streams.
struct OpenSession {
    client: Client,
    first_message: SessionMessage,
    messages: Streaming<SessionMessage>,
    assignments: Streaming<AssignmentsMessage>,
    reader: AssignmentsReader,
}

impl SessionKeeper {
    /// Keeps a session open until this node is removed from the cluster. Returns the manager's message about that.
    pub(crate) async fn run_until_removed(&self) -> String {
        *self.managers.lock() = Managers::new(self.config.managers.clone());
        let mut attempts = FuturesUnordered::new();
        loop {
            let next_step = self.managers.lock().next(&*self.random);
            let wait = match next_step {
                NextStep::Try(address) => {
                    attempts.push(async move {
                        let result = self.open(&address).await;
                        (address, result)
                    });
                    PARALLEL_TRY_DELAY
                }
                NextStep::Wait(wait) => wait,
            };
            // If no attempt finishes in time, they all keep running while the next manager is tried.
            let Ok((address, result)) = timeout(wait, first_to_finish(&mut attempts)).await else {
                continue;
            };

            let end = match result {
                Ok(session) => {
                    attempts.clear();
                    self.follower_channels.lock().clear();
                    self.managers.lock().note_session_opened();
                    self.run_session(session, &address).await
                }
                Err(end) => end,
            };
            match end {
                SessionEnd::NotLeader(leader) => {
                    tracing::debug!(manager = address, ?leader, "this manager is not the leader");
                    self.managers.lock().note_not_leader(&address, leader);
                }
                SessionEnd::Broken(error) => {
                    let reason = error.to_string();
                    tracing::info!(manager = address, reason, "the session with this manager failed or ended");
                    self.managers.lock().note_failure(&address);
                }
                SessionEnd::LeftBehind => {
                    self.managers.lock().note_failure(&address);
                    if self.instructions.borrow().left_behind_by.is_none() {
                        tracing::warn!(manager = address, "this manager's cluster was restored without this node");
                        self.instructions.send_modify(|instructions| instructions.left_behind_by = Some(address));
                    }
                }
                SessionEnd::Removed(message) => return message,
            }
        }
    }

    /// Asks the manager at `address` for a session. If that manager is not the leader, the connection is kept in case
    /// we ask it again.
    async fn open(&self, address: &str) -> Result<OpenSession, SessionEnd> {
        let existing_channel = self.follower_channels.lock().remove(address);
        let channel = match existing_channel {
            Some(channel) => channel,
            None => connect(&*self.net, &self.tls, address).await.map_err(SessionError::Connect)?,
        };
        let result = self.open_over(channel.clone()).await;
        if let Err(SessionEnd::NotLeader(_)) = result {
            self.follower_channels.lock().insert(address.to_owned(), channel);
        }
        result
    }

    /// Opens the stream of instructions, and then the stream of assignments.
    async fn open_over(&self, channel: Channel) -> Result<OpenSession, SessionEnd> {
        let mut client = dispatcher(channel).max_decoding_message_size(ASSIGNMENT_BYTES_MAX);
        let request = SessionRequest {
            hostname: self.config.hostname.clone(),
            version: self.config.version.clone(),
            attributes: self.node_facts().await,
        };
        let mut messages = with_timeout(CALL_DEADLINE, client.session(request)).await?.into_inner();
        let first_message = with_timeout(CALL_DEADLINE, messages.message()).await?.ok_or(SessionError::EndedAtOnce)?;

        let (reader, transit_key) = AssignmentsReader::new(&*self.random);
        let request = AssignmentsRequest { session_id: first_message.session_id.clone(), transit_key };
        let assignments = with_timeout(CALL_DEADLINE, client.assignments(request)).await?.into_inner();
        Ok(OpenSession { client, first_message, messages, assignments, reader })
    }

    /// Collects this node's facts for placement constraints. If the container engine is slow, its facts are missing
    /// until the next session.
    async fn node_facts(&self) -> BTreeMap<String, String> {
        let mut facts = match &self.shared.executors.container {
            Some(containers) => timeout(ENGINE_TIMEOUT, containers.node_attributes()).await.unwrap_or_default(),
            None => BTreeMap::new(),
        };
        let architecture = match std::env::consts::ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        };
        if matches!(*self.shared.reads, Reads::Kernel(_)) {
            facts.extend(boot_id().map(|id| (BOOT_ID_FACT.to_owned(), id)));
        }
        facts.insert("platform.os".to_owned(), std::env::consts::OS.to_owned());
        facts.insert("platform.arch".to_owned(), architecture.to_owned());
        facts.extend(self.config.facts.clone());
        facts
    }

    /// Runs all parts of a session with the manager at `address`, until one of them ends it.
    async fn run_session(&self, session: OpenSession, address: &str) -> SessionEnd {
        let OpenSession { client, first_message, messages, assignments, reader } = session;
        let session_id = &first_message.session_id;
        self.apply_instructions(&first_message);
        self.shared.outbox.change(Ledger::begin_session);
        self.served_by.send_replace(Some(address.to_owned()));

        let heartbeat_period = Duration::from_millis(first_message.heartbeat_ms);
        let Err(end) = tokio::select! {
            biased;
            end = self.receive_instructions(messages) => end,
            // `biased` polls this branch before the assignments. That way the initial list of all files (the inventory)
            // goes out before newly assigned tasks can make it too large for one report.
            end = self.send_reports(client.clone(), session_id, address) => end,
            end = self.receive_assignments(assignments, reader) => end,
            end = self.send_heartbeats(client.clone(), session_id, heartbeat_period) => end,
            never = log_sender::serve(self, &client, session_id, address) => match never {},
        };
        self.note_session_closed();
        end
    }

    fn note_session_closed(&self) {
        self.served_by.send_replace(None);
        self.shared.outbox.change(Ledger::requeue_in_flight);
        self.worker.lock().assignments.disconnected();
    }

    /// Cleans up after a panic in the session. The panic may have left a message half applied, so the assignments are
    /// forgotten, and every task in the next message counts as changed.
    pub(crate) fn reset_after_panic(&self) {
        self.note_session_closed();
        self.worker.lock().assignments = Assignments::default();
    }

    /// Receives instructions for this node. The manager ends the stream when it is no longer the leader.
    async fn receive_instructions(&self, mut messages: Streaming<SessionMessage>) -> Result<Infallible, SessionEnd> {
        loop {
            let message = messages.message().await?.ok_or(SessionError::Ended)?;
            self.apply_instructions(&message);
        }
    }

    fn apply_instructions(&self, message: &SessionMessage) {
        self.managers.lock().set_addresses(&message.managers);
        let role = self.tls.identity().role;
        self.instructions.send_if_modified(|instructions| instructions.apply(message, role));
    }

    /// Decrypts each message of assignments and passes it to the worker. Ends the session if a secret value was erased
    /// because its lease expired, since only a new session makes the leader send that value again.
    async fn receive_assignments(
        &self,
        mut assignments: Streaming<AssignmentsMessage>,
        mut reader: AssignmentsReader,
    ) -> Result<Infallible, SessionEnd> {
        let mut leases = self.worker.lock().leases.subscribe();
        loop {
            let message = tokio::select! {
                biased;
                message = assignments.message() => message?,
                // We have erased a value whose lease expired, but the manager believes that we still have it and will
                // not send it again. End the session, because the first message of a new one has all values. If this
                // session's first message is still to come, it brings the value back, so wait for it instead.
                _ = leases.wait_for(|leases| leases.any_expired), if reader.has_read_first_message() => {
                    return Err(SessionError::LeaseExpired.into());
                }
            };
            let message = message.ok_or(SessionError::AssignmentsEnded)?;
            let update = reader.read(message).map_err(SessionError::Transit)?;
            self.worker.lock().apply(update).map_err(SessionError::Gap)?;
        }
    }

    /// Sends the queued reports to the leader, one at a time. Each answer shows that we are still in contact, and so
    /// extends the leases (time limits) of the secret values.
    async fn send_reports(
        &self,
        mut client: Client,
        session_id: &str,
        address: &str,
    ) -> Result<Infallible, SessionEnd> {
        loop {
            let report = self.shared.outbox.next(session_id).await;
            let sent_at = Instant::now();
            with_timeout(CALL_DEADLINE, client.report(request(report, CALL_DEADLINE))).await?;
            self.shared.values.renew_leases(sent_at);
            self.managers.lock().note_report_accepted(address);
            self.shared.outbox.change(Ledger::acknowledge);
            sleep(REPORT_PAUSE).await;
        }
    }

    /// Sends a heartbeat every `period`, which the manager can change. Each answer also extends the leases (time
    /// limits) of the secret values.
    async fn send_heartbeats(
        &self,
        mut client: Client,
        session_id: &str,
        mut period: Duration,
    ) -> Result<Infallible, SessionEnd> {
        let mut leases = self.worker.lock().leases.subscribe();
        let mut last_sent_at = Instant::now();
        loop {
            // Heartbeats renew the leases of secret values. Send at least three within the shortest lease, even if the
            // manager asks for fewer, so that one late answer does not let a lease expire.
            let pause = match leases.borrow_and_update().shortest {
                Some(lease) => period.min(lease / 3),
                None => period,
            };
            tokio::select! {
                biased;
                () = sleep_until(last_sent_at + pause.max(HEARTBEAT_MIN)) => {}
                Ok(()) = leases.changed() => continue,
            }

            last_sent_at = Instant::now();
            // End the session after a single unanswered heartbeat. The worker then has time to find another manager,
            // because it is marked as down only after three missed heartbeats.
            let deadline = period.max(Duration::from_secs(1));
            let heartbeat = request(HeartbeatRequest { session_id: session_id.to_owned() }, deadline);
            let response = with_timeout(deadline, client.heartbeat(heartbeat)).await?.into_inner();
            self.shared.values.renew_leases(last_sent_at);
            if response.period_ms > 0 {
                period = Duration::from_millis(response.period_ms);
            }
        }
    }
}

async fn with_timeout<T>(limit: Duration, call: impl Future<Output = Result<T, Status>>) -> Result<T, SessionEnd> {
    timeout(limit, call).await.map_err(|_elapsed| SessionError::Timeout)?.map_err(SessionEnd::from)
}

/// Returns the result of the first attempt that finishes. Waits forever if there are no attempts.
async fn first_to_finish<F: Future>(attempts: &mut FuturesUnordered<F>) -> F::Output {
    match attempts.next().await {
        Some(result) => result,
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
        assert!(instructions.apply(&message(v1::Role::Manager), Role::Worker));
        assert_eq!(instructions.desired_role, Some(Role::Manager));
        assert!(!instructions.apply(&message(v1::Role::Manager), Role::Worker), "no news");
        assert!(instructions.apply(&message(v1::Role::Manager), Role::Manager));
        assert_eq!(instructions.desired_role, None);
        let newer = SessionMessage { desired_role: 77, ..Default::default() };
        assert!(!instructions.apply(&newer, Role::Manager), "a newer manager's word");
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
        assert!(instructions.apply(&full, Role::Worker));
        assert!(instructions.apply(&SessionMessage::default(), Role::Worker));
        let expected =
            Instructions { roots_pem: "root".into(), managers: vec!["m1:2377".into()], ..Default::default() };
        assert_eq!(instructions, expected, "only the wish for a new certificate is over");
    }

    #[test]
    fn only_the_managers_removal_message_removes_a_node() {
        let message = "Permission denied: node n1 was removed from swarm. It must join the cluster again";
        assert_eq!(removal_message(&tonic::Status::permission_denied(message)).as_deref(), Some(message));
        assert_eq!(removal_message(&tonic::Status::unavailable(message)), None);
        assert_eq!(removal_message(&tonic::Status::permission_denied("no rule allows it")), None);
    }
}
