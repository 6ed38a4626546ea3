//! Writes a task's files to tmpfs as a new set, and makes it visible with one rename. The old set is erased later.
//!
//! Each file is created with mode 0 in a directory that is not visible yet. Owner, mode and content are set through the
//! open handle. So the bytes never have a wrong owner or too wide a mode.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::fd::{AsFd, OwnedFd};
use rustix::fs::{
    AtFlags, FileType, Gid, Mode, Uid, fchmod, fchown, fstat, mkdirat, readlinkat, renameat, symlinkat, unlinkat,
};
use rustix::io::Errno;
use rustix::process::geteuid;
use wardroom_api::spec::mistakes::{VAR_RUN_SECRETS, name_in_var_run};
use wardroom_keys::SecretBytes;

use super::{
    ABSOLUTE_DIR, FileState, Files, FilesError, Leftover, NewFile, Reach, Root, SetName, Target, Written, erase,
    open_beneath, open_files, record_file,
};
use crate::ids::TaskId;

const CURRENT: &str = "..data";
const NEXT: &str = "..data_tmp";
/// The directory with a task's files, inside the task's own directory.
const SECRETS: &str = "secrets";
const SET: &str = "..set-";
/// Larger than any value. Limits how much is read back from a file that was enlarged by another program.
const VALUE_BYTES_MAX: u64 = 1 << 20;

/// Files on tmpfs or ramfs, below a root that was checked.
pub struct TmpfsFiles {
    root: Root,
    sequence: AtomicU64,
    /// The state directory of the daemon whose next run adopts the tasks.
    owner: Option<PathBuf>,
}

impl TmpfsFiles {
    /// Does not change existing files. [`Files::wipe`] removes those of an earlier run.
    pub fn new(root: Root) -> Self {
        Self { root, sequence: AtomicU64::new(1), owner: None }
    }

    /// With the state directory of a daemon, tasks get records, and other workers leave their files alone.
    #[must_use]
    pub fn owned_by(self, state_dir: Option<PathBuf>) -> Self {
        Self { owner: state_dir, ..self }
    }

    pub fn root(&self) -> &Root {
        &self.root
    }

    fn own_directory(&self, task: &TaskId) -> Result<OwnedFd, FilesError> {
        open_beneath::directory(self.root.handle(), name(task)?)
            .map_err(FilesError::io(format!("open the directory of task {task}")))
    }

    /// An adopted task has sets that an earlier run has numbered.
    fn unused_set_name(&self, secrets: &OwnedFd) -> SetName {
        loop {
            let name = format!("{SET}{}", self.sequence.fetch_add(1, Ordering::Relaxed));
            if open_beneath::directory(secrets, &name).is_err() {
                return SetName(name);
            }
        }
    }

    fn leftover(&self, task: TaskId) -> Option<Leftover> {
        let record = record_file::read(&self.own_directory(&task).ok()?)?;
        let secrets = self.secrets(&task).ok();
        Some(Leftover {
            visible_set: secrets.as_ref().and_then(|secrets| record_file::visible_set(secrets, CURRENT)),
            sets: secrets.and_then(|secrets| record_file::sets(&secrets).ok()).unwrap_or_default(),
            task,
            record,
        })
    }

    fn secrets(&self, task: &TaskId) -> Result<OwnedFd, FilesError> {
        open_beneath::directory(self.root.handle(), &format!("{}/{SECRETS}", name(task)?))
            .map_err(FilesError::io(format!("open the directory of task {task}")))
    }

    /// Returns the task's own directory, and that of its files. The first is closed before new files need that, and
    /// opened only after they have replaced the old ones.
    fn make_secrets(&self, task: &TaskId, passage: Passage) -> Result<(OwnedFd, OwnedFd), FilesError> {
        let name = name(task)?;
        let made = || {
            let own = match open_beneath::directory(self.root.handle(), name) {
                Ok(own) if passage == Passage::Everybody => own,
                Ok(own) => passage.set(&own).map(|()| own)?,
                Err(_) => make_directory(self.root.handle(), name, 0o700)?,
            };
            make_directory(&own, SECRETS, 0o755).map(|secrets| (own, secrets))
        };
        made().map_err(FilesError::io(format!("create the directory of task {task}")))
    }
}

