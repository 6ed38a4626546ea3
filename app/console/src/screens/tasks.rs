//! Draws the rotations and the tasks of the cluster.

use ratatui::layout::Rect;
use wardroom_api::v1::{AuditRecord, SecretFile, Task};
use wardroom_spec::config_name::shown;
use wardroom_view::{format, time};

use super::charts::axis;
use super::charts::diagram::fan;
use super::parts::layout::{Height, stack};
use super::parts::list::{self, height};
use super::{Canvas, logs};
use crate::model::activity::Event;
use crate::model::{ListId, Model};
use crate::rows::lists::monitoring::audit;
use crate::rows::lists::services::tasks::{event_bars, file_read, file_state, recent_period, status};
use crate::rows::{Row, Table};
use crate::theme::{Tone, symbol};
use crate::widgets::{Column, Text, accent, bad, below, dim, key, plain, strong};

/// So many of the newest audit records are searched for each frame.
const RECORDS_SEARCHED: usize = 5_000;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let rotations = height(model, ListId::Rotations);
    let [rotations, tasks] =
        stack(area, [Height::new(4, rotations.min(area.height / 2)), Height::new(5, height(model, ListId::Tasks))]);
    list::draw(canvas, rotations, model, ListId::Rotations, "Rotations", Text::default());
    let legend = accent(symbol::GOOD) + dim(" file delivered   ") + bad(symbol::BAD) + dim(" failed");
    let has_tasks = !model.cluster.tasks.is_empty();
    list::draw(canvas, tasks, model, ListId::Tasks, "Tasks", if has_tasks { legend } else { Text::default() });
    axis::over_heading(canvas, tasks, ListId::Tasks, &recent_period(model));
}

/// Draws a task with a branch for each of its files, and why it has a problem. Returns the area below.
pub fn draw_preview(canvas: &mut Canvas<'_>, area: Rect, model: &Model, task: &Task) -> Rect {
    let view = &model.cluster;
    let status = status(model, task);
    let since = dim(format!(" since {}", time::clock_or_day(model.now_ms, task.state_since_ms)));
    let mut note = status.text() + since;
    if matches!(status.tone, Tone::Bad | Tone::Warning) && !task.files.is_empty() {
        note = note + "   ".into() + key("w") + dim(" why");
    }
    let mut rest = canvas.section(area, format::with_hostnames(view, &task.name), note, false);
    if let Some(problem) = format::task_problem(task) {
        rest = canvas.paragraph(rest, problem, Tone::Warning);
    }
    let worker = if task.node_id.is_empty() { dim("no worker yet") } else { strong(view.hostname(&task.node_id)) };
    if task.files.is_empty() {
        canvas.lines(rest, [worker + dim("   its service has no secrets")]);
        return below(rest, 2);
    }
    let files = task.files.iter().map(|file| file_cells(model, task, file));
    below(fan(canvas, rest, worker, task.files.len(), files), 1)
}

fn file_cells(model: &Model, task: &Task, file: &SecretFile) -> Vec<Text> {
    let name = shown(&file.secret_name);
    let target = if file.target == name { Text::default() } else { dim(format!("as {}", file.target)) };
    vec![
        plain(format!("{name} v{}", file.version)),
        file_state(model, task, file),
        file_read(model, task, file),
        target,
    ]
}

/// Draws what the failed tasks of a service wrote last, and its last hour.
pub fn draw_recent(canvas: &mut Canvas<'_>, area: Rect, model: &Model, service_id: &str) {
    let height = logs::last_lines_height(model).min(area.height);
    logs::last_lines(canvas, Rect { height, ..area }, model);
    activity(canvas, if height > 0 { below(area, height + 1) } else { area }, model, service_id);
}

/// Draws the newest audit records that are wanted.
pub fn draw_latest<'a>(
    canvas: &mut Canvas<'_>,
    area: Rect,
    model: &'a Model,
    title: &str,
    mut wanted: impl FnMut(&'a AuditRecord) -> bool,
) {
    if area.height < 2 {
        return;
    }
    let inner = canvas.section(area, title, Text::default(), false);
    let records =
        model.records().rev().take(RECORDS_SEARCHED).filter(|record| wanted(record)).take(inner.height.into());
    let mut lines: Vec<Text> = records.map(|record| audit::line(model, record)).collect();
    if lines.is_empty() {
        lines.push(dim("no recent records"));
    }
    canvas.lines(inner, lines);
}

/// Draws the restarts and reads of a service or node, with one bar for each minute, if there is room. Returns the area
/// below.
pub fn activity(canvas: &mut Canvas<'_>, area: Rect, model: &Model, id: &str) -> Rect {
    if area.height < 3 {
        return area;
    }
    let row = |event: &Event| Row::new(event.label(), event.label());
    let cells = |event: &Event| {
        let minutes = model.activity.of(id, *event);
        let sum = minutes.iter().flatten().copied().reduce(|a, b| a + b);
        let sum = match (sum, minutes.iter().flatten().count()) {
            (None, _) => dim("-"),
            (Some(sum), known) if known == minutes.len() => plain(format::number(sum)),
            (Some(sum), known) => plain(format::number(sum)) + dim(format!(" in {known} min")),
        };
        vec![dim(event.label()), event_bars(minutes, *event), sum]
    };
    let events =
        if canvas.capabilities.tracks_reads { vec![Event::Restart, Event::Read] } else { vec![Event::Restart] };
    let table = Table::of(vec![Column::untitled(); 3], events, row, cells);
    list::draw_static(canvas, area, "The last hour", dim("one bar per minute"), &table)
}
