//! Builds the command line parser from the argument types and the command tables of all nouns.

mod foreign_syntax;
mod overview;
mod refusal;
mod service_options;
mod suggest;
mod table;
mod translate;

pub use refusal::{unknown_option_error, with_next_step, without_wrong_tips};
pub use suggest::commands_with_verb;
pub use table::{COMMANDS, NOUNS};
pub use translate::{translate, translate_typed};

use clap::{ArgAction, ArgMatches, CommandFactory, FromArgMatches};
use clap::{Parser, Subcommand};
use wardroom_report::Report;

use crate::arguments::{Background, Build, Daemon, Demo, Format, GLOBAL_HEADING, Learn, NOUN, Render, Run, Selection};
use crate::command::{Changes, Command, NounHelp, Review};
use crate::nouns::alert::Alert;
use crate::nouns::audit::Audit;
use crate::nouns::backup::Backup;
use crate::nouns::config::Config;
use crate::nouns::context::Context;
use crate::nouns::env::Env;
use crate::nouns::node::Node;
use crate::nouns::operator::Operator;
use crate::nouns::operator::teams::Team;
use crate::nouns::rotation::Rotation;
use crate::nouns::secret::Secret;
use crate::nouns::service::Service;
use crate::nouns::source::Sources;
use crate::nouns::stack::Stack;
use crate::nouns::status::Raft;
use crate::nouns::status::Status;
use crate::nouns::swarm::Swarm;

/// Manage secrets for clusters. Without a command, wardroom opens the console and starts a local cluster if needed.
#[derive(Debug, Parser)]
#[command(name = "wardroom", version, propagate_version = true, disable_help_subcommand = true)]
#[expect(clippy::struct_excessive_bools, reason = "each is a separate flag")]
pub struct Arguments {
    #[command(flatten)]
    pub selection: Selection,

    /// Set the output format: table, json, jsonl or a Go template
    #[arg(long, global = true, value_parser = Format::parse, default_value = "table", help_heading = GLOBAL_HEADING)]
    pub format: Format,

    /// Refuse all changes to the cluster
    #[arg(long, help_heading = GLOBAL_HEADING)]
    pub read_only: bool,

    /// Use only ASCII characters in the console
    #[arg(long)]
    pub ascii: bool,

    /// Use console colors for a dark or light background
    #[arg(long, value_enum, value_name = "BACKGROUND")]
    pub theme: Option<Background>,

    #[command(subcommand)]
    pub command: Option<Noun>,

    /// Whether `--stale` accepts responses that may be out of date.
    #[arg(skip)]
    pub stale: bool,

    /// Whether `--plan` shows the change instead of making it.
    #[arg(skip)]
    pub plan: bool,

    /// Whether `--yes` has confirmed the change.
    #[arg(skip)]
    pub yes: bool,
}

#[derive(Debug, Subcommand)]
pub enum Noun {
    Demo(Demo),
    Learn(Learn),
    Daemon(Daemon),
    Status(Status),
    Metrics {
        /// Serve /metrics and /healthz on this address, e.g. 127.0.0.1:9464
        #[arg(long, value_name = "IP:PORT")]
        listen: Option<String>,
    },
    Version,
    Info,
    Why {
        /// Id or name of the service or task
        #[arg(value_name = "SERVICE|TASK")]
        of: String,
        /// Id, name or unique id prefix
        secret: String,
    },
    Doctor,
    Settings,
    Help {
        /// Manual page or command (default: list the pages of the manual)
        #[arg(value_name = "PAGE|COMMAND")]
        about: Vec<String>,
    },
    Run(Run),
    Build(Build),
    Render(Render),
    Scan {
        /// Files, directories, repositories, local images, or - for stdin
        #[arg(value_name = "PATH|IMAGE|-", required_unless_present = "staged")]
        places: Vec<String>,
        /// Scan the files staged in git; if the cluster is unreachable, warn instead of failing
        #[arg(long, conflicts_with = "places")]
        staged: bool,
    },
    #[command(subcommand)]
    Env(Env),
    #[command(subcommand)]
    Swarm(Swarm),
    #[command(subcommand)]
    Secret(Secret),
    #[command(subcommand)]
    Rotation(Rotation),
    #[command(subcommand)]
    Config(Config),
    #[command(subcommand)]
    Source(Sources),
    #[command(subcommand)]
    Service(Service),
    #[command(subcommand)]
    Stack(Stack),
    #[command(subcommand)]
    Node(Node),
    #[command(subcommand)]
    Operator(Operator),
    #[command(subcommand)]
    Team(Team),
    #[command(subcommand)]
    Context(Context),
    #[command(subcommand)]
    Backup(Backup),
    #[command(subcommand)]
    Raft(Raft),
    #[command(subcommand)]
    Audit(Audit),
    #[command(subcommand)]
    Alert(Alert),
}

