//! Keeps the positions of all live entries in memory, and the newest payloads. The writer changes them, and readers use
//! them.

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use crate::error::LogError;
use crate::frame::{self, ChainPosition};
use crate::record::{HardState, Record};
use crate::rekey::EpochUse;
use crate::segment::Segment;
use crate::stats::{LogStats, SyncTimes};

/// Includes submitted entries that are not durable yet, because Raft must be able to read an entry while it is being
/// written.
#[derive(Default)]
pub(crate) struct EntryIndex {
    /// As submitted. The log's own marks are those on the disk.
    pub(crate) marks: HardState,
    /// Ascending by their index.
    entries: VecDeque<Slot>,
    /// Of the newest entries, oldest first.
    payloads: VecDeque<CachedPayload>,
    pub(crate) segments: BTreeMap<u64, Arc<Segment>>,
    pub(crate) cache_limit: usize,
    cached_bytes: usize,
    next_ticket: u64,
    pub(crate) stats: LogStats,
    pub(crate) uses: Vec<EpochUse>,
    /// Whether the next segment could not be created ahead of time. Then new entries are refused, while votes still
    /// fit.
    pub(crate) low_space: bool,
    /// Bytes that entries may still take in the current segment.
    pub(crate) room: u64,
    /// Bytes that entries may take in the next segment, if it is ready.
    pub(crate) next_room: u64,
    pub(crate) sync_times: SyncTimes,
    /// Set once the writer has failed.
    pub(crate) poisoned: Option<LogError>,
}

/// One live entry. There are thousands between two snapshots.
pub(crate) struct Slot {
    pub(crate) index: u64,
    pub(crate) term: u64,
    /// `None` if the entry is not durable yet.
    pub(crate) place: Option<RecordPosition>,
}

struct CachedPayload {
    /// Distinguishes this write of the index from a later one after a truncation.
    ticket: u64,
    payload: Arc<[u8]>,
}

/// The position of a durable entry, and the end of the chain before it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordPosition {
    pub(crate) segment: u64,
    pub(crate) offset: u32,
    /// Bytes of the whole frame.
    pub(crate) len: u32,
    pub(crate) before: ChainPosition,
}

impl RecordPosition {
    pub(crate) fn new(segment: u64, offset: u64, len: usize, before: ChainPosition) -> Self {
        const SMALL: &str = "segments and records are far smaller than 4 GiB";
        Self { segment, offset: offset.try_into().expect(SMALL), len: len.try_into().expect(SMALL), before }
    }
}

impl EntryIndex {
    pub(crate) fn first_index(&self) -> Option<u64> {
        self.entries.front().map(|slot| slot.index)
    }

    pub(crate) fn last_index(&self) -> Option<u64> {
        self.entries.back().map(|slot| slot.index)
    }

    /// The first live entry of each term, newest first. The terms of a Raft log never decrease.
    pub(crate) fn term_starts(&self) -> impl Iterator<Item = &Slot> {
        let start_of = |last: usize| self.entries.partition_point(|slot| slot.term < self.entries[last].term).min(last);
        let newest = self.entries.len().checked_sub(1).map(start_of);
        let starts = std::iter::successors(newest, move |start| start.checked_sub(1).map(start_of));
        starts.map(|start| &self.entries[start])
    }

    /// The live entries in a range, each with its payload if that is in memory.
    pub(crate) fn range(&self, range: impl RangeBounds<u64>) -> impl Iterator<Item = (&Slot, Option<&Arc<[u8]>>)> {
        let from = match range.start_bound() {
            Bound::Included(from) => self.place_of(*from),
            Bound::Excluded(before) => self.place_of(before.saturating_add(1)),
            Bound::Unbounded => 0,
        };
        let uncached = self.uncached();
        let payload = move |place: usize| self.payloads.get(place.checked_sub(uncached)?).map(|cached| &cached.payload);
        let found = self.entries.range(from..).zip(from..).map(move |(slot, place)| (slot, payload(place)));
        found.take_while(move |(slot, _)| range.contains(&slot.index))
    }

    /// The place of the first entry from this index on.
    fn place_of(&self, index: u64) -> usize {
        self.entries.partition_point(|slot| slot.index < index)
    }

    /// Checks whether the records may follow the existing ones in this order.
    pub(crate) fn check(&self, records: &[Record]) -> Result<(), LogError> {
        if let Some(error) = &self.poisoned {
            return Err(error.clone());
        }
        let floor = self.marks.purged.as_ref().map(|purged| purged.index);
        let mut last = self.last_index().max(floor);
        for record in records {
            frame::check_len(record)?;
            match record {
                Record::Entry { index, .. } => {
                    if let Some(last) = last.filter(|last| index <= last) {
                        return Err(LogError::OutOfOrder { index: *index, last });
                    }
                    last = Some(*index);
                }
                Record::TruncateFrom(index) => last = last.min(index.checked_sub(1)).max(floor),
                Record::PurgeUpTo(purged) => last = last.max(Some(purged.index)),
                Record::Vote(_) | Record::Committed(_) => {}
            }
        }
        Ok(())
    }

    /// Makes a record readable. Returns the ticket to pass to [`EntryIndex::mark_durable`] later.
    pub(crate) fn stage(&mut self, record: &Record) -> u64 {
        self.next_ticket += 1;
        self.marks.note(record);
        match record {
            Record::Vote(_) | Record::Committed(_) => {}
            Record::Entry { term, index, payload } => {
                self.cached_bytes += payload.len();
                self.entries.push_back(Slot { index: *index, term: *term, place: None });
                self.payloads.push_back(CachedPayload { ticket: self.next_ticket, payload: Arc::clone(payload) });
            }
            Record::TruncateFrom(index) => {
                let kept = self.place_of(*index);
                let payloads = self.payloads.len().saturating_sub(self.entries.len() - kept);
                self.entries.truncate(kept);
                self.forget(payloads..);
            }
            Record::PurgeUpTo(purged) => {
                self.entries.drain(..self.entries.partition_point(|slot| slot.index <= purged.index));
                self.entries.shrink_to(2 * self.entries.len());
                self.forget(..self.payloads.len().saturating_sub(self.entries.len()));
            }
        }
        self.next_ticket
    }

    /// Records the position of an entry that is durable now, unless it was replaced meanwhile.
    pub(crate) fn mark_durable(&mut self, record: &Record, ticket: u64, place: RecordPosition) {
        let Record::Entry { index, .. } = record else { return };
        let at = self.place_of(*index);
        let uncached = self.uncached();
        let written = at.checked_sub(uncached).and_then(|at| self.payloads.get(at));
        if written.is_some_and(|written| written.ticket == ticket) {
            self.entries[at].place = Some(place);
        }
    }

    /// Drops the oldest payloads from memory until the limit is met. Payloads that are not durable yet stay.
    pub(crate) fn evict(&mut self) {
        while self.cached_bytes > self.cache_limit {
            if self.entries.get(self.uncached()).is_none_or(|oldest| oldest.place.is_none()) {
                return;
            }
            self.forget(..1);
        }
    }

    /// The number of entries whose payloads are only on the disk.
    fn uncached(&self) -> usize {
        self.entries.len() - self.payloads.len()
    }

    fn forget(&mut self, payloads: impl RangeBounds<usize>) {
        self.cached_bytes -= self.payloads.drain(payloads).map(|cached| cached.payload.len()).sum::<usize>();
    }
}
