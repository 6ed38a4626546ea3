//! Renews the certificates of nodes, and records when a node leaves.
//!
//! A renewed certificate has the role that the state lists for the node.

use tonic::{Request, Response, Status};
use wardroom_api::NodeMessage;
use wardroom_api::v1;
use wardroom_api::v1::ca_server::Ca;
use wardroom_state::command::Command;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::NodeState;

use crate::auth::own_node::own_node;
use crate::context::Context;
use crate::control::call::{Call, CallResult};
use crate::control::forward;
use crate::control::issuer::{Issuer, certified_role, complete_address, manager_addresses, node_certificate_role};
use crate::wire::SameNames;
use crate::wire::error::Failure;

pub(crate) struct CaHandler {
    pub(crate) context: Context,
}

#[tonic::async_trait]
impl Ca for CaHandler {
    async fn renew(&self, request: Request<v1::RenewRequest>) -> Result<Response<v1::RenewResponse>, Status> {
        forward::write(&self.context, request, renew).await
    }

    async fn depart(&self, request: Request<v1::DepartRequest>) -> Result<Response<v1::DepartResponse>, Status> {
        // This must run on the leader, because the leader holds the node's session, which `depart` has to end.
        forward::write_on_leader(&self.context, request, forward::LATE_ANSWER_TIMEOUT, depart).await
    }
}

/// Issues a new certificate to the calling node, and records its address if that has changed.
async fn renew(call: Call, request: v1::RenewRequest) -> CallResult<v1::RenewResponse> {
    let node = call.replica.read(|state| own_node(state, &call.caller).cloned());
    let node = node.map_err(|error| Failure::precondition(error.to_string()))?;
    if call.replica.read(|state| state.is_runner(&node.id)) {
        return Err(Failure::precondition("a runner's certificate expires with its token; run the command again"));
    }
    let role = certified_role(&node);
    let issuer = Issuer::load(&call)?;
    let (certificate_pem, certificate) =
        issuer.issue(&request.csr_pem, node.id.as_str(), node_certificate_role(role), None)?;

    let address = match request.address.as_str() {
        "" => node.address.clone(),
        requested => complete_address(requested, call.caller.host())?,
    };
    if address != node.address {
        let command = Command::SetNodeAddress { node: node.id.clone(), address: address.clone() };
        call.propose(command).await?;
    }
    let command = Command::SetCertificate { node: node.id.clone(), certificate };
    let committed = call.propose(command).await?;
    Ok(v1::RenewResponse {
        role: role.to_proto().into(),
        raft_id: node.raft_id,
        certificate_pem,
        roots_pem: issuer.roots_pem(),
        managers: manager_addresses(&call, node.id.as_str()),
        address,
        index: committed.index,
    })
}

/// Marks the calling node as down, because it is leaving the cluster.
async fn depart(call: Call, _: v1::DepartRequest) -> CallResult<v1::DepartResponse> {
    let Some(node) = call.caller.identity.node_id().map(NodeId::new) else {
        return Err(Failure::precondition("only a node can leave the cluster"));
    };
    // End the session, so that the node's recent heartbeat does not mark it as ready again.
    call.tables.sessions.end_session(&node);
    let command = if call.replica.read(|state| state.nodes().contains_key(&node)) {
        Command::SetNodeState { node, state: NodeState::Down, message: NodeMessage::Left.to_string() }
    } else {
        Command::NoteUnknownNodeLeft { node }
    };
    let committed = call.propose(command).await?;
    Ok(v1::DepartResponse { index: committed.index })
}
