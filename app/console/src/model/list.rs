//! Keeps the rows, selection, marks and order of a list. The selection refers to the key of an object and never to an
//! index, so that new or removed rows cannot move it before a destructive key is pressed.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use wardroom_view::due::Renewal;
use wardroom_view::format;
use wardroom_view::secrets::SecretState;
use wardroom_view::states::FileCounts;

use super::geometry::Viewport;
use super::{Fields, Filter};

/// The key of the row that stands for the older rows, which are folded until the user opens it.
pub const FOLD: &str = "(older)";

const GROUP: &str = "(group)";

/// The key of the row that heads a group of rows, such as a team above its members.
pub fn group_key(name: &str) -> String {
    format!("{GROUP}{name}")
}

/// The name of the group that this row heads. `None` for any other row.
pub fn group_name(key: &str) -> Option<&str> {
    key.strip_prefix(GROUP)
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

/// The older rows of a list: their number, and the time of the newest one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Folded {
    pub count: usize,
    pub newest_ms: i64,
}

/// The row that stands for the secrets whose names begin alike.
#[derive(Debug, Default)]
pub struct Prefix {
    pub text: String,
    /// The number of folds that it is in.
    pub depth: usize,
    pub is_open: bool,
    pub count: usize,
    /// The number of secrets in each state.
    pub states: [usize; SecretState::ALL.len()],
    pub files: FileCounts,
    /// Of the secret that is due first.
    pub due: Option<(i64, Renewal)>,
    /// The secrets that were marked when the rows were built.
    pub marked: Vec<String>,
}

/// One list: its rows in order, and the user's selection, filter and marks.
#[derive(Debug, Default)]
pub struct List {
    /// Keys of the rows that pass the filter, in order.
    pub keys: Rc<Vec<String>>,
    /// Whether there are more. While a filter is typed, only as many are searched as a screen can show.
    pub has_more: bool,
    /// Number of rows without the filter.
    pub total: usize,
    pub selected: Option<String>,
    /// The last index of the selection. If the selected row disappears, the row at this index is selected.
    at: usize,
    pub filter: Filter,
    /// `None` for the list's own order.
    pub sort: Option<SortOrder>,
    /// Marked rows. The next change applies to all of them that are shown.
    pub marked: BTreeSet<String>,
    /// The rows in order, with the text that a filter searches, for its next letter: all, or the first ones if there
    /// are more. Empty until a filter is typed.
    pub searched: Vec<(String, Fields)>,
    /// The older rows, if there are any, and whether they are shown.
    pub folded: Option<Folded>,
    pub unfolded: bool,
    /// The rows that fold others, by key. In the audit log, with the sequence numbers of their records.
    pub folds: BTreeMap<String, Vec<u64>>,
    /// The keys of the folds that are open, of whatever kind.
    pub open_folds: BTreeSet<String>,
    /// The folds of a long list of secrets, by the keys of their rows.
    pub prefixes: BTreeMap<String, Prefix>,
    /// The number of columns behind the first one that are scrolled out of view.
    pub skipped_columns: usize,
    /// In a list whose cells are objects: the selected one of the columns behind the first.
    pub cell: usize,
    /// What the last frame showed of the list.
    pub viewport: Viewport,
}

impl List {
    /// Sets new rows. The selection stays on its key, or moves to the row that took its place.
    pub fn set_keys(&mut self, keys: impl Into<Rc<Vec<String>>>, total: usize) {
        self.keys = keys.into();
        self.total = total;
        match self.selected.as_ref().and_then(|selected| self.find(selected)) {
            Some(at) => self.at = at,
            None => self.select_at(self.at),
        }
    }

    /// Whether a row with this text passes the filter.
    pub fn passes(&self, text: &Fields) -> bool {
        self.filter.passes(|field, word| text.has(field, word))
    }

    /// Keeps the rows that pass the filter.
    pub fn search(&mut self) {
        let found = self.searched.iter().filter(|(_, text)| self.passes(text)).map(|(key, _)| key.clone());
        self.set_keys(found.collect::<Vec<_>>(), self.searched.len());
    }

