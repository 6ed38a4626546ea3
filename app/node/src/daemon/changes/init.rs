//! Creates a cluster with this machine as its first manager. The root, the keys and the identity are saved first. The
//! reply is sent only after the manager has committed the first change. After an earlier crash the next start deletes
//! everything.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use wardroom_api::{PORT, v1};
use wardroom_ca::{JoinToken, Root};
use wardroom_keys::{Keyring, MasterKey, UnlockKey};
use wardroom_manager::issuer::{Issuer, recorded};
use wardroom_manager::state::command::{Actor, Command, NewUnlockKey};
use wardroom_manager::state::model::cluster::Cluster;
use wardroom_manager::state::model::keys::FIRST_UNLOCK_KEY;
use wardroom_manager::state::model::node::{Availability, Node as Member};
use wardroom_manager::state::refusal::Refusal as StateRefusal;
use wardroom_manager::state::{State, validate};
use wardroom_manager::{Manager, Peer};
use wardroom_report::Report;

use super::resume::start_agent;
use crate::daemon::address;
use crate::daemon::start_node::DaemonEnvironment;
use crate::daemon::supervisor::{Node, Supervisor};
use crate::files::key_store::OpenManagerKeys;
use crate::files::manifest::{Manifest, NodeRole, Phase};
use crate::initial_state::{id, new_cluster, new_node};
use crate::messages;
use crate::refusal::Refusal;
use crate::reports::explain;

const NAME: &str = "default";

pub struct Addresses {
    pub listen: SocketAddr,
    pub advertise: SocketAddr,
}

/// The addresses as far as the operator has decided them.
pub struct GivenAddresses {
    pub listen: SocketAddr,
    /// Set if it was given, or if the listen address is a specific one.
    pub advertise: Option<SocketAddr>,
    interfaces: Vec<address::Interface>,
}

/// The port of a listen address that is given without one.
#[derive(Clone, Copy)]
pub enum ListenPort {
    /// For a new node. A worker needs one too, because it can be promoted.
    Free,
    /// That of an existing node, whose own manager may be listening there.
    Current(u16),
}

impl ListenPort {
    pub fn of(manifest: &Manifest) -> Self {
        Self::Current(manifest.listen.parse().map_or(PORT, |listen: SocketAddr| listen.port()))
    }
}

impl Addresses {
    /// Resolves the addresses by Docker's rules. Empty texts stand for the defaults.
    pub fn resolve(listen: &str, advertise: &str, port: ListenPort) -> Result<Self, Refusal> {
        let GivenAddresses { listen, advertise, interfaces } = Self::given(listen, advertise, port)?;
        let advertise = advertise.map_or_else(|| address::chosen(listen, &interfaces), Ok);
        Ok(Self { listen, advertise: advertise.map_err(|error| Refusal::invalid(error.to_string()))? })
    }

    /// Resolves the addresses, and does not choose one to advertise.
    pub fn given(listen: &str, advertise: &str, port: ListenPort) -> Result<GivenAddresses, Refusal> {
        let known = address::interfaces()
            .map_err(|error| Refusal::failure(format!("cannot list the addresses of this machine: {error}")))?;
        let refused = |error: address::AddressError| Refusal::invalid(error.to_string());
        let listen = match port {
            ListenPort::Free => address::free_listen(listen, advertise, &known, address::is_taken),
            ListenPort::Current(port) => address::listen(listen, port, &known),
        };
        let listen = listen.map_err(refused)?;
        let advertise = match advertise {
            "" => (!listen.ip().is_unspecified()).then_some(listen),
            given => Some(address::named(given, listen, &known).map_err(refused)?),
        };
        Ok(GivenAddresses { listen, advertise, interfaces: known })
    }

    /// The manifest of the only manager of a new or restored cluster, at these addresses.
    pub fn only_manager(&self, cluster_id: String, node_id: String, raft_id: u64) -> Manifest {
        Manifest {
            raft_id,
            listen: self.listen.to_string(),
            advertise: self.advertise.to_string(),
            managers: vec![self.advertise.to_string()],
            ..Manifest::new(Phase::Founding, cluster_id, node_id, NodeRole::Manager)
        }
    }
}

