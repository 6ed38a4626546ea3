//! Draws lists, and filters and sorts their rows. All lists of the console use this code.

use ratatui::layout::{Rect, Size};
use wardroom_view::{format, time};

use super::tabs;
use crate::model::geometry::NO_ROW;
use crate::model::{FOLD, Folded, List, ListId, Model, Sort, SortOrder};
use crate::rows::details::wrapped;
use crate::rows::lists;
use crate::rows::lists::secrets::search;
use crate::rows::{Fold, Table, Tree};
use crate::screens::Canvas;
use crate::theme::symbol;
use crate::widgets::text::hint;
use crate::widgets::{Column, Text, below, dim, line, strong, table, to_u16, warning};

/// The height that the whole list needs, with its title and headings.
pub fn height(model: &Model, id: ListId) -> u16 {
    let rows = model.list(id).map_or(0, |list| list.keys.len().max(1));
    to_u16(rows).saturating_add(2)
}

/// The same with the headings of its groups and its wrapped lines, as far as they fit into the area.
pub fn height_within(model: &Model, id: ListId, area: Rect) -> u16 {
    let Some(list) = model.list(id) else { return 0 };
    let table = lists::table(model, id);
    let lines = lines_from(list, &table, 0, area.as_size()).len().max(1);
    to_u16(lines).saturating_add(1 + u16::from(table.is_headed()))
}

pub fn is_focused(model: &Model, id: ListId) -> bool {
    model.focused() == id
}

pub fn condition(list: &List, columns: &[Column]) -> Text {
    let marked = format::number(list.marked.len());
    let mut text = match list.marked.len() {
        0 => Text::default(),
        // A list with folds has no filter.
        _ if !list.prefixes.is_empty() => dim(format!("{marked} marked  ")),
        all => match list.keys.iter().flat_map(|key| list.marks_of(key)).count() {
            shown if shown == all => dim(format!("{marked} marked  ")),
            shown => warning(format!("{marked} marked, {} of them shown  ", format::number(shown))),
        },
    };
    if !list.filter.is_empty() {
        let shown = list.count();
        let all = format::number(list.total);
        text = text + warning(format!("{shown} of {all} match '{}'", list.filter.text()));
    }
    if let Some(SortOrder { by, is_reversed }) = list.sort {
        let arrow = if is_reversed { symbol::ASCENDING } else { symbol::DESCENDING };
        let by = match by {
            Sort::Name => "name".to_owned(),
            Sort::Age => "age".to_owned(),
            Sort::Column(at) => columns.get(at).map_or_else(String::new, |column| column.title.to_lowercase()),
        };
        text = text + dim(format!("  by {by} {arrow}"));
    }
    text
}

/// Draws a section with the visible rows. With an empty title, the lists of the digit are the title. A title without
/// room for a row would say nothing.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, id: ListId, title: &str, note: Text) {
    draw_spaced(canvas, area, model, id, title, note, 0);
}

/// The same with `gap` empty lines below the title.
pub fn draw_spaced(canvas: &mut Canvas<'_>, area: Rect, model: &Model, id: ListId, title: &str, note: Text, gap: u16) {
    let Some(list) = model.list(id).filter(|_| area.height > 1) else { return };
    let table = lists::table(model, id);
    let condition = condition(list, &table.columns);
    let head = gap + u16::from(table.is_headed());
    // Headings without a row would say nothing either.
    if area.height <= 1 + head && !list.keys.is_empty() {
        return;
    }
    let is_longer = !title.is_empty() && list.keys.len() + usize::from(1 + head) > usize::from(area.height);
    // Those that the first summary leaves out are on their way.
    let is_partial = model.cluster.left_out.all > 0 && search::in_order(model, id).is_some();
    let note = match () {
        () if id == ListId::Secrets && is_partial => {
            let read = model.secrets.all.len();
            let all = model.cluster.secret_count();
            dim(format!("{} of {} loaded  ", format::number(read), format::number(all))) + condition
        }
        () if model.problems_only => warning("only problems: ! shows all  ") + condition,
        () if condition.width() > 0 => condition,
        () if note.width() == 0 && is_longer => dim(format!("{} total", format::number(list.total))),
        () => note,
    };
    let focused = is_focused(model, id);
    let inner = if title.is_empty() {
        tabs::section(canvas, area, model, note, focused)
    } else {
        canvas.section(area, title, note, focused)
    };
    draw_body(canvas, below(inner, gap), model, id, &table);
}

