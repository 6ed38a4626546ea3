//! Starts and stops a whole cluster in this process. Its nodes are those that `wardroom daemon` runs on separate
//! machines, and use mutual TLS too.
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
use super::node_care::{self, ELECTION};
use crate::files::manifest::NodeRole;
use crate::initial_state::system;
use crate::messages;
use crate::node_status::MembershipState;
use crate::refusal::{Refusal, Reply};
use crate::reports::explain;
use crate::requests::DaemonRequest;
use crate::server::control_router::ControlRouter;
use crate::server::local_server::{self, LocalServer, Queue};
use crate::server::socket;
use crate::unlocking::{self, Locks};

/// How long the start waits until a leader serves each worker. After that the start continues anyway.
const WORKERS: Duration = Duration::from_secs(2);
const ORDERS: usize = 4;

pub struct Embedded {
    clock: EarlierClock,
    is_complete: watch::Receiver<bool>,
    locks: Locks,
    router: ControlRouter,
    stop: CancellationToken,
    running: JoinHandle<()>,
    failure: Option<oneshot::Receiver<Report>>,
}

/// A request that the cluster handles by itself.
pub enum ClusterRequest {
    Close(Actor, Reply<()>),
    Fault(v1::FaultRequest, Reply<v1::FaultResponse>),
}

#[derive(Clone, Copy, Default)]
pub struct DemoOptions {
    /// Makes the first run of a cluster repeatable. Ignored later, because it repeats the nonces too.
    pub seed: Option<u64>,
    /// Whether programs on this machine can cause faults in the nodes.
    pub has_faults: bool,
}

pub(super) struct Cluster {
    pub(super) dir: Box<ClusterDir>,
    pub(super) nodes: Vec<ClusterNode>,
    pub(super) router: ControlRouter,
    locks: Locks,
    /// Whether the cluster has a leader, and the workers run.
    is_complete: watch::Sender<bool>,
    orders: mpsc::Receiver<ClusterRequest>,
    /// The connections of this process and the services for them, until the server starts.
    closed: Option<(Queue, Routes)>,
    server: Option<LocalServer>,
}

/// Starts the nodes of a cluster directory. Connections are served, and the socket is created, when the cluster has a
/// leader or waits for its unlock key, so that a client that finds the socket can use it.
pub fn start(
    cluster_dir: Box<ClusterDir>,
    options: DemoOptions,
    connections: Queue,
) -> BoxFuture<'static, Result<Embedded, Report>> {
    let clock = Arc::new(cluster_dir.clock.clone());
    start_at(cluster_dir, options, connections, clock).boxed()
}

/// Does the same as [`start`], with the given clock.
async fn start_at(
    cluster_dir: Box<ClusterDir>,
    options: DemoOptions,
    connections: Queue,
    clock: Arc<dyn Clock>,
) -> Result<Embedded, Report> {
    let mut cluster = Cluster::new(cluster_dir, options, connections, &clock);
    let (locks, router) = (cluster.locks.clone(), cluster.router.clone());
    let is_complete = cluster.is_complete.subscribe();
    if let Err(report) = cluster.begin().await {
        cluster.end().await;
        return Err(report);
    }
    let clock = cluster.dir.clock.clone();
    let stop = CancellationToken::new();
    let (failed, failure) = oneshot::channel();
    let stopped = stop.clone();
    let running = tokio::spawn(async move {
        let outcome = cluster.run(&stopped).await;
        cluster.end().await;
        tracing::info!(dir = %cluster.dir.dir.display(), "the cluster has stopped");
        if let Err(report) = outcome {
            // Nobody waits for the reason while the program ends.
            let _ = failed.send(report);
        }
    });
    Ok(Embedded { clock, is_complete, locks, router, stop, running, failure: Some(failure) })
}

