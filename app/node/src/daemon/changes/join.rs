//! Joins this machine to a cluster with a join token. The machine verifies the cluster by the hash of the root in the
//! token, then sends the token and a certificate request. The key is saved before the first attempt, so that a repeated
//! attempt is for the same node.

use std::time::Duration;

use wardroom_agent::manager_client::{self, CallFailure, Obstacle};
use wardroom_api::v1;
use wardroom_ca::{JoinTls, JoinToken, KeyRequest, NodeFiles};
use wardroom_keys::SecretBytes;
use wardroom_report::Report;

use super::init::{Addresses, GivenAddresses, ListenPort};
use crate::daemon::reconcile::managers_to_ask;
use crate::daemon::start_node::VERSION;
use crate::daemon::supervisor::{Node, Supervisor};
use crate::files::key_store::OpenManagerKeys;
use crate::files::manifest::{Manifest, NodeRole, Phase};
use crate::messages;
use crate::refusal::{Refusal, Reply};
use crate::reports::explain;

/// How long the `join` command waits for the node to become active. After that the node keeps trying in the background.
const ACTIVATION_TIMEOUT: Duration = Duration::from_secs(20);

impl Supervisor {
    pub async fn join(&mut self, request: v1::JoinRequest, reply: Reply<v1::JoinResponse>) {
        match self.enter_cluster(request).await {
            Ok(response) => {
                if let Node::Member(member) = &mut self.node {
                    member.wait(response, reply, ACTIVATION_TIMEOUT);
                }
            }
            Err(refusal) => self.answer(reply, Err(refusal)),
        }
    }

    async fn enter_cluster(&mut self, mut request: v1::JoinRequest) -> Result<v1::JoinResponse, Refusal> {
        let before = self.rejoining_node()?;
        if before.is_none() {
            self.home.check_empty()?;
        }
        let text = SecretBytes::new(request.token.take().map(|mut token| token.take()).unwrap_or_default());
        let token = JoinToken::parse(text.expose()).map_err(|error| Refusal::invalid(error.to_string()))?;
        if request.remotes.is_empty() {
            return Err(Refusal::invalid("no manager was specified: add the HOST:PORT of a manager"));
        }
        let (listen, address, key) = if let Some(manifest) = &before {
            let key = KeyRequest::with_key(self.own_files()?.key).map_err(|error| explain(&error))?;
            (manifest.listen.clone(), manifest.advertise.clone(), key)
        } else {
            let (listen, address) = addresses(&request.listen, &request.advertise, ListenPort::Free)?;
            (listen, address, self.home.joining_key(&*self.environment.random)?)
        };
        let message = v1::AdmitRequest {
            token: Some(v1::Confidential::new(text.expose().to_vec())),
            csr_pem: key.csr_pem.clone(),
            hostname: self.environment.hostname.clone(),
            address,
            availability: request.availability,
            runs_tasks: true,
            version: VERSION.to_owned(),
            identity: None,
        };
        let tls = JoinTls::new(token.pin(), self.environment.clock.clone());
        // A node that rejoins sends its certificate request only to its own cluster.
        let check = |root_pem: &str| if before.is_some() { self.check_own_cluster(root_pem) } else { Ok(()) };
        let admission = manager_client::join(&*self.environment.net, &tls, &request.remotes, &message, check);
        let answer = self.unless_stopped(admission).await?.map_err(|failure| match failure {
            CallFailure::Refused(status) => Refusal::from(status),
            CallFailure::Unanswered(Obstacle::Unproven | Obstacle::OtherRoot, reason) => Refusal::state(reason),
            other => {
                Refusal::unreachable(format!("{other}. Nothing was changed on this machine; repeat the same command"))
            }
        })?;
        drop((token, text, message));
        let files = NodeFiles {
            root_pem: answer.roots_pem.clone(),
            certificate_pem: answer.certificate_pem.clone(),
            key: key.key,
        };
        self.install_identity(before, files, answer, listen, &request.remotes).await
    }

    /// Allows to join on a machine without a node, and to rejoin on a node whose certificate has expired or is not
    /// valid yet.
    fn rejoining_node(&self) -> Result<Option<Manifest>, Refusal> {
        match &self.node {
            Node::None => Ok(None),
            Node::Member(member) if !member.tls.facts().is_valid_at(self.environment.clock.now_ms()) => {
                Ok(Some(member.manifest.clone()))
            }
            Node::Locked { .. } => {
                Err(Refusal::state(format!("{}, or leave its cluster with `--force`.", messages::UNLOCK_FIRST)))
            }
            _ => Err(Refusal::state(messages::ALREADY)),
        }
    }

