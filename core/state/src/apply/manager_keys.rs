//! Turns autolock on and off, replaces the unlock key, and orders every manager to switch to a new data-encryption key
//! (DEK).
//!
//! # Guarantees
//!
//! - The managers' disks need a new unlock key only after an operator has confirmed that they have it. A key that
//!   nobody has would lock every manager permanently.
//! - An earlier unlock key is deleted only once every manager has reported a later one, so that a manager that was down
//!   can still catch up.
//! - A DEK order is finished only once every current manager has reported that it has fulfilled it. Only then is a
//!   shredded value unreadable on all their disks.
//!
//! # Assumptions
//!
//! - Unlock keys arrive encrypted; the state never sees a plain key.
//! - A manager reports a DEK order only after it has destroyed its old DEK, and never returns to an older unlock key.

use std::collections::BTreeMap;

use wardroom_records::audit::{AutolockTurnedOn, UnlockEpoch};

use super::audit::{counted, shorten};
use super::check_unchanged;
use super::transaction::Transaction;
use crate::command::NewUnlockKey;
use crate::model::ids::NodeId;
use crate::model::keys::{
    ClusterKeys, DekOrder, DekOrderReason, FINISHED_ORDERS_KEPT, ManagerKeys, UNFINISHED_ORDERS_MAX, UnlockKeyRecord,
};
use crate::refusal::Refusal;
use crate::store::State;

/// Turns autolock on or off. If it is already on and there is a new unlock key, rotates the key.
pub(super) fn set_lock(
    transaction: &mut Transaction<'_>,
    autolock: bool,
    new_key: Option<&NewUnlockKey>,
    expected: Option<u64>,
) -> Result<(), Refusal> {
    let cluster = transaction.state.cluster().ok_or(Refusal::NotBootstrapped)?;
    check_unchanged(cluster.version_index, expected)?;
    let cluster_name = cluster.name.clone();
    let was_on = cluster.autolock;

    match new_key {
        Some(_) if !autolock => Err(Refusal::AutolockOff),
        Some(new_key) if was_on => rotate_unlock_key(transaction, cluster_name, new_key),
        Some(new_key) => turn_on_autolock(transaction, cluster_name, new_key),
        None if autolock == was_on => Ok(()),
        None if autolock => Err(Refusal::UnlockKeyMissing),
        None => {
            transaction.edit_cluster(|cluster| cluster.autolock = false);
            transaction.audit("cluster.autolock", cluster_name, "on -> off");
            Ok(())
        }
    }
}

/// Turns autolock on, and stores `new_key` as the unlock key. The managers' disks start to need the key only after an
/// operator has confirmed it.
fn turn_on_autolock(
    transaction: &mut Transaction<'_>,
    cluster_name: String,
    new_key: &NewUnlockKey,
) -> Result<(), Refusal> {
    check_new_key(transaction.state, new_key)?;
    transaction.edit_cluster(|cluster| cluster.autolock = true);
    store_unlock_key(transaction, new_key, true);
    let detail = AutolockTurnedOn { epoch: new_key.epoch, dek_order: None }.to_string();
    transaction.audit("cluster.autolock", cluster_name, detail);
    Ok(())
}

/// Replaces the unlock key while autolock is on. The managers' disks switch to the new key only after an operator has
/// confirmed it.
fn rotate_unlock_key(
    transaction: &mut Transaction<'_>,
    cluster_name: String,
    new_key: &NewUnlockKey,
) -> Result<(), Refusal> {
    check_new_key(transaction.state, new_key)?;
    let old_epoch = transaction.state.keys().unlock_epoch();
    // The edit changes no field, but it updates the cluster's `version_index`. A request that was prepared before this
    // rotation is then refused as out of date.
    transaction.edit_cluster(|_| ());
    // If the key that turned autolock on was never confirmed, the disks are not locked yet. The new key then takes over
    // the job of turning autolock on.
    let enables_autolock = transaction.state.keys().is_autolock_unconfirmed();
    store_unlock_key(transaction, new_key, enables_autolock);
    transaction.audit("unlock-key.rotate", cluster_name, format!("epoch {old_epoch} -> {}", new_key.epoch));
    Ok(())
}

