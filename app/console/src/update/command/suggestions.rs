//! Suggests how to complete the command line: with commands, screens and the names of objects.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeSet;

use nucleo_matcher::pattern::{AtomKind, CaseMatching, Normalization, Pattern};
use nucleo_matcher::{Config, Matcher, Utf32Str};
use wardroom_commands::command;
use wardroom_commands::nouns::grammar::COMMANDS;
use wardroom_spec::compose::NAMESPACE_LABEL;
use wardroom_spec::did_you_mean;
use wardroom_view::format;
use wardroom_view::sources;

use super::find_tab;
use crate::model::overlay::{Command, SecretSearch, Suggestion};
use crate::model::{Model, ScreenId, TABS};
use crate::rows::tabs;

const SUGGESTIONS_MAX: usize = 8;
/// In a large cluster, at most this many secrets are ranked to find the best suggestions.
const RANKED_SECRETS_MAX: usize = 200;
/// Up to this number of secrets, it is fast enough to search all of them after each typed letter.
const FULL_SEARCH_MAX: usize = 2_000;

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

/// Verbs that users of other programs type, each with the equivalent verb of wardroom.
const SYNONYMS: [(&str, &str); 4] = [("delete", "rm"), ("describe", "inspect"), ("edit", "update"), ("get", "ls")];

/// Returns the name and kind, such as `("web", "service")`, of each service, node, operator, source and stack.
pub fn object_names(model: &Model) -> impl Iterator<Item = (&str, &'static str)> {
    let view = &model.cluster;
    let services = view.services.values().map(|service| (format::service_name(service), "service"));
    let nodes = view.nodes.values().map(|node| (node.hostname.as_str(), "node"));
    let operators = view.operators.values().map(|operator| (operator.name.as_str(), "operator"));
    let sources = view.sources.values().map(|source| (sources::name(source), "source"));
    let stack_labels = view.services.values().filter_map(|service| service.spec.as_ref()?.labels.get(NAMESPACE_LABEL));
    let stack_names: BTreeSet<&str> = stack_labels.map(String::as_str).collect();
    let stacks = stack_names.into_iter().map(|name| (name, "stack"));
    services.chain(nodes).chain(operators).chain(sources).chain(stacks)
}

/// Returns the names of the secrets that match the lower-case `query`, for the caller to rank.
///
/// In a small cluster, these are all fuzzy matches. In a large one, we look for names that start with the query. If
/// there are none, we try names that contain it, and then fuzzy matches. Those two searches scan all secrets, so their
/// result is saved in `last_search`. If the user then types more letters, only that result is searched.
fn matching_secret_names<'a>(
    model: &'a Model,
    last_search: &mut Option<SecretSearch>,
    query: &str,
    mut is_fuzzy_match: impl FnMut(&str) -> bool,
) -> Vec<&'a str> {
    if model.secrets.ids.len() <= FULL_SEARCH_MAX {
        let ids = find_secret_ids(model, FULL_SEARCH_MAX, is_fuzzy_match);
        return ids.iter().filter_map(|id| secret_name(model, id)).collect();
    }

    let ids_with_prefix = model.secrets.ids_with_prefix(query).take(SUGGESTIONS_MAX);
    let names_with_prefix: Vec<&str> = ids_with_prefix.filter_map(|id| secret_name(model, id)).collect();
    if !names_with_prefix.is_empty() {
        return names_with_prefix;
    }

    // If the query extends the previous one, only the previous matches can still match.
    let mut ids = Vec::new();
    let mut shorter_query_had_no_match = false;
    if let Some(search) = last_search.take()
        && query.starts_with(&search.query)
    {
        shorter_query_had_no_match = search.matching_ids.is_empty();
        ids = search.matching_ids;
        ids.retain(|id| secret_name(model, id).is_some_and(&mut is_fuzzy_match));
    }
    if ids.is_empty() && !shorter_query_had_no_match {
        ids = find_secret_ids(model, RANKED_SECRETS_MAX, |name| name.contains(query));
        if ids.is_empty() {
            ids = find_secret_ids(model, RANKED_SECRETS_MAX, is_fuzzy_match);
        }
    }

    let names = ids.iter().filter_map(|id| secret_name(model, id)).collect();
    // If the search stopped at the limit, there may be more matches. Do not save such a result, or a longer query would
    // miss them.
    if ids.len() < RANKED_SECRETS_MAX {
        *last_search = Some(SecretSearch { query: query.to_owned(), matching_ids: ids });
    }
    names
}

/// Returns the ids of the first `limit` secrets whose lower-case names satisfy `is_match`.
fn find_secret_ids(model: &Model, limit: usize, mut is_match: impl FnMut(&str) -> bool) -> Vec<String> {
    let matches = model.secrets.iter().filter(|(_, entry)| is_match(entry.name()));
    matches.take(limit).map(|(id, _)| id.clone()).collect()
}

