//! Draws tables whose columns are as wide as their content.
//!
//! If a table is too wide, its last column is cut first, then any very wide columns, and only then is the least
//! important column dropped. The user can scroll sideways to see dropped columns. Names that do not fit their column
//! lose the prefix that they have in common. Empty columns are left out.

use std::ops::Range;

use ratatui::layout::Rect;
use wardroom_view::{Requirement, format};

use super::canvas::MARGIN;
use super::safe_text::ELLIPSIS_WIDTH;
use super::{Canvas, SafeText, Text, heading, line, styled, to_u16};
use crate::theme::symbol;

/// The gap between two columns, if there is enough space.
const GAP: u16 = 3;
/// The gap that still keeps two headings apart. With a single space between them, they would look like one.
const NARROW_GAP: u16 = 2;
const MIN_GAP: u16 = 1;
/// If a table connects its cells with horizontal lines, each gap between columns is widened by at most this much.
const MAX_EXTRA_GAP_FOR_LINKS: u16 = 6;
/// When a table is too wide, its last column may be cut down to this width before any column is dropped.
const MIN_CUT_WIDTH_BEFORE_DROP: u16 = 18;
const MIN_CUT_WIDTH: u16 = 12;
/// When a table is too wide, columns that are wider than this may be cut down to it before any column is dropped.
const MIN_WIDE_COLUMN_CUT_WIDTH: u16 = 32;

#[derive(Clone, Debug)]
pub struct Column {
    pub title: String,
    /// Decides which columns are dropped when the table is too wide. The highest level is dropped first, and a column
    /// with level 0 is never dropped.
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

    /// Creates a column without a title. If no column has a title, the table has no line of headings.
    pub fn untitled() -> Self {
        Self::new("")
    }

    /// Allows the column to be dropped when the table is too wide. Columns with a higher `drop_level` are dropped
    /// first.
    pub fn optional(self, drop_level: u8) -> Self {
        Self { drop_level, ..self }
    }

    pub fn right_aligned(self) -> Self {
        Self { is_right_aligned: true, ..self }
    }

    /// Shows the column only if the cluster has the feature that `requirement` tests for. On other clusters, there
    /// would be nothing to put in it.
    pub fn requires(self, requirement: Requirement) -> Self {
        Self { requirement, ..self }
    }

    /// Marks the column as a time line, which is a small chart of events over time. The caller scales the chart to the
    /// terminal's width, so the column may shrink between frames, and is skipped when wide columns are cut.
    pub fn time_line(self) -> Self {
        Self { is_time_line: true, ..self }
    }

    /// Returns the name by which the user refers to this column in a filter, which is the first word of its title.
    pub fn filter_name(&self) -> &str {
        self.title.split(' ').next().unwrap_or_default()
    }
}

/// The options for drawing a table.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options<'a> {
    /// The width of each column in the previous frame. Columns do not shrink below these widths, so that the table does
    /// not jump around while the user scrolls.
    pub previous_widths: &'a [u16],
    /// The number of columns that are scrolled out of view. The first column never scrolls.
    pub scrolled_columns: usize,
    /// Titles of the columns that the user has hidden.
    pub hidden: &'a [String],
    /// Whether to draw a horizontal line from each cell to the next, so that a row reads as a sequence of steps.
    pub connects_cells: bool,
}

/// Where the columns of a table were drawn.
#[derive(Clone, Debug, Default)]
pub struct Layout {
    /// For each column, the width of the widest content seen so far. Pass it as `previous_widths` for the next frame.
    pub widths: Vec<u16>,
    /// Whether there are more columns that the user can bring into view by scrolling to the right.
    pub has_more: bool,
    pub headings: Vec<Heading>,
    /// The horizontal range of the time line, if the table shows one.
    pub time_line: Option<Range<u16>>,
}

