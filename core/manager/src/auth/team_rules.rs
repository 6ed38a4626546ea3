//! Applies a method's team rule from `wardroom_api::rights` to the request of a team member.
//!
//! This file checks the objects that a request names, and denies any request for which it has no check. The objects
//! that a service refers to are known only after its spec is resolved, so `control::teams::service_limits` checks them.

use wardroom_api::rights::{Callers, TeamRule};
use wardroom_api::teams::service_of_task;
use wardroom_api::{RequestRef, RpcRequest, v1};
use wardroom_state::State;
use wardroom_state::model::ids::RotationId;
use wardroom_state::model::secret::{Schedule, Secret};
use wardroom_state::refusal::Refusal;
use wardroom_state::validate::CONFIG_PREFIX;

use crate::auth::caller::Caller;
use crate::auth::denial::Denial;
use crate::auth::member::Member;

/// Why a member's request is rejected.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TeamRuleError {
    #[error(transparent)]
    Denied(#[from] Denial),
    /// A name or id in the request matches no object. The request must not continue, because another team could create
    /// a matching object a moment later, and the request would then act on that object unchecked.
    #[error(transparent)]
    Unresolved(#[from] Refusal),
}

/// Checks that the caller's team may make the request. A caller who is not in a team always passes.
pub(crate) fn check<R: RpcRequest>(state: &State, caller: &Caller, request: &R) -> Result<(), TeamRuleError> {
    let Some(member) = Member::for_caller(state, caller) else { return Ok(()) };
    match R::RPC.rights().callers {
        Callers::Viewers(TeamRule::AnyRequest) | Callers::Operators(TeamRule::AnyRequest) => Ok(()),
        Callers::Viewers(_) | Callers::Operators(_) => check_named_objects(member, request.to_ref()),
        _ => Err(not_for_teams(member)),
    }
}

/// Checks that the member's team can access every object that the request names. Denies all other kinds of request.
fn check_named_objects(member: Member<'_>, request: RequestRef<'_>) -> Result<(), TeamRuleError> {
    match request {
        RequestRef::CreateSecret(request) => {
            member.check_secret("create", &request.name)?;
            member.check_stack(&request.name, &request.labels)?;
            check_source_path(member, None, path_of_value(request.value.as_ref()))?;
            check_source_path(member, None, path_of_schedule(request.schedule.as_ref()))?;
        }
        RequestRef::RotateSecret(request) => {
            let secret = find_owned_secret(member, "rotate", &request.reference)?;
            check_source_path(member, Some(secret), path_of_value(request.value.as_ref()))?;
        }
        RequestRef::UpdateSecret(request) => {
            let secret = find_owned_secret(member, "change", &request.reference)?;
            member.check_stack(&secret.name, &request.label_add)?;
            check_source_path(member, Some(secret), path_of_schedule(request.schedule.as_ref()))?;
        }
        RequestRef::RevokeSecret(request) => {
            find_owned_secret(member, "revoke", &request.reference)?;
        }
        RequestRef::RemoveSecret(request) => {
            find_owned_secret(member, "remove", &request.reference)?;
        }
        // A request without references needs no check, because its handler then prunes only the team's secrets.
        RequestRef::PruneVersions(request) => {
            for reference in &request.references {
                find_owned_secret(member, "prune", reference)?;
            }
        }
        RequestRef::SteerRotation(request) => check_rotation(member, &request.reference)?,
        RequestRef::ConfirmErasure(request) => {
            for id in &request.file_records {
                check_erasure_confirmation(member, id)?;
            }
        }
        RequestRef::ReadConfig(request) => check_config_read(member, &request.reference)?,
        RequestRef::TestSource(request) => {
            // Listing `a/b` shows only the paths that start with `a/b/`. So the team needs to own `a/b/`, but not `a/b`
            // itself.
            let lists_own_directory = request.list && member.check_path(&format!("{}/", request.from)).is_ok();
            if !lists_own_directory {
                member.check_path(&request.from)?;
            }
        }
        RequestRef::CreateService(request) => {
            if let Some(spec) = &request.spec {
                check_new_service(member, spec)?;
            }
        }
        RequestRef::UpdateService(request) => check_service(member, "change service", &request.reference)?,
        RequestRef::RollbackService(request) => check_service(member, "change service", &request.reference)?,
        RequestRef::RemoveService(request) => check_service(member, "remove service", &request.reference)?,
        RequestRef::UpdateGrants(request) => {
            for change in &request.changes {
                check_service(member, "change service", &change.service)?;
            }
        }
        RequestRef::CheckDeployment(request) => {
            for secret in &request.secrets {
                member.check_secret("deploy", &secret.name)?;
            }
            for spec in &request.services {
                member.check_owns("deploy service", &spec.name)?;
            }
        }
        RequestRef::Logs(request) => {
            for reference in &request.references {
                check_logs(member, reference)?;
            }
        }
        // A team member may only add and remove networks, so only those are checked here. The handler refuses any other
        // change to the cluster unless the caller is an admin.
        RequestRef::UpdateCluster(request) => {
            for network in &request.network_add {
                check_new_network(member, network)?;
            }
            for name in &request.network_rm {
                member.check_owns("remove network", name)?;
            }
        }
        _ => return Err(not_for_teams(member)),
    }
    Ok(())
}

fn not_for_teams(member: Member<'_>) -> TeamRuleError {
    member.denial("make this call", "no team may").into()
}

/// Looks up a secret, and checks that the team owns it. `verb` describes the attempted action in the denial.
fn find_owned_secret<'a>(member: Member<'a>, verb: &str, reference: &str) -> Result<&'a Secret, TeamRuleError> {
    let secret = member.state.find_secret(reference)?;
    member.check_secret(verb, &secret.name)?;
    Ok(secret)
}

