//! Draws the cluster as a map: the managers above, the workers below, and the selected secret highlighted wherever it
//! is.
//!
//! `managers` and `workers` draw the machines, `card` draws one worker with its tasks, and `wires` draws the
//! connections and the values that travel on them. `swarms` draws the synced Docker Swarms. `secrets` and
//! `first_steps` are the column beside the map, `headline` is above it, and `attention` and `latest` are below it.

mod attention;
mod card;
mod file_look;
mod first_steps;
mod headline;
mod latest;
mod managers;
mod secrets;
mod swarms;
mod wires;
mod workers;

use ratatui::layout::{Margin, Rect, Size};
use wardroom_api::Severity;
use wardroom_api::v1::{Node, Rotation, Secret};
use wardroom_spec::config_name::display_name;
use wardroom_view::{format, members, rotations};

use super::Canvas;
use super::parts::layout::{
    MARGIN, blank_line_if, content_width, first_lines, free_space, split_columns, table_height,
};
use super::parts::{list, tabs};
use crate::model::map::{Machine, MachineArea};
use crate::model::motion::{Motion, Progress};
use crate::model::size::WIDE;
use crate::model::{ListId, Model};
use crate::rows::lists;
use crate::rows::lists::cluster::files::{Distribution, File};
use crate::rows::lists::cluster::{machines, memory};
use crate::widgets::{Text, below, dim};

/// If the screen has at least this many lines, the map has blank lines between its parts, and shows more detail.
const MIN_SPACIOUS_HEIGHT: u16 = 28;
/// If the machines would get less space than this, only the secrets and the findings are drawn.
const MIN_MACHINES_SIZE: Size = Size::new(34, 9);
/// On a tall screen, the "Needs attention" section below the map gets at least this many lines, even if there are few
/// findings.
const MIN_SPACIOUS_FINDINGS_HEIGHT: u16 = 6;

/// Other screens show a map of their secret below their own content, if they have at least this much space left.
const MIN_EMBEDDED_SIZE: Size = Size::new(80, 13);
/// A map that is drawn below another screen's content gets padding and more detail if it has at least this many lines.
const MIN_SPACIOUS_EMBEDDED_HEIGHT: u16 = 19;
/// If there are more workers than this, an embedded map shows only those that have the secret.
const MAX_EMBEDDED_WORKERS: usize = 4;

/// The data that all parts of the map need.
struct DrawContext<'a> {
    model: &'a Model,
    /// Where the files of the selected secret are. `None` if no secret is selected.
    selected_secret_files: Option<Distribution<'a>>,
    task_name_width: usize,
    workers: Vec<&'a Node>,
    swarms: Vec<swarms::SyncedSwarm<'a>>,
    /// Whether the map is tall enough for padding between its parts and for optional details.
    is_spacious: bool,
}

impl<'a> DrawContext<'a> {
    fn is_selected_secret(&self, secret_id: &str) -> bool {
        self.selected_secret_files.as_ref().is_some_and(|distribution| distribution.secret.id == secret_id)
    }

    fn has_selected_secret(&self, node: &Node) -> bool {
        self.selected_secret_files.as_ref().is_some_and(|distribution| distribution.is_on(&node.id))
    }

    /// The files of the selected secret on this node. Empty if no secret is selected.
    fn selected_files_on(&self, node_id: &str) -> &[File<'a>] {
        match &self.selected_secret_files {
            Some(distribution) => distribution.files_on(node_id),
            None => &[],
        }
    }

    fn is_unreachable(&self, node: &Node) -> bool {
        members::is_node_unreachable(&self.model.cluster, node)
    }

    fn is_selected(&self, machine: Machine<'_>) -> bool {
        self.model.focused_list() == ListId::Machines && machines::selected(self.model) == Some(machine)
    }

    /// If the focus is on a worker or on one of its tasks, returns the id of that worker.
    fn focused_worker(&self) -> Option<&str> {
        match (self.model.focused_list(), machines::selected(self.model)?) {
            (ListId::Machines | ListId::MachineTasks, Machine::Worker(id)) => Some(id),
            _ => None,
        }
    }

