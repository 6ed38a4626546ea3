//! Decides which log entries are shown and in which columns, and turns them into cells.

use std::ops::RangeInclusive;

use wardroom_view::format;

use super::term_tone;
use crate::rows::lists::cluster::raft::logs::{Log, Logs, Slot};
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, styled, to_u16};

/// From this width on, cells are two columns wide.
const WIDE_CELLS_FROM: u16 = 48;
/// The columns between the earlier entries and the first cell.
const GAP: u16 = 2;

/// The entries that have a cell each. All earlier ones share a short bar at their left.
pub struct Window {
    pub indexes: RangeInclusive<u64>,
    /// Where the bar of the earlier entries begins, and its width. That is 0 if there are none.
    pub earlier_x: u16,
    pub earlier_width: u16,
    /// The columns of a cell and the space after it.
    pitch: u16,
}

impl Window {
    /// Ends with the newest entry. If the selected one is older than fits, moves back by half of its width at a time.
    pub fn new(x: u16, width: u16, newest: u64, selected: u64) -> Self {
        let pitch = if width >= WIDE_CELLS_FROM { 3 } else { 2 };
        if newest <= u64::from(width / pitch) {
            return Self { indexes: 1..=newest, earlier_x: x, earlier_width: 0, pitch };
        }
        let earlier_width = (width / 8).clamp(2, 16);
        let count = u64::from(width.saturating_sub(earlier_width + GAP) / pitch).max(1);
        let step = count.div_ceil(2);
        let hidden = (newest.saturating_sub(selected) + 1).saturating_sub(count);
        let last = newest.saturating_sub(hidden.next_multiple_of(step)).max(count);
        Self { indexes: last + 1 - count..=last, earlier_x: x, earlier_width, pitch }
    }

    /// The first column of an entry's cell. Entries outside the window are at its ends.
    pub fn x(&self, index: u64) -> u16 {
        let first = *self.indexes.start();
        let cells = u16::try_from(index.clamp(first, self.indexes.end() + 1) - first).unwrap_or(0);
        let gap = if self.earlier_width == 0 { 0 } else { GAP };
        self.earlier_x + self.earlier_width + gap + cells * self.pitch
    }

    /// The column after the space behind the last cell.
    pub fn right(&self) -> u16 {
        self.x(u64::MAX)
    }

    /// The number of entries before the first cell.
    pub fn earlier(&self) -> u64 {
        self.indexes.start() - 1
    }

    pub fn cell_width(&self) -> usize {
        usize::from(self.pitch - 1)
    }

    pub fn cell(&self, logs: &Logs<'_>, log: &Log<'_>, index: u64) -> Text {
        entry(logs, log, index, self.cell_width())
    }

    /// Each column stands for an equal share of the earlier entries, and looks like the last of them.
    pub fn earlier_bar(&self, logs: &Logs<'_>, log: &Log<'_>) -> Text {
        let width = u64::from(self.earlier_width).min(self.earlier());
        let columns = (1..=width).map(|column| entry(logs, log, column * self.earlier() / width, 1));
        columns.fold(Text::default(), |all, column| all + column)
    }

    /// The name of each term over its cells, with its column. The names tell terms apart without colours.
    pub fn term_headings(&self, logs: &Logs<'_>) -> Vec<(u16, Text)> {
        let indexes: Vec<u64> = self.indexes.clone().collect();
        let runs = indexes.chunk_by(|a, b| logs.term(*a) == logs.term(*b));
        let heading = |run: &[u64]| {
            let term = logs.term(run[0])?;
            let width = to_u16(run.len()) * self.pitch - 1;
            Some((self.x(run[0]), styled(term_heading(term, width.into()), term_tone(Some(term)))))
        };
        runs.filter_map(heading).collect()
    }
}

/// `term 4 ────`, or as much of it as fits.
fn term_heading(term: u64, width: usize) -> String {
    let number = format::number(term);
    let names = [format!("term {number}"), number];
    let name = names.into_iter().find(|name| name.len() <= width).unwrap_or_default();
    match width - name.len() {
        0 => name,
        rest => format!("{name} {}", symbol::RULE.to_string().repeat(rest - 1)),
    }
}

fn entry(logs: &Logs<'_>, log: &Log<'_>, index: u64, width: usize) -> Text {
    cell(logs.slot(log, index), logs.term_of(log, index), width)
}

pub fn cell(slot: Slot, term: Option<u64>, width: usize) -> Text {
    let (symbol, tone) = match slot {
        Slot::Snapshot => (symbol::SNAPSHOT, Tone::Line),
        Slot::Committed => (symbol::COMMITTED, term_tone(term)),
        Slot::Uncommitted => (symbol::UNCOMMITTED, term_tone(term)),
        Slot::Abandoned => (symbol::UNCOMMITTED, Tone::Bad),
        Slot::Missing => (symbol::NOTHING, Tone::Line),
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
