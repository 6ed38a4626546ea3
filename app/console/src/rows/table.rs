//! Defines [`Table`]: the columns of a list, and the functions that build its rows and cells on demand.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::rc::Rc;

use wardroom_view::order::natural_order;

use super::{Cell, SortKey};
use crate::model::filter::has_word;
use crate::model::{Fields, Sort, SortOrder, group_name};
use crate::widgets::{Column, Text};

/// The data that sorting and filtering need. The cells of a row are built only when they are needed.
#[derive(Debug, Default)]
pub struct Row<'a> {
    pub key: Cow<'a, str>,
    pub name: Cow<'a, str>,
    /// When the object was created, for sorting by age.
    pub at_ms: i64,
    pub problem: bool,
    /// Whether the row belongs to the past, such as an ended task, or is like all others. Such rows are folded into
    /// one.
    pub is_old: bool,
    pub labels: Option<&'a BTreeMap<String, String>>,
}

impl<'a> Row<'a> {
    pub fn new(key: impl Into<Cow<'a, str>>, name: impl Into<Cow<'a, str>>) -> Self {
        Self { key: key.into(), name: name.into(), ..Self::default() }
    }

    pub fn at(self, at_ms: i64) -> Self {
        Self { at_ms, ..self }
    }

    pub fn problem(self, problem: bool) -> Self {
        Self { problem, ..self }
    }

    pub fn old(self, is_old: bool) -> Self {
        Self { is_old, ..self }
    }

    pub fn labels(self, labels: Option<&'a BTreeMap<String, String>>) -> Self {
        Self { labels, ..self }
    }
}

type Rows<'a> = Box<dyn Fn() -> Vec<Row<'a>> + 'a>;

type Cells<'a> = Box<dyn Fn(&str) -> Vec<Cell> + 'a>;

type Group<'a> = Box<dyn Fn(&str) -> Option<String> + 'a>;

/// Returns one cell of a row.
type OneCell<'a> = Rc<dyn Fn(&str, usize) -> Option<Cell> + 'a>;

/// What the rows are that a list folds into one.
#[derive(Clone, Copy, Debug, Default)]
pub struct Fold {
    /// One of them, such as `ended task`.
    pub noun: &'static str,
    pub is_past: bool,
}

/// How the rows of a list hang below the rows of their groups, as long as it is neither filtered nor sorted.
pub struct Tree<'a> {
    /// The title of the column that names the group of a row. The tree takes its place.
    pub column: &'static str,
    /// The name of the group that a row belongs to.
    pub parent: Group<'a>,
}

/// Returns an object's cell in one column.
type CellOf<'a, T> = Box<dyn Fn(&T) -> Cell + 'a>;

/// The columns of a list of objects `T`, each next to the function that builds its cells.
pub struct Columns<'a, T> {
    headings: Vec<Column>,
    cells: Vec<CellOf<'a, T>>,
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

    /// Returns what a [`Table`] is made of: the columns, and a function that builds all cells of one object.
    pub fn split(self) -> (Vec<Column>, impl Fn(&T) -> Vec<Cell> + 'a) {
        let Self { headings, cells } = self;
        (headings, move |object: &T| cells.iter().map(|cell| cell(object)).collect())
    }
}

pub struct Table<'a> {
    pub columns: Vec<Column>,
    rows: Rows<'a>,
    cells: Cells<'a>,
    /// For a list that is too long to build all cells of each row.
    cell: Option<OneCell<'a>>,
    pub empty: &'static str,
    pub fold: Fold,
    /// Whether a line connects the cells of a row.
    pub is_linked: bool,
    /// The heading of the group that a row belongs to, for a list in its own order.
    group: Option<Group<'a>>,
    pub tree: Option<Tree<'a>>,
    /// If the last column continues on further lines instead of being cut: the width of the columns before it.
    pub wraps_after: Option<u16>,
}

