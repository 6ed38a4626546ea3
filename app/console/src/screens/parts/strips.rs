//! Draws a long list compactly, with a single symbol for each row. The symbols of a group, such as the tasks on one
//! worker, are drawn side by side on a line called a strip.
//!
//! One line can thus show hundreds of rows. The selection moves from symbol to symbol.

use std::ops::Range;

use ratatui::layout::Rect;

use super::layout::{COLUMN_GAP, HEADINGS_HEIGHT, MARGIN, line_at, width_from};
use crate::model::{List, ListId};
use crate::screens::Canvas;
use crate::widgets::{SafeText, Text, below, heading, to_u16};

/// The width that is reserved for the note after each line of symbols, if the screen is wide enough.
const NOTE_WIDTH: u16 = 42;
/// The limits for the width of the column with the names of the groups.
const MIN_NAME_WIDTH: usize = 8;
const MAX_NAME_WIDTH: usize = 20;
/// The part of a line's width that is taken by margins and gaps, and so is not available for the group's name and
/// symbols.
const SPACING_WIDTH: u16 = 5;

/// Consecutive rows of a list that are drawn together under one name, such as the tasks on one worker.
pub struct Group {
    name: String,
    rows: Range<usize>,
}

/// One screen line that shows a range of list rows, such as tasks, as one symbol each. If a group of rows, such as the
/// tasks on one worker, is too large for one line, it has several strips.
#[derive(Debug, PartialEq, Eq)]
struct Strip {
    group_name: String,
    is_first_of_group: bool,
    rows: Range<usize>,
}

/// The layout of a list that is drawn compactly, as lines with one symbol for each row.
pub struct Strips {
    id: ListId,
    lines: Vec<Strip>,
    name_width: u16,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Urgency {
    Low,
    High,
}

/// Says how to draw a list as lines of symbols. Each of the functions takes the key of a row.
pub struct StripStyle<'a> {
    pub title: &'a str,
    pub legend: Text,
    pub symbol: &'a dyn Fn(&str) -> Text,
    /// Returns how urgently the list row with this key needs attention, or `None` if it needs none.
    pub urgency: &'a dyn Fn(&str) -> Option<Urgency>,
    /// Describes the list row with this key in words. Each line of symbols ends with one such description: that of the
    /// selected row if its symbol is on the line, or else that of the line's most urgent row.
    pub note: &'a dyn Fn(&str) -> Text,
}

impl StripStyle<'_> {
    /// Returns the key of the row that most urgently needs attention, the first in a tie. `None` if no row needs any.
    fn most_urgent<'k>(&self, keys: &'k [String]) -> Option<&'k String> {
        for urgency in [Urgency::High, Urgency::Low] {
            if let Some(key) = keys.iter().find(|key| (self.urgency)(key) == Some(urgency)) {
                return Some(key);
            }
        }
        None
    }
}

impl Strips {
    /// Lays out the groups for an area of this width.
    pub fn new(id: ListId, groups: &[Group], width: u16) -> Self {
        let widest_name = groups.iter().map(|group| SafeText::new(&group.name).width()).max().unwrap_or(0);
        let name_width = to_u16(widest_name.clamp(MIN_NAME_WIDTH, MAX_NAME_WIDTH));
        let free_width = width.saturating_sub(name_width + SPACING_WIDTH).max(1);
        // Reserve space for the notes only if the symbols keep more than half of the width.
        let symbols_per_line = if free_width > 2 * NOTE_WIDTH { free_width - NOTE_WIDTH } else { free_width };
        Self { id, lines: split_into_strips(groups, symbols_per_line.into()), name_width }
    }

    /// The number of screen lines that the list's symbols take up, without the heading.
    pub fn height(&self) -> u16 {
        to_u16(self.lines.len())
    }

