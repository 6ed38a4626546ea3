//! Finds out which DEK (disk key) and unlock key each manager uses, from its live status or its last report. A key is
//! identified by its epoch, which is its sequence number.

pub mod changes;

use wardroom_api::ClusterView;
use wardroom_api::v1::{Cluster, ClusterKeys, KeyStatus, ManagerKeys, Node, Secret};

use crate::managers::managers;
use crate::time::DAY_MS;

/// The age at which a manager automatically replaces its DEK, the key that encrypts its data on disk.
pub const DEK_LIFETIME_MS: i64 = 90 * DAY_MS;
/// The steps of a DEK rotation on one manager, in order.
pub const DEK_ROTATION_STEPS: [&str; 6] = ["begin", "roll", "snapshot", "purge", "node key", "finish"];

/// The position of a step in a DEK rotation, counted from 1. An unknown step counts as the first.
pub fn step_number(step: &str) -> u64 {
    let index = DEK_ROTATION_STEPS.iter().position(|name| *name == step).unwrap_or(0);
    u64::try_from(index + 1).unwrap_or(1)
}

/// What is known about the keys of one manager.
#[derive(Clone, Copy, Debug)]
pub struct ManagerKeyInfo<'a> {
    pub node: &'a Node,
    /// Whether the manager is unreachable. If it is, the methods of this type return the last information that we have.
    pub is_unreachable: bool,
    /// The last status that the manager sent to this client.
    last_status: Option<&'a KeyStatus>,
    /// The information about its keys that the manager last stored in the cluster's replicated state.
    last_report: Option<&'a ManagerKeys>,
}

impl<'a> ManagerKeyInfo<'a> {
    /// The current status of the manager's keys, or `None` while the manager is unreachable.
    pub fn live_status(&self) -> Option<&'a KeyStatus> {
        if self.is_unreachable { None } else { self.last_status }
    }

    /// Whether the manager has ever sent a status or a report about its keys.
    pub fn has_reported(&self) -> bool {
        self.last_status.is_some() || self.last_report.is_some()
    }

    /// Reads one fact about the manager's keys from the freshest source.
    ///
    /// That is the live status if the manager is reachable. Otherwise it is the manager's report in the replicated
    /// state, or failing that the last status that we received. Returns `None` if there is none of these.
    fn read_field<T>(
        &self,
        from_status: impl Fn(&'a KeyStatus) -> T,
        from_report: impl Fn(&'a ManagerKeys) -> T,
    ) -> Option<T> {
        if let Some(status) = self.live_status() {
            return Some(from_status(status));
        }
        if let Some(report) = self.last_report {
            return Some(from_report(report));
        }
        self.last_status.map(from_status)
    }

    /// The sequence number (epoch) of the unlock key that encrypts this manager's keys, or 0 if it is unknown.
    pub fn unlock_epoch(&self) -> u32 {
        self.read_field(|status| status.kek_epoch, |report| report.unlock_key_epoch).unwrap_or(0)
    }

    /// Whether the manager needs the unlock key to read its disk.
    pub fn needs_unlock_key(&self) -> bool {
        self.read_field(|status| status.autolock, |report| report.locks).unwrap_or(false)
    }

    /// The sequence number (epoch) of the manager's disk encryption key, or 0 if it is unknown.
    pub fn dek_epoch(&self) -> u32 {
        self.read_field(|status| status.dek_epoch, |report| report.dek_epoch).unwrap_or(0)
    }

    /// When the manager's DEK was created, or 0 if that is unknown.
    pub fn dek_created_at_ms(&self) -> i64 {
        self.read_field(|status| status.dek_created_at_ms, |report| report.dek_created_at_ms).unwrap_or(0)
    }

    /// When the manager's DEK is old enough to be replaced, or 0 if that is unknown.
    pub fn dek_due_ms(&self) -> i64 {
        if let Some(status) = self.live_status()
            && status.dek_due_ms != 0
        {
            return status.dek_due_ms;
        }
        match self.dek_created_at_ms() {
            0 => 0,
            created_at_ms => created_at_ms.saturating_add(DEK_LIFETIME_MS),
        }
    }

    /// The manager's live status if it is in the middle of a DEK rotation, and otherwise `None`.
    pub fn dek_rotation_status(&self) -> Option<&'a KeyStatus> {
        let status = self.live_status()?;
        (status.pending_dek_epoch > 0).then_some(status)
    }

    /// The problem with its keys that the manager currently reports, if any.
    pub fn problem(&self) -> Option<&'a str> {
        let problem = &self.live_status()?.trouble;
        (!problem.is_empty()).then_some(problem)
    }

    /// If this manager still needs an unlock key other than the cluster's current one, returns that key's sequence
    /// number.
    pub fn outdated_unlock_key(&self, view: &ClusterView) -> Option<u32> {
        let manager_epoch = self.unlock_epoch();
        let cluster_epoch = confirmed_unlock_epoch(view);
        let are_both_known = manager_epoch > 0 && cluster_epoch > 0;
        (self.needs_unlock_key() && are_both_known && manager_epoch != cluster_epoch).then_some(manager_epoch)
    }
}

