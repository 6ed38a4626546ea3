//! Draws the page of a change: its form, plan and command line.

use ratatui::layout::Rect;
use wardroom_api::v1::{CheckLevel, PlanAction};
use wardroom_view::plan_text::PlanLine;

use super::Canvas;
use crate::effect::PathFacts;
use crate::keymap::{self, Action};
use crate::model::size::WIDE;
use crate::model::{Model, OperationPage};
use crate::operations::ConsoleChange;
use crate::operations::form::{Field, Input, PathUse};
use crate::theme::{Tone, sign};
use crate::widgets::{Text, accent, bad, below, dim, extent, good, key, plain, strong, toned, warning, wrap};

const TITLE: &str = "What will happen";
const TYPE_A_NAME: &str = "; or type a name   ";
/// The widest column for the subject of a step.
const SUBJECT: usize = 26;
/// The most options that are shown behind the chosen one.
const OTHER_OPTIONS: usize = 6;
/// The most command lines that are shown for a change to several objects.
const SHELL_LINES: usize = 3;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, page: &OperationPage) {
    let area = Rect { width: area.width.min(WIDE), ..area };
    let title = match &page.operation {
        Ok(operation) if !page.runs_command() => operation.title.clone(),
        _ => page.page.title().to_owned(),
    };
    let colour = model.options.colour.unwrap_or(Tone::Warning);
    let context =
        model.options.context.as_ref().map_or_else(Text::default, |context| toned(format!("on {context}"), colour));
    let inner = canvas.section(area, title, context, true);
    let width = usize::from(inner.width.saturating_sub(2));
    let shell = shell(page, width);
    let visible = page.page.form.visible();
    let fields = extent(visible.len());
    let shell_height = extent(shell.len()) + 2;
    let y = self::fields(canvas, inner, model, page, &visible);
    // The form has a fixed height. The plan gets the remaining rows, and scrolls.
    let room = inner.height.saturating_sub(fields).saturating_sub(shell_height);
    let spacing = u16::from(room > 5);
    let middle = below(inner, y + spacing - inner.y);
    let (verdict, lines) = what_happens(page, width);
    let wanted = extent(lines.len()).saturating_add(1);
    let height = wanted.min(middle.height.saturating_sub(shell_height + spacing)).max(2).min(middle.height);
    let shown = usize::from(height.saturating_sub(1));
    let top = page.top.min(lines.len().saturating_sub(shown));
    canvas.geometry.plan_last_top = Some(lines.len().saturating_sub(shown));
    let more = lines.len().saturating_sub(top + shown);
    let more = if more > 0 { dim(format!("   {more} more: pgdn")) } else { Text::default() };
    // The verdict stands beside the title, where it is never scrolled away.
    let note = verdict + more;
    let middle = Rect { height, ..middle };
    let text = canvas.section(middle, TITLE, note, false);
    canvas.lines(text, lines.into_iter().skip(top));
    let end = below(inner, middle.bottom() + spacing - inner.y);
    if end.height < 2 || !page.has_command_line() {
        return;
    }
    let text = canvas.section(end, "The same from a shell", Text::default(), false);
    canvas.lines(text, shell);
}

/// Returns the command lines, and the input that they need.
fn shell(page: &OperationPage, width: usize) -> Vec<Text> {
    let lines = page.page.shell_lines();
    if !page.has_command_line() {
        return Vec::new();
    }
    let more = lines.len().saturating_sub(SHELL_LINES);
    let more = (more > 0).then(|| dim(format!("  and {more} more")));
    let shown = lines.take(SHELL_LINES).flat_map(|line| {
        let lines = wrap(&line, width.saturating_sub(4));
        let last = lines.len().saturating_sub(1);
        let shown = move |(at, line): (usize, String)| {
            let mark = if at == 0 { dim("$ ") } else { plain("  ") };
            mark + plain(if at < last { format!("{line} \\") } else { line })
        };
        lines.into_iter().enumerate().map(shown)
    });
    shown.chain(more).collect()
}

