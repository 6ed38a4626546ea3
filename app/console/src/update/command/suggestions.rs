//! Suggests how to complete the command line: with commands, screens and the names of objects.

use std::borrow::Cow;
use std::collections::BTreeSet;

use nucleo_matcher::pattern::{AtomKind, CaseMatching, Normalization, Pattern};
use nucleo_matcher::{Config, Matcher, Utf32Str};
use wardroom_commands::command::{self};
use wardroom_commands::nouns::grammar::COMMANDS;
use wardroom_spec::compose::NAMESPACE;
use wardroom_spec::did_you_mean;
use wardroom_view::format;
use wardroom_view::sources;

use super::tab;
use crate::model::navigation::Tab;
use crate::model::overlay::{Command, Suggestion};
use crate::model::{Model, ScreenId, TABS};
use crate::rows::tabs;

const SUGGESTIONS_MAX: usize = 8;
/// The most secrets that are compared with each other to find the best suggestions.
const COMPARED_MAX: usize = 200;
/// Up to this number of secrets, each letter may search all of them.
const FEW: usize = 2_000;
/// A command that only the console has.
struct ConsoleCommand {
    name: &'static str,
    help: &'static str,
}

const CONSOLE_COMMANDS: [ConsoleCommand; 10] = [
    ConsoleCommand { name: "logs", help: "the logs of the selected service or task" },
    ConsoleCommand { name: "manual", help: "open the manual" },
    ConsoleCommand { name: "learn", help: "start a lesson in this demo; learn list shows all" },
    ConsoleCommand { name: "messages", help: "earlier messages" },
    ConsoleCommand { name: "leak", help: "find which secret a leaked value belongs to" },
    ConsoleCommand { name: "sort", help: "choose the order and columns of this list" },
    ConsoleCommand { name: "ctx", help: "switch to another cluster" },
    ConsoleCommand { name: "ro", help: "make this session read-only" },
    ConsoleCommand { name: "rw", help: "allow changes again" },
    ConsoleCommand { name: "q", help: "quit" },
];

/// What users of other programs type, and the verb that does it here.
const SYNONYMS: [(&str, &str); 4] = [("delete", "rm"), ("describe", "inspect"), ("edit", "update"), ("get", "ls")];

/// Returns the names of all objects but secrets, with their kinds.
pub fn names(model: &Model) -> impl Iterator<Item = (&str, &'static str)> {
    let services = model.cluster.services.values().map(|service| (format::service_name(service), "service"));
    let nodes = model.cluster.nodes.values().map(|node| (node.hostname.as_str(), "node"));
    let operators = model.cluster.operators.values().map(|operator| (operator.name.as_str(), "operator"));
    let sources = model.cluster.sources.values().map(|credentials| (sources::name(credentials), "source"));
    let stacks = model.cluster.services.values().filter_map(|service| service.spec.as_ref()?.labels.get(NAMESPACE));
    let stacks: BTreeSet<&str> = stacks.map(String::as_str).collect();
    services.chain(nodes).chain(operators).chain(sources).chain(stacks.into_iter().map(|stack| (stack, "stack")))
}

