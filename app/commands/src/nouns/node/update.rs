//! `wardroom node update`, `promote`, `demote` and `rm`: change or remove nodes. On a terminal, a change that removes a
//! manager shows the plan and asks for confirmation. As in Docker, scripts are not asked.

use clap::Args;
use serde_json::{Value, json};
use wardroom_api::Labeled;
use wardroom_api::v1::PlanAction;
use wardroom_api::v1::{self, Kind, Role};
use wardroom_report::Report;
use wardroom_spec::enum_names;

use crate::arguments::AVAILABILITIES;
use crate::arguments::Choice;
use crate::arguments::choice;
use crate::batch;
use crate::nouns::node::requests::{role_request, update_request};
use crate::output::Ask;
use crate::output::Change;
use crate::output::Plan;
use crate::session::{Calls, Session};

pub const ROLES: &[Choice<v1::Role>] = &[
    Choice { word: "worker", help: "", value: v1::Role::Worker },
    Choice { word: "manager", help: "", value: v1::Role::Manager },
];

#[derive(Debug, Default, Args)]
pub struct NodeUpdate {
    /// Set whether the node accepts tasks
    #[arg(long, value_parser = choice(AVAILABILITIES))]
    pub availability: Option<v1::Availability>,
    /// Add or change a label (repeatable)
    #[arg(long, value_name = "k=v")]
    pub label_add: Vec<String>,
    /// Remove a label (repeatable)
    #[arg(long, value_name = "k")]
    pub label_rm: Vec<String>,
    /// Promote or demote the node
    #[arg(long, value_parser = choice(ROLES))]
    pub role: Option<v1::Role>,
    /// Id, hostname or unique id prefix
    #[arg(value_name = "NODE")]
    pub reference: String,
}

#[derive(Debug, Args)]
pub struct NodeChange {
    /// Id, hostname or unique id prefix
    #[arg(value_name = "NODE", required = true)]
    pub references: Vec<String>,
}

#[derive(Debug, Args)]
pub struct NodeRm {
    /// Remove a node even if it is up
    #[arg(short, long)]
    pub force: bool,
    #[command(flatten)]
    pub change: NodeChange,
}

pub async fn update(update: &NodeUpdate, session: &mut Session) -> Result<(), Report> {
    let request = update_request(update)?;
    check_unambiguous(&update.reference, session).await?;
    let Some(answer) = send_update(request, session).await? else {
        return Ok(());
    };
    let document = json!({ "id": answer.id, "hostname": answer.hostname, "index": answer.index });
    session.output.line_or_json(&update.reference, &document)
}

/// Promotes or demotes nodes. Prints the same messages as Docker, even for a node that already has the role.
pub async fn set_role(nodes: &NodeChange, role: Role, session: &mut Session) -> Result<(), Report> {
    let mut documents = Vec::new();
    let outcome = batch::for_each(&nodes.references, session, async |session, reference| {
        let Some(RoleResult { node_id, is_changed }) = set_node_role(reference, role, session).await? else {
            return Ok(());
        };
        documents.push(json!({ "reference": reference, "id": node_id, "changed": is_changed }));
        if session.output.is_json() { Ok(()) } else { session.output.line(&role_message(reference, role, is_changed)) }
    })
    .await;
    if session.output.is_json() && !session.only_plans() {
        session.output.json(&Value::Array(documents))?;
    }
    outcome
}

/// Fails if `reference` is a hostname that several nodes share, such as a dead manager and its replacement. Otherwise a
/// command meant for the dead node could change the running one.
async fn check_unambiguous(reference: &str, session: &Session) -> Result<(), Report> {
    check_hostname_unique(reference, &session.nodes().await?)
}

/// Fails if `reference` is the hostname of several nodes and the id of none.
fn check_hostname_unique(reference: &str, nodes: &[v1::Node]) -> Result<(), Report> {
    let matching_nodes: Vec<&v1::Node> = nodes
        .iter()
        .filter(|node| node.hostname.eq_ignore_ascii_case(reference))
        // Ignore a worker that has left the cluster. The user has no reason to address it again, so it doesn't make the
        // name ambiguous.
        .filter(|node| !(node.has_left() && node.role() != Role::Manager))
        .collect();
    if matching_nodes.len() < 2 || nodes.iter().any(|node| node.id == reference) {
        return Ok(());
    }
    let choices: Vec<String> = matching_nodes
        .iter()
        .map(|node| format!("{} ({})", node.id, enum_names::node_state_name(node.state).to_lowercase()))
        .collect();
    Err(Report::usage(format!("node {reference} is ambiguous ({} matches found)", matching_nodes.len()))
        .hint(format!("specify one of these ids: {}", choices.join(" or "))))
}

struct RoleResult {
    node_id: String,
    /// False if the node already had the role.
    is_changed: bool,
}

/// Promotes or demotes one node. Returns `None` if the change was only planned.
async fn set_node_role(reference: &str, role: Role, session: &mut Session) -> Result<Option<RoleResult>, Report> {
    check_unambiguous(reference, session).await?;
    let node = session.node(reference).await?;
    let is_changed = node.desired_role() != role;
    if is_changed {
        if send_update(role_request(reference, role), session).await?.is_none() {
            return Ok(None);
        }
    } else {
        let plan = Plan::new(role_message(reference, role, is_changed), "keep it", reference);
        let plan = plan.with_step(PlanAction::Keep, format!("node {}", node.hostname), "nothing changes");
        if !session.approve(Ask::Never, Calls::default(), async { Ok(plan) }).await? {
            return Ok(None);
        }
        session.output.done(role_message(reference, role, is_changed));
    }
    Ok(Some(RoleResult { node_id: node.id, is_changed }))
}

