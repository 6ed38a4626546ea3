//! Runs a `wardroom daemon` as one machine of a cluster, in a network namespace or on loopback, and runs commands
//! against it.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use serde_json::Value;

use crate::killed_workers::KilledWorkers;
use crate::netns::Host;
use crate::own_engine::OwnEngine;
use crate::ports::reserved_address;
use crate::process::CommandOutput;
use crate::until::{exit_of, until};

/// A daemon, running or not, and its directory, which survives a restart.
pub struct Daemon {
    pub name: String,
    /// Contains everything that the daemon writes to disk.
    pub state_dir: PathBuf,
    pub socket: PathBuf,
    /// The address on which it listens and is reached, as `host:port`.
    pub address: String,
    /// The point at which the daemon crashes after its next start; see `wardroom_keys::failpoint`.
    pub failpoint: Option<&'static str>,
    /// The program for the next start and for commands. Setting another one upgrades the machine.
    pub binary: PathBuf,
    host: Option<Host>,
    /// The socket of its Docker Engine, if that is not this machine's.
    engine: Option<PathBuf>,
    child: Option<Child>,
    killed: KilledWorkers,
}

impl Daemon {
    /// Starts a daemon in the network namespace `host`. `dir` is the test's directory.
    pub fn on(binary: &Path, dir: &Path, name: &str, host: &Host) -> Self {
        let address = format!("{}:2377", host.address);
        Self::start_new(binary, dir, name, address, Some(host.clone()))
    }

    /// Starts a daemon on loopback, on its own port (`127.0.0.1:port`).
    pub fn local(binary: &Path, dir: &Path, name: &str) -> Self {
        Self::start_new(binary, dir, name, reserved_address(), None)
    }

    /// Like [`Self::local`], but with the Docker Engine at this socket.
    pub fn with_engine(binary: &Path, dir: &Path, name: &str, engine: PathBuf) -> Self {
        let mut daemon = Self::new(binary, dir, name, reserved_address(), None);
        daemon.engine = Some(engine);
        daemon.start();
        daemon
    }

    /// Starts a daemon on the host of a test's own Docker Engine, and lets it run containers there.
    pub fn beside(binary: &Path, dir: &Path, name: &str, engine: &OwnEngine) -> Self {
        let address = format!("{}:2377", engine.host.address);
        let mut daemon = Self::new(binary, dir, name, address, Some(engine.host.clone()));
        daemon.engine = Some(engine.socket());
        daemon.start();
        daemon
    }

    /// Like [`Self::local`], but `fill` first creates the content of the state directory. It receives the directory and
    /// the address.
    pub fn filled(binary: &Path, dir: &Path, name: &str, fill: impl FnOnce(&Path, &str)) -> Self {
        let mut daemon = Self::new(binary, dir, name, reserved_address(), None);
        fill(&daemon.state_dir, &daemon.address);
        daemon.start();
        daemon
    }

    fn start_new(binary: &Path, dir: &Path, name: &str, address: String, host: Option<Host>) -> Self {
        let mut daemon = Self::new(binary, dir, name, address, host);
        daemon.start();
        daemon
    }

    fn new(binary: &Path, dir: &Path, name: &str, address: String, host: Option<Host>) -> Self {
        Self {
            name: name.to_owned(),
            state_dir: dir.join(name),
            socket: dir.join(format!("{name}.sock")),
            address,
            failpoint: None,
            binary: binary.to_owned(),
            host,
            engine: None,
            child: None,
            killed: KilledWorkers::default(),
        }
    }

    /// Starts or restarts the daemon, and waits until its socket answers.
    pub fn start(&mut self) {
        self.launch();
        let what = format!("the daemon of {} answers", self.name);
        until(&what, || {
            if let Some(status) = self.child.as_mut().and_then(|child| child.try_wait().unwrap()) {
                panic!("{} exited with {status}: {}", self.name, self.log());
            }
            (self.run(&["swarm", "info"]).code == 0).then_some(())
        });
    }

