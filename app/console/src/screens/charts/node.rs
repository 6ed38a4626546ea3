//! Draws the list of nodes and a preview of the selected node: what it has, what its loss would mean, and its latest
//! audit records.

use std::collections::BTreeSet;

use ratatui::layout::{Rect, Size};
use wardroom_api::v1::{FileRecord, Node, Role, Service, Task};
use wardroom_spec::config_name::display_name;
use wardroom_view::managers::{Quorum, managers};
use wardroom_view::order::Natural;
use wardroom_view::{Capabilities, evidence, format, members, secrets};

use super::axis;
use crate::model::{ListId, Model};
use crate::rows::details::wrapped;
use crate::rows::lists::cluster::files::{self, File, FileState};
use crate::rows::lists::cluster::{nodes, raft, uptime};
use crate::rows::lists::services::tasks::{recent_period, task_status};
use crate::rows::selection;
use crate::screens::parts::layout::{
    BLANK_LINE, BORDER, BOX_INSET, MARGIN, content_width, first_lines, free_space, rows_that_fit, split_columns,
    table_height, wrap_width,
};
use crate::screens::parts::list;
use crate::screens::{Canvas, tasks};
use crate::theme::{Tone, symbol};
use crate::widgets::{
    Border, Column, Text, bad, below, dim, good, names, plain, strong, styled, table, to_u16, warning,
};

const MIN_PREVIEW_HEIGHT: u16 = 6;
/// If the screen has at least this many lines, space is reserved for the preview of the selected node. On a smaller
/// screen, the preview appears only if the list leaves room for it.
const MIN_HEIGHT_TO_RESERVE_PREVIEW: u16 = 24;
/// The "If it is lost" section names at most this many services in a sentence. With more, it gives their number.
const MAX_NAMED_SERVICES: usize = 2;
/// The maximum number of file symbols in a task's row. They are used when there is no room for a row per file.
const MAX_FILE_DOTS: usize = 6;
/// The height of the activity chart below a worker's box, including the blank line above it.
const ACTIVITY_HEIGHT: u16 = 4;
const MIN_SIZE_FOR_ACTIVITY: Size = Size { width: 90, height: 20 };

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let preferred_list_height = list::height_within(model, ListId::Nodes, area);
    let min_reserved_height = BLANK_LINE + MIN_PREVIEW_HEIGHT;
    let has_preview =
        area.height >= MIN_HEIGHT_TO_RESERVE_PREVIEW || preferred_list_height + min_reserved_height <= area.height;
    let reserved_height = if has_preview { (area.height * 2 / 5).max(min_reserved_height) } else { 0 };
    let list_area = first_lines(area, preferred_list_height.min(area.height - reserved_height));
    list::draw_under_tabs(canvas, list_area, model, ListId::Nodes, uptime::legend(model));
    axis::draw_over_heading(canvas, list_area, ListId::Nodes, &recent_period(model));

    let preview_area = below(area, list_area.height + BLANK_LINE);
    if preview_area.height >= MIN_PREVIEW_HEIGHT
        && let Some(node) = selection::current(model).node
    {
        draw_preview(canvas, preview_area, model, node);
    }
}

fn draw_preview(canvas: &mut Canvas<'_>, area: Rect, model: &Model, node: &Node) {
    let [left, right] = split_columns(area, area.width / 2);
    if node.runs_tasks {
        draw_worker(canvas, left, model, node);
    } else {
        draw_manager(canvas, left, model, node);
    }
    let title = if members::is_node_unreachable(&model.cluster, node) { "If it stays away" } else { "If it is lost" };
    let inner = canvas.section(right, title, Text::default());
    canvas.lines(inner, consequences_of_loss(model, node).iter().flat_map(|text| wrapped(text, wrap_width(inner))));
    if node.runs_tasks {
        draw_latest_records(canvas, free_space(canvas, right), model, node);
    }
}

/// Draws the box of a node. For a node that runs tasks, the last line has its address, version and labels. Returns the
/// free area inside the box.
fn draw_box(canvas: &mut Canvas<'_>, area: Rect, model: &Model, node: &Node) -> Rect {
    let (border, remark) = if members::is_node_unreachable(&model.cluster, node) {
        (Border::Broken(Tone::Line), dim("as last reported"))
    } else {
        (Border::Solid(Tone::Line), Text::default())
    };
    let box_area = Rect { x: area.x + MARGIN, width: content_width(area), ..area };
    let inner = canvas.draw_box(box_area, border, strong(&node.hostname), remark);
    if !node.runs_tasks {
        return inner;
    }

    let program = Capabilities::of(&model.cluster).server_name;
    let mut properties = vec![node.address.clone(), format!("{program} {}", node.version)];
    if !node.labels.is_empty() {
        properties.push(format::labels(&node.labels));
    }
    let free_area = first_lines(inner, inner.height.saturating_sub(1));
    canvas.lines(below(inner, free_area.height), [dim(properties.join("   ").trim_start())]);
    free_area
}

