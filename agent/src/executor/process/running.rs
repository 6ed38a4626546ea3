//! Follows a process to its end, and stops it. Uses its handle and its process group, so that no signal can reach
//! another process with a reused id. Each result is stored before the next wait begins, because waits can be cancelled.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use rustix::fd::OwnedFd;
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Signal as Number, kill_process, kill_process_group, pidfd_open};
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
    command: Group,
    /// The signal that asks it to stop.
    pub(super) stop: Number,
    pub(super) checks: Option<Checks>,
}

/// The command and its children.
struct Group {
    child: Child,
    pid: Pid,
    ended: AsyncFd<OwnedFd>,
    /// Set as soon as the command is reaped. From then on its process id may be reused.
    exit: Option<Exit>,
    output: OutputReaders,
}

impl Process {
    pub(super) fn new(child: Child) -> Result<Self, SpawnError> {
        let number = child.id().and_then(|id| i32::try_from(id).ok());
        let pid = number.and_then(Pid::from_raw).ok_or(SpawnError::EndedAtOnce)?;
        let ended = exit_handle(pid)?;
        let command = Group { child, pid, ended, exit: None, output: OutputReaders::default() };
        Ok(Self { command, stop: Number::TERM, checks: None })
    }

    pub(super) fn keep_output(&mut self, log: &Arc<Log>) {
        let (output, error) = self.take_streams();
        if let Some(output) = output {
            self.command.output.add(drain(output, Arc::clone(log), Stream::Output));
        }
        if let Some(error) = error {
            self.command.output.add(drain(error, Arc::clone(log), Stream::Error));
        }
    }

    pub(super) fn take_streams(&mut self) -> (Option<ChildStdout>, Option<ChildStderr>) {
        (self.command.child.stdout.take(), self.command.child.stderr.take())
    }
}

impl Group {
    /// Sends a signal to the whole group, because the command may have children.
    fn kill(&self, signal: Number) {
        if self.exit.is_none() {
            // An error means that the whole group has ended already.
            let _ = kill_process_group(self.pid, signal);
        }
    }

    /// Waits until the command has ended, and reaps it.
    async fn reaped(&mut self) -> Exit {
        if let Some(exit) = &self.exit {
            return exit.clone();
        }
        // The handle reports the end without reaping the process. So the group id still belongs to the command, and the
        // remaining processes of the group can be killed safely.
        let ready = self.ended.readable().await.map(|_ready| ());
        if ready.is_ok() {
            self.kill(Number::KILL);
        }
        let exit = match self.child.wait().await {
            Ok(status) => exit(status),
            Err(error) => Exit { code: -1, error: format!("cannot determine how the process exited: {error}") },
        };
        self.exit.insert(exit).clone()
    }

    async fn end(&mut self) -> Exit {
        let exit = self.reaped().await;
        self.output.finish().await;
        exit
    }
}

#[tonic::async_trait]
impl Running for Process {
    fn pid(&self) -> u32 {
        self.command.pid.as_raw_nonzero().get().unsigned_abs()
    }

    fn is_checked(&self) -> bool {
        self.checks.is_some()
    }

    async fn next(&mut self) -> WorkloadEvent {
        let Self { checks, command, .. } = self;
        if let Some(checks) = checks {
            // If the process has ended, report that instead of the health check that failed because of it.
            tokio::select! {
                biased;
                _exit = command.reaped() => {}
                event = checks.next() => return event,
            }
        }
        WorkloadEvent::Ended(command.end().await)
    }

    async fn signal(&mut self, signal: &str) -> Result<(), ExecutorError> {
        let signal = parse_signal(signal)?;
        if self.command.exit.is_some() {
            return Ok(());
        }
        match kill_process(self.command.pid, signal) {
            // The process may have just ended. `wait` reports that.
            Ok(()) | Err(Errno::SRCH) => Ok(()),
            Err(errno) => Err(SignalError::Send(errno.into()).into()),
        }
    }

    async fn stop(&mut self, grace: Duration) -> Exit {
        let command = &mut self.command;
        command.kill(self.stop);
        if let Ok(exit) = timeout(grace, command.end()).await {
            return exit;
        }
        command.kill(Number::KILL);
        command.end().await
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.kill(Number::KILL);
    }
}

/// Finds a signal by a name such as `SIGHUP`.
pub(in crate::executor) fn parse_signal(name: &str) -> Result<Number, SignalError> {
    let known = name.parse::<nix::sys::signal::Signal>().ok().and_then(|signal| Number::from_named_raw(signal as i32));
    known.ok_or_else(|| SignalError::Unknown { name: name.to_owned() })
}

/// A handle to a process, which becomes readable when the process ends.
pub(in crate::executor) fn exit_handle(pid: Pid) -> std::io::Result<AsyncFd<OwnedFd>> {
    let handle = pidfd_open(pid, PidfdFlags::empty())?;
    #[expect(
        deprecated,
        reason = "the replacement is unsafe, and the deprecation only concerns types that close early, not an OwnedFd"
    )]
    AsyncFd::new(handle)
}

fn exit(status: ExitStatus) -> Exit {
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
        assert_eq!(parse_signal("SIGUSR1").ok(), Some(Number::USR1));
        assert!(parse_signal("SIGNO").is_err_and(|error| error.to_string().contains("'SIGNO'")));
    }
}
