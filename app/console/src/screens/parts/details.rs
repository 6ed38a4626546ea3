//! Draws the details of the selected row.

use ratatui::layout::Rect;

use super::layout::{BLANK_LINE, TITLE_HEIGHT, wrap_width};
use crate::rows::details::Details;
use crate::screens::Canvas;
use crate::widgets::{Text, below, dim, to_u16};

/// Draws the details as a section with a title. Technical properties are left to the page that `d` opens. Returns the
/// area below the section.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, details: &Details) -> Rect {
    let note = if details.has_technical_properties() { dim("d shows more") } else { Text::default() };
    let inner = canvas.section(area, &details.title, note);
    let lines = details.lines(wrap_width(inner));
    let used_height = to_u16(lines.len()).saturating_add(TITLE_HEIGHT + BLANK_LINE);
    canvas.lines(inner, lines);
    below(area, used_height)
}
