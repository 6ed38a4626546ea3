//! Says in a plan what a reload hook does, and warns if a change can take a service down.

use std::collections::BTreeSet;

use wardroom_api::v1::{CheckLevel, PlanAction};
use wardroom_api::{MAY_FAIL, NO_READY_NODE, OUTAGE, ProgramHealth};
use wardroom_state::model::ids::{NodeId, SecretId};
use wardroom_state::model::node::Node;
use wardroom_state::model::service::{Executor, Mode, RollOrder, Service, ServiceSpec};
use wardroom_state::model::task::{Task, TaskState};
use wardroom_state::{Feature, State, newest_format};

use crate::control::plan::services::{describe_in_place_pace, format_duration, service_subject};
use crate::control::plan::{Plan, abbreviate_list, hostnames, live_tasks, nodes_of};
use crate::placement::{accepts_new_tasks, is_node_eligible};
use crate::reconcile::settled::{has_running_program, is_on_trial};
use crate::wire;

/// Adds the step that says what the reload hook of `spec` does, and in which order. `rotated` gets a new value.
pub(super) fn add_hook_step(
    plan: &mut Plan,
    state: &State,
    service: &Service,
    spec: &ServiceSpec,
    rotated: Option<&SecretId>,
) {
    let proto = wire::spec_to_proto(state, spec);
    let Some(hook) = proto.reload_hook() else { return };
    let mut tasks = live_tasks(state, service);
    tasks.retain(|task| ProgramHealth::parse(&task.status.health) != ProgramHealth::Stopped);
    if tasks.is_empty() {
        return;
    }
    let hosts = abbreviate_list(&hostnames(state, &nodes_of(&tasks)));
    let detail = format!("{} on {hosts}, {}", hook.describe(), describe_in_place_pace(&spec.update));
    let name = &spec.name;
    if !state.supports(Feature::MONITORED_PROGRAMS) {
        let harm = if hook.restarts() { OUTAGE.to_owned() } else { format!("{MAY_FAIL}everywhere, because ") };
        let text = format!(
            "{name}{harm}a leader of an older release runs the reload hook on all machines at once, and rolls back \
             no crash; upgrade all managers first, because each may become the leader"
        );
        plan.add_check(CheckLevel::Warn, text);
    }
    if let Some(hosts) = older_workers(state, &tasks) {
        let text = format!("a crash of {name} on {hosts} goes unnoticed, and the next machine follows; upgrade first");
        plan.add_check(CheckLevel::Warn, text);
    }
    let mut missing = state.revoked_targets(&service.id, spec);
    missing.retain(|target| !spec.grants.iter().any(|grant| grant.target == *target && Some(&grant.secret) == rotated));
    if let Some(target) = missing.first().filter(|_| hook.only_reloads()) {
        let text = format!(
            "{name}{MAY_FAIL}with its old values, because it is not reloaded without the revoked {target}; give it a \
             new one, or see `wardroom help machines` to do without it"
        );
        plan.add_check(CheckLevel::Warn, text);
    }
    if proto.has_unchecked_hook() {
        let monitor = format_duration(spec.update.monitor_ms);
        let text = format!(
            "{name} has no health check: if its program hangs, rejects the value or takes over {monitor} to start, \
             that goes unnoticed, and it can be down on all machines; add --health-cmd"
        );
        plan.add_check(CheckLevel::Warn, text);
    }
    plan.add_step(
        if hook.restarts() { PlanAction::Restart } else { PlanAction::Signal },
        service_subject(spec),
        detail,
    );
}

/// Warns if the steps from `first_step` on restart the service, and that stops all its programs at once.
pub(super) fn warn_about_outage(
    plan: &mut Plan,
    first_step: usize,
    state: &State,
    service: &Service,
    spec: &ServiceSpec,
) {
    let nodes = state.nodes().values().filter(|node| is_node_eligible(state, node, spec));
    let nodes: BTreeSet<_> = nodes.map(|node| &node.id).collect();
    let restarts = plan.proto.steps[first_step..].iter().any(|step| step.action() == PlanAction::Restart);
    let mut tasks = serving_tasks(state, service);
    // The tasks that the new spec does not want stop at once, and cannot cover for the others.
    tasks.retain(|task| match spec.mode {
        Mode::Global => task.node.as_ref().is_some_and(|node| nodes.contains(node)),
        Mode::Replicated(replicas) => task.slot <= replicas,
    });
    // The tasks of a files service on one machine serve the same program.
    let copies = if spec.run.executor == Executor::Files { nodes_of(&tasks).len() } else { tasks.len() };
    let mut spec = wire::spec_to_proto(state, spec);
    // Every published port is one of its machine, so a task can start first only on a spare node.
    for port in spec.run.iter_mut().flat_map(|run| &mut run.ports) {
        port.on_host = nodes.len() <= tasks.len();
    }
    if restarts && let Some(text) = spec.outage_warning(copies) {
        plan.add_check(CheckLevel::Warn, text);
    }
}

