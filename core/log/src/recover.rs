//! Reads the log when it is opened, cuts off an unfinished last batch, and refuses any other damage.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use wardroom_keys::{Random, SharedKeyring};

use crate::Identity;
use crate::disk::{Disk, DiskFile, overwrite_with_zeros, read_exact_at, remove_if_there};
use crate::entry_index::RecordPosition;
use crate::error::{Damage, RecoverError};
use crate::frame::{self, ChainPosition};
use crate::log::{Log, LogOptions, StoredSegment};
use crate::reader::LogReader;
use crate::record::{Decoded, HardState, Record};
use crate::segment::{HEADER_LEN, Header, SEGMENTS, Segment, fits, is_zero};
use crate::segment_rollover::{Prepared, prepare};
use crate::torn_write::{Expected, Tail, classify_tail};

/// Far more than any segment has. A larger file is not read into memory.
const SEGMENT_BYTES_MAX: u64 = 256 << 20;

/// The first segment is small, so that a new manager starts in milliseconds. The next segments are created ahead of
/// time.
const FIRST_SEGMENT_BYTES: u64 = 1 << 20;

/// Where an unfinished batch was overwritten with zeros. It had never been acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cut {
    pub segment: u64,
    pub offset: u64,
    pub bytes: u64,
}

/// A segment as read from the disk.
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

fn io_error(doing: &'static str) -> impl Fn(io::Error) -> RecoverError {
    move |source| RecoverError::Io { doing, source }
}

pub(crate) fn open(
    disk: Arc<dyn Disk>,
    identity: Identity,
    keyring: Arc<SharedKeyring>,
    random: Arc<dyn Random>,
    options: LogOptions,
) -> Result<(Log, Option<Cut>), RecoverError> {
    if !fits(&identity) {
        return Err(RecoverError::BadIdentity);
    }
    disk.create_dir(SEGMENTS.dir).map_err(io_error("opening"))?;
    let numbers = SEGMENTS.numbers(&*disk).map_err(io_error("listing"))?;
    let mut log = Log {
        disk,
        identity,
        keyring,
        random,
        options,
        index: LogReader::default(),
        kept: VecDeque::new(),
        position: 0,
        link: ChainPosition { seq: 0, chain: [0; 32] },
        marks: HardState::default(),
        next: None,
        batches_until_retry: 0,
        measure: false,
        poisoned: None,
    };
    if let Some(gap) = numbers.windows(2).find(|pair| pair[0] + 1 != pair[1]) {
        return Err(RecoverError::Missing { segment: gap[0] + 1 });
    }
    log.index.lock().cache_limit = options.cache_bytes;
    let cut = log.recover(&numbers)?;
    log.count_segments();
    Ok((log, cut))
}