/// Who besides the worker's user may enter the directory of a task. Every viewer knows its path.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Passage {
    Nobody,
    /// The group of all files.
    Group(u32),
    /// The modes of the files keep other users out.
    Everybody,
}

impl Passage {
    fn of(reach: Reach, files: &[NewFile<'_>]) -> Self {
        let gid = files.first().map_or(0, |file| file.gid);
        if reach != Reach::Host {
            Self::Nobody
        } else if files.iter().all(|file| file.mode & 0o006 == 0) {
            Self::Everybody
        } else if geteuid().is_root() && ![0, u32::MAX].contains(&gid) && files.iter().all(|file| file.gid == gid) {
            Self::Group(gid)
        } else {
            Self::Nobody
        }
    }

    fn set(self, directory: &OwnedFd) -> rustix::io::Result<()> {
        let mode = match self {
            Self::Nobody => 0o700,
            Self::Group(gid) => fchown(directory, None, Some(Gid::from_raw(gid))).map(|()| 0o710)?,
            Self::Everybody => 0o711,
        };
        fchmod(directory, Mode::from_raw_mode(mode))
    }
}

impl Files for TmpfsFiles {
    fn directory(&self, task: &TaskId) -> PathBuf {
        self.root.path().join(task.as_str()).join(SECRETS)
    }

    fn hidden(&self) -> Option<PathBuf> {
        Some(self.root.path().to_owned())
    }

