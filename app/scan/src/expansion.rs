//! Limits how much an archive may expand, and how much of it is read into memory.

use std::cell::Cell;
use std::io::{self, Read};

/// What every input may expand to.
const BYTES_FREE: u64 = 64 * 1024 * 1024;
/// What each of its bytes adds to that. One layer of gzip expands 1,032 times at most, and is counted again as the
/// entries of its tar file. Only nested layers and sparse files reach this.
const GROWTH_MAX: u64 = 2_100;
/// The tar library reads long names and extended headers into memory as a whole.
pub(crate) const HEADER_BYTES_MAX: u64 = 1024 * 1024;

/// The bytes that one input may still expand to.
pub(crate) struct Expansion(Cell<Option<u64>>);

impl Expansion {
    pub(crate) fn new() -> Self {
        Self(Cell::new(Some(BYTES_FREE)))
    }

    /// Reads the input itself, whose bytes allow more expansion.
    pub(crate) fn input(&self, reader: impl Read) -> impl Read {
        Counted(reader, |bytes: u64| {
            self.0.set(self.0.get().map(|left| left.saturating_add(bytes * GROWTH_MAX)));
            Ok(())
        })
    }

    /// Reads something that was unpacked from the input.
    pub(crate) fn unpacked(&self, reader: impl Read) -> impl Read {
        Counted(reader, |bytes| {
            self.0.set(self.0.get().and_then(|left| left.checked_sub(bytes)));
            self.check()
        })
    }

    pub(crate) fn check(&self) -> io::Result<()> {
        self.0.get().map(drop).ok_or_else(|| io::Error::other("it expands to more than 1,000 times its size"))
    }
}

/// Reads a tar file. While `header_bytes` is set, it fails after so many bytes.
pub(crate) fn with_header_limit(reader: impl Read, header_bytes: &Cell<Option<u64>>) -> impl Read {
    Counted(reader, |bytes| {
        let Some(left) = header_bytes.get() else { return Ok(()) };
        let left = left.checked_sub(bytes).ok_or_else(|| io::Error::other("a name or header is larger than 1 MiB"))?;
        header_bytes.set(Some(left));
        Ok(())
    })
}

/// Passes the size of each read to a function, which can refuse it.
struct Counted<R, F>(R, F);

impl<R: Read, F: FnMut(u64) -> io::Result<()>> Read for Counted<R, F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.0.read(buffer)?;
        (self.1)(bytes as u64).map(|()| bytes)
    }
}
