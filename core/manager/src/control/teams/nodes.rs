//! Refuses changes that are unsafe because a team's members can become root on the nodes reserved for the team, such as
//! promoting one to manager, or taking it from the team without draining it.

use std::collections::BTreeMap;

use wardroom_api::teams::{NODE_LABEL, owns, service_of_task};
use wardroom_state::State;
use wardroom_state::model::node::{Availability, Node, Role};

use crate::wire::error::Failure;

/// Refuses a change to a node that would let a team read the secrets of others, or become root on a manager. `labels`
/// are all labels after the change, and `role` is set if the role changes.
pub(crate) fn check_change(
    state: &State,
    node: &Node,
    labels: &BTreeMap<String, String>,
    role: Option<Role>,
) -> Result<(), Failure> {
    let hostname = &node.hostname;
    let old_team = node.labels.get(NODE_LABEL);
    let changes_team = old_team != labels.get(NODE_LABEL);
    if let Some(team) = old_team
        && changes_team
        && node.availability != Availability::Drain
    {
        return Err(Failure::precondition(format!(
            "team {team} could become root on {hostname} and read other teams' secrets there; drain the node first, \
             and preferably reinstall it"
        )));
    }

    let Some(team) = labels.get(NODE_LABEL) else { return Ok(()) };
    if role == Some(Role::Manager) || (changes_team && node.is_in_raft()) {
        return Err(Failure::precondition(format!(
            "{hostname} cannot be both a manager and a node of team {team}, because team members can become root on \
             their nodes"
        )));
    }
    if !changes_team {
        return Ok(());
    }

    let Some(patterns) = state.teams().patterns.get(team) else {
        return Err(Failure::invalid(format!(
            "there is no team {}; `wardroom team ls` lists them",
            team.escape_default()
        )));
    };
    let mut unfinished_tasks = state.tasks_on(&node.id).filter(|task| !task.status.state.is_final());
    match unfinished_tasks.find(|task| !owns(patterns, service_of_task(&task.name))) {
        None => Ok(()),
        Some(task) => Err(Failure::precondition(format!(
            "{hostname} runs service {}, whose secrets team {team} could read there; first run `wardroom node update \
             --availability drain {hostname}`",
            service_of_task(&task.name)
        ))),
    }
}

/// Refuses to remove a team that still has a node. Once the team is gone, other teams' services could be placed on that
/// node, although the team's members may have had root access to it.
pub(super) fn check_team_has_no_nodes(state: &State, team: &str) -> Result<(), Failure> {
    match state.nodes().values().find(|node| node.labels.get(NODE_LABEL).is_some_and(|label| label == team)) {
        None => Ok(()),
        Some(Node { hostname, .. }) => Err(Failure::precondition(format!(
            "team {team} still owns node {hostname}; remove the node, or remove its label {NODE_LABEL}"
        ))),
    }
}
