//! Keeps an index of the log in memory: the position of every live entry, and the payloads of the newest ones. The
//! writer updates it, and readers look entries up in it.

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use crate::error::LogError;
use crate::frame::{self, ChainPosition};
use crate::record::{Marks, Record};
use crate::rekey::EpochUsage;
use crate::segment::Segment;
use crate::stats::{LogStats, SyncTimes};

/// The in-memory state that the log's writer shares with its readers. It includes entries that were submitted but are
/// not durable yet, because Raft must be able to read an entry while it is being written.
#[derive(Default)]
pub(crate) struct EntryIndex {
    /// The latest vote, commit mark and purge that were submitted, even if they are not on the disk yet. `Log::marks`
    /// has only those that are on the disk.
    pub(crate) marks: Marks,
    /// All entries that were neither purged nor truncated, in ascending order of their index.
    entries: VecDeque<IndexedEntry>,
    /// The payloads of the newest entries, as a cache. If there are N payloads, they belong to the last N elements of
    /// `entries`, in the same order.
    payloads: VecDeque<CachedPayload>,
    pub(crate) segments: BTreeMap<u64, Arc<Segment>>,
    pub(crate) cache_limit: usize,
    cached_bytes: usize,
    /// The id of the most recently submitted record. Ids are assigned consecutively.
    last_write_id: u64,
    pub(crate) stats: LogStats,
    pub(crate) epoch_usage: Vec<EpochUsage>,
    /// Whether the disk was too full to create the next segment ahead of time.
    ///
    /// While this is set, Raft entries may not use the last part of the current segment, so that votes and purges can
    /// still be written.
    pub(crate) is_low_on_space: bool,
    /// The number of bytes that are still available for entries in the current segment.
    pub(crate) current_segment_space: u64,
    /// How many bytes of Raft entries fit into the log's next segment file, or 0 if that file has not been created yet.
    pub(crate) next_segment_space: u64,
    pub(crate) sync_times: SyncTimes,
    /// The error that every write gets after the writer has failed or stopped.
    pub(crate) poisoned: Option<LogError>,
}

/// What the in-memory index stores for one Raft entry. Keep this type small, because there are thousands of entries.
pub(crate) struct IndexedEntry {
    pub(crate) index: u64,
    pub(crate) term: u64,
    /// Where the entry is stored, or `None` if it is not durable yet.
    pub(crate) disk_position: Option<RecordPosition>,
}

struct CachedPayload {
    /// The id of the write that submitted this payload. The Raft index alone would not identify it, because the same
    /// index can be written again after a truncation.
    write_id: u64,
    payload: Arc<[u8]>,
}

/// Where a durable record is stored, and what is needed to authenticate it when it is read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordPosition {
    pub(crate) segment: u64,
    pub(crate) offset: u32,
    /// The length of the record on disk, including its head and tag.
    pub(crate) len: u32,
    /// The state of the log's MAC chain just before this record. It is needed to decrypt and authenticate the record.
    pub(crate) chain_before: ChainPosition,
}

impl RecordPosition {
    pub(crate) fn new(segment: u64, offset: u64, len: usize, chain_before: ChainPosition) -> Self {
        const SMALL: &str = "segments and records are far smaller than 4 GiB";
        Self { segment, offset: offset.try_into().expect(SMALL), len: len.try_into().expect(SMALL), chain_before }
    }
}

impl EntryIndex {
    pub(crate) fn first_index(&self) -> Option<u64> {
        self.entries.front().map(|indexed| indexed.index)
    }

    pub(crate) fn last_index(&self) -> Option<u64> {
        self.entries.back().map(|indexed| indexed.index)
    }

    /// Iterates over the first live entry of each term, from the newest term to the oldest.
    pub(crate) fn term_starts(&self) -> impl Iterator<Item = &IndexedEntry> {
        let newest = self.term_start_before(self.entries.len());
        let starts = std::iter::successors(newest, |&start| self.term_start_before(start));
        starts.map(|start| &self.entries[start])
    }

    /// Returns the position of the first entry of the last term in `entries[..end]`, or `None` if that range is empty.
    fn term_start_before(&self, end: usize) -> Option<usize> {
        let last = end.checked_sub(1)?;
        let term = self.entries[last].term;
        // A binary search works because the terms of a Raft log never decrease. `min` keeps the result before `end`
        // even if they do, so that `term_starts` always ends.
        Some(self.entries.partition_point(|indexed| indexed.term < term).min(last))
    }

    /// Iterates over the live entries in a range of indices, each with its payload if that is cached.
    pub(crate) fn range(
        &self,
        range: impl RangeBounds<u64>,
    ) -> impl Iterator<Item = (&IndexedEntry, Option<&Arc<[u8]>>)> {
        let start = match range.start_bound() {
            Bound::Included(index) => self.first_position_from(*index),
            Bound::Excluded(index) => self.first_position_from(index.saturating_add(1)),
            Bound::Unbounded => 0,
        };
        self.entries
            .range(start..)
            .zip(start..)
            .take_while(move |(indexed, _)| range.contains(&indexed.index))
            .map(|(indexed, position)| (indexed, self.cached_payload(position).map(|cached| &cached.payload)))
    }

