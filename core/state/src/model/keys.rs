//! Defines what the state knows of the managers' keys: unlock keys, DEK orders and progress. It has no plain keys.
//! Unlock keys are sealed, and the rest are numbers and check values.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::ops::Deref;

use serde::{Deserialize, Serialize};

use crate::model::ids::{NodeId, SecretId};

/// Epoch of the cluster's first unlock key. Managers store this key in clear on their disks, so unlocking does not need
/// it.
pub const FIRST_UNLOCK_KEY: u32 = 1;
/// The number of finished orders to keep, newest first.
pub const FINISHED_ORDERS_KEPT: usize = 16;
/// The most unfinished orders. More are refused until the missing managers return or are removed.
pub const UNFINISHED_ORDERS_MAX: usize = 256;

/// The cluster's record of its managers' keys. `Default` is a cluster without autolock and without a rotation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterKeys {
    /// `None`: the first unlock key.
    pub unlock_key: Option<UnlockKeyRecord>,
    /// Confirmed unlock keys of earlier epochs that a manager's disk may still need. A key that was replaced before its
    /// confirmation was never used on a disk.
    pub earlier: BTreeMap<u32, EncryptedUnlockKey>,
    /// Number of the newest order; 0 before the first.
    pub last_order: u64,
    /// Oldest first. Has all unfinished orders, and the newest [`FINISHED_ORDERS_KEPT`] finished ones.
    pub orders: VecDeque<DekOrder>,
    /// The keys that each manager last reported. A manager that has just joined has no entry.
    pub managers: BTreeMap<NodeId, ManagerKeys>,
}

/// The current unlock key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnlockKeyRecord {
    pub epoch: u32,
    /// First bytes of a check value of the key.
    pub check: [u8; 4],
    pub encrypted: EncryptedUnlockKey,
    pub since_ms: i64,
    /// The actor who created it.
    pub by: String,
    /// Whether autolock was turned on with this key.
    pub enables_autolock: bool,
    /// When an operator confirmed that they have the key; 0 before. Disks do not need the key until then, because a key
    /// that no operator has would lock every manager for good.
    pub kept_at_ms: i64,
}

impl UnlockKeyRecord {
    pub fn is_kept(&self) -> bool {
        self.kept_at_ms != 0
    }
}

/// An unlock key, sealed under the cluster's sealing root. `wardroom-keys` seals and opens it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncryptedUnlockKey(#[serde(with = "crate::encoding::bytes")] Vec<u8>);

impl From<Vec<u8>> for EncryptedUnlockKey {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }
}

impl Deref for EncryptedUnlockKey {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

/// Hides the bytes from logs, although they are sealed.
impl fmt::Debug for EncryptedUnlockKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SealedUnlockKey({} bytes)", self.0.len())
    }
}

/// An order to every manager to write under a new DEK and to destroy the old one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DekOrder {
    /// From 1. A manager that has fulfilled an order has also fulfilled all earlier ones.
    pub number: u64,
    pub reason: DekOrderReason,
    pub at_ms: i64,
    /// Raft index of the order. The records that should become unreadable come before it.
    pub index: u64,
    /// The actor who gave the order.
    pub by: String,
    /// The managers that have fulfilled the order, and when the cluster learnt it.
    pub done: BTreeMap<NodeId, i64>,
    /// When the last manager fulfilled the order; 0 before. Managers that join later need not fulfil it.
    pub finished_at_ms: i64,
}

impl DekOrder {
    pub fn is_finished(&self) -> bool {
        self.finished_at_ms != 0
    }
}

/// The reason for an order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DekOrderReason {
    /// Autolock was turned on. The old DEK could be opened with a key that was on the disk in clear.
    Autolock,
    /// The unlock key was rotated. An old copy of the keyring and the old unlock key would open the old DEK.
    UnlockKey,
    /// The values of these versions must become unreadable in every old record.
    Shred {
        secret: SecretId,
        /// The name when the order was given. The secret may no longer exist.
        name: String,
        /// Ascending.
        versions: Vec<u32>,
    },
    /// An operator asked for it.
    Demand,
}

