//! Reads entries from memory, or from their segment, where they are authenticated again.

use std::ops::RangeBounds;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::disk::read_exact_at;
use crate::entry_index::{EntryIndex, RecordPosition};
use crate::error::LogError;
use crate::frame;
use crate::record::{Decoded, Purged, Record};
use crate::rekey::EpochUse;
use crate::segment::Segment;
use crate::stats::LogStats;

/// One entry of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    pub index: u64,
    pub term: u64,
    pub payload: Arc<[u8]>,
}

/// Reads all submitted entries, durable or not. Clones read the same log, which one writer changes.
#[derive(Clone, Default)]
pub struct LogReader(pub(crate) Arc<Mutex<EntryIndex>>);

enum EntryLocation {
    InMemory(LogEntry),
    OnDisk { index: u64, segment: Arc<Segment>, place: RecordPosition },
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
        let mut out = Vec::new();
        for found in self.find(range, max_bytes) {
            match found {
                EntryLocation::InMemory(entry) => out.push(entry),
                EntryLocation::OnDisk { index, segment, place } => match read_entry(&segment, &place, index) {
                    Ok(entry) => out.push(entry),
                    // A purge may remove the segment between the lookup and the read. Then the entry no longer exists
                    // either.
                    Err(_) if self.lock().range(index..=index).next().is_none() => {}
                    Err(error) => return Err(error),
                },
            }
        }
        Ok(out)
    }

    /// First and last index of the live entries.
    pub fn bounds(&self) -> Option<(u64, u64)> {
        let index = self.lock();
        Some((index.first_index()?, index.last_index()?))
    }

    /// The term and the first live index of at most `most` of the newest terms, oldest first.
    pub fn term_starts(&self, most: usize) -> Vec<(u64, u64)> {
        let mut starts: Vec<_> = self.lock().term_starts().take(most).map(|slot| (slot.term, slot.index)).collect();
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

    /// What is stored on the disk under each DEK, oldest epoch first.
    pub fn uses(&self) -> Vec<EpochUse> {
        self.lock().uses.clone()
    }

    /// Whether a write has failed in a way after which the log accepts no other.
    pub fn has_failed(&self) -> bool {
        matches!(self.lock().poisoned, Some(LogError::Poisoned { .. }))
    }

    /// `None` while the disk has space for another segment. Otherwise the bytes that entries may still take, including
    /// their overhead. An append that does not fit closes the log.
    pub fn room(&self) -> Option<u64> {
        let index = self.lock();
        index.low_space.then_some(index.room)
    }

    /// The largest append for which the log has space already, including the overhead of its entries. A larger one
    /// needs another segment. Only [`Writer::look_for_room`](crate::Writer::look_for_room) checks reliably whether that
    /// can be created.
    pub fn left(&self) -> u64 {
        let index = self.lock();
        index.room.max(index.next_room)
    }

    fn find(&self, range: impl RangeBounds<u64>, max_bytes: usize) -> Vec<EntryLocation> {
        let index = self.lock();
        let mut found = Vec::new();
        let mut bytes = 0_usize;
        for (slot, payload) in index.range(range) {
            let (item, len) = match (payload, slot.place) {
                (Some(payload), _) => {
                    let entry = LogEntry { index: slot.index, term: slot.term, payload: Arc::clone(payload) };
                    (EntryLocation::InMemory(entry), payload.len())
                }
                (None, Some(place)) => {
                    let Some(segment) = index.segments.get(&place.segment) else {
                        continue;
                    };
                    let segment = Arc::clone(segment);
                    (EntryLocation::OnDisk { index: slot.index, segment, place }, place.len as usize)
                }
                (None, None) => continue, // impossible: a payload stays in memory until it is durable
            };
            bytes = bytes.saturating_add(len);
            if bytes > max_bytes && !found.is_empty() {
                break;
            }
            found.push(item);
        }
        found
    }
}

fn read_entry(segment: &Segment, place: &RecordPosition, index: u64) -> Result<LogEntry, LogError> {
    let mut bytes = vec![0; place.len as usize];
    read_exact_at(&*segment.file, place.offset.into(), &mut bytes).map_err(|error| LogError::Io {
        doing: "reading",
        segment: segment.number,
        source: Arc::new(error),
    })?;
    let damaged = || LogError::Damaged { segment: segment.number, index };
    let framed = frame::open(&bytes, segment, &place.before).map_err(|_| damaged())?;
    match Record::decode(framed.kind, &framed.plain) {
        Some(Decoded { record: Some(Record::Entry { term, index: found, payload }), .. }) if found == index => {
            Ok(LogEntry { index, term, payload })
        }
        _ => Err(damaged()),
    }
}
