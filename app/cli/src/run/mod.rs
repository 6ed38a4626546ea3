//! `wardroom run`: runs a program or container with secrets, and erases them when it ends. A worker holds the files for
//! a service with one task: that of this machine, or with a runner's token one inside this process. The program starts
//! once the files are complete. The command ends after they are erased.

pub mod build;
mod child;
mod container;
mod descendants;
mod grants;
pub mod provider;
mod outcomes;
pub mod render;
mod signals;
mod start_program;
mod supervisor;
pub mod template;
mod temporary_service;
#[cfg(test)]
mod tests;
mod unread_output;
mod user;
mod watch_secrets;
use std::fs::File;
use std::io::Write;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use child::Child;
use container::Container;
use grants::{EnvVariable, RequiredSecrets};
use provider::{SecretProvider, ProvidedSecrets, SecretFiles};
use outcomes::OutcomeServer;
use render::Rendering;
use render::outcome_pipe::OutcomeReader;
use rustix::stdio::{stderr, stdout};
use signals::{Signals, Termination};
use start_program::ProgramLaunch;
use supervisor::Supervisor;
use wardroom_commands::arguments::{OnChange, Run};
use wardroom_report::{Report, sanitize};

/// Returns the exit code of the program. If a signal has ended the program, it ends this process, too, once the files
/// are erased.
pub async fn run(arguments: &Run, provider: SecretProvider<'_>) -> Result<u8, Report> {
    run_for(arguments, &Rendering::default(), provider).await
}

async fn run_for(arguments: &Run, rendering: &Rendering, provider: SecretProvider<'_>) -> Result<u8, Report> {
    let container = Container::of(arguments)?;
    check(arguments)?;
    let user = match &arguments.image {
        None => user::find(arguments.user.as_deref())?,
        Some(_) => user::of_image(arguments.user.as_deref()),
    };
    // From here on, signals no longer end this process, so that the files are always erased.
    let mut signals = Signals::catch()?;
    let outcomes =
        if arguments.on_change.is_some() || rendering.watches { OutcomeServer::listen() } else { OutcomeServer::default() };
    let what = arguments.image.as_ref().or(arguments.command.first()).map_or("", String::as_str);
    let (wanted, mut lent) = tokio::select! {
        lent = provider.lend(arguments, &user, what) => lent.map_err(|report| grants::explain_refused_variable(report, arguments))?,
        number = signals.next_fatal() => return Ok(Termination::Signalled(number).pass_to_caller()),
    };
    let copies = lent.rendered_copies(&arguments.renders, &rendering.files_with_command);
    let running =
        with_secrets(arguments, Program { container, user, outcomes, rendering }, &wanted, &mut lent, &mut signals);
    let Some(mut copies) = copies else {
        let ended = running.await;
        lent.remove().await;
        return ended.map(Termination::pass_to_caller);
    };
    let ended = tokio::select! {
        ended = running => ended,
        never = copies.confirm_continually() => match never {},
    };
    copies.confirm_now().await;
    lent.remove().await;
    // Nothing was rendered, or it was removed, so the versions that the task has had until now are in no file either.
    if copies.are_absent() {
        copies.confirm_now().await;
    }
    ended.map(Termination::pass_to_caller)
}

/// What is prepared for a program before its secrets are requested.
struct Program<'a> {
    container: Option<Container>,
    user: user::User,
    outcomes: OutcomeServer,
    rendering: &'a Rendering,
}

