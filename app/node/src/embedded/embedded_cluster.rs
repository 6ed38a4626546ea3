//! Starts and stops a whole cluster in this process. Each node runs the same code as `wardroom daemon` on a separate
//! machine, and the nodes also talk to each other over mutual TLS.
//!
//! ```text
//! managers ──more than half are unlocked──> leader, sockets, workers ──> everything runs
//!    └──locked──unlock key──┘ └─────────────────── swarm lock ───────────────────┘
//! ```

use std::collections::BTreeMap;
use std::future::pending;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt as _, join_all, select_all};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use wardroom_api::v1;
use wardroom_ca::Clock;
use wardroom_docker::api::Access;
use wardroom_manager::state::FORMAT;
use wardroom_manager::state::command::{Actor, Command};
use wardroom_manager::{InitializeError, Manager, NO_LEADER, Peer, ProposeError};
use wardroom_report::{Exit, Report};

use super::cause_fault;
use super::cluster_dir::ClusterDir;
use super::cluster_node::ClusterNode;
use super::create_cluster::cannot_write;
use super::earlier_clock::EarlierClock;
use super::node_care::{self, ELECTION_TIMEOUT};
use crate::daemon::supervisor::RunningNode;
use crate::files::manifest::NodeRole;
use crate::initial_state::system_actor;
use crate::messages;
use crate::node_status::MembershipState;
use crate::refusal::{Refusal, Reply};
use crate::reports::to_report;
use crate::requests::DaemonRequest;
use crate::server::control_router::ControlRouter;
use crate::server::local_server::{self, ConnectionQueue, LocalServer};
use crate::server::socket::{self, Socket};
use crate::unlocking::{self, LockedManagers, UnlockAttempts};

/// How long the start waits for each worker to connect to the leader. After that the start continues anyway.
const WORKER_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const REQUEST_QUEUE_LENGTH: usize = 4;

/// A handle to an embedded cluster that runs in its own task.
pub struct EmbeddedCluster {
    clock: EarlierClock,
    is_ready: watch::Receiver<bool>,
    locks: LockedManagers,
    router: ControlRouter,
    stop: CancellationToken,
    task: JoinHandle<()>,
    failure: Option<oneshot::Receiver<Report>>,
}

/// A request that concerns the whole embedded cluster, and is therefore not handled by one of its nodes.
pub enum ClusterRequest {
    Lock(Actor, Reply<()>),
    Fault(v1::FaultRequest, Reply<v1::FaultResponse>),
}

#[derive(Clone, Copy, Default)]
pub struct DemoOptions {
    /// A seed for the nodes' random numbers, which makes a new cluster's first run repeatable. It is ignored when an
    /// existing cluster is started again, because the same seed would repeat encryption nonces.
    pub seed: Option<u64>,
    /// Whether to serve the Demo API, through which clients can inject faults such as stopping or disconnecting a node.
    pub has_faults: bool,
}

/// The nodes of an embedded cluster, and the server through which clients reach them.
pub(super) struct Cluster {
    pub(super) dir: Box<ClusterDir>,
    pub(super) nodes: Vec<ClusterNode>,
    pub(super) router: ControlRouter,
    locks: LockedManagers,
    /// Whether the cluster has a leader, and the workers run.
    is_ready: watch::Sender<bool>,
    requests: mpsc::Receiver<ClusterRequest>,
    /// The connections and the routes for the server. `None` once the server has started.
    server_setup: Option<(ConnectionQueue, Routes)>,
    server: Option<LocalServer>,
}

/// Starts all nodes of the embedded cluster in `cluster_dir`.
///
/// Clients are served, through the socket and through `connections`, only once the cluster has a leader or is waiting
/// for its unlock key. So a client that finds the socket can use it right away.
pub fn start(
    cluster_dir: Box<ClusterDir>,
    options: DemoOptions,
    connections: ConnectionQueue,
) -> BoxFuture<'static, Result<EmbeddedCluster, Report>> {
    let clock = Arc::new(cluster_dir.clock.clone());
    start_with_clock(cluster_dir, options, connections, clock).boxed()
}

