//! Creates the nodes of a simulated cluster, with ids, keys and certificates from the seed.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use wardroom_ca::{Clock, IssueRequest, KeyRequest, NODE_LIFETIME, NodeFiles, NodeTls, Role, Root};
use wardroom_keys::{
    KeyStore, Keyring, KeyringFile, MasterKey, MemKeyStore, Random, SecretBytes, SeededRandom, SharedKeyring,
};
use wardroom_log_testing::MemDisk;
use wardroom_manager::Peer;
use wardroom_state::command::Command;
use wardroom_state::model::cluster::{Cluster, JoinToken};
use wardroom_state::model::ids::{ClusterId, NodeId, id_from_entropy};
use wardroom_state::model::node::{self, Availability, Certificate, Node, NodeState};

use crate::clock::{BEGIN_MS, SimClock};
use crate::disk::SimDisk;
use crate::hosts::SNAPSHOT_EVERY;
use crate::key_changes::StoredUnlockKeys;
use crate::planted_bugs::PlantedBug;
use crate::run::WORKERS;
use crate::scenario::Scenario;
use crate::simulated::SimulatedFiles;

/// The port of every manager. Each simulated host has its own address.
const PORT: u16 = 2377;
/// The workers' heartbeat interval. It is short, so that a lost worker is detected within a run.
const WORKER_HEARTBEAT_MS: u64 = 400;
const TASK_HISTORY: u32 = 2;

/// A node's certificate and key, and the root certificate that it trusts.
pub(crate) struct NodeCredentials {
    root_pem: String,
    certificate_pem: String,
    key: SecretBytes,
}

impl NodeCredentials {
    /// Issues a certificate for a new key, as a manager does whose state has that index.
    fn issue(root: &Root, random: &dyn Random, node_id: &str, role: Role, state_index: u64) -> Self {
        let key_request = KeyRequest::generate(random);
        let request = IssueRequest { node_id, role, lifetime: NODE_LIFETIME, now_ms: BEGIN_MS };
        let signed = root.sign(&key_request.csr_pem, &request, "", state_index).expect("the ids fit a certificate");
        let root_pem = root.certificate_pem().to_owned();
        Self { root_pem, certificate_pem: signed.certificate_pem, key: key_request.key }
    }

    pub(crate) fn tls(&self, clock: Arc<dyn Clock>) -> NodeTls {
        NodeTls::new(&self.root_pem, &self.certificate_pem, &self.key, clock).expect("the root has just issued it")
    }
}

/// The parts of a manager that survive the end of its process, such as its disk.
pub(crate) struct ManagerMachine {
    /// The name of its host in the simulation, such as `m1`.
    pub(crate) name: String,
    pub(crate) cluster_id: String,
    pub(crate) node_id: String,
    /// The node's current Raft id. It changes with every promotion, and is 0 for a node that was never a manager.
    pub(crate) raft_id: Cell<u64>,
    /// Whether the node was a manager when the cluster was last stable.
    pub(crate) votes: Cell<bool>,
    /// Whether the node was removed from the cluster. Its machine stays off.
    pub(crate) is_removed: Cell<bool>,
    credentials: RefCell<NodeCredentials>,
    pub(crate) disk: SimDisk,
    pub(crate) clock: Arc<SimClock>,
    /// The keyring file, which survives a power failure.
    keys: Arc<MemKeyStore>,
    /// The operator's unlock keys, which unlock the manager at every start.
    key_store: Rc<StoredUnlockKeys>,
}

/// A manager's disk and keyring at one moment, as in the snapshot of a virtual machine.
pub(crate) struct DiskCopy {
    disk: MemDisk,
    keyring: SecretBytes,
}

impl ManagerMachine {
    pub(crate) fn copy_disk(&self) -> DiskCopy {
        let keyring = self.keys.keyring().expect("the keyring is saved when the node is created");
        DiskCopy { disk: self.disk.memory.copy(), keyring }
    }

    /// Reverts the disk and the keyring to a copy. Call this while the machine is off. `seed` decides which of the
    /// copy's unsynced writes are lost.
    pub(crate) fn put_back(&self, copy: &DiskCopy, seed: u64) {
        self.disk.memory.restore(&copy.disk);
        self.disk.memory.set_capacity(None);
        self.disk.crash(seed);
        self.keys.save_keyring(&copy.keyring).expect("a key store in memory accepts every keyring");
    }

