//! Draws each manager's log as a row of cells, with the commit line and the selected entry.

use ratatui::layout::Rect;
use wardroom_view::managers::{LAG_WARNING_ENTRIES, Manager, Quorum};
use wardroom_view::{format, time};

use super::cells::{CELL_GAP, Window, slot_cell};
use crate::model::geometry::NO_ROW;
use crate::model::{ListId, Model};
use crate::rows::lists::cluster::raft::logs::{Log, Logs, Slot};
use crate::rows::lists::cluster::raft::{entries, fault_tolerance, manager_name};
use crate::screens::Canvas;
use crate::screens::parts::layout::{
    COLUMN_GAP, HEADINGS_HEIGHT, MARGIN, MARKER_WIDTH, TITLE_HEIGHT, blank_line_if, content_width, width_from,
    wrap_width,
};
use crate::screens::parts::list;
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, accent, bad, below, dim, good, strong, styled, to_u16, warning};

/// The minimum and maximum width of the column with the managers' names. The minimum is enough for any role that is
/// shown below a name, such as `unreachable`.
const MIN_NAME_WIDTH: u16 = 15;
const MAX_NAME_WIDTH: u16 = 24;
/// From this width on, the legend uses its longer wording.
const MIN_WIDTH_FOR_LONG_LEGEND: usize = 66;
/// The minimum gap between the legend and the note on the same line that says how many managers may fail.
const LEGEND_GAP: usize = 3;
/// The lines above the logs: the headings of the terms, and the arrow that points to the selected entry.
const HEADER_HEIGHT: u16 = HEADINGS_HEIGHT + ARROW_HEIGHT;
const ARROW_HEIGHT: u16 = 1;
/// The height of the line with a manager's name and its log. The manager's role and the remarks go below it.
const LOG_LINE_HEIGHT: u16 = 1;

/// How many screen lines each manager gets in the picture of the Raft logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Density {
    Spacious,
    Compact,
    OneLine,
}

impl Density {
    fn lines_per_manager(self) -> u16 {
        match self {
            Self::Spacious => 3,
            Self::Compact => 2,
            Self::OneLine => 1,
        }
    }

    fn gap_below_title(self) -> u16 {
        blank_line_if(self == Self::Spacious)
    }

    /// Returns the number of lines below the managers' logs. The label `committed N` and the legend share one line,
    /// except in the spacious layout.
    fn footer_height(self) -> u16 {
        if self == Self::Spacious { 2 } else { 1 }
    }

    /// The height of the section that shows the managers' Raft logs, including its title, headings and legend.
    pub fn section_height(self, manager_count: u16) -> u16 {
        let fixed_height = TITLE_HEIGHT + self.gap_below_title() + HEADER_HEIGHT + self.footer_height();
        manager_count.saturating_mul(self.lines_per_manager()).saturating_add(fixed_height)
    }
}

