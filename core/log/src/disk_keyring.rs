//! Saves the keyring to a disk, and leaves no byte of the previous one behind.

use std::io;
use std::sync::Arc;

use wardroom_keys::SecretBytes;

use crate::disk::{Disk, DiskFile, overwrite_with_zeros, parent_of, read_file, temporary_path_of};

/// Far more than any keyring has.
const BYTES_MAX: u64 = 64 << 10;

/// The file of a manager's keyring, on the disk of its log or another one. Implementations of
/// [`wardroom_keys::KeyStore`] use it.
pub struct DiskKeyring {
    disk: Arc<dyn Disk>,
    path: String,
    /// The second file, which has the new keyring first and the previous one then.
    temporary: String,
}

impl DiskKeyring {
    pub fn new(disk: Arc<dyn Disk>, path: impl Into<String>) -> Self {
        let path = path.into();
        Self { disk, temporary: temporary_path_of(&path), path }
    }

    /// Returns the keyring's bytes; `None` if there is no keyring yet. Calls [`Self::sweep`] first, so use it only at
    /// the start, too.
    pub fn load(&self) -> io::Result<Option<SecretBytes>> {
        self.sweep()?;
        let bytes = if_found(read_file(&*self.disk, &self.path, BYTES_MAX))?;
        Ok(bytes.map(SecretBytes::new))
    }

    /// Replaces the keyring. On return the new keyring is durable, and the previous bytes are overwritten with zeros.
    /// After an error or a crash, the file contains one of the two, and the call may be repeated.
    pub fn save(&self, bytes: &SecretBytes) -> io::Result<()> {
        self.sweep()?;
        let file = self.disk.create(&self.temporary)?;
        // Make the name durable before writing content, so that a crash never leaves content without a name.
        self.sync_names()?;
        file.write_at(0, bytes.expose())?;
        file.sync()?;
        match self.disk.exchange(&self.temporary, &self.path) {
            // `sweep` wipes the old content only when no crash can restore it as the current one.
            Ok(()) => self.sweep(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.disk.rename(&self.temporary, &self.path)?;
                self.sync_names()
            }
            Err(error) if error.kind() == io::ErrorKind::Unsupported => self.replace_without_exchange(),
            Err(error) => Err(error),
        }
    }

    /// Replaces the file where the file system cannot exchange files. A crash between the last two steps leaves the old
    /// content on the disk without a name. This cannot be avoided there.
    fn replace_without_exchange(&self) -> io::Result<()> {
        let old = if_found(self.disk.open(&self.path))?;
        self.disk.rename(&self.temporary, &self.path)?;
        self.sync_names()?;
        old.map_or(Ok(()), |old| zero(&*old))
    }

    /// Overwrites and removes the second file, which a crash during [`Self::save`] may have left. It has the previous
    /// keyring, or a new one that was never used.
    pub fn sweep(&self) -> io::Result<()> {
        let Some(file) = if_found(self.disk.open(&self.temporary))? else {
            return Ok(());
        };
        // First make a pending exchange durable. Otherwise the next crash could undo it, and this content would be the
        // current one again.
        self.sync_names()?;
        zero(&*file)?;
        self.disk.unlink(&self.temporary)?;
        self.sync_names()
    }

    fn sync_names(&self) -> io::Result<()> {
        self.disk.sync_dir(parent_of(&self.path))
    }
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        found => found.map(Some),
    }
}

fn zero(file: &dyn DiskFile) -> io::Result<()> {
    overwrite_with_zeros(file, 0, file.size()?)?;
    file.sync()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a test that unwraps wrongly fails, which is its purpose

    use std::fs;

    use super::*;
    use crate::disk::RealDisk;

    /// A file system that cannot exchange files.
    struct Plain(RealDisk);

    impl Disk for Plain {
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

    fn is_wiped(disk: impl Disk + 'static, root: &std::path::Path) {
        let disk: Arc<dyn Disk> = Arc::new(disk);
        let keyring = DiskKeyring::new(Arc::clone(&disk), "keys");
        let save = |text: &str| keyring.save(&SecretBytes::new(text.into())).unwrap();
        save("old");
        // Hard links to the old content and to the content that a crash has left.
        let old = root.join("second");
        let left = root.join("left");
        fs::hard_link(root.join("keys"), &old).unwrap();
        fs::write(root.join("keys.tmp"), "left by a crash").unwrap();
        fs::hard_link(root.join("keys.tmp"), &left).unwrap();
        save("new!");
        assert_eq!(read_file(&*disk, "keys", 4).unwrap(), b"new!");
        assert_eq!((fs::read(old).unwrap(), fs::read(left).unwrap()), (vec![0; 3], vec![0; 15]));
        assert_eq!(disk.list("").unwrap(), ["keys", "left", "second"]);
    }

    #[test]
    fn replaced_content_is_overwritten_on_the_disk() {
        let scratch = tempfile::tempdir().unwrap();
        is_wiped(RealDisk::new(scratch.path()).unwrap(), scratch.path());
    }

    #[test]
    fn replaced_content_is_overwritten_without_support_for_exchanging_files() {
        let scratch = tempfile::tempdir().unwrap();
        is_wiped(Plain(RealDisk::new(scratch.path()).unwrap()), scratch.path());
    }
}
