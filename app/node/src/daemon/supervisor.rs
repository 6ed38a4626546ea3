//! Owns a node, and makes one change to it at a time. Changes are requested by an administrator, by the managers or by
//! a timer. Separate watcher tasks wait for other nodes, so that the supervisor is not blocked.

use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::Code;
use tonic::service::Routes;
use wardroom_manager::LockEvent;
use wardroom_report::Report;

use super::member::{Member, Retry};
use super::reconcile::addresses;
use super::self_test::Connections;
use super::start_node::DaemonEnvironment;
use super::state_dir::StateDir;
use crate::files::key_store::OpenManagerKeys;
use crate::files::manifest::Manifest;
use crate::messages;
use crate::node_status::{MembershipState, NodeStatus};
use crate::publish::publish;
use crate::refusal::{Refusal, Reply, ask};
use crate::requests::{DaemonRequest, EventSender, NodeEvent};
use crate::server::control_router::ControlRouter;
use crate::server::group_users;
use crate::unlocking::{self, Listed};
use wardroom_agent::manager_client::chain;

const ORDERS: usize = 16;
/// The state of a node until its directory was read.
const STARTING: MembershipState = MembershipState::Changing("starting");

pub enum Node {
    None,
    Member(Box<Member>),
    Locked {
        manifest: Manifest,
        certificate_ends_ms: i64,
        /// The tasks of the last run, which go on until an agent adopts them.
        kept_tasks: usize,
        _listed: Listed,
    },
    /// The node was removed from its cluster or cannot run. `why` includes what to do.
    Broken {
        manifest: Manifest,
        why: String,
    },
}

pub struct Supervisor {
    pub environment: DaemonEnvironment,
    pub home: StateDir,
    pub node: Node,
    pub router: ControlRouter,
    /// Failed attempts to erase a removed node.
    pub erasing: Retry,
    /// The node's new advertise address, if the administrator has set one.
    pub advertise: Option<String>,
    /// The audit record of the unlock, until the manager runs and can write it.
    pub unlocked: Option<LockEvent>,
    /// Cancelled when the node has to stop. Every wait inside a change ends then.
    pub stop: CancellationToken,
    /// Cancelled before `stop` if the daemon is going to start again.
    restart: CancellationToken,
    local: watch::Sender<NodeStatus>,
    /// `None` unless the node runs, because it contains the node's key.
    connections: watch::Sender<Option<Connections>>,
    /// Takes the requests that [`Self::serve`] handles.
    orders: mpsc::Sender<DaemonRequest>,
    ordered: mpsc::Receiver<DaemonRequest>,
    event_receiver: mpsc::UnboundedReceiver<(u64, NodeEvent)>,
    events: mpsc::UnboundedSender<(u64, NodeEvent)>,
    numbers: u64,
}

impl Supervisor {
    pub fn new(environment: DaemonEnvironment, home: StateDir) -> Self {
        let machine = NodeStatus::inactive(&environment.hostname, home.dir());
        let local = watch::Sender::new(NodeStatus { membership: STARTING, ..machine });
        let (orders, ordered) = mpsc::channel(ORDERS);
        let (events, event_receiver) = mpsc::unbounded_channel();
        Self {
            router: ControlRouter::new(local.subscribe(), NodeStatus::is_transient, messages::no_manager),
            environment,
            home,
            node: Node::None,
            erasing: Retry::default(),
            advertise: None,
            unlocked: None,
            stop: CancellationToken::new(),
            restart: CancellationToken::new(),
            local,
            connections: watch::Sender::new(None),
            orders,
            ordered,
            event_receiver,
            events,
            numbers: 0,
        }
    }

    pub fn requests(&self) -> mpsc::Sender<DaemonRequest> {
        self.orders.clone()
    }

    /// What programs on this machine can call: the services of the daemon itself, then those of its manager.
    pub fn routes(&self) -> Routes {
        let close = |by, reply| DaemonRequest::Close(Some(by), reply);
        let locks = self.environment.locks.clone();
        let own = Routes::new(super::grpc_service::service(
            self.requests(),
            self.local.subscribe(),
            self.connections.subscribe(),
            self.environment.service_paths.clone(),
        ));
        let own = own.add_service(unlocking::service(locks, self.router.clone(), self.requests(), close));
        self.router.clone().behind(group_users::guarded(own, self.router.clone(), &self.home.store()))
    }

    pub fn start(self) -> RunningNode {
        let status = self.local.subscribe();
        let orders = self.requests();
        let stop = self.stop.clone();
        let restart = self.restart.clone();
        RunningNode { status, orders, stop, restart, running: tokio::spawn(self.run()) }
    }

    /// Runs until `stop` or a fatal error. Stops the manager and the agent in both cases. An error is followed by a
    /// restart, so it leaves the tasks running.
    async fn run(mut self) -> Result<(), Report> {
        self.begin().await?;
        let outcome = Box::pin(self.serve()).await;
        self.router.stopped();
        if outcome.is_err() || self.restart.is_cancelled() {
            self.leave_tasks().await;
        } else {
            self.end_tasks().await;
        }
        self.stop_node().await;
        tracing::info!(node = self.environment.hostname, "the node has stopped");
        outcome
    }

