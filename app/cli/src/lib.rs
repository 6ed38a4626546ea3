//! Implements the command line. One file per noun turns arguments into API calls, and answers into tables or JSON.
//!
//! Commands use only the gRPC API, also for a cluster on this machine. Lists and details come from a manager's replica
//! and contain no secret values.
#![allow(unreachable_pub)] // `pub` means "for the other modules"; the list below tells what other crates use

pub mod arguments;
mod audit;
mod audit_forward;
pub mod backup;
pub mod backup_key;
mod backup_restore;
mod batch;
pub mod command;
pub mod completion;
pub mod compose;
pub mod config;
pub mod connect;
mod context;
mod context_import;
pub mod context_store;
mod csv_option;
pub mod did_you_mean;
mod doctor;
pub mod duration;
pub mod enum_names;
mod env;
mod env_mistakes;
mod extract_key;
mod filter;
mod follow_keys;
pub mod follow_rotation;
mod follow_service;
mod go_template;
pub mod grant;
mod holders;
mod id_prefix;
pub mod inspect;
pub mod inspect_service;
pub mod labels;
pub mod manual;
mod metrics;
mod node;
pub mod node_update;
mod operator;
pub mod output;
mod password_prompt;
mod plan;
mod remote;
mod rotation;
pub mod run;
mod scan;
pub mod secret;
pub mod secret_policy;
pub mod secret_revoke;
pub mod secret_rotate;
mod secret_value;
pub mod selected_cluster;
pub mod service;
mod session;
mod setting_text;
pub mod size;
mod source;
mod stack;
mod status;
pub mod swarm;
mod tasks;
mod time;
mod wait;
pub mod why;

use arguments::{
    Arguments, Audit, Backup, Config, Context, Env, Node, Noun, Operator, Raft, Render, Rotation, Secret, Service,
    Sources, Stack, Swarm,
};
use connect::ClusterEndpoint;
use futures_util::future::LocalBoxFuture;
use output::Output;
use run::lender::Lender;
use session::Session;
use wardroom_api::v1::{Role, RotationAction};
use wardroom_ca::RunnerToken;
use wardroom_report::{Exit, Report};

/// Runs one command, against the selected cluster or without any, and returns its exit code. `demo`, `learn` and
/// `daemon` are not run here, because they start their own cluster, nor `settings`, which belongs to the console.
pub fn run<'a>(command: &'a Noun, arguments: &'a Arguments) -> LocalBoxFuture<'a, Result<u8, Report>> {
    Box::pin(async move {
        let mut output = Output::standard(arguments.format.clone());
        let without_cluster = match command {
            Noun::Help { about } => Some(manual::help(about, &mut output)),
            Noun::Context(Context::Import(_)) => None,
            Noun::Context(command) => Some(context::run(command, &arguments.selection, &mut output)),
            Noun::Backup(Backup::Verify(verify)) => Some(backup_restore::verify(verify, &mut output)),
            Noun::Stack(Stack::Config(config)) => Some(stack::config(config, &mut output)),
            Noun::Doctor => Some(doctor::run(&arguments.selection, &mut output).await),
            Noun::Env(Env::Check { template, files }) => Some(env::check(template, files, &mut output)),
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
        (session.stale, session.read_only) = (arguments.stale, arguments.read_only);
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
    run::lender::token(file.as_deref(), &arguments.selection, &connect::environment)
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
            Output::standard(arguments::Format::Table).note(
            "this program rotates secrets on the Docker Swarm, and exits when the rotation ends; Ctrl-C interrupts it",
        );
        }
        let undone = tokio::select! {
            undone = wardroom_docker::active_rotations::idle() => undone,
            _ = tokio::signal::ctrl_c() => return Err(left()),
        };
        if undone.is_empty() {
            return Ok(());
        }
        Err(Report::failure(undone.join("\n")).hint("`wardroom rotation ls` shows the progress of each rotation"))
    })
}

/// The error for a rotation on a Docker Swarm that was interrupted with Ctrl-C.
fn left() -> Report {
    Report::new(Exit::Interrupted, "interrupted; the rotation is not finished")
        .hint("continue with `wardroom rotation resume SECRET`, or undo it with `wardroom rotation cancel SECRET`")
}

/// The cluster that the command runs on. For commands that only a daemon can execute, this is the daemon of this
/// machine.
fn target(command: &Noun, arguments: &Arguments) -> Result<ClusterEndpoint, Report> {
    let (selection, environment) = (&arguments.selection, &connect::environment);
    match command {
        Noun::Backup(Backup::Restore(_))
        | Noun::Swarm(Swarm::Init(_) | Swarm::Join(_) | Swarm::Leave { .. } | Swarm::Info) => {
            ClusterEndpoint::daemon(selection, environment)
        }
        // Unlock keys are never sent over the network.
        Noun::Swarm(Swarm::Unlock(_) | Swarm::Lock { .. }) => ClusterEndpoint::here(selection, environment),
        _ => ClusterEndpoint::choose(selection, environment),
    }
}