/// What is known about each manager's encryption keys, such as their age, sorted by hostname.
pub fn of_managers(view: &ClusterView) -> Vec<ManagerKeyInfo<'_>> {
    managers(view)
        .into_iter()
        .map(|manager| ManagerKeyInfo {
            node: manager.node,
            is_unreachable: !manager.is_reachable(),
            last_status: manager.status.and_then(|status| status.keys.as_ref()),
            last_report: last_report(view, &manager.node.id),
        })
        .collect()
}

fn last_report<'a>(view: &'a ClusterView, node_id: &str) -> Option<&'a ManagerKeys> {
    of_cluster(view)?.managers.iter().find(|report| report.node_id == node_id)
}

/// What is known about one manager's encryption keys, such as their age, or `None` if the node is not a manager.
pub fn of_manager<'a>(view: &'a ClusterView, node_id: &str) -> Option<ManagerKeyInfo<'a>> {
    of_managers(view).into_iter().find(|keys| keys.node.id == node_id)
}

/// What the replicated state records about the unlock key and the managers' disk keys. `None` on a Docker Swarm.
pub fn of_cluster(view: &ClusterView) -> Option<&ClusterKeys> {
    view.cluster.as_ref()?.keys.as_ref()
}

pub fn is_autolock_on(view: &ClusterView) -> bool {
    view.cluster.as_ref().is_some_and(|cluster| cluster.autolock)
}

/// Whether the latest unlock key is in effect. A new key takes effect only after an operator has confirmed it, but the
/// cluster's first key needs no confirmation.
pub fn is_unlock_key_active(view: &ClusterView) -> bool {
    let Some(keys) = of_cluster(view) else { return true };
    let is_confirmed = keys.unlock_key_kept_at_ms > 0;
    let is_first_key = keys.unlock_key_epoch <= 1;
    is_confirmed || is_first_key
}

/// The epoch of the latest confirmed unlock key, which the managers should be using. Returns 0 if it is unknown.
fn confirmed_unlock_epoch(view: &ClusterView) -> u32 {
    if is_unlock_key_active(view) {
        return unlock_epoch(view);
    }
    let Some(keys) = of_cluster(view) else { return 0 };
    // The newest key is not confirmed yet, so take the newest of the earlier keys that some manager's disk still needs.
    keys.earlier_epochs.iter().copied().max().unwrap_or(0)
}

/// The sequence number (epoch) of the newest unlock key. If the replicated state does not record one, we take the
/// highest number that any manager reports.
pub fn unlock_epoch(view: &ClusterView) -> u32 {
    if let Some(keys) = of_cluster(view)
        && keys.unlock_key_epoch != 0
    {
        return keys.unlock_key_epoch;
    }
    let statuses = view.managers.values().filter_map(|manager| manager.keys.as_ref());
    statuses.map(|status| status.kek_epoch).max().unwrap_or(0)
}

/// How a manager protects the memory that holds its keys. For example, `locked` memory cannot be swapped to disk, and
/// `plain` memory can.
///
/// Managers of earlier releases send only a flag for whether the memory is locked, which we translate.
pub fn memory_protection(status: &KeyStatus) -> &str {
    if !status.memory.is_empty() {
        &status.memory
    } else if status.memory_locked {
        "locked"
    } else {
        "plain"
    }
}

/// The number of the secret's data keys. Each version whose encrypted value is still stored has one.
pub fn data_key_count(secret: &Secret) -> usize {
    secret.versions.iter().filter(|version| !version.key_check.is_empty()).count()
}

/// The hostnames of the reachable managers whose master key differs from the cluster's. There should be none.
pub fn mismatched_master_keys<'a>(view: &'a ClusterView, cluster: &Cluster) -> Vec<&'a str> {
    let mut hostnames = Vec::new();
    for manager in of_managers(view) {
        let Some(status) = manager.live_status() else { continue };
        if !status.master_key_check.is_empty() && status.master_key_check != cluster.master_key_check {
            hostnames.push(manager.node.hostname.as_str());
        }
    }
    hostnames
}

/// Returns the number of node and operator certificates, and the time at which the first of them expires.
pub fn certificate_count_and_first_expiry(view: &ClusterView) -> (usize, i64) {
    let nodes = view.nodes.values().map(|node| node.certificate_not_after_ms);
    let operators = view.operators.values().map(|operator| operator.certificate_not_after_ms);
    let expiry_times: Vec<i64> = nodes.chain(operators).filter(|at_ms| *at_ms > 0).collect();
    (expiry_times.len(), expiry_times.iter().copied().min().unwrap_or(0))
}
