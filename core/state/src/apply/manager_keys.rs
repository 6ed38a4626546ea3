//! Turns autolock on and off, replaces the unlock key, and orders every manager to write under a new DEK.
//!
//! An unlock key is already sealed. Once an operator has confirmed it, each manager encrypts its keyring under it. The
//! state records which keys each manager uses. It finishes the orders that all have fulfilled, and deletes unlock keys
//! that no manager needs any more.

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

pub(super) fn set_lock(
    transaction: &mut Transaction<'_>,
    autolock: bool,
    new: Option<&NewUnlockKey>,
    expected: Option<u64>,
) -> Result<(), Refusal> {
    let cluster = transaction.state.cluster().ok_or(Refusal::NotBootstrapped)?;
    check_unchanged(cluster.version_index, expected)?;
    let name = cluster.name.clone();
    match (cluster.autolock, autolock, new) {
        (_, false, Some(_)) => Err(Refusal::AutolockOff),
        (false, true, None) => Err(Refusal::UnlockKeyMissing),
        (false, true, Some(new)) => turn_on(transaction, name, new),
        (true, true, Some(new)) => rotate(transaction, name, new),
        (true, false, None) => {
            transaction.edit_cluster(|cluster| cluster.autolock = false);
            transaction.audit("cluster.autolock", name, "on -> off");
            Ok(())
        }
        (true, true, None) | (false, false, None) => Ok(()),
    }
}

fn turn_on(transaction: &mut Transaction<'_>, name: String, new: &NewUnlockKey) -> Result<(), Refusal> {
    check_new_key(transaction.state, new)?;
    transaction.edit_cluster(|cluster| cluster.autolock = true);
    take(transaction, new, true);
    let detail = AutolockTurnedOn { epoch: new.epoch, dek_order: None }.to_string();
    transaction.audit("cluster.autolock", name, detail);
    Ok(())
}

fn rotate(transaction: &mut Transaction<'_>, name: String, new: &NewUnlockKey) -> Result<(), Refusal> {
    check_new_key(transaction.state, new)?;
    let before = transaction.state.keys().unlock_epoch();
    // Changes the cluster's `version_index`, so that plans made with the previous key are refused.
    transaction.edit_cluster(|_| ());
    // If autolock was turned on with a key that was never confirmed, the new key turns it on instead.
    let enables_autolock =
        transaction.state.keys().unlock_key.as_ref().is_some_and(|record| record.enables_autolock && !record.is_kept());
    take(transaction, new, enables_autolock);
    let detail = format!("epoch {before} -> {}", new.epoch);
    transaction.audit("unlock-key.rotate", name, detail);
    Ok(())
}

/// Confirms the unlock key, which the managers' disks need from now on. A repeated confirmation changes nothing.
pub(super) fn keep(transaction: &mut Transaction<'_>, epoch: u32) -> Result<(), Refusal> {
    let current = transaction.state.keys().unlock_epoch();
    let record = transaction.state.keys().unlock_key.as_ref().filter(|record| record.epoch == epoch);
    let record = record.ok_or(Refusal::UnlockKeyGone { epoch, current })?;
    if record.is_kept() {
        return Ok(());
    }
    if !transaction.state.cluster().is_some_and(|cluster| cluster.autolock) {
        return Err(Refusal::AutolockOff);
    }
    let reason = if record.enables_autolock { DekOrderReason::Autolock } else { DekOrderReason::UnlockKey };
    check_dek_order_limit(transaction.state)?;
    let now_ms = transaction.now_ms;
    transaction.edit_keys(|keys| {
        if let Some(record) = &mut keys.unlock_key {
            record.kept_at_ms = now_ms;
        }
    });
    let order = order_new_deks(transaction, reason);
    transaction.audit("unlock-key.keep", UnlockEpoch(epoch).to_string(), format!("DEK order {order}"));
    Ok(())
}

fn check_new_key(state: &State, new: &NewUnlockKey) -> Result<(), Refusal> {
    if new.encrypted.is_empty() {
        return Err(Refusal::UnlockKeyMissing);
    }
    let current = state.keys().unlock_epoch();
    if current.checked_add(1) != Some(new.epoch) {
        let epoch = new.epoch;
        return Err(Refusal::UnlockKeyEpoch { epoch, current });
    }
    check_dek_order_limit(state)
}

