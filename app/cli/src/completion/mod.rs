//! Completes command lines in bash, zsh and fish, with the names of secrets, services, nodes, operators and contexts.
//! The shell runs this program for each completion, so the names are those of the cluster that the command line
//! selects.

mod bash;

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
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
use wardroom_commands::nouns::grammar::COMMANDS;

use wardroom_commands::nouns::grammar;
use wardroom_commands::session;

/// Set by the shell, to its own name.
const VARIABLE: &str = "WARDROOM_COMPLETE";
/// A completion without names is better than a shell that waits.
const LIST_TIMEOUT: Duration = Duration::from_secs(1);
/// The most names that are offered.
const NAMES_MAX: u32 = 100;

/// Prints the completions and ends this process, if a shell asks for them. Otherwise does nothing.
pub fn answer_shell() {
    let shells = Shells(&[&bash::Bash, &Elvish, &Fish, &Powershell, &Zsh]);
    CompleteEnv::with_factory(parser).var(VARIABLE).shells(shells).complete();
}

/// The parser of the command line, which also knows the values of arguments.
fn parser() -> clap::Command {
    let contexts = |argument: Arg| argument.add(ArgValueCandidates::new(context_names));
    COMMANDS.iter().fold(grammar::parser().mut_arg("context", contexts), |parser, command| {
        let complete = |node: clap::Command| {
            node.mut_args(|argument| match Values::of(command, &argument) {
                Some(values) => argument.add(ArgValueCompleter::new(values)),
                None if command.noun == "context" && argument.is_positional() => contexts(argument),
                None => argument,
            })
        };
        match command.noun {
            "" => parser.mut_subcommand(command.verb, complete),
            noun => parser.mut_subcommand(noun, |noun| noun.mut_subcommand(command.verb, complete)),
        }
    })
}

/// What an argument takes, if the parser does not know it.
#[derive(Clone, Copy)]
enum Values {
    Names(Kind),
    /// The name of a secret, or fields of which `source` has one.
    Grant,
    /// `VAR=NAME`
    Variable,
    Path,
    /// `TEMPLATE:FILE`
    Template,
    /// A program after `--`, and then its files.
    Command,
}

impl Values {
    fn of(command: &Command, argument: &Arg) -> Option<Self> {
        let value = argument.get_value_names()?.first()?.as_str();
        Some(match (argument.get_long(), value) {
            (Some("secret" | "secret-add"), _) => Self::Grant,
            (Some("secret-rm"), _) | (None, "SECRET" | "SECRET|ID" | "NAME[@N]") => Self::Names(Kind::Secret),
            (None, "NAME") if command.noun == "secret" && command.verb != "create" => Self::Names(Kind::Secret),
            (None, "SERVICE" | "SERVICE|TASK" | "SERVICE=REPLICAS") => Self::Names(Kind::Service),
            (None, "NODE" | "self|NODE") => Self::Names(Kind::Node),
            (None, "OPERATOR") => Self::Names(Kind::Operator),
            (_, "VAR=NAME") => Self::Variable,
            (Some("workdir"), "DIR") | (None, "PATH|IMAGE|-") => Self::Path,
            (None, "TEMPLATE:FILE[:COMMAND]") => Self::Template,
            (None, "CMD" | "IMAGE [COMMAND] [ARG...]") => Self::Command,
            _ => return None,
        })
    }
}

