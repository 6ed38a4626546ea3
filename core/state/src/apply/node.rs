//! Changes the state, availability, role, certificate, address and labels of nodes, and removes nodes permanently.
//!
//! A removed node cannot confirm any erasure, so its files become unconfirmed copies instead of counting as erased.

use std::collections::BTreeMap;
use std::fmt;

use wardroom_records::audit::{Event, FORCE_NEW_CLUSTER_ACTION};

use super::admit::{VERSION_LENGTH_MAX, check_raft_id};
use super::audit::{counted, or_none, shorten};
use super::task::orphan;
use super::transaction::Transaction;
use super::{cluster, file_record, manager_keys, suspect_machine};
use crate::model::file_record::FileRecordKey;
use crate::model::ids::{NodeId, TaskId};
use crate::model::node::{Availability, Certificate, NO_RAFT_ID, Node, NodeState, Role};
use crate::refusal::{Noun, Refusal};
use crate::store::State;
use crate::validate;

/// Records whether a node is reachable. A node that has left the cluster has erased everything, so its pending erasures
/// count as done, and it is no longer suspected of holding secret values.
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
        edit_and_audit(transaction, id, "node.availability", detail, |node| node.availability = to);
    }
    Ok(())
}

/// Changes a node with `edit`, and writes an audit record about it. If `edit` changes the hostname, the record has the
/// new one.
fn edit_and_audit(
    transaction: &mut Transaction<'_>,
    id: &NodeId,
    action: &str,
    detail: String,
    edit: impl FnOnce(&mut Node),
) {
    transaction.edit(id, edit);
    transaction.audit(action, transaction.hostname(id), detail);
}

pub(super) fn set_certificate(
    transaction: &mut Transaction<'_>,
    id: &NodeId,
    certificate: &Certificate,
) -> Result<(), Refusal> {
    transaction.state.require(id)?;
    check_key_is_unique(transaction.state, id, certificate)?;
    record_certificate(transaction, id, certificate);
    Ok(())
}

/// Records a node's certificate, if it is new. The caller has checked that no other node has its key.
///
/// A former manager deletes its state when it gets a new certificate, so it is then no longer a suspect machine.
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

/// Fills in the key id of the cluster's root CA if it is missing, by taking the issuer's key id from `certificate`. It
/// is missing in clusters that were created before wardroom recorded key ids.
pub(super) fn backfill_root_key_id(transaction: &mut Transaction<'_>, certificate: &Certificate) {
    let is_key_id_missing = transaction.state.cluster().is_some_and(|cluster| cluster.root_key_id.is_empty());
    if is_key_id_missing && !certificate.issuer.is_empty() {
        transaction.edit_cluster(|cluster| cluster.root_key_id.clone_from(&certificate.issuer));
    }
}

/// Checks that no node other than `id` has the public key in `certificate`.
pub(super) fn check_key_is_unique(state: &State, id: &NodeId, certificate: &Certificate) -> Result<(), Refusal> {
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
        edit_and_audit(transaction, id, "node.address", detail, |node| address.clone_into(&mut node.address));
    }
    Ok(())
}

/// Records the hostname and the program version that a node reports when it registers.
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
        edit_and_audit(transaction, id, "node.describe", details.join(", "), |node| {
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
        let detail = describe_label_changes(&node.labels, labels);
        edit_and_audit(transaction, id, "node.labels", detail, |node| node.labels.clone_from(labels));
    }
    Ok(())
}

/// Describes a change of labels for the audit log. For example, `-disk, zone=eu` means that `disk` was removed and
/// `zone` was set to `eu`.
fn describe_label_changes(old: &BTreeMap<String, String>, new: &BTreeMap<String, String>) -> String {
    let removed_keys = old.keys().filter(|key| !new.contains_key(*key));
    let mut details: Vec<String> = removed_keys.map(|key| format!("-{key}")).collect();
    let changed_labels = new.iter().filter(|(key, value)| old.get(*key) != Some(value));
    details.extend(changed_labels.map(|(key, value)| format!("{key}={value}")));
    shorten(&details.join(", "), 500)
}

/// The name of an enum variant in lower case, such as `down` or `drain`.
fn lowercase_name(value: impl fmt::Debug) -> String {
    format!("{value:?}").to_lowercase()
}

