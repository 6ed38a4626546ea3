//! Adds, moves and removes team members, and changes what their teams own.

use super::Action;
use crate::random_choices::Dice;
use crate::scenario::Sketch;
use crate::step::{Effect, Step};

pub(super) const ACTIONS: &[(usize, Action)] =
    &[(2, add_person), (2, remove_person), (1, move_person), (1, change_team)];

/// The members that are added and removed. They run no commands; `ann` and `bob` do that, and are never removed.
const GUESTS: &[&str] = &["dana", "emil"];
const TEAMS: &[&str] = &["a", "b"];

fn member_of(name: &str, team: &str) -> Effect {
    Effect::Set(format!("operator {name}"), "team", Some(team.to_owned()))
}

fn add_person(dice: &Dice, _: &mut Sketch) -> Option<Step> {
    let (name, team) = (dice.pick(GUESTS), dice.pick(TEAMS));
    let step = Step::wardroom(format!("operator add {name} --role operator --team {team} --out {name}.pem"));
    Some(step.after(&format!("rm -f {name}.pem")).with_effect(member_of(name, team)))
}

fn remove_person(dice: &Dice, _: &mut Sketch) -> Option<Step> {
    let name = dice.pick(GUESTS);
    Some(Step::wardroom(format!("operator rm {name}")).with_effect(Effect::Remove(format!("operator {name}"))))
}

fn move_person(dice: &Dice, _: &mut Sketch) -> Option<Step> {
    let (name, team) = (dice.pick(GUESTS), dice.pick(TEAMS));
    Some(Step::wardroom(format!("operator update {name} --team {team}")).with_effect(member_of(name, team)))
}

fn change_team(dice: &Dice, _: &mut Sketch) -> Option<Step> {
    let adds = dice.one_in(2);
    let step = Step::wardroom(format!("team update b --{} 'x_pw*'", if adds { "add" } else { "rm" }));
    let ownership = adds.then(|| "owned".to_owned());
    Some(step.with_effect(Effect::Set("team b".to_owned(), "x_pw*", ownership)))
}
