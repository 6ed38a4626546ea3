//! Tracks how far each node has applied a change of keys: a new root certificate, new DEKs (disk keys) or a new unlock
//! key. All of them are described by a [`KeyChange`], which the console and the commands show as progress.

use wardroom_api::ClusterView;
use wardroom_api::v1::{DekOrder, DekReason, Node};

use crate::{format, keys, members, time};

/// The number of extra progress steps if a disk key (DEK) rotation also changes the unlock key. The manager switches to
/// the new unlock key first.
const UNLOCK_KEY_STEPS: u64 = 1;
/// The start of the [`KeyChange::key`] of a DEK rotation. The rotation's number follows it.
const DEK_ROTATION_KEY_PREFIX: &str = "order/";
/// A duration below this limit is shown exactly. A longer one is shown in whole hours or days.
const PRECISE_DURATION_LIMIT_MS: i64 = 3_600_000;

/// How far one node has applied a change of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeProgress {
    pub hostname: String,
    pub steps_done: u64,
    pub total_steps: u64,
    pub is_unreachable: bool,
    /// The node's state as it is shown to the user, such as `not started`.
    pub status_text: String,
}

impl NodeProgress {
    pub fn is_done(&self) -> bool {
        self.steps_done >= self.total_steps
    }
}

/// A cluster-wide rotation of the root CA or of the managers' disk encryption keys (DEKs), with each node's progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyChange {
    /// Identifies the change: `root` for the root rotation, or `order/7` for DEK rotation 7.
    pub key: String,
    pub description: String,
    pub at_ms: i64,
    /// The actor who started a DEK rotation. Empty for a root rotation.
    pub started_by: String,
    /// The Raft index at which a DEK rotation was started. 0 for a root rotation.
    pub index: u64,
    /// The progress of each node. The nodes that are not done come first.
    pub nodes: Vec<NodeProgress>,
}

impl KeyChange {
    /// The number of nodes that have applied the change.
    pub fn done_count(&self) -> usize {
        self.nodes.iter().filter(|node| node.is_done()).count()
    }

    pub fn is_done(&self) -> bool {
        self.done_count() == self.nodes.len()
    }

    /// The hostnames of the nodes that have not finished the key change and are unreachable.
    pub(crate) fn unreachable_hostnames(&self) -> Vec<&str> {
        self.nodes.iter().filter(|node| !node.is_done() && node.is_unreachable).map(|node| &*node.hostname).collect()
    }

    /// Returns the number of nodes that are done and the number of all nodes.
    pub fn done_and_total(&self) -> (u64, u64) {
        (self.done_count() as u64, self.nodes.len() as u64)
    }
}

/// The current and recent key rotations: first that of the root CA if it is unfinished, then those of the managers'
/// disk encryption keys (DEKs), newest first.
pub fn key_changes(view: &ClusterView) -> Vec<KeyChange> {
    let mut changes = Vec::new();
    let has_replaced_root_ca = view.cluster.as_ref().is_some_and(|cluster| !cluster.retiring.is_empty());
    if has_replaced_root_ca {
        changes.push(root_rotation(view));
    }
    changes.extend(dek_rotations(view));
    changes
}

/// The current and recent DEK rotations, newest first.
pub(crate) fn dek_rotations(view: &ClusterView) -> impl Iterator<Item = KeyChange> {
    dek_orders(view).iter().rev().map(move |dek_order| dek_rotation(view, dek_order))
}

/// The current and recent requests that every manager replace its disk encryption key (DEK), oldest first.
fn dek_orders(view: &ClusterView) -> &[DekOrder] {
    match keys::of_cluster(view) {
        Some(cluster_keys) => &cluster_keys.orders,
        None => &[],
    }
}

/// Finds a DEK rotation by its number. The managers forget the oldest completed rotations, so it may be missing.
pub fn find_dek_rotation(view: &ClusterView, number: u64) -> Option<KeyChange> {
    let dek_order = dek_orders(view).iter().find(|dek_order| dek_order.number == number)?;
    Some(dek_rotation(view, dek_order))
}

/// The number of the latest DEK rotation that was caused by a new unlock key.
pub fn latest_unlock_key_rotation(view: &ClusterView) -> Option<u64> {
    let latest = dek_orders(view)
        .iter()
        .rfind(|dek_order| matches!(dek_order.reason(), DekReason::Autolock | DekReason::UnlockKey))?;
    Some(latest.number)
}

/// Finds the change with this [`KeyChange::key`].
pub fn find_by_key(view: &ClusterView, key: &str) -> Option<KeyChange> {
    match key.strip_prefix(DEK_ROTATION_KEY_PREFIX) {
        Some(number) => find_dek_rotation(view, number.parse().ok()?),
        None => Some(root_rotation(view)),
    }
}

/// The progress of replacing the cluster's root CA. A node is done once its certificate is from the new CA.
pub fn root_rotation(view: &ClusterView) -> KeyChange {
    let started_at_ms = match &view.cluster {
        Some(cluster) => cluster.retiring.iter().map(|root| root.since_ms).min().unwrap_or(0),
        None => 0,
    };
    let nodes = view.nodes.values().map(|node| root_rotation_progress(view, node)).collect();
    KeyChange {
        key: "root".into(),
        description: "new root CA".into(),
        at_ms: started_at_ms,
        // The actor and the Raft index are known only for a DEK rotation.
        started_by: String::new(),
        index: 0,
        nodes: sort_pending_first(nodes),
    }
}

