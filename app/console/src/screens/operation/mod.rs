//! Draws the page on which the user prepares and confirms an operation, such as a rotation.
//!
//! From top to bottom, it has a form, the plan that says what will happen, a field in which the user types a name to
//! confirm a dangerous operation, and the equivalent command line.

mod choice;
mod creation;
mod form;
mod outline;
mod plan;
mod routes;

use ratatui::layout::{Margin, Rect, Size};
use wardroom_api::v1::{self, PlanAction, Secret};
use wardroom_commands::advice::Advice;

use super::parts::layout::{
    BLANK_LINE, BOX_INSET, COLUMN_GAP, MARGIN, blank_line_if, first_lines, from_line, width_from, wrap_width,
};
use super::{Canvas, draw_screen, map};
use crate::model::{Model, OperationPage};
use crate::operations::{CombinedPlan, OperationId, Origin, Subject};
use crate::theme::{Tone, symbol};
use crate::widgets::boxes::Border;
use crate::widgets::{Text, bad, below, dim, plain, strong, styled, to_u16, wrap};

/// In an area of at least this size, the page is a dialog, because it would otherwise leave most of the screen empty.
const MIN_SIZE_FOR_DIALOG: Size = Size::new(150, 44);
const DIALOG_WIDTH: u16 = 128;
const MIN_PLAN_HEIGHT: u16 = 2;
/// If the plan has at least this many lines, blank lines separate it from the form above and from what follows below.
const MIN_PLAN_HEIGHT_FOR_GAPS: u16 = 6;
/// The height of the verdict, the one-line summary of whether the plan can go ahead. If the plan has a title, the
/// verdict shares that line.
const VERDICT_HEIGHT: u16 = 1;
/// The maximum number of command lines that are shown for an operation on several objects.
const MAX_COMMANDS: usize = 3;
/// With fewer lines than this, the page shows only the first equivalent command line, to leave more room for the plan.
const MIN_HEIGHT_FOR_ALL_COMMANDS: u16 = 30;
/// The width that a wrapped command line needs for the prompt `$ ` at its start and the backslash at its end.
const COMMAND_DECORATION_WIDTH: usize = 4;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, page: &OperationPage) {
    if area.width < MIN_SIZE_FOR_DIALOG.width || area.height < MIN_SIZE_FOR_DIALOG.height {
        return draw_page(canvas, area, model, page);
    }
    // Only the bottom edge follows the content, so that no field moves while the user types.
    let room = area.inner(Margin::new((area.width - DIALOG_WIDTH) / 2, area.height / 12));
    draw_page(canvas, room, model, page);
    let content = Rect { height: room.height - canvas.unused_area(room).height, ..room };
    let frame = content.outer(Margin::new(BOX_INSET, BOX_INSET));
    canvas.draw_behind(area, frame.outer(Margin::new(COLUMN_GAP, 0)), |canvas| draw_screen(canvas, area, model));
    canvas.draw_border(frame, Border::Solid(Tone::Accent));
}

fn draw_page(canvas: &mut Canvas<'_>, area: Rect, model: &Model, page: &OperationPage) {
    let title = match &page.overview {
        Some(overview) if page.operation.is_ok() && !page.page.has_own_wording => overview.title.clone(),
        _ => page.page.title(),
    };
    let inner = canvas.focused_section(area, title, title_note(model, page));
    let width = wrap_width(inner);

    // Measure the confirmation field and the command lines first, because the form and the plan get the rest.
    let max_commands = if area.height >= MIN_HEIGHT_FOR_ALL_COMMANDS { MAX_COMMANDS } else { 1 };
    // `options.advice` adds options such as `--context prod` to the commands, so that they reach this cluster.
    let mut commands = command_lines(page, &model.options.advice, width, max_commands);
    // On a small page, an open list needs the lines more than a long command does.
    if max_commands == 1 && commands.len() > 1 && page.page.form.focused_list().is_some() {
        commands.clear();
    }
    let prompt = confirmation_prompt(page, width);
    let prompt_height = confirmation_height(&prompt, width);
    let footer_height = prompt_height + to_u16(commands.len());

    let plan_bottom = inner.bottom().saturating_sub(footer_height);
    let form_bottom = form::draw(canvas, inner, plan_bottom, model, page);

    // The plan gets the lines that remain, and scrolls if it needs more.
    let gap = blank_line_if(plan_bottom.saturating_sub(form_bottom) >= MIN_PLAN_HEIGHT_FOR_GAPS);
    let below_form = from_line(inner, form_bottom + gap);
    let plan_height = below_form.height.saturating_sub(footer_height + gap).max(MIN_PLAN_HEIGHT);
    let plan_end = draw_plan(canvas, first_lines(below_form, plan_height), model, page);

    let footer = from_line(inner, plan_end + gap);
    if !prompt.is_empty() {
        draw_confirmation(canvas, footer, page, &prompt);
    }
    // A small page has no room for a map, so its commands stay in one place, at the bottom.
    let commands_y = if max_commands == 1 { plan_bottom + prompt_height } else { 0 };
    canvas.lines(from_line(inner, commands_y.max(footer.y + prompt_height)), commands);
    // The map says where the secret is now, which old data cannot tell.
    if let Some(secret) = changed_secret(model, page).filter(|_| model.stale_since_ms().is_none()) {
        map::draw_in_free_space(canvas, area, model, secret);
    }
}