async fn with_secrets(
    arguments: &Run,
    Program { container, user, mut outcomes, rendering }: Program<'_>,
    wanted: &RequiredSecrets,
    lent: &mut ProvidedSecrets<'_>,
    signals: &mut Signals,
) -> Result<Termination, Report> {
    let files = tokio::select! {
        files = lent.files() => files?,
        number = signals.next_fatal() => return Ok(Termination::Signalled(number)),
    };
    if wanted.exposes_env() {
        warn(wanted);
    }
    // `env import prod` names its secrets `prod.NAME`.
    if let Some(prefix) = &arguments.env_prefix
        && wanted.variables.iter().any(|variable| variable.name.starts_with('.'))
    {
        note(&format!("the names of the variables keep the dot; did you mean --env-prefix {}.?", sanitize(prefix)));
    }
    if let Some(container) = container {
        let variables = grants::variables(wanted, &files, true)?;
        return container.run(files.dir, variables, signals).await;
    }
    let command = &arguments.command;
    let builds = arguments.builds.as_ref();
    let begun = builds.map(|ssh| build::begin(command, &wanted.grants, ssh.as_deref(), &files));
    let (words, building) = match begun.transpose()? {
        Some((words, building)) => (words, Some(building)),
        None => (command.clone(), None),
    };
    outcomes.serve(&files.dir);
    let launch = ProgramLaunch {
        secrets_dir: files.dir.clone(),
        is_mounted: files.is_mounted,
        user,
        dir: arguments.workdir.clone(),
        // A shell cannot trap a signal that is ignored at its start, as `nohup` leaves SIGHUP.
        ignored_signals: signals
            .ignored
            .iter()
            .copied()
            .filter(|it| arguments.on_change != Some(OnChange::Signal(*it)))
            .collect(),
    };
    let start = |more: Option<EnvVariable>| {
        let mut variables = grants::variables(wanted, &files, false)?;
        variables.extend(more);
        Child::start(&launch, &words, &variables)
    };
    let status = if let Some(on_change) = arguments.on_change {
        Supervisor::new(on_change, wanted, &files, signals, &outcomes)?.run(|| start(None)).await?
    } else if rendering.watches {
        let reader = OutcomeReader::new()?;
        let child = start(Some(reader.variable()))?;
        tokio::select! {
            status = child.wait(signals) => status?,
            never = reader.pass_on(&outcomes, &files, wanted) => match never {},
        }
    } else {
        start(building.as_ref().and_then(|_| build::variable()))?.wait(signals).await?
    };
    let secrets: Vec<PathBuf> = wanted.grants.iter().map(|grant| files.path(&grant.target)).collect();
    unread_output::wait(&[stdout(), stderr()], &secrets, signals).await;
    if let Some(building) = building.filter(|_| status == Termination::Exited(0)) {
        building.check(command, &wanted.grants, &files, arguments.allow_unsearched)?;
    }
    Ok(status)
}

fn check(arguments: &Run) -> Result<(), Report> {
    if arguments.command.is_empty() && arguments.image.is_none() {
        return Err(Report::usage("a command is required").hint("usage: wardroom run --secret NAME -- CMD [ARG...]"));
    }
    if arguments.on_change.is_some() && arguments.image.is_some() {
        return Err(Report::usage("--on-change applies only to programs, not to containers")
            .hint("use a service, which can restart its containers: see `wardroom help rotations`"));
    }
    let names_none = arguments.secrets.is_empty() && arguments.env.is_empty() && arguments.env_path.is_empty();
    if names_none && arguments.env_prefix.is_none() {
        let next = if arguments.container.plain_env.is_empty() {
            "put --secret NAME or --env VAR=NAME before the command, or start the command without wardroom"
        } else {
            "-e sets only plain variables; use --env VAR=NAME for a secret, or --secret NAME for a file"
        };
        return Err(Report::usage("a secret is required").hint(next));
    }
    Ok(())
}

/// Prints a note. Errors are ignored, because a note must not stop the program.
fn note(text: &str) {
    let _ = writeln!(std::io::stderr(), "note: {text}");
}

fn warn(wanted: &RequiredSecrets) {
    let variables = wanted.variables.iter().filter(|variable| !variable.is_path);
    let names: Vec<&str> = variables.map(|variable| variable.name.as_str()).collect();
    // Errors are ignored, as for a note.
    let _ = writeln!(
        std::io::stderr(),
        "warning: environment variables can leak: {} can be read by every child process, in /proc, and in the \
         program's logs; a file is safer",
        names.join(", ")
    );
}

impl SecretFiles {
    fn path(&self, target: &str) -> PathBuf {
        self.dir.join(target.trim_start_matches('/'))
    }

    /// Opens a file for the program, which then counts as using that version.
    fn open(&self, target: &str) -> std::io::Result<File> {
        let file = File::open(self.path(target))?;
        if let Some(reads) = &self.reads {
            reads.opened_for_program(file.as_fd());
        }
        Ok(file)
    }

    /// Lets the present versions count as those in use, unless a process still has another one.
    fn mark_as_read(&self, wanted: &RequiredSecrets) {
        for grant in &wanted.grants {
            // After an error, the earlier version keeps counting as in use, which is safe.
            let _ = self.open(&grant.target);
        }
    }

    /// The path of the same file as the program sees it. Containers find their files at `/run/secrets`.
    fn path_for_program(&self, target: &str, is_container: bool) -> PathBuf {
        if is_container || self.is_mounted { Path::new("/run/secrets").join(target) } else { self.path(target) }
    }
}
