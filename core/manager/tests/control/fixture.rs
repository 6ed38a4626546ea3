//! Starts three managers, with a client for each of them and certificates for workers.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt};
use tokio::io::DuplexStream;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use wardroom_api::net::TcpNet;
use wardroom_api::v1::control_client::ControlClient;
use wardroom_api::{channel, v1};
use wardroom_ca::{Clock, IssueRequest, NODE_LIFETIME, NodeTls, Role, Root, SystemClock};
use wardroom_keys::{Keyring, MasterKey, MemKeyStore, OsRandom, SecretBytes, SharedKeyring};
use wardroom_log::Spawn;
use wardroom_log_testing::MemDisk;
use wardroom_manager::{
    Dependencies, Hooks, LocalConnection, LocalUser, Manager, ManagerConfig, Peer, SourceOperation, SourceReply, Timing,
};
use wardroom_state::State;
use wardroom_state::command::{Actor, Command};
use wardroom_state::model::cluster::{Cluster, JoinToken};
use wardroom_state::model::ids::{ClusterId, NodeId};
use wardroom_state::model::node::{Availability, Certificate, Node, NodeState};

const CLUSTER: &str = "testcluster";
/// Far longer than any step takes, so that only real failures reach it.
pub(crate) const TEST_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) async fn in_time<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TEST_TIMEOUT, future).await.unwrap_or_else(|_| panic!("{what} did not happen in time"))
}

pub(crate) struct Fleet {
    pub(crate) managers: Vec<Manager>,
    locals: Vec<Channel>,
    pub(crate) disks: Vec<MemDisk>,
    pub(crate) root: Root,
    /// How often the managers have renewed the credentials of a source.
    pub(crate) renewals: watch::Sender<usize>,
}

impl Fleet {
    /// Starts three managers with a leader. The state also lists the workers `w1`, `w2` and so on, which are not
    /// connected yet.
    pub(crate) async fn start(workers: u32) -> Self {
        Self::start_with_clocks(workers, std::array::from_fn(|_| Arc::new(SystemClock) as Arc<dyn Clock>)).await
    }

    /// Like [`Self::start`], with a separate clock for each manager.
    pub(crate) async fn start_with_clocks(workers: u32, clocks: [Arc<dyn Clock>; 3]) -> Self {
        let root = Root::create(CLUSTER, &SystemClock, &OsRandom).unwrap();
        let master_key = MasterKey::generate(&OsRandom);
        let mut managers = Vec::new();
        let mut locals = Vec::new();
        let mut disks = Vec::new();
        let renewals = watch::Sender::new(0);
        for (raft_id, clock) in (1..).zip(clocks) {
            let node_id = format!("m{raft_id}");
            let keyring = Keyring::create(&OsRandom, CLUSTER, &node_id, &master_key, 1);
            let keyring = Arc::new(SharedKeyring::new(keyring, Arc::new(MemKeyStore::default())));
            let disk = MemDisk::new();
            let tls = certificate(&root, &node_id, Role::Manager, SystemClock.now_ms());
            let manager =
                Manager::start(config(raft_id, &node_id), keyring, tls, dependencies(&disk, clock, &renewals))
                    .await
                    .unwrap();
            let (local, incoming) = local_channel();
            let incoming = ReceiverStream::new(incoming);
            manager.serve_local(incoming.map(|stream| LocalConnection::trusted(Box::new(stream), "test")));
            managers.push(manager);
            locals.push(local);
            disks.push(disk);
        }
        let fleet = Self { managers, locals, disks, root, renewals };
        fleet.bootstrap(&master_key, workers).await;
        fleet
    }

