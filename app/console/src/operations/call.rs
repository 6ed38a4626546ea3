//! Defines the API calls that operations make, and their answers.

use wardroom_api::v1::value::Source::{Bytes, Earlier};
use wardroom_api::v1::{self, CheckLevel, PlanCheck, Value};
use wardroom_api::{Method, Outcome, Written};
use wardroom_commands::backup_file::BackedUp;

use super::{CommandJob, CommandOutput, batch};

/// A call to the cluster, with its request message.
#[derive(Debug, PartialEq)]
pub enum Call {
    CreateSecret(v1::CreateSecretRequest),
    RotateSecret(v1::RotateSecretRequest),
    RevokeSecret(v1::RevokeSecretRequest),
    RemoveSecret(v1::RemoveSecretRequest),
    CreateService(v1::CreateServiceRequest),
    UpdateService(v1::UpdateServiceRequest),
    RemoveService(v1::RemoveServiceRequest),
    RollbackService(v1::RollbackServiceRequest),
    UpdateGrants(v1::UpdateGrantsRequest),
    SteerRotation(v1::SteerRotationRequest),
    PruneVersions(v1::PruneVersionsRequest),
    WriteOffCopies(v1::WriteOffCopiesRequest),
    UpdateNode(v1::UpdateNodeRequest),
    RemoveNode(v1::RemoveNodeRequest),
    StepDown(v1::StepDownRequest),
    RotateRoot(v1::RotateRootRequest),
    RotateJoinToken(v1::RotateJoinTokenRequest),
    RemoveOperator(v1::RemoveOperatorRequest),
    UpdateCluster(v1::UpdateClusterRequest),
    RotateUnlockKey(v1::RotateUnlockKeyRequest),
    RotateDek(v1::RotateDekRequest),
    Status,
    List(v1::ListRequest),
    ReadConfig(v1::ReadConfigRequest),
    GetJoinToken(v1::GetJoinTokenRequest),
    GetUnlockKey(v1::GetUnlockKeyRequest),
    /// Confirms that an operator has stored that unlock key, so that the managers may need it.
    KeepUnlockKey(u32),
    Backup(BackupJob),
    /// Shows what a locked manager waits for.
    GetLock,
    Unlock(v1::UnlockRequest),
    CloseLock,
    /// Causes a fault in a demo, or undoes it.
    Fault(v1::FaultRequest),
    /// Asks about the daemon behind a local socket. An embedded cluster has none.
    Daemon,
    Command(CommandJob),
    /// Makes the calls one after the other, each with its title. Stops at the first that is refused.
    Together(Vec<(String, Call)>),
}

/// Runs the same code for the request of every change, and the code that follows for each other call.
macro_rules! match_call {
    ($call:expr, $request:ident => $do:expr, $($other:pat => $otherwise:expr,)+) => {
        match $call {
            Call::CreateSecret($request) => $do,
            Call::RotateSecret($request) => $do,
            Call::RevokeSecret($request) => $do,
            Call::RemoveSecret($request) => $do,
            Call::CreateService($request) => $do,
            Call::UpdateService($request) => $do,
            Call::RemoveService($request) => $do,
            Call::RollbackService($request) => $do,
            Call::UpdateGrants($request) => $do,
            Call::SteerRotation($request) => $do,
            Call::PruneVersions($request) => $do,
            Call::WriteOffCopies($request) => $do,
            Call::UpdateNode($request) => $do,
            Call::RemoveNode($request) => $do,
            Call::StepDown($request) => $do,
            Call::RotateRoot($request) => $do,
            Call::RotateJoinToken($request) => $do,
            Call::RemoveOperator($request) => $do,
            Call::UpdateCluster($request) => $do,
            Call::RotateUnlockKey($request) => $do,
            Call::RotateDek($request) => $do,
            $($other => $otherwise,)+
        }
    };
}
pub(crate) use match_call;

impl Call {
    /// Turns the call into a request for its plan, if the leader can plan it. The request contains no value.
    pub fn only_plan(&mut self) -> bool {
        match self {
            Self::Together(parts) => return parts.iter_mut().all(|(_, call)| call.only_plan()),
            Self::Command(job) => return job.only_plan(),
            // The number of an earlier version is no value, and the plan checks it.
            Self::RotateSecret(request) => drop(request.value.take_if(|it| !matches!(it.source, Some(Earlier(_))))),
            _ => {}
        }
        self.plan_fields().map(|(plan_only, _)| *plan_only = true).is_some()
    }

    /// Binds the call to the displayed plan: the leader refuses it if the objects have changed. Calls that are made
    /// together are not bound, because each one changes the objects of the next one's plan.
    pub fn bind(&mut self, basis: &str) -> bool {
        self.plan_fields().map(|(_, plan_basis)| basis.clone_into(plan_basis)).is_some()
    }

