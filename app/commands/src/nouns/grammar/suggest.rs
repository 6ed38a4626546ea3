//! Finds the commands that the user may have meant by an unknown word, and builds the errors that suggest them.

use wardroom_report::{Report, sanitize};
use wardroom_spec::did_you_mean;

use super::foreign_syntax::{FOREIGN_SYNTAX, ForeignSyntax, Meaning, Scope};
use super::table::{COMMANDS, NOUNS};
use crate::command::Command;

/// Starts a further line of a hint. The indentation aligns it with the hint's first line, which follows `Next: `.
pub(super) const NEXT_LINE: &str = "\n      ";
/// The maximum number of commands that we suggest when the user types a verb without a noun.
const EXAMPLES_MAX: usize = 3;

/// Returns the command with this path, such as `secret rm` or `status`.
pub(super) fn find_command(path: &str) -> Option<&'static Command> {
    let (noun, verb) = path.split_once(' ').unwrap_or(("", path));
    COMMANDS.iter().find(|command| command.noun == noun && command.verb == verb)
}

/// Returns clap's definition of the subcommand at `path`, such as `secret` or `secret rm`.
pub(super) fn find_definition<'a>(parser: &'a clap::Command, path: &str) -> Option<&'a clap::Command> {
    path.split_whitespace().try_fold(parser, |definition, word| definition.find_subcommand(word))
}

/// Returns the noun that `word` names in the singular or plural. For example, `secrets` gives `secret`.
pub(super) fn singular_noun(word: &str) -> Option<&'static str> {
    let singular = word.strip_suffix('s').unwrap_or(word);
    NOUNS.iter().map(|help| help.noun).find(|noun| *noun == singular)
}

/// Whether the word is one of wardroom's verbs, or a verb from another tool that we recognize after every noun, such as
/// `delete`.
pub(super) fn is_verb(word: &str) -> bool {
    let is_foreign_verb =
        FOREIGN_SYNTAX.iter().any(|rule| matches!(rule.scope, Scope::AnyNoun) && rule.has_spelling(word));
    is_foreign_verb || !commands_with_verb(word).is_empty()
}

/// Returns a few commands that have this verb. A verb from another tool counts as its wardroom equivalent, so `delete`
/// finds the `rm` commands. Commands for secrets and services come first.
pub fn commands_with_verb(verb: &str) -> Vec<&'static Command> {
    if verb.is_empty() {
        return Vec::new();
    }
    let mut verbs = vec![verb];
    for rule in FOREIGN_SYNTAX.iter().filter(|rule| rule.has_spelling(verb)) {
        if let (Scope::AnyNoun, Meaning::AliasOf(native_verb)) = (rule.scope, rule.meaning) {
            verbs.push(native_verb);
        }
    }

    let mut commands: Vec<&Command> =
        commands_with_noun().filter(|command| verbs.contains(&command.verb) || command.alias == verb).collect();
    commands.sort_by_key(|command| match command.noun {
        "secret" => 0,
        "service" => 1,
        _ => 2,
    });
    commands.truncate(EXAMPLES_MAX);
    commands
}

fn commands_with_noun() -> impl Iterator<Item = &'static Command> + Clone {
    COMMANDS.iter().filter(|command| !command.noun.is_empty())
}

/// Builds a hint with one line for each command, derived from the command's help text. For example,
/// "use `wardroom secret ls` to list secrets".
pub(super) fn commands_hint(commands: &[&Command]) -> String {
    let mut lines = Vec::new();
    for command in commands {
        let (verb, object) = command.help.split_once(' ').unwrap_or((command.help, ""));
        lines.push(format!("use `wardroom {}` to {} {object}", command.path(), verb.to_lowercase()));
    }
    lines.join(NEXT_LINE)
}

/// Returns the hint for another tool's command or option that the user typed after the words in `path`. Returns `None`
/// if `meaning` has no hint, or if none of the commands that it suggests exists.
pub(super) fn hint(path: &str, meaning: Meaning) -> Option<String> {
    match meaning {
        Meaning::Refuse(hint) | Meaning::RefuseBecause(_, hint) => Some(hint.to_owned()),
        Meaning::Suggest(targets) => {
            let commands: Vec<&Command> = targets.iter().filter_map(|target| resolve_target(path, target)).collect();
            (!commands.is_empty()).then(|| commands_hint(&commands))
        }
        Meaning::AliasOf(_)
        | Meaning::ForeignNoun(_)
        | Meaning::JsonFlag
        | Meaning::FormatOption
        | Meaning::PlanFlag
        | Meaning::YesFlag => None,
    }
}

/// Finds a command that a [`Meaning::Suggest`] rule suggests. `target` is first tried as a verb of the noun `path`, and
/// then as a whole command.
fn resolve_target(path: &str, target: &str) -> Option<&'static Command> {
    match find_command(&format!("{path} {target}")) {
        Some(command) => Some(command),
        None => find_command(target),
    }
}

/// Returns the message that the option or command `typed` does not exist after `path`.
pub(super) fn not_found_message(path: &str, typed: &str) -> String {
    let kind = if typed.starts_with('-') { "option" } else { "command" };
    match path {
        "" => format!("there is no {kind} `{typed}`"),
        path => format!("`wardroom {path}` has no {kind} `{typed}`"),
    }
}

