//! Draws the Leak screen, which is also shown after a revocation: who had the value, the steps that make it useless,
//! and what wardroom cannot know.

use ratatui::layout::Rect;
use wardroom_view::exposure::{Exposure, Goal, Step};
use wardroom_view::{credentials, format, time};

use super::charts::axis;
use super::parts::layout::{BLANK_LINE, Height, TITLE_HEIGHT, line_at, split_by_heights, table_height, wrap_width};
use super::parts::list;
use super::parts::page::draw_page_title;
use super::parts::text::wrap_styled;
use super::{Canvas, map};
use crate::model::records::OlderRecords;
use crate::model::{ListId, Model};
use crate::rows::lists::secrets::leak::{
    StepRow, is_secret_loaded, selected_step, shows_revocation_result, step_rows, step_to_fix,
};
use crate::rows::lists::secrets::leak_holders::exposure_period;
use crate::rows::selection;
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, bad, dim, good, key, plain, to_u16, warning, wrap};

/// The lines that are guaranteed for the sentences about who else may have the leaked value, such as people and
/// backups. If space is short, they take priority over the section "What wardroom cannot know or do", which is more
/// generic.
const MIN_OTHER_HOLDERS_HEIGHT: u16 = 6;
/// The height of the line on the Leak screen that shows the command for the selected step in closing the leak.
const FIX_LINE_HEIGHT: u16 = 1;
const LIMITS_TITLE: &str = "What wardroom cannot know or do";

/// Draws the page about a leaked or revoked secret. Version 0 stands for all versions of a revoked secret, or for the
/// last version of a removed one.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, name: &str, version: u32) {
    let value_name = if version == 0 { name.to_owned() } else { format!("{name} v{version}") };
    let is_revoked = shows_revocation_result(model);
    let title = if is_revoked { format!("{value_name} is revoked") } else { format!("if {value_name} leaks") };
    if is_revoked && model.last_change.as_ref().is_some_and(|change| change.is_newer_than(&model.cluster)) {
        let inner = canvas.focused_section(area, title, Text::default());
        return canvas.lines(inner, [dim("waiting for the managers' report")]);
    }
    if let Some(exposure) = &model.screen_cache.exposure
        && is_revoked
    {
        draw_revocation_result(canvas, area, model, &title, exposure);
        draw_map(canvas, area, model);
        return;
    }

    let note = model.leadership.gone_since_ms.map_or_default(|_| warning("last known state: there is no leader"));
    let area = draw_page_title(canvas, area, "Secrets", &title, note);
    if let Some(exposure) = &model.screen_cache.exposure {
        draw_leak(canvas, area, model, exposure);
    } else if let OlderRecords::Failed(cause) = &model.older_records {
        canvas.lines(area, [warning(format!("cannot read the audit log: {cause}"))]);
    } else if model.has_all_records() && is_secret_loaded(model, name) {
        canvas.lines(area, [warning(format!("there is no record of {value_name}"))]);
    } else {
        canvas.lines(area, [dim("loading the audit log")]);
    }
}

