//! Describes the list of the tasks that one rotation changes.

use std::collections::BTreeMap;

use wardroom_api::v1::{FileRecordState, Rotation, RotationPhase, SecretFile, Task, TaskState};
use wardroom_view::order::Natural;
use wardroom_view::{format, rotations, secrets};

use crate::model::{Model, ScreenId};
use crate::rows::lists::actions;
use crate::rows::lists::services::tasks;
use crate::rows::{Columns, Description, Destination, Row, Table};
use crate::theme::{Tone, symbol};
use crate::widgets::{Column, Text, accent, bad, dim, good, line, plain, styled, warning};

pub static TASKS: Description = Description {
    initial_row: first_changing_task,
    select: tasks::select,
    details: tasks::details,
    open: Destination::service,
    actions: &[
        actions::OPEN,
        actions::PAUSE_ROTATION,
        actions::ROLL_BACK_ROTATION,
        actions::NEXT_ACROSS,
        actions::PREVIOUS_ACROSS,
    ],
    ..Description::new(table)
};

/// How far a task has got in a rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TaskProgress {
    /// The task has the secret's new version, or its old one during a rollback.
    Updated,
    Changing,
    /// The task still has the version that is being replaced.
    NotStarted,
    /// The task's worker is unreachable.
    Unknown,
    Failed,
}

/// The version that the tasks get, and the one that it replaces.
pub struct Versions {
    pub to: u32,
    pub from: u32,
}

/// Returns the version that the tasks are moving to, and the one that they are leaving. During and after a rollback,
/// the tasks move back, so the rotation's `to` and `from` are swapped.
pub fn effective_versions(rotation: &Rotation) -> Versions {
    match rotation.phase() {
        RotationPhase::RollingBack | RotationPhase::RolledBack => Versions { to: rotation.from, from: rotation.to },
        _ => Versions { to: rotation.to, from: rotation.from },
    }
}

/// Returns the tasks that the rotation changes, each with its progress, sorted by worker. If a task was replaced, only
/// its latest replacement is included.
pub fn tasks_with_progress<'a>(model: &'a Model, rotation: &Rotation) -> Vec<(&'a Task, TaskProgress)> {
    let view = &model.cluster;
    let all_tasks = rotation.services.iter().flat_map(|service| view.tasks_of_service(&service.service_id));
    let mut latest_by_name: BTreeMap<(&str, &str), &Task> = BTreeMap::new();
    for task in all_tasks.filter(|task| takes_part(task, rotation)) {
        let latest = latest_by_name.entry((&task.service_id, &task.name)).or_insert(task);
        if supersedes(task, latest) {
            *latest = task;
        }
    }

    let mut tasks: Vec<(&Task, TaskProgress)> =
        latest_by_name.into_values().map(|task| (task, task_progress(model, rotation, task))).collect();
    tasks.sort_by_cached_key(|(task, _)| (Natural(view.hostname(&task.node_id)), Natural(&task.name)));
    tasks
}

/// Whether the task should be listed on the rotation's screen. That is so if it is active, is still being stopped
/// during the rotation, or has failed since the rotation started.
fn takes_part(task: &Task, rotation: &Rotation) -> bool {
    let is_stopping = task.state() == TaskState::Running && rotations::is_running(rotation);
    let has_failed = matches!(task.state(), TaskState::Failed | TaskState::Rejected);
    format::is_active(task) || is_stopping || (has_failed && task.state_since_ms >= rotation.started_at_ms)
}

/// Whether `task` should be listed instead of `other`, which has the same name. An active task wins, then a newer one.
fn supersedes(task: &Task, other: &Task) -> bool {
    (format::is_active(task), task.created_at_ms) > (format::is_active(other), other.created_at_ms)
}

/// Finds the task's file of the secret that is being rotated.
fn rotated_file<'a>(rotation: &Rotation, task: &'a Task) -> Option<&'a SecretFile> {
    task.files.iter().find(|file| file.secret_id == rotation.secret_id)
}

/// Determines how far one task has got in the rotation, from its state and from its worker's report on the file.
fn task_progress(model: &Model, rotation: &Rotation, task: &Task) -> TaskProgress {
    if tasks::is_state_unknown(model, task) {
        return TaskProgress::Unknown;
    }
    if !format::is_active(task) {
        // The task has ended or was told to stop. If it still runs, it is being replaced, which counts as changing.
        return if task.state() == TaskState::Running { TaskProgress::Changing } else { TaskProgress::Failed };
    }
    let Some(file) = rotated_file(rotation, task) else { return TaskProgress::Changing };
    if file.version == effective_versions(rotation).from {
        return TaskProgress::NotStarted;
    }
    let Some(file_record) = secrets::file_record(&model.cluster, task, file) else { return TaskProgress::Changing };
    if file_record.state() == FileRecordState::Failed {
        return TaskProgress::Failed;
    }

    // A task that syncs secrets into a Docker Swarm is not done just because it has the new file itself. Docker may
    // still be replacing the Swarm's tasks.
    let waits_for_swarm = task.is_syncing() && rotations::is_running(rotation);
    let runs_with_new_file = secrets::is_verified_delivery(file_record) && task.state() == TaskState::Running;
    if runs_with_new_file && !waits_for_swarm { TaskProgress::Updated } else { TaskProgress::Changing }
}

