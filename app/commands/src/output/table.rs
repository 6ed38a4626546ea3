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
    pub(super) has_started: bool,
    pub(super) has_rows: bool,
    /// The width of each column on the earlier pages. Empty before the first page of a table.
    widths: Vec<usize>,
}

impl PrintedPages {
    /// Whether the page that is about to be printed is both the first and the last one of the list.
    pub fn is_only_page(&self) -> bool {
        self.is_last && !self.has_started
    }
}

/// Builds a [`Table`] column by column, so that each heading stands next to the code for its cells.
pub struct TableBuilder<'a, T> {
    objects: Vec<&'a T>,
    headings: Vec<&'static str>,
    /// For each of `objects`, the cells of the columns that have been added.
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

    /// Builds a table with these columns and a row for each object.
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

    /// Creates a table without a heading row, for output that only needs aligned columns.
    pub fn without_headings() -> Self {
        Self { rows: Vec::new() }
    }

    /// Adds a row. Cells may contain text from other machines, so control characters are removed here.
    pub fn row<S: AsRef<str>>(&mut self, cells: impl IntoIterator<Item = S>) {
        self.rows.push(cells.into_iter().map(|cell| sanitize(cell.as_ref()).into_owned()).collect());
    }

    /// Returns the row of headings and the rows below it.
    fn headings_and_body(&self) -> (&[String], &[Vec<String>]) {
        match self.rows.split_first() {
            Some((headings, body)) => (headings, body),
            None => (&[], &[]),
        }
    }

    /// Converts each row to the object that a `--format` template gets as input. The object has one field for each
    /// column, and one for each of its aliases.
    pub(super) fn documents(&self) -> impl Iterator<Item = Value> {
        let (headings, body) = self.headings_and_body();
        let fields: Vec<String> = headings.iter().map(|heading| field_name(heading)).collect();
        body.iter().map(move |row| {
            let mut document = serde_json::Map::new();
            for (field, cell) in fields.iter().zip(row) {
                for &alias in field_aliases(field) {
                    document.insert(alias.to_owned(), cell.as_str().into());
                }
                document.insert(field.clone(), cell.as_str().into());
            }
            Value::Object(document)
        })
    }

    /// Returns the rows for `--format json`, with fields such as `secret` for the heading SECRET.
    pub fn objects(&self) -> Value {
        let (headings, body) = self.headings_and_body();
        let keys: Vec<String> = headings.iter().map(|heading| heading.to_lowercase().replace(' ', "_")).collect();
        let mut objects = Vec::new();
        for row in body {
            let cells = row.iter().map(|cell| Value::from(cell.as_str()));
            objects.push(Value::Object(keys.iter().cloned().zip(cells).collect()));
        }
        Value::Array(objects)
    }

    /// Returns a table with the columns that a template such as `table {{.ID}}\t{{.Name}}` selects.
    pub(super) fn with_template(&self, source: &str) -> Result<Table, Report> {
        // To get the new headings, we render the template for a table whose only data row repeats the old headings.
        // For example, `{{.Name}}` then yields `NAME`.
        let heading_table = match self.rows.first() {
            Some(headings) => Table { rows: vec![headings.clone(), headings.clone()] },
            None => Table::without_headings(),
        };
        let texts = render(source, heading_table.documents().chain(self.documents()))?;
        let rows = texts.iter().map(|text| text.split('\t').map(|cell| sanitize(cell).into_owned()).collect());
        Ok(Table { rows: rows.collect() })
    }

    /// Formats the table. Every column except the last is padded.
    pub fn render(&self) -> String {
        self.render_page(&mut PrintedPages::default())
    }

    /// Formats one page of a list. Only the first page has headings, and no column gets narrower than it was before.
    pub(super) fn render_page(&self, printed: &mut PrintedPages) -> String {
        let widths = &mut printed.widths;
        let is_first_page = widths.is_empty();
        let (_headings, body) = self.headings_and_body();
        let rows = if is_first_page { &self.rows[..] } else { body };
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

/// Returns the name under which a template finds a column: `DesiredState` for the heading `DESIRED STATE`.
fn field_name(heading: &str) -> String {
    let mut name = String::new();
    for word in heading.split([' ', '-']).filter(|word| !word.is_empty()) {
        if matches!(word, "ID" | "TLS") {
            name += word;
        } else {
            name += &word[..1];
            name += &word[1..].to_lowercase();
        }
    }
    name
}

/// The other names that templates may use for a field, for compatibility with Docker or with earlier releases.
fn field_aliases(field: &str) -> &'static [&'static str] {
    match field {
        "Created" => &["CreatedAt"],
        "Updated" => &["UpdatedAt"],
        "Version" => &["EngineVersion"],
        "Expires" => &["Ends"],
        "Verified" => &["Proven"],
        "Delivered" => &["Verified", "Proven"],
        "Secrets" => &["FollowedBy"],
        "Address" => &["At"],
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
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
        let fields = ["ID", "NAME", "DESIRED STATE", "TLS STATUS"].map(field_name);
        assert_eq!(fields, ["ID", "Name", "DesiredState", "TLSStatus"]);
    }

    #[test]
    fn templates_of_earlier_releases_find_the_renamed_columns() {
        let mut table = Table::new(&["EXPIRES", "DELIVERED", "SECRETS", "ADDRESS"]);
        table.row(["a", "b", "c", "d"]);
        let shown = render("{{.Ends}}{{.Proven}}{{.FollowedBy}}{{.At}} {{.Expires}}{{.Verified}}", table.documents());
        assert_eq!(shown.ok(), Some(vec!["abcd ab".to_owned()]));
    }
}
