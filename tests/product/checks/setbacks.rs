//! An update is paused, and a rotation is rolled back or fails, only for a reason that the test has caused.

use wardroom_api::v1::{Rotation, RotationPhase, Service};

use super::{Check, Turn, Verdict};
use crate::step::{Disturbs, Effect};
use crate::world::is_paused;

pub(super) struct Setbacks;

impl Check for Setbacks {
    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        let (before, now) = (turn.before, turn.now);
        let has_fault = !before.machines.faults.is_empty() || !now.machines.faults.is_empty();
        if has_fault || turn.step.disturbs != Disturbs::Nobody || turn.has_node_changed() {
            return Ok(());
        }
        for (service, spec) in now.intent.specs().filter(|(service, _)| is_paused(service)) {
            let status = service.update_status.as_ref().unwrap();
            let earlier = before.intent.view.services.get(&service.id);
            let is_old =
                earlier.is_some_and(|earlier| is_paused(earlier) && earlier.update_status == service.update_status);
            if !is_old && !could_not_run(turn, service) {
                return Err(format!("the update of {} is paused without a reason: {}", spec.name, status.message));
            }
        }
        for rotation in now.intent.view.rotations.values().filter(|rotation| is_set_back(rotation)) {
            let is_old = before.intent.view.rotations.get(&rotation.id).is_some_and(is_set_back);
            if !is_old && !has_reason(turn, rotation) {
                let Rotation { secret_name, message, .. } = rotation;
                return Err(format!("the rotation of {secret_name} has failed without a reason: {message}"));
            }
        }
        Ok(())
    }
}

fn is_set_back(rotation: &Rotation) -> bool {
    matches!(rotation.phase(), RotationPhase::RollingBack | RotationPhase::RolledBack | RotationPhase::Failed)
}

/// Whether the service could not run at some time during the step.
fn could_not_run(turn: &Turn<'_>, service: &Service) -> bool {
    let spec = service.spec.as_ref().unwrap();
    let earlier = turn.before.intent.view.services.get(&service.id).and_then(|earlier| earlier.spec.as_ref());
    turn.now.cannot_run(spec)
        || earlier.is_some_and(|spec| turn.before.cannot_run(spec))
        || turn.gave_bad_value_to(spec)
}

fn has_reason(turn: &Turn<'_>, rotation: &Rotation) -> bool {
    let was_asked_for = turn.step.effects.iter().any(|effect| match effect {
        Effect::CancelledValue(name) | Effect::Revoke(name, _) => *name == rotation.secret_name,
        _ => false,
    });
    let secret = turn.now.intent.view.secrets.get(&rotation.secret_id);
    let is_bad = secret.and_then(|secret| secret.version(rotation.to)).is_some_and(|to| turn.now.intent.is_bad(to));
    let (before, now) = (&turn.before.intent.view, &turn.now.intent.view);
    let mut services = before.services_granted(&rotation.secret_id).chain(now.services_granted(&rotation.secret_id));
    was_asked_for || is_bad || services.any(|service| could_not_run(turn, service))
}
