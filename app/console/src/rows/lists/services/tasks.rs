//! Describes the lists of the tasks and of the rotations.

use std::collections::BTreeSet;

use wardroom_api::Word;
use wardroom_api::v1::{Rotation, RotationPhase, Task, TaskState};
use wardroom_view::order::Natural;
use wardroom_view::{format, history, members, rotations, secrets, time};

use crate::model::activity::Event;
use crate::model::{Model, ScreenId};
use crate::rows::details::{Details, Facts};
use crate::rows::lists::actions;
use crate::rows::{Cell, Description, Destination, Fold, Row, Selection, Status, Table, cells};
use crate::theme::{Tone, sign};
use crate::widgets::{Column, bar, dim, good, plain, spark, strong, warning};

pub static TASKS: Description =
    Description { select, details, open: Destination::service, ..Description::new(|model| table(model, |_| true)) };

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
    let rows = move || {
        let row = |task: &'a Task| {
            Row::new(&task.id, &task.name)
                .at(task.state_since_ms)
                .problem(format::task_problem(task).is_some())
                .old(!format::is_active(task))
        };
        sorted(model, model.cluster.tasks.values().filter(|task| wanted(task))).into_iter().map(row).collect()
    };
    let cells = |id: &str| model.cluster.tasks.get(id).map(|task| cells(model, task));
    Table::new(
        vec![
            Column::new("TASK"),
            Column::new("STATE"),
            Column::new("WORKER").optional(1),
            Column::new("FILES").optional(2),
            Column::new("SINCE").right_aligned().optional(3),
            Column::new("WHY").optional(4),
        ],
        rows,
        cells,
    )
    .or_empty("no task runs")
    .folded(Fold { noun: "ended task", is_past: true })
}

fn cells(model: &Model, task: &Task) -> Vec<Cell> {
    let view = &model.cluster;
    let is_healthy = format::is_well(&task.health);
    let word = task.state().word();
    let status = match task.state() {
        _ if members::is_unreachable(view, task) => Status::new(sign::WARNING, Tone::Warning, "node down"),
        TaskState::Running if is_healthy => Status::new(sign::GOOD, Tone::Good, word),
        TaskState::Running => Status::new(sign::WARNING, Tone::Warning, word),
        TaskState::Failed | TaskState::Rejected => Status::new(sign::BAD, Tone::Bad, word),
        _ if format::is_active(task) => Status::new(sign::UNDER_WAY, Tone::Accent, word),
        _ => Status::new(sign::NOTHING, Tone::Dim, word),
    };
    let proved = task.files.iter().filter(|file| secrets::is_proved(view, task, file)).count();
    let files = task.files.len();
    let files = match () {
        () if files == 0 || !format::is_active(task) => dim("-"),
        () if proved == files => good(sign::GOOD) + plain(format!(" {files} {}", secrets::proved(view))),
        () => warning(sign::WAITING) + plain(format!(" {proved} of {files} {}", secrets::proved(view))),
    };
    cells![
        plain(format::with_hostnames(view, &task.name)),
        status.text(),
        plain(if task.node_id.is_empty() { "-" } else { view.hostname(&task.node_id) }),
        files.by_number(proved),
        plain(time::age(model.now_ms, task.state_since_ms)).by_age(task.state_since_ms),
        format::task_problem(task).map_or_else(|| dim(&task.message), warning),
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
    let bars: Vec<Option<u32>> = minutes.chunks(5).map(sum).collect();
    (plain(format!("{total:>3} ")) + spark(&bars, event.tone())).by_number(total)
}

pub fn rotation_state(rotation: &Rotation) -> Status {
    match rotation.phase() {
        RotationPhase::Done => Status::new(sign::GOOD, Tone::Good, "done"),
        RotationPhase::RolledBack => Status::new(sign::BAD, Tone::Bad, "rolled back"),
        RotationPhase::RollingBack => Status::new(sign::WARNING, Tone::Warning, "rolling back"),
        RotationPhase::Failed => Status::new(sign::BAD, Tone::Bad, "failed"),
        _ if rotation.paused => Status::new(sign::WARNING, Tone::Warning, "paused"),
        RotationPhase::Verifying => Status::new(sign::UNDER_WAY, Tone::Accent, "watched"),
        _ => Status::new(sign::UNDER_WAY, Tone::Accent, "rotating"),
    }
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
    let cells = |id: &str| {
        let rotation = model.cluster.rotations.get(id)?;
        let count = rotations::count(rotation);
        let status = rotation_state(rotation);
        let figure = format!("  {} of {}", count.proven, format::count(count.tasks, "task"));
        Some(cells![
            strong(&rotation.secret_name),
            plain(format!("v{}", rotation.to)).by_number(rotation.to),
            status.text(),
            if count.tasks == 0 {
                dim(if rotations::is_running(rotation) { "no task reads it" } else { "no task then" }).into()
            } else {
                (bar(count.proven, count.tasks, BAR, status.tone) + plain(figure)).by_number(count.proven)
            },
            plain(history::who(&model.cluster, &rotation.actor)),
            dim(time::clock_or_day(model.now_ms, rotation.started_at_ms)).by_time(rotation.started_at_ms),
            if status.tone == Tone::Bad { warning(&rotation.message) } else { dim(&rotation.message) },
        ])
    };
    Table::new(
        vec![
            Column::new("SECRET"),
            Column::new("TO"),
            Column::new("STATE"),
            Column::new("HAVE IT"),
            Column::new("BY").optional(2),
            Column::new("BEGAN").optional(1),
            Column::new("WHY").optional(3),
        ],
        rows,
        cells,
    )
    .or_empty("no recent rotations")
    .folded(Fold { noun: "earlier rotation", is_past: true })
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
        let word = if secrets::is_proved(view, task, file) { secrets::proved(view) } else { secrets::not_proved(view) };
        ("file", plain(format!("{} v{} as {}: {word}", file.secret_name, file.version, file.target)))
    }));
    facts.extend(secrets::service_path(view, task).map(|path| ("path", plain(path))));
    facts.push(("folder", plain(&task.secrets_dir)));
    facts
}
