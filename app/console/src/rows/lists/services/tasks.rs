//! Describes the lists of the tasks and of the rotations.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;

use wardroom_api::ClusterView;
use wardroom_api::Labeled;
use wardroom_api::v1::{FileRecordState, Reading, Rotation, RotationPhase, SecretFile, Service, Task, TaskState};
use wardroom_view::order::Natural;
use wardroom_view::{evidence, format, history, members, rotations, secrets, time};

use crate::model::activity::{Event, HOUR_MS};
use crate::model::{Model, ScreenId};
use crate::rows::by_stack::ByStack;
use crate::rows::details::{Details, Properties};
use crate::rows::lists::actions;
use crate::rows::lists::cluster::files;
use crate::rows::lists::services::swarm::{is_sync_task, sync_task_state};
use crate::rows::{Cell, Columns, Description, Destination, Fold, Row, Selection, Status, Table};
use crate::theme::{Tone, symbol};
use crate::widgets::text::{Dots, Track, dots};
use crate::widgets::{Column, SafeText, Text, bad, bar, dim, good, line, plain, sparkline, strong, to_u16, warning};

pub static TASKS: Description = Description {
    select,
    details,
    open: Destination::service,
    ..Description::new(|model| {
        let time_lines = TimeLines::new(model, model.cluster.services.values(), model.size.width);
        let height = model.size.height.saturating_sub(OTHER_LINES);
        table_by_stack(model, |_| true, Some(time_lines), height.into())
    })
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

/// The width of a rotation's progress bar.
const BAR_WIDTH: usize = 10;
/// The maximum number of symbols for the files of one task.
const FILE_DOTS: usize = 6;
/// The minimum width of a task's time line.
const TIME_LINE_MIN: u16 = 14;
/// The width that is reserved for all columns other than the name and the time line.
const OTHER_COLUMNS_WIDTH: u16 = 60;
/// Long task names are shortened to fit the table, but never to less than this width.
const NAME_MIN: usize = 26;
/// The lines of the Tasks screen that open stacks leave to the frame, the rotations and the preview.
const OTHER_LINES: u16 = 14;
/// The title of the time line column.
pub const TIME_LINE: &str = "TIMELINE";

/// The period that the time lines of a table of tasks cover, and their width.
#[derive(Clone)]
pub struct TimeLines {
    pub period: Range<i64>,
    pub width: u16,
}

impl TimeLines {
    /// Covers the last hour, or the age of the services if that is less, and fills a table of this width.
    pub fn new<'a>(model: &Model, services: impl Iterator<Item = &'a Service> + Clone, table_width: u16) -> Self {
        let recent = recent_period(model);
        let oldest_ms = services.clone().map(|service| service.created_at_ms).min().unwrap_or(recent.start);
        let longest_name = services.map(|service| format::service_name(service).len()).max();
        // A task is named after its service and its replica number.
        let name_width = (longest_name.unwrap_or(0) + ".99".len()).min(max_name_width(model));
        Self {
            period: oldest_ms.clamp(recent.start, recent.end - 1)..recent.end,
            width: table_width.saturating_sub(OTHER_COLUMNS_WIDTH + to_u16(name_width)).max(TIME_LINE_MIN),
        }
    }
}

/// Builds the table of the tasks for which `is_listed` is true, if they belong to one service or one stack. Their
/// names lack the stack, which the caller's title has.
pub fn table<'a>(model: &'a Model, is_listed: impl Fn(&Task) -> bool + 'a, time_lines: Option<TimeLines>) -> Table<'a> {
    let short_name = |task: &Task| {
        let stack = model.cluster.services.get(&task.service_id).and_then(format::stack_name);
        let name = format::with_hostnames(&model.cluster, format::strip_stack_prefix(stack, &task.name));
        plain(SafeText::from(name).cut_middle(max_name_width(model)))
    };
    build_table(model, is_listed, short_name, time_lines)
}

