//! Implements the commands: a directory or file for each noun, and for each command without a noun.

mod alert;
pub mod audit;
pub mod backup;
mod config;
pub mod context;
pub mod demo;
mod doctor;
mod env;
mod explain;
pub mod grammar;
mod help;
mod node;
mod operator;
mod rotation;
mod scan;
pub mod secret;
pub mod service;
mod source;
mod stack;
mod status;
pub mod swarm;
mod why;

use wardroom_report::Report;

use crate::arguments::{Demo, DemoCommand};
use crate::connection::endpoint::{self, ClusterEndpoint, EndpointKind};
use crate::input::Input;
use crate::nouns::backup::Backup;
use crate::nouns::context::Context;
use crate::nouns::env::Env;
use crate::nouns::grammar::Arguments;
use crate::nouns::grammar::Noun;
use crate::nouns::stack::Stack;
use crate::nouns::status::Raft;
use crate::nouns::swarm::Swarm;
use crate::output::Output;
use crate::session::Session;

/// Runs the command if it is one that needs no connection to a cluster. For any other command, does nothing and returns
/// `None`.
pub async fn without_cluster(
    command: &Noun,
    arguments: &Arguments,
    input: &Input,
    output: &Output,
) -> Option<Result<(), Report>> {
    Some(match command {
        Noun::Help { about } => help::help(about, output),
        // Unlike the other `context` commands, an import needs a cluster.
        Noun::Context(Context::Import(_)) => return None,
        Noun::Context(command) => context::run(command, &arguments.selection, output),
        Noun::Backup(Backup::Verify(verify)) if !verify.record => backup::restore::verify(verify, input, output),
        Noun::Backup(Backup::Export(export)) => backup::export::run(export, input, output),
        Noun::Stack(Stack::Config(config)) => stack::config(config, input, output),
        Noun::Doctor => doctor::run(&arguments.selection, output).await,
        Noun::Env(Env::Check { template, files }) => env::check::run(template, files, input, output),
        _ => return None,
    })
}

/// The cluster that the command runs on: normally the one that the user has selected. Some commands need this machine's
/// daemon instead, and locking and unlocking need a cluster on this machine.
pub fn target(command: &Noun, arguments: &Arguments) -> Result<ClusterEndpoint, Report> {
    let selection = &arguments.selection;
    let environment = &endpoint::environment;
    match command {
        Noun::Backup(Backup::Restore(_))
        | Noun::Swarm(Swarm::Init(_) | Swarm::Join(_) | Swarm::Leave { .. } | Swarm::Info) => {
            ClusterEndpoint::daemon(selection, environment)
        }
        Noun::Demo(_) => demo::target(arguments),
        // Unlock keys are never sent over the network.
        Noun::Swarm(Swarm::Unlock(_) | Swarm::Lock) => ClusterEndpoint::local(selection, environment),
        _ => ClusterEndpoint::choose(selection, environment),
    }
}

/// Returns the result of a command for which [`ClusterEndpoint::client`] has failed with `error`.
///
/// That is normally just the error. The exception is `scan --staged`, which runs before git commits: it only prints a
/// warning, so that a stopped local cluster doesn't block a commit.
pub fn not_connected(command: &Noun, target: &ClusterEndpoint, error: Report, output: &Output) -> Result<(), Report> {
    match (command, &target.kind) {
        // This only covers local clusters. For a remote cluster, the error means a mistake in the user's settings, such
        // as a missing bundle, and the user should see it.
        (Noun::Scan { staged: true, .. }, EndpointKind::Socket(_) | EndpointKind::Embedded(_)) => {
            scan::skip(&error.message, output)
        }
        _ => Err(error),
    }
}

/// Runs a command on the session's cluster, and adds a hint to its error.
pub async fn on_cluster(command: &Noun, session: &mut Session) -> Result<(), Report> {
    match dispatch(command, session).await {
        Ok(()) => Ok(()),
        Err(report) => Err(Box::pin(explain::with_next_step(report, command, session)).await),
    }
}

async fn dispatch(command: &Noun, session: &mut Session) -> Result<(), Report> {
    match command {
        Noun::Status(args) => status::run(args, session).await,
        Noun::Metrics { listen } => status::metrics::run(listen.as_deref(), session).await,
        Noun::Demo(Demo { command: Some(DemoCommand::Fault(args)), .. }) => demo::fault(args, session).await,
        Noun::Demo(Demo { command: Some(DemoCommand::Slow { state }), .. }) => demo::slow(*state, session).await,
        Noun::Version => status::version::version(session).await,
        Noun::Info => status::version::info(session).await,
        Noun::Why { of, secret } => why::run(of, secret, session).await,
        Noun::Scan { staged: true, .. } => scan::staged(session).await,
        Noun::Scan { places, .. } => scan::run(places, session).await,
        Noun::Context(Context::Import(args)) => Box::pin(context::import::run(args, session)).await,
        Noun::Raft(Raft::Status) => status::raft(session).await,
        Noun::Swarm(command) => Box::pin(swarm::dispatch(command, session)).await,
        Noun::Secret(command) => Box::pin(secret::dispatch(command, session)).await,
        Noun::Rotation(command) => Box::pin(rotation::dispatch(command, session)).await,
        Noun::Config(command) => Box::pin(config::dispatch(command, session)).await,
        Noun::Env(command) => Box::pin(env::dispatch(command, session)).await,
        Noun::Source(command) => Box::pin(source::dispatch(command, session)).await,
        Noun::Service(command) => Box::pin(service::dispatch(command, session)).await,
        Noun::Stack(command) => Box::pin(stack::dispatch(command, session)).await,
        Noun::Node(command) => Box::pin(node::dispatch(command, session)).await,
        Noun::Operator(command) => Box::pin(operator::dispatch(command, session)).await,
        Noun::Team(command) => Box::pin(operator::teams::dispatch(command, session)).await,
        Noun::Backup(command) => Box::pin(backup::dispatch(command, session)).await,
        Noun::Audit(command) => Box::pin(audit::dispatch(command, session)).await,
        Noun::Alert(command) => Box::pin(alert::dispatch(command, session)).await,
        // These commands run without a cluster, or are started by other crates. We list them instead of using `_`, so
        // that the compiler points out any new command that isn't handled.
        Noun::Demo(_)
        | Noun::Learn(_)
        | Noun::Daemon(_)
        | Noun::Doctor
        | Noun::Settings
        | Noun::Help { .. }
        | Noun::Run(_)
        | Noun::Build(_)
        | Noun::Render(_)
        | Noun::Context(_) => Ok(()),
    }
}
