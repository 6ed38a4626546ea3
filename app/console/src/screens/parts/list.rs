//! Draws the lists of all screens: their titles, their visible rows, and their marks and selection.

use ratatui::layout::{Rect, Size};
use wardroom_view::{format, time};

use super::layout::{
    BLANK_LINE, HEADINGS_HEIGHT, MARGIN, TITLE_HEIGHT, blank_line_if, content_width, first_lines, line_at,
    rows_that_fit, table_height, wrap_width,
};
use super::tabs;
use crate::model::geometry::NO_ROW;
use crate::model::{FOLDED_ROWS_KEY, Folded, List, ListId, Model, Sort, SortOrder};
use crate::rows::details::wrapped;
use crate::rows::lists;
use crate::rows::lists::secrets::search;
use crate::rows::{Fold, Table, Tree, by_stack};
use crate::screens::Canvas;
use crate::theme::symbol;
use crate::widgets::text::Hint;
use crate::widgets::{Column, Text, accent, below, dim, line, strong, table, to_u16, warning};

/// [`draw_static`] normally limits a table to half of its area, but always allows it this many lines.
const MIN_STATIC_TABLE_HEIGHT: u16 = 8;
const NO_GAP: u16 = 0;

/// The height that the whole list needs if each row takes one line, including the title and the column headings.
pub fn full_height(model: &Model, id: ListId) -> u16 {
    let row_count = match model.list(id) {
        // An empty list needs one line to say so.
        Some(list) => list.keys.len().max(1),
        None => 0,
    };
    table_height(row_count)
}

/// The height that the list needs, including group headings and wrapped lines. Rows are only counted until the area is
/// full, so this is cheap even for a very long list.
pub fn height_within(model: &Model, id: ListId, area: Rect) -> u16 {
    let Some(list) = model.list(id) else { return 0 };
    let table = lists::table(model, id);
    let line_count = lines_from(list, &table, 0, area.as_size()).len().max(1);
    to_u16(line_count).saturating_add(TITLE_HEIGHT + headings_height(&table))
}

fn headings_height(table: &Table<'_>) -> u16 {
    if table.has_header() { HEADINGS_HEIGHT } else { 0 }
}

pub fn is_focused(model: &Model, id: ListId) -> bool {
    model.focused_list() == id
}

/// Returns a note for a list's heading that says how many rows the user has marked, and which filter and sort order are
/// set. It is empty if none of these apply. `columns` is needed only to name the column by which the list is sorted.
pub fn settings_note(list: &List, columns: &[Column]) -> Text {
    let mut note = marks_note(list);
    if !list.filter.is_empty() {
        let total = format::number(list.total);
        note = note + warning(format!("{} of {total} match '{}'", list.count_label(), list.filter.text()));
    }
    if let Some(SortOrder { by, is_reversed }) = list.sort {
        let arrow = if is_reversed { symbol::ASCENDING } else { symbol::DESCENDING };
        let criterion = match by {
            Sort::Name => "name".to_owned(),
            Sort::Age => "age".to_owned(),
            Sort::Column(index) => columns.get(index).map_or_default(|column| column.title.to_lowercase()),
        };
        note = note + dim(format!("  by {criterion} {arrow}"));
    }
    note
}

/// Counts the marked rows, and warns if a filter hides some of them.
fn marks_note(list: &List) -> Text {
    if list.marked.is_empty() {
        return Text::default();
    }
    let marked = format::number(list.marked.len());
    // A list of secrets that is grouped by prefix has no filter. Marked secrets inside a closed group are still
    // indicated on the group's row, so they do not count as hidden.
    if list.prefixes.is_empty() {
        let visible_count = list.keys.iter().flat_map(|key| list.marks_of(key)).count();
        if visible_count != list.marked.len() {
            return warning(format!("{marked} marked, {} of them shown  ", format::number(visible_count)));
        }
    }
    dim(format!("{marked} marked  "))
}

/// The reminder that rows without a problem are hidden.
pub fn problems_only_note() -> Text {
    warning("only problems: ! shows all  ")
}

