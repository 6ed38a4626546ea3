//! Implements openraft's state machine: applies committed entries to the replica.
//!
//! The state is in memory. Every start rebuilds it from the newest snapshot and the committed log after it; only
//! snapshots are made durable here. An entry or a snapshot that does not decode stops the manager, because its state
//! would differ from the others' otherwise.

use std::sync::Arc;
use std::time::Duration;

use openraft::storage::RaftStateMachine;
use openraft::{AnyError, EntryPayload, OptionalSend, RaftSnapshotBuilder, Snapshot, StoredMembership as Stored};
use wardroom_keys::failpoint::reach;
use wardroom_log::SnapshotReader;
use wardroom_state::{State, StateSnapshot, decode_proposal};

use crate::raft::pending::Pending;
use crate::raft::storage::log_store::LogStore;
use crate::raft::storage::snapshot_store::{NoSnapshot, Saved, SnapshotStore, name, unreadable};
use crate::raft::types::{
    Entry, LogId, Outcome, SnapshotData, SnapshotMeta, StorageError, StorageIoError, StoredMembership, TypeConfig,
};
use crate::replica::Replica;

/// Pause after a snapshot for which the disk had no space.
const SNAPSHOT_RETRY: Duration = Duration::from_secs(if cfg!(test) { 1 } else { 10 });

pub(crate) struct StateMachine {
    replica: Replica,
    snapshots: Arc<SnapshotStore>,
    /// Has the ids of the entries in the log, to compare a snapshot with.
    log: LogStore,
    applied: Option<LogId>,
    membership: StoredMembership,
    /// The proposals of this manager whose entries are not applied yet.
    pub(crate) pending: Pending,
}

impl StateMachine {
    /// Starts from the newest durable snapshot; the committed log after it is applied by openraft.
    pub(crate) fn recover(
        replica: Replica,
        snapshots: Arc<SnapshotStore>,
        log: LogStore,
    ) -> Result<Self, StorageError> {
        let mut machine = Self {
            replica,
            snapshots,
            log,
            applied: None,
            membership: StoredMembership::default(),
            pending: Pending::default(),
        };
        if let Some((meta, found)) = machine.snapshots.newest()? {
            let state = machine.snapshots.run_blocking(|| decode(&meta, found))?;
            machine.adopt(&meta, state);
        }
        Ok(machine)
    }

    fn adopt(&mut self, meta: &SnapshotMeta, state: State) {
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.replica.replace(meta.last_log_id.map_or(0, |id| id.index), state);
        self.pending.skipped(meta.last_log_id.map(|id| id.leader_id).unwrap_or_default());
    }

