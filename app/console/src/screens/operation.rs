//! Draws the page of a change: its form, plan and command line.

use ratatui::layout::Rect;
use wardroom_api::v1::{CheckLevel, PlanAction};
use wardroom_view::plan_text::PlanLine;

use super::WIDE;
use crate::model::{ConsoleChange, Model, OperationPage};
use crate::operations::{Field, Input};
use crate::theme::{Tone, sign};
use crate::widgets::{Canvas, Text, accent, bad, dim, extent, good, key, plain, strong, toned, warning, wrap};

const TITLE: &str = "What will happen";
/// The widest column for the subject of a step.
const SUBJECT: usize = 26;
/// The most command lines that are shown for a change to several objects.
const SHELL_LINES: usize = 3;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, page: &OperationPage) {
    let area = Rect { width: area.width.min(WIDE), ..area };
    let title = match &page.operation {
        Ok(operation) => operation.title.clone(),
        Err(_) => page.title.clone(),
    };
    let colour = model.options.colour.unwrap_or(Tone::Warning);
    let context =
        model.options.context.as_ref().map_or_else(Text::default, |context| toned(format!("on {context}"), colour));
    let inner = canvas.section(area, title, context, true);
    let width = usize::from(inner.width.saturating_sub(2));
    let shell = shell(page, width);
    let visible = page.page.form.visible();
    let fields = extent(visible.len());
    let below = extent(shell.len()) + 2;
    let y = self::fields(canvas, inner, page, &visible);
    // The form has a fixed height. The plan gets the remaining rows, and scrolls.
    let room = inner.height.saturating_sub(fields).saturating_sub(below);
    let air = u16::from(room > 5);
    let middle = super::below(inner, y + air - inner.y);
    let (verdict, lines) = what_happens(page, width);
    let wanted = extent(lines.len()).saturating_add(1);
    let height = wanted.min(middle.height.saturating_sub(below + air)).max(2).min(middle.height);
    let shown = usize::from(height.saturating_sub(1));
    let top = page.top.min(lines.len().saturating_sub(shown));
    page.last_top.set(lines.len().saturating_sub(shown));
    let more = lines.len().saturating_sub(top + shown);
    let more = if more > 0 { dim(format!("   {more} more: pgdn")) } else { Text::default() };
    // The verdict stands beside the title, where it is never scrolled away.
    let note = verdict + more;
    let middle = Rect { height, ..middle };
    let text = canvas.section(middle, TITLE, note, false);
    canvas.lines(text, lines.into_iter().skip(top));
    let end = super::below(inner, middle.bottom() + air - inner.y);
    if end.height < 2 {
        return;
    }
    let text = canvas.section(end, "The same from a shell", Text::default(), false);
    canvas.lines(text, shell);
}

