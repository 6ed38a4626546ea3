//! Holds the manager, agent, certificate and timers of a node that belongs to a cluster. Its watcher tasks send events
//! to the supervisor.

use std::future::pending;
use std::path::PathBuf;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;
use wardroom_agent::{Agent, Instructions};
use wardroom_api::{Backoff, RaftRole, v1};
use wardroom_ca::{NodeTls, Role};
use wardroom_manager::Manager;
use wardroom_manager::state::model::ids::NodeId;

use super::advertised_address;
use super::start_node::DaemonEnvironment;
use crate::files::key_store::OpenManagerKeys;
use crate::files::manifest::{Manifest, NodeRole};
use crate::messages;
use crate::node_status::MembershipState;
use crate::refusal::Reply;
use crate::renewal_time::{random_renewal_percent, renewal_time_ms, sleep_during};
use crate::requests::{EventSender, NodeEvent};
use crate::server::{group_users, renamed_users};

/// How long a new manager may take to become a Raft voter. After that it renews its certificate, because the role in
/// the new certificate shows whether the cluster still wants this node to be a manager.
const VOTER_TIMEOUT: Duration = Duration::from_secs(30);

/// The shortest and the longest backoff before a failed step, such as starting the manager, is retried.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Tracks when a failed action may be tried again. Each failure doubles the pause.
pub struct Retry {
    backoff: Backoff,
    not_before: Option<Instant>,
    /// The error of the last attempt, with advice for the user. It is shown in the node's status.
    pub last_error: Option<String>,
}

impl Default for Retry {
    fn default() -> Self {
        Self { backoff: Backoff::new(PAUSE_MIN, PAUSE_MAX), not_before: None, last_error: None }
    }
}

impl Retry {
    /// Whether the next attempt may start now.
    pub fn is_due(&self) -> bool {
        self.not_before.is_none_or(|time| time <= Instant::now())
    }

    /// Waits until the pause after a failure is over. Never returns if nothing has failed.
    pub async fn wait_until_due(&self) {
        match self.not_before {
            Some(time) => tokio::time::sleep_until(time).await,
            None => pending().await,
        }
    }

    /// Forgets all failures.
    pub fn reset(&mut self) {
        *self = Self::default();
    }

    /// Records a failed attempt, and returns the pause until the next one.
    pub fn record_failure(&mut self) -> Duration {
        let pause = self.backoff.record_failure();
        self.not_before = Some(Instant::now() + pause);
        pause
    }
}

/// Whether a manager is a voter in Raft. A new manager is only a learner at first.
pub fn is_voter(status: &v1::ManagerStatus) -> bool {
    matches!(status.raft_role(), Some(RaftRole::Leader | RaftRole::Follower | RaftRole::Candidate))
}

/// A `join` request that is answered once the node is active.
pub struct PendingJoin {
    pub response: v1::JoinResponse,
    pub reply: Reply<v1::JoinResponse>,
}

/// A running node that belongs to a cluster.
pub struct Member {
    pub manifest: Manifest,
    pub tls: NodeTls,
    /// The root CA certificates that this node trusts, as saved on disk, newest first.
    pub roots_pem: String,
    /// `None` for a worker, and for a manager that has not received the cluster's keys yet.
    pub keys: Option<OpenManagerKeys>,
    pub manager: Option<Manager>,
    pub agent: Option<Agent>,
    /// Whether the agent has opened a session with a manager since this node started.
    pub has_connected: bool,
    /// Whether the node's manager has become a voter.
    pub is_voter: bool,
    /// Whether a request for a certificate or for the cluster's keys is still unanswered.
    pub is_waiting_for_manager: bool,
    pub renewal_retry: Retry,
    pub manager_retry: Retry,
    pub agent_retry: Retry,
    pub pending_join: Option<PendingJoin>,
    pub events: EventSender,
    /// The background tasks of this node. They are aborted when the node is dropped.
    background_tasks: JoinSet<()>,
    /// The task that waits for the next renewal of the certificate. `None` means that the renewal is due.
    renewal_timer: Option<AbortHandle>,
}

