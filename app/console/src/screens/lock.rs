//! Draws the unlock screen: the locked managers in the process that the console is connected to, and the field for
//! their unlock key.
//!
//! A locked manager knows nothing about the rest of the cluster, so managers in other processes are not drawn.

use ratatui::layout::{Position, Rect};
use wardroom_api::v1::LockedManager;
use wardroom_view::{format, time};

use super::Canvas;
use super::parts::layout::{BLANK_LINE, COLUMN_GAP, MARGIN, blank_line_if, content_width, wrap_width};
use crate::model::lock::Shares;
use crate::model::{Model, UnlockScreen};
use crate::theme::{Tone, symbol};
use crate::widgets::text::{Dots, dots};
use crate::widgets::{Border, Text, below, dim, plain, strong, to_u16, warning};

const BOX_WIDTH: u16 = 24;
const BOX_HEIGHT: u16 = 5;
/// If the screen has at least this many lines, each manager is drawn as a box, and help texts surround the field for
/// the key.
const MIN_SPACIOUS_HEIGHT: u16 = 16;
/// From this height on, a blank line separates the title from the boxes.
const MIN_HEIGHT_FOR_TITLE_GAP: u16 = 18;
/// The width of the labels, such as `Unlock key` and `Shares`.
const LABEL_WIDTH: usize = 12;
const FIELD_WIDTH: u16 = 48;
/// The width of the shaded bar that stands for a manager's encrypted data.
const ENCRYPTED_BAR_WIDTH: usize = 12;
const MAX_SHARE_DOTS: usize = 16;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, locked: &UnlockScreen) {
    let (managers, note) = match &locked.status {
        Some(status) => (status.managers.as_slice(), Text::default()),
        None => (&[][..], dim("asking the manager ...")),
    };
    let title = match managers {
        [] => "This manager is locked".to_owned(),
        [manager] => format!("{} is locked", manager_name(manager)),
        _ => format!("{} managers are locked", managers.len()),
    };
    let mut free_area = canvas.focused_section(area, title, note);

    let is_spacious = area.height >= MIN_SPACIOUS_HEIGHT;
    if is_spacious {
        free_area = below(free_area, blank_line_if(area.height >= MIN_HEIGHT_FOR_TITLE_GAP));
        free_area = draw_manager_boxes(canvas, free_area, managers);
        let text = "Other machines keep their programs and files. Nothing can change unless more than half of the \
            managers are unlocked.";
        free_area = below(canvas.paragraph(free_area, text, Tone::Plain), BLANK_LINE);
    } else if let Some(manager) = managers.first() {
        canvas.lines(free_area, [dim(format!("{} needs {}", manager_name(manager), key_name(manager)))]);
        free_area = below(free_area, 1);
    }

    draw_key_field(canvas, free_area, model, locked);
    free_area = below(free_area, 1);

    let mut lines = Vec::new();
    if is_spacious {
        lines.push(labelled("", dim("Paste the key (SWMKEY-1-...), or one share at a time.")));
    }
    lines.extend(progress_lines(model, locked));
    let used_height = to_u16(lines.len());
    canvas.lines(free_area, lines);
    free_area = below(free_area, used_height + blank_line_if(is_spacious));

    if let Some((level, text)) = &locked.note {
        canvas.paragraph(free_area, text, level.tone());
    } else if is_spacious {
        canvas.lines(free_area, [labelled("In a shell", dim("$ ") + plain("wardroom swarm unlock"))]);
    }
}

fn manager_name(manager: &LockedManager) -> &str {
    if manager.hostname.is_empty() { &manager.node_id } else { &manager.hostname }
}

fn key_name(manager: &LockedManager) -> String {
    format!("unlock key {}", manager.unlock_key_epoch)
}

fn labelled(label: &str, text: Text) -> Text {
    strong(label).padded(LABEL_WIDTH) + text
}

/// Draws a box for as many managers as fit side by side. Returns the area below.
fn draw_manager_boxes(canvas: &mut Canvas<'_>, area: Rect, managers: &[LockedManager]) -> Rect {
    if managers.is_empty() {
        return area;
    }
    let box_pitch = BOX_WIDTH + COLUMN_GAP;
    let max_boxes = area.width.saturating_sub(MARGIN) / box_pitch;
    for (index, manager) in (0..max_boxes).zip(managers) {
        let box_area = Rect::new(area.x + MARGIN + index * box_pitch, area.y, BOX_WIDTH, BOX_HEIGHT);
        let inner =
            canvas.draw_box(box_area, Border::Solid(Tone::Accent), strong(manager_name(manager)), Text::default());
        let lines = [
            warning(format!("{} locked", symbol::WARNING)),
            dim(symbol::SNAPSHOT.repeat(ENCRYPTED_BAR_WIDTH)),
            dim(format!("needs {}", key_name(manager))),
        ];
        canvas.lines(inner, lines.map(|text| centred(text, wrap_width(inner))));
    }
    below(area, BOX_HEIGHT + BLANK_LINE)
}

fn centred(text: Text, width: usize) -> Text {
    let indent = width.saturating_sub(text.width()) / 2;
    Text::default().padded(indent) + text
}

/// Draws the input field for the unlock key, and puts the cursor in it. It shows a placeholder, never the key itself.
fn draw_key_field(canvas: &mut Canvas<'_>, area: Rect, model: &Model, locked: &UnlockScreen) {
    if area.height == 0 {
        return;
    }
    let content = if locked.is_sending() {
        "(sent, waiting for a response)".to_owned()
    } else if locked.is_unlocked {
        "(unlocked)".to_owned()
    } else {
        locked.input.placeholder_text(model.now_ms)
    };
    let x = area.x + MARGIN;
    let end = canvas.text((x, area.y), content_width(area), labelled("Unlock key", plain(content)));
    canvas.highlight(Rect::new(x + to_u16(LABEL_WIDTH), area.y, FIELD_WIDTH, 1));
    canvas.cursor = Some(Position::new(end, area.y));
}

/// Returns lines that say how many shares (parts of a split unlock key) and how many wrong keys have been entered so
/// far.
fn progress_lines(model: &Model, locked: &UnlockScreen) -> Vec<Text> {
    let mut lines = Vec::new();
    if let Some(Shares { have, need }) = locked.shares() {
        let entered = Dots { count: have as usize, symbol: symbol::GOOD, tone: Tone::Good };
        let missing = Dots { count: need.saturating_sub(have) as usize, symbol: symbol::WAITING, tone: Tone::Dim };
        let progress = dots(&[entered, missing], MAX_SHARE_DOTS) + plain(format!("  {have} of {need} entered"));
        lines.push(labelled("Shares", progress));
    }

    let wrong_key_count = locked.status.as_ref().map_or_default(|status| status.wrong);
    let must_wait = locked.retry_at_ms > model.now_ms;
    if wrong_key_count > 0 || must_wait {
        // Round up to the next full second.
        let allowed_at = time::clock(locked.retry_at_ms.saturating_add(999));
        let wait = if must_wait { format!("; the next attempt is allowed at {allowed_at}") } else { String::new() };
        lines.push(labelled("Attempts", warning(format!("{}{wait}", format::count(wrong_key_count, "wrong key")))));
    }
    lines
}
