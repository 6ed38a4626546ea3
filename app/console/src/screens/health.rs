//! Draws the findings, what to do about the selected one, and what is due.

use ratatui::layout::Rect;
use wardroom_view::attention::{Checked, Severity};
use wardroom_view::format;

use super::Canvas;
use super::parts::layout::{Height, stack};
use super::parts::{details, list};
use crate::model::{ListId, Model};
use crate::rows::lists::monitoring::checks;
use crate::rows::lists::secrets::due;
use crate::theme::symbol;
use crate::widgets::{Text, dim, good, to_u16};

/// The lines that are left for the selected date, from this height on.
const SELECTED: u16 = 6;
const HIGH: u16 = 26;
/// A lower screen has only the two lists.
const FIX_FROM: u16 = 14;

pub fn draw(canvas: &mut Canvas<'_>, mut area: Rect, model: &Model) {
    if area.height >= HIGH && model.focused() == ListId::Due {
        area.height -= SELECTED;
    }
    let selected = model.selected(ListId::Checks).filter(|_| area.height >= FIX_FROM);
    let fix = selected.and_then(|key| checks::details(model, key));
    let lines = fix.as_ref().map_or(0, |it| to_u16(it.lines(area.width.saturating_sub(2).into()).len()) + 1);
    let of_list = |id| Height::new(area.height / 3, list::height_within(model, id, area));
    let parts = [of_list(ListId::Checks), Height::new(area.height / 3, lines), of_list(ListId::Due)];
    let [findings, what_to_do, dates] = stack(area, parts);
    list::draw(canvas, findings, model, ListId::Checks, "", verdict(model));
    if let Some(fix) = fix {
        details::draw(canvas, what_to_do, &fix);
    }
    list::draw(canvas, dates, model, ListId::Due, "What is due", due::left_out(model));
}

fn verdict(model: &Model) -> Text {
    let checklist = &model.screen_cache.checklist;
    let found = &checklist[..checklist.partition_point(|line| line.finding().is_some())];
    let advice = found.iter().filter_map(Checked::finding).filter(|it| it.severity == Severity::Advice).count();
    let findings = format::count(found.len() - advice, "finding");
    match advice {
        _ if found.is_empty() => good(format!("{} all checks have passed", symbol::GOOD)),
        0 => dim(findings),
        _ => dim(format!("{findings}, {}", format::count(advice, "recommendation"))),
    }
}

/// Lists the passed checks in columns, as far as they fit into the room that is left.
pub fn draw_passed(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let mut goals = Vec::new();
    for line in model.screen_cache.checklist.iter().rev() {
        let Checked::Met(check) = line else { break };
        goals.insert(0, good(symbol::GOOD) + dim(format!(" {}", check.goal())));
    }
    let Some(widest) = goals.iter().map(Text::width).max() else { return };
    let width = to_u16(widest) + 2;
    if area.height < SELECTED || model.list(ListId::Checks).is_some_and(|list| list.unfolded) {
        return;
    }
    let columns = usize::from(area.width / width).max(1);
    let lines = goals.len().div_ceil(columns).min(usize::from(area.height - 1));
    let note = format!("{} of {}", goals.len().min(lines * columns), goals.len());
    let inner = canvas.section(area, "Passed checks", dim(note), false);
    for (at, column) in goals.chunks(lines).take(columns).enumerate() {
        canvas.lines(Rect { x: inner.x + to_u16(at) * width, width: width.min(inner.width), ..inner }, column.to_vec());
    }
}