/// Draws the headings of the columns, and the visible rows.
pub fn draw_body(canvas: &mut Canvas<'_>, inner: Rect, model: &Model, id: ListId, table: &Table<'_>) {
    let Some(list) = model.list(id) else { return };
    let is_partial = model.cluster.left_out.all > 0 && search::in_order(model, id).is_some();
    if list.keys.is_empty() {
        let text = if is_partial {
            "loading secrets"
        } else if !list.filter.is_empty() {
            "no row matches the filter; esc clears it"
        } else if model.problems_only {
            "no problems; ! shows all rows"
        } else {
            table.empty
        };
        return canvas.lines(inner, [hint(text)]);
    }
    let head = u16::from(table.is_headed()).min(inner.height);
    let height = inner.height - head;
    let at = list.position();
    let offset = canvas.geometry.viewport(id, list).scroll_to(at, list.keys.len(), usize::from(height));
    let lines = lines(list, table, offset, Size { height, ..inner.as_size() });
    let tree = table.tree.as_ref().filter(|_| is_in_own_order(model, list));
    let rows: Vec<Vec<Text>> = lines.iter().map(|line| cells(list, table, tree, line, inner.width)).collect();
    let mut hidden = model.hidden_columns.get(&id).cloned().unwrap_or_default();
    hidden.extend(tree.map(|tree| tree.column.to_owned()));
    let options = table::Options {
        previous_widths: &list.viewport.columns.widths,
        skip: list.skipped_columns,
        hidden: &hidden,
        is_linked: table.is_linked,
    };
    let layout = table::draw_with(canvas, inner, &table.columns, &rows, options);
    canvas.geometry.viewport(id, list).columns = layout;
    let below = Rect { y: inner.y + head, height, ..inner };
    canvas.geometry.viewport(id, list).set_lines(below, lines.iter().map(Line::row));
    for (y, line) in (below.y..below.bottom()).zip(&lines) {
        let key = match line {
            Line::Row(at) => &list.keys[*at],
            Line::Continued(row, _) => {
                if at == Some(*row) && is_focused(model, id) {
                    canvas.highlight(Rect { y, height: 1, ..below });
                }
                continue;
            }
            Line::Heading(heading) => {
                canvas.text((inner.x + 1, y), inner.width.saturating_sub(2), strong(heading));
                continue;
            }
        };
        if list.marks_of(key).next().is_some() {
            canvas.text((inner.x, y), 1, crate::widgets::accent(symbol::MARK));
        }
        if let Some(folded) = list.folded.filter(|_| key == FOLD) {
            let text = fold_text(model, list, table, folded);
            canvas.text((inner.x + 1, y), inner.width.saturating_sub(2), dim(text));
        }
    }
    select(canvas, below, id, list, is_focused(model, id));
}

enum Line {
    Row(usize),
    /// A further line of the row's last cell.
    Continued(usize, Text),
    Heading(String),
}

impl Line {
    fn row(&self) -> usize {
        match self {
            Self::Row(at) | Self::Continued(at, _) => *at,
            Self::Heading(_) => NO_ROW,
        }
    }
}

fn is_in_own_order(model: &Model, list: &List) -> bool {
    list.sort.is_none() && list.filter.is_empty() && !model.problems_only
}

/// The lines from the row `first` on. They begin later if headings or long rows would push the selected row out.
fn lines(list: &List, table: &Table<'_>, first: usize, size: Size) -> Vec<Line> {
    let height = usize::from(size.height);
    let selected = list.position().unwrap_or(first).max(first);
    let mut lines = Vec::new();
    for first in first..=selected {
        lines = lines_from(list, table, first, size);
        let end = lines.iter().rposition(|line| line.row() == selected);
        if end.is_some_and(|end| end < height) {
            break;
        }
    }
    lines.truncate(height);
    lines.pop_if(|last| matches!(last, Line::Heading(_)));
    lines
}

/// The lines of the rows from `first` on, with a heading before each group. The last row may end below the area.
fn lines_from(list: &List, table: &Table<'_>, first: usize, size: Size) -> Vec<Line> {
    let mut lines = Vec::new();
    let mut group = None;
    for (at, key) in list.keys.iter().enumerate().skip(first) {
        if lines.len() >= usize::from(size.height) {
            break;
        }
        let own = table.group_of(key).filter(|_| list.sort.is_none() && size.height > 1);
        if own != group {
            lines.extend(own.clone().map(Line::Heading));
            group = own;
        }
        lines.push(Line::Row(at));
        if let Some(room) = room_of_last_cell(table, size.width)
            && let Some(last) = table.cells(key).last()
        {
            lines.extend(wrapped(last, room).into_iter().skip(1).map(|text| Line::Continued(at, text)));
        }
    }
    lines
}

/// The width at which the last cell is wrapped, in a table that does so.
fn room_of_last_cell(table: &Table<'_>, width: u16) -> Option<usize> {
    Some(width.saturating_sub(table.wraps_after? + 2).into())
}

