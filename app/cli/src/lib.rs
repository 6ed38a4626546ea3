//! Implements the command line: runs each command, waits for its result, and prints it. [`run()`] is the entry.
//!
//! Commands use only the gRPC API, also for a cluster on this machine. Lists and details come from a manager's replica
//! and contain no secret values.
//!
//! Each noun of the command line has a folder: `audit`, [`backup`], `config`, `context`, `env`, `node`, `operator`,
//! `rotation`, `secret`, `service`, `source`, `stack` and `swarm`. So have the larger commands without a noun:
//! `doctor`, [`mod@run`] (with `build` and `render`) and `status`. `alert`, `help`, `scan` and `why` are files, and
//! [`completion`] answers shells. The commands share these parts, which import no command:
//!
//! | part | what it does |
//! |---|---|
//! | `session` | makes calls, and finds the object that a reference names |
//! | `input` | reads values, keys and passphrases |
//! | `plan` | shows the plan of a change, and asks for confirmation |
//! | `follow` | waits for the result of a change |
//! | `batch` | runs a command on several objects |
//! | `filter`, `tasks`, `go_template` | select and print rows |
#![allow(unreachable_pub)] // in a private module, `pub` means "for the other modules"

mod alert;
mod audit;
pub mod backup;
mod batch;
pub mod completion;
mod config;
mod context;
mod doctor;
mod env;
mod filter;
#[cfg(test)]
mod fixture;
mod follow;
mod go_template;
mod help;
mod input;
mod node;
mod operator;
mod plan;
mod rotation;
pub mod run;
mod scan;
mod secret;
mod service;
mod session;
mod source;
mod stack;
mod status;
mod swarm;
mod tasks;
mod why;

use futures_util::future::LocalBoxFuture;
use wardroom_api::v1::{Role, RotationAction};
use wardroom_ca::RunnerToken;
use wardroom_commands::arguments::{
    self, Alert, Arguments, Audit, Backup, Config, Context, Env, Node, Noun, Operator, Raft, Render, Rotation, Secret,
    Service, Sources, Stack, Swarm, Team,
};
use wardroom_commands::connection::endpoint::{self, ClusterEndpoint};
use wardroom_report::{Exit, Report};

use crate::follow::wait::swarm_rotation_interrupted;
use crate::run::lender::Lender;
use crate::session::Session;

pub use go_template::standard_output;

/// Runs one command, against the selected cluster or without any, and returns its exit code. `demo`, `learn` and
/// `daemon` are not run here, because they start their own cluster, nor `settings`, which belongs to the console.
pub fn run<'a>(command: &'a Noun, arguments: &'a Arguments) -> LocalBoxFuture<'a, Result<u8, Report>> {
    Box::pin(async move {
        let mut output = standard_output(arguments.format.clone());
        let without_cluster = match command {
            Noun::Help { about } => Some(help::help(about, &mut output)),
            Noun::Context(Context::Import(_)) => None,
            Noun::Context(command) => Some(context::run(command, &arguments.selection, &mut output)),
            Noun::Backup(Backup::Verify(verify)) if !verify.record => {
                Some(backup::restore::verify(verify, &mut output))
            }
            Noun::Backup(Backup::Export(export)) => Some(backup::export::run(export, &mut output)),
            Noun::Stack(Stack::Config(config)) => Some(stack::config(config, &mut output)),
            Noun::Doctor => Some(doctor::run(&arguments.selection, &mut output).await),
            Noun::Env(Env::Check { template, files }) => Some(env::check::run(template, files, &mut output)),
            Noun::Render(render @ Render { secrets_dir: Some(dir), .. }) => {
                Some(run::render::from_files(render, dir).await)
            }
            _ => None,
        };
        if let Some(ended) = without_cluster {
            output.flush()?;
            return ended.map(|()| Exit::Ok as u8);
        }
        if let Some(token) = token(command, arguments)? {
            return run_program(command, Lender::Runner(token)).await;
        }
        let target = target(command, arguments)?;
        let mut session = Session::new(target, output)?;
        session.stale = arguments.stale;
        session.read_only = arguments.read_only;
        let ran = match command {
            Noun::Run(_) | Noun::Build(_) | Noun::Render(_) => {
                run_program(command, Lender::Machine(&mut session)).await
            }
            command => on_cluster(command, &mut session).await.map(|()| Exit::Ok as u8),
        };
        // Output that was written before a failure is printed, too.
        session.output.flush()?;
        match ran {
            Err(interrupted) if interrupted.exit == Exit::Interrupted => Err(interrupted),
            ran => {
                let carried = resume_swarm_rotations().await;
                // The error of the command itself has more detail than that of the rotation.
                ran.and_then(|code| carried.map(|()| code))
            }
        }
    })
}

