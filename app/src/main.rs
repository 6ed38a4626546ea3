//! The `wardroom` program: parses the command line, runs the command, and prints errors with the next step.
//!
//! Most commands are run by `wardroom_cli`. The modules here have those that need the console or a manager as well:
//! `own_cluster`, `samples` and `share` (`wardroom`, `demo`), `learn`, `offer_docker_swarm` and `open_backup`.
//! `c_library` has settings of the process.
#![allow(unreachable_pub)] // in a binary, `pub` means "for the other modules"

#[cfg(target_env = "gnu")]
#[cfg_attr(not(feature = "embedded"), allow(dead_code, reason = "only a daemon needs all of it"))]
mod c_library;

mod learn;
mod offer_docker_swarm;
#[cfg(feature = "embedded")]
mod open_backup;
#[cfg(feature = "embedded")]
mod own_cluster;
#[cfg(feature = "embedded")]
mod samples;
#[cfg(feature = "embedded")]
mod share;

use std::alloc::System;
use std::io::{self, IsTerminal, Write};
use std::os::unix::process::CommandExt;
use std::process::ExitCode;

use wardroom_api::Client;
use wardroom_cli::standard_output;
use wardroom_commands::advice::Advice;
use wardroom_commands::arguments::{self, Demo, Selection};
use wardroom_commands::command::Command;
use wardroom_commands::connection::context_store::{self, Contexts};
#[cfg(feature = "embedded")]
use wardroom_commands::connection::endpoint::EndpointKind;
use wardroom_commands::connection::endpoint::{self, ClusterEndpoint};
#[cfg(feature = "embedded")]
use wardroom_commands::nouns::backup::credential::OPEN_BACKUP;
use wardroom_commands::nouns::grammar;
use wardroom_commands::nouns::grammar::Arguments;
use wardroom_commands::nouns::grammar::COMMANDS;
use wardroom_commands::nouns::grammar::Noun;
use wardroom_commands::obstacle;
use wardroom_commands::output::config_names;
use wardroom_console::lesson::{OWN_EXECUTABLE, Opened};
use wardroom_console::{OperatorIdentity, TuiOptions, settings};
use wardroom_keys::process_hardening;
use wardroom_report::{Exit, Report};
use zeroizing_alloc::ZeroAlloc;

/// Values and keys pass through buffers of gRPC, TLS and protobuf, which free them without wiping. This allocator wipes
/// each block before it frees it. A buffer that grows leaves nothing behind either, because the allocator always copies
/// it to a new block and wipes the old one. That costs about 20 ns for a block of 1 KiB.
#[global_allocator]
static WIPES_WHAT_IS_FREED: ZeroAlloc<System> = ZeroAlloc(System);

fn main() -> ExitCode {
    #[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
    c_library::search_without_plugins();
    if let Some(ended) = wardroom_agent::run_hidden_command() {
        return ended;
    }
    #[cfg(feature = "embedded")]
    let _ = OPEN_BACKUP.set(open_backup::open_backup);
    harden();
    wardroom_cli::completion::answer_shell();
    let parser = grammar::parser();
    let mut typed = std::env::args_os();
    let program = typed.next();
    let translated = match grammar::translate(&parser, &typed.collect::<Vec<_>>()) {
        Ok(translated) => translated,
        Err(report) => return refuse(&report),
    };
    let parsed = parser
        .try_get_matches_from(program.into_iter().chain(translated.clone()))
        .and_then(|matches| Ok((grammar::from_matches(&matches)?, grammar::change(&matches))));
    let (arguments, change) = match parsed {
        Ok(parsed) => parsed,
        Err(error) => {
            return match grammar::with_next_step(&error, &translated) {
                Some(report) => refuse(&report),
                None => explain(&grammar::without_wrong_tips(error)),
            };
        }
    };

    match check_read_only(&arguments, change).and_then(|()| run(&arguments)).map_err(obstacle::or_next_step) {
        Ok(code) => ExitCode::from(code),
        Err(report) => {
            if !report.quiet {
                // Ignored, because there is no other place to report an error.
                let text = config_names::with_config_names(&report.to_string());
                let _ = writeln!(io::stderr(), "{}", Advice::new(&arguments.selection, &COMMANDS).complete(&text));
            }
            ExitCode::from(report.exit as u8)
        }
    }
}

/// Forbids core files and tracing by other processes of the same user, because every command may handle values, keys
/// and passphrases. Does not affect tasks: the shim that becomes a task has already returned from `main`.
fn harden() {
    for outcome in [process_hardening::forbid_core_files(), process_hardening::forbid_tracing()] {
        if let Err(error) = outcome {
            // Neither call needs a privilege, so a sandbox must have refused it. wardroom still works there.
            let _ = writeln!(io::stderr(), "note: this process could not be hardened: {error}");
        }
    }
}