/// Draws who had the value, the steps that close the leak, and what wardroom cannot know.
fn draw_leak(canvas: &mut Canvas<'_>, area: Rect, model: &Model, exposure: &Exposure) {
    let width = wrap_width(area);
    let mut other_holders = wrap_sentences(&exposure.other_exposure, width);
    // If no service received the value, the user has to be told. An empty list shows its own message, but a list that
    // has rows for people or backups does not, so add a sentence.
    let list_has_rows = model.selected(ListId::LeakHolders).is_some();
    if exposure.holders.is_empty() && list_has_rows {
        other_holders.insert(0, dim(exposure.no_holders_text()));
    }
    let steps_height = list::height_within(model, ListId::LeakSteps, area) + FIX_LINE_HEIGHT;
    let limits_height = TITLE_HEIGHT + to_u16(wrap_sentences(&exposure.limitations, width).len());
    let [holders_area, others_area, steps_area, limits_area] = split_by_heights(
        area,
        [
            Height::between(table_height(2), list::full_height(model, ListId::LeakHolders)),
            Height::between(MIN_OTHER_HOLDERS_HEIGHT, to_u16(other_holders.len())),
            Height::exact(steps_height),
            Height::between(0, limits_height),
        ],
    );

    draw_holders(canvas, holders_area, model, exposure);
    if other_holders.len() > usize::from(others_area.height) {
        other_holders.truncate(usize::from(others_area.height).saturating_sub(1));
        other_holders.push(warning(format!("{} more possible holders: see the report", symbol::MORE)));
    }
    canvas.lines(others_area, other_holders);

    // Until the value is replaced, the user may only be looking.
    let is_current = exposure.steps.iter().any(|step| step.goal == Goal::Replaced && !step.is_done());
    let note = if is_current { dim("the value is still current") } else { progress_note(model, exposure) };
    list::draw(canvas, steps_area, model, ListId::LeakSteps, "To close a leak", note);
    if steps_area.height == steps_height {
        canvas.lines(
            line_at(steps_area, steps_area.bottom() - FIX_LINE_HEIGHT),
            step_to_fix(model).as_ref().map(fix_line),
        );
    }

    // Draw only as many of the limitations as fit completely, because half a sentence could be misleading.
    let limits = &exposure.limitations;
    let max_lines = usize::from(limits_area.height.saturating_sub(TITLE_HEIGHT));
    let fitting_count = (1..=limits.len()).rfind(|count| wrap_sentences(&limits[..*count], width).len() <= max_lines);
    let Some(fitting_count) = fitting_count else { return };
    let note = if fitting_count < limits.len() { dim("more in the report") } else { Text::default() };
    let inner = canvas.section(limits_area, LIMITS_TITLE, note);
    canvas.lines(inner, wrap_sentences(&limits[..fitting_count], width));
    draw_map(canvas, area, model);
}

/// Wraps each sentence, and starts each one on a new line.
fn wrap_sentences(sentences: &[String], width: usize) -> Vec<Text> {
    sentences.iter().flat_map(|sentence| wrap(sentence, width)).map(dim).collect()
}

fn draw_holders(canvas: &mut Canvas<'_>, area: Rect, model: &Model, exposure: &Exposure) {
    let title = format!("Who had {}", exposure.version_names());
    let mut note = dim(exposure.describe_period());
    if area.height < list::full_height(model, ListId::LeakHolders) {
        note = plain(format!("tab scrolls {}   ", format::count(exposure.holders.len(), "holder"))) + note;
    }
    list::draw(canvas, area, model, ListId::LeakHolders, &title, note);
    axis::draw_over_heading(canvas, area, ListId::LeakHolders, &exposure_period(model));
}

fn draw_map(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    if let Some(secret) = selection::secret(model) {
        map::draw_in_free_space(canvas, area, model, secret);
    }
}

/// Draws the screen that follows a revocation: the remaining steps, an explanation of the selected step, and, if there
/// is room, who had the value.
fn draw_revocation_result(canvas: &mut Canvas<'_>, area: Rect, model: &Model, title: &str, exposure: &Exposure) {
    let width = wrap_width(area);
    let (explanation_title, mut explanation) = match selected_step(model) {
        Some(row) if !row.is_done() => (row.title.clone(), explain_unfinished_step(model, exposure, &row, width)),
        _ => (LIMITS_TITLE.to_owned(), wrap_sentences(&exposure.limitations, width)),
    };
    explanation.extend(open_commands(model));

    let steps_height = list::height_within(model, ListId::LeakSteps, area) + BLANK_LINE;
    let explanation_height = TITLE_HEIGHT + to_u16(explanation.len());
    let mut holders_height = list::full_height(model, ListId::LeakHolders);
    // Omit the list of those who had the value unless there is also room for blank lines between the sections. On a
    // crowded screen, the steps would not stand out.
    if steps_height + explanation_height + holders_height + 2 * BLANK_LINE > area.height {
        holders_height = 0;
    }
    let [steps_area, explanation_area, holders_area] = split_by_heights(
        area,
        [Height::exact(steps_height), Height::exact(explanation_height), Height::between(0, holders_height)],
    );

    let note = open_credential_warning(exposure) + progress_note(model, exposure);
    list::draw_spaced(canvas, steps_area, model, ListId::LeakSteps, list::Title::Text(title), note, BLANK_LINE);
    let inner = canvas.section(explanation_area, explanation_title, Text::default());
    canvas.lines(inner, explanation);
    draw_holders(canvas, holders_area, model, exposure);
}

