//! Prints answers as a table, as JSON or through a template, and notes to standard error. Tables have Docker's layout.
//! JSON is one document, or one object per line.

use std::io::{self, IsTerminal, Write};

use serde_json::Value;
use unicode_width::UnicodeWidthStr;
use wardroom_report::{Report, sanitize};

use crate::arguments::Format;
use crate::config::in_own_words;
use crate::{go_template, selected_cluster};

/// Builds a JSON object with these fields of a message, in this order. `name: value` gives a field another value. Scripts
/// read the names.
macro_rules! object {
    ($message:ident => $($name:ident $(: $value:expr)?),* $(,)?) => {
        serde_json::Value::Object(
            [$((stringify!($name).to_owned(), $crate::output::object!(@ $message $name $($value)?))),*]
                .into_iter()
                .collect(),
        )
    };
    (@ $message:ident $name:ident) => {
        serde_json::json!($message.$name)
    };
    (@ $message:ident $name:ident $value:expr) => {
        serde_json::json!($value)
    };
}
pub(crate) use object;

/// The spaces between the widest cell of a column and the next column.
const GAP: usize = 3;

/// Where answers and notes are written, and in which format.
pub struct Output {
    pub format: Format,
    out: Box<dyn Write>,
    notes: Box<dyn Write>,
    /// Whether the terminal shows a progress line that has no line end yet.
    progress: bool,
}

impl Output {
    /// Writes answers to standard output, and notes to standard error.
    pub fn standard(format: Format) -> Self {
        // Not locked, because the output of an attached container is written by another thread.
        Self::to(format, io::stdout(), io::stderr())
    }

    pub fn to(format: Format, out: impl Write + 'static, notes: impl Write + 'static) -> Self {
        Self { format, out: Box::new(out), notes: Box::new(notes), progress: false }
    }

    pub fn is_json(&self) -> bool {
        matches!(self.format, Format::Json | Format::Jsonl)
    }

    pub fn line(&mut self, text: &str) -> Result<(), Report> {
        writeln!(self.out, "{}", in_own_words(&sanitize(text)))?;
        Ok(())
    }

    /// Prints the text as a line, or the document if the format is JSON.
    pub fn tell(&mut self, text: &str, document: &Value) -> Result<(), Report> {
        if self.is_json() { self.json(document) } else { self.line(text) }
    }

    /// Prints a line before the command has finished. In JSON formats it prints nothing, because one document follows
    /// at the end.
    pub fn line_before_end(&mut self, text: &str) -> Result<(), Report> {
        if self.is_json() {
            return Ok(());
        }
        self.line(text)?;
        self.flush()
    }

    /// Prints text that is formatted already.
    pub fn text(&mut self, text: &str) -> Result<(), Report> {
        self.out.write_all(text.as_bytes())?;
        self.flush()
    }

    /// Prints a note to standard error. Errors are ignored, because a note must not fail the command.
    pub fn note(&mut self, text: &str) {
        self.end_progress();
        let _ = writeln!(self.notes, "{}", in_own_words(&selected_cluster::complete(&sanitize(text))));
    }

    /// Whether standard error is a terminal, which can show progress.
    pub fn is_live() -> bool {
        io::stderr().is_terminal()
    }

    /// Shows progress: on a terminal it replaces the previous progress line, otherwise it is printed as a line.
    pub fn progress(&mut self, text: &str) {
        if Self::is_live() {
            let _ = write!(self.notes, "\r\u{1b}[K{}", sanitize(text));
            let _ = self.notes.flush();
            self.progress = true;
        } else {
            self.note(text);
        }
    }

    /// Ends the progress line, which stays on the terminal.
    pub fn end_progress(&mut self) {
        if std::mem::take(&mut self.progress) {
            let _ = writeln!(self.notes);
        }
    }

    /// Prints one document with Docker's indentation of four spaces, or one line for each element of a list.
    pub fn json(&mut self, value: &Value) -> Result<(), Report> {
        if let Format::Template { source, .. } = &self.format {
            let one = std::slice::from_ref(value);
            let documents = value.as_array().map_or(one, Vec::as_slice);
            let texts = go_template::render(source, documents)?;
            return texts.iter().try_for_each(|text| self.lines(text));
        }
        if self.format == Format::Jsonl {
            return match value {
                Value::Array(elements) => elements.iter().try_for_each(|element| self.json_line(element)),
                value => self.json_line(value),
            };
        }
        let text = indented(value)?;
        writeln!(self.out, "{text}")?;
        self.flush()
    }

    /// Prints one object on one line, for answers without an end.
    pub fn json_line(&mut self, value: &Value) -> Result<(), Report> {
        writeln!(self.out, "{value}")?;
        self.flush()
    }

    /// Prints the lines of a rendered template. Cells were sanitized when the template was rendered.
    fn lines(&mut self, text: &str) -> Result<(), Report> {
        text.split('\n').try_for_each(|line| self.line(line))
    }

