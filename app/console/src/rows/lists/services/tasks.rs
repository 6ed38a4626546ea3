//! Describes the lists of the tasks and of the rotations.

use std::collections::BTreeSet;
use std::ops::Range;

use wardroom_api::Word;
use wardroom_api::v1::{FileRecordState, Reading, Rotation, RotationPhase, SecretFile, Task, TaskState};
use wardroom_view::order::Natural;
use wardroom_view::{format, history, members, rotations, secrets, time};

use crate::model::activity::{Event, HOUR_MS};
use crate::model::{Model, ScreenId};
use crate::rows::details::{Details, Facts};
use crate::rows::lists::actions;
use crate::rows::lists::services::swarm::{is_sync_task, task_state};
use crate::rows::{Cell, Columns, Description, Destination, Fold, Row, Selection, Status, Table, cells};
use crate::theme::{Tone, symbol};
use crate::widgets::text::{Dots, Track, dots};
use crate::widgets::{Column, Text, bad, bar, dim, good, line, names, plain, spark, strong, to_u16, warning};

pub static TASKS: Description = Description {
    select,
    details,
    open: Destination::service,
    ..Description::new(|model| table_with_time_lines(model, |_| true, model.size.width))
};

pub static ROTATIONS: Description = Description {
    select: |model, row| {
        let view = &model.cluster;
        row.secret = view.rotations.get(row.key).and_then(|rotation| view.secrets.get(&rotation.secret_id));
    },
    open: |_, row| Some(Destination::Screen(ScreenId::Rotation(row.key.to_owned()))),
    actions: &[actions::OPEN, actions::PAUSE_ROTATION, actions::ROLL_BACK_ROTATION],
    ..Description::new(rotations_table)
};

const BAR: usize = 16;
/// The most symbols for the files of one task.
const FILE_DOTS: usize = 6;
/// The least width of a task's time line, and the room that the other columns need beside it and the name.
const TIME_LINE_MIN: u16 = 14;
const BESIDE_TIME_LINE: u16 = 60;
/// A name is not shortened below this width.
const NAME_MIN: u16 = 32;
pub const TIME_LINE: &str = "TIMELINE";
/// The place of the time line among the columns.
const TIME_LINE_COLUMN: usize = 4;

/// Active tasks first, by service and slot. Then ended tasks, newest first.
fn sorted<'a>(model: &Model, tasks: impl Iterator<Item = &'a Task>) -> Vec<&'a Task> {
    let mut found: Vec<&Task> = tasks.collect();
    found.sort_by_cached_key(|task| {
        let active = format::is_active(task);
        let ended = if active { 0 } else { task.state_since_ms };
        let service = task.name.rsplit_once('.').map_or(task.name.as_str(), |(service, _)| service);
        let worker = Natural(model.cluster.hostname(&task.node_id));
        (!active, std::cmp::Reverse(ended), Natural(service), task.slot, worker, &task.id)
    });
    found
}

/// The tasks that are wanted.
pub fn table<'a>(model: &'a Model, wanted: impl Fn(&Task) -> bool + 'a) -> Table<'a> {
    table_of(model, wanted, columns(), |task| cells(model, task, name_max(model.size.width)))
}

/// The same with time lines that fill a table of this width.
pub fn table_with_time_lines<'a>(model: &'a Model, wanted: impl Fn(&Task) -> bool + 'a, width: u16) -> Table<'a> {
    let mut columns = columns();
    columns.insert(TIME_LINE_COLUMN, Column::new(TIME_LINE).optional(2).time_line());
    let line_width = time_line_width(model, width);
    let cells = move |task: &Task| {
        let mut cells = cells(model, task, name_max(width));
        cells.insert(TIME_LINE_COLUMN, time_line(model, task, line_width).by_time(task.created_at_ms));
        cells
    };
    table_of(model, wanted, columns, cells)
}

fn columns() -> Vec<Column> {
    vec![
        Column::new("TASK"),
        Column::new("STATE"),
        Column::new("WORKER").optional(1),
        Column::new("FILES").optional(2),
        Column::new("SINCE").right_aligned().optional(3),
        Column::new("WHY").optional(4),
    ]
}

