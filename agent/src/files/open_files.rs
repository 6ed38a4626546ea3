//! Finds out whether another process has a file open or mapped into memory.
//!
//! The kernel grants a write lease on a file only if nobody else has the file open, and a mapping counts as open. So
//! this worker requests a lease and releases it at once. That needs no access to other processes.
#![allow(unsafe_code)] // for the lease commands of fcntl(2), which no safe library offers

use nix::libc::{F_SETLEASE, F_UNLCK, F_WRLCK, SIGURG, c_int, fcntl};
use rustix::fd::{AsRawFd, OwnedFd};
use rustix::fs::fchown;
use rustix::io::Errno;
use rustix::process::geteuid;

use super::to_errno;

/// The `fcntl` command that selects the signal for a broken lease. Its number is the same on every Linux platform, but
/// the `libc` crate does not define it.
const F_SETSIG: c_int = 10;

/// Whether another process has `file` open or mapped.
///
/// `file` must be open for writing only, and must be this worker's only handle to the file. As a side effect, this may
/// make the worker the file's owner.
pub(super) fn is_open_elsewhere(file: &OwnedFd) -> bool {
    let mut result = request_write_lease(file);
    if result == Err(Errno::ACCESS) {
        // Without `CAP_LEASE`, only the owner of a file gets a lease. Changing the owner does not affect the programs
        // that have the file open.
        result = fchown(file, Some(geteuid()), None).and_then(|()| request_write_lease(file));
    }
    let _ = fcntl_set(file, F_SETLEASE, F_UNLCK);
    result == Err(Errno::AGAIN)
}

fn request_write_lease(file: &OwnedFd) -> Result<(), Errno> {
    // If a process opens the file during the lease, this worker gets a signal. The default, `SIGIO`, would end the
    // worker, whereas `SIGURG` is ignored.
    fcntl_set(file, F_SETSIG, SIGURG)?;
    fcntl_set(file, F_SETLEASE, F_WRLCK)
}

fn fcntl_set(file: &OwnedFd, command: c_int, value: c_int) -> Result<(), Errno> {
    // SAFETY: the handle is open, and these commands take a number, so no memory of this process is involved.
    match unsafe { fcntl(file.as_raw_fd(), command, value) } {
        -1 => Err(to_errno(&std::io::Error::last_os_error())),
        _ => Ok(()),
    }
}
