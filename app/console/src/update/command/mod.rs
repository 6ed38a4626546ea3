//! Handles the `:` prompt, where the user types a command or the name of a screen or an object, and the `/` filter
//! prompt.

mod suggestions;

use wardroom_api::ClusterView;
use wardroom_api::v1::Role;
use wardroom_commands::nouns::grammar::COMMANDS;
use wardroom_commands::nouns::secret::requests::split_version;
use wardroom_spec::did_you_mean;
use wardroom_view::sources;

use super::{CURRENT_VERSION, actions, columns, lesson, logs, navigation, operation, reveal, text_pages};
use crate::effect::Effect;
use crate::input::{Key, LineInput};
use crate::keymap::Action;
use crate::model::overlay::{Command, Overlay};
use crate::model::{Filter, Level, ListId, Model, Rebuild, RevealKind, ScreenId, Tab, group_key};
use crate::operations::Operation;
use crate::operations::catalog::typed;
use crate::operations::{GrantCell, LookupError, OperationError, OperationId, lookup};
use crate::rows::lists::secrets::leak;
use crate::rows::{lists, selection, tabs};
use suggestions::{most_similar_name, object_names, refresh_suggestions};
use wardroom_commands::nouns::grammar;

/// Opens the command line, with all commands as suggestions.
pub fn open(model: &mut Model) {
    let mut prompt = Command::default();
    refresh_suggestions(model, &mut prompt);
    model.overlay = Some(Overlay::Command(prompt));
}

/// Handles a key in the open input line, which is a command line, a filter, or the search on a text page.
pub fn handle_key(model: &mut Model, action: Option<Action>, key: Key) {
    match model.overlay.take() {
        Some(Overlay::Command(prompt)) => handle_command_key(model, prompt, action, key),
        Some(Overlay::Filter(list, input)) => handle_filter_key(model, list, input, action, key),
        Some(Overlay::Page(mut page)) => {
            let input = page.search_input.take().unwrap_or_default();
            model.overlay = Some(Overlay::Page(text_pages::handle_search_key(page, input, action, key)));
        }
        other => model.overlay = other,
    }
}

/// Handles a key in the `:` prompt. The caller has taken `prompt` out of the model, and the last line here puts it
/// back. An early return therefore closes the prompt.
fn handle_command_key(model: &mut Model, mut prompt: Command, action: Option<Action>, key: Key) {
    let count = prompt.suggestions.len();
    match action {
        Some(Action::Back) => return,
        Some(Action::Erase) if prompt.input.text().is_empty() => return,
        Some(Action::Accept) => {
            let Some(suggestion) = prompt.selected.and_then(|index| prompt.suggestions.get(index)) else {
                return run(model, prompt.input.text());
            };
            if !needs_object_name(model, &suggestion.line) {
                return run(model, &suggestion.line);
            }
            // The chosen command still needs an object, such as a secret's name. Fill it in, but do not run it yet.
            prompt.input = LineInput::with_text(&format!("{} ", suggestion.line));
            refresh_suggestions(model, &mut prompt);
        }
        // Suggestions are drawn upwards from the prompt, best first. So the up key goes to the next one in the list.
        Some(Action::Up) if count > 0 => {
            prompt.selected = match prompt.selected {
                Some(index) => Some((index + 1) % count),
                None => Some(0),
            };
        }
        Some(Action::Down) if count > 0 => {
            let index = prompt.selected.unwrap_or(0);
            prompt.selected = Some((index + count - 1) % count);
        }
        Some(Action::Next) => {
            if let Some(suggestion) = prompt.suggestions.get(prompt.selected.unwrap_or(0)) {
                prompt.input = LineInput::with_text(&format!("{} ", suggestion.line));
            }
            refresh_suggestions(model, &mut prompt);
        }
        Some(Action::Clear) => {
            prompt.input.clear();
            refresh_suggestions(model, &mut prompt);
        }
        _ => {
            prompt.input.handle_key(key);
            refresh_suggestions(model, &mut prompt);
        }
    }
    model.overlay = Some(Overlay::Command(prompt));
}

