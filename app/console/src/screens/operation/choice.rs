//! Draws a field in which the user chooses: a few options side by side, and objects as a filtered list.

use ratatui::layout::Rect;
use wardroom_view::format;

use super::form::{draw_text, tint_field};
use crate::operations::form::{Field, Options};
use crate::screens::Canvas;
use crate::screens::parts::layout::{COLUMN_GAP, line_at};
use crate::theme::symbol;
use crate::widgets::{SafeText, Text, dim, good, heading, key, plain, to_u16, warning};

/// Returns the number of lines used.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, field: &Field, options: &Options, is_focused: bool) -> u16 {
    if options.is_list() && is_focused {
        return draw_list(canvas, area, options);
    }
    if options.has_no_match() {
        canvas.text((area.x, area.y), area.width, warning("no such option"));
        return 1;
    }
    if !options.is_list() {
        return draw_side_by_side(canvas, area, options, is_focused);
    }
    let names = options.chosen_labels();
    let list = names.join(", ");
    let content = match names.len() {
        0 => dim("none"),
        count @ 2.. if list.len() + usize::from(COLUMN_GAP) >= area.width.into() => plain(format!("{count} chosen")),
        _ => plain(list),
    };
    draw_text(canvas, area, content, dim(&field.hint), false);
    1
}

fn draw_side_by_side(canvas: &mut Canvas<'_>, area: Rect, options: &Options, is_focused: bool) -> u16 {
    let (mut x, mut y) = (area.x, area.y);
    for (index, item) in options.items.iter().enumerate() {
        let text = if options.is_chosen(index) {
            key(format!(" {} {} ", symbol::GOOD, item.label))
        } else {
            dim(format!(" {} {} ", symbol::WAITING, item.label))
        };
        if x > area.x && to_u16(text.width()) > area.right() - x {
            (x, y) = (area.x, y + 1);
        }
        let end = canvas.text((x, y), area.right() - x, text);
        if options.is_chosen(index) && is_focused {
            tint_field(canvas, Rect::new(x, y, end - x, 1), is_focused);
            canvas.cursor = Some((x, y).into());
        }
        x = end;
    }
    let keys = key(format!("  {} {}", symbol::LEFT, symbol::RIGHT));
    if is_focused && options.items.len() > 1 && to_u16(keys.width()) <= area.right() - x {
        canvas.text((x, y), area.right() - x, keys);
    }
    y + 1 - area.y
}

/// Draws the filter, and below it the matching items around the highlighted one.
fn draw_list(canvas: &mut Canvas<'_>, area: Rect, options: &Options) -> u16 {
    let total = format::number(options.items.len());
    let mut note = if options.has_no_match() {
        warning("no match")
    } else if options.is_filtered() {
        dim(format!("{} of {total} match", format::number(options.matches.len())))
    } else {
        dim(format!("{total} in all"))
    };
    match options.ticked.as_ref().map(std::collections::BTreeSet::len) {
        None => {}
        Some(0) => note = note + dim(", ") + key("space") + dim(" marks several"),
        Some(count) => note = note + dim(", ") + plain(format!("{count} chosen")),
    }
    let filter = if options.is_filtered() { plain(&options.filter) } else { dim("type to filter") };
    draw_text(canvas, area, filter, note, true);

    let height = usize::from(area.height - 1);
    let rows = visible_rows(options, height);
    let names =
        rows.iter().filter_map(|row| if let Row::Item(index) = row { Some(name(options, *index)) } else { None });
    let name_width = names.map(str::len).max().unwrap_or(0).min(usize::from(area.width) * 2 / 3);
    for (y, row) in (area.y + 1..).zip(&rows) {
        let text = match *row {
            Row::Stack(stack) => heading(stack),
            Row::More(count) => dim(format!("  {} more", format::number(count))),
            Row::Item(index) => item_text(options, index, name_width),
        };
        canvas.text((area.x, y), area.width, text);
        if *row == Row::Item(options.cursor) && !options.has_no_match() {
            canvas.text((area.x, y), 1, key(symbol::INTO));
            canvas.highlight(line_at(area, y));
        }
    }
    1 + to_u16(rows.len())
}

#[derive(PartialEq, Eq)]
enum Row<'a> {
    Stack(&'a str),
    Item(usize),
    More(usize),
}

/// Returns at most `height` rows, scrolled no further than the highlighted item and the next one require.
fn visible_rows(options: &Options, height: usize) -> Vec<Row<'_>> {
    let matches = &options.matches;
    let position = matches.binary_search(&options.cursor).unwrap_or(0);
    let last_needed = matches.get(position + usize::from(height > 2)).or(matches.last());
    let mut rows = Vec::new();
    for first in position.saturating_sub(height)..=position {
        rows.clear();
        let mut stack = None;
        for &index in matches.iter().skip(first).take(height + 1) {
            let item_stack = options.items[index].stack.as_deref();
            if item_stack != stack && height > 2 {
                rows.extend(item_stack.map(Row::Stack));
            }
            stack = item_stack;
            rows.push(Row::Item(index));
        }
        if rows.len() > height {
            rows.truncate(height.saturating_sub(1).max(1).min(height));
            rows.pop_if(|last| matches!(last, Row::Stack(_)));
            let shown = rows.iter().filter(|row| matches!(row, Row::Item(_))).count();
            rows.extend((rows.len() < height).then_some(Row::More(matches.len() - first - shown)));
        }
        if last_needed.is_none_or(|index| rows.contains(&Row::Item(*index))) {
            break;
        }
    }
    rows
}

fn name(options: &Options, index: usize) -> &str {
    let item = &options.items[index];
    format::strip_stack_prefix(item.stack.as_deref(), &item.label)
}

fn item_text(options: &Options, index: usize, name_width: usize) -> Text {
    let mark = match (options.ticked.is_some(), options.is_chosen(index)) {
        (true, true) => key("[x]"),
        (true, false) if options.items[index].is_granted => good(format!(" {} ", symbol::GOOD)),
        (true, false) => dim("[ ]"),
        (false, true) => key(symbol::GOOD),
        (false, false) => dim(symbol::WAITING),
    };
    let name = plain(SafeText::new(name(options, index)).cut_middle(name_width)).highlight_matches(&options.filter);
    plain("  ") + mark + plain(" ") + name.padded(name_width) + dim(format!("  {}", options.items[index].note))
}
