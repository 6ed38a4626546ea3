//! Writes files atomically and durably with exact permissions, and overwrites the bytes of old ones.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use wardroom_keys::SecretBytes;

/// Replaces a file, or creates it, with exactly these permissions. Durable on return. After an error or a crash, the
/// file has its old content or the new one.
pub fn replace(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    write_atomically(path, bytes, mode, |temporary| fs::rename(temporary, path))
}

/// Like [`replace`], but fails with `AlreadyExists` if the file exists.
pub fn create(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    // Use a hard link instead of a rename, because creating a link fails if `path` exists.
    write_atomically(path, bytes, mode, |temporary| fs::hard_link(temporary, path))
}

/// Writes and syncs a temporary file, calls `publish` to give it the name `path`, and syncs the directory.
fn write_atomically(
    path: &Path,
    bytes: &[u8],
    mode: u32,
    publish: impl FnOnce(&Path) -> io::Result<()>,
) -> io::Result<()> {
    let temporary = temporary_path(path);
    let result = write_new(&temporary, bytes, mode).and_then(|()| publish(&temporary));
    // The temporary name remains after a hard link or an error. After a rename it is gone, so ignore a failure here.
    let _ = fs::remove_file(&temporary);
    result?;
    sync_parent_dir(path)
}

/// Returns `path` with `.new` appended. New content is written to that file first, and a crash may leave it behind.
pub fn temporary_path(path: &Path) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".new");
    path.with_file_name(name)
}

/// Writes a new file with exactly these permissions, after removing any file at `path`. On return the content is
/// durable, but the directory has not been synced.
pub(crate) fn write_new(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    remove(path)?; // never write into a leftover file, because its permissions may differ
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    file.set_permissions(fs::Permissions::from_mode(mode))?; // regardless of the umask
    file.write_all(bytes)?;
    file.sync_all()
}

/// Deletes a file if it exists.
pub fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Overwrites a file's bytes with zeros, durably.
///
/// A disk that moves blocks, such as an SSD, may still keep the old bytes.
pub fn overwrite(mut file: &File) -> io::Result<()> {
    let len = file.metadata()?.len();
    file.rewind()?;
    io::copy(&mut io::repeat(0).take(len), &mut file)?;
    file.sync_all()
}

/// Syncs the directory that contains `path`, which makes the creation, renaming or removal of that file durable.
pub fn sync_parent_dir(path: &Path) -> io::Result<()> {
    let dir = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    File::open(dir)?.sync_all()
}

/// Reads a file that contains a secret. Returns `None` if its permissions give the group or other users any access.
pub(crate) fn read_private(path: &Path) -> io::Result<Option<SecretBytes>> {
    let group_and_other_bits = fs::metadata(path)?.permissions().mode() & 0o077;
    if group_and_other_bits != 0 {
        return Ok(None);
    }
    Ok(Some(SecretBytes::new(fs::read(path)?)))
}