/// Like [`table`], for tasks of any service, which are listed below their stacks. Open stacks may fill `height`.
pub fn table_by_stack<'a>(
    model: &'a Model,
    is_listed: impl Fn(&Task) -> bool + Copy + 'a,
    time_lines: Option<TimeLines>,
    height: usize,
) -> Table<'a> {
    let view = &model.cluster;
    let stack_of = |id: &str| {
        // Stopped tasks are listed by time, behind their own summary row.
        let task = view.tasks.get(id).filter(|task| !has_stopped(model, task))?;
        format::stack_name(view.services.get(&task.service_id)?)
    };
    let summary = move |stack: &str| {
        let services = view.services.values().filter(|service| format::stack_name(service) == Some(stack));
        let tasks = services.flat_map(|service| view.tasks_of_service(&service.id));
        stack_summary(model, &tasks.filter(|task| !has_stopped(model, task) && is_listed(task)).collect::<Vec<_>>())
    };
    let name_width = max_name_width(model);
    let by_stack = ByStack { stack_of: Box::new(stack_of), summary: Box::new(summary), name_width, height };
    let name = |task: &Task| plain(format::with_hostnames(view, &task.name));
    build_table(model, is_listed, name, time_lines).with_stacks(by_stack)
}

/// Says how many of a stack's tasks are running, on how many workers, and how many of their files are verified.
fn stack_summary(model: &Model, tasks: &[&Task]) -> Vec<Text> {
    let running_count = tasks.iter().filter(|task| task_status(model, task).tone == Tone::Good).count();
    let unknown_count = tasks.iter().filter(|task| is_state_unknown(model, task)).count();
    let state = if running_count == tasks.len() {
        good(symbol::GOOD) + plain(format!(" {} running", format::number(running_count)))
    } else if unknown_count > 0 {
        // A total would count both an unreachable task and its replacement.
        let running = format::number(tasks.iter().filter(|task| is_known_to_run(model, task)).count());
        warning(format!("{} {running} running, {} unknown", symbol::UNKNOWN, format::number(unknown_count)))
    } else {
        warning(format!("{} {} of {}", symbol::WARNING, format::number(running_count), format::number(tasks.len())))
    };
    let workers: BTreeSet<&String> = tasks.iter().map(|task| &task.node_id).filter(|id| !id.is_empty()).collect();
    let known_tasks = tasks.iter().filter(|task| !is_state_unknown(model, task));
    let verified: usize = known_tasks.map(|task| verified_file_count(model, task)).sum();
    let total: usize = tasks.iter().map(|task| task.files.len()).sum();
    let files = match total {
        0 => Text::default(),
        _ if verified == total => {
            good(symbol::GOOD)
                + plain(format!(" {} {}", format::number(total), secrets::verified_label(&model.cluster)))
        }
        _ => plain(format!("{} of {}", format::number(verified), format::number(total))),
    };
    vec![state, dim(format::count(workers.len(), "worker")), files]
}

fn build_table<'a>(
    model: &'a Model,
    is_listed: impl Fn(&Task) -> bool + 'a,
    name: impl Fn(&Task) -> Text + 'a,
    time_lines: Option<TimeLines>,
) -> Table<'a> {
    let view = &model.cluster;
    let mut columns = Columns::<Task>::new()
        .with(Column::new("TASK"), name)
        .with(Column::new("STATE"), |task| task_status(model, task).text())
        .with(Column::new("WORKER").optional(1), |task| {
            plain(if task.node_id.is_empty() { "-" } else { view.hostname(&task.node_id) })
        })
        .with(Column::new("FILES").optional(2), |task| files_cell(model, task));
    if let Some(time_lines) = time_lines {
        columns = columns.with(Column::new(TIME_LINE).optional(2).time_line(), move |task| {
            time_line(model, task, &time_lines).by_time(task.created_at_ms)
        });
    }
    let (columns, cells) = columns
        .with(Column::new("SINCE").right_aligned().optional(3), |task| {
            let since_ms = status_since_ms(model, task);
            plain(time::age(model.now_ms, since_ms)).by_age(since_ms)
        })
        .with(Column::new("WHY").optional(4), |task| state_reason(model, task))
        .into_columns_and_cell_builder();
    Table::new(columns, move || task_rows(model, &is_listed), move |id| view.tasks.get(id).map(&cells))
        .with_empty_message("no running task")
        .with_summary_row(Fold { noun: "stopped task", is_past: true })
}

