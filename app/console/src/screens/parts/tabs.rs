//! Draws the row of tabs within a screen, such as `Map  Health  Alerts  Backups`. It serves as the title of the
//! screen's list.

use ratatui::layout::Rect;

use super::layout::{MARGIN, wrap_width};
use crate::model::Model;
use crate::screens::Canvas;
use crate::widgets::{Text, dim, strong, to_u16};

const GAP: &str = "  ";

/// Draws a section title that consists of the names of the screen's tabs, and records their positions for the mouse.
/// Returns the area below.
pub fn draw_section(canvas: &mut Canvas<'_>, area: Rect, model: &Model, note: Text, has_focus: bool) -> Rect {
    let screen = model.screen();
    let mut tabs = screen.list_tabs(&model.cluster);
    // If the tabs and the note do not both fit, show only the current tab. The note must not be cut, because it may be
    // the only sign that a filter is hiding rows.
    let tabs_width: usize = tabs.iter().map(|tab| tab.name.len() + GAP.len()).sum();
    if tabs_width + note.width() > wrap_width(area) {
        tabs.retain(|tab| tab.screen == *screen);
    }

    let mut title = Text::default();
    for tab in tabs {
        if title.width() > 0 {
            title = title + GAP.into();
        }
        let name_area = Rect::new(area.x + MARGIN + to_u16(title.width()), area.y, to_u16(tab.name.len()), 1);
        canvas.geometry.tabs.push((name_area, tab.screen.clone()));
        title = title + if tab.screen == *screen { strong(tab.name) } else { dim(tab.name) };
    }
    canvas.focusable_section(area, title, note, has_focus)
}
