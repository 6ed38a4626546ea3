//! Runs several managers in one process, with real TLS on loopback and real logs on files.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::timeout;
use wardroom_ca::{Root, SystemClock};
use wardroom_keys::{MasterKey, OsRandom};
use wardroom_log_testing::MemDisk;
use wardroom_state::command::{Actor, Command, CreateSecret, NewVersion};
use wardroom_state::model::cluster::{Cluster, JoinToken};
use wardroom_state::model::ids::{ClusterId, SecretId, VersionId};
use wardroom_state::model::secret::{EncryptedValue, Template};

use super::manager_fixture::{CLUSTER, ManagerFixture, Running, UnlockKeyStore};
use crate::Manager;
use crate::config::Timing;
use crate::net::Peer;
use crate::raft::ProposeError;

pub(super) const TEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The join token's digest.
const TOKEN: [u8; 32] = [9; 32];

/// The managers of a test cluster. Methods address a manager by its position in `fixtures`.
pub(super) struct Fleet {
    pub(super) fixtures: Vec<ManagerFixture>,
    running: Vec<Option<Running>>,
    /// Number of managers that are members from the start.
    founders: usize,
    root: Root,
    pub(super) master_key: MasterKey,
}

impl Fleet {
    /// Creates the managers without starting them.
    pub(super) fn create_stopped(size: u64, snapshot_every: u64) -> Self {
        let root = Root::create(CLUSTER, &SystemClock, &OsRandom).unwrap();
        let master_key = MasterKey::generate(&OsRandom);
        let mut fixtures = Vec::new();
        for raft_id in 1..=size {
            fixtures.push(ManagerFixture::new(raft_id, &root, &master_key, snapshot_every));
        }
        let unlock_keys = UnlockKeyStore::default();
        for member in &mut fixtures {
            member.unlock_keys = UnlockKeyStore::clone(&unlock_keys);
        }
        let running = fixtures.iter().map(|_| None).collect();
        Self { founders: fixtures.len(), fixtures, running, root, master_key }
    }

    /// Starts and initializes a cluster of `size` managers.
    pub(super) async fn started(size: u64, snapshot_every: u64) -> Self {
        Self::create_stopped(size, snapshot_every).start_and_initialize().await
    }

    /// Starts a cluster with the first `founders` of `size` managers. The others can be admitted later.
    pub(super) async fn started_with_founders(founders: usize, size: u64, timing: Timing) -> Self {
        let mut fleet = Self::create_stopped(size, 5_000);
        fleet.founders = founders;
        fleet.fixtures.iter_mut().for_each(|member| member.timing = timing);
        fleet.start_and_initialize().await
    }

    /// As [`Self::started`], on disks in memory whose size can be limited.
    pub(super) async fn started_in_memory(size: u64) -> (Self, Vec<MemDisk>) {
        let mut fleet = Self::create_stopped(size, 5_000);
        let disks: Vec<MemDisk> = fleet.fixtures.iter().map(|_| MemDisk::new()).collect();
        for (member, disk) in fleet.fixtures.iter_mut().zip(&disks) {
            member.memory = Some(disk.clone());
        }
        (fleet.start_and_initialize().await, disks)
    }

    async fn start_and_initialize(mut self) -> Self {
        for position in 0..self.founders {
            self.start(position).await;
        }
        self.manager(0).initialize(self.members(), actor(), self.bootstrap()).await.unwrap();
        self
    }

    pub(super) async fn start(&mut self, position: usize) {
        self.running[position] = Some(self.fixtures[position].start().await);
    }

    pub(super) async fn kill(&mut self, position: usize) {
        self.running[position].take().unwrap().kill().await;
    }

    /// Freezes a manager until the returned sender is dropped.
    pub(super) fn pause(&self, position: usize) -> std::sync::mpsc::Sender<()> {
        self.running[position].as_ref().unwrap().pause()
    }

    pub(super) fn manager(&self, position: usize) -> &Manager {
        &self.running[position].as_ref().unwrap().manager
    }

