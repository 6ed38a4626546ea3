//! Draws the list of people and a preview of the selected person. A wide screen also shows what that person can access.

use ratatui::layout::Rect;
use wardroom_api::v1::AuditRecord;

use crate::model::size::WIDEST;
use crate::model::{ListId, Model};
use crate::rows::lists::access::{people, teams};
use crate::rows::selection;
use crate::screens::parts::layout::{BLANK_LINE, first_lines, split_columns};
use crate::screens::parts::{details, list};
use crate::screens::{Canvas, preview, tasks};
use crate::widgets::{Text, below, dim};

/// Up to this screen height, the list of people may fill the screen. On a taller screen, it takes at most three fifths
/// of the lines and leaves the rest to the preview.
const MAX_HEIGHT_FOR_FULL_LIST: u16 = 20;
/// The height of the note below the list, which says who is an admin without being listed, such as root.
const ADMINS_LINE_HEIGHT: u16 = 1;
/// The lines that are kept free for what follows the tree of services and secrets.
const TREE_NOTES_HEIGHT: u16 = 2;
const MIN_WIDE_TREE_HEIGHT: u16 = 24;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let max_list_height = if area.height > MAX_HEIGHT_FOR_FULL_LIST {
        area.height * 3 / 5
    } else {
        area.height.saturating_sub(ADMINS_LINE_HEIGHT)
    };
    let list_area = first_lines(area, list::height_within(model, ListId::People, area).min(max_list_height));
    let has_rows = model.list(ListId::People).is_some_and(|list| !list.keys.is_empty());
    let note = if has_rows { dim("the secrets that each can read") } else { Text::default() };
    list::draw_under_tabs(canvas, list_area, model, ListId::People, note);

    let free_area = canvas.unused_area(area);
    canvas.lines(free_area, [people::unnamed_admins_note(model)]);
    let preview_area = below(free_area, ADMINS_LINE_HEIGHT + BLANK_LINE);
    if preview_area.height < preview::MIN_HEIGHT {
        return;
    }
    let Some(row_details) = selection::details(model) else { return };

    let is_wide = model.size.width >= WIDEST;
    let details_width = if is_wide { preview_area.width * 9 / 20 } else { preview_area.width };
    let [left, right] = split_columns(preview_area, details_width);
    let free_area = details::draw(canvas, left, &row_details);
    if !is_wide {
        return;
    }
    // With enough lines, the tree gets the whole width, which it needs for the names of the services.
    let (tree_area, refusals_area) = if free_area.height >= MIN_WIDE_TREE_HEIGHT {
        (Rect { width: area.width, ..free_area }, first_lines(right, free_area.y - right.y - BLANK_LINE))
    } else {
        (right, free_area)
    };
    tasks::draw_latest_records(canvas, refusals_area, model, "Latest refusals", AuditRecord::is_refusal);
    if let Some(access) = teams::AccessScope::of_selection(model, &selection::current(model)) {
        let inner = canvas.section(tree_area, "Services and secrets within reach", Text::default());
        canvas.lines(inner, teams::access_tree(model, access, inner.height.saturating_sub(TREE_NOTES_HEIGHT).into()));
    }
}
