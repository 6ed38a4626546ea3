//! Draws the managers in a row, with the connections on which the leader replicates its log. The leader is in the
//! middle. After an election, the boxes slide to their new positions.

use ratatui::layout::Rect;
use wardroom_api::v1::Secret;
use wardroom_view::managers::{LAG_WARNING_ENTRIES, Manager, Quorum, managers};
use wardroom_view::{format, secrets};

use super::{DrawContext, make_selectable, wires};
use crate::model::map::Machine;
use crate::model::motion::{Motion, Progress};
use crate::rows::lists::cluster::raft::{self, LogPosition, log_position};
use crate::screens::Canvas;
use crate::screens::parts::layout::{
    BORDER, BOX_INSET, COLUMN_GAP, MARGIN, centred_row, content_width, line_at, width_per_box,
};
use crate::screens::parts::text::{first_that_fits, horizontal_rule};
use crate::theme::{Tint, Tone, symbol};
use crate::widgets::{Border, Text, accent, bad, dim, line, plain, strong, styled, to_u16, warning};

const MIN_BOX_WIDTH: u16 = 15;
const MAX_BOX_WIDTH: u16 = 40;
/// The minimum and maximum gap between the boxes of two managers. The arrow that connects them is drawn in the gap.
const MIN_GAP: u16 = 3;
const MAX_GAP: u16 = 12;
/// If there is only room for boxes of this width or less, the gaps between them stay at `MIN_GAP`.
const NARROW_BOX_WIDTH: u16 = 20;
/// The width in a box's top border that is taken by corners, spaces and the line itself, and so is not available for
/// the manager's name and state.
const TITLE_SPACING: u16 = 9;
/// The minimum width of the bar that shows how much of the Raft log a manager has. A shorter bar would be too coarse,
/// so it is left out.
const MIN_LOG_BAR_WIDTH: usize = 5;

/// Where the row of managers was drawn. The caller needs this to draw the connections from the leader to the workers.
pub struct ManagersLayout {
    pub height: u16,
    /// The x coordinate at which the connection to the workers leaves the leader's box. `None` if there is no leader.
    pub leader_x: Option<u16>,
    /// Whether the boxes are still sliding to their positions after an election.
    pub is_sliding: bool,
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, context: &DrawContext<'_>) -> ManagersLayout {
    // While there is no leader, the previous leader stays in the middle, so that the boxes do not move until the
    // election is over.
    let by_name = managers(&context.model.cluster);
    let middle_id = match by_name.iter().find(|manager| manager.is_leader()) {
        Some(leader) => Some(leader.node.id.as_str()),
        None => context.model.leadership.last.as_ref().map(|leader| leader.node_id.as_str()),
    };
    let managers = with_one_in_middle(&by_name, middle_id);

    // A Docker Swarm does not report its log, so its managers need no line for it.
    let has_log = managers.iter().any(|manager| manager.status.is_some_and(|status| status.last_index > 0));
    let content_height = if context.is_spacious && has_log { 2 } else { 1 };
    let height = content_height + 2 * BORDER;
    let Some(boxes) = box_areas(Rect { height, ..area }, managers.len()) else {
        return draw_in_one_box(canvas, area, context, &managers);
    };
    let leader_x = managers.iter().position(Manager::is_leader).map(|index| boxes[index].x + boxes[index].width / 2);

    if let Some((old_leader_id, progress)) = election_animation(context, &by_name) {
        let old_order = with_one_in_middle(&by_name, Some(old_leader_id));
        draw_sliding(canvas, context, &old_order, &managers, &boxes, progress);
        return ManagersLayout { height, leader_x, is_sliding: true };
    }
    for (manager, box_area) in managers.iter().zip(&boxes) {
        draw_manager(canvas, *box_area, context, manager);
    }
    draw_connections(canvas, context, &managers, &boxes);
    ManagersLayout { height, leader_x, is_sliding: false }
}

/// Centres a row of equal boxes in the area. `None` if the boxes would be too narrow.
fn box_areas(area: Rect, manager_count: usize) -> Option<Vec<Rect>> {
    let count = to_u16(manager_count).max(1);
    let max_width = width_per_box(area.width, count, MIN_GAP);
    if max_width < MIN_BOX_WIDTH {
        return None;
    }
    let gap = if max_width > NARROW_BOX_WIDTH { (area.width / 16).min(MAX_GAP) } else { MIN_GAP };
    let width = width_per_box(area.width, count, gap).clamp(MIN_BOX_WIDTH, MAX_BOX_WIDTH);
    Some(centred_row(area, count, width, gap))
}

