//! Creates a cluster with this machine as its first manager.
//!
//! The root CA, the keys and the node's certificate are saved first. The reply is sent only after the manager has
//! committed its first Raft entry. If the daemon crashes before that, the next start deletes everything.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use wardroom_api::{PORT, v1};
use wardroom_ca::{JoinToken, Root};
use wardroom_keys::{Keyring, MasterKey, UnlockKey};
use wardroom_manager::issuer::{Issuer, to_certificate_record};
use wardroom_manager::state::command::{Actor, Command, NewUnlockKey};
use wardroom_manager::state::model::cluster::Cluster;
use wardroom_manager::state::model::keys::FIRST_UNLOCK_KEY_EPOCH;
use wardroom_manager::state::model::node::{Availability, Node as StateNode};
use wardroom_manager::state::{State, validate};
use wardroom_manager::{Manager, Peer};
use wardroom_report::Report;

use super::resume::start_agent;
use crate::daemon::address::{self, AddressError};
use crate::daemon::start_node::DaemonEnvironment;
use crate::daemon::supervisor::{Node, Supervisor};
use crate::files::key_store::OpenManagerKeys;
use crate::files::manifest::{Manifest, NodeRole, Phase};
use crate::initial_state::{new_cluster, new_node, random_id};
use crate::messages;
use crate::refusal::Refusal;
use crate::reports::to_report;

const DEFAULT_CLUSTER_NAME: &str = "default";

/// The address at which a manager listens, and the one at which other nodes reach it.
pub struct Addresses {
    pub listen: SocketAddr,
    pub advertise: SocketAddr,
}

/// The addresses that follow from `--listen-addr` and `--advertise-addr`. Unlike in [`Addresses`], the address to
/// advertise may still be undecided.
pub struct RequestedAddresses {
    pub listen: SocketAddr,
    /// `None` if no address to advertise was specified, and the node listens on all interfaces.
    pub advertise: Option<SocketAddr>,
    interfaces: Vec<address::Interface>,
}

/// Which port to use if the listen address is specified without one.
#[derive(Clone, Copy)]
pub enum ListenPort {
    /// Choose a free port, for a new node. A worker does not listen, but gets a port in case it is promoted to manager.
    ChooseFree,
    /// Keep the port of an existing node. We do not check that it is free, because the node's own manager may be using
    /// it.
    Keep(u16),
}

impl ListenPort {
    pub fn from_manifest(manifest: &Manifest) -> Self {
        match manifest.listen.parse::<SocketAddr>() {
            Ok(listen) => Self::Keep(listen.port()),
            Err(_) => Self::Keep(PORT),
        }
    }
}

impl RequestedAddresses {
    /// Resolves the values of `--listen-addr` and `--advertise-addr`. An empty value means that the option is missing.
    pub fn resolve(listen_arg: &str, advertise_arg: &str, port: ListenPort) -> Result<Self, Refusal> {
        let interfaces = address::list_interfaces()
            .map_err(|error| Refusal::failure(format!("cannot list the addresses of this machine: {error}")))?;
        let listen = match port {
            ListenPort::ChooseFree => {
                address::resolve_free_listen(listen_arg, advertise_arg, &interfaces, address::is_taken)?
            }
            ListenPort::Keep(port) => address::resolve_listen(listen_arg, port, &interfaces)?,
        };
        let advertise = if !advertise_arg.is_empty() {
            Some(address::resolve_advertise(advertise_arg, listen, &interfaces)?)
        } else if listen.ip().is_unspecified() {
            // The node listens on all interfaces, so the arguments do not say which address to advertise.
            None
        } else {
            Some(listen)
        };
        Ok(Self { listen, advertise, interfaces })
    }
}

impl From<AddressError> for Refusal {
    fn from(error: AddressError) -> Self {
        Self::invalid(error.to_string())
    }
}