/// Lists the active tasks by service and slot, followed by the stopped tasks, newest first.
fn task_rows(model: &Model, is_listed: impl Fn(&Task) -> bool) -> Vec<Row<'_>> {
    let mut tasks: Vec<&Task> = model.cluster.tasks.values().filter(|task| is_listed(task)).collect();
    tasks.sort_by_cached_key(|task| {
        let is_stopped = has_stopped(model, task);
        let stopped_at_ms = if is_stopped { task.state_since_ms } else { 0 };
        let service_name = match task.name.rsplit_once('.') {
            Some((service_name, _slot)) => service_name,
            None => &task.name,
        };
        let hostname = model.cluster.hostname(&task.node_id);
        (is_stopped, Reverse(stopped_at_ms), Natural(service_name), task.slot, Natural(hostname), &task.id)
    });
    tasks.into_iter().map(|task| task_row(model, task)).collect()
}

fn task_row<'a>(model: &Model, task: &'a Task) -> Row<'a> {
    Row::new(&task.id, &task.name)
        .with_sort_time(task.state_since_ms)
        .with_problem_flag(format::task_problem(task).is_some() || is_state_unknown(model, task))
        .foldable(has_stopped(model, task))
}

/// A task that was replaced while its worker is unreachable does not count as stopped, because it may still run.
fn has_stopped(model: &Model, task: &Task) -> bool {
    !format::is_active(task) && !is_state_unknown(model, task)
}

/// Returns the period that time lines cover: the last hour, or the lifetime of the cluster if that is shorter.
pub fn recent_period(model: &Model) -> Range<i64> {
    let created_at_ms = model.cluster.cluster.as_ref().map_or_default(|cluster| cluster.created_at_ms);
    let start = model.now_ms.saturating_sub(HOUR_MS).max(created_at_ms);
    start..model.now_ms.max(start + 1)
}

/// Returns the width to which task names are shortened, so that they do not push out other columns.
pub fn max_name_width(model: &Model) -> usize {
    usize::from(model.size.width / 4).max(NAME_MIN)
}

/// Draws the lifetime of a task as a time line. Marks show when each of its files was delivered, and when this task or
/// another instance of the same replica failed.
fn time_line(model: &Model, task: &Task, TimeLines { period, width }: &TimeLines) -> Text {
    let stopped_at_ms = has_stopped(model, task).then_some(task.state_since_ms);
    let mut track = Track::new(period.clone(), usize::from(*width));
    if stopped_at_ms.is_none_or(|at_ms| at_ms >= period.start) {
        track.span(task.created_at_ms, stopped_at_ms, task_status(model, task).tone);
    }

    // If the worker is down, the task is only known to have run until the worker went down. Draw the rest as a warning.
    if let Some(node) = model.cluster.nodes.get(&task.node_id)
        && members::is_down(node)
        && task.state() == TaskState::Running
        && node.state_since_ms > period.start
    {
        track.fill(task.created_at_ms..node.state_since_ms, symbol::FULL, Tone::Good);
        track.span(node.state_since_ms, stopped_at_ms, Tone::Warning);
    }

    for file in &task.files {
        if let Some(file_record) = secrets::file_record(&model.cluster, task, file)
            && secrets::is_verified_delivery(file_record)
        {
            track.mark(file_record.since_ms, symbol::GOOD, Tone::Accent);
        }
    }
    for at_ms in model.activity.failure_times_of_replica(task) {
        track.mark(at_ms, symbol::BAD, Tone::Bad);
    }
    track.text()
}

pub fn is_state_unknown(model: &Model, task: &Task) -> bool {
    members::may_run_unseen(&model.cluster, task)
}

pub fn is_known_to_run(model: &Model, task: &Task) -> bool {
    format::is_active(task) && task.state() == TaskState::Running && !is_state_unknown(model, task)
}

