//! Draws the cluster as a map: the managers above, the workers below, and the selected secret lit wherever it is.
//!
//! `managers` and `workers` draw the machines, `card` one worker with its tasks, and `wires` the connections with what
//! travels on them. `swarms` draws the synced Docker Swarms. `secrets` is the column beside the map, and `attention`
//! and `latest` are below it.

mod attention;
mod card;
mod latest;
mod managers;
mod secrets;
mod swarms;
mod wires;
mod workers;

use ratatui::layout::{Margin, Rect, Size};
use wardroom_api::v1::{Node, Rotation, RotationPhase, Secret};
use wardroom_spec::config_name::shown;
use wardroom_view::copies::swarm;
use wardroom_view::{format, rotations};

use super::Canvas;
use super::parts::layout::columns;
use super::parts::{list, tabs, tips};
use crate::model::map::{Machine, MachinePlace};
use crate::model::size::WIDE;
use crate::model::{ListId, Model};
use crate::rows::lists;
use crate::rows::lists::cluster::files::{Distribution, FileState};
use crate::rows::lists::cluster::{machines, memory};
use crate::theme::{Tone, symbol};
use crate::widgets::text::bar_with_pending;
use crate::widgets::{Text, bad, below, dim, plain, strong, to_u16, warning};

/// From this height on, the machines have air around them.
const ROOMY: u16 = 28;
/// With less room for the machines, only the secrets and the findings are drawn.
const MACHINES_MIN: (u16, u16) = (34, 9);
/// The least room that another screen has to leave for the machines, and the height that gives them air there.
const SPARE_ROOM_MIN: Size = Size::new(80, 13);
const SPARE_ROOMY: u16 = 19;
/// Of more workers, other screens draw only those that have the secret.
const SPARE_WORKERS_MAX: usize = 4;

/// What every part of the map is drawn from.
struct DrawContext<'a> {
    model: &'a Model,
    /// Where the selected secret is.
    distribution: Option<Distribution<'a>>,
    workers: Vec<&'a Node>,
    swarms: Vec<swarms::SyncedSwarm<'a>>,
    is_roomy: bool,
}

impl DrawContext<'_> {
    fn is_lit(&self, node_id: &str) -> bool {
        self.distribution.as_ref().is_some_and(|distribution| distribution.is_on(node_id))
    }

    fn is_selected(&self, machine: Machine<'_>) -> bool {
        self.model.focused() == ListId::Machines && machines::selected(self.model) == Some(machine)
    }

    /// The worker that has the focus, itself or in one of its tasks.
    fn entered_worker(&self) -> Option<&str> {
        match (self.model.focused(), machines::selected(self.model)?) {
            (ListId::Machines | ListId::MachineTasks, Machine::Worker(id)) => Some(id),
            _ => None,
        }
    }
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let distribution = memory::followed(model).map(|secret| Distribution::of(&model.cluster, secret));
    let (workers, swarms) = (machines::workers(model), swarms::all(&model.cluster));
    let draw_context = DrawContext { model, distribution, workers, swarms, is_roomy: area.height >= ROOMY };
    let is_focused = model.focused() != ListId::Attention;
    let mut area = tabs::section(canvas, area, model, headline(&draw_context, area.width), is_focused);
    if model.is_first_visit() {
        canvas.lines(area, [plain(tips::WHAT_IT_IS)]);
        area = below(area, 1);
    }
    let area = below(area, u16::from(draw_context.is_roomy));
    let findings = attention::height(model, area).min(area.height / if is_focused { 4 } else { 2 });
    let bottom = if draw_context.is_roomy { findings.max(6) + 1 } else { findings };
    let above = Rect { height: area.height.saturating_sub(bottom), ..area };
    let used = draw_map(canvas, above, &draw_context);
    draw_below(canvas, below(area, used + u16::from(draw_context.is_roomy)), model);
}

