//! Starts the manager and the agent of this node.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use wardroom_agent::{Agent, AgentConfig, AgentDependencies, Host, TaskTimings};
use wardroom_api::{Net, TcpNet};
use wardroom_ca::{Clock, NodeFiles, NodeTls, SystemClock};
use wardroom_engine::LocalEngine;
use wardroom_keys::{Keyring, OsRandom, Random};
use wardroom_log::{RealDisk, Spawn};
use wardroom_manager::{Dependencies, Manager, ManagerConfig, StartError, Timing};
use wardroom_report::Report;

use super::advertised_address::LoopbackNet;
use super::reconcile::merge_addresses;
use super::state_dir::{StateDir, cannot_use};
use crate::faults::Faults;
use crate::files::engine_file;
use crate::files::key_store::OpenManagerKeys;
use crate::files::manifest::{Manifest, NodeRole};
use crate::hooks::DirectoryHooks;
use crate::reports::to_report_with_context;
use crate::unlocking::LockedManagers;

pub const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Path of the running program. It stays valid when the program's file is replaced.
pub const OWN_EXECUTABLE: &str = "/proc/self/exe";
/// How many Raft log entries a manager keeps after a snapshot. See [`ManagerConfig::retained_log_entries`].
const RETAINED_LOG_ENTRIES: u64 = 1000;

/// The settings of a node, and the clock, randomness and network that its manager and agent use.
#[derive(Clone)]
pub struct DaemonEnvironment {
    pub clock: Arc<dyn Clock>,
    pub random: Arc<dyn Random>,
    pub net: Arc<dyn Net>,
    pub hostname: String,
    /// The directory of hook programs. `None` stands for `hooks` in the state directory.
    pub hooks_dir: Option<PathBuf>,
    /// The directory with one stable symlink for each service that only delivers files and runs no program. The symlink
    /// points to the service's secret files. `None` for the nodes of an embedded cluster, which all share one machine.
    pub service_paths: Option<PathBuf>,
    /// The daemon's state directory. Setting it lets tasks keep running while the daemon restarts. `None` for the nodes
    /// of an embedded cluster.
    pub state_dir: Option<PathBuf>,
    /// Key-value pairs that the agent reports to the managers: what this machine has failed to do in the daemon's test
    /// at its start, and the path in `service_paths`.
    pub machine_info: BTreeMap<String, String>,
    pub timing: Timing,
    pub faults: Faults,
    /// Whether the node is part of an embedded cluster, such as the demo, whose nodes all run in one process.
    pub is_embedded: bool,
    pub locks: LockedManagers,
}

impl DaemonEnvironment {
    /// Returns the default environment of a daemon, with this machine's hostname, clock, randomness and network.
    pub fn real() -> Result<Self, Report> {
        let hostname = wardroom_api::hostname().map_err(|error| {
            Report::failure(format!("cannot read the hostname of this machine: {error}"))
                .hint("make /proc/sys/kernel/hostname readable to the daemon: `ProcSubset=all` in wardroom.service")
        })?;
        let clock: Arc<dyn Clock> = Arc::new(SystemClock);
        Ok(Self {
            locks: LockedManagers::new(Arc::clone(&clock)),
            clock,
            random: Arc::new(OsRandom),
            net: Arc::new(TcpNet),
            hostname,
            hooks_dir: None,
            service_paths: None,
            state_dir: None,
            machine_info: BTreeMap::new(),
            timing: Timing::fast(),
            faults: Faults::default(),
            is_embedded: false,
        })
    }

    /// Returns everything through which a manager does I/O, with its disk in the state directory.
    pub fn dependencies(&self, state_dir: &StateDir) -> Result<Dependencies, Report> {
        let manager_dir = state_dir.manager_dir();
        let disk = RealDisk::new(&manager_dir).map_err(|error| cannot_use(&manager_dir, &error))?;
        let hooks_dir = self.hooks_dir.clone().unwrap_or_else(|| state_dir.hooks_dir());
        Ok(Dependencies {
            clock: Arc::clone(&self.clock),
            random: Arc::clone(&self.random),
            net: Arc::clone(&self.net),
            disk: Arc::new(disk.simulate_full_while(Arc::clone(&self.faults.is_disk_full))),
            spawn: Spawn::Thread,
            hooks: Arc::new(DirectoryHooks::new(hooks_dir)),
        })
    }

    pub fn manager_config(&self, manifest: &Manifest) -> ManagerConfig {
        ManagerConfig {
            cluster_id: manifest.cluster_id.clone(),
            node_id: manifest.node_id.clone(),
            raft_id: manifest.raft_id,
            hostname: self.hostname.clone(),
            listen: manifest.listen.clone(),
            advertise: manifest.advertise.clone(),
            timing: self.timing,
            retained_log_entries: RETAINED_LOG_ENTRIES,
            is_embedded: self.is_embedded,
        }
    }

    /// Loads the node's identity from disk. An expired certificate is accepted, because it may have to be renewed.
    pub fn load_identity(&self, state_dir: &StateDir, keys: Option<&OpenManagerKeys>) -> Result<NodeTls, Report> {
        let files = state_dir.load_files(keys)?;
        self.tls(&files)
    }

