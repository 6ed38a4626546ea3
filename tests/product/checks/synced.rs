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
        check_containers(world)?;
        let Some(spec) = world.syncing() else { return Ok(()) };
        let expected = expected_contents(world, spec);
        let stored = [world.swarm.list("secrets"), world.swarm.list("configs")].concat();
        if let Some(name) = expected.keys().find(|name| stored.iter().all(|object| object["Spec"]["Name"] != **name)) {
            return Err(format!("Docker stores nothing under the name {name}"));
        }
        if let Some(container) = world.swarm.containers.iter().find(|container| !is_current(container, &expected)) {
            return Err(format!("{container:?} should have {expected:?}"));
        }
        check_current_versions(world, spec, &stored)?;
        check_holders(turn, spec)
    }

    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        // Looking into Docker's store causes an event, which could wake the sync and hide that it has missed an earlier
        // one. So this is not done after every step.
        if turn.step.is_about(SYNC) {
            check_store(turn.now)?;
        }
        check_restarts(turn)
    }
}

/// Checks that Docker stores the current content of every synced secret and config.
fn check_store(world: &World) -> Verdict {
    let Some(spec) = world.syncing() else { return Ok(()) };
    for content in expected_contents(world, spec).into_values() {
        if world.swarm.stored_as(std::slice::from_ref(&content)).is_none() {
            return Err(format!("Docker does not store {content}"));
        }
    }
    Ok(())
}

/// Checks that a step which changes no value has not restarted a container that had the current values.
fn check_restarts(turn: &Turn<'_>) -> Verdict {
    let Turn { step, before, now, .. } = turn;
    let sync = before.intent.view.service_named(SYNC);
    let is_calm = before.machines.faults.is_empty() && sync.is_none_or(|sync| before.is_calm(sync));
    if !is_calm || !step.offers.is_empty() || step.erases.is_some() || step.is_restore() {
        return Ok(());
    }

    let expected = match now.intent.specs().find(|(_, spec)| spec.name == SYNC) {
        // A new sync also removes what was revoked while there was none.
        Some(_) if before.syncing().is_none() => return Ok(()),
        Some((_, spec)) => expected_contents(now, spec),
        None => BTreeMap::new(),
    };
    for container in &before.swarm.containers {
        let has_ended = now.swarm.containers.iter().all(|running| running.pid != container.pid);
        if has_ended && is_current(container, &expected) && !step.is_about(&container.service) {
            return Err(format!("the Docker Swarm has restarted {container:?}"));
        }
    }
    Ok(())
}

/// Checks that each service of the Swarm has one container, and that Docker is not replacing any.
fn check_containers(world: &World) -> Verdict {
    let services = world.swarm.list("services");
    for service in &services {
        let (name, spec) = (&service["Spec"]["Name"], &service["Spec"]["TaskTemplate"]["ContainerSpec"]);
        let files: usize = ["Secrets", "Configs"].iter().map(|noun| spec[noun].as_array().map_or(0, Vec::len)).sum();
        let mut containers = world.swarm.containers.iter();
        let runs = containers.any(|container| *name == container.service && container.files.len() == files);
        if !runs || service["UpdateStatus"]["State"] == "updating" {
            return Err(format!("the Swarm's service {name} does not settle: {}", service["UpdateStatus"]));
        }
    }
    if services.len() == world.swarm.containers.len() {
        return Ok(());
    }
    Err(format!("the Docker Swarm has {} services, and runs {:?}", services.len(), world.swarm.containers))
}

/// Whether the label of a Docker secret or config names a version other than the one that the sync is granted.
fn is_outdated(world: &World, spec: &ServiceSpec, object: &Value) -> bool {
    let label = object["Spec"]["Labels"]["com.wardroom.sync"].as_str().unwrap_or_default();
    let value = &serde_json::from_str::<Value>(label).unwrap_or_default()["values"][0];
    let mut grants = spec.grants.iter().filter(|grant| value["secret_id"] == grant.secret_id);
    grants.any(|grant| world.intent.version(grant).is_some_and(|version| value["version"] != version.number))
}

/// Checks that the Swarm uses no earlier version. Comparing contents is not enough: an earlier version may have the
/// current content, and a service with that version is still about to be restarted.
fn check_current_versions(world: &World, spec: &ServiceSpec, stored: &[Value]) -> Verdict {
    let outdated: Vec<&Value> = stored.iter().filter(|object| is_outdated(world, spec, object)).collect();
    for object in &outdated {
        if spec.grants.iter().any(|grant| object["Spec"]["Name"] == name(grant)) {
            return Err(format!("a deployment would get an earlier version under the name {}", object["Spec"]["Name"]));
        }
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
    match outdated.iter().find(|object| specs.contains(object["ID"].as_str().unwrap())) {
        Some(object) => Err(format!("the Docker Swarm still uses {}", object["Spec"]["Name"])),
        None => Ok(()),
    }
}

/// The contents that the Swarm should have, by the names under which deployments refer to them.
fn expected_contents<'a>(world: &World, spec: &'a ServiceSpec) -> BTreeMap<&'a str, String> {
    spec.grants.iter().filter_map(|grant| Some((name(grant), world.intent.content(spec, grant)?))).collect()
}

fn name(grant: &Grant) -> &str {
    grant.target.trim_start_matches('/')
}

/// Whether all files of a container have the expected contents. A file that is no longer synced keeps its value.
fn is_current(container: &Container, expected: &BTreeMap<&str, String>) -> bool {
    container.files.iter().all(|(name, text)| expected.get(name.as_str()).is_none_or(|content| content == text))
}

/// Checks that `secret holders` lists the Swarm's services that use a secret of this step.
fn check_holders(turn: &Turn<'_>, spec: &ServiceSpec) -> Verdict {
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
