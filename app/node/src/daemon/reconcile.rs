//! Compares this node with what the managers want, and acts on the difference. This happens after every event. The next
//! step is derived from the node's current state and not stored, so a crash loses nothing.

use std::net::SocketAddr;

use wardroom_agent::{Instructions, manager_client};
use wardroom_api::PORT;
use wardroom_ca::{KeyRequest, NodeFiles, NodeTls, Role};
use wardroom_manager::issuer;
use wardroom_manager::{Dependencies, FetchError, Manager, fetch_keys};
use wardroom_report::Report;

use super::address;
use super::changes::resume::start_agent;
use super::member::{Member, is_voter};
use super::start_node::DaemonEnvironment;
use super::state_dir::StateDir;
use super::supervisor::{Node, Supervisor, stop_agent};
use crate::files::manifest::{Manifest, NO_RAFT_ID, NodeRole, Phase};
use crate::refusal::Refusal;
use crate::reports::to_report;
use crate::requests::NodeEvent;

/// What a node has to do to match the managers' instructions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NeededAction {
    Nothing,
    /// Request a new certificate, which may also change the node's role.
    Renew,
    /// Stop, because the cluster has removed this node. Contains the manager's message.
    AcceptRemoval(String),
    /// Keep running, although some manager says that this node was removed. The node's own manager is still a working
    /// Raft member, so the message must come from a cluster that an earlier release split off with
    /// `--force-new-cluster`.
    IgnoreRemoval,
}

/// What [`needed_action`] has to know about a node and its certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CertificateState {
    pub role: Role,
    /// Whether the certificate was issued by the newest root that the node knows.
    pub is_from_newest_root: bool,
    /// Whether it is time to renew the certificate.
    pub is_renewal_due: bool,
    /// Whether the node's own manager is a voter and has a leader.
    pub is_voter_with_leader: bool,
}

/// Decides what a node has to do about the leader's `instructions`. The instructions can lag behind, so one that the
/// current certificate already satisfies is ignored.
pub fn needed_action(current: CertificateState, instructions: &Instructions) -> NeededAction {
    if let Some(message) = &instructions.removed {
        // A cluster demotes a manager before it removes the node. So if our manager is still a voter and has a leader,
        // the removal did not come from our own cluster, and we must not delete our data.
        if current.is_voter_with_leader {
            return NeededAction::IgnoreRemoval;
        }
        return NeededAction::AcceptRemoval(message.clone());
    }
    let needs_other_role = instructions.desired_role.is_some_and(|desired| desired != current.role);
    // The leader sets `renew` while the root CA that issued our certificate is being replaced.
    let needs_new_root = instructions.renew && !current.is_from_newest_root;
    if needs_other_role || needs_new_root || current.is_renewal_due {
        NeededAction::Renew
    } else {
        NeededAction::Nothing
    }
}

/// Joins two lists of addresses, with `preferred` first. Leaves out duplicates and empty addresses.
pub fn merge_addresses(preferred: &[String], others: &[String]) -> Vec<String> {
    let mut addresses: Vec<String> = Vec::new();
    for address in preferred.iter().chain(others) {
        if !address.is_empty() && !addresses.contains(address) {
            addresses.push(address.clone());
        }
    }
    addresses
}

impl Supervisor {
    /// Saves the managers' addresses and the trusted root CAs that the leader last sent to the agent, if they are new.
    pub fn apply_instructions(&mut self) {
        let Node::Member(member) = &mut self.node else { return };
        let instructions = member.instructions();

        // Compare the addresses regardless of order. The leader comes first in the list, and we do not want to rewrite
        // the manifest after every election.
        let saved_managers = &member.manifest.managers;
        let has_same_managers = instructions.managers.len() == saved_managers.len()
            && instructions.managers.iter().all(|address| saved_managers.contains(address));
        if !instructions.managers.is_empty() && !has_same_managers {
            member.manifest.managers.clone_from(&instructions.managers);
            if let Err(error) = member.manifest.write(self.state_dir.dir()) {
                tracing::warn!(%error, "cannot save the managers' addresses; the next start uses the previous ones");
            }
        }

        let has_new_roots = !instructions.roots_pem.is_empty() && instructions.roots_pem != member.roots_pem;
        if has_new_roots
            && let Err(report) = install_roots(member, &self.state_dir.identity_dir(), instructions.roots_pem)
        {
            tracing::error!(%report, "cannot install the cluster's new roots; the previous ones stay trusted");
        }
    }

