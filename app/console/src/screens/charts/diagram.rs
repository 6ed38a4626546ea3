//! Draws two kinds of small diagrams. A chain is a row of boxes with arrows between them. A fan is a one-level tree: a
//! label on the left, with a line to each of several rows on the right.

use ratatui::layout::Rect;
use wardroom_view::format;

use crate::screens::Canvas;
use crate::screens::parts::layout::{BORDER, MARGIN, content_width};
use crate::theme::{Tone, symbol};
use crate::widgets::{Border, Column, SafeText, Text, below, dim, line, strong, table, to_u16};

const MIN_BOX_WIDTH: u16 = 20;
const MAX_BOX_WIDTH: u16 = 48;
const ARROW_WIDTH: u16 = 4;
/// The width of the lines, such as `─┬─`, that connect the root label of a one-level tree to its rows.
const BRANCH_WIDTH: u16 = 3;

/// One box in a diagram that shows boxes from left to right with arrows between them.
pub struct ChainBox {
    title: Text,
    lines: Vec<Text>,
    border: Border,
}

impl ChainBox {
    pub fn new(title: impl Into<SafeText>, text: Text) -> Self {
        Self::with_lines(title, vec![text])
    }

    /// Creates a box with several lines of text. Each line gets its own arrow from the previous box.
    pub fn with_lines(title: impl Into<SafeText>, lines: Vec<Text>) -> Self {
        Self { title: strong(title), lines, border: Border::Solid(Tone::Line) }
    }

    pub fn with_border(self, border: Border) -> Self {
        Self { border, ..self }
    }
}

/// Draws the boxes from left to right. In each box but the first, an arrow points to every line of text. Draws nothing
/// if the boxes do not fit. Returns the area below.
pub fn draw_chain<const N: usize>(canvas: &mut Canvas<'_>, area: Rect, boxes: [ChainBox; N]) -> Rect {
    let count = to_u16(N).max(1);
    let width_for_boxes = content_width(area).saturating_sub(ARROW_WIDTH * (count - 1));
    let width = (width_for_boxes / count).min(MAX_BOX_WIDTH);
    let max_line_count = boxes.iter().map(|chain_box| chain_box.lines.len()).max().unwrap_or(0);
    let height = to_u16(max_line_count) + 2 * BORDER;
    if area.height < height || width < MIN_BOX_WIDTH {
        return area;
    }

    let mut x = area.x + MARGIN;
    for (index, ChainBox { title, lines, border }) in boxes.into_iter().enumerate() {
        if index > 0 {
            for y in (area.y + BORDER..).take(lines.len()) {
                canvas.text((x, y), ARROW_WIDTH, arrow());
            }
            x += ARROW_WIDTH;
        }
        let inner = canvas.draw_box(Rect::new(x, area.y, width, height), border, title, Text::default());
        canvas.lines(inner, lines);
        x += width;
    }
    below(area, height)
}

fn arrow() -> Text {
    line(symbol::RULE.to_string().repeat(usize::from(ARROW_WIDTH - 1)) + symbol::RIGHT)
}

/// Draws a one-level tree: the label `root` on the left, and a branch from it to each of the `rows`.
///
/// `total` is the number of rows that exist. If not all of them are drawn, the last branch says how many more there
/// are. Returns the area below the tree.
pub fn draw_flat_tree(
    canvas: &mut Canvas<'_>,
    area: Rect,
    root: Text,
    total: usize,
    rows: impl Iterator<Item = Vec<Text>>,
) -> Rect {
    let height = usize::from(area.height);
    let mut rows: Vec<Vec<Text>> = rows.take(height).collect();
    if rows.is_empty() {
        return area;
    }
    let column_count = rows.iter().map(Vec::len).max().unwrap_or(0);
    // A single line is better spent on a row than on the count of the others.
    if total > rows.len() && height > 1 {
        rows.truncate(height - 1);
        rows.push(vec![dim(format!("and {} more", format::number(total - rows.len())))]);
    }

    let root_end = canvas.text((area.x + MARGIN, area.y), area.width / 3, root);
    let branch_x = root_end + MARGIN;
    for (index, y) in (area.y..).take(rows.len()).enumerate() {
        canvas.text((branch_x, y), BRANCH_WIDTH + MARGIN, line(tree_branch(index, rows.len())));
    }

    // The first two columns are always drawn. If space is short, the others are dropped from the right.
    let drop_levels = [0, 0].into_iter().chain(1..u8::MAX).take(column_count);
    let columns: Vec<Column> = drop_levels.map(|level| Column::untitled().optional(level)).collect();
    let table_x = branch_x + BRANCH_WIDTH;
    table::draw(canvas, Rect { x: table_x, width: area.right().saturating_sub(table_x), ..area }, &columns, &rows);
    below(area, to_u16(rows.len()))
}

/// Returns the tree lines to draw in front of row `index`, in a tree with `row_count` rows.
fn tree_branch(index: usize, row_count: usize) -> String {
    let rule = symbol::RULE;
    if row_count == 1 {
        format!("{rule}{rule}{rule}")
    } else if index == 0 {
        format!("{rule}{}{rule}", symbol::BRANCH_DOWN)
    } else if index + 1 < row_count {
        format!(" {}", symbol::BRANCH)
    } else {
        format!(" {}", symbol::LAST_BRANCH)
    }
}
