//! Groups the handles and the tables that the parts of a manager share. All of them are cheap to clone.
//!
//! A table belongs here if more than one part uses it. This directory imports none of those parts.

pub(crate) mod denied_calls;
mod legacy;
pub(crate) mod logs;
pub(crate) mod sessions;
pub(crate) mod source_statuses;
pub(crate) mod wakeups;

use std::sync::Arc;

use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;
use wardroom_ca::{Clock, NodeTls};
use wardroom_keys::{Random, SharedKeyring};
use wardroom_state::model::ids::id_from_entropy;

use crate::cluster_time::ClusterTime;
use crate::config::ManagerConfig;
use crate::context::denied_calls::DeniedCalls;
use crate::context::logs::Logs;
use crate::context::sessions::Sessions;
use crate::context::source_statuses::SourceStatuses;
use crate::context::wakeups::Wakeups;
use crate::hooks::Hooks;
use crate::net::channel_pool::ChannelPool;
use crate::net::connections::Connections;
use crate::net::machine_limits::WrongTokens;
use crate::propose::forwarding::Proposer;
use crate::raft::{Consensus, Leadership, NewClusterMarker};
use crate::replica::Replica;
use crate::status_table::ManagerStatuses;

/// Everything that the services and loops of one manager share.
#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) config: Arc<ManagerConfig>,
    /// Encrypts values that enter the state, and decrypts them for workers.
    pub(crate) keyring: Arc<SharedKeyring>,
    /// This manager's certificate, the trusted root CAs, and the ids of removed nodes and operators, which are refused.
    pub(crate) tls: NodeTls,
    /// This machine's clock, for certificates and for dates that people set. Use `time` for anything that waits or
    /// expires.
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) time: ClusterTime,
    pub(crate) random: Arc<dyn Random>,
    /// Runs hook programs, queries sources, sends alerts and stores backups.
    pub(crate) hooks: Arc<dyn Hooks>,
    pub(crate) replica: Replica,
    pub(crate) proposer: Proposer,
    /// This manager's Raft node, with access to the Raft membership and log.
    pub(crate) consensus: Consensus,
    /// Marks that this manager was forced to form a new cluster on its own after the quorum was lost. It stays set
    /// until the former managers have been removed from the cluster state.
    pub(crate) new_cluster_marker: NewClusterMarker,
    /// The current leader, and whether this manager may make decisions as the leader.
    pub(crate) leadership: watch::Receiver<Leadership>,
    /// Channels to the other managers, e.g. to forward a write to the leader.
    pub(crate) channels: ChannelPool,
    pub(crate) managers: ManagerStatuses,
    /// In-memory tables that the API handlers, the dispatcher and the background loops share.
    pub(crate) tables: SharedTables,
    /// Cancelled when the manager stops. Every loop ends then.
    pub(crate) stop: CancellationToken,
}

impl Context {
    /// Whether this manager has just forced a new cluster or restored a backup, and has not committed that fact to the
    /// cluster state yet.
    ///
    /// Workers and external systems have to wait after such a recovery, but in this short window the state does not say
    /// so yet.
    pub(crate) fn is_new_cluster_uncommitted(&self) -> bool {
        self.new_cluster_marker.is_set()
            && self.replica.read(|state| state.managers().any(|node| node.id.as_str() != self.config.node_id))
    }

    /// Generates a random id for a new object.
    pub(crate) fn new_id(&self) -> String {
        let mut entropy = [0; 17];
        self.random.fill(&mut entropy);
        id_from_entropy(entropy)
    }

    /// The cluster's time, in Unix milliseconds.
    pub(crate) fn now_ms(&self) -> i64 {
        self.replica.read(|state| self.time.now_ms(state))
    }
}

const LOG_READERS_MAX: usize = 64;

/// The tables that a manager keeps only in memory, without replicating them. All clones share the same tables.
#[derive(Clone)]
pub(crate) struct SharedTables {
    /// Wakes the streams of those workers that a change affects.
    pub(crate) wakeups: Wakeups,
    /// Sessions of the workers, while this manager leads.
    pub(crate) sessions: Sessions,
    /// The open connections, grouped by the node or operator id in the client's certificate.
    pub(crate) connections: Connections,
    /// Machines that have recently tried wrong join tokens.
    pub(crate) wrong_tokens: WrongTokens,
    /// Allows one backup at a time, because each needs memory for a copy of the state.
    pub(crate) backup_permit: Arc<Semaphore>,
    /// Allows one search for leaked values at a time.
    pub(crate) scan_permit: Arc<Semaphore>,
    /// Denied calls that are not in the audit log yet.
    pub(crate) denied_calls: DeniedCalls,
    /// Relays task logs from the workers to the clients that read them.
    pub(crate) logs: Logs,
    /// Limits the number of concurrent log readers.
    pub(crate) log_reader_permits: Arc<Semaphore>,
    /// The results of this manager's recent requests to each source (an external secret store or database).
    pub(crate) source_statuses: SourceStatuses,
}

impl SharedTables {
    pub(crate) fn new() -> Self {
        Self {
            wakeups: Wakeups::default(),
            sessions: Sessions::default(),
            connections: Connections::default(),
            wrong_tokens: WrongTokens::default(),
            backup_permit: Arc::new(Semaphore::new(1)),
            scan_permit: Arc::new(Semaphore::new(1)),
            denied_calls: DeniedCalls::default(),
            logs: Logs::default(),
            log_reader_permits: Arc::new(Semaphore::new(LOG_READERS_MAX)),
            source_statuses: SourceStatuses::default(),
        }
    }
}