impl<'a> Table<'a> {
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
            cell: None,
            empty: "none",
            fold: Fold::default(),
            is_linked: false,
            group: None,
            tree: None,
            wraps_after: None,
        }
    }

    /// A table of objects that are found together.
    pub fn of<T: 'a, C: Into<Cell>>(
        columns: impl Into<Vec<Column>>,
        found: Vec<T>,
        row: impl Fn(&T) -> Row<'a> + 'a,
        cells: impl Fn(&T) -> Vec<C> + 'a,
    ) -> Self {
        let found = Rc::new(found);
        let row = Rc::new(row);
        let rows = {
            let found = Rc::clone(&found);
            let row = Rc::clone(&row);
            move || found.iter().map(&*row).collect()
        };
        // A frame asks for neighbouring rows, so each search begins where the last one has ended.
        let last = std::cell::Cell::new(0);
        let cells = move |key: &str| {
            let at = (last.get()..found.len()).chain(0..last.get()).find(|at| row(&found[*at]).key == key)?;
            last.set(at);
            Some(cells(&found[at]))
        };
        Self::new(columns, rows, cells)
    }

    /// A table whose cells are built one by one. Its rows are known already.
    pub fn of_cells(columns: Vec<Column>, cell: impl Fn(&str, usize) -> Option<Cell> + 'a) -> Self {
        let cell: OneCell<'a> = Rc::new(cell);
        let of_row = Rc::clone(&cell);
        let count = columns.len();
        let cells = move |key: &str| (0..count).map(|column| of_row(key, column)).collect::<Option<Vec<Cell>>>();
        Self { cell: Some(cell), ..Self::new(columns, Vec::new, cells) }
    }

    pub fn or_empty(self, empty: &'static str) -> Self {
        Self { empty, ..self }
    }

    /// Lists the rows by name, unless the user chooses another order.
    pub fn by_name(self) -> Self {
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
        match &self.cell {
            Some(cell) => cell(key, column),
            None => (self.cells)(key).into_iter().nth(column),
        }
    }

    pub fn text_of(&self, key: &str, column: usize) -> String {
        self.cell(key, column).map(|cell| cell.text.string()).unwrap_or_default()
    }

    pub fn sort_key(&self, key: &str, column: usize) -> SortKey {
        self.cell(key, column).map_or(SortKey::Empty, |cell| cell.sort_key())
    }

    /// Whether a line of titles is drawn above the rows.
    pub fn is_headed(&self) -> bool {
        self.columns.iter().any(|column| !column.title.is_empty())
    }

    pub fn linked(self) -> Self {
        Self { is_linked: true, ..self }
    }

    pub fn grouped(self, heading: impl Fn(&str) -> Option<String> + 'a) -> Self {
        Self { group: Some(Box::new(heading)), ..self }
    }

    pub fn with_tree(self, column: &'static str, parent: impl Fn(&str) -> Option<String> + 'a) -> Self {
        Self { tree: Some(Tree { column, parent: Box::new(parent) }), ..self }
    }

    pub fn wrapping_after(self, width: u16) -> Self {
        Self { wraps_after: Some(width), ..self }
    }

    pub fn group_of(&self, key: &str) -> Option<String> {
        self.group.as_ref()?(key)
    }

    pub fn folded(self, fold: Fold) -> Self {
        Self { fold, ..self }
    }

    /// The text that a filter searches: the name, the labels, and the cells, such as `state=running`.
    pub fn text(&self, row: &Row<'_>) -> Fields {
        let mut fields = Fields::default();
        fields.add("name", &row.name);
        fields.add_labels(row.labels.into_iter().flatten());
        for (column, cell) in self.columns.iter().zip(self.cells(&row.key)) {
            fields.add(column.word(), &cell.string());
        }
        fields
    }

    /// Whether the row has a text in the column with that name.
    pub fn has(&self, key: &str, name: &str, text: &str) -> bool {
        let column = self.columns.iter().position(|column| column.word().eq_ignore_ascii_case(name));
        column.is_some_and(|column| has_word(&self.text_of(key, column).to_lowercase(), text))
    }

    /// The rows that need attention, or all, in the order of the list.
    pub fn ordered(&self, problems_only: bool, order: Option<SortOrder>) -> Vec<Row<'a>> {
        let mut rows = self.rows();
        if problems_only {
            rows.retain(|row| row.problem);
        }
        let Some(SortOrder { by, is_reversed }) = order else { return rows };
        // Another order separates the rows from their groups.
        rows.retain(|row| self.tree.is_none() || group_name(&row.key).is_none());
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
