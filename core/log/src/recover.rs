//! Reads the log when it is opened. An unfinished last batch is erased, and any other damage is reported as an error.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use wardroom_keys::{Random, SharedKeyring};

use crate::Identity;
use crate::disk::{Disk, DiskFile, overwrite_with_zeros, read_exact_at, remove_if_exists};
use crate::entry_index::RecordPosition;
use crate::error::{Damage, RecoverError};
use crate::frame::{self, ChainPosition};
use crate::log::{Log, LogOptions, StoredSegment};
use crate::reader::LogReader;
use crate::record::{Decoded, Marks, Record};
use crate::segment::{HEADER_LEN, Header, SEGMENTS, Segment, has_valid_id_lengths, is_zero};
use crate::segment_rollover::{PreparedSegment, prepare_segment};
use crate::torn_write::{ExpectedRecord, Tail, classify_tail};

/// The largest segment file that is read into memory. Real segments are far smaller.
const SEGMENT_BYTES_MAX: u64 = 256 << 20;

/// The size of a new log's first segment. It is small, because a new manager has to wait while it is filled with zeros.
/// Later segments are created ahead of time.
const FIRST_SEGMENT_BYTES: u64 = 1 << 20;

/// The location of an unfinished batch that recovery has overwritten with zeros. The batch was never acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ErasedBatch {
    pub segment: u64,
    pub offset: u64,
    pub bytes: u64,
}

/// The raw content of a segment file.
struct SegmentOnDisk {
    number: u64,
    file: Arc<dyn DiskFile>,
    bytes: Vec<u8>,
}

impl SegmentOnDisk {
    fn header(&self) -> Option<&[u8; HEADER_LEN]> {
        self.bytes.first_chunk()
    }

    fn damaged(&self, offset: u64, why: Damage) -> RecoverError {
        RecoverError::Damaged { segment: self.number, offset, why }
    }
}

/// A batch whose write was interrupted by a crash.
struct TornBatch {
    segment: SegmentOnDisk,
    /// The offset just after the last nonzero byte of the batch.
    end: usize,
}

/// Returns a function for `map_err` that adds to an I/O error what recovery was `doing`.
fn io_error(doing: &'static str) -> impl Fn(io::Error) -> RecoverError {
    move |source| RecoverError::Io { doing, source }
}

/// Opens the log on `disk` by replaying all of its segments; see [`Log::open`].
pub(crate) fn open(
    disk: Arc<dyn Disk>,
    identity: Identity,
    keyring: Arc<SharedKeyring>,
    random: Arc<dyn Random>,
    options: LogOptions,
) -> Result<(Log, Option<ErasedBatch>), RecoverError> {
    if !has_valid_id_lengths(&identity) {
        return Err(RecoverError::BadIdentity);
    }
    disk.create_dir(SEGMENTS.dir).map_err(io_error("opening"))?;
    let numbers = SEGMENTS.numbers(&*disk).map_err(io_error("listing"))?;
    if let Some(gap) = numbers.windows(2).find(|pair| pair[0] + 1 != pair[1]) {
        return Err(RecoverError::Missing { segment: gap[0] + 1 });
    }

    let mut log = Log {
        disk,
        identity,
        keyring,
        random,
        options,
        index: LogReader::default(),
        segments: VecDeque::new(),
        write_offset: 0,
        mac_chain_end: ChainPosition { seq: 0, chain: [0; 32] },
        marks: Marks::default(),
        next_segment: None,
        batches_until_retry: 0,
        measures_sync_time: false,
        poisoned: None,
    };
    log.index.lock().cache_limit = options.cache_bytes;
    let erased_batch = log.recover(&numbers)?;
    log.update_segment_stats();
    Ok((log, erased_batch))
}

