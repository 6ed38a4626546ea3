//! What users and faults do. Each file has a list `ACTIONS` with how often each is drawn; a new file goes into [`ALL`].
#![expect(clippy::unnecessary_wraps, reason = "all actions have one type")]

mod backups;
pub(crate) mod credentials;
pub(crate) mod faults;
mod imports;
mod jobs;
mod rotations;
mod secrets;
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
    imports::ACTIONS,
    jobs::ACTIONS,
    teams::ACTIONS,
    credentials::ACTIONS,
    faults::ACTIONS,
    backups::ACTIONS,
];

const ON_CHANGE: &[&str] = &["auto", "auto", "swap", "restart", "signal:HUP"];

pub(crate) fn draw(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    // No other step would do anything.
    if !sketch.takes_commands() {
        return if dice.one_in(4) { faults::fail(dice, sketch) } else { faults::heal(dice, sketch) };
    }
    let more = match sketch.focus {
        Focus::Everything => &[],
        Focus::Keys => credentials::OF_KEYS,
        Focus::Imports => credentials::OF_IMPORTS,
        Focus::Logins => credentials::OF_LOGINS,
    };
    let lists = ALL.iter().copied().chain([more]).chain(sketch.has_swarm.then_some(swarms::ACTIONS));
    let lots = lists.flatten().flat_map(|(weight, action)| std::iter::repeat_n(*action, *weight));
    dice.pick(&lots.collect::<Vec<_>>())(dice, sketch)
}

/// `x` is no team.
fn any_team(dice: &Dice) -> &'static str {
    dice.pick::<&str>(&["x", "x", "a", "a", "b"])
}

/// `("config", "x_conf")` for `config/x_conf`.
fn noun_and_name(name: &str) -> (&'static str, &str) {
    name.strip_prefix(CONFIG).map_or(("secret", name), |name| ("config", name))
}

fn is_secret(name: &str, _: &SketchedSecret) -> bool {
    !name.starts_with(CONFIG)
}

fn is_plain_secret(name: &str, secret: &SketchedSecret) -> bool {
    is_secret(name, secret) && secret.input.is_none()
}

/// A new value for a secret or config that inserts this input, or none.
fn next_text(sketch: &mut Sketch, name: &str, input: Option<&str>) -> String {
    let own = if name.starts_with(CONFIG) { format!("setting{}", sketch.number()) } else { sketch.new_value() };
    match input {
        Some(input) => format!("{own}/{{{{secret \"{input}\"}}}}"),
        None => own,
    }
}

/// The number of one of a secret's versions.
fn any_version(dice: &Dice, sketch: &Sketch, name: &str) -> u32 {
    u32::try_from(dice.index(sketch.objects.secrets[name].values.len())).unwrap() + 1
}
