//! `wardroom run`: runs a program or container with secrets, and erases them when it exits.
//!
//! The secret files belong to a temporary service with one task. That task runs on this machine's worker or, with a
//! runner token, on a worker inside this process. The program starts only after all files are complete, and the command
//! waits for their erasure before it exits.

pub mod build;
mod child;
mod container;
mod descendants;
mod grants;
mod passing_on;
pub mod provider;
mod reload_server;
pub mod render;
mod secret_files;
mod signals;
mod start_program;
mod supervisor;
pub mod template;
mod template_text;
mod temporary_service;
#[cfg(test)]
mod tests;
mod unread_output;
mod user;
mod watch_secrets;

use std::io::Write;
use std::path::PathBuf;

use child::Child;
use container::Container;
use grants::{EnvVariable, RequiredSecrets};
use passing_on::{Output, passes_values_on};
use provider::{ProgramFacts, ProvidedSecrets, SecretProvider};
use reload_server::ReloadResultServer;
use render::Rendering;
use render::reload_pipe::ReloadResultReader;
use rustix::stdio::{stderr, stdout};
use secret_files::{Recipient, SecretFiles};
use signals::{Signals, Termination};
use start_program::ProgramLaunch;
use supervisor::Supervisor;
use wardroom_commands::arguments::{OnChange, Run};
use wardroom_report::{Report, sanitize};

/// Runs the program, and returns its exit code. If a signal has killed the program, this process erases the files and
/// then kills itself with the same signal.
pub async fn run(arguments: &Run, provider: SecretProvider<'_>) -> Result<u8, Report> {
    run_with_rendering(arguments, &Rendering::default(), provider).await
}

/// Implements [`run`]: requests the secrets, runs the program and erases the secrets. `rendering` has its default value
/// unless the program is `wardroom render`.
async fn run_with_rendering(
    arguments: &Run,
    rendering: &Rendering,
    provider: SecretProvider<'_>,
) -> Result<u8, Report> {
    let container = Container::from_arguments(arguments)?;
    check_arguments(arguments)?;
    let user = match &arguments.image {
        None => user::resolve(arguments.user.as_deref())?,
        Some(_) => user::resolve_for_container(arguments.user.as_deref()),
    };

    // From here on, signals no longer kill this process, so that the files are always erased.
    let mut signals = Signals::catch()?;
    // After a rotation, the worker asks this server whether the program works with the new files, and a failure rolls
    // the rotation back. If the program does not react to new files, use the default server, which has no socket.
    let reacts_to_changes = arguments.on_change.is_some() || rendering.has_watch_option;
    let reload_server = if reacts_to_changes { ReloadResultServer::listen() } else { ReloadResultServer::default() };
    let program = ProgramFacts {
        name: program_name(arguments),
        passes_values_on: !rendering.files_with_command.is_empty()
            || passes_values_on(&arguments.command, Output::of_this_process()),
    };
    let (required, mut secrets) = tokio::select! {
        result = provider.request(arguments, &user, program) => {
            result.map_err(|report| grants::explain_refused_variable(report, arguments))?
        }
        number = signals.next_fatal() => return Ok(Termination::Signalled(number).pass_to_caller()),
    };

    // For `render`, this tracks which secret versions are still in the output files. Otherwise it is `None`.
    let rendered_copies = secrets.rendered_copies(&arguments.renders, &rendering.files_with_command);
    let setup = RunSetup { container, user, reload_server, rendering };
    let execution = execute(arguments, setup, &required, &mut secrets, &mut signals);
    let Some(mut rendered_copies) = rendered_copies else {
        let result = execution.await;
        secrets.erase().await;
        return result.map(Termination::pass_to_caller);
    };

    // While `render` runs, and once more after it has exited, tell the managers which versions have left its files.
    let result = tokio::select! {
        result = execution => result,
        never = rendered_copies.keep_confirming_erasures() => match never {},
    };
    rendered_copies.confirm_erasures_after_exit().await;
    secrets.erase().await;
    // Erasing the secrets has made their latest versions outdated as well. If no output file exists, none can contain
    // those versions, so tell the managers that they are gone, too.
    if rendered_copies.are_output_files_absent() {
        rendered_copies.confirm_erasures_after_exit().await;
    }
    result.map(Termination::pass_to_caller)
}

/// Returns the image of a container, or otherwise the program as the user has typed it.
fn program_name(arguments: &Run) -> &str {
    match (&arguments.image, arguments.command.first()) {
        (Some(image), _) => image,
        (None, Some(program)) => program,
        (None, None) => "",
    }
}

/// The parts of a run that are prepared before its secrets are requested.
struct RunSetup<'a> {
    container: Option<Container>,
    user: user::User,
    reload_server: ReloadResultServer,
    rendering: &'a Rendering,
}