/// Draws the form. Returns the row below it.
fn fields(canvas: &mut Canvas<'_>, area: Rect, model: &Model, page: &OperationPage, visible: &[usize]) -> u16 {
    let form = &page.page.form;
    let labels = visible.iter().map(|at| form.fields[*at].label.len()).max().unwrap_or(0).max(8);
    let x = area.x + 1 + extent(labels) + 3;
    let width = area.right().saturating_sub(x + 1);
    let mut y = area.y;
    for (place, at) in visible.iter().enumerate() {
        if y >= area.bottom() {
            return y;
        }
        let field = &form.fields[*at];
        let focused = form.focus == place;
        canvas.text((area.x + 1, y), width, if focused { strong(field.label) } else { plain(field.label) });
        if focused {
            canvas.select(Rect { y, height: 1, ..area });
        }
        input(canvas, (x, y), width, field, hint(model, page, field, focused), focused);
        y += 1;
    }
    if let Some(name) = page.operation.as_ref().ok().and_then(|operation| operation.confirm_name.as_deref())
        && y < area.bottom()
    {
        let focused = page.name_to_confirm().is_some();
        canvas.text((area.x + 1, y), width, if focused { strong("Confirm") } else { plain("Confirm") });
        if focused {
            canvas.select(Rect { y, height: 1, ..area });
        }
        let end = canvas.input((x, y), width / 2, &page.confirmation, focused);
        let prompt = warning(format!("type {name} to confirm"));
        let room = area.right().saturating_sub(end + 3);
        // A name is never cut here, because the user has to type it.
        if prompt.width() <= usize::from(room) {
            canvas.text((end + 2, y), room, prompt);
        } else {
            y += 1;
            canvas.text((area.x + 1, y), area.width - 2, prompt);
        }
        y += 1;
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

/// The row that has the focus after the last field, so that the user sees where it has gone.
fn offer_to_run(model: &Model, page: &OperationPage) -> Option<Text> {
    let form = &page.page.form;
    if form.fields.is_empty() || form.focus < form.visible().len() {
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
        Some(PathFacts { file: Ok(_), .. }) if field.path == Some(PathUse::New) => {
            bad(sign::BAD) + plain(" exists already")
        }
        Some(PathFacts { file: Ok(description), .. }) => good(sign::GOOD) + plain(format!(" {description}")),
        Some(PathFacts { names, .. }) if !names.is_empty() => key("tab") + dim(format!(" {}", names.join("  "))),
        // Beside what the user has typed, an example would look like a part of it.
        _ if field.is_edited && matches!(&field.input, Input::Line(line) if !line.text().is_empty()) => Text::default(),
        _ => dim(&field.hint),
    }
}

fn input(canvas: &mut Canvas<'_>, (x, y): (u16, u16), width: u16, field: &Field, hint: Text, focused: bool) {
    match &field.input {
        Input::Line(line) | Input::Number(line) => {
            let room = if field.hint.is_empty() { width } else { width * 2 / 3 };
            let end = canvas.input((x, y), room, line, focused);
            canvas.text((end + 2, y), (x + width).saturating_sub(end + 2), hint);
        }
        Input::Switch(on) => {
            let mark = if *on { accent("[x] ") } else { dim("[ ] ") };
            canvas.text((x, y), width, mark + plain(&field.hint));
        }
        Input::Hidden(_) => {
            canvas.text((x, y), width, hint);
        }
        Input::Choice { options, .. } if field.search.has_failed() => {
            let some: Vec<&str> = options.iter().take(OTHER_OPTIONS).map(String::as_str).collect();
            canvas.text((x, y), width, warning("no such option") + dim(format!("   {}", some.join(", "))));
        }
        Input::Choice { options, chosen } => {
            let option = |(at, text): (usize, &String)| {
                if at == *chosen {
                    accent(format!("({}) ", sign::GOOD)) + plain(text)
                } else {
                    dim(format!("( ) {text}"))
                }
            };
            let all = options.iter().enumerate().map(option).reduce(|all, one| all + "   ".into() + one);
            let all = all.unwrap_or_default();
            if all.width() <= usize::from(width) {
                canvas.text((x, y), width, all);
                return;
            }
            let text = options.get(*chosen).map_or("", String::as_str);
            let place = format!("  {} of {}", chosen + 1, options.len());
            let others = options.iter().skip(chosen + 1).filter(|it| it.to_lowercase().contains(field.search.text()));
            let others: Vec<&str> = others.take(OTHER_OPTIONS).map(String::as_str).collect();
            let shown = key("< ") + plain(text) + key(" >") + dim(place);
            let has_room = shown.width() + TYPE_A_NAME.len() <= usize::from(width);
            let help = if focused && has_room { format!("{TYPE_A_NAME}{}", others.join(", ")) } else { String::new() };
            canvas.text((x, y), width, shown + dim(help));
        }
    }
}

fn mark(level: CheckLevel) -> Text {
    match level {
        CheckLevel::Blocked => bad(sign::BAD),
        CheckLevel::Warn => warning(sign::WARNING),
        CheckLevel::Ok | CheckLevel::Unspecified => good(sign::GOOD),
    }
}

/// Returns the fact that decides, if it fits beside the title, and the lines below it: first what else matters, then
/// what happens to each service.
fn what_happens(page: &OperationPage, width: usize) -> (Text, Vec<Text>) {
    if let Err(error) = &page.operation {
        let reason = error.to_string();
        // An edited text with a mistake is wrong. Any other form is only not complete yet.
        let edited = matches!(page.page.console_change, Some(ConsoleChange::Edited(_) | ConsoleChange::Config(_)));
        let mark = if edited { bad(sign::BAD) } else { warning(sign::WAITING) };
        let lines = reason.lines().flat_map(|line| marked(&mark, line, width));
        let again = edited.then(|| key("e") + dim(" opens the text again"));
        return (Text::default(), lines.chain(again).collect());
    }
    if let Some((_, mistake)) = page.taken_path().filter(|_| page.sent.is_none()) {
        return (Text::default(), marked(&bad(sign::BAD), &mistake, width));
    }
    if let Some(problem) = page.page.passphrase_problem().filter(|_| page.sent.is_none()) {
        return (Text::default(), marked(&warning(sign::WAITING), &problem, width));
    }
    let Some(text) = &page.text else {
        let waiting =
            if page.plan_waits { "the plan follows when you leave the text fields" } else { "asking the leader ..." };
        return (Text::default(), vec![dim(waiting)]);
    };
    let verdict = mark(text.level) + plain(format!(" {}", text.verdict));
    let fits = verdict.width() + TITLE.len() + 8 <= width;
    let mut lines = if fits { Vec::new() } else { marked(&mark(text.level), &text.verdict, width) };
    let (checks, steps): (Vec<&PlanLine>, Vec<&PlanLine>) = text.lines.iter().partition(|it| it.subject.is_empty());
    let others = checks.into_iter().filter(|check| check.text != text.verdict);
    lines.extend(others.flat_map(|check| marked(&mark(check.level), &check.text, width)));
    let widest = |of: fn(&PlanLine) -> &str| {
        let widest = steps.iter().map(|step| plain(of(step)).width()).max().unwrap_or(0);
        if widest == 0 { 0 } else { widest.min(SUBJECT) + 3 }
    };
    let subjects = widest(|step| &step.subject);
    let amounts = widest(|step| &step.amount);
    for step in &steps {
        let tone = match step.action {
            PlanAction::Destroy | PlanAction::Erase | PlanAction::Cut => Tone::Warning,
            PlanAction::Keep => Tone::Dim,
            _ => Tone::Strong,
        };
        let mut subject = toned(&step.subject, tone);
        if subject.width() > SUBJECT {
            lines.push(std::mem::take(&mut subject));
        }
        let head = subject.padded(subjects) + plain(&step.amount).padded(amounts);
        let room = width.saturating_sub(subjects + amounts);
        let description = match step.level {
            CheckLevel::Ok => wrap(&step.text, room).into_iter().map(plain).collect(),
            level => marked(&mark(level), &step.text, room),
        };
        let spacing = plain(" ".repeat(subjects + amounts));
        lines.extend(
            std::iter::once(head).chain(std::iter::repeat(spacing)).zip(description).map(|(head, part)| head + part),
        );
    }
    lines.extend(page.operation.iter().flat_map(|operation| &operation.details).chain(&page.printed).cloned());
    (if fits { verdict } else { Text::default() }, lines)
}

fn marked(mark: &Text, text: &str, width: usize) -> Vec<Text> {
    let marks = std::iter::once(mark.clone() + " ".into()).chain(std::iter::repeat(plain("  ")));
    marks.zip(wrap(text, width.saturating_sub(2))).map(|(mark, line)| mark + plain(line)).collect()
}
