//! Draws the managers in a row, with the connections on which the leader replicates its log. The leader is in the
//! middle, and a new one slides there.

use ratatui::layout::Rect;
use wardroom_api::v1::Secret;
use wardroom_view::managers::{LAG_NOTED, Manager, Quorum, managers};
use wardroom_view::{format, secrets};

use super::{DrawContext, place};
use crate::model::map::Machine;
use crate::model::motion::{Motion, Progress};
use crate::rows::lists::cluster::raft::{self, LogPosition, log_position};
use crate::screens::Canvas;
use crate::theme::{Tint, Tone, symbol};
use crate::widgets::{Border, Text, accent, bad, dim, line, plain, strong, styled, to_u16, warning};

const WIDTH_MIN: u16 = 15;
const WIDTH_MAX: u16 = 40;
const GAP_MIN: u16 = 3;
/// A shorter bar would say nothing about the log.
const LOG_CELLS_MIN: usize = 5;

/// What the connections to the workers need to know.
pub struct Row {
    pub height: u16,
    /// The column below which the leader's connections begin.
    pub leader_x: Option<u16>,
    /// Whether the leader is still on its way there.
    pub is_moving: bool,
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, draw_context: &DrawContext<'_>) -> Row {
    let last_leader = draw_context.model.leadership.last.as_ref().map(|leader| leader.node_id.as_str());
    let by_name = managers(&draw_context.model.cluster);
    let leader = by_name.iter().find(|manager| manager.leads()).map(|manager| manager.node.id.as_str());
    let found = around(&by_name, leader.or(last_leader));
    let count = to_u16(found.len()).max(1);
    let width = ((area.width + GAP_MIN) / count).saturating_sub(GAP_MIN);
    if width < WIDTH_MIN {
        return draw_together(canvas, area, draw_context, &found);
    }
    let gap = if width > 20 { (area.width / 16).min(12) } else { GAP_MIN };
    let width = ((area.width + gap) / count).saturating_sub(gap).clamp(WIDTH_MIN, WIDTH_MAX);
    let left = area.x + area.width.saturating_sub(count * (width + gap) - gap) / 2;
    // A Docker Swarm does not report its log.
    let has_log = found.iter().any(|manager| manager.status.is_some_and(|status| status.last_index > 0));
    let height = if draw_context.is_roomy && has_log { 4 } else { 3 };
    let boxes: Vec<Rect> = (0..count).map(|at| Rect::new(left + at * (width + gap), area.y, width, height)).collect();
    let leader = found.iter().position(Manager::leads);
    let row = Row { height, leader_x: leader.map(|at| boxes[at].x + width / 2), is_moving: false };
    if let Some((replaced, progress)) = election(draw_context, &by_name) {
        draw_sliding(canvas, draw_context, &around(&by_name, Some(replaced)), &found, &boxes, progress);
        return Row { is_moving: true, ..row };
    }
    for (manager, area) in found.iter().zip(&boxes) {
        draw_one(canvas, *area, draw_context, manager);
    }
    for (at, pair) in boxes.windows(2).enumerate() {
        let between = Rect::new(pair[0].right(), area.y + 1, gap, 1);
        let is_rightwards = leader.is_none_or(|leader| leader <= at);
        let follower = &found[if is_rightwards { at + 1 } else { at }];
        if follower.lost.is_some() || (leader.is_none() && found[at].lost.is_some()) {
            canvas.text((between.x, between.y), gap, super::wires::broken(gap));
        } else if leader.is_some() {
            draw_replication(canvas, between, draw_context, is_rightwards);
        } else {
            canvas.text((between.x, between.y), gap, line(symbol::RULE.to_string().repeat(gap.into())));
        }
    }
    row
}

/// The managers in their order, but with this one in the middle.
fn around<'a>(by_name: &[Manager<'a>], middle: Option<&str>) -> Vec<Manager<'a>> {
    let mut ordered = by_name.to_vec();
    if let Some(at) = ordered.iter().position(|manager| Some(manager.node.id.as_str()) == middle) {
        let manager = ordered.remove(at);
        ordered.insert(ordered.len() / 2, manager);
    }
    ordered
}

/// The leader that has just been replaced.
fn election<'a>(draw_context: &DrawContext<'_>, managers: &[Manager<'a>]) -> Option<(&'a str, Progress)> {
    managers.iter().find_map(|manager| {
        let motion = Motion::Replaced { node_id: manager.node.id.clone() };
        Some((manager.node.id.as_str(), draw_context.model.motions.progress(&motion, draw_context.model.now_ms)?))
    })
}

