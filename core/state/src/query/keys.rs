//! Finds the managers that have not switched to a new data-encryption key (DEK) or unlock key yet.

use crate::model::ids::NodeId;
use crate::model::keys::{ClusterKeys, FIRST_UNLOCK_KEY_EPOCH};
use crate::store::State;

impl State {
    /// The managers' unlock key, the orders to replace their data-encryption keys, and which keys each manager uses.
    pub fn keys(&self) -> &ClusterKeys {
        &self.keys
    }

    /// The managers that have not yet replaced their data-encryption key as order `number` demands, including those
    /// that are down or have never reported. Empty for a finished order, even if managers have joined since.
    pub fn pending_managers(&self, number: u64) -> Vec<NodeId> {
        let Some(dek_order) = self.keys().dek_order(number) else { return Vec::new() };
        if dek_order.is_finished() {
            return Vec::new();
        }
        self.managers()
            .filter(|node| self.keys().managers.get(&node.id).is_none_or(|reported| reported.dek_order < number))
            .map(|node| node.id.clone())
            .collect()
    }

    /// Whether a manager should need the unlock key to start. That is the case once autolock is on and an operator has
    /// confirmed the key that turned it on.
    pub fn disks_need_unlock_key(&self) -> bool {
        let is_autolock_on = self.cluster().is_some_and(|cluster| cluster.autolock);
        is_autolock_on && !self.keys().is_autolock_unconfirmed()
    }

    /// The managers that have not reported that their disk uses the newest confirmed unlock key.
    pub fn managers_on_earlier_unlock_key(&self) -> Vec<NodeId> {
        let (epoch, _) = self.keys().confirmed_unlock_key();
        // No key is earlier than the first one, so even a manager that has never reported is up to date.
        if epoch == FIRST_UNLOCK_KEY_EPOCH {
            return Vec::new();
        }
        self.managers()
            .filter(|node| self.keys().managers.get(&node.id).is_none_or(|reported| reported.kek_epoch < epoch))
            .map(|node| node.id.clone())
            .collect()
    }

    /// The epoch of the oldest unlock key that a manager's disk uses. `None` while any manager has not reported its
    /// keys.
    pub(crate) fn oldest_reported_unlock_epoch(&self) -> Option<u32> {
        let mut epochs = Vec::new();
        for manager in self.managers() {
            epochs.push(self.keys().managers.get(&manager.id)?.kek_epoch);
        }
        epochs.into_iter().min()
    }
}
