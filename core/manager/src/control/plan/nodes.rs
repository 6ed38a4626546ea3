//! Plans a node's update or removal: what becomes of its tasks and of the quorum.

use std::collections::BTreeMap;

use wardroom_api::v1;
use wardroom_api::v1::{CheckLevel, PlanAction};
use wardroom_state::State;
use wardroom_state::model::node::{Availability, Node, NodeState, Role};
use wardroom_state::model::service::{Mode, Service};
use wardroom_state::model::task::Task;
use wardroom_state::newest_format;
use wardroom_state::refusal::Refusal;
use wardroom_view::order::natural_order;

use crate::control::nodes::NodeChange;
use crate::control::plan::{Health, Plan, counted, new_check, node_fingerprint_inputs, outages};
use crate::membership::QuorumRisk;
use crate::placement::is_node_eligible;

/// The error for a demotion that would cost the cluster its quorum. The wording is the same as Docker's.
const QUORUM_LOSS: &str = "can't remove member from the raft: this would result in a loss of quorum";

/// Plans a change of a node's labels, availability and role. `risk` is set if demoting the node would lose the quorum.
pub(crate) fn node_update(
    state: &State,
    node: &Node,
    change: &NodeChange,
    risk: Option<&QuorumRisk>,
    health: &Health,
) -> Plan {
    let mut plan = Plan::new(state, health);
    if let Some(labels) = &change.labels {
        plan.add_step(PlanAction::Swap, node_subject(node), describe_label_changes(&node.labels, labels));
    }
    let updated_node = Node { labels: change.labels.clone().unwrap_or_else(|| node.labels.clone()), ..node.clone() };
    let is_drained = change.availability == Some(Availability::Drain);
    let must_leave = |service: &Service| is_drained || !is_node_eligible(state, &updated_node, &service.spec);
    let evictions = find_evictions(state, node, must_leave);
    match change.availability {
        Some(Availability::Active) => plan.add_step(PlanAction::Keep, node_subject(node), "accepts new tasks again"),
        Some(Availability::Pause) => {
            plan.add_step(PlanAction::Keep, node_subject(node), "keeps its tasks and accepts no new ones");
        }
        Some(Availability::Drain) => {
            plan.add_step(
                PlanAction::Cut,
                node_subject(node),
                "its tasks move to other nodes, and it accepts no new ones",
            );
        }
        None => {}
    }
    add_eviction_steps(&mut plan, state, node, &evictions);
    warn_about_stranded_services(&mut plan, state, node, &evictions);
    match change.role {
        Some(Role::Manager) => add_promotion(&mut plan, state, node),
        Some(Role::Worker) => add_demotion(&mut plan, state, node, risk),
        None => {}
    }
    if plan.proto.steps.is_empty() {
        plan.add_step(PlanAction::Keep, node_subject(node), "nothing changes");
    }

    let loses_files = evictions.iter().flat_map(|eviction| &eviction.tasks).any(|task| !task.files.is_empty());
    if loses_files {
        plan.proto.leaves = vec![node.hostname.clone()];
    }
    plan.finish_with_fingerprint(&format!("update {change:?}"), node_fingerprint_inputs(state, node))
}

/// Plans the removal of a node. A manager cannot be removed, and a node that is not down only with `force`.
pub(crate) fn node_removal(state: &State, node: &Node, force: bool, health: &Health) -> Plan {
    let is_up = node.state != NodeState::Down;
    let evictions = find_evictions(state, node, |_any_service| true);
    let mut plan = Plan::new(state, health);
    let detail = "its certificate is no longer accepted, its connections are closed, and its id is never reused";
    plan.add_step(PlanAction::Destroy, node_subject(node), detail);
    add_eviction_steps(&mut plan, state, node, &evictions);

    if node.is_in_raft() {
        let refusal = Refusal::NodeIsManager { node: node.hostname.clone() };
        plan.add_check(CheckLevel::Blocked, refusal.to_string());
    } else if is_up && !force {
        let refusal = Refusal::NodeNotDown { node: node.hostname.clone() };
        plan.add_check(CheckLevel::Blocked, refusal.to_string());
    } else if is_up {
        plan.add_check(
            CheckLevel::Warn,
            format!("{} is not down, so it is removed while it is running", node.hostname),
        );
    }

    let file_count = state.file_records_on(&node.id).filter(|(_, file_record)| file_record.is_live()).count();
    if file_count > 0 {
        let files = counted(file_count, "file");
        let text = format!(
            "{files} on {} will not be confirmed as erased; rotate the secrets that must not leak",
            node.hostname
        );
        plan.add_check(CheckLevel::Warn, text);
        // `stays` lists the hosts on which the values remain.
        plan.proto.stays = vec![node.hostname.clone()];
    }
    if let Some(machine) = state.suspect_machines().get(&node.id) {
        let text = format!("every secret is recorded as having an unconfirmed copy: {}", machine.location());
        plan.add_check(CheckLevel::Warn, text);
    }
    warn_about_stranded_services(&mut plan, state, node, &evictions);
    plan.finish_with_fingerprint(&format!("remove {force}"), node_fingerprint_inputs(state, node))
}

