//! Draws what the pages of all objects have in common, such as those of a secret, a service or a node.

use ratatui::layout::Rect;

use super::layout::{MARGIN, TITLE_HEIGHT, blank_line_if};
use crate::screens::Canvas;
use crate::theme::symbol;
use crate::widgets::{Text, below, dim, strong};

/// The minimum height at which the page of an object has blank lines and optional parts.
const MIN_SPACIOUS_PAGE_HEIGHT: u16 = 23;

/// Whether the page of an object is high enough for blank lines and optional parts.
pub fn is_spacious_page(area: Rect) -> bool {
    area.height >= MIN_SPACIOUS_PAGE_HEIGHT
}

/// Draws the first line of the page about one object, such as `Secrets › db_password`, followed by a summary and the
/// hint `esc back`. If the summary is too long, its last comma-separated items are left out. Returns the area below.
pub fn draw_page_title(canvas: &mut Canvas<'_>, area: Rect, tab: &str, name: &str, mut summary: Text) -> Rect {
    /// The width that is reserved for the hint `esc back`, the gap before it, and the margins.
    const BACK_HINT_WIDTH: u16 = 12;

    let title = dim(format!("{tab} {} ", symbol::INTO)) + strong(name) + "   ".into();
    let width = area.width.saturating_sub(BACK_HINT_WIDTH);
    while title.width() + summary.width() > usize::from(width)
        && let Some((items, _)) = summary.0.last_mut()
        && let Some(last_comma) = items.as_str().rfind(", ")
    {
        *items = items.slice(0, last_comma);
    }

    canvas.text((area.x + MARGIN, area.y), width, title + summary);
    canvas.text_right_aligned((area.x, area.y), area.width.saturating_sub(MARGIN), dim("esc back"));
    below(area, TITLE_HEIGHT + blank_line_if(is_spacious_page(area)))
}

/// Draws the message that replaces the page of a removed object. `kind` is a noun such as `secret`.
pub fn draw_removed_notice(canvas: &mut Canvas<'_>, area: Rect, kind: &str) {
    canvas.text((area.x + MARGIN, area.y), area.width, dim(format!("this {kind} was removed; esc goes back")));
}
