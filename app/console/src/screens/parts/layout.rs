//! Provides the constants and helper functions with which all screens compute their layout.

use ratatui::layout::Rect;

use crate::screens::Canvas;
use crate::theme::{Tint, Tone};
pub use crate::widgets::boxes::BORDER;
pub use crate::widgets::canvas::MARGIN;
use crate::widgets::{Text, below, styled, to_u16};

/// The distance from the outer edge of a box to the text inside it.
pub const BOX_INSET: u16 = BORDER + MARGIN;
/// The width of a status symbol in front of a text, including the space after the symbol.
pub const MARKER_WIDTH: u16 = 2;
/// The usual number of free columns between two texts on the same line.
pub const COLUMN_GAP: u16 = 2;

/// The height of the empty line that separates two parts of a screen.
pub const BLANK_LINE: u16 = 1;
/// The height of the title of a section.
pub const TITLE_HEIGHT: u16 = 1;
/// The height of the column headings of a table.
pub const HEADINGS_HEIGHT: u16 = 1;
/// The lines above the first row of a table: the title of its section, and its column headings.
pub const TABLE_HEADER_HEIGHT: u16 = TITLE_HEIGHT + HEADINGS_HEIGHT;

/// In an area with at least this many lines, `split_by_heights` always puts blank lines between the parts, even if a
/// list then shows fewer rows.
const MIN_HEIGHT_FOR_FIXED_GAPS: u16 = 30;

/// The height of an optional blank line: 1 if the condition holds, and otherwise 0.
pub fn blank_line_if(condition: bool) -> u16 {
    if condition { BLANK_LINE } else { 0 }
}

/// The width of the area without its left and right margins.
pub fn content_width(area: Rect) -> u16 {
    area.width.saturating_sub(2 * MARGIN)
}

/// The width at which text must be wrapped to fit between the margins of the area.
pub fn wrap_width(area: Rect) -> usize {
    content_width(area).into()
}

/// The number of columns from `x` to the right margin of the area.
pub fn width_from(area: Rect, x: u16) -> u16 {
    area.right().saturating_sub(x + MARGIN)
}

/// The height of a section that contains a table with column headings and `row_count` rows.
pub fn table_height(row_count: usize) -> u16 {
    to_u16(row_count).saturating_add(TABLE_HEADER_HEIGHT)
}

/// The first `count` lines of the area, or the whole area if it has fewer.
pub fn first_lines(area: Rect, count: u16) -> Rect {
    Rect { height: count.min(area.height), ..area }
}

/// A single line at `y` that spans the columns of the area.
pub fn line_at(area: Rect, y: u16) -> Rect {
    Rect { y, height: 1, ..area }
}

/// Returns the rest of `area` below a section that is `part_height` lines high, skipping one blank line after the
/// section. If the section is empty, no line is skipped.
pub fn below_section(area: Rect, part_height: u16) -> Rect {
    below(area, part_height + blank_line_if(part_height > 0))
}

/// The part of the area from the screen line `y` down.
pub fn from_line(area: Rect, y: u16) -> Rect {
    below(area, y.saturating_sub(area.y))
}

/// The part of the area below everything that has been drawn in it so far, after one blank line.
pub fn free_space(canvas: &Canvas<'_>, area: Rect) -> Rect {
    below(canvas.unused_area(area), BLANK_LINE)
}

/// The smallest number of rows to skip so that the selected row is among the next `visible_count` rows.
pub fn scroll_offset(selected: Option<usize>, visible_count: usize) -> usize {
    match selected {
        Some(index) => (index + 1).saturating_sub(visible_count),
        None => 0,
    }
}

/// How many of `total` rows can be listed in `height` lines. If not all rows fit, one line is reserved for a note such
/// as `and 5 more`.
pub fn rows_that_fit(total: usize, height: usize) -> usize {
    if total > height { height.saturating_sub(1) } else { total }
}

/// The number of lines that a part of a screen asks for.
#[derive(Clone, Copy, Debug)]
pub struct Height {
    required: u16,
    preferred: u16,
}

impl Height {
    /// Asks for at least `required` lines, and for up to `preferred` lines if there is room. If `required` is the
    /// larger of the two, `preferred` still limits the height.
    pub fn between(required: u16, preferred: u16) -> Self {
        Self { required, preferred }
    }

    /// A part that needs all of its lines, and has no use for more.
    pub fn exact(lines: u16) -> Self {
        Self::between(lines, lines)
    }
}

