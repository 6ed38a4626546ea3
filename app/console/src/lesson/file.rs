//! Reads lesson files. `assets/manual/lessons.md` describes their format. Every mistake is reported with its line and
//! column.

use std::ops::Range;

use toml_edit::{Document, Item, TableLike};
use wardroom_commands::nouns::grammar;

use super::condition::Values;
use super::condition::{self, Condition, Fact};
use super::facts::FactSource;
use super::mistake::{Cause, Mistake};
use crate::input::{Key, char_key};
use crate::toml_file;

#[derive(Clone, Debug)]
pub struct Lesson {
    pub format: Format,
    pub title: String,
    /// How long a learner needs.
    pub minutes: Option<u16>,
    pub story: Prose,
    /// Asked at the end.
    pub question: Prose,
    /// Shown on request, after the question.
    pub answer: Prose,
    /// Files beside which the console and the commands run: name and content.
    pub files: Vec<(String, String)>,
    /// Commands that create the starting state.
    pub start: Vec<Line>,
    pub goals: Vec<Goal>,
}

/// The screens for which the keys of a lesson are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Those up to version 0.4. A file without `format` has this one.
    First,
    Second,
}

#[derive(Clone, Debug)]
pub struct Goal {
    pub task: String,
    /// The first keys, shown beside the task.
    pub keys: String,
    pub until: Condition,
    /// Keys and texts that reach the goal.
    pub show: Vec<String>,
    pub hint: Prose,
    /// The text that is highlighted wherever the screen shows it.
    pub look: Prose,
    /// What to notice once the goal is reached.
    pub notice: Prose,
    pub slips: Vec<Slip>,
}

impl Goal {
    /// Notes the values that the facts of its conditions have when the lesson begins.
    pub(crate) fn begin(&mut self, source: &FactSource<'_>) {
        self.until.begin(source);
        self.slips.iter_mut().for_each(|slip| slip.when.begin(source));
    }
}

/// A mistake that learners make, and what the lesson says while its condition holds.
#[derive(Clone, Debug)]
pub struct Slip {
    pub when: Condition,
    pub say: Prose,
}

/// Text with facts in braces, such as `{cluster pause}`.
#[derive(Clone, Debug, Default)]
pub struct Prose(pub Vec<Part>);

#[derive(Clone, Debug)]
pub enum Part {
    Text(String),
    Fact(Fact),
}

/// A wardroom command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// Without the program's name.
    pub words: Vec<String>,
    pub outcome: Outcome,
}

/// How a command has to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Success,
    /// The cluster has to refuse it.
    Refusal,
    Any,
}

/// Converts an element of `show` to keys. A word that names no key is typed.
pub fn keys(step: &str) -> Vec<Key> {
    Key::named(step).map_or_else(|| step.chars().map(char_key).collect(), |key| vec![key])
}

const IN_LESSON: [&str; 9] = ["format", "title", "minutes", "story", "question", "answer", "files", "start", "goal"];
const IN_GOAL: [&str; 8] = ["task", "keys", "until", "show", "hint", "look", "notice", "slip"];
const IN_SLIP: [&str; 2] = ["when", "say"];

/// Reads a lesson, or returns every mistake in it.
pub fn read(text: &str) -> Result<Lesson, Vec<Mistake>> {
    read_with(text, Values::Any)
}

/// The same, and a value that its fact never has is a mistake too. Such a lesson still opens, as it always has.
pub fn check(text: &str) -> Result<Lesson, Vec<Mistake>> {
    read_with(text, Values::Possible)
}

fn read_with(text: &str, values: Values) -> Result<Lesson, Vec<Mistake>> {
    let line_ends = text.match_indices('\n').map(|(at, _)| at).collect();
    let mut reader = Reader { text, line_ends, values, mistakes: Vec::new() };
    let document = match Document::parse(text) {
        Ok(document) => document,
        Err(error) => {
            let explanation = toml_file::syntax_error(text, &error);
            reader.wrong(error.span(), Cause::Syntax { explanation, source: error });
            return Err(reader.mistakes);
        }
    };
    let lesson = reader.lesson(document.as_table());
    if reader.mistakes.is_empty() {
        return Ok(lesson);
    }
    reader.mistakes.sort_by_key(|mistake| (mistake.line, mistake.column));
    Err(reader.mistakes)
}

