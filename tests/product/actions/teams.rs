//! Lets people come and go, and changes what their teams own.

use super::Action;
use crate::random_choices::Dice;
use crate::scenario::Sketch;
use crate::step::Step;

pub(super) const ACTIONS: &[(usize, Action)] =
    &[(2, add_person), (2, remove_person), (1, move_person), (1, change_team)];

/// They type nothing, so `ann` and `bob` stay to do that.
const GUESTS: &[&str] = &["dana", "emil"];
const TEAMS: &[&str] = &["a", "b"];

fn add_person(dice: &Dice, _: &mut Sketch) -> Option<Step> {
    let (name, team) = (dice.pick(GUESTS), dice.pick(TEAMS));
    let step = Step::wardroom(format!("operator add {name} --role operator --team {team} --out {name}.pem"));
    Some(step.after(&format!("rm -f {name}.pem")))
}

fn remove_person(dice: &Dice, _: &mut Sketch) -> Option<Step> {
    Some(Step::wardroom(format!("operator rm {}", dice.pick(GUESTS))))
}

fn move_person(dice: &Dice, _: &mut Sketch) -> Option<Step> {
    Some(Step::wardroom(format!("operator update {} --team {}", dice.pick(GUESTS), dice.pick(TEAMS))))
}

fn change_team(dice: &Dice, _: &mut Sketch) -> Option<Step> {
    Some(Step::wardroom(format!("team update b --{} 'x_pw*'", dice.pick(&["add", "rm"]))))
}
