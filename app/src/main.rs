//! The `wardroom` program: parses the command line, runs the command, and prints errors with the next step.
//!
//! Most commands are run by `wardroom_cli`. The modules here implement those that also need the console or a manager:
//! `own_cluster`, `samples` and `share` for `wardroom` and `wardroom demo`, and `learn`, `offer_docker_swarm` and
//! `open_backup`. `c_library` configures the C library for this process.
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
use std::ffi::OsString;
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
use wardroom_commands::nouns::backup::credential::DECRYPT_BACKUP;
use wardroom_commands::nouns::grammar::{self, Arguments, COMMANDS, Noun};
use wardroom_commands::obstacle;
use wardroom_commands::output::config_names;
use wardroom_console::lesson::{OWN_EXECUTABLE, OpenedLesson};
use wardroom_console::{Exit as ConsoleExit, OperatorIdentity, TuiOptions, settings};
use wardroom_keys::process_hardening;
use wardroom_report::{Exit, Report};
use zeroizing_alloc::ZeroAlloc;

/// The global allocator, which overwrites every block with zeros before it frees it.
///
/// Secrets and keys pass through gRPC, TLS and protobuf buffers that those libraries free without wiping. Growing a
/// buffer leaves no copy behind either, because the allocator moves it to a new block and wipes the old one. Wiping
/// costs about 20 ns for a block of 1 KiB.
#[global_allocator]
static WIPING_ALLOCATOR: ZeroAlloc<System> = ZeroAlloc(System);

fn main() -> ExitCode {
    #[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
    c_library::disable_nss_plugins();
    // The agent runs this same program as a helper process, for example to start a task.
    if let Some(exit_code) = wardroom_agent::run_hidden_command() {
        return exit_code;
    }
    // The commands cannot depend on the manager's code, so they get the function that decrypts backups from here.
    #[cfg(feature = "embedded")]
    let _ = DECRYPT_BACKUP.set(open_backup::open_backup);
    harden_process();
    wardroom_cli::completion::complete_if_requested();

    let CommandLine { arguments, changing_command } = match parse_command_line() {
        Ok(command_line) => command_line,
        Err(exit_code) => return exit_code,
    };
    let result = check_read_only(&arguments, changing_command).and_then(|()| run(&arguments));
    match result {
        Ok(code) => ExitCode::from(code),
        Err(report) => print_command_error(&obstacle::with_default_hint(report), &arguments.selection),
    }
}

struct CommandLine {
    arguments: Arguments,
    /// The selected subcommand, if it would change the cluster. `None` for a read-only one. `--read-only` checks this.
    changing_command: Option<&'static Command>,
}

/// Parses the arguments of this process. If there is no command to run, prints the help, the version or a usage error,
/// and returns the exit code as the error.
fn parse_command_line() -> Result<CommandLine, ExitCode> {
    let parser = grammar::parser();
    let mut raw_args = std::env::args_os();
    let program = raw_args.next();
    let typed_args: Vec<OsString> = raw_args.collect();
    // Rewrite the commands and options of other tools, such as Docker, to our own spelling.
    let args = grammar::translate(&parser, &typed_args).map_err(|report| print_usage_error(&report))?;

    let matches = parser
        .try_get_matches_from(program.into_iter().chain(args.clone()))
        .map_err(|error| print_parse_error(error, &args))?;
    let arguments = grammar::from_matches(&matches).map_err(|error| print_parse_error(error, &args))?;
    Ok(CommandLine { arguments, changing_command: grammar::change(&matches) })
}

/// Disables core dumps, and tracing by other processes of the same user, because any command may have secrets in
/// memory.
///
/// Child processes, including tasks, inherit the ban on core dumps. They do not inherit the ban on tracing, and the
/// helper process that starts a task never calls this function.
fn harden_process() {
    for result in [process_hardening::forbid_core_files(), process_hardening::forbid_tracing()] {
        if let Err(error) = result {
            // Neither call needs a privilege, so a sandbox must have blocked it. Print a note and carry on.
            let _ = writeln!(io::stderr(), "note: this process could not be hardened: {error}");
        }
    }
}

/// Prints a command's error, and returns the exit code.
///
/// If the error suggests further commands, the options that selected the cluster, such as `--context`, are added to
/// them. The user can then paste them as they are.
fn print_command_error(report: &Report, selection: &Selection) -> ExitCode {
    if !report.quiet {
        // The managers store the config `app` as a secret, and their messages call it `secret config/app`.
        let text = config_names::with_config_names(&report.to_string());
        // A write error is ignored, because it cannot be reported anywhere.
        let _ = writeln!(io::stderr(), "{}", Advice::new(selection, &COMMANDS).add_cluster_options(&text));
    }
    ExitCode::from(report.exit as u8)
}

/// Prints why the command line was refused, and returns the exit code.
fn print_usage_error(report: &Report) -> ExitCode {
    // A write error is ignored, because it cannot be reported anywhere.
    let _ = writeln!(io::stderr(), "{report}");
    ExitCode::from(report.exit as u8)
}