impl Supervisor {
    pub async fn init(&mut self, request: v1::InitRequest, actor: &Actor) -> Result<v1::InitResponse, Refusal> {
        match &self.node {
            Node::None => {}
            Node::Locked { .. } if request.force_new_cluster => {
                let text = format!("{}, then repeat --force-new-cluster.", messages::UNLOCK_FIRST);
                return Err(Refusal::state(text));
            }
            _ if request.force_new_cluster => return self.force_new_cluster(&request, actor).await,
            _ => return Err(Refusal::state(messages::ALREADY)),
        }
        self.home.check_empty()?;
        validate::hostname(&self.environment.hostname).map_err(|refusal| Refusal::invalid(refusal.to_string()))?;
        let addresses = Addresses::resolve(&request.listen, &request.advertise, ListenPort::Free)?;
        let founded = self.found(&request, &addresses, actor).await;
        if founded.is_err() {
            self.undo().await;
        }
        founded
    }

    async fn found(
        &mut self,
        request: &v1::InitRequest,
        addresses: &Addresses,
        actor: &Actor,
    ) -> Result<v1::InitResponse, Refusal> {
        let environment = self.environment.clone();
        let now_ms = self.environment.clock.now_ms();
        let random = &*environment.random;
        let manifest = addresses.only_manager(id(random), id(random), random.next_u64().max(1));
        self.home.save(&manifest)?;
        let root = Root::create(&manifest.cluster_id, &*environment.clock, random).map_err(|error| explain(&error))?;
        let master_key = MasterKey::generate(random);
        let name = if request.name.is_empty() { NAME } else { &request.name };
        let (mut cluster, token) = new_cluster(&root, &master_key, name, now_ms, random);
        change_settings(&mut cluster, request)?;
        let keyring = first_keyring(&manifest, &master_key, request.autolock, &environment);
        let keys = environment.create_keys(&self.home, keyring)?;
        let manager = self.first_manager(&manifest, &keys, &Issuer::new(root, &cluster)).await?;
        let mut node = self.own_node(&manifest)?;
        node.availability = match request.availability() {
            v1::Availability::Unspecified | v1::Availability::Active => Availability::Active,
            v1::Availability::Pause => Availability::Pause,
            v1::Availability::Drain => Availability::Drain,
        };
        let first_change = Command::Bootstrap { cluster, nodes: vec![node] };
        let peer = Peer { address: manifest.advertise.clone(), node_id: manifest.node_id.clone() };
        let members = BTreeMap::from([(manifest.raft_id, peer)]);
        let begun = self.unless_stopped(manager.initialize(members, actor.clone(), first_change)).await?;
        begun.map_err(|error| Refusal::failure(error.to_string()))?;
        let mut response = response(&manifest, &token);
        if request.autolock {
            response.unlock_key = Some(self.lock_cluster(&manager, &keys, actor).await?);
        }
        let cluster = manifest.cluster_id.clone();
        self.complete(manifest)?;
        tracing::info!(cluster, node = response.node_id, address = response.address, "a cluster was created");
        Ok(response)
    }

    /// Issues an identity and starts the first manager of a new or restored cluster. Stores it in `self.node`, so that
    /// a later error can undo it.
    pub async fn first_manager(
        &mut self,
        manifest: &Manifest,
        keys: &OpenManagerKeys,
        issuer: &Issuer,
    ) -> Result<Manager, Report> {
        let now_ms = self.environment.clock.now_ms();
        let made = issuer.issue(&manifest.node_id, wardroom_ca::Role::Manager, now_ms, &*self.environment.random);
        let (files, _) = made.map_err(|error| explain(&error))?;
        self.home.save_files(&files, Some(keys))?;
        let tls = self.environment.tls(&files)?;
        let manager = self.environment.start_manager(&self.home, manifest, keys, &tls).await?;
        self.node = Node::Member(Box::new(self.member(manifest.clone(), tls, Some(keys.clone()))));
        self.take_manager(manager.clone());
        Ok(manager)
    }

    /// Returns this machine's node for the replicated state, with its current certificate.
    pub fn own_node(&self, manifest: &Manifest) -> Result<Member, Refusal> {
        let member = self.joined()?;
        let certificate = recorded(member.tls.facts(), member.tls.key_fingerprint());
        Ok(new_node(manifest, &self.environment.hostname, certificate, self.environment.clock.now_ms()))
    }

    /// Marks the cluster as complete in the manifest, so that the next start keeps it. Then starts the agent, and
    /// routes calls to the manager, which is the leader already.
    pub fn complete(&mut self, mut manifest: Manifest) -> Result<(), Refusal> {
        manifest.phase = Phase::Member;
        self.home.save(&manifest)?;
        let Node::Member(mut member) = std::mem::replace(&mut self.node, Node::None) else {
            return Err(Refusal::state(messages::NOT_PART));
        };
        member.manifest = manifest;
        member.votes = true;
        self.router.answers();
        if member.agent.is_none() {
            start_agent(&self.environment, &mut member);
        }
        self.node = Node::Member(member);
        Ok(())
    }

