//! Starts the next segment when a batch does not fit, and removes segments that are no longer needed.

use std::io;
use std::sync::Arc;

use crate::disk::{Disk, DiskFile, create_zeros, remove_if_exists};
use crate::error::{LogError, is_no_space};
use crate::frame::FRAME_OVERHEAD;
use crate::log::{Log, StoredSegment};
use crate::record::{Purged, Record};
use crate::segment::{HEADER_LEN, Header, SEGMENTS, Segment};

/// After the log has failed to create the next segment's file, it writes this many batches before it tries again.
const RETRY_AFTER_BATCHES: u32 = 64;

/// A file for the next segment that has been filled with zeros and synced, but has no header yet.
///
/// Writing the zeros ahead of time has three benefits. Later syncs need not update the file's metadata. A write that a
/// crash interrupted can be recognized by the zeros that remain. And a full disk is noticed before any record is
/// accepted for the segment.
pub(crate) struct PreparedSegment {
    pub(crate) number: u64,
    pub(crate) size: u64,
    pub(crate) file: Arc<dyn DiskFile>,
}

/// Creates a durable file of zeros for segment `number`, replacing any file of that name. After a failure, it tries to
/// remove the file again.
pub(crate) fn prepare_segment(disk: &dyn Disk, number: u64, size: u64) -> io::Result<PreparedSegment> {
    let path = SEGMENTS.path(number);
    let file = create_zeros(disk, &path, size)?;
    if let Err(error) = disk.sync_dir(SEGMENTS.dir) {
        // Ignore a failure to clean up, because the first error is the one to report.
        let _ = disk.unlink(&path);
        return Err(error);
    }
    Ok(PreparedSegment { number, size, file })
}

impl Log {
    /// Starts a new segment unless the records fit into the current one.
    pub(crate) fn ensure_space(&mut self, records: &[&Record]) -> Result<(), LogError> {
        let batch_len: u64 = records.iter().copied().map(frame_len).sum();
        // The first batch of a segment also needs space for a copy of the latest vote, commit mark and purge.
        let marks_len: u64 = self.marks.records().iter().map(frame_len).sum();
        let write_len = if self.is_segment_empty() { marks_len + batch_len } else { batch_len };

        // If the disk is too full for another segment, Raft entries must leave the end of this one free. Votes and
        // purges can then still be written, and a purge is what frees disk space.
        let segment_size = self.current().segment.size;
        let has_entries = records.iter().any(|record| matches!(record, Record::Entry { .. }));
        let is_low_on_space = self.index.lock().is_low_on_space;
        let reserve = if has_entries && is_low_on_space { reserved_bytes(segment_size) } else { 0 };

        if self.write_offset + write_len + reserve <= segment_size {
            return Ok(());
        }
        self.start_next_segment(HEADER_LEN as u64 + marks_len + batch_len, self.options.segment_bytes)
    }

    /// Starts the next segment in the prepared file, if that has at least `min_size` bytes. Otherwise creates a file of
    /// `default_size` or `min_size` bytes, whichever is larger.
    pub(crate) fn start_next_segment(&mut self, min_size: u64, default_size: u64) -> Result<(), LogError> {
        let number = self.current().segment.number + 1;
        let prepared = match self.next_segment.take() {
            Some(prepared) if prepared.size >= min_size => prepared,
            _ => prepare_segment(&*self.disk, number, min_size.max(default_size))
                .map_err(|error| self.record_prepare_failure(number, error))?,
        };
        self.start_segment(prepared).map_err(|error| self.poison("beginning", number, error))?;

        self.batches_until_retry = 0;
        self.index.lock().is_low_on_space = false;
        self.update_segment_stats();
        Ok(())
    }

    /// Returns the error to report when the file for a new segment could not be created, and sets `is_low_on_space` if
    /// the disk was full. The log remains usable, because its existing segments are unchanged.
    fn record_prepare_failure(&self, segment: u64, error: io::Error) -> LogError {
        if is_no_space(&error) {
            self.index.lock().is_low_on_space = true;
            return LogError::NoSpace { segment };
        }
        LogError::Io { doing: "making", segment, source: Arc::new(error) }
    }

    /// Writes and syncs a header into a prepared file, which becomes the current segment.
    pub(crate) fn start_segment(&mut self, prepared: PreparedSegment) -> io::Result<()> {
        let mut id = [0; 16];
        self.random.fill(&mut id);
        let dek = self.keyring.dek();
        let header = Header {
            epoch: dek.epoch(),
            number: prepared.number,
            first_seq: self.mac_chain_end.seq + 1,
            id,
            chain_before: self.mac_chain_end.chain,
            size: prepared.size,
        };
        let segment = Segment::new(&self.identity, &dek, &header, prepared.file, prepared.size);

        let (header_bytes, header_mac) = header.encode(&self.identity, &segment.cipher);
        segment.file.write_at(0, &header_bytes)?;
        segment.file.sync()?;

        let segment = Arc::new(segment);
        self.index.lock().segments.insert(segment.number, Arc::clone(&segment));
        // The MAC chain that links the segment's records starts with the MAC of its header.
        self.mac_chain_end.chain = header_mac;
        self.write_offset = HEADER_LEN as u64;
        self.segments.push_back(StoredSegment { segment, max_entry_index: None, records: 0 });
        Ok(())
    }

