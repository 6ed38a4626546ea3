//! Runs one manager: its part in Raft, its replica of the state, and its services.
//!
//! Operators, workers and the other managers use these services. This file only connects the parts.
//!
//! ```text
//! operator ─> control ─> propose ─> raft ─> replica ─> watch ─> operator
//!                                              ├─────> dispatcher ─> worker ─> (receipt) ─> propose
//!                                              └─────> reconcile ─> propose      on the leader only
//! ```
//!
//! All I/O goes through [`Seams`], so that a test can replay a whole cluster in one thread from a seed.

mod auth;
mod background_tasks;
pub mod backup;
mod channel_pool;
mod clock_check;
mod cluster_time;
mod config;
mod connections;
mod context;
pub(crate) mod control;
mod disk_keys;
mod disk_space;
pub(crate) mod dispatcher;
mod failure;
mod hooks;
mod identify;
mod key_transfer;
mod local_socket;
mod lock_audit;
mod machine_limits;
mod membership;
mod new_cluster_marker;
mod peer;
mod proposal_batches;
mod proposal_forwarding;
mod propose;
mod propose_error;
mod raft;
pub(crate) mod reconcile;
mod replica;
mod root_ca;
mod server;
mod shared_answer;
mod status;
mod trust;
mod upgrade;
pub(crate) mod watch;
mod wire;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::Stream;
use futures_util::future::BoxFuture;
use tokio::sync::watch as channel;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use wardroom_api::v1;
use wardroom_ca::NodeTls;
use wardroom_keys::SharedKeyring;
use wardroom_state::command::{Actor, Command};

pub use config::{ManagerConfig, Seams, Timing};
pub use hooks::{Answer, Hooks, NoHooks, Question};
pub use key_transfer::{FetchError, fetch_keys};
pub use local_socket::{LocalConnection, SocketGroup};
pub use lock_audit::LockEvent;
pub use peer::{ManagerStatuses, StatusEntry, StatusTable};
pub use proposal_forwarding::Proposer;
pub use propose::Committed;
pub use propose_error::{NO_LEADER, ProposeError};
pub use raft::{
    ForceNewClusterError, InitializeError, Leadership, LostEntries, NewClusterPosition, NewClusterSource, OpenError,
    Peer, SnapshotGone, force_new_cluster,
};
pub use replica::{Applied, Replica};
pub use root_ca::{RootError, open as open_root};
pub use server::{actor_of, serve_local};
/// The caller of [`Manager::initialize`] builds the cluster's first change from these types.
pub use wardroom_state as state;

use background_tasks::BackgroundTasks;
use context::{Context, SharedTables};
use failure::ManagerFailure;
use propose::LocalProposer;
use raft::Opening;

