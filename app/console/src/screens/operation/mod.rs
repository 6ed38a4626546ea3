//! Draws the page of a change: its form, plan and command line.

mod choice;
mod plan;
mod routes;
mod versions;

use ratatui::layout::Rect;
use wardroom_api::v1::{self, PlanAction, Secret};
use wardroom_commands::advice::Advice;

use self::choice::{Options, Room};
use super::{Canvas, map};
use crate::effect::PathInfo;
use crate::keymap::{self, Action};
use crate::model::{Model, OperationPage};
use crate::operations::ShownPlan;
use crate::operations::form::{Field, Input, PathUse};
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, accent, bad, below, dim, good, key, plain, strong, styled, to_u16, wrap};

/// The rows that the options of a choice leave to the plan, if it has the focus and if not.
const PLAN_ROWS_WHILE_CHOOSING: u16 = 8;
const PLAN_ROWS: u16 = 18;
/// The most command lines that are shown for a change to several objects.
const SHELL_LINES: usize = 3;
/// On a lower page, the plan needs the room of all command lines but one.
const ROOMY: u16 = 30;
/// The most and the fewest lines of details below a plan that is too long, until it is scrolled.
const DETAILS_SHOWN: usize = 10;
const DETAILS_MIN: usize = 4;
/// The least width of the field for the name that confirms a change.
const NAME_FIELD: u16 = 20;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, page: &OperationPage) {
    let title = match &page.overview {
        Some(overview) if page.operation.is_ok() => overview.title.clone(),
        _ => page.page.title(),
    };
    let is_final = page.needs_name() && page.plan.as_ref().is_some_and(|shown| destroys(&shown.plan.effects));
    let mut note = if is_final { bad("cannot be undone") } else { Text::default() };
    if let Some(context) = &model.options.context {
        let gap = if is_final { "   " } else { "" };
        note = note + styled(format!("{gap}on {context}"), model.options.colour.unwrap_or(Tone::Warning));
    }
    let inner = canvas.section(area, title, note, true);
    let width = usize::from(inner.width.saturating_sub(2));
    let shell = shell(page, &model.options.advice, width, if area.height < ROOMY { 1 } else { SHELL_LINES });
    let asks_for_name = page.needs_name() && !page.is_refused();
    let name = page.plan.as_ref().map(ShownPlan::name).filter(|name| asks_for_name && !name.is_empty());
    let prompt = name.map(|name| wrap(&format!("Type {name} to confirm"), width)).unwrap_or_default();
    let prompt_height =
        if prompt.is_empty() { 0 } else { to_u16(prompt.len()) + 1 + u16::from(!fits_beside(&prompt, width)) };
    let shell_height = to_u16(shell.len()) + 1 + prompt_height;
    let plan_bottom = inner.bottom().saturating_sub(shell_height);
    let y = fields(canvas, inner, plan_bottom, model, page);
    // The plan gets the rows that the form leaves, and scrolls.
    let room = plan_bottom.saturating_sub(y);
    let spacing = u16::from(room > 5);
    let middle = below(inner, y + spacing - inner.y);
    let height = middle.height.saturating_sub(shell_height + spacing).max(2).min(middle.height);
    let plan_end = what_happens(canvas, Rect { height, ..middle }, page);
    let mut end = below(inner, plan_end + spacing - inner.y);
    if !prompt.is_empty() {
        confirmation(canvas, end, page, &prompt);
        end = below(end, prompt_height);
    }
    canvas.lines(end, shell);
    if let Some(secret) = changed_secret(model, page) {
        map::draw_in_spare_room(canvas, area, model, secret);
    }
}

/// The secret that the page revokes or rotates, if that is only one.
fn changed_secret<'a>(model: &'a Model, page: &OperationPage) -> Option<&'a Secret> {
    let plan = &page.plan.as_ref()?.plan;
    let rotated = plan.rotated.as_ref().map_or(&[][..], |rotated| &rotated.secrets);
    match (plan.revoked.as_slice(), rotated) {
        ([revoked], []) => model.cluster.secrets.get(&revoked.secret_id),
        ([], [id]) => model.cluster.secrets.get(id),
        _ => None,
    }
}

fn destroys(plan: &v1::Plan) -> bool {
    plan.steps.iter().any(|step| matches!(step.action(), PlanAction::Destroy | PlanAction::WriteOff))
}

