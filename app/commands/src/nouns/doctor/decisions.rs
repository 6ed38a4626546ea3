//! Decides whether the measurements of `wardroom doctor` indicate a problem, without any I/O. Each function returns one
//! [`Finding`].

use std::io;

use serde::Deserialize;
use serde_json::Value;
use wardroom_api::FREE_BYTES_MIN;
use wardroom_engine::LocalEngineError;
use wardroom_keys::KeyMemory;
use wardroom_view::attention::SLOW_WRITE_MS;
use wardroom_view::attention::certificates::is_expiring;

use crate::time;

/// The largest difference between clocks that is not a problem. The managers use the same limit.
const CLOCK_TOLERANCE_MS: u64 = 10_000;

/// The result of one check.
#[derive(Debug, PartialEq, Eq)]
pub enum Finding {
    Ok(String),
    Problem { what: String, fix: String },
    NotChecked(String),
}

impl Finding {
    pub fn problem(what: impl Into<String>, fix: impl Into<String>) -> Self {
        Self::Problem { what: what.into(), fix: fix.into() }
    }
}

/// Checks this machine's clock. `ahead_ms` is how far it is ahead of the managers' clocks, and is negative if it is
/// behind.
pub fn clock(ahead_ms: i64) -> Finding {
    let seconds = format_thousandths(ahead_ms.unsigned_abs());
    let direction = if ahead_ms < 0 { "behind" } else { "ahead of" };
    let what = format!("{seconds} s {direction} the managers' clocks");
    if ahead_ms.unsigned_abs() <= CLOCK_TOLERANCE_MS {
        return Finding::Ok(what);
    }
    Finding::problem(what, "synchronize the clock, for example with chrony; certificates depend on the correct time")
}

/// Divides by 1000 and keeps one decimal, so 1290 becomes `1.2`.
fn format_thousandths(thousandths: u64) -> String {
    format!("{}.{}", thousandths / 1000, thousandths % 1000 / 100)
}

/// The program that we expect to be listening on this machine's port for managers (2377 by default).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpectedListener {
    Nobody,
    OwnManager,
    DockerSwarm,
}

/// Checks the port on which a manager listens. `attempt` is the result of our own attempt to listen on `address`.
/// `spare` is the port that the daemon would fall back to if `address` is taken.
pub fn port(
    address: &str,
    expected: ExpectedListener,
    attempt: Result<(), io::ErrorKind>,
    spare: Option<u16>,
) -> Finding {
    let occupant =
        if expected == ExpectedListener::DockerSwarm { "this machine's Docker Swarm" } else { "another program" };
    match (attempt, expected) {
        (Ok(()), ExpectedListener::Nobody | ExpectedListener::DockerSwarm) => {
            Finding::Ok(format!("{address} is available; firewalls were not tested"))
        }
        (Err(io::ErrorKind::AddrInUse), ExpectedListener::OwnManager) => {
            Finding::Ok(format!("{address} is in use, as expected while the daemon runs; firewalls were not tested"))
        }
        (Err(io::ErrorKind::AddrInUse), _) => match spare {
            Some(port) => Finding::Ok(format!(
                "{occupant} is listening on {address}, so a new manager on this machine will use port {port}; \
                 firewalls were not tested"
            )),
            None => Finding::problem(
                format!("{occupant} is listening on {address}"),
                "stop that program (`ss -ltnp` shows it), or choose another port with --listen-addr when you create or \
                 join a cluster",
            ),
        },
        (Ok(()), ExpectedListener::OwnManager) => Finding::problem(
            format!("this machine's manager is not listening on {address}"),
            "see `wardroom swarm info` and `journalctl -u wardroom`",
        ),
        (Err(error), _) => Finding::NotChecked(format!("cannot listen on {address}: {error}")),
    }
}

pub fn disk_space(directory: &str, free: u64) -> Finding {
    let what = format!("{} MB free in {directory}", free / 1_000_000);
    if free >= FREE_BYTES_MIN {
        return Finding::Ok(what);
    }
    Finding::problem(what, format!("free up disk space: a manager needs at least {} MB", FREE_BYTES_MIN / 1_000_000))
}

/// Checks the speed of the disk. `write_us` is the time for one synced write, in microseconds.
pub fn disk_speed(directory: &str, write_us: u64) -> Finding {
    let what = format!("a write to {directory} takes {} ms", format_thousandths(write_us));
    if write_us < SLOW_WRITE_MS * 1000 {
        return Finding::Ok(what);
    }
    Finding::problem(
        what,
        "use an SSD that is not shared with other busy programs, because every change waits for the managers' disks",
    )
}

