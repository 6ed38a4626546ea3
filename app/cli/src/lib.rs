//! Runs a command from a shell. [`run()`] is the entry.
//!
//! The commands are in `wardroom_commands`, except those that start a program: [`mod@run`], with `build` and `render`.
//! [`completion`] answers shells. `terminal` is the front end that prints and asks, and `plan` formats plans for it.
#![allow(unreachable_pub)] // in a private module, `pub` means "for the other modules"

pub mod completion;
mod plan;
pub mod run;
mod terminal;

use futures_util::future::LocalBoxFuture;
use wardroom_ca::RunnerToken;
use wardroom_commands::arguments::Render;
use wardroom_commands::connection::endpoint;
use wardroom_commands::follow::wait::swarm_rotation_interrupted;
use wardroom_commands::nouns::grammar::Arguments;
use wardroom_commands::nouns::grammar::Noun;

use wardroom_commands::input::Input;
use wardroom_commands::nouns;
use wardroom_commands::output::Output;
use wardroom_commands::session::Session;
use wardroom_commands::trailing_words;
use wardroom_report::{Exit, Report};

use crate::run::provider::SecretProvider;

pub use terminal::standard_output;

/// Runs one command, against the selected cluster or without any, and returns its exit code. `demo`, `learn` and
/// `daemon` are not run here, because they start their own cluster, nor `settings`, which belongs to the console.
pub fn run<'a>(command: &'a Noun, arguments: &'a Arguments) -> LocalBoxFuture<'a, Result<u8, Report>> {
    Box::pin(async move {
        if let Noun::Run(run) = command {
            run.foreign.refuse()?;
        }
        // The parser drops a `--` before the program.
        if let Noun::Run(run) = command
            && std::env::args_os().all(|word| word != "--")
        {
            trailing_words::check(
                &run.command,
                "`wardroom run` has no plan; to pass it on, put -- before the program",
            )?;
        }
        let output = standard_output(arguments);
        let without_cluster = match command {
            Noun::Render(render @ Render { secrets_dir: Some(dir), .. }) => {
                Some(run::render::from_files(render, dir).await)
            }
            _ => nouns::without_cluster(command, arguments, &Input::Standard, &output).await,
        };
        if let Some(ended) = without_cluster {
            output.flush()?;
            return ended.map(|()| Exit::Ok as u8);
        }
        if let Some(token) = token(command, arguments)? {
            return run_program(command, SecretProvider::Runner(token)).await;
        }
        let target = nouns::target(command, arguments)?;
        let mut session = match target.client() {
            Ok(client) => Session::new(client, target, Input::Standard, output),
            Err(error) => {
                nouns::not_connected(command, &target, error, &output)?;
                return output.flush().map(|()| Exit::Ok as u8);
            }
        };
        session.stale = arguments.stale;
        session.read_only = arguments.read_only;
        let ran = match command {
            Noun::Run(_) | Noun::Build(_) | Noun::Render(_) => {
                run_program(command, SecretProvider::LocalWorker(&mut session)).await
            }
            command => nouns::on_cluster(command, &mut session).await.map(|()| Exit::Ok as u8),
        };
        // Output that was written before a failure is printed, too.
        session.output.flush()?;
        match ran {
            Err(interrupted) if interrupted.exit == Exit::Interrupted => Err(interrupted),
            ran => {
                let carried = resume_swarm_rotations(&session.output).await;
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
    run::provider::token(file.as_deref(), &arguments.selection, &endpoint::environment)
}

async fn run_program(command: &Noun, provider: SecretProvider<'_>) -> Result<u8, Report> {
    match command {
        Noun::Build(build) => Box::pin(run::build::run(build, provider)).await,
        Noun::Render(render) => Box::pin(run::render::lent(render, provider)).await,
        Noun::Run(run) => Box::pin(run::run(run, provider)).await,
        _ => Ok(Exit::Ok as u8),
    }
}

/// Docker Swarm has no rotations, so this program executes them. Waits until the rotations that it started have ended,
/// or until Ctrl-C leaves them in their current state.
pub fn resume_swarm_rotations(output: &Output) -> LocalBoxFuture<'_, Result<(), Report>> {
    Box::pin(async move {
        // A rotation that the command has seen end still writes its audit record.
        let announce = async {
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
            output.info(
                "this process is rotating secrets on the Docker Swarm, and exits when the rotation finishes; press \
                 Ctrl-C to interrupt it",
            );
            std::future::pending().await
        };
        let undone = tokio::select! {
            undone = wardroom_docker::active_rotations::idle() => undone,
            undone = announce => undone,
            _ = tokio::signal::ctrl_c() => return Err(swarm_rotation_interrupted()),
        };
        if undone.is_empty() {
            return Ok(());
        }
        Err(Report::failure(undone.join("\n")).hint("`wardroom rotation ls` shows the progress of each rotation"))
    })
}