/// Waits for the secret files, and then runs the container or program until it exits. If the program has built an
/// image, also searches the image for the secret values.
async fn execute(
    arguments: &Run,
    RunSetup { container, user, mut reload_server, rendering }: RunSetup<'_>,
    required: &RequiredSecrets,
    secrets: &mut ProvidedSecrets<'_>,
    signals: &mut Signals,
) -> Result<Termination, Report> {
    let files = tokio::select! {
        files = secrets.wait_for_files() => files?,
        number = signals.next_fatal() => return Ok(Termination::Signalled(number)),
    };
    warn_about_variables(arguments, required);
    if let Some(container) = container {
        let variables = grants::read_variables(required, &files, Recipient::Container)?;
        return container.run(files.dir, variables, signals).await;
    }

    let (command, image_build) = match &arguments.build {
        Some(options) => {
            let ssh_target = options.ssh_target.as_deref();
            let (command, build) = build::prepare(&arguments.command, &required.grants, ssh_target, &files)?;
            (command, Some(build))
        }
        None => (arguments.command.clone(), None),
    };
    // From now on, the worker can ask whether the program works with its latest secret files.
    reload_server.start_answering_worker(&files.dir);
    let launch = ProgramLaunch {
        secrets_dir: files.dir.clone(),
        is_mounted: files.is_mounted,
        user,
        dir: arguments.workdir.clone(),
        ignored_signals: signals_to_keep_ignored(signals, arguments.on_change),
    };
    let program = Program { launch, command, required, files: &files };

    let status = if let Some(on_change) = arguments.on_change {
        let supervisor = Supervisor::new(on_change, required, &files, signals, &reload_server)?;
        supervisor.run(|| program.start(None)).await?
    } else if rendering.has_watch_option {
        program.run_render_watch(&reload_server, signals).await?
    } else {
        let extra_variable = if image_build.is_some() { build::buildkit_variable() } else { None };
        program.start(extra_variable)?.wait(signals).await?
    };

    // A pipe may still share memory pages with the secret files, so let its reader finish before they are erased.
    let secret_paths: Vec<PathBuf> = required.grants.iter().map(|grant| files.path(&grant.target)).collect();
    unread_output::wait_until_read(&[stdout(), stderr()], &secret_paths, signals).await;
    if let Some(image_build) = image_build
        && status == Termination::Exited(0)
    {
        image_build.check_for_leaks(&arguments.command, &required.grants, &files, arguments.allow_unsearched)?;
    }
    Ok(status)
}

/// Returns the signals that the program should start out ignoring: those that we ignore, except the signal that
/// `--on-change` sends.
///
/// A shell script cannot trap a signal that was ignored when it started. Without the exception, a script under `nohup`
/// would never notice `--on-change signal:HUP`.
fn signals_to_keep_ignored(signals: &Signals, on_change: Option<OnChange>) -> Vec<i32> {
    signals.ignored.iter().copied().filter(|number| on_change != Some(OnChange::Signal(*number))).collect()
}

/// Everything that is needed to start the program, or to start it again with new secrets.
struct Program<'a> {
    launch: ProgramLaunch,
    command: Vec<String>,
    required: &'a RequiredSecrets,
    files: &'a SecretFiles,
}

impl Program<'_> {
    /// Starts the program. Its variables get the values that the secret files have at this moment. `extra_variable` is
    /// set in addition to those.
    fn start(&self, extra_variable: Option<EnvVariable>) -> Result<Child, Report> {
        let mut variables = grants::read_variables(self.required, self.files, Recipient::Process)?;
        if let Some(variable) = extra_variable {
            variables.push(variable);
        }
        Child::start(&self.launch, &self.command, &variables)
    }

    /// Runs `render --watch` as the program. After each change of the secrets, `render` reports whether it could update
    /// its files, and this function passes that report on to the worker.
    async fn run_render_watch(
        &self,
        reload_server: &ReloadResultServer,
        signals: &mut Signals,
    ) -> Result<Termination, Report> {
        let reader = ReloadResultReader::new()?;
        let child = self.start(Some(reader.pipe_variable()))?;
        tokio::select! {
            status = child.wait(signals) => status,
            never = reader.forward(reload_server, self.files, self.required) => match never {},
        }
    }
}

/// Refuses a run without a program or without secrets, and `--on-change` for a container.
fn check_arguments(arguments: &Run) -> Result<(), Report> {
    if arguments.command.is_empty() && arguments.image.is_none() {
        return Err(Report::usage("a command is required").hint("usage: wardroom run --secret NAME -- CMD [ARG...]"));
    }
    if arguments.on_change.is_some() && arguments.image.is_some() {
        return Err(Report::usage("--on-change applies only to programs, not to containers")
            .hint("use a service, which can restart its containers: see `wardroom help rotations`"));
    }

    let has_no_secrets = arguments.secrets.is_empty()
        && arguments.env.is_empty()
        && arguments.env_path.is_empty()
        && arguments.env_prefix.is_empty();
    if has_no_secrets {
        let hint = if arguments.container.plain_env.is_empty() {
            "put --secret NAME or --env VAR=NAME before the command, or start the command without wardroom"
        } else {
            "-e sets only plain variables; use --env VAR=NAME for a secret, or --secret NAME for a file"
        };
        return Err(Report::usage("a secret is required").hint(hint));
    }
    Ok(())
}

/// Prints a note on standard error. Write errors are ignored, because a note must not stop the program.
fn note(text: &str) {
    let _ = writeln!(std::io::stderr(), "note: {text}");
}

/// Warns about variables that contain secret values, and about an `--env-prefix` that probably lacks its final dot.
fn warn_about_variables(arguments: &Run, required: &RequiredSecrets) {
    if required.exposes_env() {
        let value_variables = required.variables.iter().filter(|variable| !variable.is_path);
        let names: Vec<&str> = value_variables.map(|variable| variable.name.as_str()).collect();
        // Write errors are ignored, because a warning must not stop the program.
        let _ = writeln!(
            std::io::stderr(),
            "warning: environment variables can leak: {} can be read by every child process, in /proc, and in the \
             program's logs; a file is safer",
            names.join(", ")
        );
        if matches!(arguments.on_change, Some(OnChange::Signal(_))) {
            note("a signal cannot change a variable; use --on-change restart to give the program each new value");
        }
    }

    // `env import prod` names its secrets `prod.NAME`, so `--env-prefix prod` results in variables named `.NAME`.
    if let Some(prefix) = arguments.env_prefix.iter().find(|prefix| !prefix.ends_with('.'))
        && required.variables.iter().any(|variable| variable.name.starts_with('.'))
    {
        note(&format!("the names of the variables keep the dot; did you mean --env-prefix {}.?", sanitize(prefix)));
    }
}
