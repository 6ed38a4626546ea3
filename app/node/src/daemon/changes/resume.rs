//! At the daemon's start, brings up the node that the state directory describes. If the last run was interrupted in the
//! middle of an init, join or leave, finishes or undoes that first.

use wardroom_report::Report;

use super::init::{Addresses, ListenPort};
use crate::daemon::member::Member;
use crate::daemon::start_node::DaemonEnvironment;
use crate::daemon::supervisor::{Node, Supervisor};
use crate::files::key_store::{self, OpenManagerKeys, StoredKeyring};
use crate::files::manifest::{Manifest, NO_RAFT_ID, NodeRole, Phase};
use crate::refusal::Refusal;
use crate::requests::NodeEvent;

impl Supervisor {
    /// Starts the node that is saved in the state directory, if there is one, and publishes the daemon's first status.
    pub async fn resume(&mut self) -> Result<(), Report> {
        if let Some(mut manifest) = Manifest::read(self.state_dir.dir())? {
            self.apply_advertise_option(&mut manifest)?;
            self.resume_phase(manifest).await?;
        }
        self.publish_status();
        Ok(())
    }

    /// Continues where the last run has stopped: starts the node, or cleans up after an interrupted change.
    async fn resume_phase(&mut self, manifest: Manifest) -> Result<(), Report> {
        match manifest.phase {
            // A half-created cluster is deleted, like a node that was in the middle of leaving.
            Phase::Founding | Phase::Leaving => {
                tracing::warn!("undoing a change that the last run did not finish");
                self.wipe_node(&manifest)?;
            }
            // The cluster admitted the node, but the daemon stopped before it saved the certificate. Remove only the
            // manifest and keep the private key, so that the cluster recognizes the node when it joins again.
            Phase::Joining if !self.has_saved_certificate(&manifest) => {
                tracing::warn!("this machine has not finished joining; repeat `wardroom swarm join`");
                Manifest::remove(self.state_dir.dir()).map_err(|error| self.state_dir_error(&error))?;
            }
            // `Refounding` is an interrupted `--force-new-cluster`, which `start_node` completes.
            Phase::Joining | Phase::Member | Phase::Refounding => self.start_node(manifest, None).await,
            Phase::Removed => {
                let reason = manifest.reason.clone();
                self.node = Node::Broken { manifest, reason };
                // The last run may have stopped before everything was erased.
                self.erase_removed_node();
            }
        }
        Ok(())
    }

    /// Puts the address from the daemon's `--advertise-addr` into the manifest, if that option was given. The manager
    /// reports the address to the cluster later.
    fn apply_advertise_option(&self, manifest: &mut Manifest) -> Result<(), Report> {
        let Some(advertise) = &self.advertise_option else { return Ok(()) };
        let port = ListenPort::from_manifest(manifest);
        let addresses = Addresses::resolve(&manifest.listen, advertise, port).map_err(|refusal| {
            Report::usage(refusal.text).hint("specify an address of this machine with --advertise-addr")
        })?;
        manifest.advertise = addresses.advertise.to_string();
        Ok(())
    }

    /// Whether the state directory contains a certificate for the node in `manifest`.
    pub fn has_saved_certificate(&self, manifest: &Manifest) -> bool {
        self.state_dir.read_certificate().is_ok_and(|(identity, _)| identity.node_id == manifest.node_id)
    }

    /// Starts the node that `manifest` describes. Without `keys`, a manager reads its keyring from disk.
    ///
    /// A manager or agent that fails to start is retried later. Any other error leaves the node in the state
    /// [`Node::Broken`]. Tasks from before the daemon's restart are then ended, unless an agent can take them over
    /// later.
    pub async fn start_node(&mut self, mut manifest: Manifest, keys: Option<OpenManagerKeys>) {
        if let Err(report) = self.try_start_node(&mut manifest, keys).await {
            let reason = format!("{}. Then start the daemon again", Refusal::from(report).text);
            tracing::error!(why = reason, "this node cannot run");
            self.environment.end_unadoptable_tasks(&manifest);
            self.node = Node::Broken { manifest, reason };
        }
    }