    /// Keeps a certificate for the next start.
    pub(crate) fn save_certificate(&self, files: NodeFiles) {
        let NodeFiles { root_pem, certificate_pem, key } = files;
        self.credentials.replace(NodeCredentials { root_pem, certificate_pem, key });
    }

    pub(crate) fn address(&self) -> String {
        format!("{}:{PORT}", self.name)
    }

    pub(crate) fn tls(&self) -> NodeTls {
        self.credentials.borrow().tls(Arc::clone(&self.clock) as Arc<dyn Clock>)
    }

    pub(crate) fn keyring(&self) -> Arc<SharedKeyring> {
        let bytes = self.keys.keyring().expect("the keyring is saved when the node is created");
        let file = KeyringFile::decode(bytes.expose()).expect("the saved keyring is valid");
        let keyring = if file.is_locked() {
            let key_store = self.key_store.borrow();
            let key =
                key_store.get(&file.kek_epoch).expect("a disk needs only unlock keys that the operator has confirmed");
            Keyring::unlock(file, key, &self.cluster_id, &self.node_id)
                .expect("the unlock key belongs to the keyring's epoch")
        } else {
            Keyring::open(file, &self.cluster_id, &self.node_id).expect("autolock is off")
        };
        Arc::new(SharedKeyring::new(keyring, Arc::clone(&self.keys) as Arc<dyn KeyStore>))
    }
}

/// The parts of a worker that survive the end of its process, such as its tmpfs.
pub(crate) struct WorkerMachine {
    /// The name of its host in the simulation, such as `w1`.
    pub(crate) name: String,
    pub(crate) cluster_id: String,
    pub(crate) node_id: String,
    pub(crate) credentials: NodeCredentials,
    pub(crate) files: Arc<SimulatedFiles>,
    pub(crate) clock: Arc<SimClock>,
}

/// A new cluster before its first start.
pub(crate) struct SimulatedCluster {
    pub(crate) cluster_id: String,
    /// The initial managers, then the nodes that may be promoted.
    pub(crate) managers: Vec<Rc<ManagerMachine>>,
    pub(crate) workers: Vec<Rc<WorkerMachine>>,
    root: Root,
    /// Decrypts every value. Only the checks use it.
    pub(crate) master_key: MasterKey,
    pub(crate) bootstrap: Command,
    /// The unlock keys that the operator has confirmed.
    pub(crate) key_store: Rc<StoredUnlockKeys>,
    pub(crate) plant: PlantedBug,
    pub(crate) scenario: Scenario,
}

impl SimulatedCluster {
    pub(crate) fn members(&self) -> BTreeMap<u64, Peer> {
        let mut members = BTreeMap::new();
        for machine in self.managers.iter().filter(|machine| machine.raft_id.get() != 0) {
            let peer = Peer { address: machine.address(), node_id: machine.node_id.clone() };
            members.insert(machine.raft_id.get(), peer);
        }
        members
    }

    /// Gives a promoted node a manager's certificate, from a state that lists the promotion. By its index, managers
    /// that have not applied that state yet recognize the node as a manager.
    pub(crate) fn certify(&self, machine: &ManagerMachine, state_index: u64, random: &dyn Random) {
        machine.credentials.replace(NodeCredentials::issue(
            &self.root,
            random,
            &machine.node_id,
            Role::Manager,
            state_index,
        ));
    }
}

/// Creates a cluster with the nodes of the scenario. The same seed gives the same cluster. `plant` is the bug that is
/// planted in it.
pub(crate) fn create_cluster(seed: u64, scenario: Scenario, plant: PlantedBug) -> SimulatedCluster {
    let builder = ClusterBuilder::new(seed);
    let master_key = MasterKey::generate(&builder.random);
    let mut nodes = Vec::new();

    let mut managers = Vec::new();
    for number in 1..=scenario.managers() {
        let machine = builder.manager(number, &master_key, plant);
        let mut node = node(&machine.name, &machine.tls(), node::Role::Manager);
        if number <= scenario.initial_managers() {
            machine.raft_id.set(number as u64);
            node.address = machine.address();
            node.raft_id = machine.raft_id.get();
        } else {
            node.role = node::Role::Worker;
            node.desired_role = node::Role::Worker;
        }
        nodes.push(node);
        managers.push(Rc::new(machine));
    }

    let mut workers = Vec::new();
    for number in 1..=WORKERS {
        let machine = builder.worker(number);
        let tls = machine.credentials.tls(Arc::clone(&machine.clock) as Arc<dyn Clock>);
        nodes.push(node(&machine.name, &tls, node::Role::Worker));
        workers.push(Rc::new(machine));
    }

    let cluster = builder.cluster(&master_key);
    let bootstrap = Command::Bootstrap { cluster, nodes };
    SimulatedCluster {
        cluster_id: builder.cluster_id,
        managers,
        workers,
        root: builder.root,
        master_key,
        bootstrap,
        key_store: builder.key_store,
        plant,
        scenario,
    }
}