/// Warns if a leaked key or database password is not fully withdrawn: it still works, or it is disabled but sessions
/// that used it may still be open. If there are several, the warning is about the newest. Empty if there is none.
fn open_credential_warning(exposure: &Exposure) -> Text {
    match exposure.credentials.iter().rfind(|credential| credentials::is_open(credential)) {
        Some(credential) if credentials::is_key(credential) => bad("the key still works, "),
        Some(credential) if credentials::still_works(credential) => bad("the password still works, "),
        Some(_) => bad("its sessions may be open, "),
        None => Text::default(),
    }
}

/// Explains why a step of closing the leak is not done yet, and how to do it.
fn explain_unfinished_step(model: &Model, exposure: &Exposure, row: &StepRow<'_>, width: usize) -> Vec<Text> {
    let Some(step) = row.step else {
        // A row without a step shows a follow-up job for the operator, such as deleting backups.
        return row.remainder.as_ref().map_or_default(|job| wrap_styled(&job.reason, width, Tone::Plain));
    };

    let mut lines = explain_step_state(model, exposure, step, width);
    if step.goal == Goal::Unused {
        lines.extend(wrap_styled("A program keeps what it has read in its memory until it exits.", width, Tone::Dim));
    }
    if !step.sql.is_empty() {
        lines.extend(wrap_styled(&format!("To do it yourself: {}", step.sql), width, Tone::Plain));
    }
    lines
}

/// Explains an unfinished step in closing a leak, such as disabling a database password. If wardroom has tried the step
/// and failed, says why and when it retries. Otherwise shows the step's description.
fn explain_step_state(model: &Model, exposure: &Exposure, step: &Step, width: usize) -> Vec<Text> {
    /// The retry is shown as at least this far in the future, so that an overdue retry does not read "tries again 5s
    /// ago".
    const MIN_RETRY_DELAY_MS: i64 = 1_000;

    if step.has_failed
        && let Some(credential) = exposure.credentials.iter().rfind(|credential| credential.failure.is_some())
        && let Some(failure) = &credential.failure
    {
        let retry_time = time::relative(model.now_ms, failure.retry_at_ms.max(model.now_ms + MIN_RETRY_DELAY_MS));
        let retry_note = format!("wardroom tries again {retry_time}, also after a restart.");
        let mut lines = wrap_styled(&credentials::describe_problem(credential), width, Tone::Plain);
        lines.extend(wrap_styled(&retry_note, width, Tone::Dim));
        return lines;
    }
    wrap_styled(&step.detail, width, Tone::Plain)
}

/// Shows what `f` does, and names the other open steps that it can do.
fn open_commands(model: &Model) -> Vec<Text> {
    let Some(next) = step_to_fix(model) else { return Vec::new() };
    let mut lines = vec![Text::default()];
    if selected_step(model).is_some_and(|selected| selected.title != next.title) {
        lines.push(dim("Next step that you can do: ") + plain(&next.title));
    }
    lines.push(fix_line(&next));
    let others = step_rows(model).into_iter().filter(|row| row.command().is_some() && row.title != next.title);
    let titles: Vec<String> = others.filter(|row| !row.is_done()).map(|row| row.title).collect();
    if !titles.is_empty() {
        let arrows = key(format!("{}{}", symbol::ASCENDING, symbol::DESCENDING));
        lines.push(arrows + dim(" select another step for f: ") + plain(titles.join(", ")));
    }
    lines
}

/// Returns the hint for the key `f`. It shows the step's command, or the number of services if it restarts several.
fn fix_line(row: &StepRow<'_>) -> Text {
    match row.step.map_or(0, |step| step.services_to_restart.len()) {
        count @ 2.. => key("f") + plain(format!("  restart these {count} services")),
        _ => key("f") + dim("  $ ") + plain(row.command().unwrap_or_default()),
    }
}

/// Says whether the leak is closed. The steps are not counted, because this screen lists other ones than the report.
fn progress_note(model: &Model, exposure: &Exposure) -> Text {
    if exposure.is_closed() && step_rows(model).iter().all(StepRow::is_done) {
        good(format!("{} {}", symbol::GOOD, exposure.describe_state()))
    } else {
        warning(format!("{} {}", symbol::WARNING, exposure.describe_state()))
    }
}