/// Whether this list shows secrets, and some of them are still being loaded. A large cluster sends only a part of its
/// secrets at first.
fn is_loading(model: &Model, id: ListId) -> bool {
    model.cluster.left_out.all > 0 && search::all_secret_ids(model, id).is_some()
}

/// What the title line above a list shows.
#[derive(Clone, Copy)]
pub enum Title<'a> {
    Text(&'a str),
    /// The names of the screen's tabs.
    Tabs,
}

/// Draws a list as a section with a title and its visible rows. Draws nothing if the area has no space for a row.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, id: ListId, title: &str, note: Text) {
    draw_spaced(canvas, area, model, id, Title::Text(title), note, NO_GAP);
}

/// Like [`draw`], but the names of the screen's tabs are the title.
pub fn draw_under_tabs(canvas: &mut Canvas<'_>, area: Rect, model: &Model, id: ListId, note: Text) {
    draw_spaced(canvas, area, model, id, Title::Tabs, note, NO_GAP);
}

/// Like [`draw`], but leaves `gap` blank lines below the title.
pub fn draw_spaced(
    canvas: &mut Canvas<'_>,
    area: Rect,
    model: &Model,
    id: ListId,
    title: Title<'_>,
    note: Text,
    gap: u16,
) {
    let Some(list) = model.list(id) else { return };
    if area.height <= TITLE_HEIGHT {
        return;
    }
    let table = lists::table(model, id);
    let header_height = TITLE_HEIGHT + gap + headings_height(&table);
    if area.height <= header_height && !list.keys.is_empty() {
        return;
    }

    // If rows are missing because they are still loading or are filtered out, saying so is more important than the
    // caller's note.
    let settings = settings_note(list, &table.columns);
    let overflows = list.keys.len() + usize::from(header_height) > usize::from(area.height);
    let note = if id == ListId::Secrets && is_loading(model, id) {
        let loaded = format::number(model.secrets.ids.len());
        dim(format!("{loaded} of {} loaded  ", format::number(model.cluster.secret_count()))) + settings
    } else if model.problems_only {
        problems_only_note() + settings
    } else if settings.width() > 0 {
        settings
    } else if note.width() == 0 && overflows && matches!(title, Title::Text(_)) {
        dim(format!("{} total", format::number(list.total)))
    } else {
        note
    };

    let has_focus = is_focused(model, id);
    let inner = match title {
        Title::Text(text) => canvas.focusable_section(area, strong(text), note, has_focus),
        Title::Tabs => tabs::draw_section(canvas, area, model, note, has_focus),
    };
    draw_body(canvas, below(inner, gap), model, id, &table);
}

/// Draws a list without a title: the column headings and the visible rows, scrolled to the selection. Records where the
/// rows and columns are, for the mouse and the next frame.
pub fn draw_body(canvas: &mut Canvas<'_>, area: Rect, model: &Model, id: ListId, table: &Table<'_>) {
    let Some(list) = model.list(id) else { return };
    if list.keys.is_empty() {
        canvas.lines(area, [empty_list_message(model, id, list, table).styled()]);
        return;
    }

    let rows_area = below(area, headings_height(table));
    let viewport = canvas.geometry.viewport(id, list);
    let first_row = viewport.scroll_to(list.position(), list.keys.len(), rows_area.height.into());
    let lines = visible_lines(list, table, first_row, rows_area.as_size());

    // If the list is drawn as a tree, hide the column that names each row's group, since the tree already shows that.
    let mut hidden_columns = model.hidden_columns.get(&id).cloned().unwrap_or_default();
    if let Some(tree) = table.tree.as_ref().filter(|_| is_in_default_order(model, list)) {
        hidden_columns.push(tree.column.to_owned());
    }

    let rows: Vec<Vec<Text>> = lines.iter().map(|line| line_cells(model, list, table, line, area.width)).collect();
    let options = table::Options {
        previous_widths: &list.viewport.columns.widths,
        scrolled_columns: list.skipped_columns,
        hidden: &hidden_columns,
        connects_cells: table.is_linked,
    };
    let column_layout = table::draw_with(canvas, area, &table.columns, &rows, options);
    let viewport = canvas.geometry.viewport(id, list);
    viewport.columns = column_layout;
    viewport.set_lines(rows_area, lines.iter().map(Line::row));

    draw_decorations(canvas, rows_area, model, id, table, &lines);
    if is_focused(model, id) {
        highlight_selected(canvas, rows_area, id, list);
    }
}

