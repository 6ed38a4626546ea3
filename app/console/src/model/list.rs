//! Keeps the rows, selection, marks and order of a list.
//!
//! Each row has a key, such as an object's id, and the selection stores that key and not an index. Otherwise a row that
//! appears or disappears could shift the selection just before the user deletes the selected object.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use wardroom_view::due::Renewal;
use wardroom_view::format;
use wardroom_view::secret_index::FileCounts;
use wardroom_view::secrets::SecretState;

use super::geometry::Viewport;
use super::{Fields, Filter};

/// The key of the summary row that stands in for rows of little interest, such as erased files. Opening it shows them.
pub const FOLDED_ROWS_KEY: &str = "(older)";

const GROUP_PREFIX: &str = "(group)";

/// The key of the row that heads a group of rows, such as a team above its members.
pub fn group_key(name: &str) -> String {
    format!("{GROUP_PREFIX}{name}")
}

/// The name of the group that this row heads. `None` for any other row.
pub fn group_name(key: &str) -> Option<&str> {
    key.strip_prefix(GROUP_PREFIX)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sort {
    Name,
    /// Newest first.
    Age,
    /// By the sort keys of the column with this index.
    Column(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SortOrder {
    pub by: Sort,
    pub is_reversed: bool,
}

impl SortOrder {
    pub const fn by(by: Sort) -> Self {
        Self { by, is_reversed: false }
    }

    const fn reversed(self) -> Self {
        Self { is_reversed: !self.is_reversed, ..self }
    }
}

/// A summary of the rows that a list hides as being of little interest, such as erased files: how many there are, and
/// the time of the newest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Folded {
    pub count: usize,
    /// The time of the newest hidden row, or 0 if no time is to be shown.
    pub newest_ms: i64,
}

impl Folded {
    pub fn without_time(count: usize) -> Self {
        Self { count, newest_ms: 0 }
    }
}

/// One collapsible row in a long list of secrets. It stands for all secrets whose names have a common prefix.
#[derive(Debug, Default)]
pub struct PrefixFold {
    pub text: String,
    /// How deeply this row is nested inside rows for shorter prefixes. 0 at the top level.
    pub depth: usize,
    pub is_open: bool,
    pub count: usize,
    /// The number of secrets in each state.
    pub states: [usize; SecretState::ALL.len()],
    pub files: FileCounts,
    /// When the first of this row's secrets is due for a new value, and whether that happens automatically or by hand.
    pub due: Option<(i64, Renewal)>,
    /// The keys of the secrets under this row that the user had marked when the rows were built.
    pub marked: Vec<String>,
}

/// One list: its rows in order, and the user's selection, filter and marks.
#[derive(Debug, Default)]
pub struct List {
    /// Keys of the rows that pass the filter, in order.
    pub keys: Rc<Vec<String>>,
    /// Whether more rows may pass the filter. While a filter is typed, the search stops after a screenful of rows.
    pub has_more: bool,
    /// Number of rows without the filter.
    pub total: usize,
    pub selected: Option<String>,
    /// The index at which the selected row was last seen. If that row disappears, the row now at this index is
    /// selected.
    last_position: usize,
    pub filter: Filter,
    /// The order that the user has chosen, or `None` for the list's default order.
    pub sort: Option<SortOrder>,
    /// The keys of the rows that the user has marked for a bulk action. Marked rows that the filter hides are not
    /// affected by that action.
    pub marked: BTreeSet<String>,
    /// The key and the searchable fields of each row, in order. They are cached so that each further letter of a filter
    /// does not have to build them again. Empty until a filter is typed, and incomplete if `has_more` is set.
    pub search_cache: Vec<(String, Fields)>,
    /// The summary of the rows that are hidden as being of little interest, such as erased files, if there are any.
    pub folded_rows: Option<Folded>,
    /// Whether the user has chosen to see the rows that are hidden by default, such as erased files.
    pub shows_folded_rows: bool,
    /// The collapsible rows, by row key. In the audit log, each has the sequence numbers of the records that it hides.
    /// Other lists use only the keys.
    pub folds: BTreeMap<String, Vec<u64>>,
    /// The keys of the collapsible rows (in `folds` and `prefixes`) that the user has expanded.
    pub open_folds: BTreeSet<String>,
    /// The collapsible rows that group a long list of secrets by name prefix, by row key.
    pub prefixes: BTreeMap<String, PrefixFold>,
    /// How many of the table's columns are scrolled out of view to the left. The first column never scrolls.
    pub skipped_columns: usize,
    /// The index of the selected cell, not counting the first column. Only used by lists whose cells can be selected.
    pub selected_cell: usize,
    /// What the last frame showed of the list.
    pub viewport: Viewport,
}

impl List {
    /// Sets new rows. `total` is the number of rows without the filter. The selection stays on its key. If that row is
    /// gone, the selection moves to the row that took its place.
    pub fn set_keys(&mut self, keys: impl Into<Rc<Vec<String>>>, total: usize) {
        self.keys = keys.into();
        self.total = total;
        match self.position() {
            Some(position) => self.last_position = position,
            None => self.select_at(self.last_position),
        }
    }

    /// Expands the first groups, as long as their rows fit into `free_lines`. Each has a name and a number of rows.
    pub fn open_folds_that_fit<'a>(&mut self, groups: impl Iterator<Item = (&'a str, usize)>, mut free_lines: usize) {
        for (name, size) in groups {
            let Some(rest) = free_lines.checked_sub(size) else { return };
            free_lines = rest;
            self.open_folds.insert(group_key(name));
        }
    }

    /// Whether a row with these fields passes the filter.
    pub fn passes(&self, fields: &Fields) -> bool {
        self.filter.passes(|field_name, pattern| fields.matches(field_name, pattern))
    }

    /// Applies the filter to `search_cache`, and makes the rows that pass it the rows of the list.
    pub fn filter_cached_rows(&mut self) {
        let matching_rows = self.search_cache.iter().filter(|(_, fields)| self.passes(fields));
        let keys: Vec<String> = matching_rows.map(|(key, _)| key.clone()).collect();
        self.set_keys(keys, self.search_cache.len());
    }

    fn position_of(&self, key: &str) -> Option<usize> {
        // The selected row has usually not moved, which saves a search through a long list.
        if self.keys.get(self.last_position).is_some_and(|row_key| row_key == key) {
            return Some(self.last_position);
        }
        self.keys.iter().position(|row_key| row_key == key)
    }

    /// The index of the selected row.
    pub fn position(&self) -> Option<usize> {
        self.position_of(self.selected.as_ref()?)
    }

    /// Selects the row at this index, or the last row if the index is too large.
    pub fn select_at(&mut self, position: usize) {
        self.last_position = position.min(self.keys.len().saturating_sub(1));
        self.selected = self.keys.get(self.last_position).cloned();
    }

    pub fn select(&mut self, key: &str) {
        if let Some(position) = self.position_of(key) {
            self.select_at(position);
        }
    }

    /// Moves the selection by a number of rows, and stops at the ends of the list.
    pub fn step(&mut self, rows: isize) {
        let position = self.position().unwrap_or(0);
        self.select_at(position.saturating_add_signed(rows));
    }

    /// Marks the selected row, or removes its mark. The heading of a group cannot be marked.
    pub fn toggle_mark(&mut self) {
        let Some(key) = &self.selected else { return };
        if group_name(key).is_some() {
            return;
        }
        let was_marked = self.marked.remove(key);
        if !was_marked {
            self.marked.insert(key.clone());
        }
    }

    /// Marks every row that passes the filter. If all are marked, removes the marks.
    pub fn toggle_all_marks(&mut self) {
        let markable_keys = self.keys.iter().filter(|key| group_name(key).is_none());
        let are_all_marked = markable_keys.clone().all(|key| self.marked.contains(key));
        self.marked = if are_all_marked { BTreeSet::new() } else { markable_keys.cloned().collect() };
    }

    /// Marks these rows. If all of them are marked, removes their marks.
    pub fn toggle_marks(&mut self, keys: Vec<String>) {
        let mut keys = BTreeSet::from_iter(keys);
        if keys.is_subset(&self.marked) {
            self.marked.retain(|key| !keys.contains(key));
        } else {
            self.marked.append(&mut keys);
        }
    }

    /// Returns the marked keys that the row `key` represents. For a collapsed group of secrets, those are the marked
    /// secrets inside it. For any other row, it is `key` itself if that is marked.
    pub fn marks_of<'a>(&'a self, key: &'a String) -> impl Iterator<Item = &'a String> {
        let rows = match self.prefixes.get(key) {
            Some(fold) if !fold.is_open => fold.marked.as_slice(),
            _ => std::slice::from_ref(key),
        };
        rows.iter().filter(|row| self.marked.contains(*row))
    }

    /// Returns the keys of the marked rows that pass the filter, in order, including those inside collapsed groups.
    pub fn visible_marks(&self) -> Vec<String> {
        self.keys.iter().flat_map(|key| self.marks_of(key)).cloned().collect()
    }

    /// Scrolls by one column to the right or to the left, if possible.
    ///
    /// Returns whether the arrow key is used up. While the list is scrolled sideways it always is, even at the right
    /// edge. Otherwise the caller can use a key that has not scrolled the list for something else.
    pub fn scroll_sideways(&mut self, to_right: bool) -> bool {
        if to_right && self.viewport.columns.has_more {
            self.skipped_columns += 1;
            return true;
        }
        if self.skipped_columns == 0 {
            return false;
        }
        if !to_right {
            self.skipped_columns -= 1;
        }
        true
    }

    /// Moves the selected cell by `step` columns, and stops at the ends of a row with `cell_count` cells.
    pub fn step_cell(&mut self, step: isize, cell_count: usize) {
        self.selected_cell = self.selected_cell.saturating_add_signed(step).min(cell_count.saturating_sub(1));
    }

    /// Formats the number of rows that pass the filter: `12`, or `200+` if the search has stopped early.
    pub fn count_label(&self) -> String {
        format!("{}{}", format::number(self.keys.len()), if self.has_more { "+" } else { "" })
    }

    /// How many rows were visible in the last frame, but at least 1. Page up and page down move by this many.
    pub fn page_height(&self) -> isize {
        isize::try_from(self.viewport.height()).unwrap_or(1).max(1)
    }

    /// Sorts the list by `by`. Calling this again with the same `by` reverses the order, and a third call restores the
    /// list's default order.
    pub fn toggle_sort(&mut self, by: Sort) {
        self.sort = match self.sort {
            Some(order) if order.by == by && order.is_reversed => None,
            Some(order) if order.by == by => Some(order.reversed()),
            _ => Some(SortOrder::by(by)),
        };
    }

    pub fn reverse_order(&mut self) {
        self.sort = Some(self.sort.unwrap_or(SortOrder::by(Sort::Name)).reversed());
    }

    /// Sorts by the next visible column. After the last one, restores the original order.
    pub fn sort_by_next_column(&mut self) {
        let headings = &self.viewport.columns.headings;
        let current_sort = self.sort.map(|order| order.by);
        let sorted_heading = headings.iter().position(|heading| current_sort == Some(Sort::Column(heading.column)));
        let next_heading = match sorted_heading {
            Some(index) => headings.get(index + 1),
            None => headings.first(),
        };
        self.sort = next_heading.map(|heading| SortOrder::by(Sort::Column(heading.column)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(list: &mut List, keys: &[&str]) {
        list.set_keys(keys.iter().map(|key| (*key).to_owned()).collect::<Vec<_>>(), keys.len());
    }

    #[test]
    fn the_selection_stays_on_its_object() {
        let mut list = List::default();
        set(&mut list, &["b", "d", "f"]);
        list.step(1);
        set(&mut list, &["a", "b", "c", "d", "f"]);
        assert_eq!((list.selected.as_deref(), list.position()), (Some("d"), Some(3)));
        set(&mut list, &["a", "b", "c", "f"]);
        assert_eq!(list.selected.as_deref(), Some("f"), "the row that took its place");
        set(&mut list, &[]);
        assert_eq!(list.selected, None);
        set(&mut list, &["z", "y"]);
        list.step(50);
        assert_eq!(list.selected.as_deref(), Some("y"));
    }
}