/// Returns secrets for a word in lower case. Of few secrets, these are all whose names have its letters. Of many, they
/// are the first that begin with it, else those that contain it, else those that have its letters. Each further letter
/// is then only searched in what was `found` for the letters before.
fn secrets_like<'a>(
    model: &'a Model,
    found: &mut Option<(String, Vec<String>)>,
    word: &str,
    mut has_letters: impl FnMut(&str) -> bool,
) -> Vec<&'a str> {
    let name = |id: &String| -> Option<&'a str> { Some(&model.cluster.secrets.get(id)?.name) };
    let search = |fits: &mut dyn FnMut(&str) -> bool, most: usize| -> Vec<String> {
        let fitting = model.secrets.iter().filter(|(_, entry)| fits(entry.text.first()));
        fitting.take(most).map(|(id, _)| id.clone()).collect()
    };
    if model.secrets.all.len() <= FEW {
        return search(&mut has_letters, FEW).iter().filter_map(name).collect();
    }
    let begin: Vec<&str> = model.secrets.beginning_with(word).take(SUGGESTIONS_MAX).filter_map(name).collect();
    if !begin.is_empty() {
        return begin;
    }
    let before = found.take().filter(|(before, _)| word.starts_with(before.as_str()));
    let had_no_match = before.as_ref().is_some_and(|(_, ids)| ids.is_empty());
    let mut ids = before.map(|(_, ids)| ids).unwrap_or_default();
    ids.retain(|id| name(id).is_some_and(&mut has_letters));
    if ids.is_empty() && !had_no_match {
        ids = search(&mut |name| name.contains(word), COMPARED_MAX);
    }
    if ids.is_empty() && !had_no_match {
        ids = search(&mut has_letters, COMPARED_MAX);
    }
    let names = ids.iter().filter_map(name).collect();
    *found = (ids.len() < COMPARED_MAX).then(|| (word.to_owned(), ids));
    names
}

