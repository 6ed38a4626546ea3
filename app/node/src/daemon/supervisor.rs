//! The supervisor owns a node and applies changes to it one at a time, such as a join, a promotion or a lock.
//!
//! Changes come from an administrator, from the managers or from a timer. Background tasks do most of the waiting for
//! other nodes, and send the supervisor an event when they are done.

use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::Code;
use tonic::service::Routes;
use wardroom_agent::manager_client::error_chain;
use wardroom_manager::LockEvent;
use wardroom_report::Report;

use super::member::{Member, Retry};
use super::reconcile::manager_addresses;
use super::self_test::SelfTestContext;
use super::start_node::DaemonEnvironment;
use super::state_dir::StateDir;
use crate::files::key_store::OpenManagerKeys;
use crate::files::manifest::Manifest;
use crate::messages;
use crate::node_status::{MembershipState, NodeStatus};
use crate::publish::publish;
use crate::refusal::{Refusal, Reply, send_request};
use crate::requests::{DaemonRequest, EventSender, NodeEvent};
use crate::server::control_router::ControlRouter;
use crate::server::group_users;
use crate::unlocking::{self, LockRegistration};

const REQUEST_QUEUE_LENGTH: usize = 16;
/// The state that a node reports until its state directory has been read.
const STARTING: MembershipState = MembershipState::Changing("starting");

/// The state of this machine's cluster membership, with the data that belongs to each state.
pub enum Node {
    /// This machine is not part of a cluster.
    None,
    Member(Box<Member>),
    /// The node is a manager that waits for its unlock key.
    Locked {
        manifest: Manifest,
        certificate_not_after_ms: i64,
        /// How many tasks from before the daemon's restart are still running. The agent adopts them after the unlock.
        surviving_tasks: usize,
        _registration: LockRegistration,
    },
    /// The node was removed from its cluster or cannot run. `reason` also says what to do.
    Broken {
        manifest: Manifest,
        reason: String,
    },
}

pub struct Supervisor {
    pub environment: DaemonEnvironment,
    pub state_dir: StateDir,
    pub node: Node,
    pub router: ControlRouter,
    /// Schedules the next attempt to erase the keys and secrets of a removed node.
    pub erasure_retry: Retry,
    /// The value of the daemon's `--advertise-addr`, which replaces the address in the manifest.
    pub advertise_option: Option<String>,
    /// The audit record of an unlock. It is kept here until the manager runs and can write it.
    pub pending_unlock_event: Option<LockEvent>,
    /// Cancelled when the node has to stop. This also interrupts an operation in progress, such as a join that is
    /// waiting for a manager.
    pub stop: CancellationToken,
    /// Signals that the coming stop is part of a restart, so tasks may keep running. It is cancelled before `stop`.
    will_restart: CancellationToken,
    status: watch::Sender<NodeStatus>,
    /// What the self-test needs to connect to the managers. It contains the node's key, so it is `None` unless the node
    /// runs.
    self_test_context: watch::Sender<Option<SelfTestContext>>,
    request_sender: mpsc::Sender<DaemonRequest>,
    request_receiver: mpsc::Receiver<DaemonRequest>,
    event_receiver: mpsc::UnboundedReceiver<(u64, NodeEvent)>,
    event_sender: mpsc::UnboundedSender<(u64, NodeEvent)>,
    /// Counts the `Member`s created so far. Events carry this number, so that those from an earlier `Member` can be
    /// ignored. See [`EventSender::generation`].
    generation: u64,
}

impl Supervisor {
    pub fn new(environment: DaemonEnvironment, state_dir: StateDir) -> Self {
        let inactive_status = NodeStatus::inactive(&environment.hostname, state_dir.dir());
        let status = watch::Sender::new(NodeStatus { membership: STARTING, ..inactive_status });
        let (request_sender, request_receiver) = mpsc::channel(REQUEST_QUEUE_LENGTH);
        let (event_sender, event_receiver) = mpsc::unbounded_channel();
        Self {
            router: ControlRouter::new(status.subscribe(), NodeStatus::manager_may_start, messages::no_manager_error),
            environment,
            state_dir,
            node: Node::None,
            erasure_retry: Retry::default(),
            advertise_option: None,
            pending_unlock_event: None,
            stop: CancellationToken::new(),
            will_restart: CancellationToken::new(),
            status,
            self_test_context: watch::Sender::new(None),
            request_sender,
            request_receiver,
            event_receiver,
            event_sender,
            generation: 0,
        }
    }

    pub fn request_sender(&self) -> mpsc::Sender<DaemonRequest> {
        self.request_sender.clone()
    }

