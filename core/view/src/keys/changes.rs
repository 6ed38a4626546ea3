//! Tracks how far each node has applied a change of keys: a new root certificate, new DEKs (disk keys) or a new unlock
//! key. All of them are described by a [`KeyChange`], which the console and the commands show as progress.

use wardroom_api::ClusterView;
use wardroom_api::v1::{DekOrder, DekReason, Node};

use crate::{format, keys, members, time};

/// The number of steps that switching to a new unlock key adds to the start of a DEK rotation.
const UNLOCK_KEY_STEPS: u64 = 1;
/// A duration below this limit is shown exactly. A longer one is shown in whole hours or days.
const PRECISE_DURATION_LIMIT_MS: i64 = 3_600_000;

/// How far one node has applied a change of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeProgress {
    // RENAME: hostname
    pub name: String,
    // RENAME: steps_done
    pub done: u64,
    // RENAME: total_steps
    pub total: u64,
    // RENAME: is_unreachable
    pub away: bool,
    /// The node's state as it is shown to the user, such as `not started`.
    // RENAME: status_text
    pub words: String,
}

impl NodeProgress {
    pub fn is_done(&self) -> bool {
        self.done >= self.total
    }
}

/// A root rotation or a DEK rotation, with the progress of each node that takes part in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyChange {
    /// Identifies the change: `root` for the root rotation, or `order/7` for DEK rotation 7.
    pub key: String,
    // RENAME: description
    pub what: String,
    pub at_ms: i64,
    /// The actor who started a DEK rotation. Empty for a root rotation.
    // RENAME: started_by
    pub by: String,
    /// The Raft index at which a DEK rotation was started. 0 for a root rotation.
    pub index: u64,
    /// The progress of each node. The nodes that are not done come first.
    // RENAME: nodes
    pub parts: Vec<NodeProgress>,
}

impl KeyChange {
    /// The number of nodes that have applied the change.
    // RENAME: done_count
    pub fn done(&self) -> usize {
        self.parts.iter().filter(|node| node.is_done()).count()
    }

    pub fn is_done(&self) -> bool {
        self.done() == self.parts.len()
    }

    /// Returns the hostnames of the nodes that are not done, and separately those of them that are unreachable.
    // RENAME: pending_hostnames
    pub fn owing(&self) -> (Vec<&str>, Vec<&str>) {
        let mut pending = Vec::new();
        let mut unreachable = Vec::new();
        for node in self.parts.iter().filter(|node| !node.is_done()) {
            pending.push(node.name.as_str());
            if node.away {
                unreachable.push(node.name.as_str());
            }
        }
        (pending, unreachable)
    }

    /// Returns the number of nodes that are done and the number of all nodes.
    // RENAME: done_and_total
    pub fn share(&self) -> (u64, u64) {
        (self.done() as u64, self.parts.len() as u64)
    }
}

/// The current and recent changes of keys: an unfinished root rotation first, then the DEK rotations, newest first.
pub fn key_changes(view: &ClusterView) -> Vec<KeyChange> {
    let mut changes = Vec::new();
    if view.cluster.as_ref().is_some_and(|cluster| !cluster.retiring.is_empty()) {
        changes.push(root(view));
    }
    changes.extend(dek_rotations(view));
    changes
}

/// The current and recent DEK rotations, newest first.
pub(crate) fn dek_rotations(view: &ClusterView) -> impl Iterator<Item = KeyChange> {
    dek_orders(view).iter().rev().map(move |dek_order| dek_rotation(view, dek_order))
}

/// The orders to rotate the DEKs that the managers still list, oldest first.
fn dek_orders(view: &ClusterView) -> &[DekOrder] {
    match keys::of_cluster(view) {
        Some(cluster_keys) => &cluster_keys.orders,
        None => &[],
    }
}

