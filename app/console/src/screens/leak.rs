//! Draws a leak, and the result of a revocation: who had the value, the steps that close it, and what wardroom cannot
//! know.

use ratatui::layout::Rect;
use wardroom_view::exposure::{Exposure, Goal};
use wardroom_view::{credentials, format, time};

use super::charts::axis;
use super::parts::layout::{Height, stack, subject};
use super::parts::list::{self, height};
use super::{Canvas, map};
use crate::model::records::OlderRecords;
use crate::model::{ListId, Model};
use crate::rows::lists::secrets::leak::{StepRow, has_secret, is_result, period, selected_step, step_rows};
use crate::rows::selection;
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, bad, dim, good, key, plain, styled, to_u16, warning, wrap};

/// People and backups matter more than the limits, which are the same for every leak.
const OTHERS_ROWS: u16 = 6;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, name: &str, version: u32) {
    let leaked = if version == 0 { name.to_owned() } else { format!("{name} v{version}") };
    let title = format!("{leaked} {}", if is_result(model) { "is revoked" } else { "has leaked" });
    if let Some(exposure) = &model.screen_cache.exposure
        && is_result(model)
    {
        draw_result(canvas, area, model, &title, exposure);
        return draw_map(canvas, area, model);
    }
    let area = subject(canvas, area, "Secrets", &title, Text::default());
    let Some(exposure) = &model.screen_cache.exposure else {
        let text = match &model.older_records {
            OlderRecords::Failed(cause) => warning(format!("cannot read the audit log: {cause}")),
            _ if model.has_all_records() && has_secret(model, name) => {
                warning(format!("there is no record of {leaked}"))
            }
            _ => dim("loading the audit log"),
        };
        return canvas.lines(area, [text]);
    };
    let sentences = |all: &[String]| -> Vec<Text> {
        all.iter().flat_map(|sentence| wrap(sentence, area.width.saturating_sub(2).into())).map(dim).collect()
    };
    let mut others = sentences(&exposure.others);
    // The list says so itself only if it has no other rows.
    if exposure.holders.is_empty() && model.selected(ListId::LeakHolders).is_some() {
        others.insert(0, dim(exposure.without_holders()));
    }
    let limits = sentences(&exposure.limits);
    let steps = list::height_within(model, ListId::LeakSteps, area) + 1;
    let [holders, below_holders, closing, cannot] = stack(
        area,
        [
            Height::new(4, height(model, ListId::LeakHolders)),
            Height::new(OTHERS_ROWS, to_u16(others.len())),
            Height::new(steps, steps),
            Height::new(0, to_u16(limits.len()) + 1),
        ],
    );
    let title = format!("Who had {}", exposure.version_names());
    list::draw(canvas, holders, model, ListId::LeakHolders, &title, holders_note(model, holders, exposure));
    axis::over_heading(canvas, holders, ListId::LeakHolders, &period(model));
    if others.len() > usize::from(below_holders.height) {
        others.truncate(usize::from(below_holders.height).saturating_sub(1));
        others.push(warning(format!("{} more possible holders: see the report", symbol::MORE)));
    }
    canvas.lines(below_holders, others);
    list::draw(canvas, closing, model, ListId::LeakSteps, "Closing the leak", progress(model, exposure));
    let restarts = selected_step(model).and_then(|row| row.step).map_or(0, |step| step.restarts.len());
    if let Some(command) = selection::fix(model).filter(|_| closing.height == steps) {
        canvas.lines(Rect { y: closing.bottom() - 1, height: 1, ..closing }, [fix_line(restarts, &command)]);
    }
    // Half a sentence could say something else than the whole one.
    let fits = |count: &usize| sentences(&exposure.limits[..*count]).len() < usize::from(cannot.height);
    let Some(whole) = (1..=exposure.limits.len()).rfind(fits) else { return };
    let note = if whole < exposure.limits.len() { dim("more in the report") } else { Text::default() };
    let inner = canvas.section(cannot, "What wardroom cannot know or do", note, false);
    canvas.lines(inner, sentences(&exposure.limits[..whole]));
    draw_map(canvas, area, model);
}

fn draw_map(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    if let Some(secret) = selection::secret(model) {
        map::draw_in_spare_room(canvas, area, model, secret);
    }
}

