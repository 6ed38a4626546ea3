//! Converts enums between the state's types and the protos.

use wardroom_api::v1;
use wardroom_state::model::monitoring::{ReceiverKind, Severity};
use wardroom_state::model::node::{Availability, NodeState, Role};
use wardroom_state::model::operator::OperatorRole;
use wardroom_state::model::rotation::{RotationCause, RotationPhase};
use wardroom_state::model::secret::VersionState;
use wardroom_state::model::service::{
    Executor, FailureAction, MountKind, OnChange, Protocol, RestartCondition, RollOrder, UpdateState,
};
use wardroom_state::model::task::TaskState;

use crate::wire::error::Failure;

/// An enum of the state whose values have the same names in the protos.
pub(crate) trait SameNames: Sized {
    type Proto;

    fn to_proto(&self) -> Self::Proto;

    /// Returns `None` for a value that only the protos have, such as `Unspecified`.
    fn from_proto(proto: Self::Proto) -> Option<Self>;
}

/// Implements [`SameNames`] for each `Enum: Variant Variant ...;` line.
macro_rules! same_names {
    ($($kind:ident: $($value:ident)+;)+) => {$(
        impl SameNames for $kind {
            type Proto = v1::$kind;

            fn to_proto(&self) -> v1::$kind {
                match self {
                    $(Self::$value => v1::$kind::$value,)+
                }
            }

            fn from_proto(proto: v1::$kind) -> Option<Self> {
                match proto {
                    $(v1::$kind::$value => Some(Self::$value),)+
                    #[allow(unreachable_patterns)] // for enums without an unspecified value
                    _ => None,
                }
            }
        }
    )+};
}
same_names!(
    Severity: Failure Warning Notice Advice;
    ReceiverKind: Webhook Slack Alertmanager Hook;
    Role: Manager Worker;
    OperatorRole: Viewer Operator Admin Runner;
    Availability: Active Pause Drain;
    NodeState: Unknown Ready Down;
    TaskState: New Pending Assigned Accepted Preparing Ready Starting Running Complete Shutdown Failed Rejected Remove
        Orphaned;
    VersionState: Current Superseded Revoked Destroyed Failed;
    RotationPhase: Rolling Verifying Done RollingBack RolledBack Failed;
    RotationCause: Operator Age Source;
    UpdateState: Updating Paused Completed RollbackStarted RollbackPaused RollbackCompleted;
    MountKind: Bind Volume Tmpfs;
    Protocol: Tcp Udp Sctp;
    RestartCondition: None OnFailure Any;
    FailureAction: Pause Continue Rollback;
    RollOrder: StopFirst StartFirst;
);

pub(crate) fn requested_role(number: i32) -> Result<Role, Failure> {
    let role = v1::Role::try_from(number).ok().and_then(Role::from_proto);
    role.ok_or_else(|| Failure::invalid(format!("unknown role {number}; use worker or manager")))
}

/// The role in a request, or `None` if the request has none.
pub(crate) fn requested_role_if_any(number: i32) -> Result<Option<Role>, Failure> {
    if number == 0 { Ok(None) } else { requested_role(number).map(Some) }
}

pub(crate) fn requested_operator_role(number: i32) -> Result<OperatorRole, Failure> {
    let role = v1::OperatorRole::try_from(number).ok().and_then(OperatorRole::from_proto);
    role.ok_or_else(|| Failure::invalid(format!("unknown role {number}; use viewer, operator, admin or runner")))
}

/// The availability in a request, or `None` if the request has none.
pub(crate) fn requested_availability(number: i32) -> Result<Option<Availability>, Failure> {
    match v1::Availability::try_from(number) {
        Ok(availability) => Ok(Availability::from_proto(availability)),
        Err(_) => Err(Failure::invalid(format!("unknown availability {number}; use active, pause or drain"))),
    }
}

pub(crate) fn executor_to_proto(executor: &Executor) -> v1::Executor {
    match executor {
        Executor::Process => v1::Executor::Process,
        Executor::Files => v1::Executor::Files,
        Executor::Swarm { .. } => v1::Executor::Swarm,
        Executor::Container | Executor::ContainerWith(_) => v1::Executor::Container,
    }
}

/// Converts a grant's `on-change` setting to the API's enum and a signal name. The name is empty unless the setting is
/// `Signal`.
pub(super) fn on_change_to_proto(on_change: &OnChange) -> (v1::OnChange, String) {
    match on_change {
        OnChange::Swap => (v1::OnChange::Swap, String::new()),
        OnChange::Restart => (v1::OnChange::Restart, String::new()),
        OnChange::Signal(signal) => (v1::OnChange::Signal, signal.clone()),
        OnChange::Auto => (v1::OnChange::Auto, String::new()),
    }
}
