//! `wardroom doctor`: checks whether this machine can run a node well, and says how to fix each problem.
//!
//! The features that tasks need are tested by the daemon. A check that needs a cluster, a daemon or root privileges is
//! reported as "not checked" if we don't have them.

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

/// The address on which a manager listens by default.
const DEFAULT_LISTEN: &str = "0.0.0.0:2377";
const ONLY_ROOT: &str = "only root can check this: run `sudo wardroom doctor`";
const ROOT_UID: u32 = 0;
/// The number of writes that are timed to measure the speed of the disk.
const WRITES: usize = 15;
/// How long the daemon's self-test may take. The limit is this high because a busy container engine can be very slow.
const SELF_TEST_TIMEOUT: Duration = Duration::from_secs(90);

/// The files in the state directory whose owner and mode are checked, if they exist.
const STATE_FILES: [&str; 6] =
    ["node.json", "identity", NODE_CERTIFICATE, "identity/key.der", "manager", "manager/keyring"];
const NODE_CERTIFICATE: &str = "identity/cert.pem";

/// What this machine's daemon and the selected cluster reported when we asked for their status.
struct MachineInfo {
    target: ClusterEndpoint,
    socket: PathBuf,
    daemon_info: Result<v1::InfoResponse, CallError>,
    cluster_status: Result<v1::StatusResponse, StatusError>,
    /// How far this machine's clock is ahead of the managers' clocks. Negative if it is behind.
    clock_ahead_ms: i64,
}

/// Why the selected cluster has not sent its status.
#[derive(Debug, thiserror::Error)]
enum StatusError {
    #[error("{}", .0.message)]
    NoClient(Report),
    #[error(transparent)]
    Call(CallError),
}

/// `doctor`: runs all checks and prints one row for each. Fails, without a further message, if any check finds a
/// problem.
pub async fn run(selection: &Selection, output: &Output) -> Result<(), Report> {
    let machine = MachineInfo::query(selection).await?;
    let state_dir = machine.state_dir();
    let engine = LocalEngine::from_environment().info().await;
    let engine = engine.map(|info| info.as_ref().map(EngineInfo::from_json));
    let manages_swarm = matches!(&engine, Ok(Some(info)) if info.manages_swarm());
    let self_test = machine.test_daemon().await;

    let mut checks = machine.check_node(self_test.as_ref().ok());
    checks.extend(daemon_findings::delivery_findings(self_test.as_ref()));
    checks.extend([
        ("clock", machine.check_clock()),
        ("port", machine.check_port(manages_swarm)),
        ("disk space", check_disk_space(&state_dir)),
        ("disk speed", check_disk_speed(&state_dir)),
        ("state directory", machine.check_state_files(&state_dir)),
        ("key memory", machine.check_key_memory()),
        ("container engine", decisions::engine_answer(engine)),
    ]);
    let now_ms = time::now_ms();
    checks.push(("certificate", check_node_certificate(&state_dir, now_ms)));
    if let EndpointKind::Managers { bundle, .. } = &machine.target.kind {
        checks.push(("certificate", check_operator_certificate(bundle, now_ms)));
    }

    output.rows(&table(&checks))?;
    output.flush()?;
    if checks.iter().any(|(_, finding)| matches!(finding, Finding::Problem { .. })) {
        return Err(Report { quiet: true, ..Report::new(Exit::Failure, "this machine has problems") });
    }
    Ok(())
}

fn table(checks: &[(&str, Finding)]) -> Table {
    let mut table = Table::new(&["CHECK", "RESULT", "DETAILS"]);
    for (name, finding) in checks {
        let (result, details) = match finding {
            Finding::Ok(what) => ("ok", what.clone()),
            Finding::Problem { what, fix } => ("problem", format!("{what}; {fix}")),
            Finding::NotChecked(reason) => ("not checked", reason.clone()),
        };
        table.row([name, result, &details]);
    }
    table
}