    /// Returns the gRPC routes for the local socket. The daemon serves the Daemon and Lock APIs itself, and forwards
    /// all other calls to this node's manager.
    pub fn routes(&self) -> Routes {
        let daemon_service = super::grpc_service::service(
            self.request_sender(),
            self.status.subscribe(),
            self.self_test_context.subscribe(),
            self.environment.service_paths.clone(),
        );
        let lock_service = unlocking::service(
            self.environment.locks.clone(),
            self.router.clone(),
            self.request_sender(),
            // Builds the request that the service sends to this supervisor for `swarm lock`.
            |actor, reply| DaemonRequest::Lock(Some(actor), reply),
        );
        let routes = Routes::new(daemon_service).add_service(lock_service);
        let routes = group_users::with_role_check(routes, self.router.clone(), &self.state_dir.manager_dir());
        self.router.clone().into_fallback_of(routes)
    }

    /// Runs the supervisor in a new task, and returns a handle to it.
    pub fn start(self) -> RunningNode {
        let status = self.status.subscribe();
        let requests = self.request_sender();
        let stop = self.stop.clone();
        let will_restart = self.will_restart.clone();
        RunningNode { status, requests, stop, will_restart, task: tokio::spawn(self.run()) }
    }

    /// Runs the node until `stop` is cancelled or a fatal error occurs, then stops its manager and its agent.
    async fn run(mut self) -> Result<(), Report> {
        self.resume().await?;
        let outcome = Box::pin(self.event_loop()).await;

        self.router.remove_manager();
        // After a fatal error, the service manager restarts the daemon. So leave the tasks running then too, for the
        // next run to adopt.
        let may_tasks_stay_on_node = outcome.is_err() || self.will_restart.is_cancelled();
        if may_tasks_stay_on_node {
            self.stop_agent_for_restart().await;
        } else {
            self.end_tasks().await;
        }
        self.stop_node().await;
        tracing::info!(node = self.environment.hostname, "the node has stopped");
        outcome
    }

    /// Stops the agent. Tasks that the daemon can take over after its restart keep running.
    async fn stop_agent_for_restart(&mut self) {
        if let Node::Member(member) = &mut self.node
            && let Some(agent) = member.agent.take()
        {
            log_failed_erasure(agent.shutdown_for_restart().await);
        }
    }

    /// Stops all tasks of this node and erases their files. That includes tasks from before a restart that no agent has
    /// adopted yet.
    pub async fn end_tasks(&mut self) {
        let host = match &self.node {
            Node::None => return,
            Node::Member(member) => self.environment.host(&member.manifest),
            Node::Locked { manifest, .. } | Node::Broken { manifest, .. } => self.environment.host(manifest),
        };
        // First stop the systemd units that use the secret files, then the tasks: through the agent if one runs, and
        // otherwise directly.
        host.stop_units().await;
        match &mut self.node {
            Node::Member(member) if member.agent.is_some() => stop_agent(member).await,
            Node::Locked { surviving_tasks, .. } => {
                // A locked node's status shows how many tasks still run, so that number is updated too.
                let result = host.end_tasks();
                if result.is_ok() {
                    *surviving_tasks = 0;
                }
                log_failed_erasure(result);
            }
            _ => log_failed_erasure(host.end_tasks()),
        }
    }

