//! Tells host programs that their files changed: by a signal, `systemctl reload` or a command. Each has a time limit.
//!
//! The new files are already visible, and stay. A failure becomes the task's error, and the changed files are reported
//! as failed, so that a rotation is rolled back. The programs continue with the values that they have read.

use std::ffi::OsStr;
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, PidfdFlags, Signal as Number, kill_process_group, pidfd_open, pidfd_send_signal};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use wardroom_api::v1::reload::How;
use wardroom_api::v1::{PidfileSignal, ReloadCommand};

use super::Job;
use super::process::signal_number;
use super::shim::SECRETS_DIR;
use crate::output::read_end;
use crate::sandbox;

/// The time limit. It is long enough for programs that are reloaded by a script.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The search path for host programs, because the command gets no environment.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

pub(super) async fn tell(how: &How, job: &Job) -> Result<(), String> {
    match how {
        How::Pidfile(PidfileSignal { path, signal }) => {
            send(path, signal).map_err(|words| sandbox::explain_hidden(format!("reload failed: {words}"), &[path]))
        }
        How::Unit(unit) => {
            let words = ["systemctl", "reload", "--", unit].map(ToOwned::to_owned);
            run(&words, job, TIMEOUT)
                .await
                .map_err(|words| format!("systemctl reload {} failed: {words}", unit.escape_default()))
        }
        How::Command(ReloadCommand { words }) => {
            let ran = run(words, job, TIMEOUT).await;
            // The program or any of its arguments may be a path.
            ran.map_err(|reason| sandbox::explain_hidden(format!("the reload command failed: {reason}"), words))
        }
    }
}

fn send(path: &str, signal: &str) -> Result<(), String> {
    let signal = signal_number(signal)?;
    let named = path.escape_default();
    let text = std::fs::read_to_string(path).map_err(|error| format!("cannot read the pidfile {named}: {error}"))?;
    let number = text.split_whitespace().next().and_then(|pid| pid.parse().ok()).filter(|&pid: &i32| pid > 1);
    let pid = number.and_then(Pid::from_raw).ok_or_else(|| format!("the pidfile {named} contains no process id"))?;
    // Signal through a handle, so that the signal cannot reach another process with the same id.
    pidfd_open(pid, PidfdFlags::empty()).and_then(|process| pidfd_send_signal(process, signal)).map_err(|errno| {
        format!("process {} of the pidfile {named} cannot be signalled: {errno}", pid.as_raw_nonzero())
    })
}

/// Without input, terminal and the worker's environment, and in a process group of its own.
pub fn host_command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.env_clear().env("PATH", PATH).current_dir("/").process_group(0);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true);
    command
}

/// The process group of a running command. It is killed when this is dropped.
pub struct ProcessGroup(Option<Pid>);

impl ProcessGroup {
    pub fn of(child: &Child) -> Self {
        Self(child.id().and_then(|id| i32::try_from(id).ok()).and_then(Pid::from_raw))
    }

    pub fn kill(&self) {
        if let Some(group) = self.0 {
            // Fails if all of its processes have ended already.
            let _ = kill_process_group(group, Number::KILL);
        }
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.kill();
    }
}

pub(super) async fn run(words: &[String], job: &Job, limit: Duration) -> Result<(), String> {
    let (program, args) = words.split_first().ok_or("there is no command")?;
    let mut child = host_command(program)
        .args(args)
        .env(SECRETS_DIR, &job.secrets_dir)
        .spawn()
        .map_err(|error| format!("{}: {error}", program.escape_default()))?;
    let mut group = ProcessGroup::of(&child);
    let running = async {
        let said = read_end(child.stderr.take()).await;
        let ended = child.wait().await;
        // The process was reaped, so its id may be reused from now on.
        group.0 = None;
        (said, ended)
    };
    let ended = timeout(limit, running).await;
    let (said, ended) = ended.map_err(|_elapsed| format!("not done within {} s", limit.as_secs()))?;
    let status = ended.map_err(|error| error.to_string())?;
    match job.log.last_words(said.expose()).as_str() {
        _ if status.success() => Ok(()),
        "" => Err(status.to_string()),
        words => Err(format!("{words} ({status})")),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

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
        let told = home.path().join("told");
        tell(&sh(&format!("env > {}", told.display())), &job()).await.unwrap();
        let env = std::fs::read_to_string(told).unwrap();
        assert!(env.contains("WARDROOM_SECRETS_DIR=/run/x/t1/secrets"));
        assert!(!env.contains("CARGO"), "{env}");
    }

    #[tokio::test]
    async fn the_error_contains_the_output_of_a_failed_command() {
        let words = tell(&sh("echo 'bad config' >&2; exit 3"), &job()).await.unwrap_err();
        assert_eq!(words, "the reload command failed: bad config (exit status: 3)");
        let gone = command(&["/no/such/program"]);
        let words = tell(&gone, &job()).await.unwrap_err();
        assert!(words.contains("No such file"), "{words}");
    }

    #[tokio::test]
    async fn the_process_of_a_pidfile_is_signalled() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("pid").display().to_string();
        let how = How::Pidfile(PidfileSignal { path: path.clone(), signal: "SIGUSR1".into() });
        assert!(tell(&how, &job()).await.unwrap_err().contains("cannot read the pidfile"));
        let mut process = std::process::Command::new("sleep").arg("1000").spawn().unwrap();
        std::fs::write(&path, format!("{}\n", process.id())).unwrap();
        tell(&how, &job()).await.unwrap();
        assert_eq!(process.wait().unwrap().signal(), Some(Number::USR1.as_raw()));
        assert!(tell(&how, &job()).await.unwrap_err().contains("cannot be signalled"), "it is gone");
        for nobody in ["", "x", "-1", "0", "1"] {
            std::fs::write(&path, nobody).unwrap();
            assert!(tell(&how, &job()).await.unwrap_err().contains("contains no process id"), "{nobody}");
        }
    }
}
