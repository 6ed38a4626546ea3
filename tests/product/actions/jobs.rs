//! Gives secrets to programs that are no services: `run` and `render`, by the admin or with the token of a runner.

use super::{Action, any_team, is_plain_secret};
use crate::random_choices::Dice;
use crate::scenario::Sketch;
use crate::step::Step;

pub(super) const ACTIONS: &[(usize, Action)] =
    &[(4, run), (2, end), (2, render), (1, render_and_watch), (1, erase_rendered), (2, add_or_remove_runner)];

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

fn render(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.secret(dice, is_plain_secret)?;
    let file = dice.pick(&["app.conf", "db.conf"]);
    Some(Step::shell(format!("w render {file}.tmpl:$MEMORY/n1/rendered/{file}")).after(&template(&name, file)))
}

fn render_and_watch(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.secret(dice, is_plain_secret)?;
    let line = "job 1 admin render --watch job1.tmpl:$MEMORY/n1/rendered/job1";
    Some(Step::shell(line).after(&format!("end_job TERM 1; {}", template(&name, "job1"))))
}

fn erase_rendered(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    Some(Step::shell(format!("erase_rendered {}", sketch.secret(dice, is_plain_secret)?)))
}

fn add_or_remove_runner(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    sketch.objects.has_runner = !sketch.objects.has_runner;
    if sketch.objects.has_runner {
        return Some(Step::shell(format!("add_runner cid --secret 'x*' --secret '{}_*'", any_team(dice))));
    }
    Some(Step::shell("w operator rm cid"))
}