/// Checks how well a process protects the memory that holds its keys. `whose` says whose keys they are and starts the
/// message, for example `the manager's`.
pub fn key_memory(whose: &str, memory: KeyMemory) -> Finding {
    match memory {
        KeyMemory::Secret => Finding::Ok(format!("{whose} keys are in memory that no other process can read")),
        KeyMemory::Locked => Finding::Ok(format!(
            "{whose} keys are never swapped, but root can read them: the kernel or the unit does not allow memfd_secret"
        )),
        KeyMemory::Plain => Finding::problem(
            format!("{whose} keys may be swapped to disk"),
            "allow the process to lock memory: `LimitMEMLOCK=infinity` in the unit, or `ulimit -l unlimited`",
        ),
    }
}

pub struct Certificate {
    pub whose: String,
    pub not_before_ms: i64,
    pub not_after_ms: i64,
    /// What to do if the certificate has expired or will expire soon.
    pub fix: &'static str,
}

/// Checks that a certificate is already valid, and that it isn't expired or about to expire.
pub fn certificate(certificate: &Certificate, now_ms: i64) -> Finding {
    let Certificate { whose, not_before_ms, not_after_ms, fix } = certificate;
    if *not_before_ms > now_ms {
        let what = format!("{whose}: not valid before {}", time::rfc3339(*not_before_ms));
        return Finding::problem(what, "correct this machine's clock");
    }
    let what = format!("{whose}: {}", time::validity(*not_after_ms, now_ms));
    if is_expiring(now_ms, *not_before_ms, *not_after_ms) { Finding::problem(what, *fix) } else { Finding::Ok(what) }
}

/// The fields of a container engine's `/info` that the checks use. Engines other than Docker omit some of them.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct EngineInfo {
    server_version: Option<String>,
    cgroup_version: Option<String>,
    memory_limit: Option<bool>,
    cpu_cfs_quota: Option<bool>,
    swarm: Option<SwarmInfo>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SwarmInfo {
    control_available: Option<bool>,
}

impl EngineInfo {
    pub fn from_json(info: &Value) -> Self {
        Self::deserialize(info).unwrap_or_default()
    }

    pub fn manages_swarm(&self) -> bool {
        self.swarm.as_ref().is_some_and(|swarm| swarm.control_available == Some(true))
    }
}

/// Returns the finding for the container engine, given its answer to `/info`. `Ok(None)` means that there is no engine.
pub fn engine_answer(answer: Result<Option<EngineInfo>, LocalEngineError>) -> Finding {
    match answer {
        Ok(Some(info)) => engine(&info),
        Ok(None) => Finding::NotChecked("no container engine is available to this user".to_owned()),
        Err(error) => Finding::problem(error.to_string(), "services that run images need a container engine"),
    }
}

/// Checks whether the container engine can limit the memory and CPU time of containers.
pub fn engine(info: &EngineInfo) -> Finding {
    let mut missing = Vec::new();
    if info.memory_limit == Some(false) {
        missing.push("memory");
    }
    if info.cpu_cfs_quota == Some(false) {
        missing.push("CPU time");
    }
    if missing.is_empty() {
        let version = info.server_version.as_deref().unwrap_or("unknown");
        let cgroups = info.cgroup_version.as_deref().unwrap_or("unknown");
        return Finding::Ok(format!("version {version}, cgroup version {cgroups}"));
    }
    Finding::problem(
        format!("the engine cannot limit the {} of containers", missing.join(" and ")),
        "enable these cgroup controllers in the kernel: `docker info` lists what is missing",
    )
}

pub struct StateFile {
    pub path: String,
    pub owner: u32,
    pub mode: u32,
    /// Whether it's fine for the file's mode to let other users read it, as for a certificate. The state directory's
    /// own mode still keeps them out.
    pub is_public: bool,
}

/// Checks that all files belong to the daemon's `user`, and that other users cannot access them. The first of `files`
/// is the state directory itself.
pub fn state_dir(files: &[StateFile], user: u32) -> Finding {
    let directory = files.first().map_or_default(|directory| directory.path.as_str());
    for file in files {
        let path = &file.path;
        if file.owner != user {
            let what = format!("{path} belongs to user {}, but the daemon runs as user {user}", file.owner);
            return Finding::problem(what, format!("stop the daemon, then run `chown -R {user} {directory}`"));
        }
        let is_open_to_others = file.mode & 0o077 != 0;
        if is_open_to_others && !file.is_public {
            let is_executable = file.mode & 0o100 != 0;
            let mode = if is_executable { "700" } else { "600" };
            return Finding::problem(format!("other users can access {path}"), format!("run `chmod {mode} {path}`"));
        }
    }
    let inside = if files.len() > 1 { ", including its keys," } else { "" };
    Finding::Ok(format!("{directory}{inside} is not accessible to other users"))
}

#[cfg(test)]
#[path = "decisions_tests.rs"]
mod tests;
