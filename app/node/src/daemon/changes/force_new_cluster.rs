//! Recovers a cluster with a single manager: either a surviving manager, which keeps its whole state, or this machine,
//! which restores a backup.

use std::time::Duration;

use futures_util::future::join_all;
use wardroom_api::v1;
use wardroom_ca::{JoinToken, NodeTls};
use wardroom_keys::{MasterKey, Random, SecretBytes};
use wardroom_manager::backup::{self, BackupKey, DecryptedBackup};
use wardroom_manager::issuer::Issuer;
use wardroom_manager::state::State;
use wardroom_manager::state::command::{Actor, Command};
use wardroom_manager::state::model::node::{Node as StateNode, Role};
use wardroom_manager::{Manager, NewClusterSource, decrypt_root, force_new_cluster};

use super::init::{Addresses, ListenPort, init_response, restored_keyring};
use super::resume::start_agent;
use crate::daemon::member::Member;
use crate::daemon::reconcile::manager_addresses;
use crate::daemon::self_test::probe_manager;
use crate::daemon::supervisor::{Node, Supervisor, stop_agent};
use crate::files::key_store::OpenManagerKeys;
use crate::files::manifest::{Manifest, NO_RAFT_ID, NodeRole, Phase};
use crate::initial_state::{random_id, system_actor};
use crate::messages;
use crate::refusal::Refusal;
use crate::reports::to_report;
use crate::requests::Restore;

/// How long to wait for the sole manager of a recovered cluster to elect itself as leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct OtherManagers {
    /// The addresses of those that respond.
    pub(super) running: Vec<String>,
    total: usize,
}

impl Supervisor {
    /// Implements `wardroom swarm init --force-new-cluster` on a manager.
    ///
    /// The intent is saved in the manifest first. If the daemon crashes halfway, its next start completes the change,
    /// because there is no way back to the old cluster.
    pub async fn force_new_cluster(
        &mut self,
        request: &v1::InitRequest,
        actor: &Actor,
    ) -> Result<v1::InitResponse, Refusal> {
        let member = self.require_member()?;
        let is_manager_with_data = member.manifest.role == NodeRole::Manager
            && self.state_dir.has_manager_files().map_err(|error| self.state_dir_error(&error))?;
        if !is_manager_with_data {
            return Err(Refusal::wrong_state(format!(
                "{} Only a manager can keep its cluster with --force-new-cluster.",
                messages::WORKER_IS_NOT_MANAGER
            )));
        }

        // An interrupted attempt has to be finished, whoever has returned since.
        if member.manifest.phase != Phase::Refounding {
            let OtherManagers { running, total } = self.find_other_managers(member).await;
            if !running.is_empty() && 2 * (running.len() + 1) > total + 1 {
                return Err(Refusal::wrong_state(messages::majority_is_running(&running)));
            }
        }

        let mut manifest = member.manifest.clone();
        if !request.listen.is_empty() || !request.advertise.is_empty() {
            let listen = if request.listen.is_empty() { &manifest.listen } else { &request.listen };
            let addresses = Addresses::resolve(listen, &request.advertise, ListenPort::from_manifest(&manifest))?;
            manifest.listen = addresses.listen.to_string();
            manifest.advertise = addresses.advertise.to_string();
        }
        manifest.phase = Phase::Refounding;
        manifest.managers = vec![manifest.advertise.clone()];
        self.state_dir.save_manifest(&manifest)?;

        self.continue_as_only_manager(manifest, actor).await?;
        Ok(init_response(&self.require_member()?.manifest, &self.worker_token()?))
    }

    /// Asks the other managers directly, because this node's own manager may be damaged.
    pub(super) async fn find_other_managers(&self, member: &Member) -> OtherManagers {
        let mut addresses = manager_addresses(member);
        addresses.retain(|address| *address != member.manifest.advertise);
        let total = addresses.len();
        let probes = addresses.into_iter().map(|address| probe_manager(&*self.environment.net, &member.tls, address));
        let contacts = join_all(probes).await.into_iter().filter(|contact| contact.problem.is_empty());
        OtherManagers { running: contacts.map(|contact| contact.address).collect(), total }
    }

