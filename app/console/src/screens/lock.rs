//! Draws the unlock screen: the locked managers of the connected process, and the field for their key. A locked manager
//! knows no other manager, so no other one is drawn.

use ratatui::layout::{Position, Rect};
use wardroom_api::v1::LockedManager;
use wardroom_view::{format, time};

use super::Canvas;
use crate::model::lock::Shares;
use crate::model::{Locked, Model};
use crate::theme::{Tone, symbol};
use crate::widgets::text::{Dots, dots};
use crate::widgets::{Border, Text, below, dim, plain, strong, to_u16, warning};

const BOX_WIDTH: u16 = 24;
const BOX_HEIGHT: u16 = 5;
/// From this height on, the managers are boxes and the field is explained.
const ROOMY_FROM: u16 = 16;
/// The width of the names before the field and the lines below it, and that of the field.
const LABEL: usize = 12;
const FIELD: u16 = 48;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, locked: &Locked) {
    let managers = locked.facts.as_ref().map_or(&[][..], |facts| &facts.managers);
    let title = match managers {
        [] => "This manager is locked".to_owned(),
        [manager] => format!("{} is locked", name(manager)),
        _ => format!("{} managers are locked", managers.len()),
    };
    let is_roomy = area.height >= ROOMY_FROM;
    let note = if locked.facts.is_none() { dim("asking the manager ...") } else { Text::default() };
    let mut rest = canvas.section(area, title, note, true);
    if is_roomy {
        rest = draw_boxes(canvas, below(rest, u16::from(area.height > ROOMY_FROM + 1)), managers);
        let text = "Other machines keep their programs and files. Nothing can change unless more than half of the \
            managers are unlocked.";
        rest = below(canvas.paragraph(rest, text, Tone::Plain), 1);
    } else if let Some(manager) = managers.first() {
        canvas.lines(rest, [dim(format!("{} needs {}", name(manager), key_name(manager)))]);
        rest = below(rest, 1);
    }
    draw_field(canvas, rest, model, locked);
    let mut lines = Vec::new();
    if is_roomy {
        lines.push(labelled("", dim("Paste the key (SWMKEY-1-...), or one share at a time.")));
    }
    lines.extend(progress(model, locked));
    rest = below(rest, 1);
    let used = to_u16(lines.len());
    canvas.lines(rest, lines);
    rest = below(rest, used + u16::from(is_roomy));
    match &locked.note {
        Some((level, text)) => _ = canvas.paragraph(rest, text, level.tone()),
        None if is_roomy => canvas.lines(rest, [labelled("In a shell", dim("$ ") + plain("wardroom swarm unlock"))]),
        None => {}
    }
}

fn name(manager: &LockedManager) -> &str {
    if manager.hostname.is_empty() { &manager.node_id } else { &manager.hostname }
}

fn key_name(manager: &LockedManager) -> String {
    format!("unlock key {}", manager.unlock_key_epoch)
}

fn labelled(name: &str, text: Text) -> Text {
    strong(name).padded(LABEL) + text
}

/// Draws as many managers as fit side by side. The title counts all of them. Returns the area below.
fn draw_boxes(canvas: &mut Canvas<'_>, area: Rect, managers: &[LockedManager]) -> Rect {
    if managers.is_empty() {
        return area;
    }
    let across = area.width.saturating_sub(1) / (BOX_WIDTH + 2);
    for (at, manager) in (0..across).zip(managers) {
        let place = Rect::new(area.x + 1 + at * (BOX_WIDTH + 2), area.y, BOX_WIDTH, BOX_HEIGHT);
        let inner = canvas.boxed(place, Border::Solid(Tone::Accent), strong(name(manager)), Text::default());
        let lines = [
            warning(format!("{} locked", symbol::WARNING)),
            dim(symbol::SNAPSHOT.repeat(12)),
            dim(format!("needs {}", key_name(manager))),
        ];
        let room = usize::from(inner.width - 2);
        canvas.lines(inner, lines.map(|text| Text::default().padded(room.saturating_sub(text.width()) / 2) + text));
    }
    below(area, BOX_HEIGHT + 1)
}

fn draw_field(canvas: &mut Canvas<'_>, area: Rect, model: &Model, locked: &Locked) {
    if area.height == 0 {
        return;
    }
    let typed = match (locked.is_sending(), locked.opened) {
        (true, _) => "(sent, waiting for a response)".to_owned(),
        (_, true) => "(unlocked)".to_owned(),
        _ => locked.input.shown(model.now_ms),
    };
    let end = canvas.text((area.x + 1, area.y), area.width.saturating_sub(2), labelled("Unlock key", plain(typed)));
    canvas.highlight(Rect::new(area.x + 1 + to_u16(LABEL), area.y, FIELD, 1));
    canvas.cursor = Some(Position::new(end, area.y));
}

/// The shares and the wrong keys so far.
fn progress(model: &Model, locked: &Locked) -> Vec<Text> {
    let mut lines = Vec::new();
    if let Some(Shares { have, need }) = locked.shares() {
        let entered = Dots { count: have as usize, symbol: symbol::GOOD, tone: Tone::Good };
        let missing = Dots { count: need.saturating_sub(have) as usize, symbol: symbol::WAITING, tone: Tone::Dim };
        lines.push(labelled("Shares", dots(&[entered, missing], 16) + plain(format!("  {have} of {need} entered"))));
    }
    let wrong = locked.facts.as_ref().map_or(0, |facts| facts.wrong);
    let waits = locked.until_ms > model.now_ms;
    if wrong > 0 || waits {
        // Round up to the next full second.
        let at = time::clock(locked.until_ms.saturating_add(999));
        let until = if waits { format!("; the next attempt is allowed at {at}") } else { String::new() };
        lines.push(labelled("Attempts", warning(format!("{}{until}", format::count(wrong, "wrong key")))));
    }
    lines
}