/// Starts the cluster's nodes with the given clock, and spawns a task that runs the cluster until it is stopped or
/// fails. If the start fails, the nodes that have started are stopped again.
async fn start_with_clock(
    cluster_dir: Box<ClusterDir>,
    options: DemoOptions,
    connections: ConnectionQueue,
    clock: Arc<dyn Clock>,
) -> Result<EmbeddedCluster, Report> {
    let mut cluster = Cluster::new(cluster_dir, options, connections, &clock);
    let locks = cluster.locks.clone();
    let router = cluster.router.clone();
    let is_ready = cluster.is_ready.subscribe();
    if let Err(report) = cluster.start().await {
        cluster.stop().await;
        return Err(report);
    }

    // This is the clock that `clock_setter` moves. Except in tests, `clock` is a clone of it.
    let demo_clock = cluster.dir.clock.clone();
    let stop = CancellationToken::new();
    let (failure_sender, failure) = oneshot::channel();
    let task_stop = stop.clone();
    let task = tokio::spawn(async move {
        let outcome = cluster.run(&task_stop).await;
        cluster.stop().await;
        tracing::info!(dir = %cluster.dir.dir.display(), "the cluster has stopped");
        if let Err(report) = outcome {
            // This fails if the program is exiting and nobody waits for the reason any more.
            let _ = failure_sender.send(report);
        }
    });
    Ok(EmbeddedCluster { clock: demo_clock, is_ready, locks, router, stop, task, failure: Some(failure) })
}

impl Cluster {
    fn new(
        cluster_dir: Box<ClusterDir>,
        options: DemoOptions,
        connections: ConnectionQueue,
        clock: &Arc<dyn Clock>,
    ) -> Self {
        let locks = LockedManagers::new(Arc::clone(clock));
        // When no manager is available, API calls wait for one, because it is probably just starting. If managers are
        // locked, calls fail at once instead.
        let router = ControlRouter::new(locks.subscribe(), |attempts| !attempts.is_locked(), no_manager_error);

        let (request_sender, requests) = mpsc::channel(REQUEST_QUEUE_LENGTH);
        let lock_api = unlocking::service(locks.clone(), router.clone(), request_sender.clone(), ClusterRequest::Lock);
        let mut services = Routes::new(lock_api);
        // A demo lets its clients simulate failures, such as a stopped or disconnected node.
        if options.has_faults {
            services = services.add_service(cause_fault::service(request_sender));
        }

        let nodes = cluster_dir
            .manifest
            .nodes()
            .map(|entry| ClusterNode::new(&cluster_dir, &entry.hostname, options, clock, &locks, &router))
            .collect();
        Self {
            nodes,
            server_setup: Some((connections, router.clone().into_fallback_of(services))),
            dir: cluster_dir,
            router,
            locks,
            is_ready: watch::Sender::new(false),
            requests,
            server: None,
        }
    }

    /// Starts the managers, and then the rest of the cluster unless too many managers are locked.
    async fn start(&mut self) -> Result<(), Report> {
        self.start_nodes(NodeRole::Manager).await?;
        if self.locks.is_locked() {
            // The user needs the socket to enter the unlock key.
            self.start_server()?;
            self.locks.try_credential(unlocking::read_systemd_credential()).await;
        }
        self.finish_start_if_unlocked().await
    }

