//! Creates the cluster, once, and changes its settings, join tokens, roots, networks and format.

use std::collections::BTreeSet;

use super::audit::{counted, describe_setting_change, format_duration, shorten};
use super::check_unchanged;
use super::transaction::Transaction;
use crate::command::{RotateRoot, UpdateCluster};
use crate::encoding::OLDEST_FORMAT;
use crate::event::ObjectKey;
use crate::model::cluster::{Cluster, JoinToken, RetiringRoot};
use crate::model::network::Network;
use crate::model::node::{Node, Role};
use crate::model::operator::{Operator, OperatorRole};
use crate::model::service::Service;
use crate::refusal::{Noun, Refusal};
use crate::store::Format5;
use crate::store::indexes::{NETWORKS, RESTORE_CONFIRMED};
use crate::validate;

/// Creates the cluster with its first nodes.
pub(super) fn bootstrap(transaction: &mut Transaction<'_>, cluster: &Cluster, nodes: &[Node]) -> Result<(), Refusal> {
    if transaction.state.cluster().is_some() {
        return Err(Refusal::AlreadyBootstrapped);
    }
    check_members(nodes)?;
    if cluster.autolock {
        return Err(Refusal::UnlockKeyMissing);
    }
    if cluster.worker_token.is(&cluster.manager_token.digest) {
        return Err(Refusal::TokenInvalid);
    }
    transaction.state.base.cluster = Some(Cluster { version_index: transaction.index, ..cluster.clone() });
    transaction.emit_change(ObjectKey::Cluster);
    for node in nodes {
        transaction.insert(node.id.clone(), node.clone());
    }
    let managers = nodes.iter().filter(|node| node.role == Role::Manager).count();
    let workers = counted(nodes.len() - managers, "worker");
    transaction.audit("cluster.bootstrap", &cluster.name, format!("{}, {workers}", counted(managers, "manager")));
    Ok(())
}

fn check_members(nodes: &[Node]) -> Result<(), Refusal> {
    let mut ids = BTreeSet::new();
    let mut raft_ids = BTreeSet::new();
    let mut keys = BTreeSet::new();
    for node in nodes {
        let invalid = |problem: &str| Refusal::MemberInvalid { node: node.hostname.clone(), problem: problem.into() };
        if !ids.insert(&node.id) {
            return Err(invalid("another node has its id"));
        }
        if node.desired_role != node.role {
            return Err(invalid("its current and desired roles differ"));
        }
        let key = node.certificate.key_fingerprint.as_str();
        if !key.is_empty() && !keys.insert(key) {
            return Err(invalid("another node has its key"));
        }
        match (node.role, node.raft_id) {
            (Role::Manager, 0) => return Err(invalid("a manager needs a Raft id")),
            (Role::Worker, 1..) => return Err(invalid("a worker has no Raft id")),
            (Role::Manager, raft_id) if !raft_ids.insert(raft_id) => {
                return Err(invalid("another manager has its Raft id"));
            }
            _ => {}
        }
    }
    Ok(())
}

pub(super) fn update(transaction: &mut Transaction<'_>, new: &UpdateCluster) -> Result<(), Refusal> {
    let cluster = transaction.state.cluster().ok_or(Refusal::NotBootstrapped)?;
    new.certificate_lifetime_ms.map_or(Ok(()), validate::certificate_lifetime)?;
    new.heartbeat_ms.map_or(Ok(()), validate::heartbeat)?;
    new.snapshot_every.map_or(Ok(()), validate::snapshot_every)?;
    let changes = [
        describe_setting_change(
            "certificate life",
            cluster.certificate_lifetime_ms,
            new.certificate_lifetime_ms,
            format_duration,
        ),
        describe_setting_change("heartbeat", cluster.heartbeat_ms, new.heartbeat_ms, format_duration),
        describe_setting_change("task history", cluster.task_history, new.task_history, |tasks| tasks.to_string()),
        describe_setting_change("snapshot every", cluster.snapshot_every, new.snapshot_every, |entries| {
            entries.to_string()
        }),
    ];
    let details: Vec<String> = changes.into_iter().flatten().collect();
    if !details.is_empty() {
        transaction.edit_cluster(|cluster| {
            cluster.certificate_lifetime_ms = new.certificate_lifetime_ms.unwrap_or(cluster.certificate_lifetime_ms);
            cluster.heartbeat_ms = new.heartbeat_ms.unwrap_or(cluster.heartbeat_ms);
            cluster.task_history = new.task_history.unwrap_or(cluster.task_history);
            cluster.snapshot_every = new.snapshot_every.unwrap_or(cluster.snapshot_every);
        });
        transaction.audit("cluster.update", transaction.cluster_name(), details.join(", "));
    }
    Ok(())
}