/// Draws the managers' Raft logs one below the other. A window of entries is drawn cell by cell, and all entries before
/// it are condensed into a bar on its left.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, logs: &Logs<'_>, density: Density) {
    const WIDEST_CELL: usize = 2;

    // The note on how many managers may fail goes next to the legend if it fits there. That leaves the title line free
    // to explain when an entry counts as committed.
    let is_spacious = density == Density::Spacious;
    let tolerance = fault_tolerance(model);
    let full_legend_width = legend(logs, WIDEST_CELL, usize::MAX).width();
    let is_tolerance_in_footer = is_spacious && full_legend_width + LEGEND_GAP + tolerance.width() <= wrap_width(area);
    let note = if let Some(list) = model.list(ListId::Managers)
        && !list.filter.is_empty()
    {
        list::settings_note(list, &[])
    } else if is_tolerance_in_footer {
        commit_rule(model)
    } else {
        tolerance.clone()
    };
    let inner =
        canvas.focusable_section(area, strong("Replicated log"), note, list::is_focused(model, ListId::Managers));
    let inner = below(inner, density.gap_below_title());
    let logs_height = inner.height.saturating_sub(HEADER_HEIGHT + density.footer_height());
    if logs_height == 0 {
        return;
    }

    // Show the newest entries, unless the user has selected an entry. The selection that automatically follows the
    // latest change does not count.
    let selected_index = entries::selected_index(model);
    let user_selection =
        if selected_index == model.screen_cache.auto_selected_log_index { None } else { selected_index };
    let window = fit_window(inner, logs, user_selection.unwrap_or(logs.newest));
    draw_headings(canvas, inner.y, logs, &window);
    if let Some(index) = selected_index {
        let is_before_window = index <= window.earlier_entry_count();
        let last_bar_x = window.earlier_bar_x + window.earlier_bar_width - 1;
        let arrow_x = if is_before_window { last_bar_x } else { window.x(index) };
        canvas.text((arrow_x, inner.y + HEADINGS_HEIGHT), 1, strong(symbol::DOWN));
    }

    // Draw the vertical line that marks the commit index first, so that it cannot overwrite the remarks below each log.
    let logs_area = Rect { y: inner.y + HEADER_HEIGHT, height: logs_height, ..inner };
    let commit_label_x = draw_commit_line(canvas, logs_area, logs, &window);
    draw_managers(canvas, logs_area, model, logs, &window, density);

    let legend_x = inner.x + MARGIN;
    let legend_y = inner.bottom() - 1;
    let legend_width =
        if is_spacious { content_width(inner) } else { commit_label_x.saturating_sub(legend_x + COLUMN_GAP) };
    canvas.text((legend_x, legend_y), legend_width, legend(logs, window.cell_width(), legend_width.into()));
    if is_tolerance_in_footer {
        canvas.text_right_aligned((legend_x, legend_y), content_width(inner), tolerance);
    }
}

fn commit_rule(model: &Model) -> Text {
    match Quorum::of(&model.cluster).voters {
        0 | 1 => dim("an entry is committed once the manager has stored it"),
        total => dim(format!("an entry is committed once {} of {total} managers have stored it", total / 2 + 1)),
    }
}

/// Chooses the range of log entries to draw, so that it includes the selected entry. The entries have to fit between
/// the managers' names on the left and their last log indexes on the right.
fn fit_window(area: Rect, logs: &Logs<'_>, selected_index: u64) -> Window {
    let widest_name = logs.all.iter().map(|log| manager_name(&log.manager).width()).max().unwrap_or(0);
    let name_width = (to_u16(widest_name) + COLUMN_GAP).clamp(MIN_NAME_WIDTH, MAX_NAME_WIDTH).min(area.width / 3);
    let width = content_width(area).saturating_sub(name_width + last_index_width(logs));
    Window::new(area.x + MARGIN + name_width, width, logs.newest, selected_index)
}

/// The width of the column with each log's last index, including a space before it.
fn last_index_width(logs: &Logs<'_>) -> u16 {
    to_u16(format::number(logs.newest).len()) + 1
}

/// Draws the headings above the logs: the Raft terms of the entries that are drawn one by one (`window`), and the
/// number of earlier entries, which are condensed into a bar.
fn draw_headings(canvas: &mut Canvas<'_>, y: u16, logs: &Logs<'_>, window: &Window) {
    if window.earlier_entry_count() > 0 {
        // The heading `N earlier` may be wider than the bar below it. It then extends to the left, into the free space
        // above the managers' names.
        let heading = dim(format!("{} earlier", format::number(window.earlier_entry_count())));
        let bar_end = window.earlier_bar_x + window.earlier_bar_width;
        let width = to_u16(heading.width()).max(window.earlier_bar_width).min(MIN_NAME_WIDTH).min(bar_end);
        let heading_x = window.earlier_bar_x.min(bar_end - width);
        canvas.text((heading_x, y), width, heading);
    }
    for (x, heading) in window.term_headings(logs) {
        canvas.text((x, y), window.right() - x, heading);
    }
}

