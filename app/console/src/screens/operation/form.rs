//! Draws the form of an operation: its fields, one line for the rare ones, and the key that runs it.

use ratatui::layout::Rect;

use super::{choice, creation};
use crate::effect::PathInfo;
use crate::input::LineInput;
use crate::keymap::{self, Action};
use crate::model::{Model, OperationPage};
use crate::operations::form::{Field, Input, PathUse};
use crate::screens::Canvas;
use crate::screens::parts::layout::{COLUMN_GAP, MARGIN, blank_line_if, from_line, width_from};
use crate::screens::parts::text::join_texts;
use crate::theme::{Tint, Tone, symbol};
use crate::widgets::{Text, bad, dim, good, key, plain, strong, styled, to_u16};

const MIN_LABEL_WIDTH: usize = 8;
/// The usual widths of a field for text and for a number. A field grows with its content.
pub const TEXT_WIDTH: u16 = 30;
const NUMBER_WIDTH: u16 = 8;
/// A field shrinks to this width to leave room for its hint.
const MIN_TEXT_WIDTH: u16 = 14;
/// The width that a field needs in addition to its content: both edges and the cursor.
pub const FIELD_PADDING: u16 = 3;
/// An open list leaves at least this many lines for the plan.
const PLAN_HEIGHT_WHILE_CHOOSING: u16 = 9;
/// With this many lines, blank lines separate the groups of fields. The short plan of a new secret allows that sooner.
const MIN_HEIGHT_FOR_GAPS: u16 = 30;
const MIN_CREATION_HEIGHT_FOR_GAPS: u16 = 18;

/// Draws the form, which shares the lines above `plan_bottom` with the plan. Returns the first line below the form.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, plan_bottom: u16, model: &Model, page: &OperationPage) -> u16 {
    let form = &page.page.form;
    let is_unfolded = form.focused_field().is_some_and(|field| field.is_rare);
    let fields = form.visible_indexes().into_iter().map(|index| &form.fields[index]).enumerate();
    let label_width = fields.clone().map(|(_, field)| field.label.len()).max().unwrap_or(0).max(MIN_LABEL_WIDTH);
    let (folded, fields): (Vec<_>, Vec<_>) = fields.partition(|(_, field)| field.is_rare && !is_unfolded);
    let plan_height = PLAN_HEIGHT_WHILE_CHOOSING.max(area.height / 3).min(area.height / 2);
    let creates_secret = creation::name_field(page).is_some();
    let has_gaps = area.height >= if creates_secret { MIN_CREATION_HEIGHT_FOR_GAPS } else { MIN_HEIGHT_FOR_GAPS };
    let label_x = area.x + MARGIN;
    let input_x = label_x + to_u16(label_width) + COLUMN_GAP;

    let mut y = area.y;
    for (row, (position, field)) in fields.iter().enumerate() {
        y += blank_line_if(has_gaps && (row == 0 || field.options().is_some()));
        if y >= area.bottom() {
            return y;
        }
        let is_focused = form.focus == *position;
        canvas.text((label_x, y), input_x - label_x, if is_focused { key(field.label) } else { plain(field.label) });
        let later_lines = to_u16(fields.len() - row - 1 + folded.len().min(1)) + plan_height;
        let height = plan_bottom.saturating_sub(y + later_lines).max(2).min(area.bottom() - y);
        let input_area = Rect { x: input_x, y, width: width_from(area, input_x), height };
        y += draw_input(canvas, input_area, model, page, field, is_focused);
    }
    y += blank_line_if(has_gaps && creates_secret && !folded.is_empty());
    if !folded.is_empty() && y < area.bottom() {
        let summary = join_texts(folded.iter().map(|(_, field)| summary(field)), ", ");
        canvas.text(
            (label_x, y),
            width_from(area, label_x),
            dim(format!("{} more: ", symbol::INTO)) + summary.dimmed(),
        );
        y += 1;
    }

    if let Some((level, text)) = &page.note {
        y = canvas.paragraph(from_line(area, y), text, level.tone()).y;
    } else if let Some(button) = run_button(model, page)
        && y < area.bottom()
    {
        let end = canvas.chip((input_x, y), width_from(area, input_x), button, Tint::Accent);
        canvas.select(Rect::new(input_x, y, end - input_x, 1));
        y += 1;
    }
    y
}

/// The label of a folded field, and its value if it has one.
fn summary(field: &Field) -> Text {
    let value = match &field.input {
        Input::Line(line) | Input::Number(line) => line.text().trim().to_owned(),
        Input::Choice(options) => options.chosen_labels().join(" "),
        Input::Switch(_) | Input::Hidden(_) => String::new(),
    };
    plain(if value.is_empty() { field.label.to_owned() } else { format!("{}: {value}", field.label) })
}