async fn on_cluster(command: &Noun, session: &mut Session) -> Result<(), Report> {
    match command {
        Noun::Status => status::run(session).await,
        Noun::Metrics { listen } => metrics::run(listen.as_deref(), session).await,
        Noun::Version => status::version(session).await,
        Noun::Info => status::info(session).await,
        Noun::Why { of, secret } => why::run(of, secret, session).await,
        Noun::Scan { places } => scan::run(places, session).await,
        Noun::Swarm(Swarm::Init(it)) => swarm::init_join_leave::init(it, session).await,
        Noun::Swarm(Swarm::Join(it)) => swarm::init_join_leave::join(it, session).await,
        Noun::Swarm(Swarm::JoinToken(it)) => swarm::join_token::run(it, session).await,
        Noun::Swarm(Swarm::Leave { force }) => swarm::init_join_leave::leave(*force, session).await,
        Noun::Swarm(Swarm::Update(it)) => swarm::update::run(it, session).await,
        Noun::Swarm(Swarm::Unlock(it)) => swarm::unlock::run(it, session).await,
        Noun::Swarm(Swarm::UnlockKey(it)) => swarm::unlock_key::run(it, session).await,
        Noun::Swarm(Swarm::Lock { yes }) => swarm::unlock::lock(*yes, session).await,
        Noun::Swarm(Swarm::Dek(it)) => swarm::dek::run(it, session).await,
        Noun::Swarm(Swarm::Ca(it)) => swarm::ca::run(it, session).await,
        Noun::Swarm(Swarm::StepDown { to }) => swarm::step_down(to.as_deref(), session).await,
        Noun::Swarm(Swarm::Info) => swarm::info::run(session).await,
        Noun::Secret(Secret::Create(it)) => secret::create(it, session).await,
        Noun::Secret(Secret::Ls(it)) => secret::list(it, session).await,
        Noun::Secret(Secret::Inspect(it)) => secret::inspect(it, session).await,
        Noun::Secret(Secret::Update(it)) => secret::update(it, session).await,
        Noun::Secret(Secret::Rm(it)) => secret::remove(&it.references, session).await,
        Noun::Secret(Secret::Rotate(it)) => secret_rotate::rotate(it, session).await,
        Noun::Secret(Secret::Revoke(it)) => secret_revoke::revoke(it, session).await,
        Noun::Secret(Secret::Prune(it)) => secret_policy::prune(it, session).await,
        Noun::Secret(Secret::Versions(it)) => secret::versions(&it.name, session).await,
        Noun::Secret(Secret::Holders(it)) => secret::holders(&it.name, session).await,
        Noun::Rotation(Rotation::Ls(it)) => rotation::list(it, session).await,
        Noun::Rotation(Rotation::Inspect(it)) => rotation::inspect(it, session).await,
        Noun::Rotation(Rotation::Pause(it)) => rotation::steer(&it.references, RotationAction::Pause, session).await,
        Noun::Rotation(Rotation::Resume(it)) => rotation::steer(&it.references, RotationAction::Resume, session).await,
        Noun::Rotation(Rotation::Cancel { reference, detach }) => rotation::cancel(reference, *detach, session).await,
        Noun::Config(Config::Create(it)) => config::create(it, session).await,
        Noun::Config(Config::Ls(it)) => config::list(it, session).await,
        Noun::Config(Config::Inspect(it)) => config::inspect(it, session).await,
        Noun::Config(Config::Rotate(it)) => config::rotate(it, session).await,
        Noun::Config(Config::Rm(it)) => config::remove(&it.references, session).await,
        Noun::Env(Env::Import(it)) => env::import(it, session).await,
        Noun::Env(Env::Ls(it)) => env::list(it, session).await,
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
        Noun::Stack(Stack::Rm { names }) => stack::remove::run(names, session).await,
        Noun::Node(Node::Ls(it)) => node::list(it, session).await,
        Noun::Node(Node::Inspect(it)) => node::inspect(it, session).await,
        Noun::Node(Node::Ps { references, listing }) => node::tasks(references, listing, session).await,
        Noun::Node(Node::Update(it)) => node_update::update(it, session).await,
        Noun::Node(Node::Promote(it)) => node_update::set_role(it, Role::Manager, session).await,
        Noun::Node(Node::Demote(it)) => node_update::set_role(it, Role::Worker, session).await,
        Noun::Node(Node::Rm(it)) => node_update::remove(it, session).await,
        Noun::Operator(Operator::Add(it)) => operator::add(it, session).await,
        Noun::Operator(Operator::Ls(it)) => operator::list(it, session).await,
        Noun::Operator(Operator::Rm { of, yes }) => operator::remove(&of.references, *yes, session).await,
        Noun::Context(Context::Import(it)) => Box::pin(context_import::run(it, session)).await,
        Noun::Backup(Backup::Create(it)) => backup::create(it, session).await,
        Noun::Backup(Backup::Restore(it)) => backup_restore::run(it, session).await,
        Noun::Raft(Raft::Status) => status::raft(session).await,
        Noun::Audit(Audit::Ls { follow }) => audit::list(*follow, session).await,
        Noun::Audit(Audit::Verify) => audit::verify(session).await,
        Noun::Audit(Audit::Forward(it)) => Box::pin(audit_forward::run(it, session)).await,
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
        | Noun::Backup(Backup::Verify(_)) => Ok(()),
    }
}
