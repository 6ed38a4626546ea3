//! Lists the operations, such as rotating a secret, that the user can start with a key. Each opens a page with a form.
//! The submodules build these pages, one module per topic.
//!
//! To add an operation, give it an [`OperationId`]. The compiler then points to the matches that define which clusters
//! support it and which page it opens. Add a binding to `keymap`. If typing the command without its arguments should
//! also open the page, add the command to [`typed`].

use wardroom_api::ClusterView;
use wardroom_api::v1::{Node, Secret};
use wardroom_view::{Backend, Capabilities, keys, rotations};

use self::monitoring::{alerts, backups};
use super::lookup::{self, node_reference};
use super::page::args;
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

/// Passed to a page for a new object, so that its name field starts empty.
const NO_NAME: &str = "";

/// An operation that the user can start with a key or from the menu, such as rotating a secret.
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
    AssignNodeToTeam,
    RemoveTeam,
    BackUp,
    VerifyBackup,
    ExportBackup,
    ScheduleBackups,
    EndBackupSchedule,
    AddReceiver,
    ReplaceReceiver,
    /// Removes the selected alert receiver, or the selected forwarder of the audit log.
    RemoveReceiver,
    EditAlertSettings,
    MuteOrUnmute,
    /// Restores an earlier value of the secret. If the secret is being rotated, this cancels the rotation instead.
    RollBackSecret,
    EditPolicy,
    FindLeak,
    SaveLeakReport,
    CreateConfig,
    ImportEnvironment,
    AddSource,
    ReplaceCredentials,
    ImportFromSource,
    RemoveSource,
    DeployStack,
    UpdateStack,
    RemoveStack,
}