/// Adds the step that replaces tasks, and warns if their successors have nowhere to start, as after a mistyped
/// constraint or on a paused node.
pub(super) fn add_replacement_step(
    plan: &mut Plan,
    state: &State,
    service: &Service,
    spec: &ServiceSpec,
    detail: String,
) {
    plan.add_step(PlanAction::Restart, service_subject(spec), detail);
    if let Some(target) = state.awaited_revoked_target(service)
        && spec.run == service.spec.run
        && spec.grants.iter().all(|grant| grant.target != target)
    {
        let text = format!("{} restarts only after you replace the revoked {target} or force an update", spec.name);
        plan.add_check(CheckLevel::Warn, text);
    }
    let running = serving_tasks(state, service).len();
    let publishes_ports = spec.run.ports.iter().any(|port| port.published != 0);
    if running == 0 || has_ready_node(state, spec) || (spec.update.order == RollOrder::StartFirst && !publishes_ports) {
        return;
    }
    let part = if (1..running).contains(&(spec.update.parallelism as usize)) { "a part of " } else { "" };
    plan.add_check(CheckLevel::Warn, format!("{part}{}{OUTAGE}{NO_READY_NODE}", spec.name));
}

/// Warns if the constraints of a global service exclude all nodes on which its programs run.
pub(super) fn warn_about_constraints(plan: &mut Plan, state: &State, service: &Service, spec: &ServiceSpec) {
    let used = nodes_of(&serving_tasks(state, service));
    let stays = |id| state.nodes().get(id).is_some_and(|node| is_node_eligible(state, node, spec));
    if !used.is_empty() && !used.iter().any(stays) {
        let cause = if has_ready_node(state, spec) { "all its tasks move at once" } else { NO_READY_NODE };
        plan.add_check(CheckLevel::Warn, format!("{}{OUTAGE}{cause}", spec.name));
    }
}

fn has_ready_node(state: &State, spec: &ServiceSpec) -> bool {
    state.nodes().values().any(|node| accepts_new_tasks(node) && is_node_eligible(state, node, spec))
}

/// Warns if the service's programs run only on `node`, which its tasks have to leave.
pub(super) fn warn_about_eviction(plan: &mut Plan, state: &State, service: &Service, node: &Node) {
    let ServiceSpec { name, run, .. } = &service.spec;
    let tasks = serving_tasks(state, service);
    if run.executor.is_swarm() || tasks.is_empty() || tasks.iter().any(|task| task.node.as_ref() != Some(&node.id)) {
        return;
    }
    let (spec, hostname) = (wire::spec_to_proto(state, &service.spec), &node.hostname);
    let stops_units = spec.reload_hook().is_some_and(|hook| !hook.restarted_units().is_empty());
    let text = if run.executor != Executor::Files || stops_units {
        format!("{name}{OUTAGE}no other node runs it, because its tasks on {hostname} stop")
    } else {
        format!("{name}{MAY_FAIL}without its files on {hostname}, and no other node runs it yet")
    };
    plan.add_check(CheckLevel::Warn, text);
}

/// The tasks whose programs may be serving requests.
fn serving_tasks<'a>(state: &'a State, service: &Service) -> Vec<&'a Task> {
    let mut tasks = live_tasks(state, service);
    tasks.retain(|task| !state.is_unreachable(task));
    tasks.retain(|task| {
        task.status.state == TaskState::Running && ProgramHealth::parse(&task.status.health).may_serve()
    });
    // If a program is found on one machine, it is missing on the others, as after a stop of their container engine.
    if tasks.iter().any(|task| has_running_program(state, task)) {
        let is_unknown = |task: &Task| task.node.as_ref().is_some_and(|id| cannot_watch_programs(state, id));
        tasks.retain(|task| has_running_program(state, task) || is_on_trial(state, task) || is_unknown(task));
    }
    tasks
}

/// Names the machines of `tasks` whose release knows nothing of their programs.
pub(super) fn older_workers(state: &State, tasks: &[&Task]) -> Option<String> {
    let mut nodes = nodes_of(tasks);
    nodes.retain(|id| cannot_watch_programs(state, id));
    (!nodes.is_empty()).then(|| abbreviate_list(&hostnames(state, &nodes)))
}

fn cannot_watch_programs(state: &State, id: &NodeId) -> bool {
    state.nodes().get(id).is_some_and(|node| !Feature::MONITORED_PROGRAMS.is_in(newest_format(&node.version)))
}
