//! Applies the table of habits to a command line before the parser sees it.
//!
//! The line is read from left to right as the parser reads it, so that option values and the arguments of the user's
//! own program stay unchanged. Errors quote only the table and the parser, because any argument may be a secret value.

use std::collections::VecDeque;
use std::ffi::OsString;

use clap::{Arg, ArgAction};
use wardroom_report::Report;

use super::foreign_syntax::{FOREIGN_SYNTAX, ForeignSyntax, Meaning, Place, VALUE_FROM_INPUT, WITH_VALUE};
use super::suggest::{self, NEXT_LINE, does_not_have, find_command, is_verb, missing_noun, noun_of, uses};
use crate::command::{Changes, Command, Review};

/// The values of `--dry-run=` that mean a dry run. With the others, kubectl makes the change.
const DRY_RUNS: [&str; 3] = ["true", "client", "server"];
const FORMATS: [&str; 3] = ["json", "jsonl", "table"];

/// Returns the arguments in wardroom's own spelling, or advice for a habit that has no equivalent. The arguments do not
/// include the name of the program. All other mistakes are left to the parser.
pub fn translate(parser: &clap::Command, arguments: &[OsString]) -> Result<Vec<OsString>, Report> {
    let line = Line::read_all(parser, arguments)?;
    if let Some(typed) = line.foreign {
        let verbs = Meaning::See(&["ls", "create", "rotate", "help"]);
        return Err(Report { hint: suggest::hint(&line.path, verbs), ..Report::usage(does_not_have("", typed)) });
    }
    match find_command(&line.path) {
        Some(command) => line.finish(command),
        // No command can take these options. They must not get lost, so the parser gets to refuse them.
        None if line.dry_run.is_some() || line.yes => Ok(arguments.to_vec()),
        None => Ok(line.translated.into_iter().chain(line.unread).collect()),
    }
}

/// Does the same as [`translate`] for a line that was typed in the console, where advice must fit on one line.
pub fn translate_typed(words: &[String]) -> Result<Vec<String>, Report> {
    let arguments: Vec<OsString> = words.iter().map(OsString::from).collect();
    let translated = translate(&super::parser(), &arguments)
        .map_err(|report| Report { hint: report.hint.map(|hint| hint.replace(NEXT_LINE, "; ")), ..report })?;
    Ok(translated.iter().map(|word| word.to_string_lossy().into_owned()).collect())
}

/// The command of a line and its arguments, up to the first word that the parser does not know.
pub(super) struct Shape {
    pub(super) path: String,
    pub(super) positionals: Vec<String>,
}

pub(super) fn shape(parser: &clap::Command, arguments: &[OsString]) -> Option<Shape> {
    let Line { path, positionals, .. } = Line::read_all(parser, arguments).ok()?;
    Some(Shape { path, positionals })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Flow {
    Continue,
    /// The remaining arguments belong to the user's program, or the parser will not get to them.
    Stop,
}

/// A command line that is being translated.
struct Line<'a> {
    root: &'a clap::Command,
    /// The noun or command that has been read so far, and its words.
    node: &'a clap::Command,
    path: String,
    unread: VecDeque<OsString>,
    translated: Vec<OsString>,
    /// The position in `translated` after the last word of the command.
    path_end: usize,
    positionals: Vec<String>,
    /// The ids of wardroom's own flags on the line.
    flags: Vec<&'a str>,
    /// These two options may come before the command, so they are added at the end.
    dry_run: Option<&'static str>,
    yes: bool,
    /// Whether the line has kubectl's order, as in `get secrets`.
    is_verb_first: bool,
    /// A word of another tool that is read as a noun, but only to find the command for the advice.
    foreign: Option<&'static str>,
}

impl<'a> Line<'a> {
    fn read_all(parser: &'a clap::Command, arguments: &[OsString]) -> Result<Self, Report> {
        let mut line = Line {
            root: parser,
            node: parser,
            path: String::new(),
            unread: arguments.iter().cloned().collect(),
            translated: Vec::new(),
            path_end: 0,
            positionals: Vec::new(),
            flags: Vec::new(),
            dry_run: None,
            yes: false,
            is_verb_first: false,
            foreign: None,
        };
        while let Some(argument) = line.unread.pop_front() {
            if line.read(argument)? == Flow::Stop {
                break;
            }
        }
        Ok(line)
    }