/// The horizontal range of a column's heading on the screen.
#[derive(Clone, Debug)]
pub struct Heading {
    pub x: Range<u16>,
    pub column: usize,
}

/// The width of every column, and the gap between two columns. A column of width 0 is not drawn.
struct Spacing {
    widths: Vec<u16>,
    gap: u16,
}

/// Returns the width of the visible columns together with the gaps between them.
fn total_width(widths: &[u16], gap: u16) -> u16 {
    let mut total: u16 = 0;
    for width in widths.iter().filter(|width| **width > 0) {
        total = total.saturating_add(*width).saturating_add(gap);
    }
    total.saturating_sub(gap)
}

fn has_headings(columns: &[Column]) -> bool {
    columns.iter().any(|column| !column.title.is_empty())
}

/// Cuts the last column, then the widest ones, until the table fits into `space`. Returns the new widths, or `None` if
/// cutting is not enough.
fn cut_to_fit(columns: &[Column], widths: &[u16], gap: u16, space: u16) -> Option<Vec<u16>> {
    let can_drop = columns.iter().zip(widths).any(|(column, width)| column.drop_level > 0 && *width > 0);
    let min_width = if can_drop { MIN_CUT_WIDTH_BEFORE_DROP } else { MIN_CUT_WIDTH };
    let mut widths = widths.to_vec();
    let last = widths.iter().rposition(|width| *width > 0)?;
    // A number, which is right-aligned, or a time line would be misleading without its end.
    let can_cut_last = !columns[last].is_right_aligned && !columns[last].is_time_line;
    // The first column names the row, so optional columns give way to it.
    let floor = |index| MIN_WIDE_COLUMN_CUT_WIDTH.max(if index == 0 && can_drop { space / 2 } else { 0 });
    loop {
        let excess = total_width(&widths, gap).saturating_sub(space);
        if excess == 0 {
            return Some(widths);
        }
        if can_cut_last && widths[last] > min_width {
            widths[last] = widths[last].saturating_sub(excess).max(min_width);
        } else {
            let widest = (0..widths.len())
                .filter(|index| widths[*index] > floor(*index) && !columns[*index].is_time_line)
                .max_by_key(|index| widths[*index])?;
            widths[widest] = widths[widest].saturating_sub(excess).max(floor(widest));
        }
    }
}

/// Fits the columns into `space`: first with narrower gaps, then by cutting columns, then by dropping the least
/// important ones.
fn fit(columns: &[Column], desired_widths: &[u16], space: u16) -> Spacing {
    let mut widths = desired_widths.to_vec();
    let highest_drop_level = columns.iter().map(|column| column.drop_level).max().unwrap_or(0);
    let min_gap = if has_headings(columns) { NARROW_GAP } else { MIN_GAP };

    // Each round tries the remaining columns, and then drops those of this level. Columns of level 0 are never dropped.
    for drop_level in (0..=highest_drop_level).rev() {
        for gap in (min_gap..=GAP).rev() {
            if total_width(&widths, gap) <= space {
                return Spacing { widths, gap };
            }
        }
        if let Some(widths) = cut_to_fit(columns, &widths, min_gap, space) {
            return Spacing { widths, gap: min_gap };
        }
        for (width, column) in widths.iter_mut().zip(columns) {
            if drop_level > 0 && column.drop_level == drop_level {
                *width = 0;
            }
        }
    }

    // The remaining columns cannot be dropped, so shrink the widest one until they fit.
    while total_width(&widths, MIN_GAP) > space {
        match widths.iter_mut().max() {
            Some(widest) if *widest > 1 => *widest -= 1,
            _ => break,
        }
    }
    Spacing { widths, gap: MIN_GAP }
}

