//! Leaves out what a member may not see of other teams' services: all but names, images, grants and states.

use wardroom_api::teams::service_of_task;
use wardroom_api::v1::{self, change, object, watch_message};
use wardroom_state::State;
use wardroom_state::model::ids::OperatorId;

use crate::auth::caller::{Caller, Identity};
use crate::auth::member::Member;

pub(crate) fn hide(member: Option<Member<'_>>, object: &mut v1::Object) {
    let Some(member) = member else { return };
    match &mut object.kind {
        Some(object::Kind::Service(service)) if !service.spec.iter().any(|spec| member.owns(&spec.name)) => {
            service.hidden = true;
            for spec in service.spec.iter_mut().chain(&mut service.previous_spec) {
                // Only what is named here is shown, so a new setting is hidden.
                let shown = |v1::RunSpec { executor, image, .. }| v1::RunSpec { executor, image, ..Default::default() };
                let is_job = spec.run.iter().filter_map(|run| run.options.as_ref()).any(|options| options.job);
                spec.run = spec.run.take().map(shown);
                if is_job {
                    spec.run.get_or_insert_default().options.get_or_insert_default().job = true;
                }
            }
            service.update_status.iter_mut().for_each(|status| status.message.clear());
        }
        Some(object::Kind::Task(task)) if !member.owns(service_of_task(&task.name)) => {
            task.hidden = true;
            // These can quote the output of a program.
            if !task.error.is_empty() {
                "hidden from other teams".clone_into(&mut task.error);
            }
            if !["", "starting", "healthy"].contains(&task.health.as_str()) {
                "failing".clone_into(&mut task.health);
            }
        }
        _ => {}
    }
}

/// The message of a watch as this caller gets it. `None` once the caller has lost its access.
pub(crate) fn for_caller(state: &State, caller: &Caller, mut message: v1::WatchMessage) -> Option<v1::WatchMessage> {
    if caller.subject.as_deref().is_some_and(|subject| state.subject_removed(subject)) {
        return None;
    }
    let member = Member::of(state, caller);
    match &mut message.body {
        Some(watch_message::Body::Snapshot(snapshot)) => {
            snapshot.caller = described(state, caller);
            snapshot.objects.iter_mut().for_each(|object| hide(member, object));
        }
        Some(watch_message::Body::Changes(changes)) => {
            for change in &mut changes.changes {
                if let Some(change::Action::Put(object)) = &mut change.action {
                    hide(member, object);
                }
            }
        }
        _ => {}
    }
    Some(message)
}

fn described(state: &State, caller: &Caller) -> Option<v1::Caller> {
    let (Identity::Local(name) | Identity::Operator(_, name)) = &caller.identity else { return None };
    let id = caller.subject.clone().filter(|id| state.operators().contains_key(&OperatorId::new(id.as_str())));
    Some(v1::Caller { name: name.clone(), operator_id: id.unwrap_or_default() })
}