    /// Answers requests and records failed nodes, until `stop` is cancelled or most managers have failed. Starts the
    /// rest of a locked cluster once enough managers are unlocked.
    async fn run(&mut self, stop: &CancellationToken) -> Result<(), Report> {
        let mut lock_changes = self.locks.subscribe();
        loop {
            // This normally returns at once. It has a `select!` of its own, so that only `stop` can interrupt a start.
            tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(()),
                result = self.finish_start_if_unlocked() => result?,
            }
            // Wait for the next event.
            tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(()),
                (index, report) = wait_for_node_failure(&mut self.nodes) => self.record_node_failure(index, &report)?,
                Some(request) = self.requests.recv() => self.handle_request(request).await,
                // A manager may have been unlocked, which the next iteration checks.
                Ok(()) = lock_changes.changed() => {}
                // These two never finish. They do their work while the loop waits for one of the events above.
                never = node_care::unlock_with_stored_keys(&self.router, &self.locks) => match never {},
                never = node_care::enable_tasks_on_demoted_managers(&self.router) => match never {},
            }
        }
    }

    async fn handle_request(&mut self, request: ClusterRequest) {
        // Sending a reply only fails if the caller no longer waits.
        match request {
            ClusterRequest::Lock(actor, reply) => {
                let _ = reply.send(self.lock(actor).await);
            }
            ClusterRequest::Fault(request, reply) => {
                let _ = reply.send(self.cause_fault(&request).await);
            }
        }
    }

    /// Starts all stopped nodes that have this role, in parallel. Returns the first error, with a hint that points to
    /// the log file unless the error has a hint of its own.
    async fn start_nodes(&mut self, role: NodeRole) -> Result<(), Report> {
        let stopped_nodes = self.nodes.iter_mut().filter(|node| node.running.is_none() && node.role() == Some(role));
        let results = join_all(stopped_nodes.map(ClusterNode::start)).await;
        let Some(report) = results.into_iter().find_map(Result::err) else { return Ok(()) };
        if report.hint.is_some() {
            return Err(report);
        }
        Err(report.hint(format!("see {}, then start wardroom again", self.dir.log_file().display())))
    }

    async fn stop_workers(&mut self) {
        let workers = self.nodes.iter_mut().filter(|node| node.role() == Some(NodeRole::Worker));
        join_all(workers.map(ClusterNode::stop)).await;
    }

    /// Stops the workers first, which ends their tasks and erases their files, then the managers.
    async fn stop(&mut self) {
        self.stop_workers().await;
        join_all(self.nodes.iter_mut().map(ClusterNode::stop)).await;
    }

    /// Bootstraps the cluster if it is new, waits for its leader, and starts the server and the workers. Does nothing
    /// if that was done already, or as long as half of the managers or more are locked.
    async fn finish_start_if_unlocked(&mut self) -> Result<(), Report> {
        if *self.is_ready.borrow() || !self.is_true_for_most_managers(|node| !node.is_locked()) {
            return Ok(());
        }
        if let Some(bootstrap_command) = self.dir.first_change.clone() {
            self.bootstrap(bootstrap_command).await?;
        }

        let leader = self.wait_for_leader().await?;
        // Enable API calls on the leader's node now. The node would do that by itself, but possibly only after we have
        // announced that the cluster is ready.
        for node in &self.nodes {
            if node.router.manager().is_some_and(|manager| manager.leadership().borrow().leads_here) {
                node.router.enable_calls();
            }
        }
        self.start_server()?;

        // Start the workers last. If an earlier step fails, no secret files have been written that would need erasing.
        self.start_workers(&leader).await?;
        self.is_ready.send_replace(true);
        Ok(())
    }

    /// Starts the stopped workers, with a new certificate if they need one. Then waits briefly until they have
    /// connected.
    async fn start_workers(&mut self, leader: &Manager) -> Result<(), Report> {
        for node in &self.nodes {
            if node.running.is_none() && node.role() == Some(NodeRole::Worker) {
                node_care::replace_refused_certificate(&self.router, leader, node).await?;
            }
        }
        self.start_nodes(NodeRole::Worker).await?;

        let workers = self.nodes.iter_mut().filter(|node| node.role() == Some(NodeRole::Worker));
        let running_workers = workers.filter_map(|node| node.running.as_mut());
        join_all(running_workers.map(wait_until_connected)).await;
        Ok(())
    }

    /// Returns the managers in the cluster's manifest, by their Raft ids.
    fn raft_members(&self) -> BTreeMap<u64, Peer> {
        let mut members = BTreeMap::new();
        for entry in &self.dir.manifest.managers {
            members.insert(entry.raft_id, Peer { address: entry.address.clone(), node_id: entry.node_id.clone() });
        }
        members
    }

    /// Bootstraps Raft for a new cluster: the first manager commits `first_change`, the command that creates the
    /// initial state. Then marks the cluster as completely created on disk.
    async fn bootstrap(&mut self, first_change: Command) -> Result<(), Report> {
        let Some((first_node, manager)) = self.first_node_with_its_manager() else {
            return Err(Report::failure("a cluster without a manager cannot run"));
        };
        match manager.initialize(self.raft_members(), system_actor(), first_change.clone()).await {
            Ok(_) => first_node.router.enable_calls(),
            // On a busy machine, the first leader may be replaced at once.
            Err(InitializeError::Bootstrap(ProposeError::NotLeader { .. })) => {
                self.initialize_on_new_leader(first_change).await?;
            }
            Err(InitializeError::NoQuorum) => return Err(self.no_leader_report()),
            Err(error) => return Err(to_report(&error)),
        }
        self.dir.mark_finished()?;
        self.dir.first_change = None;
        Ok(())
    }

    fn first_node_with_its_manager(&self) -> Option<(&ClusterNode, Manager)> {
        let node = self.nodes.first()?;
        let manager = node.router.manager()?;
        Some((node, manager))
    }

    /// Finishes creating a cluster through the current leader, after the first manager has lost its leadership. As
    /// [`Manager::initialize`] would, commits `first_change`, which creates the replicated state, and then raises that
    /// state's format version to the newest one.
    async fn initialize_on_new_leader(&self, first_change: Command) -> Result<(), Report> {
        let leader = self.wait_for_leader().await?;
        // The first manager may have committed the change before it was replaced.
        if leader.replica().read(|state| state.cluster().is_none()) {
            node_care::propose(&self.router, first_change).await?;
        }
        node_care::propose(&self.router, Command::RaiseFormat { format: FORMAT }).await
    }

    async fn wait_for_leader(&self) -> Result<Manager, Report> {
        tokio::time::timeout(ELECTION_TIMEOUT, self.router.leader()).await.map_err(|_elapsed| self.no_leader_report())
    }

    fn no_leader_report(&self) -> Report {
        Report::new(Exit::NoQuorum, NO_LEADER).hint(format!("see {}", self.dir.log_file().display()))
    }

    /// Creates the sockets, and starts to serve clients in this process and in others. Does nothing the second time.
    fn start_server(&mut self) -> Result<(), Report> {
        let path = self.dir.socket();
        local_server::check_engine_is_not_own_socket(&path)?;
        let Some((connections, routes)) = self.server_setup.take() else { return Ok(()) };
        let socket = self.bind_socket(&path)?;
        let docker_socket = self.bind_socket(&local_server::docker_socket(&path))?;
        let mut server = LocalServer::start(connections, routes);
        server.add_sockets(socket, vec![(docker_socket, Access::Full)]);
        self.server = Some(server);
        Ok(())
    }

    fn bind_socket(&self, path: &Path) -> Result<Socket, Report> {
        socket::bind(path, None).map_err(|error| cannot_write(&self.dir.dir, &error))
    }

    /// Implements `wardroom swarm lock` for all managers. The workers are stopped too, which ends their tasks.
    async fn lock(&mut self, actor: Actor) -> Result<(), Refusal> {
        let managers = self.router.managers();
        // If no manager runs, there are no keys in memory to remove.
        let Some(first_manager) = managers.first() else { return Ok(()) };
        if !managers.iter().all(has_autolock) {
            return Err(Refusal::wrong_state(messages::AUTOLOCK_OFF));
        }

        let nodes_with_manager = self.nodes.iter().filter(|node| node.router.manager().is_some());
        let hostnames: Vec<&str> = nodes_with_manager.map(ClusterNode::hostname).collect();
        unlocking::audit_lock(first_manager, actor, &hostnames).await;
        // Drop our `Manager` handles, which would otherwise keep the managers' keys in memory after the lock.
        drop(managers);

        self.stop_workers().await;
        self.is_ready.send_replace(false);
        // The requests name no actor, because the lock is already in the audit log.
        let lock_requests = self
            .nodes
            .iter()
            .filter(|node| node.role() == Some(NodeRole::Manager))
            .filter_map(|node| node.running.as_ref())
            .map(|running| running.request(|reply| DaemonRequest::Lock(None, reply)));
        for result in join_all(lock_requests).await {
            result?;
        }
        tracing::warn!("the cluster is locked: run `wardroom swarm unlock` with the unlock key");
        Ok(())
    }

    /// Whether more than half of the managers, running or not, fulfil `condition`.
    pub(super) fn is_true_for_most_managers(&self, condition: impl Fn(&ClusterNode) -> bool) -> bool {
        let managers = self.nodes.iter().filter(|node| node.role() == Some(NodeRole::Manager));
        let (matching, others): (Vec<_>, Vec<_>) = managers.partition(|node| condition(node));
        matching.len() > others.len()
    }

    /// Records that the node at `index` has stopped because of an error. Fails if most managers have stopped that way.
    fn record_node_failure(&mut self, index: usize, report: &Report) -> Result<(), Report> {
        let node = &mut self.nodes[index];
        tracing::error!(node = node.hostname(), reason = report.message, "a node has stopped");
        node.running = None;
        node.has_failed = true;
        if !self.is_true_for_most_managers(|node| node.has_failed) {
            return Ok(());
        }
        Err(Report::failure(format!("too many managers have stopped: {}", report.message))
            .hint(format!("free up space in {} or repair its disk, then start wardroom again", self.dir.dir.display())))
    }
}

