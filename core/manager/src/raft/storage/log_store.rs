//! Implements openraft's log storage on `wardroom_log`.
//!
//! Votes and entries share the log, so they reach the disk in the order in which Raft wrote them. The writer calls back
//! in order, and only after its fdatasync. The commit mark only saves reading at the next start, so it is written with
//! the next batch and costs no fsync of its own.
//!
//! openraft sends a leader's entries to the followers only after this store has reported them as durable, and waits for
//! each report. A leader's store therefore reports entries *early*, before its disk has them. That lets one sync write
//! many entries, while the followers write them too. To keep this safe, three things wait for the leader's disk
//! ([`LogStore::wait_until_durable`]): the followers' acknowledgements before openraft counts them, the messages that
//! tell the followers what is committed, and the state machine.
//!
//! A leader that crashes may lose entries that followers have. If it resumed its term, it would reuse their ids for
//! other entries. So its vote is stored as that of a candidate, and as that of a leader only when the log is closed.

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::sync::Arc;
use std::time::Duration;

use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{AnyError, EntryPayload, LogState, OptionalSend, RaftLogReader};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use wardroom_api::v1;
use wardroom_keys::failpoint::is_planted;
use wardroom_log::{Log, LogError, LogReader, Purged, Record, Spawn, Writer};

use crate::opaque::Opaque;
use crate::raft::election::timing::AdaptiveTiming;
use crate::raft::storage::disk_reserve::{DiskReserves, DiskSpace};
use crate::raft::storage::encode;
use crate::raft::storage::snapshot_store::{Coverage, SnapshotStore};
use crate::raft::types::{Entry, LogId, StorageError, StorageIoError, TypeConfig, Vote, index_after, index_or_zero};

/// Maximum size of the entries in one message to a follower, so that an append is answered within one heartbeat.
const BATCH_BYTES: usize = 1024 * 1024;

/// Shortest time between two checks whether a full disk has space again. Each check tries to write a whole segment.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Shortest time between two warnings about a full disk.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// This manager's Raft log. Cheap to clone; all clones share one log.
#[derive(Clone)]
pub(crate) struct LogStore(Opaque<Inner>);

struct Inner {
    writer: Writer,
    coverage: Coverage,
    timing: AdaptiveTiming,
    /// The number of records that the log had when it was opened.
    records_at_start: u64,
    head: Mutex<Head>,
    own_raft_id: u64,
    early_entries: Arc<watch::Sender<EarlyEntries>>,
    reserves: DiskReserves,
    /// Whether the last check found the disk full.
    is_full: watch::Sender<bool>,
    /// When a full disk was last checked for free space.
    last_space_check: tokio::sync::Mutex<Option<Instant>>,
    /// When the last warning about a full disk was logged.
    last_full_warning: Mutex<Option<Instant>>,
}

/// The vote and the positions in the log, including the writes that are submitted but not durable yet.
#[derive(Clone, Copy, Default)]
pub(crate) struct Head {
    vote: Option<Vote>,
    pub(crate) committed: Option<LogId>,
    /// Whether `committed` has advanced since the last commit mark was written to the log.
    is_commit_mark_outdated: bool,
    pub(crate) purged: Option<LogId>,
    pub(crate) last: Option<LogId>,
}

impl Head {
    /// Reads the vote and the marks that are stored in the log. `last` is set as if the log had no entries.
    fn read(reader: &LogReader) -> Result<Self, encode::DecodeError> {
        let purged = reader.purged().map(|purged| encode::decode_log_id(&purged.id)).transpose()?;
        let vote = reader.vote().as_deref().map(encode::decode_vote).transpose()?;
        let committed = reader.committed().as_deref().map(encode::decode_log_id).transpose()?;
        Ok(Self { vote, committed, is_commit_mark_outdated: false, purged, last: purged })
    }
}

/// Tracks the leader's entries that were reported to openraft as durable before the disk had written them.
#[derive(Default)]
struct EarlyEntries {
    /// The last entry that was reported early.
    last_reported: Option<LogId>,
    /// The last entry that the disk has really written.
    last_durable: Option<LogId>,
    /// When the current wait for the disk began. It restarts with each finished write, and is `None` if no entry waits.
    waiting_since: Option<Instant>,
    /// The error of a failed write, after which the waiting entries will never be durable.
    failure: Option<String>,
}