/// Draws where a secret is, below what another screen has drawn, if that has left enough room.
pub fn draw_in_spare_room(canvas: &mut Canvas<'_>, screen: Rect, model: &Model, secret: &Secret) {
    let area = below(canvas.unused(screen), 1);
    if area.width < SPARE_ROOM_MIN.width || area.height < SPARE_ROOM_MIN.height {
        return;
    }
    let distribution = Distribution::of(&model.cluster, secret);
    let mut workers = machines::sorted_workers(model);
    let mut note = Text::default();
    if workers.len() > SPARE_WORKERS_MAX {
        let all = format::count(workers.len(), "worker");
        workers.retain(|node| distribution.is_on(&node.id));
        note = dim(format!("on {} of {all}", format::number(workers.len())));
    }
    if workers.is_empty() {
        return;
    }
    let swarms = swarms::all(&model.cluster);
    let draw_context =
        DrawContext { model, distribution: Some(distribution), workers, swarms, is_roomy: area.height >= SPARE_ROOMY };
    let inner = canvas.section(area, format!("Where {} is now", shown(&secret.name)), note, false);
    draw_machines(canvas, inner.inner(Margin::new(1, 0)), &draw_context);
    // Only on the map do keys and clicks lead to machines.
    canvas.geometry.machines.clear();
}

/// Returns the height that it has used.
fn draw_map(canvas: &mut Canvas<'_>, area: Rect, draw_context: &DrawContext<'_>) -> u16 {
    let [side, room] = columns(area, secrets::width(draw_context.model, area.width));
    if room.width < MACHINES_MIN.0 || room.height < MACHINES_MIN.1 {
        secrets::draw(canvas, area, draw_context);
        return area.height;
    }
    let drawn = draw_machines(canvas, Rect { width: room.width - 1, ..room }, draw_context);
    let height = drawn.height.max(secrets::wanted_height(draw_context)).min(area.height);
    let side = Rect { height, width: side.width - u16::from(draw_context.is_roomy), ..side };
    // A tile has no room for its tasks.
    let entered = draw_context.entered_worker().filter(|_| !drawn.has_cards);
    match entered.and_then(|id| draw_context.model.cluster.nodes.get(id)) {
        Some(node) => {
            card::draw(
                canvas,
                Rect { x: side.x + 1, width: side.width - 2, ..side },
                draw_context,
                node,
                card::FileLines::All,
            );
        }
        None => secrets::draw(canvas, side, draw_context),
    }
    height
}

/// Draws the managers, and below them the workers and the Docker Swarms. The result has the height of all of them.
fn draw_machines(canvas: &mut Canvas<'_>, room: Rect, draw_context: &DrawContext<'_>) -> workers::Drawn {
    let row = managers::draw(canvas, room, draw_context);
    let gap = wires::height(draw_context);
    let for_workers = if draw_context.swarms.is_empty() { room.width } else { room.width / 2 - 1 };
    let [for_workers, for_swarms] = columns(below(room, row.height + gap), for_workers);
    let drawn = workers::draw(canvas, for_workers, draw_context);
    let lower = drawn.height.max(swarms::draw(canvas, for_swarms, draw_context, &drawn));
    if !row.is_moving {
        wires::draw(canvas, Rect { y: room.y + row.height, height: gap, ..room }, row.leader_x, &drawn.inlets);
    }
    workers::Drawn { height: row.height + gap + lower, ..drawn }
}

fn draw_below(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    if area.width < WIDE {
        attention::draw(canvas, area, model);
        let rest = below(canvas.unused(area), 1);
        if rest.height > 2 {
            latest::draw(canvas, rest, model);
        }
        return;
    }
    let [left, right] = columns(area, area.width / 2);
    attention::draw(canvas, left, model);
    let rest = below(canvas.unused(left), 1);
    if (1..=usize::from(rest.height / 2).max(6)).contains(&model.cluster.services.len()) && rest.height >= 8 {
        list::draw_static(canvas, rest, "Services", Text::default(), &lists::table(model, ListId::Services));
    }
    latest::draw(canvas, right, model);
}

/// Notes the place of a machine that is drawn there.
fn place(canvas: &mut Canvas<'_>, machine: Machine<'_>, area: Rect, shows_tasks: bool) {
    canvas.geometry.machines.push(MachinePlace { key: machine.key(), area, drawn: area, shows_tasks });
}