/// Checks that the team owns the secret of a rotation. `reference` is the rotation's id, or refers to the secret.
fn check_rotation(member: Member<'_>, reference: &str) -> Result<(), TeamRuleError> {
    let secret_reference = match member.state.rotations().get(&RotationId::new(reference)) {
        Some(rotation) => rotation.secret.as_str(),
        None => reference,
    };
    find_owned_secret(member, "steer the rotation of", secret_reference)?;
    Ok(())
}

/// Checks that the member may confirm that a file was erased from a worker, which requires that the team owns the
/// file's secret. `file_record_id` has the form `node/task/secret/version/target`.
fn check_erasure_confirmation(member: Member<'_>, file_record_id: &str) -> Result<(), Denial> {
    const SECRET_POSITION: usize = 2;
    let secret_id = file_record_id.split('/').nth(SECRET_POSITION).unwrap_or_default();
    // The secret may have been removed from the cluster. The records of copies whose erasure is unconfirmed still have
    // its name, so take the name from one of those records.
    let secret_name = match member.state.unconfirmed_copies().find(|(key, _)| key.secret.as_str() == secret_id) {
        Some((_, copy)) => &copy.secret_name,
        None => secret_id,
    };
    member.check_secret("confirm the erasure of", secret_name)
}

/// Checks that the member may read a config. Either the team must own it, or it must be granted to one of the team's
/// services.
fn check_config_read(member: Member<'_>, reference: &str) -> Result<(), TeamRuleError> {
    let config = member.state.lookup_by_any_id_prefix().secret(reference)?;
    if config.name.starts_with(CONFIG_PREFIX) && member.can_read(config) {
        return Ok(());
    }
    Ok(member.check_secret("read", &config.name)?)
}

/// Looks up a service, and checks that the team owns it.
fn check_service(member: Member<'_>, action: &str, reference: &str) -> Result<(), TeamRuleError> {
    let service = member.state.find_service(reference)?;
    Ok(member.check_owns(action, &service.spec.name)?)
}

/// Checks that the team owns the name and the stack of a new network, and that the member does not choose its subnets.
fn check_new_network(member: Member<'_>, network: &v1::ClusterNetwork) -> Result<(), Denial> {
    member.check_owns("create network", &network.name)?;
    let Some(settings) = &network.network else { return Ok(()) };
    if !settings.subnets.is_empty() {
        let reason = "it would become a route on the nodes; omit it, or ask an admin to create the network";
        return Err(member.denial(format!("choose the subnet of network {}", network.name), reason));
    }
    member.check_stack(&network.name, &settings.labels)
}

/// Checks that the team owns the name of a new service. For a one-off run of a program, the denial suggests using a
/// runner's token instead.
fn check_new_service(member: Member<'_>, spec: &v1::ServiceSpec) -> Result<(), Denial> {
    if spec.one_off && !member.owns(&spec.name) {
        return Err(member.denial("run programs on a manager", "use the token of a runner of the team"));
    }
    member.check_owns("create service", &spec.name)
}

/// Checks that the team owns the service whose logs are requested. `reference` refers to a service or to a task. A task
/// can outlive its service, so the service's name is taken from the task's name.
fn check_logs(member: Member<'_>, reference: &str) -> Result<(), TeamRuleError> {
    let service_name = match member.state.lookup_by_any_id_prefix().service(reference) {
        Ok(service) => service.spec.name.as_str(),
        Err(no_such_service) => match member.state.lookup_by_any_id_prefix().task(reference) {
            Ok(task) => service_of_task(&task.name),
            Err(_) => return Err(no_such_service.into()),
        },
    };
    Ok(member.check_owns("read the output of service", service_name)?)
}

/// Checks that the team owns `path`, the path in an external source from which a request wants to read a value.
///
/// A request without a path passes. So does the path from which `secret` already takes its values on a schedule,
/// because either an admin or the team has chosen that path earlier.
fn check_source_path(member: Member<'_>, secret: Option<&Secret>, path: Option<&str>) -> Result<(), Denial> {
    let Some(path) = path else { return Ok(()) };
    if let Some(secret) = secret
        && let Some(Schedule::Follow { from, .. }) = secret.schedule.as_deref()
        && from == path
    {
        return Ok(());
    }
    member.check_path(path)
}

/// The source path from which the value is read, if it comes from a source.
fn path_of_value(value: Option<&v1::Value>) -> Option<&str> {
    match value?.source.as_ref()? {
        v1::value::Source::From(from) => Some(from),
        v1::value::Source::Bytes(_)
        | v1::value::Source::Generate(_)
        | v1::value::Source::Earlier(_)
        | v1::value::Source::RotateHook(_) => None,
    }
}

/// The path in an external source from which the schedule takes new values, or `None` if it generates them instead.
fn path_of_schedule(schedule: Option<&v1::Schedule>) -> Option<&str> {
    match schedule?.source.as_ref()? {
        v1::schedule::Source::Follow(follow) => Some(&follow.from),
        v1::schedule::Source::Generate(_) | v1::schedule::Source::Hook(_) => None,
    }
}