/// Draws the logs of as many managers as fit, scrolled to the selected manager.
fn draw_managers(
    canvas: &mut Canvas<'_>,
    area: Rect,
    model: &Model,
    logs: &Logs<'_>,
    window: &Window,
    density: Density,
) {
    let Some(list) = model.list(ListId::Managers) else { return };
    let manager_height = density.lines_per_manager();
    let visible_count = usize::from(area.height / manager_height);
    let selected = logs.all.iter().position(|log| list.selected.as_ref() == Some(&log.manager.node.id));
    let first = canvas.geometry.viewport(ListId::Managers, list).scroll_to(selected, logs.all.len(), visible_count);

    let mut row_of_line = Vec::new();
    for (index, log) in logs.all.iter().enumerate().skip(first).take(visible_count) {
        let manager_area = Rect { y: area.y + to_u16(row_of_line.len()), height: manager_height, ..area };
        draw_manager(canvas, manager_area, logs, log, window);
        draw_remarks(canvas, below(manager_area, LOG_LINE_HEIGHT), window, remarks(model, logs, log));
        if selected == Some(index) && list::is_focused(model, ListId::Managers) {
            // The name ends where the log begins.
            let name_end = window.earlier_bar_x - MARGIN;
            canvas.select(Rect { width: name_end - area.x, height: LOG_LINE_HEIGHT, ..manager_area });
        }
        // All managers are drawn even if the user has set a filter, because their logs are meant to be compared. A
        // manager that does not match the filter just cannot be selected.
        let row = list.keys.iter().position(|key| *key == log.manager.node.id).unwrap_or(NO_ROW);
        row_of_line.extend(std::iter::repeat_n(row, manager_height.into()));
    }
    canvas.geometry.viewport(ListId::Managers, list).set_lines(area, row_of_line);
}

/// Draws a manager's name with its role below it, the cells of its log, and its last index.
fn draw_manager(canvas: &mut Canvas<'_>, area: Rect, logs: &Logs<'_>, log: &Log<'_>, window: &Window) {
    let name_x = area.x + MARGIN;
    let name_width = window.earlier_bar_x.saturating_sub(name_x + MARGIN);
    canvas.text((name_x, area.y), name_width, manager_name(&log.manager));
    if area.height > LOG_LINE_HEIGHT {
        let role_position = (name_x + MARKER_WIDTH, area.y + LOG_LINE_HEIGHT);
        canvas.text(role_position, name_width.saturating_sub(MARKER_WIDTH), role(&log.manager));
    }

    let Some(last_index) = log.last_index() else {
        canvas.text((window.earlier_bar_x, area.y), window.right() - window.earlier_bar_x, dim("its log is unknown"));
        return;
    };
    canvas.text((window.earlier_bar_x, area.y), window.earlier_bar_width, window.earlier_bar(logs, log));
    for index in window.indexes.clone() {
        canvas.text((window.x(index), area.y), area.width, window.cell(logs, log, index));
    }
    let tone = if log.manager.lag >= LAG_WARNING_ENTRIES { Tone::Warning } else { Tone::Dim };
    canvas.text_right_aligned(
        (window.right(), area.y),
        last_index_width(logs),
        styled(format::number(last_index), tone),
    );
}

fn role(manager: &Manager<'_>) -> Text {
    if manager.unreachable_reason.is_some() {
        return bad("unreachable");
    }
    let Some(status) = manager.status else { return dim("no status") };
    if manager.lacks_quorum() {
        warning("no quorum")
    } else if manager.is_leader() {
        accent("leader")
    } else if manager.is_stalled {
        warning("stalled")
    } else {
        dim(&status.role)
    }
}

/// Says how a manager's log differs from the leader's, and how old that information is.
fn remarks(model: &Model, logs: &Logs<'_>, log: &Log<'_>) -> Vec<Text> {
    let Some(last_index) = log.last_index() else { return Vec::new() };
    let manager = &log.manager;
    let abandoned_count = logs.abandoned_count(log);
    let missing_count = logs.committed.saturating_sub(last_index);

    let mut remarks = Vec::new();
    if abandoned_count > 0 {
        let term = logs.term_in_log(log, last_index).unwrap_or_default();
        remarks.push(bad(format!("{} of term {term} never committed", entry_count(abandoned_count as u64))));
    } else if missing_count >= LAG_WARNING_ENTRIES || (missing_count > 0 && !manager.is_reachable()) {
        let bound = if logs.slot(log, logs.committed) == Slot::Unknown { "up to " } else { "" };
        remarks.push(warning(format!("{bound}{} behind", entry_count(missing_count))));
    }
    if manager.unreachable_reason.is_some() {
        remarks.push(dim(match manager.status {
            Some(status) => format!("last known log, {}", time::clock_or_day(model.now_ms, status.at_ms)),
            None => "last known log, from the leader".to_owned(),
        }));
    }
    if abandoned_count > 0 {
        remarks.push(dim("discarded when this manager reconnects"));
    } else if logs.is_deposed(log) {
        remarks.push(dim("former leader, which can commit nothing"));
    }
    remarks
}

