//! Changes nodes: their state, availability, role, certificate, address, labels and description. Removes them for good:
//! one at a time, or all other managers when a new cluster is forced.

use std::collections::BTreeMap;
use std::fmt;

use wardroom_records::audit::Event;

use super::admit::{VERSION_LENGTH_MAX, check_raft_id};
use super::audit::{counted, shorten};
use super::task::orphan;
use super::transaction::Transaction;
use super::{cluster, file_record, manager_keys, suspect_machine};
use crate::model::file_record::FileRecordKey;
use crate::model::ids::{NodeId, TaskId};
use crate::model::node::{Availability, Certificate, Node, NodeState, Role};
use crate::refusal::{Noun, Refusal};
use crate::store::State;
use crate::validate;

pub(super) fn set_state(
    transaction: &mut Transaction<'_>,
    id: &NodeId,
    to: NodeState,
    message: &str,
) -> Result<(), Refusal> {
    let node = transaction.state.require(id)?;
    let message = shorten(message, 500);
    let hostname = node.hostname.clone();
    let from = node.state;
    if from == to && node.message == message {
        return Ok(());
    }
    let now_ms = transaction.now_ms;
    transaction.edit(id, |node| {
        if from != to {
            node.state_since_ms = now_ms;
        }
        node.state = to;
        node.message.clone_from(&message);
    });
    if from != to {
        let [from, to] = [from, to].map(lowercase_name);
        transaction.audit_event(&Event::NodeState { hostname: &hostname, from: &from, to: &to, reason: &message });
    }
    if transaction.state.nodes().get(id).is_some_and(Node::has_left) {
        file_record::waive_erasure_receipts(transaction, id);
        suspect_machine::note_departure(transaction, id);
    }
    Ok(())
}

pub(super) fn set_availability(
    transaction: &mut Transaction<'_>,
    id: &NodeId,
    to: Availability,
) -> Result<(), Refusal> {
    let from = transaction.state.require(id)?.availability;
    if from != to {
        let detail = format!("{} -> {}", lowercase_name(from), lowercase_name(to));
        change(transaction, id, "node.availability", detail, |node| node.availability = to);
    }
    Ok(())
}

/// Changes a node, and records that.
fn change(transaction: &mut Transaction<'_>, id: &NodeId, action: &str, detail: String, edit: impl FnOnce(&mut Node)) {
    transaction.edit(id, edit);
    transaction.audit(action, transaction.hostname(id), detail);
}

pub(super) fn set_certificate(
    transaction: &mut Transaction<'_>,
    id: &NodeId,
    certificate: &Certificate,
) -> Result<(), Refusal> {
    transaction.state.require(id)?;
    check_key(transaction.state, id, certificate)?;
    record_certificate(transaction, id, certificate);
    Ok(())
}

/// Records a certificate. The caller has checked the node and the key.
pub(super) fn record_certificate(transaction: &mut Transaction<'_>, id: &NodeId, certificate: &Certificate) {
    let node = transaction.state.nodes().get(id);
    if node.is_some_and(|node| node.certificate != *certificate) {
        transaction.edit(id, |node| node.certificate = certificate.clone());
        backfill_root_key_id(transaction, certificate);
        suspect_machine::note_certificate(transaction, id);
        let detail = format!("sha256 {}", shorten(&certificate.fingerprint, 64));
        transaction.audit("node.certificate", transaction.hostname(id), detail);
    }
}

/// In a cluster from before issuers were recorded, takes the root's key id from the first certificate that names it.
pub(super) fn backfill_root_key_id(transaction: &mut Transaction<'_>, certificate: &Certificate) {
    let unknown = transaction.state.cluster().is_some_and(|cluster| cluster.root_key_id.is_empty());
    if unknown && !certificate.issuer.is_empty() {
        transaction.edit_cluster(|cluster| cluster.root_key_id.clone_from(&certificate.issuer));
    }
}

/// Checks that no other node has the same key.
pub(super) fn check_key(state: &State, id: &NodeId, certificate: &Certificate) -> Result<(), Refusal> {
    match state.node_by_key(&certificate.key_fingerprint) {
        Some(other) if other.id != *id => {
            Err(Refusal::KeyTaken { hostname: other.hostname.clone(), id: other.id.to_string() })
        }
        _ => Ok(()),
    }
}

pub(super) fn set_address(transaction: &mut Transaction<'_>, id: &NodeId, address: &str) -> Result<(), Refusal> {
    let node = transaction.state.require(id)?;
    validate::address(address)?;
    if node.address != address {
        let detail = format!("{} -> {address}", or_none(&node.address));
        change(transaction, id, "node.address", detail, |node| address.clone_into(&mut node.address));
    }
    Ok(())
}

