//! `wardroom doctor`: checks whether this machine can run a node well, and says what to do about each problem. The
//! daemon tries what tasks need. Without a cluster, a daemon or root, the command says what it could not check.

mod daemon_findings;
mod decisions;

use std::fs;
use std::io::{self, Write};
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use daemon_findings::{SelfTest, SelfTestError, TestFileError};
use decisions::{Certificate, EngineInfo, ExpectedListener, Finding, StateFile};
use rustix::fs::statvfs;
use rustix::process::geteuid;
use wardroom_api::host_files::SELF_TEST_CONTENT;
use wardroom_api::v1::{self, Availability, LocalState, Role};
use wardroom_api::{CallError, Client, ClusterObject, SPARE_PORTS};
use wardroom_ca::NodeFiles;
use wardroom_engine::LocalEngine;
use wardroom_keys::{KeyMemory, process_hardening};
use wardroom_report::{Exit, Report};

use crate::arguments::Selection;
use crate::connection::endpoint::{self, ClusterEndpoint, EndpointKind};
use crate::connection::remote;
use crate::daemon_paths::{self, DAEMON_SOCKET, DAEMON_STATE};
use crate::output::{Output, Table};
use crate::time;

/// Where a manager listens if nothing else was chosen.
const LISTEN: &str = "0.0.0.0:2377";
const ONLY_ROOT: &str = "only root can check this: run `sudo wardroom doctor`";
/// Number of writes whose median is the time of a write.
const WRITES: usize = 15;
/// How long the daemon's test may take. A busy container engine needs most of it.
const SELF_TEST_TIMEOUT: Duration = Duration::from_secs(90);

/// What the daemon of this machine and the selected cluster answer.
struct MachineInfo {
    target: ClusterEndpoint,
    socket: PathBuf,
    daemon: Result<v1::InfoResponse, CallError>,
    cluster: Result<v1::StatusResponse, StatusError>,
    /// By how much this machine's clock is ahead of the managers' clocks.
    ahead_ms: i64,
}

/// Why the selected cluster has not sent its status.
#[derive(Debug, thiserror::Error)]
enum StatusError {
    #[error("{}", .0.message)]
    NoClient(Report),
    #[error(transparent)]
    Call(CallError),
}

pub async fn run(selection: &Selection, output: &Output) -> Result<(), Report> {
    let facts = MachineInfo::get(selection).await?;
    let folder = facts.state_dir();
    let engine = LocalEngine::from_environment().info().await;
    let engine = engine.map(|info| info.as_ref().map(EngineInfo::from_json));
    let tested = facts.test_daemon().await;
    let mut checks = facts.node(tested.as_ref().ok());
    checks.extend(daemon_findings::delivery(tested.as_ref()));
    checks.extend([
        ("clock", facts.clock()),
        ("port", facts.port(engine.as_ref().ok().and_then(Option::as_ref))),
        ("disk space", disk_space(&folder)),
        ("disk speed", disk_speed(&folder)),
        ("state directory", facts.state_files(&folder)),
        ("key memory", facts.key_memory()),
        ("container engine", decisions::engine_answer(engine)),
    ]);
    checks.extend(facts.certificates(&folder).into_iter().map(|finding| ("certificate", finding)));

    let mut table = Table::new(&["CHECK", "RESULT", "DETAILS"]);
    for (name, finding) in &checks {
        let (result, details) = match finding {
            Finding::Ok(what) => ("ok", what.clone()),
            Finding::Problem { what, next } => ("problem", format!("{what}; {next}")),
            Finding::NotChecked(reason) => ("not checked", reason.clone()),
        };
        table.row([name, result, &details]);
    }
    output.rows(&table)?;
    output.flush()?;
    if checks.iter().any(|(_, finding)| matches!(finding, Finding::Problem { .. })) {
        return Err(Report { quiet: true, ..Report::new(Exit::Failure, "this machine has problems") });
    }
    Ok(())
}

impl MachineInfo {
    async fn get(selection: &Selection) -> Result<Self, Report> {
        // Without a home folder there is no local cluster to choose, as in a unit or under cron.
        let target = ClusterEndpoint::choose(selection, &endpoint::environment)
            .or_else(|report| ClusterEndpoint::daemon(selection, &endpoint::environment).map_err(|_| report))?;
        let socket = match &target.place {
            EndpointKind::Socket(path) => path.clone(),
            _ => DAEMON_SOCKET.into(),
        };
        let daemon = Client::unix(&socket).call(v1::InfoRequest {}).await;
        let requested_ms = time::now_ms();
        let cluster = match target.client() {
            Ok(client) => client.call(v1::StatusRequest {}).await.map_err(StatusError::Call),
            Err(report) => Err(StatusError::NoClient(report)),
        };
        // The managers' clocks were read between the question and the answer.
        let now_ms = requested_ms.midpoint(time::now_ms());
        let ahead_ms = cluster.as_ref().map_or(0, |status| now_ms.saturating_sub(status.clocks_ms));
        Ok(Self { target, socket, daemon, cluster, ahead_ms })
    }