impl Log {
    /// Returns whether the disk has any log segment.
    pub fn exists(disk: &dyn Disk) -> Result<bool, RecoverError> {
        match SEGMENTS.numbers(disk) {
            Ok(numbers) => Ok(!numbers.is_empty()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(source) => Err(RecoverError::Io { doing: "listing", source }),
        }
    }

    /// Replays the segments with these numbers, or creates the first segment if there is none. If the last batch is
    /// unfinished, erases it from its first invalid record on, and returns the erased range.
    fn recover(&mut self, numbers: &[u64]) -> Result<Option<ErasedBatch>, RecoverError> {
        let mut torn_batch: Option<TornBatch> = None;
        for (position, number) in numbers.iter().enumerate() {
            let on_disk = self.read_segment(*number)?;
            let is_first = position == 0;
            let is_last = position + 1 == numbers.len();
            let has_header = on_disk.header().is_some_and(|header| !is_zero(header));
            if is_last && !has_header {
                // This file was created ahead of time, and the log has not started to use it.
                self.reuse_or_remove_prepared(&on_disk)?;
                break;
            }
            if let Some(torn) = torn_batch {
                // The previous segment ends with an incomplete batch, yet another segment follows it. A crash cannot
                // cause that, because a segment is started only after all earlier batches are durable. So the log is
                // damaged.
                return Err(torn.segment.damaged(self.write_offset, Damage::RecordsMissing));
            }
            let torn_end = self.replay(&on_disk, is_first)?;
            torn_batch = torn_end.map(|end| TornBatch { segment: on_disk, end });
        }

        if self.segments.is_empty() {
            self.start_first_segment(numbers.first().copied())?;
            return Ok(None);
        }
        self.check_oldest_segment()?;
        match torn_batch {
            Some(torn) => Ok(Some(self.erase_torn_batch(&torn)?)),
            None => Ok(None),
        }
    }

    fn read_segment(&self, number: u64) -> Result<SegmentOnDisk, RecoverError> {
        let file = self.disk.open(&SEGMENTS.path(number)).map_err(io_error("opening"))?;
        let size = file.size().map_err(io_error("reading"))?;
        if size > SEGMENT_BYTES_MAX {
            return Err(RecoverError::Damaged { segment: number, offset: 0, why: Damage::FileSize });
        }
        let mut bytes = vec![0; usize::try_from(size).expect("checked against the limit")];
        read_exact_at(&*file, 0, &mut bytes).map_err(io_error("reading"))?;
        Ok(SegmentOnDisk { number, file, bytes })
    }

    /// Keeps a segment file that was created ahead of time, and has no header yet, as the next segment. Removes the
    /// file instead if it is not suitable for that.
    ///
    /// Fails unless the file contains only zeros. A header is synced before any record is written, so records without
    /// a header mean that the file is damaged.
    fn reuse_or_remove_prepared(&mut self, on_disk: &SegmentOnDisk) -> Result<(), RecoverError> {
        if !is_zero(&on_disk.bytes) {
            return Err(on_disk.damaged(0, Damage::NoHeader));
        }

        let size = on_disk.bytes.len() as u64;
        if size == self.options.segment_bytes && !self.segments.is_empty() {
            let file = Arc::clone(&on_disk.file);
            self.next_segment = Some(PreparedSegment { number: on_disk.number, size, file });
        } else {
            // The file is incomplete, has another size than configured, or would be the first segment. It is created
            // again when it is needed.
            remove_if_exists(&*self.disk, &SEGMENTS.path(on_disk.number)).map_err(io_error("tidying"))?;
        }
        Ok(())
    }

    /// Applies a segment's records to the log's in-memory state, and makes it the current segment. If a crash has
    /// interrupted its last batch, returns the offset just after the last nonzero byte of that batch.
    fn replay(&mut self, on_disk: &SegmentOnDisk, is_first: bool) -> Result<Option<usize>, RecoverError> {
        let segment = self.open_segment(on_disk, is_first)?;
        self.segments.push_back(StoredSegment { segment: Arc::clone(&segment), max_entry_index: None, records: 0 });

        // Read records until one fails to decrypt, which also happens at the regular end of the data.
        let mut offset = HEADER_LEN;
        let stop_reason = loop {
            let frame = match frame::decrypt(&on_disk.bytes[offset..], &segment, &self.mac_chain_end) {
                Ok(frame) => frame,
                Err(damage) => break damage,
            };
            let position = RecordPosition::new(segment.number, offset as u64, frame.len, self.mac_chain_end);
            let Some(decoded) = Record::decode(frame.kind, &frame.plaintext) else {
                return Err(on_disk.damaged(offset as u64, Damage::RecordKind));
            };
            if self.is_out_of_order(&decoded) {
                return Err(on_disk.damaged(offset as u64, Damage::EntryOutOfOrder));
            }
            self.apply_recovered(&decoded, position);
            self.mac_chain_end = frame.mac_chain_end;
            offset += frame.len;
        };
        self.write_offset = offset as u64;
        self.index.lock().segments.insert(segment.number, Arc::clone(&segment));

        // Unused space and an interrupted write may follow the last valid record. Anything else is damage.
        let expected = ExpectedRecord { epoch: segment.epoch, seq: self.mac_chain_end.seq + 1 };
        let tail = classify_tail(&on_disk.bytes, offset, &expected, |end| {
            frame::is_intact_except_length(&on_disk.bytes[offset..end], &segment, &self.mac_chain_end)
        });
        match tail {
            Tail::Clean => Ok(None),
            Tail::Torn { end } => Ok(Some(end)),
            Tail::Damaged => Err(on_disk.damaged(self.write_offset, stop_reason)),
        }
    }

    /// Opens a segment during recovery: authenticates its header, and checks that no records are missing between the
    /// previous segment and this one.
    ///
    /// It also moves `mac_chain_end` to the start of this segment, so that its first record can be decrypted.
    fn open_segment(&mut self, on_disk: &SegmentOnDisk, is_first: bool) -> Result<Arc<Segment>, RecoverError> {
        let header_bytes = on_disk.header().ok_or_else(|| on_disk.damaged(0, Damage::NoHeader))?;
        let header = Header::decode(header_bytes, on_disk.number, &self.identity)?;
        let Some(dek) = self.keyring.dek_for_epoch(header.epoch) else {
            return Err(RecoverError::KeyGone { segment: on_disk.number, epoch: header.epoch });
        };

        let size = on_disk.bytes.len() as u64;
        let segment = Segment::new(&self.identity, &dek, &header, Arc::clone(&on_disk.file), size);
        let Some(header_mac) = Header::verify_mac(header_bytes, &segment.cipher) else {
            return Err(on_disk.damaged(0, Damage::HeaderNotAuthentic));
        };
        if header.size != size {
            // A power cut cannot cause this, because a file is synced at its full size before it gets a header.
            return Err(on_disk.damaged(header.size.min(size), Damage::ChangedSize));
        }

        if is_first {
            // There is no earlier segment to compare with, so continue from the header's sequence number.
            self.mac_chain_end.seq = header.first_seq.saturating_sub(1);
        } else if header.chain_before != self.mac_chain_end.chain || header.first_seq != self.mac_chain_end.seq + 1 {
            // Report the end of the previous segment's valid records, which is still in `write_offset`.
            return Err(RecoverError::Damaged {
                segment: on_disk.number - 1,
                offset: self.write_offset,
                why: Damage::RecordsMissing,
            });
        }
        self.mac_chain_end.chain = header_mac;
        Ok(Arc::new(segment))
    }

    /// Returns whether the record is an entry whose index is not higher than that of the last entry. Such an entry must
    /// be refused, because readers find entries by a binary search.
    fn is_out_of_order(&self, decoded: &Decoded) -> bool {
        let Some(Record::Entry { index, .. }) = decoded.record else { return false };
        self.index.lock().last_index().is_some_and(|last| index <= last)
    }

    /// Updates the log's in-memory state with a record that recovery has read from the disk, as if the record had just
    /// been written.
    fn apply_recovered(&mut self, decoded: &Decoded, position: RecordPosition) {
        if let Some(current) = self.segments.back_mut() {
            current.records += 1;
        }
        if let Some(first_kept_segment) = decoded.first_kept_segment {
            self.marks.release_segments_before(first_kept_segment);
        }

        // A record of the kind `KEEP` contains nothing but `first_kept_segment`.
        let Some(record) = &decoded.record else { return };
        self.marks.apply(record); // remembers the latest vote, commit mark and purge
        self.update_max_entry_indices(record);

        let mut index = self.index.lock();
        let write_id = index.stage(record);
        index.mark_durable(record, write_id, position);
        index.evict_cached_payloads();
    }

    /// Checks that the oldest segment that the log still needs is on the disk.
    fn check_oldest_segment(&self) -> Result<(), RecoverError> {
        // Segments are numbered from 1, and `first_kept_segment` is 0 as long as no record has allowed removing one.
        let oldest_needed = self.marks.first_kept_segment.max(1);
        match self.segments.front() {
            Some(oldest) if oldest.segment.number <= oldest_needed => Ok(()),
            _ => Err(RecoverError::Missing { segment: oldest_needed }),
        }
    }

    /// Durably overwrites an unfinished batch with zeros, so that new records can be written in its place.
    fn erase_torn_batch(&self, torn: &TornBatch) -> Result<ErasedBatch, RecoverError> {
        let start = self.write_offset;
        let end = torn.end as u64;
        overwrite_with_zeros(&*torn.segment.file, start, end).map_err(io_error("repairing"))?;
        torn.segment.file.sync().map_err(io_error("repairing"))?;
        Ok(ErasedBatch { segment: torn.segment.number, offset: start, bytes: end - start })
    }

    /// Creates segment 1 when no file has a header, because the directory is new or the very first start was
    /// interrupted. `first_file` is the lowest number of a file in the directory. If it is not 1, segments are missing.
    fn start_first_segment(&mut self, first_file: Option<u64>) -> Result<(), RecoverError> {
        if let Some(number) = first_file
            && number != 1
        {
            return Err(RecoverError::Missing { segment: number - 1 });
        }
        let size = self.options.segment_bytes.min(FIRST_SEGMENT_BYTES);
        let prepared = prepare_segment(&*self.disk, 1, size).map_err(io_error("beginning"))?;
        self.start_segment(prepared).map_err(io_error("beginning"))
    }
}

#[cfg(test)]
mod tests {
    use wardroom_keys::{Keyring, MasterKey, MemKeyStore, SeededRandom};