    /// Stops and erases the node if the cluster has removed it. Otherwise starts its manager and its agent if they
    /// should run, and requests a new certificate if it needs one.
    ///
    /// A removal is ignored if it comes from a cluster that was split off with `--force-new-cluster`. The response to a
    /// request for a certificate or for keys arrives as an event, after which this function is called again.
    pub async fn reconcile(&mut self) {
        let Node::Member(member) = &self.node else { return };
        let action = needed_action(certificate_state(member), &member.instructions());
        match &action {
            NeededAction::AcceptRemoval(message) => return self.accept_removal(message).await,
            NeededAction::IgnoreRemoval => return self.ignore_foreign_removal().await,
            NeededAction::Nothing | NeededAction::Renew => {}
        }

        if should_start_manager(member) {
            self.start_manager().await;
        }
        let Node::Member(member) = &mut self.node else { return };
        if member.agent.is_none() && member.agent_retry.is_due() {
            start_agent(&self.environment, member);
        }

        if action == NeededAction::Renew && !member.is_waiting_for_manager && member.renewal_retry.is_due() {
            let is_being_promoted =
                member.role() == Role::Worker && member.instructions().desired_role == Some(Role::Manager);
            if is_being_promoted {
                use_spare_port_if_taken(&mut member.manifest);
            }
            request_certificate(member, &self.environment);
        }
    }

    /// Starts the manager if it has its keys. Otherwise requests the cluster's keys from the other managers. Does
    /// nothing during the pause after a failed attempt, or while a request to the managers is unanswered.
    async fn start_manager(&mut self) {
        let Node::Member(member) = &mut self.node else { return };
        if !member.manager_retry.is_due() || member.is_waiting_for_manager {
            return;
        }
        let Some(keys) = member.keys.clone() else {
            let tls = member.tls.clone();
            match self.environment.dependencies(&self.state_dir) {
                Ok(dependencies) => request_keys(member, tls, None, dependencies),
                Err(report) => retry_manager_later(member, report),
            }
            return;
        };
        let result = self.environment.start_manager(&self.state_dir, &member.manifest, &keys, &member.tls).await;
        match result {
            Ok(manager) => {
                member.manager_retry.reset();
                self.register_manager(manager);
            }
            Err(report) => retry_manager_later(member, report),
        }
    }

    /// Makes a newly started manager part of this node: adds it to the API router and starts its background tasks.
    ///
    /// Also writes the audit record of a preceding unlock, and replaces the node's certificate if it is not valid.
    pub fn register_manager(&mut self, manager: Manager) {
        let Node::Member(member) = &mut self.node else { return };
        self.router.add_manager(&manager);
        if let Some(event) = self.pending_unlock_event.take() {
            manager.audit_in_background(event);
        }
        member.attach_manager(manager, self.state_dir.manager_dir(), &self.environment);
        self.self_issue_if_refused();
    }

    /// Replaces this manager's certificate if the other managers would refuse it. A manager has the root's key, so it
    /// can issue its own certificate. Does nothing on a node without a running manager.
    pub fn self_issue_if_refused(&mut self) {
        let Node::Member(member) = &mut self.node else { return };
        let Some(manager) = &member.manager else { return };
        let certificate = member.tls.certificate_info();
        let now_ms = self.environment.clock.now_ms();
        let node_id = &member.manifest.node_id;
        let random = &*self.environment.random;

        let replacement =
            issuer::reissue_if_refused(manager, node_id, member.role(), Some(&certificate), now_ms, random);
        let result = match replacement {
            // The other managers accept the current certificate.
            Ok(None) => return,
            Ok(Some((files, _record))) => install_own_certificate(member, &self.environment, &self.state_dir, &files),
            Err(error) => Err(to_report(&error)),
        };
        match result {
            Ok(()) => {
                tracing::warn!("this manager's certificate was not valid; the manager has issued a new one for itself");
                // The cluster has no record of a self-issued certificate. Follow up with a regular renewal, which is
                // recorded.
                member.mark_renewal_due();
            }
            Err(report) => tracing::error!(%report, "the invalid certificate of this manager could not be replaced"),
        }
    }

    /// Saves the cluster's keys that another manager has sent, or schedules another attempt if the request has failed.
    /// If a worker is being promoted, `promotion_files` is its new certificate and key, and the promotion is finished.
    pub fn save_fetched_keys(
        &mut self,
        promotion_files: Option<Box<NodeFiles>>,
        response: Result<wardroom_keys::Keyring, FetchError>,
    ) {
        let Node::Member(member) = &mut self.node else { return };
        member.is_waiting_for_manager = false;
        let keys = match response {
            Ok(keyring) => self.environment.create_keys(&self.state_dir, keyring),
            Err(error) => Err(to_report(&error)),
        };
        if let Some(files) = promotion_files {
            self.finish_promotion(&files, keys);
            return;
        }

        match keys {
            Ok(keys) => {
                // We call this for its side effect: with autolock, it encrypts the node's TLS key on disk. A failure
                // delays the manager's start, but the keys are kept, because they are already saved.
                if let Err(error) = keys.load_node_files() {
                    retry_manager_later(member, to_report(&error));
                }
                member.attach_keys(keys);
            }
            Err(report) => retry_manager_later(member, report),
        }
    }

