//! Joins this machine to a cluster with a join token.
//!
//! The token contains a hash of the cluster's root CA, by which the machine verifies the manager. It then sends the
//! token and a certificate request. Its private key is saved before the first attempt, so that the cluster recognizes a
//! retry as coming from the same node.

use std::time::Duration;

use wardroom_agent::manager_client::{self, CallFailure, Obstacle};
use wardroom_api::v1;
use wardroom_ca::{JoinTls, JoinToken, KeyRequest, NodeFiles};
use wardroom_keys::SecretBytes;
use wardroom_report::Report;

use super::init::{ListenPort, RequestedAddresses};
use super::renew::certified_role;
use crate::daemon::member::PendingJoin;
use crate::daemon::reconcile::merge_addresses;
use crate::daemon::start_node::VERSION;
use crate::daemon::supervisor::{Node, Supervisor};
use crate::files::key_store::OpenManagerKeys;
use crate::files::manifest::{Manifest, NodeRole, Phase};
use crate::messages;
use crate::refusal::{Refusal, Reply};
use crate::reports::to_report;
use crate::requests::NodeEvent;

/// How long the `join` command waits for the node to become active. After that the node keeps trying in the background.
const ACTIVATION_TIMEOUT: Duration = Duration::from_secs(20);

/// The addresses with which a machine joins.
struct JoinAddresses {
    listen: String,
    /// `host:port`, or only `:port`, in which case the managers use the host from which the request comes.
    advertise: String,
}

impl JoinAddresses {
    /// Resolves the values of `--listen-addr` and `--advertise-addr`. An empty value means that the option is missing.
    fn resolve(listen_arg: &str, advertise_arg: &str, port: ListenPort) -> Result<Self, Refusal> {
        let requested = RequestedAddresses::resolve(listen_arg, advertise_arg, port)?;
        let advertise = match requested.advertise {
            Some(address) => address.to_string(),
            // Given only a port, the managers use the host from which the join request comes.
            None => format!(":{}", requested.listen.port()),
        };
        Ok(Self { listen: requested.listen.to_string(), advertise })
    }
}

impl Supervisor {
    /// Implements `wardroom swarm join`. If the cluster admits the node, the reply is delayed until the node is active.
    pub async fn join(&mut self, request: v1::JoinRequest, reply: Reply<v1::JoinResponse>) {
        match self.enter_cluster(request).await {
            Ok(response) => {
                if let Node::Member(member) = &mut self.node {
                    member.pending_join = Some(PendingJoin { response, reply });
                    member.send_event_after(ACTIVATION_TIMEOUT, NodeEvent::JoinTimedOut);
                }
            }
            Err(refusal) => self.send_reply(reply, Err(refusal)),
        }
    }

    /// Asks a manager to admit this machine, then saves the certificate that it gets and starts the node.
    async fn enter_cluster(&mut self, mut request: v1::JoinRequest) -> Result<v1::JoinResponse, Refusal> {
        let old_manifest = self.check_can_join()?;
        let is_rejoin = old_manifest.is_some();
        if !is_rejoin {
            self.state_dir.check_empty()?;
        }
        let token_text = SecretBytes::new(request.token.take().unwrap_or_default().take());
        let token = JoinToken::parse(token_text.expose()).map_err(|error| Refusal::invalid(error.to_string()))?;
        if request.remotes.is_empty() {
            return Err(Refusal::invalid("no manager was specified: add the HOST:PORT of a manager"));
        }

        let (addresses, key_request) = self.addresses_and_key(&request, old_manifest.as_ref())?;
        let admit_request = v1::AdmitRequest {
            token: Some(v1::Confidential::new(token_text.expose().to_vec())),
            csr_pem: key_request.csr_pem.clone(),
            hostname: self.environment.hostname.clone(),
            address: addresses.advertise,
            availability: request.availability,
            runs_tasks: true,
            version: VERSION.to_owned(),
            // Only a runner in a CI job sends an identity token.
            identity: None,
        };
        let root_certificate_hash = token.pin();
        let tls = JoinTls::new(root_certificate_hash, self.environment.clock.clone());
        // A node that rejoins may only join the cluster that it already belongs to. `join` makes this check on the
        // manager's root certificate before it sends the token.
        let check_root = |root_pem: &str| if is_rejoin { self.check_own_cluster(root_pem) } else { Ok(()) };
        let call = manager_client::join(&*self.environment.net, &tls, &request.remotes, &admit_request, check_root);
        let admission = self.unless_stopped(call).await?.map_err(admission_error)?;
        // Erase all copies of the token from memory, now that it is no longer needed.
        drop((token, token_text, admit_request));

        let files = NodeFiles {
            root_pem: admission.roots_pem.clone(),
            certificate_pem: admission.certificate_pem.clone(),
            key: key_request.key,
        };
        self.install_identity(old_manifest, files, admission, addresses.listen, &request.remotes).await
    }

