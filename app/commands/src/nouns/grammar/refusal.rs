//! Finds the next step for a command line that the parser refuses.
//!
//! The parser's own tips are dropped, because it suggests whatever looks similar, even `--secret-rm` for `--secret`.
//! Arguments are not repeated, because any of them may be a secret value.

use std::error::Error;
use std::ffi::OsString;
use std::num::{IntErrorKind, ParseIntError};

use clap::Arg;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use wardroom_report::{Report, sanitize};
use wardroom_spec::did_you_mean;

use super::foreign_syntax::{ANOTHER_ARGUMENT, FOREIGN_SYNTAX};
use super::suggest::{self, find_command};
use super::table::COMMANDS;
use super::translate::{Shape, shape};

/// Options of other tools for what is an argument here.
const NAMING_OPTIONS: [&str; 7] = ["name", "id", "key", "secret-id", "secret-name", "service-name", "stack-name"];

/// The error with its next step. `None` if the parser's message says enough. `arguments` are the translated ones.
pub fn with_next_step(error: &clap::Error, arguments: &[OsString]) -> Option<Report> {
    let parser = super::parser();
    let shape = shape(&parser, arguments)?;
    let node = find_node(&parser, &shape.path)?;
    let context = |kind| error.get(kind).map(ToString::to_string);
    match error.kind() {
        ErrorKind::InvalidSubcommand if shape.path.is_empty() => {
            Some(suggest::unknown_command(&parser, &context(ContextKind::InvalidSubcommand)?))
        }
        ErrorKind::UnknownArgument => {
            let word = context(ContextKind::InvalidArg)?;
            if shape.positionals.contains(&word) {
                Some(surplus_argument(node, &shape, &word))
            } else {
                Some(unknown_option(&shape.path, &word))
            }
        }
        ErrorKind::InvalidValue if context(ContextKind::InvalidValue)?.is_empty() => {
            let option = context(ContextKind::InvalidArg)?;
            Some(statement(error).hint(format!("add a value{}", purpose(node, &option))))
        }
        ErrorKind::InvalidValue => swapped_choice(node, &shape),
        ErrorKind::ArgumentConflict => {
            Some(statement(error).hint(format!("omit one of the two; the command is {}", usage(node, &shape.path))))
        }
        ErrorKind::ValueValidation => not_a_number(error, &context(ContextKind::InvalidArg)?),
        ErrorKind::MissingRequiredArgument => {
            let missing = context(ContextKind::InvalidArg)?;
            let hint = format!("use {}{}", usage(node, &shape.path), purpose(node, &missing));
            missing_name(&shape, &missing).or_else(|| Some(statement(error).hint(hint)))
        }
        _ => None,
    }
}