impl Log {
    /// Whether the disk has any segment.
    pub fn exists(disk: &dyn Disk) -> Result<bool, RecoverError> {
        match SEGMENTS.numbers(disk) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            numbers => Ok(!numbers.map_err(io_error("listing"))?.is_empty()),
        }
    }

    fn recover(&mut self, numbers: &[u64]) -> Result<Option<Cut>, RecoverError> {
        let mut torn: Option<(SegmentOnDisk, usize)> = None;
        for (position, number) in numbers.iter().enumerate() {
            let found = self.read_segment(*number)?;
            let is_last = position + 1 == numbers.len();
            if is_last && found.header().is_none_or(|header| is_zero(header)) {
                self.adopt(&found)?;
                break;
            }
            if let Some((before, _)) = torn {
                // A segment is created after every batch of the one before was on the disk, so that one has no
                // unfinished batch.
                return Err(before.damaged(self.position, Damage::RecordsMissing));
            }
            torn = self.replay(&found, position == 0)?.map(|end| (found, end));
        }
        if self.kept.is_empty() {
            self.begin_first(numbers.first().copied())?;
            return Ok(None);
        }
        self.check_oldest()?;
        torn.map(|(found, end)| self.cut_off(&found, end)).transpose()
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

    /// Handles a last file without a header, which was created ahead of time. It must be all zeros, because a header is
    /// durable before any record.
    fn adopt(&mut self, found: &SegmentOnDisk) -> Result<(), RecoverError> {
        if !is_zero(&found.bytes) {
            return Err(found.damaged(0, Damage::NoHeader));
        }
        if found.bytes.len() as u64 == self.options.segment_bytes && !self.kept.is_empty() {
            let file = Arc::clone(&found.file);
            self.next = Some(Prepared { number: found.number, size: found.bytes.len() as u64, file });
        } else {
            // The file is incomplete or has another size than now configured. It is created again when it is needed.
            remove_if_there(&*self.disk, &SEGMENTS.path(found.number)).map_err(io_error("tidying"))?;
        }
        Ok(())
    }

    /// Reads a segment's records into the log. If its last batch is unfinished, returns where the nonzero bytes end.
    fn replay(&mut self, found: &SegmentOnDisk, is_first: bool) -> Result<Option<usize>, RecoverError> {
        let segment = self.open_segment(found, is_first)?;
        let mut at = HEADER_LEN;
        self.kept.push_back(StoredSegment { segment: Arc::clone(&segment), max_index: None, records: 0 });
        let why = loop {
            let rest = &found.bytes[at..];
            match frame::open(rest, &segment, &self.link) {
                Ok(framed) => {
                    let place = RecordPosition::new(segment.number, at as u64, framed.len, self.link);
                    let decoded = Record::decode(framed.kind, &framed.plain)
                        .ok_or_else(|| found.damaged(at as u64, Damage::RecordKind))?;
                    if self.is_out_of_order(&decoded) {
                        return Err(found.damaged(at as u64, Damage::EntryOutOfOrder));
                    }
                    self.note(&decoded, place);
                    self.link = framed.link;
                    at += framed.len;
                }
                Err(why) => break why,
            }
        };
        self.position = at as u64;
        self.index.lock().segments.insert(segment.number, Arc::clone(&segment));
        let expected = Expected { epoch: segment.epoch, seq: self.link.seq + 1 };
        let is_whole = |end| frame::is_whole(&found.bytes[at..end], &segment, &self.link);
        match classify_tail(&found.bytes, at, &expected, is_whole) {
            Tail::Clean => Ok(None),
            Tail::Torn { end } => Ok(Some(end)),
            Tail::Damaged => Err(found.damaged(self.position, why)),
        }
    }

    /// Checks a segment's header, and continues the chain with it.
    fn open_segment(&mut self, found: &SegmentOnDisk, is_first: bool) -> Result<Arc<Segment>, RecoverError> {
        let bytes = found.header().ok_or_else(|| found.damaged(0, Damage::NoHeader))?;
        let header = Header::decode(bytes, found.number, &self.identity)?;
        let size = found.bytes.len() as u64;
        let dek = self
            .keyring
            .dek_of(header.epoch)
            .ok_or(RecoverError::KeyGone { segment: found.number, epoch: header.epoch })?;
        let segment = Segment::begin(&self.identity, &dek, &header, Arc::clone(&found.file), size);
        let chain =
            Header::is_authentic(bytes, &segment.cipher).ok_or_else(|| found.damaged(0, Damage::HeaderNotAuthentic))?;
        if header.size != size {
            // The file had its full size on the disk before its header did, so a power cut cannot be the cause.
            return Err(found.damaged(header.size.min(size), Damage::ChangedSize));
        }
        if is_first {
            self.link.seq = header.first_seq.saturating_sub(1);
        } else if header.chain_before != self.link.chain || header.first_seq != self.link.seq + 1 {
            return Err(RecoverError::Damaged {
                segment: found.number - 1,
                offset: self.position,
                why: Damage::RecordsMissing,
            });
        }
        self.link.chain = chain;
        Ok(Arc::new(segment))
    }

    /// Readers search the entries by their index, so they would return wrong ones after such a record.
    fn is_out_of_order(&self, decoded: &Decoded) -> bool {
        let Some(Record::Entry { index, .. }) = decoded.record else { return false };
        self.index.lock().last_index().is_some_and(|last| index <= last)
    }

    fn note(&mut self, decoded: &Decoded, place: RecordPosition) {
        if let Some(current) = self.kept.back_mut() {
            current.records += 1;
        }
        self.marks.keep(decoded.keep_from.unwrap_or_default());
        let Some(record) = &decoded.record else { return };
        self.marks.note(record);
        self.note_kept(record);
        let mut index = self.index.lock();
        let ticket = index.stage(record);
        index.mark_durable(record, ticket, place);
        index.evict();
    }

    /// Checks that earlier segments are missing only because of a purge.
    fn check_oldest(&self) -> Result<(), RecoverError> {
        let needed = self.marks.keep_from.max(1);
        match self.kept.front() {
            Some(oldest) if oldest.segment.number <= needed => Ok(()),
            _ => Err(RecoverError::Missing { segment: needed }),
        }
    }

    fn cut_off(&self, found: &SegmentOnDisk, end: usize) -> Result<Cut, RecoverError> {
        let offset = self.position;
        overwrite_with_zeros(&*found.file, offset, end as u64).map_err(io_error("repairing"))?;
        found.file.sync().map_err(io_error("repairing"))?;
        Ok(Cut { segment: found.number, offset, bytes: end as u64 - offset })
    }

    /// Starts the log if no segment has a header: the directory is new, or the very first start was interrupted.
    fn begin_first(&mut self, found: Option<u64>) -> Result<(), RecoverError> {
        if let Some(number) = found.filter(|number| *number != 1) {
            return Err(RecoverError::Missing { segment: number - 1 });
        }
        let size = self.options.segment_bytes.min(FIRST_SEGMENT_BYTES);
        let prepared = prepare(&*self.disk, 1, size);
        prepared.and_then(|prepared| self.start_segment(prepared)).map_err(io_error("beginning"))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use wardroom_keys::{Keyring, MasterKey, MemKeyStore, SeededRandom};

    use super::*;
    use crate::RealDisk;

    /// Writes the records without the check of their order, and opens the log again.
    fn reopened(records: &[Record]) -> Result<(), RecoverError> {
        let folder = tempfile::tempdir().unwrap();
        let disk = Arc::new(RealDisk::new(folder.path()).unwrap());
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
