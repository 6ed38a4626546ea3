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

/// Refuses an update that takes a hook or a source path from a secret, if the caller could not set it again.
/// `new_schedule` is the schedule that the secret will have after the update.
pub(super) fn check_secret_update(
    state: &State,
    caller: &Caller,
    id: &SecretId,
    request: &v1::UpdateSecretRequest,
    new_schedule: Option<&Schedule>,
) -> Result<(), Denial> {
    let name = state.secret_name(id);
    if request.retire_hook.as_deref() == Some("") && state.retire_hooks().contains_key(id) {
        check_admin(caller, &format!("remove the retire hook of {name}"))?;
    }

    let old_schedule = state.secrets().get(id).and_then(|secret| secret.schedule.as_deref());
    if old_schedule == new_schedule {
        return Ok(());
    }
    match old_schedule {
        Some(Schedule::Hook(_)) => check_admin(caller, &format!("remove the rotate hook of {name}")),
        Some(Schedule::Follow { from, .. }) => {
            let Some(member) = Member::for_caller(state, caller) else { return Ok(()) };
            let keeps_path = matches!(new_schedule, Some(Schedule::Follow { from: new_from, .. }) if new_from == from);
            if keeps_path || member.check_path(from).is_ok() {
                return Ok(());
            }
            let reason = "the team does not own that path, so only an admin could set it again";
            Err(member.denial(format!("stop syncing {name} from {from}"), reason))
        }
        _ => Ok(()),
    }
}

/// Lets only an admin remove a service of the swarm executor, because only an admin can create one.
pub(super) fn check_service_removal(caller: &Caller, spec: &ServiceSpec) -> Result<(), Denial> {
    if spec.run.executor.is_swarm() { check_admin(caller, "remove a service of the swarm executor") } else { Ok(()) }
}