fn empty_list_message(model: &Model, id: ListId, list: &List, table: &Table<'_>) -> Hint {
    if is_loading(model, id) {
        Hint::new("loading secrets")
    } else if !list.filter.is_empty() {
        Hint::new("no row matches the filter; esc clears it")
    } else if model.problems_only {
        Hint::new("no problems; ! shows all rows")
    } else {
        table.empty_message
    }
}

/// Draws the parts of a list that are not table cells: the check marks of marked rows, the summary row that stands for
/// hidden rows, the group headings, and the highlight on the wrapped lines of the selected row.
fn draw_decorations(canvas: &mut Canvas<'_>, area: Rect, model: &Model, id: ListId, table: &Table<'_>, lines: &[Line]) {
    let Some(list) = model.list(id) else { return };
    let selected_row = list.position();
    for (y, line) in (area.y..area.bottom()).zip(lines) {
        match line {
            Line::Row(row) => {
                let key = &list.keys[*row];
                if list.marks_of(key).next().is_some() {
                    canvas.text((area.x, y), 1, accent(symbol::MARK));
                }
                if key == FOLDED_ROWS_KEY
                    && let Some(folded) = list.folded_rows
                {
                    canvas.text((area.x + MARGIN, y), content_width(area), dim(fold_text(model, list, table, folded)));
                }
            }
            Line::Continued(row, _) => {
                if selected_row == Some(*row) && is_focused(model, id) {
                    canvas.highlight(line_at(area, y));
                }
            }
            Line::Heading(heading) => {
                canvas.text((area.x + MARGIN, y), content_width(area), strong(heading));
            }
        }
    }
}

/// One line of a list on the screen.
enum Line {
    /// The first line of the row with this index.
    Row(usize),
    /// A further line of the row with this index, with the wrapped text of its last cell.
    Continued(usize, Text),
    /// The heading of a group of rows.
    Heading(String),
}

impl Line {
    /// The index of the row that the line belongs to, or [`NO_ROW`].
    fn row(&self) -> usize {
        match self {
            Self::Row(row) | Self::Continued(row, _) => *row,
            Self::Heading(_) => NO_ROW,
        }
    }
}

fn is_in_default_order(model: &Model, list: &List) -> bool {
    list.sort.is_none() && list.filter.is_empty() && !model.problems_only
}

/// Returns the screen lines of the list that fit into `size`, starting at `first_row`. If group headings or wrapped
/// lines would push the selected row out of view, it starts at a later row instead.
fn visible_lines(list: &List, table: &Table<'_>, first_row: usize, size: Size) -> Vec<Line> {
    let height = usize::from(size.height);
    let selected_row = list.position().unwrap_or(first_row).max(first_row);
    let mut lines = Vec::new();
    for start_row in first_row..=selected_row {
        lines = lines_from(list, table, start_row, size);
        let last_selected_line = lines.iter().rposition(|line| line.row() == selected_row);
        if last_selected_line.is_some_and(|index| index < height) {
            break;
        }
    }
    lines.truncate(height);
    // A heading is useless without a row below it.
    lines.pop_if(|last| matches!(last, Line::Heading(_)));
    lines
}