    /// Restarts the agent, which has stopped because a manager of another cluster reported that this node was removed.
    async fn ignore_foreign_removal(&mut self) {
        tracing::error!(
            "a manager reports that this node was removed, but the node's own cluster still lists it: another cluster \
             was split off with --force-new-cluster while this cluster was running. Remove that manager's address, or \
             run `wardroom swarm leave` here"
        );
        let Node::Member(member) = &mut self.node else { return };
        stop_agent(member).await;
        start_agent(&self.environment, member);
    }

    /// Stops a node that the cluster has removed. Its keys and secrets are erased at once, and the manager's `message`
    /// is kept as the reason.
    pub async fn accept_removal(&mut self, message: &str) {
        let Node::Member(member) = &self.node else { return };
        let reason = format!("{message}. Run `wardroom swarm leave` here, then `wardroom swarm join` with a token.");
        tracing::error!(why = reason, "this node was removed from its cluster");

        let mut manifest = member.manifest.clone();
        manifest.phase = Phase::Removed;
        manifest.reason.clone_from(&reason);
        if let Err(error) = manifest.write(self.state_dir.dir()) {
            tracing::error!(%error, "cannot save the removal; the managers report it again after the next start");
        }

        self.stop_node().await;
        self.node = Node::Broken { manifest, reason };
        self.erase_removed_node();
    }
}

/// Whether this node is a manager that is not running and that `reconcile` should start. In any phase but
/// [`Phase::Member`], an operation such as an init is in progress, and that operation starts the manager itself.
fn should_start_manager(member: &Member) -> bool {
    let is_manager = member.role() == Role::Manager && member.manifest.raft_id != NO_RAFT_ID;
    is_manager && member.manifest.phase == Phase::Member && member.manager.is_none()
}

fn certificate_state(member: &Member) -> CertificateState {
    CertificateState {
        role: member.role(),
        is_from_newest_root: member.tls.certificate_info().issuer == member.tls.root_key_id(),
        is_renewal_due: member.is_renewal_due(),
        is_voter_with_leader: member.manager.as_ref().is_some_and(is_voter_with_leader),
    }
}

fn is_voter_with_leader(manager: &Manager) -> bool {
    is_voter(&manager.status().borrow()) && manager.leadership().borrow().leader.is_some()
}

/// Trusts new root certificates, and saves them.
fn install_roots(member: &mut Member, identity_dir: &std::path::Path, roots_pem: String) -> Result<(), Report> {
    // Trust the roots before saving them, because `set_trusted_roots` rejects the roots of another cluster.
    member.tls.set_trusted_roots(&roots_pem).map_err(|error| to_report(&error))?;
    NodeFiles::save_roots(identity_dir, &roots_pem).map_err(|error| to_report(&error))?;
    member.roots_pem = roots_pem;
    Ok(())
}

/// Installs a certificate that this node's manager has issued for itself.
fn install_own_certificate(
    member: &mut Member,
    environment: &DaemonEnvironment,
    state_dir: &StateDir,
    files: &NodeFiles,
) -> Result<(), Report> {
    // Build a TLS configuration just to validate the files. If the clock is years behind, the new certificate may
    // predate its root CA, and then it must not be saved.
    environment.tls(files)?;
    install_certificate(member, state_dir, files, NodeRole::Manager)
}

/// Saves a new certificate for `role`, with its key and roots, then uses it for new connections. Existing connections
/// stay open.
pub fn install_certificate(
    member: &mut Member,
    state_dir: &StateDir,
    files: &NodeFiles,
    role: NodeRole,
) -> Result<(), Report> {
    // Encrypt the key only for a manager. A worker has no keyring, and could not decrypt the key at its next start.
    let keys = if role == NodeRole::Manager { member.keys.as_ref() } else { None };
    state_dir.save_files(files, keys)?;

    member.tls.set_trusted_roots(&files.root_pem).map_err(|error| to_report(&error))?;
    member.tls.reload(&files.certificate_pem, &files.key).map_err(|error| to_report(&error))?;
    member.roots_pem.clone_from(&files.root_pem);
    Ok(())
}

/// Records why the manager could not be started, and wakes the supervisor when it may try again.
fn retry_manager_later(member: &mut Member, report: Report) {
    tracing::error!(%report, "the manager of this node could not be started; retrying");
    member.manager_retry.last_error = Some(Refusal::from(report).text);
    let pause = member.manager_retry.record_failure();
    member.send_event_after(pause, NodeEvent::RetryDue);
}

