//! Draws the preview of the selected row: beside its list on a wide screen, and otherwise in the space below the lists.

use ratatui::layout::Rect;

use super::parts::details;
use super::parts::layout::free_space;
use super::{Canvas, nodes, secret, service};
use crate::model::{ListId, Model, ScreenId};
use crate::rows::selection;

/// The minimum height for a preview of the selected row. With fewer lines, little more than its title would fit.
pub const MIN_HEIGHT: u16 = 4;

/// Whether the screen needs the terminal's whole width, so that no preview fits at its side. The Health screen is one
/// of them, because of its time line of due dates.
pub fn needs_whole_width(screen: &ScreenId) -> bool {
    has_own_layout(screen) || *screen == ScreenId::Checks
}

/// Whether the screen lays out its whole area by itself, so that no generic preview of the selected row must be added.
fn has_own_layout(screen: &ScreenId) -> bool {
    matches!(
        screen,
        ScreenId::Cluster
            | ScreenId::Alerts
            | ScreenId::Raft
            | ScreenId::Keys
            | ScreenId::Grants
            | ScreenId::Nodes
            | ScreenId::People
            | ScreenId::Services
            | ScreenId::Logs { .. }
            | ScreenId::Leak { .. }
            | ScreenId::Join
            | ScreenId::Why { .. }
    )
}

/// The area for a preview below what the screen has drawn. `None` if the screen needs no preview, or has no space left.
pub fn area_below_lists(canvas: &Canvas<'_>, area: Rect, model: &Model) -> Option<Rect> {
    let screen = model.screen();
    if has_own_layout(screen) {
        return None;
    }
    let free_area = free_space(canvas, area);
    (free_area.height >= MIN_HEIGHT).then_some(free_area)
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    // The Health screen has already drawn the details of the selected finding, directly below its list.
    if model.focused_list() != ListId::Checks {
        draw_selected_row(canvas, area, model);
    }
}

/// Draws the details of the row, and then the secret, service or node that it belongs to. An object is skipped if the
/// current screen is that object's own page.
fn draw_selected_row(canvas: &mut Canvas<'_>, mut area: Rect, model: &Model) {
    if let Some(details) = selection::details(model) {
        area = details::draw(canvas, area, &details);
    }
    if area.height < MIN_HEIGHT {
        return;
    }

    let screen = model.screen();
    if let Some(secret) = selection::secret(model)
        && *screen != ScreenId::Secret(secret.id.clone())
    {
        secret::draw_preview(canvas, area, model, secret);
    } else if let Some(service) = selection::service(model)
        && *screen != ScreenId::Service(service.id.clone())
    {
        service::draw_preview(canvas, area, model, service);
    } else if let Some(node) = selection::current(model).node
        && node.runs_tasks
        && *screen != ScreenId::Node(node.id.clone())
    {
        nodes::draw_preview(canvas, area, model, node);
    }
}