/// After a revocation the steps come first, and then the selected one in full.
fn draw_result(canvas: &mut Canvas<'_>, area: Rect, model: &Model, title: &str, exposure: &Exposure) {
    let verdict = match exposure.credentials.iter().rfind(|credential| credentials::is_open(credential)) {
        Some(credential) if credentials::is_key(credential) => bad("the key still works, "),
        Some(credential) if credentials::works(credential) => bad("the password still works, "),
        Some(_) => bad("its sessions may be open, "),
        None => Text::default(),
    };
    let width = usize::from(area.width.saturating_sub(2));
    let (heading, lines) = if let Some(row) = selected_step(model).filter(|row| !row.is_done()) {
        (row.title.clone(), open_step(model, exposure, &row, width))
    } else {
        let limits = exposure.limits.iter().flat_map(|sentence| wrap(sentence, width));
        ("What wardroom cannot know or do".to_owned(), limits.map(dim).collect())
    };
    let steps = list::height_within(model, ListId::LeakSteps, area) + 1;
    let text = to_u16(lines.len()) + 1;
    // Without air between the parts, the steps would not stand out.
    let holders = height(model, ListId::LeakHolders);
    let holders = Height::new(0, if steps + text + holders + 2 <= area.height { holders } else { 0 });
    let [closing, selected, holders] = stack(area, [Height::new(steps, steps), Height::new(text, text), holders]);
    list::draw_spaced(canvas, closing, model, ListId::LeakSteps, title, verdict + progress(model, exposure), 1);
    let inner = canvas.section(selected, heading, Text::default(), false);
    canvas.lines(inner, lines);
    let title = format!("Who had {}", exposure.version_names());
    list::draw(canvas, holders, model, ListId::LeakHolders, &title, holders_note(model, holders, exposure));
    axis::over_heading(canvas, holders, ListId::LeakHolders, &period(model));
}

/// Why a step is open, and how to do it.
fn open_step(model: &Model, exposure: &Exposure, row: &StepRow<'_>, width: usize) -> Vec<Text> {
    let mut paragraphs = Vec::new();
    let Some(step) = row.step else {
        let Some(remainder) = &row.remainder else { return Vec::new() };
        let mut lines: Vec<Text> = wrap(&remainder.reason, width).into_iter().map(plain).collect();
        lines.extend([Text::default(), fix_line(0, &remainder.command)]);
        return lines;
    };
    let failed = exposure.credentials.iter().rfind(|credential| credential.failure.is_some());
    match failed.filter(|_| step.has_failed) {
        Some(credential) => {
            let retry_at_ms = credential.failure.as_ref().map_or(0, |failure| failure.retry_at_ms);
            let next = time::relative(model.now_ms, retry_at_ms.max(model.now_ms + 1_000));
            paragraphs.push((credentials::problem(credential), Tone::Plain));
            paragraphs.push((format!("wardroom tries again {next}, also after a restart."), Tone::Dim));
        }
        None => paragraphs.push((step.proof.clone(), Tone::Plain)),
    }
    if step.goal == Goal::Unused {
        paragraphs.push(("A program keeps what it has read in its memory until it exits.".to_owned(), Tone::Dim));
    }
    if !step.sql.is_empty() {
        paragraphs.push((format!("To do it yourself: {}", step.sql), Tone::Plain));
    }
    let mut lines = Vec::new();
    for (text, tone) in paragraphs {
        lines.extend(wrap(&text, width).into_iter().map(|line| styled(line, tone)));
    }
    if !step.command.is_empty() && step.sql.is_empty() {
        lines.extend([Text::default(), fix_line(step.restarts.len(), &step.command)]);
    }
    lines
}

/// The period, and the number of holders if not all of them are in view.
fn holders_note(model: &Model, area: Rect, exposure: &Exposure) -> Text {
    if area.height >= height(model, ListId::LeakHolders) {
        return dim(exposure.period());
    }
    plain(format!("tab scrolls {}   ", format::count(exposure.holders.len(), "holder"))) + dim(exposure.period())
}

fn fix_line(restarts: usize, command: &str) -> Text {
    match restarts {
        0 | 1 => key("f") + dim("  $ ") + plain(command),
        services => key("f") + plain(format!("  restart these {services} services")),
    }
}

/// Green only if nothing remains.
fn progress(model: &Model, exposure: &Exposure) -> Text {
    let rows = step_rows(model);
    let done = rows.iter().filter(|row| row.is_done()).count();
    if done == rows.len() {
        good(format!("{} {}, {done} of {done} done", symbol::GOOD, exposure.state()))
    } else if exposure.is_closed() && model.screen_cache.disruptions.is_empty() {
        warning(format!("{} {}", symbol::WARNING, exposure.state()))
    } else {
        warning(format!("{done} of {} done", rows.len()))
    }
}