/// Fits a table that the user has scrolled sideways by `scrolled_columns`. It shows the first column, and then as many
/// of the columns after the skipped ones as fit into `space`.
fn fit_scrolled(desired_widths: &[u16], scrolled_columns: usize, space: u16) -> Spacing {
    let gap = NARROW_GAP;
    let mut widths = desired_widths.to_vec();
    for skipped_width in widths.iter_mut().filter(|width| **width > 0).skip(1).take(scrolled_columns) {
        *skipped_width = 0;
    }

    let mut remaining_space = space;
    for width in widths.iter_mut().filter(|width| **width > 0) {
        let min_width = (*width).min(MIN_CUT_WIDTH);
        if remaining_space < min_width {
            // Drop this column and all that follow it.
            *width = 0;
            remaining_space = 0;
        } else {
            *width = (*width).min(remaining_space);
            remaining_space = remaining_space.saturating_sub(*width + gap);
        }
    }
    Spacing { widths, gap }
}

/// Draws the headings, if there are any, and the rows into the area, with a margin of one column on the left. If a row
/// has fewer cells than the table has columns, its last cell may use the rest of the line.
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
    let content_widths = measure_columns(columns, rows, options);
    let mut desired_widths = content_widths.clone();
    for (width, column) in desired_widths.iter_mut().zip(columns) {
        if options.hidden.contains(&column.title) || !(column.requirement)(canvas.capabilities) {
            *width = 0;
        }
    }

    let space = area.width.saturating_sub(2 * MARGIN);
    let is_scrolled = options.scrolled_columns > 0;
    let mut spacing = if is_scrolled {
        fit_scrolled(&desired_widths, options.scrolled_columns, space)
    } else {
        fit(columns, &desired_widths, space)
    };
    if options.connects_cells {
        // Widen the gaps with the spare space, because the connecting lines are drawn there.
        let visible_count = to_u16(spacing.widths.iter().filter(|width| **width > 0).count()).max(1);
        let spare_per_column = space.saturating_sub(total_width(&spacing.widths, spacing.gap)) / visible_count;
        spacing.gap += spare_per_column.min(MAX_EXTRA_GAP_FOR_LINKS);
    }

    let has_more = has_more_columns(&spacing.widths, &desired_widths, is_scrolled);
    let mut layout = Layout { widths: content_widths, has_more, ..Layout::default() };
    let common_prefix_lengths =
        spacing.widths.iter().enumerate().map(|(index, width)| common_prefix_length(rows, index, *width)).collect();
    let table = FittedTable {
        columns,
        rows,
        spacing,
        common_prefix_lengths,
        x: area.x + MARGIN,
        space,
        connects_cells: options.connects_cells,
    };

    let mut lines = area.y..area.bottom();
    if has_headings(columns)
        && let Some(y) = lines.next()
    {
        let headings: Vec<Text> = columns.iter().map(|column| heading(&column.title)).collect();
        table.draw_row(canvas, y, &headings, RowKind::Headings, &mut layout);
    }
    for (y, row) in lines.zip(rows) {
        table.draw_row(canvas, y, row, RowKind::Data, &mut layout);
    }
    layout
}

/// Returns the width that each column needs. Except for a time line, no column is narrower than in the previous frame.
fn measure_columns(columns: &[Column], rows: &[Vec<Text>], options: Options<'_>) -> Vec<u16> {
    let mut widths = options.previous_widths.to_vec();
    if widths.len() != columns.len() {
        widths = vec![0; columns.len()];
    }

    for (index, (width, column)) in widths.iter_mut().zip(columns).enumerate() {
        // A cell that spans several columns must not widen the one in which it starts.
        let measured_rows = rows.iter().filter(|row| !spans_rest_of_line(row, index, columns));
        let widest_cell = measured_rows.filter_map(|row| row.get(index)).map(Text::width).max().unwrap_or(0);
        let has_content = column_cells(rows, index).any(|cell| cell.width() > 0);

        let mut needed_width = widest_cell.max(SafeText::new(&column.title).width());
        if has_content {
            // The column may contain only cells that were not measured above. A width of 0 would hide them.
            needed_width = needed_width.max(1);
        } else if !rows.is_empty() && !options.connects_cells {
            // An empty column is left out. The exception is a table whose cells are linked by lines: each of its
            // columns is a step, and an empty one shows that no row has reached that step.
            needed_width = 0;
        }
        *width = if column.is_time_line { to_u16(needed_width) } else { (*width).max(to_u16(needed_width)) };
    }
    widths
}