    /// Finishes a `--force-new-cluster` that was interrupted. If that fails, the next start or a repeated command tries
    /// again.
    pub async fn resume_force_new_cluster(&mut self, manifest: Manifest, tls: NodeTls, keys: Option<OpenManagerKeys>) {
        tracing::warn!("finishing an interrupted --force-new-cluster");
        let mut member = self.new_member(manifest.clone(), tls, keys);
        start_agent(&self.environment, &mut member);
        self.node = Node::Member(Box::new(member));
        if let Err(refusal) = self.continue_as_only_manager(manifest, &system_actor()).await {
            tracing::error!(%refusal, "--force-new-cluster has failed");
        }
    }

    /// Stops this node's manager, and starts it again as the only manager of its cluster, at the addresses in
    /// `manifest`. The agent keeps running unless the advertised address changes, because tasks need no manager.
    async fn continue_as_only_manager(&mut self, manifest: Manifest, actor: &Actor) -> Result<(), Refusal> {
        self.stop_manager().await;
        let Node::Member(member) = &mut self.node else {
            return Err(Refusal::wrong_state(messages::NOT_IN_CLUSTER));
        };
        if member.manifest.advertise != manifest.advertise {
            // The agent only knows manager addresses that no longer work. Stop it, so that `activate_cluster` starts it
            // again with the new address.
            stop_agent(member).await;
        }
        member.manifest = manifest.clone();

        let result = self.start_from_own_log(&manifest, actor).await;
        let Node::Member(member) = &mut self.node else {
            return Err(Refusal::wrong_state(messages::NOT_IN_CLUSTER));
        };
        if let Err(refusal) = result {
            // Show the error in the node's status too, until the command is repeated.
            let error = format!("{refusal}. Repeat `wardroom swarm init --force-new-cluster`.");
            member.manager_retry.last_error = Some(error);
            return Err(refusal);
        }
        self.activate_cluster(manifest)
    }

    /// Rewrites the stopped manager's Raft data so that it is the only member, and starts the manager again. Then
    /// removes the other managers from the replicated state.
    async fn start_from_own_log(&mut self, manifest: &Manifest, actor: &Actor) -> Result<(), Refusal> {
        let keys = self.require_keys()?;
        let config = self.environment.manager_config(manifest);
        let dependencies = self.environment.dependencies(&self.state_dir)?;
        force_new_cluster(&config, keys.keyring(), &dependencies, NewClusterSource::Survivor)
            .await
            .map_err(|error| to_report(&error))?;

        let tls = self.require_member()?.tls.clone();
        let manager = self.environment.start_manager(&self.state_dir, manifest, &keys, &tls).await?;
        self.register_manager(manager.clone());
        self.remove_other_managers(&manager, manifest, actor).await
    }

    /// Waits until `manager` is the leader, then removes all other managers from the replicated state.
    async fn remove_other_managers(
        &self,
        manager: &Manager,
        manifest: &Manifest,
        actor: &Actor,
    ) -> Result<(), Refusal> {
        if !self.unless_stopped(becomes_leader_in_time(manager)).await? {
            return Err(Refusal::failure(format!(
                "the manager has not become leader within {} s: see its log",
                ELECTION_TIMEOUT.as_secs()
            )));
        }

        // If the state already has an entry for this node, update it and keep the rest, such as its labels. After a
        // restore from a backup, this machine is a new node and has no entry yet.
        let own_record = self.own_node_record(manifest)?;
        let node = match manager.replica().read(|state: &State| state.nodes().get(&own_record.id).cloned()) {
            Some(existing_record) => StateNode {
                role: own_record.role,
                desired_role: own_record.desired_role,
                raft_id: own_record.raft_id,
                address: own_record.address,
                certificate: own_record.certificate,
                ..existing_record
            },
            None => own_record,
        };
        self.propose(manager, actor, Command::ForceNewCluster { node }).await
    }

