//! Defines what the state records about the managers' keys: the unlock keys, the orders to replace the data-encryption
//! keys (DEKs), and how far each manager has got with both.
//!
//! There are no plain keys here. Unlock keys are encrypted, and everything else is a number or a check value.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::ops::Deref;

use serde::{Deserialize, Serialize};

use crate::model::ids::{NodeId, SecretId};

/// The epoch (sequence number) of the cluster's first unlock key. Managers store this key unencrypted on their disks,
/// so they start without asking for it.
pub const FIRST_UNLOCK_KEY_EPOCH: u32 = 1;
/// How many finished orders to replace the managers' data-encryption keys (DEKs) are kept. The oldest are deleted.
pub const FINISHED_ORDERS_KEPT: usize = 16;
/// How many orders to replace the managers' data-encryption keys (DEKs) may be unfulfilled at once. Further orders are
/// refused until the managers that have not replaced their keys do so, or are removed.
pub const UNFINISHED_ORDERS_MAX: usize = 256;

/// The cluster's record of its managers' keys. `Default` is a cluster that has never replaced an unlock key or a DEK.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterKeys {
    /// The current unlock key; `None` while the cluster still has its first one.
    pub unlock_key: Option<UnlockKeyRecord>,
    /// Earlier unlock keys by epoch, kept because a manager's disk may still be encrypted with one of them. A key that
    /// no operator confirmed is not kept, because no disk ever used it.
    pub earlier_unlock_keys: BTreeMap<u32, EncryptedUnlockKey>,
    /// The number of the newest order to replace the managers' data-encryption keys (DEKs); 0 before the first.
    pub last_dek_order: u64,
    /// The orders to replace the managers' data-encryption keys (DEKs), oldest first: all that some manager has yet to
    /// fulfil, and the newest [`FINISHED_ORDERS_KEPT`] finished ones.
    pub dek_orders: VecDeque<DekOrder>,
    /// The keys that each manager last reported. A manager that has just joined has no entry.
    pub managers: BTreeMap<NodeId, ManagerKeys>,
}

/// The current unlock key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnlockKeyRecord {
    pub epoch: u32,
    /// Four bytes that identify the key without revealing it.
    pub check: [u8; 4],
    pub encrypted: EncryptedUnlockKey,
    pub since_ms: i64,
    /// Who created this unlock key, as named in the audit log.
    pub by: String,
    /// Whether autolock was turned on with this key.
    pub enables_autolock: bool,
    /// When an operator confirmed that they have stored this key, or 0 until then.
    ///
    /// The managers switch their disks to the key only after the confirmation, because a key that no operator has would
    /// lock them out permanently.
    pub confirmed_at_ms: i64,
}

impl UnlockKeyRecord {
    /// Whether an operator has confirmed that they have the key.
    pub fn is_confirmed(&self) -> bool {
        self.confirmed_at_ms != 0
    }
}

/// An unlock key, encrypted with the cluster's master key. `wardroom-keys` encrypts and decrypts it.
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

/// Hides the bytes from logs, although they are encrypted.
impl fmt::Debug for EncryptedUnlockKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SealedUnlockKey({} bytes)", self.0.len())
    }
}

/// A request that every manager switch to a new data-encryption key (DEK) for its disk, and destroy the previous one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DekOrder {
    /// Orders are numbered from 1. A manager that has fulfilled an order has also fulfilled all earlier ones.
    pub number: u64,
    pub reason: DekOrderReason,
    pub at_ms: i64,
    /// The Raft index of the log entry that created this order. The old DEKs are destroyed to make the entries before
    /// this index unreadable.
    pub index: u64,
    /// Who asked for the managers' keys to be replaced, as named in the audit log.
    pub by: String,
    /// The managers that have switched to a new DEK for this order, each with the time at which its report was
    /// recorded.
    pub done: BTreeMap<NodeId, i64>,
    /// When the last manager fulfilled the order, or 0 while the order is unfinished. Managers that join after this
    /// time need not fulfil it.
    pub finished_at_ms: i64,
}

impl DekOrder {
    pub fn is_finished(&self) -> bool {
        self.finished_at_ms != 0
    }
}

