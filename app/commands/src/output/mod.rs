//! Passes what a command reports to its front end: results, notes, plans and outcomes.
//!
//! A result is printed as a table, as JSON or through a template. Tables have Docker's layout. JSON is one document, or
//! one object per line.

use std::rc::Rc;
use std::time::Duration;

use serde_json::Value;
use wardroom_api::ClusterView;
use wardroom_report::sanitize::escape_json;
use wardroom_report::{Report, sanitize};

use self::config_names::with_config_names;
use crate::advice::Advice;
use crate::arguments::Format;
use crate::go_template::render;

pub mod columns;
pub mod config_names;
mod frontend;
mod outcome;
mod plan;
mod plan_refusal;
mod plan_text;
mod recorder;
mod table;

pub use frontend::{Ask, Frontend, Note, NoteLevel, ReviewedCluster};
pub use outcome::{Change, Created, CreatedKind, KeyTarget, Outcome};
pub use plan::{Basis, Listing, Plan, check_runnable, warn_about_value};
pub use plan_refusal::PlanRefusal;
pub use plan_text::Overview;
pub use recorder::{Recorder, Stage, Transcript};
pub use table::{PrintedPages, Table};
pub use wardroom_view::order::natural_order;

/// After this time without a response, a command says what it waits for.
const SLOW_CALL: Duration = Duration::from_millis(900);

/// Builds a JSON object from the listed fields of a struct, in this order. `name: value` sets a field to an expression
/// instead. The identifiers become the JSON keys, which scripts rely on.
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

/// The front end that a command reports to, and the format in which it prints results.
#[derive(Clone)]
pub struct Output {
    pub format: Format,
    pub advice: Advice,
    pub frontend: Rc<dyn Frontend>,
}

impl Output {
    pub fn is_json(&self) -> bool {
        matches!(self.format, Format::Json | Format::Jsonl)
    }

    /// Prints one line, after replacing any control characters in it and rewording `secret config/app` as `config app`.
    pub fn line(&self, text: &str) -> Result<(), Report> {
        self.print_line(&with_config_names(&sanitize(text)))
    }

    fn print_line(&self, text: &str) -> Result<(), Report> {
        Ok(self.frontend.print(format!("{text}\n").as_bytes())?)
    }

    /// Prints the text as a line, or the document if the format is JSON.
    pub fn line_or_json(&self, text: &str, document: &Value) -> Result<(), Report> {
        if self.is_json() { self.json(document) } else { self.line(text) }
    }

    /// Prints a line right away, while the command is still running. With a JSON format this does nothing, because the
    /// output must be a single document, which is printed at the end.
    pub fn line_before_end(&self, text: &str) -> Result<(), Report> {
        if self.is_json() {
            return Ok(());
        }
        self.line(text)?;
        self.flush()
    }

    /// Prints text that is formatted already.
    pub fn text(&self, text: &str) -> Result<(), Report> {
        self.frontend.print(text.as_bytes())?;
        self.flush()
    }

    /// Shows an informational line, without a `note:` or `warning:` prefix. See [`NoteLevel::Info`].
    pub fn info(&self, text: &str) {
        self.add_note(NoteLevel::Info, text);
    }

    pub fn note(&self, text: &str) {
        self.add_note(NoteLevel::Note, text);
    }

    pub fn warn(&self, text: &str) {
        self.add_note(NoteLevel::Warning, text);
    }

    pub fn notes(&self, notes: &[Note]) {
        for note in notes {
            self.add_note(note.level, &note.text);
        }
    }

    /// Passes a note to the front end. Commands that the note suggests get the options that selected the cluster.
    fn add_note(&self, level: NoteLevel, text: &str) {
        let text = self.advice.add_cluster_options(&sanitize(text));
        self.frontend.note(Note { level, text: with_config_names(&text) });
    }

