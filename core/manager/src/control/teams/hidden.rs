//! Hides the details of other teams' services from a team member, who sees only their names, images, grants and states.

use wardroom_api::teams::service_of_task;
use wardroom_api::v1::{self, change, object, watch_message};
use wardroom_state::State;
use wardroom_state::model::ids::{OperatorId, SecretId};

use crate::auth::caller::{Caller, Identity};
use crate::auth::member::Member;
use crate::wire::SameNames;

/// Strips the details of other teams that `member` may not see. Does nothing if `member` is `None`, because callers
/// outside any team see everything.
pub(crate) fn hide_from_member(member: Option<Member<'_>>, object: &mut v1::Object) {
    let Some(member) = member else { return };
    match &mut object.kind {
        Some(object::Kind::Service(service)) => {
            let is_owned = service.spec.as_ref().is_some_and(|spec| member.owns(&spec.name));
            if !is_owned {
                hide_service(service);
            }
        }
        Some(object::Kind::Task(task)) if !member.owns(service_of_task(&task.name)) => hide_task(task),
        Some(object::Kind::Secret(secret)) => hide_foreign_copies(member, secret),
        _ => {}
    }
}

/// Removes the other teams' secrets and settings from those that have a value of the secret.
fn hide_foreign_copies(member: Member<'_>, secret: &mut v1::Secret) {
    if secret.shared_values.is_empty() && secret.shared_settings.is_empty() {
        return;
    }
    let (state, id) = (member.state, SecretId::new(secret.id.as_str()));
    let own_values: Vec<_> = state.shared_values(&id).filter(|shared| member.sees_value(shared)).collect();
    secret
        .shared_values
        .retain(|shared| own_values.iter().any(|own| own.other_secret.as_str() == shared.other_secret_id));
    let own_settings: Vec<_> = state.shared_settings(&id).filter(|(shared, _)| member.sees_setting(shared)).collect();
    secret.shared_settings.retain(|shared| own_settings.iter().any(|(_, location)| *location == shared.location));
}

fn hide_service(service: &mut v1::Service) {
    service.hidden = true;
    if let Some(spec) = &mut service.spec {
        spec.run = spec.run.take().map(visible_part);
    }
    if let Some(spec) = &mut service.previous_spec {
        spec.run = spec.run.take().map(visible_part);
    }
    if let Some(status) = &mut service.update_status {
        status.message.clear();
    }
}

/// Reduces a run spec to the settings that other teams may see. We copy the visible settings instead of clearing the
/// others, so that a setting added in the future is hidden by default.
fn visible_part(run: v1::RunSpec) -> v1::RunSpec {
    let mut visible = v1::RunSpec { executor: run.executor, image: run.image, ..Default::default() };
    if run.options.is_some_and(|options| options.job) {
        visible.options.get_or_insert_default().job = true;
    }
    visible
}

/// Replaces a task's error and the text of a failed health check, because both can quote the output of its program.
fn hide_task(task: &mut v1::Task) {
    // These are the health statuses without the output of a check. The status is empty if the task has no check.
    const PUBLIC_HEALTH_STATUSES: [&str; 4] = ["", "starting", "healthy", "stopped"];
    task.hidden = true;
    if !task.error.is_empty() {
        "hidden from other teams".clone_into(&mut task.error);
    }
    if !PUBLIC_HEALTH_STATUSES.contains(&task.health.as_str()) {
        "failing".clone_into(&mut task.health);
    }
}

/// Removes from a watch message what the caller may not see, and adds the caller's identity to a snapshot. Returns
/// `None` if the caller has been removed.
pub(crate) fn adapt_for_caller(
    state: &State,
    caller: &Caller,
    mut message: v1::WatchMessage,
) -> Option<v1::WatchMessage> {
    if caller.subject.as_deref().is_some_and(|subject| state.is_subject_removed(subject)) {
        return None;
    }
    let member = Member::for_caller(state, caller);
    match &mut message.body {
        Some(watch_message::Body::Snapshot(snapshot)) => {
            snapshot.caller = describe_caller(state, caller);
            for object in &mut snapshot.objects {
                hide_from_member(member, object);
            }
        }
        Some(watch_message::Body::Changes(changes)) => {
            for change in &mut changes.changes {
                if let Some(change::Action::Put(object)) = &mut change.action {
                    hide_from_member(member, object);
                }
            }
        }
        _ => {}
    }
    Some(message)
}

/// Tells a client who it is logged in as. Returns `None` unless the caller is a local admin or a known operator. The
/// operator id is empty if the caller has no operator object, as is the case for root.
pub(crate) fn describe_caller(state: &State, caller: &Caller) -> Option<v1::Caller> {
    let (Identity::Local(name) | Identity::Operator(_, name)) = &caller.identity else { return None };
    let operator_id = match &caller.subject {
        Some(id) if state.operators().contains_key(&OperatorId::new(id.as_str())) => id.clone(),
        _ => String::new(),
    };
    let role = match caller.identity {
        Identity::Operator(role, _) => role.to_proto(),
        _ => v1::OperatorRole::Admin,
    };
    Some(v1::Caller { name: name.clone(), operator_id, role: role.into() })
}