/// Finds a DEK rotation by its number. The managers forget the oldest completed rotations, so it may be missing.
// RENAME: find_dek_rotation
pub fn numbered(view: &ClusterView, number: u64) -> Option<KeyChange> {
    let dek_order = dek_orders(view).iter().find(|dek_order| dek_order.number == number)?;
    Some(dek_rotation(view, dek_order))
}

/// The number of the latest DEK rotation that was caused by a new unlock key.
// RENAME: latest_unlock_key_rotation
pub fn of_unlock_key(view: &ClusterView) -> Option<u64> {
    let latest = dek_orders(view)
        .iter()
        .rfind(|dek_order| matches!(dek_order.reason(), DekReason::Autolock | DekReason::UnlockKey))?;
    Some(latest.number)
}

/// Finds the change with this [`KeyChange::key`].
// RENAME: find_by_key
pub fn with_key(view: &ClusterView, key: &str) -> Option<KeyChange> {
    match key.strip_prefix("order/") {
        Some(number) => numbered(view, number.parse().ok()?),
        None => Some(root(view)),
    }
}

/// The progress of the root rotation. A node is done once its certificate is from the current root.
// RENAME: root_rotation
pub fn root(view: &ClusterView) -> KeyChange {
    let started_at_ms = match &view.cluster {
        Some(cluster) => cluster.retiring.iter().map(|root| root.since_ms).min().unwrap_or(0),
        None => 0,
    };
    let nodes = view.nodes.values().map(|node| root_rotation_progress(view, node)).collect();
    KeyChange {
        key: "root".into(),
        what: "new root CA".into(),
        at_ms: started_at_ms,
        by: String::new(),
        index: 0,
        parts: sort_pending_first(nodes),
    }
}

fn root_rotation_progress(view: &ClusterView, node: &Node) -> NodeProgress {
    let is_down = members::is_down(node);
    let (steps_done, status) = if !members::is_under_older_root(view, &node.certificate_issuer) {
        (1, "has a certificate from the new root")
    } else if is_down {
        (0, "DOWN ! renews when it is back")
    } else {
        (0, "still uses the old root CA")
    };
    NodeProgress { name: node.hostname.clone(), done: steps_done, total: 1, away: is_down, words: status.to_owned() }
}

fn sort_pending_first(mut nodes: Vec<NodeProgress>) -> Vec<NodeProgress> {
    nodes.sort_by(|a, b| (a.is_done(), &a.name).cmp(&(b.is_done(), &b.name)));
    nodes
}

/// Describes why the DEKs are rotated, such as `shred db_password v2 v3` or `new unlock key`.
fn describe_reason(dek_order: &DekOrder) -> String {
    match dek_order.reason() {
        DekReason::Autolock => "autolock turned on".to_owned(),
        DekReason::UnlockKey => "new unlock key".to_owned(),
        DekReason::Shred => format!("shred {}{}", dek_order.secret_name, versions_suffix(&dek_order.versions)),
        DekReason::Demand | DekReason::Unspecified => "new disk keys".to_owned(),
    }
}

/// The text that follows a secret's name: up to three versions, such as ` v2 v3`, or a count, such as ` 9 versions`.
fn versions_suffix(numbers: &[u32]) -> String {
    if numbers.len() > 3 {
        return format!(" {}", format::count(numbers.len(), "version"));
    }
    let names: Vec<String> = numbers.iter().map(|number| format!(" v{number}")).collect();
    names.concat()
}

