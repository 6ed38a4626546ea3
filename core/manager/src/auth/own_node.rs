//! Finds the node of a caller, and recognizes the nodes that a restore has left behind.

use wardroom_api::LEFT_BEHIND;
use wardroom_state::State;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::Node;

use super::caller::Identity;

/// Why a caller cannot act as a node. Contains the caller's name.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoNode {
    #[error("{0} is not a node of this cluster; join it first")]
    NotAMember(String),
    #[error("{0} {LEFT_BEHIND}")]
    LeftBehind(String),
}

/// Returns the node that the caller's certificate names.
///
/// A certificate is issued only to a node in the state, so if its node is neither there nor removed, the state has lost
/// it, or has not caught up with the leader's.
pub(crate) fn own_node<'a>(state: &'a State, caller: &Identity) -> Result<&'a Node, NoNode> {
    let Some(id) = caller.node_id().filter(|id| !state.is_subject_removed(id)).map(NodeId::new) else {
        return Err(NoNode::NotAMember(caller.actor_name()));
    };
    let is_old_manager = matches!(caller, Identity::Manager(_)) && state.is_manager_of_old_cluster(&id);
    state.nodes().get(&id).filter(|_| !is_old_manager).ok_or_else(|| NoNode::LeftBehind(caller.actor_name()))
}
