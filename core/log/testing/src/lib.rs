//! Simulates a disk in memory for tests, with power cuts and faults at chosen operations.

mod inode;

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use wardroom_keys::SeededRandom;
use wardroom_log::{Disk, DiskFile, checked, parent_of};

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
/// Unsynced writes are in a cache of 512-byte sectors, and the seed decides which of them a crash keeps. Of the name
/// changes that `sync_dir` has not made durable, a crash keeps only the first ones. Files opened before a crash no
/// longer work.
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
    durable_names: BTreeMap<String, u64>,
    /// Name changes since the last sync of their directory, oldest first.
    unsynced_names: Vec<NameChange>,
    /// The fault, and the number of operations before it was set.
    fault: Option<(Fault, u64)>,
    powered_off: bool,
    capacity: Option<u64>,
    /// The bytes of removed files, if they should be kept.
    freed: Option<Vec<Vec<u8>>>,
    operations: u64,
    /// The number of crashes.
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
enum Strike {
    None,
    Short(usize),
    /// The power is cut: the operation may be completed in part, and all later ones fail.
    Off,
}

impl Strike {
    /// Returns an error if the operation was struck.
    fn end(self) -> io::Result<()> {
        if let Self::None = self { Ok(()) } else { Err(eio()) }
    }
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
    /// Counts a write operation, and triggers the fault if it is due.
    fn operation(&mut self, is_sync: bool) -> io::Result<Strike> {
        if self.powered_off {
            return Err(eio());
        }
        let now = self.operations;
        self.operations += 1;
        let Some((fault, since)) = self.fault else { return Ok(Strike::None) };
        let passed = now - since;
        let strike = match fault {
            Fault::Error { after } if after == passed => Err(eio()),
            Fault::SyncFails { after } if after <= passed && is_sync => Err(eio()),
            Fault::ShortWrite { after, written } if after == passed => Ok(Strike::Short(written)),
            Fault::PowerCut { after } if after <= passed => {
                self.powered_off = true;
                Ok(Strike::Off)
            }
            _ => return Ok(Strike::None),
        };
        self.fault = None;
        strike
    }

    fn find(&self, path: &str) -> io::Result<u64> {
        self.names.get(path).copied().ok_or_else(not_found)
    }

    fn has_dir(&self, dir: &str) -> bool {
        dir.is_empty() || self.dirs.iter().any(|known| known == dir)
    }

    /// Changes names. If the power is cut here, the crash decides whether the change is kept.
    fn change(&mut self, change: NameChange) -> io::Result<()> {
        let strike = self.operation(false)?;
        change.apply(&mut self.names);
        self.unsynced_names.push(change);
        strike.end()
    }

    /// The bytes of all files. A removed file takes no space, although a crash may restore it, unless it is `open`.
    fn used(&self, open: u64) -> u64 {
        let takes_space = |id: &u64| *id == open || self.names.values().any(|named| named == id);
        let files = self.inodes.iter().filter(|(id, _)| takes_space(id));
        files.map(|(_, file)| file.content.len() as u64).sum()
    }