/// Starts to promote or demote a node. `raft_id` is the node's new Raft id, and is ignored for a demotion. The leader
/// completes the change with [`set_role`].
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

/// Starts to turn a worker into a manager with the given Raft id, and raises an alert. The node keeps its current role
/// until `set_role` completes the promotion.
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

    edit_and_audit(transaction, id, "node.promote", "worker -> manager".to_owned(), |node| {
        node.desired_role = Role::Manager;
        node.raft_id = raft_id;
    });
    transaction.alert("new-manager", &format!("{hostname} was promoted to a manager"));
    Ok(())
}

/// Starts to turn a manager into a worker, or cancels a promotion that is not complete.
///
/// The node keeps its Raft id for now, because it may be a member of the Raft group in either case. [`set_role`] clears
/// the id once the node has left the group.
fn demote(transaction: &mut Transaction<'_>, id: &NodeId) -> Result<(), Refusal> {
    let node = transaction.state.require(id)?;
    let is_manager = node.role == Role::Manager;
    let has_other_manager =
        transaction.state.nodes().values().any(|other| other.id != *id && other.is_manager_and_stays_one());
    if is_manager && !has_other_manager {
        return Err(Refusal::LastManager);
    }

    let detail = if is_manager { "manager -> worker" } else { "its promotion is called off" };
    edit_and_audit(transaction, id, "node.demote", detail.to_owned(), |node| node.desired_role = Role::Worker);
    Ok(())
}

/// Completes a promotion or demotion, once Raft's membership matches the node's desired role. If `certificate` is
/// given, it is recorded as the node's new certificate.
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
        check_key_is_unique(transaction.state, id, certificate)?;
    }

    // If a promotion was cancelled, the node is a worker already (`from == to`), but still has a Raft id to give up.
    let leaves_raft = to == Role::Worker && raft_id != NO_RAFT_ID;
    if from != to || leaves_raft {
        transaction.edit(id, |node| node.role = to);
        let detail = if from == to {
            "a worker still; it takes no part in the consensus".to_owned()
        } else {
            format!("{from} -> {to}")
        };
        transaction.audit("node.role", hostname, detail);
    }
    if leaves_raft {
        remove_from_raft(transaction, id, raft_id);
    }
    if let Some(certificate) = certificate {
        record_certificate(transaction, id, certificate);
    }
    Ok(())
}

/// Records that a node is no longer a member of the Raft group, so that key rotations stop waiting for it.
///
/// The node may still have the cluster's state on its disk, so it is tracked as a suspect machine until it has deleted
/// that copy.
fn remove_from_raft(transaction: &mut Transaction<'_>, id: &NodeId, raft_id: u64) {
    transaction.edit(id, |node| {
        node.raft_id = NO_RAFT_ID;
        node.address.clear();
    });
    transaction.retire_raft_id(raft_id);
    suspect_machine::add_former_manager(transaction, id);
    manager_keys::forget_manager(transaction, id);
    manager_keys::finish_dek_orders_and_prune_keys(transaction);
}

/// Removes a worker. Unless `force` is set, it must be down.
pub(super) fn remove(transaction: &mut Transaction<'_>, id: &NodeId, force: bool) -> Result<(), Refusal> {
    let node = transaction.state.require(id)?;
    let hostname = node.hostname.clone();
    let is_down = node.state == NodeState::Down;
    if node.is_in_raft() {
        return Err(Refusal::NodeIsManager { node: hostname });
    }
    if !is_down && !force {
        return Err(Refusal::NodeNotDown { node: hostname });
    }

    let summary = remove_permanently(transaction, id);
    let force_note = if is_down { "" } else { ", by force" };
    transaction.audit("node.rm", hostname, format!("{summary}{force_note}"));
    Ok(())
}

