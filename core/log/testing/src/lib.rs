//! Simulates a disk in memory for tests, with power cuts and faults at chosen operations.

mod inode;

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use wardroom_keys::SeededRandom;
use wardroom_log::{Disk, DiskFile, check_path, parent_of};

use inode::{Inode, draw};

/// A fault of a [`MemDisk`]. `after` counts the write operations from now on; 0 is the next one.
///
/// Write operations are `create_dir`, `create`, `rename`, `exchange`, `unlink`, `sync_dir`, `write_at` and `sync`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// This operation fails with EIO and changes nothing.
    Error { after: u64 },
    /// This operation, if it is a write, stops after `written` bytes with EIO.
    ShortWrite { after: u64, written: usize },
    /// The first sync of a file at or after this operation fails. The data may or may not reach the disk.
    SyncFails { after: u64 },
    /// This operation is completed in part or not at all, and all later ones fail until [`MemDisk::crash`].
    PowerCut { after: u64 },
}

/// A disk in memory. Clones share the same disk, so it survives the simulated machine that used it.
///
/// A crash keeps a random selection of the unsynced 512-byte sectors. It also keeps a random number of the unsynced
/// creations, renames and removals, oldest first. Files opened before a crash no longer work.
#[derive(Clone, Default)]
pub struct MemDisk(Arc<Mutex<Inner>>);

#[derive(Clone, Default)]
struct Inner {
    inodes: BTreeMap<u64, Inode>,
    next_inode: u64,
    /// The files that were opened since the last crash, with their inodes.
    opened: Vec<(u64, Weak<MemFile>)>,
    dirs: Vec<String>,
    names: BTreeMap<String, u64>,
    /// The inode of each path as of the last sync of its directory.
    durable_names: BTreeMap<String, u64>,
    /// Name changes since the last sync of their directory, oldest first.
    unsynced_names: Vec<NameChange>,
    /// The injected fault, and the value of `operations` when it was injected.
    fault: Option<(Fault, u64)>,
    powered_off: bool,
    capacity: Option<u64>,
    /// The contents of removed files. It is `None` unless a test has called [`MemDisk::keep_freed`].
    freed: Option<Vec<Vec<u8>>>,
    operations: u64,
    /// The number of crashes so far. A file handle works only until this number changes.
    boot: u64,
}

#[derive(Clone)]
enum NameChange {
    Add { path: String, inode: u64 },
    Remove { path: String },
    Rename { from: String, to: String },
    Exchange { one: String, other: String },
}

impl NameChange {
    /// Returns whether the change affects a file in `dir`.
    fn touches(&self, dir: &str) -> bool {
        match self {
            Self::Add { path, .. } | Self::Remove { path } => parent_of(path) == dir,
            Self::Rename { from: one, to: other } | Self::Exchange { one, other } => {
                parent_of(one) == dir || parent_of(other) == dir
            }
        }
    }

    fn apply(&self, names: &mut BTreeMap<String, u64>) {
        match self {
            Self::Add { path, inode } => {
                names.insert(path.clone(), *inode);
            }
            Self::Remove { path } => {
                names.remove(path);
            }
            Self::Rename { from, to } => {
                if let Some(inode) = names.remove(from) {
                    names.insert(to.clone(), inode);
                }
            }
            Self::Exchange { one, other } => {
                if let (Some(first), Some(second)) = (names.remove(one), names.remove(other)) {
                    names.insert(one.clone(), second);
                    names.insert(other.clone(), first);
                }
            }
        }
    }
}

/// What the fault does to the current operation.
enum FaultEffect {
    None,
    /// A write stops after this many bytes.
    ShortWrite(usize),
    /// The power is cut: the operation may be completed in part, and all later ones fail.
    PowerCut,
}

impl FaultEffect {
    /// Returns the result of the operation, which is an error unless no fault has affected it.
    fn into_result(self) -> io::Result<()> {
        match self {
            Self::None => Ok(()),
            Self::ShortWrite(_) | Self::PowerCut => Err(eio()),
        }
    }
}