impl MachineInfo {
    /// Asks this machine's daemon and the selected cluster for their state. Either of them may be unreachable.
    async fn query(selection: &Selection) -> Result<Self, Report> {
        let target = match ClusterEndpoint::choose(selection, &endpoint::environment) {
            Ok(target) => target,
            // Choosing a cluster fails if there is no home directory, as under systemd or cron. In that case, fall back
            // to this machine's daemon.
            Err(report) => ClusterEndpoint::daemon(selection, &endpoint::environment).map_err(|_| report)?,
        };
        let socket = match &target.kind {
            EndpointKind::Socket(path) => path.clone(),
            _ => DAEMON_SOCKET.into(),
        };
        let daemon_info = Client::unix(&socket).call(v1::InfoRequest {}).await;

        let requested_ms = time::now_ms();
        let cluster_status = match target.client() {
            Ok(client) => client.call(v1::StatusRequest {}).await.map_err(StatusError::Call),
            Err(report) => Err(StatusError::NoClient(report)),
        };
        // The managers read their clocks at some point between our request and their answer. The midpoint is our best
        // guess for what our own clock said then.
        let now_ms = requested_ms.midpoint(time::now_ms());
        let clock_ahead_ms = match &cluster_status {
            Ok(status) => now_ms.saturating_sub(status.clocks_ms),
            Err(_) => 0,
        };
        Ok(Self { target, socket, daemon_info, cluster_status, clock_ahead_ms })
    }

    fn state_dir(&self) -> PathBuf {
        match &self.daemon_info {
            Ok(info) => PathBuf::from(&info.state_dir),
            Err(_) => PathBuf::from(DAEMON_STATE),
        }
    }

    /// Has the daemon test itself, and adds the facts about swap and draining that we need to interpret the result.
    async fn test_daemon(&self) -> Result<SelfTest, SelfTestError> {
        let info = self.daemon_info.as_ref().map_err(|_| SelfTestError::NoDaemon)?;
        let self_test = match tokio::time::timeout(SELF_TEST_TIMEOUT, run_self_test(&self.socket)).await {
            Ok(result) => result?,
            Err(_elapsed) => return Err(SelfTestError::Timeout),
        };
        Ok(SelfTest { unencrypted_swap: unencrypted_swap(), is_drained: self.is_drained(info).await, ..self_test })
    }

    /// Whether this machine's node is drained. We ask the local daemon, which can only answer if it is a manager. On a
    /// worker, this returns false.
    async fn is_drained(&self, info: &v1::InfoResponse) -> bool {
        let references = vec![info.node_id.clone()];
        let request = v1::ListRequest { kind: v1::Kind::Node.into(), references, stale: true, ..Default::default() };
        let Ok(answer) = Client::unix(&self.socket).call(request).await else { return false };
        answer
            .objects
            .into_iter()
            .filter_map(v1::Node::from_object)
            .any(|node| node.availability() == Availability::Drain)
    }

    /// Checks the state of this machine's node, its connection to each manager, and its own address.
    fn check_node(&self, self_test: Option<&SelfTest>) -> Vec<(&'static str, Finding)> {
        let Ok(info) = &self.daemon_info else { return vec![("node", self.explain_missing_daemon())] };
        let mut checks = vec![("node", daemon_findings::node(info))];
        if let Some(SelfTest { response, .. }) = self_test
            && !response.managers.is_empty()
        {
            for finding in daemon_findings::managers(info, response) {
                checks.push(("manager", finding));
            }
            checks.push(("address", daemon_findings::address(info, response)));
        } else if info.state() != LocalState::Inactive {
            let reason = "this check requires a running, unlocked node that has completed its self-test";
            checks.push(("manager", Finding::NotChecked(reason.to_owned())));
            checks.push(("address", Finding::NotChecked(reason.to_owned())));
        }
        checks
    }

    /// Finds out why no daemon has answered. That is a problem only if this machine belongs to a cluster.
    fn explain_missing_daemon(&self) -> Finding {
        const START: &str = "start it with `systemctl start wardroom`";
        let is_member = Path::new(DAEMON_STATE).join(daemon_paths::MEMBERSHIP).exists();
        match UnixStream::connect(&self.socket).map_err(|error| error.kind()) {
            // Something other than a daemon listens on the socket, such as a demo.
            Ok(_) => Finding::NotChecked("the selected cluster has no daemon".to_owned()),
            Err(io::ErrorKind::PermissionDenied) => Finding::NotChecked(ONLY_ROOT.to_owned()),
            Err(_) if is_member => Finding::problem("this machine is in a cluster, but its daemon is down", START),
            Err(_) => Finding::NotChecked(format!("no daemon is running on this machine: {START}")),
        }
    }