/// Whether `line` is a bare command, such as `secret rm`, that the user must complete with a name before it can run.
/// That is not necessary if a form would ask for the missing arguments.
fn needs_object_name(model: &Model, line: &str) -> bool {
    let Some(command) = COMMANDS.iter().find(|command| command.path() == line) else { return false };
    let args: Vec<&str> = line.split(' ').collect();
    // These commands are valid without a name, but would then act on all objects or on this machine.
    let should_have_name = matches!(command.noun, "secret" | "node") && matches!(command.verb, "prune" | "ps");
    let lacks_arguments =
        should_have_name || grammar::parser().try_get_matches_from(["wardroom"].iter().chain(&args)).is_err();
    lacks_arguments && !has_form(model, &args)
}

/// Whether the console has a form for this command line, even if that form cannot be opened now.
fn has_form(model: &Model, args: &[&str]) -> bool {
    match typed::form(args, &selection::operation_targets(model)) {
        Ok(page) => page.is_some(),
        Err(_cannot_open) => true,
    }
}

/// Runs a line: a command of the console, the name of a screen or an object, or a wardroom command. If the line is not
/// valid, only shows why.
pub fn run(model: &mut Model, line: &str) {
    // Hide the messages that were shown before this command.
    model.opened_ms = model.now_ms;
    let Some(mut owned_args) = shlex::split(line) else {
        return model.show_message(Level::Warn, "the command has an unclosed quote");
    };
    if owned_args.first().is_some_and(|arg| arg == "wardroom") {
        owned_args.remove(0);
    }

    let args: Vec<&str> = owned_args.iter().map(String::as_str).collect();
    match args.as_slice() {
        [] => {}
        ["q" | "quit" | "exit"] => model.effects.push(Effect::Quit),
        ["ro"] => actions::set_read_only(model, true),
        ["rw"] => actions::set_read_only(model, false),
        ["learn", learn_args @ ..] => lesson::run_command(model, learn_args),
        ["logs"] => logs::open(model),
        ["messages"] => text_pages::show_messages(model),
        ["manual" | "help"] => text_pages::show_table_of_contents(model),
        ["manual" | "help", page] => text_pages::show_manual(model, page),
        ["status", "--all" | "-a"] => navigation::show(model, ScreenId::Checks),
        ["sort" | "columns"] => columns::open(model),
        ["leak"] => operation::open_selected(model, OperationId::FindLeak),
        ["leak", reference] | ["secret", "exposure", reference] => match leak_screen(&model.cluster, reference) {
            Ok(screen) => navigation::show(model, screen),
            Err(error) => model.show_message(Level::Warn, error.to_string()),
        },
        ["ctx" | "context"] | ["context", "ls"] => list_contexts(model),
        ["ctx", name] | ["context", "use", name] => switch_context(model, name),
        // The name of a screen with an optional filter, the exact name of an object, or else a command.
        [first, later_args @ ..] => {
            if let Some(tab) = find_tab(&args) {
                return navigation::show_tab(model, tab, &later_args.join(" "));
            }
            if later_args.is_empty() && open_only_match(model, |name| name == *first) {
                return;
            }
            run_wardroom_command(model, &owned_args);
        }
    }
}

/// Returns the screen that the first word names, as in `:secrets`. Returns `None` if the words are a wardroom command
/// that merely starts like a screen's name, such as `raft status`.
fn find_tab(args: &[&str]) -> Option<&'static Tab> {
    if COMMANDS.iter().any(|command| args.starts_with(&[command.noun, command.verb])) {
        return None;
    }
    let is_only_arg = args.len() == 1;
    tabs::find_by_name(args.first()?, is_only_arg)
}

fn list_contexts(model: &mut Model) {
    let names = model.options.contexts.join(", ");
    if names.is_empty() {
        model.show_message(Level::Info, "there is no other context");
    } else {
        model.show_message(Level::Info, names);
    }
}

fn switch_context(model: &mut Model, name: &str) {
    if model.options.contexts.iter().any(|context| context == name) || name == "default" {
        return model.effects.push(Effect::SwitchContext(name.to_owned()));
    }
    let suggestion = match did_you_mean::suggest(name, model.options.contexts.iter().map(String::as_str)) {
        Some(similar_name) => format!("; did you mean {similar_name}?"),
        None => String::new(),
    };
    model.show_message(Level::Warn, format!("there is no context {name}{suggestion}"));
}