fn table_of<'a>(
    model: &'a Model,
    wanted: impl Fn(&Task) -> bool + 'a,
    columns: Vec<Column>,
    cells: impl Fn(&Task) -> Vec<Cell> + 'a,
) -> Table<'a> {
    let rows = move || {
        let row = |task: &'a Task| {
            Row::new(&task.id, &task.name)
                .at(task.state_since_ms)
                .problem(format::task_problem(task).is_some())
                .old(!format::is_active(task))
        };
        sorted(model, model.cluster.tasks.values().filter(|task| wanted(task))).into_iter().map(row).collect()
    };
    Table::new(columns, rows, move |id: &str| model.cluster.tasks.get(id).map(&cells))
        .or_empty("no running task")
        .folded(Fold { noun: "stopped task", is_past: true })
}

/// The last hour, or the life of a younger cluster.
pub fn recent_period(model: &Model) -> Range<i64> {
    let created_at_ms = model.cluster.cluster.as_ref().map_or(0, |cluster| cluster.created_at_ms);
    let start = model.now_ms.saturating_sub(HOUR_MS).max(created_at_ms);
    start..model.now_ms.max(start + 1)
}

/// A long name is shortened before it takes the room of other columns.
fn name_max(table_width: u16) -> u16 {
    (table_width / 4).max(NAME_MIN)
}

pub fn time_line_width(model: &Model, table_width: u16) -> u16 {
    let longest = model.cluster.services.values().map(|service| format::service_name(service).len()).max();
    let name = to_u16(longest.unwrap_or(0) + ".99".len()).min(name_max(table_width));
    table_width.saturating_sub(BESIDE_TIME_LINE + name).max(TIME_LINE_MIN)
}

/// The life of a task, with the arrival of its files and the failures in its slot.
fn time_line(model: &Model, task: &Task, width: u16) -> Text {
    let period = recent_period(model);
    let end = if format::is_active(task) { None } else { Some(task.state_since_ms) };
    let mut track = Track::new(period.clone(), width.into());
    if end.is_none_or(|end| end >= period.start) {
        track.span(task.created_at_ms, end, status(model, task).tone);
    }
    // It ran until its worker went down.
    if let Some(node) = model.cluster.nodes.get(&task.node_id).filter(|node| members::is_down(node))
        && task.state() == TaskState::Running
        && node.state_since_ms > period.start
    {
        track.fill(task.created_at_ms..node.state_since_ms, symbol::FULL, Tone::Good);
        track.span(node.state_since_ms, end, Tone::Warning);
    }
    let held = task.files.iter().filter_map(|file| secrets::file_record(&model.cluster, task, file));
    for held in held.filter(|held| secrets::is_proof(held)) {
        track.mark(held.since_ms, symbol::GOOD, Tone::Accent);
    }
    for at_ms in model.activity.failures_in_slot(task) {
        track.mark(at_ms, symbol::BAD, Tone::Bad);
    }
    track.text()
}

pub fn status(model: &Model, task: &Task) -> Status {
    let word = task.state().word();
    match task.state() {
        _ if members::is_unreachable(&model.cluster, task) => Status::new(symbol::WARNING, Tone::Warning, "node down"),
        TaskState::Running if format::is_well(&task.health) => Status::new(symbol::GOOD, Tone::Good, word),
        TaskState::Running => Status::new(symbol::WARNING, Tone::Warning, word),
        TaskState::Failed | TaskState::Rejected => Status::new(symbol::BAD, Tone::Bad, word),
        _ if format::is_active(task) => Status::new(symbol::UNDER_WAY, Tone::Accent, word),
        _ => Status::new(symbol::NOTHING, Tone::Dim, word),
    }
}

fn verified_files(model: &Model, task: &Task) -> usize {
    task.files.iter().filter(|file| secrets::is_verified(&model.cluster, task, file)).count()
}

/// A symbol for each file of an active task.
pub fn file_dots(model: &Model, task: &Task) -> Text {
    let verified = verified_files(model, task);
    let groups = [
        Dots { count: verified, symbol: symbol::GOOD, tone: Tone::Good },
        Dots { count: task.files.len() - verified, symbol: symbol::WAITING, tone: Tone::Warning },
    ];
    dots(&groups, FILE_DOTS)
}