fn node_subject(node: &Node) -> String {
    format!("node {}", node.hostname)
}

/// Lists new and changed labels as `key=value`, and removed ones as `-key`.
fn describe_label_changes(before: &BTreeMap<String, String>, after: &BTreeMap<String, String>) -> String {
    let changed = after.iter().filter(|(key, value)| before.get(*key) != Some(value));
    let changed = changed.map(|(key, value)| format!("{key}={value}"));
    let removed = before.keys().filter(|key| !after.contains_key(*key)).map(|key| format!("-{key}"));
    format!("labels {}", changed.chain(removed).collect::<Vec<_>>().join(", "))
}

/// The tasks of one service that have to leave a node.
struct Eviction<'a> {
    service: &'a Service,
    tasks: Vec<&'a Task>,
}

/// Returns the node's live tasks of the services that `must_leave` selects, ordered by the name of the service.
fn find_evictions<'a>(state: &'a State, node: &Node, must_leave: impl Fn(&Service) -> bool) -> Vec<Eviction<'a>> {
    let mut by_service: BTreeMap<&str, Eviction<'a>> = BTreeMap::new();
    for task in state.tasks_on(&node.id).filter(|task| task.is_placed_and_live()) {
        if let Some(service) = state.services().get(&task.service)
            && must_leave(service)
        {
            let eviction =
                by_service.entry(&service.spec.name).or_insert_with(|| Eviction { service, tasks: Vec::new() });
            eviction.tasks.push(task);
        }
    }
    by_service.into_values().collect()
}

/// Adds a step for each service that says whether its evicted tasks move or stop.
fn add_eviction_steps(plan: &mut Plan, state: &State, node: &Node, evictions: &[Eviction<'_>]) {
    for Eviction { service, tasks } in evictions {
        let subject = format!("service {}", service.spec.name);
        let mut names: Vec<&str> = tasks.iter().map(|task| task.name.as_str()).collect();
        names.sort_by(|left, right| natural_order(left, right));
        let names = names.join(", ");
        if service.spec.mode == Mode::Global {
            let detail = format!("{names} will stop, because the service already runs on every suitable node");
            plan.add_step(PlanAction::Cut, subject, detail);
            continue;
        }
        let node_count = other_suitable_nodes(state, node, service).count();
        if node_count == 0 {
            plan.add_step(PlanAction::Cut, subject, format!("{names} will stop and wait for a suitable node"));
        } else if let Some(target) = state.awaited_revoked_target(service) {
            plan.add_step(PlanAction::Cut, subject, format!("{names} will stop and wait for the revoked {target}"));
        } else {
            let detail = format!("{names} will move to another node ({} available)", counted(node_count, "node"));
            plan.add_step(PlanAction::Move, subject, detail);
        }
    }
}

/// The nodes other than `node` that would accept a task of the service at present.
fn other_suitable_nodes<'a>(state: &'a State, node: &'a Node, service: &'a Service) -> impl Iterator<Item = &'a Node> {
    state.nodes().values().filter(move |other| {
        let is_available = other.state == NodeState::Ready && other.availability == Availability::Active;
        other.id != node.id && other.runs_tasks && is_available && is_node_eligible(state, other, &service.spec)
    })
}