    pub fn table(&mut self, table: &Table) -> Result<(), Report> {
        self.rows_after(&mut PrintedPages::default(), table)
    }

    fn rows_after(&mut self, printed: &mut PrintedPages, table: &Table) -> Result<(), Report> {
        if let Format::Template { source, headings } = &self.format {
            if *headings {
                let aligned = table.through(source)?.render_after(printed);
                return self.text(&aligned);
            }
            let texts = go_template::render(source, table.documents())?;
            return texts.iter().try_for_each(|text| self.lines(text));
        }
        self.text(&table.render_after(printed))
    }

    /// Prints the rows of a table, as objects in the JSON formats.
    pub fn rows(&mut self, table: &Table) -> Result<(), Report> {
        if self.is_json() { self.json(&table.objects()) } else { self.table(table) }
    }

    /// Prints a list: only the ids for `--quiet`, a document for each object in the JSON formats, else a table.
    pub fn list<T>(
        &mut self,
        objects: &[T],
        is_quiet: bool,
        id: impl Fn(&T) -> &str,
        document: impl Fn(&T) -> Value,
        table: impl FnOnce() -> Table,
    ) -> Result<(), Report> {
        let mut printed = PrintedPages { is_last: true, ..Default::default() };
        self.page(&mut printed, objects, is_quiet, id, document, table)
    }

    /// Prints the next part of a long list. All parts together look like one list.
    pub fn page<T>(
        &mut self,
        printed: &mut PrintedPages,
        objects: &[T],
        is_quiet: bool,
        id: impl Fn(&T) -> &str,
        document: impl Fn(&T) -> Value,
        table: impl FnOnce() -> Table,
    ) -> Result<(), Report> {
        let was_begun = std::mem::replace(&mut printed.is_begun, true);
        if is_quiet {
            return objects.iter().try_for_each(|object| self.line(id(object)));
        }
        if !self.is_json() {
            return self.rows_after(printed, &table());
        }
        let documents = objects.iter().map(document).collect();
        if self.format == Format::Jsonl {
            return self.json(&documents);
        }
        let text = indented(&documents)?;
        let elements = text[1..text.len() - 1].trim_end();
        let separator = match (was_begun, printed.has_rows && !objects.is_empty()) {
            (false, _) => "[",
            (true, true) => ",",
            (true, false) => "",
        };
        printed.has_rows |= !objects.is_empty();
        let end = match (printed.is_last, printed.has_rows) {
            (false, _) => "",
            (true, true) => "\n]\n",
            (true, false) => "]\n",
        };
        self.text(&format!("{separator}{elements}{end}"))
    }

    pub fn flush(&mut self) -> Result<(), Report> {
        self.out.flush()?;
        Ok(())
    }
}

/// The document with Docker's indentation of four spaces.
fn indented(value: &Value) -> Result<String, Report> {
    let mut text = Vec::new();
    let indent = serde_json::ser::PrettyFormatter::with_indent(b"    ");
    let mut serializer = serde_json::Serializer::with_formatter(&mut text, indent);
    let encoded = serde::Serialize::serialize(value, &mut serializer).map_err(|error| error.to_string());
    let text = encoded.and_then(|()| String::from_utf8(text).map_err(|error| error.to_string()));
    text.map_err(|error| Report::failure(format!("cannot encode the answer: {error}")))
}

/// What [`Output::page`] has printed of a list so far.
#[derive(Default)]
pub struct PrintedPages {
    /// Whether the next page is the last one.
    pub is_last: bool,
    is_begun: bool,
    has_rows: bool,
    widths: Vec<usize>,
}

impl PrintedPages {
    /// Whether the next page is the whole list.
    pub fn is_whole(&self) -> bool {
        self.is_last && !self.is_begun
    }
}

/// Rows below a line of headings, in the order in which they were added.
pub struct Table {
    rows: Vec<Vec<String>>,
}

impl Table {
    pub fn new(headings: &[&str]) -> Self {
        Self { rows: vec![headings.iter().map(|&heading| heading.to_owned()).collect()] }
    }

    /// A table that only aligns its cells.
    pub fn without_headings() -> Self {
        Self { rows: Vec::new() }
    }

    /// Adds a row. Cells may contain text from other machines, so control characters are removed here.
    pub fn row<S: AsRef<str>>(&mut self, cells: impl IntoIterator<Item = S>) {
        self.rows.push(cells.into_iter().map(|cell| sanitize(cell.as_ref()).into_owned()).collect());
    }