/// Replaces a join token. The old one admits no node from now on.
pub(super) fn rotate_token(transaction: &mut Transaction<'_>, role: Role, token: &JoinToken) -> Result<(), Refusal> {
    check_token(token)?;
    if transaction.state.token_by_digest(&token.digest).is_some() {
        return Err(Refusal::TokenInvalid);
    }
    let details = format!("{}, {}", describe_lifetime(token), describe_uses(token.max_uses));
    transaction.edit_cluster(|cluster| *cluster.token_mut(role) = unused(token));
    transaction.audit("token.rotate", role.as_str(), details);
    Ok(())
}

fn unused(token: &JoinToken) -> JoinToken {
    JoinToken { uses: 0, ..token.clone() }
}

/// Checks that a token can admit a node, and has its sealed secret.
fn check_token(token: &JoinToken) -> Result<(), Refusal> {
    if token.digest == [0; 32] || token.encrypted_secret.is_empty() { Err(Refusal::TokenInvalid) } else { Ok(()) }
}

fn describe_lifetime(token: &JoinToken) -> String {
    if token.expires_at_ms == 0 {
        return "does not expire".to_owned();
    }
    let life = token.expires_at_ms.saturating_sub(token.created_at_ms);
    format!("expires in {}", format_duration(u64::try_from(life).unwrap_or(0)))
}

fn describe_uses(max_uses: u32) -> String {
    if max_uses == 0 {
        "for any number of nodes".to_owned()
    } else {
        format!("for {}", counted(usize::try_from(max_uses).unwrap_or(usize::MAX), "node"))
    }
}

/// Sets whether secrets in environments are refused.
pub(super) fn set_refuse_env(transaction: &mut Transaction<'_>, refuse_env: bool) {
    if transaction.state.cluster().is_some_and(|cluster| cluster.refuse_env != refuse_env) {
        transaction.edit_cluster(|cluster| cluster.refuse_env = refuse_env);
        audit_policy(transaction, "secrets in environments", !refuse_env);
    }
}

pub(super) fn allow_operators_on_managers(transaction: &mut Transaction<'_>, allowed: bool) {
    if transaction.state.format() >= 5 && transaction.state.operators_on_managers() != allowed {
        transaction.edit_part(|state| &mut state.format5.operators_on_managers, |is_allowed| *is_allowed = allowed);
        audit_policy(transaction, "operators' programs on managers", allowed);
    }
}

/// Records that something is allowed to everybody from now on, or refused.
pub(super) fn audit_policy(transaction: &mut Transaction<'_>, what: &str, allowed: bool) {
    let policy = if allowed { "allowed" } else { "refused" };
    transaction.audit("cluster.update", transaction.cluster_name(), format!("{what} {policy}"));
}

