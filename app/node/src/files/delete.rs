//! Deletes files and folders durably.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::Path;

use wardroom_ca::durable_file::{overwrite, remove, sync_folder_of};

/// Deletes a file if it exists. Durable on return.
pub fn delete_file(path: &Path) -> io::Result<()> {
    remove(path)?;
    sync_folder_of(path)
}

/// Deletes a folder with its contents, and overwrites each file first. Durable on return. Does nothing if the folder
/// does not exist.
///
/// Overwriting may not reach the old blocks on disks that relocate them. Therefore secret data is encrypted, and its
/// keys are deleted first.
pub fn shred(folder: &Path) -> io::Result<()> {
    match fs::symlink_metadata(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
        Ok(found) if !found.is_dir() => {
            // Links are not followed, and special files have no content.
            if found.is_file() {
                overwrite(&OpenOptions::new().write(true).open(folder)?)?;
            }
            return delete_file(folder);
        }
        Ok(_) => {}
    }
    for entry in fs::read_dir(folder)? {
        shred(&entry?.path())?;
    }
    File::open(folder)?.sync_all()?;
    fs::remove_dir(folder)?;
    sync_folder_of(folder)
}
