//! Learns from the kernel that a file was opened. Fanotify tells which process did it, and through which mount, but
//! needs root. Inotify tells neither.
//!
//! With inotify, the watched events are reads, and closes of files that were not open for writing. The latter cover
//! programs that map a file into memory, which causes no read event. This worker writes and erases files without
//! causing either event.

use std::io;
use std::mem::MaybeUninit;
use std::sync::atomic::Ordering;

use nix::sys::fanotify::{EventFFlags, Fanotify, FanotifyEvent, InitFlags, MarkFlags, MaskFlags};
use rustix::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, Reader, WatchFlags};
use rustix::fs::{CWD, StatVfsMountFlags, fstat, fstatvfs};
use rustix::io::Errno;
use rustix::process::geteuid;
use thread_priority::{
    RealtimeThreadSchedulePolicy, ThreadPriority, ThreadSchedulePolicy, set_thread_priority_and_policy,
    thread_native_id,
};
use wardroom_api::v1::Executor as Kind;

use super::event_thread::Files;
use super::processes::{Proc, opener_in_container};
use super::watched_files::FileId;
use super::{Opener, Readers};

/// The shim marks the mount of a task's program with the second flag, which has no other effect that matters.
const OF_PROGRAM: StatVfsMountFlags = StatVfsMountFlags::RDONLY.union(StatVfsMountFlags::NODIRATIME);
/// Large enough for a thousand events of inotify without names.
const BUFFER_BYTES: usize = 16 * 1024;

pub(super) enum Events {
    Fanotify(Fanotify),
    Inotify(OwnedFd),
}

impl Events {
    /// Only root uses fanotify, because only root's tasks have the mounts by which it distinguishes readers.
    pub(super) fn open() -> io::Result<Self> {
        if geteuid().is_root() {
            match Self::fanotify() {
                Ok(fanotify) => return Ok(fanotify),
                Err(error) => tracing::warn!(
                    %error,
                    "the kernel does not allow fanotify, so every process that reads a secret counts as the task's \
                     program, and a program may keep the old value after a rotation; allow CAP_SYS_ADMIN, \
                     fanotify_init and fanotify_mark, as wardroom.service does"
                ),
            }
        }
        Ok(Self::inotify()?)
    }

    pub(super) fn fanotify() -> Result<Self, Errno> {
        // The number of marked files is unlimited. The event queue keeps its limit, because it takes kernel memory.
        let flags = InitFlags::FAN_CLASS_NOTIF
            | InitFlags::FAN_CLOEXEC
            | InitFlags::FAN_NONBLOCK
            | InitFlags::FAN_UNLIMITED_MARKS;
        let events = EventFFlags::O_RDONLY | EventFFlags::O_CLOEXEC | EventFFlags::O_LARGEFILE;
        Fanotify::init(flags, events).map(Self::Fanotify).map_err(errno)
    }

    pub(super) fn inotify() -> Result<Self, Errno> {
        inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).map(Self::Inotify)
    }

    pub(super) fn watch(&self, file: BorrowedFd<'_>) -> Result<FileId, Errno> {
        // By its path, because the handle of an adopted file is not open for reading or writing.
        let path = format!("/proc/self/fd/{}", file.as_raw_fd());
        match self {
            Self::Fanotify(fanotify) => {
                // `FAN_ACCESS` would not report a program that maps the file into memory.
                fanotify.mark(MarkFlags::FAN_MARK_ADD, MaskFlags::FAN_OPEN, CWD, Some(&*path)).map_err(errno)?;
                id(file)
            }
            Self::Inotify(inotify) => {
                inotify::add_watch(inotify, path, WatchFlags::ACCESS | WatchFlags::CLOSE_NOWRITE).map(FileId::Watch)
            }
        }
    }

    /// Handles the events in the queue, until there are none, or only repetitions. Returns `false` for the latter.
    pub(super) fn read(&self, files: &Files) -> Result<bool, Errno> {
        match self {
            Self::Fanotify(fanotify) => read_fanotify(fanotify, files),
            Self::Inotify(inotify) => read_inotify(inotify, files),
        }
    }
}