/// The runner's token for a command that starts a program with secrets. It needs no other connection to the cluster.
fn token(command: &Noun, arguments: &Arguments) -> Result<Option<RunnerToken>, Report> {
    let file = match command {
        Noun::Run(run) => &run.token_file,
        Noun::Build(build) => &build.token_file,
        Noun::Render(render) => &render.token_file,
        _ => return Ok(None),
    };
    run::lender::token(file.as_deref(), &arguments.selection, &endpoint::environment)
}

async fn run_program(command: &Noun, lender: Lender<'_>) -> Result<u8, Report> {
    match command {
        Noun::Build(build) => Box::pin(run::build::run(build, lender)).await,
        Noun::Render(render) => Box::pin(run::render::lent(render, lender)).await,
        Noun::Run(run) => Box::pin(run::run(run, lender)).await,
        _ => Ok(Exit::Ok as u8),
    }
}

/// Docker Swarm has no rotations, so this program executes them. Waits until the rotations that it started have ended,
/// or until Ctrl-C leaves them in their current state.
pub fn resume_swarm_rotations() -> LocalBoxFuture<'static, Result<(), Report>> {
    Box::pin(async move {
        if wardroom_docker::active_rotations::is_busy() {
            standard_output(arguments::Format::Table).note(
            "this program rotates secrets on the Docker Swarm, and exits when the rotation ends; Ctrl-C interrupts it",
        );
        }
        let undone = tokio::select! {
            undone = wardroom_docker::active_rotations::idle() => undone,
            _ = tokio::signal::ctrl_c() => return Err(swarm_rotation_interrupted()),
        };
        if undone.is_empty() {
            return Ok(());
        }
        Err(Report::failure(undone.join("\n")).hint("`wardroom rotation ls` shows the progress of each rotation"))
    })
}

/// The cluster that the command runs on. For commands that only a daemon can execute, this is the daemon of this
/// machine.
fn target(command: &Noun, arguments: &Arguments) -> Result<ClusterEndpoint, Report> {
    let selection = &arguments.selection;
    let environment = &endpoint::environment;
    match command {
        Noun::Backup(Backup::Restore(_))
        | Noun::Swarm(Swarm::Init(_) | Swarm::Join(_) | Swarm::Leave { .. } | Swarm::Info) => {
            ClusterEndpoint::daemon(selection, environment)
        }
        // Unlock keys are never sent over the network.
        Noun::Swarm(Swarm::Unlock(_) | Swarm::Lock { .. }) => ClusterEndpoint::local(selection, environment),
        _ => ClusterEndpoint::choose(selection, environment),
    }
}

async fn on_cluster(command: &Noun, session: &mut Session) -> Result<(), Report> {
    match command {
        Noun::Status(it) => status::run(it, session).await,
        Noun::Metrics { listen } => status::metrics::run(listen.as_deref(), session).await,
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
        Noun::Secret(Secret::Rm(it)) => secret::remove(it, session).await,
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
        Noun::Service(Service::Rm(it)) => service::remove(&it.references, session).await,
        Noun::Stack(Stack::Deploy(it)) => stack::deploy(it, session).await,
        Noun::Stack(Stack::Ls) => stack::list::stacks(session).await,
        Noun::Stack(Stack::Services { name, listing }) => stack::list::services(name, listing, session).await,
        Noun::Stack(Stack::Ps { name, listing }) => stack::list::tasks(name, listing, session).await,
        Noun::Stack(Stack::Rm { names, yes }) => stack::remove::run(names, *yes, session).await,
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
        Swarm::Lock { yes } => swarm::unlock::lock(*yes, session).await,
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
        Operator::Rm { of, yes } => operator::remove(&of.references, *yes, session).await,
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