fn secret_name<'a>(model: &'a Model, id: &str) -> Option<&'a str> {
    model.cluster.secrets.get(id).map(|secret| secret.name.as_str())
}

/// A name that may be suggested, with the text that explains it.
struct Candidate<'a> {
    name: Cow<'a, str>,
    help: &'static str,
}

/// A command at the start of the typed line, and the text after it.
#[derive(Clone, Copy)]
struct TypedCommand<'a> {
    command: &'static command::Command,
    argument: &'a str,
}

/// Recomputes the prompt's suggestions for what is typed, best first. If the user probably means the best one, it is
/// also selected, so that `enter` runs it.
pub fn refresh_suggestions(model: &Model, prompt: &mut Command) {
    prompt.selected = None;
    let line = prompt.input.text().trim_start().to_owned();
    if line.is_empty() {
        prompt.suggestions = suggestions_for_empty_line(model);
        return;
    }

    let full_command = split_full_command(&line);
    let command_without_noun = if full_command.is_none() { split_command_without_noun(&line) } else { None };
    let (command, query) = match full_command.or(command_without_noun) {
        Some(TypedCommand { command, argument }) => (Some(command), normalize_query(argument)),
        None => (None, normalize_query(&line)),
    };
    prompt.suggestions = best_suggestions(model, &mut prompt.last_search, command, &query);

    // Enter runs the selected suggestion, or the typed line if none is selected.
    let Some(best) = prompt.suggestions.first() else { return };
    // A line such as `rot db` cannot run as typed.
    let has_incomplete_verb = command_without_noun.is_some_and(|typed| !line.starts_with(typed.command.verb));
    if has_incomplete_verb || is_probably_meant(best, line.trim(), &query) {
        prompt.selected = Some(0);
    }
}

/// Whether `enter` should run `suggestion` in place of the typed `line`.
///
/// That requires the line to be a single word that means nothing by itself. If the suggestion is a command, it must
/// also contain the word literally. A mere fuzzy match is more likely to be an attempt at an object's name.
fn is_probably_meant(suggestion: &Suggestion, line: &str, query: &str) -> bool {
    if line.contains(char::is_whitespace) || is_console_command(line) {
        return false;
    }
    let is_command = COMMANDS.iter().any(|command| command.path() == suggestion.line);
    !is_command || suggestion.line.contains(query)
}

/// Returns the suggestions for an empty prompt: the screens that have no digit key, then the wardroom commands, and
/// then the console's own commands.
fn suggestions_for_empty_line(model: &Model) -> Vec<Suggestion> {
    const MOST_USED_NOUNS: [&str; 4] = ["secret", "service", "node", "rotation"];
    let mut suggestions = Vec::new();

    for tab in tabs::all_list_tabs() {
        // A digit opens one main screen. The views of the audit log all count as that log's main screen.
        let has_digit = TABS[tab.screen.tab()].screen == tab.screen || matches!(tab.screen, ScreenId::Audit(_));
        if !has_digit && tab.screen.exists_on(&model.cluster) {
            suggestions.push(Suggestion { line: tab.name.to_lowercase(), help: "screen".to_owned() });
        }
    }

    let mut commands: Vec<_> = COMMANDS.iter().collect();
    commands.sort_by_key(|command| {
        MOST_USED_NOUNS.iter().position(|noun| *noun == command.noun).unwrap_or(MOST_USED_NOUNS.len())
    });
    for command in commands {
        suggestions.push(Suggestion { line: command.path(), help: command.help.to_owned() });
    }

    for command in &CONSOLE_COMMANDS {
        suggestions.push(Suggestion { line: command.name.to_owned(), help: command.help.to_owned() });
    }
    suggestions
}

/// Prepares typed text for matching: trims it, converts it to lower case, and translates verbs from tools such as
/// kubectl, for example `get` to `ls`.
fn normalize_query(text: &str) -> String {
    let text = text.trim();
    match SYNONYMS.iter().find(|(synonym, _)| *synonym == text) {
        Some((_, verb)) => (*verb).to_owned(),
        None => text.to_lowercase(),
    }
}

