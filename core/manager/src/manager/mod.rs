//! Starts and stops a manager: builds the context, and runs every service and loop on it.
//!
//! This directory only connects the other parts, and none of them imports it.

mod access_check;
mod background_tasks;
mod routes;
mod status;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::Stream;
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use wardroom_api::v1;
use wardroom_ca::{NodeTls, Root};
use wardroom_keys::{SharedKeyring, UnlockKey};
use wardroom_state::command::{Actor, Command};
use wardroom_state::model::cluster::Cluster;
use wardroom_state::model::ids::NodeId;

use self::background_tasks::BackgroundTasks;
use crate::cluster_time::ClusterTime;
use crate::config::{Dependencies, ManagerConfig};
use crate::context::{Context, SharedTables, denied_calls};
use crate::failure::ManagerFailure;
use crate::maintenance::{clock_check, disk_space, upgrade};
use crate::net::channel_pool::ChannelPool;
use crate::net::local_socket::LocalConnection;
use crate::net::trust::{self, TrustKeeper};
use crate::net::{Peer, server};
use crate::peer::lock_audit::{self, LockEvent};
use crate::propose::forwarding::Proposer;
use crate::propose::local::{Committed, LocalProposer};
use crate::raft::{
    self, ConsensusParts, InitializeError, Leadership, NewClusterMarker, OpenError, ProposeError, StopReason,
};
use crate::replica::{Replica, next_change};
use crate::root_ca::{self, RootError};
use crate::status_table::ManagerStatuses;
use crate::{disk_keys, dispatcher, membership, monitoring, peer, reconcile, sources};