/// Warns about each service that runs nowhere else, or whose evicted tasks have no other node to move to.
fn warn_about_stranded_services(plan: &mut Plan, state: &State, node: &Node, evictions: &[Eviction<'_>]) {
    for Eviction { service, .. } in evictions {
        outages::warn_about_eviction(plan, state, service, node);
        if service.spec.mode != Mode::Global && other_suitable_nodes(state, node, service).next().is_none() {
            let name = &service.spec.name;
            let text =
                format!("no other node is currently suitable for {name}; its tasks will wait for a suitable node");
            plan.add_check(CheckLevel::Warn, text);
        }
    }
}

fn add_promotion(plan: &mut Plan, state: &State, node: &Node) {
    let detail = "receives a manager certificate and the cluster's keys, copies the log, then becomes a voter";
    plan.add_step(PlanAction::Create, format!("manager {}", node.hostname), detail);
    let before = count_managers(state);
    plan.proto.checks.push(tolerance_check(before, before + 1));
    if (before + 1).is_multiple_of(2) {
        plan.add_check(
            CheckLevel::Warn,
            "an even number of managers tolerates no more failures than the odd number below it",
        );
    }
    // Only a node whose desired role is worker can be promoted. If it is still a manager, it is being demoted.
    let is_still_being_demoted = node.role == Role::Manager;
    if is_still_being_demoted {
        let refusal = Refusal::StillDemoting { node: node.hostname.clone() };
        plan.add_check(CheckLevel::Blocked, refusal.to_string());
    }
    if node.address.is_empty() {
        let text = format!("node {} has no advertise address; set one and let the node join again", node.hostname);
        plan.add_check(CheckLevel::Blocked, text);
    }
    if state.format() > newest_format(&node.version) {
        let text = format!(
            "{} runs wardroom {}, which cannot read this cluster's log; upgrade it first",
            node.hostname, node.version
        );
        plan.add_check(CheckLevel::Blocked, text);
    }
    if node.state != NodeState::Ready {
        let text = format!("{} is not ready; it becomes a manager when it reconnects", node.hostname);
        plan.add_check(CheckLevel::Warn, text);
    }
}

fn add_demotion(plan: &mut Plan, state: &State, node: &Node, risk: Option<&QuorumRisk>) {
    let subject = format!("manager {}", node.hostname);
    let is_still_being_promoted = node.role == Role::Worker;
    if is_still_being_promoted {
        plan.add_step(PlanAction::Cut, subject, "its promotion is cancelled");
        return;
    }
    let detail = "loses its vote, then its keys and its copy of the state, and becomes a worker";
    plan.add_step(PlanAction::Cut, subject, detail);
    let before = count_managers(state);
    // `before` already leaves the node out if its demotion was requested earlier.
    let is_counted = node.desired_role == Role::Manager;
    let after = if is_counted { before.saturating_sub(1) } else { before };
    plan.proto.checks.push(tolerance_check(before, after));
    if after == 0 {
        plan.add_check(CheckLevel::Blocked, Refusal::LastManager.to_string());
    } else if let Some(risk) = risk {
        plan.add_check(CheckLevel::Blocked, QUORUM_LOSS);
        let text = format!("{} of {} would be reachable", risk.reachable, counted(risk.total, "other manager"));
        plan.add_check(CheckLevel::Warn, text);
    }
}

/// How many of `managers` can be lost while the rest still has a quorum.
fn tolerated_failures(managers: usize) -> usize {
    managers.saturating_sub(1) / 2
}

/// Describes a change in the number of managers, as in `3 managers -> 2: can lose 0`. This is a warning if the cluster
/// tolerates fewer failures than before, or if it shrinks and tolerates none.
fn tolerance_check(before: usize, after: usize) -> v1::PlanCheck {
    let text = format!("{} -> {after}: can lose {}", counted(before, "manager"), tolerated_failures(after));
    let tolerates_fewer = tolerated_failures(after) < tolerated_failures(before);
    let shrinks_without_tolerance = after < before && tolerated_failures(after) == 0;
    let level = if tolerates_fewer || shrinks_without_tolerance { CheckLevel::Warn } else { CheckLevel::Ok };
    new_check(level, text)
}

/// Counts the managers, without those that are being promoted or demoted.
fn count_managers(state: &State) -> usize {
    state.managers().filter(|node| node.role == node.desired_role).count()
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
