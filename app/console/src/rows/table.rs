//! Defines [`Table`]: the columns of a list, and the functions that build its rows and cells on demand.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::rc::Rc;

use wardroom_view::order::natural_order;

use super::by_stack::ByStack;
use super::{Cell, SortKey};
use crate::model::filter::matches_pattern;
use crate::model::{Fields, Sort, SortOrder, group_name};
use crate::widgets::text::Hint;
use crate::widgets::{Column, Text};

/// One row of a list, reduced to the data that sorting and filtering need. Its cells are built separately, when they
/// are needed.
#[derive(Debug, Default)]
pub struct Row<'a> {
    pub key: Cow<'a, str>,
    pub name: Cow<'a, str>,
    /// The time that is compared when the user sorts the list by age. For most objects, it is the creation time.
    pub at_ms: i64,
    /// Whether the row is still listed when the user asks for problems only.
    pub has_problem: bool,
    /// Whether the row is of little interest, like a stopped task or a passed check. The list folds all such rows into
    /// one summary row.
    pub is_foldable: bool,
    pub labels: Option<&'a BTreeMap<String, String>>,
}

impl<'a> Row<'a> {
    pub fn new(key: impl Into<Cow<'a, str>>, name: impl Into<Cow<'a, str>>) -> Self {
        Self { key: key.into(), name: name.into(), ..Self::default() }
    }

    /// Sets the time that is compared when the user sorts the list by age.
    pub fn with_sort_time(self, at_ms: i64) -> Self {
        Self { at_ms, ..self }
    }

    /// Sets whether the row is still listed when the user asks for problems only.
    pub fn with_problem_flag(self, has_problem: bool) -> Self {
        Self { has_problem, ..self }
    }

    /// Sets whether the row is of so little interest that the list collapses it into a row such as `12 stopped tasks`.
    pub fn foldable(self, is_foldable: bool) -> Self {
        Self { is_foldable, ..self }
    }

    pub fn labels(self, labels: Option<&'a BTreeMap<String, String>>) -> Self {
        Self { labels, ..self }
    }
}

/// Builds all rows, in the list's default order.
type RowsFn<'a> = Box<dyn Fn() -> Vec<Row<'a>> + 'a>;

/// Builds all cells of the row with this key.
type CellsFn<'a> = Box<dyn Fn(&str) -> Vec<Cell> + 'a>;

/// Returns the name of the group that the row with this key belongs to.
type GroupFn<'a> = Box<dyn Fn(&str) -> Option<String> + 'a>;

/// Builds one cell, from the key of its row and the index of its column.
type SingleCellFn<'a> = Rc<dyn Fn(&str, usize) -> Option<Cell> + 'a>;

/// Describes the summary row behind which a list hides its rows of little interest, such as stopped tasks.
#[derive(Clone, Copy, Debug, Default)]
pub struct Fold {
    /// The noun with which the summary row counts the hidden rows, in the singular. For example, `stopped task`.
    pub noun: &'static str,
    /// Whether the hidden rows are past events, such as stopped tasks. If so, the row that counts them shows the time
    /// of the newest.
    pub is_past: bool,
}

/// Says how to draw a list as a tree, with its rows as branches below their groups. The tree is used only while the
/// list is neither filtered nor sorted.
pub struct Tree<'a> {
    /// The title of the column that names the group of a row. The tree replaces that column.
    pub column: &'static str,
    /// Returns the name of the group that a row belongs to.
    pub parent: GroupFn<'a>,
}

/// Builds an object's cell in one column.
type ObjectCellFn<'a, T> = Box<dyn Fn(&T) -> Cell + 'a>;

/// A builder for the columns of a table whose rows are objects of type `T`. It keeps each column together with the
/// function that builds the column's cell for an object.
pub struct Columns<'a, T> {
    headings: Vec<Column>,
    cells: Vec<ObjectCellFn<'a, T>>,
}

impl<'a, T: 'a> Columns<'a, T> {
    pub fn new() -> Self {
        Self { headings: Vec::new(), cells: Vec::new() }
    }

    /// Adds a column on the right.
    pub fn with<C: Into<Cell>>(mut self, column: Column, cell: impl Fn(&T) -> C + 'a) -> Self {
        self.headings.push(column);
        self.cells.push(Box::new(move |object| cell(object).into()));
        self
    }

    /// Adds a column on the right if `is_visible` is true.
    pub fn with_if<C: Into<Cell>>(self, is_visible: bool, column: Column, cell: impl Fn(&T) -> C + 'a) -> Self {
        if is_visible { self.with(column, cell) } else { self }
    }

    /// Returns what a [`Table`] is made of: the columns, and a function that builds all cells of one object.
    pub fn into_columns_and_cell_builder(self) -> (Vec<Column>, impl Fn(&T) -> Vec<Cell> + 'a) {
        let Self { headings, cells } = self;
        (headings, move |object: &T| cells.iter().map(|cell| cell(object)).collect())
    }
}

