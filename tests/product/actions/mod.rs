//! Draws what users and faults do. Each file has a list `ACTIONS` of its actions with their weights. Add the list of a
//! new file to [`ALL`].
#![expect(clippy::unnecessary_wraps, reason = "all actions have one type")]

mod backups;
pub(crate) mod credentials;
pub(crate) mod faults;
mod hosts;
mod imports;
mod jobs;
mod rotations;
pub(crate) mod secrets;
pub(crate) mod services;
mod swarms;
mod teams;

use wardroom_api::CONFIG;

use crate::random_choices::Dice;
use crate::scenario::{Focus, Sketch, SketchedSecret};
use crate::step::Step;

/// Returns a step and notes its effect in the sketch, or `None` if there is nothing to act on.
type Action = fn(&Dice, &mut Sketch) -> Option<Step>;

const ALL: &[&[(usize, Action)]] = &[
    secrets::ACTIONS,
    rotations::ACTIONS,
    services::ACTIONS,
    hosts::ACTIONS,
    imports::ACTIONS,
    jobs::ACTIONS,
    teams::ACTIONS,
    credentials::ACTIONS,
    faults::ACTIONS,
    backups::ACTIONS,
];

const ON_CHANGE: &[&str] = &["auto", "auto", "swap", "restart", "signal:HUP"];

pub(crate) fn draw(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    // Without a working manager, only a fault or a repair can have an effect.
    if !sketch.takes_commands() {
        return if dice.one_in(4) { faults::fail(dice, sketch) } else { faults::heal(dice, sketch) };
    }
    let focused = match sketch.focus {
        Focus::Everything => &[],
        Focus::Keys => credentials::FOR_KEYS,
        Focus::Imports => credentials::FOR_IMPORTS,
        Focus::Logins => credentials::FOR_LOGINS,
        Focus::Hosts => hosts::FOR_HOSTS,
    };
    let mut actions = ALL.concat();
    actions.extend_from_slice(focused);
    if sketch.has_swarm {
        actions.extend_from_slice(swarms::ACTIONS);
    }
    let weighted: Vec<Action> =
        actions.into_iter().flat_map(|(weight, action)| std::iter::repeat_n(action, weight)).collect();
    let action = dice.pick(&weighted);
    action(dice, sketch)
}

/// Picks the first letter of a new name: the team `a` or `b`, or `x` for no team.
fn any_team(dice: &Dice) -> &'static str {
    dice.pick::<&str>(&["x", "x", "a", "a", "b"])
}

/// Splits a name of the API into the command line's noun and name, such as `("config", "x_conf")` for `config/x_conf`.
fn noun_and_name(name: &str) -> (&'static str, &str) {
    match name.strip_prefix(CONFIG) {
        Some(config) => ("config", config),
        None => ("secret", name),
    }
}

fn is_secret(name: &str, _: &SketchedSecret) -> bool {
    !name.starts_with(CONFIG)
}

fn is_plain_secret(name: &str, secret: &SketchedSecret) -> bool {
    is_secret(name, secret) && secret.input.is_none()
}

/// A new value for a secret or config. With an `input`, it is a template that inserts that secret.
fn next_text(sketch: &mut Sketch, name: &str, input: Option<&str>) -> String {
    let unique = if name.starts_with(CONFIG) { format!("setting{}", sketch.number()) } else { sketch.new_value() };
    match input {
        Some(input) => format!("{unique}/{{{{secret \"{input}\"}}}}"),
        None => unique,
    }
}

/// The number of one of a secret's versions.
fn any_version(dice: &Dice, sketch: &Sketch, name: &str) -> u32 {
    u32::try_from(dice.index(sketch.objects.secrets[name].values.len())).unwrap() + 1
}
