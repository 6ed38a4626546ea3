//! Installs a renewed certificate, and promotes or demotes this node if its role has changed. The certificate must be
//! for this node, and is saved before it is used. After a change of role the manager starts or stops, while the agent
//! keeps running.

use wardroom_agent::manager_client::CallFailure;
use wardroom_agent::removal_message;
use wardroom_api::v1;
use wardroom_ca::{Identity, KeyRequest, NodeFiles, Role};
use wardroom_keys::SecretBytes;
use wardroom_report::Report;

use crate::daemon::member::Member;
use crate::daemon::reconcile::{install_certificate, request_keys};
use crate::daemon::state_dir::StateDir;
use crate::daemon::supervisor::{Node, Supervisor};
use crate::files::key_store::OpenManagerKeys;
use crate::files::manifest::{NO_RAFT_ID, NodeRole};

impl Supervisor {
    /// Acts on the response to a request for a new certificate: installs the certificate, stops the node if it was
    /// removed from the cluster, or schedules another attempt.
    pub async fn finish_or_retry_renewal(
        &mut self,
        key_request: KeyRequest,
        response: Result<v1::RenewResponse, CallFailure>,
    ) {
        let Node::Member(member) = &mut self.node else { return };
        member.is_waiting_for_manager = false;
        let result = match response {
            Ok(response) => self.apply_renewal(key_request.key, response).await,
            Err(CallFailure::Refused(status)) if removal_message(&status).is_some() => {
                return self.accept_removal(status.message()).await;
            }
            Err(failure) => {
                // The call may have failed because the certificate with which it was made is not valid.
                self.self_issue_if_outside_validity();
                Err(Report::failure(failure.to_string()))
            }
        };
        if let Err(report) = result
            && let Node::Member(member) = &mut self.node
        {
            tracing::warn!(%report, "the certificate could not be renewed; retrying");
            member.retry_renewal_later();
        }
    }

    /// If this node is a manager whose certificate has expired or is not valid yet, it issues itself a new one.
    fn self_issue_if_outside_validity(&mut self) {
        let Node::Member(member) = &self.node else { return };
        if !member.tls.certificate_info().is_valid_at(self.environment.clock.now_ms()) {
            self.self_issue_if_refused();
        }
    }

    /// Schedules the next renewal after a new certificate was installed. If the certificate does not have the role that
    /// the cluster wants for this node, schedules an early retry. That happens to a demoted manager, which only gets a
    /// worker's certificate after it has left Raft.
    fn finish_renewal(&mut self) {
        // The new certificate may look invalid on this machine if the issuing manager's clock is far from ours. Asking
        // again would give the same result, so a manager issues one for itself instead.
        self.self_issue_if_outside_validity();

        let Node::Member(member) = &mut self.node else { return };
        member.schedule_renewal(&self.environment);
        let role = member.role();
        if member.instructions().desired_role.is_some_and(|desired| desired != role) {
            member.retry_renewal_later();
        } else {
            member.renewal_retry.reset();
        }
        tracing::info!(role = role.organizational_unit(), "this node has a new certificate");
    }