/// Raises the format of commands and states. A manager that does not support the new one refuses the log entry by that
/// entry's own format.
pub(super) fn raise_format(transaction: &mut Transaction<'_>, format: u8) {
    let before = transaction.state.format();
    if format <= before {
        return;
    }
    if before < 5 && format >= 5 {
        // Operators who exist already keep what they may do.
        let is_restricted = |operator: &Operator| operator.role == OperatorRole::Operator;
        let format5 = Format5 {
            operators_on_managers: transaction.state.operators().values().any(is_restricted),
            outside_held_since_ms: transaction.state.restored_at_ms(),
            ..Format5::default()
        };
        transaction.edit_part(|state| &mut state.format5, |part| *part = format5);
    }
    transaction.edit_part(|state| &mut state.format_offset, |format_offset| *format_offset = format - OLDEST_FORMAT);
    if before < 6 && format >= 6 {
        transaction.emit_change(ObjectKey::Monitoring);
        transaction.emit_change(ObjectKey::Teams);
    }
    if before < 6 {
        super::unconfirmed_copy::backfill_removed_nodes(transaction);
    }
    if before < 7 {
        super::suspect_machine::backfill(transaction);
    }
    if before < 7 && format >= 7 {
        super::operator::history::begin(transaction, transaction.state.audit_length() > 1);
    }
    // A new cluster gets the newest format right after its first change, so nothing is upgraded. Formats before 5 have
    // this record in any case, because released managers write it.
    if format < 5 || transaction.state.audit_length() > 1 {
        let managers = transaction.state.nodes().values().filter(|node| node.role == Role::Manager).count();
        let detail = format!("format {before} -> {format}, understood by {}", counted(managers, "manager"));
        transaction.audit("cluster.upgrade", transaction.cluster_name(), detail);
    }
}

/// Lets changes outside the cluster wait, because another cluster may still make them.
pub(super) fn suspend_external_changes(transaction: &mut Transaction<'_>) {
    if transaction.state.format() >= 5 {
        let now_ms = transaction.now_ms;
        transaction.edit_part(|state| &mut state.format5.outside_held_since_ms, |held_ms| *held_ms = Some(now_ms));
    }
}

pub(super) fn confirm_old_cluster_gone(transaction: &mut Transaction<'_>) {
    if transaction.state.format5.outside_held_since_ms.is_some() {
        transaction.edit_part(|state| &mut state.format5.outside_held_since_ms, |held_ms| *held_ms = None);
        if transaction.state.format() >= 8 {
            transaction.set_part(
                RESTORE_CONFIRMED,
                |state| &mut state.format8.restore_confirmed_at_ms,
                ObjectKey::Cluster,
                transaction.now_ms,
            );
        }
        transaction.audit("cluster.update", transaction.cluster_name(), "the old cluster is gone");
    }
}

/// The most retiring roots. A client that trusts only the oldest root needs one intermediate for each rotation since,
/// and TLS allows six.
const RETIRING_MAX: usize = 6;

/// Replaces the root certificate. An older root is removed once no certificate needs it.
pub(super) fn rotate_root(transaction: &mut Transaction<'_>, new: &RotateRoot) -> Result<(), Refusal> {
    let cluster = transaction.state.cluster().ok_or(Refusal::NotBootstrapped)?;
    check_unchanged(cluster.version_index, new.expected)?;
    let known = |fingerprint: &str, key_id: &str| fingerprint == new.root_fingerprint || key_id == new.root_key_id;
    let retiring = &cluster.retiring;
    if known(&cluster.root_fingerprint, &cluster.root_key_id)
        || retiring.iter().any(|root| known(&root.fingerprint, &root.key_id))
    {
        return Err(Refusal::RootKeyReused);
    }
    if retiring.len() >= RETIRING_MAX {
        return Err(Refusal::RootsTooMany { retiring: retiring.len() });
    }
    check_tokens(cluster, new)?;
    let detail = format!("sha256 {} -> {}", cluster.root_fingerprint, new.root_fingerprint);
    let since_ms = transaction.now_ms;
    transaction.edit_cluster(|cluster| {
        cluster.retiring.push(RetiringRoot {
            certificate: std::mem::replace(&mut cluster.root_certificate, new.root_certificate.clone()),
            fingerprint: std::mem::replace(&mut cluster.root_fingerprint, new.root_fingerprint.clone()),
            key_id: std::mem::replace(&mut cluster.root_key_id, new.root_key_id.clone()),
            cross_signed: new.cross_signed.clone(),
            since_ms,
        });
        cluster.root_not_after_ms = new.root_not_after_ms;
        cluster.encrypted_root_key.clone_from(&new.encrypted_root_key);
        cluster.worker_token = unused(&new.worker_token);
        cluster.manager_token = unused(&new.manager_token);
    });
    transaction.audit("root.rotate", transaction.cluster_name(), detail);
    Ok(())
}

