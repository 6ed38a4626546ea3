//! Describes the list of the current and recent key changes, each with the nodes that have applied it.

use wardroom_view::key_changes::{self, KeyChange, NodeProgress, key_changes};
use wardroom_view::time;

use super::{AUTOLOCK, LOCK, ROTATE_DISK_KEYS, ROTATE_KEY, ROTATE_ROOT, SHOW_UNLOCK_KEY};
use crate::model::Model;
use crate::rows::details::Details;
use crate::rows::lists::actions;
use crate::rows::{Description, Row, Selection, Table, cells};
use crate::theme::Tone;
use crate::widgets::{Column, Text, bar, dim, plain, warning};

pub static CHANGES: Description = Description {
    gather: |model, screen_cache| screen_cache.keys.changes = key_changes(&model.cluster),
    details,
    actions: &[ROTATE_KEY, SHOW_UNLOCK_KEY, AUTOLOCK, LOCK, ROTATE_DISK_KEYS, ROTATE_ROOT, actions::SHOW_JOIN_TOKEN],
    ..Description::new(table)
};

const BAR: usize = 12;

fn table<'a>(model: &'a Model) -> Table<'a> {
    let row = |it: &&'a KeyChange| Row::new(&it.key, &it.what).at(it.at_ms).problem(!it.is_done());
    let cells = |change: &&KeyChange| {
        let (done, all) = change.share();
        let tone = if change.is_done() { Tone::Good } else { Tone::Accent };
        let pending = match change.parts.iter().find(|part| !part.is_done()) {
            Some(part) => dim(progress(part)),
            None => Text::default(),
        };
        cells![
            dim(time::clock_or_day(model.now_ms, change.at_ms)).by_time(change.at_ms),
            plain(&change.what),
            (bar(done, all, BAR, tone) + plain(format!("  {done} of {all}"))).by_number(done),
            pending,
        ]
    };
    let columns = [Column::new("TIME"), Column::new("CHANGE"), Column::new("DONE"), Column::new("PENDING").optional(1)];
    Table::of(columns, model.screen_cache.keys.changes.iter().collect(), row, cells).or_empty("none recently")
}

fn progress(part: &NodeProgress) -> String {
    format!("{}: {}", part.name, part.words)
}

fn details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let change = key_changes::with_key(&model.cluster, row.key)?;
    let line = |part: &NodeProgress| ("", if part.is_done() { plain(progress(part)) } else { warning(progress(part)) });
    Some(Details::new(&change.what, change.parts.iter().map(line).collect()))
}
