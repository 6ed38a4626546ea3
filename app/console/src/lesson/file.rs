//! Reads lesson files. `assets/manual/lessons.md` describes their format. Every mistake is reported with its line and
//! column.

use std::fmt;
use std::ops::Range;

use toml_edit::{Document, Item, TableLike};
use wardroom_cli::arguments;

use super::condition::{self, Condition, Fact};
use crate::input::{Key, char_key};

#[derive(Clone, Debug)]
pub struct Lesson {
    pub title: String,
    pub story: Prose,
    /// Asked at the end.
    pub question: Prose,
    /// Files beside which the console and the commands run: name and content.
    pub files: Vec<(String, String)>,
    /// Commands that create the starting state.
    pub start: Vec<Line>,
    pub goals: Vec<Goal>,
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
    /// What to notice once the goal is reached.
    pub notice: Prose,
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

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mistake {
    pub line: usize,
    /// In characters, from 1.
    pub column: usize,
    pub text: String,
}

/// `line 3, column 9: expected a number, found 'two'`
impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}, column {}: {}", self.line, self.column, self.text)
    }
}

/// Converts an element of `show` to keys. A word that names no key is typed.
pub fn keys(step: &str) -> Vec<Key> {
    Key::named(step).map_or_else(|| step.chars().map(char_key).collect(), |key| vec![key])
}

const IN_LESSON: [&str; 6] = ["title", "story", "question", "files", "start", "goal"];
const IN_GOAL: [&str; 6] = ["task", "keys", "until", "show", "hint", "notice"];