impl EarlyEntries {
    fn check_no_failure(&self) -> Result<(), AnyError> {
        match &self.failure {
            Some(failure) => Err(AnyError::error(failure)),
            None => Ok(()),
        }
    }

    /// Records that the entries after `previous`, up to `last`, are reported early.
    fn note_reported(&mut self, previous: Option<LogId>, last: Option<LogId>) {
        if self.waiting_since.is_none() {
            // No early entry is waiting, and Raft has waited for the disk with all other entries.
            self.last_durable = previous;
            self.waiting_since = Some(Instant::now());
        }
        if last.is_some() {
            self.last_reported = last;
        }
    }

    /// Records that the disk has written the entries up to `last`.
    fn note_durable(&mut self, last: Option<LogId>) {
        if last.is_some() {
            self.last_durable = last;
        }
        let has_waiting_entries = self.last_durable < self.last_reported;
        self.waiting_since = if has_waiting_entries { Some(Instant::now()) } else { None };
    }
}

/// The indexes of the oldest, the newest and the last committed entry in the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogIndexes {
    pub(crate) first: u64,
    pub(crate) last: u64,
    pub(crate) committed: u64,
}

impl LogStore {
    /// Takes over a log that was just opened. The store purges entries only once `coverage` says that a snapshot has
    /// them.
    pub(crate) fn new(
        mut log: Log,
        own_raft_id: u64,
        coverage: Coverage,
        spawn: Spawn,
        timing: AdaptiveTiming,
        reserves: DiskReserves,
    ) -> Result<Self, StorageError> {
        let reader = log.reader();
        let records_at_start = reader.epoch_usage().iter().map(|usage| usage.records).sum();
        let mut head = Head::read(&reader).map_err(|error| StorageIoError::read_logs(AnyError::new(&error)))?;

        // A leader resumes its term after an orderly stop, but must not after its next crash. So it first stores its
        // vote as that of a candidate. If that fails, for example on a full disk, it does not resume the term.
        if let Some(vote) = &mut head.vote
            && is_led_by(vote, own_raft_id)
        {
            let record = Record::Vote(encode::vote(&vote_to_store(vote, own_raft_id)));
            if log.append(&[record]).is_err() {
                vote.committed = false;
            }
        }

        let store = Self(Opaque::new(Inner {
            writer: Writer::spawn(log, spawn),
            coverage,
            timing,
            records_at_start,
            head: Mutex::default(),
            own_raft_id,
            early_entries: Arc::default(),
            reserves,
            is_full: watch::Sender::new(false),
            last_space_check: tokio::sync::Mutex::default(),
            last_full_warning: Mutex::default(),
        }));
        if let Some((_, last_index)) = reader.bounds() {
            head.last = store.id_at(last_index)?;
        }
        *store.0.head.lock() = head;
        Ok(store)
    }

    pub(crate) fn writer(&self) -> &Writer {
        &self.0.writer
    }

    pub(crate) fn reader(&self) -> &LogReader {
        self.0.writer.reader()
    }

    pub(crate) fn head(&self) -> Head {
        *self.0.head.lock()
    }

    pub(crate) fn indexes(&self) -> LogIndexes {
        let head = self.head();
        LogIndexes {
            first: index_after(head.purged),
            last: index_or_zero(head.last),
            committed: index_or_zero(head.committed),
        }
    }

    /// Returns the id of the entry at `index`, if the log still has it.
    pub(crate) fn id_at(&self, index: u64) -> Result<Option<LogId>, StorageError> {
        let entries = self.reader().read(index..=index).map_err(|error| entry_read_error(index, &error))?;
        let Some(entry) = entries.first() else {
            return Ok(None);
        };
        match encode::decode_entry_id(entry.term, index, &entry.payload) {
            Ok(id) => Ok(Some(id)),
            Err(error) => Err(entry_read_error(index, &error)),
        }
    }

    /// Whether Raft would not write this entry from the leader with `vote`, because the log or a snapshot already has
    /// it. This is `false` until that vote is saved here, because an earlier leader may still remove the entry.
    pub(crate) fn already_has(&self, vote: Vote, id: LogId) -> bool {
        let head = self.head();
        if head.vote != Some(vote) {
            return false;
        }
        let is_purged = head.purged.is_some_and(|purged| id.index <= purged.index);
        is_purged || self.id_at(id.index).is_ok_and(|own_id| own_id == Some(id))
    }