impl Member {
    pub fn new(manifest: Manifest, tls: NodeTls, events: EventSender) -> Self {
        Self {
            manifest,
            roots_pem: tls.roots_pem(),
            tls,
            keys: None,
            manager: None,
            agent: None,
            has_connected: false,
            is_voter: false,
            is_waiting_for_manager: false,
            renewal_retry: Retry::default(),
            manager_retry: Retry::default(),
            agent_retry: Retry::default(),
            pending_join: None,
            events,
            background_tasks: JoinSet::new(),
            renewal_timer: None,
        }
    }

    /// Returns the role in the node's current certificate.
    pub fn role(&self) -> Role {
        self.tls.identity().role
    }

    /// Returns the state that `swarm info` reports for this node.
    pub fn membership(&self, now_ms: i64) -> MembershipState {
        if self.tls.certificate_info().not_after_ms <= now_ms {
            return MembershipState::Error(format!(
                "{} Or run `wardroom swarm join` here with a token: the node then keeps its id.",
                messages::CERTIFICATES_EXPIRED
            ));
        }
        if let Some(error) = &self.manager_retry.last_error {
            return MembershipState::Error(error.clone());
        }
        if let Some(error) = &self.agent_retry.last_error {
            return MembershipState::Error(error.clone());
        }

        if let Some(address) = self.instructions().left_behind_by {
            return MembershipState::Error(messages::left_behind(&address));
        }
        let is_active = match self.manifest.role {
            NodeRole::Manager => self.is_voter,
            NodeRole::Worker => self.has_connected,
        };
        if is_active { MembershipState::Active } else { MembershipState::Pending }
    }

    /// Whether this node's manager now advertises a different address than the one that the cluster has on record for
    /// it.
    pub fn has_new_address(&self) -> bool {
        let Some(manager) = &self.manager else { return false };
        let id = NodeId::new(&self.manifest.node_id);
        manager
            .replica()
            .read(|state| state.nodes().get(&id).is_some_and(|node| node.address != self.manifest.advertise))
    }

    /// Returns what the managers last told the agent about this node, such as its desired role or its removal. The
    /// result is empty without an agent.
    pub fn instructions(&self) -> Instructions {
        match &self.agent {
            Some(agent) => agent.instructions().borrow().clone(),
            None => Instructions::default(),
        }
    }

    /// Stores the agent, and reports to the supervisor when it connects to a manager and when it gets new instructions.
    pub fn attach_agent(&mut self, agent: Agent) {
        let mut instructions = agent.instructions();
        let mut connected_manager = agent.served_by();
        self.agent = Some(agent);

        let events = self.events.clone();
        self.background_tasks.spawn(async move {
            while instructions.changed().await.is_ok() {
                events.send(NodeEvent::NewInstructions);
            }
        });

        let events = self.events.clone();
        self.background_tasks.spawn(async move {
            if connected_manager.wait_for(Option::is_some).await.is_ok() {
                events.send(NodeEvent::AgentConnected);
            }
        });
    }

    /// Stores the manager's keys, and starts a task that asks for a renewal each time the node's TLS key becomes
    /// exposed. The renewal replaces that key.
    ///
    /// The TLS key counts as exposed if it was on disk in plaintext before autolock encrypted it.
    pub fn attach_keys(&mut self, keys: OpenManagerKeys) {
        let mut exposure = keys.watch_key_exposure();
        let events = self.events.clone();
        self.keys = Some(keys);
        self.background_tasks.spawn(async move {
            while exposure.wait_for(|is_exposed| *is_exposed).await.is_ok() {
                events.send(NodeEvent::RenewalDue);
                // Wait until the key has been replaced, so that each exposure causes only one event.
                if exposure.wait_for(|is_exposed| !*is_exposed).await.is_err() {
                    return;
                }
            }
        });
    }

