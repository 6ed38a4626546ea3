//! The containers of a synced Docker Swarm have exactly the current values, `holders` names their services, and only a
//! change of their values restarts them.

use std::collections::BTreeMap;

use serde_json::Value;
use wardroom_api::CONFIG;
use wardroom_api::v1::{Grant, ServiceSpec};

use super::{Check, Turn, Verdict};
use crate::swarm::{Container, SYNC};
use crate::world::World;

pub(super) struct Synced;

impl Check for Synced {
    fn eventually(&mut self, turn: &Turn<'_>) -> Verdict {
        let world = turn.now;
        has_its_containers(world)?;
        let Some(spec) = world.syncing() else { return Ok(()) };
        let wanted = wanted(world, spec);
        let stored = [world.swarm.list("secrets"), world.swarm.list("configs")].concat();
        if let Some(name) = wanted.keys().find(|name| stored.iter().all(|object| object["Spec"]["Name"] != **name)) {
            return Err(format!("Docker stores nothing under the name {name}"));
        }
        if let Some(container) = world.swarm.containers.iter().find(|container| !is_current(container, &wanted)) {
            return Err(format!("{container:?} should have {wanted:?}"));
        }
        has_current_versions(world, spec, &stored)?;
        holders(turn, spec)
    }

    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        let (step, now) = (turn.step, turn.now);
        // Not after every step, because the question is an event, which would wake a task that has missed another.
        if let Some(spec) = now.syncing().filter(|_| step.is_about(SYNC)) {
            let mut contents = wanted(now, spec).into_values();
            if let Some(content) = contents.find(|it| now.swarm.stored_as(std::slice::from_ref(it)).is_none()) {
                return Err(format!("Docker does not store {content}"));
            }
        }
        let sync = turn.before.intent.view.service_named(SYNC);
        let is_calm = turn.before.machines.faults.is_empty() && sync.is_none_or(|sync| turn.before.is_calm(sync));
        if !is_calm || !step.offers.is_empty() || step.erases.is_some() || step.is_restore() {
            return Ok(());
        }
        // A new sync also removes what was revoked while there was none.
        let mut syncs = now.intent.specs().filter(|(_, spec)| spec.name == SYNC);
        let wanted = match syncs.next() {
            Some(_) if turn.before.syncing().is_none() => return Ok(()),
            Some((_, spec)) => wanted(now, spec),
            None => BTreeMap::new(),
        };
        let mut before = turn.before.swarm.containers.iter();
        let has_ended = |container: &Container| now.swarm.containers.iter().all(|it| it.pid != container.pid);
        match before.find(|it| has_ended(it) && is_current(it, &wanted) && !step.is_about(&it.service)) {
            Some(container) => Err(format!("the Docker Swarm has restarted {container:?}")),
            None => Ok(()),
        }
    }
}

/// Each service of the Swarm has one container, and Docker replaces none.
fn has_its_containers(world: &World) -> Verdict {
    let services = world.swarm.list("services");
    for service in &services {
        let (name, spec) = (&service["Spec"]["Name"], &service["Spec"]["TaskTemplate"]["ContainerSpec"]);
        let files: usize = ["Secrets", "Configs"].iter().map(|noun| spec[noun].as_array().map_or(0, Vec::len)).sum();
        let runs = world.swarm.containers.iter().any(|it| *name == it.service && it.files.len() == files);
        if !runs || service["UpdateStatus"]["State"] == "updating" {
            return Err(format!("the Swarm's service {name} does not settle: {}", service["UpdateStatus"]));
        }
    }
    if services.len() == world.swarm.containers.len() {
        return Ok(());
    }
    Err(format!("the Docker Swarm has {} services, and runs {:?}", services.len(), world.swarm.containers))
}

/// An earlier version may have the current content. A service with that one is still about to be restarted.
fn has_current_versions(world: &World, spec: &ServiceSpec, stored: &[Value]) -> Verdict {
    let is_behind = |object: &&Value| {
        let label = object["Spec"]["Labels"]["com.wardroom.sync"].as_str().unwrap_or_default();
        let value = &serde_json::from_str::<Value>(label).unwrap_or_default()["values"][0];
        let mut grants = spec.grants.iter().filter(|grant| value["secret_id"] == grant.secret_id);
        grants.any(|grant| world.intent.version(grant).is_some_and(|version| value["version"] != version.number))
    };
    let is_first_name = |object: &&Value| spec.grants.iter().any(|grant| object["Spec"]["Name"] == name(grant));
    if let Some(object) = stored.iter().filter(is_first_name).find(is_behind) {
        return Err(format!("a deployment would get an earlier version under the name {}", object["Spec"]["Name"]));
    }
    let mut tasks = world.swarm.list("tasks");
    tasks.retain(|task| task["DesiredState"] == "running" || task["DesiredState"] == "ready");
    for task in &tasks {
        let pid = task["Status"]["ContainerStatus"]["PID"].to_string();
        if world.swarm.containers.iter().all(|container| container.pid != pid) {
            return Err(format!("the Swarm's task {} does not run: {}", task["ID"], task["Status"]));
        }
    }
    let services = world.swarm.list("services");
    let specs: String = services.iter().chain(&tasks).map(|object| object["Spec"].to_string()).collect();
    match stored.iter().filter(is_behind).find(|object| specs.contains(object["ID"].as_str().unwrap())) {
        Some(object) => Err(format!("the Docker Swarm still uses {}", object["Spec"]["Name"])),
        None => Ok(()),
    }
}

/// The contents that the Swarm should have, by their first names.
fn wanted<'a>(world: &World, spec: &'a ServiceSpec) -> BTreeMap<&'a str, String> {
    let file = |grant: &'a Grant| Some((name(grant), world.intent.content(spec, grant)?));
    spec.grants.iter().filter_map(file).collect()
}

fn name(grant: &Grant) -> &str {
    grant.target.trim_start_matches('/')
}

/// A file that is no longer synced keeps its value.
fn is_current(container: &Container, wanted: &BTreeMap<&str, String>) -> bool {
    container.files.iter().all(|(name, text)| wanted.get(name.as_str()).is_none_or(|wanted| wanted == text))
}

fn holders(turn: &Turn<'_>, spec: &ServiceSpec) -> Verdict {
    for container in &turn.now.swarm.containers {
        let secrets = spec.grants.iter().filter(|grant| !grant.secret_name.starts_with(CONFIG));
        let mut used = secrets.filter(|grant| container.files.contains_key(name(grant)));
        let is_named = turn.step.is_about(&container.service);
        let Some(grant) = used.find(|grant| is_named || turn.step.is_about(&grant.secret_name)) else { continue };
        let table = turn.lab.run(&format!("w secret holders {}", grant.secret_name));
        if !table.has_word(&container.service) {
            return Err(format!("`holders` does not name {}:\n{}", container.service, table.text));
        }
    }
    Ok(())
}
