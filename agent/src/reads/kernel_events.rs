//! Learns from the kernel that a file was opened. Fanotify tells which process did it, and through which mount, but
//! needs root. Inotify tells neither.
//!
//! With inotify, we watch for two events: a read, and the close of a file that was not open for writing. The close
//! event catches programs that map a file into memory, which causes no read event. The worker itself writes and erases
//! files without causing either event.

use std::io;
use std::mem::MaybeUninit;
use std::sync::atomic::Ordering;

use nix::sys::fanotify::{EventFFlags, Fanotify, FanotifyEvent, InitFlags, MarkFlags, MaskFlags};
use rustix::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, Reader, WatchFlags};
use rustix::fs::{AtFlags, CWD, StatVfsMountFlags, StatxFlags, fstat, fstatvfs, statx};
use rustix::io::Errno;
use rustix::process::geteuid;
use thread_priority::{
    RealtimeThreadSchedulePolicy, ThreadPriority, ThreadSchedulePolicy, set_thread_priority_and_policy,
    thread_native_id,
};
use wardroom_api::v1::Executor as ExecutorKind;

use super::event_thread::Tracker;
use super::holders::Sighting;
use super::processes::{ProcFs, opener_in_container};
use super::units::Unit;
use super::watched_files::FileId;
use super::{Opener, Readers};

/// The mount flags by which we recognize that a file was opened by a task's program, and not by a health check. The
/// shim sets `NODIRATIME` on the program's secrets mount just for this purpose.
const PROGRAM_MOUNT_FLAGS: StatVfsMountFlags = StatVfsMountFlags::RDONLY.union(StatVfsMountFlags::NODIRATIME);
/// The size of the buffer for inotify, which holds a thousand events without file names.
const BUFFER_BYTES: usize = 16 * 1024;
/// A read of fanotify that returns fewer events than this has emptied the queue. Its buffer holds 170.
const FULL_BATCH: usize = 100;

/// The result of reading the kernel's queue of events.
pub(super) enum QueueState {
    Drained,
    /// The events told us nothing new, as happens when a program reads its files in a loop. The caller should pause
    /// before it reads more events.
    Repeating,
}

/// The kernel's queue of events about watched files.
pub(super) enum Events {
    Fanotify(Fanotify),
    Inotify(OwnedFd),
}

impl Events {
    /// Uses fanotify if the worker is root and the kernel allows it, and inotify otherwise.
    ///
    /// Fanotify would not help without root: we identify readers by their mount, and only root can give each task its
    /// own mount.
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
        open_fanotify(InitFlags::FAN_CLASS_NOTIF).map(Self::Fanotify)
    }

    pub(super) fn inotify() -> Result<Self, Errno> {
        inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).map(Self::Inotify)
    }

    /// Starts watching `file`, and returns the id by which events refer to it.
    pub(super) fn watch(&self, file: BorrowedFd<'_>) -> Result<FileId, Errno> {
        // Refer to the file by its `/proc` path. The descriptor may be an `O_PATH` handle, which `fanotify_mark` does
        // not accept directly.
        let path = format!("/proc/self/fd/{}", file.as_raw_fd());
        match self {
            Self::Fanotify(fanotify) => {
                // `FAN_ACCESS` would not report a program that maps the file into memory.
                fanotify.mark(MarkFlags::FAN_MARK_ADD, MaskFlags::FAN_OPEN, CWD, Some(&*path)).map_err(to_errno)?;
                inode_id(file)
            }
            Self::Inotify(inotify) => {
                // `CLOSE_NOWRITE` covers a program that maps the file into memory, which causes no `ACCESS` event.
                inotify::add_watch(inotify, path, WatchFlags::ACCESS | WatchFlags::CLOSE_NOWRITE).map(FileId::Watch)
            }
        }
    }

    /// Passes the queued events to `tracker`, until the queue is empty or its events only repeat earlier ones.
    pub(super) fn read(&self, tracker: &Tracker) -> Result<QueueState, Errno> {
        match self {
            Self::Fanotify(fanotify) => read_fanotify(fanotify, tracker),
            Self::Inotify(inotify) => read_inotify(inotify, tracker),
        }
    }
}

pub(super) fn open_fanotify(class: InitFlags) -> Result<Fanotify, Errno> {
    // The number of marked files is unlimited. The event queue keeps its limit, because it takes kernel memory.
    let flags = class | InitFlags::FAN_CLOEXEC | InitFlags::FAN_NONBLOCK | InitFlags::FAN_UNLIMITED_MARKS;
    let events = EventFFlags::O_RDONLY | EventFFlags::O_CLOEXEC | EventFFlags::O_LARGEFILE;
    Fanotify::init(flags, events).map_err(to_errno)
}

impl AsFd for Events {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            Self::Fanotify(fanotify) => fanotify.as_fd(),
            Self::Inotify(inotify) => inotify.as_fd(),
        }
    }
}

/// Passes the queued events to `tracker`, until the queue is empty or a whole batch of events has told it nothing new.
fn read_fanotify(fanotify: &Fanotify, tracker: &Tracker) -> Result<QueueState, Errno> {
    loop {
        match fanotify.read_events() {
            Ok(events) => {
                let mut is_any_new = false;
                for event in &events {
                    is_any_new |= record_fanotify_event(event, tracker);
                }
                if !is_any_new && (1..FULL_BATCH).contains(&events.len()) {
                    return Ok(QueueState::Repeating);
                }
            }
            Err(nix::Error::EAGAIN) => return Ok(QueueState::Drained),
            Err(nix::Error::EINTR) => {}
            // The event is lost, because the kernel could not open a handle for it.
            Err(nix::Error::EMFILE | nix::Error::ENFILE | nix::Error::ENOMEM) => tracker.record_lost_events(),
            Err(error) => return Err(to_errno(error)),
        }
    }
}