fn root_rotation_progress(view: &ClusterView, node: &Node) -> NodeProgress {
    let is_down = members::is_down(node);
    let (steps_done, status) = if !members::is_old_root(view, &node.certificate_issuer) {
        (1, "has a certificate from the new root")
    } else if is_down {
        (0, "DOWN ! renews when it is back")
    } else {
        (0, "still uses the old root CA")
    };
    NodeProgress {
        hostname: node.hostname.clone(),
        steps_done,
        total_steps: 1,
        is_unreachable: is_down,
        status_text: status.to_owned(),
    }
}

fn sort_pending_first(mut nodes: Vec<NodeProgress>) -> Vec<NodeProgress> {
    nodes.sort_by(|a, b| (a.is_done(), &a.hostname).cmp(&(b.is_done(), &b.hostname)));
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

/// The progress of every manager in the disk key rotation that `dek_order` requested.
fn dek_rotation(view: &ClusterView, dek_order: &DekOrder) -> KeyChange {
    // A manager that is behind skips straight to the newest unlock key. So only the rotation for that key includes the
    // step of switching unlock keys.
    let changes_unlock_key = latest_unlock_key_rotation(view) == Some(dek_order.number);

    let mut managers = Vec::with_capacity(dek_order.done.len() + dek_order.owing.len());
    for completion in &dek_order.done {
        let duration_ms = completion.at_ms.saturating_sub(dek_order.at_ms).max(0);
        managers.push(finished_manager_progress(view, &completion.node_id, duration_ms));
    }
    // `owing` lists the managers that have not destroyed their old DEK yet.
    for node_id in &dek_order.owing {
        managers.push(pending_manager_progress(view, dek_order.number, node_id, changes_unlock_key));
    }

    KeyChange {
        key: format!("{DEK_ROTATION_KEY_PREFIX}{}", dek_order.number),
        description: describe_reason(dek_order),
        at_ms: dek_order.at_ms,
        started_by: dek_order.by.clone(),
        index: dek_order.index,
        nodes: sort_pending_first(managers),
    }
}

fn finished_manager_progress(view: &ClusterView, node_id: &str, duration_ms: i64) -> NodeProgress {
    let duration = if duration_ms < PRECISE_DURATION_LIMIT_MS {
        time::precise_duration(duration_ms.unsigned_abs())
    } else {
        time::short_duration(duration_ms)
    };
    NodeProgress {
        hostname: view.hostname(node_id).to_owned(),
        steps_done: 1,
        total_steps: 1,
        is_unreachable: false,
        status_text: format!("done after {duration}"),
    }
}

/// The progress of a manager that has not yet finished the disk key rotation with the number `order_number`.
fn pending_manager_progress(
    view: &ClusterView,
    order_number: u64,
    node_id: &str,
    changes_unlock_key: bool,
) -> NodeProgress {
    let unlock_key_steps = if changes_unlock_key { UNLOCK_KEY_STEPS } else { 0 };
    let mut progress = NodeProgress {
        hostname: view.hostname(node_id).to_owned(),
        steps_done: 0,
        total_steps: u64::try_from(keys::DEK_ROTATION_STEPS.len()).unwrap_or(1) + unlock_key_steps,
        is_unreachable: view.unreachable_managers.contains_key(node_id)
            || view.nodes.get(node_id).is_some_and(members::is_down),
        status_text: "not started".to_owned(),
    };
    if progress.is_unreachable {
        progress.status_text = "DOWN ! continues when it is back".into();
        return progress;
    }
    let Some(manager) = keys::of_manager(view, node_id) else { return progress };

    if changes_unlock_key && manager.unlock_epoch() < keys::unlock_epoch(view) {
        progress.status_text = format!("still uses unlock key {}", manager.unlock_epoch());
    } else {
        progress.steps_done = unlock_key_steps;
    }

    if let Some(status) = manager.dek_rotation_status()
        && status.pending_dek_order >= order_number
    {
        let step = keys::step_number(&status.step);
        // The current step is not done yet.
        progress.steps_done += step.saturating_sub(1);
        progress.status_text = format!(
            "disk key {}, step {step} of {}: {}",
            status.pending_dek_epoch,
            keys::DEK_ROTATION_STEPS.len(),
            status.step
        );
    } else if manager.live_status().is_some_and(|status| status.dek_order >= order_number) {
        // The manager has switched to the new DEK, but the cluster has not recorded that yet.
        progress.steps_done = progress.total_steps - 1;
        progress.status_text = "finishing".into();
    }

    if let Some(problem) = manager.problem() {
        progress.status_text = format!("{problem} !");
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
            hostname: name.into(),
            steps_done: done,
            total_steps: 1,
            is_unreachable: name == "c",
            status_text: String::new(),
        };
        let change = KeyChange {
            key: "root".into(),
            description: String::new(),
            at_ms: 0,
            started_by: String::new(),
            index: 0,
            nodes: sort_pending_first(vec![part("a", 1), part("c", 0), part("b", 0)]),
        };
        assert_eq!(change.unreachable_hostnames(), ["c"]);
        assert_eq!((change.done_and_total(), change.is_done()), ((1, 3), false));
    }
}
