//! Finds the node of a caller, and recognizes the nodes that a restore has left behind.

use wardroom_api::{LEFT_BEHIND, Method, v1};
use wardroom_state::State;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::Node;

use super::caller::Caller;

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
pub(crate) fn own_node<'a>(state: &'a State, caller: &Caller) -> Result<&'a Node, NoNode> {
    let Caller { identity, has_manager_certificate, .. } = caller;
    let Some(id) = identity.node_id().filter(|id| !state.is_subject_removed(id)).map(NodeId::new) else {
        return Err(NoNode::NotAMember(identity.actor_name()));
    };
    let is_old_manager = *has_manager_certificate && state.is_manager_of_old_cluster(&id);
    state.nodes().get(&id).filter(|_| !is_old_manager).ok_or_else(|| NoNode::LeftBehind(identity.actor_name()))
}

/// Whether a call of the removed node `id` is accepted all the same. The departure of an old cluster's manager is the
/// only proof that its copy of the state is gone.
pub(crate) fn is_old_managers_departure(state: &State, id: &str, path: &str) -> bool {
    path == v1::DepartRequest::PATH && state.is_manager_of_old_cluster(&NodeId::new(id))
}
