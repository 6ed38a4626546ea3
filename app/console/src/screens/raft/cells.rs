//! Lays out the Raft log as a row of small blocks (cells), one for each entry. Decides which entries are shown, where,
//! and with which symbol.

use std::ops::RangeInclusive;

use wardroom_view::format;

use super::term_tone;
use crate::rows::lists::cluster::raft::logs::{Log, Logs, Slot};
use crate::screens::parts::layout::COLUMN_GAP;
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, styled, to_u16};

/// If at least this much width is available for the log, each entry is drawn two characters wide instead of one.
const MIN_WIDTH_FOR_WIDE_CELLS: u16 = 48;
/// The gap between two log entries on the screen.
pub const CELL_GAP: u16 = 1;
/// The minimum and maximum width of the bar that stands for all log entries that are too old to be drawn one by one.
const MIN_EARLIER_WIDTH: u16 = 2;
const MAX_EARLIER_WIDTH: u16 = 16;

/// The range of Raft log entries that are drawn one by one. All earlier entries are condensed into a short bar to the
/// left of them.
pub struct Window {
    pub indexes: RangeInclusive<u64>,
    /// The x coordinate of the short bar that condenses all Raft log entries too old to be drawn one by one.
    pub earlier_bar_x: u16,
    /// The width of the bar that condenses the older Raft log entries. It is 0 if every entry is drawn on its own.
    pub earlier_bar_width: u16,
    /// The horizontal distance from the start of one drawn entry to the start of the next.
    cell_distance: u16,
}

impl Window {
    /// Chooses the range of Raft log entries to draw one by one. It ends with the newest entry, but moves back in steps
    /// of half its size if that is needed to include the selected entry.
    pub fn new(x: u16, width: u16, newest_index: u64, selected_index: u64) -> Self {
        let cell_width = if width >= MIN_WIDTH_FOR_WIDE_CELLS { 2 } else { 1 };
        let cell_distance = cell_width + CELL_GAP;
        if newest_index <= u64::from(width / cell_distance) {
            return Self { indexes: 1..=newest_index, earlier_bar_x: x, earlier_bar_width: 0, cell_distance };
        }

        let earlier_bar_width = (width / 8).clamp(MIN_EARLIER_WIDTH, MAX_EARLIER_WIDTH);
        let cell_count = u64::from(width.saturating_sub(earlier_bar_width + COLUMN_GAP) / cell_distance).max(1);
        let entries_from_selected_to_newest = newest_index.saturating_sub(selected_index) + 1;
        let min_entries_back = entries_from_selected_to_newest.saturating_sub(cell_count);
        let half_window = cell_count.div_ceil(2);
        let entries_back = min_entries_back.next_multiple_of(half_window);
        // The log starts at index 1, so a full window cannot end before the index `cell_count`.
        let last_index = newest_index.saturating_sub(entries_back).max(cell_count);
        let first_index = last_index + 1 - cell_count;
        Self { indexes: first_index..=last_index, earlier_bar_x: x, earlier_bar_width, cell_distance }
    }

    /// Returns the x coordinate at which the log entry with this index is drawn. For an entry outside the window,
    /// returns the nearer end of the window.
    pub fn x(&self, index: u64) -> u16 {
        let first_index = *self.indexes.start();
        let index_after_window = self.indexes.end() + 1;
        let cells_before = u16::try_from(index.clamp(first_index, index_after_window) - first_index).unwrap_or(0);
        let gap = if self.earlier_bar_width == 0 { 0 } else { COLUMN_GAP };
        let first_cell_x = self.earlier_bar_x + self.earlier_bar_width + gap;
        first_cell_x + cells_before * self.cell_distance
    }

    /// Returns the x coordinate just after the last drawn entry and the gap that follows it.
    pub fn right(&self) -> u16 {
        self.x(self.indexes.end() + 1)
    }

    /// Returns the number of log entries that are older than the window.
    pub fn earlier_entry_count(&self) -> u64 {
        self.indexes.start() - 1
    }

    pub fn cell_width(&self) -> usize {
        usize::from(self.cell_distance - CELL_GAP)
    }

    pub fn cell(&self, logs: &Logs<'_>, log: &Log<'_>, index: u64) -> Text {
        entry_cell(logs, log, index, self.cell_width())
    }

    /// Returns the bar that condenses one manager's log entries from before the window. Each character of the bar
    /// stands for an equal share of those entries, and shows the state of the last entry in that share.
    pub fn earlier_bar(&self, logs: &Logs<'_>, log: &Log<'_>) -> Text {
        let width = u64::from(self.earlier_bar_width).min(self.earlier_entry_count());
        let mut bar = Text::default();
        for column in 1..=width {
            let last_index = column * self.earlier_entry_count() / width;
            bar = bar + entry_cell(logs, log, last_index, 1);
        }
        bar
    }

    /// Returns a heading such as `term 4 ────` for each Raft term in the window, with its x coordinate. Terms also
    /// differ in colour, but the headings work on terminals without colours too.
    pub fn term_headings(&self, logs: &Logs<'_>) -> Vec<(u16, Text)> {
        let indexes: Vec<u64> = self.indexes.clone().collect();
        let mut headings = Vec::new();
        for term_indexes in indexes.chunk_by(|a, b| logs.term(*a) == logs.term(*b)) {
            let first_index = term_indexes[0];
            let Some(term) = logs.term(first_index) else { continue };
            let width = to_u16(term_indexes.len()) * self.cell_distance - CELL_GAP;
            headings.push((self.x(first_index), styled(term_heading(term, width.into()), term_tone(Some(term)))));
        }
        headings
    }
}

/// Returns `term 4 ────` in exactly `width` columns. The word, and then the number, are left out if they do not fit.
fn term_heading(term: u64, width: usize) -> String {
    let number = format::number(term);
    let wordings = [format!("term {number}"), number];
    let name = wordings.into_iter().find(|name| name.len() <= width).unwrap_or_default();
    match width - name.len() {
        0 => name,
        free_width => format!("{name} {}", symbol::RULE.to_string().repeat(free_width - 1)),
    }
}

fn entry_cell(logs: &Logs<'_>, log: &Log<'_>, index: u64, width: usize) -> Text {
    slot_cell(logs.slot(log, index), logs.term_in_log(log, index), width)
}

/// Returns the symbol for a log entry, repeated to `width`. `slot` is the entry's state in one manager's log. Committed
/// and uncommitted entries have the colour of their Raft term.
pub fn slot_cell(slot: Slot, term: Option<u64>, width: usize) -> Text {
    let (symbol, tone) = match slot {
        Slot::Snapshot => (symbol::SNAPSHOT, Tone::Line),
        Slot::Committed => (symbol::COMMITTED, term_tone(term)),
        Slot::Uncommitted => (symbol::UNCOMMITTED, term_tone(term)),
        Slot::Abandoned => (symbol::UNCOMMITTED, Tone::Bad),
        Slot::Missing => (symbol::NOTHING, Tone::Line),
        Slot::Unknown => (symbol::UNKNOWN, Tone::Dim),
    };
    styled(symbol.repeat(width), tone)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_contains_the_selected_entry_and_stays_in_its_width() {
        for (width, newest) in [(12, 3), (12, 90), (50, 16), (50, 17), (170, 900)] {
            for selected in 1..=newest {
                let window = Window::new(0, width, newest, selected);
                assert!(window.indexes.contains(&selected), "{selected} of {newest} in {width} columns");
                assert!(*window.indexes.end() <= newest && window.right() <= width);
            }
        }
    }
}