    /// Fails unless this machine may join a cluster.
    ///
    /// Returns `None` for a machine that is in no cluster. A node whose certificate has expired or is not valid yet may
    /// rejoin its cluster, and in that case its manifest is returned.
    fn check_can_join(&self) -> Result<Option<Manifest>, Refusal> {
        match &self.node {
            Node::None => Ok(None),
            Node::Member(member) if !member.tls.certificate_info().is_valid_at(self.environment.clock.now_ms()) => {
                Ok(Some(member.manifest.clone()))
            }
            Node::Locked { .. } => {
                Err(Refusal::wrong_state(format!("{}, or leave its cluster with `--force`.", messages::UNLOCK_FIRST)))
            }
            _ => Err(Refusal::wrong_state(messages::ALREADY_IN_CLUSTER)),
        }
    }

    /// Returns the addresses and the key with which this machine joins. A node that rejoins, and therefore has an
    /// `old_manifest`, keeps both.
    fn addresses_and_key(
        &self,
        request: &v1::JoinRequest,
        old_manifest: Option<&Manifest>,
    ) -> Result<(JoinAddresses, KeyRequest), Refusal> {
        if let Some(manifest) = old_manifest {
            let key_request = KeyRequest::with_key(self.load_own_files()?.key).map_err(|error| to_report(&error))?;
            let addresses = JoinAddresses { listen: manifest.listen.clone(), advertise: manifest.advertise.clone() };
            return Ok((addresses, key_request));
        }
        let addresses = JoinAddresses::resolve(&request.listen, &request.advertise, ListenPort::ChooseFree)?;
        let key_request = self.state_dir.joining_key(&*self.environment.random)?;
        Ok((addresses, key_request))
    }

    /// Checks that `root_pem` is a root certificate of the cluster that this node already belongs to.
    fn check_own_cluster(&self, root_pem: &str) -> Result<(), tonic::Status> {
        let files = self.load_own_files().map_err(Refusal::from)?;
        // `set_trusted_roots` refuses a root of another cluster. Call it on a throwaway TLS configuration, so that the
        // running node's trusted roots stay as they are.
        let tls = self.environment.tls(&files).map_err(Refusal::from)?;
        if tls.set_trusted_roots(root_pem).is_ok() {
            Ok(())
        } else {
            Err(Refusal::wrong_state(messages::ALREADY_IN_CLUSTER).into())
        }
    }

