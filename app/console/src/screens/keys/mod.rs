//! Draws the Keys screen. Its upper part shows the layers of keys around a value, and beside them what a thief would
//! get. Below are the certificates and tokens, and the key changes. A small screen shows only the part with the focus.

mod layers;
mod stolen;
mod trusted;

use ratatui::layout::Rect;

use super::Canvas;
use super::parts::layout::{
    BLANK_LINE, Height, TABLE_HEADER_HEIGHT, blank_line_if, from_line, split_by_heights, split_columns,
};
use super::parts::list;
use crate::model::{ListId, Model, ScreenId};
use crate::widgets::{Text, below};

/// The minimum width for drawing the nested keys and the list "If this is stolen" side by side.
const MIN_SIDE_BY_SIDE_WIDTH: u16 = 72;
/// The height of the screen's upper part, the picture of nested keys, when it is drawn without padding.
const MIN_UPPER_HEIGHT: u16 = 12;
/// The maximum height of the screen's upper part, the picture of nested keys. More lines would stay empty.
const MAX_UPPER_HEIGHT: u16 = 35;
const MIN_TRUSTED_HEIGHT: u16 = 4;
const MIN_CHANGES_HEIGHT: u16 = TABLE_HEADER_HEIGHT + 1;
/// With fewer lines than this, the picture of nested keys keeps its minimum height, and spare lines go to the list of
/// certificates.
const MIN_SPACIOUS_HEIGHT: u16 = 24;
/// If the screen has at least this many lines, it also lists the key rotations that have already finished.
const MIN_HEIGHT_FOR_PAST_CHANGES: u16 = 30;

/// Draws the Keys screen: the nested keys that protect a value, the list "If this is stolen" (the thefts), the
/// certificates and join tokens, and the key changes.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    // Forget where the lists were in the previous frame, so that a list that is not drawn does not receive clicks.
    for id in ScreenId::Keys.lists() {
        if let Some(list) = model.list(*id) {
            canvas.geometry.viewport(*id, list).set_lines(Rect::default(), []);
        }
    }
    let min_height = MIN_UPPER_HEIGHT + MIN_TRUSTED_HEIGHT + MIN_CHANGES_HEIGHT;
    if area.width < MIN_SIDE_BY_SIDE_WIDTH || area.height < min_height {
        draw_focused_part(canvas, area, model);
        return;
    }

    let [upper_area, trusted_area, changes_area] = split_vertically(area, model);
    let [layers_area, thefts_area] = split_upper_part(upper_area);
    layers::draw(canvas, layers_area, model);
    if stolen::has_space_for_explanation(thefts_area) {
        stolen::draw(canvas, thefts_area, model);
    } else {
        stolen::draw_list(canvas, thefts_area, model);
        // There is no room to explain the selected theft below its list. So while that list has the focus, the
        // explanation takes the place of the certificates and the key changes.
        if model.focused_list() == ListId::Stolen {
            stolen::draw_explanation(canvas, from_line(area, trusted_area.y), model);
            return;
        }
    }
    trusted::draw(canvas, trusted_area, model);
    draw_changes(canvas, changes_area, model);
}

/// Splits the Keys screen into three areas, from top to bottom: the nested keys with the list of thefts, the
/// certificates and tokens, and the key changes.
fn split_vertically(area: Rect, model: &Model) -> [Rect; 3] {
    let changes_height = changes_height(model, area);
    let is_spacious = area.height >= MIN_SPACIOUS_HEIGHT;
    if !is_spacious && changes_height == 0 {
        // The key changes are hidden, so spend two lines on padding: one below the titles of the upper part, and one
        // between that part and the certificates.
        let upper_area = Rect { height: MIN_UPPER_HEIGHT + BLANK_LINE, ..area };
        return [upper_area, below(area, upper_area.height + BLANK_LINE), Rect::default()];
    }
    split_by_heights(
        area,
        [
            Height::between(MIN_UPPER_HEIGHT, if is_spacious { MAX_UPPER_HEIGHT } else { MIN_UPPER_HEIGHT }),
            Height::between(MIN_TRUSTED_HEIGHT, trusted::height(model)),
            Height::between(MIN_CHANGES_HEIGHT, changes_height),
        ],
    )
}

/// Returns the number of blank lines below the section titles in the upper part of the Keys screen. There is one if
/// `area` has a line to spare.
fn gap_below_title(area: Rect) -> u16 {
    blank_line_if(area.height > MIN_UPPER_HEIGHT)
}

/// Draws only the part that has the focus, for a screen that is too small for all parts.
fn draw_focused_part(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    match model.focused_list() {
        ListId::Certificates | ListId::Tokens => trusted::draw(canvas, area, model),
        ListId::KeyChanges => draw_changes(canvas, area, model),
        ListId::Stolen => stolen::draw(canvas, area, model),
        // The focus is on the picture of nested keys.
        _ if area.width < MIN_SIDE_BY_SIDE_WIDTH => layers::draw(canvas, area, model),
        _ => {
            let [layers_area, thefts_area] = split_upper_part(area);
            layers::draw(canvas, layers_area, model);
            stolen::draw_list(canvas, thefts_area, model);
        }
    }
}

/// Splits the upper part of the Keys screen into the picture of nested keys, on the left, and the list "If this is
/// stolen", which gets a little more than a third of the width.
fn split_upper_part(area: Rect) -> [Rect; 2] {
    const EXTRA_THEFTS_WIDTH: u16 = 4;

    let thefts_width = (area.width / 3 + EXTRA_THEFTS_WIDTH).max(stolen::MIN_WIDTH);
    split_columns(area, area.width.saturating_sub(thefts_width))
}

/// Returns the height of the list of key changes. It is shown in full while a change is running or the list has the
/// focus. Otherwise it gets at most a tenth of a tall screen, and is hidden on a short one.
fn changes_height(model: &Model, area: Rect) -> u16 {
    let changes = &model.screen_cache.keys.changes;
    let has_running_change = changes.iter().any(|change| !change.is_done());
    if model.focused_list() == ListId::KeyChanges || has_running_change {
        list::full_height(model, ListId::KeyChanges)
    } else if area.height >= MIN_HEIGHT_FOR_PAST_CHANGES && !changes.is_empty() {
        list::full_height(model, ListId::KeyChanges).min(area.height / 10)
    } else {
        0
    }
}

fn draw_changes(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    list::draw(canvas, area, model, ListId::KeyChanges, "Key changes", Text::default());
}
