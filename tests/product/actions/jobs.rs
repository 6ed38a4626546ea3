//! Gives secrets to programs that are no services: `run` and `render`, by the admin or with the token of a runner.

use super::{Action, any_team, is_plain_secret};
use crate::random_choices::Dice;
use crate::scenario::Sketch;
use crate::step::{Effect, Step};

pub(super) const ACTIONS: &[(usize, Action)] =
    &[(4, run), (2, end), (2, render), (1, render_and_watch), (2, write_off), (2, add_or_remove_runner)];

fn run(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.secret(dice, is_plain_secret)?;
    let user = if sketch.objects.has_runner && !dice.one_in(3) { "cid" } else { "admin" };
    let on_change = dice.pick(&["restart", "signal:HUP"]);
    let number = dice.between(1, 3);
    Some(Step::shell(format!("job {number} {user} run --secret {name} --on-change {on_change} -- sh -c \"$PROGRAM\"")))
}

fn end(dice: &Dice, _: &mut Sketch) -> Option<Step> {
    Some(Step::shell(format!("end_job {} {}", dice.pick(&["TERM", "KILL"]), dice.between(1, 3))))
}

fn template(name: &str, file: &str) -> String {
    format!("printf %s '{{{{secret \"{name}\"}}}}' >{file}.tmpl")
}

pub(super) fn render(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.secret(dice, is_plain_secret)?;
    let file = dice.pick(&["app.conf", "db.conf"]);
    Some(Step::shell(format!("w render {file}.tmpl:$MEMORY/n1/rendered/{file}")).after(&template(&name, file)))
}

pub(super) fn render_and_watch(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.secret(dice, is_plain_secret)?;
    let command = if dice.one_in(2) { ":$RELOAD" } else { "" };
    let line = format!("job 1 admin render --watch \"job1.tmpl:$MEMORY/n1/rendered/job1{command}\"");
    Some(Step::shell(line).after(&format!("end_job TERM 1; {}", template(&name, "job1"))))
}

/// Erases a secret's rendered files and writes their copies off. Without `--node`, that also writes off its other
/// unconfirmed copies, and withdrawals that keep failing.
fn write_off(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.secret(dice, is_plain_secret)?;
    let line = format!("erase_rendered {name}{}", if dice.one_in(3) { "" } else { " --node n1" });
    Some(Step::shell(line).with_effect(Effect::WriteOff(name)))
}

fn add_or_remove_runner(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    sketch.objects.has_runner = !sketch.objects.has_runner;
    if sketch.objects.has_runner {
        let step = Step::shell(format!("add_runner cid --secret 'x*' --secret '{}_*'", any_team(dice)));
        return Some(step.with_effect(Effect::Set("operator cid".to_owned(), "team", Some(String::new()))));
    }
    Some(Step::shell("w operator rm cid").with_effect(Effect::Remove("operator cid".to_owned())))
}