/// What the parser says, on one line and without its usage.
fn statement(error: &clap::Error) -> Report {
    let text = error.to_string();
    let first_paragraph = text.split("\n\n").next().unwrap_or_default().trim_start_matches("error: ");
    Report::usage(first_paragraph.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// The help of each argument that the parser names in `text`, as further lines of a hint.
fn purpose(node: &clap::Command, text: &str) -> String {
    let mut lines = Vec::new();
    for argument in node.get_arguments() {
        let spelling = match argument.get_long() {
            Some(long) => format!("--{long} <{}>", value_name(argument)),
            None => format!("<{}>", value_name(argument)),
        };
        if let Some(help) = argument.get_help()
            && text.split(", ").any(|named| named.starts_with(&spelling))
        {
            lines.push(format!("\n      {spelling}: {help}"));
        }
    }
    lines.concat()
}

/// Keeps only the tip for a mistyped value, if the rule for suggestions allows it.
pub fn without_wrong_tips(mut error: clap::Error) -> clap::Error {
    for kind in [ContextKind::Suggested, ContextKind::SuggestedArg, ContextKind::SuggestedSubcommand] {
        error.remove(kind);
    }
    if let Some(ContextValue::String(value)) = error.remove(ContextKind::SuggestedValue)
        && let Some(ContextValue::String(typed)) = error.get(ContextKind::InvalidValue)
        && !did_you_mean::commands(typed, [value.as_str()]).is_empty()
    {
        error.insert(ContextKind::SuggestedValue, ContextValue::String(value));
    }
    error
}

/// The error for an option that the command, the noun or the program does not have.
pub fn unknown_option(path: &str, word: &str) -> Report {
    let option = word.split('=').next().unwrap_or(word);
    let report = Report::usage(format!("unexpected argument '{}' found", sanitize(option)));
    let parser = super::parser();
    let hint = find_node(&parser, path).and_then(|node| meant_option(&parser, node, path, option));
    report.hint(hint.unwrap_or_else(|| format!("{} lists the options", help_of(path))))
}

fn meant_option(parser: &clap::Command, node: &clap::Command, path: &str, option: &str) -> Option<String> {
    let name = option.trim_start_matches('-');
    let is_option = |it: &Arg| match option.strip_prefix("--") {
        Some(long) => it.get_long() == Some(long),
        None => it.get_short().is_some_and(|short| name == short.to_string()),
    };
    let with_option = |prefix: &str| {
        let commands = COMMANDS.iter().filter(|command| command.path().starts_with(prefix));
        let has_it = |node: &clap::Command| node.get_arguments().any(is_option);
        commands.filter(|command| find_node(parser, &command.path()).is_some_and(has_it)).collect::<Vec<_>>()
    };
    if node.has_subcommands() && !with_option(path).is_empty() {
        return Some(format!("put {option} after the command"));
    }
    if parser.get_arguments().any(is_option) {
        return Some(format!("put {option} before the command"));
    }
    let is_argument = |it: &Arg| value_name(it).split('|').any(|value| value.eq_ignore_ascii_case(name));
    let (noun, _) = path.split_once(' ').unwrap_or_default();
    let names_object = NAMING_OPTIONS.contains(&name) || name == noun;
    if node.get_positionals().any(|it| is_argument(it) || (names_object && !takes_program(it))) {
        return Some(format!("pass it as an argument, without {option}: {}", usage(node, path)));
    }
    let global = parser.get_arguments().filter(|it| it.is_global_set());
    let longs = node.get_arguments().chain(global).filter(|it| !it.is_hide_set()).filter_map(Arg::get_long);
    match did_you_mean::commands(name, longs.chain(["help"])).as_slice() {
        [] => {}
        [only] => return Some(format!("a similar argument exists: --{only}")),
        several => return Some(format!("similar arguments exist: --{}", several.join(", --"))),
    }
    if !option.starts_with("--") || noun.is_empty() {
        return None;
    }
    let mut siblings = with_option(&format!("{noun} "));
    siblings.retain(|command| !command.destroys);
    let sibling = siblings.iter().find(|command| command.verb == "update").or(siblings.first())?;
    Some(format!("{option} is an option of `wardroom {}`; {} lists those of this one", sibling.path(), help_of(path)))
}

fn takes_program(argument: &Arg) -> bool {
    argument.is_trailing_var_arg_set() || argument.is_allow_hyphen_values_set() || argument.is_last_set()
}

fn surplus_argument(node: &clap::Command, shape: &Shape, word: &str) -> Report {
    let path = &shape.path;
    let report = Report::usage(format!("too many arguments for `wardroom {path}`"));
    // As in `operator add ada viewer`.
    let accepts = |it: &&Arg| it.get_action().takes_values() && choices(it).any(|choice| choice == word);
    if let Some(long) = node.get_opts().find(accepts).and_then(Arg::get_long) {
        return report.hint(format!("use --{long} {word}"));
    }
    let mut rows = FOREIGN_SYNTAX.iter().filter(|habit| habit.typed == ANOTHER_ARGUMENT && habit.place.includes(path));
    if let Some(hint) = rows.find_map(|habit| suggest::hint(path, habit.meaning)) {
        return report.hint(hint);
    }
    if node.get_positionals().next().is_none() && node.get_opts().any(|it| it.get_long() == Some("filter")) {
        return report.hint(format!("to list only some, use `wardroom {path} --filter name=NAME`"));
    }
    report.hint(format!("use {}; {} lists the options", usage(node, path), help_of(path)))
}

/// For `source add vault NAME`: the name is one of the words that the second argument accepts.
fn swapped_choice(node: &clap::Command, shape: &Shape) -> Option<Report> {
    let [first, second] = shape.positionals.as_slice() else { return None };
    let is_choice = |word: &String| node.get_positionals().skip(1).flat_map(choices).any(|choice| choice == *word);
    if !is_choice(first) || is_choice(second) {
        return None;
    }
    let path = &shape.path;
    Some(Report::usage("the name comes before the kind").hint(format!("use `wardroom {path} NAME {first}`")))
}

/// For `--generate 32bytes`, of which the parser says "invalid digit found in string".
fn not_a_number(error: &clap::Error, argument: &str) -> Option<Report> {
    let cause = error.source()?.downcast_ref::<ParseIntError>()?;
    if *cause.kind() != IntErrorKind::InvalidDigit {
        return None;
    }
    let report = Report::usage(format!("invalid value for '{argument}': expected a whole number"));
    Some(report.hint("write only digits, without a unit or a sign"))
}

/// For `service logs`: the parser names the argument, but not where to find its value.
fn missing_name(shape: &Shape, missing: &str) -> Option<Report> {
    let (noun, _) = shape.path.split_once(' ')?;
    let list = find_command(&format!("{noun} ls"))?;
    let is_only_name = (missing.starts_with(&format!("<{}", noun.to_uppercase())) || noun == "rotation")
        && !missing.contains([',', '=']);
    if !is_only_name {
        return None;
    }
    let report = Report::usage(format!("`wardroom {}` needs the argument {missing}", shape.path));
    Some(report.hint(format!("add a name; `wardroom {}` lists them", list.path())))
}

fn choices(argument: &Arg) -> impl Iterator<Item = String> + use<> {
    argument.get_possible_values().into_iter().map(|value| value.get_name().to_owned())
}

fn value_name(argument: &Arg) -> String {
    match argument.get_value_names() {
        Some([name, ..]) => name.to_string(),
        _ => argument.get_id().as_str().to_uppercase(),
    }
}

/// The command with its required options and its arguments, such as `wardroom secret create NAME FILE`.
fn usage(node: &clap::Command, path: &str) -> String {
    let mut words = vec!["wardroom".to_owned(), path.to_owned()];
    for option in node.get_opts().filter(|it| it.is_required_set()) {
        words.extend(option.get_long().map(|long| format!("--{long} {}", placeholder(option))));
    }
    for argument in node.get_positionals() {
        words.extend(argument.is_last_set().then(|| "--".to_owned()));
        words.push(placeholder(argument));
    }
    format!("`{}`", words.join(" "))
}

/// One word, because a shell takes the bar between alternatives for a pipe.
fn placeholder(argument: &Arg) -> String {
    let name = value_name(argument);
    name.split('|').find(|word| word.starts_with(char::is_uppercase)).unwrap_or(&name).to_owned()
}

fn help_of(path: &str) -> String {
    if path.is_empty() { "`wardroom --help`".to_owned() } else { format!("`wardroom {path} --help`") }
}

fn find_node<'a>(parser: &'a clap::Command, path: &str) -> Option<&'a clap::Command> {
    path.split_whitespace().try_fold(parser, |node, word| node.find_subcommand(word))
}
