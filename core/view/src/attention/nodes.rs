//! Reports nodes that are down.

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_api::v1::Node;

use super::{About, Check, Findings, Severity};
use crate::{format, keys, members, secrets, time};

pub(super) fn add_findings(view: &ClusterView, now_ms: i64, findings: &mut Findings) {
    for node in view.nodes.values().filter(|node| members::is_down(node) && !members::is_unreachable_runner(node)) {
        let pending_erasures =
            secrets::file_records_of_node(view, &node.id).filter(|file| file.erasure_pending).count();
        // A node that has left the cluster is reported only as long as it has unconfirmed erasures.
        if node.has_left() && pending_erasures == 0 {
            continue;
        }

        let what = format!("{} down for {}", format::node_name(view, node), time::age(now_ms, node.state_since_ms));
        // The command uses the id, because another node may take over the hostname before the user runs it.
        let command = format!("wardroom node ps {}", node.id);
        findings
            .add(Severity::Failure, Check::NodeDown.finding_name(&node.hostname), what, About::Node(node.id.clone()))
            .why(describe_down_node(view, node, pending_erasures))
            .command(command);
    }
}

/// Describes why the node is down, how many secrets it may still have, and which files cannot be revoked meanwhile.
fn describe_down_node(view: &ClusterView, node: &Node, pending_erasures: usize) -> String {
    let secret_ids: BTreeSet<&str> = secrets::file_records_of_node(view, &node.id)
        .filter(|file| secrets::may_be_in_memory(file))
        .map(|file| file.secret_id.as_str())
        .collect();
    let mut text = format!("last known holder of {}", format::count(secret_ids.len(), "secret"));
    if pending_erasures > 0 {
        text = format!("{text}, {} not confirmed", format::count(pending_erasures, "erasure"));
    }

    let active_tasks = view.tasks_on_node(&node.id).filter(|task| format::is_active(task)).count();
    if active_tasks > 0 {
        let needs_unlock_key = keys::of_manager(view, &node.id).is_some_and(|keys| keys.needs_unlock_key());
        let condition = if needs_unlock_key { "the node is back and unlocked" } else { "the node is back" };
        let tasks = format::count(active_tasks, "task");
        text = format!("{text}; the files of its {tasks} cannot be revoked until {condition}");
    }

    if node.message.is_empty() { text } else { format!("{}; {text}", node.message) }
}
