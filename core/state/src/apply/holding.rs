//! Follows each holding from its assignment to the receipt that its file is erased. Its states are:
//!
//! ```text
//! assigned -> Pending -> Present (proven) -> cut: owed -> Erased
//!                     -> Failed           -> cut: owed -> Erased
//!                                         -> owed, and the node is removed -> Unconfirmed (an open copy)
//! ```
//!
//! The holding of a value that a template has inserted begins with its first receipt, and is never pending.

use wardroom_records::audit::ReceiptKind;

use super::audit::Outcome;
use super::transaction::Transaction;
use super::{open_copy, version};
use crate::model::holding::{Holding, HoldingKey, HoldingState};
use crate::model::ids::{NodeId, TaskId};
use crate::model::node::Node;
use crate::model::task::{SecretFile, TaskState};

const UNCONFIRMED: &str = "node removed before it confirmed";

pub(super) fn key_of(task: &TaskId, node: &NodeId, file: &SecretFile) -> HoldingKey {
    HoldingKey::new(&file.secret, file.version, node, task, &file.target)
}

impl Holding {
    /// Changes the state. A proof or an order from before does not count any more.
    fn turn(&mut self, state: HoldingState, message: &str) {
        *self = Self { state, since_ms: self.since_ms, proven: false, owed: false, message: message.to_owned() };
    }
}

/// Assigns the files to the node, which has sent no receipt for them yet.
pub(super) fn assign(transaction: &mut Transaction<'_>, task: &TaskId, node: &NodeId, files: &[SecretFile]) {
    for file in files {
        let key = key_of(task, node, file);
        open_copy::open_rendered(transaction, &key);
        open_copy::swarm::expect(transaction, &key);
        match transaction.state.holdings().get(&key) {
            // The bytes and the path are the same. A new owner or mode needs no new proof.
            Some(holding) if holding.is_live() && !holding.owed => {}
            Some(_) => transaction.edit_holding(&key, |holding| holding.turn(HoldingState::Pending, "")),
            None => insert(transaction, key, HoldingState::Pending),
        }
    }
}

pub(super) fn insert(transaction: &mut Transaction<'_>, key: HoldingKey, state: HoldingState) {
    transaction.insert(key, Holding { state, since_ms: transaction.now_ms, proven: false, owed: false, message: String::new() });
}

/// Whether the holding's task should have what it is about.
pub(super) fn is_needed(transaction: &Transaction<'_>, key: &HoldingKey) -> bool {
    transaction.state.tasks().get(&key.task).is_some_and(|task| key.is_needed_by(task))
}

/// Adds the holding of a value that a template has inserted, if the worker was given both the template and the value.
pub(super) fn add_insertion(transaction: &mut Transaction<'_>, key: &HoldingKey) {
    let Some(insertion) = key.insertion().filter(|_| transaction.state.format() >= 7) else { return };
    let holdings = transaction.state.holdings();
    let input = HoldingKey { target: insertion.input.to_owned(), ..key.clone() };
    let has_value = holdings.get(&input).is_some_and(Holding::is_live) && input.insertion().is_none();
    let has_template = transaction.state.holdings_of_task(&key.task).any(|(other, _)| other.target == insertion.template);
    if has_value && has_template && !holdings.contains_key(key) {
        insert(transaction, key.clone(), HoldingState::Pending);
        follow_files(transaction, &key.task);
    }
}

/// After the files of a task have changed, orders the erasure of the inserted values that it no longer needs, and takes
/// that order back for those that it needs again.
pub(super) fn follow_files(transaction: &mut Transaction<'_>, task: &TaskId) {
    for key in transaction.holding_keys_of(task).iter().filter(|key| key.insertion().is_some()) {
        if !is_needed(transaction, key) {
            cut(transaction, key);
        } else if transaction.state.holdings().get(key).is_some_and(|holding| holding.owed) {
            transaction.edit_holding(key, |holding| holding.owed = false);
        }
    }
}

