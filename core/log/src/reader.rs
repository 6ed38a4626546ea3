//! Reads entries from the cache in memory, or from their segment. Entries from a segment are authenticated each time.

use std::ops::RangeBounds;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::disk::read_exact_at;
use crate::entry_index::{EntryIndex, RecordPosition};
use crate::error::LogError;
use crate::frame;
use crate::record::{Purged, Record};
use crate::rekey::EpochUsage;
use crate::segment::Segment;
use crate::stats::LogStats;

/// One entry of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    pub index: u64,
    pub term: u64,
    pub payload: Arc<[u8]>,
}

/// Reads all entries that were submitted, even if they are not durable yet. Clones read the same log.
#[derive(Clone, Default)]
pub struct LogReader(pub(crate) Arc<Mutex<EntryIndex>>);

enum EntryLocation {
    InMemory(LogEntry),
    OnDisk { index: u64, segment: Arc<Segment>, position: RecordPosition },
}

impl LogReader {
    pub(crate) fn lock(&self) -> MutexGuard<'_, EntryIndex> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the existing entries in a range.
    pub fn read(&self, range: impl RangeBounds<u64>) -> Result<Vec<LogEntry>, LogError> {
        self.read_limited(range, usize::MAX)
    }

    /// Like [`LogReader::read`], but stops after `max_bytes` of payload. The first entry is always returned.
    pub fn read_limited(&self, range: impl RangeBounds<u64>, max_bytes: usize) -> Result<Vec<LogEntry>, LogError> {
        let mut entries = Vec::new();
        for location in self.locate_entries(range, max_bytes) {
            match location {
                EntryLocation::InMemory(entry) => entries.push(entry),
                EntryLocation::OnDisk { index, segment, position } => match read_entry(&segment, &position, index) {
                    Ok(entry) => entries.push(entry),
                    // A purge may have removed the entry and its segment since the lookup, which is not an error.
                    Err(_) if !self.contains(index) => {}
                    Err(error) => return Err(error),
                },
            }
        }
        Ok(entries)
    }

    /// Returns the first and the last index of the live entries, or `None` if there are no entries.
    pub fn bounds(&self) -> Option<(u64, u64)> {
        let index = self.lock();
        Some((index.first_index()?, index.last_index()?))
    }

    /// For each of the newest `max_terms` Raft terms, returns `(term, index)` of its oldest entry that is still in the
    /// log. The oldest term comes first.
    pub fn term_starts(&self, max_terms: usize) -> Vec<(u64, u64)> {
        let mut starts: Vec<_> =
            self.lock().term_starts().take(max_terms).map(|indexed| (indexed.term, indexed.index)).collect();
        starts.reverse();
        starts
    }

    pub fn vote(&self) -> Option<Vec<u8>> {
        self.lock().marks.vote.clone()
    }

    pub fn committed(&self) -> Option<Vec<u8>> {
        self.lock().marks.committed.clone()
    }

    pub fn purged(&self) -> Option<Purged> {
        self.lock().marks.purged.clone()
    }

    pub fn stats(&self) -> LogStats {
        let index = self.lock();
        let (fsync_p50_us, fsync_p99_us) = index.sync_times.percentiles();
        LogStats { fsync_p50_us, fsync_p99_us, ..index.stats }
    }

    /// Returns how much data is stored under each DEK, oldest epoch first.
    pub fn epoch_usage(&self) -> Vec<EpochUsage> {
        self.lock().epoch_usage.clone()
    }

    /// Returns whether a write has failed, so that the log accepts no further writes.
    pub fn has_failed(&self) -> bool {
        matches!(self.lock().poisoned, Some(LogError::Poisoned { .. }))
    }

    /// If the disk is too full for another segment, returns how many more bytes of entries fit into the current one.
    /// Returns `None` if the disk is not known to be full.
    ///
    /// Each entry also needs space for its frame's head and tag. If an append does not fit, the log accepts no further
    /// writes.
    pub fn space_left_on_full_disk(&self) -> Option<u64> {
        let index = self.lock();
        index.is_low_on_space.then_some(index.current_segment_space)
    }

    /// Returns how many bytes, including the overhead of each record, can be appended at once without needing more disk
    /// space.
    ///
    /// A larger append needs a new segment file. [`Writer::probe_disk_space`](crate::Writer::probe_disk_space) finds
    /// out whether the disk has space for one.
    pub fn preallocated_space(&self) -> u64 {
        let index = self.lock();
        index.current_segment_space.max(index.next_segment_space)
    }

    fn contains(&self, index: u64) -> bool {
        self.lock().range(index..=index).next().is_some()
    }

    /// Looks up where the entries in a range are, until their total size exceeds `max_bytes`. The first entry is always
    /// included. The caller reads the disk afterwards, so that the index is not locked during I/O.
    fn locate_entries(&self, range: impl RangeBounds<u64>, max_bytes: usize) -> Vec<EntryLocation> {
        let index = self.lock();
        let mut locations = Vec::new();
        let mut total_bytes = 0_usize;
        for (indexed, cached_payload) in index.range(range) {
            let (location, len) = if let Some(payload) = cached_payload {
                let entry = LogEntry { index: indexed.index, term: indexed.term, payload: Arc::clone(payload) };
                (EntryLocation::InMemory(entry), payload.len())
            } else if let Some(position) = indexed.disk_position
                && let Some(segment) = index.segments.get(&position.segment)
            {
                let segment = Arc::clone(segment);
                (EntryLocation::OnDisk { index: indexed.index, segment, position }, position.len as usize)
            } else {
                // The entry's segment has been removed.
                continue;
            };

            total_bytes = total_bytes.saturating_add(len);
            if total_bytes > max_bytes && !locations.is_empty() {
                break;
            }
            locations.push(location);
        }
        locations
    }
}

/// Reads and decrypts the record at `position`, and checks that it is the entry with this index.
fn read_entry(segment: &Segment, position: &RecordPosition, index: u64) -> Result<LogEntry, LogError> {
    let mut bytes = vec![0; position.len as usize];
    read_exact_at(&*segment.file, position.offset.into(), &mut bytes).map_err(|error| LogError::Io {
        doing: "reading",
        segment: segment.number,
        source: Arc::new(error),
    })?;

    if let Ok(frame) = frame::decrypt(&bytes, segment, &position.chain_before)
        && let Some(decoded) = Record::decode(frame.kind, &frame.plaintext)
        && let Some(Record::Entry { term, index: stored_index, payload }) = decoded.record
        && stored_index == index
    {
        return Ok(LogEntry { index, term, payload });
    }
    Err(LogError::Damaged { segment: segment.number, index })
}