impl OperationId {
    /// Returns an error if this kind of cluster does not support the operation.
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
            | Self::AssignNodeToTeam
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
            Self::AddSource | Self::ReplaceCredentials | Self::ImportFromSource | Self::RemoveSource => {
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

    /// Whether the operation can be started without a selected row, as creating a secret can.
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

    /// Builds the page of this operation for the selected objects.
    pub fn page(self, selected: &Selected<'_>) -> Result<Page, PageError> {
        let page = self.build_page(selected)?;
        Ok(self.with_origin_and_subjects(selected, page))
    }

    /// Like [`Self::page`], but a few pages get their old layout. Lessons in the old file format 1 replay keys that
    /// only work with that layout.
    pub fn legacy_page(self, selected: &Selected<'_>) -> Result<Page, PageError> {
        let page = match self {
            Self::CauseFault => fault::legacy_page(selected.view, selected.require_no_marked_rows()?.node),
            Self::RevokeSecret if selected.marked.is_none() && selected.version.is_none() => {
                revoke::old_versions_page(selected.view, selected.secret()?)
            }
            Self::GrantSecret => grant_secret::legacy_page(selected.require_no_marked_rows()?)?,
            _ => self.build_page(selected)?,
        };
        Ok(self.with_origin_and_subjects(selected, page))
    }

    /// Stores in the page which operation opened it, and a copy of the objects that it applies to. If one of those
    /// objects changes while the page is open, the console can then notice that and rebuild the page.
    fn with_origin_and_subjects(self, selected: &Selected<'_>, mut page: Page) -> Page {
        page.origin = Some(Origin::Action(self));
        // A grant can be started without a row, but applies to the selected one if there is any.
        let uses_selection = self == Self::GrantSecret || !self.needs_no_row();
        if uses_selection {
            page.subjects = Subject::from_selection(selected);
        }
        page
    }

    /// Calls the function that builds this operation's page. Fails if the selection lacks the object that the operation
    /// needs.
    fn build_page(self, selected: &Selected<'_>) -> Result<Page, PageError> {
        let view = selected.view;
        Ok(match self {
            Self::CreateSecret => secrets::create_page(view, NO_NAME),
            Self::RotateSecret => secrets::rotate_page(&selected.secrets()?, secrets::EraseDefault::OnIfReplaceable),
            Self::RevokeSecret if selected.marked.is_some() => {
                revoke::all_versions_page(view, &selected.secret_names()?)
            }
            Self::RevokeSecret => revoke::version_page(view, selected.secret()?, selected.version),
            Self::PruneSecret => revoke::prune_page(&selected.secret_names()?),
            Self::WriteOffCopies => unconfirmed_copies::write_off_page(view, &selected.secret_names()?)?,
            Self::RemoveSecret => page_without_form(&["secret", "rm"], &selected.secret_names()?),
            Self::PauseOrResumeRotation => steer_rotation::pause_or_resume_page(view, selected.secret()?)?,
            Self::CancelRotation => steer_rotation::cancel_page(view, selected.secret()?)?,
            Self::GrantSecret => grant_secret::page(selected.require_no_marked_rows()?)?,
            Self::WithdrawSecret => page_without_form(
                &["service", "update", "--secret-rm", &selected.secret()?.name],
                &selected.service_names()?,
            ),
            Self::CreateService => services::create_page(view),
            Self::ScaleService => services::scale_page(&selected.services()?, None),
            Self::ReplaceTasks => page_without_form(&["service", "update", "--force"], &selected.service_names()?),
            Self::RollBackService => page_without_form(&["service", "rollback"], &selected.service_names()?),
            Self::RemoveService => page_without_form(&["service", "rm"], &selected.service_names()?),
            Self::PromoteOrDemoteNode => nodes::role_page(&selected.nodes()?),
            Self::SetAvailability => nodes::availability_page(&unambiguous_nodes(selected)?),
            Self::EditLabels => nodes::labels_page(selected.require_no_marked_rows()?.node()?),
            Self::RemoveNode => nodes::remove_page(&unambiguous_nodes(selected)?),
            Self::StepDown => nodes::step_down_page(view, selected.manager),
            Self::CauseFault => fault::page(view, selected.require_no_marked_rows()?.node),
            Self::RotateUnlockKey => Page::from_line(args(["swarm", "unlock-key", "--rotate"])),
            Self::ToggleAutolock => {
                Page::from_line(args(["swarm", "update", &format!("--autolock={}", !keys::is_autolock_on(view))]))
            }
            Self::RotateDiskKeys => Page::from_line(args(["swarm", "dek", "--rotate"])),
            Self::Lock => Page::from_line(args(["swarm", "lock"])),
            Self::RotateRoot => Page::from_line(args(["swarm", "ca", "--rotate"])),
            Self::RotateJoinToken => cluster::token_page(selected.token_role),
            Self::RemoveOperator => Page::from_line(args(["operator", "rm", &selected.operator()?.name])),
            Self::BackUp => cluster::backup_page(view, None),
            Self::VerifyBackup => backups::verify_page(view, selected.backup, selected.is_read_only),
            Self::ExportBackup => backups::export_page(view, selected.backup),
            Self::ScheduleBackups => backups::schedule_page(view),
            Self::EndBackupSchedule => Page::from_line(args(["backup", "schedule", "--off"])),
            Self::AddReceiver => alerts::add_page(),
            Self::ReplaceReceiver => alerts::edit_page(selected.receiver.ok_or(PageError::NoReceiverSelected)?),
            Self::RemoveReceiver => alerts::remove_page(selected)?,
            Self::EditAlertSettings => alerts::settings_page(view),
            Self::MuteOrUnmute => alerts::mute_or_unmute_page(selected.finding.ok_or(PageError::NoFindingSelected)?),
            Self::AddOperator => operators::add_page(view, NO_NAME),
            Self::EditOperator => operators::update_page(view, selected.operator()?, selected.now_ms),
            Self::RenewOperator => operators::renew_page(selected.operator()?, selected.now_ms)?,
            Self::AssignNodeToTeam => operators::assign_node_page(view, selected.team()?)?,
            Self::CreateTeam => operators::create_team_page(),
            Self::EditTeam => operators::edit_team_page(selected.team()?),
            Self::AddMember => operators::member_page(view, selected.team()?),
            Self::RemoveTeam => Page::from_line(args(["team", "rm", &selected.team()?.name])),
            Self::RollBackSecret => {
                cancel_or_rollback_page(view, selected.require_no_marked_rows()?.secret()?, selected.version)?
            }
            Self::EditPolicy => policy::page(view, selected.require_no_marked_rows()?.secret()?),
            Self::FindLeak => leak::find_page(),
            Self::SaveLeakReport => leak::report_page(selected.leak.ok_or(PageError::NoSecretSelected)?),
            Self::CreateConfig => from_files::config_page(),
            Self::ImportEnvironment => from_files::environment_page(),
            Self::AddSource => sources::add_page(view, NO_NAME),
            Self::ReplaceCredentials => sources::add_page(view, selected.source()?),
            Self::ImportFromSource => sources::import_page(selected.source()?),
            Self::RemoveSource => Page::from_line(args(["source", "rm", selected.source()?])),
            Self::DeployStack => from_files::stack_page(NO_NAME),
            Self::UpdateStack => from_files::stack_page(selected.stack()?),
            Self::RemoveStack => Page::from_line(args(["stack", "rm", selected.stack()?])),
        })
    }
}

/// Builds the page that cancels the secret's running rotation, or else the page that restores an earlier value.
fn cancel_or_rollback_page(view: &ClusterView, secret: &Secret, version: Option<u32>) -> Result<Page, PageError> {
    if view.rotation_of_secret(&secret.id).is_some_and(rotations::is_running) {
        steer_rotation::cancel_page(view, secret)
    } else {
        rollback::page(view, secret, version)
    }
}

/// Builds a page without fields that runs the command once for each name.
fn page_without_form(command: &[&str], names: &Targets<'_, str>) -> Page {
    let mut lines = Vec::new();
    for name in names.iter() {
        let mut line: Vec<String> = command.iter().copied().map(str::to_owned).collect();
        line.push(name.to_owned());
        lines.push(line);
    }
    Page::from_lines(lines)
}

/// Returns the marked or selected nodes. Fails if one of them shares its hostname with another node, because the
/// command line would then be ambiguous.
fn unambiguous_nodes<'a>(selected: &Selected<'a>) -> Result<Targets<'a, Node>, PageError> {
    let nodes = selected.nodes()?;
    for node in nodes.iter() {
        lookup::node(selected.view, node_reference(node))?;
    }
    Ok(nodes)
}
