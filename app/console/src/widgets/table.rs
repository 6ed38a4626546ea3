//! Draws tables whose columns are as wide as their content. If there is not enough room, the last column is cut, then
//! very wide ones, and only then the least important column is dropped. Names lose the beginning that they have in
//! common. Dropped columns can be scrolled into view. Empty columns are left out.

use std::ops::Range;

use ratatui::layout::Rect;
use wardroom_view::{Requirement, format};

use super::{Canvas, SafeText, Text, heading, line, styled, to_u16};
use crate::theme::symbol;

/// Space between two columns, if there is enough room.
const GAP: u16 = 3;
/// Before a column is dropped, the last one is cut down to this width, and every other one that is wider than `MIDDLE`.
const LAST: u16 = 12;
const MIDDLE: u16 = 32;

#[derive(Clone, Debug)]
pub struct Column {
    pub title: String,
    /// The order in which columns are dropped, highest first. Columns with 0 always stay.
    drop_level: u8,
    is_right_aligned: bool,
    requirement: Requirement,
    is_time_line: bool,
}

impl Column {
    pub fn new(title: impl Into<String>) -> Self {
        let title = title.into();
        Self { title, drop_level: 0, is_right_aligned: false, requirement: |_| true, is_time_line: false }
    }

    /// A table in which no column has a title has no line of headings.
    pub fn untitled() -> Self {
        Self::new("")
    }

    /// Lets a narrow table drop the column. Those with the highest level go first.
    pub fn optional(self, drop_level: u8) -> Self {
        Self { drop_level, ..self }
    }

    pub fn right_aligned(self) -> Self {
        Self { is_right_aligned: true, ..self }
    }

    /// Leaves the column out on a cluster that does not meet `requirement`, where it would be empty.
    pub fn requires(self, requirement: Requirement) -> Self {
        Self { requirement, ..self }
    }

    /// For cells that are drawn to a scale. They are not cut, and get narrower with the terminal.
    pub fn time_line(self) -> Self {
        Self { is_time_line: true, ..self }
    }

    /// The first word of the title, by which a filter names the column.
    pub fn word(&self) -> &str {
        self.title.split(' ').next().unwrap_or_default()
    }
}

/// How a table is shown, beside its content.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options<'a> {
    /// The widths in the previous frame. No column gets narrower, so that a table does not jump when it scrolls.
    pub previous_widths: &'a [u16],
    /// The number of columns behind the first one that are scrolled out of view.
    pub skip: usize,
    /// Titles of the columns that the user has hidden.
    pub hidden: &'a [String],
    /// Whether a line connects the cells of a row.
    pub is_linked: bool,
}

/// Where the columns of a table were drawn.
#[derive(Clone, Debug, Default)]
pub struct Layout {
    /// The widest content of each column so far.
    pub widths: Vec<u16>,
    /// Whether columns on the right are cut or missing.
    pub has_more: bool,
    pub headings: Vec<Heading>,
    /// The place of the time line, if the table shows one.
    pub time_line: Option<Range<u16>>,
}

/// The place of a column's heading on the screen.
#[derive(Clone, Debug)]
pub struct Heading {
    pub x: Range<u16>,
    pub column: usize,
}

fn needed(widths: &[u16], gap: u16) -> u16 {
    let shown = widths.iter().filter(|width| **width > 0);
    shown.fold(0_u16, |sum, width| sum.saturating_add(width.saturating_add(gap))).saturating_sub(gap)
}

/// Cuts the last column, then the widest ones. Returns `None` if that is not enough.
fn cut(columns: &[Column], widths: &[u16], gap: u16, room: u16) -> Option<Vec<u16>> {
    let mut cut = widths.to_vec();
    let last = cut.iter().rposition(|width| *width > 0)?;
    loop {
        let missing = needed(&cut, gap).saturating_sub(room);
        if missing == 0 {
            return Some(cut);
        }
        let (at, limit) = if cut[last] > LAST && !columns[last].is_right_aligned && !columns[last].is_time_line {
            (last, LAST)
        } else {
            let wide = (0..cut.len()).filter(|at| cut[*at] > MIDDLE && !columns[*at].is_time_line);
            (wide.max_by_key(|at| cut[*at])?, MIDDLE)
        };
        cut[at] -= missing.min(cut[at] - limit);
    }
}

