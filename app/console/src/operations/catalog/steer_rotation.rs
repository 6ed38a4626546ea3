//! Pauses, resumes and cancels rotations.

use wardroom_api::v1::{self, PlanAction, RotationAction, Secret, SteerRotationRequest};
use wardroom_api::{ClusterView, Word};
use wardroom_commands::arguments::Rotation;
use wardroom_view::{format, rotations};

use crate::operations::lookup::one;
use crate::operations::page::words;
use crate::operations::plan::{blocked, plan, step};
use crate::operations::{Call, LookupError, Operation, OperationError, Page, PageError, TrackedChange};

pub fn pause_or_resume_page(view: &ClusterView, secret: &Secret) -> Result<Page, PageError> {
    let verb = if running(view, secret)?.paused { "resume" } else { "pause" };
    Ok(Page::of_line(words(["rotation", verb, &secret.name])))
}

pub fn cancel_page(view: &ClusterView, secret: &Secret) -> Result<Page, PageError> {
    running(view, secret)?;
    Ok(Page::of_line(words(["rotation", "cancel", &secret.name])))
}

fn running<'a>(view: &'a ClusterView, secret: &Secret) -> Result<&'a v1::Rotation, PageError> {
    let rotation = view.rotation_of_secret(&secret.id).filter(|rotation| rotations::is_running(rotation));
    rotation.ok_or_else(|| PageError::NotRotating { secret: secret.name.clone() })
}

pub fn steer(line: &Rotation, view: &ClusterView) -> Result<Operation, OperationError> {
    let (reference, action) = match line {
        Rotation::Pause(it) => (one(&it.references)?, RotationAction::Pause),
        Rotation::Resume(it) => (one(&it.references)?, RotationAction::Resume),
        Rotation::Cancel { reference, .. } => (reference.as_str(), RotationAction::Cancel),
        _ => return Err(OperationError::NotInConsole),
    };
    let of_secret = view.secret_named(reference).and_then(|secret| view.rotation_of_secret(&secret.id));
    let rotation = of_secret.or_else(|| view.rotations.get(reference));
    let rotation = rotation.ok_or_else(|| LookupError::NoRotation(reference.to_owned()))?;
    let name = &rotation.secret_name;
    let from = rotation.from;
    let to = rotation.to;
    let steps = rotation.services.iter().filter(|_| rotations::is_running(rotation)).map(|service| {
        let all = format::count(service.tasks, "task");
        let detail = match action {
            RotationAction::Cancel => format!("{} of {all} return to v{from}", service.proven),
            RotationAction::Pause => format!("{} of {all} have v{to}, the others wait", service.proven),
            _ => format!("{} of {all} still get v{to}", service.tasks - service.proven),
        };
        let effect = if action == RotationAction::Pause { PlanAction::Keep } else { PlanAction::Move };
        step(effect, service.service_name.clone(), detail)
    });
    let over = (!rotations::is_running(rotation)).then(|| {
        let text = format!("the rotation of {name} is over: {}", rotation.phase().word());
        blocked(text)
    });
    let returns = (rotation.phase() == v1::RotationPhase::RollingBack)
        .then(|| blocked(format!("the rotation of {name} is being rolled back already")));
    let (title, verb) = match action {
        RotationAction::Pause => ("Pause", "pause it"),
        RotationAction::Resume => ("Resume", "resume it"),
        _ => ("Cancel", "cancel it"),
    };
    let call = Call::SteerRotation(SteerRotationRequest { reference: rotation.id.clone(), action: action.into() });
    let tracked = TrackedChange::Rotation(rotation.secret_id.clone());
    let operation = Operation::new(format!("{title} the rotation of {name} to v{to}"), verb, call, tracked);
    Ok(operation.planned(plan(view, steps, over.or(returns))))
}
