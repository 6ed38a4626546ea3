//! Handles the command line and the filter line. A line is a wardroom command or a part of an object's name.

mod suggestions;

use wardroom_api::ClusterView;
use wardroom_api::v1::Role;
use wardroom_commands::nouns::grammar::COMMANDS;
use wardroom_commands::nouns::secret::requests::{exposed_version, split_version};
use wardroom_spec::did_you_mean;
use wardroom_view::sources;

use super::{actions, columns, lesson, logs, navigation, operation, reveal, text_pages};
use crate::effect::Effect;
use crate::input::{Key, LineInput};
use crate::keymap::Action;
use crate::model::overlay::{Command, Overlay};
use crate::model::{Filter, Level, ListId, Model, Rebuild, RevealKind, ScreenId, Tab, group_key};
use crate::operations::Operation;
use crate::operations::catalog::typed;
use crate::operations::{LookupError, OperationError, OperationId, Pair, lookup};
use crate::rows::{lists, selection, tabs};
use suggestions::{names, nearest, suggest};
use wardroom_commands::nouns::grammar;

/// Opens the command line, with every command above it.
pub fn open(model: &mut Model) {
    let mut open = Command::default();
    suggest(model, &mut open);
    model.overlay = Some(Overlay::Command(open));
}

pub fn key(model: &mut Model, action: Option<Action>, key: Key) {
    match model.overlay.take() {
        Some(Overlay::Command(line)) => command_key(model, line, action, key),
        Some(Overlay::Filter(list, line)) => filter_key(model, list, line, action, key),
        Some(Overlay::Page(mut page)) => {
            let line = page.typed.take().unwrap_or_default();
            model.overlay = Some(Overlay::Page(text_pages::search_key(page, line, action, key)));
        }
        other => model.overlay = other,
    }
}

fn command_key(model: &mut Model, mut open: Command, action: Option<Action>, key: Key) {
    let count = open.suggestions.len();
    match action {
        Some(Action::Back) => return,
        Some(Action::Erase) if open.input.text().is_empty() => return,
        Some(Action::Accept) => {
            let chosen = open.selected.and_then(|at| open.suggestions.get(at));
            let line = chosen.map_or_else(|| open.input.text().to_owned(), |chosen| chosen.line.clone());
            // A command that needs the name of an object is completed, so that the name can be chosen.
            if chosen.is_none() || !needs_name(model, &line) {
                return run(model, &line);
            }
            open.input = LineInput::with(&format!("{line} "));
            suggest(model, &mut open);
        }
        // The best suggestion is the lowest one.
        Some(Action::Up) if count > 0 => open.selected = Some(open.selected.map_or(0, |at| (at + 1) % count)),
        Some(Action::Down) if count > 0 => {
            open.selected = Some(open.selected.map_or(count - 1, |at| (at + count - 1) % count));
        }
        Some(Action::Next) => {
            let chosen = open.suggestions.get(open.selected.unwrap_or(0));
            if let Some(chosen) = chosen {
                open.input = LineInput::with(&format!("{} ", chosen.line));
            }
            suggest(model, &mut open);
        }
        Some(Action::Clear) => {
            open.input.clear();
            suggest(model, &mut open);
        }
        _ => {
            open.input.input(key);
            suggest(model, &mut open);
        }
    }
    model.overlay = Some(Overlay::Command(open));
}

/// Whether the line is a command that lacks its arguments, and has no form that asks for them.
fn needs_name(model: &Model, line: &str) -> bool {
    let Some(command) = COMMANDS.iter().find(|command| command.path() == line) else { return false };
    let parts: Vec<&str> = line.split(' ').collect();
    let lacks_arguments = || grammar::parser().try_get_matches_from(["wardroom"].iter().chain(&parts)).is_err();
    // Without a name, these would act on all objects or on this machine.
    let names_one = matches!(command.noun, "secret" | "node") && matches!(command.verb, "prune" | "ps");
    (names_one || lacks_arguments()) && matches!(typed::form(&parts, &selection::all(model)), Ok(None))
}

