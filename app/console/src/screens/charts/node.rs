//! Draws the list of nodes, and the selected node in full: what it has, what its loss means, and its latest records.

use std::collections::BTreeSet;

use ratatui::layout::{Rect, Size};
use wardroom_api::v1::{AuditRecord, FileRecord, Node, Role, Service, Task};
use wardroom_spec::config_name::shown;
use wardroom_view::history::index;
use wardroom_view::managers::{Quorum, learns};
use wardroom_view::order::Natural;
use wardroom_view::{Capabilities, format, members, secrets};

use super::axis;
use crate::model::{ListId, Model};
use crate::rows::details::wrapped;
use crate::rows::lists::cluster::files::{self, File, FileState};
use crate::rows::lists::cluster::{nodes, raft, uptime};
use crate::rows::lists::monitoring::audit;
use crate::rows::lists::services::tasks::{recent_period, status};
use crate::rows::selection;
use crate::screens::parts::layout::columns;
use crate::screens::parts::list;
use crate::screens::{Canvas, tasks};
use crate::theme::{Tone, symbol};
use crate::widgets::{
    Border, Column, Text, bad, below, dim, good, names, plain, strong, styled, table, to_u16, warning,
};

/// The lines that the selected node needs, with the empty one above it.
const SELECTED_MIN: u16 = 7;
/// From this height on, the selected node is drawn however long the list is.
const SHARED_FROM: u16 = 24;
/// Up to this number, services are named.
const SERVICES_NAMED: usize = 2;
/// The lines of the charts below the box, and the size from which they are drawn.
const CHARTS: u16 = 4;
const CHARTS_FROM: Size = Size { width: 90, height: 20 };

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let wanted = list::height_within(model, ListId::Nodes, area);
    // On a low screen, a long list needs every line.
    let has_room = area.height >= SHARED_FROM || wanted + SELECTED_MIN <= area.height;
    let reserved = if has_room { (area.height * 2 / 5).max(SELECTED_MIN) } else { 0 };
    let above = Rect { height: wanted.min(area.height - reserved), ..area };
    list::draw(canvas, above, model, ListId::Nodes, "", uptime::legend(model));
    axis::over_heading(canvas, above, ListId::Nodes, &recent_period(model));
    let rest = below(area, above.height + 1);
    let Some(node) = selection::of(model).node.filter(|_| rest.height >= SELECTED_MIN - 1) else { return };
    let [left, right] = columns(rest, rest.width / 2);
    if node.runs_tasks {
        draw_worker(canvas, left, model, node);
    } else {
        draw_manager(canvas, left, model, node);
    }
    let inner = canvas.section(right, "If it is lost", Text::default(), false);
    let width = usize::from(inner.width.saturating_sub(2));
    canvas.lines(inner, consequences(model, node).iter().flat_map(|text| wrapped(text, width)));
    draw_latest(canvas, below(canvas.unused(right), 1), model, node);
}

/// Draws the box of a node with its address and version on the last line. Returns the room above that line.
fn draw_box(canvas: &mut Canvas<'_>, area: Rect, model: &Model, node: &Node) -> Rect {
    let is_unreachable = members::is_node_unreachable(&model.cluster, node);
    let (border, remark) = if is_unreachable {
        (Border::Broken(Tone::Line), dim("as last reported"))
    } else {
        (Border::Solid(Tone::Line), Text::default())
    };
    let area = Rect { x: area.x + 1, width: area.width.saturating_sub(2), ..area };
    let inner = canvas.boxed(area, border, strong(&node.hostname), remark);
    if !node.runs_tasks {
        return inner;
    }
    let program = Capabilities::of(&model.cluster).server_name;
    let mut facts = vec![node.address.clone(), format!("{program} {}", node.version)];
    if !node.labels.is_empty() {
        facts.push(format::labels(&node.labels));
    }
    let room = inner.height.saturating_sub(1);
    canvas.lines(below(inner, room), [dim(facts.join("   ").trim_start())]);
    Rect { height: room, ..inner }
}

