//! Admits a node that has a valid join token, and recognizes by its key one that joined before. Tokens of runners: see
//! `runner.rs`.

use super::audit::shorten;
use super::node::{backfill_root_key_id, check_key};
use super::runner;
use super::transaction::Transaction;
use crate::model::ids::OperatorId;
use crate::model::node::{Node, NodeState, Role};
use crate::refusal::{Noun, Refusal};
use crate::store::State;
use crate::validate;

pub(super) const VERSION_LENGTH_MAX: usize = 64;

pub(super) fn apply(transaction: &mut Transaction<'_>, node: &Node, token_digest: &[u8; 32]) -> Result<(), Refusal> {
    validate::hostname(&node.hostname)?;
    if !node.address.is_empty() {
        validate::address(&node.address)?;
    }
    let runner = transaction.state.runner_by_token(token_digest).map(|(operator, _)| operator.id.clone());
    if let Some(operator) = runner {
        return runner::admit(transaction, node, &operator);
    }
    let (role, token) = transaction.state.token_by_digest(token_digest).ok_or(Refusal::TokenUnknown)?;
    if token.is_expired(transaction.now_ms) {
        return Err(Refusal::TokenExpired { role });
    }
    check_key(transaction.state, &node.id, &node.certificate)?;
    if let Some(known) = transaction.state.node_by_key(&node.certificate.key_fingerprint) {
        check_role(known.desired_role, role, &known.hostname)?;
        rejoin(transaction, node);
        return Ok(());
    }
    check_role(node.role, role, &node.hostname)?;
    if token.is_used_up() {
        return Err(Refusal::TokenUsedUp { role, max_uses: token.max_uses });
    }
    check_ids(transaction.state, node)?;
    insert_joined(transaction, node, role);
    let uses = count_use(transaction, role);
    transaction.audit("node.join", &node.hostname, format!("as a {role}, with its token{uses}"));
    if role == Role::Manager {
        transaction.alert("new-manager", &format!("{} has joined as a manager", node.hostname));
    }
    Ok(())
}

fn check_role(node: Role, token: Role, hostname: &str) -> Result<(), Refusal> {
    if node == token {
        return Ok(());
    }
    Err(Refusal::TokenOfOtherRole { hostname: shorten(hostname, validate::HOSTNAME_MAX), node, token })
}

pub(super) fn check_ids(state: &State, node: &Node) -> Result<(), Refusal> {
    let noun = Noun::Node;
    let id = node.id.to_string();
    if state.subject_removed(&id) {
        return Err(Refusal::IdRetired { noun, id });
    }
    let is_an_operator = state.operators().contains_key(&OperatorId::new(id.as_str()));
    if is_an_operator || state.nodes().contains_key(&node.id) {
        return Err(Refusal::IdTaken { noun, id });
    }
    match node.role {
        Role::Manager => check_raft_id(state, node.raft_id),
        Role::Worker if node.raft_id != 0 => Err(Refusal::NodeInvalid { problem: "a worker has no Raft id".into() }),
        Role::Worker => Ok(()),
    }
}

/// Requires a new Raft id for a manager. A manager that voted before and returns without its log could undo entries
/// that it has confirmed.
pub(super) fn check_raft_id(state: &State, raft_id: u64) -> Result<(), Refusal> {
    if raft_id == 0 {
        return Err(Refusal::RaftIdMissing);
    }
    if state.raft_id_used(raft_id) {
        return Err(Refusal::RaftIdTaken { raft_id });
    }
    Ok(())
}

pub(super) fn insert_joined(transaction: &mut Transaction<'_>, node: &Node, role: Role) {
    let now_ms = transaction.now_ms;
    let joined = Node {
        desired_role: role,
        state: NodeState::Unknown,
        message: "joined".into(),
        state_since_ms: now_ms,
        created_at_ms: now_ms,
        version: shorten(&node.version, VERSION_LENGTH_MAX),
        ..node.clone()
    };
    transaction.insert(node.id.clone(), joined);
    backfill_root_key_id(transaction, &node.certificate);
}

fn count_use(transaction: &mut Transaction<'_>, role: Role) -> String {
    let mut description = String::new();
    transaction.edit_cluster_unversioned(|cluster| {
        let token = cluster.token_mut(role);
        token.uses = token.uses.saturating_add(1);
        if token.max_uses > 0 {
            description = format!(" (use {} of {})", token.uses, token.max_uses);
        }
    });
    description
}

fn rejoin(transaction: &mut Transaction<'_>, node: &Node) {
    transaction.edit(&node.id, |known| {
        known.hostname.clone_from(&node.hostname);
        known.address.clone_from(&node.address);
        known.runs_tasks = node.runs_tasks;
        known.version = shorten(&node.version, VERSION_LENGTH_MAX);
        known.certificate = node.certificate.clone();
    });
    backfill_root_key_id(transaction, &node.certificate);
    transaction.audit("node.join", &node.hostname, "again, with the key it had");
}
