//! Implements openraft's state machine: applies committed entries to the replica.
//!
//! The state is in memory. Every start rebuilds it from the newest snapshot and the committed log after it; only
//! snapshots are made durable here. An entry or a snapshot that does not decode stops the manager, because its state
//! would differ from the others' otherwise.

use std::sync::Arc;
use std::time::Duration;

use openraft::storage::RaftStateMachine;
use openraft::{AnyError, EntryPayload, OptionalSend, RaftSnapshotBuilder, Snapshot};
use wardroom_keys::failpoint::reach;
use wardroom_log::SnapshotReader;
use wardroom_state::{State, StateSnapshot, decode_proposal};

use crate::raft::pending::PendingProposals;
use crate::raft::storage::log_store::LogStore;
use crate::raft::storage::snapshot_store::{NoSnapshot, Saved, SnapshotStore, snapshot_name, snapshot_read_error};
use crate::raft::types::{
    Entry, LogId, Outcome, Proposed, SnapshotData, SnapshotMeta, StorageError, StorageIoError, StoredMembership,
    TypeConfig, index_or_zero,
};
use crate::replica::Replica;

/// Pause after a snapshot for which the disk had no space.
const SNAPSHOT_RETRY: Duration = Duration::from_secs(if cfg!(test) { 1 } else { 10 });

pub(crate) struct StateMachine {
    replica: Replica,
    snapshots: Arc<SnapshotStore>,
    /// Used to check a received snapshot against the committed entries, and to wait until entries are durable.
    log: LogStore,
    applied: Option<LogId>,
    membership: StoredMembership,
    /// The proposals of this manager whose entries are not applied yet.
    pub(crate) pending: PendingProposals,
}

impl StateMachine {
    /// Creates the state machine, and loads the newest snapshot from disk into `replica`. openraft then applies the
    /// committed entries that follow the snapshot.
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
            pending: PendingProposals::default(),
        };
        if let Some((meta, reader)) = machine.snapshots.open_newest()? {
            let state = machine.snapshots.run_blocking(|| read_state(&meta, reader))?;
            machine.replace_state(&meta, state);
        }
        Ok(machine)
    }

    /// Replaces the state in memory with that of a snapshot.
    fn replace_state(&mut self, meta: &SnapshotMeta, state: State) {
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.replica.replace(index_or_zero(meta.last_log_id), state);
        let last_leader = meta.last_log_id.map_or_default(|id| id.leader_id);
        self.pending.report_snapshot(last_leader);
    }

    /// Saves a snapshot that the leader has sent, and continues from its state.
    fn install(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> Result<(), StorageError> {
        self.check_agrees_with_log(meta)?;
        let state = match snapshot {
            SnapshotData::OnDisk(reader) => self.snapshots.run_blocking(|| read_state(meta, reader))?,
            SnapshotData::InMemory(state) => state,
        };

        // Save the snapshot before its state becomes visible, so that a restart cannot go back to an older state.
        let state_to_save = state.snapshot();
        let saved = self.snapshots.save(meta, &|write_piece| state_to_save.encode(write_piece))?;
        if saved == Saved::NoSpace {
            let cause = AnyError::new(&wardroom_log::SnapshotError::NoSpace);
            return Err(StorageIoError::write_snapshot(Some(meta.signature()), cause).into());
        }

        self.replace_state(meta, state);
        Ok(())
    }

    /// Applies one committed entry to the replica, and reports the outcome to its proposer if that is this manager.
    fn apply_entry(&mut self, entry: &Entry) -> Result<Outcome, StorageError> {
        let index = entry.log_id.index;
        reach("raft.apply");
        let outcome = match &entry.payload {
            EntryPayload::Normal(Proposed(bytes)) => {
                let proposal = decode_proposal(bytes)
                    .map_err(|error| StorageIoError::apply(entry.log_id, AnyError::new(&error)))?;
                match self.replica.apply(index, &proposal) {
                    Ok(applied) => Outcome { refusal: None, applied: Some(applied) },
                    Err(refusal) => Outcome { refusal: Some(refusal), applied: None },
                }
            }
            EntryPayload::Blank => {
                self.replica.apply_internal_entry(index);
                Outcome::default()
            }
            EntryPayload::Membership(members) => {
                self.membership = StoredMembership::new(Some(entry.log_id), members.clone());
                self.replica.apply_internal_entry(index);
                Outcome::default()
            }
        };

        let payload = match &entry.payload {
            EntryPayload::Normal(Proposed(bytes)) => bytes.as_slice(),
            EntryPayload::Blank | EntryPayload::Membership(_) => &[],
        };
        self.pending.report_applied(entry.log_id.leader_id, index, payload, &outcome);
        self.applied = Some(entry.log_id);
        Ok(outcome)
    }

    /// Checks that a snapshot contradicts no committed entry. A snapshot that ends before the applied entries, or has
    /// another entry at a committed index, would undo acknowledged changes.
    fn check_agrees_with_log(&self, meta: &SnapshotMeta) -> Result<(), StorageError> {
        let committed = self.log.head().committed.max(self.applied);
        let (Some(snapshot_end), Some(committed)) = (meta.last_log_id, committed) else {
            return Ok(());
        };
        if snapshot_end.index > committed.index {
            return Ok(());
        }

        let own_entry =
            if snapshot_end.index == committed.index { Some(committed) } else { self.log.id_at(snapshot_end.index)? };
        let has_other_entry = own_entry.is_some_and(|entry| entry != snapshot_end);
        let ends_before_applied = Some(snapshot_end) < self.applied;
        if ends_before_applied || has_other_entry {
            let text = format!("snapshot {} contradicts the entries committed on this manager", meta.snapshot_id);
            return Err(StorageIoError::write_snapshot(Some(meta.signature()), AnyError::error(text)).into());
        }
        Ok(())
    }
}

