//! Draws a leak: who had the value, the steps that close it, and what wardroom cannot know.

use ratatui::layout::Rect;
use wardroom_view::exposure::Exposure;
use wardroom_view::{credentials, time};

use super::Canvas;
use super::charts::axis;
use super::parts::layout::{Height, stack, subject};
use super::parts::list::{self, height};
use crate::model::records::OlderRecords;
use crate::model::{ListId, Model};
use crate::rows::lists::secrets::leak::{has_secret, period};
use crate::theme::sign;
use crate::widgets::{Text, bad, dim, extent, good, key, plain, warning, wrap};

/// People and backups matter more than the limits, which are the same for every leak.
const OTHERS_ROWS: u16 = 6;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, name: &str, version: u32) {
    let leaked = if version == 0 { name.to_owned() } else { format!("{name} v{version}") };
    if let Some(exposure) = model.gathered.exposure.as_ref().filter(|it| it.credentials.iter().any(|it| it.revoked)) {
        return draw_revoked(canvas, area, model, &leaked, exposure);
    }
    let area = subject(canvas, area, "Secrets", &format!("{leaked} has leaked"), Text::default());
    let Some(exposure) = &model.gathered.exposure else {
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
            Height::new(OTHERS_ROWS, extent(others.len())),
            Height::new(steps, steps),
            Height::new(1, extent(limits.len()) + 1),
        ],
    );
    let title = format!("Who had {}", exposure.version_names());
    list::draw(canvas, holders, model, ListId::LeakHolders, &title, dim(exposure.period()));
    axis::over_heading(canvas, holders, ListId::LeakHolders, &period(model));
    if others.len() > usize::from(below_holders.height) {
        others.truncate(usize::from(below_holders.height).saturating_sub(1));
        others.push(warning(format!("{} more possible holders: see the report", sign::MORE)));
    }
    canvas.lines(below_holders, others);
    list::draw(canvas, closing, model, ListId::LeakSteps, "Closing the leak", progress(exposure));
    if let Some(command) = exposure.next_command().filter(|_| closing.height == steps) {
        canvas.lines(Rect { y: closing.bottom() - 1, height: 1, ..closing }, [key("f") + dim("  $ ") + plain(command)]);
    }
    let is_cut = limits.len() >= usize::from(cannot.height);
    let note = if is_cut { dim("more in the report") } else { Text::default() };
    let inner = canvas.section(cannot, "What wardroom cannot know or do", note, false);
    // Half a sentence could say something else than the whole one.
    let fits = |count: &usize| sentences(&exposure.limits[..*count]).len() <= usize::from(inner.height);
    let whole = (0..=exposure.limits.len()).rfind(fits).unwrap_or_default();
    canvas.lines(inner, sentences(&exposure.limits[..whole]));
}

/// After the revoke of a credential, the steps come first, with the whole reason for the one that is held up.
fn draw_revoked(canvas: &mut Canvas<'_>, area: Rect, model: &Model, revoked: &str, exposure: &Exposure) {
    let unfinished = exposure.credentials.iter().rfind(|credential| credentials::is_open(credential));
    let verdict = match unfinished {
        Some(credential) if credentials::is_key(credential) => bad("the key still works, "),
        Some(credential) if credentials::works(credential) => bad("the password still works, "),
        Some(_) => bad("its sessions may be open, "),
        None => Text::default(),
    };
    let area = subject(canvas, area, "Secrets", &format!("{revoked} is revoked"), Text::default());
    let wrapped = |text: &str| wrap(text, area.width.saturating_sub(2).into());
    let mut lines: Vec<Text> = Vec::new();
    let mut title = "What wardroom cannot know or do";
    if let Some(credential) = unfinished.filter(|credential| credentials::is_held_up(credential)) {
        title = "What is left";
        lines.extend(wrapped(&credentials::problem(credential)).into_iter().map(plain));
        if let Some(failure) = &credential.failure {
            let next = time::relative(model.now_ms, failure.retry_at_ms.max(model.now_ms + 1_000));
            lines.push(dim(format!("wardroom tries again {next}, also after a restart.")));
        }
        if let Some(sql) = exposure.next_sql() {
            lines.extend(wrapped(&format!("To do it yourself: {sql}")).into_iter().map(plain));
        }
    } else {
        lines.extend(wrapped(&exposure.limits[0]).into_iter().map(dim));
    }
    let steps = list::height_within(model, ListId::LeakSteps, area);
    let text = extent(lines.len()) + 1;
    let holders = Height::new(3, height(model, ListId::LeakHolders));
    let [closing, left, holders] = stack(area, [Height::new(steps, steps), Height::new(text, text), holders]);
    list::draw(canvas, closing, model, ListId::LeakSteps, "Steps", verdict + progress(exposure));
    let inner = canvas.section(left, title, Text::default(), false);
    canvas.lines(inner, lines);
    let title = format!("Who had {}", exposure.version_names());
    list::draw(canvas, holders, model, ListId::LeakHolders, &title, dim(exposure.period()));
    axis::over_heading(canvas, holders, ListId::LeakHolders, &period(model));
}

fn progress(exposure: &Exposure) -> Text {
    let steps = format!("{} of {} steps", exposure.steps_done(), exposure.steps.len());
    if exposure.is_closed() { good(format!("{} closed, {steps}", sign::GOOD)) } else { warning(steps) }
}
