//! Tells host programs that their files changed: by a signal, `systemctl reload` or a command. Each has a time limit.
//!
//! The new files are already visible, and stay. A failure becomes the task's error, and the changed files are reported
//! as failed, so that a rotation is rolled back. The programs continue with the values that they have read.

use std::ffi::OsStr;
use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Signal, kill_process_group, pidfd_open, pidfd_send_signal};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use wardroom_api::host_files::RELOAD_TIMEOUT_MS;
use wardroom_api::v1::reload::How;
use wardroom_api::v1::{PidfileSignal, Reload, ReloadCommand, RunSpec};

use super::Job;
use super::process::{SignalError, parse_signal, pid_of};
use super::shim::SECRETS_DIR;
use crate::output::read_ends;
use crate::sandbox::HiddenDirectoryHint;

pub(super) const TIMEOUT: Duration = Duration::from_millis(RELOAD_TIMEOUT_MS);
/// The `PATH` for commands that the worker runs on the host. They do not inherit the worker's environment.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

#[derive(Debug, thiserror::Error)]
pub enum ReloadError {
    #[error("reload failed: {source}{hint}")]
    Pidfile { source: PidfileError, hint: HiddenDirectoryHint },
    #[error("systemctl {verb} {} failed: {source}", unit.escape_default())]
    Systemctl { verb: &'static str, unit: String, source: CommandError },
    #[error("a unit can start without its file: {path}: {source}; run the daemon with the package's wardroom.service")]
    DropIn { path: String, source: io::Error },
    #[error("a unit can start without its file: systemctl daemon-reload failed: {0}")]
    DaemonReload(CommandError),
    #[error("the reload command failed: {source}{hint}")]
    Command { source: CommandError, hint: HiddenDirectoryHint },
}

#[derive(Debug, thiserror::Error)]
pub enum PidfileError {
    #[error(transparent)]
    UnknownSignal(#[from] SignalError),
    #[error("cannot read the pidfile {}: {source}", path.escape_default())]
    Read { path: String, source: io::Error },
    #[error("the pidfile {} contains no process id", path.escape_default())]
    NoProcessId { path: String },
    #[error("process {} of the pidfile {} cannot be signalled: {source}", pid.as_raw_nonzero(), path.escape_default())]
    Signal { path: String, pid: Pid, source: Errno },
}

/// Why a command that the worker ran on the host, such as a reload hook, has failed.
#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    #[error("there is no command")]
    Empty,
    #[error("{}: {source}", program.escape_default())]
    Start { program: String, source: io::Error },
    #[error("did not finish within {} s", .0.as_secs())]
    Timeout(Duration),
    #[error(transparent)]
    Wait(io::Error),
    #[error("{0}")]
    Failed(ExitStatus),
    /// Secret values in `stderr` are masked.
    #[error("{stderr} ({status})")]
    FailedWithOutput { status: ExitStatus, stderr: String },
}

/// The systemd units that the service restarts when its files change.
pub(super) fn restarted_units(run: &RunSpec) -> &[String] {
    run.reload.as_ref().map_or_default(Reload::restarted_units)
}

/// Runs the reload hook `how` for the files of `job`.
pub(super) async fn notify(how: &How, job: &Job) -> Result<(), ReloadError> {
    match how {
        How::Pidfile(PidfileSignal { path, signal }) => signal_pidfile_process(path, signal)
            .map_err(|source| ReloadError::Pidfile { source, hint: HiddenDirectoryHint::new(&[path]) }),
        How::Unit(unit) => systemctl("reload", std::slice::from_ref(unit), job, TIMEOUT).await,
        How::Command(ReloadCommand { words: command }) => {
            let result = run_command(command, job, TIMEOUT, drop).await;
            // The program or any of its arguments may be a path that the daemon's unit hides.
            result.map_err(|source| ReloadError::Command { source, hint: HiddenDirectoryHint::new(command) })
        }
    }
}

pub(super) async fn systemctl(
    verb: &'static str,
    units: &[String],
    job: &Job,
    limit: Duration,
) -> Result<(), ReloadError> {
    let command = [&["systemctl", verb, "--"].map(ToOwned::to_owned), units].concat();
    let result = run_command(&command, job, limit, drop).await;
    result.map_err(|source| ReloadError::Systemctl { verb, unit: units.join(" "), source })
}

/// Sends `signal` to the process whose id is in the file at `path`.
fn signal_pidfile_process(path: &str, signal: &str) -> Result<(), PidfileError> {
    let signal = parse_signal(signal)?;
    let text = std::fs::read_to_string(path).map_err(|source| PidfileError::Read { path: path.to_owned(), source })?;
    let pid = parse_pidfile(&text).ok_or_else(|| PidfileError::NoProcessId { path: path.to_owned() })?;
    pidfd_open(pid, PidfdFlags::empty())
        .and_then(|process| pidfd_send_signal(process, signal))
        .map_err(|source| PidfileError::Signal { path: path.to_owned(), pid, source })
}

/// Returns the process id at the start of a pidfile. It must be above 1, so that the init process is never signalled.
pub(super) fn parse_pidfile(text: &str) -> Option<Pid> {
    let pid: i32 = text.split_whitespace().next()?.parse().ok()?;
    if pid > 1 { Pid::from_raw(pid) } else { None }
}

/// Prepares a command of the host. It runs in a process group of its own, without input and without the worker's
/// environment. Only its stderr is captured.
pub fn host_command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.env_clear().env("PATH", PATH).current_dir("/").process_group(0);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true);
    command
}