/// Keeps the earlier unlock key for managers that are down and still need it. The first key is on every disk, so it is
/// not kept.
fn take(transaction: &mut Transaction<'_>, new: &NewUnlockKey, enables_autolock: bool) {
    let record = UnlockKeyRecord {
        epoch: new.epoch,
        check: new.check,
        encrypted: new.encrypted.clone(),
        since_ms: transaction.now_ms,
        by: transaction.actor.name.clone(),
        enables_autolock,
        kept_at_ms: 0,
    };
    transaction.edit_keys(|keys| {
        // A key that was not confirmed was never on a disk.
        if let Some(before) = keys.unlock_key.replace(record).filter(UnlockKeyRecord::is_kept) {
            keys.earlier.insert(before.epoch, before.encrypted);
        }
    });
}

/// Gives an order on an operator's request.
pub(super) fn demand(transaction: &mut Transaction<'_>) -> Result<(), Refusal> {
    check_dek_order_limit(transaction.state)?;
    let order = order_new_deks(transaction, DekOrderReason::Demand);
    let detail = format!("on demand, {}", pending(transaction.state, order));
    transaction.audit("dek.rotate", format!("order {order}"), detail);
    Ok(())
}

/// Limits the number of unfinished orders, so that the state does not grow while a manager stays away.
pub(super) fn check_dek_order_limit(state: &State) -> Result<(), Refusal> {
    let mut unfinished = state.keys().unfinished_orders();
    let oldest = unfinished.next();
    let orders = unfinished.count() + 1;
    let Some(oldest) = oldest.filter(|_| orders >= UNFINISHED_ORDERS_MAX) else {
        return Ok(());
    };
    let names = state.owing(oldest.number);
    let names = names.iter().filter_map(|id| state.nodes().get(id));
    let owing = names.map(|node| node.hostname.clone()).collect();
    Err(Refusal::OrdersTooMany { orders, owing })
}

/// Gives an order and returns its number. The caller has checked the limit, and writes the audit record.
pub(super) fn order_new_deks(transaction: &mut Transaction<'_>, reason: DekOrderReason) -> u64 {
    let number = transaction.state.keys().last_order.saturating_add(1);
    let order = DekOrder {
        number,
        reason,
        at_ms: transaction.now_ms,
        index: transaction.index,
        by: transaction.actor.name.clone(),
        done: BTreeMap::new(),
        finished_at_ms: 0,
    };
    transaction.edit_keys(|keys| {
        keys.last_order = number;
        keys.orders.push_back(order);
    });
    number
}

/// The number of managers that have not fulfilled the order, as `2 managers owe it`.
pub(super) fn pending(state: &State, order: u64) -> String {
    let owing = state.owing(order).len();
    let verb = if owing == 1 { "owes" } else { "owe" };
    format!("{} {verb} it", counted(owing, "manager"))
}

pub(super) fn record(transaction: &mut Transaction<'_>, id: &NodeId, keys: &ManagerKeys) -> Result<(), Refusal> {
    check(transaction.state, id, keys)?;
    let at_ms = transaction.now_ms;
    let keys = ManagerKeys { at_ms, ..keys.clone() };
    if let Some(known) = transaction.state.keys().managers.get(id)
        && *known == (ManagerKeys { at_ms: known.at_ms, ..keys.clone() })
    {
        return Ok(());
    }
    transaction.edit_keys(|cluster_keys| {
        for order in unfinished(cluster_keys) {
            if order.number <= keys.order {
                order.done.entry(id.clone()).or_insert(at_ms);
            } else {
                // The manager started again with an older keyring.
                order.done.remove(id);
            }
        }
        cluster_keys.managers.insert(id.clone(), keys);
    });
    update_key_progress(transaction);
    Ok(())
}

