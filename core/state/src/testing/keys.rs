//! Builds commands about the managers' keys for tests.

use super::commands::secret;
use crate::command::{Command, NewUnlockKey};
use crate::model::ids::NodeId;
use crate::model::keys::ManagerKeys;

/// An unlock key whose check value repeats the epoch.
pub(crate) fn unlock_key(epoch: u32) -> NewUnlockKey {
    let byte = u8::try_from(epoch).expect("tests use small epochs");
    NewUnlockKey { epoch, check: [byte; 4], encrypted: vec![byte; 40].into() }
}

/// Turns autolock on with the unlock key of that epoch, or replaces the key.
pub(crate) fn lock(epoch: u32) -> Command {
    Command::SetLock { autolock: true, unlock_key: Some(unlock_key(epoch)), expected: None }
}

/// Confirms the unlock key of that epoch.
pub(crate) fn keep(epoch: u32) -> Command {
    Command::ConfirmUnlockKey { epoch }
}

/// Turns autolock off.
pub(crate) fn no_lock() -> Command {
    Command::SetLock { autolock: false, unlock_key: None, expected: None }
}

pub(crate) fn shred(name: &str, version: Option<u32>) -> Command {
    Command::ShredSecret { secret: secret(name), version, expected: None }
}

/// Records that the node's disk opens with the unlock key of that epoch, and that it has fulfilled that order.
pub(crate) fn record(node: &str, kek_epoch: u32, order: u64) -> Command {
    let dek_epoch = u32::try_from(order).expect("tests use small epochs") + 1;
    Command::RecordKeys {
        node: NodeId::new(node),
        keys: ManagerKeys {
            kek_epoch,
            needs_unlock_key: kek_epoch > 1,
            dek_epoch,
            dek_check: [7; 4],
            dek_created_at_ms: 1,
            dek_order: order,
            at_ms: 0,
        },
    }
}