/// Whether the cell at `index` may use the rest of the line, because it ends a row that has fewer cells than columns.
fn spans_rest_of_line(row: &[Text], index: usize, columns: &[Column]) -> bool {
    index + 1 == row.len() && row.len() < columns.len()
}

fn column_cells(rows: &[Vec<Text>], column_index: usize) -> impl Iterator<Item = &Text> {
    rows.iter().filter_map(move |row| row.get(column_index))
}

/// Whether scrolling to the right would bring another column into view. In a scrolled table, that is a column after the
/// last visible one. Before the user scrolls, it is any column that was dropped for lack of space.
fn has_more_columns(widths: &[u16], desired_widths: &[u16], is_scrolled: bool) -> bool {
    if is_scrolled {
        let last_visible = widths.iter().rposition(|width| *width > 0).unwrap_or(0);
        desired_widths.iter().skip(last_visible + 1).any(|desired_width| *desired_width > 0)
    } else {
        widths.iter().zip(desired_widths).any(|(width, desired_width)| *width == 0 && *desired_width > 0)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RowKind {
    Headings,
    Data,
}

/// A table whose column widths are decided, so that its rows can be drawn.
struct FittedTable<'a> {
    columns: &'a [Column],
    rows: &'a [Vec<Text>],
    spacing: Spacing,
    /// For each column, the length in bytes of the prefix that all names in it share. That prefix may be replaced by an
    /// ellipsis when a name does not fit.
    common_prefix_lengths: Vec<usize>,
    /// The left edge of the table on the screen.
    x: u16,
    /// The width that is available to the table.
    space: u16,
    connects_cells: bool,
}

impl FittedTable<'_> {
    /// Draws one row on line `y`, and records in `layout` where the headings and the time line are.
    fn draw_row<G>(&self, canvas: &mut Canvas<'_, G>, y: u16, row: &[Text], kind: RowKind, layout: &mut Layout) {
        let table_end = self.x + self.space;
        let mut x = self.x;
        for (index, (column, cell)) in self.columns.iter().zip(row).enumerate() {
            let column_width = self.spacing.widths[index];
            if column_width == 0 {
                continue;
            }
            let remaining_space = table_end.saturating_sub(x);
            let is_last_cell = index + 1 == row.len();
            let uses_rest_of_line = spans_rest_of_line(row, index, self.columns);
            let width = if uses_rest_of_line { remaining_space } else { column_width.min(remaining_space) };
            let cell_end = x.saturating_add(width);
            let next_x = cell_end.saturating_add(self.spacing.gap);

            if column.is_right_aligned {
                canvas.text_right_aligned((x, y), width, cell.clone());
            } else {
                let text_end = canvas.text((x, y), width, self.fit_cell(index, cell, usize::from(width)));
                // The first cell names the row, so no connecting line starts at it.
                let links_to_next_cell =
                    self.connects_cells && kind == RowKind::Data && index > 0 && !is_last_cell && cell.width() > 0;
                if links_to_next_cell {
                    let rule_columns = text_end.saturating_add(MARGIN)..next_x.saturating_sub(MARGIN);
                    let rule = symbol::RULE.to_string().repeat(rule_columns.len());
                    canvas.text((rule_columns.start, y), table_end.saturating_sub(rule_columns.start), line(rule));
                }
            }

            if column.is_time_line {
                layout.time_line = Some(x..cell_end);
            }
            if kind == RowKind::Headings {
                layout.headings.push(Heading { x: x..cell_end, column: index });
            }
            x = next_x;
        }
    }

    /// Returns the text to draw for a cell. A name that is too wide loses the prefix that it shares with other names.
    fn fit_cell(&self, column_index: usize, cell: &Text, width: usize) -> Text {
        let lookalike_prefix = lookalike_prefix_length(self.rows, column_index, cell, width);
        without_prefix(cell, width, self.common_prefix_lengths[column_index].max(lookalike_prefix))
    }
}

