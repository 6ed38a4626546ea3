//! Draws the rotations and the tasks of the cluster.

use ratatui::layout::Rect;
use wardroom_api::v1::{AuditRecord, SecretFile, Task};
use wardroom_spec::config_name::display_name;
use wardroom_view::{format, time};

use super::charts::axis;
use super::charts::diagram::draw_flat_tree;
use super::parts::layout::{
    BLANK_LINE, Height, TITLE_HEIGHT, below_section, first_lines, split_by_heights, table_height,
};
use super::parts::list;
use super::{Canvas, logs};
use crate::model::activity::Event;
use crate::model::{ListId, Model};
use crate::rows::lists::monitoring::audit;
use crate::rows::lists::services::tasks::{
    TimeLines, event_bars, file_read_state, file_state, rotations_table, status_since_ms, task_status,
};
use crate::rows::{Row, Table};
use crate::theme::{Tone, symbol};
use crate::widgets::{Column, Text, accent, bad, below, dim, key, plain, strong};

/// `draw_latest_records` searches only this many of the newest audit records, because the search runs for each frame.
const MAX_RECORDS_SEARCHED: usize = 5_000;
/// The minimum height of the chart "The last hour": its title, a row for restarts and a row for reads.
const MIN_ACTIVITY_HEIGHT: u16 = TITLE_HEIGHT + 2;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let has_rotations = !model.cluster.rotations.is_empty();
    let rotations_height =
        if has_rotations { list::full_height(model, ListId::Rotations).min(area.height / 2) } else { TITLE_HEIGHT };
    let tasks_height = list::full_height(model, ListId::Tasks);
    let [rotations_area, tasks_area] = split_by_heights(
        area,
        [Height::between(table_height(2), rotations_height), Height::between(table_height(3), tasks_height)],
    );
    if has_rotations {
        list::draw(canvas, rotations_area, model, ListId::Rotations, "Rotations", Text::default());
    } else {
        let hint = rotations_table(model).empty_message.styled();
        canvas.focusable_section(rotations_area, strong("Rotations"), hint, list::is_focused(model, ListId::Rotations));
    }

    let legend = if model.cluster.tasks.is_empty() {
        Text::default()
    } else {
        accent(symbol::GOOD) + dim(" file delivered   ") + bad(symbol::BAD) + dim(" failed")
    };
    list::draw(canvas, tasks_area, model, ListId::Tasks, "Tasks", legend);
    let time_lines = TimeLines::new(model, model.cluster.services.values(), area.width);
    axis::draw_over_heading(canvas, tasks_area, ListId::Tasks, &time_lines.period);
}

/// Draws the preview of a task: its state, its problem if it has one, and a small tree of its secret files. Returns the
/// area below.
pub fn draw_preview(canvas: &mut Canvas<'_>, area: Rect, model: &Model, task: &Task) -> Rect {
    let view = &model.cluster;
    let status = task_status(model, task);
    let since = dim(format!(" since {}", time::clock_or_day(model.now_ms, status_since_ms(model, task))));
    let mut note = status.text() + since;
    if matches!(status.tone, Tone::Bad | Tone::Warning) && !task.files.is_empty() {
        note = note + "   ".into() + key("w") + dim(" why");
    }
    let mut free_area = canvas.section(area, format::with_hostnames(view, &task.name), note);
    if let Some(problem) = format::task_problem(task) {
        free_area = canvas.paragraph(free_area, problem, Tone::Warning);
    }

    let worker = if task.node_id.is_empty() { dim("no worker yet") } else { strong(view.hostname(&task.node_id)) };
    if task.files.is_empty() {
        canvas.lines(free_area, [worker + dim("   no secret file is assigned to it")]);
        return below(free_area, 1 + BLANK_LINE);
    }
    let files = task.files.iter().map(|file| file_cells(model, task, file));
    below(draw_flat_tree(canvas, free_area, worker, task.files.len(), files), BLANK_LINE)
}

fn file_cells(model: &Model, task: &Task, file: &SecretFile) -> Vec<Text> {
    let name = display_name(&file.secret_name);
    let target = if file.target == name { Text::default() } else { dim(format!("as {}", file.target)) };
    vec![
        plain(format!("{name} v{}", file.version)),
        file_state(model, task, file),
        file_read_state(model, task, file),
        target,
    ]
}

/// Draws the last output of a service's failed tasks, and below it the service's activity in the last hour.
pub fn draw_recent(canvas: &mut Canvas<'_>, area: Rect, model: &Model, service_id: &str) {
    let output_area = first_lines(area, logs::failure_output_height(model));
    logs::draw_failure_output(canvas, output_area, model);
    draw_activity(canvas, below_section(area, output_area.height), model, service_id);
}

/// Draws a section with the newest audit records for which `is_relevant` returns true.
pub fn draw_latest_records<'a>(
    canvas: &mut Canvas<'_>,
    area: Rect,
    model: &'a Model,
    title: &str,
    mut is_relevant: impl FnMut(&'a AuditRecord) -> bool,
) {
    if area.height <= TITLE_HEIGHT {
        return;
    }
    let inner = canvas.section(area, title, Text::default());
    let newest_records = model.records().rev().take(MAX_RECORDS_SEARCHED);
    let records = newest_records.filter(|record| is_relevant(record)).take(inner.height.into());
    let mut lines: Vec<Text> = records.map(|record| audit::record_line(model, record)).collect();
    if lines.is_empty() {
        lines.push(dim("no recent records"));
    }
    canvas.lines(inner, lines);
}

/// Draws a chart of the restarts and reads in the last hour, if it fits. `id` is that of a service or a node. Returns
/// the area below.
pub fn draw_activity(canvas: &mut Canvas<'_>, area: Rect, model: &Model, id: &str) -> Rect {
    if area.height < MIN_ACTIVITY_HEIGHT {
        return area;
    }
    let events =
        if canvas.capabilities.tracks_reads { vec![Event::Restart, Event::Read] } else { vec![Event::Restart] };
    let table = Table::from_objects(
        vec![Column::untitled(); 3],
        events,
        |event| Row::new(event.label(), event.label()),
        |event| activity_cells(model, id, *event),
    );
    list::draw_static(canvas, area, "The last hour", dim("one bar per minute"), &table)
}

/// Builds one row of the chart "The last hour": the kind of event, a bar for each minute, and the total number of
/// events. If the console lacks data for some minutes, the total says how many minutes it covers.
fn activity_cells(model: &Model, service_or_node_id: &str, event: Event) -> Vec<Text> {
    let minutes = model.activity.counts_per_minute(service_or_node_id, event);
    let observed_minutes = minutes.iter().flatten().count();
    let sum: u32 = minutes.iter().flatten().sum();
    let total = if observed_minutes == 0 {
        dim("-")
    } else if observed_minutes == minutes.len() {
        plain(format::number(sum))
    } else {
        plain(format::number(sum)) + dim(format!(" in {observed_minutes} min"))
    };
    vec![dim(event.label()), event_bars(minutes, event), total]
}
