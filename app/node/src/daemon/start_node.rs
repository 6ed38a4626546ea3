//! Starts the manager and the agent of this node.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use wardroom_agent::{Agent, AgentConfig, AgentDependencies, Host, TaskTimings as AgentPace};
use wardroom_api::{Net, TcpNet};
use wardroom_ca::{Clock, NodeFiles, NodeTls, SystemClock};
use wardroom_engine::LocalEngine;
use wardroom_keys::{Keyring, OsRandom, Random};
use wardroom_log::{RealDisk, Spawn};
use wardroom_manager::{Dependencies, Manager, ManagerConfig, StartError, Timing};
use wardroom_report::Report;

use super::advertised_address::LoopbackNet;
use super::reconcile::managers_to_ask;
use super::state_dir::{StateDir, cannot_use};
use crate::faults::Faults;
use crate::files::engine_file;
use crate::files::key_store::OpenManagerKeys;
use crate::files::manifest::{Manifest, NodeRole};
use crate::hooks::FolderHooks;
use crate::reports::explain_with;
use crate::unlocking::Locks;

pub const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Path of the running program. It stays valid when the program's file is replaced.
pub const OWN_EXECUTABLE: &str = "/proc/self/exe";
/// See [`ManagerConfig::kept_entries`].
const KEPT_ENTRIES: u64 = 1000;

#[derive(Clone)]
pub struct DaemonEnvironment {
    pub clock: Arc<dyn Clock>,
    pub random: Arc<dyn Random>,
    pub net: Arc<dyn Net>,
    pub hostname: String,
    /// The folder of hooks. `None` for the one in the state directory.
    pub hooks: Option<PathBuf>,
    /// The folder in which services of the files executor get a path that stays. Nodes that share a machine have none.
    pub service_paths: Option<PathBuf>,
    /// The state directory of a daemon, whose next run adopts its tasks. Embedded nodes have none.
    pub state_dir: Option<PathBuf>,
    /// What the daemon has found out about this machine, for the managers.
    pub facts: BTreeMap<String, String>,
    pub timing: Timing,
    pub faults: Faults,
    /// Whether the node shares its process with the others of a demo or a local cluster.
    pub is_embedded: bool,
    pub locks: Locks,
}

impl DaemonEnvironment {
    pub fn real() -> Result<Self, Report> {
        let hostname = wardroom_api::hostname().map_err(|error| {
            Report::failure(format!("cannot read the hostname of this machine: {error}"))
                .hint("make /proc/sys/kernel/hostname readable to the daemon: `ProcSubset=all` in wardroom.service")
        })?;
        let clock: Arc<dyn Clock> = Arc::new(SystemClock);
        Ok(Self {
            locks: Locks::new(Arc::clone(&clock)),
            clock,
            random: Arc::new(OsRandom),
            net: Arc::new(TcpNet),
            hostname,
            hooks: None,
            service_paths: None,
            state_dir: None,
            facts: BTreeMap::new(),
            timing: Timing::fast(),
            faults: Faults::default(),
            is_embedded: false,
        })
    }

