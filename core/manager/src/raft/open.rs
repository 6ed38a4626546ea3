//! Opens the log and the snapshots, rebuilds the replica, and starts openraft.

use std::sync::Arc;
use std::time::Duration;

use openraft::{Config, SnapshotPolicy};
use wardroom_keys::SharedKeyring;
use wardroom_log::{ErasedBatch, Identity, Log, LogOptions, RecoverError, SnapshotError, Snapshots};

use crate::config::{Dependencies, ManagerConfig};
use crate::failure::ManagerFailure;
use crate::net::channel_pool::ChannelPool;
use crate::opaque::Opaque;
use crate::raft::Consensus;
use crate::raft::election::quorum_check::ReplicationPause;
use crate::raft::election::timer::Elections;
use crate::raft::election::timing::AdaptiveTiming;
use crate::raft::recovery::lost_entries::{self, LostEntries};
use crate::raft::stop_reason::StopReason;
use crate::raft::storage::disk_reserve::{DiskReserve, DiskReserves};
use crate::raft::storage::log_store::LogStore;
use crate::raft::storage::snapshot_store::SnapshotStore;
use crate::raft::storage::state_machine::StateMachine;
use crate::raft::transport::acknowledgements::Acknowledgements;
use crate::raft::transport::network::Network;
use crate::raft::types::{LogId, Raft, StorageError};
use crate::replica::Replica;
use crate::status_table::ManagerStatuses;

/// How long it may take to send and install a snapshot.
const SNAPSHOT_DEADLINE: Duration = Duration::from_secs(60);
/// Maximum number of entries in one message to a follower. The log store also limits their total size.
const ENTRIES_PER_MESSAGE_MAX: u64 = 300;

/// Everything that `open` needs to start this manager's Raft node.
pub(crate) struct ConsensusParts {
    pub(crate) config: Arc<ManagerConfig>,
    pub(crate) keyring: Arc<SharedKeyring>,
    pub(crate) channels: ChannelPool,
    pub(crate) replica: Replica,
    pub(crate) managers: ManagerStatuses,
    pub(crate) failure: ManagerFailure,
    pub(crate) dependencies: Dependencies,
}

/// Why Raft could not start.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    Log(#[from] RecoverError),
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error(transparent)]
    SnapshotGone(#[from] SnapshotGone),
    #[error(transparent)]
    LostEntries(#[from] LostEntries),
    #[error("cannot use the manager's directory; check its disk and its permissions")]
    Disk(#[from] std::io::Error),
    #[error(
        "the timing settings are invalid ({0}); the heartbeat must be shorter than the shortest election timeout, \
         which must be shorter than the longest election timeout"
    )]
    Timing(openraft::ConfigError),
    #[error("cannot start Raft from the log and the snapshot: {0}")]
    Storage(StopReason),
}

/// The error for a gap in this manager's data. Old entries were purged from the log, and the snapshot that contained
/// them has been deleted or replaced by an older one.
#[derive(Debug, thiserror::Error)]
#[error(
    "the log starts after entry {purged}, and the snapshot of the earlier entries is missing or was replaced by an \
     older one; keep the state directory, and follow `wardroom help recovery`"
)]
pub struct SnapshotGone {
    purged: u64,
}

/// Checks that the newest snapshot contains all entries that were purged from the log.
///
/// Entries are purged only after their snapshot is on disk, so not even a power cut can leave a gap. A gap means that
/// the snapshot file was deleted or replaced.
pub(crate) fn check_snapshot_covers_purged(
    last_purged: Option<LogId>,
    last_in_snapshot: Option<LogId>,
) -> Result<(), SnapshotGone> {
    if let Some(purged) = last_purged
        && last_purged > last_in_snapshot
    {
        return Err(SnapshotGone { purged: purged.index });
    }
    Ok(())
}