fn entry_count(count: u64) -> String {
    if count == 1 { "1 entry".to_owned() } else { format!("{} entries", format::number(count)) }
}

/// Draws remarks such as `214 entries behind` below a manager's log, several to a line if they fit. They wrap at the
/// right end of the log, but may use the full width if `area` has only one line.
fn draw_remarks(canvas: &mut Canvas<'_>, area: Rect, window: &Window, remarks: Vec<Text>) {
    const SEPARATOR: &str = "; ";

    let x = window.earlier_bar_x;
    let full_width = width_from(area, x);
    let line_width = if area.height == 1 { full_width } else { (window.right() - x).saturating_sub(COLUMN_GAP) };
    let mut lines: Vec<Text> = Vec::new();
    for remark in remarks {
        match lines.last_mut() {
            Some(line) if line.width() + SEPARATOR.len() + remark.width() <= usize::from(line_width) => {
                *line = std::mem::take(line) + dim(SEPARATOR) + remark;
            }
            _ => lines.push(remark),
        }
    }
    for (y, line) in (area.y..area.bottom()).zip(lines) {
        canvas.text((x, y), full_width, line);
    }
}

/// Draws a vertical line after the last committed entry, and the label `committed N` below the logs. If that entry is
/// scrolled out of view, the label has an arrow that points towards it instead. Returns the x coordinate at which the
/// label begins.
fn draw_commit_line(canvas: &mut Canvas<'_>, logs_area: Rect, logs: &Logs<'_>, window: &Window) -> u16 {
    // The line runs through the gap before the first uncommitted entry.
    let first_uncommitted = logs.committed + 1;
    let x = window.x(first_uncommitted) - CELL_GAP;
    let pointer = if logs.committed > *window.indexes.end() {
        symbol::RIGHT
    } else if first_uncommitted < *window.indexes.start() {
        symbol::LEFT
    } else {
        for y in logs_area.y - ARROW_HEIGHT..logs_area.bottom() {
            canvas.text((x, y), 1, good(symbol::VERTICAL));
        }
        let [_, _, bottom_right_corner, _] = symbol::CORNERS;
        bottom_right_corner
    };
    let label = good(format!("committed {} {pointer}", format::number(logs.committed)));
    // The label ends with the pointer, which goes into the column of the line.
    let left = logs_area.x + MARGIN;
    let label_end = x + 1;
    canvas.text_right_aligned((left, logs_area.bottom()), label_end - left, label)
}

/// Explains the kinds of cells. Items that do not fit into `width` are left out.
fn legend(logs: &Logs<'_>, cell_width: usize, width: usize) -> Text {
    let uncommitted = if width < MIN_WIDTH_FOR_LONG_LEGEND { "not committed" } else { "stored, not committed" };
    let mut items = vec![(Slot::Committed, "committed"), (Slot::Uncommitted, uncommitted), (Slot::Missing, "missing")];
    if logs.all.iter().any(|log| logs.slot(log, logs.newest) == Slot::Unknown) {
        items.insert(2, (Slot::Unknown, "unknown"));
    }
    // A snapshot always includes the first entry of the log.
    if logs.all.iter().any(|log| logs.slot(log, 1) == Slot::Snapshot) {
        items.push((Slot::Snapshot, "snapshot"));
    }
    let mut legend = Text::default();
    for (slot, label) in items {
        let item = slot_cell(slot, logs.term(logs.committed), cell_width) + dim(format!(" {label}  "));
        if legend.width() + item.width() <= width {
            legend = legend + item;
        }
    }
    legend
}
