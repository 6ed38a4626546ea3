//! Implements openraft's log storage on `wardroom_log`.
//!
//! Votes and entries share the log, so they reach the disk in the order in which Raft wrote them. The writer calls back
//! in order, and only after its fdatasync. The log also stores a *commit mark*, the position of the last committed
//! entry. The mark is only an optimization for the next start, so it is written with the next batch and costs no fsync
//! of its own.
//!
//! openraft sends a leader's entries to the followers only after this store has reported them as durable, and waits for
//! each report. A leader's store therefore reports entries *early*, before its disk has them. That lets one sync write
//! many entries, while the followers write them too. To keep this safe, three things wait for the leader's disk
//! ([`LogStore::wait_until_durable`]): the followers' acknowledgements before openraft counts them, the messages that
//! tell the followers what is committed, and the state machine.
//!
//! A leader that crashes may lose entries that its followers already have. If it continued as leader of the same term,
//! it would reuse their ids for different entries. So its vote is stored as if it were still a candidate. Only an
//! orderly shutdown stores that it was the leader.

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
use crate::raft::storage::early_entries::EarlyEntries;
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

/// The current vote, and the committed, purged and last positions of the log. These are kept in memory, and include
/// writes that have not reached the disk yet.
#[derive(Clone, Copy, Default)]
pub(crate) struct Head {
    vote: Option<Vote>,
    pub(crate) committed: Option<LogId>,
    /// Whether `committed` has advanced since it was last written to the log.
    has_unwritten_commit_position: bool,
    pub(crate) purged: Option<LogId>,
    pub(crate) last: Option<LogId>,
}

impl Head {
    /// Reads the vote and the committed and purged positions from the log on disk. `last` is set as if the log had no
    /// entries, so the caller has to correct it.
    fn read(reader: &LogReader) -> Result<Self, encode::DecodeError> {
        let purged = reader.purged().map(|purged| encode::decode_log_id(&purged.id)).transpose()?;
        let vote = reader.vote().as_deref().map(encode::decode_vote).transpose()?;
        let committed = reader.committed().as_deref().map(encode::decode_log_id).transpose()?;
        Ok(Self { vote, committed, has_unwritten_commit_position: false, purged, last: purged })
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
    /// Wraps a log that was just opened, and starts its writer. `coverage` tells the store which entries a snapshot
    /// contains, and only those are ever purged.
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

        // If the stored vote says that this manager leads, it was shut down cleanly and may go on leading. After a
        // crash, which may lose entries, it must not. So overwrite the vote on disk with that of a mere candidate. If
        // that write fails, for example on a full disk, give up the leadership by clearing `committed`.
        if let Some(vote) = &mut head.vote
            && is_led_by(vote, own_raft_id)
        {
            let record = Record::Vote(encode::vote(&vote_without_own_leadership(vote, own_raft_id)));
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

    /// Whether this manager already has the entry `id`, in its log or in a snapshot, so that receiving it again takes
    /// no disk space.
    ///
    /// `vote` identifies the leader that sends the entry. The result is `false` until this manager has accepted that
    /// leader, because an earlier leader could still remove the entry.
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
            is_disk_low: self.is_low(),
            write_us: u64::try_from(self.0.timing.write_time().as_micros()).unwrap_or(u64::MAX),
        }
    }