    fn state_dir(&self) -> PathBuf {
        self.daemon.as_ref().map_or_else(|_| DAEMON_STATE.into(), |info| info.state_dir.clone().into())
    }

    async fn test_daemon(&self) -> Result<SelfTest, SelfTestError> {
        let info = self.daemon.as_ref().map_err(|_| SelfTestError::NoDaemon)?;
        let tested = tokio::time::timeout(SELF_TEST_TIMEOUT, self_test(&self.socket)).await;
        let tested = tested.map_err(|_elapsed| SelfTestError::Timeout)??;
        Ok(SelfTest { swap: unencrypted_swap(), is_drained: self.is_drained(info).await, ..tested })
    }

    /// False if it is not known, because only a manager can tell.
    async fn is_drained(&self, info: &v1::InfoResponse) -> bool {
        let references = vec![info.node_id.clone()];
        let request = v1::ListRequest { kind: v1::Kind::Node.into(), references, stale: true, ..Default::default() };
        let Ok(listed) = Client::unix(&self.socket).call(request).await else { return false };
        listed.objects.into_iter().filter_map(v1::Node::of).any(|node| node.availability() == Availability::Drain)
    }

    /// The state of this machine's node, its connection to each manager, and its own address.
    fn node(&self, tested: Option<&SelfTest>) -> Vec<(&'static str, Finding)> {
        let Ok(info) = &self.daemon else { return vec![("node", self.without_daemon())] };
        let mut checks = vec![("node", daemon_findings::node(info))];
        match tested.map(|tested| &tested.response).filter(|response| !response.managers.is_empty()) {
            Some(response) => {
                checks
                    .extend(daemon_findings::managers(info, response).into_iter().map(|finding| ("manager", finding)));
                checks.push(("address", daemon_findings::address(info, response)));
            }
            None if info.state() == LocalState::Inactive => {}
            None => {
                let reason = "this check requires a running, unlocked node that has completed its self-test";
                checks.extend(["manager", "address"].map(|name| (name, Finding::NotChecked(reason.to_owned()))));
            }
        }
        checks
    }

    fn without_daemon(&self) -> Finding {
        const START: &str = "start it with `systemctl start wardroom`";
        let is_member = Path::new(DAEMON_STATE).join(daemon_paths::MEMBERSHIP).exists();
        match UnixStream::connect(&self.socket).map_err(|error| error.kind()) {
            Ok(_) => Finding::NotChecked("the selected cluster has no daemon".to_owned()),
            Err(io::ErrorKind::PermissionDenied) => Finding::NotChecked(ONLY_ROOT.to_owned()),
            Err(_) if is_member => Finding::problem("this machine is in a cluster, but its daemon is down", START),
            Err(_) => Finding::NotChecked(format!("no daemon is running on this machine: {START}")),
        }
    }

    fn clock(&self) -> Finding {
        let status = match &self.cluster {
            Ok(status) => status,
            Err(_) if self.daemon.as_ref().is_ok_and(|info| info.role() == Role::Worker) => {
                return Finding::NotChecked(
                    "a worker cannot query the managers: select them with --context".to_owned(),
                );
            }
            Err(reason) => return Finding::NotChecked(format!("no manager reported its time: {reason}")),
        };
        let managers = || status.managers.iter().map(|manager| manager.node_id.as_str());
        let is_embedded = match &self.daemon {
            Err(error) => {
                matches!(error, CallError::UnknownCall(_)) || matches!(self.target.place, EndpointKind::Own(_))
            }
            Ok(_) => false,
        };
        let is_only = self.daemon.as_ref().is_ok_and(|info| managers().all(|manager| manager == info.node_id));
        if is_embedded || is_only {
            return Finding::NotChecked("there is no manager on another machine to compare clocks with".to_owned());
        }
        if status.clocks_ms == 0 {
            return Finding::NotChecked("Docker Swarms and older managers do not report their time".to_owned());
        }
        let is_own = self.daemon.as_ref().is_ok_and(|info| managers().any(|manager| manager == info.node_id));
        match decisions::clock(self.ahead_ms) {
            // Two clocks have no majority: the earlier one counts, so the manager that is behind sees no difference.
            Finding::Ok(_) if is_own && managers().count() == 2 => Finding::NotChecked(
                "with two managers, only the one whose clock is ahead detects a difference: run this check on both"
                    .to_owned(),
            ),
            finding => finding,
        }
    }