/// Returns the note for the page's heading. It warns if the operation cannot be undone, and names the context, that is,
/// the configured cluster connection, on which it will run.
fn title_note(model: &Model, page: &OperationPage) -> Text {
    let is_irreversible =
        page.needs_name_confirmation() && page.plan.as_ref().is_some_and(|plan| destroys(&plan.plan.effects));
    let mut note = if is_irreversible { bad("cannot be undone") } else { Text::default() };
    if let Some(context) = &model.options.context {
        let gap = if is_irreversible { "   " } else { "" };
        note = note + styled(format!("{gap}on {context}"), model.options.colour.unwrap_or(Tone::Warning));
    }
    note
}

/// The secret that the page grants, if the user has opened it on one.
fn granted_secret<'a>(model: &'a Model, page: &OperationPage) -> Option<&'a Secret> {
    match (&page.page.origin, page.page.subjects.first()) {
        (Some(Origin::Action(OperationId::GrantSecret)), Some(Subject::Secret(secret))) => {
            model.cluster.secrets.get(&secret.id)
        }
        _ => None,
    }
}

/// The secret that the operation grants, revokes or rotates, if it changes exactly one.
fn changed_secret<'a>(model: &'a Model, page: &OperationPage) -> Option<&'a Secret> {
    if let Some(secret) = granted_secret(model, page) {
        return Some(secret);
    }
    let plan = &page.plan.as_ref()?.plan;
    let rotated_ids = plan.rotated.as_ref().map_or_default(|rotated| rotated.secret_ids.as_slice());
    match (plan.revoked.as_slice(), rotated_ids) {
        ([revoked], []) => model.cluster.secrets.get(&revoked.secret_id),
        ([], [id]) => model.cluster.secrets.get(id),
        _ => None,
    }
}

fn destroys(plan: &v1::Plan) -> bool {
    plan.steps.iter().any(|step| matches!(step.action(), PlanAction::Destroy | PlanAction::WriteOff))
}

/// Draws the scrollable plan of what will happen, and its verdict: one line, which does not scroll, on whether the
/// operation can go ahead. Records how far the plan can be scrolled. Returns the y coordinate below the plan.
fn draw_plan(canvas: &mut Canvas<'_>, area: Rect, model: &Model, page: &OperationPage) -> u16 {
    // The verdict normally goes into the plan's title line. But there is no such line if the page has no form above the
    // plan, or for a revocation, which has headings of its own. The verdict then goes below the plan.
    let is_revocation = page.plan.as_ref().is_some_and(|plan| !plan.plan.revoked.is_empty());
    let has_title = !page.page.form.fields.is_empty() && !is_revocation;
    let has_gap_before_verdict = !has_title && !is_revocation && area.height >= MIN_PLAN_HEIGHT_FOR_GAPS;
    let verdict_height = VERDICT_HEIGHT + blank_line_if(has_gap_before_verdict);
    let scroll_height = usize::from(area.height.saturating_sub(verdict_height));

    // A revocation has no verdict, so its plan may also use the line that is reserved for one. If the plan has details
    // to scroll to, though, that line is needed for the hint that says so.
    let full_height = if is_revocation { area.height.into() } else { scroll_height };
    let mut layout = plan::lay_out(model, page, wrap_width(area), full_height);
    if full_height > scroll_height && !layout.details.is_empty() {
        layout = plan::lay_out(model, page, wrap_width(area), scroll_height);
    }
    let plan::Layout { verdict, mut lines, details } = layout;
    let summary_len = lines.len();
    lines.extend(details);

    let visible_count = if lines.len() <= full_height {
        lines.len()
    } else if page.top == 0 {
        // The details start with a heading, and a part of them would say little.
        summary_len.min(scroll_height)
    } else {
        scroll_height
    };
    // `top` is the index of the first visible line.
    let max_top = lines.len() - visible_count;
    let top = page.top.min(max_top);
    canvas.geometry.plan_max_top = Some(max_top);
    let lines_below = max_top - top;
    let shows_whole_summary = top == 0 && summary_len <= visible_count;
    let gap = if verdict.width() > 0 { "   " } else { "" };
    let scroll_hint = if lines_below == 0 {
        Text::default()
    } else if shows_whole_summary {
        dim(format!("{gap}pgdn: the details"))
    } else {
        dim(format!("{gap}{lines_below} more: pgdn"))
    };

    let note = verdict + scroll_hint;
    let note_height = if has_title || note.width() > 0 { verdict_height } else { 0 };
    let area = first_lines(area, to_u16(visible_count) + note_height);
    let text_area = if has_title {
        canvas.section(area, plan::title(page), note)
    } else {
        canvas.lines(below(area, area.height.saturating_sub(VERDICT_HEIGHT)), [note]);
        area
    };
    canvas.lines(text_area, lines.into_iter().skip(top).take(visible_count));
    area.bottom()
}