    fn forget_unnamed(&mut self) {
        // Keep files that have a name now, or that a crash could restore. As in POSIX, a removed file also stays while
        // it is open: a leader may be sending a snapshot that the next one has replaced.
        self.opened.retain(|(_, file)| file.strong_count() > 0);
        let open = self.opened.iter().map(|(inode, _)| *inode);
        let pending = self.unsynced_names.iter().filter_map(|change| match change {
            NameChange::Add { inode, .. } => Some(*inode),
            _ => None,
        });
        let named = self.names.values().chain(self.durable_names.values()).copied();
        let kept: Vec<u64> = named.chain(pending).chain(open).collect();
        let freed = &mut self.freed;
        self.inodes.retain(|inode, file| {
            let stays = kept.contains(inode);
            if let (false, Some(freed)) = (stays, freed.as_mut()) {
                freed.push(file.durable());
            }
            stays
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
        let keep = draw(&random, inner.unsynced_names.len() + 1);
        for change in inner.unsynced_names.drain(..).take(keep) {
            change.apply(&mut inner.durable_names);
        }
        inner.names = inner.durable_names.clone();
        for file in inner.inodes.values_mut() {
            file.crash(&random);
        }
        inner.opened.clear();
        inner.forget_unnamed();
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
        inner.forget_unnamed();
    }

    /// Copies the disk as it is now. Unsynced writes are also unsynced in the copy.
    #[must_use]
    pub fn copy(&self) -> Self {
        Self(Arc::new(Mutex::new(self.inner().clone())))
    }

    /// Puts the disk back to an earlier [`MemDisk::copy`]. Files that were opened before no longer work.
    pub fn put_back(&self, copy: &Self) {
        let earlier = copy.inner().clone();
        let mut inner = self.inner();
        *inner = Inner { boot: inner.boot + 1, ..earlier };
    }

    /// Sets one fault, which replaces the previous one.
    pub fn inject(&self, fault: Fault) {
        let mut inner = self.inner();
        inner.fault = Some((fault, inner.operations));
    }

    /// Removes the fault if it has not happened yet.
    pub fn heal(&self) {
        self.inner().fault = None;
    }

    /// Bytes that all files together may have; further writes fail with ENOSPC. `None` means no limit.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.inner().capacity = bytes;
    }

    /// The number of write operations so far.
    pub fn operations(&self) -> u64 {
        self.inner().operations
    }

    /// All files and their current bytes, by path. Tests search and change them.
    pub fn dump(&self) -> Vec<(String, Vec<u8>)> {
        let inner = self.inner();
        let content = |inode: &u64| inner.inodes.get(inode).map(|file| file.content.clone()).unwrap_or_default();
        inner.names.iter().map(|(path, inode)| (path.clone(), content(inode))).collect()
    }

    /// From now on, keeps the bytes of removed files, as a real disk does until it overwrites them.
    pub fn keep_freed(&self) {
        self.inner().freed.get_or_insert_default();
    }

    /// The durable bytes of every file, with or without a name, and of those removed since [`MemDisk::keep_freed`].
    /// This is what an attacker finds who removes the disk now.
    pub fn image(&self) -> Vec<Vec<u8>> {
        let inner = self.inner();
        let files = inner.inodes.values().map(Inode::durable);
        files.chain(inner.freed.iter().flatten().cloned()).collect()
    }

    /// Replaces a file's durable bytes, as an attacker with access to the disk would.
    pub fn tamper(&self, path: &str, bytes: Vec<u8>) {
        let mut inner = self.inner();
        let inode = inner.names.get(path).copied().unwrap_or_else(|| {
            inner.next_inode += 1;
            inner.next_inode - 1
        });
        let durable_len = bytes.len();
        inner.inodes.insert(inode, Inode { content: bytes, durable_len, dirty: BTreeMap::new() });
        inner.names.insert(path.to_owned(), inode);
        inner.durable_names.insert(path.to_owned(), inode);
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn file(&self, inner: &mut Inner, inode: u64) -> Arc<dyn DiskFile> {
        let file = Arc::new(MemFile { disk: self.clone(), inode, boot: inner.boot });
        inner.opened.push((inode, Arc::downgrade(&file)));
        file
    }
}

impl Disk for MemDisk {
    fn create_dir(&self, dir: &str) -> io::Result<()> {
        let dir = checked(dir)?;
        let mut inner = self.inner();
        inner.operation(false)?.end()?;
        if !inner.has_dir(dir) {
            inner.dirs.push(dir.to_owned());
        }
        Ok(())
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let dir = checked(dir)?;
        let inner = self.inner();
        if !inner.has_dir(dir) {
            return Err(not_found());
        }
        let inside = inner.names.keys().filter(|path| parent_of(path) == dir);
        Ok(inside.map(|path| path.rsplit('/').next().unwrap_or(path).to_owned()).collect())
    }

    fn create(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        let path = checked(path)?;
        let mut inner = self.inner();
        if inner.names.contains_key(path) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        if !inner.has_dir(parent_of(path)) {
            return Err(not_found());
        }
        let inode = inner.next_inode;
        inner.next_inode += 1;
        inner.inodes.insert(inode, Inode::default());
        inner.change(NameChange::Add { path: path.to_owned(), inode })?;
        Ok(self.file(&mut inner, inode))
    }

    fn open(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        let mut inner = self.inner();
        let inode = inner.find(checked(path)?)?;
        Ok(self.file(&mut inner, inode))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let to = checked(to)?;
        let mut inner = self.inner();
        inner.find(checked(from)?)?;
        inner.change(NameChange::Rename { from: from.to_owned(), to: to.to_owned() })
    }

    fn exchange(&self, one: &str, other: &str) -> io::Result<()> {
        let mut inner = self.inner();
        inner.find(checked(one)?)?;
        inner.find(checked(other)?)?;
        inner.change(NameChange::Exchange { one: one.to_owned(), other: other.to_owned() })
    }

    fn unlink(&self, path: &str) -> io::Result<()> {
        let mut inner = self.inner();
        inner.find(checked(path)?)?;
        inner.change(NameChange::Remove { path: path.to_owned() })
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        let dir = checked(dir)?;
        let inner = &mut *self.inner();
        inner.operation(true)?.end()?;
        for change in inner.unsynced_names.extract_if(.., |change| change.touches(dir)) {
            change.apply(&mut inner.durable_names);
        }
        inner.forget_unnamed();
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
        Ok(self.inner()?.inodes.get(&self.inode).ok_or_else(not_found)?.content.len() as u64)
    }

    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<usize> {
        let inner = self.inner()?;
        let content = &inner.inodes.get(&self.inode).ok_or_else(not_found)?.content;
        let rest = usize::try_from(offset).ok().and_then(|offset| content.get(offset..)).unwrap_or_default();
        let count = rest.len().min(out.len());
        out[..count].copy_from_slice(&rest[..count]);
        Ok(count)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let inner = &mut *self.inner()?;
        let strike = inner.operation(false)?;
        let offset = usize::try_from(offset).map_err(|_| enospc())?;
        let size = inner.inodes.get(&self.inode).ok_or_else(not_found)?.content.len();
        let growth = (offset + bytes.len()).saturating_sub(size) as u64;
        // Written bytes can be changed on a full disk, too.
        if growth > 0 && inner.capacity.is_some_and(|capacity| inner.used(self.inode) + growth > capacity) {
            return Err(enospc());
        }
        let written = if let Strike::Short(written) = strike { written.min(bytes.len()) } else { bytes.len() };
        let file = inner.inodes.get_mut(&self.inode).ok_or_else(not_found)?;
        file.write(offset, &bytes[..written]);
        strike.end()
    }

    fn sync(&self) -> io::Result<()> {
        let mut inner = self.inner()?;
        inner.operation(true)?.end()?;
        let file = inner.inodes.get_mut(&self.inode).ok_or_else(not_found)?;
        file.dirty.clear();
        file.durable_len = file.content.len();
        Ok(())
    }
}
