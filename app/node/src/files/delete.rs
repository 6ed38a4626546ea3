//! Deletes files and directories durably.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::Path;

use wardroom_ca::durable_file::{overwrite, remove, sync_parent_dir};

/// Deletes a file if it exists, and syncs the deletion to disk.
pub fn delete_file(path: &Path) -> io::Result<()> {
    remove(path)?;
    sync_parent_dir(path)
}

/// Deletes a file, or a directory with its contents, and syncs the deletion to disk. Each file is overwritten first.
/// Does nothing if the path does not exist.
///
/// Overwriting may not reach the old blocks on disks that relocate them. Therefore secret data is also encrypted, and
/// callers delete its keys first.
pub fn shred(path: &Path) -> io::Result<()> {
    let metadata = match fs::symlink_metadata(path) {
        Ok(metadata) => metadata,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    };
    if !metadata.is_dir() {
        // Only regular files are overwritten: links must not be followed, and special files have no content.
        if metadata.is_file() {
            overwrite(&OpenOptions::new().write(true).open(path)?)?;
        }
        return delete_file(path);
    }

    for entry in fs::read_dir(path)? {
        shred(&entry?.path())?;
    }
    File::open(path)?.sync_all()?;
    fs::remove_dir(path)?;
    sync_parent_dir(path)
}