    /// Returns the number of records that the log had at the start, plus those written since.
    pub(crate) fn record_count(&self) -> u64 {
        self.0.records_at_start + self.reader().stats().records
    }

    pub(crate) fn status(&self, snapshots: &SnapshotStore) -> v1::LogStatus {
        let stats = self.reader().stats();
        let (snapshot_bytes, snapshot_at_ms) = snapshots.size_and_time();
        v1::LogStatus {
            segments: u32::try_from(stats.segments).unwrap_or(u32::MAX),
            bytes: stats.bytes,
            appends: stats.appends,
            records: stats.records,
            fsync_p50_us: stats.fsync_p50_us,
            fsync_p99_us: stats.fsync_p99_us,
            snapshot_bytes,
            snapshot_at_ms,
            unsaved_snapshot_bytes: snapshots.unsaved_bytes(),
            write_us: u64::try_from(self.0.timing.write_time().as_micros()).unwrap_or(u64::MAX),
        }
    }

    /// Returns how much may still be written to the disk. Call it before writing `bytes`. A full disk is checked again
    /// from time to time, so that the manager resumes once there is free space.
    pub(crate) async fn check_space(&self, bytes: usize) -> DiskSpace {
        let needs_new_segment = self.can_create_segment() && bytes as u64 > self.reader().preallocated_space();
        if needs_new_segment {
            // Create the segment now, because an append that finds no space for it would stop this manager.
            self.0.writer.probe_disk_space().await;
        }
        if !self.is_full() {
            return DiskSpace::Enough;
        }

        let mut last_check = self.0.last_space_check.lock().await;
        if last_check.is_none_or(|time| time.elapsed() >= SPACE_CHECK_INTERVAL) {
            self.recheck_full_disk().await;
            *last_check = Some(Instant::now());
        }

        let space = self.last_known_space();
        let is_full = space != DiskSpace::Enough;
        self.0.is_full.send_if_modified(|published| {
            let has_changed = *published != is_full;
            *published = is_full;
            has_changed
        });
        space
    }

    /// Tries to create the log's next segment. If the disk has space again, this also restores the reserves. Otherwise
    /// it releases the log's reserve, and creates the segment in that space.
    async fn recheck_full_disk(&self) {
        self.0.writer.probe_disk_space().await;
        if self.can_create_segment() {
            self.restore_reserves();
        } else if self.0.reserves.for_log.release() {
            self.0.writer.probe_disk_space().await;
        }
    }

    /// Whether the disk had space for another segment of the log at the last check.
    fn can_create_segment(&self) -> bool {
        self.reader().space_left_on_full_disk().is_none()
    }

    /// Returns how much may still be written to the disk, according to the last check.
    pub(crate) fn last_known_space(&self) -> DiskSpace {
        if self.is_full() { DiskSpace::Remaining(self.reader().preallocated_space()) } else { DiskSpace::Enough }
    }

    /// Whether the disk is full, or a reserve is in use.
    pub(crate) fn is_full(&self) -> bool {
        let reserves = &self.0.reserves;
        !self.can_create_segment() || !reserves.for_log.exists() || !reserves.for_snapshot.exists()
    }

    /// Returns a receiver that wakes when a check finds that the disk has become full, or has space again.
    pub(crate) fn watch_is_full(&self) -> watch::Receiver<bool> {
        self.0.is_full.subscribe()
    }

    /// Creates the missing reserves.
    pub(crate) fn restore_reserves(&self) {
        self.0.reserves.for_log.restore();
        self.0.reserves.for_snapshot.restore();
    }

    /// Logs that this manager accepts no entries, at most once a minute.
    pub(crate) fn warn_full(&self) {
        let mut last_warning = self.0.last_full_warning.lock();
        if last_warning.is_none_or(|time| time.elapsed() >= WARNING_INTERVAL) {
            *last_warning = Some(Instant::now());
            tracing::warn!(
                "the disk of this manager is almost full: it accepts no changes until there is free space again"
            );
        }
    }

    /// Waits until the disk has really written all entries up to `id` that were reported to openraft as durable.
    pub(crate) async fn wait_until_durable(&self, id: Option<LogId>) -> Result<(), AnyError> {
        self.wait_for_disk(|early| {
            let last_needed = id.min(early.last_reported);
            last_needed <= early.last_durable || is_planted("raft.unsynced-leader")
        })
        .await
    }

