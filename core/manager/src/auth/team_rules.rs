//! Applies a method's team rule from `wardroom_api::rights` to the request of a member.
//!
//! This file checks what a request names, and denies a request for which it has no check. What a service refers to is
//! known once its spec is resolved, and `control::teams::service_limits` checks it then.

use wardroom_api::rights::{Callers, TeamRule};
use wardroom_api::teams::service_of_task;
use wardroom_api::{RequestRef, RpcRequest, v1};
use wardroom_state::State;
use wardroom_state::model::ids::RotationId;
use wardroom_state::model::secret::{Schedule, Secret};
use wardroom_state::refusal::Refusal;
use wardroom_state::validate::CONFIG;

use crate::auth::caller::Caller;
use crate::auth::denial::Denial;
use crate::auth::member::Member;

/// Why a member's request goes no further.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Stop {
    #[error(transparent)]
    Denied(#[from] Denial),
    /// The reference names no object. It could name one of another team a moment later.
    #[error(transparent)]
    Unresolved(#[from] Refusal),
}

pub(crate) fn check<R: RpcRequest>(state: &State, caller: &Caller, request: &R) -> Result<(), Stop> {
    let Some(member) = Member::of(state, caller) else { return Ok(()) };
    match R::RPC.rights().callers {
        Callers::Viewers(TeamRule::AnyRequest) | Callers::Operators(TeamRule::AnyRequest) => Ok(()),
        Callers::Viewers(_) | Callers::Operators(_) => check_names(member, request.to_ref()),
        _ => Err(not_for_teams(member)),
    }
}

fn check_names(member: Member<'_>, request: RequestRef<'_>) -> Result<(), Stop> {
    match request {
        RequestRef::CreateSecret(request) => {
            member.check_secret("create", &request.name)?;
            member.check_stack(&request.name, &request.labels)?;
            paths(member, None, [path_of_value(request.value.as_ref()), path_of_schedule(request.schedule.as_ref())])?;
        }
        RequestRef::RotateSecret(request) => {
            let secret = secret(member, "rotate", &request.reference)?;
            paths(member, Some(secret), [path_of_value(request.value.as_ref())])?;
        }
        RequestRef::UpdateSecret(request) => {
            let secret = secret(member, "change", &request.reference)?;
            member.check_stack(&secret.name, &request.label_add)?;
            paths(member, Some(secret), [path_of_schedule(request.schedule.as_ref())])?;
        }
        RequestRef::RevokeSecret(request) => _ = secret(member, "revoke", &request.reference)?,
        RequestRef::RemoveSecret(request) => _ = secret(member, "remove", &request.reference)?,
        // Without references, the call takes only the team's secrets.
        RequestRef::PruneVersions(request) => {
            for reference in &request.references {
                secret(member, "prune", reference)?;
            }
        }
        RequestRef::SteerRotation(request) => {
            let rotation = member.state.rotations().get(&RotationId::new(request.reference.as_str()));
            let reference = rotation.map_or(request.reference.as_str(), |rotation| rotation.secret.as_str());
            secret(member, "steer the rotation of", reference)?;
        }
        RequestRef::ConfirmErasure(request) => {
            for id in &request.file_records {
                // The id is `node/task/secret/version/target`, and the secret may have been removed.
                let secret = id.split('/').nth(2).unwrap_or_default();
                let copy = member.state.unconfirmed_copies().find(|(key, _)| key.secret.as_str() == secret);
                member.check_secret("confirm the erasure of", copy.map_or(secret, |(_, copy)| &copy.secret_name))?;
            }
        }
        RequestRef::ReadConfig(request) => {
            let config = member.state.for_reading().secret(&request.reference)?;
            if !config.name.starts_with(CONFIG) || !member.can_read(config) {
                member.check_secret("read", &config.name)?;
            }
        }
        RequestRef::TestSource(request) => {
            // A list has only what is below the path.
            let is_own_directory = request.list && member.check_path(&format!("{}/", request.from)).is_ok();
            if !is_own_directory {
                member.check_path(&request.from)?;
            }
        }
        RequestRef::CreateService(request) => {
            if let Some(spec) = &request.spec {
                new_service(member, spec)?;
            }
        }
        RequestRef::UpdateService(request) => service(member, "change service", &request.reference)?,
        RequestRef::RollbackService(request) => service(member, "change service", &request.reference)?,
        RequestRef::RemoveService(request) => service(member, "remove service", &request.reference)?,
        RequestRef::UpdateGrants(request) => {
            request.changes.iter().try_for_each(|change| service(member, "change service", &change.service))?;
        }
        RequestRef::CheckDeployment(request) => {
            request.secrets.iter().try_for_each(|secret| member.check_secret("deploy", &secret.name))?;
            request.services.iter().try_for_each(|spec| member.check("deploy service", &spec.name))?;
        }
        RequestRef::Logs(request) => request.references.iter().try_for_each(|reference| output(member, reference))?,
        // The call refuses all changes of operators but these.
        RequestRef::UpdateCluster(request) => {
            request.network_add.iter().try_for_each(|network| new_network(member, network))?;
            request.network_rm.iter().try_for_each(|name| member.check("remove network", name))?;
        }
        _ => return Err(not_for_teams(member)),
    }
    Ok(())
}

fn not_for_teams(member: Member<'_>) -> Stop {
    member.denial("make this call", "no team may").into()
}

fn secret<'a>(member: Member<'a>, verb: &str, reference: &str) -> Result<&'a Secret, Stop> {
    let secret = member.state.find_secret(reference)?;
    member.check_secret(verb, &secret.name)?;
    Ok(secret)
}