/// Since when [`task_status`] has held.
pub fn status_since_ms(model: &Model, task: &Task) -> i64 {
    let silent_node = model.cluster.nodes.get(&task.node_id).filter(|_| is_state_unknown(model, task));
    silent_node.map_or(task.state_since_ms, |node| node.state_since_ms.max(task.created_at_ms))
}

pub fn task_status(model: &Model, task: &Task) -> Status {
    if members::is_task_unreachable(&model.cluster, task) {
        return Status::new(symbol::WARNING, Tone::Warning, "node down");
    }
    if is_state_unknown(model, task) {
        return Status::new(symbol::UNKNOWN, Tone::Warning, "unknown");
    }
    let label = task.state().label();
    match task.state() {
        TaskState::Running if format::is_health_ok(&task.health) => Status::new(symbol::GOOD, Tone::Good, label),
        TaskState::Running => Status::new(symbol::WARNING, Tone::Warning, label),
        TaskState::Failed | TaskState::Rejected => Status::new(symbol::BAD, Tone::Bad, label),
        _ if format::is_active(task) => Status::new(symbol::UNDER_WAY, Tone::Accent, label),
        _ => Status::new(symbol::NOTHING, Tone::Dim, label),
    }
}

fn verified_file_count(model: &Model, task: &Task) -> usize {
    task.files.iter().filter(|file| secrets::is_verified(&model.cluster, task, file)).count()
}

/// Draws a symbol for each file of an active task, which shows whether the file is verified.
pub fn file_dots(model: &Model, task: &Task) -> Text {
    if is_state_unknown(model, task) {
        return warning(symbol::UNKNOWN);
    }
    let verified_count = verified_file_count(model, task);
    let groups = [
        Dots { count: verified_count, symbol: symbol::GOOD, tone: Tone::Good },
        Dots { count: task.files.len() - verified_count, symbol: symbol::WAITING, tone: Tone::Warning },
    ];
    dots(&groups, FILE_DOTS)
}

/// Shows how many files of the task are verified.
fn files_cell(model: &Model, task: &Task) -> Cell {
    let view = &model.cluster;
    let verified_count = verified_file_count(model, task);
    let text = if task.files.is_empty() || has_stopped(model, task) {
        Text::default()
    } else if is_state_unknown(model, task) {
        dim("unknown")
    } else if verified_count == task.files.len() {
        dim(format!("{} ", secrets::verified_label(view))) + file_dots(model, task)
    } else {
        plain(format!("{verified_count} of {} ", task.files.len())) + file_dots(model, task)
    };
    text.by_number(verified_count)
}

/// Explains the state of a task with its problem or its latest message.
fn state_reason(model: &Model, task: &Task) -> Text {
    if let Some(problem) = format::task_problem(task) {
        warning(problem)
    } else if task.state() != TaskState::Running {
        dim(&task.message)
    } else if is_sync_task(&model.cluster, task) {
        sync_task_state(task)
    } else {
        // The message of an ordinary running task only says that it has started.
        Text::default()
    }
}

/// Charts how often an event happened to a service or node in the last hour, with one bar for every five minutes.
/// Shows a dash if it never happened.
pub fn last_hour_cell(model: &Model, id: &str, event: Event) -> Cell {
    let counts_per_minute = model.activity.counts_per_minute(id, event);
    let total = sum_known(counts_per_minute).unwrap_or(0);
    if total == 0 {
        return dim("-").into();
    }
    let counts_per_bar: Vec<Option<u32>> = counts_per_minute.chunks(5).map(sum_known).collect();
    (event_bars(&counts_per_bar, event) + plain(format!(" {total}"))).by_number(total)
}

/// Adds up the counts that are known. Returns `None` if none is known.
fn sum_known(counts: &[Option<u32>]) -> Option<u32> {
    counts.iter().flatten().copied().reduce(|sum, count| sum + count)
}