/// Prints wardroom's own advice for an error of the parser, or otherwise clap's message. Returns the exit code.
fn print_parse_error(error: clap::Error, args: &[OsString]) -> ExitCode {
    match grammar::with_next_step(&error, args) {
        Some(report) => print_usage_error(&report),
        None => print_clap_message(&grammar::without_wrong_tips(error)),
    }
}

/// Prints the help, the version or a usage error, all of which clap returns as errors. Returns the exit code.
fn print_clap_message(error: &clap::Error) -> ExitCode {
    if error.kind() == clap::error::ErrorKind::DisplayVersion {
        let args: Vec<String> = std::env::args_os().skip(1).map(|arg| arg.to_string_lossy().into_owned()).collect();
        if let Err(report) = grammar::check_version_alone(&args) {
            return print_usage_error(&report);
        }
    }
    // A write error is ignored, because the output may be piped to a program such as `head`.
    let _ = error.print();
    ExitCode::from(if error.use_stderr() { Exit::Usage as u8 } else { Exit::Ok as u8 })
}

/// If `--read-only` is set, fails for a command that would change the cluster. `changing_command` is `Some` for
/// such a command. This runs before any request is sent.
fn check_read_only(arguments: &Arguments, changing_command: Option<&Command>) -> Result<(), Report> {
    if !arguments.read_only {
        return Ok(());
    }
    let Some(command) = changing_command else { return Ok(()) };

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

/// Runs the command that `arguments` select, or opens the console if there is none. Returns the exit code.
fn run(arguments: &Arguments) -> Result<u8, Report> {
    match &arguments.command {
        None => open_console(arguments),
        // `demo` with a subcommand talks to a running demo, and is handled below like any other command.
        Some(Noun::Demo(demo @ Demo { command: None, .. })) => open_demo(demo, arguments, None),
        Some(Noun::Learn(learn)) => learn::run(learn, arguments),
        Some(Noun::Daemon(daemon)) => run_daemon(daemon),
        Some(Noun::Settings) => {
            settings::show(&settings::load(&endpoint::environment)?, &standard_output(arguments))?;
            Ok(Exit::Ok as u8)
        }
        Some(command) => single_thread_runtime()?.block_on(wardroom_cli::run(command, arguments)),
    }
}

/// Implements `wardroom` without a command: opens the console on the selected cluster, and returns the exit code.
fn open_console(arguments: &Arguments) -> Result<u8, Report> {
    check_terminal()?;
    let console_exit = run_console_on(&arguments.selection, arguments)?;
    handle_console_exit(console_exit, arguments)
}

/// Does what the user has asked for when closing the console: reopens it on another cluster, starts another command, or
/// quits. Returns the exit code.
fn handle_console_exit(mut console_exit: ConsoleExit, arguments: &Arguments) -> Result<u8, Report> {
    loop {
        match console_exit {
            ConsoleExit::Switch(context) => console_exit = run_console_on_context(context, arguments)?,
            ConsoleExit::Start(command) => return Err(exec_wardroom(command, arguments)),
            ConsoleExit::Quit => return Ok(Exit::Ok as u8),
            // As in a shell, the exit code after a signal is 128 plus its number.
            ConsoleExit::Signal(number) => return Ok(u8::try_from(128 + number).unwrap_or(u8::MAX)),
        }
    }
}

/// Runs the console on the cluster of the saved `context`. If that fails and the error suggests a command, `--context`
/// is added to that command.
fn run_console_on_context(context: String, arguments: &Arguments) -> Result<ConsoleExit, Report> {
    let selection = Selection { context: Some(context), ..Selection::default() };
    run_console_on(&selection, arguments).map_err(|report| {
        let hint = report.hint.map(|hint| Advice::new(&selection, &COMMANDS).add_cluster_options(&hint));
        Report { hint, ..report }
    })
}

/// Replaces this process with `wardroom COMMAND`, and keeps `--ascii` and `--theme`. Returns only if that fails.
fn exec_wardroom(command: &str, arguments: &Arguments) -> Report {
    let mut process = std::process::Command::new(OWN_EXECUTABLE);
    process.arg0("wardroom");
    if arguments.ascii {
        process.arg("--ascii");
    }
    if let Some(theme) = arguments.theme {
        process.arg(format!("--theme={theme:?}").to_lowercase());
    }
    let error = process.arg(command).exec();
    Report::failure(format!("cannot start again: {error}")).hint(format!("run `wardroom {command}`"))
}

/// Runs the console on the selected cluster until it is closed. Starts the user's own cluster first if necessary, but
/// offers this machine's Docker Swarm instead of creating a new cluster.
///
/// Afterwards, waits for the secret rotations that the console has started on a Docker Swarm. It does not wait if a
/// signal has closed the console.
fn run_console_on(selection: &Selection, arguments: &Arguments) -> Result<ConsoleExit, Report> {
    let selected_cluster = ClusterEndpoint::choose(selection, &endpoint::environment)?;
    let (target, advice) = match offer_docker_swarm::offer(&selected_cluster)? {
        // The user chose the Docker Swarm at our prompt, but other commands do not prompt. So the command lines that
        // the console suggests need an option that selects the Swarm.
        Some(swarm) => {
            let advice = Advice::new(&swarm.selection(), &COMMANDS);
            (swarm, advice)
        }
        None => (selected_cluster, Advice::new(selection, &COMMANDS)),
    };
    let options = TuiOptions {
        myself: operator_identity(&target),
        target: Some(target.clone()),
        advice,
        ..console_options(arguments, target.context.clone())?
    };

    #[cfg(feature = "embedded")]
    if let EndpointKind::Embedded(_) = target.kind {
        return own_cluster::run_own_cluster(|client, managers| {
            let hosts_cluster = managers == own_cluster::Managers::InThisProcess;
            run_console(client, TuiOptions { hosts_cluster, offers_demo: hosts_cluster, ..options })
        });
    }
    single_thread_runtime()?.block_on(async {
        let console_exit = run_console(target.client()?, options).await?;
        if !matches!(console_exit, ConsoleExit::Signal(_)) {
            wardroom_cli::wait_for_swarm_rotations(&standard_output(arguments)).await?;
        }
        Ok(console_exit)
    })
}

#[cfg(feature = "embedded")]
fn run_daemon(daemon: &arguments::Daemon) -> Result<u8, Report> {
    if daemon.end_tasks {
        return wardroom_node::daemon::end_tasks(&daemon.state_dir, &daemon.socket).map(|()| Exit::Ok as u8);
    }
    #[cfg(target_env = "gnu")]
    c_library::limit_retained_memory();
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

/// Runs a demo cluster, and opens the console on it unless the demo is headless. Returns the exit code. The console
/// shows the `lesson`, if there is one.
#[cfg(feature = "embedded")]
fn open_demo(demo: &arguments::Demo, arguments: &Arguments, lesson: Option<OpenedLesson>) -> Result<u8, Report> {
    if !demo.headless {
        check_terminal()?;
    }
    let output = standard_output(arguments);
    let shared_dir = demo.sharing.share.then(share::SharedDir::create).transpose()?;
    let notice = match &shared_dir {
        Some(shared_dir) => shared_dir.instructions(),
        None => Vec::new(),
    };
    let options = TuiOptions { lesson, notice, ..console_options(arguments, None)? };

    let console_exit = own_cluster::run_demo(demo, shared_dir.as_ref(), &output, |client, managers| {
        let hosts_cluster = managers == own_cluster::Managers::InThisProcess;
        run_console(client, TuiOptions { hosts_cluster, ..options })
    })?;
    handle_console_exit(console_exit, arguments)
}

#[cfg(not(feature = "embedded"))]
fn open_demo(_: &arguments::Demo, _: &Arguments, _: Option<OpenedLesson>) -> Result<u8, Report> {
    Err(Report::failure("this wardroom is only a client and cannot start a cluster")
        .hint("use a build with the feature `embedded`"))
}

/// Fails unless standard input and output are a terminal. Call this before a cluster is started for the console.
fn check_terminal() -> Result<(), Report> {
    if io::stdin().is_terminal() && io::stdout().is_terminal() {
        return Ok(());
    }
    Err(Report::failure("the console needs a terminal").hint(
        "use the commands instead (`wardroom --help` lists them), or `wardroom demo --headless` for a cluster \
         without a console",
    ))
}

/// Returns the options of the console. The command line takes precedence over the settings file. `context` is the name
/// of the selected context, if any, to which the settings may assign a colour.
fn console_options(arguments: &Arguments, context: Option<String>) -> Result<TuiOptions, Report> {
    let settings = settings::load(&endpoint::environment)?;
    Ok(TuiOptions {
        ascii: arguments.ascii || settings.ascii,
        read_only: arguments.read_only,
        background: arguments.theme.unwrap_or(settings.theme),
        mouse: settings.mouse,
        no_motion: !settings.motion,
        keys: settings.keys,
        contexts: context_names(),
        colour: context.as_ref().and_then(|name| settings.contexts.get(name).copied()),
        context,
        ..TuiOptions::default()
    })
}

/// Returns the names of the saved contexts. Errors are ignored, because the console also works without contexts.
fn context_names() -> Vec<String> {
    let Some(dir) = context_store::config_dir(&endpoint::environment) else { return Vec::new() };
    let Ok(contexts) = Contexts::load(&dir) else { return Vec::new() };
    contexts.names().into_iter().map(str::to_owned).collect()
}

/// Returns the id and role of the operator (the user) whose certificate the console connects with. Returns `None` if
/// the connection does not use an operator's certificate.
fn operator_identity(target: &ClusterEndpoint) -> Option<OperatorIdentity> {
    let (id, role) = target.operator()?;
    // A node's certificate does not identify an operator, and the managers will refuse the session.
    (!role.is_node()).then(|| OperatorIdentity { id, role: role.label() })
}

async fn run_console(client: Client, options: TuiOptions) -> Result<ConsoleExit, Report> {
    wardroom_console::run(client, options).await.map_err(|error| Report::failure(error.to_string()))
}

fn single_thread_runtime() -> Result<tokio::runtime::Runtime, Report> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Report::failure(format!("cannot start: {error}")).hint("is the limit of open files reached?"))
}
