//! Draws the first steps beside the map of a new cluster, and explains the next one.

use ratatui::layout::Rect;

use crate::keymap::{self, Action, Context};
use crate::model::map::FirstSteps;
use crate::model::{ListId, Model};
use crate::operations::OperationId;
use crate::screens::Canvas;
use crate::screens::parts::layout::{BLANK_LINE, MARGIN, content_width};
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, accent, below, dim, good, key, plain, strong};

pub const WIDTH: u16 = 28;
pub const HEIGHT: u16 = 14;

/// Each step, the operation that takes it, and what is true before it.
const STEPS: [(&str, OperationId, &str); 4] = [
    (
        "Create a secret",
        OperationId::CreateSecret,
        "wardroom stores secrets encrypted, and delivers them to services as files in memory.",
    ),
    (
        "Give it to a service",
        OperationId::GrantSecret,
        "Only the managers have it so far. A worker gets it when it runs a service that needs it.",
    ),
    (
        "Rotate it",
        OperationId::RotateSecret,
        "A rotation puts a new value into the same file. l shows what the service reads.",
    ),
    ("Revoke it", OperationId::RevokeSecret, "Revoking destroys the value, and every worker erases its files."),
];

/// Draws the four steps. Returns the area below them.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, steps: FirstSteps) -> Rect {
    let done_count = steps.are_done.iter().filter(|is_done| **is_done).count();
    let inner = canvas.section(area, "First steps", dim(format!("{done_count} of {}", STEPS.len())));
    for (index, (row, (title, operation, _))) in inner.rows().zip(STEPS).enumerate() {
        if steps.are_done[index] {
            canvas.lines(row, [good(symbol::GOOD) + dim(format!(" {title}"))]);
            continue;
        }
        let is_next = index == next(steps);
        let (marker, title) =
            if is_next { (accent(symbol::INTO), strong(title)) } else { (dim(symbol::WAITING), plain(title)) };
        canvas.lines(row, [marker + " ".into() + title]);
        canvas.text_right_aligned(
            (row.x + MARGIN, row.y),
            content_width(row),
            key_of(model, Action::Change(operation)),
        );
    }
    below(inner, 4 + BLANK_LINE)
}

/// Explains the next step, and offers the demo and the lessons.
pub fn draw_explanation(canvas: &mut Canvas<'_>, area: Rect, model: &Model, steps: FirstSteps) {
    let (.., explanation) = STEPS[next(steps)];
    let free_area = below(canvas.paragraph(area, explanation, Tone::Plain), BLANK_LINE);
    if model.offers_demo() {
        let offers = [("demo", " demo with sample data"), ("learn", " lessons")];
        canvas.lines(free_area, offers.map(|(command, text)| key_of(model, Action::Start(command)) + dim(text)));
    }
}

fn next(steps: FirstSteps) -> usize {
    steps.are_done.iter().position(|is_done| !is_done).unwrap_or(0)
}

/// The key of an action on the map, which the user's settings may have changed.
fn key_of(model: &Model, action: Action) -> Text {
    let bindings = keymap::bindings(&model.options.keys, Context::List(ListId::Memory), false);
    let keys = bindings.into_iter().find(|(_, binding)| binding.action == action);
    keys.and_then(|(keys, _)| Some(key(keys.first()?.name()))).unwrap_or_default()
}