/// Tells `tracker` who has opened the event's file, unless that was this worker. Returns `false` if the event repeats
/// an earlier one, or is about a file that is no longer watched. The caller pauses if it gets only such events.
fn record_fanotify_event(event: &FanotifyEvent, tracker: &Tracker) -> bool {
    // An event without a file means that the kernel's queue has overflowed.
    let Some(file) = event.fd() else {
        tracker.record_lost_events();
        return true;
    };
    let Ok(id) = inode_id(file) else { return false };

    let pid = event.pid().unsigned_abs();
    if pid == std::process::id() {
        return true;
    }
    let readers = tracker.readers(id);
    let is_on_host = readers.as_ref().is_none_or(|readers| readers.executor == ExecutorKind::Files);
    let unit = if is_on_host { Unit::of_process(pid).or_else(|| tracker.start_scripts.unit_of(pid)) } else { None };
    let opener = readers.as_ref().map_or(Opener::Unsure, |readers| identify_opener(readers, file, pid));
    let process = ProcFs::find(pid);
    if readers.as_ref().and_then(|readers| *readers.check_group.lock()).is_some_and(|check| check.leads(pid)) {
        return true;
    }
    tracker.record_sighting(id, opener, Sighting { process, unit, mount: mount_id(file), ..Sighting::default() });
    readers.is_some() && tracker.record_opening(id, opener, process)
}

fn mount_id(file: BorrowedFd<'_>) -> Option<u64> {
    let status = statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::MNT_ID).ok()?;
    (status.stx_mask & StatxFlags::MNT_ID.bits() != 0).then_some(status.stx_mnt_id)
}

pub(super) fn inode_id(file: BorrowedFd<'_>) -> Result<FileId, Errno> {
    fstat(file).map(|stat| FileId::Inode { device: stat.st_dev, inode: stat.st_ino })
}

/// Decides whether the process `pid` belongs to the task's program. `file` is the handle from the event, which the
/// kernel has opened through the same mount as that process did.
fn identify_opener(readers: &Readers, file: BorrowedFd<'_>, pid: u32) -> Opener {
    match readers.executor {
        // The program's mount has other flags than those of its health checks and of the host.
        ExecutorKind::Process if has_mount_flags(file, PROGRAM_MOUNT_FLAGS) => Opener::Program,
        ExecutorKind::Process => Opener::Other,
        // Files in containers are mounted read-only, so this one was opened on the host.
        ExecutorKind::Container if !has_mount_flags(file, StatVfsMountFlags::RDONLY) => Opener::Other,
        ExecutorKind::Container => opener_in_container(pid, readers.first_process.load(Ordering::Relaxed)),
        // A files task has no process of its own, so any reader on the host counts as its program.
        ExecutorKind::Files | ExecutorKind::Swarm | ExecutorKind::Unspecified => Opener::Program,
    }
}

fn has_mount_flags(file: BorrowedFd<'_>, flags: StatVfsMountFlags) -> bool {
    fstatvfs(file).is_ok_and(|mount| mount.f_flag.contains(flags))
}

/// Passes all queued events to `tracker`. The result is `Repeating` if any of them has told it nothing new.
fn read_inotify(inotify: &OwnedFd, tracker: &Tracker) -> Result<QueueState, Errno> {
    let mut buffer = [MaybeUninit::uninit(); BUFFER_BYTES];
    let mut events = Reader::new(inotify, &mut buffer);
    let mut state = QueueState::Drained;
    loop {
        match events.next() {
            Ok(event) if event.events().contains(ReadFlags::QUEUE_OVERFLOW) => tracker.record_lost_events(),
            Ok(event) if event.events().intersects(ReadFlags::ACCESS | ReadFlags::CLOSE_NOWRITE) => {
                // Inotify does not say which process has caused an event.
                tracker.record_sighting(FileId::Watch(event.wd()), Opener::Unsure, Sighting::default());
                let is_new = tracker.record_opening(FileId::Watch(event.wd()), Opener::Unsure, None);
                if !is_new {
                    state = QueueState::Repeating;
                }
            }
            Ok(_) | Err(Errno::INTR) => {}
            Err(Errno::AGAIN) => return Ok(state),
            Err(error) => return Err(error),
        }
    }
}

/// Gives this thread real-time priority, so that it runs as soon as there is an event. A `cat` in a script lives for
/// only about 100 µs after it opens a file. With normal priority on a busy machine, 10 to 25 % of such readers exit
/// before they can be inspected.
pub(super) fn raise_thread_priority() {
    let policy = ThreadSchedulePolicy::Realtime(RealtimeThreadSchedulePolicy::Fifo);
    let priority = ThreadPriority::from_posix(thread_priority::ScheduleParams { sched_priority: 1 });
    if let Err(error) = set_thread_priority_and_policy(thread_native_id(), priority, policy) {
        tracing::debug!(?error, "short-lived readers in containers may exit before they are identified");
    }
}

fn to_errno(error: nix::Error) -> Errno {
    Errno::from_raw_os_error(error as i32)
}