/// Returns the error for a call that no manager of the cluster can take.
fn no_manager_error(attempts: &UnlockAttempts) -> Refusal {
    if attempts.is_locked() {
        Refusal::wrong_state(messages::LOCKED)
    } else {
        Refusal::unreachable("no manager of this cluster is responding: try again in a moment")
    }
}

fn has_autolock(manager: &Manager) -> bool {
    manager.status().borrow().keys.as_ref().is_some_and(|keys| keys.autolock)
}

/// Waits until a worker has connected to a manager, but no longer than [`WORKER_CONNECT_TIMEOUT`].
async fn wait_until_connected(worker: &mut RunningNode) {
    let connected = worker.status.wait_for(|status| status.membership == MembershipState::Active);
    let _ = tokio::time::timeout(WORKER_CONNECT_TIMEOUT, connected).await;
}

/// Waits until one of the running nodes stops on its own. Returns its index in `nodes` and the reason.
async fn wait_for_node_failure(nodes: &mut [ClusterNode]) -> (usize, Report) {
    let mut failures = Vec::new();
    for (index, node) in nodes.iter_mut().enumerate() {
        if let Some(running) = &mut node.running {
            failures.push(async move { (index, running.wait_for_failure().await) }.boxed());
        }
    }
    if failures.is_empty() {
        return pending().await;
    }
    let (first_failure, _, _) = select_all(failures).await;
    first_failure
}

