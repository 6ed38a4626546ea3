//! Prints answers as a table, as JSON or through a template, and notes to standard error. Tables have Docker's layout.
//! JSON is one document, or one object per line.

use std::io::{self, IsTerminal, Write};

use serde_json::Value;
use wardroom_report::sanitize::escape_json;
use wardroom_report::{Report, sanitize};

use self::config_names::with_config_names;
use crate::advice;
use crate::arguments::Format;

pub mod config_names;
mod natural_order;
mod table;

pub use natural_order::natural_order;
pub use table::{PrintedPages, Table};

/// Builds a JSON object with these fields of a message, in this order. `name: value` gives a field another value.
/// Scripts read the names.
#[macro_export]
macro_rules! object {
    ($message:ident => $($name:ident $(: $value:expr)?),* $(,)?) => {
        serde_json::Value::Object(
            [$((stringify!($name).to_owned(), $crate::object!(@ $message $name $($value)?))),*]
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

/// Renders a Go template once for each document. The caller of [`Output::to`] provides it, because the engine for
/// templates is a part of the worker, which the console does not need.
pub type RenderTemplate = fn(source: &str, documents: &mut dyn Iterator<Item = Value>) -> Result<Vec<String>, Report>;

/// Where answers and notes are written, and in which format.
pub struct Output {
    pub format: Format,
    render: RenderTemplate,
    out: Box<dyn Write>,
    notes: Box<dyn Write>,
    /// Whether the terminal shows a progress line that has no line end yet.
    progress: bool,
}

impl Output {
    pub fn to(format: Format, render: RenderTemplate, out: impl Write + 'static, notes: impl Write + 'static) -> Self {
        Self { format, render, out: Box::new(out), notes: Box::new(notes), progress: false }
    }

    pub fn is_json(&self) -> bool {
        matches!(self.format, Format::Json | Format::Jsonl)
    }

    pub fn line(&mut self, text: &str) -> Result<(), Report> {
        writeln!(self.out, "{}", with_config_names(&sanitize(text)))?;
        Ok(())
    }

    /// Prints the text as a line, or the document if the format is JSON.
    pub fn line_or_json(&mut self, text: &str, document: &Value) -> Result<(), Report> {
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

    /// Something that the user may not expect.
    pub fn note(&mut self, text: &str) {
        self.info(&format!("note: {text}"));
    }

    pub fn warn(&mut self, text: &str) {
        self.info(&format!("warning: {text}"));
    }

    /// Prints a line to standard error. Errors are ignored, because it must not fail the command.
    pub fn info(&mut self, text: &str) {
        self.end_progress();
        let _ = writeln!(self.notes, "{}", with_config_names(&advice::complete(&sanitize(text))));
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
            self.info(text);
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
            let texts = (self.render)(source, &mut documents.iter().cloned())?;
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
        writeln!(self.out, "{}", escape_json(&value.to_string()))?;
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
                let aligned = table.with_template(source, self.render)?.render_after(printed);
                return self.text(&aligned);
            }
            let texts = (self.render)(source, &mut table.documents())?;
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
        let mut printed = PrintedPages::default();
        printed.is_last = true;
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
    let failed = |error: &dyn std::error::Error| Report::failure(format!("cannot encode the answer: {error}"));
    serde::Serialize::serialize(value, &mut serializer).map_err(|error| failed(&error))?;
    let text = String::from_utf8(text).map_err(|error| failed(&error))?;
    Ok(escape_json(&text).into_owned())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    /// What an output of this format writes for a value.
    fn written(format: Format, value: &Value) -> String {
        let buffer = tempfile::NamedTempFile::new().unwrap();
        let mut output = Output::to(format, |_, _| Ok(Vec::new()), buffer.reopen().unwrap(), io::sink());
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
    fn json_has_escapes_for_what_a_terminal_would_obey() {
        let value = Value::from("\u{1b}\u{7f}\u{9b}\u{202e}\u{e4}");
        for format in [Format::Json, Format::Jsonl] {
            assert_eq!(written(format, &value), "\"\\u001b\\u007f\\u009b\\u202e\u{e4}\"\n");
        }
    }

    #[test]
    fn a_list_in_pages_looks_like_one_list() {
        let print = |format: Format, pages: &[&[&str]]| {
            let buffer = tempfile::NamedTempFile::new().unwrap();
            let mut output = Output::to(format, |_, _| Ok(Vec::new()), buffer.reopen().unwrap(), io::sink());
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
}
