//! Draws the rotations and the tasks of the cluster.

use ratatui::layout::Rect;

use super::Canvas;
use super::parts::layout::{Height, stack};
use super::parts::list::{self, height};
use crate::model::activity::Event;
use crate::model::{ListId, Model};
use crate::rows::{Row, Table};
use crate::widgets::{Column, Text, dim, plain, spark};

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let rotations = height(model, ListId::Rotations);
    let parts =
        stack(area, [Height::new(4, rotations.min(area.height / 2)), Height::new(5, height(model, ListId::Tasks))]);
    list::draw(canvas, parts[0], model, ListId::Rotations, "Rotations", Text::default());
    list::draw(canvas, parts[1], model, ListId::Tasks, "Tasks", Text::default());
}

/// Draws the same with one bar for each minute, if there is room. Returns the area below.
pub fn activity(canvas: &mut Canvas<'_>, area: Rect, model: &Model, id: &str) -> Rect {
    if area.height < 3 {
        return area;
    }
    let row = |event: &Event| Row::new(event.label(), event.label());
    let cells = |event: &Event| {
        let minutes = model.activity.of(id, *event);
        let sum = minutes.iter().flatten().copied().reduce(|a, b| a + b);
        let sum = sum.map_or_else(|| dim("-"), |sum| plain(sum.to_string()));
        vec![dim(event.label()), spark(minutes, event.tone()), sum]
    };
    let events = if canvas.is_docker_swarm { vec![Event::Restart] } else { vec![Event::Restart, Event::Read] };
    let table = Table::of(vec![Column::untitled(); 3], events, row, cells);
    list::draw_static(canvas, area, "The last hour", dim("one bar a minute"), &table)
}
