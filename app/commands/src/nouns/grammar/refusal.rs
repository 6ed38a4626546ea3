//! Finds a hint for a command line that clap has rejected.
//!
//! We drop clap's own tips, because it suggests whatever looks similar, even `--secret-rm` for `--secret`. We also
//! avoid repeating the user's arguments in an error, because any of them may be a secret value.

use std::error::Error;
use std::ffi::OsString;
use std::num::{IntErrorKind, ParseIntError};

use clap::Arg;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use wardroom_report::{Report, sanitize};
use wardroom_spec::did_you_mean;

use super::foreign_syntax::{FOREIGN_SYNTAX, SURPLUS_ARGUMENT, WITH_VALUE};
use super::suggest::{self, find_command, find_definition};
use super::table::COMMANDS;
use super::translate::{CommandParts, command_parts};
use crate::command::Command;

/// The options with which other tools name an object. In wardroom, the name is a positional argument.
const NAMING_OPTIONS: [&str; 7] = ["name", "id", "key", "secret-id", "secret-name", "service-name", "stack-name"];

/// Converts an error from clap into a report with a hint. Returns `None` if clap's own message is clear enough.
/// `arguments` is the command line as [`super::translate()`] has returned it.
pub fn with_next_step(error: &clap::Error, arguments: &[OsString]) -> Option<Report> {
    let parser = super::parser();
    let parts = command_parts(&parser, arguments)?;
    let definition = find_definition(&parser, &parts.path)?;
    let invalid_arg = error_context(error, ContextKind::InvalidArg);
    match error.kind() {
        ErrorKind::InvalidSubcommand if parts.path.is_empty() => {
            Some(suggest::unknown_command(&parser, &error_context(error, ContextKind::InvalidSubcommand)?))
        }
        ErrorKind::UnknownArgument => {
            let argument = invalid_arg?;
            if parts.positionals.contains(&argument) {
                Some(surplus_argument_error(definition, &parts, &argument))
            } else {
                Some(unknown_option_error(&parts.path, &argument))
            }
        }
        ErrorKind::InvalidValue if error_context(error, ContextKind::InvalidValue)?.is_empty() => {
            Some(parser_message(error).hint(format!("add a value{}", help_lines(definition, &invalid_arg?))))
        }
        ErrorKind::InvalidValue => swapped_kind_error(definition, &parts),
        ErrorKind::ArgumentConflict if WITH_VALUE.includes(&parts.path) && parts.positionals.len() > 1 => {
            let hint =
                "the command takes one secret, and a second argument is a file with its value; omit one of the two";
            Some(parser_message(error).hint(hint))
        }
        ErrorKind::ArgumentConflict => {
            let hint = format!("omit one of the two; the command is {}", usage(definition, &parts.path));
            Some(parser_message(error).hint(hint))
        }
        ErrorKind::ValueValidation => not_a_number_error(error, &invalid_arg?),
        ErrorKind::MissingRequiredArgument => {
            let missing = invalid_arg?;
            if let Some(report) = missing_name_error(&parts, &missing) {
                return Some(report);
            }
            let hint = format!("use {}{}", usage(definition, &parts.path), help_lines(definition, &missing));
            Some(parser_message(error).hint(hint))
        }
        _ => None,
    }
}

fn error_context(error: &clap::Error, kind: ContextKind) -> Option<String> {
    error.get(kind).map(ToString::to_string)
}

