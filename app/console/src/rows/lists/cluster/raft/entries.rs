//! Describes the list of the newest log entries, newest first. The key of a row is its index.

use wardroom_api::v1::AuditRecord;
use wardroom_view::history::index::is_routine;
use wardroom_view::{format, history, time};

use super::logs::{Logs, Slot};
use super::{NEWER_ENTRY, OLDER_ENTRY};
use crate::model::screen_cache::ScreenCache;
use crate::model::{List, ListId, Model};
use crate::rows::lists::monitoring::audit;
use crate::rows::{Description, Row, Selection, Table, cells, filtering};
use crate::theme::symbol;
use crate::widgets::{Column, Text, dim, good, plain, warning};

/// How far the list goes back. Older changes are on the audit screen.
const ENTRIES_MAX: usize = 500;

pub static CHANGES: Description = Description {
    across: Some(ListId::Changes),
    keeps_selection: true,
    follows_records: true,
    gather,
    set_rows,
    select,
    details: audit::details,
    actions: &[OLDER_ENTRY, NEWER_ENTRY],
    ..Description::new(table)
};

/// The selection follows the newest change, until the user chooses another entry.
fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    let newest = newest_change(model);
    if selected(model).is_none_or(|index| index == newest || Some(index) == model.screen_cache.followed_entry) {
        screen_cache.followed_entry = Some(newest);
    }
}

/// Most entries are receipts and states of tasks. An entry that waits to be committed says more than any of them.
fn newest_change(model: &Model) -> u64 {
    let logs = Logs::of(&model.cluster);
    if logs.newest > logs.committed && model.cluster.leader().is_none() {
        return logs.newest;
    }
    let oldest = logs.newest.saturating_sub(ENTRIES_MAX as u64);
    let mut listed = model.records().rev().take_while(|record| record.index > oldest);
    match listed.find(|record| record.index <= logs.newest && !is_routine(record)) {
        Some(change) => change.index,
        None => logs.newest,
    }
}

fn set_rows(model: &Model, id: ListId, list: &mut List, most: usize) {
    filtering::set_rows(model, id, list, most);
    if let Some(index) = model.screen_cache.followed_entry {
        list.select(&index.to_string());
    }
}

fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    row.record = row.key.parse().ok().and_then(|index| records(model, index).first().copied());
}

/// The index of the selected entry.
pub fn selected(model: &Model) -> Option<u64> {
    model.selected(ListId::Changes)?.parse().ok()
}

/// The audit records that an entry has caused, oldest first.
pub fn records(model: &Model, index: u64) -> Vec<&AuditRecord> {
    let from_newest = model.records().rev().skip_while(|record| record.index > index);
    let mut found: Vec<&AuditRecord> = from_newest.take_while(|record| record.index == index).collect();
    found.reverse();
    found
}

/// `ada rotated db_password to v8`
pub fn sentence(model: &Model, record: &AuditRecord) -> Text {
    plain(format!("{} ", history::who(&model.cluster, &record.actor))) + audit::sentence(model, record)
}

/// What is known about an entry that has no audit record. Managers do not report the content of their logs.
pub fn without_record(model: &Model, logs: &Logs<'_>, index: u64) -> Text {
    let is_too_old = !model.has_all_records() && model.records().next().is_some_and(|oldest| index < oldest.index);
    if index > logs.committed {
        warning("not committed, so it has changed nothing")
    } else if logs.starts_term(index) {
        dim("a new leader started its term with this entry")
    } else if is_too_old {
        dim("older than the audit records that the console has loaded")
    } else {
        dim("internal state, such as the status of a task")
    }
}

fn table(model: &Model) -> Table<'_> {
    let logs = Logs::of(&model.cluster);
    let newest = logs.newest;
    let rows = move || (1..=newest).rev().take(ENTRIES_MAX).map(|index| Row::new(index.to_string(), "")).collect();
    let cells = move |key: &str| {
        let index: u64 = key.parse().ok()?;
        let records = records(model, index);
        let (at, what) = match records.as_slice() {
            [] => (Text::default().into(), without_record(model, &logs, index)),
            [first, others @ ..] => {
                let more = if others.is_empty() { String::new() } else { format!(", and {} more", others.len()) };
                let at = dim(time::clock_or_day(model.now_ms, first.at_ms)).by_time(first.at_ms);
                (at, sentence(model, first) + dim(more))
            }
        };
        Some(cells![
            plain(format::number(index)).by_number(index),
            dim(logs.term(index).map(format::number).unwrap_or_default()),
            at,
            stored_on(&logs, index).by_number(logs.holders(index).count()),
            what,
        ])
    };
    let columns = [
        Column::new("ENTRY").right_aligned(),
        Column::new("TERM").right_aligned().optional(3),
        Column::new("TIME").optional(2),
        Column::new("STORED ON").optional(1),
        Column::new("WHAT"),
    ];
    Table::new(columns, rows, cells).or_empty("no known entries")
}

/// One sign for each manager.
fn stored_on(logs: &Logs<'_>, index: u64) -> Text {
    let symbols = logs.all.iter().map(|log| match logs.slot(log, index) {
        Slot::Missing | Slot::Abandoned => warning(symbol::WAITING),
        Slot::Snapshot | Slot::Committed | Slot::Uncommitted => good(symbol::GOOD),
    });
    symbols.fold(Text::default(), |all, symbol| all + symbol)
}