fn draw_manager(canvas: &mut Canvas<'_>, area: Rect, model: &Model, node: &Node) {
    let width = usize::from(area.width.saturating_sub(6));
    let lines = raft::manager_details(model, &selection::of(model)).map(|it| it.lines(width)).unwrap_or_default();
    let height = to_u16(lines.len()).saturating_add(2).min(area.height);
    let inner = draw_box(canvas, Rect { height, ..area }, model, node);
    canvas.lines(inner, lines);
    let rest = below(area, height + 1);
    let table = raft::managers_table(model);
    if usize::from(rest.height) >= table.rows().len() + 2 {
        list::draw_static(canvas, rest, "All managers", Text::default(), &table);
    }
}

fn draw_worker(canvas: &mut Canvas<'_>, area: Rect, model: &Model, node: &Node) {
    let height = if area.height >= CHARTS_FROM.height && area.width >= CHARTS_FROM.width {
        area.height - CHARTS
    } else {
        area.height
    };
    let inner = draw_box(canvas, Rect { height, ..area }, model, node);
    tasks::activity(canvas, below(area, height + 1), model, &node.id);
    let mut active: Vec<&Task> = model.activity.active_tasks(&model.cluster, &node.id).collect();
    let mut rows = files_left_behind(model, node, (inner.height / if active.is_empty() { 1 } else { 2 }).into());
    if active.is_empty() && rows.is_empty() {
        return canvas.lines(inner, [dim("no tasks")]);
    }
    active.sort_by_cached_key(|task| (status(model, task).tone == Tone::Good, Natural(&task.name)));
    let room = usize::from(inner.height).saturating_sub(rows.len());
    let has_file_lines = active.iter().map(|task| 1 + task.files.len()).sum::<usize>() <= room;
    let listed = if active.len() > room { room.saturating_sub(1) } else { active.len() };
    for task in &active[..listed] {
        let mut files = files::of_task(&model.cluster, task);
        files.retain(File::is_in_memory);
        let name = task_name(model, task, usize::from(inner.width) * 3 / 5);
        if has_file_lines {
            rows.push(vec![name]);
            rows.extend(files.iter().map(file_cells));
        } else {
            let targets: Vec<&str> = files.iter().map(|file| file.file_record.target.as_str()).collect();
            rows.push(vec![name, files::state_symbols(&files, 6), dim(targets.join(", "))]);
        }
    }
    if listed < active.len() {
        rows.push(vec![dim(format::count(active.len() - listed, "more task"))]);
    }
    table::draw(canvas, inner, &[Column::untitled(), Column::untitled(), Column::untitled().optional(1)], &rows);
}

/// At most `room` rows for the files of ended tasks whose erasure the node has not confirmed.
fn files_left_behind(model: &Model, node: &Node, room: usize) -> Vec<Vec<Text>> {
    let view = &model.cluster;
    if model.states.files_of_node(&node.id).erasure_pending == 0 {
        return Vec::new();
    }
    let has_ended = |file_record: &&FileRecord| !view.tasks.get(&file_record.task_id).is_some_and(format::is_active);
    let erasure_pending = secrets::file_records_on(view, &node.id)
        .filter(|file_record| file_record.erasure_pending && secrets::is_in_memory(file_record));
    let left: Vec<&FileRecord> = erasure_pending.filter(has_ended).collect();
    let listed = if left.len() > room { room.saturating_sub(1) } else { left.len() };
    let files = left[..listed].iter().map(|file_record| File { file_record, state: FileState::MustBeErased });
    let mut rows: Vec<Vec<Text>> = files.map(|file| file_cells(&file)).collect();
    if listed < left.len() {
        rows.push(vec![bad(format!("  {} to be erased", format::count(left.len() - listed, "more file")))]);
    }
    rows
}