    /// Whether the focus is on this worker or on one of its tasks.
    fn has_focus_within(&self, node: &Node) -> bool {
        self.focused_worker() == Some(&node.id)
    }

    /// The progress of an animation, or `None` if it is not running.
    fn animation(&self, motion: &Motion) -> Option<Progress> {
        self.model.motions.progress(motion, self.model.now_ms)
    }
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let distribution = memory::highlighted_secret(model).map(|secret| Distribution::of(&model.cluster, secret));
    let context = DrawContext {
        model,
        task_name_width: distribution.as_ref().map_or_default(card::task_name_width),
        selected_secret_files: distribution,
        workers: machines::workers(model),
        swarms: swarms::synced_swarms(&model.cluster),
        is_spacious: area.height >= MIN_SPACIOUS_HEIGHT,
    };
    let map_has_focus = model.focused_list() != ListId::Attention;
    let area = tabs::draw_section(canvas, area, model, headline::text(&context, area.width), map_has_focus);
    let gap = blank_line_if(context.is_spacious);
    let area = below(area, gap);

    let max_findings_height = if map_has_focus { area.height / 4 } else { area.height / 2 };
    let mut findings_height = attention::height(model, area).min(max_findings_height);
    // Advice about backups, or a notice that a new secret is unused, would distract from the first steps.
    let hides_findings =
        model.first_steps().is_some() && map_has_focus && !attention::has_finding_worse_than(model, Severity::Notice);
    if hides_findings {
        draw_secrets_and_machines(canvas, area, &context);
        return;
    }
    if context.is_spacious {
        findings_height = findings_height.max(MIN_SPACIOUS_FINDINGS_HEIGHT);
    }
    let map_area = first_lines(area, area.height.saturating_sub(gap + findings_height));
    let map_height = draw_secrets_and_machines(canvas, map_area, &context);
    draw_bottom_sections(canvas, below(area, map_height + gap), model);
}

/// Draws a map of where a secret is, below the content of another screen, if that screen has left enough space.
pub fn draw_in_free_space(canvas: &mut Canvas<'_>, screen_area: Rect, model: &Model, secret: &Secret) {
    let area = free_space(canvas, screen_area);
    if area.width < MIN_EMBEDDED_SIZE.width || area.height < MIN_EMBEDDED_SIZE.height {
        return;
    }
    let distribution = Distribution::of(&model.cluster, secret);
    let mut workers = machines::sorted_workers(model);
    let mut note = Text::default();
    if workers.len() > MAX_EMBEDDED_WORKERS {
        let total = format::count(workers.len(), "worker");
        workers.retain(|node| distribution.is_on(&node.id));
        let assigned = match workers.len().saturating_sub(distribution.worker_count()) {
            0 => String::new(),
            count => format!(", and assigned to {} more", format::number(count)),
        };
        note = dim(format!("on {} of {total}{assigned}", format::number(distribution.worker_count())));
    }
    if workers.is_empty() {
        return;
    }

    let context = DrawContext {
        model,
        task_name_width: card::task_name_width(&distribution),
        selected_secret_files: Some(distribution),
        workers,
        swarms: swarms::synced_swarms(&model.cluster),
        is_spacious: area.height >= MIN_SPACIOUS_EMBEDDED_HEIGHT,
    };
    let inner = canvas.section(area, format!("Where {} is now", display_name(&secret.name)), note);
    draw_machines(canvas, inner.inner(Margin::new(MARGIN, 0)), &context);
    // The machines of an embedded map cannot be selected with keys or clicks.
    canvas.geometry.machines.clear();
    canvas.geometry.tasks.clear();
}

