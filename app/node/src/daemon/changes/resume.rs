//! Resumes the node that the state directory describes, or undoes an unfinished step.

use wardroom_report::Report;

use super::init::{Addresses, ListenPort};
use crate::daemon::member::Member;
use crate::daemon::start_node::DaemonEnvironment;
use crate::daemon::supervisor::{Node, Supervisor};
use crate::files::key_store::{self, OpenManagerKeys, StoredKeyring};
use crate::files::manifest::{Manifest, NodeRole, Phase};
use crate::refusal::Refusal;

impl Supervisor {
    /// Reads the manifest, and resumes, finishes or undoes what it describes.
    pub async fn begin(&mut self) -> Result<(), Report> {
        if let Some(mut manifest) = Manifest::read(self.home.dir())? {
            self.move_address(&mut manifest)?;
            match manifest.phase {
                Phase::Founding | Phase::Leaving => {
                    tracing::warn!("undoing a change that the last run did not finish");
                    self.wipe(&manifest)?;
                }
                // The cluster has admitted the node, but its certificate was not saved. The key stays, so that the next
                // join request is for the same node.
                Phase::Joining if !self.is_saved(&manifest) => {
                    tracing::warn!("this machine has not finished joining; repeat `wardroom swarm join`");
                    Manifest::remove(self.home.dir()).map_err(|error| self.cannot_use(&error))?;
                }
                Phase::Joining | Phase::Member | Phase::Refounding => self.run_node(manifest, None).await,
                Phase::Removed => {
                    let why = manifest.reason.clone();
                    self.node = Node::Broken { manifest, why };
                    // The last run may have stopped before everything was erased.
                    self.erase_removed();
                }
            }
        }
        self.publish();
        Ok(())
    }

    /// Sets the new advertise address, if the administrator has given one. The manager reports it to the cluster.
    fn move_address(&self, manifest: &mut Manifest) -> Result<(), Report> {
        let Some(given) = &self.advertise else { return Ok(()) };
        let moved = Addresses::resolve(&manifest.listen, given, ListenPort::of(manifest)).map_err(|refusal| {
            Report::usage(refusal.text).hint("specify an address of this machine with --advertise-addr")
        })?;
        manifest.advertise = moved.advertise.to_string();
        Ok(())
    }

    /// Whether the certificate of the manifest's node is on disk.
    pub fn is_saved(&self, manifest: &Manifest) -> bool {
        let certificate = self.home.certificate();
        certificate.is_ok_and(|(identity, _)| identity.node_id == manifest.node_id)
    }

    /// Starts the node of a manifest, or waits for the unlock key if there are neither `keys` nor open ones on the
    /// disk. A manager or agent that does not start is retried; other errors stop the node.
    pub async fn run_node(&mut self, mut manifest: Manifest, keys: Option<OpenManagerKeys>) {
        if let Err(report) = self.try_to_run(&mut manifest, keys).await {
            let why = format!("{}. Then start the daemon again", Refusal::from(report).text.trim_end_matches('.'));
            tracing::error!(why, "this node cannot run");
            self.environment.keep_tasks(&manifest);
            self.node = Node::Broken { manifest, why };
        }
    }

    async fn try_to_run(&mut self, manifest: &mut Manifest, mut keys: Option<OpenManagerKeys>) -> Result<(), Report> {
        let (identity, facts) = self.home.certificate()?;
        // The certificate determines the role, because the manifest may be one step ahead or behind.
        manifest.role = NodeRole::of(identity.role).unwrap_or(NodeRole::Worker);
        if manifest.role == NodeRole::Worker {
            manifest.raft_id = 0;
            keys = None;
        } else if keys.is_none() {
            keys = match self.find_keys(manifest)? {
                None => None,
                Some(StoredKeyring::Open(keyring)) => Some(self.environment.open_keys(&self.home, keyring)?),
                Some(StoredKeyring::Locked(file)) => {
                    self.wait_for_key(manifest.clone(), facts.not_after_ms, file);
                    return Ok(());
                }
            };
        }
        let tls = self.environment.identity(&self.home, keys.as_ref())?;
        if manifest.phase == Phase::Refounding {
            self.finish_refounding(manifest.clone(), tls, keys).await;
            return Ok(());
        }
        manifest.phase = Phase::Member;
        self.settle(manifest)?;
        self.node = Node::Member(Box::new(self.member(manifest.clone(), tls, keys)));
        // Starts the manager and the agent.
        self.reconcile().await;
        Ok(())
    }

    /// Reads the keyring on this disk. `None` if the manager has none yet.
    pub fn find_keys(&self, manifest: &Manifest) -> Result<Option<StoredKeyring>, Report> {
        let path = self.home.keyring();
        if key_store::is_missing(&path).map_err(|error| self.cannot_use(&error))? {
            return Ok(None);
        }
        key_store::inspect(&path, &manifest.cluster_id, &manifest.node_id).map(Some)
    }

    /// Writes the manifest if it has changed, and deletes a manager's files if the node is a worker. Without a change,
    /// the node also starts on a full disk.
    fn settle(&self, manifest: &Manifest) -> Result<(), Report> {
        let wipe = || if self.home.has_store()? { self.home.wipe_store() } else { Ok(()) };
        if manifest.role == NodeRole::Worker {
            wipe().map_err(|error| self.cannot_use(&error))?;
        }
        let is_saved = Manifest::read(self.home.dir()).is_ok_and(|saved| saved.as_ref() == Some(manifest));
        if is_saved { Ok(()) } else { self.home.save(manifest) }
    }
}

/// Without an agent, a worker reports an error, while a manager continues to run.
pub fn start_agent(environment: &DaemonEnvironment, member: &mut Member) {
    match environment.start_agent(&member.manifest, &member.tls) {
        Ok(agent) => {
            member.agent_starting.succeeded();
            member.watch_agent(agent);
        }
        Err(report) => {
            tracing::error!(%report, "the agent of this node could not be started; retrying");
            member.agent_starting.last_error = Some(Refusal::from(report).text);
            member.retry_later(|member| &mut member.agent_starting);
        }
    }
}