    fn find(&self, key: &str) -> Option<usize> {
        let likely = self.keys.get(self.at).is_some_and(|there| there == key);
        if likely { Some(self.at) } else { self.keys.iter().position(|there| there == key) }
    }

    pub fn position(&self) -> Option<usize> {
        self.selected.as_ref().and_then(|selected| self.find(selected))
    }

    /// Selects the row at that index, or the last one.
    pub fn select_at(&mut self, at: usize) {
        self.at = at.min(self.keys.len().saturating_sub(1));
        self.selected = self.keys.get(self.at).cloned();
    }

    pub fn select(&mut self, key: &str) {
        if let Some(at) = self.find(key) {
            self.select_at(at);
        }
    }

    /// Moves the selection by a number of rows, and stops at the ends of the list.
    pub fn step(&mut self, rows: isize) {
        let from = self.position().unwrap_or(0);
        self.select_at(from.saturating_add_signed(rows));
    }

    /// Marks the selected row, or removes its mark.
    pub fn mark(&mut self) {
        if let Some(key) = &self.selected
            && group_name(key).is_none()
            && !self.marked.remove(key)
        {
            self.marked.insert(key.clone());
        }
    }

    /// Marks every row that passes the filter. If all are marked, removes the marks.
    pub fn mark_all(&mut self) {
        let rows = || self.keys.iter().filter(|key| group_name(key).is_none());
        let all = rows().all(|key| self.marked.contains(key));
        self.marked = if all { BTreeSet::new() } else { rows().cloned().collect() };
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

    /// The marked rows that a row stands for: itself, or those in its closed fold.
    pub fn marks_of<'a>(&'a self, key: &'a String) -> impl Iterator<Item = &'a String> {
        let rows = match self.prefixes.get(key) {
            Some(fold) if !fold.is_open => fold.marked.as_slice(),
            _ => std::slice::from_ref(key),
        };
        rows.iter().filter(|row| self.marked.contains(*row))
    }

    /// The marked rows that are shown, in order.
    pub fn marked_and_shown(&self) -> Vec<String> {
        self.keys.iter().flat_map(|key| self.marks_of(key)).cloned().collect()
    }

    /// Scrolls the columns sideways. Returns false if there is nothing to scroll to on that side of an unscrolled list.
    pub fn scroll_sideways(&mut self, right: bool) -> bool {
        let more = right && self.viewport.columns.has_more;
        if self.skipped_columns == 0 && !more {
            return false;
        }
        if more {
            self.skipped_columns += 1;
        } else if !right {
            self.skipped_columns -= 1;
        }
        true
    }

    /// Selects the next or the previous of so many cells.
    pub fn step_cell(&mut self, right: bool, cells: usize) {
        self.cell = self.cell.saturating_add_signed(if right { 1 } else { -1 }).min(cells.saturating_sub(1));
    }

    /// The number of rows that pass the filter: `12`, or `200+` while more are not searched yet.
    pub fn count(&self) -> String {
        format!("{}{}", format::number(self.keys.len()), if self.has_more { "+" } else { "" })
    }

    /// The height of a page: the rows that the last frame showed.
    pub fn page(&self) -> isize {
        isize::try_from(self.viewport.height()).unwrap_or(1).max(1)
    }

    /// Sorts by that criterion. The second call reverses the order, and the third restores the original one.
    pub fn toggle_sort(&mut self, by: Sort) {
        self.sort = match self.sort {
            Some(order) if order.by == by => (!order.is_reversed).then(|| order.reversed()),
            _ => Some(SortOrder::by(by)),
        };
    }

    pub fn reverse_order(&mut self) {
        self.sort = Some(self.sort.unwrap_or(SortOrder::by(Sort::Name)).reversed());
    }

    /// Sorts by the next of the columns that are shown. After the last one, restores the original order.
    pub fn sort_by_next_column(&mut self) {
        let headings = &self.viewport.columns.headings;
        let now =
            headings.iter().position(|heading| self.sort.is_some_and(|order| order.by == Sort::Column(heading.column)));
        let next = headings.get(now.map_or(0, |now| now + 1));
        self.sort = next.map(|heading| SortOrder::by(Sort::Column(heading.column)));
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