/// The kind of a write operation, which determines the faults that can affect it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    Change,
    Sync,
}

fn eio() -> io::Error {
    io::Error::from_raw_os_error(5)
}

fn enospc() -> io::Error {
    io::Error::from_raw_os_error(28)
}

fn not_found() -> io::Error {
    io::ErrorKind::NotFound.into()
}

impl Inner {
    /// Counts a write operation, and triggers the injected fault if it is due. An error means that the operation must
    /// change nothing. Otherwise the result says how the fault affects it.
    fn begin(&mut self, operation: Operation) -> io::Result<FaultEffect> {
        if self.powered_off {
            return Err(eio());
        }
        let number = self.operations;
        self.operations += 1;

        let Some((fault, injected_at)) = self.fault else { return Ok(FaultEffect::None) };
        let elapsed = number - injected_at;
        let effect = match fault {
            Fault::Error { after } if after == elapsed => Err(eio()),
            Fault::SyncFails { after } if after <= elapsed && operation == Operation::Sync => Err(eio()),
            Fault::ShortWrite { after, written } if after == elapsed => Ok(FaultEffect::ShortWrite(written)),
            Fault::PowerCut { after } if after <= elapsed => {
                self.powered_off = true;
                Ok(FaultEffect::PowerCut)
            }
            _ => return Ok(FaultEffect::None),
        };
        self.fault = None;
        effect
    }

    fn allocate_inode(&mut self) -> u64 {
        let inode = self.next_inode;
        self.next_inode += 1;
        inode
    }

    fn find_inode(&self, path: &str) -> io::Result<u64> {
        self.names.get(path).copied().ok_or_else(not_found)
    }

    fn has_dir(&self, dir: &str) -> bool {
        dir.is_empty() || self.dirs.iter().any(|existing| existing == dir)
    }

    /// Applies a change of file names without syncing it. The next crash decides whether an unsynced change is kept.
    fn change_names(&mut self, change: NameChange) -> io::Result<()> {
        let effect = self.begin(Operation::Change)?;
        change.apply(&mut self.names);
        self.unsynced_names.push(change);
        effect.into_result()
    }

    /// Returns the total size of all files that have a name, and of the file `open_inode`, even if it was removed.
    fn used_bytes(&self, open_inode: u64) -> u64 {
        let mut total = 0;
        for (inode, file) in &self.inodes {
            if *inode == open_inode || self.names.values().any(|named| named == inode) {
                total += file.content.len() as u64;
            }
        }
        total
    }

    /// Frees the files that have no name, are not open, and cannot be restored by a crash.
    fn free_unreferenced_inodes(&mut self) {
        let mut referenced: Vec<u64> = self.names.values().chain(self.durable_names.values()).copied().collect();
        for change in &self.unsynced_names {
            if let NameChange::Add { inode, .. } = change {
                referenced.push(*inode);
            }
        }
        // As in POSIX, a removed file stays while it is open. A leader may still be sending a replaced snapshot.
        self.opened.retain(|(_, file)| file.strong_count() > 0);
        referenced.extend(self.opened.iter().map(|(inode, _)| *inode));

        self.inodes.retain(|inode, file| {
            let is_referenced = referenced.contains(inode);
            if !is_referenced && let Some(freed) = &mut self.freed {
                freed.push(file.durable());
            }
            is_referenced
        });
    }
}

impl MemDisk {
    pub fn new() -> Self {
        Self::default()
    }

    /// Cuts the power and restores it. `seed` decides which unsynced writes are lost or torn.
    pub fn crash(&self, seed: u64) {
        let inner = &mut *self.inner();
        let random = SeededRandom::new(seed);

        let surviving_changes = draw(&random, inner.unsynced_names.len() + 1);
        for change in inner.unsynced_names.drain(..).take(surviving_changes) {
            change.apply(&mut inner.durable_names);
        }
        inner.names = inner.durable_names.clone();
        for file in inner.inodes.values_mut() {
            file.crash(&random);
        }

        inner.opened.clear();
        inner.free_unreferenced_inodes();
        inner.fault = None;
        inner.powered_off = false;
        inner.boot += 1;
    }

