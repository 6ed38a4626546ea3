//! Draws the selected row in full: beside its list on a wide screen, and else in the room that the lists leave.

use ratatui::layout::Rect;

use super::parts::details;
use super::{Canvas, health, nodes, secret, service};
use crate::model::{ListId, Model, ScreenId};
use crate::rows::selection;
use crate::widgets::below;

/// With fewer lines, a title would stand over almost nothing.
const HEIGHT_MIN: u16 = 4;

/// Whether the screen has no use for a part beside it. The time line of Health gains from every column.
pub fn needs_whole_width(screen: &ScreenId) -> bool {
    fills_the_screen(screen) || *screen == ScreenId::Checks
}

fn fills_the_screen(screen: &ScreenId) -> bool {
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
    )
}

pub fn room_below(canvas: &Canvas<'_>, area: Rect, model: &Model) -> Option<Rect> {
    let screen = model.screen();
    // These say all about their rows by themselves.
    let is_complete = fills_the_screen(screen) || matches!(screen, ScreenId::Why { .. });
    Some(below(canvas.unused(area), 1)).filter(|room| !is_complete && room.height >= HEIGHT_MIN)
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    // Health says what to do directly below its findings.
    if model.focused() != ListId::Checks {
        selected_row(canvas, area, model);
    }
    if *model.screen() == ScreenId::Checks {
        let rest = canvas.unused(area);
        health::draw_passed(canvas, below(rest, u16::from(rest != area)), model);
    }
}

/// Draws the facts about the row, then the secret, service or node that it belongs to.
fn selected_row(canvas: &mut Canvas<'_>, mut area: Rect, model: &Model) {
    if let Some(details) = selection::details(model) {
        area = details::draw(canvas, area, &details);
    }
    if area.height < HEIGHT_MIN {
        return;
    }
    let is_elsewhere = |screen: ScreenId| *model.screen() != screen;
    let secret = selection::secret(model).filter(|it| is_elsewhere(ScreenId::Secret(it.id.clone())));
    let service = || selection::service(model).filter(|it| is_elsewhere(ScreenId::Service(it.id.clone())));
    let node = || selection::of(model).node.filter(|it| it.runs_tasks && is_elsewhere(ScreenId::Node(it.id.clone())));
    if let Some(secret) = secret {
        secret::draw_preview(canvas, area, model, secret);
    } else if let Some(service) = service() {
        service::draw_preview(canvas, area, model, service);
    } else if let Some(node) = node() {
        nodes::draw_preview(canvas, area, model, node);
    }
}
