//! Implements openraft's log storage on `wardroom_log`.
//!
//! Votes and entries share the log, so they reach the disk in the order in which Raft wrote them. The writer calls back
//! in order, and only after its fdatasync. The commit mark only saves reading at the next start, so it is written with
//! the next batch and costs no fsync of its own.
//!
//! openraft sends a leader's entries only after this store has reported them as durable, and waits for each report. So
//! the store of a leader reports them before its disk has them: then one sync writes many, while the others write them
//! too. Three things wait for the leader's disk instead of openraft ([`LogStore::durable`]): the answers of the others,
//! which openraft counts, the messages that tell the others what is committed, and the state machine.
//!
//! A leader that crashes may lose entries that others have. If it went on in its term, it would give their ids to other
//! entries. So on the disk it is only a candidate, until the log is closed.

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
use crate::raft::storage::disk_reserve::{DiskReserve, Room};
use crate::raft::storage::encode;
use crate::raft::storage::snapshot_store::{Coverage, SnapshotStore};
use crate::raft::types::{Entry, LogId, StorageError, StorageIoError, TypeConfig, Vote};

/// Most bytes of entries in one message to a follower, so that an append is answered within one heartbeat.
const BATCH_BYTES: usize = 1024 * 1024;

/// Shortest time between two checks whether a full disk has space again. Each check tries to write a whole segment.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Shortest time between two warnings about a full disk.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Cheap to clone; all clones share one log.
#[derive(Clone)]
pub(crate) struct LogStore(Opaque<Inner>);

struct Inner {
    writer: Writer,
    coverage: Coverage,
    timing: AdaptiveTiming,
    records_found: u64,
    head: Mutex<Head>,
    /// This manager's Raft id.
    me: u64,
    early: Arc<watch::Sender<EarlyEntries>>,
    /// Space for the next segment and for a snapshot, once the disk is full.
    reserves: [Arc<DiskReserve>; 2],
    /// Whether the last check found the disk full.
    full: watch::Sender<bool>,
    /// When a full disk was last checked.
    last_check: tokio::sync::Mutex<Option<Instant>>,
    /// When the last warning about a full disk was logged.
    warned: Mutex<Option<Instant>>,
}

/// The log's marks after the last write handed to the writer.
#[derive(Clone, Copy, Default)]
pub(crate) struct Head {
    vote: Option<Vote>,
    pub(crate) committed: Option<LogId>,
    /// `committed` is ahead of the mark in the log.
    committed_unwritten: bool,
    pub(crate) purged: Option<LogId>,
    pub(crate) last: Option<LogId>,
}

/// The entries that openraft was told to be durable before they were.
#[derive(Default)]
struct EarlyEntries {
    last: Option<LogId>,
    durable: Option<LogId>,
    /// Since when the disk has written none of them, if some wait.
    waits_since: Option<Instant>,
    /// Why the others will never be durable.
    failure: Option<String>,
}

impl EarlyEntries {
    fn check(&self) -> Result<(), AnyError> {
        self.failure.as_ref().map_or(Ok(()), |failure| Err(AnyError::error(failure)))
    }
}

/// Positions in the log, as indexes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Pointers {
    /// The oldest entry in the log.
    pub(crate) first: u64,
    pub(crate) last: u64,
    pub(crate) committed: u64,
}