    /// Returns the position in `entries` of the first entry whose index is at least `index`.
    fn first_position_from(&self, index: u64) -> usize {
        self.entries.partition_point(|indexed| indexed.index < index)
    }

    /// Returns the payload of the entry at `position` in `entries`, if it is cached.
    fn cached_payload(&self, position: usize) -> Option<&CachedPayload> {
        let cache_position = position.checked_sub(self.uncached_count())?;
        self.payloads.get(cache_position)
    }

    /// Checks that the records can be appended: the log has not failed, no record is too large, and the indices of the
    /// entries ascend.
    pub(crate) fn check_appendable(&self, records: &[Record]) -> Result<(), LogError> {
        if let Some(error) = &self.poisoned {
            return Err(error.clone());
        }

        let purged_index = self.marks.purged.as_ref().map(|purged| purged.index);
        // Track the highest Raft index in use, as it will be after each record. `None` means that there is no entry,
        // and compares less than any index.
        let mut last_index = self.last_index().max(purged_index);
        for record in records {
            frame::check_len(record)?;
            match record {
                Record::Entry { index, .. } => {
                    if let Some(last) = last_index
                        && *index <= last
                    {
                        return Err(LogError::OutOfOrder { index: *index, last });
                    }
                    last_index = Some(*index);
                }
                Record::TruncateFrom(first_removed) => {
                    let last_kept = first_removed.checked_sub(1);
                    // A truncation does not make purged indices available again.
                    last_index = last_index.min(last_kept).max(purged_index);
                }
                Record::PurgeUpTo(purged) => last_index = last_index.max(Some(purged.index)),
                Record::Vote(_) | Record::Committed(_) => {}
            }
        }
        Ok(())
    }

    /// Makes a record visible to readers before it is durable. Returns the id of this write, which must be passed to
    /// [`EntryIndex::mark_durable`] later.
    pub(crate) fn stage(&mut self, record: &Record) -> u64 {
        self.last_write_id += 1;
        self.marks.apply(record); // remembers the latest vote, commit mark and purge
        match record {
            Record::Vote(_) | Record::Committed(_) => {}
            Record::Entry { term, index, payload } => {
                self.cached_bytes += payload.len();
                self.entries.push_back(IndexedEntry { index: *index, term: *term, disk_position: None });
                self.payloads.push_back(CachedPayload { write_id: self.last_write_id, payload: Arc::clone(payload) });
            }
            Record::TruncateFrom(index) => self.truncate_from(*index),
            Record::PurgeUpTo(purged) => self.purge_up_to(purged.index),
        }
        self.last_write_id
    }

    /// Removes the entries with this index or a higher one, and their cached payloads.
    fn truncate_from(&mut self, index: u64) {
        let remaining_entries = self.first_position_from(index);
        let removed_entries = self.entries.len() - remaining_entries;
        // The cached payloads belong to the newest entries, which are the ones that a truncation removes.
        let remaining_payloads = self.payloads.len().saturating_sub(removed_entries);
        self.entries.truncate(remaining_entries);
        self.drop_payloads(remaining_payloads..);
    }

    /// Removes the entries with this index or a lower one, and their cached payloads.
    fn purge_up_to(&mut self, index: u64) {
        let removed_entries = self.entries.partition_point(|indexed| indexed.index <= index);
        self.entries.drain(..removed_entries);
        self.entries.shrink_to(2 * self.entries.len());

        // Only the newest entries have a cached payload, so payloads beyond the number of remaining entries are purged.
        let removed_payloads = self.payloads.len().saturating_sub(self.entries.len());
        self.drop_payloads(..removed_payloads);
    }

    /// Records where an entry was stored, once it is durable. Does nothing for other kinds of record, or if the entry
    /// was removed or replaced while it was being written.
    pub(crate) fn mark_durable(&mut self, record: &Record, write_id: u64, disk_position: RecordPosition) {
        let Record::Entry { index, .. } = record else { return };
        let position = self.first_position_from(*index);
        // A payload stays in the cache until it is durable, so its write id shows whether the entry is still the same.
        if self.cached_payload(position).is_some_and(|cached| cached.write_id == write_id) {
            self.entries[position].disk_position = Some(disk_position);
        }
    }

    /// Drops the oldest payloads until the cache is within its limit. Stops at a payload that is not durable yet,
    /// because it could not be read back from the disk.
    pub(crate) fn evict_cached_payloads(&mut self) {
        while self.cached_bytes > self.cache_limit {
            let oldest_cached = self.entries.get(self.uncached_count());
            let is_durable = oldest_cached.is_some_and(|indexed| indexed.disk_position.is_some());
            if !is_durable {
                return;
            }
            self.drop_payloads(..1);
        }
    }

    /// Returns the number of entries whose payloads are only on the disk.
    fn uncached_count(&self) -> usize {
        self.entries.len() - self.payloads.len()
    }

    /// Removes the given range of `payloads` from the cache.
    fn drop_payloads(&mut self, range: impl RangeBounds<usize>) {
        let freed_bytes: usize = self.payloads.drain(range).map(|cached| cached.payload.len()).sum();
        self.cached_bytes -= freed_bytes;
    }
}
