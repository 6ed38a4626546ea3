//! Waits for a task's process to exit, and stops it on request.
//!
//! No signal is sent after the process has been reaped, because its id may then belong to an unrelated process. Any
//! wait can be cancelled, so the exit status is stored as soon as it is known.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use rustix::fd::OwnedFd;
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Signal, kill_process, kill_process_group, pidfd_open};
use tokio::io::unix::AsyncFd;
use tokio::process::{Child, ChildStderr, ChildStdout};
use tokio::time::timeout;

use super::SpawnError;
use crate::executor::health::Checks;
use crate::executor::{ExecutorError, Exit, Running, WorkloadEvent};
use crate::output::{Log, OutputReaders, Stream, drain};

#[derive(Debug, thiserror::Error)]
pub enum SignalError {
    #[error("processes cannot receive signal '{}'; use another one", name.escape_default())]
    Unknown { name: String },
    #[error("cannot signal the process: {0}")]
    Send(#[source] std::io::Error),
}

pub(super) struct Process {
    group: Group,
    pub(super) stop_signal: Signal,
    pub(super) checks: Option<Checks>,
}

/// The process group of a command and its children. It is killed when this is dropped.
struct Group {
    child: Child,
    pid: Pid,
    /// Becomes readable when the command exits.
    exit_handle: AsyncFd<OwnedFd>,
    /// Set as soon as the command is reaped. From then on its process id may be reused.
    exit: Option<Exit>,
    output: OutputReaders,
}

impl Process {
    pub(super) fn new(child: Child) -> Result<Self, SpawnError> {
        let pid = pid_of(&child).ok_or(SpawnError::EndedAtOnce)?;
        let exit_handle = exit_handle(pid)?;
        let group = Group { child, pid, exit_handle, exit: None, output: OutputReaders::default() };
        Ok(Self { group, stop_signal: Signal::TERM, checks: None })
    }

    pub(super) fn send_output_to(&mut self, log: &Arc<Log>) {
        let (stdout, stderr) = self.take_streams();
        if let Some(stdout) = stdout {
            self.group.output.add(drain(stdout, Arc::clone(log), Stream::Output));
        }
        if let Some(stderr) = stderr {
            self.group.output.add(drain(stderr, Arc::clone(log), Stream::Error));
        }
    }

    pub(super) fn take_streams(&mut self) -> (Option<ChildStdout>, Option<ChildStderr>) {
        (self.group.child.stdout.take(), self.group.child.stderr.take())
    }
}

impl Group {
    /// Sends a signal to the whole group, because the command may have children.
    fn kill(&self, signal: Signal) {
        if self.exit.is_none() {
            // An error means that the whole group has ended already.
            let _ = kill_process_group(self.pid, signal);
        }
    }

    /// Waits until the command has exited, kills the rest of its group, and reaps it.
    async fn reap(&mut self) -> Exit {
        if let Some(exit) = &self.exit {
            return exit.clone();
        }
        // The handle reports the exit without reaping the process. So the group id still belongs to the command, and
        // the remaining processes of the group can be killed safely.
        let has_exited = self.exit_handle.readable().await.is_ok();
        if has_exited {
            self.kill(Signal::KILL);
        }
        let exit = match self.child.wait().await {
            Ok(status) => to_exit(status),
            Err(error) => Exit { code: -1, error: format!("cannot determine how the process exited: {error}") },
        };
        self.exit = Some(exit.clone());
        exit
    }

    /// Waits until the command has exited and its last output has been read.
    async fn wait(&mut self) -> Exit {
        let exit = self.reap().await;
        self.output.finish().await;
        exit
    }
}

#[tonic::async_trait]
impl Running for Process {
    fn pid(&self) -> u32 {
        self.group.pid.as_raw_nonzero().get().unsigned_abs()
    }

    fn has_health_check(&self) -> bool {
        self.checks.is_some()
    }

    async fn next_event(&mut self) -> WorkloadEvent {
        let Self { checks, group, .. } = self;
        if let Some(checks) = checks {
            // If the process has ended, report that instead of the health check that failed because of it.
            tokio::select! {
                biased;
                _exit = group.reap() => {}
                event = checks.next() => return event,
            }
        }
        // Unlike `reap`, this also waits until the last output is in the log.
        WorkloadEvent::Ended(group.wait().await)
    }

    async fn signal(&mut self, signal: &str) -> Result<(), ExecutorError> {
        let signal = parse_signal(signal)?;
        if self.group.exit.is_some() {
            return Ok(());
        }
        match kill_process(self.group.pid, signal) {
            // `SRCH` means that the process has just ended, which `next_event` reports.
            Ok(()) | Err(Errno::SRCH) => Ok(()),
            Err(errno) => Err(SignalError::Send(errno.into()).into()),
        }
    }

    async fn stop(&mut self, grace: Duration) -> Exit {
        self.group.kill(self.stop_signal);
        if let Ok(exit) = timeout(grace, self.group.wait()).await {
            return exit;
        }
        self.group.kill(Signal::KILL);
        self.group.wait().await
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.kill(Signal::KILL);
    }
}

/// Finds a signal by a name such as `SIGHUP`.
pub(in crate::executor) fn parse_signal(name: &str) -> Result<Signal, SignalError> {
    if let Ok(nix_signal) = name.parse::<nix::sys::signal::Signal>()
        && let Some(signal) = Signal::from_named_raw(nix_signal as i32)
    {
        return Ok(signal);
    }
    Err(SignalError::Unknown { name: name.to_owned() })
}

/// The process id of `child`, or `None` if it has been reaped.
pub(in crate::executor) fn pid_of(child: &Child) -> Option<Pid> {
    Pid::from_raw(i32::try_from(child.id()?).ok()?)
}

/// Opens a handle to a process, which becomes readable when the process exits.
pub(in crate::executor) fn exit_handle(pid: Pid) -> std::io::Result<AsyncFd<OwnedFd>> {
    let handle = pidfd_open(pid, PidfdFlags::empty())?;
    #[expect(
        deprecated,
        reason = "the replacement is unsafe, and the deprecation only concerns types that close early, not an OwnedFd"
    )]
    AsyncFd::new(handle)
}

fn to_exit(status: ExitStatus) -> Exit {
    match (status.code(), status.signal()) {
        (Some(code), _) => Exit::with_code(code),
        (None, Some(signal)) => Exit { code: 128 + signal, error: format!("killed by signal {signal}") },
        (None, None) => Exit { code: -1, error: "exited for an unknown reason".into() },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_signal_that_managers_accept_for_changes_is_known() {
        for name in ["HUP", "INT", "QUIT", "USR1", "USR2", "TERM", "CONT", "WINCH", "ALRM"] {
            assert!(parse_signal(&format!("SIG{name}")).is_ok(), "{name}");
        }
        assert_eq!(parse_signal("SIGUSR1").ok(), Some(Signal::USR1));
        assert!(parse_signal("SIGNO").is_err_and(|error| error.to_string().contains("'SIGNO'")));
    }
}