/// Returns the best fuzzy matches for `query`. If the user has already typed a `command`, such as `secret rm`, only
/// names of objects that it accepts are suggested.
fn best_suggestions(
    model: &Model,
    last_search: &mut Option<SecretSearch>,
    command: Option<&command::Command>,
    query: &str,
) -> Vec<Suggestion> {
    let mut matcher = Matcher::new(Config::DEFAULT);
    let pattern = Pattern::new(query, CaseMatching::Ignore, Normalization::Smart, AtomKind::Fuzzy);

    // Among equally good matches, the candidate that is added first ranks highest.
    let mut candidates = Vec::new();
    if accepts_object(command, "secret") {
        let mut buffer = Vec::new();
        let secret_names = matching_secret_names(model, last_search, query, |name| {
            #[cfg(test)]
            crate::model::count_visits(1);
            pattern.score(Utf32Str::new(name, &mut buffer), &mut matcher).is_some()
        });
        candidates.extend(secret_names.into_iter().map(|name| Candidate { name: name.into(), help: "secret" }));
    }
    let objects = object_names(model).filter(|(_, noun)| accepts_object(command, noun));
    candidates.extend(objects.map(|(name, noun)| Candidate { name: name.into(), help: noun }));
    if command.is_none() {
        add_screens_and_commands(model, &mut candidates);
    }

    let mut ranking = pattern.match_list(candidates.iter().map(|candidate| candidate.name.as_ref()), &mut matcher);
    // Put an exact match first, then names that start with the query, then commands with the query as their verb.
    ranking.sort_by_cached_key(|(name, _score)| {
        let name = name.to_lowercase();
        let has_query_as_verb = name.ends_with(&format!(" {query}"));
        Reverse((name == query, name.starts_with(query), has_query_as_verb))
    });

    let line_start = command.map_or_default(|command| format!("{} ", command.path()));
    let mut suggestions = Vec::new();
    for (name, _score) in ranking.into_iter().take(SUGGESTIONS_MAX) {
        let candidate = candidates.iter().find(|candidate| candidate.name == name);
        let help = candidate.map_or_default(|candidate| candidate.help);
        suggestions.push(Suggestion { line: format!("{line_start}{name}"), help: help.to_owned() });
    }
    suggestions
}

/// Whether `command` takes the name of an object of the kind `noun`. If no command is typed yet, every kind is fine.
fn accepts_object(command: Option<&command::Command>, noun: &str) -> bool {
    let Some(command) = command else { return true };
    command.noun == noun || (command.noun == "rotation" && noun == "secret")
}

fn add_screens_and_commands(model: &Model, candidates: &mut Vec<Candidate<'_>>) {
    let tabs = tabs::all().filter(|tab| tab.screen.exists_on(&model.cluster));
    let screen_names: BTreeSet<String> = tabs.map(|tab| tab.name.to_lowercase()).collect();
    candidates.extend(screen_names.into_iter().map(|name| Candidate { name: name.into(), help: "screen" }));
    candidates
        .extend(CONSOLE_COMMANDS.iter().map(|command| Candidate { name: command.name.into(), help: command.help }));
    candidates.extend(COMMANDS.iter().map(|command| Candidate { name: command.path().into(), help: command.help }));
}

/// Splits a line that starts with a whole command and a space, such as `secret rotate db`.
fn split_full_command(line: &str) -> Option<TypedCommand<'_>> {
    let command = COMMANDS.iter().find(|command| line.starts_with(&format!("{} ", command.path())))?;
    Some(TypedCommand { command, argument: &line[command.path().len()..] })
}

/// Recognizes a line that starts with just a verb, possibly shortened, such as `rot db` for `secret rotate db`.
/// Commands for secrets are tried first, then those for services and nodes.
fn split_command_without_noun(line: &str) -> Option<TypedCommand<'_>> {
    let (first, argument) = line.split_once(' ')?;
    let is_noun = COMMANDS.iter().any(|command| command.path().split(' ').next() == Some(first));
    // `logs` is a command of the console, but with an argument it means `service logs`.
    let has_other_meaning =
        is_noun || find_tab(&[first, argument]).is_some() || (is_console_command(first) && first != "logs");
    if first.len() < 2 || has_other_meaning {
        return None;
    }
    for noun in ["secret", "service", "node"] {
        if let Some(command) = COMMANDS.iter().find(|command| command.noun == noun && command.verb.starts_with(first)) {
            return Some(TypedCommand { command, argument });
        }
    }
    None
}

/// Returns the name of the screen, object or verb that a mistyped word most likely means.
pub fn most_similar_name(model: &Model, word: &str) -> Option<String> {
    let screens = tabs::all().map(|tab| tab.name.to_lowercase());
    let verbs = COMMANDS.iter().map(|command| command.verb).filter(|verb| did_you_mean::is_safe_to_suggest(verb, word));
    let secrets = model.cluster.secrets.values().take(FULL_SEARCH_MAX).map(|secret| secret.name.as_str());
    let objects_and_verbs = object_names(model).map(|(name, _)| name).chain(secrets).chain(verbs);
    let candidates: Vec<String> = screens.chain(objects_and_verbs.map(str::to_owned)).collect();
    did_you_mean::suggest(word, candidates.iter().map(String::as_str)).map(str::to_owned)
}

/// Whether this word is a complete line for the console: one of its own commands, or the name of a screen.
fn is_console_command(word: &str) -> bool {
    matches!(word, "q" | "quit" | "exit" | "help" | "context" | "wardroom" | "status")
        || CONSOLE_COMMANDS.iter().any(|command| command.name == word)
        || find_tab(&[word]).is_some()
}