/// Returns the width of every column, 0 for dropped ones, and the space between columns.
fn fit(columns: &[Column], wanted: &[u16], room: u16) -> (Vec<u16>, u16) {
    let mut widths = wanted.to_vec();
    let most = columns.iter().map(|column| column.drop_level).max().unwrap_or(0);
    // With a single space between them, headings would look like one.
    let least = if columns.iter().any(|column| !column.title.is_empty()) { 2 } else { 1 };
    for level in (0..=most).rev() {
        for gap in (least..=GAP).rev() {
            if needed(&widths, gap) <= room {
                return (widths, gap);
            }
        }
        if let Some(widths) = cut(columns, &widths, least, room) {
            return (widths, least);
        }
        for (width, column) in widths.iter_mut().zip(columns) {
            if level > 0 && column.drop_level == level {
                *width = 0;
            }
        }
    }
    // The remaining columns must stay: shrink the widest one.
    while needed(&widths, 1) > room {
        match widths.iter_mut().max() {
            Some(widest) if *widest > 1 => *widest -= 1,
            _ => break,
        }
    }
    (widths, 1)
}

/// Returns the widths after the user has scrolled sideways: the first column, then as many others as fit, in order.
fn scrolled(wanted: &[u16], skip: usize, room: u16) -> (Vec<u16>, u16) {
    let mut widths = wanted.to_vec();
    let shown: Vec<usize> = (0..widths.len()).filter(|at| widths[*at] > 0).collect();
    for at in shown.iter().skip(1).take(skip) {
        widths[*at] = 0;
    }
    let mut left = room;
    for width in widths.iter_mut().filter(|width| **width > 0) {
        let least = (*width).min(LAST);
        *width = if left < least { 0 } else { (*width).min(left) };
        left = if *width == 0 { 0 } else { left.saturating_sub(*width + 2) };
    }
    (widths, 2)
}

/// Draws the headings, if there are any, and the rows into the area, with one free column at the left. The last cell of
/// a row with fewer cells may use the rest of its line.
pub fn draw<G>(canvas: &mut Canvas<'_, G>, area: Rect, columns: &[Column], rows: &[Vec<Text>]) {
    draw_with(canvas, area, columns, rows, Options::default());
}

