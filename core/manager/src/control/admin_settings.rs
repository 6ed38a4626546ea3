//! Stops non-admins from removing settings that only an admin can create, such as a secret's hook programs, because
//! they could not undo the removal.

use wardroom_api::v1;
use wardroom_state::State;
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::secret::Schedule;
use wardroom_state::model::service::ServiceSpec;

use crate::auth::authorize::check_admin;
use crate::auth::caller::Caller;
use crate::auth::denial::Denial;
use crate::auth::member::Member;

/// Refuses an update that removes a secret's hook, or stops syncing it from an external source, unless the caller is
/// also allowed to set that up again.
///
/// `new_schedule` is the schedule that the secret will have after the update.
pub(super) fn check_secret_update(
    state: &State,
    caller: &Caller,
    id: &SecretId,
    request: &v1::UpdateSecretRequest,
    new_schedule: Option<&Schedule>,
) -> Result<(), Denial> {
    let name = state.secret_name(id);
    let clears_retire_hook = request.retire_hook.as_deref() == Some("");
    if clears_retire_hook && state.retire_hooks().contains_key(id) {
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
        Some(Schedule::Generate(_)) | None => Ok(()),
    }
}

/// Refuses to let anyone but an admin remove a service that syncs secrets into a Docker Swarm, because only an admin
/// can create such a service.
pub(super) fn check_service_removal(caller: &Caller, spec: &ServiceSpec) -> Result<(), Denial> {
    if spec.run.executor.is_swarm() { check_admin(caller, "remove a service of the swarm executor") } else { Ok(()) }
}
