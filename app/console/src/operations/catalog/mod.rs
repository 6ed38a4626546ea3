//! Lists the operations that a key opens. Each subject has a file with the functions that build its pages.
//!
//! To add one, give it an [`OperationId`]. The compiler then asks on which clusters it exists and for its page. Add a
//! binding to `keymap`. If a typed command without its arguments should open the page too, add it to [`typed`].

use wardroom_api::ClusterView;
use wardroom_api::v1::Node;
use wardroom_view::format::service_name;
use wardroom_view::{Backend, Capabilities, keys, rotations};

use self::monitoring::{alerts, backups};
use super::lookup::{self, node_reference};
use super::page::words;
use super::selected::Targets;
use super::{Origin, Page, PageError, Selected, Subject};

pub mod cluster;
pub mod edit_config;
pub mod edit_service;
mod fault;
pub mod from_files;
pub mod grant_secret;
pub mod leak;
pub mod monitoring;
pub mod nodes;
pub mod operators;
pub mod policy;
pub mod revoke;
pub mod rollback;
pub mod secrets;
pub mod services;
pub mod sources;
pub mod steer_rotation;
pub mod typed;
pub mod unconfirmed_copies;

/// An operation that a key opens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationId {
    CreateSecret,
    RotateSecret,
    RevokeSecret,
    PruneSecret,
    WriteOffCopies,
    RemoveSecret,
    /// Runs without confirmation, because the same key undoes it.
    PauseOrResumeRotation,
    CancelRotation,
    GrantSecret,
    WithdrawSecret,
    CreateService,
    ScaleService,
    ReplaceTasks,
    RollBackService,
    RemoveService,
    PromoteOrDemoteNode,
    SetAvailability,
    EditLabels,
    RemoveNode,
    StepDown,
    CauseFault,
    RotateUnlockKey,
    ToggleAutolock,
    RotateDiskKeys,
    Lock,
    RotateRoot,
    RotateJoinToken,
    AddOperator,
    EditOperator,
    RenewOperator,
    RemoveOperator,
    CreateTeam,
    EditTeam,
    AddMember,
    GiveNodeToTeam,
    RemoveTeam,
    BackUp,
    VerifyBackup,
    ExportBackup,
    ScheduleBackups,
    EndBackupSchedule,
    AddReceiver,
    ReplaceReceiver,
    /// Or the selected forwarder.
    RemoveReceiver,
    EditAlertSettings,
    MuteOrUnmute,
    /// While the secret is being rotated, cancels that.
    RollBackSecret,
    EditPolicy,
    FindLeak,
    SaveLeakReport,
    CreateConfig,
    ImportEnvironment,
    AddSource,
    ReplaceLogin,
    ImportFromSource,
    RemoveSource,
    DeployStack,
    UpdateStack,
    RemoveStack,
}

impl OperationId {
    /// Refuses an operation that this kind of cluster does not have.
    pub fn check_supported(self, view: &ClusterView, is_demo: bool) -> Result<(), PageError> {
        let capabilities = Capabilities::of(view);
        let is_supported = match self {
            Self::CauseFault => return if is_demo { Ok(()) } else { Err(PageError::NotADemo) },
            Self::CreateService | Self::StepDown | Self::Lock => capabilities.backend == Backend::Wardroom,
            Self::RotateDiskKeys => capabilities.reports_disk_keys,
            Self::RemoveOperator
            | Self::AddOperator
            | Self::EditOperator
            | Self::RenewOperator
            | Self::GiveNodeToTeam
            | Self::CreateTeam
            | Self::EditTeam
            | Self::AddMember
            | Self::RemoveTeam => capabilities.has_operators,
            Self::BackUp
            | Self::VerifyBackup
            | Self::ExportBackup
            | Self::ScheduleBackups
            | Self::EndBackupSchedule => capabilities.has_backups,
            Self::AddReceiver
            | Self::ReplaceReceiver
            | Self::RemoveReceiver
            | Self::EditAlertSettings
            | Self::MuteOrUnmute => capabilities.has_monitoring,
            Self::FindLeak => capabilities.reads_stored_values,
            Self::AddSource | Self::ReplaceLogin | Self::ImportFromSource | Self::RemoveSource => {
                capabilities.has_sources
            }
            Self::CreateSecret
            | Self::RotateSecret
            | Self::RevokeSecret
            | Self::PruneSecret
            | Self::WriteOffCopies
            | Self::RemoveSecret
            | Self::PauseOrResumeRotation
            | Self::CancelRotation
            | Self::GrantSecret
            | Self::WithdrawSecret
            | Self::ScaleService
            | Self::ReplaceTasks
            | Self::RollBackService
            | Self::RemoveService
            | Self::PromoteOrDemoteNode
            | Self::SetAvailability
            | Self::EditLabels
            | Self::RemoveNode
            | Self::RotateUnlockKey
            | Self::ToggleAutolock
            | Self::RotateRoot
            | Self::RollBackSecret
            | Self::EditPolicy
            | Self::SaveLeakReport
            | Self::CreateConfig
            | Self::ImportEnvironment
            | Self::DeployStack
            | Self::UpdateStack
            | Self::RemoveStack
            | Self::RotateJoinToken => true,
        };
        if is_supported { Ok(()) } else { Err(PageError::NotOnDockerSwarm) }
    }