    async fn bootstrap(&self, master_key: &MasterKey, workers: u32) {
        let mut members = BTreeMap::new();
        for (raft_id, manager) in (1_u64..).zip(&self.managers) {
            members.insert(raft_id, Peer { address: manager.address().to_owned(), node_id: format!("m{raft_id}") });
        }
        let managers = members.iter().map(|(raft_id, peer)| Node {
            address: peer.address.clone(),
            raft_id: *raft_id,
            ..node(&peer.node_id, wardroom_state::model::node::Role::Manager)
        });
        let workers =
            (1..=workers).map(|number| node(&format!("w{number}"), wardroom_state::model::node::Role::Worker));
        let cluster = Cluster {
            id: ClusterId::new(CLUSTER),
            name: "test".into(),
            created_at_ms: 1,
            root_certificate: self.root.certificate_pem().to_owned(),
            root_fingerprint: self.root.fingerprint().to_owned(),
            root_key_id: self.root.key_id().to_owned(),
            root_not_after_ms: i64::MAX,
            encrypted_root_key: master_key.encrypt_root_key(&OsRandom, CLUSTER, self.root.key_der()),
            master_key_check: master_key.check(),
            retiring: Vec::new(),
            certificate_lifetime_ms: 90 * 24 * 3_600_000,
            worker_token: JoinToken::default(),
            manager_token: JoinToken::default(),
            autolock: false,
            heartbeat_ms: 1_000,
            task_history: 5,
            snapshot_every: 5_000,
            refuse_env: false,
            version_index: 0,
        };
        let bootstrap = Command::Bootstrap { cluster, nodes: managers.chain(workers).collect() };
        let actor = Actor { name: "system".into(), from: "local".into() };
        self.managers[0].initialize(members, actor, bootstrap).await.unwrap();
        for manager in &self.managers {
            until(manager, "the cluster has its first change", |state| state.cluster().is_some()).await;
        }
    }

    /// The index of the leader.
    pub(crate) fn leader(&self) -> usize {
        self.managers.iter().position(|manager| manager.leadership().borrow().leads_here).expect("one manager leads")
    }

    pub(crate) fn follower(&self) -> usize {
        (self.leader() + 1) % self.managers.len()
    }

    /// Reads the newest state that a manager has. A follower may answer a call before the leader has applied it.
    pub(crate) fn read<R>(&self, read: impl FnOnce(&State) -> R) -> R {
        let replicas = self.managers.iter().map(Manager::replica);
        replicas.max_by_key(|replica| replica.index()).unwrap().read(read)
    }

    /// An operator who uses the local socket of one manager.
    pub(crate) fn control(&self, manager_index: usize) -> ControlClient<tonic::transport::Channel> {
        channel::control(self.local(manager_index))
    }

    /// A Unix user who connects to a manager's local socket as a member of the socket's group.
    pub(crate) fn unix_user(&self, manager_index: usize, name: &str) -> ControlClient<Channel> {
        let (local, incoming) = local_channel();
        let user = LocalUser { name: name.to_owned(), login: None, is_admitted_by_group: true };
        let connect = move |stream| LocalConnection { stream: Box::new(stream), user: user.clone() };
        self.managers[manager_index].serve_local(ReceiverStream::new(incoming).map(connect));
        channel::control(local)
    }

    /// The local socket of one manager, for any service.
    pub(crate) fn local(&self, manager_index: usize) -> Channel {
        self.locals[manager_index].clone()
    }

    pub(crate) fn addresses(&self) -> Vec<String> {
        self.managers.iter().map(|manager| manager.address().to_owned()).collect()
    }

    pub(crate) fn worker_tls(&self, node_id: &str) -> NodeTls {
        self.tls(node_id, Role::Worker)
    }

    pub(crate) fn tls(&self, node_id: &str, role: Role) -> NodeTls {
        certificate(&self.root, node_id, role, SystemClock.now_ms())
    }

    pub(crate) async fn stop(self) {
        for manager in &self.managers {
            manager.shutdown().await;
        }
    }
}

/// A channel to a manager in this process, and the connections that the manager accepts.
fn local_channel() -> (Channel, mpsc::Receiver<DuplexStream>) {
    let (sender, incoming) = mpsc::channel(16);
    let channel = channel::lazy(move || {
        let sender = sender.clone();
        async move {
            let (near, far) = tokio::io::duplex(64 * 1024);
            sender.send(far).await.map_err(std::io::Error::other)?;
            Ok::<_, std::io::Error>(near)
        }
    });
    (channel, incoming)
}