/// Says what happens to the selected secret, or where it is.
fn headline(draw_context: &DrawContext<'_>, width: u16) -> Text {
    let model = draw_context.model;
    let condition = model.list(ListId::Memory).map(|list| list::condition(list, &[])).unwrap_or_default();
    if model.problems_only {
        return warning("only problems: ! shows all  ") + condition;
    }
    let Some(distribution) = &draw_context.distribution else { return condition };
    let name = shown(&distribution.secret.name);
    // The names of the tabs come first, and the list shows which secret is selected.
    let room = width.saturating_sub(36);
    let fitting = |long: Text, short: Text| if to_u16(long.width()) <= room { long } else { short };
    let rotation = model.cluster.rotation_of_secret(&distribution.secret.id).filter(|it| rotations::is_running(it));
    if let Some(rotation) = rotation {
        return rotation_headline(model, rotation, name, room.into());
    }
    let left = distribution.in_memory().filter(|file| file.state == FileState::MustBeErased).count();
    if left > 0 {
        let text = bad(format!("{} must be erased", format::count(left, "file")));
        return fitting(strong(name) + ": ".into() + text.clone(), text);
    }
    if condition.width() > 0 {
        return condition;
    }
    let is_in_swarm =
        model.cluster.unconfirmed_copies.of(&distribution.secret.id).any(|copy| swarm::copy_of(copy).is_some());
    let also = if is_in_swarm && distribution.worker_count() > 0 { ", and in a Docker Swarm" } else { "" };
    let place = match distribution.in_memory().count() {
        0 if is_in_swarm => "only in a Docker Swarm".to_owned(),
        0 => "not on any worker".to_owned(),
        files => {
            let all = format::count(draw_context.workers.len(), "worker");
            format!("in {} on {} of {all}", format::count(files, "file"), format::number(distribution.worker_count()))
        }
    };
    let files = strong(name) + dim(format!(" in {}", format::count(distribution.in_memory().count(), "file")));
    let short = dim(&place);
    let short = if is_in_swarm { short } else { fitting(files, short) };
    fitting(strong(name) + dim(format!(" is {place}{also}")), short)
}

/// The longest text about a running rotation that fits.
fn rotation_headline(model: &Model, rotation: &Rotation, name: &str, room: usize) -> Text {
    let (verb, tone) = match rotation.phase() {
        RotationPhase::RollingBack => ("rolling back", Tone::Warning),
        _ if rotation.paused => ("paused", Tone::Warning),
        RotationPhase::Verifying => ("monitoring", Tone::Accent),
        _ => ("rotating", Tone::Accent),
    };
    let mut count = rotations::progress(&model.cluster, rotation);
    // The task that syncs a Docker Swarm has the new version long before the Swarm's tasks.
    for user in swarm::users(model.cluster.unconfirmed_copies.of(&rotation.secret_id)) {
        let (version, tasks) = (user.file_record.version, u64::from(user.service.tasks));
        count.tasks += if version == rotation.from || version == rotation.to { tasks } else { 0 };
        count.done += if version == rotation.to { tasks } else { 0 };
    }
    let versions = dim(format!("v{} {} ", rotation.from, symbol::ARROW)) + plain(format!("v{}  ", rotation.to));
    let mut tasks = plain(format!("  {} of {}", count.done, format::count(count.tasks, "task")));
    if count.monitored > 0 {
        tasks = tasks + dim(format!(", {} monitored", format::number(count.monitored)));
    }
    let progress = |cells| bar_with_pending(count.done, count.monitored, count.tasks, cells, tone) + tasks.clone();
    let verb = plain(format!("{verb} "));
    let named = verb.clone() + strong(name) + "  ".into() + versions.clone();
    let choices = [named.clone() + progress(20), named + progress(8), verb.clone() + versions + progress(8)];
    choices.into_iter().find(|text| text.width() <= room).unwrap_or_else(|| verb + progress(4))
}
