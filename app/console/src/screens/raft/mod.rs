//! Draws the Raft screen: each manager's log, the selected entry, past leaders and the disks.

mod cells;
mod disks;
mod entry;
mod leaders;
mod log;

use ratatui::layout::Rect;
use wardroom_view::Capabilities;

use super::Canvas;
use super::parts::layout::{Height, TITLE_HEIGHT, blank_line_if, from_line, split_by_heights, table_height};
use super::parts::list;
use crate::model::{Link, ListId, Model};
use crate::rows::lists::cluster::raft::fault_tolerance;
use crate::rows::lists::cluster::raft::logs::Logs;
use crate::theme::Tone;
use crate::widgets::{Text, dim, to_u16};
use log::Density;

/// The list of entries is left out if it would get fewer lines than this.
const MIN_ENTRIES_HEIGHT: u16 = 5;
/// With fewer lines than this, the sections about the selected entry and about past leaders are drawn in compact form.
const MIN_SPACIOUS_HEIGHT: u16 = 25;
/// The height of a section that has only its title and one line.
const MIN_SECTION_HEIGHT: u16 = TITLE_HEIGHT + 1;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let logs = Logs::of(&model.cluster);
    if logs.newest == 0 {
        draw_without_logs(canvas, area, model);
    } else if model.link == Link::Live {
        // Without a leader, the console's data counts as stale and is drawn dimmed. But the managers still report their
        // logs, so this screen is up to date and keeps its colours.
        canvas.without_dimming(|canvas| draw_with_logs(canvas, area, model, &logs));
    } else {
        draw_with_logs(canvas, area, model, &logs);
    }
}

fn draw_with_logs(canvas: &mut Canvas<'_>, area: Rect, model: &Model, logs: &Logs<'_>) {
    /// The lines that the "Leaders" section and the gaps between sections need, in addition to one time line for each
    /// manager.
    const LEADERS_AND_GAPS_HEIGHT: u16 = 6;

    let manager_count = to_u16(logs.all.len());
    let density = choose_density(area, manager_count);
    let is_spacious = area.height >= MIN_SPACIOUS_HEIGHT;
    let log_height = density.section_height(manager_count);
    let entry_height = if is_spacious { MIN_SECTION_HEIGHT + 1 } else { MIN_SECTION_HEIGHT };
    let disks_height = table_height(logs.all.len());
    let height_above_disks = log_height + entry_height + manager_count + LEADERS_AND_GAPS_HEIGHT;
    let has_disks = height_above_disks + disks_height <= area.height;
    let [log_area, entry_area, leaders_area, disks_area] = split_by_heights(
        area,
        [
            Height::exact(log_height),
            Height::exact(entry_height),
            Height::between(MIN_SECTION_HEIGHT, leaders::height(model, manager_count, is_spacious)),
            Height::exact(if has_disks { disks_height } else { 0 }),
        ],
    );
    let entries_area = from_line(area, disks_area.bottom() + blank_line_if(has_disks));
    let has_entries_list = entries_area.height >= MIN_ENTRIES_HEIGHT;

    log::draw(canvas, log_area, model, logs, density);
    // If there is no room for the list of entries, the user can still move its selection. The section about the
    // selected entry then shows the focus marker instead.
    let entry_has_focus = !has_entries_list && list::is_focused(model, ListId::Changes);
    entry::draw(canvas, entry_area, model, logs, entry_has_focus);
    leaders::draw(canvas, leaders_area, model, logs);
    disks::draw(canvas, disks_area, logs);
    if has_entries_list {
        list::draw(canvas, entries_area, model, ListId::Changes, "Entries", dim("all values in the log are encrypted"));
    }
}

/// The most spacious layout of the logs that leaves enough lines for the other sections.
fn choose_density(area: Rect, manager_count: u16) -> Density {
    /// In the spacious layout, the sections below the logs need this many lines, plus two for each manager.
    const SPACIOUS_SECTIONS_HEIGHT: u16 = 10;

    // The "Leaders" and "Disks" sections each have a line for every manager.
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

/// Draws the Raft screen when no manager's log is known, with just the managers and the recent changes. That is always
/// the case on a Docker Swarm, which reports only the roles of its managers.
fn draw_without_logs(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let managers_height = Height::between(table_height(1), list::full_height(model, ListId::Managers));
    let [managers_area, log_area, changes_area] =
        split_by_heights(area, [managers_height, Height::exact(MIN_SECTION_HEIGHT), Height::between(0, area.height)]);
    list::draw(canvas, managers_area, model, ListId::Managers, "Managers", fault_tolerance(model));

    let reason = if Capabilities::of(&model.cluster).reports_raft_log {
        "no manager has reported its log yet"
    } else {
        "Docker does not report its log or its elections"
    };
    let inner = canvas.section(log_area, "Replicated log", Text::default());
    canvas.lines(inner, [dim(reason)]);

    if model.record_count() > 0 {
        let inner = canvas.section(changes_area, "Recent changes", Text::default());
        canvas.lines(inner, model.records().rev().map(|record| entry::record_line(model, record)));
    }
}

/// The colour of a term, both in the logs and on the time line. Consecutive terms cycle through four colours.
fn term_tone(term: Option<u64>) -> Tone {
    match term.map(|term| term % 4) {
        None => Tone::Heading,
        Some(1) => Tone::FirstSeries,
        Some(2) => Tone::SecondSeries,
        Some(3) => Tone::ThirdSeries,
        Some(_) => Tone::FourthSeries,
    }
}
