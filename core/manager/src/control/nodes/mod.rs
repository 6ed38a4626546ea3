//! Handles the calls about nodes.
//!
//! This file changes a node's role, availability and labels, removes nodes, and makes the leader step down.

pub(crate) mod certificates;
pub(crate) mod join;
pub(crate) mod join_tokens;

use std::collections::BTreeMap;

use wardroom_api::v1;
use wardroom_state::command::Command;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::{Availability, Node, Role};

use crate::context::Context;
use crate::control::call::{Call, CallResult};
use crate::control::nodes::join::new_raft_id;
use crate::control::plan;
use crate::control::teams;
use crate::membership::{self, StepDownError};
use crate::wire;
use crate::wire::error::Failure;

/// What an update changes about a node. A field is `None` if it stays as it is.
#[derive(Debug)]
pub(crate) struct NodeChange {
    pub(crate) availability: Option<Availability>,
    pub(crate) role: Option<Role>,
    /// All labels after the change.
    pub(crate) labels: Option<BTreeMap<String, String>>,
}

impl NodeChange {
    fn from_request(node: &Node, request: &v1::UpdateNodeRequest) -> Result<Self, Failure> {
        let labels = changed_labels("node", &node.labels, &request.label_add, &request.label_rm)?;
        let availability = wire::requested_availability(request.availability)?;
        let role = wire::requested_role_if_any(request.role)?;
        Ok(Self {
            availability: if availability == Some(node.availability) { None } else { availability },
            role: if role == Some(node.desired_role) { None } else { role },
            labels: (labels != node.labels).then_some(labels),
        })
    }

    /// Returns the commands for this change: labels first, then availability, then role.
    ///
    /// In a cluster with older managers, the commands are applied one by one. With this order, a failure halfway leaves
    /// only the less drastic changes in effect.
    fn into_commands(self, context: &Context, node: &NodeId) -> Vec<Command> {
        let mut commands = Vec::new();
        if let Some(labels) = self.labels {
            commands.push(Command::SetLabels { node: node.clone(), labels });
        }
        if let Some(availability) = self.availability {
            commands.push(Command::SetAvailability { node: node.clone(), availability });
        }
        if let Some(role) = self.role {
            commands.push(Command::SetDesiredRole { node: node.clone(), role, raft_id: new_raft_id(context, role) });
        }
        commands
    }
}

/// Returns the labels `before` with `remove` taken out and `add` put in. As in Docker, removing a label that does not
/// exist is an error. `owner` names the kind of object in that error, such as `node`.
pub(super) fn changed_labels(
    owner: &str,
    before: &BTreeMap<String, String>,
    add: &BTreeMap<String, String>,
    remove: &[String],
) -> Result<BTreeMap<String, String>, Failure> {
    let mut labels = before.clone();
    for key in remove {
        if labels.remove(key).is_none() {
            return Err(Failure::invalid(format!("key {key} doesn't exist in {owner}'s labels")));
        }
    }
    labels.extend(add.iter().map(|(key, value)| (key.clone(), value.clone())));
    wire::limits::check_labels(&labels)?;
    Ok(labels)
}

pub(super) async fn update(call: Call, request: v1::UpdateNodeRequest) -> CallResult<v1::UpdateNodeResponse> {
    let (Node { id, hostname, .. }, change) = call.replica.read(|state| {
        let node = state.find_node(&request.reference)?;
        let change = NodeChange::from_request(node, &request)?;
        teams::nodes::check_change(state, node, change.labels.as_ref().unwrap_or(&node.labels), change.role)?;
        Ok::<_, Failure>((node.clone(), change))
    })?;
    let is_demoted = change.role == Some(Role::Worker);
    let quorum_risk = if is_demoted { membership::check_quorum_without(&call, &id).await.err() } else { None };
    let plan = call.make_plan(&request.plan_basis, |state, health| {
        Ok(plan::node_update(state, state.find_node(id.as_str())?, &change, quorum_risk.as_ref(), health))
    })?;
    let index = call.carry_out(&plan, request.plan_only, change.into_commands(&call, &id)).await?;
    Ok(v1::UpdateNodeResponse { id: id.to_string(), hostname, index, plan: Some(plan.proto) })
}

pub(super) async fn remove(call: Call, request: v1::RemoveNodeRequest) -> CallResult<v1::RemoveNodeResponse> {
    let id = call.replica.read(|state| state.find_node(&request.reference).map(|node| node.id.clone()))?;
    let plan = call.make_plan(&request.plan_basis, |state, health| {
        Ok(plan::node_removal(state, state.find_node(id.as_str())?, request.force, health))
    })?;
    let command = Command::RemoveNode { node: id.clone(), force: request.force };
    let index = call.carry_out(&plan, request.plan_only, vec![command]).await?;
    Ok(v1::RemoveNodeResponse { id: id.to_string(), index, plan: Some(plan.proto) })
}

/// Transfers the leadership to the requested manager, or to any other, and records that in the audit log.
pub(super) async fn step_down(call: Call, request: v1::StepDownRequest) -> CallResult<v1::StepDownResponse> {
    let successor = match request.to.as_str() {
        "" => None,
        reference => Some(call.replica.read(|state| state.find_node(reference).map(|node| node.id.clone()))?),
    };
    let handover = membership::step_down(&call, successor).await.map_err(|error| match error {
        StepDownError::NotLeader { leader } => Failure::NotLeader { leader: leader.map(|peer| peer.address) },
        StepDownError::NotInTime { .. } => Failure::Unavailable(error.to_string()),
        _ => Failure::precondition(error.to_string()),
    })?;

    let gap_ms = u64::try_from(handover.gap.as_millis()).unwrap_or(u64::MAX);
    let leader = NodeId::new(handover.leader.node_id.as_str());
    let command = call.replica.read(|state| Command::NoteAccess {
        action: "leader.step-down".to_owned(),
        object: plan::hostname_or_id(state, &leader),
        detail: format!("leads now; changes waited {gap_ms} ms"),
    });
    // The leader has already changed, so a failure to record it is not an error.
    let index = match call.proposer.with_forwarding().propose(call.caller.actor(), command).await {
        Ok(committed) => committed.index,
        Err(error) => {
            tracing::warn!(%error, "could not record the change of leader in the audit log");
            call.replica.index()
        }
    };
    Ok(v1::StepDownResponse { leader: handover.leader.node_id, gap_ms, index })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(entries: &[(&str, &str)]) -> BTreeMap<String, String> {
        let owned = entries.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        owned.collect()
    }

    #[test]
    fn labels_are_added_and_removed() {
        let before = map(&[("zone", "eu"), ("disk", "ssd")]);
        let after = changed_labels("node", &before, &map(&[("zone", "us"), ("rack", "7")]), &["disk".into()]).unwrap();
        assert_eq!(after, map(&[("zone", "us"), ("rack", "7")]));
        let text = changed_labels("node", &before, &map(&[]), &["tier".into()]).unwrap_err().to_string();
        assert_eq!(text, "key tier doesn't exist in node's labels");
        assert!(changed_labels("node", &before, &map(&[("a", &"x".repeat(70_000))]), &[]).is_err());
    }
}
