//! Decides which actions the session's role and team allow, so that no other is offered. The managers decide on each
//! call themselves, so a key that is not offered leads to their refusal.

use wardroom_api::teams::owns;
use wardroom_api::v1::OperatorRole;
use wardroom_view::{access, format};

use super::{Action, Binding};
use crate::model::{ListId, Model};
use crate::operations::OperationId;
use crate::rows::selection;

/// What an action needs beyond the role operator.
enum Need {
    Nothing,
    Admin,
    /// The team must own the selected secret, or the selected service.
    Secret,
    Service,
}

pub(super) fn may(model: &Model, binding: &Binding) -> bool {
    let Some(myself) = model.myself().filter(|myself| myself.role() != OperatorRole::Admin) else { return true };
    let team = access::team_of(&model.cluster, myself);
    let is_own = |name: Option<&str>| team.zip(name).is_none_or(|(team, name)| owns(&team.patterns, name));
    match need(model, binding.action) {
        Need::Nothing => true,
        Need::Admin => false,
        Need::Secret => is_own(selection::secret(model).map(|secret| secret.name.as_str())),
        Need::Service => is_own(selection::service(model).map(format::service_name)),
    }
}

fn need(model: &Model, action: Action) -> Need {
    match action {
        Action::Change(id) => need_of_operation(id, model.focused()),
        Action::ShowToken | Action::ShowUnlockKey => Need::Admin,
        Action::Test if model.focused() == ListId::Alerts => Need::Admin,
        Action::Logs => Need::Service,
        Action::Edit if selection::service(model).is_some() => Need::Service,
        Action::Edit | Action::EditSecret => Need::Secret,
        _ => Need::Nothing,
    }
}

fn need_of_operation(id: OperationId, list: ListId) -> Need {
    use OperationId as Id;
    match id {
        Id::GrantSecret if list == ListId::Services => Need::Service,
        Id::RotateSecret
        | Id::RevokeSecret
        | Id::PruneSecret
        | Id::RemoveSecret
        | Id::PauseOrResumeRotation
        | Id::CancelRotation
        | Id::RollBackSecret
        | Id::EditPolicy
        | Id::GrantSecret => Need::Secret,
        Id::WithdrawSecret | Id::ScaleService | Id::ReplaceTasks | Id::RollBackService | Id::RemoveService => {
            Need::Service
        }
        Id::CreateSecret
        | Id::CreateService
        | Id::CreateConfig
        | Id::ImportEnvironment
        | Id::ImportFromSource
        | Id::DeployStack
        | Id::UpdateStack
        | Id::RemoveStack
        | Id::FindLeak
        | Id::SaveLeakReport
        | Id::VerifyBackup
        | Id::ExportBackup => Need::Nothing,
        Id::WriteOffCopies
        | Id::PromoteOrDemoteNode
        | Id::SetAvailability
        | Id::EditLabels
        | Id::RemoveNode
        | Id::StepDown
        | Id::CauseFault
        | Id::RotateUnlockKey
        | Id::ToggleAutolock
        | Id::RotateDiskKeys
        | Id::Lock
        | Id::RotateRoot
        | Id::RotateJoinToken
        | Id::AddOperator
        | Id::EditOperator
        | Id::RenewOperator
        | Id::GiveNodeToTeam
        | Id::RemoveOperator
        | Id::CreateTeam
        | Id::EditTeam
        | Id::AddMember
        | Id::RemoveTeam
        | Id::BackUp
        | Id::ScheduleBackups
        | Id::EndBackupSchedule
        | Id::AddReceiver
        | Id::ReplaceReceiver
        | Id::RemoveReceiver
        | Id::EditAlertSettings
        | Id::MuteOrUnmute
        | Id::AddSource
        | Id::ReplaceLogin
        | Id::RemoveSource => Need::Admin,
    }
}
