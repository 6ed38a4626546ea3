//! Appends records to the log, each batch with one write and one sync.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Instant;

use wardroom_keys::{Random, SharedKeyring};

use crate::Identity;
use crate::disk::{Disk, read_exact_at};
use crate::entry_index::RecordPosition;
use crate::error::{LogError, RecoverError, is_no_space};
use crate::frame::{self, BATCH_START, ChainPosition};
use crate::reader::LogReader;
use crate::record::{HardState, Record};
use crate::recover::{self, Cut};
use crate::segment::{HEADER_LEN, Segment, is_zero};
use crate::segment_rollover::{Prepared, reserved_bytes};

/// Sizes of a log.
#[derive(Clone, Copy, Debug)]
pub struct LogOptions {
    /// Bytes of a new segment. A larger batch gets a segment of its own size.
    pub segment_bytes: u64,
    /// Bytes of entry payloads kept in memory for readers.
    pub cache_bytes: usize,
}

impl Default for LogOptions {
    fn default() -> Self {
        // Small enough that three managers on one laptop start in milliseconds. Each new segment costs one extra sync.
        Self { segment_bytes: 4 << 20, cache_bytes: 512 << 10 }
    }
}

/// The log's only writer. Use it directly, or pass it to a [`crate::Writer`] for group commit.
pub struct Log {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) identity: Identity,
    pub(crate) keyring: Arc<SharedKeyring>,
    pub(crate) random: Arc<dyn Random>,
    pub(crate) options: LogOptions,
    pub(crate) index: LogReader,
    /// Oldest first; the last segment is written to.
    pub(crate) kept: VecDeque<StoredSegment>,
    /// End of the last record in the current segment.
    pub(crate) position: u64,
    pub(crate) link: ChainPosition,
    pub(crate) marks: HardState,
    pub(crate) next: Option<Prepared>,
    /// The number of batches to wait before the next attempt to create a segment on a full disk.
    pub(crate) batches_until_retry: u32,
    /// Whether syncs are measured. Simulations must not depend on real time.
    pub(crate) measure: bool,
    pub(crate) poisoned: Option<LogError>,
}

/// A segment on disk.
pub(crate) struct StoredSegment {
    pub(crate) segment: Arc<Segment>,
    /// The highest entry index that the segment may contain: the highest that was written to it and not truncated.
    pub(crate) max_index: Option<u64>,
    pub(crate) records: u64,
}

impl StoredSegment {
    /// Updates `max_index` for a record. A truncation also has to be passed to the earlier segments.
    pub(crate) fn note(&mut self, record: &Record) {
        match record {
            Record::Entry { index, .. } => self.max_index = self.max_index.max(Some(*index)),
            Record::TruncateFrom(index) => self.max_index = self.max_index.min(index.checked_sub(1)),
            _ => {}
        }
    }
}

/// A batch that is encrypted for its position, and not written yet.
pub(crate) struct Encrypted {
    bytes: Vec<u8>,
    link: ChainPosition,
    places: Vec<RecordPosition>,
}

impl Log {
    /// Opens the log under `log/` of the disk, or creates one if there is none.
    ///
    /// A batch that a power cut interrupted is removed and returned. Any other damage causes an error, and changes
    /// nothing.
    pub fn open(
        disk: Arc<dyn Disk>,
        identity: Identity,
        keyring: Arc<SharedKeyring>,
        random: Arc<dyn Random>,
        options: LogOptions,
    ) -> Result<(Self, Option<Cut>), RecoverError> {
        recover::open(disk, identity, keyring, random, options)
    }

    /// Returns a reader of this log, for any thread.
    pub fn reader(&self) -> LogReader {
        self.index.clone()
    }

    /// Appends the records in order. They are durable on return, unless an error is returned.
    pub fn append(&mut self, records: &[Record]) -> Result<(), LogError> {
        self.index.lock().check(records)?;
        let places = self.write(&records.iter().collect::<Vec<_>>())?;
        {
            let mut index = self.index.lock();
            for (record, place) in records.iter().zip(places) {
                let ticket = index.stage(record);
                index.mark_durable(record, ticket, place);
            }
            index.evict();
        }
        self.tidy();
        Ok(())
    }