/// Draws the plan with its verdict, which is never scrolled away. Returns the row below it.
fn what_happens(canvas: &mut Canvas<'_>, area: Rect, page: &OperationPage) -> u16 {
    // Without a form, the plan is all that the page shows, so it needs no title. Its verdict then stands below it.
    // A revocation has headings of its own.
    let revokes = page.plan.as_ref().is_some_and(|shown| !shown.plan.revoked.is_empty());
    let has_title = !page.page.form.fields.is_empty() && !revokes;
    let frame = if has_title || revokes || area.height < 6 { 1 } else { 2 };
    let mut room = usize::from(area.height.saturating_sub(frame));
    // The last line of a revocation is needed only to say that there is more.
    let height = if revokes { area.height.into() } else { room };
    let width = usize::from(area.width.saturating_sub(2));
    let mut layout = plan::what_happens(page, width, height);
    if height > room && !layout.details.is_empty() {
        layout = plan::what_happens(page, width, room);
    }
    let plan::Layout { verdict, mut lines, details } = layout;
    let essential = lines.len();
    lines.extend(details);
    if lines.len() <= height {
        room = height;
    }
    // Hundreds of names would push the verdict far away from the steps.
    if page.top == 0 && lines.len() > room {
        // Their title would stand over almost nothing.
        let details = if room < essential + DETAILS_MIN { 0 } else { DETAILS_SHOWN };
        room = room.min(essential + details);
    }
    let shown = lines.len().min(room);
    let last_top = lines.len() - shown;
    let top = page.top.min(last_top);
    canvas.geometry.plan_last_top = Some(last_top);
    let more = match last_top - top {
        0 => Text::default(),
        _ if top == 0 && essential <= shown => dim("   pgdn: the details"),
        hidden => dim(format!("   {hidden} more: pgdn")),
    };
    let note = verdict + more;
    let frame = if has_title || note.width() > 0 { frame } else { 0 };
    let area = Rect { height: (to_u16(shown) + frame).min(area.height), ..area };
    let text = if has_title {
        canvas.section(area, plan::TITLE, note, false)
    } else {
        canvas.lines(below(area, area.height.saturating_sub(1)), [note]);
        area
    };
    canvas.lines(text, lines.into_iter().skip(top).take(shown));
    area.bottom()
}

/// Returns the command lines, and the input that they need.
fn shell(page: &OperationPage, advice: &Advice, width: usize, most: usize) -> Vec<Text> {
    let lines = page.page.shell_lines();
    if !page.has_command_line() {
        return Vec::new();
    }
    let more = lines.len().saturating_sub(most);
    let more = (more > 0).then(|| dim(format!("  and {more} more")));
    let shown = lines.take(most).flat_map(|line| continued(&advice.complete(&line), width.saturating_sub(4)));
    shown.chain(more).collect()
}

/// Breaks a command line as a shell continues it. A word that is wider than a line goes on in the first column.
fn continued(command: &str, width: usize) -> Vec<Text> {
    let mut lines = Vec::new();
    let wrapped = wrap(command, width);
    for (at, words) in wrapped.iter().enumerate() {
        let mut start = if at == 0 { "$ " } else { "  " };
        let characters: Vec<char> = words.chars().collect();
        let mut pieces = characters.chunks(width.max(1)).peekable();
        while let Some(piece) = pieces.next() {
            let end = match pieces.peek() {
                Some(_) => "\\",
                None if at + 1 < wrapped.len() => " \\",
                None => "",
            };
            lines.push(dim(format!("{}{}{end}", std::mem::take(&mut start), String::from_iter(piece))));
        }
    }
    lines
}

/// Draws the form, which shares the rows above `plan_bottom` with the plan. Returns the row below it.
fn fields(canvas: &mut Canvas<'_>, area: Rect, plan_bottom: u16, model: &Model, page: &OperationPage) -> u16 {
    let form = &page.page.form;
    let visible = form.visible();
    let labels = visible.iter().map(|at| form.fields[*at].label.len()).max().unwrap_or(0).max(8);
    let x = area.x + 1 + to_u16(labels) + 3;
    let width = area.right().saturating_sub(x + 1);
    let mut y = area.y;
    for (place, at) in visible.iter().enumerate() {
        if y >= area.bottom() {
            return y;
        }
        let field = &form.fields[*at];
        let focused = form.focus == place;
        canvas.text((area.x + 1, y), width, if focused { strong(field.label) } else { plain(field.label) });
        let plan_rows = if focused { PLAN_ROWS_WHILE_CHOOSING } else { PLAN_ROWS };
        let spare = plan_bottom.saturating_sub(y + to_u16(visible.len() - place - 1) + plan_rows);
        let rows = match &field.input {
            Input::Choice { options, chosen } => {
                let options = Options { field, names: options, chosen: *chosen, is_focused: focused };
                options.rows(Room { width: width.into(), rows: spare.into() })
            }
            _ => vec![hint(model, page, field, focused)],
        };
        if focused {
            let row = match field.input {
                Input::Choice { chosen, .. } if rows.len() > 1 => to_u16(chosen),
                _ => 0,
            };
            canvas.select(Rect { y: y + row, height: 1, ..area });
        }
        for row in rows {
            input(canvas, (x, y), width, field, row, focused);
            y += 1;
        }
    }
    if let Some((level, text)) = &page.note {
        y = canvas.paragraph(below(area, y - area.y), text, level.tone()).y;
    } else if let Some(offer) = offer_to_run(model, page).filter(|_| y < area.bottom()) {
        canvas.text((area.x + 1, y), width, offer);
        canvas.select(Rect { y, height: 1, ..area });
        y += 1;
    }
    y
}

