//! Aligns rows in Docker's layout, and converts them to objects for JSON and templates.

use serde_json::Value;
use unicode_width::UnicodeWidthStr;
use wardroom_report::{Report, sanitize};

use super::columns::Column;
use crate::go_template::render;

/// The spaces between the widest cell of a column and the next column.
const GAP: usize = 3;

/// What [`super::Output::page`] has printed of a list so far.
#[derive(Default)]
pub struct PrintedPages {
    /// Whether the next page is the last one.
    pub is_last: bool,
    pub(super) is_begun: bool,
    pub(super) has_rows: bool,
    widths: Vec<usize>,
}

impl PrintedPages {
    /// Whether the next page is the whole list.
    pub fn is_whole(&self) -> bool {
        self.is_last && !self.is_begun
    }
}

/// Builds a [`Table`] column by column, so that each heading stands next to the code for its cells.
pub struct TableBuilder<'a, T> {
    objects: Vec<&'a T>,
    headings: Vec<&'static str>,
    /// The cells so far of each of `objects`.
    rows: Vec<Vec<String>>,
}

impl<'a, T> TableBuilder<'a, T> {
    /// Adds a column on the right. `cell` returns its text for one object.
    #[must_use]
    pub fn column<S: Into<String>>(mut self, heading: &'static str, cell: impl Fn(&'a T) -> S) -> Self {
        self.headings.push(heading);
        for (row, object) in self.rows.iter_mut().zip(&self.objects) {
            row.push(cell(object).into());
        }
        self
    }

    pub fn build(self) -> Table {
        let mut table = Table::new(&self.headings);
        for row in self.rows {
            table.row(row);
        }
        table
    }
}

/// Rows below a line of headings, in the order in which they were added.
#[derive(Debug)]
pub struct Table {
    rows: Vec<Vec<String>>,
}

impl Table {
    pub fn new(headings: &[&str]) -> Self {
        Self { rows: vec![headings.iter().map(|&heading| heading.to_owned()).collect()] }
    }

    /// A row for each object.
    pub fn of<T, C>(columns: &[Column<T, C>], objects: &[T], context: &C) -> Self {
        let mut table = Self { rows: vec![columns.iter().map(|column| column.heading.to_owned()).collect()] };
        for object in objects {
            table.row(columns.iter().map(|column| (column.text)(object, context)));
        }
        table
    }

