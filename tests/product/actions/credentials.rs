//! Creates keys with a retire hook and logins of the database, takes their servers down, and restores the database.
//! The other actions prefer these secrets.

use super::{Action, any_team, faults, hosts, imports, jobs, rotations, secrets, services};
use crate::model::secret_object;
use crate::random_choices::Dice;
use crate::scenario::{Sketch, SketchedSecret};
use crate::step::{Effect, Erases, Offer, Step};
use crate::values::is_login;

/// The options of a key. A wait before its withdrawal would hide one that comes too early.
pub(crate) const RETIRE: &str = "--retire-hook retire --retire-after 0";

pub(super) const ACTIONS: &[(usize, Action)] = &[
    (2, create_key),
    (4, create_login),
    (1, stop_provider),
    (1, stop_database),
    (20, repair),
    (2, read_again),
    (2, copy_key),
    (40, use_copy),
    (3, dump_database),
    (3, restore_database),
    (60, rotate_after_restore),
];

/// Additional actions for the seeds that concentrate on keys.
pub(super) const FOR_KEYS: &[(usize, Action)] = &[
    (100, create_key),
    (15, copy_key),
    (150, use_copy),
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
    (10, hosts::create_service),
    (40, dump_database),
    (20, restore_database),
    (45, rotations::rotate),
    (8, services::restart),
    (5, secrets::revoke),
    (5, secrets::revoke_version),
    (8, stop_database),
    (100, revoke_during_outage),
    (20, repair),
];

pub(super) fn create_key(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    if sketch.objects.secrets.values().any(|secret| secret.has_retire_hook) {
        return None;
    }
    let name = format!("{}_pw{}", any_team(dice), sketch.number());
    let text = secrets::add(sketch, &name, SketchedSecret { has_retire_hook: true, ..SketchedSecret::default() })?;
    let step = Step::wardroom(format!("secret create {RETIRE} {name} -")).with_value(&name, &text);
    Some(step.with_effect(has_retire_hook(&name, true)).by_admin())
}

/// Gives the value of a key to a second secret: mostly its current value, sometimes one that may be retired.
pub(super) fn copy_key(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let key = sketch.secret(dice, |name, secret| !is_copy(name) && secret.has_retire_hook && secret.input.is_none())?;
    let values = &sketch.objects.secrets[&key].values;
    let text = if dice.one_in(5) { dice.pick(values) } else { values.last()? }.clone();
    let step = if let Some(name) = sketch.secret(dice, |name, _| is_copy(name)) {
        Step::wardroom(format!("secret rotate {name} -")).with_value(&name, &text).confirmed()
    } else {
        let name = format!("x_copy{}", sketch.number());
        Step::wardroom(format!("secret create {name} -")).with_value(&name, &text)
    };
    sketch.objects.secrets.entry(step.names[0].clone()).or_default().values.push(text);
    Some(step)
}

/// Creates a service for the second secret, if it has none.
fn use_copy(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let copy = sketch.secret(dice, |name, _| is_copy(name))?;
    if sketch.objects.services.values().any(|granted| granted.contains(&copy)) {
        return None;
    }
    let (name, granted) = (format!("x_app{}", sketch.number()), vec![copy]);
    let step = services::new_service("process", &name, 1, "", services::grants(dice, sketch, &name, &granted));
    sketch.objects.services.insert(name, granted);
    Some(step)
}

fn is_copy(name: &str) -> bool {
    name.starts_with("x_copy")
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
    Some(new_login(&name))
}

pub(crate) fn new_login(name: &str) -> Step {
    let step = Step::wardroom(format!("secret create {name} --from 'pg:{name}#url' --max-age 30d --retire-after 0"));
    step.after(&format!("new_role {name}")).offering(name, Offer::Login)
}

fn dump_database(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.secret(dice, |name, _| is_login(name))?;
    if sketch.is_database_down || sketch.dump.as_ref().is_some_and(|(dumped, _)| *dumped == name) {
        return None;
    }
    sketch.dump = Some((name.clone(), sketch.objects.secrets[&name].values.len()));
    Some(Step::shell(format!("dump_database {name}")))
}

fn restore_database(_: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let (name, versions) = sketch.dump.take()?;
    if sketch.is_database_down || sketch.objects.secrets.get(&name)?.values.len() == versions {
        return None;
    }
    sketch.restored_login = Some(name.clone());
    Some(database_restore(&name))
}

/// Without `source test`, wardroom would notice the restore only after minutes.
pub(crate) fn database_restore(name: &str) -> Step {
    let step = Step::shell(format!("restore_database {name} && w source test pg:{name}"));
    step.about(name).with_effect(Effect::RestoreDatabase(name.to_owned()))
}

/// What `status` recommends after a restore of the database.
fn rotate_after_restore(_: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let (name, text) = (sketch.restored_login.take()?, sketch.new_value());
    sketch.objects.secrets.get_mut(&name)?.values.push(text);
    Some(erase_old_login(&name))
}

pub(crate) fn erase_old_login(name: &str) -> Step {
    let step = Step::wardroom(format!("secret rotate {name} --erase-old")).offering(name, Offer::Login);
    step.confirmed().erasing(Erases::Current)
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