/// Returns the screen lines for the rows from `first_row` on, with a heading before each group. It stops once `size` is
/// full, but does not cut the last row, so the result may be slightly too long.
fn lines_from(list: &List, table: &Table<'_>, first_row: usize, size: Size) -> Vec<Line> {
    let shows_groups = list.sort.is_none() && size.height > 1;
    let mut lines = Vec::new();
    let mut previous_group = None;
    for (row, key) in list.keys.iter().enumerate().skip(first_row) {
        if lines.len() >= usize::from(size.height) {
            break;
        }

        let group = if shows_groups { table.group_heading(key) } else { None };
        if let Some(heading) = &group
            && group != previous_group
        {
            lines.push(Line::Heading(heading.clone()));
        }
        previous_group = group;

        lines.push(Line::Row(row));
        if let Some(width) = last_cell_wrap_width(table, size.width)
            && let Some(last_cell) = table.cells(key).last()
        {
            lines.extend(wrapped(last_cell, width).into_iter().skip(1).map(|text| Line::Continued(row, text)));
        }
    }
    lines
}

/// The width at which the last cell of each row is wrapped. `None` if the table cuts that cell instead.
fn last_cell_wrap_width(table: &Table<'_>, table_width: u16) -> Option<usize> {
    let other_columns_width = table.wraps_after?;
    Some(table_width.saturating_sub(other_columns_width + 2 * MARGIN).into())
}

/// The table cells of one line. A group heading has none, because it is drawn across all columns afterwards.
fn line_cells(model: &Model, list: &List, table: &Table<'_>, line: &Line, table_width: u16) -> Vec<Text> {
    let is_grouped = is_in_default_order(model, list);
    match line {
        Line::Heading(_) => Vec::new(),
        Line::Continued(_, text) => {
            let mut cells = vec![Text::default(); table.columns.len().saturating_sub(1)];
            cells.push(text.clone());
            cells
        }
        Line::Row(row) => {
            let mut cells = by_stack::cells(table, &list.keys, *row, is_grouped);
            if let Some(width) = last_cell_wrap_width(table, table_width)
                && let Some(last_cell) = cells.last_mut()
            {
                *last_cell = wrapped(last_cell, width).into_iter().next().unwrap_or_default();
            }
            if let Some(tree) = table.tree.as_ref().filter(|_| is_grouped)
                && let Some(branch) = tree_branch(list, tree, *row)
                && let Some(first_cell) = cells.first_mut()
            {
                *first_cell = branch + std::mem::take(first_cell);
            }
            cells
        }
    }
}

/// The branch symbol that is drawn before a row. `None` if the row has no parent.
fn tree_branch(list: &List, tree: &Tree<'_>, row: usize) -> Option<Text> {
    let parent = (tree.parent)(list.keys.get(row)?)?;
    let next_parent = list.keys.get(row + 1).and_then(|key| (tree.parent)(key));
    let has_next_sibling = next_parent == Some(parent);
    Some(line(if has_next_sibling { symbol::BRANCH } else { symbol::LAST_BRANCH }))
}

/// Returns the text of the summary row that stands for a list's hidden rows. For example,
/// `12 stopped tasks (latest 12:04:11): enter shows them`.
fn fold_text(model: &Model, list: &List, table: &Table<'_>, folded: Folded) -> String {
    let Fold { noun, is_past } = table.fold;
    // If all rows are past events, such as stopped tasks, the list is effectively empty. Start with its message for
    // that case, such as `no running task`.
    let has_only_past_rows = is_past && list.keys.first().is_some_and(|key| key == FOLDED_ROWS_KEY);
    let empty_message = if has_only_past_rows { table.empty_message.styled().to_plain_string() } else { String::new() };
    let separator = if has_only_past_rows { "; " } else { "" };

    let count = format::count(folded.count, noun);
    let latest = match folded.newest_ms {
        0 => String::new(),
        at_ms if folded.count == 1 => format!(" ({})", time::clock_or_day(model.now_ms, at_ms)),
        at_ms => format!(" (latest {})", time::clock_or_day(model.now_ms, at_ms)),
    };
    let verb = if list.shows_folded_rows { "hides" } else { "shows" };
    let pronoun = if folded.count == 1 { "it" } else { "them" };
    format!("{empty_message}{separator}{count}{latest}: enter {verb} {pronoun}")
}