    fn require_keys(&self) -> Result<OpenManagerKeys, Refusal> {
        self.require_member()?.keys.clone().ok_or_else(|| {
            Refusal::failure(
                "this manager has no keyring: restore its state directory, or restore a backup of the cluster",
            )
        })
    }

    /// Reads the workers' join token from the replicated state, and decrypts it.
    fn worker_token(&self) -> Result<JoinToken, Refusal> {
        let Some(manager) = &self.require_member()?.manager else {
            return Err(Refusal::wrong_state(messages::NOT_READY));
        };
        let Some(cluster) = manager.replica().read(|state| state.cluster().cloned()) else {
            return Err(Refusal::failure("this manager has no cluster state"));
        };
        let root = manager.root(&cluster).map_err(|error| to_report(&error))?;

        let encrypted_secret = &cluster.token(Role::Worker).encrypted_secret;
        let secret = self
            .require_keys()?
            .keyring()
            .master_key()
            .decrypt_join_secret(cluster.id.as_str(), Role::Worker.as_str(), encrypted_secret)
            .map_err(|error| to_report(&error))?;
        JoinToken::from_parts(root.certificate_der(), secret).map_err(|error| Refusal::failure(error.to_string()))
    }

    /// Implements `wardroom backup restore`: creates a cluster from a backup, with this machine as its only manager. If
    /// that fails, or the daemon crashes before it is finished, everything that was written is deleted.
    pub async fn restore(&mut self, restore: Restore, actor: &Actor) -> Result<v1::RestoreResponse, Refusal> {
        if matches!(self.node, Node::Locked { .. }) {
            return Err(Refusal::wrong_state(format!(
                "{}, or leave its cluster with `--force`.",
                messages::UNLOCK_FIRST
            )));
        }
        if !matches!(self.node, Node::None) {
            return Err(Refusal::wrong_state(messages::RESTORE_ELSEWHERE));
        }
        self.state_dir.check_empty()?;
        let addresses = Addresses::resolve(&restore.head.listen, &restore.head.advertise, ListenPort::ChooseFree)?;

        let key = backup_key(restore.head)?;
        let file = restore.file;
        // Decrypting with a passphrase takes about a second, so it runs on a separate thread.
        let decryption = tokio::task::spawn_blocking(move || backup::read(&file, &key));
        let backup = match self.unless_stopped(decryption).await? {
            Ok(Ok(backup)) => backup,
            Ok(Err(error)) => return Err(Refusal::invalid(error.to_string())),
            Err(panic) => return Err(Refusal::failure(format!("the backup could not be read: {panic}"))),
        };

        let result = self.create_from_backup(backup, &addresses, actor).await;
        if result.is_err() {
            self.undo_creation().await;
        }
        result
    }

    /// Writes the state of a decrypted backup to disk, and starts this machine as the cluster's only manager. The node
    /// gets a new id, and a certificate from the cluster's own root.
    async fn create_from_backup(
        &mut self,
        backup: DecryptedBackup,
        addresses: &Addresses,
        actor: &Actor,
    ) -> Result<v1::RestoreResponse, Refusal> {
        let environment = self.environment.clone();
        let random = &*environment.random;
        let raft_id = unused_raft_id(&backup.state, random);
        let manifest = addresses.first_manager_manifest(backup.cluster_id.clone(), random_id(random), raft_id);
        let Some(cluster) = backup.state.cluster().cloned() else {
            return Err(unusable_backup_error("the backup contains no cluster"));
        };
        let Some(master_key) = MasterKey::from_bytes(&backup.master_key) else {
            return Err(unusable_backup_error("the backup has no master key"));
        };
        let issuer = Issuer::new(decrypt_root(&master_key, &cluster).map_err(|error| to_report(&error))?, &cluster);
        self.check_takes_no_live_address(&backup.state, &manifest, &issuer).await?;
        let response = v1::RestoreResponse {
            node_id: manifest.node_id.clone(),
            index: backup.index,
            secrets: backup.state.secrets().len() as u64,
            address: manifest.advertise.clone(),
            backup_at_ms: backup.created_at_ms,
            operators: backup.state.operators().values().map(|operator| operator.name.clone()).collect(),
            autolock: cluster.autolock,
        };

        self.state_dir.save_manifest(&manifest)?;
        let keyring = restored_keyring(&manifest, &master_key, &backup.state, &environment)?;
        let keys = environment.create_keys(&self.state_dir, keyring)?;
        let config = environment.manager_config(&manifest);
        let dependencies = environment.dependencies(&self.state_dir)?;
        let source = NewClusterSource::State(Box::new(backup.state));
        force_new_cluster(&config, keys.keyring(), &dependencies, source).await.map_err(|error| to_report(&error))?;

        let manager = self.start_first_manager(&manifest, &keys, &issuer).await?;
        self.remove_other_managers(&manager, &manifest, actor).await?;
        tracing::warn!(cluster = manifest.cluster_id, index = response.index, "a cluster was restored from a backup");
        self.activate_cluster(manifest)?;
        Ok(response)
    }