/// Makes `survivor` the only manager and removes the other managers, after a restore or a permanent loss of the quorum.
///
/// The removed managers and the workers become suspect machines: they may hold values that this state has no record of.
pub(super) fn force_new_cluster(transaction: &mut Transaction<'_>, survivor: &Node) -> Result<(), Refusal> {
    check_survivor(transaction.state, survivor)?;
    let other_managers: Vec<(NodeId, String)> = transaction
        .state
        .managers()
        .filter(|node| node.id != survivor.id)
        .map(|node| (node.id.clone(), node.hostname.clone()))
        .collect();

    // The original cluster may still be running: two or more other managers can form a quorum without the survivor, and
    // a backup restored on a new machine leaves the old managers untouched. In both cases, stop changing other systems,
    // so that the two clusters do not overwrite each other's database passwords.
    let is_new_machine = !transaction.state.nodes().contains_key(&survivor.id);
    if other_managers.len() > 1 || is_new_machine {
        cluster::suspend_external_changes(transaction);
    }

    install_survivor(transaction, survivor);
    suspect_machine::suspect_all_workers(transaction, transaction.now_ms);
    for (id, hostname) in &other_managers {
        suspect_machine::add_former_manager(transaction, id);
        let summary = remove_permanently(transaction, id);
        transaction.audit("node.rm", hostname, format!("{summary}, as a new cluster was forced"));
    }

    let detail = format!("the only manager; {} removed", counted(other_managers.len(), "other manager"));
    transaction.audit(FORCE_NEW_CLUSTER_ACTION, &survivor.hostname, detail);
    manager_keys::finish_dek_orders_and_prune_keys(transaction);
    Ok(())
}

/// Checks the manager that is to remain after a restore or a loss of the quorum.
///
/// It must not have been removed, its key must be unique, and its Raft id must be either the one that it already has or
/// an unused one.
fn check_survivor(state: &State, survivor: &Node) -> Result<(), Refusal> {
    let id = survivor.id.to_string();
    if state.is_subject_removed(&id) {
        return Err(Refusal::IdRetired { noun: Noun::Node, id });
    }
    check_key_is_unique(state, &survivor.id, &survivor.certificate)?;

    let existing = state.nodes().get(&survivor.id);
    let keeps_raft_id = existing.is_some_and(|node| node.is_in_raft() && node.raft_id == survivor.raft_id);
    if keeps_raft_id { Ok(()) } else { check_raft_id(state, survivor.raft_id) }
}

/// Stores `survivor`, the one node that remains a manager when a new cluster is forced. If the state already has this
/// node, it keeps its availability, labels and creation time.
fn install_survivor(transaction: &mut Transaction<'_>, survivor: &Node) {
    let manager = Node { role: Role::Manager, desired_role: Role::Manager, ..survivor.clone() };
    let Some(existing) = transaction.state.nodes().get(&survivor.id).cloned() else {
        let new_node = Node { created_at_ms: transaction.now_ms, state_since_ms: transaction.now_ms, ..manager };
        transaction.insert(survivor.id.clone(), new_node);
        return;
    };

    let updated_node = Node {
        availability: existing.availability,
        labels: existing.labels.clone(),
        created_at_ms: existing.created_at_ms,
        version_index: existing.version_index,
        ..manager
    };
    if updated_node == existing {
        return;
    }
    if updated_node.raft_id != existing.raft_id {
        // A new Raft id means that the manager starts over with new storage and new keys, so its earlier report about
        // its keys no longer applies.
        transaction.retire_raft_id(existing.raft_id);
        manager_keys::forget_manager(transaction, &existing.id);
    }
    transaction.edit(&existing.id, |node| *node = updated_node);
}

/// Removes a node, orphans its tasks, and marks the files that it may still have as unconfirmed. Returns a summary for
/// the audit record.
fn remove_permanently(transaction: &mut Transaction<'_>, id: &NodeId) -> String {
    let tasks: Vec<TaskId> = transaction.state.tasks_on(id).map(|task| task.id.clone()).collect();
    let reason = format!("node {} was removed", transaction.hostname(id));
    for task in &tasks {
        orphan(transaction, task, &reason);
    }

    let live_files = transaction.state.file_records_on(id).filter(|(_, file_record)| file_record.is_live());
    let live_keys: Vec<FileRecordKey> = live_files.map(|(key, _)| key.clone()).collect();
    for key in &live_keys {
        file_record::mark_unconfirmed(transaction, key);
    }

    transaction.remove_node(id);
    manager_keys::forget_manager(transaction, id);
    let receipts = counted(live_keys.len(), "erasure receipt");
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
