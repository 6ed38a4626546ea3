//! Implements the commands: a directory or file for each noun, and for each command without a noun.

mod alert;
mod audit;
pub mod backup;
mod config;
mod context;
pub mod demo;
mod doctor;
mod env;
mod help;
mod node;
mod operator;
mod rotation;
mod scan;
mod secret;
pub mod service;
mod source;
mod stack;
mod status;
mod swarm;
mod why;

use wardroom_api::v1::{Role, RotationAction};
use wardroom_report::Report;

use crate::arguments::{
    Alert, Arguments, Audit, Backup, Config, Context, Env, Node, Noun, Operator, Raft, Rotation, Secret, Service,
    Sources, Stack, Swarm, Team,
};
use crate::arguments::{Demo, DemoCommand};
use crate::connection::endpoint::{self, ClusterEndpoint};
use crate::input::Input;
use crate::output::Output;
use crate::session::Session;

/// Runs a command that needs no cluster. Returns `None` for any other.
pub async fn without_cluster(
    command: &Noun,
    arguments: &Arguments,
    input: &Input,
    output: &Output,
) -> Option<Result<(), Report>> {
    Some(match command {
        Noun::Help { about } => help::help(about, output),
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

/// The cluster that the command runs on. For commands that only a daemon can execute, this is the daemon of this
/// machine.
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

pub async fn on_cluster(command: &Noun, session: &mut Session) -> Result<(), Report> {
    match command {
        Noun::Status(it) => status::run(it, session).await,
        Noun::Metrics { listen } => status::metrics::run(listen.as_deref(), session).await,
        Noun::Demo(Demo { command: Some(DemoCommand::Fault(it)), .. }) => demo::fault(it, session).await,
        Noun::Version => status::version::version(session).await,
        Noun::Info => status::version::info(session).await,
        Noun::Why { of, secret } => why::run(of, secret, session).await,
        Noun::Scan { places } => scan::run(places, session).await,
        Noun::Swarm(command) => on_swarm(command, session).await,
        Noun::Alert(command) => on_alert(command, session).await,
        Noun::Secret(Secret::Create(it)) => secret::create(it, session).await,
        Noun::Secret(Secret::Ls(it)) => secret::list(it, session).await,
        Noun::Secret(Secret::Inspect(it)) => secret::inspect(it, session).await,
        Noun::Secret(Secret::Update(it)) => secret::update(it, session).await,
        Noun::Secret(Secret::Rm(it)) => secret::remove::run(&it.references, session).await,
        Noun::Secret(Secret::Rotate(it)) => secret::rotate::run(it, session).await,
        Noun::Secret(Secret::Rollback(it)) => secret::rotate::roll_back(&it.name, it, session).await,
        Noun::Secret(Secret::Exposure(it)) => secret::exposure::run(it, session).await,
        Noun::Secret(Secret::Revoke(it)) => secret::revoke::run(it, session).await,
        Noun::Secret(Secret::WriteOff(it)) => secret::open_copies::write_off(it, session).await,
        Noun::Secret(Secret::Prune(it)) => secret::policy::prune(it, session).await,
        Noun::Secret(Secret::Versions(it)) => secret::versions(&it.name, session).await,
        Noun::Secret(Secret::Holders(it)) => secret::holders(&it.name, session).await,
        Noun::Secret(Secret::Access(it)) => operator::access::of_secret(&it.name, session).await,
        Noun::Rotation(Rotation::Ls(it)) => rotation::list(it, session).await,
        Noun::Rotation(Rotation::Inspect(it)) => rotation::inspect(it, session).await,
        Noun::Rotation(Rotation::Pause(it)) => rotation::steer(&it.references, RotationAction::Pause, session).await,
        Noun::Rotation(Rotation::Resume(it)) => rotation::steer(&it.references, RotationAction::Resume, session).await,
        Noun::Rotation(Rotation::Cancel { reference, detach }) => rotation::cancel(reference, *detach, session).await,
        Noun::Config(Config::Create(it)) => config::create(it, session).await,
        Noun::Config(Config::Ls(it)) => config::list(it, session).await,
        Noun::Config(Config::Inspect(it)) => config::inspect(it, session).await,
        Noun::Config(Config::Rotate(it)) => config::rotate(it, session).await,
        Noun::Config(Config::Rollback(it)) => config::roll_back(it, session).await,
        Noun::Config(Config::Rm(it)) => config::remove(&it.references, session).await,
        Noun::Env(Env::Import(it)) => env::import::run(it, session).await,
        Noun::Env(Env::Ls(it)) => env::list::run(it, session).await,
        Noun::Source(Sources::Add(it)) => source::add(it, session).await,
        Noun::Source(Sources::Ls(it)) => source::list(it, session).await,
        Noun::Source(Sources::Test(it)) => source::test(&it.references, session).await,
        Noun::Source(Sources::Import(it)) => source::import::run(it, session).await,
        Noun::Source(Sources::Ca { name }) => source::certificate(name, session).await,
        Noun::Source(Sources::Rm(it)) => source::remove(&it.references, session).await,
        Noun::Service(Service::Create(it)) => service::create(it, session).await,
        Noun::Service(Service::Ls(it)) => service::list::list(it, session).await,
        Noun::Service(Service::Ps { references, listing }) => service::list::tasks(references, listing, session).await,
        Noun::Service(Service::Inspect(it)) => service::inspect(it, session).await,
        Noun::Service(Service::Update(it)) => Box::pin(service::update::update(it, session)).await,
        Noun::Service(Service::Rollback(it)) => service::update::roll_back(it, session).await,
        Noun::Service(Service::Scale(it)) => Box::pin(service::update::scale(it, session)).await,
        Noun::Service(Service::Logs(it)) => service::logs::logs(it, session).await,
        Noun::Service(Service::Rm(it)) => service::remove::run(&it.references, session).await,
        Noun::Stack(Stack::Deploy(it)) => stack::deploy(it, session).await,
        Noun::Stack(Stack::Ls) => stack::list::stacks(session).await,
        Noun::Stack(Stack::Services { name, listing }) => stack::list::services(name, listing, session).await,
        Noun::Stack(Stack::Ps { name, listing }) => stack::list::tasks(name, listing, session).await,
        Noun::Stack(Stack::Rm { names }) => stack::remove::run(names, session).await,
        Noun::Node(Node::Ls(it)) => node::list(it, session).await,
        Noun::Node(Node::Inspect(it)) => node::inspect(it, session).await,
        Noun::Node(Node::Ps { references, listing }) => node::tasks(references, listing, session).await,
        Noun::Node(Node::Update(it)) => node::update::update(it, session).await,
        Noun::Node(Node::Promote(it)) => node::update::set_role(it, Role::Manager, session).await,
        Noun::Node(Node::Demote(it)) => node::update::set_role(it, Role::Worker, session).await,
        Noun::Node(Node::Rm(it)) => node::update::remove(it, session).await,
        Noun::Operator(command) => on_operator(command, session).await,
        Noun::Team(command) => on_team(command, session).await,
        Noun::Context(Context::Import(it)) => Box::pin(context::import::run(it, session)).await,
        Noun::Backup(Backup::Create(it)) => backup::create::run(it, session).await,
        Noun::Backup(Backup::Restore(it)) => backup::restore::run(it, session).await,
        Noun::Backup(Backup::Schedule(it)) => backup::schedule::set(it, session).await,
        Noun::Backup(Backup::Ls) => backup::schedule::list(session).await,
        Noun::Backup(Backup::Verify(it)) => backup::restore::verify_and_record(it, session).await,
        Noun::Raft(Raft::Status) => status::raft(session).await,
        Noun::Audit(Audit::Ls(it)) => audit::list(it, session).await,
        Noun::Audit(Audit::Verify) => audit::verify(session).await,
        Noun::Audit(Audit::Forward(it)) => Box::pin(audit::forward::run(it, session)).await,
        // These run without a cluster, or are started elsewhere. They are listed so that no new command is forgotten.
        Noun::Demo(_)
        | Noun::Learn(_)
        | Noun::Daemon(_)
        | Noun::Doctor
        | Noun::Settings
        | Noun::Help { .. }
        | Noun::Run(_)
        | Noun::Build(_)
        | Noun::Render(_)
        | Noun::Context(_)
        | Noun::Env(Env::Check { .. })
        | Noun::Stack(Stack::Config(_))
        | Noun::Backup(Backup::Export(_)) => Ok(()),
    }
}

async fn on_swarm(command: &Swarm, session: &mut Session) -> Result<(), Report> {
    match command {
        Swarm::Init(it) => swarm::init_join_leave::init(it, session).await,
        Swarm::Join(it) => swarm::init_join_leave::join(it, session).await,
        Swarm::JoinToken(it) => swarm::join_token::run(it, session).await,
        Swarm::Leave { force } => swarm::init_join_leave::leave(*force, session).await,
        Swarm::Update(it) => swarm::update::run(it, session).await,
        Swarm::Unlock(it) => swarm::unlock::run(it, session).await,
        Swarm::UnlockKey(it) => swarm::unlock_key::run(it, session).await,
        Swarm::Lock => swarm::unlock::lock(session).await,
        Swarm::Dek(it) => swarm::dek::run(it, session).await,
        Swarm::Ca(it) => swarm::ca::run(it, session).await,
        Swarm::StepDown { to } => swarm::step_down(to.as_deref(), session).await,
        Swarm::Info => swarm::info::run(session).await,
    }
}

async fn on_operator(command: &Operator, session: &mut Session) -> Result<(), Report> {
    match command {
        Operator::Add(it) => operator::add(it, session).await,
        Operator::Ls(it) => operator::list::list(it, session).await,
        Operator::Inspect { reference } => operator::access::of_operator(reference, session).await,
        Operator::Update(it) => operator::update(it, session).await,
        Operator::Renew(it) => operator::renew(it, session).await,
        Operator::Rm(it) => operator::remove(&it.references, session).await,
        Operator::Exposure(it) => operator::exposure::run(it, session).await,
    }
}

async fn on_team(command: &Team, session: &mut Session) -> Result<(), Report> {
    match command {
        Team::Create { name, patterns } => operator::teams::create(name, patterns, session).await,
        Team::Ls => operator::teams::list(session).await,
        Team::Update(it) => operator::teams::update(it, session).await,
        Team::Rm { names } => operator::teams::remove(names, session).await,
    }
}

async fn on_alert(command: &Alert, session: &mut Session) -> Result<(), Report> {
    match command {
        Alert::Add(it) => alert::add(it, session).await,
        Alert::Ls => alert::list(session).await,
        Alert::Test { names } => alert::test(names, session).await,
        Alert::Rm { names } => alert::remove(names, session).await,
        Alert::Mute(it) => alert::mute(it, session).await,
        Alert::Unmute { name } => alert::unmute(name, session).await,
        Alert::Update(it) => alert::update(it, session).await,
    }
}