    /// Makes the records durable with one write and one sync. On an error the log is poisoned, or nothing has changed
    /// ([`LogError::NoSpace`]). Returns the position of each record.
    pub(crate) fn write(&mut self, records: &[&Record]) -> Result<Vec<RecordPosition>, LogError> {
        if let Some(error) = &self.poisoned {
            return Err(error.clone());
        }
        if records.is_empty() {
            return Ok(Vec::new());
        }
        self.make_room(records)?;
        let marks = if self.is_at_head() { self.marks.records() } else { Vec::new() };
        let all = marks.iter().chain(records.iter().copied());
        let encrypted = self.encrypt(all.map(|record| (record.kind(), record.encode(self.keep_from(record)))));
        let mut places = self.put(encrypted)?;
        places.drain(..marks.len()); // keep the positions of the caller's records
        for record in records {
            self.marks.keep(self.keep_from(record));
            self.marks.note(record);
            self.note_kept(record);
        }
        self.index.lock().stats.records += records.len() as u64;
        Ok(places)
    }

    pub(crate) fn current(&self) -> &StoredSegment {
        self.kept.back().expect("a log has a current segment")
    }

    /// Updates `max_index` of the segments: an entry changes only the current one, and a truncation changes all.
    pub(crate) fn note_kept(&mut self, record: &Record) {
        let affected = if matches!(record, Record::TruncateFrom(_)) { self.kept.len() } else { 1 };
        self.kept.iter_mut().rev().take(affected).for_each(|kept| kept.note(record));
    }

    /// Whether the current segment has no records yet.
    pub(crate) fn is_at_head(&self) -> bool {
        self.position == HEADER_LEN as u64
    }

    /// Writes an encrypted batch and makes it durable. Returns the position of each record.
    pub(crate) fn put(&mut self, encrypted: Encrypted) -> Result<Vec<RecordPosition>, LogError> {
        let segment = Arc::clone(&self.current().segment);
        let began = self.measure.then(Instant::now);
        if let Err(error) = segment.file.write_at(self.position, &encrypted.bytes) {
            return Err(self.write_failed(&segment, encrypted.bytes.len(), error));
        }
        segment.file.sync().map_err(|error| self.poison("syncing", segment.number, error))?;
        let bytes = encrypted.bytes.len() as u64;
        let records = encrypted.places.len() as u64;
        self.position += bytes;
        self.link = encrypted.link;
        let current = self.kept.back_mut().expect("a log has a current segment");
        current.records += records;
        let mut index = self.index.lock();
        index.stats.appends += 1;
        index.stats.bytes += bytes;
        index.room = index.room.saturating_sub(bytes);
        if let Some(current) = index.uses.last_mut() {
            current.bytes += bytes;
            current.records += records;
        }
        if let Some(began) = began {
            index.sync_times.add(began.elapsed());
        }
        Ok(encrypted.places)
    }

    /// Encrypts kinds and plaintexts as one batch for the current position.
    pub(crate) fn encrypt(&self, batch: impl Iterator<Item = (u8, Vec<u8>)>) -> Encrypted {
        let segment = &self.current().segment;
        let mut out = Encrypted { bytes: Vec::new(), link: self.link, places: Vec::new() };
        for (kind, plain) in batch {
            let flag = if out.bytes.is_empty() { BATCH_START } else { 0 };
            let before = out.link;
            let start = out.bytes.len();
            frame::encrypt(&mut out.bytes, segment, &mut out.link, kind | flag, &plain, &*self.random);
            let offset = self.position + start as u64;
            let len = out.bytes.len() - start;
            out.places.push(RecordPosition::new(segment.number, offset, len, before));
        }
        out
    }

    /// A failed write poisons the log, unless the disk was full and it is certain that nothing of the batch was
    /// written.
    fn write_failed(&mut self, segment: &Segment, len: usize, error: io::Error) -> LogError {
        let mut behind = vec![0; len];
        let untouched = is_no_space(&error)
            && read_exact_at(&*segment.file, self.position, &mut behind).is_ok()
            && is_zero(&behind);
        if untouched {
            return LogError::NoSpace { segment: segment.number };
        }
        self.poison("writing", segment.number, error)
    }

    pub(crate) fn poison(&mut self, doing: &'static str, segment: u64, error: io::Error) -> LogError {
        let error = LogError::Io { doing, segment, source: Arc::new(error) };
        self.poisoned = Some(error.poison());
        self.index.lock().poisoned.get_or_insert(error.poison());
        error
    }

    /// Computes the figures of all segments, after one was added or removed. [`Self::put`] adds the size of each batch.
    pub(crate) fn count_segments(&self) {
        let mut index = self.index.lock();
        index.stats.segments = self.kept.len() as u64;
        let full: u64 = self.kept.iter().rev().skip(1).map(|kept| kept.segment.size).sum();
        index.stats.bytes = full + self.position;
        index.uses = self.uses();
        let room = |size: u64, position: u64| size.saturating_sub(position + reserved_bytes(size));
        index.room = room(self.current().segment.size, self.position);
        index.next_room = self.next.as_ref().map_or(0, |next| room(next.size, HEADER_LEN as u64));
    }
}
