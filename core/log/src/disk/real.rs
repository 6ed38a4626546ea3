//! Implements `Disk` on a directory that only its owner may enter.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::fs::{CWD, RenameFlags, renameat_with, statvfs};
use rustix::io::Errno;

use super::{Disk, DiskFile, check_path, parent_of};

/// A [`Disk`] of real files under one directory. Directories get mode 0700, and files 0600.
#[derive(Clone, Debug)]
pub struct RealDisk {
    root: PathBuf,
    simulates_full_disk: Arc<AtomicBool>,
}

impl RealDisk {
    /// Creates the directory and its parents if they do not exist.
    pub fn new(root: impl Into<PathBuf>) -> io::Result<Self> {
        let root = root.into();
        DirBuilder::new().recursive(true).mode(0o700).create(&root)?;
        Ok(Self { root, simulates_full_disk: Arc::default() })
    }

    /// Makes the disk simulate a full file system whenever `simulates_full_disk` is set.
    #[must_use]
    pub fn simulate_full_while(self, simulates_full_disk: Arc<AtomicBool>) -> Self {
        Self { simulates_full_disk, ..self }
    }

    fn wrap_file(&self, file: File) -> Arc<dyn DiskFile> {
        Arc::new(RealFile { file, simulates_full_disk: Arc::clone(&self.simulates_full_disk) })
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Resolves `path` against the root. Fails if it could lead outside the root.
    fn path(&self, path: &str) -> io::Result<PathBuf> {
        Ok(self.root.join(check_path(path)?))
    }
}

impl Disk for RealDisk {
    fn free_bytes(&self) -> Option<u64> {
        statvfs(&self.root).ok().map(|stats| stats.f_bavail.saturating_mul(stats.f_frsize))
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        match DirBuilder::new().mode(0o700).create(self.path(dir)?) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            Err(error) => Err(error),
            Ok(()) => self.sync_dir(parent_of(dir)),
        }
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(self.path(dir)?)? {
            let entry = entry?;
            // Skip names that are not UTF-8, because wardroom never creates them.
            if entry.file_type()?.is_file()
                && let Ok(name) = entry.file_name().into_string()
            {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    fn create(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        let file = OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(self.path(path)?)?;
        Ok(self.wrap_file(file))
    }

    fn open(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        let file = OpenOptions::new().read(true).write(true).open(self.path(path)?)?;
        Ok(self.wrap_file(file))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path(from)?, self.path(to)?)
    }

    fn exchange(&self, one: &str, other: &str) -> io::Result<()> {
        let one = self.path(one)?;
        let other = self.path(other)?;
        renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE).map_err(|error| match error {
            // The file system or the kernel does not support `RENAME_EXCHANGE`.
            Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP => io::ErrorKind::Unsupported.into(),
            error => error.into(),
        })
    }

    fn unlink(&self, path: &str) -> io::Result<()> {
        fs::remove_file(self.path(path)?)
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        File::open(self.path(dir)?)?.sync_all()
    }
}

struct RealFile {
    file: File,
    simulates_full_disk: Arc<AtomicBool>,
}

impl DiskFile for RealFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(out, offset)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        // Simulate a full disk, on which a file can be changed but cannot grow.
        if self.simulates_full_disk.load(Ordering::Relaxed) && offset + bytes.len() as u64 > self.size()? {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.file.write_all_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::super::{read_file, write_file};
    use super::*;

    #[test]
    fn only_the_owner_may_access_the_files() {
        let scratch = tempfile::tempdir().unwrap();
        let disk = RealDisk::new(scratch.path().join("data")).unwrap();
        disk.create_dir("log").unwrap();
        disk.create_dir("log").unwrap();
        disk.create("log/a").unwrap();
        let mode = |path: &str| fs::metadata(disk.root().join(path)).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(""), mode("log"), mode("log/a")), (0o700, 0o700, 0o600));
        assert_eq!(disk.create("log/a").err().unwrap().kind(), io::ErrorKind::AlreadyExists);
    }

    #[test]
    fn files_are_replaced_atomically_and_read_within_a_limit() {
        let scratch = tempfile::tempdir().unwrap();
        let disk = RealDisk::new(scratch.path()).unwrap();
        write_file(&disk, "keys", b"old").unwrap();
        disk.create("keys.tmp").unwrap(); // as left by a crash before the rename
        write_file(&disk, "keys", b"new!").unwrap();
        assert_eq!(read_file(&disk, "keys", 4).unwrap(), b"new!");
        assert_eq!(read_file(&disk, "keys", 3).err().unwrap().kind(), io::ErrorKind::FileTooLarge);
        assert_eq!(disk.list("").unwrap(), ["keys"]);
    }

    #[test]
    fn no_path_can_leave_the_root() {
        let scratch = tempfile::tempdir().unwrap();
        let disk = RealDisk::new(scratch.path()).unwrap();
        for path in ["../x", "/etc/passwd", "a/../../x", "a//b", "./a"] {
            assert_eq!(disk.open(path).err().unwrap().kind(), io::ErrorKind::InvalidInput, "{path}");
        }
    }
}
