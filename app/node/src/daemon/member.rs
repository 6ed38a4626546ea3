//! Holds the manager, agent, certificate and timers of a node that belongs to a cluster. Its watcher tasks send events
//! to the supervisor.

use std::future::pending;
use std::path::PathBuf;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;
use wardroom_agent::{Agent, Instructions};
use wardroom_api::Backoff;
use wardroom_api::v1;
use wardroom_ca::{NodeTls, Role};
use wardroom_manager::Manager;
use wardroom_manager::state::State;
use wardroom_manager::state::model::ids::NodeId;

use super::advertised_address;
use super::start_node::DaemonEnvironment;
use crate::files::key_store::OpenManagerKeys;
use crate::files::manifest::{Manifest, NodeRole};
use crate::messages;
use crate::node_status::MembershipState;
use crate::refusal::Reply;
use crate::renewal_time::{point_ms, random_percent, sleep_during};
use crate::requests::{EventSender, NodeEvent};
use crate::server::{group_users, renamed_users};

/// A manager that has not become a voter within this time requests a new certificate, because the answer contains its
/// desired role.
const NEWCOMER: Duration = Duration::from_secs(30);

/// The shortest and the longest pause between two attempts.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Delays the next attempt at what has failed. Each failure doubles the pause.
pub struct Retry {
    backoff: Backoff,
    not_before: Option<Instant>,
    /// Why the last attempt has failed, and what to do.
    pub last_error: Option<String>,
}

impl Default for Retry {
    fn default() -> Self {
        Self { backoff: Backoff::new(PAUSE_MIN, PAUSE_MAX), not_before: None, last_error: None }
    }
}

impl Retry {
    pub fn is_due(&self) -> bool {
        self.not_before.is_none_or(|at| at <= Instant::now())
    }

    /// Waits until the next attempt. Never returns if nothing has failed.
    pub async fn due(&self) {
        match self.not_before {
            Some(at) => tokio::time::sleep_until(at).await,
            None => pending().await,
        }
    }

    pub fn succeeded(&mut self) {
        *self = Self::default();
    }

    pub fn failed(&mut self) -> Duration {
        let pause = self.backoff.fail();
        self.not_before = Some(Instant::now() + pause);
        pause
    }
}

/// Whether a manager is a voter. A new manager is only a learner.
pub fn votes(status: &v1::ManagerStatus) -> bool {
    matches!(status.role.as_str(), "leader" | "follower" | "candidate")
}