    async fn leave_tasks(&mut self) {
        if let Node::Member(member) = &mut self.node
            && let Some(agent) = member.agent.take()
        {
            log_failed_erasure(agent.shutdown_for_restart().await);
        }
    }

    /// Also ends the tasks of the last run that no agent has adopted yet.
    pub async fn end_tasks(&mut self) {
        let host = match &self.node {
            Node::None => return,
            Node::Member(member) => self.environment.host(&member.manifest),
            Node::Locked { manifest, .. } | Node::Broken { manifest, .. } => self.environment.host(manifest),
        };
        host.stop_units().await;
        match &mut self.node {
            Node::Member(member) if member.agent.is_some() => stop_agent(member).await,
            Node::Locked { kept_tasks, .. } => log_failed_erasure(host.end_tasks().map(|()| *kept_tasks = 0)),
            _ => log_failed_erasure(host.end_tasks()),
        }
    }

    async fn serve(&mut self) -> Result<(), Report> {
        let stop = self.stop.clone();
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(()),
                () = self.erasing.due() => self.erase_removed(),
                Some((number, event)) = self.event_receiver.recv() => self.handle_event(number, event).await?,
                Some(order) = self.ordered.recv() => Box::pin(self.handle_request(order)).await,
            }
            self.publish();
        }
    }

    pub fn member(&mut self, manifest: Manifest, tls: wardroom_ca::NodeTls, keys: Option<OpenManagerKeys>) -> Member {
        self.numbers += 1;
        let events = EventSender { number: self.numbers, channel: self.events.clone() };
        let mut member = Member::new(manifest, tls, events);
        member.watch_certificate(&self.environment);
        if let Some(keys) = keys {
            member.take_keys(keys);
        }
        member
    }

    /// Publishes the new state of the node before the reply, so that the caller can query it at once.
    async fn handle_request(&mut self, order: DaemonRequest) {
        let step = order.step();
        self.local.send_modify(|local| local.membership = MembershipState::Changing(step));
        match order {
            DaemonRequest::Init(request, actor, reply) => {
                let outcome = Box::pin(self.init(request, &actor)).await;
                self.answer(reply, outcome);
            }
            DaemonRequest::Join(request, reply) => self.join(request, reply).await,
            DaemonRequest::Leave(request, actor, reply) => {
                tracing::info!(by = actor.name, force = request.force, "this node is leaving its cluster");
                let outcome = self.leave(request.force).await;
                self.answer(reply, outcome);
            }
            DaemonRequest::Restore(restore, actor, reply) => {
                let outcome = self.restore(restore, &actor).await;
                self.answer(reply, outcome);
            }
            DaemonRequest::Close(by, reply) => {
                let outcome = self.close(by).await;
                self.answer(reply, outcome);
            }
            DaemonRequest::Open(key, by, how, reply) => {
                let outcome = self.open(&key, by, how).await;
                self.answer(reply, outcome);
            }
        }
    }

    pub fn answer<T>(&mut self, reply: Reply<T>, outcome: Result<T, Refusal>) {
        self.publish();
        // It is not an error if the caller has gone.
        let _ = reply.send(outcome);
    }

    /// Handles an event of the current node. Fails only if the process has to be restarted.
    async fn handle_event(&mut self, number: u64, event: NodeEvent) -> Result<(), Report> {
        let Node::Member(member) = &mut self.node else {
            return Ok(());
        };
        if member.events.number != number {
            return Ok(());
        }
        match event {
            NodeEvent::Instructions => self.apply_instructions(),
            NodeEvent::Served => member.is_served = true,
            NodeEvent::Votes => {
                member.votes = true;
                // A new certificate reports the new address to the cluster.
                if member.has_moved() {
                    member.stop_timer();
                }
                self.router.answers();
            }
            NodeEvent::Failed(reason) => {
                return Err(Report::failure(format!("the manager has stopped: {reason}")).hint(format!(
                    "keep {}, and follow `wardroom help recovery`; if the disk was full, just free up space and start \
                     the daemon again",
                    self.home.dir().display()
                )));
            }
            NodeEvent::Due => member.stop_timer(),
            NodeEvent::Retry => {}
            NodeEvent::JoinTimedOut => {
                if let Some((_, reply)) = member.waiting.take() {
                    let _ = reply.send(Err(Refusal::new(Code::DeadlineExceeded, messages::JOIN_TIMED_OUT)));
                }
            }
            NodeEvent::Renewed(asked, answer) => self.renewed(asked, answer).await,
            NodeEvent::Keys(files, answer) => self.keys_received(files, answer),
        }
        self.reconcile().await;
        Ok(())
    }

    pub fn publish(&mut self) {
        let now_ms = self.environment.clock.now_ms();
        let machine = NodeStatus::inactive(&self.environment.hostname, self.home.dir());
        let local = match &self.node {
            Node::None => machine,
            Node::Member(member) => {
                let ends = member.tls.facts().not_after_ms;
                machine.of(&member.manifest, member.membership(now_ms), ends)
            }
            Node::Locked { manifest, certificate_ends_ms, kept_tasks, .. } => NodeStatus {
                kept_tasks: *kept_tasks,
                ..machine.of(manifest, MembershipState::Locked, *certificate_ends_ms)
            },
            Node::Broken { manifest, why } => machine.of(manifest, MembershipState::Error(why.clone()), 0),
        };
        self.connections.send_replace(self.joined().ok().map(|member| Connections {
            net: self.environment.net.clone(),
            tls: member.tls.clone(),
            manifest: member.manifest.clone(),
            managers: addresses(member),
        }));
        let membership = local.membership.clone();
        self.environment.locks.set_cluster(&local.facts.cluster_id);
        publish(&self.local, local);
        if let Node::Member(member) = &mut self.node {
            answer_waiting(member, &membership);
        }
    }

    /// Returns the node's keys. The agent stops first, because its last receipts go through the manager.
    pub async fn stop_node(&mut self) -> Option<OpenManagerKeys> {
        self.router.stopped();
        self.connections.send_replace(None);
        let Node::Member(mut member) = std::mem::replace(&mut self.node, Node::None) else {
            return None;
        };
        stop_agent(&mut member).await;
        if let Some(manager) = member.manager.take() {
            manager.shutdown().await;
        }
        member.keys.take()
    }

    pub async fn stop_manager(&mut self) {
        self.router.stopped();
        if let Node::Member(member) = &mut self.node {
            member.votes = false;
            member.starting.succeeded();
            if let Some(manager) = member.manager.take() {
                manager.shutdown().await;
            }
        }
    }

    pub fn joined(&self) -> Result<&Member, Refusal> {
        match &self.node {
            Node::Member(member) => Ok(member),
            _ => Err(Refusal::state(messages::NOT_PART)),
        }
    }

    pub fn cannot_use(&self, error: &std::io::Error) -> Report {
        super::state_dir::cannot_use(self.home.dir(), error)
    }

    /// Waits for `work`, but stops waiting when the node stops.
    pub async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Result<T, Refusal> {
        tokio::select! {
            biased;
            () = self.stop.cancelled() => Err(Refusal::stopping()),
            done = work => Ok(done),
        }
    }
}