/// Records that an operator has saved the current unlock key, and orders the managers to replace their data-encryption
/// keys. From now on their disks need that unlock key. A repeated confirmation changes nothing.
pub(super) fn confirm_unlock_key(transaction: &mut Transaction<'_>, epoch: u32) -> Result<(), Refusal> {
    let keys = transaction.state.keys();
    let record = match &keys.unlock_key {
        Some(record) if record.epoch == epoch => record,
        _ => return Err(Refusal::UnlockKeyGone { epoch, current: keys.unlock_epoch() }),
    };
    if record.is_confirmed() {
        return Ok(());
    }
    if !transaction.state.cluster().is_some_and(|cluster| cluster.autolock) {
        return Err(Refusal::AutolockOff);
    }
    check_dek_order_limit(transaction.state)?;

    let reason = if record.enables_autolock { DekOrderReason::Autolock } else { DekOrderReason::UnlockKey };
    let now_ms = transaction.now_ms;
    transaction.edit_keys(|keys| {
        if let Some(record) = &mut keys.unlock_key {
            record.confirmed_at_ms = now_ms;
        }
    });
    let dek_order = order_new_deks(transaction, reason);
    transaction.audit("unlock-key.keep", UnlockEpoch(epoch).to_string(), format!("DEK order {dek_order}"));
    Ok(())
}

/// Checks that a new unlock key is not empty and has the next epoch. Also checks that there is room for another DEK
/// order, because confirming the key will create one.
fn check_new_key(state: &State, new_key: &NewUnlockKey) -> Result<(), Refusal> {
    if new_key.encrypted.is_empty() {
        return Err(Refusal::UnlockKeyMissing);
    }
    let current = state.keys().unlock_epoch();
    if current.checked_add(1) != Some(new_key.epoch) {
        return Err(Refusal::UnlockKeyEpoch { epoch: new_key.epoch, current });
    }
    check_dek_order_limit(state)
}

/// Makes a new, unconfirmed unlock key the current one. The previous key is kept for managers whose disks still need
/// it.
fn store_unlock_key(transaction: &mut Transaction<'_>, new_key: &NewUnlockKey, enables_autolock: bool) {
    let record = UnlockKeyRecord {
        epoch: new_key.epoch,
        check: new_key.check,
        encrypted: new_key.encrypted.clone(),
        since_ms: transaction.now_ms,
        by: transaction.actor.name.clone(),
        enables_autolock,
        confirmed_at_ms: 0, // not confirmed yet
    };
    transaction.edit_keys(|keys| {
        let previous = keys.unlock_key.replace(record);
        // No disk needs a key that was never confirmed.
        if let Some(previous) = previous
            && previous.is_confirmed()
        {
            keys.earlier_unlock_keys.insert(previous.epoch, previous.encrypted);
        }
    });
}

/// Orders every manager to replace its data-encryption key (DEK), because an operator has asked for that.
pub(super) fn order_deks_on_demand(transaction: &mut Transaction<'_>) -> Result<(), Refusal> {
    check_dek_order_limit(transaction.state)?;
    let dek_order = order_new_deks(transaction, DekOrderReason::Demand);
    let detail = format!("on demand, {}", describe_pending_managers(transaction.state, dek_order));
    transaction.audit("dek.rotate", format!("order {dek_order}"), detail);
    Ok(())
}

/// Refuses a new order to replace the managers' data-encryption keys (DEKs) if too many earlier orders are unfulfilled.
/// Those are never deleted, so without a limit the state would keep growing while a manager is down.
pub(super) fn check_dek_order_limit(state: &State) -> Result<(), Refusal> {
    let unfinished_count = state.keys().unfinished_orders().count();
    if unfinished_count < UNFINISHED_ORDERS_MAX {
        return Ok(());
    }
    let Some(oldest) = state.keys().unfinished_orders().next() else { return Ok(()) };

    let pending_ids = state.pending_managers(oldest.number);
    let pending_nodes = pending_ids.iter().filter_map(|id| state.nodes().get(id));
    let pending_managers = pending_nodes.map(|node| node.hostname.clone()).collect();
    Err(Refusal::OrdersTooMany { orders: unfinished_count, pending_managers })
}