    /// Turns autolock on with the unlock key that the first manager's keyring already uses. The key is returned once it
    /// is in the state. After an earlier crash the cluster is deleted, so the key is not needed.
    async fn lock_cluster(
        &self,
        manager: &Manager,
        keys: &OpenManagerKeys,
        actor: &Actor,
    ) -> Result<v1::Confidential, Refusal> {
        let ring = keys.ring();
        let key = ring.unlock_key();
        let epoch = ring.kek_epoch();
        let root = ring.master_key();
        let encrypted = root.encrypt_unlock_key(&*self.environment.random, ring.cluster(), epoch, &key);
        let new = NewUnlockKey { epoch, check: key.check(), encrypted: encrypted.into() };
        let turn_on = Command::SetLock { autolock: true, unlock_key: Some(new), expected: None };
        for change in [turn_on, Command::KeepUnlockKey { epoch }] {
            let proposed = self.unless_stopped(manager.proposer().propose(actor.clone(), change)).await?;
            proposed.map_err(|error| Refusal::failure(error.to_string()))?;
        }
        Ok(v1::Confidential::new(key.text().expose().to_vec()))
    }

    /// Stops and deletes a node whose creation has failed.
    pub async fn undo(&mut self) {
        self.stop_node().await;
        if let Err(error) = self.home.wipe() {
            tracing::error!(%error, "the incomplete node could not be deleted; the next start retries");
        }
    }
}

fn first_keyring(manifest: &Manifest, root: &MasterKey, autolock: bool, environment: &DaemonEnvironment) -> Keyring {
    let random = &*environment.random;
    let now_ms = environment.clock.now_ms();
    let cluster = &manifest.cluster_id;
    let node = &manifest.node_id;
    if !autolock {
        return Keyring::create(random, cluster, node, root, now_ms);
    }
    let key = UnlockKey::generate(random);
    let mut keyring = Keyring::join(random, cluster, node, root, &key, FIRST_UNLOCK_KEY + 1, now_ms);
    keyring.set_autolock(true);
    keyring
}

/// Uses the confirmed unlock key, and is locked if the state requires it.
pub fn restored_keyring(
    manifest: &Manifest,
    root: &MasterKey,
    state: &State,
    environment: &DaemonEnvironment,
) -> Result<Keyring, Report> {
    let random = &*environment.random;
    let now_ms = environment.clock.now_ms();
    let cluster = &manifest.cluster_id;
    let node = &manifest.node_id;
    let (epoch, Some(encrypted)) = state.keys().kept_unlock_key() else {
        return Ok(Keyring::create(random, cluster, node, root, now_ms));
    };
    let key = root.decrypt_unlock_key(cluster, epoch, encrypted);
    let key = key.map_err(|error| explain(&error))?;
    let mut keyring = Keyring::join(random, cluster, node, root, &key, epoch, now_ms);
    keyring.set_autolock(state.disks_need_unlock_key());
    Ok(keyring)
}

pub fn response(manifest: &Manifest, worker_token: &JoinToken) -> v1::InitResponse {
    v1::InitResponse {
        node_id: manifest.node_id.clone(),
        worker_token: Some(v1::Confidential::new(worker_token.text().expose().to_vec())),
        address: manifest.advertise.clone(),
        unlock_key: None,
    }
}

/// Applies the requested settings. 0 keeps the default.
fn change_settings(cluster: &mut Cluster, asked: &v1::InitRequest) -> Result<(), Refusal> {
    type Check = fn(u64) -> Result<(), StateRefusal>;
    let settings: [(&mut u64, u64, Check); 3] = [
        (&mut cluster.certificate_lifetime_ms, asked.certificate_lifetime_ms, validate::certificate_lifetime),
        (&mut cluster.heartbeat_ms, asked.heartbeat_ms, validate::heartbeat),
        (&mut cluster.snapshot_every, asked.snapshot_every, validate::snapshot_every),
    ];
    for (value, asked, check) in settings.into_iter().filter(|(_, asked, _)| *asked != 0) {
        check(asked).map_err(|refusal| Refusal::invalid(refusal.to_string()))?;
        *value = asked;
    }
    if asked.task_history != 0 {
        cluster.task_history = asked.task_history;
    }
    Ok(())
}