    pub fn dependencies(&self, home: &StateDir) -> Result<Dependencies, Report> {
        let store = home.store();
        let disk = RealDisk::new(&store).map_err(|error| cannot_use(&store, &error))?;
        Ok(Dependencies {
            clock: Arc::clone(&self.clock),
            random: Arc::clone(&self.random),
            net: Arc::clone(&self.net),
            disk: Arc::new(disk.full_while(Arc::clone(&self.faults.is_disk_full))),
            spawn: Spawn::Thread,
            hooks: Arc::new(FolderHooks::new(self.hooks.clone().unwrap_or_else(|| home.hooks()))),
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
            kept_entries: KEPT_ENTRIES,
            is_embedded: self.is_embedded,
        }
    }

    /// Loads the node's identity from disk. An expired certificate is accepted, because it may have to be renewed.
    pub fn identity(&self, home: &StateDir, keys: Option<&OpenManagerKeys>) -> Result<NodeTls, Report> {
        self.tls(&home.files(keys)?)
    }

    /// Returns the keys of a keyring that is on this machine's disk already.
    pub fn open_keys(&self, home: &StateDir, keyring: Keyring) -> Result<OpenManagerKeys, Report> {
        let disk = self.dependencies(home)?.disk;
        Ok(OpenManagerKeys::open(keyring, disk, home.identity(), Arc::clone(&self.random)))
    }

    /// Saves a new keyring, and returns its keys. Durable on return.
    pub fn create_keys(&self, home: &StateDir, keyring: Keyring) -> Result<OpenManagerKeys, Report> {
        let disk = self.dependencies(home)?.disk;
        let made = OpenManagerKeys::create(keyring, disk, home.identity(), Arc::clone(&self.random));
        made.map_err(|error| cannot_use(home.dir(), &error))
    }

    pub fn tls(&self, files: &NodeFiles) -> Result<NodeTls, Report> {
        let tls = NodeTls::new(&files.root_pem, &files.certificate_pem, &files.key, Arc::clone(&self.clock));
        tls.map_err(|error| explain_with("cannot use the certificate and key of this node", &error))
    }

    /// Starts the manager with its data on disk. If there is none, the manager waits until the leader contacts it.
    pub async fn start_manager(
        &self,
        home: &StateDir,
        manifest: &Manifest,
        keys: &OpenManagerKeys,
        tls: &NodeTls,
    ) -> Result<Manager, Report> {
        let about = |error: &dyn Error| explain_with("the manager failed to start", error);
        let started =
            Manager::start(self.manager_config(manifest), keys.ring(), tls.clone(), self.dependencies(home)?).await;
        let manager = started.map_err(|error| match &error {
            StartError::Bind { .. } => about(&error).hint(
                "check which process is listening on the address with `ss -ltnp`, and that this machine has the \
                 address",
            ),
            _ => about(&error),
        })?;
        manager.set_slow_motion(self.faults.is_slowed.load(Ordering::Relaxed));
        Ok(manager)
    }

    pub fn host(&self, manifest: &Manifest) -> Host {
        Host {
            cluster_id: manifest.cluster_id.clone(),
            node_id: manifest.node_id.clone(),
            engine: LocalEngine::from_environment(),
            service_paths: self.service_paths.clone(),
            state_dir: self.state_dir.clone(),
        }
    }

    /// Ends the tasks of an earlier process that could not be adopted, for a node whose agent cannot run yet. Returns
    /// how many others there are.
    pub fn keep_tasks(&self, manifest: &Manifest) -> usize {
        self.host(manifest).keep_tasks().unwrap_or_else(|error| {
            tracing::error!(%error, "secrets that an earlier process left in memory could not be erased");
            0
        })
    }

    /// Starts the agent, which adopts or ends the tasks that an earlier process has left, and connects to a manager.
    pub fn start_agent(&self, manifest: &Manifest, tls: &NodeTls) -> Result<Agent, Report> {
        let about = |error: &dyn Error| explain_with("the agent failed to start", error);
        let config = AgentConfig {
            cluster_id: manifest.cluster_id.clone(),
            node_id: manifest.node_id.clone(),
            hostname: self.hostname.clone(),
            version: VERSION.to_owned(),
            managers: managers(manifest),
            shim: PathBuf::from(OWN_EXECUTABLE),
            pace: AgentPace::default(),
            facts: self.facts.clone(),
        };
        let host = self.host(manifest);
        if let Some(dir) = &self.state_dir
            && let Err(error) = engine_file::write(dir, &host.engine)
        {
            tracing::warn!(%error, "cannot record the container engine; --end-tasks may miss containers");
        }
        let mut dependencies = AgentDependencies::real(&config, &host).map_err(|error| about(&error))?;
        dependencies.net = Arc::new(LoopbackNet::new(Arc::clone(&self.net), manifest));
        Agent::start(config, tls.clone(), dependencies).map_err(|error| about(&error))
    }
}

/// A manager's own address comes first, because that manager knows the current leader.
fn managers(manifest: &Manifest) -> Vec<String> {
    match manifest.role {
        NodeRole::Manager => managers_to_ask(std::slice::from_ref(&manifest.advertise), &manifest.managers),
        NodeRole::Worker => manifest.managers.clone(),
    }
}