impl fmt::Display for DekOrderReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Autolock => f.write_str("autolock was turned on"),
            Self::UnlockKey => f.write_str("the unlock key was rotated"),
            Self::Shred { name, versions, .. } => write!(f, "{name} {} shredded", version_list(versions)),
            Self::Demand => f.write_str("on demand"),
        }
    }
}

/// `v1, v2`.
pub(crate) fn version_list(numbers: &[u32]) -> String {
    let names: Vec<String> = numbers.iter().map(|number| format!("v{number}")).collect();
    names.join(", ")
}

/// The keys that one manager reported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagerKeys {
    /// Epoch of the unlock key that opens its keyring.
    pub kek_epoch: u32,
    /// Whether its disk needs the unlock key, because the key is not stored on it.
    pub locks: bool,
    pub dek_epoch: u32,
    pub dek_check: [u8; 4],
    pub dek_created_at_ms: i64,
    /// The newest order that the manager has fulfilled; 0: none.
    pub order: u64,
    /// When the cluster learnt it.
    pub at_ms: i64,
}

impl ClusterKeys {
    /// Epoch of the current unlock key.
    pub fn unlock_epoch(&self) -> u32 {
        self.unlock_key.as_ref().map_or(FIRST_UNLOCK_KEY, |record| record.epoch)
    }

    /// The newest confirmed unlock key and its epoch, which should open the managers' disks. `None` is the first unlock
    /// key.
    pub fn kept_unlock_key(&self) -> (u32, Option<&EncryptedUnlockKey>) {
        let newest = self.unlock_key.as_ref().filter(|record| record.is_kept());
        let newest = newest.map(|record| (record.epoch, &record.encrypted));
        let before = || self.earlier.last_key_value().map(|(epoch, encrypted)| (*epoch, encrypted));
        newest.or_else(before).map_or((FIRST_UNLOCK_KEY, None), |(epoch, encrypted)| (epoch, Some(encrypted)))
    }

    /// The unlock key of that epoch, if it is the current one or an earlier one that may still be needed.
    pub fn encrypted_unlock_key(&self, epoch: u32) -> Option<&EncryptedUnlockKey> {
        let current = self.unlock_key.as_ref().filter(|record| record.epoch == epoch);
        current.map(|record| &record.encrypted).or_else(|| self.earlier.get(&epoch))
    }

    /// The order with that number, while it is kept.
    pub fn order(&self, number: u64) -> Option<&DekOrder> {
        let place = self.orders.binary_search_by_key(&number, |order| order.number).ok()?;
        self.orders.get(place)
    }

    pub fn unfinished_orders(&self) -> impl Iterator<Item = &DekOrder> {
        self.orders.iter().filter(|order| !order.is_finished())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_hides_a_encrypted_key() {
        let encrypted = EncryptedUnlockKey::from(vec![77; 60]);
        let record = UnlockKeyRecord {
            epoch: 2,
            check: [1; 4],
            encrypted: encrypted.clone(),
            since_ms: 1,
            by: "admin:root".into(),
            enables_autolock: true,
            kept_at_ms: 0,
        };
        let keys = ClusterKeys { unlock_key: Some(record), earlier: [(1, encrypted)].into(), ..ClusterKeys::default() };
        let text = format!("{keys:?}");
        assert!(text.contains("60 bytes") && !text.contains("77"), "{text}");
    }

    #[test]
    fn the_reason_of_an_order_has_a_readable_text() {
        let shred = DekOrderReason::Shred { secret: SecretId::new("s"), name: "db".into(), versions: vec![1, 3] };
        assert_eq!(shred.to_string(), "db v1, v3 shredded");
        assert_eq!(DekOrderReason::UnlockKey.to_string(), "the unlock key was rotated");
    }
}