/// Orders every manager to switch to a new data-encryption key (DEK), and returns the number of the order. This neither
/// checks how many earlier orders are still unfulfilled nor writes an audit record.
pub(super) fn order_new_deks(transaction: &mut Transaction<'_>, reason: DekOrderReason) -> u64 {
    let number = transaction.state.keys().last_dek_order.saturating_add(1);
    let dek_order = DekOrder {
        number,
        reason,
        at_ms: transaction.now_ms,
        index: transaction.index,
        by: transaction.actor.name.clone(),
        done: BTreeMap::new(),
        finished_at_ms: 0,
    };
    transaction.edit_keys(|keys| {
        keys.last_dek_order = number;
        keys.dek_orders.push_back(dek_order);
    });
    number
}

/// Returns a phrase for the audit log that says how many managers have yet to replace their DEK for this order. For
/// example, `2 managers owe it`.
pub(super) fn describe_pending_managers(state: &State, dek_order: u64) -> String {
    let pending_count = state.pending_managers(dek_order).len();
    let verb = if pending_count == 1 { "owes" } else { "owe" };
    format!("{} {verb} it", counted(pending_count, "manager"))
}

/// Records which keys a manager uses and which DEK orders it has fulfilled. This may finish DEK orders, and delete
/// earlier unlock keys that no manager needs any more. A repeated report changes nothing.
pub(super) fn record_reported_keys(
    transaction: &mut Transaction<'_>,
    id: &NodeId,
    reported: &ManagerKeys,
) -> Result<(), Refusal> {
    check_reported_keys(transaction.state, id, reported)?;
    // A report is a repetition if only its time differs.
    if let Some(recorded) = transaction.state.keys().managers.get(id)
        && *recorded == (ManagerKeys { at_ms: recorded.at_ms, ..reported.clone() })
    {
        return Ok(());
    }

    let now_ms = transaction.now_ms;
    transaction.edit_keys(|keys| {
        for dek_order in unfinished_orders_mut(keys) {
            if dek_order.number <= reported.dek_order {
                dek_order.done.entry(id.clone()).or_insert(now_ms);
            } else {
                // The manager may have reported this order as done, and then restarted with an older keyring. In that
                // case it has to fulfil the order again.
                dek_order.done.remove(id);
            }
        }
        keys.managers.insert(id.clone(), ManagerKeys { at_ms: now_ms, ..reported.clone() });
    });
    finish_dek_orders_and_prune_keys(transaction);
    Ok(())
}

/// Checks a manager's report about its keys. The report is refused if the node is not a manager, or if it names a DEK
/// order that does not exist or an unlock key that is not confirmed yet.
fn check_reported_keys(state: &State, id: &NodeId, reported: &ManagerKeys) -> Result<(), Refusal> {
    let node = state.require(id)?;
    if !node.is_in_raft() {
        return Err(Refusal::NotAManager { node: node.hostname.clone() });
    }
    if reported.dek_order > state.keys().last_dek_order {
        let what = format!("fulfilled DEK order {}", reported.dek_order);
        return Err(Refusal::KeysUnknown { node: node.hostname.clone(), what });
    }
    // `kek_epoch` identifies the unlock key that the manager's disk uses. No disk can use an unconfirmed key.
    let (confirmed_epoch, _) = state.keys().confirmed_unlock_key();
    if reported.kek_epoch > confirmed_epoch {
        let what = format!("an unlock key of epoch {}", reported.kek_epoch);
        return Err(Refusal::KeysUnknown { node: node.hostname.clone(), what });
    }
    Ok(())
}

