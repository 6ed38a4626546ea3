//! Every update and rotation ends, and every service has its tasks, unless a fault or a user's mistake prevents it.

use std::collections::BTreeSet;

use wardroom_api::v1::{Executor, NodeState, Service, ServiceSpec, TaskState};

use super::{Check, Turn, Verdict};
use crate::machines::NODES;
use crate::world::{World, is_updating};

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
        nodes(world)?;
        for (service, spec) in world.intent.specs().filter(|(service, _)| !world.is_stuck(service)) {
            tasks(world, service, spec)?;
        }
        rotations(world)
    }
}

fn nodes(world: &World) -> Verdict {
    for name in NODES {
        let mut nodes = world.intent.view.nodes.values().filter(|node| node.hostname == name);
        let is_ready = nodes.any(|node| node.state() == NodeState::Ready);
        if is_ready != world.machines.works(name) {
            return Err(format!("{name} is {}ready", if is_ready { "still " } else { "not " }));
        }
    }
    let has_job = |id: &str| world.running().any(|it| it.task.node_id == id && it.directory.is_some());
    match world.intent.view.nodes.values().find(|node| node.runner && !has_job(&node.id)) {
        Some(node) => Err(format!("the runner {} is still a node, although its job has ended", node.hostname)),
        None => Ok(()),
    }
}

fn tasks(world: &World, service: &Service, spec: &ServiceSpec) -> Verdict {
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
    let running: Vec<_> = world.running().filter(|it| it.service.id == service.id).collect();
    if running.len() != spec.replicas as usize {
        return Err(format!("{name} has {} of {} tasks", running.len(), spec.replicas));
    }
    // `render` is wardroom's own program.
    let has_program = spec.executor() != Executor::Files && spec.command().iter().any(|word| word.contains("sleep"));
    let lacks_program = |id: &str| world.machines.programs().iter().all(|program| program.task != id);
    match running.iter().find(|it| has_program && lacks_program(&it.task.id)) {
        Some(it) => Err(format!("{} is said to run, but has no program", it.task.name)),
        None => Ok(()),
    }
}

/// A service runs its rotations in order, so one that is stuck holds up those of the other services with its secrets.
fn rotations(world: &World) -> Verdict {
    let rotating = world.intent.rotating();
    let mut blocked = BTreeSet::new();
    // Each round finds at least one more, as long as there is one.
    for _ in &rotating {
        for (service, spec) in world.intent.specs() {
            let own: BTreeSet<&str> = rotating.iter().copied().filter(|id| spec.grants_secret(id)).collect();
            if world.is_stuck(service) || !own.is_disjoint(&blocked) {
                blocked.extend(own);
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
