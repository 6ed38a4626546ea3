//! Starts and stops the host programs of files services, which `units.sh` describes.

use super::services::{new_service, plain_grant};
use super::{Action, credentials, faults, rotations, secrets, services};
use crate::random_choices::Dice;
use crate::scenario::{Sketch, pick};
use crate::step::Step;
use crate::values::is_login;

pub(super) const ACTIONS: &[(usize, Action)] =
    &[(4, create_service), (60, start_first), (2, start), (5, restart), (2, stop), (1, stray_cat)];

/// Additional actions for the seeds that concentrate on host programs.
pub(super) const FOR_HOSTS: &[(usize, Action)] = &[
    (300, credentials::create_key),
    (300, create_service),
    (600, start_first),
    (10, start),
    (45, restart),
    (15, stop),
    (10, stray_cat),
    (110, rotations::rotate),
    (40, services::restart),
    (45, faults::drain),
    (8, services::remove),
    (6, secrets::revoke_version),
    (10, credentials::copy_key),
    (60, faults::heal),
];

const KINDS: &[&str] = &["once", "exports", "rereads", "forks", "crashes"];

/// Gives a key or a login to a files service on two machines.
pub(super) fn create_service(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    if sketch.objects.services.iter().any(|(name, granted)| name.starts_with("x_host") && !granted.is_empty()) {
        return None;
    }
    let secret =
        sketch.secret(dice, |name, secret| is_login(name) || (secret.has_retire_hook && secret.input.is_none()))?;
    let name = format!("x_host{}", sketch.number());
    let on_change = *dice.pick(&["auto", "auto", "swap", "restart"]);
    let step = new_service("files", &name, 2, "", vec![plain_grant(&secret, on_change)]);
    sketch.files_services.insert(name.clone());
    sketch.objects.services.insert(name, vec![secret]);
    Some(step)
}

fn files_service(dice: &Dice, sketch: &Sketch) -> Option<String> {
    pick(dice, sketch.objects.services.keys().filter(|name| sketch.files_services.contains(*name))).cloned()
}

/// Starts a program for a service that has none.
fn start_first(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let service = files_service(dice, sketch)?;
    sketch.units.iter().all(|(other, _)| *other != service).then(|| start_for(dice, sketch, service))
}

fn start(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let service = files_service(dice, sketch)?;
    Some(start_for(dice, sketch, service))
}

fn start_for(dice: &Dice, sketch: &mut Sketch, service: String) -> Step {
    let kind = *dice.pick(KINDS);
    let step = restart_unit(dice, &service, kind);
    sketch.units.insert((service, kind));
    step
}

fn restart(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let (service, kind) = pick(dice, &sketch.units)?;
    Some(restart_unit(dice, service, kind))
}

/// Prefers the node that gets drained.
fn restart_unit(dice: &Dice, service: &str, kind: &str) -> Step {
    Step::shell(format!("restart_unit {service} {kind} {}", dice.pick(&["n2", "n2", "n2", "n3"])))
}

fn stop(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let unit = pick(dice, &sketch.units)?.clone();
    let (service, kind) = sketch.units.take(&unit)?;
    Some(Step::shell(format!("stop_units '*.{service}.{kind}'")))
}

fn stray_cat(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    Some(Step::shell(format!("stray_cat {}", files_service(dice, sketch)?)))
}