/// Whether the field for the name has room on the last line of its prompt.
fn fits_beside(prompt: &[String], width: usize) -> bool {
    matches!(prompt, [only] if plain(only).width() * 2 <= width)
}

/// Draws the field for the name that confirms the change. The name is never cut, because the user has to type it.
fn confirmation(canvas: &mut Canvas<'_>, area: Rect, page: &OperationPage, prompt: &[String]) {
    canvas.lines(area, prompt.iter().map(strong));
    let is_beside = fits_beside(prompt, usize::from(area.width.saturating_sub(2)));
    let (x, y) = if is_beside {
        (area.x + 3 + to_u16(plain(&prompt[0]).width()), area.y)
    } else {
        (area.x + 1, area.y + to_u16(prompt.len()))
    };
    if y >= area.bottom() {
        return;
    }
    let focused = page.name_to_confirm().is_some();
    let width = area.right().saturating_sub(x + 1);
    if focused {
        let name = page.name_to_confirm().unwrap_or_default();
        let wanted = to_u16(name.len().max(page.confirmation.text().len()) + 2).max(NAME_FIELD);
        canvas.select(Rect { x, y, width: wanted.min(width), height: 1 });
    }
    canvas.input((x, y), width, &page.confirmation, focused);
    let name = page.plan.as_ref().map_or("", ShownPlan::name);
    let typed = page.confirmation.text().trim();
    if !name.starts_with(typed) {
        let behind = to_u16(name.len().max(page.confirmation.text().len()) + 2).max(NAME_FIELD) + 1;
        canvas.text((x + behind.min(width), y), width.saturating_sub(behind), bad(format!("{} no match", symbol::BAD)));
    }
}

/// The row that has the focus after the last field, so that the user sees where it has gone.
fn offer_to_run(model: &Model, page: &OperationPage) -> Option<Text> {
    let form = &page.page.form;
    if form.fields.is_empty() || form.focus < form.visible().len() || page.needs_name() {
        return None;
    }
    let (pressed, _, label) = keymap::bar(model).into_iter().find(|(_, action, _)| *action == Action::Run)?;
    Some(key(pressed.name()) + strong(format!(" {label}")))
}

/// The text beside a field: what it contains, without showing a value, or else how to fill it.
fn hint(model: &Model, page: &OperationPage, field: &Field, focused: bool) -> Text {
    let found = match &field.input {
        Input::Hidden(secret) if !secret.is_empty() => {
            // While the user types, a secret part may still look like the public one.
            let public_part = field.public_part().filter(|_| !focused).map(|part| format!("{part}  "));
            return plain(public_part.unwrap_or_default()) + plain(secret.shown(model.now_ms));
        }
        Input::Hidden(_) if field.hint.is_empty() => return dim("(typed or pasted, never shown)"),
        Input::Hidden(_) => return dim(format!("({})", field.hint)),
        Input::Line(line) if field.path.is_some() && !line.text().is_empty() => page.found_at(line.text().trim()),
        _ => None,
    };
    match found {
        Some(PathInfo { file: Ok(_), .. }) if field.path == Some(PathUse::New) => {
            bad(symbol::BAD) + plain(" already exists")
        }
        Some(PathInfo { file: Ok(description), .. }) => good(symbol::GOOD) + plain(format!(" {description}")),
        Some(PathInfo { names, .. }) if !names.is_empty() => key("tab") + dim(format!(" {}", names.join("  "))),
        // Beside what the user has typed, an example would look like a part of it.
        _ if field.is_edited && matches!(&field.input, Input::Line(line) if !line.text().is_empty()) => Text::default(),
        _ => dim(&field.hint),
    }
}

/// Draws one row of a field. `text` stands beside typed input, and in place of any other.
fn input(canvas: &mut Canvas<'_>, (x, y): (u16, u16), width: u16, field: &Field, text: Text, focused: bool) {
    match &field.input {
        Input::Line(line) | Input::Number(line) => {
            let room = if field.hint.is_empty() { width } else { width * 2 / 3 };
            let end = canvas.input((x, y), room, line, focused);
            canvas.text((end + 2, y), (x + width).saturating_sub(end + 2), text);
        }
        Input::Switch(on) => {
            let mark = if *on { accent("[x] ") } else { dim("[ ] ") };
            canvas.text((x, y), width, mark + plain(&field.hint));
        }
        Input::Hidden(_) | Input::Choice { .. } => {
            canvas.text((x, y), width, text);
        }
    }
}