/// Reads a lesson, or returns every mistake in it.
pub fn read(text: &str) -> Result<Lesson, Vec<Mistake>> {
    let line_ends = text.match_indices('\n').map(|(at, _)| at).collect();
    let mut reader = Reader { text, line_ends, mistakes: Vec::new() };
    let document = match Document::parse(text) {
        Ok(document) => document,
        Err(error) => {
            reader.wrong(error.span(), error.message().trim().replace('\n', ", "));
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
    mistakes: Vec<Mistake>,
}

type Place = Option<Range<usize>>;

impl Reader<'_> {
    fn wrong(&mut self, at: Place, text: impl Into<String>) {
        let before = at.and_then(|at| self.text.get(..at.start)).unwrap_or_default();
        let line = self.line_ends.partition_point(|end| *end < before.len()) + 1;
        let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
        self.mistakes.push(Mistake { line, column, text: text.into() });
    }

    /// Reports a mistake within a quoted text, `offset` bytes after its beginning.
    fn wrong_inside(&mut self, at: Place, value: &str, (offset, text): condition::Mistake) {
        let inside = at.as_ref().and_then(|at| {
            // Escapes and line ends can make the file's text differ from the value. Then the whole value is reported.
            let raw = self.text.get(at.clone())?;
            let from = at.start + raw.find(value)? + offset;
            Some(from..from)
        });
        self.wrong(inside.or(at), text);
    }

    fn lesson(&mut self, table: &dyn TableLike) -> Lesson {
        self.names(table, &IN_LESSON);
        let title = self.required(table, "title", None);
        let story = self.prose(table, "story");
        if story.0.is_empty() {
            self.wrong(None, "a lesson needs a story: story = \"...\"");
        }
        let mut goals = Vec::new();
        match table.get("goal") {
            Some(Item::ArrayOfTables(tables)) => {
                for table in tables {
                    goals.push(self.goal(table, table.span()));
                }
            }
            Some(other) => self.wrong(other.span(), "expected [[goal]], with two brackets on each side"),
            None => {}
        }
        if goals.is_empty() {
            self.wrong(None, "a lesson needs a goal, which begins with the line [[goal]]");
        }
        Lesson {
            title,
            story,
            question: self.prose(table, "question"),
            files: self.files(table),
            start: self.texts(table, "start").into_iter().filter_map(|(line, at)| self.line(&line, at)).collect(),
            goals: goals.into_iter().flatten().collect(),
        }
    }

    fn goal(&mut self, table: &dyn TableLike, at: Place) -> Option<Goal> {
        self.names(table, &IN_GOAL);
        let task = self.required(table, "task", at.clone());
        let until = self.required(table, "until", at);
        let place = table.get("until").and_then(Item::span);
        let until = match condition::parse(&until) {
            Ok(until) => Some(until),
            // A missing condition is reported already.
            Err(_) if until.is_empty() => None,
            Err(mistake) => {
                self.wrong_inside(place, &until, mistake);
                None
            }
        };
        let goal = Goal {
            task,
            keys: self.optional(table, "keys"),
            until: until?,
            show: self.texts(table, "show").into_iter().map(|(step, _)| step).collect(),
            hint: self.prose(table, "hint"),
            notice: self.prose(table, "notice"),
        };
        Some(goal)
    }

    /// Reports names that a lesson or a goal does not have.
    fn names(&mut self, table: &dyn TableLike, known: &[&str]) {
        for (name, item) in table.iter().filter(|(name, _)| !known.contains(name)) {
            let at = table.key(name).and_then(toml_edit::Key::span).or_else(|| item.span());
            let known = known.iter().copied();
            self.wrong(at, condition::expected(&condition::list(known.clone()), name, known));
        }
    }

    fn required(&mut self, table: &dyn TableLike, name: &str, at: Place) -> String {
        let text = self.optional(table, name);
        if text.is_empty() && table.get(name).is_none_or(Item::is_str) {
            let place = table.get(name).and_then(Item::span).or(at);
            self.wrong(place, format!("{name} is missing: {name} = \"...\""));
        }
        text
    }

    fn optional(&mut self, table: &dyn TableLike, name: &str) -> String {
        let Some(item) = table.get(name) else { return String::new() };
        if item.as_str().is_none() {
            self.wrong(item.span(), format!("expected a text in quotes: {name} = \"...\""));
        }
        item.as_str().unwrap_or_default().to_owned()
    }

    fn texts(&mut self, table: &dyn TableLike, name: &str) -> Vec<(String, Place)> {
        let Some(item) = table.get(name) else { return Vec::new() };
        let Some(array) = item.as_array() else {
            self.wrong(item.span(), format!("expected a list of texts: {name} = [\"...\", \"...\"]"));
            return Vec::new();
        };
        let mut texts = Vec::new();
        for value in array {
            match value.as_str().filter(|text| !text.is_empty()) {
                Some(text) => texts.push((text.to_owned(), value.span())),
                None => self.wrong(value.span(), "expected a text in quotes"),
            }
        }
        texts
    }

    fn files(&mut self, table: &dyn TableLike) -> Vec<(String, String)> {
        let Some(item) = table.get("files") else { return Vec::new() };
        let Some(files) = item.as_table_like() else {
            self.wrong(item.span(), "expected files with their content: files = { \"pin.txt\" = \"4711\" }");
            return Vec::new();
        };
        let mut found = Vec::new();
        for (name, content) in files.iter() {
            let is_plain = !name.is_empty() && !name.starts_with('.') && !name.contains('/');
            match content.as_str() {
                Some(content) if is_plain => found.push((name.to_owned(), content.to_owned())),
                Some(_) => self.wrong(content.span(), format!("expected a file name without a folder, found '{name}'")),
                None => self.wrong(content.span(), format!("expected the content of {name} in quotes")),
            }
        }
        found
    }

    fn prose(&mut self, table: &dyn TableLike, name: &str) -> Prose {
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
                Some(Err((from, what))) => self.wrong_inside(place, &text, (open + 1 + from, what)),
                None => self.wrong_inside(place, &text, (open, "this brace is not closed: expected }".to_owned())),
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
            let what = if words.is_empty() { "a quote is not closed" } else { "expected a command of wardroom" };
            self.wrong(at, format!("{what}: \"wardroom secret create pin pin.txt\""));
            return None;
        };
        if let Err(error) = arguments::parser().try_get_matches_from(&words) {
            self.wrong(at, crate::operations::first_line(&error.to_string()));
            return None;
        }
        Some(Line { words: rest.to_vec(), outcome })
    }
}
