//! Finds the epochs of each manager's DEK and unlock key, from its live status or last report.

pub mod changes;

use wardroom_api::ClusterView;
use wardroom_api::v1::{Cluster, ClusterKeys, KeyStatus, ManagerKeys, Node};

use crate::managers::managers;

const DAY_MS: i64 = 86_400_000;
/// The age at which a DEK is replaced automatically. An older one waits for something.
pub const DEK_LIFETIME_MS: i64 = 90 * DAY_MS;
/// The steps of a DEK rotation on one manager, in order.
pub const STEPS: [&str; 6] = ["begin", "roll", "snapshot", "purge", "node key", "finish"];

/// The number of a step, from 1. An unknown step counts as the first.
pub fn step_number(step: &str) -> u64 {
    let at = STEPS.iter().position(|known| *known == step).unwrap_or(0);
    u64::try_from(at + 1).unwrap_or(1)
}

#[derive(Clone, Copy, Debug)]
pub struct ManagerKeyInfo<'a> {
    pub node: &'a Node,
    /// Whether the manager does not respond. Then its last report is used.
    pub unreachable: bool,
    live: Option<&'a KeyStatus>,
    reported: Option<&'a ManagerKeys>,
}

impl<'a> ManagerKeyInfo<'a> {
    /// The live status; `None` while the manager does not respond.
    pub fn live(&self) -> Option<&'a KeyStatus> {
        self.live.filter(|_| !self.unreachable)
    }

    pub fn is_known(&self) -> bool {
        self.live.is_some() || self.reported.is_some()
    }

    /// A value of the live status. While the manager does not respond, that of its last report; without a report, that
    /// of its last status.
    fn either<T>(&self, live: impl Fn(&'a KeyStatus) -> T, reported: impl Fn(&'a ManagerKeys) -> T) -> Option<T> {
        let now = self.live().map(&live);
        now.or_else(|| self.reported.map(reported)).or_else(|| self.live.map(live))
    }

    /// The epoch of the unlock key that encrypts this manager's keys.
    pub fn unlock_epoch(&self) -> u32 {
        self.either(|it| it.kek_epoch, |it| it.unlock_key_epoch).unwrap_or(0)
    }

    /// Whether the manager needs the unlock key to read its disk.
    pub fn locks(&self) -> bool {
        self.either(|it| it.autolock, |it| it.locks).unwrap_or(false)
    }

    pub fn dek_epoch(&self) -> u32 {
        self.either(|it| it.dek_epoch, |it| it.dek_epoch).unwrap_or(0)
    }

    pub fn dek_since_ms(&self) -> i64 {
        self.either(|it| it.dek_created_at_ms, |it| it.dek_created_at_ms).unwrap_or(0)
    }

    /// When the DEK is old enough to be replaced; 0 if that is unknown.
    pub fn dek_due_ms(&self) -> i64 {
        match (self.live().map_or(0, |live| live.dek_due_ms), self.dek_since_ms()) {
            (0, 0) => 0,
            (0, since) => since.saturating_add(DEK_LIFETIME_MS),
            (due, _) => due,
        }
    }

    /// The live status, while a DEK rotation runs on the manager.
    pub fn pending(&self) -> Option<&'a KeyStatus> {
        self.live().filter(|live| live.pending_dek_epoch > 0)
    }

    /// Why the manager's keys are not as they should be.
    pub fn trouble(&self) -> Option<&'a str> {
        self.live().map(|live| live.trouble.as_str()).filter(|it| !it.is_empty())
    }

    /// The epoch of the unlock key that opens this manager's disk, if it is not the current one.
    pub fn outdated_unlock_key(&self, view: &ClusterView) -> Option<u32> {
        let epoch = self.unlock_epoch();
        let wanted = epoch_in_force(view);
        (self.locks() && epoch > 0 && wanted > 0 && epoch != wanted).then_some(epoch)
    }
}

/// The keys of all managers, by name.
pub fn of_managers(view: &ClusterView) -> Vec<ManagerKeyInfo<'_>> {
    let reported = |id: &str| of_cluster(view)?.managers.iter().find(|reported| reported.node_id == id);
    let found = managers(view).into_iter().map(|manager| ManagerKeyInfo {
        node: manager.node,
        unreachable: !manager.answers(),
        live: manager.status.and_then(|status| status.keys.as_ref()),
        reported: reported(&manager.node.id),
    });
    found.collect()
}

pub fn of_manager<'a>(view: &'a ClusterView, node_id: &str) -> Option<ManagerKeyInfo<'a>> {
    of_managers(view).into_iter().find(|keys| keys.node.id == node_id)
}

pub fn of_cluster(view: &ClusterView) -> Option<&ClusterKeys> {
    view.cluster.as_ref()?.keys.as_ref()
}

pub fn autolock(view: &ClusterView) -> bool {
    view.cluster.as_ref().is_some_and(|cluster| cluster.autolock)
}

/// Whether an operator has confirmed the latest unlock key. Before that, no disk needs it. The first key needs no
/// confirmation.
pub fn is_unlock_key_active(view: &ClusterView) -> bool {
    of_cluster(view).is_none_or(|keys| keys.unlock_key_kept_at_ms > 0 || keys.unlock_key_epoch <= 1)
}

/// The epoch of the latest confirmed unlock key, which disks need now; 0 if it is unknown.
fn epoch_in_force(view: &ClusterView) -> u32 {
    if is_unlock_key_active(view) {
        return unlock_epoch(view);
    }
    let earlier = of_cluster(view).and_then(|keys| keys.earlier_epochs.iter().max());
    earlier.copied().unwrap_or(0)
}

/// The epoch of the latest unlock key in the cluster's state, otherwise the latest that a manager has.
pub fn unlock_epoch(view: &ClusterView) -> u32 {
    match of_cluster(view).map_or(0, |keys| keys.unlock_key_epoch) {
        0 => {
            let live = view.managers.values().filter_map(|status| status.keys.as_ref());
            live.map(|keys| keys.kek_epoch).max().unwrap_or(0)
        }
        epoch => epoch,
    }
}

/// How the keys are kept in memory. Older managers only report whether the pages are locked.
pub fn memory_of(live: &KeyStatus) -> &str {
    match (live.memory.as_str(), live.memory_locked) {
        ("", true) => "locked",
        ("", false) => "plain",
        (word, _) => word,
    }
}

/// The number of the secret's sealed versions. Each has its own data key.
pub fn data_keys(secret: &wardroom_api::v1::Secret) -> usize {
    secret.versions.iter().filter(|version| !version.key_check.is_empty()).count()
}

/// The managers that respond but have another sealing root than the cluster, which is an error.
pub fn mismatched_master_keys<'a>(view: &'a ClusterView, cluster: &Cluster) -> Vec<&'a str> {
    let differs = |live: &KeyStatus| {
        let check = &live.master_key_check;
        !check.is_empty() && *check != cluster.master_key_check
    };
    let held = of_managers(view).into_iter();
    held.filter(|keys| keys.live().is_some_and(differs)).map(|keys| keys.node.hostname.as_str()).collect()
}

/// The number of certificates of nodes and operators, and the earliest expiry time.
pub fn certificates(view: &ClusterView) -> (usize, i64) {
    let nodes = view.nodes.values().map(|node| node.certificate_not_after_ms);
    let operators = view.operators.values().map(|it| it.certificate_not_after_ms);
    let ends: Vec<i64> = nodes.chain(operators).filter(|end| *end > 0).collect();
    (ends.len(), ends.iter().copied().min().unwrap_or(0))
}