/// Returns the command lines, and the input that they need.
fn shell(page: &OperationPage, width: usize) -> Vec<Text> {
    let lines = page.page.shell();
    if page.page.lines().iter().all(Vec::is_empty) {
        return vec![dim("several commands; here they are one change")];
    }
    let more = lines.len().saturating_sub(SHELL_LINES);
    let more = (more > 0).then(|| dim(format!("  and {more} more")));
    let shown = lines.iter().take(SHELL_LINES).flat_map(|line| {
        let lines = wrap(line, width.saturating_sub(4));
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
fn fields(canvas: &mut Canvas<'_>, area: Rect, page: &OperationPage, visible: &[usize]) -> u16 {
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
        input(canvas, (x, y), width, field, focused);
        y += 1;
    }
    if let Some(name) = page.operation.as_ref().ok().and_then(|operation| operation.typed.as_deref())
        && y < area.bottom()
    {
        let focused = page.asks_for_name().is_some();
        canvas.text((area.x + 1, y), width, if focused { strong("Confirm") } else { plain("Confirm") });
        if focused {
            canvas.select(Rect { y, height: 1, ..area });
        }
        let end = canvas.input((x, y), width / 2, &page.typed, focused);
        let said = warning(format!("type {name} to confirm"));
        let room = area.right().saturating_sub(end + 3);
        // A name is never cut here, because the user has to type it.
        if said.width() <= usize::from(room) {
            canvas.text((end + 2, y), room, said);
        } else {
            y += 1;
            canvas.text((area.x + 1, y), area.width - 2, said);
        }
        y += 1;
    }
    if let Some((level, text)) = &page.note {
        y = canvas.paragraph(super::below(area, y - area.y), text, level.tone()).y;
    }
    y
}

fn input(canvas: &mut Canvas<'_>, (x, y): (u16, u16), width: u16, field: &Field, focused: bool) {
    let hint = dim(&field.hint);
    match &field.input {
        Input::Line(line) | Input::Number(line) => {
            let room = if field.hint.is_empty() { width } else { width / 2 };
            let end = canvas.input((x, y), room, line, focused);
            canvas.text((end + 2, y), (x + width).saturating_sub(end + 2), hint);
        }
        Input::Switch(on) => {
            let mark = if *on { accent("[x] ") } else { dim("[ ] ") };
            canvas.text((x, y), width, mark + plain(&field.hint));
        }
        Input::Hidden(secret) if secret.is_empty() => {
            canvas.text((x, y), width, dim("typed or pasted, never shown  ") + hint);
        }
        Input::Hidden(secret) => {
            canvas.text((x, y), width, plain(secret.shown()) + "  ".into() + hint);
        }
        Input::Choice { options, chosen } => {
            let option = |(at, (_, text)): (usize, &(String, String))| {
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
            let text = options.get(*chosen).map_or("", |(_, text)| text);
            let place = format!("  {} of {}", chosen + 1, options.len());
            canvas.text((x, y), width, key("< ") + plain(text) + key(" >") + dim(place));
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

/// Returns the fact that decides, if it fits beside the title, and the lines below it: first what else matters, then what
/// happens to each service.
fn what_happens(page: &OperationPage, width: usize) -> (Text, Vec<Text>) {
    if let Err(reason) = &page.operation {
        // An edited text with a mistake is wrong. Any other form is only not complete yet.
        let edited = matches!(page.own, Some(ConsoleChange::Edited(_) | ConsoleChange::Config(_)));
        let mark = if edited { bad(sign::BAD) } else { warning(sign::WAITING) };
        let lines = reason.lines().flat_map(|line| marked(&mark, line, width));
        let again = edited.then(|| key("e") + dim(" opens the text again"));
        return (Text::default(), lines.chain(again).collect());
    }
    let Some(text) = &page.text else { return (Text::default(), vec![dim("asking the leader ...")]) };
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
    let (subjects, amounts) = (widest(|step| &step.subject), widest(|step| &step.amount));
    for step in &steps {
        let tone = match step.action {
            PlanAction::Destroy | PlanAction::Erase | PlanAction::Cut => Tone::Warning,
            PlanAction::Keep => Tone::Dim,
            _ => Tone::Strong,
        };
        let head = toned(&step.subject, tone).padded(subjects) + plain(&step.amount).padded(amounts);
        let room = width.saturating_sub(subjects + amounts);
        let told = match step.level {
            CheckLevel::Ok => wrap(&step.text, room).into_iter().map(plain).collect(),
            level => marked(&mark(level), &step.text, room),
        };
        let air = plain(" ".repeat(subjects + amounts));
        lines.extend(std::iter::once(head).chain(std::iter::repeat(air)).zip(told).map(|(head, part)| head + part));
    }
    (if fits { verdict } else { Text::default() }, lines)
}

fn marked(mark: &Text, text: &str, width: usize) -> Vec<Text> {
    let marks = std::iter::once(mark.clone() + " ".into()).chain(std::iter::repeat(plain("  ")));
    marks.zip(wrap(text, width.saturating_sub(2))).map(|(mark, line)| mark + plain(line)).collect()
}