    fn port(&self, engine: Option<&EngineInfo>) -> Finding {
        let info = self.daemon.as_ref().ok().filter(|info| !info.listen.is_empty());
        let is_ours = info.is_some_and(|info| info.role() == Role::Manager && info.state() != LocalState::Locked);
        let address = info.map_or(LISTEN, |info| info.listen.as_str());
        let manages_swarm = engine.is_some_and(EngineInfo::manages_swarm);
        let expected = match (is_ours, manages_swarm && address.ends_with(":2377")) {
            (true, _) => ExpectedListener::OwnManager,
            (false, true) => ExpectedListener::DockerSwarm,
            (false, false) => ExpectedListener::Nobody,
        };
        let attempt = |address: &str| TcpListener::bind(address).map(drop).map_err(|error| error.kind());
        // A manager keeps its port. A new node and a promoted worker avoid a default port that is taken.
        let can_move = info.is_none_or(|info| info.role() == Role::Worker && info.address.ends_with(":2377"));
        let spare = match address.strip_suffix(":2377") {
            Some(host) if can_move => SPARE_PORTS.into_iter().find(|port| attempt(&format!("{host}:{port}")).is_ok()),
            _ => None,
        };
        decisions::port(address, expected, attempt(address), spare)
    }

    /// Asks the running manager, or else looks how the kernel protects a key of this process.
    fn key_memory(&self) -> Finding {
        let running = self.cluster.as_ref().ok().zip(self.daemon.as_ref().ok()).and_then(|(status, info)| {
            let manager = status.managers.iter().find(|manager| manager.node_id == info.node_id)?;
            match manager.keys.as_ref()?.memory.as_str() {
                "secret" => Some(KeyMemory::Secret),
                "locked" => Some(KeyMemory::Locked),
                "plain" => Some(KeyMemory::Plain),
                _ => None,
            }
        });
        match running {
            Some(memory) => decisions::key_memory("the manager's", memory),
            None => decisions::key_memory(
                "no manager is reachable, so this command checked itself: its",
                process_hardening::key_memory(),
            ),
        }
    }

    fn state_files(&self, folder: &Path) -> Finding {
        // The socket belongs to the daemon's user. Without a daemon, that is root, as in the unit. The selected socket
        // can be that of a demo, whose user does not matter here.
        let socket = if self.daemon.is_ok() { self.socket.as_path() } else { Path::new(DAEMON_SOCKET) };
        let user = fs::metadata(socket).map_or(0, |found| found.uid());
        if fs::read_dir(folder).is_ok_and(|mut entries| entries.next().is_none()) {
            let text =
                format!("{} is still empty; the daemon will make it inaccessible to other users", folder.display());
            return Finding::NotChecked(text);
        }
        let mut files = Vec::new();
        for (name, is_public) in [
            ("", false),
            ("node.json", false),
            ("identity", false),
            ("identity/cert.pem", true),
            ("identity/key.der", false),
            ("manager", false),
            ("manager/keyring", false),
        ] {
            let path = if name.is_empty() { folder.to_owned() } else { folder.join(name) };
            let shown = path.display().to_string();
            match fs::metadata(&path) {
                Ok(found) => {
                    files.push(StateFile {
                        path: shown,
                        owner: found.uid(),
                        mode: found.permissions().mode(),
                        is_public,
                    });
                }
                Err(_) if !name.is_empty() => {}
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    return Finding::NotChecked(format!("{shown} does not exist yet; the daemon will create it"));
                }
                Err(error) => return Finding::NotChecked(format!("cannot read {shown}: {error}")),
            }
        }
        decisions::state_dir(&files, user)
    }

    /// The certificate of this machine's node, and that of the operator who was selected.
    fn certificates(&self, folder: &Path) -> Vec<Finding> {
        let now_ms = time::now_ms();
        let mut found = Vec::new();
        match NodeFiles::identity(&folder.join("identity")) {
            Ok((identity, facts)) => {
                let certificate = Certificate {
                    whose: format!("node {}", identity.node_id),
                    not_before_ms: facts.not_before_ms,
                    not_after_ms: facts.not_after_ms,
                    next: "start the daemon, which renews the certificate; if it has already expired, run `wardroom \
                         swarm join` with a token",
                };
                found.push(decisions::certificate(&certificate, now_ms));
            }
            Err(_) if !geteuid().is_root() => found.push(Finding::NotChecked(ONLY_ROOT.to_owned())),
            Err(_) if !folder.join("identity/cert.pem").exists() => {
                found.push(Finding::NotChecked(
                    "this machine is not in a cluster, so it has no node certificate".to_owned(),
                ));
            }
            Err(error) => found.push(Finding::problem("the node's certificate cannot be used", error.to_string())),
        }
        if let EndpointKind::Managers { bundle, .. } = &self.target.place {
            let facts = remote::read(bundle).and_then(|read| remote::identity(&read, bundle)).map(|tls| tls.facts());
            found.push(match facts {
                Ok(facts) => {
                    let certificate = Certificate {
                        whose: format!("operator, {}", bundle.display()),
                        not_before_ms: facts.not_before_ms,
                        not_after_ms: facts.not_after_ms,
                        next: "ask an administrator for a new bundle: `wardroom operator renew NAME`",
                    };
                    decisions::certificate(&certificate, now_ms)
                }
                Err(report) => Finding::problem(report.message, report.hint.unwrap_or_default()),
            });
        }
        found
    }
}