fn role_message(reference: &str, role: Role, changed: bool) -> String {
    match (role, changed) {
        (Role::Manager, true) => format!("Node {reference} promoted to a manager in the swarm."),
        (Role::Manager, false) => format!("Node {reference} is already a manager."),
        (_, true) => format!("Manager {reference} demoted in the swarm."),
        (_, false) => format!("Node {reference} is already a worker."),
    }
}

/// Sends the update once its plan is approved. Returns `None` if the change was only planned.
async fn send_update(
    mut request: v1::UpdateNodeRequest,
    session: &Session,
) -> Result<Option<v1::UpdateNodeResponse>, Report> {
    let reference = request.reference.clone();
    let ask = if request.role() == Role::Worker { ask_if_manager(&reference, session).await? } else { Ask::Never };
    let may_stop_services = request.availability() == v1::Availability::Drain
        || !(request.label_add.is_empty() && request.label_rm.is_empty());
    let plan = Plan { may_stop_services, ..update_plan(&request).with_kind(Kind::Node) };
    if !session.approve_request(ask, &mut request, plan).await? {
        return Ok(None);
    }
    let answer = session.call_about(request, Kind::Node, &reference).await?;
    session.output.accepted(answer.index, Change::Node { id: answer.id.clone() });
    Ok(Some(answer))
}

fn update_plan(request: &v1::UpdateNodeRequest) -> Plan {
    let name = &request.reference;
    match (request.role(), request.availability()) {
        (Role::Manager, _) => Plan::new(format!("Make {name} a manager"), "promote it", name)
            .caution("a manager stores every secret in encrypted form, and also the encryption key"),
        (Role::Worker, _) => Plan::new(format!("Make {name} a worker"), "demote it", name)
            .caution("the node's copy of the cluster state and its keys will be erased"),
        (_, v1::Availability::Drain) => Plan::new(format!("Drain {name}"), "drain it", name),
        (_, v1::Availability::Unspecified) => Plan::new(format!("Change the labels of {name}"), "change them", name),
        (_, availability) => Plan::new(format!("Set {name} to {}", availability.label()), "change it", name),
    }
}

/// Decides whether to ask for confirmation before a node is demoted or removed. We only ask if the node is a manager,
/// and only on a terminal.
async fn ask_if_manager(reference: &str, session: &Session) -> Result<Ask, Report> {
    let may_ask = session.needs_plan(Ask::OnTerminal)?;
    Ok(Ask::on_terminal_if(may_ask && session.node(reference).await?.desired_role() == Role::Manager))
}

pub async fn remove(remove: &NodeRm, session: &mut Session) -> Result<(), Report> {
    batch::change(&remove.change.references, session, async |session, reference| {
        check_unambiguous(reference, session).await?;
        let mut request =
            v1::RemoveNodeRequest { reference: reference.to_owned(), force: remove.force, ..Default::default() };
        let plan = Plan::new(format!("Remove {reference}"), "remove it", reference)
            .with_kind(Kind::Node)
            .caution("to rejoin the cluster, the machine will need a join token");
        let plan = Plan { may_stop_services: remove.force, ..plan };
        if !session.approve_request(ask_if_manager(reference, session).await?, &mut request, plan).await? {
            return Ok(None);
        }
        let answer = session.call_about(request, Kind::Node, reference).await?;
        session.output.done(format!("removed {reference}; it can no longer connect"));
        Ok(Some(answer.id))
    })
    .await
}

#[cfg(test)]
mod tests {
    use wardroom_report::Exit;
    use wardroom_view::testing;

    use super::*;

    #[test]
    fn the_name_of_a_dead_node_is_not_taken_for_the_living_one() {
        let node = |id: &str, hostname: &str, state: v1::NodeState| v1::Node {
            state: state.into(),
            ..testing::node(id, hostname)
        };
        let nodes = [
            node("old", "m3", v1::NodeState::Down),
            node("new", "m3", v1::NodeState::Ready),
            node("m1", "m1", v1::NodeState::Ready),
        ];
        let report = check_hostname_unique("M3", &nodes).unwrap_err();
        assert_eq!(report.exit, Exit::Usage);
        assert_eq!(report.hint.unwrap(), "specify one of these ids: old (down) or new (ready)");
        assert!(check_hostname_unique("old", &nodes).is_ok() && check_hostname_unique("m1", &nodes).is_ok());
    }

    #[test]
    fn success_is_reported_with_dockers_messages() {
        assert_eq!(role_message("w1", Role::Manager, true), "Node w1 promoted to a manager in the swarm.");
        assert_eq!(role_message("w1", Role::Manager, false), "Node w1 is already a manager.");
        assert_eq!(role_message("m1", Role::Worker, true), "Manager m1 demoted in the swarm.");
        assert_eq!(role_message("m1", Role::Worker, false), "Node m1 is already a worker.");
    }
}
