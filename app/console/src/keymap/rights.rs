//! Decides which actions the user's role and team allow, so that the console offers only those. Each action is mapped
//! to the API method that it calls, and `wardroom_api::rights` says who may call that method. This does not enforce
//! anything: if the user presses a key that is not offered, the managers refuse the call.

use wardroom_api::Rpc;
use wardroom_api::rights::{Callers, TeamRule};
use wardroom_api::teams::owns;
use wardroom_api::v1::OperatorRole;
use wardroom_view::{access, format};

use super::{Action, Binding};
use crate::model::{ListId, Model, ScreenId};
use crate::operations::OperationId;
use crate::rows::selection;

/// Whether the user's role and team allow the action on the selected row. If the console does not know which operator
/// the user is, everything counts as allowed.
pub(super) fn is_allowed(model: &Model, binding: &Binding) -> bool {
    let Some(myself) = model.current_operator() else { return true };
    if myself.role() == OperatorRole::Admin {
        return true;
    }
    // An action that makes no restricted call is open to everyone.
    let Some(allowed_callers) = callers(model, binding.action) else { return true };
    let team_rule = match allowed_callers {
        Callers::Viewers(rule) => rule,
        Callers::Operators(rule) if myself.role() == OperatorRole::Operator => rule,
        // The call needs a higher role than the user has, or is not meant for people.
        _ => return false,
    };

    let Some(team) = access::team_of(&model.cluster, myself) else { return true };
    // A member may act only on the objects that the team owns. The other rules do not depend on the selected row.
    let object_name = match team_rule {
        TeamRule::OwnSecrets => selection::secret(model).map(|secret| secret.name.as_str()),
        TeamRule::OwnServices => selection::service(model).map(format::service_name),
        TeamRule::AnyRequest | TeamRule::OwnNames | TeamRule::OwnOrShared => None,
    };
    object_name.is_none_or(|name| owns(&team.patterns, name))
}

/// Returns which roles may use the action. Returns `None` if anyone may, because the action needs no API call beyond
/// those that display the cluster.
fn callers(model: &Model, action: Action) -> Option<Callers> {
    let list = model.focused_list();
    let rpc = match action {
        Action::Change(id) => return callers_of_operation(id, list),
        Action::ShowToken => Rpc::GetJoinToken,
        Action::ShowUnlockKey => Rpc::GetUnlockKey,
        Action::Test if list == ListId::Alerts => Rpc::TestReceiver,
        Action::Test => Rpc::TestSource,
        Action::SlowMotion => Rpc::CauseFault,
        Action::Logs => Rpc::Logs,
        // Toggling a cell in the matrix of grants updates the service of that cell.
        Action::Toggle if *model.screen() == ScreenId::Grants => {
            return Some(Callers::Operators(TeamRule::OwnServices));
        }
        Action::Edit if selection::service(model).is_some() => Rpc::UpdateService,
        Action::Edit | Action::EditSecret => Rpc::UpdateSecret,
        _ => return None,
    };
    Some(rpc.rights().callers)
}

/// Returns which roles may run the operation from `list`. Returns `None` if the operation needs no rights.
fn callers_of_operation(id: OperationId, list: ListId) -> Option<Callers> {
    use OperationId as Id;
    let rpc = match id {
        Id::SaveLeakReport | Id::VerifyBackup | Id::ExportBackup => return None,
        // Operators may call these methods, but only admins may use them for sources or for the cluster's settings.
        Id::AddSource | Id::ReplaceCredentials | Id::RemoveSource | Id::ToggleAutolock => return Some(Callers::Admins),
        // In the list of services, the user picks the secret later. In any other list, the selected row is the secret
        // to grant, so a team member's team must own it.
        Id::GrantSecret if list != ListId::Services => return Some(Callers::Operators(TeamRule::OwnSecrets)),

        Id::CreateSecret | Id::CreateConfig | Id::ImportEnvironment | Id::ImportFromSource => Rpc::CreateSecret,
        Id::RotateSecret | Id::RollBackSecret => Rpc::RotateSecret,
        Id::PauseOrResumeRotation | Id::CancelRotation => Rpc::SteerRotation,
        Id::RevokeSecret => Rpc::RevokeSecret,
        Id::PruneSecret => Rpc::PruneVersions,
        Id::RemoveSecret => Rpc::RemoveSecret,
        Id::EditPolicy => Rpc::UpdateSecret,
        Id::WriteOffCopies => Rpc::WriteOffCopies,
        Id::FindLeak => Rpc::Scan,
        Id::GrantSecret | Id::WithdrawSecret => Rpc::UpdateGrants,
        Id::CreateService => Rpc::CreateService,
        Id::ScaleService | Id::ReplaceTasks => Rpc::UpdateService,
        Id::RollBackService => Rpc::RollbackService,
        Id::RemoveService | Id::RemoveStack => Rpc::RemoveService,
        Id::DeployStack | Id::UpdateStack => Rpc::CheckDeployment,
        Id::PromoteOrDemoteNode | Id::SetAvailability | Id::EditLabels | Id::AssignNodeToTeam => Rpc::UpdateNode,
        Id::RemoveNode => Rpc::RemoveNode,
        Id::StepDown => Rpc::StepDown,
        Id::CauseFault => Rpc::CauseFault,
        Id::RotateUnlockKey => Rpc::RotateUnlockKey,
        Id::RotateDiskKeys => Rpc::RotateDek,
        Id::Lock => Rpc::Close,
        Id::RotateRoot => Rpc::RotateRoot,
        Id::RotateJoinToken => Rpc::RotateJoinToken,
        Id::AddOperator | Id::RenewOperator => Rpc::AddOperator,
        Id::EditOperator | Id::AddMember => Rpc::UpdateOperator,
        Id::RemoveOperator => Rpc::RemoveOperator,
        Id::CreateTeam => Rpc::CreateTeam,
        Id::EditTeam => Rpc::UpdateTeam,
        Id::RemoveTeam => Rpc::RemoveTeam,
        Id::BackUp => Rpc::Backup,
        Id::ScheduleBackups | Id::EndBackupSchedule => Rpc::ScheduleBackups,
        Id::AddReceiver | Id::ReplaceReceiver => Rpc::AddReceiver,
        Id::RemoveReceiver => Rpc::RemoveReceiver,
        Id::EditAlertSettings => Rpc::UpdateMonitoring,
        Id::MuteOrUnmute => Rpc::MuteFinding,
    };
    Some(rpc.rights().callers)
}