/// Deletes what a node has reported about its keys, because it is no longer a manager or has started over with new
/// storage.
///
/// The caller must call [`finish_dek_orders_and_prune_keys`] once it has changed all nodes.
pub(super) fn forget_manager(transaction: &mut Transaction<'_>, id: &NodeId) {
    if transaction.state.keys().managers.contains_key(id) {
        transaction.edit_keys(|keys| {
            keys.managers.remove(id);
            for dek_order in unfinished_orders_mut(keys) {
                dek_order.done.remove(id);
            }
        });
    }
}

fn unfinished_orders_mut(keys: &mut ClusterKeys) -> impl Iterator<Item = &mut DekOrder> {
    keys.dek_orders.iter_mut().filter(|dek_order| !dek_order.is_finished())
}

/// Marks the DEK orders that all managers have fulfilled as finished, and deletes the old orders and unlock keys that
/// are no longer needed.
///
/// Call it after the set of managers has changed, or a manager has reported new keys.
pub(super) fn finish_dek_orders_and_prune_keys(transaction: &mut Transaction<'_>) {
    finish_fulfilled_orders(transaction);
    delete_oldest_finished_orders(transaction);
    delete_unneeded_unlock_keys(transaction);
}

/// Marks each order to replace the data-encryption keys as finished, and audits it, if all managers have fulfilled it.
fn finish_fulfilled_orders(transaction: &mut Transaction<'_>) {
    let unfinished_numbers = transaction.state.keys().unfinished_orders().map(|dek_order| dek_order.number);
    let fulfilled_numbers: Vec<u64> =
        unfinished_numbers.filter(|number| transaction.state.pending_managers(*number).is_empty()).collect();
    // Use at least 1, because a `finished_at_ms` of 0 means that the order is not finished.
    let finished_at_ms = transaction.now_ms.max(1);

    for number in fulfilled_numbers {
        transaction.edit_keys(|keys| {
            if let Some(dek_order) = unfinished_orders_mut(keys).find(|dek_order| dek_order.number == number) {
                dek_order.finished_at_ms = finished_at_ms;
            }
        });
        let detail = describe_finished_order(transaction.state, number);
        transaction.audit("dek.done", format!("order {number}"), detail);
    }
}

/// Describes a finished DEK order for the audit log: its reason, and the hostnames of the managers that fulfilled it.
/// For example, `db v1 shredded: manager-1, manager-2`.
fn describe_finished_order(state: &State, number: u64) -> String {
    let Some(dek_order) = state.keys().dek_order(number) else { return String::new() };
    let managers = dek_order.done.keys().filter_map(|id| state.nodes().get(id));
    let hostnames: Vec<&str> = managers.map(|node| node.hostname.as_str()).collect();
    shorten(&format!("{}: {}", dek_order.reason, hostnames.join(", ")), 500)
}

/// Deletes the finished orders to replace the data-encryption keys, except the newest [`FINISHED_ORDERS_KEPT`].
fn delete_oldest_finished_orders(transaction: &mut Transaction<'_>) {
    let finished_count = transaction.state.keys().dek_orders.iter().filter(|dek_order| dek_order.is_finished()).count();
    let mut surplus_count = finished_count.saturating_sub(FINISHED_ORDERS_KEPT);
    if surplus_count == 0 {
        return;
    }
    transaction.edit_keys(|keys| {
        keys.dek_orders.retain(|dek_order| {
            let is_surplus = dek_order.is_finished() && surplus_count > 0;
            if is_surplus {
                surplus_count -= 1;
            }
            !is_surplus
        });
    });
}

/// Deletes the earlier unlock keys that no manager's disk uses any more. Does nothing while a manager has not reported
/// which key it uses.
fn delete_unneeded_unlock_keys(transaction: &mut Transaction<'_>) {
    let Some(oldest_needed) = transaction.state.oldest_reported_unlock_epoch() else {
        return;
    };
    if transaction.state.keys().earlier_unlock_keys.keys().any(|epoch| *epoch < oldest_needed) {
        transaction.edit_keys(|keys| keys.earlier_unlock_keys.retain(|epoch, _| *epoch >= oldest_needed));
    }
}