pub(super) fn describe(
    transaction: &mut Transaction<'_>,
    id: &NodeId,
    hostname: &str,
    version: &str,
) -> Result<(), Refusal> {
    let node = transaction.state.require(id)?;
    validate::hostname(hostname)?;
    let version = shorten(version, VERSION_LENGTH_MAX);
    let mut details = Vec::new();
    if node.hostname != hostname {
        details.push(format!("hostname {} -> {hostname}", node.hostname));
    }
    if node.version != version {
        details.push(format!("version {} -> {version}", or_none(&node.version)));
    }
    if !details.is_empty() {
        change(transaction, id, "node.describe", details.join(", "), |node| {
            hostname.clone_into(&mut node.hostname);
            node.version = version;
        });
    }
    Ok(())
}

pub(super) fn set_labels(
    transaction: &mut Transaction<'_>,
    id: &NodeId,
    labels: &BTreeMap<String, String>,
) -> Result<(), Refusal> {
    let node = transaction.state.require(id)?;
    if node.labels != *labels {
        let detail = label_changes(&node.labels, labels);
        change(transaction, id, "node.labels", detail, |node| node.labels.clone_from(labels));
    }
    Ok(())
}

/// The changed labels, as `-disk, zone=eu`.
fn label_changes(old: &BTreeMap<String, String>, new: &BTreeMap<String, String>) -> String {
    let gone = old.keys().filter(|key| !new.contains_key(*key));
    let mut details: Vec<String> = gone.map(|key| format!("-{key}")).collect();
    let set = new.iter().filter(|(key, value)| old.get(*key) != Some(value));
    details.extend(set.map(|(key, value)| format!("{key}={value}")));
    shorten(&details.join(", "), 500)
}

fn or_none(text: &str) -> &str {
    if text.is_empty() { "none" } else { text }
}

/// The name of a state or an availability.
fn lowercase_name(value: impl fmt::Debug) -> String {
    format!("{value:?}").to_lowercase()
}

pub(super) fn set_desired_role(
    transaction: &mut Transaction<'_>,
    id: &NodeId,
    to: Role,
    raft_id: u64,
) -> Result<(), Refusal> {
    let node = transaction.state.require(id)?;
    if node.desired_role == to {
        return Ok(());
    }
    match to {
        Role::Manager => promote(transaction, id, raft_id),
        Role::Worker => demote(transaction, id),
    }
}

fn promote(transaction: &mut Transaction<'_>, id: &NodeId, raft_id: u64) -> Result<(), Refusal> {
    let node = transaction.state.require(id)?;
    let hostname = node.hostname.clone();
    if transaction.state.is_runner(id) {
        return Err(Refusal::NodeIsRunner { node: hostname });
    }
    if node.is_in_raft() {
        return Err(Refusal::StillDemoting { node: hostname });
    }
    check_raft_id(transaction.state, raft_id)?;
    change(transaction, id, "node.promote", "worker -> manager".to_owned(), |node| {
        node.desired_role = Role::Manager;
        node.raft_id = raft_id;
    });
    transaction.alert("new-manager", &format!("{hostname} was promoted to a manager"));
    Ok(())
}

/// Demotes a manager, or cancels a promotion that is not complete. Raft may count the node as a member already, so the
/// node keeps its Raft id until [`set_role`] records that it has left.
fn demote(transaction: &mut Transaction<'_>, id: &NodeId) -> Result<(), Refusal> {
    let node = transaction.state.require(id)?;
    let is_manager = node.role == Role::Manager;
    // A node that is still being promoted does not count.
    let remains = |other: &Node| other.id != *id && (other.role, other.desired_role) == (Role::Manager, Role::Manager);
    if is_manager && !transaction.state.nodes().values().any(remains) {
        return Err(Refusal::LastManager);
    }
    let detail = if is_manager { "manager -> worker" } else { "its promotion is called off" };
    change(transaction, id, "node.demote", detail.to_owned(), |node| node.desired_role = Role::Worker);
    Ok(())
}