fn cells(list: &List, table: &Table<'_>, tree: Option<&Tree<'_>>, line: &Line, width: u16) -> Vec<Text> {
    match line {
        Line::Heading(_) => Vec::new(),
        Line::Continued(_, text) => {
            let mut cells = vec![Text::default(); table.columns.len().saturating_sub(1)];
            cells.push(text.clone());
            cells
        }
        Line::Row(at) => {
            let mut cells = table.cells(&list.keys[*at]);
            if let (Some(room), Some(last)) = (room_of_last_cell(table, width), cells.last_mut()) {
                *last = wrapped(last, room).into_iter().next().unwrap_or_default();
            }
            if let (Some(branch), Some(first)) = (tree.and_then(|tree| branch(list, tree, *at)), cells.first_mut()) {
                *first = branch + std::mem::take(first);
            }
            cells
        }
    }
}

/// The branch before a row that belongs to a group.
fn branch(list: &List, tree: &Tree<'_>, at: usize) -> Option<Text> {
    let parent_of = |at: usize| (tree.parent)(list.keys.get(at)?);
    let parent = parent_of(at)?;
    Some(line(if parent_of(at + 1) == Some(parent) { symbol::BRANCH } else { symbol::LAST_BRANCH }))
}

/// Describes the folded rows: `12 ended tasks (latest 12:04:11): enter shows them`.
fn fold_text(model: &Model, list: &List, table: &Table<'_>, folded: Folded) -> String {
    let Fold { noun, is_past } = table.fold;
    // Only what has ended is missing in the list, not what runs well.
    let nothing = if is_past && list.keys.first().is_some_and(|key| key == FOLD) { table.empty } else { "" };
    let spacing = if nothing.is_empty() { "" } else { "; " };
    let count = format::count(folded.count, noun);
    let since = match folded.newest_ms {
        0 => String::new(),
        at_ms if folded.count == 1 => format!(" ({})", time::clock_or_day(model.now_ms, at_ms)),
        at_ms => format!(" (latest {})", time::clock_or_day(model.now_ms, at_ms)),
    };
    let verb = if list.unfolded { "hides" } else { "shows" };
    let pronoun = if folded.count == 1 { "it" } else { "them" };
    format!("{nothing}{spacing}{count}{since}: enter {verb} {pronoun}")
}

/// Draws the first rows of a table that takes no keys, as far as they fit into half of the area. Returns the area
/// below.
pub fn draw_static(canvas: &mut Canvas<'_>, area: Rect, title: &str, note: Text, table: &Table<'_>) -> Rect {
    let half = Rect { height: (area.height / 2).max(8).min(area.height), ..area };
    match draw_filling(canvas, half, title, note, table) {
        0 => below(area, area.height),
        used => below(area, used + 1),
    }
}

/// The same as far as they fit into the whole area. Returns the number of lines.
pub fn draw_filling(canvas: &mut Canvas<'_>, area: Rect, title: &str, note: Text, table: &Table<'_>) -> u16 {
    let rows = table.rows().into_iter().filter(|row| !row.is_old);
    let keys: Vec<String> = rows.map(|row| row.key.into_owned()).collect();
    draw_rows(canvas, area, title, note, table, &keys)
}

/// The same for some rows of the table.
pub fn draw_rows(
    canvas: &mut Canvas<'_>,
    area: Rect,
    title: &str,
    note: Text,
    table: &Table<'_>,
    rows: &[String],
) -> u16 {
    let headed = u16::from(table.is_headed() && !rows.is_empty());
    // A title or headings without a row would say nothing.
    if area.height < 2 + headed {
        return 0;
    }
    let height = to_u16(rows.len().max(1)).saturating_add(1 + headed).min(area.height);
    let inner = canvas.section(Rect { height, ..area }, title, note, false);
    if rows.is_empty() {
        canvas.lines(inner, [hint(table.empty)]);
    } else {
        let shown = usize::from(inner.height.saturating_sub(headed));
        let cells: Vec<Vec<Text>> = rows.iter().take(shown).map(|key| table.cells(key)).collect();
        table::draw(canvas, inner, &table.columns, &cells);
    }
    height
}

/// Highlights the selected row, if it is visible.
pub fn select(canvas: &mut Canvas<'_>, area: Rect, id: ListId, list: &List, focused: bool) {
    let viewport = canvas.geometry.viewport(id, list);
    let Some(line) = list.position().filter(|_| focused).and_then(|at| viewport.line_of(at)) else { return };
    let y = area.y.saturating_add(to_u16(line));
    canvas.select(Rect { y, height: 1, ..area });
}

/// Draws the only list of a screen, and its remarks below it.
pub fn draw_alone(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let id = model.focused();
    let Some(remarks) = lists::of(id).remarks else { return draw(canvas, area, model, id, "", Text::default()) };
    let remarks = remarks(model, area.width.saturating_sub(2).into());
    let height = height(model, id).saturating_add(3).min(area.height.saturating_sub(to_u16(remarks.len())));
    draw(canvas, Rect { height, ..area }, model, id, "", Text::default());
    let rest = canvas.unused(area);
    canvas.lines(below(rest, u16::from(rest.height > to_u16(remarks.len()))), remarks);
}
