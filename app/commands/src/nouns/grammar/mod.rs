//! Builds the command line parser from the argument types and the command tables of all nouns.

mod foreign_syntax;
mod overview;
mod refusal;
mod suggest;
mod table;
mod translate;

pub use refusal::{unknown_option, with_next_step, without_wrong_tips};
pub use suggest::with_verb;
pub use table::{COMMANDS, NOUNS};
pub use translate::{translate, translate_typed};

use clap::{ArgAction, ArgMatches, CommandFactory, FromArgMatches};
use clap::{Parser, Subcommand};
use wardroom_report::{EXIT_CODES, Report};

use crate::arguments::{Background, Build, Daemon, Demo, Format, GLOBAL_HEADING, Learn, NOUN, Render, Run, Selection};
use crate::command::{Changes, Command, NounHelp, Review};
use crate::manual;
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

const EXAMPLES: &str = "\
Examples:
  wardroom                                          open the console
  wardroom demo                                     start a temporary cluster with sample data
  wardroom learn                                    take lessons on a temporary cluster
  wardroom swarm init                               create a cluster with this machine's daemon
  wardroom operator add ada --role viewer           create a read-only client certificate
  printf %s \"$PW\" | wardroom secret create db_password -
  wardroom service create --name web --secret db_password -- sleep 1000
  wardroom service create --name web --secret db_password redis:7
  wardroom run --secret db_password -- psql
  wardroom secret rotate session_key --generate 32
  wardroom secret holders db_password --format json";

const WHICH_CLUSTER: &str = "\
wardroom selects the cluster from the first of: --host, --context, WARDROOM_HOST (with WARDROOM_BUNDLE), \
WARDROOM_CONTEXT, the current context, the daemon on this machine, and your local cluster";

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
        /// Manual page or command (default: list all pages and commands)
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

/// `--read-only` after a noun or a verb. Unlike the other common options it is not global, because for a service,
/// Docker's `--read-only` makes the container's root file system read-only.
fn read_only_flag() -> clap::Arg {
    clap::Arg::new(READ_ONLY)
        .long("read-only")
        .action(ArgAction::SetTrue)
        .help("Refuse all changes to the cluster")
        .help_heading(GLOBAL_HEADING)
}

const READ_ONLY: &str = "read_only";

/// `--stale`, for the commands that print cluster objects.
fn stale_flag() -> clap::Arg {
    let help = "Allow possibly outdated data if the cluster has no leader";
    clap::Arg::new("stale").long("stale").action(ArgAction::SetTrue).help(help)
}

fn review_flags(review: Review) -> Vec<clap::Arg> {
    let flag = |name| clap::Arg::new(name).long(name).action(ArgAction::SetTrue);
    let plan = flag("plan").help("Show the plan without changing anything");
    match review {
        Review::None => Vec::new(),
        Review::Plan => vec![plan],
        Review::PlanAndPrompt => vec![plan, flag("yes").short('y').help("Skip the confirmation prompt")],
    }
}

fn prints_objects(command: &Command) -> bool {
    let verbs = ["ls", "inspect", "ps", "services", "versions", "holders"];
    (verbs.contains(&command.verb) && command.noun != "context") || command.path() == "audit verify"
}

/// `-f`, for the `inspect` commands.
fn format_flag() -> clap::Arg {
    let help = "Set the output format (short for --format)";
    clap::Arg::new("as_format").short('f').value_name("FORMAT").value_parser(Format::parse).help(help)
}

/// Makes the value of a boolean option optional. Without a value, the option is true.
fn with_optional_bool(option: clap::Arg) -> clap::Arg {
    option.num_args(0..=1).require_equals(true).default_missing_value("true").hide_possible_values(true)
}

/// Returns the parsed arguments, including the options that may come before or after any word of the command.
pub fn from_matches(matches: &ArgMatches) -> Result<Arguments, clap::Error> {
    let mut arguments = Arguments::from_arg_matches(matches)?;
    let levels = || std::iter::successors(Some(matches), |&level| Some(level.subcommand()?.1));
    let is_set = |option| levels().any(|level| matches!(level.try_get_one::<bool>(option), Ok(Some(true))));
    arguments.read_only = is_set(READ_ONLY);
    arguments.stale = is_set("stale");
    arguments.plan = is_set("plan");
    arguments.yes = is_set("yes");
    if let Some(format) = levels().find_map(|level| level.try_get_one::<Format>("as_format").ok()?) {
        arguments.format = format.clone();
    }
    Ok(arguments)
}