/// Stops the agent, which ends its tasks and erases their files.
pub async fn stop_agent(member: &mut Member) {
    if let Some(agent) = member.agent.take() {
        log_failed_erasure(agent.shutdown().await);
    }
}

fn log_failed_erasure(erased: Result<(), impl std::error::Error>) {
    if let Err(error) = erased {
        let error = chain(&error);
        tracing::error!(error, "the agent could not erase all its files; it retries at its next start");
    }
}

/// Answers a waiting `join` request once the node is active, or with the reason why it cannot run.
fn answer_waiting(member: &mut Member, membership: &MembershipState) {
    let answer = match membership {
        MembershipState::Active => Ok(()),
        MembershipState::Error(why) => Err(Refusal::state(why.clone())),
        _ => return,
    };
    if let Some((response, reply)) = member.waiting.take() {
        let _ = reply.send(answer.map(|()| response));
    }
}

pub struct RunningNode {
    pub status: watch::Receiver<NodeStatus>,
    orders: mpsc::Sender<DaemonRequest>,
    stop: CancellationToken,
    restart: CancellationToken,
    running: JoinHandle<Result<(), Report>>,
}

impl RunningNode {
    /// Waits until the node has resumed what its state directory describes. After an error it has ended.
    pub async fn begun(&mut self) -> Result<(), Report> {
        let begun = self.status.wait_for(|status| status.membership != STARTING).await.is_ok();
        if begun { Ok(()) } else { Err(self.failed().await) }
    }

    pub async fn ask<T>(&self, request: impl FnOnce(Reply<T>) -> DaemonRequest) -> Result<T, Refusal> {
        ask(&self.orders, request).await
    }

    /// Waits until the node has ended on its own, and returns the reason.
    pub async fn failed(&mut self) -> Report {
        match (&mut self.running).await {
            Ok(Err(report)) => report,
            Ok(Ok(())) => Report::failure("the node was stopped"),
            Err(panic) => Report::failure(format!("the node has stopped: {panic}")),
        }
    }

    /// Stops the node, and leaves the tasks that its next run can adopt.
    pub async fn stop_for_restart(self) -> Result<(), Report> {
        self.restart.cancel();
        self.stop().await
    }

    /// Stops the node as SIGTERM stops a daemon.
    pub async fn stop(self) -> Result<(), Report> {
        self.stop.cancel();
        self.running.await.unwrap_or_else(|panic| Err(Report::failure(format!("the node has stopped: {panic}"))))
    }
}
