//! Draws how far each manager's Raft log reaches, past leaders and the latest changes.

use ratatui::layout::Rect;
use wardroom_view::history::{self, LeaderTerm};
use wardroom_view::managers::{LAG_NOTED, managers};
use wardroom_view::{format, time};

use super::Canvas;
use super::parts::layout::{Height, stack};
use super::parts::list::{self, height, is_focused};
use crate::model::{ListId, Model};
use crate::rows::lists::cluster::raft::{LogPosition, disk, fault_tolerance, log_position, name, state_text};
use crate::theme::Tone;
use crate::theme::sign;
use crate::widgets::bad;
use crate::widgets::{Text, bar, below, dim, extent, plain, span, toned};

/// The widths of one manager's column and of the labels before the first one.
const MANAGER: u16 = 22;
const LABEL: u16 = 12;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let count = extent(managers(&model.cluster).len());
    let fits_side_by_side = LABEL.saturating_add(count.saturating_mul(MANAGER)) < area.width;
    let roomy = area.height > 24;
    let top = match (fits_side_by_side, roomy) {
        (true, true) => 10,
        (true, false) => 6,
        (false, _) => height(model, ListId::Managers) + 1,
    };
    let terms = extent(history::leader_terms(&model.cluster).len());
    let timeline = count + 2 + terms.min(if roomy { 4 } else { 1 });
    let parts =
        stack(area, [Height::new(5, top), Height::new(3, timeline), Height::new(4, height(model, ListId::Changes))]);
    if fits_side_by_side {
        side_by_side(canvas, parts[0], model, roomy);
    } else {
        list::draw(canvas, parts[0], model, ListId::Managers, "Managers", Text::default());
    }
    draw_leaders(canvas, parts[1], model);
    let note = dim("all values in the log are encrypted");
    list::draw(canvas, parts[2], model, ListId::Changes, "Last changes", note);
}

fn side_by_side(canvas: &mut Canvas<'_>, area: Rect, model: &Model, roomy: bool) {
    let focused = is_focused(model, ListId::Managers);
    let tolerance = fault_tolerance(&model.cluster);
    let note = if roomy { Text::default() } else { tolerance.clone() };
    let inner = canvas.section(area, "Managers", note, focused);
    let found = managers(&model.cluster);
    let count = extent(found.len()).max(1);
    let width = ((inner.width.saturating_sub(LABEL + 2)) / count).clamp(MANAGER, 34);
    let top = inner.y + u16::from(roomy);
    let gap = u16::from(roomy);
    for (at, label) in (0_u16..).zip(["stored", "behind", "disk"]) {
        canvas.text((inner.x + 1, top + 2 + gap + at), LABEL, dim(label));
    }
    let list = model.list(ListId::Managers);
    for (at, manager) in (0_u16..).zip(&found) {
        let x = inner.x + LABEL + 2 + at * width;
        let room = width - 2;
        canvas.text((x, top), room, name(manager));
        if focused && list.and_then(|list| list.selected.as_ref()) == Some(&manager.node.id) {
            canvas.highlight(Rect::new(x, top, room, 1));
        }
        canvas.text((x + 2, top + 1), room - 2, state_text(manager));
        let LogPosition { stored, last, tone } = log_position(model, manager);
        if last == 0 {
            // A Docker Swarm does not report its log.
            canvas.text((x, top + 2 + gap), room, dim("unknown"));
            continue;
        }
        let figure = format!(" {}", format::number(stored));
        let cells = usize::from(room).saturating_sub(figure.len());
        canvas.text((x, top + 2 + gap), room, bar(stored, last, cells, tone) + plain(figure));
        let behind = match (manager.leads(), manager.lag) {
            (true, _) => dim("-"),
            (false, lag) if lag >= LAG_NOTED || manager.lost.is_some() => toned(format::count(lag, "change"), tone),
            (false, lag) => plain(format::count(lag, "change")),
        };
        canvas.text((x, top + 3 + gap), room, behind);
        canvas.text((x, top + 4 + gap), room, disk(manager, room > 26));
    }
    if let Some(list) = list {
        canvas.geometry.viewport(ListId::Managers, list).scroll_to(list.position(), list.keys.len(), list.keys.len());
    }
    if roomy {
        canvas.text((inner.x + 1, top + 7), inner.width, tolerance);
    }
}

/// Draws a line for each manager, with the times when it was the leader.
fn draw_leaders(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let inner = canvas.section(area, "Who led", Text::default(), false);
    let view = &model.cluster;
    let tenures = history::leader_terms(view);
    let none = if wardroom_view::keys::is_docker_swarm(view) {
        "Docker does not report its elections"
    } else {
        "no election is known yet"
    };
    let Some(first) = tenures.first() else { return canvas.lines(inner, [dim(none)]) };
    let names = managers(view);
    let label = names.iter().map(|manager| manager.node.hostname.len()).max().unwrap_or(0).clamp(8, 16) + 3;
    let label = extent(label);
    let width = usize::from(inner.width.saturating_sub(label + 3));
    let timeline = first.from_ms..model.now_ms.max(first.from_ms + 1);
    let mut y = inner.y;
    for manager in &names {
        if y >= inner.bottom() {
            return;
        }
        canvas.text((inner.x + 1, y), label, manager.node.hostname.as_str());
        let last = tenures.len() - 1;
        for (at, tenure) in tenures.iter().enumerate().filter(|(_, tenure)| tenure.leader == manager.node.id) {
            let tone = if at == last { Tone::Accent } else { Tone::Dim };
            let shown = span(timeline.clone(), tenure.from_ms, tenure.until_ms, width, tone);
            // Draw only the span itself, because other spans of the same manager are on the same line.
            let from = shown.0.first().map_or(0, |(spacing, _)| spacing.width());
            let x = inner.x + 1 + label + extent(from);
            let end = canvas.text((x, y), inner.width, Text(shown.0.into_iter().skip(1).take(1).collect()));
            let has_failed =
                tenures.get(at + 1).map_or(tenure.until_ms.is_some(), |next| next.why == history::FELL_SILENT);
            if has_failed {
                canvas.text((end.saturating_sub(1), y), 1, bad(sign::BAD));
            }
        }
        y += 1;
    }
    if y < inner.bottom() {
        canvas.text((inner.x + 1 + label, y), inner.width, dim(time::clock_or_day(model.now_ms, first.from_ms)));
        canvas.right((inner.x + 1 + label, y), extent(width), dim("now"));
        y += 1;
    }
    let causes = (0..tenures.len())
        .rev()
        .map(|at| term_summary(model, &tenures[at], at.checked_sub(1).map(|before| &tenures[before])));
    canvas.lines(below(inner, y - inner.y), causes);
}

/// `term 3   manager-1 since 15:11   manager-2 fell silent, 0.4s without a leader`
fn term_summary(model: &Model, tenure: &LeaderTerm, before: Option<&LeaderTerm>) -> Text {
    let since = time::clock_or_day(model.now_ms, tenure.from_ms);
    let name = model.cluster.hostname(&tenure.leader);
    let silent =
        before.filter(|_| tenure.why == history::FELL_SILENT).map(|before| model.cluster.hostname(&before.leader));
    let cause = silent.map_or_else(|| tenure.why.to_owned(), |silent| format!("{silent} {}", tenure.why));
    let why = [cause, history::gap(tenure.gap_ms)];
    let why: Vec<String> = why.into_iter().filter(|part| !part.is_empty()).collect();
    plain(format!("term {:<4} {name} since {since}   ", tenure.term)) + dim(why.join(", "))
}