/// The columns of a list, and the functions that build its rows and cells when they are needed.
pub struct Table<'a> {
    pub columns: Vec<Column>,
    rows: RowsFn<'a>,
    cells: CellsFn<'a>,
    /// Builds a single cell. Very long lists have this, so that sorting by one column does not build all cells.
    single_cell_fn: Option<SingleCellFn<'a>>,
    /// The message that is shown if there are no rows.
    pub empty_message: Hint,
    pub fold: Fold,
    /// Whether a horizontal line is drawn from each cell to the next, so that a row reads as a sequence of steps.
    pub is_linked: bool,
    /// Returns the heading above a row's group. Headings are drawn only while the list is in its default order.
    group: Option<GroupFn<'a>>,
    pub tree: Option<Tree<'a>>,
    pub by_stack: Option<ByStack<'a>>,
    /// If this is set, the last column wraps instead of being cut. The value is the width of the columns before it.
    pub wraps_after: Option<u16>,
}

impl<'a> Table<'a> {
    /// Creates a table from a function that lists the rows, and one that builds the cells of the row with a given key.
    pub fn new<C: Into<Cell>>(
        columns: impl Into<Vec<Column>>,
        rows: impl Fn() -> Vec<Row<'a>> + 'a,
        cells: impl Fn(&str) -> Option<Vec<C>> + 'a,
    ) -> Self {
        Self {
            columns: columns.into(),
            rows: Box::new(rows),
            // An object that was removed since the rows were built leaves an empty row for one frame.
            cells: Box::new(move |key| cells(key).unwrap_or_default().into_iter().map(Into::into).collect()),
            single_cell_fn: None,
            empty_message: Hint::new("none"),
            fold: Fold::default(),
            is_linked: false,
            group: None,
            tree: None,
            by_stack: None,
            wraps_after: None,
        }
    }

