//! The shim: a helper process that mounts a task's secrets, drops privileges, and then executes the task's command. The
//! worker runs its own binary with a hidden subcommand for this.
//!
//! ```text
//! wardroom internal-task REQUEST COMMAND ARGS...
//! ```
//!
//! The shim switches to the service's user after it has mounted the files. The process then has exactly the given
//! groups, and cannot gain privileges (`no_new_privs`). It sees its own files at `/run/secrets` and, if the worker is
//! root, no other task's files. The shim reports errors through standard input, which is the writing end of a pipe. The
//! pipe closes when the command replaces the shim, so an empty answer means that the command runs.
//!
//! The kernel kills the command when the worker ends (`PDEATHSIG`), but not the command's children (`sh -c 'a | b'`).
//! They keep running with the values that they have read. A pid namespace would end them too, but needs an init, which
//! the shim cannot be because the command replaces it. Where this matters, run the worker in a systemd unit or
//! container of its own, so that its whole control group ends with it.
#![allow(unsafe_code)] // for unshare(2), signal(2) and handles by number

use std::convert::Infallible;
use std::ffi::OsString;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use rustix::fd::{BorrowedFd, OwnedFd};
use rustix::fs::{CWD, Mode, OFlags, openat};
use rustix::io::{Errno, FdFlags};
use rustix::mount::{MountFlags, MountPropagationFlags, mount, mount_bind_recursive, mount_change, mount_remount};
use rustix::process::{Gid, Signal, Uid, getppid, set_parent_process_death_signal};
use rustix::thread::{
    UnshareFlags, set_no_new_privs, set_thread_groups, set_thread_res_gid, set_thread_res_uid, unshare_unsafe,
};

use serde::{Deserialize, Serialize};

use crate::{reads, sandbox};

/// The hidden subcommand that runs the shim, the helper that sets up a task's process and then executes its command.
pub const COMMAND: &str = "internal-task";
/// The variable with the path of the task's directory of files.
pub const SECRETS_DIR: &str = "WARDROOM_SECRETS_DIR";
const MOUNTED_AT: &str = "/run/secrets";
/// A mount flag that we set on the secrets mount of a task's program, but not on that of its health checks.
///
/// The `reads` module looks at this flag to tell which of the two has read a secret. The flag's real meaning, not to
/// update the access times of directories, does not matter here.
const PROGRAM_MARK: MountFlags = MountFlags::NODIRATIME;

/// The lowest file descriptor that is not standard input, output or error.
const FIRST_EXTRA_FD: i32 = 3;
/// The shim's exit code when it cannot run the command. Shells use the same code for that.
const CANNOT_RUN: u8 = 126;