/// Draws a table that has no selection and does not scroll. It takes the upper half of the area, or up to
/// [`MIN_STATIC_TABLE_HEIGHT`] lines if that is more. Returns the area below it, which is empty if no row fits.
pub fn draw_static(canvas: &mut Canvas<'_>, area: Rect, title: &str, note: Text, table: &Table<'_>) -> Rect {
    let (free_area, _) = draw_static_with_layout(canvas, area, title, note, table);
    free_area
}

/// Like [`draw_static`], but also returns where the columns are.
pub fn draw_static_with_layout(
    canvas: &mut Canvas<'_>,
    area: Rect,
    title: &str,
    note: Text,
    table: &Table<'_>,
) -> (Rect, table::Layout) {
    let upper_half = first_lines(area, (area.height / 2).max(MIN_STATIC_TABLE_HEIGHT));
    match draw_static_filling(canvas, upper_half, title, note, table) {
        Some((used_height, column_layout)) => (below(area, used_height + BLANK_LINE), column_layout),
        None => (below(area, area.height), table::Layout::default()),
    }
}

/// Like [`draw_static`], but may fill the whole area. Foldable rows, such as stopped tasks, are left out. Returns the
/// number of lines used and where the columns are, or `None` if not even one row fits.
pub fn draw_static_filling(
    canvas: &mut Canvas<'_>,
    area: Rect,
    title: &str,
    note: Text,
    table: &Table<'_>,
) -> Option<(u16, table::Layout)> {
    let keys = current_row_keys(table);
    let headings_height = if keys.is_empty() { 0 } else { headings_height(table) };
    let header_height = TITLE_HEIGHT + headings_height;
    if area.height <= header_height {
        return None;
    }

    let section = first_lines(area, to_u16(keys.len().max(1)).saturating_add(header_height));
    let inner = canvas.section(section, title, note);
    if keys.is_empty() {
        canvas.lines(inner, [table.empty_message.styled()]);
        return Some((section.height, table::Layout::default()));
    }
    let visible_count = usize::from(inner.height.saturating_sub(headings_height));
    // A single line is better spent on a row than on the count of the others.
    let row_count = rows_that_fit(keys.len(), visible_count).max(1);
    let rows: Vec<Vec<Text>> = (0..row_count).map(|index| by_stack::cells(table, &keys, index, true)).collect();
    let column_layout = table::draw_with(canvas, inner, &table.columns, &rows, table::Options::default());
    if row_count < keys.len() {
        let note = dim(format!("and {} more", format::number(keys.len() - row_count)));
        canvas.lines(below(inner, headings_height + to_u16(row_count)), [note]);
    }
    Some((section.height, column_layout))
}

/// Returns the keys of the table's rows, except for the foldable ones, such as stopped tasks.
pub fn current_row_keys(table: &Table<'_>) -> Vec<String> {
    by_stack::keys(table, table.rows().into_iter().filter(|row| !row.is_foldable).collect(), &List::default())
}

/// Highlights the selected row, if it is visible, and moves the terminal's cursor to it.
pub fn highlight_selected(canvas: &mut Canvas<'_>, area: Rect, id: ListId, list: &List) {
    let viewport = canvas.geometry.viewport(id, list);
    if let Some(row) = list.position()
        && let Some(line) = viewport.line_of(row)
    {
        canvas.select(line_at(area, area.y.saturating_add(to_u16(line))));
    }
}

/// Draws a screen that consists of a single list, with the list's explanatory remarks below it.
pub fn draw_alone(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    /// The extra lines that the list gets for group headings and wrapped rows, which `full_height` does not count.
    const EXTRA_LINES: u16 = 3;

    let id = model.focused_list();
    let Some(build_remarks) = lists::description(id).remarks else {
        draw_under_tabs(canvas, area, model, id, Text::default());
        return;
    };
    let remarks = build_remarks(model, wrap_width(area));
    let remarks_height = to_u16(remarks.len());

    let height = full_height(model, id).saturating_add(EXTRA_LINES).min(area.height.saturating_sub(remarks_height));
    draw_under_tabs(canvas, Rect { height, ..area }, model, id, Text::default());
    let free_area = canvas.unused_area(area);
    canvas.lines(below(free_area, blank_line_if(free_area.height > remarks_height)), remarks);
}