impl Cluster {
    fn new(cluster_dir: Box<ClusterDir>, options: DemoOptions, connections: Queue, clock: &Arc<dyn Clock>) -> Self {
        let locks = Locks::new(Arc::clone(clock));
        let router = ControlRouter::new(
            locks.changes(),
            |locked| !locked.is_locked(),
            |locked| {
                if locked.is_locked() {
                    return Refusal::state(messages::LOCKED);
                }
                Refusal::unreachable("no manager of this cluster is responding: try again in a moment")
            },
        );
        let (order, orders) = mpsc::channel(ORDERS);
        let lock_api = unlocking::service(locks.clone(), router.clone(), order.clone(), ClusterRequest::Close);
        let mut services = Routes::new(lock_api);
        if options.has_faults {
            services = services.add_service(cause_fault::service(order));
        }
        let node = |hostname: &str| ClusterNode::new(&cluster_dir, hostname, options, clock, &locks, &router);
        Self {
            nodes: cluster_dir.manifest.nodes().map(|entry| node(&entry.hostname)).collect(),
            closed: Some((connections, router.clone().behind(services))),
            dir: cluster_dir,
            router,
            locks,
            is_complete: watch::Sender::new(false),
            orders,
            server: None,
        }
    }

    async fn begin(&mut self) -> Result<(), Report> {
        self.start_nodes(NodeRole::Manager).await?;
        if self.locks.is_locked() {
            self.serve()?;
            self.locks.try_credential(unlocking::credential()).await;
        }
        self.complete_with_quorum().await
    }