    /// Compares this machine's clock with the clocks of the managers on other machines.
    fn check_clock(&self) -> Finding {
        let status = match &self.cluster_status {
            Ok(status) => status,
            Err(_) if self.daemon_info.as_ref().is_ok_and(|info| info.role() == Role::Worker) => {
                return Finding::NotChecked(
                    "a worker cannot query the managers: select them with --context".to_owned(),
                );
            }
            Err(reason) => return Finding::NotChecked(format!("no manager reported its time: {reason}")),
        };

        let has_no_remote_manager = match &self.daemon_info {
            Ok(info) => status.managers.iter().all(|manager| manager.node_id == info.node_id),
            // An embedded cluster has no daemon, so it doesn't know the daemon's calls. All of its managers run on this
            // machine.
            Err(error) => {
                matches!(error, CallError::UnknownCall(_)) || matches!(self.target.kind, EndpointKind::Embedded(_))
            }
        };
        if has_no_remote_manager {
            return Finding::NotChecked("there is no manager on another machine to compare clocks with".to_owned());
        }
        if status.clocks_ms == 0 {
            return Finding::NotChecked("Docker Swarms and older managers do not report their time".to_owned());
        }

        let is_one_of_two_managers = self.local_manager().is_some() && status.managers.len() == 2;
        match decisions::clock(self.clock_ahead_ms) {
            // With two managers, the reported time is that of the slower clock. If this manager has the slower clock,
            // it compares its clock with itself, so finding no difference proves nothing.
            Finding::Ok(_) if is_one_of_two_managers => Finding::NotChecked(
                "with two managers, only the one whose clock is ahead detects a difference: run this check on both"
                    .to_owned(),
            ),
            finding => finding,
        }
    }

    /// Returns the status of this machine's node, if it is a reachable manager of the selected cluster.
    fn local_manager(&self) -> Option<&v1::ManagerStatus> {
        let (Ok(status), Ok(info)) = (&self.cluster_status, &self.daemon_info) else { return None };
        status.managers.iter().find(|manager| manager.node_id == info.node_id)
    }

    /// Checks that the port for managers is either free or used by this machine's own manager. `manages_swarm` says
    /// whether this machine is a Docker Swarm manager, which uses the same default port.
    fn check_port(&self, manages_swarm: bool) -> Finding {
        const DEFAULT_PORT_SUFFIX: &str = ":2377";

        // A daemon that is not in a cluster has no node, and therefore no listen address.
        let node = match &self.daemon_info {
            Ok(info) if !info.listen.is_empty() => Some(info),
            _ => None,
        };
        let address = if let Some(node) = node { node.listen.as_str() } else { DEFAULT_LISTEN };
        let runs_manager = node.is_some_and(|node| node.role() == Role::Manager && node.state() != LocalState::Locked);
        let expected = if runs_manager {
            ExpectedListener::OwnManager
        } else if manages_swarm && address.ends_with(DEFAULT_PORT_SUFFIX) {
            ExpectedListener::DockerSwarm
        } else {
            ExpectedListener::Nobody
        };

        // A manager keeps its port. A new node or a promoted worker chooses a spare port if the default one is in use.
        let can_change_port =
            node.is_none_or(|node| node.role() == Role::Worker && node.address.ends_with(DEFAULT_PORT_SUFFIX));
        let spare = match address.strip_suffix(DEFAULT_PORT_SUFFIX) {
            Some(host) if can_change_port => {
                SPARE_PORTS.into_iter().find(|port| try_listen(&format!("{host}:{port}")).is_ok())
            }
            _ => None,
        };
        decisions::port(address, expected, try_listen(address), spare)
    }

    /// Checks how the keys of this machine's manager are protected in memory. Without a manager, checks how the kernel
    /// protects a key of this process.
    fn check_key_memory(&self) -> Finding {
        match self.manager_key_memory() {
            Some(memory) => decisions::key_memory("the manager's", memory),
            None => decisions::key_memory(
                "no manager is reachable, so this command checked itself: its",
                process_hardening::key_memory(),
            ),
        }
    }