    /// Each row as an object whose fields are named after the headings, plus the field names that Docker uses.
    fn documents(&self) -> impl Iterator<Item = Value> {
        let (headings, rows) = self.rows.split_first().map_or((&[][..], &[][..]), |(first, rows)| (first, rows));
        let fields: Vec<String> = headings.iter().map(|heading| go_template::field(heading)).collect();
        rows.iter().map(move |row| {
            let cells = fields.iter().zip(row).flat_map(|(field, cell)| {
                let docker = match field.as_str() {
                    "Created" | "Updated" => Some(format!("{field}At")),
                    "Version" => Some("EngineVersion".to_owned()),
                    _ => None,
                };
                docker.into_iter().chain([field.clone()]).map(|field| (field, Value::from(cell.as_str())))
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
    fn through(&self, source: &str) -> Result<Table, Report> {
        let mut headed = Table { rows: self.rows.iter().take(1).cloned().collect() };
        headed.rows.extend(self.rows.iter().take(1).cloned());
        let texts = go_template::render(source, headed.documents().chain(self.documents()))?;
        let rows = texts.iter().map(|text| text.split('\t').map(|cell| sanitize(cell).into_owned()).collect());
        Ok(Table { rows: rows.collect() })
    }

    /// Formats the table. Every column except the last is padded.
    pub fn render(&self) -> String {
        self.render_after(&mut PrintedPages::default())
    }

    /// Formats one page. Only the first one has headings, and no column gets narrower.
    fn render_after(&self, printed: &mut PrintedPages) -> String {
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

/// Compares names with their numbers as numbers: `2-foo` comes before `10-foo`.
pub fn natural_order(left: &str, right: &str) -> std::cmp::Ordering {
    let (mut left, mut right) = (left, right);
    loop {
        let (digits_left, digits_right) = (leading_digits(left), leading_digits(right));
        if !digits_left.is_empty() && !digits_right.is_empty() {
            let (a, b) = (digits_left.trim_start_matches('0'), digits_right.trim_start_matches('0'));
            let order = a.len().cmp(&b.len()).then_with(|| a.cmp(b));
            if order.is_ne() {
                return order;
            }
            (left, right) = (&left[digits_left.len()..], &right[digits_right.len()..]);
            continue;
        }
        match (left.chars().next(), right.chars().next()) {
            (Some(a), Some(b)) if a == b => (left, right) = (&left[a.len_utf8()..], &right[b.len_utf8()..]),
            (a, b) => return a.cmp(&b),
        }
    }
}

fn leading_digits(text: &str) -> &str {
    &text[..text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len())]
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use std::cmp::Ordering;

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

    /// What an output of this format writes for a value.
    fn written(format: Format, value: &Value) -> String {
        let buffer = tempfile::NamedTempFile::new().unwrap();
        let mut output = Output::to(format, buffer.reopen().unwrap(), io::sink());
        output.json(value).unwrap();
        std::fs::read_to_string(buffer.path()).unwrap()
    }

    #[test]
    fn a_list_is_one_document_in_json_and_one_line_per_element_in_jsonl() {
        let list = serde_json::json!([{ "a": 1 }, { "a": 2 }]);
        assert_eq!(written(Format::Jsonl, &list), "{\"a\":1}\n{\"a\":2}\n");
        assert_eq!(written(Format::Jsonl, &list[0]), "{\"a\":1}\n");
        assert!(written(Format::Json, &list).starts_with("[\n    {\n        \"a\": 1\n"));
    }

    #[test]
    fn a_list_in_pages_looks_like_one_list() {
        let print = |format: Format, pages: &[&[&str]]| {
            let buffer = tempfile::NamedTempFile::new().unwrap();
            let mut output = Output::to(format, buffer.reopen().unwrap(), io::sink());
            let mut printed = PrintedPages::default();
            for (number, page) in pages.iter().enumerate() {
                let table = || {
                    let mut table = Table::new(&["NAME", "X"]);
                    page.iter().for_each(|name| table.row([name, "x"]));
                    table
                };
                printed.is_last = number + 1 == pages.len();
                output.page(&mut printed, page, false, |name| name, |name| Value::from(*name), table).unwrap();
            }
            std::fs::read_to_string(buffer.path()).unwrap()
        };
        for format in [Format::Table, Format::Json, Format::Jsonl] {
            let whole = print(format.clone(), &[&["abcde", "b", "c"]]);
            assert_eq!(print(format.clone(), &[&["abcde"], &[], &["b", "c"]]), whole);
            assert_eq!(print(format.clone(), &[&["abcde", "b", "c"], &[]]), whole);
            assert_eq!(print(format.clone(), &[&[], &[]]), print(format, &[&[]]));
        }
        assert_eq!(print(Format::Json, &[&[]]), "[]\n");
    }

    #[test]
    fn numbers_in_names_sort_by_their_value() {
        assert_eq!(natural_order("2-foo", "10-foo"), Ordering::Less);
        assert_eq!(natural_order("web.10", "web.9"), Ordering::Greater);
        assert_eq!(natural_order("a", "a"), Ordering::Equal);
        assert_eq!(natural_order("a1b", "a01c"), Ordering::Less);
    }
}