struct ClusterBuilder {
    random: SeededRandom,
    cluster_id: String,
    root: Root,
    key_store: Rc<StoredUnlockKeys>,
}

impl ClusterBuilder {
    fn new(seed: u64) -> Self {
        let random = SeededRandom::new(seed).derive("founding");
        let cluster_id = id(&random);
        let root = Root::create(&cluster_id, &SimClock::default(), &random).expect("the ids fit a certificate");
        Self { random, cluster_id, root, key_store: Rc::default() }
    }

    fn credentials(&self, node_id: &str, role: Role) -> NodeCredentials {
        NodeCredentials::issue(&self.root, &self.random, node_id, role, 0)
    }

    fn manager(&self, number: usize, master_key: &MasterKey, plant: PlantedBug) -> ManagerMachine {
        let node_id = id(&self.random);
        let keyring = Keyring::create(&self.random, &self.cluster_id, &node_id, master_key, BEGIN_MS);
        let keys = Arc::new(MemKeyStore::default());
        keys.save_keyring(&keyring.encode()).expect("a key store in memory accepts every keyring");
        ManagerMachine {
            name: format!("m{number}"),
            cluster_id: self.cluster_id.clone(),
            credentials: RefCell::new(self.credentials(&node_id, Role::Manager)),
            node_id,
            raft_id: Cell::new(0),
            votes: Cell::new(false),
            is_removed: Cell::new(false),
            disk: SimDisk::new(plant),
            clock: Arc::default(),
            keys,
            key_store: Rc::clone(&self.key_store),
        }
    }

    fn worker(&self, number: usize) -> WorkerMachine {
        let node_id = id(&self.random);
        WorkerMachine {
            name: format!("w{number}"),
            cluster_id: self.cluster_id.clone(),
            credentials: self.credentials(&node_id, Role::Worker),
            node_id,
            files: Arc::default(),
            clock: Arc::default(),
        }
    }

    fn cluster(&self, master_key: &MasterKey) -> Cluster {
        Cluster {
            refuse_env: false,
            id: ClusterId::new(&self.cluster_id),
            name: "simulated".to_owned(),
            created_at_ms: BEGIN_MS,
            root_certificate: self.root.certificate_pem().to_owned(),
            root_fingerprint: self.root.fingerprint().to_owned(),
            root_key_id: self.root.key_id().to_owned(),
            root_not_after_ms: self.root.certificate_info().not_after_ms,
            encrypted_root_key: master_key.encrypt_root_key(&self.random, &self.cluster_id, self.root.key_der()),
            retiring: Vec::new(),
            certificate_lifetime_ms: u64::try_from(NODE_LIFETIME.as_millis())
                .expect("90 days in milliseconds fit into 64 bits"),
            worker_token: JoinToken::default(),
            manager_token: JoinToken::default(),
            master_key_check: master_key.check(),
            autolock: false,
            heartbeat_ms: WORKER_HEARTBEAT_MS,
            task_history: TASK_HISTORY,
            snapshot_every: SNAPSHOT_EVERY,
            version_index: 0,
        }
    }
}

fn node(name: &str, tls: &NodeTls, role: node::Role) -> Node {
    let info = tls.certificate_info();
    Node {
        id: NodeId::new(tls.identity().node_id),
        hostname: name.to_owned(),
        role,
        desired_role: role,
        availability: Availability::Active,
        state: if role == node::Role::Manager { NodeState::Ready } else { NodeState::Unknown },
        message: String::new(),
        state_since_ms: BEGIN_MS,
        address: String::new(),
        raft_id: 0,
        runs_tasks: role == node::Role::Worker,
        version: String::new(),
        labels: BTreeMap::new(),
        certificate: Certificate {
            fingerprint: info.fingerprint,
            key_fingerprint: tls.key_fingerprint(),
            issuer: info.issuer,
            not_before_ms: info.not_before_ms,
            not_after_ms: info.not_after_ms,
        },
        created_at_ms: BEGIN_MS,
        version_index: 0,
    }
}

fn id(random: &dyn Random) -> String {
    let mut entropy = [0; 17];
    random.fill(&mut entropy);
    id_from_entropy(entropy)
}