    fn manager_key_memory(&self) -> Option<KeyMemory> {
        let keys = self.local_manager()?.keys.as_ref()?;
        match keys.memory.as_str() {
            "secret" => Some(KeyMemory::Secret),
            "locked" => Some(KeyMemory::Locked),
            "plain" => Some(KeyMemory::Plain),
            _ => None,
        }
    }

    /// Checks the owner and the mode of the state directory and of the keys in it.
    fn check_state_files(&self, state_dir: &Path) -> Finding {
        // If no daemon answered, the selected socket may belong to a demo, and its owner says nothing about the
        // daemon's user. Look at the daemon's default socket instead.
        let socket = if self.daemon_info.is_ok() { self.socket.as_path() } else { Path::new(DAEMON_SOCKET) };
        let user = daemon_user(socket);

        let display_path = state_dir.display();
        if fs::read_dir(state_dir).is_ok_and(|mut entries| entries.next().is_none()) {
            let text = format!("{display_path} is still empty; the daemon will make it inaccessible to other users");
            return Finding::NotChecked(text);
        }
        let mut files = match read_permissions(state_dir) {
            Ok(directory) => vec![directory],
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Finding::NotChecked(format!("{display_path} does not exist yet; the daemon will create it"));
            }
            Err(error) => return Finding::NotChecked(format!("cannot read {display_path}: {error}")),
        };
        for name in STATE_FILES {
            if let Ok(file) = read_permissions(&state_dir.join(name)) {
                files.push(StateFile { is_public: name == NODE_CERTIFICATE, ..file });
            }
        }
        decisions::state_dir(&files, user)
    }
}

/// Tests whether a listener can be bound to the address, and closes it again.
fn try_listen(address: &str) -> Result<(), io::ErrorKind> {
    TcpListener::bind(address).map(drop).map_err(|error| error.kind())
}

/// Returns the id of the user that the daemon runs as, which is the owner of its socket. If there is no socket, we
/// assume root, as in the packaged systemd unit.
fn daemon_user(socket: &Path) -> u32 {
    match fs::metadata(socket) {
        Ok(metadata) => metadata.uid(),
        Err(_) => ROOT_UID,
    }
}

/// Reads the owner and the mode of a file that other users must not access.
fn read_permissions(path: &Path) -> io::Result<StateFile> {
    let metadata = fs::metadata(path)?;
    Ok(StateFile {
        path: path.display().to_string(),
        owner: metadata.uid(),
        mode: metadata.permissions().mode(),
        is_public: false,
    })
}

fn check_node_certificate(state_dir: &Path, now_ms: i64) -> Finding {
    match NodeFiles::identity(&state_dir.join("identity")) {
        Ok((identity, validity)) => {
            let certificate = Certificate {
                whose: format!("node {}", identity.node_id),
                not_before_ms: validity.not_before_ms,
                not_after_ms: validity.not_after_ms,
                fix: "start the daemon, which renews the certificate; if it has already expired, run `wardroom \
                     swarm join` with a token",
            };
            decisions::certificate(&certificate, now_ms)
        }
        Err(_) if !geteuid().is_root() => Finding::NotChecked(ONLY_ROOT.to_owned()),
        Err(_) if !state_dir.join(NODE_CERTIFICATE).exists() => {
            Finding::NotChecked("this machine is not in a cluster, so it has no node certificate".to_owned())
        }
        Err(error) => Finding::problem("the node's certificate cannot be used", error.to_string()),
    }
}

fn check_operator_certificate(bundle_path: &Path, now_ms: i64) -> Finding {
    let validity = match remote::read_bundle(bundle_path).and_then(|bundle| remote::tls_identity(&bundle, bundle_path))
    {
        Ok(identity) => identity.certificate_info(),
        Err(report) => return Finding::problem(report.message, report.hint.unwrap_or_default()),
    };
    let certificate = Certificate {
        whose: format!("operator, {}", bundle_path.display()),
        not_before_ms: validity.not_before_ms,
        not_after_ms: validity.not_after_ms,
        fix: "ask an administrator for a new bundle: `wardroom operator renew NAME`",
    };
    decisions::certificate(&certificate, now_ms)
}

/// Returns the directory if it exists, or else the nearest of its parents that exists.
fn nearest_existing(directory: &Path) -> &Path {
    directory.ancestors().find(|ancestor| ancestor.exists()).unwrap_or(Path::new("/"))
}

