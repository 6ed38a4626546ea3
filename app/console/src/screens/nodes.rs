//! Draws the page of one node with the secrets in its memory, and the page that explains how to add a node.

use ratatui::layout::Rect;
use wardroom_api::Labeled;
use wardroom_api::v1::Node;
use wardroom_view::{Backend, Capabilities, format, keys, members, time};

use super::charts::diagram::{ChainBox, draw_chain};
use super::parts::details;
use super::parts::layout::{
    BLANK_LINE, COLUMN_GAP, Height, TITLE_HEIGHT, from_line, split_by_heights, table_height, width_from,
};
use super::parts::list;
use super::parts::page::{draw_page_title, draw_removed_notice};
use super::{Canvas, tasks};
use crate::model::{ListId, Model};
use crate::rows::details::{Details, date_and_age};
use crate::rows::lists::cluster::files::describe_counts;
use crate::rows::lists::cluster::nodes::{files_table, status_text};
use crate::rows::lists::cluster::raft;
use crate::rows::{lists, selection};
use crate::theme::{Tint, Tone};
use crate::widgets::{Border, Text, below, dim, key, plain, strong, warning};

/// The height of the numbered instructions for adding a node, including their title.
const STEPS_HEIGHT: u16 = 6;
/// The height of the diagram above the instructions for adding a node, including the blank line below it.
const DIAGRAM_HEIGHT: u16 = 4;
/// The height of the list of join tokens: its title, its headings, and one token for each role.
const TOKENS_HEIGHT: u16 = 4;
/// The diagram on the Join screen is drawn only if this many lines remain for the lists of tokens and new machines.
const MIN_JOIN_LISTS_HEIGHT: u16 = 7;
/// The line within the instructions for adding a node on which the join command is drawn, counted from 0.
const COMMAND_LINE: u16 = 2;
/// How far the join command is indented within the instructions for adding a node.
const COMMAND_INDENT: u16 = 3;

/// Draws the files that the selected node has in memory, or a summary if the node runs no tasks.
pub fn draw_preview(canvas: &mut Canvas<'_>, area: Rect, model: &Model, node: &Node) {
    if !node.runs_tasks {
        details::draw(canvas, area, &summary(model, node));
        return;
    }
    let area = list::draw_static(canvas, area, &node.hostname, status_text(model, node), &files_table(model, &node.id));
    tasks::draw_activity(canvas, area, model, &node.id);
}

/// The state of a node, when it joined, when its certificate expires, and which disk key it uses.
fn summary(model: &Model, node: &Node) -> Details {
    let unreachable_reason = model.cluster.unreachable_managers.get(&node.id);
    // `state_since_ms` is when the node's connection as a worker last changed state. It says nothing about a manager's
    // state in Raft, so show it only where the worker's state is meant.
    let since = if node.runs_tasks && unreachable_reason.is_none() {
        format!(" since {}", time::clock_or_day(model.now_ms, node.state_since_ms))
    } else {
        String::new()
    };
    let mut fields = vec![
        ("state", status_text(model, node) + dim(since)),
        ("why", warning(unreachable_reason.map_or_default(String::as_str))),
        ("joined", date_and_age(model, node.created_at_ms)),
    ];

    let capabilities = Capabilities::of(&model.cluster);
    if capabilities.reports_certificate_expiry {
        fields.push(("certificate", plain(format!("expires {}", time::date_and_time(node.certificate_not_after_ms)))));
    }
    if capabilities.reports_disk_keys
        && let Some(manager) = keys::of_manager(&model.cluster, &node.id)
    {
        fields.push(("disk key", plain(format!("generation {}", manager.dek_epoch()))));
    }
    Details::new(&node.hostname, fields)
}

/// Draws the page of the node with this id.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, id: &str) {
    let Some(node) = model.cluster.nodes.get(id) else {
        draw_removed_notice(canvas, area, "node");
        return;
    };
    let word_between_old_and_new_role = "becomes";
    let role = members::role_label(node, word_between_old_and_new_role);
    let program = Capabilities::of(&model.cluster).server_name;
    let status = status_text(model, node) + dim(format!("   {role}, {program} {}", node.version));
    let area = draw_page_title(canvas, area, "Nodes", &node.hostname, status);
    // A node that runs no tasks may still have records of files from earlier, which must stay visible.
    let has_files = model.list(ListId::NodeFiles).is_some_and(|files| !files.keys.is_empty());
    if !node.runs_tasks && !has_files {
        draw_manager(canvas, area, model, node);
        return;
    }

    let files_height = Height::between(table_height(4), list::height_within(model, ListId::NodeFiles, area));
    let tasks_height = Height::between(table_height(2), list::full_height(model, ListId::NodeTasks));
    let [files_area, tasks_area] = split_by_heights(area, [files_height, tasks_height]);
    let counts = dim(describe_counts(model.states.files_of_node(id)));
    list::draw(canvas, files_area, model, ListId::NodeFiles, "Secrets", counts);
    list::draw(canvas, tasks_area, model, ListId::NodeTasks, "Tasks", Text::default());
    tasks::draw_activity(canvas, from_line(area, tasks_area.bottom() + BLANK_LINE), model, id);
}

