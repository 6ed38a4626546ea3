//! Syncs secrets into the lab's Docker Swarm, and deploys services there with Docker's own client. The actions on
//! services also change and remove the one that syncs.

use super::services::{grants, new_service, with_input};
use super::{Action, noun_and_name};
use crate::random_choices::Dice;
use crate::scenario::Sketch;
use crate::step::Step;
use crate::swarm::SYNC;

/// Only for a lab that has a Docker Swarm.
pub(super) const ACTIONS: &[(usize, Action)] = &[(60, sync), (50, deploy_first), (12, deploy), (1, remove)];

const SERVICES: &[&str] = &["shop", "blog"];

fn sync(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    if sketch.objects.services.contains_key(SYNC) {
        return None;
    }
    let template = sketch.secret(dice, |_, secret| secret.input.is_some()).filter(|_| dice.one_in(2));
    let granted = with_input(sketch, template.or_else(|| sketch.secret(dice, |_, _| true))?);
    let mut step = new_service("swarm", SYNC, 1, "", grants(dice, sketch, SYNC, &granted));
    step.names.extend(granted.iter().cloned());
    sketch.objects.services.insert(SYNC.to_owned(), granted);
    Some(step)
}

/// Without a service in the Docker Swarm, there is little to check.
fn deploy_first(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    if sketch.objects.deployed.is_empty() { deploy(dice, sketch) } else { None }
}

/// A service that exists is put back on the first versions.
fn deploy(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let synced = sketch.objects.services.get(SYNC).filter(|synced| !synced.is_empty())?;
    let objects: Vec<String> =
        synced.iter().map(|it| noun_and_name(it)).map(|(noun, name)| format!("{noun}:{name}")).collect();
    let service = *dice.pick(SERVICES);
    sketch.objects.deployed.insert(service);
    Some(Step::shell(format!("deploy_in_swarm {service} {}", objects.join(" "))).about(service))
}

fn remove(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let service = sketch.objects.deployed.take(dice.pick(SERVICES))?;
    Some(Step::shell(format!("docker service rm {service}")).about(service))
}