impl AsFd for Events {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            Self::Fanotify(fanotify) => fanotify.as_fd(),
            Self::Inotify(inotify) => inotify.as_fd(),
        }
    }
}

fn read_fanotify(fanotify: &Fanotify, files: &Files) -> Result<bool, Errno> {
    loop {
        match fanotify.read_events() {
            Ok(events) => {
                let changes = events.iter().filter(|event| take(event, files));
                if changes.count() == 0 && !events.is_empty() {
                    return Ok(false);
                }
            }
            Err(nix::Error::EAGAIN) => return Ok(true),
            Err(nix::Error::EINTR) => {}
            // The event is lost, because no handle could be opened for it.
            Err(nix::Error::EMFILE | nix::Error::ENFILE | nix::Error::ENOMEM) => files.lost(),
            Err(error) => return Err(errno(error)),
        }
    }
}

/// Handles an event. Returns whether it was news.
fn take(event: &FanotifyEvent, files: &Files) -> bool {
    let Some(file) = event.fd() else {
        files.lost();
        return true;
    };
    let pid = event.pid().unsigned_abs();
    let Some((id, readers)) = id(file).ok().and_then(|id| Some((id, files.readers(id)?))) else {
        return false;
    };
    if pid == std::process::id() {
        return true;
    }
    let by = decryptor(&readers, file, pid);
    files.opened_by(id, by, Proc::find(pid))
}

pub(super) fn id(file: BorrowedFd<'_>) -> Result<FileId, Errno> {
    fstat(file).map(|stat| FileId::Inode { device: stat.st_dev, inode: stat.st_ino })
}

/// Decides which process opened `file`. The kernel opens the handle through the same mount as the reader did.
fn decryptor(readers: &Readers, file: BorrowedFd<'_>, pid: u32) -> Opener {
    let is_through = |mount| fstatvfs(file).is_ok_and(|found| found.f_flag.contains(mount));
    match readers.kind {
        Kind::Process if is_through(OF_PROGRAM) => Opener::Program,
        Kind::Process => Opener::Other,
        // Files in containers are mounted read-only, so this one was opened on the host.
        Kind::Container if !is_through(StatVfsMountFlags::RDONLY) => Opener::Other,
        Kind::Container => opener_in_container(pid, readers.first_process.load(Ordering::Relaxed)),
        Kind::Files | Kind::Swarm | Kind::Unspecified => Opener::Program,
    }
}

fn read_inotify(inotify: &OwnedFd, files: &Files) -> Result<bool, Errno> {
    let mut buffer = [MaybeUninit::uninit(); BUFFER_BYTES];
    let mut events = Reader::new(inotify, &mut buffer);
    let mut are_all_new = true;
    loop {
        match events.next() {
            Ok(event) if event.events().contains(ReadFlags::QUEUE_OVERFLOW) => files.lost(),
            Ok(event) if event.events().intersects(ReadFlags::ACCESS | ReadFlags::CLOSE_NOWRITE) => {
                are_all_new &= files.opened_by(FileId::Watch(event.wd()), Opener::Unsure, None);
            }
            Ok(_) | Err(Errno::INTR) => {}
            Err(Errno::AGAIN) => return Ok(are_all_new),
            Err(error) => return Err(error),
        }
    }
}

/// Gives this thread real-time priority, so that it runs as soon as there is an event. The parents of a `cat` in a
/// script exist for about 100 µs. On a busy machine with normal priority, 10 to 25 % of them were gone before they were
/// inspected. With this priority, none of 300 were.
pub(super) fn raise_thread_priority() {
    let first = RealtimeThreadSchedulePolicy::Fifo;
    let priority = ThreadPriority::from_posix(thread_priority::ScheduleParams { sched_priority: 1 });
    let set = set_thread_priority_and_policy(thread_native_id(), priority, ThreadSchedulePolicy::Realtime(first));
    if let Err(error) = set {
        tracing::debug!(?error, "short-lived readers in containers may exit before they are identified");
    }
}

fn errno(error: nix::Error) -> Errno {
    Errno::from_raw_os_error(error as i32)
}