/// Runs a line. If the line is not valid, shows why and does nothing.
pub fn run(model: &mut Model, line: &str) {
    model.opened_ms = model.now_ms;
    let Some(mut words) = shlex::split(line) else {
        return model.show_message(Level::Warn, "the command has an unclosed quote");
    };
    if words.first().is_some_and(|word| word == "wardroom") {
        words.remove(0);
    }
    let parts: Vec<&str> = words.iter().map(String::as_str).collect();
    match parts.as_slice() {
        [] => {}
        ["q" | "quit" | "exit"] => model.effects.push(Effect::Quit),
        ["ro"] => actions::read_only(model, true),
        ["rw"] => actions::read_only(model, false),
        ["learn", rest @ ..] => lesson::command(model, rest),
        ["logs"] => logs::open(model),
        ["messages"] => text_pages::messages(model),
        ["manual" | "help"] => text_pages::manual(model, ""),
        ["manual" | "help", page] => text_pages::manual(model, page),
        ["status", "--all" | "-a"] => navigation::show(model, ScreenId::Checks),
        ["sort" | "columns"] => columns::open(model),
        ["leak"] => operation::open_selected(model, OperationId::FindLeak),
        ["leak", name] | ["secret", "exposure", name] => open_leak(model, name),
        ["ctx" | "context"] | ["context", "ls"] => {
            let known = model.options.contexts.join(", ");
            model.show_message(
                Level::Info,
                if known.is_empty() { "there is no other context".to_owned() } else { known },
            );
        }
        ["ctx", name] | ["context", "use", name] => switch(model, name),
        [_, rest @ ..] if tab(&parts).is_some() => {
            if let Some(tab) = tab(&parts) {
                navigation::named(model, tab, &rest.join(" "));
            }
        }
        [name] if open_by_name(model, name, |a, b| a == b) => {}
        _ => shell(model, &words),
    }
}

/// The tab that the first word names, if the line is no command such as `raft status`.
pub fn tab(words: &[&str]) -> Option<&'static Tab> {
    if COMMANDS.iter().any(|command| words.starts_with(&[command.noun, command.verb])) {
        return None;
    }
    tabs::named(words.first()?, words.len() == 1)
}

fn switch(model: &mut Model, name: &str) {
    if model.options.contexts.iter().any(|known| known == name) || name == "default" {
        return model.effects.push(Effect::Switch(name.to_owned()));
    }
    let known = model.options.contexts.iter().map(String::as_str);
    let near = did_you_mean::suggest(name, known).map_or_else(String::new, |near| format!("; did you mean {near}?"));
    model.show_message(Level::Warn, format!("there is no context {name}{near}"));
}

/// Opens the object whose name matches, if there is exactly one.
fn open_by_name(model: &mut Model, wanted: &str, fits: impl Fn(&str, &str) -> bool) -> bool {
    let secrets = model.cluster.secrets.values().map(|secret| (secret.name.as_str(), "secret"));
    let mut found = secrets.chain(names(model)).filter(|(name, _)| fits(name, wanted));
    let (Some((name, kind)), None) = (found.next(), found.next()) else { return false };
    drop(found);
    let view = &model.cluster;
    let row = match kind {
        "operator" => view.operators.values().find(|it| it.name == name).map(|it| (ScreenId::People, it.id.clone())),
        "source" => {
            view.sources.values().find(|it| sources::name(it) == name).map(|it| (ScreenId::Sources, it.id.clone()))
        }
        "stack" => Some((ScreenId::Services, group_key(name))),
        _ => None,
    };
    match (row, screen_of(view, kind, name)) {
        (Some((screen, key)), _) => navigation::selecting(model, screen, &key),
        (None, Ok(screen)) => navigation::show(model, screen),
        (None, Err(_)) => return false,
    }
    true
}

/// Opens the leak of `NAME` or `NAME@N`.
fn open_leak(model: &mut Model, reference: &str) {
    let screen = || -> Result<ScreenId, OperationError> {
        let (name, number) = split_version(reference)?;
        // What is gone may still be in the audit records, which the screen reads.
        let Ok(secret) = lookup::secret(&model.cluster, name) else {
            return Ok(ScreenId::Leak { secret: name.to_owned(), version: number, is_result: false });
        };
        let version = if number == 0 { exposed_version(secret, 0)?.number } else { number };
        Ok(ScreenId::Leak { secret: secret.name.clone(), version, is_result: false })
    };
    match screen() {
        Ok(screen) => navigation::show(model, screen),
        Err(error) => model.show_message(Level::Warn, error.to_string()),
    }
}

