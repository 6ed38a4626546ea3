//! Installs a renewed certificate, and promotes or demotes this node if its role has changed. The certificate must be
//! for this node, and is saved before it is used. After a change of role the manager starts or stops, while the agent
//! keeps running.

use wardroom_agent::manager_client::CallFailure;
use wardroom_agent::removal;
use wardroom_api::v1;
use wardroom_ca::{KeyRequest, NodeFiles, Role};
use wardroom_keys::SecretBytes;
use wardroom_report::Report;

use crate::daemon::reconcile::{ask_for_keys, show};
use crate::daemon::supervisor::{Node, Supervisor};
use crate::files::key_store::OpenManagerKeys;
use crate::files::manifest::NodeRole;

impl Supervisor {
    pub async fn renewed(&mut self, asked: KeyRequest, answer: Result<v1::RenewResponse, CallFailure>) {
        let Node::Member(member) = &mut self.node else { return };
        member.is_waiting_for_manager = false;
        let taken = match answer {
            Ok(answer) => self.take_certificate(asked.key, answer).await,
            Err(CallFailure::Refused(status)) if removal(&status).is_some() => {
                return self.handle_removal(status.message()).await;
            }
            Err(failure) => {
                self.replace_certificate_out_of_date();
                Err(Report::failure(failure.to_string()))
            }
        };
        if let (Err(report), Node::Member(member)) = (taken, &mut self.node) {
            tracing::warn!(%report, "the certificate could not be renewed; retrying");
            member.retry_later(|member| &mut member.renewing);
        }
    }

    /// Has a manager replace a certificate that has expired or is not valid yet.
    fn replace_certificate_out_of_date(&mut self) {
        let Node::Member(member) = &self.node else { return };
        if !member.tls.facts().is_valid_at(self.environment.clock.now_ms()) {
            self.replace_refused_certificate();
        }
    }

    /// Ends the renewal, or retries if the certificate has not the desired role. A demoted manager gets a worker's
    /// certificate only after it has left Raft.
    fn note_renewal(&mut self) {
        // If the issuer's clock is far from this one, asking it again would not help.
        self.replace_certificate_out_of_date();
        let Node::Member(member) = &mut self.node else { return };
        member.watch_certificate(&self.environment);
        let role = member.role();
        if member.instructions().desired_role.is_some_and(|desired| desired != role) {
            member.retry_later(|member| &mut member.renewing);
        } else {
            member.renewing.succeeded();
        }
        tracing::info!(role = role.unit(), "this node has a new certificate");
    }

    async fn take_certificate(&mut self, key: SecretBytes, answer: v1::RenewResponse) -> Result<(), Report> {
        let Node::Member(member) = &mut self.node else { return Ok(()) };
        let files = NodeFiles { root_pem: answer.roots_pem, certificate_pem: answer.certificate_pem, key };
        let verified = self.environment.tls(&files)?.identity();
        let of_this_node =
            verified.node_id == member.manifest.node_id && verified.cluster_id == member.manifest.cluster_id;
        let Some(role) = NodeRole::of(verified.role).filter(|_| of_this_node) else {
            return Err(Report::failure(format!(
                "a manager sent a certificate for {verified}, which is not this node"
            )));
        };
        let was_manager = member.role() == Role::Manager;
        let is_manager = role == NodeRole::Manager;
        // The Raft id is saved before the certificate. After a crash in between, the node is still a worker and asks
        // again.
        let is_another = member.manifest.raft_id != 0 && member.manifest.raft_id != answer.raft_id;
        if is_manager && is_another {
            // The node was removed from Raft and promoted again while it was away. Its old log belongs to another Raft
            // id, so it is deleted.
            self.end_manager().await?;
        }
        let Node::Member(member) = &mut self.node else { return Ok(()) };
        if is_manager {
            member.manifest.raft_id = answer.raft_id;
            if !answer.address.is_empty() {
                member.manifest.advertise = answer.address;
            }
        }
        if !answer.managers.is_empty() {
            member.manifest.managers = answer.managers;
        }
        self.home.save(&member.manifest)?;
        if is_manager && !was_manager {
            // With autolock this node's key must never be on the disk in clear, so the keyring that encrypts it is
            // needed before the new certificate is saved. Until then the node stays a worker.
            let tls = self.environment.tls(&files)?;
            return ask_for_keys(member, tls, Some(Box::new(files)), self.environment.dependencies(&self.home));
        }
        show(member, &self.home, &files, role)?;
        if was_manager && !is_manager {
            self.demote().await?;
        }
        self.note_renewal();
        Ok(())
    }

    /// If there are no keys, the node requests another certificate later.
    pub fn promoted(&mut self, files: &NodeFiles, keys: Result<OpenManagerKeys, Report>) {
        let Node::Member(member) = &mut self.node else { return };
        let shown = keys.and_then(|keys| {
            member.take_keys(keys);
            member.manifest.role = NodeRole::Manager;
            self.home.save(&member.manifest)?;
            show(member, &self.home, files, NodeRole::Manager)
        });
        match shown {
            Ok(()) => {
                tracing::info!("this node is becoming a manager");
                self.note_renewal();
            }
            Err(report) => {
                tracing::warn!(%report, "this node could not be promoted to a manager; retrying");
                // Delete the received keys, because the next attempt gets new ones.
                member.manifest.role = NodeRole::Worker;
                member.keys = None;
                if let Err(error) = self.home.wipe_store() {
                    tracing::warn!(%error, "cannot delete the manager's incomplete files; the next attempt retries");
                }
                member.retry_later(|member| &mut member.renewing);
            }
        }
    }

    /// Stops the manager and deletes its files. The node has left Raft and uses a worker's certificate already.
    async fn demote(&mut self) -> Result<(), Report> {
        self.end_manager().await?;
        let Node::Member(member) = &mut self.node else { return Ok(()) };
        member.manifest.role = NodeRole::Worker;
        member.manifest.raft_id = 0;
        self.home.save(&member.manifest)?;
        tracing::info!("this node was demoted to a worker");
        Ok(())
    }

    async fn end_manager(&mut self) -> Result<(), Report> {
        self.stop_manager().await;
        if let Node::Member(member) = &mut self.node {
            member.keys = None;
        }
        self.home.wipe_store().map_err(|error| self.cannot_use(&error))
    }
}