    use super::*;
    use crate::RealDisk;

    /// Writes the records without the check of their order, and opens the log again.
    fn reopened(records: &[Record]) -> Result<(), RecoverError> {
        let dir = tempfile::tempdir().unwrap();
        let disk = Arc::new(RealDisk::new(dir.path()).unwrap());
        let random = Arc::new(SeededRandom::new(1));
        let keyring = Keyring::create(&*random, "cluster", "node", &MasterKey::generate(&*random), 0);
        let keyring = Arc::new(SharedKeyring::new(keyring, Arc::new(MemKeyStore::default())));
        let identity = Identity { cluster: "cluster".into(), node: "node".into() };
        let options = LogOptions { segment_bytes: 4096, cache_bytes: 0 };
        let open = || Log::open(disk.clone(), identity.clone(), keyring.clone(), random.clone(), options);
        open()?.0.write(&records.iter().collect::<Vec<_>>()).unwrap();
        open().map(drop)
    }

    #[test]
    fn an_index_is_accepted_again_only_after_a_truncation() {
        let entry = |index| Record::Entry { term: 1, index, payload: Arc::from([]) };
        for (records, is_damaged) in [
            (vec![entry(1), entry(2), Record::TruncateFrom(2), entry(2)], false),
            (vec![entry(1), entry(2), Record::TruncateFrom(3), entry(2)], true),
            (vec![entry(2), entry(1)], true),
        ] {
            match reopened(&records) {
                Ok(()) => assert!(!is_damaged, "{records:?}"),
                Err(error) => assert!(is_damaged && error.to_string().contains("does not follow"), "{error}"),
            }
        }
    }
}
