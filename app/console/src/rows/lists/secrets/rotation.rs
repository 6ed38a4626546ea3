//! Describes the list of the tasks that one rotation changes.

use std::collections::BTreeMap;

use wardroom_api::v1::{FileRecordState, Rotation, RotationPhase, Task, TaskState};
use wardroom_view::order::Natural;
use wardroom_view::{format, rotations, secrets};

use crate::model::{Model, ScreenId};
use crate::rows::lists::actions;
use crate::rows::lists::services::tasks;
use crate::rows::{Description, Destination, Row, Table};
use crate::theme::{Tone, symbol};
use crate::widgets::{Column, Text, accent, bad, dim, good, line, plain, styled};

pub static TASKS: Description = Description {
    first_row: changing_task,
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

/// How far a task is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Symbol {
    /// It has the version that every task should have.
    Has,
    Changing,
    /// It has the other version.
    Before,
    Failed,
}

/// The version that the tasks get, and the one that they leave. A rotation that goes back swaps them.
pub struct Versions {
    pub to: u32,
    pub from: u32,
}

pub fn versions(rotation: &Rotation) -> Versions {
    match rotation.phase() {
        RotationPhase::RollingBack | RotationPhase::RolledBack => Versions { to: rotation.from, from: rotation.to },
        _ => Versions { to: rotation.to, from: rotation.from },
    }
}

/// The tasks that the rotation changes, by worker, each with its sign. Of a task that was replaced only the newest one
/// counts.
pub fn symbols<'a>(model: &'a Model, rotation: &Rotation) -> Vec<(&'a Task, Symbol)> {
    let view = &model.cluster;
    let concerns = |task: &&Task| {
        let failed = matches!(task.state(), TaskState::Failed | TaskState::Rejected);
        let is_stopping = task.state() == TaskState::Running && rotations::is_running(rotation);
        format::is_active(task) || is_stopping || (failed && task.state_since_ms >= rotation.started_at_ms)
    };
    let mut newest: BTreeMap<(&str, &str), &Task> = BTreeMap::new();
    for task in rotation.services.iter().flat_map(|part| view.tasks_of_service(&part.service_id)).filter(concerns) {
        let kept = newest.entry((&task.service_id, &task.name)).or_insert(task);
        let rank = |task: &Task| (format::is_active(task), task.created_at_ms);
        if rank(kept) < rank(task) {
            *kept = task;
        }
    }
    let mut found: Vec<(&Task, Symbol)> =
        newest.into_values().map(|task| (task, symbol(model, rotation, task))).collect();
    found.sort_by_cached_key(|(task, _)| (Natural(view.hostname(&task.node_id)), Natural(&task.name)));
    found
}

fn symbol(model: &Model, rotation: &Rotation, task: &Task) -> Symbol {
    if !format::is_active(task) {
        // A task that is being replaced keeps its row until the next one exists.
        return if task.state() == TaskState::Running { Symbol::Changing } else { Symbol::Failed };
    }
    let before = versions(rotation).from;
    let Some(file) = task.files.iter().find(|file| file.secret_id == rotation.secret_id) else {
        return Symbol::Changing;
    };
    match secrets::file_record(&model.cluster, task, file) {
        _ if file.version == before => Symbol::Before,
        Some(held) if held.state() == FileRecordState::Failed => Symbol::Failed,
        // Its own file is there, but the tasks of its Docker Swarm are still being replaced.
        _ if task.is_syncing() && rotations::is_running(rotation) => Symbol::Changing,
        Some(held) if secrets::is_proof(held) && task.state() == TaskState::Running => Symbol::Has,
        _ => Symbol::Changing,
    }
}

pub fn glyph(symbol: Symbol) -> Text {
    match symbol {
        Symbol::Has => good(symbol::GOOD),
        Symbol::Changing => accent(symbol::UNDER_WAY),
        Symbol::Before => dim(symbol::NOTHING),
        Symbol::Failed => bad(symbol::BAD),
    }
}

pub fn sign_label(rotation: &Rotation, symbol: Symbol) -> String {
    let Versions { to, from } = versions(rotation);
    match symbol {
        Symbol::Has if to < from => format!("back on v{to}"),
        Symbol::Has => format!("has v{to}"),
        Symbol::Changing => "changing now".to_owned(),
        Symbol::Before => format!("still v{from}"),
        Symbol::Failed => "failed".to_owned(),
    }
}

fn shown(model: &Model) -> Option<&Rotation> {
    match model.screen() {
        ScreenId::Rotation(id) => model.cluster.rotations.get(id),
        _ => None,
    }
}

pub fn table<'a>(model: &'a Model) -> Table<'a> {
    let rotation = shown(model);
    let found = rotation.map_or_else(Vec::new, |rotation| symbols(model, rotation));
    let by_id: BTreeMap<&str, Symbol> = found.iter().map(|(task, symbol)| (task.id.as_str(), *symbol)).collect();
    let rows = move || {
        let row = |(task, symbol): &(&'a Task, Symbol)| {
            Row::new(&task.id, &task.name).at(task.state_since_ms).problem(*symbol == Symbol::Failed)
        };
        found.iter().map(row).collect()
    };
    let cells = move |id: &str| {
        let task = model.cluster.tasks.get(id)?;
        let symbol = *by_id.get(id)?;
        let rotation = rotation?;
        let file = task.files.iter().find(|file| file.secret_id == rotation.secret_id);
        let label = match file {
            // A later rotation may have replaced the version again.
            Some(file) if symbol == Symbol::Has && file.version != versions(rotation).to => {
                format!("has v{}", file.version)
            }
            _ => sign_label(rotation, symbol),
        };
        Some(vec![
            plain(format::with_hostnames(&model.cluster, &task.name)),
            plain(model.cluster.hostname(&task.node_id)),
            lane(rotation, symbol, usize::from(model.size.width / 5)),
            plain(label),
            file.map_or_else(Text::default, |file| tasks::file_state(model, task, file)),
            file.map_or_else(Text::default, |file| tasks::file_read(model, task, file)),
        ])
    };
    let columns = [
        Column::new("TASK"),
        Column::new("WORKER").optional(1),
        Column::new("PROGRESS").time_line(),
        Column::new("STATE"),
        Column::new("FILE").optional(2),
        Column::new("PROGRAM").optional(3),
    ];
    Table::new(columns, rows, cells).or_empty("no task reads it")
}

/// The way of a task from one version to the other, with its sign where it is now.
fn lane(rotation: &Rotation, symbol: Symbol, width: usize) -> Text {
    let Versions { to, from } = versions(rotation);
    let (behind, tone) = match symbol {
        Symbol::Before => (0, Tone::Dim),
        Symbol::Changing => (width / 2, Tone::Accent),
        Symbol::Failed => (width / 2, Tone::Bad),
        Symbol::Has => (width, Tone::Good),
    };
    let way = styled(symbol::FULL.to_string().repeat(behind), tone)
        + glyph(symbol)
        + line(symbol::EMPTY.to_string().repeat(width - behind));
    let name = |version: u32| if version == 0 { "none".to_owned() } else { format!("v{version}") };
    dim(format!("{} ", name(from))) + way + plain(format!(" {}", name(to)))
}

/// The id of the task that the shown rotation changes now.
fn changing_task(model: &Model) -> Option<String> {
    let found = symbols(model, shown(model)?);
    found.into_iter().find(|(_, symbol)| *symbol == Symbol::Changing).map(|(task, _)| task.id.clone())
}