    /// Has the front end review a plan that changes only files on this machine. Returns whether to make the change.
    pub fn approve(&self, ask: Ask, plan: Plan) -> Result<bool, Report> {
        if !self.frontend.needs_plan(ask)? {
            return Ok(true);
        }
        let no_cluster = ReviewedCluster { name: String::new(), view: &ClusterView::default() };
        self.frontend.review(plan, &no_cluster, self)
    }

    /// Reports a change that is complete.
    pub fn done(&self, sentence: impl Into<String>) {
        self.frontend.report(Outcome::Done(sentence.into()));
    }

    /// Reports that an object was created.
    pub fn created(&self, kind: CreatedKind, name: &str, sentence: impl Into<String>) {
        self.frontend.report(Outcome::Created(Created { kind, name: name.to_owned() }, sentence.into()));
    }

    /// Reports a change that the cluster has accepted at this Raft index, and is still carrying out.
    pub fn accepted(&self, index: u64, change: Change) {
        self.frontend.report(Outcome::Accepted(index, change));
    }

    /// Whether progress can be shown in a single line that is updated in place.
    pub fn is_live(&self) -> bool {
        self.frontend.is_live()
    }

    /// Shows progress: on a terminal it replaces the previous progress line, otherwise it is printed if it lasts.
    pub fn progress(&self, text: &str) {
        self.frontend.progress(Some(&sanitize(text)));
    }

    /// Awaits a call, and says so if it is slow, as it is without a leader.
    pub fn await_call<F: Future>(&self, call: F) -> impl Future<Output = F::Output> + use<F> {
        let (frontend, mut call) = (Rc::clone(&self.frontend), Box::pin(call));
        async move {
            if let Ok(answer) = tokio::time::timeout(SLOW_CALL, &mut call).await {
                return answer;
            }
            frontend.progress(Some("waiting for a response from the cluster"));
            let answer = call.await;
            frontend.progress(None);
            answer
        }
    }

    /// Erases the progress line.
    pub fn end_progress(&self) {
        self.frontend.progress(None);
    }

    /// Prints a JSON value in the selected format. A template or `jsonl` prints each element of an array separately,
    /// and the other formats print one indented document.
    pub fn json(&self, value: &Value) -> Result<(), Report> {
        let documents = match value {
            Value::Array(elements) => elements.as_slice(),
            single => std::slice::from_ref(single),
        };
        match &self.format {
            Format::Template { source, .. } => self.print_rendered(&render(source, documents)?),
            Format::Jsonl => documents.iter().try_for_each(|document| self.json_line(document)),
            Format::Table | Format::Json => {
                self.print_line(&indented_json(value)?)?;
                self.flush()
            }
        }
    }

    /// Prints one object on one line and flushes it, for output that is streamed.
    pub fn json_line(&self, value: &Value) -> Result<(), Report> {
        self.print_line(&escape_json(&value.to_string()))?;
        self.flush()
    }

    /// Prints the rendered output of a template. We print it line by line, because sanitizing a whole text would also
    /// replace its line breaks.
    fn print_rendered(&self, texts: &[String]) -> Result<(), Report> {
        texts.iter().flat_map(|text| text.split('\n')).try_for_each(|line| self.line(line))
    }

    /// Prints a table with aligned columns, or through the template if one is selected.
    pub fn table(&self, table: &Table) -> Result<(), Report> {
        self.table_page(&mut PrintedPages::default(), table)
    }

    /// Prints one page of a table, through the template if one is selected. `printed` carries the column widths from
    /// one page to the next.
    fn table_page(&self, printed: &mut PrintedPages, table: &Table) -> Result<(), Report> {
        match &self.format {
            Format::Template { source, headings: true } => {
                self.text(&table.with_template(source)?.render_page(printed))
            }
            Format::Template { source, headings: false } => self.print_rendered(&render(source, table.documents())?),
            _ => self.text(&table.render_page(printed)),
        }
    }

