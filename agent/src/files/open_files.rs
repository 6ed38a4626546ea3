//! Finds out whether another process has a file open or mapped into memory.
//!
//! The kernel grants a write lease on a file only if nobody else has the file open, and a mapping counts as open. So
//! this worker requests one and returns it at once. That needs no access to other processes.
#![allow(unsafe_code)] // for the lease commands of fcntl(2), which no safe library offers

use nix::libc::{F_SETLEASE, F_UNLCK, F_WRLCK, SIGURG, c_int, fcntl};
use rustix::fd::{AsRawFd, OwnedFd};
use rustix::fs::fchown;
use rustix::io::Errno;
use rustix::process::geteuid;

/// Chooses the signal about a lease. The number is the same on all of Linux, but libc does not list it.
const F_SETSIG: c_int = 10;

/// `file` must be open for writing only, and must be this worker's only handle to the file.
pub(super) fn is_open_elsewhere(file: &OwnedFd) -> bool {
    // A process that opens the file during the lease waits, and this worker gets a signal. The default signal would end
    // the worker; this one is ignored.
    let lease = || set(file, F_SETSIG, SIGURG).and_then(|()| set(file, F_SETLEASE, F_WRLCK));
    let leased = match lease() {
        // Only the owner of a file gets a lease without `CAP_LEASE`. Those who have it open need no owner any more.
        Err(Errno::ACCESS) => fchown(file, Some(geteuid()), None).and_then(|()| lease()),
        other => other,
    };
    let _ = set(file, F_SETLEASE, F_UNLCK);
    leased == Err(Errno::AGAIN)
}

fn set(file: &OwnedFd, command: c_int, value: c_int) -> Result<(), Errno> {
    // SAFETY: the handle is open, and these commands take a number, so no memory of this process is involved.
    match unsafe { fcntl(file.as_raw_fd(), command, value) } {
        -1 => Err(Errno::from_io_error(&std::io::Error::last_os_error()).unwrap_or(Errno::IO)),
        _ => Ok(()),
    }
}