/// Draws a small bar chart of how often an event happened in each time interval. Leading intervals whose count is
/// unknown are drawn as dots.
pub fn event_bars(counts: &[Option<u32>], event: Event) -> Text {
    let unknown_count = counts.iter().take_while(|count| count.is_none()).count();
    line(symbol::NOTHING.repeat(unknown_count)) + sparkline(&counts[unknown_count..], event.tone())
}

/// Describes the state of a task's file, as its worker has last reported it.
pub fn file_state(model: &Model, task: &Task, file: &SecretFile) -> Text {
    let view = &model.cluster;
    let file_record = secrets::file_record(view, task, file);
    if let Some(state) = file_record.and_then(|record| files::unknown_state(view, record)) {
        return state;
    }
    match file_record {
        Some(record) if record.erasure_pending => bad(format!("{} to be erased", symbol::BAD)),
        Some(record) if record.state() == FileRecordState::Failed => bad(format!("{} {}", symbol::BAD, record.message)),
        Some(record) if record.state() == FileRecordState::Erased => dim(format!("{} erased", symbol::NOTHING)),
        Some(record) if secrets::is_verified_delivery(record) => {
            let since = time::clock_or_day(model.now_ms, record.since_ms);
            good(symbol::GOOD) + plain(format!(" {} {since}", secrets::verified_label(view)))
        }
        _ if format::is_active(task) => {
            warning(symbol::WAITING) + plain(format!(" {}", secrets::not_verified_label(view)))
        }
        _ => Text::default(),
    }
}

/// Says whether and when the task's program has read a file. The text is empty if that is unknown.
pub fn file_read_state(model: &Model, task: &Task, file: &SecretFile) -> Text {
    let Some(file_record) = secrets::file_record(&model.cluster, task, file) else { return Text::default() };
    match evidence::reading(&model.cluster, file_record) {
        Reading::Read => dim(format!("read {}", time::clock_or_day(model.now_ms, file_record.read_at_ms))),
        Reading::Watched => dim("not read yet"),
        Reading::Unknown => Text::default(),
    }
}

pub fn rotation_state(view: &ClusterView, rotation: &Rotation) -> Status {
    match rotation.phase() {
        _ if rotations::unreached_tasks(view, rotation, None) > 0 => {
            Status::new(symbol::UNKNOWN, Tone::Warning, "unconfirmed")
        }
        RotationPhase::Done => Status::new(symbol::GOOD, Tone::Good, "done"),
        RotationPhase::RolledBack => Status::new(symbol::BAD, Tone::Bad, "rolled back"),
        RotationPhase::RollingBack => Status::new(symbol::WARNING, Tone::Warning, "rolling back"),
        RotationPhase::Failed => Status::new(symbol::BAD, Tone::Bad, "failed"),
        _ if rotation.paused => Status::new(symbol::WARNING, Tone::Warning, "paused"),
        RotationPhase::Rolling | RotationPhase::Verifying | RotationPhase::Unspecified => {
            Status::new(symbol::UNDER_WAY, Tone::Accent, "rotating")
        }
    }
}

/// Returns the note for a rotation that changes no task. Tasks that were cut off, or were started later, may
/// still use the secret.
pub fn no_tasks_note(rotation: &Rotation) -> &'static str {
    if rotations::is_running(rotation) { "reaches no task" } else { "waited for no task" }
}

/// Lists the running rotations before the others, each newest first. A completed rotation is hidden behind the list's
/// summary row if another rotation of the same secret is listed above it.
fn rotation_rows(model: &Model) -> Vec<Row<'_>> {
    let mut sorted: Vec<&Rotation> = model.cluster.rotations.values().collect();
    sorted.sort_by_key(|rotation| (!rotations::is_running(rotation), Reverse(rotation.started_at_ms), &rotation.id));

    let mut seen_secret_ids = BTreeSet::new();
    let mut rows = Vec::with_capacity(sorted.len());
    for rotation in sorted {
        let is_first_of_secret = seen_secret_ids.insert(&rotation.secret_id);
        let has_problem = rotation.paused || !matches!(rotation.phase(), RotationPhase::Done | RotationPhase::Rolling);
        let row = Row::new(&rotation.id, &rotation.secret_name)
            .foldable(!is_first_of_secret && rotation.phase() == RotationPhase::Done)
            .with_sort_time(rotation.started_at_ms)
            .with_problem_flag(has_problem);
        rows.push(row);
    }
    rows
}

