//! Draws each manager's log as a row of cells, with the commit line and the selected entry.

use ratatui::layout::Rect;
use wardroom_view::managers::{LAG_NOTED, Manager, Quorum};
use wardroom_view::{format, time};

use super::cells::{Window, cell};
use crate::model::geometry::NO_ROW;
use crate::model::{ListId, Model};
use crate::rows::lists::cluster::raft::logs::{Log, Logs, Slot};
use crate::rows::lists::cluster::raft::{entries, fault_tolerance, name};
use crate::screens::Canvas;
use crate::screens::parts::list;
use crate::theme::symbol;
use crate::widgets::{Text, accent, bad, below, dim, good, strong, to_u16, warning};

/// The width of the column of names. The shortest one fits every role.
const NAME_MIN: u16 = 15;
const NAME_MAX: u16 = 24;
const LONG_LEGEND_FROM: usize = 66;

/// How many lines a manager gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Density {
    Roomy,
    Compact,
    OneLine,
}

impl Density {
    fn lines(self) -> u16 {
        match self {
            Self::Roomy => 3,
            Self::Compact => 2,
            Self::OneLine => 1,
        }
    }

    /// The height of the section. The title, the terms, the selection and the commit line's name have a line each.
    pub fn height(self, managers: u16) -> u16 {
        let others = if self == Self::Roomy { 6 } else { 4 };
        managers.saturating_mul(self.lines()).saturating_add(others)
    }
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, logs: &Logs<'_>, density: Density) {
    let is_roomy = density == Density::Roomy;
    let tolerance = fault_tolerance(&model.cluster);
    let has_wide_footer =
        is_roomy && legend(logs, 2, usize::MAX).width() + tolerance.width() + 5 <= usize::from(area.width);
    let note = match model.list(ListId::Managers) {
        Some(list) if !list.filter.is_empty() => list::condition(list, &[]),
        _ if has_wide_footer => commit_rule(model),
        _ => tolerance.clone(),
    };
    let inner = canvas.section(area, "Replicated log", note, list::is_focused(model, ListId::Managers));
    let inner = below(inner, u16::from(is_roomy));
    let footer = if is_roomy { 2 } else { 1 };
    if inner.height < 3 + footer {
        return;
    }
    let selected = entries::selected(model);
    // The ends of the logs leave the screen only if the user goes back.
    let window = window(inner, logs, if selected == model.screen_cache.followed_entry { None } else { selected });
    let rows = Rect { y: inner.y + 2, height: inner.height - 2 - footer, ..inner };
    draw_headings(canvas, inner.y, logs, &window);
    if let Some(selected) = selected {
        let x =
            if selected <= window.earlier() { window.earlier_x + window.earlier_width - 1 } else { window.x(selected) };
        canvas.text((x, inner.y + 1), 1, strong(symbol::DOWN));
    }
    // The remarks are drawn over the line, so that it never cuts a word.
    let label_x = draw_commit_line(canvas, rows, logs, &window);
    draw_managers(canvas, rows, model, logs, &window, density);

    let last = (inner.x + 1, inner.bottom() - 1);
    let room = if is_roomy { inner.width - 2 } else { label_x.saturating_sub(inner.x + 3) };
    canvas.text(last, room, legend(logs, window.cell_width(), room.into()));
    if has_wide_footer {
        canvas.right(last, inner.width - 2, tolerance);
    }
}

fn commit_rule(model: &Model) -> Text {
    match Quorum::of(&model.cluster).members {
        0 | 1 => dim("an entry is committed once the manager has stored it"),
        all => dim(format!("an entry is committed once {} of {all} managers have stored it", all / 2 + 1)),
    }
}