fn storing(draw_context: &DrawContext<'_>) -> Option<Progress> {
    let secret_id = draw_context.distribution.as_ref()?.secret.id.clone();
    draw_context.model.motions.progress(&Motion::Stored { secret_id }, draw_context.model.now_ms)
}

/// An arrow away from the leader. A new version travels along it.
fn draw_replication(canvas: &mut Canvas<'_>, area: Rect, draw_context: &DrawContext<'_>, is_rightwards: bool) {
    let shaft = symbol::RULE.to_string().repeat(usize::from(area.width - 1));
    let arrow = if is_rightwards { shaft + symbol::RIGHT } else { format!("{}{shaft}", symbol::LEFT) };
    canvas.text((area.x, area.y), area.width, accent(arrow));
    if let Some(progress) = storing(draw_context) {
        let step = to_u16(progress.of(area.width.into()));
        let x = if is_rightwards { area.x + step } else { area.right() - 1 - step };
        canvas.text((x, area.y), 1, strong(symbol::ENTRY));
    }
}

/// Draws each manager on the way from its last place to its new one, the leader in front.
fn draw_sliding(
    canvas: &mut Canvas<'_>,
    draw_context: &DrawContext<'_>,
    before: &[Manager<'_>],
    now: &[Manager<'_>],
    boxes: &[Rect],
    progress: Progress,
) {
    let mut moves: Vec<(&Manager<'_>, &Rect)> = now.iter().zip(boxes).collect();
    moves.sort_by_key(|(manager, _)| manager.leads());
    for (manager, to) in moves {
        let from = before.iter().position(|known| known.node.id == manager.node.id).map_or(to.x, |at| boxes[at].x);
        let step = to_u16(progress.of(from.abs_diff(to.x).into()));
        let area = Rect { x: if from < to.x { from + step } else { from - step }, ..*to };
        canvas.clear(area);
        draw_one(canvas, area, draw_context, manager);
    }
}

fn border(manager: &Manager<'_>) -> Border {
    if manager.lost.is_some() {
        Border::Broken(Tone::Bad)
    } else if manager.leads() {
        Border::Solid(Tone::Accent)
    } else {
        Border::Solid(Tone::Line)
    }
}

fn state(draw_context: &DrawContext<'_>, manager: &Manager<'_>) -> Text {
    if manager.leads() { accent("leader") } else { raft::state_text(draw_context.model, manager) }
}

fn draw_one(canvas: &mut Canvas<'_>, area: Rect, draw_context: &DrawContext<'_>, manager: &Manager<'_>) {
    let name = raft::name(manager);
    let has_state_in_title = to_u16(name.width() + state(draw_context, manager).width()) + 9 <= area.width;
    let inner = canvas.boxed(area, border(manager), name, state(draw_context, manager));
    // The leader's connections leave from the middle of the last line.
    let has_state_below = !has_state_in_title && to_u16(state(draw_context, manager).width()) + 4 < area.width / 2 + 1;
    if has_state_below {
        canvas.right(
            (area.x, area.bottom() - 1),
            area.width - 2,
            Text::from(" ") + state(draw_context, manager) + " ".into(),
        );
    }
    let mut shows_state = has_state_in_title || has_state_below;
    let machine = Machine::Manager(&manager.node.id);
    place(canvas, machine, area, false);
    if draw_context.is_selected(machine) {
        canvas.select(Rect { height: 1, ..area });
    }
    let (x, width) = (inner.x + 1, inner.width - 2);
    if inner.height > 1 {
        let position = log_position(draw_context.model, manager);
        let text = match log_bar(&position, manager, width) {
            Some(bar) => bar,
            None if shows_state || manager.lost.is_some() => last_entry(&position),
            None => {
                shows_state = true;
                state(draw_context, manager)
            }
        };
        canvas.text((x, inner.y), width, text);
    }
    let y = inner.bottom() - 1;
    let is_well = manager.answers() && manager.lag < LAG_NOTED && !manager.lacks_quorum() && !manager.learns;
    match &draw_context.distribution {
        Some(distribution) if is_well || shows_state => {
            draw_versions(canvas, Rect::new(x, y, width, 1), draw_context, manager, distribution.secret);
        }
        _ if shows_state => {
            let count = draw_context.model.cluster.secret_count();
            canvas.text(
                (x, y),
                width,
                dim(if count == 0 { "no secrets yet".to_owned() } else { format::count(count, "secret") }),
            );
        }
        _ => _ = canvas.text((x, y), width, state(draw_context, manager)),
    }
}

/// How much of the cluster's log this manager has. Even one missing entry shows. `None` if no bar fits.
fn log_bar(position: &LogPosition, manager: &Manager<'_>, width: u16) -> Option<Text> {
    let (stored, last) = (position.stored?, position.last);
    let index = format!(" {}", format::number(stored));
    let cells = usize::from(width).saturating_sub("log ".len() + index.len());
    if cells < LOG_CELLS_MIN {
        return None;
    }
    let missing = (last - stored).saturating_mul(cells as u64).div_ceil(last);
    let missing = usize::try_from(missing).unwrap_or(cells).min(cells);
    let tone = if manager.lost.is_some() { Tone::Dim } else { Tone::FirstTask };
    let bar = styled(symbol::ENTRY.repeat(cells - missing), tone) + line(symbol::NOTHING.repeat(missing));
    Some(dim("log ") + bar + dim(index))
}

fn last_entry(position: &LogPosition) -> Text {
    match position.stored {
        Some(stored) => dim(format!("log {}", format::number(stored))),
        None => dim("log unknown"),
    }
}

/// The versions of the selected secret whose values the manager stores. The current one is lit.
fn draw_versions(
    canvas: &mut Canvas<'_>,
    area: Rect,
    draw_context: &DrawContext<'_>,
    manager: &Manager<'_>,
    secret: &Secret,
) {
    let Rect { x, y, width, .. } = area;
    let is_behind = manager.lost.is_some() || manager.lag >= LAG_NOTED;
    if is_behind && log_position(draw_context.model, manager).stored.is_some_and(|stored| stored < secret.version_index)
    {
        canvas.text((x, y), width, warning(if width > 18 { "missing last change" } else { "outdated" }));
        return;
    }
    let current = format!("v{}", secret.current);
    let end = match secret.current {
        0 => canvas.text((x, y), width, dim("revoked")),
        _ if manager.lost.is_some() => canvas.text((x, y), width, dim(format!(" {current} "))),
        _ => canvas.chip((x, y), width, accent(current), Tint::Accent),
    };
    let mut others: Vec<u32> = secret.versions.iter().rev().map(|version| version.number).collect();
    others.retain(|number| {
        *number != secret.current && secrets::is_encrypted(&draw_context.model.cluster, &secret.id, *number)
    });
    if secret.current == 0 && others.is_empty() {
        return;
    }
    let names = others.iter().map(|number| format!(" v{number}")).collect::<Vec<_>>().concat();
    let counted = format!(" {} more", others.len());
    let choices = [format!("{names} encrypted"), names, format!("{counted} encrypted"), counted];
    let text = choices.into_iter().find(|text| text.len() <= usize::from(area.right() - end));
    canvas.text((end, y), area.right() - end, dim(text.unwrap_or_default()));
}

/// One box for all managers, if they do not fit side by side.
fn draw_together(canvas: &mut Canvas<'_>, area: Rect, draw_context: &DrawContext<'_>, found: &[Manager<'_>]) -> Row {
    let widest = found.iter().map(|manager| raft::name(manager).width()).max().unwrap_or(0);
    let width = to_u16(widest + 2).min(area.width - 4);
    let per_row = (area.width - 4) / width;
    let height = (to_u16(found.len()).div_ceil(per_row) + 2).min(area.height / 2);
    let quorum = Quorum::of(&draw_context.model.cluster);
    let note = match quorum.tolerates() {
        _ if !quorum.holds() => bad("no quorum"),
        0 => warning("cannot lose any"),
        count => dim(format!("can lose {count}")),
    };
    let count = plain(format::count(found.len(), "manager"));
    let inner = canvas.boxed(Rect { height, ..area }, Border::Solid(Tone::Accent), count, note);
    for (at, manager) in (0..per_row * inner.height).zip(found) {
        let tile = Rect::new(inner.x + 1 + at % per_row * width, inner.y + at / per_row, width - 1, 1);
        canvas.text((tile.x, tile.y), tile.width, raft::name(manager));
        let machine = Machine::Manager(&manager.node.id);
        place(canvas, machine, tile, false);
        if draw_context.is_selected(machine) {
            canvas.select(tile);
        }
    }
    Row { height, leader_x: found.iter().any(Manager::leads).then_some(area.x + area.width / 2), is_moving: false }
}
