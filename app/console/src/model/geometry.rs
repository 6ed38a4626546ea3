//! Describes where a frame has put things. Drawing returns a [`Geometry`], and `update` stores it in the model, where
//! the keys that scroll, the mouse and the next frame find it.

use std::collections::BTreeMap;

use ratatui::layout::{Position, Rect};

use super::map::MachinePlace;
use super::{List, ListId, ScreenId};
use crate::widgets::table::Layout;

/// Stands for a line of a list that belongs to no row, such as the heading of a group.
pub const NO_ROW: usize = usize::MAX;

/// What is only known once a frame is drawn. It has entries only for what the frame shows.
#[derive(Debug, Default)]
pub struct Geometry {
    pub viewports: BTreeMap<ListId, Viewport>,
    pub machines: Vec<MachinePlace>,
    /// Where the names of the screen's tabs are.
    pub tabs: Vec<(Rect, ScreenId)>,
    /// The number of lines that fit on the text page.
    pub text_page_height: Option<usize>,
    /// How many lines the plan of an operation can be scrolled.
    pub plan_last_top: Option<usize>,
}

impl Geometry {
    /// The viewport of a list in this frame. It begins as a copy of the one in the previous frame.
    pub fn viewport(&mut self, id: ListId, list: &List) -> &mut Viewport {
        self.viewports.entry(id).or_insert_with(|| list.viewport.clone())
    }
}

/// The part of a list that a frame shows, and its place on the screen.
#[derive(Clone, Debug, Default)]
pub struct Viewport {
    /// The first row that is shown.
    offset: usize,
    height: usize,
    area: Rect,
    /// The row that each line of the area belongs to.
    lines: Vec<usize>,
    pub columns: Layout,
}

impl Viewport {
    /// Moves as little as possible so that the selected row is visible. Returns the first row to draw.
    pub fn scroll_to(&mut self, selected: Option<usize>, total: usize, height: usize) -> usize {
        self.height = height;
        self.offset = self.offset.min(total.saturating_sub(height));
        if let Some(selected) = selected {
            self.offset = self.offset.min(selected).max((selected + 1).saturating_sub(height));
        }
        self.offset
    }

    /// The number of rows that fit.
    pub fn height(&self) -> usize {
        self.height
    }

    /// Records where the rows are drawn, and the row of each line.
    pub fn set_lines(&mut self, area: Rect, lines: impl IntoIterator<Item = usize>) {
        self.area = area;
        self.lines = lines.into_iter().collect();
    }

    /// Returns the first line of a row, counted from the top of the area.
    pub fn line_of(&self, row: usize) -> Option<usize> {
        self.lines.iter().position(|shown| *shown == row)
    }

    /// Returns the column whose heading is at that position of the screen.
    pub fn heading_at(&self, at: Position) -> Option<usize> {
        let heading = self.columns.headings.iter().find(|heading| heading.x.contains(&at.x));
        heading.filter(|_| at.y + 1 == self.area.y).map(|heading| heading.column)
    }

    pub fn row_at(&self, at: Position) -> Option<usize> {
        let line = usize::from(at.y.saturating_sub(self.area.y));
        self.lines.get(line).copied().filter(|row| *row != NO_ROW && self.area.contains(at))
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
