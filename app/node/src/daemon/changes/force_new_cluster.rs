//! Continues a cluster with one manager: a surviving one, which keeps its whole state, or this machine with a backup.

use std::time::Duration;

use wardroom_api::v1;
use wardroom_ca::{JoinToken, NodeTls};
use wardroom_keys::{MasterKey, SecretBytes};
use wardroom_manager::backup::{self, BackupKey, Opened};
use wardroom_manager::issuer::Issuer;
use wardroom_manager::state::State;
use wardroom_manager::state::command::{Actor, Command};
use wardroom_manager::state::model::node::{Node as StateNode, Role};
use wardroom_manager::{Manager, NewClusterSource, force_new_cluster, open_root};
use wardroom_report::Report;

use super::init::{Addresses, ListenPort, response, restored_keyring};
use super::resume::start_agent;
use crate::daemon::supervisor::{Node, Supervisor, stop_agent};
use crate::files::key_store::OpenManagerKeys;
use crate::files::manifest::{Manifest, NodeRole, Phase};
use crate::initial_state::{id, system};
use crate::messages;
use crate::refusal::Refusal;
use crate::reports::explain;
use crate::requests::Restore;

const ELECTION: Duration = Duration::from_secs(30);

impl Supervisor {
    /// Implements `wardroom swarm init --force-new-cluster` on a manager. An interrupted attempt is finished by the
    /// next start, because the old cluster cannot continue.
    pub async fn force_new_cluster(
        &mut self,
        request: &v1::InitRequest,
        actor: &Actor,
    ) -> Result<v1::InitResponse, Refusal> {
        let member = self.joined()?;
        if member.manifest.role != NodeRole::Manager || !self.home.has_store().map_err(|e| self.cannot_use(&e))? {
            return Err(Refusal::state(format!(
                "{} Only a manager can keep its cluster with --force-new-cluster.",
                messages::WORKER
            )));
        }
        let mut manifest = member.manifest.clone();
        if !request.listen.is_empty() || !request.advertise.is_empty() {
            let listen = if request.listen.is_empty() { &manifest.listen } else { &request.listen };
            let moved = Addresses::resolve(listen, &request.advertise, ListenPort::of(&manifest))?;
            manifest.listen = moved.listen.to_string();
            manifest.advertise = moved.advertise.to_string();
        }
        manifest.phase = Phase::Refounding;
        manifest.managers = vec![manifest.advertise.clone()];
        self.home.save(&manifest)?;
        self.refound_here(manifest, actor).await?;
        Ok(response(&self.joined()?.manifest, &self.worker_token()?))
    }

    /// Finishes an interrupted attempt. If that fails, the next start or a repeated command tries again.
    pub async fn finish_refounding(&mut self, manifest: Manifest, tls: NodeTls, keys: Option<OpenManagerKeys>) {
        tracing::warn!("finishing an interrupted --force-new-cluster");
        let mut member = self.member(manifest.clone(), tls, keys);
        start_agent(&self.environment, &mut member);
        self.node = Node::Member(Box::new(member));
        if let Err(refusal) = self.refound_here(manifest, &system()).await {
            tracing::error!(%refusal, "--force-new-cluster has failed");
        }
    }

    /// The agent keeps running, because tasks need no manager. It is restarted only if the address changes.
    async fn refound_here(&mut self, manifest: Manifest, actor: &Actor) -> Result<(), Refusal> {
        self.stop_manager().await;
        let Node::Member(member) = &mut self.node else {
            return Err(Refusal::state(messages::NOT_PART));
        };
        if member.manifest.advertise != manifest.advertise {
            // All managers that the agent knows are lost. It restarts with the new address.
            stop_agent(member).await;
        }
        member.manifest = manifest.clone();
        let done = self.restart_as_only_manager(&manifest, actor).await;
        let Node::Member(member) = &mut self.node else {
            return Err(Refusal::state(messages::NOT_PART));
        };
        if let Err(refusal) = done {
            let why = format!("{refusal}. Repeat `wardroom swarm init --force-new-cluster`.");
            member.starting.last_error = Some(why);
            return Err(refusal);
        }
        self.complete(manifest)
    }

    async fn restart_as_only_manager(&mut self, manifest: &Manifest, actor: &Actor) -> Result<(), Refusal> {
        let keys = self.keys()?;
        let config = self.environment.manager_config(manifest);
        let dependencies = self.environment.dependencies(&self.home)?;
        let refounded = force_new_cluster(&config, keys.ring(), &dependencies, NewClusterSource::Survivor).await;
        refounded.map_err(|error| explain(&error))?;
        let tls = self.joined()?.tls.clone();
        let manager = self.environment.start_manager(&self.home, manifest, &keys, &tls).await?;
        self.take_manager(manager.clone());
        self.become_only_manager(&manager, manifest, actor).await
    }

    /// Waits until the manager leads, then removes all other managers from the state.
    pub async fn become_only_manager(
        &self,
        manager: &Manager,
        manifest: &Manifest,
        actor: &Actor,
    ) -> Result<(), Refusal> {
        let mut leadership = manager.leadership();
        let led = self
            .unless_stopped(async {
                let leads = leadership.wait_for(|leadership| leadership.mine);
                matches!(tokio::time::timeout(ELECTION, leads).await, Ok(Ok(_)))
            })
            .await?;
        if !led {
            return Err(Refusal::failure(format!(
                "the manager has not become leader within {} s: see its log",
                ELECTION.as_secs()
            )));
        }
        // The state may know the node, or not, after a restore on another machine.
        let own = self.own_node(manifest)?;
        let node = match manager.replica().read(|state: &State| state.nodes().get(&own.id).cloned()) {
            Some(known) => StateNode {
                role: own.role,
                desired_role: own.desired_role,
                raft_id: own.raft_id,
                address: own.address,
                certificate: own.certificate,
                ..known
            },
            None => own,
        };
        let command = Command::ForceNewCluster { node };
        let proposed = self.unless_stopped(manager.proposer().propose(actor.clone(), command)).await?;
        proposed.map(|_| ()).map_err(|error| Refusal::failure(error.to_string()))
    }