/// Refuses a report about orders or unlock keys that do not exist.
fn check(state: &State, id: &NodeId, keys: &ManagerKeys) -> Result<(), Refusal> {
    let node = state.require(id)?;
    let hostname = || node.hostname.clone();
    if !node.is_in_raft() {
        return Err(Refusal::NotAManager { node: hostname() });
    }
    let unknown = |what: String| Refusal::KeysUnknown { node: hostname(), what };
    if keys.order > state.keys().last_order {
        return Err(unknown(format!("fulfilled DEK order {}", keys.order)));
    }
    // A key that is not confirmed yet is on no disk.
    if keys.kek_epoch > state.keys().kept_unlock_key().0 {
        return Err(unknown(format!("an unlock key of epoch {}", keys.kek_epoch)));
    }
    Ok(())
}

/// Deletes the keys of a node that keeps no log any more. The caller then calls [`update_key_progress`], once all nodes are
/// changed.
pub(super) fn forget(transaction: &mut Transaction<'_>, id: &NodeId) {
    if transaction.state.keys().managers.contains_key(id) {
        transaction.edit_keys(|cluster_keys| {
            cluster_keys.managers.remove(id);
            for order in unfinished(cluster_keys) {
                order.done.remove(id);
            }
        });
    }
}

fn unfinished(cluster_keys: &mut ClusterKeys) -> impl Iterator<Item = &mut DekOrder> {
    cluster_keys.orders.iter_mut().filter(|order| !order.is_finished())
}

/// Finishes orders, and deletes old orders and unlock keys, after managers or their keys have changed.
pub(super) fn update_key_progress(transaction: &mut Transaction<'_>) {
    finish_orders(transaction);
    forget_orders(transaction);
    forget_unlock_keys(transaction);
}

fn finish_orders(transaction: &mut Transaction<'_>) {
    let orders = transaction.state.keys().unfinished_orders();
    let fulfilled = orders.filter(|order| transaction.state.owing(order.number).is_empty());
    let fulfilled: Vec<u64> = fulfilled.map(|order| order.number).collect();
    for number in fulfilled {
        // 0 would mean that the order is not finished.
        let now_ms = transaction.now_ms.max(1);
        transaction.edit_keys(|cluster_keys| {
            if let Some(order) = unfinished(cluster_keys).find(|order| order.number == number) {
                order.finished_at_ms = now_ms;
            }
        });
        let detail = transaction.state.keys().order(number).map(|order| describe_done(transaction.state, order));
        transaction.audit("dek.done", format!("order {number}"), detail.unwrap_or_default());
    }
}

/// The finished order and its managers, as `db v1 shredded: harbour, opal`.
fn describe_done(state: &State, order: &DekOrder) -> String {
    let hosts = order.done.keys().filter_map(|id| state.nodes().get(id));
    let hosts: Vec<&str> = hosts.map(|node| node.hostname.as_str()).collect();
    shorten(&format!("{}: {}", order.reason, hosts.join(", ")), 500)
}

fn forget_orders(transaction: &mut Transaction<'_>) {
    let keys = transaction.state.keys();
    let finished = keys.orders.len() - keys.unfinished_orders().count();
    let mut surplus = finished.saturating_sub(FINISHED_ORDERS_KEPT);
    if surplus > 0 {
        transaction.edit_keys(|cluster_keys| {
            cluster_keys.orders.retain(|order| {
                let is_dropped = order.is_finished() && surplus > 0;
                surplus -= usize::from(is_dropped);
                !is_dropped
            });
        });
    }
}

/// Deletes unlock keys older than those that the managers have reported. A manager never returns to an older key. All
/// keys stay while a manager has not reported.
fn forget_unlock_keys(transaction: &mut Transaction<'_>) {
    let keys = transaction.state.keys();
    let epochs = transaction.state.managers().map(|node| keys.managers.get(&node.id).map(|keys| keys.kek_epoch));
    let Some(oldest) = epochs.collect::<Option<Vec<u32>>>().and_then(|epochs| epochs.into_iter().min()) else {
        return;
    };
    if keys.earlier.first_key_value().is_some_and(|(epoch, _)| *epoch < oldest) {
        transaction.edit_keys(|cluster_keys| cluster_keys.earlier = cluster_keys.earlier.split_off(&oldest));
    }
}