/// Draws like [`draw`], and returns where the columns are.
pub fn draw_with<G>(
    canvas: &mut Canvas<'_, G>,
    area: Rect,
    columns: &[Column],
    rows: &[Vec<Text>],
    options: Options<'_>,
) -> Layout {
    let mut layout = Layout { widths: options.previous_widths.to_vec(), ..Layout::default() };
    if layout.widths.len() != columns.len() {
        layout.widths = vec![0; columns.len()];
    }
    for (at, (width, column)) in layout.widths.iter_mut().zip(columns).enumerate() {
        let bounded = rows.iter().filter(|row| row.len() > at + 1 || row.len() == columns.len());
        let cells = bounded.filter_map(|row| row.get(at)).map(Text::width).max().unwrap_or(0);
        // A column without content is left out. In linked rows, it shows the steps that were not reached.
        let is_empty = !rows.is_empty() && rows.iter().filter_map(|row| row.get(at)).all(|cell| cell.width() == 0);
        let needed = if is_empty && !options.is_linked { 0 } else { cells.max(SafeText::new(&column.title).width()) };
        // Cells that use the rest of their lines need no width, but their column must not be left out.
        let needed = needed.max(usize::from(!is_empty && !rows.is_empty()));
        *width = if column.is_time_line { to_u16(needed) } else { (*width).max(to_u16(needed)) };
    }
    let x = area.x + 1;
    let room = area.width.saturating_sub(2);
    let is_hidden =
        |column: &Column| options.hidden.contains(&column.title) || !(column.requirement)(canvas.capabilities);
    let wanted = layout.widths.iter().zip(columns).map(|(width, column)| if is_hidden(column) { 0 } else { *width });
    let wanted: Vec<u16> = wanted.collect();
    let (widths, gap) =
        if options.skip == 0 { fit(columns, &wanted, room) } else { scrolled(&wanted, options.skip, room) };
    let columns_shown = to_u16(widths.iter().filter(|width| **width > 0).count()).max(1);
    let spare = room.saturating_sub(needed(&widths, gap)) / columns_shown;
    let gap = if options.is_linked { gap + spare.min(6) } else { gap };
    let last = widths.iter().rposition(|width| *width > 0).unwrap_or(0);
    layout.has_more = if options.skip == 0 {
        widths.iter().zip(&wanted).any(|(has, wants)| *has == 0 && *wants > 0)
    } else {
        wanted.iter().skip(last + 1).any(|wants| *wants > 0)
    };

    let heads: Vec<Text> = columns.iter().map(|column| heading(&column.title)).collect();
    let headed = columns.iter().any(|column| !column.title.is_empty());
    let lines = headed.then_some(&heads).into_iter().chain(rows);
    let common: Vec<usize> = widths.iter().enumerate().map(|(at, width)| common(rows, at, *width)).collect();
    for (number, (y, row)) in (area.y..area.bottom()).zip(lines).enumerate() {
        let mut at = x;
        for (index, ((column, width), (cell, common))) in
            columns.iter().zip(&widths).zip(row.iter().zip(&common)).enumerate()
        {
            if *width == 0 {
                continue;
            }
            let left = (x + room).saturating_sub(at);
            let ends = index + 1 == row.len();
            let width = if ends && row.len() < columns.len() { left } else { (*width).min(left) };
            if column.is_right_aligned {
                canvas.right((at, y), width, cell.clone());
            } else {
                let common = (*common).max(shared_with_twin(rows, index, cell, usize::from(width)));
                let end = canvas.text((at, y), width, shortened(cell, usize::from(width), common));
                let next = at.saturating_add(width).saturating_add(gap);
                if options.is_linked && index > 0 && !ends && !(headed && number == 0) && next > end + 2 {
                    let rule = std::iter::repeat_n(symbol::RULE, usize::from(next - end - 2));
                    canvas.text((end + 1, y), left.saturating_sub(end + 1 - at), line(rule.collect::<String>()));
                }
            }
            if column.is_time_line {
                layout.time_line = Some(at..at.saturating_add(width));
            }
            if headed && number == 0 {
                layout.headings.push(Heading { x: at..at.saturating_add(width), column: index });
            }
            at = at.saturating_add(width).saturating_add(gap);
        }
    }
    layout
}

/// Returns the length of the beginning that all names of the column have in common, if some do not fit. A cell may list
/// several names. Text with spaces is not a name: a command without its beginning could not be recognised.
fn common(rows: &[Vec<Text>], at: usize, width: u16) -> usize {
    let cells: Vec<String> = rows.iter().filter_map(|row| row.get(at)).map(Text::string).collect();
    let is_name = |name: &&str| name.contains(char::is_alphanumeric);
    let listed = || cells.iter().flat_map(|cell| cell.split(", ")).filter(is_name);
    let is_long = cells.iter().any(|cell| SafeText::new(cell).width() > usize::from(width));
    if is_long && listed().all(|name| !name.contains(' ')) { format::common_start(listed()) } else { 0 }
}

/// Returns the length of the beginning that a name shares with another one of its column, if both would look the same
/// when they are cut to `width`.
fn shared_with_twin(rows: &[Vec<Text>], at: usize, cell: &Text, width: usize) -> usize {
    if cell.width() <= width {
        return 0;
    }
    let name = cell.string();
    if name.trim_start().contains(' ') {
        return 0;
    }
    let mut longest = 0;
    for other in rows
        .iter()
        .filter_map(|row| row.get(at))
        .map(Text::string)
        .filter(|other| *other != name && !other.contains(", "))
    {
        let same = name.chars().zip(other.chars()).take_while(|(own, other)| own == other);
        longest = longest.max(same.map(|(own, _)| own.len_utf8()).sum());
    }
    if longest + 1 >= width { longest } else { 0 }
}

/// Returns the cell without as much of the common beginning as has to be left out, so that it fits.
fn shortened(cell: &Text, width: usize, common: usize) -> Text {
    let Some((_, tone)) = cell.0.last().filter(|_| cell.width() > width && common >= 2) else { return cell.clone() };
    let text = cell.string();
    let without = |beginning: usize| {
        let rests = text.split(", ").map(|name| format!("{}{}", symbol::MORE, name.get(beginning..).unwrap_or(name)));
        SafeText::from(rests.collect::<Vec<_>>().join(", "))
    };
    let beginning = || text.char_indices().take_while(|(at, _)| *at < common);
    let after_separators = beginning().filter(|(_, it)| !it.is_alphanumeric()).map(|(at, it)| at + it.len_utf8());
    let mut shorter = after_separators.chain(beginning().map(|(at, _)| at)).map(without);
    styled(shorter.find(|text| text.width() <= width).unwrap_or_else(|| without(common)), *tone)
}