    fn check_own_cluster(&self, root_pem: &str) -> Result<(), tonic::Status> {
        let tls = self.own_files().and_then(|files| self.environment.tls(&files));
        let is_own = tls.map_err(Refusal::from)?.trust(root_pem).is_ok();
        if is_own { Ok(()) } else { Err(Refusal::state(messages::ALREADY).into()) }
    }

    /// Saves the new identity and starts the node. The order of the steps allows the next start to finish or undo them.
    async fn install_identity(
        &mut self,
        before: Option<Manifest>,
        files: NodeFiles,
        answer: v1::AdmitResponse,
        listen: String,
        remotes: &[String],
    ) -> Result<v1::JoinResponse, Refusal> {
        let verified = self.environment.tls(&files)?.identity();
        let role = NodeRole::of(verified.role);
        let is_ours = verified.node_id == answer.node_id && verified.cluster_id == answer.cluster_id;
        let Some(role) = role.filter(|_| is_ours) else {
            return Err(Refusal::failure(format!(
                "a manager sent a certificate for {verified}, which is not this node"
            )));
        };
        let phase = if before.is_some() { Phase::Member } else { Phase::Joining };
        let manifest = Manifest {
            raft_id: answer.raft_id,
            listen,
            advertise: answer.address,
            managers: managers_to_ask(&answer.managers, remotes),
            ..Manifest::new(phase, answer.cluster_id, answer.node_id, role)
        };
        let mut keys = None;
        if let Some(before) = &before {
            keys = self.stop_node().await;
            if before.raft_id != manifest.raft_id || role == NodeRole::Worker {
                keys = None; // they belong to a Raft member that was removed
            }
        }
        if let Err(report) = self.write_down(before.as_ref(), &manifest, &files, keys.as_ref()) {
            let refusal = Refusal::from(report);
            if before.is_some() || self.is_saved(&manifest) {
                let why = format!("{}. Then start the daemon again, or run `wardroom swarm leave`", refusal.text);
                self.node = Node::Broken { manifest, why };
            }
            return Err(refusal);
        }
        let response = v1::JoinResponse { node_id: manifest.node_id.clone(), role: v1::Role::from(role).into() };
        tracing::info!(cluster = manifest.cluster_id, node = manifest.node_id, ?role, "this node was admitted");
        self.run_node(manifest, keys).await;
        match &self.node {
            Node::Member(_) => Ok(response),
            Node::Locked { .. } => Err(Refusal::state(messages::LOCKED)),
            Node::Broken { why, .. } => Err(Refusal::state(why.clone())),
            Node::None => Err(Refusal::state(messages::NOT_PART)),
        }
    }

    /// Saves the node. After an error, the files on disk may still describe a valid node: the one that rejoined, or the
    /// new one if its certificate was saved.
    pub fn write_down(
        &self,
        before: Option<&Manifest>,
        manifest: &Manifest,
        files: &NodeFiles,
        keys: Option<&OpenManagerKeys>,
    ) -> Result<(), Report> {
        if before.is_some_and(|before| before.raft_id != manifest.raft_id) {
            // The node was removed from Raft while it was away. Its old log belongs to another Raft id, so it is
            // deleted.
            self.home.wipe_store().map_err(|error| self.cannot_use(&error))?;
        }
        self.home.save(manifest)?;
        self.home.save_files(files, keys)
    }

    fn own_files(&self) -> Result<NodeFiles, Report> {
        let keys = match &self.node {
            Node::Member(member) => member.keys.as_ref(),
            _ => None,
        };
        self.home.files(keys)
    }
}

/// Returns the address at which this machine listens, and the one for the managers. Without a host in the latter, they
/// use the one that they see.
fn addresses(listen: &str, advertise: &str, port: ListenPort) -> Result<(String, String), Refusal> {
    let GivenAddresses { listen, advertise, .. } = Addresses::given(listen, advertise, port)?;
    let address = advertise.map_or_else(|| format!(":{}", listen.port()), |address| address.to_string());
    Ok((listen.to_string(), address))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    #[test]
    fn the_advertise_address_is_given_or_detected_by_the_managers() {
        let address =
            |listen, advertise| addresses(listen, advertise, ListenPort::Current(2377)).map(|(_, address)| address);
        assert_eq!(address("", "").unwrap(), ":2377", "the managers see where the call comes from");
        assert_eq!(address("0.0.0.0:4000", "").unwrap(), ":4000");
        assert_eq!(address("127.0.0.2:4000", "").unwrap(), "127.0.0.2:4000");
        assert_eq!(address("0.0.0.0:4000", "192.0.2.9").unwrap(), "192.0.2.9:4000");
        assert!(address("", "0.0.0.0").is_err());
    }
}