impl ValueCompleter for Values {
    fn complete(&self, typed: &OsStr) -> Vec<CompletionCandidate> {
        let Some(typed) = typed.to_str() else { return Vec::new() };
        let paths = |typed: &str| PathCompleter::any().complete(typed.as_ref());
        let secrets = |typed: &str| names(Kind::Secret, typed);
        // Completes what follows the last separator.
        let after = |separator: char, complete: &dyn Fn(&str) -> Vec<CompletionCandidate>| {
            let (head, rest) = typed.split_at(typed.rfind(separator).map_or(0, |at| at + 1));
            complete(rest).into_iter().map(|candidate| candidate.add_prefix(head)).collect()
        };
        let field = typed.rsplit(',').next().and_then(|field| field.split_once('='));
        match (self, field) {
            (Self::Names(kind), _) => names(*kind, typed),
            (Self::Grant, None) => secrets(typed),
            (Self::Grant, Some(("source" | "src", _))) | (Self::Variable, Some(_)) => after('=', &secrets),
            (Self::Grant | Self::Variable, _) => Vec::new(),
            (Self::Path, _) => paths(typed),
            (Self::Template, _) => after(':', &paths),
            (Self::Command, _) => {
                let words = typed_words();
                let Some(dashes) = words.iter().position(|word| word == "--") else { return Vec::new() };
                let is_program = words.get(dashes + 1).is_none_or(|word| word == typed) && !typed.contains('/');
                if is_program { programs(typed) } else { paths(typed) }
            }
        }
    }
}

/// The programs in `PATH` whose names begin like the typed text.
fn programs(typed: &str) -> Vec<CompletionCandidate> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let entries = std::env::split_paths(&path).filter_map(|folder| folder.read_dir().ok()).flatten().flatten();
    let matching = entries.filter(|entry| entry.file_name().as_encoded_bytes().starts_with(typed.as_bytes()));
    let is_program = |file: std::fs::Metadata| file.is_file() && file.permissions().mode() & 0o111 != 0;
    let programs = matching.filter(|entry| entry.path().metadata().is_ok_and(is_program));
    let names: BTreeSet<OsString> = programs.map(|entry| entry.file_name()).collect();
    names.into_iter().map(CompletionCandidate::new).collect()
}

/// The names of the objects of this kind that begin like the typed text. None if the cluster does not answer in time.
fn names(kind: Kind, typed: &str) -> Vec<CompletionCandidate> {
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
        return Vec::new();
    };
    let found = runtime.block_on(async {
        let cluster = ClusterEndpoint::choose(&selection(), &endpoint::environment).ok()?;
        let request = v1::ListRequest {
            kind: kind.into(),
            name_prefix: typed.to_owned(),
            limit: NAMES_MAX,
            stale: true,
            ..v1::ListRequest::default()
        };
        cluster.client().ok()?.call_within(LIST_TIMEOUT, request).await.ok()
    });
    let found = found.unwrap_or_default();
    let names = found.objects.into_iter().filter_map(session::name).filter(|name| name.starts_with(typed));
    // The shell adds what all candidates have in common, which may not be true for the missing ones.
    let more = (!found.next.is_empty()).then(|| format!("{typed}..."));
    names.chain(more).map(CompletionCandidate::new).collect()
}

fn context_names() -> Vec<CompletionCandidate> {
    let contexts = context_store::folder(&endpoint::environment).and_then(|folder| Contexts::load(&folder).ok());
    contexts.map_or_else(Vec::new, |known| known.names().into_iter().map(CompletionCandidate::new).collect())
}

/// The incomplete command line. Other shells than bash pass it after `--`.
fn typed_words() -> Vec<OsString> {
    bash::words().unwrap_or_else(|| std::env::args_os().skip_while(|word| word != "--").skip(1).collect())
}

/// The cluster that the incomplete command line selects.
fn selection() -> Selection {
    let matches = grammar::parser().ignore_errors(true).try_get_matches_from(typed_words()).ok();
    matches.and_then(|matches| Selection::from_arg_matches(&matches).ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    #[test]
    fn arguments_that_name_existing_objects_are_completed() {
        let parser = parser();
        let has_names = |path: &str, argument: &str| {
            let command = path.split(' ').fold(&parser, |node, word| node.find_subcommand(word).unwrap());
            let mut arguments = command.get_arguments();
            let found =
                arguments.find(|known| known.get_id() == argument).unwrap_or_else(|| panic!("{path} {argument}"));
            found.get::<ArgValueCompleter>().is_some()
        };
        assert!(has_names("secret rotate", "name") && has_names("secret inspect", "references"));
        assert!(has_names("service create", "secret") && has_names("service rm", "references"));
        assert!(!has_names("secret create", "name"), "a new name");
        assert!(!has_names("service create", "name"), "a new name");
    }
}
