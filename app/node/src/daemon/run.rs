//! Runs the daemon until a signal or a fatal error ends it, and keeps systemd informed.

use std::path::{Path, PathBuf};

use sd_notify::NotifyState;
use tokio::signal::unix::{Signal, SignalKind, signal};
use wardroom_api::host_files::SERVICE_PATHS_FACT;
use wardroom_docker::api::Access;
use wardroom_keys::process_hardening;
use wardroom_manager::SocketGroup;
use wardroom_report::{Exit, Report};

use super::panics;
use super::self_test;
use super::start_node::DaemonEnvironment;
use super::state_dir::{StateDir, cannot_use};
use super::supervisor::{RunningNode, Supervisor};
use crate::files::engine_file;
use crate::files::manifest::Manifest;
use crate::reports::to_report;
use crate::server::local_server::{self, LocalServer};
use crate::server::socket::{self, Socket};
use crate::unlocking::LockedManagers;
use crate::{logging, unlocking};

/// The daemon's exit code when a signal has asked it to restart. The systemd unit treats this code as a clean exit and
/// starts the daemon again, even if somebody other than systemd sent the signal.
const EXIT_RESTART: u8 = 75;

#[derive(Debug)]
pub struct DaemonOptions {
    pub state_dir: PathBuf,
    /// The socket for commands on this machine.
    pub socket: PathBuf,
    /// The group whose members may use the socket. Defaults to `wardroom`, if that group exists.
    pub group: Option<String>,
    /// Whether to also serve Docker's API, on additional sockets.
    pub docker_socket: bool,
    /// The name of the node. Defaults to the hostname of this machine.
    pub hostname: Option<String>,
    /// The directory of hook programs. Defaults to `hooks` in the state directory.
    pub hooks_dir: Option<PathBuf>,
    /// The new address at which other nodes reach this one, if it has changed.
    pub advertise: Option<String>,
}

