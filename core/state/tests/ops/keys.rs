//! Generates commands about the managers' keys: the lock, DEK orders, and the managers' reports.

use proptest::prelude::*;
use wardroom_state::command::{Command, NewUnlockKey};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::keys::ManagerKeys;

use super::members::{Picks, any_node};
use super::nth;

#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    Lock,
    Unlock,
    Keep,
    DekOrder,
    Shred,
    /// A manager reports that it has fulfilled all orders.
    Settle,
    /// A node reports arbitrary keys.
    Claim,
    Read,
}

pub(super) fn action() -> impl Strategy<Value = Action> {
    use Action::*;
    prop_oneof![
        6 => Just(Settle),
        3 => prop_oneof![Just(Lock), Just(Keep), Just(DekOrder)],
        2 => Just(Claim),
        1 => prop_oneof![Just(Unlock), Just(Shred), Just(Read)],
    ]
}

pub(super) fn command(picks: Picks<'_>, action: Action) -> Command {
    let state = picks.state;
    let pick = picks.pick;
    let other = picks.other;
    let keys = state.keys();
    match action {
        Action::Lock => Command::SetLock {
            autolock: other != 1,
            unlock_key: (other != 2).then(|| NewUnlockKey {
                epoch: keys.unlock_epoch().wrapping_add(u32::from(other != 3)),
                check: [7; 4],
                encrypted: vec![7; usize::from(other != 4) * 40].into(),
            }),
            expected: (other == 5).then_some(0),
        },
        Action::Unlock => Command::SetLock { autolock: false, unlock_key: None, expected: None },
        Action::Keep => Command::ConfirmUnlockKey { epoch: keys.unlock_epoch().wrapping_add(u32::from(other == 3)) },
        Action::DekOrder => Command::OrderDek,
        Action::Shred => {
            let secret = nth(state.secrets().values(), pick);
            let version = secret.as_ref().and_then(|secret| nth(secret.versions.keys(), other));
            Command::ShredSecret {
                secret: secret.map_or_else(|| SecretId::new("none"), |secret| secret.id),
                version: if other.is_multiple_of(2) { version } else { None },
                expected: None,
            }
        }
        Action::Settle => record(picks, keys.confirmed_unlock_key().0, keys.last_dek_order, true),
        Action::Claim => {
            let behind = u64::try_from(other % 4).unwrap();
            let epoch = (keys.unlock_epoch() + 1).saturating_sub(u32::try_from(other % 3).unwrap());
            record(picks, epoch, (keys.last_dek_order + 1).saturating_sub(behind), false)
        }
        Action::Read => {
            Command::NoteAccess { action: "join-token.read".into(), object: "worker".into(), detail: String::new() }
        }
    }
}

/// A report of keys from a manager if `from_manager` is set, and from any node otherwise.
fn record(picks: Picks<'_>, kek_epoch: u32, order: u64, from_manager: bool) -> Command {
    let node = match nth(picks.state.managers(), picks.pick) {
        Some(manager) if from_manager => manager.id,
        _ => any_node(picks.state, picks.pick),
    };
    Command::RecordKeys {
        node,
        keys: ManagerKeys {
            kek_epoch,
            needs_unlock_key: picks.other.is_multiple_of(2),
            dek_epoch: 1,
            dek_check: [1; 4],
            dek_created_at_ms: 1,
            dek_order: order,
            at_ms: 0,
        },
    }
}