    /// Creates a table with one row for each of the objects. `row_of` builds an object's row, and `cells_of` its cells.
    pub fn from_objects<T: 'a, C: Into<Cell>>(
        columns: impl Into<Vec<Column>>,
        objects: Vec<T>,
        row_of: impl Fn(&T) -> Row<'a> + 'a,
        cells_of: impl Fn(&T) -> Vec<C> + 'a,
    ) -> Self {
        let objects = Rc::new(objects);
        let row_of = Rc::new(row_of);
        let rows = {
            let objects = Rc::clone(&objects);
            let row_of = Rc::clone(&row_of);
            move || objects.iter().map(&*row_of).collect()
        };

        // Cells are requested row after row while a frame is drawn. Starting each search at the previous match, and
        // wrapping around, therefore finds the next object almost at once.
        let previous_match = std::cell::Cell::new(0);
        let cells_for_key = move |key: &str| {
            let start = previous_match.get();
            let mut search_order = (start..objects.len()).chain(0..start);
            let index = search_order.find(|index| row_of(&objects[*index]).key == key)?;
            previous_match.set(index);
            Some(cells_of(&objects[index]))
        };
        Self::new(columns, rows, cells_for_key)
    }

    /// Creates a table whose cells are built one at a time, from the key of a row and the index of a column. Such a
    /// table does not know its rows, so the list's description must provide them through `set_rows`.
    pub fn from_cell_fn(columns: Vec<Column>, cell: impl Fn(&str, usize) -> Option<Cell> + 'a) -> Self {
        let cell: SingleCellFn<'a> = Rc::new(cell);
        let single_cell_fn = Rc::clone(&cell);
        let column_count = columns.len();
        let no_rows = Vec::new;
        let table = Self::new(columns, no_rows, move |key| {
            (0..column_count).map(|column| cell(key, column)).collect::<Option<Vec<Cell>>>()
        });
        Self { single_cell_fn: Some(single_cell_fn), ..table }
    }

    /// Sets the message that is shown if there are no rows.
    pub fn with_empty_message(self, message: &'static str) -> Self {
        Self { empty_message: Hint::new(message), ..self }
    }

    /// Like [`Self::with_empty_message`], for a message that suggests a key: `SITUATION: press KEY PURPOSE`.
    pub fn with_empty_hint(self, situation: &'static str, key: char, purpose: &'static str) -> Self {
        Self { empty_message: Hint::with_key(situation, key, purpose), ..self }
    }

    /// Makes the order of the names the table's default order.
    pub fn sorted_by_name(self) -> Self {
        let unsorted = self.rows;
        let rows = move || {
            let mut rows = unsorted();
            rows.sort_by(|a, b| natural_order(&a.name, &b.name));
            rows
        };
        Self { rows: Box::new(rows), ..self }
    }

    pub fn rows(&self) -> Vec<Row<'a>> {
        let rows = (self.rows)();
        #[cfg(test)]
        crate::model::count_visits(rows.len());
        rows
    }

    pub fn cells(&self, key: &str) -> Vec<Text> {
        #[cfg(test)]
        crate::model::count_visits(1);
        (self.cells)(key).into_iter().map(|cell| cell.text).collect()
    }

    fn cell(&self, key: &str, column: usize) -> Option<Cell> {
        #[cfg(test)]
        crate::model::count_visits(1);
        match &self.single_cell_fn {
            Some(build_cell) => build_cell(key, column),
            None => (self.cells)(key).into_iter().nth(column),
        }
    }

    /// Returns the plain text of one cell, or an empty string if there is no such cell.
    pub fn cell_text(&self, key: &str, column: usize) -> String {
        self.cell(key, column).map_or_default(|cell| cell.text.to_plain_string())
    }

    pub fn sort_key(&self, key: &str, column: usize) -> SortKey {
        match self.cell(key, column) {
            Some(cell) => cell.sort_key(),
            None => SortKey::Empty,
        }
    }

    /// Whether a line of column titles is drawn above the rows.
    pub fn has_header(&self) -> bool {
        self.columns.iter().any(|column| !column.title.is_empty())
    }

    /// Connects the cells of each row with a line.
    pub fn with_lines_between_cells(self) -> Self {
        Self { is_linked: true, ..self }
    }

    /// Groups the rows under headings. `heading` returns the heading for the row with a given key.
    pub fn grouped(self, heading: impl Fn(&str) -> Option<String> + 'a) -> Self {
        Self { group: Some(Box::new(heading)), ..self }
    }

    /// Draws the rows as branches below their groups, such as services below their stack. `parent` returns a row's
    /// group, and `column` is the title of the column that would otherwise name that group.
    pub fn with_tree(self, column: &'static str, parent: impl Fn(&str) -> Option<String> + 'a) -> Self {
        Self { tree: Some(Tree { column, parent: Box::new(parent) }), ..self }
    }

    pub fn with_stacks(self, by_stack: ByStack<'a>) -> Self {
        Self { by_stack: Some(by_stack), ..self }
    }

    /// Wraps the last column instead of cutting it. `width` is the width of the columns before it.
    pub fn with_wrapped_last_column(self, width: u16) -> Self {
        Self { wraps_after: Some(width), ..self }
    }

    /// Returns the heading of the group that the row with this key belongs to.
    pub fn group_heading(&self, key: &str) -> Option<String> {
        self.group.as_ref()?(key)
    }

    /// Sets how the summary row describes the foldable rows.
    pub fn with_summary_row(self, fold: Fold) -> Self {
        Self { fold, ..self }
    }

    /// Returns the fields of a row that a filter searches: its name, its labels and its cells, such as `state=running`.
    pub fn searchable_fields(&self, row: &Row<'_>) -> Fields {
        let mut fields = Fields::default();
        fields.add("name", &row.name);
        if let Some(labels) = row.labels {
            fields.add_labels(labels);
        }
        for (column, cell) in self.columns.iter().zip(self.cells(&row.key)) {
            fields.add(column.filter_name(), &cell.to_plain_string());
        }
        fields
    }

    /// Whether the row's cell in the named column matches a pattern of a filter.
    pub fn cell_matches(&self, key: &str, column_name: &str, pattern: &str) -> bool {
        let column = self.columns.iter().position(|column| column.filter_name().eq_ignore_ascii_case(column_name));
        column.is_some_and(|column| matches_pattern(&self.cell_text(key, column).to_lowercase(), pattern))
    }

    /// Returns all rows, or only those with a problem. They are in the default order unless `order` is given.
    pub fn sorted_rows(&self, problems_only: bool, order: Option<SortOrder>) -> Vec<Row<'a>> {
        let mut rows = self.rows();
        if problems_only {
            rows.retain(|row| row.has_problem);
        }
        let Some(SortOrder { by, is_reversed }) = order else { return rows };
        // Sorting takes the rows out of their groups, so the rows that serve as group headings no longer make sense.
        if self.tree.is_some() {
            rows.retain(|row| group_name(&row.key).is_none());
        }
        match by {
            Sort::Name => rows.sort_by_cached_key(|row| SortKey::name(&row.name)),
            Sort::Age => rows.sort_by_key(|row| Reverse(row.at_ms)),
            Sort::Column(column) => rows.sort_by_cached_key(|row| self.sort_key(&row.key, column)),
        }
        if is_reversed {
            rows.reverse();
        }
        rows
    }
}