/// Draws a node that runs no tasks: its log, its disk and its keys, and below them a table of all managers.
fn draw_manager(canvas: &mut Canvas<'_>, area: Rect, model: &Model, node: &Node) {
    let node_details = raft::manager_details(model, &selection::current(model)).unwrap_or_else(|| summary(model, node));
    let area = details::draw(canvas, area, &node_details);
    let tolerance = raft::fault_tolerance(model);
    let area = list::draw_static(canvas, area, "All managers", tolerance, &raft::managers_table(model));
    let text = "This node runs no tasks. A manager stores every secret encrypted. Press 3 to see the keys, or 2 to \
        see the Raft log.";
    canvas.paragraph(area, text, Tone::Dim);
}

/// Draws the instructions for a new machine, the join tokens, and the machines that have joined in the meantime.
pub fn draw_join(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let area = draw_page_title(canvas, area, "Nodes", "Join", Text::default());
    let has_diagram = area.height >= STEPS_HEIGHT + DIAGRAM_HEIGHT + MIN_JOIN_LISTS_HEIGHT;
    let instructions_height = if has_diagram { STEPS_HEIGHT + DIAGRAM_HEIGHT } else { STEPS_HEIGHT };
    let joined_height = Height::between(TITLE_HEIGHT + 1, list::full_height(model, ListId::Joined));
    let [instructions_area, tokens_area, joined_area] =
        split_by_heights(area, [Height::exact(instructions_height), Height::exact(TOKENS_HEIGHT), joined_height]);

    let mut inner = canvas.section(instructions_area, "How to add a node", Text::default());
    if has_diagram {
        inner = below(draw_join_diagram(canvas, inner, model), BLANK_LINE);
    }
    canvas.lines(inner, join_steps(model));
    draw_join_command(canvas, below(inner, COMMAND_LINE), model);
    list::draw(canvas, tokens_area, model, ListId::Tokens, "Join tokens", Text::default());
    list::draw(canvas, joined_area, model, ListId::Joined, "New machines", Text::default());
}

/// Draws how a new machine gets into the cluster through a manager. Returns the area below.
fn draw_join_diagram(canvas: &mut Canvas<'_>, area: Rect, model: &Model) -> Rect {
    let view = &model.cluster;
    let manager_name = match model.connected_manager.as_ref().and_then(|id| view.nodes.get(id)) {
        Some(manager) => manager.hostname.as_str(),
        None => "a manager",
    };
    let boxes = [
        ChainBox::new("new machine", dim("presents a token")).with_border(Border::Broken(Tone::Accent)),
        ChainBox::new(manager_name, dim("signs a certificate")),
        ChainBox::new(members::cluster_name(view), dim(format!("has {} now", format::count(view.nodes.len(), "node")))),
    ];
    draw_chain(canvas, area, boxes)
}

/// The numbered steps for adding a node. One line is left empty for the join command.
fn join_steps(model: &Model) -> Vec<Text> {
    let role = selection::token_role(model).label();
    let (install_step, token_step) = if Capabilities::of(&model.cluster).backend == Backend::DockerSwarm {
        ("Install Docker on the new machine.", format!("Replace TOKEN with the token for {role}s."))
    } else {
        (
            "Install wardroom on the new machine, and start its daemon.",
            format!("Paste the token for {role}s when prompted."),
        )
    };
    let mut lines = vec![
        numbered_step("1", install_step),
        numbered_step("2", "Run this command on the new machine:"),
        Text::default(),
        numbered_step("3", &format!("{token_step} Press enter to see it.")),
    ];
    if model.is_embedded {
        lines.push(warning("This cluster runs in one process, and only this machine can reach it."));
    }
    lines
}

fn numbered_step(number: &str, text: &str) -> Text {
    key(number) + plain(format!("  {text}"))
}

fn draw_join_command(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    if area.height == 0 {
        return;
    }
    let Some(command) = lists::cluster::nodes::join_command(model) else {
        canvas.lines(area, [dim("   the manager's address is not known yet")]);
        return;
    };
    let command_x = area.x + COMMAND_INDENT;
    let command_end = canvas.chip((command_x, area.y), width_from(area, command_x), strong(command), Tint::Accent);
    let hint_x = command_end + COLUMN_GAP;
    canvas.text((hint_x, area.y), width_from(area, hint_x), key("c") + dim(" copy"));
}