/// Draws a box with the details of a manager, and below it the table of all managers if that fits completely.
fn draw_manager(canvas: &mut Canvas<'_>, area: Rect, model: &Model, node: &Node) {
    let text_width = usize::from(content_width(area).saturating_sub(2 * BOX_INSET));
    let details = raft::manager_details(model, &selection::current(model));
    let lines = details.map_or_default(|details| details.lines(text_width));
    let box_area = first_lines(area, to_u16(lines.len()).saturating_add(2 * BORDER));
    let inner = draw_box(canvas, box_area, model, node);
    canvas.lines(inner, lines);

    let free_area = below(area, box_area.height + BLANK_LINE);
    let managers = raft::managers_table(model);
    if free_area.height >= table_height(managers.rows().len()) {
        list::draw_static(canvas, free_area, "All managers", Text::default(), &managers);
    }
}

/// Draws a worker as a box that lists the files that it must still erase, and its tasks. If the area is large enough, a
/// chart of the worker's recent activity follows below the box.
fn draw_worker(canvas: &mut Canvas<'_>, area: Rect, model: &Model, node: &Node) {
    let has_activity = area.height >= MIN_SIZE_FOR_ACTIVITY.height && area.width >= MIN_SIZE_FOR_ACTIVITY.width;
    let box_height = if has_activity { area.height - ACTIVITY_HEIGHT } else { area.height };
    let inner = draw_box(canvas, first_lines(area, box_height), model, node);
    if has_activity {
        tasks::draw_activity(canvas, below(area, box_height + BLANK_LINE), model, &node.id);
    }

    let active_tasks: Vec<&Task> = model.activity.active_tasks(&model.cluster, &node.id).collect();
    let max_erasure_rows = if active_tasks.is_empty() { inner.height } else { inner.height / 2 };
    let mut rows = pending_erasure_rows(model, node, max_erasure_rows.into());
    if active_tasks.is_empty() && rows.is_empty() {
        canvas.lines(inner, [nodes::no_tasks_note(model, node)]);
        return;
    }
    rows.extend(task_rows(model, active_tasks, below(inner, to_u16(rows.len()))));
    table::draw(canvas, inner, &[Column::untitled(), Column::untitled(), Column::untitled().optional(1)], &rows);
}

/// The rows for as many tasks as fit into the area, starting with those that have a problem. If everything fits, each
/// file gets a row below its task.
fn task_rows(model: &Model, mut tasks: Vec<&Task>, area: Rect) -> Vec<Vec<Text>> {
    tasks.sort_by_cached_key(|task| (task_status(model, task).tone == Tone::Good, Natural(&task.name)));
    let height = usize::from(area.height);
    let height_with_files: usize = tasks.iter().map(|task| 1 + task.files.len()).sum();
    let has_file_rows = height_with_files <= height;
    let max_name_width = usize::from(area.width) * 3 / 5;
    let (visible_tasks, hidden_tasks) = tasks.split_at(rows_that_fit(tasks.len(), height));

    let mut rows = Vec::new();
    for task in visible_tasks {
        let name = task_name(model, task, max_name_width);
        let mut files = files::of_task(&model.cluster, task);
        files.retain(File::is_in_memory);
        if has_file_rows {
            rows.push(vec![name]);
            rows.extend(files.iter().map(file_cells));
        } else {
            let targets: Vec<&str> = files.iter().map(|file| file.file_record.target.as_str()).collect();
            rows.push(vec![name, files::state_symbols(&files, MAX_FILE_DOTS), dim(targets.join(", "))]);
        }
    }
    if !hidden_tasks.is_empty() {
        rows.push(vec![dim(format::count(hidden_tasks.len(), "more task"))]);
    }
    rows
}

/// Returns a row for each file that belonged to a finished task, but that the node has not yet confirmed as erased. If
/// there are more than `max_rows`, the last row says how many are omitted.
fn pending_erasure_rows(model: &Model, node: &Node, max_rows: usize) -> Vec<Vec<Text>> {
    let view = &model.cluster;
    let pending: Vec<&FileRecord> = secrets::file_records_of_node(view, &node.id)
        .filter(|record| record.erasure_pending && evidence::was_held(record))
        .filter(|record| !view.tasks.get(&record.task_id).is_some_and(format::is_active))
        .collect();
    let (visible_records, hidden_records) = pending.split_at(rows_that_fit(pending.len(), max_rows));

    let mut rows = Vec::new();
    for file_record in visible_records {
        rows.push(file_cells(&File { file_record, state: FileState::of(view, file_record) }));
    }
    if !hidden_records.is_empty() {
        rows.push(vec![bad(format!("  {} to be erased", format::count(hidden_records.len(), "more file")))]);
    }
    rows
}