#[cfg(test)]
mod tests {
    use ratatui::buffer::Buffer;

    use super::*;
    use crate::theme::Theme;

    fn drawn(width: u16, names: &[&str]) -> String {
        let rows: Vec<Vec<Text>> =
            names.iter().map(|name| vec![(*name).into(), "tier=1".into(), "9B".into()]).collect();
        let mut buffer = Buffer::empty(Rect::new(0, 0, width + 2, 4));
        let mut canvas = Canvas::<()>::new(&mut buffer, Theme::default());
        let columns = [Column::new("NAME"), Column::new("LABELS").optional(1), Column::new("SIZE").right_aligned()];
        draw(&mut canvas, Rect::new(0, 0, width, 4), &columns, &rows);
        let lines = buffer.content().chunks(usize::from(width) + 2);
        let lines = lines.map(|line| line.iter().map(ratatui::buffer::Cell::symbol).collect::<String>());
        lines.map(|line| line.trim_end().to_owned()).collect::<Vec<_>>().join("\n")
    }

    #[test]
    fn columns_fit_their_content_and_the_least_important_is_dropped_first() {
        insta::assert_snapshot!(drawn(40, &["db", "session"]), @r"
         NAME      LABELS   SIZE
         db        tier=1     9B
         session   tier=1     9B
        ");
        insta::assert_snapshot!(drawn(18, &["db", "session"]), @r"
         NAME      SIZE
         db          9B
         session     9B
        ");
    }

    #[test]
    fn an_empty_column_is_left_out() {
        assert!(drawn(40, &["", ""]).starts_with(" LABELS   SIZE"));
    }

    #[test]
    fn long_names_lose_their_common_beginning() {
        insta::assert_snapshot!(drawn(18, &["shop_payment_key", "shop_payment_certificate"]), @r"
         NAME        SIZE
         …key          9B
         …certifica…   9B
        ");
        insta::assert_snapshot!(drawn(18, &["sh -c first", "sh -c second"]), @r"
         NAME        SIZE
         sh -c first   9B
         sh -c seco…   9B
        ");
    }

    #[test]
    fn two_long_names_differ_among_others() {
        insta::assert_snapshot!(drawn(18, &["db", "shop_payment_key_eu", "shop_payment_key_us"]), @r"
         NAME        SIZE
         db            9B
         …key_eu       9B
         …key_us       9B
        ");
        assert!(drawn(18, &["db", "shoppaymentkeyeu", "shoppaymentkeyus"]).contains("…ymentkeyus"));
    }

    #[test]
    fn the_last_column_is_cut_and_the_others_stay() {
        let widths = |wanted: &[u16], room| {
            let columns = [Column::new("TIME").optional(2), Column::new("TASK").optional(1), Column::new("TEXT")];
            fit(&columns, wanted, room).0
        };
        assert_eq!(widths(&[8, 10, 160], 78), [8, 10, 56]);
        assert_eq!(widths(&[8, 60, 160], 78), [8, 54, 12], "then the widest one");
        assert_eq!(widths(&[8, 10, 160], 25), [0, 10, 13], "then the least important one is dropped");
    }

    #[test]
    fn scrolling_keeps_the_first_column() {
        assert_eq!(scrolled(&[8, 10, 9, 40], 1, 40).0, [8, 0, 9, 19]);
        assert_eq!(scrolled(&[8, 10, 9, 40], 2, 40).0, [8, 0, 0, 30]);
        assert_eq!(scrolled(&[8, 10, 9, 40], 0, 21).0, [8, 10, 0, 0]);
    }

    #[test]
    fn nothing_is_drawn_outside_the_area() {
        for width in 0..40 {
            let screen = drawn(width, &["a long name of something", "x"]);
            assert!(screen.lines().all(|line| line.chars().count() <= usize::from(width)), "{width}\n{screen}");
        }
    }
}