/// The screen of a `secret`, `service` or `node`.
fn screen_of(view: &ClusterView, kind: &str, name: &str) -> Result<ScreenId, LookupError> {
    Ok(match kind {
        "service" => ScreenId::Service(lookup::service(view, name)?.id.clone()),
        "node" => ScreenId::Node(lookup::node(view, name)?.id.clone()),
        _ => ScreenId::Secret(lookup::secret(view, name)?.id.clone()),
    })
}

/// Opens the page of a wardroom command. The noun may be omitted if the verb is unambiguous.
fn shell(model: &mut Model, words: &[String]) {
    let first = words.first().map_or("", String::as_str);
    let is_noun =
        COMMANDS.iter().any(|command| command.noun == first || (command.noun.is_empty() && command.verb == first));
    let meant = COMMANDS.iter().find(|command| !is_noun && command.verb == first);
    let mut line: Vec<String> =
        meant.map(|command| command.noun.to_owned()).into_iter().chain(words.iter().cloned()).collect();
    if let ("drain", [_, node]) = (first, words) {
        line = ["node", "update", "--availability", "drain", node].map(str::to_owned).to_vec();
    }
    // Also accept `scale web 5`.
    if let [_, verb, name, count] = line.as_slice()
        && verb == "scale"
        && !name.contains('=')
    {
        line = vec!["service".into(), "scale".into(), format!("{name}={count}")];
    }
    let mut line = match grammar::translate_typed(&line) {
        Ok(line) => line,
        Err(_) if words.len() == 1 && open_by_name(model, first, |name, part| name.contains(part)) => return,
        Err(report) => return model.show_message(Level::Warn, OperationError::from(report).to_string()),
    };
    let is_command = is_noun || line.first() != words.first();
    // Every page shows its plan.
    let end_of_options = line.iter().position(|word| word == "--").unwrap_or(line.len());
    if let Some(at) = line[..end_of_options].iter().position(|word| word == "--plan") {
        line.remove(at);
    }
    let parts: Vec<&str> = line.iter().map(String::as_str).collect();
    if open_reading_command(model, &parts) {
        return;
    }
    let wanted = line.join(" ");
    if !matches!(typed::form(&parts, &selection::all(model)), Ok(None)) {
        return open_page(model, &line);
    }
    match Operation::of_lines(vec![line.clone()]) {
        Ok(operation) if operation.only_reads() => {
            model.show_message(Level::Info, format!("running wardroom {wanted}"));
            operation::run_unconfirmed(model, operation);
        }
        Ok(_) => open_page(model, &line),
        Err(_) if words.len() == 1 && open_by_name(model, first, |name, part| name.contains(part)) => {}
        Err(_) if meant.is_none() && !is_command => {
            let next = nearest(model, first).map(|near| format!("did you mean {near}?"));
            let next = next.unwrap_or_else(|| "press : (colon) to list the commands".to_owned());
            model.show_message(Level::Warn, format!("'{wanted}' is not a known name or command; {next}"));
        }
        Err(error) => model.show_message(Level::Warn, error.to_string()),
    }
}

fn open_page(model: &mut Model, line: &[String]) {
    let page = match typed::page(line, &selection::all(model)) {
        Ok(page) => page,
        Err(error) => return model.show_message(Level::Warn, error.to_string()),
    };
    if model.read_only() && !Operation::of_lines(page.lines()).is_ok_and(|operation| !operation.changes) {
        model.warn_read_only();
    } else {
        operation::open(model, page);
    }
}

