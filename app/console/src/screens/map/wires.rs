//! Draws the connections from the leader to the workers, and the values that travel on them.
//!
//! A vertical trunk leads down from the leader to a horizontal bus. From the bus, an arrow points down to each worker.

use ratatui::layout::{Position, Rect};

use super::DrawContext;
use crate::model::motion::Progress;
use crate::screens::Canvas;
use crate::screens::parts::layout::{BORDER, MARGIN, first_lines};
use crate::theme::{Tint, Tone, symbol};
use crate::widgets::{Text, accent, bad, dim, line, styled, to_u16};

/// The point at which a line from the leader ends. It is above one worker, or above the box that contains all workers.
pub struct Endpoint {
    pub x: u16,
    pub has_selected_secret: bool,
    pub is_unreachable: bool,
    pub delivery: Option<Delivery>,
}

impl Endpoint {
    /// Whether the line to this worker is highlighted, which it is if the worker has the selected secret and is
    /// reachable.
    fn is_highlighted(&self) -> bool {
        self.has_selected_secret && !self.is_unreachable
    }
}

/// The state of the animation in which a new version of the selected secret travels from the leader to a worker.
#[derive(Clone, Copy)]
pub struct Delivery {
    pub version: u32,
    pub progress: Progress,
}

/// The height of the horizontal line above the workers, together with the arrows that point down from it.
const BUS_AND_ARROWS_HEIGHT: u16 = 2;
/// The height of the vertical line below the leader on a tall map. On a short map, the horizontal line comes directly
/// below the leader.
const TRUNK_HEIGHT: u16 = 2;

/// The number of lines between the managers and the workers.
pub fn height(context: &DrawContext<'_>) -> u16 {
    if context.is_spacious { TRUNK_HEIGHT + BUS_AND_ARROWS_HEIGHT } else { BUS_AND_ARROWS_HEIGHT }
}

/// A dashed line of this width with a cross in its middle.
pub fn broken_connection(width: u16) -> Text {
    let left_width = width.saturating_sub(1) / 2;
    let right_width = width.saturating_sub(left_width + 1);
    dashes(left_width) + bad(symbol::BAD) + dashes(right_width)
}

fn dashes(width: u16) -> Text {
    line(symbol::BROKEN_RULE.to_string().repeat(width.into()))
}

/// Draws a vertical line down from the leader (the trunk), a horizontal line (the bus), and an arrow from the bus to
/// each endpoint. If there is no leader, draws a message instead.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, leader_x: Option<u16>, endpoints: &[Endpoint]) {
    if endpoints.is_empty() {
        return;
    }
    let bus_y = area.bottom() - BUS_AND_ARROWS_HEIGHT;
    let Some(trunk_x) = leader_x else {
        let text = "no leader: the workers keep their secrets";
        let x = area.x + area.width.saturating_sub(to_u16(text.len())) / 2;
        canvas.without_dimming(|canvas| {
            canvas.text((x, bus_y), area.right() - x, bad(text));
        });
        return;
    };

    let trunk_tone = if endpoints.iter().any(Endpoint::is_highlighted) { Tone::Accent } else { Tone::Line };
    // The trunk starts with a junction in the bottom border of the leader's box, just above the area.
    canvas.text((trunk_x, area.y - BORDER), 1, accent(symbol::BRANCH_DOWN.to_string()));
    for y in area.y..bus_y {
        canvas.text((trunk_x, y), 1, styled(symbol::VERTICAL, trunk_tone));
    }
    draw_caption(canvas, first_lines(area, bus_y - area.y), trunk_x);
    draw_bus(canvas, bus_y, trunk_x, endpoints);

    for endpoint in endpoints {
        let arrow = if endpoint.is_unreachable {
            bad(symbol::BAD)
        } else if endpoint.has_selected_secret {
            accent(symbol::DOWN)
        } else {
            line(symbol::VERTICAL)
        };
        canvas.text((endpoint.x, bus_y + 1), 1, arrow);
        if let Some(delivery) = endpoint.delivery {
            draw_delivery(canvas, &path_to_worker(area, trunk_x, endpoint.x), delivery);
        }
    }
}