/// Orders the erasure of the file, which needs a receipt from now on. This includes failed writes, because a wrong file
/// may exist. Returns whether the worker has to send the receipt.
pub(super) fn cut(transaction: &mut Transaction<'_>, key: &HoldingKey) -> bool {
    let Some(holding) = transaction.state.holdings().get(key) else {
        return false;
    };
    let is_live = holding.is_live();
    let owed = holding.owed;
    if is_live && has_left(transaction, &key.node) {
        let detail = format!("target {}: its node has left with nothing", key.target);
        erase(transaction, key, &detail);
        return false;
    }
    if is_live && !owed {
        transaction.edit_holding(key, |holding| holding.owed = true);
    }
    is_live || owed
}

/// Whether the node has left. A leaving node erases all its files first, and gets no new ones afterwards.
fn has_left(transaction: &Transaction<'_>, node: &NodeId) -> bool {
    let node = transaction.state.nodes().get(node);
    transaction.state.has_format_4() && node.is_some_and(Node::has_left)
}

/// Stops waiting for the receipts of a node that has left.
pub(super) fn waive_receipts(transaction: &mut Transaction<'_>, node: &NodeId) {
    let owed = transaction.state.holdings_on(node).filter(|(_, holding)| holding.owed);
    let owed: Vec<HoldingKey> = owed.map(|(key, _)| key.clone()).collect();
    for key in owed {
        cut(transaction, &key);
    }
}

/// Orders the erasure of all files of the task.
pub(super) fn cut_task(transaction: &mut Transaction<'_>, task: &TaskId) {
    for key in transaction.holding_keys_of(task) {
        cut(transaction, &key);
    }
}

/// Records that the file is erased. `detail` says how this is known.
pub(super) fn erase(transaction: &mut Transaction<'_>, key: &HoldingKey, detail: &str) {
    if !transaction.state.holdings().get(key).is_some_and(Holding::is_live) {
        return;
    }
    transaction.edit_holding(key, |holding| holding.turn(HoldingState::Erased, ""));
    transaction.audit_receipt(ReceiptKind::Erasure, key, Outcome::Ok, detail);
    settled(transaction, key);
}

/// Marks the holding as unconfirmed: its node was removed, so it can never confirm the erasure.
pub(super) fn mark_unconfirmed(transaction: &mut Transaction<'_>, key: &HoldingKey) {
    open_copy::open_lost(transaction, key);
    transaction.edit_holding(key, |holding| holding.turn(HoldingState::Unconfirmed, UNCONFIRMED));
    let detail = format!("target {}: {UNCONFIRMED}", key.target);
    transaction.audit_receipt(ReceiptKind::Erasure, key, Outcome::Failed, &detail);
    settled(transaction, key);
}

/// Handles a holding that needs no more receipts: its version may be destroyed, and the holding itself is deleted if
/// the secret is removed.
fn settled(transaction: &mut Transaction<'_>, key: &HoldingKey) {
    if transaction.state.secrets().contains_key(&key.secret) {
        version::destroy_if_unneeded(transaction, &key.secret, key.version);
    } else {
        transaction.remove_holding(key);
    }
}

/// Marks the files of an ended task as erased that the worker never confirmed. Since format 5, a file that a worker
/// failed to erase before is not among them, unless the task was rejected: such a task never had its files.
pub(super) fn erase_unconfirmed(transaction: &mut Transaction<'_>, task: &TaskId, detail: &str) {
    let had_files = transaction.state.tasks().get(task).is_some_and(|task| task.status.state != TaskState::Rejected);
    let counts_owed = had_files && transaction.state.format() >= 5;
    for key in transaction.holding_keys_of(task) {
        let is_gone = transaction.state.holdings().get(&key).is_some_and(|holding| match holding.state {
            HoldingState::Pending => true,
            HoldingState::Failed => !(holding.owed && counts_owed),
            _ => false,
        });
        if is_gone {
            erase(transaction, &key, detail);
        }
    }
}