    /// Prints a table, or its rows as objects if the format is JSON.
    pub fn rows(&self, table: &Table) -> Result<(), Report> {
        if self.is_json() { self.json(&table.objects()) } else { self.table(table) }
    }

    /// Prints the list of a command without `--quiet`: a document for each object in the JSON formats, else a table.
    pub fn full_list<T>(
        &self,
        objects: &[T],
        document: impl Fn(&T) -> Value,
        table: impl FnOnce() -> Table,
    ) -> Result<(), Report> {
        self.list(objects, false, |_| "", document, table)
    }

    /// Prints a list: only the ids for `--quiet`, a document for each object in the JSON formats, else a table.
    pub fn list<T>(
        &self,
        objects: &[T],
        is_quiet: bool,
        id: impl Fn(&T) -> &str,
        document: impl Fn(&T) -> Value,
        table: impl FnOnce() -> Table,
    ) -> Result<(), Report> {
        let mut printed = PrintedPages::default();
        printed.is_last = true; // the whole list is a single page
        self.page(&mut printed, objects, is_quiet, id, document, table)
    }

    /// Prints one page of a list: the `id` of each object for `--quiet`, its `document` in the JSON formats, or else
    /// the `table`. `printed` tracks the earlier pages, so that the output looks like a single list. The caller must
    /// set `printed.is_last` before it passes the last page.
    pub fn page<T>(
        &self,
        printed: &mut PrintedPages,
        objects: &[T],
        is_quiet: bool,
        id: impl Fn(&T) -> &str,
        document: impl Fn(&T) -> Value,
        table: impl FnOnce() -> Table,
    ) -> Result<(), Report> {
        let is_first = !printed.has_started;
        printed.has_started = true;
        if is_quiet {
            return objects.iter().try_for_each(|object| self.line(id(object)));
        }
        if !self.is_json() {
            return self.table_page(printed, &table());
        }
        let documents = Value::Array(objects.iter().map(document).collect());
        if self.format == Format::Jsonl {
            return self.json(&documents);
        }

        // All pages form one JSON array, so only the first page opens it and only the last one closes it.
        let array = indented_json(&documents)?;
        let without_brackets = array[1..array.len() - 1].trim_end();
        let mut text = String::new();
        if is_first {
            text.push('[');
        } else if printed.has_rows && !objects.is_empty() {
            text.push(',');
        }
        text.push_str(without_brackets);
        printed.has_rows |= !objects.is_empty();
        if printed.is_last {
            text.push_str(if printed.has_rows { "\n]\n" } else { "]\n" });
        }
        self.text(&text)
    }

    pub fn flush(&self) -> Result<(), Report> {
        Ok(self.frontend.flush()?)
    }
}

fn encoding_error(error: impl std::fmt::Display) -> Report {
    Report::failure(format!("cannot encode the response: {error}"))
}

/// Formats a document with Docker's indentation of four spaces, and escapes what a terminal would interpret.
fn indented_json(value: &Value) -> Result<String, Report> {
    let mut text = Vec::new();
    let indent = serde_json::ser::PrettyFormatter::with_indent(b"    ");
    let mut serializer = serde_json::Serializer::with_formatter(&mut text, indent);
    serde::Serialize::serialize(value, &mut serializer).map_err(encoding_error)?;
    let text = String::from_utf8(text).map_err(encoding_error)?;
    Ok(escape_json(&text).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(format: Format, print: impl FnOnce(&Output)) -> String {
        let recorder = Rc::new(Recorder::new(Stage::Run(None), |_| {}));
        print(&Output { format, advice: Advice::default(), frontend: recorder.clone() });
        String::from_utf8(recorder.take().printed.take()).unwrap()
    }

    /// What an output of this format writes for a value.
    fn written(format: Format, value: &Value) -> String {
        printed(format, |output| output.json(value).unwrap())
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
            printed(format, |output| {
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
            })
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