pub struct Member {
    pub manifest: Manifest,
    pub tls: NodeTls,
    /// The trusted roots as saved on disk, newest first.
    pub roots_pem: String,
    pub keys: Option<OpenManagerKeys>,
    pub manager: Option<Manager>,
    pub agent: Option<Agent>,
    /// Whether the cluster has accepted this node since its start: a manager serves its agent.
    pub is_served: bool,
    pub votes: bool,
    /// Whether a request to a manager is still unanswered.
    pub is_waiting_for_manager: bool,
    pub renewing: Retry,
    /// Failed attempts to start the manager.
    pub starting: Retry,
    pub agent_starting: Retry,
    /// The `join` request that waits until the node is active.
    pub waiting: Option<(v1::JoinResponse, Reply<v1::JoinResponse>)>,
    pub events: EventSender,
    watchers: JoinSet<()>,
    /// Runs until the certificate has to be renewed.
    pub timer: Option<AbortHandle>,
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
            is_served: false,
            votes: false,
            is_waiting_for_manager: false,
            renewing: Retry::default(),
            starting: Retry::default(),
            agent_starting: Retry::default(),
            waiting: None,
            events,
            watchers: JoinSet::new(),
            timer: None,
        }
    }

    pub fn role(&self) -> Role {
        self.tls.identity().role
    }

    pub fn membership(&self, now_ms: i64) -> MembershipState {
        if self.tls.facts().not_after_ms <= now_ms {
            return MembershipState::Error(format!(
                "{} Or run `wardroom swarm join` here with a token: the node then keeps its id.",
                messages::EXPIRED
            ));
        }
        match (&self.starting.last_error, &self.agent_starting.last_error) {
            (Some(why), _) | (None, Some(why)) => return MembershipState::Error(why.clone()),
            (None, None) => {}
        }
        let is_heard = match self.manifest.role {
            NodeRole::Manager => self.votes,
            NodeRole::Worker => self.is_served,
        };
        if is_heard { MembershipState::Active } else { MembershipState::Pending }
    }

    /// Whether the cluster still has an old address of this node's manager.
    pub fn has_moved(&self) -> bool {
        let id = NodeId::new(&self.manifest.node_id);
        let recorded = self.manager.as_ref().and_then(|manager| {
            let read = |state: &State| state.nodes().get(&id).map(|node| node.address.clone());
            manager.replica().read(read)
        });
        recorded.is_some_and(|address| address != self.manifest.advertise)
    }

    pub fn instructions(&self) -> Instructions {
        let receiver = self.agent.as_ref().map(Agent::instructions);
        receiver.map(|receiver| receiver.borrow().clone()).unwrap_or_default()
    }

    /// Sends an event for every new instruction to the agent, and when a manager serves it.
    pub fn watch_agent(&mut self, agent: Agent) {
        let mut instructions = agent.instructions();
        let mut served_by = agent.served_by();
        let events = self.events.clone();
        self.agent = Some(agent);
        self.watchers.spawn(async move {
            while instructions.changed().await.is_ok() {
                events.send(NodeEvent::Instructions);
            }
        });
        let events = self.events.clone();
        self.watchers.spawn(async move {
            if served_by.wait_for(Option::is_some).await.is_ok() {
                events.send(NodeEvent::Served);
            }
        });
    }

    /// A node key that was on the disk in clear has to be replaced once it is encrypted.
    pub fn take_keys(&mut self, keys: OpenManagerKeys) {
        let mut exposed = keys.exposed();
        let events = self.events.clone();
        self.keys = Some(keys);
        self.watchers.spawn(async move {
            while exposed.wait_for(|was| *was).await.is_ok() {
                events.send(NodeEvent::Due);
                if exposed.wait_for(|was| !*was).await.is_err() {
                    return;
                }
            }
        });
    }

    pub fn watch_manager(&mut self, manager: Manager, store: PathBuf, environment: &DaemonEnvironment) {
        self.watchers.spawn(renamed_users::record(manager.replica().clone(), store.clone()));
        self.watchers.spawn(group_users::write_marker(manager.replica().clone(), store));
        let mut status = manager.status();
        let failure = manager.failure();
        self.watchers.spawn(advertised_address::watch(
            manager.problems(),
            environment.net.clone(),
            self.tls.clone(),
            self.manifest.clone(),
            environment.hostname.clone(),
        ));
        self.manager = Some(manager);
        let events = self.events.clone();
        self.watchers.spawn(async move {
            if tokio::time::timeout(NEWCOMER, status.wait_for(votes)).await.is_err() {
                events.send(NodeEvent::Due);
            }
            if status.wait_for(votes).await.is_ok() {
                events.send(NodeEvent::Votes);
            }
        });
        self.watchers.spawn(report_failure(failure, self.events.clone()));
    }

    /// Without its timer, the certificate counts as due for renewal.
    pub fn stop_timer(&mut self) {
        if let Some(timer) = self.timer.take() {
            timer.abort();
        }
    }

    /// Starts the timer for the next renewal, at a new random time.
    pub fn watch_certificate(&mut self, environment: &DaemonEnvironment) {
        self.stop_timer();
        let due_ms = point_ms(&self.tls.facts(), random_percent(&*environment.random));
        // Only a manager can replace a certificate that is not valid yet, because the others refuse it.
        let from_ms = if self.role() == Role::Manager { self.tls.facts().not_before_ms } else { i64::MIN };
        let clock = environment.clock.clone();
        let events = self.events.clone();
        self.timer = Some(self.watchers.spawn(async move {
            sleep_during(&*clock, from_ms..due_ms).await;
            events.send(NodeEvent::Due);
        }));
    }

    /// Sends a request to the managers in the background. Only one request may be open at a time.
    pub fn ask(&mut self, question: impl Future<Output = NodeEvent> + Send + 'static) {
        self.is_waiting_for_manager = true;
        let events = self.events.clone();
        self.watchers.spawn(async move { events.send(question.await) });
    }

    pub fn retry_later(&mut self, failed: impl FnOnce(&mut Self) -> &mut Retry) {
        let pause = failed(self).failed();
        let events = self.events.clone();
        self.watchers.spawn(async move {
            tokio::time::sleep(pause).await;
            events.send(NodeEvent::Retry);
        });
    }

    /// Answers `reply` when the node is active, or after `timeout` with Docker's timeout message.
    pub fn wait(&mut self, answer: v1::JoinResponse, reply: Reply<v1::JoinResponse>, timeout: Duration) {
        self.waiting = Some((answer, reply));
        let events = self.events.clone();
        self.watchers.spawn(async move {
            tokio::time::sleep(timeout).await;
            events.send(NodeEvent::JoinTimedOut);
        });
    }
}

async fn report_failure(mut failure: watch::Receiver<Option<String>>, events: EventSender) {
    let reason = match failure.wait_for(Option::is_some).await {
        Ok(reason) => reason.clone().unwrap_or_default(),
        // The manager was stopped and has not failed.
        Err(_closed) => return,
    };
    events.send(NodeEvent::Failed(reason));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn what_fails_is_tried_later_and_later() {
        let mut retry = Retry::default();
        assert!(retry.is_due());
        let pauses: Vec<u64> = (0..8).map(|_| retry.failed().as_secs()).collect();
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);
        assert!(!retry.is_due());
        tokio::time::advance(PAUSE_MAX).await;
        assert!(retry.is_due());
        retry.succeeded();
        assert_eq!(retry.failed(), PAUSE_MIN);
    }
}
