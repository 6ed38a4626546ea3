//! Every update and rotation ends, and every service has its tasks, unless a fault or a user's mistake prevents it.

use std::collections::BTreeSet;

use wardroom_api::v1::{Executor, NodeState, Service, ServiceSpec, TaskState};

use super::{Check, Turn, Verdict};
use crate::machines::NODES;
use crate::world::{RunningTask, World, is_updating};

pub(super) struct Converged;

impl Check for Converged {
    fn eventually(&mut self, turn: &Turn<'_>) -> Verdict {
        let world = turn.now;
        if !world.takes_commands() {
            return Ok(());
        }
        if !world.intent.is_current {
            return Err("n1 does not answer".to_owned());
        }
        check_nodes(world)?;
        for (service, spec) in world.intent.specs().filter(|(service, _)| !world.is_stuck(service)) {
            check_tasks(world, service, spec)?;
        }
        check_rotations(world)
    }
}

/// Checks that exactly the machines without a fault are ready, and that no runner remains after its job.
fn check_nodes(world: &World) -> Verdict {
    for name in NODES {
        let mut nodes = world.intent.view.nodes.values().filter(|node| node.hostname == name);
        let is_ready = nodes.any(|node| node.state() == NodeState::Ready);
        if is_ready != world.machines.works(name) {
            return Err(format!("{name} is {}ready", if is_ready { "still " } else { "not " }));
        }
    }
    for node in world.intent.view.nodes.values().filter(|node| node.runner) {
        let has_job = world.running().any(|running| running.task.node_id == node.id && running.directory.is_some());
        if !has_job {
            return Err(format!("the runner {} is still a node, although its job has ended", node.hostname));
        }
    }
    Ok(())
}

/// Checks that a service's update and its old tasks have ended, and that each replica has a task with a program.
fn check_tasks(world: &World, service: &Service, spec: &ServiceSpec) -> Verdict {
    let name = &spec.name;
    if is_updating(service) && world.machines.faults.is_empty() {
        return Err(format!("the update of {name} does not end"));
    }
    for task in world.intent.view.tasks_of_service(&service.id).filter(|task| world.is_reachable(task)) {
        let has_ended = task.state() > TaskState::Running;
        if task.desired() > TaskState::Running && !has_ended {
            return Err(format!("{} does not end", task.name));
        }
    }
    let running: Vec<_> = world.running().filter(|running| running.service.id == service.id).collect();
    if running.len() != spec.replicas as usize {
        return Err(format!("{name} has {} of {} tasks", running.len(), spec.replicas));
    }
    // Only the lab's own program can be found on the machines. `render` is a program of wardroom.
    let has_program = spec.executor() != Executor::Files && spec.command().iter().any(|arg| arg.contains("sleep"));
    if !has_program {
        return Ok(());
    }
    for RunningTask { task, .. } in running {
        if world.machines.programs().iter().all(|program| program.task != task.id) {
            return Err(format!("{} is said to run, but has no program", task.name));
        }
    }
    Ok(())
}

/// Checks that every rotation has ended, unless it is blocked. A service runs its rotations in order, so a stuck
/// service also blocks the rotations of other services that share one of its secrets.
fn check_rotations(world: &World) -> Verdict {
    let rotating = world.intent.rotating();
    let mut blocked = BTreeSet::new();
    // Each round adds at least one blocked rotation until all are found, so one round per rotation is enough.
    for _ in &rotating {
        for (service, spec) in world.intent.specs() {
            let granted: BTreeSet<&str> = rotating.iter().copied().filter(|id| spec.grants_secret(id)).collect();
            if world.is_stuck(service) || !granted.is_disjoint(&blocked) {
                blocked.extend(granted);
            }
        }
    }
    match rotating.difference(&blocked).next() {
        Some(id) if world.machines.faults.is_empty() => {
            Err(format!("the rotation of {} does not end", world.intent.view.secrets[*id].name))
        }
        _ => Ok(()),
    }
}
