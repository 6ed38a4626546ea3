//! Draws the unlock screen of a locked manager.

use ratatui::layout::{Position, Rect};
use wardroom_api::v1::LockFacts;
use wardroom_view::{format, time};

use super::Canvas;
use crate::model::lock::Shares;
use crate::model::{Locked, Model};
use crate::theme::Tone;
use crate::widgets::{Text, bar, dim, extent, plain, strong, toned, warning, wrap};

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, locked: &Locked) {
    let inner = canvas.section(area, "This manager is locked", Text::default(), true);
    let width = inner.width.saturating_sub(2);
    let prose = |text: &str, tone| wrap(text, width.into()).into_iter().map(move |line| toned(line, tone));
    let named = |name: &str, text: Text| dim(format!("{name:<11}")) + text;
    let roomy = inner.height > 10;
    let spacing = || roomy.then(Text::default);
    let mut lines: Vec<Text> = Vec::new();
    if roomy {
        lines.extend(prose("It cannot serve requests until you enter its unlock key or enough shares.", Tone::Plain));
    }
    lines.extend(spacing());
    match &locked.facts {
        Some(facts) => lines.extend(managers(facts, usize::from(inner.height.saturating_sub(8)).max(1))),
        None => lines.push(dim("asking the manager ...")),
    }
    if let Some(Shares { have, need }) = locked.shares() {
        let shown = bar(have.into(), need.into(), 12, Tone::Accent);
        lines.push(named("shares", shown + plain(format!("  {have} of {need}"))));
    }
    let wrong = locked.facts.as_ref().map_or(0, |facts| facts.wrong);
    let waits = locked.until_ms > model.now_ms;
    if wrong > 0 || waits {
        // Round up to the next full second.
        let at = time::clock(locked.until_ms.saturating_add(999));
        let until = if waits { format!("; the next attempt is allowed at {at}") } else { String::new() };
        lines.push(named("attempts", warning(format!("{}{until}", format::count(wrong, "wrong key")))));
    }
    lines.extend(spacing());
    let key = named(
        "key",
        plain(match (locked.is_sending(), locked.opened) {
            (true, _) => "(sent, waiting for a response)".to_owned(),
            (_, true) => "(unlocked)".to_owned(),
            _ => locked.input.shown(model.now_ms),
        }),
    );
    let cursor = Position::new(inner.x + 1 + extent(key.width()), inner.y + extent(lines.len()));
    lines.push(key);
    if roomy {
        lines.push(named("", dim("SWMKEY-1-... or SWMSHARE-1-..., typed or pasted; never shown")));
    }
    lines.extend(spacing());
    if let Some((level, text)) = &locked.note {
        lines.extend(prose(text, level.tone()));
    }
    if roomy {
        lines.extend([Text::default(), named("in a shell", dim("wardroom swarm unlock"))]);
    }
    canvas.lines(inner, lines);
    if cursor.y < inner.bottom() {
        canvas.cursor = Some(cursor);
    }
}

/// The locked managers, with the number of the key that each needs.
fn managers(facts: &LockFacts, room: usize) -> impl Iterator<Item = Text> {
    let line = |manager: &wardroom_api::v1::LockedManager| {
        let name = if manager.hostname.is_empty() { &manager.node_id } else { &manager.hostname };
        let check = match manager.unlock_key_check.as_str() {
            "" => String::new(),
            check => format!("  check {check}"),
        };
        plain(" ".repeat(11))
            + strong(name)
            + plain(format!(" needs unlock key {}", manager.unlock_key_epoch))
            + dim(check)
    };
    let more = facts.managers.len().saturating_sub(room);
    facts.managers.iter().take(room).map(line).chain((more > 0).then(|| dim(format!("and {more} more"))))
}
