//! Opens the log and the snapshots, rebuilds the replica, and starts openraft.

use std::sync::Arc;
use std::time::Duration;

use openraft::{Config, SnapshotPolicy};
use wardroom_keys::SharedKeyring;
use wardroom_log::{Cut, Identity, Log, LogOptions, RecoverError, SnapshotError, Snapshots};

use crate::config::{Dependencies, ManagerConfig};
use crate::failure::ManagerFailure;
use crate::net::channel_pool::ChannelPool;
use crate::opaque::Opaque;
use crate::raft::Consensus;
use crate::raft::election::quorum_check::Silence;
use crate::raft::election::timer::Elections;
use crate::raft::election::timing::AdaptiveTiming;
use crate::raft::recovery::lost_entries::{self, LostEntries};
use crate::raft::stop_reason::StopReason;
use crate::raft::storage::disk_reserve::DiskReserve;
use crate::raft::storage::log_store::LogStore;
use crate::raft::storage::snapshot_store::SnapshotStore;
use crate::raft::storage::state_machine::StateMachine;
use crate::raft::transport::acknowledgements::Acknowledgements;
use crate::raft::transport::network::Network;
use crate::raft::types::{LogId, Raft, StorageError};
use crate::replica::Replica;
use crate::status_table::ManagerStatuses;

/// Time for a snapshot to be sent and installed.
const SNAPSHOT_DEADLINE: Duration = Duration::from_secs(60);
/// Most entries in one message to a follower. The log store also limits their bytes.
const BATCH: u64 = 300;

/// The parts that Raft is started with.
pub(crate) struct Opening {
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
pub enum CipherError {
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

/// The log no longer has entries that only a missing snapshot holds: its file was removed, or replaced by an older one.
#[derive(Debug, thiserror::Error)]
#[error(
    "the log starts after entry {purged}, and the snapshot of the earlier entries is missing or was replaced by an \
     older one; keep the state directory, and follow `wardroom help recovery`"
)]
pub struct SnapshotGone {
    purged: u64,
}

/// Checks that the newest snapshot covers all purged entries. A purge becomes durable only after that snapshot, so a
/// power cut cannot cause a gap.
pub(crate) fn snapshot_reaches(purged: Option<LogId>, covered: Option<LogId>) -> Result<(), SnapshotGone> {
    match purged.filter(|purged| Some(*purged) > covered) {
        Some(purged) => Err(SnapshotGone { purged: purged.index }),
        None => Ok(()),
    }
}

/// Opens the stores and starts Raft on them.
pub(crate) async fn open(opening: Opening) -> Result<Consensus, CipherError> {
    let config = settings(&opening.config)?;
    lost_entries::check_none_lost(&*opening.dependencies.disk)?;
    let timing = AdaptiveTiming::new(opening.config.timing);
    let (log, snapshots) = stores(&opening, timing.clone())?;
    let machine = StateMachine::recover(opening.replica, Arc::clone(&snapshots), log.clone()).map_err(storage)?;
    let pending = machine.pending.clone();
    snapshot_reaches(log.head().purged, snapshots.covers())?;
    let me = opening.config.raft_id;
    let acknowledgements = Acknowledgements::default();
    let silence = Silence::default();
    let network = Network {
        me,
        channels: opening.channels,
        pause: Duration::from_millis(opening.config.timing.heartbeat_ms),
        timing: timing.clone(),
        managers: opening.managers,
        log: log.clone(),
        snapshots: Arc::clone(&snapshots),
        acknowledgements: acknowledgements.clone(),
        silence: silence.clone(),
    };
    let end_at_start = log.head().last;
    let raft = Raft::new(me, Arc::new(config), network, log.clone(), machine).await;
    let raft = raft.map_err(|fatal| CipherError::Storage(fatal.into()))?;
    let consensus = Consensus {
        raft: Opaque::new(raft),
        log,
        snapshots,
        pending,
        timing,
        elections: Elections::new(),
        membership_lock: Arc::default(),
        confirmations: Arc::default(),
        end_at_start,
        acknowledgements,
        silence,
        failure: opening.failure,
        disk: opening.dependencies.disk,
    };
    // From now on the membership is known, by which the messages of other managers are judged.
    consensus.contact().await.map_err(CipherError::Storage)?;
    Ok(consensus)
}

/// Opens the log and the snapshots on a manager's disk.
pub(super) fn open_disk(
    config: &ManagerConfig,
    keyring: &Arc<SharedKeyring>,
    dependencies: &Dependencies,
) -> Result<(Log, Snapshots), CipherError> {
    let identity = Identity { cluster: config.cluster_id.clone(), node: config.node_id.clone() };
    let disk = || Arc::clone(&dependencies.disk);
    let random = || Arc::clone(&dependencies.random);
    lost_entries::check_log_exists(&*dependencies.disk)?;
    let (log, cut) = Log::open(disk(), identity.clone(), Arc::clone(keyring), random(), LogOptions::default())?;
    if let Some(Cut { segment, offset, bytes }) = cut {
        tracing::warn!(segment, offset, bytes, "removed an unfinished write from the end of the log");
    }
    lost_entries::note_log_begun(&*dependencies.disk)?;
    Ok((log, Snapshots::open(disk(), identity, Arc::clone(keyring), random())?))
}

fn stores(opening: &Opening, timing: AdaptiveTiming) -> Result<(LogStore, Arc<SnapshotStore>), CipherError> {
    let Opening { config, keyring, dependencies, .. } = opening;
    let (log, files) = open_disk(config, keyring, dependencies)?;
    let reserve = |path| DiskReserve::new(&dependencies.disk, dependencies.spawn, path);
    let reserves = [reserve("log/reserve"), reserve("log/reserve-for-snapshot")];
    let clock = Arc::clone(&dependencies.clock);
    let snapshots = Arc::new(SnapshotStore::new(files, clock, dependencies.spawn, Arc::clone(&reserves[1])));
    let log = LogStore::new(log, config.raft_id, snapshots.coverage(), dependencies.spawn, timing, reserves);
    Ok((log.map_err(storage)?, snapshots))
}

fn storage(error: StorageError) -> CipherError {
    CipherError::Storage(openraft::error::Fatal::StorageError(error).into())
}

fn settings(config: &ManagerConfig) -> Result<Config, CipherError> {
    let settings = Config {
        cluster_name: config.cluster_id.clone(),
        heartbeat_interval: config.timing.heartbeat_ms,
        election_timeout_min: config.timing.election_min_ms,
        election_timeout_max: config.timing.election_max_ms,
        install_snapshot_timeout: u64::try_from(SNAPSHOT_DEADLINE.as_millis()).unwrap_or(u64::MAX),
        max_payload_entries: BATCH,
        snapshot_policy: SnapshotPolicy::Never, // `compaction` requests them
        max_in_snapshot_log_to_keep: config.kept_entries,
        enable_elect: false, // `election::timer` starts elections
        ..Config::default()
    };
    settings.validate().map_err(CipherError::Timing)
}
