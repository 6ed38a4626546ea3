//! Reports nodes that are down or disconnected.

use std::collections::BTreeSet;

use wardroom_api::v1::{FileRecord, Node};
use wardroom_api::{CONFIG, ClusterView};

use super::{About, Check, Findings, Severity};
use crate::evidence::{self, Evidence};
use crate::{Capabilities, copies, format, keys, members, secrets, time};

pub(super) fn add_findings(view: &ClusterView, now_ms: i64, findings: &mut Findings) {
    for node in view.nodes.values().filter(|node| !node.runner) {
        let (severity, state) = if members::is_down(node) {
            (Severity::Failure, "down")
        } else if members::is_disconnected(node) {
            (Severity::Warning, "unreachable")
        } else {
            continue;
        };
        // A node that has left the cluster is reported only as long as it has unconfirmed erasures.
        if node.has_left() && !secrets::file_records_of_node(view, &node.id).any(|file| file.erasure_pending) {
            continue;
        }

        let what = format!("{} {state} for {}", format::node_name(view, node), time::age(now_ms, node.state_since_ms));
        let command = format!("wardroom node ps {}", argument_for(view, node));
        findings
            .add(severity, Check::NodeDown.finding_name(&node.hostname), what, About::Node(node.id.clone()))
            .why(describe_last_known_state(view, node))
            .command(command);
    }
}

/// The node's hostname, or its id if a command or a shell could take the hostname for something else.
fn argument_for<'a>(view: &ClusterView, node: &'a Node) -> &'a str {
    let name = &node.hostname;
    let is_plain = name.starts_with(char::is_alphanumeric)
        && name.chars().all(|character| character.is_ascii_alphanumeric() || "-._".contains(character));
    let is_shared = view.nodes.values().any(|other| other.hostname == *name && other.id != node.id);
    if is_plain && !is_shared && name != "self" { name } else { &node.id }
}

/// Says which tasks had secrets when the node last reported, what it has not confirmed, and why it is unreachable.
fn describe_last_known_state(view: &ClusterView, node: &Node) -> String {
    let (held, sent): (Vec<&FileRecord>, Vec<&FileRecord>) = secrets::file_records_of_node(view, &node.id)
        .filter(|file| !file.secret_name.starts_with(CONFIG) && !Evidence::of_file(view, file).is_confirmed())
        .partition(|file| evidence::was_held(file));

    let suspect = copies::suspect_machines(view).find(|machine| machine.node_id == node.id);
    let mut parts = Vec::new();
    if held.is_empty() && !Capabilities::of(view).confirms_erasures {
        parts.push("Docker lists no task with secrets there, but may have forgotten some".to_owned());
    } else if let Some(machine) = suspect.filter(|_| held.is_empty()) {
        parts.push(format!("any secret may still be in {}", machine.location));
    } else if held.is_empty() {
        parts.push("it had no secrets when it last reported".to_owned());
    } else {
        // Tasks that were replaced elsewhere count too, because the node has not confirmed that they have stopped.
        let tasks: BTreeSet<String> = held.iter().map(|file| format::with_hostnames(view, &file.task_name)).collect();
        let tasks = copies::abbreviated_list(&Vec::from_iter(tasks));
        let secret_ids: BTreeSet<&String> = held.iter().map(|file| &file.secret_id).collect();
        parts.push(format!("{tasks} may still use {}", format::count(secret_ids.len(), "secret")));

        let needs_unlock_key = keys::of_manager(view, &node.id).is_some_and(|keys| keys.needs_unlock_key());
        let condition = if needs_unlock_key { "the node is back and unlocked" } else { "the node is back" };
        parts.push(format!("{} cannot be revoked until {condition}", format::count(held.len(), "secret file")));
    }
    if !sent.is_empty() {
        // A rotation sends a second version of the same file.
        let files: BTreeSet<_> = sent.iter().map(|file| (&file.task_id, &file.target)).collect();
        parts.push(format!("the delivery of {} is not confirmed", format::count(files.len(), "secret file")));
    }
    if !node.message.is_empty() {
        parts.push(node.message.clone());
    }
    parts.join("; ")
}
