//! Draws two kinds of small diagrams: a chain of boxes, and one thing that fans out into several.

use ratatui::layout::Rect;
use wardroom_view::format;

use crate::screens::Canvas;
use crate::theme::{Tone, symbol};
use crate::widgets::{Border, Column, SafeText, Text, below, dim, line, strong, table, to_u16};

/// The top and the bottom line of a box.
const BORDER: u16 = 2;
const BOX_WIDTH: std::ops::RangeInclusive<u16> = 20..=48;
const ARROW_WIDTH: u16 = 4;

/// One box of a chain.
pub struct Station {
    title: Text,
    lines: Vec<Text>,
    border: Border,
}

impl Station {
    pub fn new(title: impl Into<SafeText>, text: Text) -> Self {
        Self::listing(title, vec![text])
    }

    /// A box with several lines, each with an arrow of its own.
    pub fn listing(title: impl Into<SafeText>, lines: Vec<Text>) -> Self {
        Self { title: strong(title), lines, border: Border::Solid(Tone::Line) }
    }

    pub fn bordered(self, border: Border) -> Self {
        Self { border, ..self }
    }
}

/// Draws boxes from left to right, with an arrow into each from the one before, if there is room. Returns the area
/// below.
pub fn chain<const N: usize>(canvas: &mut Canvas<'_>, area: Rect, stations: [Station; N]) -> Rect {
    let count = to_u16(N).max(1);
    let width = (area.width.saturating_sub(2 + ARROW_WIDTH * (count - 1)) / count).min(*BOX_WIDTH.end());
    let height = to_u16(stations.iter().map(|station| station.lines.len()).max().unwrap_or(0)) + BORDER;
    if area.height < height || width < *BOX_WIDTH.start() {
        return area;
    }
    let mut x = area.x + 1;
    for (at, Station { title, lines, border }) in stations.into_iter().enumerate() {
        if at > 0 {
            for y in (area.y + 1..).take(lines.len()) {
                canvas.text((x, y), ARROW_WIDTH, arrow(usize::from(ARROW_WIDTH)));
            }
            x += ARROW_WIDTH;
        }
        let inner = canvas.boxed(Rect::new(x, area.y, width, height), border, title, Text::default());
        canvas.lines(inner, lines);
        x += width;
    }
    below(area, height)
}

fn arrow(width: usize) -> Text {
    line(symbol::RULE.to_string().repeat(width.saturating_sub(1)) + symbol::RIGHT)
}

/// Draws `root`, and a branch to each row of cells. `count` is the number of all rows; those that do not fit, or that
/// `rows` leaves out, are counted on the last branch. Returns the area below.
pub fn fan(
    canvas: &mut Canvas<'_>,
    area: Rect,
    root: Text,
    count: usize,
    rows: impl Iterator<Item = Vec<Text>>,
) -> Rect {
    let lines = usize::from(area.height);
    let mut rows: Vec<Vec<Text>> = rows.take(lines).collect();
    if rows.is_empty() {
        return area;
    }
    let cells = rows.iter().map(Vec::len).max().unwrap_or(0);
    if count > rows.len() && lines > 1 {
        rows.truncate(lines - 1);
        rows.push(vec![dim(format!("and {} more", format::number(count - rows.len())))]);
    }
    let x = canvas.text((area.x + 1, area.y), area.width / 3, root) + 1;
    let (down, across) = (symbol::BRANCH_DOWN, symbol::RULE);
    for (at, y) in (area.y..).take(rows.len()).enumerate() {
        let branch = match (at, at + 1 == rows.len()) {
            (0, true) => format!("{across}{across}{across}"),
            (0, false) => format!("{across}{down}{across}"),
            (_, false) => format!(" {}", symbol::BRANCH),
            (_, true) => format!(" {}", symbol::LAST_BRANCH),
        };
        canvas.text((x, y), 4, line(branch));
    }
    // The last cells are the least important ones.
    let columns: Vec<Column> =
        (0..u8::MAX).take(cells).map(|at| Column::untitled().optional(at.saturating_sub(1))).collect();
    let right = Rect { x: x + 3, width: area.right().saturating_sub(x + 3), ..area };
    table::draw(canvas, right, &columns, &rows);
    below(area, to_u16(rows.len()))
}