    /// Handles events and requests one at a time, until `stop` is cancelled or the manager fails.
    async fn event_loop(&mut self) -> Result<(), Report> {
        let stop = self.stop.clone();
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(()),
                () = self.erasure_retry.wait_until_due() => self.erase_removed_node(),
                Some((generation, event)) = self.event_receiver.recv() => self.handle_event(generation, event).await?,
                Some(request) = self.request_receiver.recv() => Box::pin(self.handle_request(request)).await,
            }
            self.publish_status();
        }
    }

    /// Creates a [`Member`] that sends its events to this supervisor, and schedules the renewal of its certificate. Its
    /// manager and its agent are not started yet.
    pub fn new_member(
        &mut self,
        manifest: Manifest,
        tls: wardroom_ca::NodeTls,
        keys: Option<OpenManagerKeys>,
    ) -> Member {
        // With a new generation, the supervisor ignores any events of the previous member that are still queued.
        self.generation += 1;
        let events = EventSender { generation: self.generation, channel: self.event_sender.clone() };
        let mut member = Member::new(manifest, tls, events);
        member.schedule_renewal(&self.environment);
        if let Some(keys) = keys {
            member.attach_keys(keys);
        }
        member
    }

    /// Carries out a request and replies to it. Meanwhile, the node's status says what the node is doing.
    async fn handle_request(&mut self, request: DaemonRequest) {
        let activity = request.activity();
        self.status.send_modify(|status| status.membership = MembershipState::Changing(activity));
        match request {
            DaemonRequest::Init(request, actor, reply) => {
                let outcome = Box::pin(self.init(request, &actor)).await;
                self.send_reply(reply, outcome);
            }
            DaemonRequest::Join(request, reply) => self.join(request, reply).await,
            DaemonRequest::Leave(request, actor, reply) => {
                tracing::info!(by = actor.name, force = request.force, "this node is leaving its cluster");
                let outcome = self.leave(request.force).await;
                self.send_reply(reply, outcome);
            }
            DaemonRequest::Restore(restore, actor, reply) => {
                let outcome = self.restore(restore, &actor).await;
                self.send_reply(reply, outcome);
            }
            DaemonRequest::Lock(actor, reply) => {
                let outcome = self.lock(actor).await;
                self.send_reply(reply, outcome);
            }
            DaemonRequest::Unlock(key, actor, audit_detail, reply) => {
                let outcome = self.unlock(&key, actor, audit_detail).await;
                self.send_reply(reply, outcome);
            }
        }
    }

    /// Replies to a request. The node's new status is published first, so that the caller can query it at once.
    pub fn send_reply<T>(&mut self, reply: Reply<T>, outcome: Result<T, Refusal>) {
        self.publish_status();
        // This only fails if the caller no longer waits.
        let _ = reply.send(outcome);
    }

    /// Updates the node for an event from one of its background tasks, then calls [`Self::reconcile`]. Ignores an event
    /// whose `generation` is that of an earlier [`Member`]. Fails only if the daemon has to restart.
    async fn handle_event(&mut self, generation: u64, event: NodeEvent) -> Result<(), Report> {
        let Node::Member(member) = &mut self.node else {
            return Ok(());
        };
        if member.events.generation != generation {
            return Ok(());
        }
        match event {
            NodeEvent::NewInstructions => self.apply_instructions(),
            NodeEvent::AgentConnected => member.has_connected = true,
            NodeEvent::BecameVoter => {
                member.is_voter = true;
                // If our address has changed, renew the certificate. The renewal request is how a node tells the
                // cluster its address.
                if member.has_new_address() {
                    member.mark_renewal_due();
                }
                self.router.enable_calls();
            }
            NodeEvent::ManagerFailed(reason) => {
                return Err(Report::failure(format!("the manager has stopped: {reason}")).hint(format!(
                    "keep {}, and follow `wardroom help recovery`; if the disk was full, just free up space and start \
                     the daemon again",
                    self.state_dir.dir().display()
                )));
            }
            NodeEvent::RenewalDue => member.mark_renewal_due(),
            // The call of `reconcile` below makes the next attempt.
            NodeEvent::RetryDue => {}
            NodeEvent::JoinTimedOut => {
                if let Some(join) = member.pending_join.take() {
                    let _ = join.reply.send(Err(Refusal::new(Code::DeadlineExceeded, messages::JOIN_TIMED_OUT)));
                }
            }
            NodeEvent::RenewalFinished(key_request, response) => {
                self.finish_or_retry_renewal(key_request, response).await;
            }
            NodeEvent::KeysFetched(promotion_files, response) => self.save_fetched_keys(promotion_files, response),
        }
        self.reconcile().await;
        Ok(())
    }

    /// Publishes the node's current status to clients and to systemd. If a `join` request is waiting for the node to
    /// become active, this may also answer it.
    pub fn publish_status(&mut self) {
        let status = self.current_status();
        let membership = status.membership.clone();
        self.self_test_context.send_replace(self.current_self_test_context());
        self.environment.locks.set_cluster(&status.details.cluster_id);
        publish(&self.status, status);
        if let Node::Member(member) = &mut self.node {
            answer_pending_join(member, &membership);
        }
    }

    fn current_status(&self) -> NodeStatus {
        let now_ms = self.environment.clock.now_ms();
        let base_status = NodeStatus::inactive(&self.environment.hostname, self.state_dir.dir());
        match &self.node {
            Node::None => base_status,
            Node::Member(member) => {
                let certificate_not_after_ms = member.tls.certificate_info().not_after_ms;
                base_status.with_node(&member.manifest, member.membership(now_ms), certificate_not_after_ms)
            }
            Node::Locked { manifest, certificate_not_after_ms, surviving_tasks, .. } => NodeStatus {
                surviving_tasks: *surviving_tasks,
                ..base_status.with_node(manifest, MembershipState::Locked, *certificate_not_after_ms)
            },
            Node::Broken { manifest, reason } => {
                base_status.with_node(manifest, MembershipState::Error(reason.clone()), 0)
            }
        }
    }

    /// Returns what the self-test needs to connect to the managers, or `None` if the node does not run.
    fn current_self_test_context(&self) -> Option<SelfTestContext> {
        let Node::Member(member) = &self.node else { return None };
        Some(SelfTestContext {
            net: self.environment.net.clone(),
            tls: member.tls.clone(),
            manifest: member.manifest.clone(),
            managers: manager_addresses(member),
        })
    }

    /// Stops the agent and the manager, and leaves the supervisor without a node. Returns the manager's keys, if any.
    pub async fn stop_node(&mut self) -> Option<OpenManagerKeys> {
        self.router.remove_manager();
        self.self_test_context.send_replace(None);
        let Node::Member(mut member) = std::mem::replace(&mut self.node, Node::None) else {
            return None;
        };
        // Stop the agent first. Its final reports of erased files may have to go through this node's manager.
        stop_agent(&mut member).await;
        if let Some(manager) = member.manager.take() {
            manager.shutdown().await;
        }
        member.keys.take()
    }

    /// Stops only the manager. The agent and its tasks keep running.
    pub async fn stop_manager(&mut self) {
        self.router.remove_manager();
        if let Node::Member(member) = &mut self.node {
            member.is_voter = false;
            member.manager_retry.reset();
            if let Some(manager) = member.manager.take() {
                manager.shutdown().await;
            }
        }
    }

    /// Returns the running node. Fails if there is none, or if it is locked or broken.
    pub fn require_member(&self) -> Result<&Member, Refusal> {
        match &self.node {
            Node::Member(member) => Ok(member),
            _ => Err(Refusal::wrong_state(messages::NOT_IN_CLUSTER)),
        }
    }

    /// Converts an I/O error in the state directory to a report that suggests what to do.
    pub fn state_dir_error(&self, error: &std::io::Error) -> Report {
        super::state_dir::cannot_use(self.state_dir.dir(), error)
    }

    /// Waits for `future`, but fails as soon as the node has to stop.
    pub async fn unless_stopped<T>(&self, future: impl Future<Output = T>) -> Result<T, Refusal> {
        tokio::select! {
            biased;
            () = self.stop.cancelled() => Err(Refusal::stopping()),
            output = future => Ok(output),
        }
    }
}