    /// Waits while the disk hangs, which means that it has entries to write but has finished no write within `limit`.
    pub(crate) async fn wait_until_responsive(&self, limit: Duration) -> Result<(), AnyError> {
        self.wait_for_disk(|early| early.waiting_since.is_none_or(|since| since.elapsed() < limit)).await
    }

    /// Waits until `is_done` returns `true`. An error means that the disk has failed, or that the log is closed.
    async fn wait_for_disk(&self, is_done: impl Fn(&EarlyEntries) -> bool) -> Result<(), AnyError> {
        let mut receiver = self.0.early_entries.subscribe();
        let early_entries = receiver.wait_for(|early| early.failure.is_some() || is_done(early)).await;
        early_entries.expect("this store owns the sender").check_no_failure()
    }

    /// Closes the log. Call this once Raft has stopped.
    ///
    /// It first writes the latest commit mark and, if this manager leads, its vote as the leader. The next start then
    /// does not have to learn them from the other managers.
    pub(crate) async fn close(&self) {
        let head = self.head();
        let mut records = Vec::new();
        if let Some(vote) = &head.vote
            && is_led_by(vote, self.0.own_raft_id)
        {
            records.push(Record::Vote(encode::vote(vote)));
        }

        // Every write includes the latest commit mark, even a write without records.
        let must_write = head.is_commit_mark_outdated || !records.is_empty();
        if must_write && self.write(records).await.is_err() {
            tracing::warn!(
                "cannot write the last markers to the log; they are fetched from the other managers at the next start"
            );
        }
        self.0.writer.shutdown().await;
    }

    #[cfg(test)]
    pub(crate) async fn halt(&self) {
        self.0.writer.shutdown().await;
    }

    /// Passes records to the writer, together with the commit mark if it has advanced. `on_written` is called once they
    /// are durable, or the write has failed.
    fn submit(&self, mut records: Vec<Record>, on_written: impl FnOnce(Result<(), io::Error>) + Send + 'static) {
        let mut head = self.0.head.lock();
        if head.is_commit_mark_outdated
            && let Some(committed) = head.committed
        {
            records.push(Record::Committed(encode::log_id(&committed)));
            head.is_commit_mark_outdated = false;
        }

        let timing = self.0.timing.clone();
        let started_at = Instant::now();
        let callback = Box::new(move |result: Result<(), LogError>| {
            timing.note_write(started_at.elapsed());
            on_written(result.map_err(io::Error::other));
        });
        // Submit under the lock, so that the records are in the order of the changes to `head`.
        self.0.writer.submit(records, callback);
    }

    /// Submits a leader's entries, which the caller reports to openraft without waiting for the disk. `previous` is the
    /// entry before them, and `last` is the last of them.
    fn submit_early(&self, records: Vec<Record>, previous: Option<LogId>, last: Option<LogId>) {
        self.0.early_entries.send_modify(|early| early.note_reported(previous, last));

        let early_entries = Arc::clone(&self.0.early_entries);
        self.submit(records, move |result| {
            early_entries.send_modify(|early| match result {
                Ok(()) => early.note_durable(last),
                Err(error) => early.failure = Some(error.to_string()),
            });
        });
    }

    /// Writes records, and waits until they are durable.
    async fn write(&self, records: Vec<Record>) -> Result<(), AnyError> {
        let (sender, receiver) = oneshot::channel();
        self.submit(records, move |result| {
            // The caller may have stopped waiting, which does not affect the write.
            let _ = sender.send(result);
        });
        match receiver.await {
            Ok(result) => result.map_err(|error| AnyError::new(&error)),
            Err(_) => Err(AnyError::error("the log's writer has stopped")),
        }
    }

    /// Reads the entries in `range`, as many as fit into `bytes_max`.
    fn read_entries(&self, range: impl RangeBounds<u64>, bytes_max: usize) -> Result<Vec<Entry>, StorageError> {
        // A leader whose disk has failed must not send entries that it has lost. This error stops it.
        self.0.early_entries.borrow().check_no_failure().map_err(StorageIoError::write_logs)?;

        let stored_entries = self
            .reader()
            .read_limited(range, bytes_max)
            .map_err(|error| StorageIoError::read_logs(AnyError::new(&error)))?;
        stored_entries
            .into_iter()
            .map(|entry| {
                encode::decode_entry(entry.term, entry.index, &entry.payload)
                    .map_err(|error| entry_read_error(entry.index, &error))
            })
            .collect()
    }
}