/// Draws one frame of a delivery's animation: a label such as `v4`, at the point that it has reached on `path`, the way
/// from the leader to the worker.
fn draw_delivery(canvas: &mut Canvas<'_>, path: &[Position], delivery: Delivery) {
    let position = path[delivery.progress.current_step(path.len())];
    let label = accent(format!("v{}", delivery.version));
    let width = to_u16(label.width()) + 2 * MARGIN;
    canvas.chip((position.x.saturating_sub(width / 2), position.y), width, label, Tint::Accent);
}

/// Writes a caption, starting with "mutual TLS", beside the vertical line below the leader. It goes on the right,
/// unless the left has clearly more space.
fn draw_caption(canvas: &mut Canvas<'_>, area: Rect, trunk_x: u16) {
    /// The caption goes on the left only if that side is wider than the right by more than this many columns.
    const RIGHT_SIDE_BIAS: u16 = 3;

    let lines = ["mutual TLS", "only to workers whose tasks need it"];
    let right_x = trunk_x + 1 + MARGIN;
    let left_width = trunk_x.saturating_sub(area.x + MARGIN);
    let right_width = area.right().saturating_sub(right_x);
    for (y, text) in (area.y..area.bottom()).zip(lines) {
        if to_u16(text.len()) > left_width.max(right_width) {
            continue;
        }
        if right_width + RIGHT_SIDE_BIAS >= left_width {
            canvas.text((right_x, y), right_width, dim(text));
        } else {
            canvas.text_right_aligned((area.x, y), left_width, dim(text));
        }
    }
}

/// Draws the horizontal line that distributes the leader's connection to the workers. It is dashed where it leads only
/// to unreachable workers, and highlighted where it leads to a worker with the selected secret.
fn draw_bus(canvas: &mut Canvas<'_>, y: u16, trunk_x: u16, endpoints: &[Endpoint]) {
    let left = endpoints.iter().map(|endpoint| endpoint.x).fold(trunk_x, u16::min);
    let right = endpoints.iter().map(|endpoint| endpoint.x).fold(trunk_x, u16::max);
    for x in left..=right {
        // The line in this column serves the workers whose way from the trunk passes through it.
        let mut served_endpoints =
            endpoints.iter().filter(|endpoint| (endpoint.x.min(trunk_x)..=endpoint.x.max(trunk_x)).contains(&x));
        let is_broken = served_endpoints.clone().all(|endpoint| endpoint.is_unreachable);
        let tone = if served_endpoints.any(Endpoint::is_highlighted) { Tone::Accent } else { Tone::Line };

        let has_trunk = x == trunk_x;
        let has_endpoint = endpoints.iter().any(|endpoint| endpoint.x == x);
        let symbol = if is_broken && !has_endpoint && !has_trunk {
            symbol::BROKEN_RULE
        } else {
            let (continues_left, continues_right) = (x > left, x < right);
            symbol::joint(has_trunk, has_endpoint, continues_left, continues_right)
        };
        canvas.text((x, y), 1, styled(symbol.to_string(), tone));
    }
}

/// Returns the screen positions along the line from the leader to a worker: down from the leader, sideways along the
/// horizontal line, and down to the worker.
fn path_to_worker(area: Rect, trunk_x: u16, worker_x: u16) -> Vec<Position> {
    let bus_y = area.bottom() - BUS_AND_ARROWS_HEIGHT;
    let mut path: Vec<Position> = (area.y..bus_y).map(|y| Position::new(trunk_x, y)).collect();
    for distance in 0..=trunk_x.abs_diff(worker_x) {
        let x = if trunk_x < worker_x { trunk_x + distance } else { trunk_x - distance };
        path.push(Position::new(x, bus_y));
    }
    path.push(Position::new(worker_x, bus_y + 1));
    path
}
