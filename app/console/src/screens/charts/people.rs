//! Draws the list of people, and on a wide screen the selected one beside the services and secrets within reach.

use ratatui::layout::Rect;
use wardroom_api::v1::AuditRecord;
use wardroom_view::history::index;

use crate::model::size::WIDEST;
use crate::model::{ListId, Model};
use crate::rows::lists::access::{people, teams};
use crate::rows::selection;
use crate::screens::parts::layout::columns;
use crate::screens::parts::{details, list};
use crate::screens::{Canvas, tasks};
use crate::widgets::{Text, below, dim};

/// The lines that the selected row needs, with the empty one above it.
const SELECTED_MIN: u16 = 5;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let most = if area.height > 4 * SELECTED_MIN { area.height * 3 / 5 } else { area.height.saturating_sub(1) };
    let above = Rect { height: list::height_within(model, ListId::People, area).min(most), ..area };
    let has_rows = model.list(ListId::People).is_some_and(|list| !list.keys.is_empty());
    let note = if has_rows { dim("the secrets that each can read") } else { Text::default() };
    list::draw(canvas, above, model, ListId::People, "", note);
    let rest = canvas.unused(area);
    canvas.lines(rest, [people::unnamed_admins(model)]);
    let rest = below(rest, 2);
    let Some(facts) = selection::details(model).filter(|_| rest.height >= SELECTED_MIN - 1) else { return };
    let is_wide = model.size.width >= WIDEST;
    let [left, right] = columns(rest, if is_wide { rest.width * 9 / 20 } else { rest.width });
    let is_by_people = |record: &AuditRecord| record.actor != "system" && !index::is_routine(record);
    let rest = details::draw(canvas, left, &facts);
    tasks::draw_latest(canvas, rest, model, "Latest by everyone", is_by_people);
    if !is_wide {
        return;
    }
    let mut rest = right;
    if let Some(reach) = teams::Reach::of(model, &selection::of(model)) {
        let inner = canvas.section(right, "Services and secrets within reach", Text::default(), false);
        canvas.lines(inner, teams::tree(model, reach, usize::from(inner.height.saturating_sub(2))));
        rest = below(canvas.unused(right), 1);
    }
    tasks::draw_latest(canvas, rest, model, "Latest refusals", AuditRecord::is_refusal);
}
