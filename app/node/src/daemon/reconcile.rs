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
use super::member::{Member, votes};
use super::start_node::DaemonEnvironment;
use super::state_dir::StateDir;
use super::supervisor::{Node, Supervisor, stop_agent};
use crate::files::manifest::{Manifest, NodeRole, Phase};
use crate::refusal::Refusal;
use crate::reports::explain;
use crate::requests::NodeEvent;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NeededAction {
    Nothing,
    Renew,
    /// Stop, because the cluster has removed this node. Contains the manager's message.
    Gone(String),
    /// Keep running: a manager reports a removal, but belongs to a cluster that was split off with
    /// `--force-new-cluster`.
    Doubt,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CertificateState {
    pub role: Role,
    /// Whether the newest root that the node knows has issued it.
    pub is_of_newest_root: bool,
    pub is_due: bool,
    /// Whether the node's own manager is a voter and has a leader.
    pub is_led: bool,
}

/// Ignores instructions that the certificate already fulfils, because they are outdated. A manager is demoted before it
/// can be removed. Therefore a manager that is still a voter with a leader was not removed by its own cluster, and must
/// not delete its data.
pub fn needed_action(shown: CertificateState, instructions: &Instructions) -> NeededAction {
    if let Some(words) = &instructions.removed {
        return if shown.is_led { NeededAction::Doubt } else { NeededAction::Gone(words.clone()) };
    }
    let has_other_role = instructions.desired_role.is_some_and(|desired| desired != shown.role);
    let has_old_root = instructions.renew && !shown.is_of_newest_root;
    if has_other_role || has_old_root || shown.is_due { NeededAction::Renew } else { NeededAction::Nothing }
}

/// The managers' addresses without duplicates. Those from the session come first, because they begin with the leader.
pub fn managers_to_ask(announced: &[String], known: &[String]) -> Vec<String> {
    let mut addresses: Vec<String> = Vec::new();
    for address in announced.iter().chain(known).filter(|address| !address.is_empty()) {
        if !addresses.contains(address) {
            addresses.push(address.clone());
        }
    }
    addresses
}

impl Supervisor {
    /// Saves the managers' addresses and the trusted roots. Roots are durable before they are used.
    pub fn apply_instructions(&mut self) {
        let Node::Member(member) = &mut self.node else { return };
        let instructions = member.instructions();
        // Their order only tells which one leads, which changes too often to be saved.
        let known = &member.manifest.managers;
        let is_same = instructions.managers.len() == known.len()
            && instructions.managers.iter().all(|address| known.contains(address));
        if !instructions.managers.is_empty() && !is_same {
            member.manifest.managers.clone_from(&instructions.managers);
            if let Err(error) = member.manifest.write(self.home.dir()) {
                tracing::warn!(%error, "cannot save the managers' addresses; the next start uses the previous ones");
            }
        }
        if !instructions.roots_pem.is_empty() && instructions.roots_pem != member.roots_pem {
            let trusted = trust(member, &self.home.identity(), instructions.roots_pem);
            if let Err(report) = trusted {
                tracing::error!(%report, "cannot install the cluster's new roots; the previous ones stay trusted");
            }
        }
    }

    /// Takes the next steps, or sends a request to the managers. Their answer leads to another call.
    pub async fn reconcile(&mut self) {
        let Node::Member(member) = &self.node else { return };
        let action = needed_action(shown(member), &member.instructions());
        match &action {
            NeededAction::Gone(words) => return self.handle_removal(words).await,
            NeededAction::Doubt => return self.restart_agent().await,
            NeededAction::Nothing | NeededAction::Renew => {}
        }
        if wants_manager(member) {
            self.start_manager().await;
        }
        let Node::Member(member) = &mut self.node else { return };
        if member.agent.is_none() && member.agent_starting.is_due() {
            start_agent(&self.environment, member);
        }
        if action == NeededAction::Renew && !member.is_waiting_for_manager && member.renewing.is_due() {
            if member.role() == Role::Worker && member.instructions().desired_role == Some(Role::Manager) {
                avoid_taken_port(&mut member.manifest);
            }
            ask_for_certificate(member, &self.environment);
        }
    }

    /// Starts the manager if it has its keys. Otherwise requests the cluster's keys.
    async fn start_manager(&mut self) {
        let Node::Member(member) = &mut self.node else { return };
        if !member.starting.is_due() || member.is_waiting_for_manager {
            return;
        }
        let Some(keys) = member.keys.clone() else {
            let tls = member.tls.clone();
            if let Err(report) = ask_for_keys(member, tls, None, self.environment.dependencies(&self.home)) {
                did_not_start(member, report);
            }
            return;
        };
        let started = self.environment.start_manager(&self.home, &member.manifest, &keys, &member.tls).await;
        match started {
            Ok(manager) => {
                member.starting.succeeded();
                self.take_manager(manager);
            }
            Err(report) => did_not_start(member, report),
        }
    }

    /// Follows the node's manager, which has just started.
    pub fn take_manager(&mut self, manager: Manager) {
        let Node::Member(member) = &mut self.node else { return };
        self.router.started(&manager);
        if let Some(note) = self.unlocked.take() {
            manager.note(note);
        }
        member.watch_manager(manager, self.home.store(), &self.environment);
        self.replace_refused_certificate();
    }

    /// Replaces a certificate that the other managers refuse. This manager has the root's key, and can issue its own
    /// certificate.
    pub fn replace_refused_certificate(&mut self) {
        let Node::Member(member) = &mut self.node else { return };
        let Some(manager) = &member.manager else { return };
        let facts = member.tls.facts();
        let now_ms = self.environment.clock.now_ms();
        let node_id = &member.manifest.node_id;
        let random = &*self.environment.random;
        let shown = match issuer::replacement(manager, node_id, member.role(), Some(&facts), now_ms, random) {
            Ok(None) => return,
            // With a clock that is years behind, the new certificate may not fit its root. It must not be saved then.
            Ok(Some((files, _))) => {
                self.environment.tls(&files).and_then(|_| show(member, &self.home, &files, NodeRole::Manager))
            }
            Err(error) => Err(explain(&error)),
        };
        match shown {
            Ok(()) => {
                tracing::warn!("this manager's certificate was not valid; the manager has issued a new one for itself");
                // The new certificate is not recorded in the cluster yet.
                member.stop_timer();
            }
            Err(report) => tracing::error!(%report, "the invalid certificate of this manager could not be replaced"),
        }
    }

    /// `files` is the new identity of a worker that is being promoted.
    pub fn keys_received(&mut self, files: Option<Box<NodeFiles>>, answer: Result<wardroom_keys::Keyring, FetchError>) {
        let Node::Member(member) = &mut self.node else { return };
        member.is_waiting_for_manager = false;
        let made = answer
            .map_err(|error| explain(&error))
            .and_then(|keyring| self.environment.create_keys(&self.home, keyring));
        match (files, made) {
            (Some(files), made) => self.promoted(&files, made),
            (None, Ok(keys)) => {
                // Saves the node's own key in the form that the keyring requires.
                if let Err(error) = keys.load_node() {
                    did_not_start(member, explain(&error));
                }
                member.take_keys(keys);
            }
            (None, Err(report)) => did_not_start(member, report),
        }
    }

    /// Restarts the agent, which has stopped because it trusted a manager of another cluster.
    async fn restart_agent(&mut self) {
        tracing::error!(
            "a manager reports that this node was removed, but the node's own cluster still lists it: another cluster \
             was split off with --force-new-cluster while this cluster was running. Remove that manager's address, or \
             run `wardroom swarm leave` here"
        );
        let Node::Member(member) = &mut self.node else { return };
        stop_agent(member).await;
        start_agent(&self.environment, member);
    }

    /// Stops a node that the cluster has removed. Its keys and secrets are erased at once, and the reason is kept.
    pub async fn handle_removal(&mut self, words: &str) {
        let Node::Member(member) = &self.node else { return };
        let why = format!("{words}. Run `wardroom swarm leave` here, then `wardroom swarm join` with a token.");
        tracing::error!(why, "this node was removed from its cluster");
        let mut manifest = member.manifest.clone();
        manifest.phase = Phase::Removed;
        manifest.reason.clone_from(&why);
        if let Err(error) = manifest.write(self.home.dir()) {
            tracing::error!(%error, "cannot save the removal; the managers report it again after the next start");
        }
        self.stop_node().await;
        self.node = Node::Broken { manifest, why };
        self.erase_removed();
    }
}

/// Whether a manager has to be started and no other step is about to start one.
fn wants_manager(member: &Member) -> bool {
    let is_manager = member.role() == Role::Manager && member.manifest.raft_id != 0;
    is_manager && member.manifest.phase == Phase::Member && member.manager.is_none()
}

fn shown(member: &Member) -> CertificateState {
    CertificateState {
        role: member.role(),
        is_of_newest_root: member.tls.facts().issuer == member.tls.root_key_id(),
        is_due: member.timer.is_none(),
        is_led: member.manager.as_ref().is_some_and(is_led),
    }
}

fn is_led(manager: &Manager) -> bool {
    votes(&manager.status().borrow()) && manager.leadership().borrow().leader.is_some()
}

fn trust(member: &mut Member, identity: &std::path::Path, roots_pem: String) -> Result<(), Report> {
    // Check the roots first, so that those of another cluster are never saved.
    member.tls.trust(&roots_pem).map_err(|error| explain(&error))?;
    NodeFiles::save_roots(identity, &roots_pem).map_err(|error| explain(&error))?;
    member.roots_pem = roots_pem;
    Ok(())
}

/// Saves new files of this node, then uses them for new connections. Existing connections stay open.
pub fn show(member: &mut Member, home: &StateDir, files: &NodeFiles, role: NodeRole) -> Result<(), Report> {
    home.save_files(files, member.keys.as_ref().filter(|_| role == NodeRole::Manager))?;
    member.tls.trust(&files.root_pem).map_err(|error| explain(&error))?;
    let reloaded = member.tls.reload(&files.certificate_pem, &files.key);
    reloaded.map_err(|error| explain(&error))?;
    member.roots_pem.clone_from(&files.root_pem);
    Ok(())
}

fn did_not_start(member: &mut Member, report: Report) {
    tracing::error!(%report, "the manager of this node could not be started; retrying");
    member.starting.last_error = Some(Refusal::from(report).text);
    member.retry_later(|member| &mut member.starting);
}

/// A worker does not listen, so a Docker Swarm may have taken the default port since it joined. The request for the
/// manager's certificate reports the new address, and the manifest is saved with that certificate.
fn avoid_taken_port(manifest: &mut Manifest) {
    let Ok(listen) = manifest.listen.parse::<SocketAddr>() else { return };
    let Some(host) = manifest.advertise.strip_suffix(&format!(":{PORT}")) else { return };
    if listen.port() == PORT
        && address::is_taken(listen)
        && let Some(spare) = address::spare(listen.ip(), address::is_taken)
    {
        tracing::warn!("port {PORT} is in use, so this node becomes a manager at port {}", spare.port());
        manifest.advertise = format!("{host}:{}", spare.port());
        manifest.listen = spare.to_string();
    }
}

/// Requests a certificate, with a new key each time.
fn ask_for_certificate(member: &mut Member, environment: &DaemonEnvironment) {
    let asked = KeyRequest::generate(&*environment.random);
    let message = wardroom_api::v1::RenewRequest {
        csr_pem: asked.csr_pem.clone(),
        // The state does not keep the address of a worker, but needs it when the worker is promoted again.
        address: member.manifest.advertise.clone(),
    };
    let environment = environment.clone();
    let tls = member.tls.clone();
    let addresses = addresses(member);
    member.ask(async move {
        let answer = manager_client::call(&*environment.net, &tls, &addresses, &message).await;
        NodeEvent::Renewed(asked, answer)
    });
}

/// `files` is the new identity of a worker that is being promoted.
pub fn ask_for_keys(
    member: &mut Member,
    tls: NodeTls,
    files: Option<Box<NodeFiles>>,
    dependencies: Result<Dependencies, Report>,
) -> Result<(), Report> {
    let dependencies = dependencies?;
    let manifest = member.manifest.clone();
    let addresses = addresses(member);
    tracing::info!(node = manifest.node_id, "requesting the cluster's keys");
    member.ask(async move {
        let answer = fetch_keys(&dependencies, &tls, &manifest.cluster_id, &manifest.node_id, &addresses).await;
        NodeEvent::Keys(files, answer)
    });
    Ok(())
}

/// Returns the managers' addresses. The node's own manager comes last, because it may be the one that does not run.
pub fn addresses(member: &Member) -> Vec<String> {
    let own = &member.manifest.advertise;
    let mut addresses = managers_to_ask(&member.instructions().managers, &member.manifest.managers);
    addresses.retain(|address| address != own);
    if member.manager.is_some() {
        addresses.push(own.clone());
    }
    addresses
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_requested_for_a_new_role_a_new_root_or_by_age() {
        let instructions = Instructions::default();
        let worker = CertificateState { role: Role::Worker, is_of_newest_root: true, is_due: false, is_led: false };
        let due = CertificateState { is_due: true, ..worker };
        assert_eq!(needed_action(worker, &instructions), NeededAction::Nothing);
        assert_eq!(needed_action(due, &instructions), NeededAction::Renew);
        let promoted = Instructions { desired_role: Some(Role::Manager), ..instructions.clone() };
        let manager = CertificateState { role: Role::Manager, ..worker };
        assert_eq!(needed_action(worker, &promoted), NeededAction::Renew);
        assert_eq!(needed_action(manager, &promoted), NeededAction::Nothing, "the node has this role already");
        let rotated = Instructions { renew: true, ..instructions.clone() };
        let old = CertificateState { is_of_newest_root: false, ..worker };
        assert_eq!(needed_action(old, &rotated), NeededAction::Renew);
        assert_eq!(
            needed_action(worker, &rotated),
            NeededAction::Nothing,
            "the certificate is of the new root already"
        );
        let removed = Instructions { removed: Some("bye".into()), ..promoted };
        assert_eq!(needed_action(due, &removed), NeededAction::Gone("bye".into()));
        let led = CertificateState { is_led: true, ..manager };
        assert_eq!(needed_action(led, &removed), NeededAction::Doubt);
    }

    #[test]
    fn each_manager_is_asked_once() {
        let list = |names: &[&str]| names.iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(managers_to_ask(&list(&["b", "a"]), &list(&["a", "", "c"])), list(&["b", "a", "c"]));
    }
}