/// Divides an area into parts, from top to bottom, according to the heights that they ask for.
///
/// Blank lines separate the parts if the area is tall, or if every part can still have its preferred height. A part
/// that gets no lines has no blank line after it.
pub fn split_by_heights<const N: usize>(area: Rect, parts: [Height; N]) -> [Rect; N] {
    let preferred_total: u16 = parts.iter().fold(0, |sum, part| sum.saturating_add(part.preferred));
    let visible_count = parts.iter().filter(|part| part.preferred > 0).count();
    let gap_count = to_u16(visible_count.saturating_sub(1));
    let everything_fits = preferred_total.saturating_add(gap_count) <= area.height;
    let gap = blank_line_if(everything_fits || area.height >= MIN_HEIGHT_FOR_FIXED_GAPS);

    let mut y = area.y;
    distribute_lines(area.height - gap * gap_count, parts).map(|height| {
        let part = Rect { y, height, ..area };
        if height > 0 {
            y += height + gap;
        }
        part
    })
}

/// Shares `free_lines` among the parts, and returns the height of each. First, each part gets its required lines, in
/// order. The rest are handed out round-robin, until none are left or every part has its preferred height.
fn distribute_lines<const N: usize>(mut free_lines: u16, parts: [Height; N]) -> [u16; N] {
    let mut heights = [0; N];
    for (height, part) in heights.iter_mut().zip(parts) {
        *height = part.required.min(part.preferred).min(free_lines);
        free_lines -= *height;
    }

    while free_lines > 0 {
        let free_before_turn = free_lines;
        for (height, part) in heights.iter_mut().zip(parts) {
            if *height < part.preferred && free_lines > 0 {
                *height += 1;
                free_lines -= 1;
            }
        }
        // No part took a line in this round, so all have their preferred height.
        if free_lines == free_before_turn {
            break;
        }
    }
    heights
}

/// Splits an area into two parts side by side.
pub fn split_columns(area: Rect, left_width: u16) -> [Rect; 2] {
    let left_width = left_width.min(area.width);
    let left = Rect { width: left_width, ..area };
    let right = Rect { x: area.x + left_width, width: area.width - left_width, ..area };
    [left, right]
}

/// The width of each of `count` equal boxes that fill `total_width`, with `gap` columns between neighbours.
pub fn width_per_box(total_width: u16, count: u16, gap: u16) -> u16 {
    let gaps_width = (count - 1).saturating_mul(gap);
    total_width.saturating_sub(gaps_width) / count
}

/// Centres a row of `count` boxes in the area, each `width` columns wide, with `gap` columns between neighbours.
pub fn centred_row(area: Rect, count: u16, width: u16, gap: u16) -> Vec<Rect> {
    let pitch = width + gap;
    let row_width = count * pitch - gap;
    let left = area.x + area.width.saturating_sub(row_width) / 2;
    (0..count).map(|index| Rect::new(left + index * pitch, area.y, width, area.height)).collect()
}

/// Draws short texts one after the other, and starts a new line when the next one does not fit. Returns the number of
/// lines used.
pub fn draw_flowing(canvas: &mut Canvas<'_>, area: Rect, items: impl IntoIterator<Item = Text>) -> u16 {
    const ITEM_GAP: u16 = 3;

    let left = area.x + MARGIN;
    let right = area.right().saturating_sub(MARGIN);
    let mut x = left;
    let mut y = area.y;
    for item in items {
        let width = to_u16(item.width());
        if x > left && x.saturating_add(width) > right {
            x = left;
            y += 1;
        }
        if y >= area.bottom() {
            return area.height;
        }
        x = canvas.text((x, y), right.saturating_sub(x), item) + ITEM_GAP;
    }
    y + 1 - area.y
}

/// Draws the symbol of the selected cell of a grid, on a tinted background. Brackets around the symbol show the
/// selection on terminals without background colours.
pub fn draw_selected_cell(canvas: &mut Canvas<'_>, (x, y): (u16, u16), symbol: Text, bracket_tone: Tone) {
    const BRACKET_WIDTH: u16 = 1;
    const SYMBOL_WIDTH: u16 = 1;

    let cell = Rect::new(x - BRACKET_WIDTH, y, SYMBOL_WIDTH + 2 * BRACKET_WIDTH, 1);
    canvas.text((cell.x, y), cell.width, styled("[", bracket_tone) + symbol + styled("]", bracket_tone));
    canvas.tint(cell, Tint::Accent);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_part_gets_its_required_rows_before_any_part_gets_more() {
        let heights =
            |height, parts| split_by_heights(Rect::new(0, 2, 80, height), parts).map(|part| (part.y, part.height));
        assert_eq!(heights(20, [Height::between(3, 5), Height::between(2, 4)]), [(2, 5), (8, 4)]);
        assert_eq!(heights(8, [Height::between(3, 50), Height::between(2, 4)]), [(2, 5), (7, 3)]);
        assert_eq!(heights(4, [Height::between(3, 5), Height::between(3, 4)]), [(2, 3), (5, 1)]);
        assert_eq!(heights(0, [Height::between(3, 5), Height::between(3, 4)]), [(2, 0), (2, 0)]);
    }
}
