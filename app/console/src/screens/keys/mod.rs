//! Draws the screen Keys: the layers of keys around a value, beside them what a thief would get, and below both who is
//! trusted and the key changes. A small screen leaves out the parts that do not have the focus.

mod layers;
mod stolen;
mod trusted;

use ratatui::layout::Rect;

use super::Canvas;
use super::parts::layout::{Height, columns, stack};
use super::parts::list;
use crate::model::{ListId, Model, ScreenId};
use crate::widgets::{Text, below};

/// The least width for the layers beside the thefts.
const SIDE_BY_SIDE: u16 = 72;
/// The heights of the upper part: for the boxes without air, and beyond which it would be empty.
const UPPER_MIN: u16 = 12;
const UPPER_MAX: u16 = 35;
const TRUSTED_MIN: u16 = 4;
/// A title, the headings and one row.
const CHANGES_MIN: u16 = 3;
/// Below this height, the spare lines go to the certificates.
const ROOMY: u16 = 24;
/// From this height on, key changes are also shown after they have finished.
const TALL: u16 = 30;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    // A list that is left out must not take clicks at its earlier place.
    for id in ScreenId::Keys.lists() {
        if let Some(list) = model.list(*id) {
            canvas.geometry.viewport(*id, list).set_lines(Rect::default(), []);
        }
    }
    if area.width < SIDE_BY_SIDE || area.height < UPPER_MIN + TRUSTED_MIN + CHANGES_MIN {
        return focused_part(canvas, area, model);
    }
    let [upper, trusted, changes] = parts(area, model);
    let [left, right] = split(upper);
    layers::draw(canvas, left, model);
    if stolen::has_room_to_explain(right) {
        stolen::draw(canvas, right, model);
    } else {
        stolen::draw_list(canvas, right, model);
        if model.focused() == ListId::Stolen {
            return stolen::explain(canvas, below(area, trusted.y - area.y), model);
        }
    }
    trusted::draw(canvas, trusted, model);
    draw_changes(canvas, changes, model);
}

/// The areas of the upper part, of the certificates and of the key changes.
fn parts(area: Rect, model: &Model) -> [Rect; 3] {
    let changes = changes_height(model, area);
    if area.height < ROOMY && changes == 0 {
        // Empty lines below the first titles and above the next one are worth two certificates.
        let upper = Rect { height: UPPER_MIN + 1, ..area };
        return [upper, below(area, upper.height + 1), Rect::default()];
    }
    let upper = Height::new(UPPER_MIN, if area.height < ROOMY { UPPER_MIN } else { UPPER_MAX });
    stack(area, [upper, Height::new(TRUSTED_MIN, trusted::height(model)), Height::new(CHANGES_MIN, changes)])
}

/// The empty lines below a title of the upper part.
fn gap_below_title(area: Rect) -> u16 {
    u16::from(area.height > UPPER_MIN)
}

fn focused_part(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    match model.focused() {
        ListId::Certificates | ListId::Tokens => trusted::draw(canvas, area, model),
        ListId::KeyChanges => draw_changes(canvas, area, model),
        ListId::Stolen => stolen::draw(canvas, area, model),
        _ if area.width < SIDE_BY_SIDE => layers::draw(canvas, area, model),
        _ => {
            let [left, right] = split(area);
            layers::draw(canvas, left, model);
            stolen::draw_list(canvas, right, model);
        }
    }
}

/// The areas of the layers and of the thefts.
fn split(area: Rect) -> [Rect; 2] {
    let thefts = (area.width / 3 + 4).max(stolen::WIDTH_MIN);
    columns(area, area.width.saturating_sub(thefts))
}

fn changes_height(model: &Model, area: Rect) -> u16 {
    let changes = &model.screen_cache.keys.changes;
    let is_under_way = changes.iter().any(|change| !change.is_done());
    if model.focused() == ListId::KeyChanges || is_under_way {
        list::height(model, ListId::KeyChanges)
    } else if area.height >= TALL && !changes.is_empty() {
        list::height(model, ListId::KeyChanges).min(area.height / 10)
    } else {
        0
    }
}

fn draw_changes(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    list::draw(canvas, area, model, ListId::KeyChanges, "Key changes", Text::default());
}
