//! Gives secrets and configs new values, or earlier ones, and has their old values retired.

use super::{Action, any_version, is_secret, next_text, noun_and_name};
use crate::random_choices::Dice;
use crate::scenario::Sketch;
use crate::step::{Erases, Offer, Step};

pub(super) const ACTIONS: &[(usize, Action)] = &[(16, rotate), (7, roll_back), (1, cancel), (8, set_retire_hook)];

fn rotate(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.secret(dice, |_, _| true)?;
    let known = sketch.objects.secrets[&name].clone();
    let text = if dice.one_in(10) {
        dice.pick(&known.values).clone()
    } else {
        next_text(sketch, &name, known.input.as_deref())
    };
    sketch.objects.secrets.get_mut(&name)?.values.push(text.clone());
    let erases_old = is_secret(&name, &known) && dice.one_in(3);
    let option = match erases_old {
        true => " --erase-old",
        false if dice.one_in(6) => " --detach",
        false => "",
    };
    let (noun, short) = noun_and_name(&name);
    let step = if known.follows_source {
        let step = Step::wardroom(format!("secret rotate {name}{option}"));
        step.after(&format!("printf %s {text} >source/{name}")).offering(&name, Offer::Text(text))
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

/// The cancellation may come too late, so the line has no exit code to check.
fn cancel(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.secret(dice, |name, secret| is_secret(name, secret) && !secret.follows_source)?;
    let input = sketch.objects.secrets[&name].input.clone();
    let text = next_text(sketch, &name, input.as_deref());
    sketch.objects.secrets.get_mut(&name)?.values.push(text.clone());
    let line = format!("w secret rotate {name} - --yes --detach && w rotation cancel {name}");
    Some(Step::shell(line).with_value(&name, &text))
}

fn set_retire_hook(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.secret(dice, is_secret)?;
    let option = if dice.one_in(8) { "--retire-off" } else { "--retire-hook retire" };
    Some(Step::wardroom(format!("secret update {option} {name}")).about(&name))
}