/// Stops the agent, which ends its tasks and erases their files.
pub async fn stop_agent(member: &mut Member) {
    if let Some(agent) = member.agent.take() {
        log_failed_erasure(agent.shutdown().await);
    }
}

fn log_failed_erasure(result: Result<(), impl std::error::Error>) {
    if let Err(error) = result {
        let error = error_chain(&error);
        tracing::error!(error, "the agent could not erase all its files; it retries at its next start");
    }
}

/// Answers a waiting `join` request if the node has become active, or has an error. Otherwise the request keeps
/// waiting.
fn answer_pending_join(member: &mut Member, membership: &MembershipState) {
    let outcome = match membership {
        MembershipState::Active => Ok(()),
        MembershipState::Error(reason) => Err(Refusal::wrong_state(reason.clone())),
        _ => return,
    };
    if let Some(join) = member.pending_join.take() {
        let _ = join.reply.send(outcome.map(|()| join.response));
    }
}

/// A handle to a [`Supervisor`] that runs in its own task.
pub struct RunningNode {
    pub status: watch::Receiver<NodeStatus>,
    requests: mpsc::Sender<DaemonRequest>,
    stop: CancellationToken,
    will_restart: CancellationToken,
    task: JoinHandle<Result<(), Report>>,
}

impl RunningNode {
    /// Waits until the supervisor has read the state directory, and has tried to start the node that is saved there, if
    /// any. Fails if the supervisor exits first.
    pub async fn wait_until_started(&mut self) -> Result<(), Report> {
        let has_started = self.status.wait_for(|status| status.membership != STARTING).await.is_ok();
        if has_started { Ok(()) } else { Err(self.wait_for_failure().await) }
    }

    /// Sends a request to the supervisor, and waits for its reply.
    pub async fn request<T>(&self, build_request: impl FnOnce(Reply<T>) -> DaemonRequest) -> Result<T, Refusal> {
        send_request(&self.requests, build_request).await
    }

    /// Waits until the supervisor exits on its own, and returns the reason.
    pub async fn wait_for_failure(&mut self) -> Report {
        match (&mut self.task).await {
            Ok(Err(report)) => report,
            Ok(Ok(())) => Report::failure("the node was stopped"),
            Err(panic) => Report::failure(format!("the node has stopped: {panic}")),
        }
    }

    /// Stops the node. Tasks that the node can take over when it starts again keep running.
    pub async fn stop_for_restart(self) -> Result<(), Report> {
        self.will_restart.cancel();
        self.stop().await
    }

    /// Stops the node and its tasks, as SIGTERM stops a daemon.
    pub async fn stop(self) -> Result<(), Report> {
        self.stop.cancel();
        match self.task.await {
            Ok(outcome) => outcome,
            Err(panic) => Err(Report::failure(format!("the node has stopped: {panic}"))),
        }
    }
}