impl LogStore {
    /// Takes over the log of the manager `me` that was just opened. It purges only entries that `coverage` reaches.
    pub(crate) fn new(
        mut log: Log,
        me: u64,
        coverage: Coverage,
        spawn: Spawn,
        timing: AdaptiveTiming,
        reserves: [Arc<DiskReserve>; 2],
    ) -> Result<Self, StorageError> {
        let read = |error: encode::DecodeError| StorageIoError::read_logs(AnyError::new(&error));
        let id = |bytes: &[u8]| encode::decode_log_id(bytes).map_err(read);
        let found = log.reader();
        let records_found = found.uses().iter().map(|found| found.records).sum();
        let purged = found.purged().map(|purged| id(&purged.id)).transpose()?;
        let mut head = Head {
            vote: found.vote().as_deref().map(encode::decode_vote).transpose().map_err(read)?,
            committed: found.committed().as_deref().map(id).transpose()?,
            committed_unwritten: false,
            purged,
            last: purged,
        };
        // After an orderly stop a leader goes on, unless its disk is full.
        if let Some(vote) = head.vote.as_mut().filter(|vote| is_led_by(vote, me))
            && log.append(&[Record::Vote(encode::vote(&stored_vote(vote, me)))]).is_err()
        {
            vote.committed = false;
        }
        let store = Self(Opaque::new(Inner {
            writer: Writer::spawn(log, spawn),
            coverage,
            timing,
            records_found,
            head: Mutex::default(),
            me,
            early: Arc::default(),
            reserves,
            full: watch::Sender::new(false),
            last_check: tokio::sync::Mutex::default(),
            warned: Mutex::default(),
        }));
        if let Some((_, last)) = found.bounds() {
            head.last = store.id_at(last)?;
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

    pub(crate) fn pointers(&self) -> Pointers {
        let head = self.head();
        let index = |id: Option<LogId>| id.map_or(0, |id| id.index);
        Pointers {
            first: head.purged.map_or(0, |id| id.index + 1),
            last: index(head.last),
            committed: index(head.committed),
        }
    }

    /// The id of the entry at `index`, if the log still has it.
    pub(crate) fn id_at(&self, index: u64) -> Result<Option<LogId>, StorageError> {
        let failed = |error: AnyError| StorageIoError::read_log_at_index(index, error);
        let found = self.reader().read(index..=index).map_err(|error| failed(AnyError::new(&error)))?;
        let id = found.first().map(|entry| encode::decode_entry_id(entry.term, index, &entry.payload));
        id.transpose().map_err(|error| failed(AnyError::new(&error)).into())
    }

    /// Whether Raft would skip this entry from the leader of `vote`, because the log or a snapshot has it. Until that
    /// vote is saved, an earlier leader may still remove the entry.
    pub(crate) fn has(&self, vote: Vote, id: LogId) -> bool {
        let head = self.head();
        let is_purged = head.purged.is_some_and(|purged| id.index <= purged.index);
        head.vote == Some(vote) && (is_purged || self.id_at(id.index).is_ok_and(|found| found == Some(id)))
    }

    /// Records under this manager's key: those found at the start, and those written since.
    pub(crate) fn records(&self) -> u64 {
        self.0.records_found + self.reader().stats().records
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

    /// How much may still be written, asked before `bytes` are written. Checks a full disk again, so that the manager
    /// resumes once there is free space.
    pub(crate) async fn room(&self, bytes: usize) -> Room {
        let reader = self.reader();
        let writer = &self.0.writer;
        if reader.room().is_none() && bytes as u64 > reader.left() {
            // Check first, because an append that finds no space for another segment would stop this manager.
            writer.look_for_room().await;
        }
        if !self.is_full() {
            return Room::Enough;
        }
        let mut last_check = self.0.last_check.lock().await;
        if last_check.is_none_or(|at| at.elapsed() >= SPACE_CHECK_INTERVAL) {
            writer.look_for_room().await;
            if reader.room().is_none() {
                self.restore_reserves();
            } else if self.0.reserves[0].release() {
                writer.look_for_room().await;
            }
            *last_check = Some(Instant::now());
        }
        let room = self.last_known_room();
        let is_full = room != Room::Enough;
        self.0.full.send_if_modified(|known| std::mem::replace(known, is_full) != is_full);
        room
    }

    /// How much may still be written, according to the last check.
    pub(crate) fn last_known_room(&self) -> Room {
        if self.is_full() { Room::Last(self.reader().left()) } else { Room::Enough }
    }

    /// Whether the disk is full, or a reserve is in use.
    pub(crate) fn is_full(&self) -> bool {
        self.reader().room().is_some() || !self.0.reserves.iter().all(|reserve| reserve.exists())
    }

    /// Wakes when a check finds the disk full, or with space again.
    pub(crate) fn fullness(&self) -> watch::Receiver<bool> {
        self.0.full.subscribe()
    }

    /// Creates the missing reserves.
    pub(crate) fn restore_reserves(&self) {
        self.0.reserves.iter().for_each(|reserve| reserve.restore());
    }

    /// Logs that this manager accepts no entries, at most once a minute.
    pub(crate) fn warn_full(&self) {
        let mut warned = self.0.warned.lock();
        if warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *warned = Some(Instant::now());
            tracing::warn!(
                "the disk of this manager is almost full: it accepts no changes until there is free space again"
            );
        }
    }

    /// Returns once this manager's disk has all entries up to `id` that openraft was told to be durable.
    pub(crate) async fn durable(&self, id: Option<LogId>) -> Result<(), AnyError> {
        self.wait_for_disk(|early| id.min(early.last) <= early.durable || is_planted("raft.unsynced-leader")).await
    }

    /// Returns once this manager's disk has written something within `limit`, or has nothing to write.
    pub(crate) async fn responsive(&self, limit: Duration) -> Result<(), AnyError> {
        self.wait_for_disk(|early| early.waits_since.is_none_or(|since| since.elapsed() < limit)).await
    }

    /// The error means that the disk has failed, or that the log is closed.
    async fn wait_for_disk(&self, is_done: impl Fn(&EarlyEntries) -> bool) -> Result<(), AnyError> {
        let mut early = self.0.early.subscribe();
        let reached = early.wait_for(|early| early.failure.is_some() || is_done(early)).await;
        reached.expect("this store owns the sender").check()
    }

    /// Call this once Raft has stopped. Writes the commit mark if the log lacks it, and that this manager leads. So the
    /// next start need not ask for either. Then closes the files.
    pub(crate) async fn close(&self) {
        let head = self.head();
        let vote = head.vote.filter(|vote| is_led_by(vote, self.0.me));
        let records: Vec<_> = vote.iter().map(|vote| Record::Vote(encode::vote(vote))).collect();
        if (head.committed_unwritten || vote.is_some()) && self.write(records).await.is_err() {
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

    /// Hands records to the writer; `done` is called once they are durable.
    fn submit(&self, mut records: Vec<Record>, done: impl FnOnce(Result<(), io::Error>) + Send + 'static) {
        let mut head = self.0.head.lock();
        if let Some(committed) = head.committed.filter(|_| head.committed_unwritten) {
            records.push(Record::Committed(encode::log_id(&committed)));
            head.committed_unwritten = false;
        }
        let timing = self.0.timing.clone();
        let began = Instant::now();
        let written = move |written: Result<(), LogError>| {
            timing.note_write(began.elapsed());
            done(written.map_err(io::Error::other));
        };
        // Submit under the lock, so that the records are in the order of the changes to `head`.
        self.0.writer.submit(records, Box::new(written));
    }

    async fn write(&self, records: Vec<Record>) -> Result<(), AnyError> {
        let (done, written) = oneshot::channel();
        self.submit(records, move |result| {
            // Ignore the result: the records are durable even if the caller stopped waiting.
            let _ = done.send(result);
        });
        match written.await {
            Ok(result) => result.map_err(|error| AnyError::new(&error)),
            Err(_) => Err(AnyError::error("the log's writer has stopped")),
        }
    }

    pub(crate) fn entries(&self, range: impl RangeBounds<u64>, bytes_max: usize) -> Result<Vec<Entry>, StorageError> {
        // Stops a leader whose disk has failed.
        self.0.early.borrow().check().map_err(StorageIoError::write_logs)?;
        let found = self.reader().read_limited(range, bytes_max);
        let found = found.map_err(|error| StorageIoError::read_logs(AnyError::new(&error)))?;
        let entries = found.into_iter().map(|entry| {
            encode::decode_entry(entry.term, entry.index, &entry.payload)
                .map_err(|error| StorageIoError::read_log_at_index(entry.index, AnyError::new(&error)).into())
        });
        entries.collect()
    }
}

fn is_led_by(vote: &Vote, raft_id: u64) -> bool {
    vote.committed && vote.leader_id.node_id == raft_id
}

/// The vote as it is on the disk while the manager `me` runs.
fn stored_vote(vote: &Vote, me: u64) -> Vote {
    Vote { committed: vote.committed && !is_led_by(vote, me), ..*vote }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<Entry>, StorageError>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.entries(range, usize::MAX)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, StorageError> {
        self.entries(start..end, BATCH_BYTES)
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
        let written = self.write(vec![Record::Vote(encode::vote(&stored_vote(vote, self.0.me)))]).await;
        written.map_err(|error| StorageIoError::write_vote(error).into())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, StorageError> {
        Ok(self.head().vote)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), StorageError> {
        let mut head = self.0.head.lock();
        head.committed_unwritten |= head.committed != committed;
        head.committed = committed;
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
        // Skip purged entries; a durable snapshot covers them.
        let head = self.head();
        let first = head.purged.map_or(0, |id| id.index + 1);
        let mut last = None;
        // Only the leader creates entries under its own vote. Raft's own entries are rare, and wait for the disk.
        let mut is_early = head.vote.is_some_and(|vote| is_led_by(&vote, self.0.me));
        let records = entries
            .into_iter()
            .filter(|entry| entry.log_id.index >= first)
            .map(|entry| {
                last = Some(entry.log_id);
                is_early &= matches!(entry.payload, EntryPayload::Normal(_));
                let payload = encode::entry(&entry).into();
                Record::Entry { term: entry.log_id.leader_id.term, index: entry.log_id.index, payload }
            })
            .collect();
        if is_early {
            self.0.early.send_modify(|early| {
                if early.waits_since.is_none() {
                    // Raft has waited for all other entries.
                    early.durable = head.last;
                    early.waits_since = Some(Instant::now());
                }
                early.last = last.or(early.last);
            });
            let early = Arc::clone(&self.0.early);
            self.submit(records, move |written| {
                early.send_modify(|early| match written {
                    Ok(()) => {
                        early.durable = last.or(early.durable);
                        early.waits_since = (early.durable < early.last).then(Instant::now);
                    }
                    Err(error) => early.failure = Some(error.to_string()),
                });
            });
            callback.log_io_completed(self.0.early.borrow().check().map_err(io::Error::other));
        } else {
            self.submit(records, move |written| callback.log_io_completed(written));
        }
        let mut head = self.0.head.lock();
        head.last = last.or(head.last);
        Ok(())
    }

    async fn truncate(&mut self, since: LogId) -> Result<(), StorageError> {
        let Head { purged, last, .. } = self.head();
        // The commit mark on the disk lags, so the last of them may have been confirmed.
        tracing::warn!(
            from = since.index,
            to = last.map(|id| id.index),
            "dropping entries that the leader does not have: they were never confirmed, unless a manager's disk was \
             restored"
        );
        let last = match since.index.checked_sub(1) {
            Some(before) => self.id_at(before)?.or(purged),
            None => None,
        };
        self.0.head.lock().last = last;
        let written = self.write(vec![Record::TruncateFrom(since.index)]).await;
        written.map_err(|error| StorageIoError::write_logs(error).into())
    }

    /// Purges entries once a durable snapshot covers them. openraft calls this as soon as it has *handed* a received
    /// snapshot to the state machine. If the purge became durable first, a crash would leave the manager with neither.
    ///
    /// The wait always ends: the state machine runs in its own task, which waits for nothing in Raft, and abandons its
    /// snapshots when it ends.
    async fn purge(&mut self, upto: LogId) -> Result<(), StorageError> {
        self.0.coverage.reaches(upto).await.map_err(StorageIoError::write_logs)?;
        {
            let mut head = self.0.head.lock();
            head.purged = head.purged.max(Some(upto));
            head.last = head.last.max(Some(upto));
        }
        let purged = Purged { index: upto.index, id: encode::log_id(&upto) };
        let written = self.write(vec![Record::PurgeUpTo(purged)]).await;
        written.map_err(|error| StorageIoError::write_logs(error).into())
    }
}