    /// Runs until `stop`, or until so many managers have failed that there is no quorum.
    async fn run(&mut self, stop: &CancellationToken) -> Result<(), Report> {
        let mut lock_changes = self.locks.changes();
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(()),
                completed = self.complete_with_quorum() => completed?,
            }
            tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(()),
                (place, report) = failed(&mut self.nodes) => self.node_failed(place, &report)?,
                Some(order) = self.orders.recv() => match order {
                    // It is not an error if the caller has gone.
                    ClusterRequest::Close(by, reply) => drop(reply.send(self.close(by).await)),
                    ClusterRequest::Fault(request, reply) => drop(reply.send(self.cause_fault(&request).await)),
                },
                Ok(()) = lock_changes.changed() => {}
                never = node_care::unlock_with_stored_keys(&self.router, &self.locks) => match never {},
                never = node_care::let_workers_run_tasks(&self.router) => match never {},
            }
        }
    }

    /// Starts all nodes with this role that do not run, in parallel.
    async fn start_nodes(&mut self, role: NodeRole) -> Result<(), Report> {
        let chosen = self.nodes.iter_mut().filter(|node| node.running.is_none() && node.role() == Some(role));
        let started = join_all(chosen.map(ClusterNode::start)).await.into_iter().collect::<Result<(), Report>>();
        started.map_err(|report| match report.hint {
            None => report.hint(format!("see {}, then start wardroom again", self.dir.log_file().display())),
            Some(_) => report,
        })
    }

    async fn stop_workers(&mut self) {
        let workers = self.nodes.iter_mut().filter(|node| node.role() == Some(NodeRole::Worker));
        join_all(workers.map(ClusterNode::stop)).await;
    }

    /// Ends tasks and erases their files first, then stops the managers.
    async fn end(&mut self) {
        self.stop_workers().await;
        join_all(self.nodes.iter_mut().map(ClusterNode::stop)).await;
    }

    /// Once more than half of the managers are unlocked, creates the cluster or waits for its leader, then starts the
    /// workers. They start last, so that an earlier error leaves no files to erase.
    async fn complete_with_quorum(&mut self) -> Result<(), Report> {
        if *self.is_complete.borrow() || !self.is_most_of_managers(|node| !node.is_locked()) {
            return Ok(());
        }
        if let Some(first_change) = self.dir.first_change.clone() {
            self.found(first_change).await?;
        }
        let leader = self.wait_for_leader().await?;
        // Its node does this too, but perhaps only after the cluster counts as complete.
        let leads =
            |node: &&ClusterNode| node.router.manager().is_some_and(|manager| manager.leadership().borrow().mine);
        self.nodes.iter().filter(leads).for_each(|node| node.router.answers());
        self.serve()?;
        for node in self.nodes.iter().filter(|node| node.running.is_none() && node.role() == Some(NodeRole::Worker)) {
            node_care::replace_refused_certificate(&self.router, &leader, node).await?;
        }
        self.start_nodes(NodeRole::Worker).await?;
        let workers = self.nodes.iter_mut().filter(|node| node.role() == Some(NodeRole::Worker));
        join_all(workers.filter_map(|node| node.running.as_mut()).map(|running| async move {
            let served = running.status.wait_for(|status| status.membership == MembershipState::Active);
            let _ = tokio::time::timeout(WORKERS, served).await;
        }))
        .await;
        self.is_complete.send_replace(true);
        Ok(())
    }

    /// The managers that the directory lists, by their Raft ids.
    fn members(&self) -> BTreeMap<u64, Peer> {
        let mut members = BTreeMap::new();
        for entry in &self.dir.manifest.managers {
            members.insert(entry.raft_id, Peer { address: entry.address.clone(), node_id: entry.node_id.clone() });
        }
        members
    }

    /// Commits the first change of a new cluster through its first manager.
    async fn found(&mut self, first_change: Command) -> Result<(), Report> {
        let first = self.nodes.first().map(|node| &node.router).and_then(|router| Some((router, router.manager()?)));
        let (router, manager) = first.ok_or_else(|| Report::failure("a cluster without a manager cannot run"))?;
        match manager.initialize(self.members(), system(), first_change.clone()).await {
            Ok(_) => router.answers(),
            // On a busy machine, the first leader may be replaced at once.
            Err(InitializeError::Bootstrap(ProposeError::NotLeader { .. })) => {
                self.initialize_on_new_leader(first_change).await?;
            }
            Err(InitializeError::NoQuorum) => return Err(self.no_leader()),
            Err(error) => return Err(explain(&error)),
        }
        self.dir.keep()?;
        self.dir.first_change = None;
        Ok(())
    }

    /// Makes those changes of [`Manager::initialize`] that the first manager could not make any more.
    async fn initialize_on_new_leader(&self, first_change: Command) -> Result<(), Report> {
        let leader = self.wait_for_leader().await?;
        if leader.replica().read(|state| state.cluster().is_none()) {
            node_care::propose(&self.router, first_change).await?;
        }
        node_care::propose(&self.router, Command::RaiseFormat { format: FORMAT }).await
    }

    async fn wait_for_leader(&self) -> Result<Manager, Report> {
        tokio::time::timeout(ELECTION, self.router.leader()).await.map_err(|_elapsed| self.no_leader())
    }

    fn no_leader(&self) -> Report {
        Report::new(Exit::NoQuorum, NO_LEADER).hint(format!("see {}", self.dir.log_file().display()))
    }

    /// Starts to serve this process and others. Does nothing if that is so already.
    fn serve(&mut self) -> Result<(), Report> {
        let path = self.dir.socket();
        local_server::check_engine(&path)?;
        let Some((connections, routes)) = self.closed.take() else { return Ok(()) };
        let bind = |path: &Path| socket::bind(path, None).map_err(|error| cannot_write(&self.dir.dir, &error));
        let socket = bind(&path)?;
        let docker_socket = bind(&local_server::docker_socket(&path))?;
        let mut server = LocalServer::start(connections, routes);
        server.open(socket, vec![(docker_socket, Access::Full)]);
        self.server = Some(server);
        Ok(())
    }

    /// Implements `wardroom swarm lock`, which also ends the workers' tasks.
    async fn close(&mut self, by: Actor) -> Result<(), Refusal> {
        let managers = self.router.managers();
        let Some(first) = managers.first() else { return Ok(()) };
        let locks = |manager: &Manager| manager.status().borrow().keys.as_ref().is_some_and(|keys| keys.autolock);
        if !managers.iter().all(locks) {
            return Err(Refusal::state(messages::AUTOLOCK_OFF));
        }
        let running = self.nodes.iter().filter(|node| node.router.manager().is_some());
        let hostnames: Vec<&str> = running.map(ClusterNode::hostname).collect();
        unlocking::note_lock(first, by, &hostnames).await;
        drop(managers); // they have the keys
        self.stop_workers().await;
        self.is_complete.send_replace(false);
        let managers = self.nodes.iter().filter(|node| node.role() == Some(NodeRole::Manager));
        let closing = managers
            .filter_map(|node| node.running.as_ref())
            .map(|running| running.ask(|reply| DaemonRequest::Close(None, reply)));
        join_all(closing).await.into_iter().collect::<Result<(), Refusal>>()?;
        tracing::warn!("the cluster is locked: run `wardroom swarm unlock` with the unlock key");
        Ok(())
    }

    pub(super) fn is_most_of_managers(&self, matches: impl Fn(&ClusterNode) -> bool) -> bool {
        let (matching, others): (Vec<_>, Vec<_>) =
            self.nodes.iter().filter(|node| node.role() == Some(NodeRole::Manager)).partition(|node| matches(node));
        matching.len() > others.len()
    }

    /// Handles the end of a node that nobody has stopped. Fails if too many managers have failed.
    fn node_failed(&mut self, place: usize, report: &Report) -> Result<(), Report> {
        let node = &mut self.nodes[place];
        tracing::error!(node = node.hostname(), reason = report.message, "a node has stopped");
        node.running = None;
        node.has_failed = true;
        if !self.is_most_of_managers(|node| node.has_failed) {
            return Ok(());
        }
        Err(Report::failure(format!("too many managers have stopped: {}", report.message))
            .hint(format!("free up space in {} or repair its disk, then start wardroom again", self.dir.dir.display())))
    }
}

