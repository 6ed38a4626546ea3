//! Runs a Docker Engine of a test's own in a network namespace, so that this machine's engine never joins a swarm. Its
//! containers need this machine's mounts, so only the network is its own. Needs root.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::netns::{Host, namespaces_or_skip};
use crate::skip::installed_or_skip;
use crate::until::until;

/// The engine ends when this value is dropped.
pub struct OwnEngine {
    pub folder: PathBuf,
    pub host: Host,
    pub process: Child,
}

/// Returns whether this machine has what such an engine needs. Skips the test otherwise.
pub fn own_engine_or_skip(test: &str) -> bool {
    namespaces_or_skip(test) && installed_or_skip(test, "docker", &["dockerd", "docker"])
}

impl OwnEngine {
    /// Returns at once. [`Self::answers`] waits for the engine.
    pub fn start(folder: PathBuf, host: Host) -> Self {
        std::fs::create_dir_all(&folder).unwrap();
        // This machine's configuration would apply otherwise.
        std::fs::write(folder.join("daemon.json"), "{}").unwrap();
        Self { process: spawn(&folder, &host), folder, host }
    }

    /// Starts an engine again that has ended.
    pub fn restart(&mut self) {
        self.process = spawn(&self.folder, &self.host);
    }

    /// Waits until the engine answers. Returns its last line of output if it ends.
    pub fn answers(&mut self) -> Result<(), String> {
        until("a Docker Engine answers", || {
            if self.process.try_wait().unwrap().is_some() {
                let log = std::fs::read_to_string(self.folder.join("log")).unwrap();
                return Some(Err(log.trim().lines().last().unwrap_or("dockerd ended").to_owned()));
            }
            self.ask(&["version"]).ok().map(|_| Ok(()))
        })
    }

    pub fn socket(&self) -> PathBuf {
        self.folder.join("socket")
    }

    /// Docker's client for this engine.
    pub fn client(&self) -> Command {
        let mut command = Command::new("docker");
        command.env("DOCKER_HOST", format!("unix://{}", self.socket().display())).stdin(Stdio::null());
        command
    }

    /// Runs a command of Docker's client, and returns its trimmed output or its error.
    pub fn ask(&self, arguments: &[&str]) -> Result<String, String> {
        let output = self.client().args(arguments).output().unwrap();
        let printed = if output.status.success() { Ok(&output.stdout) } else { Err(&output.stderr) };
        let text = |bytes: &Vec<u8>| String::from_utf8_lossy(bytes).trim().to_owned();
        printed.map(text).map_err(text)
    }

    /// Does the same with a command that must succeed.
    pub fn docker(&self, arguments: &[&str]) -> String {
        self.ask(arguments).unwrap_or_else(|error| panic!("docker {}: {error}", arguments.join(" ")))
    }

    /// Runs `docker swarm init` or `docker swarm join` with the address of the engine's host.
    pub fn enter_swarm(&self, verb: &str, rest: &[&str]) {
        let own = self.host.address.as_str();
        self.docker(&[&["swarm", verb, "--advertise-addr", own, "--listen-addr", own], rest].concat());
    }

    pub fn end(&mut self) {
        if self.process.try_wait().unwrap().is_none() {
            kill_process(Pid::from_child(&self.process), Signal::TERM).unwrap();
            self.process.wait().unwrap();
        }
    }
}

impl Drop for OwnEngine {
    fn drop(&mut self) {
        self.end();
        // An engine leaves the namespaces of its networks mounted, and so its folder could not be removed.
        let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
        let points = mounts.lines().rev().filter_map(|mount| mount.split(' ').nth(1));
        for point in points.filter(|point| Path::new(point).starts_with(&self.folder)) {
            let _ = Command::new("umount").args(["--lazy", point]).status();
        }
    }
}

fn spawn(folder: &Path, host: &Host) -> Child {
    let log = File::options().create(true).append(true).open(folder.join("log")).unwrap();
    let path = |option: &str, name: &str| format!("--{option}={}", folder.join(name).display());
    host.command_with_shared_mounts("dockerd")
        .args(["--log-level=error", &format!("--host=unix://{}", folder.join("socket").display())])
        .args([path("config-file", "daemon.json"), path("data-root", "data"), path("exec-root", "exec")])
        .arg(path("pidfile", "pid"))
        .stdin(Stdio::null())
        .stdout(log.try_clone().unwrap())
        .stderr(log)
        .spawn()
        .unwrap()
}