pub(super) fn set_role(
    transaction: &mut Transaction<'_>,
    id: &NodeId,
    to: Role,
    certificate: Option<&Certificate>,
) -> Result<(), Refusal> {
    let node = transaction.state.require(id)?;
    let hostname = node.hostname.clone();
    let from = node.role;
    let desired = node.desired_role;
    let raft_id = node.raft_id;
    if to != desired {
        return Err(Refusal::RoleNotDesired { node: hostname, desired });
    }
    if let Some(certificate) = certificate {
        check_key(transaction.state, id, certificate)?;
    }
    let leaves = to == Role::Worker && raft_id != 0;
    if from != to || leaves {
        transaction.edit(id, |node| {
            node.role = to;
            if leaves {
                node.raft_id = 0;
                node.address.clear();
            }
        });
        let detail = if from == to {
            "a worker still; it takes no part in the consensus".to_owned()
        } else {
            format!("{from} -> {to}")
        };
        transaction.audit("node.role", hostname, detail);
        if leaves {
            transaction.retire_raft_id(raft_id);
            suspect_machine::add_former_manager(transaction, id);
            manager_keys::forget(transaction, id);
            manager_keys::update_key_progress(transaction);
        }
    }
    if let Some(certificate) = certificate {
        record_certificate(transaction, id, certificate);
    }
    Ok(())
}

pub(super) fn remove(transaction: &mut Transaction<'_>, id: &NodeId, force: bool) -> Result<(), Refusal> {
    let node = transaction.state.require(id)?;
    let hostname = node.hostname.clone();
    let down = node.state == NodeState::Down;
    if node.is_in_raft() {
        return Err(Refusal::NodeIsManager { node: hostname });
    }
    if !down && !force {
        return Err(Refusal::NodeNotDown { node: hostname });
    }
    let left = add_tombstone(transaction, id);
    let forced = if down { "" } else { ", by force" };
    transaction.audit("node.rm", hostname, format!("{left}{forced}"));
    Ok(())
}

/// Makes this manager the only one, after the quorum was lost for good.
pub(super) fn force_new_cluster(transaction: &mut Transaction<'_>, survivor: &Node) -> Result<(), Refusal> {
    check_survivor(transaction, survivor)?;
    let others = transaction.state.managers().filter(|node| node.id != survivor.id);
    let others: Vec<(NodeId, String)> = others.map(|node| (node.id.clone(), node.hostname.clone())).collect();
    // The other managers may still run and have a quorum without the survivor, unless there was at most one. A new
    // manager comes from a backup, so the whole old cluster may still run.
    if others.len() > 1 || !transaction.state.nodes().contains_key(&survivor.id) {
        cluster::suspend_external_changes(transaction);
    }
    install_survivor(transaction, survivor);
    suspect_machine::add_workers(transaction, transaction.now_ms);
    for (id, hostname) in &others {
        suspect_machine::add_former_manager(transaction, id);
        let left = add_tombstone(transaction, id);
        transaction.audit("node.rm", hostname, format!("{left}, as a new cluster was forced"));
    }
    let detail = format!("the only manager; {} removed", counted(others.len(), "other manager"));
    transaction.audit("cluster.force-new", &survivor.hostname, detail);
    manager_keys::update_key_progress(transaction);
    Ok(())
}

fn check_survivor(transaction: &Transaction<'_>, survivor: &Node) -> Result<(), Refusal> {
    let state = &*transaction.state;
    let id = survivor.id.to_string();
    if state.subject_removed(&id) {
        return Err(Refusal::IdRetired { noun: Noun::Node, id });
    }
    check_key(state, &survivor.id, &survivor.certificate)?;
    let keeps = |node: &Node| survivor.raft_id != 0 && node.raft_id == survivor.raft_id;
    match state.nodes().get(&survivor.id) {
        Some(node) if keeps(node) => Ok(()),
        _ => check_raft_id(state, survivor.raft_id),
    }
}

fn install_survivor(transaction: &mut Transaction<'_>, survivor: &Node) {
    let manager = Node { role: Role::Manager, desired_role: Role::Manager, ..survivor.clone() };
    let Some(known) = transaction.state.nodes().get(&survivor.id).cloned() else {
        let new = Node { created_at_ms: transaction.now_ms, state_since_ms: transaction.now_ms, ..manager };
        return transaction.insert(survivor.id.clone(), new);
    };
    let kept = Node {
        availability: known.availability,
        labels: known.labels.clone(),
        created_at_ms: known.created_at_ms,
        version_index: known.version_index,
        ..manager
    };
    if kept == known {
        return;
    }
    if kept.raft_id != known.raft_id {
        // The manager has new storage, and so new keys.
        transaction.retire_raft_id(known.raft_id);
        manager_keys::forget(transaction, &known.id);
    }
    transaction.edit(&known.id, |node| *node = kept);
}