/// Draws the column of secrets on the left, and the machines on the right if they fit. Returns the height used.
fn draw_secrets_and_machines(canvas: &mut Canvas<'_>, area: Rect, context: &DrawContext<'_>) -> u16 {
    let [left, right] = split_columns(area, secrets::column_width(context.model, area.width));
    if right.width < MIN_MACHINES_SIZE.width || right.height < MIN_MACHINES_SIZE.height {
        secrets::draw(canvas, area, context);
        return area.height;
    }
    let machines = draw_machines(canvas, Rect { width: right.width - MARGIN, ..right }, context);
    let height = machines.height.max(secrets::preferred_height(context)).min(area.height);
    let left_width = if context.is_spacious { left.width - MARGIN } else { left.width };
    let left = Rect { height, width: left_width, ..left };

    // With many workers, the map has no room to list their tasks. While such a worker has the focus, a box with its
    // tasks is drawn in place of the list of secrets.
    if !machines.shows_tasks
        && let Some(id) = context.focused_worker()
        && let Some(node) = context.model.cluster.nodes.get(id)
    {
        let card_area = Rect { x: left.x + MARGIN, width: content_width(left), ..left };
        card::draw(canvas, card_area, context, node, card::ListedFiles::All);
    } else {
        secrets::draw(canvas, left, context);
    }
    height
}

/// What the caller needs to know after the managers and workers have been drawn.
struct MachinesLayout {
    height: u16,
    /// Whether each worker was drawn as a box that lists its tasks, rather than in a more compact form.
    shows_tasks: bool,
}

/// Draws the managers, below them the workers and the Docker Swarms, and the connections in between.
fn draw_machines(canvas: &mut Canvas<'_>, area: Rect, context: &DrawContext<'_>) -> MachinesLayout {
    let managers = managers::draw(canvas, area, context);
    let wires_area = Rect { y: area.y + managers.height, height: wires::height(context), ..area };
    let upper_height = managers.height + wires_area.height;

    let workers_width = if context.swarms.is_empty() { area.width } else { area.width / 2 - MARGIN };
    let [workers_area, swarms_area] = split_columns(below(area, upper_height), workers_width);
    let workers = workers::draw(canvas, workers_area, context);
    let swarms_height = swarms::draw(canvas, swarms_area, context, &workers);
    // After an election, the managers' boxes slide to new positions. Until then, the wires have no place to start.
    if !managers.is_sliding {
        wires::draw(canvas, wires_area, managers.leader_x, &workers.endpoints);
    }
    MachinesLayout { height: upper_height + workers.height.max(swarms_height), shows_tasks: workers.shows_tasks }
}

/// Draws the findings and the latest events. A wide screen has them side by side, and also lists a few services.
fn draw_bottom_sections(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    const MIN_LATEST_HEIGHT: u16 = 3;
    /// The table of services is drawn only if there is room for at least this many rows. A cluster with more services
    /// than this gets the table only if they would fill at most half of the free lines.
    const FEW_SERVICES: usize = 6;

    if area.width < WIDE {
        attention::draw(canvas, area, model);
        let free_area = free_space(canvas, area);
        if free_area.height >= MIN_LATEST_HEIGHT {
            latest::draw(canvas, free_area, model);
        }
        return;
    }

    let [left, right] = split_columns(area, area.width / 2);
    attention::draw(canvas, left, model);
    let free_area = free_space(canvas, left);
    let max_services = usize::from(free_area.height / 2).max(FEW_SERVICES);
    if free_area.height >= table_height(FEW_SERVICES) && (1..=max_services).contains(&model.cluster.services.len()) {
        list::draw_static(canvas, free_area, "Services", Text::default(), &lists::table(model, ListId::Services));
    }
    latest::draw(canvas, right, model);
}

/// Records where a manager or the card of a worker is drawn, so that the arrow keys and the mouse can select it.
fn make_selectable(canvas: &mut Canvas<'_>, machine: Machine<'_>, area: Rect) {
    let shows_tasks = matches!(machine, Machine::Worker(_));
    canvas.geometry.machines.push(MachineArea { key: machine.key(), area, drawn_area: area, shows_tasks });
}

fn running_rotation<'a>(model: &'a Model, secret: &Secret) -> Option<&'a Rotation> {
    let rotation = model.cluster.rotation_of_secret(&secret.id)?;
    rotations::is_running(rotation).then_some(rotation)
}