    /// Draws a heading with the legend, and below it the strips, scrolled so that the selected row is visible.
    pub fn draw(&self, canvas: &mut Canvas<'_>, area: Rect, list: &List, style: &StripStyle<'_>) {
        if area.height <= HEADINGS_HEIGHT {
            return;
        }
        let name_x = area.x + MARGIN;
        let symbols_x = name_x + self.name_width + COLUMN_GAP;
        canvas.text((name_x, area.y), self.name_width, heading(style.title));
        canvas.text((symbols_x, area.y), width_from(area, symbols_x), style.legend.clone());

        let body = below(area, HEADINGS_HEIGHT);
        let selected_strip = match list.position() {
            Some(row) => self.lines.iter().position(|strip| strip.rows.contains(&row)),
            None => None,
        };
        let viewport = canvas.geometry.viewport(self.id, list);
        let first_strip = viewport.scroll_to(selected_strip, self.lines.len(), body.height.into());

        let mut first_row_of_line = Vec::new();
        for (y, strip) in (body.y..body.bottom()).zip(self.lines.iter().skip(first_strip)) {
            if strip.is_first_of_group || y == body.y {
                canvas.text((name_x, y), self.name_width, strip.group_name.as_str());
            }
            strip.draw(canvas, line_at(body, y), symbols_x, list, style);
            first_row_of_line.push(strip.rows.start);
        }

        let viewport = canvas.geometry.viewport(self.id, list);
        viewport.set_lines(body, first_row_of_line);
        // The strips have no columns to sort by. Forget those of an earlier frame in which the list was a table.
        viewport.columns.headings.clear();
    }
}

impl Strip {
    /// Draws one symbol for each list row on this line from column `x` on, followed by a description of one of those
    /// rows. Highlights the symbol of the selected row.
    fn draw(&self, canvas: &mut Canvas<'_>, area: Rect, x: u16, list: &List, style: &StripStyle<'_>) {
        let keys = &list.keys[self.rows.clone()];
        let symbols = keys.iter().fold(Text::default(), |symbols, key| symbols + (style.symbol)(key));
        let note_x = canvas.text((x, area.y), width_from(area, x), symbols) + COLUMN_GAP;

        let selected_offset = match list.position() {
            Some(row) if self.rows.contains(&row) => Some(row - self.rows.start),
            _ => None,
        };
        let described_key = match selected_offset {
            Some(offset) => Some(&keys[offset]),
            None => style.most_urgent(keys),
        };
        if let Some(key) = described_key {
            canvas.text((note_x, area.y), width_from(area, note_x), (style.note)(key));
        }
        if let Some(offset) = selected_offset {
            canvas.highlight(Rect::new(x.saturating_add(to_u16(offset)), area.y, 1, 1));
        }
    }
}

/// Groups consecutive rows for whose keys `group_name` returns the same name.
pub fn group_rows(keys: &[String], group_name: impl Fn(&str) -> String) -> Vec<Group> {
    let mut groups = Vec::new();
    let mut start = 0;
    for group_keys in keys.chunk_by(|a, b| group_name(a) == group_name(b)) {
        let end = start + group_keys.len();
        groups.push(Group { name: group_name(&group_keys[0]), rows: start..end });
        start = end;
    }
    groups
}

/// Breaks each group into lines of at most `symbols_per_line` rows. Every group starts on a new line.
fn split_into_strips(groups: &[Group], symbols_per_line: usize) -> Vec<Strip> {
    let mut strips = Vec::new();
    for Group { name, rows } in groups {
        for start in rows.clone().step_by(symbols_per_line) {
            let end = (start + symbols_per_line).min(rows.end);
            strips.push(Strip { group_name: name.clone(), is_first_of_group: start == rows.start, rows: start..end });
        }
    }
    strips
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_has_a_sign_in_the_strip_of_its_group() {
        let names = ["a", "a_1", "a_2", "a1", "a_3", "b-1", "b-2"].map(str::to_owned);
        let groups = group_rows(&names, |name| name.split(['_', '-']).next().unwrap_or_default().to_owned());
        let strips = split_into_strips(&groups[..1], 2).into_iter();
        let actual = strips.map(|strip| (strip.group_name, strip.is_first_of_group, strip.rows));
        let expected = [("a", true, 0..2), ("a", false, 2..3)];
        let expected = expected.map(|(group, first, rows)| (group.to_owned(), first, rows));
        assert_eq!(actual.collect::<Vec<_>>(), expected);
    }
}
