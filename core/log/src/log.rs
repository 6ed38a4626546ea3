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
use crate::record::{Marks, Record};
use crate::recover::{self, ErasedBatch};
use crate::segment::{HEADER_LEN, Segment, is_zero};
use crate::segment_rollover::{PreparedSegment, reserved_bytes};

/// The sizes of a log's segments and of its cache.
#[derive(Clone, Copy, Debug)]
pub struct LogOptions {
    /// The size of a new segment in bytes. A larger batch gets a segment that is just large enough for it.
    pub segment_bytes: u64,
    /// How many bytes of entry payloads are cached in memory for readers.
    pub cache_bytes: usize,
}

impl Default for LogOptions {
    fn default() -> Self {
        // Segments are small, so that three managers on one laptop start in milliseconds. Smaller ones would slow down
        // writes, because each new segment costs an extra sync.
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
    /// The segments on disk, oldest first. The last one is the current segment, to which records are appended.
    pub(crate) segments: VecDeque<StoredSegment>,
    /// The offset in the current segment at which the next record is written.
    pub(crate) write_offset: u64,
    pub(crate) mac_chain_end: ChainPosition,
    /// The latest vote, commit mark and purge that have been written to the disk.
    pub(crate) marks: Marks,
    /// The file for the next segment, if it has been created ahead of time.
    pub(crate) next_segment: Option<PreparedSegment>,
    /// How many more batches to write before trying again to create the next segment ahead of time. This avoids trying
    /// after every batch while the disk is full.
    pub(crate) batches_until_retry: u32,
    /// Whether the duration of syncs is measured. It is off in simulations, which must not depend on real time.
    pub(crate) measures_sync_time: bool,
    /// The error that every write gets after a write or sync has failed.
    pub(crate) poisoned: Option<LogError>,
}

/// A segment on disk, with a summary of its records.
pub(crate) struct StoredSegment {
    pub(crate) segment: Arc<Segment>,
    /// The highest entry index that was written to the segment and not truncated, or `None` if there is none.
    pub(crate) max_entry_index: Option<u64>,
    pub(crate) records: u64,
}

impl StoredSegment {
    /// Updates `max_entry_index` for a record that has been written: an entry raises it, and a truncation may lower it.
    fn update_max_entry_index(&mut self, record: &Record) {
        match record {
            Record::Entry { index, .. } => self.max_entry_index = self.max_entry_index.max(Some(*index)),
            Record::TruncateFrom(first_removed) => {
                let last_kept = first_removed.checked_sub(1);
                self.max_entry_index = self.max_entry_index.min(last_kept);
            }
            Record::Vote(_) | Record::PurgeUpTo(_) | Record::Committed(_) => {}
        }
    }
}

/// A batch of records that is encrypted for the current end of the log, but not written yet.
pub(crate) struct EncryptedBatch {
    bytes: Vec<u8>,
    mac_chain_end: ChainPosition,
    positions: Vec<RecordPosition>,
}

impl Log {
    /// Opens the log under `log/` of the disk, or creates one if there is none.
    ///
    /// If a power cut interrupted the last batch, that batch is erased from its first invalid record on, and the erased
    /// range is returned. Any other damage causes an error, and no record is changed.
    pub fn open(
        disk: Arc<dyn Disk>,
        identity: Identity,
        keyring: Arc<SharedKeyring>,
        random: Arc<dyn Random>,
        options: LogOptions,
    ) -> Result<(Self, Option<ErasedBatch>), RecoverError> {
        recover::open(disk, identity, keyring, random, options)
    }

    /// Returns a reader of this log, which can be used from any thread.
    pub fn reader(&self) -> LogReader {
        self.index.clone()
    }

    /// Appends the records in order, and makes them durable and visible to readers. Afterwards it removes unneeded
    /// segments, and prepares the next one if that is due.
    pub fn append(&mut self, records: &[Record]) -> Result<(), LogError> {
        self.index.lock().check_appendable(records)?;
        let positions = self.write(&records.iter().collect::<Vec<_>>())?;
        {
            let mut index = self.index.lock();
            for (record, position) in records.iter().zip(positions) {
                let write_id = index.stage(record);
                index.mark_durable(record, write_id, position);
            }
            index.evict_cached_payloads();
        }
        self.maintain_segments();
        Ok(())
    }

    /// Makes the records durable with one write and one sync, and returns the position of each.
    ///
    /// If the write or the sync fails, the log is poisoned, which means that all later writes fail too. The exception
    /// is [`LogError::NoSpace`], after which nothing was written and the log remains usable.
    pub(crate) fn write(&mut self, records: &[&Record]) -> Result<Vec<RecordPosition>, LogError> {
        if let Some(error) = &self.poisoned {
            return Err(error.clone());
        }
        if records.is_empty() {
            return Ok(Vec::new());
        }
        self.ensure_space(records)?;

        // The first batch of a segment starts with a copy of the latest vote, commit mark and purge. Older segments can
        // then be removed without losing them.
        let marks = if self.is_segment_empty() { self.marks.records() } else { Vec::new() };
        let marks_and_records = marks.iter().chain(records.iter().copied());
        let plaintexts = marks_and_records.map(|record| {
            // A purge also stores which segments are still needed after it. Other records ignore this number.
            let first_kept_segment = self.oldest_segment_kept_by(record);
            (record.kind(), record.encode(first_kept_segment))
        });
        let batch = self.encrypt_batch(plaintexts);
        let mut positions = self.write_batch(batch)?;
        // Drop the positions of those copies, so that the result has one position for each of `records`.
        positions.drain(..marks.len());

        for record in records {
            self.marks.release_segments_before(self.oldest_segment_kept_by(record));
            self.marks.apply(record);
            self.update_max_entry_indices(record);
        }
        self.index.lock().stats.records += records.len() as u64;
        Ok(positions)
    }