/// Opens the stores and starts Raft on them.
pub(crate) async fn open(parts: ConsensusParts) -> Result<Consensus, OpenError> {
    let config = openraft_config(&parts.config)?;
    lost_entries::check_none_lost(&*parts.dependencies.disk)?;

    let timing = AdaptiveTiming::new(parts.config.timing);
    let (log, snapshots) = open_stores(&parts, timing.clone())?;
    let machine = StateMachine::recover(parts.replica, Arc::clone(&snapshots), log.clone()).map_err(storage_error)?;
    let pending = machine.pending.clone();
    check_snapshot_covers_purged(log.head().purged, snapshots.last_covered())?;

    let own_raft_id = parts.config.raft_id;
    let acknowledgements = Acknowledgements::default();
    let replication_pause = ReplicationPause::default();
    let network = Network {
        own_raft_id,
        channels: parts.channels,
        first_retry_pause: Duration::from_millis(parts.config.timing.heartbeat_ms),
        timing: timing.clone(),
        managers: parts.managers,
        log: log.clone(),
        snapshots: Arc::clone(&snapshots),
        acknowledgements: acknowledgements.clone(),
        replication_pause: replication_pause.clone(),
    };
    let last_entry_at_start = log.head().last;
    let raft = Raft::new(own_raft_id, Arc::new(config), network, log.clone(), machine).await;
    let raft = raft.map_err(|fatal| OpenError::Storage(fatal.into()))?;

    let consensus = Consensus {
        raft: Opaque::new(raft),
        log,
        snapshots,
        pending,
        timing,
        elections: Elections::new(),
        membership_lock: Arc::default(),
        confirmations: Arc::default(),
        last_entry_at_start,
        acknowledgements,
        replication_pause,
        failure: parts.failure,
        disk: parts.dependencies.disk,
    };
    // Called only to wait until Raft is running. Once it has answered a request, it has also published its membership,
    // which is needed to check the senders of incoming messages.
    consensus.last_contact().await.map_err(OpenError::Storage)?;
    Ok(consensus)
}

/// Opens the log and the snapshots on a manager's disk.
pub(super) fn open_disk(
    config: &ManagerConfig,
    keyring: &Arc<SharedKeyring>,
    dependencies: &Dependencies,
) -> Result<(Log, Snapshots), OpenError> {
    let identity = Identity { cluster: config.cluster_id.clone(), node: config.node_id.clone() };
    let Dependencies { disk, random, .. } = dependencies;

    lost_entries::check_log_exists(&**disk)?;
    let (log, erased_batch) =
        Log::open(Arc::clone(disk), identity.clone(), Arc::clone(keyring), Arc::clone(random), LogOptions::default())?;
    if let Some(ErasedBatch { segment, offset, bytes }) = erased_batch {
        tracing::warn!(segment, offset, bytes, "removed an unfinished write from the end of the log");
    }
    lost_entries::mark_log_created(&**disk)?;

    let snapshots = Snapshots::open(Arc::clone(disk), identity, Arc::clone(keyring), Arc::clone(random))?;
    Ok((log, snapshots))
}

fn open_stores(parts: &ConsensusParts, timing: AdaptiveTiming) -> Result<(LogStore, Arc<SnapshotStore>), OpenError> {
    let ConsensusParts { config, keyring, dependencies, .. } = parts;
    let spawn = dependencies.spawn;
    let (log, snapshot_files) = open_disk(config, keyring, dependencies)?;
    let reserves = DiskReserves {
        for_log: DiskReserve::new(&dependencies.disk, spawn, "log/reserve"),
        for_snapshot: DiskReserve::new(&dependencies.disk, spawn, "log/reserve-for-snapshot"),
    };

    let clock = Arc::clone(&dependencies.clock);
    let snapshots = Arc::new(SnapshotStore::new(snapshot_files, clock, spawn, Arc::clone(&reserves.for_snapshot)));
    let log =
        LogStore::new(log, config.raft_id, snapshots.coverage(), spawn, timing, reserves).map_err(storage_error)?;
    Ok((log, snapshots))
}

fn storage_error(error: StorageError) -> OpenError {
    OpenError::Storage(openraft::error::Fatal::StorageError(error).into())
}

fn openraft_config(config: &ManagerConfig) -> Result<Config, OpenError> {
    let settings = Config {
        cluster_name: config.cluster_id.clone(),
        heartbeat_interval: config.timing.heartbeat_ms,
        election_timeout_min: config.timing.election_min_ms,
        election_timeout_max: config.timing.election_max_ms,
        install_snapshot_timeout: u64::try_from(SNAPSHOT_DEADLINE.as_millis()).unwrap_or(u64::MAX),
        max_payload_entries: ENTRIES_PER_MESSAGE_MAX,
        snapshot_policy: SnapshotPolicy::Never, // `storage::compaction` requests snapshots
        max_in_snapshot_log_to_keep: config.retained_log_entries,
        enable_elect: false, // `election::timer` starts elections
        ..Config::default()
    };
    settings.validate().map_err(OpenError::Timing)
}