    /// Removes all files and directories durably.
    pub fn wipe(&self) {
        let mut inner = self.inner();
        inner.dirs.clear();
        inner.names.clear();
        inner.durable_names.clear();
        inner.unsynced_names.clear();
        inner.free_unreferenced_inodes();
    }

    /// Copies the disk as it is now. Unsynced writes are also unsynced in the copy.
    #[must_use]
    pub fn copy(&self) -> Self {
        Self(Arc::new(Mutex::new(self.inner().clone())))
    }

    /// Restores the disk to an earlier [`MemDisk::copy`]. Files that were opened before no longer work.
    pub fn restore(&self, copy: &Self) {
        let earlier = copy.inner().clone();
        let mut inner = self.inner();
        *inner = Inner { boot: inner.boot + 1, ..earlier };
    }

    /// Sets one fault, which replaces the previous one.
    pub fn inject(&self, fault: Fault) {
        let mut inner = self.inner();
        inner.fault = Some((fault, inner.operations));
    }

    /// Removes the injected fault if it has not happened yet.
    pub fn clear_fault(&self) {
        self.inner().fault = None;
    }

    /// Limits the total size of all files. Writes beyond the limit fail with ENOSPC, and `None` removes the limit.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.inner().capacity = bytes;
    }

    /// Returns the number of write operations so far.
    pub fn operations(&self) -> u64 {
        self.inner().operations
    }

    /// Returns the path and the current content of every file.
    pub fn dump(&self) -> Vec<(String, Vec<u8>)> {
        let inner = self.inner();
        let mut files = Vec::new();
        for (path, inode) in &inner.names {
            let content = inner.inodes.get(inode).map_or_default(|file| file.content.clone());
            files.push((path.clone(), content));
        }
        files
    }

    /// From now on, keeps the bytes of removed files, as a real disk does until it overwrites them.
    pub fn keep_freed(&self) {
        self.inner().freed.get_or_insert_default();
    }

    /// Returns everything that somebody who stole the disk now could read: the durable content of every file, with or
    /// without a name, and of the files removed since [`MemDisk::keep_freed`].
    pub fn image(&self) -> Vec<Vec<u8>> {
        let inner = self.inner();
        let mut contents: Vec<Vec<u8>> = inner.inodes.values().map(Inode::durable).collect();
        if let Some(freed) = &inner.freed {
            contents.extend_from_slice(freed);
        }
        contents
    }

    /// Replaces a file's durable bytes, as an attacker with access to the disk would.
    pub fn tamper(&self, path: &str, bytes: Vec<u8>) {
        let mut inner = self.inner();
        let inode = match inner.names.get(path) {
            Some(inode) => *inode,
            None => inner.allocate_inode(),
        };
        let durable_len = bytes.len();
        inner.inodes.insert(inode, Inode { content: bytes, durable_len, dirty: BTreeMap::new() });
        inner.names.insert(path.to_owned(), inode);
        inner.durable_names.insert(path.to_owned(), inode);
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn open_inode(&self, inner: &mut Inner, inode: u64) -> Arc<dyn DiskFile> {
        let file = Arc::new(MemFile { disk: self.clone(), inode, boot: inner.boot });
        inner.opened.push((inode, Arc::downgrade(&file)));
        file
    }
}

impl Disk for MemDisk {
    fn create_dir(&self, dir: &str) -> io::Result<()> {
        let dir = check_path(dir)?;
        let mut inner = self.inner();
        inner.begin(Operation::Change)?.into_result()?;
        if !inner.has_dir(dir) {
            inner.dirs.push(dir.to_owned());
        }
        Ok(())
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let dir = check_path(dir)?;
        let inner = self.inner();
        if !inner.has_dir(dir) {
            return Err(not_found());
        }
        let paths_in_dir = inner.names.keys().filter(|path| parent_of(path) == dir);
        Ok(paths_in_dir.map(|path| path.rsplit('/').next().unwrap_or(path).to_owned()).collect())
    }