fn task_name(model: &Model, task: &Task, width: usize) -> Text {
    // The task of a global service has the id of its node in its name, which the box shows already.
    let name = task.name.strip_suffix(task.node_id.as_str()).map_or(task.name.as_str(), |it| it.trim_end_matches('.'));
    let name = names::shortened(name, width);
    match status(model, task).tone {
        Tone::Good => plain(name),
        tone => styled(name, tone),
    }
}

fn file_cells(file: &File<'_>) -> Vec<Text> {
    let remark = match file.state {
        FileState::MustBeErased => bad("must be erased"),
        FileState::Failed => bad(&file.file_record.message),
        _ => Text::default(),
    };
    let name = plain("  ") + file.state.symbol() + plain(format!(" {}", shown(&file.file_record.secret_name)));
    vec![name, dim(format!("v{}", file.file_record.version)), remark]
}

fn consequences(model: &Model, node: &Node) -> Vec<Text> {
    let mut lines = Vec::new();
    if node.role() == Role::Manager {
        lines.push(quorum_without(model, node));
        lines.push(dim("Keys (3) shows what its disk would reveal"));
    }
    if !node.runs_tasks {
        return lines;
    }
    let files = model.states.files_of_node(&node.id);
    let verb = if members::is_node_unreachable(&model.cluster, node) { "may have" } else { "has" };
    lines.push(match files.sum() {
        0 => good(symbol::GOOD) + plain(" it has no secrets in memory"),
        count => {
            warning(symbol::WARNING)
                + plain(format!(" it {verb} {}: rotate those secrets", format::count(count, "file")))
        }
    });
    if files.erasure_pending > 0 {
        lines.push(bad(format!("{} {} still to be erased", symbol::BAD, format::count(files.erasure_pending, "file"))));
    }
    let (elsewhere, only_here) = nodes::services_by_redundancy(model, node);
    if !only_here.is_empty() {
        lines.push(warning(symbol::WARNING) + plain(format!(" no other node runs {}", listed(&only_here))));
    }
    if !elsewhere.is_empty() {
        lines.push(good(symbol::GOOD) + plain(format!(" other nodes run {}", listed(&elsewhere))));
    }
    lines
}

fn listed(services: &[&Service]) -> String {
    if services.len() > SERVICES_NAMED {
        return format!("{} of its services", format::number(services.len()));
    }
    services.iter().map(|service| format::service_name(service)).collect::<Vec<_>>().join(" and ")
}

fn quorum_without(model: &Model, node: &Node) -> Text {
    let view = &model.cluster;
    let Quorum { members, answering, stalled, .. } = Quorum::of(view);
    let is_stalled = view.leader().is_some_and(|leader| leader.stalled.contains(&node.id));
    let answers = view.managers.contains_key(&node.id) && !view.lost_managers.contains_key(&node.id);
    let counts = answers && !is_stalled && !learns(view, node);
    let left = (answering - stalled).saturating_sub(counts.into());
    if left * 2 > members {
        good(symbol::GOOD) + plain(format!(" {left} of {members} managers keep the quorum"))
    } else {
        bad(symbol::BAD) + plain(" no quorum: nothing can change")
    }
}

/// The records by and about the node. A manager stores all changes, so it gets those.
fn draw_latest(canvas: &mut Canvas<'_>, area: Rect, model: &Model, node: &Node) {
    if !node.runs_tasks {
        let is_news = |record: &AuditRecord| !index::is_routine(record) && !audit::is_automatic_rotation(record);
        return tasks::draw_latest(canvas, area, model, "Latest in its log", is_news);
    }
    // One rotation has three receipts for each file, which would push out everything else.
    let mut files = BTreeSet::new();
    tasks::draw_latest(canvas, area, model, "Latest", |record| {
        let is_about_node = record.object == node.hostname && record.action.starts_with("node.");
        if !is_about_node && !record.actor.ends_with(&node.id) {
            return false;
        }
        record.receipt().is_none_or(|receipt| files.insert((receipt.secret, receipt.task)))
    });
}
