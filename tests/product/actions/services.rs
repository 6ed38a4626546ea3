//! Creates services of every executor, and changes their grants.

use wardroom_api::CONFIG;

use super::{Action, ON_CHANGE, any_team, any_version, noun_and_name};
use crate::model::service_object;
use crate::random_choices::Dice;
use crate::scenario::{Sketch, pick, team_of};
use crate::step::{Effect, Granted, Step};
use crate::swarm::SYNC;
use crate::values::BAD;

pub(super) const ACTIONS: &[(usize, Action)] = &[
    (20, create),
    (5, add_grant),
    (3, remove_grant),
    (5, change_grant),
    (2, restart),
    (2, break_program),
    (25, repair_program),
    (1, scale),
    (2, roll_back),
    (3, remove),
    (3, read_logs),
];

const SERVICES_MAX: usize = 3;

fn grant(dice: &Dice, sketch: &Sketch, service: &str, name: &str) -> Granted {
    let is_pinned = !name.starts_with(CONFIG) && dice.one_in(5);
    Granted {
        pinned: if is_pinned { any_version(dice, sketch, name) } else { 0 },
        is_for_group: dice.one_in(6),
        ..plain_grant(name, if service == SYNC { "auto" } else { dice.pick::<&str>(ON_CHANGE) })
    }
}

pub(crate) fn plain_grant(name: &str, on_change: &'static str) -> Granted {
    let target = noun_and_name(name).1.to_owned();
    Granted { secret: name.to_owned(), target, pinned: 0, on_change, is_for_group: false }
}

pub(super) fn grants(dice: &Dice, sketch: &Sketch, service: &str, names: &[String]) -> Vec<Granted> {
    names.iter().map(|name| grant(dice, sketch, service, name)).collect()
}

/// The option for a grant, such as `--secret source=...`. For an update, `suffix` is `-add`.
fn option(grant: &Granted, suffix: &str) -> String {
    let (noun, short) = noun_and_name(&grant.secret);
    let pin = if grant.pinned > 0 { format!("@{}", grant.pinned) } else { String::new() };
    let mode = if grant.is_for_group { ",mode=0440" } else { "" };
    format!(" --{noun}{suffix} source={short}{pin},on-change={}{mode}", grant.on_change)
}

pub(super) fn replicas(service: &str, count: u64) -> Effect {
    Effect::Set(service_object(service), "replicas", Some(count.to_string()))
}

/// A step that creates a service. `more` contains further options, each after a space.
pub(crate) fn new_service(executor: &'static str, name: &str, count: u64, more: &str, grants: Vec<Granted>) -> Step {
    let granting: String = grants.iter().map(|grant| option(grant, "")).collect();
    let mut step = Step::new_service(executor, format!("--name {name} --replicas {count}{more}{granting}")).about(name);
    // A secret of another team is shared, which no member may do.
    let secrets = grants.iter().map(|grant| grant.secret.clone());
    step.names.extend(secrets.filter(|secret| team_of(secret) != team_of(name)));
    step.effects.extend(grants.into_iter().map(|grant| Effect::Grant(name.to_owned(), grant)));
    step.with_effect(replicas(name, count))
}

/// Takes a grant away, adds others, or both.
pub(crate) fn regrant(name: &str, removed: Option<&str>, added: Vec<Granted>) -> Step {
    let mut options = String::new();
    let mut effects = Vec::new();
    if let Some(secret) = removed {
        let (noun, short) = noun_and_name(secret);
        options = format!(" --{noun}-rm {short}");
        effects.push(Effect::Ungrant(name.to_owned(), secret.to_owned()));
    }
    for grant in added {
        options += &option(&grant, "-add");
        effects.push(Effect::Grant(name.to_owned(), grant));
    }
    effects.into_iter().fold(update(name, &options), Step::with_effect)
}

/// The secrets that a service needs in order to use `name`: the input of its template if that exists, then `name`.
fn with_input(sketch: &Sketch, name: String) -> Vec<String> {
    match &sketch.objects.secrets[&name].input {
        Some(input) if sketch.objects.secrets.contains_key(input) => vec![input.clone(), name],
        _ => vec![name],
    }
}

/// Picks the secrets of a new service. If a template exists, it is chosen at least half of the time.
pub(super) fn pick_secrets(dice: &Dice, sketch: &Sketch) -> Option<Vec<String>> {
    let name = match sketch.secret(dice, |_, secret| secret.input.is_some()) {
        Some(template) if dice.one_in(2) => template,
        _ => sketch.secret(dice, |_, _| true)?,
    };
    Some(with_input(sketch, name))
}