/// The cells get the room between the names and the last indexes.
fn window(area: Rect, logs: &Logs<'_>, selected: Option<u64>) -> Window {
    let widest = logs.all.iter().map(|log| name(&log.manager).width() + 2).max().unwrap_or(0);
    let names = to_u16(widest).clamp(NAME_MIN, NAME_MAX).min(area.width / 3);
    let figures = to_u16(format::number(logs.newest).len()) + 1;
    let width = area.width.saturating_sub(names + figures + 2);
    Window::new(area.x + 1 + names, width, logs.newest, selected.unwrap_or(logs.newest))
}

fn draw_headings(canvas: &mut Canvas<'_>, y: u16, logs: &Logs<'_>, window: &Window) {
    if window.earlier() > 0 {
        // The text may be wider than its bar. There is room above the names.
        let earlier = dim(format!("{} earlier", format::number(window.earlier())));
        let end = window.earlier_x + window.earlier_width;
        let width = to_u16(earlier.width()).max(window.earlier_width).min(NAME_MIN).min(end);
        canvas.text((window.earlier_x.min(end - width), y), width, earlier);
    }
    for (x, heading) in window.term_headings(logs) {
        canvas.text((x, y), window.right() - x, heading);
    }
}

fn draw_managers(
    canvas: &mut Canvas<'_>,
    area: Rect,
    model: &Model,
    logs: &Logs<'_>,
    window: &Window,
    density: Density,
) {
    let Some(list) = model.list(ListId::Managers) else { return };
    let lines = density.lines();
    let fitting = usize::from(area.height / lines);
    let selected = logs.all.iter().position(|log| list.selected.as_ref() == Some(&log.manager.node.id));
    let from = canvas.geometry.viewport(ListId::Managers, list).scroll_to(selected, logs.all.len(), fitting);
    let mut rows_of_lines = Vec::new();
    for (at, log) in logs.all.iter().enumerate().skip(from).take(fitting) {
        let place = Rect { y: area.y + to_u16(rows_of_lines.len()), height: lines, ..area };
        draw_manager(canvas, place, logs, log, window);
        draw_remarks(canvas, below(place, 1), window, remarks(model, logs, log));
        if selected == Some(at) && list::is_focused(model, ListId::Managers) {
            canvas.select(Rect { width: window.earlier_x - area.x - 1, height: 1, ..place });
        }
        // A filter hides no log, because the logs are there to be compared. It only limits the selection.
        let row = list.keys.iter().position(|key| *key == log.manager.node.id).unwrap_or(NO_ROW);
        rows_of_lines.extend(std::iter::repeat_n(row, lines.into()));
    }
    canvas.geometry.viewport(ListId::Managers, list).set_lines(area, rows_of_lines);
}

fn draw_manager(canvas: &mut Canvas<'_>, area: Rect, logs: &Logs<'_>, log: &Log<'_>, window: &Window) {
    let names = (window.earlier_x - area.x).saturating_sub(2);
    canvas.text((area.x + 1, area.y), names, name(&log.manager));
    if area.height > 1 {
        canvas.text((area.x + 3, area.y + 1), names.saturating_sub(2), role(&log.manager));
    }
    let Some(last) = log.last_index() else {
        canvas.text((window.earlier_x, area.y), window.right() - window.earlier_x, dim("its log is unknown"));
        return;
    };
    canvas.text((window.earlier_x, area.y), window.earlier_width, window.earlier_bar(logs, log));
    for index in window.indexes.clone() {
        canvas.text((window.x(index), area.y), area.width, window.cell(logs, log, index));
    }
    let figure = format::number(last);
    let figure = if log.manager.lag >= LAG_NOTED { warning(figure) } else { dim(figure) };
    canvas.right((window.right(), area.y), to_u16(format::number(logs.newest).len()) + 1, figure);
}

fn role(manager: &Manager<'_>) -> Text {
    match manager.status {
        _ if manager.lost.is_some() => bad("unreachable"),
        None => dim("no status"),
        Some(_) if manager.lacks_quorum() => warning("no quorum"),
        Some(_) if manager.leads() => accent("leader"),
        Some(_) if manager.is_stalled => warning("stalled"),
        Some(status) => dim(&status.role),
    }
}

