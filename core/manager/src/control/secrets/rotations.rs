//! Prunes old versions of secrets, sets their retire hooks and their hours, and pauses, resumes or cancels rotations.

use wardroom_api::v1;
use wardroom_state::State;
use wardroom_state::command::{Command, RetireChange};
use wardroom_state::model::ids::{RotationId, SecretId};
use wardroom_state::model::rotation::{Rotation, RotationSteer};
use wardroom_state::model::secret::Schedule;
use wardroom_state::validate::{self, SOURCE};

use crate::auth::authorize;
use crate::auth::member::Member;
use crate::control::call::{Call, CallResult};
use crate::control::monitoring::check_text;
use crate::control::plan::{self, RetentionRule};
use crate::control::secrets::{check_may_change, whole_secret};
use crate::raft::ProposeError;
use crate::sources::identities;
use crate::wire::error::Failure;
use crate::wire::hours::Hours;

/// Destroys the old versions of each secret together. If a secret has started to use one of them again meanwhile, all
/// its versions stay and are missing from the result.
pub(crate) async fn prune(call: Call, request: v1::PruneVersionsRequest) -> CallResult<v1::PruneVersionsResponse> {
    request.references.iter().try_for_each(|reference| check_may_change(&call, reference))?;
    let is_admin = authorize::check_admin(&call.caller, "prune a source").is_ok();
    let secrets: Vec<SecretId> = call.replica.read(|state| {
        if request.references.is_empty() {
            let member = Member::of(state, &call.caller);
            let allowed = state.secrets().values().filter(|secret| is_admin || !secret.name.starts_with(SOURCE));
            let allowed = allowed.filter(|secret| member.is_none_or(|member| member.owns(&secret.name)));
            return Ok(allowed.map(|secret| secret.id.clone()).collect());
        }
        let named = request.references.iter().map(|reference| whole_secret(state, reference));
        let mut ids = named.map(|secret| Ok(secret?.id.clone())).collect::<Result<Vec<_>, Failure>>()?;
        ids.sort();
        ids.dedup();
        Ok::<_, Failure>(ids)
    })?;
    let age_ms = i64::try_from(request.older_than_ms).unwrap_or(i64::MAX);
    let rule = RetentionRule {
        newest: request.keep.unwrap_or(0),
        since_ms: if age_ms == 0 { i64::MAX } else { call.now_ms().saturating_sub(age_ms) },
    };
    let mut pruned = Vec::new();
    let plan = call.plan(&request.plan_basis, |state, health| {
        let (plan, versions) = plan::pruning(state, &secrets, rule, health)?;
        pruned = versions;
        Ok(plan)
    })?;
    let mut answer = v1::PruneVersionsResponse { index: plan.0.index, plan: Some(plan.0), destroyed: Vec::new() };
    if request.plan_only {
        return Ok(answer);
    }
    for pruned in pruned {
        let (versions, names): (Vec<u32>, Vec<String>) = pruned.versions.into_iter().unzip();
        let command =
            Command::DestroyVersions { secret: pruned.secret, versions, why: "pruned by an operator".to_owned() };
        match call.propose(command).await {
            Ok(committed) => {
                answer.index = committed.index;
                answer.destroyed.extend(names);
            }
            Err(ProposeError::Refused(refusal)) => tracing::info!(%refusal, "did not prune the versions of a secret"),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(answer)
}

/// As with the hook of a schedule, only an admin may set one, and whoever may change the secret may remove it.
pub(super) fn check_retire_hook(call: &Call, name: &str) -> Result<(), Failure> {
    if name.is_empty() {
        return Ok(());
    }
    call.check_admin("set a hook")?;
    if call.replica.read(State::format) < 7 {
        return Err(Failure::precondition("a retire hook can be set only once every manager runs this release"));
    }
    Ok(validate::hook(name)?)
}

/// An empty name removes the hook.
pub(super) fn set_retire_hook(secret: &SecretId, name: &str) -> Command {
    let hook = (!name.is_empty()).then(|| name.to_owned());
    Command::Retire { secret: secret.clone(), change: RetireChange::SetHook(hook) }
}

/// Checks the hours for a secret with this schedule. Empty ones allow any time.
pub(super) fn check_hours(call: &Call, hours: &str, schedule: Option<&Schedule>) -> Result<(), Failure> {
    if hours.is_empty() {
        return Ok(());
    }
    if !call.replica.read(identities::has_records) {
        return Err(Failure::precondition("hours for rotations can be set only once every manager runs this release"));
    }
    check_text("the hours", hours)?;
    Hours::parse(hours).map_err(|error| Failure::invalid(error.to_string()))?;
    if !schedule.is_some_and(Schedule::needs_age) {
        return Err(Failure::invalid(
            "--rotate-hours limits only rotations by --max-age, and this secret has none; add --rotate-generate, \
             --rotate-hook, or --from with a database or a CA",
        ));
    }
    Ok(())
}

pub(super) fn set_hours(secret: &SecretId, hours: &str) -> Command {
    Command::SetRotateHours { secret: secret.clone(), hours: (!hours.is_empty()).then(|| hours.to_owned()) }
}

/// Pauses, resumes or cancels a running rotation.
pub(crate) async fn steer(call: Call, request: v1::SteerRotationRequest) -> CallResult<v1::SteerRotationResponse> {
    let steer = match request.action() {
        v1::RotationAction::Pause => RotationSteer::Pause,
        v1::RotationAction::Resume => RotationSteer::Resume,
        v1::RotationAction::Cancel => RotationSteer::Cancel,
        v1::RotationAction::Unspecified => {
            return Err(Failure::invalid("choose an action for the rotation: pause, resume or cancel"));
        }
    };
    let ids = |rotation: &Rotation| (rotation.id.clone(), rotation.secret.clone());
    let (rotation, secret) = call.replica.read(|state| running(state, &request.reference, steer).map(ids))?;
    check_may_change(&call, secret.as_str())?;
    let command = Command::SteerRotation { rotation: rotation.clone(), steer };
    let committed = call.propose(command).await?;
    Ok(v1::SteerRotationResponse { rotation_id: rotation.to_string(), index: committed.index })
}

/// Finds a running rotation by its own id, or by its secret.
fn running<'a>(state: &'a State, reference: &str, steer: RotationSteer) -> Result<&'a Rotation, Failure> {
    let over = |name: &str| {
        let instead = match steer {
            RotationSteer::Cancel => format!(", and `wardroom secret rollback {name}` undoes the last one"),
            RotationSteer::Resume => format!(", and `wardroom secret rotate {name}` starts a new one"),
            RotationSteer::Pause => String::new(),
        };
        let list = "`wardroom rotation ls` lists the finished ones";
        Failure::precondition(format!("no rotation of '{name}' is running; {list}{instead}"))
    };
    if let Some(rotation) = state.rotations().get(&RotationId::new(reference)) {
        let name = state.secrets().get(&rotation.secret).map_or("", |secret| &secret.name);
        return Some(rotation).filter(|rotation| !rotation.phase.is_final()).ok_or_else(|| over(name));
    }
    let secret = whole_secret(state, reference)?;
    state.running_rotation(&secret.id).ok_or_else(|| over(&secret.name))
}