    /// Prepares a keyring that was read from the state directory for use by the manager.
    pub fn open_keys(&self, state_dir: &StateDir, keyring: Keyring) -> Result<OpenManagerKeys, Report> {
        let disk = self.dependencies(state_dir)?.disk;
        Ok(OpenManagerKeys::open(keyring, disk, state_dir.identity_dir(), Arc::clone(&self.random)))
    }

    /// Saves a new keyring durably in the state directory, and prepares it for use by the manager.
    pub fn create_keys(&self, state_dir: &StateDir, keyring: Keyring) -> Result<OpenManagerKeys, Report> {
        let disk = self.dependencies(state_dir)?.disk;
        OpenManagerKeys::create(keyring, disk, state_dir.identity_dir(), Arc::clone(&self.random))
            .map_err(|error| cannot_use(state_dir.dir(), &error))
    }

    /// Builds the node's TLS configuration. Fails if the certificate, the key and the roots do not belong together.
    pub fn tls(&self, files: &NodeFiles) -> Result<NodeTls, Report> {
        let tls = NodeTls::new(&files.root_pem, &files.certificate_pem, &files.key, Arc::clone(&self.clock));
        tls.map_err(|error| to_report_with_context("cannot use the certificate and key of this node", &error))
    }

    /// Starts the manager from the data in the state directory. A new manager has no data yet, and waits for the leader
    /// to send it.
    pub async fn start_manager(
        &self,
        state_dir: &StateDir,
        manifest: &Manifest,
        keys: &OpenManagerKeys,
        tls: &NodeTls,
    ) -> Result<Manager, Report> {
        let config = self.manager_config(manifest);
        let dependencies = self.dependencies(state_dir)?;
        let manager = Manager::start(config, keys.keyring(), tls.clone(), dependencies)
            .await
            .map_err(|error| manager_start_report(&error))?;
        manager.set_slow_motion(self.faults.is_slowed.load(Ordering::Relaxed));
        Ok(manager)
    }

    /// Describes where on this machine the node runs its tasks and keeps their files.
    pub fn host(&self, manifest: &Manifest) -> Host {
        Host {
            cluster_id: manifest.cluster_id.clone(),
            node_id: manifest.node_id.clone(),
            engine: LocalEngine::from_environment(),
            service_paths: self.service_paths.clone(),
            state_dir: self.state_dir.clone(),
        }
    }

    /// Cleans up after the previous daemon process while the agent cannot run, for example because the node is locked.
    ///
    /// Tasks that the agent can adopt later keep running, and all others are ended. Returns how many keep running, or 0
    /// after an error.
    pub fn end_unadoptable_tasks(&self, manifest: &Manifest) -> usize {
        self.host(manifest).keep_adoptable_tasks().unwrap_or_else(|error| {
            tracing::error!(%error, "secrets that an earlier process left in memory could not be erased");
            0
        })
    }

    /// Starts the agent, which adopts or ends the tasks that an earlier process has left, and connects to a manager.
    /// Also saves the address of the container engine in the state directory, for `--end-tasks`.
    pub fn start_agent(&self, manifest: &Manifest, tls: &NodeTls) -> Result<Agent, Report> {
        let config = AgentConfig {
            cluster_id: manifest.cluster_id.clone(),
            node_id: manifest.node_id.clone(),
            hostname: self.hostname.clone(),
            version: VERSION.to_owned(),
            managers: managers_for_agent(manifest),
            // The agent runs this program as a helper that sets up the process of each task.
            shim: PathBuf::from(OWN_EXECUTABLE),
            timings: TaskTimings::default(),
            facts: self.machine_info.clone(),
        };
        let host = self.host(manifest);
        if let Some(dir) = &self.state_dir
            && let Err(error) = engine_file::write(dir, &host.engine)
        {
            tracing::warn!(%error, "cannot record the container engine; --end-tasks may miss containers");
        }

        let mut dependencies = AgentDependencies::real(&config, &host).map_err(|error| agent_start_report(&error))?;
        dependencies.net = Arc::new(LoopbackNet::new(Arc::clone(&self.net), manifest));
        Agent::start(config, tls.clone(), dependencies).map_err(|error| agent_start_report(&error))
    }
}

fn manager_start_report(error: &StartError) -> Report {
    let report = to_report_with_context("the manager failed to start", error);
    match error {
        StartError::Bind { .. } => report.hint(
            "check which process is listening on the address with `ss -ltnp`, and that this machine has the address",
        ),
        _ => report,
    }
}

fn agent_start_report(error: &dyn std::error::Error) -> Report {
    to_report_with_context("the agent failed to start", error)
}

/// Returns the addresses that the agent tries. On a manager, the node's own address comes first, because that manager
/// knows the current leader.
fn managers_for_agent(manifest: &Manifest) -> Vec<String> {
    match manifest.role {
        NodeRole::Manager => merge_addresses(std::slice::from_ref(&manifest.advertise), &manifest.managers),
        NodeRole::Worker => manifest.managers.clone(),
    }
}