    fn publish_and(
        &self,
        task: &TaskId,
        reach: Reach,
        files: &[NewFile<'_>],
        each: &mut dyn FnMut(Written<'_>),
    ) -> Result<SetName, FilesError> {
        let passage = Passage::of(reach, files);
        let (own, secrets) = self.make_secrets(task, passage)?;
        let set = self.unused_set_name(&secrets);
        let directory = make_directory(&secrets, &set.0, 0o755).map_err(FilesError::io("create a set"))?;
        let written = write_all(&directory, files, each).and_then(|()| switch(&secrets, &set, files));
        if let Err(error) = written {
            let is_erased = erase::tree(&secrets, &set.0).is_ok();
            let _ = drop_stale_links(&secrets);
            return Err(if is_erased { error } else { FilesError::Abandoned { set, cause: Box::new(error) } });
        }
        // The new set is visible already. A link that points nowhere is harmless.
        let _ = drop_stale_links(&secrets);
        if let Err(error) = passage.set(&own) {
            tracing::warn!(%task, %error, "cannot open the directory of a task for the owners of its files");
        }
        Ok(set)
    }

    fn find(&self, task: &TaskId, target: &Target) -> Result<FileState, FilesError> {
        open_beneath::find(self.secrets(task)?, target.as_str())
            .and_then(state)
            .map_err(FilesError::io(format!("find {target} of task {task}")))
    }

    fn is_open(&self, task: &TaskId, set: &SetName, target: &Target) -> bool {
        let secrets = self.secrets(task).ok();
        let directory = secrets.and_then(|secrets| open_beneath::directory(secrets, &set.0).ok());
        let file = directory.and_then(|directory| erase::open(directory, target.as_str()).ok());
        file.is_some_and(|file| open_files::is_open_elsewhere(&file))
    }

    fn erase_files(&self, task: &TaskId, set: &SetName, targets: &[Target]) -> Result<(), FilesError> {
        let doing = || format!("erase files of task {task}");
        let secrets = self.secrets(task)?;
        let set = match open_beneath::directory(&secrets, &set.0) {
            Err(Errno::NOENT) => return Ok(()),
            opened => opened.map_err(FilesError::io(doing()))?,
        };
        for target in targets {
            erase::file(&set, target.as_str()).map_err(FilesError::io(doing()))?;
            // The kernel refuses to remove directories that are not empty.
            for directory in target.directories().collect::<Vec<_>>().into_iter().rev() {
                let _ = unlinkat(&set, directory, AtFlags::REMOVEDIR);
            }
        }
        // A link that points nowhere is harmless.
        let _ = drop_stale_links(&secrets);
        Ok(())
    }

    fn erase_set(&self, task: &TaskId, set: &SetName) -> Result<(), FilesError> {
        erase::tree(self.secrets(task)?, &set.0).map_err(FilesError::io(format!("erase an old set of task {task}")))
    }

    fn erase_task(&self, task: &TaskId) -> Result<(), FilesError> {
        erase::tree(self.root.handle(), name(task)?).map_err(FilesError::io(format!("erase the files of task {task}")))
    }

    fn keeps_records(&self) -> bool {
        self.owner.is_some()
    }

    fn write_record(&self, task: &TaskId, record: &[u8]) -> Result<(), FilesError> {
        let Some(owner) = &self.owner else { return Ok(()) };
        record_file::write(&self.own_directory(task)?, owner, record)
            .map_err(FilesError::io(format!("write the record of task {task}")))
    }

    fn remove_record(&self, task: &TaskId) -> Result<(), FilesError> {
        record_file::remove(&self.own_directory(task)?)
            .map_err(FilesError::io(format!("remove the record of task {task}")))
    }

    fn leftovers(&self) -> Vec<Leftover> {
        let tasks = open_beneath::entries(self.root.handle()).unwrap_or_default();
        tasks.into_iter().filter_map(|(name, _)| self.leftover(TaskId::new(name))).collect()
    }

    fn handle(&self, task: &TaskId, target: &Target) -> Option<OwnedFd> {
        open_beneath::find(self.secrets(task).ok()?, target.as_str()).ok()
    }

    fn wipe_except(&self, kept: &BTreeSet<TaskId>) -> Result<(), FilesError> {
        erase::contents_except(self.root.handle(), &|name| kept.contains(&TaskId::new(name)))
            .map_err(FilesError::io("erase everything"))
    }

    fn leave(&self) -> Result<(), FilesError> {
        self.wipe()?;
        self.root.release().map_err(FilesError::io("remove the directory"))
    }
}

/// Checks that a task's id is safe as the name of a directory.
fn name(task: &TaskId) -> Result<&str, FilesError> {
    let text = task.as_str();
    if text.is_empty() || text.len() > 64 || !text.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return Err(FilesError::TaskName(text.escape_default().to_string()));
    }
    Ok(text)
}

/// Creates a directory if it is missing, and opens it. Sets the mode explicitly, because of the umask.
fn make_directory(below: impl AsFd, name: &str, mode: u32) -> rustix::io::Result<OwnedFd> {
    match mkdirat(below.as_fd(), name, Mode::RWXU) {
        Ok(()) | Err(Errno::EXIST) => {}
        Err(error) => return Err(error),
    }
    let directory = open_beneath::directory(below, name)?;
    fchmod(&directory, Mode::from_raw_mode(mode))?;
    Ok(directory)
}

fn write_all(set: &OwnedFd, files: &[NewFile<'_>], each: &mut dyn FnMut(Written<'_>)) -> Result<(), FilesError> {
    for (place, file) in files.iter().enumerate() {
        let doing = || FilesError::io(format!("write {}", file.target));
        if let Some(home) = file.kept_in {
            link_to(set, file.target, home).map_err(doing())?;
            continue;
        }
        let handle = write_one(set, file).map_err(doing())?;
        each(Written {
            place,
            read_back: read_whole(&handle).map_err(doing())?,
            state: state(&handle).map_err(doing())?,
            handle: Some(handle.as_fd()),
        });
    }
    Ok(())
}

/// Links to the file in an earlier set, relatively, because tasks see the directory under different paths.
fn link_to(set: &OwnedFd, target: &Target, home: &SetName) -> rustix::io::Result<()> {
    let mut up = String::from("../");
    for directory in target.directories() {
        make_directory(set, directory, 0o755)?;
        up.push_str("../");
    }
    symlinkat(format!("{up}{}/{}", home.0, target.as_str()), set, target.as_str())
}

fn write_one(set: &OwnedFd, file: &NewFile<'_>) -> rustix::io::Result<File> {
    for directory in file.target.directories() {
        make_directory(set, directory, 0o755)?;
    }
    let created = open_beneath::create(set, file.target.as_str())?;
    if geteuid().is_root() {
        // The kernel treats the id with all bits set as "do not change".
        if file.uid == u32::MAX || file.gid == u32::MAX {
            return Err(Errno::INVAL);
        }
        fchown(&created, Some(Uid::from_raw(file.uid)), Some(Gid::from_raw(file.gid)))?;
    }
    fchmod(&created, Mode::from_raw_mode(file.mode & 0o777))?;
    let mut created = File::from(created);
    created.write_all(file.value.expose()).map_err(|error| Errno::from_io_error(&error).unwrap_or(Errno::IO))?;
    Ok(created)
}

fn state(file: impl AsFd) -> rustix::io::Result<FileState> {
    let stat = fstat(file)?;
    Ok(FileState { inode: stat.st_ino, changed: (stat.st_ctime, stat.st_ctime_nsec) })
}

/// Reads a whole file, whatever the current position of `file` is.
fn read_whole(file: &File) -> rustix::io::Result<SecretBytes> {
    let stat = fstat(file)?;
    if FileType::from_raw_mode(stat.st_mode) != FileType::RegularFile {
        return Err(Errno::INVAL);
    }
    // Allocate the right size once, because a growing buffer would leave copies of the value behind.
    let size = u64::try_from(stat.st_size).unwrap_or(0).min(VALUE_BYTES_MAX);
    let mut bytes = vec![0; usize::try_from(size).unwrap_or(0)];
    let read = file.read_exact_at(&mut bytes, 0);
    let bytes = SecretBytes::new(bytes);
    read.map_err(|error| Errno::from_io_error(&error).unwrap_or(Errno::IO))?;
    Ok(bytes)
}

/// Makes `set` the visible one. New names are linked first, but point nowhere until the rename, which switches all
/// targets at once.
fn switch(secrets: &OwnedFd, set: &SetName, files: &[NewFile<'_>]) -> Result<(), FilesError> {
    let mut visible: BTreeSet<&str> = files.iter().map(|file| file.target.first()).collect();
    // In most images, a target below `/var/run/secrets` is a name in this directory.
    for name in files.iter().filter_map(|file| name_in_var_run(file.target.absolute()?)) {
        if visible.insert(name) {
            open_beneath::directory(secrets, &set.0)
                .and_then(|set| symlinkat(format!("{ABSOLUTE_DIR}{VAR_RUN_SECRETS}/{name}"), set, name))
                .map_err(FilesError::io(format!("link {name}")))?;
        }
    }
    for first in visible {
        match symlinkat(format!("{CURRENT}/{first}"), secrets, first) {
            Ok(()) | Err(Errno::EXIST) => {}
            Err(error) => return Err(FilesError::io(format!("link {first}"))(error)),
        }
    }
    match unlinkat(secrets, NEXT, AtFlags::empty()) {
        Ok(()) | Err(Errno::NOENT) => {}
        Err(error) => return Err(FilesError::io("prepare the switch")(error)),
    }
    symlinkat(set.0.as_str(), secrets, NEXT)
        .and_then(|()| renameat(secrets, NEXT, secrets, CURRENT))
        .map_err(FilesError::io("switch to the new set"))
}

/// Removes the visible names that the current set does not contain.
fn drop_stale_links(secrets: &OwnedFd) -> rustix::io::Result<()> {
    let current = match readlinkat(secrets, CURRENT, Vec::new()) {
        Ok(link) => {
            let set = open_beneath::directory(secrets, &link.into_string().map_err(|_| Errno::ILSEQ)?)?;
            open_beneath::entries(set)?
        }
        Err(Errno::NOENT) => Vec::new(),
        Err(error) => return Err(error),
    };
    let kept: BTreeSet<String> = current.into_iter().map(|(name, _)| name).collect();
    for (name, kind) in open_beneath::entries(secrets)? {
        if kind == FileType::Symlink && !name.starts_with("..") && !kept.contains(&name) {
            unlinkat(secrets, &*name, AtFlags::empty())?;
        }
    }
    Ok(())
}

#[cfg(test)]
#[path = "tmpfs_tests.rs"]
mod tests;