/// Opens the object whose name satisfies `is_match`. Returns false, and does nothing, unless exactly one object does.
fn open_only_match(model: &mut Model, is_match: impl Fn(&str) -> bool) -> bool {
    let Some((name, noun)) = find_only_match(model, is_match) else { return false };
    if let Some((screen, row_key)) = row_of_object(&model.cluster, noun, name) {
        navigation::show_with_selection(model, screen, &row_key);
        return true;
    }
    let Ok(screen) = screen_of_object(&model.cluster, noun, name) else { return false };
    navigation::show(model, screen);
    true
}

/// If exactly one object's name satisfies `is_match`, returns that name and the object's kind, such as `service`.
fn find_only_match(model: &Model, is_match: impl Fn(&str) -> bool) -> Option<(&str, &'static str)> {
    let secrets = model.cluster.secrets.values().map(|secret| (secret.name.as_str(), "secret"));
    let mut matches = secrets.chain(object_names(model)).filter(|(name, _)| is_match(name));
    let first_match = matches.next()?;
    matches.next().is_none().then_some(first_match)
}

/// For an object that has no screen of its own, returns the screen that lists it and the key of its row.
fn row_of_object(view: &ClusterView, noun: &str, name: &str) -> Option<(ScreenId, String)> {
    match noun {
        "operator" => {
            let operator = view.operators.values().find(|operator| operator.name == name)?;
            Some((ScreenId::People, operator.id.clone()))
        }
        "source" => {
            let source = view.sources.values().find(|source| sources::name(source) == name)?;
            Some((ScreenId::Sources, source.id.clone()))
        }
        "stack" => Some((ScreenId::Services, group_key(name))),
        _ => None,
    }
}

/// Returns the screen of the `service` or `node` with this name. Any other noun stands for a secret.
fn screen_of_object(view: &ClusterView, noun: &str, name: &str) -> Result<ScreenId, LookupError> {
    Ok(match noun {
        "service" => ScreenId::Service(lookup::service(view, name)?.id.clone()),
        "node" => ScreenId::Node(lookup::node(view, name)?.id.clone()),
        _ => ScreenId::Secret(lookup::secret(view, name)?.id.clone()),
    })
}

/// Returns the Leak screen for a reference of the form `NAME` or `NAME@VERSION`.
fn leak_screen(view: &ClusterView, reference: &str) -> Result<ScreenId, OperationError> {
    let (name, version) = split_version(reference)?;
    let number = version.number().unwrap_or(CURRENT_VERSION);
    // The secret may have been removed. Open the screen anyway, because it can build its report from the audit log.
    match lookup::secret(view, name) {
        Ok(secret) if number == CURRENT_VERSION => Ok(leak::screen_of(secret, number)?),
        Ok(secret) => Ok(ScreenId::Leak { secret: secret.name.clone(), version: number, is_result: false }),
        Err(_) => Ok(ScreenId::Leak { secret: name.to_owned(), version: number, is_result: false }),
    }
}

/// Handles a wardroom command that the user has typed after `:`.
///
/// If a screen shows the same information, that screen opens. Otherwise a command that only reads runs at once, and any
/// other opens its page for confirmation. A single word that is no valid command is looked up as part of an object's
/// name.
fn run_wardroom_command(model: &mut Model, typed_args: &[String]) {
    let Some(first) = typed_args.first() else { return };
    let starts_with_command =
        COMMANDS.iter().any(|command| command.noun == first || (command.noun.is_empty() && command.verb == first));
    // The user may leave out the noun, as in `rotate db`. We then take the noun of the first command with this verb.
    let implied_noun = if starts_with_command {
        None
    } else {
        COMMANDS.iter().find(|command| command.verb == first).map(|command| command.noun)
    };

    let mut args = match grammar::translate_typed(&expand_shorthand(implied_noun, typed_args)) {
        Ok(args) => args,
        Err(report) => {
            if !open_by_part_of_name(model, typed_args) {
                model.show_message(Level::Warn, OperationError::from(report).to_string());
            }
            return;
        }
    };
    let is_first_word_translated = args.first() != Some(first);
    let names_known_command = starts_with_command || implied_noun.is_some() || is_first_word_translated;
    remove_plan_option(&mut args);

    let arg_refs: Vec<&str> = args.iter().map(String::as_str).collect();
    if open_equivalent_screen(model, &arg_refs) {
        return;
    }
    if has_form(model, &arg_refs) {
        return open_page(model, &args);
    }

    let line = args.join(" ");
    match Operation::from_lines(vec![args.clone()]) {
        Ok(operation) if operation.only_reads() => {
            model.show_message(Level::Info, format!("running wardroom {line}"));
            operation::run_unconfirmed(model, operation);
        }
        Ok(_) => open_page(model, &args),
        Err(error) => {
            if open_by_part_of_name(model, typed_args) {
                return;
            }
            let text =
                if names_known_command { error.to_string() } else { unknown_command_message(model, &line, first) };
            model.show_message(Level::Warn, text);
        }
    }
}