/// Suggests how to complete the line, best first: an object, a command, or a command with an object.
pub fn suggest(model: &Model, open: &mut Command) {
    open.selected = None;
    open.suggestions.clear();
    let line = open.input.text().trim_start().to_owned();
    if line.is_empty() {
        let suggestion = |line: String, help: &str| Suggestion { line, help: help.to_owned() };
        let console_commands = CONSOLE_COMMANDS.iter().map(|command| suggestion(command.name.to_owned(), command.help));
        let mut commands: Vec<_> = COMMANDS.iter().collect();
        // Daily work comes first.
        let daily = ["secret", "service", "node", "rotation"];
        commands.sort_by_key(|command| daily.iter().position(|noun| *noun == command.noun).unwrap_or(daily.len()));
        let commands = commands.into_iter().map(|command| suggestion(command.path(), command.help));
        // A digit leads to the first list of each screen.
        let has_digit = |list: &&Tab| TABS[list.screen.tab()].screen == list.screen;
        let lists = tabs::of_lists().filter(|list| !has_digit(list) && list.screen.exists_on(&model.cluster));
        let lists = lists.filter(|list| !matches!(list.screen, ScreenId::Audit(_)));
        let lists = lists.map(|list| suggestion(list.name.to_lowercase(), "screen"));
        open.suggestions = lists.chain(commands).chain(console_commands).collect();
        return;
    }
    let spelt_out = COMMANDS.iter().find(|command| line.starts_with(&format!("{} ", command.path())));
    let spelt_out = spelt_out.map(|command| (command, &line[command.path().len()..]));
    let shortened = shortened(&line).filter(|_| spelt_out.is_none());
    let (command, wanted) = spelt_out.or(shortened).map_or((None, line.as_str()), |(it, rest)| (Some(it), rest));
    let before = command.map(|command| format!("{} ", command.path())).unwrap_or_default();
    // For example, complete a command about secrets with the names of secrets.
    let fits = |kind: &str| {
        command.is_none_or(|command| command.noun == kind || (command.noun == "rotation" && kind == "secret"))
    };
    let wanted = wanted.trim();
    let wanted = SYNONYMS.iter().find(|(word, _)| *word == wanted).map_or(wanted, |(_, verb)| *verb).to_lowercase();
    let mut matcher = Matcher::new(Config::DEFAULT);
    let pattern = Pattern::new(&wanted, CaseMatching::Ignore, Normalization::Smart, AtomKind::Fuzzy);
    // Of equally good suggestions, the first comes first.
    let mut found: Vec<(Cow<'_, str>, &str)> = Vec::new();
    if fits("secret") {
        let mut characters = Vec::new();
        let has_letters = |name: &str| {
            #[cfg(test)]
            crate::model::count_visits(1);
            pattern.score(Utf32Str::new(name, &mut characters), &mut matcher).is_some()
        };
        let secrets = secrets_like(model, &mut open.found, &wanted, has_letters);
        found.extend(secrets.into_iter().map(|name| (name.into(), "secret")));
    }
    found.extend(names(model).filter(|(_, kind)| fits(kind)).map(|(name, kind)| (name.into(), kind)));
    if command.is_none() {
        let screens = tabs::all().filter(|tab| tab.screen.exists_on(&model.cluster));
        let screens: BTreeSet<String> = screens.map(|tab| tab.name.to_lowercase()).collect();
        found.extend(screens.into_iter().map(|name| (name.into(), "screen")));
        found.extend(CONSOLE_COMMANDS.iter().map(|command| (command.name.into(), command.help)));
        found.extend(COMMANDS.iter().map(|command| (command.path().into(), command.help)));
    }
    let mut best = pattern.match_list(found.iter().map(|(name, _)| name.as_ref()), &mut matcher);
    // What begins with the typed letters comes before what only contains them.
    best.sort_by_cached_key(|(name, _)| {
        let name = name.to_lowercase();
        (name != wanted, !name.starts_with(&wanted), !name.ends_with(&format!(" {wanted}")))
    });
    let suggestion = |(name, _): (&str, u32)| {
        let help = found.iter().find(|(known, _)| known == name).map_or("", |(_, help)| *help);
        Suggestion { line: format!("{before}{name}"), help: help.to_owned() }
    };
    open.suggestions = best.into_iter().take(SUGGESTIONS_MAX).map(suggestion).collect();
    // Enter opens the marked suggestion. A line of several words is run as it was typed.
    let is_word = !line.trim().contains(char::is_whitespace);
    // A command that only has some of the letters is not what a name means.
    let is_meant =
        |best: &Suggestion| !COMMANDS.iter().any(|command| command.path() == best.line) || best.line.contains(&wanted);
    open.selected =
        (is_word && !is_console_command(line.trim()) && open.suggestions.first().is_some_and(is_meant)).then_some(0);
    // A verb that is cut short cannot run as it was typed.
    if shortened.is_some_and(|(command, _)| !line.starts_with(command.verb)) && !open.suggestions.is_empty() {
        open.selected = Some(0);
    }
}

/// The command and the rest of a line such as `rot db`, which begins with a verb or a part of one.
fn shortened(line: &str) -> Option<(&'static command::Command, &str)> {
    let (first, rest) = line.split_once(' ')?;
    let is_noun = COMMANDS.iter().any(|command| command.path().split(' ').next() == Some(first));
    if first.len() < 2 || is_noun || tab(&[first, rest]).is_some() || (is_console_command(first) && first != "logs") {
        return None;
    }
    let of_noun =
        |noun: &&str| COMMANDS.iter().find(|command| command.noun == *noun && command.verb.starts_with(first));
    Some((["secret", "service", "node"].iter().find_map(of_noun)?, rest))
}

/// The screen, command or object whose name is most like the word.
pub fn nearest(model: &Model, word: &str) -> Option<String> {
    let screens = tabs::all().map(|tab| tab.name.to_lowercase());
    let verbs = COMMANDS.iter().map(|command| command.verb).filter(|verb| did_you_mean::is_asked_for(verb, word));
    let secrets = model.cluster.secrets.values().take(FEW).map(|secret| secret.name.as_str());
    let others = names(model).map(|(name, _)| name).chain(secrets).chain(verbs);
    let known: Vec<String> = screens.chain(others.map(str::to_owned)).collect();
    did_you_mean::suggest(word, known.iter().map(String::as_str)).map(str::to_owned)
}

/// Whether `run` understands this word as it is.
fn is_console_command(word: &str) -> bool {
    matches!(word, "q" | "quit" | "exit" | "help" | "context" | "wardroom" | "status")
        || CONSOLE_COMMANDS.iter().any(|command| command.name == word)
        || tab(&[word]).is_some()
}