/// How the log differs from the leader's, and how old that knowledge is.
fn remarks(model: &Model, logs: &Logs<'_>, log: &Log<'_>) -> Vec<Text> {
    let Some(last) = log.last_index() else { return Vec::new() };
    let manager = &log.manager;
    let mut remarks = Vec::new();
    if manager.lost.is_some() {
        remarks.push(dim(match manager.status {
            Some(status) => format!("last known log, {}", time::clock_or_day(model.now_ms, status.at_ms)),
            None => "last known log, from the leader".to_owned(),
        }));
    }
    let abandoned = logs.abandoned(log);
    let behind = logs.committed.saturating_sub(last);
    if abandoned > 0 {
        let term = logs.term_of(log, last).unwrap_or_default();
        remarks.insert(0, bad(format!("{} of term {term} never committed", entry_count(abandoned as u64))));
        remarks.push(dim("discarded when this manager reconnects"));
    } else if behind >= LAG_NOTED || (behind > 0 && !manager.answers()) {
        remarks.insert(0, warning(format!("{} behind", entry_count(behind))));
    }
    if abandoned == 0 && logs.is_deposed(log) {
        remarks.push(dim("former leader; any entries it adds stay uncommitted"));
    }
    remarks
}

fn entry_count(count: u64) -> String {
    if count == 1 { "1 entry".to_owned() } else { format!("{} entries", format::number(count)) }
}

/// Puts as many remarks on a line as fit before the end of the cells. A single line may cross the commit line.
fn draw_remarks(canvas: &mut Canvas<'_>, area: Rect, window: &Window, remarks: Vec<Text>) {
    let x = window.earlier_x;
    let width = area.right().saturating_sub(x + 1);
    let room = if area.height == 1 { width } else { (window.right() - x).saturating_sub(2) };
    let mut lines: Vec<Text> = Vec::new();
    for remark in remarks {
        match lines.last_mut() {
            Some(line) if to_u16(line.width() + remark.width() + 2) <= room => {
                *line = std::mem::take(line) + dim("; ") + remark;
            }
            _ => lines.push(remark),
        }
    }
    for (y, line) in (area.y..area.bottom()).zip(lines) {
        canvas.text((x, y), width, line);
    }
}

/// Draws the line behind the last committed entry, and its name below the rows. Returns where the name begins.
fn draw_commit_line(canvas: &mut Canvas<'_>, rows: Rect, logs: &Logs<'_>, window: &Window) -> u16 {
    let x = window.x(logs.committed + 1) - 1;
    let is_later = logs.committed > *window.indexes.end();
    let end = if is_later {
        symbol::RIGHT
    } else if logs.committed < window.earlier() {
        symbol::LEFT
    } else {
        for y in rows.y - 1..rows.bottom() {
            canvas.text((x, y), 1, good(symbol::VERTICAL));
        }
        symbol::CORNERS[2]
    };
    let label = good(format!("committed {} {end}", format::number(logs.committed)));
    canvas.right((rows.x + 1, rows.bottom()), x - rows.x, label)
}

/// As much of it as fits into `width` columns.
fn legend(logs: &Logs<'_>, cell_width: usize, width: usize) -> Text {
    let uncommitted = if width < LONG_LEGEND_FROM { "not committed" } else { "stored, not committed" };
    let mut items = vec![(Slot::Committed, "committed"), (Slot::Uncommitted, uncommitted), (Slot::Missing, "missing")];
    if logs.all.iter().any(|log| logs.slot(log, 1) == Slot::Snapshot) {
        items.push((Slot::Snapshot, "snapshot"));
    }
    let mut legend = Text::default();
    for (slot, words) in items {
        let item = cell(slot, logs.term(logs.committed), cell_width) + dim(format!(" {words}  "));
        if legend.width() + item.width() <= width {
            legend = legend + item;
        }
    }
    legend
}