fn cells(model: &Model, task: &Task, name_max: u16) -> Vec<Cell> {
    let view = &model.cluster;
    let verified = verified_files(model, task);
    let files = if task.files.is_empty() || !format::is_active(task) {
        Text::default()
    } else if members::is_unreachable(view, task) {
        dim("unknown")
    } else if verified == task.files.len() {
        dim(format!("{} ", secrets::verified(view))) + file_dots(model, task)
    } else {
        plain(format!("{verified} of {} ", task.files.len())) + file_dots(model, task)
    };
    let why = match format::task_problem(task) {
        Some(problem) => warning(problem),
        None if is_sync_task(view, task) && task.state() == TaskState::Running => task_state(task),
        // Its message only says that it has started.
        None if task.state() == TaskState::Running => Text::default(),
        None => dim(&task.message),
    };
    cells![
        plain(names::shortened(&format::with_hostnames(view, &task.name), name_max.into())),
        status(model, task).text(),
        plain(if task.node_id.is_empty() { "-" } else { view.hostname(&task.node_id) }),
        files.by_number(verified),
        plain(time::age(model.now_ms, task.state_since_ms)).by_age(task.state_since_ms),
        why,
    ]
}

/// What happened to a service or node in the last hour, with one bar for five minutes. A dash if nothing happened.
pub fn last_hour(model: &Model, id: &str, event: Event) -> Cell {
    let minutes = model.activity.of(id, event);
    let sum = |minutes: &[Option<u32>]| minutes.iter().flatten().copied().reduce(|a, b| a + b);
    let total = sum(minutes).unwrap_or(0);
    if total == 0 {
        return dim("-").into();
    }
    let counts: Vec<Option<u32>> = minutes.chunks(5).map(sum).collect();
    (event_bars(&counts, event) + plain(format!(" {total}"))).by_number(total)
}

/// A bar for each count, after a dot for each time before the first known one.
pub fn event_bars(counts: &[Option<u32>], event: Event) -> Text {
    let unknown = counts.iter().take_while(|count| count.is_none()).count();
    line(symbol::NOTHING.repeat(unknown)) + spark(&counts[unknown..], event.tone())
}

/// What the task's worker has reported about a file.
pub fn file_state(model: &Model, task: &Task, file: &SecretFile) -> Text {
    let view = &model.cluster;
    match secrets::file_record(view, task, file) {
        Some(held) if held.erasure_pending => bad(format!("{} to be erased", symbol::BAD)),
        Some(held) if held.state() == FileRecordState::Failed => bad(format!("{} {}", symbol::BAD, held.message)),
        Some(held) if held.state() == FileRecordState::Erased => dim(format!("{} erased", symbol::NOTHING)),
        Some(held) if secrets::is_proof(held) => {
            let verified = format!("{} {}", secrets::verified(view), time::clock_or_day(model.now_ms, held.since_ms));
            if members::is_unreachable(view, task) {
                dim(format!("{} was {verified}", symbol::WAITING))
            } else {
                good(symbol::GOOD) + plain(format!(" {verified}"))
            }
        }
        _ if format::is_active(task) => warning(symbol::WAITING) + plain(format!(" {}", secrets::not_verified(view))),
        _ => Text::default(),
    }
}

/// Whether the task's program has read a file, if that is known.
pub fn file_read(model: &Model, task: &Task, file: &SecretFile) -> Text {
    match secrets::file_record(&model.cluster, task, file).map(|held| (held.reading(), held.read_at_ms)) {
        Some((Reading::Read, at_ms)) => dim(format!("read {}", time::clock_or_day(model.now_ms, at_ms))),
        Some((Reading::Watched, _)) => dim("not read yet"),
        _ => Text::default(),
    }
}

pub fn rotation_state(rotation: &Rotation) -> Status {
    match rotation.phase() {
        RotationPhase::Done => Status::new(symbol::GOOD, Tone::Good, "done"),
        RotationPhase::RolledBack => Status::new(symbol::BAD, Tone::Bad, "rolled back"),
        RotationPhase::RollingBack => Status::new(symbol::WARNING, Tone::Warning, "rolling back"),
        RotationPhase::Failed => Status::new(symbol::BAD, Tone::Bad, "failed"),
        _ if rotation.paused => Status::new(symbol::WARNING, Tone::Warning, "paused"),
        RotationPhase::Verifying => Status::new(symbol::UNDER_WAY, Tone::Accent, "monitoring"),
        _ => Status::new(symbol::UNDER_WAY, Tone::Accent, "rotating"),
    }
}