/// Returns the length in bytes of the prefix that all names in a column share. A cell may list several names.
///
/// Returns 0 if nothing should be removed: either every cell fits into `width`, or the column has text with spaces,
/// such as a command, which would be unrecognizable without its start.
fn common_prefix_length(rows: &[Vec<Text>], column_index: usize, width: u16) -> usize {
    let cells: Vec<String> = column_cells(rows, column_index).map(Text::to_plain_string).collect();
    let all_cells_fit = cells.iter().all(|cell| SafeText::new(cell).width() <= usize::from(width));
    if all_cells_fit || listed_names(&cells).any(|name| name.contains(' ')) {
        return 0;
    }
    format::common_prefix_len(listed_names(&cells))
}

/// Splits comma-separated cells into names. Placeholders without a letter or digit are skipped.
fn listed_names(cells: &[String]) -> impl Iterator<Item = &str> {
    cells.iter().flat_map(|cell| cell.split(", ")).filter(|name| name.contains(char::is_alphanumeric))
}

/// Returns the length in bytes of the prefix that `cell` shares with another name in its column, if the two names would
/// look the same once they are cut to `width`. Returns 0 otherwise, and for a cell that is not a single name.
fn lookalike_prefix_length(rows: &[Vec<Text>], column_index: usize, cell: &Text, width: usize) -> usize {
    if cell.width() <= width {
        return 0;
    }
    let name = cell.to_plain_string();
    if name.trim_start().contains(' ') {
        return 0;
    }

    let mut longest_prefix = 0;
    for other_name in column_cells(rows, column_index).map(Text::to_plain_string) {
        let is_list_of_names = other_name.contains(", ");
        if other_name == name || is_list_of_names {
            continue;
        }
        let shared_characters = name.chars().zip(other_name.chars()).take_while(|(a, b)| a == b);
        let prefix_length = shared_characters.map(|(character, _)| character.len_utf8()).sum();
        longest_prefix = longest_prefix.max(prefix_length);
    }
    let shows_only_prefix = longest_prefix + ELLIPSIS_WIDTH >= width;
    if shows_only_prefix { longest_prefix } else { 0 }
}

/// Makes a cell fit into `width` by dropping as little as possible of the first `prefix_length` bytes of each name in
/// it. Prefers to cut after a separator such as `_`. A shortened cell is drawn entirely in the tone of its last part.
fn without_prefix(cell: &Text, width: usize, prefix_length: usize) -> Text {
    const MIN_START_WIDTH: usize = 4;

    let Some((_, tone)) = cell.0.last() else { return cell.clone() };
    if cell.width() <= width || prefix_length <= ELLIPSIS_WIDTH {
        return cell.clone();
    }

    let names = cell.to_plain_string();
    // A list such as `…1, …2` would not say what it lists.
    if names.contains(", ") && !names.split(", ").any(|name| name.chars().skip(prefix_length).any(char::is_alphabetic))
    {
        return cell.clone();
    }
    let prefix = names.char_indices().take_while(|(offset, _)| *offset < prefix_length);
    let separators = prefix.clone().filter(|(_, character)| !character.is_alphanumeric());
    let cuts_after_separators = separators.map(|(offset, separator)| offset + separator.len_utf8());
    let other_cuts = prefix.map(|(offset, _)| offset);
    for cut in cuts_after_separators.chain(other_cuts) {
        let text = elide_start_of_names(&names, cut);
        if let Some(spare) = width.checked_sub(text.width()) {
            // The start of a single name may tell it from those with the same end.
            let keeps_start = spare >= MIN_START_WIDTH && names.is_ascii() && !names.contains(' ');
            let start = if keeps_start { &names[..spare.min(cut)] } else { "" };
            return styled(format!("{start}{}", text.as_str()), *tone);
        }
    }
    styled(elide_start_of_names(&names, prefix_length), *tone)
}

