//! Draws the facts about the selected row.

use ratatui::layout::Rect;

use crate::rows::details::Details;
use crate::screens::Canvas;
use crate::widgets::{Text, below, dim, to_u16};

/// Returns the area below.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, details: &Details) -> Rect {
    let note = if details.has_technical() { dim("d shows more") } else { Text::default() };
    let inner = canvas.section(area, &details.title, note, false);
    let lines = details.lines(inner.width.saturating_sub(2).into());
    let used = to_u16(lines.len()).saturating_add(2);
    canvas.lines(inner, lines);
    below(area, used)
}
