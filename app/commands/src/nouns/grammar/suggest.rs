//! Finds the commands that an unknown word may mean, and words the advice.

use wardroom_report::{Report, sanitize};
use wardroom_spec::did_you_mean;

use super::foreign_syntax::{FOREIGN_SYNTAX, ForeignSyntax, Meaning, Place};
use super::table::{COMMANDS, NOUNS};
use crate::command::Command;

/// Starts another line of advice, aligned with the first line, which follows "Next: ".
pub(super) const NEXT_LINE: &str = "\n      ";
/// How many commands are suggested for a verb without a noun.
const EXAMPLES_MAX: usize = 3;

pub(super) fn find_command(path: &str) -> Option<&'static Command> {
    let (noun, verb) = path.split_once(' ').unwrap_or(("", path));
    COMMANDS.iter().find(|command| command.noun == noun && command.verb == verb)
}

/// The noun, for its singular or plural.
pub(super) fn noun_of(word: &str) -> Option<&'static str> {
    let singular = word.strip_suffix('s').unwrap_or(word);
    NOUNS.iter().map(|help| help.noun).find(|noun| *noun == singular)
}

/// Whether the word is a verb of any noun, or a habit of every noun.
pub(super) fn is_verb(word: &str) -> bool {
    let is_listed =
        |habit: &ForeignSyntax| matches!(habit.place, Place::AnyNoun) && habit.spellings().any(|it| it == word);
    !word.is_empty() && (!with_verb(word).is_empty() || FOREIGN_SYNTAX.iter().any(is_listed))
}

/// The commands with this verb, or with the one that it stands for. Those of secrets and services come first.
pub fn with_verb(verb: &str) -> Vec<&'static Command> {
    let mut verbs = vec![verb];
    for habit in FOREIGN_SYNTAX.iter().filter(|habit| habit.spellings().any(|typed| typed == verb)) {
        if let (Place::AnyNoun, Meaning::Same(own)) = (habit.place, habit.meaning) {
            verbs.push(own);
        }
    }
    let has_verb = |it: &&Command| !it.noun.is_empty() && (verbs.contains(&it.verb) || it.alias == verb);
    let mut commands: Vec<&Command> = COMMANDS.iter().filter(|_| !verb.is_empty()).filter(has_verb).collect();
    commands.sort_by_key(|command| (command.noun != "secret", command.noun != "service"));
    commands.truncate(EXAMPLES_MAX);
    commands
}

/// Advice such as "use `wardroom secret ls` to list secrets", from the help of the commands.
pub(super) fn uses(commands: &[&Command]) -> String {
    let mut uses = Vec::new();
    for command in commands {
        let (verb, object) = command.help.split_once(' ').unwrap_or((command.help, ""));
        uses.push(format!("use `wardroom {}` to {} {object}", command.path(), verb.to_lowercase()));
    }
    uses.join(NEXT_LINE)
}

/// The next step of a habit that does not work after `path`. `None` if the row has no advice there.
pub(super) fn hint(path: &str, meaning: Meaning) -> Option<String> {
    match meaning {
        Meaning::Advice(next) | Meaning::Because(_, next) => Some(next.to_owned()),
        Meaning::See(targets) => {
            let find = |target: &&str| find_command(&format!("{path} {target}")).or_else(|| find_command(target));
            let commands: Vec<&Command> = targets.iter().filter_map(find).collect();
            if commands.is_empty() { None } else { Some(uses(&commands)) }
        }
        Meaning::Same(_) | Meaning::Like(_) | Meaning::Json | Meaning::Format | Meaning::Plan | Meaning::Yes => None,
    }
}

pub(super) fn does_not_have(path: &str, typed: &str) -> String {
    let kind = if typed.starts_with('-') { "option" } else { "command" };
    match path {
        "" => format!("there is no {kind} `{typed}`"),
        path => format!("`wardroom {path}` has no {kind} `{typed}`"),
    }
}

pub(super) fn missing_noun(verb: &str) -> Report {
    let commands = with_verb(verb);
    let report = Report::usage(format!("`{verb}` needs a noun before it"));
    if commands.is_empty() { report.hint("`wardroom --help` lists the nouns") } else { report.hint(uses(&commands)) }
}