    /// Does the work that can wait until a batch is acknowledged: removes unneeded segments, and prepares the next
    /// segment once the current one is half full or the disk is low on space. If preparing fails, it waits for
    /// [`RETRY_AFTER_BATCHES`] batches before it tries again.
    pub(crate) fn maintain_segments(&mut self) {
        if self.poisoned.is_some() {
            return;
        }
        self.remove_unneeded_segments();

        let is_half_full = self.write_offset > self.current().segment.size / 2;
        let is_low_on_space = self.index.lock().is_low_on_space;
        if self.next_segment.is_none() && (is_half_full || is_low_on_space) {
            if self.batches_until_retry > 0 {
                self.batches_until_retry -= 1;
            } else {
                self.prepare_next_segment();
            }
        }
    }

    /// Tries to create the file for the next segment ahead of time, and records whether the disk was too full for it.
    fn prepare_next_segment(&mut self) {
        let number = self.current().segment.number + 1;
        let prepared = prepare_segment(&*self.disk, number, self.options.segment_bytes);
        // Delay the next attempt, in case this one has failed. Starting a new segment cancels the delay.
        self.batches_until_retry = RETRY_AFTER_BATCHES;
        // Only a full disk matters here. Any other error is ignored for now; if it persists, it is reported when a
        // write needs the segment.
        self.index.lock().is_low_on_space = prepared.as_ref().is_err_and(is_no_space);
        self.next_segment = prepared.ok();
        self.update_segment_stats();
    }

    /// Removes unneeded segments, and then creates the next segment's file unless it exists. That attempt updates
    /// `is_low_on_space`, which tells readers whether the disk is full.
    pub(crate) fn probe_disk_space(&mut self) {
        if self.poisoned.is_some() {
            return;
        }
        self.remove_unneeded_segments();
        if self.next_segment.is_none() {
            self.prepare_next_segment();
        }
    }

    /// Deletes the segments before the oldest one that is still needed, but never the current segment.
    ///
    /// A segment stays in `self.segments` until its deletion has been synced, because after a crash the file could
    /// reappear and need its DEK. Errors are ignored, and the deletion is tried again after the next batch.
    pub(crate) fn remove_unneeded_segments(&mut self) {
        let mut removed_numbers = Vec::new();
        let older_segments = self.segments.iter().take(self.segments.len() - 1);
        for stored in older_segments {
            let number = stored.segment.number;
            if number >= self.marks.first_kept_segment || remove_if_exists(&*self.disk, &SEGMENTS.path(number)).is_err()
            {
                break;
            }
            removed_numbers.push(number);
        }
        if removed_numbers.is_empty() || self.disk.sync_dir(SEGMENTS.dir).is_err() {
            return;
        }

        self.segments.drain(..removed_numbers.len());
        self.index.lock().segments.retain(|number, _| !removed_numbers.contains(number));
        self.update_segment_stats();
    }

    /// If `record` is a purge, returns the number of the oldest segment that is still needed after it. For any other
    /// record, returns 0, which means that it releases no segments.
    pub(crate) fn oldest_segment_kept_by(&self, record: &Record) -> u64 {
        let Record::PurgeUpTo(purged) = record else { return 0 };
        self.oldest_needed_segment(Some(purged)).max(self.marks.first_kept_segment)
    }

    /// Returns the number of the oldest segment with an entry after `purged`, or of the current segment if there is
    /// no such entry. If `purged` is `None`, nothing has been purged, and any entry counts.
    pub(crate) fn oldest_needed_segment(&self, purged: Option<&Purged>) -> u64 {
        let purged_index = purged.map(|purged| purged.index);
        // `None` is less than any index, so a segment without entries never matches.
        let oldest_with_entries = self.segments.iter().find(|stored| stored.max_entry_index > purged_index);
        oldest_with_entries.unwrap_or(self.current()).segment.number
    }
}

/// Returns how many bytes at the end of a segment are reserved for votes and purges while the disk is full.
pub(crate) fn reserved_bytes(segment_size: u64) -> u64 {
    segment_size / 8
}

/// Returns how many bytes the record takes in a segment.
fn frame_len(record: &Record) -> u64 {
    (FRAME_OVERHEAD + record.plaintext_len()) as u64
}
