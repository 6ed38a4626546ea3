//! Takes snapshots and removes the entries that they cover from the log: at the interval of the cluster's settings, on
//! a full disk, and to move all data to another DEK.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use wardroom_api::v1;
use wardroom_log::LogError;
use wardroom_state::State;

use crate::raft::Consensus;
use crate::raft::propose_error::ProposeError;
use crate::raft::stop_reason::StopReason;
use crate::raft::storage::snapshot_store::NoSnapshot;
use crate::replica::Replica;

/// Pause before a snapshot is requested again.
const RETRY: Duration = Duration::from_secs(1);

/// Why the log was not shortened, or not moved to another DEK.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CompactionError {
    /// Raft did not take the request for a snapshot.
    #[error(transparent)]
    Request(#[from] ProposeError),
    #[error(transparent)]
    NoSnapshot(#[from] NoSnapshot),
    #[error(transparent)]
    Stopped(#[from] StopReason),
    #[error("cannot continue the log under the new DEK: {0}")]
    Roll(#[source] LogError),
}

/// Takes a snapshot whenever as many entries were applied as the cluster's settings say. openraft's own interval is
/// fixed at the start. Ends when Raft has stopped.
pub(crate) async fn run(consensus: Consensus, replica: Replica) {
    let mut applied = replica.indices();
    loop {
        applied.mark_unchanged();
        let covered = consensus.snapshots.covers().map_or(0, |last| last.index);
        let is_due = |state: &State| {
            state.cluster().is_some_and(|cluster| state.index() >= covered.saturating_add(cluster.snapshot_every))
        };
        if replica.read(is_due) {
            if consensus.take_snapshot().await.is_err() {
                if consensus.raft.metrics().borrow().running_state.is_err() {
                    return;
                }
                sleep(RETRY).await;
            }
        } else if applied.changed().await.is_err() {
            return;
        }
    }
}

impl Consensus {
    /// Starts a snapshot of the applied state, and does not wait for it.
    pub(crate) async fn snapshot(&self) -> Result<(), ProposeError> {
        self.raft.trigger().snapshot().await.map_err(|fatal| ProposeError::Stopped(fatal.into()))
    }

    /// Takes a snapshot, and returns the last index that it covers. Set a deadline around the call, because it has
    /// none.
    async fn take_snapshot(&self) -> Result<u64, CompactionError> {
        // Subscribe before the request, so that no snapshot is missed.
        let mut newest = self.snapshots.watch();
        loop {
            self.snapshot().await?;
            // Raft ignores the request while it takes another snapshot, so ask again.
            if let Ok(covered) = timeout(RETRY, newest.next()).await {
                return Ok(covered?);
            }
        }
    }

    /// Takes a snapshot, and removes all entries that it covers from the log. Call it with a deadline.
    pub(crate) async fn compact(&self) -> Result<(), CompactionError> {
        let covered = self.take_snapshot().await?;
        self.purge(covered).await
    }

    /// Continues the log under the keyring's current DEK, and removes segments without live entries. Returns the
    /// highest entry that is still encrypted under another DEK, if there is one. Calling it again repeats nothing.
    pub(crate) async fn start_segment_under_new_key(&self) -> Result<Option<u64>, CompactionError> {
        let rolled = self.log.writer().roll().await;
        rolled.map(|rolled| rolled.upto).map_err(|error| {
            let error = CompactionError::Roll(error);
            // Raft learns only of its own writes that fail, and would take this log for a full one.
            if self.log.reader().has_failed() {
                self.failure.report(error.to_string());
            }
            error
        })
    }

    /// Whether the newest snapshot, if there is one, is encrypted under the DEK of that epoch.
    pub(crate) fn snapshot_is_under(&self, epoch: u32) -> bool {
        self.snapshots.epoch().is_none_or(|found| found == epoch)
    }

    /// Takes snapshots until one covers at least `index` and is encrypted under the DEK of that epoch. Call it with a
    /// deadline.
    pub(crate) async fn snapshot_under(&self, epoch: u32, index: u64) -> Result<(), CompactionError> {
        while self.take_snapshot().await? < index || !self.snapshot_is_under(epoch) {}
        Ok(())
    }

    /// Removes all entries up to `index` from the log; a durable snapshot must cover them. The removal is durable on
    /// return.
    pub(crate) async fn purge(&self, index: u64) -> Result<(), CompactionError> {
        let mut changes = self.changes();
        // Raft learns of a snapshot shortly after the file is written, and purges only entries that it knows to be
        // covered.
        while self.view().snapshot < index {
            changes.next().await?;
        }
        let trigger = self.raft.trigger();
        trigger.purge_log(index).await.map_err(StopReason::from)?;
        while self.log.pointers().first <= index {
            changes.next().await?;
        }
        Ok(())
    }

    /// Runs `work` if everything on the disk is encrypted under the DEK of `epoch`, and allows no other write
    /// meanwhile. Returns `None` otherwise.
    pub(crate) fn when_all_is_under<R>(&self, epoch: u32, work: impl FnOnce() -> R) -> Option<R> {
        let is_log_under = self.log.reader().uses().iter().all(|found| found.epoch == epoch);
        if !is_log_under {
            return None;
        }
        self.snapshots.when_under(epoch, work)
    }

    /// What is stored on the disk under each DEK, oldest epoch first.
    pub(crate) fn dek_uses(&self) -> Vec<v1::DekUse> {
        let in_log = self.log.reader().uses().into_iter().map(|found| v1::DekUse {
            epoch: found.epoch,
            segments: u32::try_from(found.segments).unwrap_or(u32::MAX),
            log_bytes: found.bytes,
            records: found.records,
            ..v1::DekUse::default()
        });
        let mut uses: BTreeMap<u32, v1::DekUse> = in_log.map(|found| (found.epoch, found)).collect();
        if let Some(epoch) = self.snapshots.epoch() {
            let of_epoch = uses.entry(epoch).or_insert(v1::DekUse { epoch, ..v1::DekUse::default() });
            let (bytes, _) = self.snapshots.size_and_time();
            of_epoch.snapshots = 1;
            of_epoch.snapshot_bytes = bytes;
        }
        uses.into_values().collect()
    }
}