    /// Whether the operation is possible in an empty list.
    pub fn needs_no_row(self) -> bool {
        matches!(
            self,
            Self::CreateSecret
                | Self::CreateConfig
                | Self::CreateService
                | Self::ImportEnvironment
                | Self::AddSource
                | Self::AddOperator
                | Self::CreateTeam
                | Self::DeployStack
                | Self::BackUp
                | Self::VerifyBackup
                | Self::ExportBackup
                | Self::ScheduleBackups
                | Self::EndBackupSchedule
                | Self::AddReceiver
                | Self::EditAlertSettings
                | Self::FindLeak
                | Self::CauseFault
                | Self::GrantSecret
        )
    }

    /// The page for the selected objects.
    pub fn page(self, selected: &Selected<'_>) -> Result<Page, PageError> {
        Ok(self.about(selected, self.build(selected)?))
    }

    /// The same page as the keys of a lesson in format 1 expect it.
    pub fn former_page(self, selected: &Selected<'_>) -> Result<Page, PageError> {
        let page = match self {
            Self::CauseFault => fault::former_page(selected.view, selected.without_marks()?.node),
            Self::RevokeSecret if selected.marked.is_none() && selected.version.is_none() => {
                revoke::old_versions_page(selected.view, selected.secret()?)
            }
            Self::GrantSecret => grant_secret::former_page(selected.without_marks()?)?,
            _ => self.build(selected)?,
        };
        Ok(self.about(selected, page))
    }

    fn about(self, selected: &Selected<'_>, mut page: Page) -> Page {
        page.origin = Some(Origin::Key(self));
        if self == Self::GrantSecret || !self.needs_no_row() {
            page.subjects = Subject::selected(selected);
        }
        page
    }

