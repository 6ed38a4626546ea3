//! Draws the tabs of a numbered screen, which serve as the title of its current list.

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
    // The note may say that rows are hidden. If space is short, the other tabs are dropped instead of cutting the note.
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
    canvas.titled_section(area, title, note, has_focus)
}
