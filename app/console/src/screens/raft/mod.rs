//! Draws the Raft screen: each manager's log, the selected entry, past leaders and the disks.

mod cells;
mod disks;
mod entry;
mod leaders;
mod log;

use ratatui::layout::Rect;
use wardroom_view::Capabilities;

use super::Canvas;
use super::parts::layout::{Height, TITLE_HEIGHT, blank_line_if, stack, table_height};
use super::parts::list;
use crate::model::{Link, ListId, Model};
use crate::rows::lists::cluster::raft::fault_tolerance;
use crate::rows::lists::cluster::raft::logs::Logs;
use crate::theme::Tone;
use crate::widgets::{Text, below, dim, to_u16};
use log::Density;

/// The list of entries is left out if it would get fewer lines than this.
const MIN_ENTRIES_HEIGHT: u16 = 5;
/// On a lower screen, the selected entry and the leaders get only their most important lines.
const MIN_SPACIOUS_HEIGHT: u16 = 25;
/// The height of a section that has only its title and one line.
const MIN_SECTION_HEIGHT: u16 = TITLE_HEIGHT + 1;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let logs = Logs::of(&model.cluster);
    if logs.newest == 0 {
        draw_without_logs(canvas, area, model);
    } else if model.link == Link::Live {
        // Without a leader, the data of other screens is stale and faded. The managers still report their logs, though.
        canvas.unfaded(|canvas| draw_with_logs(canvas, area, model, &logs));
    } else {
        draw_with_logs(canvas, area, model, &logs);
    }
}

fn draw_with_logs(canvas: &mut Canvas<'_>, area: Rect, model: &Model, logs: &Logs<'_>) {
    /// The lines that the leaders and the blank lines need, in addition to a time line for each manager.
    const LEADERS_AND_GAPS_HEIGHT: u16 = 6;

    let manager_count = to_u16(logs.all.len());
    let density = choose_density(area, manager_count);
    let is_spacious = area.height >= MIN_SPACIOUS_HEIGHT;
    let log_height = density.section_height(manager_count);
    let entry_height = if is_spacious { MIN_SECTION_HEIGHT + 1 } else { MIN_SECTION_HEIGHT };
    let disks_height = table_height(logs.all.len());
    let has_disks = area.height >= log_height + entry_height + manager_count + LEADERS_AND_GAPS_HEIGHT + disks_height;
    let [log_area, entry_area, leaders_area, disks_area] = stack(
        area,
        [
            Height::exact(log_height),
            Height::exact(entry_height),
            Height::new(MIN_SECTION_HEIGHT, leaders::height(model, manager_count, is_spacious)),
            Height::exact(if has_disks { disks_height } else { 0 }),
        ],
    );
    let entries_area = below(area, disks_area.bottom().saturating_sub(area.y) + blank_line_if(has_disks));
    let has_entries_list = entries_area.height >= MIN_ENTRIES_HEIGHT;

    log::draw(canvas, log_area, model, logs, density);
    // Without the list of entries, the section of the selected entry shows that list's focus.
    entry::draw(canvas, entry_area, model, logs, !has_entries_list && list::is_focused(model, ListId::Changes));
    leaders::draw(canvas, leaders_area, model, logs);
    disks::draw(canvas, disks_area, logs);
    if has_entries_list {
        list::draw(canvas, entries_area, model, ListId::Changes, "Entries", dim("all values in the log are encrypted"));
    }
}

/// The most spacious layout of the logs that leaves enough lines for the other sections.
fn choose_density(area: Rect, manager_count: u16) -> Density {
    /// The lines that the other sections need on a spacious screen, in addition to their lines for each manager.
    const SPACIOUS_SECTIONS_HEIGHT: u16 = 10;

    // Both the leaders and the disks have a line for each manager.
    let spacious_reserve = 2 * manager_count + SPACIOUS_SECTIONS_HEIGHT;
    let compact_reserve = 2 * MIN_SECTION_HEIGHT;
    if Density::Spacious.section_height(manager_count).saturating_add(spacious_reserve) <= area.height {
        Density::Spacious
    } else if Density::Compact.section_height(manager_count).saturating_add(compact_reserve) <= area.height {
        Density::Compact
    } else {
        Density::OneLine
    }
}

/// Draws the managers and the recent changes while no log is known. That is always the case on a Docker Swarm, which
/// reports only the roles of its managers.
fn draw_without_logs(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let managers_height = Height::new(table_height(1), list::full_height(model, ListId::Managers));
    let [managers_area, log_area, changes_area] =
        stack(area, [managers_height, Height::exact(MIN_SECTION_HEIGHT), Height::new(0, area.height)]);
    list::draw(canvas, managers_area, model, ListId::Managers, "Managers", fault_tolerance(&model.cluster));

    let reason = if Capabilities::of(&model.cluster).reports_raft_log {
        "no manager has reported its log yet"
    } else {
        "Docker does not report its log or its elections"
    };
    let inner = canvas.section(log_area, "Replicated log", Text::default(), false);
    canvas.lines(inner, [dim(reason)]);

    if model.record_count() > 0 {
        let inner = canvas.section(changes_area, "Recent changes", Text::default(), false);
        canvas.lines(inner, model.records().rev().map(|record| entry::record_line(model, record)));
    }
}

/// The colour of a term, both in the logs and on the time line. Consecutive terms cycle through four colours.
fn term_tone(term: Option<u64>) -> Tone {
    match term.map(|term| term % 4) {
        None => Tone::Heading,
        Some(1) => Tone::FirstTask,
        Some(2) => Tone::SecondTask,
        Some(3) => Tone::ThirdTask,
        Some(_) => Tone::FourthTask,
    }
}