/// Defines the `--read-only` flag that we add to each noun and command.
///
/// It can't be a global clap option like the other common ones. Some `service` commands have Docker's own
/// `--read-only`, which makes the container's root file system read-only.
fn read_only_flag() -> clap::Arg {
    clap::Arg::new(READ_ONLY)
        .long("read-only")
        .action(ArgAction::SetTrue)
        .help("Refuse all changes to the cluster")
        .help_heading(GLOBAL_HEADING)
}

const READ_ONLY: &str = "read_only";

/// Defines `--stale`, for the commands that print cluster objects.
fn stale_flag() -> clap::Arg {
    let help = "Allow possibly outdated data if the cluster has no leader";
    clap::Arg::new("stale").long("stale").action(ArgAction::SetTrue).help(help)
}

/// Returns the flags that let the user review a change: none, `--plan`, or both `--plan` and `--yes`.
fn review_flags(review: Review) -> Vec<clap::Arg> {
    let plan = long_flag("plan").help("Show the plan without changing anything");
    match review {
        Review::None => Vec::new(),
        Review::Plan => vec![plan],
        Review::PlanAndPrompt => vec![plan, long_flag("yes").short('y').help("Skip the confirmation prompt")],
    }
}

fn long_flag(name: &'static str) -> clap::Arg {
    clap::Arg::new(name).long(name).action(ArgAction::SetTrue)
}

/// Whether the command prints objects of the cluster, and therefore accepts `--stale`.
fn prints_objects(command: &Command) -> bool {
    let verbs = ["ls", "inspect", "ps", "services", "versions", "holders"];
    (verbs.contains(&command.verb) && command.noun != "context") || command.path() == "audit verify"
}

/// Defines `-f` as a short form of `--format`, for the `inspect` commands.
fn format_flag() -> clap::Arg {
    let help = "Set the output format (short for --format)";
    clap::Arg::new("as_format").short('f').value_name("FORMAT").value_parser(Format::parse).help(help)
}

/// Makes the value of a boolean option optional. Without a value, the option is true.
fn with_optional_bool(option: clap::Arg) -> clap::Arg {
    option.num_args(0..=1).require_equals(true).default_missing_value("true").hide_possible_values(true)
}

/// Converts clap's matches to `Arguments`. Flags such as `--read-only` may appear after the noun or after the verb, so
/// we look for them at every subcommand level.
pub fn from_matches(matches: &ArgMatches) -> Result<Arguments, clap::Error> {
    let mut arguments = Arguments::from_arg_matches(matches)?;
    let levels: Vec<&ArgMatches> =
        std::iter::successors(Some(matches), |&level| level.subcommand().map(|(_, below)| below)).collect();
    arguments.read_only = levels.iter().any(|level| has_flag(level, READ_ONLY));
    arguments.stale = levels.iter().any(|level| has_flag(level, "stale"));
    arguments.plan = levels.iter().any(|level| has_flag(level, "plan"));
    arguments.yes = levels.iter().any(|level| has_flag(level, "yes"));
    // `as_format` is the `-f` option of the `inspect` commands, which overrides `--format`.
    if let Some(format) = levels.iter().find_map(|level| level.try_get_one::<Format>("as_format").ok()?) {
        arguments.format = format.clone();
    }
    Ok(arguments)
}

/// Whether the flag with this id is set. Returns false if the command does not have the flag.
fn has_flag(matches: &ArgMatches, id: &str) -> bool {
    matches!(matches.try_get_one::<bool>(id), Ok(Some(true)))
}