/// Adds an omitted noun, and expands the short forms `drain NODE` and `scale SERVICE COUNT`.
fn expand_shorthand(implied_noun: Option<&str>, typed_args: &[String]) -> Vec<String> {
    let mut args = typed_args.to_vec();
    if let Some(noun) = implied_noun {
        args.insert(0, noun.to_owned());
    }
    if let [verb, node] = typed_args
        && verb == "drain"
    {
        args = ["node", "update", "--availability", "drain", node].map(str::to_owned).to_vec();
    }
    if let [_noun, verb, name, count] = args.as_slice()
        && verb == "scale"
        && !name.contains('=')
    {
        args = vec!["service".into(), "scale".into(), format!("{name}={count}")];
    }
    args
}

/// Removes `--plan`, which is redundant because every page shows its plan.
fn remove_plan_option(args: &mut Vec<String>) {
    let end_of_options = args.iter().position(|arg| arg == "--").unwrap_or(args.len());
    if let Some(index) = args[..end_of_options].iter().position(|arg| arg == "--plan") {
        args.remove(index);
    }
}

/// If the user has typed one word, and exactly one object has it in its name, opens that object and returns true.
fn open_by_part_of_name(model: &mut Model, typed_args: &[String]) -> bool {
    let [part] = typed_args else { return false };
    open_only_match(model, |name| name.contains(part.as_str()))
}

fn unknown_command_message(model: &Model, line: &str, first_arg: &str) -> String {
    let advice = match most_similar_name(model, first_arg) {
        Some(name) => format!("did you mean {name}?"),
        None => "press : (colon) to list the commands".to_owned(),
    };
    format!("'{line}' is not a known name or command; {advice}")
}

/// Opens the page on which the user completes and confirms a typed command. In a read-only session, this shows a
/// warning instead, unless the command is known to change nothing.
fn open_page(model: &mut Model, args: &[String]) {
    let page = match typed::page(args, &selection::operation_targets(model)) {
        Ok(page) => page,
        Err(error) => return model.show_message(Level::Warn, error.to_string()),
    };
    let is_allowed =
        !model.is_read_only() || Operation::from_lines(page.command_lines()).is_ok_and(|operation| !operation.changes);
    if is_allowed {
        operation::open(model, page);
    } else {
        model.warn_read_only();
    }
}

/// If a screen shows what the command would print, as for `secret ls`, opens that screen and returns true.
fn open_equivalent_screen(model: &mut Model, args: &[&str]) -> bool {
    // Options that only format the output for a shell do not matter here.
    let args: Vec<&str> = args.iter().copied().filter(|arg| !matches!(*arg, "--pretty" | "--no-trunc")).collect();
    if let [noun, "ls" | "list"] = args.as_slice()
        && let Some(tab) = tabs::find_by_noun(noun)
    {
        navigation::show_tab(model, tab, "");
        return true;
    }
    match args.as_slice() {
        ["raft", "status"] => navigation::show(model, ScreenId::Raft),
        ["rotation", "ls" | "list"] => navigation::show(model, ScreenId::Tasks),
        ["stack", "services", name] => navigation::show_filtered(model, ScreenId::Services, &format!("stack=={name}")),
        ["swarm", "ca" | "dek"] => navigation::show(model, ScreenId::Keys),
        ["swarm", "unlock-key"] => reveal::open(model, RevealKind::UnlockKey),
        ["swarm", "join-token", "worker"] => reveal::open(model, RevealKind::Token(Role::Worker)),
        ["swarm", "join-token", "manager"] => reveal::open(model, RevealKind::Token(Role::Manager)),
        ["why", service_name, secret_name] => show_why(model, service_name, secret_name),
        ["service", "logs", reference] => show_logs(model, reference),
        [noun @ ("secret" | "rotation" | "service" | "node"), "inspect" | "holders" | "versions" | "ps", name]
        | [noun @ "rotation", "ls" | "list", name] => match screen_of_object(&model.cluster, noun, name) {
            Ok(screen) => navigation::show(model, screen),
            Err(error) => model.show_message(Level::Warn, error.to_string()),
        },
        _ => return false,
    }
    true
}

