//! Finds the managers that still owe a change of their keys.

use crate::model::ids::NodeId;
use crate::model::keys::{ClusterKeys, FIRST_UNLOCK_KEY, UnlockKeyRecord};
use crate::model::node::Node;
use crate::store::State;

impl State {
    /// The unlock key, the DEK orders, and the progress of each manager.
    pub fn keys(&self) -> &ClusterKeys {
        &self.base.keys
    }

    /// The managers that have not fulfilled the order, including those that are down or have never reported. Empty for
    /// a finished order, even if managers joined later.
    pub fn owing(&self, order: u64) -> Vec<NodeId> {
        let unfinished = self.keys().order(order).filter(|order| !order.is_finished());
        let Some(order) = unfinished else { return Vec::new() };
        let owes = |node: &&Node| self.keys().managers.get(&node.id).is_none_or(|keys| keys.order < order.number);
        self.managers().filter(owes).map(|node| node.id.clone()).collect()
    }

    /// Whether managers' disks should need the unlock key. False until the first key after turning on autolock is
    /// confirmed.
    pub fn disks_need_unlock_key(&self) -> bool {
        let waits = |record: &UnlockKeyRecord| record.enables_autolock && !record.is_kept();
        let is_on = self.cluster().is_some_and(|cluster| cluster.autolock);
        is_on && !self.keys().unlock_key.as_ref().is_some_and(waits)
    }

    /// The managers whose disk still opens with an earlier unlock key, according to their reports.
    pub fn on_earlier_unlock_key(&self) -> Vec<NodeId> {
        let (epoch, _) = self.keys().kept_unlock_key();
        if epoch == FIRST_UNLOCK_KEY {
            return Vec::new();
        }
        let behind = |node: &&Node| self.keys().managers.get(&node.id).is_none_or(|keys| keys.kek_epoch < epoch);
        self.managers().filter(behind).map(|node| node.id.clone()).collect()
    }
}
