//! Plans a node's update or removal: what becomes of its tasks and of the quorum.

use std::collections::BTreeMap;

use wardroom_api::v1;
use wardroom_api::v1::{CheckLevel, PlanAction};
use wardroom_state::State;
use wardroom_state::model::node::{Availability, Node, NodeState, Role, newest_format};
use wardroom_state::model::service::{Mode, Service};
use wardroom_state::model::task::Task;
use wardroom_state::refusal::Refusal;

use crate::control::nodes::NodeChange;
use crate::control::plan::{Health, Plan, check, counted, parts_of_node, step};
use crate::membership::QuorumRisk;
use crate::placement::satisfies;

/// The same text as in Docker.
const QUORUM_LOSS: &str = "can't remove member from the raft: this would result in a loss of quorum";

/// `risk` describes the quorum without that node, if removing it could lose the quorum.
pub(crate) fn node_update(
    state: &State,
    node: &Node,
    change: &NodeChange,
    risk: Option<&QuorumRisk>,
    health: &Health,
) -> Plan {
    let mut plan = Plan::new(state, health);
    if let Some(labels) = &change.labels {
        plan.step(PlanAction::Swap, of(node), relabelled(&node.labels, labels));
    }
    let relabelled = Node { labels: change.labels.clone().unwrap_or_else(|| node.labels.clone()), ..node.clone() };
    let drained = change.availability == Some(Availability::Drain);
    let leaving = leaving(state, node, |service| drained || !takes(state, service, &relabelled));
    match change.availability {
        Some(Availability::Active) => plan.step(PlanAction::Keep, of(node), "accepts new tasks again"),
        Some(Availability::Pause) => {
            plan.step(PlanAction::Keep, of(node), "keeps its tasks and accepts no new ones");
        }
        Some(Availability::Drain) => {
            plan.step(PlanAction::Cut, of(node), "its tasks move to other nodes, and it accepts no new ones");
        }
        None => {}
    }
    plan.0.steps.extend(moves(state, node, &leaving));
    plan.0.checks.extend(leaving.iter().filter_map(|(service, _)| check_other_nodes(state, node, service)));
    match change.role {
        Some(Role::Manager) => promotion(state, node, &mut plan),
        Some(Role::Worker) => demotion(state, node, risk, &mut plan),
        None => {}
    }
    if plan.0.steps.is_empty() {
        plan.step(PlanAction::Keep, of(node), "nothing changes");
    }
    let loses_files = leaving.iter().any(|(_, tasks)| tasks.iter().any(|task| !task.files.is_empty()));
    plan.0.leaves = if loses_files { vec![node.hostname.clone()] } else { Vec::new() };
    plan.on_basis(&format!("update {change:?}"), parts_of_node(state, node))
}

pub(crate) fn node_removal(state: &State, node: &Node, force: bool, health: &Health) -> Plan {
    let up = node.state != NodeState::Down;
    let leaving = leaving(state, node, |_| true);
    let mut plan = Plan::new(state, health);
    let detail = "its certificate is no longer accepted, its connections are closed, and its id is never reused";
    plan.step(PlanAction::Destroy, of(node), detail);
    plan.0.steps.extend(moves(state, node, &leaving));
    if node.is_in_raft() {
        let refusal = Refusal::NodeIsManager { node: node.hostname.clone() };
        plan.check(CheckLevel::Blocked, refusal.to_string());
    } else if up && !force {
        let refusal = Refusal::NodeNotDown { node: node.hostname.clone() };
        plan.check(CheckLevel::Blocked, refusal.to_string());
    } else if up {
        plan.check(CheckLevel::Warn, format!("{} is not down, so it is removed while it is running", node.hostname));
    }
    let held = state.file_records_on(&node.id).filter(|(_, file_record)| file_record.is_live()).count();
    if held > 0 {
        let files = counted(held, "file");
        plan.check(
            CheckLevel::Warn,
            format!(
                "{files} on {} will not be confirmed as erased; rotate the secrets that must not leak",
                node.hostname
            ),
        );
    }
    if let Some(machine) = state.suspect_machines().get(&node.id) {
        plan.check(
            CheckLevel::Warn,
            format!("every secret is recorded as having an unconfirmed copy: {}", machine.place()),
        );
    }
    plan.0.checks.extend(leaving.iter().filter_map(|(service, _)| check_other_nodes(state, node, service)));
    plan.0.stays = if held > 0 { vec![node.hostname.clone()] } else { Vec::new() };
    plan.on_basis(&format!("remove {force}"), parts_of_node(state, node))
}

