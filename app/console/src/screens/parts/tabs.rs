//! Draws the names of the lists that share a digit, as the title of the one that is shown.

use ratatui::layout::Rect;

use crate::model::Model;
use crate::screens::Canvas;
use crate::widgets::{Text, dim, strong, to_u16};

const GAP: &str = "  ";

/// Returns the area below.
pub fn section(canvas: &mut Canvas<'_>, area: Rect, model: &Model, note: Text, focused: bool) -> Rect {
    let screen = model.screen();
    let mut tabs = screen.list_tabs(&model.cluster);
    // The note may say that rows are hidden, so it is never cut for the names of other tabs.
    let width: usize = tabs.iter().map(|tab| tab.name.len() + GAP.len()).sum();
    if width + note.width() + 2 > usize::from(area.width) {
        tabs.retain(|tab| tab.screen == *screen);
    }
    let mut title = Text::default();
    for tab in tabs {
        if title.width() > 0 {
            title = title + GAP.into();
        }
        let place = Rect::new(area.x + 1 + to_u16(title.width()), area.y, to_u16(tab.name.len()), 1);
        canvas.geometry.tabs.push((place, tab.screen.clone()));
        title = title + if tab.screen == *screen { strong(tab.name) } else { dim(tab.name) };
    }
    canvas.titled_section(area, title, note, focused)
}