/// Ends every wait for a snapshot, because a stopped state machine takes no more snapshots.
impl Drop for StateMachine {
    fn drop(&mut self) {
        self.snapshots.abandon(NoSnapshot::StateMachineStopped);
    }
}

/// Reads a snapshot file and decodes the state in it.
fn read_state(meta: &SnapshotMeta, reader: SnapshotReader) -> Result<State, StorageError> {
    let mut read_error = None;
    let mut pieces = reader.map_while(|piece| match piece {
        Ok(piece) => Some(piece),
        Err(error) => {
            read_error = Some(error);
            None
        }
    });
    let state = State::decode_pieces(&mut pieces);

    // A failed read also makes the decoder complain about a truncated state, so report the read error first.
    if let Some(error) = read_error {
        return Err(snapshot_read_error(Some(meta), &error));
    }
    state.map_err(|error| snapshot_read_error(Some(meta), &error))
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotBuilder = SnapshotBuilder;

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
            // A leader reports entries as durable before they are on disk, so if it is the only voter, they are
            // committed that early too. Do not apply an entry that a crash could still lose.
            self.log.wait_until_durable(Some(entry.log_id)).await.map_err(StorageIoError::write_logs)?;
            outcomes.push(self.apply_entry(&entry)?);
        }
        Ok(outcomes)
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        let meta = SnapshotMeta {
            last_log_id: self.applied,
            last_membership: self.membership.clone(),
            snapshot_id: snapshot_name(self.applied),
        };
        // The builder runs later, while more entries are applied. Copy the state now, so that it matches `meta`.
        let state = self.replica.read(State::snapshot);
        SnapshotBuilder { meta, state: Some(state), snapshots: Arc::clone(&self.snapshots) }
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<SnapshotData>, StorageError> {
        Ok(unused_snapshot_data())
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: Box<SnapshotData>) -> Result<(), StorageError> {
        let result = self.install(meta, *snapshot);
        if let Err(error) = &result {
            self.snapshots.abandon(NoSnapshot::InstallFailed(Box::new(error.clone())));
        }
        result
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<TypeConfig>>, StorageError> {
        let newest = self.snapshots.open_newest()?;
        Ok(newest.map(|(meta, reader)| Snapshot { meta, snapshot: Box::new(SnapshotData::OnDisk(reader)) }))
    }
}

/// Returns empty snapshot data, for the places where openraft requires some but never reads it.
pub(crate) fn unused_snapshot_data() -> Box<SnapshotData> {
    Box::new(SnapshotData::InMemory(State::default()))
}

/// A snapshot that is about to be written to disk.
pub(crate) struct SnapshotBuilder {
    meta: SnapshotMeta,
    state: Option<StateSnapshot>,
    snapshots: Arc<SnapshotStore>,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    async fn build_snapshot(&mut self) -> Result<Snapshot<TypeConfig>, StorageError> {
        let state = self.state.take().expect("openraft builds each snapshot once");
        let saved = self.snapshots.save(&self.meta, &|write_piece| state.encode(write_piece))?;
        if saved == Saved::NoSpace {
            tracing::warn!("no space left on the device for a snapshot; free up space on the manager's disk");
            tokio::time::sleep(SNAPSHOT_RETRY).await;
            // Returning an error would stop openraft permanently. Return an empty snapshot instead. It is older than
            // any other, so openraft ignores it and does not purge the log.
            return Ok(Snapshot { meta: SnapshotMeta::default(), snapshot: unused_snapshot_data() });
        }
        Ok(Snapshot { meta: self.meta.clone(), snapshot: unused_snapshot_data() })
    }
}