    /// Refuses a restore at the address of one of the backup's managers while another of them runs. The workers of the
    /// running cluster would connect to the restored one, and get its outdated values.
    async fn check_takes_no_live_address(
        &self,
        backup: &State,
        manifest: &Manifest,
        issuer: &Issuer,
    ) -> Result<(), Refusal> {
        let (replaced, others): (Vec<_>, Vec<_>) = backup.managers().partition(|old| old.address == manifest.advertise);
        if replaced.is_empty() {
            return Ok(());
        }
        let environment = &self.environment;
        let (files, _) = issuer
            .issue(&manifest.node_id, wardroom_ca::Role::Manager, environment.clock.now_ms(), &*environment.random)
            .map_err(|error| to_report(&error))?;
        let tls = environment.tls(&files)?;
        let probes = others.iter().map(|old| probe_manager(&*environment.net, &tls, old.address.clone()));
        let contacts = join_all(probes).await.into_iter().zip(&others);
        let running: Vec<String> = contacts
            .filter(|(contact, _)| contact.problem.is_empty())
            .map(|(_, old)| format!("{} at {}", old.hostname, old.address))
            .collect();
        if running.is_empty() { Ok(()) } else { Err(Refusal::wrong_state(messages::old_managers_running(&running))) }
    }
}

/// Waits until `manager` is the leader. Returns `false` after a timeout, or if the manager stops.
async fn becomes_leader_in_time(manager: &Manager) -> bool {
    let mut leadership = manager.leadership();
    let elected = leadership.wait_for(|leadership| leadership.leads_here);
    matches!(tokio::time::timeout(ELECTION_TIMEOUT, elected).await, Ok(Ok(_)))
}

/// Picks a random Raft id that the cluster has never used.
fn unused_raft_id(state: &State, random: &dyn Random) -> u64 {
    loop {
        let raft_id = random.next_u64();
        if raft_id != NO_RAFT_ID && !state.raft_id_used(raft_id) {
            return raft_id;
        }
    }
}

fn unusable_backup_error(problem: &str) -> Refusal {
    Refusal::failure(format!("{problem}: use another backup"))
}

/// Returns the passphrase or the private key of the `age` tool (an identity) that decrypts the backup. `head`, the
/// options of the restore request, must contain exactly one of them.
fn backup_key(mut head: v1::RestoreHead) -> Result<BackupKey, Refusal> {
    let passphrase = head.passphrase.take().map(|mut passphrase| SecretBytes::new(passphrase.take()));
    let identity = head.identity.take().map(|mut identity| SecretBytes::new(identity.take()));
    match (passphrase, identity) {
        (Some(passphrase), None) => Ok(BackupKey::Passphrase(passphrase)),
        (None, Some(identity)) => Ok(BackupKey::Identity(identity)),
        _ => Err(Refusal::invalid("specify either the backup's passphrase or the identity that decrypts it")),
    }
}