pub fn progress_symbol(progress: TaskProgress) -> Text {
    match progress {
        TaskProgress::Updated => good(symbol::GOOD),
        TaskProgress::Changing => accent(symbol::UNDER_WAY),
        TaskProgress::NotStarted => dim(symbol::NOTHING),
        TaskProgress::Unknown => warning(symbol::UNKNOWN),
        TaskProgress::Failed => bad(symbol::BAD),
    }
}

pub fn progress_label(rotation: &Rotation, progress: TaskProgress) -> String {
    let Versions { to, from } = effective_versions(rotation);
    let is_going_back = to < from;
    match progress {
        TaskProgress::Updated if is_going_back => format!("back on v{to}"),
        TaskProgress::Updated => format!("has v{to}"),
        TaskProgress::Changing => "changing now".to_owned(),
        TaskProgress::NotStarted => format!("still v{from}"),
        TaskProgress::Unknown => "unknown".to_owned(),
        TaskProgress::Failed => "failed".to_owned(),
    }
}

/// Returns the rotation that the current screen shows.
fn rotation_on_screen(model: &Model) -> Option<&Rotation> {
    match model.screen() {
        ScreenId::Rotation(id) => model.cluster.rotations.get(id),
        _ => None,
    }
}

/// One task with its progress in a rotation, shown as a row on the rotation's screen.
struct RotatingTask<'a> {
    rotation: &'a Rotation,
    task: &'a Task,
    progress: TaskProgress,
}

impl RotatingTask<'_> {
    fn file(&self) -> Option<&SecretFile> {
        rotated_file(self.rotation, self.task)
    }

    fn state_label(&self) -> String {
        // A later rotation may have given the task a newer version than this rotation did. If so, show the actual
        // version.
        if self.progress == TaskProgress::Updated
            && let Some(file) = self.file()
            && file.version != effective_versions(self.rotation).to
        {
            return format!("has v{}", file.version);
        }
        progress_label(self.rotation, self.progress)
    }
}

pub fn table(model: &Model) -> Table<'_> {
    let view = &model.cluster;
    let (columns, cells) = Columns::<RotatingTask<'_>>::new()
        .with(Column::new("TASK"), |row| plain(format::with_hostnames(view, &row.task.name)))
        .with(Column::new("WORKER").optional(1), |row| plain(view.hostname(&row.task.node_id)))
        .with(Column::new("PROGRESS").time_line(), |row| {
            progress_bar(row.rotation, row.progress, usize::from(model.size.width / 5))
        })
        .with(Column::new("STATE"), |row| plain(row.state_label()))
        .with(Column::new("FILE").optional(2), |row| {
            row.file().map_or_default(|file| tasks::file_state(model, row.task, file))
        })
        .with(Column::new("PROGRAM").optional(3), |row| {
            row.file().map_or_default(|file| tasks::file_read_state(model, row.task, file))
        })
        .into_columns_and_cell_builder();

    let rotation = rotation_on_screen(model);
    let tasks = rotation.map_or_default(|rotation| tasks_with_progress(model, rotation));
    let progress_by_id: BTreeMap<&str, TaskProgress> =
        tasks.iter().map(|(task, progress)| (task.id.as_str(), *progress)).collect();
    Table::new(
        columns,
        move || tasks.iter().map(|(task, progress)| task_row(task, *progress)).collect(),
        move |id| {
            let progress = *progress_by_id.get(id)?;
            Some(cells(&RotatingTask { rotation: rotation?, task: view.tasks.get(id)?, progress }))
        },
    )
    .with_empty_message("no task reads it")
}

fn task_row(task: &Task, progress: TaskProgress) -> Row<'_> {
    Row::new(&task.id, &task.name)
        .with_sort_time(task.state_since_ms)
        .with_problem_flag(progress == TaskProgress::Failed)
}

/// Draws a bar from the old version to the new one, with the task's symbol at the start, in the middle or at the end.
fn progress_bar(rotation: &Rotation, progress: TaskProgress, width: usize) -> Text {
    let Versions { to, from } = effective_versions(rotation);
    let (filled_width, tone) = match progress {
        TaskProgress::NotStarted | TaskProgress::Unknown => (0, Tone::Dim),
        TaskProgress::Changing => (width / 2, Tone::Accent),
        TaskProgress::Failed => (width / 2, Tone::Bad),
        TaskProgress::Updated => (width, Tone::Good),
    };
    let bar = styled(symbol::FULL.to_string().repeat(filled_width), tone)
        + progress_symbol(progress)
        + line(symbol::EMPTY.to_string().repeat(width - filled_width));
    dim(format!("{} ", version_name(from))) + bar + plain(format!(" {}", version_name(to)))
}

fn version_name(version: u32) -> String {
    if version == 0 { "none".to_owned() } else { format!("v{version}") }
}

/// Returns the id of the first task that the rotation on the screen is currently changing.
fn first_changing_task(model: &Model) -> Option<String> {
    let tasks = tasks_with_progress(model, rotation_on_screen(model)?);
    let (task, _) = tasks.into_iter().find(|(_, progress)| *progress == TaskProgress::Changing)?;
    Some(task.id.clone())
}