    fn read(&mut self, argument: OsString) -> Result<Flow, Report> {
        let word = argument.to_string_lossy().into_owned();
        if word == "--" {
            self.positionals.extend(self.unread.iter().map(|word| word.to_string_lossy().into_owned()));
            Ok(self.stop_at(argument))
        } else if word.starts_with('-') && word != "-" {
            self.read_option(&word, argument)
        } else if self.node.has_subcommands() {
            self.read_command(&word, argument)
        } else if self.node.get_positionals().any(|it| it.is_trailing_var_arg_set() || it.is_allow_hyphen_values_set())
        {
            Ok(self.stop_at(argument))
        } else {
            self.positionals.push(word);
            self.translated.push(argument);
            Ok(Flow::Continue)
        }
    }

    fn stop_at(&mut self, argument: OsString) -> Flow {
        self.translated.push(argument);
        Flow::Stop
    }

    /// Makes these words the next ones to be read.
    fn replace_with(&mut self, words: &str) -> Flow {
        for word in words.split_whitespace().rev() {
            self.unread.push_front(word.into());
        }
        Flow::Continue
    }

    fn next_word(&self) -> &str {
        self.unread.front().and_then(|word| word.to_str()).unwrap_or_default()
    }

    fn read_command(&mut self, word: &str, argument: OsString) -> Result<Flow, Report> {
        if let Some(node) = self.node.find_subcommand(word) {
            self.node = node;
            if !self.path.is_empty() {
                self.path.push(' ');
            }
            self.path.push_str(node.get_name());
            self.translated.push(argument);
            self.path_end = self.translated.len();
            if let (Some(typed), Some(command)) = (self.foreign, find_command(&self.path)) {
                return Err(Report::usage(does_not_have("", typed)).hint(uses(&[command])));
            }
            return Ok(Flow::Continue);
        }
        let next = self.next_word().to_owned();
        if self.path.is_empty() {
            if let Some(noun) = noun_of(word) {
                return Ok(self.replace_with(noun));
            }
            // In `logs backup`, the second word is the name of a service.
            if is_verb(word) && !starts_a_habit(word) && !self.is_verb_first && is_object(&next) {
                return Ok(self.swap(word, &next));
            }
        }
        let two_words = format!("{word} {next}");
        for habit in self.foreign_syntax() {
            let Some(typed) = habit.spellings().find(|typed| *typed == word || *typed == two_words) else { continue };
            if let Meaning::Like(noun) = habit.meaning {
                self.foreign.get_or_insert(typed);
                return Ok(self.replace_with(noun));
            }
            if let Meaning::Same(own) = habit.meaning {
                if own.split(' ').try_fold(self.node, |node, word| node.find_subcommand(word)).is_none() {
                    continue;
                }
                if typed == two_words {
                    self.unread.pop_front();
                }
                return Ok(self.replace_with(own));
            }
            if let Some(report) = self.advice(typed, habit.meaning) {
                return Err(report);
            }
        }
        if !self.path.is_empty() {
            return Err(suggest::unknown_verb(self.node, &self.path, word, &next));
        }
        if is_verb(word) {
            return Err(missing_noun(word));
        }
        Ok(self.stop_at(argument))
    }

    /// Puts the noun before the verb.
    fn swap(&mut self, verb: &str, noun: &str) -> Flow {
        self.is_verb_first = true;
        self.unread.pop_front();
        let has_name = !self.next_word().is_empty() && !self.next_word().starts_with('-');
        // Without a name, kubectl's `get` lists the objects.
        let verb = if verb == "get" && !has_name { "ls" } else { verb };
        self.replace_with(&format!("{noun} {verb}"))
    }