/// Returns the shell commands that are equivalent to the operation on this page, wrapped to `width`. `advice` adds the
/// options that select the cluster, such as `--context prod`. If there are more than `max_commands`, a note says
/// how many are omitted.
fn command_lines(page: &OperationPage, advice: &Advice, width: usize, max_commands: usize) -> Vec<Text> {
    if !page.has_command_line() {
        return Vec::new();
    }
    let commands = page.page.shell_lines();
    let hidden_count = commands.len().saturating_sub(max_commands);
    let mut lines = Vec::new();
    for command in commands.take(max_commands) {
        lines.extend(wrap_command(
            &advice.add_cluster_options(&command),
            width.saturating_sub(COMMAND_DECORATION_WIDTH),
        ));
    }
    if hidden_count > 0 {
        let note = dim(format!("  and {hidden_count} more"));
        let last_line = lines.pop_if(|line| line.width() + note.width() <= width);
        lines.push(last_line.unwrap_or_default() + note);
    }
    lines
}

/// Wraps a command with backslashes, so that it can be pasted into a shell. An argument that is wider than a line
/// continues without indentation, because spaces would split it in two.
fn wrap_command(command: &str, width: usize) -> Vec<Text> {
    let mut lines = Vec::new();
    let segments = wrap(command, width);
    for (index, segment) in segments.iter().enumerate() {
        let is_last_segment = index + 1 == segments.len();
        let mut prefix = if index == 0 { "$ " } else { "  " };
        let characters: Vec<char> = segment.chars().collect();
        let mut pieces = characters.chunks(width.max(1)).peekable();
        while let Some(piece) = pieces.next() {
            let suffix = match pieces.peek() {
                Some(_) => "\\",
                None if is_last_segment => "",
                None => " \\",
            };
            lines.push(dim(format!("{prefix}{}{suffix}", String::from_iter(piece))));
            prefix = "";
        }
    }
    lines
}

/// Returns the wrapped prompt `Type NAME to confirm`. It is empty if the operation needs no such confirmation.
fn confirmation_prompt(page: &OperationPage, width: usize) -> Vec<String> {
    let Some(plan) = &page.plan else { return Vec::new() };
    if !page.needs_name_confirmation() || page.is_refused() || plan.confirmation_name().is_empty() {
        return Vec::new();
    }
    wrap(&format!("Type {} to confirm", plan.confirmation_name()), width)
}

/// Returns the height of the confirmation prompt, its input field and the blank line after them, or 0 if there is no
/// prompt.
fn confirmation_height(prompt: &[String], width: usize) -> u16 {
    if prompt.is_empty() {
        return 0;
    }
    let height = to_u16(prompt.len()) + BLANK_LINE;
    if field_fits_beside(prompt, width) { height } else { height + 1 }
}

/// Whether the prompt is a single line that leaves enough width to type its name.
fn field_fits_beside(prompt: &[String], width: usize) -> bool {
    /// The words around the name are this much wider than the gap and the edges of the field.
    const SPARE_WIDTH: usize = 11;
    matches!(prompt, [only_line] if plain(only_line).width() * 2 <= width + SPARE_WIDTH)
}

/// Draws the prompt `Type NAME to confirm` and the input field for that name. The prompt is wrapped rather than cut,
/// because the user has to see the whole name to type it.
fn draw_confirmation(canvas: &mut Canvas<'_>, area: Rect, page: &OperationPage, prompt: &[String]) {
    canvas.lines(area, prompt.iter().map(strong));
    let (x, y) = if field_fits_beside(prompt, wrap_width(area)) {
        (area.x + MARGIN + to_u16(plain(&prompt[0]).width()) + COLUMN_GAP, area.y)
    } else {
        (area.x + MARGIN, area.y + to_u16(prompt.len()))
    };
    if y >= area.bottom() {
        return;
    }

    let expected_name = page.plan.as_ref().map_or_default(CombinedPlan::confirmation_name);
    let is_mistyped = !expected_name.starts_with(page.confirmation.text().trim());
    let warning = if is_mistyped { bad(format!("{} no match", symbol::BAD)) } else { Text::default() };
    let field = Rect { x, y, width: width_from(area, x), height: 1 };
    let width = form::TEXT_WIDTH.max(to_u16(expected_name.len()).saturating_add(form::FIELD_PADDING));
    form::draw_line(canvas, field, width, &page.confirmation, warning, page.name_to_confirm().is_some());
}
