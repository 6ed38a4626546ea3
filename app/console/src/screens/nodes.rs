//! Draws one node with the secrets in its memory, and the page on which a machine joins.

use ratatui::layout::Rect;
use wardroom_api::v1::Node;
use wardroom_view::{keys, members};

use super::parts::layout::{Height, gone, stack, subject};
use super::parts::list::{self, height};
use super::parts::tabs;
use super::{Canvas, tasks};
use crate::model::{ListId, Model};
use crate::rows::lists;
use crate::rows::lists::cluster::nodes::{files_table, status_text};
use crate::widgets::{Text, below, dim};
use crate::widgets::{extent, key, plain, strong, warning};

/// Draws what the selected node has in memory, and its tasks, beside the list.
pub fn draw_preview(canvas: &mut Canvas<'_>, area: Rect, model: &Model, node: &Node) {
    let id = node.id.clone();

    let area = list::draw_static(canvas, area, &node.hostname, status_text(model, node), &files_table(model, &node.id));
    let tasks = lists::services::tasks::table(model, move |task| task.node_id == id);
    let area = list::draw_static(canvas, area, "Its tasks", Text::default(), &tasks);
    tasks::activity(canvas, area, model, &node.id);
}

pub fn draw_one(canvas: &mut Canvas<'_>, area: Rect, model: &Model, id: &str) {
    let Some(node) = model.cluster.nodes.get(id) else { return gone(canvas, area, "node") };
    let role = members::role_words(node, "becomes");
    let program = if keys::is_docker_swarm(&model.cluster) { "Docker" } else { "wardroom" };
    let facts = status_text(model, node) + dim(format!("   {role}, {program} {}", node.version));
    let area = subject(canvas, area, "Nodes", &node.hostname, facts);
    let parts = stack(
        area,
        [Height::new(6, height(model, ListId::NodeFiles)), Height::new(4, height(model, ListId::NodeTasks))],
    );
    list::draw(canvas, parts[0], model, ListId::NodeFiles, "In its memory", Text::default());
    list::draw(canvas, parts[1], model, ListId::NodeTasks, "Its tasks", Text::default());
    tasks::activity(canvas, below(area, parts[1].bottom() + 1 - area.y), model, id);
}

/// Draws what to do on a new machine, and the machines that have joined meanwhile.
pub fn draw_join(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let is_swarm = keys::is_docker_swarm(&model.cluster);
    let command = lists::cluster::nodes::join_command(model)
        .unwrap_or_else(|| "(the manager's address is not known yet)".to_owned());
    let step = |number: &str, text: &str| key(number) + plain(format!("  {text}"));
    let mut steps = vec![
        step(
            "1",
            if is_swarm {
                "Install Docker on the new machine."
            } else {
                "Install wardroom on the new machine, and start its daemon."
            },
        ),
        step("2", "Run there:  ") + strong(command),
        step(
            "3",
            if is_swarm {
                "Write the token in place of TOKEN; enter shows it."
            } else {
                "Paste the token when it asks; enter shows it."
            },
        ),
    ];
    steps.extend(
        model.is_embedded.then(|| warning("This cluster runs in one process, and only this machine can reach it.")),
    );
    let text = extent(steps.len()) + 1;
    let [above, tokens, joined] =
        stack(area, [Height::new(text, text), Height::new(4, 4), Height::new(2, height(model, ListId::Joined))]);
    let inner = tabs::section(canvas, above, model, Text::default(), false);
    canvas.lines(inner, steps);
    list::draw(canvas, tokens, model, ListId::Tokens, "Join tokens", Text::default());
    list::draw(canvas, joined, model, ListId::Joined, "New machines", Text::default());
}