pub fn rotations_table(model: &Model) -> Table<'_> {
    let (columns, cells) = Columns::<Rotation>::new()
        .with(Column::new("SECRET"), |rotation| strong(&rotation.secret_name))
        .with(Column::new("TO"), |rotation| plain(format!("v{}", rotation.to)).by_number(rotation.to))
        .with(Column::new("STATE"), |rotation| rotation_state(&model.cluster, rotation).text())
        .with(Column::new("UPDATED"), |rotation| updated_tasks_cell(&model.cluster, rotation))
        .with(Column::new("BY").optional(2), |rotation| plain(history::actor_name(&model.cluster, &rotation.actor)))
        .with(Column::new("STARTED").optional(1), |rotation| {
            dim(time::clock_or_day(model.now_ms, rotation.started_at_ms)).by_time(rotation.started_at_ms)
        })
        .with(Column::new("WHY").optional(3), |rotation| {
            let has_failed = rotation_state(&model.cluster, rotation).tone == Tone::Bad;
            if has_failed { warning(&rotation.message) } else { dim(&rotation.message) }
        })
        .into_columns_and_cell_builder();
    Table::new(columns, || rotation_rows(model), move |id| model.cluster.rotations.get(id).map(&cells))
        .with_empty_hint("no recent rotations", 'r', "on a secret to start one")
        .with_summary_row(Fold { noun: "earlier rotation", is_past: true })
}

/// Draws a bar that shows how many of the rotation's tasks have the new version.
fn updated_tasks_cell(view: &ClusterView, rotation: &Rotation) -> Cell {
    let rotations::Progress { done, watched, tasks } = rotations::progress(view, rotation);
    let delivered = done + watched;
    if tasks == 0 {
        return dim(no_tasks_note(rotation)).into();
    }
    let bar = bar(delivered, tasks, BAR_WIDTH, rotation_state(view, rotation).tone);
    let numbers = plain(format!("{delivered} of {}", format::count(tasks, "task")));
    let text = match rotations::unreached_tasks(view, rotation, None) {
        0 => bar + "  ".into() + numbers,
        unreached => numbers + warning(format!(", {} more unreachable", format::number(unreached))),
    };
    text.by_number(delivered)
}

/// Selects the task whose id is the row's key, and the service of that task.
pub fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    row.task = model.cluster.tasks.get(row.key);
    row.service = row.task.and_then(|task| model.cluster.services.get(&task.service_id));
}

pub fn details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let task = row.task?;
    Some(Details::new(format::with_hostnames(&model.cluster, &task.name), task_properties(model, task)))
}

fn task_properties(model: &Model, task: &Task) -> Properties<'static> {
    let view = &model.cluster;
    let state = task.state().label();
    let reason = match format::task_problem(task) {
        Some(problem) => warning(problem),
        None => plain(&task.message),
    };
    let pid = if task.pid == 0 { String::new() } else { format!(", process {}", task.pid) };
    let mut properties = vec![
        ("state", plain(format!("{state} since {}", time::date_and_time(task.state_since_ms)))),
        ("why", reason),
        ("worker", plain(format!("{}{pid}", view.hostname(&task.node_id)))),
        ("health", plain(&task.health)),
        ("id", plain(&task.id)),
    ];
    for file in &task.files {
        let label = if is_state_unknown(model, task) {
            "unknown"
        } else if secrets::is_verified(view, task, file) {
            secrets::verified_label(view)
        } else {
            secrets::not_verified_label(view)
        };
        properties.push(("file", plain(format!("{} v{} as {}: {label}", file.secret_name, file.version, file.target))));
    }
    if let Some(path) = secrets::service_directory(view, task) {
        properties.push(("path", plain(path)));
    }
    properties.push(("directory", plain(&task.secrets_dir)));
    properties
}