fn of(node: &Node) -> String {
    format!("node {}", node.hostname)
}

fn relabelled(before: &BTreeMap<String, String>, after: &BTreeMap<String, String>) -> String {
    let set = after.iter().filter(|(key, value)| before.get(*key) != Some(value));
    let set = set.map(|(key, value)| format!("{key}={value}"));
    let gone = before.keys().filter(|key| !after.contains_key(*key)).map(|key| format!("-{key}"));
    format!("labels {}", set.chain(gone).collect::<Vec<_>>().join(", "))
}

fn takes(state: &State, service: &Service, node: &Node) -> bool {
    satisfies(state, node, &service.spec)
}

/// Tasks that have to leave the node, by service.
fn leaving<'a>(
    state: &'a State,
    node: &Node,
    is_removed: impl Fn(&Service) -> bool,
) -> Vec<(&'a Service, Vec<&'a Task>)> {
    let mut leaving: BTreeMap<&str, (&Service, Vec<&Task>)> = BTreeMap::new();
    for task in state.tasks_on(&node.id).filter(|task| task.is_placed_and_live()) {
        if let Some(service) = state.services().get(&task.service).filter(|service| is_removed(service)) {
            let entry = leaving.entry(service.spec.name.as_str());
            entry.or_insert_with(|| (service, Vec::new())).1.push(task);
        }
    }
    leaving.into_values().collect()
}

fn moves(state: &State, node: &Node, leaving: &[(&Service, Vec<&Task>)]) -> Vec<v1::PlanStep> {
    let step_of = |(service, tasks): &(&Service, Vec<&Task>)| {
        let subject = format!("service {}", service.spec.name);
        let names = tasks.iter().map(|task| task.name.as_str()).collect::<Vec<_>>().join(", ");
        if service.spec.mode == Mode::Global {
            return step(
                PlanAction::Cut,
                subject,
                format!("{names} will stop, because the service already runs on every suitable node"),
            );
        }
        match able(state, node, service).count() {
            0 => step(PlanAction::Cut, subject, format!("{names} will stop and wait for a suitable node")),
            nodes => step(
                PlanAction::Move,
                subject,
                format!("{names} will move to another node ({} available)", counted(nodes, "node")),
            ),
        }
    };
    leaving.iter().map(step_of).collect()
}

/// Other nodes that accept tasks of the service now.
fn able<'a>(state: &'a State, node: &'a Node, service: &'a Service) -> impl Iterator<Item = &'a Node> {
    state.nodes().values().filter(move |other| {
        let willing = other.state == NodeState::Ready && other.availability == Availability::Active;
        other.id != node.id && other.runs_tasks && willing && takes(state, service, other)
    })
}

fn check_other_nodes(state: &State, node: &Node, service: &Service) -> Option<v1::PlanCheck> {
    let stuck = service.spec.mode != Mode::Global && able(state, node, service).next().is_none();
    stuck.then(|| {
        check(
            CheckLevel::Warn,
            format!(
                "no other node is currently suitable for {}; its tasks will wait for a suitable node",
                service.spec.name
            ),
        )
    })
}