fn service(member: Member<'_>, action: &str, reference: &str) -> Result<(), Stop> {
    Ok(member.check(action, &member.state.find_service(reference)?.spec.name)?)
}

fn new_network(member: Member<'_>, new: &v1::ClusterNetwork) -> Result<(), Denial> {
    member.check("create network", &new.name)?;
    let Some(network) = &new.network else { return Ok(()) };
    if !network.subnets.is_empty() {
        let reason = "it would become a route on the nodes; omit it, or ask an admin to create the network";
        return Err(member.denial(format!("choose the subnet of network {}", new.name), reason));
    }
    member.check_stack(&new.name, &network.labels)
}

fn new_service(member: Member<'_>, spec: &v1::ServiceSpec) -> Result<(), Denial> {
    if spec.one_off && !member.owns(&spec.name) {
        return Err(member.denial("run programs on a manager", "use the token of a runner of the team"));
    }
    member.check("create service", &spec.name)
}

/// The reference names a service, or a task, which outlasts its service.
fn output(member: Member<'_>, reference: &str) -> Result<(), Stop> {
    let service = match member.state.for_reading().service(reference) {
        Ok(service) => service.spec.name.as_str(),
        Err(unknown) => service_of_task(&member.state.for_reading().task(reference).map_err(|_| unknown)?.name),
    };
    Ok(member.check("read the output of service", service)?)
}

/// A path that the secret follows already was an admin's choice, or the team's.
fn paths<const N: usize>(member: Member<'_>, secret: Option<&Secret>, paths: [Option<&str>; N]) -> Result<(), Stop> {
    let followed = match secret.and_then(|secret| secret.schedule.as_deref()) {
        Some(Schedule::Follow { from, .. }) => Some(from.as_str()),
        _ => None,
    };
    let mut new = paths.into_iter().flatten().filter(|path| Some(*path) != followed);
    Ok(new.try_for_each(|path| member.check_path(path))?)
}

fn path_of_value(value: Option<&v1::Value>) -> Option<&str> {
    match value?.source.as_ref()? {
        v1::value::Source::From(from) => Some(from),
        v1::value::Source::Bytes(_) | v1::value::Source::Generate(_) | v1::value::Source::Earlier(_) => None,
    }
}

fn path_of_schedule(schedule: Option<&v1::Schedule>) -> Option<&str> {
    match schedule?.source.as_ref()? {
        v1::schedule::Source::Follow(follow) => Some(&follow.from),
        v1::schedule::Source::Generate(_) | v1::schedule::Source::Hook(_) => None,
    }
}