impl EmbeddedCluster {
    /// Returns a future that completes with the reason when the cluster fails. It never completes if the cluster is
    /// stopped normally, or if this method was called before.
    pub fn failure(&mut self) -> impl Future<Output = Report> + use<> {
        let failure = self.failure.take();
        async move {
            if let Some(failure) = failure
                && let Ok(report) = failure.await
            {
                report
            } else {
                pending().await
            }
        }
    }

    /// Returns a function that moves the demo's clock, which starts in the past, towards the present. After a call with
    /// one hour, for example, the clock is at most one hour behind the real time.
    pub fn clock_setter(&self) -> impl Fn(Duration) + use<> {
        let clock = self.clock.clone();
        let router = self.router.clone();
        move |behind| {
            clock.catch_up(behind);
            router.managers().iter().for_each(Manager::follow_shared_clock);
        }
    }

    /// Whether the cluster waits for its unlock key and no manager runs, so that only the Lock API works.
    pub fn is_locked(&self) -> bool {
        self.locks.status(&self.router).locked
    }

    /// Waits until the cluster has a leader and its workers run. Never returns if the cluster stops before that.
    pub fn wait_until_ready(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if self.is_ready.clone().wait_for(|is_ready| *is_ready).await.is_err() {
                pending::<()>().await;
            }
        })
    }

    /// Ends all tasks and erases their files first, then stops the managers and removes the socket.
    pub fn shutdown(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.stop.cancel();
            if let Err(panic) = self.task.await {
                tracing::error!(%panic, "the cluster did not stop cleanly");
            }
        })
    }
}

#[cfg(test)]
#[path = "fixture.rs"]
pub mod fixture;
#[cfg(test)]
#[path = "embedded_cluster_tests.rs"]
mod tests;
