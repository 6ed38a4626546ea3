//! Creates keys with a retire hook and logins of the database, and takes their servers down. The other actions prefer
//! these secrets.

use super::{Action, any_team, faults, imports, jobs, rotations, secrets, services};
use crate::model::secret_object;
use crate::random_choices::Dice;
use crate::scenario::{Sketch, SketchedSecret};
use crate::step::{Effect, Offer, Step};
use crate::values::is_login;

pub(super) const ACTIONS: &[(usize, Action)] =
    &[(2, create_key), (4, create_login), (1, stop_provider), (1, stop_database), (20, repair), (2, read_again)];

/// Additional actions for the seeds that concentrate on keys.
pub(super) const FOR_KEYS: &[(usize, Action)] = &[
    (100, create_key),
    (60, rotations::rotate),
    (100, services::create_long_lived),
    (40, faults::restart_daemon),
    (8, jobs::render),
    (8, jobs::render_and_watch),
    (4, stop_provider),
    (50, repair),
];

/// Additional actions for the seeds that concentrate on keys from files.
pub(super) const FOR_IMPORTS: &[(usize, Action)] = &[
    (25, imports::deploy),
    (40, imports::import),
    (50, rotations::set_retire_hook),
    (10, rotations::rotate),
    (8, jobs::render),
    (3, stop_provider),
    (30, repair),
];

/// Additional actions for the seeds that concentrate on logins.
pub(super) const FOR_LOGINS: &[(usize, Action)] = &[
    (150, create_login),
    (30, rotations::rotate),
    (8, services::restart),
    (5, secrets::revoke),
    (5, secrets::revoke_version),
    (8, stop_database),
    (100, revoke_during_outage),
    (20, repair),
];

fn create_key(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    if sketch.objects.secrets.values().any(|secret| secret.has_retire_hook) {
        return None;
    }
    let name = format!("{}_pw{}", any_team(dice), sketch.number());
    let text = secrets::add(sketch, &name, SketchedSecret { has_retire_hook: true, ..SketchedSecret::default() })?;
    let step = Step::wardroom(format!("secret create --retire-hook retire {name} -")).with_value(&name, &text);
    Some(step.with_effect(has_retire_hook(&name, true)).by_admin())
}

pub(crate) fn has_retire_hook(name: &str, has_hook: bool) -> Effect {
    let hook = has_hook.then(|| "retire".to_owned());
    Effect::Set(secret_object(name), "retire hook", hook)
}

fn create_login(_: &Dice, sketch: &mut Sketch) -> Option<Step> {
    if !sketch.has_database || sketch.is_database_down || sketch.objects.secrets.keys().any(|name| is_login(name)) {
        return None;
    }
    let name = format!("x_login{}", sketch.number());
    secrets::add(sketch, &name, SketchedSecret::default())?;
    let step = Step::wardroom(format!("secret create {name} --from 'pg:{name}#url' --max-age 30d"));
    Some(step.after(&format!("new_role {name}")).offering(&name, Offer::Login))
}

/// The retire hook and the source's program fail from now on.
fn stop_provider(_: &Dice, sketch: &mut Sketch) -> Option<Step> {
    if sketch.is_provider_down || !sketch.objects.secrets.values().any(|secret| secret.has_retire_hook) {
        return None;
    }
    sketch.is_provider_down = true;
    Some(Step::shell("stop_provider"))
}

fn stop_database(_: &Dice, sketch: &mut Sketch) -> Option<Step> {
    if sketch.is_database_down || !sketch.objects.secrets.keys().any(|name| is_login(name)) {
        return None;
    }
    sketch.is_database_down = true;
    Some(Step::shell("stop_database"))
}

/// Revokes a secret while the database is down. Outages are short, so this would rarely happen by chance.
fn revoke_during_outage(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    if sketch.is_database_down && dice.one_in(4) { secrets::revoke(dice, sketch) } else { None }
}

fn repair(_: &Dice, sketch: &mut Sketch) -> Option<Step> {
    if !sketch.is_database_down && !sketch.is_provider_down {
        return None;
    }
    sketch.is_database_down = false;
    sketch.is_provider_down = false;
    Some(Step::shell("repair_servers"))
}

/// Makes the programs read their files again, as real programs do on a timer.
fn read_again(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    sketch.service(dice)?;
    Some(Step::shell("read_again"))
}