/// Moves a worker that is being promoted to a spare port if the default port is taken. A worker does not listen, so a
/// Docker Swarm may have taken that port since the worker joined.
///
/// The manifest is only changed in memory. The certificate request reports the new address to the cluster, and the
/// manifest is saved when the certificate arrives.
fn use_spare_port_if_taken(manifest: &mut Manifest) {
    let Ok(listen) = manifest.listen.parse::<SocketAddr>() else { return };
    // Change nothing unless the node advertises the default port.
    let Some(host) = manifest.advertise.strip_suffix(&format!(":{PORT}")) else { return };
    if listen.port() == PORT
        && address::is_taken(listen)
        && let Some(spare) = address::find_spare_port(listen.ip(), address::is_taken)
    {
        tracing::warn!("port {PORT} is in use, so this node becomes a manager at port {}", spare.port());
        manifest.advertise = format!("{host}:{}", spare.port());
        manifest.listen = spare.to_string();
    }
}

/// Requests a certificate for a new key, in the background.
fn request_certificate(member: &mut Member, environment: &DaemonEnvironment) {
    let key_request = KeyRequest::generate(&*environment.random);
    let request = wardroom_api::v1::RenewRequest {
        csr_pem: key_request.csr_pem.clone(),
        // The cluster does not store the addresses of workers. Send ours along, in case this renewal promotes the node
        // to manager.
        address: member.manifest.advertise.clone(),
    };
    let environment = environment.clone();
    let tls = member.tls.clone();
    let addresses = manager_addresses(member);
    member.spawn_manager_call(async move {
        let response = manager_client::call(&*environment.net, &tls, &addresses, &request).await;
        NodeEvent::RenewalFinished(key_request, response)
    });
}

/// Requests the cluster's keys from the other managers, in the background. `tls` must have a manager's certificate. If
/// a worker is being promoted, `promotion_files` is its new certificate and key, which are passed on in the
/// `KeysFetched` event.
pub fn request_keys(
    member: &mut Member,
    tls: NodeTls,
    promotion_files: Option<Box<NodeFiles>>,
    dependencies: Dependencies,
) {
    let manifest = member.manifest.clone();
    let addresses = manager_addresses(member);
    tracing::info!(node = manifest.node_id, "requesting the cluster's keys");
    member.spawn_manager_call(async move {
        let response = fetch_keys(&dependencies, &tls, &manifest.cluster_id, &manifest.node_id, &addresses).await;
        NodeEvent::KeysFetched(promotion_files, response)
    });
}

/// Returns the managers' addresses in the order in which to try them.
///
/// The list that the agent last received comes first, because it starts with the leader. The saved addresses follow.
/// This node's own manager comes last, if it is running.
pub fn manager_addresses(member: &Member) -> Vec<String> {
    let own_address = &member.manifest.advertise;
    let mut addresses = merge_addresses(&member.instructions().managers, &member.manifest.managers);
    addresses.retain(|address| address != own_address);
    if member.manager.is_some() {
        addresses.push(own_address.clone());
    }
    addresses
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_requested_for_a_new_role_a_new_root_or_by_age() {
        let instructions = Instructions::default();
        let worker = CertificateState {
            role: Role::Worker,
            is_from_newest_root: true,
            is_renewal_due: false,
            is_voter_with_leader: false,
        };
        let due = CertificateState { is_renewal_due: true, ..worker };
        assert_eq!(needed_action(worker, &instructions), NeededAction::Nothing);
        assert_eq!(needed_action(due, &instructions), NeededAction::Renew);
        let promoted = Instructions { desired_role: Some(Role::Manager), ..instructions.clone() };
        let manager = CertificateState { role: Role::Manager, ..worker };
        assert_eq!(needed_action(worker, &promoted), NeededAction::Renew);
        assert_eq!(needed_action(manager, &promoted), NeededAction::Nothing, "the node has this role already");
        let rotated = Instructions { renew: true, ..instructions.clone() };
        let old = CertificateState { is_from_newest_root: false, ..worker };
        assert_eq!(needed_action(old, &rotated), NeededAction::Renew);
        assert_eq!(
            needed_action(worker, &rotated),
            NeededAction::Nothing,
            "the certificate is of the new root already"
        );
        let removed = Instructions { removed: Some("bye".into()), ..promoted };
        assert_eq!(needed_action(due, &removed), NeededAction::AcceptRemoval("bye".into()));
        let led = CertificateState { is_voter_with_leader: true, ..manager };
        assert_eq!(needed_action(led, &removed), NeededAction::IgnoreRemoval);
    }

    #[test]
    fn each_manager_is_asked_once() {
        let list = |names: &[&str]| names.iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(merge_addresses(&list(&["b", "a"]), &list(&["a", "", "c"])), list(&["b", "a", "c"]));
    }
}
