//! Turns command lines into jobs for the runtime, and refuses those that the console cannot run.

use std::collections::BTreeSet;
use std::ffi::OsString;

use wardroom_api::v1::{Confidential, GrantChange, ServiceSpec};
use wardroom_commands::arguments::{self};
use wardroom_commands::command::Changes;
use wardroom_commands::command::{Command, Review};
use wardroom_commands::nouns::audit::Audit;
use wardroom_commands::nouns::backup::Backup;
use wardroom_commands::nouns::context::Context;
use wardroom_commands::nouns::grammar;
use wardroom_commands::nouns::grammar::Arguments;
use wardroom_commands::nouns::grammar::COMMANDS;
use wardroom_commands::nouns::grammar::Noun;
use wardroom_commands::nouns::secret::Secret;
use wardroom_commands::nouns::service::Service;
use wardroom_commands::nouns::swarm::Swarm;
use wardroom_commands::output::Stage;

use super::OperationError;
use crate::widgets::Text;

/// Commands to run one after the other.
#[derive(Debug, PartialEq)]
pub struct Job {
    pub requests: Vec<Request>,
    /// What they read for the file name `-`, and as the answer to a prompt.
    pub input: Option<Confidential>,
    pub stage: Stage,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// A command line without the program's name.
    Line(Vec<String>),
    /// From the matrix of grants.
    Grants(Vec<GrantChange>),
    /// From the editor, for the service with this id at the version `expected`.
    Spec { id: String, spec: Box<ServiceSpec>, expected: u64 },
}

/// What a page runs.
#[derive(Debug)]
pub struct Operation {
    /// One for each object.
    pub requests: Vec<Request>,
    pub command: &'static Command,
    /// Whether a read-only session refuses it.
    pub changes: bool,
    /// Whether it reads the hidden field of its page.
    pub reads_input: bool,
    /// Lines below the plan, such as the difference between two texts.
    pub details: Vec<Text>,
}

impl Operation {
    /// There must be at least one line. Only the first is parsed here, because the others differ only in their object,
    /// and there may be thousands.
    pub fn of_lines(lines: Vec<Vec<String>>) -> Result<Self, OperationError> {
        let verbs: BTreeSet<&String> = lines.iter().filter_map(|line| line.get(1)).collect();
        if verbs.len() > 1 {
            return Err(OperationError::MixedChanges { verbs: verbs.into_iter().cloned().collect() });
        }
        let with_dash = lines.iter().filter(|line| line.iter().any(|word| word == "-")).count();
        let parsed = parse(&mut grammar::parser(), lines[0].iter().map(OsString::from))?;
        if with_dash > 1 || (lines.len() > 1 && names_value_file(&parsed.arguments)) {
            return Err(OperationError::OneValueForSeveral);
        }
        let requests = lines.into_iter().map(Request::Line).collect();
        let Parsed { command, changes, .. } = parsed;
        Ok(Self { requests, command, changes, reads_input: with_dash > 0, details: Vec::new() })
    }

    /// A change of services that has no command line.
    pub fn of_services(request: Request) -> Self {
        let command = COMMANDS.iter().find(|command| command.path() == "service update").expect("a known command");
        Self { requests: vec![request], command, changes: true, reads_input: false, details: Vec::new() }
    }

    /// A command without a plan must not be run for one.
    pub fn has_plan(&self) -> bool {
        self.command.review != Review::None && (self.changes || self.command.changes == Changes::Never)
    }

    /// Whether it only prints an answer, so that it needs no page.
    pub fn only_reads(&self) -> bool {
        !self.changes && !self.has_plan() && !self.reads_input
    }

    /// The first command line, for messages.
    pub fn line(&self) -> String {
        match self.requests.first() {
            Some(Request::Line(words)) => words.join(" "),
            _ => self.command.path(),
        }
    }
}

fn names_value_file(arguments: &Arguments) -> bool {
    matches!(&arguments.command, Some(Noun::Secret(Secret::Rotate(rotate))) if rotate.source.file.is_some())
}

pub struct Parsed {
    pub arguments: Arguments,
    command: &'static Command,
    changes: bool,
}

/// Parses a command line without the program's name.
pub fn parse(parser: &mut clap::Command, words: impl Iterator<Item = OsString>) -> Result<Parsed, OperationError> {
    let matches = parser.try_get_matches_from_mut(std::iter::once("wardroom".into()).chain(words))?;
    let arguments = grammar::from_matches(&matches)?;
    let (Some(noun), Some((command, changes))) = (&arguments.command, grammar::command(&matches)) else {
        return Err(OperationError::NoCommand);
    };
    let selection = &arguments.selection;
    let selects = selection.host.is_some() || selection.context.is_some() || selection.bundle.is_some();
    // A new context stores these options.
    if selects && !matches!(noun, Noun::Context(Context::Create { .. })) {
        return Err(OperationError::OtherCluster);
    }
    if arguments.read_only {
        return Err(OperationError::ReadOnlyOption);
    }
    if arguments.plan {
        return Err(OperationError::PlanOption);
    }
    match needs_shell(noun) {
        Some(reason) => Err(OperationError::NeedsShell(reason)),
        None => Ok(Parsed { arguments, command, changes }),
    }
}

/// Why a command cannot run in the console. `None` if it can.
fn needs_shell(command: &Noun) -> Option<&'static str> {
    Some(match command {
        Noun::Run(_) | Noun::Build(_) | Noun::Render(_) => "it starts a program that needs its own terminal",
        Noun::Demo(arguments::Demo { command: None, .. }) | Noun::Learn(_) | Noun::Daemon(_) => {
            "it starts a separate cluster or node"
        }
        Noun::Metrics { listen: Some(_) } | Noun::Audit(Audit::Forward(_)) => "it runs until it is stopped",
        Noun::Audit(Audit::Ls(it)) if it.follow => "it runs until it is stopped; screen 7 shows the audit log live",
        Noun::Service(Service::Logs(it)) if it.follow => {
            "it runs until it is stopped; press l on a service to follow its logs"
        }
        Noun::Swarm(Swarm::Init(_) | Swarm::Join(_) | Swarm::Leave { .. }) | Noun::Backup(Backup::Restore(_)) => {
            "it changes which cluster this machine belongs to"
        }
        Noun::Backup(Backup::Create(it)) if it.file.as_os_str() == "-" => "it writes binary data to standard output",
        Noun::Swarm(Swarm::JoinToken(it)) if it.rotate => return None,
        Noun::Swarm(Swarm::UnlockKey(it)) if it.rotate && it.shares.is_none() => return None,
        Noun::Swarm(Swarm::Unlock(_) | Swarm::UnlockKey(_) | Swarm::JoinToken(_)) => {
            "these options make it read or print a key, which the console does only on dedicated pages"
        }
        _ => return None,
    })
}