    fn create(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        let path = check_path(path)?;
        let mut inner = self.inner();
        if inner.names.contains_key(path) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        if !inner.has_dir(parent_of(path)) {
            return Err(not_found());
        }

        let inode = inner.allocate_inode();
        inner.inodes.insert(inode, Inode::default());
        inner.change_names(NameChange::Add { path: path.to_owned(), inode })?;
        Ok(self.open_inode(&mut inner, inode))
    }

    fn open(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        let mut inner = self.inner();
        let inode = inner.find_inode(check_path(path)?)?;
        Ok(self.open_inode(&mut inner, inode))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let to = check_path(to)?;
        let mut inner = self.inner();
        inner.find_inode(check_path(from)?)?;
        inner.change_names(NameChange::Rename { from: from.to_owned(), to: to.to_owned() })
    }

    fn exchange(&self, one: &str, other: &str) -> io::Result<()> {
        let mut inner = self.inner();
        inner.find_inode(check_path(one)?)?;
        inner.find_inode(check_path(other)?)?;
        inner.change_names(NameChange::Exchange { one: one.to_owned(), other: other.to_owned() })
    }

    fn unlink(&self, path: &str) -> io::Result<()> {
        let mut inner = self.inner();
        inner.find_inode(check_path(path)?)?;
        inner.change_names(NameChange::Remove { path: path.to_owned() })
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        let dir = check_path(dir)?;
        let inner = &mut *self.inner();
        inner.begin(Operation::Sync)?.into_result()?;
        for change in inner.unsynced_names.extract_if(.., |change| change.touches(dir)) {
            change.apply(&mut inner.durable_names);
        }
        inner.free_unreferenced_inodes();
        Ok(())
    }
}

struct MemFile {
    disk: MemDisk,
    inode: u64,
    /// The number of crashes before the file was opened.
    boot: u64,
}

impl MemFile {
    /// Locks the disk. Fails if the machine has crashed since this file was opened.
    fn inner(&self) -> io::Result<MutexGuard<'_, Inner>> {
        let inner = self.disk.inner();
        if inner.boot == self.boot {
            Ok(inner)
        } else {
            Err(io::Error::other("the machine that opened the file has crashed"))
        }
    }
}

impl DiskFile for MemFile {
    fn size(&self) -> io::Result<u64> {
        let inner = self.inner()?;
        let file = inner.inodes.get(&self.inode).ok_or_else(not_found)?;
        Ok(file.content.len() as u64)
    }

    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<usize> {
        let inner = self.inner()?;
        let content = &inner.inodes.get(&self.inode).ok_or_else(not_found)?.content;
        let offset = usize::try_from(offset).unwrap_or(usize::MAX);
        let available = content.get(offset..).unwrap_or_default();
        let count = available.len().min(out.len());
        out[..count].copy_from_slice(&available[..count]);
        Ok(count)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let inner = &mut *self.inner()?;
        let effect = inner.begin(Operation::Change)?;
        let offset = usize::try_from(offset).map_err(|_| enospc())?;
        let size = inner.inodes.get(&self.inode).ok_or_else(not_found)?.content.len();
        let growth = (offset + bytes.len()).saturating_sub(size) as u64;
        // Existing bytes can be overwritten even on a full disk.
        if growth > 0 && inner.capacity.is_some_and(|capacity| inner.used_bytes(self.inode) + growth > capacity) {
            return Err(enospc());
        }

        let written_len = if let FaultEffect::ShortWrite(len) = effect { len.min(bytes.len()) } else { bytes.len() };
        let file = inner.inodes.get_mut(&self.inode).ok_or_else(not_found)?;
        file.write(offset, &bytes[..written_len]);
        effect.into_result()
    }

    fn sync(&self) -> io::Result<()> {
        let mut inner = self.inner()?;
        inner.begin(Operation::Sync)?.into_result()?;
        let file = inner.inodes.get_mut(&self.inode).ok_or_else(not_found)?;
        file.dirty.clear();
        file.durable_len = file.content.len();
        Ok(())
    }
}
