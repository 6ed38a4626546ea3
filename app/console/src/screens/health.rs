//! Draws the findings, and below them what is due.

use ratatui::layout::Rect;
use wardroom_view::attention::Checked;
use wardroom_view::format;

use super::Canvas;
use super::parts::layout::{Height, stack};
use super::parts::list;
use crate::model::{ListId, Model};
use crate::rows::lists::secrets::due;
use crate::theme::sign;
use crate::widgets::{Text, dim, extent, good};

/// The lines that are left for the selected row, from this height on.
const SELECTED: u16 = 6;
const HIGH: u16 = 26;

pub fn draw(canvas: &mut Canvas<'_>, mut area: Rect, model: &Model) {
    if area.height >= HIGH {
        area.height -= SELECTED;
    }
    let heights =
        [ListId::Checks, ListId::Due].map(|id| Height::new(area.height / 2, list::height_within(model, id, area)));
    let [findings, dates] = stack(area, heights);
    list::draw(canvas, findings, model, ListId::Checks, "", verdict(model));
    list::draw(canvas, dates, model, ListId::Due, "What is due", due::left_out(model));
}

fn verdict(model: &Model) -> Text {
    let checklist = &model.gathered.checklist;
    // The findings come first, so this does not visit them all.
    match checklist.partition_point(|line| line.finding().is_some()) {
        0 => good(format!("{} all checks have passed", sign::GOOD)),
        findings => dim(format::count(findings, "finding")),
    }
}

/// Lists the passed checks in columns, as far as they fit into the room that is left.
pub fn draw_passed(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let mut goals = Vec::new();
    for line in model.gathered.checklist.iter().rev() {
        let Checked::Met(check) = line else { break };
        goals.insert(0, good(sign::GOOD) + dim(format!(" {}", check.goal())));
    }
    let Some(widest) = goals.iter().map(Text::width).max() else { return };
    let width = extent(widest) + 2;
    if area.height < SELECTED || model.list(ListId::Checks).is_some_and(|list| list.unfolded) {
        return;
    }
    let columns = usize::from(area.width / width).max(1);
    let lines = goals.len().div_ceil(columns).min(usize::from(area.height - 1));
    let note = format!("{} of {}", goals.len().min(lines * columns), goals.len());
    let inner = canvas.section(area, "Passed checks", dim(note), false);
    for (at, column) in goals.chunks(lines).take(columns).enumerate() {
        canvas.lines(Rect { x: inner.x + extent(at) * width, width: width.min(inner.width), ..inner }, column.to_vec());
    }
}