/// Returns the name of a task, shortened to `width` columns. Unless the task is healthy, the name has the colour of its
/// state.
fn task_name(model: &Model, task: &Task, width: usize) -> Text {
    // If a service runs on every node, its tasks are named `SERVICE.NODE_ID`. Drop the id, since the box is already
    // titled with the node's name.
    let name = match task.name.strip_suffix(task.node_id.as_str()) {
        Some(service_name) => service_name.trim_end_matches('.'),
        None => &task.name,
    };
    let name = names::shortened(name, width);
    match task_status(model, task).tone {
        Tone::Good => plain(name),
        tone => styled(name, tone),
    }
}

fn file_cells(file: &File<'_>) -> Vec<Text> {
    let remark = match file.state {
        FileState::MustBeErased => bad("must be erased"),
        FileState::Unknown if file.file_record.erasure_pending => bad("must be erased"),
        FileState::Unanswered => dim("never confirmed"),
        FileState::Failed => bad(&file.file_record.message),
        _ => Text::default(),
    };
    let name = plain("  ") + file.state.symbol() + plain(format!(" {}", display_name(&file.file_record.secret_name)));
    vec![name, dim(format!("v{}", file.file_record.version)), remark]
}

/// Says what the loss of a node would mean for the quorum, for the secrets in its memory, and for its services.
fn consequences_of_loss(model: &Model, node: &Node) -> Vec<Text> {
    let mut lines = Vec::new();
    if node.role() == Role::Manager {
        lines.push(quorum_without(model, node));
        lines.push(dim("Keys (3) shows what its disk would reveal"));
    }
    if !node.runs_tasks {
        return lines;
    }

    let files = model.states.files_of_node(&node.id);
    if files.total() == 0 {
        lines.push(good(symbol::GOOD) + plain(" it has no secrets in memory"));
    } else {
        let verb = if files.unknown + files.unanswered > 0 { "had" } else { "has" };
        let file_count = format::count(files.held(), "file");
        let assigned = if files.total() > files.held() { ", and was assigned more" } else { "" };
        lines
            .push(warning(symbol::WARNING) + plain(format!(" it {verb} {file_count}{assigned}: rotate those secrets")));
    }
    if files.erasure_pending > 0 {
        lines.push(bad(format!("{} {} still to be erased", symbol::BAD, format::count(files.erasure_pending, "file"))));
    }

    let (also_elsewhere, only_here) = nodes::services_by_redundancy(model, node);
    if !only_here.is_empty() {
        lines.push(warning(symbol::WARNING) + plain(format!(" no other node runs {}", name_or_count(&only_here))));
    }
    if !also_elsewhere.is_empty() {
        lines.push(good(symbol::GOOD) + plain(format!(" other nodes run {}", name_or_count(&also_elsewhere))));
    }
    lines
}

fn name_or_count(services: &[&Service]) -> String {
    if services.len() > MAX_NAMED_SERVICES {
        return format!("{} of its services", format::number(services.len()));
    }
    services.iter().map(|service| format::service_name(service)).collect::<Vec<_>>().join(" and ")
}

/// Says whether the other managers would still have a quorum without this one.
fn quorum_without(model: &Model, node: &Node) -> Text {
    let voters = Quorum::of(&model.cluster).voters;
    let managers = managers(&model.cluster);
    let remaining_voters = managers.iter().filter(|other| other.node.id != node.id && other.can_commit()).count();
    if remaining_voters > voters / 2 {
        good(symbol::GOOD) + plain(format!(" {remaining_voters} of {voters} managers keep the quorum"))
    } else {
        bad(symbol::BAD) + plain(" no quorum: nothing can change")
    }
}

/// Draws the newest audit records by or about a worker.
fn draw_latest_records(canvas: &mut Canvas<'_>, area: Rect, model: &Model, node: &Node) {
    // A receipt is a worker's report about one file. A rotation causes three for each file, which would crowd out all
    // other records, so only the newest receipt of each file is listed.
    let mut listed_files = BTreeSet::new();
    tasks::draw_latest_records(canvas, area, model, "Latest", |record| {
        let is_about_node = record.object == node.hostname && record.action.starts_with("node.");
        let is_by_node = record.actor.ends_with(&node.id);
        if !is_about_node && !is_by_node {
            return false;
        }
        match record.receipt() {
            // The records arrive newest first, and `insert` is true only the first time that it sees a file.
            Some(receipt) => listed_files.insert((receipt.secret, receipt.task)),
            None => true,
        }
    });
}