/// Draws what follows the label of a field. Returns the number of lines used.
fn draw_input(
    canvas: &mut Canvas<'_>,
    area: Rect,
    model: &Model,
    page: &OperationPage,
    field: &Field,
    is_focused: bool,
) -> u16 {
    match &field.input {
        Input::Line(input) => {
            // The hint is often an example. Next to what the user has typed, it would look like a part of the input.
            let hint = if field.is_edited && !input.text().is_empty() { "" } else { &field.hint };
            let hint = path_hint(page, field, input.text().trim()).unwrap_or_else(|| dim(hint));
            draw_line(canvas, area, TEXT_WIDTH, input, hint, is_focused);
        }
        Input::Number(input) => draw_line(canvas, area, NUMBER_WIDTH, input, dim(&field.hint), is_focused),
        Input::Hidden(secret) => {
            // Show a harmless part only after the user has left the field, because in incomplete input, a secret part
            // could be mistaken for it.
            let public_part = field.public_part().filter(|_| !is_focused).map(|part| format!("{part}  "));
            let content = if !secret.is_empty() {
                plain(public_part.unwrap_or_default() + &secret.placeholder_text(model.now_ms))
            } else if field.hint.is_empty() {
                dim("type or paste; never shown")
            } else {
                dim(&field.hint)
            };
            // Typing on the choice above goes into this field too.
            let form = &page.page.form;
            draw_text(canvas, area, content, Text::default(), is_focused || form.awaits_value_below());
        }
        Input::Switch(is_on) => {
            let checkbox = if *is_on { key("[x]") } else { dim("[ ]") };
            tint_field(canvas, Rect { width: to_u16(checkbox.width()).min(area.width), height: 1, ..area }, is_focused);
            canvas.text((area.x, area.y), area.width, checkbox + plain(format!(" {}", field.hint)));
            if is_focused {
                canvas.cursor = Some((area.x + 1, area.y).into());
            }
        }
        Input::Choice(options) => return choice::draw(canvas, area, field, options, is_focused),
    }
    1
}

/// Draws a field with editable text, and `hint` beside it.
pub fn draw_line(canvas: &mut Canvas<'_>, area: Rect, width: u16, input: &LineInput, hint: Text, is_focused: bool) {
    let inner = draw_frame(canvas, area, width, plain(input.text()).width(), hint, is_focused);
    canvas.input((inner.x, inner.y), inner.width, input, is_focused);
}

/// Draws a field with text that has no cursor of its own, and `hint` beside it.
pub fn draw_text(canvas: &mut Canvas<'_>, area: Rect, content: Text, hint: Text, is_focused: bool) {
    let inner = draw_frame(canvas, area, TEXT_WIDTH, content.width(), hint, is_focused);
    let is_placeholder = content.0.iter().all(|(_, tone)| *tone == Tone::Dim);
    let end = canvas.text((inner.x, inner.y), inner.width, content);
    if is_focused {
        canvas.cursor = Some((if is_placeholder { inner.x } else { end }, inner.y).into());
    }
}

/// Draws the edges and the background of a field, and its hint. Returns the area for its content.
fn draw_frame(
    canvas: &mut Canvas<'_>,
    area: Rect,
    width: u16,
    content_width: usize,
    hint: Text,
    is_focused: bool,
) -> Rect {
    let width_beside_hint = area.width.saturating_sub(to_u16(hint.width()).saturating_add(COLUMN_GAP));
    let width = width.min(width_beside_hint.max(MIN_TEXT_WIDTH));
    let width = width.max(to_u16(content_width).saturating_add(FIELD_PADDING)).min(area.width);
    let frame = Rect { width, height: 1, ..area };
    tint_field(canvas, frame, is_focused);
    let inner = Rect { x: frame.x + 1, width: width.saturating_sub(2), ..frame };
    for (x, edge) in [frame.x, inner.right()].into_iter().zip(symbol::FIELD_EDGES) {
        canvas.text((x, area.y), 1, styled(edge, if is_focused { Tone::Accent } else { Tone::Line }));
    }
    let hint_x = frame.right() + COLUMN_GAP;
    canvas.text((hint_x, area.y), area.right().saturating_sub(hint_x), hint);
    inner
}

pub fn tint_field(canvas: &mut Canvas<'_>, area: Rect, is_focused: bool) {
    canvas.tint(area, if is_focused { Tint::Accent } else { Tint::Field });
}

/// Returns the row that offers to run the operation. It is shown only once the user has moved past the form's last
/// field, so that the focus has somewhere visible to be.
fn run_button(model: &Model, page: &OperationPage) -> Option<Text> {
    let form = &page.page.form;
    if form.fields.is_empty() || form.focus < form.visible_indexes().len() || page.needs_name_confirmation() {
        return None;
    }
    let (run_key, _, label) =
        keymap::key_bar_entries(model).into_iter().find(|(_, binding, _)| binding.action == Action::Run)?;
    Some(key(run_key.name()) + strong(format!(" {label}")))
}

/// Describes the file at the path that the user has typed, or lists the completions of that path. `None` if the field
/// does not take a path, or if nothing is known about it.
fn path_hint(page: &OperationPage, field: &Field, path: &str) -> Option<Text> {
    let must_be_new = *field.path.as_ref()? == PathUse::New;
    let PathInfo { file: existing_file, names: completions } = page.path_info(path)?;
    match existing_file {
        Ok(_) if must_be_new => Some(bad(symbol::BAD) + plain(" already exists")),
        Ok(description) => Some(good(symbol::GOOD) + plain(format!(" {description}"))),
        Err(_) if completions.is_empty() => None,
        Err(_) => Some(key("tab") + dim(format!(" {}", completions.join("  ")))),
    }
}
