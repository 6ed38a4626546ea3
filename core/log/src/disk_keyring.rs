//! Saves a manager's keyring to a disk, and overwrites the previous keyring so that old keys cannot be recovered.

use std::io;
use std::sync::Arc;

use wardroom_keys::SecretBytes;

use crate::disk::{Disk, DiskFile, overwrite_with_zeros, parent_of, read_file, temporary_path};

/// The largest file that is read as a keyring. Real keyrings are far smaller.
const BYTES_MAX: u64 = 64 << 10;

/// Loads and saves the file of a manager's keyring, which need not be on the same disk as the log. Implementations of
/// [`wardroom_keys::KeyStore`] use it.
pub struct DiskKeyring {
    disk: Arc<dyn Disk>,
    path: String,
    /// The path of the temporary file. A save writes the new keyring there, and then swaps the two files. The temporary
    /// file then holds the old keyring until it is wiped.
    temporary: String,
}

impl DiskKeyring {
    pub fn new(disk: Arc<dyn Disk>, path: impl Into<String>) -> Self {
        let path = path.into();
        Self { disk, temporary: temporary_path(&path), path }
    }

    /// Returns the keyring's bytes, or `None` if there is no keyring yet. Call it only at startup, because it wipes the
    /// temporary file, which a concurrent save would be using.
    pub fn load(&self) -> io::Result<Option<SecretBytes>> {
        self.wipe_temporary_file()?;
        let bytes = none_if_not_found(read_file(&*self.disk, &self.path, BYTES_MAX))?;
        Ok(bytes.map(SecretBytes::new))
    }

    /// Replaces the keyring file. On return the new keyring is durable, and the old one has been overwritten with
    /// zeros.
    ///
    /// After an error or a crash, the file contains either the old keyring or the new one, and the call may be
    /// repeated.
    pub fn save(&self, bytes: &SecretBytes) -> io::Result<()> {
        self.wipe_temporary_file()?;
        let file = self.disk.create(&self.temporary)?;
        // Sync the directory before writing any keys. Otherwise a crash could lose the file's name, and leave the keys
        // in disk blocks that we can no longer find and wipe.
        self.sync_directory()?;
        file.write_at(0, bytes.expose())?;
        file.sync()?;

        match self.disk.exchange(&self.temporary, &self.path) {
            // The temporary file now holds the old keyring, so wipe it.
            Ok(()) => self.wipe_temporary_file(),
            // There is no old keyring to exchange with.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.disk.rename(&self.temporary, &self.path)?;
                self.sync_directory()
            }
            Err(error) if error.kind() == io::ErrorKind::Unsupported => self.replace_without_exchange(),
            Err(error) => Err(error),
        }
    }

    /// Replaces the keyring on a file system that cannot exchange files: renames the new file over the old one, and
    /// then wipes the old one through its open descriptor. A crash in between unavoidably leaves the old keys in free
    /// blocks.
    fn replace_without_exchange(&self) -> io::Result<()> {
        let old_file = none_if_not_found(self.disk.open(&self.path))?;
        self.disk.rename(&self.temporary, &self.path)?;
        self.sync_directory()?;
        if let Some(old_file) = old_file {
            wipe(&*old_file)?;
        }
        Ok(())
    }

    /// Wipes and removes the temporary file, if there is one. A crash during [`Self::save`] may have left it, with the
    /// previous keyring or with a new one that was never used.
    pub fn wipe_temporary_file(&self) -> io::Result<()> {
        let Some(file) = none_if_not_found(self.disk.open(&self.temporary))? else {
            return Ok(());
        };
        // If a save has just swapped this file with the keyring, make that swap durable first. Otherwise a crash could
        // undo the swap, and the file that we are about to wipe would be the keyring again.
        self.sync_directory()?;
        wipe(&*file)?;
        self.disk.unlink(&self.temporary)?;
        self.sync_directory()
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.disk.sync_dir(parent_of(&self.path))
    }
}

fn none_if_not_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Overwrites the whole file with zeros, and syncs it.
fn wipe(file: &dyn DiskFile) -> io::Result<()> {
    overwrite_with_zeros(file, 0, file.size()?)?;
    file.sync()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::disk::RealDisk;

    /// A file system that cannot exchange files.
    struct WithoutExchange(RealDisk);

    impl Disk for WithoutExchange {
        fn create_dir(&self, dir: &str) -> io::Result<()> {
            self.0.create_dir(dir)
        }
        fn list(&self, dir: &str) -> io::Result<Vec<String>> {
            self.0.list(dir)
        }
        fn create(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
            self.0.create(path)
        }
        fn open(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
            self.0.open(path)
        }
        fn rename(&self, from: &str, to: &str) -> io::Result<()> {
            self.0.rename(from, to)
        }
        fn exchange(&self, _: &str, _: &str) -> io::Result<()> {
            Err(io::ErrorKind::Unsupported.into())
        }
        fn unlink(&self, path: &str) -> io::Result<()> {
            self.0.unlink(path)
        }
        fn sync_dir(&self, dir: &str) -> io::Result<()> {
            self.0.sync_dir(dir)
        }
    }

    fn assert_wiped(disk: impl Disk + 'static, root: &std::path::Path) {
        let disk: Arc<dyn Disk> = Arc::new(disk);
        let keyring = DiskKeyring::new(Arc::clone(&disk), "keys");
        let save = |text: &str| keyring.save(&SecretBytes::new(text.into())).unwrap();
        save("old");
        // Hard links to the old content and to the content that a crash has left.
        let old = root.join("second");
        let leftover = root.join("left");
        fs::hard_link(root.join("keys"), &old).unwrap();
        fs::write(root.join("keys.tmp"), "left by a crash").unwrap();
        fs::hard_link(root.join("keys.tmp"), &leftover).unwrap();
        save("new!");
        assert_eq!(read_file(&*disk, "keys", 4).unwrap(), b"new!");
        assert_eq!((fs::read(old).unwrap(), fs::read(leftover).unwrap()), (vec![0; 3], vec![0; 15]));
        assert_eq!(disk.list("").unwrap(), ["keys", "left", "second"]);
    }

    #[test]
    fn replaced_content_is_overwritten_on_the_disk() {
        let scratch = tempfile::tempdir().unwrap();
        assert_wiped(RealDisk::new(scratch.path()).unwrap(), scratch.path());
    }

    #[test]
    fn replaced_content_is_overwritten_without_support_for_exchanging_files() {
        let scratch = tempfile::tempdir().unwrap();
        assert_wiped(WithoutExchange(RealDisk::new(scratch.path()).unwrap()), scratch.path());
    }
}