    fn read_option(&mut self, word: &str, argument: OsString) -> Result<Flow, Report> {
        let (name, value) = match word.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (word, None),
        };
        if let Some(long) = name.strip_prefix("--") {
            let has_name =
                |it: &Arg| it.get_long() == Some(long) || it.get_all_aliases().is_some_and(|all| all.contains(&long));
            if let Some(option) = self.own_option(has_name) {
                return Ok(self.keep(option, argument, value.is_some()));
            }
        } else if name.len() <= 2 || self.option_habit(name).is_none() {
            // The parser would read `-name` as `-n ame`.
            if name.len() > 3 && self.own_option(|it| it.get_long() == Some(&name[1..])).is_some() {
                return Err(Report::usage(does_not_have(&self.path, name)).hint(format!("use -{name}")));
            }
            return self.read_short_options(word, argument);
        }
        // Vault's long options have one dash. The parser would read `-format=json` as `-f ormat=json`.
        match self.option_habit(name) {
            Some((typed, meaning)) => self.apply(typed, meaning, value, argument),
            None if self.takes_secret_value() && (name.starts_with("---") || name.contains(char::is_whitespace)) => {
                Err(value_as_argument())
            }
            None => Ok(self.stop_at(argument)),
        }
    }

    /// Reads `-q`, `-dq` or `-ojson`.
    fn read_short_options(&mut self, word: &str, argument: OsString) -> Result<Flow, Report> {
        for (at, letter) in word.char_indices().skip(1) {
            let after = &word[at + letter.len_utf8()..];
            if let Some(option) = self.own_option(|it| it.get_short() == Some(letter)) {
                if after.is_empty() || after.starts_with('=') || needs_value(option) {
                    return Ok(self.keep(option, argument, !after.is_empty()));
                }
                self.flags.push(option.get_id().as_str());
                continue;
            }
            let Some((typed, meaning)) = self.option_habit(&format!("-{letter}")) else { break };
            if at > 1 {
                self.translated.push(word[..at].into());
            }
            let remainder = OsString::from(format!("-{}", &word[at..]));
            if after.is_empty() {
                return self.apply(typed, meaning, None, remainder);
            }
            if matches!(meaning, Meaning::Yes) && after.starts_with(char::is_alphabetic) {
                self.unread.push_front(format!("-{after}").into());
                return self.apply(typed, meaning, None, remainder);
            }
            return self.apply(typed, meaning, Some(after.strip_prefix('=').unwrap_or(after)), remainder);
        }
        Ok(self.stop_at(argument))
    }

    fn own_option(&self, is_wanted: impl Fn(&Arg) -> bool) -> Option<&'a Arg> {
        let global = self.root.get_arguments().filter(|option| option.is_global_set());
        self.node.get_arguments().chain(global).find(|option| is_wanted(option))
    }

    /// Copies one of wardroom's own options with its value.
    fn keep(&mut self, option: &'a Arg, argument: OsString, includes_value: bool) -> Flow {
        self.translated.push(argument);
        if !needs_value(option) {
            self.flags.push(option.get_id().as_str());
        } else if !includes_value {
            self.translated.extend(self.unread.pop_front());
        }
        Flow::Continue
    }

    fn foreign_syntax(&self) -> Vec<&'static ForeignSyntax> {
        FOREIGN_SYNTAX.iter().filter(|habit| habit.place.includes(&self.path)).collect()
    }

    fn option_habit(&self, name: &str) -> Option<(&'static str, Meaning)> {
        self.foreign_syntax()
            .iter()
            .find_map(|habit| Some((habit.spellings().find(|typed| *typed == name)?, habit.meaning)))
    }

    /// Applies the habit of an option. `value` is the value that was attached to the option.
    fn apply(
        &mut self,
        typed: &'static str,
        meaning: Meaning,
        value: Option<&str>,
        argument: OsString,
    ) -> Result<Flow, Report> {
        match (meaning, value) {
            (Meaning::Same(own), None) => self.unread.push_front(own.into()),
            (Meaning::Same(own), Some(value)) => self.unread.push_front(format!("{own}={value}").into()),
            (Meaning::Json, None) => self.translated.push("--format=json".into()),
            (Meaning::Format, _) => {
                let format = value.unwrap_or(self.next_word()).to_owned();
                if !FORMATS.contains(&format.as_str()) {
                    return Err(Report::usage(format!("{typed} accepts only json, jsonl or table")).hint(
                        "to select fields, use a template such as --format '{{.Name}}'; to write a file, redirect the \
                         output",
                    ));
                }
                if value.is_none() {
                    self.unread.pop_front();
                }
                self.translated.push(format!("--format={format}").into());
            }
            (Meaning::Plan, Some(value)) if !DRY_RUNS.contains(&value) => {
                return Err(Report::usage(format!("{typed} does not accept this value; nothing was changed"))
                    .hint("use --plan to preview the change, or omit the option to make the change"));
            }
            (Meaning::Plan, _) => self.dry_run = Some(typed),
            (Meaning::Yes, None) => self.yes = true,
            _ => {
                return match self.advice(typed, meaning) {
                    Some(report) => Err(report),
                    None => Ok(self.stop_at(argument)),
                };
            }
        }
        Ok(Flow::Continue)
    }

    /// The error for a habit that does not work. `None` if the row has no advice for this noun.
    fn advice(&self, typed: &str, meaning: Meaning) -> Option<Report> {
        let mut problem = does_not_have(&self.path, typed);
        if let Meaning::Because(reason, _) = meaning {
            problem = format!("{problem}, because {reason}");
        }
        Some(Report::usage(problem).hint(suggest::hint(&self.path, meaning)?))
    }

    fn takes_secret_value(&self) -> bool {
        WITH_VALUE.includes(&self.path)
    }

    fn finish(mut self, command: &Command) -> Result<Vec<OsString>, Report> {
        // `create secret generic db` must not create a secret with the name generic.
        if self.is_verb_first && !only_reads(command) {
            return Err(Report::usage("the noun must come before the verb; nothing was changed").hint(uses(&[command])));
        }
        // The parser would print the surplus argument.
        if self.takes_secret_value() && self.positionals.len() > positionals_max(self.node) {
            return Err(value_as_argument());
        }
        if let Some(typed) = self.dry_run {
            if command.review == Review::None {
                return Err(no_dry_run(command, typed));
            }
            self.add_flag("plan");
        }
        if self.yes && command.review == Review::PlanAndPrompt {
            self.add_flag("yes");
        }
        Ok(self.translated.into_iter().chain(self.unread).collect())
    }

    fn add_flag(&mut self, name: &str) {
        if !self.flags.contains(&name) {
            self.translated.insert(self.path_end, format!("--{name}").into());
        }
    }
}

