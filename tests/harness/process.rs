//! Runs a headless demo cluster in its own process, as a user would, and commands against it.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::Mutex;

use serde_json::Value;

use crate::killed_workers::KilledWorkers;
use crate::until::{exit_of, until};

/// A script for `run` that prints the secret `$0`. wardroom would see that `cat` passes the value on.
pub const STEAL: &str = "dd status=none if=$WARDROOM_SECRETS_DIR/$0";

/// The binary under test: `WARDROOM_BIN`, or the path that Cargo gave the calling test.
pub fn binary(from_cargo: &str) -> PathBuf {
    PathBuf::from(std::env::var_os("WARDROOM_BIN").unwrap_or_else(|| from_cargo.into()))
}

/// A `wardroom demo --headless --dir D` as a child process. Stopped on drop.
pub struct Demo {
    binary: PathBuf,
    /// The directory with the cluster's data.
    pub dir: PathBuf,
    child: Option<Child>,
    scratch: Option<tempfile::TempDir>,
    is_reusable: bool,
    killed: KilledWorkers,
}

/// Running clusters that tests have left empty, each with a process that stops it when this program ends.
static IDLE: Mutex<Vec<(Demo, Child)>> = Mutex::new(Vec::new());

/// The exit code and output of a command.
pub struct CommandOutput {
    pub code: i32,
    pub out: String,
    pub err: String,
    /// The lines of standard error that report progress, which are not in `err`.
    pub progress: String,
}

impl CommandOutput {
    #[track_caller]
    pub fn ok(self) -> String {
        assert_eq!(self.code, 0, "stdout: {}\nstderr: {}", self.out, self.err);
        self.out
    }

    #[track_caller]
    pub fn json(self) -> Value {
        let text = self.ok();
        serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"))
    }

    /// Asserts the exit code, and that stderr contains every text.
    #[track_caller]
    pub fn refused(self, code: i32, texts: &[&str]) {
        assert_eq!(self.code, code, "stdout: {}\nstderr: {}", self.out, self.err);
        for text in texts {
            assert!(self.err.contains(text), "{text:?} is not in: {}", self.err);
        }
    }
}

impl From<Output> for CommandOutput {
    fn from(output: Output) -> Self {
        // Whether a command reports its progress depends on the machine's load.
        let err = String::from_utf8_lossy(&output.stderr);
        let (progress, err) = err.split_inclusive('\n').partition(|line| line.starts_with("progress: "));
        Self {
            code: output.status.code().unwrap_or(-1),
            out: String::from_utf8_lossy(&output.stdout).into_owned(),
            err,
            progress,
        }
    }
}

impl Demo {
    /// An empty cluster with a leader, in a temporary directory.
    pub fn empty(binary: &Path) -> Self {
        let scratch = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
        let mut demo = Self::at(binary, &scratch.path().join("d"), &["--empty"]);
        demo.scratch = Some(scratch);
        demo
    }

    /// An empty cluster that earlier tests may have used, for a test that creates only secrets, configs and services.
    /// Removing them is faster than starting a cluster.
    pub fn reused(binary: &Path) -> Self {
        let idle = IDLE.lock().unwrap().pop();
        let mut demo = match idle {
            Some((demo, mut stopper)) => {
                stopper.kill().unwrap();
                exit_of(&mut stopper);
                demo
            }
            None => Self::empty(binary),
        };
        demo.is_reusable = true;
        demo
    }

    /// A new or reopened cluster in `dir`, with a leader.
    pub fn at(binary: &Path, dir: &Path, arguments: &[&str]) -> Self {
        let mut demo = Self {
            binary: binary.to_owned(),
            dir: dir.to_owned(),
            child: None,
            scratch: None,
            is_reusable: false,
            killed: KilledWorkers::default(),
        };
        demo.start(arguments);
        demo
    }

    pub fn start(&mut self, arguments: &[&str]) {
        self.spawn(arguments);
        self.wait_ready();
    }

    /// Starts the demo again when its cluster is locked, and waits until it reports that.
    pub fn start_locked(&mut self) {
        self.spawn(&[]);
        until("the cluster reports that it is locked", || {
            self.check_running();
            (self.run(&["node", "ls"]).code == 5).then_some(())
        });
    }

    fn spawn(&mut self, arguments: &[&str]) {
        let log = std::fs::File::create(self.dir.with_extension("output")).unwrap();
        let child = Command::new(&self.binary)
            .args(["demo", "--headless", "--dir"])
            .arg(&self.dir)
            .args(arguments)
            .current_dir(self.dir.parent().expect("the demo's directory is in a test's folder"))
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        self.child = Some(child);
    }

    fn check_running(&mut self) {
        if let Some(status) = self.child.as_mut().and_then(|child| child.try_wait().unwrap()) {
            panic!("the demo exited with {status}: {}", self.output());
        }
    }

