//! Describes the layout of a frame. Drawing returns a [`Geometry`], and `update` stores it in the model, because
//! scrolling, the mouse and the next frame depend on it.

use std::collections::BTreeMap;

use ratatui::layout::{Position, Rect};

use super::map::MachineArea;
use super::{List, ListId, ScreenId};
use crate::widgets::table::Layout;

/// A placeholder row index for a screen line that belongs to no row of the list, such as a group's heading.
pub const NO_ROW: usize = usize::MAX;

/// The positions and sizes that are only known once a frame is drawn. It has entries only for what the frame shows.
#[derive(Debug, Default)]
pub struct Geometry {
    pub viewports: BTreeMap<ListId, Viewport>,
    pub machines: Vec<MachineArea>,
    /// The lines of the map that belong to a task, each with the task's id.
    pub tasks: Vec<(Rect, String)>,
    /// The area of each tab's name, and the screen that a click on it opens.
    pub tabs: Vec<(Rect, ScreenId)>,
    /// The number of lines that fit in the open text viewer, such as the help or the manual.
    pub text_page_height: Option<usize>,
    /// The number of lines by which the plan of an operation can be scrolled.
    pub plan_max_top: Option<usize>,
}

impl Geometry {
    /// Returns the viewport of a list in this frame. It starts as a copy of `list.viewport`, which is from the previous
    /// frame, so that the list keeps its scroll position.
    pub fn viewport(&mut self, id: ListId, list: &List) -> &mut Viewport {
        self.viewports.entry(id).or_insert_with(|| list.viewport.clone())
    }
}

/// The part of a list that a frame shows, and its position on the screen.
#[derive(Clone, Debug, Default)]
pub struct Viewport {
    /// The index of the first visible row.
    offset: usize,
    height: usize,
    area: Rect,
    /// For each screen line of `area`, the index of the row that is drawn there, or `NO_ROW`.
    lines: Vec<usize>,
    pub columns: Layout,
}

impl Viewport {
    /// Scrolls as little as possible to make the selected row visible, in a list of `total` rows of which `height` fit.
    /// Returns the index of the first row to draw.
    pub fn scroll_to(&mut self, selected: Option<usize>, total: usize, height: usize) -> usize {
        self.height = height;
        let last_page_offset = total.saturating_sub(height);
        self.offset = self.offset.min(last_page_offset);
        if let Some(selected) = selected {
            let offset_with_row_at_bottom = (selected + 1).saturating_sub(height);
            self.offset = self.offset.min(selected).max(offset_with_row_at_bottom);
        }
        self.offset
    }

    /// The number of rows that fit.
    pub fn height(&self) -> usize {
        self.height
    }

    /// Records the screen area of the list, and for each of its lines the index of the row that is drawn there.
    pub fn set_lines(&mut self, area: Rect, lines: impl IntoIterator<Item = usize>) {
        self.area = area;
        self.lines = lines.into_iter().collect();
    }

    /// Returns the first line of a row, counted from the top of the area.
    pub fn line_of(&self, row: usize) -> Option<usize> {
        self.lines.iter().position(|row_of_line| *row_of_line == row)
    }

    /// Returns the column whose heading is at this position of the screen.
    pub fn heading_at(&self, position: Position) -> Option<usize> {
        let heading = self.columns.headings.iter().find(|heading| heading.x.contains(&position.x))?;
        // The headings are on the line above the rows.
        (position.y + 1 == self.area.y).then_some(heading.column)
    }

    /// Returns the row that is drawn at this position of the screen.
    pub fn row_at(&self, position: Position) -> Option<usize> {
        if !self.area.contains(position) {
            return None;
        }
        let row = *self.lines.get(usize::from(position.y - self.area.y))?;
        (row != NO_ROW).then_some(row)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_viewport_moves_as_little_as_possible() {
        let mut viewport = Viewport::default();
        assert_eq!(viewport.scroll_to(Some(0), 100, 10), 0);
        assert_eq!(viewport.scroll_to(Some(12), 100, 10), 3);
        assert_eq!(viewport.scroll_to(Some(8), 100, 10), 3);
        assert_eq!(viewport.scroll_to(Some(2), 100, 10), 2);
        assert_eq!(viewport.scroll_to(Some(1), 4, 10), 0);
        viewport.set_lines(Rect::new(5, 3, 10, 4), [7, 7, 8]);
        let row_at = |x, y| viewport.row_at(Position::new(x, y));
        assert_eq!([row_at(5, 3), row_at(9, 5), row_at(5, 6), row_at(4, 3)], [Some(7), Some(8), None, None]);
    }
}