    /// Checks and saves the certificate that a manager has issued, and starts the node with it.
    ///
    /// `old_manifest` is set if the node is rejoining, in which case the running node is stopped first. If the daemon
    /// crashes before all files are saved, its next start either completes the join or undoes it. `remotes` are the
    /// managers' addresses that the user has specified.
    async fn install_identity(
        &mut self,
        old_manifest: Option<Manifest>,
        files: NodeFiles,
        admission: v1::AdmitResponse,
        listen: String,
        remotes: &[String],
    ) -> Result<v1::JoinResponse, Refusal> {
        let identity = self.environment.tls(&files)?.identity();
        let role = certified_role(&identity, &admission.cluster_id, &admission.node_id)?;
        // Only a new node is marked as joining, because only its join may be undone after a crash.
        let phase = if old_manifest.is_some() { Phase::Member } else { Phase::Joining };
        let manifest = Manifest {
            raft_id: admission.raft_id,
            listen,
            advertise: admission.address,
            managers: merge_addresses(&admission.managers, remotes),
            ..Manifest::new(phase, admission.cluster_id, admission.node_id, role)
        };

        let mut keys = None;
        if let Some(old_manifest) = &old_manifest {
            keys = self.stop_node().await;
            if old_manifest.raft_id != manifest.raft_id || role == NodeRole::Worker {
                // This node's earlier manager has been removed from Raft, so its keys are of no use any more.
                keys = None;
            }
        }

        if let Err(report) = self.save_admitted_node(old_manifest.as_ref(), &manifest, &files, keys.as_ref()) {
            let refusal = Refusal::from(report);
            // Once a certificate is on disk, the machine no longer counts as being outside of a cluster.
            let is_node_on_disk = old_manifest.is_some() || self.has_saved_certificate(&manifest);
            if is_node_on_disk {
                let reason = format!("{}. Then start the daemon again, or run `wardroom swarm leave`", refusal.text);
                self.node = Node::Broken { manifest, reason };
            }
            return Err(refusal);
        }

        let response = v1::JoinResponse { node_id: manifest.node_id.clone(), role: v1::Role::from(role).into() };
        tracing::info!(cluster = manifest.cluster_id, node = manifest.node_id, ?role, "this node was admitted");
        self.start_node(manifest, keys).await;
        match &self.node {
            Node::Member(_) => Ok(response),
            Node::Locked { .. } => Err(Refusal::wrong_state(messages::LOCKED)),
            Node::Broken { reason, .. } => Err(Refusal::wrong_state(reason.clone())),
            Node::None => Err(Refusal::wrong_state(messages::NOT_IN_CLUSTER)),
        }
    }

    /// Saves the manifest, certificate and key of a node that the cluster has admitted.
    ///
    /// An error does not mean that there is no node on disk. A rejoining node may still have its old files, and a new
    /// node exists as soon as its certificate is saved.
    pub fn save_admitted_node(
        &self,
        old_manifest: Option<&Manifest>,
        manifest: &Manifest,
        files: &NodeFiles,
        keys: Option<&OpenManagerKeys>,
    ) -> Result<(), Report> {
        if old_manifest.is_some_and(|old| old.raft_id != manifest.raft_id) {
            // The node was removed from Raft while it was away. Its old log belongs to another Raft id, so it is
            // deleted.
            self.state_dir.wipe_manager_files().map_err(|error| self.state_dir_error(&error))?;
        }
        self.state_dir.save_manifest(manifest)?;
        self.state_dir.save_files(files, keys)
    }

    /// Loads the node's current certificate, key and roots from disk.
    fn load_own_files(&self) -> Result<NodeFiles, Report> {
        let keys = match &self.node {
            Node::Member(member) => member.keys.as_ref(),
            _ => None,
        };
        self.state_dir.load_files(keys)
    }
}

/// Converts a failed call for admission to the error of the `join` command.
fn admission_error(failure: CallFailure) -> Refusal {
    match failure {
        CallFailure::Refused(status) => Refusal::from(status),
        // The server could not prove that it manages the cluster that the token is for, so repeating would not help.
        CallFailure::Unanswered(Obstacle::Unverified | Obstacle::OtherRoot, reason) => Refusal::wrong_state(reason),
        other => Refusal::unreachable(format!("{other}. Nothing was changed on this machine; repeat the same command")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advertise_address_is_given_or_detected_by_the_managers() {
        let address = |listen, advertise| {
            JoinAddresses::resolve(listen, advertise, ListenPort::Keep(2377)).map(|addresses| addresses.advertise)
        };
        assert_eq!(address("", "").unwrap(), ":2377", "the managers see where the call comes from");
        assert_eq!(address("0.0.0.0:4000", "").unwrap(), ":4000");
        assert_eq!(address("127.0.0.2:4000", "").unwrap(), "127.0.0.2:4000");
        assert_eq!(address("0.0.0.0:4000", "192.0.2.9").unwrap(), "192.0.2.9:4000");
        assert!(address("", "0.0.0.0").is_err());
    }
}