/// Returns the parser's own message as a report, on one line and without the usage text that follows it.
fn parser_message(error: &clap::Error) -> Report {
    let text = error.to_string();
    let first_paragraph = text.split("\n\n").next().unwrap_or_default().trim_start_matches("error: ");
    Report::usage(first_paragraph.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// Returns the help of each argument in `argument_list`, a comma-separated list from the parser's error. Each help text
/// starts a new line, so that the result can be appended to a hint.
fn help_lines(definition: &clap::Command, argument_list: &str) -> String {
    let mut lines = Vec::new();
    for argument in definition.get_arguments() {
        let spelling = match argument.get_long() {
            Some(long) => format!("--{long} <{}>", value_name(argument)),
            None => format!("<{}>", value_name(argument)),
        };
        if let Some(help) = argument.get_help()
            && argument_list.split(", ").any(|entry| entry.starts_with(&spelling))
        {
            lines.push(format!("\n      {spelling}: {help}"));
        }
    }
    lines.concat()
}

/// Removes the parser's suggestions from its error. Only a suggested value is kept, and only if [`did_you_mean`] also
/// considers it similar to what was typed.
pub fn without_wrong_tips(mut error: clap::Error) -> clap::Error {
    for kind in [ContextKind::Suggested, ContextKind::SuggestedArg, ContextKind::SuggestedSubcommand] {
        error.remove(kind);
    }
    if let Some(ContextValue::String(value)) = error.remove(ContextKind::SuggestedValue)
        && let Some(ContextValue::String(typed)) = error.get(ContextKind::InvalidValue)
        && !did_you_mean::suggest_commands(typed, [value.as_str()]).is_empty()
    {
        error.insert(ContextKind::SuggestedValue, ContextValue::String(value));
    }
    error
}

/// Returns the error for an unknown option. `path` holds the words before the option: a whole command such as
/// `secret rm`, just a noun, or nothing.
pub fn unknown_option_error(path: &str, argument: &str) -> Report {
    let option = argument.split('=').next().unwrap_or(argument);
    let report = Report::usage(format!("unexpected argument '{}' found", sanitize(option)));
    let parser = super::parser();
    if let Some(definition) = find_definition(&parser, path)
        && let Some(hint) = unknown_option_hint(&parser, definition, path, option)
    {
        return report.hint(hint);
    }
    report.hint(format!("{} lists the options", help_command(path)))
}

/// Guesses what the user meant by an unknown option, and returns a hint. `definition` is clap's definition of the
/// command `path`.
///
/// The option may be in the wrong place, stand for a positional argument, be mistyped, or belong to another command of
/// the same noun.
fn unknown_option_hint(parser: &clap::Command, definition: &clap::Command, path: &str, option: &str) -> Option<String> {
    if definition.has_subcommands() && !commands_with_option(parser, path, option).is_empty() {
        return Some(format!("put {option} after the command"));
    }
    if has_option(parser, option) {
        return Some(format!("put {option} before the command"));
    }

    let name = option.trim_start_matches('-');
    let (noun, _) = path.split_once(' ').unwrap_or_default();
    if stands_for_positional(definition, noun, name) {
        return Some(format!("pass it as an argument, without {option}: {}", usage(definition, path)));
    }
    if let Some(hint) = similar_options_hint(parser, definition, name) {
        return Some(hint);
    }

    // Look for the option in the noun's other commands. Prefer `update`, and never suggest a destructive command.
    if !option.starts_with("--") || noun.is_empty() {
        return None;
    }
    let mut siblings = commands_with_option(parser, &format!("{noun} "), option);
    siblings.retain(|command| !command.destroys);
    let update = siblings.iter().find(|command| command.verb == "update");
    let sibling = update.or(siblings.first())?;
    Some(format!(
        "{option} is an option of `wardroom {}`; {} lists those of this one",
        sibling.path(),
        help_command(path)
    ))
}

/// Whether the command `definition` has this option. `option` includes its dashes, as in `--name` or `-n`.
fn has_option(definition: &clap::Command, option: &str) -> bool {
    definition.get_arguments().any(|argument| match option.strip_prefix("--") {
        Some(long) => argument.get_long() == Some(long),
        None => argument.get_short().is_some_and(|short| option.trim_start_matches('-') == short.to_string()),
    })
}

/// Returns the commands whose path starts with `path_prefix` and that have this option.
fn commands_with_option(parser: &clap::Command, path_prefix: &str, option: &str) -> Vec<&'static Command> {
    COMMANDS
        .iter()
        .filter(|command| command.path().starts_with(path_prefix))
        .filter(|command| {
            find_definition(parser, &command.path()).is_some_and(|definition| has_option(definition, option))
        })
        .collect()
}

/// Whether an unknown option, such as `--name` or `--file`, means something that the command takes as a positional
/// argument. `option_name` has no dashes.
fn stands_for_positional(definition: &clap::Command, noun: &str, option_name: &str) -> bool {
    let names_object = NAMING_OPTIONS.contains(&option_name) || option_name == noun;
    definition.get_positionals().any(|positional| {
        let has_same_name = value_name(positional).split('|').any(|name| name.eq_ignore_ascii_case(option_name));
        has_same_name || (names_object && !takes_program(positional))
    })
}

/// Returns a hint that names the options which are spelled like `option_name`, or `None` if there are none.
fn similar_options_hint(parser: &clap::Command, definition: &clap::Command, option_name: &str) -> Option<String> {
    let global_options = parser.get_arguments().filter(|option| option.is_global_set());
    let visible_options = definition.get_arguments().chain(global_options).filter(|option| !option.is_hide_set());
    let long_names = visible_options.filter_map(Arg::get_long).chain(["help"]);
    match did_you_mean::suggest_commands(option_name, long_names).as_slice() {
        [] => None,
        [only] => Some(format!("a similar argument exists: --{only}")),
        several => Some(format!("similar arguments exist: --{}", several.join(", --"))),
    }
}

/// Whether a positional argument takes the command line of another program.
fn takes_program(argument: &Arg) -> bool {
    argument.is_trailing_var_arg_set() || argument.is_allow_hyphen_values_set() || argument.is_last_set()
}

/// Returns the error for a positional argument beyond those that the command accepts.
fn surplus_argument_error(definition: &clap::Command, parts: &CommandParts, argument: &str) -> Report {
    let path = &parts.path;
    let report = Report::usage(format!("too many arguments for `wardroom {path}`"));
    // The argument may be the value of an option, like the role in `operator add ada viewer`.
    if let Some(option) =
        definition.get_opts().find(|option| option.get_action().takes_values() && has_choice(option, argument))
        && let Some(long) = option.get_long()
    {
        return report.hint(format!("use --{long} {argument}"));
    }

    let mut rules = FOREIGN_SYNTAX.iter().filter(|rule| rule.typed == SURPLUS_ARGUMENT && rule.scope.includes(path));
    if let Some(hint) = rules.find_map(|rule| suggest::hint(path, rule.meaning)) {
        return report.hint(hint);
    }

    let has_positionals = definition.get_positionals().next().is_some();
    let has_filter = definition.get_opts().any(|option| option.get_long() == Some("filter"));
    if has_filter && !has_positionals {
        return report.hint(format!("to list only some, use `wardroom {path} --filter name=NAME`"));
    }
    report.hint(format!("use {}; {} lists the options", usage(definition, path), help_command(path)))
}

/// Returns an error if the user swapped the two arguments of a command of the form `NAME KIND`. For example, they typed
/// `source add vault prod` instead of `source add prod vault`.
fn swapped_kind_error(definition: &clap::Command, parts: &CommandParts) -> Option<Report> {
    let [first, second] = parts.positionals.as_slice() else { return None };
    let first_is_kind = definition.get_positionals().skip(1).any(|positional| has_choice(positional, first));
    let second_is_kind = definition.get_positionals().skip(1).any(|positional| has_choice(positional, second));
    if !first_is_kind || second_is_kind {
        return None;
    }
    let path = &parts.path;
    Some(Report::usage("the name comes before the kind").hint(format!("use `wardroom {path} NAME {first}`")))
}

/// Replaces the parser's "invalid digit found in string" with a clearer error, for input such as `--generate 32bytes`.
fn not_a_number_error(error: &clap::Error, argument: &str) -> Option<Report> {
    let cause = error.source()?.downcast_ref::<ParseIntError>()?;
    if *cause.kind() != IntErrorKind::InvalidDigit {
        return None;
    }
    let report = Report::usage(format!("invalid value for '{argument}': expected a whole number"));
    Some(report.hint("write only digits, without a unit or a sign"))
}

/// If the only missing argument is the name of an object, as in a bare `service logs`, returns an error that says how
/// to list the names. `missing` is clap's list of the missing arguments.
fn missing_name_error(parts: &CommandParts, missing: &str) -> Option<Report> {
    let (noun, _) = parts.path.split_once(' ')?;
    let list = find_command(&format!("{noun} ls"))?;
    // The placeholder for a name starts with the noun, as in `<SERVICE|TASK>`, except for a rotation's `<SECRET|ID>`.
    let is_object_name = missing.starts_with(&format!("<{}", noun.to_uppercase())) || noun == "rotation";
    // A comma separates several missing arguments, and `=` marks a pair such as a service and its replicas.
    let is_single_name = !missing.contains([',', '=']);
    if !is_object_name || !is_single_name {
        return None;
    }
    let report = Report::usage(format!("`wardroom {}` needs the argument {missing}", parts.path));
    Some(report.hint(format!("add a name; `wardroom {}` lists them", list.path())))
}

/// Whether `value` is one of the fixed values that the argument accepts.
fn has_choice(argument: &Arg, value: &str) -> bool {
    argument.get_possible_values().iter().any(|choice| choice.get_name() == value)
}

/// Returns the name of an argument's value as the help shows it, such as `FILE|-`.
fn value_name(argument: &Arg) -> String {
    match argument.get_value_names() {
        Some([name, ..]) => name.to_string(),
        _ => argument.get_id().as_str().to_uppercase(),
    }
}

/// Formats the command with its required options and its arguments, such as `wardroom secret create NAME FILE`.
fn usage(definition: &clap::Command, path: &str) -> String {
    let mut words = vec!["wardroom".to_owned(), path.to_owned()];
    for option in definition.get_opts().filter(|option| option.is_required_set()) {
        if let Some(long) = option.get_long() {
            words.push(format!("--{long} {}", placeholder(option)));
        }
    }
    for argument in definition.get_positionals() {
        if argument.is_last_set() {
            words.push("--".to_owned());
        }
        words.push(placeholder(argument));
    }
    format!("`{}`", words.join(" "))
}

/// Returns the placeholder for an argument in a suggested command line. If the help offers alternatives, such as
/// `FILE|-`, we pick one, because a shell would read the `|` as a pipe.
fn placeholder(argument: &Arg) -> String {
    let name = value_name(argument);
    name.split('|').find(|word| word.starts_with(char::is_uppercase)).unwrap_or(&name).to_owned()
}

fn help_command(path: &str) -> String {
    if path.is_empty() { "`wardroom --help`".to_owned() } else { format!("`wardroom {path} --help`") }
}