    /// Installs the certificate that a manager has issued for `key`. If it has another role than the old one, demotes
    /// the node or begins its promotion.
    async fn apply_renewal(&mut self, key: SecretBytes, response: v1::RenewResponse) -> Result<(), Report> {
        let Node::Member(member) = &mut self.node else { return Ok(()) };
        let files = NodeFiles { root_pem: response.roots_pem, certificate_pem: response.certificate_pem, key };
        let identity = self.environment.tls(&files)?.identity();
        let role = certified_role(&identity, &member.manifest.cluster_id, &member.manifest.node_id)?;
        let was_manager = member.role() == Role::Manager;
        let is_manager = role == NodeRole::Manager;

        let has_other_raft_id = member.manifest.raft_id != NO_RAFT_ID && member.manifest.raft_id != response.raft_id;
        if is_manager && has_other_raft_id {
            // The node was removed from Raft and promoted again while it was away. Its old log belongs to another Raft
            // id, so it is deleted.
            self.stop_and_wipe_manager().await?;
        }

        // Save the manifest, with its new Raft id, before the certificate. The certificate decides the role, so after a
        // crash in between the node is still a worker and simply asks again.
        let Node::Member(member) = &mut self.node else { return Ok(()) };
        if is_manager {
            member.manifest.raft_id = response.raft_id;
            if !response.address.is_empty() {
                member.manifest.advertise = response.address;
            }
        }
        if !response.managers.is_empty() {
            member.manifest.managers = response.managers;
        }
        self.state_dir.save_manifest(&member.manifest)?;

        if is_manager && !was_manager {
            // With autolock, a manager's TLS key must never be on disk in plaintext. So first fetch the keyring that
            // encrypts it. The node stays a worker until `finish_promotion` saves the new certificate.
            let tls = self.environment.tls(&files)?;
            let dependencies = self.environment.dependencies(&self.state_dir)?;
            let promotion_files = Some(Box::new(files));
            request_keys(member, tls, promotion_files, dependencies);
            return Ok(());
        }

        install_certificate(member, &self.state_dir, &files, role)?;
        if was_manager && !is_manager {
            self.demote().await?;
        }
        self.finish_renewal();
        Ok(())
    }

    /// Makes this worker a manager, with its new identity `files` and the cluster's `keys`. If the keys could not be
    /// fetched, or another step fails, the node stays a worker and requests another certificate later.
    pub fn finish_promotion(&mut self, files: &NodeFiles, keys: Result<OpenManagerKeys, Report>) {
        let Node::Member(member) = &mut self.node else { return };
        let result = keys.and_then(|keys| install_manager_identity(member, &self.state_dir, files, keys));
        match result {
            Ok(()) => {
                tracing::info!("this node is becoming a manager");
                self.finish_renewal();
            }
            Err(report) => {
                tracing::warn!(%report, "this node could not be promoted to a manager; retrying");
                member.manifest.role = NodeRole::Worker;
                // Delete the received keys, because the next attempt fetches them again.
                member.keys = None;
                if let Err(error) = self.state_dir.wipe_manager_files() {
                    tracing::warn!(%error, "cannot delete the manager's incomplete files; the next attempt retries");
                }
                member.retry_renewal_later();
            }
        }
    }

    /// Stops the manager and deletes its files. The node must have left Raft, and use a worker's certificate already.
    async fn demote(&mut self) -> Result<(), Report> {
        self.stop_and_wipe_manager().await?;
        let Node::Member(member) = &mut self.node else { return Ok(()) };
        member.manifest.role = NodeRole::Worker;
        member.manifest.raft_id = NO_RAFT_ID;
        self.state_dir.save_manifest(&member.manifest)?;
        tracing::info!("this node was demoted to a worker");
        Ok(())
    }

    async fn stop_and_wipe_manager(&mut self) -> Result<(), Report> {
        self.stop_manager().await;
        if let Node::Member(member) = &mut self.node {
            member.keys = None;
        }
        self.state_dir.wipe_manager_files().map_err(|error| self.state_dir_error(&error))
    }
}

/// Gives a promoted worker the cluster's keys, and saves its new role and certificate.
fn install_manager_identity(
    member: &mut Member,
    state_dir: &StateDir,
    files: &NodeFiles,
    keys: OpenManagerKeys,
) -> Result<(), Report> {
    member.attach_keys(keys);
    member.manifest.role = NodeRole::Manager;
    state_dir.save_manifest(&member.manifest)?;
    install_certificate(member, state_dir, files, NodeRole::Manager)
}

/// Returns the role in a certificate that a manager has sent. Fails unless the certificate is for the given node and
/// cluster, and has the role of a node.
pub fn certified_role(identity: &Identity, cluster_id: &str, node_id: &str) -> Result<NodeRole, Report> {
    let is_for_this_node = identity.node_id == node_id && identity.cluster_id == cluster_id;
    match NodeRole::from_certificate_role(identity.role) {
        Some(role) if is_for_this_node => Ok(role),
        _ => Err(Report::failure(format!("a manager sent a certificate for {identity}, which is not this node"))),
    }
}