/// The managers in their given order, except that the one with `middle_id` is moved to the middle.
fn with_one_in_middle<'a>(by_name: &[Manager<'a>], middle_id: Option<&str>) -> Vec<Manager<'a>> {
    let mut managers = by_name.to_vec();
    if let Some(index) = managers.iter().position(|manager| Some(manager.node.id.as_str()) == middle_id) {
        let manager = managers.remove(index);
        managers.insert(managers.len() / 2, manager);
    }
    managers
}

/// If the animation for a change of leader is running, returns the node id of the previous leader and the animation's
/// progress.
fn election_animation<'a>(context: &DrawContext<'_>, managers: &[Manager<'a>]) -> Option<(&'a str, Progress)> {
    for manager in managers {
        if let Some(progress) = context.animation(&Motion::LeaderReplaced { node_id: manager.node.id.clone() }) {
            return Some((&manager.node.id, progress));
        }
    }
    None
}

/// Returns the progress of the animation that shows a new version of the selected secret being replicated to the
/// managers. Returns `None` if that animation is not running.
fn replication_animation(context: &DrawContext<'_>) -> Option<Progress> {
    let secret_id = context.selected_secret_files.as_ref()?.secret.id.clone();
    context.animation(&Motion::Stored { secret_id })
}

/// Connects neighbouring boxes. A connection is broken if it leads to an unreachable manager.
fn draw_connections(canvas: &mut Canvas<'_>, context: &DrawContext<'_>, managers: &[Manager<'_>], boxes: &[Rect]) {
    let leader_index = managers.iter().position(Manager::is_leader);
    for (index, (left_box, right_box)) in boxes.iter().zip(&boxes[1..]).enumerate() {
        let gap = Rect::new(left_box.right(), left_box.y + BORDER, right_box.x - left_box.right(), 1);
        let is_left_lost = managers[index].unreachable_reason.is_some();
        let is_right_lost = managers[index + 1].unreachable_reason.is_some();
        let points_right = leader_index.is_some_and(|leader_index| leader_index <= index);
        // With a leader, only the manager that the arrow points to counts. Without one, both ends do.
        let is_broken = match leader_index {
            None => is_left_lost || is_right_lost,
            Some(_) if points_right => is_right_lost,
            Some(_) => is_left_lost,
        };

        if is_broken {
            canvas.text((gap.x, gap.y), gap.width, wires::broken_connection(gap.width));
        } else if leader_index.is_some() {
            draw_replication_arrow(canvas, gap, context, points_right);
        } else {
            canvas.text((gap.x, gap.y), gap.width, horizontal_rule(gap.width.into(), Tone::Line));
        }
    }
}

/// Draws an arrow that points away from the leader. When a new version is stored, a log entry travels along it.
fn draw_replication_arrow(canvas: &mut Canvas<'_>, area: Rect, context: &DrawContext<'_>, points_right: bool) {
    let shaft = symbol::RULE.to_string().repeat(usize::from(area.width - 1));
    let arrow = if points_right { shaft + symbol::RIGHT } else { format!("{}{shaft}", symbol::LEFT) };
    canvas.text((area.x, area.y), area.width, accent(arrow));
    if let Some(progress) = replication_animation(context) {
        let distance = to_u16(progress.current_step(area.width.into()));
        let x = if points_right { area.x + distance } else { area.right() - 1 - distance };
        canvas.text((x, area.y), 1, strong(symbol::ENTRY));
    }
}

/// Draws one frame of the animation after an election, in which each manager's box slides from its position in
/// `old_order` to its position in `new_order`.
fn draw_sliding(
    canvas: &mut Canvas<'_>,
    context: &DrawContext<'_>,
    old_order: &[Manager<'_>],
    new_order: &[Manager<'_>],
    boxes: &[Rect],
    progress: Progress,
) {
    // The leader is drawn last, so that it passes in front of the others.
    let mut destinations: Vec<(&Manager<'_>, &Rect)> = new_order.iter().zip(boxes).collect();
    destinations.sort_by_key(|(manager, _)| manager.is_leader());
    for (manager, destination) in destinations {
        let start_x = match old_order.iter().position(|old| old.node.id == manager.node.id) {
            Some(index) => boxes[index].x,
            None => destination.x,
        };
        let distance = to_u16(progress.current_step(start_x.abs_diff(destination.x).into()));
        let x = if start_x < destination.x { start_x + distance } else { start_x - distance };
        let area = Rect { x, ..*destination };
        canvas.clear(area);
        draw_manager(canvas, area, context, manager);
    }
}

fn border(manager: &Manager<'_>) -> Border {
    if manager.unreachable_reason.is_some() {
        Border::Broken(Tone::Bad)
    } else if manager.is_leader() {
        Border::Solid(Tone::Accent)
    } else {
        Border::Solid(Tone::Line)
    }
}

/// Draws the box of one manager. The label for its state, such as `in sync`, goes to the first of these places where it
/// fits: the top border, the bottom border, the line for the Raft log, or the last line.
fn draw_manager(canvas: &mut Canvas<'_>, area: Rect, context: &DrawContext<'_>, manager: &Manager<'_>) {
    let name = raft::manager_name(manager);
    let state = if manager.is_leader() { accent("leader") } else { raft::state_text(context.model, manager) };
    // `draw_box` draws the state only if it fits beside the name.
    let mut is_state_drawn = to_u16(name.width() + state.width()) + TITLE_SPACING <= area.width;
    let inner = canvas.draw_box(area, border(manager), name, state.clone());

    // The label may use only the right half of the bottom border, because on the leader's box, the line to the workers
    // starts in the middle of that border.
    let padded_state = Text::from(" ") + state.clone() + " ".into();
    if !is_state_drawn && to_u16(padded_state.width()) + BOX_INSET <= area.width / 2 {
        canvas.text_right_aligned((area.x, area.bottom() - BORDER), area.width - BOX_INSET, padded_state);
        is_state_drawn = true;
    }

    let machine = Machine::Manager(&manager.node.id);
    make_selectable(canvas, machine, area);
    if context.is_selected(machine) {
        canvas.select(line_at(area, area.y));
    }

    let x = inner.x + MARGIN;
    let width = content_width(inner);
    let has_log_line = inner.height > 1;
    if has_log_line {
        let position = log_position(context.model, manager);
        let log_line = if let Some(bar) = log_bar(&position, manager, width) {
            bar
        } else if is_state_drawn || manager.unreachable_reason.is_some() {
            last_log_index(&position)
        } else {
            is_state_drawn = true;
            state.clone()
        };
        canvas.text((x, inner.y), width, log_line);
    }

    // The versions of the selected secret matter more than the state of a manager that has no problem.
    let y = inner.bottom() - 1;
    if let Some(distribution) = &context.selected_secret_files
        && (is_state_drawn || is_healthy_voter(manager))
    {
        draw_versions(canvas, Rect::new(x, y, width, 1), context, manager, distribution.secret);
    } else if is_state_drawn {
        let count = context.model.cluster.secret_count();
        let text = if count == 0 { "no secrets yet".to_owned() } else { format::count(count, "secret") };
        canvas.text((x, y), width, dim(text));
    } else {
        canvas.text((x, y), width, state);
    }
}

fn is_healthy_voter(manager: &Manager<'_>) -> bool {
    manager.is_reachable() && manager.lag < LAG_WARNING_ENTRIES && !manager.lacks_quorum() && !manager.is_learner
}

/// Returns a bar that shows how much of the cluster's Raft log this manager has. The missing part is rounded up, so
/// that even a single missing entry is visible. Returns `None` if the manager's log is unknown or the bar does not fit.
fn log_bar(position: &LogPosition, manager: &Manager<'_>, width: u16) -> Option<Text> {
    let stored_index = position.stored?;
    let index_label = format!(" {}", position.label()?);
    let bar_width = usize::from(width).saturating_sub("log ".len() + index_label.len());
    if bar_width < MIN_LOG_BAR_WIDTH {
        return None;
    }

    let missing_entries = position.last - stored_index;
    let empty_width = missing_entries.saturating_mul(bar_width as u64).div_ceil(position.last);
    let empty_width = usize::try_from(empty_width).unwrap_or(bar_width).min(bar_width);
    let tone = if manager.unreachable_reason.is_some() { Tone::Dim } else { Tone::FirstSeries };
    let bar = styled(symbol::ENTRY.repeat(bar_width - empty_width), tone) + line(symbol::NOTHING.repeat(empty_width));
    Some(dim("log ") + bar + dim(index_label))
}

fn last_log_index(position: &LogPosition) -> Text {
    dim(format!("log {}", position.label().as_deref().unwrap_or("unknown")))
}

/// Draws the versions of the selected secret that the manager stores, such as `v4 v3 v2 encrypted`, with the current
/// one highlighted. If the manager lags and lacks the secret's last change, a warning is drawn instead.
fn draw_versions(
    canvas: &mut Canvas<'_>,
    area: Rect,
    context: &DrawContext<'_>,
    manager: &Manager<'_>,
    secret: &Secret,
) {
    let Rect { x, y, width, .. } = area;
    let is_behind = manager.unreachable_reason.is_some() || manager.lag >= LAG_WARNING_ENTRIES;
    if is_behind && log_position(context.model, manager).stored.is_some_and(|index| index < secret.version_index) {
        let long_text = "missing last change";
        canvas.text((x, y), width, warning(if long_text.len() <= usize::from(width) { long_text } else { "outdated" }));
        return;
    }

    let view = &context.model.cluster;
    let mut other_versions: Vec<u32> = secret.versions.iter().rev().map(|version| version.number).collect();
    other_versions.retain(|number| *number != secret.current && secrets::is_value_stored(view, &secret.id, *number));

    let current = format!("v{}", secret.current);
    let is_revoked = secret.current == 0;
    let current_end = if is_revoked {
        canvas.text((x, y), width, dim(if other_versions.is_empty() { "revoked" } else { "only" }))
    } else if manager.unreachable_reason.is_some() {
        canvas.text((x, y), width, dim(format!(" {current} ")))
    } else {
        canvas.chip((x, y), width, accent(current), Tint::Accent)
    };
    if is_revoked && other_versions.is_empty() {
        return;
    }
    let names = other_versions.iter().map(|number| format!(" v{number}")).collect::<Vec<_>>().concat();
    let count = format!(" {} more", other_versions.len());
    let wordings = [format!("{names} encrypted"), names, format!("{count} encrypted"), count];
    let free_width = area.right() - current_end;
    canvas.text(
        (current_end, y),
        free_width,
        first_that_fits(wordings.map(dim), free_width.into()).unwrap_or_default(),
    );
}

/// Draws the names of all managers in a single box. This is used if their own boxes do not fit side by side.
fn draw_in_one_box(
    canvas: &mut Canvas<'_>,
    area: Rect,
    context: &DrawContext<'_>,
    managers: &[Manager<'_>],
) -> ManagersLayout {
    let available_width = area.width - 2 * BOX_INSET;
    let widest_name = managers.iter().map(|manager| raft::manager_name(manager).width()).max().unwrap_or(0);
    let pitch = (to_u16(widest_name) + COLUMN_GAP).min(available_width);
    let names_per_line = available_width / pitch;
    let line_count = to_u16(managers.len()).div_ceil(names_per_line);
    let height = (line_count + 2 * BORDER).min(area.height / 2);

    let title = plain(format::count(managers.len(), "manager"));
    let note = fault_tolerance_note(Quorum::of(&context.model.cluster));
    let inner = canvas.draw_box(Rect { height, ..area }, Border::Solid(Tone::Accent), title, note);
    for (index, manager) in (0..names_per_line * inner.height).zip(managers) {
        let (row, column) = (index / names_per_line, index % names_per_line);
        let name_area = Rect::new(inner.x + MARGIN + column * pitch, inner.y + row, pitch - MARGIN, 1);
        canvas.text((name_area.x, name_area.y), name_area.width, raft::manager_name(manager));
        let machine = Machine::Manager(&manager.node.id);
        make_selectable(canvas, machine, name_area);
        if context.is_selected(machine) {
            canvas.select(name_area);
        }
    }

    let leader_x = managers.iter().any(Manager::is_leader).then(|| area.x + area.width / 2);
    ManagersLayout { height, leader_x, is_sliding: false }
}

fn fault_tolerance_note(quorum: Quorum) -> Text {
    if !quorum.is_met() {
        return bad("no quorum");
    }
    match quorum.tolerated_failures() {
        0 => warning("cannot lose any"),
        count => dim(format!("can lose {count}")),
    }
}