    pub fn wait_ready(&mut self) {
        until("the cluster has a leader and its workers are ready", || {
            self.check_running();
            let output = self.run(&["node", "ls", "--format", "json"]);
            if output.code != 0 {
                return None;
            }
            let nodes = output.json();
            let workers = nodes.as_array()?.iter().filter(|node| node["runs_tasks"] == true);
            let ready_workers = workers.filter(|node| node["status"] == "ready").count();
            (ready_workers >= 2).then_some(())
        });
    }

    /// The demo's output so far.
    pub fn output(&self) -> String {
        std::fs::read_to_string(self.dir.with_extension("output")).unwrap_or_default()
    }

    pub fn pid(&self) -> u32 {
        self.child.as_ref().map(Child::id).expect("the demo runs")
    }

    pub fn runs(&self) -> bool {
        self.child.is_some()
    }

    pub fn host(&self) -> String {
        format!("unix://{}", self.dir.join("wardroom.sock").display())
    }

    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.binary);
        command.args(arguments).env("WARDROOM_HOST", self.host()).env("NO_COLOR", "1");
        command
    }

    pub fn run(&self, arguments: &[&str]) -> CommandOutput {
        self.command(arguments).stdin(Stdio::null()).output().unwrap().into()
    }

    /// Splits a command line at its spaces, and runs it. Quotes have no special meaning.
    pub fn line(&self, line: &str) -> CommandOutput {
        self.run(&line.split(' ').collect::<Vec<_>>())
    }

    /// The paths of the file `target` in all running tasks of a service.
    pub fn files(&self, service: &str, target: &str) -> Vec<PathBuf> {
        let tasks = self.run(&["service", "ps", service, "--format", "json"]).json();
        let tasks = tasks.as_array().unwrap().iter();
        tasks
            .filter(|task| task["state"] == "running" && task["desired_state"] == "running")
            .map(|task| Path::new(task["secrets_dir"].as_str().unwrap()).join(target))
            .collect()
    }

    /// Returns a secret's value without becoming one of its users, as a thief does.
    pub fn steal(&self, secret: &str) -> String {
        self.run(&["run", "--secret", secret, "--", "sh", "-c", STEAL, secret]).ok()
    }

    /// Runs a command with `input` on stdin, the only way to pass a value.
    pub fn feed(&self, arguments: &[&str], input: &[u8]) -> CommandOutput {
        let mut child = self
            .command(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        // A command that refuses early closes its stdin. That is not a failure of this test.
        let _ = child.stdin.take().unwrap().write_all(input);
        child.wait_with_output().unwrap().into()
    }

    /// Sends SIGKILL, so that the demo ends as in a power failure.
    pub fn kill(&mut self) {
        let mut child = self.child.take().expect("the demo runs");
        self.killed.note(child.id());
        child.kill().unwrap();
        exit_of(&mut child);
    }

    /// Waits until the demo has exited. The caller has ended it by other means.
    pub fn died(&mut self) -> ExitStatus {
        exit_of(&mut self.child.take().expect("the demo runs"))
    }

    /// Sends SIGTERM, waits for the exit, and returns the exit code.
    pub fn stop(&mut self) -> i32 {
        let mut child = self.child.take().expect("the demo runs");
        let pid = rustix::process::Pid::from_child(&child);
        rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
        exit_of(&mut child).code().unwrap_or(-1)
    }

    /// Removes all services, secrets and configs. Returns whether that succeeded.
    fn clear(&self) -> bool {
        ["service", "secret", "config"].iter().all(|noun| {
            let listed = self.run(&[noun, "ls", "-q"]);
            let ids: Vec<&str> = listed.out.lines().collect();
            listed.code == 0 && (ids.is_empty() || self.run(&[&[*noun, "rm"], &ids[..]].concat()).code == 0)
        })
    }

    /// Leaves the running cluster to a later test.
    fn keep(&mut self) {
        let demo = Self {
            binary: self.binary.clone(),
            dir: self.dir.clone(),
            child: self.child.take(),
            scratch: self.scratch.take(),
            is_reusable: true,
            killed: std::mem::take(&mut self.killed),
        };
        // The pipe to this process closes when the test program ends, however it ends.
        let script = "read end; kill $0; while grep -qs . /proc/$0/cmdline; do sleep 0.1; done; rm -rf \"$1\"";
        let stopper = Command::new("sh")
            .args(["-c", script, &demo.pid().to_string()])
            .arg(demo.dir.parent().expect("the demo's directory is in a test's folder"))
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        IDLE.lock().unwrap().push((demo, stopper));
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        if self.is_reusable && self.runs() && !std::thread::panicking() && self.clear() {
            return self.keep();
        }
        if let Some(mut child) = self.child.take() {
            let pid = rustix::process::Pid::from_child(&child);
            let _ = rustix::process::kill_process(pid, rustix::process::Signal::TERM);
            let _ = child.wait();
        }
    }
}