    /// Starts or restarts the daemon without waiting for it.
    pub fn launch(&mut self) {
        assert!(self.child.is_none(), "{} is already running", self.name);
        let log = File::options().create(true).append(true).open(self.log_file()).unwrap();
        let child = self
            .process()
            .envs(self.failpoint.map(|point| ("WARDROOM_FAILPOINT", point)))
            .envs(self.engine.iter().map(|socket| ("DOCKER_HOST", format!("unix://{}", socket.display()))))
            .args(["daemon", "--state-dir"])
            .arg(&self.state_dir)
            .args(["--hostname", &self.name, "--socket"])
            .arg(&self.socket)
            .current_dir(self.state_dir.parent().expect("the state directory is in a test's folder"))
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        self.child = Some(child);
    }

    fn log_file(&self) -> PathBuf {
        self.state_dir.with_extension("log")
    }

    /// The daemon's log since its first start.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.log_file()).unwrap_or_default()
    }

    /// The daemon's pid, for a test that kills it. The directories with secret files that a killed daemon leaves behind
    /// are removed on drop.
    pub fn pid_to_kill(&mut self) -> u32 {
        self.killed.note(self.pid());
        self.pid()
    }

    pub fn pid(&self) -> u32 {
        self.child.as_ref().map(Child::id).expect("the daemon runs")
    }

    /// The path at which this process can read the daemon's `path`. A daemon in a network namespace has its own mounts,
    /// which only root can reach, and only while it runs.
    pub fn sees(&self, path: &Path) -> PathBuf {
        if self.host.is_none() {
            return path.to_owned();
        }
        let pid = self.child.as_ref().map_or(0, Child::id);
        let below = path.strip_prefix("/").expect("paths of tasks are absolute");
        PathBuf::from(format!("/proc/{pid}/root")).join(below)
    }

    pub fn runs(&self) -> bool {
        self.child.is_some()
    }

    fn process(&self) -> Command {
        match &self.host {
            Some(host) if self.engine.is_some() => host.command_with_shared_mounts(&self.binary),
            Some(host) => host.command(&self.binary),
            None => Command::new(&self.binary),
        }
    }

    /// A command that runs on the daemon's host and connects to the daemon.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = self.process();
        command.args(arguments).env("WARDROOM_HOST", format!("unix://{}", self.socket.display())).env("NO_COLOR", "1");
        command
    }

    pub fn run(&self, arguments: &[&str]) -> CommandOutput {
        self.command(arguments).stdin(Stdio::null()).output().unwrap().into()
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

    /// The command's JSON output, or `None` if the command is refused.
    pub fn ask(&self, arguments: &[&str]) -> Option<Value> {
        let output = self.run(&[arguments, &["--format", "json"]].concat());
        (output.code == 0).then(|| serde_json::from_str(&output.out).unwrap())
    }

    /// Sends SIGKILL, so that the daemon ends as in a power failure.
    pub fn kill(&mut self) {
        let mut child = self.child.take().expect("the daemon runs");
        self.killed.note(child.id());
        child.kill().unwrap();
        exit_of(&mut child);
    }

    /// Waits until the daemon has exited without [`Self::kill`] or [`Self::stop`].
    pub fn died(&mut self) -> ExitStatus {
        let mut child = self.child.take().expect("the daemon runs");
        until(&format!("{} ends", self.name), || child.try_wait().unwrap())
    }

    /// Sends SIGTERM, waits for the exit, and returns the exit code.
    pub fn stop(&mut self) -> i32 {
        let mut child = self.child.take().expect("the daemon runs");
        let pid = rustix::process::Pid::from_child(&child);
        rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
        exit_of(&mut child).code().unwrap_or(-1)
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        if self.child.is_some() {
            if std::thread::panicking() {
                let log = self.log();
                let lines: Vec<&str> = log.lines().collect();
                let tail = &lines[lines.len().saturating_sub(15)..];
                #[allow(clippy::print_stderr)] // a failed test prints the logs of its machines
                {
                    eprintln!("-- last log lines of {}:\n{}", self.name, tail.join("\n"));
                }
            }
            self.stop();
        }
    }
}
