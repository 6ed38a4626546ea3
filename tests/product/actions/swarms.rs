//! Syncs secrets into the lab's Docker Swarm, and deploys services there with Docker's own client. The actions on
//! services also change and remove the one that syncs.

use super::services::{grants, new_service, pick_secrets};
use super::{Action, noun_and_name};
use crate::random_choices::Dice;
use crate::scenario::Sketch;
use crate::step::Step;
use crate::swarm::SYNC;

/// These actions are drawn only in a lab that has a Docker Swarm.
pub(super) const ACTIONS: &[(usize, Action)] = &[(60, sync), (50, deploy_first), (12, deploy), (1, remove)];

const SERVICES: &[&str] = &["shop", "blog"];

fn sync(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    if sketch.objects.services.contains_key(SYNC) {
        return None;
    }
    let granted = pick_secrets(dice, sketch)?;
    let mut step = new_service("swarm", SYNC, 1, "", grants(dice, sketch, SYNC, &granted));
    step.names.extend(granted.iter().cloned());
    sketch.objects.services.insert(SYNC.to_owned(), granted);
    Some(step)
}

/// Deploys a service if the Docker Swarm has none, because there is little to check without one.
fn deploy_first(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    if sketch.objects.deployed.is_empty() { deploy(dice, sketch) } else { None }
}

/// Deploys a service with all synced secrets. An existing service is set back to their original names.
fn deploy(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let synced = sketch.objects.services.get(SYNC)?;
    if synced.is_empty() {
        return None;
    }
    let objects: Vec<String> =
        synced.iter().map(|secret| noun_and_name(secret)).map(|(noun, name)| format!("{noun}:{name}")).collect();
    let service = *dice.pick(SERVICES);
    sketch.objects.deployed.insert(service);
    Some(Step::shell(format!("deploy_in_swarm {service} {}", objects.join(" "))).about(service))
}

fn remove(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let service = sketch.objects.deployed.take(dice.pick(SERVICES))?;
    Some(Step::shell(format!("docker service rm {service}")).about(service))
}
