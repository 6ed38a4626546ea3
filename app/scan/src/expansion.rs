//! Protects the scan against archive bombs: limits how far an archive may expand, and how much of it is kept in memory.

use std::cell::{Cell, RefCell};
use std::io::{self, Read};

/// Every input may expand to this many bytes, however small it is.
const INITIAL_BUDGET_BYTES: u64 = 64 * 1024 * 1024;
/// How many unpacked bytes are allowed for each byte of input.
///
/// gzip expands data by a factor of at most 1,032. The contents of a `.tar.gz` are counted twice, once for gzip and
/// once for tar. So an ordinary archive stays below this, and only nested archives and sparse files exceed it.
const BUDGET_PER_INPUT_BYTE: u64 = 2_100;
/// The size limit of a tar header. It is needed because the tar library loads long names and extended headers into
/// memory in one piece, however large they are.
const HEADER_BYTES_MAX: usize = 1024 * 1024;

/// Tracks how many more bytes may be unpacked from one input.
pub(crate) struct ExpansionBudget {
    /// How many more bytes may be unpacked from an archive. Becomes `None` for good once that limit is exceeded.
    remaining_bytes: Cell<Option<u64>>,
}

impl ExpansionBudget {
    pub(crate) fn new() -> Self {
        Self { remaining_bytes: Cell::new(Some(INITIAL_BUDGET_BYTES)) }
    }

    /// Wraps the reader of the original input, so that every byte read from it allows [`BUDGET_PER_INPUT_BYTE`] more
    /// bytes to be unpacked. A budget that is already exceeded stays exceeded.
    pub(crate) fn wrap_input(&self, reader: impl Read) -> impl Read {
        InspectingReader::new(reader, |bytes| {
            if let Some(remaining) = self.remaining_bytes.get() {
                let increase = bytes.len() as u64 * BUDGET_PER_INPUT_BYTE;
                self.remaining_bytes.set(Some(remaining.saturating_add(increase)));
            }
            Ok(())
        })
    }

    /// Wraps a reader of unpacked data, so that every byte read from it is subtracted from the bytes that may still be
    /// unpacked. Reads fail once that limit is exceeded.
    pub(crate) fn wrap_unpacked(&self, reader: impl Read) -> impl Read {
        InspectingReader::new(reader, |bytes| {
            if let Some(remaining) = self.remaining_bytes.get() {
                // If the subtraction fails, `None` marks the limit as exceeded.
                self.remaining_bytes.set(remaining.checked_sub(bytes.len() as u64));
            }
            self.check()
        })
    }

    /// Fails if an archive has expanded to more bytes than its size allows.
    pub(crate) fn check(&self) -> io::Result<()> {
        match self.remaining_bytes.get() {
            Some(_) => Ok(()),
            None => Err(io::Error::other("it expands to more than 1,000 times its size")),
        }
    }
}

/// Records the raw headers of a tar file, so that names, link targets and attributes can be searched too.
#[derive(Default)]
pub(crate) struct HeaderRecorder {
    /// The bytes of the header that is being read. It is `None` while the contents of an entry are read.
    header: RefCell<Option<Vec<u8>>>,
}

impl HeaderRecorder {
    /// Wraps the reader of a tar file, so that [`Self::record`] can see its bytes. Reads fail if a header is too large.
    pub(crate) fn wrap(&self, tar: impl Read) -> impl Read {
        InspectingReader::new(tar, |bytes| {
            // Outside of `record`, the bytes are the contents of an entry, and are not kept.
            let Some(header) = &mut *self.header.borrow_mut() else { return Ok(()) };
            header.extend_from_slice(bytes);
            if header.len() > HEADER_BYTES_MAX {
                return Err(io::Error::other("a name or header is larger than 1 MiB"));
            }
            Ok(())
        })
    }

    /// Calls `next_entry`, and returns its result together with the bytes that it has read from the tar file.
    pub(crate) fn record<T>(&self, next_entry: impl FnOnce() -> T) -> (T, Vec<u8>) {
        self.header.replace(Some(Vec::new()));
        let entry = next_entry();
        let header = self.header.take().unwrap_or_default();
        (entry, header)
    }
}

/// A reader that passes the bytes of each read to `inspect`. If `inspect` returns an error, the read fails with it.
struct InspectingReader<R, F> {
    reader: R,
    inspect: F,
}

impl<R: Read, F: FnMut(&[u8]) -> io::Result<()>> InspectingReader<R, F> {
    fn new(reader: R, inspect: F) -> Self {
        Self { reader, inspect }
    }
}

impl<R: Read, F: FnMut(&[u8]) -> io::Result<()>> Read for InspectingReader<R, F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.reader.read(buffer)?;
        (self.inspect)(&buffer[..length])?;
        Ok(length)
    }
}