/// Waits until the manager's state meets the condition, which is checked after each change.
pub(crate) async fn until(manager: &Manager, what: &str, condition: impl Fn(&State) -> bool) {
    let mut indices = manager.replica().subscribe_index();
    in_time(what, async {
        while !manager.replica().read(&condition) {
            indices.changed().await.unwrap();
        }
    })
    .await;
}

/// A certificate that was issued at `now_ms`.
pub(crate) fn certificate(root: &Root, node_id: &str, role: Role, now_ms: i64) -> NodeTls {
    let request = IssueRequest { node_id, role, lifetime: NODE_LIFETIME, now_ms };
    let issued = root.issue(&request, &OsRandom).unwrap();
    NodeTls::new(root.certificate_pem(), &issued.certificate_pem, &issued.key, Arc::new(SystemClock)).unwrap()
}

fn config(raft_id: u64, node_id: &str) -> ManagerConfig {
    ManagerConfig {
        cluster_id: CLUSTER.into(),
        node_id: node_id.into(),
        raft_id,
        hostname: format!("host-{node_id}"),
        listen: "127.0.0.1:0".into(),
        advertise: String::new(),
        timing: Timing::default(),
        retained_log_entries: 1_000,
        is_embedded: false,
    }
}

fn dependencies(disk: &MemDisk, clock: Arc<dyn Clock>, renewals: &watch::Sender<usize>) -> Dependencies {
    Dependencies {
        clock,
        random: Arc::new(OsRandom),
        net: Arc::new(TcpNet),
        disk: Arc::new(disk.clone()),
        spawn: Spawn::Task,
        hooks: Arc::new(FakeHooks { renewals: renewals.clone() }),
    }
}

/// The hook `give` returns a value. All others fail.
struct FakeHooks {
    renewals: watch::Sender<usize>,
}

impl Hooks for FakeHooks {
    fn generate_with_hook<'a>(
        &'a self,
        hook: &'a str,
        secret: &'a str,
    ) -> BoxFuture<'a, Result<SecretBytes, wardroom_manager::HookFailure>> {
        let result = match hook {
            "give" => Ok(SecretBytes::new(format!("given to {secret}").into_bytes())),
            _ => Err(std::io::Error::other("it failed with exit status: 1").into()),
        };
        std::future::ready(result).boxed()
    }

    /// The definition of a source is the value that it returns.
    fn query_source<'a>(
        &'a self,
        source: SecretBytes,
        path: &'a str,
        operation: SourceOperation<'a>,
    ) -> BoxFuture<'a, std::io::Result<SourceReply>> {
        if matches!(operation, SourceOperation::Renew) {
            self.renewals.send_modify(|count| *count += 1);
        }
        let read = match path {
            "gone" => Err(std::io::Error::other("there is nothing")),
            _ => Ok(SourceReply { value: source, renew_after: Some(Duration::from_secs(1)), ..SourceReply::default() }),
        };
        std::future::ready(read).boxed()
    }

    fn generates_values(&self, _: &SecretBytes) -> bool {
        false
    }
}

fn node(id: &str, role: wardroom_state::model::node::Role) -> Node {
    Node {
        id: NodeId::new(id),
        hostname: format!("host-{id}"),
        role,
        desired_role: role,
        availability: Availability::Active,
        state: NodeState::Unknown,
        message: String::new(),
        state_since_ms: 0,
        address: String::new(),
        raft_id: 0,
        runs_tasks: role == wardroom_state::model::node::Role::Worker,
        version: String::new(),
        labels: BTreeMap::new(),
        certificate: Certificate::default(),
        created_at_ms: 0,
        version_index: 0,
    }
}

/// Lists the objects of one kind through a manager.
pub(crate) async fn list(
    control: &mut ControlClient<tonic::transport::Channel>,
    request: v1::ListRequest,
) -> Vec<v1::object::Kind> {
    let listed = control.list(request).await.unwrap().into_inner();
    listed.objects.into_iter().map(|object| object.kind.unwrap()).collect()
}