fn create(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    if sketch.objects.services.len() >= SERVICES_MAX {
        return None;
    }
    let granted = pick_secrets(dice, sketch)?;
    // Granting a secret to a service of another team shares it with that team.
    let team = if dice.one_in(4) { any_team(dice) } else { team_of(&granted[0]) };
    let name = format!("{team}_app{}", sketch.number());
    let executor = match dice.below(6) {
        0 => "files",
        1 if sketch.capabilities.image.is_some() => "container",
        _ => "process",
    };
    if executor == "files" {
        sketch.files_services.insert(name.clone());
    }
    let mut options = String::new();
    if team == "a" && dice.one_in(2) {
        options += " --constraint node.labels.wardroom.team==a";
    }
    if dice.one_in(6) {
        options += " --update-order start-first";
    }
    let step = new_service(executor, &name, dice.between(1, 3), &options, grants(dice, sketch, &name, &granted));
    sketch.objects.services.insert(name, granted);
    Some(step)
}

/// Creates a service whose program survives rotations and restarts of its daemon, and reads its file at any time.
pub(super) fn create_long_lived(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    sketch.capabilities.image?;
    if sketch.objects.services.keys().any(|name| name.starts_with("x_old")) {
        return None;
    }
    let secret = sketch.secret(dice, |_, secret| secret.has_retire_hook && secret.input.is_none())?;
    let name = format!("x_old{}", sketch.number());
    let step = new_service("container", &name, 1, "", vec![plain_grant(&secret, "swap")]);
    sketch.objects.services.insert(name, vec![secret]);
    Some(step)
}

fn update(name: &str, options: &str) -> Step {
    Step::wardroom(format!("service update{options} {name}")).about(name).planned()
}

fn add_grant(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.service(dice)?;
    let granted = sketch.objects.services[&name].clone();
    let secret = sketch.secret(dice, |candidate, _| !granted.iter().any(|secret| secret == candidate))?;
    let mut added = with_input(sketch, secret);
    added.retain(|secret| !granted.contains(secret));
    let step = regrant(&name, None, grants(dice, sketch, &name, &added));
    sketch.objects.services.get_mut(&name)?.extend(added);
    Some(step)
}

fn remove_grant(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.service(dice)?;
    let grants = sketch.objects.services.get_mut(&name)?;
    let secret = pick(dice, grants.clone())?;
    grants.retain(|granted| *granted != secret);
    Some(regrant(&name, Some(&secret), Vec::new()))
}

/// Grants the same secret with another `on-change`, mode or pinned version.
fn change_grant(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.service(dice)?;
    let granted = &sketch.objects.services[&name];
    let secret = sketch.secret(dice, |candidate, _| granted.iter().any(|secret| secret == candidate))?;
    Some(regrant(&name, Some(&secret), vec![grant(dice, sketch, &name, &secret)]))
}

pub(super) fn restart(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.service(dice)?;
    Some(update(&name, " --force").with_effect(Effect::Restart(name)))
}

/// Makes the program of a service exit whenever it starts.
fn break_program(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.service(dice)?;
    if name == SYNC {
        return None;
    }
    let effect = Effect::Set(service_object(&name), "FAIL", Some(BAD.to_owned()));
    sketch.objects.broken.insert(name.clone());
    Some(update(&name, &format!(" --env-add FAIL={BAD}")).with_effect(effect))
}

fn repair_program(_: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.objects.broken.pop_first()?;
    Some(update(&name, " --env-rm FAIL").with_effect(Effect::Set(service_object(&name), "FAIL", None)))
}

fn scale(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let (name, count) = (sketch.service(dice)?, dice.below(4));
    Some(update(&name, &format!(" --replicas {count}")).with_effect(replicas(&name, count)))
}

fn roll_back(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.service(dice)?;
    Some(Step::wardroom(format!("service rollback {name}")).about(&name).planned().with_effect(Effect::RollBack(name)))
}

pub(super) fn remove(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.service(dice)?;
    sketch.objects.services.remove(&name);
    Some(Step::wardroom(format!("service rm {name}")).about(&name).with_effect(Effect::Remove(service_object(&name))))
}

/// Reads the logs of a service. The programs print all their files, so this tests that logs reveal no value.
fn read_logs(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    Some(Step::wardroom(format!("service logs {}", sketch.service(dice)?)))
}