fn check_disk_space(state_dir: &Path) -> Finding {
    let directory = nearest_existing(state_dir);
    let display_path = directory.display().to_string();
    match statvfs(directory) {
        Ok(stats) => decisions::disk_space(&display_path, stats.f_bavail.saturating_mul(stats.f_frsize)),
        Err(error) => Finding::NotChecked(format!("cannot determine the free space in {display_path}: {error}")),
    }
}

fn check_disk_speed(state_dir: &Path) -> Finding {
    let directory = nearest_existing(state_dir);
    let display_path = directory.display().to_string();
    match median_write_time(directory) {
        Ok(median) => decisions::disk_speed(&display_path, u64::try_from(median.as_micros()).unwrap_or(u64::MAX)),
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Finding::NotChecked(ONLY_ROOT.to_owned()),
        Err(error) => Finding::NotChecked(format!("cannot write to {display_path}: {error}")),
    }
}

/// Writes and syncs one block several times, and returns the median time. The temporary file has no name, so the kernel
/// deletes it even if this process crashes.
fn median_write_time(directory: &Path) -> io::Result<Duration> {
    let mut file = tempfile::tempfile_in(directory)?;
    let mut times = Vec::new();
    for _ in 0..WRITES {
        let start = Instant::now();
        file.write_all(&[0; 4096])?;
        file.sync_data()?;
        times.push(start.elapsed());
    }
    times.sort_unstable();
    Ok(times[WRITES / 2])
}

/// The disks and files to which this machine swaps without encryption.
fn unencrypted_swap() -> Vec<String> {
    let swaps = fs::read_to_string("/proc/swaps").unwrap_or_default();
    // After the heading, each line starts with the path of a swap area.
    let paths = swaps.lines().skip(1).filter_map(|line| line.split_whitespace().next());
    paths.filter(|path| !is_safe_swap(path)).map(str::to_owned).collect()
}

/// Whether a swap area is an encrypted device, or zram, which is compressed memory.
fn is_safe_swap(path: &str) -> bool {
    let Some(device) = path.strip_prefix("/dev/") else { return false };
    device.starts_with("zram") || is_encrypted(device)
}

/// Whether the kernel encrypts this block device, or all devices below it, such as the disk of an LVM volume.
fn is_encrypted(device: &str) -> bool {
    let directory = Path::new("/sys/block").join(device);
    if fs::read_to_string(directory.join("dm/uuid")).is_ok_and(|uuid| uuid.starts_with("CRYPT-")) {
        return true;
    }
    let Ok(entries) = fs::read_dir(directory.join("slaves")) else { return false };
    let lower_devices: Vec<_> = entries.flatten().map(|entry| entry.file_name()).collect();
    !lower_devices.is_empty() && lower_devices.iter().all(|name| is_encrypted(&name.to_string_lossy()))
}

/// Asks the daemon to test itself, and tries to read the test file that the daemon has written. We have to read the
/// file here, because it only exists while the call is open.
///
/// The caller fills in the `unencrypted_swap` and `is_drained` fields of the result.
async fn run_self_test(socket: &Path) -> Result<SelfTest, SelfTestError> {
    let call = Client::unix(socket).daemon().self_test(v1::SelfTestRequest {}).await;
    let mut answers = call.map_err(self_test_error)?.into_inner();
    let response = answers.message().await.map_err(self_test_error)?.ok_or(SelfTestError::DaemonStopped)?;

    // A daemon that runs as root lets every user read the file. Any other daemon keeps it in a private directory.
    let daemon_user = daemon_user(socket);
    let may_read = geteuid().is_root() || daemon_user == ROOT_UID || daemon_user == geteuid().as_raw();
    let test_file_read = may_read.then(|| check_test_file(&response.file));
    Ok(SelfTest { response, test_file_read, unencrypted_swap: Vec::new(), is_drained: false })
}

fn self_test_error(status: tonic::Status) -> SelfTestError {
    match CallError::from(status) {
        CallError::UnknownCall(_) => SelfTestError::Unsupported,
        error => SelfTestError::Call(error),
    }
}

fn check_test_file(path: &str) -> Result<(), TestFileError> {
    let content = fs::read(path).map_err(TestFileError::Read)?;
    if content == SELF_TEST_CONTENT { Ok(()) } else { Err(TestFileError::OtherContent) }
}
