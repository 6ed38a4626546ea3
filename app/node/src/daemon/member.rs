//! Holds the manager, agent, certificate and timers of a node that belongs to a cluster. Its watcher tasks send events
//! to the supervisor.

use std::future::pending;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;
use wardroom_agent::{Agent, Instructions};
use wardroom_api::v1;
use wardroom_ca::{NodeTls, Role};
use wardroom_manager::Manager;
use wardroom_manager::state::State;
use wardroom_manager::state::ids::NodeId;

use super::manifest::{Manifest, NodeRole};
use super::node_status::MembershipState;
use super::requests::{EventSender, NodeEvent};
use super::start_node::DaemonEnvironment;
use super::{advertised_address, messages};
use crate::key_store::OpenManagerKeys;
use crate::refusal::Reply;
use crate::renewal_time::{point_ms, random_percent, sleep_during};

/// A manager that has not become a voter within this time requests a new certificate, because the answer contains its
/// desired role.
const NEWCOMER: Duration = Duration::from_secs(30);

/// The shortest and the longest pause between two attempts.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Delays the next attempt at what has failed. Each failure doubles the pause.
#[derive(Default)]
pub struct Backoff {
    pause: Duration,
    not_before: Option<Instant>,
    /// Why the last attempt has failed, and what to do.
    pub trouble: Option<String>,
}

impl Backoff {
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
        self.pause = (self.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
        self.not_before = Some(Instant::now() + self.pause);
        self.pause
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
    pub is_asking: bool,
    pub renewing: Backoff,
    /// Failed attempts to start the manager.
    pub starting: Backoff,
    pub agent_starting: Backoff,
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
            is_asking: false,
            renewing: Backoff::default(),
            starting: Backoff::default(),
            agent_starting: Backoff::default(),
            waiting: None,
            events,
            watchers: JoinSet::new(),
            timer: None,
        }
    }

    pub fn role(&self) -> Role {
        self.tls.identity().role
    }

    pub fn standing(&self, now_ms: i64) -> MembershipState {
        if self.tls.facts().not_after_ms <= now_ms {
            return MembershipState::Error(format!(
                "{} Or run `wardroom swarm join` here with a token: the node then keeps its id.",
                messages::EXPIRED
            ));
        }
        match (&self.starting.trouble, &self.agent_starting.trouble) {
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

    pub fn told(&self) -> Instructions {
        let told = self.agent.as_ref().map(Agent::instructions);
        told.map(|told| told.borrow().clone()).unwrap_or_default()
    }

    /// Sends an event for every new instruction to the agent, and when a manager serves it.
    pub fn watch_agent(&mut self, agent: Agent) {
        let (mut told, mut served_by, tell) = (agent.instructions(), agent.served_by(), self.events.clone());
        self.agent = Some(agent);
        self.watchers.spawn(async move {
            while told.changed().await.is_ok() {
                tell.tell(NodeEvent::Told);
            }
        });
        let tell = self.events.clone();
        self.watchers.spawn(async move {
            if served_by.wait_for(Option::is_some).await.is_ok() {
                tell.tell(NodeEvent::Served);
            }
        });
    }

    /// A node key that was on the disk in clear has to be replaced once it is encrypted.
    pub fn take_keys(&mut self, keys: OpenManagerKeys) {
        let (mut exposed, tell) = (keys.exposed(), self.events.clone());
        self.keys = Some(keys);
        self.watchers.spawn(async move {
            while exposed.wait_for(|was| *was).await.is_ok() {
                tell.tell(NodeEvent::Due);
                if exposed.wait_for(|was| !*was).await.is_err() {
                    return;
                }
            }
        });
    }

    pub fn watch_manager(&mut self, manager: Manager, environment: &DaemonEnvironment) {
        let (mut status, failure) = (manager.status(), manager.failure());
        self.watchers.spawn(advertised_address::watch(
            manager.troubles(),
            environment.net.clone(),
            self.tls.clone(),
            self.manifest.clone(),
            environment.hostname.clone(),
        ));
        self.manager = Some(manager);
        let tell = self.events.clone();
        self.watchers.spawn(async move {
            if tokio::time::timeout(NEWCOMER, status.wait_for(votes)).await.is_err() {
                tell.tell(NodeEvent::Due);
            }
            if status.wait_for(votes).await.is_ok() {
                tell.tell(NodeEvent::Votes);
            }
        });
        self.watchers.spawn(tell_failure(failure, self.events.clone()));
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
        let (clock, tell) = (environment.clock.clone(), self.events.clone());
        self.timer = Some(self.watchers.spawn(async move {
            sleep_during(&*clock, from_ms..due_ms).await;
            tell.tell(NodeEvent::Due);
        }));
    }

    /// Sends a request to the managers in the background. Only one request may be open at a time.
    pub fn ask(&mut self, question: impl Future<Output = NodeEvent> + Send + 'static) {
        self.is_asking = true;
        let tell = self.events.clone();
        self.watchers.spawn(async move { tell.tell(question.await) });
    }

    pub fn retry_later(&mut self, failed: impl FnOnce(&mut Self) -> &mut Backoff) {
        let (pause, tell) = (failed(self).failed(), self.events.clone());
        self.watchers.spawn(async move {
            tokio::time::sleep(pause).await;
            tell.tell(NodeEvent::Retry);
        });
    }

    /// Answers `reply` when the node is active, or after `patience` with Docker's timeout message.
    pub fn wait(&mut self, answer: v1::JoinResponse, reply: Reply<v1::JoinResponse>, patience: Duration) {
        self.waiting = Some((answer, reply));
        let tell = self.events.clone();
        self.watchers.spawn(async move {
            tokio::time::sleep(patience).await;
            tell.tell(NodeEvent::Patience);
        });
    }
}

async fn tell_failure(mut failure: watch::Receiver<Option<String>>, tell: EventSender) {
    let reason = match failure.wait_for(Option::is_some).await {
        Ok(reason) => reason.clone().unwrap_or_default(),
        // The manager was stopped and has not failed.
        Err(_closed) => return,
    };
    tell.tell(NodeEvent::Failed(reason));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn what_fails_is_tried_later_and_later() {
        let mut trial = Backoff::default();
        assert!(trial.is_due());
        let pauses: Vec<u64> = (0..8).map(|_| trial.failed().as_secs()).collect();
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);
        assert!(!trial.is_due());
        tokio::time::advance(PAUSE_MAX).await;
        assert!(trial.is_due());
        trial.succeeded();
        assert_eq!(trial.failed(), PAUSE_MIN);
    }
}