/// The error for a first word that is no command, noun, verb or habit.
pub(super) fn unknown_command(parser: &clap::Command, word: &str) -> Report {
    let report = Report::usage(does_not_have("", &sanitize(word)));
    let verbs = COMMANDS.iter().filter(|command| !command.noun.is_empty()).map(|command| command.verb);
    let joined: Vec<String> = COMMANDS.iter().filter(|it| !it.noun.is_empty()).map(Command::path).collect();
    // As in `secret-create` and `create_secret`.
    let as_two_words = did_you_mean::commands(word, joined.iter().map(String::as_str));
    let hint = if let Some(path) = as_two_words.first().filter(|_| word.contains(['-', '_', ':', '.'])) {
        format!("did you mean `wardroom {path}`?")
    } else if let Some(verb) = did_you_mean::typo(word, verbs.clone())
        && did_you_mean::typo(word, parser.get_subcommands().map(clap::Command::get_name)).is_none()
    {
        uses(&with_verb(verb))
    } else if let Some(hint) = mistyped(parser, "", word) {
        hint
    } else if let Some(verb) = did_you_mean::commands(word, verbs).first() {
        uses(&with_verb(verb))
    } else {
        "`wardroom --help` lists the commands, and `wardroom help start` shows the first steps".to_owned()
    };
    report.hint(hint)
}

/// The error for a word after a noun that is none of its verbs or habits. `next` is the word after it.
pub(super) fn unknown_verb(node: &clap::Command, noun: &str, word: &str, next: &str) -> Report {
    let verbs: Vec<&str> = node.get_subcommands().map(clap::Command::get_name).collect();
    let all = format!("use one of these commands: {}", verbs.join(", "));
    if is_verb(word) || find_command(word).is_some() {
        // The command of another noun would destroy something else than the user has named.
        let mut others: Vec<&Command> = find_command(word).into_iter().chain(with_verb(word)).collect();
        others.retain(|command| !command.destroys);
        let hint = match others.first() {
            Some(other) => format!("{all}{NEXT_LINE}or {}", uses(&[other])),
            None => all,
        };
        return Report::usage(does_not_have(noun, word)).hint(hint);
    }
    let hint = match (mistyped(node, noun, word), node.find_subcommand(next)) {
        (Some(hint), _) => hint,
        (None, Some(verb)) => format!("put the name after the command `wardroom {noun} {}`", verb.get_name()),
        (None, None) => all,
    };
    Report::usage(format!("`wardroom {noun}` has no such command")).hint(hint)
}

/// The advice for a mistyped command or habit after `path`.
fn mistyped(node: &clap::Command, path: &str, word: &str) -> Option<String> {
    let question = |names: &[&str]| {
        let lines: Vec<String> =
            names.iter().map(|name| format!("`wardroom {path} {name}`").replace("  ", " ")).collect();
        Some(format!("did you mean {}?", lines.join(" or ")))
    };
    let own = node.get_subcommands().flat_map(|it| std::iter::once(it.get_name()).chain(it.get_all_aliases()));
    // The plural of a noun works, too.
    let mut similar = did_you_mean::commands(word, own.collect::<Vec<_>>());
    if similar.is_empty() && path.is_empty() {
        let nouns = NOUNS.iter().map(|help| help.noun);
        similar = did_you_mean::commands(word.strip_suffix('s').unwrap_or(word), nouns);
    }
    if !similar.is_empty() {
        return question(&similar);
    }
    let foreign_syntax = || FOREIGN_SYNTAX.iter().filter(|habit| habit.place.includes(path));
    let spellings =
        foreign_syntax().flat_map(ForeignSyntax::spellings).filter(|typed| typed.starts_with(char::is_lowercase));
    let typed = did_you_mean::typo(word, spellings)?;
    foreign_syntax().filter(|habit| habit.spellings().any(|it| it == typed)).find_map(|habit| match habit.meaning {
        Meaning::Same(own) => node.find_subcommand(own).and_then(|_| question(&[own])),
        meaning => hint(path, meaning),
    })
}
