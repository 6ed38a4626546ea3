//! Continues the log in a new segment under a new key, and removes old segments without live entries.

use crate::error::LogError;
use crate::frame::FRAME_OVERHEAD;
use crate::log::Log;
use crate::record::KEEP;
use crate::segment::HEADER_LEN;

/// The size of the first segment under a new DEK, unless a file was already prepared. It is small, because writes have
/// to wait while it is created.
const REKEY_SEGMENT_BYTES: u64 = 256 << 10;

/// The result of [`Log::start_segment_under_new_key`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rekeyed {
    /// The epoch of the DEK that encrypts all later records.
    pub epoch: u32,
    /// The highest entry index that is still stored under an older DEK, or `None` if there is none. Once the log is
    /// purged up to this index, only the new DEK is needed.
    pub last_index_under_old_key: Option<u64>,
}

/// How much of the log is stored under the DEK of one epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochUsage {
    pub epoch: u32,
    pub segments: u64,
    /// The total size of the log segments that are encrypted under this epoch's key. The segment that is being appended
    /// to counts only as far as it has been written.
    pub bytes: u64,
    pub records: u64,
}

impl Log {
    /// Switches the log to the keyring's newest DEK by starting a new segment, unless the current segment already uses
    /// that DEK. Older segments without live entries are removed at once, and the others after a purge.
    ///
    /// This costs two writes and two syncs: one for the new segment's header, and one for its first records. It is safe
    /// to repeat after a crash.
    pub fn start_segment_under_new_key(&mut self) -> Result<Rekeyed, LogError> {
        if let Some(error) = &self.poisoned {
            return Err(error.clone());
        }

        let epoch = self.keyring.dek().epoch();
        if self.current().segment.epoch != epoch {
            let min_size = HEADER_LEN as u64 + self.keep_batch_len();
            self.start_next_segment(min_size, REKEY_SEGMENT_BYTES.min(self.options.segment_bytes))?;
        }

        let has_old_segments = self.segments.iter().any(|stored| stored.segment.epoch != epoch);
        let can_remove_more = self.oldest_needed_segment(self.marks.purged.as_ref()) > self.marks.first_kept_segment;
        // A segment may be removed only after the log has recorded that it is no longer needed. `write_keep_batch` does
        // that. It also copies the latest vote, commit mark and purge under the new DEK, which an empty segment lacks.
        if has_old_segments && (self.is_segment_empty() || can_remove_more) {
            self.write_keep_batch()?;
        }
        self.remove_unneeded_segments();

        let old_segments = self.segments.iter().filter(|stored| stored.segment.epoch != epoch);
        Ok(Rekeyed { epoch, last_index_under_old_key: old_segments.filter_map(|stored| stored.max_entry_index).max() })
    }

    /// Writes a record that says which segment is the oldest one still needed, so that older segments can be removed.
    ///
    /// The latest vote, commit mark and purge may exist only in those older segments, so the batch starts with copies
    /// of them. The new record comes last, so that it cannot survive a crash without the copies.
    fn write_keep_batch(&mut self) -> Result<(), LogError> {
        let batch_len = self.keep_batch_len();
        if self.write_offset + batch_len > self.current().segment.size {
            self.start_next_segment(HEADER_LEN as u64 + batch_len, self.options.segment_bytes)?;
        }

        let first_kept_segment =
            self.oldest_needed_segment(self.marks.purged.as_ref()).max(self.marks.first_kept_segment);
        let marks = self.marks.records();
        let encoded_marks = marks.iter().map(|mark| (mark.kind(), mark.encode(first_kept_segment)));
        let keep_record = (KEEP, first_kept_segment.to_le_bytes().to_vec());
        let batch = self.encrypt_batch(encoded_marks.chain([keep_record]));
        self.write_batch(batch)?;
        self.marks.release_segments_before(first_kept_segment);
        Ok(())
    }

    /// Returns how many bytes [`Self::write_keep_batch`] would write: copies of the latest vote, commit mark and purge
    /// (the marks), and a "keep" record with the number of the oldest segment that is still needed.
    fn keep_batch_len(&self) -> u64 {
        let marks_len: usize = self.marks.records().iter().map(|mark| FRAME_OVERHEAD + mark.plaintext_len()).sum();
        let keep_record_len = FRAME_OVERHEAD + size_of::<u64>();
        (marks_len + keep_record_len) as u64
    }

    /// Sums up the segments of each DEK epoch, oldest epoch first. The segments of one epoch are always consecutive.
    pub(crate) fn epoch_usage(&self) -> Vec<EpochUsage> {
        let mut by_epoch: Vec<EpochUsage> = Vec::new();
        for stored in &self.segments {
            let is_current = stored.segment.number == self.current().segment.number;
            let bytes = if is_current { self.write_offset } else { stored.segment.size };
            if let Some(usage) = by_epoch.last_mut()
                && usage.epoch == stored.segment.epoch
            {
                usage.segments += 1;
                usage.bytes += bytes;
                usage.records += stored.records;
            } else {
                by_epoch.push(EpochUsage { epoch: stored.segment.epoch, segments: 1, bytes, records: stored.records });
            }
        }
        by_epoch
    }
}