/// The progress of all managers with one order to rotate their DEKs.
fn dek_rotation(view: &ClusterView, dek_order: &DekOrder) -> KeyChange {
    // Managers switch only to the latest unlock key, so the rotations for earlier unlock keys do not have that step.
    let changes_unlock_key = of_unlock_key(view) == Some(dek_order.number);

    let mut managers = Vec::with_capacity(dek_order.done.len() + dek_order.owing.len());
    for completion in &dek_order.done {
        let duration_ms = completion.at_ms.saturating_sub(dek_order.at_ms).max(0);
        managers.push(finished_manager_progress(view, &completion.node_id, duration_ms));
    }
    for node_id in &dek_order.owing {
        managers.push(pending_manager_progress(view, dek_order.number, node_id, changes_unlock_key));
    }

    KeyChange {
        key: format!("order/{}", dek_order.number),
        what: describe_reason(dek_order),
        at_ms: dek_order.at_ms,
        by: dek_order.by.clone(),
        index: dek_order.index,
        parts: sort_pending_first(managers),
    }
}

fn finished_manager_progress(view: &ClusterView, node_id: &str, duration_ms: i64) -> NodeProgress {
    let duration = if duration_ms < PRECISE_DURATION_LIMIT_MS {
        time::precise(duration_ms.unsigned_abs())
    } else {
        time::span(duration_ms)
    };
    NodeProgress {
        name: view.hostname(node_id).to_owned(),
        done: 1,
        total: 1,
        away: false,
        words: format!("done after {duration}"),
    }
}

/// The progress of a manager that has not finished DEK rotation `order_number`, so that it still has its earlier DEK.
fn pending_manager_progress(
    view: &ClusterView,
    order_number: u64,
    node_id: &str,
    changes_unlock_key: bool,
) -> NodeProgress {
    let unlock_key_steps = if changes_unlock_key { UNLOCK_KEY_STEPS } else { 0 };
    let mut progress = NodeProgress {
        name: view.hostname(node_id).to_owned(),
        done: 0,
        total: u64::try_from(keys::STEPS.len()).unwrap_or(1) + unlock_key_steps,
        away: view.lost_managers.contains_key(node_id) || view.nodes.get(node_id).is_some_and(members::is_down),
        words: "not started".to_owned(),
    };
    if progress.away {
        progress.words = "DOWN ! continues when it is back".into();
        return progress;
    }
    let Some(manager) = keys::of_manager(view, node_id) else { return progress };

    if changes_unlock_key && manager.unlock_epoch() < keys::unlock_epoch(view) {
        progress.words = format!("still uses unlock key {}", manager.unlock_epoch());
    } else {
        progress.done = unlock_key_steps;
    }

    if let Some(status) = manager.pending()
        && status.pending_dek_order >= order_number
    {
        let step = keys::step_number(&status.step);
        progress.done += step.saturating_sub(1);
        progress.words =
            format!("disk key {}, step {step} of {}: {}", status.pending_dek_epoch, keys::STEPS.len(), status.step);
    } else if manager.live().is_some_and(|status| status.dek_order >= order_number) {
        progress.done = progress.total - 1;
        progress.words = "finishing".into();
    }

    if let Some(problem) = manager.trouble() {
        progress.words = format!("{problem} !");
    }
    progress
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_are_short() {
        let mut order = DekOrder {
            reason: DekReason::Shred.into(),
            secret_name: "db".into(),
            versions: vec![2, 3],
            ..Default::default()
        };
        assert_eq!(describe_reason(&order), "shred db v2 v3");
        order.versions = (1..=9).collect();
        assert_eq!(describe_reason(&order), "shred db 9 versions");
        order.versions.clear();
        assert_eq!(describe_reason(&order), "shred db");
    }

    #[test]
    fn unfinished_nodes_come_first() {
        let part = |name: &str, done| NodeProgress {
            name: name.into(),
            done,
            total: 1,
            away: name == "c",
            words: String::new(),
        };
        let change = KeyChange {
            key: "root".into(),
            what: String::new(),
            at_ms: 0,
            by: String::new(),
            index: 0,
            parts: sort_pending_first(vec![part("a", 1), part("c", 0), part("b", 0)]),
        };
        assert_eq!(change.owing(), (vec!["b", "c"], vec!["c"]));
        assert_eq!((change.share(), change.is_done()), ((1, 3), false));
    }
}