/// Prints why the command line was refused, and returns the exit code.
fn refuse(report: &Report) -> ExitCode {
    // Ignores a closed pipe.
    let _ = writeln!(io::stderr(), "{report}");
    ExitCode::from(report.exit as u8)
}

/// Prints help, the version or a usage error, and returns the exit code.
fn explain(error: &clap::Error) -> ExitCode {
    if error.kind() == clap::error::ErrorKind::DisplayVersion {
        let words: Vec<String> = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
        if let Err(report) = grammar::check_version_alone(&words) {
            return refuse(&report);
        }
    }
    // Ignores a closed pipe.
    let _ = error.print();
    ExitCode::from(if error.use_stderr() { Exit::Usage as u8 } else { Exit::Ok as u8 })
}

/// With `--read-only`, refuses a command that would change the cluster before it sends anything.
fn check_read_only(arguments: &Arguments, change: Option<&Command>) -> Result<(), Report> {
    let Some(command) = change.filter(|_| arguments.read_only) else { return Ok(()) };
    let hint = match &arguments.command {
        Some(Noun::Run(run)) if run.image.is_some() => {
            "omit --read-only, which is not Docker's option here; `wardroom service create --read-only` makes a \
             container's root file system read-only"
        }
        _ => "omit --read-only to make the change",
    };
    let message = format!("`wardroom {}` changes the cluster, which --read-only forbids", command.path());
    Err(Report::new(Exit::Permission, message).hint(hint))
}

fn run(arguments: &Arguments) -> Result<u8, Report> {
    match &arguments.command {
        None => open_console(arguments),
        Some(Noun::Demo(demo @ Demo { command: None, .. })) => open_demo(demo, arguments, None),
        Some(Noun::Learn(learn)) => learn::run(learn, arguments),
        Some(Noun::Daemon(daemon)) => run_daemon(daemon),
        Some(Noun::Settings) => {
            settings::show(&settings::load(&endpoint::environment)?, &standard_output(arguments))?;
            Ok(Exit::Ok as u8)
        }
        Some(command) => one_thread()?.block_on(wardroom_cli::run(command, arguments)),
    }
}

/// Opens the console on the chosen cluster. Starts the user's own cluster if it does not run.
fn open_console(arguments: &Arguments) -> Result<u8, Report> {
    check_terminal()?;
    follow_switches(console_on(&arguments.selection, arguments)?, arguments)
}

/// Reopens the console whenever the user switches to another cluster, and returns the exit code.
fn follow_switches(mut ended: wardroom_console::Exit, arguments: &Arguments) -> Result<u8, Report> {
    while let wardroom_console::Exit::Switch(context) = ended {
        let selection = Selection { context: Some(context), ..Selection::default() };
        ended = console_on(&selection, arguments).map_err(|report| {
            let hint = report.hint.map(|hint| Advice::new(&selection, &COMMANDS).complete(&hint));
            Report { hint, ..report }
        })?;
    }
    if let wardroom_console::Exit::Start(command) = ended {
        return Err(start_instead(command, arguments));
    }
    Ok(code(&ended))
}

/// Replaces this process by `wardroom COMMAND`, with the same look. Returns only if that fails.
fn start_instead(command: &str, arguments: &Arguments) -> Report {
    let theme = arguments.theme.map(|theme| format!("--theme={theme:?}").to_lowercase());
    let mut program = std::process::Command::new(OWN_EXECUTABLE);
    let error = program.arg0("wardroom").args(arguments.ascii.then_some("--ascii")).args(theme).arg(command).exec();
    Report::failure(format!("cannot start again: {error}")).hint(format!("run `wardroom {command}`"))
}

fn console_on(selection: &Selection, arguments: &Arguments) -> Result<wardroom_console::Exit, Report> {
    let chosen = ClusterEndpoint::choose(selection, &endpoint::environment)?;
    let offered = offer_docker_swarm::offer(&chosen)?;
    // A shell does not make that offer, so the command lines that the console shows have to name the swarm.
    let advice =
        Advice::new(&offered.as_ref().map_or_else(|| selection.clone(), ClusterEndpoint::selection), &COMMANDS);
    let target = offered.unwrap_or(chosen);

    let options = TuiOptions {
        myself: myself(&target),
        target: Some(target.clone()),
        advice,
        ..console_options(arguments, target.context.clone())?
    };
    #[cfg(feature = "embedded")]
    if let EndpointKind::Own(_) = target.place {
        return own_cluster::run_own_cluster(|client, is_own| {
            console(client, TuiOptions { is_own, offers_demo: is_own, ..options })
        });
    }
    one_thread()?.block_on(async {
        let ended = console(target.client()?, options).await?;
        if !matches!(ended, wardroom_console::Exit::Signal(_)) {
            wardroom_cli::resume_swarm_rotations(&standard_output(arguments)).await?;
        }
        Ok(ended)
    })
}