    /// Begins a table with a row for each object, whose columns are then added one by one.
    pub fn with_rows<'a, T>(objects: impl IntoIterator<Item = &'a T>) -> TableBuilder<'a, T> {
        let objects: Vec<&T> = objects.into_iter().collect();
        TableBuilder { headings: Vec::new(), rows: vec![Vec::new(); objects.len()], objects }
    }

    /// A table that only aligns its cells.
    pub fn without_headings() -> Self {
        Self { rows: Vec::new() }
    }

    /// Adds a row. Cells may contain text from other machines, so control characters are removed here.
    pub fn row<S: AsRef<str>>(&mut self, cells: impl IntoIterator<Item = S>) {
        self.rows.push(cells.into_iter().map(|cell| sanitize(cell.as_ref()).into_owned()).collect());
    }

    /// Each row as an object whose fields are named after the headings, with their aliases.
    pub(super) fn documents(&self) -> impl Iterator<Item = Value> {
        let (headings, rows) = self.rows.split_first().map_or((&[][..], &[][..]), |(first, rows)| (first, rows));
        let fields: Vec<String> = headings.iter().map(|heading| field(heading)).collect();
        rows.iter().map(move |row| {
            let cells = fields.iter().zip(row).flat_map(|(field, cell)| {
                let names = alias(field).into_iter().chain([field.as_str()]);
                names.map(|name| (name.to_owned(), Value::from(cell.as_str())))
            });
            Value::Object(cells.collect())
        })
    }

    /// The rows for `--format json`, with fields such as `secret` for SECRET.
    pub fn objects(&self) -> Value {
        let (headings, rows) = self.rows.split_first().map_or((&[][..], &[][..]), |(first, rows)| (first, rows));
        let fields = || headings.iter().map(|heading| heading.to_lowercase().replace(' ', "_"));
        rows.iter()
            .map(|row| Value::Object(fields().zip(row.iter().map(|cell| cell.as_str().into())).collect()))
            .collect()
    }

    /// The columns that a template such as `table {{.ID}}\t{{.Name}}` names, with their headings.
    pub(super) fn with_template(&self, source: &str) -> Result<Table, Report> {
        let mut headed = Table { rows: self.rows.iter().take(1).cloned().collect() };
        headed.rows.extend(self.rows.iter().take(1).cloned());
        let texts = render(source, headed.documents().chain(self.documents()))?;
        let rows = texts.iter().map(|text| text.split('\t').map(|cell| sanitize(cell).into_owned()).collect());
        Ok(Table { rows: rows.collect() })
    }

    /// Formats the table. Every column except the last is padded.
    pub fn render(&self) -> String {
        self.render_after(&mut PrintedPages::default())
    }

    /// Formats one page. Only the first one has headings, and no column gets narrower.
    pub(super) fn render_after(&self, printed: &mut PrintedPages) -> String {
        let widths = &mut printed.widths;
        let rows = if widths.is_empty() { &self.rows[..] } else { self.rows.get(1..).unwrap_or_default() };
        for row in rows {
            widths.resize(widths.len().max(row.len()), 0);
            for (width, cell) in widths.iter_mut().zip(row) {
                *width = cell.width().max(*width);
            }
        }
        let mut text = String::new();
        for row in rows {
            for (column, cell) in row.iter().enumerate() {
                text.push_str(cell);
                if column + 1 < row.len() {
                    text.extend(std::iter::repeat_n(' ', widths[column] - cell.width() + GAP));
                }
            }
            text.truncate(text.trim_end_matches(' ').len());
            text.push('\n');
        }
        text
    }
}

/// The field name of a heading: `DesiredState` for `DESIRED STATE`.
fn field(heading: &str) -> String {
    let word = |word: &str| match word {
        "ID" | "TLS" => word.to_owned(),
        word => word[..1].to_owned() + &word[1..].to_lowercase(),
    };
    heading.split([' ', '-']).filter(|part| !part.is_empty()).map(word).collect()
}

/// Another name that templates may use for a field: Docker's, or the one of earlier releases.
fn alias(field: &str) -> Option<&'static str> {
    match field {
        "Created" => Some("CreatedAt"),
        "Updated" => Some("UpdatedAt"),
        "Version" => Some("EngineVersion"),
        "Expires" => Some("Ends"),
        "Verified" => Some("Proven"),
        "Secrets" => Some("FollowedBy"),
        "Address" => Some("At"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    #[test]
    fn columns_are_separated_by_three_spaces() {
        let mut table = Table::new(&["ID", "NAME", "CREATED"]);
        table.row(["abc", "db_password", "6 minutes ago"]);
        table.row(["abcdef", "x\u{1b}y", ""]);
        assert_eq!(
            table.render(),
            "ID       NAME          CREATED\n\
             abc      db_password   6 minutes ago\n\
             abcdef   x\u{fffd}y\n"
        );
    }

    #[test]
    fn each_heading_has_a_field_name() {
        let fields = ["ID", "NAME", "DESIRED STATE", "TLS STATUS"].map(field);
        assert_eq!(fields, ["ID", "Name", "DesiredState", "TLSStatus"]);
    }

    #[test]
    fn templates_of_earlier_releases_find_the_renamed_columns() {
        let mut table = Table::new(&["EXPIRES", "VERIFIED", "SECRETS", "ADDRESS"]);
        table.row(["a", "b", "c", "d"]);
        let shown = render("{{.Ends}}{{.Proven}}{{.FollowedBy}}{{.At}} {{.Expires}}", table.documents());
        assert_eq!(shown.ok(), Some(vec!["abcd a".to_owned()]));
    }
}