/// Replaces the first `length` bytes of each name in a comma-separated list with an ellipsis.
fn elide_start_of_names(names: &str, length: usize) -> SafeText {
    let short_names: Vec<String> =
        names.split(", ").map(|name| format!("{}{}", symbol::MORE, name.get(length..).unwrap_or(name))).collect();
    SafeText::from(short_names.join(", "))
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
    fn a_long_name_is_cut_after_the_optional_columns() {
        let columns = [Column::new("NAME"), Column::new("USED BY").optional(1), Column::new("AGE").right_aligned()];
        assert_eq!(fit(&columns, &[57, 70, 3], 100).widths, [57, 36, 3]);
        assert_eq!(fit(&columns, &[70, 57, 3], 100).widths, [50, 43, 3]);
    }

    #[test]
    fn an_empty_column_is_left_out() {
        assert!(drawn(40, &["", ""]).starts_with(" LABELS   SIZE"));
    }

    #[test]
    fn long_names_lose_their_common_beginning() {
        insta::assert_snapshot!(drawn(18, &["shop_payment_key", "shop_payment_certificate"]), @r"
         NAME        SIZE
         shop_pa…key   9B
         …certifica…   9B
        ");
        insta::assert_snapshot!(drawn(18, &["sh -c first", "sh -c second"]), @r"
         NAME        SIZE
         sh -c first   9B
         sh -c seco…   9B
        ");
    }

    #[test]
    fn a_list_of_numbered_names_is_not_reduced_to_the_numbers() {
        assert!(drawn(18, &["worker-1, worker-2", "worker-3"]).contains("worker-1, "));
    }

    #[test]
    fn two_long_names_differ_among_others() {
        insta::assert_snapshot!(drawn(18, &["db", "shop_payment_key_eu", "shop_payment_key_us"]), @r"
         NAME        SIZE
         db            9B
         shop…key_eu   9B
         shop…key_us   9B
        ");
        assert!(drawn(18, &["db", "shoppaymentkeyeu", "shoppaymentkeyus"]).contains("…ymentkeyus"));
    }

    #[test]
    fn the_last_column_is_cut_and_the_others_stay() {
        let widths = |desired_widths: &[u16], space| {
            let columns = [Column::new("TIME").optional(2), Column::new("TASK").optional(1), Column::new("TEXT")];
            fit(&columns, desired_widths, space).widths
        };
        assert_eq!(widths(&[8, 10, 160], 78), [8, 10, 56]);
        assert_eq!(widths(&[8, 60, 160], 78), [8, 48, 18], "then the widest one");
        assert_eq!(widths(&[8, 10, 160], 31), [0, 10, 19], "then the least important one is dropped");
    }

    #[test]
    fn scrolling_keeps_the_first_column() {
        assert_eq!(fit_scrolled(&[8, 10, 9, 40], 1, 40).widths, [8, 0, 9, 19]);
        assert_eq!(fit_scrolled(&[8, 10, 9, 40], 2, 40).widths, [8, 0, 0, 30]);
        assert_eq!(fit_scrolled(&[8, 10, 9, 40], 0, 21).widths, [8, 10, 0, 0]);
    }

    #[test]
    fn nothing_is_drawn_outside_the_area() {
        for width in 0..40 {
            let screen = drawn(width, &["a long name of something", "x"]);
            assert!(screen.lines().all(|line| line.chars().count() <= usize::from(width)), "{width}\n{screen}");
        }
    }
}