impl Addresses {
    /// Like [`RequestedAddresses::resolve`], but chooses an address to advertise if the arguments leave that open.
    pub fn resolve(listen_arg: &str, advertise_arg: &str, port: ListenPort) -> Result<Self, Refusal> {
        let requested = RequestedAddresses::resolve(listen_arg, advertise_arg, port)?;
        let advertise = match requested.advertise {
            Some(advertise) => advertise,
            None => address::default_advertise(requested.listen, &requested.interfaces)?,
        };
        Ok(Self { listen: requested.listen, advertise })
    }

    /// Returns the manifest for the first manager of a new or restored cluster, at these addresses.
    pub fn first_manager_manifest(&self, cluster_id: String, node_id: String, raft_id: u64) -> Manifest {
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
    /// Implements `wardroom swarm init`. If the cluster cannot be created, everything that was written is deleted.
    pub async fn init(&mut self, request: v1::InitRequest, actor: &Actor) -> Result<v1::InitResponse, Refusal> {
        if !matches!(self.node, Node::None) {
            if !request.force_new_cluster {
                return Err(Refusal::wrong_state(messages::ALREADY_IN_CLUSTER));
            }
            if matches!(self.node, Node::Locked { .. }) {
                return Err(Refusal::wrong_state(format!(
                    "{}, then repeat --force-new-cluster.",
                    messages::UNLOCK_FIRST
                )));
            }
            return self.force_new_cluster(&request, actor).await;
        }

        // This machine is in no cluster, so `--force-new-cluster` makes no difference.
        self.state_dir.check_empty()?;
        validate::hostname(&self.environment.hostname).map_err(|refusal| Refusal::invalid(refusal.to_string()))?;
        let addresses = Addresses::resolve(&request.listen, &request.advertise, ListenPort::ChooseFree)?;
        let result = self.create_cluster(&request, &addresses, actor).await;
        if result.is_err() {
            self.undo_creation().await;
        }
        result
    }

    /// Generates the root CA and the keys of a new cluster, starts its first manager, and commits the initial state.
    async fn create_cluster(
        &mut self,
        request: &v1::InitRequest,
        addresses: &Addresses,
        actor: &Actor,
    ) -> Result<v1::InitResponse, Refusal> {
        let environment = self.environment.clone();
        let now_ms = environment.clock.now_ms();
        let random = &*environment.random;
        let cluster_id = random_id(random);
        let node_id = random_id(random);
        // Any id will do, except `NO_RAFT_ID`, which is 0.
        let raft_id = random.next_u64().max(1);
        let manifest = addresses.first_manager_manifest(cluster_id, node_id, raft_id);
        self.state_dir.save_manifest(&manifest)?;

        let root =
            Root::create(&manifest.cluster_id, &*environment.clock, random).map_err(|error| to_report(&error))?;
        let master_key = MasterKey::generate(random);
        let name = if request.name.is_empty() { DEFAULT_CLUSTER_NAME } else { &request.name };
        let (mut cluster, worker_token) = new_cluster(&root, &master_key, name, now_ms, random);
        apply_settings(&mut cluster, request)?;
        let keyring = first_keyring(&manifest, &master_key, request.autolock, &environment);
        let keys = environment.create_keys(&self.state_dir, keyring)?;
        let manager = self.start_first_manager(&manifest, &keys, &Issuer::new(root, &cluster)).await?;

        let mut node = self.own_node_record(&manifest)?;
        node.availability = match request.availability() {
            v1::Availability::Unspecified | v1::Availability::Active => Availability::Active,
            v1::Availability::Pause => Availability::Pause,
            v1::Availability::Drain => Availability::Drain,
        };
        let bootstrap = Command::Bootstrap { cluster, nodes: vec![node] };
        let peer = Peer { address: manifest.advertise.clone(), node_id: manifest.node_id.clone() };
        let members = BTreeMap::from([(manifest.raft_id, peer)]);
        let result = self.unless_stopped(manager.initialize(members, actor.clone(), bootstrap)).await?;
        result.map_err(|error| Refusal::failure(error.to_string()))?;

        let mut response = init_response(&manifest, &worker_token);
        if request.autolock {
            response.unlock_key = Some(self.enable_autolock(&manager, &keys, actor).await?);
        }
        let cluster_id = manifest.cluster_id.clone();
        self.activate_cluster(manifest)?;
        tracing::info!(
            cluster = cluster_id,
            node = response.node_id,
            address = response.address,
            "a cluster was created"
        );
        Ok(response)
    }

    /// Issues a certificate for the first manager of a new or restored cluster, and starts that manager. The node is
    /// stored in `self.node`, so that [`Self::undo_creation`] can stop it after a later error.
    pub async fn start_first_manager(
        &mut self,
        manifest: &Manifest,
        keys: &OpenManagerKeys,
        issuer: &Issuer,
    ) -> Result<Manager, Report> {
        let now_ms = self.environment.clock.now_ms();
        let (files, _) = issuer
            .issue(&manifest.node_id, wardroom_ca::Role::Manager, now_ms, &*self.environment.random)
            .map_err(|error| to_report(&error))?;
        self.state_dir.save_files(&files, Some(keys))?;

        let tls = self.environment.tls(&files)?;
        let manager = self.environment.start_manager(&self.state_dir, manifest, keys, &tls).await?;
        let member = self.new_member(manifest.clone(), tls, Some(keys.clone()));
        self.node = Node::Member(Box::new(member));
        self.register_manager(manager.clone());
        Ok(manager)
    }

    /// Builds the record of this node for the replicated state, with its current certificate.
    pub fn own_node_record(&self, manifest: &Manifest) -> Result<StateNode, Refusal> {
        let member = self.require_member()?;
        let certificate = to_certificate_record(member.tls.certificate_info(), member.tls.key_fingerprint());
        Ok(new_node(manifest, &self.environment.hostname, certificate, self.environment.clock.now_ms()))
    }

    /// The last step of creating or recovering a cluster, once its only manager is the leader.
    ///
    /// Marks the node as a full member in the manifest, so that the next start keeps the cluster. Then starts routing
    /// API calls to the manager, and starts the agent.
    pub fn activate_cluster(&mut self, mut manifest: Manifest) -> Result<(), Refusal> {
        manifest.phase = Phase::Member;
        self.state_dir.save_manifest(&manifest)?;
        // The member is taken out while it is updated, and put back at the end.
        let Node::Member(mut member) = std::mem::replace(&mut self.node, Node::None) else {
            return Err(Refusal::wrong_state(messages::NOT_IN_CLUSTER));
        };
        member.manifest = manifest;
        member.is_voter = true;
        self.router.enable_calls();
        if member.agent.is_none() {
            start_agent(&self.environment, &mut member);
        }
        self.node = Node::Member(member);
        Ok(())
    }

    /// Turns autolock on for a new cluster, and returns the unlock key to show to the user.
    ///
    /// The manager's keyring is already encrypted with that key, so this only records it in the replicated state. If
    /// the daemon crashes here, nobody knows the key, but the next start deletes the unfinished cluster anyway.
    async fn enable_autolock(
        &self,
        manager: &Manager,
        keys: &OpenManagerKeys,
        actor: &Actor,
    ) -> Result<v1::Confidential, Refusal> {
        let keyring = keys.keyring();
        let key = keyring.unlock_key();
        let epoch = keyring.kek_epoch();
        let master_key = keyring.master_key();
        let encrypted = master_key.encrypt_unlock_key(&*self.environment.random, keyring.cluster(), epoch, &key);
        let unlock_key = Some(NewUnlockKey { epoch, check: key.check(), encrypted: encrypted.into() });

        // No client can change the cluster's settings yet, so the command names no `expected` version of them.
        self.propose(manager, actor, Command::SetLock { autolock: true, unlock_key, expected: None }).await?;
        self.propose(manager, actor, Command::ConfirmUnlockKey { epoch }).await?;
        Ok(v1::Confidential::new(key.text().expose().to_vec()))
    }

    /// Proposes a command through `manager`, and waits until it is applied or the node has to stop.
    pub async fn propose(&self, manager: &Manager, actor: &Actor, command: Command) -> Result<(), Refusal> {
        match self.unless_stopped(manager.proposer().propose(actor.clone(), command)).await? {
            Ok(_) => Ok(()),
            Err(error) => Err(Refusal::failure(error.to_string())),
        }
    }

    /// Stops and deletes a node whose creation has failed.
    pub async fn undo_creation(&mut self) {
        self.stop_node().await;
        if let Err(error) = self.state_dir.wipe() {
            tracing::error!(%error, "the incomplete node could not be deleted; the next start retries");
        }
    }
}

/// Creates the keyring of a new cluster's first manager. With `autolock`, it is locked with a new unlock key from the
/// start, so that no key is ever on disk in plaintext.
fn first_keyring(
    manifest: &Manifest,
    master_key: &MasterKey,
    autolock: bool,
    environment: &DaemonEnvironment,
) -> Keyring {
    let random = &*environment.random;
    let now_ms = environment.clock.now_ms();
    let cluster_id = &manifest.cluster_id;
    let node_id = &manifest.node_id;
    if !autolock {
        return Keyring::create(random, cluster_id, node_id, master_key, now_ms);
    }
    let unlock_key = UnlockKey::generate(random);
    // Unlock keys are numbered by epoch. The first is the key that managers store unencrypted while autolock is off.
    let epoch = FIRST_UNLOCK_KEY_EPOCH + 1;
    // Unlike `create`, `join` takes the unlock key instead of generating one.
    let mut keyring = Keyring::join(random, cluster_id, node_id, master_key, &unlock_key, epoch, now_ms);
    keyring.set_autolock(true);
    keyring
}

/// Creates the keyring for a manager that is restored from a backup.
///
/// If the backup's `state` stores an unlock key that an operator has confirmed, the keyring uses that key, and autolock
/// is turned on if `state` requires it. Otherwise a new unlock key is generated.
pub fn restored_keyring(
    manifest: &Manifest,
    master_key: &MasterKey,
    state: &State,
    environment: &DaemonEnvironment,
) -> Result<Keyring, Report> {
    let random = &*environment.random;
    let now_ms = environment.clock.now_ms();
    let cluster_id = &manifest.cluster_id;
    let node_id = &manifest.node_id;
    let (epoch, Some(encrypted)) = state.keys().confirmed_unlock_key() else {
        return Ok(Keyring::create(random, cluster_id, node_id, master_key, now_ms));
    };
    let unlock_key = master_key.decrypt_unlock_key(cluster_id, epoch, encrypted).map_err(|error| to_report(&error))?;
    let mut keyring = Keyring::join(random, cluster_id, node_id, master_key, &unlock_key, epoch, now_ms);
    keyring.set_autolock(state.disks_need_unlock_key());
    Ok(keyring)
}

pub fn init_response(manifest: &Manifest, worker_token: &JoinToken) -> v1::InitResponse {
    v1::InitResponse {
        node_id: manifest.node_id.clone(),
        worker_token: Some(v1::Confidential::new(worker_token.text().expose().to_vec())),
        address: manifest.advertise.clone(),
        unlock_key: None,
    }
}

/// Validates the settings in `request`, and copies them to `cluster`. A setting of 0 keeps the default.
fn apply_settings(cluster: &mut Cluster, request: &v1::InitRequest) -> Result<(), Refusal> {
    if request.certificate_lifetime_ms != 0 {
        validate::certificate_lifetime(request.certificate_lifetime_ms)
            .map_err(|refusal| Refusal::invalid(refusal.to_string()))?;
        cluster.certificate_lifetime_ms = request.certificate_lifetime_ms;
    }
    if request.heartbeat_ms != 0 {
        validate::heartbeat(request.heartbeat_ms).map_err(|refusal| Refusal::invalid(refusal.to_string()))?;
        cluster.heartbeat_ms = request.heartbeat_ms;
    }
    if request.snapshot_every != 0 {
        validate::snapshot_every(request.snapshot_every).map_err(|refusal| Refusal::invalid(refusal.to_string()))?;
        cluster.snapshot_every = request.snapshot_every;
    }
    if request.task_history != 0 {
        cluster.task_history = request.task_history;
    }
    Ok(())
}