/// Returns the error for a verb that was typed without a noun.
pub(super) fn missing_noun(verb: &str) -> Report {
    let commands = commands_with_verb(verb);
    let report = Report::usage(format!("`{verb}` needs a noun before it"));
    if commands.is_empty() {
        report.hint("`wardroom --help` lists the nouns")
    } else {
        report.hint(commands_hint(&commands))
    }
}

/// Returns the error for a first argument that we don't recognize at all, not even as a command of another tool.
pub(super) fn unknown_command(parser: &clap::Command, word: &str) -> Report {
    Report::usage(not_found_message("", &sanitize(word))).hint(unknown_command_hint(parser, word))
}

/// Guesses what the user meant by an unknown first word, and returns a hint. Without a good guess, the hint points to
/// the help.
fn unknown_command_hint(parser: &clap::Command, word: &str) -> String {
    // The word may be a noun and a verb joined together, as in `secret-create` or `create_secret`.
    if word.contains(['-', '_', ':', '.']) {
        let paths: Vec<String> = commands_with_noun().map(Command::path).collect();
        if let Some(path) = did_you_mean::suggest_commands(word, paths.iter().map(String::as_str)).first() {
            return format!("did you mean `wardroom {path}`?");
        }
    }

    // Try a close typo of a verb, unless the word is also close to a top-level command. Then try top-level commands,
    // and finally verbs that are less similar.
    let verbs = commands_with_noun().map(|command| command.verb);
    let top_level_names = parser.get_subcommands().map(clap::Command::get_name);
    if let Some(verb) = did_you_mean::correct_typo(word, verbs.clone())
        && did_you_mean::correct_typo(word, top_level_names).is_none()
    {
        return commands_hint(&commands_with_verb(verb));
    }
    if let Some(hint) = typo_hint(parser, "", word) {
        return hint;
    }
    match did_you_mean::suggest_commands(word, verbs).first() {
        Some(verb) => commands_hint(&commands_with_verb(verb)),
        None => "`wardroom --help` lists the commands, and `wardroom help start` shows the first steps".to_owned(),
    }
}

/// Returns the error for a `word` that follows a noun but is not one of its verbs. `next_word` is the word after it.
pub(super) fn unknown_verb(definition: &clap::Command, noun: &str, word: &str, next_word: &str) -> Report {
    let verbs: Vec<&str> = definition.get_subcommands().map(clap::Command::get_name).collect();
    let verbs_hint = format!("use one of these commands: {}", verbs.join(", "));

    let top_level_command = find_command(word);
    if is_verb(word) || top_level_command.is_some() {
        let mut alternatives = commands_with_verb(word);
        if let Some(command) = top_level_command {
            alternatives.insert(0, command);
        }
        // Never suggest a destructive command of another noun, because it would destroy a different object.
        let hint = match alternatives.into_iter().find(|command| !command.destroys) {
            Some(alternative) => format!("{verbs_hint}{NEXT_LINE}or {}", commands_hint(&[alternative])),
            None => verbs_hint,
        };
        return Report::usage(not_found_message(noun, word)).hint(hint);
    }

    let hint = if let Some(hint) = typo_hint(definition, noun, word) {
        hint
    } else if let Some(verb) = definition.find_subcommand(next_word) {
        format!("put the name after the command `wardroom {noun} {}`", verb.get_name())
    } else {
        verbs_hint
    };
    Report::usage(format!("`wardroom {noun}` has no such command")).hint(hint)
}

/// Returns a hint if `word` looks like a typo of a command that may follow `path`. That includes the commands of other
/// tools that we recognize.
fn typo_hint(definition: &clap::Command, path: &str, word: &str) -> Option<String> {
    let mut names = Vec::new();
    for subcommand in definition.get_subcommands() {
        names.push(subcommand.get_name());
        names.extend(subcommand.get_all_aliases());
    }
    let mut similar_names = did_you_mean::suggest_commands(word, names);
    // The word may also be the mistyped plural of a noun.
    if similar_names.is_empty() && path.is_empty() {
        let nouns = NOUNS.iter().map(|help| help.noun);
        similar_names = did_you_mean::suggest_commands(word.strip_suffix('s').unwrap_or(word), nouns);
    }
    if similar_names.is_empty() {
        foreign_typo_hint(definition, path, word)
    } else {
        Some(did_you_mean_hint(path, &similar_names))
    }
}

/// If `word` looks like a typo of another tool's command, returns the hint that the correctly spelled command would
/// get.
fn foreign_typo_hint(definition: &clap::Command, path: &str, word: &str) -> Option<String> {
    let rules = FOREIGN_SYNTAX.iter().filter(|rule| rule.scope.includes(path));
    // Unlike options and placeholders, commands start with a lowercase letter.
    let commands = rules.clone().flat_map(ForeignSyntax::spellings).filter(|text| text.starts_with(char::is_lowercase));
    let foreign_command = did_you_mean::correct_typo(word, commands)?;
    rules.filter(|rule| rule.has_spelling(foreign_command)).find_map(|rule| match rule.meaning {
        Meaning::AliasOf(native) if definition.find_subcommand(native).is_some() => {
            Some(did_you_mean_hint(path, &[native]))
        }
        meaning => hint(path, meaning),
    })
}

fn did_you_mean_hint(path: &str, names: &[&str]) -> String {
    let separator = if path.is_empty() { "" } else { " " };
    let lines: Vec<String> = names.iter().map(|name| format!("`wardroom {path}{separator}{name}`")).collect();
    format!("did you mean {}?", lines.join(" or "))
}