/// The exit code, as in a shell.
fn code(ended: &wardroom_console::Exit) -> u8 {
    match ended {
        wardroom_console::Exit::Quit | wardroom_console::Exit::Switch(_) | wardroom_console::Exit::Start(_) => {
            Exit::Ok as u8
        }
        wardroom_console::Exit::Signal(number) => u8::try_from(128 + number).unwrap_or(u8::MAX),
    }
}

#[cfg(feature = "embedded")]
fn run_daemon(daemon: &arguments::Daemon) -> Result<u8, Report> {
    if daemon.end_tasks {
        return wardroom_node::daemon::end_tasks(&daemon.state_dir, &daemon.socket).map(|()| Exit::Ok as u8);
    }
    #[cfg(target_env = "gnu")]
    c_library::keep_little_freed_memory();
    wardroom_node::daemon::run(wardroom_node::daemon::DaemonOptions {
        state_dir: daemon.state_dir.clone(),
        socket: daemon.socket.clone(),
        docker_socket: !daemon.no_docker_socket,
        group: daemon.group.clone(),
        hostname: daemon.hostname.clone(),
        hooks_dir: daemon.hooks_dir.clone(),
        advertise: daemon.advertise_addr.clone(),
    })
}

#[cfg(not(feature = "embedded"))]
fn run_daemon(_: &arguments::Daemon) -> Result<u8, Report> {
    Err(Report::failure("this wardroom is only a client and cannot be a node of a cluster")
        .hint("use a build with the feature `embedded`"))
}

#[cfg(feature = "embedded")]
fn open_demo(demo: &arguments::Demo, arguments: &Arguments, lesson: Option<Opened>) -> Result<u8, Report> {
    if !demo.headless {
        check_terminal()?;
    }
    let output = standard_output(arguments);
    let shared = demo.sharing.share.then(share::SharedFolder::create).transpose()?;
    let notice = shared.as_ref().map_or_else(Vec::new, share::SharedFolder::lines);
    let options = TuiOptions { lesson, notice, ..console_options(arguments, None)? };
    follow_switches(
        own_cluster::demo(demo, shared.as_ref(), &output, |client, is_own| {
            console(client, TuiOptions { is_own, ..options })
        })?,
        arguments,
    )
}

#[cfg(not(feature = "embedded"))]
fn open_demo(_: &arguments::Demo, _: &Arguments, _: Option<Opened>) -> Result<u8, Report> {
    Err(Report::failure("this wardroom is only a client and cannot start a cluster")
        .hint("use a build with the feature `embedded`"))
}

/// Checks for a terminal before anything is started for the console.
fn check_terminal() -> Result<(), Report> {
    if io::stdin().is_terminal() && io::stdout().is_terminal() {
        return Ok(());
    }
    Err(Report::failure("the console needs a terminal").hint(
        "use the commands instead (`wardroom --help` lists them), or `wardroom demo --headless` for a cluster \
         without a console",
    ))
}

/// The options of the console: from the command line, otherwise from the settings.
fn console_options(arguments: &Arguments, context: Option<String>) -> Result<TuiOptions, Report> {
    let settings = settings::load(&endpoint::environment)?;
    let folder = context_store::folder(&endpoint::environment);
    // Without readable contexts, the console can still open this cluster.
    let known = folder.and_then(|folder| Contexts::load(&folder).ok());
    let contexts = known.map_or_else(Vec::new, |known| known.names().into_iter().map(str::to_owned).collect());
    Ok(TuiOptions {
        ascii: arguments.ascii || settings.ascii,
        read_only: arguments.read_only,
        background: arguments.theme.unwrap_or(settings.theme),
        mouse: settings.mouse,
        no_motion: !settings.motion,
        keys: settings.keys,
        contexts,
        colour: context.as_ref().and_then(|name| settings.contexts.get(name).copied()),
        context,
        ..TuiOptions::default()
    })
}

/// The operator of the console's session, if the client has a certificate.
fn myself(target: &ClusterEndpoint) -> Option<OperatorIdentity> {
    let (id, role) = target.operator()?;
    // A node's certificate is not an operator's, so the managers will refuse the session.
    (!role.is_node()).then(|| OperatorIdentity { id, role: role.word() })
}

async fn console(client: Client, options: TuiOptions) -> Result<wardroom_console::Exit, Report> {
    wardroom_console::run(client, options).await.map_err(|error| Report::failure(error.to_string()))
}

fn one_thread() -> Result<tokio::runtime::Runtime, Report> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Report::failure(format!("cannot start: {error}")).hint("is the limit of open files reached?"))
}