    pub(super) fn running_managers(&self) -> impl Iterator<Item = &Manager> {
        self.running.iter().flatten().map(|running| &running.manager)
    }

    pub(super) fn members(&self) -> BTreeMap<u64, Peer> {
        let peer = |member: &ManagerFixture| Peer { address: member.address.clone(), node_id: member.node_id.clone() };
        let founders = self.fixtures.iter().take(self.founders);
        founders.map(|member| (member.raft_id, peer(member))).collect()
    }

    /// Admits a manager, as a join token does. It still has to be started.
    pub(super) async fn admit(&self, position: usize) {
        let node = self.fixtures[position].node();
        let admit = Command::AdmitNode { node, token_digest: TOKEN };
        self.propose(admit).await;
    }

    /// Proposes through the current leader until the proposal is committed.
    pub(super) async fn propose(&self, command: Command) -> u64 {
        let propose = async {
            loop {
                for manager in self.running_managers().filter(|manager| manager.leadership().borrow().leads_here) {
                    if let Ok(committed) = manager.proposer().propose(actor(), command.clone()).await {
                        return committed.index;
                    }
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(TEST_TIMEOUT, propose).await.expect("a leader commits the command")
    }

    /// Waits until each running manager of `positions` knows exactly these managers as voters, and no other members.
    /// Until then, a change may still need the voters that it removes.
    pub(super) async fn wait_voters(&self, positions: &[usize]) {
        let expected_voters: Vec<u64> = positions.iter().map(|position| self.fixtures[*position].raft_id).collect();
        let has_expected_voters = |manager: &Manager| {
            let members = manager.context().consensus.members();
            !members.is_joint && members.learners.is_empty() && members.voters.keys().eq(&expected_voters)
        };
        let running = || positions.iter().filter_map(|position| self.running[*position].as_ref());
        let settled = async {
            while !running().all(|running| has_expected_voters(&running.manager)) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            self.wait_leader().await;
        };
        timeout(TEST_TIMEOUT, settled).await.expect("the membership matches the state");
    }

    /// Waits until the leader's state meets the condition.
    pub(super) async fn wait_state(&self, description: &str, condition: impl Fn(&wardroom_state::State) -> bool) {
        let condition_met = async {
            loop {
                let leader = self.wait_leader().await;
                if self.manager(leader).replica().read(&condition) {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        if timeout(TEST_TIMEOUT, condition_met).await.is_err() {
            let keys: Vec<_> = self.running_managers().map(|manager| manager.status().borrow().keys.clone()).collect();
            let state_keys: Vec<_> =
                self.running_managers().map(|manager| manager.replica().read(|state| state.keys().clone())).collect();
            panic!(
                "{description}: not within {TEST_TIMEOUT:?}; the managers' keys are {keys:#?}, the states have \
                 {state_keys:#?}"
            );
        }
    }

    /// Returns the command that creates the cluster with its first managers.
    pub(super) fn bootstrap(&self) -> Command {
        let cluster = Cluster {
            id: ClusterId::new(CLUSTER),
            name: "test".into(),
            created_at_ms: 1,
            root_certificate: self.root.certificate_pem().to_owned(),
            root_fingerprint: self.root.fingerprint().to_owned(),
            root_key_id: self.root.key_id().to_owned(),
            root_not_after_ms: i64::MAX,
            encrypted_root_key: self.master_key.encrypt_root_key(&OsRandom, CLUSTER, self.root.key_der()),
            master_key_check: self.master_key.check(),
            retiring: Vec::new(),
            certificate_lifetime_ms: 90 * 24 * 3_600_000,
            worker_token: JoinToken::default(),
            manager_token: JoinToken { encrypted_secret: vec![1], digest: TOKEN, ..JoinToken::default() },
            autolock: false,
            heartbeat_ms: 5_000,
            task_history: 5,
            snapshot_every: self.fixtures[0].snapshot_every,
            refuse_env: false,
            version_index: 0,
        };
        let nodes = self.fixtures.iter().take(self.founders).map(ManagerFixture::node).collect();
        Command::Bootstrap { cluster, nodes }
    }

    /// Creates a secret through the current leader, and retries until that succeeds.
    pub(super) async fn create(&self, number: u64) -> u64 {
        let create = async {
            loop {
                for manager in self.running_managers().filter(|manager| manager.leadership().borrow().leads_here) {
                    match manager.proposer().propose(actor(), secret(number)).await {
                        Ok(committed) => return committed.index,
                        // An earlier attempt without an answer has created the secret.
                        Err(ProposeError::Refused(_)) => return manager.replica().index(),
                        Err(_) => {}
                    }
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let created = timeout(TEST_TIMEOUT, create).await;
        created.unwrap_or_else(|_elapsed| panic!("there is no leader, or no quorum answers: {}", self.statuses()))
    }

    /// What the running managers report about themselves, for the message of a failed test.
    fn statuses(&self) -> String {
        let status = |manager: &Manager| (manager.failure().borrow().clone(), manager.status().borrow().clone());
        format!("{:#?}", self.running_managers().map(status).collect::<Vec<_>>())
    }

    /// Waits until every running manager has applied `index`, and checks that all of them have the same `count`
    /// secrets.
    pub(super) async fn assert_agreement(&self, index: u64, count: usize) {
        for manager in self.running_managers() {
            let caught_up = timeout(TEST_TIMEOUT, manager.replica().wait_index(index)).await;
            assert!(caught_up.is_ok(), "a manager does not reach entry {index}: {}", self.statuses());
        }
        let digests = timeout(TEST_TIMEOUT, self.wait_for_same_index()).await;
        let digests = digests.unwrap_or_else(|_elapsed| panic!("the managers' indexes differ: {}", self.statuses()));
        assert!(digests.windows(2).all(|pair| pair[0] == pair[1]), "digests agree");
        for manager in self.running_managers() {
            manager.replica().read(|state| {
                assert_eq!(state.secrets().len(), count, "no acknowledged secret is missing");
                assert_eq!(state.invariant_violations(), Vec::<String>::new());
            });
        }
    }

    /// Waits until all managers have the same index, and returns their digests. The leader may still make changes on
    /// its own, for example when a new manager gets its vote.
    async fn wait_for_same_index(&self) -> Vec<[u8; 32]> {
        loop {
            let snapshots =
                self.running_managers().map(|manager| manager.replica().read(|state| (state.index(), state.digest())));
            let (indexes, digests): (Vec<u64>, Vec<[u8; 32]>) = snapshots.unzip();
            let highest = indexes.iter().copied().max().unwrap_or_default();
            if indexes.iter().all(|index| *index == highest) {
                return digests;
            }
            for manager in self.running_managers() {
                manager.replica().wait_index(highest).await;
            }
        }
    }

    fn leader(&self) -> Option<usize> {
        self.running.iter().position(|running| {
            running.as_ref().is_some_and(|running| running.manager.leadership().borrow().leads_here)
        })
    }

    pub(super) async fn wait_leader(&self) -> usize {
        let elected = async {
            loop {
                match self.leader() {
                    Some(position) => return position,
                    None => tokio::time::sleep(Duration::from_millis(10)).await,
                }
            }
        };
        timeout(TEST_TIMEOUT, elected).await.expect("a leader is elected")
    }
}

pub(super) fn actor() -> Actor {
    Actor { name: "admin:test".into(), from: "local".into() }
}

/// Returns a command that creates the secret `s{number}`.
pub(super) fn secret(number: u64) -> Command {
    let version = NewVersion {
        id: VersionId::new(format!("version{number}")),
        size: 3,
        encrypted: EncryptedValue::new(&[1], &[2; 100], [0; 4]),
        receipt_digest: [0; 32],
        fingerprint: [0; 32],
    };
    let id = SecretId::new(format!("secret{number}"));
    let name = format!("s{number}");
    Command::CreateSecret(CreateSecret {
        id,
        name,
        labels: BTreeMap::new(),
        max_age_ms: 0,
        template: Template::None,
        schedule: None,
        version,
    })
}