/// The folder, or the one in which it will be created.
fn existing(folder: &Path) -> &Path {
    folder.ancestors().find(|folder| folder.exists()).unwrap_or(Path::new("/"))
}

fn disk_space(folder: &Path) -> Finding {
    let folder = existing(folder);
    let shown = folder.display().to_string();
    match statvfs(folder) {
        Ok(found) => decisions::disk_space(&shown, found.f_bavail.saturating_mul(found.f_frsize)),
        Err(error) => Finding::NotChecked(format!("cannot determine the free space in {shown}: {error}")),
    }
}

/// Writes and syncs a file without a name, which the kernel deletes even after a crash.
fn disk_speed(folder: &Path) -> Finding {
    let folder = existing(folder);
    let shown = folder.display().to_string();
    let median = || -> io::Result<Duration> {
        let mut file = tempfile::tempfile_in(folder)?;
        let mut times = Vec::new();
        for _ in 0..WRITES {
            let begun = Instant::now();
            file.write_all(&[0; 4096])?;
            file.sync_data()?;
            times.push(begun.elapsed());
        }
        times.sort_unstable();
        Ok(times[WRITES / 2])
    };
    match median() {
        Ok(median) => decisions::disk_speed(&shown, u64::try_from(median.as_micros()).unwrap_or(u64::MAX)),
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Finding::NotChecked(ONLY_ROOT.to_owned()),
        Err(error) => Finding::NotChecked(format!("cannot write to {shown}: {error}")),
    }
}

/// The disks and files to which this machine swaps in clear.
fn unencrypted_swap() -> Vec<String> {
    let listed = fs::read_to_string("/proc/swaps").unwrap_or_default();
    let names = listed.lines().skip(1).filter_map(|line| line.split_whitespace().next());
    let is_safe = |name: &str| {
        // zram is compressed memory.
        name.strip_prefix("/dev/").is_some_and(|device| device.starts_with("zram") || is_encrypted(device))
    };
    names.filter(|name| !is_safe(name)).map(str::to_owned).collect()
}

/// Whether the kernel encrypts this block device, or all devices below it, such as the disk of an LVM volume.
fn is_encrypted(device: &str) -> bool {
    let folder = Path::new("/sys/block").join(device);
    if fs::read_to_string(folder.join("dm/uuid")).is_ok_and(|kind| kind.starts_with("CRYPT-")) {
        return true;
    }
    let below = fs::read_dir(folder.join("slaves")).into_iter().flatten().flatten();
    let below: Vec<bool> = below.map(|entry| is_encrypted(&entry.file_name().to_string_lossy())).collect();
    !below.is_empty() && !below.contains(&false)
}

/// Asks the daemon to test itself, and reads its file while that exists. The caller adds the other facts.
async fn self_test(socket: &Path) -> Result<SelfTest, SelfTestError> {
    let explain = |status| match CallError::from(status) {
        CallError::UnknownCall(_) => SelfTestError::Unsupported,
        error => SelfTestError::Call(error),
    };
    let mut answers =
        Client::unix(socket).daemon().self_test(v1::SelfTestRequest {}).await.map_err(explain)?.into_inner();
    let response = answers.message().await.map_err(explain)?.ok_or(SelfTestError::DaemonStopped)?;
    let daemon_user = fs::metadata(socket).map_or(0, |found| found.uid());
    let may_read = geteuid().is_root() || [0, geteuid().as_raw()].contains(&daemon_user);
    let read = || match fs::read(&response.file) {
        Ok(content) if content == SELF_TEST_CONTENT => Ok(()),
        Ok(_) => Err(TestFileError::OtherContent),
        Err(error) => Err(TestFileError::Read(error)),
    };
    let read_here = may_read.then(read);
    Ok(SelfTest { response, read_here, swap: Vec::new(), is_drained: false })
}
