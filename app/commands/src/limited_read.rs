//! Reads a file or standard input up to a limit, into memory that is wiped.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use zeroize::Zeroizing;

use crate::files_read;

/// Reads a file, or standard input for `-`. Reads at most `limit + 1` bytes, so that the caller can tell when the input
/// is longer than `limit`.
pub fn read(path: &Path, limit: usize) -> io::Result<Zeroizing<Vec<u8>>> {
    if path.as_os_str() == "-" {
        return read_from(io::stdin().lock(), limit);
    }
    let bytes = read_from(File::open(path)?, limit)?;
    // Remember the file's digest, so that the console notices an edit between the plan and the change.
    files_read::record_read(path, &bytes)?;
    Ok(bytes)
}

/// Reads at most `limit + 1` bytes into memory that is wiped on drop.
pub fn read_from(reader: impl Read, limit: usize) -> io::Result<Zeroizing<Vec<u8>>> {
    let mut bytes = Zeroizing::new(Vec::new());
    reader.take(limit as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reading_stops_one_byte_after_the_limit() {
        assert_eq!(read_from(io::repeat(1), 100).unwrap().len(), 101);
    }
}
