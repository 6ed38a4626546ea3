//! Draws the connections from the leader to the workers, and the values that travel on them.

use ratatui::layout::{Position, Rect};

use super::DrawContext;
use crate::model::motion::Progress;
use crate::screens::Canvas;
use crate::theme::{Tint, Tone, symbol};
use crate::widgets::{Text, accent, bad, dim, line, styled, to_u16};

/// The point above a worker, or above all of them, at which a connection ends.
pub struct Inlet {
    pub x: u16,
    /// Whether the selected secret goes this way.
    pub is_lit: bool,
    pub is_cut: bool,
    /// A version that has just been delivered.
    pub delivery: Option<(u32, Progress)>,
}

/// The lines between the managers and the workers: the leader's own, the one across, and the arrows.
pub fn height(draw_context: &DrawContext<'_>) -> u16 {
    if draw_context.is_roomy { 4 } else { 2 }
}

/// A line of this width with a cut in its middle.
pub fn broken(width: u16) -> Text {
    let dashes = |count: u16| line(symbol::BROKEN_RULE.to_string().repeat(count.into()));
    let before = width.saturating_sub(1) / 2;
    dashes(before) + bad(symbol::BAD) + dashes(width.saturating_sub(before + 1))
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, leader_x: Option<u16>, inlets: &[Inlet]) {
    if inlets.is_empty() {
        return;
    }
    let across_y = area.bottom() - 2;
    let Some(trunk_x) = leader_x else {
        let text = "no leader: the workers keep their secrets";
        let x = area.x + area.width.saturating_sub(to_u16(text.len())) / 2;
        return canvas.unfaded(|canvas| _ = canvas.text((x, across_y), area.right() - x, bad(text)));
    };
    let tone = if inlets.iter().any(|inlet| inlet.is_lit && !inlet.is_cut) { Tone::Accent } else { Tone::Line };
    canvas.text((trunk_x, area.y - 1), 1, accent(symbol::BRANCH_DOWN.to_string()));
    for y in area.y..across_y {
        canvas.text((trunk_x, y), 1, styled(symbol::VERTICAL, tone));
    }
    draw_caption(canvas, Rect { height: across_y - area.y, ..area }, trunk_x);
    draw_across(canvas, across_y, trunk_x, inlets);
    for inlet in inlets {
        let end = if inlet.is_cut {
            bad(symbol::BAD)
        } else if inlet.is_lit {
            accent(symbol::DOWN)
        } else {
            line(symbol::VERTICAL)
        };
        canvas.text((inlet.x, across_y + 1), 1, end);
        if let Some((version, progress)) = inlet.delivery {
            let way = way(area, trunk_x, inlet.x);
            let at = way[progress.of(way.len())];
            let text = accent(format!("v{version}"));
            let width = to_u16(text.width()) + 2;
            canvas.chip((at.x.saturating_sub(width / 2), at.y), width, text, Tint::Accent);
        }
    }
}

/// Says what the connections are, on the side of the leader's line that has more room.
fn draw_caption(canvas: &mut Canvas<'_>, area: Rect, trunk_x: u16) {
    let lines = ["mutual TLS", "only to workers whose tasks need it"];
    let left = trunk_x.saturating_sub(area.x + 1);
    let right = area.right().saturating_sub(trunk_x + 2);
    for (y, text) in (area.y..area.bottom()).zip(lines) {
        if to_u16(text.len()) > left.max(right) {
            continue;
        }
        if right + 3 >= left {
            canvas.text((trunk_x + 2, y), right, dim(text));
        } else {
            canvas.right((area.x, y), left, dim(text));
        }
    }
}

fn draw_across(canvas: &mut Canvas<'_>, y: u16, trunk_x: u16, inlets: &[Inlet]) {
    let columns = || inlets.iter().map(|inlet| inlet.x).chain([trunk_x]);
    let (first, last) = (columns().min().unwrap_or(trunk_x), columns().max().unwrap_or(trunk_x));
    for x in first..=last {
        // The connections that pass this column.
        let passing = || inlets.iter().filter(|inlet| (inlet.x.min(trunk_x)..=inlet.x.max(trunk_x)).contains(&x));
        let is_inlet = inlets.iter().any(|inlet| inlet.x == x);
        let is_cut = passing().all(|inlet| inlet.is_cut);
        let symbol = if is_cut && !is_inlet && x != trunk_x {
            symbol::BROKEN_RULE
        } else {
            symbol::joint(x == trunk_x, is_inlet, x > first, x < last)
        };
        let is_lit = passing().any(|inlet| inlet.is_lit && !inlet.is_cut);
        canvas.text((x, y), 1, styled(symbol.to_string(), if is_lit { Tone::Accent } else { Tone::Line }));
    }
}

/// The cells from the leader to a worker.
fn way(area: Rect, from_x: u16, to_x: u16) -> Vec<Position> {
    let across_y = area.bottom() - 2;
    let down = (area.y..across_y).map(|y| Position::new(from_x, y));
    let across = (0..=from_x.abs_diff(to_x)).map(|step| if from_x < to_x { from_x + step } else { from_x - step });
    let across = across.map(|x| Position::new(x, across_y));
    down.chain(across).chain([Position::new(to_x, across_y + 1)]).collect()
}