struct Reader<'a> {
    text: &'a str,
    line_ends: Vec<usize>,
    values: Values,
    mistakes: Vec<Mistake>,
}

type Place = Option<Range<usize>>;

impl Reader<'_> {
    fn wrong(&mut self, at: Place, cause: Cause) {
        let before = at.and_then(|at| self.text.get(..at.start)).unwrap_or_default();
        let line = self.line_ends.partition_point(|end| *end < before.len()) + 1;
        let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
        self.mistakes.push(Mistake { line, column, cause });
    }

    /// Reports a mistake within a quoted text, `offset` bytes after its beginning.
    fn wrong_inside(&mut self, at: Place, value: &str, offset: usize, cause: Cause) {
        let inside = at.as_ref().and_then(|at| {
            // Escapes and line ends can make the file's text differ from the value. Then the whole value is reported.
            let raw = self.text.get(at.clone())?;
            let from = at.start + raw.find(value)? + offset;
            Some(from..from)
        });
        self.wrong(inside.or(at), cause);
    }

    fn lesson(&mut self, table: &dyn TableLike) -> Lesson {
        self.names(table, &IN_LESSON);
        let title = self.required(table, "title", None);
        let story = self.prose(table, "story");
        if story.0.is_empty() {
            self.wrong(None, Cause::NoStory);
        }
        let mut goals = Vec::new();
        match table.get("goal") {
            Some(Item::ArrayOfTables(tables)) => {
                for table in tables {
                    goals.push(self.goal(table, table.span()));
                }
            }
            Some(other) => self.wrong(other.span(), Cause::GoalsNotTables),
            None => {}
        }
        if goals.is_empty() {
            self.wrong(None, Cause::NoGoal);
        }
        Lesson {
            format: self.format(table),
            title,
            minutes: self.minutes(table),
            story,
            question: self.prose(table, "question"),
            answer: self.prose(table, "answer"),
            files: self.files(table),
            start: self.texts(table, "start").into_iter().filter_map(|(line, at)| self.line(&line, at)).collect(),
            goals: goals.into_iter().flatten().collect(),
        }
    }

    fn format(&mut self, table: &dyn TableLike) -> Format {
        let Some(item) = table.get("format") else { return Format::First };
        match item.as_integer() {
            Some(1) => Format::First,
            Some(2) => Format::Second,
            _ => {
                self.wrong(item.span(), Cause::UnknownFormat);
                Format::Second
            }
        }
    }

    fn minutes(&mut self, table: &dyn TableLike) -> Option<u16> {
        let item = table.get("minutes")?;
        let minutes = item.as_integer().and_then(|minutes| u16::try_from(minutes).ok());
        if minutes.is_none() {
            self.wrong(item.span(), Cause::NotMinutes);
        }
        minutes
    }

    fn goal(&mut self, table: &dyn TableLike, at: Place) -> Option<Goal> {
        self.names(table, &IN_GOAL);
        let task = self.required(table, "task", at.clone());
        let until = self.condition(table, "until", at);
        let slips = self.slips(table);
        let goal = Goal {
            task,
            keys: self.optional(table, "keys"),
            until: until?,
            show: self.texts(table, "show").into_iter().map(|(step, _)| step).collect(),
            hint: self.prose(table, "hint"),
            look: self.prose(table, "look"),
            notice: self.prose(table, "notice"),
            slips,
        };
        Some(goal)
    }

    fn condition(&mut self, table: &dyn TableLike, name: &'static str, at: Place) -> Option<Condition> {
        let text = self.required(table, name, at);
        match condition::parse(&text, self.values) {
            Ok(condition) => Some(condition),
            // A missing condition is reported already.
            Err(_) if text.is_empty() => None,
            Err(error) => {
                self.wrong_inside(table.get(name).and_then(Item::span), &text, error.offset, error.cause);
                None
            }
        }
    }

    fn slips(&mut self, goal: &dyn TableLike) -> Vec<Slip> {
        let Some(item) = goal.get("slip") else { return Vec::new() };
        let Some(tables) = item.as_array_of_tables() else {
            self.wrong(item.span(), condition::expected("[[goal.slip]] on a line of its own", "slip =", []));
            return Vec::new();
        };
        let slip = |table: &toml_edit::Table| {
            self.names(table, &IN_SLIP);
            self.required(table, "say", table.span());
            let say = self.prose(table, "say");
            Some(Slip { when: self.condition(table, "when", table.span())?, say })
        };
        tables.iter().filter_map(slip).collect()
    }

    /// Reports names that a lesson or a goal does not have.
    fn names(&mut self, table: &dyn TableLike, known: &[&str]) {
        for (name, item) in table.iter().filter(|(name, _)| !known.contains(name)) {
            let at = table.key(name).and_then(toml_edit::Key::span).or_else(|| item.span());
            let known = known.iter().copied();
            self.wrong(at, condition::expected(&condition::list(known.clone()), name, known));
        }
    }

    fn required(&mut self, table: &dyn TableLike, name: &'static str, at: Place) -> String {
        let text = self.optional(table, name);
        if text.is_empty() && table.get(name).is_none_or(Item::is_str) {
            let place = table.get(name).and_then(Item::span).or(at);
            self.wrong(place, Cause::Missing { name });
        }
        text
    }

    fn optional(&mut self, table: &dyn TableLike, name: &'static str) -> String {
        let Some(item) = table.get(name) else { return String::new() };
        if item.as_str().is_none() {
            self.wrong(item.span(), Cause::NotText { name });
        }
        item.as_str().unwrap_or_default().to_owned()
    }

    fn texts(&mut self, table: &dyn TableLike, name: &'static str) -> Vec<(String, Place)> {
        let Some(item) = table.get(name) else { return Vec::new() };
        let Some(array) = item.as_array() else {
            self.wrong(item.span(), Cause::NotList { name });
            return Vec::new();
        };
        let mut texts = Vec::new();
        for value in array {
            match value.as_str().filter(|text| !text.is_empty()) {
                Some(text) => texts.push((text.to_owned(), value.span())),
                None => self.wrong(value.span(), Cause::ElementNotText),
            }
        }
        texts
    }

    fn files(&mut self, table: &dyn TableLike) -> Vec<(String, String)> {
        let Some(item) = table.get("files") else { return Vec::new() };
        let Some(files) = item.as_table_like() else {
            self.wrong(item.span(), Cause::FilesNotTable);
            return Vec::new();
        };
        let mut found = Vec::new();
        for (name, content) in files.iter() {
            let is_plain = !name.is_empty() && !name.starts_with('.') && !name.contains('/');
            match content.as_str() {
                Some(content) if is_plain => found.push((name.to_owned(), content.to_owned())),
                Some(_) => self.wrong(content.span(), Cause::FileName { file: name.to_owned() }),
                None => self.wrong(content.span(), Cause::FileContent { file: name.to_owned() }),
            }
        }
        found
    }

    fn prose(&mut self, table: &dyn TableLike, name: &'static str) -> Prose {
        let text = self.optional(table, name);
        let mut parts = Vec::new();
        let mut at = 0;
        while let Some(open) = text[at..].find('{').map(|found| at + found) {
            parts.push(Part::Text(text[at..open].to_owned()));
            let inside = &text[open + 1..];
            let end = inside.find('}');
            let place = table.get(name).and_then(Item::span);
            match end.map(|end| condition::parse_fact(&inside[..end])) {
                Some(Ok(fact)) => parts.push(Part::Fact(fact)),
                Some(Err(error)) => self.wrong_inside(place, &text, open + 1 + error.offset, error.cause),
                None => self.wrong_inside(place, &text, open, Cause::OpenBrace),
            }
            at = end.map_or(text.len(), |end| open + 1 + end + 1);
        }
        parts.push(Part::Text(text[at..].to_owned()));
        if parts.iter().all(|part| matches!(part, Part::Text(text) if text.trim().is_empty())) {
            parts.clear();
        }
        Prose(parts)
    }

    fn line(&mut self, text: &str, at: Place) -> Option<Line> {
        let (outcome, command) = match text.strip_prefix("! ") {
            Some(command) => (Outcome::Refusal, command),
            None => (Outcome::Success, text),
        };
        let words = shlex::split(command).unwrap_or_default();
        let Some(("wardroom", rest)) = words.split_first().map(|(first, rest)| (first.as_str(), rest)) else {
            self.wrong(at, if words.is_empty() { Cause::OpenQuote } else { Cause::OtherProgram });
            return None;
        };
        if let Err(error) = grammar::parser().try_get_matches_from(&words) {
            self.wrong(at, Cause::Usage(error));
            return None;
        }
        Some(Line { words: rest.to_vec(), outcome })
    }
}