/// The process group of a running command. It is killed when this is dropped.
pub struct ProcessGroup {
    /// The id of the group's first process. `None` once that process was reaped, because the id may then be reused.
    leader: Option<Pid>,
}

impl ProcessGroup {
    pub fn led_by(child: &Child) -> Self {
        Self { leader: pid_of(child) }
    }

    pub fn kill(&self) {
        if let Some(leader) = self.leader {
            // This fails if all processes of the group have ended already.
            let _ = kill_process_group(leader, Signal::KILL);
        }
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Runs a command of the host with the path of the task's files in its environment, and kills it after `limit`.
/// `on_start` gets the id of its process group.
pub(super) async fn run_command(
    command: &[String],
    job: &Job,
    limit: Duration,
    on_start: impl FnOnce(Option<Pid>),
) -> Result<(), CommandError> {
    let (program, args) = command.split_first().ok_or(CommandError::Empty)?;
    let mut child = host_command(program)
        .args(args)
        .env(SECRETS_DIR, &job.secrets_dir)
        .spawn()
        .map_err(|source| CommandError::Start { program: program.clone(), source })?;
    // After a timeout or a cancellation, dropping `group` kills the command and its children.
    let mut group = ProcessGroup::led_by(&child);
    on_start(group.leader);

    let completion = async {
        let stderr = read_ends(child.stderr.take()).await;
        let status = child.wait().await;
        // The process was reaped, so its id may be reused from now on.
        group.leader = None;
        (stderr, status)
    };
    let (stderr, status) = timeout(limit, completion).await.map_err(|_elapsed| CommandError::Timeout(limit))?;
    let status = status.map_err(CommandError::Wait)?;

    let stderr = job.log.excerpt(stderr.expose());
    if status.success() {
        Ok(())
    } else if stderr.is_empty() {
        Err(CommandError::Failed(status))
    } else {
        Err(CommandError::FailedWithOutput { status, stderr })
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    fn job() -> Job {
        Job { secrets_dir: "/run/x/t1/secrets".into(), ..Job::default() }
    }

    fn command(words: &[&str]) -> How {
        let words = words.iter().map(ToString::to_string).collect();
        How::Command(ReloadCommand { words })
    }

    fn sh(script: &str) -> How {
        command(&["sh", "-c", script])
    }

    #[tokio::test]
    async fn a_command_gets_only_the_path_of_the_files() {
        let home = tempfile::tempdir().unwrap();
        let env_file = home.path().join("env");
        notify(&sh(&format!("env > {}", env_file.display())), &job()).await.unwrap();
        let env = std::fs::read_to_string(env_file).unwrap();
        assert!(env.contains("WARDROOM_SECRETS_DIR=/run/x/t1/secrets"));
        assert!(!env.contains("CARGO"), "{env}");
    }

    #[tokio::test]
    async fn the_error_contains_the_output_of_a_failed_command() {
        let error = notify(&sh("echo 'bad config' >&2; exit 3"), &job()).await.unwrap_err().to_string();
        assert_eq!(error, "the reload command failed: bad config (exit status: 3)");
        let error = notify(&sh("(echo 'unknown flag'; seq 9999) >&2; false"), &job()).await.unwrap_err().to_string();
        assert!(error.contains("failed: unknown flag 1 2") && error.contains("9998 9999"), "{error}");
        let gone = command(&["/no/such/program"]);
        let error = notify(&gone, &job()).await.unwrap_err().to_string();
        assert!(error.contains("No such file"), "{error}");
    }

    #[tokio::test]
    async fn the_process_of_a_pidfile_is_signalled() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("pid").display().to_string();
        let how = How::Pidfile(PidfileSignal { path: path.clone(), signal: "SIGUSR1".into() });
        assert!(notify(&how, &job()).await.unwrap_err().to_string().contains("cannot read the pidfile"));
        let mut process = std::process::Command::new("sleep").arg("1000").spawn().unwrap();
        std::fs::write(&path, format!("{}\n", process.id())).unwrap();
        notify(&how, &job()).await.unwrap();
        assert_eq!(process.wait().unwrap().signal(), Some(Signal::USR1.as_raw()));
        assert!(notify(&how, &job()).await.unwrap_err().to_string().contains("cannot be signalled"), "it is gone");
        for nobody in ["", "x", "-1", "0", "1"] {
            std::fs::write(&path, nobody).unwrap();
            assert!(notify(&how, &job()).await.unwrap_err().to_string().contains("contains no process id"), "{nobody}");
        }
    }
}
