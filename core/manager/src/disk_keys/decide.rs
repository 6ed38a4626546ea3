//! Compares this manager's keyring with the replicated state, and decides on the next step.

use wardroom_keys::KeyStatus;
use wardroom_state::State;
use wardroom_state::model::keys::EncryptedUnlockKey;

/// The age at which the data encryption key (DEK) is replaced, in milliseconds: 90 days.
const DEK_AGE_MS: i64 = 90 * 86_400_000;
/// How many log records may be encrypted with one data encryption key (DEK) before it is replaced. Nonces would stay
/// unique for far longer, so this is only a precaution.
const DEK_RECORDS: u64 = 1 << 32;

/// The progress of this manager's key changes, for its status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyProgress {
    /// Current step of the running DEK rotation. Empty if there is none.
    pub(crate) step: &'static str,
    /// Why the last attempt to change this manager's keys failed. Empty if there is no such problem.
    pub(crate) error: String,
    /// How many steps of key changes have succeeded since startup. Each increase refreshes the keys in the status.
    pub(crate) finished_steps: u64,
}

/// The next change of this manager's keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum KeyStep {
    /// Encrypt the keyring with another unlock key, or turn its autolock on or off.
    Rewrap(KeyringTarget),
    /// Create a new data encryption key (DEK). The cluster numbers its requests for a new DEK, and this key satisfies
    /// all of them up to the number `dek_order`.
    BeginRotation { dek_order: u64 },
    /// Continue a DEK rotation that has begun, maybe before a restart.
    ContinueRotation,
    /// There is nothing to do until the cluster state changes, or until the time `until_ms` if one is given.
    Wait { until_ms: Option<i64> },
}

/// How the keyring must be stored on the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeyringTarget {
    /// The epoch (sequence number) of the unlock key with which the keyring must be encrypted.
    pub(super) epoch: u32,
    /// Whether autolock is on, so that the unlock key must not be on the disk.
    pub(super) autolock: bool,
    /// The new unlock key, encrypted with the master key. `None` keeps the current unlock key.
    pub(super) new_unlock_key: Option<EncryptedUnlockKey>,
}

/// Returns the next step for a manager with these `keys`: encrypting its keyring with another unlock key (`Rewrap`), or
/// replacing its data encryption key (DEK). `record_count` is the number of records written with the current DEK.
pub(super) fn decide(state: &State, keys: &KeyStatus, record_count: u64, now_ms: i64) -> KeyStep {
    if state.cluster().is_none() {
        return KeyStep::Wait { until_ms: None };
    }
    if let Some(target) = required_rewrap(state, keys) {
        return KeyStep::Rewrap(target);
    }
    if keys.pending_dek_epoch.is_some() {
        return KeyStep::ContinueRotation;
    }

    // The cluster numbers its requests for new DEKs, and `keys.dek_order` is the last one that this manager has met.
    let last_dek_order = state.keys().last_dek_order;
    if keys.dek_order < last_dek_order {
        return KeyStep::BeginRotation { dek_order: last_dek_order };
    }
    let due_ms = dek_rotation_due_ms(keys);
    if now_ms >= due_ms || record_count >= DEK_RECORDS {
        // The cluster has not requested this rotation, so the number of the last satisfied request stays the same.
        return KeyStep::BeginRotation { dek_order: keys.dek_order };
    }
    KeyStep::Wait { until_ms: Some(due_ms) }
}

/// Returns when the current DEK must be replaced because of its age, in Unix milliseconds.
pub(crate) fn dek_rotation_due_ms(keys: &KeyStatus) -> i64 {
    keys.dek_created_at_ms.saturating_add(DEK_AGE_MS)
}

/// Returns how the keyring must be stored, or `None` if it needs no change.
///
/// A new unlock key is used only once an operator has confirmed it, because otherwise nobody might be able to unlock
/// the disk.
fn required_rewrap(state: &State, keys: &KeyStatus) -> Option<KeyringTarget> {
    let (epoch, confirmed_key) = state.keys().confirmed_unlock_key();
    let autolock = state.disks_need_unlock_key();
    if keys.kek_epoch < epoch {
        return Some(KeyringTarget { epoch, autolock, new_unlock_key: confirmed_key.cloned() });
    }
    if keys.kek_epoch == epoch && keys.autolock != autolock {
        return Some(KeyringTarget { epoch, autolock, new_unlock_key: None });
    }
    // The keyring matches the state, or is newer than the state because it came from a leader that is further ahead.
    None
}