/// Why the managers must switch to new DEKs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DekOrderReason {
    /// Autolock was turned on. Until then, the key that decrypts the old DEK was stored unencrypted on the disk, so any
    /// earlier copy of the disk reveals that DEK.
    Autolock,
    /// The unlock key was rotated. Anybody with the old unlock key and an old copy of a keyring file could still
    /// decrypt the old DEK.
    UnlockKey,
    /// Versions of a secret were shredded. Their values are still in old log entries and snapshots, which become
    /// unreadable once the old DEK is destroyed.
    Shred {
        secret: SecretId,
        /// The name that the secret had when it was shredded. It is stored here because the secret may since have been
        /// removed.
        name: String,
        /// The numbers of the secret's versions that were shredded, in ascending order.
        versions: Vec<u32>,
    },
    /// An operator explicitly asked for the managers' data-encryption keys to be replaced.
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

/// Formats version numbers as `v1, v2`.
pub(crate) fn version_list(numbers: &[u32]) -> String {
    let names: Vec<String> = numbers.iter().map(|number| format!("v{number}")).collect();
    names.join(", ")
}

/// What one manager last reported about the keys that protect its disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagerKeys {
    /// The epoch of the unlock key that decrypts the manager's keyring.
    pub kek_epoch: u32,
    /// Whether the manager must be unlocked after a restart, because its unlock key is not stored on its disk.
    pub needs_unlock_key: bool,
    pub dek_epoch: u32,
    pub dek_check: [u8; 4],
    pub dek_created_at_ms: i64,
    /// The number of the newest order to replace its data-encryption key that the manager has fulfilled; 0 if none.
    pub dek_order: u64,
    /// When the cluster recorded the manager's report about these keys.
    pub at_ms: i64,
}

impl ClusterKeys {
    /// The epoch of the current unlock key, whether or not it is confirmed.
    pub fn unlock_epoch(&self) -> u32 {
        match &self.unlock_key {
            Some(record) => record.epoch,
            None => FIRST_UNLOCK_KEY_EPOCH,
        }
    }

    /// Returns the newest unlock key that an operator has confirmed, as its epoch and the encrypted key. This is the
    /// key that the managers' disks should use.
    ///
    /// For the cluster's first unlock key, the second element is `None`, because the state does not store that key.
    pub fn confirmed_unlock_key(&self) -> (u32, Option<&EncryptedUnlockKey>) {
        if let Some(current) = &self.unlock_key
            && current.is_confirmed()
        {
            return (current.epoch, Some(&current.encrypted));
        }
        // An earlier key is kept only if it was confirmed.
        match self.earlier_unlock_keys.last_key_value() {
            Some((epoch, encrypted)) => (*epoch, Some(encrypted)),
            None => (FIRST_UNLOCK_KEY_EPOCH, None),
        }
    }

    /// Whether autolock was turned on with the current unlock key, and no operator has confirmed that key yet.
    pub(crate) fn is_autolock_unconfirmed(&self) -> bool {
        self.unlock_key.as_ref().is_some_and(|record| record.enables_autolock && !record.is_confirmed())
    }

    /// Returns the unlock key with the given epoch, or `None` if the state does not store it. The state stores the
    /// current key, and the earlier ones that a manager may still need.
    pub fn encrypted_unlock_key(&self, epoch: u32) -> Option<&EncryptedUnlockKey> {
        match &self.unlock_key {
            Some(current) if current.epoch == epoch => Some(&current.encrypted),
            _ => self.earlier_unlock_keys.get(&epoch),
        }
    }

    /// The DEK order with this number, unless it has been deleted.
    pub fn dek_order(&self, number: u64) -> Option<&DekOrder> {
        let position = self.dek_orders.binary_search_by_key(&number, |dek_order| dek_order.number).ok()?;
        self.dek_orders.get(position)
    }

    /// The orders to replace the data-encryption keys (DEKs) that some manager has not fulfilled yet, oldest first.
    pub fn unfinished_orders(&self) -> impl Iterator<Item = &DekOrder> {
        self.dek_orders.iter().filter(|order| !order.is_finished())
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
            confirmed_at_ms: 0,
        };
        let keys = ClusterKeys {
            unlock_key: Some(record),
            earlier_unlock_keys: [(1, encrypted)].into(),
            ..ClusterKeys::default()
        };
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