/// Why the command could not be started. The shim sends the message to the worker.
#[derive(Debug, thiserror::Error)]
enum ShimError {
    #[error("{COMMAND} cannot read its request")]
    InvalidRequest,
    #[error("cannot request to be killed with the worker: {0}")]
    DeathSignal(#[source] Errno),
    #[error("the worker has exited")]
    WorkerEnded,
    #[error(transparent)]
    Step(FailedStep),
    #[error("{source}; {advice}")]
    Forbidden { source: FailedStep, advice: &'static str },
    #[error("cannot list its open files: {0}")]
    OpenFiles(#[source] std::io::Error),
    #[error("cannot enter {}: {source}", dir.display())]
    WorkingDirectory { dir: PathBuf, source: std::io::Error },
    #[error("there is no command")]
    NoCommand,
    #[error(transparent)]
    Exec(std::io::Error),
}

/// A failed system call that was meant to prepare the mounts or to switch the user.
#[derive(Debug, thiserror::Error)]
#[error("cannot {action}: {source}")]
struct FailedStep {
    action: &'static str,
    source: Errno,
}

/// Returns a function for `map_err` that describes an error as a failure of `action`.
fn step(action: &'static str) -> impl Fn(Errno) -> FailedStep {
    move |source| FailedStep { action, source }
}

/// Tells the shim how to set up the process before it executes the command. Passed as JSON in the first argument.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The id of the parent process. The command is killed when that process ends.
    pub parent: u32,
    pub secrets_dir: PathBuf,
    /// Whether the command gets a mount namespace in which its files are at `/run/secrets`.
    pub mount: bool,
    /// Whether this is a health check instead of the task's program.
    pub check: bool,
    /// The directory with the files of all tasks, which the command must not see.
    pub hide: Option<PathBuf>,
    /// The user id and group id to switch to. Do not change this tuple's JSON format: after an upgrade, a worker that
    /// still runs the old release may start the new binary as its shim.
    pub user: Option<(u32, u32)>,
    pub groups: Vec<u32>,
    pub dir: Option<PathBuf>,
    /// The file descriptor from which the command reads its input. Tasks have no input, but the command of
    /// `wardroom run` does. That command also inherits the other file descriptors of its caller.
    pub stdin: Option<i32>,
    /// The signals that the command of `wardroom run` ignores because its caller did, for example under `nohup`.
    #[serde(default)]
    pub ignored_signals: Vec<i32>,
}

impl Request {
    /// Whether a worker has started the command. Otherwise `wardroom run` has, which is the only caller to set `stdin`.
    fn is_for_task(&self) -> bool {
        self.stdin.is_none()
    }

    /// The arguments with which this program runs as the shim, and then executes `command`.
    pub fn args(&self, command: impl IntoIterator<Item = OsString>) -> impl Iterator<Item = OsString> {
        // Serializing fails for a path that is not UTF-8. The request is then empty, and the shim refuses to start.
        let request = serde_json::to_string(self).unwrap_or_default();
        [COMMAND.into(), request.into()].into_iter().chain(command)
    }
}

/// Runs the shim if `args` request it, and returns only if that fails. `args` are the arguments of the process,
/// beginning with its own name. Call this first in `main`, before any thread is started. `None` means that the program
/// was started for another purpose.
pub fn run_if_requested(args: impl IntoIterator<Item = OsString>) -> Option<ExitCode> {
    let mut args = args.into_iter().skip(1);
    if args.next()? != COMMAND {
        return None;
    }
    Some(run(args))
}

/// Runs the shim with the arguments that follow [`COMMAND`]. Returns only if that fails.
pub fn run(args: impl IntoIterator<Item = OsString>) -> ExitCode {
    // The worker passed a pipe for error messages as our stdin. Move it aside, so that the command does not inherit it.
    let error_pipe = take_error_pipe();
    let mut args = args.into_iter();
    let Err(error) = match parse_request(args.next()) {
        Some(request) => become_task(&request, args),
        None => Err(ShimError::InvalidRequest),
    };
    if let Some(error_pipe) = error_pipe {
        // Ignore write errors, because then the worker has ended.
        let _ = std::fs::File::from(error_pipe).write_all(error.to_string().as_bytes());
    }
    ExitCode::from(CANNOT_RUN)
}

fn parse_request(arg: Option<OsString>) -> Option<Request> {
    serde_json::from_str(arg?.to_str()?).ok()
}

/// Resets all signals to their default actions. The worker may have been started with ignored signals. Its tasks would
/// inherit that, and a shell cannot even trap a signal that was ignored at its start.
fn reset_signals() {
    for signal in nix::sys::signal::Signal::iterator() {
        // SAFETY: the default action runs no code of this process. Errors for KILL and STOP are harmless, because their
        // actions cannot be changed.
        let _ = unsafe { nix::sys::signal::signal(signal, nix::sys::signal::SigHandler::SigDfl) };
    }
}

fn ignore_signals(numbers: &[i32]) {
    for signal in numbers.iter().filter_map(|number| nix::sys::signal::Signal::try_from(*number).ok()) {
        // SAFETY: an ignored signal runs no code of this process.
        let _ = unsafe { nix::sys::signal::signal(signal, nix::sys::signal::SigHandler::SigIgn) };
    }
}

/// The worker passes a pipe for error messages as our standard input. Moves that pipe to a descriptor that closes on
/// `exec`, and puts `/dev/null` in its place.
fn take_error_pipe() -> Option<OwnedFd> {
    let error_pipe = rustix::io::fcntl_dupfd_cloexec(rustix::stdio::stdin(), FIRST_EXTRA_FD).ok()?;
    let null = openat(CWD, "/dev/null", OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty()).ok()?;
    rustix::stdio::dup2_stdin(&null).ok()?;
    Some(error_pipe)
}

/// Makes the inherited file descriptor `number` the standard input of the command.
fn take_stdin(number: i32) {
    if number >= FIRST_EXTRA_FD {
        // SAFETY: borrowed for calls that only duplicate the handle and set a flag. The caller of this program left it
        // open. If it is not open, the calls fail with EBADF, and the command has no input.
        let handle = unsafe { BorrowedFd::borrow_raw(number) };
        let _ = rustix::stdio::dup2_stdin(handle);
        let _ = rustix::io::fcntl_setfd(handle, FdFlags::CLOEXEC);
    }
}

/// Sets this process up as `request` says, and replaces it with `command`. Returns only if that fails.
fn become_task(request: &Request, mut command: impl Iterator<Item = OsString>) -> Result<Infallible, ShimError> {
    if let Some(number) = request.stdin {
        take_stdin(number);
    }
    if request.is_for_task() {
        // A task must not inherit the signals that the worker ignores.
        reset_signals();
    }
    ignore_signals(&request.ignored_signals);
    end_with_parent(request.parent)?;

    let mut secrets_dir = request.secrets_dir.as_path();
    reads::mark_as_program_of(secrets_dir);
    if request.mount {
        mount_secrets(request).map_err(|failure| with_advice(request, failure, sandbox::ALLOW_MOUNTS))?;
        secrets_dir = Path::new(MOUNTED_AT);
    }
    if request.is_for_task() {
        close_at_exec().map_err(ShimError::OpenFiles)?;
    }
    if let Some((uid, gid)) = request.user {
        switch_user(uid, gid, &request.groups)
            .map_err(|failure| with_advice(request, failure, sandbox::ALLOW_USERS))?;
        // Switching the user has cleared the parent-death signal, so set it again.
        end_with_parent(request.parent)?;
    }

    if let Some(dir) = &request.dir {
        std::env::set_current_dir(dir).map_err(|source| ShimError::WorkingDirectory { dir: dir.clone(), source })?;
    }
    let program = command.next().ok_or(ShimError::NoCommand)?;
    Err(ShimError::Exec(Command::new(program).args(command).env(SECRETS_DIR, secrets_dir).exec()))
}

/// Adds `advice` to the error of a failed system call if the worker's systemd unit may have forbidden it. A command
/// started by `wardroom run` does not run in that unit, so its errors get no advice.
fn with_advice(request: &Request, step: FailedStep, advice: &'static str) -> ShimError {
    let is_task = request.is_for_task();
    match step.source {
        Errno::PERM if is_task => ShimError::Forbidden { source: step, advice },
        Errno::ROFS if is_task => ShimError::Forbidden { source: step, advice: "create it before the daemon starts" },
        _ => ShimError::Step(step),
    }
}

fn switch_user(uid: u32, gid: u32, groups: &[u32]) -> Result<(), FailedStep> {
    let uid = Uid::from_raw(uid);
    let gid = Gid::from_raw(gid);
    // Give the output pipes to the new user, because a program that opens /dev/stdout again must own them. A file, a
    // terminal or /dev/null is left alone, because that user would still own it after the command has exited.
    for stream in [rustix::stdio::stdout(), rustix::stdio::stderr()].into_iter().filter(|stream| is_pipe(*stream)) {
        match rustix::fs::fchown(stream, Some(uid), None) {
            Ok(()) | Err(Errno::PERM | Errno::ROFS) => {}
            Err(errno) => return Err(step("change the owner of its output")(errno)),
        }
    }
    if rustix::process::geteuid().is_root() {
        let groups: Vec<Gid> = groups.iter().map(|&group| Gid::from_raw(group)).collect();
        set_thread_groups(&groups).map_err(step("set its groups"))?;
        set_thread_res_gid(gid, gid, gid).map_err(step("set its group"))?;
        set_thread_res_uid(uid, uid, uid).map_err(step("set its user"))?;
    }
    set_no_new_privs(true).map_err(step("set no_new_privs"))
}

fn is_pipe(stream: BorrowedFd<'_>) -> bool {
    rustix::fs::fstat(stream).is_ok_and(|stat| rustix::fs::FileType::from_raw_mode(stat.st_mode).is_fifo())
}

/// Closes all handles except 0, 1 and 2 when the command starts. The worker may have inherited others without the
/// close-on-exec flag.
fn close_at_exec() -> std::io::Result<()> {
    for entry in std::fs::read_dir("/proc/self/fd")? {
        let Ok(number) = entry?.file_name().to_string_lossy().parse::<i32>() else { continue };
        if number < FIRST_EXTRA_FD {
            continue;
        }
        // SAFETY: borrowed for one call that only sets a flag. The handle was open a moment ago. If it has been closed
        // since, like the one of the directory listing, the call fails with EBADF.
        let handle = unsafe { BorrowedFd::borrow_raw(number) };
        match rustix::io::fcntl_setfd(handle, FdFlags::CLOEXEC) {
            Ok(()) | Err(Errno::BADF) => {}
            Err(errno) => return Err(errno.into()),
        }
    }
    Ok(())
}

/// Makes the kernel kill this process when the worker ends for any reason.
fn end_with_parent(parent: u32) -> Result<(), ShimError> {
    set_parent_process_death_signal(Some(Signal::KILL)).map_err(ShimError::DeathSignal)?;
    // The worker may have ended before the call above, which would then have no effect.
    let current_parent = getppid().map(|pid| pid.as_raw_nonzero().get().unsigned_abs());
    if current_parent == Some(parent) { Ok(()) } else { Err(ShimError::WorkerEnded) }
}

/// Creates a mount namespace in which `/run/secrets` is this task's directory and `hide` is empty.
///
/// The directory is mounted instead of its files, so that a new set of files is visible at once.
fn mount_secrets(request: &Request) -> Result<(), FailedStep> {
    make_directory(Path::new("/run"))
        .and_then(|()| make_directory(Path::new(MOUNTED_AT)))
        .map_err(step("create /run/secrets"))?;
    // SAFETY: only the mount namespace is unshared. FILES, the flag that could take handles away from other threads, is
    // not set, and this process has only one thread.
    unsafe { unshare_unsafe(UnshareFlags::NEWNS) }.map_err(step("create a mount namespace"))?;
    // Propagate later mounts from the host into this namespace, but none from here to the host.
    mount_change("/", MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC)
        .map_err(step("detach the mounts"))?;

    mount_bind_recursive(&request.secrets_dir, MOUNTED_AT).map_err(step("bind the secrets directory"))?;
    // Repeat all flags, because a remount drops those that are missing.
    let restrictions = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
    // The worker tells the program's reads from those of a health check by `PROGRAM_MARK`, an access time flag. A
    // remount without any such flag would keep those of the host's mount, so a health check gets `RELATIME` instead.
    let is_health_check = request.check;
    let mark = if is_health_check { MountFlags::RELATIME } else { PROGRAM_MARK };
    mount_remount(MOUNTED_AT, MountFlags::BIND | MountFlags::RDONLY | restrictions | mark, "")
        .map_err(step("make the secrets read-only"))?;

    if let Some(hide) = &request.hide {
        mount("wardroom", hide, "tmpfs", MountFlags::RDONLY | restrictions, c"size=4k,nr_inodes=1,mode=0")
            .map_err(step("hide the other tasks' secrets"))?;
    }
    Ok(())
}

fn make_directory(path: &Path) -> rustix::io::Result<()> {
    match rustix::fs::mkdir(path, Mode::from_raw_mode(0o755)) {
        Err(Errno::EXIST) => Ok(()),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_argument_contains_the_request() {
        let request = Request {
            parent: 7,
            secrets_dir: "/x/y".into(),
            mount: true,
            hide: Some("/x".into()),
            user: Some((5, 6)),
            groups: vec![7, 8],
            ..Request::default()
        };
        let args: Vec<OsString> = request.args(["sleep", "1"].map(OsString::from)).collect();
        assert_eq!(args[0], COMMAND);
        assert_eq!(serde_json::from_str::<Request>(&args[1].to_string_lossy()).ok(), Some(request));
        assert_eq!(args[2..], ["sleep", "1"]);
    }

    #[test]
    fn other_commands_of_the_program_do_not_start_the_shim() {
        assert!(run_if_requested(["wardroom", "demo"].map(OsString::from)).is_none());
        assert!(run_if_requested(["wardroom"].map(OsString::from)).is_none());
    }
}
