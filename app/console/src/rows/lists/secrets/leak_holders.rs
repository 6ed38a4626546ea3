//! Describes the Leak screen's list of the services, people and backups that had a leaked value.

use std::collections::BTreeSet;
use std::ops::Range;

use wardroom_commands::output::columns::holder::{NOW, WHEN, WHERE, WHO};
use wardroom_view::access::history::Reader;
use wardroom_view::exposure::{Exposure, Holder, MAX_NAMED_MACHINES};
use wardroom_view::{format, time};

use super::leak::{ACTIONS, next_command, select};
use crate::model::Model;
use crate::model::size::{WIDE, WIDEST};
use crate::rows::details::Details;
use crate::rows::{Cell, Description, Row, Selection, Table, cells};
use crate::theme::{Tone, symbol};
use crate::widgets::text::Track;
use crate::widgets::{Column, Text, accent, dim, good, plain, warning};

pub static HOLDERS: Description = Description {
    details: holder_details,
    select,
    fix: next_command,
    actions: ACTIONS,
    ..Description::new(holders_table)
};

/// The label of a service or runner that had the leaked value counts as long if it exceeds this length or a quarter of
/// the screen's width. `HoldersLayout` then drops columns to make room for it.
const SHORT_TITLE_MAX: usize = 30;
/// The positions of the `TIMELINE` and `WHERE` columns in the table of those who had the leaked value.
const TIME_LINE_COLUMN: usize = 1;
const WHERE_COLUMN: usize = 3;

/// Somebody or something that had the leaked value, or could read it.
enum Exposed<'a> {
    /// A service or runner that received the value.
    Holder(&'a Holder),
    /// A service that needs a restart: its files are erased, but its programs have read the value and are still
    /// running.
    NeedsRestart(&'a Holder),
    /// An operator who had access to the value.
    Reader(&'a Reader),
    /// All backups that contain the value.
    Backups(&'a Exposure),
}

/// Returns the period that the time lines on the Leak screen cover. It starts when the value was created or first
/// delivered, whichever is earlier, and ends now.
pub fn exposure_period(model: &Model) -> Range<i64> {
    let start = model.screen_cache.exposure.as_ref().and_then(earliest_time_ms).unwrap_or(model.now_ms);
    start..model.now_ms.max(start + 1)
}

fn earliest_time_ms(exposure: &Exposure) -> Option<i64> {
    let delivery_times = exposure.holders.iter().map(|holder| holder.from_ms);
    delivery_times.chain([exposure.created_at_ms]).filter(|at_ms| *at_ms > 0).min()
}

/// Builds the table of the services, people and backups that had the leaked value or could read it.
fn holders_table(model: &Model) -> Table<'_> {
    let exposed = model.screen_cache.exposure.as_ref().map_or_default(list_exposed);
    let layout = HoldersLayout::of(model);
    let columns = layout.drop_hidden_columns(vec![
        Column::new(WHO.heading),
        Column::new("TIMELINE").optional(1).time_line(),
        Column::new("STATE"),
        Column::new(WHERE.heading).optional(2),
        Column::new(WHEN.heading).right_aligned().optional(3),
    ]);
    let period = exposure_period(model);
    Table::from_objects(columns, exposed, exposed_row, move |exposed| {
        let track = Track::new(period.clone(), layout.time_line_width());
        layout.drop_hidden_columns(exposed_cells(exposed, track))
    })
    .with_empty_message("no delivery was recorded")
}

/// Lists the services and runners that received the leaked value, then the operators who could read it, then the
/// backups that contain it.
fn list_exposed(exposure: &Exposure) -> Vec<Exposed<'_>> {
    let services_to_restart: BTreeSet<&String> =
        exposure.steps.iter().flat_map(|step| &step.services_to_restart).collect();
    let mut exposed = Vec::new();
    for holder in &exposure.holders {
        let needs_restart = holder.is_erased() && services_to_restart.contains(&holder.name);
        exposed.push(if needs_restart { Exposed::NeedsRestart(holder) } else { Exposed::Holder(holder) });
    }
    exposed.extend(exposure.readers.iter().map(Exposed::Reader));
    if !exposure.backups.is_empty() {
        exposed.push(Exposed::Backups(exposure));
    }
    exposed
}

/// Builds the row for a service, operator or set of backups that had the leaked value or could read it.
fn exposed_row<'a>(exposed: &Exposed<'_>) -> Row<'a> {
    match exposed {
        Exposed::Holder(holder) => Row::new(holder.title(), holder.name.clone()).with_problem_flag(!holder.is_erased()),
        Exposed::NeedsRestart(holder) => Row::new(holder.title(), holder.name.clone()).with_problem_flag(true),
        Exposed::Reader(reader) => {
            Row::new(format!("reader/{}/{}", reader.name, reader.span.from_ms), reader.name.clone())
        }
        Exposed::Backups(_) => Row::new("backups", "backups"),
    }
}