fn entry_read_error(index: u64, error: &(impl std::error::Error + 'static)) -> StorageError {
    StorageIoError::read_log_at_index(index, AnyError::new(error)).into()
}

/// Whether `vote` says that the manager with `raft_id` has won its election. openraft calls such a vote *committed*.
fn is_led_by(vote: &Vote, raft_id: u64) -> bool {
    vote.committed && vote.leader_id.node_id == raft_id
}

/// Returns the vote to store while this manager runs. If this manager leads, that is the vote of a candidate, so that
/// it does not resume its term after a crash.
fn vote_to_store(vote: &Vote, own_raft_id: u64) -> Vote {
    if is_led_by(vote, own_raft_id) { Vote { committed: false, ..*vote } } else { *vote }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<Entry>, StorageError>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.read_entries(range, usize::MAX)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, StorageError> {
        self.read_entries(start..end, BATCH_BYTES)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, StorageError> {
        let head = self.head();
        Ok(LogState { last_purged_log_id: head.purged, last_log_id: head.last })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), StorageError> {
        self.0.head.lock().vote = Some(*vote);
        let record = Record::Vote(encode::vote(&vote_to_store(vote, self.0.own_raft_id)));
        self.write(vec![record]).await.map_err(|error| StorageIoError::write_vote(error).into())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, StorageError> {
        Ok(self.head().vote)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), StorageError> {
        let mut head = self.0.head.lock();
        if head.committed != committed {
            head.committed = committed;
            head.is_commit_mark_outdated = true;
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, StorageError> {
        Ok(self.head().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<TypeConfig>) -> Result<(), StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let head = self.head();
        let first_index = index_after(head.purged);
        let mut records = Vec::new();
        let mut last = None;
        let mut are_all_proposals = true;
        for entry in entries {
            // Skip purged entries; a durable snapshot covers them.
            if entry.log_id.index < first_index {
                continue;
            }
            last = Some(entry.log_id);
            are_all_proposals &= matches!(entry.payload, EntryPayload::Normal(_));
            let payload = encode::entry(&entry).into();
            records.push(Record::Entry { term: entry.log_id.leader_id.term, index: entry.log_id.index, payload });
        }

        // Only a leader reports entries early, and only proposals. Raft's own entries are rare, and wait for the disk.
        let is_leader = head.vote.is_some_and(|vote| is_led_by(&vote, self.0.own_raft_id));
        if is_leader && are_all_proposals {
            self.submit_early(records, head.last, last);
            callback.log_io_completed(self.0.early_entries.borrow().check_no_failure().map_err(io::Error::other));
        } else {
            self.submit(records, move |result| callback.log_io_completed(result));
        }

        if last.is_some() {
            self.0.head.lock().last = last;
        }
        Ok(())
    }

    async fn truncate(&mut self, since: LogId) -> Result<(), StorageError> {
        let Head { purged, last, .. } = self.head();
        // This deserves a warning: the commit mark on the disk lags behind, so this manager cannot rule out that some
        // of these entries were committed.
        tracing::warn!(
            from = since.index,
            to = last.map(|id| id.index),
            "dropping entries that the leader does not have: they were never confirmed, unless a manager's disk was \
             restored"
        );

        let new_last = match since.index.checked_sub(1) {
            // If the log does not have the previous entry, it was purged.
            Some(previous_index) => self.id_at(previous_index)?.or(purged),
            None => None,
        };
        self.0.head.lock().last = new_last;
        let record = Record::TruncateFrom(since.index);
        self.write(vec![record]).await.map_err(|error| StorageIoError::write_logs(error).into())
    }

    /// Purges entries once a durable snapshot covers them. openraft calls this as soon as it has *handed* a received
    /// snapshot to the state machine. If the purge became durable first, a crash would leave the manager with neither.
    ///
    /// The wait always ends: the state machine runs in its own task, which waits for nothing in Raft, and abandons its
    /// snapshots when it ends.
    async fn purge(&mut self, upto: LogId) -> Result<(), StorageError> {
        self.0.coverage.wait_until_covers(upto).await.map_err(StorageIoError::write_logs)?;
        {
            let mut head = self.0.head.lock();
            head.purged = head.purged.max(Some(upto));
            head.last = head.last.max(Some(upto));
        }
        let record = Record::PurgeUpTo(Purged { index: upto.index, id: encode::log_id(&upto) });
        self.write(vec![record]).await.map_err(|error| StorageIoError::write_logs(error).into())
    }
}