/// Whether the next argument is the value of this option, unless a value is attached.
fn needs_value(option: &Arg) -> bool {
    option.get_action().takes_values() && !option.is_require_equals_set()
}

fn positionals_max(node: &clap::Command) -> usize {
    let has_list = node.get_positionals().any(|it| matches!(it.get_action(), ArgAction::Append));
    if has_list { usize::MAX } else { node.get_positionals().count() }
}

/// Whether the word can follow a verb in kubectl's order: a noun of wardroom, or one of the table such as `pods`.
fn is_object(word: &str) -> bool {
    noun_of(word).is_some() || (!word.starts_with('-') && !is_verb(word) && starts_a_habit(word))
}

fn starts_a_habit(word: &str) -> bool {
    FOREIGN_SYNTAX
        .iter()
        .any(|habit| matches!(habit.place, Place::Start) && habit.spellings().any(|typed| typed == word))
}

fn only_reads(command: &Command) -> bool {
    // These change the contexts of this user, although they do not change the cluster.
    let changes_contexts = command.noun == "context" && command.verb != "ls";
    command.changes == Changes::Never && command.review == Review::None && !changes_contexts
}

fn value_as_argument() -> Report {
    Report::usage("unexpected argument (not shown, because it may be a secret value)").hint(VALUE_FROM_INPUT)
}

fn no_dry_run(command: &Command, typed: &str) -> Report {
    let path = command.path();
    let report = Report::usage(format!("`wardroom {path}` has no dry run; nothing was done"));
    if command.verb == "ls" || command.verb == "inspect" {
        return report.hint(format!("omit {typed}; this command changes nothing"));
    }
    report.hint(format!("`wardroom {path} --help` describes what the command does; to run it, omit {typed}"))
}