/// Removes the node. Its tasks become orphans, and its missing erasure receipts are no longer expected.
fn add_tombstone(transaction: &mut Transaction<'_>, id: &NodeId) -> String {
    let tasks: Vec<TaskId> = transaction.state.tasks_on(id).map(|task| task.id.clone()).collect();
    let reason = format!("node {} was removed", transaction.hostname(id));
    for task in &tasks {
        orphan(transaction, task, &reason);
    }
    let erasure_pending = transaction.state.file_records_on(id).filter(|(_, file_record)| file_record.is_live());
    let erasure_pending: Vec<FileRecordKey> = erasure_pending.map(|(key, _)| key.clone()).collect();
    for key in &erasure_pending {
        file_record::mark_unconfirmed(transaction, key);
    }
    transaction.remove_node(id);
    manager_keys::forget(transaction, id);
    let receipts = counted(erasure_pending.len(), "erasure receipt");
    format!("{} left, {receipts} never came", counted(tasks.len(), "task"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Command;
    use crate::testing::{Script, expect};

    #[test]
    fn a_change_of_a_node_is_recorded_once() {
        let mut script = Script::new();
        let node = || NodeId::new("n1");
        let down =
            || Command::SetNodeState { node: node(), state: NodeState::Down, message: "3 heartbeats missed".into() };
        expect(&script.play(down()), "node n1\nnode.state ember [ok] unknown -> down: 3 heartbeats missed");
        expect(&script.play(down()), "");
        let drain = || Command::SetAvailability { node: node(), availability: Availability::Drain };
        expect(&script.play(drain()), "node n1\nnode.availability ember [ok] active -> drain");
        expect(&script.play(drain()), "");
        let certificate = Certificate {
            fingerprint: "ab".into(),
            key_fingerprint: "key-n1".into(),
            issuer: "k0".into(),
            not_before_ms: 1,
            not_after_ms: 2,
        };
        let renew = || Command::SetCertificate { node: node(), certificate: certificate.clone() };
        expect(&script.play(renew()), "node n1\nnode.certificate ember [ok] sha256 ab");
        expect(&script.play(renew()), "");
        let labels = |pairs: &[(&str, &str)]| Command::SetLabels {
            node: node(),
            labels: pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
        };
        expect(
            &script.play(labels(&[("disk", "ssd"), ("zone", "eu")])),
            "node n1\nnode.labels ember [ok] disk=ssd, zone=eu",
        );
        expect(&script.play(labels(&[("zone", "us")])), "node n1\nnode.labels ember [ok] -disk, zone=us");
        expect(&script.play(labels(&[("zone", "us")])), "");
        let describe = || Command::DescribeNode { node: node(), hostname: "ash".into(), version: "0.4.0".into() };
        expect(
            &script.play(describe()),
            "node n1\nnode.describe ash [ok] hostname ember -> ash, version none -> 0.4.0",
        );
        expect(&script.play(describe()), "");
        let unknown = Command::SetAvailability { node: NodeId::new("n9"), availability: Availability::Drain };
        expect(&script.play(unknown), "NotFound: node n9 not found");
    }

    #[test]
    fn a_managers_address_needs_a_host_and_a_port() {
        let mut script = Script::new();
        let move_to = |address: &str| Command::SetNodeAddress { node: NodeId::new("m1"), address: address.into() };
        expect(&script.play(move_to("10.0.0.5:2377")), "node m1\nnode.address harbour [ok] none -> 10.0.0.5:2377");
        expect(&script.play(move_to("10.0.0.5:2377")), "");
        expect(
            &script.play(move_to("[fd00::5]:2377")),
            "node m1\nnode.address harbour [ok] 10.0.0.5:2377 -> [fd00::5]:2377",
        );
        expect(
            &script.play(move_to("fd00::5:2377")),
            "Invalid: 'fd00::5:2377' is not a valid node address; specify host:port, such as 10.0.0.5:2377",
        );
    }

    #[test]
    fn two_nodes_cannot_have_the_same_key() {
        let mut script = Script::new();
        let renew = |node: &str| Command::SetCertificate {
            node: NodeId::new(node),
            certificate: Certificate { key_fingerprint: "key".into(), ..Certificate::default() },
        };
        script.play(renew("n1"));
        expect(
            &script.play(renew("n2")),
            "AlreadyExists: node ember already has this key; propose again with its id, n1",
        );
        script.play(Command::SetCertificate { node: NodeId::new("n1"), certificate: Certificate::default() });
        assert_eq!(script.state.node_by_key("key"), None);
        expect(&script.play(renew("n2")), "node n2\nnode.certificate flint [ok] sha256 ");
    }
}
