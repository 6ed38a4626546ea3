//! Takes snapshots, and removes the entries that they cover from the log.
//!
//! That happens at the interval given in the cluster's settings, when the disk is full, and when all data has to be
//! encrypted with a new data encryption key (DEK).

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use wardroom_api::v1;
use wardroom_log::LogError;
use wardroom_state::State;

use crate::raft::Consensus;
use crate::raft::propose_error::ProposeError;
use crate::raft::stop_reason::StopReason;
use crate::raft::storage::snapshot_store::NoSnapshot;
use crate::raft::types::index_or_zero;
use crate::replica::Replica;

/// Pause before a snapshot is requested again.
const RETRY: Duration = Duration::from_secs(1);

/// Why the log could not be compacted, or could not be switched to a new data encryption key (DEK).
#[derive(Debug, thiserror::Error)]
pub(crate) enum CompactionError {
    /// Raft did not accept the request for a snapshot.
    #[error(transparent)]
    Request(#[from] ProposeError),
    #[error(transparent)]
    NoSnapshot(#[from] NoSnapshot),
    #[error(transparent)]
    Stopped(#[from] StopReason),
    #[error("cannot continue the log under the new DEK: {0}")]
    Roll(#[source] LogError),
}

/// Takes a snapshot after every `snapshot_every` applied entries, which is a cluster setting. Returns when Raft has
/// stopped.
///
/// openraft has its own snapshot interval, but that cannot be changed while it is running.
pub(crate) async fn run(consensus: Consensus, replica: Replica) {
    let mut applied_index = replica.subscribe_index();
    loop {
        applied_index.mark_unchanged();
        let snapshot_index = index_or_zero(consensus.snapshots.last_covered());
        if !replica.read(|state| is_snapshot_due(state, snapshot_index)) {
            if applied_index.changed().await.is_err() {
                return;
            }
            continue;
        }

        if consensus.take_snapshot().await.is_err() {
            let has_raft_stopped = consensus.raft.metrics().borrow().running_state.is_err();
            if has_raft_stopped {
                return;
            }
            sleep(RETRY).await;
        }
    }
}

fn is_snapshot_due(state: &State, last_snapshot_index: u64) -> bool {
    let Some(cluster) = state.cluster() else {
        return false;
    };
    state.index() >= last_snapshot_index.saturating_add(cluster.snapshot_every)
}

impl Consensus {
    /// Starts a snapshot of the applied state, and does not wait for it.
    pub(crate) async fn request_snapshot(&self) -> Result<(), ProposeError> {
        self.raft.trigger().snapshot().await.map_err(|fatal| ProposeError::Stopped(fatal.into()))
    }

    /// Takes a snapshot, and returns the last index that it covers. This function has no deadline of its own.
    async fn take_snapshot(&self) -> Result<u64, CompactionError> {
        // Subscribe before the request, so that no snapshot is missed.
        let mut snapshot_watch = self.snapshots.watch();
        loop {
            self.request_snapshot().await?;
            // Raft ignores the request while it takes another snapshot, so repeat it after a while.
            if let Ok(last_index) = timeout(RETRY, snapshot_watch.next()).await {
                return Ok(last_index?);
            }
        }
    }

    /// Takes a snapshot, and removes all entries that it covers from the log. Call it with a deadline.
    pub(crate) async fn compact(&self) -> Result<(), CompactionError> {
        let last_index = self.take_snapshot().await?;
        self.purge(last_index).await
    }

    /// Makes the log encrypt new entries with the keyring's current data encryption key (DEK), and deletes segment
    /// files whose entries have all been purged. It is safe to call this again.
    ///
    /// Returns the index of the last entry that is still encrypted with an older DEK, or `None` if there is none.
    pub(crate) async fn start_segment_under_new_key(&self) -> Result<Option<u64>, CompactionError> {
        match self.log.writer().switch_to_new_key().await {
            Ok(key_switch) => Ok(key_switch.last_index_under_old_key),
            Err(cause) => {
                let error = CompactionError::Roll(cause);
                // If the log's writer has failed for good, stop the manager now. Raft would notice only at its own next
                // write, and until then the failure would be mistaken for a full disk.
                if self.log.reader().has_failed() {
                    self.failure.report(error.to_string());
                }
                Err(error)
            }
        }
    }

    /// Whether the newest snapshot is encrypted with the DEK of that epoch. This is also true if there is no snapshot.
    pub(crate) fn snapshot_uses_dek(&self, epoch: u32) -> bool {
        self.snapshots.epoch().is_none_or(|snapshot_epoch| snapshot_epoch == epoch)
    }

    /// Takes snapshots until one covers at least `index` and is encrypted with the DEK of that epoch. Call it with a
    /// deadline.
    pub(crate) async fn take_snapshot_with_dek(&self, epoch: u32, index: u64) -> Result<(), CompactionError> {
        loop {
            let last_index = self.take_snapshot().await?;
            if last_index >= index && self.snapshot_uses_dek(epoch) {
                return Ok(());
            }
        }
    }

    /// Removes all entries up to `index` from the log; a durable snapshot must cover them. The removal is durable on
    /// return.
    pub(crate) async fn purge(&self, index: u64) -> Result<(), CompactionError> {
        let mut changes = self.changes();
        // Wait until Raft knows of the snapshot, which is shortly after the file was written. Raft purges only entries
        // that it knows to be in a snapshot.
        while self.status().snapshot_index < index {
            changes.next().await?;
        }

        let mut purged = pin!(async {
            while self.log.indexes().first <= index {
                changes.next().await?;
            }
            Ok(())
        });
        // A leader postpones the purge while it sends those entries to a follower. Raft forgets it at the next
        // snapshot, so it is requested again.
        loop {
            self.raft.trigger().purge_log(index).await.map_err(StopReason::from)?;
            if let Ok(result) = timeout(RETRY, &mut purged).await {
                return result;
            }
            // A former leader does not resume the purge, and ignores the request until it has a newer snapshot.
            if !self.is_leader() {
                self.request_snapshot().await?;
            }
        }
    }

    /// Runs `work` if the log and all snapshots are encrypted with the DEK of `epoch`, and returns `None` otherwise. No
    /// snapshot is written while `work` runs.
    pub(crate) fn run_if_all_data_uses_dek<R>(&self, epoch: u32, work: impl FnOnce() -> R) -> Option<R> {
        let log_uses_other_dek = self.log.reader().epoch_usage().iter().any(|usage| usage.epoch != epoch);
        if log_uses_other_dek {
            return None;
        }
        self.snapshots.run_if_all_use_dek(epoch, work)
    }

    /// Returns how much data on the disk each DEK encrypts, oldest epoch first.
    pub(crate) fn dek_uses(&self) -> Vec<v1::DekUse> {
        let mut uses_by_epoch = BTreeMap::new();
        for log_use in self.log.reader().epoch_usage() {
            let dek_use = v1::DekUse {
                epoch: log_use.epoch,
                segments: u32::try_from(log_use.segments).unwrap_or(u32::MAX),
                log_bytes: log_use.bytes,
                records: log_use.records,
                ..v1::DekUse::default()
            };
            uses_by_epoch.insert(log_use.epoch, dek_use);
        }

        if let Some(epoch) = self.snapshots.epoch() {
            let dek_use = uses_by_epoch.entry(epoch).or_insert(v1::DekUse { epoch, ..v1::DekUse::default() });
            let (bytes, _) = self.snapshots.size_and_time();
            dek_use.snapshots = 1;
            dek_use.snapshot_bytes = bytes;
        }
        uses_by_epoch.into_values().collect()
    }
}