/// Implements `wardroom daemon`: runs until a signal or an error. Returns the exit code.
pub fn run(options: DaemonOptions) -> Result<u8, Report> {
    logging::to_journal();
    if !process_hardening::lock_all_memory() {
        tracing::info!("cannot lock all memory: secret values may be swapped out; keys are locked separately");
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().thread_name("wardroom").enable_all().build();
    let runtime = runtime.map_err(|error| {
        Report::failure(format!("cannot start: {error}")).hint("check the limits on threads and open files")
    })?;
    runtime.block_on(serve(options))
}

/// Implements `wardroom daemon --end-tasks`: stops the tasks that a daemon has left running, and erases their files.
/// Fails while a daemon uses the state directory.
pub fn end_tasks(state_dir: &Path, socket: &Path) -> Result<(), Report> {
    logging::to_journal();
    if !state_dir.exists() {
        return Err(Report::failure(format!("no task was stopped, because {} does not exist", state_dir.display()))
            .hint("specify the --state-dir that the daemon was started with"));
    }
    let state_dir = StateDir::open(state_dir)?;
    let Some(manifest) = Manifest::read(state_dir.dir())? else { return Ok(()) };

    let mut environment = DaemonEnvironment::real()?;
    environment.service_paths = Some(service_paths_dir(&absolute(socket)?));
    let mut host = environment.host(&manifest);
    // Prefer the container engine that the daemon has recorded to the one that this process's environment selects.
    if let Some(engine) = engine_file::read(state_dir.dir()).map_err(|error| cannot_use(state_dir.dir(), &error))? {
        host.engine = engine;
    }
    host.end_tasks().map_err(|error| to_report(&error))
}

/// Returns the `files` directory next to the daemon's socket. Each service that only delivers files and runs no program
/// gets a symlink there, which points to its current secret files.
fn service_paths_dir(socket: &Path) -> PathBuf {
    local_server::sibling_path(socket, "files")
}

/// Opens the state directory and the sockets, then runs the node until a signal, a panic or a fatal error. Returns the
/// exit code.
async fn serve(options: DaemonOptions) -> Result<u8, Report> {
    let stop_signal = shutdown_signal()?;
    let first_panic = panics::first_panic();

    let mut environment = DaemonEnvironment::real()?;
    if let Some(hostname) = options.hostname {
        environment.hostname = hostname;
    }
    if let Some(hooks_dir) = &options.hooks_dir {
        environment.hooks_dir = Some(absolute(hooks_dir)?);
    }
    let state_dir = StateDir::open(&options.state_dir)?;
    environment.state_dir = Some(absolute(&options.state_dir)?);

    let group = socket::find_group(options.group.as_deref())?;
    let socket_path = absolute(&options.socket)?;
    let socket = socket::bind_unused(&socket_path, group.clone()).await?;
    let socket = socket.refusing_renamed_users(state_dir.manager_dir());
    let docker_sockets =
        if options.docker_socket { bind_docker_sockets(&socket_path, group, &state_dir).await? } else { Vec::new() };

    // In this directory, a service of the files executor gets a stable symlink to its secret files. The managers learn
    // the directory, and any failures of the self-test, from `machine_info`.
    let service_paths = service_paths_dir(&socket_path);
    environment.machine_info = self_test::run_at_start(service_paths.clone()).await;
    environment.machine_info.insert(SERVICE_PATHS_FACT.to_owned(), service_paths.display().to_string());
    environment.service_paths = Some(service_paths);

    let locks = environment.locks.clone();
    let mut supervisor = Supervisor::new(environment, state_dir);
    supervisor.advertise_option = options.advertise;
    let mut server = LocalServer::start(local_server::connection_queue(), supervisor.routes());
    server.add_sockets(socket, docker_sockets);

    let mut node = supervisor.start();
    let outcome = tokio::select! {
        biased;
        signal = stop_signal => stop_on_signal(node, signal).await,
        location = first_panic => Err(panics::stop_after_panic(&location, node).await),
        report = run_until_failure(&mut node, &locks) => Err(report),
    };
    server.stop().await;
    outcome
}

/// Binds the two sockets for Docker's API next to `socket_path`: one with full access, and a read-only one.
async fn bind_docker_sockets(
    socket_path: &Path,
    group: Option<SocketGroup>,
    state_dir: &StateDir,
) -> Result<Vec<(Socket, Access)>, Report> {
    local_server::check_engine_is_not_own_socket(socket_path)?;
    let full = socket::bind_unused(&local_server::docker_socket(socket_path), group.clone()).await?;
    let full = full.refusing_renamed_users(state_dir.manager_dir());

    // Roles are assigned by user name, so a renamed Unix account could escape its role. The read-only socket ignores
    // roles, and so need not refuse such accounts.
    let read_only_group = socket::find_read_only_group().or(group);
    let read_only = socket::bind_unused(&local_server::read_only_socket(socket_path), read_only_group).await?;
    Ok(vec![(full, Access::Full), (read_only, Access::ReadOnly)])
}

/// Waits until the node has started, tries to unlock it with the systemd credential, and then keeps systemd informed of
/// its status. Only returns when the node has failed, with the reason.
async fn run_until_failure(node: &mut RunningNode, locks: &LockedManagers) -> Report {
    let mut status = node.status.clone();
    if let Err(report) = node.wait_until_started().await {
        return report;
    }
    locks.try_credential(unlocking::read_systemd_credential()).await;

    notify_systemd(NotifyState::Ready);
    while status.changed().await.is_ok() {
        let line = status.borrow_and_update().status_line();
        notify_systemd(NotifyState::Status(&line));
    }
    node.wait_for_failure().await
}

/// Stops the node after a signal, and returns the daemon's exit code.
async fn stop_on_signal(node: RunningNode, signal: SignalKind) -> Result<u8, Report> {
    notify_systemd(NotifyState::Stopping);
    if is_restart(signal) {
        tracing::info!("received a signal, stopping the daemon for a restart; its tasks keep running");
        node.stop_for_restart().await?;
        Ok(EXIT_RESTART)
    } else {
        tracing::info!("received a signal, stopping the daemon");
        node.stop().await?;
        Ok(Exit::Ok as u8)
    }
}

/// Whether `signal` asks the daemon to restart, which leaves its tasks running, as opposed to stopping for good.
///
/// The systemd unit signals a restart with SIGHUP (`RestartKillSignal=`), a signal on which older daemons also exit
/// cleanly. Without systemd, SIGHUP means that the terminal has closed, and nobody will restart the daemon.
fn is_restart(signal: SignalKind) -> bool {
    let runs_under_systemd = std::env::var_os("NOTIFY_SOCKET").is_some();
    signal == SignalKind::hangup() && runs_under_systemd
}

/// Reports the daemon's state to systemd. Does nothing if the daemon does not run under systemd.
fn notify_systemd(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::debug!(%error, "systemd could not be notified");
    }
}

fn absolute(path: &Path) -> Result<PathBuf, Report> {
    std::path::absolute(path).map_err(|error| {
        Report::usage(format!("{} is not a valid path: {error}", path.display())).hint("specify another path")
    })
}

/// Installs handlers for SIGTERM, SIGINT and SIGHUP. The returned future completes with the first signal that arrives.
pub fn shutdown_signal() -> Result<impl Future<Output = SignalKind> + Send, Report> {
    let mut terminate = listen_for(SignalKind::terminate())?;
    let mut interrupt = listen_for(SignalKind::interrupt())?;
    let mut hangup = listen_for(SignalKind::hangup())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => SignalKind::terminate(),
            _ = interrupt.recv() => SignalKind::interrupt(),
            _ = hangup.recv() => SignalKind::hangup(),
        }
    })
}

fn listen_for(kind: SignalKind) -> Result<Signal, Report> {
    signal(kind).map_err(|error| Report::failure(format!("cannot listen for signals: {error}")))
}