    /// Loads the node's identity and starts the node. A manager without `keys` reads its keyring from disk. If that is
    /// locked, the node waits for the unlock key instead of starting. Updates the role and the phase in `manifest`.
    async fn try_start_node(
        &mut self,
        manifest: &mut Manifest,
        mut keys: Option<OpenManagerKeys>,
    ) -> Result<(), Report> {
        let (identity, certificate) = self.state_dir.read_certificate()?;
        // Take the role from the certificate. After a crash during a promotion or demotion, the manifest may have the
        // wrong one.
        manifest.role = NodeRole::from_certificate_role(identity.role).unwrap_or(NodeRole::Worker);
        if manifest.role == NodeRole::Worker {
            manifest.raft_id = NO_RAFT_ID;
            keys = None;
        } else if keys.is_none() {
            keys = match self.load_keyring(manifest)? {
                // `reconcile` below requests the keys from the other managers.
                None => None,
                Some(StoredKeyring::Decrypted(keyring)) => Some(self.environment.open_keys(&self.state_dir, keyring)?),
                Some(StoredKeyring::Locked(file)) => {
                    self.enter_locked_state(manifest.clone(), certificate.not_after_ms, file);
                    return Ok(());
                }
            };
        }

        let tls = self.environment.load_identity(&self.state_dir, keys.as_ref())?;
        // The last run stopped in the middle of `--force-new-cluster`.
        if manifest.phase == Phase::Refounding {
            self.resume_force_new_cluster(manifest.clone(), tls, keys).await;
            return Ok(());
        }

        manifest.phase = Phase::Member;
        if manifest.role == NodeRole::Worker {
            self.wipe_leftover_manager_files().map_err(|error| self.state_dir_error(&error))?;
        }
        self.save_manifest_if_changed(manifest)?;
        let member = self.new_member(manifest.clone(), tls, keys);
        self.node = Node::Member(Box::new(member));
        // Reconciling starts the manager and the agent.
        self.reconcile().await;
        Ok(())
    }

    /// Reads the manager's keyring from disk. Returns `None` if the manager has not received its keys yet.
    pub fn load_keyring(&self, manifest: &Manifest) -> Result<Option<StoredKeyring>, Report> {
        let path = self.state_dir.keyring_path();
        if key_store::was_never_created(&path).map_err(|error| self.state_dir_error(&error))? {
            return Ok(None);
        }
        key_store::load(&path, &manifest.cluster_id, &manifest.node_id).map(Some)
    }

    /// Deletes the manager's files that an interrupted promotion or demotion has left on a worker.
    fn wipe_leftover_manager_files(&self) -> std::io::Result<()> {
        if self.state_dir.has_manager_files()? {
            self.state_dir.wipe_manager_files()?;
        }
        Ok(())
    }

    /// Saves the manifest unless the file already has this content, so that a node can also start on a full disk.
    fn save_manifest_if_changed(&self, manifest: &Manifest) -> Result<(), Report> {
        match Manifest::read(self.state_dir.dir()) {
            Ok(Some(saved)) if saved == *manifest => Ok(()),
            _ => self.state_dir.save_manifest(manifest),
        }
    }
}

/// Starts the node's agent. If that fails, the node reports the error in its status and tries again later. A manager
/// keeps running meanwhile.
pub fn start_agent(environment: &DaemonEnvironment, member: &mut Member) {
    match environment.start_agent(&member.manifest, &member.tls) {
        Ok(agent) => {
            member.agent_retry.reset();
            member.attach_agent(agent);
        }
        Err(report) => {
            tracing::error!(%report, "the agent of this node could not be started; retrying");
            member.agent_retry.last_error = Some(Refusal::from(report).text);
            let pause = member.agent_retry.record_failure();
            member.send_event_after(pause, NodeEvent::RetryDue);
        }
    }
}