/// Shows why a service can or cannot read a secret.
fn show_why(model: &mut Model, service_name: &str, secret_name: &str) {
    let view = &model.cluster;
    let (Some(service), Some(secret)) = (view.service_named(service_name), view.secret_named(secret_name)) else {
        return model.show_message(Level::Warn, "there is no such service or secret");
    };
    let pairs = vec![GrantCell::new(&service.id, &secret.id)];
    navigation::show(model, ScreenId::Why { pairs, task: None });
}

/// Shows the logs of the service with this name, or else of the task with this id.
fn show_logs(model: &mut Model, reference: &str) {
    let screen = if let Some(service) = model.cluster.service_named(reference) {
        ScreenId::Logs { service: service.id.clone(), task: None }
    } else if let Some(task) = model.cluster.tasks.get(reference) {
        ScreenId::Logs { service: task.service_id.clone(), task: Some(task.id.clone()) }
    } else {
        return model.show_message(Level::Warn, format!("there is no service {reference}"));
    };
    navigation::show(model, screen);
}

/// Handles a key in the `/` filter prompt. The caller has taken `input` out of the model, and the last line here puts
/// it back. An early return therefore closes the prompt.
fn handle_filter_key(model: &mut Model, list: ListId, mut input: LineInput, action: Option<Action>, key: Key) {
    match action {
        Some(Action::Accept) => {
            if list == ListId::Logs && !input.text().is_empty() {
                logs::select_next_hit(model, logs::Direction::Older);
            }
            return;
        }
        Some(Action::Back) => return apply_filter(model, list, ""),
        Some(Action::Down) => model.list_mut(list).step(1),
        Some(Action::Up) => model.list_mut(list).step(-1),
        Some(Action::Erase) if input.text().is_empty() => return,
        Some(Action::Clear) => input.clear(),
        _ => input.handle_key(key),
    }
    apply_filter(model, list, input.text());
    model.overlay = Some(Overlay::Filter(list, input));
}

fn apply_filter(model: &mut Model, list: ListId, text: &str) {
    match list {
        // In logs, we highlight matching lines and keep the others, because the surrounding lines are needed for
        // context.
        ListId::Logs => logs::set_search(model, text),
        // In the grant matrix, the text filters either the services or the secrets. Clear the filter on the other axis.
        ListId::Matrix | ListId::MatrixSecrets => {
            let filtered_axis = lists::services::grants::searched_axis(model, &Filter::new(text));
            for axis in [ListId::Matrix, ListId::MatrixSecrets] {
                set_filter(model, axis, if axis == filtered_axis { text } else { "" });
            }
        }
        _ => set_filter(model, list, text),
    }
}

fn set_filter(model: &mut Model, list: ListId, text: &str) {
    if model.list_mut(list).filter.text() != text {
        model.list_mut(list).filter = Filter::new(text);
        model.request_rebuild(Rebuild::Filter(list));
    }
}

/// Pastes into the open prompt. Text with several lines is refused, because it is probably a secret value and the
/// prompt would display it.
pub fn paste(model: &mut Model, text: &str) {
    if text.trim_end().contains(['\r', '\n']) {
        return model.show_message(Level::Warn, "cannot paste several lines here");
    }
    match model.overlay.take() {
        Some(Overlay::Command(mut prompt)) => {
            prompt.input.paste(text);
            refresh_suggestions(model, &mut prompt);
            model.overlay = Some(Overlay::Command(prompt));
        }
        Some(Overlay::Filter(list, mut input)) => {
            input.paste(text);
            apply_filter(model, list, input.text());
            model.overlay = Some(Overlay::Filter(list, input));
        }
        Some(Overlay::Page(mut page)) => {
            if let Some(input) = &mut page.search_input {
                input.paste(text);
                page.search = input.text().to_ascii_lowercase();
            }
            model.overlay = Some(Overlay::Page(page));
        }
        other => model.overlay = other,
    }
}
