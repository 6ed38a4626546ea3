//! Creates the cluster, and changes its settings, join tokens, root certificates and networks.

use std::collections::BTreeSet;

use super::audit::{ChangeList, counted, format_duration, shorten};
use super::check_unchanged;
use super::transaction::Transaction;
use crate::command::{RotateRoot, UpdateCluster};
use crate::encoding::Feature;
use crate::event::ObjectKey;
use crate::model::cluster::{Cluster, JoinToken, RetiringRoot};
use crate::model::network::Network;
use crate::model::node::{Node, Role};
use crate::refusal::{Noun, Refusal};
use crate::store::indexes::{NETWORKS, RESTORE_CONFIRMED};
use crate::validate;

/// Creates the cluster with its first nodes.
pub(super) fn bootstrap(transaction: &mut Transaction<'_>, cluster: &Cluster, nodes: &[Node]) -> Result<(), Refusal> {
    if transaction.state.cluster().is_some() {
        return Err(Refusal::AlreadyBootstrapped);
    }
    check_first_nodes(nodes)?;
    // Autolock needs an unlock key, and this command carries none.
    if cluster.autolock {
        return Err(Refusal::UnlockKeyMissing);
    }
    if cluster.worker_token.has_digest(&cluster.manager_token.digest) {
        return Err(Refusal::TokenInvalid);
    }

    transaction.state.cluster = Some(Cluster { version_index: transaction.index, ..cluster.clone() });
    transaction.emit_change(ObjectKey::Cluster);
    for node in nodes {
        transaction.insert(node.id.clone(), node.clone());
    }

    let manager_count = nodes.iter().filter(|node| node.role == Role::Manager).count();
    let detail = format!("{}, {}", counted(manager_count, "manager"), counted(nodes.len() - manager_count, "worker"));
    transaction.audit("cluster.bootstrap", &cluster.name, detail);
    Ok(())
}

/// Checks that the nodes of a new cluster have unique ids and keys, that each manager has a Raft id of its own, and
/// that no worker has one.
fn check_first_nodes(nodes: &[Node]) -> Result<(), Refusal> {
    let mut ids = BTreeSet::new();
    let mut raft_ids = BTreeSet::new();
    let mut keys = BTreeSet::new();
    for node in nodes {
        if !ids.insert(&node.id) {
            return Err(invalid_member(node, "another node has its id"));
        }
        if node.desired_role != node.role {
            return Err(invalid_member(node, "its current and desired roles differ"));
        }
        // An empty fingerprint identifies no key, so several nodes may have it.
        let key = node.certificate.key_fingerprint.as_str();
        if !key.is_empty() && !keys.insert(key) {
            return Err(invalid_member(node, "another node has its key"));
        }
        match node.role {
            Role::Manager if !node.is_in_raft() => return Err(invalid_member(node, "a manager needs a Raft id")),
            Role::Worker if node.is_in_raft() => return Err(invalid_member(node, "a worker has no Raft id")),
            Role::Manager if !raft_ids.insert(node.raft_id) => {
                return Err(invalid_member(node, "another manager has its Raft id"));
            }
            Role::Manager | Role::Worker => {}
        }
    }
    Ok(())
}

fn invalid_member(node: &Node, problem: &str) -> Refusal {
    Refusal::MemberInvalid { node: node.hostname.clone(), problem: problem.into() }
}

/// Changes the certificate lifetime, the heartbeat period, the task history and the snapshot interval.
pub(super) fn update(transaction: &mut Transaction<'_>, new: &UpdateCluster) -> Result<(), Refusal> {
    let cluster = transaction.state.cluster().ok_or(Refusal::NotBootstrapped)?;
    if let Some(lifetime_ms) = new.certificate_lifetime_ms {
        validate::certificate_lifetime(lifetime_ms)?;
    }
    if let Some(heartbeat_ms) = new.heartbeat_ms {
        validate::heartbeat(heartbeat_ms)?;
    }
    if let Some(entries) = new.snapshot_every {
        validate::snapshot_every(entries)?;
    }

    let mut changes = ChangeList::default();
    changes.push_if_changed(
        "certificate life",
        cluster.certificate_lifetime_ms,
        new.certificate_lifetime_ms,
        format_duration,
    );
    changes.push_if_changed("heartbeat", cluster.heartbeat_ms, new.heartbeat_ms, format_duration);
    changes.push_if_changed("task history", cluster.task_history, new.task_history, |tasks| tasks.to_string());
    changes.push_if_changed("snapshot every", cluster.snapshot_every, new.snapshot_every, |count| count.to_string());
    if changes.is_empty() {
        return Ok(());
    }

    transaction.edit_cluster(|cluster| {
        cluster.certificate_lifetime_ms = new.certificate_lifetime_ms.unwrap_or(cluster.certificate_lifetime_ms);
        cluster.heartbeat_ms = new.heartbeat_ms.unwrap_or(cluster.heartbeat_ms);
        cluster.task_history = new.task_history.unwrap_or(cluster.task_history);
        cluster.snapshot_every = new.snapshot_every.unwrap_or(cluster.snapshot_every);
    });
    transaction.audit("cluster.update", transaction.cluster_name(), changes.join());
    Ok(())
}

