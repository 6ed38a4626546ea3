//! One manager of the cluster tests: its directory, address, certificate and keys, which survive a crash.
//!
//! A running manager has its own runtime. Dropping the runtime has the same effect as `kill -9`.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};

use tempfile::TempDir;
use tokio::runtime::Runtime;
use wardroom_api::{BoxStream, Listener, Net, TcpNet};
use wardroom_ca::{Clock, IssueRequest, NODE_LIFETIME, NodeTls, Role, Root, SystemClock};
use wardroom_keys::{Dek, KeyStore, Keyring, KeyringFile, MasterKey, OsRandom, SecretBytes, SharedKeyring, UnlockKey};
use wardroom_log::{DiskKeyring, RealDisk, Spawn};
use wardroom_log_testing::MemDisk;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::{self, Availability, Certificate, Node, NodeState};
use wardroom_workbench::ports::reserved_address;

use super::fleet::TEST_TIMEOUT;
use super::slow_disk::SlowDisk;
use crate::Manager;
use crate::config::{Dependencies, ManagerConfig, Timing};

pub(super) const CLUSTER: &str = "testcluster";
const KEYRING: &str = "keyring";

/// The operator's copies of the unlock keys, by epoch.
pub(super) type UnlockKeyStore = Arc<Mutex<BTreeMap<u32, UnlockKey>>>;

/// Stores the keyring beside the log, so that a simulated power cut affects both at once. The node key stays in memory.
struct KeyringOnDisk(DiskKeyring);

impl KeyStore for KeyringOnDisk {
    fn save_keyring(&self, bytes: &SecretBytes) -> io::Result<()> {
        self.0.save(bytes)
    }

    fn save_node_key(&self, _: Option<&Dek>) -> io::Result<()> {
        Ok(())
    }
}

/// Everything of a manager that survives a crash.
pub(super) struct ManagerFixture {
    pub(super) dir: TempDir,
    pub(super) raft_id: u64,
    pub(super) node_id: String,
    pub(super) address: String,
    root_pem: String,
    certificate_pem: String,
    key: Vec<u8>,
    /// The encoded keyring as it was created. The first start writes it to the disk.
    initial_keyring: SecretBytes,
    /// The unlock keys that the operator has stored, by epoch.
    pub(super) unlock_keys: UnlockKeyStore,
    pub(super) snapshot_every: u64,
    pub(super) timing: Timing,
    /// A disk in memory that replaces the directory.
    pub(super) memory: Option<MemDisk>,
    /// Milliseconds that a sync takes longer than the disk needs.
    pub(super) sync_ms: Arc<AtomicU64>,
    pub(super) net: Arc<PartlyCutNet>,
}

/// A network that refuses new connections to some addresses.
#[derive(Default)]
pub(super) struct PartlyCutNet(pub(super) Mutex<Vec<String>>);

#[tonic::async_trait]
impl Net for PartlyCutNet {
    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        TcpNet.bind(address).await
    }

    async fn connect(&self, address: &str) -> io::Result<BoxStream> {
        if self.0.lock().unwrap().iter().any(|cut| cut == address) {
            return Err(io::ErrorKind::HostUnreachable.into());
        }
        TcpNet.connect(address).await
    }
}

/// A running manager with its own runtime.
pub(super) struct Running {
    pub(super) manager: Manager,
    runtime: Option<Runtime>,
}

impl Running {
    /// Blocks everything but the log's thread, as SIGSTOP does, until the sender is dropped.
    pub(super) fn pause(&self) -> std::sync::mpsc::Sender<()> {
        let (pause, resumed) = std::sync::mpsc::channel();
        let runtime = self.runtime.as_ref().unwrap();
        let (started, has_started) = std::sync::mpsc::channel();
        // The runtime has one thread, which this call blocks.
        runtime.spawn(async move {
            let _ = started.send(());
            let _ = resumed.recv();
        });
        // Until then, the manager may still answer.
        has_started.recv_timeout(TEST_TIMEOUT).unwrap();
        pause
    }

