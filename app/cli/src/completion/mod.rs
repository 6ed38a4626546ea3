//! Completes command lines in bash, zsh and fish, with the names of secrets, services, nodes, operators and contexts.
//! The shell runs this program for each completion, so the names are those of the cluster that the command line
//! selects.

mod bash;

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::DirEntry;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use clap::{Arg, FromArgMatches};
use clap_complete::engine::{PathCompleter, ValueCompleter};
use clap_complete::env::{Elvish, Fish, Powershell, Shells, Zsh};
use clap_complete::{ArgValueCandidates, ArgValueCompleter, CompleteEnv, CompletionCandidate};
use wardroom_api::v1::{self, Kind};
use wardroom_commands::arguments::Selection;
use wardroom_commands::command::Command;
use wardroom_commands::connection::context_store::{self, Contexts};
use wardroom_commands::connection::endpoint::{self, ClusterEndpoint};
use wardroom_commands::nouns::grammar::{self, COMMANDS};
use wardroom_commands::session;

/// The environment variable that a shell sets to its own name when it requests completions.
const SHELL_VARIABLE: &str = "WARDROOM_COMPLETE";
/// How long to wait for the cluster. It is better to offer no names than to block the user's shell.
const LIST_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of names to request from the cluster for one completion.
const NAMES_MAX: u32 = 100;

/// If a shell has started this process to complete a command line, prints the completions and exits.
pub fn complete_if_requested() {
    let shells = Shells(&[&bash::Bash, &Elvish, &Fish, &Powershell, &Zsh]);
    CompleteEnv::with_factory(parser_with_completers).var(SHELL_VARIABLE).shells(shells).complete();
}

/// Returns the command-line parser, extended so that it can also complete the values of arguments.
fn parser_with_completers() -> clap::Command {
    let mut parser = grammar::parser().mut_arg("context", add_context_completer);
    for command in COMMANDS.iter() {
        // A command without a noun, such as `run`, is a direct subcommand of the program.
        parser = match command.noun {
            "" => add_completers(parser, command),
            noun => parser.mut_subcommand(noun, |noun_parser| add_completers(noun_parser, command)),
        };
    }
    parser
}

/// Adds completers to the arguments of `command`, which is a direct subcommand of `parent`.
fn add_completers(parent: clap::Command, command: &Command) -> clap::Command {
    parent.mut_subcommand(command.verb, |subcommand| {
        subcommand.mut_args(|argument| match ValueKind::for_argument(command, &argument) {
            Some(kind) => argument.add(ArgValueCompleter::new(kind)),
            None if command.noun == "context" && argument.is_positional() => add_context_completer(argument),
            None => argument,
        })
    })
}

fn add_context_completer(argument: Arg) -> Arg {
    argument.add(ArgValueCandidates::new(context_names))
}

/// The kind of value that an argument takes, for arguments that clap cannot complete by itself.
#[derive(Clone, Copy)]
enum ValueKind {
    /// The name of an existing object in the cluster.
    Name(Kind),
    /// The argument of `--secret`: either a secret's name, or fields such as `source=NAME,target=FILE`.
    Grant,
    /// `VAR=NAME`, where `NAME` is a secret.
    Variable,
    Path,
    /// `TEMPLATE:FILE`, where both parts are paths.
    Template,
    /// A program after `--`, followed by its arguments, which are completed as paths.
    Command,
}

impl ValueKind {
    /// Determines the kind from the argument's option name and from its placeholder in the help, such as `SECRET`.
    fn for_argument(command: &Command, argument: &Arg) -> Option<Self> {
        let placeholder = argument.get_value_names()?.first()?.as_str();
        Some(match (argument.get_long(), placeholder) {
            (Some("secret" | "secret-add"), _) => Self::Grant,
            (Some("secret-rm"), _) | (None, "SECRET" | "SECRET|ID" | "NAME[@N]") => Self::Name(Kind::Secret),
            (None, "NAME") if command.noun == "secret" && command.verb != "create" => Self::Name(Kind::Secret),
            (None, "SERVICE" | "SERVICE|TASK" | "SERVICE=REPLICAS") => Self::Name(Kind::Service),
            (None, "NODE" | "self|NODE") => Self::Name(Kind::Node),
            (None, "OPERATOR") => Self::Name(Kind::Operator),
            (_, "VAR=NAME") => Self::Variable,
            (Some("workdir"), "DIR") | (None, "PATH|IMAGE|-") => Self::Path,
            (None, "TEMPLATE:FILE[:COMMAND]") => Self::Template,
            (None, "CMD" | "IMAGE [COMMAND] [ARG...]") => Self::Command,
            _ => return None,
        })
    }
}

impl ValueCompleter for ValueKind {
    fn complete(&self, typed: &OsStr) -> Vec<CompletionCandidate> {
        let Some(typed) = typed.to_str() else { return Vec::new() };
        match self {
            Self::Name(kind) => complete_name(*kind, typed),
            Self::Grant => match last_field_key(typed) {
                None => complete_secret(typed),
                Some("source" | "src") => complete_after_last('=', typed, complete_secret),
                Some(_) => Vec::new(),
            },
            Self::Variable => match last_field_key(typed) {
                Some(_) => complete_after_last('=', typed, complete_secret),
                None => Vec::new(),
            },
            Self::Path => complete_path(typed),
            Self::Template => complete_after_last(':', typed, complete_path),
            Self::Command => complete_command(typed),
        }
    }
}