/// Waits until a node has ended on its own. Returns its place in the list and the reason.
async fn failed(nodes: &mut [ClusterNode]) -> (usize, Report) {
    let running = nodes.iter_mut().enumerate().filter_map(|(place, node)| Some((place, node.running.as_mut()?)));
    let failing: Vec<_> =
        running.map(|(place, running)| async move { (place, running.failed().await) }.boxed()).collect();
    if failing.is_empty() {
        return pending().await;
    }
    select_all(failing).await.0
}

impl Embedded {
    /// Waits until the cluster fails, and returns the reason. Only the first call gets it.
    pub fn failure(&mut self) -> impl Future<Output = Report> + use<> {
        let failure = self.failure.take();
        async move {
            // Without a report, the cluster was stopped and has not failed.
            if let Some(failure) = failure
                && let Ok(report) = failure.await
            {
                report
            } else {
                pending().await
            }
        }
    }

    /// Returns a function that sets the nodes' clock ahead, until it is only so far behind.
    pub fn clock_setter(&self) -> impl Fn(Duration) + use<> {
        let clock = self.clock.clone();
        let router = self.router.clone();
        move |behind| {
            clock.catch_up(behind);
            router.managers().iter().for_each(Manager::follow_shared_clock);
        }
    }

    /// Whether only the Lock API answers.
    pub fn is_locked(&self) -> bool {
        self.locks.facts(&self.router).locked
    }

    /// Waits until the cluster has a leader. Never returns if it stops before.
    pub fn led(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if self.is_complete.clone().wait_for(|is_complete| *is_complete).await.is_err() {
                pending::<()>().await;
            }
        })
    }

    /// Ends tasks and erases their files first, then stops the managers and removes the socket.
    pub fn shutdown(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.stop.cancel();
            if let Err(panic) = self.running.await {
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