    /// Aborts every task at once and then stops the log's thread, so that the disk can be used again.
    pub(super) async fn kill(mut self) {
        let runtime = self.runtime.take().unwrap();
        tokio::task::spawn_blocking(|| runtime.shutdown_timeout(TEST_TIMEOUT)).await.unwrap();
        self.manager.context().consensus.halt().await;
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl ManagerFixture {
    pub(super) fn new(raft_id: u64, root: &Root, master_key: &MasterKey, snapshot_every: u64) -> Self {
        let node_id = format!("node{raft_id}");
        let request = IssueRequest {
            node_id: &node_id,
            role: Role::Manager,
            lifetime: NODE_LIFETIME,
            now_ms: SystemClock.now_ms(),
        };
        let issued = root.issue(&request, &OsRandom).unwrap();
        let keyring = Keyring::create(&OsRandom, CLUSTER, &node_id, master_key, SystemClock.now_ms());
        Self {
            dir: TempDir::new().unwrap(),
            raft_id,
            node_id,
            address: reserved_address(),
            root_pem: root.certificate_pem().to_owned(),
            certificate_pem: issued.certificate_pem.clone(),
            key: issued.key.expose().to_vec(),
            initial_keyring: keyring.encode(),
            unlock_keys: UnlockKeyStore::default(),
            snapshot_every,
            timing: Timing::default(),
            memory: None,
            sync_ms: Arc::default(),
            net: Arc::default(),
        }
    }

    pub(super) fn id(&self) -> NodeId {
        NodeId::new(self.node_id.as_str())
    }

    /// The manager's node as stored in the state.
    pub(super) fn node(&self) -> Node {
        Node {
            id: self.id(),
            hostname: self.node_id.clone(),
            role: node::Role::Manager,
            desired_role: node::Role::Manager,
            availability: Availability::Active,
            state: NodeState::Ready,
            message: String::new(),
            state_since_ms: 1,
            address: self.address.clone(),
            raft_id: self.raft_id,
            runs_tasks: false,
            version: String::new(),
            labels: BTreeMap::new(),
            certificate: Certificate {
                fingerprint: self.node_id.clone(),
                key_fingerprint: format!("key of {}", self.node_id),
                ..Certificate::default()
            },
            created_at_ms: 1,
            version_index: 0,
        }
    }

    pub(super) async fn start(&self) -> Running {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name(&self.address)
            .enable_all()
            .build()
            .unwrap();
        let config = self.config();
        let keyring = self.keyring();
        let tls = self.tls();
        let dependencies = self.dependencies();
        let manager = runtime.spawn(Manager::start(config, keyring, tls, dependencies)).await.unwrap().unwrap();
        Running { manager, runtime: Some(runtime) }
    }

    pub(super) fn config(&self) -> ManagerConfig {
        ManagerConfig {
            cluster_id: CLUSTER.into(),
            node_id: self.node_id.clone(),
            raft_id: self.raft_id,
            hostname: self.node_id.clone(),
            listen: self.address.clone(),
            advertise: String::new(),
            timing: self.timing,
            retained_log_entries: self.snapshot_every,
            is_embedded: false,
        }
    }

    pub(super) fn keyring(&self) -> Arc<SharedKeyring> {
        let file = self.keyring_file();
        let opened = if file.is_locked() {
            let unlock_keys = self.unlock_keys.lock().unwrap();
            Keyring::unlock(file, &unlock_keys[&self.keyring_file().kek_epoch], CLUSTER, &self.node_id)
        } else {
            Keyring::open(file, CLUSTER, &self.node_id)
        };
        let store = KeyringOnDisk(DiskKeyring::new(self.dependencies().disk, KEYRING));
        Arc::new(SharedKeyring::new(opened.unwrap(), Arc::new(store)))
    }

    /// The keyring file as stored on the disk.
    pub(super) fn keyring_file(&self) -> KeyringFile {
        let store = DiskKeyring::new(self.dependencies().disk, KEYRING);
        let bytes = store.load().unwrap().unwrap_or_else(|| {
            store.save(&self.initial_keyring).unwrap();
            store.load().unwrap().unwrap()
        });
        KeyringFile::decode(bytes.expose()).unwrap()
    }

    pub(super) fn dependencies(&self) -> Dependencies {
        let mut dependencies = dependencies(self.dir.path());
        if let Some(memory) = &self.memory {
            dependencies.disk = Arc::new(memory.clone());
        }
        dependencies.disk = Arc::new(SlowDisk { disk: dependencies.disk, sync_ms: Arc::clone(&self.sync_ms) });
        dependencies.net = Arc::clone(&self.net) as _;
        dependencies
    }

    pub(super) fn tls(&self) -> NodeTls {
        let key = SecretBytes::new(self.key.clone());
        NodeTls::new(&self.root_pem, &self.certificate_pem, &key, Arc::new(SystemClock)).unwrap()
    }
}

pub(super) fn dependencies(dir: &Path) -> Dependencies {
    Dependencies {
        clock: Arc::new(SystemClock),
        random: Arc::new(OsRandom),
        net: Arc::new(TcpNet),
        disk: Arc::new(RealDisk::new(dir).unwrap()),
        spawn: Spawn::Thread,
        hooks: Arc::new(crate::NoHooks),
    }
}
