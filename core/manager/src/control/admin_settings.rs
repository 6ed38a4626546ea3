//! Lets only an admin remove what only an admin can set, because nobody else could undo the removal.

use wardroom_api::v1;
use wardroom_state::State;
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::secret::Schedule;
use wardroom_state::model::service::ServiceSpec;

use crate::auth::authorize::check_admin;
use crate::auth::caller::Caller;
use crate::auth::denial::Denial;
use crate::auth::member::Member;

/// Checks the hooks and the source that an update takes from a secret. `schedule` is the one that it will have.
pub(super) fn check_secret_update(
    state: &State,
    caller: &Caller,
    id: &SecretId,
    request: &v1::UpdateSecretRequest,
    schedule: Option<&Schedule>,
) -> Result<(), Denial> {
    let name = state.secret_name(id);
    if request.retire_hook.as_deref() == Some("") && state.retire_hooks().contains_key(id) {
        check_admin(caller, &format!("remove the retire hook of {name}"))?;
    }
    let before = state.secrets().get(id).and_then(|secret| secret.schedule.as_deref());
    match (before.filter(|before| Some(*before) != schedule), Member::of(state, caller)) {
        (Some(Schedule::Hook(_)), _) => check_admin(caller, &format!("remove the rotate hook of {name}")),
        (Some(Schedule::Follow { from, .. }), Some(member)) if member.check_path(from).is_err() => {
            let is_same_path = matches!(schedule, Some(Schedule::Follow { from: next, .. }) if next == from);
            let reason = "the team does not own that path, so only an admin could set it again";
            if is_same_path { Ok(()) } else { Err(member.denial(format!("stop syncing {name} from {from}"), reason)) }
        }
        _ => Ok(()),
    }
}

pub(super) fn check_service_removal(caller: &Caller, spec: &ServiceSpec) -> Result<(), Denial> {
    if spec.run.executor.is_swarm() { check_admin(caller, "remove a service of the swarm executor") } else { Ok(()) }
}