    fn build(self, selected: &Selected<'_>) -> Result<Page, PageError> {
        let view = selected.view;
        let secret_names = || selected.secrets().map(|secrets| secrets.map(|secret| secret.name.as_str()));
        let service_names = || selected.services().map(|services| services.map(service_name));
        let source = || selected.source.ok_or(PageError::NoSourceSelected);
        let operator = || selected.operator.ok_or(PageError::NoOperatorSelected);
        let team = || selected.team.ok_or(PageError::NoTeamSelected);
        let stack = || selected.stack.ok_or(PageError::NoStackSelected);
        Ok(match self {
            Self::CreateSecret => secrets::create_page(view, ""),
            Self::RotateSecret => secrets::rotate_page(view, &selected.secrets()?, secrets::OldValue::ByKindOfSecret),
            Self::RevokeSecret if selected.marked.is_some() => revoke::all_versions_page(view, &secret_names()?),
            Self::RevokeSecret => revoke::version_page(view, selected.secret()?, selected.version.unwrap_or(0)),
            Self::PruneSecret => revoke::prune_page(&secret_names()?),
            Self::WriteOffCopies => unconfirmed_copies::write_off_page(view, &secret_names()?)?,
            Self::RemoveSecret => without_form(&["secret", "rm"], &secret_names()?),
            Self::PauseOrResumeRotation => steer_rotation::pause_or_resume_page(view, selected.secret()?)?,
            Self::CancelRotation => steer_rotation::cancel_page(view, selected.secret()?)?,
            Self::GrantSecret => grant_secret::page(selected.without_marks()?)?,
            Self::WithdrawSecret => {
                without_form(&["service", "update", "--secret-rm", &selected.secret()?.name], &service_names()?)
            }
            Self::CreateService => services::create_page(view),
            Self::ScaleService => services::scale_page(&selected.services()?, None),
            Self::ReplaceTasks => without_form(&["service", "update", "--force"], &service_names()?),
            Self::RollBackService => without_form(&["service", "rollback"], &service_names()?),
            Self::RemoveService => without_form(&["service", "rm"], &service_names()?),
            Self::PromoteOrDemoteNode => nodes::role_page(&selected.nodes()?),
            Self::SetAvailability => nodes::availability_page(&unambiguous_nodes(selected)?),
            Self::EditLabels => nodes::labels_page(selected.without_marks()?.node()?),
            Self::RemoveNode => nodes::remove_page(&unambiguous_nodes(selected)?),
            Self::StepDown => nodes::step_down_page(view, selected.manager),
            Self::CauseFault => fault::page(view, selected.without_marks()?.node),
            Self::RotateUnlockKey => Page::of_line(words(["swarm", "unlock-key", "--rotate"])),
            Self::ToggleAutolock => {
                Page::of_line(words(["swarm", "update", &format!("--autolock={}", !keys::autolock(view))]))
            }
            Self::RotateDiskKeys => Page::of_line(words(["swarm", "dek", "--rotate"])),
            Self::Lock => Page::of_line(words(["swarm", "lock"])),
            Self::RotateRoot => Page::of_line(words(["swarm", "ca", "--rotate"])),
            Self::RotateJoinToken => cluster::token_page(selected.token_role),
            Self::RemoveOperator => Page::of_line(words(["operator", "rm", &operator()?.name])),
            Self::BackUp => cluster::backup_page(view, None),
            Self::VerifyBackup => backups::verify_page(view, selected.backup, selected.is_read_only),
            Self::ExportBackup => backups::export_page(view, selected.backup),
            Self::ScheduleBackups => backups::schedule_page(view),
            Self::EndBackupSchedule => Page::of_line(words(["backup", "schedule", "--off"])),
            Self::AddReceiver => alerts::add_page(),
            Self::ReplaceReceiver => alerts::edit_page(selected.receiver.ok_or(PageError::NoReceiverSelected)?),
            Self::RemoveReceiver => alerts::remove_page(selected)?,
            Self::EditAlertSettings => alerts::settings_page(view),
            Self::MuteOrUnmute => alerts::mute_or_unmute_page(selected.finding.ok_or(PageError::NoFindingSelected)?),
            Self::AddOperator => operators::add_page(view, ""),
            Self::EditOperator => operators::update_page(view, operator()?, selected.now_ms),
            Self::RenewOperator => operators::renew_page(operator()?, selected.now_ms)?,
            Self::GiveNodeToTeam => operators::own_node_page(view, team()?)?,
            Self::CreateTeam => operators::team_page(None),
            Self::EditTeam => operators::team_page(Some(team()?)),
            Self::AddMember => operators::member_page(view, team()?),
            Self::RemoveTeam => Page::of_line(words(["team", "rm", &team()?.name])),
            Self::RollBackSecret => match selected.without_marks()?.secret()? {
                secret if view.rotation_of_secret(&secret.id).is_some_and(rotations::is_running) => {
                    steer_rotation::cancel_page(view, secret)?
                }
                secret => rollback::page(view, secret, selected.version)?,
            },
            Self::EditPolicy => policy::page(view, selected.without_marks()?.secret()?),
            Self::FindLeak => leak::find_page(),
            Self::SaveLeakReport => leak::report_page(selected.leak.ok_or(PageError::NoSecretSelected)?),
            Self::CreateConfig => from_files::config_page(),
            Self::ImportEnvironment => from_files::environment_page(),
            Self::AddSource => sources::add_page(view, ""),
            Self::ReplaceLogin => sources::add_page(view, source()?),
            Self::ImportFromSource => sources::import_page(source()?),
            Self::RemoveSource => Page::of_line(words(["source", "rm", source()?])),
            Self::DeployStack => from_files::stack_page(""),
            Self::UpdateStack => from_files::stack_page(stack()?),
            Self::RemoveStack => Page::of_line(words(["stack", "rm", stack()?])),
        })
    }
}

/// The page that runs the command once for each name.
fn without_form(command: &[&str], names: &Targets<'_, str>) -> Page {
    let line = |name| command.iter().copied().chain([name]).map(str::to_owned).collect();
    Page::of_lines(names.iter().map(line).collect())
}

/// The marked or selected nodes, if a command line can name each of them.
fn unambiguous_nodes<'a>(selected: &Selected<'a>) -> Result<Targets<'a, Node>, PageError> {
    let nodes = selected.nodes()?;
    for node in nodes.iter() {
        lookup::node(selected.view, node_reference(node))?;
    }
    Ok(nodes)
}
