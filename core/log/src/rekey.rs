//! Continues the log in a new segment under a new key, and removes old segments without live entries.

use crate::error::LogError;
use crate::frame::OVERHEAD;
use crate::log::Log;
use crate::record::KEEP;
use crate::segment::HEADER_LEN;

/// Size of the new segment if none was prepared. It is small, because writes wait for it.
const SMALL: u64 = 256 << 10;

/// The result of [`Log::start_segment_under_new_key`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rolled {
    /// The epoch of the DEK that encrypts all later records.
    pub epoch: u32,
    /// The highest entry index that is stored under another epoch; `None` if there is none. Once the log is purged up
    /// to it, only the new DEK is needed.
    pub upto: Option<u64>,
}

/// What is stored on the disk under one DEK.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochUse {
    pub epoch: u32,
    pub segments: u64,
    /// Written bytes of the segments.
    pub bytes: u64,
    pub records: u64,
}

impl Log {
    /// Continues the log under the keyring's DEK. Starts a new segment durably, unless the current one has that epoch
    /// already. Older segments without live entries are removed now, the others after a purge.
    ///
    /// This costs one write and one sync each for the header and for the marks. It is safe to repeat after a crash.
    pub fn start_segment_under_new_key(&mut self) -> Result<Rolled, LogError> {
        if let Some(error) = &self.poisoned {
            return Err(error.clone());
        }
        let epoch = self.keyring.dek().epoch();
        if self.current().segment.epoch != epoch {
            let needed = HEADER_LEN as u64 + self.release_bytes();
            self.begin_next(needed, SMALL.min(self.options.segment_bytes))?;
        }
        let is_mixed = self.kept.iter().any(|kept| kept.segment.epoch != epoch);
        let goes = self.needed(self.marks.purged.as_ref()) > self.marks.keep_from;
        if is_mixed && (self.is_at_head() || goes) {
            self.release()?;
        }
        self.remove_purged();
        let others = self.kept.iter().filter(|kept| kept.segment.epoch != epoch);
        Ok(Rolled { epoch, upto: others.filter_map(|kept| kept.max_index).max() })
    }

    /// Repeats the marks, and then records which segments are no longer needed. In this order, the second record is
    /// never found without the marks.
    fn release(&mut self) -> Result<(), LogError> {
        let bytes = self.release_bytes();
        if self.position + bytes > self.current().segment.size {
            self.begin_next(HEADER_LEN as u64 + bytes, self.options.segment_bytes)?;
        }
        let keep_from = self.needed(self.marks.purged.as_ref()).max(self.marks.keep_from);
        let marks = self.marks.records();
        let marks = marks.iter().map(|mark| (mark.kind(), mark.encode(keep_from)));
        let keep = (KEEP, keep_from.to_le_bytes().to_vec());
        let encrypted = self.encrypt(marks.chain([keep]));
        self.put(encrypted)?;
        self.marks.keep(keep_from);
        Ok(())
    }

    fn release_bytes(&self) -> u64 {
        let marks: usize = self.marks.records().iter().map(|mark| OVERHEAD + mark.plain_len()).sum();
        (marks + OVERHEAD + 8) as u64
    }

    /// The uses by epoch, oldest first. All segments of an epoch are consecutive.
    pub(crate) fn uses(&self) -> Vec<EpochUse> {
        let mut uses: Vec<EpochUse> = Vec::new();
        for kept in &self.kept {
            let is_current = kept.segment.number == self.current().segment.number;
            let bytes = if is_current { self.position } else { kept.segment.size };
            match uses.last_mut().filter(|last| last.epoch == kept.segment.epoch) {
                Some(last) => {
                    last.segments += 1;
                    last.bytes += bytes;
                    last.records += kept.records;
                }
                None => uses.push(EpochUse { epoch: kept.segment.epoch, segments: 1, bytes, records: kept.records }),
            }
        }
        uses
    }
}
