//! Starts the next segment when a batch does not fit, and removes segments no longer needed.

use std::io;
use std::sync::Arc;

use crate::disk::{Disk, DiskFile, create_zeros, remove_if_there};
use crate::error::{LogError, is_no_space};
use crate::frame::OVERHEAD;
use crate::log::{Log, StoredSegment};
use crate::record::{Purged, Record};
use crate::segment::{HEADER_LEN, Header, SEGMENTS, Segment};

/// A durable file for the next segment, which has no header yet. It is filled with zeros ahead of time, so that later
/// syncs change no metadata, an unfinished write is recognizable, and a full disk is noticed before any record is
/// accepted.
pub(crate) struct Prepared {
    pub(crate) number: u64,
    pub(crate) size: u64,
    pub(crate) file: Arc<dyn DiskFile>,
}

/// Creates the file, and replaces an older one of the same name. After a failure it removes the file, if the disk
/// allows that.
pub(crate) fn prepare(disk: &dyn Disk, number: u64, size: u64) -> io::Result<Prepared> {
    let path = SEGMENTS.path(number);
    let file = create_zeros(disk, &path, size)?;
    if let Err(error) = disk.sync_dir(SEGMENTS.dir) {
        let _ = disk.unlink(&path); // report the first error
        return Err(error);
    }
    Ok(Prepared { number, size, file })
}

impl Log {
    /// Starts a new segment if the batch does not fit, together with the marks that every segment repeats.
    pub(crate) fn make_room(&mut self, records: &[&Record]) -> Result<(), LogError> {
        let frames = |records: &mut dyn Iterator<Item = &Record>| -> u64 {
            records.map(|record| (OVERHEAD + record.plain_len()) as u64).sum()
        };
        let batch = frames(&mut records.iter().copied());
        let marks = frames(&mut self.marks.records().iter());
        let here = if self.is_at_head() { marks } else { 0 };
        let size = self.current().segment.size;
        let grows = records.iter().any(|record| matches!(record, Record::Entry { .. }));
        let low_space = self.index.lock().low_space;
        let ballast = if grows && low_space { reserved_bytes(size) } else { 0 };
        if self.position + here + batch + ballast <= size {
            return Ok(());
        }
        self.begin_next(HEADER_LEN as u64 + marks + batch, self.options.segment_bytes)
    }

    /// Starts the next segment. If no prepared one has space for `needed` bytes, creates one of `usual` bytes or more.
    /// Its header is durable before any record follows, so a crash leaves a complete header or none.
    pub(crate) fn begin_next(&mut self, needed: u64, usual: u64) -> Result<(), LogError> {
        let number = self.current().segment.number + 1;
        let size = needed.max(usual);
        let prepared = match self.next.take() {
            Some(prepared) if prepared.size >= needed => prepared,
            _ => prepare(&*self.disk, number, size).map_err(|error| {
                self.index.lock().low_space |= is_no_space(&error);
                refused("making", number, error)
            })?,
        };
        self.start_segment(prepared).map_err(|error| self.poison("beginning", number, error))?;
        self.batches_until_retry = 0;
        self.index.lock().low_space = false;
        self.count_segments();
        Ok(())
    }

    /// Writes and syncs a header into a prepared file, which becomes the current segment.
    pub(crate) fn start_segment(&mut self, prepared: Prepared) -> io::Result<()> {
        let mut id = [0; 16];
        self.random.fill(&mut id);
        let dek = self.keyring.dek();
        let header = Header {
            epoch: dek.epoch(),
            number: prepared.number,
            first_seq: self.link.seq + 1,
            id,
            chain_before: self.link.chain,
            size: prepared.size,
        };
        let segment = Segment::begin(&self.identity, &dek, &header, prepared.file, prepared.size);
        let (bytes, chain) = header.encode(&self.identity, &segment.cipher);
        segment.file.write_at(0, &bytes)?;
        segment.file.sync()?;
        let segment = Arc::new(segment);
        self.index.lock().segments.insert(segment.number, Arc::clone(&segment));
        self.link.chain = chain;
        self.position = HEADER_LEN as u64;
        self.kept.push_back(StoredSegment { segment, max_index: None, records: 0 });
        Ok(())
    }

    /// Does the work that can wait until the batch is acknowledged: removes unneeded segments, and creates the next one
    /// ahead of time.
    pub(crate) fn tidy(&mut self) {
        if self.poisoned.is_some() {
            return;
        }
        self.remove_purged();
        let current = self.current().segment.size;
        let low_space = self.index.lock().low_space;
        if self.next.is_none() && (self.position > current / 2 || low_space) {
            if self.batches_until_retry > 0 {
                self.batches_until_retry -= 1;
                return;
            }
            self.make_next();
        }
    }

    fn make_next(&mut self) {
        let number = self.current().segment.number + 1;
        let next = prepare(&*self.disk, number, self.options.segment_bytes);
        self.batches_until_retry = 64;
        // Any other failure is reported once the segment is needed.
        self.index.lock().low_space = next.as_ref().is_err_and(is_no_space);
        self.next = next.ok();
        self.count_segments();
    }

    /// Creates the next segment now, even if the current one has space, to find out whether the disk has space for it.
    pub(crate) fn look_for_room(&mut self) {
        if self.poisoned.is_none() {
            self.remove_purged();
            if self.next.is_none() {
                self.make_next();
            }
        }
    }

    pub(crate) fn remove_purged(&mut self) {
        let older = self.kept.iter().take(self.kept.len() - 1);
        let numbers = older.map(|kept| kept.segment.number);
        let removed: Vec<u64> = numbers
            .take_while(|number| *number < self.marks.keep_from)
            .take_while(|number| remove_if_there(&*self.disk, &SEGMENTS.path(*number)).is_ok())
            .collect();
        // A segment that cannot be removed, or could reappear after a crash, still counts, so the key of its epoch is
        // kept. The removal is tried again after the next batch.
        if removed.is_empty() || self.disk.sync_dir(SEGMENTS.dir).is_err() {
            return;
        }
        self.kept.drain(..removed.len());
        self.index.lock().segments.retain(|number, _| !removed.contains(number));
        self.count_segments();
    }

    /// The oldest segment that is still needed once `record` is durable. Only a purge changes it.
    pub(crate) fn keep_from(&self, record: &Record) -> u64 {
        let Record::PurgeUpTo(purged) = record else { return 0 };
        self.needed(Some(purged)).max(self.marks.keep_from)
    }

    /// The oldest segment that contains an entry after `purged`, or the current segment.
    pub(crate) fn needed(&self, purged: Option<&Purged>) -> u64 {
        let upto = purged.map(|purged| purged.index);
        let mut kept = self.kept.iter();
        let needed = kept.find(|kept| kept.max_index > upto).unwrap_or(self.current());
        needed.segment.number
    }
}

/// The space at the end of the last segment that is reserved for votes and purges on a full disk: an eighth.
pub(crate) fn reserved_bytes(size: u64) -> u64 {
    size / 8
}

/// An error that leaves the log unchanged.
fn refused(doing: &'static str, segment: u64, error: io::Error) -> LogError {
    if is_no_space(&error) {
        LogError::NoSpace { segment }
    } else {
        LogError::Io { doing, segment, source: Arc::new(error) }
    }
}