/// Returns the key of the last field in a list such as `source=db,target=pw`, or `None` if that field has no `=`.
fn last_field_key(typed: &str) -> Option<&str> {
    let last_field = typed.rsplit(',').next()?;
    let (key, _value) = last_field.split_once('=')?;
    Some(key)
}

/// Applies `complete` to the text after the last `separator`, and puts the earlier text before each candidate.
fn complete_after_last(
    separator: char,
    typed: &str,
    complete: fn(&str) -> Vec<CompletionCandidate>,
) -> Vec<CompletionCandidate> {
    let (prefix, last_part) = match typed.rfind(separator) {
        Some(index) => typed.split_at(index + 1),
        None => ("", typed),
    };
    complete(last_part).into_iter().map(|candidate| candidate.add_prefix(prefix)).collect()
}

fn complete_secret(typed: &str) -> Vec<CompletionCandidate> {
    complete_name(Kind::Secret, typed)
}

fn complete_path(typed: &str) -> Vec<CompletionCandidate> {
    PathCompleter::any().complete(typed.as_ref())
}

/// Completes the first argument after `--` as a program, and the following arguments as paths.
fn complete_command(typed: &str) -> Vec<CompletionCandidate> {
    let args = typed_args();
    let Some(dashes_index) = args.iter().position(|arg| arg == "--") else { return Vec::new() };
    // The parser does not say which argument is being completed, so recognize the first one by its text.
    let is_first_arg = args.get(dashes_index + 1).is_none_or(|arg| arg == typed);
    if is_first_arg && !typed.contains('/') { complete_program(typed) } else { complete_path(typed) }
}

/// Returns the programs in `PATH` whose names start with `typed`.
fn complete_program(typed: &str) -> Vec<CompletionCandidate> {
    let search_path = std::env::var_os("PATH").unwrap_or_default();
    let mut names = BTreeSet::new();
    for dir in std::env::split_paths(&search_path) {
        let Ok(entries) = dir.read_dir() else { continue };
        for entry in entries.flatten() {
            let name = entry.file_name();
            if name.as_encoded_bytes().starts_with(typed.as_bytes()) && is_executable_file(&entry) {
                names.insert(name);
            }
        }
    }
    names.into_iter().map(CompletionCandidate::new).collect()
}

fn is_executable_file(entry: &DirEntry) -> bool {
    let Ok(metadata) = entry.path().metadata() else { return false };
    metadata.is_file() && metadata.permissions().mode() & 0o111 != 0
}

/// Returns the names of the cluster's objects of this kind that start with `typed`.
fn complete_name(kind: Kind, typed: &str) -> Vec<CompletionCandidate> {
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
        return Vec::new();
    };
    let page = runtime.block_on(list_objects(kind, typed)).unwrap_or_default();

    let names = page.objects.into_iter().filter_map(session::object_name).filter(|name| name.starts_with(typed));
    let mut candidates: Vec<CompletionCandidate> = names.map(CompletionCandidate::new).collect();
    if !page.next.is_empty() {
        // The cluster has more matching names than we fetched. The shell inserts the prefix that all candidates share,
        // which could rule out the names that we have not seen. An extra candidate keeps that shared prefix from
        // growing beyond what the user has typed.
        candidates.push(CompletionCandidate::new(format!("{typed}...")));
    }
    candidates
}

/// Requests the first page of matching objects from the selected cluster. Returns `None` after an error or a timeout.
async fn list_objects(kind: Kind, name_prefix: &str) -> Option<v1::ListResponse> {
    let cluster = ClusterEndpoint::choose(&typed_selection(), &endpoint::environment).ok()?;
    let request = v1::ListRequest {
        kind: kind.into(),
        name_prefix: name_prefix.to_owned(),
        limit: NAMES_MAX,
        // Accept an answer from a manager that has no leader.
        stale: true,
        ..v1::ListRequest::default()
    };
    let client = cluster.client().ok()?;
    client.call_within(LIST_TIMEOUT, request).await.ok()
}

fn context_names() -> Vec<CompletionCandidate> {
    let Some(dir) = context_store::config_dir(&endpoint::environment) else { return Vec::new() };
    let Ok(contexts) = Contexts::load(&dir) else { return Vec::new() };
    contexts.names().into_iter().map(CompletionCandidate::new).collect()
}

/// Returns the arguments of the command line that is being completed.
fn typed_args() -> Vec<OsString> {
    if let Some(args) = bash::typed_args() {
        return args;
    }
    // The other shells pass the command line as the arguments of this process, after `--`.
    std::env::args_os().skip_while(|arg| arg != "--").skip(1).collect()
}

/// Returns the options that select a cluster, such as `--context`, from the command line that is being completed.
fn typed_selection() -> Selection {
    match grammar::parser().ignore_errors(true).try_get_matches_from(typed_args()) {
        Ok(matches) => Selection::from_arg_matches(&matches).unwrap_or_default(),
        Err(_) => Selection::default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_that_name_existing_objects_are_completed() {
        let parser = parser_with_completers();
        let has_names = |path: &str, id: &str| {
            let command = path.split(' ').fold(&parser, |parent, name| parent.find_subcommand(name).unwrap());
            let argument = command.get_arguments().find(|argument| argument.get_id() == id);
            let argument = argument.unwrap_or_else(|| panic!("{path} {id}"));
            argument.get::<ArgValueCompleter>().is_some()
        };
        assert!(has_names("secret rotate", "name") && has_names("secret inspect", "references"));
        assert!(has_names("service create", "secret") && has_names("service rm", "references"));
        assert!(!has_names("secret create", "name"), "a new name");
        assert!(!has_names("service create", "name"), "a new name");
    }
}
