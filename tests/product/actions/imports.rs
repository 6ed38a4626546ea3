//! Takes values from files: stacks and `.env` files.

use super::services::replicas;
use super::{Action, ON_CHANGE, any_team, next_text};
use crate::model::{secret_object, service_object};
use crate::random_choices::Dice;
use crate::scenario::{Sketch, SketchedSecret};
use crate::step::{Effect, Granted, Step};

pub(super) const ACTIONS: &[(usize, Action)] = &[(5, deploy), (1, remove_stack), (3, import)];

/// A new value, or one that the file had before.
fn value_in_file(dice: &Dice, sketch: &mut Sketch, name: &str) -> String {
    let new = sketch.new_value();
    let values = &mut sketch.objects.secrets.entry(name.to_owned()).or_default().values;
    if !values.is_empty() && dice.one_in(2) {
        return dice.pick(values).clone();
    }
    values.push(new.clone());
    new
}

/// The effect of granting the stack's secret `x_TARGET` to the stack's service.
fn stack_grant(target: &str, on_change: &'static str) -> Effect {
    let (secret, target) = (format!("x_{target}"), target.to_owned());
    Effect::Grant("x_web".to_owned(), Granted { secret, target, pinned: 0, on_change, is_for_group: false })
}

pub(super) fn deploy(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let value = value_in_file(dice, sketch, "x_db");
    let on_change = *dice.pick(ON_CHANGE);
    let mut step = Step::wardroom("stack deploy -c stack.yml --detach=false x").about("x_web").planned();
    step.effects = vec![Effect::Remove(service_object("x_web")), replicas("x_web", 2), stack_grant("db", on_change)];
    let mut file = format!("stack_file {on_change} {value}");
    if dice.one_in(2) {
        let template = next_text(sketch, "x_url", Some("db"));
        file = format!("{file} '{template}'");
        step = step.importing("x_url", template).with_effect(stack_grant("url", "auto"));
    }
    sketch.objects.services.insert("x_web".to_owned(), vec!["x_db".to_owned()]);
    Some(step.after(&file).importing("x_db", value))
}

fn remove_stack(_: &Dice, sketch: &mut Sketch) -> Option<Step> {
    sketch.objects.services.remove("x_web")?;
    sketch.objects.secrets.remove("x_db");
    // The command makes several changes, and may be refused after some of them. As a shell line, it is exempt from the
    // check that a refused command changes nothing.
    let mut step = Step::shell("w stack rm x").about("x_web").about("x_db").about("x_url");
    step.effects = [service_object("x_web"), secret_object("x_db"), secret_object("x_url")].map(Effect::Remove).into();
    Some(step)
}

pub(super) fn import(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let existing = sketch.secret(dice, |name, _: &SketchedSecret| name.contains(".KEY"));
    let name = existing.unwrap_or_else(|| format!("{}.KEY", any_team(dice)));
    let value = value_in_file(dice, sketch, &name);
    let step = Step::wardroom(format!("env import {} app.env", &name[..1])).confirmed();
    Some(step.after(&format!("echo KEY={value} >app.env")).importing(&name, value))
}
