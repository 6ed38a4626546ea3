//! Identifies the readers of a file while wardroom restarts its units.
//!
//! A start script reads with `cat`, which may have exited before its event is handled. So for a few seconds after such
//! a file is written, the kernel holds each reader until its unit is noted. The thread that lets them go waits for
//! nothing else, and the kernel lets them go if the worker dies.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nix::sys::fanotify::{Fanotify, FanotifyResponse, InitFlags, MarkFlags, MaskFlags, Response};
use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fd::{AsRawFd, BorrowedFd};
use rustix::fs::CWD;

use super::units::Unit;

const WINDOW: Duration = Duration::from_secs(10);
const POLL_TIMEOUT: Timespec = Timespec { tv_sec: 1, tv_nsec: 0 };

#[derive(Clone, Default)]
pub(super) struct StartScripts(Arc<Mutex<Option<Window>>>);

struct Window {
    queue: Arc<Fanotify>,
    ends_at: Instant,
    /// The recent readers, by process id.
    units: HashMap<u32, (Unit, Instant)>,
}

impl StartScripts {
    /// Notes the readers of `file` for the next few seconds.
    pub(super) fn watch(&self, file: BorrowedFd<'_>) -> io::Result<()> {
        let ends_at = Instant::now() + WINDOW;
        let mut window = self.0.lock();
        let window = if let Some(window) = &mut *window {
            window
        } else {
            let queue = Arc::new(super::kernel_events::open_fanotify(InitFlags::FAN_CLASS_CONTENT)?);
            let (this, events) = (self.clone(), Arc::clone(&queue));
            std::thread::Builder::new().name("start scripts".into()).spawn(move || this.answer(&events))?;
            window.insert(Window { queue, ends_at, units: HashMap::new() })
        };
        window.ends_at = ends_at;
        let path = format!("/proc/self/fd/{}", file.as_raw_fd());
        Ok(window.queue.mark(MarkFlags::FAN_MARK_ADD, MaskFlags::FAN_OPEN_PERM, CWD, Some(&*path))?)
    }

    pub(super) fn unit_of(&self, pid: u32) -> Option<Unit> {
        self.0.lock().as_ref()?.units.get(&pid).map(|(unit, _)| unit.clone())
    }

    /// Runs until the window has ended. Closing the queue removes its marks.
    fn answer(&self, queue: &Fanotify) {
        while self.0.lock().take_if(|window| window.ends_at <= Instant::now()).is_none() {
            let _ = poll(&mut [PollFd::new(queue, PollFlags::IN)], Some(&POLL_TIMEOUT));
            for event in queue.read_events().unwrap_or_default() {
                let pid = event.pid().unsigned_abs();
                if let (Some(unit), Some(window)) = (Unit::of_process(pid), &mut *self.0.lock()) {
                    window.units.retain(|_, (_, at)| at.elapsed() < WINDOW);
                    window.units.insert(pid, (unit, Instant::now()));
                }
                if let Some(file) = event.fd() {
                    let _ = queue.write_response(FanotifyResponse::new(file, Response::FAN_ALLOW));
                }
            }
        }
    }
}
