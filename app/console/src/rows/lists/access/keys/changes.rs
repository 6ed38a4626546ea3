//! Describes the list of running and recent replacements of the root CA or of disk keys, each with the nodes that have
//! switched to the new one.

use wardroom_view::key_changes::{self, KeyChange, NodeProgress, key_changes};
use wardroom_view::time;

use super::{AUTOLOCK, LOCK, ROTATE_DISK_KEYS, ROTATE_KEY, ROTATE_ROOT, SHOW_UNLOCK_KEY};
use crate::model::Model;
use crate::rows::details::Details;
use crate::rows::lists::actions;
use crate::rows::{Cell, Columns, Description, Row, Selection, Table};
use crate::theme::Tone;
use crate::widgets::{Column, Text, bar, dim, plain, warning};

pub static CHANGES: Description = Description {
    gather: |model, screen_cache| screen_cache.keys.changes = key_changes(&model.cluster),
    details,
    actions: &[ROTATE_KEY, SHOW_UNLOCK_KEY, AUTOLOCK, LOCK, ROTATE_DISK_KEYS, ROTATE_ROOT, actions::SHOW_JOIN_TOKEN],
    ..Description::new(table)
};

const BAR_WIDTH: usize = 12;

fn table(model: &Model) -> Table<'_> {
    let (columns, cells) = Columns::<&KeyChange>::new()
        .with(Column::new("TIME"), |change| dim(time::clock_or_day(model.now_ms, change.at_ms)).by_time(change.at_ms))
        .with(Column::new("CHANGE"), |change| plain(&change.description))
        .with(Column::new("DONE"), |change| progress_cell(change))
        .with(Column::new("PENDING").optional(1), |change| first_pending_node(change))
        .into_columns_and_cell_builder();
    let changes = model.screen_cache.keys.changes.iter().collect();
    Table::from_objects(columns, changes, |change| change_row(change), cells).with_empty_message("none recently")
}

fn change_row(change: &KeyChange) -> Row<'_> {
    Row::new(&change.key, &change.description).with_sort_time(change.at_ms).with_problem_flag(!change.is_done())
}

fn progress_cell(change: &KeyChange) -> Cell {
    let (done, total) = change.done_and_total();
    let tone = if change.is_done() { Tone::Good } else { Tone::Accent };
    (bar(done, total, BAR_WIDTH, tone) + plain(format!("  {done} of {total}"))).by_number(done)
}

/// Shows the progress of the first node that has not yet switched to the new root CA or disk key.
fn first_pending_node(change: &KeyChange) -> Text {
    match change.nodes.iter().find(|node| !node.is_done()) {
        Some(node) => dim(node_progress_text(node)),
        None => Text::default(),
    }
}

fn node_progress_text(node: &NodeProgress) -> String {
    format!("{}: {}", node.hostname, node.status_text)
}

fn details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let change = key_changes::find_by_key(&model.cluster, row.key)?;
    let mut properties = Vec::new();
    for node in &change.nodes {
        let line = node_progress_text(node);
        properties.push(("", if node.is_done() { plain(line) } else { warning(line) }));
    }
    Some(Details::new(&change.description, properties))
}