/// Decides which columns fit into the table of those who had the leaked value. Names and states matter most, so if a
/// name is long, the time line gets narrower and other columns are omitted.
#[derive(Clone, Copy)]
struct HoldersLayout {
    screen_width: u16,
    has_long_name: bool,
}

impl HoldersLayout {
    fn of(model: &Model) -> Self {
        let max_length = usize::from(model.size.width / 4).min(SHORT_TITLE_MAX);
        let has_long_name = match &model.screen_cache.exposure {
            Some(exposure) => exposure.holders.iter().any(|holder| holder.title().len() > max_length),
            None => false,
        };
        Self { screen_width: model.size.width, has_long_name }
    }

    fn time_line_width(self) -> usize {
        let divisor = if self.has_long_name { 6 } else { 3 };
        usize::from(self.screen_width / divisor)
    }

    /// Whether the column with this index is shown. Long names displace the time line and the columns from `WHERE` on,
    /// unless the screen is wide enough.
    fn is_visible(self, column: usize) -> bool {
        match column {
            TIME_LINE_COLUMN => !self.has_long_name || self.screen_width >= WIDE,
            WHERE_COLUMN.. => !self.has_long_name || self.screen_width >= WIDEST,
            _ => true,
        }
    }

    /// Given one item for each possible column, returns only the items of the visible columns.
    fn drop_hidden_columns<T>(self, items: Vec<T>) -> Vec<T> {
        items.into_iter().enumerate().filter(|(column, _)| self.is_visible(*column)).map(|(_, item)| item).collect()
    }
}

/// Builds the cells of one row in the table of those who had the leaked value. `track` is an empty time line to draw
/// on.
fn exposed_cells(exposed: &Exposed<'_>, track: Track) -> Vec<Cell> {
    match exposed {
        Exposed::Holder(holder) => holder_cells(holder, track),
        Exposed::NeedsRestart(holder) => running_holder_cells(holder, track),
        Exposed::Reader(reader) => reader_cells(reader, track),
        Exposed::Backups(exposure) => backups_cells(exposure, track),
    }
}

/// Builds the row of a service or runner that received the leaked value. `track` is an empty time line to draw on.
fn holder_cells(holder: &Holder, mut track: Track) -> Vec<Cell> {
    let (state_symbol, tone) = if holder.is_erased() && holder.is_in_swarm() {
        // Only Docker says that the value is gone, and that cannot be verified.
        (accent(symbol::UNVERIFIED), Tone::Dim)
    } else if holder.is_erased() {
        (good(symbol::GOOD), Tone::Good)
    } else {
        (warning(symbol::WAITING), Tone::Warning)
    };
    track.span(holder.from_ms, holder.until_ms(), tone);

    let machines =
        if where_repeats_state(holder) { Text::default().into() } else { Cell::from_column(&WHERE, holder, &()) };
    vec![
        Cell::from_column(&WHO, holder, &()),
        track.text().by_time(holder.from_ms),
        Cell::from_column(&NOW, holder, &()).with_symbol(state_symbol),
        machines,
        Cell::from_column(&WHEN, holder, &()),
    ]
}

