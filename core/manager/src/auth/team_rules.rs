//! Decides which requests the members of a team may make. A method that they can call needs a rule to compile.
//!
//! The rules check what a request names. What a service refers to is known once its spec is resolved, and
//! `control::teams::service_limits` checks it then.

use wardroom_api::v1;
use wardroom_state::State;
use wardroom_state::model::ids::RotationId;
use wardroom_state::model::secret::{Schedule, Secret};
use wardroom_state::model::task::Task;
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

pub(crate) trait TeamRule {
    fn check(&self, member: Member<'_>) -> Result<(), Stop>;
}

pub(crate) fn check(state: &State, caller: &Caller, request: &impl TeamRule) -> Result<(), Stop> {
    Member::of(state, caller).map_or(Ok(()), |member| request.check(member))
}

macro_rules! rules {
    ($($($request:ident)|+ => |$it:pat_param, $member:pat_param| $rule:expr;)+) => {$(
        rules!(@each $($request)+ => ($it, $member, $rule));
    )+};
    (@each $($request:ident)+ => $rule:tt) => {$(
        rules!(@one $request $rule);
    )+};
    (@one $request:ident ($it:pat_param, $member:pat_param, $rule:expr)) => {
        impl TeamRule for v1::$request {
            fn check(&self, $member: Member<'_>) -> Result<(), Stop> {
                let $it = self;
                $rule
            }
        }
    };
}

rules! {
    // Names stay visible. `control::teams::hidden` leaves out the rest.
    ListRequest | WatchRequest | StatusRequest | ReportForwardingRequest => |_, _| Ok(());
    // The call searches only the values that the member reaches.
    ScanRequest => |_, _| Ok(());

    CreateSecretRequest => |it, member| {
        member.check_secret("create", &it.name)?;
        member.check_stack(&it.name, &it.labels)?;
        paths(member, None, [path_of_value(it.value.as_ref()), path_of_schedule(it.schedule.as_ref())])
    };
    RotateSecretRequest => |it, member| {
        let secret = secret(member, "rotate", &it.reference)?;
        paths(member, Some(secret), [path_of_value(it.value.as_ref())])
    };
    UpdateSecretRequest => |it, member| {
        let secret = secret(member, "change", &it.reference)?;
        member.check_stack(&secret.name, &it.label_add)?;
        paths(member, Some(secret), [path_of_schedule(it.schedule.as_ref())])
    };
    RevokeSecretRequest => |it, member| secret(member, "revoke", &it.reference).map(drop);
    RemoveSecretRequest => |it, member| secret(member, "remove", &it.reference).map(drop);
    // Without references, the call takes only the team's secrets.
    PruneVersionsRequest => |it, member| it.references.iter().try_for_each(|it| secret(member, "prune", it).map(drop));
    SteerRotationRequest => |it, member| {
        let rotation = member.state.rotations().get(&RotationId::new(it.reference.as_str()));
        let reference = rotation.map_or(it.reference.as_str(), |rotation| rotation.secret.as_str());
        secret(member, "steer the rotation of", reference).map(drop)
    };
    ConfirmErasureRequest => |it, member| {
        for id in &it.holdings {
            // The id is `node/task/secret/version/target`, and the secret may have been removed.
            let secret = id.split('/').nth(2).unwrap_or_default();
            let copy = member.state.open_copies().find(|(key, _)| key.secret.as_str() == secret);
            member.check_secret("confirm the erasure of", copy.map_or(secret, |(_, copy)| &copy.secret_name))?;
        }
        Ok(())
    };
    ReadConfigRequest => |it, member| {
        let config = member.state.for_reading().secret(&it.reference)?;
        if config.name.starts_with(CONFIG) && member.can_read(config) {
            return Ok(());
        }
        Ok(member.check_secret("read", &config.name)?)
    };
    TestSourceRequest => |it, member| {
        // A list has only what is below the path.
        let is_own_directory = it.list && member.check_path(&format!("{}/", it.from)).is_ok();
        if is_own_directory { Ok(()) } else { Ok(member.check_path(&it.from)?) }
    };

    CreateServiceRequest => |it, member| {
        if it.spec.as_ref().is_some_and(|spec| spec.one_off && !member.owns(&spec.name)) {
            return Err(member.denial("run programs on a manager", "use the token of a runner of the team").into());
        }
        Ok(it.spec.iter().try_for_each(|spec| member.check("create service", &spec.name))?)
    };
    UpdateServiceRequest | RollbackServiceRequest => |it, member| service(member, "change service", &it.reference);
    RemoveServiceRequest => |it, member| service(member, "remove service", &it.reference);
    UpdateGrantsRequest => |it, member| {
        it.changes.iter().try_for_each(|change| service(member, "change service", &change.service))
    };
    CheckDeploymentRequest => |it, member| {
        it.secrets.iter().try_for_each(|secret| member.check_secret("deploy", &secret.name))?;
        Ok(it.services.iter().try_for_each(|spec| member.check("deploy service", &spec.name))?)
    };
    LogsRequest => |it, member| {
        let lookup = || member.state.for_reading();
        for reference in &it.references {
            let of_task = |unknown| lookup().task(reference).map(service_of).map_err(|_| unknown);
            let service = lookup().service(reference).map(|service| service.spec.name.as_str()).or_else(of_task)?;
            member.check("read the output of service", service)?;
        }
        Ok(())
    };
    // The call refuses all changes of operators but these.
    UpdateClusterRequest => |it, member| {
        it.network_add.iter().try_for_each(|network| new_network(member, network))?;
        Ok(it.network_rm.iter().try_for_each(|name| member.check("remove network", name))?)
    };

    // No member has a role that may call these.
    AddOperatorRequest | UpdateOperatorRequest | RemoveOperatorRequest | CreateTeamRequest | UpdateTeamRequest
    | RemoveTeamRequest | AddReceiverRequest | RemoveReceiverRequest | TestReceiverRequest | MuteFindingRequest
    | UpdateMonitoringRequest | RecordBackupRequest | ScheduleBackupsRequest | EnterTaskRequest | WriteOffCopiesRequest
    | GetJoinTokenRequest | RotateJoinTokenRequest | GetUnlockKeyRequest | KeepUnlockKeyRequest
    | RotateUnlockKeyRequest | RotateDekRequest | RotateRootRequest | UpdateNodeRequest | RemoveNodeRequest
    | StepDownRequest | AdmitRequest | LendSecretsRequest | RenewRequest | DepartRequest
        => |_, member| Err(member.denial("make this call", "no team may").into());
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
        let reason = "it would become a route of the nodes; leave it out, or let an admin create the network";
        return Err(member.denial(format!("choose the subnet of network {}", new.name), reason));
    }
    member.check_stack(&new.name, &network.labels)
}

/// A task outlasts its service.
fn service_of(task: &Task) -> &str {
    wardroom_api::teams::service_of_task(&task.name)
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
