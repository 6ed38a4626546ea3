//! Gives secrets and configs new values, or earlier ones, and has their old values retired.

use super::credentials::{RETIRE, has_retire_hook};
use super::{Action, any_version, is_plain_secret, is_secret, next_text, noun_and_name};
use crate::random_choices::Dice;
use crate::scenario::Sketch;
use crate::step::{Effect, Erases, Offer, Step};
use crate::values::{BAD, is_login};

pub(super) const ACTIONS: &[(usize, Action)] = &[(16, rotate), (7, roll_back), (1, cancel), (8, set_retire_hook)];

pub(super) fn rotate(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.secret(dice, |_, _| true)?;
    let sketched = sketch.objects.secrets[&name].clone();
    let is_plain = is_plain_secret(&name, &sketched);
    let text = match dice.below(12) {
        0 => dice.pick(&sketched.values).clone(),
        1 if is_plain => sketched.values.last()?.clone(),
        2 if is_plain => sketch.new_value() + BAD,
        _ => next_text(sketch, &name, sketched.input.as_deref()),
    };
    sketch.objects.secrets.get_mut(&name)?.values.push(text.clone());
    let erases_old = is_secret(&name, &sketched) && dice.one_in(3);
    let option = match erases_old {
        true => " --erase-old",
        false if dice.one_in(6) => " --detach",
        false => "",
    };
    let (noun, short) = noun_and_name(&name);
    let step = if is_login(&name) {
        Step::wardroom(format!("secret rotate {name}{option}")).offering(&name, Offer::Login)
    } else if sketched.follows_source {
        let step = Step::wardroom(format!("secret rotate {name}{option}"));
        step.after(&format!("printf %s {text} >source/{name}")).offering(&name, Offer::Text(text))
    } else if is_plain && dice.one_in(if sketched.values.contains(&text) { 2 } else { 6 }) {
        let trims = dice.one_in(3);
        let trim = if trims { " --trim" } else { "" };
        Step::wardroom(format!("secret rotate {name} -{trim}{option}")).with_line(&name, &text, trims)
    } else {
        Step::wardroom(format!("{noun} rotate {short} -{option}")).with_value(&name, &text)
    };
    Some(if erases_old { step.confirmed().erasing(Erases::Current) } else { step.confirmed() })
}

fn roll_back(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.secret(dice, |_, secret| secret.values.len() > 1 && !secret.follows_source)?;
    let to = any_version(dice, sketch, &name);
    let values = &mut sketch.objects.secrets.get_mut(&name)?.values;
    values.push(values[to as usize - 1].clone());
    let (noun, short) = noun_and_name(&name);
    let step = Step::wardroom(format!("{noun} rollback --to {to} {short}"));
    Some(step.offering(&name, Offer::SameAsVersion(to)).confirmed())
}

/// Starts a rotation and cancels it. The cancellation may come too late, so the exit code is not checked.
fn cancel(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.secret(dice, |name, secret| is_secret(name, secret) && !secret.follows_source)?;
    let input = sketch.objects.secrets[&name].input.clone();
    let text = next_text(sketch, &name, input.as_deref());
    sketch.objects.secrets.get_mut(&name)?.values.push(text.clone());
    let cancel = format!("--yes --detach && w rotation cancel {name}");
    let mut step = if is_login(&name) {
        Step::shell(format!("w secret rotate {name} {cancel}")).offering(&name, Offer::Login)
    } else {
        Step::shell(format!("w secret rotate {name} - {cancel}")).with_value(&name, &text)
    };
    step.effects = vec![Effect::CancelledValue(name)];
    Some(step)
}

pub(super) fn set_retire_hook(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let turns_on = !dice.one_in(12);
    let name = sketch.secret(dice, |name, secret| {
        is_secret(name, secret) && !is_login(name) && secret.has_retire_hook != turns_on
    })?;
    sketch.objects.secrets.get_mut(&name)?.has_retire_hook = turns_on;
    let option = if turns_on { RETIRE } else { "--retire-off" };
    let step = Step::wardroom(format!("secret update {option} {name}")).about(&name);
    Some(step.with_effect(has_retire_hook(&name, turns_on)).by_admin())
}
