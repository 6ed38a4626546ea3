//! Writes files atomically and durably with exact permissions, and overwrites the bytes of old ones.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use wardroom_keys::SecretBytes;

/// Replaces a file, or creates it, with exactly these permissions. Durable on return. After an error or a crash, the
/// file has its old content or the new one.
pub fn replace(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    place(path, bytes, mode, |temporary| fs::rename(temporary, path))
}

/// Like [`replace`], but fails with `AlreadyExists` if the file exists.
pub fn create(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    // Unlike a rename, a link never replaces a file.
    place(path, bytes, mode, |temporary| fs::hard_link(temporary, path))
}

fn place(path: &Path, bytes: &[u8], mode: u32, put: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    let temporary = temporary_path(path);
    let placed = write_new(&temporary, bytes, mode).and_then(|()| put(&temporary));
    let _ = fs::remove_file(&temporary); // it was renamed, or is not needed any more; the first error is returned
    placed?;
    sync_folder_of(path)
}

/// The file that is written before it replaces the one at `path`. A crash may leave it behind.
pub fn temporary_path(path: &Path) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".new");
    path.with_file_name(name)
}

/// Creates the file again with exactly these permissions. On return its bytes are durable, but its name is not yet.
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

/// Makes the name of a file, or its removal, durable.
pub fn sync_folder_of(path: &Path) -> io::Result<()> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    File::open(folder.unwrap_or(Path::new(".")))?.sync_all()
}

/// Reads a file of secret data. `None` if others than the owner can read or write it.
pub(crate) fn read_private(path: &Path) -> io::Result<Option<SecretBytes>> {
    let others = fs::metadata(path)?.permissions().mode() & 0o077;
    (others == 0).then(|| fs::read(path).map(SecretBytes::new)).transpose()
}