/// Refuses `--version` together with other arguments, because a script would mistake the exit code for success.
pub fn check_version_alone(words: &[String]) -> Result<(), Report> {
    let parser = parser();
    let mut others = words.iter().filter(|word| !["--version", "-V"].contains(&word.as_str()));
    if others.try_fold(&parser, |node, word| node.find_subcommand(word)).is_some() {
        return Ok(());
    }
    Err(Report::usage("--version prints the version of wardroom and accepts no other arguments; nothing was done")
        .hint("to specify a version of a secret, use NAME@N or `rollback --to N`"))
}

/// The parser, with the help texts and aliases of [`COMMANDS`].
pub fn parser() -> clap::Command {
    let pages = format!("Manual (wardroom help PAGE):\n{}", manual::contents());
    let mut parser = Arguments::command()
        .after_help(pages.clone())
        .after_long_help(format!("{pages}\n{EXAMPLES}\n\n{WHICH_CLUSTER}\n\n{EXIT_CODES}"));
    for NounHelp { noun, about, page } in NOUNS {
        parser = parser.mut_subcommand(noun, |node| {
            node.about(*about)
                .after_help(format!("Manual: wardroom help {page}"))
                .disable_help_subcommand(true)
                .arg(read_only_flag())
        });
    }
    for command in COMMANDS.iter() {
        let describe = |node: clap::Command| {
            let node = node.about(command.help).args(review_flags(command.review));
            let has_own_option = node.get_arguments().any(|option| option.get_long() == Some("read-only"));
            let node = if has_own_option { node } else { node.arg(read_only_flag()) };
            let node = if prints_objects(command) { node.arg(stale_flag()) } else { node };
            let node = if command.verb == "inspect" { node.arg(format_flag()) } else { node };
            let node = node.mut_args(|argument| match argument.get_value_names() {
                Some([name]) if name == NOUN => argument.value_name(match command.noun {
                    "rotation" => "SECRET|ID".to_owned(),
                    noun => noun.to_uppercase(),
                }),
                Some([name]) if name == "true|false" => with_optional_bool(argument),
                // Docker also accepts `--detach=false`.
                _ if argument.get_id() == "detach" && matches!(argument.get_action(), ArgAction::SetTrue) => {
                    let detach = argument.action(ArgAction::Set).value_name("BOOL");
                    with_optional_bool(detach).default_value("false").hide_default_value(true)
                }
                _ => argument,
            });
            let node = match command.key {
                "" => node,
                key => node.after_help(format!("Console keys: {}", key.replace('.', ". (period)"))),
            };
            if command.alias.is_empty() { node } else { node.visible_alias(command.alias) }
        };
        parser = if command.noun.is_empty() {
            parser.mut_subcommand(command.verb, describe)
        } else {
            parser.mut_subcommand(command.noun, |noun| noun.mut_subcommand(command.verb, describe))
        };
    }
    overview::grouped(parser)
}

/// The command of a parsed line, and whether the line would change the cluster.
pub fn command(matches: &ArgMatches) -> Option<(&'static Command, bool)> {
    let (first, below) = matches.subcommand()?;
    let noun = if below.subcommand().is_some() { first } else { "" };
    let (verb, options) = below.subcommand().unwrap_or((first, below));
    let command = COMMANDS.iter().find(|command| command.noun == noun && command.verb == verb)?;
    let is_set = |option: &str| matches!(options.try_get_one::<bool>(option), Ok(Some(true)));
    let changes = match command.changes {
        Changes::Never => false,
        Changes::Always => true,
        Changes::With(option) => is_set(option),
    };
    Some((command, changes && !is_set("plan")))
}

/// The command of a parsed line, if that line would change the cluster.
pub fn change(matches: &ArgMatches) -> Option<&'static Command> {
    match command(matches) {
        Some((command, true)) => Some(command),
        _ => None,
    }
}

#[cfg(test)]
mod foreign_syntax_tests;
#[cfg(test)]
pub mod mentioned_tests;
#[cfg(test)]
mod refusal_tests;
#[cfg(test)]
mod tests;
