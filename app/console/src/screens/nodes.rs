//! Draws one node with the secrets in its memory, and the page on which a machine joins.

use ratatui::layout::Rect;
use wardroom_api::Word;
use wardroom_api::v1::Node;
use wardroom_view::{Backend, Capabilities, format, keys, members, time};

use super::charts::diagram::{Station, chain};
use super::parts::details;
use super::parts::layout::{Height, gone, stack, subject};
use super::parts::list::{self, height};
use super::{Canvas, tasks};
use crate::model::{ListId, Model};
use crate::rows::details::{Details, when};
use crate::rows::lists::cluster::nodes::{files_table, status_text};
use crate::rows::lists::cluster::raft;
use crate::rows::{lists, selection};
use crate::theme::{Tint, Tone};
use crate::widgets::{Border, Text, below, dim, key, plain, strong, warning};

/// The lines of the steps to join, with their title.
const STEPS_HEIGHT: u16 = 6;
/// The lines of the diagram above them, with an empty one.
const DIAGRAM_HEIGHT: u16 = 4;

/// Draws what the selected node has in memory, or the facts about one that runs no tasks.
pub fn draw_preview(canvas: &mut Canvas<'_>, area: Rect, model: &Model, node: &Node) {
    if !node.runs_tasks {
        details::draw(canvas, area, &summary(model, node));
        return;
    }
    let area = list::draw_static(canvas, area, &node.hostname, status_text(model, node), &files_table(model, &node.id));
    tasks::activity(canvas, area, model, &node.id);
}

/// What neither the list nor the card shows.
fn summary(model: &Model, node: &Node) -> Details {
    // This time is that of the node's session, and says nothing about a manager's place in Raft.
    let has_time = node.runs_tasks && !model.cluster.lost_managers.contains_key(&node.id);
    let since = if has_time {
        format!(" since {}", time::clock_or_day(model.now_ms, node.state_since_ms))
    } else {
        String::new()
    };
    let mut facts = vec![
        ("state", status_text(model, node) + dim(since)),
        ("why", warning(model.cluster.lost_managers.get(&node.id).map_or("", String::as_str))),
        ("joined", when(model, node.created_at_ms)),
    ];
    let capabilities = Capabilities::of(&model.cluster);
    if capabilities.reports_certificate_expiry {
        facts.push(("certificate", plain(format!("expires {}", time::date(node.certificate_not_after_ms)))));
    }
    if capabilities.reports_disk_keys
        && let Some(manager) = keys::of_manager(&model.cluster, &node.id)
    {
        facts.push(("disk key", plain(format!("generation {}", manager.dek_epoch()))));
    }
    Details::new(&node.hostname, facts)
}

pub fn draw_one(canvas: &mut Canvas<'_>, area: Rect, model: &Model, id: &str) {
    let Some(node) = model.cluster.nodes.get(id) else { return gone(canvas, area, "node") };
    let role = members::role_words(node, "becomes");
    let program = Capabilities::of(&model.cluster).server_name;
    let facts = status_text(model, node) + dim(format!("   {role}, {program} {}", node.version));
    let area = subject(canvas, area, "Nodes", &node.hostname, facts);
    if !node.runs_tasks && model.list(ListId::NodeFiles).is_none_or(|files| files.keys.is_empty()) {
        return draw_manager(canvas, area, model, node);
    }
    let parts = stack(
        area,
        [
            Height::new(6, list::height_within(model, ListId::NodeFiles, area)),
            Height::new(4, height(model, ListId::NodeTasks)),
        ],
    );
    list::draw(canvas, parts[0], model, ListId::NodeFiles, "Secrets in memory", Text::default());
    list::draw(canvas, parts[1], model, ListId::NodeTasks, "Tasks", Text::default());
    tasks::activity(canvas, below(area, parts[1].bottom() + 1 - area.y), model, id);
}

/// Draws a node that runs no tasks: its log, its disk and its keys, beside those of the other managers.
fn draw_manager(canvas: &mut Canvas<'_>, area: Rect, model: &Model, node: &Node) {
    let facts = raft::manager_details(model, &selection::of(model)).unwrap_or_else(|| summary(model, node));
    let area = details::draw(canvas, area, &facts);
    let tolerance = raft::fault_tolerance(&model.cluster);
    let area = list::draw_static(canvas, area, "All managers", tolerance, &raft::managers_table(model));
    let text = "This node runs no tasks. A manager stores every secret encrypted. Press 3 to see the keys, or 2 to \
        see the Raft log.";
    canvas.paragraph(area, text, Tone::Dim);
}

/// Draws what to do on a new machine, and the machines that have joined meanwhile.
pub fn draw_join(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let area = subject(canvas, area, "Nodes", "Join", Text::default());
    let tokens = Height::new(4, 4);
    let joined = Height::new(2, height(model, ListId::Joined));
    let has_diagram = area.height >= STEPS_HEIGHT + DIAGRAM_HEIGHT + 7;
    let text = STEPS_HEIGHT + if has_diagram { DIAGRAM_HEIGHT } else { 0 };
    let [above, tokens, joined] = stack(area, [Height::new(text, text), tokens, joined]);
    let mut inner = canvas.section(above, "How to add a node", Text::default(), false);
    if has_diagram {
        inner = below(join_diagram(canvas, inner, model), 1);
    }
    join_steps(canvas, inner, model);
    list::draw(canvas, tokens, model, ListId::Tokens, "Join tokens", Text::default());
    list::draw(canvas, joined, model, ListId::Joined, "New machines", Text::default());
}

/// Returns the area below.
fn join_diagram(canvas: &mut Canvas<'_>, area: Rect, model: &Model) -> Rect {
    let view = &model.cluster;
    let manager = model.attached.as_ref().and_then(|id| view.nodes.get(id));
    let stations = [
        Station::new("new machine", dim("presents a token")).bordered(Border::Broken(Tone::Accent)),
        Station::new(manager.map_or("a manager", |node| &node.hostname), dim("signs a certificate")),
        Station::new(members::cluster_name(view), dim(format!("has {} now", format::count(view.nodes.len(), "node")))),
    ];
    chain(canvas, area, stations)
}

fn join_steps(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let role = selection::token_role(model).word();
    let (install, token) = if Capabilities::of(&model.cluster).backend == Backend::DockerSwarm {
        ("Install Docker on the new machine.", format!("Replace TOKEN with the token for {role}s."))
    } else {
        (
            "Install wardroom on the new machine, and start its daemon.",
            format!("Paste the token for {role}s when prompted."),
        )
    };
    let token = format!("{token} Press enter to see it.");
    let step = |number: &str, text: &str| key(number) + plain(format!("  {text}"));
    let mut steps =
        vec![step("1", install), step("2", "Run this command on the new machine:"), Text::default(), step("3", &token)];
    if model.is_embedded {
        steps.push(warning("This cluster runs in one process, and only this machine can reach it."));
    }
    canvas.lines(area, steps);
    let line = below(area, 2);
    if line.height == 0 {
        return;
    }
    let Some(command) = lists::cluster::nodes::join_command(model) else {
        return canvas.lines(line, [dim("   the manager's address is not known yet")]);
    };
    let end = canvas.chip((line.x + 3, line.y), line.width.saturating_sub(4), strong(command), Tint::Accent);
    canvas.text((end + 2, line.y), line.right().saturating_sub(end + 3), key("c") + dim(" copy"));
}
