//! Writes a scheduled backup into the directory that an admin has configured.

use std::io::{self, ErrorKind};
use std::path::Path;

use wardroom_ca::durable_file;

/// Writes a backup file durably.
///
/// A missing directory is an error. It may be a network share that is not mounted, and creating it would silently put
/// the backups on the local disk.
pub fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    // Use `replace`, because `durable_file::create` needs hard links, which some network shares lack. Each backup has a
    // new name, so nothing is actually overwritten.
    durable_file::replace(path, bytes, 0o600).map_err(with_advice)
}

/// Replaces the message of a common error with one that says how to fix it.
fn with_advice(error: io::Error) -> io::Error {
    let advice = match error.kind() {
        ErrorKind::NotFound => "the directory does not exist; create it on every manager",
        ErrorKind::ReadOnlyFilesystem => {
            "the directory is read-only; under systemd, use /var/backups/wardroom or add ReadWritePaths= to the unit, \
             and restart the daemon if the directory was created after its start"
        }
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            "the directory is full; free up space, or keep fewer backups"
        }
        _ => return error,
    };
    io::Error::new(error.kind(), advice)
}
