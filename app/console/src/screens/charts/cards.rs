//! Draws the list of nodes, and below it a card for the selected machine and for its neighbours in the list.

use ratatui::layout::Rect;
use wardroom_api::v1::{Node, Role, Task};
use wardroom_spec::config_name::shown;
use wardroom_view::order::Natural;
use wardroom_view::{format, members, time};

use crate::model::activity::Event;
use crate::model::{List, ListId, Model};
use crate::rows::lists::cluster::nodes::{role_text, status};
use crate::rows::lists::services::tasks;
use crate::screens::Canvas;
use crate::screens::parts::list;
use crate::theme::{Tone, sign};
use crate::widgets::{Border, Text, bad, below, dim, extent, plain, strong, toned, warning};

const WIDTH_MIN: u16 = 26;
const ACROSS_MAX: u16 = 3;
/// The top and the bottom line of a card.
const BORDER: u16 = 2;
/// The columns of the top line that are neither the name nor the state, with the pointer.
const AROUND_TITLE: usize = 11;
/// The least height of a card that is worth drawing.
const HEIGHT_MIN: u16 = 4;
/// The most tasks on one card.
const TASKS_MAX: usize = 10;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    // A long list leaves a third of the room to the cards.
    let for_cards = if area.height / 3 > HEIGHT_MIN { area.height / 3 } else { 0 };
    let height = list::height(model, ListId::Nodes).min(area.height - for_cards);
    list::draw(canvas, Rect { height, ..area }, model, ListId::Nodes, "", Text::default());
    if let Some(list) = model.list(ListId::Nodes) {
        draw_cards(canvas, below(area, height + 1), model, list);
    }
}

struct Card<'a> {
    node: &'a Node,
    /// One for each task, as far as a card has room.
    tasks: Vec<Text>,
    task_count: usize,
    /// They stay when tasks have to be left out.
    facts: Vec<Text>,
}

fn draw_cards(canvas: &mut Canvas<'_>, mut area: Rect, model: &Model, list: &List) {
    let Some(selected) = list.position() else { return };
    let across = (area.width / WIDTH_MIN).clamp(1, ACROSS_MAX);
    let row = |number: usize| -> Vec<Card<'_>> {
        let ids = list.keys.chunks(across.into()).nth(number).unwrap_or_default();
        ids.iter().filter_map(|id| model.cluster.nodes.get(id)).map(|node| Card::of(model, node)).collect()
    };
    let height = |cards: &[Card<'_>]| cards.iter().map(Card::height).max().unwrap_or(0);
    // Begin as far above the selected card as leaves it its full height.
    let mut first = selected / usize::from(across);
    let mut used = height(&row(first));
    while first > 0 {
        used += height(&row(first - 1));
        if used > area.height {
            break;
        }
        first -= 1;
    }
    for cards in (first..).map(row).take_while(|cards| !cards.is_empty()) {
        if area.height < HEIGHT_MIN {
            break;
        }
        let height = height(&cards).min(area.height);
        // Two cards share the whole width, but a single one does not take it.
        let width = area.width.saturating_sub(1) / extent(cards.len()).max(2).min(across);
        for (at, card) in (0..).zip(cards) {
            let is_selected = list.selected.as_ref() == Some(&card.node.id);
            let place = Rect::new(area.x + 1 + at * width, area.y, width.saturating_sub(1), height);
            card.draw(canvas, place, model, is_selected);
        }
        area = below(area, height);
    }
}

impl<'a> Card<'a> {
    fn of(model: &'a Model, node: &'a Node) -> Self {
        let view = &model.cluster;
        let mut active: Vec<&Task> = model.activity.active_tasks(view, &node.id).collect();
        active.sort_by_key(|task| (tasks::status(model, task).tone == Tone::Good, Natural(&task.name)));
        let task_count = active.len();
        active.truncate(TASKS_MAX);
        let names: Vec<Text> = active.iter().map(|task| task_name(model, task)).collect();
        let dots: Vec<Text> = active.iter().map(|task| tasks::file_dots(model, task)).collect();
        let widest = |texts: &[Text]| texts.iter().map(Text::width).max().unwrap_or(0);
        let (name_width, dots_width) = (widest(&names), widest(&dots));
        let mut tasks = Vec::new();
        for ((task, name), dots) in active.iter().zip(names).zip(dots) {
            let secrets: Vec<&str> = task.files.iter().map(|file| shown(&file.secret_name)).collect();
            let line = name.padded(name_width + 1) + dots.padded(dots_width + 1) + dim(secrets.join(", "));
            // An unreachable node may have other tasks and files by now.
            tasks.push(if members::is_silent(view, node) { line.dimmed() } else { line });
        }
        Self { node, tasks, task_count, facts: facts(model, node) }
    }

    fn height(&self) -> u16 {
        extent(self.tasks.len() + self.facts.len()) + BORDER
    }

    fn draw(mut self, canvas: &mut Canvas<'_>, area: Rect, model: &Model, is_selected: bool) {
        let status = status(model, self.node);
        let tone = if is_selected { Tone::Accent } else { Tone::Line };
        let border = match status.tone {
            Tone::Bad if is_selected => Border::Broken(tone),
            Tone::Bad => Border::Broken(Tone::Bad),
            _ => Border::Solid(tone),
        };
        // The state matters more than the pointer, which the list has too.
        let has_room = self.node.hostname.len() + status.text().width() + AROUND_TITLE <= usize::from(area.width);
        let pointer = if is_selected && has_room { toned(format!("{} ", sign::RIGHT), tone) } else { Text::default() };
        let inner = canvas.boxed(area, border, pointer + strong(&self.node.hostname), status.text());
        let room = usize::from(inner.height).saturating_sub(self.facts.len()).min(self.tasks.len());
        if self.task_count > room {
            self.tasks.truncate(room.saturating_sub(1));
            let noun = if self.tasks.is_empty() { "task" } else { "more task" };
            self.tasks.push(dim(format::count(self.task_count - self.tasks.len(), noun)));
        }
        canvas.lines(inner, self.tasks.into_iter().chain(self.facts));
    }
}

fn task_name(model: &Model, task: &Task) -> Text {
    // The task of a global service has the id of its node in its name, which the card shows already.
    let name = task.name.strip_suffix(task.node_id.as_str()).map_or(task.name.as_str(), |it| it.trim_end_matches('.'));
    match tasks::status(model, task).tone {
        Tone::Good => plain(name),
        tone => toned(name, tone),
    }
}

fn facts(model: &Model, node: &Node) -> Vec<Text> {
    let mut facts = Vec::new();
    if members::is_down(node) {
        facts.push(bad(format!("down since {}", time::clock_or_day(model.now_ms, node.state_since_ms))));
    }
    if node.role() == Role::Manager || !node.runs_tasks {
        facts.extend([role_text(model, node), dim(&node.address)]);
    }
    if !node.runs_tasks {
        return facts;
    }
    let files = model.states.files_of_node(&node.id);
    facts.push(match (files.owed, files.sum()) {
        (0, 0) => dim("no secrets in memory"),
        (0, all) => plain(format!("{} in memory", format::count(all, "file"))),
        (owed, _) => bad(format!("{} to be erased", format::count(owed, "file"))),
    });
    let restarts: u32 = model.activity.of(&node.id, Event::Restart).iter().flatten().sum();
    if restarts > 0 {
        facts.push(warning(format!("{} in an hour", format::count(restarts, "restart"))));
    }
    facts
}