/// For a rotation that changes no task. Tasks that were started after it may well use the secret.
pub fn without_tasks(rotation: &Rotation) -> &'static str {
    if rotations::is_running(rotation) { "no task reads it" } else { "no task was using it" }
}

pub fn rotations_table<'a>(model: &'a Model) -> Table<'a> {
    let rows = || {
        let mut found: Vec<&Rotation> = model.cluster.rotations.values().collect();
        found.sort_by_key(|it| (!rotations::is_running(it), std::cmp::Reverse(it.started_at_ms), &it.id));
        let mut seen = BTreeSet::new();
        let row = |rotation: &'a Rotation| {
            let is_newest = seen.insert(&rotation.secret_id);
            Row::new(&rotation.id, &rotation.secret_name)
                .old(!is_newest && rotation.phase() == RotationPhase::Done)
                .at(rotation.started_at_ms)
                .problem(rotation.paused || !matches!(rotation.phase(), RotationPhase::Done | RotationPhase::Rolling))
        };
        found.into_iter().map(row).collect()
    };
    let (columns, cells) = Columns::<Rotation>::new()
        .with(Column::new("SECRET"), |rotation| strong(&rotation.secret_name))
        .with(Column::new("TO"), |rotation| plain(format!("v{}", rotation.to)).by_number(rotation.to))
        .with(Column::new("STATE"), |rotation| rotation_state(rotation).text())
        .with(Column::new("UPDATED"), updated_tasks_cell)
        .with(Column::new("BY").optional(2), |rotation| plain(history::who(&model.cluster, &rotation.actor)))
        .with(Column::new("STARTED").optional(1), |rotation| {
            dim(time::clock_or_day(model.now_ms, rotation.started_at_ms)).by_time(rotation.started_at_ms)
        })
        .with(Column::new("WHY").optional(3), |rotation| {
            if rotation_state(rotation).tone == Tone::Bad { warning(&rotation.message) } else { dim(&rotation.message) }
        })
        .split();
    Table::new(columns, rows, move |id| model.cluster.rotations.get(id).map(&cells))
        .or_empty("no recent rotations: press r on a secret to start one")
        .folded(Fold { noun: "earlier rotation", is_past: true })
}

/// A bar of how many of the rotation's tasks have the new version.
fn updated_tasks_cell(rotation: &Rotation) -> Cell {
    let count = rotations::count(rotation);
    if count.tasks == 0 {
        return dim(without_tasks(rotation)).into();
    }
    let figure = format!("  {} of {}", count.verified, format::count(count.tasks, "task"));
    (bar(count.verified, count.tasks, BAR, rotation_state(rotation).tone) + plain(figure)).by_number(count.verified)
}

/// For a row whose key is the id of a task.
pub fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    row.task = model.cluster.tasks.get(row.key);
    row.service = row.task.and_then(|task| model.cluster.services.get(&task.service_id));
}

pub fn details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let task = row.task?;
    Some(Details::new(format::with_hostnames(&model.cluster, &task.name), task_facts(model, task)))
}

fn task_facts(model: &Model, task: &Task) -> Facts<'static> {
    let view = &model.cluster;
    let state = task.state().word();
    let pid = if task.pid == 0 { String::new() } else { format!(", process {}", task.pid) };
    let mut facts = vec![
        ("state", plain(format!("{state} since {}", time::date(task.state_since_ms)))),
        ("why", format::task_problem(task).map_or_else(|| plain(&task.message), warning)),
        ("worker", plain(format!("{}{pid}", view.hostname(&task.node_id)))),
        ("health", plain(&task.health)),
        ("id", plain(&task.id)),
    ];
    facts.extend(task.files.iter().map(|file| {
        let word =
            if secrets::is_verified(view, task, file) { secrets::verified(view) } else { secrets::not_verified(view) };
        ("file", plain(format!("{} v{} as {}: {word}", file.secret_name, file.version, file.target)))
    }));
    facts.extend(secrets::service_path(view, task).map(|path| ("path", plain(path))));
    facts.push(("directory", plain(&task.secrets_dir)));
    facts
}