/// Fails if `--version` is combined with anything other than a command's name. clap would just print the version and
/// exit successfully, and a script would wrongly conclude that its command had run.
pub fn check_version_alone(args: &[String]) -> Result<(), Report> {
    let parser = parser();
    let mut other_args = args.iter().filter(|arg| !["--version", "-V"].contains(&arg.as_str()));
    let only_names_command = other_args.try_fold(&parser, |definition, arg| definition.find_subcommand(arg)).is_some();
    if only_names_command {
        return Ok(());
    }
    Err(Report::usage("--version prints the version of wardroom and accepts no other arguments; nothing was done")
        .hint("to specify a version of a secret, use NAME@N or `rollback --to N`"))
}

/// Builds the parser, with the help texts and aliases of [`COMMANDS`].
pub fn parser() -> clap::Command {
    let mut parser = Arguments::command();
    for NounHelp { noun, about, page } in NOUNS {
        parser = parser.mut_subcommand(noun, |definition| {
            definition
                .about(*about)
                .after_help(format!("Manual: wardroom help {page}"))
                .disable_help_subcommand(true)
                .arg(read_only_flag())
        });
    }
    for command in COMMANDS.iter() {
        parser = if command.noun.is_empty() {
            parser.mut_subcommand(command.verb, |definition| configure_command(definition, command))
        } else {
            parser.mut_subcommand(command.noun, |noun| {
                noun.mut_subcommand(command.verb, |definition| configure_command(definition, command))
            })
        };
    }
    overview::with_grouped_commands(parser)
}

/// Completes clap's definition of a command from its entry in the command table: adds the help text, the common options
/// and the alias.
fn configure_command(mut definition: clap::Command, command: &Command) -> clap::Command {
    definition = definition.about(command.help).args(review_flags(command.review));
    let has_own_read_only = definition.get_arguments().any(|option| option.get_long() == Some("read-only"));
    if !has_own_read_only {
        definition = definition.arg(read_only_flag());
    }
    if prints_objects(command) {
        definition = definition.arg(stale_flag());
    }
    if command.verb == "inspect" {
        definition = definition.arg(format_flag());
    }
    definition = definition.mut_args(|argument| configure_argument(argument, command.noun));
    if matches!((command.noun, command.verb), ("service", "create" | "update")) {
        definition = service_options::with_headings(definition);
    }

    if !command.key.is_empty() {
        definition = definition.after_help(format!("Console keys: {}", command.key.replace('.', ". (period)")));
    }
    if !command.alias.is_empty() {
        definition = definition.visible_alias(command.alias);
    }
    definition
}

/// Replaces the placeholder [`NOUN`] in an argument's usage, and makes the values of boolean options optional.
fn configure_argument(argument: clap::Arg, noun: &str) -> clap::Arg {
    let is_detach_flag = argument.get_id() == "detach" && matches!(argument.get_action(), ArgAction::SetTrue);
    match argument.get_value_names() {
        Some([name]) if name == NOUN => {
            let value_name = if noun == "rotation" { "SECRET|ID".to_owned() } else { noun.to_uppercase() };
            argument.value_name(value_name)
        }
        Some([name]) if name == "true|false" => with_optional_bool(argument),
        // Docker also accepts `--detach=false`.
        _ if is_detach_flag => {
            let detach = argument.action(ArgAction::Set).value_name("BOOL");
            with_optional_bool(detach).default_value("false").hide_default_value(true)
        }
        _ => argument,
    }
}

/// Returns the command table's entry for a parsed command line, and whether running that line would change the cluster.
/// Returns `None` if the line names no command.
pub fn command(matches: &ArgMatches) -> Option<(&'static Command, bool)> {
    let (first_word, first_matches) = matches.subcommand()?;
    let (noun, verb, options) = match first_matches.subcommand() {
        Some((verb, options)) => (first_word, verb, options),
        None => ("", first_word, first_matches),
    };
    let command = COMMANDS.iter().find(|command| command.noun == noun && command.verb == verb)?;
    let changes_cluster = match command.changes {
        Changes::Never => false,
        Changes::Always => true,
        Changes::With(option) => has_flag(options, option),
    };
    Some((command, changes_cluster && !has_flag(options, "plan")))
}

/// The command of a parsed line, if that line would change the cluster.
pub fn change(matches: &ArgMatches) -> Option<&'static Command> {
    let (command, changes_cluster) = command(matches)?;
    changes_cluster.then_some(command)
}

#[cfg(test)]
mod foreign_syntax_tests;
#[cfg(test)]
pub mod mentioned_tests;
#[cfg(test)]
mod reference_tests;
#[cfg(test)]
mod refusal_tests;
#[cfg(test)]
mod tests;