/// Whether the `WHERE` cell, which shows the machines that have ever had the value, would only repeat the `STATE` cell,
/// which shows those of them that still have it.
fn where_repeats_state(holder: &Holder) -> bool {
    // The state of a holder in a Docker Swarm mentions no machines.
    if holder.is_in_swarm() {
        return false;
    }
    let remaining_hosts: BTreeSet<String> = holder.remaining_file_hosts.iter().cloned().collect();
    match holder.hostnames.len() {
        1 => !remaining_hosts.is_empty(),
        // Both cells have a list. A runner's two lists differ: `ci on a, ci on b` in `STATE`, and `a, b` in `WHERE`.
        2..=MAX_NAMED_MACHINES => remaining_hosts == holder.hostnames,
        machine_count => remaining_hosts.len() == machine_count,
    }
}

/// Builds the row for a service whose files are erased, but which must be restarted because its programs may still have
/// the leaked value in memory.
fn running_holder_cells(holder: &Holder, mut track: Track) -> Vec<Cell> {
    track.span(holder.from_ms, None, Tone::Warning);
    cells![
        Cell::from_column(&WHO, holder, &()),
        track.text().by_time(holder.from_ms),
        warning(symbol::WARNING) + plain(" needs a restart"),
        Cell::from_column(&WHERE, holder, &()),
        Text::default(),
    ]
}

/// Builds the row of an operator who could read the leaked value. `track` is an empty time line to draw on.
fn reader_cells(reader: &Reader, mut track: Track) -> Vec<Cell> {
    track.fill(reader.span.from_ms..reader.span.until_ms, symbol::BROKEN_RULE, Tone::Dim);
    let until = reader.span.end_ms().map(|at_ms| format!("until {}", time::day_and_minute(at_ms)));
    cells![
        plain(&reader.name),
        track.text().by_time(reader.span.from_ms),
        dim(format!("{} could read it", symbol::NOTHING)),
        Text::default(),
        dim(until.unwrap_or_default()),
    ]
}

/// Builds the row of the backups that contain the leaked value, and marks each on the empty time line `track`.
fn backups_cells(exposure: &Exposure, mut track: Track) -> Vec<Cell> {
    for backup in &exposure.backups {
        track.mark(backup.at_ms, symbol::ENTRY, Tone::Warning);
    }
    let count = plain(format::count(exposure.backups.len(), "backup"));
    let state = warning(symbol::ENTRY) + plain(" contains the value");
    cells![count, track.text(), state, Text::default(), Text::default()]
}

/// Says when and where the selected service or runner had the leaked value.
fn holder_details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let holder = model.screen_cache.exposure.as_ref()?.holders.iter().find(|holder| holder.title() == row.key)?;
    let properties = vec![
        ("when", plain(holder.describe_period())),
        ("now", plain(holder.describe_state())),
        ("machines", name_list(model, &holder.hostnames)),
        ("tasks", name_list(model, &holder.tasks)),
    ];
    Some(Details::new(holder.title(), properties))
}

/// Joins the names with commas, and replaces node ids in them with hostnames.
fn name_list(model: &Model, names: &BTreeSet<String>) -> Text {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    plain(format::with_hostnames(&model.cluster, &names.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holder(machines: &[&str], remaining_hosts: &[&str]) -> Holder {
        let mut holder = Holder::default();
        holder.hostnames.extend(machines.iter().map(|name| (*name).to_owned()));
        holder.remaining_file_hosts.extend(remaining_hosts.iter().map(|name| (*name).to_owned()));
        holder
    }

    #[test]
    fn where_is_omitted_only_if_the_state_ends_with_the_same_machines() {
        let machines = ["m1", "m2", "m3", "m4", "m5"];
        let runner_hosts = ["ci on m1", "ci on m2", "ci on m3", "ci on m4", "ci on m5"];
        for hosts in [machines, runner_hosts] {
            for total in 1..=machines.len() {
                for remaining in 0..=total {
                    let holder = holder(&machines[..total], &hosts[..remaining]);
                    let is_repeated = holder.describe_state().ends_with(&holder.describe_machines());
                    assert_eq!(where_repeats_state(&holder), is_repeated, "{holder:?}");
                }
            }
        }
    }

    #[test]
    fn where_is_shown_for_a_hostname_that_is_the_end_of_the_word_erased() {
        assert!(!where_repeats_state(&holder(&["ed"], &[])));
    }
}