/// Replaces a join token. The old one admits no node from now on.
pub(super) fn rotate_token(transaction: &mut Transaction<'_>, role: Role, token: &JoinToken) -> Result<(), Refusal> {
    check_token_is_complete(token)?;
    let is_current_token = transaction.state.token_by_digest(&token.digest).is_some();
    if is_current_token {
        return Err(Refusal::TokenInvalid);
    }
    let details = format!("{}, {}", describe_lifetime(token), describe_uses(token.max_uses));
    transaction.edit_cluster(|cluster| *cluster.token_mut(role) = with_zero_uses(token));
    transaction.audit("token.rotate", role.as_str(), details);
    Ok(())
}

fn with_zero_uses(token: &JoinToken) -> JoinToken {
    JoinToken { uses: 0, ..token.clone() }
}

/// Checks that neither the digest nor the encrypted secret of a join token is left blank.
fn check_token_is_complete(token: &JoinToken) -> Result<(), Refusal> {
    if token.digest == [0; 32] || token.encrypted_secret.is_empty() { Err(Refusal::TokenInvalid) } else { Ok(()) }
}

fn describe_lifetime(token: &JoinToken) -> String {
    if token.expires_at_ms == 0 {
        return "does not expire".to_owned();
    }
    let lifetime_ms = token.expires_at_ms.saturating_sub(token.created_at_ms);
    format!("expires in {}", format_duration(u64::try_from(lifetime_ms).unwrap_or(0)))
}

fn describe_uses(max_uses: u32) -> String {
    if max_uses == 0 {
        "for any number of nodes".to_owned()
    } else {
        format!("for {}", counted(usize::try_from(max_uses).unwrap_or(usize::MAX), "node"))
    }
}

/// Sets whether the cluster refuses to pass secrets in environment variables.
pub(super) fn set_refuse_env(transaction: &mut Transaction<'_>, refuse_env: bool) {
    if transaction.state.cluster().is_some_and(|cluster| cluster.refuse_env != refuse_env) {
        transaction.edit_cluster(|cluster| cluster.refuse_env = refuse_env);
        let allowed = !refuse_env;
        audit_allowed_or_refused(transaction, "secrets in environments", allowed);
    }
}

/// Sets whether operators who are not admins may run programs on manager nodes, if those programs would have access to
/// the machine itself.
pub(super) fn allow_operators_on_managers(transaction: &mut Transaction<'_>, allowed: bool) {
    if transaction.state.operators_on_managers() != allowed {
        transaction.set_unhashed_field(|state| &mut state.access.operators_on_managers, allowed);
        audit_allowed_or_refused(transaction, "operators' programs on managers", allowed);
    }
}

/// Audits that a feature is allowed or refused in the whole cluster from now on.
pub(super) fn audit_allowed_or_refused(transaction: &mut Transaction<'_>, feature: &str, allowed: bool) {
    let policy = if allowed { "allowed" } else { "refused" };
    transaction.audit("cluster.update", transaction.cluster_name(), format!("{feature} {policy}"));
}

/// Stops this cluster from making changes in other systems, such as setting new database passwords.
///
/// This is done after a restore. The original cluster may still be running, and the two would overwrite each other's
/// changes.
pub(super) fn suspend_external_changes(transaction: &mut Transaction<'_>) {
    if transaction.state.supports(Feature::RESTORE_RECORD) {
        transaction.set_unhashed_field(|state| &mut state.outside_held_since_ms, Some(transaction.now_ms));
    }
}

/// Lets the cluster make changes in other systems again, such as setting database passwords.
///
/// These changes are suspended after a restore, until an admin confirms that the original cluster no longer runs.
pub(super) fn confirm_old_cluster_gone(transaction: &mut Transaction<'_>) {
    let is_suspended = transaction.state.outside_held_since_ms.is_some();
    if !is_suspended {
        return;
    }
    transaction.set_unhashed_field(|state| &mut state.outside_held_since_ms, None);
    if transaction.state.supports(Feature::RESTORE_CONFIRMATION_TIME) {
        transaction.set_hashed_field(
            RESTORE_CONFIRMED,
            |state| &mut state.restore_confirmed_at_ms,
            ObjectKey::Cluster,
            transaction.now_ms,
        );
    }
    transaction.audit("cluster.update", transaction.cluster_name(), "the old cluster is gone");
}

/// How many replaced root certificates can still be trusted at the same time.
///
/// A client that trusts only the oldest root needs one intermediate certificate for each later root, and the TLS
/// library accepts at most six.
const RETIRING_MAX: usize = 6;

