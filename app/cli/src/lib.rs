//! The command-line front end. Its entry point is [`run()`].
//!
//! Most commands are implemented in `wardroom_commands`. Those that start a program (`run`, `build` and `render`) are
//! in [`mod@run`]. [`completion`] completes command lines for shells. `terminal` prints output and asks for
//! confirmation, and `plan` formats the plans that it prints.
#![allow(unreachable_pub)] // in a private module, `pub` means "for the other modules"

pub mod completion;
mod plan;
mod progress_log;
pub mod run;
mod terminal;

use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use wardroom_ca::RunnerToken;
use wardroom_commands::arguments::{Render, Run};
use wardroom_commands::connection::endpoint;
use wardroom_commands::follow::wait::swarm_rotation_interrupted;
use wardroom_commands::input::Input;
use wardroom_commands::nouns;
use wardroom_commands::nouns::grammar::{Arguments, Noun};
use wardroom_commands::output::Output;
use wardroom_commands::session::Session;
use wardroom_commands::trailing_args;
use wardroom_report::{Exit, Report};

use crate::run::provider::SecretProvider;

pub use terminal::standard_output;

/// Runs one command, and returns its exit code. Connects to the selected cluster only if the command needs it.
///
/// The binary itself handles `demo`, `learn` and `daemon`, which start nodes, and the console's `settings`.
pub fn run<'a>(command: &'a Noun, arguments: &'a Arguments) -> LocalBoxFuture<'a, Result<u8, Report>> {
    Box::pin(async move {
        if let Noun::Run(run) = command {
            check_run_syntax(run)?;
        }

        let output = standard_output(arguments);
        if let Some(result) = run_without_cluster(command, arguments, &output).await {
            output.flush()?;
            return result.map(|()| Exit::Ok as u8);
        }
        if let Some(token) = runner_token(command, arguments)? {
            return run_program(command, SecretProvider::Runner(token)).await;
        }

        let target = nouns::target(command, arguments)?;
        let mut session = match target.client() {
            Ok(client) => Session::new(client, target, Input::Standard, output),
            Err(error) => {
                // This returns `error`, except for `scan --staged`, which is skipped if a local cluster is unavailable.
                nouns::not_connected(command, &target, error, &output)?;
                output.flush()?;
                return Ok(Exit::Ok as u8);
            }
        };
        session.stale = arguments.stale;
        session.read_only = arguments.read_only;
        run_on_cluster(command, &mut session).await
    })
}

/// Refuses options that `wardroom run` does not support, and wardroom's own options after the name of the program.
fn check_run_syntax(run: &Run) -> Result<(), Report> {
    run.foreign.refuse()?;

    // Everything after `--` belongs to the program. The parser drops the `--`, so look for it in the raw arguments.
    let has_separator = std::env::args_os().any(|arg| arg == "--");
    if !has_separator {
        trailing_args::check(&run.command, "`wardroom run` has no plan; to pass it on, put -- before the program")?;
    }
    Ok(())
}

/// Runs a command that needs no cluster. Returns `None`, without running it, if the command does need one.
async fn run_without_cluster(command: &Noun, arguments: &Arguments, output: &Output) -> Option<Result<(), Report>> {
    match command {
        Noun::Render(render @ Render { secrets_dir: Some(dir), .. }) => {
            Some(run::render::render_from_dir(render, dir).await)
        }
        _ => nouns::without_cluster(command, arguments, &Input::Standard, output).await,
    }
}

/// Runs the command, waits for any rotations that it has started on a Docker Swarm, and returns the exit code.
async fn run_on_cluster(command: &Noun, session: &mut Session) -> Result<u8, Report> {
    let command_result = match command {
        Noun::Run(_) | Noun::Build(_) | Noun::Render(_) => {
            run_program(command, SecretProvider::LocalWorker(session)).await
        }
        _ => nouns::on_cluster(command, session).await.map(|()| Exit::Ok as u8),
    };
    // Flush before the result is checked, so that a failed command's output is printed, too.
    session.output.flush()?;
    if command_result.as_ref().is_err_and(|report| report.exit == Exit::Interrupted) {
        return command_result;
    }

    let rotation_result = wait_for_swarm_rotations(&session.output).await;
    // If both have failed, return the command's error, because it has more detail.
    let exit_code = command_result?;
    rotation_result?;
    Ok(exit_code)
}

/// Returns the runner token for `run`, `build` or `render`, if the user has specified one.
///
/// Such a token lets a machine outside the cluster, such as a CI job, fetch secrets without an operator's login.
fn runner_token(command: &Noun, arguments: &Arguments) -> Result<Option<RunnerToken>, Report> {
    let token_file = match command {
        Noun::Run(run) => &run.token_file,
        Noun::Build(build) => &build.token_file,
        Noun::Render(render) => &render.token_file,
        _ => return Ok(None),
    };
    run::provider::find_runner_token(token_file.as_deref(), &arguments.selection, &endpoint::environment)
}

/// Runs one of the commands that start a program with secrets, and returns the program's exit code.
async fn run_program(command: &Noun, provider: SecretProvider<'_>) -> Result<u8, Report> {
    match command {
        Noun::Build(build) => Box::pin(run::build::run(build, provider)).await,
        Noun::Render(render) => Box::pin(run::render::render_from_cluster(render, provider)).await,
        Noun::Run(run) => Box::pin(run::run(run, provider)).await,
        _ => Ok(Exit::Ok as u8),
    }
}

/// Waits for the secret rotations that this process has started on a Docker Swarm.
///
/// Docker cannot rotate secrets, so this process performs each step, and must not exit too early. Ctrl-C ends the wait
/// and leaves the rotations unfinished.
pub fn wait_for_swarm_rotations(output: &Output) -> LocalBoxFuture<'_, Result<(), Report>> {
    Box::pin(async move {
        let explain_long_wait = async {
            // Even a finished rotation needs a moment to write its audit record. Stay quiet for the first second, so
            // that the message below appears only when there is a real wait.
            tokio::time::sleep(Duration::from_secs(1)).await;
            output.info(
                "this process is rotating secrets on the Docker Swarm, and exits when the rotation finishes; press \
                 Ctrl-C to interrupt it",
            );
            std::future::pending().await
        };
        let failures = tokio::select! {
            failures = wardroom_docker::active_rotations::wait_until_idle() => failures,
            never = explain_long_wait => never,
            _ = tokio::signal::ctrl_c() => return Err(swarm_rotation_interrupted()),
        };
        if failures.is_empty() {
            return Ok(());
        }
        Err(Report::failure(failures.join("\n")).hint("`wardroom rotation ls` shows the progress of each rotation"))
    })
}
