//! Describes the list of the newest entries in the Raft log, newest first. The key of a row is the entry's log index.

use wardroom_api::v1::AuditRecord;
use wardroom_view::history::index::is_routine;
use wardroom_view::{format, history, time};

use super::logs::{Logs, Slot};
use super::{NEWER_ENTRY, OLDER_ENTRY};
use crate::model::screen_cache::ScreenCache;
use crate::model::{List, ListId, Model};
use crate::rows::lists::monitoring::audit;
use crate::rows::{Cell, Description, Row, Selection, Table, cells, filtering};
use crate::theme::symbol;
use crate::widgets::{Column, Text, dim, good, plain, warning};

/// The maximum number of entries in the list. Older changes are on the audit screen.
const ENTRIES_MAX: usize = 500;

pub static CHANGES: Description = Description {
    horizontal_list: Some(ListId::Changes),
    keeps_selection: true,
    follows_records: true,
    gather,
    set_rows,
    select,
    details: audit::details,
    actions: &[OLDER_ENTRY, NEWER_ENTRY],
    ..Description::new(table)
};

/// Keeps the selection on the newest change in the Raft log, until the user selects some other entry. The index to
/// select goes into `screen_cache`, which will replace `model.screen_cache`; `set_rows` then selects it.
fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    let newest = newest_change(model);
    let previously_followed = model.screen_cache.auto_selected_log_index;
    let is_following = match selected_index(model) {
        Some(index) => index == newest || Some(index) == previously_followed,
        None => true,
    };
    if is_following {
        screen_cache.auto_selected_log_index = Some(newest);
    }
}

/// Returns the index of the Raft log entry to select automatically. Without a leader, that is the last uncommitted
/// entry, if any. Otherwise it is the newest entry that is not routine, as a worker's confirmation of a delivery is, or
/// simply the newest entry if all are routine.
fn newest_change(model: &Model) -> u64 {
    let logs = Logs::of(&model.cluster);
    if logs.newest > logs.committed && model.cluster.leader().is_none() {
        return logs.newest;
    }
    let last_unlisted_index = logs.newest.saturating_sub(ENTRIES_MAX as u64);
    let mut listed_records = model.records().rev().take_while(|record| record.index > last_unlisted_index);
    match listed_records.find(|record| record.index <= logs.newest && !is_routine(record)) {
        Some(change) => change.index,
        None => logs.newest,
    }
}

/// Sets the rows, and selects the entry that [`gather`] has chosen to follow.
fn set_rows(model: &Model, id: ListId, list: &mut List, max_rows: usize) {
    filtering::set_rows(model, id, list, max_rows);
    if let Some(index) = model.screen_cache.auto_selected_log_index {
        list.select(&index.to_string());
    }
}

/// Selects the first audit record of the row's entry.
fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    if let Ok(index) = row.key.parse() {
        row.record = records(model, index).first().copied();
    }
}

/// Returns the index of the selected entry.
pub fn selected_index(model: &Model) -> Option<u64> {
    model.selected(ListId::Changes)?.parse().ok()
}

/// Returns the audit records that were written for the Raft log entry at `index`, oldest first.
pub fn records(model: &Model, index: u64) -> Vec<&AuditRecord> {
    let up_to_entry = model.records().rev().skip_while(|record| record.index > index);
    let mut records: Vec<&AuditRecord> = up_to_entry.take_while(|record| record.index == index).collect();
    records.reverse();
    records
}

/// Describes who did what, such as `ada rotated db_password to v8`.
pub fn sentence(model: &Model, record: &AuditRecord) -> Text {
    plain(format!("{} ", history::actor_name(&model.cluster, &record.actor))) + audit::sentence(model, record)
}

/// Describes a Raft log entry that has no audit record. The description is vague, because managers do not report what
/// their log entries contain.
pub fn describe_without_record(model: &Model, logs: &Logs<'_>, index: u64) -> Text {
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
    let columns = [
        Column::new("ENTRY").right_aligned(),
        Column::new("TERM").right_aligned().optional(3),
        Column::new("TIME").optional(2),
        Column::new("STORED ON").optional(1),
        Column::new("WHAT"),
    ];
    Table::new(
        columns,
        move || (1..=newest).rev().take(ENTRIES_MAX).map(|index| Row::new(index.to_string(), "")).collect(),
        move |key| Some(entry_cells(model, &logs, key.parse().ok()?)),
    )
    .with_empty_message("no known entries")
}

/// Builds the cells of an entry. Its time and description come from its first audit record.
fn entry_cells(model: &Model, logs: &Logs<'_>, index: u64) -> Vec<Cell> {
    let (time, description) = match records(model, index).as_slice() {
        [] => (Text::default().into(), describe_without_record(model, logs, index)),
        [first, others @ ..] => {
            let time = dim(time::clock_or_day(model.now_ms, first.at_ms)).by_time(first.at_ms);
            let more = if others.is_empty() { String::new() } else { format!(", and {} more", others.len()) };
            (time, sentence(model, first) + dim(more))
        }
    };
    cells![
        plain(format::number(index)).by_number(index),
        dim(logs.term(index).map_or_default(format::number)),
        time,
        stored_on_symbols(logs, index).by_number(logs.holders(index).count()),
        description,
    ]
}

/// Draws a symbol for each manager, which shows whether it has stored the entry.
fn stored_on_symbols(logs: &Logs<'_>, index: u64) -> Text {
    let symbols = logs.all.iter().map(|log| match logs.slot(log, index) {
        Slot::Missing | Slot::Abandoned => warning(symbol::WAITING),
        Slot::Unknown => warning(symbol::UNKNOWN),
        Slot::Snapshot | Slot::Committed | Slot::Uncommitted => good(symbol::GOOD),
    });
    symbols.fold(Text::default(), |text, symbol| text + symbol)
}