    /// Returns the segment to which records are appended.
    pub(crate) fn current(&self) -> &StoredSegment {
        self.segments.back().expect("a log has a current segment")
    }

    /// Updates `max_entry_index` of the segments that `record` affects. A truncation affects all segments, and any
    /// other record only the current one.
    pub(crate) fn update_max_entry_indices(&mut self, record: &Record) {
        if matches!(record, Record::TruncateFrom(_)) {
            for stored in &mut self.segments {
                stored.update_max_entry_index(record);
            }
        } else if let Some(current) = self.segments.back_mut() {
            current.update_max_entry_index(record);
        }
    }

    /// Returns whether the current segment has no records yet.
    pub(crate) fn is_segment_empty(&self) -> bool {
        self.write_offset == HEADER_LEN as u64
    }

    /// Writes an encrypted batch, syncs it and updates the statistics. Returns the position of each record.
    pub(crate) fn write_batch(&mut self, batch: EncryptedBatch) -> Result<Vec<RecordPosition>, LogError> {
        let segment = Arc::clone(&self.current().segment);
        let started_at = self.measures_sync_time.then(Instant::now);
        if let Err(error) = segment.file.write_at(self.write_offset, &batch.bytes) {
            return Err(self.poison_unless_nothing_written(&segment, batch.bytes.len(), error));
        }
        segment.file.sync().map_err(|error| self.poison("syncing", segment.number, error))?;

        let byte_count = batch.bytes.len() as u64;
        let record_count = batch.positions.len() as u64;
        self.write_offset += byte_count;
        self.mac_chain_end = batch.mac_chain_end;
        let current = self.segments.back_mut().expect("a log has a current segment");
        current.records += record_count;

        let mut index = self.index.lock();
        index.stats.appends += 1;
        index.stats.bytes += byte_count;
        index.current_segment_space = index.current_segment_space.saturating_sub(byte_count);
        if let Some(current_epoch_usage) = index.epoch_usage.last_mut() {
            current_epoch_usage.bytes += byte_count;
            current_epoch_usage.records += record_count;
        }
        if let Some(started_at) = started_at {
            index.sync_times.add(started_at.elapsed());
        }
        Ok(batch.positions)
    }

    /// Encrypts records, each given as its kind and its plaintext, into one batch for the current end of the log.
    pub(crate) fn encrypt_batch(&self, records: impl Iterator<Item = (u8, Vec<u8>)>) -> EncryptedBatch {
        let segment = &self.current().segment;
        let mut batch = EncryptedBatch { bytes: Vec::new(), mac_chain_end: self.mac_chain_end, positions: Vec::new() };
        for (kind, plaintext) in records {
            let kind = if batch.bytes.is_empty() { kind | BATCH_START } else { kind };
            let chain_before = batch.mac_chain_end;
            let start = batch.bytes.len();
            frame::encrypt(&mut batch.bytes, segment, &mut batch.mac_chain_end, kind, &plaintext, &*self.random);

            let offset = self.write_offset + start as u64;
            let len = batch.bytes.len() - start;
            batch.positions.push(RecordPosition::new(segment.number, offset, len, chain_before));
        }
        batch
    }

    /// Returns the error to report after a write of `len` bytes has failed.
    ///
    /// It also makes all later writes fail, because part of the batch may be on the disk. The log remains usable only
    /// if the disk was full, and reading the bytes back shows that they are still zeros.
    fn poison_unless_nothing_written(&mut self, segment: &Segment, len: usize, error: io::Error) -> LogError {
        let mut bytes_on_disk = vec![0; len];
        let nothing_was_written = is_no_space(&error)
            && read_exact_at(&*segment.file, self.write_offset, &mut bytes_on_disk).is_ok()
            && is_zero(&bytes_on_disk);
        if nothing_was_written {
            return LogError::NoSpace { segment: segment.number };
        }
        self.poison("writing", segment.number, error)
    }

    /// Makes all later writes fail after an I/O error, and returns the error to report for the current write.
    pub(crate) fn poison(&mut self, doing: &'static str, segment: u64, error: io::Error) -> LogError {
        let error = LogError::Io { doing, segment, source: Arc::new(error) };
        self.poisoned = Some(error.to_poisoned());
        self.index.lock().poisoned.get_or_insert(error.to_poisoned());
        error
    }

    /// Recomputes the log's size and free space, and publishes them to readers. Call it after a segment was added or
    /// removed.
    pub(crate) fn update_segment_stats(&self) {
        let mut index = self.index.lock();
        index.stats.segments = self.segments.len() as u64;
        let older_segments = self.segments.iter().rev().skip(1);
        let older_bytes: u64 = older_segments.map(|stored| stored.segment.size).sum();
        index.stats.bytes = older_bytes + self.write_offset;
        index.epoch_usage = self.epoch_usage();

        index.current_segment_space = space_for_entries(self.current().segment.size, self.write_offset);
        index.next_segment_space = match &self.next_segment {
            Some(next) => space_for_entries(next.size, HEADER_LEN as u64),
            None => 0,
        };
    }
}

/// Returns how many bytes a segment has left for Raft entries after `offset`. The end of the segment does not count,
/// because it is reserved for votes and purges in case the disk is full.
fn space_for_entries(segment_size: u64, offset: u64) -> u64 {
    segment_size.saturating_sub(offset + reserved_bytes(segment_size))
}