/// How long the first members may take to elect a leader.
const FIRST_ELECTION: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("the keyring is for node {found_node} of cluster {found_cluster}; give the data directory of this manager")]
    OtherKeyring { found_cluster: String, found_node: String },
    #[error("cannot listen at {address}; choose another address, or stop the program that uses it")]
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
    troubles: channel::Sender<Vec<String>>,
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
        seams: Seams,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(async move {
            if keyring.cluster() != config.cluster_id || keyring.node() != config.node_id {
                let (found_cluster, found_node) = (keyring.cluster().to_owned(), keyring.node().to_owned());
                return Err(StartError::OtherKeyring { found_cluster, found_node });
            }
            let bound = seams.net.bind(&config.listen).await;
            let listener = bound.map_err(|source| StartError::Bind { address: config.listen.clone(), source })?;
            let address = listener.address();
            if config.advertise.is_empty() {
                config.advertise.clone_from(&address);
            }

            let (config, replica, managers) = (Arc::new(config), Replica::new(), ManagerStatuses::new());
            let links = channel_pool::ChannelPool::new(Arc::clone(&seams.net), tls.clone());
            let failure = ManagerFailure::default();
            let opening = Opening {
                config: Arc::clone(&config),
                keyring: Arc::clone(&keyring),
                links: links.clone(),
                replica: replica.clone(),
                managers: managers.clone(),
                failure: failure.clone(),
                seams: seams.clone(),
            };
            let mark = new_cluster_marker::NewClusterMarker::read(Arc::clone(&seams.disk)).map_err(StartError::Disk)?;
            let consensus = raft::open(opening).await?;
            let (progress, keeping) = channel::channel(disk_keys::KeyProgress::default());
            let (troubles, found) = channel::channel(Vec::new());
            let (clock_told, clock_trouble) = channel::channel(None);
            let time = cluster_time::ClusterTime::new(Arc::clone(&seams.clock), managers.clone());
            let (told, leadership) = channel::channel(Leadership::default());
            let local = LocalProposer::new(
                consensus.clone(),
                replica.clone(),
                time.clone(),
                managers.clone(),
                Arc::clone(&config),
            );
            let context = Context {
                config,
                keyring,
                proposer: Proposer::new(local, links.clone(), leadership.clone()),
                consensus,
                mark,
                tls,
                clock: seams.clock,
                time,
                random: seams.random,
                hooks: seams.hooks,
                offices: SharedTables::open(),
                replica,
                leadership,
                links,
                managers,
                stop: CancellationToken::new(),
            };
            let reporter = status::Reporter {
                context: context.clone(),
                keeping,
                troubles: found,
                clock_trouble,
                leadership: told,
            };
            let tasks = BackgroundTasks::new(context.stop.clone(), failure);
            let reports = reporter.start(&tasks);
            let manager = Self(Arc::new(Inner { context, reports, troubles, address, tasks }));
            manager.run_tasks(listener, progress, clock_told);
            Ok(manager)
        })
    }

    /// Creates a cluster of `members` with `bootstrap` as its first change. Call this on exactly one manager. A
    /// repeated call finishes an initialization that a crash interrupted.
    pub fn initialize(
        &self,
        members: BTreeMap<u64, Peer>,
        actor: Actor,
        bootstrap: Command,
    ) -> BoxFuture<'_, Result<Committed, InitializeError>> {
        Box::pin(async move {
            let context = &self.0.context;
            let begun = || context.replica.read(|state| state.cluster().is_some());
            if begun() {
                return Err(InitializeError::NotPristine);
            }
            match context.consensus.initialize(members).await {
                // The log has the members but not the first change, because a crash interrupted the initialization.
                Err(InitializeError::NotPristine) if !begun() => {}
                initialized => initialized?,
            }
            let mut leadership = context.leadership.clone();
            let elected = leadership.wait_for(|leadership| leadership.mine);
            match tokio::time::timeout(FIRST_ELECTION, elected).await {
                Ok(Ok(_)) => {}
                Ok(Err(_)) => return Err(InitializeError::Stopped("it is shutting down".to_owned())),
                Err(_elapsed) => return Err(InitializeError::NoQuorum),
            }
            let committed = context.proposer.propose(actor, bootstrap).await?;
            // The first members run this version, so the format can be raised at once. If this fails, the leader raises it
            // later.
            upgrade::propose(context).await?;
            Ok(committed)
        })
    }

    /// Serves the Control service to local connections, until the stream ends or the manager stops.
    pub fn serve_local(&self, incoming: impl Stream<Item = LocalConnection> + Send + 'static) {
        let stop = self.0.context.stop.clone();
        self.0.tasks.start(server::serve_local(incoming, self.local_routes(), stop));
    }

    /// The routes of the Control service for local connections, for a server that outlives this manager. That server
    /// must get its connections from [`serve_local`], which identifies the callers.
    pub fn local_routes(&self) -> Routes {
        control::local_routes(&self.0.context)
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

    /// This manager's own status, updated with every change.
    pub fn status(&self) -> channel::Receiver<v1::ManagerStatus> {
        self.0.reports.status.clone()
    }

    /// Receives the problems that the surrounding process has found, in whole sentences. They are published with this
    /// manager's status. The channel is closed once the manager has stopped.
    pub fn troubles(&self) -> channel::Sender<Vec<String>> {
        self.0.troubles.clone()
    }

    pub fn leadership(&self) -> channel::Receiver<Leadership> {
        self.0.context.leadership.clone()
    }

    /// Why this manager cannot go on: its disk has failed, its log is inconsistent, or a task has panicked. `None` while
    /// it runs. After a failure, the process must exit.
    pub fn failure(&self) -> channel::Receiver<Option<String>> {
        self.0.context.consensus.failure.subscribe()
    }

    /// Records a lock event in the audit chain, in the background. Retries until a leader has recorded it or this
    /// manager stops.
    pub fn note(&self, note: LockEvent) {
        let (context, note) = (self.0.context.clone(), note);
        self.0.tasks.run(async move { lock_audit::write(&context, &note).await });
    }

    /// As [`Self::note`], but returns once the record is in the chain. That may never happen, so call it with a
    /// deadline.
    pub fn noted<'a>(&'a self, note: &'a LockEvent) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            lock_audit::write(&self.0.context, note).await;
        })
    }

    /// Starts a snapshot of the applied state in the background.
    pub fn take_snapshot(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        Box::pin(async move { self.0.context.consensus.snapshot().await })
    }

    /// Stops serving, flushes the disk and gives open connections a moment to finish.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.0.context.stop.cancel();
            self.0.tasks.end().await;
            self.0.context.consensus.shutdown().await;
        })
    }

    fn run_tasks(
        &self,
        listener: Box<dyn wardroom_api::net::Listener>,
        progress: channel::Sender<disk_keys::KeyProgress>,
        clock_trouble: channel::Sender<Option<String>>,
    ) {
        let Inner { context, reports, tasks, .. } = &*self.0;
        let own = || context.clone();
        // Applies the current state before the first caller is accepted.
        tasks.run(trust::keep(own()));
        let peers = peer::service(self.status(), context);
        let routes = control::tls_routes(context, context.consensus.service(context.stop.clone()), peers);
        let acceptor = server::ConnectionAcceptor {
            tls: context.tls.clone(),
            replica: context.replica.clone(),
            connections: context.offices.connections.clone(),
            clock: Arc::clone(&context.clock),
        };
        tasks.start(server::serve_tls(listener, acceptor, routes, context.stop.clone()));
        let (managers, links) = (context.managers.clone(), context.links.clone());
        tasks.run(peer::follow_all(managers.clone(), self.status(), reports.members.clone(), links.clone()));
        tasks.run(raft::check_quorum(context.consensus.clone(), links.clone()));
        tasks.run(raft::run_elections(context.consensus.clone(), managers, links, Arc::clone(&context.random)));
        tasks.run(raft::run_snapshots(context.consensus.clone(), context.replica.clone()));
        tasks.run(disk_space::run(own()));
        tasks.run(disk_keys::run(own(), progress));
        tasks.run(clock_check::run(own(), clock_trouble));
        tasks.run(control::denied_calls::run(context.offices.refusals.clone(), context.proposer.clone()));
        tasks.while_leading(context, reconcile::lead);
        tasks.while_leading(context, dispatcher::wakeups::run);
        tasks.while_leading(context, reconcile::scheduled_rotations::lead);
        tasks.while_leading(context, membership::lead);
        tasks.while_leading(context, disk_keys::record);
        tasks.while_leading(context, upgrade::lead);
    }
}