/// Opens the screen of a command that only reads. Returns false for any other command.
fn open_reading_command(model: &mut Model, parts: &[&str]) -> bool {
    // How a shell prints it does not matter here.
    let parts: Vec<&str> = parts.iter().copied().filter(|part| !matches!(*part, "--pretty" | "--no-trunc")).collect();
    if let [noun, "ls" | "list"] = parts.as_slice()
        && let Some(tab) = tabs::of_noun(noun)
    {
        navigation::named(model, tab, "");
        return true;
    }
    match parts.as_slice() {
        ["raft", "status"] => navigation::show(model, ScreenId::Raft),
        ["rotation", "ls" | "list"] => navigation::show(model, ScreenId::Tasks),
        ["stack", "services", name] => navigation::filtered(model, ScreenId::Services, &format!("stack=={name}")),
        ["swarm", "ca" | "dek"] => navigation::show(model, ScreenId::Keys),
        ["swarm", "unlock-key"] => reveal::open(model, RevealKind::UnlockKey),
        ["swarm", "join-token", role @ ("worker" | "manager")] => {
            reveal::open(model, RevealKind::Token(if *role == "manager" { Role::Manager } else { Role::Worker }));
        }
        ["why", service, secret] => {
            let view = &model.cluster;
            let service = view.service_named(service).map(|it| it.id.clone());
            match (service, view.secret_named(secret).map(|it| it.id.clone())) {
                (Some(service), Some(secret)) => {
                    navigation::show(model, ScreenId::Why { pairs: vec![Pair::new(&service, &secret)], task: None });
                }
                _ => model.show_message(Level::Warn, "there is no such service or secret"),
            }
        }
        ["service", "logs", name] => {
            let service = model.cluster.service_named(name).map(|it| (it.id.clone(), None));
            let task = || model.cluster.tasks.get(*name).map(|task| (task.service_id.clone(), Some(task.id.clone())));
            match service.or_else(task) {
                Some((service, task)) => navigation::show(model, ScreenId::Logs { service, task }),
                None => model.show_message(Level::Warn, format!("there is no service {name}")),
            }
        }
        [noun @ ("secret" | "rotation" | "service" | "node"), "inspect" | "holders" | "versions" | "ps", name]
        | [noun @ "rotation", "ls" | "list", name] => match screen_of(&model.cluster, noun, name) {
            Ok(screen) => navigation::show(model, screen),
            Err(error) => model.show_message(Level::Warn, error.to_string()),
        },
        _ => return false,
    }
    true
}

fn filter_key(model: &mut Model, list: ListId, mut line: LineInput, action: Option<Action>, key: Key) {
    match action {
        Some(Action::Accept) => {
            if list == ListId::Logs && !line.text().is_empty() {
                logs::next_hit(model, true);
            }
            return;
        }
        Some(Action::Back) => return apply(model, list, ""),
        Some(Action::Down | Action::Up) => model.list_mut(list).step(if action == Some(Action::Down) { 1 } else { -1 }),
        Some(Action::Erase) if line.text().is_empty() => return,
        Some(Action::Clear) => line.clear(),
        _ => line.input(key),
    }
    apply(model, list, line.text());
    model.overlay = Some(Overlay::Filter(list, line));
}

fn apply(model: &mut Model, list: ListId, text: &str) {
    // Output is not filtered: the lines around a hit explain it.
    if list == ListId::Logs {
        return logs::find(model, text);
    }
    if matches!(list, ListId::Matrix | ListId::MatrixSecrets) {
        let searched = lists::services::grants::searched_axis(model, &Filter::new(text));
        for axis in [ListId::Matrix, ListId::MatrixSecrets] {
            set_filter(model, axis, if axis == searched { text } else { "" });
        }
        return;
    }
    set_filter(model, list, text);
}

fn set_filter(model: &mut Model, list: ListId, text: &str) {
    if model.list_mut(list).filter.text() != text {
        model.list_mut(list).filter = Filter::new(text);
        model.needs(Rebuild::Filter(list));
    }
}

/// Accepts one line of text. Text with several lines is probably a secret value, so it is refused and not shown.
pub fn paste(model: &mut Model, text: &str) {
    if text.trim_end().contains(['\r', '\n']) {
        return model.show_message(Level::Warn, "cannot paste several lines here");
    }
    match model.overlay.take() {
        Some(Overlay::Command(mut open)) => {
            open.input.paste(text);
            suggest(model, &mut open);
            model.overlay = Some(Overlay::Command(open));
        }
        Some(Overlay::Filter(list, mut line)) => {
            line.paste(text);
            apply(model, list, line.text());
            model.overlay = Some(Overlay::Filter(list, line));
        }
        Some(Overlay::Page(mut page)) => {
            if let Some(line) = &mut page.typed {
                line.paste(text);
                page.search = line.text().to_ascii_lowercase();
            }
            model.overlay = Some(Overlay::Page(page));
        }
        other => model.overlay = other,
    }
}
