//! Checks changes of the nodes that a team has for itself. Its members can be root there.

use std::collections::BTreeMap;

use wardroom_api::teams::{NODE_LABEL, owns, service_of_task};
use wardroom_state::State;
use wardroom_state::model::node::{Availability, Node, Role};

use crate::wire::error::Failure;

/// `labels` are all those after the change, and `role` is a new one.
pub(crate) fn check_change(
    state: &State,
    node: &Node,
    labels: &BTreeMap<String, String>,
    role: Option<Role>,
) -> Result<(), Failure> {
    let hostname = &node.hostname;
    let before = node.labels.get(NODE_LABEL);
    let is_new = before != labels.get(NODE_LABEL);
    if let Some(team) = before.filter(|_| is_new && node.availability != Availability::Drain) {
        return Err(Failure::precondition(format!(
            "team {team} could become root on {hostname} and read other teams' secrets there; drain the node first, \
             and preferably reinstall it"
        )));
    }
    let Some(team) = labels.get(NODE_LABEL) else { return Ok(()) };
    if role == Some(Role::Manager) || (is_new && node.is_in_raft()) {
        return Err(Failure::precondition(format!(
            "{hostname} cannot be both a manager and a node of team {team}, because team members can become root on \
             their nodes"
        )));
    }
    if !is_new {
        return Ok(());
    }
    let unknown =
        || Failure::invalid(format!("there is no team {}; `wardroom team ls` lists them", team.escape_default()));
    let patterns = state.teams().patterns.get(team).ok_or_else(unknown)?;
    let mut unended = state.tasks_on(&node.id).filter(|task| !task.status.state.is_final());
    match unended.find(|task| !owns(patterns, service_of_task(&task.name))) {
        None => Ok(()),
        Some(task) => Err(Failure::precondition(format!(
            "{hostname} runs service {}, whose secrets team {team} could read there; first run `wardroom node update \
             --availability drain {hostname}`",
            service_of_task(&task.name)
        ))),
    }
}

/// A node without its team would take the services of all others.
pub(super) fn check_has_none(state: &State, team: &str) -> Result<(), Failure> {
    match state.nodes().values().find(|node| node.labels.get(NODE_LABEL).is_some_and(|label| label == team)) {
        None => Ok(()),
        Some(Node { hostname, .. }) => Err(Failure::precondition(format!(
            "team {team} still owns node {hostname}; remove the node, or remove its label {NODE_LABEL}"
        ))),
    }
}