fn promotion(state: &State, node: &Node, plan: &mut Plan) {
    let detail = "receives a manager certificate and the cluster's keys, copies the log, then becomes a voter";
    plan.step(PlanAction::Create, format!("manager {}", node.hostname), detail);
    let before = managers(state);
    plan.0.checks.push(tolerance_check(before, before + 1));
    if (before + 1).is_multiple_of(2) {
        plan.check(
            CheckLevel::Warn,
            "an even number of managers tolerates no more failures than the odd number below it",
        );
    }
    if node.role == Role::Manager {
        let refusal = Refusal::StillDemoting { node: node.hostname.clone() };
        plan.check(CheckLevel::Blocked, refusal.to_string());
    }
    if node.address.is_empty() {
        let text = format!("node {} has no advertise address; set one and let the node join again", node.hostname);
        plan.check(CheckLevel::Blocked, text);
    }
    if state.format() > newest_format(&node.version) {
        let text = format!(
            "{} runs wardroom {}, which cannot read this cluster's log; upgrade it first",
            node.hostname, node.version
        );
        plan.check(CheckLevel::Blocked, text);
    }
    if node.state != NodeState::Ready {
        let text = format!("{} is not ready; it becomes a manager when it reconnects", node.hostname);
        plan.check(CheckLevel::Warn, text);
    }
}

fn demotion(state: &State, node: &Node, risk: Option<&QuorumRisk>, plan: &mut Plan) {
    let subject = format!("manager {}", node.hostname);
    if node.role == Role::Worker {
        plan.step(PlanAction::Cut, subject, "its promotion is cancelled");
        return;
    }
    let detail = "loses its vote, then its keys and its copy of the state, and becomes a worker";
    plan.step(PlanAction::Cut, subject, detail);
    let before = managers(state);
    let others = before.saturating_sub(usize::from(node.desired_role == Role::Manager));
    plan.0.checks.push(tolerance_check(before, others));
    if others == 0 {
        plan.check(CheckLevel::Blocked, Refusal::LastManager.to_string());
    } else if let Some(risk) = risk {
        plan.check(CheckLevel::Blocked, QUORUM_LOSS);
        let text = format!("{} of {} would be reachable", risk.left, counted(risk.of, "other manager"));
        plan.check(CheckLevel::Warn, text);
    }
}

/// How many of `managers` can be lost while the rest still has a quorum.
fn tolerates(managers: usize) -> usize {
    managers.saturating_sub(1) / 2
}

/// Describes the change as `3 managers -> 2: can lose 0`. Warns if fewer losses are tolerated than before.
fn tolerance_check(before: usize, after: usize) -> v1::PlanCheck {
    let text = format!("{} -> {after}: can lose {}", counted(before, "manager"), tolerates(after));
    let level = if tolerates(after) < tolerates(before) || after < before && tolerates(after) == 0 {
        CheckLevel::Warn
    } else {
        CheckLevel::Ok
    };
    check(level, text)
}

/// Number of managers that are not being demoted.
fn managers(state: &State) -> usize {
    let managers = state.managers();
    managers.filter(|node| node.role == node.desired_role).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fewer_managers_tolerate_fewer_losses() {
        let check_for = |before, after| {
            let check = tolerance_check(before, after);
            (check.level(), check.text)
        };
        let warn = v1::CheckLevel::Warn;
        let ok = v1::CheckLevel::Ok;
        assert_eq!(check_for(3, 2), (warn, "3 managers -> 2: can lose 0".into()));
        assert_eq!(check_for(5, 4), (warn, "5 managers -> 4: can lose 1".into()));
        assert_eq!(check_for(4, 3), (ok, "4 managers -> 3: can lose 1".into()));
        assert_eq!(check_for(2, 1), (warn, "2 managers -> 1: can lose 0".into()));
        assert_eq!(check_for(1, 2), (ok, "1 manager -> 2: can lose 0".into()));
        assert_eq!(check_for(2, 3), (ok, "2 managers -> 3: can lose 1".into()));
    }
}