    /// The fields `plan_only` and `plan_basis`; `None` if the leader cannot plan the change.
    fn plan_fields(&mut self) -> Option<(&mut bool, &mut String)> {
        match_call!(self, request => request.plan_fields(), _ => None,)
    }

    /// Whether a value, passphrase or token passes through the call.
    pub fn is_confidential(&self) -> bool {
        fn is_confidential<M: Method>(_: &M) -> bool {
            M::IS_CONFIDENTIAL
        }
        match_call!(self,
            request => is_confidential(request),
            Self::Backup(_) | Self::GetJoinToken(_) | Self::GetUnlockKey(_) | Self::Unlock(_) => true,
            _ => false,
        )
    }

    /// Sets the value of a new version. Calls that are made together each get their own.
    pub fn set_value(&mut self, value: &dyn Fn() -> Value) {
        match self {
            Self::CreateSecret(request) => request.value = Some(value()),
            Self::RotateSecret(request) => request.value = Some(value()),
            Self::Command(job) => {
                if let Some(Bytes(bytes)) = value().source.take() {
                    job.input = Some(v1::Confidential::new(bytes));
                }
            }
            Self::Together(parts) => parts.iter_mut().for_each(|(_, call)| call.set_value(value)),
            _ => {}
        }
    }
}

/// A backup, and its file on this machine.
#[derive(Debug, PartialEq)]
pub struct BackupJob {
    pub path: String,
    pub request: v1::BackupRequest,
}

#[derive(Debug, PartialEq)]
pub enum Response {
    Changed(Outcome),
    Status(Box<v1::StatusResponse>),
    Listed(v1::ListResponse),
    Config(v1::ReadConfigResponse),
    /// A token to show. The answer to `RotateJoinToken` is wiped without being displayed.
    JoinToken(v1::JoinTokenResponse),
    UnlockKey(v1::GetUnlockKeyResponse),
    UnlockKeyKept,
    BackedUp(BackedUp),
    Lock(v1::LockFacts),
    Fault(v1::FaultResponse),
    Daemon,
    Ran(CommandOutput),
    Together(BatchResult),
}

/// The results of calls that were made one after the other.
#[derive(Debug, Default, PartialEq)]
pub struct BatchResult {
    /// The completed calls, with their titles.
    pub done: Vec<(String, Response)>,
    /// The title of the call that was refused, and the reason. Later calls were not made.
    pub stopped: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Accepted {
    pub index: u64,
    /// The object's id, if the answer contains it.
    pub id: String,
    /// The number of the DEK rotation that the change started; 0 for none.
    pub order: u64,
    /// Further details, such as the versions that were destroyed.
    pub detail: String,
    /// The results of the single changes of a group.
    pub parts: Vec<Accepted>,
    /// Why the rest of the group was not changed.
    pub stopped: Option<String>,
}

impl From<Outcome> for Accepted {
    fn from(it: Outcome) -> Self {
        let (id, detail) = match it.leader {
            none if none.is_empty() => (it.id, it.destroyed.join(", ")),
            leader => (leader, wardroom_view::time::precise(it.gap_ms)),
        };
        Self { index: it.index, id, order: it.order, detail, ..Self::default() }
    }
}

impl Response {
    pub fn changed(response: impl Written) -> Self {
        Self::Changed(response.outcome())
    }

    /// Returns the plan, if one was requested, and the accepted change.
    pub fn split(self) -> (Option<v1::Plan>, Accepted) {
        match self {
            Self::Changed(mut outcome) => (outcome.plan.take(), outcome.into()),
            Self::BackedUp(it) => (None, Accepted { index: it.index, ..Accepted::default() }),
            Self::Fault(it) => (None, Accepted { detail: it.text, ..Accepted::default() }),
            Self::Together(BatchResult { done, stopped }) => {
                let split = |(title, response): (String, Self)| {
                    let (plan, accepted) = response.split();
                    (plan.map(|plan| (title, plan)), accepted)
                };
                let (plans, parts): (Vec<_>, Vec<_>) = done.into_iter().map(split).unzip();
                let mut plan = batch::merged(plans.into_iter().flatten().collect());
                if let Some(text) = stopped.clone() {
                    let level = CheckLevel::Blocked.into();
                    plan.checks.push(PlanCheck { level, text });
                    plan.runnable = false;
                }
                let accepted = Accepted { parts, stopped, ..Accepted::default() };
                (Some(plan), accepted)
            }
            _ => (None, Accepted::default()),
        }
    }
}
