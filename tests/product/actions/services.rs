//! Creates services of every executor, and changes their grants.

use wardroom_api::CONFIG;

use super::{Action, ON_CHANGE, any_team, any_version, noun_and_name};
use crate::random_choices::Dice;
use crate::scenario::{Sketch, pick, team_of};
use crate::step::Step;
use crate::swarm::SYNC;

pub(super) const ACTIONS: &[(usize, Action)] = &[
    (20, create),
    (5, add_grant),
    (3, remove_grant),
    (5, change_grant),
    (2, restart),
    (1, scale),
    (2, roll_back),
    (3, remove),
    (3, read_logs),
];

const SERVICES_MAX: usize = 3;

/// `--secret source=...`, or with `-add` as `suffix` the option of an update.
pub(super) fn grant(dice: &Dice, sketch: &Sketch, service: &str, name: &str, suffix: &str) -> String {
    let (noun, short) = noun_and_name(name);
    let is_pinned = !name.starts_with(CONFIG) && dice.one_in(5);
    let pin = if is_pinned { format!("@{}", any_version(dice, sketch, name)) } else { String::new() };
    let mode = if dice.one_in(6) { ",mode=0440" } else { "" };
    let on_change = if service == SYNC { "auto" } else { dice.pick(ON_CHANGE) };
    format!(" --{noun}{suffix} source={short}{pin},on-change={on_change}{mode}")
}

/// The name, and the input that it needs if it is a template.
pub(super) fn with_input(sketch: &Sketch, name: String) -> Vec<String> {
    let input = sketch.objects.secrets[&name].input.clone();
    input.into_iter().filter(|input| sketch.objects.secrets.contains_key(input)).chain([name]).collect()
}

fn create(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    if sketch.objects.services.len() >= SERVICES_MAX {
        return None;
    }
    let template = sketch.secret(dice, |_, secret| secret.input.is_some()).filter(|_| dice.one_in(2));
    let granted = with_input(sketch, template.or_else(|| sketch.secret(dice, |_, _| true))?);
    // A service of another team is a share.
    let team = if dice.one_in(4) { any_team(dice) } else { team_of(&granted[0]) };
    let name = format!("{team}_app{}", sketch.number());
    let executor = match dice.below(6) {
        0 => "files",
        1 if sketch.powers.image.is_some() => "container",
        _ => "process",
    };
    let mut options = format!("--name {name} --replicas {}", dice.between(1, 3));
    if team == "a" && dice.one_in(2) {
        options += " --constraint node.labels.wardroom.team==a";
    }
    if dice.one_in(6) {
        options += " --update-order start-first";
    }
    for secret in &granted {
        options += &grant(dice, sketch, &name, secret, "");
    }
    let mut step = Step::new_service(executor, options).about(&name);
    step.names.extend(granted.iter().filter(|it| team_of(it) != team).cloned());
    sketch.objects.services.insert(name, granted);
    Some(step)
}

fn update(name: &str, options: &str) -> Step {
    Step::wardroom(format!("service update{options} {name}")).about(name).planned()
}

fn add_grant(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.service(dice)?;
    let has = sketch.objects.services[&name].clone();
    let mut added = with_input(sketch, sketch.secret(dice, |secret, _| !has.iter().any(|it| it == secret))?);
    added.retain(|secret| !has.contains(secret));
    let options: String = added.iter().map(|secret| grant(dice, sketch, &name, secret, "-add")).collect();
    sketch.objects.services.get_mut(&name)?.extend(added);
    Some(update(&name, &options))
}

fn remove_grant(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.service(dice)?;
    let grants = sketch.objects.services.get_mut(&name)?;
    let secret = pick(dice, grants.clone())?;
    grants.retain(|granted| *granted != secret);
    let (noun, short) = noun_and_name(&secret);
    Some(update(&name, &format!(" --{noun}-rm {short}")))
}

/// Grants the same secret with another `on-change`, mode or pinned version.
fn change_grant(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.service(dice)?;
    let secret = sketch.secret(dice, |secret, _| sketch.objects.services[&name].iter().any(|it| it == secret))?;
    let (noun, short) = noun_and_name(&secret);
    Some(update(&name, &format!(" --{noun}-rm {short}{}", grant(dice, sketch, &name, &secret, "-add"))))
}

fn restart(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    Some(update(&sketch.service(dice)?, " --force"))
}

fn scale(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    Some(update(&sketch.service(dice)?, &format!(" --replicas {}", dice.below(4))))
}

fn roll_back(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.service(dice)?;
    Some(Step::wardroom(format!("service rollback {name}")).about(&name).planned())
}

fn remove(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.service(dice)?;
    sketch.objects.services.remove(&name);
    Some(Step::wardroom(format!("service rm {name}")).about(&name))
}

/// The programs print all their files.
fn read_logs(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    Some(Step::wardroom(format!("service logs {}", sketch.service(dice)?)))
}