    /// Returns how much may still be written to the disk. Call it before writing `bytes` bytes to the log.
    ///
    /// As a side effect, this preallocates the next segment file if the write needs it. If the disk is full, it also
    /// checks at intervals whether space has been freed, so that the manager can resume.
    pub(crate) async fn check_space(&self, bytes: usize) -> DiskSpace {
        let needs_new_segment = self.has_space_for_segment() && bytes as u64 > self.reader().preallocated_space();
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

    /// Checks a full disk again, by trying to create the log's next segment file.
    ///
    /// If that works, the disk has space again, and the reserve files are recreated. If not, the log's reserve file is
    /// deleted, and the segment is created in the space that this frees.
    async fn recheck_full_disk(&self) {
        self.0.writer.probe_disk_space().await;
        if self.has_space_for_segment() {
            self.restore_reserves();
        } else if self.0.reserves.for_log.release() {
            self.0.writer.probe_disk_space().await;
        }
    }

    /// Whether the disk had space for another segment of the log at the last check.
    fn has_space_for_segment(&self) -> bool {
        self.reader().space_left_on_full_disk().is_none()
    }

    /// Returns how much may still be written to the disk, according to the last check.
    pub(crate) fn last_known_space(&self) -> DiskSpace {
        if self.is_full() { DiskSpace::Remaining(self.reader().preallocated_space()) } else { DiskSpace::Enough }
    }

    /// Whether the disk counts as full. That is the case if the log cannot create another segment, or if one of the
    /// reserve files has been given up to make room.
    pub(crate) fn is_full(&self) -> bool {
        let reserves = &self.0.reserves;
        !self.has_space_for_segment() || !reserves.for_log.exists() || !reserves.for_snapshot.exists()
    }

    /// Whether the disk is nearly full. The log notices that only later, because its files are allocated ahead.
    pub(crate) fn is_low(&self) -> bool {
        self.0.reserves.for_log.is_disk_low()
    }

    /// Returns a receiver that wakes when a check finds that the disk has become full, or has space again.
    pub(crate) fn watch_is_full(&self) -> watch::Receiver<bool> {
        self.0.is_full.subscribe()
    }

    /// Recreates the files that reserve disk space for emergencies, if they are missing and there is room.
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

    /// Waits until the entries up to `id` are really on disk. This matters on a leader, which reports entries to
    /// openraft as durable before they are written.
    pub(crate) async fn wait_until_durable(&self, id: Option<LogId>) -> Result<(), AnyError> {
        self.wait_for_disk(|early| early.are_durable_up_to(id) || is_planted("raft.unsynced-leader")).await
    }

    /// Returns at once unless the disk hangs, and otherwise waits until it recovers. The disk hangs if it has entries
    /// to write, but has finished no write for `limit`.
    pub(crate) async fn wait_until_responsive(&self, limit: Duration) -> Result<(), AnyError> {
        self.wait_for_disk(|early| !early.is_disk_hanging(limit)).await
    }

    /// Waits until `is_done` accepts the disk's progress with the early entries, which were reported to openraft as
    /// durable before they were written. An error means that the disk has failed, or that the log is closed.
    async fn wait_for_disk(&self, is_done: impl Fn(&EarlyEntries) -> bool) -> Result<(), AnyError> {
        let mut receiver = self.0.early_entries.subscribe();
        let early_entries = receiver.wait_for(|early| early.has_failed() || is_done(early)).await;
        early_entries.expect("this store owns the sender").check_no_failure()
    }

    /// Closes the log. Call this once Raft has stopped.
    ///
    /// It first saves the latest commit position and, if this manager leads, the fact that it is the leader. After the
    /// next start, the manager then does not have to learn these from the other managers.
    pub(crate) async fn close(&self) {
        let head = self.head();
        let mut records = Vec::new();
        if let Some(vote) = &head.vote
            && is_led_by(vote, self.0.own_raft_id)
        {
            records.push(Record::Vote(encode::vote(vote)));
        }

        // `write` adds the latest commit position by itself, so it is worth calling even if `records` is empty.
        let must_write = head.has_unwritten_commit_position || !records.is_empty();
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

    /// Queues records for writing, and adds the commit position if that has advanced. `on_written` is called once the
    /// records are on disk, or the write has failed.
    fn submit(&self, mut records: Vec<Record>, on_written: impl FnOnce(Result<(), io::Error>) + Send + 'static) {
        let mut head = self.0.head.lock();
        if head.has_unwritten_commit_position
            && let Some(committed) = head.committed
        {
            records.push(Record::Committed(encode::log_id(&committed)));
            head.has_unwritten_commit_position = false;
        }

        let timing = self.0.timing.clone();
        let started_at = Instant::now();
        let callback = Box::new(move |result: Result<(), LogError>| {
            timing.note_write(started_at.elapsed());
            on_written(result.map_err(io::Error::other));
        });
        // Submit while still holding the lock on `head`, so that records reach the log in the same order in which
        // `head` was changed.
        self.0.writer.submit(records, callback);
    }

    /// Queues a leader's new entries for writing, and tracks them until they are on disk. The caller tells openraft at
    /// once that they are durable.
    ///
    /// `previous` is the entry before the new ones, and `last` is the last of the new ones.
    fn submit_early(&self, records: Vec<Record>, previous: Option<LogId>, last: Option<LogId>) {
        self.0.early_entries.send_modify(|early| early.note_reported(previous, last));

        let early_entries = Arc::clone(&self.0.early_entries);
        self.submit(records, move |result| {
            early_entries.send_modify(|early| match result {
                Ok(()) => early.note_durable(last),
                Err(error) => early.note_failure(&error),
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
        // A leader reports entries to openraft as durable early, before they are written. If that write has failed,
        // return the error, which stops Raft, so that this leader does not replicate entries that its disk has lost.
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

/// Returns the form in which `vote` is written to disk while this manager runs.
///
/// If this manager is the leader, the vote is stored as if it were still a candidate. After a crash it then has to win
/// a new election, and cannot continue its term with entries missing.
fn vote_without_own_leadership(vote: &Vote, own_raft_id: u64) -> Vote {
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
        let record = Record::Vote(encode::vote(&vote_without_own_leadership(vote, self.0.own_raft_id)));
        self.write(vec![record]).await.map_err(|error| StorageIoError::write_vote(error).into())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, StorageError> {
        Ok(self.head().vote)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), StorageError> {
        let mut head = self.0.head.lock();
        if head.committed != committed {
            head.committed = committed;
            head.has_unwritten_commit_position = true; // the next write to the log includes it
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

        // A leader reports proposals as durable right away, so that openraft sends them to the followers while the disk
        // writes them. Followers, and Raft's own rare entries, wait for the disk as usual.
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
        // Dropping entries is normal in Raft, but log a warning anyway. The stored commit position lags behind, so this
        // manager cannot rule out that some of these entries were committed.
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

    /// Removes the entries up to `upto` from the log, after waiting until a snapshot on disk contains them.
    ///
    /// The wait is needed because openraft calls this as soon as it has *handed* a received snapshot to the state
    /// machine. If the purge reached the disk before the snapshot, a crash would leave the manager with neither.
    ///
    /// The wait cannot deadlock. The state machine saves the snapshot in its own task, which waits for nothing in Raft.
    /// If that task ends, the wait fails with an error.
    async fn purge(&mut self, upto: LogId) -> Result<(), StorageError> {
        self.0.coverage.wait_until_covers(upto).await.map_err(StorageIoError::write_logs)?;
        {
            let mut head = self.0.head.lock();
            head.purged = head.purged.max(Some(upto));
            // A snapshot from the leader can cover more entries than this log has.
            head.last = head.last.max(Some(upto));
        }
        let record = Record::PurgeUpTo(Purged { index: upto.index, id: encode::log_id(&upto) });
        self.write(vec![record]).await.map_err(|error| StorageIoError::write_logs(error).into())
    }
}
