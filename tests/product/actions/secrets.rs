//! Creates, changes and removes secrets and configs.

use wardroom_api::CONFIG;

use super::{Action, any_team, any_version, is_plain_secret, is_secret, next_text, noun_and_name};
use crate::model::secret_object;
use crate::random_choices::Dice;
use crate::scenario::{Sketch, SketchedSecret, team_of};
use crate::step::{Effect, Erases, Offer, Step};

pub(super) const ACTIONS: &[(usize, Action)] = &[
    (12, create),
    (8, create_template),
    (2, create_from_source),
    (4, set_lease),
    (1, set_retention),
    (3, revoke),
    (3, revoke_version),
    (2, prune),
    (1, remove),
];

/// The limit is low, so that many steps concern the same secret.
const SECRETS_MAX: usize = 6;

/// Adds a secret to the sketch, and returns its first value. Returns `None` if there are too many secrets then.
pub(super) fn add(sketch: &mut Sketch, name: &str, mut secret: SketchedSecret) -> Option<String> {
    let text = next_text(sketch, name, secret.input.as_deref());
    secret.values.push(text.clone());
    sketch.objects.secrets.insert(name.to_owned(), secret);
    (sketch.objects.secrets.len() <= SECRETS_MAX).then_some(text)
}

fn create(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    if sketch.objects.secrets.values().filter(|secret| secret.input.is_none()).count() >= SECRETS_MAX / 2 {
        return None;
    }
    let prefix = if dice.one_in(8) { CONFIG } else { "" };
    let name = format!("{prefix}{}_pw{}", any_team(dice), sketch.number());
    let text = add(sketch, &name, SketchedSecret::default())?;
    let (noun, short) = noun_and_name(&name);
    Some(Step::wardroom(format!("{noun} create {short} -")).with_value(&name, &text))
}

fn create_template(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let input = sketch.secret(dice, is_plain_secret)?;
    let prefix = if dice.one_in(3) { CONFIG } else { "" };
    let name = format!("{prefix}{}_url{}", team_of(&input), sketch.number());
    let text = add(sketch, &name, SketchedSecret { input: Some(input), ..SketchedSecret::default() })?;
    let (noun, short) = noun_and_name(&name);
    Some(Step::wardroom(format!("{noun} create --template-driver golang {short} -")).with_value(&name, &text))
}

fn create_from_source(_: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = format!("x_synced{}", sketch.number());
    let text = add(sketch, &name, SketchedSecret { follows_source: true, ..SketchedSecret::default() })?;
    let step = Step::wardroom(format!("secret create {name} --from store:{name}"));
    Some(step.after(&format!("printf %s {text} >source/{name}")).offering(&name, Offer::Text(text)))
}

fn set_lease(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.secret(dice, is_secret)?;
    let lease = *dice.pick(&["10s", "10s", "10s", "3600s", "0"]);
    Some(lease_of(&name, lease))
}

/// Gives a secret a lease, or removes its lease with `0`.
pub(crate) fn lease_of(name: &str, lease: &str) -> Step {
    let setting = (lease != "0").then(|| lease.to_owned());
    let effect = Effect::Set(secret_object(name), "lease", setting);
    Step::wardroom(format!("secret update --lease {lease} {name}")).about(name).with_effect(effect)
}

fn set_retention(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.secret(dice, is_secret)?;
    let keep = dice.below(3);
    let effect = Effect::Set(secret_object(&name), "keep", Some(keep.to_string()));
    Some(Step::wardroom(format!("secret update --keep {keep} {name}")).about(&name).with_effect(effect))
}

pub(super) fn revoke(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.secret(dice, is_secret)?;
    for grants in sketch.objects.services.values_mut() {
        grants.retain(|granted| *granted != name);
    }
    if !dice.one_in(4) {
        sketch.objects.secrets.retain(|other, secret| *other != name && secret.input.as_ref() != Some(&name));
    }
    let shred = if dice.one_in(4) { " --shred" } else { "" };
    let step = Step::wardroom(format!("secret revoke {name}{shred}")).about(&name);
    Some(step.with_effect(Effect::Revoke(name, None)).confirmed().erasing(Erases::All))
}

pub(super) fn revoke_version(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.secret(dice, |name, secret| is_secret(name, secret) && secret.values.len() > 1)?;
    let version = any_version(dice, sketch, &name);
    let step = Step::wardroom(format!("secret revoke {name}@{version}")).about(&name);
    Some(step.with_effect(Effect::Revoke(name, Some(version))).confirmed().erasing(Erases::Version(version)))
}

fn prune(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.secret(dice, |name, secret| is_secret(name, secret) && secret.values.len() > 1)?;
    Some(Step::wardroom(format!("secret prune --keep {} {name}", dice.below(2))).about(&name).confirmed())
}

fn remove(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let name = sketch.secret(dice, |_, _| true)?;
    if !sketch.objects.services.values().flatten().any(|granted| *granted == name) {
        sketch.objects.secrets.remove(&name);
    }
    let (noun, short) = noun_and_name(&name);
    Some(Step::wardroom(format!("{noun} rm {short}")).about(&name).with_effect(Effect::Remove(secret_object(&name))))
}
