//! Draws the names of the lists that share a digit, as the title of the one that is shown.

use ratatui::layout::Rect;

use crate::model::Model;
use crate::screens::Canvas;
use crate::widgets::{Text, dim, strong};

/// Without a note, says how to reach the next list. Returns the area below.
pub fn section(canvas: &mut Canvas<'_>, area: Rect, model: &Model, note: Text, focused: bool) -> Rect {
    let screen = model.screen();
    let tabs = screen.list_tabs(&model.cluster);
    let names = tabs.iter().map(|tab| if tab.screen == *screen { strong(tab.name) } else { dim(tab.name) });
    let mut title = names.reduce(|all, name| all + "  ".into() + name).unwrap_or_default();
    let note = if note.width() == 0 && tabs.len() > 1 {
        dim(format!("{} again: the next list", screen.tab() + 1))
    } else {
        note
    };
    // The note may say that rows are hidden, so it is never cut for the names of other lists.
    if title.width() + note.width() + 4 > usize::from(area.width) {
        title = tabs.iter().find(|tab| tab.screen == *screen).map_or(title, |tab| strong(tab.name));
    }
    canvas.titled_section(area, title, note, focused)
}
