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
    /// The secret input that the commands read from the file name `-`, or as the answer to a prompt.
    pub input: Option<Confidential>,
    pub stage: Stage,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// A command line without the program's name.
    Line(Vec<String>),
    /// The grants that the user has added or removed in the table of services and secrets, to be sent in one request.
    Grants(Vec<GrantChange>),
    /// A service spec that the user has edited as text. It replaces the spec of the service `id`, unless someone has
    /// changed the service since version `expected`.
    Spec { id: String, spec: Box<ServiceSpec>, expected: u64 },
}

/// The validated requests that a page runs.
#[derive(Debug)]
pub struct Operation {
    /// One request for each object that the operation applies to.
    pub requests: Vec<Request>,
    pub command: &'static Command,
    /// Whether the operation changes something, in which case a read-only session refuses it.
    pub changes: bool,
    /// Whether the command reads secret input, such as a value or a passphrase, from a masked field of the form.
    pub reads_input: bool,
    /// Extra lines to show below the plan, such as the diff of an edited config.
    pub details: Vec<Text>,
}

impl Operation {
    /// Creates an operation from command lines that do the same thing to different objects. Only the first line is
    /// validated here, because there may be thousands.
    pub fn from_lines(lines: Vec<Vec<String>>) -> Result<Self, OperationError> {
        // If there are several lines, each starts with a noun and a verb, as in `node promote`.
        let verbs: BTreeSet<&String> = lines.iter().filter_map(|line| line.get(1)).collect();
        if verbs.len() > 1 {
            return Err(OperationError::MixedChanges { verbs: verbs.into_iter().cloned().collect() });
        }

        let lines_reading_input = lines.iter().filter(|line| line.iter().any(|arg| arg == "-")).count();
        let Parsed { arguments, command, changes } =
            parse_command_line(&mut grammar::parser(), lines[0].iter().map(OsString::from))?;
        // There is only one hidden field or file, so several secrets would all get its value.
        if lines_reading_input > 1 || (lines.len() > 1 && rotates_from_file(&arguments)) {
            return Err(OperationError::OneValueForSeveral);
        }

        let requests = lines.into_iter().map(Request::Line).collect();
        Ok(Self { requests, command, changes, reads_input: lines_reading_input > 0, details: Vec::new() })
    }

    /// Creates an operation for a service update that has no command line.
    pub fn from_service_request(request: Request) -> Self {
        let command = COMMANDS.iter().find(|command| command.path() == "service update").expect("a known command");
        Self { requests: vec![request], command, changes: true, reads_input: false, details: Vec::new() }
    }

    /// Whether the command can do a dry run that only computes its plan. If it cannot, running it for a plan would
    /// actually execute it.
    pub fn has_plan(&self) -> bool {
        let supports_dry_run = self.command.review != Review::None;
        // Some commands change the cluster only with an option, such as `--rotate`. Without it, they make no plan.
        let can_command_change = self.command.changes != Changes::Never;
        let lacks_changing_option = can_command_change && !self.changes;
        supports_dry_run && !lacks_changing_option
    }

    /// Whether the command only prints information, so that it can run without a page.
    pub fn only_reads(&self) -> bool {
        !self.changes && !self.has_plan() && !self.reads_input
    }

    /// The first command line, for messages.
    pub fn first_command_line(&self) -> String {
        match self.requests.first() {
            Some(Request::Line(args)) => args.join(" "),
            _ => self.command.path(),
        }
    }
}

fn rotates_from_file(arguments: &Arguments) -> bool {
    matches!(&arguments.command, Some(Noun::Secret(Secret::Rotate(rotate))) if rotate.source.file.is_some())
}

pub struct Parsed {
    pub arguments: Arguments,
    command: &'static Command,
    changes: bool,
}

/// Parses a command line without the program's name. Refuses commands and options that do not work in the console.
pub fn parse_command_line(
    parser: &mut clap::Command,
    args: impl Iterator<Item = OsString>,
) -> Result<Parsed, OperationError> {
    let matches = parser.try_get_matches_from_mut(std::iter::once("wardroom".into()).chain(args))?;
    let arguments = grammar::from_matches(&matches)?;
    let (Some(noun), Some((command, changes))) = (&arguments.command, grammar::command(&matches)) else {
        return Err(OperationError::NoCommand);
    };

    let selection = &arguments.selection;
    let selects_cluster = selection.host.is_some() || selection.context.is_some() || selection.bundle.is_some();
    // `context create` does not connect with these options. It only stores them in the new context.
    if selects_cluster && !matches!(noun, Noun::Context(Context::Create { .. })) {
        return Err(OperationError::OtherCluster);
    }
    if arguments.read_only {
        return Err(OperationError::ReadOnlyOption);
    }
    if arguments.plan {
        return Err(OperationError::PlanOption);
    }
    match reason_to_need_shell(noun) {
        Some(reason) => Err(OperationError::NeedsShell(reason)),
        None => Ok(Parsed { arguments, command, changes }),
    }
}

/// Why a command cannot run in the console. `None` if it can.
fn reason_to_need_shell(command: &Noun) -> Option<&'static str> {
    Some(match command {
        Noun::Run(_) | Noun::Build(_) | Noun::Render(_) => "it starts a program that needs its own terminal",
        Noun::Demo(arguments::Demo { command: None, .. }) | Noun::Learn(_) | Noun::Daemon(_) => {
            "it starts a separate cluster or node"
        }
        Noun::Metrics { listen: Some(_) } | Noun::Audit(Audit::Forward(_)) => "it runs until it is stopped",
        Noun::Audit(Audit::Ls(ls)) if ls.follow => "it runs until it is stopped; screen 7 shows the audit log live",
        Noun::Service(Service::Logs(logs)) if logs.follow => {
            "it runs until it is stopped; press l on a service to follow its logs"
        }
        Noun::Swarm(Swarm::Init(_) | Swarm::Join(_) | Swarm::Leave { .. }) | Noun::Backup(Backup::Restore(_)) => {
            "it changes which cluster this machine belongs to"
        }
        Noun::Backup(Backup::Create(create)) if create.file.as_os_str() == "-" => {
            "it writes binary data to standard output"
        }
        // These rotations are exempt from the rule below, because the console can show the new token or key later.
        Noun::Swarm(Swarm::JoinToken(token)) if token.rotate => return None,
        Noun::Swarm(Swarm::UnlockKey(key)) if key.rotate && key.shares.is_none() => return None,
        Noun::Swarm(Swarm::Unlock(_) | Swarm::UnlockKey(_) | Swarm::JoinToken(_)) => {
            "these options make it read or print a key, which the console does only on dedicated pages"
        }
        _ => return None,
    })
}