    /// Stores the manager, and starts the background tasks that depend on it.
    pub fn attach_manager(&mut self, manager: Manager, manager_dir: PathBuf, environment: &DaemonEnvironment) {
        self.background_tasks.spawn(renamed_users::keep_uids_recorded(manager.replica().clone(), manager_dir.clone()));
        self.background_tasks.spawn(group_users::write_marker_when_needed(manager.replica().clone(), manager_dir));
        let status = manager.status();
        let failure = manager.failure();
        self.background_tasks.spawn(advertised_address::monitor(
            manager.problems(),
            environment.net.clone(),
            self.tls.clone(),
            self.manifest.clone(),
            environment.hostname.clone(),
        ));
        self.manager = Some(manager);
        self.background_tasks.spawn(report_becoming_voter(status, self.events.clone()));
        self.background_tasks.spawn(report_failure(failure, self.events.clone()));
    }

    pub fn is_renewal_due(&self) -> bool {
        self.renewal_timer.is_none()
    }

    /// Makes the supervisor renew the certificate as soon as it can. A renewal is due whenever there is no timer.
    pub fn mark_renewal_due(&mut self) {
        if let Some(timer) = self.renewal_timer.take() {
            timer.abort();
        }
    }

    /// Starts the timer for the next renewal of the certificate, at a new random time.
    pub fn schedule_renewal(&mut self, environment: &DaemonEnvironment) {
        if let Some(old_timer) = self.renewal_timer.take() {
            old_timer.abort();
        }
        let due_ms = renewal_time_ms(&self.tls.certificate_info(), random_renewal_percent(&*environment.random));
        // If the clock is set back so far that the certificate is not valid yet, a manager's timer fires too, so that
        // the manager issues itself a new certificate. A worker cannot do that, so its timer has no lower limit.
        let earliest_ms =
            if self.role() == Role::Manager { self.tls.certificate_info().not_before_ms } else { i64::MIN };

        let clock = environment.clock.clone();
        let events = self.events.clone();
        self.renewal_timer = Some(self.background_tasks.spawn(async move {
            sleep_during(&*clock, earliest_ms..due_ms).await;
            events.send(NodeEvent::RenewalDue);
        }));
    }

    /// Runs a call to the managers in the background, and sends its result to the supervisor as an event. Only one such
    /// call may run at a time.
    pub fn spawn_manager_call(&mut self, call: impl Future<Output = NodeEvent> + Send + 'static) {
        self.is_waiting_for_manager = true;
        let events = self.events.clone();
        self.background_tasks.spawn(async move { events.send(call.await) });
    }

    /// Records a failed renewal, and wakes the supervisor when it may try again.
    pub fn retry_renewal_later(&mut self) {
        let pause = self.renewal_retry.record_failure();
        self.send_event_after(pause, NodeEvent::RetryDue);
    }

    pub fn send_event_after(&mut self, delay: Duration, event: NodeEvent) {
        let events = self.events.clone();
        self.background_tasks.spawn(async move {
            tokio::time::sleep(delay).await;
            events.send(event);
        });
    }
}

/// Sends `BecameVoter` once the manager is a Raft voter. If that takes longer than `VOTER_TIMEOUT`, first sends
/// `RenewalDue`, because the role in a renewed certificate shows whether the node should still be a manager.
async fn report_becoming_voter(mut status: watch::Receiver<v1::ManagerStatus>, events: EventSender) {
    if tokio::time::timeout(VOTER_TIMEOUT, status.wait_for(is_voter)).await.is_err() {
        events.send(NodeEvent::RenewalDue);
    }
    if status.wait_for(is_voter).await.is_ok() {
        events.send(NodeEvent::BecameVoter);
    }
}

/// Sends an event if the manager fails.
async fn report_failure(mut failure: watch::Receiver<Option<String>>, events: EventSender) {
    let reason = match failure.wait_for(Option::is_some).await {
        Ok(reason) => reason.clone().unwrap_or_default(),
        // The manager was stopped and has not failed.
        Err(_closed) => return,
    };
    events.send(NodeEvent::ManagerFailed(reason));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn what_fails_is_tried_later_and_later() {
        let mut retry = Retry::default();
        assert!(retry.is_due());
        let pauses: Vec<u64> = (0..8).map(|_| retry.record_failure().as_secs()).collect();
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);
        assert!(!retry.is_due());
        tokio::time::advance(PAUSE_MAX).await;
        assert!(retry.is_due());
        retry.reset();
        assert_eq!(retry.record_failure(), PAUSE_MIN);
    }
}
