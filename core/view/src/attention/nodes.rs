//! Reports nodes that are down.

use std::collections::BTreeSet;

use wardroom_api::ClusterView;

use super::{About, Check, Findings, Severity};
use crate::{format, keys, members, secrets, time};

pub(super) fn add_findings(view: &ClusterView, now_ms: i64, findings: &mut Findings) {
    for node in view.nodes.values().filter(|node| members::is_down(node) && !members::is_lost_runner(node)) {
        let file_records = || secrets::file_records_on(view, &node.id);
        let erasure_pending = file_records().filter(|file_record| file_record.erasure_pending).count();
        // The node has left the cluster. Only unconfirmed erasures are reported.
        if node.has_left() && erasure_pending == 0 {
            continue;
        }
        let held = file_records().filter(|file_record| secrets::is_in_memory(file_record));
        let held: BTreeSet<&str> = held.map(|file_record| file_record.secret_id.as_str()).collect();
        let mut why = format!("last known holder of {}", format::count(held.len(), "secret"));
        if erasure_pending > 0 {
            why = format!("{why}, {} not confirmed", format::count(erasure_pending, "erasure"));
        }
        let kept = view.tasks.values().filter(|task| task.node_id == node.id && format::is_active(task)).count();
        if kept > 0 {
            let locks = keys::of_manager(view, &node.id).is_some_and(|keys| keys.locks());
            let until = if locks { "the node is back and unlocked" } else { "the node is back" };
            why = format!("{why}; the files of its {} cannot be revoked until {until}", format::count(kept, "task"));
        }
        if !node.message.is_empty() {
            why = format!("{}; {why}", node.message);
        }
        let name = format::node_name(view, node);
        let what = format!("{name} down for {}", time::age(now_ms, node.state_since_ms));
        // The id, because another node may get the name before the command is typed.
        let command = format!("wardroom node ps {}", node.id);
        findings
            .add(Severity::Failure, Check::NodeDown.about(&node.hostname), what, About::Node(node.id.clone()))
            .why(why)
            .command(command);
    }
}