    fn keys(&self) -> Result<OpenManagerKeys, Refusal> {
        self.joined()?.keys.clone().ok_or_else(|| {
            Refusal::failure(
                "this manager has no keyring: restore its state directory, or restore a backup of the cluster",
            )
        })
    }

    fn worker_token(&self) -> Result<JoinToken, Refusal> {
        let manager = self.joined()?.manager.as_ref().ok_or_else(|| Refusal::state(messages::NOT_READY))?;
        let cluster = manager.replica().read(|state| state.cluster().cloned());
        let cluster = cluster.ok_or_else(|| Report::failure("this manager has no cluster state"))?;
        let root = manager.root(&cluster).map_err(|error| explain(&error))?;
        let role = Role::Worker.as_str();
        let encrypted = &cluster.token(Role::Worker).encrypted_secret;
        let secret = self.keys()?.ring().master_key().decrypt_join_secret(cluster.id.as_str(), role, encrypted);
        let secret = secret.map_err(|error| explain(&error))?;
        JoinToken::from_parts(root.certificate_der(), secret).map_err(|error| Refusal::failure(error.to_string()))
    }

    /// Creates a cluster from a backup, with this machine as its only manager. It gets a new identity, issued by the
    /// cluster's own root. If the daemon crashes before the manager leads, the next start deletes everything.
    pub async fn restore(&mut self, restore: Restore, actor: &Actor) -> Result<v1::RestoreResponse, Refusal> {
        if matches!(self.node, Node::Locked { .. }) {
            return Err(Refusal::state(format!("{}, or leave its cluster with `--force`.", messages::UNLOCK_FIRST)));
        }
        if !matches!(self.node, Node::None) {
            return Err(Refusal::state(messages::RESTORE_ELSEWHERE));
        }
        self.home.check_empty()?;
        let addresses = Addresses::resolve(&restore.head.listen, &restore.head.advertise, ListenPort::Free)?;
        let key = key(restore.head)?;
        let file = restore.file;
        // Decrypting with a passphrase takes about a second, so it runs on a separate thread.
        let opening = tokio::task::spawn_blocking(move || backup::open(&file, &key));
        let opened = self.unless_stopped(opening).await?;
        let opened = opened.map_err(|panic| Refusal::failure(format!("the backup could not be read: {panic}")))?;
        let opened = opened.map_err(|error| Refusal::invalid(error.to_string()))?;
        let restored = self.begin_again(opened, &addresses, actor).await;
        if restored.is_err() {
            self.undo().await;
        }
        restored
    }

    async fn begin_again(
        &mut self,
        opened: Opened,
        addresses: &Addresses,
        actor: &Actor,
    ) -> Result<v1::RestoreResponse, Refusal> {
        let environment = self.environment.clone();
        let random = &*environment.random;
        let raft_id = loop {
            let drawn = random.next_u64();
            if drawn != 0 && !opened.state.raft_id_used(drawn) {
                break drawn;
            }
        };
        let manifest = addresses.only_manager(opened.cluster_id.clone(), id(random), raft_id);
        let broken = |what: &str| Report::failure(format!("{what}: use another backup"));
        let cluster = opened.state.cluster().cloned().ok_or_else(|| broken("the backup contains no cluster"))?;
        let master_key = MasterKey::from_bytes(&opened.master_key);
        let master_key = master_key.ok_or_else(|| broken("the backup has no sealing root"))?;
        let secrets = opened.state.secrets().len() as u64;
        let index = opened.index;
        let backup_at_ms = opened.created_at_ms;
        let operators = opened.state.operators().values().map(|operator| operator.name.clone()).collect();
        self.home.save(&manifest)?;
        let keyring = restored_keyring(&manifest, &master_key, &opened.state, &environment)?;
        let keys = environment.create_keys(&self.home, keyring)?;
        let config = environment.manager_config(&manifest);
        let dependencies = environment.dependencies(&self.home)?;
        let refounded =
            force_new_cluster(&config, keys.ring(), &dependencies, NewClusterSource::State(Box::new(opened.state)))
                .await;
        refounded.map_err(|error| explain(&error))?;
        let root = open_root(&master_key, &cluster).map_err(|error| explain(&error))?;
        let manager = self.first_manager(&manifest, &keys, &Issuer::new(root, &cluster)).await?;
        self.become_only_manager(&manager, &manifest, actor).await?;
        let response = v1::RestoreResponse {
            node_id: manifest.node_id.clone(),
            index,
            secrets,
            address: manifest.advertise.clone(),
            backup_at_ms,
            operators,
            autolock: cluster.autolock,
        };
        tracing::warn!(cluster = manifest.cluster_id, index, "a cluster was restored from a backup");
        self.complete(manifest)?;
        Ok(response)
    }
}

/// Returns the passphrase or the age identity. Exactly one of them must be given.
fn key(mut head: v1::RestoreHead) -> Result<BackupKey, Refusal> {
    let secret = |part: Option<v1::Confidential>| part.map(|mut part| SecretBytes::new(part.take()));
    match (secret(head.passphrase.take()), secret(head.identity.take())) {
        (Some(passphrase), None) => Ok(BackupKey::Passphrase(passphrase)),
        (None, Some(identity)) => Ok(BackupKey::Identity(identity)),
        _ => Err(Refusal::invalid("specify either the backup's passphrase or the identity that decrypts it")),
    }
}
