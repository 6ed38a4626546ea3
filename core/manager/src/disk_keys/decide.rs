//! Compares this manager's keyring with the replicated state, and names the next step.

use wardroom_keys::KeyStatus;
use wardroom_state::State;
use wardroom_state::model::keys::EncryptedUnlockKey;

/// Age at which a DEK is replaced, in milliseconds: 90 days.
const DEK_AGE_MS: i64 = 90 * 86_400_000;
/// Number of records after which a DEK is replaced. Nonces would stay unique for far longer, so this is only a
/// precaution.
const DEK_RECORDS: u64 = 1 << 32;

/// The progress of this manager's key changes, for its status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyProgress {
    /// Current step of the running DEK rotation. Empty if there is none.
    pub(crate) step: &'static str,
    /// Why the keys do not match the state yet.
    pub(crate) error: String,
    /// Number of steps done since the start. A change makes the reporter read the keys again.
    pub(crate) done: u64,
}

/// The next change of this manager's keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum KeyStep {
    /// Encrypt the keyring with another unlock key, or turn its autolock on or off.
    Rewrap(KeyringTarget),
    /// Create a new DEK, which fulfils the order with this number.
    Begin { order: u64 },
    /// Continue a DEK rotation that has begun, maybe before a restart.
    Continue,
    /// Nothing to do, at least until this time.
    Wait { until_ms: Option<i64> },
}

/// How the keyring must be stored on the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeyringTarget {
    pub(super) epoch: u32,
    /// Whether autolock is on, so that the unlock key must not be on the disk.
    pub(super) locks: bool,
    /// The new unlock key, encrypted. `None` keeps the current one.
    pub(super) encrypted: Option<EncryptedUnlockKey>,
}

/// `records` is the number of records written with the current DEK.
pub(super) fn decide(state: &State, keys: &KeyStatus, records: u64, now_ms: i64) -> KeyStep {
    if state.cluster().is_none() {
        return KeyStep::Wait { until_ms: None };
    }
    if let Some(wanted) = rewrap(state, keys) {
        return KeyStep::Rewrap(wanted);
    }
    if keys.pending_dek_epoch.is_some() {
        return KeyStep::Continue;
    }
    let ordered = state.keys().last_order;
    if keys.dek_order < ordered {
        return KeyStep::Begin { order: ordered };
    }
    let due_ms = due_ms(keys);
    if now_ms >= due_ms || records >= DEK_RECORDS {
        return KeyStep::Begin { order: keys.dek_order };
    }
    KeyStep::Wait { until_ms: Some(due_ms) }
}

/// When the current DEK must be replaced because of its age, in Unix milliseconds.
pub(crate) fn due_ms(keys: &KeyStatus) -> i64 {
    keys.dek_created_at_ms.saturating_add(DEK_AGE_MS)
}

/// The required change of the keyring, if any. A keyring that is newer than the state stays, because it came from a
/// leader with a newer state. A new unlock key that no operator has confirmed is not used, because otherwise nobody
/// might be able to open the disk.
fn rewrap(state: &State, keys: &KeyStatus) -> Option<KeyringTarget> {
    let (epoch, encrypted) = state.keys().kept_unlock_key();
    let locks = state.disks_need_unlock_key();
    if keys.kek_epoch > epoch || (keys.kek_epoch == epoch && keys.autolock == locks) {
        return None;
    }
    Some(KeyringTarget { epoch, locks, encrypted: encrypted.filter(|_| keys.kek_epoch < epoch).cloned() })
}
