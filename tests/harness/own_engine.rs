//! Runs a separate Docker Engine for a test in a network namespace, so that this machine's engine never joins a swarm.
//! The engine shares this machine's mounts, because its containers need them. Needs root.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::netns::{Host, namespaces_or_skip};
use crate::skip::installed_or_skip;
use crate::until::until;

/// A running `dockerd`, which is stopped on drop.
pub struct OwnEngine {
    pub dir: PathBuf,
    pub host: Host,
    pub process: Child,
}

/// Returns whether this machine has what such an engine needs. Skips the test otherwise.
pub fn own_engine_or_skip(test: &str) -> bool {
    namespaces_or_skip(test) && installed_or_skip(test, "docker", &["dockerd", "docker"])
}

impl OwnEngine {
    /// Starts the engine without waiting for it. Call [`Self::answers`] to wait.
    pub fn start(dir: PathBuf, host: Host) -> Self {
        std::fs::create_dir_all(&dir).unwrap();
        // This machine's configuration would apply otherwise.
        std::fs::write(dir.join("daemon.json"), "{}").unwrap();
        Self { process: spawn(&dir, &host), dir, host }
    }

    /// Starts an engine again that has ended.
    pub fn restart(&mut self) {
        self.process = spawn(&self.dir, &self.host);
    }

    /// Waits until the engine answers. Returns its last line of output if it ends.
    pub fn answers(&mut self) -> Result<(), String> {
        until("a Docker Engine answers", || {
            if self.process.try_wait().unwrap().is_some() {
                let log = std::fs::read_to_string(self.dir.join("log")).unwrap();
                return Some(Err(log.trim().lines().last().unwrap_or("dockerd ended").to_owned()));
            }
            self.ask(&["version"]).is_ok().then_some(Ok(()))
        })
    }

    pub fn socket(&self) -> PathBuf {
        self.dir.join("socket")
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
        if output.status.success() {
            Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
        } else {
            Err(String::from_utf8_lossy(&output.stderr).trim().to_owned())
        }
    }

    /// Like [`Self::ask`], but panics if the command fails.
    pub fn docker(&self, arguments: &[&str]) -> String {
        self.ask(arguments).unwrap_or_else(|error| panic!("docker {}: {error}", arguments.join(" ")))
    }

    /// Runs `docker swarm init` or `docker swarm join` with the address of the engine's host.
    pub fn enter_swarm(&self, verb: &str, arguments: &[&str]) {
        let address = self.host.address.as_str();
        self.docker(&[&["swarm", verb, "--advertise-addr", address, "--listen-addr", address], arguments].concat());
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
        // An engine leaves the namespaces of its networks mounted, and so its directory could not be removed.
        let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
        let points = mounts.lines().rev().filter_map(|mount| mount.split(' ').nth(1));
        for point in points.filter(|point| Path::new(point).starts_with(&self.dir)) {
            let _ = Command::new("umount").args(["--lazy", point]).status();
        }
    }
}

fn spawn(dir: &Path, host: &Host) -> Child {
    let log = File::options().create(true).append(true).open(dir.join("log")).unwrap();
    let paths = [("config-file", "daemon.json"), ("data-root", "data"), ("exec-root", "exec"), ("pidfile", "pid")];
    host.command_with_shared_mounts("dockerd")
        .args(["--log-level=error", &format!("--host=unix://{}", dir.join("socket").display())])
        .args(paths.map(|(option, name)| format!("--{option}={}", dir.join(name).display())))
        .stdin(Stdio::null())
        .stdout(log.try_clone().unwrap())
        .stderr(log)
        .spawn()
        .unwrap()
}
