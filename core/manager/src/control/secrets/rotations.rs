//! Handles requests about rotations: pausing, resuming and cancelling them, and pruning old versions. Also sets a
//! secret's retire hook and the hours during which it may be rotated.

use wardroom_api::v1;
use wardroom_state::State;
use wardroom_state::command::{Command, CredentialChange, RetireChange};
use wardroom_state::model::ids::{RotationId, SecretId};
use wardroom_state::model::rotation::{Rotation, RotationSteer};
use wardroom_state::model::secret::Schedule;
use wardroom_state::validate::{self, SOURCE_PREFIX};

use crate::auth::authorize;
use crate::auth::caller::Caller;
use crate::auth::member::Member;
use crate::control::call::{Call, CallResult};
use crate::control::monitoring::check_text;
use crate::control::plan::{self, RetentionRule};
use crate::control::secrets::{check_may_change, find_whole_secret};
use crate::raft::ProposeError;
use crate::wire::error::Failure;
use crate::wire::hours::Hours;
use crate::wire::legacy::NeedsUpgrade;

/// Destroys old versions, with one change for each secret. If one of a secret's versions has come into use again since
/// the plan was made, all versions of that secret stay, and the response does not list them.
pub(crate) async fn prune(call: Call, request: v1::PruneVersionsRequest) -> CallResult<v1::PruneVersionsResponse> {
    for reference in &request.references {
        check_may_change(&call, reference)?;
    }
    let secrets = call.replica.read(|state| secrets_to_prune(state, &call.caller, &request.references))?;
    let age_ms = i64::try_from(request.older_than_ms).unwrap_or(i64::MAX);
    let rule = RetentionRule {
        keep_newest: request.keep.unwrap_or(0),
        // Without a minimum age, no version is kept for being recent.
        keep_replaced_since_ms: if age_ms == 0 { i64::MAX } else { call.now_ms().saturating_sub(age_ms) },
    };
    let mut pruned = Vec::new();
    let plan = call.make_plan(&request.plan_basis, |state, health| {
        let (plan, versions) = plan::pruning(state, &secrets, rule, health)?;
        pruned = versions;
        Ok(plan)
    })?;
    let mut answer =
        v1::PruneVersionsResponse { index: plan.proto.index, plan: Some(plan.proto), destroyed: Vec::new() };
    if request.plan_only {
        return Ok(answer);
    }

    for of_one_secret in pruned {
        let (versions, names): (Vec<u32>, Vec<String>) = of_one_secret.versions.into_iter().unzip();
        let command = Command::DestroyVersions {
            secret: of_one_secret.secret,
            versions,
            why: "pruned by an operator".to_owned(),
        };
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

/// Returns the ids of the referenced secrets. Without references, returns those of all secrets that the caller may
/// prune.
fn secrets_to_prune(state: &State, caller: &Caller, references: &[String]) -> Result<Vec<SecretId>, Failure> {
    if references.is_empty() {
        let is_admin = authorize::is_admin(caller);
        let member = Member::for_caller(state, caller);
        let secrets = state
            .secrets()
            .values()
            .filter(|secret| is_admin || !secret.name.starts_with(SOURCE_PREFIX))
            .filter(|secret| member.is_none_or(|member| member.owns(&secret.name)));
        return Ok(secrets.map(|secret| secret.id.clone()).collect());
    }

    let mut ids = Vec::new();
    for reference in references {
        ids.push(find_whole_secret(state, reference)?.id.clone());
    }
    ids.sort();
    ids.dedup();
    Ok(ids)
}

/// Checks the name of a new retire hook, and that the caller is an admin, because hooks run programs on the managers.
/// An empty name sets no hook, and passes.
pub(super) fn check_retire_hook(call: &Call, name: &str) -> Result<(), Failure> {
    if name.is_empty() {
        return Ok(());
    }
    call.check_admin("set a hook")?;
    call.require(NeedsUpgrade::RetireHook)?;
    Ok(validate::hook(name)?)
}

/// Returns the command that sets a secret's retire hook. An empty name removes the hook.
pub(super) fn set_retire_hook(secret: &SecretId, name: &str) -> Command {
    let hook = (!name.is_empty()).then(|| name.to_owned());
    Command::Retire { secret: secret.clone(), change: RetireChange::SetHook(hook) }
}

pub(super) fn set_retire_after(secret: &SecretId, ms: u64) -> Command {
    Command::Credential(CredentialChange::SetRetireAfter { secret: secret.clone(), ms })
}

/// Validates the times of day to which a secret's scheduled rotations should be limited, and checks that `schedule`
/// supports such a limit. An empty `hours` means no limit.
pub(super) fn check_hours(call: &Call, hours: &str, schedule: Option<&Schedule>) -> Result<(), Failure> {
    if hours.is_empty() {
        return Ok(());
    }
    call.require(NeedsUpgrade::RotateHours)?;
    check_text("the hours", hours)?;
    Hours::parse(hours).map_err(|error| Failure::invalid(error.to_string()))?;
    if !schedule.is_some_and(Schedule::rotates_by_age) {
        return Err(Failure::invalid(
            "--rotate-hours limits automatic rotations by --max-age, but nothing is set to create this secret's next \
             value; add --rotate-generate, --rotate-hook, or --from with a database or a CA",
        ));
    }
    Ok(())
}

/// Returns the command that limits a secret's scheduled rotations to certain hours. An empty text removes the limit.
pub(super) fn set_hours(secret: &SecretId, hours: &str) -> Command {
    let hours = (!hours.is_empty()).then(|| hours.to_owned());
    Command::SetRotateHours { secret: secret.clone(), hours }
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
    let (rotation, secret) = call.replica.read(|state| {
        let rotation = find_running_rotation(state, &request.reference, steer)?;
        Ok::<_, Failure>((rotation.id.clone(), rotation.secret.clone()))
    })?;
    check_may_change(&call, secret.as_str())?;
    let command = Command::SteerRotation { rotation: rotation.clone(), steer };
    let committed = call.propose(command).await?;
    Ok(v1::SteerRotationResponse { rotation_id: rotation.to_string(), index: committed.index })
}

/// Finds a running rotation by its own id, or by its secret.
fn find_running_rotation<'a>(state: &'a State, reference: &str, steer: RotationSteer) -> Result<&'a Rotation, Failure> {
    if let Some(rotation) = state.rotations().get(&RotationId::new(reference)) {
        if rotation.phase.is_final() {
            let secret_name = state.secrets().get(&rotation.secret).map(|secret| secret.name.as_str());
            return Err(not_running_failure(secret_name.unwrap_or_default(), steer));
        }
        return Ok(rotation);
    }
    let secret = find_whole_secret(state, reference)?;
    state.running_rotation(&secret.id).ok_or_else(|| not_running_failure(&secret.name, steer))
}

/// The error for a secret without a running rotation. It suggests the command that comes closest to `steer`.
fn not_running_failure(name: &str, steer: RotationSteer) -> Failure {
    let alternative = match steer {
        RotationSteer::Cancel => format!(", and `wardroom secret rollback {name}` undoes the last one"),
        RotationSteer::Resume => format!(", and `wardroom secret rotate {name}` starts a new one"),
        RotationSteer::Pause => String::new(),
    };
    let list = "`wardroom rotation ls` lists the finished ones";
    Failure::precondition(format!("no rotation of '{name}' is running; {list}{alternative}"))
}