    fn install(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> Result<(), StorageError> {
        self.agrees(meta)?;
        let state = match snapshot {
            SnapshotData::OnDisk(found) => self.snapshots.run_blocking(|| decode(meta, found))?,
            SnapshotData::InMemory(state) => state,
        };
        // Save the snapshot first, so that a restart finds the new state from here on, and the old one before.
        let copy = state.snapshot();
        if self.snapshots.save(meta, &|take| copy.encode(take))? == Saved::NoSpace {
            let full = AnyError::new(&wardroom_log::SnapshotError::NoSpace);
            return Err(StorageIoError::write_snapshot(Some(meta.signature()), full).into());
        }
        self.adopt(meta, state);
        Ok(())
    }

    fn apply_one(&mut self, entry: &Entry) -> Result<Outcome, StorageError> {
        let index = entry.log_id.index;
        reach("raft.apply");
        let outcome = match &entry.payload {
            EntryPayload::Normal(proposed) => {
                let proposal = decode_proposal(&proposed.0)
                    .map_err(|error| StorageIoError::apply(entry.log_id, AnyError::new(&error)))?;
                match self.replica.apply(index, &proposal) {
                    Ok(applied) => Outcome { refusal: None, applied: Some(applied) },
                    Err(refusal) => Outcome { refusal: Some(refusal), applied: None },
                }
            }
            EntryPayload::Blank => {
                self.replica.pass(index);
                Outcome::default()
            }
            EntryPayload::Membership(members) => {
                self.membership = Stored::new(Some(entry.log_id), members.clone());
                self.replica.pass(index);
                Outcome::default()
            }
        };
        let payload = match &entry.payload {
            EntryPayload::Normal(proposed) => proposed.0.as_slice(),
            EntryPayload::Blank | EntryPayload::Membership(_) => &[],
        };
        self.pending.applied(entry.log_id.leader_id, index, payload, &outcome);
        self.applied = Some(entry.log_id);
        Ok(outcome)
    }

    /// Checks that a snapshot contradicts no committed entry. A snapshot that ends before the applied entries, or has
    /// another entry at a committed index, would undo acknowledged changes.
    fn agrees(&self, meta: &SnapshotMeta) -> Result<(), StorageError> {
        let committed = self.log.head().committed.max(self.applied);
        let known = match (meta.last_log_id, committed) {
            (Some(last), Some(committed)) if last.index == committed.index => Some(committed),
            (Some(last), Some(committed)) if last.index < committed.index => self.log.id_at(last.index)?,
            _ => return Ok(()),
        };
        if meta.last_log_id < self.applied || known.is_some_and(|known| Some(known) != meta.last_log_id) {
            let text = format!("snapshot {} contradicts the entries committed on this manager", meta.snapshot_id);
            return Err(StorageIoError::write_snapshot(Some(meta.signature()), AnyError::error(text)).into());
        }
        Ok(())
    }
}

/// Ends every wait for a snapshot, because none will be taken any more.
impl Drop for StateMachine {
    fn drop(&mut self) {
        self.snapshots.abandon(NoSnapshot::StateMachineStopped);
    }
}

/// Reads a snapshot on the disk to its end.
fn decode(meta: &SnapshotMeta, found: SnapshotReader) -> Result<State, StorageError> {
    let mut failure = None;
    let mut pieces = found.map_while(|piece| piece.map_err(|error| failure = Some(error)).ok());
    let state = State::decode_pieces(&mut pieces);
    // After a failed read the state seems to be cut off, which is not the cause.
    match failure {
        Some(error) => Err(unreadable(Some(meta), &error)),
        None => state.map_err(|error| unreadable(Some(meta), &error)),
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), StorageError> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Outcome>, StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut outcomes = Vec::new();
        for entry in entries {
            // A leader that is the only voter commits entries before its disk has them.
            self.log.durable(Some(entry.log_id)).await.map_err(StorageIoError::write_logs)?;
            outcomes.push(self.apply_one(&entry)?);
        }
        Ok(outcomes)
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let meta = SnapshotMeta {
            last_log_id: self.applied,
            last_membership: self.membership.clone(),
            snapshot_id: name(self.applied),
        };
        // Copied here, between two entries, so that it is the state at exactly `applied`.
        let state = self.replica.read(State::snapshot);
        Builder { meta, state: Some(state), snapshots: Arc::clone(&self.snapshots) }
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<SnapshotData>, StorageError> {
        Ok(nothing())
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: Box<SnapshotData>) -> Result<(), StorageError> {
        let installed = self.install(meta, *snapshot);
        if let Err(error) = &installed {
            self.snapshots.abandon(NoSnapshot::InstallFailed(Box::new(error.clone())));
        }
        installed
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<TypeConfig>>, StorageError> {
        let newest = self.snapshots.newest()?;
        Ok(newest.map(|(meta, found)| Snapshot { meta, snapshot: Box::new(SnapshotData::OnDisk(found)) }))
    }
}

/// A snapshot that openraft does not read.
pub(crate) fn nothing() -> Box<SnapshotData> {
    Box::new(SnapshotData::InMemory(State::default()))
}

/// A snapshot that is about to be written to disk.
pub(crate) struct Builder {
    meta: SnapshotMeta,
    state: Option<StateSnapshot>,
    snapshots: Arc<SnapshotStore>,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    async fn build_snapshot(&mut self) -> Result<Snapshot<TypeConfig>, StorageError> {
        let state = self.state.take().expect("openraft builds each snapshot once");
        if self.snapshots.save(&self.meta, &|take| state.encode(take))? == Saved::NoSpace {
            tracing::warn!("no space left on the device for a snapshot; free up space on the manager's disk");
            tokio::time::sleep(SNAPSHOT_RETRY).await;
            // openraft stops for good on an error, so return an empty snapshot, which is older than any and changes
            // nothing. The log is not purged, and openraft tries again after the next entry.
            return Ok(Snapshot { meta: SnapshotMeta::default(), snapshot: nothing() });
        }
        Ok(Snapshot { meta: self.meta.clone(), snapshot: nothing() })
    }
}
