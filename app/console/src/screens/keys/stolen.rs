//! Draws what a thief would get, and explains the selected answer.

use ratatui::layout::Rect;

use super::gap_below_title;
use crate::model::key_cache::Theft;
use crate::model::{ListId, Model};
use crate::rows::lists::access::keys::stolen;
use crate::screens::Canvas;
use crate::screens::parts::list;
use crate::theme::symbol;
use crate::widgets::{Text, below, dim, key, plain, to_u16, wrap};

const TITLE: &str = "If this is stolen";
/// The width of the list without its bars and nouns.
pub const WIDTH_MIN: u16 = 35;
/// Most explanations fit into this height, so that the list keeps its own while the selection moves.
const EXPLANATION_HEIGHT: u16 = 7;
/// A title, the headings and a few rows.
const LIST_MIN: u16 = 9;

pub fn has_room_to_explain(area: Rect) -> bool {
    area.height > LIST_MIN + EXPLANATION_HEIGHT
}

/// Draws the list, and the explanation below it.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let lines = stolen::selected(model).map_or(0, |theft| explanation(model, theft, area.width).len());
    let mut reserved = to_u16(lines).saturating_add(1);
    if has_room_to_explain(area) {
        reserved = reserved.max(EXPLANATION_HEIGHT) + 1;
    }
    let gap = gap_below_title(area);
    let wanted = list::height(model, ListId::Stolen).saturating_add(gap);
    let height = area.height.saturating_sub(reserved).max(area.height / 2).min(wanted);
    list::draw_spaced(canvas, Rect { height, ..area }, model, ListId::Stolen, TITLE, Text::default(), gap);
    explain(canvas, below(area, height + u16::from(has_room_to_explain(area))), model);
}

pub fn draw_list(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    list::draw_spaced(canvas, area, model, ListId::Stolen, TITLE, Text::default(), gap_below_title(area));
}

pub fn explain(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let Some(theft) = stolen::selected(model) else { return };
    let inner = canvas.section(area, format!("Stolen: {}", theft.name), Text::default(), false);
    let mut lines = explanation(model, theft, area.width);
    if lines.len() > usize::from(inner.height) {
        // The advice matters more than the end of the reason.
        let gap = lines.iter().position(|line| line.width() == 0).unwrap_or(0);
        lines.remove(gap);
        let surplus = lines.len().saturating_sub(inner.height.into()).min(gap.saturating_sub(1));
        if surplus > 0 {
            lines.drain(gap - surplus..gap);
            let last = &mut lines[gap - surplus - 1];
            *last = last.clone() + plain(format!(" {}", symbol::MORE));
        }
    }
    canvas.lines(inner, lines);
}

fn explanation(model: &Model, theft: &Theft, width: u16) -> Vec<Text> {
    let width = usize::from(width.saturating_sub(2));
    let mut heading = dim(if theft.fix.is_preventive { "To prevent it" } else { "Afterwards" });
    if model.focused() == ListId::Stolen && stolen::first_step(model, theft).is_some() {
        heading = heading + dim(": ") + key("f") + dim(" opens the fix");
    }
    let mut lines: Vec<Text> = wrap(&theft.reason, width).into_iter().map(plain).collect();
    lines.extend([Text::default(), heading]);
    lines.extend(wrap(theft.fix.steps, width).into_iter().map(plain));
    lines
}