/// How long the managers of a newly created cluster may take to elect their first leader.
const FIRST_ELECTION_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("the keyring is for node {found_node} of cluster {found_cluster}; use the data directory of this manager")]
    OtherKeyring { found_cluster: String, found_node: String },
    #[error("cannot listen on {address}; choose another address, or stop the program that uses it")]
    Bind { address: String, source: io::Error },
    #[error("cannot read the manager's directory; check its disk and its permissions")]
    Disk(#[source] io::Error),
    #[error(transparent)]
    Open(#[from] OpenError),
}

/// A running manager. Cheap to clone; all clones are the same manager.
#[derive(Clone)]
pub struct Manager(Arc<Inner>);

struct Inner {
    context: Context,
    reports: status::Reports,
    /// Problems that the process hosting this manager, such as the daemon, reports through [`Manager::problems`].
    problems: watch::Sender<Vec<String>>,
    address: String,
    tasks: BackgroundTasks,
}

impl Manager {
    /// Recovers the state from disk, starts Raft and serves the TLS port. A manager with an empty disk waits until a
    /// leader contacts it, or until [`Self::initialize`] is called.
    pub fn start(
        mut config: ManagerConfig,
        keyring: Arc<SharedKeyring>,
        tls: NodeTls,
        dependencies: Dependencies,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(async move {
            if keyring.cluster() != config.cluster_id || keyring.node() != config.node_id {
                let found_cluster = keyring.cluster().to_owned();
                let found_node = keyring.node().to_owned();
                return Err(StartError::OtherKeyring { found_cluster, found_node });
            }

            let listener = dependencies
                .net
                .bind(&config.listen)
                .await
                .map_err(|source| StartError::Bind { address: config.listen.clone(), source })?;
            let address = listener.address();
            if config.advertise.is_empty() {
                config.advertise.clone_from(&address);
            }

            let config = Arc::new(config);
            let replica = Replica::new();
            let managers = ManagerStatuses::new();
            let channels = ChannelPool::new(Arc::clone(&dependencies.net), tls.clone());
            let failure = ManagerFailure::default();
            let consensus_parts = ConsensusParts {
                config: Arc::clone(&config),
                keyring: Arc::clone(&keyring),
                channels: channels.clone(),
                replica: replica.clone(),
                managers: managers.clone(),
                failure: failure.clone(),
                dependencies: dependencies.clone(),
            };
            let new_cluster_marker =
                NewClusterMarker::read(Arc::clone(&dependencies.disk)).map_err(StartError::Disk)?;
            let consensus = raft::open(consensus_parts).await?;

            let (key_progress_sender, key_progress) = watch::channel(disk_keys::KeyProgress::default());
            let (problems_sender, problems) = watch::channel(Vec::new());
            let (clock_problem_sender, clock_problem) = watch::channel(None);
            let (leadership_sender, leadership) = watch::channel(Leadership::default());

            let time = ClusterTime::new(Arc::clone(&dependencies.clock), managers.clone());
            let local_proposer = LocalProposer::new(
                consensus.clone(),
                replica.clone(),
                time.clone(),
                managers.clone(),
                Arc::clone(&config),
            );
            let context = Context {
                config,
                keyring,
                proposer: Proposer::new(local_proposer, channels.clone(), leadership.clone()),
                consensus,
                new_cluster_marker,
                tls,
                clock: dependencies.clock,
                time,
                random: dependencies.random,
                hooks: dependencies.hooks,
                tables: SharedTables::new(),
                replica,
                leadership,
                channels,
                managers,
                stop: CancellationToken::new(),
            };

            let reporter = status::Reporter {
                context: context.clone(),
                key_progress,
                problems,
                clock_problem,
                leadership: leadership_sender,
            };
            let tasks = BackgroundTasks::new(context.stop.clone(), failure);
            let reports = reporter.start(&tasks);
            let manager = Self(Arc::new(Inner { context, reports, problems: problems_sender, address, tasks }));
            manager.spawn_tasks(listener, key_progress_sender, clock_problem_sender);
            Ok(manager)
        })
    }

    /// Creates a new cluster with `members` as its managers, and commits `bootstrap` as its first change.
    ///
    /// Call this on exactly one manager. If a crash interrupted the initialization, calling it again finishes the job.
    /// If another member becomes the leader meanwhile, the call fails with [`ProposeError::NotLeader`], and the caller
    /// must continue on that leader.
    pub fn initialize(
        &self,
        members: BTreeMap<u64, Peer>,
        actor: Actor,
        bootstrap: Command,
    ) -> BoxFuture<'_, Result<Committed, InitializeError>> {
        Box::pin(async move {
            let context = &self.0.context;
            if has_cluster(context) {
                return Err(InitializeError::NotPristine);
            }
            match context.consensus.initialize(members).await {
                // Raft already knows its members, but the cluster has not been created. A crash has interrupted an
                // earlier attempt, so carry on from there.
                Err(InitializeError::NotPristine) if !has_cluster(context) => {}
                result => result?,
            }

            let mut receiver = context.leadership.clone();
            let election = receiver.wait_for(|leadership| leadership.has_usable_leader(&context.config.node_id));
            match tokio::time::timeout(FIRST_ELECTION_TIMEOUT, election).await {
                Ok(Ok(_)) => {}
                Ok(Err(_closed)) => return Err(InitializeError::Stopped(StopReason::ShuttingDown)),
                Err(_elapsed) => return Err(InitializeError::NoQuorum),
            }

            let committed = context.proposer.propose(actor, bootstrap).await?;
            // The managers of a new cluster all run this release, so it can use the newest state format from the start.
            upgrade::raise_format(context).await?;
            Ok(committed)
        })
    }

    /// Serves the Control service to local connections, until the stream ends or the manager stops.
    pub fn serve_local(&self, incoming: impl Stream<Item = LocalConnection> + Send + 'static) {
        let stop = self.0.context.stop.clone();
        self.0.tasks.spawn(server::serve_local(incoming, self.local_routes(), stop));
    }

    /// Returns the routes of the Control service, for use in a local server that keeps running after this manager has
    /// stopped.
    ///
    /// That server must get its connections from [`crate::serve_local`], which identifies the callers.
    pub fn local_routes(&self) -> Routes {
        routes::local(&self.0.context)
    }

    /// Applies the access rules to a call on the local socket that the daemon answers itself, without passing it to
    /// this manager. A denied call is recorded in the audit log.
    pub fn admit<B>(&self, request: &mut http::Request<B>) -> Result<(), tonic::Status> {
        access_check::AccessCheck::new(&self.0.context).admit(request)
    }

    /// The bound address of the TLS port.
    pub fn address(&self) -> &str {
        &self.0.address
    }

    pub fn replica(&self) -> &Replica {
        &self.0.context.replica
    }

    pub fn proposer(&self) -> &Proposer {
        &self.0.context.proposer
    }

    /// The latest status of every manager, this one included.
    pub fn managers(&self) -> &ManagerStatuses {
        &self.0.context.managers
    }

    /// Subscribes to this manager's own status.
    pub fn status(&self) -> watch::Receiver<v1::ManagerStatus> {
        self.0.reports.status.clone()
    }

    /// Returns a sender through which the process that hosts this manager can report its own problems, as whole
    /// sentences.
    ///
    /// They are published with this manager's status. The channel is closed once the manager has stopped.
    pub fn problems(&self) -> watch::Sender<Vec<String>> {
        self.0.problems.clone()
    }

    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.0.context.leadership.clone()
    }

    /// Subscribes to the reason why this manager cannot continue: its disk has failed, its log is inconsistent, or a
    /// task has panicked. The value is `None` while the manager works. After a failure, the process must exit.
    pub fn failure(&self) -> watch::Receiver<Option<String>> {
        self.0.context.consensus.failure.subscribe()
    }

    /// Records in the audit log that this manager was locked or unlocked. Returns at once. A background task retries
    /// until a leader has recorded the event or this manager stops.
    pub fn audit_in_background(&self, event: LockEvent) {
        let context = self.0.context.clone();
        self.0.tasks.spawn_until_stop(async move { lock_audit::ensure_recorded(&context, &event).await });
    }

    /// Records in the audit log that this manager was locked or unlocked, and waits until the record is committed.
    /// Without a leader this waits forever, so use a timeout.
    pub fn audit_and_wait<'a>(&'a self, event: &'a LockEvent) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            lock_audit::ensure_recorded(&self.0.context, event).await;
        })
    }

    /// Decrypts the root CA of `cluster`. The caller passes `cluster` in, so that this also works while a new cluster
    /// is being set up and is not in the replicated state yet.
    pub fn root(&self, cluster: &Cluster) -> Result<Root, RootError> {
        root_ca::decrypt_root(&self.0.context.keyring.master_key(), cluster)
    }

    /// Decrypts the unlock key with the sequence number `epoch`. Returns `None` if the cluster state does not have that
    /// key, or if it cannot be decrypted.
    pub fn stored_unlock_key(&self, epoch: u32) -> Option<UnlockKey> {
        let context = &self.0.context;
        let encrypted = context.replica.read(|state| state.keys().encrypted_unlock_key(epoch).cloned())?;
        context.keyring.master_key().decrypt_unlock_key(&context.config.cluster_id, epoch, &encrypted).ok()
    }

    /// For demos: slows this manager down, so that delivering a change or replacing a lost leader takes seconds. All
    /// managers need the same setting, because a leader relies on the others' election timeouts.
    pub fn set_slow_motion(&self, is_on: bool) {
        self.0.context.consensus.timing.set_slow_motion(is_on);
    }

    /// For demos, whose managers share one clock that can be fast-forwarded. Makes the cluster's time jump to that
    /// clock at once, without the usual delay of a correction.
    pub fn follow_shared_clock(&self) {
        let context = &self.0.context;
        let now_ms = context.clock.now_ms();
        context.managers.set_all_clocks(now_ms);
        context.time.set_ahead(now_ms);
    }

    /// Starts a snapshot of the applied state in the background.
    pub fn take_snapshot(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        Box::pin(async move { self.0.context.consensus.request_snapshot().await })
    }

    /// Stops serving, flushes the disk and gives open connections a moment to finish.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.0.context.stop.cancel();
            self.0.tasks.join().await;
            self.0.context.consensus.shutdown().await;
        })
    }

    /// Starts the TLS server and all background loops. The leader's loops that act on external systems first wait until
    /// the state lists this manager, so that they notice a restore from a backup.
    fn spawn_tasks(
        &self,
        listener: Box<dyn wardroom_api::net::Listener>,
        key_progress: watch::Sender<disk_keys::KeyProgress>,
        clock_problem: watch::Sender<Option<String>>,
    ) {
        self.spawn_tls_server(listener);
        self.spawn_raft_loops();

        let Inner { context, tasks, .. } = &*self.0;
        tasks.spawn_until_stop(disk_space::run(context.clone()));
        tasks.spawn_until_stop(disk_keys::run(context.clone(), key_progress));
        tasks.spawn_until_stop(clock_check::run(context.clone(), clock_problem));
        tasks.spawn_until_stop(denied_calls::run(context.tables.denied_calls.clone(), context.proposer.clone()));

        tasks.spawn_while_leading(context, reconcile::lead);
        tasks.spawn_while_leading(context, dispatcher::wakeups::run);
        tasks.spawn_while_leading(context, |context| run_once_listed(context, sources::scheduled_rotations::lead));
        tasks.spawn_while_leading(context, membership::lead);
        tasks.spawn_while_leading(context, disk_keys::record_manager_keys);
        tasks.spawn_while_leading(context, upgrade::lead);
        tasks.spawn_while_leading(context, |context| run_once_listed(context, monitoring::lead));
    }

    /// Starts the server on the TLS port, and the loop that keeps its trusted roots and removed callers up to date.
    fn spawn_tls_server(&self, listener: Box<dyn wardroom_api::net::Listener>) {
        let Inner { context, tasks, .. } = &*self.0;
        // Start this before the server. It loads the trusted roots and the removed callers right away, so that they are
        // in force for the very first connection.
        tasks.spawn_until_stop(trust::keep_in_sync(TrustKeeper {
            replica: context.replica.clone(),
            tls: context.tls.clone(),
            connections: context.tables.connections.clone(),
        }));

        let peers = peer::service(self.status(), context);
        let routes = routes::tls(context, context.consensus.service(context.stop.clone()), peers);
        let acceptor = server::ConnectionAcceptor {
            tls: context.tls.clone(),
            replica: context.replica.clone(),
            connections: context.tables.connections.clone(),
            clock: Arc::clone(&context.clock),
        };
        tasks.spawn(server::serve_tls(listener, acceptor, routes, context.stop.clone()));
    }

    /// Starts the loops that follow the other managers' statuses, check the quorum, hold elections and take snapshots.
    fn spawn_raft_loops(&self) {
        let Inner { context, reports, tasks, .. } = &*self.0;
        let Context { consensus, managers, channels, random, replica, .. } = context;
        let members = reports.members.clone();
        tasks.spawn_until_stop(peer::follow_all(managers.clone(), self.status(), members, channels.clone()));
        tasks.spawn_until_stop(raft::check_quorum(consensus.clone(), channels.clone()));
        let elections = raft::run_elections(consensus.clone(), managers.clone(), channels.clone(), Arc::clone(random));
        tasks.spawn_until_stop(elections);
        tasks.spawn_until_stop(raft::run_snapshots(consensus.clone(), replica.clone()));
    }
}

/// Returns whether this manager has applied the change that creates the cluster.
fn has_cluster(context: &Context) -> bool {
    context.replica.read(|state| state.cluster().is_some())
}

/// Waits until the cluster state lists this manager as a node, and then runs the leader loop `lead`.
///
/// This is for loops that act on external systems. After a restore from a backup, such loops have to hold back, because
/// the original cluster may still be running. But a restored manager becomes leader shortly before it commits the
/// change that marks the state as restored. That change also adds the manager as a node, so waiting for the node
/// ensures that the loop sees the mark.
async fn run_once_listed<F: Future<Output = ()>>(context: Context, lead: impl FnOnce(Context) -> F) {
    let node_id = NodeId::new(&*context.config.node_id);
    let mut applied = context.replica.subscribe();
    while !context.replica.read(|state| state.nodes().contains_key(&node_id)) {
        // Wait for any change at all, and then look again.
        if !next_change(&mut applied, |_| true).await {
            return;
        }
    }
    drop(applied);
    lead(context).await;
}

#[cfg(test)]
impl Manager {
    pub(crate) fn context(&self) -> &Context {
        &self.0.context
    }

    pub(crate) fn tasks(&self) -> &BackgroundTasks {
        &self.0.tasks
    }
}
