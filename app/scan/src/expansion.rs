//! Limits how much an archive may expand, and how much of it is read into memory.

use std::cell::{Cell, RefCell};
use std::io::{self, Read};

/// What every input may expand to.
const BYTES_FREE: u64 = 64 * 1024 * 1024;
/// What each of its bytes adds to that. One layer of gzip expands 1,032 times at most, and is counted again as the
/// entries of its tar file. Only nested layers and sparse files reach this.
const GROWTH_MAX: u64 = 2_100;
/// The tar library reads long names and extended headers into memory as a whole.
const HEADER_BYTES_MAX: usize = 1024 * 1024;

/// The bytes that one input may still expand to.
pub(crate) struct Expansion(Cell<Option<u64>>);

impl Expansion {
    pub(crate) fn new() -> Self {
        Self(Cell::new(Some(BYTES_FREE)))
    }

    /// Reads the input itself, whose bytes allow more expansion.
    pub(crate) fn input(&self, reader: impl Read) -> impl Read {
        Inspected(reader, |bytes: &[u8]| {
            self.0.set(self.0.get().map(|left| left.saturating_add(bytes.len() as u64 * GROWTH_MAX)));
            Ok(())
        })
    }

    /// Reads something that was unpacked from the input.
    pub(crate) fn unpacked(&self, reader: impl Read) -> impl Read {
        Inspected(reader, |bytes: &[u8]| {
            self.0.set(self.0.get().and_then(|left| left.checked_sub(bytes.len() as u64)));
            self.check()
        })
    }

    pub(crate) fn check(&self) -> io::Result<()> {
        self.0.get().map(drop).ok_or_else(|| io::Error::other("it expands to more than 1,000 times its size"))
    }
}

/// Collects what a tar file has between the contents of its entries: names, link targets and attributes.
#[derive(Default)]
pub(crate) struct Headers(RefCell<Option<Vec<u8>>>);

impl Headers {
    /// Reads the tar file. Fails if a header is too large.
    pub(crate) fn reader(&self, tar: impl Read) -> impl Read {
        Inspected(tar, |bytes: &[u8]| {
            let Some(header) = &mut *self.0.borrow_mut() else { return Ok(()) };
            header.extend_from_slice(bytes);
            if header.len() > HEADER_BYTES_MAX {
                return Err(io::Error::other("a name or header is larger than 1 MiB"));
            }
            Ok(())
        })
    }

    /// Returns the result of `next_entry`, and the bytes that it has read.
    pub(crate) fn collect<T>(&self, next_entry: impl FnOnce() -> T) -> (T, Vec<u8>) {
        self.0.replace(Some(Vec::new()));
        (next_entry(), self.0.take().unwrap_or_default())
    }
}

/// Passes the bytes of each read to a function, which can refuse them.
struct Inspected<R, F>(R, F);

impl<R: Read, F: FnMut(&[u8]) -> io::Result<()>> Read for Inspected<R, F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.0.read(buffer)?;
        (self.1)(&buffer[..bytes]).map(|()| bytes)
    }
}