/// Replaces the root certificate and both join tokens. The old root stays trusted until [`retire_root`] removes it.
pub(super) fn rotate_root(transaction: &mut Transaction<'_>, new: &RotateRoot) -> Result<(), Refusal> {
    let cluster = transaction.state.cluster().ok_or(Refusal::NotBootstrapped)?;
    check_unchanged(cluster.version_index, new.expected)?;
    if reuses_root(cluster, new) {
        return Err(Refusal::RootKeyReused);
    }
    if cluster.retiring.len() >= RETIRING_MAX {
        return Err(Refusal::RootsTooMany { retiring: cluster.retiring.len() });
    }
    check_tokens_are_new(cluster, new)?;

    let detail = format!("sha256 {} -> {}", cluster.root_fingerprint, new.root_fingerprint);
    let old_root = RetiringRoot {
        certificate: cluster.root_certificate.clone(),
        fingerprint: cluster.root_fingerprint.clone(),
        key_id: cluster.root_key_id.clone(),
        cross_signed: new.cross_signed.clone(),
        since_ms: transaction.now_ms,
    };
    transaction.edit_cluster(|cluster| {
        cluster.retiring.push(old_root);
        cluster.root_certificate.clone_from(&new.root_certificate);
        cluster.root_fingerprint.clone_from(&new.root_fingerprint);
        cluster.root_key_id.clone_from(&new.root_key_id);
        cluster.root_not_after_ms = new.root_not_after_ms;
        cluster.encrypted_root_key.clone_from(&new.encrypted_root_key);
        cluster.worker_token = with_zero_uses(&new.worker_token);
        cluster.manager_token = with_zero_uses(&new.manager_token);
    });
    transaction.audit("root.rotate", transaction.cluster_name(), detail);
    Ok(())
}

/// Whether the proposed root CA has the same certificate or key as the current root, or as an earlier root that is
/// still trusted.
fn reuses_root(cluster: &Cluster, new: &RotateRoot) -> bool {
    cluster.root_fingerprint == new.root_fingerprint
        || cluster.root_key_id == new.root_key_id
        || cluster
            .retiring
            .iter()
            .any(|root| root.fingerprint == new.root_fingerprint || root.key_id == new.root_key_id)
}

/// Checks that a new root comes with two new join tokens. They must be new because a token contains the root's digest,
/// and they must differ because a token's secret determines the role.
fn check_tokens_are_new(cluster: &Cluster, new: &RotateRoot) -> Result<(), Refusal> {
    check_token_is_complete(&new.worker_token)?;
    check_token_is_complete(&new.manager_token)?;
    let old_tokens = [&cluster.worker_token, &cluster.manager_token];
    let reuses_token = old_tokens
        .iter()
        .any(|old| old.has_digest(&new.worker_token.digest) || old.has_digest(&new.manager_token.digest));
    if reuses_token || new.worker_token.has_digest(&new.manager_token.digest) {
        return Err(Refusal::TokenInvalid);
    }
    Ok(())
}

/// Stops trusting a root certificate that has been replaced. This is refused while a node or an operator still has a
/// valid certificate that this root issued.
pub(super) fn retire_root(transaction: &mut Transaction<'_>, fingerprint: &str) -> Result<(), Refusal> {
    let cluster = transaction.state.cluster().ok_or(Refusal::NotBootstrapped)?;
    let Some(root) = cluster.retiring.iter().find(|root| root.fingerprint == fingerprint) else {
        return Err(Refusal::RootNotRetiring { fingerprint: shorten(fingerprint, 64) });
    };
    let names = transaction.state.holders_of_certificates_from(&root.key_id, transaction.now_ms);
    if !names.is_empty() {
        return Err(Refusal::RootInUse { names });
    }

    transaction.edit_cluster(|cluster| cluster.retiring.retain(|root| root.fingerprint != fingerprint));
    let detail = format!("sha256 {fingerprint}, no certificate hangs on it");
    transaction.audit("root.retire", transaction.cluster_name(), detail);
    Ok(())
}

pub(super) fn create_network(transaction: &mut Transaction<'_>, name: &str, settings: &[u8]) -> Result<(), Refusal> {
    if transaction.state.networks().contains_key(name) {
        return Err(Refusal::NameTaken { noun: Noun::Network, name: name.to_owned() });
    }
    validate::new_network(name, settings, transaction.state.networks().len())?;
    let network = Network { name: name.to_owned(), settings: settings.to_vec(), created_at_ms: transaction.now_ms };
    set_network(transaction, name, Some(network));
    transaction.audit("network.create", name, "");
    Ok(())
}

/// Removes a network that no service uses.
pub(super) fn remove_network(transaction: &mut Transaction<'_>, name: &str) -> Result<(), Refusal> {
    if !transaction.state.networks().contains_key(name) {
        return Err(Refusal::NotFound { noun: Noun::Network, reference: name.to_owned() });
    }
    for service in transaction.state.services().values() {
        if service.spec.run.networks.iter().any(|network| network == name) {
            return Err(Refusal::NetworkInUse { network: name.to_owned(), service: service.spec.name.clone() });
        }
    }
    set_network(transaction, name, None);
    transaction.audit("network.rm", name, "");
    Ok(())
}

/// Stores a network, or deletes it if `new` is `None`.
pub(super) fn set_network(transaction: &mut Transaction<'_>, name: &str, new: Option<Network>) {
    transaction.set_map_entry(NETWORKS, |state| &mut state.services.networks, &name.to_owned(), new);
    transaction.emit_change(ObjectKey::Cluster);
}