/// Requires new tokens for both roles. A token contains the root's digest, and its secret identifies the role.
fn check_tokens(cluster: &Cluster, new: &RotateRoot) -> Result<(), Refusal> {
    check_token(&new.worker_token)?;
    check_token(&new.manager_token)?;
    let known = [&cluster.worker_token, &cluster.manager_token];
    let kept = known.iter().any(|token| token.is(&new.worker_token.digest) || token.is(&new.manager_token.digest));
    if kept || new.worker_token.is(&new.manager_token.digest) {
        return Err(Refusal::TokenInvalid);
    }
    Ok(())
}

pub(super) fn retire_root(transaction: &mut Transaction<'_>, fingerprint: &str) -> Result<(), Refusal> {
    let cluster = transaction.state.cluster().ok_or(Refusal::NotBootstrapped)?;
    let root = cluster.retiring.iter().find(|root| root.fingerprint == fingerprint);
    let root = root.ok_or_else(|| Refusal::RootNotRetiring { fingerprint: shorten(fingerprint, 64) })?;
    let names = transaction.state.holders_of_certificates_from(&root.key_id, transaction.now_ms);
    if !names.is_empty() {
        return Err(Refusal::RootInUse { names });
    }
    transaction.edit_cluster(|cluster| cluster.retiring.retain(|root| root.fingerprint != fingerprint));
    transaction.audit(
        "root.retire",
        transaction.cluster_name(),
        format!("sha256 {fingerprint}, no certificate hangs on it"),
    );
    Ok(())
}

/// Does nothing in a state of an earlier format than 5, like the removal. No manager proposes it there.
pub(super) fn create_network(transaction: &mut Transaction<'_>, name: &str, settings: &[u8]) -> Result<(), Refusal> {
    if transaction.state.format() < 5 {
        return Ok(());
    }
    if transaction.state.networks().contains_key(name) {
        return Err(Refusal::NameTaken { noun: Noun::Network, name: name.to_owned() });
    }
    validate::new_network(name, settings, transaction.state.networks().len())?;
    let network = Network { name: name.to_owned(), settings: settings.to_vec(), created_at_ms: transaction.now_ms };
    set_network(transaction, name, Some(network));
    transaction.audit("network.create", name, "");
    Ok(())
}

pub(super) fn remove_network(transaction: &mut Transaction<'_>, name: &str) -> Result<(), Refusal> {
    if transaction.state.format() < 5 {
        return Ok(());
    }
    if !transaction.state.networks().contains_key(name) {
        return Err(Refusal::NotFound { noun: Noun::Network, reference: name.to_owned() });
    }
    let uses = |service: &&Service| service.spec.run.networks.iter().any(|used| used == name);
    if let Some(service) = transaction.state.services().values().find(uses) {
        return Err(Refusal::NetworkInUse { network: name.to_owned(), service: service.spec.name.clone() });
    }
    set_network(transaction, name, None);
    transaction.audit("network.rm", name, "");
    Ok(())
}

pub(super) fn set_network(transaction: &mut Transaction<'_>, name: &str, new: Option<Network>) {
    transaction.set_entry(NETWORKS, |state| &mut state.format5.networks, &name.to_owned(), new);
    transaction.emit_change(ObjectKey::Cluster);
}
