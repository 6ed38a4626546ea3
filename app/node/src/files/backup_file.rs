//! Writes a scheduled backup into the folder that an admin has named.

use std::io::{self, ErrorKind};
use std::path::Path;

use wardroom_ca::durable_file;

/// The folder is not created, because a missing one may be a network share that is not mounted.
pub fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    // Its name is new, and not every network share has the links that `durable_file::create` needs.
    durable_file::replace(path, bytes, 0o600).map_err(|error| {
        let advice = match error.kind() {
            ErrorKind::NotFound => "the directory does not exist; create it on every manager",
            ErrorKind::ReadOnlyFilesystem => {
                "the directory is read-only; under systemd, use /var/backups/wardroom or add ReadWritePaths= to the \
                 unit, and restart the daemon if the directory was created after its start"
            }
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
                "the directory is full; free up space, or keep fewer backups"
            }
            _ => return error,
        };
        io::Error::new(error.kind(), advice)
    })
}
