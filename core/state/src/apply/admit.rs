//! Admits a node that has a valid join token. A node that has joined before is recognized by its key. The tokens of
//! runners are handled in `runner.rs`.

use super::audit::shorten;
use super::node::{backfill_root_key_id, check_key_is_unique};
use super::runner;
use super::transaction::Transaction;
use crate::model::ids::OperatorId;
use crate::model::node::{NO_RAFT_ID, Node, NodeState, Role};
use crate::refusal::{Noun, Refusal};
use crate::store::State;
use crate::validate;

/// The maximum length of the program version that a node reports. Longer text is cut.
pub(super) const VERSION_LENGTH_MAX: usize = 64;

/// Lets a node join the cluster, if the join token with the digest `token_digest` is valid.
///
/// With a runner's token, the node joins as a short-lived worker. With a known public key, it rejoins as the node that
/// it was before. Otherwise it becomes a new node, which counts as one use of the token.
pub(super) fn apply(transaction: &mut Transaction<'_>, node: &Node, token_digest: &[u8; 32]) -> Result<(), Refusal> {
    validate::hostname(&node.hostname)?;
    if !node.address.is_empty() {
        validate::address(&node.address)?;
    }
    if let Some((operator, _)) = transaction.state.runner_by_token(token_digest) {
        let operator_id = operator.id.clone();
        return runner::admit(transaction, node, &operator_id);
    }

    let (role, token) = transaction.state.token_by_digest(token_digest).ok_or(Refusal::TokenUnknown)?;
    if token.is_expired(transaction.now_ms) {
        return Err(Refusal::TokenExpired { role });
    }
    check_key_is_unique(transaction.state, &node.id, &node.certificate)?;
    if let Some(existing) = transaction.state.node_by_key(&node.certificate.key_fingerprint) {
        check_token_role(existing.desired_role, role, &existing.hostname)?;
        rejoin(transaction, node);
        return Ok(());
    }

    check_token_role(node.role, role, &node.hostname)?;
    // This is checked only now, because a node that rejoins does not use the token up.
    if token.is_used_up() {
        return Err(Refusal::TokenUsedUp { role, max_uses: token.max_uses });
    }
    check_new_node_ids(transaction.state, node)?;

    insert_joined_node(transaction, node, role);
    let use_note = count_token_use(transaction, role);
    transaction.audit("node.join", &node.hostname, format!("as a {role}, with its token{use_note}"));
    if role == Role::Manager {
        transaction.alert("new-manager", &format!("{} has joined as a manager", node.hostname));
    }
    Ok(())
}

fn check_token_role(node_role: Role, token_role: Role, hostname: &str) -> Result<(), Refusal> {
    if node_role == token_role {
        return Ok(());
    }
    let hostname = shorten(hostname, validate::HOSTNAME_MAX);
    Err(Refusal::TokenOfOtherRole { hostname, node: node_role, token: token_role })
}

/// Checks that the id of a new node has never been used. Also checks the Raft id: a manager needs one that has never
/// been used, and a worker must not have one.
pub(super) fn check_new_node_ids(state: &State, node: &Node) -> Result<(), Refusal> {
    let noun = Noun::Node;
    let id = node.id.to_string();
    if state.is_subject_removed(&id) {
        return Err(Refusal::IdRetired { noun, id });
    }
    let is_an_operator = state.operators().contains_key(&OperatorId::new(id.as_str()));
    if is_an_operator || state.nodes().contains_key(&node.id) {
        return Err(Refusal::IdTaken { noun, id });
    }
    match node.role {
        Role::Manager => check_raft_id(state, node.raft_id),
        Role::Worker if node.is_in_raft() => Err(Refusal::NodeInvalid { problem: "a worker has no Raft id".into() }),
        Role::Worker => Ok(()),
    }
}

/// Checks that a manager's Raft id has never been used. If a manager returned under its old id but without its log,
/// Raft could lose entries that the manager had acknowledged.
pub(super) fn check_raft_id(state: &State, raft_id: u64) -> Result<(), Refusal> {
    if raft_id == NO_RAFT_ID {
        return Err(Refusal::RaftIdMissing);
    }
    if state.raft_id_used(raft_id) {
        return Err(Refusal::RaftIdTaken { raft_id });
    }
    Ok(())
}

/// Stores a node that has just joined. Its state is unknown until its first heartbeat.
pub(super) fn insert_joined_node(transaction: &mut Transaction<'_>, node: &Node, role: Role) {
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

/// Counts one use of the role's join token, and returns a note for the audit record, such as ` (use 2 of 5)`. The note
/// is empty if the token can be used any number of times.
fn count_token_use(transaction: &mut Transaction<'_>, role: Role) -> String {
    let mut use_note = String::new();
    transaction.edit_cluster_unversioned(|cluster| {
        let token = cluster.token_mut(role);
        token.uses = token.uses.saturating_add(1);
        if token.max_uses > 0 {
            use_note = format!(" (use {} of {})", token.uses, token.max_uses);
        }
    });
    use_note
}

/// Updates a node that joins again with the same key. It keeps its role, labels and Raft id.
fn rejoin(transaction: &mut Transaction<'_>, node: &Node) {
    transaction.edit(&node.id, |existing| {
        existing.hostname.clone_from(&node.hostname);
        existing.address.clone_from(&node.address);
        existing.runs_tasks = node.runs_tasks;
        existing.version = shorten(&node.version, VERSION_LENGTH_MAX);
        existing.certificate = node.certificate.clone();
    });
    backfill_root_key_id(transaction, &node.certificate);
    transaction.audit("node.join", &node.hostname, "again, with the key it had");
}
